/* Encrypts and decrypts stored secrets. A value is encrypted once for each cluster secret in the
 * key ring. Each encrypted copy is called a box, and any one box is enough to recover the value.
 *
 *   boxes:  count u8 | box ...        box:  key id, 8 | nonce, 12 | encrypted value | tag, 16
 *
 * Uses OpenSSL's AES-256-GCM with random nonces. The keys and their IDs are derived from the
 * cluster secrets (secret.h). The value's path and version are the associated data, so a box cannot
 * be decrypted under any other name.
 *
 * Source: NIST SP 800-38D, section 8.2.2. */
#ifndef SECRET_BOX_SECRET_BOX_H
#define SECRET_BOX_SECRET_BOX_H

#include "bytes/bytes.h"
#include "secret/secret.h"

enum {
    SECRET_BOX_ID_BYTES = 8,
    SECRET_BOX_VALUE_MAX = 1024 * 1024,
    SECRET_BOX_OVERHEAD = 256, /* boxes have at most this many bytes more than two values */
    SECRET_BOX_KEYS_MAX = 3 * SECRET_RING_MAX
};

/* The name under which a value is encrypted. */
struct secret_box_path_and_version {
    struct bytes path;
    uint32_t version;
};

struct secret_box_key {
    uint8_t id[SECRET_BOX_ID_BYTES];
    uint8_t key[SECRET_BYTES];
};

/* The keys that encrypt and decrypt stored secrets. Must be zero-initialized before the first
 * use. */
struct secret_box_keys {
    /* number of keys at the start of `at` that come from the current key ring and encrypt new
     * values */
    uint32_t encrypting;
    /* total number of keys; those after the first `encrypting` come from earlier key rings and only
     * decrypt */
    uint32_t count;
    struct secret_box_key at[SECRET_BOX_KEYS_MAX];
};

void secret_box_derive_keys(struct secret_box_keys *keys, const struct secret_ring *ring);

/* Encrypts `value`, at most SECRET_BOX_VALUE_MAX bytes, with each current key, and appends the
 * encrypted copies (boxes) to `to`. Errors: ERR_DENIED if there is no key, ERR_FULL. */
ERR_CHECKED enum err secret_box_encrypt(const struct secret_box_keys *keys,
                                        struct secret_box_path_and_version name, struct bytes value,
                                        struct buf *to);
/* Decrypts a stored secret and appends its value to `to`. Errors: ERR_DENIED if it was not
 * encrypted with any of `keys`, ERR_CORRUPT, ERR_FULL. */
ERR_CHECKED enum err secret_box_decrypt(const struct secret_box_keys *keys,
                                        struct secret_box_path_and_version name, struct bytes boxes,
                                        struct buf *to);
/* Overwrites and frees a buffer that holds a decrypted value. */
void secret_box_wipe_plaintext(struct buf *value);

enum secret_box_key_status {
    SECRET_BOX_FOREIGN, /* not encrypted with any known key, so secret_box_decrypt would fail */
    SECRET_BOX_OUTDATED,
    SECRET_BOX_CURRENT /* encrypted with exactly the keys of the current key ring */
};

/* Returns whether `boxes` was encrypted with current, outdated or unknown keys. Compares only the
 * key IDs and decrypts nothing. */
enum secret_box_key_status secret_box_key_status_of_value(const struct secret_box_keys *keys,
                                                          struct bytes boxes);

#endif
