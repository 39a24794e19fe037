/* The access log: one JSON object per request.
 *
 * Entries gather in a page in their binary form (request_pack.h). The page goes to the log store
 * and the file's thread when it is full, or a tenth of a second after its first entry. */
#include "access_log/log.h"

#include "access_log/log_file.h"
#include "check/check.h"
#include "proxy_headers/identity.h"
#include "proxy_headers/ids.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "upstream/endpoint.h"
#include "upstream/service.h"
#include "json/json_out.h"

#define PAGE_TIME CLK_MS(100)

enum {
    METHOD_MAX = 32,
    HOST_MAX = 255,
    LOGGED_PATH_MAX = 256,
    LOGGED_SUBJECT_MAX = 256,
    ESCAPED_BYTES = 6, /* the longest escape sequence for one byte: "\\u0001" */
    OTHER_TEXTS_MAX = GW_REQUEST_ID_MAX + METHOD_MAX + HOST_MAX + LOGGED_PATH_MAX + ROUTE_ID_MAX +
                      LOGGED_SUBJECT_MAX,
    CODES_MAX = 512, /* addresses, reason codes and quotes */
    /* What remains for escaped texts, if all other texts need no escapes. */
    QUOTED_MAX = REQUEST_TEXTS_BYTES_MAX - OTHER_TEXTS_MAX - CODES_MAX
};

_Static_assert(ESCAPED_BYTES *OTHER_TEXTS_MAX + GW_SERVICE_NAME_MAX <= QUOTED_MAX,
               "a line always fits");

static void give_page(struct gateway_edge *edge)
{
    struct gw_log *log = &edge->log;
    loop_timer_cancel(edge->loop, &log->timer);
    if (log->page != NULL) {
        gw_page_give(log->to, log->page);
        log->page = NULL;
    }
}

static void on_timer(struct loop_timer *timer)
{
    give_page(CONTAINER_OF(timer, struct gateway_edge, log.timer));
}

void gw_log_init(struct gateway_edge *edge, struct gateway_log *to)
{
    edge->log.to = to;
    buf_init(&edge->log.quoted, REQUEST_TEXTS_BYTES_MAX);
}

void gw_log_done(struct gateway_edge *edge)
{
    give_page(edge);
    buf_done(&edge->log.quoted);
}

/* The highest bit of a byte is set where it, or one before it, is no plain one: a control, a quote,
 * a backslash, or not ASCII. */
static uint64_t not_plain(uint64_t eight)
{
    const uint64_t ones = UINT64_C(0x0101010101010101);
    uint64_t quote = eight ^ ones * '"';
    uint64_t backslash = eight ^ ones * '\\';
    return (eight | (eight - ones * ' ') | (quote - ones) | (backslash - ones)) & ones << 7;
}

/* Whether JSON takes the text as it is, eight bytes at a time; nearly always. */
static bool is_plain(struct bytes text)
{
    uint64_t eight = UINT64_C(0x6161616161616161);
    uint64_t found = 0;
    if (text.len < sizeof(eight)) {
        for (size_t i = 0; i < text.len; i++) {
            eight = eight << 8 | text.data[i];
        }
        return not_plain(eight) == 0;
    }
    for (size_t i = 0; i + sizeof(eight) < text.len; i += sizeof(eight)) {
        memcpy(&eight, text.data + i, sizeof(eight));
        found |= not_plain(eight);
    }
    memcpy(&eight, text.data + text.len - sizeof(eight), sizeof(eight));
    return (found | not_plain(eight)) == 0;
}

/* Returns the first `max` bytes of the text as the contents of a JSON string. The result is valid
 * until `quoted` is cleared. */
static struct bytes escaped(struct buf *quoted, struct bytes text, size_t max)
{
    text.len = text.len < max ? text.len : max;
    if (is_plain(text)) {
        return text;
    }
    /* The buffer must not move, because the entry's other texts may point into it. */
    const size_t start = quoted->len;
    CHECK_OK(buf_reserve(quoted, quoted->max - start));
    struct json_out out;
    json_out_init(&out, quoted, false);
    json_out_bytes(&out, text);
    CHECK(out.err == ERR_OK);
    return bytes_of(quoted->data + start + 1, quoted->len - start - 2);
}

/* Sets the flags, and the IDs that make the entry a span of its trace. */
static void set_ids(struct request_entry *entry, const struct gw_exchange *ex)
{
    entry->flags = (ex->sampled ? REQUEST_IS_SAMPLED : 0u) |
                   (ex->has_grpc_status ? REQUEST_HAS_GRPC_STATUS : 0u);
    if (ex->trace_id.len == 0) {
        return;
    }
    entry->flags |= REQUEST_HAS_TRACE;
    request_id_from_hex(ex->trace_id.data, sizeof(entry->trace_id), entry->trace_id);
    request_id_from_hex(ex->span_id, sizeof(entry->span_id), entry->span_id);
    if (!ex->trace_is_ours) {
        entry->flags |= REQUEST_HAS_PARENT;
        request_id_from_hex(ex->parent_id, sizeof(entry->parent_id), entry->parent_id);
    }
    entry->flags |= bytes_eq(ex->request_id, ex->trace_id) ? REQUEST_ID_IS_TRACE_ID : 0u;
}

/* Returns how much of the service name fits in the entry: all of it, unless both the name and the
 * texts in `quoted` need many escapes. */
static size_t service_bytes_max(struct bytes name, const struct buf *quoted)
{
    const size_t max = (QUOTED_MAX - quoted->len) / ESCAPED_BYTES;
    return name.len <= max || is_plain(name) ? GW_SERVICE_NAME_MAX : max;
}

static void set_texts(struct request_entry *entry, const struct gw_exchange *ex)
{
    const struct bytes none = {NULL, 0};
    struct bytes *texts = entry->texts;
    struct buf *quoted = &ex->edge->log.quoted;
    buf_clear(quoted);
    texts[REQUEST_ID] = (entry->flags & REQUEST_ID_IS_TRACE_ID) != 0
                            ? none
                            : escaped(quoted, ex->request_id, GW_REQUEST_ID_MAX);
    texts[REQUEST_CLIENT] = ex->ip;
    texts[REQUEST_METHOD] = escaped(quoted, ex->method, METHOD_MAX);
    texts[REQUEST_HOST] = escaped(quoted, ex->host, HOST_MAX);
    texts[REQUEST_PATH] = escaped(quoted, ex->path, LOGGED_PATH_MAX);
    texts[REQUEST_REASON] = ex->reason != NULL ? bytes_of_str(ex->reason) : none;
    texts[REQUEST_SUBJECT] = escaped(quoted, gw_identity_subject(ex), LOGGED_SUBJECT_MAX);
    texts[REQUEST_ROUTE] =
        ex->match.rule != NULL ? escaped(quoted, ex->match.rule->route.id, ROUTE_ID_MAX) : none;
    texts[REQUEST_SERVICE] =
        escaped(quoted, ex->service_name, service_bytes_max(ex->service_name, quoted));
    texts[REQUEST_ENDPOINT] = ex->endpoint != NULL ? bytes_of_str(ex->endpoint->addr_text) : none;
    texts[REQUEST_BREAKER] = ex->reason != NULL && ex->service != NULL
                                 ? bytes_of_str(breaker_state_name(ex->judge->breaker.own.state))
                                 : none;
}

static void set_numbers(struct request_entry *entry, const struct gw_exchange *ex)
{
    const clk_ns now = loop_now(ex->edge->loop);
    uint64_t *numbers = entry->numbers;
    entry->time_ms = loop_wall_ms(ex->edge->loop);
    numbers[REQUEST_STATUS] = ex->status;
    numbers[REQUEST_GRPC_STATUS] = ex->has_grpc_status ? ex->grpc_status : 0;
    numbers[REQUEST_ATTEMPTS] = ex->attempts;
    numbers[REQUEST_DURATION_US] = (now - ex->since) / 1000;
    numbers[REQUEST_FIRST_BYTE_US] = ((ex->answered > 0 ? ex->answered : now) - ex->since) / 1000;
    numbers[REQUEST_UPSTREAM_US] = ex->upstream_time / 1000;
    numbers[REQUEST_BYTES_IN] = ex->bytes_in;
    numbers[REQUEST_BYTES_OUT] = ex->bytes_out;
}

/* The one that has room for a line. */
static struct gw_page *page_of(struct gateway_edge *edge)
{
    struct gw_log *log = &edge->log;
    if (log->page != NULL &&
        log->page->bytes + GW_PAGE_BYTES - log->page->packer.end < REQUEST_PACK_GROWTH_MAX) {
        give_page(edge);
    }
    if (log->page == NULL) {
        log->page = gw_page_new();
        loop_timer_set(edge->loop, &log->timer, loop_now(edge->loop) + PAGE_TIME, on_timer);
    }
    return log->page;
}

/* Failures and sampled requests are always logged. Of the other requests, the service's policy
 * sets the share. */
static bool is_logged(const struct gw_exchange *ex)
{
    bool failed = ex->reason != NULL || gw_exchange_outcome(ex) >= 500;
    uint32_t share = ex->traffic != NULL ? ex->traffic->policy.logged : 1000;
    /* The services report their own direct calls. The proxy's span is not their parent. */
    return failed || (!ex->is_direct && (ex->sampled || ex->lot < share));
}

void gw_log_exchange(const struct gw_exchange *ex)
{
    struct gateway_edge *edge = ex->edge;
    if (edge->log.to == NULL || !is_logged(ex)) {
        return;
    }
    struct gw_page *page = page_of(edge);
    struct request_entry entry;
    set_ids(&entry, ex);
    set_texts(&entry, ex);
    set_numbers(&entry, ex);
    request_packer_add(&page->packer, &entry);
    page->lines++;
}
