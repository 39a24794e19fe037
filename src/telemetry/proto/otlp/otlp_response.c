/* Encodes OTLP success and error responses. Both carry a number in field 1 and a text in field
 * 2. */
#include "otlp/otlp_priv.h"

#include "text/text.h"
#include "json/json_out.h"

/* Writes `number` as field 1 and `text` as field 2. The text is sanitized, because protobuf
 * decoders reject invalid UTF-8 and an error message may have been truncated inside a character. */
static void write_varint_and_string_fields(struct writer *out, uint64_t number, const char *text)
{
    const struct bytes all = bytes_of_str(text);
    protobuf_write_field(out, (struct protobuf_field){.tag = PROTOBUF_VARINT(1), .number = number});
    protobuf_write_field(out, (struct protobuf_field){.tag = PROTOBUF_BYTES(2), .bytes = all});
    if (out->err == ERR_OK) {
        text_hide_controls(out->to->data + out->to->len - all.len, all.len);
    }
}

enum err otlp_write_response(struct otlp_format format, uint32_t refused, const char *why,
                             struct buf *to)
{
    if (why[0] == '\0') {
        return format.encoding == OTLP_JSON ? buf_append(to, BYTES_LITERAL("{}")) : ERR_OK;
    }
    if (format.encoding == OTLP_PROTOBUF) {
        struct buf partial;
        buf_init(&partial, to->max);
        struct writer out = writer_of(&partial);
        write_varint_and_string_fields(&out, refused, why);
        out.to = to;
        protobuf_write_field(
            &out, (struct protobuf_field){.tag = PROTOBUF_BYTES(1), .bytes = buf_bytes(&partial)});
        buf_done(&partial);
        return out.err;
    }
    char digits[TEXT_U64_MAX];
    struct json_out json;
    json_out_init(&json, to, false);
    json_out_object(&json);
    json_out_field_object(&json, "partialSuccess");
    json_out_field_bytes(&json, OTLP_SIGNAL_INFO[format.signal].rejected,
                         text_u64(refused, digits));
    json_out_field_str(&json, "errorMessage", why);
    json_out_object_end(&json);
    json_out_object_end(&json);
    return json.err;
}

/* Maps an HTTP status to a google.rpc.Code value. */
static unsigned rpc_code_of(unsigned http_status)
{
    switch (http_status) {
    case 401:
        return 16; /* UNAUTHENTICATED */
    case 403:
        return 7; /* PERMISSION_DENIED */
    case 413:
    case 429:
        return 8; /* RESOURCE_EXHAUSTED */
    default:
        return http_status < 500 ? 3 : 14; /* INVALID_ARGUMENT, UNAVAILABLE */
    }
}

enum err otlp_write_status(enum otlp_encoding encoding, unsigned http_status, const char *message,
                           struct buf *to)
{
    if (encoding == OTLP_PROTOBUF) {
        struct writer out = writer_of(to);
        write_varint_and_string_fields(&out, rpc_code_of(http_status), message);
        return out.err;
    }
    struct json_out json;
    json_out_init(&json, to, false);
    json_out_object(&json);
    json_out_field_u64(&json, "code", rpc_code_of(http_status));
    json_out_field_str(&json, "message", message);
    json_out_object_end(&json);
    return json.err;
}
