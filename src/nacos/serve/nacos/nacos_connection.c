/* Keeps the connections of gRPC clients, and sends pushes on their streams.
 *
 *   stream opens --> ConnectionSetupRequest --> calls and pushes --> stream ends --> close hooks
 *                                                 |          ^
 *                                 20 s of silence +-> probe -+-- no response in 5 s --> close
 *
 *   push:  idle --> due --> unacknowledged --> idle
 *                    ^            | 3 s, or another change
 *                    +------------+
 *
 * Invariants:
 *   1. A message is written only when the HTTP server asks for the next one, so a client that does
 *      not read costs no memory per change.
 *   2. A push is written only if its token has the permission at that moment.
 *   3. A connection is freed only in on_stream_end, which runs from the event loop.
 *
 * The times are those of Nacos's NacosRuntimeConnectionEjector and RpcConfigChangeNotifier. */
#include "clk/clk_now.h"
#include "http/http_grpc.h"
#include "log/log.h"
#include "nacos/nacos_transport_priv.h"
#include "text/text.h"
#include "token_cache/token_cache.h"

#include <stdio.h>

#define CHECK_INTERVAL CLK_MS(2500)
#define PROBE_AFTER    CLK_S(20)
#define PROBE_TIMEOUT  CLK_S(5)
#define ACK_PATIENCE   CLK_S(150) /* Nacos gives up after 50 attempts */

enum {
    RETRY_AFTER_S = 3,
    UNACKNOWLEDGED_MAX = 128, /* per connection; further pushes stay due */
    SCRATCH_KEPT_BYTES = 256 * 1024
};

/* A connection from the opening of its stream. `head.id` is 0 until it is set up. */
struct connection {
    struct nacos_connection head;
    struct list link; /* in nacos->connections */
    struct http_grpc_call *stream;
    struct list due;            /* struct nacos_push */
    struct list unacknowledged; /* struct nacos_push, oldest first */
    uint32_t unacknowledged_count;
    uint32_t last_request_id;
    struct loop_timer timer;
    clk_ns active_at;       /* of the client's last message or call */
    clk_ns probed_at;       /* a probe is outstanding if this is later than `active_at` */
    clk_ns failing_since;   /* of the first retry since the last acknowledgement, or 0 */
    struct access_id token; /* of the last call that needed a permission */
    clk_ns cut_off_since;   /* when the timer first found the node without a quorum, or 0 */
    bool is_reset;
    bool owes_setup_ack;
    bool owes_probe;
    bool owes_reset;
};

static struct connection *connection_of(struct nacos_connection *head)
{
    return CONTAINER_OF(head, struct connection, head);
}

static struct loop *loop_of(const struct connection *connection)
{
    return connection->head.nacos->web.loop;
}

static void close_connection(struct connection *connection, enum nacos_close_cause cause,
                             const char *reason)
{
    if (nacos_may_warn(connection->head.nacos)) {
        char client[NET_ADDR_TEXT_MAX];
        const struct log_field fields[] = {
            {"client", bytes_of_str(net_addr_format(&connection->head.peer, client))},
            {"reason", bytes_of_str(reason)}};
        log_event_fields(LOG_NACOS_CONNECTION_CLOSED, fields, COUNT_OF(fields));
    }
    connection->is_reset = cause == NACOS_CLIENT_RESET;
    http_grpc_stream_abort(connection->stream);
}

/* ---- tokens ---------------------------------------------------------------------------------- */

/* A caller from before ACLs were enabled counts as anonymous. If that is not enough later, its
 * connection is reset, and it subscribes again with its token. */
static struct access_id token_of_call(const struct nacos_call *call)
{
    const struct access_holder *who = web_caller(call->ask.http);
    return who != NULL ? who->id : ACCESS_ANONYMOUS;
}

/* True if the token still exists, and may read what `push` is about unless that is NULL. */
static bool is_permitted(const struct nacos *nacos, const struct access_id *token,
                         const struct nacos_push *push)
{
    const struct access_table *table = token_cache_table_unconfirmed(nacos->web.edge);
    if (!access_is_on(table)) {
        return true;
    }
    const struct access_holder *who = access_token_by_id(table, token, clk_cluster_ms());
    return who != NULL &&
           (push == NULL || access_may(who, push->kind->resource, ACCESS_READ, push->name));
}

/* ---- calls ----------------------------------------------------------------------------------- */

bool nacos_connection_attach(struct nacos_call *call)
{
    struct connection *connection = http_grpc_stream_owner(call->ask.http);
    if (connection != NULL) {
        connection->active_at = loop_now(loop_of(connection));
    }
    call->connection_id = connection != NULL ? connection->head.id : 0;
    return call->connection_id != 0;
}

struct nacos_connection *nacos_call_connection(const struct nacos_call *call)
{
    struct connection *connection =
        call->connection_id != 0 ? http_grpc_stream_owner(call->ask.http) : NULL;
    return connection != NULL && connection->head.id == call->connection_id ? &connection->head
                                                                            : NULL;
}

void nacos_connection_note_token(const struct nacos_call *call)
{
    if (call->handler->verb != WEB_OPEN) {
        connection_of(nacos_call_connection(call))->token = token_of_call(call);
    }
}

static void handle_server_check(struct nacos_call *call)
{
    char address[NET_ADDR_TEXT_MAX];
    const struct net_addr peer = http_request_peer(call->ask.http);
    struct json_out out;
    nacos_response_begin(call, &out);
    json_out_field_str(&out, "connectionId", net_addr_format(&peer, address));
    json_out_field_bool(&out, "supportAbilityNegotiation", true);
    nacos_response_send(call, &out);
}

static void handle_health_check(struct nacos_call *call)
{
    nacos_respond_ok(call, NULL);
}

/* clang-format off */
static const struct nacos_handler HANDLERS[] = {
    {"HealthCheckRequest", "HealthCheckResponse", NULL, WEB_GET, ACCESS_SERVICE, WEB_OPEN, handle_health_check},
    {"ServerCheckRequest", "ServerCheckResponse", NULL, WEB_GET, ACCESS_SERVICE, WEB_OPEN, handle_server_check},
};
/* clang-format on */

const struct nacos_handlers NACOS_CONNECTION_HANDLERS = {HANDLERS, COUNT_OF(HANDLERS)};

/* ---- pushes ---------------------------------------------------------------------------------- */

void nacos_push_cancel(struct nacos_push *push)
{
    if (push->request_id != 0) {
        connection_of(push->connection)->unacknowledged_count--;
        push->request_id = 0;
    }
    if (push->connection != NULL) {
        list_remove(&push->link);
    }
}

void nacos_push_init(struct nacos_push *push, const struct nacos_call *call,
                     const struct nacos_push_kind *kind, struct bytes name)
{
    struct nacos_connection *connection = nacos_call_connection(call);
    CHECK(connection != NULL && (push->connection == NULL || push->connection == connection));
    if (push->connection == NULL) {
        list_init(&push->link);
    }
    push->kind = kind;
    push->connection = connection;
    push->name = name;
    push->token = token_of_call(call);
}

void nacos_push_send(struct nacos_push *push)
{
    struct connection *connection = connection_of(push->connection);
    if (push->request_id != 0 || !list_linked(&push->link)) {
        nacos_push_cancel(push);
        list_push_back(&connection->due, &push->link);
    }
    http_grpc_stream_wake(connection->stream);
}

static uint32_t now_s(const struct connection *connection)
{
    return (uint32_t)(loop_now(loop_of(connection)) / CLK_S(1));
}

static void begin_request(struct connection *connection, const char *module,
                          struct json_out *ret_out)
{
    struct buf *json = &connection->head.nacos->json;
    char digits[TEXT_U64_MAX];
    connection->last_request_id = connection->last_request_id % UINT32_MAX + 1;
    buf_recycle(json, SCRATCH_KEPT_BYTES);
    json_out_init(ret_out, json, false);
    json_out_object(ret_out);
    json_out_field_bytes(ret_out, "requestId", text_u64(connection->last_request_id, digits));
    json_out_field_str(ret_out, "module", module);
    json_out_field_raw(ret_out, "headers", BYTES_LITERAL("{}")); /* Java fails on null */
}

static struct bytes end_request(struct connection *connection, const char *type,
                                struct json_out *out)
{
    json_out_object_end(out);
    if (out->err != ERR_OK) {
        close_connection(connection, NACOS_CLIENT_RESET, "a push is too large");
        return (struct bytes){NULL, 0};
    }
    return nacos_wrap_message(connection->head.nacos, type, buf_bytes(out->to));
}

static struct bytes next_push(struct connection *connection)
{
    struct nacos *nacos = connection->head.nacos;
    while (connection->unacknowledged_count < UNACKNOWLEDGED_MAX && !list_empty(&connection->due)) {
        struct nacos_push *push =
            CONTAINER_OF(list_pop_front(&connection->due), struct nacos_push, link);
        if (!is_permitted(nacos, &push->token, push)) {
            close_connection(connection, NACOS_CLIENT_RESET,
                             "its token may no longer read what it has subscribed to");
            break;
        }
        struct json_out out;
        begin_request(connection, push->kind->module, &out);
        if (!push->kind->write(push, &out)) {
            continue;
        }
        push->request_id = connection->last_request_id;
        push->retry_at_s = now_s(connection) + RETRY_AFTER_S;
        list_move_to_tail(&connection->unacknowledged, &push->link);
        connection->unacknowledged_count++;
        metric_add(&nacos->stats.pushes, 1);
        return end_request(connection, push->kind->request_type, &out);
    }
    return (struct bytes){NULL, 0};
}

/* Returns true once for each time that `*owes` was set. */
static bool take_flag(bool *owes)
{
    const bool was_set = *owes;
    *owes = false;
    return was_set;
}

static struct bytes next_message(void *owner)
{
    struct connection *connection = owner;
    const bool is_setup_ack = take_flag(&connection->owes_setup_ack);
    const char *type = is_setup_ack                         ? "SetupAckRequest"
                       : take_flag(&connection->owes_reset) ? "ConnectResetRequest"
                       : take_flag(&connection->owes_probe) ? "ClientDetectionRequest"
                                                            : NULL;
    if (type == NULL) {
        return next_push(connection);
    }
    struct json_out out;
    begin_request(connection, "internal", &out);
    if (is_setup_ack) {
        json_out_field_object(&out, "abilityTable");
        json_out_field_bool(&out, "supportPersistentInstanceByGrpc", true);
        json_out_field_bool(&out, "fuzzyWatch", false);
        json_out_field_bool(&out, "lock", false);
        json_out_field_bool(&out, "mcp", false);
        json_out_object_end(&out);
    }
    return end_request(connection, type, &out);
}

/* A push that the client reports as failed stays unacknowledged, and is therefore repeated. */
static void acknowledge(struct connection *connection, const json_t *response)
{
    const json_t *result = json_object_get(response, "resultCode");
    uint64_t id = 0;
    if ((json_is_integer(result) && json_integer_value(result) == NACOS_SERVER_ERROR) ||
        text_parse_u64(json_in_text(json_object_get(response, "requestId")), &id) != ERR_OK) {
        return;
    }
    LIST_FOREACH_ENTRY (struct nacos_push, push, &connection->unacknowledged, link) {
        if (push->request_id == id) {
            nacos_push_cancel(push);
            connection->failing_since = 0;
            return;
        }
    }
}

static void retry_pushes(struct connection *connection)
{
    LIST_FOREACH_ENTRY_SAFE (struct nacos_push, push, &connection->unacknowledged, link) {
        if (push->retry_at_s <= now_s(connection)) {
            nacos_push_send(push);
            metric_add(&connection->head.nacos->stats.push_retries, 1);
            if (connection->failing_since == 0) {
                connection->failing_since = loop_now(loop_of(connection));
            }
        }
    }
}

/* ---- the life of a connection ---------------------------------------------------------------- */

/* A node without a quorum receives no configuration changes, so its listeners must try another
 * node. Service discovery keeps working, and has connections of its own in every SDK. */
static void move_listeners_if_cut_off(struct connection *connection, clk_ns now)
{
    const struct nacos_connection *head = &connection->head;
    if (head->config == NULL || head->naming != NULL || !node_is_cut_off(head->nacos->web.node)) {
        connection->cut_off_since = 0;
    } else if (connection->cut_off_since == 0) {
        connection->cut_off_since = now;
    } else if (now >= connection->cut_off_since + PROBE_TIMEOUT) {
        connection->cut_off_since = 0;
        connection->owes_reset = true;
        http_grpc_stream_wake(connection->stream);
    }
}

/* Runs at a fixed interval, which traffic does not postpone. A probe has its full time even if this
 * node was paused before it. */
static void on_timer(struct loop_timer *timer)
{
    struct connection *connection = CONTAINER_OF(timer, struct connection, timer);
    const clk_ns now = loop_now(loop_of(connection));
    const bool is_probed = connection->probed_at > connection->active_at;
    if (is_probed && now >= connection->probed_at + PROBE_TIMEOUT) {
        close_connection(connection, NACOS_CLIENT_GONE, "it does not respond");
        return;
    }
    if (!is_permitted(connection->head.nacos, &connection->token, NULL)) {
        close_connection(connection, NACOS_CLIENT_RESET, "its token was revoked or has expired");
        return;
    }
    if (connection->unacknowledged_count == 0) {
        connection->failing_since = 0;
    }
    move_listeners_if_cut_off(connection, now);
    retry_pushes(connection);
    if (connection->failing_since != 0 && now >= connection->failing_since + ACK_PATIENCE) {
        close_connection(connection, NACOS_CLIENT_RESET, "it does not acknowledge pushes");
        return;
    }
    if (!is_probed && now >= connection->active_at + PROBE_AFTER) {
        connection->probed_at = now;
        connection->owes_probe = true;
        http_grpc_stream_wake(connection->stream);
    }
    loop_timer_after(loop_of(connection), timer, CHECK_INTERVAL, on_timer);
}

static void set_up(struct connection *connection, const json_t *request)
{
    struct nacos *nacos = connection->head.nacos;
    if (connection->head.id == 0) {
        connection->head.id = ++nacos->last_connection_id;
    }
    /* Older clients send no table, and would log the acknowledgement as an error. */
    connection->owes_setup_ack = json_is_object(json_object_get(request, "abilityTable"));
}

static void on_stream_message(void *owner, struct bytes message)
{
    struct connection *connection = owner;
    struct nacos_envelope envelope;
    struct err_note note;
    json_t *root = NULL;
    if (nacos_envelope_read(message, &envelope, &note) != ERR_OK ||
        nacos_json_parse(envelope.body, &root, &note) != ERR_OK) {
        close_connection(connection, NACOS_CLIENT_RESET, note.text);
        return;
    }
    connection->active_at = loop_now(loop_of(connection));
    if (bytes_eq_str(envelope.type, "ConnectionSetupRequest")) {
        set_up(connection, root);
    } else {
        acknowledge(connection, root);
    }
    json_decref(root);
}

static void *on_stream_open(struct http_request *request, struct http_grpc_call *stream)
{
    struct nacos *nacos = CONTAINER_OF(request->server, struct nacos, web.server);
    struct connection *connection = mem_alloc(sizeof(*connection));
    connection->head =
        (struct nacos_connection){.nacos = nacos, .peer = http_request_peer(request)};
    connection->stream = stream;
    connection->token = ACCESS_ANONYMOUS;
    connection->active_at = loop_now(nacos->web.loop);
    list_init(&connection->due);
    list_init(&connection->unacknowledged);
    list_push_back(&nacos->connections, &connection->link);
    metric_gauge_set(&nacos->stats.connections, (int64_t)++nacos->connection_count);
    loop_timer_after(nacos->web.loop, &connection->timer, CHECK_INTERVAL, on_timer);
    return connection;
}

static void on_stream_end(void *owner)
{
    struct connection *connection = owner;
    struct nacos *nacos = connection->head.nacos;
    if (connection->head.naming != NULL) {
        nacos_naming_connection_closed(&connection->head, connection->is_reset || nacos->is_stopping
                                                              ? NACOS_CLIENT_RESET
                                                              : NACOS_CLIENT_GONE);
    }
    if (connection->head.config != NULL) {
        nacos_config_connection_closed(&connection->head);
    }
    CHECK(list_empty(&connection->due) && list_empty(&connection->unacknowledged));
    loop_timer_cancel(nacos->web.loop, &connection->timer);
    list_remove(&connection->link);
    metric_gauge_set(&nacos->stats.connections, (int64_t)--nacos->connection_count);
    mem_free(connection);
}

void nacos_connections_open(struct nacos *nacos)
{
    static const struct http_grpc_service service = {"/BiRequestStream/requestBiStream",
                                                     on_stream_open, on_stream_message,
                                                     next_message, on_stream_end};
    list_init(&nacos->connections);
    http_server_grpc_service(&nacos->web.server, &service);
}

void nacos_connections_reset(struct nacos *nacos)
{
    LIST_FOREACH_ENTRY (struct connection, connection, &nacos->connections, link) {
        connection->owes_reset = true;
        http_grpc_stream_wake(connection->stream);
    }
}
