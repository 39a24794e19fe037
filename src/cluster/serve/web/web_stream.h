/* Streams JSON responses of any size, generating them in slices as fast as the client reads.
 *
 * A response that is complete within the current event loop iteration's time budget is sent in one
 * piece, with its length. Otherwise the snapshot is held, and the response is started and then
 * continued in later iterations, with at most a few hundred kilobytes in memory. If the client
 * takes longer than a snapshot may be held (two minutes), the connection is closed before the
 * response is complete. */
#ifndef WEB_WEB_STREAM_H
#define WEB_WEB_STREAM_H

#include "web/web_route.h"
#include "web/web_slice.h"
#include "json/json_out.h"

enum {
    WEB_PIECE_BYTES = 64 * 1024
};

/* A streamed JSON response. Allocate it zeroed in the request's arena. */
struct web_stream {
    /* Writes about WEB_PIECE_BYTES of further rows to `out`. Returns ERR_INCOMPLETE if there is
     * more. */
    enum err (*write)(struct web_stream *stream, const struct node_snapshot *snapshot);
    struct json_out out;
    /* write() keeps this true while it has found nothing. During that time the response is not
     * started, and write() may still return ERR_NOT_FOUND. */
    bool empty;
    /* responds after ERR_NOT_FOUND; NULL if the result is never empty */
    void (*missing)(struct web_stream *stream);
    /* The position of write()'s incremental scan, which is set as the mark of the snapshot's
     * transaction. NULL if write() makes no long scan. */
    struct table_mark *mark;

    /* The remaining fields are private. */
    struct web_op op;
    struct web_slice slice;
    struct buf piece; /* unsent output, once the response spans several loop iterations */
    bool begun;
    bool answers; /* the start of the response has been sent */
    const struct http_field *fields;
    size_t field_count;
    bool whole; /* the last piece has been written */
};

/* Makes write()'s scans of `table` incremental (see struct table_mark). If the arena is full, the
 * scans run in one step instead. */
void web_stream_scans(struct web_stream *stream, struct arena *arena, enum table_id table);
/* Starts the response. Call from a node_reading callback, with that callback's snapshot. `fields`
 * are borrowed until the response has started. ERR_OK means that the response has been or will be
 * sent. Otherwise returns the error from write() or ERR_FULL, and the caller must still respond. */
ERR_CHECKED enum err web_stream_start(struct web_stream *stream, const struct web_ask *request,
                                      const struct node_snapshot *snapshot,
                                      const struct http_field *fields, size_t field_count);

#endif
