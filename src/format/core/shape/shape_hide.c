/* Replaces the values of a row that may be credentials with placeholders (shape.h). */
#include "secret_text/secret_text.h"
#include "shape/shape.h"

#define HIDDEN  BYTES_LITERAL("*** (hidden)")
#define CHANGED BYTES_LITERAL("*** (changed)")

static bool ends_with(struct bytes text, struct bytes end)
{
    return text.len >= end.len && bytes_eq(bytes_from(text, text.len - end.len), end);
}

bool shape_is_placeholder(struct bytes text)
{
    return ends_with(text, HIDDEN) || ends_with(text, CHANGED);
}

/* Writes `text`, or its placeholder. */
static void write_hidden_text(const struct shape_field *field, struct bytes text, bool is_changed,
                              struct writer *w)
{
    const bool is_url = field->privacy == SHAPE_PRIVATE_QUERY;
    const size_t query = bytes_find(text, '?');
    const bool is_shown = is_url ? query == text.len
                                 : secret_text_is_reference(text) ||
                                       (field->privacy == SHAPE_PRIVATE && bytes_eq_str(text, "*"));
    const struct bytes kept = is_shown ? text : bytes_of(text.data, is_url ? query + 1 : 0);
    const struct bytes mark = is_shown                                   ? BYTES_LITERAL("")
                              : is_changed                               ? CHANGED
                              : field->privacy == SHAPE_PRIVATE_VARIABLE ? SHAPE_HIDDEN_VARIABLE
                                                                         : HIDDEN;
    if (field->kind != SHAPE_TEXT) {
        write_varint(w, kept.len + mark.len);
    }
    write_raw(w, kept);
    write_raw(w, mark);
}

/* Returns the value of `name` in an encoded map of texts or rows, or `absent`. */
static struct bytes find_in_map(struct bytes map, struct bytes name, struct bytes absent)
{
    for (struct reader r = reader_of(map); reader_ok(&r) && reader_left(&r) > 0;) {
        const struct bytes key = read_blob(&r, reader_left(&r));
        const struct bytes value = read_blob(&r, reader_left(&r));
        if (bytes_eq(key, name)) {
            return value;
        }
    }
    return absent;
}

static void write_hidden_map(const struct shape_field *field, struct bytes map, struct bytes other,
                             struct writer *w)
{
    const bool compares = !bytes_eq(map, other);
    for (struct reader r = reader_of(map); reader_ok(&r) && reader_left(&r) > 0;) {
        const struct bytes name = read_blob(&r, reader_left(&r));
        const struct bytes value = read_blob(&r, reader_left(&r));
        const struct bytes other_value = compares ? find_in_map(other, name, value) : value;
        write_blob(w, name);
        if (field->of == SHAPE_TEXT) {
            write_hidden_text(field, value, !bytes_eq(value, other_value), w);
            continue;
        }
        struct buf row;
        buf_init(&row, w->to->max);
        w->err = w->err == ERR_OK ? shape_hide(field->part, value, other_value, &row) : w->err;
        write_blob(w, buf_bytes(&row));
        buf_done(&row);
    }
}

enum err shape_hide(const struct shape *shape, struct bytes row, struct bytes other, struct buf *to)
{
    const struct shape_field *field = NULL;
    struct bytes value;
    struct writer w = writer_of(to);
    for (struct reader r = reader_of(row);
         w.err == ERR_OK && shape_next(shape, &r, &field, &value);) {
        struct bytes other_value = value;
        (void)shape_find(shape, other, field, &other_value);
        const size_t begin = shape_field_begin(field, &w);
        if (field->kind == SHAPE_PART) {
            w.err = w.err == ERR_OK ? shape_hide(field->part, value, other_value, to) : w.err;
        } else if (value.len == 0 || (field->privacy == SHAPE_PUBLIC && field->of != SHAPE_PART)) {
            write_raw(&w, value);
        } else if (field->kind == SHAPE_MAP) {
            write_hidden_map(field, value, other_value, &w);
        } else {
            const bool is_changed = other_value.len > 0 && !bytes_eq(value, other_value);
            /* A list becomes one placeholder. */
            write_hidden_text(field, field->kind == SHAPE_TEXT ? value : HIDDEN, is_changed, &w);
        }
        shape_field_end(begin, &w);
    }
    return w.err;
}
