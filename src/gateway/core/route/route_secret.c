/* Finds the references to secrets in a route. See route_secret.h. */
#include "route/route_secret.h"

#include "secret_text/secret_text.h"

enum {
    FLAG_BYTES = 4 /* the number, the length and the value of an encoded flag */
};

static const struct shape_field *expansion_field(void)
{
    const struct shape_field *field = &ROUTE_SHAPE.fields[ROUTE_SHAPE.count - 1];
    CHECK(field->at == offsetof(struct route, expand_secrets));
    return field;
}

static enum err visit_private_maps(const struct shape *shape, struct bytes row,
                                   route_value_fn *visit, void *context)
{
    const struct shape_field *field = NULL;
    struct bytes value;
    for (struct reader r = reader_of(row); shape_next(shape, &r, &field, &value);) {
        if (field->kind == SHAPE_PART) {
            TRY(visit_private_maps(field->part, value, visit, context));
        }
        const bool is_private_map = field->kind == SHAPE_MAP && field->privacy == SHAPE_PRIVATE;
        for (struct reader map = reader_of(value);
             is_private_map && reader_ok(&map) && reader_left(&map) > 0;) {
            (void)read_blob(&map, value.len);
            const struct bytes text = read_blob(&map, value.len);
            TRY(secret_text_needs_expansion(text) ? visit(context, text) : ERR_OK);
        }
    }
    return ERR_OK;
}

enum err route_each_secret_value(struct bytes fields, route_value_fn *visit, void *context)
{
    return visit_private_maps(&ROUTE_SHAPE, fields, visit, context);
}

static enum err stop_at_first(void *context, struct bytes value)
{
    (void)context;
    (void)value;
    return ERR_EXISTS;
}

bool route_expands_secrets(struct bytes fields)
{
    struct bytes flag;
    return shape_find(&ROUTE_SHAPE, fields, expansion_field(), &flag) && flag.len > 0 &&
           flag.data[0] != 0;
}

bool route_has_literal_references(struct bytes fields)
{
    struct bytes flag;
    return !shape_find(&ROUTE_SHAPE, fields, expansion_field(), &flag) &&
           route_each_secret_value(fields, stop_at_first, NULL) != ERR_OK;
}

enum err route_append_expansion(bool expands, struct buf *to)
{
    struct writer w = writer_of(to);
    const size_t value = shape_field_begin(expansion_field(), &w);
    write_varint(&w, expands);
    shape_field_end(value, &w);
    return w.err;
}

enum err route_decide_expansion(struct buf *fields, size_t begin)
{
    struct bytes flag = {NULL, 0};
    if (shape_find(&ROUTE_SHAPE, bytes_from(buf_bytes(fields), begin), expansion_field(), &flag)) {
        fields->len -= FLAG_BYTES;
    }
    const bool is_off = flag.len > 0 && flag.data[0] == 0;
    return !is_off && route_has_literal_references(bytes_from(buf_bytes(fields), begin))
               ? route_append_expansion(true, fields)
               : ERR_OK;
}
