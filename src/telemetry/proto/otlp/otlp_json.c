/* Translates OTLP JSON to protobuf with a table of fields, so that a single decoder interprets both
 * encodings.
 *
 * Source: "JSON Protobuf Encoding" in the OTLP specification. IDs are hexadecimal, enums are
 * numbers, integers are strings or numbers, and unknown fields are ignored. */
#include "otlp/otlp_metrics_priv.h"

#include "text/real.h"
#include "text/text.h"
#include "json/json_scan.h"

/* The type of a field. The message types come first, then the scalar types from AS_TEXT on. */
enum otlp_field_type {
    AS_REQUEST,
    AS_RESOURCE_LOGS,
    AS_RESOURCE,
    AS_SCOPE_LOGS,
    AS_SCOPE,
    AS_TRACES_REQUEST,
    AS_RESOURCE_SPANS,
    AS_SCOPE_SPANS,
    AS_SPAN,
    AS_METRICS_REQUEST,
    AS_RESOURCE_METRICS,
    AS_SCOPE_METRICS,
    AS_METRIC,
    AS_NUMBER_POINT,
    AS_HISTOGRAM_POINT,
    AS_EXPONENTIAL_POINT,
    AS_SUMMARY_POINT,
    /* the last type whose messages are skipped one by one; see translate_or_mark_malformed */
    AS_RECORD,
    AS_EVENT,
    AS_LINK,
    AS_STATUS,
    AS_NUMBERS,
    AS_HISTOGRAM,
    AS_EXPONENTIAL,
    AS_BUCKETS,
    AS_SUMMARY,
    AS_QUANTILE,
    AS_PAIR,
    AS_VALUE,
    AS_ARRAY,
    AS_MAP,
    AS_TEXT,
    AS_ID,
    AS_BOOL,
    AS_COUNT,
    AS_INT,
    AS_ZIGZAG,
    AS_DOUBLE
};

enum {
    OTLP_MEMBERS_MAX = 11,
    OTLP_LENGTH_BYTES =
        4 /* bytes reserved for a length that is not known yet; protobuf allows padded varints */
};

_Static_assert(BATCH_BYTES_MAX < 1 << (7 * OTLP_LENGTH_BYTES), "each length has room");

struct otlp_json_field {
    const char *name;
    unsigned tag;
    enum otlp_field_type type;
    bool is_list;
};

/* clang-format off */
static const struct otlp_json_field OTLP_MEMBERS[AS_TEXT][OTLP_MEMBERS_MAX + 1] = {
    [AS_REQUEST] = {{"resourceLogs", OTLP_REQUEST_RESOURCES, AS_RESOURCE_LOGS, true}},
    [AS_RESOURCE_LOGS] = {{"resource", OTLP_GROUP_HEAD, AS_RESOURCE, false},
                          {"scopeLogs", OTLP_GROUP_ITEMS, AS_SCOPE_LOGS, true}},
    [AS_RESOURCE] = {{"attributes", OTLP_RESOURCE_ATTRIBUTES, AS_PAIR, true}},
    [AS_SCOPE_LOGS] = {{"scope", OTLP_GROUP_HEAD, AS_SCOPE, false},
                       {"logRecords", OTLP_GROUP_ITEMS, AS_RECORD, true}},
    [AS_SCOPE] = {{"name", OTLP_SCOPE_NAME, AS_TEXT, false},
                  {"version", OTLP_SCOPE_VERSION, AS_TEXT, false},
                  {"attributes", OTLP_SCOPE_ATTRIBUTES, AS_PAIR, true}},
    [AS_RECORD] = {{"timeUnixNano", OTLP_RECORD_TIME, AS_COUNT, false},
                   {"observedTimeUnixNano", OTLP_RECORD_OBSERVED_TIME, AS_COUNT, false},
                   {"severityNumber", OTLP_RECORD_SEVERITY_NUMBER, AS_COUNT, false},
                   {"severityText", OTLP_RECORD_SEVERITY_TEXT, AS_TEXT, false},
                   {"body", OTLP_RECORD_BODY, AS_VALUE, false},
                   {"attributes", OTLP_RECORD_ATTRIBUTES, AS_PAIR, true},
                   {"traceId", OTLP_RECORD_TRACE_ID, AS_ID, false},
                   {"spanId", OTLP_RECORD_SPAN_ID, AS_ID, false},
                   {"eventName", OTLP_RECORD_EVENT_NAME, AS_TEXT, false}},
    [AS_TRACES_REQUEST] = {{"resourceSpans", OTLP_REQUEST_RESOURCES, AS_RESOURCE_SPANS, true}},
    [AS_RESOURCE_SPANS] = {{"resource", OTLP_GROUP_HEAD, AS_RESOURCE, false},
                           {"scopeSpans", OTLP_GROUP_ITEMS, AS_SCOPE_SPANS, true}},
    [AS_SCOPE_SPANS] = {{"scope", OTLP_GROUP_HEAD, AS_SCOPE, false},
                        {"spans", OTLP_GROUP_ITEMS, AS_SPAN, true}},
    [AS_SPAN] = {{"traceId", OTLP_SPAN_TRACE_ID, AS_ID, false},
                 {"spanId", OTLP_SPAN_ID, AS_ID, false},
                 {"parentSpanId", OTLP_SPAN_PARENT_ID, AS_ID, false},
                 {"name", OTLP_SPAN_NAME, AS_TEXT, false},
                 {"kind", OTLP_SPAN_KIND, AS_COUNT, false},
                 {"startTimeUnixNano", OTLP_SPAN_START, AS_COUNT, false},
                 {"endTimeUnixNano", OTLP_SPAN_END, AS_COUNT, false},
                 {"attributes", OTLP_SPAN_ATTRIBUTES, AS_PAIR, true},
                 {"events", OTLP_SPAN_EVENTS, AS_EVENT, true},
                 {"links", OTLP_SPAN_LINKS, AS_LINK, true},
                 {"status", OTLP_SPAN_STATUS, AS_STATUS, false}},
    [AS_EVENT] = {{"timeUnixNano", OTLP_EVENT_TIME, AS_COUNT, false},
                  {"name", OTLP_EVENT_NAME, AS_TEXT, false},
                  {"attributes", OTLP_EVENT_ATTRIBUTES, AS_PAIR, true}},
    [AS_LINK] = {{"traceId", OTLP_SPAN_TRACE_ID, AS_ID, false},
                 {"spanId", OTLP_SPAN_ID, AS_ID, false}},
    [AS_STATUS] = {{"message", OTLP_STATUS_MESSAGE, AS_TEXT, false},
                   {"code", OTLP_STATUS_CODE, AS_COUNT, false}},
    [AS_METRICS_REQUEST] = {{"resourceMetrics", OTLP_REQUEST_RESOURCES, AS_RESOURCE_METRICS, true}},
    [AS_RESOURCE_METRICS] = {{"resource", OTLP_GROUP_HEAD, AS_RESOURCE, false},
                             {"scopeMetrics", OTLP_GROUP_ITEMS, AS_SCOPE_METRICS, true}},
    [AS_SCOPE_METRICS] = {{"scope", OTLP_GROUP_HEAD, AS_SCOPE, false},
                          {"metrics", OTLP_GROUP_ITEMS, AS_METRIC, true}},
    [AS_METRIC] = {{"name", OTLP_METRIC_NAME, AS_TEXT, false},
                   {"unit", OTLP_METRIC_UNIT, AS_TEXT, false},
                   {"gauge", OTLP_METRIC_GAUGE, AS_NUMBERS, false},
                   {"sum", OTLP_METRIC_SUM, AS_NUMBERS, false},
                   {"histogram", OTLP_METRIC_HISTOGRAM, AS_HISTOGRAM, false},
                   {"exponentialHistogram", OTLP_METRIC_EXPONENTIAL, AS_EXPONENTIAL, false},
                   {"summary", OTLP_METRIC_SUMMARY, AS_SUMMARY, false}},
    [AS_NUMBERS] = {{"dataPoints", OTLP_DATA_POINTS, AS_NUMBER_POINT, true},
                    {"aggregationTemporality", OTLP_DATA_TEMPORALITY, AS_COUNT, false},
                    {"isMonotonic", OTLP_DATA_IS_MONOTONIC, AS_BOOL, false}},
    [AS_HISTOGRAM] = {{"dataPoints", OTLP_DATA_POINTS, AS_HISTOGRAM_POINT, true},
                      {"aggregationTemporality", OTLP_DATA_TEMPORALITY, AS_COUNT, false}},
    [AS_EXPONENTIAL] = {{"dataPoints", OTLP_DATA_POINTS, AS_EXPONENTIAL_POINT, true},
                        {"aggregationTemporality", OTLP_DATA_TEMPORALITY, AS_COUNT, false}},
    [AS_EXPONENTIAL_POINT] = {{"attributes", OTLP_EXPONENTIAL_ATTRIBUTES, AS_PAIR, true},
                              {"startTimeUnixNano", OTLP_POINT_START, AS_COUNT, false},
                              {"timeUnixNano", OTLP_POINT_TIME, AS_COUNT, false},
                              {"count", OTLP_POINT_COUNT, AS_COUNT, false},
                              {"sum", OTLP_POINT_SUM, AS_DOUBLE, false},
                              {"scale", OTLP_EXPONENTIAL_SCALE, AS_ZIGZAG, false},
                              {"zeroCount", OTLP_EXPONENTIAL_ZERO_COUNT, AS_COUNT, false},
                              {"zeroThreshold", OTLP_EXPONENTIAL_ZERO_THRESHOLD, AS_DOUBLE, false},
                              {"positive", OTLP_EXPONENTIAL_POSITIVE, AS_BUCKETS, false},
                              {"negative", OTLP_EXPONENTIAL_NEGATIVE, AS_BUCKETS, false},
                              {"flags", OTLP_HISTOGRAM_FLAGS, AS_COUNT, false}},
    [AS_BUCKETS] = {{"offset", OTLP_BUCKETS_OFFSET, AS_ZIGZAG, false},
                    {"bucketCounts", OTLP_BUCKETS_COUNTS, AS_COUNT, true}},
    [AS_SUMMARY] = {{"dataPoints", OTLP_DATA_POINTS, AS_SUMMARY_POINT, true}},
    [AS_NUMBER_POINT] = {{"attributes", OTLP_POINT_ATTRIBUTES, AS_PAIR, true},
                         {"timeUnixNano", OTLP_POINT_TIME, AS_COUNT, false},
                         {"startTimeUnixNano", OTLP_POINT_START, AS_COUNT, false},
                         {"asDouble", OTLP_NUMBER_DOUBLE, AS_DOUBLE, false},
                         {"asInt", OTLP_NUMBER_INT, AS_INT, false},
                         {"flags", OTLP_POINT_FLAGS, AS_COUNT, false}},
    [AS_HISTOGRAM_POINT] = {{"attributes", OTLP_HISTOGRAM_ATTRIBUTES, AS_PAIR, true},
                            {"timeUnixNano", OTLP_POINT_TIME, AS_COUNT, false},
                            {"count", OTLP_POINT_COUNT, AS_COUNT, false},
                            {"sum", OTLP_POINT_SUM, AS_DOUBLE, false},
                            {"startTimeUnixNano", OTLP_POINT_START, AS_COUNT, false},
                            {"bucketCounts", OTLP_HISTOGRAM_COUNTS, AS_COUNT, true},
                            {"explicitBounds", OTLP_HISTOGRAM_BOUNDS, AS_DOUBLE, true},
                            {"flags", OTLP_HISTOGRAM_FLAGS, AS_COUNT, false}},
    [AS_SUMMARY_POINT] = {{"attributes", OTLP_POINT_ATTRIBUTES, AS_PAIR, true},
                          {"timeUnixNano", OTLP_POINT_TIME, AS_COUNT, false},
                          {"count", OTLP_POINT_COUNT, AS_COUNT, false},
                          {"sum", OTLP_POINT_SUM, AS_DOUBLE, false},
                          {"startTimeUnixNano", OTLP_POINT_START, AS_COUNT, false},
                          {"quantileValues", OTLP_SUMMARY_QUANTILES, AS_QUANTILE, true},
                          {"flags", OTLP_POINT_FLAGS, AS_COUNT, false}},
    [AS_QUANTILE] = {{"quantile", OTLP_QUANTILE_RANK, AS_DOUBLE, false},
                     {"value", OTLP_QUANTILE_VALUE, AS_DOUBLE, false}},
    [AS_PAIR] = {{"key", OTLP_PAIR_KEY, AS_TEXT, false},
                 {"value", OTLP_PAIR_VALUE, AS_VALUE, false}},
    [AS_VALUE] = {{"stringValue", OTLP_VALUE_STRING, AS_TEXT, false},
                  {"intValue", OTLP_VALUE_INT, AS_INT, false},
                  {"boolValue", OTLP_VALUE_BOOL, AS_BOOL, false},
                  {"doubleValue", OTLP_VALUE_DOUBLE, AS_DOUBLE, false},
                  {"arrayValue", OTLP_VALUE_ARRAY, AS_ARRAY, false},
                  {"kvlistValue", OTLP_VALUE_MAP, AS_MAP, false},
                  {"bytesValue", OTLP_VALUE_STRING, AS_TEXT, false}}, /* bytes values are kept as base64 strings */
    [AS_ARRAY] = {{"values", OTLP_LIST_ITEMS, AS_VALUE, true}},
    [AS_MAP] = {{"values", OTLP_LIST_ITEMS, AS_PAIR, true}},
};

static const enum otlp_field_type REQUEST_TYPES[OTLP_SIGNALS] = {
    [OTLP_LOGS] = AS_REQUEST,
    [OTLP_TRACES] = AS_TRACES_REQUEST,
    [OTLP_METRICS] = AS_METRICS_REQUEST,
};

/* clang-format on */

struct otlp_json_translator {
    struct json_scan scan;
    struct writer out;
    const char *member; /* name of the most recently started field, for error messages */
    struct err_note *fault;
    enum otlp_signal signal;
};

static void describe_json_error(const struct otlp_json_translator *translator,
                                struct err_note *note)
{
    (void)err_note_set(note, ERR_BAD_INPUT,
                       "at byte %zu, near %s, the body is not an %s in "
                       "OTLP's JSON, where ids are hexadecimal and enums are numbers",
                       translator->scan.at, translator->member,
                       OTLP_SIGNAL_INFO[translator->signal].request);
}

/* True if the JSON key matches the camelCase field `name`. Like the OpenTelemetry Collector, also
 * accepts the snake_case names of the .proto files, such as time_unix_nano. */
static bool key_matches_field(struct bytes key, const char *name)
{
    for (size_t i = 0; i < key.len; i++, name++) {
        const bool is_raised = key.data[i] == '_' && i + 1 < key.len;
        const uint8_t byte = is_raised ? key.data[++i] ^ 0x20 : key.data[i];
        if (*name == '\0' || byte != (uint8_t)*name) {
            return false;
        }
    }
    return *name == '\0';
}

static bool translate_id(struct writer *out, enum otlp_protobuf_tag tag, struct bytes hex)
{
    write_varint(out, tag);
    write_varint(out, hex.len / 2);
    for (size_t i = 0; i + 1 < hex.len; i += 2) {
        const int high = text_hex_digit(hex.data[i]);
        const int low = text_hex_digit(hex.data[i + 1]);
        if (high < 0 || low < 0) {
            return false;
        }
        write_u8(out, (uint8_t)(high * 16 + low));
    }
    return hex.len % 2 == 0;
}

static bool read_otlp_double(struct bytes text, struct protobuf_field *field)
{
    double value = 0;
    const bool is_one = real_parse_double(text, &value) == ERR_OK;
    memcpy(&field->number, &value, sizeof(value));
    return is_one;
}

/* Parses a signed 64-bit integer. Falls back to a double, because JavaScript clients can send
 * integers beyond 64 bits, such as 1e+21. */
static bool read_otlp_int(struct bytes text, struct protobuf_field *field)
{
    const bool is_negative = bytes_has_prefix(text, BYTES_LITERAL("-"));
    uint64_t size = 0;
    if (text_parse_u64(bytes_from(text, is_negative), &size) != ERR_OK ||
        size > (uint64_t)INT64_MAX + is_negative) {
        field->tag = OTLP_VALUE_DOUBLE; /* also the tag of a data point's double */
        return read_otlp_double(text, field);
    }
    field->number = is_negative ? 0 - size : size;
    return true;
}

static bool translate_scalar(struct writer *out, const struct otlp_json_field *member,
                             struct bytes text)
{
    struct protobuf_field field = {.tag = member->tag, .bytes = text};
    bool is_good = true;
    if (member->type == AS_ID) {
        return translate_id(out, member->tag, text);
    }
    if (member->type == AS_BOOL) {
        field.number = bytes_eq_str(text, "true");
        is_good = field.number != 0 || bytes_eq_str(text, "false");
    } else if (member->type == AS_COUNT) {
        is_good = text_parse_u64(text, &field.number) == ERR_OK;
    } else if (member->type == AS_INT) {
        is_good = read_otlp_int(text, &field);
    } else if (member->type == AS_ZIGZAG) {
        is_good = read_otlp_int(text, &field) && field.tag == member->tag;
        field.number = (field.number << 1) ^ (0 - (field.number >> 63));
    } else if (member->type == AS_DOUBLE) {
        is_good = read_otlp_double(text, &field);
    }
    protobuf_write_field(out, field);
    return is_good;
}

static void translate_message(struct otlp_json_translator *translator, enum otlp_field_type type);

/* Translates one message. If a record or one of its enclosing messages has the wrong structure, it
 * is skipped and replaced with a single byte that is not valid protobuf. If the item is not even
 * valid JSON, the scanner stays in the failed state. */
static void translate_or_mark_malformed(struct otlp_json_translator *translator,
                                        enum otlp_field_type type)
{
    const struct json_scan before = translator->scan;
    const size_t start = translator->out.to->len;
    translate_message(translator, type);
    if (translator->scan.failed && type <= AS_RECORD) {
        if (translator->fault->text[0] == '\0') {
            describe_json_error(translator, translator->fault);
        }
        translator->scan = before;
        (void)json_scan_skip(&translator->scan);
        translator->out.to->len = start;
        write_u8(&translator->out, UINT8_MAX);
    }
}

static void translate_value(struct otlp_json_translator *translator,
                            const struct otlp_json_field *member)
{
    translator->member = member->name;
    if (member->type >= AS_TEXT) {
        uint8_t *scratch = translator->scan.scratch;
        if (!translate_scalar(&translator->out, member, json_scan_text(&translator->scan))) {
            json_scan_fail(&translator->scan);
        }
        translator->scan.scratch = scratch;
        return;
    }
    struct buf *to = translator->out.to;
    write_varint(&translator->out, member->tag);
    (void)writer_take(&translator->out, OTLP_LENGTH_BYTES);
    const size_t start = to->len;
    translate_or_mark_malformed(translator, member->type);
    for (size_t i = 0; i < OTLP_LENGTH_BYTES && translator->out.err == ERR_OK; i++) {
        const size_t more = i + 1 < OTLP_LENGTH_BYTES ? 0x80 : 0;
        to->data[start - OTLP_LENGTH_BYTES + i] =
            (uint8_t)(((to->len - start) >> 7 * i & 0x7f) | more);
    }
}

/* Translates a JSON object to the protobuf message `type`. The JSON scanner's nesting limit bounds
 * the recursion. */
static void translate_message(struct otlp_json_translator *translator, enum otlp_field_type type)
{
    struct json_scan *scan = &translator->scan;
    json_scan_object(scan);
    for (struct bytes key; json_scan_key(scan, &key);) {
        const struct otlp_json_field *member = OTLP_MEMBERS[type];
        while (member->name != NULL && !key_matches_field(key, member->name)) {
            member++;
        }
        if (member->name == NULL || json_scan_peek(scan) == JSON_SCAN_NULL) {
            (void)json_scan_skip(scan);
        } else if (!member->is_list) {
            translate_value(translator, member);
        } else {
            translator->member = member->name;
            for (json_scan_array(scan); json_scan_item(scan);) {
                translate_value(translator, member);
            }
        }
    }
}

enum err otlp_from_json(enum otlp_signal signal, struct bytes body, struct buf *to,
                        struct err_note *fault, struct err_note *note)
{
    fault->text[0] = '\0';
    struct buf scratch;
    buf_init(&scratch, body.len + 1);
    CHECK_OK(buf_reserve(&scratch, body.len));
    struct otlp_json_translator translator = {json_scan_of(body, scratch.data), writer_of(to),
                                              "its start", fault, signal};
    translate_message(&translator, REQUEST_TYPES[signal]);
    buf_done(&scratch);
    if (!json_scan_end(&translator.scan)) {
        describe_json_error(&translator, note);
        return ERR_BAD_INPUT;
    }
    if (translator.out.err != ERR_OK) {
        return err_note_set(note, ERR_TOO_LARGE, "the request is too large: send fewer records");
    }
    return ERR_OK;
}
