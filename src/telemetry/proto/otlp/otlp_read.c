/* Converts OTLP log records to log lines in a batch.
 *
 * Each line also gets the attributes of its resource and scope. Attributes are kept on a stack that
 * grows toward the start of the array. The batch writer uses the first of several equal names, so
 * the innermost attribute wins. Inherited attributes count against the batch size limit whether or
 * not they are written, so a small request cannot cause work proportional to attributes times
 * records. */
#include "otlp/otlp_priv.h"

#include "json/json_out.h"

enum {
    OTLP_GENERATED_MAX = BATCH_TEXT_MAX + 2 * BATCH_METADATA_BYTES_MAX,
    /* a map attribute is flattened only if its name has at most this many bytes */
    OTLP_PREFIX_MAX = 128,
    /* the severity's two fields, the two IDs, the event name, and the mark of a truncated line */
    OTLP_RECORD_FIELDS = 6,
    /* attributes that a truncated record keeps, however many its resource and scope have */
    OTLP_OWN_ATTRIBUTES_MIN = 32,
    OTLP_STACK_MAX = BATCH_METADATA_MAX + OTLP_OWN_ATTRIBUTES_MIN + OTLP_RECORD_FIELDS
};

/* Resource attributes that become stream labels. This is Loki's list, without the attributes that
 * change with each restart or release (service.instance.id, and the names of k8s.pod,
 * k8s.replicaset and k8s.job). */
static const char *const OTLP_LABELS[] = {"service.name",           "service.namespace",
                                          "deployment.environment", "deployment.environment.name",
                                          "cloud.region",           "cloud.availability_zone",
                                          "k8s.cluster.name",       "k8s.namespace.name",
                                          "k8s.container.name",     "container.name",
                                          "k8s.deployment.name",    "k8s.statefulset.name",
                                          "k8s.daemonset.name",     "k8s.cronjob.name"};
#define OTLP_LABEL_COUNT (COUNT_OF(OTLP_LABELS))

struct otlp_logs_decoder {
    const struct err_note *why_malformed;
    bool has_malformed; /* a record, scope or resource was malformed */
    struct batch_writer *to;
    int64_t now_ns;
    struct otlp_decode_state state;
    struct label stack[OTLP_STACK_MAX];
    size_t count_max; /* further entries are left out */
    size_t count;     /* entries in use, at the end of `stack` */
    size_t bytes;     /* total size of the entries in use */
    size_t inherited; /* bytes of inherited attributes, summed over the records so far */
};

/* ---- metadata -------------------------------------------------------------------------------- */

static void push_metadata(struct otlp_logs_decoder *request, struct bytes name, struct bytes value)
{
    if (name.len == 0 || value.len == 0) {
        return;
    }
    if (request->count >= request->count_max) {
        request->state.is_over_limit = true;
        return;
    }
    request->stack[OTLP_STACK_MAX - ++request->count] = (struct label){name, value};
    request->bytes += name.len + value.len + 2;
}

/* Adds a trace or span ID to the metadata, in hex. An all-zero ID means "not set" and is
 * skipped. */
static void push_otlp_id(struct otlp_logs_decoder *request, struct bytes name, struct bytes id)
{
    static const uint8_t digits[] = "0123456789abcdef";
    const size_t start = request->state.generated.len;
    struct writer out = writer_of(&request->state.generated);
    bool is_set = false;
    for (size_t i = 0; i < id.len; i++) {
        write_u8(&out, digits[id.data[i] / 16]);
        write_u8(&out, digits[id.data[i] % 16]);
        is_set |= id.data[i] != 0;
    }
    if (is_set) {
        push_metadata(request, name, otlp_scratch_text_since(&request->state, start, out.err));
    }
}

/* Adds an attribute to the metadata. A map is flattened: each entry becomes a separate attribute
 * named PREFIX_KEY. */
static void push_attribute(struct otlp_logs_decoder *request, struct bytes prefix,
                           struct bytes pair, unsigned depth)
{
    struct otlp_decode_state *state = &request->state;
    struct bytes name = otlp_find_bytes(state, pair, OTLP_PAIR_KEY);
    const struct protobuf_field value =
        otlp_read_any_value(state, otlp_find_bytes(state, pair, OTLP_PAIR_VALUE));
    if (prefix.len > 0) {
        const size_t start = state->generated.len;
        struct writer out = writer_of(&state->generated);
        write_raw(&out, prefix);
        write_u8(&out, '_');
        write_raw(&out, name);
        name = otlp_scratch_text_since(state, start, out.err);
    }
    if (value.tag != OTLP_VALUE_MAP || name.len > OTLP_PREFIX_MAX || depth == JSON_DEPTH_MAX) {
        push_metadata(request, name, otlp_value_to_text(state, value));
        return;
    }
    struct reader from = reader_of(value.bytes);
    for (struct protobuf_field item; otlp_next_field(state, &from, &item);) {
        if (item.tag == OTLP_LIST_ITEMS) {
            push_attribute(request, name, item.bytes, depth + 1);
        }
    }
}

/* Calls `read_item` for each field of `message` that has this tag, and afterwards pops the
 * attributes that the item pushed. A malformed item causes only its own records to be rejected; if
 * it has no readable record, it counts as one rejected record. */
static void read_otlp_items(struct otlp_logs_decoder *request, struct bytes message,
                            enum otlp_protobuf_tag tag,
                            void (*read_item)(struct otlp_logs_decoder *request, struct bytes item))
{
    const size_t count = request->count;
    const size_t bytes = request->bytes;
    const size_t made = request->state.generated.len;
    const bool is_over = request->state.is_over_limit;
    const bool is_malformed = request->state.is_malformed;
    struct reader from = reader_of(message);
    struct protobuf_field field;
    while (request->to->err == ERR_OK && otlp_next_field(&request->state, &from, &field)) {
        if (field.tag == tag) {
            const uint32_t refused = request->to->refused;
            read_item(request, field.bytes);
            if (request->state.is_malformed) {
                request->has_malformed = true;
                batch_reject_lines(request->to, request->to->refused == refused,
                                   request->why_malformed);
            }
            request->state.is_malformed = is_malformed;
            request->count = count;
            request->bytes = bytes;
            request->state.generated.len = made;
            request->state.is_over_limit = is_over;
        }
    }
}

/* ---- messages -------------------------------------------------------------------------------- */

struct otlp_log_record {
    uint64_t time;
    uint64_t observed_time;
    struct bytes body;
};

static void read_record_field(struct otlp_logs_decoder *request, struct protobuf_field field,
                              struct otlp_log_record *record)
{
    switch (field.tag) {
    case OTLP_RECORD_TIME:
        record->time = field.number;
        break;
    case OTLP_RECORD_OBSERVED_TIME:
        record->observed_time = field.number;
        break;
    case OTLP_RECORD_BODY:
        record->body = field.bytes;
        break;
    case OTLP_RECORD_ATTRIBUTES:
        push_attribute(request, BYTES_LITERAL(""), field.bytes, 0);
        break;
    case OTLP_RECORD_SEVERITY_NUMBER:
        field.tag = field.number != 0 ? OTLP_VALUE_INT : 0;
        push_metadata(request, BYTES_LITERAL("severity_number"),
                      otlp_value_to_text(&request->state, field));
        break;
    case OTLP_RECORD_SEVERITY_TEXT:
        push_metadata(request, BYTES_LITERAL("severity_text"), field.bytes);
        break;
    case OTLP_RECORD_TRACE_ID:
        push_otlp_id(request, BYTES_LITERAL("trace_id"), field.bytes);
        break;
    case OTLP_RECORD_SPAN_ID:
        push_otlp_id(request, BYTES_LITERAL("span_id"), field.bytes);
        break;
    case OTLP_RECORD_EVENT_NAME:
        push_metadata(request, BYTES_LITERAL("event_name"), field.bytes);
        break;
    default:
        break;
    }
}

/* Reads a record again that has too many attributes. The first attributes are kept, and they leave
 * space for the record's other fields and for the `inherited` entries of its resource and scope. */
static void reread_with_fewer_attributes(struct otlp_logs_decoder *request, struct bytes message,
                                         size_t inherited, struct otlp_log_record *record)
{
    request->count = inherited;
    request->count_max =
        max_u64(BATCH_METADATA_MAX - OTLP_RECORD_FIELDS, inherited + OTLP_OWN_ATTRIBUTES_MIN);
    for (int pass = 0; pass < 2; pass++) {
        struct reader from = reader_of(message);
        for (struct protobuf_field field; otlp_next_field(&request->state, &from, &field);) {
            if ((field.tag == OTLP_RECORD_ATTRIBUTES) == (pass == 0)) {
                read_record_field(request, field, record);
            }
        }
        request->count_max = OTLP_STACK_MAX;
    }
    request->count_max = BATCH_METADATA_MAX;
}

/* Converts a record's body to text. If the text does not fit, returns its beginning. */
static struct bytes body_to_text(struct otlp_decode_state *state, struct bytes body)
{
    const size_t start = state->generated.len;
    const struct bytes text = otlp_value_to_text(state, otlp_read_any_value(state, body));
    return text.len > 0 ? text : bytes_from(buf_bytes(&state->generated), start);
}

static void read_otlp_record(struct otlp_logs_decoder *request, struct bytes message)
{
    struct otlp_decode_state *state = &request->state;
    if (state->is_malformed) {
        return;
    }
    request->inherited += min_u64(request->bytes, BATCH_METADATA_BYTES_MAX);
    if (request->inherited > BATCH_BYTES_MAX) {
        request->to->err = ERR_TOO_LARGE;
        return;
    }
    const size_t inherited = request->count;
    const size_t generated = state->generated.len;
    struct otlp_log_record record = {0};
    struct reader from = reader_of(message);
    for (struct protobuf_field field; otlp_next_field(state, &from, &field);) {
        read_record_field(request, field, &record);
    }
    if (state->is_over_limit) {
        state->generated.len = generated;
        reread_with_fewer_attributes(request, message, inherited, &record);
    }
    const struct bytes text = body_to_text(state, record.body);
    if (state->is_malformed) {
        return;
    }
    const uint64_t given = record.time != 0 ? record.time : record.observed_time;
    const int64_t time = given != 0 ? (int64_t)given : request->now_ns;
    struct label *metadata = request->stack + OTLP_STACK_MAX - request->count;
    if (state->is_over_limit) {
        batch_add_truncated_line(request->to, time, text, metadata, request->count);
    } else {
        batch_add_line_or_truncate(request->to, time, text, metadata, request->count);
    }
}

static void read_otlp_scope(struct otlp_logs_decoder *request, struct bytes group)
{
    struct reader from = reader_of(otlp_find_bytes(&request->state, group, OTLP_GROUP_HEAD));
    for (struct protobuf_field field; otlp_next_field(&request->state, &from, &field);) {
        if (field.tag == OTLP_SCOPE_NAME) {
            push_metadata(request, BYTES_LITERAL("scope_name"), field.bytes);
        } else if (field.tag == OTLP_SCOPE_VERSION) {
            push_metadata(request, BYTES_LITERAL("scope_version"), field.bytes);
        } else if (field.tag == OTLP_SCOPE_ATTRIBUTES) {
            push_attribute(request, BYTES_LITERAL(""), field.bytes, 0);
        }
    }
    read_otlp_items(request, group, OTLP_GROUP_ITEMS, read_otlp_record);
}

static void read_otlp_resource(struct otlp_logs_decoder *request, struct bytes group)
{
    struct otlp_decode_state *state = &request->state;
    struct label labels[OTLP_LABEL_COUNT] = {0};
    struct reader from = reader_of(otlp_find_bytes(state, group, OTLP_GROUP_HEAD));
    for (struct protobuf_field field; otlp_next_field(state, &from, &field);) {
        if (field.tag != OTLP_RESOURCE_ATTRIBUTES) {
            continue;
        }
        const struct bytes name = otlp_find_bytes(state, field.bytes, OTLP_PAIR_KEY);
        size_t at = 0;
        while (at < OTLP_LABEL_COUNT && !bytes_eq_str(name, OTLP_LABELS[at])) {
            at++;
        }
        if (at == OTLP_LABEL_COUNT) {
            push_attribute(request, BYTES_LITERAL(""), field.bytes, 0);
        } else {
            const struct bytes value = otlp_find_bytes(state, field.bytes, OTLP_PAIR_VALUE);
            labels[at] =
                (struct label){name, otlp_value_to_text(state, otlp_read_any_value(state, value))};
        }
    }
    size_t count = 0;
    for (size_t at = 0; at < OTLP_LABEL_COUNT; at++) {
        labels[count] = labels[at];
        count += labels[at].value.len > 0;
    }
    batch_begin_stream(request->to, labels, count);
    read_otlp_items(request, group, OTLP_GROUP_ITEMS, read_otlp_scope);
}

enum err otlp_read_logs(struct bytes body, int64_t now_ns, const struct err_note *why_malformed,
                        struct batch_writer *to, struct err_note *note)
{
    struct otlp_logs_decoder request = {.why_malformed = why_malformed, .to = to, .now_ns = now_ns};
    request.count_max = BATCH_METADATA_MAX;
    /* A value that is too long is converted to text before it is truncated. */
    buf_init(&request.state.generated,
             OTLP_GENERATED_MAX + (body.len > BATCH_TEXT_MAX / 2 ? 2 * body.len : 0));
    CHECK_OK(buf_reserve(&request.state.generated, request.state.generated.max));
    read_otlp_items(&request, body, OTLP_REQUEST_RESOURCES, read_otlp_resource);
    buf_done(&request.state.generated);
    if (request.state.is_malformed || (request.has_malformed && to->lines == 0)) {
        return err_note_set(note, ERR_BAD_INPUT, "%s", why_malformed->text);
    }
    return batch_writer_error(to, note);
}
