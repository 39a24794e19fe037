/* Computes the variants of a path, and compares path sets; see route_path_variants.h. */
#include "route/route_path_variants.h"

#include "text/text.h"

#define ANY_SEGMENT BYTES_LITERAL("\0")
#define PHP         BYTES_LITERAL(".php")

enum {
    /* The changes that work on whole segments, after escapes are decoded. */
    SEGMENT_CHANGES = ROUTE_VARIANT_SCRIPT | ROUTE_VARIANT_INDEX_PHP | ROUTE_VARIANT_TRIMMED |
                      ROUTE_VARIANT_MERGED | ROUTE_VARIANT_AUTHORITY
};

static bool has_suffix_nocase(struct bytes text, struct bytes suffix)
{
    return text.len >= suffix.len &&
           bytes_eq_nocase(bytes_from(text, text.len - suffix.len), suffix);
}

/* ---- which changes affect a path ------------------------------------------------------------- */

static unsigned path_variants_for_dot(struct bytes path, size_t dot)
{
    size_t end = dot + 1;
    while (end < path.len && memchr("./;%", path.data[end], 4) == NULL) {
        end++;
    }
    const struct bytes name = bytes_of(path.data, end);
    return ROUTE_VARIANT_FORMAT |
           (end == dot + 1 ? ROUTE_VARIANT_TRIMMED | ROUTE_VARIANT_MERGED : 0U) |
           (end < path.len && has_suffix_nocase(name, PHP) ? ROUTE_VARIANT_SCRIPT : 0U) |
           (has_suffix_nocase(name, BYTES_LITERAL("index.php")) ? ROUTE_VARIANT_INDEX_PHP : 0U);
}

/* Returns the byte that "%25" and two digits at `at` give when they are decoded twice, or -1. */
static int decode_double_percent_escape(struct bytes path, size_t at)
{
    if (path.len - at < 5 || text_escape_at(path, at) != '%') {
        return -1;
    }
    const int high = text_hex_digit(path.data[at + 3]);
    const int low = text_hex_digit(path.data[at + 4]);
    return high >= 0 && low >= 0 ? high * 16 + low : -1;
}

static unsigned path_variants_for_escape(int value)
{
    if (value == '/') {
        return ROUTE_VARIANT_SLASH | ROUTE_VARIANT_MERGED;
    }
    if (value == '\\') {
        return ROUTE_VARIANT_BACKSLASH | ROUTE_VARIANT_MERGED;
    }
    return value <= ' ' || value == '.' ? ROUTE_VARIANT_TRIMMED | ROUTE_VARIANT_MERGED : 0;
}

unsigned route_path_applicable_variants(struct bytes path)
{
    unsigned variants = 0;
    for (size_t i = 1; i < path.len; i++) {
        const uint8_t c = path.data[i];
        if (c > ';') {
            continue;
        }
        if (c == '/' && path.data[i - 1] == '/') {
            variants |=
                i == 1 ? ROUTE_VARIANT_MERGED | ROUTE_VARIANT_AUTHORITY : ROUTE_VARIANT_MERGED;
        } else if (c == ';') {
            variants |= ROUTE_VARIANT_PARAMETERS | ROUTE_VARIANT_MERGED;
        } else if (c == '.') {
            variants |= path_variants_for_dot(path, i);
        } else if (c == '%') {
            const int twice = decode_double_percent_escape(path, i);
            variants |= twice >= 0 ? ROUTE_VARIANT_TWICE | path_variants_for_escape(twice)
                                   : path_variants_for_escape(text_escape_at(path, i));
        }
    }
    return variants;
}

/* ---- variants -------------------------------------------------------------------------------- */

/* Folds the Latin, Greek and Cyrillic letters as Java and .NET do when they ignore case. */
static uint32_t fold_letter_case(uint32_t letter)
{
    /* In each range, every `step`th letter is a capital whose small form is `shift` further on. */
    static const struct {
        uint16_t first, last, step;
        int16_t shift;
    } ranges[] = {
        {0xc0, 0xd6, 1, 32},
        {0xd8, 0xde, 1, 32},
        {0x100, 0x12e, 2, 1},
        {0x130, 0x130, 1, 'i' - 0x130},
        {0x131, 0x131, 1, 'i' - 0x131},
        {0x132, 0x136, 2, 1},
        {0x139, 0x147, 2, 1},
        {0x14a, 0x176, 2, 1},
        {0x179, 0x17d, 2, 1},
        {0x17f, 0x17f, 1, 's' - 0x17f},
        {0x391, 0x3a9, 1, 32},
        {0x400, 0x40f, 1, 80},
        {0x410, 0x42f, 1, 32},
    };

    for (size_t i = 0; i < COUNT_OF(ranges); i++) {
        if (letter >= ranges[i].first && letter <= ranges[i].last &&
            (letter - ranges[i].first) % ranges[i].step == 0) {
            return (uint32_t)((int32_t)letter + ranges[i].shift);
        }
    }
    return letter;
}

/* Folds the UTF-8 letter that ends `text`, if one does. Returns the new length. */
static size_t fold_last_utf8_letter(uint8_t *text, size_t len)
{
    if (has_suffix_nocase(bytes_of(text, len), BYTES_LITERAL("\u212a"))) { /* the Kelvin sign */
        text[len - 3] = 'k';
        return len - 2;
    }
    if (len < 2 || (text[len - 2] & 0xe0) != 0xc0 || !text_is_utf8_continuation(text[len - 1])) {
        return len;
    }
    const uint32_t letter =
        fold_letter_case((text[len - 2] & 0x1fU) << 6 | (text[len - 1] & 0x3fU));
    if (letter < 0x80) {
        text[len - 2] = (uint8_t)letter;
        return len - 1;
    }
    text[len - 2] = (uint8_t)(0xc0 | letter >> 6);
    text[len - 1] = (uint8_t)(0x80 | (letter & 0x3f));
    return len;
}

/* Decodes escapes, folds case and strips parameters. Returns the length. */
static size_t normalize_path_bytes(struct bytes path, unsigned variant, uint8_t *dest)
{
    const bool folds = (variant & ROUTE_VARIANT_KEEP_CASE) == 0;
    size_t len = 0;
    for (size_t i = 0; i < path.len; i++) {
        uint8_t c = path.data[i];
        if (c == ';' && (variant & ROUTE_VARIANT_PARAMETERS) != 0) {
            i += bytes_find(bytes_from(path, i), '/') - 1;
            continue;
        }
        const int twice = c == '%' && (variant & ROUTE_VARIANT_TWICE) != 0
                              ? decode_double_percent_escape(path, i)
                              : -1;
        const int value = c == '%' && twice < 0 ? text_escape_at(path, i) : twice;
        if (value > 0 && (value != '/' || (variant & ROUTE_VARIANT_SLASH) != 0)) {
            c = value == '\\' && (variant & ROUTE_VARIANT_BACKSLASH) != 0 ? '/' : (uint8_t)value;
            i += twice < 0 ? 2 : 4;
        }
        dest[len++] = folds && c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c;
        if (folds && c >= 0x80) {
            len = fold_last_utf8_letter(dest, len);
        }
    }
    return len;
}

static struct bytes trim_segment(struct bytes segment)
{
    while (segment.len > 0 && segment.data[0] <= ' ') {
        segment = bytes_from(segment, 1);
    }
    while (segment.len > 0 &&
           (segment.data[segment.len - 1] <= ' ' || segment.data[segment.len - 1] == '.')) {
        segment.len--;
    }
    return segment;
}

/* Applies SEGMENT_CHANGES in place. Returns the new length. */
static size_t normalize_segments(uint8_t *text, size_t text_len, unsigned variant)
{
    struct bytes rest = bytes_of(text, text_len);
    size_t len = 0;
    if ((variant & ROUTE_VARIANT_AUTHORITY) != 0 && bytes_has_prefix(rest, BYTES_LITERAL("//"))) {
        while (rest.len > 0 && route_take_segment(&rest).len == 0) {
        }
    }
    while (rest.len > 0) {
        struct bytes segment = route_take_segment(&rest);
        segment = (variant & ROUTE_VARIANT_TRIMMED) != 0 ? trim_segment(segment) : segment;
        if (((variant & ROUTE_VARIANT_MERGED) != 0 && segment.len == 0) ||
            ((variant & ROUTE_VARIANT_INDEX_PHP) != 0 && bytes_eq_str(segment, "index.php"))) {
            continue;
        }
        const bool is_last =
            (variant & ROUTE_VARIANT_SCRIPT) != 0 && has_suffix_nocase(segment, PHP);
        text[len++] = '/';
        memmove(text + len, segment.data, segment.len);
        len += segment.len;
        if (is_last) {
            break;
        }
    }
    return len;
}

static struct bytes without_extension_and_index(struct bytes path)
{
    size_t dot = path.len;
    while (dot > 0 && path.data[dot - 1] != '.' && path.data[dot - 1] != '/') {
        dot--;
    }
    if (dot < 2 || path.data[dot - 1] != '.' || path.data[dot - 2] == '/') {
        return path;
    }
    const struct bytes index = BYTES_LITERAL("/index");
    path.len = dot - 1;
    path.len -= has_suffix_nocase(path, index) ? index.len : 0;
    return path;
}

struct bytes route_path_write_variant(struct bytes path, unsigned variant, uint8_t *dest)
{
    size_t len = normalize_path_bytes(path, variant, dest);
    if ((variant & SEGMENT_CHANGES) != 0) {
        len = normalize_segments(dest, len, variant);
    }
    while (len > 0 && dest[len - 1] == '/') {
        len--;
    }
    const bool has_format = (variant & ROUTE_VARIANT_FORMAT) != 0;
    return has_format ? without_extension_and_index(bytes_of(dest, len)) : bytes_of(dest, len);
}

bool route_path_has_dot_dot(struct bytes path)
{
    bool climbs = false;
    while (path.len > 0 && !climbs) {
        climbs = bytes_eq_str(text_trim(route_take_segment(&path)), "..");
    }
    return climbs;
}

/* ---- path sets ------------------------------------------------------------------------------- */

struct route_path_set route_path_set_from_pattern(struct route_target start, struct bytes pattern,
                                                  unsigned variant, uint8_t *dest)
{
    struct route_path_set paths = {.tail = ROUTE_TAIL_NOTHING};
    size_t len = start.head.len + start.rest.len;
    size_t last = pattern.len;
    while (last > 0 && pattern.data[last - 1] != '/') {
        last--;
    }
    if (last < pattern.len && pattern.data[last] == '*') {
        paths.suffix = route_path_write_variant(
            bytes_from(pattern, last + 1), variant & ROUTE_VARIANT_KEEP_CASE, dest + len + last);
        paths.tail = paths.suffix.len > 0 ? ROUTE_TAIL_SUFFIX : ROUTE_TAIL_ANYTHING;
        pattern.len = last;
    }
    bytes_copy(dest, start.head);
    bytes_copy(dest + start.head.len, start.rest);
    for (size_t i = 0; i < pattern.len; i++) {
        dest[len++] = pattern.data[i] == '*' ? ANY_SEGMENT.data[0] : pattern.data[i];
    }
    paths.segments =
        route_path_write_variant(bytes_of(dest, len), variant | ROUTE_VARIANT_MERGED, dest);
    return paths;
}

bool route_path_set_covers(const struct route_path_set *outer, const struct route_path_set *inner)
{
    struct bytes rest = inner->segments;
    for (struct bytes wanted = outer->segments; wanted.len > 0;) {
        if (rest.len == 0) {
            return false;
        }
        const struct bytes segment = route_take_segment(&wanted);
        const struct bytes found = route_take_segment(&rest);
        if (!bytes_eq(segment, found) && !bytes_eq(segment, ANY_SEGMENT)) {
            return false;
        }
    }
    if (outer->tail == ROUTE_TAIL_SUFFIX) {
        const struct bytes end = inner->tail == ROUTE_TAIL_NOTHING ? rest : inner->suffix;
        return end.len >= outer->suffix.len &&
               bytes_eq(bytes_from(end, end.len - outer->suffix.len), outer->suffix);
    }
    return outer->tail == ROUTE_TAIL_ANYTHING ||
           (inner->tail == ROUTE_TAIL_NOTHING && rest.len == 0);
}
