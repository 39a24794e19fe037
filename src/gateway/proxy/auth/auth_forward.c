/* Asks another service whether a request may pass, as Traefik's ForwardAuth and Caddy's
 * forward_auth do.
 *
 * The service gets a GET without a body, with the client's headers. Status 2xx lets the request
 * pass, and its cookies go to the client. Any other response goes to the client as a whole, and no
 * response is a rejection. */
#include "auth/auth_priv.h"
#include "proxy_headers/reply.h"
#include "proxy_io/pen.h"
#include "text/text.h"
#include "upstream/internal_request.h"

enum {
    OWN_FIELDS = 5,
    /* Limit (bytes): The body with which a forward auth service denies a request. */
    AUTH_DENIAL_BODY_MAX = 256 * 1024,
    ATTEMPTS_MAX = 3 /* while instances refuse connections */
};

/* A request to the service. It outlives a client that disconnects. */
struct gw_forward_auth_call {
    struct http_fetch fetch;
    struct gw_auth_thread_state *auth;
    struct gw_auth_waiter *wait; /* NULL once canceled */
    uint32_t attempts;
    struct http_field fields[HTTP1_OWN_COUNT_MAX + OWN_FIELDS];
    uint8_t text[]; /* all that the fetch borrows */
};

static bool has_prefix_nocase(struct bytes name, const char *prefix)
{
    const size_t len = strlen(prefix);
    return name.len >= len && bytes_eq_nocase(bytes_of(name.data, len), bytes_of_str(prefix));
}

/* ---- the response ---------------------------------------------------------------------------- */

/* Copies every header called `name` from the response. */
static void copy_response_headers(struct writer *w, const struct http_fetch *fetch,
                                  struct bytes name)
{
    for (size_t i = 0; i < fetch->head->field_count; i++) {
        const struct http1_field *field = &fetch->head->fields[i];
        if (bytes_eq_nocase(http1_span_bytes(field->name, fetch->head_data), name)) {
            http1_write_field(w, name, http1_span_bytes(field->value, fetch->head_data));
        }
    }
}

static void allow_request(struct gw_auth_waiter *wait, const struct http_fetch *fetch,
                          struct writer *w)
{
    const struct auth_forward *forward = &wait->request.policy->forward;
    copy_response_headers(w, fetch, BYTES_LITERAL("Set-Cookie"));
    const size_t cookies_len = w->to->len;
    for (uint32_t i = 0; i < forward->headers.count; i++) {
        copy_response_headers(w, fetch, forward->headers.at[i].name);
    }
    struct gw_exchange *ex = wait->request.ex;
    struct err_note note = {{0}};
    ex->awaited = gw_auth_new_identity(wait->request.policy,
                                       http_fetch_header(fetch, forward->subject), w, &note);
    if (ex->awaited != NULL) {
        ex->awaited->cookies = bytes_of(ex->awaited->lines.data, cookies_len);
        ex->awaited->lines = bytes_from(ex->awaited->lines, cookies_len);
        gw_auth_wait_resume(wait);
    } else {
        gw_exchange_refuse(ex, GATEWAY_REASON_AUTH_UNAVAILABLE, note.text);
    }
}

static void relay_denial_to_client(struct gw_exchange *ex, const struct http_fetch *fetch,
                                   struct writer *w)
{
    static const char *const copied[] = {"Location",    "Set-Cookie",    "WWW-Authenticate",
                                         "Retry-After", "Cache-Control", "Content-Type"};
    const enum gateway_reason reason = GATEWAY_REASON_AUTH_DENIED;
    if (fetch->answer_was_cut) {
        struct err_note note;
        (void)err_note_set(&note, ERR_TOO_LARGE,
                           "the authentication service denied the request with a body that is too "
                           "large: the limit is %d bytes",
                           AUTH_DENIAL_BODY_MAX);
        gw_exchange_refuse(ex, reason, note.text);
        return;
    }
    for (size_t i = 0; i < COUNT_OF(copied); i++) {
        copy_response_headers(w, fetch, bytes_of_str(copied[i]));
    }
    http1_write_field(w, BYTES_LITERAL("X-Flotilla-Reason"),
                      bytes_of_str(gateway_reason_name(reason)));
    if (w->err != ERR_OK || fetch->status < 300 || fetch->status == 304 || fetch->status > 599) {
        gw_exchange_refuse(ex, reason, NULL);
        return;
    }
    metric_add(&ex->edge->metrics.reasons[reason], 1);
    ex->reason = gateway_reason_name(reason);
    gw_reply(ex, &(struct gw_reply){
                     .status = fetch->status, .fields = buf_bytes(w->to), .body = fetch->answer});
}

static void apply_auth_response(struct gw_auth_waiter *wait, const struct http_fetch *fetch,
                                enum err err)
{
    struct buf lines;
    buf_init(&lines, GW_IDENTITY_MAX);
    struct writer w = writer_of(&lines);
    wait->call = NULL;
    if (err != ERR_OK) {
        gw_exchange_refuse(
            wait->request.ex, GATEWAY_REASON_AUTH_UNAVAILABLE,
            err == ERR_TIMEOUT
                ? "the authentication service did not respond in time; try again later"
                : "the request to the authentication service failed; try again later");
    } else if (fetch->status / 100 == 2) {
        allow_request(wait, fetch, &w);
    } else if (wait->request.ex->grpc) {
        gw_exchange_refuse(wait->request.ex,
                           fetch->status == 401   ? GATEWAY_REASON_CREDENTIALS_INVALID
                           : fetch->status >= 500 ? GATEWAY_REASON_AUTH_UNAVAILABLE
                                                  : GATEWAY_REASON_AUTH_DENIED,
                           gateway_reason_text(GATEWAY_REASON_AUTH_DENIED));
    } else {
        relay_denial_to_client(wait->request.ex, fetch, &w);
    }
    buf_done(&lines);
}

/* ---- the request ----------------------------------------------------------------------------- */

static void start_auth_call(struct gw_auth_waiter *wait, uint32_t attempts);

static void on_auth_response(struct http_fetch *fetch, enum err err)
{
    struct gw_forward_auth_call *call = CONTAINER_OF(fetch, struct gw_forward_auth_call, fetch);
    struct gw_auth_thread_state *auth = call->auth;
    if (call->wait != NULL && err == ERR_REFUSED && call->attempts < ATTEMPTS_MAX) {
        start_auth_call(call->wait, call->attempts);
    } else if (call->wait != NULL) {
        apply_auth_response(call->wait, fetch, err);
    }
    mem_free(call);
    auth->calls--;
    gw_auth_continue_shutdown_if_idle(auth);
}

void gw_forward_auth_cancel(struct gw_forward_auth_call *call)
{
    call->wait = NULL;
    http_fetch_cancel(&call->fetch);
}

/* True for a header that describes the body, or from which the service might take the URL, the
 * method or the client's address. The names are prefixes. A WSGI or PHP service would read a name
 * with other punctuation than hyphens as another header. */
static bool is_header_hidden_from_auth_service(struct bytes name)
{
    static const char *const prefixes[] = {"Content-",    "Expect",    "Accept-Encoding",
                                           "If-",         "Range",     "X-Forwarded-",
                                           "X-Original-", "Forwarded", "X-Real-IP"};
    for (size_t i = 0; i < COUNT_OF(prefixes); i++) {
        if (has_prefix_nocase(name, prefixes[i])) {
            return true;
        }
    }
    for (size_t i = 0; i < name.len; i++) {
        const uint8_t lower = name.data[i] | 0x20;
        if ((lower < 'a' || lower > 'z') && !text_is_digit(name.data[i]) && name.data[i] != '-') {
            return true;
        }
    }
    return false;
}

static void add_call_header(struct gw_forward_auth_call *call, struct pen *pen, struct bytes name,
                            struct bytes value)
{
    struct http_field *field = &call->fields[call->fetch.field_count++];
    field->name = pen_keep(pen, name);
    field->value = pen_keep(pen, value);
}

static void add_call_headers(struct gw_forward_auth_call *call, struct pen *pen,
                             const struct gw_auth_request *request)
{
    const struct gw_exchange *ex = request->ex;
    const struct http1_head *head = request->head;
    struct http1_field_set drop;
    http1_hop_fields(head, request->data, &drop);
    http1_field_set_add_name(&drop, head, HTTP1_HEADER_HOST);
    gw_identity_drop(ex, head, request->data, &drop);
    for (size_t i = 0; i < head->field_count; i++) {
        const struct bytes name = http1_span_bytes(head->fields[i].name, request->data);
        if (!http1_field_set_has(&drop, i) && !is_header_hidden_from_auth_service(name)) {
            add_call_header(call, pen, name,
                            http1_span_bytes(head->fields[i].value, request->data));
        }
    }
    add_call_header(call, pen, BYTES_LITERAL("X-Forwarded-For"), ex->ip);
    add_call_header(call, pen, BYTES_LITERAL("X-Forwarded-Method"), ex->method);
    add_call_header(call, pen, BYTES_LITERAL("X-Forwarded-Proto"),
                    ex->by_tls ? BYTES_LITERAL("https") : BYTES_LITERAL("http"));
    add_call_header(call, pen, BYTES_LITERAL("X-Forwarded-Host"), ex->named_host);
    add_call_header(call, pen, BYTES_LITERAL("X-Forwarded-Uri"), ex->path);
    if (head->has_query) {
        PEN_PUT(pen, "?");
        pen_put(pen, http1_span_bytes(head->query, request->data));
        call->fields[call->fetch.field_count - 1].value.len += 1 + (size_t)head->query.len;
    }
}

static void start_auth_call(struct gw_auth_waiter *wait, uint32_t attempts)
{
    const struct gw_auth_request *request = &wait->request;
    const struct auth_forward *forward = &request->policy->forward;
    struct gw_exchange *ex = request->ex;
    /* The wait's bytes have the head and the path; hosts may be needed twice more. */
    const size_t len = wait->bytes.len + ex->host.len + ex->named_host.len + forward->path.len +
                       NET_IP_TEXT_MAX + 32 * (size_t)OWN_FIELDS;
    struct gw_forward_auth_call *call = mem_alloc(sizeof(*call) + len);
    struct pen pen = {call->text, call->text + len};
    wait->call = NULL;
    call->fetch = (struct http_fetch){.method = HTTP1_METHOD_GET,
                                      .fields = call->fields,
                                      .timeout = forward->timeout,
                                      .body_max = AUTH_DENIAL_BODY_MAX,
                                      .cut_body = true,
                                      .on_done = on_auth_response};
    if (!gw_side_call_aim(ex->edge, forward->service, &call->fetch)) {
        mem_free(call);
        gw_exchange_refuse(
            ex, GATEWAY_REASON_AUTH_UNAVAILABLE,
            "the authentication service has no healthy instance that speaks HTTP/1.1");
        return;
    }
    call->fetch.target = pen_keep(&pen, forward->path);
    call->fetch.host = pen_keep(&pen, ex->host);
    add_call_headers(call, &pen, request);
    call->auth = ex->edge->auth;
    call->wait = wait;
    call->attempts = attempts + 1;
    call->auth->calls++;
    wait->call = call;
    http_fetch_start(&call->auth->client, &call->fetch);
}

void gw_forward_auth_start(const struct gw_auth_request *request)
{
    struct gw_auth_waiter *wait = gw_auth_wait_begin(request);
    if (wait != NULL) {
        start_auth_call(wait, 0);
    }
}
