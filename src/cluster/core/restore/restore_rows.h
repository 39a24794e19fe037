/* Converts the rows of a backup file into the commands that recreate them in a restore. Each
 * subsystem encodes its own rows (machine_hooks.h).
 *
 * These rows are not restored: derived rows (services, secondary indexes, tombstones), rows about
 * the cluster itself, and ZooKeeper sessions with their ephemeral nodes. */
#ifndef RESTORE_RESTORE_ROWS_H
#define RESTORE_RESTORE_ROWS_H

#include "bytes/bytes.h"
#include "err/err.h"
#include "machine/machine_table.h"

enum {
    /* Target size of one rows command, chosen so that applying it takes a few milliseconds. */
    RESTORE_ROWS_ENOUGH = 1000,
    RESTORE_BYTES_ENOUGH = 768 * 1024,
    /* Hard limit of one rows command. It allows for the target size plus one more snapshot chunk
     * (at most 256 KiB and one row) or one stream message. */
    RESTORE_COMMANDS_MAX = 8 * 1024 * 1024 - 1024,
    /* Limits of `body` and `removed` below. The subsystems that need the most assert that they are
     * enough. */
    RESTORE_BODY_MAX = 7 * 1024 * 1024 + 4164,
    RESTORE_REMOVED_MAX = 65 * 1024
};

struct restore_rows {
    struct buf commands; /* the `commands` argument for restore_rows_encode */
    uint32_t count;      /* rows in `commands`; some rows count as several */
    uint32_t level;      /* highest feature level of any command so far (level.h) */
    bool has_fleet;      /* the backup has a row of the fleet (deployed services) */
    /* The caller may set the target cluster's feature level, so that newer commands are used. */
    uint32_t cluster_level;
    /* For the hooks that encode rows (machine_hooks.h). */
    struct buf body;       /* receives the command for one row */
    struct buf removed;    /* the `markers` of struct kv_removed: removed key subtrees */
    uint64_t applied;      /* applied index of the state in the backup file */
    uint32_t acl_named[2]; /* the ACL policies and roles so far; see access_restore_row_encode */
    /* Private. */
    const struct machine_table *machine;
    uint8_t side;
};

void restore_rows_init(struct restore_rows *rows, const struct machine_table *machine);
void restore_rows_done(struct restore_rows *rows);
/* Empties the batch, after its commands have been sent or are no longer needed. */
void restore_rows_clear(struct restore_rows *rows);
/* True if the batch is large enough and should be sent now. */
bool restore_rows_enough(const struct restore_rows *rows);
/* Adds the next row of the backup file to the batch. `stored` is the table's number as stored in
 * the file. Errors: ERR_CORRUPT (no command produces such a row), ERR_FULL (more data at once than
 * a file written by a node contains). */
ERR_CHECKED enum err restore_rows_add(struct restore_rows *rows, enum table_id stored,
                                      struct bytes key, struct bytes value);
/* Adds a stream message in its stored form (stream.h). Call it after all rows, for each message
 * that the rows list as live. Error: ERR_FULL. */
ERR_CHECKED enum err restore_rows_add_message(struct restore_rows *rows, uint64_t stream,
                                              uint64_t sequence, struct bytes stored);

#endif
