/* Settings are named values in the replicated state that can change the result of commands.
 *
 * They are replicated because every replica must apply a command with the same settings. Applying a
 * put stores any well-formed name and value, so that different versions keep identical tables.
 * Frontends therefore validate with setting_check first, which knows the names. Readers use the
 * default if a setting is missing or unreadable, and clamp the value to its range. */
#ifndef SETTING_SETTING_H
#define SETTING_SETTING_H

#include "apply/apply.h"

enum {
    SETTING_FLAP_FAILURES_MAX = 32, /* the largest value of SETTING_FLAP_FAILURES */
    SETTING_NAME_MAX = 64,          /* maximum length of a name; the characters are a-z 0-9 _ . */
    /* Limit (bytes): The value of a cluster setting. */
    SETTING_VALUE_MAX = 1024,
    SETTING_LARGE_MAX = 64 * 1024 /* maximum size of a value from setting_put_large_encode */
};

/* Command kinds. */
enum {
    SETTING_CMD_PUT = 0x0501,
    SETTING_CMD_REMOVE = 0x0502
};

/* Settings with this prefix describe the cluster rather than its data, so a restore keeps them. */
#define SETTING_OF_CLUSTER "groups."
/* The same holds for this prefix, whose settings need feature level 5. */
#define SETTING_OF_NETWORK "network."

enum setting_id {
    SETTING_TOMBSTONES_MAX,    /* number of tombstones above which a batch is reaped */
    SETTING_TOMBSTONES_AGE_MS, /* age at which a tombstone may be reaped */
    SETTING_GROUPS,            /* desired number of data groups */
    SETTING_GROUP_REPLICAS,    /* replicas per data group; an even number is rounded down to odd */
    SETTING_GROUP_PATIENCE_MS, /* a node that is unreachable for this long loses its replicas */
    SETTING_ZOOKEEPER_FRESH,   /* 1 makes reads by ZooKeeper clients linearizable */
    SETTING_INSTANCES_ROOT, /* root of the znodes that are service instances, in Curator's layout */
    /* root of the znodes that are providers, in Dubbo's per-interface layout */
    SETTING_PROVIDERS_ROOT,
    /* This setting and the next two are the paths under which instances from other protocols appear
     * as znodes, one path per format. */
    SETTING_MIRROR_SPRING,
    SETTING_MIRROR_DUBBO,
    SETTING_MIRROR_PLAIN,
    SETTING_FLAP_FAILURES, /* this setting and the next two fill struct flap_damping_cfg */
    SETTING_FLAP_WINDOW_MS,
    SETTING_FLAP_HOLD_MS,
    /* If 1, instances that the gateways have ejected are shown as such to clients of every
     * protocol. */
    SETTING_SHOW_EJECTED,
    SETTING_SESSION_TTL_MIN_MS,
    SETTING_DEREGISTER_MIN_MS,
    SETTING_QUEUE_MIN_REPLICAS,
    /* the instances of a node that is unreachable for this long are rescheduled */
    SETTING_FLEET_LOST_MS,
    SETTING_FLEET_REBALANCE, /* 1 moves instances between nodes to even out their distribution */
    SETTING_ENCRYPTION,      /* enum perimeter_encryption */
    SETTING_PRIVATE_API,     /* 1 makes the API reject remote callers without a token */
    SETTING_COUNT
};

/* The definition of a setting that this binary knows. Its value is an integer or a znode path. */
struct setting_info {
    const char *name;
    const char *help; /* one sentence */
    const char *path; /* default value of a path setting (may be ""); NULL for a numeric setting */
    uint64_t fallback;
    uint64_t min;
    uint64_t max;
};

const struct setting_info *setting_info(enum setting_id id);

/* Validates a setting before a frontend proposes it. Errors: ERR_NOT_FOUND (unknown name),
 * ERR_BAD_INPUT (not a number, or not a path), ERR_TOO_LARGE (out of range). *ret_reason is then a
 * static error message. */
ERR_CHECKED enum err setting_check(struct bytes name, struct bytes value, const char **ret_reason);

/* Encode the bodies of SETTING_CMD_PUT and SETTING_CMD_REMOVE. Errors: ERR_BAD_INPUT,
 * ERR_TOO_LARGE, ERR_FULL (buffer). */
ERR_CHECKED enum err setting_put_encode(struct bytes name, struct bytes value, struct buf *to);
ERR_CHECKED enum err setting_remove_encode(struct bytes name, struct buf *to);
/* Like setting_put_encode, for a value of up to SETTING_LARGE_MAX bytes. The command needs feature
 * level 3, whatever the size of the value. */
ERR_CHECKED enum err setting_put_large_encode(struct bytes name, struct bytes value,
                                              struct buf *to);
/* Like setting_put_large_encode, but the command is rejected with ERR_CONFLICT unless the setting
 * has the value `previous`. */
ERR_CHECKED enum err setting_replace_encode(struct bytes name, struct bytes previous,
                                            struct bytes value, struct buf *to);
/* Encodes the body of the put that recreates a stored row, for a restore. Errors: ERR_CORRUPT (no
 * command could have written the row), ERR_FULL (buffer). */
ERR_CHECKED enum err setting_again_encode(struct bytes name, struct bytes row, struct buf *to);
/* Applies a setting command. It may be rejected with ERR_BAD_INPUT, ERR_TOO_LARGE, ERR_CONFLICT
 * (for a replacement) or ERR_NOT_FOUND (for a remove). */
ERR_CHECKED enum err setting_apply(struct apply *a, uint16_t kind, struct bytes body);

/* Stores a setting on behalf of another module's command. Sets the value of the command's result to
 * 1. */
ERR_CHECKED enum err setting_store(struct apply *a, struct bytes name, struct bytes value);
/* Like setting_store, for a known numeric setting. `value` must not exceed the setting's
 * maximum. */
ERR_CHECKED enum err setting_store_u64(struct apply *a, enum setting_id id, uint64_t value);

/* Returns the stored text of a setting, even if this binary does not know its name. The text is
 * borrowed from the transaction. ERR_NOT_FOUND if it is not set. */
ERR_CHECKED enum err setting_text(struct table_txn *txn, struct bytes name, struct bytes *ret_text);

/* Returns the effective value of a path setting. It is either borrowed from the transaction or
 * static. */
ERR_CHECKED enum err setting_path(struct table_txn *txn, enum setting_id id,
                                  struct bytes *ret_path);
/* Returns the effective value of a numeric setting. */
ERR_CHECKED enum err setting_u64(struct table_txn *txn, enum setting_id id, uint64_t *ret_value);

#endif
