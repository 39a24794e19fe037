/* Finds the values of secrets in a line of output, also where they are JSON-escaped or
 * percent-encoded, once or twice (a URL inside JSON, JSON inside JSON).
 *
 * Encoders differ in which characters they escape, so the line is decoded and then searched.
 *
 * A secret of several lines is found line by line, without the white space around each line. Lines
 * of under four bytes are skipped when the secret has longer ones: a brace alone is no secret. */
#ifndef SHIM_SECRET_REDACTION_H
#define SHIM_SECRET_REDACTION_H

#include "shim/shim.h"

struct secret_redactor {
    /* strings to search for, sorted; they point into the values of the secret variables */
    struct bytes *pieces;
    size_t count;
    /* A flag for each hash of `key_len` bytes, true if a piece may begin with those bytes. With
     * it, the cost of a line hardly depends on the number of pieces. */
    bool *starts;
    unsigned start_bits; /* `starts` has 2 to this power of flags */
    size_t key_len;
    /* maximum length in bytes of the longest piece when it appears encoded in a line */
    size_t longest;
    bool has_space; /* true if a piece contains a space, which may appear as + in a line */
};

void redactor_init(struct secret_redactor *redactor, const struct shim_env_variable *variables,
                   size_t count);
void redactor_done(struct secret_redactor *redactor);
/* Returns one flag for each byte of the line, true where it is part of a secret; NULL when there is
 * no secret in it. The caller frees the flags. */
bool *redactor_find_secrets(const struct secret_redactor *redactor, struct bytes line);

#endif
