/* Helpers for the handlers of Flotilla's own API: reads that may block, and common responses. */
#ifndef API_API_READ_H
#define API_API_READ_H

#include "api/api.h"
#include "web/web_access.h"
#include "web/web_read.h"
#include "web/web_stream.h"
#include "web/web_write.h"
#include "json/json_out.h"

struct api_read;

/* Writes the JSON response. ERR_NOT_FOUND gives a 404. ERR_INCOMPLETE means that the function must
 * be called again for the rest (see web_stream_scans). `index` is the value of X-Flotilla-Index. */
typedef enum err api_render_fn(struct api_read *read, struct json_out *out,
                               const struct node_snapshot *snapshot, uint64_t index);

/* State of one API read request. Allocated by api_read_new. */
struct api_read {
    struct web_read read; /* must be the first member, because it begins with struct web_op */
    struct web_ask ask;
    struct web_stream stream;
    uint64_t index;
    struct bytes service; /* the service that a catalog read is about; empty for all services */
    bool begun;           /* for use by `render`, to record that it has been called before */
    void *cursor;         /* for use by `render`; allocate it in the request's arena */
    api_render_fn *render;
};

/* Parses the `wait` query parameter, or uses its default. Returns false after sending an error
 * response. */
bool api_read_wait(const struct web_ask *ask, uint64_t *ret_ms);
/* Allocates a read and parses the query parameters `stale`, `index` and `wait`. Returns NULL after
 * sending an error response. */
struct api_read *api_read_new(const struct web_ask *ask);
void api_read_start(struct api_read *read);
/* Allocates and starts a read that needs nothing but a `render` function. */
void api_read_render(const struct web_ask *ask, api_render_fn *render);
/* Renders the response on the edge thread. This is the default `web_read.answer` callback, which a
 * handler may replace. */
void api_read_answer(struct web_read *web_read, const struct node_snapshot *snapshot,
                     uint64_t index);
/* Sends `out` as the response. `index` is sent as X-Flotilla-Index, unless it is 0. */
void api_answer_at(const struct web_ask *ask, const struct json_out *out, uint64_t index);

/* Responds with {"index", "version"}. This is the `web_write.done` callback for changes to the
 * gateway configuration and to shared configuration. */
void api_answer_version(struct web_write *write, const struct node_result *result);

#endif
