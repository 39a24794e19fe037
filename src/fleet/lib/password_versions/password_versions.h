/* Finds the versions of a password that services still use. A server with the key `password`
 * accepts exactly these versions, so its clients can change over one by one (ADR 0213). */
#ifndef PASSWORD_VERSIONS_PASSWORD_VERSIONS_H
#define PASSWORD_VERSIONS_PASSWORD_VERSIONS_H

#include "secret_store/secret_store.h"

struct password_versions {
    size_t count;
    uint32_t numbers[SECRET_STORE_VERSIONS_MAX]; /* ascending */
    bool is_suffix_used;                         /* a client has ${secret:PATH|login_suffix} */
    bool has_fixed_user; /* a client uses the password without that suffix */
};

/* Lists the versions of the secret `path` in the releases that serve or are being rolled out, and
 * in those whose instances may still run. A project to which the secret is no longer offered does
 * not count. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err password_versions_find(struct table_txn *txn, struct bytes path, clk_ms now_ms,
                                            struct password_versions *ret_versions);

/* Says whether the secret `path` belongs to the service's project, or is still offered to it. */
ERR_CHECKED enum err password_versions_check_offer(struct table_txn *txn, const struct manifest *m,
                                                   struct bytes path, bool *ret_is_offered);

#endif
