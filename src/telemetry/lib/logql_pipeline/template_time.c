/* Formats and parses times using Go layouts. Both directions go through a fixed-width string
 * (TIME_FORM): each layout element copies its digits from or into that string. Times are formatted
 * in UTC, and times before 1970 are not supported. */
#include "logql_pipeline/template.h"

#include "text/text.h"
#include "timezone/timezone.h"

#include <ctype.h>
#include <stdio.h>

#define TIME_FORM "1970-01-01T00:00:00.000000000+00:00"

enum {
    AT_MONTH = 5,
    AT_HOUR = 11,
    AT_FRACTION = 20,
    AT_ZONE = 29,
    FRACTION_DIGITS = 9,
    NS_IN_S = 1000000000,
    S_IN_DAY = 86400,
    ZONE_NAME_MAX = 128
};

enum go_time_layout_element_kind {
    LAYOUT_LETTER,
    LAYOUT_DIGITS,
    LAYOUT_SHORT, /* digits without a leading zero */
    LAYOUT_BLANK, /* digits with a space instead of a leading zero */
    LAYOUT_MONTH,
    LAYOUT_WEEKDAY,
    LAYOUT_NOON,
    LAYOUT_FRACTION,
    LAYOUT_ZONE
};

struct go_time_layout_element {
    const char *text;
    enum go_time_layout_element_kind kind;
    size_t at; /* offset of the digits in TIME_FORM */
    size_t len;
    bool is_of_twelve;
    const char *in_utc;
};

/* clang-format off */
static const struct go_time_layout_element LAYOUT_PARTS[] = {
    {"2006", LAYOUT_DIGITS, .at = 0, .len = 4},  {"06", LAYOUT_DIGITS, .at = 2, .len = 2},
    {"01", LAYOUT_DIGITS, .at = 5, .len = 2},    {"02", LAYOUT_DIGITS, .at = 8, .len = 2},
    {"15", LAYOUT_DIGITS, .at = 11, .len = 2},   {"03", LAYOUT_DIGITS, 11, 2, true, NULL},
    {"04", LAYOUT_DIGITS, .at = 14, .len = 2},   {"05", LAYOUT_DIGITS, .at = 17, .len = 2},
    {"1", LAYOUT_SHORT, .at = 5, .len = 2},      {"2", LAYOUT_SHORT, .at = 8, .len = 2},
    {"3", LAYOUT_SHORT, 11, 2, true, NULL},      {"4", LAYOUT_SHORT, .at = 14, .len = 2},
    {"5", LAYOUT_SHORT, .at = 17, .len = 2},     {"_2006", LAYOUT_LETTER, .len = 1},
    {"_2", LAYOUT_BLANK, .at = 8, .len = 2},
    {"January", LAYOUT_MONTH, .len = 9},         {"Jan", LAYOUT_MONTH, .len = 3},
    {"Monday", LAYOUT_WEEKDAY, .len = 9},        {"Mon", LAYOUT_WEEKDAY, .len = 3},
    {"PM", LAYOUT_NOON, .len = 2},               {"pm", LAYOUT_NOON, .len = 2},
    {"MST", LAYOUT_ZONE, .in_utc = "UTC"},       {"Z07:00", LAYOUT_ZONE, .in_utc = "Z"},
    {"Z0700", LAYOUT_ZONE, .in_utc = "Z"},       {"Z07", LAYOUT_ZONE, .in_utc = "Z"},
    {"-07:00", LAYOUT_ZONE, .in_utc = "+00:00"}, {"-0700", LAYOUT_ZONE, .in_utc = "+0000"},
    {"-07", LAYOUT_ZONE, .in_utc = "+00"},
};
static const char *const MONTH_NAMES[] = {"January", "February", "March", "April", "May", "June",
    "July", "August", "September", "October", "November", "December", NULL};
static const char *const WEEKDAY_NAMES[] = {"Thursday", "Friday", "Saturday", "Sunday", "Monday",
    "Tuesday", "Wednesday", NULL};

/* clang-format on */

static size_t count_digits_at(struct bytes text, size_t at, size_t most)
{
    size_t end = at;
    while (end < text.len && end - at < most && isdigit(text.data[end])) {
        end++;
    }
    return end - at;
}

/* Removes and returns the next element of `*layout`, which must not be empty. */
static struct go_time_layout_element next_layout_part(struct bytes *layout)
{
    struct go_time_layout_element part = {.kind = LAYOUT_LETTER, .len = 1};
    size_t digits = count_digits_at(*layout, 1, FRACTION_DIGITS + 1);
    if ((layout->data[0] == '.' || layout->data[0] == ',') && digits > 0 &&
        digits <= FRACTION_DIGITS &&
        (memcmp(layout->data + 1, "000000000", digits) == 0 ||
         memcmp(layout->data + 1, "999999999", digits) == 0)) {
        part = (struct go_time_layout_element){.kind = LAYOUT_FRACTION, .len = digits};
    }
    size_t len = part.kind == LAYOUT_FRACTION ? 1 + digits : 1;
    for (size_t i = 0; i < COUNT_OF(LAYOUT_PARTS); i++) {
        if (bytes_has_prefix(*layout, bytes_of_str(LAYOUT_PARTS[i].text))) {
            part = LAYOUT_PARTS[i];
            len = part.kind == LAYOUT_LETTER ? 1 : strlen(part.text);
            break;
        }
    }
    part.text = (const char *)layout->data;
    *layout = bytes_from(*layout, len);
    return part;
}

static int two_digits_at(const char *form, size_t at)
{
    return 10 * (form[at] - '0') + (form[at + 1] - '0');
}

static void put_two_digits(char *form, size_t at, int number)
{
    form[at] = (char)('0' + number / 10);
    form[at + 1] = (char)('0' + number % 10);
}

static struct bytes truncate_name(const char *name, size_t len)
{
    return bytes_of(name, strnlen(name, len));
}

static void write_layout_part(struct text_builder *out, const struct go_time_layout_element *part,
                              const char *form, int64_t days)
{
    char scratch[2];
    struct bytes text = bytes_of(form + part->at, part->len);
    int hour = two_digits_at(form, AT_HOUR);
    if (part->is_of_twelve) {
        put_two_digits(scratch, 0, (hour + 11) % 12 + 1);
        text = bytes_of(scratch, 2);
    }
    if ((part->kind == LAYOUT_SHORT || part->kind == LAYOUT_BLANK) && text.data[0] == '0') {
        text_builder_repeat(out, BYTES_LITERAL(" "), part->kind == LAYOUT_BLANK);
        text = bytes_from(text, 1);
    } else if (part->kind == LAYOUT_LETTER) {
        text = bytes_of(part->text, 1);
    } else if (part->kind == LAYOUT_MONTH) {
        text = truncate_name(MONTH_NAMES[two_digits_at(form, AT_MONTH) - 1], part->len);
    } else if (part->kind == LAYOUT_WEEKDAY) {
        text = truncate_name(WEEKDAY_NAMES[days % 7], part->len);
    } else if (part->kind == LAYOUT_NOON) {
        text = bytes_of(&(part->text[0] == 'P' ? "AMPM" : "ampm")[hour < 12 ? 0 : 2], 2);
    } else if (part->kind == LAYOUT_ZONE) {
        text = bytes_of_str(part->in_utc);
    } else if (part->kind == LAYOUT_FRACTION) {
        text = bytes_of(form + AT_FRACTION, part->len);
        while (part->text[1] == '9' && text.len > 0 && text.data[text.len - 1] == '0') {
            text.len--;
        }
        text_builder_repeat(out, bytes_of(part->text, 1), text.len > 0);
    }
    text_builder_add(out, text);
}

struct bytes time_format_layout(int64_t time, struct bytes layout, struct line_fields *fields)
{
    time = time > 0 ? time : 0;
    char form[sizeof(TIME_FORM)];
    text_utc((uint64_t)time / 1000000, form);
    (void)snprintf(form + AT_FRACTION, sizeof(form) - AT_FRACTION, "%09d", (int)(time % NS_IN_S));
    struct text_builder out = {.fields = fields};
    while (layout.len > 0) {
        struct go_time_layout_element part = next_layout_part(&layout);
        write_layout_part(&out, &part, form, time / NS_IN_S / S_IN_DAY);
    }
    return text_builder_bytes(&out);
}

/* ---- parsing (each function returns the bytes consumed, or SIZE_MAX on error) ---------------- */

static size_t read_month_or_weekday_name(struct bytes text,
                                         const struct go_time_layout_element *part, char *form)
{
    const char *const *names = part->kind == LAYOUT_MONTH ? MONTH_NAMES : WEEKDAY_NAMES;
    for (int i = 0; names[i] != NULL; i++) {
        struct bytes name = truncate_name(names[i], part->len);
        if (text.len >= name.len && bytes_eq_nocase(bytes_of(text.data, name.len), name)) {
            if (part->kind == LAYOUT_MONTH) {
                put_two_digits(form, AT_MONTH, i + 1);
            }
            return name.len;
        }
    }
    return SIZE_MAX;
}

static size_t read_time_zone(struct bytes text, char *form)
{
    size_t len = 0;
    while (len < text.len && isupper(text.data[len])) {
        len++; /* "Z" and any zone name are treated as UTC */
    }
    if (len > 0 || count_digits_at(text, 1, 2) < 2) {
        return len > 0 ? len : SIZE_MAX;
    }
    memcpy(form + AT_ZONE, text.data, 3);
    len = text.len > 3 && text.data[3] == ':' ? 4 : 3;
    if (count_digits_at(text, len, 2) < 2) {
        return 3;
    }
    memcpy(form + AT_ZONE + 4, text.data + len, 2);
    return len + 2;
}

static size_t read_time_fraction(struct bytes text, char *form)
{
    size_t len = text.len > 0 && (text.data[0] == '.' || text.data[0] == ',')
                     ? count_digits_at(text, 1, SIZE_MAX)
                     : 0;
    if (len > 0) {
        memcpy(form + AT_FRACTION, text.data + 1, len < FRACTION_DIGITS ? len : FRACTION_DIGITS);
    }
    return len + (len > 0);
}

static size_t read_layout_part(struct bytes text, const struct go_time_layout_element *part,
                               char *form)
{
    switch (part->kind) {
    case LAYOUT_LETTER:
        return bytes_has_prefix(text, bytes_of(part->text, 1)) ? 1 : SIZE_MAX;
    case LAYOUT_MONTH:
    case LAYOUT_WEEKDAY:
        return read_month_or_weekday_name(text, part, form);
    case LAYOUT_NOON:
        if (text.len < 2 || (text.data[1] | 0x20) != 'm') {
            return SIZE_MAX;
        }
        put_two_digits(form, AT_HOUR,
                       two_digits_at(form, AT_HOUR) % 12 + ((text.data[0] | 0x20) == 'p' ? 12 : 0));
        return 2;
    case LAYOUT_FRACTION:
        return read_time_fraction(text, form);
    case LAYOUT_ZONE:
        return read_time_zone(text, form);
    case LAYOUT_DIGITS:
    case LAYOUT_SHORT:
    case LAYOUT_BLANK:
        break;
    }
    size_t at = part->kind == LAYOUT_BLANK && bytes_has_prefix(text, BYTES_LITERAL(" "));
    size_t len = count_digits_at(text, at, part->len);
    if (len == 0 || (part->kind == LAYOUT_DIGITS && len < part->len)) {
        return SIZE_MAX;
    }
    form[part->at] = '0';
    memcpy(form + part->at + part->len - len, text.data + at, len);
    if (part->at == 2) { /* two-digit year: add the century */
        put_two_digits(form, 0, two_digits_at(form, 2) < 69 ? 20 : 19);
    }
    return at + len;
}

/* Converts a local time to UTC. A local time that a change of the offset skips or repeats gets one
 * of the two offsets. */
static int64_t utc_of_local(int64_t local, struct bytes zone)
{
    const int64_t local_s = local / NS_IN_S;
    const int64_t guess_s = local_s - timezone_period_at(zone, local_s).offset_s;
    int64_t time = 0;
    return __builtin_sub_overflow(local, timezone_period_at(zone, guess_s).offset_s * NS_IN_S,
                                  &time)
               ? -1
               : time;
}

bool time_parse_layout(struct bytes text, struct bytes layout, struct bytes zone, int64_t *ret_time)
{
    char form[] = TIME_FORM;
    while (layout.len > 0) {
        struct go_time_layout_element part = next_layout_part(&layout);
        size_t len = read_layout_part(text, &part, form);
        if (len == SIZE_MAX) {
            return false;
        }
        /* An abbreviation such as CET leaves the zone in effect. */
        const struct bytes read = bytes_of(text.data, len);
        if (part.kind == LAYOUT_ZONE &&
            (!isupper(read.data[0]) || bytes_eq_str(read, "Z") || bytes_eq_str(read, "UTC"))) {
            zone.len = 0;
        }
        text = bytes_from(text, len);
        /* seconds may have a fraction even if the layout has none */
        if (part.at == AT_FRACTION - 3) {
            text = bytes_from(text, read_time_fraction(text, form));
        }
    }
    uint64_t time = 0;
    bool is_one = text.len == 0 && text_parse_utc_ns(bytes_of_str(form), &time) == ERR_OK &&
                  time <= INT64_MAX;
    const int64_t utc = !is_one        ? -1
                        : zone.len > 0 ? utc_of_local((int64_t)time, zone)
                                       : (int64_t)time;
    *ret_time = utc >= 0 ? utc : 0;
    return utc >= 0;
}

/* ---- time zones ------------------------------------------------------------------------------ */

static void cache_time_zone(struct bytes name, struct line_fields *fields)
{
    struct buf rules;
    buf_init(&rules, TIMEZONE_RULES_MAX);
    const bool is_known = fields->host->zone(name, &rules) == ERR_OK;
    fields->zones.max = (size_t)FIELDS_ZONES_MAX * 2 * TIMEZONE_RULES_MAX;
    struct writer to = writer_of(&fields->zones);
    write_blob(&to, name);
    write_u8(&to, is_known);
    write_blob(&to, buf_bytes(&rules));
    CHECK(to.err == ERR_OK);
    buf_done(&rules);
}

const char *time_zone_lookup(struct bytes name, struct line_fields *fields, struct bytes *ret_rules)
{
    static const char UNKNOWN[] = "unknown time zone: use an IANA name such as Europe/Berlin";
    if (name.len == 0 || bytes_eq_str(name, "UTC") || bytes_eq_str(name, "Local")) {
        *ret_rules = BYTES_LITERAL("");
        return NULL;
    }
    for (size_t count = 0, at = 0; count < FIELDS_ZONES_MAX && name.len <= ZONE_NAME_MAX; count++) {
        if (at == fields->zones.len) {
            cache_time_zone(name, fields);
        }
        struct reader from = reader_of(bytes_from(buf_bytes(&fields->zones), at));
        const bool is_same = bytes_eq(read_blob(&from, ZONE_NAME_MAX), name);
        const bool is_known = read_u8(&from) != 0;
        *ret_rules = read_blob(&from, TIMEZONE_RULES_MAX);
        if (is_same) {
            return is_known ? NULL : UNKNOWN;
        }
        at = fields->zones.len - reader_left(&from);
    }
    return name.len > ZONE_NAME_MAX ? UNKNOWN : "the query uses more than 16 time zones";
}
