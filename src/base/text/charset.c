/* Converts text files, in the encodings that editors save, to UTF-8 without a byte order mark.
 *
 * The encoding is detected from the first bytes (RFC 3629, section 6; RFC 2781, section 4.3).
 * Single-byte encodings cannot be distinguished from each other, so they are rejected rather than
 * guessed. */
#include "text/utf8.h"

/* Validates the byte sequence according to the table in RFC 3629, section 4. */
size_t text_letter_len(struct bytes text)
{
    const uint8_t *at = text.data;
    size_t len = at[0] < 0x80   ? 1
                 : at[0] < 0xc2 ? 0
                 : at[0] < 0xe0 ? 2
                 : at[0] < 0xf0 ? 3
                 : at[0] < 0xf5 ? 4
                                : 0;
    if (len == 0 || len > text.len) {
        return 0;
    }
    for (size_t i = 1; i < len; i++) {
        if (!text_is_utf8_continuation(at[i])) {
            return 0;
        }
    }
    bool bad = (at[0] == 0xe0 && at[1] < 0xa0) || (at[0] == 0xed && at[1] > 0x9f) ||
               (at[0] == 0xf0 && at[1] < 0x90) || (at[0] == 0xf4 && at[1] > 0x8f);
    return bad ? 0 : len;
}

size_t text_utf8_prefix_len(struct bytes text)
{
    size_t at = 0;
    for (size_t len = 1; at < text.len && len > 0; at += len) {
        if (text.len - at >= 8 && (get_u64(text.data + at) & 0x8080808080808080U) == 0) {
            len = 8;
        } else {
            len = text.data[at] < 0x80 ? 1 : text_letter_len(bytes_from(text, at));
        }
    }
    return at;
}

bool text_is_plain_utf8(struct bytes data)
{
    return text_is_utf8(data) && bytes_find(data, 0) == data.len &&
           !bytes_has_prefix(data, BYTES_LITERAL("\xef\xbb\xbf"));
}

uint32_t text_code_point(struct bytes character)
{
    const size_t len = character.len;
    uint32_t code = len == 1 ? character.data[0] : character.data[0] & (0x7fU >> len);
    for (size_t i = 1; i < len; i++) {
        code = code << 6 | (character.data[i] & 0x3fU);
    }
    return code;
}

static enum err validate_utf8(struct bytes text, struct text_place *ret_bad)
{
    struct text_place place = {1, 1};
    while (text.len > 0) {
        size_t len = text_letter_len(text);
        if (len == 0 || text.data[0] == '\0') {
            *ret_bad = place;
            return ERR_BAD_INPUT;
        }
        place.column++;
        if (text.data[0] == '\n') {
            place = (struct text_place){place.line + 1, 1};
        }
        text = bytes_from(text, len);
    }
    return ERR_OK;
}

enum err text_append_utf8(uint32_t code_point, struct buf *to)
{
    uint8_t out[4];
    size_t len = code_point < 0x80 ? 1 : code_point < 0x800 ? 2 : code_point < 0x10000 ? 3 : 4;
    static const uint8_t first[] = {0, 0, 0xc0, 0xe0, 0xf0};
    for (size_t i = len; i-- > 1;) {
        out[i] = (uint8_t)(0x80 | (code_point & 0x3f));
        code_point >>= 6;
    }
    out[0] = (uint8_t)(first[len] | code_point);
    return buf_append(to, bytes_of(out, len));
}

/* Converts UTF-16 to UTF-8. An unpaired surrogate becomes the invalid byte 0xff, so that
 * validate_utf8() later reports its position. */
static enum err convert_utf16_to_utf8(struct bytes text, bool big, struct buf *to)
{
    enum err err = ERR_OK;
    uint32_t high = 0;
    for (size_t i = 0; i + 1 < text.len && err == ERR_OK; i += 2) {
        uint32_t unit = (uint32_t)text.data[i + (big ? 0 : 1)] << 8 | text.data[i + (big ? 1 : 0)];
        bool low = (unit & 0xfc00) == 0xdc00;
        if (low != (high != 0)) {
            err = buf_append(to, BYTES_LITERAL("\xff"));
        }
        if (low && high != 0) {
            unit = 0x10000 + ((high & 0x3ff) << 10 | (unit & 0x3ff));
        }
        high = (unit & 0xfffffc00) == 0xd800 ? unit : 0;
        if (err == ERR_OK && high == 0 && !(low && unit < 0x10000)) {
            err = text_append_utf8(unit, to);
        }
    }
    TRY(err);
    if (high != 0 || text.len % 2 != 0) {
        return buf_append(to, BYTES_LITERAL("\xff"));
    }
    return ERR_OK;
}

enum err text_to_utf8(struct bytes file, struct buf *scratch, struct bytes *ret_text,
                      struct text_place *ret_bad)
{
    struct bytes text = file;
    const uint8_t *at = file.data;
    bool marked =
        file.len >= 2 && ((at[0] == 0xff && at[1] == 0xfe) || (at[0] == 0xfe && at[1] == 0xff));
    /* A zero in exactly one of the first two bytes indicates UTF-16, because the files read here
     * never start with a zero byte or a non-Latin character. */
    bool wide = marked || (file.len >= 2 && (at[0] == 0) != (at[1] == 0));
    if (wide) {
        bool big = marked ? at[0] == 0xfe : at[0] == 0;
        buf_clear(scratch);
        TRY(convert_utf16_to_utf8(bytes_from(file, marked ? 2 : 0), big, scratch));
        text = buf_bytes(scratch);
    } else if (bytes_has_prefix(file, BYTES_LITERAL("\xef\xbb\xbf"))) {
        text = bytes_from(file, 3);
    }
    TRY(validate_utf8(text, ret_bad));
    *ret_text = text;
    return ERR_OK;
}

enum err text_from_latin1(struct bytes text, struct buf *to)
{
    for (size_t i = 0; i < text.len; i++) {
        TRY(text_append_utf8(text.data[i], to));
    }
    return ERR_OK;
}

size_t text_shown_len(struct bytes text)
{
    size_t len = text_letter_len(text);
    const uint8_t *at = text.data;
    bool is_control =
        len == 1 ? at[0] < 0x20 || at[0] == 0x7f : len == 2 && at[0] == 0xc2 && at[1] < 0xa0;
    /* These characters change the text direction or separate lines: U+200E, U+200F, U+2028 to
     * U+202E, U+2066 to U+2069, and U+061C. */
    bool is_directional = len == 3 && at[0] == 0xe2 &&
                          ((at[1] == 0x80 && at[2] >= 0xa8 && at[2] <= 0xae) ||
                           (at[1] == 0x80 && (at[2] == 0x8e || at[2] == 0x8f)) ||
                           (at[1] == 0x81 && at[2] >= 0xa6 && at[2] <= 0xa9));
    is_directional = is_directional || (len == 2 && at[0] == 0xd8 && at[1] == 0x9c);
    return is_control || is_directional ? 0 : len;
}

void text_hide_controls(uint8_t *text, size_t len)
{
    for (size_t at = 0; at < len;) {
        size_t shown = text_shown_len(bytes_of(text + at, len - at));
        if (shown == 0) {
            text[at++] = '?';
        }
        at += shown;
    }
}
