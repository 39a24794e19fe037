/* Splits HCL or JSON text into tokens (words, strings and brackets), each with its line and column.
 *
 * Used by the parsers of ACL policies and of Consul configuration files. All three comment styles
 * are skipped. Numbers, true and false are word tokens. A colon is treated as an equals sign, and a
 * semicolon as a comma.
 *
 * Source: HCL, version 1; RFC 8259 section 7. Interpolation is not supported. */
#ifndef HCL_HCL_H
#define HCL_HCL_H

#include "mem/mem.h"
#include "text/text.h"

enum hcl_token_kind {
    HCL_END = 0,
    HCL_WORD = 'w',
    HCL_STRING = 's', /* a quoted string or a heredoc */
    HCL_OPEN = '{',
    HCL_CLOSE = '}',
    HCL_LIST = '[',
    HCL_LIST_END = ']',
    HCL_EQUALS = '=',
    HCL_COMMA = ','
};

struct hcl_lexer {
    enum hcl_token_kind token; /* kind of the current token */
    /* text of the current token, in the input or the arena; after an error, the offending text */
    struct bytes token_text;
    struct text_place place; /* position where the current token begins */
    const char *error;       /* error message after a failure; a static string */

    /* The remaining fields are private to the scanner. */
    struct bytes text;
    size_t at;
    size_t counted; /* offset in `text` that `place` corresponds to */
    struct arena *arena;
};

/* Returns a scanner that borrows `text` and `arena`. There is no current token until hcl_next_token
 * is called. */
struct hcl_lexer hcl_lexer_of(struct bytes text, struct arena *arena);
/* Advances to the next token. Returns ERR_BAD_INPUT on a syntax error, which the fields `error` and
 * `token_text` describe, or ERR_FULL if the arena is full. */
ERR_CHECKED enum err hcl_next_token(struct hcl_lexer *hcl);

static inline bool hcl_is_word_or_string(const struct hcl_lexer *hcl)
{
    return hcl->token == HCL_WORD || hcl->token == HCL_STRING;
}

#endif
