/* Sender keys, with which a deployed service sends telemetry to its own node without an ACL token.
 *
 * A key has the form SERVICE.CODE. CODE is derived from the service's name and the node's key file
 * (TOKEN_CACHE_KEY_FILE), so a key is valid only on that node, and stays valid across restarts of
 * the server, which instances outlive. A key grants ACCESS_LOGS_INTAKE and nothing else.
 *
 * For an isolated service, SERVICE is its name, TOKEN_CACHE_SENDER_PROJECT and its project. Its key
 * therefore never stands for a service of another project that gets the name later. */
#ifndef TOKEN_CACHE_TOKEN_CACHE_SENDER_H
#define TOKEN_CACHE_TOKEN_CACHE_SENDER_H

#include "node/node.h"

/* the header or query parameter that carries a sender key; in lower case, as gRPC requires */
#define TOKEN_CACHE_SENDER         "x-flotilla-sender"
#define TOKEN_CACHE_SENDER_PROJECT '~'

enum {
    TOKEN_CACHE_SENDER_MAX = 192
};

/* Writes the sender key of a service, and creates the node's key file if necessary. Returns the
 * errors of token_cache_ensure_node_key_file, or ERR_TOO_LARGE if the name is too long. */
ERR_CHECKED enum err token_cache_service_telemetry_key(const struct node *node,
                                                       struct bytes service,
                                                       char dest[TOKEN_CACHE_SENDER_MAX]);
/* Returns the service's name, borrowed from `key`, or an empty slice if `key` is not a sender key
 * of this node. Reads the node's key file unless `key` is empty. */
struct bytes token_cache_service_of_telemetry_key(const struct node *node, struct bytes key);

/* Derives `size` bytes for the token of a deployed instance from the same key file, which is
 * created if necessary. `born` distinguishes instances with the same ID. Returns the errors of
 * token_cache_ensure_node_key_file. */
ERR_CHECKED enum err token_cache_derive_instance_secret(const struct node *node,
                                                        struct bytes instance, uint64_t born,
                                                        uint8_t *dest, size_t size);

#endif
