/* Splits a syslog byte stream into messages and converts each message to a log line.
 *
 * Sources: RFC 5424; RFC 3164, which only describes common practice; RFC 6587 for framing. No
 * message is rejected as malformed: whatever cannot be parsed becomes the line's text.
 * docs/reference/syslog.md describes how a message maps to a log line. */
#ifndef SYSLOGMSG_SYSLOGMSG_H
#define SYSLOGMSG_SYSLOGMSG_H

#include "lines/batch.h"

enum {
    SYSLOGMSG_MAX = 32 * 1024 /* maximum message size in bytes; longer messages are truncated */
};

/* Framing state of one syslog stream. Initialize it to zero. */
struct syslogmsg_framer {
    bool is_truncated; /* the last returned message was truncated */
    /* The fields below are private to the framing code. */
    size_t searched; /* bytes of the next message already searched for a terminator */
    size_t surplus;  /* bytes still to skip of a truncated, length-prefixed message */
    bool seeks_end;  /* skipping to the terminator of a truncated message without a length prefix */
};

/* Removes the next message from `*stream`, the received bytes not yet consumed. The message is not
 * empty and points into the input. Returns false if more data is needed; `*stream` then holds at
 * most SYSLOGMSG_MAX bytes plus a length prefix, or nothing if `has_ended` is set. The result does
 * not depend on how the stream was split into reads. */
bool syslogmsg_next_frame(struct syslogmsg_framer *framer, struct bytes *stream, bool has_ended,
                          struct bytes *ret_message);

/* Arrival time and sender of a message. Used when the message has no host or timestamp of its own,
 * or its timestamp is implausible. */
struct syslogmsg_default_time_and_host {
    int64_t time; /* Unix time in ns */
    struct bytes host;
    int64_t oldest; /* earliest timestamp that the store accepts; Unix time in ns */
    /* Returns local time minus UTC at `time_s` in the time zone `zone`, for timestamps that name no
     * zone. NULL if the senders' zone is unknown. */
    int64_t (*offset_s)(struct bytes zone, int64_t time_s);
    struct bytes zone;
    bool is_truncated; /* the message has been cut to SYSLOGMSG_MAX bytes */
};

/* Converts a message of up to SYSLOGMSG_MAX bytes to one log line in the batch. The line is always
 * within the batch writer's limits. */
void syslogmsg_parse_into_batch(struct bytes message,
                                const struct syslogmsg_default_time_and_host *arrival,
                                struct batch_writer *to);

#endif
