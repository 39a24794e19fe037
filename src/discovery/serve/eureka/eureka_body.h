/* Assembles a Eureka response body, plain or gzip, from the view's pre-rendered pieces and the few
 * bytes of text between them.
 *
 * Pieces are never copied: the HTTP server sends them directly from their own memory. For gzip (RFC
 * 1952) the pieces are already deflate blocks, the text between them becomes stored blocks, and the
 * checksum is combined from the checksums of these blocks.
 *
 *   new --> text, piece, text, ... --> finish (prepends the front) --> loan --> free */
#ifndef EUREKA_EUREKA_BODY_H
#define EUREKA_EUREKA_BODY_H

#include "eureka/eureka_view.h"
#include "http/http_server.h"

struct eureka_response_body_builder {
    struct writer text;    /* text written here is appended to the body */
    struct http_loan loan; /* its `pieces` and `count` are set by eureka_body_finish */
    /* Memory used by the body, excluding the pieces; set by eureka_body_finish. */
    size_t own_bytes;
    struct list link; /* `link` and `since` are for use by the body's owner */
    clk_ns since;

    /* The remaining fields are private. */
    struct eureka_registry_cache *view;
    bool gzip;
    struct buf texts;
    struct buf parts; /* array of struct body_segment */
    size_t text_from; /* offset in `texts` of the text that is not in a part yet */
    uint32_t crc;
    size_t plain_len;
};

/* Allocates an empty response body. The caller owns it. */
struct eureka_response_body_builder *eureka_body_new(struct eureka_registry_cache *view, bool gzip);
/* Frees the body and releases its pieces. Accepts NULL. */
void eureka_body_free(struct eureka_response_body_builder *body);
/* Appends a piece to the body, which takes over the caller's reference to the piece. A failure is
 * recorded in `body->text`. */
void eureka_body_append_fragment(struct eureka_response_body_builder *body,
                                 struct eureka_rendered_fragment *piece);
/* Completes the body and fills in `body->loan`. `front`, which must be shorter than 64 KiB, is
 * placed before all other content. Returns ERR_FULL if the body is too large. */
ERR_CHECKED enum err eureka_body_finish(struct eureka_response_body_builder *body,
                                        struct bytes front);

#endif
