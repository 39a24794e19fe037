/* Starts a new cluster from an old cluster's data: from a surviving node when the quorum is
 * permanently lost (recover_look, recover_write), or from a backup (recover_found). In both cases
 * one data directory becomes that of the only voter. The command line calls this offline; no engine
 * is running.
 *
 * recover_write does the following in order, so that a crash leaves either the old cluster's
 * directory or a directory that no old member communicates with:
 *   1. It gives the identity a new cluster id. A node of the old cluster that comes back, and
 *      may have committed entries that this node lacks, then belongs to another cluster, and
 *      the two nodes reject each other.
 *   2. It appends an entry to every group, in a term above all that this disk has seen: a
 *      configuration with only this node. At its next start the node elects itself and thereby
 *      commits its whole log. A log with a gap is truncated before the gap, unless the state
 *      from a clean stop has the missing entries; that state then replaces the log as a
 *      snapshot. A data group that had other replicas and is incomplete here is dropped: its
 *      old voters never return, so it has no leader and the list of groups shows it as lost.
 *   3. After that entry in group 1, it appends MEMBER_CMD_ALONE, which removes the other nodes'
 *      disks from the member table, so that new empty disks can take their ids. In a data group it
 *      appends an empty command instead. The proposer MACHINE_OFFLINE tells the state machine that
 *      the group may have lost entries.
 *
 * This is outside Raft's guarantees: once the quorum is gone, it is unknown which writes were
 * acknowledged. The report of recover_look lists what is known about the loss, for an operator to
 * decide. Joint consensus is skipped on purpose, since it needs a quorum of the old members. */
#ifndef RECOVER_RECOVER_H
#define RECOVER_RECOVER_H

#include "clk/clk.h"
#include "disk/disk.h"
#include "disk/identity.h"
#include "raft/raft.h"

#include <stdbool.h>

struct loop;

/* The state of one group's log on this disk. */
struct recover_group {
    raft_group_id group;
    /* Why the group cannot be recovered and is dropped, as a static string; NULL if it is
     * recovered. */
    const char *unfit;
    bool cut;         /* entries after `last` are lost, and may have been acknowledged */
    bool from_state;  /* the log has a gap, but the stored state reaches `last` */
    raft_index lost;  /* highest index that the log still has beyond `last`; 0 if there is none */
    raft_index first; /* first index in the log; last + 1 if no entries follow the snapshot */
    raft_index last;
    raft_term last_term;
    clk_ms last_time_ms; /* time of the last entry in the log; 0 if unknown */
    raft_term term;      /* the highest term that this disk has seen */
    /* Index up to which entries are certainly committed: the newest snapshot mark, or the state's
     * applied index at a clean stop. */
    raft_index committed;
    raft_index config_index;
    struct raft_config config; /* the newest configuration in the log */
    /* The log has no configuration but the state is usable, so `config` contains only this node. */
    bool members_lost;
};

struct recover_report {
    struct identity identity;
    /* an unfinished write at the end of the log, never acknowledged, will be truncated */
    bool torn;
    struct recover_group *groups; /* in ascending order of group id */
    uint32_t group_count;
};

/* Callback that returns the index that a group's state had applied at a clean stop, or 0 if that is
 * unknown. */
struct recover_state {
    raft_index (*applied)(void *context, raft_group_id group);
    void *context;
};

/* Inspects the data directory without changing it, and fills in the report. Always free the report
 * with recover_report_done, even after an error. Errors, described in the note: ERR_NOT_FOUND (no
 * data directory, or it never belonged to a cluster), ERR_CORRUPT (the identity is corrupt, or
 * nothing is left of group 1's log), ERR_MISMATCH (a newer format), ERR_IO. */
ERR_CHECKED enum err recover_look(struct disk *disk, const struct recover_state *state,
                                  struct recover_report *ret_report, struct err_note *note);

void recover_report_done(struct recover_report *report);

/* True if any group's configuration has a voter other than this node's current disk, any log has a
 * gap, or any group is `unfit`. */
bool recover_is_needed(const struct recover_report *report);

/* Returns the snapshot metadata for a group that is recovered from its stored state instead of its
 * log. */
struct raft_snapshot_meta recover_meta(const struct recover_group *group);

/* Durably performs the recovery described at the top of this file. The caller must have locked the
 * directory (disk_loop_open on this loop), called recover_look, and written the snapshot files of
 * the groups that are recovered from their state. `random` is any number; the new cluster id is
 * derived from it and the old id. Returns errors from the identity and the WAL. After an error the
 * directory may already have its new cluster id, and another call completes the recovery. */
ERR_CHECKED enum err recover_write(struct loop *loop, struct disk *disk,
                                   const struct recover_report *report, uint64_t random,
                                   uint64_t *ret_cluster_id, struct err_note *note);

/* Returns ERR_OK if the directory has neither a log nor an identity, else ERR_EXISTS. May also fail
 * with ERR_IO. */
ERR_CHECKED enum err recover_is_empty(struct disk *disk, struct err_note *note);

struct recover_part {
    raft_group_id group;
    struct raft_snapshot_meta meta;
    clk_ms time_ms; /* time of the group's last entry; group 1 may be ahead of it */
};

/* The backup from which a new cluster is created: verified snapshot files of group 1 and of the
 * data groups. The files must already be in the directory's snapshot folder, under their proper
 * names. */
struct recover_backup {
    struct raft_snapshot_meta meta; /* metadata of group 1's snapshot */
    clk_ms time_ms;                 /* time of the last entry in group 1's snapshot */
    raft_node_id node;
    struct recover_part *groups;
    uint32_t group_count;
    raft_term groups_term; /* highest term of any data group, as recorded in group 1 */
};

/* Creates the log and then the identity of a new cluster in an empty directory that the caller has
 * locked. The log begins with the snapshot mark and a configuration with only this node, in the
 * next term, so indices continue from the backup. `random` holds any two numbers, from which the
 * disk's id and the new cluster id are derived. A crash before the end leaves a directory from
 * which no node starts. Returns ERR_EXISTS if there is already a log or an identity, or errors from
 * the WAL and the identity. */
ERR_CHECKED enum err recover_found(struct loop *loop, struct disk *disk,
                                   const struct recover_backup *backup, const uint64_t random[2],
                                   uint64_t *ret_cluster_id, struct err_note *note);

#define RECOVER_PREDECESSOR_FILE "predecessor"

/* Records the storage ID that `node` had in the backup, in the data directory that is being
 * restored. Fails like disk_replace. */
ERR_CHECKED enum err recover_note_predecessor(struct disk *disk, const struct raft_config *members,
                                              raft_node_id node, struct err_note *note);

#endif
