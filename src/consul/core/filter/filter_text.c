/* Parses the strings, numbers and booleans of filter expressions, which use Go's syntax. */
#include "filter/filter_priv.h"

#include "text/quote.h"
#include "text/text.h"

size_t filter_string_end(struct bytes text, size_t at)
{
    uint8_t quote = text.data[at];
    for (at++; at < text.len && text.data[at] != quote; at++) {
        at += quote == '"' && text.data[at] == '\\' ? 1 : 0;
    }
    return at < text.len ? at : text.len;
}

static enum err read_digits(struct bytes digits, unsigned base, uint64_t *ret_value)
{
    uint64_t value = 0;
    for (size_t i = 0; i < digits.len; i++) {
        /* a non-digit exceeds every base */
        unsigned digit = (unsigned)text_hex_digit(digits.data[i]);
        if (digit >= base) {
            return ERR_BAD_INPUT;
        }
        if (value > ((uint64_t)INT64_MAX - digit) / base) {
            return ERR_TOO_LARGE;
        }
        value = value * base + digit;
    }
    *ret_value = value;
    return digits.len > 0 ? ERR_OK : ERR_BAD_INPUT;
}

enum err filter_parse_integer(struct bytes text, int64_t *ret_number)
{
    bool negative = bytes_has_prefix(text, BYTES_LITERAL("-"));
    text = bytes_from(text, negative || bytes_has_prefix(text, BYTES_LITERAL("+")) ? 1 : 0);
    unsigned base = 10;
    if (text.len > 1 && text.data[0] == '0') {
        uint8_t letter = text.data[1] | 0x20;
        base = letter == 'x' ? 16 : letter == 'b' ? 2 : 8;
        text = bytes_from(text, base != 8 || letter == 'o' ? 2 : 1);
    }
    uint64_t value = 0;
    TRY(read_digits(text, base, &value));
    *ret_number = negative ? -(int64_t)value : (int64_t)value;
    return ERR_OK;
}

bool filter_truth(struct bytes text, bool *ret_truth)
{
    static const char *const spellings[] = {"0", "1", "f", "t", "false", "true"};
    for (size_t i = 0; i < COUNT_OF(spellings); i++) {
        if (bytes_eq_nocase(text, bytes_of_str(spellings[i]))) {
            *ret_truth = i % 2 == 1;
            return true;
        }
    }
    return false;
}

bool filter_unescape(struct bytes text, uint8_t *dest, struct bytes *ret_text)
{
    /* The buffer never needs to grow, because no escape decodes to more bytes than its own
     * length. */
    struct buf to = {.data = dest, .cap = text.len, .max = text.len};
    for (size_t at = 0; at < text.len; at++) {
        uint8_t c = text.data[at];
        if (c != '\\' && c != '\n') {
            dest[to.len++] = c;
            continue;
        }
        size_t len = c == '\\' ? text_decode_go_escape(bytes_from(text, at + 1), &to) : 0;
        if (len == 0) {
            return false;
        }
        at += len;
    }
    *ret_text = buf_bytes(&to);
    return true;
}
