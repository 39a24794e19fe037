/* Defines the keys and values that the registry keeps in the AP store (ap_store.h).
 *
 * The discovery and health modules write these records, and the catalog reads them.
 *
 *   'i' | node u32 be | id                         an AP instance: principal blob | entry (see
 *                                                  registry_entry.h); also holds a Eureka lease
 *   'l' | node u32 be | generation u64 | id        lease of a CP Eureka instance: empty, or "ended"
 *   'h' | node u32 be | generation u64 | check id  health: status u8 | output; a TTL is its lease
 *   'r' | node u32 be | id | 0 | name              a system check: status u8 | output
 *   'x' | node u32 be | port                       a deployed process (catalog_process.h)
 *
 * For a Eureka instance, the node in 'i' and 'r' keys is the first number of its block, and the id
 * is followed by 0 | service key. So two services never share a key, whichever numbers they were
 * assigned.
 *
 * `generation` is the create index of the instance, or the epoch of the check. It ensures that
 * records do not apply if they were written for an earlier instance or check with the same id, or
 * before a move to another node and back. */
#ifndef CATALOG_CATALOG_RECORD_H
#define CATALOG_CATALOG_RECORD_H

#include "registry/registry_entry.h"

enum catalog_ap_record_kind {
    CATALOG_RECORD_INSTANCE = 'i',
    CATALOG_RECORD_LEASE = 'l',
    CATALOG_RECORD_HEALTH = 'h',
    CATALOG_RECORD_REMARK = 'r',
    CATALOG_RECORD_PROCESS = 'x'
};

enum {
    CATALOG_SYSTEM_CHECK_NAME_MAX = 32,
    CATALOG_KEY_MAX =
        1 + 4 + REGISTRY_ID_MAX + 1 + REGISTRY_NAME_MAX + 1 + CATALOG_SYSTEM_CHECK_NAME_MAX,
    CATALOG_CHECK_RESULT_MAX = 1 + REGISTRY_OUTPUT_MAX,
    CATALOG_ENTRY_MAX = 1024 * 1024 /* size limit of an AP instance with its checks */
};

/* The decoded key of a registry record in the AP store. */
struct catalog_about {
    enum catalog_ap_record_kind kind;
    uint32_t node;
    /* the instance's create index (lease records) or the check's epoch (health records) */
    uint64_t generation;
    struct bytes id; /* the instance id; in health records, the check id */
    /* name of a system check; if empty, the key is a prefix of all system checks on the instance */
    struct bytes name;
    /* The service of an instance record or system check. Used only for Eureka instances; when such
     * a key is parsed, `node` is set to the service's own pseudo node number. If empty, the key is
     * a prefix of all instances in the block that have this id. */
    struct bytes service;
};

/* Builds a record's key in `dest`. The fields of `record_id` must be within the registry's size
 * limits. */
struct bytes catalog_record_key(const struct catalog_about *record_id,
                                uint8_t dest[CATALOG_KEY_MAX]);
/* Decodes a record's key. Returns false if it is not a registry key. The result's slices point into
 * `key`. */
bool catalog_key_parse(struct bytes key, struct catalog_about *ret_about);

static inline struct catalog_about catalog_health_record_id(const struct registry_check *check)
{
    return (struct catalog_about){.kind = CATALOG_RECORD_HEALTH,
                                  .node = check->node,
                                  .generation = check->epoch,
                                  .id = check->id};
}

/* Returns the key fields for an instance's own record, its lease, or its system checks, depending
 * on `kind`. */
static inline struct catalog_about
catalog_instance_record_id(enum catalog_ap_record_kind kind,
                           const struct registry_instance *instance)
{
    return (struct catalog_about){.kind = kind,
                                  .node = instance->node,
                                  .generation = instance->create_index,
                                  .id = instance->id,
                                  .service = instance->service};
}

/* The value of a health record or a system check record. */
struct catalog_check_result {
    enum registry_status status;
    struct bytes output; /* at most REGISTRY_OUTPUT_MAX bytes */
};

struct bytes catalog_check_result_encode(const struct catalog_check_result *verdict,
                                         uint8_t dest[CATALOG_CHECK_RESULT_MAX]);
bool catalog_check_result_parse(struct bytes value, struct catalog_check_result *ret_verdict);

/* The value of an instance record. An empty `entry` means that the principal `who` is removing the
 * instance, and that the record is about to be deleted. */
struct catalog_ap_instance_value {
    struct bytes who;
    struct bytes entry;
};

/* Encodes the value of an instance record into `to`, which is emptied first. Returns ERR_FULL if
 * the buffer is full. */
ERR_CHECKED enum err catalog_instance_record_encode(const struct catalog_ap_instance_value *held,
                                                    struct buf *to);
/* Decodes the value of an instance record. If the value is malformed, the result's entry is
 * empty. */
struct catalog_ap_instance_value catalog_instance_record_parse(struct bytes value);

#endif
