/* Implements cron schedules. Each field is parsed into a bit set, and the next due time is searched
 * day by day. */
#include "cron/cron.h"

#include "text/text.h"
#include "timezone/timezone.h"

enum cron_field {
    CRON_MINUTE,
    CRON_HOUR,
    CRON_DAY,
    CRON_MONTH,
    CRON_WEEKDAY,
    CRON_FIELDS
};

enum {
    CRON_MINUTE_MS = 60000,
    CRON_DAY_MINUTES = 24 * 60,
    /* search limit; February 29 falls on every weekday within this many days */
    CRON_DAYS_AHEAD = 41 * 366,
    CRON_NAME_BYTES = 3,
    CRON_SET_BACK_MAX_S = 2 * 24 * 3600 /* more than any change of a UTC offset */
};

struct cron_schedule {
    uint64_t bits[CRON_FIELDS];
    bool is_star[CRON_FIELDS];
};

static const struct cron_field_range {
    uint64_t least;
    uint64_t most;
    const char *names; /* concatenated three-letter names of the values, starting at `least` */
    const char *fault;
} RANGES[CRON_FIELDS] = {
    {0, 59, "",
     "the first field of a schedule must be minutes, 0 to 59, such as 30, 0-20, 15,45 or */5"},
    {0, 23, "",
     "the second field of a schedule must be hours, 0 to 23, such as 3, 9-17, 6,18 or */2"},
    {1, 31, "",
     "the third field of a schedule must be days of the month, 1 to 31, such as 1, 1-7 or *"},
    {1, 12, "janfebmaraprmayjunjulaugsepoctnovdec",
     "the fourth field of a schedule must be months, 1 to 12 or jan to dec, such as 6, jan-mar or "
     "*"},
    {0, 7, "sunmontuewedthufrisat",
     "the fifth field of a schedule must be weekdays, 0 to 7 or sun to sat, such as 0, mon-fri or "
     "*"},
};

static const char *const SHORT_FORMS[][2] = {
    {"@hourly", "0 * * * *"},   {"@daily", "0 0 * * *"},   {"@midnight", "0 0 * * *"},
    {"@weekly", "0 0 * * 0"},   {"@monthly", "0 0 1 * *"}, {"@yearly", "0 0 1 1 *"},
    {"@annually", "0 0 1 1 *"},
};

static bool parse_field_value(struct bytes text, const struct cron_field_range *range,
                              uint64_t *ret_value)
{
    for (size_t i = 0; range->names[i * CRON_NAME_BYTES] != '\0'; i++) {
        if (bytes_eq_nocase(text, bytes_of(range->names + i * CRON_NAME_BYTES, CRON_NAME_BYTES))) {
            *ret_value = range->least + i;
            return true;
        }
    }
    return text_parse_u64(text, ret_value) == ERR_OK && *ret_value >= range->least &&
           *ret_value <= range->most;
}

/* Returns the bit set of the values that one list item (such as "1-5/2") selects, or 0 if the item
 * is invalid. */
static uint64_t parse_list_item(struct bytes item, enum cron_field field)
{
    const struct cron_field_range *range = &RANGES[field];
    struct bytes span = bytes_of(item.data, bytes_find(item, '/'));
    size_t dash = bytes_find(span, '-');
    uint64_t first = range->least;
    uint64_t last = range->most;
    uint64_t step = 1;
    if (span.len < item.len && (text_parse_u64(bytes_from(item, span.len + 1), &step) != ERR_OK ||
                                step == 0 || step > range->most + 1)) {
        return 0;
    }
    if (!bytes_eq_str(span, "*")) {
        if (!parse_field_value(bytes_of(span.data, dash), range, &first) ||
            (dash < span.len && !parse_field_value(bytes_from(span, dash + 1), range, &last))) {
            return 0;
        }
        last = dash == span.len && span.len == item.len ? first : last;
        /* in a range such as fri-sun, Sunday is 7 */
        last = field == CRON_WEEKDAY && last == 0 && first > 0 ? range->most : last;
    }
    uint64_t bits = 0;
    for (uint64_t value = first; value <= last; value += step) {
        bits |= UINT64_C(1) << (field == CRON_WEEKDAY ? value % 7 : value);
    }
    return bits;
}

static struct bytes next_field_text(struct bytes *text)
{
    struct bytes rest = text_trim(*text);
    size_t len = 0;
    while (len < rest.len && rest.data[len] != ' ' && rest.data[len] != '\t') {
        len++;
    }
    *text = bytes_from(rest, len);
    return bytes_of(rest.data, len);
}

static const char *parse_schedule(struct bytes text, struct cron_schedule *ret_sets)
{
    struct bytes fields[CRON_FIELDS + 1];
    for (size_t i = 0; i < COUNT_OF(SHORT_FORMS); i++) {
        if (bytes_eq_nocase(text_trim(text), bytes_of_str(SHORT_FORMS[i][0]))) {
            text = bytes_of_str(SHORT_FORMS[i][1]);
        }
    }
    for (size_t i = 0; i <= CRON_FIELDS; i++) {
        fields[i] = next_field_text(&text);
    }
    if (fields[CRON_WEEKDAY].len == 0 || fields[CRON_FIELDS].len > 0) {
        return "a schedule must have five fields (minute hour day month weekday), such as \"30 3 * "
               "* *\", or be @hourly, @daily, @weekly, @monthly or @yearly";
    }
    for (enum cron_field field = CRON_MINUTE; field < CRON_FIELDS; field++) {
        struct bytes item;
        ret_sets->is_star[field] = fields[field].data[0] == '*';
        ret_sets->bits[field] = 0;
        while (text_next_item(&fields[field], &item)) {
            uint64_t bits = parse_list_item(item, field);
            if (bits == 0) {
                return RANGES[field].fault;
            }
            ret_sets->bits[field] |= bits;
        }
    }
    return NULL;
}

static bool field_matches(const struct cron_schedule *sets, enum cron_field field, uint64_t value)
{
    return (sets->bits[field] >> value & 1) != 0;
}

static uint64_t parse_two_digits(const char *text)
{
    return (uint64_t)(text[0] - '0') * 10 + (uint64_t)(text[1] - '0');
}

/* True if the schedule is due on the given day. `days` counts from 1970-01-01, which was a
 * Thursday. */
static bool is_due_on_day(const struct cron_schedule *sets, uint64_t days)
{
    char date[25];
    text_utc(days * CRON_DAY_MINUTES * CRON_MINUTE_MS, date);
    bool by_day = field_matches(sets, CRON_DAY, parse_two_digits(date + strlen("1970-01-")));
    bool by_weekday = field_matches(sets, CRON_WEEKDAY, (days + 4) % 7);
    bool needs_both = sets->is_star[CRON_DAY] || sets->is_star[CRON_WEEKDAY];
    return field_matches(sets, CRON_MONTH, parse_two_digits(date + strlen("1970-"))) &&
           (needs_both ? by_day && by_weekday : by_day || by_weekday);
}

clk_ms cron_next_run(struct bytes schedule, clk_ms after_ms)
{
    struct cron_schedule sets;
    if (parse_schedule(schedule, &sets) != NULL) {
        return 0;
    }
    uint64_t first = after_ms / CRON_MINUTE_MS + 1;
    uint64_t today = first / CRON_DAY_MINUTES;
    for (uint64_t day = today; day < today + CRON_DAYS_AHEAD; day++) {
        if (!is_due_on_day(&sets, day)) {
            continue;
        }
        for (uint64_t minute = day == today ? first % CRON_DAY_MINUTES : 0;
             minute < CRON_DAY_MINUTES; minute++) {
            if (field_matches(&sets, CRON_HOUR, minute / 60) &&
                field_matches(&sets, CRON_MINUTE, minute % 60)) {
                return (day * CRON_DAY_MINUTES + minute) * CRON_MINUTE_MS;
            }
        }
    }
    return 0;
}

/* Returns the latest local time that the zone's clocks have shown up to `time_s`. */
static int64_t latest_local_time_s(struct bytes rules, int64_t time_s)
{
    int64_t latest_s = 0;
    for (int64_t from_s = time_s - CRON_SET_BACK_MAX_S; from_s <= time_s;) {
        const struct timezone_period period = timezone_period_at(rules, from_s);
        const int64_t local_s =
            (period.end_s > time_s ? time_s : period.end_s - 1) + period.offset_s;
        latest_s = local_s > latest_s ? local_s : latest_s;
        from_s = period.end_s;
    }
    return latest_s;
}

clk_ms cron_next_local_run(struct bytes schedule, struct bytes rules, clk_ms after_ms)
{
    struct cron_schedule sets;
    if (parse_schedule(schedule, &sets) != NULL) {
        return 0;
    }
    int64_t from_s = (int64_t)(after_ms / 1000) + 1;
    const int64_t latest_s = latest_local_time_s(rules, from_s - 1);
    for (;;) {
        const struct timezone_period period = timezone_period_at(rules, from_s);
        const int64_t done_s = sets.is_star[CRON_HOUR] ? from_s - 1 + period.offset_s : latest_s;
        const clk_ms local_ms = cron_next_run(schedule, done_s > 0 ? (clk_ms)done_s * 1000 : 0);
        const int64_t due_s = (int64_t)(local_ms / 1000) - period.offset_s;
        if (local_ms == 0 || due_s < period.end_s) {
            return local_ms == 0 ? 0 : (clk_ms)(due_s > from_s ? due_s : from_s) * 1000;
        }
        from_s = period.end_s;
    }
}

const char *cron_validation_error(struct bytes schedule)
{
    struct cron_schedule sets;
    const char *fault = parse_schedule(schedule, &sets);
    return fault == NULL && cron_next_run(schedule, 0) == 0
               ? "this schedule never runs: none of its months has that day"
               : fault;
}
