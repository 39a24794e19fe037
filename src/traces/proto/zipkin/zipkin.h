/* Decodes lists of spans in Zipkin's JSON format, version 2, into batches.
 *
 * Source: zipkin2-api.yaml of the Zipkin project. docs/reference/otlp.md describes how the fields
 * are stored. */
#ifndef ZIPKIN_ZIPKIN_H
#define ZIPKIN_ZIPKIN_H

#include "lines/batch.h"

/* Decodes `body`, a decompressed JSON array, into the batch. A span without a timestamp starts at
 * `now_ns`. An invalid span is counted as rejected. Returns ERR_BAD_INPUT if the body is not a JSON
 * array, and ERR_TOO_LARGE if the batch is full. On error, `note` has the details and the batch
 * must be discarded. */
ERR_CHECKED enum err zipkin_read(struct bytes body, int64_t now_ns, struct batch_writer *to,
                                 struct err_note *note);

#endif
