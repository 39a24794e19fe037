/* Defines the protobuf field tags of OTLP messages, and the helpers shared within the otlp
 * module. */
#ifndef OTLP_OTLP_PRIV_H
#define OTLP_OTLP_PRIV_H

#include "otlp/otlp.h"
#include "protobuf/protobuf.h"
#include "json/json_out.h"

enum otlp_protobuf_tag {
    OTLP_REQUEST_RESOURCES = PROTOBUF_BYTES(1),
    /* These tags serve two messages with the same layout: ResourceLogs (a resource and its
     * ScopeLogs) and ScopeLogs (a scope and its records). The other signals have that layout
     * too. */
    OTLP_GROUP_HEAD = PROTOBUF_BYTES(1),
    OTLP_GROUP_ITEMS = PROTOBUF_BYTES(2),
    OTLP_RESOURCE_ATTRIBUTES = PROTOBUF_BYTES(1),
    OTLP_SCOPE_NAME = PROTOBUF_BYTES(1),
    OTLP_SCOPE_VERSION = PROTOBUF_BYTES(2),
    OTLP_SCOPE_ATTRIBUTES = PROTOBUF_BYTES(3),
    OTLP_RECORD_TIME = PROTOBUF_FIXED64(1),
    OTLP_RECORD_SEVERITY_NUMBER = PROTOBUF_VARINT(2),
    OTLP_RECORD_SEVERITY_TEXT = PROTOBUF_BYTES(3),
    OTLP_RECORD_BODY = PROTOBUF_BYTES(5),
    OTLP_RECORD_ATTRIBUTES = PROTOBUF_BYTES(6),
    OTLP_RECORD_TRACE_ID = PROTOBUF_BYTES(9),
    OTLP_RECORD_SPAN_ID = PROTOBUF_BYTES(10),
    OTLP_RECORD_OBSERVED_TIME = PROTOBUF_FIXED64(11),
    OTLP_RECORD_EVENT_NAME = PROTOBUF_BYTES(12),
    OTLP_SPAN_TRACE_ID = PROTOBUF_BYTES(1), /* a link has the same two ID fields */
    OTLP_SPAN_ID = PROTOBUF_BYTES(2),
    OTLP_SPAN_PARENT_ID = PROTOBUF_BYTES(4),
    OTLP_SPAN_NAME = PROTOBUF_BYTES(5),
    OTLP_SPAN_KIND = PROTOBUF_VARINT(6),
    OTLP_SPAN_START = PROTOBUF_FIXED64(7),
    OTLP_SPAN_END = PROTOBUF_FIXED64(8),
    OTLP_SPAN_ATTRIBUTES = PROTOBUF_BYTES(9),
    OTLP_SPAN_EVENTS = PROTOBUF_BYTES(11),
    OTLP_SPAN_LINKS = PROTOBUF_BYTES(13),
    OTLP_SPAN_STATUS = PROTOBUF_BYTES(15),
    OTLP_EVENT_TIME = PROTOBUF_FIXED64(1),
    OTLP_EVENT_NAME = PROTOBUF_BYTES(2),
    OTLP_EVENT_ATTRIBUTES = PROTOBUF_BYTES(3),
    OTLP_STATUS_MESSAGE = PROTOBUF_BYTES(2),
    OTLP_STATUS_CODE = PROTOBUF_VARINT(3),
    OTLP_PAIR_KEY = PROTOBUF_BYTES(1),
    OTLP_PAIR_VALUE = PROTOBUF_BYTES(2),
    OTLP_VALUE_STRING = PROTOBUF_BYTES(1),
    OTLP_VALUE_BOOL = PROTOBUF_VARINT(2),
    OTLP_VALUE_INT = PROTOBUF_VARINT(3),
    OTLP_VALUE_DOUBLE = PROTOBUF_FIXED64(4),
    OTLP_VALUE_ARRAY = PROTOBUF_BYTES(5),
    OTLP_VALUE_MAP = PROTOBUF_BYTES(6),
    OTLP_VALUE_BYTES = PROTOBUF_BYTES(7),
    OTLP_LIST_ITEMS = PROTOBUF_BYTES(1) /* the elements of an array or the entries of a map */
};

/* Decodes a protobuf request like otlp_read. `why_malformed` is the message for malformed input. */
typedef enum err otlp_decoder(struct bytes body, int64_t now_ns,
                              const struct err_note *why_malformed, struct batch_writer *to,
                              struct err_note *note);
otlp_decoder otlp_read_logs;
otlp_decoder otlp_read_traces;
otlp_decoder otlp_read_metrics;

struct otlp_signal_decoder_info {
    const char *request;  /* the name of the request message */
    const char *rejected; /* the JSON name of the count in a partial success */
    otlp_decoder *read;
};

extern const struct otlp_signal_decoder_info OTLP_SIGNAL_INFO[OTLP_SIGNALS];

/* Scratch buffer and error flags used while decoding one request. */
struct otlp_decode_state {
    /* strings generated during decoding; never reallocated, so pointers stay valid */
    struct buf generated;
    bool is_over_limit; /* a buffer or count limit was exceeded */
    bool is_malformed;
};

/* Wrappers for protobuf_next_field and protobuf_find_field that set `state->is_malformed` on
 * malformed input. */
bool otlp_next_field(struct otlp_decode_state *state, struct reader *message,
                     struct protobuf_field *ret_field);
struct bytes otlp_find_bytes(struct otlp_decode_state *state, struct bytes message,
                             enum otlp_protobuf_tag tag);
/* Returns the field that is set in an AnyValue message. The tag is 0 if the value is empty. */
struct protobuf_field otlp_read_any_value(struct otlp_decode_state *state, struct bytes any_value);
/* Writes a value as JSON. Bytes become a base64 string. */
void otlp_write_value_as_json(struct otlp_decode_state *state, struct json_out *out,
                              struct protobuf_field value);
/* Converts a value to text: a string is unchanged, bytes become base64, and other types become
 * JSON. */
struct bytes otlp_value_to_text(struct otlp_decode_state *state, struct protobuf_field value);
/* Returns the text appended to `state->generated` since offset `start`. If `err` is an error, sets
 * `state->is_over_limit` and returns an empty text. */
struct bytes otlp_scratch_text_since(struct otlp_decode_state *state, size_t start, enum err err);

/* State for walking through the nested lists of a request. The decoder sets the first two
 * fields. */
struct otlp_request_walker {
    const struct err_note *why_malformed;
    struct batch_writer *to;
    bool has_malformed; /* some item was malformed */
    struct otlp_decode_state state;
};

typedef void otlp_item_reader(struct otlp_request_walker *walk, struct bytes item);

/* Calls `read_item` for each field of `message` that has this tag, and then discards the texts that
 * the item has made. A malformed item costs only its own data, and counts as at least one
 * rejection. */
void otlp_walk_items(struct otlp_request_walker *walk, struct bytes message, uint64_t tag,
                     otlp_item_reader *read_item);
/* Walks through the resources of a request. Returns the same errors as otlp_read. */
ERR_CHECKED enum err otlp_walk_request(struct otlp_request_walker *walk, struct bytes body,
                                       otlp_item_reader *read_resource, struct err_note *note);

/* Translates a JSON request to the equivalent protobuf and appends it to `to`. A record, scope or
 * resource with the wrong structure becomes a malformed protobuf message, and `fault` describes the
 * first such item. Returns the same errors as otlp_read. */
ERR_CHECKED enum err otlp_from_json(enum otlp_signal signal, struct bytes body, struct buf *to,
                                    struct err_note *fault, struct err_note *note);

#endif
