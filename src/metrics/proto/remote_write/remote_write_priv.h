/* Declarations shared by the files of the remote write decoder. */
#ifndef REMOTE_WRITE_REMOTE_WRITE_PRIV_H
#define REMOTE_WRITE_REMOTE_WRITE_PRIV_H

#include "remote_write/remote_write.h"

/* Appends a Histogram message to the current series, or counts it as rejected. */
void remote_write_read_histogram(struct bytes message, struct batch_writer *to);

#endif
