/* Validates and decodes UTF-8 (RFC 3629). text.h has the functions for single characters. */
#ifndef TEXT_UTF8_H
#define TEXT_UTF8_H

#include "text/text.h"

/* Returns the length of the longest prefix of `text` that is valid UTF-8. */
size_t text_utf8_prefix_len(struct bytes text);
/* True if `data` can be shown as it is, and needs no base64: it is valid UTF-8 without a zero byte
 * or a byte order mark. */
bool text_is_plain_utf8(struct bytes data);
/* Returns the code point of `character`, whose length comes from text_letter_len. */
uint32_t text_code_point(struct bytes character);

static inline bool text_is_utf8(struct bytes text)
{
    return text_utf8_prefix_len(text) == text.len;
}

#endif
