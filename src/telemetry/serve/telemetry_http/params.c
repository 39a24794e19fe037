/* Parses request parameters, in all the formats that Loki and Prometheus accept. */
#include "telemetry_http/telemetry_http.h"
#include "text/text.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define TIME_MAX (INT64_C(1) << 62) /* in ns since 1970; falls in the year 2116 */
#define SPAN_MAX (INT64_C(1) << 61)
/* Prometheus's latest time and INT64_MAX milliseconds, in seconds. Go clients send these values to
 * mean "no end". Read as nanoseconds, they would be in 1970. */
#define NO_END_MIN UINT64_C(9223309901257974)
#define NO_END_MAX UINT64_C(9223372036854776)

enum {
    SECONDS_DIGITS_MAX = 10,
    YEAR_DIGITS_MIN = 4,
    FIRST_YEAR = 1970,
    LAST_YEAR = 2116, /* of TIME_MAX */
    CODE_POINT_MAX = 0x10ffff,
    DEFAULT_STEPS = 250,
    VALUE_SHOWN_MAX = 60
};

#define SHOWN(value)                                                                               \
    (int)((value).len < VALUE_SHOWN_MAX ? (value).len : VALUE_SHOWN_MAX), (value).data

struct telemetry_param_parser telemetry_params_of(const struct web_ask *request)
{
    /* Round up to the end of the current millisecond, so that a log line stamped within it is not
     * in the future. */
    int64_t now_ms = (int64_t)loop_wall_clock() + 1;
    return (struct telemetry_param_parser){.request = request->http,
                                           .now = now_ms * (TELEMETRY_SECOND / 1000)};
}

void telemetry_params_fail(struct telemetry_param_parser *params, const char *format, ...)
{
    if (params->err == ERR_OK) {
        va_list args;
        va_start(args, format);
        (void)vsnprintf(params->note.text, sizeof(params->note.text), format, args);
        va_end(args);
        params->err = ERR_BAD_INPUT;
    }
}

static struct bytes decode_param(struct telemetry_param_parser *params, struct bytes raw)
{
    struct bytes plain = {NULL, 0};
    if (http_percent_decode(raw, HTTP_PLUS_IS_SPACE, params->request->arena, &plain) != ERR_OK) {
        telemetry_params_fail(params, "\"%.*s\" has a malformed escape: write %% as %%25",
                              SHOWN(raw));
    }
    return plain;
}

/* Returns the next non-empty value of the parameter `name` in `*rest`, or an empty string if there
 * is none left. */
static struct bytes next_param(struct telemetry_param_parser *params, struct bytes *rest,
                               const char *name)
{
    for (struct http_param param; params->err == ERR_OK && http_query_next(rest, &param);) {
        bool may_fit = param.name.len <= 3 * strlen(name) && param.value.len > 0;
        if (may_fit && bytes_eq_str(decode_param(params, param.name), name)) {
            return decode_param(params, param.value);
        }
    }
    return BYTES_LITERAL("");
}

struct bytes telemetry_param(struct telemetry_param_parser *params, const char *name)
{
    struct bytes form = params->request->body;
    struct bytes target = params->request->query.text;
    struct bytes value = next_param(params, &form, name);
    return value.len > 0 ? value : next_param(params, &target, name);
}

size_t telemetry_param_all_values(struct telemetry_param_parser *params, const char *name,
                                  struct bytes *values, size_t count, size_t max)
{
    struct bytes places[] = {params->request->body, params->request->query.text};
    for (size_t i = 0; i < 2; i++) {
        struct bytes value = next_param(params, &places[i], name);
        for (; value.len > 0 && count < max; value = next_param(params, &places[i], name)) {
            values[count++] = value;
        }
        if (value.len > 0) {
            telemetry_params_fail(params, "%s: at most %zu values are allowed", name, max);
        }
    }
    return count;
}

uint32_t telemetry_param_bounded_uint(struct telemetry_param_parser *params, const char *name,
                                      uint32_t fallback, uint32_t max)
{
    struct bytes text = telemetry_param(params, name);
    uint64_t count = fallback;
    if (text.len > 0 && (text_parse_u64(text, &count) != ERR_OK || count == 0 || count > max)) {
        telemetry_params_fail(params, "%s: \"%.*s\" is not a number from 1 to %u", name,
                              SHOWN(text), max);
        return fallback;
    }
    return (uint32_t)count;
}

/* Converts seconds to ns, limited to `max`. Rounds to milliseconds, which a double represents
 * reliably for present-day timestamps. */
static int64_t ns_of_seconds(double seconds, int64_t max)
{
    if (seconds >= (double)max / (double)TELEMETRY_SECOND) {
        return max;
    }
    int64_t half_ms = seconds > 0 ? (int64_t)(seconds * 2000) : 0;
    return (half_ms + 1) / 2 * (TELEMETRY_SECOND / 1000);
}

static bool read_seconds(struct bytes text, double *ret_seconds)
{
    return ql_read_number(text, QL_NUMBER, ret_seconds) && !__builtin_isnan(*ret_seconds);
}

/* Reads a timestamp before 1970 as 0, and a timestamp after LAST_YEAR as TIME_MAX. The year may
 * have a sign and more than four digits, like the earliest and latest times of Prometheus. */
static bool read_out_of_range_time_clamped(struct bytes text, int64_t *ret_ns)
{
    const bool is_negative = bytes_has_prefix(text, BYTES_LITERAL("-"));
    text = bytes_from(text, is_negative ? 1 : 0);
    const size_t digits = bytes_find(text, '-');
    uint64_t year = 0;
    uint64_t ns = 0;
    char in_leap_year[64];
    const int len = snprintf(in_leap_year, sizeof(in_leap_year), "2000%.*s",
                             BYTES_PRINT(bytes_from(text, digits)));
    if (digits < YEAR_DIGITS_MIN || text_parse_u64(bytes_of(text.data, digits), &year) != ERR_OK ||
        len >= (int)sizeof(in_leap_year) ||
        text_parse_utc_ns(bytes_of_str(in_leap_year), &ns) != ERR_OK) {
        return false;
    }
    /* A time zone can put the first hours of FIRST_YEAR before the epoch. */
    const bool is_early =
        is_negative || year < FIRST_YEAR || bytes_has_prefix(text, BYTES_LITERAL("1970-01-01"));
    if (!is_early && year <= LAST_YEAR) {
        return false;
    }
    *ret_ns = is_early ? 0 : TIME_MAX;
    return true;
}

int64_t telemetry_param_time(struct telemetry_param_parser *params, const char *name,
                             int64_t fallback)
{
    struct bytes text = telemetry_param(params, name);
    uint64_t ns = 0;
    double seconds = 0;
    if (text.len == 0) {
        return fallback;
    }
    if ((text.len > SECONDS_DIGITS_MAX && text_parse_u64(text, &ns) == ERR_OK) ||
        text_parse_utc_ns(text, &ns) == ERR_OK) {
        const bool is_no_end = ns >= NO_END_MIN && ns <= NO_END_MAX;
        return ns < TIME_MAX && !is_no_end ? (int64_t)ns : TIME_MAX;
    }
    int64_t distant_ns = 0;
    if (read_out_of_range_time_clamped(text, &distant_ns)) {
        return distant_ns;
    }
    if (read_seconds(text, &seconds)) {
        return ns_of_seconds(seconds, TIME_MAX);
    }
    telemetry_params_fail(params,
                          "%s: \"%.*s\" is not a valid time: use Unix seconds or nanoseconds, or a "
                          "timestamp such as 2026-01-31T12:00:00Z",
                          name, SHOWN(text));
    return fallback;
}

int64_t telemetry_param_duration(struct telemetry_param_parser *params, const char *name,
                                 int64_t fallback)
{
    struct bytes text = telemetry_param(params, name);
    double seconds = 0;
    if (text.len == 0) {
        return fallback;
    }
    if ((read_seconds(text, &seconds) || ql_read_number(text, QL_DURATION, &seconds)) &&
        seconds >= 0) {
        return ns_of_seconds(seconds, SPAN_MAX);
    }
    uint64_t ms = 0;
    if (text_read_time_ms(text, &ms) == ERR_OK) { /* has days, which LogQL's durations lack */
        return ns_of_seconds((double)ms / 1000, SPAN_MAX);
    }
    telemetry_params_fail(params, "%s: \"%.*s\" is not a duration such as 30, 500ms or 1h", name,
                          SHOWN(text));
    return fallback;
}

struct metric_eval_step_times telemetry_param_range(struct telemetry_param_parser *params,
                                                    int64_t default_since)
{
    int64_t since = telemetry_param_duration(params, "since", default_since);
    int64_t end = telemetry_param_time(params, "end", params->now);
    int64_t latest = end < params->now ? end : params->now;
    int64_t start = telemetry_param_time(params, "start", latest > since ? latest - since : 0);
    if (end < start) {
        telemetry_params_fail(params, "end is before start");
    }
    return (struct metric_eval_step_times){.start = start, .end = end};
}

int64_t telemetry_param_step(struct telemetry_param_parser *params,
                             struct metric_eval_step_times range)
{
    const int64_t usual_s = (range.end - range.start) / TELEMETRY_SECOND / DEFAULT_STEPS;
    const int64_t step =
        telemetry_param_duration(params, "step", (usual_s > 0 ? usual_s : 1) * TELEMETRY_SECOND);
    if (step == 0) {
        telemetry_params_fail(params, "step must be at least 1ms");
    }
    return step;
}

/* Consumes the escape after an underscore: another underscore, or a code point and an
 * underscore. */
static enum err unescape_letter(struct bytes *rest, struct buf *to)
{
    const size_t digits = bytes_find(*rest, '_');
    char hex[sizeof("10ffff")];
    char *end = NULL;
    TRY(bytes_to_cstr(bytes_of(rest->data, digits), hex, sizeof(hex)));
    const unsigned long letter = strtoul(hex, &end, 16);
    if (digits == rest->len || *end != 0 || letter > CODE_POINT_MAX) {
        return ERR_BAD_INPUT;
    }
    *rest = bytes_from(*rest, digits + 1);
    return text_append_utf8(digits == 0 ? '_' : (uint32_t)letter, to);
}

/* Decodes the form in which Prometheus clients put a name such as service.name into a path:
 * U__service_2e_name. Returns any other name as it is. */
static struct bytes unescape_label_name(struct bytes name, struct arena *arena)
{
    const struct bytes prefix = BYTES_LITERAL("U__");
    if (!bytes_has_prefix(name, prefix)) {
        return name;
    }
    struct buf plain;
    buf_init(&plain, name.len);
    enum err err = ERR_OK;
    for (struct bytes rest = bytes_from(name, prefix.len); err == ERR_OK && rest.len > 0;) {
        const struct bytes first = bytes_of(rest.data, 1);
        rest = bytes_from(rest, 1);
        err = first.data[0] == '_' ? unescape_letter(&rest, &plain) : buf_append(&plain, first);
    }
    const uint8_t *copy =
        err == ERR_OK && plain.len > 0 ? arena_dup(arena, buf_bytes(&plain)) : NULL;
    name = copy != NULL ? bytes_of(copy, plain.len) : name;
    buf_done(&plain);
    return name;
}

struct bytes telemetry_label_name_in_path(const struct web_ask *request)
{
    const struct bytes name = bytes_of(request->rest.data, bytes_find(request->rest, '/'));
    if (name.len > 0 && bytes_eq_str(bytes_from(request->rest, name.len), "/values")) {
        return telemetry_frontend_of(request)->api == TELEMETRY_API_PROMETHEUS
                   ? unescape_label_name(name, request->http->arena)
                   : name;
    }
    web_refuse_path(request->frontend, request->http);
    return BYTES_LITERAL("");
}
