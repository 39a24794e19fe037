/* Tracks the cluster's feature level, which says which commands every node can apply.
 *
 * A binary knows all commands up to LEVEL_NEWEST, and each command kind declares the level that
 * introduced it (see the machine module). The active level is a committed value. node_propose
 * accepts no command above it, so two versions can run side by side during an upgrade. The level
 * never decreases. The leader's member controller raises it: at once in a new cluster, otherwise an
 * hour after the last member was upgraded, or when an operator requests it.
 *
 * Storage: TABLE_SETTINGS has a row "groups.level.<N>" for each level above the first that was ever
 * activated, and the highest N counts. A late or duplicate raise therefore lowers nothing. A raise
 * is an ordinary put of a setting, which every released version can apply. A restore keeps these
 * rows, like all settings that begin with SETTING_OF_CLUSTER. "groups.level.keep" holds the level
 * above which the cluster must not rise automatically. */
#ifndef LEVEL_LEVEL_H
#define LEVEL_LEVEL_H

#include "setting/setting.h"

enum {
    LEVEL_FIRST = 1,           /* released as c1cb34e; active if no level is stored */
    LEVEL_SECOND = 2,          /* released as 8efb36d0 */
    LEVEL_THIRD = 3,           /* released as 472fc8fa */
    LEVEL_FOURTH = 4,          /* released as 0ae66464 */
    LEVEL_FIFTH = 5,           /* released as 19f96ad9 */
    LEVEL_SIXTH = 6,           /* not released yet: new and changed commands go here */
    LEVEL_NEWEST = LEVEL_SIXTH /* the highest feature level that this binary supports */
};

/* Encodes the body of the SETTING_CMD_PUT that activates a feature level above LEVEL_FIRST.
 * ERR_FULL if the buffer is full. */
ERR_CHECKED enum err level_raise_encode(uint32_t level, struct buf *to);
/* Encodes the body of the SETTING_CMD_PUT that stops automatic raises above this feature level. A
 * `level` of 0 allows automatic raises again. */
ERR_CHECKED enum err level_encode_hold_command(uint32_t level, struct buf *to);
/* True if a change of this setting can change the active feature level. */
bool level_is_row(struct bytes setting);
/* Reads the active feature level from the state. It may be above LEVEL_NEWEST. Errors: ERR_CORRUPT,
 * ERR_IO. */
ERR_CHECKED enum err level_read_active(struct table_txn *txn, uint32_t *ret_level);

/* The inputs from which the leader decides whether to raise the feature level. */
struct level_raise_inputs {
    uint32_t active;
    uint32_t known; /* the highest feature level that all members support; 0 if unknown */
    bool is_held;   /* an operator has disabled automatic raises */
    bool is_new;    /* no binary with a level below `known` was ever in the cluster */
    /* Since when all members support `known`. Only used if `known` is above the active level. */
    clk_ns known_since;
};

/* Delay before the feature level rises automatically. Until then, an upgrade can be rolled back. */
#define LEVEL_RAISE_DELAY CLK_S(3600)

/* Reads the fields `active` and `is_held` from the replicated state. Errors: ERR_CORRUPT,
 * ERR_IO. */
ERR_CHECKED enum err level_raise_inputs_read(struct table_txn *txn,
                                             struct level_raise_inputs *ret_view);

/* The highest feature level that all members support, and since when. Zero-initialize it. */
struct common_feature_level {
    uint32_t level;
    clk_ns since;
};

/* Records the feature level that all members support now. The waiting period restarts whenever that
 * level changes, so each upgrade can be rolled back for the whole period. */
void level_track_highest_common(struct common_feature_level *known, uint32_t level, clk_ns now);
/* True if it is time to raise the feature level to the highest level that all members support. */
bool level_raise_is_due(const struct level_raise_inputs *view, clk_ns now);

#endif
