/* Parses the traceparent header, which identifies the trace that a request belongs to.
 *
 * An invalid value is treated as absent: the receiver starts a new trace, and drops tracestate
 * without parsing it. A valid value is forwarded with the receiver's own parent ID and only the
 * known flags.
 *
 *   00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01
 *   version    trace id                 parent id        flags
 *
 * Source: W3C Trace Context, level 1 (Recommendation of 23 November 2021), sections 3.2 and 4. */
#ifndef HTTP1_HTTP1_TRACE_H
#define HTTP1_HTTP1_TRACE_H

#include "http1/http1_head.h"

/* The first digits of every parent ID that the gateway sends. They show which spans of a service
 * belong to requests that the gateway has counted. */
#define HTTP1_GATEWAY_SPAN_PREFIX "f107"

/* The headers with which probes and scrapes ask a service not to trace them. The span store drops
 * this trace, for services that record it anyway. B3 is the header of Zipkin's libraries. */
#define HTTP1_PROBE_TRACE_ID    "f107f107f107f107f107f107f107f107"
#define HTTP1_PROBE_TRACEPARENT "00-" HTTP1_PROBE_TRACE_ID "-0000000000000001-00"
#define HTTP1_PROBE_B3          HTTP1_PROBE_TRACE_ID "-0000000000000001-0"

enum {
    HTTP1_TRACE_ID_LEN = 32, /* hexadecimal digits */
    HTTP1_TRACE_PARENT_LEN = 16,
    HTTP1_TRACEPARENT_LEN = 55 /* length of a value in version 00, which we write */
};

struct http1_trace {
    struct bytes id;     /* trace ID in lower-case hexadecimal; points into the header value */
    struct bytes parent; /* parent ID in lower-case hexadecimal; points into the header value */
    bool sampled;
};

/* Parses a traceparent value. Returns false and sets nothing if the value is invalid. For versions
 * after 00, only the fields that version 00 defines are read. */
bool http1_trace_parse(struct bytes value, struct http1_trace *ret_trace);
/* Parses the traceparent header of a parsed message head. Returns false if the header is invalid,
 * missing or repeated. */
bool http1_trace_of(const struct http1_head *head, const uint8_t *data,
                    struct http1_trace *ret_trace);

#endif
