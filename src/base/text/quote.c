/* Decodes Go's string escapes, and quotes words for a shell.
 *
 * Sources: UnquoteChar in Go's strconv; POSIX Shell Command Language, section 2.2. */
#include "text/quote.h"

#include "text/text.h"

size_t text_decode_go_escape(struct bytes rest, struct buf *to)
{
    const struct bytes names = BYTES_LITERAL("abfnrtv\\\"");
    const uint8_t kind = rest.len > 0 ? rest.data[0] : 0;
    const size_t named = bytes_find(names, kind);
    if (named < names.len) {
        return buf_append(to, bytes_of(&"\a\b\f\n\r\t\v\\\""[named], 1)) == ERR_OK ? 1 : 0;
    }
    /* \uHHHH and \UHHHHHHHH are code points. \xHH and \OOO are single bytes. */
    const bool is_code_point = kind == 'u' || kind == 'U';
    const size_t len = !is_code_point ? 3 : kind == 'u' ? 5 : 9;
    const uint32_t base = is_code_point || kind == 'x' ? 16 : 8;
    uint32_t code = 0;
    for (size_t i = base == 8 ? 0 : 1; i < len; i++) {
        const int digit = i < rest.len ? text_hex_digit(rest.data[i]) : -1;
        if (digit < 0 || (uint32_t)digit >= base) {
            return 0;
        }
        code = code * base + (uint32_t)digit;
    }
    if (is_code_point) {
        const bool is_valid = code <= 0x10ffff && (code < 0xd800 || code > 0xdfff);
        return is_valid && text_append_utf8(code, to) == ERR_OK ? len : 0;
    }
    const uint8_t byte = (uint8_t)code;
    return code <= UINT8_MAX && buf_append(to, bytes_of(&byte, 1)) == ERR_OK ? len : 0;
}

static bool needs_shell_quotes(struct bytes text)
{
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t lower = text.data[i] | 0x20;
        if ((lower < 'a' || lower > 'z') && !text_is_digit(text.data[i]) &&
            memchr("-_./:@", text.data[i], 6) == NULL) {
            return true;
        }
    }
    return text.len == 0;
}

enum err text_append_shell_word(struct bytes text, struct buf *to)
{
    if (!needs_shell_quotes(text)) {
        return buf_append(to, text);
    }
    TRY(buf_append(to, BYTES_LITERAL("'")));
    for (size_t i = 0; i < text.len; i++) {
        TRY(buf_append(to,
                       text.data[i] == '\'' ? BYTES_LITERAL("'\\''") : bytes_of(text.data + i, 1)));
    }
    return buf_append(to, BYTES_LITERAL("'"));
}
