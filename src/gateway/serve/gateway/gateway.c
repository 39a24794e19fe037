/* Mounts the gateway on all edges of a node, and takes it down again.
 *
 * Place: serve/gateway. The starting thread posts to every edge and waits for all answers; each
 * edge binds its own socket to the common address. */
#include "gateway/gateway.h"

#include "access_log/log_file.h"
#include "auth/auth.h"
#include "gateway/gateway_anomalies.h"
#include "gateway/gateway_mount.h"
#include "mem/mem.h"
#include "proxy_series/series.h"
#include "proxy_state/state.h"
#include "routing/https.h"
#include "routing/ready.h"
#include "token_cache/token_cache_service.h"
#include "web/web.h"

#include <semaphore.h>
#include <stdatomic.h>

#define AWAIT_HELD  CLK_S(5)
#define AWAIT_EVERY CLK_MS(10)

struct gateway {
    struct node *node;
    struct gateway_cfg cfg;
    struct gateway_limits limits;
    _Atomic size_t held; /* bytes that count against limits.held_max */
    uint32_t count;
    _Atomic uint32_t running; /* proxies that have not stopped, and what is held */
    clk_ns patience;          /* with idle clients at the end; 0: none */
    bool awaits_calls;
    clk_ns await_until;
    struct handover_sockets edge_sockets;
    struct handover_sockets router_sockets;
    sem_t answers;
    void (*on_stopped)(void *self);
    void *on_stopped_self;
    struct gateway_mount mounts[NODE_EDGES_MAX];
    struct gateway_traffic traffic;
    bool follows; /* the routes, by `traffic`; the duties' */
    struct gateway_ports ports;
    struct gateway_readiness readiness;
    struct gateway_log *log;
    struct gateway_series *series;
    struct gateway_anomalies anomalies; /* watched while `follows` is set */
};

/* --- on the edges --- */

static void reread_services(struct deployment_follower *follower)
{
    gateway_tables_read_all(CONTAINER_OF(follower, struct gateway_mount, deployments));
}

/* Isolation does not concern a client that is not a deployed service. */
static bool may_call_service(void *self, const struct conn *conn, struct bytes service)
{
    const struct gateway_mount *mount = self;
    return !token_cache_denies_call(mount->edge, conn, service);
}

static void on_callers_known(struct token_cache_catch_up_wait *wait, enum err err)
{
    (void)err;
    gw_auth_resume_callers(CONTAINER_OF(wait, struct gateway_mount, callers)->proxy);
}

/* An isolated instance that the directory lacks would otherwise pass as an ordinary client. */
static bool must_await_caller(void *self, const struct conn *conn)
{
    struct gateway_mount *mount = self;
    if (mount->left || !token_cache_isolation_is_pending(mount->edge) ||
        token_cache_service_of_connection(mount->edge, conn) != NULL) {
        return false;
    }
    if (!list_linked(&mount->callers.link)) {
        token_cache_await_services(mount->edge, &mount->callers);
    }
    return true;
}

static void count_missing_services(struct loop_timer *timer)
{
    struct gateway_edge *proxy = CONTAINER_OF(timer, struct gateway_mount, readiness_timer)->proxy;
    gw_ready_count_missing(proxy);
    loop_timer_after(proxy->loop, timer, PROBLEM_ROUND, count_missing_services);
}

static void start_edge(void *self)
{
    struct gateway_mount *mount = self;
    struct gateway *gateway = mount->gateway;
    const struct gateway_edge_cfg cfg = {
        .loop = node_edge_loop(mount->edge),
        .limits = &gateway->limits,
        .log = gateway->log,
        .series = gateway->series,
        .node_held = &gateway->held,
        .number = node_edge_number(mount->edge),
        .peers = gateway->cfg.peers,
        .is_public = gateway->cfg.is_public,
        .naming_path = gateway->cfg.naming_path,
        .call_check = {may_call_service, must_await_caller, mount},
        .trust =
            gateway->cfg.trust == NULL ? NULL : gateway->cfg.trust[node_edge_number(mount->edge)],
        .edges = gateway->count,
        .learning = true};
    mount->callers.done = on_callers_known;
    list_init(&mount->callers.link);
    mount->proxy = gateway_edge_new(&cfg);
    mount->proxy->readiness = &gateway->readiness;
    if (cfg.number == 0) {
        loop_timer_after(cfg.loop, &mount->readiness_timer, PROBLEM_ROUND, count_missing_services);
    }
    gateway_feed_open(mount);
    gateway_talk_start(mount);
    mount->deployments =
        (struct deployment_follower){mount->edge, mount->proxy, reread_services, NULL};
    enum err err =
        gateway->cfg.deployments.follow(gateway->cfg.deployments.self, &mount->deployments);
    mount->err = gateway_tables_follow(mount);
    mount->err = mount->err == ERR_OK ? err : mount->err;
    (void)sem_post(&mount->gateway->answers);
}

static void give_answer(void *self)
{
    struct gateway *gateway = self;
    (void)sem_post(&gateway->answers);
}

/* On the duties' thread, when all are there. */
static void follow_traffic(void *self)
{
    struct gateway *gateway = self;
    gateway->follows = true;
    gateway_anomalies_start(&gateway->anomalies, gateway->traffic.controller_thread,
                            gateway->series);
    gateway->traffic.on_first = give_answer;
    gateway->traffic.on_first_self = gateway;
    gateway->mounts[0].err = gateway_traffic_follow(&gateway->traffic);
}

static void listen_edge(void *self)
{
    struct gateway_mount *mount = self;
    struct gateway *gateway = mount->gateway;
    /* In an upgrade, connections already wait on the sockets, and they need the instances. */
    gateway_tables_read_now(mount);
    if (gateway->cfg.addr.len > 0) {
        mount->err = gateway_edge_listen(mount->proxy, &gateway->cfg.addr, true, &mount->note);
    }
    if (mount->err == ERR_OK && gateway->cfg.public_addr.len > 0) {
        mount->err =
            gateway_edge_listen_public(mount->proxy, &gateway->cfg.public_addr, &mount->note);
    }
    if (mount->err == ERR_OK && gateway->cfg.secure.len > 0) {
        tls_context_find_with(gateway->cfg.tls[node_edge_number(mount->edge)],
                              gateway_edge_identity, mount->proxy);
        mount->err = gateway_edge_listen_tls(mount->proxy, &gateway->cfg.secure,
                                             gateway->cfg.tls[node_edge_number(mount->edge)], true,
                                             &mount->note);
    }
    if (mount->err == ERR_OK) {
        gateway_edge_listen_tcp(mount->proxy, &gateway->ports);
        gateway_calls_start(mount, gateway->edge_sockets.fds[node_edge_number(mount->edge)]);
    }
    (void)sem_post(&gateway->answers);
}

void gateway_hold(struct gateway *gateway)
{
    (void)atomic_fetch_add(&gateway->running, 1);
}

void gateway_release(struct gateway *gateway)
{
    if (atomic_fetch_sub(&gateway->running, 1) == 1) {
        gateway->on_stopped(gateway->on_stopped_self);
    }
}

static void edge_stopped(void *self)
{
    struct gateway_mount *mount = self;
    token_cache_unref(mount->kept_token_cache);
    gateway_feed_close(mount);
    mount->gateway->cfg.deployments.detach(&mount->deployments);
    gateway_release(mount->gateway);
}

/* The proxy needs nothing of the node from now on. */
static void leave_node(struct gateway_mount *mount)
{
    if (mount->left) {
        return;
    }
    gateway_feed_close(mount);
    loop_timer_cancel(mount->proxy->loop, &mount->readiness_timer);
    gateway_tables_leave(mount);
    token_cache_cancel_wait(&mount->callers);
    gw_auth_resume_callers(mount->proxy);
    mount->gateway->cfg.deployments.leave(&mount->deployments);
    gateway_talk_stop(mount);
}

/* On the duties' thread: it may have to wait for a table that is being built. */
static void leave_traffic(struct gateway *gateway)
{
    if (gateway->follows) {
        gateway->follows = false;
        gateway_anomalies_stop(&gateway->anomalies);
        gateway_traffic_leave(&gateway->traffic);
    }
}

static void let_go_traffic(void *self)
{
    leave_traffic(self);
    give_answer(self);
}

static void stop_traffic(void *self)
{
    leave_traffic(self);
    gateway_release(self);
}

static void let_go_edge(void *self)
{
    struct gateway_mount *mount = self;
    mount->kept_token_cache = token_cache_ref(mount->edge);
    leave_node(mount);
    mount->gateway->cfg.deployments.detach(&mount->deployments);
    (void)sem_post(&mount->gateway->answers);
}

static void stop_edge(void *self)
{
    struct gateway_mount *mount = self;
    const struct gateway *gateway = mount->gateway;
    gateway_calls_stop(mount);
    leave_node(mount);
    if (gateway->awaits_calls) {
        gateway_edge_await_calls(mount->proxy);
    }
    if (gateway->patience > 0) {
        gateway_feed_follow(mount);
        gateway_edge_retire(mount->proxy, gateway->patience, edge_stopped, mount);
    } else {
        gateway_edge_stop(mount->proxy, edge_stopped, mount);
    }
}

/* --- start --- */

static void post_to_all(struct gateway *gateway, void (*fn)(void *self))
{
    for (uint32_t i = 0; i < gateway->count; i++) {
        enum err err = node_edge_post(gateway->mounts[i].edge, fn, &gateway->mounts[i]);
        CHECK(err == ERR_OK); /* posts are not bounded: they are the node's own few */
    }
}

static void wait_for(struct gateway *gateway, uint32_t answers)
{
    for (uint32_t i = 0; i < answers; i++) {
        while (sem_wait(&gateway->answers) != 0) {
            /* interrupted */
        }
    }
}

static enum err first_error(const struct gateway *gateway, struct err_note *note)
{
    for (uint32_t i = 0; i < gateway->count; i++) {
        if (gateway->mounts[i].err != ERR_OK) {
            if (note != NULL) {
                *note = gateway->mounts[i].note;
            }
            return gateway->mounts[i].err;
        }
    }
    return ERR_OK;
}

static void format_api_address(struct net_addr api, char dest[NET_ADDR_TEXT_MAX])
{
    if (api.len > 0 && net_addr_is_any(&api)) {
        CHECK_OK(net_addr_make(BYTES_LITERAL("127.0.0.1"), net_addr_port(&api), &api));
    }
    if (api.len > 0) {
        (void)net_addr_format(&api, dest);
    }
}

/* Nobody is let in before the first table is there. */
static enum err start_edges(struct gateway *gateway, struct err_note *note)
{
    post_to_all(gateway, start_edge);
    wait_for(gateway, gateway->count);
    enum err err = first_error(gateway, note);
    if (err != ERR_OK) {
        return err;
    }
    gateway->traffic.controller_thread = node_duties(gateway->node);
    gateway->traffic.mounts = gateway->mounts;
    gateway->traffic.count = gateway->count;
    gateway->traffic.secrets = gateway->cfg.secrets;
    format_api_address(gateway->cfg.api, gateway->traffic.api_address);
    err = node_edge_post(gateway->traffic.controller_thread, follow_traffic, gateway);
    CHECK(err == ERR_OK);
    wait_for(gateway, 1);
    err = first_error(gateway, note);
    if (err != ERR_OK) {
        return err;
    }
    post_to_all(gateway, listen_edge);
    wait_for(gateway, gateway->count);
    return first_error(gateway, note);
}

/* Takes down what a failed start has left. */
static void undo_start(struct gateway *gateway)
{
    gateway_stop(gateway, give_answer, gateway);
    wait_for(gateway, 1);
    gateway_free(gateway);
}

static void add_metrics(struct gateway *gateway, struct metrics_set *set)
{
    for (uint32_t i = 0; i < gateway->count; i++) {
        gateway_edge_add_metrics(gateway->mounts[i].proxy, set);
    }
    gateway_series_add_metrics(gateway->series, set);
    metrics_add_source(set, &gateway->traffic.certificates.source);
    if (gateway->log != NULL) {
        gateway_log_add_metrics(gateway->log, set);
    }
}

enum err gateway_start(struct node *node, const struct gateway_cfg *cfg,
                       struct gateway **ret_gateway, struct err_note *note)
{
    struct gateway *gateway = mem_alloc_sparse(sizeof(*gateway));
    gateway->node = node;
    gateway->cfg = *cfg;
    gateway->ports = (struct gateway_ports){.allowed = cfg->tcp, .lock = PTHREAD_MUTEX_INITIALIZER};
    list_init(&gateway->ports.all);
    gateway->limits = cfg->limits != NULL ? *cfg->limits : GATEWAY_LIMITS_DEFAULT;
    gateway->count = node_edge_count(node);
    CHECK(gateway->count > 0 && gateway->count <= NODE_EDGES_MAX);
    gateway->series = gateway_series_new(gateway->count);
    gateway->log = cfg->log_fd >= 0 || cfg->log_reader.read != NULL
                       ? gateway_log_new(cfg->log_fd, cfg->log_reader)
                       : NULL;
    gateway_certificates_init(&gateway->traffic.certificates, cfg->keys,
                              cfg->secure.len > 0 ? net_addr_port(&cfg->secure) : 0);
    int rc = sem_init(&gateway->answers, 0, 0);
    CHECK(rc == 0);
    enum err err = cfg->addr.len > 0 ? net_settle(&gateway->cfg.addr, note) : ERR_OK;
    if (err == ERR_OK) {
        err = gateway_calls_create_sockets(gateway->count, &gateway->edge_sockets,
                                           &gateway->router_sockets, note);
    }
    if (err != ERR_OK) {
        gateway_free(gateway);
        return err_note_wrap(note, err, "gateway");
    }
    for (uint32_t i = 0; i < gateway->count; i++) {
        gateway->mounts[i].gateway = gateway;
        gateway->mounts[i].edge = node_edge_at(node, i);
    }
    atomic_store(&gateway->running, gateway->count + 1); /* and what follows the routes */
    err = start_edges(gateway, note);
    if (err != ERR_OK) {
        undo_start(gateway);
        return err_note_wrap(note, err, "gateway");
    }
    add_metrics(gateway, node_metrics(node));
    *ret_gateway = gateway;
    return ERR_OK;
}

struct gateway_readiness *gateway_readiness(struct gateway *gateway)
{
    return &gateway->readiness;
}

struct net_addr gateway_addr(const struct gateway *gateway)
{
    return gateway->cfg.addr;
}

struct handover_sockets gateway_call_sockets(const struct gateway *gateway)
{
    return gateway->router_sockets;
}

void gateway_mount_web(struct gateway *gateway, struct web *web)
{
    gateway_mount_door(&gateway->mounts[node_edge_number(web->edge)], web);
}

/* --- stop --- */

static void on_await(struct loop_timer *timer)
{
    struct gateway_mount *mount = CONTAINER_OF(timer, struct gateway_mount, await);
    struct loop *loop = node_edge_loop(mount->edge);
    if (gateway_edge_holds(mount->proxy) && loop_now(loop) < mount->gateway->await_until) {
        loop_timer_set(loop, timer, loop_now(loop) + AWAIT_EVERY, on_await);
    } else {
        give_answer(mount->gateway);
    }
}

static void await_edge(void *self)
{
    on_await(&((struct gateway_mount *)self)->await);
}

void gateway_await_held(struct gateway *gateway)
{
    gateway->await_until = loop_clock() + AWAIT_HELD;
    post_to_all(gateway, await_edge);
    wait_for(gateway, gateway->count);
}

void gateway_stop(struct gateway *gateway, void (*on_stopped)(void *self), void *self)
{
    CHECK(on_stopped != NULL && gateway->on_stopped == NULL);
    gateway->on_stopped = on_stopped;
    gateway->on_stopped_self = self;
    enum err err = node_edge_post(node_duties(gateway->node), stop_traffic, gateway);
    CHECK(err == ERR_OK);
    post_to_all(gateway, stop_edge);
}

void gateway_let_go(struct gateway *gateway)
{
    enum err err = node_edge_post(node_duties(gateway->node), let_go_traffic, gateway);
    CHECK(err == ERR_OK);
    post_to_all(gateway, let_go_edge);
    wait_for(gateway, gateway->count + 1);
}

void gateway_retire(struct gateway *gateway, clk_ns patience, bool awaits_calls,
                    void (*on_stopped)(void *self), void *self)
{
    CHECK(patience > 0);
    gateway->patience = patience;
    gateway->awaits_calls = awaits_calls;
    gateway_stop(gateway, on_stopped, self);
}

void gateway_free(struct gateway *gateway)
{
    if (gateway == NULL) {
        return;
    }
    for (uint32_t i = 0; i < gateway->count; i++) {
        gateway_edge_free(gateway->mounts[i].proxy);
    }
    handover_close_fds(&gateway->edge_sockets);
    handover_close_fds(&gateway->router_sockets);
    gateway_certificates_keep(&gateway->traffic.certificates, NULL);
    gateway_series_free(gateway->series);
    gateway_log_free(gateway->log);
    (void)sem_destroy(&gateway->answers);
    mem_free(gateway);
}
