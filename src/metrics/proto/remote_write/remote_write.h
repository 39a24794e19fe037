/* Decodes Prometheus remote write 1.0 requests into batches of samples.
 *
 * Source: "Prometheus Remote-Write 1.0 specification". Metadata and exemplars are ignored, and
 * native histograms are rejected. */
#ifndef REMOTE_WRITE_REMOTE_WRITE_H
#define REMOTE_WRITE_REMOTE_WRITE_H

#include "lines/batch.h"

#define REMOTE_WRITE_ONLY_VERSION_1                                                                \
    "only remote write 1.0 is supported: set protobuf_message to prometheus.WriteRequest"

/* Decodes `body`, a decompressed WriteRequest, into the batch. An invalid series is skipped and
 * counted by the writer. Returns ERR_BAD_INPUT if the body is not such a request, and ERR_TOO_LARGE
 * if the batch is full. On error, `note` has the details and the batch must be discarded. */
ERR_CHECKED enum err remote_write_decode(struct bytes body, struct batch_writer *to,
                                         struct err_note *note);

#endif
