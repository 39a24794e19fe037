/* Implements the system account: publishes the events of connections, and responds to the requests
 * with which NATS tools inspect servers (ADR 0127).
 *
 * The broker carries the system account's messages under SUBJECT_SYSTEM_PREFIX, so neither account
 * can see or name the other's subjects. The first edge thread of every node subscribes to the
 * requests there. A request of the other account is passed to those responders with its reply
 * subject unchanged, so a reply subject without the prefix identifies that account.
 *
 * Sources: "System Events" at docs.nats.io, and the responses of nats-server 2.15.0. */
#include "json_in/json_in.h"
#include "nats/nats_priv.h"
#include "json/json_out.h"

#include <stdio.h>

#define REQUESTS "$SYS.REQ."

enum {
    REPORT_BYTES_MAX = 8 * 1024 * 1024,
    REPORT_KEPT_BYTES = 64 * 1024,
    REPORT_OPTIONS_DEPTH_MAX = 8,
    SERVER_FLAG_JETSTREAM = 1
};

const char *nats_account_name(const struct nats_frontend *nats, bool is_system)
{
    const char *name = is_system ? nats->cfg.system_account : nats->cfg.account;
    if (name != NULL) {
        return name;
    }
    return is_system ? "$SYS" : "$G";
}

struct bytes nats_system_subject(struct bytes subject, uint8_t dest[BROKER_SUBJECT_MAX])
{
    const struct bytes prefix = BYTES_LITERAL(SUBJECT_SYSTEM_PREFIX);
    if (subject.len == 0 || prefix.len + subject.len > BROKER_SUBJECT_MAX) {
        return bytes_of(dest, 0);
    }
    bytes_copy(dest, prefix);
    bytes_copy(dest + prefix.len, subject);
    return bytes_of(dest, prefix.len + subject.len);
}

bool nats_system_publish(struct nats_conn *conn, const struct broker_msg *msg)
{
    uint8_t subject[BROKER_SUBJECT_MAX];
    uint8_t reply[BROKER_SUBJECT_MAX];
    struct broker_msg prefixed = *msg;
    prefixed.subject = nats_system_subject(msg->subject, subject);
    prefixed.reply = nats_system_subject(msg->reply, reply);
    return prefixed.subject.len > 0 && broker_publish(conn->edge->broker, &conn->client, &prefixed);
}

/* ---- messages from this server --------------------------------------------------------------- */

static const char *server_name(const struct nats_frontend *nats)
{
    return nats->cfg.name != NULL ? nats->cfg.name : node_config(nats->node)->name;
}

static void write_server_object(const struct nats_thread_state *edge, struct json_out *out)
{
    struct nats_frontend *nats = edge->nats;
    char host[NET_IP_TEXT_MAX];
    json_out_object(out);
    json_out_field_str(out, "name", server_name(nats));
    json_out_field_str(out, "host", net_ip_format(&nats->cfg.addr, host));
    json_out_field_str(out, "id", nats->id);
    json_out_field_str(out, "cluster", node_config(nats->node)->datacenter);
    if (nats->cfg.domain != NULL) {
        json_out_field_str(out, "domain", nats->cfg.domain);
    }
    json_out_field_str(out, "ver", NATS_VERSION);
    json_out_field_bool(out, "jetstream", !nats->cfg.no_jetstream);
    json_out_field_u64(out, "flags", nats->cfg.no_jetstream ? 0 : SERVER_FLAG_JETSTREAM);
    json_out_field_u64(out, "seq", atomic_fetch_add(&nats->system.sequence, 1) + 1);
    nats_write_time_field(out, "time", loop_wall_ms(edge->loop));
    json_out_object_end(out);
}

/* Opens the JSON object of a message in `text`, and writes its field "server". */
static void begin_server_message(const struct nats_thread_state *edge, struct buf *text,
                                 struct json_out *ret_out)
{
    buf_clear(text);
    json_out_init(ret_out, text, false);
    json_out_object(ret_out);
    json_out_key(ret_out, "server");
    write_server_object(edge, ret_out);
}

/* Closes the message's object and publishes it. Returns false if the message is too large. */
static bool publish_server_message(const struct nats_thread_state *edge, struct json_out *out,
                                   struct bytes subject)
{
    json_out_object_end(out);
    if (out->err == ERR_OK) {
        (void)broker_publish(edge->broker, NULL,
                             &(struct broker_msg){.subject = subject, .data = buf_bytes(out->to)});
    }
    return out->err == ERR_OK;
}

/* ---- events ---------------------------------------------------------------------------------- */

static void write_event_client(const struct nats_conn *conn, bool has_ended, struct json_out *out)
{
    static const char *const TEXTS[] = {"name", "lang", "ver"};
    const struct nats_conn_stats *stats = &conn->stats;
    const struct bytes user = nats_user_or_token_name(conn);
    struct reader texts = reader_of(buf_bytes(&stats->texts));
    char ip[NET_IP_TEXT_MAX];
    json_out_field_object(out, "client");
    nats_write_time_field(out, "start", stats->start_ms);
    if (has_ended) {
        nats_write_time_field(out, "stop", loop_wall_ms(conn->edge->loop));
    }
    json_out_field_str(out, "host", stats->peer.len > 0 ? net_ip_format(&stats->peer, ip) : "");
    json_out_field_u64(out, "id", stats->cid);
    json_out_field_str(out, "acc", nats_account_name(conn->edge->nats, stats->is_system));
    if (user.len > 0) {
        json_out_field_bytes(out, "user", user);
    }
    for (size_t i = 0; i < COUNT_OF(TEXTS); i++) {
        const struct bytes text = read_blob(&texts, stats->texts.len);
        if (text.len > 0) {
            json_out_field_bytes(out, TEXTS[i], text);
        }
    }
    json_out_field_str(out, "kind", "Client");
    json_out_field_str(out, "client_type", stats->is_websocket ? "websocket" : "nats");
    json_out_object_end(out);
}

static void write_message_counts(struct json_out *out, const char *key, uint64_t messages,
                                 uint64_t bytes)
{
    json_out_field_object(out, key);
    json_out_field_u64(out, "msgs", messages);
    json_out_field_u64(out, "bytes", bytes);
    json_out_object_end(out);
}

static void publish_connection_event(const struct nats_conn *conn, bool has_ended)
{
    const struct nats_thread_state *edge = conn->edge;
    const struct nats_conn_stats *stats = &conn->stats;
    char subject[BROKER_SUBJECT_MAX];
    char id[NATS_ID_MAX + 32];
    (void)snprintf(subject, sizeof(subject), SUBJECT_SYSTEM_PREFIX "$SYS.ACCOUNT.%s.%s",
                   nats_account_name(edge->nats, stats->is_system),
                   has_ended ? "DISCONNECT" : "CONNECT");
    if (!broker_has_interest(edge->broker, bytes_of_str(subject), bytes_of(NULL, 0))) {
        return;
    }
    struct buf text;
    struct json_out out;
    buf_init(&text, REPORT_BYTES_MAX);
    begin_server_message(edge, &text, &out);
    json_out_field_str(&out, "type",
                       has_ended ? "io.nats.server.advisory.v1.client_disconnect"
                                 : "io.nats.server.advisory.v1.client_connect");
    (void)snprintf(id, sizeof(id), "%s%016llX", edge->nats->id,
                   (unsigned long long)rnd_u64(loop_rnd(edge->loop)));
    json_out_field_str(&out, "id", id);
    nats_write_time_field(&out, "timestamp", loop_wall_ms(edge->loop));
    write_event_client(conn, has_ended, &out);
    if (has_ended) { /* the directions are those of the client */
        write_message_counts(&out, "sent", stats->in_msgs, stats->in_bytes);
        write_message_counts(&out, "received", stats->out_msgs, stats->out_bytes);
        json_out_field_str(&out, "reason", nats_close_reason_text(stats->end));
    }
    (void)publish_server_message(edge, &out, bytes_of_str(subject));
    buf_done(&text);
}

void nats_publish_connect_event(struct nats_conn *conn)
{
    if (conn->owes_disconnect_event || conn->state != NATS_OPEN || conn->is_early ||
        !conn->identity.is_admitted) {
        return;
    }
    conn->owes_disconnect_event = true;
    if (conn->stats.is_system) {
        atomic_fetch_add(&conn->edge->nats->system.clients, 1);
    }
    publish_connection_event(conn, false);
}

void nats_publish_disconnect_event(struct nats_conn *conn)
{
    if (!conn->owes_disconnect_event) {
        return;
    }
    conn->owes_disconnect_event = false;
    if (conn->stats.is_system) {
        atomic_fetch_sub(&conn->edge->nats->system.clients, 1);
    }
    publish_connection_event(conn, true);
}

/* ---- requests that every account may send ---------------------------------------------------- */

static void respond_user_info(const struct nats_conn *conn, struct bytes reply)
{
    uint8_t prefixed[BROKER_SUBJECT_MAX];
    const clk_ms now_ms = loop_wall_ms(conn->edge->loop);
    struct buf text;
    struct json_out out;
    buf_init(&text, REPORT_BYTES_MAX);
    begin_server_message(conn->edge, &text, &out);
    json_out_field_object(&out, "data");
    json_out_field_bytes(&out, "user", nats_user_or_token_name(conn));
    json_out_field_str(&out, "account", nats_account_name(conn->edge->nats, conn->stats.is_system));
    if (conn->identity.expires_ms > now_ms) {
        json_out_field_u64(&out, "expires", CLK_MS(conn->identity.expires_ms - now_ms));
    }
    json_out_object_end(&out);
    (void)publish_server_message(
        conn->edge, &out, conn->stats.is_system ? nats_system_subject(reply, prefixed) : reply);
    buf_done(&text);
}

bool nats_serve_account_request(struct nats_conn *conn, const struct broker_msg *msg)
{
    if (msg->reply.len == 0 || !bytes_has_prefix(msg->subject, BYTES_LITERAL(REQUESTS))) {
        return false;
    }
    const struct bytes name = bytes_from(msg->subject, strlen(REQUESTS));
    struct broker_msg request = {.reply = msg->reply, .data = msg->data};
    if (bytes_eq_str(name, "USER.INFO")) {
        respond_user_info(conn, msg->reply);
        return true;
    }
    if (bytes_eq_str(name, "SERVER.PING.CONNZ") || bytes_eq_str(name, "ACCOUNT.PING.CONNZ")) {
        request.subject = BYTES_LITERAL(SUBJECT_SYSTEM_PREFIX REQUESTS "ACCOUNT.PING.CONNZ");
    } else if (bytes_eq_str(name, "ACCOUNT.PING.STATZ")) {
        request.subject = BYTES_LITERAL(SUBJECT_SYSTEM_PREFIX REQUESTS "ACCOUNT.PING.STATZ");
    }
    return request.subject.len > 0 && !conn->stats.is_system &&
           broker_publish(conn->edge->broker, &conn->client, &request);
}

/* ---- reports --------------------------------------------------------------------------------- */

void nats_report_error(struct nats_frontend *nats, struct bytes reply, unsigned code,
                       const char *description)
{
    struct json_out out;
    begin_server_message(&nats->edges[0], &nats->system.response, &out);
    json_out_field_object(&out, "error");
    json_out_field_u64(&out, "code", code);
    json_out_field_str(&out, "description", description);
    json_out_object_end(&out);
    (void)publish_server_message(&nats->edges[0], &out, reply);
}

void nats_report_begin(struct nats_frontend *nats, struct json_out *ret_out)
{
    begin_server_message(&nats->edges[0], &nats->system.response, ret_out);
    json_out_field_object(ret_out, "data");
    json_out_field_str(ret_out, "server_id", nats->id);
    nats_write_time_field(ret_out, "now", loop_wall_ms(nats->edges[0].loop));
}

void nats_report_end(struct nats_frontend *nats, struct json_out *out, struct bytes reply)
{
    json_out_object_end(out);
    if (!publish_server_message(&nats->edges[0], out, reply)) {
        nats_report_error(nats, reply, 500,
                          "the response is too large: paginate with limit and offset");
    }
    buf_recycle(&nats->system.response, REPORT_KEPT_BYTES);
}

static void write_accountz(struct nats_frontend *nats, struct json_out *out)
{
    json_out_field_str(out, "system_account", nats_account_name(nats, true));
    json_out_field_array(out, "accounts");
    json_out_str(out, nats_account_name(nats, false));
    json_out_str(out, nats_account_name(nats, true));
    json_out_array_end(out);
}

static void write_disabled_jsz(struct nats_frontend *nats, struct json_out *out)
{
    (void)nats;
    json_out_field_bool(out, "disabled", true);
}

/* The reports that need no options and no other thread. Without `write`, a report is empty. */
static const struct {
    const char *name;
    void (*write)(struct nats_frontend *nats, struct json_out *out);
} SIMPLE_REPORTS[] = {
    {"VARZ", nats_write_varz},
    {"ROUTEZ", nats_write_routez},
    {"HEALTHZ", nats_write_healthz},
    {"ACCOUNTZ", write_accountz},
    {"GATEWAYZ", NULL},
    {"LEAFZ", NULL},
    {"JSZ", write_disabled_jsz},
};

static void report_simple(struct nats_frontend *nats, struct bytes name, struct bytes reply)
{
    for (size_t i = 0; i < COUNT_OF(SIMPLE_REPORTS); i++) {
        if (bytes_eq_str(name, SIMPLE_REPORTS[i].name)) {
            struct json_out out;
            nats_report_begin(nats, &out);
            if (SIMPLE_REPORTS[i].write != NULL) {
                SIMPLE_REPORTS[i].write(nats, &out);
            }
            nats_report_end(nats, &out, reply);
            return;
        }
    }
    nats_report_error(nats, reply, 501, "this request is not supported by this server");
}

static void serve_server_request(struct nats_frontend *nats, struct bytes name,
                                 const json_t *options, const struct broker_msg *msg)
{
    const struct nats_dependencies *dependencies = &nats->dependencies;
    const bool is_varz = bytes_eq_str(name, "VARZ");
    struct json_out out;
    if (name.len == 0 || bytes_eq_str(name, "STATSZ")) {
        begin_server_message(&nats->edges[0], &nats->system.response, &out);
        json_out_field_object(&out, "statsz");
        nats_write_statsz(nats, &out);
        json_out_object_end(&out);
        (void)publish_server_message(&nats->edges[0], &out, msg->reply);
    } else if (bytes_eq_str(name, "CONNZ")) {
        nats_report_connz(nats, options, bytes_of(NULL, 0), msg->reply);
    } else if (bytes_eq_str(name, "SUBSZ")) {
        nats_report_subsz(nats, options, msg->reply);
    } else if ((is_varz || bytes_eq_str(name, "JSZ")) && !nats->cfg.no_jetstream &&
               dependencies->report_jetstream != NULL) {
        nats_report_begin(nats, &out);
        if (is_varz) {
            nats_write_varz(nats, &out);
        }
        dependencies->report_jetstream(dependencies->self, &out, is_varz, msg->data, msg->reply);
    } else {
        report_simple(nats, name, msg->reply);
    }
}

/* Serves a request about one account, or about all that the requester may see if `account` is
 * "PING". */
static void serve_account_report(struct nats_frontend *nats, struct bytes account,
                                 struct bytes name, const json_t *options, struct bytes reply)
{
    const struct bytes application = bytes_of_str(nats_account_name(nats, false));
    if (subject_strip_system_prefix(reply).len == reply.len) {
        account = application;
    } else if (bytes_eq_str(account, "PING")) {
        account.len = 0;
    }
    if (bytes_eq_str(name, "CONNZ")) {
        nats_report_connz(nats, options, account, reply);
    } else if (bytes_eq_str(name, "STATZ")) {
        struct json_out out;
        nats_report_begin(nats, &out);
        if (account.len == 0 || bytes_eq(account, application)) {
            nats_write_account_statz(nats, &out);
        }
        nats_report_end(nats, &out, reply);
    } else {
        nats_report_error(nats, reply, 501, "this request is not supported by this server");
    }
}

/* True if the option is not set, or if `value` contains it. With "exact_match" they must be
 * equal. */
static bool option_matches(const json_t *options, const char *key, const char *value)
{
    const char *wanted = json_string_value(json_object_get(options, key));
    if (wanted == NULL || wanted[0] == '\0') {
        return true;
    }
    return json_is_true(json_object_get(options, "exact_match")) ? strcmp(value, wanted) == 0
                                                                 : strstr(value, wanted) != NULL;
}

/* True if the request's filters select this server. Tools pass a server ID as the name unless the
 * ID has the length of nats-server's IDs. Servers have no tags. */
static bool selects_this_server(const struct nats_frontend *nats, const json_t *options)
{
    const struct bytes name = json_in_text(json_object_get(options, "server_name"));
    char host[NET_IP_TEXT_MAX];
    return (option_matches(options, "server_name", server_name(nats)) ||
            bytes_eq_str(name, nats->id)) &&
           option_matches(options, "cluster", node_config(nats->node)->datacenter) &&
           option_matches(options, "host", net_ip_format(&nats->cfg.addr, host)) &&
           option_matches(options, "domain", nats->cfg.domain != NULL ? nats->cfg.domain : "") &&
           json_array_size(json_object_get(options, "tags")) == 0;
}

/* Handles $SYS.REQ.SERVER.<PING or ID>[.<name>] and $SYS.REQ.ACCOUNT.<account>.<name>. */
static bool on_system_request(struct broker_sub *sub, const struct broker_msg *msg)
{
    struct nats_frontend *nats = CONTAINER_OF(sub, struct nats_system_sub, sub)->nats;
    struct bytes name = bytes_from(msg->subject, strlen(SUBJECT_SYSTEM_PREFIX REQUESTS));
    struct bytes kind;
    struct bytes target;
    struct err_note note = {{0}};
    json_t *options = NULL;
    if (msg->reply.len == 0 || !subject_next_token(&name, &kind) ||
        !subject_next_token(&name, &target)) {
        return false;
    }
    if (msg->data.len > REPORT_KEPT_BYTES ||
        (msg->data.len > 0 &&
         json_in_parse(msg->data, REPORT_OPTIONS_DEPTH_MAX, &options, &note) != ERR_OK)) {
        nats_report_error(nats, msg->reply, 400, "the request must be JSON of at most 64 KiB");
        return true;
    }
    const bool is_selected = selects_this_server(nats, options);
    if (is_selected && bytes_eq_str(kind, "SERVER")) {
        serve_server_request(nats, name, options, msg);
    } else if (is_selected) {
        serve_account_report(nats, target, name, options, msg->reply);
    }
    json_decref(options);
    return true;
}

void nats_system_open(struct nats_frontend *nats)
{
    char own[NATS_ID_MAX + 16];
    (void)snprintf(own, sizeof(own), "SERVER.%s.*", nats->id);
    const char *const filters[NATS_SYSTEM_FILTERS] = {"SERVER.PING", "SERVER.PING.*", own,
                                                      "ACCOUNT.*.*"};
    buf_init(&nats->system.response, REPORT_BYTES_MAX);
    nats->monitor.cpu_at = loop_now(nats->edges[0].loop);
    for (size_t i = 0; i < NATS_SYSTEM_FILTERS; i++) {
        struct nats_system_sub *sub = &nats->system.subs[i];
        char filter[sizeof(own) + 16];
        (void)snprintf(filter, sizeof(filter), SUBJECT_SYSTEM_PREFIX REQUESTS "%s", filters[i]);
        *sub = (struct nats_system_sub){
            .sub = {.deliver = on_system_request, .client = &nats->system.client}, .nats = nats};
        /* cannot be full: no client has subscribed yet */
        CHECK_OK(broker_subscribe(nats->edges[0].broker, &sub->sub, bytes_of_str(filter),
                                  bytes_of(NULL, 0)));
    }
}

void nats_system_close(struct nats_frontend *nats)
{
    for (size_t i = 0; i < NATS_SYSTEM_FILTERS; i++) {
        broker_unsubscribe(nats->edges[0].broker, &nats->system.subs[i].sub);
    }
    broker_remove_from_wait_list(&nats->system.client);
}
