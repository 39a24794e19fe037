/* Online restore: replaces the state with a backup, atomically at one log entry, while the cluster
 * keeps running.
 *
 * The tables exist twice: the live side and a staging side ("Sides" in table.h). The node that has
 * the backup (node_restore.c) sends it as commands, which the state machine dispatches here:
 *
 *   `begin`        reserves the staging side for this restore
 *   `rows` 0, 1 .. ordinary commands (a put, a registration ...) applied to the staging side;
 *                  they are invisible, and can write nothing that a client could not
 *   `commit`       swaps the sides, which takes the same time for any size of state
 *   or `sparing`   the same, but members keep their Consul services and checks, as agents
 *                  always do
 *   or `merge`     the rows were a list of changes, which are applied now (restore_merge.h)
 *   `clear` ...    deletes the old state, or an aborted restore, in small steps
 *   `anew` ...     aborts any other restore, clears it and begins; for groups in which no
 *                  leader does that cleanup
 *
 *   begin --> FILLING --commit--> DONE --clear--> (empty) --> begin of the next restore
 *                 \---give up, or a rejected row--> GIVEN_UP --clear--/
 *
 * All commands are idempotent: a repeated command gets the same result as the first. So a sender
 * that does not know the outcome sends the command again (restore_run.h). Only one restore runs at
 * a time, and the leader aborts a restore that makes no progress.
 *
 * A restore keeps the tables that have no sides (proposers, members, groups), the observed member
 * roles, and the settings that describe the cluster. Indices never decrease: every row of the new
 * state is reported as modified at the commit's index.
 *
 * Row: TABLE_RESTORE "last" -> version u8 = 1 | phase u8 | clear u8 | id u64 | next u64 | index u64
 * | why u8 | reason blob. */
#ifndef RESTORE_RESTORE_H
#define RESTORE_RESTORE_H

#include "apply/apply.h"

/* Command kinds. */
enum {
    RESTORE_CMD_BEGIN = 0x0701,
    RESTORE_CMD_ROWS = 0x0702,
    RESTORE_CMD_COMMIT = 0x0703,
    RESTORE_CMD_GIVE_UP = 0x0704,
    RESTORE_CMD_CLEAR = 0x0705,
    RESTORE_CMD_ANEW = 0x0706,
    /* this and RESTORE_CMD_MERGE have the same body as a commit */
    RESTORE_CMD_COMMIT_SPARING = 0x0707,
    RESTORE_CMD_MERGE = 0x0708,
    /* the two commits from feature level 4 on, which also call the `keep_pending` hooks */
    RESTORE_CMD_COMMIT_FOURTH = 0x0709,
    RESTORE_CMD_COMMIT_SPARING_FOURTH = 0x070a
};

enum {
    /* Limits of one RESTORE_CMD_CLEAR, chosen so that it takes a few milliseconds. */
    RESTORE_CLEAR_ROWS = 1000,
    RESTORE_CLEAR_BYTES = 2 * 1024 * 1024,
    RESTORE_PIECE_MAX = 512 * 1024 /* bytes of a merge's item list in one rows command */
};

enum restore_phase {
    RESTORE_FILLING = 1,
    RESTORE_DONE = 2,
    RESTORE_GIVEN_UP = 3
};

/* The state of the most recently started restore. */
struct restore {
    uint64_t id; /* 0 if there has never been a restore */
    enum restore_phase phase;
    bool clear; /* the staging side of the tables is empty */
    /* Number of the next expected rows command. After a merge is DONE, the number of skipped
     * items. */
    uint64_t next;
    uint64_t index;      /* log index of the commit; 0 unless the phase is RESTORE_DONE */
    enum err why;        /* if RESTORE_GIVEN_UP: the error that rejected a row, or ERR_OK */
    struct bytes reason; /* message for `why`; borrowed from the transaction */
};

/* The following functions encode command bodies. They return ERR_FULL if the buffer is too
 * small. */

/* Encodes the command that begins a restore. `id` is a random number other than 0. The command can
 * be rejected with ERR_EXISTS (another restore is in progress), ERR_FULL (the staging side is still
 * being cleared; retry later) or ERR_CONFLICT (this restore has ended). */
ERR_CHECKED enum err restore_begin_encode(uint64_t id, struct buf *to);
/* Encodes a command that aborts and clears any other restore and then begins this restore. It is
 * for data groups, whose leaders do not clean up restores. The result's value is 1 once the restore
 * has begun, or 0 if more must be cleared and the command must be sent again. It is rejected with
 * ERR_CONFLICT if this restore has ended. */
ERR_CHECKED enum err restore_anew_encode(uint64_t id, struct buf *to);
/* Encodes batch `number` of the backup's rows; `commands` is built with restore_rows.h. The
 * result's value is the number of the next expected batch. If that is `number` again, a row was
 * rejected, and the next command receives the reason. The command can be rejected with ERR_CONFLICT
 * (the restore is done or was aborted), ERR_EXISTS (another restore has begun since, so this
 * restore's outcome is no longer known), or the error that rejected a row. */
ERR_CHECKED enum err restore_rows_encode(uint64_t id, uint64_t number, struct bytes commands,
                                         struct buf *to);
/* Encodes the commit of a restore. `count` is the number of rows commands. The result's value is
 * the index of the entry that made the backup live. The command can be rejected like that of
 * restore_rows_encode, or with ERR_INCOMPLETE if rows are missing. */
ERR_CHECKED enum err restore_commit_encode(uint64_t id, uint64_t count, struct buf *to);
/* Encodes a command that aborts the restore, but only if `next` is still the next expected batch;
 * UINT64_MAX aborts in any case. The command can be rejected with ERR_CONFLICT. */
ERR_CHECKED enum err restore_give_up_encode(uint64_t id, uint64_t next, struct buf *to);
/* Encodes one step of clearing the staging side of the tables. The result's value is 1 if there is
 * more to clear. The command is rejected with ERR_CONFLICT while a restore is in progress. */
ERR_CHECKED enum err restore_clear_encode(struct buf *to);

/* Applies a restore command. Changes are reported for TABLE_RESTORE; a commit reports that the
 * whole state was replaced (apply_sink.replaced). */
ERR_CHECKED enum err restore_apply(struct apply *a, uint16_t kind, struct bytes body);

/* Returns the kind of the commit for a cluster at feature level `level`. */
uint16_t restore_commit_kind(uint32_t level, bool spares_members);

/* True if `commit_body` is a commit for `restore`, and that restore is still in progress. */
bool restore_awaits(const struct restore *restore, struct bytes commit_body);

/* Reads the state of the most recent restore. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err restore_get(struct table_txn *txn, struct restore *ret_restore);

#endif
