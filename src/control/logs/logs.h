/* Logs: the lines that this node keeps, its own and copies of others' (ADR 0047).
 *
 * Place: control; one for the node, at work on the duties' edge. It runs node/logstore with the
 * node's disk, lanes, jobs, members and budget. Nothing here needs a leader or a majority. */
#ifndef LOGS_LOGS_H
#define LOGS_LOGS_H

#include "node/node.h"
#include "part/part.h"

struct logs;

struct logs_cfg {
    uint64_t retention_ms;
    uint64_t disk_bytes; /* that the lines may take on this node; 0: by core/budget alone */
};

/* Opens DATA/logs, and is ready for puts when it returns. On failure the note says why. */
ERR_CHECKED enum err logs_start(struct node *node, const struct logs_cfg *cfg,
                                struct logs **ret_logs, struct err_note *note);
/* Any thread, after all that use it have stopped. */
void logs_stop(struct logs *logs, void (*on_stopped)(void *self), void *self);
/* Any thread. */
const struct logs_cfg *logs_config(const struct logs *logs);

/* ---- on the duties' edge --------------------------------------------------------------------- */

struct logs_put {
    struct bytes record; /* io/segment; borrowed until done() */
    /* ERR_OK: synced here, and on one more node unless there is none to be had. ERR_NO_SPACE,
     * ERR_IO, ERR_STOPPING: it may be stored or not. Never inside logs_put. */
    void (*done)(struct logs_put *put, enum err err);
    /* private: */
    struct list link;
    uint64_t end;
};

/* The caller bounds how much is under way. */
void logs_put(struct logs *logs, struct logs_put *put);

/* A segment or a part that this node has. Of a unit there is one, the most complete. */
struct logs_unit {
    uint64_t origin; /* the storage id of the node that took its lines */
    uint64_t number;
    int64_t oldest; /* of its lines' times */
    int64_t newest;
    bool is_sealed;
    uint64_t size; /* of a segment: how much of it counts */
};

/* Those with lines of the times from..to, both included; with every put that is done. Owned by the
 * caller (mem_free). */
struct logs_unit *logs_units(struct logs *logs, int64_t from, int64_t to, size_t *ret_count);
/* Whether this node has all that it has ever taken, but for what retention has removed: then nobody
 * needs to read copies of it. */
bool logs_is_whole(const struct logs *logs);
/* A reader has found damage in it. */
void logs_damaged(struct logs *logs, const struct logs_unit *unit);

/* ---- on any thread --------------------------------------------------------------------------- */

/* Blocks. A segment that has been sealed since is opened as its part. The file is the caller's
 * (disk_close). ERR_NOT_FOUND: retention has removed it. ERR_IO. */
ERR_CHECKED enum err logs_open(struct logs *logs, const struct logs_unit *unit,
                               struct part_file *ret_file, struct err_note *note);

struct logs_status {
    uint64_t disk_bytes;
    uint64_t units;
    int64_t oldest;        /* the time of the oldest line; 0: there is none */
    raft_node_id follower; /* who gets the copy of what is taken now; 0: nobody */
    uint64_t alone_bytes;  /* of files that no other node is known to have */
    uint64_t damaged;      /* units */
    enum err refuses;      /* why puts fail; ERR_OK: they do not */
};

struct logs_status logs_status(struct logs *logs);

#endif
