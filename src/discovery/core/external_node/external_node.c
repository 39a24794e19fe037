/* Encodes, reads and writes the rows of external nodes and their indexes by name and by id. */
#include "external_node/external_node.h"

#include "check/check.h"
#include "external_node/external_node_priv.h"

#define COUNTS_KEY BYTES_LITERAL("c")

enum {
    NUMBER_KEY_BYTES = 1 + sizeof(uint32_t)
};

/* ---- rows ------------------------------------------------------------------------------------ */

static bool is_valid_pair_list(struct registry_list list, uint32_t most)
{
    struct reader r = reader_of(list.items);
    for (uint32_t i = 0; i < list.count && i < most; i++) {
        (void)read_blob(&r, reader_left(&r));
        (void)read_blob(&r, reader_left(&r));
    }
    return list.count <= most && list.items.len <= EXTERNAL_NODE_LIST_BYTES_MAX &&
           apply_body_whole(&r);
}

enum err external_node_validate(const struct external_node_node *node, const char **ret_reason)
{
    if (node->name.len > EXTERNAL_NODE_NAME_MAX || node->address.len > REGISTRY_ADDRESS_MAX ||
        node->id.len > EXTERNAL_NODE_ID_MAX) {
        *ret_reason = "a node's name and address have at most 255 bytes";
        return ERR_TOO_LARGE;
    }
    if (!is_valid_pair_list(node->tagged, REGISTRY_TAGGED_MAX) ||
        !is_valid_pair_list(node->meta, EXTERNAL_NODE_META_MAX)) {
        *ret_reason = "a node has at most 64 tagged addresses and 256 pairs of metadata, of 64 KiB";
        return ERR_TOO_LARGE;
    }
    bool is_plain = node->address.len == 0 || (registry_id_ok(node->address, node->address.len) &&
                                               bytes_find(node->address, ' ') == node->address.len);
    if (!registry_id_ok(node->name, EXTERNAL_NODE_NAME_MAX) || !is_plain) {
        *ret_reason =
            "a node needs a name without control characters, and no blanks in its address";
        return ERR_BAD_INPUT;
    }
    return ERR_OK;
}

enum err external_node_encode(const struct external_node_node *node, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_u32(&w, node->node);
    write_u64(&w, node->create_index);
    write_u64(&w, node->modify_index);
    write_blob(&w, node->name);
    write_blob(&w, node->id);
    write_blob(&w, node->address);
    write_u32(&w, node->tagged.count);
    write_blob(&w, node->tagged.items);
    write_u32(&w, node->meta.count);
    write_blob(&w, node->meta.items);
    return w.err;
}

enum err external_node_decode(struct bytes row, struct external_node_node *ret_node)
{
    struct reader r = reader_of(row);
    uint8_t version = read_u8(&r);
    struct external_node_node node = {.node = read_u32(&r)};
    node.create_index = read_u64(&r);
    node.modify_index = read_u64(&r);
    node.name = read_blob(&r, EXTERNAL_NODE_NAME_MAX);
    node.id = read_blob(&r, EXTERNAL_NODE_ID_MAX);
    node.address = read_blob(&r, REGISTRY_ADDRESS_MAX);
    node.tagged.count = read_u32(&r);
    node.tagged.items = read_blob(&r, EXTERNAL_NODE_LIST_BYTES_MAX);
    node.meta.count = read_u32(&r);
    node.meta.items = read_blob(&r, EXTERNAL_NODE_LIST_BYTES_MAX);
    if (version != APPLY_BODY_VERSION || !apply_body_whole(&r)) {
        return ERR_CORRUPT;
    }
    *ret_node = node;
    return ERR_OK;
}

/* True if both lists have the same pairs in any order. Go clients do not preserve the order. */
static bool pair_lists_equal(struct registry_list a, struct registry_list b)
{
    struct registry_pair one;
    bool found = a.count == b.count;
    while (found && !bytes_eq(a.items, b.items) && registry_pair_next(&a, &one)) {
        struct registry_list others = b;
        struct registry_pair other;
        found = false;
        while (!found && registry_pair_next(&others, &other)) {
            found = bytes_eq(one.key, other.key) && bytes_eq(one.value, other.value);
        }
    }
    return found;
}

bool external_node_same(const struct external_node_node *a, const struct external_node_node *b)
{
    return bytes_eq(a->name, b->name) && bytes_eq(a->id, b->id) &&
           bytes_eq(a->address, b->address) && pair_lists_equal(a->tagged, b->tagged) &&
           pair_lists_equal(a->meta, b->meta);
}

/* ---- reads ----------------------------------------------------------------------------------- */

struct bytes external_node_index_key(struct external_node_index_key_buf *key, uint8_t letter,
                                     struct bytes text)
{
    CHECK(text.len <= EXTERNAL_NODE_NAME_MAX);
    key->data[0] = letter;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        key->data[1 + i] = c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c;
    }
    key->len = 1 + text.len;
    return bytes_of(key->data, key->len);
}

static struct bytes node_row_key(uint32_t node, uint8_t dest[NUMBER_KEY_BYTES])
{
    dest[0] = EXTERNAL_NODE_ROW_LETTER;
    put_u32_be(dest + 1, node);
    return bytes_of(dest, NUMBER_KEY_BYTES);
}

uint32_t external_node_number_of_key(struct bytes key)
{
    return key.len == NUMBER_KEY_BYTES && key.data[0] == EXTERNAL_NODE_ROW_LETTER
               ? get_u32_be(key.data + 1)
               : 0;
}

enum err external_node_get(struct table_txn *txn, uint32_t node,
                           struct external_node_node *ret_node, struct bytes *ret_row)
{
    uint8_t key[NUMBER_KEY_BYTES];
    struct bytes row;
    TRY(table_get(txn, TABLE_NODES, node_row_key(node, key), &row));
    TRY(external_node_decode(row, ret_node));
    ret_node->modify_index = table_index_told(txn, ret_node->modify_index);
    if (ret_row != NULL) {
        *ret_row = row;
    }
    return ERR_OK;
}

static enum err read_indexed_node_number(struct table_txn *txn, struct bytes key,
                                         uint32_t *ret_node)
{
    struct bytes row;
    enum err err = table_get(txn, TABLE_NODES, key, &row);
    if (err != ERR_OK || row.len != sizeof(*ret_node)) {
        return err == ERR_OK ? ERR_CORRUPT : err;
    }
    *ret_node = get_u32(row.data);
    return ERR_OK;
}

enum err external_node_number_by_name(struct table_txn *txn, struct bytes name, uint32_t *ret_node)
{
    struct external_node_index_key_buf key;
    return name.len > EXTERNAL_NODE_NAME_MAX
               ? ERR_NOT_FOUND
               : read_indexed_node_number(
                     txn, external_node_index_key(&key, EXTERNAL_NODE_BY_NAME, name), ret_node);
}

enum err external_node_number_by_id(struct table_txn *txn, struct bytes id, uint32_t *ret_node)
{
    struct external_node_index_key_buf key;
    return id.len == 0 || id.len > EXTERNAL_NODE_ID_MAX
               ? ERR_NOT_FOUND
               : read_indexed_node_number(
                     txn, external_node_index_key(&key, EXTERNAL_NODE_BY_ID, id), ret_node);
}

/* ---- writing --------------------------------------------------------------------------------- */

struct node_count_and_highest_number {
    uint32_t highest;
    uint32_t count;
};

static enum err read_node_counts(struct table_txn *txn,
                                 struct node_count_and_highest_number *ret_counts)
{
    struct bytes row;
    enum err err = table_get(txn, TABLE_NODES, COUNTS_KEY, &row);
    *ret_counts = (struct node_count_and_highest_number){.highest = REGISTRY_OUTSIDE_FIRST - 1};
    if (err != ERR_OK || row.len != 2 * sizeof(uint32_t)) {
        return err == ERR_OK ? ERR_CORRUPT : err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    *ret_counts = (struct node_count_and_highest_number){get_u32(row.data),
                                                         get_u32(row.data + sizeof(uint32_t))};
    return ERR_OK;
}

static enum err update_node_counts(struct apply *a, uint32_t node, bool comes)
{
    uint8_t row[2 * sizeof(uint32_t)];
    struct node_count_and_highest_number counts;
    TRY(read_node_counts(a->txn, &counts));
    put_u32(row, node > counts.highest ? node : counts.highest);
    put_u32(row + sizeof(uint32_t), comes ? counts.count + 1 : counts.count - 1);
    return table_put(a->txn, TABLE_NODES, COUNTS_KEY, bytes_of(row, sizeof(row)));
}

enum err external_node_next_number(struct table_txn *txn, uint32_t *ret_node)
{
    struct node_count_and_highest_number counts;
    enum err err = read_node_counts(txn, &counts);
    if (err == ERR_OK &&
        (counts.count >= EXTERNAL_NODE_NODES_MAX || !registry_is_outside(counts.highest + 1))) {
        return ERR_FULL;
    }
    *ret_node = counts.highest + 1;
    return err;
}

/* Deletes an index row only if it still points to `node`. When rows are copied in arbitrary order,
 * the name may already belong to another node. */
static enum err delete_index_row_if_owned(struct apply *a,
                                          const struct external_node_index_key_buf *key,
                                          uint32_t node)
{
    uint32_t listed = 0;
    enum err err = read_indexed_node_number(a->txn, bytes_of(key->data, key->len), &listed);
    if (err == ERR_OK && listed == node) {
        return table_delete(a->txn, TABLE_NODES, bytes_of(key->data, key->len));
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Removes the node from the indexes by name and by id. Returns ERR_NOT_FOUND if the node does not
 * exist. */
static enum err remove_node_from_indexes(struct apply *a, uint32_t node)
{
    struct external_node_node old;
    struct external_node_index_key_buf name;
    struct external_node_index_key_buf id;
    TRY(external_node_get(a->txn, node, &old, NULL));
    (void)external_node_index_key(&name, EXTERNAL_NODE_BY_NAME, old.name);
    (void)external_node_index_key(&id, EXTERNAL_NODE_BY_ID, old.id);
    TRY(delete_index_row_if_owned(a, &name, node));
    return delete_index_row_if_owned(a, &id, node);
}

static enum err add_node_to_index(struct apply *a, uint8_t letter, struct bytes text, uint32_t node)
{
    struct external_node_index_key_buf key;
    uint8_t row[sizeof(node)];
    put_u32(row, node);
    return text.len == 0
               ? ERR_OK
               : table_put(a->txn, TABLE_NODES, external_node_index_key(&key, letter, text),
                           bytes_of(row, sizeof(row)));
}

/* Deletes the stored network coordinate of a node that is being removed or renamed. */
static enum err delete_node_coordinate(struct apply *a, uint32_t node)
{
    uint8_t key[sizeof(node)];
    struct bytes row;
    put_u32_be(key, node);
    enum err err = table_get(a->txn, TABLE_COORDINATES, bytes_of(key, sizeof(key)), &row);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    TRY(apply_delete(a, TABLE_COORDINATES, bytes_of(key, sizeof(key))));
    return apply_area_bump(a, APPLY_AREA_COORDINATES);
}

enum err external_node_store(struct apply *a, const struct external_node_node *node)
{
    uint8_t key[NUMBER_KEY_BYTES];
    CHECK(registry_is_outside(node->node));
    struct external_node_node old;
    bool is_renamed = external_node_get(a->txn, node->node, &old, NULL) == ERR_OK &&
                      !bytes_eq(old.name, node->name);
    enum err err = is_renamed ? delete_node_coordinate(a, node->node) : ERR_OK;
    if (err == ERR_OK) {
        err = remove_node_from_indexes(a, node->node);
    }
    if (err == ERR_NOT_FOUND) {
        err = update_node_counts(a, node->node, true);
    }
    TRY(err);
    TRY(add_node_to_index(a, EXTERNAL_NODE_BY_NAME, node->name, node->node));
    TRY(add_node_to_index(a, EXTERNAL_NODE_BY_ID, node->id, node->node));
    buf_clear(a->record);
    TRY(external_node_encode(node, a->record));
    return apply_put(a, TABLE_NODES, node_row_key(node->node, key), buf_bytes(a->record));
}

enum err external_node_remove(struct apply *a, uint32_t node)
{
    uint8_t key[NUMBER_KEY_BYTES];
    enum err err = remove_node_from_indexes(a, node);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    TRY(update_node_counts(a, node, false));
    TRY(delete_node_coordinate(a, node));
    return apply_delete(a, TABLE_NODES, node_row_key(node, key));
}

enum err external_node_apply_restore(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r;
    struct external_node_node node;
    uint32_t other = 0;
    const char *reason = "the row of a node is malformed";
    if (kind != EXTERNAL_NODE_CMD_AGAIN) {
        return ERR_UNSUPPORTED;
    }
    TRY(apply_body_open(body, &r));
    if (external_node_decode(body, &node) != ERR_OK || !registry_is_outside(node.node) ||
        external_node_validate(&node, &reason) != ERR_OK) {
        return apply_refuse(a, ERR_BAD_INPUT, reason);
    }
    enum err err = external_node_number_by_name(a->txn, node.name, &other);
    err = err == ERR_NOT_FOUND ? external_node_number_by_id(a->txn, node.id, &other) : err;
    if (err != ERR_NOT_FOUND) {
        TRY(err);
        return apply_refuse_about(a, ERR_EXISTS, "a node is there twice", node.name);
    }
    node.create_index = a->index;
    node.modify_index = a->index;
    return external_node_store(a, &node);
}

enum err external_node_apply_registry_cmd(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r = reader_of(body);
    struct external_node_node found;
    (void)read_u8(&r); /* skip the version */
    uint32_t node = read_u32(&r);
    bool registers = kind == REGISTRY_CMD_SERVICE_REGISTER || kind == REGISTRY_CMD_CHECK_REGISTER ||
                     kind == REGISTRY_CMD_MAINTENANCE;
    enum err err = registers && registry_is_outside(node)
                       ? external_node_get(a->txn, node, &found, NULL)
                       : ERR_OK;
    if (err == ERR_NOT_FOUND) {
        return apply_refuse(a, err, "its node has just been removed");
    }
    TRY(err);
    return registry_apply(a, kind, body);
}
