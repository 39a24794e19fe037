/* The commands of ZooKeeper's admin server: /commands/NAME, at the node's HTTP port and, if the
 * operator wants it, at a port of their own. Names, fields and errors are those of ZooKeeper 3.8;
 * fields that mean nothing here are missing.
 *
 * A command is allowed when the four-letter word that tells the same is. The status is always 200:
 * "error" says whether it went well. */
#include "audit/audit.h"
#include "member/member.h"
#include "text/text.h"
#include "web/web_access.h"
#include "web/web_json.h"
#include "web/web_route.h"
#include "zookeeper/zk_priv.h"
#include "json/json_out.h"

#include <stdio.h>
#include <sys/utsname.h>

enum {
    KEY_MAX = 32
};

/* ---- figures --------------------------------------------------------------------------------- */

static enum err say_nothing(const struct zk_facts *facts, struct json_out *out)
{
    (void)facts;
    return out->err;
}

static enum err say_configuration(const struct zk_facts *facts, struct json_out *out)
{
    const struct zookeeper_cfg *cfg = zk_config(facts->edge->zookeeper);
    const struct node_cfg *node = node_config(node_edge_node(facts->edge->node));
    uint32_t tick = cfg->limits->tick_ms;
    json_out_field_u64(out, "client_port", net_addr_port(&cfg->addr));
    json_out_field_str(out, "data_dir", node->data_dir);
    json_out_field_str(out, "data_log_dir", node->data_dir);
    json_out_field_u64(out, "tick_time", tick);
    json_out_field_u64(out, "max_client_cnxns", cfg->limits->clients_per_address);
    json_out_field_u64(out, "min_session_timeout", (uint64_t)tick * ZK_TICKS_MIN);
    json_out_field_u64(out, "max_session_timeout", (uint64_t)tick * ZK_TICKS_MAX);
    json_out_field_u64(out, "server_id", node->id);
    return out->err;
}

static enum err say_initial_configuration(const struct zk_facts *facts, struct json_out *out)
{
    (void)facts;
    json_out_key(out, "initial_configuration");
    json_out_null(out);
    return out->err;
}

static enum err say_dirs(const struct zk_facts *facts, struct json_out *out)
{
    json_out_field_u64(out, "datadir_size", facts->counts.bytes);
    json_out_field_u64(out, "logdir_size", facts->status.wal_bytes);
    return out->err;
}

static enum err say_environment(const struct zk_facts *facts, struct json_out *out)
{
    struct utsname system = {0};
    (void)facts;
    (void)uname(&system);
    json_out_field_str(out, "zookeeper.version", ZK_VERSION);
    json_out_field_str(out, "host.name", system.nodename);
    json_out_field_str(out, "os.name", system.sysname);
    json_out_field_str(out, "os.arch", system.machine);
    json_out_field_str(out, "os.version", system.release);
    return out->err;
}

static enum err say_is_read_only(const struct zk_facts *facts, struct json_out *out)
{
    json_out_field_bool(out, "read_only", facts->txn == NULL || facts->read_only);
    return out->err;
}

static enum err say_monitor(const struct zk_facts *facts, struct json_out *out)
{
    struct zk_figure figures[ZK_FIGURES];
    size_t count = zk_figures(facts, figures);
    for (size_t i = 0; i < count; i++) {
        json_out_key(out, figures[i].name);
        if (figures[i].text != NULL) {
            json_out_str(out, figures[i].text);
        } else if (figures[i].mean) {
            json_out_double(out, zk_mean_ms(&facts->totals));
        } else {
            json_out_u64(out, figures[i].number);
        }
    }
    return out->err;
}

static enum err say_stats(const struct zk_facts *facts, struct json_out *out)
{
    const struct zk_totals *totals = &facts->totals;
    json_out_field_str(out, "version", ZK_VERSION);
    json_out_field_bool(out, "read_only", facts->read_only);
    json_out_key(out, "server_stats");
    json_out_object(out);
    json_out_field_u64(out, "packets_sent", totals->sent);
    json_out_field_u64(out, "packets_received", totals->received);
    json_out_field_str(out, "server_state", zk_mode(facts));
    json_out_field_u64(out, "outstanding_requests", totals->outstanding);
    json_out_field_u64(out, "min_latency", 0);
    json_out_key(out, "avg_latency");
    json_out_double(out, zk_mean_ms(totals));
    json_out_field_u64(out, "max_latency", totals->write_us_max / 1000);
    json_out_field_u64(out, "data_dir_size", facts->counts.bytes);
    json_out_field_u64(out, "log_dir_size", facts->status.wal_bytes);
    json_out_field_u64(out, "last_processed_zxid", facts->zxid);
    json_out_field_u64(out, "num_alive_client_connections", totals->connections);
    json_out_object_end(out);
    json_out_field_u64(out, "node_count", facts->counts.nodes);
    return out->err;
}

static enum err say_hash(const struct zk_facts *facts, struct json_out *out)
{
    struct zk_digest digests[ZK_DIGESTS];
    size_t count = 0;
    enum err err = zk_digests(facts, digests, &count);
    json_out_key(out, "digests");
    json_out_array(out);
    for (size_t i = 0; i < count; i++) {
        json_out_object(out);
        json_out_field_u64(out, "zxid", digests[i].zxid);
        json_out_key(out, "digest");
        json_out_i64(out, digests[i].digest);
        json_out_object_end(out);
    }
    json_out_array_end(out);
    return err;
}

static enum err say_stat_reset(const struct zk_facts *facts, struct json_out *out)
{
    zk_totals_reset(facts->edge->zookeeper);
    return out->err;
}

/* 3.8 writes these numbers as texts. */
static enum err say_last_snapshot(const struct zk_facts *facts, struct json_out *out)
{
    uint64_t index = facts->status.snapshot_index;
    char zxid[KEY_MAX];
    (void)snprintf(zxid, sizeof(zxid), "%lld",
                   index == 0 ? -1 : (long long)zk_entry_zxid(facts->edge, index));
    json_out_field_str(out, "zxid", zxid);
    return out->err;
}

/* ---- the ensemble ---------------------------------------------------------------------------- */

static enum err say_leader(const struct zk_facts *facts, struct json_out *out)
{
    const struct raft_view *view = &facts->status.meta;
    struct member leader = {.node = 0};
    enum err err = member_get(facts->txn, view->leader, &leader);
    json_out_field_bool(out, "is_leader", view->role == RAFT_LEADER);
    json_out_field_u64(out, "leader_id", view->leader);
    json_out_field_bytes(out, "leader_ip", text_host_of(leader.peer_address));
    return err == ERR_NOT_FOUND ? out->err : err; /* it has not put itself into the table yet */
}

static void say_addresses(struct json_out *out, const char *key, struct bytes address)
{
    json_out_key(out, key);
    json_out_array(out);
    json_out_bytes(out, address);
    json_out_array_end(out);
}

static enum err say_member(void *context, const struct member *member)
{
    struct json_out *out = context;
    char id[KEY_MAX];
    (void)snprintf(id, sizeof(id), "%u", member->node);
    json_out_key(out, id);
    json_out_object(out);
    say_addresses(out, "server_addresses", member->peer_address);
    json_out_field_bytes(out, "client_address", member->zookeeper_address);
    json_out_field_str(out, "learner_type",
                       member->wish == MEMBER_WORKER ? "observer" : "participant");
    json_out_object_end(out);
    return out->err;
}

static enum err say_voting_view(const struct zk_facts *facts, struct json_out *out)
{
    json_out_key(out, "current_config");
    json_out_object(out);
    enum err err = member_each(facts->txn, say_member, out);
    json_out_object_end(out);
    return err;
}

struct observers {
    const struct zk_facts *facts;
    struct json_out *out;
    uint64_t count;
};

static enum err say_observer(void *context, const struct member *member)
{
    struct observers *observers = context;
    struct json_out *out = observers->out;
    const struct node_peer_status *peer = node_status_peer(&observers->facts->status, member->node);
    if (member->wish == MEMBER_WORKER && peer != NULL && peer->connected) {
        observers->count++;
        json_out_object(out);
        json_out_field_u64(out, "sid", member->node);
        json_out_field_bytes(out, "remote_socket_address", member->peer_address);
        json_out_object_end(out);
    }
    return out->err;
}

/* Workers have the log from the leader: no other node has observers. */
static enum err say_observers(const struct zk_facts *facts, struct json_out *out)
{
    struct observers observers = {.facts = facts, .out = out};
    enum err err = ERR_OK;
    json_out_key(out, "observers");
    json_out_array(out);
    if (facts->status.meta.role == RAFT_LEADER) {
        err = member_each(facts->txn, say_observer, &observers);
    }
    json_out_array_end(out);
    json_out_field_u64(out, "synced_observers", observers.count);
    return err;
}

static enum err say_zabstate(const struct zk_facts *facts, struct json_out *out)
{
    const struct raft_view *view = &facts->status.meta;
    const struct node_cfg *node = node_config(node_edge_node(facts->edge->node));
    char zxid[KEY_MAX];
    (void)snprintf(zxid, sizeof(zxid), "0x%llx", (unsigned long long)facts->zxid);
    json_out_field_u64(out, "myid", node->id);
    json_out_field_bool(out, "is_leader", view->role == RAFT_LEADER);
    json_out_field_str(out, "client_address", node->zookeeper_advertised);
    json_out_field_bool(out, "voting", view->is_voter);
    json_out_field_str(out, "last_zxid", zxid);
    json_out_field_u64(out, "zab_epoch", view->term);
    json_out_field_str(out, "zabstate", facts->read_only ? "" : "broadcast");
    return out->err;
}

/* ---- sessions -------------------------------------------------------------------------------- */

/* Ids are signed there. */
static void key_of_session(struct json_out *out, uint64_t session)
{
    char id[KEY_MAX];
    (void)snprintf(id, sizeof(id), "%lld", (long long)session);
    json_out_key(out, id);
}

struct dump {
    struct table_txn *txn;
    struct json_out *out;
    bool begun; /* the list of this session's paths */
    uint64_t session;
};

static enum err dump_path(void *context, struct bytes path)
{
    struct dump *dump = context;
    if (!dump->begun) {
        dump->begun = true;
        key_of_session(dump->out, dump->session);
        json_out_array(dump->out);
    }
    json_out_bytes(dump->out, path);
    return dump->out->err;
}

static enum err dump_session(void *context, const struct session *session)
{
    struct dump *dump = context;
    dump->begun = false;
    dump->session = session->id;
    enum err err = tree_ephemerals(dump->txn, session->id, dump_path, dump);
    if (dump->begun) {
        json_out_array_end(dump->out);
    }
    return err;
}

/* Leases are with the nodes that the clients are on, so nobody knows when all of them end. */
static enum err say_dump(const struct zk_facts *facts, struct json_out *out)
{
    struct dump dump = {.txn = facts->txn, .out = out};
    json_out_key(out, "expiry_time_to_session_ids");
    json_out_object(out);
    json_out_object_end(out);
    json_out_key(out, "session_id_to_ephemeral_paths");
    json_out_object(out);
    enum err err = session_each(facts->txn, dump_session, &dump);
    json_out_object_end(out);
    return err;
}

/* ---- connections and watches ----------------------------------------------------------------- */

static void list_side(const struct zk_tour *tour, struct json_out *out, bool secure)
{
    struct reader rows = reader_of(buf_bytes(&tour->text));
    struct zk_conn_row row;
    char peer[NET_ADDR_TEXT_MAX];
    json_out_array(out);
    while (zk_conn_row_next(&rows, &row)) {
        if (row.secure != secure) {
            continue;
        }
        json_out_object(out);
        json_out_field_str(out, "remote_socket_address", net_addr_format(&row.peer, peer));
        json_out_field_u64(out, "outstanding_requests", row.outstanding);
        json_out_field_u64(out, "packets_received", row.received);
        json_out_field_u64(out, "packets_sent", row.sent);
        json_out_key(out, "session_id");
        json_out_i64(out, (int64_t)row.session);
        json_out_field_u64(out, "last_zxid", row.zxid);
        json_out_object_end(out);
    }
    json_out_array_end(out);
}

static void list_connections(const struct zk_tour *tour, struct json_out *out)
{
    json_out_key(out, "connections");
    list_side(tour, out, false);
    json_out_key(out, "secure_connections");
    list_side(tour, out, true);
}

static void list_nothing(const struct zk_tour *tour, struct json_out *out)
{
    (void)tour;
    (void)out;
}

static void list_shed(const struct zk_tour *tour, struct json_out *out)
{
    json_out_field_u64(out, "connections_shed", tour->shed);
    json_out_field_u64(out, "percentage_requested", tour->percent);
}

static void list_watch_summary(const struct zk_tour *tour, struct json_out *out)
{
    json_out_field_u64(out, "num_connections", tour->watching);
    json_out_field_u64(out, "num_paths", tour->paths);
    json_out_field_u64(out, "num_total_watches", tour->watches);
}

static void list_watches(const struct zk_tour *tour, struct json_out *out)
{
    size_t count = 0;
    struct zk_watch_row *rows = zk_watch_rows_read(tour, false, &count);
    json_out_key(out, "session_id_to_watched_paths");
    json_out_object(out);
    for (size_t i = 0; i < count; i++) {
        if (i == 0 || rows[i].session != rows[i - 1].session) {
            key_of_session(out, rows[i].session);
            json_out_array(out);
        }
        json_out_bytes(out, rows[i].path);
        if (i + 1 == count || rows[i].session != rows[i + 1].session) {
            json_out_array_end(out);
        }
    }
    json_out_object_end(out);
    mem_free(rows);
}

static void list_watches_by_path(const struct zk_tour *tour, struct json_out *out)
{
    size_t count = 0;
    struct zk_watch_row *rows = zk_watch_rows_read(tour, true, &count);
    json_out_key(out, "path_to_session_ids");
    json_out_object(out);
    for (size_t i = 0; i < count; i++) {
        if (i == 0 || !bytes_eq(rows[i].path, rows[i - 1].path)) {
            json_out_key_bytes(out, rows[i].path);
            json_out_array(out);
        }
        json_out_i64(out, (int64_t)rows[i].session);
        if (i + 1 == count || !bytes_eq(rows[i].path, rows[i + 1].path)) {
            json_out_array_end(out);
        }
    }
    json_out_object_end(out);
    mem_free(rows);
}

/* ---- finding them ---------------------------------------------------------------------------- */

/* clang-format off */
static const struct command {
    const char *name;
    const char *word;    /* that tells the same, and stands for the name; NULL: none */
    bool always;         /* also when this node does not serve */
    enum err (*say)(const struct zk_facts *facts, struct json_out *out); /* NULL: the others */
    enum zk_rows rows;
    void (*list)(const struct zk_tour *tour, struct json_out *out);
} COMMANDS[] = {
    {"configuration",         "conf", false, say_configuration, 0, NULL},
    {"connection_stat_reset", "crst", false, NULL, ZK_ROWS_RESET, list_nothing},
    {"connections",           "cons", false, NULL, ZK_ROWS_CONNS, list_connections},
    {"dirs",                  "dirs", false, say_dirs, 0, NULL},
    {"dump",                  "dump", false, say_dump, 0, NULL},
    {"environment",           "envi", true,  say_environment, 0, NULL},
    {"hash",                  "hash", false, say_hash, 0, NULL},
    {"initial_configuration", NULL,   true,  say_initial_configuration, 0, NULL},
    {"is_read_only",          "isro", true,  say_is_read_only, 0, NULL},
    {"last_snapshot",         NULL,   false, say_last_snapshot, 0, NULL},
    {"leader",                NULL,   false, say_leader, 0, NULL},
    {"monitor",               "mntr", false, say_monitor, 0, NULL},
    {"observers",             NULL,   false, say_observers, 0, NULL},
    {"ruok",                  "ruok", true,  say_nothing, 0, NULL},
    {"server_stats",          "srvr", false, say_stats, 0, NULL},
    {"stat_reset",            "srst", false, say_stat_reset, 0, NULL},
    {"stats",                 "stat", false, say_stats, 0, NULL},
    {"voting_view",           NULL,   false, say_voting_view, 0, NULL},
    {"watch_summary",         "wchs", false, NULL, ZK_ROWS_NONE, list_watch_summary},
    {"watches",               "wchc", false, NULL, ZK_ROWS_WATCHES, list_watches},
    {"watches_by_path",       "wchp", false, NULL, ZK_ROWS_WATCHES, list_watches_by_path},
    {"zabstate",              NULL,   false, say_zabstate, 0, NULL},
};

/* clang-format on */

/* Not one of them: it has a body, and is not everybody's. */
static const struct command SHED = {
    .name = "shed_connections", .rows = ZK_ROWS_SHED, .list = list_shed};

enum {
    COMMAND_COUNT = sizeof(COMMANDS) / sizeof(COMMANDS[0])
};

static const struct command *find(struct bytes name)
{
    for (size_t i = 0; i < COMMAND_COUNT; i++) {
        const struct command *command = &COMMANDS[i];
        if (bytes_eq_str(name, command->name) ||
            (command->word != NULL && bytes_eq_str(name, command->word))) {
            return command;
        }
    }
    return NULL;
}

/* ---- answers --------------------------------------------------------------------------------- */

/* In the request's arena while a tour is under way. */
struct asked {
    struct zk_facts facts;
    struct web_ask ask;
    const struct command *command;
    uint32_t percent; /* as zk_tour_start */
};

static void finish(const struct web_ask *ask, struct json_out *out, struct bytes name)
{
    json_out_field_bytes(out, "command", name);
    json_out_key(out, "error");
    json_out_null(out);
    json_out_object_end(out);
    web_answer_json(ask, out, NULL, 0);
}

static void refuse(const struct web_ask *ask, struct bytes name, const char *why)
{
    struct json_out out;
    web_json_begin(ask, &out);
    json_out_object(&out);
    json_out_field_bytes(&out, "command", name);
    json_out_field_str(&out, "error", why);
    json_out_object_end(&out);
    web_answer_json(ask, &out, NULL, 0);
}

static void tell_list(struct zk_tour *tour)
{
    const struct asked *asked = tour->asker;
    struct json_out out;
    if (tour->is_incomplete) {
        refuse(&asked->ask, bytes_of_str(asked->command->name), ZK_TOUR_INCOMPLETE);
        return;
    }
    web_json_begin(&asked->ask, &out);
    json_out_object(&out);
    asked->command->list(tour, &out);
    finish(&asked->ask, &out, bytes_of_str(asked->command->name));
}

static void tell(struct zk_facts *facts)
{
    struct asked *asked = CONTAINER_OF(facts, struct asked, facts);
    const struct command *command = asked->command;
    struct bytes name = bytes_of_str(command->name);
    struct json_out out;
    if (facts->txn == NULL && !command->always) {
        refuse(&asked->ask, name, ZK_NOT_SERVING);
        return;
    }
    if (command->say == NULL) {
        (void)zk_tour_start(facts->edge, command->rows, asked->percent, tell_list, asked);
        return;
    }
    web_json_begin(&asked->ask, &out);
    json_out_object(&out);
    enum err err = command->say(facts, &out);
    if (err == ERR_OK) {
        finish(&asked->ask, &out, name);
    } else {
        refuse(&asked->ask, name, err_text(err));
    }
}

static void start(const struct web_ask *ask, const struct command *command, uint32_t percent)
{
    struct asked *asked = arena_alloc(ask->http->arena, sizeof(*asked));
    if (asked == NULL) {
        web_refuse(ask->frontend, ask->http, ERR_FULL, NULL);
        return;
    }
    *asked = (struct asked){
        .facts = {.tell = tell}, .ask = *ask, .command = command, .percent = percent};
    zk_facts_read(CONTAINER_OF(ask->frontend, struct zk_commands, frontend)->edge, &asked->facts);
}

/* Only where this node's whole API is: the port of their own may be open to more people. */
static void shed(const struct web_ask *ask)
{
    const struct zk_edge *edge = CONTAINER_OF(ask->frontend, struct zk_commands, frontend)->edge;
    uint32_t percent = UINT32_MAX;
    const struct web_field field = {"percentage", WEB_COUNT, &percent};
    struct err_note note = {{0}};
    json_t *root = NULL;
    if (ask->frontend != &edge->commands.frontend) {
        web_refuse_status(ask->frontend, ask->http, 403, "other_port",
                          "connections can only be shed through the node's HTTP listener (--http)");
        return;
    }
    enum err err = web_json_parse(ask->http->body, &root, &note);
    if (err == ERR_OK) {
        err = web_json_fields_only(root, &field, 1, &note);
        json_decref(root);
    }
    if (err == ERR_OK && percent > 100) {
        err = err_note_set(&note, ERR_BAD_INPUT, "\"percentage\" must be from 0 to 100");
    }
    if (err == ERR_OK) {
        start(ask, &SHED, percent);
    } else {
        web_refuse(ask->frontend, ask->http, err, "%s", note.text);
    }
}

static void run(const struct web_ask *ask)
{
    const struct zk_edge *edge = CONTAINER_OF(ask->frontend, struct zk_commands, frontend)->edge;
    const struct command *command = find(ask->rest);
    char why[ERR_NOTE_MAX];
    if (command == NULL) {
        (void)snprintf(why, sizeof(why), "Unknown command: %.*s", BYTES_PRINT(ask->rest));
        refuse(ask, ask->rest, why);
        return;
    }
    if (command->word != NULL && !zk_word_allowed(edge->zookeeper, command->word)) {
        (void)snprintf(why, sizeof(why), ZK_NOT_ALLOWED, command->word);
        refuse(ask, bytes_of_str(command->name), why);
        return;
    }
    if (command->say == say_stat_reset || command->rows == ZK_ROWS_RESET) {
        const struct audit_caller caller =
            audit_caller_of(web_caller(ask->http), http_request_peer(ask->http));
        audit_observe_request(ask->http, &caller, ask->http->path);
    }
    start(ask, command, 0);
}

static void list_all(const struct web_ask *ask)
{
    struct buf *out = ask->http->out;
    enum err err = ERR_OK;
    for (size_t i = 0; i < COMMAND_COUNT && err == ERR_OK; i++) {
        err = buf_printf(out, "<a href=\"/commands/%s\">%s</a>\n<br/>\n", COMMANDS[i].name,
                         COMMANDS[i].name);
    }
    const struct http_answer answer = {
        .status = 200, .content_type = BYTES_LITERAL("text/html"), .body = buf_bytes(out)};
    http_respond(ask->http, &answer);
}

static const struct web_route ROUTES[] = {
    {"/commands", WEB_GET, ACCESS_OPERATOR, WEB_OPEN, list_all},
    {"/commands/", WEB_GET, ACCESS_OPERATOR, WEB_OPEN, list_all},
    {"/commands/shed", WEB_POST, ACCESS_OPERATOR, WEB_WRITES, shed},
    {"/commands/shed_connections", WEB_POST, ACCESS_OPERATOR, WEB_WRITES, shed},
    {"/commands/*", WEB_GET, ACCESS_OPERATOR, WEB_READS, run},
};

static void on_request(struct web_frontend *door, struct http_request *request)
{
    web_refuse(door, request, ERR_NOT_FOUND, NULL);
}

/* ---- where they are served ------------------------------------------------------------------- */

static void mount(struct zk_edge *edge, struct zk_commands *commands, struct web *web)
{
    *commands = (struct zk_commands){.frontend = {.errors = WEB_ERRORS_PLAIN,
                                                  .routes = ROUTES,
                                                  .route_count = sizeof(ROUTES) / sizeof(ROUTES[0]),
                                                  .on_request = on_request},
                                     .edge = edge};
    web_mount(web, BYTES_LITERAL("/commands"), &commands->frontend);
}

void zookeeper_mount(struct zookeeper *zookeeper, struct web *web)
{
    struct zk_edge *edge = zk_edge_at(zookeeper, node_edge_number(web->edge));
    mount(edge, &edge->commands, web);
}

struct zk_port {
    struct web web;
    struct zk_commands commands;
    struct zk_edge *edge;
};

enum err zk_commands_open(struct zk_edge *edge, const struct net_addr *addr)
{
    struct zk_port *port = mem_alloc_aligned(64, sizeof(*port));
    port->edge = edge;
    edge->port = port;
    web_open(&port->web, edge->node, &WEB_CONFIG_DEFAULT);
    mount(edge, &port->commands, &port->web);
    return http_server_listen(&port->web.server, addr, NULL, false, &edge->note);
}

static void on_closed(struct web *web)
{
    struct zk_port *port = CONTAINER_OF(web, struct zk_port, web);
    struct zk_edge *edge = port->edge;
    edge->port = NULL;
    mem_free(port);
    zk_edge_check_end(edge);
}

void zk_commands_close(struct zk_edge *edge)
{
    if (edge->port != NULL) {
        web_close(&edge->port->web, on_closed);
    }
}
