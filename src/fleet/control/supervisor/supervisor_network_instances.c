/* Writes the entries of the plan that concern single instances. See supervisor_network.h. */
#include "access/access_needs.h"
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
    if (slot != 0 && netplan_is_loopback(target.address)) {
        const struct netplan_entry entry = {.kind = NETPLAN_FRONTEND,
                                            .name = bytes_of_str(identifies ? "identified" : ""),
                                            .address = NETPLAN_GATEWAY,
                                            .port = target.port,
                                            .slot = slot};
        network_plan_write_entry(p, entry, target);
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
        const struct netplan_entry entry = {.kind = NETPLAN_FRONTEND,
                                            .address = NETPLAN_GATEWAY,
                                            .port = by_url->port.number,
                                            .slot = slot};
        if (slot != 0) {
            network_plan_write_entry(p, entry,
                                     (struct netplan_endpoint){NETPLAN_LOOPBACK, entry.port});
        }
    }
}

static void plan_container(struct network_plan_builder *p, const struct supervised_instance *it)
{
    const uint16_t slot = it->memo.mapped[0].node_port;
    for (uint32_t i = 0; i < it->memo.mapped_count; i++) {
        const struct manifest_port *port = &it->memo.mapped[i];
        const struct netplan_entry entry = {.kind = NETPLAN_HOST_PORT,
                                            .is_udp = port->is_udp,
                                            .address = supervisor_ipv4_of(&p->supervisor->host),
                                            .port = port->node_port,
                                            .slot = slot,
                                            .name = it->id};
        network_plan_write_entry(
            p, entry, (struct netplan_endpoint){NETPLAN_CONTAINERS | slot, port->number});
    }
    p->has_containers = p->has_callers_by_name = true;
    p->own_slots[slot / 8] |= (uint8_t)(1U << slot % 8);
    plan_container_loopback_access(p, it, slot, &p->supervisor->deps.otlp);
    if (it->lifecycle.manifest != NULL) {
        netplan_write_project_member(&p->plan, &p->projects, &it->manifest, slot);
    }
    if (p->is_fifth_level) {
        netplan_write_entry(&p->plan, &(struct netplan_entry){.kind = NETPLAN_CALLER,
                                                              .slot = slot,
                                                              .name = bytes_of_str(it->key.name)});
    }
}

/* Many instances share a user or a hosts file, whose ID is the entry's address. */
static void write_entry_once(struct network_plan_builder *p, const struct netplan_entry *entry)
{
    const uint32_t *written = (const void *)p->written.data;
    for (size_t i = 0; i < p->written.len / sizeof(*written); i++) {
        if (written[i] == entry->address) {
            return;
        }
    }
    CHECK_OK(buf_append(&p->written, bytes_of(&entry->address, sizeof(entry->address))));
    netplan_write_entry(&p->plan, entry);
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
    const uint32_t user = user_of_process(it);
    struct netplan_entry hosts = {.kind = NETPLAN_HOSTS_FILE,
                                  .address = supervised_hosts_file_id(it),
                                  .slot = it->manifest.isolated ? NETPLAN_ISOLATED : 0};
    if (!p->is_fifth_level || hosts.address == 0) {
        return;
    }
    p->has_callers_by_name = true;
    netplan_write_project_member(&p->plan, &p->projects, &it->manifest, 0);
    hosts.port = netplan_project_number(&p->projects, it->manifest.project);
    write_entry_once(p, &hosts);
    if (user != 0) {
        write_entry_once(p, &(struct netplan_entry){.kind = NETPLAN_CALLER,
                                                    .address = user,
                                                    .name = bytes_of_str(it->key.name)});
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
    if (it->lifecycle.manifest == NULL) {
        return;
    }
    const bool has_user = p->is_fifth_level && !manifest_is_container(&it->manifest) &&
                          can_filter_processes(p->supervisor);
    separation_add_caller(&p->separation, &p->plan, &it->manifest,
                          has_user ? user_of_process(it) : 0, p->is_fifth_level ? slot : 0);
}

/* These entries precede those from reports, which may be outdated. */
static void plan_own_callee(struct network_plan_builder *p, const struct supervised_instance *it)
{
    p->member = access_find_member(p->separation.members, bytes_of_str(it->key.name));
    for (size_t i = 0; i < MANIFEST_PORTS_MAX && it->ports[i].number != 0; i++) {
        network_plan_callee(p, 0, it->ports[i].number);
    }
    for (size_t i = 0; i < it->memo.mapped_count; i++) {
        network_plan_callee(p, 0, it->memo.mapped[i].node_port);
    }
    if (it->memo.mapped_count > 0) {
        network_plan_callee(p, NETPLAN_CONTAINERS | it->memo.mapped[0].node_port, 0);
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
static bool next_remote_address(const struct network_plan_builder *p, struct bytes *rest,
                                uint32_t *ret_address)
{
    struct net_addr addr;
    for (struct bytes item;
         next_listed_item(rest, &item) && net_addr_make(item, 0, &addr) == ERR_OK;) {
        struct bytes own = buf_bytes(&p->supervisor->network->listeners);
        bool is_own = false;
        for (struct bytes own_item; !is_own && next_listed_item(&own, &own_item);) {
            is_own = bytes_eq(own_item, item);
        }
        if (!is_own) {
            *ret_address = supervisor_ipv4_of(&addr);
            return true;
        }
    }
    return false;
}

void network_plan_remote_callee(struct network_plan_builder *p, uint32_t node, uint16_t port,
                                bool is_udp)
{
    struct bytes rest = p->listeners[node];
    for (struct netplan_endpoint at = {0, port}; next_remote_address(p, &rest, &at.address);) {
        separation_write_callee(&p->separation, &p->plan, p->member, at, network_protocol(is_udp));
    }
}

static void plan_other_programs(struct network_plan_builder *p, struct bytes listeners)
{
    struct netplan_entry range = {.kind = NETPLAN_PORT_RANGE,
                                  .port = p->supervisor->cfg.port_first,
                                  .slot = p->supervisor->cfg.port_last};
    for (struct bytes rest = listeners; next_remote_address(p, &rest, &range.address);) {
        netplan_write_entry(&p->plan, &range);
    }
    struct bytes items = listeners;
    for (struct bytes item; next_listed_item(&items, &item);) {
        struct manifest_port port;
        struct bytes rest = manifest_parse_port(item, &port) ? listeners : BYTES_LITERAL("");
        for (uint32_t address = 0; next_remote_address(p, &rest, &address);) {
            const struct netplan_entry entry = {.kind = NETPLAN_CALLEE,
                                                .port = network_protocol(port.is_udp)};
            network_plan_write_entry(p, entry, (struct netplan_endpoint){address, port.number});
        }
    }
}

void network_plan_listeners(struct network_plan_builder *p)
{
    const struct buf *fixed = &p->supervisor->network->fixed_ports;
    for (size_t at = 0; at < fixed->len; at += sizeof(struct fixed_port)) {
        const struct fixed_port *port = (const void *)(fixed->data + at);
        separation_write_callee(
            &p->separation, &p->plan,
            access_find_member(p->separation.members, bytes_of_str(port->service)), port->at,
            network_protocol(port->is_udp));
    }
    for (uint32_t node = 1; node <= NODE_ID_MAX && p->separation.is_filtered; node++) {
        plan_other_programs(p, p->listeners[node]);
    }
}

/* ---- the instances of all nodes -------------------------------------------------------------- */

struct instance_walk {
    struct network_plan_builder *builder;
    const struct fleet_rollout_state *deployment;
    uint32_t loaded; /* the release that is in the builder's manifest; 0 if none is */
};

/* A running instance, as its node has reported it. */
struct reported_instance {
    const struct fleet_row *row;
    struct fleet_instance_report report;
    uint32_t address; /* of its node; 0 if unknown */
    uint16_t slot;    /* 0 for a process */
};

static void write_host_name(struct instance_walk *walk, const struct reported_instance *instance)
{
    struct network_plan_builder *p = walk->builder;
    const struct fleet_row *row = instance->row;
    const uint16_t project = netplan_project_number(&p->projects, p->manifest.project);
    const bool is_near = network_plan_is_this_machine(p, instance->address);
    struct anonymous_volumes inherited = {0};
    char text[FLEET_ID_MAX];
    anonymous_volumes_read_host(&inherited, p->txn, row->name, row->number);
    struct netplan_entry entry = {
        .kind = NETPLAN_CONTAINER,
        .address = is_near ? 0 : netplan_overlay_range((uint8_t)row->instance.node),
        .port =
            p->manifest.project.len > 0 && project < NETPLAN_SLOT_MIN ? NETPLAN_FOREIGN : project,
        .slot = instance->slot,
        .name = p->manifest.container.hostname.len > 0
                    ? text_truncate(p->manifest.container.hostname, NETPLAN_NAME_MAX)
                    : supervisor_default_hostname(
                          row->name, inherited.host != 0 ? inherited.host : row->number, text)};
    struct netplan_entry name = {.kind = NETPLAN_PROJECT_NAME,
                                 .address = NETPLAN_CONTAINERS | instance->slot,
                                 .port = NETPLAN_RANK_HOST_NAME,
                                 .name = entry.name};
    entry.name.len = network_plan_is_isolated(p) ? 0 : entry.name.len;
    netplan_write_entry(&p->plan, &entry);
    p->has_remote_containers |= !is_near;
    if (bytes_find(name.name, '.') == name.name.len) {
        separation_write_name(&p->separation, &p->plan, &p->projects, p->member, name);
    }
    if (project != 0) {
        /* "shop-db-1" is also a name of the service "db", which outlasts a single instance. */
        name.port = walk->deployment->count > 1 ? NETPLAN_RANK_DECLARED : NETPLAN_RANK_LAST;
        name.slot = project;
        netplan_write_entry(&p->plan, &name);
    }
}

/* Of several containers with one slot, this node's own counts, or else the first. */
static void plan_container_address(struct instance_walk *walk,
                                   const struct reported_instance *instance)
{
    struct network_plan_builder *p = walk->builder;
    struct supervisor_network *network = p->supervisor->network;
    const uint16_t slot = instance->slot;
    if (instance->row->instance.node != node_config(p->supervisor->controller.node)->id) {
        const bool is_taken =
            network_has_slot(p->own_slots, slot) || network_has_slot(network->foreign_slots, slot);
        network->foreign_slots[slot / 8] |= (uint8_t)(1U << slot % 8);
        if (is_taken || instance->address == 0) {
            return;
        }
    }
    network_plan_callee(p, NETPLAN_CONTAINERS | slot, 0);
    if (p->has_callers_by_name && p->manifest.sidecar_of.len == 0) {
        write_host_name(walk, instance);
    }
}

static void plan_replaced_instance(struct network_plan_builder *p,
                                   const struct reported_instance *instance)
{
    const uint64_t drain_s = min_u64(p->manifest.stop.drain / CLK_S(1), UINT16_MAX);
    struct writer w = writer_of_cleared_buf(&p->targets);
    struct bytes ports = instance->report.ports;
    char host[NODE_HOST_PORT_MAX];
    uint16_t number = 0;
    if (instance->slot != 0) {
        netplan_write_target(&w, (struct netplan_endpoint){NETPLAN_CONTAINERS | instance->slot, 0});
        netplan_write_target(
            &w,
            (struct netplan_endpoint){
                netplan_overlay_range((uint8_t)instance->row->instance.node) | instance->slot, 0});
    } else if (text_parse_host_port(instance->report.address, host, sizeof(host), &number) ==
               ERR_OK) {
        netplan_write_target(&w, (struct netplan_endpoint){instance->address, number});
    }
    for (struct bytes text; text_next_item(&ports, &text);) {
        struct manifest_port port;
        if (manifest_parse_port(text, &port) && port.node_port != 0) {
            netplan_write_target(&w, (struct netplan_endpoint){instance->address, port.node_port});
        }
    }
    netplan_write_entry(&p->plan, &(struct netplan_entry){.kind = NETPLAN_REPLACED,
                                                          .port = (uint16_t)drain_s,
                                                          .targets = buf_bytes(&p->targets)});
}

/* A report has the first port before the instance starts. */
static void plan_reported_callee(struct network_plan_builder *p,
                                 const struct reported_instance *instance)
{
    const uint32_t address =
        network_plan_is_this_machine(p, instance->address) ? 0 : instance->address;
    struct bytes ports = instance->report.ports;
    char host[NODE_HOST_PORT_MAX];
    uint16_t first = 0;
    if (text_parse_host_port(instance->report.address, host, sizeof(host), &first) == ERR_OK) {
        network_plan_callee(p, address, first);
    }
    for (struct bytes text; text_next_item(&ports, &text);) {
        struct manifest_port port;
        if (!manifest_parse_port(text, &port)) {
            continue;
        }
        if (port.node_port != 0) {
            network_plan_callee(p, address, port.node_port);
        } else {
            separation_write_callee(&p->separation, &p->plan, p->member,
                                    (struct netplan_endpoint){address, port.number},
                                    network_protocol(port.is_udp));
            network_plan_remote_callee(p, (uint8_t)instance->row->instance.node, port.number,
                                       port.is_udp);
        }
    }
    if (instance->slot != 0) {
        network_plan_callee(
            p, netplan_overlay_range((uint8_t)instance->row->instance.node) | instance->slot, 0);
    }
}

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
        !(is_container || is_replaced || p->separation.is_filtered)) {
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
    const struct reported_instance instance = {
        .row = row,
        .report = reported.report,
        .address = host.len > 0 ? supervisor_resolve_ipv4(p->supervisor, host)
                                : p->overlay_links[(uint8_t)row->instance.node].address,
        .slot = is_container ? (uint16_t)slot : 0};
    if (walk->loaded != 0 && is_container) {
        plan_container_address(walk, &instance);
    }
    if (walk->loaded != 0 && !is_own && instance.address != 0) {
        plan_reported_callee(p, &instance);
    }
    if (walk->loaded != 0 && is_replaced) {
        plan_replaced_instance(p, &instance);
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
        return "the server was not started as root, or nftables is not installed";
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

enum err supervisor_list_network_problems(struct problem_source *source, struct problem_list *found)
{
    const struct supervisor_network *network =
        CONTAINER_OF(source, struct supervisor_network, problem_source);
    if (network->has_separated_services) {
        add_unfiltered_instance_problem(network->supervisor, found);
    }
    MAP_FOREACH (node, &network->supervisor->instances) {
        const struct supervised_instance *it =
            CONTAINER_OF(node, struct supervised_instance, by_key);
        if (it->memo.mapped_count > 0 && it->manifest.sidecar_of.len == 0 &&
            network_has_slot(network->foreign_slots, it->memo.mapped[0].node_port)) {
            problem_add(found, &(struct problem){.code = PROBLEM_ADDRESS_CONFLICT,
                                                 .subject = bytes_of_str(it->key.name),
                                                 .part = it->id});
        }
    }
    return ERR_OK;
}
