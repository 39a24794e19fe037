/* Reads OTLP AnyValue messages and converts their values to text. */
#include "otlp/otlp_priv.h"

#include "text/real.h"
#include "text/text.h"
#include "json/json_out.h"

bool otlp_next_field(struct otlp_decode_state *state, struct reader *message,
                     struct protobuf_field *ret_field)
{
    const bool has_one = protobuf_next_field(message, ret_field);
    state->is_malformed |= !reader_ok(message);
    return has_one;
}

struct bytes otlp_find_bytes(struct otlp_decode_state *state, struct bytes message,
                             enum otlp_protobuf_tag tag)
{
    struct protobuf_field field;
    state->is_malformed |= !protobuf_find_field(message, tag, &field);
    return field.bytes;
}

struct protobuf_field otlp_read_any_value(struct otlp_decode_state *state, struct bytes any_value)
{
    struct reader from = reader_of(any_value);
    struct protobuf_field value = {0};
    for (struct protobuf_field field; otlp_next_field(state, &from, &field);) {
        value = field.tag <= OTLP_VALUE_BYTES ? field : value;
    }
    return value;
}

struct bytes otlp_scratch_text_since(struct otlp_decode_state *state, size_t start, enum err err)
{
    state->is_over_limit |= err != ERR_OK;
    return bytes_from(buf_bytes(&state->generated), err == ERR_OK ? start : state->generated.len);
}

/* Writes the double whose bit pattern is `bits`. JSON has no NaN or infinity, so inside an array or
 * object these values are written as strings. */
static void write_otlp_double(struct json_out *out, uint64_t bits)
{
    double value;
    char text[REAL_TEXT_MAX];
    memcpy(&value, &bits, sizeof(value));
    if (__builtin_isfinite(value) || out->depth == 0) {
        json_out_raw(out, real_format(value, text));
    } else {
        json_out_bytes(out, real_format(value, text));
    }
}

static void write_otlp_array_or_map(struct otlp_decode_state *state, struct json_out *out,
                                    struct protobuf_field list)
{
    if (out->depth == JSON_DEPTH_MAX) {
        json_out_str(out, "...");
        return;
    }
    const bool is_map = list.tag == OTLP_VALUE_MAP;
    struct reader from = reader_of(list.bytes);
    (is_map ? json_out_object : json_out_array)(out);
    for (struct protobuf_field item; out->err == ERR_OK && otlp_next_field(state, &from, &item);) {
        if (item.tag != OTLP_LIST_ITEMS) {
            continue;
        }
        if (is_map) {
            json_out_key_bytes(out, otlp_find_bytes(state, item.bytes, OTLP_PAIR_KEY));
            item.bytes = otlp_find_bytes(state, item.bytes, OTLP_PAIR_VALUE);
        }
        otlp_write_value_as_json(state, out, otlp_read_any_value(state, item.bytes));
    }
    (is_map ? json_out_object_end : json_out_array_end)(out);
}

void otlp_write_value_as_json(struct otlp_decode_state *state, struct json_out *out,
                              struct protobuf_field value)
{
    switch (value.tag) {
    case OTLP_VALUE_STRING:
        json_out_bytes(out, value.bytes);
        break;
    case OTLP_VALUE_BOOL:
        json_out_bool(out, value.number != 0);
        break;
    case OTLP_VALUE_INT:
        json_out_i64(out, (int64_t)value.number);
        break;
    case OTLP_VALUE_DOUBLE:
        write_otlp_double(out, value.number);
        break;
    case OTLP_VALUE_BYTES:
        json_out_base64(out, value.bytes);
        break;
    case OTLP_VALUE_ARRAY:
    case OTLP_VALUE_MAP:
        write_otlp_array_or_map(state, out, value);
        break;
    default:
        json_out_null(out);
    }
}

struct bytes otlp_value_to_text(struct otlp_decode_state *state, struct protobuf_field value)
{
    const size_t start = state->generated.len;
    if (value.tag == OTLP_VALUE_STRING || value.tag == 0) {
        return value.bytes;
    }
    if (value.tag == OTLP_VALUE_BYTES) {
        return otlp_scratch_text_since(state, start,
                                       text_base64_encode(value.bytes, &state->generated));
    }
    struct json_out out;
    json_out_init(&out, &state->generated, false);
    otlp_write_value_as_json(state, &out, value);
    return otlp_scratch_text_since(state, start, out.err);
}
