/* Incremental garbage collection of rows that commands have logically deleted.
 *
 * A command that deletes an unbounded number of rows only records the deletion in a few rows, and
 * all readers treat the data as deleted from that entry on. Examples are a key subtree (kv.h) and a
 * session's znodes (tree.h). The rows themselves are deleted in steps of a few milliseconds each,
 * so that other commands can run in between. The leader's members controller proposes steps as long
 * as there is work, and the state machine dispatches them here. The same steps count the znodes
 * under a new quota (tree_quota_count.c).
 *
 * Each subsystem lists its sources of garbage in its hooks (machine_hooks.h).
 *
 * Body of a step: version u8 = 1 | rows u32. */
#ifndef GC_GC_H
#define GC_GC_H

#include "apply/apply.h"

/* Command kinds. */
enum {
    GC_CMD_STEP = 0x0a01
};

enum {
    /* Limits of one step, chosen so that it takes one or two milliseconds. */
    GC_ROWS = 250,
    GC_BYTES = 1024 * 1024
};

/* Encodes one garbage collection step that examines up to `rows` rows (1..GC_ROWS). The result's
 * value is 1 if there may be more work. Error: ERR_FULL (buffer). */
ERR_CHECKED enum err gc_step_encode(uint32_t rows, struct buf *to);
ERR_CHECKED enum err gc_apply(struct apply *a, uint16_t kind, struct bytes body);

/* Reports whether there is garbage to collect. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err gc_is_wanted(const struct machine_table *machine, struct table_txn *txn,
                                  bool *ret_wanted);

#endif
