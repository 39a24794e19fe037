/* Computes the UTC offset of a time zone from its rules, which are a short text.
 *
 * The rules are extracted once from the time zone database and can then be stored, so that every
 * reader gets the same offsets whichever version of the database it has. They consist of a POSIX TZ
 * string, preceded by any periods that this string does not describe:
 *
 *   CET-1CEST,M3.5.0,M10.5.0/3
 *   1771120800=+01:00:00 1774144800=+00:00:00 <+01>-1
 *
 * "END=OFFSET" gives the offset before END, in seconds since 1970. Empty rules mean UTC.
 *
 * Sources: RFC 8536 (the TZif format) and POSIX.1-2017 section 8.3 (TZ). */
#ifndef TIMEZONE_TIMEZONE_H
#define TIMEZONE_TIMEZONE_H

#include "bytes/bytes.h"

enum {
    TIMEZONE_RULES_MAX = 8192
};

/* A period with a constant offset. */
struct timezone_period {
    int64_t offset_s; /* local time minus UTC */
    int64_t end_s;    /* start of the next period, in seconds since 1970; INT64_MAX for never */
};

/* Returns a static error message if the rules are malformed, or NULL if they are valid. */
const char *timezone_validation_error(struct bytes rules);
/* Returns the period that contains `time_s`. Malformed rules are treated as UTC. */
struct timezone_period timezone_period_at(struct bytes rules, int64_t time_s);
/* Appends the rules of a TZif file, which are exact from 2026 on. Returns ERR_BAD_INPUT if the file
 * is malformed or has leap seconds, or ERR_FULL. */
ERR_CHECKED enum err timezone_rules_of_file(struct bytes file, struct buf *to);

#endif
