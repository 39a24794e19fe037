/* Compiles all authentication policies of a configuration for the proxy's data path.
 *
 * A set is part of a traffic table. It is immutable once its secrets have been opened. */
#ifndef AUTH_POLICY_AUTH_SET_H
#define AUTH_POLICY_AUTH_SET_H

#include "auth_policy/auth_policy.h"

struct auth_set {
    struct auth_policy *policies;
    uint32_t count;
    /* The headers that only the gateway may set, as a hash table with linear probing. */
    struct bytes *reserved;
    size_t reserved_slots; /* a power of two; at least half of them are empty */
    /* A filter for `reserved`: a name of n bytes that begins with c has bit n % 64 of item c %
     * 32. */
    uint64_t reserved_filter[32];
    struct auth_decrypted_secret *secrets; /* private: the decrypted values */
};

/* Builds a set in `arena` from policy names and their rows. Returns ERR_BAD_INPUT with a static
 * message in `*ret_reason`, or ERR_FULL if the arena is full. */
ERR_CHECKED enum err auth_set_build(const struct shape_list *rows, struct arena *arena,
                                    struct auth_set *ret_set, const char **ret_reason);
/* Returns the policy called `name`, or NULL. */
const struct auth_policy *auth_set_find(const struct auth_set *set, struct bytes name);

/* Returns the value of the secret that `reference` names, or an empty slice if the secret cannot be
 * read. The value must stay valid until the next call. */
typedef struct bytes auth_open_fn(void *context, const struct auth_policy *policy,
                                  struct bytes reference);
/* Copies the secrets that the policies refer to into the set's arena, without a final line break.
 * An API key or a password whose secret is unreadable becomes empty, and matches nothing. */
void auth_set_open(struct auth_set *set, struct arena *arena, auth_open_fn *open, void *context);
/* Overwrites the copied secrets. Call it before the arena is freed. */
void auth_set_wipe(struct auth_set *set);

/* True if a service may read both names as the same. Case is ignored, and every punctuation mark
 * matches a hyphen, because CGI and PHP give such names the same variable. */
bool auth_names_match(struct bytes a, struct bytes b);
/* The slow path of auth_set_reserves. */
bool auth_set_is_reserved_header_name(const struct auth_set *set, struct bytes name);

/* True if a client must not send the header `name`, which is not empty, in any spelling. */
static inline bool auth_set_reserves(const struct auth_set *set, struct bytes name)
{
    return (set->reserved_filter[name.data[0] % 32] >> (name.len % 64) & 1) != 0 &&
           auth_set_is_reserved_header_name(set, name);
}

/* True if `name` is reserved, and is not one of the forwarding headers that a proxy may set. */
bool auth_set_has_identity(const struct auth_set *set, struct bytes name);
/* True if `name` is a forwarding header that the gateway accepts only from listed proxies. */
bool auth_header_is_forwarding(struct bytes name);

#endif
