/* Implements the template functions that format numbers for people, with the output that they have
 * in Prometheus' alert templates. */
#include "logql_pipeline/template.h"

#include <math.h>
#include <stdio.h>

enum {
    HUMANIZED_MAX = 96
};

#define LONGEST_SECONDS 9e9 /* the nanoseconds still fit into an int64_t */

/* Scales `value` by powers of `base` and writes it with a metric prefix and `unit`. */
static void humanize_scaled(double value, double base, const char *unit, char dest[HUMANIZED_MAX])
{
    static const char *const SMALL[] = {"", "m", "u", "n", "p", "f", "a", "z", "y"};
    static const char *const LARGE[] = {"", "k", "M", "G", "T", "P", "E", "Z", "Y"};
    const bool is_binary = base > 1000;
    const bool is_small = !is_binary && fabs(value) > 0 && fabs(value) < 1;
    size_t steps = 0;
    while (steps + 1 < COUNT_OF(LARGE) && (is_small ? fabs(value) < 1 : fabs(value) >= base)) {
        value = is_small ? value * base : value / base;
        steps++;
    }
    (void)snprintf(dest, HUMANIZED_MAX, "%.4g%s%s%s", value, is_small ? SMALL[steps] : LARGE[steps],
                   is_binary && steps > 0 ? "i" : "", unit);
}

static void humanize_duration(double seconds, char dest[HUMANIZED_MAX])
{
    if (fabs(seconds) < 60 || fabs(seconds) > LONGEST_SECONDS) {
        humanize_scaled(seconds, 1000, "s", dest);
        return;
    }
    const long long whole = (long long)fabs(seconds);
    int len = snprintf(dest, HUMANIZED_MAX, "%s", seconds < 0 ? "-" : "");
    if (whole >= 86400) {
        len += snprintf(dest + len, (size_t)(HUMANIZED_MAX - len), "%lldd ", whole / 86400);
    }
    if (whole >= 3600) {
        len += snprintf(dest + len, (size_t)(HUMANIZED_MAX - len), "%lldh ", whole / 3600 % 24);
    }
    (void)snprintf(dest + len, (size_t)(HUMANIZED_MAX - len), "%lldm %llds", whole / 60 % 60,
                   whole % 60);
}

struct template_value template_humanize(struct template_call *call)
{
    const struct template_value number = {.kind = DATUM_REAL,
                                          .real = datum_to_double(&call->operands[0])};
    char text[HUMANIZED_MAX];
    if (!isfinite(number.real) || (call->variant == 't' && fabs(number.real) > LONGEST_SECONDS)) {
        return number;
    }
    if (call->variant == 't') {
        return (struct template_value){.kind = DATUM_TIME,
                                       .integer = (int64_t)(number.real * 1e3) * 1000000};
    }
    if (call->variant == '%') {
        (void)snprintf(text, sizeof(text), "%.4g%%", number.real * 100);
    } else if (call->variant == 'd') {
        humanize_duration(number.real, text);
    } else {
        humanize_scaled(number.real, call->variant == 'i' ? 1024 : 1000, "", text);
    }
    struct text_builder result = {.fields = call->fields};
    text_builder_add(&result, bytes_of_str(text));
    return datum_of_text(text_builder_bytes(&result));
}
