/* Copies and parses JetStream API requests, and sends their responses and errors. */
#include "jetstream_runtime/js_request.h"

#include "jetstream_runtime/js_edge.h"
#include "mem/mem.h"
#include "natsmsg/natsmsg_header.h"
#include "stream/stream_origin.h"
#include "text/text.h"

#include <stdarg.h>
#include <stdio.h>

enum {
    REQUEST_DEPTH_MAX = 16,
    ERROR_TEXT_MAX = 512,
    RESPONSE_KEPT_BYTES = 64 * 1024
};

struct bytes js_append_bytes(uint8_t **at, struct bytes from)
{
    struct bytes copy = {*at, from.len};
    if (from.len > 0) {
        memcpy(*at, from.data, from.len);
        *at += from.len;
    }
    return copy;
}

size_t js_request_copy_size(const struct js_request *request)
{
    const struct js_msg *msg = &request->msg;
    return sizeof(*request) + msg->subject.len + msg->reply.len + msg->headers.len + msg->data.len +
           request->stream_name.len + request->consumer_name.len + request->rest.len +
           request->progress.len;
}

struct js_request *js_request_copy(const struct js_request *request)
{
    const struct js_msg *msg = &request->msg;
    struct js_request *kept = mem_resize(NULL, js_request_copy_size(request));
    uint8_t *at = (uint8_t *)(kept + 1);
    *kept = (struct js_request){.edge = request->edge,
                                .route = request->route,
                                .from = request->from,
                                .memo = request->memo,
                                .until = request->until,
                                .hops = request->hops};
    kept->msg.subject = js_append_bytes(&at, msg->subject);
    kept->msg.reply = js_append_bytes(&at, msg->reply);
    kept->msg.headers = js_append_bytes(&at, msg->headers);
    kept->msg.data = js_append_bytes(&at, msg->data);
    kept->stream_name = js_append_bytes(&at, request->stream_name);
    kept->consumer_name = js_append_bytes(&at, request->consumer_name);
    kept->rest = js_append_bytes(&at, request->rest);
    kept->progress = js_append_bytes(&at, request->progress);
    return kept;
}

json_t *js_body_parse(struct bytes body)
{
    json_t *root = NULL;
    struct err_note note = {{0}};
    if (text_trim(body).len == 0) {
        return json_object();
    }
    if (json_in_parse(body, REQUEST_DEPTH_MAX, &root, &note) != ERR_OK) {
        return NULL;
    }
    if (json_is_object(root)) {
        return root;
    }
    bool is_null = json_is_null(root);
    json_decref(root);
    return is_null ? json_object() : NULL;
}

json_t *js_request_parse_json(const struct js_request *request)
{
    json_t *root = js_body_parse(request->msg.data);
    if (root == NULL) {
        js_reject(request, JS_ERR_INVALID_JSON, NULL);
    }
    return root;
}

/* ---- responses ------------------------------------------------------------------------------- */

void js_respond_raw(const struct js_request *request, struct bytes headers, struct bytes data)
{
    const struct js_msg msg = {.subject = request->msg.reply, .headers = headers, .data = data};
    if (msg.subject.len > 0 &&
        js_publish_via_edge(request->edge, request->from, msg.subject, &msg) != ERR_OK) {
        /* the lane failed, but the broker may have another path to the client */
        js_publish_to_subscribers(request->edge, msg.subject, &msg);
    }
}

struct json_out *js_response_begin(const struct js_request *request)
{
    struct js_thread_state *edge = request->edge;
    char type[128];
    CHECK(request->route->type != NULL);
    (void)snprintf(type, sizeof(type), "io.nats.jetstream.api.v1.%s", request->route->type);
    buf_clear(&edge->response);
    json_out_init(&edge->out, &edge->response, false);
    json_out_object(&edge->out);
    json_out_field_str(&edge->out, "type", type);
    return &edge->out;
}

void js_response_end(const struct js_request *request)
{
    struct js_thread_state *edge = request->edge;
    json_out_object_end(&edge->out);
    if (edge->out.err != ERR_OK) {
        metric_add(&edge->counts.api_errors, 1);
        js_out_error(js_response_begin(request), JS_ERR_NO_RESOURCES, "the response is too large");
        json_out_object_end(&edge->out);
    }
    js_respond_raw(request, bytes_of(NULL, 0), buf_bytes(&edge->response));
    buf_recycle(&edge->response, RESPONSE_KEPT_BYTES);
}

void js_respond_success(const struct js_request *request)
{
    json_out_field_bool(js_response_begin(request), "success", true);
    js_response_end(request);
}

/* Finishes and sends an error response. Like nats-server, it includes the fields that this response
 * type never omits. */
static void end_error_response(const struct js_request *request)
{
    struct json_out *out = &request->edge->out;
    const char *type = request->route->type;
    bool is_list = strstr(type, "_names_") != NULL || strstr(type, "_list_") != NULL;
    if (is_list || strcmp(type, "stream_info_response") == 0) {
        json_out_field_u64(out, "total", 0);
        json_out_field_u64(out, "offset", 0);
        json_out_field_u64(out, "limit", 0);
    }
    if (is_list) {
        json_out_field_raw(
            out, type[0] == 's' ? "streams" : "consumers",
            bytes_of_str(strcmp(type, "stream_names_response") == 0 ? "null" : "[]"));
    } else if (strcmp(type, "stream_purge_response") == 0) {
        json_out_field_u64(out, "purged", 0);
    }
    metric_add(&request->edge->counts.api_errors, 1);
    js_response_end(request);
}

void js_reject(const struct js_request *request, enum js_error error, const char *description, ...)
{
    char text[ERROR_TEXT_MAX];
    if (request->route->type == NULL) {
        js_respond_raw(request, NATSMSG_NO_RESPONDERS, bytes_of(NULL, 0));
        return;
    }
    if (description != NULL) {
        va_list args;
        va_start(args, description);
        (void)vsnprintf(text, sizeof(text), description, args);
        va_end(args);
    }
    js_out_error(js_response_begin(request), error, description != NULL ? text : NULL);
    end_error_response(request);
}

void js_reject_with_err(const struct js_request *request, enum err err)
{
    if (err != ERR_UNKNOWN) {
        js_reject(request, js_error_from_err(err), NULL);
    }
}

/* Errors of the state machine that lack their limit. Its results cannot change after a release. */
static const struct error_limit_detail {
    const char *prefix;
    int value;
    const char *unit;
} ERROR_LIMIT_DETAILS[] = {
    {"maximum number of streams", STREAM_COUNT_MAX, "streams"},
    {"insufficient memory", STREAM_WEIGHT_MAX >> 20, "MiB for all stream configurations"},
    {"insufficient resources: too many", STREAM_COMPARED_MAX, "pairs of subjects"},
    {"the chains of mirrors", STREAM_CHAIN_MAX, "origins in a chain, and 8192 in all chains"},
};

void js_reject_with_op_result(const struct js_request *request,
                              const struct stream_op_result *result)
{
    if (request->route->type == NULL) {
        js_reject(request, JS_ERR_UNAVAILABLE, NULL);
        return;
    }
    struct stream_op_result detailed = *result;
    char text[ERROR_TEXT_MAX];
    for (size_t i = 0; i < COUNT_OF(ERROR_LIMIT_DETAILS); i++) {
        const struct error_limit_detail *limit = &ERROR_LIMIT_DETAILS[i];
        if (bytes_has_prefix(result->more, bytes_of_str(limit->prefix))) {
            (void)snprintf(text, sizeof(text), "%.*s: the limit is %d %s",
                           BYTES_PRINT(result->more), limit->value, limit->unit);
            detailed.more = bytes_of_str(text);
        }
    }
    js_out_result_error(js_response_begin(request), &detailed);
    end_error_response(request);
}

/* ---- formatting times ------------------------------------------------------------------------ */

struct bytes js_format_time(uint64_t time_ns, char dest[JS_TIME_MAX])
{
    char utc[25];
    if (time_ns == 0) {
        return BYTES_LITERAL("0001-01-01T00:00:00Z");
    }
    text_utc(time_ns / CLK_MS(1), utc);
    size_t len =
        (size_t)snprintf(dest, JS_TIME_MAX, "%.19s.%09u", utc, (unsigned)(time_ns % CLK_S(1)));
    while (dest[len - 1] == '0') {
        len--;
    }
    len -= dest[len - 1] == '.' ? 1 : 0;
    dest[len++] = 'Z';
    return bytes_of(dest, len);
}

void js_out_time(struct json_out *out, const char *key, uint64_t time_ns)
{
    char text[JS_TIME_MAX];
    json_out_field_bytes(out, key, js_format_time(time_ns, text));
}
