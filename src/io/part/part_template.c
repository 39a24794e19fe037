/* Templates: a line with <_> for what varies, and how many lines of a stream have each.
 *
 * Place: io/part. A line's template depends on that line alone, never on what was seen before, so
 * that those of other nodes, days and releases can be compared as text. What varies:
 *
 *   1. a word with a digit;
 *   2. what follows `key=` and a quoted string that is no key, unless the key is one under which
 *      programs say what has happened (msg, level, error, ...): there only rule 1 holds;
 *   3. all behind the first line feed, and behind what fills a template. */
#include "part/part_priv.h"

#define VARIES BYTES_LITERAL("<_>")

enum {
    WORD = 0, /* all that is not named below */
    DIGIT = 1,
    GAP = 2,
    /* Room for the marks that close a template. */
    SHAPE_FULL_BYTES = PART_TEMPLATE_BYTES_MAX - 16
};

/* clang-format off */
static const uint8_t shape_classes[256] = {
    ['0'] = DIGIT, ['1'] = DIGIT, ['2'] = DIGIT, ['3'] = DIGIT, ['4'] = DIGIT, ['5'] = DIGIT,
    ['6'] = DIGIT, ['7'] = DIGIT, ['8'] = DIGIT, ['9'] = DIGIT,
    [' '] = GAP, ['\t'] = GAP, ['\r'] = GAP, ['"'] = GAP, ['\''] = GAP, ['='] = GAP, [':'] = GAP,
    [','] = GAP, [';'] = GAP, ['/'] = GAP, ['\\'] = GAP, ['?'] = GAP, ['&'] = GAP, ['|'] = GAP,
    ['('] = GAP, [')'] = GAP, ['['] = GAP, [']'] = GAP, ['{'] = GAP, ['}'] = GAP, ['<'] = GAP,
    ['>'] = GAP};

/* clang-format on */

struct shape {
    size_t len;
    bool is_full;
    uint8_t text[PART_TEMPLATE_BYTES_MAX];
};

static inline void shape_put(struct shape *shape, struct bytes text)
{
    shape->is_full |= shape->len + text.len > SHAPE_FULL_BYTES;
    if (!shape->is_full) {
        memcpy(shape->text + shape->len, text.data, text.len);
        shape->len += text.len;
    }
}

/* Takes the word or the gap that begins here; its end. */
static inline size_t shape_word(struct shape *shape, struct bytes text, size_t start)
{
    size_t end = start;
    unsigned classes = WORD;
    for (; end < text.len && shape_classes[text.data[end]] != GAP; end++) {
        classes |= shape_classes[text.data[end]];
    }
    if (end == start) {
        shape_put(shape, bytes_of(text.data + start, 1));
        return start + 1;
    }
    if (classes == DIGIT) {
        shape_put(shape, VARIES);
    } else {
        shape_put(shape, bytes_of(text.data + start, end - start));
    }
    return end;
}

static void shape_prose(struct shape *shape, struct bytes text)
{
    for (size_t at = 0; at < text.len && !shape->is_full;) {
        at = shape_word(shape, text, at);
    }
}

static bool shape_key_tells(struct bytes key)
{
    static const char *const keys[] = {
        [3] = "msgerrlvllog", [4] = "body",     [5] = "levelerrorevent",
        [7] = "message",      [8] = "severity", [9] = "exception"};
    const char *known = key.len < sizeof(keys) / sizeof(keys[0]) ? keys[key.len] : NULL;
    for (; known != NULL && *known != '\0'; known += key.len) {
        if ((key.data[0] | 0x20) == *known && bytes_eq_nocase(key, bytes_of(known, key.len))) {
            return true;
        }
    }
    return false;
}

/* Where the string ends whose first byte is here: at its quote, or with the text. */
static size_t shape_string_end(struct bytes text, size_t at)
{
    while (at < text.len && text.data[at] != '"') {
        at += text.data[at] == '\\' ? 2 : 1;
    }
    return at < text.len ? at : text.len;
}

/* Takes the string that begins with the quote here; its end. *key: that before it, then itself. */
static size_t shape_string(struct shape *shape, struct bytes text, size_t at, struct bytes *key)
{
    const size_t end = shape_string_end(text, at + 1);
    const struct bytes inner = bytes_of(text.data + at + 1, end - at - 1);
    const bool is_key = end + 1 < text.len && text.data[end + 1] == ':';
    shape_put(shape, BYTES_LITERAL("\""));
    if (is_key || shape_key_tells(*key)) {
        shape_prose(shape, inner);
    } else {
        shape_put(shape, VARIES);
    }
    shape_put(shape, BYTES_LITERAL("\""));
    *key = is_key ? inner : (struct bytes){0};
    return end + 1;
}

/* Where the value ends that begins here, behind `key=`. */
static size_t shape_value_end(struct bytes text, size_t at)
{
    if (at < text.len && text.data[at] == '"') {
        return shape_string_end(text, at + 1) + 1;
    }
    return at + bytes_find(bytes_from(text, at), ' ');
}

static void shape_line(struct shape *shape, struct bytes line)
{
    const struct bytes text = bytes_of(line.data, bytes_find(line, '\n'));
    struct bytes key = {0}; /* the last word or key */
    for (size_t at = 0; at < text.len && !shape->is_full;) {
        const uint8_t first = text.data[at];
        if (first == '"') {
            at = shape_string(shape, text, at, &key);
        } else if (first == '=' && key.data != NULL && key.data + key.len == text.data + at &&
                   !shape_key_tells(key)) {
            shape_put(shape, BYTES_LITERAL("=<_>"));
            at = shape_value_end(text, at + 1);
        } else {
            const size_t start = at;
            at = shape_word(shape, text, start);
            key = shape_classes[first] == GAP ? key : bytes_of(text.data + start, at - start);
        }
    }
    if (shape->is_full || text.len + 1 < line.len) {
        memcpy(shape->text + shape->len, VARIES.data, VARIES.len);
        shape->len += VARIES.len;
    }
}

void part_templates_init(struct part_templates *templates)
{
    part_set_init(&templates->texts, PART_TEMPLATES_MAX + 1,
                  (PART_TEMPLATES_MAX + 1) * PART_TEMPLATE_BYTES_MAX);
}

void part_templates_done(struct part_templates *templates)
{
    part_set_done(&templates->texts);
}

void part_templates_begin(struct part_templates *templates, struct bytes labels)
{
    part_set_clear(&templates->texts);
    templates->texts.count_max = PART_TEMPLATES_MAX;
    templates->labels = labels;
    templates->is_of_samples = labels_get(labels, LABEL_METRIC).len > 0;
}

void part_templates_add(struct part_templates *templates, const struct line *line)
{
    if (templates->is_of_samples) {
        return;
    }
    struct part_set *texts = &templates->texts;
    struct shape shape;
    shape.len = 0;
    shape.is_full = false;
    shape_line(&shape, line->text);
    const uint32_t count = texts->count;
    uint32_t number = 0;
    if (!part_set_add(texts, bytes_of(shape.text, shape.len), &number)) {
        texts->count_max++;
        CHECK(part_set_add(texts, VARIES, &number));
        texts->count_max = texts->count;
    }
    if (number == count) {
        templates->lines[number] = part_stream_of(templates->labels);
    }
    part_stream_count(&templates->lines[number], line);
}
