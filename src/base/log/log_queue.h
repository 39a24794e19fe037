/* Lets a thread log without depending on the log's destination, which may be a file on a stalled
 * disk or a pipe that is not being read.
 *
 * Such a thread passes its lines to a writer thread, which starts with the first line. It waits for
 * each line for at most LOG_QUEUE_WAIT_MS, so that lines stay in order with those of other threads
 * while the destination works. After one such timeout, no thread waits until the queue is empty
 * again. Lines that do not fit in the queue are dropped, and an event reports their number. */
#ifndef LOG_LOG_QUEUE_H
#define LOG_LOG_QUEUE_H

#include "bytes/bytes.h"

enum {
    LOG_QUEUE_WAIT_MS = 250,
    LOG_QUEUE_BYTES = 256 * 1024
};

/* Makes the calling thread's future lines go through the queue. */
void log_queue_use(void);
/* For log.c: writes one line to `fd`, through the queue if the calling thread uses it. */
void log_queue_write(int fd, struct bytes line);

#endif
