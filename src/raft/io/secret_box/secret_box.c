/* Encrypts and decrypts stored secrets with AES-256-GCM. See secret_box.h for the format. */
#include "secret_box/secret_box.h"

#include "check/check.h"

#include <assert.h>
#include <openssl/evp.h>
#include <openssl/rand.h>

enum {
    SECRET_BOX_NONCE_BYTES = 12,
    SECRET_BOX_TAG_BYTES = 16,
    SECRET_BOX_VALUE_AT = SECRET_BOX_ID_BYTES + SECRET_BOX_NONCE_BYTES,
    SECRET_BOX_FRAMING_BYTES = SECRET_BOX_VALUE_AT + SECRET_BOX_TAG_BYTES
};

static_assert(1 + SECRET_RING_MAX * (SECRET_BOX_VALUE_MAX + SECRET_BOX_FRAMING_BYTES) <=
                  2 * SECRET_BOX_VALUE_MAX + SECRET_BOX_OVERHEAD,
              "fits");

/* Returns the index of the key with this ID, or `keys->count` if there is no such key. */
static uint32_t find_key_index(const struct secret_box_keys *keys,
                               const uint8_t id[SECRET_BOX_ID_BYTES])
{
    uint32_t at = 0;
    while (at < keys->count && memcmp(keys->at[at].id, id, SECRET_BOX_ID_BYTES) != 0) {
        at++;
    }
    return at;
}

void secret_box_derive_keys(struct secret_box_keys *keys, const struct secret_ring *ring)
{
    struct secret_box_keys before = *keys;
    for (uint32_t i = 0; i < ring->count; i++) {
        secret_derive(&ring->at[i], "flotilla 1 sealed id", keys->at[i].id, SECRET_BOX_ID_BYTES);
        secret_derive(&ring->at[i], "flotilla 1 sealed key", keys->at[i].key, SECRET_BYTES);
    }
    keys->count = keys->encrypting = ring->count;
    for (uint32_t i = 0; i < before.count && keys->count < SECRET_BOX_KEYS_MAX; i++) {
        if (find_key_index(keys, before.at[i].id) == keys->count) {
            keys->at[keys->count++] = before.at[i];
        }
    }
    explicit_bzero(&before, sizeof(before));
}

/* Returns a new cipher context that has already processed the associated data, which is the version
 * and path in `name`. */
static EVP_CIPHER_CTX *new_box_cipher(const struct secret_box_key *key, const uint8_t *box,
                                      struct secret_box_path_and_version name, bool encrypts)
{
    EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
    uint8_t version[sizeof(uint32_t)];
    int len = 0;
    put_u32_be(version, name.version);
    const bool begun =
        cipher != NULL &&
        EVP_CipherInit_ex(cipher, EVP_aes_256_gcm(), NULL, key->key, box + SECRET_BOX_ID_BYTES,
                          encrypts) == 1 &&
        EVP_CipherUpdate(cipher, NULL, &len, version, sizeof(version)) == 1 &&
        EVP_CipherUpdate(cipher, NULL, &len, name.path.data, (int)name.path.len) == 1;
    CHECK(begun);
    return cipher;
}

enum err secret_box_encrypt(const struct secret_box_keys *keys,
                            struct secret_box_path_and_version name, struct bytes value,
                            struct buf *to)
{
    CHECK(value.len <= SECRET_BOX_VALUE_MAX);
    if (keys->encrypting == 0) {
        return ERR_DENIED;
    }
    struct writer w = writer_of(to);
    write_u8(&w, (uint8_t)keys->encrypting);
    uint8_t *box = NULL;
    for (uint32_t i = 0; i < keys->encrypting &&
                         (box = writer_take(&w, SECRET_BOX_FRAMING_BYTES + value.len)) != NULL;
         i++) {
        uint8_t *tag = box + SECRET_BOX_VALUE_AT + value.len;
        int len = 0;
        memcpy(box, keys->at[i].id, SECRET_BOX_ID_BYTES);
        int rc = RAND_bytes(box + SECRET_BOX_ID_BYTES, SECRET_BOX_NONCE_BYTES);
        CHECK(rc == 1);
        EVP_CIPHER_CTX *cipher = new_box_cipher(&keys->at[i], box, name, true);
        const bool closed =
            EVP_CipherUpdate(cipher, box + SECRET_BOX_VALUE_AT, &len, value.data, (int)value.len) ==
                1 &&
            EVP_CipherFinal_ex(cipher, tag, &len) == 1 &&
            EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, SECRET_BOX_TAG_BYTES, tag) == 1;
        CHECK(closed);
        EVP_CIPHER_CTX_free(cipher);
    }
    return w.err;
}

void secret_box_wipe_plaintext(struct buf *value)
{
    if (value->data != NULL) {
        explicit_bzero(value->data, value->cap);
    }
    buf_done(value);
}

/* Returns the box (one encrypted copy of the value) at index `place`. Returns empty if the index is
 * past the end or `boxes` is malformed. */
static struct bytes box_at_index(struct bytes boxes, uint32_t place)
{
    const uint32_t count = boxes.len > 0 ? boxes.data[0] : 0;
    const size_t size = count > 0 ? (boxes.len - 1) / count : 0;
    return place < count && size >= SECRET_BOX_FRAMING_BYTES &&
                   size <= SECRET_BOX_FRAMING_BYTES + SECRET_BOX_VALUE_MAX
               ? bytes_of(boxes.data + 1 + place * size, size)
               : bytes_of(NULL, 0);
}

static enum err decrypt_box(const struct secret_box_key *key, struct bytes box,
                            struct secret_box_path_and_version name, struct buf *to)
{
    const size_t size = box.len - SECRET_BOX_FRAMING_BYTES;
    uint8_t tag[SECRET_BOX_TAG_BYTES];
    int len = 0;
    if (buf_reserve(to, size) != ERR_OK) {
        return ERR_FULL;
    }
    memcpy(tag, box.data + SECRET_BOX_VALUE_AT + size, sizeof(tag));
    EVP_CIPHER_CTX *cipher = new_box_cipher(key, box.data, name, false);
    const bool opened =
        (size == 0 || EVP_CipherUpdate(cipher, to->data + to->len, &len,
                                       box.data + SECRET_BOX_VALUE_AT, (int)size) == 1) &&
        EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_SET_TAG, sizeof(tag), tag) == 1 &&
        EVP_CipherFinal_ex(cipher, tag, &len) == 1;
    EVP_CIPHER_CTX_free(cipher);
    to->len += opened ? size : 0;
    return opened ? ERR_OK : ERR_CORRUPT;
}

enum err secret_box_decrypt(const struct secret_box_keys *keys,
                            struct secret_box_path_and_version name, struct bytes boxes,
                            struct buf *to)
{
    struct bytes box = box_at_index(boxes, 0);
    enum err err = box.len == 0 ? ERR_CORRUPT : ERR_DENIED;
    for (uint32_t i = 1; box.len > 0 && err != ERR_OK; box = box_at_index(boxes, i++)) {
        const uint32_t at = find_key_index(keys, box.data);
        err = at < keys->count ? decrypt_box(&keys->at[at], box, name, to) : err;
    }
    return err;
}

enum secret_box_key_status secret_box_key_status_of_value(const struct secret_box_keys *keys,
                                                          struct bytes boxes)
{
    uint32_t count = 0;
    uint32_t known = 0;
    uint32_t current = 0;
    for (struct bytes box = box_at_index(boxes, 0); box.len > 0;
         box = box_at_index(boxes, ++count)) {
        const uint32_t at = find_key_index(keys, box.data);
        known += at < keys->count ? 1 : 0;
        current += at < keys->encrypting ? 1 : 0;
    }
    if (known == 0) {
        return SECRET_BOX_FOREIGN;
    }
    return current == count && count == keys->encrypting ? SECRET_BOX_CURRENT : SECRET_BOX_OUTDATED;
}
