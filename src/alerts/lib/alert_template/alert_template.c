/* Translates alert templates to line_format templates and runs them. The series' value becomes the
 * text of the log line, and its labels become the stream's labels. */
#include "alert_template/alert_template.h"

#include "logql_pipeline/logql_pipeline.h"
#include "logql_promql_eval/metric_eval.h"
#include "text/text.h"

#include <ctype.h>

/* the label that holds the text of $labels */
#define ALL_LABELS "__labels__"

enum {
    TRANSLATION_MAX = 1024 * 1024
};

/* A name that ends with a dot is a prefix, which a label name follows. */
static const struct {
    const char *prometheus;
    const char *logql;
} TRANSLATIONS[] = {
    {"$labels.", "."},
    {".Labels.", "."},
    {"$labels", "." ALL_LABELS},
    {".Labels", "." ALL_LABELS},
    {"$value", "(float64 __line__)"},
    {".Value", "(float64 __line__)"},
    {"$externalLabels.", ".__external_"},
    {".ExternalLabels.", ".__external_"},
    {"$externalURL", "\"\""},
    {".ExternalURL", "\"\""},
    {"toUpper", "upper"},
    {"toLower", "lower"},
};

static bool is_word_byte(uint8_t byte)
{
    return isalnum(byte) || byte == '_' || byte == '.' || byte == '$';
}

/* Returns the length of the string, word or single byte at the start of an action's text. */
static size_t action_token_len(struct bytes text)
{
    const uint8_t first = text.data[0];
    size_t len = 1;
    if (first == '"' || first == '`') {
        while (len < text.len && text.data[len] != first) {
            len += first == '"' && text.data[len] == '\\' ? 2 : 1;
        }
        return min_u64(len + 1, text.len);
    }
    while (is_word_byte(first) && len < text.len && is_word_byte(text.data[len])) {
        len++;
    }
    return len;
}

static void translate_token(struct bytes token, struct writer *to)
{
    for (size_t i = 0; i < COUNT_OF(TRANSLATIONS); i++) {
        const struct bytes name = bytes_of_str(TRANSLATIONS[i].prometheus);
        if (name.data[name.len - 1] == '.' ? bytes_has_prefix(token, name)
                                           : bytes_eq(token, name)) {
            write_raw(to, bytes_of_str(TRANSLATIONS[i].logql));
            token = bytes_from(token, name.len);
            break;
        }
    }
    write_raw(to, token);
}

/* Returns false if the template has a loop, which cannot work because $labels becomes a text. */
static bool translate_template(struct bytes text, struct writer *to)
{
    const struct bytes lookup = BYTES_LITERAL("index $labels \"");
    bool is_in_action = false;
    while (text.len > 0) {
        size_t len = 2;
        if (bytes_has_prefix(text, is_in_action ? BYTES_LITERAL("}}") : BYTES_LITERAL("{{"))) {
            is_in_action = !is_in_action;
            write_raw(to, bytes_of(text.data, len));
        } else if (!is_in_action) {
            len = 1;
            write_u8(to, text.data[0]);
        } else if (bytes_has_prefix(text, lookup)) {
            const struct bytes name = bytes_from(text, lookup.len);
            write_u8(to, '.');
            write_raw(to, bytes_of(name.data, bytes_find(name, '"')));
            len = min_u64(lookup.len + bytes_find(name, '"') + 1, text.len);
        } else {
            len = action_token_len(text);
            if (bytes_eq_str(bytes_of(text.data, len), "range")) {
                return false;
            }
            translate_token(bytes_of(text.data, len), to);
        }
        text = bytes_from(text, len);
    }
    return true;
}

/* Appends `labels` plus ALL_LABELS, whose value is the label set as Go prints a map. */
static enum err append_labels_and_go_map_label(struct bytes labels, struct buf *scratch,
                                               struct buf *to)
{
    struct writer text = writer_of_cleared_buf(scratch);
    struct label label;
    size_t position = 0; /* of ALL_LABELS in the sorted set */
    write_raw(&text, BYTES_LITERAL("map["));
    for (struct bytes rest = labels; labels_next(&rest, &label);) {
        write_raw(&text, label.name);
        write_u8(&text, ':');
        write_raw(&text, label.value);
        write_raw(&text, bytes_of(" ", rest.len > 0 ? 1 : 0));
        if (bytes_cmp(label.name, BYTES_LITERAL(ALL_LABELS)) < 0) {
            position = labels.len - rest.len;
        }
    }
    write_u8(&text, ']');
    TRY(text.err);
    struct writer set = writer_of_cleared_buf(to);
    write_raw(&set, bytes_of(labels.data, position));
    write_blob(&set, BYTES_LITERAL(ALL_LABELS));
    write_blob(&set, buf_bytes(scratch));
    struct bytes rest = bytes_from(labels, position);
    const bool is_shadowed =
        labels_next(&rest, &label) && bytes_eq(label.name, BYTES_LITERAL(ALL_LABELS));
    write_raw(&set, is_shadowed ? rest : bytes_from(labels, position));
    return set.err;
}

/* A pipeline that consists of one template, and the query that the pipeline borrows. */
struct compiled_template {
    struct buf text;
    struct ql_matcher matcher;
    struct logql_stage stage;
    struct ql_log_query log;
    struct logql_pipeline *pipeline;
};

/* The caller must call release_template, also after a failure. */
static enum err compile_template(struct bytes text, struct compiled_template *to,
                                 struct err_note *note)
{
    *to = (struct compiled_template){0};
    buf_init(&to->text, TRANSLATION_MAX);
    struct writer writer = writer_of(&to->text);
    if (!translate_template(text, &writer)) {
        return err_note_set(note, ERR_BAD_INPUT, "template: range is not supported");
    }
    if (writer.err != ERR_OK) {
        return err_note_set(note, ERR_TOO_LARGE, "the template is too long");
    }
    to->matcher = (struct ql_matcher){
        .name = BYTES_LITERAL(ALL_LABELS), .op = QL_NE, .value = BYTES_LITERAL("")};
    to->stage = (struct logql_stage){.kind = LOGQL_LINE_FORMAT, .text = buf_bytes(&to->text)};
    to->log = (struct ql_log_query){
        .dialect = QL_DIALECT_LOGQL, .matchers = &to->matcher, .stages = &to->stage};
    return logql_pipeline_new(&to->log, LOGQL_PIPELINE_LINES, NULL, &to->pipeline, note);
}

static void release_template(struct compiled_template *compiled)
{
    logql_pipeline_free(compiled->pipeline);
    buf_done(&compiled->text);
}

static bool has_template_action(struct bytes text)
{
    return bytes_find(text, '{') < text.len;
}

enum err alert_template_check(struct bytes text, struct err_note *note)
{
    if (!has_template_action(text)) {
        return ERR_OK;
    }
    struct compiled_template compiled;
    const enum err err = compile_template(text, &compiled, note);
    release_template(&compiled);
    return err;
}

static void append_truncated(struct bytes text, struct buf *to)
{
    CHECK_OK(buf_append(to, text_truncate(text, to->max - to->len)));
}

struct alert_template {
    struct bytes source;
    bool is_runnable;
    struct compiled_template compiled;
    struct buf scratch;
    struct buf stream;
};

struct alert_template *alert_template_new(struct bytes text)
{
    struct err_note note = {""};
    struct alert_template *compiled = mem_alloc(sizeof(*compiled));
    compiled->source = text;
    compiled->is_runnable =
        has_template_action(text) && compile_template(text, &compiled->compiled, &note) == ERR_OK;
    buf_init(&compiled->scratch, TRANSLATION_MAX);
    buf_init(&compiled->stream, TRANSLATION_MAX);
    return compiled;
}

void alert_template_free(struct alert_template *compiled)
{
    release_template(&compiled->compiled);
    buf_done(&compiled->scratch);
    buf_done(&compiled->stream);
    mem_free(compiled);
}

void alert_template_expand(struct alert_template *compiled, struct bytes labels, double value,
                           struct buf *to)
{
    if (!compiled->is_runnable) {
        append_truncated(compiled->source, to);
        return;
    }
    char number[METRIC_EVAL_NUMBER_MAX];
    const struct log_entry line = {.text = metric_eval_format_number(value, number)};
    struct err_note note = {""};
    struct logql_pipeline_result out = {0};
    const bool has_run =
        append_labels_and_go_map_label(labels, &compiled->scratch, &compiled->stream) == ERR_OK &&
        logql_pipeline_run(compiled->compiled.pipeline, buf_bytes(&compiled->stream), &line, &out,
                           &note) == ERR_OK &&
        out.passes && !out.has_error;
    append_truncated(has_run ? out.text : compiled->source, to);
}
