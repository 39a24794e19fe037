/* Parses and evaluates cron schedules. Used by the manifest module.
 *
 * Source: POSIX crontab, with the common extensions of crontab(5).
 *
 *   minute 0-59 | hour 0-23 | day 1-31 | month 1-12, jan-dec | weekday 0-7, sun-sat (7: sun)
 *
 * A field is a comma-separated list of items, each a star, N or N-M. An item may be followed by
 * "/STEP"; "N/STEP" runs from N to the field's maximum. If neither the day nor the weekday starts
 * with a star, a date that matches either of them is due. These shortcuts can replace the five
 * fields: @hourly, @daily, @midnight, @weekly, @monthly, @yearly, @annually. */
#ifndef CRON_CRON_H
#define CRON_CRON_H

#include "bytes/bytes.h"
#include "clk/clk.h"

/* Validates a schedule. Returns a static error message if it is malformed or would never be due, or
 * NULL if it is valid. */
const char *cron_validation_error(struct bytes schedule);
/* Returns the first whole minute after `after_ms` at which the schedule is due in UTC, or 0 if the
 * schedule is invalid. */
clk_ms cron_next_run(struct bytes schedule, clk_ms after_ms);
/* Like cron_next_run, but in the local time of a zone with these rules (timezone.h). If the hour
 * field starts with a star, the schedule follows the local clock when the offset changes.
 * Otherwise, as in cron(8), a skipped time is due at the change, and a repeated time is due only
 * once. */
clk_ms cron_next_local_run(struct bytes schedule, struct bytes rules, clk_ms after_ms);

#endif
