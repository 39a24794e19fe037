/* Converts international host names to ASCII with libidn2. */
#include "idna/idna.h"

#include "text/text.h"

#include <idn2.h>

enum {
    UNICODE_NAME_MAX = 1024 /* a DNS name has 253 characters, of up to four bytes each */
};

/* The mapping of UTS #46 can produce punctuation, such as "/" from its full-width form. */
static bool is_host_name(const char *name)
{
    bool valid = name[0] != '\0';
    for (; valid && *name != '\0'; name++) {
        valid = (*name >= 'a' && *name <= 'z') || text_is_digit((uint8_t)*name) ||
                strchr("-_.", *name) != NULL;
    }
    return valid;
}

static enum err convert_host_to_ascii(struct bytes name, struct buf *to, struct err_note *note)
{
    char unicode[UNICODE_NAME_MAX];
    char *ascii = NULL;
    int result = IDN2_TOO_BIG_DOMAIN;
    if (bytes_to_cstr(name, unicode, sizeof(unicode)) == ERR_OK) {
        result = idn2_to_ascii_8z(unicode, &ascii, IDN2_NFC_INPUT | IDN2_NONTRANSITIONAL);
    }
    result = result == IDN2_OK && !is_host_name(ascii) ? IDN2_DISALLOWED : result;
    const enum err err =
        result == IDN2_OK
            ? buf_append(to, bytes_of_str(ascii))
            : err_note_set(note, ERR_BAD_INPUT,
                           "invalid international host name (%s); correct it, or write its "
                           "\"xn--\" form: %.*s",
                           idn2_strerror(result), BYTES_PRINT(name));
    idn2_free(ascii);
    return err;
}

enum err idna_to_ascii(struct bytes text, struct buf *to, struct err_note *note)
{
    const size_t colon = bytes_find(text, ':');
    const bool is_url = colon < bytes_find(text, '/') &&
                        bytes_has_prefix(bytes_from(text, colon), BYTES_LITERAL("://"));
    const size_t at = bytes_find(text, '@');
    size_t start = is_url ? colon + 3 : at < min_u64(colon, bytes_find(text, '/')) ? at + 1 : 0;
    start += bytes_has_prefix(bytes_from(text, start), BYTES_LITERAL("*.")) ? 2 : 0;
    size_t end = start;
    bool is_ascii = true;
    for (; end < text.len && memchr("/:,", text.data[end], 3) == NULL; end++) {
        is_ascii = is_ascii && text.data[end] < 0x80;
    }
    if (is_ascii) {
        return buf_append(to, text);
    }
    TRY(buf_append(to, bytes_of(text.data, start)));
    TRY(convert_host_to_ascii(bytes_of(text.data + start, end - start), to, note));
    return buf_append(to, bytes_from(text, end));
}
