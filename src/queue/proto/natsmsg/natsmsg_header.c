/* Parses and writes the header blocks of NATS messages. */
#include "natsmsg/natsmsg_header.h"

#include "text/text.h"

#define VERSION BYTES_LITERAL("NATS/1.0")

/* Returns the line at offset *at without its line ending, and advances *at to the next line. */
static struct bytes next_header_line(struct bytes block, size_t *at)
{
    struct bytes line = bytes_from(block, *at);
    line.len = bytes_find(line, '\n');
    *at += line.len + (*at + line.len < block.len ? 1 : 0);
    line.len -= line.len > 0 && line.data[line.len - 1] == '\r' ? 1 : 0;
    return line;
}

unsigned natsmsg_header_status(struct bytes block, struct bytes *ret_description)
{
    size_t at = 0;
    uint64_t code = 0;
    if (!bytes_has_prefix(block, VERSION)) {
        return 0;
    }
    struct bytes line = text_trim(bytes_from(next_header_line(block, &at), VERSION.len));
    if (bytes_find(line, ' ') != 3 || text_parse_u64(bytes_of(line.data, 3), &code) != ERR_OK ||
        code < 100) {
        return 0;
    }
    if (ret_description != NULL) {
        *ret_description = text_trim(bytes_from(line, 3));
    }
    return (unsigned)code;
}

bool natsmsg_header_next_field(struct bytes block, size_t *at,
                               struct natsmsg_header_pair *ret_field)
{
    if (*at == 0 && block.len > 0) {
        (void)next_header_line(block, at);
    }
    while (*at < block.len) {
        struct bytes line = next_header_line(block, at);
        size_t colon = bytes_find(line, ':');
        if (line.len == 0) {
            *at = block.len;
        } else if (colon > 0 && colon < line.len) {
            ret_field->name = bytes_of(line.data, colon);
            ret_field->value = text_trim(bytes_from(line, colon + 1));
            return true;
        }
    }
    return false;
}

bool natsmsg_find_field(struct bytes block, struct bytes name, struct bytes *ret_value)
{
    struct natsmsg_header_pair field;
    for (size_t at = 0; natsmsg_header_next_field(block, &at, &field);) {
        if (bytes_eq(field.name, name)) {
            *ret_value = field.value;
            return true;
        }
    }
    return false;
}

static void write_without_newlines(struct writer *w, struct bytes text)
{
    uint8_t *to = text.len > 0 ? writer_take(w, text.len) : NULL;
    for (size_t i = 0; to != NULL && i < text.len; i++) {
        to[i] = text.data[i] == '\r' || text.data[i] == '\n' ? ' ' : text.data[i];
    }
}

void natsmsg_header_begin(struct writer *w, unsigned code, const char *description)
{
    char digits[TEXT_U64_MAX];
    CHECK(code == 0 || (code >= 100 && code <= 999));
    write_raw(w, VERSION);
    if (code != 0) {
        write_u8(w, ' ');
        write_raw(w, text_u64(code, digits));
    }
    if (code != 0 && description[0] != '\0') {
        write_u8(w, ' ');
        write_without_newlines(w, bytes_of_str(description));
    }
    write_raw(w, BYTES_LITERAL("\r\n"));
}

void natsmsg_header_write_field(struct writer *w, struct bytes name, struct bytes value)
{
    write_without_newlines(w, name);
    write_raw(w, BYTES_LITERAL(": "));
    write_without_newlines(w, value);
    write_raw(w, BYTES_LITERAL("\r\n"));
}

void natsmsg_header_write_number(struct writer *w, struct bytes name, uint64_t value)
{
    char digits[TEXT_U64_MAX];
    natsmsg_header_write_field(w, name, text_u64(value, digits));
}

void natsmsg_header_copy(struct writer *w, struct bytes block, struct bytes except)
{
    struct natsmsg_header_pair field;
    for (size_t at = 0; natsmsg_header_next_field(block, &at, &field);) {
        if (except.len == 0 || !bytes_has_prefix(field.name, except)) {
            natsmsg_header_write_field(w, field.name, field.value);
        }
    }
}

void natsmsg_header_end(struct writer *w)
{
    write_raw(w, BYTES_LITERAL("\r\n"));
}
