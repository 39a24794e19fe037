/* Finds the parts of a row that nodes of an older feature level would reject (shape.h). */
#include "shape/shape.h"

#include <inttypes.h>

#define REQUIRES "requires feature version %u, but the cluster is at %u: see \"flotilla status\""

enum unsupported_field_cause {
    CAUSE_FIELD, /* the field itself is newer */
    CAUSE_VALUE, /* `was_fault` rejects a value */
    CAUSE_ITEMS,
    CAUSE_KEY_LENGTH,
    CAUSE_LENGTH,
    CAUSE_NUMBER,
    CAUSE_ROW_SIZE
};

struct unsupported_field {
    const struct shape_field *field; /* NULL if the row is supported */
    enum unsupported_field_cause cause;
};

static struct unsupported_field find_unsupported_in_row(const struct shape *shape, struct bytes row,
                                                        uint32_t level);

static bool exceeds_old_limit(uint64_t value, uint64_t old_limit, uint32_t level)
{
    return level < SHAPE_LARGE_LEVEL && old_limit > 0 && value > old_limit;
}

/* Reads and checks the next item of a TEXTS or MAP field. */
static struct unsupported_field find_unsupported_in_item(const struct shape_field *field,
                                                         struct reader *r, uint32_t level)
{
    struct bytes text = read_blob(r, reader_left(r));
    if (field->level > level && field->was_fault(text) != NULL) {
        return (struct unsupported_field){field, CAUSE_VALUE};
    }
    if (exceeds_old_limit(text.len, field->was_key_bytes, level)) {
        return (struct unsupported_field){field, CAUSE_KEY_LENGTH};
    }
    if (field->kind == SHAPE_MAP && field->of != SHAPE_TEXT && field->of != SHAPE_PART) {
        return (struct unsupported_field){
            exceeds_old_limit(read_varint(r), field->was_most, level) ? field : NULL, CAUSE_NUMBER};
    }
    text = field->kind == SHAPE_MAP ? read_blob(r, reader_left(r)) : text;
    if (field->kind == SHAPE_MAP && field->of == SHAPE_PART) {
        return find_unsupported_in_row(field->part, text, level);
    }
    return (struct unsupported_field){
        exceeds_old_limit(text.len, field->was_most, level) ? field : NULL, CAUSE_LENGTH};
}

static struct unsupported_field find_unsupported_in_field(const struct shape_field *field,
                                                          struct bytes value, uint32_t level)
{
    struct reader r = reader_of(value);
    struct unsupported_field found = {NULL, CAUSE_FIELD};
    if (field->level > level && field->was_fault == NULL) {
        return (struct unsupported_field){field, CAUSE_FIELD};
    }
    switch (field->kind) {
    case SHAPE_PART:
        return find_unsupported_in_row(field->part, value, level);
    case SHAPE_TEXT:
        return (struct unsupported_field){
            exceeds_old_limit(value.len, field->was_most, level) ? field : NULL, CAUSE_LENGTH};
    case SHAPE_TEXTS:
    case SHAPE_MAP:
        for (uint32_t count = 1; found.field == NULL && reader_left(&r) > 0; count++) {
            found = exceeds_old_limit(count, field->was_items, level)
                        ? (struct unsupported_field){field, CAUSE_ITEMS}
                        : find_unsupported_in_item(field, &r, level);
        }
        return found;
    default:
        return (struct unsupported_field){
            exceeds_old_limit(read_varint(&r), field->was_most, level) ? field : NULL,
            CAUSE_NUMBER};
    }
}

static struct unsupported_field find_unsupported_in_row(const struct shape *shape, struct bytes row,
                                                        uint32_t level)
{
    const struct shape_field *field = NULL;
    const struct shape_field *largest = NULL;
    size_t largest_len = 0;
    struct bytes value;
    struct reader r = reader_of(row);
    while (shape_next(shape, &r, &field, &value)) {
        const struct unsupported_field found = find_unsupported_in_field(field, value, level);
        if (found.field != NULL) {
            return found;
        }
        if (value.len > largest_len) {
            largest = field;
            largest_len = value.len;
        }
    }
    return (struct unsupported_field){
        exceeds_old_limit(row.len, SHAPE_WAS_BYTES_MAX, level) ? largest : NULL, CAUSE_ROW_SIZE};
}

const struct shape_field *shape_newer(const struct shape *shape, struct bytes row, uint32_t level)
{
    return find_unsupported_in_row(shape, row, level).field;
}

enum err shape_check_level(const struct shape *shape, struct bytes row, uint32_t level,
                           struct err_note *note)
{
    const struct unsupported_field found = find_unsupported_in_row(shape, row, level);
    if (found.field == NULL) {
        return ERR_OK;
    }
    const char *name = shape_standard_name(found.field);
    const unsigned large = SHAPE_LARGE_LEVEL;
    switch (found.cause) {
    case CAUSE_FIELD:
    case CAUSE_VALUE:
        return err_note_set(note, ERR_UNSUPPORTED, "%s\"%s\" " REQUIRES,
                            found.cause == CAUSE_VALUE ? "this value of " : "", name,
                            found.field->level, level);
    case CAUSE_ITEMS:
        return err_note_set(note, ERR_UNSUPPORTED, "\"%s\" with more than %u items " REQUIRES, name,
                            found.field->was_items, large, level);
    case CAUSE_KEY_LENGTH:
        return err_note_set(note, ERR_UNSUPPORTED, "a name in \"%s\" above %u bytes " REQUIRES,
                            name, found.field->was_key_bytes, large, level);
    case CAUSE_LENGTH:
    case CAUSE_NUMBER:
        return err_note_set(
            note, ERR_UNSUPPORTED, "a value of \"%s\" above %" PRIu64 "%s " REQUIRES, name,
            found.field->was_most, found.cause == CAUSE_LENGTH ? " bytes" : "", large, level);
    case CAUSE_ROW_SIZE:
        break;
    }
    return err_note_set(note, ERR_UNSUPPORTED,
                        "an entry above %d KiB (its largest setting is \"%s\") " REQUIRES,
                        SHAPE_WAS_BYTES_MAX / 1024, name, large, level);
}
