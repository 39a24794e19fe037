/* Runs `flotilla consul agent` in server mode: waits until the cluster is found, and then starts
 * the node.
 *
 * Before the node starts, the result is saved in the file "founding" in the node's directory. It
 * has three lines: the founders (the initial members), the members to join, and this server's
 * address at that time. The file `doors` lists the agent ports of the other servers, one per line.
 * Without that file, a restarted server that has no -retry-join could not give its agents the list
 * of servers. */
#include "agent_server/agent_server.h"

#include "agent_server/agent_server_keyring.h"
#include "agent_sync/agent_sync.h"
#include "agent_sync/dns_relay.h"
#include "consul_common/consul_agents.h"
#include "file/file.h"
#include "log/log.h"
#include "member/member.h"
#include "net/fd_share.h"
#include "ports/ports.h"
#include "process/process.h"
#include "token_cache/token_cache_local.h"
#include "web/web_access.h"
#include "web/web_json.h"
#include "wiring/server.h"

#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define JOIN_PATH "/v1/agent/join/"

/* The routes and TLS keys of the agent port on one edge thread. */
struct host_edge {
    struct web_frontend frontend;
    struct host *host;
    struct host_keys keys;
};

/* A server in agent mode, from its start until the process exits:
 *
 *   waiting (temporary listeners) --the syncer sets `runs`--> running (the node serves)
 *
 * A server whose data directory already belongs to a cluster starts as running. */
struct host {
    struct server_extension guest;
    struct health_files files;
    struct agent_conf *conf;
    const struct agent_conf_plan *plan;
    struct roster roster;
    struct token_cache_local local;
    struct keyring *keyring;
    /* True if the cluster has just been created, so no agent can be known only to other servers. */
    bool founds;
    clk_ns serves_since;
    struct agent_sync *syncer;
    struct loop *syncer_loop;
    struct roster_cluster cluster; /* owned by the syncer thread until `runs` is set */
    atomic_bool runs;
    struct buf doors; /* contents of the file `doors` (known servers); owned by the syncer thread */
    struct net_addr dns;
    struct host_edge edges[NODE_EDGES_MAX];

    /* State used only while the server waits for its cluster. */
    struct loop *loop;
    struct http_server lobby;
    struct process_signals signals;
    unsigned open; /* how many of `startup_http` and `signals` are still open */
    bool stopped;
};

/* ---- requests handled both while waiting and while running ----------------------------------- */

static bool host_is_kin(const struct host *host, struct http_request *request)
{
    const struct tls *tls = http_request_tls(request);
    return host->plan->keys.count > 0
               ? tls != NULL && tls_key_id(tls) != NULL
               : !http_request_is_from_afar(request) &&
                     http_request_header(request, BYTES_LITERAL("Origin")).len == 0;
}

static void host_meet(struct host *host, struct http_request *request,
                      const struct raft_config *members)
{
    struct err_note note = {{0}};
    if (!host_is_kin(host, request) || consul_agent_of(request).len > 0) {
        agent_sync_refuse(request, 403, "no_key",
                          "this endpoint is only for servers and agents, on their own port");
        return;
    }
    enum err err =
        roster_answer(&host->roster, request->body, members, loop_clock(), request->out, &note);
    if (err != ERR_OK) {
        agent_sync_refuse(request, 400, err_name(err), note.text);
        return;
    }
    char ring[KEYRING_TEXT_MAX];
    keyring_answer(host->keyring, request, ring);
    const struct http_field field = {BYTES_LITERAL(KEYRING_FIELD), bytes_of_str(ring)};
    http_respond(request, &(struct http_answer){.status = 200,
                                                .fields = &field,
                                                .field_count = 1,
                                                .content_type = BYTES_LITERAL("application/json"),
                                                .body = buf_bytes(request->out),
                                                .closes = fd_shares_are_scarce()});
}

/* Handles a join request. A server that is still waiting for its cluster responds immediately,
 * because its temporary listener closes once the cluster is found. */
static void host_join(struct host *host, struct http_request *request, struct bytes address)
{
    bool waits = request->server == &host->lobby;
    enum err err = waits ? agent_sync_join(host->syncer, address)
                         : agent_sync_join_for(host->syncer, request, address, NULL);
    if (err != ERR_OK) {
        agent_sync_refuse(request, err == ERR_FULL ? 429 : 400, err_name(err), err_text(err));
    } else if (waits) {
        http_respond(request, &(struct http_answer){.status = 200});
    }
}

/* ---- waiting for the cluster ----------------------------------------------------------------- */

/* Handles a request while the server waits for its cluster. No tokens exist yet, so the agent API
 * is served only to local clients, unless insecure-clients is set. */
static void lobby_on_request(struct http_request *request)
{
    struct host *host = CONTAINER_OF(request->server, struct host, lobby);
    struct bytes path = request->path;
    struct bytes address = {NULL, 0};
    bool leader = bytes_eq_str(path, "/v1/status/leader");
    bool near = !http_request_is_from_afar(request) || host->conf->config.cluster.insecure_clients;
    if (bytes_eq_str(path, ROSTER_PATH)) {
        host_meet(host, request, NULL);
    } else if (leader || bytes_eq_str(path, "/v1/status/peers")) {
        http_respond(request,
                     &(struct http_answer){.status = 200,
                                           .content_type = BYTES_LITERAL("application/json"),
                                           .body = bytes_of_str(leader ? "\"\"" : "[]")});
    } else if (near && agent_sync_is_about_self(request)) {
        agent_sync_describe_alone(host->conf, host->plan, request);
    } else if (near && request->method == HTTP1_METHOD_PUT &&
               bytes_has_prefix(path, BYTES_LITERAL(JOIN_PATH)) &&
               http_request_header(request, BYTES_LITERAL("Origin")).len == 0 &&
               http_percent_decode(bytes_from(path, strlen(JOIN_PATH)), HTTP_PLUS_IS_PLUS,
                                   request->arena, &address) == ERR_OK) {
        if (agent_sync_admits(host->conf, request)) {
            host_join(host, request, address);
        } else {
            agent_sync_refuse(request, 403, err_name(ERR_DENIED), AGENT_SYNC_NOT_ADMITTED);
        }
    } else {
        agent_sync_refuse(request, 500, err_name(ERR_NO_LEADER),
                          "No cluster leader: this server is waiting for the other servers");
    }
}

static void lobby_on_signal(struct process_signals *signals, int signal)
{
    struct host *host = CONTAINER_OF(signals, struct host, signals);
    if (signal == SIGHUP || signal == SIGUSR1) {
        agent_sync_reload(host->syncer);
    } else {
        host->stopped = true;
        loop_stop(host->loop);
    }
}

static void lobby_on_closed(struct http_server *server)
{
    CONTAINER_OF(server, struct host, lobby)->open--;
}

static void lobby_on_deaf(struct process_signals *signals)
{
    CONTAINER_OF(signals, struct host, signals)->open--;
}

/* Serves requests on temporary listeners until the syncer has found the cluster or a signal
 * arrives. */
static enum err lobby_run(struct host *host, struct err_note *note)
{
    const struct agent_conf_plan *plan = host->plan;
    struct host_keys keys;
    http_server_init(&host->lobby, host->loop, &HTTP_LIMITS_DEFAULT, lobby_on_request);
    host_keys_open(&keys, host->keyring, &host->lobby, host->conf->encrypt != NULL);
    enum err err = process_signals_start(&host->signals, host->loop, lobby_on_signal);
    host->open = err == ERR_OK ? 2 : 1;
    if (err == ERR_OK) {
        err = http_server_listen(&host->lobby, &plan->frontend, keys.tls, false, note);
    }
    for (size_t i = 0; i < plan->http_count && err == ERR_OK; i++) {
        err = http_server_listen(&host->lobby, &plan->http[i], NULL, false, note);
    }
    if (err == ERR_OK) {
        log_event(LOG_SERVERS_AWAITED, "expects=%llu joins=%zu",
                  (unsigned long long)host->conf->expects, host->conf->joins.count);
        loop_run(host->loop);
    }
    if (host->open == 2) {
        process_signals_stop(&host->signals, lobby_on_deaf);
    }
    http_server_close(&host->lobby, lobby_on_closed);
    while (host->open > 0) {
        loop_turn(host->loop, CLK_NEVER);
    }
    host_keys_close(&keys);
    return err;
}

/* ---- the cluster ----------------------------------------------------------------------------- */

static const char *founding_path(const struct host *host, const char *name, char path[PATH_MAX])
{
    (void)snprintf(path, PATH_MAX, "%s/%s", host->conf->config.cluster.data, name);
    return path;
}

static bool host_on_round(void *self)
{
    struct host *host = self;
    if (!atomic_load(&host->runs) && roster_decide(&host->roster, loop_clock(), &host->cluster)) {
        atomic_store(&host->runs, true);
        loop_stop(host->loop);
    }
    if (atomic_load(&host->runs)) {
        roster_file_write(&host->roster, host->conf->config.cluster.data, &host->doors);
    }
    return !atomic_load(&host->runs);
}

static enum err founding_write(const struct host *host, struct err_note *note)
{
    char path[PATH_MAX];
    char text[sizeof(host->cluster) + NET_ADDR_TEXT_MAX + 4];
    (void)snprintf(text, sizeof(text), "%s\n%s\n%s\n", host->cluster.founders, host->cluster.joins,
                   host->conf->config.cluster.peer_listen);
    /* if this fails, writing the file reports the error */
    (void)mkdir(host->conf->config.cluster.data, 0700);
    return agent_sync_write_file(founding_path(host, "founding", path), bytes_of_str(text), note);
}

/* Reads the file "founding", and sets self->runs if the data directory already belongs to a
 * cluster. Sets `*ret_moved` if the node's address has changed since the file was written. */
static enum err founding_read(struct host *host, bool *ret_moved, struct err_note *note)
{
    char path[PATH_MAX];
    char own[NET_ADDR_TEXT_MAX] = "";
    char *const lines[] = {host->cluster.founders, host->cluster.joins, own};
    struct buf text;
    buf_init(&text, sizeof(host->cluster) + sizeof(own) + 4);
    enum err err = file_read(founding_path(host, "founding", path), &text, note);
    struct reader r = reader_of(buf_bytes(&text));
    for (size_t i = 0; i < 3 && err == ERR_OK; i++) {
        struct bytes line = read_raw(&r, bytes_find(bytes_of(r.at, reader_left(&r)), '\n'));
        err = read_u8(&r) == '\n'
                  ? bytes_to_cstr(line, lines[i], i < 2 ? ROSTER_LIST_MAX : sizeof(own))
                  : ERR_CORRUPT;
    }
    buf_done(&text);
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        return err_note_wrap(note, err, "%s", path);
    }
    bool has_node = access(founding_path(host, "identity", path), F_OK) == 0;
    *ret_moved = has_node && strcmp(own, host->conf->config.cluster.peer_listen) != 0;
    if (err == ERR_OK || has_node) {
        roster_recall(&host->roster, &host->cluster);
        roster_file_read(&host->roster, host->conf->config.cluster.data, &host->doors);
        atomic_store(&host->runs, true);
    }
    *note = (struct err_note){{0}};
    return ERR_OK;
}

/* ---- running --------------------------------------------------------------------------------- */

static struct host *host_of(const struct web_ask *ask)
{
    return CONTAINER_OF(ask->frontend, struct host_edge, frontend)->host;
}

struct founders_view {
    const char *founders;
    struct raft_config *members;
};

/* Drops the founders whose address has changed from the member list in `context`. They count as
 * removed, so that a new server at a founder's former address cannot take its identity. */
static enum err drop_moved_founders(void *context, struct table_txn *txn)
{
    const struct founders_view *view = context;
    struct raft_config *members = view->members;
    for (uint32_t i = 0; i < members->count; i++) {
        struct member row;
        struct net_addr addr;
        bool moved = member_get(txn, members->members[i].node, &row) == ERR_OK &&
                     net_addr_parse(row.peer_address, &addr) == ERR_OK &&
                     roster_founder(bytes_of_str(view->founders), &addr) != row.node;
        if (moved) {
            members->members[i].node = 0; /* no node has this id */
        }
    }
    return ERR_OK;
}

static void host_on_meeting(const struct web_ask *ask)
{
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(ask->frontend->web->edge, status);
    struct founders_view view = {host_of(ask)->cluster.founders, &status->meta.config};
    bool is_known = status->meta.commit > 0 &&
                    node_peek(ask->frontend->web->edge, 0, drop_moved_founders, &view) == ERR_OK;
    host_meet(host_of(ask), ask->http, is_known ? &status->meta.config : NULL);
    mem_free(status);
}

static void host_on_dns(const struct web_ask *ask)
{
    if (host_is_kin(host_of(ask), ask->http)) {
        relay_start(ask, &host_of(ask)->dns);
    } else {
        web_refuse_status(ask->frontend, ask->http, 403, "no_key",
                          "this endpoint is only for agents, on their own port");
    }
}

/* Authorizes an agent API request and returns whether this server must execute it. Returns false
 * after responding: either access was denied, or a client agent forwarded the request only to check
 * its caller's permission. */
static bool host_is_meant(const struct web_ask *ask)
{
    if (web_refuse_access(ask, ACCESS_AGENT, ACCESS_WRITE, consul_self_name(ask))) {
        return false;
    }
    bool is_meant = consul_agent_of(ask->http).len == 0;
    if (!is_meant) {
        web_answer_text(ask, 200, NULL, "");
    }
    return is_meant;
}

static void host_on_join(const struct web_ask *ask)
{
    if (host_is_meant(ask)) {
        host_join(host_of(ask), ask->http, ask->rest);
    }
}

static void host_on_reload(const struct web_ask *ask)
{
    if (host_is_meant(ask)) {
        agent_sync_reload_for(host_of(ask)->syncer, ask->http);
    }
}

static void host_on_leave(const struct web_ask *ask)
{
    if (host_is_meant(ask)) {
        web_answer_text(ask, 200, NULL, "");
        process_tell_stop();
    }
}

/* Handles a request to set the default token. The token lasts until the process exits. */
static void host_on_default_token(const struct web_ask *ask)
{
    struct bytes secret = BYTES_LITERAL("");
    const struct web_field field = {"token", WEB_STRING, &secret};
    struct err_note note = {{0}};
    json_t *root = NULL;
    if (!web_asks(ask)) {
        web_refuse_status(ask->frontend, ask->http, 401, "acl_disabled", "ACL support disabled");
        return;
    }
    if (!host_is_meant(ask)) {
        return;
    }
    enum err err = web_json_parse(ask->http->body, &root, &note);
    if (err == ERR_OK) {
        err = web_json_fields(root, &field, 1, &note);
    }
    if (err == ERR_OK) {
        const struct node_call call = web_call(ask->http);
        log_event(LOG_ACCESS_CHANGED, "change=default_token who=%.*s", BYTES_PRINT(call.principal));
        token_cache_default_set(&host_of(ask)->local, secret);
        web_answer_text(ask, 200, NULL, "");
    } else {
        web_refuse(ask->frontend, ask->http, err, "Request decode failed: %s", note.text);
    }
    json_decref(root);
}

static void host_on_keyring(const struct web_ask *ask)
{
    const struct host *host = host_of(ask);
    host_keyring_serve(ask, host->keyring,
                       host->serves_since + (host->founds ? CLK_S(1) : KEYRING_LATELY));
}

/* The routes that server mode adds. The last route is only for a server with an `encrypt` key. */
static const struct web_route HOST_ROUTES[] = {
    {ROSTER_PATH, WEB_GET, ACCESS_AGENT, WEB_OPEN, host_on_meeting},
    {RELAY_PATH, WEB_GET, ACCESS_AGENT, WEB_OPEN, host_on_dns},
    {JOIN_PATH "*", WEB_PUT, ACCESS_AGENT, WEB_ASKS, host_on_join},
    {"/v1/agent/reload", WEB_PUT, ACCESS_AGENT, WEB_ASKS, host_on_reload},
    {"/v1/agent/leave", WEB_PUT, ACCESS_AGENT, WEB_ASKS, host_on_leave},
    {"/v1/agent/token/default", WEB_PUT, ACCESS_AGENT, WEB_ASKS, host_on_default_token},
    {"/v1/agent/token/acl_token", WEB_PUT, ACCESS_AGENT, WEB_ASKS, host_on_default_token},
    {"/v1/operator/keyring", WEB_GET | WEB_PUT | WEB_POST | WEB_DELETE, ACCESS_KEYRING,
     WEB_BY_METHOD, host_on_keyring},
};

static void host_prepare(struct server_extension *guest, struct web *web)
{
    struct host *host = CONTAINER_OF(guest, struct host, guest);
    const struct agent_conf *conf = host->conf;
    token_cache_local_attach(web->edge, &host->local);
    bool denies = conf->acl_default != NULL && strcmp(conf->acl_default, "deny") == 0;
    struct token_cache_demand demand = {
        .denies = denies, .allows = !denies, .has_first = conf->first_token != NULL};
    if (demand.has_first) {
        token_cache_hash(bytes_of_str(conf->first_token), demand.first);
    }
    if (conf->acl == AGENT_CONF_YES) {
        token_cache_require(web->edge, &demand);
    }
}

static enum err host_open(struct server_extension *guest, struct web *web, struct err_note *note)
{
    struct host *host = CONTAINER_OF(guest, struct host, guest);
    const struct agent_conf_plan *plan = host->plan;
    struct host_edge *edge = &host->edges[node_edge_number(web->edge)];
    bool rotates = host->conf->encrypt != NULL;
    *edge =
        (struct host_edge){.frontend = {.errors = WEB_ERRORS_PLAIN,
                                        .routes = HOST_ROUTES,
                                        .route_count = COUNT_OF(HOST_ROUTES) - (rotates ? 0 : 1)},
                           .host = host};
    host_keys_open(&edge->keys, host->keyring, &web->server, rotates);
    for (size_t i = 0; i < edge->frontend.route_count; i++) {
        const char *path = HOST_ROUTES[i].path;
        web_mount(web, bytes_of(path, strcspn(path, "*")), &edge->frontend);
    }
    enum err err = http_server_listen(&web->server, &plan->frontend, edge->keys.tls, true, note);
    for (size_t i = 1; i < plan->http_count && err == ERR_OK; i++) {
        err = http_server_listen(&web->server, &plan->http[i], NULL, true, note);
    }
    if (err == ERR_OK && node_edge_number(web->edge) == 0) {
        char addr[NET_ADDR_TEXT_MAX];
        log_event(LOG_DOOR_LISTENING, "door=agents addr=%s",
                  net_addr_format(&plan->frontend, addr));
        char anonymous[ACCESS_ID_TEXT];
        char vouched[TOKEN_CACHE_VOUCHED_MAX];
        access_id_text(&ACCESS_ANONYMOUS, anonymous);
        token_cache_vouch(web->node, bytes_of_str(anonymous), vouched);
        agent_sync_serve(host->syncer, vouched);
    }
    return err;
}

static void host_close(struct server_extension *guest, struct web *web)
{
    struct host_edge *edge =
        &CONTAINER_OF(guest, struct host, guest)->edges[node_edge_number(web->edge)];
    host_keys_close(&edge->keys);
}

static void host_hang_up(struct server_extension *guest)
{
    agent_sync_reload(CONTAINER_OF(guest, struct host, guest)->syncer);
}

static bool host_has_script(struct health_files *files, struct registry_list args)
{
    return agent_sync_defines_script(CONTAINER_OF(files, struct host, files)->syncer, args);
}

/* Runs the server once its cluster is known. A node whose address has changed (`moved`) gets
 * neither --peers nor --join: it already knows its cluster, and the founders' list would give it
 * the wrong identity. */
static enum err host_serve(struct host *host, bool moved, int argc, char **argv, int *ret_code,
                           struct err_note *note)
{
    struct config *config = &host->conf->config;
    struct server_plan *plan = mem_alloc(sizeof(*plan));
    bool joins = host->cluster.joins[0] != '\0';
    config->cluster.join = joins && !moved ? host->cluster.joins : NULL;
    config->cluster.peers = !joins && !moved ? host->cluster.founders : NULL;
    char token_file[PATH_MAX];
    enum err err = ERR_OK;
    if (host->conf->dns_token != NULL && config->discovery.dns.token_file == NULL) {
        config->discovery.dns.token_file = founding_path(host, "dns-token", token_file);
        err = agent_sync_write_file(token_file, bytes_of_str(host->conf->dns_token), note);
    }
    if (err == ERR_OK) {
        err = agent_conf_server_plan(host->conf, plan, note);
    }
    config->discovery.dns.token_file = NULL;
    config->cluster.join = NULL;
    config->cluster.peers = NULL;
    if (err == ERR_OK) {
        host->dns = plan->discovery.dns.addr;
        host->serves_since = loop_clock();
        plan->cluster.guest = &host->guest;
        plan->discovery.check_files = &host->files;
        plan->again.command = "consul";
        plan->again.word = "agent";
        plan->again.take_over = "-take-over";
        plan->again.argc = argc;
        plan->again.argv = argv;
        *ret_code = server_run(plan);
    }
    mem_free(plan);
    return err;
}

/* Checks that the agent port and the HTTP ports are free. The edge threads open them as shared
 * ports, so binding would not fail if another server had them open. */
static enum err host_probe(const struct host *host, struct err_note *note)
{
    if (host->conf->config.cluster.take_over) {
        return ERR_OK;
    }
    enum err err = ports_probe(&host->plan->frontend, note);
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "ports.serf_lan");
    }
    for (size_t i = 0; i < host->plan->http_count && err == ERR_OK; i++) {
        err = ports_probe(&host->plan->http[i], note);
    }
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "ports.http");
    }
    return ERR_OK;
}

static enum err host_live(struct host *host, int argc, char **argv, int *ret_code,
                          struct err_note *note)
{
    bool moved = false;
    TRY(host_probe(host, note));
    TRY(keyring_open(host->conf, host->plan, &host->keyring, note));
    TRY(founding_read(host, &moved, note));
    bool waits = !atomic_load(&host->runs);
    const struct agent_sync_cfg cfg = {.conf = host->conf,
                                       .plan = host->plan,
                                       .loop = host->syncer_loop,
                                       .roster = &host->roster,
                                       .keyring = host->keyring,
                                       .argc = argc,
                                       .argv = argv,
                                       .on_round = host_on_round,
                                       .self = host};
    host->syncer = agent_sync_start(&cfg);
    enum err err = ERR_OK;
    if (waits) {
        err = lobby_run(host, note);
    }
    bool runs = err == ERR_OK && atomic_load(&host->runs);
    if (runs && waits) {
        host->founds = host->cluster.joins[0] == '\0';
        err = founding_write(host, note);
    }
    if (runs && err == ERR_OK && !host->stopped) {
        err = host_serve(host, moved, argc, argv, ret_code, note);
    }
    agent_sync_stop(host->syncer);
    return err;
}

int host_run(struct agent_conf *conf, const struct agent_conf_plan *plan, int argc, char **argv)
{
    struct host *host = mem_alloc(sizeof(*host));
    struct roster_server self = {.frontend = plan->own,
                                 .expects = (uint32_t)conf->expects,
                                 .never_votes = conf->config.cluster.worker};
    const struct loop_config loop = {.backend = LOOP_BACKEND_EPOLL, .recv_chunks = 8};
    struct err_note note = {{0}};
    int code = 0;
    self.peer = net_addr_with_port(&plan->own, (uint16_t)conf->server_port);
    struct buf settings;
    buf_init(&settings, AGENT_SYNC_SETTINGS_MAX);
    agent_sync_settings(conf, plan, &settings);
    host->guest = (struct server_extension){.prepare = host_prepare,
                                            .open = host_open,
                                            .close = host_close,
                                            .hang_up = host_hang_up,
                                            .meta = conf->member_meta,
                                            .settings = buf_bytes(&settings)};
    host->files = (struct health_files){host_has_script};
    host->conf = conf;
    host->plan = plan;
    host->local = (struct token_cache_local){.directory = conf->is_scratch ? "." : conf->data_dir,
                                             .has_http = plan->http_count > 0,
                                             .lock = PTHREAD_MUTEX_INITIALIZER};
    token_cache_default_set(&host->local,
                            bytes_of_str(conf->default_token != NULL ? conf->default_token : ""));
    buf_init(&host->doors, ROSTER_FILE_MAX);
    roster_init(&host->roster, &self, conf->config.cluster.datacenter);
    enum err err = loop_new(&loop, &host->loop, &note);
    if (err == ERR_OK) {
        err = loop_new(&loop, &host->syncer_loop, &note);
    }
    if (err == ERR_OK) {
        err = host_live(host, argc, argv, &code, &note);
    }
    if (err != ERR_OK) {
        (void)fprintf(stderr, "flotilla consul agent: cannot start: %s\n",
                      note.text[0] == '\0' ? err_text(err) : note.text);
    }
    loop_free(host->syncer_loop);
    loop_free(host->loop);
    buf_done(&settings);
    buf_done(&host->doors);
    roster_done(&host->roster);
    keyring_close(host->keyring);
    mem_free(host);
    return err == ERR_OK ? code : 1;
}
