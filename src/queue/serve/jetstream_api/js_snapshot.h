/* Declares the backup and restore of one stream over NATS, as the `nats` command uses them (ADR
 * 0127).
 *
 * nats_archive.h describes the archive. */
#ifndef JETSTREAM_API_JS_SNAPSHOT_H
#define JETSTREAM_API_JS_SNAPSHOT_H

#include "consumer/consumer.h"
#include "jetstream_runtime/js_edge.h"
#include "stream/stream_origin.h"

/* The field of "state.json" that maps each source (js_source_key) to its position. */
#define JS_SOURCE_POSITIONS "flotilla_source_positions"

enum {
    /* Limit (bytes): All consumers in the backup of one stream, with their unacknowledged messages,
     * written as JSON. */
    JS_SNAPSHOT_CONSUMERS_MAX = 64 * 1024 * 1024,
    /* Limit (count): The stream backups in progress on one I/O thread, and separately the
     * restores. */
    JS_SNAPSHOTS_MAX = 8,
    JS_SOURCE_KEY_MAX = STREAM_NAME_MAX + 16
};

void js_on_stream_snapshot(const struct js_request *request);
void js_backups_close(struct js_thread_state *edge);
/* Writes a text that identifies a source among those of a stream, and returns `dest`. */
const char *js_source_key(const struct stream_mirror_or_source *origin,
                          char dest[JS_SOURCE_KEY_MAX]);

void js_on_stream_restore(const struct js_request *request);
void js_restores_close(struct js_thread_state *edge);

/* Writes a consumer's configuration and state as a JSON object. The request must be at its stream's
 * home, with a transaction. */
ERR_CHECKED enum err js_out_saved_consumer(struct json_out *out, const struct js_request *request,
                                           struct bytes name);
/* Reads the field "state" of such an object into a CONSUMER_OP_IMPORT for `stream`, whose last
 * sequence number is `last`. op->saved points into `saved`. Returns ERR_BAD_INPUT, or ERR_FULL if
 * `saved` is too small. */
ERR_CHECKED enum err js_read_saved_consumer_state(const struct js_cached_stream *stream,
                                                  uint64_t last, json_t *state, struct buf *saved,
                                                  struct consumer_op *op);

#endif
