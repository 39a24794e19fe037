/* Computes the SHA-256 hashes of artifacts, and converts between hashes and names. */
#include "artifact/artifact.h"

#include "artifact/artifact_priv.h"
#include "text/text.h"

#include <errno.h>
#include <stdio.h>

enum {
    /* an error note shows only the end of a longer path, so that the cause still fits */
    SHOWN_PATH_MAX = 150
};

const char *artifact_format_name(const struct artifact_hash *hash, char dest[ARTIFACT_NAME_MAX])
{
    for (size_t i = 0; i < ARTIFACT_HASH_BYTES; i++) {
        (void)snprintf(dest + 2 * i, 3, "%02x", hash->bytes[i]);
    }
    return dest;
}

bool artifact_name_parse(struct bytes name, struct artifact_hash *ret_hash)
{
    struct artifact_hash hash = {{0}};
    char again[ARTIFACT_NAME_MAX];
    for (size_t i = 0; i < name.len && i / 2 < ARTIFACT_HASH_BYTES; i++) {
        hash.bytes[i / 2] = (uint8_t)(hash.bytes[i / 2] << 4 | (text_hex_digit(name.data[i]) & 15));
    }
    if (!bytes_eq_str(name, artifact_format_name(&hash, again))) {
        return false;
    }
    *ret_hash = hash;
    return true;
}

enum err artifact_errno_error(const char *path, struct err_note *note)
{
    const int cause = errno;
    const size_t len = strlen(path);
    const size_t cut = len > SHOWN_PATH_MAX ? len - SHOWN_PATH_MAX : 0;
    return err_note_set(note, err_from_errno(cause), "%s%s: %s", cut > 0 ? "..." : "", path + cut,
                        strerrordesc_np(cause));
}

EVP_MD_CTX *artifact_sha256_new(void)
{
    EVP_MD_CTX *sum = EVP_MD_CTX_new();
    check_allocated(sum != NULL && EVP_DigestInit_ex(sum, EVP_sha256(), NULL) == 1);
    return sum;
}

void artifact_sha256_update(EVP_MD_CTX *sum, struct bytes piece)
{
    int rc = EVP_DigestUpdate(sum, piece.data, piece.len);
    CHECK(rc == 1);
}

struct artifact_hash artifact_sha256_finish(EVP_MD_CTX *sum)
{
    struct artifact_hash hash;
    int rc = EVP_DigestFinal_ex(sum, hash.bytes, NULL);
    CHECK(rc == 1);
    EVP_MD_CTX_free(sum);
    return hash;
}
