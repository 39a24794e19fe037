/* Describes the deployed services, their backends and the other nodes to the planner. See
 * supervisor_network.h. */
#include "level/level.h"
#include "manifest/manifest_container.h"
#include "manifest/manifest_network.h"
#include "manifest/manifest_project.h"
#include "mem/mem.h"
#include "member/member.h"
#include "node/node_ext.h"
#include "setting/setting.h"
#include "shim/spawner.h"
#include "supervisor/supervisor_network.h"
#include "text/text.h"
#include "text/url.h"

#include <limits.h>
#include <pwd.h>
#include <unistd.h>

uint32_t supervisor_ipv4_of(const struct net_addr *addr)
{
    return addr->sa.any.sa_family == AF_INET ? ntohl(addr->sa.v4.sin_addr.s_addr) : 0;
}

struct planner_release network_plan_release_of(const struct manifest *m)
{
    return (struct planner_release){.name = m->name,
                                    .short_name = m->short_name,
                                    .project = m->project,
                                    .is_isolated = m->isolated,
                                    .aliases = m->aliases,
                                    .project_names = m->project_names,
                                    .needs = m->needs,
                                    .is_private = m->isolated && manifest_is_second_edition(m)};
}

struct planner_ports network_plan_parse_ports(struct network_plan_builder *p, struct bytes text,
                                              uint8_t separator)
{
    buf_clear(&p->ports);
    while (text.len > 0) {
        const size_t len = bytes_find(text, separator);
        struct manifest_port parsed;
        if (manifest_parse_port(bytes_of(text.data, len), &parsed)) {
            const struct planner_port port = {parsed.number, parsed.node_port, parsed.is_udp};
            CHECK_OK(buf_append(&p->ports, bytes_of(&port, sizeof(port))));
        }
        text = bytes_from(text, min_u64(len + 1, text.len));
    }
    return (struct planner_ports){(const void *)p->ports.data,
                                  p->ports.len / sizeof(struct planner_port)};
}

/* ---- the instances of a service -------------------------------------------------------------- */

static enum err add_backend(void *context, const struct backend_instance *instance)
{
    struct network_plan_builder *p = context;
    const bool is_container = instance->ports.len > 0;
    const uint32_t number = p->manifest.port != 0 ? p->manifest.port : MANIFEST_DEFAULT_PORT;
    const struct planner_port of_process = {(uint16_t)number, instance->port, false};
    const uint8_t node = (uint8_t)instance->node;
    const struct planner_instance backend = {
        .node = node,
        .at = {instance->host.len > 0 ? supervisor_resolve_ipv4(p->supervisor, instance->host)
                                      : p->planner.overlay_links[node].address,
               instance->port},
        .slot = is_container ? instance->port : 0,
        .ports = is_container ? network_plan_parse_ports(p, instance->ports, ',')
                              : (struct planner_ports){&of_process, 1}};
    if (backend.at.address == 0) {
        p->supervisor->network->has_unknown_address |= instance->host.len > 0;
        return ERR_OK;
    }
    planner_add_backend(&p->planner, &backend);
    return ERR_OK;
}

static enum err find_backends(struct network_plan_builder *p, struct bytes name, bool is_by_name)
{
    planner_clear_backends(&p->planner);
    return backends_choose(&(struct backend_query){.fleet = p->txn,
                                                   .catalog = p->catalog,
                                                   .service = name,
                                                   .is_in_project = p->manifest.project.len > 0,
                                                   .is_by_name = is_by_name,
                                                   .is_lost = p->supervisor->network->is_lost,
                                                   .perimeter = p->supervisor->network->perimeter,
                                                   .visit = add_backend,
                                                   .context = p});
}

static enum err read_network_labels(void *context, const struct fleet_row *row)
{
    struct network_plan_builder *p = context;
    const struct bytes prefix = BYTES_LITERAL(NETWORK_OVERLAY_LABEL "=");
    struct bytes labels = row->node.labels;
    for (struct bytes label; row->number <= NODE_ID_MAX && text_next_item(&labels, &label);) {
        const size_t colon = bytes_find(label, ':');
        uint64_t port = 0;
        if (bytes_has_prefix(label, BYTES_LITERAL(NETWORK_LISTENERS_LABEL))) {
            p->listeners[row->number] = bytes_from(label, strlen(NETWORK_LISTENERS_LABEL));
        }
        if (bytes_has_prefix(label, prefix) && colon < label.len &&
            text_parse_u64(bytes_from(label, colon + 1), &port) == ERR_OK) {
            const uint32_t address = supervisor_resolve_ipv4(
                p->supervisor, bytes_from(bytes_of(label.data, colon), prefix.len));
            p->planner.overlay_links[row->number] =
                (struct netplan_endpoint){address, (uint16_t)port};
            p->supervisor->network->has_unknown_address |= address == 0;
        }
    }
    if (row->number <= NODE_ID_MAX) {
        network_plan_node_addresses(p, (uint8_t)row->number);
    }
    return ERR_OK;
}

/* ---- services -------------------------------------------------------------------------------- */

bool network_plan_load_release(struct network_plan_builder *p, struct bytes name, uint32_t number)
{
    struct fleet_row row;
    const char *why = NULL;
    arena_reset(&p->arena);
    return number != 0 && fleet_get_row(p->txn, FLEET_RELEASE, name, number, &row) == ERR_OK &&
           manifest_load(row.release.manifest, &p->arena, &p->manifest, &why) == ERR_OK;
}

/* Like network_plan_load_release, but also returns false for a job. */
static bool load_release_manifest(struct network_plan_builder *p, struct bytes name,
                                  uint32_t number)
{
    return network_plan_load_release(p, name, number) && !p->manifest.job.given;
}

/* The newest release says what the service speaks, and whether it scales to zero. */
static void select_service(struct network_plan_builder *p, struct bytes name,
                           const struct fleet_rollout_state *d)
{
    planner_select_service(&p->planner, name);
    if (p->planner.is_fifth_level &&
        load_release_manifest(p, name, d->candidate != 0 ? d->candidate : d->stable)) {
        const uint64_t hold_s = min_u64(p->manifest.scale.hold / CLK_S(1), NETPLAN_HOLD_S_MAX);
        p->planner.call_flags =
            (uint16_t)((manifest_declares_http(&p->manifest) ? NETPLAN_HTTP : 0U) |
                       (p->manifest.scale.min == 0 ? NETPLAN_WAKES | hold_s << NETPLAN_HOLD_SHIFT
                                                   : 0));
    }
}

static enum err plan_published_ports(struct network_plan_builder *p, struct bytes name,
                                     uint32_t release)
{
    if (!load_release_manifest(p, name, release) || p->manifest.publish.count == 0) {
        return ERR_OK;
    }
    TRY(find_backends(p, name, false));
    for (uint32_t i = 0; i < p->manifest.publish.count; i++) {
        struct manifest_port port;
        if (!manifest_parse_port(p->manifest.publish.at[i].name, &port)) {
            continue;
        }
        const struct planner_published_port published = {
            .release = release,
            .address = p->supervisor->cfg.publish_address,
            .port = {port.number, port.node_port != 0 ? port.node_port : port.number, port.is_udp},
            .is_loopback = manifest_is_loopback_port(&p->manifest, port),
            .proxy_version = manifest_proxy_protocol_version(&p->manifest, port.number)};
        if (planner_publish_port(&p->planner, &published)) {
            CHECK_OK(buf_printf(p->published, "%s%u/%s", p->published->len > 0 ? "+" : "",
                                published.port.node_port, port.is_udp ? "udp" : "tcp"));
        }
    }
    return ERR_OK;
}

struct serving_releases {
    uint32_t candidate;
    bool has_candidate;
    bool has_other;
};

static enum err note_serving_release(void *context, const struct fleet_row *row)
{
    struct serving_releases *serving = context;
    if (row->instance.role == FLEET_SERVER && row->instance.desired == FLEET_SERVING) {
        *(row->instance.release == serving->candidate ? &serving->has_candidate
                                                      : &serving->has_other) = true;
    }
    return ERR_OK;
}

/* A candidate's ports open when it serves. Where both releases have a port, the stable release
 * decides for as long as it serves too. */
static enum err plan_all_published_ports(struct network_plan_builder *p,
                                         const struct fleet_row *row)
{
    const struct fleet_rollout_state *d = &row->deployment;
    struct serving_releases serving = {.candidate = d->candidate};
    if (d->candidate != 0) {
        TRY(fleet_each_row(p->txn, FLEET_INSTANCE, row->name, note_serving_release, &serving));
    }
    const uint32_t candidate = serving.has_candidate || d->stable == 0 ? d->candidate : 0;
    TRY(plan_published_ports(p, row->name, serving.has_other ? d->stable : candidate));
    return plan_published_ports(p, row->name, serving.has_other ? candidate : d->stable);
}

static void plan_release_names(struct network_plan_builder *p)
{
    const struct planner_release release = network_plan_release_of(&p->manifest);
    const bool is_container = manifest_is_container(&p->manifest);
    const uint32_t port =
        p->manifest.port != 0 || is_container ? p->manifest.port : MANIFEST_DEFAULT_PORT;
    planner_add_names(&p->planner, &release, (uint16_t)port, is_container);
}

/* The stable release decides about ports, or else the first candidate. */
static uint32_t deciding_release(const struct fleet_rollout_state *deployment)
{
    return deployment->stable != 0 ? deployment->stable : deployment->candidate;
}

/* The aliases of both the stable release and the candidate count. */
static enum err plan_service_names(struct network_plan_builder *p, const struct fleet_row *row)
{
    const struct fleet_rollout_state *d = &row->deployment;
    if (!load_release_manifest(p, row->name, deciding_release(d))) {
        return ERR_OK;
    }
    TRY(find_backends(p, row->name, true));
    plan_release_names(p);
    if (d->stable != 0 && load_release_manifest(p, row->name, d->candidate)) {
        plan_release_names(p);
    }
    return ERR_OK;
}

static enum err plan_service(void *context, const struct fleet_row *row)
{
    struct network_plan_builder *p = context;
    const size_t before = p->planner.plan.to->len;
    select_service(p, row->name, &row->deployment);
    TRY(plan_all_published_ports(p, row));
    TRY(p->planner.has_callers_by_name ? plan_service_names(p, row) : ERR_OK);
    const bool has_callers = p->planner.plan.to->len > before || p->planner.has_callers_by_name ||
                             p->planner.is_filtered || p->supervisor->network->stable_ports.len > 0;
    return p->planner.is_fifth_level && has_callers ? network_plan_instances_of(p, row) : ERR_OK;
}

/* ---- stable ports ---------------------------------------------------------------------------- */

struct stable_port_name {
    struct bytes service;
    struct bytes caller; /* empty if all callers share the port */
    bool is_url;
};

static struct stable_port_name parse_stable_port_name(const struct service_relay_port *link)
{
    const struct manifest_text_pair first =
        manifest_split_at_separator(bytes_of_str(link->name), ' ');
    const struct manifest_text_pair second = manifest_split_at_separator(first.second, ' ');
    return (struct stable_port_name){first.first, second.first, second.second.len > 0};
}

static bool is_deployed(struct network_plan_builder *p, struct bytes service)
{
    struct fleet_row row;
    return !p->supervisor->removal.is_removed &&
           fleet_get_row(p->txn, FLEET_DEPLOYMENT, service, 0, &row) == ERR_OK;
}

static bool is_port_of_node(const struct service_relay_port *link)
{
    return bytes_has_prefix(bytes_of_str(link->name), BYTES_LITERAL(PERIMETER_OWN_PREFIX));
}

/* A port outlasts its caller's instances, so that the next instance gets the same number. */
static void mark_lasting_stable_ports(struct network_plan_builder *p)
{
    const struct buf *links = &p->supervisor->network->stable_ports;
    for (size_t at = 0; at < links->len; at += sizeof(struct service_relay_port)) {
        struct service_relay_port *link = (void *)(links->data + at);
        const struct stable_port_name name = parse_stable_port_name(link);
        link->is_used =
            is_port_of_node(link) ||
            (is_deployed(p, name.service) && (name.caller.len == 0 || is_deployed(p, name.caller)));
    }
}

static enum err plan_stable_port(struct network_plan_builder *p,
                                 const struct service_relay_port *link)
{
    const struct stable_port_name name = parse_stable_port_name(link);
    struct bytes text = bytes_of_str(link->name);
    struct fleet_row row;
    text.len -= name.is_url ? strlen(NETWORK_URL_SUFFIX) : 0;
    if (fleet_get_row(p->txn, FLEET_DEPLOYMENT, name.service, 0, &row) != ERR_OK) {
        row.deployment = (struct fleet_rollout_state){0};
    }
    select_service(p, name.service, &row.deployment);
    if (!load_release_manifest(p, name.service, deciding_release(&row.deployment))) {
        p->manifest.project.len = 0;
    }
    TRY(find_backends(p, name.service, false));
    planner_add_stable_port(&p->planner, text, link->port.number, name.is_url);
    return ERR_OK;
}

static enum err plan_stable_ports(struct network_plan_builder *p)
{
    const struct buf *links = &p->supervisor->network->stable_ports;
    supervisor_stable_ports_prune(p->supervisor);
    for (size_t at = 0; at < links->len; at += sizeof(struct service_relay_port)) {
        const struct service_relay_port *link = (const void *)(links->data + at);
        TRY(is_port_of_node(link) ? ERR_OK : plan_stable_port(p, link));
    }
    return ERR_OK;
}

/* ---- other nodes ----------------------------------------------------------------------------- */

bool supervisor_is_node_silent(const struct supervisor *s, raft_node_id node)
{
    return member_path_silence_ms(&perimeter_path_to(s->network->perimeter, node)->history,
                                  node_peer_silence_ms(s->controller.node, node)) >=
           s->network->lost_ms / 3 * 2;
}

static enum err plan_remote_node(void *context, const struct member *member)
{
    struct network_plan_builder *p = context;
    struct supervisor *s = p->supervisor;
    const struct bytes peer_host = text_host_of(member->peer_address);
    struct bytes digits = member->peer_address;
    uint64_t port = 0;
    while (bytes_find(digits, ':') < digits.len) {
        digits = bytes_from(digits, bytes_find(digits, ':') + 1);
    }
    if (member->node > NODE_ID_MAX || member->node == node_config(s->controller.node)->id ||
        text_parse_u64(digits, &port) != ERR_OK) {
        return ERR_OK;
    }
    const bool is_silent = supervisor_is_node_silent(s, member->node);
    struct netplan_node entry = {.id = (uint16_t)member->node,
                                 .address = supervisor_resolve_ipv4(s, member_host(member)),
                                 .is_silent = is_silent,
                                 .probe = {supervisor_resolve_ipv4(s, peer_host), (uint16_t)port}};
    if (entry.address == 0 || planner_is_this_machine(&p->planner, entry.address)) {
        return ERR_OK;
    }
    s->network->is_remote[member->node] = true;
    s->network->is_silent[member->node] = is_silent;
    const struct perimeter_path *path = perimeter_path_to(s->network->perimeter, member->node);
    if (is_silent && path->history.path == MEMBER_PATH_BROKEN && path->service.len > 0) {
        entry.probe.port = net_addr_port(&path->service);
    }
    planner_add_node(&p->planner, entry);
    return ERR_OK;
}

static enum err plan_remote_nodes(struct network_plan_builder *p)
{
    struct supervisor_network *network = p->supervisor->network;
    memset(network->is_remote, 0, sizeof(network->is_remote));
    if (p->planner.plan.to->len == 0) {
        return ERR_OK;
    }
    TRY(setting_u64(p->txn, SETTING_FLEET_LOST_MS, &network->lost_ms));
    return member_each(p->txn, plan_remote_node, p);
}

/* ---- the whole plan -------------------------------------------------------------------------- */

/* Lists the users of --run-as for the tunnel and for private containers, as callers without a
 * name. The list does not follow the instances, because the removal of a routing rule interrupts
 * all service traffic. */
static void plan_run_as_users(struct network_plan_builder *p)
{
    struct bytes users = bytes_of_str(p->supervisor->deps.spawner->users);
    const bool is_needed = (p->planner.is_fifth_level && p->planner.has_callers_by_name) ||
                           netplan_has_kind(buf_bytes(p->planner.plan.to), NETPLAN_TUNNEL);
    for (struct bytes user; text_next_item(&users, &user);) {
        char name[LOGIN_NAME_MAX];
        char texts[4096];
        struct passwd entry;
        struct passwd *found = NULL;
        if (is_needed && bytes_to_cstr(user, name, sizeof(name)) == ERR_OK &&
            getpwnam_r(name, &entry, texts, sizeof(texts), &found) == 0 && found != NULL &&
            found->pw_uid != geteuid()) {
            netplan_write_entry(
                &p->planner.plan,
                &(struct netplan_entry){NETPLAN_CALLER, .caller = {.user = found->pw_uid}});
        }
    }
}

/* A router that has rejected the perimeter's entries does not get them again. */
static enum err plan_perimeter(struct network_plan_builder *p)
{
    const struct supervisor *s = p->supervisor;
    const size_t before = p->planner.plan.to->len;
    TRY(perimeter_write_plan(s->network->perimeter, p->txn, s->removal.is_removed,
                             &p->planner.plan));
    s->network->has_perimeter = p->planner.plan.to->len > before;
    plan_run_as_users(p);
    if (s->network->has_older_router) {
        p->planner.plan.to->len = before;
    } else if (s->network->has_perimeter || (p->planner.is_fifth_level && before > 0)) {
        netplan_write_entry(
            &p->planner.plan,
            &(struct netplan_entry){NETPLAN_PORT_RANGE, .port_range = p->planner.range});
    }
    return ERR_OK;
}

static enum err start_planner(struct network_plan_builder *p, uint32_t level)
{
    const struct supervisor *s = p->supervisor;
    p->planner.node = (uint8_t)node_config(s->controller.node)->id;
    p->planner.listen_address = supervisor_ipv4_of(&s->host);
    p->planner.range = (struct netplan_port_range){s->cfg.port_first, s->cfg.port_last, 0};
    if (level >= LEVEL_FIFTH) {
        TRY(service_identity_list_members(p->txn, &p->members, &p->planner.members));
    }
    planner_init(&p->planner);
    s->network->has_separated_services = p->planner.has_separated_members;
    return ERR_OK;
}

static enum err build_network_plan_in_txn(void *context, struct table_txn *txn)
{
    struct network_plan_builder *p = context;
    struct supervisor *s = p->supervisor;
    struct supervisor_network *network = s->network;
    uint64_t index = 0;
    uint32_t level = 0;
    TRY(table_applied(txn, &index));
    if (index < network->index) {
        return ERR_INCOMPLETE;
    }
    TRY(level_read_active(txn, &level));
    p->txn = txn;
    p->planner.is_fifth_level = level >= LEVEL_FIFTH && !network->has_older_router;
    p->planner.omits_internal = network->rejects_internal;
    network->has_unknown_address = false;
    TRY(supervisor_scan_listeners_at_start(s, txn));
    TRY(start_planner(p, level));
    mark_lasting_stable_ports(p);
    network_plan_own_instances(p);
    const bool guards_overlay =
        p->planner.is_fifth_level && perimeter_is_required(network->perimeter) &&
        supervisor_stable_port_find(s, BYTES_LITERAL(NETWORK_OVERLAY_LABEL)) != NULL;
    if (p->planner.has_callers_by_name || p->planner.is_filtered || guards_overlay) {
        p->planner.own_address = supervisor_resolve_ipv4(s, bytes_of_str(s->advertised_host));
        TRY(fleet_each_row(txn, FLEET_NODE, bytes_of(NULL, 0), read_network_labels, p));
    }
    if (!s->removal.is_removed) {
        TRY(fleet_each_row(txn, FLEET_DEPLOYMENT, bytes_of(NULL, 0), plan_service, p));
    }
    TRY(plan_stable_ports(p));
    network_plan_listeners(p);
    TRY(plan_remote_nodes(p));
    const bool needs_link = planner_needs_overlay_link(
        &p->planner, memchr(network->is_remote, true, sizeof(network->is_remote)) != NULL);
    planner_add_overlay(&p->planner,
                        needs_link ? supervisor_keep_port(s, NETWORK_OVERLAY_LABEL, NULL) : 0);
    network->has_sleeping_service = p->planner.has_sleeping_service;
    memcpy(network->foreign_slots, p->planner.foreign_slots, sizeof(network->foreign_slots));
    TRY(plan_perimeter(p));
    return p->planner.plan.err == ERR_OK ? ERR_OK : ERR_TOO_LARGE;
}

static enum err on_catalog_txn_for_network_plan(void *context, struct table_txn *catalog)
{
    struct network_plan_builder *p = context;
    p->catalog = catalog;
    return node_peek(p->supervisor->controller.edge, 0, build_network_plan_in_txn, p);
}

enum err supervisor_build_network_plan(struct supervisor *s, struct buf *to, struct buf *published)
{
    /* Until the rows have been read, the running router has a better plan. */
    if (s->instances.count > 0 &&
        (s->rows.all || (s->trust == LIFECYCLE_UNCONFIRMED && !s->removal.is_removed))) {
        return ERR_INCOMPLETE;
    }
    struct network_plan_builder *p = mem_alloc_sparse(sizeof(*p));
    p->supervisor = s;
    p->planner.plan = writer_of(to);
    p->published = published;
    manifest_arena_init(&p->arena);
    arena_init(&p->members, 4096, SIZE_MAX);
    buf_init(&p->ports, SIZE_MAX);
    const enum err err =
        node_peek(s->controller.edge, CATALOG_GROUP, on_catalog_txn_for_network_plan, p);
    buf_done(&p->ports);
    arena_done(&p->arena);
    planner_done(&p->planner);
    arena_done(&p->members);
    mem_free(p);
    return err;
}
