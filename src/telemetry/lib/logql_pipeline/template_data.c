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
    GROWING_FIRST = 128,
    NUMBER_TEXT_MAX = 448, /* fits the largest double printed with DECIMALS_MAX decimals */
    DECIMALS_MAX = 100
};

void growing_add(struct growing *to, struct bytes text)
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
    if (text.len > to->room - to->len) {
        size_t room = 2 * to->len + text.len + GROWING_FIRST;
        uint8_t *data = fields_take(to->fields, room);
        if (data == NULL) {
            return;
        }
        to->data = to->len > 0 ? memcpy(data, to->data, to->len) : data;
        to->room = room;
    }
    memcpy(to->data + to->len, text.data, text.len);
    to->len += text.len;
}

void growing_repeat(struct growing *to, struct bytes text, int64_t times)
{
    for (; times > 0 && text.len > 0 && to->fields->err == ERR_OK; times--) {
        growing_add(to, text);
    }
}

size_t letters_len(struct bytes text, int64_t count)
{
    size_t at = 0;
    for (; count > 0 && at < text.len; count--) {
        size_t len = text_letter_len(bytes_from(text, at));
        at += len > 0 ? len : 1;
    }
    return at;
}

int64_t letters_count(struct bytes text)
{
    int64_t count = 0;
    for (; text.len > 0; count++) {
        text = bytes_from(text, letters_len(text, 1));
    }
    return count;
}

bool datum_is_true(const struct datum *datum)
{
    if (datum->kind == DATUM_JSON) {
        return text_trim(bytes_from(datum->text, 1)).len > 1; /* more than the closing bracket */
    }
    return datum->kind == DATUM_TEXT   ? datum->text.len > 0
           : datum->kind == DATUM_REAL ? fpclassify(datum->real) != FP_ZERO
                                       : datum->kind == DATUM_TIME || datum->whole != 0;
}

double datum_real(const struct datum *datum)
{
    double real = 0;
    if (datum->kind == DATUM_TEXT) {
        return logql_read_number(datum->text, LOGQL_NUMBER, &real) ? real : 0;
    }
    return datum->kind == DATUM_REAL ? datum->real : (double)datum->whole;
}

int64_t datum_whole(const struct datum *datum)
{
    if (datum->kind != DATUM_TEXT && datum->kind != DATUM_REAL) {
        return datum->whole;
    }
    bool is_negative = bytes_has_prefix(datum->text, BYTES_LITERAL("-"));
    uint64_t digits = 0;
    if (datum->kind == DATUM_TEXT &&
        text_parse_u64(bytes_from(datum->text, is_negative), &digits) == ERR_OK &&
        digits <= INT64_MAX) {
        return is_negative ? -(int64_t)digits : (int64_t)digits;
    }
    double real = datum_real(datum);
    return real > -0x1p63 && real < 0x1p63 ? (int64_t)real : 0;
}

/* Formats a double for the printf conversion `verb`. A `decimals` of -1 selects the default
 * precision. */
static struct bytes print_real(double real, int verb, int decimals, char text[NUMBER_TEXT_MAX])
{
    if (!isfinite(real) || (verb != 'f' && verb != 'e' && decimals < 0)) {
        return real_text(real, text);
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

struct bytes datum_text(const struct datum *datum, struct fields *fields)
{
    char text[NUMBER_TEXT_MAX];
    switch (datum->kind) {
    case DATUM_TEXT:
    case DATUM_JSON:
        break;
    case DATUM_WHOLE:
        (void)snprintf(text, sizeof(text), "%" PRId64, datum->whole);
        return fields_keep(fields, bytes_of_str(text));
    case DATUM_FLAG:
        return bytes_of_str(datum->whole != 0 ? "true" : "false");
    case DATUM_TIME:
        return time_by_layout(datum->whole,
                              BYTES_LITERAL("2006-01-02 15:04:05.999999999 -0700 MST"), fields);
    case DATUM_REAL:
        return fields_keep(fields, print_real(datum->real, 'v', -1, text));
    }
    return datum->text;
}

/* ---- printf ---------------------------------------------------------------------------------- */

struct print_verb {
    uint8_t letter; /* conversion character; 0 at the end of the format */
    bool is_left;
    bool has_zeros;
    bool has_plus;
    int width;
    int precision; /* -1 if not specified */
};

static int take_verb_number(struct bytes *format)
{
    int number = 0;
    for (; format->len > 0 && isdigit(format->data[0]); *format = bytes_from(*format, 1)) {
        number = number > TEMPLATE_TEXT_MAX ? number : 10 * number + (format->data[0] - '0');
    }
    return number;
}

static struct print_verb take_verb(struct bytes *format)
{
    struct print_verb verb = {.precision = -1};
    for (; format->len > 0 && memchr("-+0# ", format->data[0], 5) != NULL;
         *format = bytes_from(*format, 1)) {
        verb.is_left |= format->data[0] == '-';
        verb.has_plus |= format->data[0] == '+';
        verb.has_zeros |= format->data[0] == '0';
    }
    verb.width = take_verb_number(format);
    if (bytes_has_prefix(*format, BYTES_LITERAL("."))) {
        *format = bytes_from(*format, 1);
        verb.precision = take_verb_number(format);
    }
    verb.letter = format->len > 0 ? format->data[0] : 0;
    *format = bytes_from(*format, format->len > 0);
    return verb;
}

static struct bytes in_go_quotes(struct bytes text, struct fields *fields)
{
    static const char named[] = "\"\\\n\r\t";
    struct growing out = {.fields = fields};
    growing_add(&out, BYTES_LITERAL("\""));
    while (text.len > 0) {
        const char *name = memchr(named, text.data[0], sizeof(named) - 1);
        size_t len = name != NULL ? 0 : text_shown_len(text);
        char escape[8];
        if (name != NULL) {
            (void)snprintf(escape, sizeof(escape), "\\%c", "\"\\nrt"[name - named]);
        } else if (len == 0) {
            (void)snprintf(escape, sizeof(escape), "\\x%02x", (unsigned)text.data[0]);
        }
        growing_add(&out, len > 0 ? bytes_of(text.data, len) : bytes_of_str(escape));
        text = bytes_from(text, len > 0 ? len : 1);
    }
    growing_add(&out, BYTES_LITERAL("\""));
    return growing_text(&out);
}

static void print_by_verb(struct growing *out, struct print_verb verb, const struct datum *datum)
{
    char room[NUMBER_TEXT_MAX];
    struct bytes text;
    bool is_number = true;
    if (verb.letter == 'd') {
        text = datum_text(&(struct datum){.kind = DATUM_WHOLE, .whole = datum_whole(datum)},
                          out->fields);
    } else if (verb.letter == 'x' || verb.letter == 'X') {
        (void)snprintf(room, sizeof(room), verb.letter == 'x' ? "%" PRIx64 : "%" PRIX64,
                       (uint64_t)datum_whole(datum));
        text = bytes_of_str(room);
    } else if (memchr("feg", verb.letter, 3) != NULL || datum->kind == DATUM_REAL) {
        text = print_real(datum_real(datum), verb.letter, verb.precision, room);
    } else {
        is_number = false;
        text = datum_text(datum, out->fields);
        text.len = verb.precision < 0 ? text.len : letters_len(text, verb.precision);
        text = verb.letter == 'q' ? in_go_quotes(text, out->fields) : text;
    }
    bool is_negative = is_number && bytes_has_prefix(text, BYTES_LITERAL("-"));
    struct bytes sign = bytes_of_str(is_negative ? "-" : is_number && verb.has_plus ? "+" : "");
    text = bytes_from(text, is_negative);
    int64_t lack = verb.width == 0 ? 0 : verb.width - (int64_t)sign.len - letters_count(text);
    growing_repeat(out, BYTES_LITERAL(" "), verb.is_left || verb.has_zeros ? 0 : lack);
    growing_add(out, sign);
    growing_repeat(out, BYTES_LITERAL("0"), !verb.is_left && verb.has_zeros ? lack : 0);
    growing_add(out, text);
    growing_repeat(out, BYTES_LITERAL(" "), verb.is_left ? lack : 0);
}

struct datum template_printf(struct template_call *call)
{
    struct bytes format = datum_text(&call->operands[0], call->fields);
    struct growing out = {.fields = call->fields};
    size_t next = 1;
    while (call->wrong == NULL) {
        size_t at = bytes_find(format, '%');
        growing_add(&out, bytes_of(format.data, at));
        if (at == format.len) {
            break;
        }
        format = bytes_from(format, at + 1);
        struct print_verb verb = take_verb(&format);
        if (verb.letter == '%') {
            growing_add(&out, BYTES_LITERAL("%"));
        } else if (memchr("svdfegxXqt", verb.letter, 10) == NULL) {
            call->wrong = "the verbs are %s %v %d %f %e %g %x %X %q %t";
        } else if (next == call->count) {
            call->wrong = "there are more verbs than values";
        } else {
            print_by_verb(&out, verb, &call->operands[next++]);
        }
    }
    return datum_of_text(growing_text(&out));
}
