/* Encodes log lines into batches, enforcing the size limits, and iterates over batches. */
#include "lines/batch.h"

#include "lines/lines_priv.h"
#include "lines/sample.h"
#include "lines/sender.h"
#include "text/real.h"
#include "text/text.h"

enum {
    NAME_SHOWN_MAX = 64 /* maximum bytes of a label name in an error message */
};

/* Labels from which Loki derives the service name of a stream that has none, in order of
 * priority. */
static const char *const SERVICE_NAMES[] = {"service",
                                            "app",
                                            "application",
                                            "app_name",
                                            "name",
                                            "app_kubernetes_io_name",
                                            "container",
                                            "container_name",
                                            "k8s_container_name",
                                            "component",
                                            "workload",
                                            "job",
                                            "k8s_job_name"};

void batch_writer_init(struct batch_writer *writer, struct buf *to)
{
    *writer = (struct batch_writer){.to = to};
    (void)err_note_set(&writer->stream_why, ERR_BAD_INPUT, "a log entry has no stream");
}

/* Replaces invalid label names with sanitized copies, which are stored in `names`. Clears the value
 * of a label whose name is empty. */
static enum err sanitize_label_names(struct label *list, size_t count, struct buf *names)
{
    for (size_t i = 0; i < count; i++) {
        const size_t at = names->len;
        if (list[i].name.len == 0) {
            list[i].value.len = 0;
        } else if (!label_name_is_valid(list[i].name)) {
            if (label_name_sanitize(list[i].name, names) != ERR_OK) {
                return ERR_TOO_LARGE;
            }
            list[i].name = bytes_of(names->data + at, names->len - at);
        }
    }
    return ERR_OK;
}

/* Appends the label set as a length-prefixed blob. Returns ERR_TOO_LARGE if the set exceeds `max`
 * bytes, or ERR_FULL if `to` is full. */
static enum err append_label_blob(struct buf *to, struct label *list, size_t count, size_t max)
{
    size_t least = 0;
    for (size_t i = 0; i < count; i++) {
        least += list[i].value.len;
    }
    if (least > max) {
        return ERR_TOO_LARGE;
    }
    const size_t at = to->len;
    TRY(labels_encode(list, count, to));
    const size_t size = to->len - at;
    if (size > max) {
        return ERR_TOO_LARGE;
    }
    struct writer writer = writer_of(to);
    write_varint(&writer, size);
    if (writer.err == ERR_OK && size > 0) {
        uint8_t length[10];
        const size_t length_size = to->len - at - size;
        memcpy(length, to->data + at + size, length_size);
        memmove(to->data + at + length_size, to->data + at, size);
        memcpy(to->data + at, length, length_size);
    }
    return writer.err;
}

/* ---- streams --------------------------------------------------------------------------------- */

/* Starts a stream whose labels were appended at offset `at`, with the result `err`. Its header
 * stays past the buffer's length and becomes part of the batch only when the first line arrives, so
 * a batch never contains an empty stream. If the labels equal those of the previous stream, that
 * stream is continued. */
static void open_stream_at(struct batch_writer *writer, size_t at, enum err err)
{
    struct buf *to = writer->to;
    const bool has_one = writer->is_open && writer->stream_at < at;
    const size_t size = to->len - at;
    if (err == ERR_OK) {
        err = buf_reserve(to, sizeof(uint32_t));
    }
    to->len = at;
    writer->is_open = err == ERR_OK;
    if (err == ERR_TOO_LARGE) {
        (void)err_note_set(&writer->stream_why, err,
                           "the labels of a stream exceed %d bytes: send long values in the log "
                           "line or as structured metadata",
                           BATCH_LABELS_BYTES_MAX);
    } else if (err != ERR_OK) {
        writer->err = ERR_TOO_LARGE;
    } else if (!has_one || writer->lines_at - writer->stream_at != size + sizeof(uint32_t) ||
               memcmp(to->data + writer->stream_at, to->data + at, size) != 0) {
        writer->stream_at = at;
        writer->lines_at = at + size + sizeof(uint32_t);
    }
}

static void open_batch_stream(struct batch_writer *writer, struct label *list, size_t count,
                              size_t bytes_max)
{
    const size_t at = writer->to->len;
    open_stream_at(writer, at, append_label_blob(writer->to, list, count, bytes_max));
}

void batch_begin_encoded_stream(struct batch_writer *writer, struct bytes labels)
{
    if (writer->err == ERR_OK) {
        const size_t at = writer->to->len;
        struct writer to = writer_of(writer->to);
        write_blob(&to, labels);
        open_stream_at(writer, at, to.err);
    }
}

static bool reject_stream_if_too_many_labels(struct batch_writer *writer, size_t count)
{
    if (count > BATCH_LABELS_MAX) {
        writer->is_open = false;
        (void)err_note_set(
            &writer->stream_why, ERR_TOO_LARGE,
            "a stream has %zu labels, but the limit is %d: send the others as structured metadata",
            count, BATCH_LABELS_MAX);
    }
    return count > BATCH_LABELS_MAX || writer->err != ERR_OK;
}

static struct bytes derive_service_name(const struct label *list, size_t count)
{
    for (size_t k = 0; k < COUNT_OF(SERVICE_NAMES); k++) {
        const struct bytes name = bytes_of_str(SERVICE_NAMES[k]);
        for (size_t i = 0; i < count; i++) {
            if (list[i].value.len > 0 && bytes_eq(list[i].name, name)) {
                return list[i].value;
            }
        }
    }
    return BATCH_NO_SERVICE;
}

void batch_begin_stream(struct batch_writer *writer, struct label *labels, size_t count)
{
    if (reject_stream_if_too_many_labels(writer, count)) {
        return;
    }
    uint8_t scratch[BATCH_LABELS_BYTES_MAX];
    struct buf names = {scratch, 0, sizeof(scratch), sizeof(scratch)};
    struct label list[BATCH_LABELS_MAX + 1];
    for (size_t i = 0; i < count; i++) {
        list[i] = labels[i];
    }
    enum err err = sanitize_label_names(list, count, &names);
    if (err != ERR_OK) {
        (void)err_note_set(
            &writer->stream_why, err,
            "the names of a stream's labels are too long: the limit is %zu bytes in total",
            sizeof(scratch));
    }
    for (size_t i = 0; err == ERR_OK && i < count; i++) {
        const struct bytes name = list[i].name;
        if (list[i].value.len > 0 && bytes_has_prefix(name, BYTES_LITERAL("__"))) {
            err = err_note_set(&writer->stream_why, ERR_BAD_INPUT,
                               "the label %.*s begins with two underscores, which is reserved",
                               name.len < NAME_SHOWN_MAX ? (int)name.len : NAME_SHOWN_MAX,
                               (const char *)name.data);
        }
    }
    if (err != ERR_OK) {
        writer->is_open = false;
        return;
    }
    /* The derived service label goes last, so that a service label from the sender takes
     * precedence. */
    list[count] = (struct label){LABEL_SERVICE, derive_service_name(list, count)};
    open_batch_stream(writer, list, count + 1, BATCH_LABELS_BYTES_MAX);
}

void batch_begin_stream_unsanitized(struct batch_writer *writer, struct label *labels, size_t count)
{
    if (!reject_stream_if_too_many_labels(writer, count > 0 ? count - 1 : 0)) {
        open_batch_stream(writer, labels, count, BATCH_LABELS_BYTES_MAX);
    }
}

/* Returns what is wrong with the name of `labels[at]`, or NULL if the name is acceptable. */
static const char *series_label_error(const struct label *labels, size_t at, bool has_utf8_names)
{
    const struct bytes name = labels[at].name;
    if (has_utf8_names && !label_name_is_valid_utf8(name)) {
        return "is not a valid name: use UTF-8 text that is not empty";
    }
    if (!has_utf8_names && !label_name_is_valid(name)) {
        return "is not a valid name before feature version 4: use letters, digits and underscores";
    }
    if (bytes_eq(name, BYTES_LITERAL("__error__"))) {
        return "is reserved: rename it";
    }
    for (size_t i = 0; i < at; i++) {
        if (bytes_eq(labels[i].name, name)) {
            return "occurs twice in one series";
        }
    }
    return NULL;
}

static enum err validate_series_labels(const struct label *labels, size_t count,
                                       bool has_utf8_names, struct err_note *why)
{
    bool has_name = false;
    for (size_t i = 0; i < count; i++) {
        const struct bytes name = labels[i].name;
        const char *fault = series_label_error(labels, i, has_utf8_names);
        if (fault != NULL) {
            return err_note_set(why, ERR_BAD_INPUT, "the label \"%.*s\" %s",
                                name.len < NAME_SHOWN_MAX ? (int)name.len : NAME_SHOWN_MAX,
                                (const char *)name.data, fault);
        }
        has_name |= labels[i].value.len > 0 && bytes_eq(name, LABEL_METRIC);
    }
    return has_name ? ERR_OK : err_note_set(why, ERR_BAD_INPUT, "a series has no metric name");
}

static void reject_large_series(struct batch_writer *writer, struct bytes name, size_t limit,
                                const char *unit)
{
    writer->is_open = false;
    name.len = min_u64(name.len, NAME_SHOWN_MAX);
    (void)err_note_set(&writer->stream_why, ERR_TOO_LARGE,
                       "a series%s%.*s has more than %zu %s: drop some%s",
                       name.len > 0 ? " of " : "", BYTES_PRINT(name), limit, unit,
                       writer->has_large_series ? "" : ", or upgrade to feature version 4");
}

static struct bytes find_metric_name(const struct label *labels, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (bytes_eq(labels[i].name, LABEL_METRIC)) {
            return labels[i].value;
        }
    }
    return BYTES_LITERAL("");
}

/* Names the job of a series whose labels are not accepted. */
static void set_rejected_job(struct batch_writer *writer, const struct label *labels, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (bytes_eq_str(labels[i].name, "job")) {
            batch_set_rejected_service(writer, labels[i].value);
        }
    }
}

void batch_begin_series(struct batch_writer *writer, struct label *labels, size_t count)
{
    const size_t count_max = writer->has_large_series ? BATCH_SERIES_LABELS_MAX : BATCH_LABELS_MAX;
    const size_t bytes_max =
        writer->has_large_series ? BATCH_SERIES_LABELS_BYTES_MAX : BATCH_LABELS_BYTES_MAX;
    if (count > count_max + 1) {
        reject_large_series(writer, find_metric_name(labels, count_max + 1), count_max, "labels");
        set_rejected_job(writer, labels, count_max + 1);
        return;
    }
    if (validate_series_labels(labels, count, writer->has_utf8_names, &writer->stream_why) !=
        ERR_OK) {
        writer->is_open = false;
    } else if (writer->err == ERR_OK) {
        open_batch_stream(writer, labels, count, bytes_max);
        if (!writer->is_open) {
            reject_large_series(writer, find_metric_name(labels, count), bytes_max,
                                "bytes of labels");
        }
    }
    if (!writer->is_open) {
        set_rejected_job(writer, labels, count);
    }
}

/* ---- lines ----------------------------------------------------------------------------------- */

void batch_set_rejected_service(struct batch_writer *writer, struct bytes service)
{
    if (writer->refused == 0) {
        service = text_truncate(service, BATCH_SERVICE_SHOWN_MAX);
        bytes_copy((uint8_t *)writer->rejected_service, service);
        writer->rejected_service[service.len] = '\0';
    }
}

/* Returns the service of the open stream, whose header may lie past the buffer's length. */
static struct bytes service_of_open_stream(const struct batch_writer *writer)
{
    struct reader from = reader_of(
        bytes_of(writer->to->data + writer->stream_at, writer->lines_at - writer->stream_at));
    return sender_from_labels(read_blob(&from, BATCH_BYTES_MAX)).name.value;
}

void batch_reject_lines(struct batch_writer *writer, uint32_t lines, const struct err_note *why)
{
    if (writer->refused == 0) {
        writer->why = *why;
        if (lines > 0 && writer->is_open && writer->err == ERR_OK &&
            writer->rejected_service[0] == '\0') {
            batch_set_rejected_service(writer, service_of_open_stream(writer));
        }
    }
    writer->refused += lines;
}

enum err batch_writer_error(const struct batch_writer *writer, struct err_note *note)
{
    if (writer->err == ERR_OK) {
        return ERR_OK;
    }
    return err_note_set(
        note, writer->err,
        "the entries exceed %zu bytes, including labels and metadata: send smaller batches",
        writer->to->max);
}

/* Appends a line's metadata with sanitized names. Returns ERR_TOO_LARGE if the metadata exceeds a
 * limit, or ERR_FULL if `to` is full. */
static enum err append_metadata(struct buf *to, struct label *metadata, size_t count)
{
    if (count > BATCH_METADATA_MAX) {
        return ERR_TOO_LARGE;
    }
    uint8_t scratch[BATCH_LABELS_BYTES_MAX];
    struct buf names = {scratch, 0, sizeof(scratch), sizeof(scratch)};
    struct label list[BATCH_METADATA_MAX];
    memcpy(list, metadata, count * sizeof(*list));
    TRY(sanitize_label_names(list, count, &names));
    return append_label_blob(to, list, count, BATCH_METADATA_BYTES_MAX);
}

static void reject_invalid_line(struct batch_writer *writer, int64_t time, size_t text_size)
{
    struct err_note why;
    if (time < 0) {
        (void)err_note_set(&why, ERR_BAD_INPUT, "an entry's timestamp is before 1970");
    } else if (text_size > BATCH_TEXT_MAX) {
        (void)err_note_set(&why, ERR_TOO_LARGE, "a log line has %zu bytes, but the limit is %d",
                           text_size, BATCH_TEXT_MAX);
    } else {
        (void)err_note_set(&why, ERR_TOO_LARGE,
                           "an entry's structured metadata exceeds %d names or %d bytes",
                           BATCH_METADATA_MAX, BATCH_METADATA_BYTES_MAX);
    }
    batch_reject_lines(writer, 1, &why);
}

bool batch_add_line_if_it_fits(struct batch_writer *writer, int64_t time, struct bytes text,
                               struct label *metadata, size_t count)
{
    if (writer->err != ERR_OK) {
        return true;
    }
    if (!writer->is_open) {
        batch_reject_lines(writer, 1, &writer->stream_why);
        return true;
    }
    if (time < 0 || text.len > BATCH_TEXT_MAX) {
        return false;
    }
    struct buf *to = writer->to;
    const size_t before = to->len;
    to->len = before == writer->stream_at ? writer->lines_at : before;
    struct writer out = writer_of(to);
    write_u64(&out, (uint64_t)time);
    write_blob(&out, text);
    if (count == 0) {
        write_u8(&out, 0);
    }
    enum err err = out.err;
    if (err == ERR_OK && count > 0) {
        err = append_metadata(to, metadata, count);
    }
    if (err == ERR_OK) {
        put_u32(to->data + writer->lines_at - sizeof(uint32_t),
                (uint32_t)(to->len - writer->lines_at));
        writer->lines++;
        return true;
    }
    to->len = before;
    if (err != ERR_TOO_LARGE) {
        writer->err = ERR_TOO_LARGE;
    }
    return err != ERR_TOO_LARGE;
}

void batch_add_line(struct batch_writer *writer, int64_t time, struct bytes text,
                    struct label *metadata, size_t count)
{
    if (!batch_add_line_if_it_fits(writer, time, text, metadata, count)) {
        reject_invalid_line(writer, time, text.len);
    }
}

void batch_add_sample(struct batch_writer *writer, int64_t time, double value)
{
    if (writer->has_binary_samples) {
        uint8_t binary[SAMPLE_BYTES];
        batch_add_line(writer, time, sample_encode(value, binary), NULL, 0);
    } else if (!sample_is_staleness_marker(value)) {
        char text[REAL_TEXT_MAX];
        batch_add_line(writer, time, real_format(value, text), NULL, 0);
    }
}

/* ---- reading --------------------------------------------------------------------------------- */

bool batch_next_stream(struct bytes *batch, struct bytes *ret_labels, struct bytes *ret_lines)
{
    struct reader from = reader_of(*batch);
    struct bytes labels;
    if (!lines_read_blob(&from, &labels)) {
        return false;
    }
    const struct bytes lines = read_raw(&from, read_u32(&from));
    if (!reader_ok(&from)) {
        return false;
    }
    *batch = bytes_of(from.at, reader_left(&from));
    *ret_labels = labels;
    *ret_lines = lines;
    return true;
}

bool batch_has_samples(struct bytes batch)
{
    for (struct bytes labels, lines; batch_next_stream(&batch, &labels, &lines);) {
        if (labels_get(labels, LABEL_METRIC).len > 0) {
            return true;
        }
    }
    return false;
}

static __attribute__((noinline)) bool read_line_slow_path(struct bytes *lines,
                                                          struct log_entry *ret_line)
{
    struct reader from = reader_of(*lines);
    struct log_entry line = {.time = (int64_t)read_u64(&from)};
    if (line.time < 0 || !lines_read_blob(&from, &line.text) ||
        !lines_read_blob(&from, &line.metadata)) {
        return false;
    }
    *lines = bytes_of(from.at, reader_left(&from));
    *ret_line = line;
    return true;
}

/* Every line is read several times before it is sealed, so the usual line has a fast path: under
 * 16 KiB of text, and under 128 bytes of metadata. */
bool batch_next_line(struct bytes *lines, struct log_entry *ret_line)
{
    const uint8_t *data = lines->data;
    const size_t size = lines->len;
    if (size < sizeof(int64_t) + 2) {
        return false;
    }
    const int64_t time = (int64_t)get_u64(data);
    const size_t low = data[sizeof(int64_t)];
    const size_t has_high = low >> 7;
    const size_t high = data[sizeof(int64_t) + 1] & (0 - has_high);
    const size_t text_at = sizeof(int64_t) + 1 + has_high;
    const size_t text_end = text_at + ((low & 0x7f) | high << 7);
    if (time < 0 || high >= 0x80 || text_end >= size || data[text_end] >= 0x80 ||
        data[text_end] >= size - text_end) {
        return read_line_slow_path(lines, ret_line);
    }
    const size_t metadata_bytes = data[text_end];
    const size_t end = text_end + 1 + metadata_bytes;
    *ret_line = (struct log_entry){.time = time,
                                   .text = bytes_of(data + text_at, text_end - text_at),
                                   .metadata = bytes_of(data + text_end + 1, metadata_bytes)};
    *lines = bytes_of(data + end, size - end);
    return true;
}
