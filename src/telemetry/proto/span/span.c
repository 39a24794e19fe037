/* Validates spans and writes them to batches. See span.h. */
#include "span/span.h"

#include "http1/http1_trace.h"
#include "text/text.h"

static const char *const KIND_NAMES[SPAN_KINDS] = {"",       "internal", "server",
                                                   "client", "producer", "consumer"};
static const char *const STATUS_NAMES[SPAN_STATUSES] = {"", "ok", "error"};

static const struct err_note BAD_ID = {
    "a span has an invalid ID: a trace ID has 16 bytes (32 hexadecimal digits), a span ID has 8 "
    "bytes (16 digits), and neither may be all zeros"};
static const struct err_note BAD_START = {"a span's start time is missing or out of range"};

void span_begin_stream(struct batch_writer *writer, struct bytes service,
                       const struct label *process, size_t count)
{
    CHECK(count < BATCH_LABELS_MAX);
    struct label labels[BATCH_LABELS_MAX + 1] = {
        {LABEL_SPAN, BYTES_LITERAL("1")},
        {LABEL_SERVICE, service.len > 0 ? service : BATCH_NO_SERVICE}};
    for (size_t i = 0; i < count; i++) {
        labels[2 + i] = process[i];
    }
    batch_begin_stream_unsanitized(writer, labels, 2 + count);
}

/* Replaces the contents of `to` with the label set `labels` and the labels of `origin`. */
static enum err encode_labels_with_origin(struct bytes labels, const struct span_origin *origin,
                                          struct buf *to)
{
    /* Of two labels with one name, the first one that has a value counts. */
    struct label list[BATCH_LABELS_MAX + 4] = {{LABEL_SERVICE, origin->service},
                                               {BYTES_LITERAL("instance"), origin->instance},
                                               {BYTES_LITERAL("release"), origin->release}};
    size_t count = 3;
    while (count < COUNT_OF(list) && labels_next(&labels, &list[count])) {
        count++;
    }
    buf_clear(to);
    return labels_encode(list, count, to);
}

enum err span_set_origin(struct buf *batch, size_t start, const struct span_origin *origin)
{
    struct buf old = *batch;
    struct buf encoded;
    buf_init(batch, old.max);
    buf_init(&encoded, BATCH_LABELS_BYTES_MAX);
    struct writer to = writer_of(batch);
    write_raw(&to, bytes_of(old.data, start));
    struct bytes rest = bytes_from(buf_bytes(&old), start);
    struct bytes labels;
    struct bytes lines;
    while (to.err == ERR_OK && batch_next_stream(&rest, &labels, &lines)) {
        to.err = encode_labels_with_origin(labels, origin, &encoded);
        write_blob(&to, buf_bytes(&encoded));
        write_u32(&to, (uint32_t)lines.len);
        write_raw(&to, lines);
    }
    buf_done(&encoded);
    buf_done(&old);
    return to.err == ERR_OK ? ERR_OK : ERR_TOO_LARGE;
}

struct bytes span_truncate_key_at_nul(struct bytes key)
{
    const uint8_t *nul = key.len > 0 ? memchr(key.data, 0, key.len) : NULL;
    return nul != NULL ? bytes_of(key.data, (size_t)(nul - key.data)) : key;
}

struct bytes span_id_text(struct bytes id, uint8_t *dest)
{
    static const uint8_t digits[] = "0123456789abcdef";
    for (size_t i = 0; i < id.len; i++) {
        dest[2 * i] = digits[id.data[i] / 16];
        dest[2 * i + 1] = digits[id.data[i] % 16];
    }
    return bytes_of(dest, 2 * id.len);
}

static bool is_zero_id(struct bytes id)
{
    for (size_t i = 0; i < id.len; i++) {
        if (id.data[i] != 0) {
            return false;
        }
    }
    return true;
}

static bool is_valid_id(struct bytes id, size_t size)
{
    return id.len == size && !is_zero_id(id);
}

/* Truncates a name to SPAN_NAME_MAX bytes, between two UTF-8 characters. */
static struct bytes truncate_span_name(struct bytes name)
{
    if (name.len > SPAN_NAME_MAX) {
        name.len = SPAN_NAME_MAX;
        while (name.len > 0 && text_is_utf8_continuation(name.data[name.len])) {
            name.len--;
        }
    }
    return name;
}

void span_write(struct batch_writer *writer, const struct span *span)
{
    const struct bytes parent = is_zero_id(span->parent_id) ? BYTES_LITERAL("") : span->parent_id;
    if (!is_valid_id(span->trace_id, SPAN_TRACE_ID_BYTES) ||
        !is_valid_id(span->id, SPAN_ID_BYTES) || (parent.len > 0 && parent.len != SPAN_ID_BYTES)) {
        batch_reject_lines(writer, 1, &BAD_ID);
        return;
    }
    if (span->start_us == 0 || span->start_us > INT64_MAX / 1000) {
        batch_reject_lines(writer, 1, &BAD_START);
        return;
    }
    uint8_t ids[3][2 * SPAN_TRACE_ID_BYTES];
    char digits[TEXT_U64_MAX];
    /* The list is in the order of its names, which saves sorting it. */
    struct label metadata[] = {{SPAN_DURATION, text_u64(span->duration_us, digits)},
                               {SPAN_KIND, bytes_of_str(KIND_NAMES[span->kind])},
                               {SPAN_NAME, truncate_span_name(span->name)},
                               {SPAN_PARENT_ID, span_id_text(parent, ids[0])},
                               {SPAN_ID, span_id_text(span->id, ids[1])},
                               {SPAN_STATUS, bytes_of_str(STATUS_NAMES[span->status])},
                               {SPAN_TRACE_ID, span_id_text(span->trace_id, ids[2])}};
    if (bytes_eq_str(metadata[COUNT_OF(metadata) - 1].value, HTTP1_PROBE_TRACE_ID)) {
        return;
    }
    batch_add_line(writer, (int64_t)span->start_us * 1000, span->text, metadata,
                   COUNT_OF(metadata));
}
