/* Bodies of requests that may have to be sent again.
 *
 * Place: proxy/exchange, beside body.c. What an idempotent request has sent of its body is
 * kept as it came, up to 64 KiB, until the answer begins; another attempt reads it again from the
 * first byte. A longer one is not kept, nor any when the edge holds too much already: then there is
 * no other attempt. A body that buffer.c has read ahead is kept until its first attempt, whatever
 * its size and method. */
#include "exchange/keep.h"

#include "check/check.h"
#include "exchange/attempt.h"
#include "mem/mem.h"
#include "proxy_io/downstream.h"
#include "proxy_io/head.h"
#include "proxy_io/hold.h"
#include "proxy_io/out.h"
#include "proxy_state/exchange.h"
#include "upstream/upstream.h"

enum {
    KEEP_MAX = 64 * 1024 /* of a request's body */
};

struct gw_kept {
    struct http1_body start; /* before the first byte */
    struct buf bytes;
    bool lost; /* some of it was not kept */
};

void gw_keep_open(struct gw_exchange *ex, size_t max)
{
    ex->kept = mem_alloc(sizeof(*ex->kept));
    ex->kept->start = ex->downstream->body;
    buf_init(&ex->kept->bytes, max);
}

enum err gw_keep_store(struct gw_exchange *ex, struct bytes data)
{
    return gw_hold(ex->edge, &ex->kept->bytes, data);
}

size_t gw_keep_len(const struct gw_exchange *ex)
{
    return ex->kept->bytes.len;
}

static void lose(struct gw_exchange *ex)
{
    gw_let_go(ex->edge, &ex->kept->bytes);
    ex->kept->lost = true;
}

/* An HTTP/2 instance can refuse any request without processing it. */
static bool may_be_repeated(const struct gw_exchange *ex)
{
    return (ex->idempotent && ex->retries_max > 0) || ex->multiplexed;
}

void gw_keep_begin(struct gw_exchange *ex)
{
    if (ex->kept == NULL && !ex->body_taken && !ex->answer_begun && may_be_repeated(ex)) {
        gw_keep_open(ex, KEEP_MAX);
    }
}

void gw_keep_add(struct gw_exchange *ex, struct bytes data)
{
    struct gw_kept *kept = ex->kept;
    if (kept == NULL || kept->lost) {
        return;
    }
    if (kept->bytes.len + data.len > KEEP_MAX || gw_keep_store(ex, data) != ERR_OK) {
        lose(ex);
    }
}

bool gw_keep_has_all(const struct gw_exchange *ex)
{
    return !ex->long_lived && (!ex->body_taken || (ex->kept != NULL && !ex->kept->lost));
}

void gw_keep_done(struct gw_exchange *ex)
{
    if (ex->kept != NULL) {
        gw_let_go(ex->edge, &ex->kept->bytes);
        mem_free(ex->kept);
        ex->kept = NULL;
    }
}

void gw_keep_replay(struct gw_exchange *ex)
{
    struct gw_downstream *client = ex->downstream;
    if (!ex->body_taken) {
        return;
    }
    CHECK(gw_keep_has_all(ex));
    struct gw_flow flow = {.edge = ex->edge,
                           .is_request_body = true,
                           .guard = ex->guard,
                           .copy = ex->copied,
                           .to = &ex->upstream->net,
                           .owner = ex->upstream,
                           .take = ex->multiplexed ? gw_multiplex_send_body : NULL,
                           .trailers = &client->partial,
                           .on_sent = gw_upstream_on_sent};
    size_t used = 0;
    gw_partial_free(ex->edge, client->partial);
    client->partial = NULL;
    client->body = ex->kept->start;
    client->body.keep_trailers = ex->chunked_request;
    if (ex->copied != NULL) {
        buf_clear(ex->copied);
    }
    enum err err = gw_relay(&flow, &client->body, ex->chunked_request, buf_bytes(&ex->kept->bytes),
                            NULL, &used);
    ex->copy_cut = flow.copy_cut;
    if (!may_be_repeated(ex) || ex->kept->bytes.len > KEEP_MAX) {
        lose(ex);
    }
    if (err == ERR_OK) {
        gw_flow_end(&flow);
    } else if (err == ERR_BAD_INPUT) { /* trailers are checked more strictly when they are kept */
        gw_flow_drop(&flow);
        gw_exchange_refuse_malformed(ex, (enum http1_reason)client->body.reason);
    } else {
        gw_flow_drop(&flow);
        gw_exchange_fail(ex, GATEWAY_REASON_OVERLOAD, NULL);
    }
}
