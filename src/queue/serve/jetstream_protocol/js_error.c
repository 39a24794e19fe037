/* Writes JetStream API errors as JSON and maps internal errors to them. */
#include "jetstream_protocol/js_error.h"

#include "stream/stream.h"

static const struct js_error_row {
    enum js_error error;
    uint16_t code;
    const char *description;
} JS_ERROR_ROWS[] = {

#define JS_ERROR_ROW(name, number, code, description) {JS_ERR_##name, code, description},
    JS_ERRORS(JS_ERROR_ROW)
#undef JS_ERROR_ROW
};

void js_out_result_error(struct json_out *out, const struct stream_op_result *result)
{
    json_out_field_object(out, "error");
    json_out_field_u64(out, "code", result->status);
    json_out_field_u64(out, "err_code", result->error);
    json_out_field_bytes(out, "description", result->more);
    json_out_object_end(out);
}

void js_out_error(struct json_out *out, enum js_error error, const char *description)
{
    const struct js_error_row *row = JS_ERROR_ROWS;
    const struct js_error_row *last = &row[sizeof(JS_ERROR_ROWS) / sizeof(*row) - 1];
    while (row->error != error) {
        CHECK(row != last);
        row++;
    }
    const struct stream_op_result result = {
        .error = (uint16_t)error,
        .status = row->code,
        .more = bytes_of_str(description != NULL ? description : row->description)};
    js_out_result_error(out, &result);
}

enum js_error js_error_from_err(enum err err)
{
    if (err == ERR_NO_SPACE || err == ERR_TOO_LARGE) {
        return err == ERR_NO_SPACE ? JS_ERR_NO_STORAGE : JS_ERR_MESSAGE_TOO_LARGE;
    }
    return err == ERR_BAD_INPUT ? JS_ERR_BAD_REQUEST : JS_ERR_UNAVAILABLE;
}
