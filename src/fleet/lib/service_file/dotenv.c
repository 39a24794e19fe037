/* Parses files of environment variables. Text that the common readers understand in different ways
 * is rejected rather than guessed at. */
#include "service_file/dotenv.h"

#include "doc/doc.h"
#include "json_in/json_in.h"
#include "manifest/manifest.h"
#include "text/text.h"

#include <string.h>

enum {
    DOTENV_NAME_MAX = 255
};

struct dotenv_parser {
    struct bytes rest; /* the unread text; lines end with \n, \r\n or \r */
    uint32_t line;
    json_t *variables;
    struct writer value;
    struct err_note *note;
};

/* Returns the unread byte at offset `at`, or 0 past the end. The text has no zero bytes. */
static uint8_t dotenv_peek(const struct dotenv_parser *d, size_t at)
{
    return at < d->rest.len ? d->rest.data[at] : 0;
}

/* Consumes one byte, or a line ending, which it returns as \n. */
static uint8_t dotenv_next_byte(struct dotenv_parser *d)
{
    const uint8_t byte = dotenv_peek(d, 0);
    d->rest = bytes_from(d->rest, byte == 0                                   ? 0
                                  : byte == '\r' && dotenv_peek(d, 1) == '\n' ? 2
                                                                              : 1);
    d->line += byte == '\r' || byte == '\n';
    return byte == '\r' ? '\n' : byte;
}

static bool is_one_of(uint8_t byte, const char *set)
{
    return byte != 0 && strchr(set, byte) != NULL;
}

/* Returns the offset of the first unread byte from `at` on that is not a space or tab. */
static size_t skip_blanks(const struct dotenv_parser *d, size_t at)
{
    while (is_one_of(dotenv_peek(d, at), " \t")) {
        at++;
    }
    return at;
}

/* True if only blanks, or blanks and a comment, remain on the line. `is_after_word` requires a
 * blank before the comment, as in a shell: color=a#b has no comment. */
static bool is_at_line_end(const struct dotenv_parser *d, bool is_after_word)
{
    const size_t at = skip_blanks(d, 0);
    const uint8_t byte = dotenv_peek(d, at);
    return byte == 0 || is_one_of(byte, "\r\n") || (byte == '#' && (at > 0 || !is_after_word));
}

/* Returns the variable name at offset `at` of the unread text; empty if there is none. */
static struct bytes variable_name_at(const struct dotenv_parser *d, size_t at)
{
    size_t len = 0;
    for (uint8_t c; (c = dotenv_peek(d, at + len)) != 0; len++) {
        if (c != '_' && ((c | 0x20) < 'a' || (c | 0x20) > 'z') && (len == 0 || !text_is_digit(c))) {
            break;
        }
    }
    return bytes_of(d->rest.data + at, len);
}

/* Expands the reference after a $. $NAME stays as it is unless NAME is set, because passwords
 * contain dollar signs. ${NAME} must be set, unless it has a default. */
static enum err expand_variable(struct dotenv_parser *d)
{
    const bool is_braced = dotenv_peek(d, 0) == '{';
    const struct bytes name = variable_name_at(d, is_braced ? 1 : 0);
    const json_t *known = json_object_getn(d->variables, (const char *)name.data, name.len);
    struct bytes value = json_in_text(known);
    if (!is_braced) {
        write_raw(&d->value, known != NULL ? value : BYTES_LITERAL("$"));
        d->rest = bytes_from(d->rest, known != NULL ? name.len : 0);
        return ERR_OK;
    }
    size_t end = 1 + name.len;
    while (dotenv_peek(d, end) != 0 && !is_one_of(dotenv_peek(d, end), "}$\r\n")) {
        end++;
    }
    const struct bytes form = bytes_from(bytes_of(d->rest.data, end), 1 + name.len);
    const size_t sign = bytes_has_prefix(form, BYTES_LITERAL(":-"))  ? 2
                        : bytes_has_prefix(form, BYTES_LITERAL("-")) ? 1
                                                                     : 0;
    if (name.len == 0 || dotenv_peek(d, end) != '}' || (form.len > 0 && sign == 0)) {
        return err_note_set(d->note, ERR_BAD_INPUT,
                            "expected ${NAME} or ${NAME:-default}; for literal text, put the "
                            "value in single quotes");
    }
    if (known == NULL && sign == 0) {
        return err_note_set(d->note, ERR_BAD_INPUT,
                            "${%.*s} is not set on an earlier line; set it, or put the value in "
                            "single quotes for literal text",
                            BYTES_PRINT(text_truncate(name, MANIFEST_NAME_MAX)));
    }
    if (known == NULL || (sign == 2 && value.len == 0)) {
        value = bytes_from(form, sign);
    }
    write_raw(&d->value, value);
    d->rest = bytes_from(d->rest, end + 1);
    return ERR_OK;
}

static enum err read_quoted_value(struct dotenv_parser *d, uint8_t quote)
{
    static const char ESCAPES[] = "nrt\"\\$";
    static const char MEANINGS[] = "\n\r\t\"\\$";
    for (uint8_t byte; (byte = dotenv_next_byte(d)) != quote;) {
        if (byte == 0) {
            return err_note_set(d->note, ERR_BAD_INPUT, "the closing quote (%c) is missing", quote);
        }
        if (quote == '"' && byte == '$') {
            TRY(expand_variable(d));
        } else if (quote == '"' && byte == '\\' && is_one_of(dotenv_peek(d, 0), ESCAPES)) {
            write_u8(&d->value, (uint8_t)MEANINGS[strchr(ESCAPES, dotenv_next_byte(d)) - ESCAPES]);
        } else if (quote == '\'' && byte == '\\' && dotenv_peek(d, 0) == '\'' &&
                   !is_one_of(dotenv_peek(d, 1), "\r\n") && dotenv_peek(d, 1) != 0) {
            write_u8(&d->value, dotenv_next_byte(d));
        } else {
            write_u8(&d->value, byte);
        }
    }
    return is_at_line_end(d, false)
               ? ERR_OK
               : err_note_set(d->note, ERR_BAD_INPUT,
                              "unexpected text after the closing quote; quote the whole value");
}

static enum err read_dotenv_value(struct dotenv_parser *d)
{
    if (is_at_line_end(d, true)) {
        return ERR_OK;
    }
    d->rest = bytes_from(d->rest, skip_blanks(d, 0));
    if (is_one_of(dotenv_peek(d, 0), "\"'")) {
        return read_quoted_value(d, dotenv_next_byte(d));
    }
    while (!is_at_line_end(d, true) && d->value.err == ERR_OK) {
        const uint8_t byte = dotenv_next_byte(d);
        if (byte == '$') {
            TRY(expand_variable(d));
        } else {
            write_u8(&d->value,
                     byte == '\\' && dotenv_peek(d, 0) == '$' ? dotenv_next_byte(d) : byte);
        }
    }
    return ERR_OK;
}

static enum err read_assignment(struct dotenv_parser *d)
{
    d->rest = bytes_from(d->rest, skip_blanks(d, 0));
    struct bytes name = variable_name_at(d, 0);
    if (bytes_eq_str(name, "export") && variable_name_at(d, skip_blanks(d, name.len)).len > 0) {
        d->rest = bytes_from(d->rest, skip_blanks(d, name.len));
        name = variable_name_at(d, 0);
    }
    /* A container's variables may also have . and -, as in discovery.type. */
    while (name.len > 0 && (is_one_of(dotenv_peek(d, name.len), ".-0123456789") ||
                            variable_name_at(d, name.len).len > 0)) {
        name.len += max_u64(variable_name_at(d, name.len).len, 1);
    }
    const size_t sign = skip_blanks(d, name.len);
    const bool has_colon = dotenv_peek(d, sign) == ':' && dotenv_peek(d, sign + 1) <= ' ';
    if (name.len > DOTENV_NAME_MAX) {
        return err_note_set(d->note, ERR_BAD_INPUT, "the name exceeds the limit of %d bytes",
                            DOTENV_NAME_MAX);
    }
    if (name.len == 0 || (dotenv_peek(d, sign) != '=' && !has_colon)) {
        return err_note_set(d->note, ERR_BAD_INPUT,
                            "expected NAME=VALUE, where NAME has letters, digits and _ and does "
                            "not begin with a digit; start a comment with #");
    }
    d->rest = bytes_from(d->rest, sign + 1);
    buf_clear(d->value.to);
    TRY(read_dotenv_value(d));
    if (d->value.err != ERR_OK) {
        return err_note_set(d->note, ERR_BAD_INPUT, "the value exceeds the limit of %d bytes",
                            MANIFEST_VALUE_MAX);
    }
    const struct bytes value = buf_bytes(d->value.to);
    (void)json_object_setn_new(
        d->variables, (const char *)name.data, name.len,
        json_stringn(value.len > 0 ? (const char *)value.data : "", value.len));
    return ERR_OK;
}

enum err dotenv_read(struct bytes file, json_t *variables, struct err_note *note)
{
    struct buf scratch;
    struct buf value;
    buf_init(&scratch, file.len * 2 + 1);
    buf_init(&value, MANIFEST_VALUE_MAX);
    struct dotenv_parser d = {
        .line = 1, .variables = variables, .value = writer_of(&value), .note = note};
    enum err err = doc_utf8(file, &scratch, &d.rest, note);
    while (err == ERR_OK && d.rest.len > 0) {
        const uint32_t line = d.line;
        if (!is_at_line_end(&d, false) && read_assignment(&d) != ERR_OK) {
            err = err_note_wrap(note, ERR_BAD_INPUT, "line %u", line);
        }
        while (d.rest.len > 0 && dotenv_next_byte(&d) != '\n') {
            /* skips the rest of the line: blanks or a comment */
        }
    }
    buf_done(&value);
    buf_done(&scratch);
    return err;
}
