/* Partial restore (merge): replaces the data that Consul's API exposes with another system's
 * snapshot, atomically at one log entry. See also restore.h.
 *
 * Znodes, routes and settings must be kept and may change during the restore, so the sides of the
 * tables cannot be swapped. Instead the staging side holds a list of *items*, split into pieces
 * under the keys 0, 1 ... RESTORE_CMD_MERGE removes the existing data and applies the items with
 * the same commands that clients use. The time for that entry grows with the list, which is why the
 * list is limited.
 *
 *   1. Keys, sessions, prepared queries and external nodes are removed. All access control data
 *      is removed if the list has an access item; the caller's own token is kept.
 *   2. Services and checks on members and agents are neither removed nor written.
 *   3. A rejected item is skipped and reported. So are, at the end, the roles and tokens that
 *      link to a required policy or role that was not restored.
 *
 *   item:  length u32 | thing u8 | name blob | node blob | body
 *   reply: {thing u8 | name blob | reason blob} of the first skipped items | skipped count u64 */
#ifndef RESTORE_MERGE_RESTORE_MERGE_H
#define RESTORE_MERGE_RESTORE_MERGE_H

#include "restore/restore.h"

enum {
    RESTORE_ITEMS_MAX = 1000000,
    /* limit on the external nodes, services and checks that a merge removes */
    RESTORE_REPLACED_MAX = 100000,
    RESTORE_ITEMS_BYTES_MAX = 256 * 1024 * 1024,
    RESTORE_ITEM_MAX = 2 * 1024 * 1024,
    RESTORE_REPORTED_MAX = 100
};

#define RESTORE_REPLACED_TOO_MANY                                                                  \
    "this cluster has more than 100000 outside nodes, services and checks, which a restore "       \
    "removes at once: deregister some, or use flotilla import consul"
#define RESTORE_MISSING_POLICY "a policy or role of it has not come, without which it might do more"

/* The kinds of item; each comment describes the item's body. The numbers must not change. In the
 * list, an item comes after the items that it depends on. */
enum restore_item_kind {
    RESTORE_CALLER = 1, /* the id of the caller's token */
    /* the body of a transaction that sets the node; likewise for a service or check */
    RESTORE_NODE,
    RESTORE_SERVICE,
    RESTORE_CHECK,
    RESTORE_SESSION, /* the body of LOCK_CMD_CREATE, for any node */
    RESTORE_KEY,     /* the key's encoded record */
    RESTORE_QUERY,   /* the body of PREPARED_QUERY_CMD_CREATE */
    RESTORE_ACCESS,  /* the body of ACCESS_CMD_PUT */
    /* kind u8 | id of a required policy or role; follows that object's item, if any */
    RESTORE_NEEDED
};

struct restore_item {
    enum restore_item_kind thing;
    /* the key, or the id of a service, check or token; otherwise a name for display */
    struct bytes name;
    struct bytes node; /* name of the node that the item describes or belongs to */
    struct bytes body;
};

/* Appends the item to `list`, which is unchanged on failure. Errors: ERR_TOO_LARGE, ERR_FULL
 * (buffer). */
ERR_CHECKED enum err restore_item_add(const struct restore_item *item, struct buf *list);
/* Returns the name of an item kind ("key", "node", ...), as a static string. */
const char *restore_thing_name(enum restore_item_kind kind);
/* Appends the content of rows command `number`, which stores `piece` of the item list. Errors:
 * ERR_FULL (buffer), ERR_TOO_LARGE. */
ERR_CHECKED enum err restore_piece_encode(uint64_t number, struct bytes piece, struct buf *to);

/* Opens the reply of a merge and returns the number of skipped items. Pass *ret_skipped to
 * restore_told_next to read the reported items. */
uint64_t restore_reply_open(struct bytes reply, struct reader *ret_skipped);
/* Reads the next skipped item from a merge's reply; ret_item->body is the reason. Returns false at
 * the end. */
bool restore_told_next(struct reader *skipped, struct restore_item *ret_item);

/* Applies the first `pieces` pieces of a merge's item list, and writes the reply except for the
 * final count. Reports no changes to watchers. Rejects the command if the state has too much to
 * remove. */
ERR_CHECKED enum err restore_merge(struct apply *a, uint64_t pieces, uint64_t *ret_left_out);

/* Copies the services and checks of agents, and of members if `members_too`, to the staging side so
 * that they survive the restore. Defined in restore_keep_agents.c. */
ERR_CHECKED enum err restore_preserve_agents(struct apply *a, bool members_too);
#endif
