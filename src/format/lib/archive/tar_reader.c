/* Reads the members of a tar archive, and applies GNU long names and pax headers to them. */
#include "archive/tar_reader.h"

#include "text/text.h"

enum {
    EXTENSION_BYTES_MAX = 1024 * 1024, /* as in Docker */
    PATH_BYTES_SHOWN = 120
};

struct pax_number {
    bool is_set;
    uint64_t value;
};

struct pax_numbers {
    struct pax_number size;
    struct pax_number user;
    struct pax_number group;
};

void tar_reader_init(struct tar_reader *reader, struct tar_reader_options options)
{
    *reader = (struct tar_reader){.options = options};
    buf_init(&reader->path, options.path_bytes_max + 1);
    buf_init(&reader->target, options.path_bytes_max + 1);
    buf_init(&reader->extension, EXTENSION_BYTES_MAX);
}

void tar_reader_done(struct tar_reader *reader)
{
    buf_done(&reader->path);
    buf_done(&reader->target);
    buf_done(&reader->extension);
}

enum err tar_reader_reject(const struct tar_reader *reader, const char *why)
{
    const struct bytes path = text_truncate(reader->member.name, PATH_BYTES_SHOWN);
    if (path.len == 0) {
        return err_note_set(reader->options.note, ERR_BAD_INPUT, "the archive %s", why);
    }
    return err_note_set(reader->options.note, ERR_BAD_INPUT, "the archive %s: %.*s", why,
                        BYTES_PRINT(path));
}

/* Reads less than `len` bytes only at the end of the input. */
static enum err read_input(struct tar_reader *reader, uint8_t *dest, size_t len, size_t *ret_len)
{
    size_t at = 0;
    for (size_t got = 1; at < len && got > 0; at += got) {
        TRY(reader->options.read(reader->options.self, dest + at, len - at, &got));
    }
    *ret_len = at;
    return ERR_OK;
}

enum err tar_reader_read(struct tar_reader *reader, uint8_t *dest, size_t len)
{
    uint8_t padding[TAR_BLOCK];
    size_t got = 0;
    TRY(read_input(reader, dest, len, &got));
    if (got < len) {
        return tar_reader_reject(reader, "is truncated");
    }
    /* Some tools omit the padding of the last member, and the end marker with it. */
    return read_input(reader, padding, tar_padding(len), &got);
}

/* ---- extension headers ----------------------------------------------------------------------- */

/* Appends `text` up to its first zero, and keeps a zero behind the end of `name`. */
static enum err append_name(struct tar_reader *reader, struct buf *name, struct bytes text)
{
    if (buf_append(name, bytes_of(text.data, bytes_find(text, 0))) != ERR_OK ||
        buf_reserve(name, 1) != ERR_OK) {
        return tar_reader_reject(reader, "has a name that is too long");
    }
    name->data[name->len] = '\0';
    return ERR_OK;
}

static enum err set_name(struct tar_reader *reader, struct buf *name, struct bytes text)
{
    buf_clear(name);
    return append_name(reader, name, text);
}

/* An empty value cancels an earlier one. */
static enum err parse_pax_number(struct tar_reader *reader, struct bytes text,
                                 struct pax_number *number)
{
    number->is_set = text.len > 0;
    if (number->is_set && text_parse_u64(text, &number->value) != ERR_OK) {
        return tar_reader_reject(reader, "is corrupt: a pax header has an invalid number");
    }
    return ERR_OK;
}

static enum err apply_pax_record(struct tar_reader *reader, const struct tar_pax_record *record,
                                 struct pax_numbers *numbers)
{
    if (bytes_eq_str(record->key, "path")) {
        return set_name(reader, &reader->path, record->value);
    }
    if (bytes_eq_str(record->key, "linkpath")) {
        return set_name(reader, &reader->target, record->value);
    }
    if (bytes_eq_str(record->key, "size")) {
        return parse_pax_number(reader, record->value, &numbers->size);
    }
    if (bytes_eq_str(record->key, "uid")) {
        return parse_pax_number(reader, record->value, &numbers->user);
    }
    if (bytes_eq_str(record->key, "gid")) {
        return parse_pax_number(reader, record->value, &numbers->group);
    }
    return reader->options.on_pax_record(reader->options.self, record);
}

/* Each record is "LENGTH KEY=VALUE\n", and LENGTH counts the whole record. */
static bool parse_pax_record(struct bytes records, struct tar_pax_record *ret_record)
{
    const size_t space = bytes_find(records, ' ');
    uint64_t len = 0;
    if (text_parse_u64(bytes_of(records.data, space), &len) != ERR_OK || len > records.len ||
        len < space + 2 || records.data[len - 1] != '\n') {
        return false;
    }
    const struct bytes pair = bytes_of(records.data + space + 1, len - space - 2);
    const size_t equals = bytes_find(pair, '=');
    if (equals == pair.len) {
        return false;
    }
    *ret_record = (struct tar_pax_record){bytes_of(records.data, len), bytes_of(pair.data, equals),
                                          bytes_from(pair, equals + 1)};
    return true;
}

static enum err apply_pax_header(struct tar_reader *reader, struct bytes records,
                                 struct pax_numbers *numbers)
{
    while (records.len > 0) {
        struct tar_pax_record record;
        if (!parse_pax_record(records, &record)) {
            return tar_reader_reject(reader, "is corrupt: a pax header is invalid");
        }
        TRY(apply_pax_record(reader, &record, numbers));
        records = bytes_from(records, record.whole.len);
    }
    return ERR_OK;
}

static enum err apply_long_name(struct tar_reader *reader, struct buf *name, struct bytes text)
{
    const bool is_canonical =
        name->len == 0 && text.len > 0 && text.data[0] != 0 && text.data[text.len - 1] == 0;
    if (reader->options.on_pax_record == NULL && !is_canonical) {
        return tar_reader_reject(reader, "has a malformed long name, or two for one member");
    }
    return set_name(reader, name, text);
}

static bool is_extension(const struct tar_reader *reader, uint8_t type)
{
    return type == TAR_LONG_NAME || type == TAR_LONG_TARGET ||
           (reader->options.on_pax_record != NULL && (type == TAR_PAX || type == TAR_PAX_GLOBAL));
}

static enum err read_extension(struct tar_reader *reader, const struct tar_header *head,
                               struct pax_numbers *numbers)
{
    if (head->size > EXTENSION_BYTES_MAX) {
        return tar_reader_reject(reader, "has a header that is too large");
    }
    TRY(buf_reserve(&reader->extension, max_u64(head->size, 1)));
    TRY(tar_reader_read(reader, reader->extension.data, head->size));
    const struct bytes text = bytes_of(reader->extension.data, head->size);
    switch (head->type) {
    case TAR_PAX:
        return apply_pax_header(reader, text, numbers);
    case TAR_LONG_NAME:
        return apply_long_name(reader, &reader->path, text);
    case TAR_LONG_TARGET:
        return apply_long_name(reader, &reader->target, text);
    default: /* Global headers are ignored, as in Docker. */
        return ERR_OK;
    }
}

/* ---- members --------------------------------------------------------------------------------- */

static enum err read_header(struct tar_reader *reader, struct tar_header *ret_head)
{
    reader->block_len = 0;
    memset(reader->block, 0, TAR_BLOCK);
    TRY(read_input(reader, reader->block, TAR_BLOCK, &reader->block_len));
    const enum err err = tar_header_decode(reader->block, ret_head);
    reader->is_at_end = err == ERR_NOT_FOUND;
    if (reader->block_len < TAR_BLOCK &&
        !(reader->is_at_end && reader->options.may_lack_end_marker)) {
        return tar_reader_reject(reader, "is truncated");
    }
    if (err == ERR_CORRUPT) {
        return tar_reader_reject(reader,
                                 reader->header_count == 0 ? "is not a tar file" : "is corrupt");
    }
    reader->header_count += err == ERR_OK ? 1 : 0;
    return ERR_OK;
}

static uint32_t choose_id(struct pax_number from_pax, uint32_t from_header)
{
    return from_pax.is_set ? (uint32_t)min_u64(from_pax.value, UINT32_MAX) : from_header;
}

static enum err complete_member(struct tar_reader *reader, struct tar_header head,
                                const struct pax_numbers *numbers)
{
    if (reader->path.len == 0) {
        if (head.prefix.len > 0) {
            TRY(append_name(reader, &reader->path, head.prefix));
            TRY(append_name(reader, &reader->path, BYTES_LITERAL("/")));
        }
        TRY(append_name(reader, &reader->path, head.name));
    }
    if (reader->target.len == 0) {
        TRY(append_name(reader, &reader->target, head.target));
    }
    head.prefix.len = 0;
    head.name = buf_bytes(&reader->path);
    head.target = buf_bytes(&reader->target);
    head.size = numbers->size.is_set ? numbers->size.value : head.size;
    head.user = choose_id(numbers->user, head.user);
    head.group = choose_id(numbers->group, head.group);
    reader->member = head;
    return ERR_OK;
}

enum err tar_reader_next(struct tar_reader *reader)
{
    struct pax_numbers numbers = {0};
    reader->member = (struct tar_header){0};
    buf_clear(&reader->path);
    buf_clear(&reader->target);
    for (;;) {
        struct tar_header head = {0};
        TRY(read_header(reader, &head));
        if (reader->is_at_end) {
            return ERR_OK;
        }
        if (!is_extension(reader, head.type)) {
            return complete_member(reader, head, &numbers);
        }
        TRY(read_extension(reader, &head, &numbers));
    }
}

bool tar_confine_path(char *path, size_t depth_max)
{
    size_t len = 0;
    size_t depth = 0;
    if (path[0] == '/') {
        return false;
    }
    for (struct bytes rest = bytes_of_str(path); rest.len > 0;) {
        const struct bytes name = bytes_of(rest.data, bytes_find(rest, '/'));
        rest = bytes_from(rest, min_u64(name.len + 1, rest.len));
        if (name.len == 0 || bytes_eq_str(name, ".")) {
            continue;
        }
        if (bytes_eq_str(name, "..") || ++depth > depth_max) {
            return false;
        }
        if (len > 0) {
            path[len++] = '/';
        }
        memmove(path + len, name.data, name.len);
        len += name.len;
    }
    path[len] = '\0';
    return true;
}
