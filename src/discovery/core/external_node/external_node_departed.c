/* Stores and reads the records of Consul agents that have left. */
#include "external_node/external_node_departed.h"

#include "external_node/external_node_priv.h"

static const uint8_t LEFT_PREFIX[] = {EXTERNAL_NODE_LEFT_LETTER};

enum err external_node_is_agent(struct table_txn *txn, uint32_t node, bool *ret_is)
{
    struct registry_check beat;
    enum err err = registry_check_get(txn, node, REGISTRY_NODE_CHECK, &beat);
    *ret_is = err == ERR_OK && beat.type == REGISTRY_CHECK_TTL;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err decode_departure_row(struct bytes row, clk_ms *ret_time_ms,
                                     struct external_node_node *ret_node)
{
    struct reader r = reader_of(row);
    *ret_time_ms = read_u64(&r);
    return row.len >= sizeof(uint64_t)
               ? external_node_decode(bytes_from(row, sizeof(uint64_t)), ret_node)
               : ERR_CORRUPT;
}

static enum err evict_oldest_departure(struct apply *a)
{
    struct external_node_index_key_buf oldest = {.len = 0};
    uint64_t lowest = UINT64_MAX;
    size_t count = 0;
    struct table_scan scan;
    enum err err = table_scan(&scan, a->txn, TABLE_NODES, bytes_of(LEFT_PREFIX, 1));
    while (err == ERR_OK) {
        struct external_node_node node;
        clk_ms time_ms = 0;
        err = decode_departure_row(scan.value, &time_ms, &node);
        if (err == ERR_OK && node.modify_index < lowest) {
            lowest = node.modify_index;
            (void)external_node_index_key(&oldest, EXTERNAL_NODE_LEFT_LETTER, node.name);
        }
        count++;
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    return count > EXTERNAL_NODE_LEFT_MAX
               ? apply_delete(a, TABLE_NODES, bytes_of(oldest.data, oldest.len))
               : ERR_OK;
}

enum err external_node_record_departure(struct apply *a, uint32_t node)
{
    struct external_node_node old;
    struct external_node_index_key_buf key;
    TRY(external_node_get(a->txn, node, &old, NULL));
    const struct external_node_node bare = {.node = node,
                                            .name = old.name,
                                            .id = old.id,
                                            .address = old.address,
                                            .modify_index = a->index};
    struct writer w = writer_of_cleared_buf(a->record);
    write_u64(&w, a->time_ms);
    TRY(w.err);
    TRY(external_node_encode(&bare, a->record));
    struct bytes name = external_node_index_key(&key, EXTERNAL_NODE_LEFT_LETTER, old.name);
    TRY(apply_put(a, TABLE_NODES, name, buf_bytes(a->record)));
    return evict_oldest_departure(a);
}

static enum err get_departure_row(struct table_txn *txn, struct bytes name,
                                  struct external_node_index_key_buf *key, struct bytes *ret_row)
{
    return name.len > EXTERNAL_NODE_NAME_MAX
               ? ERR_NOT_FOUND
               : table_get(txn, TABLE_NODES,
                           external_node_index_key(key, EXTERNAL_NODE_LEFT_LETTER, name), ret_row);
}

enum err external_node_clear_departure(struct apply *a, struct bytes name)
{
    struct external_node_index_key_buf key;
    struct bytes row;
    enum err err = get_departure_row(a->txn, name, &key, &row);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    return apply_delete(a, TABLE_NODES, bytes_of(key.data, key.len));
}

/* Converts the row of a departed agent to a struct member. Returns ERR_NOT_FOUND if the record has
 * expired or another node now has the name. */
static enum err departure_row_to_member(struct table_txn *txn, struct bytes row, clk_ms now_ms,
                                        struct member *ret_member)
{
    struct external_node_node node;
    struct member heir;
    clk_ms time_ms = 0;
    enum err err = decode_departure_row(row, &time_ms, &node);
    if (err != ERR_OK || now_ms >= time_ms + EXTERNAL_NODE_LEFT_MS) {
        return err == ERR_OK ? ERR_NOT_FOUND : err;
    }
    err = external_node_any_find(txn, node.name, &heir);
    if (err != ERR_NOT_FOUND) {
        return err == ERR_OK ? ERR_NOT_FOUND : err;
    }
    *ret_member = external_node_as_member(&node, bytes_from(row, sizeof(uint64_t)));
    ret_member->state = MEMBER_LEFT;
    return ERR_OK;
}

enum err external_node_find_departed(struct table_txn *txn, struct bytes name, clk_ms now_ms,
                                     struct member *ret_member)
{
    struct external_node_index_key_buf key;
    struct bytes row;
    TRY(get_departure_row(txn, name, &key, &row));
    return departure_row_to_member(txn, row, now_ms, ret_member);
}

enum err external_node_left_each(struct table_txn *txn, clk_ms now_ms, member_visit_fn *visit,
                                 void *context)
{
    struct table_scan scan;
    enum err err = ERR_OK;
    enum err scanned = table_scan(&scan, txn, TABLE_NODES, bytes_of(LEFT_PREFIX, 1));
    while (err == ERR_OK && scanned == ERR_OK) {
        struct member member;
        err = departure_row_to_member(txn, scan.value, now_ms, &member);
        if (err == ERR_OK) {
            err = visit(context, &member);
        } else if (err == ERR_NOT_FOUND) {
            err = ERR_OK;
        }
        scanned = table_scan_next(&scan);
    }
    table_scan_end(&scan);
    return err != ERR_OK || scanned == ERR_NOT_FOUND ? err : scanned;
}
