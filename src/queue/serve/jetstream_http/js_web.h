/* Serves JetStream over HTTP at /v1/flotilla/queues (docs/reference/stores-api.md).
 *
 * Runs on the edge thread of the HTTP server, and can do nothing that a NATS client could not. Each
 * HTTP request (struct js_web_api_call) acts as a broker client that sends JetStream API requests
 * one at a time, and each of those requires the caller's permission to publish to its subject.
 * Lists come from a state query (js_state_query.h) and require the same permissions.
 *
 * js_web.c has the routing and the API requests. Lists of streams and consumers are in
 * js_web_list.c; peek, replay, publish, purge and create are in js_web_messages.c. */
#ifndef JETSTREAM_HTTP_JS_WEB_H
#define JETSTREAM_HTTP_JS_WEB_H

#include "jetstream_runtime/js_edge.h"
#include "web/web_route.h"

enum {
    JS_WEB_SUBJECT_MAX = STREAM_NAME_MAX + 48
};

static inline struct js_thread_state *js_web_thread_state(const struct web_ask *request)
{
    return CONTAINER_OF(request->frontend, struct js_thread_state, queues);
}

/* Builds the subject "$JS.API.VERB.STREAM" in `dest` and returns a view of it. `stream` must be a
 * valid name. */
struct bytes js_web_api_subject(const char *verb, struct bytes stream,
                                char dest[JS_WEB_SUBJECT_MAX]);
/* Looks up a stream in this edge's directory. Returns NULL after sending an error response. */
const struct js_cached_stream *js_web_find_stream(const struct web_ask *request, struct bytes name);

struct js_web_api_call;
/* Callback for a JetStream API response. `response` is a borrowed JSON object. The callback must
 * send another API request or finish the HTTP request. */
typedef void js_web_call_fn(struct js_web_api_call *call, const json_t *response);

/* An HTTP request that is served by sending JetStream API requests. This struct is the first member
 * of what js_web_call_new allocates. */
struct js_web_api_call {
    struct web_op op; /* must be the first field */
    struct web_ask request;
    struct json_out out; /* the response that js_web_call_respond sends */
    /* the pending API request is a write, which may take effect even if no response arrives */
    bool writes;
    clk_ns until; /* after this time, a multi-step request starts no further step */
    /* Buffers that the handler uses to build its next API request. */
    struct buf headers;
    struct buf data;
    struct buf scratch;
    /* The remaining fields are private. */
    struct buf body;
    struct buf api_response;
    struct broker_client client;
    struct broker_sub sub;
    struct loop_timer timer;
    js_web_call_fn *next;
    uint32_t step;
    char inbox[32];
    char reply[48];
};

/* Allocates a zeroed struct of `size` bytes that starts with a struct js_web_api_call. Returns NULL
 * after sending an error response. */
void *js_web_call_new(const struct web_ask *request, size_t size);
/* Sends a JetStream API request; `msg` must have no reply subject. `next` is called from the event
 * loop with the response. If the caller lacks permission or no response arrives, the HTTP request
 * fails instead. */
void js_web_call_send_request(struct js_web_api_call *call, const struct js_msg *msg,
                              js_web_call_fn *next);
/* Converts the "error" field of an API response to an error code and text. Returns ERR_OK if there
 * is no such field. */
enum err js_web_decode_api_error(const json_t *response, struct bytes *ret_text);
/* js_web_call_respond and js_web_call_reject send the HTTP response and end the request. */
void js_web_call_respond(struct js_web_api_call *call);
void js_web_call_reject(struct js_web_api_call *call, enum err err, struct bytes text);

void js_web_list_streams(const struct web_ask *request);
void js_web_stream_info(const struct web_ask *request, struct bytes stream);
void js_web_create_stream(const struct web_ask *request, struct bytes stream);
void js_web_peek_messages(const struct web_ask *request, struct bytes stream);
void js_web_publish(const struct web_ask *request, struct bytes stream);
void js_web_replay_dead_letters(const struct web_ask *request, struct bytes stream);
void js_web_purge_stream(const struct web_ask *request, struct bytes stream);

void js_monitor_mount(struct js_thread_state *edge, struct web *web, const char *server_id);
/* Implements jetstream_report. */
void js_monitor_report(struct js_thread_state *edge, const struct json_out *begun, bool is_varz,
                       struct bytes options, struct bytes reply);
void js_web_mount(struct js_thread_state *edge, struct web *web);

#endif
