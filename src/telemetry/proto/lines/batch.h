/* Writes and reads batches. A batch holds the log lines of one push request, in a format that is
 * the same for all ingestion protocols.
 *
 * The protocol codecs write batches, and segment files store them unchanged. The same push produces
 * the same bytes on every node, so a batch is identified by the hash of its bytes.
 *
 *   batch  = { stream }
 *   stream = labels blob | bytes of its lines u32 | { line }
 *   line   = time i64 | text blob | metadata blob
 *
 * The same label set may occur several times, and timestamps may be in any order. A metric sample
 * is stored as a line whose text is the value (sample.h), in a stream that has LABEL_METRIC. */
#ifndef LINES_BATCH_H
#define LINES_BATCH_H

#include "lines/labels.h"

#define BATCH_NO_SERVICE BYTES_LITERAL("unknown_service")
/* the metadata that marks a line whose text or metadata has been shortened */
#define BATCH_TRUNCATED BYTES_LITERAL("truncated")

enum {
    BATCH_BYTES_MAX = 16 * 1024 * 1024,
    BATCH_ID_BYTES = 16,
    BATCH_SERVICE_SHOWN_MAX = 128,
    BATCH_TEXT_MAX = 256 * 1024, /* maximum bytes of a line's text */
    BATCH_LABELS_MAX = 30,       /* maximum labels per stream */
    BATCH_LABELS_BYTES_MAX = 8 * 1024,
    /* Limit (count): The labels of a metric series, apart from its name. */
    BATCH_SERIES_LABELS_MAX = 256,
    /* Limit (bytes): The names and values of all labels of a metric series. */
    BATCH_SERIES_LABELS_BYTES_MAX = 32 * 1024,
    BATCH_METADATA_MAX = 128, /* maximum metadata entries per line */
    BATCH_METADATA_BYTES_MAX = 64 * 1024
};

struct batch_id {
    uint8_t bytes[BATCH_ID_BYTES];
};

struct log_entry {
    int64_t time; /* Unix time in ns, not negative */
    struct bytes text;
    struct bytes metadata; /* label set, encoded as in labels.h */
};

/* ---- writing --------------------------------------------------------------------------------- */

/* Builds a batch. Lines that exceed a limit are skipped and counted, and the other lines are kept,
 * because a sender discards a rejected batch together with its valid lines. A label list with too
 * many entries is rejected without being read. */
struct batch_writer {
    struct buf *to;
    enum err err;        /* ERR_TOO_LARGE once the buffer is full; later calls then do nothing */
    uint32_t lines;      /* number of accepted lines */
    uint32_t histograms; /* number of accepted native histograms, if the decoder counts them */
    uint32_t refused;    /* number of rejected lines */
    /* Reason why the first rejected line was rejected. If no line was rejected, this may hold
     * advice for the sender. */
    struct err_note why;
    char rejected_service[BATCH_SERVICE_SHOWN_MAX + 1]; /* of that line; empty if unknown */
    /* true if the cluster's feature level allows the binary form of samples (sample.h) */
    bool has_binary_samples;
    /* true if the cluster's feature level allows any UTF-8 name for the labels of a series */
    bool has_utf8_names;
    /* True if the samples go to the metric store. Otherwise a series has the lower limits of a
     * stream, and neither native histograms nor sources (sample_source.h). */
    bool has_large_series;
    /* true if the cluster's feature level allows the resources of spans (span.h) */
    bool has_span_resources;
    /* The fields below are private to the writer. */
    size_t stream_at; /* offset of the open stream in `to`; `lines_at` is the offset of its lines */
    size_t lines_at;
    bool is_open;
    struct err_note stream_why; /* why the labels were rejected, while no stream is open */
};

void batch_writer_init(struct batch_writer *writer, struct buf *to);
/* Starts a stream with these labels; the following lines belong to that stream. Label names are
 * sanitized, and names that begin with two underscores are rejected. If LABEL_SERVICE is missing,
 * it is derived from common alternatives such as "service" or "app". May modify `labels`. */
void batch_begin_stream(struct batch_writer *writer, struct label *labels, size_t count);
/* Starts a stream like batch_begin_stream, but uses the labels unchanged. Intended for rewriting an
 * existing batch. The labels include LABEL_METRIC or LABEL_SERVICE, which does not
 * count against BATCH_LABELS_MAX. */
void batch_begin_stream_unsanitized(struct batch_writer *writer, struct label *labels,
                                    size_t count);
/* Starts the stream of a metric series. Changing a label could merge two series, so the samples are
 * rejected if LABEL_METRIC is missing, or if a name is invalid or occurs twice. May modify
 * `labels`. At most BATCH_SERIES_LABELS_MAX + 1 labels are read. */
void batch_begin_series(struct batch_writer *writer, struct label *labels, size_t count);
/* Starts a stream with the encoded labels of a stream in another batch, without checking them. */
void batch_begin_encoded_stream(struct batch_writer *writer, struct bytes labels);
/* Appends a line to the current stream. Metadata names are sanitized. `metadata` is not
 * modified. */
void batch_add_line(struct batch_writer *writer, int64_t time, struct bytes text,
                    struct label *metadata, size_t count);
/* Like batch_add_line, but returns false, and counts nothing, if the line's size or time is out of
 * range. */
bool batch_add_line_if_it_fits(struct batch_writer *writer, int64_t time, struct bytes text,
                               struct label *metadata, size_t count);
/* Appends a line with the metadata BATCH_TRUNCATED. The text and the longest values are cut between
 * two UTF-8 characters, and the last metadata entries are left out, as far as the limits require.
 * At most BATCH_METADATA_MAX entries are read. */
void batch_add_truncated_line(struct batch_writer *writer, int64_t time, struct bytes text,
                              const struct label *metadata, size_t count);
/* Appends a log line from a sender: unchanged if it fits, and otherwise truncated. */
void batch_add_line_or_truncate(struct batch_writer *writer, int64_t time, struct bytes text,
                                struct label *metadata, size_t count);
/* Appends a metric sample to the current stream. Without `has_binary_samples`, the value is written
 * as decimal text, and a staleness marker is skipped. */
void batch_add_sample(struct batch_writer *writer, int64_t time, double value);
/* Counts lines that the caller has rejected for a reason of its own, given in `why`. */
void batch_reject_lines(struct batch_writer *writer, uint32_t lines, const struct err_note *why);
/* Names the service of the lines that are rejected next, unless a line has been rejected already.
 * The default is the service of the current stream. */
void batch_set_rejected_service(struct batch_writer *writer, struct bytes service);
/* Returns the writer's error status. On error, `note` receives a message for the sender. */
ERR_CHECKED enum err batch_writer_error(const struct batch_writer *writer, struct err_note *note);

/* ---- reading --------------------------------------------------------------------------------- */

/* These two iterators remove the next stream or line from the front of their first argument. The
 * results point into the input. They return false at the end, and also on malformed input, in which
 * case the first argument is not empty. */
bool batch_next_stream(struct bytes *batch, struct bytes *ret_labels, struct bytes *ret_lines);
bool batch_next_line(struct bytes *lines, struct log_entry *ret_line);
/* Returns whether the batch has a stream of metric samples. */
bool batch_has_samples(struct bytes batch);

#endif
