/* Internal declarations of the registry: keys, encodings, and the primitives that keep rows and
 * secondary indexes consistent.
 *
 * A decoded record points into the transaction, and any write invalidates it. Code that writes more
 * than once therefore copies what it needs before the first write: names and ids into struct
 * registry_part, the fields of index rows into struct registry_place, and the new row into
 * apply.record. */
#ifndef REGISTRY_REGISTRY_PRIV_H
#define REGISTRY_REGISTRY_PRIV_H

#include "level/level.h"
#include "registry/registry_entry.h"

enum {
    /* The size limits of feature level 1 that are also needed outside registry_limits.c. */
    REGISTRY_ID_FIRST = 255,
    REGISTRY_CHECK_ID_FIRST = 320,
    REGISTRY_NOTES_FIRST = 512,
    REGISTRY_OUTPUT_FIRST = 4096,
    REGISTRY_INSTANCE_KEY_MAX = REGISTRY_ID_MAX + 1 + 10,
    /* Size of the longest key: 's', service, 0, instance key, 0, check id. */
    REGISTRY_KEY_MAX = 3 + REGISTRY_NAME_MAX + REGISTRY_INSTANCE_KEY_MAX + REGISTRY_CHECK_ID_MAX
};

struct registry_key {
    uint8_t data[REGISTRY_KEY_MAX];
    size_t len;
};

static inline struct bytes registry_key_bytes(const struct registry_key *key)
{
    return bytes_of(key->data, key->len);
}

/* A copy of one component of a key: a service key, an instance id, an instance key or a check
 * id. */
struct registry_part {
    uint8_t data[REGISTRY_CHECK_ID_MAX];
    size_t len;
};

static inline struct bytes registry_part_bytes(const struct registry_part *part)
{
    return bytes_of(part->data, part->len);
}

/* Copies `slice` into the part. The caller has checked it against the size limits. */
void registry_part_set(struct registry_part *part, struct bytes slice);
/* Builds a service key: the name in ASCII lower case. Returns false if the name is too long for a
 * service. */
bool registry_service_key(struct bytes name, struct registry_part *ret_key);

/* The functions below build the keys of rows and index rows. The caller has checked the arguments
 * against the size limits. To get the prefix for an index scan, pass an empty last component. */
/* Builds the instance key: the key component that distinguishes an instance from the other
 * instances of its service. See registry_key.c. */
void registry_key_seat(struct registry_part *key, struct bytes id, uint32_t node, bool apart);
void registry_key_instance(struct registry_key *key, struct bytes service_key,
                           struct bytes instance_key);
void registry_key_check(struct registry_key *key, uint32_t node, struct bytes check_id);
void registry_key_by_id(struct registry_key *key, uint8_t prefix, struct bytes id, uint32_t node);
void registry_key_by_id_prefix(struct registry_key *key, uint8_t prefix, struct bytes id);
void registry_key_by_node(struct registry_key *key, uint8_t prefix, uint32_t node, struct bytes id);
void registry_key_by_instance(struct registry_key *key, struct bytes service_key,
                              struct bytes instance_key, struct bytes check_id);
void registry_key_by_service_prefix(struct registry_key *key, struct bytes service_key);
void registry_key_by_owner(struct registry_key *key, uint32_t owner, uint32_t node,
                           struct bytes check_id);
void registry_key_by_owner_prefix(struct registry_key *key, uint32_t owner);
/* Extracts the node number from the end of a key built by registry_key_by_id. */
ERR_CHECKED enum err registry_key_node(struct bytes key, uint32_t *ret_node);

/* ---- encodings: registry_codec.c ------------------------------------------------------------- */

/* Byte offsets of the modify index within a row. */
enum {
    REGISTRY_INSTANCE_MODIFY_AT = 1 + 4 + 8,
    REGISTRY_CHECK_MODIFY_AT = 1 + 4 + 8 + 8 + 8
};

/* These functions encode and decode the fields that commands and rows have in common. Decoding
 * marks the reader as failed on impossible counts and values; sizes are checked separately against
 * the limits. */
void registry_instance_write(struct writer *w, const struct registry_instance *instance);
void registry_instance_read(struct reader *r, uint8_t version,
                            struct registry_instance *ret_instance);
/* True if encoding the check's definition requires format version 2. */
bool registry_check_says_more(const struct registry_check *check);
void registry_check_write(struct writer *w, const struct registry_check *check, uint8_t version);
void registry_check_read(struct reader *r, uint8_t version, struct registry_check *ret_check);

ERR_CHECKED enum err registry_instance_row(const struct registry_instance *instance,
                                           struct buf *to);
ERR_CHECKED enum err registry_instance_row_decode(struct bytes row,
                                                  struct registry_instance *ret_instance);
ERR_CHECKED enum err registry_check_row(const struct registry_check *check, struct buf *to);
/* Decodes a check row. `key` is the row's key, which supplies the node and the check id. */
ERR_CHECKED enum err registry_check_row_decode(struct bytes key, struct bytes row,
                                               struct registry_check *ret_check);
ERR_CHECKED enum err registry_service_row(const struct registry_service *service, struct buf *to);
ERR_CHECKED enum err registry_service_row_decode(struct bytes key, struct bytes row,
                                                 struct registry_service *ret_service);

/* ---- lookups: registry_find.c ---------------------------------------------------------------- */

/* Finds the service and node of the instance with this id: the instance on `node` if it exists,
 * otherwise the only one in the cluster. Returns ERR_NOT_FOUND, or ERR_CONFLICT if there are
 * several. */
ERR_CHECKED enum err registry_instance_locate(struct table_txn *txn, uint32_t node, struct bytes id,
                                              struct registry_part *ret_service_key,
                                              uint32_t *ret_node);
/* Finds the node of the check with this id, in the same way as registry_instance_locate. */
ERR_CHECKED enum err registry_check_locate(struct table_txn *txn, uint32_t node,
                                           struct bytes check_id, uint32_t *ret_node);

/* ---- writing: registry_store.c --------------------------------------------------------------- */

/* The fields that make up the keys of a check's row and index rows, copied out of the
 * transaction. */
struct registry_place {
    uint32_t node;
    uint32_t owner;
    struct registry_part check_id;
    struct registry_part service_key; /* empty for a node check */
    struct registry_part instance_id;
    bool apart; /* the `apart` flag of the check's instance */
};

void registry_place_of(struct registry_place *place, const struct registry_check *check);

/* Sets the service's index to that of the current log entry, once per command, and creates the
 * service if necessary. `name` is the name as registered; it may be empty if the service is known
 * to exist. */
ERR_CHECKED enum err
registry_touch_service(struct apply *a, const struct registry_part *service_key, struct bytes name);
/* Bumps the index of the services that a change to the check affects: the check's own service or,
 * for a node check, all services on the node. */
ERR_CHECKED enum err registry_touch_check(struct apply *a, const struct registry_place *place);

/* Writes the check and its index rows. `old` holds the check's previous keys, or is NULL for a new
 * check. Does not bump any service index. */
ERR_CHECKED enum err registry_check_store(struct apply *a, const struct registry_check *check,
                                          const struct registry_place *old);
ERR_CHECKED enum err registry_check_remove(struct apply *a, const struct registry_place *place);

/* Like registry_check_store, but also publishes the write to readers as a change. */
ERR_CHECKED enum err registry_check_changed(struct apply *a, const struct registry_check *check,
                                            const struct registry_place *old);
/* These functions set `*ret_same` if the stored row, which must exist, equals the argument except
 * for the modify index. */
ERR_CHECKED enum err registry_check_is_stored(struct apply *a, const struct registry_check *check,
                                              bool *ret_same);
ERR_CHECKED enum err registry_instance_is_stored(struct apply *a,
                                                 const struct registry_instance *instance,
                                                 bool *ret_same);

/* Where an instance was before a command. */
struct registry_was {
    uint32_t node; /* 0 if the instance did not exist */
    bool apart;
};

/* Writes the instance and its index rows. Does not bump the service's index. */
ERR_CHECKED enum err registry_instance_store(struct apply *a,
                                             const struct registry_instance *instance,
                                             const struct registry_was *was);
/* Removes the instance with its checks. Removes the service too if this was its last instance, and
 * otherwise bumps the service's index. */
ERR_CHECKED enum err registry_instance_remove(struct apply *a,
                                              const struct registry_part *service_key,
                                              struct bytes id, uint32_t node);

/* registry_instance_places calls `visit` for every check of the instance with the given instance
 * key. The registry_place that it passes is a copy, so `visit` may write to the transaction. */
typedef enum err registry_place_fn(struct apply *a, const struct registry_place *place,
                                   void *context);
ERR_CHECKED enum err registry_instance_places(struct apply *a,
                                              const struct registry_part *service_key,
                                              struct bytes instance_key, registry_place_fn *visit,
                                              void *context);

/* ---- commands -------------------------------------------------------------------------------- */

/* Flags of a registration. */
enum {
    REGISTRY_REPLACES = 1,
    REGISTRY_ONE_MACHINE = 2, /* This flag and the next require body version 2. */
    REGISTRY_ONLY_KNOWN = 4
};

enum err registry_malformed(struct apply *a);

/* True if registering this check again keeps its stored status. From version 2 on, a check that no
 * node runs takes the status given in the registration. */
static inline bool registry_keeps_status(const struct registry_check *check, uint8_t version)
{
    return version == 1 || check->type != REGISTRY_CHECK_NONE;
}

/* Inserts or replaces a check of an instance or node, and bumps the index of whatever changed.
 * check->owner is the desired owner. With `keep_status`, a check that already exists on the same
 * instance keeps its status. */
ERR_CHECKED enum err registry_check_upsert(struct apply *a, struct registry_check *check,
                                           bool keep_status);

/* These functions each apply one kind of command. `version` is the body's version byte, which has
 * already been read from `r`. */
ERR_CHECKED enum err registry_apply_service_register(struct apply *a, struct reader *r,
                                                     uint8_t version);
ERR_CHECKED enum err registry_apply_service_deregister(struct apply *a, struct reader *r,
                                                       uint8_t version);
ERR_CHECKED enum err registry_apply_check_register(struct apply *a, struct reader *r,
                                                   uint8_t version);
ERR_CHECKED enum err registry_apply_check_deregister(struct apply *a, struct reader *r,
                                                     uint8_t version);
ERR_CHECKED enum err registry_apply_check_update(struct apply *a, struct reader *r,
                                                 uint8_t version);
ERR_CHECKED enum err registry_apply_maintenance(struct apply *a, struct reader *r, uint8_t version);
ERR_CHECKED enum err registry_apply_reassign(struct apply *a, struct reader *r);
ERR_CHECKED enum err registry_apply_mode(struct apply *a, struct reader *r, uint8_t version);
ERR_CHECKED enum err registry_apply_reap(struct apply *a, struct reader *r);

/* Consumes the trailing byte that marks a command as restricted to its node, and returns true if
 * that byte was present. Defined in registry_node_command.c. */
bool registry_aim_read(struct reader *r, uint8_t version);

#endif
