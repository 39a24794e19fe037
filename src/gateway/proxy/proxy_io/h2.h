/* Declares what HTTP/2 connections to clients and to instances share: their memory, the options of
 * their nghttp2 sessions, and the conversion of HTTP/1 fields and trailers. */
#ifndef PROXY_IO_H2_H
#define PROXY_IO_H2_H

#include "http1/http1_head.h"
#include "mem/mem.h"
#include "proxy_io/hold.h"

#include <nghttp2/nghttp2.h>

struct gateway_edge;

enum {
    GW_H2_PSEUDO_MAX = 4,
    GW_H2_USUAL_FIELDS = 128
};

/* The fields of a head or trailer section that the gateway has written. */
struct gw_h2_fields {
    size_t count; /* of `pairs` */
    size_t len;   /* bytes of the lines, with the empty line */
    struct bytes host;
    enum http1_framing framing; /* HTTP1_FRAMING_NONE if no field gives it */
    uint64_t content_length;
    nghttp2_nv *pairs; /* `usual`, or an allocation if that is too small */
    nghttp2_nv usual[GW_H2_USUAL_FIELDS];
};

void gw_h2_init(struct gateway_edge *edge);
void gw_h2_done(struct gateway_edge *edge);
/* Allocates zeroed memory from the edge thread's free lists. Release it with gw_h2_free. */
void *gw_h2_alloc(struct gateway_edge *edge, size_t size);
void gw_h2_free(struct gateway_edge *edge, void *memory);

/* Creates a session whose flow-control windows the caller opens. Frees `callbacks`, and passes
 * `self` to each of them. */
nghttp2_session *gw_h2_session_new(struct gateway_edge *edge, bool is_server,
                                   nghttp2_session_callbacks *callbacks, void *self);

static inline nghttp2_nv gw_h2_header_pair(struct bytes name, struct bytes value)
{
    /* The casts are safe: nghttp2 copies the name and value, although its struct members are not
     * const. */
    return (nghttp2_nv){.name = (uint8_t *)(uintptr_t)name.data,
                        .value = (uint8_t *)(uintptr_t)value.data,
                        .namelen = name.len,
                        .valuelen = value.len};
}

/* Converts the HTTP/1 field lines at the start of `lines`. The gateway has written them from parsed
 * input, so they are not validated again. The first `pseudo_count` pairs are left for the caller.
 * Leaves out Host and the fields that exist only in HTTP/1 (RFC 9113 section 8.2.2). Returns false
 * if the empty line is missing. After a success, call gw_h2_fields_done. */
bool gw_h2_read_fields(struct bytes lines, size_t pseudo_count, struct gw_h2_fields *fields);

static inline void gw_h2_fields_done(struct gw_h2_fields *fields)
{
    if (fields->pairs != fields->usual) {
        mem_free(fields->pairs);
    }
}

/* Appends a field to `to` as an HTTP/1 line, within the memory budget as gw_hold_reserve. */
ERR_CHECKED enum err gw_h2_write_field(struct gateway_edge *edge, struct buf *to, struct bytes name,
                                       struct bytes value, enum gw_hold_use if_large);

/* True if `section` is a complete HTTP/1 trailer section, with the empty line at its end. */
bool gw_h2_trailers_complete(struct bytes section);
/* Ends a stream's body; call from its data source. Submits the fields of the complete trailer
 * `section`, if it has any, and sets `*flags`. Returns false if submitting fails. */
bool gw_h2_end_body(nghttp2_session *session, int32_t id, struct bytes section, uint32_t *flags);

#endif
