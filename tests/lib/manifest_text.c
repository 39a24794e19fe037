/* Manifests for tests: the paths are looked up in the shape, in its order. */
#include "manifest_text.h"

#include "manifest/manifest.h"
#include "text/text.h"

enum {
    ASSIGNMENTS_MAX = 64
};

struct field_assignment {
    struct bytes path; /* what is left of it */
    struct bytes value;
};

static void write_value(struct writer *w, const struct shape_field *field, struct bytes value)
{
    struct bytes item;
    uint64_t number = 0;
    const char *why = NULL;
    if (field->kind == SHAPE_TEXT) {
        write_raw(w, value);
    } else if (field->kind == SHAPE_TEXTS) {
        while (text_next_item(&value, &item)) {
            write_blob(w, item);
        }
    } else if (field->kind == SHAPE_MAP) { /* NAME:TEXT,NAME:TEXT */
        while (text_next_item(&value, &item)) {
            write_blob(w, bytes_of(item.data, bytes_find(item, ':')));
            write_blob(w, bytes_from(item, bytes_find(item, ':') + 1));
        }
    } else {
        CHECK(shape_number(field, field->kind, value, &number, &why) == ERR_OK);
        write_varint(w, number);
    }
}

/* NOLINTNEXTLINE(misc-no-recursion): as deep as the shapes are */
static void write_fields(struct writer *w, const struct shape *shape,
                         const struct field_assignment *assignments, size_t count)
{
    size_t found = 0;
    for (const struct shape_field *field = shape->fields; field < shape->fields + shape->count;
         field++) {
        struct field_assignment own[ASSIGNMENTS_MAX];
        size_t own_count = 0;
        for (size_t i = 0; i < count; i++) {
            struct bytes path = assignments[i].path;
            size_t dot = bytes_find(path, '.');
            if (bytes_eq_str(bytes_of(path.data, dot), field->name)) {
                own[own_count++] = (struct field_assignment){
                    bytes_from(path, dot + (dot < path.len)), assignments[i].value};
            }
        }
        if (own_count == 0) {
            continue;
        }
        found += own_count;
        write_u8(w, field->number);
        write_u16(w, 0);
        size_t begin = w->to->len;
        if (field->kind == SHAPE_PART) {
            write_fields(w, field->part, own, own_count);
        } else {
            write_value(w, field, own[own_count - 1].value);
        }
        CHECK(w->err == ERR_OK);
        put_u16(w->to->data + begin - sizeof(uint16_t), (uint16_t)(w->to->len - begin));
    }
    CHECK(found == count);
}

void manifest_text(const char *text, struct buf *to)
{
    struct field_assignment assignments[ASSIGNMENTS_MAX];
    size_t count = 0;
    for (struct bytes rest = bytes_of_str(text); rest.len > 0;) {
        struct bytes one = bytes_of(rest.data, bytes_find(rest, ';'));
        size_t sign = bytes_find(one, '=');
        rest = bytes_from(rest, one.len + (one.len < rest.len));
        if (one.len > 0) {
            CHECK(count < ASSIGNMENTS_MAX);
            assignments[count++] =
                (struct field_assignment){bytes_of(one.data, sign), bytes_from(one, sign + 1)};
        }
    }
    struct writer w = writer_of(to);
    write_fields(&w, &MANIFEST_SHAPE, assignments, count);
}
