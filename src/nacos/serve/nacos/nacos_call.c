/* Turns gRPC calls and HTTP requests into calls of the handlers, and writes their responses.
 *
 *   request --> find the handler --> find the token --> web_admit --> parse the JSON --> handle
 *
 * A gRPC call always ends with the gRPC status OK and one of Nacos's responses, because clients
 * take any other status for a broken connection. */
#include "http/http_grpc.h"
#include "log/log.h"
#include "nacos/nacos_transport_priv.h"
#include "text/text.h"

#include <stdarg.h>
#include <stdio.h>

#define UNARY_PATH    "/Request/request"
#define WARN_INTERVAL CLK_S(10)

enum {
    RESULT_SUCCESS = 200,
    RESULT_FAILURE = 500,
    MESSAGE_TEXT_MAX = 1024,
    NAME_SHOWN_MAX = 128,
    SCRATCH_KEPT_BYTES = 256 * 1024
};

static const struct nacos_handlers *const TABLES[] = {
    &NACOS_CONNECTION_HANDLERS, &NACOS_NAMING_HANDLERS, &NACOS_CONFIG_HANDLERS,
    &NACOS_LOGIN_HANDLERS};

/* The features that are left out on purpose, by a part of their request types or paths. */
static const struct {
    const char *marker;
    const char *cause;
} LEFT_OUT[] = {
    {"FuzzyWatch", "fuzzy watches are not supported; subscribe or listen by name"},
    {"Lock", "Nacos's locks are not supported; use those of Consul or ZooKeeper clients"},
    {"Mcp", "Nacos's AI registry is not supported"},
    {"Agent", "Nacos's AI registry is not supported"},
    {"/console", "Nacos's console API is not supported; use Flotilla's console or command line"},
    {"/admin", "Nacos's admin API is not supported; use Flotilla's console or command line"},
    {"/auth/", "Nacos's users and roles are not supported; use flotilla token"},
};

struct bytes nacos_param(const struct nacos_call *call, const char *name)
{
    return nacos_params_find(&call->params, name);
}

struct bytes nacos_header(const struct nacos_call *call, const char *name)
{
    return call->is_grpc ? nacos_envelope_header(&call->envelope, bytes_of_str(name))
                         : http_request_header(call->ask.http, bytes_of_str(name));
}

bool nacos_may_warn(struct nacos *nacos)
{
    const clk_ns now = loop_now(nacos->web.loop);
    if (now < nacos->log_after) {
        return false;
    }
    nacos->log_after = now + WARN_INTERVAL;
    return true;
}

void nacos_warn_unsupported(const struct nacos_call *call, struct bytes request)
{
    if (nacos_may_warn(call->nacos)) {
        char client[NET_ADDR_TEXT_MAX];
        const struct net_addr peer = http_request_peer(call->ask.http);
        const struct log_field fields[] = {
            {"request", request}, {"client", bytes_of_str(net_addr_format(&peer, client))}};
        log_event_fields(LOG_NACOS_REQUEST_UNSUPPORTED, fields, COUNT_OF(fields));
    }
}

/* ---- responses ------------------------------------------------------------------------------- */

struct bytes nacos_wrap_message(struct nacos *nacos, const char *type, struct bytes body)
{
    buf_recycle(&nacos->message, SCRATCH_KEPT_BYTES);
    struct writer to = writer_of(&nacos->message);
    nacos_envelope_write(&to, bytes_of_str(type), body);
    CHECK(to.err == ERR_OK); /* its limit is twice that of a body */
    return buf_bytes(&nacos->message);
}

static void begin_result(struct nacos_call *call, unsigned error_code, struct json_out *ret_out)
{
    buf_clear(call->ask.http->out);
    json_out_init(ret_out, call->ask.http->out, false);
    json_out_object(ret_out);
    if (call->is_grpc) {
        json_out_field_u64(ret_out, "resultCode",
                           error_code == 0 ? RESULT_SUCCESS : RESULT_FAILURE);
        json_out_field_u64(ret_out, "errorCode", error_code);
        json_out_field_bool(ret_out, "success", error_code == 0);
        json_out_field_bytes(ret_out, "requestId",
                             text_truncate(nacos_param(call, "requestId"), NAME_SHOWN_MAX));
    }
}

static const char *result_message(enum nacos_result code)
{
    switch (code) {
    case NACOS_RESULT_OK:
        return "success";
    case NACOS_RESULT_DENIED:
        return "access denied";
    case NACOS_RESULT_INVALID_PARAM:
        return "parameter validate error";
    case NACOS_RESULT_NOT_FOUND:
        return "resource not found";
    case NACOS_RESULT_CONFLICT:
        return "resource conflict";
    case NACOS_RESULT_NO_INSTANCE:
        return "instance not found";
    case NACOS_RESULT_NO_SERVICE:
        return "service not exist";
    case NACOS_RESULT_SERVER_ERROR:
        break;
    }
    return "server error";
}

static enum nacos_result result_of_status(uint16_t status)
{
    return status == NACOS_NO_RIGHT      ? NACOS_RESULT_DENIED
           : status == NACOS_NOT_FOUND   ? NACOS_RESULT_NOT_FOUND
           : status == NACOS_CONFLICT    ? NACOS_RESULT_CONFLICT
           : status < NACOS_SERVER_ERROR ? NACOS_RESULT_INVALID_PARAM
                                         : NACOS_RESULT_SERVER_ERROR;
}

void nacos_result_begin(struct nacos_call *call, enum nacos_result code, struct json_out *ret_out)
{
    begin_result(call, 0, ret_out);
    json_out_field_u64(ret_out, "code", code);
    json_out_field_str(ret_out, "message", result_message(code));
    json_out_key(ret_out, "data");
}

void nacos_result_send(struct nacos_call *call, struct json_out *out)
{
    json_out_object_end(out);
    web_answer_json(&call->ask, out, NULL, 0);
}

void nacos_response_begin(struct nacos_call *call, struct json_out *ret_out)
{
    if (call->open_api != 0) {
        nacos_result_begin(call, NACOS_RESULT_OK, ret_out);
        json_out_object(ret_out);
        return;
    }
    begin_result(call, 0, ret_out);
}

void nacos_response_send(struct nacos_call *call, struct json_out *out)
{
    struct http_request *request = call->ask.http;
    json_out_object_end(out);
    if (call->open_api != 0) {
        nacos_result_send(call, out);
        return;
    }
    if (!call->is_grpc || out->err != ERR_OK) {
        web_answer_json(&call->ask, out, NULL, 0);
        return;
    }
    const struct bytes message =
        nacos_wrap_message(call->nacos, call->handler->response_type, buf_bytes(request->out));
    http_respond(request, &(struct http_answer){.status = 200, .body = message});
}

void nacos_respond_ok(struct nacos_call *call, const char *http_text)
{
    struct json_out out;
    if (call->open_api != 0) {
        nacos_result_begin(call, NACOS_RESULT_OK, &out);
        if (strcmp(http_text, "true") == 0) {
            json_out_bool(&out, true);
        } else {
            json_out_str(&out, http_text);
        }
        nacos_result_send(call, &out);
        return;
    }
    if (!call->is_grpc) {
        web_answer_text(&call->ask, 200, "text/plain; charset=utf-8", http_text);
        return;
    }
    nacos_response_begin(call, &out);
    nacos_response_send(call, &out);
}

/* Implements web_frontend.word_refusal. A request that is rejected before it has become a call gets
 * plain text, which gRPC sends as the text of its status. */
static const char *write_error(struct http_request *request, uint16_t status, const char *text)
{
    struct nacos *nacos = CONTAINER_OF(request->server, struct nacos, web.server);
    struct nacos_call *call = nacos_call_of(request);
    if (strcmp(text, "ACL not found") == 0) {
        text = "no token has this secret: " NACOS_LOGIN_HINT;
    }
    metric_add(&nacos->stats.errors, call == NULL || call->code != NACOS_CONFIG_NOT_FOUND);
    struct json_out out;
    if (call != NULL && call->open_api != 0) {
        nacos_result_begin(
            call, call->result != NACOS_RESULT_OK ? call->result : result_of_status(status), &out);
        json_out_str(&out, text);
        json_out_object_end(&out);
        CHECK(out.err == ERR_OK);
        return "application/json";
    }
    if (call == NULL || !call->is_grpc) {
        CHECK_OK(buf_append(request->out, bytes_of_str(text)));
        return "text/plain; charset=utf-8";
    }
    begin_result(call, call->code != 0 ? (unsigned)call->code : status, &out);
    json_out_field_str(&out, "message", text);
    json_out_object_end(&out);
    CHECK(out.err == ERR_OK);
    /* Clients act on error 301 only in an ErrorResponse, and on 300 and 403 only in the others. */
    const bool is_typed = call->handler != NULL && call->code != NACOS_NOT_CONNECTED;
    const struct bytes message = nacos_wrap_message(
        nacos, is_typed ? call->handler->response_type : "ErrorResponse", buf_bytes(request->out));
    buf_clear(request->out);
    CHECK_OK(buf_append(request->out, message));
    return HTTP_GRPC_CONTENT_TYPE;
}

void nacos_fail(struct nacos_call *call, enum nacos_code code, const char *format, ...)
{
    char text[MESSAGE_TEXT_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    const enum err err = code == NACOS_CONFIG_NOT_FOUND || code == NACOS_NOT_FOUND ? ERR_NOT_FOUND
                         : code == NACOS_NO_HANDLER || code == NACOS_NOT_IMPLEMENTED
                             ? ERR_UNSUPPORTED
                         : code == NACOS_INVALID_PARAM  ? ERR_BAD_INPUT
                         : code == NACOS_NO_RIGHT       ? ERR_DENIED
                         : code == NACOS_CONFLICT       ? ERR_CONFLICT
                         : code == NACOS_OVER_THRESHOLD ? ERR_FULL
                                                        : ERR_REFUSED;
    call->code = code;
    web_refuse_status(call->ask.frontend, call->ask.http,
                      code >= 400 ? (uint16_t)code : web_error_status(WEB_ERRORS_PLAIN, err),
                      err_name(err), "%s", text);
}

/* ---- finding and running the handler --------------------------------------------------------- */

static bool serves(const struct nacos_handler *row, const struct nacos_call *call)
{
    return call->is_grpc
               ? row->request_type != NULL && bytes_eq_str(call->envelope.type, row->request_type)
               : row->path != NULL && bytes_eq_str(call->ask.http->path, row->path);
}

/* `methods` is the request's method, or all methods. */
static const struct nacos_handler *find_handler(const struct nacos_call *call, unsigned methods)
{
    for (size_t i = 0; i < COUNT_OF(TABLES); i++) {
        for (size_t k = 0; k < TABLES[i]->count; k++) {
            const struct nacos_handler *row = &TABLES[i]->rows[k];
            if ((row->methods & methods) != 0 && serves(row, call)) {
                return row;
            }
        }
    }
    return NULL;
}

static void reject_unsupported(struct nacos_call *call, struct bytes name)
{
    const char *cause = call->is_grpc ? "Flotilla does not serve this type of Nacos request"
                                      : "Flotilla serves only the routes that Nacos's clients use, "
                                        "under /nacos/v1, /nacos/v2 and /nacos/v3/client";
    name = text_truncate(name, NAME_SHOWN_MAX);
    for (size_t i = COUNT_OF(LEFT_OUT); i-- > 0;) {
        if (memmem(name.data, name.len, LEFT_OUT[i].marker, strlen(LEFT_OUT[i].marker)) != NULL) {
            cause = LEFT_OUT[i].cause;
        }
    }
    nacos_warn_unsupported(call, name);
    nacos_fail(call, call->is_grpc ? NACOS_NO_HANDLER : NACOS_NOT_IMPLEMENTED, "%.*s: %s",
               BYTES_PRINT(name), cause);
}

/* Returns false if it has ended the call. */
static bool require_connection(struct nacos_call *call)
{
    if (nacos_connection_attach(call) || bytes_eq_str(call->envelope.type, "ServerCheckRequest")) {
        return true;
    }
    nacos_fail(call, NACOS_NOT_CONNECTED,
               "the connection is not registered: send ConnectionSetupRequest on its stream");
    return false;
}

static void run_admitted_call(const struct web_ask *request)
{
    struct nacos_call *call = nacos_call_of(request->http);
    call->ask = *request;
    if (!call->is_grpc) {
        call->handler->handle(call);
        return;
    }
    if (!require_connection(call)) {
        return;
    }
    json_t *root = NULL;
    struct err_note note;
    enum err err = nacos_json_parse(call->envelope.body, &root, &note);
    if (err == ERR_OK) {
        err = nacos_params_from_json(root, request->http->arena, &call->params, &note);
    }
    if (err != ERR_OK) {
        nacos_fail(call, NACOS_INVALID_PARAM, "%s: %s", call->handler->request_type, note.text);
    } else {
        nacos_connection_note_token(call);
        call->json = root;
        call->handler->handle(call); /* this may free the call */
    }
    json_decref(root);
}

static const struct {
    unsigned bit;
    enum http1_method method;
} METHODS[] = {{WEB_GET, HTTP1_METHOD_GET},
               {WEB_GET, HTTP1_METHOD_HEAD},
               {WEB_PUT, HTTP1_METHOD_PUT},
               {WEB_POST, HTTP1_METHOD_POST},
               {WEB_DELETE, HTTP1_METHOD_DELETE}};

/* Both of these functions set `call->handler`, or end the call and return false. */
static bool read_grpc_call(struct nacos_call *call)
{
    struct http_request *request = call->ask.http;
    struct err_note note;
    if (nacos_envelope_read(request->body, &call->envelope, &note) != ERR_OK) {
        nacos_fail(call, NACOS_INVALID_PARAM, "%s", note.text);
        return false;
    }
    call->handler = find_handler(call, WEB_GET | WEB_PUT | WEB_POST | WEB_DELETE);
    if (call->handler == NULL) {
        reject_unsupported(call, call->envelope.type);
        return false;
    }
    /* The permission checks and the audit log tell reads, writes and deletions by the method. */
    size_t first = 0;
    while ((METHODS[first].bit & call->handler->methods) == 0) {
        first++;
    }
    request->method = METHODS[first].method;
    request->method_name = call->envelope.type;
    return true;
}

static bool read_http_call(struct nacos_call *call)
{
    struct http_request *request = call->ask.http;
    struct err_note note;
    if (request->path.len > 1 && request->path.data[request->path.len - 1] == '/') {
        request->path.len--;
    }
    for (size_t i = 0; i < COUNT_OF(METHODS); i++) {
        if (METHODS[i].method == request->method) {
            call->handler = find_handler(call, METHODS[i].bit);
        }
    }
    if (call->handler == NULL) {
        char name[NAME_SHOWN_MAX];
        (void)snprintf(name, sizeof(name), "%.*s %.*s", BYTES_PRINT(request->method_name),
                       BYTES_PRINT(request->path));
        reject_unsupported(call, bytes_of_str(name));
        return false;
    }
    call->open_api = bytes_has_prefix(request->path, BYTES_LITERAL("/nacos/v2/"))          ? 2
                     : bytes_has_prefix(request->path, BYTES_LITERAL("/nacos/v3/client/")) ? 3
                                                                                           : 0;
    const struct bytes type = nacos_header(call, "Content-Type");
    if (request->body.len > 0 &&
        (bytes_has_prefix(type, BYTES_LITERAL("multipart/")) || request->body.data[0] == '{')) {
        nacos_fail(call, NACOS_INVALID_PARAM,
                   "send the parameters in the URL or as application/x-www-form-urlencoded");
        return false;
    }
    if (nacos_params_from_form(request->query.text, request->body, request->arena, &call->params,
                               &note) != ERR_OK) {
        nacos_fail(call, NACOS_INVALID_PARAM, "%s", note.text);
        return false;
    }
    return true;
}

static void on_request(struct web_frontend *frontend, struct http_request *request)
{
    struct nacos *nacos = CONTAINER_OF(frontend, struct nacos, frontend);
    metric_add(&nacos->stats.requests, 1);
    if (request->is_grpc && !bytes_eq_str(request->path, UNARY_PATH)) {
        web_refuse_path(frontend, request);
        return;
    }
    struct nacos_call *call = arena_alloc(request->arena, sizeof(*call));
    CHECK(call != NULL); /* the arena is nearly empty */
    *call = (struct nacos_call){.ask = {frontend, request, .route = &call->route},
                                .nacos = nacos,
                                .is_grpc = request->is_grpc};
    request->context = call;
    if (call->is_grpc ? !read_grpc_call(call) : !read_http_call(call)) {
        return;
    }
    const struct nacos_handler *row = call->handler;
    call->route = (struct web_route){call->is_grpc ? UNARY_PATH : row->path, row->methods,
                                     row->resource, row->verb, run_admitted_call};
    request->secret = nacos_presented_secret(call);
    web_admit(&call->ask);
}

void nacos_calls_open(struct nacos *nacos)
{
    nacos->frontend = (struct web_frontend){
        .errors = WEB_ERRORS_PLAIN, .on_request = on_request, .word_refusal = write_error};
    web_mount(&nacos->web, BYTES_LITERAL("/"), &nacos->frontend);
}
