/* Stores external nodes: machines that appear in the catalog but do not run Flotilla, such as the
 * host of a managed database.
 *
 * Transactions (txn.h) write external nodes, and the catalog keeps a copy. Each external node has a
 * number for which registry_is_outside is true, so the registry stores its instances and checks
 * like any others. They are always in CP mode, and no cluster node runs their checks. This module
 * builds on the member module.
 *
 * Rows of TABLE_NODES:
 *   'n' | number u32 be      -> version u8 = 1 | number u32 | create u64 | modify u64 | name, id,
 *                               address blobs | tagged addresses, metadata: count u32 | items blob
 *   'a' | name, lower case   -> number u32
 *   'i' | id, lower case     -> number u32
 *   'c'                      -> highest number so far u32 | number of nodes u32 */
#ifndef EXTERNAL_NODE_EXTERNAL_NODE_H
#define EXTERNAL_NODE_EXTERNAL_NODE_H

#include "member/member.h"
#include "registry/registry.h"

/* Command kinds. */
enum {
    EXTERNAL_NODE_CMD_AGAIN = 0x0e01 /* restores a node from a backup; the body is the node's row */
};

enum {
    EXTERNAL_NODE_NODES_MAX = 1000000,
    /* Limit (bytes): The name of an external node. */
    EXTERNAL_NODE_NAME_MAX = 255,
    EXTERNAL_NODE_ID_MAX = 36,
    /* Limit (count): The metadata pairs of an external node. Consul allows 64. */
    EXTERNAL_NODE_META_MAX = 256,
    EXTERNAL_NODE_LIST_BYTES_MAX = 64 * 1024,
    EXTERNAL_NODE_ROW_MAX = 2 * EXTERNAL_NODE_LIST_BYTES_MAX + 1024
};

/* An external node. Slices are borrowed; after a read they point into the transaction. */
struct external_node_node {
    uint32_t node;        /* node number; 0 if not yet assigned */
    struct bytes name;    /* unique, ignoring case */
    struct bytes id;      /* unique, ignoring case; may be empty */
    struct bytes address; /* default address for the node's instances; may be empty */
    /* tagged addresses as key-value pairs; `meta` has the same format */
    struct registry_list tagged;
    struct registry_list meta;
    uint64_t create_index;
    uint64_t modify_index;
};

/* Validates an external node. On ERR_BAD_INPUT or ERR_TOO_LARGE, `*ret_reason` is a static string
 * that names the violated rule. */
ERR_CHECKED enum err external_node_validate(const struct external_node_node *node,
                                            const char **ret_reason);
/* Appends the node's row to `to`. Returns ERR_FULL if the buffer is full. */
ERR_CHECKED enum err external_node_encode(const struct external_node_node *node, struct buf *to);
/* Decodes a node's row. The result's slices point into `row`. Returns ERR_CORRUPT if it is
 * malformed. */
ERR_CHECKED enum err external_node_decode(struct bytes row, struct external_node_node *ret_node);
/* True if the two nodes are equal apart from their numbers and indices. */
bool external_node_same(const struct external_node_node *a, const struct external_node_node *b);

/* ---- writing: arguments must not point into the transaction ---------------------------------- */

/* Returns the number for a new external node, or ERR_FULL if EXTERNAL_NODE_NODES_MAX nodes
 * exist. */
ERR_CHECKED enum err external_node_next_number(struct table_txn *txn, uint32_t *ret_node);
/* Stores the node with the number and indices that it has. Reports a change of TABLE_NODES (see
 * external_node_number_of_key). */
ERR_CHECKED enum err external_node_store(struct apply *a, const struct external_node_node *node);
/* Removes the node's own rows, but not its instances or checks. Does nothing if the node does not
 * exist. */
ERR_CHECKED enum err external_node_remove(struct apply *a, uint32_t node);
/* Applies the command that restores an external node from a backup. Can reject it with
 * ERR_BAD_INPUT or ERR_EXISTS. */
ERR_CHECKED enum err external_node_apply_restore(struct apply *a, uint16_t kind, struct bytes body);

/* ---- reads: can return ERR_NOT_FOUND, ERR_CORRUPT or ERR_IO ---------------------------------- */

#define EXTERNAL_NODE_ROW_LETTER 'n'

/* Returns the node number in a TABLE_NODES key, or 0 if the key is not that of a node's row. */
uint32_t external_node_number_of_key(struct bytes key);
/* Reads an external node by number, and its encoded row unless `ret_row` is NULL. */
ERR_CHECKED enum err external_node_get(struct table_txn *txn, uint32_t node,
                                       struct external_node_node *ret_node, struct bytes *ret_row);
ERR_CHECKED enum err external_node_number_by_name(struct table_txn *txn, struct bytes name,
                                                  uint32_t *ret_node);
ERR_CHECKED enum err external_node_number_by_id(struct table_txn *txn, struct bytes id,
                                                uint32_t *ret_node);

/* The next three functions work like member_get, member_find and member_each, but cover both
 * cluster members and external nodes. An external node is reported as alive, with its row in
 * member.outside. A member hides an external node of the same name. */
ERR_CHECKED enum err external_node_or_member_get(struct table_txn *txn, uint32_t node,
                                                 struct member *ret_member);
ERR_CHECKED enum err external_node_any_find(struct table_txn *txn, struct bytes name,
                                            struct member *ret_member);
/* Visits all members and external nodes in name order. The scan runs in resumable batches if the
 * transaction has a table_mark for TABLE_NODES. */
ERR_CHECKED enum err external_node_any_each(struct table_txn *txn, member_visit_fn *visit,
                                            void *context);
/* Presents an external node as a struct member. `row` is the node's encoded row. The result borrows
 * `row` and the node's slices. */
struct member external_node_as_member(const struct external_node_node *node, struct bytes row);
/* If `member` is an external node, decodes its full record and returns true. For a cluster member,
 * returns false and leaves all fields except `meta` empty. */
bool external_node_of_member(const struct member *member, struct external_node_node *ret_node);

/* True if a change of the catalog's TABLE_MEMBERS concerns an external node. Changes are also
 * reported for the services and instances on that node, so a subscriber to those can ignore this
 * change. */
static inline bool external_node_is_changed(const struct apply_change *change)
{
    return change->key.len == sizeof(uint32_t) && registry_is_outside(get_u32_be(change->key.data));
}

/* Wraps registry_apply for commands from the Raft log. An agent's node can be removed while a
 * registration for it is in flight. Such a registration is rejected with ERR_NOT_FOUND, because it
 * would otherwise remain forever without a node. */
ERR_CHECKED enum err external_node_apply_registry_cmd(struct apply *a, uint16_t kind,
                                                      struct bytes body);

#endif
