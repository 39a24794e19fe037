/* Routes the HTTP queue API's paths to their handlers, and sends JetStream API requests on behalf
 * of HTTP clients. */
#include "jetstream_http/js_web.h"

#include "jetstream_runtime/js_suspend.h"
#include "process/process.h"
#include "token_cache/token_cache.h"
#include "web/web_access.h"

#include <stdio.h>

#define API_RESPONSE_TIMEOUT (JS_REQUEST_TIMEOUT + CLK_S(2)) /* timeout for one API response */
#define CALL_TIME            CLK_S(1)

enum {
    CALL_BUFFER_MAX = 2 * JS_RESPONSE_MAX
};

struct bytes js_web_api_subject(const char *verb, struct bytes stream,
                                char dest[JS_WEB_SUBJECT_MAX])
{
    (void)snprintf(dest, JS_WEB_SUBJECT_MAX, "$JS.API.%s.%.*s", verb, BYTES_PRINT(stream));
    return bytes_of_str(dest);
}

const struct js_cached_stream *js_web_find_stream(const struct web_ask *request, struct bytes name)
{
    const struct js_cached_stream *stream = js_stream_by_name(js_web_thread_state(request), name);
    if (stream == NULL) {
        web_refuse(request->frontend, request->http, ERR_NOT_FOUND,
                   "stream %.*s does not exist: list streams with flotilla queue ls",
                   BYTES_PRINT(name));
    }
    return stream;
}

/* ---- API requests for an HTTP client --------------------------------------------------------- */

static void release_api_call(struct web_op *op)
{
    struct js_web_api_call *call = CONTAINER_OF(op, struct js_web_api_call, op);
    loop_timer_cancel(op->frontend->web->loop, &call->timer);
    broker_unsubscribe(js_web_thread_state(&call->request)->broker, &call->sub);
    broker_remove_from_wait_list(&call->client);
    buf_done(&call->headers);
    buf_done(&call->data);
    buf_done(&call->scratch);
    buf_done(&call->body);
    buf_done(&call->api_response);
}

static void end_api_call(struct js_web_api_call *call)
{
    release_api_call(&call->op);
    web_op_end(&call->op);
}

void js_web_call_respond(struct js_web_api_call *call)
{
    struct json_out out;
    web_json_begin(&call->request, &out);
    json_out_raw(&out, buf_bytes(&call->body));
    if (call->out.err != ERR_OK) {
        out.err = call->out.err;
    }
    end_api_call(call);
    web_answer_json(&call->request, &out, NULL, 0);
}

void js_web_call_reject(struct js_web_api_call *call, enum err err, struct bytes text)
{
    end_api_call(call);
    if (text.len == 0) {
        web_refuse(call->request.frontend, call->request.http, err, NULL);
    } else {
        web_refuse(call->request.frontend, call->request.http, err, "%.*s", BYTES_PRINT(text));
    }
}

enum err js_web_decode_api_error(const json_t *response, struct bytes *ret_text)
{
    const json_t *error = json_object_get(response, "error");
    json_int_t status = json_integer_value(json_object_get(error, "code"));
    *ret_text = json_in_text(json_object_get(error, "description"));
    switch (json_integer_value(json_object_get(error, "err_code"))) {
    case 0:
        return ERR_OK;
    case JS_ERR_UNAVAILABLE:
        return ERR_NO_LEADER;
    case JS_ERR_NO_RESOURCES:
        return ERR_FULL;
    case JS_ERR_NO_STORAGE:
        return ERR_NO_SPACE;
    case JS_ERR_MESSAGE_TOO_LARGE:
        return ERR_TOO_LARGE;
    default:
        return status == 404 ? ERR_NOT_FOUND : status == 400 ? ERR_BAD_INPUT : ERR_CONFLICT;
    }
}

static void on_api_response_or_timeout(struct loop_timer *timer)
{
    struct js_web_api_call *call = CONTAINER_OF(timer, struct js_web_api_call, timer);
    json_t *response =
        call->api_response.len > 0 ? js_body_parse(buf_bytes(&call->api_response)) : NULL;
    if (response == NULL) {
        js_web_call_reject(call, call->writes ? ERR_UNKNOWN : ERR_TIMEOUT, bytes_of(NULL, 0));
        return;
    }
    call->next(call, response);
    json_decref(response);
}

/* True if `data` starts like a response from JetStream. Any other subscriber to the request's
 * subject may also reply. */
static bool is_jetstream_response(struct bytes data)
{
    return bytes_has_prefix(data, BYTES_LITERAL("{\"type\":\"io.nats.jetstream.")) ||
           bytes_has_prefix(data, BYTES_LITERAL("{\"stream\":")) ||
           bytes_has_prefix(data, BYTES_LITERAL("{\"error\":{\"code\":"));
}

static bool on_inbox_message(struct broker_sub *sub, const struct broker_msg *msg)
{
    struct js_web_api_call *call = CONTAINER_OF(sub, struct js_web_api_call, sub);
    if (call->api_response.len == 0 && bytes_eq_str(msg->subject, call->reply) &&
        is_jetstream_response(msg->data) && buf_append(&call->api_response, msg->data) == ERR_OK) {
        loop_timer_set(call->op.frontend->web->loop, &call->timer, 0, on_api_response_or_timeout);
    }
    return true;
}

static bool http_caller_may_publish(struct broker_client *client, struct bytes subject)
{
    const struct js_web_api_call *call = CONTAINER_OF(client, struct js_web_api_call, client);
    return web_may(&call->request, ACCESS_SUBJECT, ACCESS_WRITE, subject);
}

static bool http_caller_may_claim(struct broker_client *client, struct bytes filter)
{
    const struct js_web_api_call *call = CONTAINER_OF(client, struct js_web_api_call, client);
    const struct access_holder *who = web_calling_service(call->request.http);
    return who == NULL || web_may(&call->request, ACCESS_SUBJECT, ACCESS_WRITE, filter);
}

/* Does nothing. This client sends one message and waits for the response, so it never needs to be
 * paused. */
static void ignore_broker_resume(struct broker_client *client)
{
    (void)client;
}

void *js_web_call_new(const struct web_ask *request, size_t size)
{
    struct js_web_api_call *call = web_op_new(request->frontend, request->http, size);
    char filter[sizeof(call->inbox) + 2];
    uint64_t random = 0;
    if (call == NULL) {
        return NULL;
    }
    call->request = *request;
    call->op.cancel = release_api_call;
    call->op.for_client_only = true;
    call->until = loop_now(request->frontend->web->loop) + CALL_TIME;
    call->client = (struct broker_client){.resume = ignore_broker_resume,
                                          .may_publish = http_caller_may_publish,
                                          .may_claim = http_caller_may_claim};
    call->sub = (struct broker_sub){.deliver = on_inbox_message, .client = &call->client};
    buf_init(&call->headers, CALL_BUFFER_MAX);
    buf_init(&call->data, CALL_BUFFER_MAX);
    buf_init(&call->scratch, CALL_BUFFER_MAX);
    buf_init(&call->body, CALL_BUFFER_MAX);
    buf_init(&call->api_response, CALL_BUFFER_MAX);
    json_out_init(&call->out, &call->body, web_flag(request, "pretty"));
    process_random(&random, sizeof(random));
    (void)snprintf(call->inbox, sizeof(call->inbox), "_INBOX.%016llx", (unsigned long long)random);
    (void)snprintf(filter, sizeof(filter), "%s.*", call->inbox);
    web_op_begin(&call->op);
    enum err err = broker_subscribe(js_web_thread_state(request)->broker, &call->sub,
                                    bytes_of_str(filter), bytes_of(NULL, 0));
    if (err != ERR_OK) {
        js_web_call_reject(call, err, bytes_of(NULL, 0));
        return NULL;
    }
    return call;
}

void js_web_call_send_request(struct js_web_api_call *call, const struct js_msg *msg,
                              js_web_call_fn *next)
{
    struct js_thread_state *edge = js_web_thread_state(&call->request);
    if (edge->closing) {
        js_web_call_reject(call, ERR_STOPPING, bytes_of(NULL, 0));
        return;
    }
    if (!http_caller_may_publish(&call->client, msg->subject)) {
        struct http_request *http = call->request.http;
        struct bytes subject = {arena_dup(http->arena, msg->subject), msg->subject.len};
        end_api_call(call);
        if (subject.data == NULL ||
            !web_refuse_access(&call->request, ACCESS_SUBJECT, ACCESS_WRITE, subject)) {
            web_refuse(call->request.frontend, http, ERR_DENIED, NULL);
        }
        return;
    }
    (void)snprintf(call->reply, sizeof(call->reply), "%s.%u", call->inbox, ++call->step);
    const struct broker_msg request = {.subject = msg->subject,
                                       .reply = bytes_of_str(call->reply),
                                       .headers = msg->headers,
                                       .data = msg->data};
    call->next = next;
    buf_clear(&call->api_response);
    loop_timer_after(edge->loop, &call->timer, API_RESPONSE_TIMEOUT, on_api_response_or_timeout);
    (void)broker_publish(edge->broker, &call->client, &request);
}

/* ---- paths ----------------------------------------------------------------------------------- */

/* Returns true after rejecting the request: if JetStream is closing, or if the NATS port requires
 * credentials (it has users from a file) and the caller has no token. */
static bool reject_if_closing_or_no_token(const struct web_ask *request)
{
    const struct js_thread_state *edge = js_web_thread_state(request);
    const struct access_holder *who = web_caller(request->http);
    if (edge->closing) {
        web_refuse(request->frontend, request->http, ERR_STOPPING, NULL);
        return true;
    }
    if (edge->port.has_users(edge->port.self, edge->self.edge) &&
        (who == NULL || who == access_anonymous_token(token_cache_table_nowait(edge->node_edge)))) {
        web_refuse_status(
            request->frontend, request->http, 403, "token_needed",
            "NATS users are configured on this node, but they cannot sign in over HTTP: provide a "
            "token (flotilla access init), or use flotilla queue --nats USER:PASSWORD@HOST");
        return true;
    }
    return false;
}

static void handle_queue_list(const struct web_ask *request)
{
    if (!reject_if_closing_or_no_token(request)) {
        js_web_list_streams(request);
    }
}

static void route_queue_request(const struct web_ask *request)
{
    static const struct {
        const char *path;
        void (*get)(const struct web_ask *request, struct bytes stream);
        void (*post)(const struct web_ask *request, struct bytes stream);
    } parts[] = {{"", js_web_stream_info, js_web_create_stream},
                 {"/messages", js_web_peek_messages, js_web_publish},
                 {"/replay", NULL, js_web_replay_dead_letters},
                 {"/purge", NULL, js_web_purge_stream}};

    struct bytes stream = bytes_of(request->rest.data, bytes_find(request->rest, '/'));
    bool posts = request->http->method == HTTP1_METHOD_POST;
    size_t i = 0;
    while (i < COUNT_OF(parts) &&
           !bytes_eq_str(bytes_from(request->rest, stream.len), parts[i].path)) {
        i++;
    }
    if (i == COUNT_OF(parts)) {
        web_refuse_path(request->frontend, request->http);
    } else if ((posts ? parts[i].post : parts[i].get) == NULL) {
        web_refuse_method(request->frontend, request->http, posts ? "GET,HEAD" : "POST");
    } else if (!stream_name_is_valid(stream)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "a stream name must not contain spaces or any of . * > / \\");
    } else if (!reject_if_closing_or_no_token(request)) {
        (posts ? parts[i].post : parts[i].get)(request, stream);
    }
}

void js_web_mount(struct js_thread_state *edge, struct web *web)
{
    static const struct web_route routes[] = {
        {"/v1/flotilla/queues", WEB_GET, ACCESS_SUBJECT, WEB_ASKS, handle_queue_list},
        {"/v1/flotilla/queues/*", WEB_GET | WEB_POST, ACCESS_SUBJECT, WEB_ASKS,
         route_queue_request}};
    edge->queues = (struct web_frontend){
        .errors = WEB_ERRORS_JSON, .routes = routes, .route_count = COUNT_OF(routes)};
    web_mount(web, BYTES_LITERAL("/v1/flotilla/queues"), &edge->queues);
}
