/* Shapes: values as the texts that stand in files and answers.
 *
 * Place: core; see shape.h. What is written is read back as the same value. */
#include "shape/shape.h"

#include "text/text.h"
#include "json/json_out.h"

enum {
    UNIT_MAX = 4,
    NUMBER_MAX = TEXT_U64_MAX + UNIT_MAX
};

/* ---- reading --------------------------------------------------------------------------------- */

static enum err read_name(const char *const *names, struct bytes text, uint64_t *ret_number)
{
    for (uint64_t i = 0; names[i] != NULL; i++) {
        if (text_same_name(text, bytes_of_str(names[i]))) {
            *ret_number = i;
            return ERR_OK;
        }
    }
    return ERR_BAD_INPUT;
}

enum err shape_number(const struct shape_field *field, uint8_t kind, struct bytes text,
                      uint64_t *ret_number, const char **ret_why)
{
    uint64_t number = 0;
    bool on = false;
    enum err err = ERR_OK;
    switch (kind) {
    case SHAPE_FLAG:
        *ret_why = "must be true or false";
        err = text_read_flag(text, &on);
        number = on ? 1 : 0;
        break;
    case SHAPE_SHARE:
        *ret_why = "must be a fraction such as 20% or 0.2";
        err = text_read_share(text, &number);
        break;
    case SHAPE_AMOUNT:
        *ret_why = "must be a number such as 2, 0.5 or 500m";
        err = text_read_thousandths(text, &number);
        break;
    case SHAPE_SIZE:
        *ret_why = "must be a size such as 512, 64k or 10MiB";
        err = text_read_size(text, &number);
        break;
    case SHAPE_TIME:
        *ret_why = "must be a duration with a unit, such as 250ms or 10s, or none";
        number = UINT64_MAX;
        err = text_same_name(text, BYTES_LITERAL("none")) || text_is_off(text)
                  ? ERR_OK
                  : text_read_time_ms(text, &number);
        break;
    case SHAPE_CHOICE:
    case SHAPE_SET:
        *ret_why = "is not a valid value";
        err = read_name(field->names, text, &number);
        break;
    default:
        *ret_why = "must be a whole number";
        err = text_read_count(text, &number);
        break;
    }
    if (err == ERR_OK && kind != SHAPE_SET && !shape_fits(field, number)) {
        return ERR_TOO_LARGE;
    }
    if (err != ERR_OK) {
        return ERR_BAD_INPUT;
    }
    *ret_number = kind == SHAPE_SET ? UINT64_C(1) << number : number;
    return ERR_OK;
}

/* ---- writing --------------------------------------------------------------------------------- */

static void show_with_unit(struct json_out *out, uint64_t number, const char *unit)
{
    char digits[TEXT_U64_MAX];
    char text[NUMBER_MAX];
    struct bytes decimal = text_u64(number, digits);
    memcpy(text, decimal.data, decimal.len);
    size_t unit_len = strlen(unit);
    memcpy(text + decimal.len, unit, unit_len);
    json_out_bytes(out, bytes_of(text, decimal.len + unit_len));
}

static void show_time(struct json_out *out, uint64_t ms)
{
    if (ms == UINT64_MAX) {
        json_out_str(out, "none");
    } else if (ms % 3600000 == 0 && ms > 0) {
        show_with_unit(out, ms / 3600000, "h");
    } else if (ms % 60000 == 0 && ms > 0) {
        show_with_unit(out, ms / 60000, "m");
    } else if (ms % 1000 == 0) {
        show_with_unit(out, ms / 1000, "s");
    } else {
        show_with_unit(out, ms, "ms");
    }
}

static void show_size(struct json_out *out, uint64_t bytes)
{
    static const char *const units[] = {"KiB", "MiB", "GiB"};
    size_t unit = 0;
    uint64_t left = bytes;
    while (unit < 3 && left > 0 && left % 1024 == 0) {
        left /= 1024;
        unit++;
    }
    if (unit == 0) {
        json_out_u64(out, bytes);
    } else {
        show_with_unit(out, left, units[unit - 1]);
    }
}

static void show_share(struct json_out *out, uint64_t share)
{
    if (share % 10 == 0) {
        show_with_unit(out, share / 10, "%");
        return;
    }
    char text[] = {(char)('0' + share / 100), (char)('0' + share / 10 % 10), '.',
                   (char)('0' + share % 10), '%'};
    size_t skip = share < 100 ? 1 : 0;
    json_out_bytes(out, bytes_of(text + skip, sizeof(text) - skip));
}

static void show_set(const struct shape_field *field, uint64_t set, struct json_out *out)
{
    json_out_array(out);
    for (uint32_t i = 0; field->names[i] != NULL; i++) {
        if ((set >> i & 1) != 0) {
            json_out_str(out, field->names[i]);
        }
    }
    json_out_array_end(out);
}

/* One that this version does not know is shown by its number. */
static void show_choice(const struct shape_field *field, uint64_t number, struct json_out *out)
{
    uint64_t count = 0;
    while (field->names[count] != NULL) {
        count++;
    }
    if (number < count) {
        json_out_str(out, field->names[number]);
    } else {
        json_out_u64(out, number);
    }
}

void shape_show_number(const struct shape_field *field, uint8_t kind, uint64_t number,
                       struct json_out *out)
{
    switch (kind) {
    case SHAPE_FLAG:
        json_out_bool(out, number != 0);
        break;
    case SHAPE_SHARE:
        show_share(out, number);
        break;
    case SHAPE_AMOUNT:
        show_with_unit(out, number % 1000 == 0 ? number / 1000 : number,
                       number % 1000 == 0 ? "" : "m");
        break;
    case SHAPE_SIZE:
        show_size(out, number);
        break;
    case SHAPE_TIME:
        show_time(out, number);
        break;
    case SHAPE_CHOICE:
        show_choice(field, number, out);
        break;
    case SHAPE_SET:
        show_set(field, number, out);
        break;
    default:
        json_out_u64(out, number);
        break;
    }
}

/* In files one text stands for a list of one. */
static bool show_lone(const struct shape_field *field, struct bytes value, struct json_out *out)
{
    struct reader r = reader_of(value);
    struct bytes name = read_blob(&r, value.len);
    bool lone = out->yaml && value.len > 0 && reader_ok(&r);
    if (lone && field->kind == SHAPE_MAP) {
        lone = field->of != SHAPE_TEXT && field->alone > 0 && read_varint(&r) == field->alone;
    }
    lone = lone && reader_left(&r) == 0;
    if (lone) {
        json_out_bytes(out, name);
    }
    return lone;
}

static void show_texts(struct reader *r, struct json_out *out)
{
    json_out_array(out);
    while (reader_left(r) > 0) {
        json_out_bytes(out, read_blob(r, reader_left(r)));
    }
    json_out_array_end(out);
}

static void show_map(const struct shape_field *field, struct reader *r, struct json_out *out)
{
    json_out_object(out);
    while (reader_left(r) > 0) {
        json_out_key_bytes(out, read_blob(r, reader_left(r)));
        if (field->of == SHAPE_TEXT) {
            json_out_bytes(out, read_blob(r, reader_left(r)));
        } else if (field->of == SHAPE_PART) {
            json_out_object(out);
            shape_show(field->part, read_blob(r, reader_left(r)), out);
            json_out_object_end(out);
        } else {
            shape_show_number(field, field->of, read_varint(r), out);
        }
    }
    json_out_object_end(out);
}

void shape_show_value(const struct shape_field *field, struct bytes value, struct json_out *out)
{
    struct reader r = reader_of(value);
    bool list = field->kind == SHAPE_TEXTS || field->kind == SHAPE_MAP;
    if (list && show_lone(field, value, out)) {
        return;
    }
    switch (field->kind) {
    case SHAPE_TEXT:
        json_out_bytes(out, value);
        break;
    case SHAPE_TEXTS:
        show_texts(&r, out);
        break;
    case SHAPE_MAP:
        show_map(field, &r, out);
        break;
    case SHAPE_PART:
        json_out_object(out);
        shape_show(field->part, value, out);
        json_out_object_end(out);
        break;
    default:
        shape_show_number(field, field->kind, read_varint(&r), out);
        break;
    }
}

void shape_show(const struct shape *shape, struct bytes row, struct json_out *out)
{
    const struct shape_field *field = NULL;
    struct bytes value;
    struct reader r = reader_of(row);
    while (shape_next(shape, &r, &field, &value)) {
        json_out_key(out, field->name);
        shape_show_value(field, value, out);
    }
}
