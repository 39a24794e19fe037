/* Gives each deployed instance an identity, and tells the token caches about it (ADR 0149).
 *
 * An instance's token is derived from its node's key file, and is stored nowhere. The instance's
 * report carries the token's hash to the other nodes. Its permissions are those of its release's
 * `needs` (access_needs.h). All functions run on the controller thread. */
#ifndef SERVICE_IDENTITY_SERVICE_IDENTITY_H
#define SERVICE_IDENTITY_SERVICE_IDENTITY_H

#include "fleet/fleet.h"
#include "token_cache/token_cache_service.h"

/* The longest time for which unrecognized clients wait after a start of the server or of an
 * instance. */
#define SERVICE_IDENTITY_WAIT CLK_S(5)

/* The identity of an instance on this node. Starts zeroed. */
struct service_identity {
    bool has_token; /* false if the node's key file could not be read */
    uint8_t hash[ACCESS_HASH_BYTES];
    struct service_origin origin;
    clk_ns pending_until; /* until then, a process may run whose origin is not known yet */
};

/* Writes the secret of an instance's token, and stores its hash in `identity`. `born` is the
 * instance's created_index. Returns false if the node's key file cannot be read or created. */
bool service_identity_derive(struct service_identity *identity, const struct node *node,
                             struct bytes instance, uint64_t born, char dest[ACCESS_ID_TEXT]);

/* An instance on this node that has, or is about to have, processes. */
struct service_identity_member {
    const struct manifest *manifest;
    const struct service_identity *identity;
};

/* Lists the names that belong to deployed services, in `arena`, which must have no limit. A
 * service's newest release decides. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err service_identity_list_members(struct table_txn *txn, struct arena *arena,
                                                   struct access_members *ret_members);

/* Publishes the tokens of `members` and those in the other nodes' reports. `members` is reordered.
 * Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err service_identity_publish(struct table_txn *txn, uint32_t node,
                                              struct service_identity_member *members, size_t count,
                                              clk_ns pending_until);

/* True if `value` is the secret of a token that an operator has created. */
bool service_identity_is_stored_token(struct table_txn *txn, struct bytes value);

#endif
