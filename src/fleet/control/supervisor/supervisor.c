/* Starts and stops the supervisor. See supervisor.h. */
#include "supervisor/supervisor.h"

#include "mem/mem.h"
#include "prober/prober.h"
#include "process/process.h"
#include "shim/exec.h"
#include "supervisor/supervisor_network.h"
#include "supervisor/supervisor_priv.h"
#include "supervisor/supervisor_volume.h"
#include "text/text.h"

#include <stdio.h>

enum {
    PROBES_AT_ONCE = 8192
};

/* Chooses the address that instances bind to, normally the address at which other nodes reach this
 * machine. If that is a host name or a router's address, instances bind to the wildcard address,
 * except on a loopback node, where they bind to loopback. */
static void choose_bind_address(struct supervisor *s)
{
    const struct node_cfg *cfg = node_config(s->controller.node);
    const struct bytes peer = text_host_of(bytes_of_str(cfg->peer_addr));
    const struct bytes reached = cfg->advertised[0] != '\0' ? bytes_of_str(cfg->advertised) : peer;
    struct err_note note = {{0}};
    struct net_addr addr;
    (void)snprintf(s->advertised_host, sizeof(s->advertised_host), "%.*s", BYTES_PRINT(reached));
    if (net_addr_make(reached, 0, &addr) == ERR_OK && net_settle(&addr, &note) == ERR_OK) {
        s->host = s->probed = addr;
        return;
    }
    if (net_addr_make(peer, 0, &s->probed) != ERR_OK || net_settle(&s->probed, &note) != ERR_OK) {
        CHECK_OK(net_addr_make(BYTES_LITERAL("127.0.0.1"), 0, &s->probed));
    }
    const bool is_v6 = s->probed.sa.any.sa_family == AF_INET6;
    CHECK_OK(net_addr_make(bytes_of_str(is_v6 ? "::" : "0.0.0.0"), 0, &addr));
    s->host = text_is_this_machine(peer) ? s->probed : addr;
}

static void on_node_event(struct controller *controller, enum node_event event)
{
    struct supervisor *s = CONTAINER_OF(controller, struct supervisor, controller);
    if (event == NODE_EVENT_LAGGED || event == NODE_EVENT_LEADER) {
        supervisor_removal_watch(s);
    }
    if (event == NODE_EVENT_LAGGED) {
        supervisor_reread_registry(s);
        supervisor_reread_desired_state(s, NULL);
        supervisor_schedule_network_plan(s);
        supervisor_reread_volumes(s);
    } else if (s->instances.count > 0) {
        supervisor_request_quorum_read(s);
    }
}

static void open_supervisor(struct controller *controller)
{
    static const struct http_client_limits limits = {PROBES_AT_ONCE, 1, CLK_S(1)};
    struct supervisor *s = CONTAINER_OF(controller, struct supervisor, controller);
    s->opened_at = loop_now(controller->loop);
    choose_bind_address(s);
    ports_init(&s->ports, controller->loop, s->cfg.port_first, s->cfg.port_last);
    http_client_init(&s->client, controller->loop, &limits);
    s->prober = prober_new(controller->loop, NULL);
    controller_watch(controller, 0, TABLE_FLEET, bytes_of(NULL, 0), supervisor_on_fleet_change);
    controller_watch(controller, CATALOG_GROUP, TABLE_CHECKS, bytes_of(NULL, 0),
                     supervisor_on_registry_change);
    load_report_set_cpu_meter(s->deps.reporter, supervisor_measure_usage, s);
    supervisor_reports_open(s);
    supervisor_names_open(s);
    supervisor_volumes_open(s);
    s->exec = (struct tunnel_handler){.kind = EXEC_TUNNEL_KIND, .open = supervisor_exec_open};
    tunnel_handler_add(s->deps.tunnels, &s->exec);
    s->port = (struct tunnel_handler){.kind = PORT_TUNNEL_KIND, .open = supervisor_port_open};
    tunnel_handler_add(s->deps.tunnels, &s->port);
    s->capture =
        (struct tunnel_handler){.kind = CAPTURE_TUNNEL_KIND, .open = supervisor_capture_open};
    tunnel_handler_add(s->deps.tunnels, &s->capture);
    s->problem_source =
        (struct problem_source){.name = "evictions", .collect = supervisor_list_eviction_problems};
    problem_source_register(controller->node, &s->problem_source);
    supervisor_shims_open(s);
    supervisor_network_open(s);
    supervisor_hangs_open(s);
    on_node_event(controller, NODE_EVENT_LAGGED);
}

void supervisor_component_closed(struct supervisor *s)
{
    if (--s->closing == 0) {
        controller_end(s);
    }
}

static void on_component_closed(void *self)
{
    supervisor_component_closed(self);
}

static void on_probe_http_client_closed(struct http_client *client)
{
    struct supervisor *s = CONTAINER_OF(client, struct supervisor, client);
    prober_close(s->prober, on_component_closed, s);
}

static void close_after_last_probe(struct loop_timer *timer)
{
    struct supervisor *s = CONTAINER_OF(timer, struct supervisor, evaluate_timer);
    if (s->probe_requests > 0) {
        loop_timer_after(s->controller.loop, timer, CLK_MS(1), close_after_last_probe);
    } else {
        http_client_close(&s->client, on_probe_http_client_closed);
    }
}

static void close_supervisor(struct controller *controller)
{
    struct supervisor *s = CONTAINER_OF(controller, struct supervisor, controller);
    load_report_set_cpu_meter(s->deps.reporter, NULL, NULL);
    tunnel_handler_remove(s->deps.tunnels, &s->exec);
    tunnel_handler_remove(s->deps.tunnels, &s->port);
    tunnel_handler_remove(s->deps.tunnels, &s->capture);
    problem_source_remove(controller->node, &s->problem_source);
    supervisor_hangs_close(s);
    supervisor_reports_close(s);
    supervisor_outputs_close(s);
    for (struct map_node *next = map_next(&s->instances, NULL); next != NULL;) {
        struct supervised_instance *it = CONTAINER_OF(next, struct supervised_instance, by_key);
        next = map_next(&s->instances, next);
        supervised_free(it);
    }
    map_done(&s->instances);
    supervisor_stop_desired_state_reads(s);
    supervisor_removal_close(s);
    changed_keys_clear(s, &s->catalog);
    loop_timer_cancel(controller->loop, &s->heartbeat_timer);
    loop_timer_cancel(controller->loop, &s->identities_timer);
    loop_timer_cancel(controller->loop, &s->passwords_timer);
    loop_timer_cancel(controller->loop, &s->evaluate_timer);
    supervisor_isolation_close(s);
    s->closing = s->shims != NULL ? 2 : 1;
    supervisor_names_close(s);
    supervisor_volumes_close(s);
    supervisor_network_close(s);
    ports_done(&s->ports);
    if (s->shims != NULL) {
        shims_close(s->shims, on_component_closed);
    }
    close_after_last_probe(&s->evaluate_timer);
}

enum err supervisor_start(struct node *node, const struct supervisor_cfg *cfg,
                          const struct supervisor_deps *deps, struct supervisor **ret_supervisor)
{
    static const struct controller_kind kind = {open_supervisor, on_node_event, close_supervisor};
    struct supervisor *s = mem_alloc(sizeof(*s));
    s->cfg = *cfg;
    s->deps = *deps;
    process_random(&s->seed, sizeof(s->seed));
    changed_keys_init(&s->rows);
    changed_keys_init(&s->catalog);
    list_init(&s->due);
    list_init(&s->metered);
    list_init(&s->registered);
    list_init(&s->unreported);
    list_init(&s->reporting);
    list_init(&s->outputs);
    enum err err = controller_start(&s->controller, node, &kind);
    *ret_supervisor = err == ERR_OK ? s : NULL;
    return err;
}

void supervisor_stop(struct supervisor *supervisor, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&supervisor->controller, on_stopped, self);
}
