/* Serves the client agent's HTTP port. Each request is forwarded to a server with the agent's name
 * added, and the response is returned unchanged. The server makes the authorization decisions. That
 * includes reload, join and leave, which the agent executes locally once the server has allowed
 * them. agent_local_write.c also sees the requests about the agent's services and checks. */
#include "agent/agent_priv.h"

#include "text/text.h"
#include "web/web_json.h"

#include <stdio.h>

#define FORWARD_RETRY_TIMEOUT CLK_S(7) /* as long as Consul lets a request wait for a leader */
#define WRITE_RETRY_TIMEOUT   CLK_S(3)
#define FORWARD_TIMEOUT       CLK_S(30)
#define SNAPSHOT_TIMEOUT      CLK_S(600)
#define TOKEN_PATH            BYTES_LITERAL("/v1/agent/token/")
#define RELOAD_PATH           BYTES_LITERAL("/v1/agent/reload")
#define JOIN_PATH             BYTES_LITERAL("/v1/agent/join/")

enum {
    WAIT_DEFAULT_MS = 5 * 60 * 1000,
    WAIT_MAX_MS = 10 * 60 * 1000,
    OWN_FIELDS_MAX = 4,
    WAIT_TEXT_MAX = 32
};

/* State of one forwarded request, allocated in the request's arena. */
struct forwarded_request {
    struct agent_rpc rpc;
    struct agent *agent;
    struct http_request *request;
    char *target; /* request target, with space to add a `wait` parameter */
};

static bool is_name_in_list(struct bytes name, const char *names)
{
    struct bytes rest = bytes_of_str(names);
    for (struct bytes one; text_next_item(&rest, &one);) {
        if (bytes_eq_nocase(name, one)) {
            return true;
        }
    }
    return false;
}

/* Copies the headers to forward into `to` and returns their count. Skips hop-by-hop headers (RFC
 * 9110 section 7.6.1) and headers that only the agent may set. */
static size_t copy_end_to_end_headers(const struct http1_head *head, const uint8_t *data,
                                      struct http_field *to)
{
    size_t count = 0;
    for (size_t i = 0; i < head->field_count; i++) {
        struct bytes name = http1_span_bytes(head->fields[i].name, data);
        if (!is_name_in_list(name,
                             "Connection,Content-Length,Date,Expect,Host,Keep-Alive,TE,Trailer,"
                             "Transfer-Encoding,Upgrade,Proxy-Connection," CONSUL_AGENT_NAME
                             "," CONSUL_AGENT_SCRIPTS "," WEB_REMOTE_CALLER)) {
            to[count++] = (struct http_field){name, http1_span_bytes(head->fields[i].value, data)};
        }
    }
    return count;
}

static bool path_has_prefix(const struct http_request *request, const char *path)
{
    return bytes_has_prefix(request->path, bytes_of_str(path));
}

/* ---- requests that the agent executes locally ------------------------------------------------ */

static bool is_handled_by_agent_itself(const struct http_request *request)
{
    return request->method == HTTP1_METHOD_PUT &&
           (bytes_has_prefix(request->path, JOIN_PATH) ||
            bytes_has_prefix(request->path, TOKEN_PATH) || bytes_eq(request->path, RELOAD_PATH) ||
            bytes_eq_str(request->path, "/v1/agent/leave"));
}

/* Sets the agent token or the default token, for the lifetime of the process. The default token
 * also serves as the agent token if no agent token is set. */
static enum err set_agent_or_default_token(struct agent *agent, const struct http_request *request)
{
    struct bytes which = bytes_from(request->path, TOKEN_PATH.len);
    bool is_default = is_name_in_list(which, "default,acl_token");
    struct bytes secret = BYTES_LITERAL("");
    const struct web_field field = {"token", WEB_STRING, &secret};
    struct err_note note = {{0}};
    char *kept = agent->tokens_set[is_default ? 1 : 0];
    json_t *root = NULL;
    if (!is_default && !is_name_in_list(which, "agent,acl_agent_token")) {
        return ERR_UNSUPPORTED;
    }
    enum err err = web_json_parse(request->body, &root, &note);
    if (err == ERR_OK) {
        err = web_json_fields(root, &field, 1, &note);
    }
    if (err == ERR_OK && secret.len > 0 && !registry_id_ok(secret, AGENT_TOKEN_MAX - 1)) {
        err = ERR_BAD_INPUT;
    }
    if (err == ERR_OK) {
        err = bytes_to_cstr(secret, kept, AGENT_TOKEN_MAX);
    }
    json_decref(root);
    if (err == ERR_OK && is_default) {
        agent->default_token = bytes_of_str(kept);
    }
    if (err == ERR_OK &&
        (!is_default || (agent->conf->agent_token == NULL && agent->tokens_set[0][0] == '\0'))) {
        agent->own_fields[1].value = bytes_of_str(kept);
    }
    return err;
}

/* Returns whether a join request can be answered. Waits for the node's registration, so that the
 * client finds the agent in the member list afterwards. */
static bool has_joined_or_is_stopping(void *self)
{
    const struct agent *agent = self;
    return agent->step == AGENT_JOINED || agent->stopping;
}

static enum err handle_join_request(struct agent *agent, struct http_request *request)
{
    struct bytes address = {NULL, 0};
    TRY(http_percent_decode(bytes_from(request->path, JOIN_PATH.len), HTTP_PLUS_IS_PLUS,
                            request->arena, &address));
    return agent_sync_handle_join(agent->syncer, request, address, has_joined_or_is_stopping);
}

static void run_local_command(struct agent *agent, struct http_request *request)
{
    enum err err = ERR_OK;
    if (bytes_eq(request->path, RELOAD_PATH)) {
        agent_sync_handle_reload(agent->syncer, request);
        return;
    }
    if (bytes_has_prefix(request->path, JOIN_PATH)) {
        err = handle_join_request(agent, request);
        if (err == ERR_OK) {
            return;
        }
    } else if (bytes_has_prefix(request->path, TOKEN_PATH)) {
        err = set_agent_or_default_token(agent, request);
    } else {
        agent_stop(agent, true);
        if (agent->leave_request == NULL) {
            agent->leave_request = request;
            return;
        }
    }
    if (err != ERR_OK) {
        agent_sync_respond_error(request, err == ERR_FULL ? 429 : 400, err_name(err),
                                 err_text(err));
    } else {
        http_respond(request, &(struct http_answer){.status = 200});
    }
}

/* ---- the response ---------------------------------------------------------------------------- */

static void respond_with_forward_error(struct http_request *request, enum err err)
{
    if (err == ERR_CANCELED) {
        http_request_cancel(request);
    } else if (err == ERR_REFUSED) {
        agent_sync_respond_error(request, 500, "no_server", "No known Consul servers");
    } else if (err == ERR_UNKNOWN) {
        agent_sync_respond_error(
            request, 500, err_name(err),
            "the outcome is unknown: the connection to the server was lost before it responded");
    } else if (err == ERR_TOO_LARGE) {
        agent_sync_respond_error(request, 500, err_name(err),
                                 "the response is too large for an agent: query a server directly");
    } else {
        agent_sync_respond_error(request, err == ERR_FULL ? 429 : 400, err_name(err),
                                 err_text(err));
    }
}

/* Returns the server's response `response` with "DebugConfig" replaced by the agent's own settings,
 * which the server does not know. */
static struct bytes replace_debug_config(const struct agent *agent, struct http_request *request,
                                         struct bytes response)
{
    size_t form = http_query_has(request->query, "pretty") ? JSON_INDENT(4) : JSON_COMPACT;
    json_t *root = json_loadb((const char *)response.data, response.len, 0, NULL);
    json_t *settings = agent_sync_debug_config_json(agent->conf, agent->plan);
    size_t len = json_object_set_new(root, "DebugConfig", settings) == 0
                     ? json_dumpb(root, NULL, 0, form)
                     : 0;
    char *text = len > 0 ? arena_alloc(request->arena, len) : NULL;
    struct bytes own = text != NULL ? bytes_of(text, json_dumpb(root, text, len, form)) : response;
    json_decref(root);
    return own;
}

static void on_forward_response(struct agent_rpc *rpc, enum err err)
{
    struct forwarded_request *forward = CONTAINER_OF(rpc, struct forwarded_request, rpc);
    struct http_request *request = forward->request;
    struct http_field fields[HTTP1_OWN_COUNT_MAX];
    request->on_gone = NULL;
    if (agent_apply_forwarded_write(forward->agent, request,
                                    err == ERR_OK ? rpc->fetch.status : 0)) {
        return;
    }
    if (err != ERR_OK) {
        respond_with_forward_error(request, err);
        return;
    }
    if (rpc->fetch.status == 200 && is_handled_by_agent_itself(request)) {
        run_local_command(forward->agent, request);
        return;
    }
    bool is_self = rpc->fetch.status == 200 && bytes_eq_str(request->path, "/v1/agent/self");
    const struct http_answer answer = {
        .status = rpc->fetch.status,
        .fields = fields,
        .field_count = copy_end_to_end_headers(rpc->fetch.head, rpc->fetch.head_data, fields),
        .body = is_self ? replace_debug_config(forward->agent, request, rpc->fetch.answer)
                        : rpc->fetch.answer};
    http_respond(request, &answer);
}

/* ---- the request ----------------------------------------------------------------------------- */

/* Prepares the retry of a blocking query so that the next server waits only for the remaining time.
 * The new `wait` parameter is put first, because the first of two duplicate parameters takes
 * effect. */
static void set_remaining_wait_for_retry(struct agent_rpc *rpc)
{
    struct forwarded_request *forward = CONTAINER_OF(rpc, struct forwarded_request, rpc);
    const struct http_request *request = forward->request;
    clk_ns now = loop_now(forward->agent->loop);
    clk_ns left = forward->rpc.waits_until > now ? forward->rpc.waits_until - now : 0;
    int len =
        snprintf(forward->target, request->path.len + request->query.text.len + WAIT_TEXT_MAX,
                 "%.*s?wait=%llums&%.*s", BYTES_PRINT(request->path),
                 (unsigned long long)(left / CLK_MS(1)) + 1, BYTES_PRINT(request->query.text));
    rpc->fetch.target = bytes_of(forward->target, (size_t)len);
}

static void on_client_disconnected(struct http_request *request)
{
    struct forwarded_request *forward = request->user;
    if (forward->rpc.waits_until != 0) {
        agent_rpc_cancel(&forward->rpc);
    }
}

/* Returns how long a blocking query may wait for a change, or 0 if the request is not a blocking
 * query. */
static clk_ns blocking_query_timeout(const struct http_request *request)
{
    struct bytes text = {NULL, 0};
    uint64_t ms = 0;
    bool may_wait = http_query_has(request->query, "index") ||
                    http_query_has(request->query, "hash") ||
                    bytes_eq_str(request->path, "/v1/flotilla/feed");
    if (request->method != HTTP1_METHOD_GET || !may_wait) {
        return 0;
    }
    if (http_query_get(request->query, "wait", request->arena, &text) != ERR_OK ||
        text_parse_duration_ms(text, &ms) != ERR_OK || ms == 0) {
        ms = WAIT_DEFAULT_MS;
    }
    return CLK_MS(ms < WAIT_MAX_MS ? ms : WAIT_MAX_MS);
}

/* Returns whether the request is idempotent and can therefore be retried. */
static bool is_idempotent_request(const struct http_request *request)
{
    static const char *const PATHS[] = {"/v1/agent/service/register", "/v1/agent/check/register",
                                        "/v1/agent/check/pass/",      "/v1/agent/check/warn/",
                                        "/v1/agent/check/fail/",      "/v1/agent/check/update/",
                                        "/v1/session/renew/"};
    bool is = request->method == HTTP1_METHOD_GET || request->method == HTTP1_METHOD_HEAD ||
              is_handled_by_agent_itself(request);
    for (size_t i = 0; i < COUNT_OF(PATHS); i++) {
        is = is || path_has_prefix(request, PATHS[i]);
    }
    return is;
}

static size_t add_agent_headers(const struct agent *agent, struct http_request *request,
                                struct http_field *to)
{
    const struct agent_conf *conf = agent->conf;
    size_t count = 0;
    bool has_token = http_request_header(request, BYTES_LITERAL("X-Consul-Token")).len > 0 ||
                     http_request_header(request, BYTES_LITERAL("Authorization")).len > 0;
    bool has_certificate =
        http_request_tls(request) != NULL && conf->config.cluster.tls_clients != NULL;
    to[count++] = agent->own_fields[0];
    if (!has_token && agent->default_token.len > 0) {
        to[count++] = (struct http_field){BYTES_LITERAL("X-Consul-Token"), agent->default_token};
    }
    if (conf->config.cluster.enable_script_checks) {
        to[count++] = (struct http_field){BYTES_LITERAL(CONSUL_AGENT_SCRIPTS), BYTES_LITERAL("1")};
    }
    if (!conf->config.cluster.insecure_clients && !has_certificate &&
        http_request_is_from_afar(request)) {
        to[count++] = (struct http_field){BYTES_LITERAL(WEB_REMOTE_CALLER), BYTES_LITERAL("1")};
    }
    return count;
}

void agent_forward(struct agent *agent, struct http_request *request)
{
    const struct http1_head *head = request->head;
    size_t capacity = request->path.len + request->query.text.len + WAIT_TEXT_MAX;
    struct forwarded_request *forward = arena_alloc(request->arena, sizeof(*forward));
    struct http_field *fields =
        arena_alloc(request->arena, ((size_t)head->field_count + OWN_FIELDS_MAX) * sizeof(*fields));
    char *target = arena_alloc(request->arena, capacity);
    if (forward == NULL || fields == NULL || target == NULL) {
        if (!agent_apply_forwarded_write(agent, request, 429)) {
            respond_with_forward_error(request, ERR_FULL);
        }
        return;
    }
    clk_ns wait = blocking_query_timeout(request);
    size_t count = add_agent_headers(agent, request, fields);
    /* Setting a token requires the same permission as a reload, so the server is sent a reload
     * request to authorize. */
    struct bytes path = bytes_has_prefix(request->path, TOKEN_PATH) ? RELOAD_PATH : request->path;
    int len = snprintf(target, capacity, "%.*s%s%.*s", BYTES_PRINT(path),
                       head->has_query ? "?" : "", (int)request->query.text.len,
                       head->has_query ? (const char *)request->query.text.data : "");
    *forward = (struct forwarded_request){.agent = agent, .request = request, .target = target};
    forward->rpc.waits_until = wait > 0 ? loop_now(agent->loop) + wait : 0;
    forward->rpc.fetch = (struct http_fetch){
        .method = request->method == HTTP1_METHOD_HEAD ? HTTP1_METHOD_GET : request->method,
        .target = bytes_of(target, (size_t)len),
        .host = http1_span_bytes(head->host, request->head_data),
        .fields = fields,
        .field_count = count + copy_end_to_end_headers(head, request->head_data, fields + count),
        .body = request->body,
        .timeout = path_has_prefix(request, "/v1/snapshot") ? SNAPSHOT_TIMEOUT
                                                            : wait + wait / 16 + FORWARD_TIMEOUT,
        .body_max = HTTP_LIMITS_DEFAULT.answer_max_bytes};
    forward->rpc.idempotent = is_idempotent_request(request);
    forward->rpc.retry_timeout = FORWARD_RETRY_TIMEOUT;
    if (request == agent->store.writer) {
        /* Writes to the store run one at a time, so the time in their queue counts too. */
        clk_ns waited = loop_now(agent->loop) - request->since;
        forward->rpc.retry_timeout =
            waited < WRITE_RETRY_TIMEOUT ? WRITE_RETRY_TIMEOUT - waited : 0;
        forward->rpc.fetch.timeout = FORWARD_RETRY_TIMEOUT;
    }
    forward->rpc.on_retry = wait > 0 ? set_remaining_wait_for_retry : NULL;
    forward->rpc.on_done = on_forward_response;
    request->user = forward;
    request->on_gone = on_client_disconnected;
    agent_rpc_start(agent, &forward->rpc);
}

void agent_on_request(struct http_request *request)
{
    struct agent *agent = CONTAINER_OF(request->server, struct agent, http);
    bool is_plain = !http_request_is_from_afar(request) &&
                    http_request_header(request, BYTES_LITERAL("Origin")).len == 0;
    while (bytes_has_prefix(request->path, BYTES_LITERAL("//"))) {
        request->path = bytes_from(request->path, 1); /* as a server does */
    }
    if (request->method == HTTP1_METHOD_OTHER || request->method == HTTP1_METHOD_CONNECT) {
        agent_sync_respond_error(request, 405, "method_not_allowed",
                                 "an agent does not forward this method");
    } else if (agent->stopping) {
        agent_sync_respond_error(request, 503, err_name(ERR_STOPPING), "the agent is stopping");
    } else if (memmem(request->path.data, request->path.len, "/agent/flotilla/", 16) != NULL) {
        agent_sync_respond_error(request, 404, "not_found",
                                 "this endpoint is reserved for the agent's own requests");
    } else if (path_has_prefix(request, "/v1/agent/monitor")) {
        agent_sync_respond_error(request, 404, "not_built",
                                 "an agent logs only to its standard error");
    } else if (is_plain && !agent->reached_server && agent_sync_is_self_or_members_get(request)) {
        agent_sync_serve_self_or_members(agent->conf, agent->plan, request);
    } else if (is_plain && is_handled_by_agent_itself(request) &&
               agent_sync_authorize_locally(agent->conf, request) &&
               (!agent->reached_server || agent->conf->acl == AGENT_CONF_YES)) {
        /* no server is known yet, or the local token check is sufficient */
        run_local_command(agent, request);
    } else if (!agent->reached_server && is_handled_by_agent_itself(request) &&
               agent->conf->acl == AGENT_CONF_YES) {
        agent_sync_respond_error(request, 403, err_name(ERR_DENIED), AGENT_SYNC_NOT_ADMITTED);
    } else if (!agent_try_serving_locally(agent, request)) {
        agent_forward(agent, request);
    }
}
