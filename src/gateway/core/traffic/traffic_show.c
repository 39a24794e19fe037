/* The configuration as a file.
 *
 * Place: core; see traffic_show.h. */
#include "traffic/traffic_show.h"

#include "policy/policy.h"
#include "route/route_secret.h"
#include "text/text.h"
#include "traffic/traffic_priv.h"

static const struct shape *shape_of(enum table_id table)
{
    return table == TABLE_ROUTES ? &ROUTE_SHAPE : &POLICY_SHAPE;
}

/* Initializes `ret_fields` with the fields as they are shown. A route whose literal values look
 * like references says so, because a file's routes are expanded by default. */
static enum err fields_to_show(enum table_id table, struct bytes fields, enum traffic_view view,
                               struct buf *ret_fields)
{
    buf_init(ret_fields, SHAPE_HIDDEN_BYTES_MAX);
    TRY(view == TRAFFIC_VIEW_HIDDEN ? shape_hide(shape_of(table), fields, fields, ret_fields)
                                    : buf_append(ret_fields, fields));
    return table == TABLE_ROUTES && route_has_literal_references(fields)
               ? route_append_expansion(false, ret_fields)
               : ERR_OK;
}

/* ---- JSON ------------------------------------------------------------------------------------ */

struct json_page {
    struct json_out *out;
    enum traffic_view view;
};

void traffic_show_row(enum table_id table, const struct traffic_row *row, enum traffic_view view,
                      struct json_out *out)
{
    struct buf fields;
    const enum err err = fields_to_show(table, row->fields, view, &fields);
    json_out_object(out);
    if (table == TABLE_ROUTES) {
        json_out_field_bytes(out, "id", row->key);
    }
    shape_show(shape_of(table), err == ERR_OK ? buf_bytes(&fields) : bytes_of(NULL, 0), out);
    out->err = out->err == ERR_OK ? err : out->err;
    buf_done(&fields);
    const char *fault = traffic_row_fault(table, row->key, row->fields, TRAFFIC_BODY_NEWEST);
    if (fault != NULL) {
        json_out_field_str(out, "refused", fault);
    }
}

static enum err show_route(void *context, const struct traffic_row *row)
{
    const struct json_page *page = context;
    struct json_out *out = page->out;
    if (!traffic_is_fleets(TABLE_ROUTES, row->key)) {
        traffic_show_row(TABLE_ROUTES, row, page->view, out);
        json_out_object_end(out);
    }
    return ERR_OK;
}

static enum err show_service(void *context, const struct traffic_row *row)
{
    const struct json_page *page = context;
    struct json_out *out = page->out;
    if (!bytes_eq(row->key, POLICY_OF_ALL)) {
        json_out_key_bytes(out, row->key);
        traffic_show_row(TABLE_POLICIES, row, page->view, out);
        json_out_object_end(out);
    }
    return ERR_OK;
}

enum err traffic_show(struct table_txn *txn, enum traffic_view view, struct json_out *out)
{
    struct json_page page = {out, view};
    struct traffic_row all;
    json_out_object(out);
    enum err err = traffic_get(txn, TABLE_POLICIES, POLICY_OF_ALL, &all);
    if (err == ERR_OK) {
        json_out_key(out, "defaults");
        traffic_show_row(TABLE_POLICIES, &all, view, out);
        json_out_object_end(out);
    }
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        json_out_key(out, "services");
        json_out_object(out);
        err = traffic_each(txn, TABLE_POLICIES, show_service, &page);
    }
    if (err == ERR_OK) {
        json_out_object_end(out);
        json_out_key(out, "routes");
        json_out_array(out);
        err = traffic_each(txn, TABLE_ROUTES, show_route, &page);
    }
    if (err == ERR_OK) {
        json_out_array_end(out);
        json_out_object_end(out);
    }
    return err;
}

/* ---- YAML ------------------------------------------------------------------------------------ */

struct lines {
    struct buf *to;
    enum traffic_view view;
    enum err err;
    bool begun; /* the part's heading is there */
};

static void put(struct lines *lines, struct bytes text)
{
    if (lines->err == ERR_OK) {
        lines->err = buf_append(lines->to, text);
    }
}

static void put_name(struct lines *lines, struct bytes name)
{
    struct json_out out;
    json_out_init(&out, lines->to, false);
    out.yaml = true;
    json_out_bytes(&out, name);
    lines->err = lines->err == ERR_OK ? out.err : lines->err;
}

/* Writes one line for each field. Without an indent it writes only the settings of the whole
 * gateway, and otherwise only the other settings. */
static void put_fields(struct lines *lines, enum table_id table, struct bytes fields,
                       struct bytes indent)
{
    const struct shape_field *field = NULL;
    struct bytes value;
    struct buf shown;
    const enum err err = fields_to_show(table, fields, lines->view, &shown);
    lines->err = lines->err == ERR_OK ? err : lines->err;
    struct reader r = reader_of(buf_bytes(&shown));
    while (shape_next(shape_of(table), &r, &field, &value) && lines->err == ERR_OK) {
        struct json_out out;
        if ((table == TABLE_POLICIES && policy_is_gateway_wide(bytes_of_str(field->name))) !=
            (indent.len == 0)) {
            continue;
        }
        put(lines, indent);
        put(lines, bytes_of_str(field->name));
        put(lines, BYTES_LITERAL(": "));
        json_out_init(&out, lines->to, false);
        out.yaml = true;
        shape_show_value(field, value, &out);
        lines->err = lines->err == ERR_OK ? out.err : lines->err;
        put(lines, BYTES_LITERAL("\n"));
    }
    buf_done(&shown);
}

/* A comment: without it the file is what was given. */
static void put_fault(struct lines *lines, enum table_id table, const struct traffic_row *row,
                      struct bytes indent)
{
    const char *fault = traffic_row_fault(table, row->key, row->fields, TRAFFIC_BODY_NEWEST);
    if (fault != NULL) {
        put(lines, indent);
        put(lines, BYTES_LITERAL("# rejected by this version: "));
        put(lines, bytes_of_str(fault));
        put(lines, BYTES_LITERAL("\n"));
    }
}

static void begin_part(struct lines *lines, struct bytes heading)
{
    if (!lines->begun) {
        lines->begun = true;
        put(lines, heading);
    }
}

static enum err put_service(void *context, const struct traffic_row *row)
{
    struct lines *lines = context;
    if (bytes_eq(row->key, POLICY_OF_ALL)) {
        return lines->err;
    }
    begin_part(lines, BYTES_LITERAL("services:\n"));
    put_fault(lines, TABLE_POLICIES, row, BYTES_LITERAL("  "));
    /* A long name may exceed the 1,024 characters that YAML allows for a key without "? ". */
    const bool is_explicit = row->key.len > ROUTE_WAS_SERVICE_MAX;
    put(lines, bytes_of_str(is_explicit ? "  ? " : "  "));
    put_name(lines, row->key);
    put(lines, bytes_of_str(is_explicit ? "\n  " : ""));
    put(lines, row->fields.len > 0 ? BYTES_LITERAL(":\n") : BYTES_LITERAL(": {}\n"));
    put_fields(lines, TABLE_POLICIES, row->fields, BYTES_LITERAL("    "));
    return lines->err;
}

static enum err put_route(void *context, const struct traffic_row *row)
{
    struct lines *lines = context;
    if (traffic_is_fleets(TABLE_ROUTES, row->key)) {
        return lines->err;
    }
    begin_part(lines, BYTES_LITERAL("routes:\n"));
    put_fault(lines, TABLE_ROUTES, row, BYTES_LITERAL("  "));
    put(lines, BYTES_LITERAL("  - id: "));
    put_name(lines, row->key);
    put(lines, BYTES_LITERAL("\n"));
    put_fields(lines, TABLE_ROUTES, row->fields, BYTES_LITERAL("    "));
    return lines->err;
}

enum err traffic_show_yaml(struct table_txn *txn, enum traffic_view view, struct buf *to)
{
    char digits[TEXT_U64_MAX];
    struct lines lines = {.to = to, .view = view};
    struct traffic_state state;
    struct traffic_row all;
    enum err err = traffic_state(txn, &state);
    if (err != ERR_OK) {
        return err;
    }
    put(&lines, BYTES_LITERAL("# version "));
    put(&lines, text_u64(state.version, digits));
    put(&lines, BYTES_LITERAL("\n"));
    err = traffic_get(txn, TABLE_POLICIES, POLICY_OF_ALL, &all);
    if (err == ERR_OK && all.fields.len > 0) {
        const struct bytes heading = BYTES_LITERAL("defaults:\n");
        put_fields(&lines, TABLE_POLICIES, all.fields, BYTES_LITERAL(""));
        put(&lines, heading);
        const size_t begun = to->len;
        put_fault(&lines, TABLE_POLICIES, &all, BYTES_LITERAL("  "));
        put_fields(&lines, TABLE_POLICIES, all.fields, BYTES_LITERAL("  "));
        to->len -= lines.err == ERR_OK && to->len == begun ? heading.len : 0;
    }
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        err = traffic_each(txn, TABLE_POLICIES, put_service, &lines);
    }
    lines.begun = false;
    if (err == ERR_OK) {
        err = traffic_each(txn, TABLE_ROUTES, put_route, &lines);
    }
    begin_part(&lines, BYTES_LITERAL("routes: []\n")); /* an empty file would be refused */
    return err == ERR_OK ? lines.err : err;
}

/* ---- differences ----------------------------------------------------------------------------- */

static void show_side(const char *name, const struct shape_field *field, const struct bytes *value,
                      struct json_out *out)
{
    json_out_key(out, name);
    if (value != NULL) {
        shape_show_value(field, *value, out);
    } else {
        json_out_null(out);
    }
}

void traffic_show_difference(const struct traffic_difference *difference, struct json_out *out)
{
    const struct shape *shape = shape_of(difference->table);
    const struct bytes *before = difference->before;
    const struct bytes *after = difference->after;
    json_out_object(out);
    json_out_field_str(out, "kind", difference->table == TABLE_ROUTES ? "route" : "service");
    json_out_field_bytes(out, "id", difference->key);
    json_out_field_str(out, "change",
                       before == NULL  ? "added"
                       : after == NULL ? "removed"
                                       : "changed");
    json_out_key(out, "fields");
    json_out_object(out);
    for (size_t i = 0; i < shape->count; i++) {
        struct bytes old = {NULL, 0};
        struct bytes new = {NULL, 0};
        bool was = before != NULL && shape_find(shape, *before, &shape->fields[i], &old);
        bool is = after != NULL && shape_find(shape, *after, &shape->fields[i], &new);
        if (was != is || (was && !bytes_eq(old, new))) {
            json_out_key(out, shape->fields[i].name);
            json_out_object(out);
            show_side("before", &shape->fields[i], was ? &old : NULL, out);
            show_side("after", &shape->fields[i], is ? &new : NULL, out);
            json_out_object_end(out);
        }
    }
    json_out_object_end(out);
    json_out_object_end(out);
}
