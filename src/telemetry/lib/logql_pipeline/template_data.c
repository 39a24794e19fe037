/* Converts, formats and concatenates template values, and implements the template function
 * printf. */
#include "logql_pipeline/template.h"

#include "text/real.h"
#include "text/text.h"

#include <ctype.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>

enum {
    BUILDER_INITIAL_BYTES = 128,
    NUMBER_TEXT_MAX = 448, /* fits the largest double printed with DECIMALS_MAX decimals */
    DECIMALS_MAX = 100
};

void text_builder_add(struct text_builder *to, struct bytes text)
{
    if (text.len == 0 || to->fields->err != ERR_OK) {
        return;
    }
    if (text.len > TEMPLATE_TEXT_MAX - to->len) {
        to->fields->err = err_note_set(to->fields->note, ERR_TOO_LARGE,
                                       "a template produces more than %d KiB from one log line",
                                       TEMPLATE_TEXT_MAX >> 10);
        return;
    }
    if (text.len > to->capacity - to->len) {
        size_t capacity = 2 * to->len + text.len + BUILDER_INITIAL_BYTES;
        uint8_t *data = fields_alloc(to->fields, capacity);
        if (data == NULL) {
            return;
        }
        to->data = to->len > 0 ? memcpy(data, to->data, to->len) : data;
        to->capacity = capacity;
    }
    memcpy(to->data + to->len, text.data, text.len);
    to->len += text.len;
}

void text_builder_repeat(struct text_builder *to, struct bytes text, int64_t times)
{
    for (; times > 0 && text.len > 0 && to->fields->err == ERR_OK; times--) {
        text_builder_add(to, text);
    }
}

size_t utf8_prefix_bytes(struct bytes text, int64_t count)
{
    size_t at = 0;
    for (; count > 0 && at < text.len; count--) {
        size_t len = text_letter_len(bytes_from(text, at));
        at += len > 0 ? len : 1;
    }
    return at;
}

int64_t utf8_char_count(struct bytes text)
{
    int64_t count = 0;
    for (; text.len > 0; count++) {
        text = bytes_from(text, utf8_prefix_bytes(text, 1));
    }
    return count;
}

bool datum_is_true(const struct template_value *datum)
{
    if (datum->kind == DATUM_JSON) {
        return text_trim(bytes_from(datum->text, 1)).len > 1; /* more than the closing bracket */
    }
    return datum->kind == DATUM_TEXT   ? datum->text.len > 0
           : datum->kind == DATUM_REAL ? fpclassify(datum->real) != FP_ZERO
                                       : datum->kind == DATUM_TIME || datum->integer != 0;
}

double datum_to_double(const struct template_value *datum)
{
    double real = 0;
    if (datum->kind == DATUM_TEXT) {
        return ql_read_number(datum->text, QL_NUMBER, &real) ? real : 0;
    }
    return datum->kind == DATUM_REAL ? datum->real : (double)datum->integer;
}

int64_t datum_to_integer(const struct template_value *datum)
{
    if (datum->kind != DATUM_TEXT && datum->kind != DATUM_REAL) {
        return datum->integer;
    }
    bool is_negative = bytes_has_prefix(datum->text, BYTES_LITERAL("-"));
    uint64_t digits = 0;
    if (datum->kind == DATUM_TEXT &&
        text_parse_u64(bytes_from(datum->text, is_negative), &digits) == ERR_OK &&
        digits <= INT64_MAX) {
        return is_negative ? -(int64_t)digits : (int64_t)digits;
    }
    double real = datum_to_double(datum);
    return real > -0x1p63 && real < 0x1p63 ? (int64_t)real : 0;
}

/* Formats a double for the printf conversion `verb`. A `decimals` of -1 selects the default
 * precision. */
static struct bytes format_double(double real, int verb, int decimals, char text[NUMBER_TEXT_MAX])
{
    if (!isfinite(real) || (verb != 'f' && verb != 'e' && decimals < 0)) {
        return real_format(real, text);
    }
    decimals = decimals < DECIMALS_MAX ? decimals : DECIMALS_MAX;
    if (verb == 'f') {
        (void)snprintf(text, NUMBER_TEXT_MAX, "%.*f", decimals, real);
    } else if (verb == 'e') {
        (void)snprintf(text, NUMBER_TEXT_MAX, "%.*e", decimals, real);
    } else {
        (void)snprintf(text, NUMBER_TEXT_MAX, "%.*g", decimals, real);
    }
    return bytes_of_str(text);
}

struct bytes datum_to_text(const struct template_value *datum, struct line_fields *fields)
{
    char text[NUMBER_TEXT_MAX];
    switch (datum->kind) {
    case DATUM_TEXT:
    case DATUM_JSON:
        break;
    case DATUM_INTEGER:
        (void)snprintf(text, sizeof(text), "%" PRId64, datum->integer);
        return fields_copy_text(fields, bytes_of_str(text));
    case DATUM_BOOL:
        return bytes_of_str(datum->integer != 0 ? "true" : "false");
    case DATUM_TIME:
        return time_format_layout(datum->integer,
                                  BYTES_LITERAL("2006-01-02 15:04:05.999999999 -0700 MST"), fields);
    case DATUM_REAL:
        return fields_copy_text(fields, format_double(datum->real, 'v', -1, text));
    }
    return datum->text;
}

/* ---- printf ---------------------------------------------------------------------------------- */

struct printf_verb {
    uint8_t letter; /* conversion character; 0 at the end of the format */
    bool is_left;
    bool has_zeros;
    bool has_plus;
    int width;
    int precision; /* -1 if not specified */
};

static int parse_verb_number(struct bytes *format)
{
    int number = 0;
    for (; format->len > 0 && isdigit(format->data[0]); *format = bytes_from(*format, 1)) {
        number = number > TEMPLATE_TEXT_MAX ? number : 10 * number + (format->data[0] - '0');
    }
    return number;
}

static struct printf_verb parse_printf_verb(struct bytes *format)
{
    struct printf_verb verb = {.precision = -1};
    for (; format->len > 0 && memchr("-+0# ", format->data[0], 5) != NULL;
         *format = bytes_from(*format, 1)) {
        verb.is_left |= format->data[0] == '-';
        verb.has_plus |= format->data[0] == '+';
        verb.has_zeros |= format->data[0] == '0';
    }
    verb.width = parse_verb_number(format);
    if (bytes_has_prefix(*format, BYTES_LITERAL("."))) {
        *format = bytes_from(*format, 1);
        verb.precision = parse_verb_number(format);
    }
    verb.letter = format->len > 0 ? format->data[0] : 0;
    *format = bytes_from(*format, format->len > 0);
    return verb;
}

static struct bytes quote_as_go_string(struct bytes text, struct line_fields *fields)
{
    static const char named[] = "\"\\\n\r\t";
    struct text_builder out = {.fields = fields};
    text_builder_add(&out, BYTES_LITERAL("\""));
    while (text.len > 0) {
        const char *name = memchr(named, text.data[0], sizeof(named) - 1);
        size_t len = name != NULL ? 0 : text_shown_len(text);
        char escape[8];
        if (name != NULL) {
            (void)snprintf(escape, sizeof(escape), "\\%c", "\"\\nrt"[name - named]);
        } else if (len == 0) {
            (void)snprintf(escape, sizeof(escape), "\\x%02x", (unsigned)text.data[0]);
        }
        text_builder_add(&out, len > 0 ? bytes_of(text.data, len) : bytes_of_str(escape));
        text = bytes_from(text, len > 0 ? len : 1);
    }
    text_builder_add(&out, BYTES_LITERAL("\""));
    return text_builder_bytes(&out);
}

static void format_printf_argument(struct text_builder *out, struct printf_verb verb,
                                   const struct template_value *datum)
{
    char scratch[NUMBER_TEXT_MAX];
    struct bytes text;
    bool is_number = true;
    if (verb.letter == 'd') {
        text = datum_to_text(
            &(struct template_value){.kind = DATUM_INTEGER, .integer = datum_to_integer(datum)},
            out->fields);
    } else if (verb.letter == 'x' || verb.letter == 'X') {
        (void)snprintf(scratch, sizeof(scratch), verb.letter == 'x' ? "%" PRIx64 : "%" PRIX64,
                       (uint64_t)datum_to_integer(datum));
        text = bytes_of_str(scratch);
    } else if (memchr("feg", verb.letter, 3) != NULL || datum->kind == DATUM_REAL) {
        text = format_double(datum_to_double(datum), verb.letter, verb.precision, scratch);
    } else {
        is_number = false;
        text = datum_to_text(datum, out->fields);
        text.len = verb.precision < 0 ? text.len : utf8_prefix_bytes(text, verb.precision);
        text = verb.letter == 'q' ? quote_as_go_string(text, out->fields) : text;
    }
    bool is_negative = is_number && bytes_has_prefix(text, BYTES_LITERAL("-"));
    struct bytes sign = bytes_of_str(is_negative ? "-" : is_number && verb.has_plus ? "+" : "");
    text = bytes_from(text, is_negative);
    int64_t padding = verb.width == 0 ? 0 : verb.width - (int64_t)sign.len - utf8_char_count(text);
    text_builder_repeat(out, BYTES_LITERAL(" "), verb.is_left || verb.has_zeros ? 0 : padding);
    text_builder_add(out, sign);
    text_builder_repeat(out, BYTES_LITERAL("0"), !verb.is_left && verb.has_zeros ? padding : 0);
    text_builder_add(out, text);
    text_builder_repeat(out, BYTES_LITERAL(" "), verb.is_left ? padding : 0);
}

struct template_value template_printf(struct template_call *call)
{
    struct bytes format = datum_to_text(&call->operands[0], call->fields);
    struct text_builder out = {.fields = call->fields};
    size_t next = 1;
    while (call->error == NULL) {
        size_t at = bytes_find(format, '%');
        text_builder_add(&out, bytes_of(format.data, at));
        if (at == format.len) {
            break;
        }
        format = bytes_from(format, at + 1);
        struct printf_verb verb = parse_printf_verb(&format);
        if (verb.letter == '%') {
            text_builder_add(&out, BYTES_LITERAL("%"));
        } else if (memchr("svdfegxXqt", verb.letter, 10) == NULL) {
            call->error = "the verbs are %s %v %d %f %e %g %x %X %q %t";
        } else if (next == call->count) {
            call->error = "there are more verbs than values";
        } else {
            format_printf_argument(&out, verb, &call->operands[next++]);
        }
    }
    return datum_of_text(text_builder_bytes(&out));
}
