/* Describes single instances to the planner. See supervisor_network.h. */
#include "access/access_needs.h"
#include "network/router.h"
#include "shim/spawner.h"
#include "supervisor/supervisor_network.h"
#include "text/text.h"
#include "text/url.h"

#include <stdio.h>

/* ---- this node's instances ------------------------------------------------------------------- */

static struct netplan_endpoint target_of_listener(const struct net_addr *listener)
{
    if (listener->len == 0) {
        return (struct netplan_endpoint){0};
    }
    return (struct netplan_endpoint){net_addr_is_any(listener) ? NETPLAN_LOOPBACK
                                                               : supervisor_ipv4_of(listener),
                                     net_addr_port(listener)};
}

struct dependency_listener supervisor_dependency_listener(const struct supervisor_deps *deps,
                                                          struct bytes need)
{
    const struct access_need parsed = access_need_parse(need);
    if (parsed.kind == ACCESS_NEED_SERVICE) {
        return (struct dependency_listener){"gateway", &deps->gateway};
    }
    if (parsed.kind == ACCESS_NEED_QUEUE || parsed.kind == ACCESS_NEED_SUBJECT) {
        return (struct dependency_listener){"nats", &deps->nats};
    }
    if (parsed.kind == ACCESS_NEED_ZNODE || bytes_eq_str(need, "registry:zookeeper")) {
        return (struct dependency_listener){"zookeeper", &deps->zookeeper};
    }
    if (bytes_eq(need, ACCESS_NEED_NACOS)) {
        return (struct dependency_listener){"nacos", &deps->nacos};
    }
    return bytes_eq_str(need, "registry:eureka")
               ? (struct dependency_listener){"eureka", &deps->eureka}
               : (struct dependency_listener){"http", &deps->http};
}

bool supervised_needs_listener(const struct supervised_instance *it,
                               const struct net_addr *listener)
{
    bool found = false;
    for (uint32_t i = 0; i < it->manifest.needs.count && !found; i++) {
        found = supervisor_dependency_listener(&it->supervisor->deps, it->manifest.needs.at[i].name)
                    .addr == listener;
    }
    return found;
}

/* Lets the container in `slot` reach a listener on the node's loopback address. A process has slot
 * 0 and needs no entry. */
static void plan_container_loopback_access(struct network_plan_builder *p,
                                           const struct supervised_instance *it, uint16_t slot,
                                           const struct net_addr *listener)
{
    const struct netplan_endpoint target = target_of_listener(listener);
    const struct supervisor_deps *deps = &p->supervisor->deps;
    /* An imported Compose project may send spans to an address that has no sender key. */
    const bool is_isolated = it->lifecycle.manifest != NULL && it->manifest.isolated;
    const bool identifies = listener != &deps->gateway && (listener != &deps->otlp || is_isolated);
    const struct supervised_instance *primary = supervised_primary(it);
    planner_add_frontend(&p->planner, slot, target, identifies);
    if ((primary != NULL ? primary : it)->memo.is_internal) {
        planner_add_internal_listener(&p->planner, slot, target);
    }
}

static void plan_needs(struct network_plan_builder *p, const struct supervised_instance *it,
                       uint16_t slot)
{
    for (uint32_t i = 0; it->lifecycle.manifest != NULL && i < it->manifest.needs.count; i++) {
        const struct bytes need = it->manifest.needs.at[i].name;
        struct service_relay_port *direct = supervised_call_port(it, need, false);
        struct service_relay_port *by_url = supervised_call_port(it, need, true);
        if (direct != NULL) {
            direct->is_used = true;
        }
        if (by_url == NULL) {
            const struct supervisor_deps *deps = &p->supervisor->deps;
            const struct net_addr *listener = supervisor_dependency_listener(deps, need).addr;
            plan_container_loopback_access(p, it, slot, listener);
            if (listener == &deps->nacos) {
                plan_container_loopback_access(p, it, slot, &deps->nacos_grpc);
            }
            continue;
        }
        by_url->is_used = true;
        planner_add_frontend(&p->planner, slot,
                             (struct netplan_endpoint){NETPLAN_LOOPBACK, by_url->port.number},
                             false);
    }
}

static void plan_container(struct network_plan_builder *p, const struct supervised_instance *it)
{
    struct planner_release release = it->lifecycle.manifest != NULL
                                         ? network_plan_release_of(&it->manifest)
                                         : (struct planner_release){0};
    struct planner_port ports[SUPERVISED_MAPPED_MAX];
    for (uint32_t i = 0; i < it->memo.mapped_count; i++) {
        const struct manifest_port *port = &it->memo.mapped[i];
        ports[i] = (struct planner_port){port->number, port->node_port, port->is_udp};
    }
    release.name = bytes_of_str(it->key.name);
    planner_add_container(&p->planner, &release, it->id,
                          (struct planner_ports){ports, it->memo.mapped_count});
    plan_container_loopback_access(p, it, it->memo.mapped[0].node_port, &p->supervisor->deps.otlp);
}

/* Only a service's own user shows who is calling. Returns 0 for a process that names its user. */
static uint32_t user_of_process(const struct supervised_instance *it)
{
    const uint32_t user = it->identity.origin.uid;
    return it->manifest.user.len > 0       ? 0
           : netplan_is_service_user(user) ? user
                                           : shim_usual_user_id(bytes_of_str(it->key.name));
}

static void plan_process(struct network_plan_builder *p, const struct supervised_instance *it)
{
    const uint32_t hosts_file = supervised_hosts_file_id(it);
    if (p->planner.is_fifth_level && hosts_file != 0) {
        struct planner_release release = network_plan_release_of(&it->manifest);
        release.name = bytes_of_str(it->key.name);
        planner_add_process(&p->planner, &release, user_of_process(it), hosts_file);
    }
}

static bool can_filter_processes(const struct supervisor *s)
{
    return spawner_can_mount(s->deps.spawner) && s->network->has_nft;
}

/* A sidecar calls from the container in `slot`, which is that of its primary. */
static void plan_caller(struct network_plan_builder *p, const struct supervised_instance *it,
                        uint16_t slot)
{
    const bool has_release = it->lifecycle.manifest != NULL;
    if (!has_release && !it->memo.is_internal) {
        return;
    }
    const bool has_user = p->planner.is_fifth_level && has_release &&
                          !manifest_is_container(&it->manifest) &&
                          can_filter_processes(p->supervisor);
    struct planner_release release =
        has_release ? network_plan_release_of(&it->manifest)
                    : (struct planner_release){.project = bytes_of_str(it->memo.isolated_project),
                                               .is_isolated = true};
    release.is_internal = it->memo.is_internal;
    planner_add_caller(&p->planner, &release, has_user ? user_of_process(it) : 0,
                       p->planner.is_fifth_level ? slot : 0);
}

/* These entries precede those from reports, which may be outdated. */
static void plan_own_callee(struct network_plan_builder *p, const struct supervised_instance *it)
{
    planner_select_service(&p->planner, bytes_of_str(it->key.name));
    for (size_t i = 0; i < MANIFEST_PORTS_MAX && it->ports[i].number != 0; i++) {
        planner_add_callee(&p->planner, (struct netplan_endpoint){0, it->ports[i].number}, 0);
    }
    for (size_t i = 0; i < it->memo.mapped_count; i++) {
        planner_add_callee(&p->planner, (struct netplan_endpoint){0, it->memo.mapped[i].node_port},
                           0);
    }
    if (it->memo.mapped_count > 0) {
        planner_add_callee(
            &p->planner,
            (struct netplan_endpoint){NETPLAN_CONTAINERS | it->memo.mapped[0].node_port, 0}, 0);
    }
}

void network_plan_own_instances(struct network_plan_builder *p)
{
    MAP_FOREACH (node, &p->supervisor->instances) {
        const struct supervised_instance *it =
            CONTAINER_OF(node, struct supervised_instance, by_key);
        const struct supervised_instance *primary = supervised_primary(it);
        const struct instance_saved_state *memo = primary != NULL ? &primary->memo : &it->memo;
        if (it->memo.mapped_count > 0) {
            plan_container(p, it);
        }
        const uint16_t slot = memo->mapped_count > 0 ? memo->mapped[0].node_port : 0;
        plan_needs(p, it, slot);
        plan_caller(p, it, slot);
    }
    MAP_FOREACH (node, &p->supervisor->instances) {
        const struct supervised_instance *it =
            CONTAINER_OF(node, struct supervised_instance, by_key);
        plan_process(p, it);
        plan_own_callee(p, it);
    }
}

/* ---- listeners ------------------------------------------------------------------------------- */

struct bytes supervised_process_ports_text(const struct supervised_instance *it,
                                           char dest[NETWORK_PORTS_TEXT_MAX])
{
    const struct buf *fixed = &it->supervisor->network->fixed_ports;
    size_t len = 0;
    for (size_t i = 1; i < MANIFEST_PORTS_MAX && it->ports[i].number != 0; i++) {
        len += (size_t)snprintf(dest + len, NETWORK_PORTS_TEXT_MAX - len, "%u,%u/udp,",
                                it->ports[i].number, it->ports[i].number);
    }
    for (size_t at = 0; at < fixed->len && len + sizeof("65535/udp,") <= NETWORK_PORTS_TEXT_MAX;
         at += sizeof(struct fixed_port)) {
        const struct fixed_port *port = (const void *)(fixed->data + at);
        if (!port->is_loopback && strcmp(port->service, it->key.name) == 0) {
            len += (size_t)snprintf(dest + len, NETWORK_PORTS_TEXT_MAX - len, "%u%s,",
                                    port->at.port, port->is_udp ? "/udp" : "");
        }
    }
    return bytes_of(dest, len > 0 ? len - 1 : 0);
}

/* Takes the next item from a value of NETWORK_LISTENERS_LABEL. */
static bool next_listed_item(struct bytes *rest, struct bytes *ret_item)
{
    *ret_item = bytes_of(rest->data, bytes_find(*rest, '+'));
    *rest = ret_item->len < rest->len ? bytes_from(*rest, ret_item->len + 1) : BYTES_LITERAL("");
    return ret_item->len > 0;
}

/* Skips the addresses that this machine has too, such as that of a bridge of Docker. */
void network_plan_node_addresses(struct network_plan_builder *p, uint8_t node)
{
    struct bytes rest = p->listeners[node];
    struct net_addr addr;
    for (struct bytes item;
         next_listed_item(&rest, &item) && net_addr_make(item, 0, &addr) == ERR_OK;) {
        struct bytes own = buf_bytes(&p->supervisor->network->listeners);
        bool is_own = false;
        for (struct bytes own_item; !is_own && next_listed_item(&own, &own_item);) {
            is_own = bytes_eq(own_item, item);
        }
        if (!is_own) {
            planner_add_node_address(&p->planner, node, supervisor_ipv4_of(&addr));
        }
    }
}

void network_plan_listeners(struct network_plan_builder *p)
{
    const struct buf *fixed = &p->supervisor->network->fixed_ports;
    for (size_t at = 0; at < fixed->len; at += sizeof(struct fixed_port)) {
        const struct fixed_port *port = (const void *)(fixed->data + at);
        planner_select_service(&p->planner, bytes_of_str(port->service));
        planner_add_callee(&p->planner, port->at, port->is_udp ? IPPROTO_UDP : IPPROTO_TCP);
    }
    for (uint32_t node = 1; node <= NODE_ID_MAX && p->planner.is_filtered; node++) {
        planner_add_other_programs(&p->planner, (uint8_t)node,
                                   network_plan_parse_ports(p, p->listeners[node], '+'));
    }
}

/* ---- the instances of all nodes -------------------------------------------------------------- */

struct instance_walk {
    struct network_plan_builder *builder;
    const struct fleet_rollout_state *deployment;
    uint32_t loaded; /* the release that is in the builder's manifest; 0 if none is */
};

static void plan_host_name(struct instance_walk *walk, const struct fleet_row *row,
                           const struct planner_instance *instance)
{
    struct network_plan_builder *p = walk->builder;
    struct anonymous_volumes inherited = {0};
    char text[FLEET_ID_MAX];
    anonymous_volumes_read_host(&inherited, p->txn, row->name, row->number);
    const uint32_t number = inherited.host != 0 ? inherited.host : row->number;
    const struct bytes name = p->manifest.container.hostname.len > 0
                                  ? text_truncate(p->manifest.container.hostname, NETPLAN_NAME_MAX)
                                  : supervisor_default_hostname(row->name, number, text);
    planner_add_host_name(&p->planner, instance, p->manifest.project, name,
                          walk->deployment->count > 1);
}

/* A report has the first port before the instance starts. */
static enum err plan_reported_instance(void *context, const struct fleet_row *row)
{
    struct instance_walk *walk = context;
    struct network_plan_builder *p = walk->builder;
    struct fleet_row reported = {.report = {.state = FLEET_ENDED}};
    uint64_t slot = 0;
    TRY(err_ignore(fleet_get_row(p->txn, FLEET_REPORT, row->name, row->number, &reported),
                   ERR_NOT_FOUND));
    const struct bytes ports = reported.report.ports;
    const bool is_container =
        bytes_find(ports, ':') < ports.len &&
        text_parse_u64(bytes_of(ports.data, bytes_find(ports, ':')), &slot) == ERR_OK &&
        slot >= NETPLAN_SLOT_MIN && slot <= UINT16_MAX;
    const bool is_replaced = row->instance.role == FLEET_SERVER &&
                             row->instance.desired == FLEET_HIDDEN &&
                             row->instance.release != walk->deployment->candidate;
    if (fleet_state_is_final(reported.report.state) ||
        !(is_container || is_replaced || p->planner.is_filtered)) {
        return ERR_OK;
    }
    if (walk->loaded != row->instance.release) {
        walk->loaded = network_plan_load_release(p, row->name, row->instance.release)
                           ? row->instance.release
                           : 0;
    }
    const bool is_own = row->instance.node == node_config(p->supervisor->controller.node)->id;
    const struct bytes host = is_own ? bytes_of_str(p->supervisor->advertised_host)
                                     : text_host_of(reported.report.address);
    struct planner_instance instance = {
        .node = (uint8_t)row->instance.node,
        .at.address = host.len > 0 ? supervisor_resolve_ipv4(p->supervisor, host)
                                   : p->planner.overlay_links[(uint8_t)row->instance.node].address,
        .slot = is_container ? (uint16_t)slot : 0,
        .ports = network_plan_parse_ports(p, ports, ','),
        .is_private = network_plan_release_of(&p->manifest).is_private};
    char text[NODE_HOST_PORT_MAX];
    if (text_parse_host_port(reported.report.address, text, sizeof(text), &instance.at.port) !=
        ERR_OK) {
        instance.at.port = 0;
    }
    if (walk->loaded != 0 && is_container &&
        planner_add_container_address(&p->planner, &instance) && p->planner.has_callers_by_name &&
        p->manifest.sidecar_of.len == 0) {
        plan_host_name(walk, row, &instance);
    }
    if (walk->loaded != 0 && !is_own && instance.at.address != 0) {
        planner_add_remote_instance(&p->planner, &instance);
    }
    if (walk->loaded != 0 && is_replaced) {
        const uint64_t drain_s = min_u64(p->manifest.stop.drain / CLK_S(1), UINT16_MAX);
        planner_add_replaced_instance(&p->planner, &instance, (uint16_t)drain_s);
    }
    return ERR_OK;
}

enum err network_plan_instances_of(struct network_plan_builder *p,
                                   const struct fleet_row *deployment)
{
    struct instance_walk walk = {.builder = p, .deployment = &deployment->deployment};
    return fleet_each_row(p->txn, FLEET_INSTANCE, deployment->name, plan_reported_instance, &walk);
}

/* ---- problems -------------------------------------------------------------------------------- */

/* Returns why the node does not filter the connections of a running instance, or "". */
static const char *explain_missing_filter(const struct supervised_instance *it)
{
    const struct supervisor *s = it->supervisor;
    const bool is_process = !manifest_is_container(&it->manifest);
    if (is_process && !can_filter_processes(s)) {
        return spawner_can_mount(s->deps.spawner)
                   ? "nftables is not installed"
                   : "the node does not isolate processes; flotilla node doctor says why";
    }
    if (is_process && !it->memo.has_own_user) {
        return "the process does not run as its service's own user";
    }
    if (strchr(s->advertised_host, ':') != NULL) {
        return "the node's address is not an IPv4 address";
    }
    return supervisor_plan_failure(s);
}

/* One instance stands for all, because most causes concern the whole node. */
static void add_unfiltered_instance_problem(const struct supervisor *s, struct problem_list *found)
{
    MAP_FOREACH (node, &s->instances) {
        const struct supervised_instance *it =
            CONTAINER_OF(node, struct supervised_instance, by_key);
        if (it->shim != NULL && it->lifecycle.process < LIFECYCLE_ENDED &&
            it->lifecycle.manifest != NULL && !it->manifest.site.given &&
            explain_missing_filter(it)[0] != '\0') {
            problem_add(found,
                        &(struct problem){
                            .code = PROBLEM_PROJECTS_NOT_SEPARATED,
                            .params = {PROBLEM_STRING("service", it->key.name),
                                       PROBLEM_STRING("detail", explain_missing_filter(it))}});
            return;
        }
    }
}

static void add_blocked_containers_problem(const struct supervisor_network *network,
                                           struct problem_list *found)
{
    const struct bytes warning = bytes_of_str(network->warning.text);
    const struct bytes start = BYTES_LITERAL(ROUTER_FIREWALL_DROPS);
    if (bytes_has_prefix(warning, start) && netplan_has_containers(buf_bytes(&network->plan))) {
        problem_add(found, &(struct problem){.code = PROBLEM_CONTAINERS_BLOCKED,
                                             .params = {PROBLEM_BYTES(
                                                 "command", bytes_from(warning, start.len))}});
    }
}

enum err supervisor_list_network_problems(struct problem_source *source, struct problem_list *found)
{
    const struct supervisor_network *network =
        CONTAINER_OF(source, struct supervisor_network, problem_source);
    if (network->has_separated_services) {
        add_unfiltered_instance_problem(network->supervisor, found);
    }
    add_blocked_containers_problem(network, found);
    MAP_FOREACH (node, &network->supervisor->instances) {
        const struct supervised_instance *it =
            CONTAINER_OF(node, struct supervised_instance, by_key);
        if (it->memo.mapped_count > 0 && it->manifest.sidecar_of.len == 0 &&
            planner_has_slot(network->foreign_slots, it->memo.mapped[0].node_port)) {
            problem_add(found, &(struct problem){.code = PROBLEM_ADDRESS_CONFLICT,
                                                 .subject = bytes_of_str(it->key.name),
                                                 .part = it->id});
        }
    }
    return ERR_OK;
}
