/* Defines private helpers shared by the files of the subject module. */
#ifndef SUBJECT_SUBJECT_PRIV_H
#define SUBJECT_SUBJECT_PRIV_H

#include "bytes/bytes.h"

static inline bool subject_token_is_wildcard(struct bytes token, uint8_t wildcard)
{
    return token.len == 1 && token.data[0] == wildcard;
}

static inline bool subject_has_empty_token(struct bytes text)
{
    uint8_t before = '.';
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '.' && before == '.') {
            return true;
        }
        before = text.data[i];
    }
    return before == '.';
}

#endif
