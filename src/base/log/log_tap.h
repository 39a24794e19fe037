/* Taps: the lines of the log for readers inside of this process.
 *
 * Place: base. While a tap is open, lines of its level are made, also when the file does not want
 * them, and the last LOG_TAP_LINES are kept. Nobody who logs waits for a reader. Any thread. */
#ifndef LOG_LOG_TAP_H
#define LOG_LOG_TAP_H

#include "log/log.h"

enum {
    LOG_TAP_LINES = 512,
    LOG_TAPS_MAX = 16
};

struct log_tap {
    enum log_level least;
    uint64_t next;   /* the number of the line that it gets next */
    uint64_t missed; /* lines that were gone before it came for them; the reader's to reset */
};

/* It gets what is logged from now on. ERR_FULL. */
ERR_CHECKED enum err log_tap_open(struct log_tap *tap, enum log_level least);
void log_tap_close(struct log_tap *tap);
/* The next line, with its line feed, in dest; empty: there is none now. */
struct bytes log_tap_take(struct log_tap *tap, char dest[LOG_LINE_MAX]);

/* One who gets each line that the file gets, with its line feed, on the thread that logs and under
 * a lock: it must not log. NULL: nobody, and the last call has returned. */
void log_follow(void (*follower)(void *self, struct bytes line), void *self);

/* For log.c. */
void log_tell_follower(struct bytes line);
bool log_tap_wants(enum log_level level);
void log_tap_give(enum log_level level, struct bytes line);

#endif
