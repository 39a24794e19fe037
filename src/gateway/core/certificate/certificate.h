/* Stores the gateway's TLS certificates and the ACME account in the replicated state (ADR 0075).
 *
 * Private keys are ciphertext that this module cannot decrypt; see certificate_keys.h.
 *
 * Rows of TABLE_CERTIFICATES:
 *   key:    a host name in lower case, "*." and a domain, or CERTIFICATE_ACCOUNT
 *   value:  version u8 = 1 | origin u8 | chain blob | key blob | directory blob |
 *           not_before_ms, not_after_ms, next_try_ms, failures varint | reason blob | error blob
 *
 * Invariants:
 *   1. A row has both a chain and a key, or neither.
 *   2. Only an operator removes a certificate that an operator has set. An order replaces it only
 *      if a TRY has claimed that very certificate, which is possible from feature level 4.
 *   3. A failed renewal leaves the chain and the key in place. */
#ifndef CERTIFICATE_CERTIFICATE_H
#define CERTIFICATE_CERTIFICATE_H

#include "apply/apply.h"

/* Command kinds. */
enum {
    CERTIFICATE_CMD_PUT = 0x0405,
    CERTIFICATE_CMD_TRY = 0x0406,
    CERTIFICATE_CMD_REMOVE = 0x0407,
    CERTIFICATE_CMD_REKEY = 0x0408,
    CERTIFICATE_CMD_AGAIN = 0x0409
};

enum {
    /* Limit (count): The names for which a cluster stores a certificate or an order. */
    CERTIFICATE_ROWS_MAX = 16384,
    /* Limit (bytes): The name of a certificate, in ASCII form. DNS allows no longer name. */
    CERTIFICATE_NAME_MAX = 253,
    /* Limit (bytes): A stored certificate chain in PEM format. */
    CERTIFICATE_CHAIN_MAX = 128 * 1024,
    /* Limit (bytes): The private key of a stored certificate in PEM format. An RSA key with 16,384
     * bits has 13 KiB. */
    CERTIFICATE_KEY_MAX = 32 * 1024,
    CERTIFICATE_BOXES_MAX = 2 * CERTIFICATE_KEY_MAX + 256, /* the same key after encryption */
    CERTIFICATE_DIRECTORY_MAX = 1024,
    CERTIFICATE_REASON_MAX = 32,
    /* Limit (bytes): The stored message of a failed certificate order. A longer message ends with
     * "[truncated]". */
    CERTIFICATE_ERROR_MAX = 8 * 1024,
    CERTIFICATE_THUMBPRINT_BYTES = 43, /* SHA-256 in base64url (RFC 7638) */
    CERTIFICATE_COMMAND_MAX =
        CERTIFICATE_CHAIN_MAX + CERTIFICATE_BOXES_MAX + CERTIFICATE_ERROR_MAX + 4096
};

/* The limits that depend on the cluster's feature level. */
struct certificate_size_limits {
    size_t rows; /* not counting the account */
    size_t chain;
    size_t key;
    size_t boxes; /* the key after encryption */
    size_t error;
};

struct certificate_size_limits certificate_limits_at_level(uint32_t level);

/* The name of the row that holds the ACME account. Its `chain` is the thumbprint of its key. */
#define CERTIFICATE_ACCOUNT BYTES_LITERAL("#account")

#define CERTIFICATE_NAME_RULE                                                                      \
    "a certificate's name must be a host name in lower case, such as shop.example.com or "         \
    "*.example.com"

enum certificate_origin {
    CERTIFICATE_ACME,
    CERTIFICATE_MANUAL
};

/* One row. The slices are borrowed; after a read, they point into the transaction. Times are
 * milliseconds since the Unix epoch. */
struct certificate {
    struct bytes name;
    uint8_t origin;         /* enum certificate_origin */
    struct bytes chain;     /* PEM, leaf first; empty until the first order succeeds */
    struct bytes key;       /* the encrypted private key (certificate_keys_encrypt) */
    struct bytes directory; /* URL of the ACME directory that issued the chain */
    clk_ms not_before_ms;
    clk_ms not_after_ms;
    /* Renewal state; zero for a manual certificate until an order for its successor begins. */
    clk_ms next_try_ms;  /* in cluster time (clk_cluster_ms) */
    uint32_t failures;   /* consecutive failed orders */
    struct bytes reason; /* reason code of the last failure */
    struct bytes error;  /* message of the last failure */
};

enum certificate_state {
    CERTIFICATE_PENDING, /* no order has succeeded yet */
    CERTIFICATE_VALID,
    CERTIFICATE_EXPIRING, /* at most a quarter of the lifetime, and at most 30 days, is left */
    CERTIFICATE_EXPIRED
};

enum certificate_state certificate_state(const struct certificate *row, clk_ms now_ms);
/* Returns the wall time from which a row that has a chain is no longer CERTIFICATE_VALID. */
clk_ms certificate_expiry_warning_time_ms(const struct certificate *row);

/* Returns the number of failures to report. `failures` also counts an order that is in progress. */
static inline uint32_t certificate_failed_order_count(const struct certificate *row)
{
    return row->reason.len > 0 || row->failures == 0 ? row->failures : row->failures - 1;
}

/* Returns a static message if the order of a wildcard is an hour overdue, else NULL. No node
 * reports a failure for a DNS-01 order that no node begins. `now_ms` is cluster time. */
static inline const char *certificate_overdue_message(const struct certificate *row, clk_ms now_ms)
{
    const bool is_overdue = row->origin == CERTIFICATE_ACME && row->name.data[0] == '*' &&
                            row->next_try_ms + UINT64_C(3600000) < now_ms;
    return is_overdue ? "the order is overdue: a wildcard needs a route, and a running node with "
                        "acme-dns-command"
                      : NULL;
}

/* True for a host name in lower case, with or without a leading "*.". */
bool certificate_name_is_valid(struct bytes name);
/* Writes the wildcard name that covers `host` to `dest`: "*.b.c" for "a.b.c". Returns an empty
 * slice if there is none. */
struct bytes certificate_wildcard_of(struct bytes host, uint8_t dest[CERTIFICATE_NAME_MAX]);

/* Reads the row `name`, which may be CERTIFICATE_ACCOUNT. Errors: ERR_NOT_FOUND, ERR_CORRUPT,
 * ERR_IO. */
ERR_CHECKED enum err certificate_get(struct table_txn *txn, struct bytes name,
                                     struct certificate *ret_row);
/* Any result other than ERR_OK ends the iteration and is returned to the caller. */
typedef enum err certificate_visit_fn(void *context, const struct certificate *row);
/* Calls `visit` for each row except the account's, ordered by name. */
ERR_CHECKED enum err certificate_each(struct table_txn *txn, certificate_visit_fn *visit,
                                      void *context);

/* ---- commands; encoders return ERR_FULL if the buffer is full -------------------------------- */

/* Encodes a PUT for a cluster at feature level `level`. It replaces the whole row. It is rejected
 * with ERR_CONFLICT if an ACME certificate would replace a manual one that no TRY has claimed, or
 * with ERR_FULL or ERR_BAD_INPUT.
 *
 * For the account, the command is also rejected with ERR_CONFLICT unless the stored thumbprint is
 * `replaces` (empty if there is no account). For other rows `replaces` is empty. */
ERR_CHECKED enum err certificate_put_encode(const struct certificate *row, struct bytes replaces,
                                            uint32_t level, struct buf *to);
/* Encodes a TRY, which sets `next_try_ms`, `failures`, `reason` and `error` of the row `row->name`,
 * and creates the row if necessary. A long error is truncated and marked. The command is
 * rejected with ERR_CONFLICT if the stored `next_try_ms` is not `expected_ms` (0 if there is no
 * row), or with ERR_FULL or ERR_BAD_INPUT. For a manual row, it is also rejected with ERR_CONFLICT
 * unless `level` is at least 4 and the stored `not_after_ms` is that of `row`. */
ERR_CHECKED enum err certificate_order_attempt_encode(const struct certificate *row,
                                                      clk_ms expected_ms, uint32_t level,
                                                      struct buf *to);
/* Encodes a REMOVE on behalf of `by`. It is rejected with ERR_NOT_FOUND, or with ERR_CONFLICT if
 * `by` is CERTIFICATE_ACME and the row is manual. */
ERR_CHECKED enum err certificate_remove_encode(struct bytes name, enum certificate_origin by,
                                               struct buf *to);
/* Adds one row to a REKEY, or starts that command if the buffer is empty. The command replaces the
 * row's encrypted key with `key`, provided that the stored key is still the one in `read`. */
ERR_CHECKED enum err certificate_reencrypt_key_encode(const struct certificate *read,
                                                      struct bytes key, struct buf *to);
/* Encodes the command that recreates a row when a backup is restored. Returns ERR_CORRUPT if no
 * command could have written the row. */
ERR_CHECKED enum err certificate_restore_encode(struct bytes name, struct bytes value,
                                                struct buf *to);

/* Applies a command, and reports each row that it writes or deletes as a change. */
ERR_CHECKED enum err certificate_apply(struct apply *a, uint16_t kind, struct bytes body);

#endif
