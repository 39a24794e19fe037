/* Caches JSON response bodies, so that identical requests against the same state share one
 * rendering.
 *
 * Each edge thread has its own cache. The first request builds the body, in slices. Requests that
 * arrive meanwhile wait for it, and later requests find it in the cache. The body is sent directly
 * from the cache.
 *
 *   request --> cached? --yes---------------------------------------+--> sent
 *                 | no                                              |
 *                 +--> written --> sorted --> compressed --> cached +
 *
 * Requests are identical if they agree in path, in all parameters except `index` and `wait`, in
 * whether they accept gzip, and in what the caller may see. The state is identified by a number
 * that the frontend supplies.
 *
 * Invariants:
 *   1. A body has at most WEB_BODY_MAX bytes. All cached bodies total at most WEB_CACHE_BYTES_MAX,
 *      or four times that including the bodies being built or sent. Beyond these limits the
 *      frontend gets an error and streams its response instead.
 *   2. A body that has not been requested for half a minute is evicted. */
#ifndef WEB_WEB_SHARED_H
#define WEB_WEB_SHARED_H

#include "web/web_route.h"
#include "web/web_slice.h"
#include "json/json_out.h"

enum {
    WEB_BODY_MAX = 16 * 1024 * 1024,
    WEB_CACHE_BYTES_MAX = 16 * 1024 * 1024,
    WEB_SHARED_FIELDS_MAX = 12
};

struct web_cached_body;

/* One request's use of a shared response body. Allocate it zeroed in the request's arena. */
struct web_shared {
    uint64_t state;      /* version of the data; a cached body is valid while this is unchanged */
    bool is_fleeting;    /* do not cache the body; only concurrent requests share it */
    enum table_id scans; /* table that write() scans incrementally (struct table_mark); 0 if none */
    /* Writes the next part of the body. Returns ERR_INCOMPLETE if there is more. */
    enum err (*write)(struct web_shared *shared, const struct node_snapshot *snapshot,
                      struct json_out *out);
    /* Called if the body cannot be built; the callback must respond to the request. `err` is the
     * error from write(), for this request or the one that was building the body, or ERR_TOO_LARGE
     * if a size limit was reached (invariant 1). It is called either outside any read callback, or
     * before web_shared_answer returns. */
    void (*failed)(struct web_shared *shared, enum err err);
    const struct http_field *fields; /* extra headers; borrowed until the response is sent */
    size_t field_count;

    /* The remaining fields are private. */
    struct web_op op;
    struct list link; /* link in the list of requests that wait for the body */
    struct web_cached_body *body;
    struct http_loan loan;
    struct iovec piece;
};

/* Responds with the shared body, building it if necessary, or calls failed(). Either may happen
 * after the call returns. Call from a node_reading callback, with that callback's snapshot. */
void web_shared_answer(struct web_shared *shared, const struct web_ask *request,
                       const struct node_snapshot *snapshot);
/* Sets the sort rank of the array item that was just written; `from` is the buffer length before
 * the item. The finished body lists its items in order of rank. Call from write() after each item,
 * and only if the body is a single array. Can fail with ERR_TOO_LARGE. */
ERR_CHECKED enum err web_shared_add_sortable_item(struct web_shared *shared, size_t from,
                                                  double rank);
/* Adds a header to every response that uses this body. Call from write(). The strings of `field`
 * must stay valid forever. */
void web_shared_remark(struct web_shared *shared, struct http_field field);

/* Initializes the cache of shared bodies. Private to the web module. */
void web_bodies_open(struct web *web);
/* Frees the cache of shared bodies. Call when no operation is left. */
void web_bodies_close(struct web *web);

#endif
