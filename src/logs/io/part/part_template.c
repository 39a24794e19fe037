/* Derives templates from log lines, and counts the lines of a stream per template. A template is a
 * line with its variable pieces replaced by <_>.
 *
 * A template depends only on its line, never on earlier lines, so templates from different nodes,
 * days and releases can be compared as text. These pieces count as variable:
 *
 *   1. A word that contains a digit.
 *   2. The value after `key=`, and a quoted string that is not a key. If the key is one that
 *      describes the event (msg, level, error, ...), only rule 1 applies to its value.
 *   3. Everything after the first line feed, and everything beyond the maximum template size. */
#include "part/part_priv.h"

#define VARIES BYTES_LITERAL("<_>")

enum {
    DIGIT = 1,
    GAP = 2,  /* a character that separates words */
    MARK = 4, /* a character that may start a value */
    /* Size at which a template is full. It leaves space for a final "<_>". */
    SHAPE_FULL_BYTES = PART_TEMPLATE_BYTES_MAX - 3
};

/* clang-format off */
static const uint8_t shape_classes[256] = {
    ['0'] = DIGIT, ['1'] = DIGIT, ['2'] = DIGIT, ['3'] = DIGIT, ['4'] = DIGIT, ['5'] = DIGIT,
    ['6'] = DIGIT, ['7'] = DIGIT, ['8'] = DIGIT, ['9'] = DIGIT,
    ['"'] = GAP | MARK, ['='] = GAP | MARK,
    [' '] = GAP, ['\t'] = GAP, ['\r'] = GAP, ['\''] = GAP, [':'] = GAP, [','] = GAP, [';'] = GAP,
    ['/'] = GAP, ['\\'] = GAP, ['?'] = GAP, ['&'] = GAP, ['|'] = GAP, ['('] = GAP, [')'] = GAP,
    ['['] = GAP, [']'] = GAP, ['{'] = GAP, ['}'] = GAP, ['<'] = GAP, ['>'] = GAP};

/* clang-format on */

/* A template being built. Constant text is copied lazily, when a variable piece follows it. */
struct shape {
    struct bytes line;
    size_t taken; /* bytes of the line processed so far */
    size_t len;
    bool is_full;
    uint8_t *text; /* output buffer of PART_TEMPLATE_BYTES_MAX bytes */
};

static inline void shape_keep(struct shape *shape, size_t end)
{
    size_t len = end - shape->taken;
    if (shape->len + len > SHAPE_FULL_BYTES) {
        shape->is_full = true;
        len = shape->len < SHAPE_FULL_BYTES ? SHAPE_FULL_BYTES - shape->len : 0;
    }
    memcpy(shape->text + shape->len, shape->line.data + shape->taken, len);
    shape->len += len;
}

/* Copies the pending constant text, and writes <_> in place of the line's bytes [start, end).
 * Returns `end`. */
static inline size_t shape_drop(struct shape *shape, size_t start, size_t end)
{
    shape_keep(shape, start);
    if (shape->len <= SHAPE_FULL_BYTES) {
        memcpy(shape->text + shape->len, VARIES.data, VARIES.len);
        shape->len += VARIES.len;
    }
    shape->taken = end;
    return end;
}

/* Returns the offset of the next byte in [at, end) that belongs to one of `classes`, or `end` if
 * there is none. */
static inline size_t shape_next(const struct shape *shape, size_t at, size_t end, unsigned classes)
{
    while (at < end && (shape_classes[shape->line.data[at]] & classes) == 0) {
        at++;
    }
    return at;
}

static inline size_t shape_word_start(const struct shape *shape, size_t at)
{
    while (at > shape->taken && (shape_classes[shape->line.data[at - 1]] & GAP) == 0) {
        at--;
    }
    return at;
}

/* Replaces the word that contains the digit at offset `at` with <_>. Like shape_string and
 * shape_assignment, returns the offset at which to continue. */
static inline size_t shape_number(struct shape *shape, size_t at)
{
    return shape_drop(shape, shape_word_start(shape, at),
                      shape_next(shape, at, shape->line.len, GAP));
}

/* True if the key before the value at offset `at` (as in `key=` or `"key": `) is one that describes
 * the event, such as "msg" or "level". */
static bool shape_key_tells(const struct shape *shape, size_t at)
{
    static const char *const keys[] = {
        [3] = "msgerrlvllog", [4] = "body",     [5] = "levelerrorevent",
        [7] = "message",      [8] = "severity", [9] = "exception"};
    while (at > shape->taken && (shape_classes[shape->line.data[at - 1]] & GAP) != 0) {
        at--;
    }
    const size_t start = shape_word_start(shape, at);
    const struct bytes key = bytes_of(shape->line.data + start, at - start);
    const char *known = key.len < COUNT_OF(keys) ? keys[key.len] : NULL;
    for (; known != NULL && *known != '\0'; known += key.len) {
        if ((key.data[0] | 0x20) == *known && bytes_eq_nocase(key, bytes_of(known, key.len))) {
            return true;
        }
    }
    return false;
}

/* Returns the offset of the unescaped quote that closes the string starting at `at`, or `line.len`
 * if the string is not closed. */
static size_t shape_string_end(struct bytes line, size_t at)
{
    for (;;) {
        const uint8_t *quote = memchr(line.data + at + 1, '"', line.len - at - 1);
        if (quote == NULL) {
            return line.len;
        }
        at = (size_t)(quote - line.data);
        size_t escapes = 0;
        while (line.data[at - 1 - escapes] == '\\') {
            escapes++;
        }
        if (escapes % 2 == 0) {
            return at;
        }
    }
}

static size_t shape_string(struct shape *shape, size_t at)
{
    const size_t end = shape_string_end(shape->line, at);
    const bool is_key = end + 1 < shape->line.len && shape->line.data[end + 1] == ':';
    if (!is_key && !shape_key_tells(shape, at)) {
        return shape_drop(shape, at + 1, end) + 1;
    }
    while ((at = shape_next(shape, at, end, DIGIT)) < end) {
        at = shape_number(shape, at);
    }
    return end + 1;
}

static size_t shape_assignment(struct shape *shape, size_t at)
{
    const struct bytes line = shape->line;
    const size_t start = at + 1;
    if (at == 0 || (shape_classes[line.data[at - 1]] & GAP) != 0 || shape_key_tells(shape, at)) {
        return start;
    }
    if (start < line.len && line.data[start] == '"') {
        const size_t end = shape_string_end(line, start);
        return shape_drop(shape, start, end + (end < line.len));
    }
    return shape_drop(shape, start, start + bytes_find(bytes_from(line, start), ' '));
}

struct bytes part_template_of(struct bytes line, uint8_t room[PART_TEMPLATE_BYTES_MAX])
{
    const size_t end = bytes_find(line, '\n');
    struct shape shape = {.line = bytes_of(line.data, end), .text = room};
    for (size_t at = 0; !shape.is_full && (at = shape_next(&shape, at, end, DIGIT | MARK)) < end;) {
        at = line.data[at] == '"'   ? shape_string(&shape, at)
             : line.data[at] == '=' ? shape_assignment(&shape, at)
                                    : shape_number(&shape, at);
    }
    if (end + 1 < line.len || shape.len + end - shape.taken > SHAPE_FULL_BYTES) {
        (void)shape_drop(&shape, end, end);
    } else {
        shape_keep(&shape, end);
    }
    return bytes_of(room, shape.len);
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

struct part_stream *part_templates_add(struct part_templates *templates, const struct line *line)
{
    if (templates->is_of_samples) {
        return NULL;
    }
    struct part_set *texts = &templates->texts;
    uint8_t room[PART_TEMPLATE_BYTES_MAX];
    const uint32_t count = texts->count;
    uint32_t number = 0;
    if (!part_set_add(texts, part_template_of(line->text, room), &number)) {
        texts->count_max++;
        CHECK(part_set_add(texts, VARIES, &number));
        texts->count_max = texts->count;
    }
    if (number == count) {
        templates->lines[number] = part_stream_of(templates->labels);
    }
    part_stream_count(&templates->lines[number], line);
    return &templates->lines[number];
}
