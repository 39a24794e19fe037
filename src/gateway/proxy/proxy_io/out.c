/* Pieces on their way out: buffers, flows, and the relaying of bodies.
 *
 * Place: proxy/flow. Heads and small content are copied into one buffer, so that most messages
 * leave as one plain send; larger content is sent from the received chunk, which is kept until
 * then.
 *
 * Source: RFC 9112 section 7.1 (chunks). */
#include "proxy_io/out.h"

#include "check/check.h"
#include "http1/http1_write.h"
#include "mem/mem.h"
#include "proxy_io/gzip.h"
#include "proxy_io/head.h"
#include "proxy_io/hold.h"
#include "proxy_state/state.h"
#include "traffic/traffic_table.h"

struct gw_out *gw_out_get(struct gateway_edge *edge, size_t cap)
{
    bool small = cap <= GW_OUT_SMALL;
    struct gw_out *out = pool_get(small ? &edge->small_pool : &edge->out_pool);
    if (out == NULL) {
        return NULL;
    }
    list_init(&out->req.link);
    out->next = NULL;
    out->edge = edge;
    out->owner = NULL;
    out->chunk = NULL;
    out->len = 0;
    out->charge = 0;
    out->small = small;
    out->cap = small ? GW_OUT_SMALL : GW_OUT_BYTES;
    out->data = out->room;
    out->sending = false;
    out->held = false;
    if (cap > out->cap) {
        out->data = mem_alloc(cap);
        out->cap = cap;
    }
    http1_pieces_init(&out->pieces, out->iov, GW_IOV_MAX);
    edge->outs++;
    if (edge->outs > edge->outs_peak) {
        edge->outs_peak = edge->outs;
    }
    return out;
}

bool gw_buffers_are_scarce(const struct gateway_edge *edge)
{
    return edge->out_pool.live > edge->limits.buffers_max / 8;
}

void gw_out_free(struct gw_out *out)
{
    struct gateway_edge *edge = out->edge;
    CHECK(!out->sending && edge->outs > 0);
    if (out->chunk != NULL) {
        tcp_chunk_release(edge->loop, out->chunk);
    }
    if (out->data != out->room) {
        mem_free(out->data);
    }
    if (out->charge > 0) {
        gw_hold_refund(edge, out->charge);
    }
    edge->outs--;
    pool_put(out->small ? &edge->small_pool : &edge->out_pool, out);
}

void gw_out_sent(struct gw_out *out)
{
    CHECK(out->sending);
    out->sending = false;
    if (!out->held) {
        gw_out_free(out);
    }
}

void gw_out_send(struct gw_out *out, struct conn *to, void *owner, gw_sent_fn *on_sent)
{
    CHECK(!out->sending && out->len > 0);
    http1_pieces_init(&out->pieces, out->iov, GW_IOV_MAX);
    http1_pieces_add(&out->pieces, bytes_of(out->data, out->len));
    out->owner = owner;
    out->sending = true;
    conn_send(to, &out->req, out->iov, 1, on_sent);
}

/* --- flows --- */

static bool flow_open(struct gw_flow *flow, size_t cap)
{
    if (flow->out == NULL && !flow->failed) {
        /* Much may follow what is put first. */
        const size_t least = flow->starts_small ? GW_OUT_SMALL : GW_OUT_BYTES;
        flow->starts_small = false;
        flow->out = gw_out_get(flow->edge, cap > least ? cap : least);
        flow->failed = flow->out == NULL;
    }
    return !flow->failed;
}

void gw_flow_end(struct gw_flow *flow)
{
    struct gw_out *out = flow->out;
    if (out == NULL) {
        return;
    }
    flow->out = NULL;
    if (out->pieces.count == 0) {
        gw_out_free(out);
        return;
    }
    CHECK(!out->pieces.full);
    if (flow->is_request_body) {
        out->charge = out->cap;
        gw_hold_charge(flow->edge, out->charge);
    }
    flow->sent = true;
    out->owner = flow->owner;
    out->sending = true;
    if (flow->take != NULL) {
        flow->take(flow->owner, out);
    } else {
        conn_send(flow->to, &out->req, out->iov, (int)out->pieces.count, flow->on_sent);
    }
}

void gw_flow_drop(struct gw_flow *flow)
{
    if (flow->out != NULL) {
        gw_out_free(flow->out);
        flow->out = NULL;
    }
}

uint8_t *gw_flow_reserve(struct gw_flow *flow, size_t len)
{
    if (flow->out != NULL && flow->out->cap - flow->out->len < len) {
        gw_flow_end(flow);
    }
    return flow_open(flow, len) ? flow->out->data + flow->out->len : NULL;
}

void gw_flow_advance(struct gw_flow *flow, size_t len)
{
    struct gw_out *out = flow->out;
    CHECK(out != NULL && len <= out->cap - out->len);
    http1_pieces_add(&out->pieces, bytes_of(out->data + out->len, len));
    out->len += len;
    flow->bytes += len;
}

void gw_flow_put(struct gw_flow *flow, struct bytes bytes)
{
    while (bytes.len > 0 && flow_open(flow, 0)) {
        struct gw_out *out = flow->out;
        size_t part = out->cap - out->len;
        if (part == 0 || out->pieces.count == GW_IOV_MAX) {
            gw_flow_end(flow);
            continue;
        }
        part = part < bytes.len ? part : bytes.len;
        memcpy(out->data + out->len, bytes.data, part);
        gw_flow_advance(flow, part);
        bytes = bytes_from(bytes, part);
    }
}

/* --- bodies --- */

struct runs {
    struct bytes list[GW_RUNS_MAX];
    size_t count;
    size_t total;
};

/* Decodes until the data, the body or the list is at its end. */
static enum err decode_runs(struct http1_body *body, struct bytes data, size_t *used,
                            struct runs *runs)
{
    runs->count = 0;
    runs->total = 0;
    while (*used < data.len && !body->done && !body->at_trailers && runs->count < GW_RUNS_MAX) {
        size_t step = 0;
        struct bytes content = {NULL, 0};
        enum err err = http1_body_feed(body, bytes_from(data, *used), &step, &content);
        if (err != ERR_OK) {
            return err;
        }
        *used += step;
        if (content.len > 0) {
            runs->list[runs->count++] = content;
            runs->total += content.len;
        }
    }
    return ERR_OK;
}

/* Sends the content from where it lies, if the chunk can be kept. */
static bool put_kept(struct gw_flow *flow, const struct runs *runs, struct conn *from)
{
    if (!flow_open(flow, 0)) {
        return false;
    }
    /* A line break and the end of the body may follow as one piece. */
    if (flow->out->chunk != NULL || flow->out->pieces.count + runs->count + 1 > GW_IOV_MAX) {
        return false;
    }
    flow->out->chunk = conn_recv_keep(from);
    if (flow->out->chunk == NULL) {
        return false;
    }
    for (size_t i = 0; i < runs->count; i++) {
        http1_pieces_add(&flow->out->pieces, runs->list[i]);
    }
    flow->bytes += runs->total;
    return true;
}

static void put_runs(struct gw_flow *flow, const struct runs *runs, bool chunked, struct conn *from)
{
    if (chunked) {
        uint8_t line[HTTP1_CHUNK_HEAD_MAX];
        size_t len = http1_chunk_head(runs->total, line);
        gw_flow_put(flow, bytes_of(line, len));
    }
    if (from == NULL || runs->total <= GW_COPY_MAX || !put_kept(flow, runs, from)) {
        for (size_t i = 0; i < runs->count; i++) {
            gw_flow_put(flow, runs->list[i]);
        }
    }
    if (chunked) {
        gw_flow_put(flow, HTTP1_CRLF);
    }
}

/* Those that are forbidden there were left out by the parser. */
static void put_trailers(struct gw_flow *flow, const struct gw_found *found)
{
    struct iovec list[HTTP1_FIELD_PIECES_MAX];
    struct http1_pieces fields;
    http1_pieces_init(&fields, list, HTTP1_FIELD_PIECES_MAX);
    struct http1_field_set forged = {{0, 0}};
    const struct auth_policy *policy = flow->guard != NULL ? flow->guard->auth : NULL;
    const bool has_key = policy != NULL && policy->kind == AUTH_KEY;
    for (size_t i = 0; i < found->head->field_count && flow->is_request_body; i++) {
        const struct bytes name = http1_span_bytes(found->head->fields[i].name, found->data);
        if (auth_set_reserves(flow->edge->auth_set, name) ||
            (has_key && auth_names_match(name, policy->key.header))) {
            http1_field_set_add(&forged, i);
        }
    }
    http1_pieces_add_fields(&fields, found->head, found->data, &forged);
    gw_flow_put(flow, BYTES_LITERAL("0\r\n"));
    for (size_t i = 0; i < fields.count; i++) {
        gw_flow_put(flow, bytes_of(list[i].iov_base, list[i].iov_len));
    }
    gw_flow_put(flow, HTTP1_CRLF);
}

static enum err relay_trailers(struct gw_flow *flow, struct http1_body *body, struct bytes data,
                               size_t *used)
{
    struct gateway_edge *edge = flow->edge;
    if (*flow->trailers == NULL) {
        http1_head_init_trailers(&edge->head, body->limits);
    }
    struct gw_found found;
    enum err err = gw_head_next(edge, flow->trailers, bytes_from(data, *used), &found);
    if (err == ERR_INCOMPLETE) {
        *used = data.len;
        return ERR_OK;
    }
    if (err == ERR_FULL) {
        return err;
    }
    if (err == ERR_OK) {
        *used += found.used;
        put_trailers(flow, &found);
    }
    http1_body_end_trailers(body, (enum http1_reason)found.head->reason);
    gw_partial_free(edge, *flow->trailers);
    *flow->trailers = NULL;
    return err;
}

static void copy_runs(struct gw_flow *flow, const struct runs *runs)
{
    for (size_t i = 0; i < runs->count && !flow->copy_cut; i++) {
        const struct bytes run = runs->list[i];
        flow->copy_cut =
            gw_hold_reserve(flow->edge, flow->copy, run.len, GW_HOLD_OPTIONAL) != ERR_OK ||
            buf_append(flow->copy, run) != ERR_OK;
    }
}

enum err gw_relay(struct gw_flow *flow, struct http1_body *body, bool chunked, struct bytes data,
                  struct conn *from, size_t *ret_used)
{
    size_t used = 0;
    while (used < data.len && !body->done && !body->at_trailers) {
        struct runs runs;
        enum err err = decode_runs(body, data, &used, &runs);
        if (err != ERR_OK) {
            return err;
        }
        if (flow->copy != NULL) {
            copy_runs(flow, &runs);
        }
        if (flow->gzip != NULL) {
            for (size_t i = 0; i < runs.count; i++) {
                gw_gzip_put(flow, runs.list[i]);
            }
        } else if (runs.total > 0) {
            /* Only the last batch may keep the chunk: a full list means that runs are small. */
            put_runs(flow, &runs, chunked, runs.count < GW_RUNS_MAX ? from : NULL);
        }
    }
    if (flow->gzip != NULL) {
        (body->done ? gw_gzip_end : gw_gzip_pause)(flow);
    }
    if (body->done && chunked) {
        gw_flow_put(flow, HTTP1_LAST_CHUNK);
    } else if (body->at_trailers && used < data.len) {
        enum err err = relay_trailers(flow, body, data, &used);
        if (err != ERR_OK) {
            return err;
        }
    }
    *ret_used = used;
    return flow->failed ? ERR_FULL : ERR_OK;
}
