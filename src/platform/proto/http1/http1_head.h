/* Parses request heads, response heads and trailers in place, into offsets and derived properties.
 * A "head" is the start line plus the header fields.
 *
 * The caller keeps the bytes of the head contiguous, starting at its first byte, and calls
 * http1_head_parse again whenever more have arrived. No byte is scanned twice. The buffer may move
 * between calls, because a parsed head stores offsets from its first byte.
 *
 *   init_request / init_response / init_trailers
 *     --> parse: ERR_INCOMPLETE ... --> ERR_OK | ERR_BAD_INPUT
 *
 * Invariants:
 *   1. The result depends only on the bytes, not on how they were split across calls.
 *   2. After ERR_OK, the head is head_len bytes long, every span is inside these bytes, and the
 *      body framing is decided (exactly one of the four framings, independent of the method).
 *   3. fields[] is in the order received. first[] and `next` link the fields that have the same
 *      well-known name.
 *
 * Source: RFC 9112 sections 2 to 6 and 9, RFC 9110 sections 5, 7 and 10.1.1. */
#ifndef HTTP1_HTTP1_HEAD_H
#define HTTP1_HTTP1_HEAD_H

#include "http1/http1.h"

enum {
    HTTP1_NO_FIELD = 0xff
};

/* A byte range in a message head. `offset` counts from the head's first byte. 16 bits are enough
 * for the longest head. */
struct http1_span {
    uint16_t offset;
    uint16_t len;
};

struct http1_field {
    struct http1_span name;
    struct http1_span value; /* without white space at its ends */
    /* bytes of white space before the colon; allowed only in responses, and never forwarded */
    uint16_t gap;
    uint16_t end; /* offset just after the line's CRLF; the line begins at name.offset */
    uint8_t id;   /* enum http1_header */
    uint8_t next; /* index of the next field with the same well-known name, or HTTP1_NO_FIELD */
};

enum http1_kind {
    HTTP1_REQUEST,
    HTTP1_RESPONSE,
    HTTP1_TRAILERS
};

/* How the body is delimited, RFC 9112 section 6.3. */
enum http1_framing {
    HTTP1_FRAMING_NONE,    /* no body */
    HTTP1_FRAMING_LENGTH,  /* content_length bytes; may be 0 */
    HTTP1_FRAMING_CHUNKED, /* transfer coding chunked */
    HTTP1_FRAMING_CLOSE,   /* until the connection is closed; responses only */
};

/* The form of a request target (RFC 9112 section 3.2). */
enum http1_target_form {
    HTTP1_TARGET_ORIGIN, /* /path?query */
    /* http://authority/path?query; the authority overrides the Host header */
    HTTP1_TARGET_ABSOLUTE,
    HTTP1_TARGET_AUTHORITY, /* host:port, CONNECT only */
    HTTP1_TARGET_ASTERISK,  /* "*", for OPTIONS only; http://authority means the same there */
};

enum http1_upgrade {
    HTTP1_UPGRADE_NONE,
    HTTP1_UPGRADE_WEBSOCKET, /* exactly "websocket" */
    HTTP1_UPGRADE_OTHER,     /* any other protocol, including h2c; never accepted or forwarded */
};

/* The properties of a request that are needed to parse its response. */
struct http1_asked {
    bool head;    /* method HEAD: the response has no body */
    bool connect; /* method CONNECT: a 2xx switches to a tunnel */
    bool upgrade; /* the request asked for an upgrade: 101 is allowed */
};

/* Parser state and result for one message head (start line and header fields). It is about 3 KiB,
 * but only the parts in use are touched. Read-only for callers after initialization. */
struct http1_head {
    const struct http1_limits *limits; /* borrowed, must outlive the head's parsing */

    /* Scanner state. */
    uint16_t scanned;     /* bytes scanned so far */
    uint16_t line_start;  /* where the current line begins */
    uint16_t block_start; /* where the field lines begin */
    uint8_t state;
    uint8_t kind; /* enum http1_kind */
    struct http1_asked asked;

    /* Result of parsing. */
    uint8_t reason; /* enum http1_reason; NONE unless ERR_BAD_INPUT was returned */

    /* Start line. */
    uint8_t minor_version;         /* 1 or 0: HTTP/1.1 or HTTP/1.0 */
    uint8_t method;                /* enum http1_method */
    uint8_t target_form;           /* enum http1_target_form */
    struct http1_span method_name; /* the token as sent */
    struct http1_span target;      /* the whole request target as sent */
    /* the target up to '?'; empty means "/" (absolute form without a path) */
    struct http1_span path;
    struct http1_span query; /* after '?'; see has_query */
    /* the target's host and port, without the scheme; absolute and authority form only */
    struct http1_span authority;
    uint16_t status; /* responses: 100..999 */
    struct http1_span phrase;

    /* Properties derived from the start line and the header fields. */
    uint16_t head_len; /* bytes of the head, empty line included */
    bool has_query;
    bool keep_alive;      /* the connection may serve another message after this one */
    bool expect_continue; /* the client waits for 100 (Continue) before it sends the body */
    bool te_trailers;     /* the client accepts trailers ("TE: trailers") */
    bool interim;         /* a 1xx status other than 101; the final response follows */
    /* a requested 101, or a 2xx response to CONNECT; the bytes after the head are not HTTP */
    bool tunnel;
    uint8_t framing; /* enum http1_framing */
    /* enum http1_upgrade: the protocol requested (in a request) or accepted (in a 101) */
    uint8_t upgrade;
    /* body length for HTTP1_FRAMING_LENGTH; the announced length for HEAD and 304; otherwise 0 */
    uint64_t content_length;
    /* host and port as sent, from the target or else the Host header; empty only in HTTP/1.0 */
    struct http1_span host;
    /* `host` without the port and a trailing dot; IPv6 keeps its brackets */
    struct http1_span host_name;
    uint16_t port; /* 0 when none was given */

    /* Fields. */
    uint16_t field_count;
    /* number of omitted fields: names with an underscore, and fields forbidden in trailers */
    uint16_t dropped_count;
    /* index of the first field with each well-known name, or HTTP1_NO_FIELD */
    uint8_t first[HTTP1_HEADER_COUNT];
    /* index of the last field with each name; valid only if first[] has an index for the name */
    uint8_t last[HTTP1_HEADER_COUNT];
    struct http1_field fields[HTTP1_OWN_COUNT_MAX];
};

/* Prepare `head` to parse a request or a response. `limits` must stay valid until parsing has
 * finished; HTTP1_LIMITS_DEFAULT always does. */
void http1_head_init_request(struct http1_head *head, const struct http1_limits *limits);
void http1_head_init_response(struct http1_head *head, const struct http1_limits *limits,
                              struct http1_asked asked);
/* Prepares `head` to parse a trailer section (see http1_body_keep_trailers). Fields that are
 * forbidden in trailers are omitted. */
void http1_head_init_trailers(struct http1_head *head, const struct http1_limits *limits);

/* Parses a message head incrementally. `data` points to the head's first byte, and `len` bytes are
 * available so far. Bytes after the head are ignored. A request may be preceded by one empty line
 * (RFC 9112 section 2.2).
 *
 * Returns ERR_OK if the head is complete (its size is head_len), ERR_INCOMPLETE if more bytes are
 * needed, or ERR_BAD_INPUT if it is rejected (the cause is in head->reason). ERR_OK and
 * ERR_BAD_INPUT are final: initialize `head` again before the next message. */
ERR_CHECKED enum err http1_head_parse(struct http1_head *head, const uint8_t *data, size_t len);

static inline struct bytes http1_span_bytes(struct http1_span span, const uint8_t *data)
{
    return (struct bytes){data + span.offset, span.len};
}

static inline bool http1_head_has(const struct http1_head *head, enum http1_header id)
{
    return head->first[id] != HTTP1_NO_FIELD;
}

/* Returns the first field with the well-known name `id`, or NULL if there is none. Follow the
 * field's `next` index for further fields with that name. */
static inline const struct http1_field *http1_head_field(const struct http1_head *head,
                                                         enum http1_header id)
{
    return head->first[id] == HTTP1_NO_FIELD ? NULL : &head->fields[head->first[id]];
}

/* Returns the value of the first field with the well-known name `id`, or {NULL, 0} if there is
 * none. The result points into `data`. */
static inline struct bytes http1_head_value(const struct http1_head *head, const uint8_t *data,
                                            enum http1_header id)
{
    const struct http1_field *field = http1_head_field(head, id);
    return field ? http1_span_bytes(field->value, data) : (struct bytes){NULL, 0};
}

/* Returns the value of the first field called `name` (any token, ignoring case), or {NULL, 0} if
 * there is none. Searches all fields linearly. The result points into `data`. */
struct bytes http1_head_find(const struct http1_head *head, const uint8_t *data, struct bytes name);
/* True if the request's Accept-Encoding lists gzip (RFC 9110 section 12.5.3). */
bool http1_takes_gzip(const struct http1_head *head, const uint8_t *data);

/* True if any field with the name `id` has `token` in its comma-separated list, ignoring case. */
bool http1_head_lists(const struct http1_head *head, const uint8_t *data, enum http1_header id,
                      struct bytes token);

#endif
