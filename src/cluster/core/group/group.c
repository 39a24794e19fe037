/* Groups: rows, their encoding, and reading.
 *
 * Place: core; see group.h. */
#include "group/group.h"

#include "group/group_priv.h"

#include "check/check.h"

enum {
    ROW_VERSION = 1,
    ROW_VERSION_SIZE = 2,
    NUMBERS_VERSION = 1,
    NUMBERS_BYTES = 1 + 4 + 4
};

const char *group_state_name(enum group_state state)
{
    return state == GROUP_SERVING ? "serving" : "forming";
}

bool group_wants(const struct group *group, raft_node_id node)
{
    for (uint32_t i = 0; i < group->replica_count; i++) {
        if (group->replicas[i] == node) {
            return true;
        }
    }
    return false;
}

enum raft_member_role group_role_seen(const struct group *group, raft_node_id node)
{
    for (uint32_t i = 0; i < group->seen.member_count; i++) {
        if (group->seen.members[i].node == node) {
            return group->seen.members[i].role;
        }
    }
    return RAFT_NOT_A_MEMBER;
}

bool group_is_whole(const struct group *group)
{
    for (uint32_t i = 0; i < group->replica_count; i++) {
        if (group_role_seen(group, group->replicas[i]) != RAFT_VOTER) {
            return false;
        }
    }
    return true;
}

bool group_is_settled(const struct group *group)
{
    return group_is_whole(group) && group->seen.member_count == group->replica_count;
}

bool group_is_spoilt(const struct group *group, raft_node_id node, const struct raft_config *config,
                     bool repairing)
{
    const struct raft_member *member = raft_config_find(config, node);
    bool votes = (member != NULL && member->role == RAFT_VOTER) ||
                 group_role_seen(group, node) == RAFT_VOTER;
    return group->state == GROUP_FORMING && repairing && votes;
}

enum group_fate group_fate(const struct group *group, const struct group_disk *disks, size_t count)
{
    uint32_t voters = 0;
    uint32_t there = 0;
    uint32_t exist = 0;
    for (uint32_t i = 0; i < group->seen.member_count; i++) {
        const struct group_member *member = &group->seen.members[i];
        size_t at = 0;
        while (at < count &&
               (disks[at].node != member->node || disks[at].storage_id != member->storage_id)) {
            at++;
        }
        if (member->role == RAFT_VOTER) {
            voters++;
            exist += at < count ? 1 : 0;
            there += at < count && disks[at].alive ? 1 : 0;
        }
    }
    if (there * 2 > voters) {
        return GROUP_LIVES;
    }
    return exist * 2 > voters ? GROUP_WAITS : GROUP_LOST;
}

/* ---- parts of rows and bodies ---------------------------------------------------------------- */

static bool node_ok(raft_node_id node)
{
    return node > 0 && node <= RAFT_NODE_ID_MAX;
}

void group_write_nodes(struct writer *w, const raft_node_id *nodes, uint32_t count)
{
    write_u8(w, (uint8_t)count);
    for (uint32_t i = 0; i < count; i++) {
        write_u32(w, nodes[i]);
    }
}

bool group_read_nodes(struct reader *r, raft_node_id *ret_nodes, uint32_t *ret_count)
{
    uint32_t count = read_u8(r);
    bool ok = count > 0 && count <= GROUP_REPLICAS_MAX;
    for (uint32_t i = 0; ok && i < count; i++) {
        ret_nodes[i] = read_u32(r);
        ok = node_ok(ret_nodes[i]);
        for (uint32_t j = 0; j < i; j++) {
            ok = ok && ret_nodes[j] != ret_nodes[i];
        }
    }
    *ret_count = ok ? count : 0;
    return ok;
}

void group_write_seen(struct writer *w, const struct group_observed *seen)
{
    write_u64(w, seen->config_index);
    write_u64(w, seen->term);
    write_u32(w, seen->leader);
    write_u8(w, (uint8_t)seen->member_count);
    for (uint32_t i = 0; i < seen->member_count; i++) {
        write_u32(w, seen->members[i].node);
        write_u64(w, seen->members[i].storage_id);
        write_u8(w, (uint8_t)seen->members[i].role);
    }
}

bool group_read_seen(struct reader *r, struct group_observed *ret_seen)
{
    ret_seen->config_index = read_u64(r);
    ret_seen->term = read_u64(r);
    ret_seen->leader = read_u32(r);
    ret_seen->member_count = read_u8(r);
    bool ok = ret_seen->member_count <= GROUP_MEMBERS_MAX && ret_seen->leader <= RAFT_NODE_ID_MAX;
    for (uint32_t i = 0; ok && i < ret_seen->member_count; i++) {
        ret_seen->members[i].node = read_u32(r);
        ret_seen->members[i].storage_id = read_u64(r);
        uint8_t role = read_u8(r);
        ret_seen->members[i].role = (enum raft_member_role)role;
        ok = node_ok(ret_seen->members[i].node) && role >= RAFT_VOTER && role <= RAFT_PROMOTABLE;
    }
    return ok && reader_ok(r);
}

/* ---- rows ------------------------------------------------------------------------------------ */

static enum err row_encode(const struct group *g, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, g->size == 0 ? ROW_VERSION : ROW_VERSION_SIZE);
    write_u8(&w, (uint8_t)g->state);
    write_u64(&w, g->founder_storage);
    write_u64(&w, g->create_index);
    write_u64(&w, g->wish_index);
    write_u32(&w, g->leader);
    group_write_nodes(&w, g->replicas, g->replica_count);
    group_write_seen(&w, &g->seen);
    if (g->size != 0) {
        write_u8(&w, (uint8_t)g->size);
    }
    return w.err;
}

static enum err row_decode(struct bytes key, struct bytes value, struct group *ret_group)
{
    if (key.len != sizeof(uint32_t)) {
        return ERR_CORRUPT;
    }
    struct reader r = reader_of(value);
    uint8_t version = read_u8(&r);
    uint8_t state = read_u8(&r);
    struct group *g = ret_group;
    g->id = get_u32_be(key.data);
    g->state = (enum group_state)state;
    g->founder_storage = read_u64(&r);
    g->create_index = read_u64(&r);
    g->wish_index = read_u64(&r);
    g->leader = read_u32(&r);
    bool ok = (version == ROW_VERSION || version == ROW_VERSION_SIZE) &&
              (state == GROUP_FORMING || state == GROUP_SERVING) &&
              group_read_nodes(&r, g->replicas, &g->replica_count) && group_read_seen(&r, &g->seen);
    g->seen.group = g->id;
    g->size = version == ROW_VERSION_SIZE ? read_u8(&r) : 0;
    return ok && apply_body_whole(&r) && group_wants(g, g->leader) ? ERR_OK : ERR_CORRUPT;
}

enum err group_store(struct apply *a, const struct group *group)
{
    uint8_t key[sizeof(group->id)];
    put_u32_be(key, group->id);
    buf_clear(a->record);
    enum err err = row_encode(group, a->record);
    if (err == ERR_OK) {
        err = apply_put(a, TABLE_GROUPS, bytes_of(key, sizeof(key)), buf_bytes(a->record));
    }
    return err == ERR_OK ? apply_area_bump(a, APPLY_AREA_GROUPS) : err;
}

enum err group_erase(struct apply *a, raft_group_id id)
{
    uint8_t key[sizeof(id)];
    put_u32_be(key, id);
    enum err err = apply_delete(a, TABLE_GROUPS, bytes_of(key, sizeof(key)));
    return err == ERR_OK ? apply_area_bump(a, APPLY_AREA_GROUPS) : err;
}

/* The row of no group. It lives and dies with the others: with another next id than theirs an id
 * could be given twice. */
static const uint8_t numbers_key[sizeof(raft_group_id)] = {0};

enum err group_set_numbers(struct apply *a, raft_group_id next, uint32_t count)
{
    uint8_t value[NUMBERS_BYTES] = {NUMBERS_VERSION};
    put_u32(value + 1, next);
    put_u32(value + 1 + sizeof(next), count);
    return apply_put(a, TABLE_GROUPS, bytes_of(numbers_key, sizeof(numbers_key)),
                     bytes_of(value, sizeof(value)));
}

/* ---- reading --------------------------------------------------------------------------------- */

uint32_t group_list_voters(const struct group *group, raft_node_id ret_voters[GROUP_MEMBERS_MAX])
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < group->seen.member_count; i++) {
        if (group->seen.members[i].role == RAFT_VOTER) {
            ret_voters[count++] = group->seen.members[i].node;
        }
    }
    return count;
}

enum err group_get(struct table_txn *txn, raft_group_id id, struct group *ret_group)
{
    if (id < GROUP_FIRST_ID) {
        return ERR_NOT_FOUND; /* the numbers are no group */
    }
    uint8_t key[sizeof(id)];
    put_u32_be(key, id);
    struct bytes value;
    enum err err = table_get(txn, TABLE_GROUPS, bytes_of(key, sizeof(key)), &value);
    struct group group = {0};
    if (err == ERR_OK) {
        err = row_decode(bytes_of(key, sizeof(key)), value, &group);
    }
    if (err == ERR_OK) {
        *ret_group = group;
    }
    return err;
}

bool group_row(struct bytes key, struct bytes value, struct group *ret_group)
{
    *ret_group = (struct group){0};
    return !bytes_eq(key, bytes_of(numbers_key, sizeof(numbers_key))) &&
           row_decode(key, value, ret_group) == ERR_OK;
}

struct each {
    group_visit_fn *visit;
    void *context;
};

static enum err visit_row(void *context, struct bytes key, struct bytes value)
{
    const struct each *each = context;
    struct group group;
    if (bytes_eq(key, bytes_of(numbers_key, sizeof(numbers_key)))) {
        return ERR_OK;
    }
    enum err err = row_decode(key, value, &group);
    return err == ERR_OK ? each->visit(each->context, &group) : err;
}

enum err group_each(struct table_txn *txn, group_visit_fn *visit, void *context)
{
    struct each each = {visit, context};
    return table_each(txn, TABLE_GROUPS, (struct bytes){NULL, 0}, visit_row, &each);
}

struct first_on {
    raft_node_id node;
    raft_group_id group;
};

static enum err look_for(void *context, const struct group *group)
{
    struct first_on *look = context;
    bool on =
        group_wants(group, look->node) || group_role_seen(group, look->node) != RAFT_NOT_A_MEMBER;
    look->group = look->group == 0 && on ? group->id : look->group;
    return ERR_OK;
}

enum err group_first_on(struct table_txn *txn, raft_node_id node, raft_group_id *ret_group)
{
    struct first_on look = {.node = node};
    enum err err = group_each(txn, look_for, &look);
    *ret_group = err == ERR_OK ? look.group : *ret_group;
    return err;
}

enum err group_numbers(struct table_txn *txn, raft_group_id *ret_next, uint32_t *ret_count)
{
    struct bytes value;
    enum err err = table_get(txn, TABLE_GROUPS, bytes_of(numbers_key, sizeof(numbers_key)), &value);
    if (err == ERR_NOT_FOUND) {
        *ret_next = GROUP_FIRST_ID;
        *ret_count = 0;
        return ERR_OK;
    }
    if (err == ERR_OK && (value.len != NUMBERS_BYTES || value.data[0] != NUMBERS_VERSION)) {
        err = ERR_CORRUPT;
    }
    if (err == ERR_OK) {
        *ret_next = get_u32(value.data + 1);
        *ret_count = get_u32(value.data + 1 + sizeof(*ret_next));
    }
    return err;
}

enum err group_index(struct table_txn *txn, uint64_t *ret_index)
{
    return apply_area_index(txn, APPLY_AREA_GROUPS, ret_index);
}
