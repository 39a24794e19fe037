/* Parses numbers, durations and byte sizes in queries and in label values.
 *
 * The formats are those that Go programs write and Loki accepts. The parsers in text.h are not used
 * because they differ: they have whole milliseconds, no signs, and a kilobyte of 1024 bytes. */
#include "lines/sample.h"
#include "logql_promql_parser/ql_parser_priv.h"
#include "text/real.h"
#include "text/text.h"

#include <math.h>

enum {
    /* a double represents numbers with this many digits exactly, and also 10 to this power */
    EXACT_DIGITS = 15
};

#define SECOND_NS INT64_C(1000000000)

/* A scanned decimal number of the form: digits [ "." digits ] */
struct scanned_decimal {
    size_t len;
    size_t digits;
    size_t fraction; /* number of digits after the decimal point */
    uint64_t number; /* all digits as one integer; wraps around if there are too many */
};

static struct scanned_decimal scan_decimal(struct bytes text)
{
    struct scanned_decimal d = {0};
    for (bool has_point = false; d.len < text.len; d.len++) {
        uint8_t c = text.data[d.len];
        if (c >= '0' && c <= '9') {
            d.number = d.number * 10 + (uint64_t)(c - '0');
            d.digits++;
            d.fraction += has_point;
        } else if (c == '.' && !has_point) {
            has_point = true;
        } else {
            break;
        }
    }
    return d;
}

/* Removes a leading '+' or '-' from `*text`. Returns true if it was '-'. */
static bool consume_sign(struct bytes *text)
{
    uint8_t c = text->len > 0 ? text->data[0] : 0;
    *text = bytes_from(*text, c == '-' || c == '+');
    return c == '-';
}

/* Parses an unsigned decimal number with an optional exponent. The result is correctly rounded. */
static bool read_unsigned_number(struct bytes text, double *ret_number)
{
    static const double tens[EXACT_DIGITS + 1] = {1,   1e1, 1e2,  1e3,  1e4,  1e5,  1e6,  1e7,
                                                  1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15};
    struct scanned_decimal d = scan_decimal(text);
    if (d.digits == 0 || (d.len < text.len && (text.data[d.len] | 0x20) != 'e')) {
        return false;
    }
    if (d.len == text.len && d.digits <= EXACT_DIGITS) {
        *ret_number = (double)d.number / tens[d.fraction];
        return true;
    }
    double number = 0;
    if (real_parse_double(text, &number) != ERR_OK || isinf(number)) {
        return false;
    }
    *ret_number = number;
    return true;
}

static bool read_plain_number(struct bytes text, double *ret_number)
{
    struct bytes rest = text;
    bool is_negative = consume_sign(&rest);
    double number = 0;
    if (read_unsigned_number(rest, &number)) {
        *ret_number = is_negative ? -number : number;
    } else if (bytes_eq_nocase(rest, BYTES_LITERAL("inf")) ||
               bytes_eq_nocase(rest, BYTES_LITERAL("infinity"))) {
        *ret_number = is_negative ? -HUGE_VAL : HUGE_VAL;
    } else if (bytes_eq_nocase(text, BYTES_LITERAL("nan"))) {
        *ret_number = (double)NAN;
    } else {
        return false;
    }
    return true;
}

/* Parses an integer with the prefix 0x (hexadecimal) or 0 (octal). */
static bool read_prefixed_integer(struct bytes text, double *ret_number)
{
    if (text.len < 2 || text.data[0] != '0') {
        return false;
    }
    const int base = (text.data[1] | 0x20) == 'x' && text.len > 2 ? 16 : 8;
    int64_t number = 0;
    for (size_t i = base == 16 ? 2 : 1; i < text.len; i++) {
        const int digit = text_hex_digit(text.data[i]);
        if (digit < 0 || digit >= base || __builtin_mul_overflow(number, base, &number) ||
            __builtin_add_overflow(number, digit, &number)) {
            return false;
        }
    }
    *ret_number = (double)number;
    return true;
}

bool ql_read_promql_number(struct ql_parser *p, double *ret_number)
{
    struct bytes text = p->token;
    uint8_t digits[REAL_TEXT_MAX];
    if (bytes_find(text, '_') < text.len && text.len <= sizeof(digits)) {
        size_t count = 0;
        for (size_t i = 0; i < text.len; i++) {
            const bool is_separator = text.data[i] == '_' && i > 0 && text.data[i - 1] != '.' &&
                                      i + 1 < text.len && text_hex_digit(text.data[i + 1]) >= 0;
            digits[count] = text.data[i];
            count += is_separator ? 0 : 1;
        }
        text = bytes_of(digits, count);
    }
    if (!read_prefixed_integer(text, ret_number) && !read_plain_number(text, ret_number)) {
        return false;
    }
    double decimal = 0;
    p->has_newer_syntax |= !read_plain_number(p->token, &decimal) || decimal > *ret_number;
    return true;
}

/* Removes a time unit from the front of `*text` and returns its length in ns, or 0 if there is no
 * valid unit. */
static int64_t consume_time_unit(struct bytes *text, bool has_days)
{
    static const struct {
        char name[4];
        int64_t ns;
    } units[] = {{"ms", 1000000},
                 {"s", SECOND_NS},
                 {"us", 1000},
                 {"\xc2\xb5s", 1000},
                 {"\xce\xbcs", 1000},
                 {"ns", 1},
                 {"m", 60 * SECOND_NS},
                 {"h", 3600 * SECOND_NS},
                 {"d", 86400 * SECOND_NS},
                 {"w", 86400 * SECOND_NS * 7},
                 {"y", 86400 * SECOND_NS * 365}};

    for (size_t i = 0; i < COUNT_OF(units); i++) {
        struct bytes name = bytes_of_str(units[i].name);
        if (bytes_has_prefix(*text, name) && (has_days || units[i].ns <= 3600 * SECOND_NS)) {
            *text = bytes_from(*text, name.len);
            return units[i].ns;
        }
    }
    return 0;
}

/* Adds `decimal` times `unit` to `*total`, dropping fractions of a nanosecond. Returns false on
 * overflow. */
static bool add_time_units(struct bytes decimal, int64_t unit, int64_t *total)
{
    size_t point = bytes_find(decimal, '.');
    int64_t ns = 0;
    for (size_t i = decimal.len; i > point + 1; i--) {
        ns = (ns + (decimal.data[i - 1] - '0') * unit) / 10;
    }
    int64_t whole = 0;
    for (size_t i = 0; i < point; i++) {
        if (__builtin_mul_overflow(whole, 10, &whole) ||
            __builtin_add_overflow(whole, (decimal.data[i] - '0') * unit, &whole)) {
            return false;
        }
    }
    return !__builtin_add_overflow(ns, whole, &ns) && !__builtin_add_overflow(*total, ns, total);
}

bool ql_read_duration(struct bytes text, bool has_days, int64_t *ret_ns)
{
    bool is_negative = consume_sign(&text);
    int64_t total = 0;
    for (bool is_done = bytes_eq_str(text, "0"); !is_done; is_done = text.len == 0) {
        struct scanned_decimal d = scan_decimal(text);
        struct bytes decimal = bytes_of(text.data, d.len);
        text = bytes_from(text, d.len);
        int64_t unit = consume_time_unit(&text, has_days);
        if (d.digits == 0 || unit == 0 || !add_time_units(decimal, unit, &total)) {
            return false;
        }
    }
    *ret_ns = is_negative ? -total : total;
    return true;
}

/* Returns the number of bytes in a size unit, or 0 if the unit is invalid. The syntax is
 * case-insensitive: [ (k | m | g | t | p | e) [ i ] ] [ b ] */
static double size_unit_bytes(struct bytes unit)
{
    unit.len -= unit.len > 0 && (unit.data[unit.len - 1] | 0x20) == 'b';
    if (unit.len == 0) {
        return 1;
    }
    bool is_binary = unit.len == 2 && (unit.data[1] | 0x20) == 'i';
    double factor = 1;
    for (const char *prefix = "kmgtpe"; *prefix != '\0' && (unit.len == 1 || is_binary); prefix++) {
        factor *= is_binary ? 1024 : 1000;
        if ((unit.data[0] | 0x20) == *prefix) {
            return factor;
        }
    }
    return 0;
}

static bool read_size_in_bytes(struct bytes text, double *ret_number)
{
    uint8_t digits[REAL_TEXT_MAX];
    size_t count = 0;
    size_t at = 0;
    for (; at < text.len && count < sizeof(digits); at++) {
        uint8_t c = text.data[at];
        if ((c >= '0' && c <= '9') || c == '.') {
            digits[count++] = c;
        } else if (c != ',') {
            break;
        }
    }
    double factor = size_unit_bytes(text_trim(bytes_from(text, at)));
    double number = 0;
    if (count == 0 || factor < 1 || !read_unsigned_number(bytes_of(digits, count), &number) ||
        number * factor >= 0x1p64) {
        return false;
    }
    *ret_number = (double)(uint64_t)(number * factor);
    return true;
}

bool ql_read_number(struct bytes text, enum ql_value_unit unit, double *ret_number)
{
    if (unit != QL_DURATION) {
        return unit == QL_BYTES ? read_size_in_bytes(text, ret_number)
                                : read_plain_number(text, ret_number);
    }
    int64_t ns = 0;
    if (!ql_read_duration(text, false, &ns)) {
        return false;
    }
    *ret_number = ql_ns_to_seconds(ns);
    return true;
}

bool ql_read_sample_value(struct bytes text, double *ret_value)
{
    return sample_decode(text, ret_value) || read_plain_number(text, ret_value);
}
