/* Defines the context that every state machine of the replicated state receives to apply one
 * command, and the result that it gives back.
 *
 * This module builds on the table module and is used by kv, registry, the gateway configuration,
 * member, setting and machine.
 *
 * Rules for all commands and their apply functions:
 *   1. Deterministic: the outcome depends only on the tables and the command. The only clock is
 *      time_ms and the only counter is index; both come from the log entry.
 *   2. Atomic: a rejected command (result.err != ERR_OK) has written nothing. Either everything is
 *      checked before the first write, or the writes are rolled back (undo.h).
 *   3. A rejection is an ordinary result. An error *returned* by an apply function is fatal
 *      (ERR_UNSUPPORTED for a command version that this binary does not know; ERR_NO_SPACE,
 *      ERR_IO, ERR_CORRUPT): the caller aborts the transaction and stops the node.
 *   4. A command body begins with its version (u8). New fields, new enum values and changed limits
 *      need a new version, because replicas that interpret the same bytes differently diverge.
 *   5. Limits are checked when a command is encoded and again when it is applied, because the
 *      bytes may come from a faulty node. */
#ifndef APPLY_APPLY_H
#define APPLY_APPLY_H

#include "bytes/bytes.h"
#include "clk/clk.h"
#include "err/err.h"
#include "table/table.h"

#include <stdbool.h>
#include <stdint.h>

enum {
    APPLY_REASON_MAX = 192, /* includes the terminating zero; longer text is truncated */
    APPLY_BODY_VERSION = 1
};

/* Describes a change to one row. Rows of TABLE_META, TABLE_PROPOSERS, TABLE_TOMBSTONES and
 * TABLE_INDEXES are never reported. */
struct apply_change {
    enum table_id table;
    bool deleted;
    bool below;   /* the change affects all rows whose keys begin with `key` */
    uint8_t what; /* a detail code defined by the table's module; 0 if there is none */
    uint64_t index;
    struct bytes key; /* borrowed during the call */
    /* Extra data defined by the table's module, usually empty. Borrowed during the call. */
    struct bytes more;
    struct bytes who; /* the principal of the entry's command; borrowed during the call */
};

/* A message that a stream has stored. The tables record that the message exists, but do not hold
 * its bytes. */
struct apply_message {
    uint64_t stream; /* the stream's id */
    uint64_t born;   /* the `born` field of the struct stream */
    uint64_t seq;
    /* Subject, headers and data, as encoded by the stream module. Borrowed during the call. */
    struct bytes bytes;
};

/* Receives changes in the order in which they were made. The callbacks cannot fail: a receiver that
 * cannot keep up must handle that itself. */
struct apply_sink {
    void (*change)(struct apply_sink *self, const struct apply_change *change);
    /* Called when the whole state was replaced at log entry `index`. Subscribers must then re-read
     * everything. */
    void (*replaced)(struct apply_sink *self, uint64_t index);
    /* Called for each stored message, in sequence order within a stream. NULL if messages are not
     * retained. */
    void (*message)(struct apply_sink *self, const struct apply_message *message);
};

/* The result of a command, as returned to its proposer. */
struct apply_result {
    enum err err;                  /* ERR_OK, or why the command was rejected */
    uint64_t value;                /* depends on the command; boolean results are 1 or 0 */
    char reason[APPLY_REASON_MAX]; /* human-readable reason for a rejection; otherwise "" */
};

struct apply_undo_log;
struct machine_table;
struct tree_twin;

struct apply {
    struct table_txn *txn;
    uint64_t index;              /* index of the log entry, > 0 */
    clk_ms time_ms;              /* timestamp of the log entry */
    struct bytes principal;      /* the identity that requested the command */
    struct apply_sink *changes;  /* receives change notifications; may be NULL */
    struct apply_undo_log *undo; /* NULL if writes are final; see undo.h */
    /* NULL unless znodes are also exposed elsewhere, such as in the KV store */
    struct tree_twin *twin;
    struct buf *record; /* scratch buffer for one encoded record, up to TABLE_VALUE_MAX */
    /* Initially empty. Takes response data for the proposer beyond the result's numeric value. */
    struct buf *reply;
    struct apply_result *result;
    bool is_derived; /* the tables are local to this node and never compared with replicas */
    /* All commands and hooks, for commands that span subsystems. Set by machine_apply. */
    const struct machine_table *machine;
};

/* Marks the command as rejected. Returns ERR_OK, so that callers can write `return
 * apply_refuse(...)`. */
enum err apply_refuse(struct apply *a, enum err why, const char *reason);
/* Like apply_refuse, but adds the offending value to the message: `reason: "subject"`. */
enum err apply_refuse_about(struct apply *a, enum err why, const char *reason,
                            struct bytes subject);

/* Opens a reader on a command body, positioned after the version byte. Returns ERR_UNSUPPORTED if
 * the version is not APPLY_BODY_VERSION. An empty body gives a reader in the failed state. */
ERR_CHECKED enum err apply_body_open(struct bytes body, struct reader *ret_reader);
/* Like apply_body_open, for a command that has versions up to `newest`. */
ERR_CHECKED enum err apply_body_open_up_to(uint8_t newest, struct bytes body,
                                           struct reader *ret_reader, uint8_t *ret_version);
/* True if the reader consumed the whole body without an error. */
bool apply_body_whole(const struct reader *r);

/* Call table_put or table_delete and report the change to the sink. `key` must not be borrowed from
 * the transaction. The errors are those of the table functions, except that apply_delete returns
 * ERR_CORRUPT if the row is missing, because the caller has already seen the row. */
ERR_CHECKED enum err apply_put(struct apply *a, enum table_id table, struct bytes key,
                               struct bytes value);
ERR_CHECKED enum err apply_delete(struct apply *a, enum table_id table, struct bytes key);

/* Reports a change to the sink, for a row written directly with table_put or table_delete. The
 * reported index is that of the current log entry. */
void apply_report(struct apply *a, const struct apply_change *change);

/* Sets *ret_same if the stored row equals a->record. The modify index, a u64 at offset
 * modify_index_at, is ignored, because after a restore readers are given a later index than the row
 * stores. */
ERR_CHECKED enum err apply_unchanged(struct apply *a, enum table_id table, struct bytes key,
                                     size_t modify_index_at, bool *ret_same);

/* "Last changed" counters of whole areas, kept in TABLE_INDEXES. */
enum apply_area {
    APPLY_AREA_SERVICES = 1, /* the set of instances and their registration data */
    APPLY_AREA_CHECKS = 2,
    APPLY_AREA_MEMBERS = 3,
    APPLY_AREA_ROUTES = 4,
    APPLY_AREA_GROUPS = 5,
    APPLY_AREA_LOCKS = 6,
    APPLY_AREA_QUERIES = 7,
    APPLY_AREA_COORDINATES = 8,
    APPLY_AREA_ACCESS = 9,
    /* checks of the cluster members themselves; only in derived tables */
    APPLY_AREA_MEMBER_CHECKS = 10,
    APPLY_AREA_FLEET = 11
};

/* First byte of each key in TABLE_INDEXES, which identifies the index that the row belongs to. */
enum apply_index_prefix {
    APPLY_INDEX_AREA = 'x',
    APPLY_INDEX_TOMBSTONES = 't',
    APPLY_INDEX_INSTANCE_BY_ID = 'i',
    APPLY_INDEX_INSTANCE_BY_NODE = 'n',
    APPLY_INDEX_CHECK_BY_ID = 'c',
    APPLY_INDEX_CHECK_BY_INSTANCE = 's',
    APPLY_INDEX_CHECK_BY_OWNER = 'o',
    APPLY_INDEX_CHECK_OF_NODE = 'l',
    APPLY_INDEX_MODES = 'a',
    APPLY_INDEX_MEMBER_OBSERVED = 'm',
    APPLY_INDEX_EPHEMERAL = 'e',
    APPLY_INDEX_REAPABLE = 'w',
    APPLY_INDEX_ENDING = 'p',
    APPLY_INDEX_ENDED = 'q',
    APPLY_INDEX_COUNT = 'u',
    APPLY_INDEX_HELD = 'h',
    APPLY_INDEX_TREE = 'z'
};

ERR_CHECKED enum err apply_area_bump(struct apply *a, enum apply_area area);
/* Returns the index of the last change in `area`, at least 1. Like every index given to clients, it
 * never decreases (table_index_told). */
ERR_CHECKED enum err apply_area_index(struct table_txn *txn, enum apply_area area,
                                      uint64_t *ret_index);

/* Begins the body of a command in `to`: writes APPLY_BODY_VERSION and returns the writer. */
static inline struct writer apply_body_begin(struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, APPLY_BODY_VERSION);
    return w;
}

#endif
