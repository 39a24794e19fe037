/* Reads the response to an HTTP check, and accepts at least what Go's HTTP client accepts.
 *
 * The parser of the http1 module is strict, because a proxy must not be ambiguous. A check needs
 * only the status, so this reader ignores every header that it does not use, whatever its syntax. A
 * malformed or incomplete body does not invalidate the response, as in Consul.
 *
 * Source: ReadResponse in Go's net/http; CheckHTTP in Consul's agent/checks. */
#ifndef PROBER_PROBER_RESPONSE_H
#define PROBER_PROBER_RESPONSE_H

#include "http1/http1_body.h"

struct probe_response {
    uint16_t status;
    bool has_head; /* the headers of the final response are complete */
    bool is_done;  /* the rest of the response is not needed */
    struct buf location;
    struct buf body; /* the start of the body; empty if the body is compressed */

    /* Private. */
    bool expects_no_body;
    bool is_compressed;
    bool is_chunked;
    bool has_length;
    uint64_t length;
    size_t received;
    struct buf line; /* the start of the current line of the head */
    struct http1_body decoder;
};

/* Prepares for a response, of which `body_max` bytes are kept. `is_head` is for a HEAD request. */
void probe_response_init(struct probe_response *response, size_t body_max, bool is_head);
void probe_response_done(struct probe_response *response);
/* Reads the next bytes of an HTTP/1 response. Returns ERR_BAD_INPUT if they are not HTTP, and
 * ERR_TOO_LARGE if the headers exceed Go's limit of 10 MiB. */
ERR_CHECKED enum err probe_response_feed(struct probe_response *response, struct bytes data);

/* These three functions take the parts of a response that another decoder has separated. */
void probe_response_add_header(struct probe_response *response, struct bytes name,
                               struct bytes value);
void probe_response_end_head(struct probe_response *response);
void probe_response_add_content(struct probe_response *response, struct bytes content);

#endif
