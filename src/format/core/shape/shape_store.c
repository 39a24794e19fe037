/* Serializes configuration structs into rows, as described by their schemas (shape.h). */
#include "shape/shape.h"

static uint64_t numeric_field_value(const struct shape_field *field, const void *from)
{
    switch (field->kind) {
    case SHAPE_FLAG:
        return *(const bool *)from;
    case SHAPE_CHOICE:
        return *(const uint8_t *)from;
    case SHAPE_SIZE:
        return *(const uint64_t *)from;
    case SHAPE_TIME:
        return *(const clk_ns *)from == CLK_NEVER ? UINT64_MAX : *(const clk_ns *)from / CLK_MS(1);
    default:
        return *(const uint32_t *)from;
    }
}

static void encode_list_items(const struct shape_field *field, const struct shape_list *list,
                              struct writer *w)
{
    for (uint32_t i = 0; i < list->count; i++) {
        write_blob(w, list->at[i].name);
        if (field->kind == SHAPE_MAP && (field->of == SHAPE_TEXT || field->of == SHAPE_PART)) {
            write_blob(w, list->at[i].text);
        } else if (field->kind == SHAPE_MAP) {
            write_varint(w, list->at[i].number);
        }
    }
}

static void encode_field_value(const struct shape_field *field, const uint8_t *object,
                               struct writer *w)
{
    const void *from = object + field->at;
    if (field->kind == SHAPE_TEXT) {
        write_raw(w, *(const struct bytes *)from);
    } else if (field->kind == SHAPE_TEXTS || field->kind == SHAPE_MAP) {
        encode_list_items(field, from, w);
    } else if (field->kind != SHAPE_PART && shape_fits(field, numeric_field_value(field, from))) {
        write_varint(w, numeric_field_value(field, from));
    } else if (field->kind == SHAPE_PART && w->err == ERR_OK &&
               (field->given == 0 || *(const bool *)(object + field->given))) {
        w->err = shape_store(field->part, from, w->to);
    }
}

/* True if a value of `len` bytes must be stored. An empty list of strings is stored too, because it
 * may override a non-empty default. */
static bool must_store_value(const struct shape_field *field, size_t len)
{
    return len > 0 || field->kind == SHAPE_TEXTS;
}

size_t shape_field_begin(const struct shape_field *field, struct writer *w)
{
    write_u8(w, field->number);
    write_u16(w, 0);
    return w->to->len;
}

void shape_field_end(size_t value_offset, struct writer *w)
{
    const size_t len = w->to->len - value_offset;
    if (len >= UINT16_MAX) {
        write_u32(w, 0); /* reserves space for the long length */
    }
    if (w->err != ERR_OK) {
        return;
    }
    uint8_t *value = w->to->data + value_offset;
    put_u16(value - sizeof(uint16_t), len < UINT16_MAX ? (uint16_t)len : UINT16_MAX);
    if (len >= UINT16_MAX) {
        memmove(value + sizeof(uint32_t), value, len);
        put_u32(value, (uint32_t)len);
    }
}

enum err shape_store(const struct shape *shape, const void *object, struct buf *to)
{
    struct writer w = writer_of(to);
    for (size_t i = 0; i < shape->count && w.err == ERR_OK; i++) {
        const size_t begin = to->len;
        const size_t value = shape_field_begin(&shape->fields[i], &w);
        encode_field_value(&shape->fields[i], object, &w);
        shape_field_end(value, &w);
        to->len = must_store_value(&shape->fields[i], to->len - value) ? to->len : begin;
    }
    return w.err;
}
