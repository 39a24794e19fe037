/* Decodes Prometheus remote write requests into batches of samples.
 *
 * Sources: the Prometheus Remote-Write specifications 1.0 and 2.0. The two versions use different
 * field numbers, so the body shows its version. Metadata, exemplars and start times are ignored. */
#ifndef REMOTE_WRITE_REMOTE_WRITE_H
#define REMOTE_WRITE_REMOTE_WRITE_H

#include "lines/batch.h"

/* Decodes `body`, a decompressed request, into the batch. An invalid series is skipped and
 * counted by the writer. Returns ERR_BAD_INPUT if the body is not such a request, and ERR_TOO_LARGE
 * if the batch is full. On error, `note` has the details and the batch must be discarded. */
ERR_CHECKED enum err remote_write_decode(struct bytes body, struct batch_writer *to,
                                         struct err_note *note);

#endif
