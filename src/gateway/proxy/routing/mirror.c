/* Copies of requests for services that are only to see them (`mirror` of a route).
 *
 * Place: proxy/exchange, over io/http. A copy is sent when its request is over, with all that the
 * instance got; its answer is dropped, whatever it is. Nothing waits for it, and it takes nothing
 * from the request: bodies over MIRROR_BODY_MAX, more than COPIES_MAX copies under way and copies
 * beyond the memory budget are left out, and counted. Copies are sent in HTTP/1.1, so gRPC calls
 * and HTTP/2 services are left out too. */
#include "routing/mirror.h"

#include "mem/mem.h"
#include "proxy_io/downstream.h"
#include "proxy_io/h2.h"
#include "proxy_io/hold.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "traffic/traffic_table.h"
#include "upstream/internal_request.h"

enum {
    /* Limit (bytes): The body of a request that is mirrored. A larger request is served, and
     * counted in `flotilla_gateway_mirrors_lost_total`. */
    MIRROR_BODY_MAX = 1024 * 1024,
    RESPONSE_BODY_MAX = 64 * 1024,
    COPIES_MAX = 256 /* per edge */
};

_Static_assert(ROUTE_MIRRORS_MAX <= 32, "gw_exchange.mirrors has one bit per mirror");

#define COPY_TIMEOUT CLK_S(15)

struct gw_copy {
    struct http_fetch fetch;
    struct list link; /* in edge->copies */
    struct gateway_edge *edge;
    struct http_field *fields; /* owned */
    size_t size;               /* of `bytes`; charged to the memory budget */
    uint8_t bytes[];           /* head, body */
};

/* --- gathering --- */

void gw_mirror_note(struct gw_exchange *ex)
{
    const struct traffic_rule *rule = ex->match.rule;
    for (uint32_t i = 0; rule != NULL && i < rule->route.mirror.count; i++) {
        if (rnd_below(loop_rnd(ex->edge->loop), 1000) < rule->mirror[i].upto) {
            ex->mirrors |= UINT32_C(1) << i;
        }
    }
    if (ex->mirrors != 0) {
        ex->copied = mem_alloc(sizeof(*ex->copied));
        buf_init(ex->copied, MIRROR_BODY_MAX);
    }
}

/* --- sending --- */

static void close_client(struct gateway_edge *edge);

static void on_done(struct http_fetch *fetch, enum err err)
{
    struct gw_copy *copy = CONTAINER_OF(fetch, struct gw_copy, fetch);
    struct gateway_edge *edge = copy->edge;
    metric_add(err == ERR_OK ? &edge->metrics.mirrored : &edge->metrics.mirrors_lost, 1);
    list_remove(&copy->link);
    gw_hold_refund(edge, copy->size);
    mem_free(copy->fields);
    mem_free(copy);
    edge->copy_count--;
    if (edge->stopping && edge->copy_count == 0) {
        close_client(edge);
    }
}

/* Fields that http/http_client writes by itself. */
static bool is_written_anew(enum http1_header id)
{
    return id == HTTP1_HEADER_HOST || id == HTTP1_HEADER_CONTENT_LENGTH ||
           id == HTTP1_HEADER_TRANSFER_ENCODING || id == HTTP1_HEADER_CONNECTION ||
           id == HTTP1_HEADER_TE || id == HTTP1_HEADER_TRAILER;
}

/* Splits the head that the instance got. Returns false if the request cannot be copied. */
static bool take_apart(struct gw_copy *copy, size_t head_len)
{
    const struct bytes head = bytes_of(copy->bytes, head_len);
    const size_t method_len = bytes_find(head, ' ');
    struct http_fetch *fetch = &copy->fetch;
    struct gw_h2_fields fields;
    fetch->method = http1_method_of(bytes_of(head.data, method_len));
    fetch->target = bytes_from(head, method_len + 1);
    fetch->target.len = bytes_find(fetch->target, ' ');
    if (fetch->method == HTTP1_METHOD_OTHER ||
        !bytes_has_prefix(fetch->target, BYTES_LITERAL("/")) ||
        !gw_h2_read_fields(bytes_from(head, bytes_find(head, '\n') + 1), 0, &fields)) {
        return false;
    }
    fetch->host = fields.host;
    copy->fields = mem_alloc_array(fields.count, sizeof(*copy->fields));
    for (size_t i = 0; i < fields.count; i++) {
        const nghttp2_nv *pair = &fields.pairs[i];
        const struct bytes name = bytes_of(pair->name, pair->namelen);
        if (!is_written_anew(http1_header_of(name))) {
            copy->fields[fetch->field_count++] =
                (struct http_field){name, bytes_of(pair->value, pair->valuelen)};
        }
    }
    fetch->fields = copy->fields;
    gw_h2_fields_done(&fields);
    return true;
}

static bool send_copy(struct gw_exchange *ex, const struct traffic_service *to)
{
    struct gateway_edge *edge = ex->edge;
    struct http_fetch fetch = {.timeout = COPY_TIMEOUT,
                               .body_max = RESPONSE_BODY_MAX,
                               .cut_body = true,
                               .on_done = on_done};
    const struct gw_out *head = ex->request;
    const size_t size = head->len + ex->copied->len;
    if (edge->copy_count >= COPIES_MAX || ex->grpc || !gw_hold_fits(edge, GW_HOLD_OPTIONAL, size) ||
        !gw_side_call_aim(edge, to->name, &fetch)) {
        return false;
    }
    struct gw_copy *copy = mem_alloc(sizeof(*copy) + size);
    copy->size = size;
    memcpy(copy->bytes, head->data, head->len);
    if (ex->copied->len > 0) {
        memcpy(copy->bytes + head->len, ex->copied->data, ex->copied->len);
    }
    copy->edge = edge;
    copy->fetch = fetch;
    copy->fetch.body = bytes_of(copy->bytes + head->len, ex->copied->len);
    if (!take_apart(copy, head->len)) {
        mem_free(copy);
        return false;
    }
    gw_hold_charge(edge, size);
    list_push_back(&edge->copies, &copy->link);
    edge->copy_count++;
    http_fetch_start(&edge->copier, &copy->fetch);
    return true;
}

void gw_mirror_send(struct gw_exchange *ex)
{
    if (ex->copied == NULL) {
        return;
    }
    /* What no instance has got, or not whole, was no request. */
    bool whole = ex->attempts > 0 && ex->downstream->body.done && !ex->copy_cut && !ex->tunnel;
    const struct traffic_rule *rule = ex->match.rule;
    for (uint32_t i = 0; i < rule->route.mirror.count && !ex->edge->stopping; i++) {
        if ((ex->mirrors >> i & 1) != 0 && !(whole && send_copy(ex, rule->mirror[i].service))) {
            metric_add(&ex->edge->metrics.mirrors_lost, 1);
        }
    }
    gw_let_go(ex->edge, ex->copied);
    mem_free(ex->copied);
    ex->copied = NULL;
}

/* --- the edge --- */

static void on_closed(struct http_client *client)
{
    struct gateway_edge *edge = CONTAINER_OF(client, struct gateway_edge, copier);
    edge->copier_open = false;
    gw_edge_check_end(edge);
}

static void close_client(struct gateway_edge *edge)
{
    http_client_close(&edge->copier, on_closed);
}

void gw_mirror_init(struct gateway_edge *edge)
{
    struct http_client_limits limits = HTTP_CLIENT_LIMITS_DEFAULT;
    limits.fetches_max = COPIES_MAX;
    http_client_init(&edge->copier, edge->loop, &limits);
    list_init(&edge->copies);
}

void gw_mirror_stop(struct gateway_edge *edge)
{
    edge->copier_open = true;
    LIST_FOREACH_SAFE (link, after, &edge->copies) {
        http_fetch_cancel(&CONTAINER_OF(link, struct gw_copy, link)->fetch);
    }
    if (edge->copy_count == 0) {
        close_client(edge);
    }
}
