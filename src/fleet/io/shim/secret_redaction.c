/* Finds secrets in output lines, including their JSON-escaped and percent-encoded forms. See
 * secret_redaction.h. Sources: RFC 8259, section 7; RFC 3986, section 2.1. */
#include "shim/secret_redaction.h"

#include "mem/mem.h"
#include "text/text.h"

#include <stdlib.h>

enum {
    PIECE_MIN = 4,
    URL_PASSWORD_MIN = 9, /* a shorter password, such as "postgres", may be a common word */
    /* a longer line of a secret is split into several search strings */
    PIECE_MAX = SHIM_LINE_MAX / 4,
    ENCODINGS_NESTED_MAX = 2,
    START_BITS_MIN = 10,
    START_BITS_MAX = 22,
    STARTS_PER_PIECE = 32,
    /* maximum encoded length of one byte: "<" becomes "%5Cu003c" in JSON inside a URL */
    GROWTH_MAX = 8
};

static struct bytes next_secret_line_fragment(struct bytes *rest)
{
    size_t len = bytes_find(*rest, '\n');
    struct bytes piece = {rest->data, len < PIECE_MAX ? len : PIECE_MAX};
    *rest = bytes_from(*rest, piece.len == len && len < rest->len ? len + 1 : piece.len);
    return text_trim(piece);
}

static void add_secret(struct secret_redactor *redactor, struct bytes secret)
{
    size_t min = 1;
    size_t count = 1;
    for (struct bytes rest = secret; rest.len > 0; count++) {
        min = next_secret_line_fragment(&rest).len >= PIECE_MIN ? PIECE_MIN : min;
    }
    redactor->pieces =
        mem_resize(redactor->pieces, (redactor->count + count) * sizeof(*redactor->pieces));
    for (struct bytes rest = secret; rest.len > 0;) {
        struct bytes piece = next_secret_line_fragment(&rest);
        if (piece.len >= min) {
            redactor->pieces[redactor->count++] = piece;
            redactor->key_len = min_u64(redactor->key_len, piece.len);
            size_t encoded = piece.len * GROWTH_MAX;
            redactor->longest = encoded > redactor->longest ? encoded : redactor->longest;
            redactor->has_space = redactor->has_space || bytes_find(piece, ' ') < piece.len;
        }
    }
}

/* Adds the password of a secret such as "redis://app:PASSWORD@cache", which clients print alone. */
static void add_url_password(struct secret_redactor *redactor, struct bytes secret)
{
    struct bytes rest = bytes_from(secret, bytes_find(secret, ':'));
    if (!bytes_has_prefix(rest, BYTES_LITERAL("://"))) {
        return;
    }
    rest = bytes_from(rest, strlen("://"));
    rest.len = bytes_find(rest, '/');
    const size_t colon = bytes_find(rest, ':');
    const size_t at = bytes_find(rest, '@');
    if (at < rest.len && colon + URL_PASSWORD_MIN < at) {
        add_secret(redactor, bytes_from(bytes_of(rest.data, at), colon + 1));
    }
}

static int compare_pieces(const void *a, const void *b)
{
    return bytes_cmp(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* Returns the index in mask->starts for the `key_len` bytes at `text` (Fibonacci hashing). */
static size_t prefix_hash(const struct secret_redactor *redactor, const uint8_t *text)
{
    uint32_t key = 0;
    for (size_t i = 0; i < redactor->key_len; i++) {
        key = key << 8 | text[i];
    }
    return (uint32_t)(key * UINT64_C(2654435769)) >> (32 - redactor->start_bits);
}

static void index_secret_pieces(struct secret_redactor *redactor)
{
    qsort(redactor->pieces, redactor->count, sizeof(*redactor->pieces), compare_pieces);
    while (redactor->start_bits < START_BITS_MAX &&
           ((size_t)1 << redactor->start_bits) < redactor->count * STARTS_PER_PIECE) {
        redactor->start_bits++;
    }
    redactor->starts =
        mem_alloc_array((size_t)1 << redactor->start_bits, sizeof(*redactor->starts));
    for (size_t i = 0; i < redactor->count; i++) {
        redactor->starts[prefix_hash(redactor, redactor->pieces[i].data)] = true;
    }
}

void redactor_init(struct secret_redactor *redactor, const struct shim_env_variable *variables,
                   size_t count)
{
    *redactor = (struct secret_redactor){.start_bits = START_BITS_MIN, .key_len = PIECE_MIN};
    for (size_t i = 0; i < count; i++) {
        if (variables[i].form != SHIM_PLAIN) {
            add_secret(redactor, variables[i].value);
            add_url_password(redactor, variables[i].value);
        }
    }
    if (redactor->count > 0) {
        index_secret_pieces(redactor);
    }
}

void redactor_done(struct secret_redactor *redactor)
{
    mem_free(redactor->pieces);
    mem_free(redactor->starts);
}

/* ---- decoding -------------------------------------------------------------------------------- */

enum secret_encoding {
    ENCODING_JSON,
    ENCODING_PERCENT,
    ENCODING_FORM, /* percent-encoding with + for a space */
    ENCODINGS
};

/* The first character of a text, decoded. It is never longer than its encoded form. */
struct decoded_character {
    uint8_t bytes[4];
    size_t len;
    size_t used; /* number of input bytes that the encoded character occupies */
};

/* Returns the value of the \uXXXX escape at offset `at`, or -1 if there is no such escape. */
static int32_t code_unit_at(struct bytes text, size_t at)
{
    if (at + 6 > text.len || text.data[at] != '\\' || text.data[at + 1] != 'u') {
        return -1;
    }
    int32_t unit = 0;
    for (size_t i = at + 2; i < at + 6; i++) {
        int digit = text_hex_digit(text.data[i]);
        if (digit < 0) {
            return -1;
        }
        unit = unit * 16 + digit;
    }
    return unit;
}

static struct decoded_character encode_utf8(uint32_t code, size_t used)
{
    static const uint8_t LEADS[] = {0, 0x00, 0xc0, 0xe0, 0xf0};
    struct decoded_character c = {.used = used};
    c.len = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    for (size_t i = c.len - 1; i > 0; i--, code >>= 6) {
        c.bytes[i] = (uint8_t)(0x80 | (code & 0x3f));
    }
    c.bytes[0] = (uint8_t)(LEADS[c.len] | code);
    return c;
}

static struct decoded_character decode_json_character(struct bytes text)
{
    static const char NAMES[] = "\"\\/'bfnrt";
    static const char VALUES[] = "\"\\/'\b\f\n\r\t";
    const int32_t unit = code_unit_at(text, 0);
    const int32_t low = unit >= 0xd800 && unit < 0xdc00 ? code_unit_at(text, 6) : -1;
    if (low >= 0xdc00 && low < 0xe000) {
        return encode_utf8((uint32_t)(0x10000 + (unit - 0xd800) * 0x400 + (low - 0xdc00)), 12);
    }
    if (unit >= 0xdc80 && unit < 0xdd00) { /* Python's form of a byte that is not UTF-8 (PEP 383) */
        return (struct decoded_character){{(uint8_t)(unit - 0xdc00)}, 1, 6};
    }
    if (unit >= 0) {
        return encode_utf8((uint32_t)unit, 6);
    }
    const char *name = text.data[0] == '\\' && text.len > 1
                           ? memchr(NAMES, text.data[1], sizeof(NAMES) - 1)
                           : NULL;
    return name != NULL ? (struct decoded_character){{(uint8_t)VALUES[name - NAMES]}, 1, 2}
                        : (struct decoded_character){{text.data[0]}, 1, 1};
}

static struct decoded_character decode_character(struct bytes text, enum secret_encoding encoding)
{
    if (encoding == ENCODING_JSON) {
        return decode_json_character(text);
    }
    const int escaped = text.data[0] == '%' ? text_escape_at(text, 0) : -1;
    if (escaped >= 0) {
        return (struct decoded_character){{(uint8_t)escaped}, 1, 3};
    }
    const bool is_space = encoding == ENCODING_FORM && text.data[0] == '+';
    return (struct decoded_character){{is_space ? (uint8_t)' ' : text.data[0]}, 1, 1};
}

/* ---- searching ------------------------------------------------------------------------------- */

struct secret_search {
    const struct secret_redactor *redactor;
    size_t line_len;
    bool *flags;
};

/* An output line, either in its original form or decoded. */
struct decoded_line {
    struct bytes text;
    /* offset in the original line of each byte of `text`, and of its end; NULL if `text` is the
     * original line */
    const uint32_t *origins;
};

static size_t offset_before_decoding(const struct decoded_line *form, size_t at)
{
    return form->origins != NULL ? form->origins[at] : at;
}

/* Returns the length of the longest piece with which `text` begins, or 0. If the last piece that
 * sorts before the text is not a prefix of it, then only what they have in common can be. */
static size_t match_secret_piece(const struct secret_redactor *redactor, struct bytes text)
{
    for (size_t end = redactor->count; text.len >= redactor->key_len;) {
        size_t low = 0;
        while (low < end) {
            const size_t middle = low + (end - low) / 2;
            if (bytes_cmp(redactor->pieces[middle], text) <= 0) {
                low = middle + 1;
            } else {
                end = middle;
            }
        }
        if (end == 0) {
            return 0;
        }
        const struct bytes piece = redactor->pieces[end - 1];
        if (bytes_has_prefix(text, piece)) {
            return piece.len;
        }
        size_t common = 0;
        while (piece.data[common] == text.data[common]) {
            common++;
        }
        text.len = common;
    }
    return 0;
}

static void flag_secret_bytes(struct secret_search *search, const struct decoded_line *form)
{
    const struct secret_redactor *redactor = search->redactor;
    const struct bytes text = form->text;
    size_t flagged = 0;
    for (size_t at = 0; at + redactor->key_len <= text.len; at++) {
        const size_t len = redactor->starts[prefix_hash(redactor, text.data + at)]
                               ? match_secret_piece(redactor, bytes_from(text, at))
                               : 0;
        if (len == 0) {
            continue;
        }
        if (search->flags == NULL) {
            search->flags = mem_alloc_array(search->line_len, sizeof(bool));
        }
        flagged =
            offset_before_decoding(form, at) > flagged ? offset_before_decoding(form, at) : flagged;
        for (; flagged < offset_before_decoding(form, at + len); flagged++) {
            search->flags[flagged] = true;
        }
    }
}

static void search_all_decodings(struct secret_search *search, const struct decoded_line *form,
                                 int decodings_left)
{
    static const uint8_t SIGNS[ENCODINGS] = {'\\', '%', '+'};
    const struct bytes text = form->text;
    flag_secret_bytes(search, form);
    for (enum secret_encoding encoding = 0; decodings_left > 0 && encoding < ENCODINGS;
         encoding++) {
        if ((encoding == ENCODING_FORM && !search->redactor->has_space) ||
            bytes_find(text, SIGNS[encoding]) == text.len) {
            continue;
        }
        uint8_t *decoded = mem_alloc(text.len);
        uint32_t *origins = mem_alloc_array(text.len + 1, sizeof(*origins));
        size_t len = 0;
        for (size_t at = 0; at < text.len;) {
            const struct decoded_character c = decode_character(bytes_from(text, at), encoding);
            for (size_t i = 0; i < c.len; i++, len++) {
                decoded[len] = c.bytes[i];
                origins[len] = (uint32_t)offset_before_decoding(form, at);
            }
            at += c.used;
        }
        origins[len] = (uint32_t)search->line_len;
        search_all_decodings(search, &(struct decoded_line){bytes_of(decoded, len), origins},
                             decodings_left - 1);
        mem_free(decoded);
        mem_free(origins);
    }
}

bool *redactor_find_secrets(const struct secret_redactor *redactor, struct bytes line)
{
    struct secret_search search = {.redactor = redactor, .line_len = line.len};
    if (redactor->count > 0) {
        search_all_decodings(&search, &(struct decoded_line){.text = line}, ENCODINGS_NESTED_MAX);
    }
    return search.flags;
}
