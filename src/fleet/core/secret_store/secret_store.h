/* Stores the secrets of services, with versions, as ciphertext that this module cannot decrypt.
 *
 * Releases (fleet.h) reference these secrets; secret_manager.h encrypts and decrypts them. The
 * field `boxes` holds the value encrypted once for each active cluster secret.
 *
 * Rows of TABLE_SEALED:
 *   key:    path | 0 | version u32 big-endian
 *   value:  version u8 = 1 | created_ms varint | `who` blob | boxes blob
 *
 * Invariants:
 *   1. The plaintext of a version never changes; its ciphertext changes with the cluster secret.
 *   2. The newest SECRET_STORE_VERSIONS_KEPT versions are kept, and so is any version used by a
 *      release. */
#ifndef SECRET_STORE_SECRET_STORE_H
#define SECRET_STORE_SECRET_STORE_H

#include "apply/apply.h"
#include "manifest/secret_reference.h"

/* Command kinds. */
enum {
    SECRET_STORE_CMD_PUT = 0x1a01,
    SECRET_STORE_CMD_REMOVE = 0x1a02,
    SECRET_STORE_CMD_ANEW = 0x1a03,
    SECRET_STORE_CMD_AGAIN = 0x1a04,
    /* The same commands for values that may exceed SECRET_STORE_SMALL_MAX: */
    SECRET_STORE_CMD_PUT_LARGE = 0x1a05,
    SECRET_STORE_CMD_ANEW_LARGE = 0x1a06,
    SECRET_STORE_CMD_AGAIN_LARGE = 0x1a07
};

enum {
    /* Limit (bytes): The value of a secret. */
    SECRET_STORE_VALUE_MAX = 1024 * 1024,
    SECRET_STORE_SMALL_MAX = 64 * 1024, /* the same below feature level 4 */
    SECRET_STORE_BOX_OVERHEAD = 36,     /* bytes that encryption adds to each copy of the value */
    SECRET_STORE_BOXES_MAX = 2 * SECRET_STORE_VALUE_MAX + 256,
    /* Limit (count): The secrets of a cluster. */
    SECRET_STORE_PATHS_MAX = 4096,
    SECRET_STORE_VERSIONS_KEPT = 5,
    SECRET_STORE_VERSIONS_MAX = 128, /* maximum stored versions of one secret */
    /* maximum size of a command that concerns one version */
    SECRET_STORE_COMMAND_MAX = SECRET_STORE_BOXES_MAX + 1024
};

#define SECRET_STORE_PATH_RULE                                                                     \
    "a secret path must have at most 200 characters from letters, digits and _ . -, with / as "    \
    "the separator"

/* The secret with the schedule and the credentials of off-site backups. No service can use it. */
#define SECRET_STORE_BACKUP_PATH "flotilla.internal/offsite"
/* The same holds for the password of the backups that are stored on the nodes. */
#define SECRET_STORE_COPIES_PATH SECRET_STORE_BACKUP_PATH "-copies"
#define SECRET_STORE_BACKUP_RESERVED                                                               \
    "secret " SECRET_STORE_BACKUP_PATH " is reserved for off-site backups"

static inline bool secret_store_is_for_backups(struct bytes path)
{
    return bytes_eq_str(path, SECRET_STORE_BACKUP_PATH) ||
           bytes_eq_str(path, SECRET_STORE_COPIES_PATH);
}

/* One version of an encrypted secret. The slices are borrowed; after a read, they point into the
 * transaction. */
struct encrypted_secret {
    struct secret_reference name;
    struct bytes boxes;
    clk_ms created_ms; /* creation time; set when the command is applied */
    struct bytes who;  /* the principal that wrote this version; set when the command is applied */
};

/* Returns the size of the value that `boxes` holds (see secret_box.h for the format). */
size_t secret_store_plaintext_size(struct bytes boxes);

/* Reads one version of a secret. Errors: ERR_NOT_FOUND, ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err secret_store_get(struct table_txn *txn, struct secret_reference name,
                                      struct encrypted_secret *ret_secret);
/* Callback for secret_store_each. Any result other than ERR_OK stops the iteration and is returned
 * to the caller. */
typedef enum err secret_store_visit_fn(void *context, const struct encrypted_secret *secret);
/* Calls `visit` for each stored version, ordered by path and version, starting at `from`. */
ERR_CHECKED enum err secret_store_each(struct table_txn *txn, struct secret_reference from,
                                       secret_store_visit_fn *visit, void *context);

/* ---- commands; encoders return ERR_FULL if the buffer is full -------------------------------- */

/* Encodes a command that adds a version of a secret. The command is rejected with ERR_CONFLICT if
 * the version is not the next in sequence, or with ERR_FULL or ERR_BAD_INPUT. */
ERR_CHECKED enum err secret_store_put_encode(const struct encrypted_secret *secret, struct buf *to);
/* Encodes a command that deletes all versions of a secret. The command is rejected with
 * ERR_NOT_FOUND, or with ERR_CONFLICT if a release, a route or a receiver refers to the secret. */
ERR_CHECKED enum err secret_store_remove_encode(struct bytes path, struct buf *to);
/* Adds one version to a re-encryption command (SECRET_STORE_CMD_ANEW), or starts that command if
 * the buffer is empty. The command replaces the version's ciphertext with `boxes`, provided that
 * the stored ciphertext is still the same as in `read`. */
ERR_CHECKED enum err secret_store_reencrypt_encode(const struct encrypted_secret *read,
                                                   struct bytes boxes, struct buf *to);
/* Encodes the command that recreates a row when a backup is restored. Returns ERR_CORRUPT if no
 * command could have written this key and value. */
ERR_CHECKED enum err secret_store_restore_encode(struct bytes key, struct bytes value,
                                                 struct buf *to);

/* Returns the kind of that command. */
uint16_t secret_store_restore_command_kind(struct bytes key, struct bytes value);

/* Applies a command on secrets. Each row that it writes or deletes is published on the change
 * feed. */
ERR_CHECKED enum err secret_store_apply(struct apply *a, uint16_t kind, struct bytes body);

#endif
