/* Defines the limits, methods, header names and rejection reasons of the strict HTTP/1.0 and
 * HTTP/1.1 codec. A "head" is the start line of a message plus its header fields.
 *
 * The gateway's data path, the HTTP server and the HTTP client use this module. Its other headers:
 *   http1_head.h   parses request heads, response heads and trailers into offsets and properties
 *   http1_body.h   decodes body framing into slices of content, in place
 *   http1_hop.h    finds the fields that a proxy must not forward
 *   http1_path.h   normalizes request paths
 *   http1_write.h  writes heads and chunks to a buffer, or as slices for one vectored write
 *
 * Invariants:
 *   1. The module does no I/O, does not allocate, reads no clock and keeps no state outside the
 *      caller's structs.
 *   2. The result of parsing depends only on the bytes, not on how they were split across calls.
 *   3. Every rejection has a reason from one table, with a stable name and a response status.
 *
 * Sources: RFC 9110, RFC 9112, RFC 3986. Checks that are stricter than these come from the
 * gateway's rule table.
 * Deliberately unsupported: obs-fold, bare LF, HTTP/0.9, transfer codings other than chunked. */
#ifndef HTTP1_HTTP1_H
#define HTTP1_HTTP1_H

#include "bytes/bytes.h"
#include "http1/http1_tables.h"

#include <stdbool.h>
#include <stdint.h>

enum http1_method {
    HTTP1_METHOD_OTHER, /* any other token; see http1_head.method_name */
#define X(name, token, safe, idempotent) HTTP1_METHOD_##name,
    HTTP1_METHODS(X)
#undef X
    HTTP1_METHOD_COUNT
};

enum http1_header {
    HTTP1_HEADER_OTHER, /* any name that is not in the list */
#define X(name, text, first, penult, flags) HTTP1_HEADER_##name,
    HTTP1_HEADERS(X)
#undef X
    HTTP1_HEADER_COUNT
};

enum http1_reason {
#define X(name, text, status, sentence) HTTP1_REASON_##name,
    HTTP1_REASONS(X)
#undef X
    HTTP1_REASON_COUNT
};

enum {
    /* Limit (bytes): The first line of an HTTP request or response, with the URL. */
    HTTP1_START_LINE_MAX = 8192, /* without CRLF */
    /* Limit (bytes): All headers of a received HTTP request or response, with cookies. */
    HTTP1_FIELD_BLOCK_MAX = 32768, /* with the empty line after them */
    /* Limit (count): Headers of a received HTTP request or response. */
    HTTP1_FIELD_COUNT_MAX = 200,
    HTTP1_HEAD_MAX = 2 + HTTP1_START_LINE_MAX + 2 + HTTP1_FIELD_BLOCK_MAX,
    /* Limits for message heads that the proxy wrote itself. They exceed the limits above to allow
     * for the fields that the proxy adds. */
    HTTP1_OWN_BLOCK_MAX = 49152,
    HTTP1_OWN_COUNT_MAX = 254,  /* an index is one byte, and HTTP1_NO_FIELD is reserved */
    HTTP1_METHOD_MAX = 32,      /* bytes */
    HTTP1_CHUNK_LINE_MAX = 256, /* bytes, without CRLF */
    HTTP1_CHUNK_EXT_MAX = 4096, /* bytes of chunk extensions in one body */
    /* Limit (bytes): All trailers of an HTTP request or response. */
    HTTP1_TRAILER_BLOCK_MAX = 8192, /* with the empty line after them */
    HTTP1_INTERIM_MAX = 8, /* most 1xx responses that a client accepts before the final one */
};

/* What to do with a request header whose name contains an underscore. Applications behind CGI-like
 * interfaces cannot distinguish X_User from X-User. */
enum http1_underscore_policy {
    HTTP1_UNDERSCORE_DROP, /* omit the field from the parsed head, and only count it */
    HTTP1_UNDERSCORE_REFUSE,
    HTTP1_UNDERSCORE_KEEP,
};

/* Parser limits. Each limit must not exceed the HTTP1_*_MAX constant of the same name, or its
 * HTTP1_OWN_* variant if there is one. The parser's init functions CHECK this. */
struct http1_limits {
    uint64_t body_max_bytes;
    uint16_t start_line_max;
    uint16_t field_block_max;
    uint16_t field_count_max;
    uint16_t chunk_line_max;
    uint16_t chunk_ext_max;
    uint16_t trailer_block_max;
    enum http1_underscore_policy underscore;
};

/* Default limits: the HTTP1_*_MAX constants, no limit on the body size, and header fields with an
 * underscore in their name are dropped. */
extern const struct http1_limits HTTP1_LIMITS_DEFAULT;

/* Returns the stable snake_case name of a rejection reason, as a static string. */
const char *http1_reason_name(enum http1_reason reason);
/* Returns a human-readable description of a rejection reason, as a static string. */
const char *http1_reason_text(enum http1_reason reason);
/* Returns the response status for a request that was rejected for this reason: 400, 413, 414, 417,
 * 431, 501 or 505, or 0 for HTTP1_REASON_NONE. A rejected response results in 502, whatever the
 * reason. */
uint16_t http1_reason_status(enum http1_reason reason);

/* Looks up a method by its exact, case-sensitive name. Returns HTTP1_METHOD_OTHER if it is
 * unknown. */
enum http1_method http1_method_of(struct bytes token);
/* Returns the method's name as a static string, or "" for HTTP1_METHOD_OTHER. */
struct bytes http1_method_token(enum http1_method method);
/* Return whether a method is safe, or idempotent (RFC 9110 sections 9.2.1 and 9.2.2). Both return
 * false for HTTP1_METHOD_OTHER. */
bool http1_method_is_safe(enum http1_method method);
bool http1_method_is_idempotent(enum http1_method method);

/* Looks up a header name, ignoring case. `name` must be a valid token. Returns HTTP1_HEADER_OTHER
 * if the name is not a well-known one. */
enum http1_header http1_header_of(struct bytes name);
/* Returns the header's name as we spell it on output (a static string), or "" for
 * HTTP1_HEADER_OTHER. */
struct bytes http1_header_name(enum http1_header header);

/* Returns the reason phrase of a status code ("Not Found") as a static string, or "" if the code is
 * not registered. */
struct bytes http1_status_phrase(uint16_t status);

/* True if `text` is a token: one or more tchar characters (RFC 9110 section 5.1). */
bool http1_is_token(struct bytes text);
/* True if `text` is a valid field value (RFC 9110 section 5.5): it has no control byte except HTAB
 * and no white space at either end. An empty value is valid. */
bool http1_is_field_value(struct bytes text);

#endif
