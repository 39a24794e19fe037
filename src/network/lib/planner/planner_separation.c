/* Decides which services the instances of one node may call (ADR 0177). A caller may call a
 * separated service only if its `needs` names the service, and the service is offered to its
 * project. */
#include "planner/planner_priv.h"

struct caller {
    struct access_member member;
    struct planner_release release;
    struct netplan_endpoint origin; /* as a target of NETPLAN_CALLEE_GROUP; 0 if not filtered */
};

bool planner_has_separated_members(struct access_members members)
{
    bool has_two_projects = false;
    bool has_isolated_member = false;
    for (size_t i = 0; i < members.count; i++) {
        has_isolated_member |= members.at[i].is_isolated;
        has_two_projects |= !bytes_eq(members.at[i].project, members.at[0].project);
    }
    return has_isolated_member && has_two_projects;
}

/* ---- callers --------------------------------------------------------------------------------- */

static const struct caller *caller_at(const struct planner *p, size_t offset)
{
    return (const void *)(p->callers.data + offset);
}

static bool is_filtered_caller(const struct caller *caller)
{
    return caller->origin.address != 0 || caller->origin.port != 0;
}

void planner_add_caller(struct planner *p, const struct planner_release *release, uint32_t user,
                        uint16_t slot)
{
    const struct access_member *member = access_find_member(p->members, release->name);
    struct caller caller = {.release = *release, .origin = {slot == 0 ? user : 0, slot}};
    caller.member = member != NULL ? *member : (struct access_member){.project = release->project};
    caller.member.is_isolated |= release->is_isolated;
    CHECK_OK(buf_append(&p->callers, bytes_of(&caller, sizeof(caller))));
    if ((p->has_separated_members || release->is_internal) && is_filtered_caller(&caller)) {
        p->is_filtered = true;
        ADD_ENTRY(p, NETPLAN_FILTERED_CALLER,
                  .filtered_caller = {caller.origin.address, slot, caller.member.is_isolated});
    }
    if (release->is_internal && slot != 0 && !p->omits_internal) {
        ADD_ENTRY(p, NETPLAN_INTERNAL, .internal = {.slot = slot});
    }
}

void planner_add_internal_listener(struct planner *p, uint16_t slot,
                                   struct netplan_endpoint listener)
{
    listener.address = netplan_is_loopback(listener.address) ? NETPLAN_GATEWAY : listener.address;
    if (slot != 0 && listener.address != 0 && !p->omits_internal) {
        ADD_ENTRY(p, NETPLAN_INTERNAL, .internal = {slot, listener});
    }
}

bool planner_allows_need(const struct planner *p, struct bytes caller)
{
    const struct access_member *from = access_find_member(p->members, caller);
    return !access_are_separated(from, p->member) ||
           (from != NULL && p->member != NULL && access_is_offered(p->member, from->project));
}

/* True if the caller may call the callee, although one of them is isolated. */
static bool is_admitted(const struct caller *caller, const struct access_member *callee)
{
    if (!access_are_separated(&caller->member, callee)) {
        return callee != NULL && (callee->is_isolated || caller->member.is_isolated);
    }
    const struct shape_list needs = caller->release.needs;
    for (uint32_t i = 0; callee != NULL && i < needs.count; i++) {
        if (bytes_eq_nocase(needs.at[i].name, callee->name)) {
            return access_is_offered(callee, caller->member.project);
        }
    }
    return false;
}

/* ---- callees --------------------------------------------------------------------------------- */

static bool have_same_callers(const struct access_member *a, const struct access_member *b)
{
    return a->offered_to.len == 0 && b->offered_to.len == 0 && a->is_isolated == b->is_isolated &&
           bytes_eq(a->project, b->project);
}

static void write_group(struct planner *p, uint32_t group)
{
    struct writer targets = writer_of_cleared_buf(&p->targets);
    for (size_t at = 0; at < p->callers.len; at += sizeof(struct caller)) {
        const struct caller *caller = caller_at(p, at);
        if (is_filtered_caller(caller) && is_admitted(caller, p->member)) {
            netplan_write_target(&targets, caller->origin);
        }
    }
    ADD_ENTRY(p, NETPLAN_CALLEE_GROUP,
              .callee_group = {group, planner_is_isolated(p), buf_bytes(&p->targets)});
}

static uint32_t find_or_write_group(struct planner *p)
{
    const struct access_member *callee = p->member;
    const struct access_members members = p->members;
    const size_t index = callee != NULL ? (size_t)(callee - members.at) : members.count;
    uint32_t *group = &p->groups[index];
    for (size_t i = 0; callee != NULL && *group == 0 && i < members.count; i++) {
        *group = have_same_callers(callee, &members.at[i]) ? p->groups[i] : 0;
    }
    if (*group == 0) {
        *group = (uint32_t)index + 1;
        write_group(p, *group);
    }
    return *group;
}

void planner_add_callee(struct planner *p, struct netplan_endpoint at, uint8_t protocol)
{
    if (p->is_filtered) {
        ADD_ENTRY(p, NETPLAN_CALLEE, .callee = {at, protocol, find_or_write_group(p)});
    }
}

void planner_add_name_for_callers(struct planner *p, struct netplan_project_name name)
{
    uint8_t written[(UINT16_MAX + 1) / 8] = {0}; /* one bit for each project */
    for (size_t at = 0; at < p->callers.len; at += sizeof(struct caller)) {
        const struct caller *caller = caller_at(p, at);
        if (!is_admitted(caller, p->member)) {
            continue;
        }
        name.project = planner_project_number(p, caller->release.project);
        if ((name.project != 0 || caller->release.project.len == 0) &&
            !planner_has_slot(written, name.project)) {
            written[name.project / 8] |= (uint8_t)(1U << name.project % 8);
            ADD_ENTRY(p, NETPLAN_PROJECT_NAME, .project_name = name);
        }
    }
}
