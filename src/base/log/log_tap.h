/* Lets readers inside this process subscribe to Flotilla's own log. Such a subscription is called a
 * tap.
 *
 * While a tap is open, lines at or above its level are formatted even if the log file's level
 * excludes them, and the last LOG_TAP_LINES lines are kept. Logging never waits for a reader. All
 * functions may be called from any thread. */
#ifndef LOG_LOG_TAP_H
#define LOG_LOG_TAP_H

#include "log/log.h"

enum {
    LOG_TAP_LINES = 512,
    LOG_TAPS_MAX = 16
};

struct log_subscription {
    enum log_level least;
    uint64_t next;   /* sequence number of the next line to read */
    uint64_t missed; /* number of lines overwritten before they were read; the reader resets it */
};

/* Opens a tap that receives the lines of level `least` or higher that are logged from now on.
 * Returns ERR_FULL if LOG_TAPS_MAX taps are already open. */
ERR_CHECKED enum err log_tap_open(struct log_subscription *tap, enum log_level least);
void log_tap_close(struct log_subscription *tap);
/* Copies the tap's next line, including its line feed, into `dest` and returns it. Returns an empty
 * slice if no line is available. */
struct bytes log_tap_read_line(struct log_subscription *tap, char dest[LOG_LINE_MAX]);

/* Sets a callback that receives each line written to the log file, including its line feed. The
 * callback runs on the logging thread with a lock held, so it must not log. Pass NULL to remove the
 * callback; no call to it is in progress once log_set_line_callback returns. */
void log_set_line_callback(void (*follower)(void *self, struct bytes line), void *self);

/* Internal functions through which log.c passes lines to the log_set_line_callback callback and to
 * the taps. */
void log_tell_follower(struct bytes line);
bool log_tap_wants(enum log_level level);
void log_tap_give(enum log_level level, struct bytes line);

#endif
