/* Private helpers of the artifact module, shared by packing, unpacking and on-disk storage. */
#ifndef ARTIFACT_ARTIFACT_PRIV_H
#define ARTIFACT_ARTIFACT_PRIV_H

#include "artifact/artifact.h"

#include <openssl/evp.h>

enum {
    ARTIFACT_STEP = 128 * 1024 /* number of bytes that are read or written at once */
};

/* Returns the error code for errno, and sets `note` to "PATH: description of errno". */
ERR_CHECKED enum err artifact_fail(const char *path, struct err_note *note);

EVP_MD_CTX *artifact_sum_new(void);
void artifact_sum_add(EVP_MD_CTX *sum, struct bytes piece);
/* Returns the final hash and frees `sum`. */
struct artifact_hash artifact_sum_end(EVP_MD_CTX *sum);

#endif
