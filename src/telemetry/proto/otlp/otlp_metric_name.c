/* Translates the name and unit of an OTLP metric to a Prometheus metric name.
 *
 * Source: "OTLP Metric points to Prometheus" in the OpenTelemetry specification. The result is the
 * name that Prometheus' own OTLP receiver produces by default, which dashboards expect. */
#include "otlp/otlp_metrics_priv.h"

#include "text/text.h"

/* clang-format off */
static const char *const UNITS[][2] = {
    {"ns", "nanoseconds"}, {"us", "microseconds"}, {"ms", "milliseconds"}, {"s", "seconds"},
    {"min", "minutes"}, {"h", "hours"}, {"d", "days"},
    {"By", "bytes"}, {"KBy", "kilobytes"}, {"MBy", "megabytes"}, {"GBy", "gigabytes"},
    {"TBy", "terabytes"}, {"KiBy", "kibibytes"}, {"MiBy", "mebibytes"}, {"GiBy", "gibibytes"},
    {"TiBy", "tibibytes"},
    {"A", "amperes"}, {"Cel", "celsius"}, {"g", "grams"}, {"Hz", "hertz"}, {"J", "joules"},
    {"m", "meters"}, {"V", "volts"}, {"W", "watts"}, {"%", "percent"}, {"1", ""}, {NULL, NULL}};
/* the units that can follow a slash */
static const char *const DIVISORS[][2] = {
    {"s", "second"}, {"m", "minute"}, {"h", "hour"}, {"d", "day"}, {"w", "week"}, {"mo", "month"},
    {"y", "year"}, {NULL, NULL}};

/* clang-format on */

static bool is_name_token_char(uint8_t byte)
{
    return text_is_digit(byte) || byte == ':' || ((byte | 0x20) >= 'a' && (byte | 0x20) <= 'z');
}

/* Removes the next word from the front of `*text`. Returns an empty word at the end. */
static struct bytes next_name_token(struct bytes *text)
{
    while (text->len > 0 && !is_name_token_char(text->data[0])) {
        *text = bytes_from(*text, 1);
    }
    struct bytes word = bytes_of(text->data, 0);
    while (word.len < text->len && is_name_token_char(word.data[word.len])) {
        word.len++;
    }
    *text = bytes_from(*text, word.len);
    return word;
}

static bool has_name_token(struct bytes text, struct bytes wanted)
{
    for (struct bytes word; (word = next_name_token(&text)).len > 0;) {
        if (bytes_eq(word, wanted)) {
            return true;
        }
    }
    return false;
}

/* Appends the words of `text`, except the word `omitted`, and joins them with underscores. */
static void write_name_tokens(struct writer *out, struct bytes text, const char *omitted)
{
    for (struct bytes word; (word = next_name_token(&text)).len > 0;) {
        if (!bytes_eq_str(word, omitted)) {
            const bool is_joined = out->to->len > 0 || text_is_digit(word.data[0]);
            write_raw(out, bytes_of_str(is_joined ? "_" : ""));
            write_raw(out, word);
        }
    }
}

/* Returns a unit as words. An annotation in braces, such as "{request}", has no words. */
static struct bytes expand_unit(struct bytes unit, const char *const (*table)[2])
{
    unit = text_trim(unit);
    for (; (*table)[0] != NULL; table++) {
        if (bytes_eq_str(unit, (*table)[0])) {
            return bytes_of_str((*table)[1]);
        }
    }
    return bytes_find(unit, '{') < unit.len ? BYTES_LITERAL("") : unit;
}

bool otlp_translate_metric_name(struct bytes name, struct bytes unit, enum otlp_metric_kind kind,
                                struct buf *to)
{
    const char *ending = kind == OTLP_COUNTER                            ? "total"
                         : kind == OTLP_GAUGE && bytes_eq_str(unit, "1") ? "ratio"
                                                                         : "";
    const size_t slash = bytes_find(unit, '/');
    const struct bytes main = expand_unit(bytes_of(unit.data, slash), UNITS);
    const struct bytes divisor =
        expand_unit(bytes_from(unit, slash < unit.len ? slash + 1 : slash), DIVISORS);
    struct writer out = writer_of(to);
    struct bytes rest = name;
    if (next_name_token(&rest).len == 0) {
        return false;
    }
    write_name_tokens(&out, name, ending);
    if (!has_name_token(name, main)) {
        write_name_tokens(&out, main, ending);
    }
    if (divisor.len > 0) {
        write_name_tokens(&out, BYTES_LITERAL("per"), "");
        write_name_tokens(&out, divisor, "");
    }
    write_name_tokens(&out, bytes_of_str(ending), "");
    return out.err == ERR_OK;
}
