/* Computes detected_level, the label by which Grafana colors and counts log lines. The sources, in
 * order of priority, are the stream's labels, the metadata, a JSON or logfmt key in the line, and
 * the first word in the line that names a log level. */
#include "logql_pipeline/logql_pipeline_priv.h"

#include "text/text.h"
#include "json/json_scan.h"

enum {
    LEVEL_JSON_DEPTH = 2,
    LEVEL_WORD_MIN = 3,
    LEVEL_WORD_MAX = 8,
    NO_LEVEL_KEY = 100
};

/* clang-format off */
#define WORD(text) {(const uint8_t *)(text), sizeof(text) - 1}

/* Keys that may hold the log level, in order of priority. They are matched case-insensitively. */
static const struct bytes LEVEL_KEYS[] = {
    WORD("level"), WORD("log.level"), WORD("log_level"), WORD("severity"), WORD("severitytext"),
    WORD("lvl"), WORD("severity_text")};

static const struct {
    struct bytes word;
    struct bytes level;
    bool is_plain; /* the word also indicates a log level in free-form text */
} LEVEL_NAMES[] = {
    {WORD("info"), WORD("info"), true},         {WORD("error"), WORD("error"), true},
    {WORD("warn"), WORD("warn"), true},         {WORD("debug"), WORD("debug"), true},
    {WORD("warning"), WORD("warn"), true},      {WORD("err"), WORD("error"), true},
    {WORD("trace"), WORD("trace"), true},       {WORD("fatal"), WORD("fatal"), true},
    {WORD("critical"), WORD("critical"), true}, {WORD("information"), WORD("info"), false},
    {WORD("informational"), WORD("info"), false}, {WORD("crit"), WORD("critical"), false},
    {WORD("inf"), WORD("info"), false},         {WORD("wrn"), WORD("warn"), false},
    {WORD("dbg"), WORD("debug"), false},        {WORD("trc"), WORD("trace"), false},
    {WORD("notice"), WORD("info"), false},      {WORD("alert"), WORD("critical"), false},
    {WORD("emergency"), WORD("critical"), false},
};

/* clang-format on */

static inline bool equals_ignoring_case(struct bytes text, struct bytes word)
{
    return text.len == word.len && text.len > 0 && (text.data[0] | 0x20) == word.data[0] &&
           bytes_eq_nocase(text, word);
}

/* Returns the log level that `word` names, or an empty string if it names none. */
static struct bytes level_from_name(struct bytes word, bool must_be_plain)
{
    for (size_t i = 0; i < COUNT_OF(LEVEL_NAMES); i++) {
        if (equals_ignoring_case(word, LEVEL_NAMES[i].word) &&
            (LEVEL_NAMES[i].is_plain || !must_be_plain)) {
            return LEVEL_NAMES[i].level;
        }
    }
    return bytes_of(NULL, 0);
}

struct bytes level_normalize(struct bytes level)
{
    struct bytes known = level_from_name(level, false);
    return known.len > 0 ? known : level;
}

static size_t rank_of_level_key(struct bytes key)
{
    for (size_t i = 0; i < COUNT_OF(LEVEL_KEYS); i++) {
        if (equals_ignoring_case(key, LEVEL_KEYS[i])) {
            return i;
        }
    }
    return NO_LEVEL_KEY;
}

static struct bytes level_of_labels(struct bytes labels)
{
    struct bytes level = {0};
    size_t best = NO_LEVEL_KEY;
    for (struct label label; best > 0 && labels_next(&labels, &label);) {
        size_t rank = rank_of_level_key(label.name);
        level = rank < best ? label.value : level;
        best = rank < best ? rank : best;
    }
    return level_normalize(level);
}

/* Maps a numeric severity to a log level. Numbering starts at `first`, with `width` numbers per
 * level. OpenTelemetry uses 1 to 24, four per level; pino and bunyan use 10 to 60. */
static struct bytes level_of_number(struct bytes text, uint64_t first, uint64_t width)
{
    static const char *const levels[] = {"trace", "debug", "info", "warn", "error", "fatal"};
    uint64_t number = 0;
    bool is_one = text_parse_u64(text, &number) == ERR_OK && number >= first &&
                  (number - first) / width < COUNT_OF(levels);
    return is_one ? bytes_of_str(levels[(number - first) / width]) : bytes_of(NULL, 0);
}

static struct bytes level_of_json(struct json_scan scan)
{
    json_scan_object(&scan);
    while (scan.depth > 0 && !scan.failed) {
        struct bytes key;
        if (!json_scan_key(&scan, &key)) {
            continue;
        }
        enum json_scan_kind kind = json_scan_peek(&scan);
        if (kind == JSON_SCAN_OBJECT && scan.depth < LEVEL_JSON_DEPTH) {
            json_scan_object(&scan);
        } else if (kind == JSON_SCAN_STRING && rank_of_level_key(key) != NO_LEVEL_KEY) {
            return level_from_name(json_scan_string(&scan), false);
        } else if (kind == JSON_SCAN_NUMBER && scan.depth == 1 && bytes_eq_str(key, "level")) {
            return level_of_number(json_scan_skip(&scan), 10, 10);
        } else {
            (void)json_scan_skip(&scan);
        }
    }
    return bytes_of(NULL, 0);
}

static struct bytes level_of_logfmt(struct bytes text)
{
    struct bytes level = {0};
    size_t best = NO_LEVEL_KEY;
    struct logfmt_scan scan = {.text = text};
    while (best > 0 && logfmt_next(&scan) && scan.error == NULL) {
        size_t rank = scan.value.len > 0 ? rank_of_level_key(scan.key) : NO_LEVEL_KEY;
        level = rank < best ? scan.value : level;
        best = rank < best ? rank : best;
    }
    return level_from_name(level, false);
}

static struct bytes level_of_free_text(struct bytes text)
{
    static const char before[] = " \t\n[({\"'=|";
    static const char behind[] = " \t\n\r[](){}:,!\"'=|";
    size_t start = 0;
    for (size_t at = 0; at <= text.len; at++) {
        if (at < text.len && (uint8_t)((text.data[at] | 0x20) - 'a') < 26) {
            continue;
        }
        struct bytes level = at - start >= LEVEL_WORD_MIN && at - start <= LEVEL_WORD_MAX
                                 ? level_from_name(bytes_of(text.data + start, at - start), true)
                                 : bytes_of(NULL, 0);
        if (level.len > 0 &&
            (start == 0 || memchr(before, text.data[start - 1], sizeof(before) - 1) != NULL) &&
            (at == text.len || memchr(behind, text.data[at], sizeof(behind) - 1) != NULL)) {
            return level;
        }
        start = at + 1;
    }
    return BYTES_LITERAL("unknown");
}

struct bytes level_detect(struct line_fields *fields, struct bytes metadata)
{
    if (!fields->knows_stream_level) {
        fields->stream_level = level_of_labels(buf_bytes(&fields->stream));
        fields->knows_stream_level = true;
    }
    struct bytes level = fields->stream_level;
    if (level.len == 0 && metadata.len > 0) {
        level = level_of_labels(metadata);
        if (level.len == 0) {
            level = level_of_number(labels_get(metadata, BYTES_LITERAL("severity_number")), 1, 4);
        }
    }
    if (level.len == 0) {
        uint8_t *scratch = fields_json_scratch(fields);
        struct json_scan scan = json_scan_of(fields->text, scratch);
        level = json_scan_peek(&scan) == JSON_SCAN_OBJECT ? level_of_json(scan)
                                                          : level_of_logfmt(fields->text);
    }
    return level.len > 0 ? level : level_of_free_text(fields->text);
}
