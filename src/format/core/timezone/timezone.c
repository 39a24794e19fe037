/* Parses and evaluates the rules of a time zone. Dates must have the form Mm.w.d, the only one that
 * the time zone database uses. */
#include "timezone/timezone.h"

#include "text/text.h"

enum {
    HOUR_S = 3600,
    DAY_S = 24 * HOUR_S,
    OFFSET_HOURS_MAX = 24,
    CHANGE_HOURS_MAX = 167,           /* RFC 8536 section 3.3.1 */
    MEAN_YEAR_S = 365 * DAY_S + 20952 /* 365.2425 days */
};

#define END_MAX_S INT64_C(253402300800) /* the year 10000 */

/* A yearly change of the offset, at local time `time_s` on a weekday such as the last Sunday of
 * March. */
struct dst_transition {
    int64_t month;   /* 1 to 12 */
    int64_t week;    /* 1 to 4, or 5 for the last */
    int64_t weekday; /* 0 is Sunday */
    int64_t time_s;
};

/* A parsed TZ string. Index 0 is standard time and index 1 is daylight saving time. */
struct posix_tz_rule {
    bool has_changes;
    int64_t offset_s[2];
    struct dst_transition end[2];
};

static bool skip_byte_if_equal(struct reader *r, uint8_t byte)
{
    return reader_left(r) > 0 && *r->at == byte && reader_take(r, 1) != NULL;
}

static void fail_reader_unless(struct reader *r, bool condition)
{
    (void)reader_take(r, condition ? 0 : SIZE_MAX);
}

static bool is_at_zone_digit(const struct reader *r)
{
    return reader_left(r) > 0 && text_is_digit(*r->at);
}

static int64_t read_zone_number(struct reader *r, int64_t least, int64_t most)
{
    int64_t number = 0;
    fail_reader_unless(r, is_at_zone_digit(r));
    while (is_at_zone_digit(r) && number <= most) {
        number = number * 10 + (read_u8(r) - '0');
    }
    fail_reader_unless(r, number >= least && number <= most);
    return number;
}

/* Reads [+|-]hh[:mm[:ss]] and returns it in seconds. */
static int64_t read_zone_time(struct reader *r, int64_t hours_max)
{
    const bool is_negative = !skip_byte_if_equal(r, '+') && skip_byte_if_equal(r, '-');
    int64_t time_s = read_zone_number(r, 0, hours_max) * HOUR_S;
    for (int64_t unit_s = 60; unit_s > 0 && skip_byte_if_equal(r, ':'); unit_s /= 60) {
        time_s += read_zone_number(r, 0, 59) * unit_s;
    }
    return is_negative ? -time_s : time_s;
}

/* Skips an abbreviation such as CET or <+0530>. */
static void skip_zone_name(struct reader *r)
{
    const size_t left = reader_left(r);
    if (skip_byte_if_equal(r, '<')) {
        (void)reader_take(r, bytes_find(bytes_of(r->at, reader_left(r)), '>') + 1);
        return;
    }
    while (reader_left(r) > 0 && (*r->at | 0x20) >= 'a' && (*r->at | 0x20) <= 'z') {
        (void)read_u8(r);
    }
    fail_reader_unless(r, reader_left(r) < left);
}

static struct dst_transition read_dst_transition(struct reader *r)
{
    struct dst_transition change;
    fail_reader_unless(r, skip_byte_if_equal(r, ',') && skip_byte_if_equal(r, 'M'));
    change.month = read_zone_number(r, 1, 12);
    fail_reader_unless(r, skip_byte_if_equal(r, '.'));
    change.week = read_zone_number(r, 1, 5);
    fail_reader_unless(r, skip_byte_if_equal(r, '.'));
    change.weekday = read_zone_number(r, 0, 6);
    change.time_s =
        skip_byte_if_equal(r, '/') ? read_zone_time(r, CHANGE_HOURS_MAX) : (int64_t)2 * HOUR_S;
    return change;
}

/* Reads a TZ string, in which offsets count westward. */
static struct posix_tz_rule read_posix_tz_rule(struct reader *r)
{
    struct posix_tz_rule rule = {.has_changes = false};
    skip_zone_name(r);
    rule.offset_s[0] = -read_zone_time(r, OFFSET_HOURS_MAX);
    if (reader_left(r) > 0) {
        skip_zone_name(r);
        const bool has_offset = reader_left(r) > 0 && *r->at != ',';
        rule.has_changes = true;
        rule.offset_s[1] =
            has_offset ? -read_zone_time(r, OFFSET_HOURS_MAX) : rule.offset_s[0] + HOUR_S;
        rule.end[0] = read_dst_transition(r);
        rule.end[1] = read_dst_transition(r);
    }
    fail_reader_unless(r, reader_left(r) == 0);
    return rule;
}

/* Returns the days from 1970-01-01 to the first of a month, where 13 is January of the next year.
 * Source: H. Hinnant, "chrono-Compatible Low-Level Date Algorithms", days_from_civil. */
static int64_t days_to_month_start(int64_t year, int64_t month)
{
    year -= month <= 2;
    return year * 365 + year / 4 - year / 100 + year / 400 + (153 * ((month + 9) % 12) + 2) / 5 -
           719468;
}

/* Returns the local time of a change in the given year, in seconds since 1970. */
static int64_t transition_local_time(const struct dst_transition *change, int64_t year)
{
    const int64_t first = days_to_month_start(year, change->month);
    /* 1970-01-01 was a Thursday. */
    const int64_t ahead = ((change->weekday - first - 4) % 7 + 7) % 7;
    int64_t day = first + ahead + 7 * (change->week - 1);
    day -= day >= days_to_month_start(year, change->month + 1) ? 7 : 0;
    return day * DAY_S + change->time_s;
}

/* The period that contains `time_s` is the one that ends first after it. */
static struct timezone_period period_by_rule(const struct posix_tz_rule *rule, int64_t time_s)
{
    struct timezone_period period = {rule->offset_s[0], INT64_MAX};
    const int64_t about = 1970 + time_s / MEAN_YEAR_S;
    for (int64_t year = about - 1; year <= about + 2 && rule->has_changes; year++) {
        for (size_t i = 0; i < COUNT_OF(rule->end); i++) {
            const int64_t end_s = transition_local_time(&rule->end[i], year) - rule->offset_s[i];
            if (end_s > time_s && end_s < period.end_s) {
                period = (struct timezone_period){rule->offset_s[i], end_s};
            }
        }
    }
    return period;
}

/* Finds the period that contains `time_s`. Returns false if the rules are malformed. */
static bool find_zone_period(struct bytes rules, int64_t time_s, struct timezone_period *ret_period)
{
    struct reader r = reader_of(rules);
    struct timezone_period listed = {0, INT64_MAX};
    while (is_at_zone_digit(&r)) {
        const int64_t end_s = read_zone_number(&r, 0, END_MAX_S);
        fail_reader_unless(&r, skip_byte_if_equal(&r, '='));
        const int64_t offset_s = read_zone_time(&r, OFFSET_HOURS_MAX);
        fail_reader_unless(&r, skip_byte_if_equal(&r, ' '));
        if (end_s > time_s && end_s < listed.end_s) {
            listed = (struct timezone_period){offset_s, end_s};
        }
    }
    const struct posix_tz_rule rule = read_posix_tz_rule(&r);
    if (reader_ok(&r)) {
        *ret_period = listed.end_s < INT64_MAX ? listed : period_by_rule(&rule, time_s);
    }
    return reader_ok(&r);
}

const char *timezone_validation_error(struct bytes rules)
{
    struct timezone_period period;
    return find_zone_period(rules, 0, &period) ? NULL : "the rules of the time zone are malformed";
}

struct timezone_period timezone_period_at(struct bytes rules, int64_t time_s)
{
    struct timezone_period period = {0, INT64_MAX};
    (void)find_zone_period(rules, time_s, &period);
    return period;
}
