/* Decides when a notification may be sent: rate limits, retries and repetitions. The current time
 * is a parameter, in milliseconds of any one clock. */
#ifndef NOTIFY_SCHEDULE_NOTIFY_PACE_H
#define NOTIFY_SCHEDULE_NOTIFY_PACE_H

#include "bytes/bytes.h"

enum {
    NOTIFY_RETRY_FIRST_MS = 1000,
    NOTIFY_RETRY_MAX_MS = 60000,
    NOTIFY_RETRY_AFTER_MAX_MS = 86400000
};

/* A token bucket. Any period of T ms has at most `burst` + T / `interval_ms` requests. */
struct notify_rate {
    uint32_t burst;       /* at least 1 */
    uint32_t interval_ms; /* 0 for no limit */
};

/* The recent requests to one destination. Initialize by zeroing. */
struct notify_pace {
    uint64_t full_ms; /* when the bucket is full again */
    uint64_t held_ms; /* the destination has requested a pause until this time */
};

/* Returns the earliest time of the next request, which may have passed. */
uint64_t notify_pace_next_ms(const struct notify_pace *pace, struct notify_rate rate);
/* Counts a request that starts now. */
void notify_pace_count(struct notify_pace *pace, struct notify_rate rate, uint64_t now_ms);
/* Allows no request before `until_ms`. */
void notify_pace_hold(struct notify_pace *pace, uint64_t until_ms);

/* Returns the delay after `failures` (at least 1) consecutive failures. */
uint64_t notify_retry_delay_ms(uint32_t failures);
/* Returns the delay that a Retry-After header requests (RFC 9110 section 10.2.3), at most
 * NOTIFY_RETRY_AFTER_MAX_MS, or 0 if the header is empty or invalid. A date is compared with the
 * response's Date header, or with `unix_ms` if there is none. */
uint64_t notify_retry_after_ms(struct bytes retry_after, struct bytes date, uint64_t unix_ms);

/* Returns the time of the next repetition for a node that does not know the last notification: the
 * first multiple of `repeat_ms` (above 0) after `since_ms` that is later than `now_ms`. Changes of
 * the sender therefore neither cause repetitions nor postpone them indefinitely. */
uint64_t notify_repeat_ms(uint64_t since_ms, uint64_t repeat_ms, uint64_t now_ms);

#endif
