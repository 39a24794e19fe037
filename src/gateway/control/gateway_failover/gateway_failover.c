/* Collects the inputs of gateway_set.h in every round, and carries out its decisions. */
#include "gateway_failover/gateway_failover.h"

#include "bytes/buf_local.h"
#include "catalog/catalog_paths.h"
#include "clk/clk_now.h"
#include "controller/controller.h"
#include "gateway_set/gateway_set.h"
#include "level/level.h"
#include "netplan/netplan_probe.h"
#include "node/node_ext.h"
#include "peers/peers.h"
#include "problem_monitor/problem_monitor.h"
#include "process/capture.h"
#include "resolver/reach.h"
#include "text/text.h"

#include <assert.h>
#include <unistd.h>

static_assert((int)NODE_ID_MAX < (int)GATEWAY_SET_NODES, "node IDs index the set");

enum {
    COMMAND_TIMEOUT_S = 60,
    OUTPUT_SHOWN = 200
};

/* A connection to another node's public port. It carries no data. */
struct port_probe {
    bool is_sent;
    bool is_recent; /* sent since the last round, so it may not have had time to complete */
    int fd;
};

struct gateway_failover {
    struct controller controller;
    const struct gateway_failover_cfg *cfg;
    struct gateway_readiness *readiness;
    struct loop_timer timer;
    struct node_frame_handler handler;
    struct problem_source problems;
    struct port_probe probes[GATEWAY_SET_NODES];
    struct gateway_set set;
    struct node_status status;
    raft_node_id old_node; /* a reachable node whose version sends no reports, or 0 */
    bool is_closing;
    struct captured_process capture;
    struct err_note failure; /* of the last run; empty after a success */
};

/* The route to an address for documentation (RFC 5737) is the default route. No packet is sent.
 * While there is no such route, the last address stays. */
static void update_own_address(const struct gateway_failover_cfg *cfg, struct gateway_report *own)
{
    struct net_addr addr = cfg->addr;
    struct net_addr remote;
    CHECK_OK(net_addr_parse(BYTES_LITERAL("192.0.2.1:9"), &remote));
    if (addr.len > 0 && ((net_addr_is_any(&addr) && net_addr_toward(&remote, &addr) == ERR_OK) ||
                         own->address[0] == '\0')) {
        addr = net_addr_with_port(&addr, net_addr_port(&cfg->addr));
        (void)net_addr_format(&addr, own->address);
        own->lacks_address =
            net_addr_is_any(&addr) || (!cfg->is_addr_given && reach_is_private_addr(&addr));
    }
}

static void cancel_probe(struct port_probe *probe)
{
    if (probe->is_sent) {
        (void)close(probe->fd);
    }
    probe->is_sent = false;
}

/* Without a private network, the server's connections to a member would use the tunnel, and so
 * bypass the firewalls that visitors meet. The traffic class exempts a probe from that. */
static void send_probe(struct port_probe *probe, const char *address)
{
    const int traffic_class = NETPLAN_PUBLIC_PROBE_TOS;
    struct net_addr to;
    cancel_probe(probe);
    probe->is_sent = net_addr_parse(bytes_of_str(address), &to) == ERR_OK &&
                     net_socket(&to, &probe->fd) == ERR_OK;
    if (probe->is_sent) {
        const bool is_v6 = to.sa.any.sa_family == AF_INET6;
        (void)setsockopt(probe->fd, is_v6 ? IPPROTO_IPV6 : IPPROTO_IP, is_v6 ? IPV6_TCLASS : IP_TOS,
                         &traffic_class, sizeof(traffic_class));
        (void)connect(probe->fd, &to.sa.any, to.len); /* the next round sees a failure */
    }
}

static enum err stop_if_path_is_broken(void *node, struct table_txn *catalog)
{
    return catalog_path_to(catalog, *(uint32_t *)node) == MEMBER_PATH_BROKEN ? ERR_EXISTS : ERR_OK;
}

/* The routing rules exempt only the responses of the standard ports from the tunnel, and only from
 * feature level 6. Any other probe of a node that still reports may fail because the tunnel is
 * blocked. */
static bool may_tunnel_explain_failure(const struct gateway_failover *self, uint32_t node)
{
    struct net_addr addr;
    const bool avoids_tunnel =
        net_addr_parse(bytes_of_str(self->set.peers[node].report.address), &addr) == ERR_OK &&
        (net_addr_port(&addr) == 80 || net_addr_port(&addr) == 443) &&
        node_level(self->controller.node) >= LEVEL_SIXTH;
    return !avoids_tunnel && self->set.peers[node].rounds_left > 0 &&
           node_peek(self->controller.edge, CATALOG_GROUP, stop_if_path_is_broken, &node) ==
               ERR_EXISTS;
}

/* The kernel completes a probe between two rounds, so a busy server neither wakes up for it nor
 * misjudges it. An open port is probed in every second round. */
static void run_probe_round(struct gateway_failover *self, uint32_t node)
{
    struct port_probe *probe = &self->probes[node];
    struct gateway_set_peer *peer = &self->set.peers[node];
    struct net_addr connected;
    const bool has_connected = probe->is_sent && net_peer_addr(probe->fd, &connected) == ERR_OK;
    const bool is_pending = probe->is_recent && !has_connected;
    probe->is_recent = false;
    if (is_pending) {
        return;
    }
    if (probe->is_sent && (has_connected || !may_tunnel_explain_failure(self, node))) {
        gateway_set_count_probe(peer, has_connected);
    }
    if (has_connected) {
        cancel_probe(probe);
    } else {
        send_probe(probe, peer->report.address);
    }
}

/* A node that returns is probed at once, because its port was closed while it was down. */
static void on_report(struct node_frame_handler *handler, raft_node_id from, struct bytes body)
{
    struct gateway_failover *self = CONTAINER_OF(handler, struct gateway_failover, handler);
    if (from > NODE_ID_MAX) {
        return;
    }
    struct gateway_set_peer *peer = &self->set.peers[from];
    const struct gateway_set_peer before = *peer;
    gateway_set_read_report(&self->set, from, body);
    if (strcmp(before.report.address, peer->report.address) != 0) {
        peer->port = GATEWAY_PORT_UNKNOWN;
    } else if (before.rounds_left > 0) {
        return;
    }
    send_probe(&self->probes[from], peer->report.address);
    self->probes[from].is_recent = true;
}

static void probe_members(struct gateway_failover *self)
{
    bool is_member[GATEWAY_SET_NODES] = {false};
    node_status_get(self->controller.edge, &self->status);
    self->old_node = 0;
    for (uint32_t i = 0; i < self->status.peer_count; i++) {
        const struct node_peer_status *peer = &self->status.peers[i];
        is_member[peer->id] = true;
        self->old_node = peer->connected && peer->level < LEVEL_SIXTH ? peer->id : self->old_node;
    }
    for (raft_node_id id = 0; id < GATEWAY_SET_NODES; id++) {
        if (is_member[id]) {
            self->set.peers[id].is_member = true;
            run_probe_round(self, id);
        } else if (self->set.peers[id].is_member || self->probes[id].is_sent) {
            self->set.peers[id] = (struct gateway_set_peer){0};
            cancel_probe(&self->probes[id]);
        }
    }
}

static void send_reports(struct gateway_failover *self)
{
    BUF_LOCAL(report, GATEWAY_REPORT_MAX);
    const bool takes_part = self->set.own.address[0] != '\0' || self->set.has_command;
    for (uint32_t i = 0; i < self->status.peer_count; i++) {
        const struct node_peer_status *peer = &self->status.peers[i];
        if (peer->connected && peer->level >= LEVEL_SIXTH &&
            (takes_part || self->set.peers[peer->id].report.address[0] != '\0')) {
            gateway_set_write_report(&self->set, peer->id, &report);
            CHECK_OK(err_ignore(node_frame_send(self->controller.edge, peer->id,
                                                PEERS_FRAME_GATEWAY, buf_bytes(&report)),
                                ERR_FULL));
        }
    }
}

static void on_command_ended(void *context)
{
    struct gateway_failover *self = context;
    const struct captured_process *run = &self->capture;
    const struct bytes output = text_trim(capture_output(run, OUTPUT_SHOWN));
    self->failure.text[0] = '\0';
    if (run->timed_out) {
        (void)err_note_set(&self->failure, ERR_TIMEOUT, "killed after %d s", COMMAND_TIMEOUT_S);
    } else if (run->exit_code != 0) {
        (void)err_note_set(&self->failure, ERR_IO, "%s %d%s%.*s",
                           run->exit_code > 0 ? "exit code" : "ended by signal",
                           run->exit_code > 0 ? run->exit_code : run->signal,
                           output.len > 0 ? ": " : "", BYTES_PRINT(output));
    }
    gateway_set_end_run(&self->set, self->failure.text[0] == '\0');
    if (self->is_closing) {
        controller_end(self);
    }
}

/* An incomplete list would take working gateways out of DNS, so it is an error. */
static enum err start_command(struct gateway_failover *self)
{
    const struct gateway_report *working[GATEWAY_SET_NODES];
    const size_t count = gateway_set_working(&self->set, working);
    char texts[RAFT_PEERS_MAX + 1][NET_IP_TEXT_MAX];
    const char *argv[COUNT_OF(texts) + 2] = {self->cfg->command};
    if (self->old_node != 0) {
        return err_note_set(&self->failure, ERR_UNSUPPORTED, "upgrade node %u first",
                            (unsigned)self->old_node);
    }
    for (size_t i = 0; i < count; i++) {
        struct net_addr addr;
        if (net_addr_parse(bytes_of_str(working[i]->address), &addr) != ERR_OK ||
            working[i]->lacks_address) {
            return err_note_set(&self->failure, ERR_BAD_INPUT,
                                "%s is not a public address; set public-address on that machine",
                                working[i]->address);
        }
        argv[i + 1] = net_ip_format(&addr, texts[i]);
    }
    const struct capture_process_options options = {argv, NULL, CLK_S(COMMAND_TIMEOUT_S),
                                                    on_command_ended, self};
    return capture_start(&self->capture, self->controller.loop, &options, &self->failure);
}

/* The rounds coincide with those of the problem monitor, so an idle node wakes only once. */
static void run_round(struct loop_timer *timer)
{
    struct gateway_failover *self = CONTAINER_OF(timer, struct gateway_failover, timer);
    struct gateway_set *set = &self->set;
    update_own_address(self->cfg, &set->own);
    probe_members(self);
    set->is_cut_off = node_is_cut_off(self->controller.node);
    set->own.missing_routes = self->readiness->missing_routes;
    set->own.missing_services = self->readiness->missing_services;
    if (gateway_set_step(set) && start_command(self) != ERR_OK) {
        gateway_set_end_run(set, false);
    }
    self->readiness->is_unready = set->own.is_unready;
    send_reports(self);
    loop_timer_after(self->controller.loop, timer,
                     clk_until_next_period(clk_wall_ms(), PROBLEM_ROUND), run_round);
}

static enum err collect_problems(struct problem_source *source, struct problem_list *found)
{
    const struct gateway_failover *self = CONTAINER_OF(source, struct gateway_failover, problems);
    if (self->set.own.is_blocked) {
        const char *target = self->set.own.address;
        problem_add(found, &(struct problem){.code = PROBLEM_PUBLIC_PORT_BLOCKED,
                                             .params = {PROBLEM_STRING("address", target)}});
    }
    if (self->set.failures > 0) {
        const char *detail = self->failure.text;
        problem_add(found, &(struct problem){.code = PROBLEM_FAILOVER_FAILED,
                                             .params = {PROBLEM_STRING("detail", detail)}});
    }
    return ERR_OK;
}

static void open_failover(struct controller *controller)
{
    struct gateway_failover *self = CONTAINER_OF(controller, struct gateway_failover, controller);
    self->handler.frame = on_report;
    node_frame_handler_set(controller->node, PEERS_FRAME_GATEWAY, &self->handler);
    self->problems = (struct problem_source){.name = "failover", .collect = collect_problems};
    problem_source_register(controller->node, &self->problems);
    loop_timer_after(controller->loop, &self->timer, 0, run_round);
}

static void close_failover(struct controller *controller)
{
    struct gateway_failover *self = CONTAINER_OF(controller, struct gateway_failover, controller);
    node_frame_handler_set(controller->node, PEERS_FRAME_GATEWAY, NULL);
    problem_source_remove(controller->node, &self->problems);
    loop_timer_cancel(controller->loop, &self->timer);
    for (size_t id = 0; id < GATEWAY_SET_NODES; id++) {
        cancel_probe(&self->probes[id]);
    }
    self->is_closing = true;
    if (self->set.is_running) {
        capture_kill(&self->capture);
    } else {
        controller_end(self);
    }
}

enum err gateway_failover_start(struct node *node, const struct gateway_failover_cfg *cfg,
                                struct gateway_readiness *readiness,
                                struct gateway_failover **ret_failover)
{
    static const struct controller_kind kind = {open_failover, NULL, close_failover};
    struct gateway_failover *self = mem_alloc_sparse(sizeof(*self));
    self->cfg = cfg;
    self->readiness = readiness;
    self->set.self = node_config(node)->id;
    self->set.has_command = cfg->command != NULL;
    TRY(controller_start(&self->controller, node, &kind));
    *ret_failover = self;
    return ERR_OK;
}

void gateway_failover_stop(struct gateway_failover *failover, void (*on_stopped)(void *self),
                           void *self)
{
    controller_stop(&failover->controller, on_stopped, self);
}
