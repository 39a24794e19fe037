/* Implements the JSON scanner that reads value by value without building a tree.
 *
 * A failure truncates the text at the position of the error, so the other functions need not check
 * for failure.
 *
 * Invariant: the scratch space used never exceeds the amount of text read, because no escape is
 * shorter than the character it encodes. So whenever an 8-byte word can be read from the text, one
 * can be written to the scratch space. */
#include "json/json_scan.h"

#include "bytes/word.h"
#include "text/text.h"

enum {
    SCAN_WORD = sizeof(uint64_t),
    SCAN_UNIT_BYTES = 6, /* length of a \uXXXX escape */
    SCAN_REPLACEMENT = 0xfffd
};

void json_scan_fail(struct json_scan *scan)
{
    scan->failed = true;
    scan->text.len = scan->at;
}

/* Returns the byte at the current position, or 0 at the end of the text. */
static inline uint8_t current_byte(const struct json_scan *scan)
{
    return scan->at < scan->text.len ? scan->text.data[scan->at] : 0;
}

/* Skips white space and returns the next byte without consuming it. */
static inline uint8_t peek_after_space(struct json_scan *scan)
{
    uint8_t byte = current_byte(scan);
    while (byte <= ' ' && (byte == ' ' || byte == '\n' || byte == '\r' || byte == '\t')) {
        scan->at++;
        byte = current_byte(scan);
    }
    return byte;
}

static inline bool expect_byte(struct json_scan *scan, uint8_t byte)
{
    if (peek_after_space(scan) != byte) {
        json_scan_fail(scan);
        return false;
    }
    scan->at++;
    return true;
}

enum json_scan_kind json_scan_peek(struct json_scan *scan)
{
    uint8_t byte = peek_after_space(scan);
    switch (byte) {
    case '"':
        return JSON_SCAN_STRING;
    case '{':
        return JSON_SCAN_OBJECT;
    case '[':
        return JSON_SCAN_ARRAY;
    case 't':
    case 'f':
        return JSON_SCAN_BOOL;
    case 'n':
        return JSON_SCAN_NULL;
    default:
        return byte == '-' || (byte >= '0' && byte <= '9') ? JSON_SCAN_NUMBER : JSON_SCAN_NONE;
    }
}

/* ---- strings --------------------------------------------------------------------------------- */

/* Finds the first quote or backslash among the 8 bytes of `word`: the lowest set bit of the result
 * is in that byte. Returns 0 if there is neither. */
static inline uint64_t find_quote_or_backslash(uint64_t word)
{
    uint64_t quotes = word ^ EACH_BYTE('"');
    uint64_t slashes = word ^ EACH_BYTE('\\');
    return ((quotes - EACH_BYTE(1)) | (slashes - EACH_BYTE(1))) & ~word & EACH_BYTE(0x80);
}

/* Returns the number of bytes from `at` up to the next quote or backslash, or the end of the text.
 * Unless `to` is NULL, copies these bytes there, possibly followed by a few more. */
static inline __attribute__((always_inline)) size_t copy_unescaped_run(struct bytes text, size_t at,
                                                                       uint8_t *to)
{
    size_t run = 0;
    for (; at + run + SCAN_WORD <= text.len; run += SCAN_WORD) {
        uint64_t word = get_u64(text.data + at + run);
        if (to != NULL) {
            put_u64(to + run, word);
        }
        uint64_t stops = find_quote_or_backslash(word);
        if (stops != 0) {
            return run + (size_t)__builtin_ctzll(stops) / 8;
        }
    }
    for (; at + run < text.len; run++) {
        uint8_t byte = text.data[at + run];
        if (byte == '"' || byte == '\\') {
            break;
        }
        if (to != NULL) {
            to[run] = byte;
        }
    }
    return run;
}

/* Returns the value of the \uXXXX escape at offset `at`, or -1 if there is no valid one. */
static int32_t parse_utf16_escape(struct bytes text, size_t at)
{
    if (at + SCAN_UNIT_BYTES > text.len || text.data[at] != '\\' || text.data[at + 1] != 'u') {
        return -1;
    }
    int32_t unit = 0;
    for (size_t i = 2; i < SCAN_UNIT_BYTES; i++) {
        int digit = text_hex_digit(text.data[at + i]);
        if (digit < 0) {
            return -1;
        }
        unit = unit * 16 + digit;
    }
    return unit;
}

/* Decodes a \uXXXX escape or a surrogate pair into the scratch space as UTF-8 (RFC 8259 section 7).
 * Returns false if no such escape follows. */
static bool decode_unicode_escape(struct json_scan *scan)
{
    int32_t code_point = parse_utf16_escape(scan->text, scan->at);
    if (code_point < 0) {
        return false;
    }
    scan->at += SCAN_UNIT_BYTES;
    if (code_point >= 0xd800 && code_point < 0xe000) {
        int32_t low = parse_utf16_escape(scan->text, scan->at);
        bool is_pair = code_point < 0xdc00 && low >= 0xdc00 && low < 0xe000;
        code_point =
            is_pair ? 0x10000 + (code_point - 0xd800) * 0x400 + low - 0xdc00 : SCAN_REPLACEMENT;
        scan->at += is_pair ? SCAN_UNIT_BYTES : 0;
    }
    struct buf scratch = {.data = scan->scratch, .cap = SCAN_UNIT_BYTES, .max = SCAN_UNIT_BYTES};
    enum err err = text_append_utf8((uint32_t)code_point, &scratch);
    scan->scratch += scratch.len;
    return err == ERR_OK;
}

/* Unescapes the string into the scratch space, stopping at its closing quote or at the first
 * error. */
static void unescape_string(struct json_scan *scan)
{
    static const uint8_t named[256] = {['"'] = '"',  ['\\'] = '\\', ['/'] = '/',  ['b'] = '\b',
                                       ['f'] = '\f', ['n'] = '\n',  ['r'] = '\r', ['t'] = '\t'};
    const struct bytes text = scan->text;
    do {
        size_t at = scan->at;
        uint8_t *to = scan->scratch;
        for (;;) {
            size_t run = copy_unescaped_run(text, at, to);
            at += run;
            to += run;
            if (at + 1 >= text.len || text.data[at] == '"' || named[text.data[at + 1]] == 0) {
                break;
            }
            *to++ = named[text.data[at + 1]];
            at += 2;
        }
        scan->at = at;
        scan->scratch = to;
    } while (decode_unicode_escape(scan));
}

static inline bool expect_closing_quote(struct json_scan *scan)
{
    if (current_byte(scan) != '"') {
        json_scan_fail(scan);
        return false;
    }
    scan->at++;
    return true;
}

struct bytes json_scan_string(struct json_scan *scan)
{
    if (!expect_byte(scan, '"')) {
        return (struct bytes){0};
    }
    struct bytes string = {scan->text.data + scan->at,
                           copy_unescaped_run(scan->text, scan->at, NULL)};
    scan->at += string.len;
    if (current_byte(scan) == '\\') {
        string.data = memcpy(scan->scratch, string.data, string.len);
        scan->scratch += string.len;
        unescape_string(scan);
        string.len = (size_t)(scan->scratch - string.data);
    }
    return expect_closing_quote(scan) ? string : (struct bytes){0};
}

static void skip_string(struct json_scan *scan)
{
    if (!expect_byte(scan, '"')) {
        return;
    }
    const struct bytes text = scan->text;
    size_t at = scan->at + copy_unescaped_run(text, scan->at, NULL);
    while (at + 1 < text.len && text.data[at] == '\\') {
        at += 2 + copy_unescaped_run(text, at + 2, NULL);
    }
    scan->at = at;
    (void)expect_closing_quote(scan);
}

/* ---- objects and arrays ---------------------------------------------------------------------- */

static void enter_container(struct json_scan *scan, uint8_t opening)
{
    if (scan->depth == JSON_SCAN_DEPTH_MAX) {
        json_scan_fail(scan);
    } else if (expect_byte(scan, opening)) {
        scan->depth++;
        scan->is_first = true;
    }
}

void json_scan_object(struct json_scan *scan)
{
    enter_container(scan, '{');
}

void json_scan_array(struct json_scan *scan)
{
    enter_container(scan, '[');
}

static inline bool has_next_element(struct json_scan *scan, uint8_t closing)
{
    bool is_first = scan->is_first;
    scan->is_first = false;
    if (peek_after_space(scan) == closing) {
        scan->at++;
        scan->depth--;
        return false;
    }
    return is_first ? !scan->failed : expect_byte(scan, ',');
}

bool json_scan_key(struct json_scan *scan, struct bytes *ret_key)
{
    if (!has_next_element(scan, '}')) {
        return false;
    }
    struct bytes key = json_scan_string(scan);
    if (!expect_byte(scan, ':')) {
        return false;
    }
    *ret_key = key;
    return true;
}

bool json_scan_item(struct json_scan *scan)
{
    return has_next_element(scan, ']');
}

/* ---- values of any kind ---------------------------------------------------------------------- */

static inline bool accept_byte(struct json_scan *scan, uint8_t byte)
{
    bool is_there = current_byte(scan) == byte;
    scan->at += is_there;
    return is_there;
}

static inline void skip_digits(struct json_scan *scan)
{
    size_t at = scan->at;
    while (at < scan->text.len && scan->text.data[at] >= '0' && scan->text.data[at] <= '9') {
        at++;
    }
    if (at == scan->at) {
        json_scan_fail(scan);
    }
    scan->at = at;
}

static void skip_number(struct json_scan *scan)
{
    (void)accept_byte(scan, '-');
    if (!accept_byte(scan, '0')) {
        skip_digits(scan);
    }
    if (accept_byte(scan, '.')) {
        skip_digits(scan);
    }
    if (accept_byte(scan, 'e') || accept_byte(scan, 'E')) {
        (void)(accept_byte(scan, '+') || accept_byte(scan, '-'));
        skip_digits(scan);
    }
}

static void skip_literal(struct json_scan *scan, struct bytes word)
{
    if (bytes_has_prefix(bytes_from(scan->text, scan->at), word)) {
        scan->at += word.len;
    } else {
        json_scan_fail(scan);
    }
}

/* Skips the next value if it is a scalar, or enters it if it is an object or array. */
static inline void skip_or_enter_value(struct json_scan *scan,
                                       bool is_object[JSON_SCAN_DEPTH_MAX + 1])
{
    uint8_t byte = peek_after_space(scan);
    if (byte == '"') {
        skip_string(scan);
    } else if (byte == '{' || byte == '[') {
        enter_container(scan, byte);
        is_object[scan->depth] = byte == '{';
    } else if (byte == 't') {
        skip_literal(scan, BYTES_LITERAL("true"));
    } else if (byte == 'f') {
        skip_literal(scan, BYTES_LITERAL("false"));
    } else if (byte == 'n') {
        skip_literal(scan, BYTES_LITERAL("null"));
    } else {
        skip_number(scan);
    }
}

struct bytes json_scan_skip(struct json_scan *scan)
{
    bool is_object[JSON_SCAN_DEPTH_MAX + 1];
    uint8_t depth = scan->depth;
    (void)peek_after_space(scan);
    size_t start = scan->at;
    skip_or_enter_value(scan, is_object);
    while (scan->depth > depth && !scan->failed) {
        bool has_keys = is_object[scan->depth];
        if (!has_next_element(scan, has_keys ? '}' : ']')) {
            continue;
        }
        if (has_keys) {
            skip_string(scan);
            (void)expect_byte(scan, ':');
        }
        skip_or_enter_value(scan, is_object);
    }
    return scan->failed ? (struct bytes){0} : bytes_of(scan->text.data + start, scan->at - start);
}

struct bytes json_scan_text(struct json_scan *scan)
{
    uint8_t first = peek_after_space(scan);
    if (first == '"') {
        return json_scan_string(scan);
    }
    struct bytes written = json_scan_skip(scan);
    return first == 'n' ? (struct bytes){0} : written;
}

bool json_scan_end(struct json_scan *scan)
{
    (void)peek_after_space(scan);
    if (scan->at < scan->text.len) {
        json_scan_fail(scan);
    }
    return !scan->failed;
}
