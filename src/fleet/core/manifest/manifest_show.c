/* Writes a manifest as a JSON or YAML service file, including its default values. */
#include "manifest/manifest_show.h"

#include "check/check.h"

enum {
    /* maximum size of an encoded manifest with all defaults filled in */
    WHOLE_MAX = SHAPE_BYTES_MAX + 4096
};

static void show_fields(const struct shape *shape, struct bytes row, uint32_t level,
                        struct json_out *out);

/* Writes a key and its value, without the fields that require a feature level above `level`. */
static void show_field(const struct shape_field *field, struct bytes value, uint32_t level,
                       struct json_out *out)
{
    if (field->level > level) {
        return;
    }
    json_out_key(out, field->name);
    if (field->kind == SHAPE_PART) {
        show_fields(field->part, value, level, out);
    } else {
        shape_show_value(field, value, out);
    }
}

static void show_fields(const struct shape *shape, struct bytes row, uint32_t level,
                        struct json_out *out)
{
    const struct shape_field *field = NULL;
    struct bytes value;
    json_out_object(out);
    for (struct reader r = reader_of(row); shape_next(shape, &r, &field, &value);) {
        show_field(field, value, level, out);
    }
    json_out_object_end(out);
}

enum err manifest_show(const struct manifest *manifest, struct json_out *out)
{
    return manifest_show_up_to_level(manifest, UINT32_MAX, out);
}

enum err manifest_show_up_to_level(const struct manifest *manifest, uint32_t level,
                                   struct json_out *out)
{
    struct buf whole;
    buf_init(&whole, WHOLE_MAX);
    enum err err = shape_store(&MANIFEST_SHAPE, manifest, &whole);
    show_fields(&MANIFEST_SHAPE, err == ERR_OK ? buf_bytes(&whole) : bytes_of(NULL, 0), level, out);
    buf_done(&whole);
    TRY(err);
    return out->err;
}

/* `hidden` has the same fields as `whole`. */
static void show_chosen_fields(struct bytes whole, struct bytes hidden, bool hides_commands,
                               uint32_t level, struct json_out *out)
{
    const struct shape_field *field = NULL;
    struct bytes value;
    struct bytes placeholder;
    struct reader rows[] = {reader_of(whole), reader_of(hidden)};
    while (shape_next(&MANIFEST_SHAPE, &rows[0], &field, &value) &&
           shape_next(&MANIFEST_SHAPE, &rows[1], &field, &placeholder)) {
        const bool has_variables = field->at == offsetof(struct manifest, env) ||
                                   field->at == offsetof(struct manifest, build);
        show_field(field, hides_commands || has_variables ? placeholder : value, level, out);
    }
}

enum err manifest_show_hidden(const struct manifest *manifest, const struct manifest *other,
                              bool hides_commands, uint32_t level, struct json_out *out)
{
    struct buf rows;
    struct buf hidden;
    buf_init(&rows, 2 * (size_t)WHOLE_MAX);
    buf_init(&hidden, SHAPE_HIDDEN_BYTES_MAX);
    enum err err = shape_store(&MANIFEST_SHAPE, manifest, &rows);
    const size_t len = rows.len;
    err = err == ERR_OK ? shape_store(&MANIFEST_SHAPE, other, &rows) : err;
    if (err == ERR_OK) {
        err = shape_hide(&MANIFEST_SHAPE, bytes_of(rows.data, len),
                         bytes_from(buf_bytes(&rows), len), &hidden);
    }
    json_out_object(out);
    if (err == ERR_OK) {
        show_chosen_fields(bytes_of(rows.data, len), buf_bytes(&hidden), hides_commands, level,
                           out);
    }
    json_out_object_end(out);
    buf_done(&hidden);
    buf_done(&rows);
    TRY(err);
    return out->err;
}

static void write_yaml_lines(const struct shape *shape, struct bytes whole, struct bytes given,
                             size_t depth, struct writer *w)
{
    const struct shape_field *field = NULL;
    struct bytes value;
    struct reader r = reader_of(whole);
    while (w->err == ERR_OK && shape_next(shape, &r, &field, &value)) {
        struct bytes given_value = {NULL, 0};
        const bool is_given = shape_find(shape, given, field, &given_value);
        for (size_t i = 0; i < depth; i++) {
            write_raw(w, BYTES_LITERAL("  "));
        }
        write_raw(w, bytes_of_str(manifest_field_key(field)));
        if (field->kind == SHAPE_PART) {
            write_raw(w, BYTES_LITERAL(":\n"));
            write_yaml_lines(field->part, value, given_value, depth + 1, w);
            continue;
        }
        struct json_out out;
        write_raw(w, BYTES_LITERAL(": "));
        json_out_init(&out, w->to, false);
        out.yaml = true;
        shape_show_value(field, value, &out);
        if (w->err == ERR_OK) {
            w->err = out.err;
        }
        write_raw(w, bytes_of_str(is_given ? "\n" : "  # default\n"));
    }
}

enum err manifest_show_yaml(const struct manifest *manifest, struct bytes fields, struct buf *to)
{
    struct buf whole;
    buf_init(&whole, WHOLE_MAX);
    struct writer w = writer_of(to);
    w.err = shape_store(&MANIFEST_SHAPE, manifest, &whole);
    write_yaml_lines(&MANIFEST_SHAPE, buf_bytes(&whole), fields, 0, &w);
    buf_done(&whole);
    return w.err;
}

bool manifest_find_unsupported_key(struct bytes fields, uint32_t level, char dest[MANIFEST_KEY_MAX])
{
    const struct shape_field *newer = shape_newer(&MANIFEST_SHAPE, fields, level);
    const struct shape_field *field = NULL;
    struct reader r = reader_of(fields);
    struct bytes value;
    dest[0] = '\0';
    for (const struct shape *shape = &MANIFEST_SHAPE;
         newer != NULL && field != newer && shape_next(shape, &r, &field, &value);) {
        const bool is_parent =
            field->kind == SHAPE_PART && shape_newer(field->part, value, level) == newer;
        if (is_parent || field == newer) {
            const size_t len = strlen(dest);
            const struct bytes name = bytes_of_str(field->name);
            CHECK(len + name.len + 1 < MANIFEST_KEY_MAX);
            bytes_copy(dest + len, name);
            dest[len + name.len] = is_parent ? '.' : '\0';
            dest[len + name.len + 1] = '\0';
            shape = field->part;
            r = reader_of(value);
        }
    }
    return newer != NULL;
}
