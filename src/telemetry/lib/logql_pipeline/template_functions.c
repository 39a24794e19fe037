/* Implements the template functions, with the same names and operand order as in Loki. */
#include "logql_pipeline/template.h"

#include "text/text.h"

#include <ctype.h>
#include <math.h>

/* Flags for `template_function.variant`, which select the behavior of a shared implementation. */
enum {
    AT_LEFT = 1,
    AT_RIGHT = 2,
    TEXT_FIRST = 4, /* the subject string is the first operand, as in the older function names */
    IS_LESS = 1,
    IS_SAME = 2,
    IS_MORE = 4
};

static struct bytes text_operand(struct template_call *call, size_t index)
{
    return datum_to_text(&call->operands[index], call->fields);
}

/* Returns the string that the function operates on: the first or the last operand, depending on the
 * variant. other_string_operand returns the remaining operands. */
static struct bytes main_string_operand(struct template_call *call)
{
    return text_operand(call, (call->variant & TEXT_FIRST) != 0 ? 0 : call->count - 1);
}

static struct bytes other_string_operand(struct template_call *call, size_t index)
{
    return text_operand(call, index + ((call->variant & TEXT_FIRST) != 0));
}

static struct template_value datum_of_integer(enum template_value_kind kind, int64_t whole)
{
    return (struct template_value){.kind = kind, .integer = whole};
}

static struct template_value datum_of_real(double real)
{
    return (struct template_value){.kind = DATUM_REAL, .real = real};
}

/* ---- strings --------------------------------------------------------------------------------- */

static struct template_value call_current_log_line(struct template_call *call)
{
    return datum_of_text(call->fields->text);
}

/* Converts a code point to upper or lower case. Handles ASCII, and the Latin-1, Greek and Cyrillic
 * letters whose UTF-8 length does not change. */
static unsigned convert_letter_case(unsigned letter, bool to_upper)
{
    static const struct {
        uint16_t first; /* first upper-case code point of the range */
        uint16_t last;
        uint16_t distance;
    } ranges[] = {{'A', 'Z', 32},     {0xc0, 0xd6, 32},   {0xd8, 0xde, 32},  {0x391, 0x3a1, 32},
                  {0x3a3, 0x3ab, 32}, {0x400, 0x40f, 80}, {0x410, 0x42f, 32}};

    for (size_t i = 0; i < COUNT_OF(ranges); i++) {
        unsigned upper = to_upper ? letter - ranges[i].distance : letter;
        if (upper >= ranges[i].first && upper <= ranges[i].last) {
            return to_upper ? upper : upper + ranges[i].distance;
        }
    }
    return letter;
}

static struct template_value call_change_case(struct template_call *call)
{
    struct text_builder out = {.fields = call->fields};
    text_builder_add(&out, text_operand(call, 0));
    bool begins_word = true;
    for (size_t at = 0, len = 0; at < out.len; at += len) {
        uint8_t *c = out.data + at;
        len = utf8_prefix_bytes(bytes_of(c, out.len - at), 1);
        bool changes = call->variant != 't' || begins_word;
        begins_word = c[0] < 0x80 && !isalnum(c[0]) && c[0] != '_';
        if (changes && c[0] < 0x80) {
            c[0] = (uint8_t)convert_letter_case(c[0], call->variant != 'l');
        } else if (changes && len == 2) {
            unsigned letter =
                convert_letter_case((c[0] & 0x1fU) << 6 | (c[1] & 0x3fU), call->variant != 'l');
            c[0] = (uint8_t)(0xc0 | letter >> 6);
            c[1] = (uint8_t)(0x80 | (letter & 0x3f));
        }
    }
    return datum_of_text(text_builder_bytes(&out));
}

static struct template_value call_trim(struct template_call *call)
{
    struct bytes text = main_string_operand(call);
    struct bytes set =
        call->count > 1 ? other_string_operand(call, 0) : BYTES_LITERAL(" \t\n\r\v\f");
    /* limit the set, so that the cost depends only on the length of the text */
    set.len = utf8_prefix_bytes(set, 256);
    size_t start = (call->variant & AT_LEFT) != 0 ? text.len : 0;
    size_t end = (call->variant & AT_RIGHT) != 0 ? 0 : text.len;
    for (size_t at = 0, len = 0; at < text.len; at += len) {
        len = utf8_prefix_bytes(bytes_from(text, at), 1);
        if (offset_in_text(set, bytes_of(text.data + at, len)) == SIZE_MAX) {
            start = at < start ? at : start;
            end = at + len > end ? at + len : end;
        }
    }
    return datum_of_text(start < end ? bytes_of(text.data + start, end - start)
                                     : bytes_of(NULL, 0));
}

static bool has_affix(struct bytes text, struct bytes affix, int variant)
{
    return text.len >= affix.len &&
           bytes_has_prefix(bytes_from(text, (variant & AT_LEFT) != 0 ? 0 : text.len - affix.len),
                            affix);
}

static struct template_value call_trim_affix(struct template_call *call)
{
    struct bytes text = main_string_operand(call);
    struct bytes affix = other_string_operand(call, 0);
    if (has_affix(text, affix, call->variant)) {
        text = (call->variant & AT_LEFT) != 0 ? bytes_from(text, affix.len)
                                              : bytes_of(text.data, text.len - affix.len);
    }
    return datum_of_text(text);
}

static struct template_value call_contains(struct template_call *call)
{
    struct bytes text = text_operand(call, 1);
    struct bytes part = text_operand(call, 0);
    return datum_of_integer(DATUM_BOOL, call->variant == 0 ? offset_in_text(text, part) != SIZE_MAX
                                                           : has_affix(text, part, call->variant));
}

/* Appends `text` with the first `times` occurrences of `old` replaced by `new`. A negative `times`
 * replaces all. */
static void append_with_replacements(struct text_builder *out, struct bytes text, struct bytes old,
                                     struct bytes new, int64_t times)
{
    for (size_t at; times != 0 && (at = offset_in_text(text, old)) != SIZE_MAX;
         times -= times > 0) {
        text_builder_add(out, bytes_of(text.data, at));
        text_builder_add(out, new);
        text = bytes_from(text, at + old.len);
        if (old.len == 0 && text.len == 0) {
            break;
        }
        /* an empty `old` matches between all characters, so advance by one */
        size_t letter = utf8_prefix_bytes(text, old.len == 0);
        text_builder_add(out, bytes_of(text.data, letter));
        text = bytes_from(text, letter);
    }
    text_builder_add(out, text);
}

static struct template_value call_replace(struct template_call *call)
{
    struct text_builder out = {.fields = call->fields};
    append_with_replacements(&out, main_string_operand(call), other_string_operand(call, 0),
                             other_string_operand(call, 1),
                             call->count > 3 ? datum_to_integer(&call->operands[3]) : -1);
    return datum_of_text(text_builder_bytes(&out));
}

static struct template_value call_repeat(struct template_call *call)
{
    struct text_builder out = {.fields = call->fields};
    text_builder_repeat(&out, text_operand(call, 1), datum_to_integer(&call->operands[0]));
    return datum_of_text(text_builder_bytes(&out));
}

static struct template_value call_indent(struct template_call *call)
{
    struct text_builder margin = {.fields = call->fields};
    text_builder_add(&margin, BYTES_LITERAL("\n"));
    text_builder_repeat(&margin, BYTES_LITERAL(" "), datum_to_integer(&call->operands[0]));
    struct text_builder out = {.fields = call->fields};
    text_builder_add(
        &out, bytes_from(text_builder_bytes(&margin), margin.len > 0 && call->variant != 'n'));
    append_with_replacements(&out, text_operand(call, 1), BYTES_LITERAL("\n"),
                             text_builder_bytes(&margin), -1);
    return datum_of_text(text_builder_bytes(&out));
}

static struct template_value call_trunc(struct template_call *call)
{
    struct bytes text = text_operand(call, 1);
    int64_t count = datum_to_integer(&call->operands[0]);
    return datum_of_text(
        count >= 0 ? bytes_of(text.data, utf8_prefix_bytes(text, count))
                   : bytes_from(text, utf8_prefix_bytes(text, utf8_char_count(text) + count)));
}

static struct template_value call_substr(struct template_call *call)
{
    struct bytes text = text_operand(call, 2);
    int64_t end = datum_to_integer(&call->operands[1]);
    text.len = end < 0 ? text.len : utf8_prefix_bytes(text, end);
    return datum_of_text(
        bytes_from(text, utf8_prefix_bytes(text, datum_to_integer(&call->operands[0]))));
}

static struct template_value call_align(struct template_call *call)
{
    struct bytes text = text_operand(call, 1);
    int64_t width = datum_to_integer(&call->operands[0]);
    int64_t padding = width < 0 ? 0 : width - utf8_char_count(text);
    struct text_builder out = {.fields = call->fields};
    if (call->variant == AT_LEFT) {
        text_builder_add(
            &out, bytes_of(text.data, padding < 0 ? utf8_prefix_bytes(text, width) : text.len));
    }
    text_builder_repeat(&out, BYTES_LITERAL(" "), padding);
    if (call->variant == AT_RIGHT) {
        text_builder_add(&out, bytes_from(text, utf8_prefix_bytes(text, -padding)));
    }
    return datum_of_text(text_builder_bytes(&out));
}

static struct template_value call_len(struct template_call *call)
{
    if (call->operands->kind == DATUM_JSON) {
        struct json_member_iterator members = json_members_of(call->operands, call->fields);
        for (struct template_value key, value; json_members_next(&members, &key, &value);) {
        }
        return datum_of_integer(DATUM_INTEGER, members.count);
    }
    return datum_of_integer(DATUM_INTEGER, (int64_t)text_operand(call, 0).len);
}

static struct template_value call_print(struct template_call *call)
{
    struct text_builder out = {.fields = call->fields};
    for (size_t i = 0; i < call->count; i++) {
        bool parts = i > 0 && (call->variant == 'n' || (call->operands[i - 1].kind != DATUM_TEXT &&
                                                        call->operands[i].kind != DATUM_TEXT));
        text_builder_repeat(&out, BYTES_LITERAL(" "), parts);
        text_builder_add(&out, text_operand(call, i));
    }
    text_builder_repeat(&out, BYTES_LITERAL("\n"), call->variant == 'n');
    return datum_of_text(text_builder_bytes(&out));
}

static struct template_value call_encode_or_decode(struct template_call *call)
{
    struct text_builder text = {.fields = call->fields};
    text_builder_add(&text, text_operand(call, 0));
    text_builder_repeat(&text, BYTES_LITERAL("="),
                        call->variant == 'b' ? (int64_t)(-text.len % 4) : 0);
    struct bytes given = text_builder_bytes(&text);
    struct buf coded;
    buf_init(&coded, 3 * given.len + 4);
    enum err err = call->variant == 'B'   ? text_base64_encode(given, &coded)
                   : call->variant == 'b' ? text_base64_decode(given, &coded)
                   : call->variant == 'U' ? text_percent_encode(given, " ", &coded)
                                          : text_percent_decode(given, true, &coded);
    call->error = err == ERR_OK ? NULL : "the string is not valid in that encoding";
    struct text_builder out = {.fields = call->fields};
    append_with_replacements(&out, buf_bytes(&coded), BYTES_LITERAL(" "), BYTES_LITERAL("+"),
                             call->variant == 'U' ? -1 : 0);
    buf_done(&coded);
    return datum_of_text(text_builder_bytes(&out));
}

static struct template_value call_regex_count_or_replace(struct template_call *call)
{
    struct line_fields *fields = call->fields;
    struct bytes text = text_operand(call, 1);
    struct bytes new = call->count > 2 ? text_operand(call, 2) : bytes_of(NULL, 0);
    struct text_builder out = {.fields = fields};
    int64_t count = 0;
    for (bool found = true; found && fields->err == ERR_OK; count += found) {
        fields->err = count == 0 ? regex_go_find_first(call->regex, text, &found, fields->note)
                                 : regex_go_find_next(call->regex, &found, fields->note);
        text_builder_add(&out, regex_go_text_before_match(call->regex));
        if ((uint64_t)count * new.len > FIELDS_ARENA_MAX) {
            /* references to empty groups cost time but produce no output, so they need this
             * separate limit */
            fields_abort_on_memory_limit(fields);
        } else if (found && call->variant == '$') {
            for (struct bytes rest = new; rest.len > 0;) {
                text_builder_add(&out, regex_go_next_replacement_piece(call->regex, &rest));
            }
        } else if (found) {
            text_builder_add(&out, new);
        }
    }
    return call->count > 2 ? datum_of_text(text_builder_bytes(&out))
                           : datum_of_integer(DATUM_INTEGER, count);
}

/* ---- comparisons and logic ------------------------------------------------------------------- */

static int compare_values(const struct template_value *a, const struct template_value *b)
{
    if (a->kind == DATUM_TEXT) {
        int order = bytes_cmp(a->text, b->text);
        return order < 0 ? IS_LESS : order > 0 ? IS_MORE : IS_SAME;
    }
    if (a->kind == DATUM_REAL || b->kind == DATUM_REAL) {
        double left = datum_to_double(a);
        double right = datum_to_double(b);
        return left < right ? IS_LESS : left > right ? IS_MORE : left >= right ? IS_SAME : 0;
    }
    return a->integer < b->integer ? IS_LESS : a->integer > b->integer ? IS_MORE : IS_SAME;
}

static struct template_value call_compare(struct template_call *call)
{
    const struct template_value *first = &call->operands[0];
    for (size_t i = 1; i < call->count; i++) {
        if ((first->kind == DATUM_TEXT) != (call->operands[i].kind == DATUM_TEXT)) {
            call->error = "a label is a string and can only be compared with a string; use (int "
                          ".name) for a number";
        } else if ((compare_values(first, &call->operands[i]) & call->variant) != 0) {
            return datum_of_integer(DATUM_BOOL, true);
        }
    }
    return datum_of_integer(DATUM_BOOL, false);
}

static struct template_value call_not(struct template_call *call)
{
    return datum_of_integer(DATUM_BOOL, !datum_is_true(&call->operands[0]));
}

static struct template_value call_default(struct template_call *call)
{
    return call->operands[call->count > 1 && datum_is_true(&call->operands[1])];
}

/* ---- numbers --------------------------------------------------------------------------------- */

/* Applies the integer operator `sign`; '<' means min and '>' means max. Overflow wraps around, as
 * in Go. */
static int64_t apply_integer_operator(int64_t a, int sign, int64_t b)
{
    switch (sign) {
    case '+':
        return (int64_t)((uint64_t)a + (uint64_t)b);
    case '-':
        return (int64_t)((uint64_t)a - (uint64_t)b);
    case '*':
        return (int64_t)((uint64_t)a * (uint64_t)b);
    case '/':
        return b == -1 || b == 0 ? (int64_t)(0 - (uint64_t)a) : a / b;
    case '%':
        return b == -1 || b == 0 ? 0 : a % b;
    default:
        return (sign == '<') == (a < b) ? a : b;
    }
}

static struct template_value call_integer_math(struct template_call *call)
{
    int64_t result = datum_to_integer(&call->operands[0]);
    for (size_t i = 1; i < call->count; i++) {
        int64_t next = datum_to_integer(&call->operands[i]);
        if (next == 0 && (call->variant == '/' || call->variant == '%')) {
            call->error = "division by zero";
        }
        result = apply_integer_operator(result, call->variant, next);
    }
    return datum_of_integer(DATUM_INTEGER, result);
}

static struct template_value call_float_math(struct template_call *call)
{
    double result = datum_to_double(&call->operands[0]);
    int sign = call->variant;
    for (size_t i = 1; i < call->count; i++) {
        double next = datum_to_double(&call->operands[i]);
        if (sign == '/' && fpclassify(next) == FP_ZERO) {
            call->error = "division by zero";
            break;
        }
        result = sign == '+'   ? result + next
                 : sign == '-' ? result - next
                 : sign == '*' ? result * next
                 : sign == '/' ? result / next
                 : sign == '<' ? fmin(result, next)
                               : fmax(result, next);
    }
    return datum_of_real(sign == 'c' ? ceil(result) : sign == 'f' ? floor(result) : result);
}

/* Implements `round`. The operands are the number, the count of decimals, and optionally the
 * fraction at which to round up (default 0.5). */
static struct template_value call_round(struct template_call *call)
{
    double scale = pow(10, datum_to_double(&call->operands[1]));
    double scaled = scale * datum_to_double(&call->operands[0]);
    double from = call->count > 2 ? datum_to_double(&call->operands[2]) : 0.5;
    double whole = trunc(scaled);
    return datum_of_real((fabs(scaled - whole) >= from ? whole + copysign(1, scaled) : whole) /
                         scale);
}

static struct template_value call_parse_duration_or_bytes(struct template_call *call)
{
    double real = 0;
    if (!ql_read_number(text_operand(call, 0), (enum ql_value_unit)call->variant, &real)) {
        call->error = "the string is not a number with a valid unit";
    }
    return datum_of_real(real);
}

/* ---- times ----------------------------------------------------------------------------------- */

static struct template_value call_log_line_timestamp(struct template_call *call)
{
    return datum_of_integer(DATUM_TIME, call->fields->time);
}

/* Returns the last operand as Unix time in ns. A plain number is interpreted as seconds. */
static int64_t time_operand(struct template_call *call)
{
    const struct template_value *given = &call->operands[call->count - 1];
    if (given->kind == DATUM_TEXT) {
        call->error = "expected a time: __timestamp__, or the result of toDate or unixToTime";
    }
    return apply_integer_operator(datum_to_integer(given), '*',
                                  given->kind == DATUM_TIME ? 1 : 1000000000);
}

static struct template_value call_date(struct template_call *call)
{
    return datum_of_text(
        time_format_layout(time_operand(call), text_operand(call, 0), call->fields));
}

static struct template_value call_unix_epoch(struct template_call *call)
{
    struct template_value count =
        datum_of_integer(DATUM_INTEGER, time_operand(call) / call->variant);
    return datum_of_text(datum_to_text(&count, call->fields));
}

static struct template_value call_now(struct template_call *call)
{
    return datum_of_integer(DATUM_TIME, call->fields->host->now());
}

/* Implements `toDate` and, with a zone between the layout and the text, `toDateInZone`. */
static struct template_value call_to_date(struct template_call *call)
{
    int64_t time = 0;
    struct bytes zone = BYTES_LITERAL("");
    if (call->count == 3) {
        call->error = time_zone_lookup(text_operand(call, 1), call->fields, &zone);
    }
    if (call->error == NULL && !time_parse_layout(text_operand(call, call->count - 1),
                                                  text_operand(call, 0), zone, &time)) {
        call->error = "the string is not a time after 1970 in that layout";
    }
    return datum_of_integer(DATUM_TIME, time);
}

/* Implements `unixToTime`. The number of digits selects the unit: days, seconds, ms, us or ns. */
static struct template_value call_unix_to_time(struct template_call *call)
{
    static const int64_t units[] = {
        [5] = INT64_C(86400000000000), [10] = 1000000000, [13] = 1000000, [16] = 1000, [19] = 1};
    struct bytes text = text_operand(call, 0);
    int64_t unit = text.len < COUNT_OF(units) ? units[text.len] : 0;
    uint64_t count = 0;
    int64_t time = 0;
    if (unit == 0 || text_parse_u64(text, &count) != ERR_OK ||
        __builtin_mul_overflow(count, unit, &time)) {
        call->error = "a Unix time must have 5, 10, 13, 16 or 19 digits";
    }
    return datum_of_integer(DATUM_TIME, time);
}

/* ---- function table -------------------------------------------------------------------------- */

/* clang-format off */
#define MANY TEMPLATE_OPERANDS_MAX
#define ONE(name, call, least, most, variant) {name, call, least, most, variant, false}

static const struct template_function TEMPLATE_FUNCTIONS[] = {
    ONE("__line__", call_current_log_line, 0, 0, 0),        ONE("__timestamp__", call_log_line_timestamp, 0, 0, 0),
    ONE("lower", call_change_case, 1, 1, 'l'),         ONE("ToLower", call_change_case, 1, 1, 'l'),
    ONE("upper", call_change_case, 1, 1, 'u'),         ONE("ToUpper", call_change_case, 1, 1, 'u'),
    ONE("title", call_change_case, 1, 1, 't'),         ONE("len", call_len, 1, 1, 0),
    ONE("trim", call_trim, 1, 1, AT_LEFT | AT_RIGHT),
    ONE("TrimSpace", call_trim, 1, 1, AT_LEFT | AT_RIGHT),
    ONE("trimAll", call_trim, 2, 2, AT_LEFT | AT_RIGHT),
    ONE("Trim", call_trim, 2, 2, AT_LEFT | AT_RIGHT | TEXT_FIRST),
    ONE("TrimLeft", call_trim, 2, 2, AT_LEFT | TEXT_FIRST),
    ONE("TrimRight", call_trim, 2, 2, AT_RIGHT | TEXT_FIRST),
    ONE("trimPrefix", call_trim_affix, 2, 2, AT_LEFT),
    ONE("trimSuffix", call_trim_affix, 2, 2, AT_RIGHT),
    ONE("TrimPrefix", call_trim_affix, 2, 2, AT_LEFT | TEXT_FIRST),
    ONE("TrimSuffix", call_trim_affix, 2, 2, AT_RIGHT | TEXT_FIRST),
    ONE("contains", call_contains, 2, 2, 0),         ONE("repeat", call_repeat, 2, 2, 0),
    ONE("hasPrefix", call_contains, 2, 2, AT_LEFT),  ONE("hasSuffix", call_contains, 2, 2, AT_RIGHT),
    ONE("replace", call_replace, 3, 3, 0),      ONE("Replace", call_replace, 4, 4, TEXT_FIRST),
    ONE("indent", call_indent, 2, 2, 0),        ONE("nindent", call_indent, 2, 2, 'n'),
    ONE("trunc", call_trunc, 2, 2, 0),          ONE("substr", call_substr, 3, 3, 0),
    ONE("alignLeft", call_align, 2, 2, AT_LEFT), ONE("alignRight", call_align, 2, 2, AT_RIGHT),
    ONE("print", call_print, 0, MANY, 0),       ONE("println", call_print, 0, MANY, 'n'),
    ONE("printf", template_printf, 1, MANY, 0), ONE("urlquery", call_encode_or_decode, 1, 1, 'U'),
    ONE("b64enc", call_encode_or_decode, 1, 1, 'B'),      ONE("b64dec", call_encode_or_decode, 1, 1, 'b'),
    ONE("urlencode", call_encode_or_decode, 1, 1, 'U'),   ONE("urldecode", call_encode_or_decode, 1, 1, 'u'),
    {"regexReplaceAll", call_regex_count_or_replace, 3, 3, '$', true},
    {"regexReplaceAllLiteral", call_regex_count_or_replace, 3, 3, 0, true},
    {"count", call_regex_count_or_replace, 2, 2, 0, true},
    ONE("and", NULL, 1, MANY, false),           ONE("or", NULL, 1, MANY, true),
    ONE("not", call_not, 1, 1, 0),              ONE("default", call_default, 1, 2, 0),
    ONE("eq", call_compare, 2, MANY, IS_SAME),  ONE("ne", call_compare, 2, 2, IS_LESS | IS_MORE),
    ONE("lt", call_compare, 2, 2, IS_LESS),     ONE("le", call_compare, 2, 2, IS_LESS | IS_SAME),
    ONE("gt", call_compare, 2, 2, IS_MORE),     ONE("ge", call_compare, 2, 2, IS_MORE | IS_SAME),
    ONE("int", call_integer_math, 1, 1, 0),            ONE("float64", call_float_math, 1, 1, 0),
    ONE("add", call_integer_math, 1, MANY, '+'),       ONE("addf", call_float_math, 1, MANY, '+'),
    ONE("sub", call_integer_math, 2, 2, '-'),          ONE("subf", call_float_math, 1, MANY, '-'),
    ONE("mul", call_integer_math, 1, MANY, '*'),       ONE("mulf", call_float_math, 1, MANY, '*'),
    ONE("div", call_integer_math, 2, 2, '/'),          ONE("divf", call_float_math, 1, MANY, '/'),
    ONE("min", call_integer_math, 1, MANY, '<'),       ONE("minf", call_float_math, 1, MANY, '<'),
    ONE("max", call_integer_math, 1, MANY, '>'),       ONE("maxf", call_float_math, 1, MANY, '>'),
    ONE("mod", call_integer_math, 2, 2, '%'),          ONE("round", call_round, 2, 3, 0),
    ONE("ceil", call_float_math, 1, 1, 'c'),          ONE("floor", call_float_math, 1, 1, 'f'),
    ONE("humanize", template_humanize, 1, 1, 0), ONE("humanize1024", template_humanize, 1, 1, 'i'),
    ONE("humanizeDuration", template_humanize, 1, 1, 'd'),
    ONE("humanizePercentage", template_humanize, 1, 1, '%'),
    ONE("humanizeTimestamp", template_humanize, 1, 1, 't'),
    ONE("bytes", call_parse_duration_or_bytes, 1, 1, QL_BYTES), ONE("duration", call_parse_duration_or_bytes, 1, 1, QL_DURATION),
    ONE("duration_seconds", call_parse_duration_or_bytes, 1, 1, QL_DURATION),
    ONE("date", call_date, 2, 2, 0),            ONE("toDate", call_to_date, 2, 2, 0),
    ONE("now", call_now, 0, 0, 0),              ONE("toDateInZone", call_to_date, 3, 3, 0),
    ONE("fromJson", template_from_json, 1, 1, 0), ONE("index", template_index, 2, MANY, 0),
    ONE("unixToTime", call_unix_to_time, 1, 1, 0), ONE("unixEpoch", call_unix_epoch, 1, 1, 1000000000),
    ONE("unixEpochMillis", call_unix_epoch, 1, 1, 1000000), ONE("unixEpochNanos", call_unix_epoch, 1, 1, 1),
};

/* clang-format on */

const struct template_function *template_function_named(struct bytes name)
{
    for (size_t i = 0; i < COUNT_OF(TEMPLATE_FUNCTIONS); i++) {
        if (bytes_eq_str(name, TEMPLATE_FUNCTIONS[i].name)) {
            return &TEMPLATE_FUNCTIONS[i];
        }
    }
    return NULL;
}
