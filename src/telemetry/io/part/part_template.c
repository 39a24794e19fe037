/* Derives templates from log lines, and counts the lines of a stream per template. A template is a
 * line with its variable pieces replaced by <_>.
 *
 * A template depends only on its line, never on earlier lines, so templates from different nodes,
 * days and releases can be compared as text. These pieces count as variable:
 *
 *   1. A word that contains a digit.
 *   2. The value after `key=`, and a quoted string that is not a key. If the key is one that
 *      describes the event (msg, level, error, ...), only rule 1 applies to its value.
 *   3. Everything after the first line feed, and everything beyond the maximum template size.
 *
 * The start of a line is first classified 16 bytes at a time into one bitmap per class, so finding
 * the next piece takes no loop over bytes (Langdale and Lemire, "Parsing gigabytes of JSON per
 * second", 2019). The rest of a long line, and any line without SSE2, is read byte by byte. */
#include "crc/crc32c.h"
#include "part/part_priv.h"

#if defined(__SSE2__)
#    include <emmintrin.h>
#endif

#define VARIES BYTES_LITERAL("<_>")

enum shape_class {
    CLASS_DIGIT,
    CLASS_GAP,   /* a character that separates words */
    CLASS_START, /* a character that may start a variable piece */
    CLASS_QUOTE,
    CLASS_SPACE,
    CLASSES
};

enum {
    GAP = 1 << CLASS_GAP,
    MARK = 1 << CLASS_START,
    DIGIT = 1 << CLASS_DIGIT | MARK,
    VECTOR_BYTES = 16,
    MAPPED_BYTES_MAX = 1024,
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
    size_t mapped; /* the bitmaps describe this many bytes of the line */
    const struct shape_maps *maps;
};

/* Bit i of a class's bitmap is set if byte i of the line is in that class. A word of zeros follows
 * the last mapped byte. */
struct shape_maps {
    uint8_t bits[CLASSES][MAPPED_BYTES_MAX / 8 + sizeof(uint64_t)];
};

#if defined(__SSE2__)

static inline __m128i vector_is(__m128i bytes, char byte)
{
    return _mm_cmpeq_epi8(bytes, _mm_set1_epi8(byte));
}

static inline __m128i vector_is_within(__m128i bytes, char first, char last)
{
    /* The addition moves `last` to the largest signed byte, so that one comparison suffices. */
    return _mm_cmpgt_epi8(_mm_add_epi8(bytes, _mm_set1_epi8((char)(INT8_MAX - last))),
                          _mm_set1_epi8((char)(INT8_MAX - (last - first) - 1)));
}

static inline void map_class(uint8_t *bits, __m128i matches, size_t skipped)
{
    put_u64(bits, (uint32_t)_mm_movemask_epi8(matches) >> skipped);
}

/* Fills `maps`, in agreement with shape_classes, and returns the number of bytes mapped. */
static size_t shape_map(struct bytes line, struct shape_maps *maps)
{
    const size_t mapped = line.len < VECTOR_BYTES ? 0 : min_u64(line.len, MAPPED_BYTES_MAX);
    size_t at = 0;
    for (; at < mapped; at += VECTOR_BYTES) {
        /* The last vector overlaps the previous vector, so that it ends within the line. */
        const size_t from = min_u64(at, mapped - VECTOR_BYTES);
        __m128i bytes;
        memcpy(&bytes, line.data + from, sizeof(bytes));
        const __m128i digits = vector_is_within(bytes, '0', '9');
        const __m128i quotes = vector_is(bytes, '"');
        const __m128i spaces = vector_is(bytes, ' ');
        const __m128i gaps = quotes | spaces | vector_is(bytes, ',') | vector_is(bytes, '/') |
                             vector_is(bytes | _mm_set1_epi8('\t' ^ '\r'), '\r') |
                             vector_is_within(bytes, '&', ')') | vector_is_within(bytes, ':', '?') |
                             vector_is_within(bytes | _mm_set1_epi8('[' ^ '{'), '{', '}');
        const __m128i starts = digits | quotes | vector_is(bytes, '=');
        map_class(&maps->bits[CLASS_DIGIT][at / 8], digits, at - from);
        map_class(&maps->bits[CLASS_GAP][at / 8], gaps, at - from);
        map_class(&maps->bits[CLASS_START][at / 8], starts, at - from);
        map_class(&maps->bits[CLASS_QUOTE][at / 8], quotes, at - from);
        map_class(&maps->bits[CLASS_SPACE][at / 8], spaces, at - from);
    }
    for (size_t i = 0; i < CLASSES; i++) {
        put_u64(&maps->bits[i][at / 8], 0);
    }
    return mapped;
}

#else

static size_t shape_map(struct bytes line, struct shape_maps *maps)
{
    (void)line;
    (void)maps;
    return 0;
}

#endif

static inline void shape_keep(struct shape *shape, size_t end)
{
    enum {
        SHORT_BYTES = 2 * VECTOR_BYTES
    };

    size_t len = end - shape->taken;
    if (len <= SHORT_BYTES && shape->len + SHORT_BYTES <= SHAPE_FULL_BYTES &&
        shape->taken + SHORT_BYTES <= shape->line.len) {
        /* A copy of constant size needs no call. Later pieces overwrite the excess. */
        memcpy(shape->text + shape->len, shape->line.data + shape->taken, SHORT_BYTES);
        shape->len += len;
        return;
    }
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

static size_t shape_next_unmapped(struct bytes line, size_t at, enum shape_class class)
{
    if (class == CLASS_QUOTE || class == CLASS_SPACE) {
        return at + bytes_find(bytes_from(line, at), class == CLASS_QUOTE ? '"' : ' ');
    }
    while (at < line.len && (shape_classes[line.data[at]] >> class & 1) == 0) {
        at++;
    }
    return at;
}

/* Returns the offset of the first byte of `class` in [at, end), or `end` if there is none. */
static inline size_t shape_next(const struct shape *shape, size_t at, size_t end,
                                enum shape_class class)
{
    for (size_t from = at; from < shape->mapped; from += 56) {
        const uint64_t bits = get_u64(&shape->maps->bits[class][from / 8]) >> from % 8;
        if (bits != 0) {
            return min_u64(from + (size_t)__builtin_ctzll(bits), end);
        }
    }
    at = max_u64(at, shape->mapped);
    return at < end ? shape_next_unmapped(bytes_of(shape->line.data, end), at, class) : end;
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
                      shape_next(shape, at, shape->line.len, CLASS_GAP));
}

/* True if the key before the value at offset `at` (as in `key=` or `"key": `) is one that describes
 * the event, such as "msg" or "level". */
static inline bool shape_key_tells(const struct shape *shape, size_t at)
{
    /* The last two letters select the only candidate. The compiler reports a collision. */
#define ENDING(a, b) (((a)*15 + (b)) % 32)
    static const char keys[32][10] = {
        [ENDING('s', 'g')] = "msg",      [ENDING('r', 'r')] = "err",
        [ENDING('v', 'l')] = "lvl",      [ENDING('o', 'g')] = "log",
        [ENDING('d', 'y')] = "body",     [ENDING('e', 'l')] = "level",
        [ENDING('o', 'r')] = "error",    [ENDING('n', 't')] = "event",
        [ENDING('g', 'e')] = "message",  [ENDING('t', 'y')] = "severity",
        [ENDING('o', 'n')] = "exception"};
    const uint8_t *data = shape->line.data;
    while (at > shape->taken && (shape_classes[data[at - 1]] & GAP) != 0) {
        at--;
    }
    if (at - shape->taken < 2) {
        return false;
    }
    const char *key = keys[ENDING(data[at - 2], data[at - 1])];
    size_t len = 0;
    while (key[len] != '\0') {
        len++;
    }
    if (len == 0 || at - shape->taken < len) {
        return false;
    }
    const size_t start = at - len;
    for (size_t i = 0; i < len; i++) {
        if ((data[start + i] | 0x20) != key[i]) {
            return false;
        }
    }
    return shape_word_start(shape, start) == start;
}

/* Returns the offset of the unescaped quote that closes the string starting at `at`, or `line.len`
 * if the string is not closed. */
static inline size_t shape_string_end(const struct shape *shape, size_t at)
{
    const struct bytes line = shape->line;
    for (;;) {
        at = shape_next(shape, at + 1, line.len, CLASS_QUOTE);
        if (at == line.len) {
            return at;
        }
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
    const size_t end = shape_string_end(shape, at);
    const bool is_key = end + 1 < shape->line.len && shape->line.data[end + 1] == ':';
    if (!is_key && !shape_key_tells(shape, at)) {
        return shape_drop(shape, at + 1, end) + 1;
    }
    while ((at = shape_next(shape, at, end, CLASS_DIGIT)) < end) {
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
        const size_t end = shape_string_end(shape, start);
        return shape_drop(shape, start, end + (end < line.len));
    }
    return shape_drop(shape, start, shape_next(shape, start, line.len, CLASS_SPACE));
}

struct bytes part_template_of(struct bytes line, uint8_t room[PART_TEMPLATE_BYTES_MAX])
{
    const size_t end = bytes_find(line, '\n');
    struct shape_maps maps;
    struct shape shape = {.line = bytes_of(line.data, end), .text = room, .maps = &maps};
    shape.mapped = shape_map(shape.line, &maps);
    for (size_t at = 0; !shape.is_full && (at = shape_next(&shape, at, end, CLASS_START)) < end;) {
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
    memset(templates->recent, 0, sizeof(templates->recent));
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

/* Returns the number of a template, which is added to the set if it is new. A cache by CRC spares
 * most lines the set's slower keyed hash. A collision only causes a miss. */
static uint32_t template_number(struct part_templates *templates, struct bytes text)
{
    struct part_set *texts = &templates->texts;
    uint8_t *recent = &templates->recent[crc32c(0, text.data, text.len) % PART_TEMPLATES_RECENT];
    uint32_t number = *recent;
    if (number < texts->count && bytes_eq(part_set_key(texts, number), text)) {
        return number;
    }
    if (!part_set_add(texts, text, &number)) {
        texts->count_max++;
        CHECK(part_set_add(texts, VARIES, &number));
        texts->count_max = texts->count;
    }
    *recent = (uint8_t)number;
    return number;
}

struct part_stream *part_templates_add(struct part_templates *templates,
                                       const struct log_entry *line)
{
    if (templates->is_of_samples) {
        return NULL;
    }
    uint8_t room[PART_TEMPLATE_BYTES_MAX];
    const uint32_t count = templates->texts.count;
    const uint32_t number = template_number(templates, part_template_of(line->text, room));
    if (number == count) {
        templates->lines[number] = part_stream_of(templates->labels);
    }
    part_stream_count(&templates->lines[number], line);
    return &templates->lines[number];
}
