/* Autopilot settings (Consul's term): which membership changes the leader may make automatically.
 *
 * The members controller acts on these settings. They describe this cluster and not its data, so a
 * restore keeps them.
 *
 * Command body: version u8 = 1 | compares u8 | the fields, with the expected modify index.
 * Row: the setting "groups.pilot", whose value is the fields: removes_dead u8 | voters_min u32 |
 * settling_ms u64 | trailing_max u32 | contact_ms u64 | no_migration u8 | zone_tag, version_tag
 * blobs | modify u64. */
#ifndef MEMBER_MEMBER_AUTOPILOT_H
#define MEMBER_MEMBER_AUTOPILOT_H

#include "apply/apply.h"

enum {
    MEMBER_CMD_PILOT = 0x0308,
    MEMBER_AUTOPILOT_TAG_MAX = 256
};

struct member_pilot {
    /* True to remove members that have been unreachable for SETTING_GROUP_PATIENCE_MS and have lost
     * their replicas. */
    bool removes_dead;
    /* minimum number of voters that must remain when dead members are removed */
    uint32_t voters_min;
    uint64_t settling_ms; /* how long a learner must be alive before it becomes a voter */
    /* maximum number of entries that a healthy member may be behind the leader */
    uint32_t trailing_max;
    /* The following settings have no effect and are stored only so that clients can read them back.
     * Slices are borrowed. */
    uint64_t contact_ms;
    bool no_migration;
    struct bytes zone_tag;
    struct bytes version_tag;
    uint64_t modify_index; /* 1 if the settings were never written */
};

/* Encodes a command that stores the autopilot settings. If `compares` is true, the command takes
 * effect only if pilot->modify_index equals the stored index (compare-and-set). The result's value
 * says whether it took effect. Errors: ERR_TOO_LARGE (a tag is too long), ERR_FULL (buffer). */
ERR_CHECKED enum err member_autopilot_encode(const struct member_pilot *autopilot, bool compares,
                                             struct buf *to);
/* Applies MEMBER_CMD_PILOT. Rejects a malformed command with ERR_BAD_INPUT. */
ERR_CHECKED enum err member_pilot_apply(struct apply *a, struct reader *r);
/* Reads the autopilot settings that are in effect. */
ERR_CHECKED enum err member_pilot_get(struct table_txn *txn, struct member_pilot *ret_autopilot);

#endif
