/* Decides which services the instances of one node may call. See service_separation.h. */
#include "service_names/service_separation.h"

#include "mem/mem.h"

struct caller {
    struct access_member member;
    const struct manifest *manifest;
    struct netplan_endpoint origin; /* as a target of NETPLAN_CALLEE_GROUP; 0 if not filtered */
};

void separation_init(struct separation *separation, struct access_members members)
{
    bool has_two_projects = false;
    *separation = (struct separation){
        .members = members, .groups = mem_alloc_array(members.count + 1, sizeof(uint32_t))};
    buf_init(&separation->callers, SIZE_MAX);
    for (size_t i = 0; i < members.count; i++) {
        separation->has_isolated_member |= members.at[i].is_isolated;
        has_two_projects |= !bytes_eq(members.at[i].project, members.at[0].project);
    }
    separation->has_separated_members = separation->has_isolated_member && has_two_projects;
}

void separation_done(struct separation *separation)
{
    buf_done(&separation->callers);
    mem_free(separation->groups);
}

/* ---- callers --------------------------------------------------------------------------------- */

static const struct caller *caller_at(const struct separation *separation, size_t offset)
{
    return (const void *)(separation->callers.data + offset);
}

static bool is_filtered_caller(const struct caller *caller)
{
    return caller->origin.address != 0 || caller->origin.port != 0;
}

void separation_add_caller(struct separation *separation, struct writer *w,
                           const struct manifest *manifest, uint32_t user, uint16_t slot)
{
    const struct access_member *member = access_find_member(separation->members, manifest->name);
    struct caller caller = {.manifest = manifest, .origin = {slot == 0 ? user : 0, slot}};
    caller.member = member != NULL ? *member : (struct access_member){.project = manifest->project};
    caller.member.is_isolated |= manifest->isolated;
    CHECK_OK(buf_append(&separation->callers, bytes_of(&caller, sizeof(caller))));
    if (separation->has_separated_members && is_filtered_caller(&caller)) {
        separation->is_filtered = true;
        netplan_write_entry(
            w, &(struct netplan_entry){.kind = NETPLAN_FILTERED_CALLER,
                                       .address = caller.origin.address,
                                       .port = caller.member.is_isolated ? NETPLAN_ISOLATED : 0,
                                       .slot = slot});
    }
}

static bool allows_need(const struct access_member *caller, const struct access_member *callee)
{
    return !access_are_separated(caller, callee) ||
           (caller != NULL && callee != NULL && access_is_offered(callee, caller->project));
}

bool separation_allows_need(const struct separation *separation, struct bytes caller,
                            struct bytes callee)
{
    return allows_need(access_find_member(separation->members, caller),
                       access_find_member(separation->members, callee));
}

/* True if the caller may call the callee, although one of them is isolated. */
static bool is_admitted(const struct caller *caller, const struct access_member *callee)
{
    if (!access_are_separated(&caller->member, callee)) {
        return callee != NULL && (callee->is_isolated || caller->member.is_isolated);
    }
    const struct shape_list needs = caller->manifest->needs;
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

static void write_group(const struct separation *separation, struct writer *w,
                        const struct access_member *callee, uint32_t group)
{
    struct buf admitted;
    buf_init(&admitted, SIZE_MAX);
    struct writer targets = writer_of(&admitted);
    for (size_t at = 0; at < separation->callers.len; at += sizeof(struct caller)) {
        const struct caller *caller = caller_at(separation, at);
        if (is_filtered_caller(caller) && is_admitted(caller, callee)) {
            netplan_write_target(&targets, caller->origin);
        }
    }
    netplan_write_entry(w, &(struct netplan_entry){
                               .kind = NETPLAN_CALLEE_GROUP,
                               .address = group,
                               .port = callee != NULL && callee->is_isolated ? NETPLAN_ISOLATED : 0,
                               .targets = buf_bytes(&admitted)});
    buf_done(&admitted);
}

static uint32_t find_or_write_group(struct separation *separation, struct writer *w,
                                    const struct access_member *callee)
{
    const struct access_members members = separation->members;
    const size_t index = callee != NULL ? (size_t)(callee - members.at) : members.count;
    uint32_t *group = &separation->groups[index];
    for (size_t i = 0; callee != NULL && *group == 0 && i < members.count; i++) {
        *group = have_same_callers(callee, &members.at[i]) ? separation->groups[i] : 0;
    }
    if (*group == 0) {
        *group = (uint32_t)index + 1;
        write_group(separation, w, callee, *group);
    }
    return *group;
}

void separation_write_callee(struct separation *separation, struct writer *w,
                             const struct access_member *callee, struct netplan_endpoint at,
                             uint8_t protocol)
{
    uint8_t storage[NETPLAN_TARGET_BYTES];
    struct buf target = {.data = storage, .cap = sizeof(storage), .max = sizeof(storage)};
    struct writer target_writer = writer_of(&target);
    if (separation->is_filtered) {
        const uint32_t group = find_or_write_group(separation, w, callee);
        netplan_write_target(&target_writer, at);
        netplan_write_entry(w, &(struct netplan_entry){.kind = NETPLAN_CALLEE,
                                                       .address = group,
                                                       .port = protocol,
                                                       .targets = buf_bytes(&target)});
    }
}

void separation_write_name(const struct separation *separation, struct writer *w,
                           const struct netplan_projects *projects,
                           const struct access_member *callee, struct netplan_entry entry)
{
    uint8_t written[(UINT16_MAX + 1) / 8] = {0}; /* one bit for each project */
    for (size_t at = 0; at < separation->callers.len; at += sizeof(struct caller)) {
        const struct caller *caller = caller_at(separation, at);
        if (!is_admitted(caller, callee)) {
            continue;
        }
        entry.slot = netplan_project_number(projects, caller->manifest->project);
        if ((entry.slot != 0 || caller->manifest->project.len == 0) &&
            (written[entry.slot / 8] >> entry.slot % 8 & 1) == 0) {
            written[entry.slot / 8] |= (uint8_t)(1U << entry.slot % 8);
            netplan_write_entry(w, &entry);
        }
    }
}
