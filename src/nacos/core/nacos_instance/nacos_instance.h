/* Converts between Nacos's instances and the registry's.
 *
 * The registry's own fields hold what all protocols use. The rest is in the instance's document,
 * which is part of the stored data:
 *
 *   version u8 = 1 | flags u8 | weight, as the bits of a double u64 | cluster, instance ID blobs |
 *   the operator's metadata: count varint, blob | if that has pairs, the client's in the same form
 *
 * As in Nacos 2, what an operator has set through an update takes precedence over later
 * registrations of the instance. */
#ifndef NACOS_INSTANCE_NACOS_INSTANCE_H
#define NACOS_INSTANCE_NACOS_INSTANCE_H

#include "registry/registry.h"

#define NACOS_DEFAULT_CLUSTER BYTES_LITERAL("DEFAULT")

enum {
    /* Limit (count): The weight of a Nacos instance, as in Nacos. */
    NACOS_WEIGHT_MAX = 10000,
    /* The lease of an instance that a connection holds. If the connection's node dies, another node
     * starts it again, so it must outlast the client's failover. */
    NACOS_HELD_LEASE_MS = 25000
};

/* All slices are borrowed. */
struct nacos_instance {
    struct bytes service; /* the registry's name */
    struct bytes ip;
    uint16_t port;
    struct bytes cluster;
    struct bytes instance_id; /* empty unless the client has chosen one */
    double weight;
    bool is_healthy; /* as the client reports it */
    bool is_enabled;
    bool is_ephemeral;
    struct registry_list meta;
    uint64_t holder; /* see struct registry_instance */

    bool has_operator_weight;
    bool has_operator_enabled;
    struct registry_list operator_meta;
};

/* Returns NULL if the instance's address, cluster and weight are valid, and otherwise a static
 * string that names the violated rule. */
const char *nacos_instance_fault(const struct nacos_instance *instance);
/* Builds the registry's ID, IP#PORT#CLUSTER#SERVICE, in `dest`. It is empty if it does not fit. */
struct bytes nacos_instance_id(const struct nacos_instance *instance,
                               uint8_t dest[REGISTRY_ID_MAX]);
/* Reads an instance of the registry. That of another protocol gets Nacos's defaults. Returns
 * ERR_CORRUPT if the document is malformed. */
ERR_CHECKED enum err nacos_instance_decode(const struct registry_instance *stored,
                                           struct nacos_instance *ret_instance);
/* Applies to a new registration what an operator has set on the previous one. */
void nacos_instance_keep_operator_values(struct nacos_instance *instance,
                                         const struct nacos_instance *previous);
/* Returns the interval at which a client without a connection must send heartbeats. */
uint64_t nacos_instance_heartbeat_interval_ms(struct registry_list meta);
/* Appends the body of the command that registers a valid instance on `node`, at feature level 5.
 * Returns ERR_BAD_INPUT or ERR_TOO_LARGE with a static string in `*ret_reason`, or ERR_FULL. */
ERR_CHECKED enum err nacos_instance_encode(const struct nacos_instance *instance, uint32_t node,
                                           struct buf *to, const char **ret_reason);

#endif
