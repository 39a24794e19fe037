/* Finds and replaces references to stored secrets. See secret_text.h. */
#include "secret_text/secret_text.h"

#include "text/text.h"

#define PREFIX BYTES_LITERAL("secret:")

/* Literal text, or a reference without its braces. */
struct text_part {
    struct bytes text;
    bool is_reference;
};

/* Returns the length of the "secret:PATH" with which `text` begins, or 0. */
static size_t reference_length(struct bytes text)
{
    if (!bytes_has_prefix(text, PREFIX)) {
        return 0;
    }
    size_t len = PREFIX.len;
    for (; len < text.len; len++) {
        const uint8_t c = text.data[len];
        const bool is_letter = (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
        if (!is_letter && !text_is_digit(c) && memchr("-_./#", c, 5) == NULL) {
            break;
        }
    }
    return len > PREFIX.len ? len : 0;
}

bool secret_text_is_reference(struct bytes text)
{
    return text.len > 0 && reference_length(text) == text.len;
}

/* Removes the first part from `*rest`, which must not be empty. */
static struct text_part take_part(struct bytes *rest)
{
    const size_t escape = bytes_has_prefix(*rest, BYTES_LITERAL("$$")) ? 1 : 0;
    const struct bytes text = bytes_from(*rest, escape);
    const size_t len =
        bytes_has_prefix(text, BYTES_LITERAL("${")) ? reference_length(bytes_from(text, 2)) : 0;
    if (len == 0 || !bytes_has_prefix(bytes_from(text, 2 + len), BYTES_LITERAL("}"))) {
        const struct bytes literal = {rest->data, 1 + bytes_find(bytes_from(*rest, 1), '$')};
        *rest = bytes_from(*rest, literal.len);
        return (struct text_part){literal, false};
    }
    *rest = bytes_from(text, len + 3);
    return escape > 0 ? (struct text_part){bytes_of(text.data, len + 3), false}
                      : (struct text_part){bytes_of(text.data + 2, len), true};
}

bool secret_text_needs_expansion(struct bytes text)
{
    size_t kept = 0;
    for (struct bytes rest = text; rest.len > 0;) {
        kept += take_part(&rest).text.len;
    }
    return kept < text.len || secret_text_is_reference(text);
}

bool secret_text_next_path(struct bytes *rest, struct bytes *ret_path)
{
    struct text_part part = {*rest, secret_text_is_reference(*rest)};
    rest->len = part.is_reference ? 0 : rest->len;
    while (!part.is_reference && rest->len > 0) {
        part = take_part(rest);
    }
    if (part.is_reference) {
        *ret_path = bytes_from(bytes_of(part.text.data, bytes_find(part.text, '#')), PREFIX.len);
    }
    return part.is_reference;
}

bool secret_text_refers_to(struct bytes text, struct bytes path)
{
    for (struct bytes found; secret_text_next_path(&text, &found);) {
        if (bytes_eq(found, path)) {
            return true;
        }
    }
    return false;
}

static enum err append_secret(struct bytes reference, secret_text_open_fn *open, void *context,
                              struct buf *to, struct err_note *note)
{
    const size_t start = to->len;
    TRY(open(context, reference, to, note));
    to->len -= to->len > start && to->data[to->len - 1] == '\n' ? 1 : 0;
    for (size_t i = start; i < to->len; i++) {
        if (to->data[i] < ' ' || to->data[i] == 0x7f) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "%.*s has a line break or another control character",
                                BYTES_PRINT(reference));
        }
    }
    return ERR_OK;
}

enum err secret_text_expand(struct bytes text, secret_text_open_fn *open, void *context,
                            struct buf *to, struct err_note *note)
{
    const bool is_whole = secret_text_is_reference(text);
    enum err err = is_whole ? append_secret(text, open, context, to, note) : ERR_OK;
    while (!is_whole && err == ERR_OK && text.len > 0) {
        const struct text_part part = take_part(&text);
        err = part.is_reference ? append_secret(part.text, open, context, to, note)
                                : buf_append(to, part.text);
    }
    return err == ERR_FULL ? err_note_set(note, ERR_TOO_LARGE,
                                          "a value with its secrets exceeds %zu bytes", to->max)
                           : err;
}
