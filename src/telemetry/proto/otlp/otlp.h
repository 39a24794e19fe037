/* Decodes OpenTelemetry (OTLP) export requests into batches, and encodes the responses.
 *
 * Sources: the OTLP specification 1.x ("OTLP/HTTP", "JSON Protobuf Encoding") and its .proto files.
 * docs/reference/otlp.md describes how records and spans are stored. */
#ifndef OTLP_OTLP_H
#define OTLP_OTLP_H

#include "lines/batch.h"

enum otlp_encoding {
    OTLP_PROTOBUF,
    OTLP_JSON
};

enum otlp_signal {
    OTLP_LOGS,
    OTLP_TRACES,
    OTLP_METRICS,
    OTLP_SIGNALS
};

struct otlp_format {
    enum otlp_signal signal;
    enum otlp_encoding encoding;
};

/* Decodes `body`, a decompressed export request, into the batch. Log records without any
 * timestamp get `now_ns`. Malformed records are skipped. Returns ERR_BAD_INPUT if only malformed
 * records were found or the body is not such a request, and ERR_TOO_LARGE if the batch is full. On
 * error, `note` has the details and the batch must be discarded. */
ERR_CHECKED enum err otlp_read(struct otlp_format format, struct bytes body, int64_t now_ns,
                               struct batch_writer *to, struct err_note *note);
/* Appends the body of a 200 response, which reports a partial success if records were rejected.
 * Returns ERR_FULL if `to` is full. */
ERR_CHECKED enum err otlp_write_response(struct otlp_format format, uint32_t refused,
                                         const char *why, struct buf *to);
/* Appends the body of a 4xx or 5xx response, a google.rpc.Status. Returns ERR_FULL if `to` is
 * full. */
ERR_CHECKED enum err otlp_write_status(enum otlp_encoding encoding, unsigned http_status,
                                       const char *message, struct buf *to);

#endif
