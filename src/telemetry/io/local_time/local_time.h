/* Reads this machine's clock and time zone database, for queries and for syslog. */
#ifndef LOCAL_TIME_LOCAL_TIME_H
#define LOCAL_TIME_LOCAL_TIME_H

#include "logql_promql_parser/ql_parser.h"

extern const struct ql_clock_and_zone_provider LOCAL_TIME_HOST;

/* Appends the rules (timezone/timezone.h) of the time zone with this IANA name. Blocks while it
 * reads one small file. Fails if the zone is unknown. */
ERR_CHECKED enum err local_time_load_zone(struct bytes name, struct buf *to);

#endif
