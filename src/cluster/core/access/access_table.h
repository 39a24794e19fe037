/* The compiled access table: identifies a caller by the hash of a token's secret, and checks
 * permissions.
 *
 * A table is immutable once built. Code that checks permissions keeps a table and replaces it when
 * the rows change, so no check reads the store. access_may is the single place where access is
 * decided.
 *
 * A token is allowed whatever its policies and its roles' policies allow. For each of its service
 * or node identities, it is also allowed what an instance or agent needs. Grants that refer to
 * removed objects allow nothing. */
#ifndef ACCESS_ACCESS_TABLE_H
#define ACCESS_ACCESS_TABLE_H

#include "access/access_project.h"
#include "access/access_rules.h"

struct access_table;

enum {
    ACCESS_ID_TEXT = 37 /* a UUID in the form 8-4-4-4-12, plus the terminating NUL */
};

/* An authenticated caller: a token and its compiled policies. Read-only, and valid as long as the
 * table exists. */
struct access_holder {
    char text[ACCESS_ID_TEXT]; /* the token's id as text, used as the principal of its requests */
    struct access_id id;
    struct bytes description; /* see access_token_label */
    clk_ms expires_ms;        /* 0 if the token never expires */
    /* For a deployed service, its name and its needs (access_needs.h); otherwise empty. A service
     * is allowed what these grant and, unless it is isolated, what the anonymous token is. */
    struct bytes service;
    struct bytes needs;
    const struct access_member *member; /* that service; NULL for a token, or if it was removed */
    /* Private. */
    const struct access_table *table;
    const struct access_policy **policies;
    uint32_t policy_count;
    bool denies_rest; /* ignores a default policy of allow */
};

/* The token of a deployed instance. Its ID is the beginning of `hash`. */
struct access_service_token {
    uint8_t hash[ACCESS_HASH_BYTES];
    struct access_holder holder;
};

void access_id_text(const struct access_id *id, char dest[ACCESS_ID_TEXT]);
/* Parses an id in the UUID form that access_id_text writes. Accepts upper and lower case. */
bool access_id_parse(struct bytes text, struct access_id *ret_id);

/* A static table in which access control is disabled. */
extern const struct access_table ACCESS_OFF;
/* Builds a table from the rows that apply in `datacenter`. The caller owns the table. Errors:
 * ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err access_table_build(struct table_txn *txn, const char *datacenter,
                                        struct access_table **ret_table);
/* Accepts NULL. */
void access_table_free(struct access_table *table);

/* True if access control is enabled. If it is not, callers are not authenticated and everything is
 * allowed. */
bool access_is_on(const struct access_table *table);
/* Looks up a token by the hash of its secret. Returns NULL if there is no such token, or if it has
 * expired at the wall clock time `now_ms`. */
const struct access_holder *access_by_secret(const struct access_table *table,
                                             const uint8_t hash[ACCESS_HASH_BYTES], clk_ms now_ms);
const struct access_holder *access_token_by_id(const struct access_table *table,
                                               const struct access_id *id, clk_ms now_ms);
/* Returns the anonymous token, used for requests without a token. Never NULL while access control
 * is enabled. */
const struct access_holder *access_anonymous_token(const struct access_table *table);

/* True if the default policy allows what no rule covers. */
bool access_allows_rest(const struct access_holder *who);
/* Returns a copy of `who` for checks under the default policy deny. NULL stands for the anonymous
 * token as it is when ACLs have just been enabled. */
struct access_holder access_under_default_deny(const struct access_holder *who);
/* True if the caller has the access `need` (read, list or write) to the named resource. `name` is
 * empty for resources without names. */
bool access_may(const struct access_holder *who, enum access_resource resource,
                enum access_level need, struct bytes name);
/* True if the rule that applies to this name is an explicit deny; false if no rule applies. */
bool access_has_explicit_deny_rule(const struct access_holder *who, enum access_resource resource,
                                   struct bytes name);
/* False if access_has_explicit_deny_rule is false for every name. */
bool access_denies_any_name(const struct access_holder *who, enum access_resource resource);
/* True if the caller has the access `need` to every name that starts with `prefix`. */
bool access_allows_whole_prefix(const struct access_holder *who, enum access_resource resource,
                                enum access_level need, struct bytes prefix);
/* Returns false if neither a rule nor the default policy gives the caller the access `need` to a
 * name that starts with `prefix`. A rule counts even if another rule overrides it. */
bool access_allows_part_of_prefix(const struct access_holder *who, enum access_resource resource,
                                  enum access_level need, struct bytes prefix);

/* Returns false if neither a rule nor the default policy gives the caller any access to any name of
 * this resource. */
bool access_allows_any_name(const struct access_holder *who, enum access_resource resource);
/* Likewise, for write access. */
bool access_may_write_any_name(const struct access_holder *who, enum access_resource resource);

/* Replaces the table's deployed services with `count` tokens, which are sorted by `hash`. The table
 * completes their holders, of which the caller sets `service` and `needs`. It borrows the array
 * and `members` until the next call. */
void access_table_set_services(struct access_table *table, struct access_service_token *tokens,
                               size_t count, struct access_members members);
/* Returns the names that belong to deployed services, also while access control is disabled. */
struct access_members access_members_known_to(const struct access_holder *who);

/* Locks the table down: enables access control and denies everything that no rule allows. Only the
 * table's owner may call this, before the table is used for checks. If `table` is NULL, creates a
 * table without tokens. Returns the table. */
struct access_table *access_table_deny_by_default(struct access_table *table);

#endif
