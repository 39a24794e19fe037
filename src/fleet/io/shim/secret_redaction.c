/* Finds secrets in output lines, including their JSON-escaped and percent-encoded forms. See
 * secret_redaction.h. Sources: RFC 8259, section 7; RFC 3986, section 2.1. */
#include "shim/secret_redaction.h"

#include "mem/mem.h"
#include "text/text.h"

#include <stdlib.h>

enum {
    PIECE_MIN = 4,
    /* a longer line of a secret is split into several search strings */
    PIECE_MAX = SHIM_LINE_MAX / 4,
    ENCODINGS_NESTED_MAX = 2,
    START_BITS_MIN = 10,
    START_BITS_MAX = 22,
    STARTS_PER_PIECE = 32,
    /* maximum encoded length of one byte: "<" becomes "%5Cu003c" in JSON inside a URL */
    GROWTH_MAX = 8
};

static struct bytes next_secret_piece(struct bytes *rest)
{
    size_t len = bytes_find(*rest, '\n');
    struct bytes piece = {rest->data, len < PIECE_MAX ? len : PIECE_MAX};
    *rest = bytes_from(*rest, piece.len == len && len < rest->len ? len + 1 : piece.len);
    return text_trim(piece);
}

static void mask_secret(struct mask *mask, struct bytes secret)
{
    size_t least = 1;
    size_t count = 1;
    for (struct bytes rest = secret; rest.len > 0; count++) {
        least = next_secret_piece(&rest).len >= PIECE_MIN ? PIECE_MIN : least;
    }
    mask->pieces = mem_resize(mask->pieces, (mask->count + count) * sizeof(*mask->pieces));
    for (struct bytes rest = secret; rest.len > 0;) {
        struct bytes piece = next_secret_piece(&rest);
        if (piece.len >= least) {
            mask->pieces[mask->count++] = piece;
            mask->key_len = min_u64(mask->key_len, piece.len);
            size_t encoded = piece.len * GROWTH_MAX;
            mask->longest = encoded > mask->longest ? encoded : mask->longest;
            mask->has_space = mask->has_space || bytes_find(piece, ' ') < piece.len;
        }
    }
}

static int compare_pieces(const void *a, const void *b)
{
    return bytes_cmp(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* Returns the index in mask->starts for the `key_len` bytes at `text` (Fibonacci hashing). */
static size_t start_of(const struct mask *mask, const uint8_t *text)
{
    uint32_t key = 0;
    for (size_t i = 0; i < mask->key_len; i++) {
        key = key << 8 | text[i];
    }
    return (uint32_t)(key * UINT64_C(2654435769)) >> (32 - mask->start_bits);
}

static void index_pieces(struct mask *mask)
{
    qsort(mask->pieces, mask->count, sizeof(*mask->pieces), compare_pieces);
    while (mask->start_bits < START_BITS_MAX &&
           ((size_t)1 << mask->start_bits) < mask->count * STARTS_PER_PIECE) {
        mask->start_bits++;
    }
    mask->starts = mem_alloc_array((size_t)1 << mask->start_bits, sizeof(*mask->starts));
    for (size_t i = 0; i < mask->count; i++) {
        mask->starts[start_of(mask, mask->pieces[i].data)] = true;
    }
}

void mask_init(struct mask *mask, const struct shim_variable *variables, size_t count)
{
    *mask = (struct mask){.start_bits = START_BITS_MIN, .key_len = PIECE_MIN};
    for (size_t i = 0; i < count; i++) {
        if (variables[i].form != SHIM_PLAIN) {
            mask_secret(mask, variables[i].value);
        }
    }
    if (mask->count > 0) {
        index_pieces(mask);
    }
}

void mask_done(struct mask *mask)
{
    mem_free(mask->pieces);
    mem_free(mask->starts);
}

/* ---- decoding -------------------------------------------------------------------------------- */

enum encoding {
    ENCODING_JSON,
    ENCODING_PERCENT,
    ENCODING_FORM, /* percent-encoding with + for a space */
    ENCODINGS
};

/* The first character of a text, decoded. It is never longer than its encoded form. */
struct character {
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

static struct character utf8_of(uint32_t code, size_t used)
{
    static const uint8_t LEADS[] = {0, 0x00, 0xc0, 0xe0, 0xf0};
    struct character c = {.used = used};
    c.len = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    for (size_t i = c.len - 1; i > 0; i--, code >>= 6) {
        c.bytes[i] = (uint8_t)(0x80 | (code & 0x3f));
    }
    c.bytes[0] = (uint8_t)(LEADS[c.len] | code);
    return c;
}

static struct character decode_json(struct bytes text)
{
    static const char NAMES[] = "\"\\/'bfnrt";
    static const char VALUES[] = "\"\\/'\b\f\n\r\t";
    const int32_t unit = code_unit_at(text, 0);
    const int32_t low = unit >= 0xd800 && unit < 0xdc00 ? code_unit_at(text, 6) : -1;
    if (low >= 0xdc00 && low < 0xe000) {
        return utf8_of((uint32_t)(0x10000 + (unit - 0xd800) * 0x400 + (low - 0xdc00)), 12);
    }
    if (unit >= 0xdc80 && unit < 0xdd00) { /* Python's form of a byte that is not UTF-8 (PEP 383) */
        return (struct character){{(uint8_t)(unit - 0xdc00)}, 1, 6};
    }
    if (unit >= 0) {
        return utf8_of((uint32_t)unit, 6);
    }
    const char *name = text.data[0] == '\\' && text.len > 1
                           ? memchr(NAMES, text.data[1], sizeof(NAMES) - 1)
                           : NULL;
    return name != NULL ? (struct character){{(uint8_t)VALUES[name - NAMES]}, 1, 2}
                        : (struct character){{text.data[0]}, 1, 1};
}

static struct character decode_character(struct bytes text, enum encoding encoding)
{
    if (encoding == ENCODING_JSON) {
        return decode_json(text);
    }
    const int escaped = text.data[0] == '%' ? text_escape_at(text, 0) : -1;
    if (escaped >= 0) {
        return (struct character){{(uint8_t)escaped}, 1, 3};
    }
    const bool is_space = encoding == ENCODING_FORM && text.data[0] == '+';
    return (struct character){{is_space ? (uint8_t)' ' : text.data[0]}, 1, 1};
}

/* ---- searching ------------------------------------------------------------------------------- */

struct search {
    const struct mask *mask;
    size_t line_len;
    bool *flags;
};

/* An output line, either in its original form or decoded. */
struct form {
    struct bytes text;
    /* offset in the original line of each byte of `text`, and of its end; NULL if `text` is the
     * original line */
    const uint32_t *origins;
};

static size_t origin_of(const struct form *form, size_t at)
{
    return form->origins != NULL ? form->origins[at] : at;
}

/* Returns the length of the longest piece with which `text` begins, or 0. If the last piece that
 * sorts before the text is not a prefix of it, then only what they have in common can be. */
static size_t match_piece(const struct mask *mask, struct bytes text)
{
    for (size_t end = mask->count; text.len >= mask->key_len;) {
        size_t low = 0;
        while (low < end) {
            const size_t middle = low + (end - low) / 2;
            if (bytes_cmp(mask->pieces[middle], text) <= 0) {
                low = middle + 1;
            } else {
                end = middle;
            }
        }
        if (end == 0) {
            return 0;
        }
        const struct bytes piece = mask->pieces[end - 1];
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

static void flag_pieces(struct search *search, const struct form *form)
{
    const struct mask *mask = search->mask;
    const struct bytes text = form->text;
    size_t flagged = 0;
    for (size_t at = 0; at + mask->key_len <= text.len; at++) {
        const size_t len = mask->starts[start_of(mask, text.data + at)]
                               ? match_piece(mask, bytes_from(text, at))
                               : 0;
        if (len == 0) {
            continue;
        }
        if (search->flags == NULL) {
            search->flags = mem_alloc_array(search->line_len, sizeof(bool));
        }
        flagged = origin_of(form, at) > flagged ? origin_of(form, at) : flagged;
        for (; flagged < origin_of(form, at + len); flagged++) {
            search->flags[flagged] = true;
        }
    }
}

static void search_form(struct search *search, const struct form *form, int decodings_left)
{
    static const uint8_t SIGNS[ENCODINGS] = {'\\', '%', '+'};
    const struct bytes text = form->text;
    flag_pieces(search, form);
    for (enum encoding encoding = 0; decodings_left > 0 && encoding < ENCODINGS; encoding++) {
        if ((encoding == ENCODING_FORM && !search->mask->has_space) ||
            bytes_find(text, SIGNS[encoding]) == text.len) {
            continue;
        }
        uint8_t *decoded = mem_alloc(text.len);
        uint32_t *origins = mem_alloc_array(text.len + 1, sizeof(*origins));
        size_t len = 0;
        for (size_t at = 0; at < text.len;) {
            const struct character c = decode_character(bytes_from(text, at), encoding);
            for (size_t i = 0; i < c.len; i++, len++) {
                decoded[len] = c.bytes[i];
                origins[len] = (uint32_t)origin_of(form, at);
            }
            at += c.used;
        }
        origins[len] = (uint32_t)search->line_len;
        search_form(search, &(struct form){bytes_of(decoded, len), origins}, decodings_left - 1);
        mem_free(decoded);
        mem_free(origins);
    }
}

bool *mask_find(const struct mask *mask, struct bytes line)
{
    struct search search = {.mask = mask, .line_len = line.len};
    if (mask->count > 0) {
        search_form(&search, &(struct form){.text = line}, ENCODINGS_NESTED_MAX);
    }
    return search.flags;
}
