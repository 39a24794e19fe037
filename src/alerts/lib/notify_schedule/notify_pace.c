/* Computes the times of notifications. See notify_pace.h. */
#include "notify_schedule/notify_pace.h"

#include "text/text.h"

#include <stdio.h>

uint64_t notify_pace_next_ms(const struct notify_pace *pace, struct notify_rate rate)
{
    const uint64_t credit_ms = (uint64_t)(rate.burst - 1) * rate.interval_ms;
    return max_u64(pace->held_ms, max_u64(pace->full_ms, credit_ms) - credit_ms);
}

void notify_pace_count(struct notify_pace *pace, struct notify_rate rate, uint64_t now_ms)
{
    pace->full_ms = max_u64(pace->full_ms, now_ms) + rate.interval_ms;
}

void notify_pace_hold(struct notify_pace *pace, uint64_t until_ms)
{
    pace->held_ms = max_u64(pace->held_ms, until_ms);
}

uint64_t notify_retry_delay_ms(uint32_t failures)
{
    return min_u64((uint64_t)NOTIFY_RETRY_FIRST_MS << min_u64(failures - 1, 16),
                   NOTIFY_RETRY_MAX_MS);
}

uint64_t notify_repeat_ms(uint64_t since_ms, uint64_t repeat_ms, uint64_t now_ms)
{
    const uint64_t age_ms = now_ms - min_u64(since_ms, now_ms);
    return now_ms + repeat_ms - age_ms % repeat_ms;
}

static unsigned month_number(struct bytes name)
{
    static const char MONTHS[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
    for (unsigned i = 0; i < 12; i++) {
        if (bytes_eq_nocase(name, bytes_of(&MONTHS[(size_t)3 * i], 3))) {
            return i + 1;
        }
    }
    return 0;
}

/* Reads the three forms of RFC 9110 section 5.6.7. In each, the day precedes the year. */
static enum err parse_http_date(struct bytes text, uint64_t *ret_unix_ms)
{
    uint64_t day = 0;
    uint64_t year = 0;
    unsigned month = 0;
    struct bytes clock = BYTES_LITERAL("");
    while (text.len > 0) {
        const size_t len = min_u64(bytes_find(text, ' '), bytes_find(text, '-'));
        const struct bytes token = bytes_of(text.data, len);
        uint64_t number = 0;
        text = bytes_from(text, min_u64(len + 1, text.len));
        if (len == 8 && token.data[2] == ':') {
            clock = token;
        } else if (len <= 4 && text_parse_u64(token, &number) == ERR_OK) {
            *(day == 0 ? &day : &year) = number;
        } else if (month == 0) {
            month = month_number(token);
        }
    }
    char stamp[64];
    (void)snprintf(stamp, sizeof(stamp), "%04u-%02u-%02uT%.*sZ",
                   (unsigned)(year < 100 ? year + 2000 : year), month, (unsigned)day,
                   BYTES_PRINT(clock));
    return text_parse_utc(bytes_of_str(stamp), ret_unix_ms);
}

uint64_t notify_retry_after_ms(struct bytes retry_after, struct bytes date, uint64_t unix_ms)
{
    /* Discord sends fractions of a second. */
    const struct bytes whole = bytes_of(retry_after.data, bytes_find(retry_after, '.'));
    uint64_t seconds = 0;
    uint64_t until_ms = 0;
    if (text_parse_u64(whole, &seconds) == ERR_OK) {
        seconds = min_u64(seconds, UINT32_MAX) + (whole.len < retry_after.len ? 1 : 0);
        return min_u64(seconds * 1000, NOTIFY_RETRY_AFTER_MAX_MS);
    }
    if (parse_http_date(retry_after, &until_ms) != ERR_OK) {
        return 0;
    }
    (void)err_ignore(parse_http_date(date, &unix_ms), ERR_OK);
    return min_u64(until_ms - min_u64(unix_ms, until_ms), NOTIFY_RETRY_AFTER_MAX_MS);
}
