/* Shapes: rows into structs.
 *
 * Place: core; see shape.h. */
#include "shape/shape.h"

#include "check/check.h"

static uint64_t most_of(const struct shape_field *field)
{
    if (field->most > 0) {
        return field->most;
    }
    bool wide = field->kind == SHAPE_SIZE || field->kind == SHAPE_TIME;
    return wide ? UINT64_MAX : UINT32_MAX;
}

const char *shape_standard_name(const struct shape_field *field)
{
    return field->renamed != NULL ? field->renamed : field->name;
}

bool shape_fits(const struct shape_field *field, uint64_t number)
{
    return number >= field->least && number <= most_of(field);
}

bool shape_next(const struct shape *shape, struct reader *r, const struct shape_field **ret_field,
                struct bytes *ret_value)
{
    if (reader_left(r) == 0) {
        return false;
    }
    uint8_t number = read_u8(r);
    size_t len = read_u16(r);
    if (len == UINT16_MAX) {
        len = read_u32(r);
        r->failed |= len < UINT16_MAX; /* each length has one encoding */
    }
    *ret_value = read_raw(r, len);
    for (size_t i = 0; i < shape->count && reader_ok(r); i++) {
        if (shape->fields[i].number == number) {
            *ret_field = &shape->fields[i];
            return true;
        }
    }
    r->failed = true;
    return false;
}

bool shape_find(const struct shape *shape, struct bytes row, const struct shape_field *field,
                struct bytes *ret_value)
{
    const struct shape_field *found = NULL;
    struct bytes value;
    struct reader r = reader_of(row);
    while (shape_next(shape, &r, &found, &value)) {
        if (found == field) {
            *ret_value = value;
            return true;
        }
    }
    return false;
}

/* In the one form, not too long, and allowed. */
static bool text_ok(struct bytes text, uint8_t form, uint64_t most, shape_fault_fn *fault)
{
    size_t end = form == SHAPE_LOWER        ? text.len
                 : form == SHAPE_LOWER_HOST ? bytes_find(text, '/')
                                            : 0;
    for (size_t i = 0; i < end; i++) {
        if (text.data[i] >= 'A' && text.data[i] <= 'Z') {
            return false;
        }
    }
    return text.len <= most && (fault == NULL || fault(text) == NULL);
}

static bool read_item(const struct shape_field *field, struct reader *r,
                      struct shape_item *ret_item)
{
    struct shape_item item = {.name = read_blob(r, reader_left(r))};
    uint64_t most = field->kind == SHAPE_MAP ? UINT16_MAX : most_of(field);
    bool ok = text_ok(item.name, field->form, most, field->fault);
    if (field->kind == SHAPE_MAP && (field->of == SHAPE_TEXT || field->of == SHAPE_PART)) {
        item.text = read_blob(r, reader_left(r));
        ok = ok && text_ok(item.text, SHAPE_AS_IS, most_of(field), field->text_fault);
    } else if (field->kind == SHAPE_MAP) {
        uint64_t number = read_varint(r);
        ok = ok && number <= UINT32_MAX && shape_fits(field, number);
        item.number = (uint32_t)number;
    }
    *ret_item = item;
    return ok && reader_ok(r);
}

static enum err load_list(const struct shape_field *field, struct bytes value, struct arena *arena,
                          struct shape_list *ret_list)
{
    struct shape_item item;
    struct reader r = reader_of(value);
    uint32_t count = 0;
    while (reader_left(&r) > 0) {
        if (count == field->items || !read_item(field, &r, &item)) {
            return ERR_BAD_INPUT;
        }
        count++;
    }
    if (!reader_ok(&r)) {
        return ERR_BAD_INPUT;
    }
    struct shape_item *at = arena_alloc(arena, (count + 1) * sizeof(*at));
    if (at == NULL) {
        return ERR_FULL;
    }
    r = reader_of(value);
    for (uint32_t i = 0; i < count; i++) {
        (void)read_item(field, &r, &at[i]);
    }
    *ret_list = (struct shape_list){at, count};
    return ERR_OK;
}

static uint64_t names_count(const char *const *names)
{
    uint64_t count = 0;
    while (names[count] != NULL) {
        count++;
    }
    return count;
}

static enum err load_number(const struct shape_field *field, struct bytes value, void *to)
{
    struct reader r = reader_of(value);
    uint64_t number = read_varint(&r);
    if (!reader_ok(&r) || reader_left(&r) > 0 || !shape_fits(field, number)) {
        return ERR_BAD_INPUT;
    }
    switch (field->kind) {
    case SHAPE_FLAG:
        *(bool *)to = number != 0;
        return number <= 1 ? ERR_OK : ERR_BAD_INPUT;
    case SHAPE_CHOICE:
        *(uint8_t *)to = (uint8_t)number;
        return number < names_count(field->names) ? ERR_OK : ERR_BAD_INPUT;
    case SHAPE_SET:
        *(uint32_t *)to = (uint32_t)number;
        return number >> names_count(field->names) == 0 ? ERR_OK : ERR_BAD_INPUT;
    case SHAPE_SIZE:
        *(uint64_t *)to = number;
        return ERR_OK;
    case SHAPE_TIME:
        *(clk_ns *)to = number > CLK_NEVER / CLK_MS(1) ? CLK_NEVER : CLK_MS(number);
        return ERR_OK;
    default:
        *(uint32_t *)to = (uint32_t)number;
        return ERR_OK;
    }
}

static enum err load_field(const struct shape_field *field, struct bytes value, struct arena *arena,
                           void *object)
{
    void *to = (uint8_t *)object + field->at;
    switch (field->kind) {
    case SHAPE_TEXT:
        *(struct bytes *)to = value;
        return text_ok(value, field->form, most_of(field), field->fault) &&
                       value.len >= field->least
                   ? ERR_OK
                   : ERR_BAD_INPUT;
    case SHAPE_TEXTS:
    case SHAPE_MAP:
        return load_list(field, value, arena, to);
    case SHAPE_PART:
        if (field->given > 0) {
            *(bool *)((uint8_t *)object + field->given) = true;
        }
        return shape_load(field->part, value, arena, to);
    default:
        return load_number(field, value, to);
    }
}

enum err shape_load(const struct shape *shape, struct bytes row, struct arena *arena, void *object)
{
    const struct shape_field *field = NULL;
    struct bytes value;
    struct reader r = reader_of(row);
    uint8_t last = 0;
    enum err err = row.len <= SHAPE_BYTES_MAX ? ERR_OK : ERR_BAD_INPUT;
    while (err == ERR_OK && shape_next(shape, &r, &field, &value)) {
        err = field->number > last ? load_field(field, value, arena, object) : ERR_BAD_INPUT;
        last = field->number;
    }
    return err == ERR_OK && !reader_ok(&r) ? ERR_BAD_INPUT : err;
}
