/* Resolves conflicts between the ports of listeners, and probes the ports before startup. */
#include "cluster_server/listeners.h"

#include "check/check.h"
#include "ports/ports.h"

#include <stdio.h>
#include <string.h>

static bool is_plan_flag_set(void *plan, size_t offset)
{
    return offset != 0 && *(const bool *)subsystem_member(plan, offset);
}

struct configured_listener listeners_resolve_spec(struct subsystem_spec_ref row, void *plans)
{
    const struct listener_spec *it = row.row;
    void *plan = subsystem_member(plans, row.of->plan);
    return (struct configured_listener){
        it, plan, subsystem_member(plan, it->addr), is_plan_flag_set(plan, it->unnamed),
        (it->traits & LISTENER_TLS) != 0 || is_plan_flag_set(plan, it->has_tls)};
}

enum err listeners_resolve_conflicts(struct planner *p)
{
    struct subsystem_merge rows;
    subsystem_rank(p->subsystems, SUBSYSTEM_LISTENERS, &rows);
    for (size_t i = 0; i < rows.count; i++) {
        const struct configured_listener it = listeners_resolve_spec(rows.at[i], p->plans);
        bool yields = it.unnamed && (it.row->traits & LISTENER_YIELDS) != 0;
        for (size_t k = 0; k < i && it.addr->len > 0; k++) {
            const struct configured_listener other = listeners_resolve_spec(rows.at[k], p->plans);
            if (yields && other.addr->len > 0 &&
                net_addr_port(other.addr) == net_addr_port(it.addr)) {
                it.addr->len = 0;
            } else if (net_addr_eq(it.addr, other.addr)) {
                return PLANNER_REJECT(p, "--%s and --%s need different addresses", other.row->name,
                                      it.row->name);
            }
        }
        if (it.addr->len > 0 && it.row->published != 0) {
            (void)net_addr_format(it.addr, subsystem_member(&p->cluster->node, it.row->published));
        }
    }
    return ERR_OK;
}

static enum err probe_listener(const struct configured_listener *it, struct node_cfg *node,
                               struct err_note *note)
{
    char addr[NET_ADDR_TEXT_MAX];
    const struct listener_spec *row = it->row;
    if (it->addr->len == 0 || (row->traits & LISTENER_UNPROBED) != 0) {
        return ERR_OK;
    }
    enum err err = (row->traits & LISTENER_UDP) != 0 ? ports_probe_both(it->addr, note)
                                                     : ports_probe(it->addr, note);
    (void)net_addr_format(it->addr, addr);
    if (err == ERR_OK) {
        return ERR_OK;
    }
    if (err != ERR_IN_USE || !it->unnamed) {
        return err_note_wrap(note, err, "--%s %s", row->name, addr);
    }
    log_event(LOG_DOOR_LEFT_OUT, "door=%s addr=%s detail=%s", row->name, addr, note->text);
    CHECK(node->left_out_count < NODE_FRONTENDS_MAX);
    struct node_listener_address *out = &node->left_out[node->left_out_count++];
    out->name = row->name;
    (void)snprintf(out->addr, sizeof(out->addr), "%s", addr);
    it->addr->len = 0;
    if (row->published != 0) {
        *(char *)subsystem_member(node, row->published) = '\0';
    }
    return ERR_OK;
}

static enum err probe_or_replace_peer_port(struct validated_cluster_settings *plan,
                                           struct err_note *note)
{
    struct node_cfg *node = &plan->node;
    struct net_addr addr;
    CHECK_OK(node_peer_listen(node, &addr));
    enum err err = ports_probe(&addr, note);
    if (err == ERR_OK) {
        return ERR_OK;
    }
    if (err != ERR_IN_USE || !plan->peer_unnamed) {
        return err_note_wrap(note, err, "--peer-listen %s", node->peer_addr);
    }
    char before[NODE_ADDR_MAX];
    memcpy(before, node->peer_addr, sizeof(before));
    err = net_addr_make(BYTES_LITERAL("127.0.0.1"), 0, &addr);
    CHECK(err == ERR_OK);
    struct err_note why = *note;
    TRY(net_settle(&addr, note));
    (void)net_addr_format(&addr, node->peer_addr);
    /* peers[0] is this node's own entry */
    memcpy(node->peers[0].peer_addr, node->peer_addr, sizeof(node->peer_addr));
    log_event(LOG_DOOR_LEFT_OUT, "door=peers addr=%s instead=%s detail=%s", before, node->peer_addr,
              why.text);
    return ERR_OK;
}

enum err listeners_probe(const struct subsystem_entry *subsystems, void *plans,
                         struct validated_cluster_settings *cluster, struct err_note *note)
{
    struct subsystem_merge rows;
    subsystem_merge_tables(subsystems, SUBSYSTEM_LISTENERS, &rows);
    for (size_t i = 0; i < rows.count; i++) {
        const struct configured_listener it = listeners_resolve_spec(rows.at[i], plans);
        TRY(probe_listener(&it, &cluster->node, note));
        if (it.row->probed != NULL) {
            it.row->probed(it.plan, &cluster->node);
        }
    }
    return probe_or_replace_peer_port(cluster, note);
}

uint32_t listeners_count_inherited_sockets(const struct subsystem_entry *subsystems, void *plans)
{
    struct subsystem_merge rows;
    uint32_t count = 0;
    subsystem_merge_tables(subsystems, SUBSYSTEM_LISTENERS, &rows);
    for (size_t i = 0; i < rows.count && count == 0; i++) {
        const struct configured_listener it = listeners_resolve_spec(rows.at[i], plans);
        count = (it.row->traits & LISTENER_PER_EDGE) != 0 ? net_handed(it.addr) : 0;
    }
    return count;
}

void listeners_log(const char *name, const struct net_addr *addr)
{
    char text[NET_ADDR_TEXT_MAX];
    if (addr->len > 0) {
        log_event(LOG_DOOR_LISTENING, "door=%s addr=%s", name, net_addr_format(addr, text));
    }
}
