/* Converts OTLP spans to lines in a batch, in the form that span.h defines.
 *
 * The attributes of a resource are kept in stream labels. The work for a span is therefore
 * proportional to its own size. */
#include "otlp/otlp_priv.h"

#include "list/list.h"
#include "span/span.h"
#include "text/text.h"

enum {
    SCOPE_NAME_MAX = 256,      /* longer names are truncated */
    RESOURCE_VALUE_MAX = 1024, /* longer strings are truncated */
    /* the label bytes that remain free for label names, the mark of truncation and the origin */
    RESOURCE_SPARE_BYTES = 1024
};

/* The resource attributes that have labels of their own. The service comes first. */
static const char *const KEPT_ATTRIBUTES[][2] = {
    {"service.name", "service_name"},
    {"service.instance.id", "instance"},
    {"service.version", "release"},
    {"service.namespace", "service_namespace"},
    {"deployment.environment", "deployment_environment"},
    {"deployment.environment.name", "deployment_environment_name"},
    {"host.name", "host_name"},
    {"k8s.namespace.name", "k8s_namespace_name"}};

static const struct err_note SPAN_OVERSIZED = {
    "a span's attributes, events and links exceed 256 KiB: lower "
    "OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT or OTEL_SPAN_EVENT_COUNT_LIMIT"};

struct otlp_traces_decoder {
    struct otlp_request_walker walk;
    struct bytes scope; /* the name of the current scope */
};

/* ---- the text of a span ---------------------------------------------------------------------- */

/* Writes the member "attributes" with the fields of `message` that have this tag, if it has any. */
static void write_attributes(struct otlp_decode_state *state, struct json_out *out,
                             struct bytes message, enum otlp_protobuf_tag tag)
{
    bool is_open = false;
    struct reader from = reader_of(message);
    for (struct protobuf_field pair; otlp_next_field(state, &from, &pair);) {
        if (pair.tag != tag) {
            continue;
        }
        if (!is_open) {
            json_out_field_object(out, "attributes");
            is_open = true;
        }
        json_out_key_bytes(
            out, span_truncate_key_at_nul(otlp_find_bytes(state, pair.bytes, OTLP_PAIR_KEY)));
        otlp_write_value_as_json(
            state, out,
            otlp_read_any_value(state, otlp_find_bytes(state, pair.bytes, OTLP_PAIR_VALUE)));
    }
    if (is_open) {
        json_out_object_end(out);
    }
}

static uint64_t find_numeric_field(struct otlp_decode_state *state, struct bytes message,
                                   enum otlp_protobuf_tag tag)
{
    struct protobuf_field field;
    state->is_malformed |= !protobuf_find_field(message, tag, &field);
    return field.number;
}

static void write_event(struct otlp_decode_state *state, struct json_out *out, struct bytes event)
{
    json_out_field_u64(out, "time_us", find_numeric_field(state, event, OTLP_EVENT_TIME) / 1000);
    json_out_field_bytes(out, "name", otlp_find_bytes(state, event, OTLP_EVENT_NAME));
    write_attributes(state, out, event, OTLP_EVENT_ATTRIBUTES);
}

static void write_link_id(struct json_out *out, const char *key, struct bytes id)
{
    uint8_t text[2 * SPAN_TRACE_ID_BYTES];
    id.len = id.len <= SPAN_TRACE_ID_BYTES ? id.len : 0;
    json_out_field_bytes(out, key, span_id_text(id, text));
}

static void write_link(struct otlp_decode_state *state, struct json_out *out, struct bytes link)
{
    write_link_id(out, "trace_id", otlp_find_bytes(state, link, OTLP_SPAN_TRACE_ID));
    write_link_id(out, "span_id", otlp_find_bytes(state, link, OTLP_SPAN_ID));
}

/* Writes an array with an object for each event or link of a span. */
static void write_span_events_or_links(struct otlp_decode_state *state, struct json_out *out,
                                       struct bytes span, enum otlp_protobuf_tag tag)
{
    json_out_field_array(out, tag == OTLP_SPAN_EVENTS ? "events" : "links");
    struct reader from = reader_of(span);
    for (struct protobuf_field item; otlp_next_field(state, &from, &item);) {
        if (item.tag == tag) {
            json_out_object(out);
            (tag == OTLP_SPAN_EVENTS ? write_event : write_link)(state, out, item.bytes);
            json_out_object_end(out);
        }
    }
    json_out_array_end(out);
}

/* ---- messages -------------------------------------------------------------------------------- */

struct span_fields {
    struct span span;
    uint64_t start_ns;
    uint64_t end_ns;
    struct bytes status;
    bool has_events;
    bool has_links;
};

static void read_span_field(struct protobuf_field field, struct span_fields *fields)
{
    switch (field.tag) {
    case OTLP_SPAN_TRACE_ID:
        fields->span.trace_id = field.bytes;
        break;
    case OTLP_SPAN_ID:
        fields->span.id = field.bytes;
        break;
    case OTLP_SPAN_PARENT_ID:
        fields->span.parent_id = field.bytes;
        break;
    case OTLP_SPAN_NAME:
        fields->span.name = field.bytes;
        break;
    case OTLP_SPAN_KIND:
        fields->span.kind =
            field.number < SPAN_KINDS ? (enum span_kind)field.number : SPAN_UNSPECIFIED;
        break;
    case OTLP_SPAN_START:
        fields->start_ns = field.number;
        break;
    case OTLP_SPAN_END:
        fields->end_ns = field.number;
        break;
    case OTLP_SPAN_STATUS:
        fields->status = field.bytes;
        break;
    default:
        fields->has_events |= field.tag == OTLP_SPAN_EVENTS;
        fields->has_links |= field.tag == OTLP_SPAN_LINKS;
    }
}

/* Replaces the contents of `request->walk.state.generated` with the span's text. Returns ERR_FULL
 * if the text is too long. */
static enum err build_stored_span_json(struct otlp_traces_decoder *request, struct bytes message,
                                       const struct span_fields *fields)
{
    struct otlp_decode_state *state = &request->walk.state;
    const struct bytes why = otlp_find_bytes(state, fields->status, OTLP_STATUS_MESSAGE);
    struct json_out out;
    buf_clear(&state->generated);
    json_out_init(&out, &state->generated, false);
    json_out_object(&out);
    write_attributes(state, &out, message, OTLP_SPAN_ATTRIBUTES);
    if (fields->has_events) {
        write_span_events_or_links(state, &out, message, OTLP_SPAN_EVENTS);
    }
    if (fields->has_links) {
        write_span_events_or_links(state, &out, message, OTLP_SPAN_LINKS);
    }
    if (why.len > 0) {
        json_out_field_bytes(&out, "message", why);
    }
    if (request->scope.len > 0) {
        json_out_field_bytes(&out, "scope", request->scope);
    }
    json_out_object_end(&out);
    return out.err;
}

static void read_span(struct otlp_request_walker *walk, struct bytes message)
{
    struct otlp_traces_decoder *request = CONTAINER_OF(walk, struct otlp_traces_decoder, walk);
    struct otlp_decode_state *state = &request->walk.state;
    struct span_fields fields = {0};
    struct reader from = reader_of(message);
    for (struct protobuf_field field; otlp_next_field(state, &from, &field);) {
        read_span_field(field, &fields);
    }
    const uint64_t code = find_numeric_field(state, fields.status, OTLP_STATUS_CODE);
    const enum err err = build_stored_span_json(request, message, &fields);
    if (state->is_malformed) {
        return;
    }
    if (err != ERR_OK) {
        batch_reject_lines(walk->to, 1, &SPAN_OVERSIZED);
        return;
    }
    struct span *span = &fields.span;
    span->status = code < SPAN_STATUSES ? (enum span_status)code : SPAN_UNSET;
    span->start_us = fields.start_ns / 1000;
    span->duration_us =
        fields.end_ns > fields.start_ns ? (fields.end_ns - fields.start_ns) / 1000 : 0;
    span->text = buf_bytes(&state->generated);
    span_write(walk->to, span);
}

static void read_scope_spans(struct otlp_request_walker *walk, struct bytes group)
{
    struct otlp_traces_decoder *request = CONTAINER_OF(walk, struct otlp_traces_decoder, walk);
    struct otlp_decode_state *state = &request->walk.state;
    request->scope =
        otlp_find_bytes(state, otlp_find_bytes(state, group, OTLP_GROUP_HEAD), OTLP_SCOPE_NAME);
    request->scope.len = request->scope.len < SCOPE_NAME_MAX ? request->scope.len : SCOPE_NAME_MAX;
    otlp_walk_items(walk, group, OTLP_GROUP_ITEMS, read_span);
}

/* Appends the member for one attribute to the JSON object in `state->generated`, and its key to
 * `keys`. Returns false if the value has been shortened. */
static bool write_resource_attribute(struct otlp_decode_state *state, struct json_out *out,
                                     struct bytes pair, struct writer *keys)
{
    const struct bytes key = span_truncate_key_at_nul(otlp_find_bytes(state, pair, OTLP_PAIR_KEY));
    struct protobuf_field value =
        otlp_read_any_value(state, otlp_find_bytes(state, pair, OTLP_PAIR_VALUE));
    if (key.len == 0 || bytes_eq_str(key, KEPT_ATTRIBUTES[0][0])) {
        return true;
    }
    const size_t len = value.bytes.len;
    if (value.tag == OTLP_VALUE_STRING) {
        value.bytes = text_truncate(value.bytes, RESOURCE_VALUE_MAX);
    }
    json_out_key_bytes(out, key);
    otlp_write_value_as_json(state, out, value);
    keys->err = label_name_sanitize(key, keys->to);
    write_u8(keys, ',');
    return value.bytes.len == len;
}

/* Makes the labels SPAN_RESOURCE and SPAN_RESOURCE_KEYS from the attributes that fit in `bytes_max`
 * bytes. The second label's value is in `keys`. */
static void make_resource_labels(struct otlp_decode_state *state, struct bytes resource,
                                 size_t bytes_max, struct buf *keys, struct label labels[2])
{
    const size_t start = state->generated.len;
    struct writer to_keys = writer_of(keys);
    struct json_out out;
    bool is_whole = true;
    write_u8(&to_keys, ',');
    json_out_init(&out, &state->generated, false);
    json_out_object(&out);
    struct reader from = reader_of(resource);
    for (struct protobuf_field pair; otlp_next_field(state, &from, &pair);) {
        const struct json_out before = out;
        const size_t len = state->generated.len;
        const size_t keys_len = keys->len;
        is_whole &= pair.tag != OTLP_RESOURCE_ATTRIBUTES ||
                    write_resource_attribute(state, &out, pair.bytes, &to_keys);
        if (out.err != ERR_OK || to_keys.err != ERR_OK ||
            state->generated.len - start + keys->len > bytes_max) {
            out = before;
            state->generated.len = len;
            keys->len = keys_len;
            to_keys.err = ERR_OK;
            is_whole = false;
        }
    }
    if (!is_whole) {
        json_out_field_bool(&out, "truncated", true);
    }
    json_out_object_end(&out);
    if (out.err == ERR_OK && (keys->len > 1 || !is_whole)) {
        labels[0] = (struct label){BYTES_LITERAL(SPAN_RESOURCE),
                                   bytes_from(buf_bytes(&state->generated), start)};
        labels[1] = (struct label){BYTES_LITERAL(SPAN_RESOURCE_KEYS), buf_bytes(keys)};
    }
}

static void begin_resource_stream(struct otlp_request_walker *walk, struct bytes resource,
                                  struct label labels[COUNT_OF(KEPT_ATTRIBUTES) + 2])
{
    size_t used = RESOURCE_SPARE_BYTES;
    for (size_t i = 0; i < COUNT_OF(KEPT_ATTRIBUTES); i++) {
        used += labels[i].value.len;
    }
    struct buf keys;
    buf_init(&keys, BATCH_LABELS_BYTES_MAX);
    if (walk->to->has_span_resources && used < BATCH_LABELS_BYTES_MAX) {
        make_resource_labels(&walk->state, resource, BATCH_LABELS_BYTES_MAX - used, &keys,
                             labels + COUNT_OF(KEPT_ATTRIBUTES));
    }
    span_begin_stream(walk->to, labels[0].value, labels + 1, COUNT_OF(KEPT_ATTRIBUTES) + 1);
    buf_done(&keys);
}

static void read_resource_spans(struct otlp_request_walker *walk, struct bytes group)
{
    struct otlp_decode_state *state = &walk->state;
    struct label labels[COUNT_OF(KEPT_ATTRIBUTES) + 2] = {0};
    const struct bytes resource = otlp_find_bytes(state, group, OTLP_GROUP_HEAD);
    struct reader from = reader_of(resource);
    buf_clear(&state->generated);
    for (struct protobuf_field pair; otlp_next_field(state, &from, &pair);) {
        if (pair.tag != OTLP_RESOURCE_ATTRIBUTES) {
            continue;
        }
        const struct bytes key = otlp_find_bytes(state, pair.bytes, OTLP_PAIR_KEY);
        for (size_t i = 0; i < COUNT_OF(KEPT_ATTRIBUTES); i++) {
            if (bytes_eq_str(key, KEPT_ATTRIBUTES[i][0])) {
                const struct bytes value = otlp_find_bytes(state, pair.bytes, OTLP_PAIR_VALUE);
                labels[i] =
                    (struct label){bytes_of_str(KEPT_ATTRIBUTES[i][1]),
                                   otlp_value_to_text(state, otlp_read_any_value(state, value))};
            }
        }
    }
    begin_resource_stream(walk, resource, labels);
    otlp_walk_items(walk, group, OTLP_GROUP_ITEMS, read_scope_spans);
}

enum err otlp_read_traces(struct bytes body, int64_t now_ns, const struct err_note *why_malformed,
                          struct batch_writer *to, struct err_note *note)
{
    (void)now_ns; /* a span always has its own time */
    struct otlp_traces_decoder request = {.walk = {.why_malformed = why_malformed, .to = to}};
    return otlp_walk_request(&request.walk, body, read_resource_spans, note);
}
