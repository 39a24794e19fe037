/* Objects in documents by their shapes. */
#include "doc/doc_row.h"

#include "text/text.h"
#include "json/json_out.h"

#include <limits.h>
#include <stdio.h>

enum {
    HINT_MAX = 128,
    NAMES_MAX = 128,
    RANGE_TEXT_MAX = 128
};

static bool is_nothing(const struct doc *node)
{
    return node->kind == DOC_TEXT && node->text.len == 0;
}

static enum err refuse(const struct doc *at, struct err_note *note, const char *text)
{
    (void)err_note_set(note, ERR_BAD_INPUT, "%s", text);
    return doc_refuse(at, note);
}

static enum err refuse_count(const struct shape_field *field, const struct doc *at,
                             struct err_note *note)
{
    (void)err_note_set(note, ERR_BAD_INPUT, "\"%s\" has too many items: the limit is %u",
                       shape_standard_name(field), (unsigned)field->items);
    return doc_refuse(at, note);
}

/* The text is cut: a note is short. */
static enum err refuse_text(const struct doc *at, struct err_note *note, const char *why)
{
    (void)err_note_set(note, ERR_BAD_INPUT, "\"%.*s\" %s",
                       (int)(at->text.len < 80 ? at->text.len : 80), (const char *)at->text.data,
                       why);
    return doc_refuse(at, note);
}

/* ---- names ----------------------------------------------------------------------------------- */

/* ": write one of a, b, c", as many as there is room for. */
static void name_all(const char *const *known, size_t count, char hint[HINT_MAX])
{
    size_t len = 0;
    for (size_t i = 0; i < count; i++) {
        const char *before = i == 0 ? ": write one of " : ", ";
        if (len + strlen(before) + strlen(known[i]) + sizeof(", ...") > HINT_MAX) {
            (void)snprintf(hint + len, HINT_MAX - len, ", ...");
            return;
        }
        len += (size_t)snprintf(hint + len, HINT_MAX - len, "%s%s", before, known[i]);
    }
}

/* With the nearest one of the list, or else with the list. */
static enum err refuse_name(const struct doc *name, const char *const *known, size_t count,
                            struct err_note *note)
{
    const char *best = NULL;
    unsigned best_distance = UINT_MAX;
    for (size_t i = 0; i < count; i++) {
        struct bytes word = bytes_of_str(known[i]);
        unsigned distance = text_distance(name->text, word);
        if (distance < best_distance && text_resembles(name->text, word)) {
            best = known[i];
            best_distance = distance;
        }
    }
    char hint[HINT_MAX] = "";
    if (best != NULL) {
        (void)snprintf(hint, sizeof(hint), ": did you mean \"%s\"?", best);
    } else {
        name_all(known, count, hint);
    }
    (void)err_note_set(note, ERR_BAD_INPUT, "unknown name \"%.*s\"%s",
                       (int)(name->text.len < 80 ? name->text.len : 80),
                       (const char *)name->text.data, hint);
    return doc_refuse(name, note);
}

static bool is_known(const char *const *known, size_t count, struct bytes name)
{
    for (size_t i = 0; i < count; i++) {
        if (text_same_name(name, bytes_of_str(known[i]))) {
            return true;
        }
    }
    return false;
}

/* Rejects `value` if an earlier key of `map` has the same name. */
static enum err check_once(const struct doc *map, const struct doc *value, struct err_note *note)
{
    for (const struct doc *other = map->first; other != value; other = other->next) {
        if (text_same_name(other->name->text, value->name->text)) {
            return refuse_text(value->name, note, "is set twice");
        }
    }
    return ERR_OK;
}

/* Accepts all `count` names in `known`, but suggests only the first `suggested` of them. */
static enum err check_known(const struct doc *map, const char *const *known, size_t count,
                            size_t suggested, struct err_note *note)
{
    enum err err = ERR_OK;
    for (const struct doc *at = map->first; at != NULL && err == ERR_OK; at = at->next) {
        err = is_known(known, count, at->name->text)
                  ? check_once(map, at, note)
                  : refuse_name(at->name, known, suggested, note);
    }
    return err;
}

enum err doc_check_names(const struct doc *map, const char *const *known, size_t count,
                         struct err_note *note)
{
    return check_known(map, known, count, count, note);
}

static enum err check_names(const struct shape *shape, const struct doc *map, const char *but,
                            struct err_note *note)
{
    const char *names[NAMES_MAX];
    CHECK(shape->count < NAMES_MAX);
    for (size_t i = 0; i < shape->count; i++) {
        names[i] = shape_standard_name(&shape->fields[i]);
    }
    names[shape->count] = but;
    const size_t suggested = shape->count + (but != NULL ? 1 : 0);
    size_t count = suggested;
    for (size_t i = 0; i < shape->count; i++) {
        if (shape->fields[i].renamed != NULL) {
            CHECK(count < NAMES_MAX);
            names[count++] = shape->fields[i].name;
        }
    }
    return check_known(map, names, count, suggested, note);
}

/* Finds the value of `field` under either of its names. Sets `*ret_value` to NULL if the mapping
 * has neither name, and rejects a mapping that has both. */
static enum err find_value(const struct shape_field *field, const struct doc *map,
                           const struct doc **ret_value, struct err_note *note)
{
    const struct doc *old = doc_find(map, field->name);
    const struct doc *standard = field->renamed != NULL ? doc_find(map, field->renamed) : NULL;
    if (old != NULL && standard != NULL) {
        (void)err_note_set(note, ERR_BAD_INPUT,
                           "\"%s\" is the old name of \"%s\", and both are set: keep only \"%s\"",
                           field->name, field->renamed, field->renamed);
        return doc_refuse(old->name, note);
    }
    *ret_value = standard != NULL ? standard : old;
    return ERR_OK;
}

/* ---- values ---------------------------------------------------------------------------------- */

/* The rules for one string of a field. */
struct text_rules {
    const char *field_name;
    uint8_t form;
    shape_fault_fn *fault;
    uint64_t most; /* 0 for no limit */
    bool is_private;
};

/* Returns the rules for the strings of a TEXT or TEXTS field, or for the keys of a MAP. */
static struct text_rules rules_of(const struct shape_field *field)
{
    return (struct text_rules){shape_standard_name(field), field->form, field->fault,
                               field->kind == SHAPE_MAP ? UINT16_MAX : field->most,
                               field->privacy != SHAPE_PUBLIC};
}

static enum err put_text(const struct doc *node, struct text_rules rules, struct buf *to,
                         struct err_note *note)
{
    if (node->kind != DOC_TEXT) {
        return refuse(node, note, "expected a single string");
    }
    if (rules.is_private && shape_is_placeholder(node->text)) {
        return refuse(node, note,
                      "this is the placeholder of a hidden value: write the value, or read the "
                      "configuration with write permission");
    }
    if (rules.most > 0 && node->text.len > rules.most) {
        (void)err_note_set(
            note, ERR_BAD_INPUT,
            "a string of \"%s\" is too long: it has %zu bytes, and the limit is %zu bytes",
            rules.field_name, node->text.len, (size_t)rules.most);
        return doc_refuse(node, note);
    }
    size_t at = to->len;
    struct writer w = writer_of(to);
    write_raw(&w, node->text);
    if (w.err != ERR_OK) {
        return w.err;
    }
    struct bytes text = bytes_of(to->data + at, node->text.len);
    size_t end = rules.form == SHAPE_LOWER        ? text.len
                 : rules.form == SHAPE_LOWER_HOST ? bytes_find(text, '/')
                                                  : 0;
    for (size_t i = at; i < at + end; i++) {
        uint8_t c = to->data[i];
        to->data[i] = c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c;
    }
    const char *why = rules.fault != NULL ? rules.fault(text) : NULL;
    return why != NULL ? refuse(node, note, why) : ERR_OK;
}

/* The same as a blob. */
static enum err put_blob(const struct doc *node, struct text_rules rules, struct buf *to,
                         struct err_note *note)
{
    struct writer w = writer_of(to);
    write_varint(&w, node->text.len);
    return w.err == ERR_OK ? put_text(node, rules, to, note) : w.err;
}

/* With the limits of the field, written as in files. */
static enum err refuse_range(const struct shape_field *field, uint8_t kind, const struct doc *node,
                             struct err_note *note)
{
    struct buf limits;
    struct json_out out;
    char why[RANGE_TEXT_MAX];
    buf_init(&limits, RANGE_TEXT_MAX);
    json_out_init(&out, &limits, false);
    out.yaml = true;
    shape_show_number(field, kind, field->least, &out);
    size_t least = limits.len;
    if (field->most > 0) {
        json_out_init(&out, &limits, false);
        out.yaml = true;
        shape_show_number(field, kind, field->most, &out);
    }
    (void)snprintf(why, sizeof(why), "is out of range: at least %.*s%s%.*s", (int)least,
                   (const char *)limits.data, field->most > 0 ? ", at most " : "",
                   (int)(limits.len - least), (const char *)limits.data + least);
    buf_done(&limits);
    return refuse_text(node, note, why);
}

static enum err read_number(const struct shape_field *field, uint8_t kind, const struct doc *node,
                            uint64_t *ret_number, struct err_note *note)
{
    const char *why = NULL;
    if (node->kind != DOC_TEXT) {
        return refuse(node, note, "expected a single value");
    }
    if (is_nothing(node)) {
        return refuse(node, note, "the value is missing; remove the key to use the default");
    }
    enum err err = shape_number(field, kind, node->text, ret_number, &why);
    if (err == ERR_OK) {
        return ERR_OK;
    }
    if (err == ERR_TOO_LARGE) {
        return refuse_range(field, kind, node, note);
    }
    if (kind != SHAPE_CHOICE && kind != SHAPE_SET) {
        return refuse_text(node, note, why);
    }
    size_t count = 0;
    while (field->names[count] != NULL) {
        count++;
    }
    return refuse_name(node, field->names, count, note);
}

static enum err put_number(const struct shape_field *field, uint8_t kind, const struct doc *node,
                           struct buf *to, struct err_note *note)
{
    uint64_t number = 0;
    enum err err = read_number(field, kind, node, &number, note);
    struct writer w = writer_of(to);
    if (err == ERR_OK) {
        write_varint(&w, number);
    }
    return err == ERR_OK ? w.err : err;
}

/* The parts of a list, or the one text that stands for it. */
static const struct doc *first_of(const struct doc *node)
{
    return node->kind != DOC_TEXT ? node->first : is_nothing(node) ? NULL : node;
}

static const struct doc *next_of(const struct doc *list, const struct doc *at)
{
    return list == at ? NULL : at->next;
}

static enum err put_set(const struct shape_field *field, const struct doc *node, struct buf *to,
                        struct err_note *note)
{
    uint64_t set = 0;
    uint64_t one = 0;
    enum err err = node->kind == DOC_MAP ? refuse(node, note, "expected a list") : ERR_OK;
    for (const struct doc *at = first_of(node); at != NULL && err == ERR_OK;
         at = next_of(node, at)) {
        err = read_number(field, SHAPE_SET, at, &one, note);
        set |= one;
    }
    struct writer w = writer_of(to);
    if (err == ERR_OK) {
        write_varint(&w, set);
    }
    return err == ERR_OK ? w.err : err;
}

static enum err put_texts(const struct shape_field *field, const struct doc *node, struct buf *to,
                          struct err_note *note)
{
    uint32_t count = 0;
    enum err err = node->kind == DOC_MAP ? refuse(node, note, "expected a list") : ERR_OK;
    for (const struct doc *at = first_of(node); at != NULL && err == ERR_OK;
         at = next_of(node, at)) {
        err = count++ == field->items ? refuse_count(field, at, note)
                                      : put_blob(at, rules_of(field), to, note);
    }
    return err;
}

/* A name alone, as in "to: orders" or "to: [a, b]". */
static enum err put_lone_name(const struct shape_field *field, const struct doc *name,
                              struct buf *to, struct err_note *note)
{
    if (field->alone == 0) {
        return refuse(name, note, "expected a mapping of keys to values");
    }
    enum err err = put_blob(name, rules_of(field), to, note);
    struct writer w = writer_of(to);
    if (err == ERR_OK) {
        write_varint(&w, field->of == SHAPE_PART ? 0 : field->alone); /* 0 is an empty row */
    }
    return err == ERR_OK ? w.err : err;
}

/* Appends the row of a nested object as a blob. */
static enum err put_part_blob(const struct shape_field *field, const struct doc *node,
                              struct buf *to, struct err_note *note)
{
    struct buf row;
    struct writer w = writer_of(to);
    buf_init(&row, SHAPE_BYTES_MAX);
    w.err = doc_row(field->part, node, NULL, &row, note);
    write_blob(&w, buf_bytes(&row));
    buf_done(&row);
    return w.err;
}

static enum err put_pair(const struct shape_field *field, const struct doc *value, struct buf *to,
                         struct err_note *note)
{
    enum err err = put_blob(value->name, rules_of(field), to, note);
    if (err != ERR_OK) {
        return err;
    }
    if (field->of == SHAPE_PART) {
        return put_part_blob(field, value, to, note);
    }
    struct doc text = *value; /* "Origin: null" is a header */
    text.text = value->null.len > 0 ? value->null : value->text;
    const struct text_rules rules = {shape_standard_name(field), SHAPE_AS_IS, field->text_fault,
                                     field->most, field->privacy != SHAPE_PUBLIC};
    return field->of == SHAPE_TEXT ? put_blob(&text, rules, to, note)
                                   : put_number(field, field->of, value, to, note);
}

static enum err put_map(const struct shape_field *field, const struct doc *node, struct buf *to,
                        struct err_note *note)
{
    const struct doc *repeated = doc_find_repeated(node, field->form != SHAPE_CASED);
    uint32_t count = 0;
    for (const struct doc *at = first_of(node); at != NULL; at = next_of(node, at)) {
        if (count++ == field->items) {
            return refuse_count(field, at, note);
        }
        if (at == repeated) {
            return refuse_text(at->name, note, "is set twice");
        }
        TRY(node->kind == DOC_MAP ? put_pair(field, at, to, note)
                                  : put_lone_name(field, at, to, note));
    }
    return ERR_OK;
}

static enum err put_value(const struct shape_field *field, const struct doc *node, struct buf *to,
                          struct err_note *note)
{
    switch (field->kind) {
    case SHAPE_TEXT:
        return put_text(node, rules_of(field), to, note);
    case SHAPE_SET:
        return put_set(field, node, to, note);
    case SHAPE_TEXTS:
        return put_texts(field, node, to, note);
    case SHAPE_MAP:
        return put_map(field, node, to, note);
    case SHAPE_PART:
        return doc_row(field->part, node, NULL, to, note);
    default:
        return put_number(field, field->kind, node, to, note);
    }
}

/* ---- objects --------------------------------------------------------------------------------- */

static enum err put_field(const struct shape_field *field, const struct doc *node, struct buf *to,
                          struct err_note *note)
{
    struct writer w = writer_of(to);
    const size_t value = shape_field_begin(field, &w);
    w.err = w.err == ERR_OK ? put_value(field, node, to, note) : w.err;
    shape_field_end(value, &w);
    if (w.err == ERR_FULL) {
        (void)err_note_set(note, ERR_BAD_INPUT,
                           "\"%s\" makes this entry too large: the limit is %zu bytes when encoded",
                           shape_standard_name(field), to->max);
        return doc_refuse(node, note);
    }
    return w.err;
}

enum err doc_row(const struct shape *shape, const struct doc *map, const char *but, struct buf *to,
                 struct err_note *note)
{
    if (map->kind != DOC_MAP && !is_nothing(map)) {
        return refuse(map, note, "expected a mapping of keys to values");
    }
    enum err err = check_names(shape, map, but, note);
    for (size_t i = 0; i < shape->count && err == ERR_OK; i++) {
        const struct doc *value = NULL;
        err = find_value(&shape->fields[i], map, &value, note);
        if (err == ERR_OK && value != NULL) {
            err = put_field(&shape->fields[i], value, to, note);
        }
    }
    return err;
}
