/* Finds terminal escape sequences (ECMA-48). See escape.h. */
#include "text/escape.h"

static size_t skip_bytes_in_range(struct bytes text, size_t at, uint8_t low, uint8_t high)
{
    while (at < text.len && text.data[at] >= low && text.data[at] <= high) {
        at++;
    }
    return at;
}

/* Returns the length of the terminal escape sequence at the start of `text`, which begins with ESC,
 * or 0 if the sequence is invalid (ECMA-48 sections 5.4 and 5.6). */
static size_t escape_sequence_len(struct bytes text)
{
    uint8_t kind = text.len > 1 ? text.data[1] : 0;
    if (kind == ']') {
        size_t end = skip_bytes_in_range(text, 2, ' ', 0xff);
        struct bytes rest = bytes_from(text, end);
        return bytes_has_prefix(rest, BYTES_LITERAL("\a"))       ? end + 1
               : bytes_has_prefix(rest, BYTES_LITERAL("\033\\")) ? end + 2
                                                                 : 0;
    }
    size_t end = kind == '[' ? skip_bytes_in_range(text, 2, ' ', '?')
                             : skip_bytes_in_range(text, 1, '!', '/');
    return end < text.len && text.data[end] >= '0' && text.data[end] <= '~' ? end + 1 : 0;
}

struct bytes text_strip_escapes(struct bytes text, uint8_t *dest)
{
    size_t len = 0;
    for (size_t at = 0; at < text.len;) {
        size_t sequence = text.data[at] == '\033' ? escape_sequence_len(bytes_from(text, at)) : 0;
        if (sequence == 0) {
            dest[len++] = text.data[at++];
        }
        at += sequence;
    }
    return bytes_of(dest, len);
}
