/* Writes the JSON for cluster members, the feature level and the data groups. */
#include "api/api_describe.h"

#include "clk/clk_now.h"
#include "group/group.h"
#include "level/level.h"
#include "member/member_version.h"
#include "setting/setting.h"
#include "text/text.h"

void api_write_hex(struct json_out *out, const char *key, uint64_t value)
{
    char text[sizeof("0123456789abcdef")];
    text_hex64(value, text);
    json_out_field_str(out, key, text);
}

enum raft_member_role api_member_role(const struct member *member, const struct node_status *status)
{
    const struct raft_view *view = &status->meta;
    const struct raft_member *present = raft_config_find(&view->config, member->node);
    if (present == NULL && view->config_index > view->commit) {
        return member->role; /* the member's vote is needed until its removal is committed */
    }
    if (present == NULL || present->storage_id != member->storage_id) {
        return RAFT_NOT_A_MEMBER;
    }
    if (!raft_member_votes(present)) {
        return present->role;
    }
    bool founded = view->config_index <= 1; /* the first configuration has no predecessor */
    bool settled = !view->config.joint && (founded || view->config_index <= view->commit);
    return settled || member->role == RAFT_VOTER ? RAFT_VOTER : RAFT_PROMOTABLE;
}

/* The releases that call themselves 0.1.0 report no commit, but each has its own feature level. */
static struct bytes member_build_commit(const struct member *member,
                                        const struct node_status *status)
{
    static const char *const RELEASED[] = {
        "", [LEVEL_FIRST] = "c1cb34ee", [LEVEL_SECOND] = "8efb36d0", [LEVEL_THIRD] = "472fc8fa"};
    const struct node_peer_status *peer = node_status_peer(status, member->node);
    if (bytes_eq_str(member->version, "0.1.0") && peer != NULL &&
        peer->level < COUNT_OF(RELEASED)) {
        return bytes_of_str(RELEASED[peer->level]);
    }
    return member_version_git_commit(member->version);
}

void api_write_member(struct json_out *out, const struct member *member,
                      const struct node_status *status)
{
    char since[25];
    text_utc(clk_meta_date(member->since_ms), since);
    json_out_object(out);
    json_out_field_u64(out, "id", member->node);
    json_out_field_bytes(out, "name", member->name);
    json_out_field_str(out, "state", member_state_name(member->state));
    json_out_field_str(out, "since", since);
    json_out_field_str(out, "wish", member_wish_name(member->wish));
    json_out_field_str(out, "role", member_role_name(api_member_role(member, status)));
    json_out_field_bool(out, "leader", member->node == status->meta.leader);
    json_out_field_u64(out, "lag", member->lag);
    json_out_field_bytes(out, "peer_address", member->peer_address);
    json_out_field_bytes(out, "http_address", member->http_address);
    json_out_field_bytes(out, "gateway_address", member->gateway_address);
    json_out_field_bytes(out, "version", member_version_number(member->version));
    json_out_field_bytes(out, "commit", member_build_commit(member, status));
    json_out_field_u64(out, "boot_count", member->boot_count);
    api_write_hex(out, "storage_id", member->storage_id);
}

void api_write_level(struct json_out *out, const struct node *node,
                     const struct node_status *status)
{
    uint32_t level = node_level(node);
    bool rises = level < LEVEL_NEWEST;
    json_out_field_u64(out, "level", level);
    json_out_field_u64(out, "known", rises ? status->rise.known : level);
    json_out_field_u64(out, "newest", LEVEL_NEWEST);
    json_out_field_str(out, "wait", rises ? status->rise.wait : "");
}

/* The state of the data groups, computed from the group table and the member table. */
struct data_group_availability_counts {
    struct json_out *out;
    size_t disk_count;
    struct group_disk disks[MEMBER_COUNT_MAX]; /* one for each member of the cluster */
    uint64_t serving;
    uint64_t settled;
    uint64_t waiting;
    uint64_t lost;
    uint64_t fewest_voters;     /* minimum over the founded groups; 0 if there are none */
    uint64_t failure_tolerance; /* the same minimum, of the live voters beyond a quorum */
};

static enum err collect_member_disk(void *context, const struct member *member)
{
    struct data_group_availability_counts *summary = context;
    /* Skip the members that a recovery has removed, because they cannot rejoin. */
    bool out = member->role == RAFT_NOT_A_MEMBER && member->state != MEMBER_ALIVE;
    if (!out && summary->disk_count < MEMBER_COUNT_MAX) {
        summary->disks[summary->disk_count++] =
            (struct group_disk){.node = member->node,
                                .storage_id = member->storage_id,
                                .alive = member->state == MEMBER_ALIVE};
    }
    return ERR_OK;
}

static enum group_fate group_availability(const struct data_group_availability_counts *summary,
                                          const struct group *group)
{
    return group->state == GROUP_SERVING ? group_fate(group, summary->disks, summary->disk_count)
                                         : GROUP_LIVES;
}

static enum err write_group_json(void *context, const struct group *group)
{
    const struct data_group_availability_counts *summary = context;
    struct json_out *out = summary->out;
    enum group_fate availability = group_availability(summary, group);
    const char *state = availability == GROUP_LOST    ? "lost"
                        : availability == GROUP_WAITS ? "waiting"
                                                      : group_state_name(group->state);
    json_out_object(out);
    json_out_field_u64(out, "id", group->id);
    json_out_field_str(out, "state", state);
    json_out_field_bool(out, "settled", group_is_settled(group));
    json_out_field_u64(out, "leader", group->seen.leader);
    json_out_field_u64(out, "wished_leader", group->leader);
    json_out_field_u64(out, "size", group->size);
    json_out_field_array(out, "replicas");
    for (uint32_t i = 0; i < group->replica_count; i++) {
        json_out_u64(out, group->replicas[i]);
    }
    json_out_array_end(out);
    json_out_field_array(out, "members");
    for (uint32_t i = 0; i < group->seen.member_count; i++) {
        json_out_object(out);
        json_out_field_u64(out, "node", group->seen.members[i].node);
        json_out_field_str(out, "role", member_role_name(group->seen.members[i].role));
        json_out_object_end(out);
    }
    json_out_array_end(out);
    json_out_field_u64(out, "term", group->seen.term);
    json_out_object_end(out);
    return out->err;
}

enum err api_render_groups(struct api_read *read, struct json_out *out,
                           const struct node_snapshot *snapshot, uint64_t index)
{
    (void)read;
    uint64_t wanted = 0;
    struct data_group_availability_counts summary = {.out = out};
    enum err err = setting_u64(snapshot->txn, SETTING_GROUPS, &wanted);
    if (err == ERR_OK) {
        err = member_each(snapshot->txn, collect_member_disk, &summary);
    }
    json_out_object(out);
    json_out_field_u64(out, "index", index);
    json_out_field_u64(out, "wanted", wanted);
    json_out_field_array(out, "groups");
    if (err == ERR_OK) {
        err = group_each(snapshot->txn, write_group_json, &summary);
    }
    json_out_array_end(out);
    json_out_object_end(out);
    return err;
}

/* True if the group's last reported leader is alive. A successor reports itself once elected. */
static bool has_live_leader(const struct data_group_availability_counts *summary,
                            const struct group *group)
{
    for (size_t i = 0; i < summary->disk_count; i++) {
        if (summary->disks[i].node == group->seen.leader) {
            return summary->disks[i].alive;
        }
    }
    return false;
}

static bool is_disk_alive(const struct data_group_availability_counts *summary,
                          const struct group_member *member)
{
    for (size_t i = 0; i < summary->disk_count; i++) {
        if (summary->disks[i].node == member->node) {
            return summary->disks[i].alive && summary->disks[i].storage_id == member->storage_id;
        }
    }
    return false;
}

static enum err add_group_to_summary(void *context, const struct group *group)
{
    struct data_group_availability_counts *summary = context;
    enum group_fate availability = group_availability(summary, group);
    bool serves = group->state == GROUP_SERVING && availability == GROUP_LIVES &&
                  has_live_leader(summary, group);
    summary->serving += serves ? 1 : 0;
    summary->settled += group_is_settled(group) ? 1 : 0;
    summary->waiting += availability == GROUP_WAITS ? 1 : 0;
    summary->lost += availability == GROUP_LOST ? 1 : 0;
    uint64_t voters = 0;
    uint64_t live = 0;
    for (uint32_t i = 0; group->state == GROUP_SERVING && i < group->seen.member_count; i++) {
        const struct group_member *member = &group->seen.members[i];
        voters += member->role == RAFT_VOTER ? 1 : 0;
        live += member->role == RAFT_VOTER && is_disk_alive(summary, member) ? 1 : 0;
    }
    const uint64_t tolerance = live > voters / 2 ? live - voters / 2 - 1 : 0;
    if (voters > 0 && (summary->fewest_voters == 0 || tolerance < summary->failure_tolerance)) {
        summary->failure_tolerance = tolerance;
    }
    if (voters > 0 && (summary->fewest_voters == 0 || voters < summary->fewest_voters)) {
        summary->fewest_voters = voters;
    }
    return ERR_OK;
}

enum err api_write_group_summary(struct json_out *out, struct table_txn *txn)
{
    struct data_group_availability_counts summary = {0};
    uint64_t wanted = 0;
    raft_group_id next = 0;
    uint32_t count = 0;
    enum err err = member_each(txn, collect_member_disk, &summary);
    if (err == ERR_OK) {
        err = group_each(txn, add_group_to_summary, &summary);
    }
    if (err == ERR_OK) {
        err = setting_u64(txn, SETTING_GROUPS, &wanted);
    }
    if (err == ERR_OK) {
        err = group_numbers(txn, &next, &count);
    }
    json_out_field_object(out, "groups");
    json_out_field_u64(out, "wanted", wanted);
    json_out_field_u64(out, "count", count);
    json_out_field_u64(out, "serving", summary.serving);
    json_out_field_u64(out, "settled", summary.settled);
    json_out_field_u64(out, "waiting", summary.waiting);
    json_out_field_u64(out, "lost", summary.lost);
    json_out_field_u64(out, "fewest_voters", summary.fewest_voters);
    json_out_field_u64(out, "failure_tolerance", summary.failure_tolerance);
    json_out_object_end(out);
    return err;
}
