/* Defines how a span of a distributed trace is stored as a log line.
 *
 *   stream    LABEL_SPAN="1", LABEL_SERVICE, and a few attributes of the sending process; from
 *   feature
 *             level 4 on also SPAN_RESOURCE and SPAN_RESOURCE_KEYS
 *   time      the start of the span, rounded down to a microsecond
 *   metadata  trace_id, span_id   lower-case hexadecimal, 32 and 16 digits
 *             parent_id           16 digits; absent for a root span
 *             name                the operation; absent if empty
 *             kind                internal, server, client, producer or consumer; or absent
 *             status              ok or error; absent if the sender did not set it
 *             duration_us         a decimal integer
 *   text      a JSON object without white space, whose empty members are omitted:
 *             {"attributes":{KEY:VALUE},"events":[{"time_us":N,"name":"","attributes":{}}],
 *              "links":[{"trace_id":"","span_id":""}],"message":"","scope":""}
 *
 * "message" describes the status, and "scope" names the instrumentation library.
 *
 * SPAN_RESOURCE is a JSON object with the attributes of an OTLP resource. As a label, it is stored
 * once for all spans of a process. SPAN_RESOURCE_KEYS has the object's keys, sanitized like label
 * names, with a comma before and after each. It has few values, so it remains a label that searches
 * can select when ingestion turns SPAN_RESOURCE into metadata.
 *
 * A query sees spans only if its selector requires LABEL_SPAN, as SPAN_MATCHER does. Log senders
 * cannot set that label. A span may be stored twice, and a Zipkin server span may have the ID of
 * its client span. */
#ifndef SPAN_SPAN_H
#define SPAN_SPAN_H

#include "lines/batch.h"

#define SPAN_MATCHER "__span__=\"1\""

#define SPAN_RESOURCE      "__resource__"
#define SPAN_RESOURCE_KEYS "__resource_keys__"

#define SPAN_TRACE_ID  BYTES_LITERAL("trace_id")
#define SPAN_ID        BYTES_LITERAL("span_id")
#define SPAN_PARENT_ID BYTES_LITERAL("parent_id")
#define SPAN_NAME      BYTES_LITERAL("name")
#define SPAN_KIND      BYTES_LITERAL("kind")
#define SPAN_STATUS    BYTES_LITERAL("status")
#define SPAN_DURATION  BYTES_LITERAL("duration_us")

enum {
    SPAN_TRACE_ID_BYTES = 16,
    SPAN_ID_BYTES = 8,
    SPAN_NAME_MAX = 1024 /* longer names are truncated */
};

/* The values of these two enums are those of OTLP. */
enum span_kind {
    SPAN_UNSPECIFIED,
    SPAN_INTERNAL,
    SPAN_SERVER,
    SPAN_CLIENT,
    SPAN_PRODUCER,
    SPAN_CONSUMER,
    SPAN_KINDS
};

enum span_status {
    SPAN_UNSET,
    SPAN_OK,
    SPAN_ERROR,
    SPAN_STATUSES
};

/* A span as a decoder has read it. All bytes are borrowed. */
struct span {
    struct bytes trace_id; /* binary, like the other two IDs */
    struct bytes id;
    struct bytes parent_id; /* empty or all zeros for a root span */
    struct bytes name;
    enum span_kind kind;
    enum span_status status;
    uint64_t start_us; /* Unix time */
    uint64_t duration_us;
    struct bytes text; /* the JSON object described above */
};

/* Starts a stream of spans. `process` has further labels with valid names, fewer than
 * BATCH_LABELS_MAX. An empty `service` becomes BATCH_NO_SERVICE. */
void span_begin_stream(struct batch_writer *writer, struct bytes service,
                       const struct label *process, size_t count);
/* Appends a span to the current stream. A span with an invalid ID or start time is counted as
 * rejected. */
void span_write(struct batch_writer *writer, const struct span *span);

/* The process that has sent spans, if the request names it. An empty text is not set. */
struct span_origin {
    struct bytes instance;
    struct bytes release;
    struct bytes service; /* replaces the name that the application has given itself */
};

/* Sets the labels of `origin` in all streams in a complete batch of spans, which
 * begins at offset `start`. Returns ERR_TOO_LARGE if the batch or a label set becomes too large. */
ERR_CHECKED enum err span_set_origin(struct buf *batch, size_t start,
                                     const struct span_origin *origin);
/* Returns an attribute's key up to its first NUL, which many JSON parsers reject in a key. */
struct bytes span_truncate_key_at_nul(struct bytes key);
/* Formats a binary ID in lower-case hexadecimal. `dest` needs two bytes for each byte of `id`. */
struct bytes span_id_text(struct bytes id, uint8_t *dest);

#endif
