/* Points in time, and lengths of it, as text.
 *
 * Place: base. Own arithmetic instead of gmtime_r, which takes a lock in the C library: access logs
 * stamp every request on every thread. Source: the Gregorian rules of RFC 3339 appendix C, with
 * years counted from March, so that the leap day is a year's last day. */
#include "text/text.h"

#include <inttypes.h>
#include <stdio.h>

#define UTC_LAST_MS UINT64_C(253402300799999) /* 9999-12-31T23:59:59.999Z */

enum {
    MS_PER_S = 1000,
    S_PER_MINUTE = 60,
    MINUTES_PER_HOUR = 60,
    DAYS_PER_ERA = 146097, /* 400 Gregorian years */
    DAYS_PER_CENTURY = 36524,
    DAYS_PER_4_YEARS = 1461,
    DAYS_TO_1970 = 719468 /* from 0000-03-01 to 1970-01-01 */
};

struct utc_date {
    unsigned year;
    unsigned month; /* 1..12 */
    unsigned day;   /* 1..31 */
};

static struct utc_date date_of(unsigned days_since_1970)
{
    unsigned days = days_since_1970 + DAYS_TO_1970;
    unsigned era = days / DAYS_PER_ERA;
    days %= DAYS_PER_ERA;
    /* A century lacks a leap day and a four-year span has one, but for the last of each. */
    unsigned century = days / DAYS_PER_CENTURY < 3 ? days / DAYS_PER_CENTURY : 3;
    days -= century * DAYS_PER_CENTURY;
    unsigned span = days / DAYS_PER_4_YEARS;
    days %= DAYS_PER_4_YEARS;
    unsigned year = days / 365 < 3 ? days / 365 : 3;
    days -= year * 365;
    /* From March on, five months have 153 days: 31 30 31 30 31. */
    unsigned month = (5 * days + 2) / 153;
    struct utc_date date = {
        .year = era * 400 + century * 100 + span * 4 + year + (month >= 10),
        .month = month < 10 ? month + 3 : month - 9,
        .day = days - (153 * month + 2) / 5 + 1,
    };
    return date;
}

static void put_digits(char *dest, unsigned value, unsigned count)
{
    while (count > 0) {
        dest[--count] = (char)('0' + value % 10);
        value /= 10;
    }
}

void text_utc(uint64_t unix_ms, char dest[25])
{
    uint64_t ms = unix_ms < UTC_LAST_MS ? unix_ms : UTC_LAST_MS;
    struct utc_date date = date_of((unsigned)(ms / 86400000));
    unsigned in_day = (unsigned)(ms % 86400000);
    memcpy(dest, "0000-00-00T00:00:00.000Z", 25);
    put_digits(dest, date.year, 4);
    put_digits(dest + 5, date.month, 2);
    put_digits(dest + 8, date.day, 2);
    put_digits(dest + 11, in_day / 3600000, 2);
    put_digits(dest + 14, in_day / 60000 % 60, 2);
    put_digits(dest + 17, in_day / 1000 % 60, 2);
    put_digits(dest + 20, in_day % 1000, 3);
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Whether the text begins in this form, in which 0 stands for any digit. */
static bool has_form(struct bytes text, const char *form)
{
    for (size_t i = 0; form[i] != '\0'; i++) {
        uint8_t c = i < text.len ? text.data[i] : 0;
        if (form[i] == '0' ? c < '0' || c > '9' : c != (uint8_t)form[i]) {
            return false;
        }
    }
    return true;
}

static unsigned digits_at(struct bytes text, size_t at, size_t count)
{
    unsigned value = 0;
    for (size_t i = at; i < at + count; i++) {
        value = value * 10 + (unsigned)(text.data[i] - '0');
    }
    return value;
}

/* False: there is no such day from 1970 on. */
static bool days_of(struct utc_date date, unsigned *ret_days)
{
    if (date.year < 1970 || date.month < 1 || date.month > 12 || date.day < 1) {
        return false;
    }
    unsigned year = date.year - (date.month <= 2);
    unsigned month = (date.month + 9) % 12;
    *ret_days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + date.day -
                1 - DAYS_TO_1970;
    return date_of(*ret_days).day == date.day; /* not the 30th of February */
}

/* Minutes that the zone is ahead of UTC. */
static bool read_zone(struct bytes text, int64_t *ret_minutes)
{
    *ret_minutes = 0;
    if (text.len != 6 || !(has_form(text, "+00:00") || has_form(text, "-00:00"))) {
        return bytes_eq_str(text, "Z");
    }
    int64_t minutes = digits_at(text, 1, 2) * 60 + digits_at(text, 4, 2);
    *ret_minutes = text.data[0] == '-' ? -minutes : minutes;
    return digits_at(text, 1, 2) < 24 && digits_at(text, 4, 2) < 60;
}

static enum err read_utc(struct bytes text, uint64_t *ret_unix_s, uint64_t *ret_ns)
{
    static const char form[] = "0000-00-00T00:00:00";
    if (!has_form(text, form)) {
        return ERR_BAD_INPUT;
    }
    struct utc_date date = {digits_at(text, 0, 4), digits_at(text, 5, 2), digits_at(text, 8, 2)};
    int64_t hour = digits_at(text, 11, 2);
    int64_t minute = digits_at(text, 14, 2);
    int64_t second = digits_at(text, 17, 2);
    struct bytes rest = bytes_from(text, sizeof(form) - 1);
    unsigned ns = 0;
    if (has_form(rest, ".0")) {
        rest = bytes_from(rest, 1);
        for (unsigned unit = 100000000; has_form(rest, "0");
             unit /= 10, rest = bytes_from(rest, 1)) {
            ns += unit * digits_at(rest, 0, 1);
        }
    }
    unsigned days = 0;
    int64_t ahead = 0;
    if (!days_of(date, &days) || hour > 23 || minute > 59 || second > 60 ||
        !read_zone(rest, &ahead)) {
        return ERR_BAD_INPUT;
    }
    int64_t seconds = (((int64_t)days * 24 + hour) * 60 + minute - ahead) * 60 + second;
    if (seconds < 0) {
        return ERR_BAD_INPUT;
    }
    *ret_unix_s = (uint64_t)seconds;
    *ret_ns = ns;
    return ERR_OK;
}

enum err text_parse_utc(struct bytes text, uint64_t *ret_unix_ms)
{
    uint64_t seconds = 0;
    uint64_t ns = 0;
    enum err err = read_utc(text, &seconds, &ns);
    if (err == ERR_OK) {
        *ret_unix_ms = seconds * 1000 + ns / 1000000;
    }
    return err;
}

enum err text_parse_utc_ns(struct bytes text, uint64_t *ret_unix_ns)
{
    uint64_t seconds = 0;
    uint64_t ns = 0;
    enum err err = read_utc(text, &seconds, &ns);
    if (err != ERR_OK || seconds >= UINT64_MAX / 1000000000) {
        return err != ERR_OK ? err : ERR_TOO_LARGE;
    }
    *ret_unix_ns = seconds * 1000000000 + ns;
    return ERR_OK;
}

void text_duration(uint64_t ms, char dest[TEXT_DURATION_MAX])
{
    uint64_t s = ms / MS_PER_S;
    uint64_t rest = ms % MS_PER_S;
    if (ms < MS_PER_S) {
        (void)snprintf(dest, TEXT_DURATION_MAX, ms == 0 ? "0s" : "%" PRIu64 "ms", ms);
        return;
    }
    char seconds[24];
    int len = snprintf(seconds, sizeof(seconds), "%" PRIu64, s % S_PER_MINUTE);
    if (rest > 0) {
        len += snprintf(seconds + len, sizeof(seconds) - (size_t)len, ".%03" PRIu64, rest);
        while (seconds[len - 1] == '0') {
            seconds[--len] = '\0';
        }
    }
    uint64_t minutes = s / S_PER_MINUTE;
    if (minutes == 0) {
        (void)snprintf(dest, TEXT_DURATION_MAX, "%ss", seconds);
    } else if (minutes < MINUTES_PER_HOUR) {
        (void)snprintf(dest, TEXT_DURATION_MAX, "%" PRIu64 "m%ss", minutes, seconds);
    } else {
        (void)snprintf(dest, TEXT_DURATION_MAX, "%" PRIu64 "h%" PRIu64 "m%ss",
                       minutes / MINUTES_PER_HOUR, minutes % MINUTES_PER_HOUR, seconds);
    }
}
