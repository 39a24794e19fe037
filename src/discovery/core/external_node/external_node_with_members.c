/* Lets readers look up and iterate over cluster members and external nodes through one
 * interface. */
#include "external_node/external_node_priv.h"

struct member external_node_as_member(const struct external_node_node *node, struct bytes row)
{
    return (struct member){.node = node->node,
                           .state = MEMBER_ALIVE,
                           .name = node->name,
                           .advertised = node->address,
                           .outside = row,
                           .create_index = node->create_index,
                           .modify_index = node->modify_index};
}

enum err external_node_or_member_get(struct table_txn *txn, uint32_t node,
                                     struct member *ret_member)
{
    struct external_node_node outside;
    struct bytes row;
    if (!registry_is_outside(node)) {
        return member_get(txn, node, ret_member);
    }
    TRY(external_node_get(txn, node, &outside, &row));
    *ret_member = external_node_as_member(&outside, row);
    return ERR_OK;
}

bool external_node_of_member(const struct member *member, struct external_node_node *ret_node)
{
    *ret_node = (struct external_node_node){.meta = {.items = member->meta}};
    for (struct reader r = reader_of(member->meta); reader_ok(&r) && reader_left(&r) > 0;) {
        (void)read_blob(&r, MEMBER_META_MAX);
        (void)read_blob(&r, MEMBER_META_MAX);
        ret_node->meta.count++;
    }
    return member->outside.len > 0 && external_node_decode(member->outside, ret_node) == ERR_OK;
}

enum err external_node_any_find(struct table_txn *txn, struct bytes name, struct member *ret_member)
{
    uint32_t node = 0;
    enum err err = member_find(txn, name, ret_member);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    TRY(external_node_number_by_name(txn, name, &node));
    return external_node_or_member_get(txn, node, ret_member);
}

/* ---- iterating over all nodes by name -------------------------------------------------------- */

/* State for merging cluster members into a scan of external nodes by name. `members` holds the
 * members not yet visited, with the next member to visit at the end. */
struct member_and_node_merge_scan {
    struct table_txn *txn;
    struct bytes from; /* the first key of the current batch */
    member_visit_fn *visit;
    void *context;
    size_t count;

    struct unvisited_member {
        uint32_t node;
        struct bytes name; /* borrowed from the transaction */
    } members[MEMBER_COUNT_MAX];
};

/* Compares the member's name key with `key`, like bytes_cmp. */
static int compare_member_to_key(const struct unvisited_member *member, struct bytes key)
{
    struct external_node_index_key_buf buffer;
    return bytes_cmp(external_node_index_key(&buffer, EXTERNAL_NODE_BY_NAME, member->name), key);
}

static enum err insert_member_sorted(void *context, const struct member *member)
{
    struct member_and_node_merge_scan *merge = context;
    struct external_node_index_key_buf buffer;
    if (member->name.len > MEMBER_NAME_MAX || merge->count == MEMBER_COUNT_MAX) {
        return ERR_CORRUPT;
    }
    struct bytes key = external_node_index_key(&buffer, EXTERNAL_NODE_BY_NAME, member->name);
    if (bytes_cmp(key, merge->from) < 0) {
        return ERR_OK;
    }
    size_t at = merge->count++;
    for (; at > 0 && compare_member_to_key(&merge->members[at - 1], key) < 0; at--) {
        merge->members[at] = merge->members[at - 1];
    }
    merge->members[at] = (struct unvisited_member){member->node, member->name};
    return ERR_OK;
}

static enum err visit_node_by_number(const struct member_and_node_merge_scan *merge, uint32_t node)
{
    struct member member;
    enum err err = external_node_or_member_get(merge->txn, node, &member);
    if (err == ERR_OK) {
        return merge->visit(merge->context, &member);
    }
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

/* Visits the remaining members that sort before `key`, or all remaining members if `key` is
 * NULL. */
static enum err visit_members_before(struct member_and_node_merge_scan *merge,
                                     const struct bytes *key)
{
    while (merge->count > 0 &&
           (key == NULL || compare_member_to_key(&merge->members[merge->count - 1], *key) < 0)) {
        TRY(visit_node_by_number(merge, merge->members[--merge->count].node));
    }
    return ERR_OK;
}

static enum err visit_name_index_row(struct member_and_node_merge_scan *merge,
                                     struct table_mark *mark, const struct table_scan *scan)
{
    enum err err = visit_members_before(merge, &scan->key);
    if (err != ERR_OK || scan->value.len != sizeof(uint32_t)) {
        return err == ERR_OK ? ERR_CORRUPT : err;
    }
    if (mark != NULL && table_mark_is_due(mark, scan->key)) {
        table_mark_set(mark, scan->key);
        return ERR_INCOMPLETE;
    }
    bool is_hidden = merge->count > 0 &&
                     compare_member_to_key(&merge->members[merge->count - 1], scan->key) == 0;
    return is_hidden ? ERR_OK : visit_node_by_number(merge, get_u32(scan->value.data));
}

enum err external_node_any_each(struct table_txn *txn, member_visit_fn *visit, void *context)
{
    const uint8_t letter = EXTERNAL_NODE_BY_NAME;
    struct table_mark *mark = table_mark_of(txn, TABLE_NODES);
    struct member_and_node_merge_scan merge = {.txn = txn, .visit = visit, .context = context};
    struct table_scan scan;
    merge.from = mark != NULL ? bytes_of(mark->key, mark->len) : bytes_of(NULL, 0);
    TRY(member_each(txn, insert_member_sorted, &merge));
    enum err scanned = table_scan_from(&scan, txn, TABLE_NODES, bytes_of(&letter, 1), merge.from);
    enum err err = ERR_OK;
    while (err == ERR_OK && scanned == ERR_OK) {
        err = visit_name_index_row(&merge, mark, &scan);
        scanned = table_scan_next(&scan);
    }
    table_scan_end(&scan);
    if (err != ERR_OK || scanned != ERR_NOT_FOUND) {
        return err != ERR_OK ? err : scanned;
    }
    return visit_members_before(&merge, NULL);
}
