/* Builds and runs a whole pipeline: matches the stream selector, runs the stages in order, and
 * encodes the output. */
#include "logql_pipeline/logql_pipeline.h"
#include "lines/owner.h"

#include "lines/sample.h"
#include "lines/sender.h"
#include "logql_pipeline/logql_pipeline_priv.h"

enum {
    PLAN_CHUNK = 1024,
    OUT_KEPT = 16 * 1024
};

struct selector_matcher {
    struct bytes name;
    struct string_matcher test;
    bool is_needed; /* a stream without this label fails the test */
    /* The matcher asks for LABEL_VALUE_OVERFLOW, as a dashboard does that lists a label's
     * values. */
    bool selects_overflow;
};

struct logql_pipeline {
    struct pipeline_compile_context plan;
    enum logql_pipeline_output_kind goal;
    bool is_promql;
    bool is_of_spans;    /* the selector requires LABEL_SPAN */
    bool passes_markers; /* staleness markers pass as values */
    struct selector_matcher *selector;
    size_t selector_count;
    const struct ql_matcher *owners; /* the first OWNER_MATCHER, which is not in `selector` */
    struct bytes *stream_values;     /* the values of the selector's equality matchers */
    size_t stream_value_count;
    bool is_undecided; /* matching the selector was too expensive for some stream */
    struct pipeline_step *steps;
    size_t step_count;
    size_t plain_count; /* number of leading steps that need only the line's text, not its labels */
    bool wants_all;
    bool keeps_labels; /* a sample's series has exactly the labels of its stream */
    bool counts_errors;
    /* Fields that a series keeps, sorted by name. If `wants_all` is set, the fields to omit
     * instead. */
    uint16_t *grouped;
    size_t grouped_count;
    uint16_t level;
    uint16_t unwrapped;
    bool no_text;
    bool no_metadata;
    double value; /* numeric value of the current line */
    struct buf out;
    struct buf stream;   /* the stream labels of the previous line */
    bool has_overflow;   /* `stream` has a label with the value LABEL_VALUE_OVERFLOW */
    struct buf restored; /* the labels and then the metadata of a line of such a stream */
};

/* ---- preparing the pipeline ------------------------------------------------------------------ */

static void plan_selector(struct logql_pipeline *pipeline, const struct ql_matcher *matchers)
{
    struct pipeline_compile_context *plan = &pipeline->plan;
    pipeline->selector =
        plan_alloc(plan, count_label_matchers(matchers) * sizeof(struct selector_matcher));
    pipeline->stream_values =
        plan_alloc(plan, count_label_matchers(matchers) * sizeof(struct bytes));
    bool needs_any = matchers == NULL;
    for (; matchers != NULL && plan->err == ERR_OK; matchers = matchers->next) {
        if (pipeline->owners == NULL && bytes_eq_str(matchers->name, OWNER_MATCHER)) {
            pipeline->owners = matchers;
            needs_any = true;
            continue;
        }
        struct selector_matcher *each = &pipeline->selector[pipeline->selector_count++];
        each->name = matchers->name;
        each->test = string_matcher_compile(plan, matchers->op, matchers->value);
        each->is_needed = !string_matcher_matches(&each->test, bytes_of(NULL, 0), &plan->fields);
        each->selects_overflow =
            !each->test.is_negated &&
            offset_in_text(matchers->value, LABEL_VALUE_OVERFLOW) != SIZE_MAX &&
            string_matcher_matches(&each->test, LABEL_VALUE_OVERFLOW, &plan->fields);
        needs_any |= each->is_needed;
        pipeline->is_of_spans |= each->is_needed && bytes_eq(each->name, LABEL_SPAN);
        if (matchers->op == QL_EQ && each->is_needed) {
            pipeline->stream_values[pipeline->stream_value_count++] = matchers->value;
        }
    }
    if (!needs_any) {
        plan_fail(plan, "a selector needs a matcher that does not match the empty value, such as "
                        "service_name=~\".+\"");
    }
}

static bool run_unwrap(const struct pipeline_step *step, struct line_fields *fields)
{
    struct logql_pipeline *pipeline = step->data;
    if (fields->list[pipeline->unwrapped].value.len == 0) {
        return false;
    }
    enum ql_value_unit unit = step->stage->unit == QL_TEXT ? QL_NUMBER : step->stage->unit;
    (void)read_field_number(fields, pipeline->unwrapped, unit, "SampleExtractionErr",
                            &pipeline->value);
    return true;
}

static void plan_steps(struct logql_pipeline *pipeline, const struct logql_stage *stages)
{
    static void (*const prepare[])(struct pipeline_compile_context *, struct pipeline_step *) = {
        [LOGQL_CONTAINS] = prepare_line_filter_step,
        [LOGQL_MATCHES] = prepare_line_filter_step,
        [LOGQL_PATTERN_FILTER] = prepare_line_filter_step,
        [LOGQL_JSON] = prepare_json_step,
        [LOGQL_LOGFMT] = prepare_logfmt_step,
        [LOGQL_PATTERN] = prepare_pattern_step,
        [LOGQL_REGEXP] = prepare_regexp_step,
        [LOGQL_UNPACK] = prepare_unpack_step,
        [LOGQL_FILTER] = prepare_label_filter_step,
        [LOGQL_LINE_FORMAT] = prepare_line_format_step,
        [LOGQL_LABEL_FORMAT] = prepare_label_format_step,
        [LOGQL_DECOLORIZE] = prepare_decolorize_step,
        [LOGQL_DROP] = prepare_drop_or_keep_step,
        [LOGQL_KEEP] = prepare_drop_or_keep_step,
    };
    struct pipeline_compile_context *plan = &pipeline->plan;
    size_t count = 0;
    for (const struct logql_stage *stage = stages; stage != NULL; stage = stage->next) {
        count++;
    }
    pipeline->steps = plan_alloc(plan, count * sizeof(struct pipeline_step));
    for (; stages != NULL && plan->err == ERR_OK; stages = stages->next) {
        struct pipeline_step *step = &pipeline->steps[pipeline->step_count];
        step->stage = stages;
        if (stages->kind == LOGQL_UNWRAP) {
            pipeline->unwrapped = plan_declare_field(plan, stages->text);
            step->run = run_unwrap;
            step->data = pipeline;
        } else {
            prepare[stages->kind](plan, step);
        }
        pipeline->plain_count +=
            pipeline->plain_count == pipeline->step_count && stages->kind <= LOGQL_PATTERN_FILTER;
        pipeline->step_count++;
    }
}

static void add_field_to_grouping(struct logql_pipeline *pipeline, uint16_t field)
{
    const struct line_field *list = pipeline->plan.fields.list;
    uint16_t *grouped = pipeline->grouped;
    size_t at = 0;
    while (at < pipeline->grouped_count &&
           bytes_cmp(list[grouped[at]].name, list[field].name) < 0) {
        at++;
    }
    if (at == pipeline->grouped_count || grouped[at] != field) {
        memmove(grouped + at + 1, grouped + at, (pipeline->grouped_count++ - at) * sizeof(field));
        grouped[at] = field;
    }
}

static void plan_grouping(struct logql_pipeline *pipeline, const struct ql_grouping *grouping)
{
    const struct ql_matcher *names = grouping == NULL ? NULL : grouping->names;
    pipeline->wants_all = grouping == NULL || grouping->is_without;
    pipeline->grouped =
        plan_alloc(&pipeline->plan, (count_label_matchers(names) + 1) * sizeof(uint16_t));
    for (; names != NULL; names = names->next) {
        uint16_t field = plan_declare_field(&pipeline->plan, names->name);
        add_field_to_grouping(pipeline, field);
        pipeline->counts_errors |=
            field == FIELD_ERROR && !pipeline->wants_all && pipeline->goal != LOGQL_PIPELINE_VALUE;
    }
    if (pipeline->wants_all && pipeline->unwrapped != FIELD_NONE) {
        add_field_to_grouping(pipeline, pipeline->unwrapped);
    }
}

static bool selector_requires_label(const struct logql_pipeline *pipeline, struct bytes name)
{
    for (size_t i = 0; i < pipeline->selector_count; i++) {
        if (pipeline->selector[i].is_needed && bytes_eq(pipeline->selector[i].name, name)) {
            return true;
        }
    }
    return false;
}

static bool stage_reads_text(enum logql_stage_kind kind)
{
    return kind != LOGQL_FILTER && kind != LOGQL_DROP && kind != LOGQL_KEEP && kind != LOGQL_UNWRAP;
}

static void plan_required_columns(struct logql_pipeline *pipeline)
{
    struct line_fields *fields = &pipeline->plan.fields;
    pipeline->level = pipeline->is_promql   ? FIELD_NONE
                      : pipeline->wants_all ? plan_declare_field(&pipeline->plan, LABEL_LEVEL)
                                            : fields_find(fields, LABEL_LEVEL);
    pipeline->no_text = pipeline->level == FIELD_NONE && !pipeline->is_promql;
    for (size_t i = 0; i < pipeline->step_count; i++) {
        pipeline->no_text &= !stage_reads_text(pipeline->steps[i].stage->kind);
    }
    pipeline->no_metadata = pipeline->level == FIELD_NONE;
    for (uint16_t i = FIELD_DETAILS + 1; i < fields->named && !pipeline->is_promql; i++) {
        pipeline->no_metadata &= selector_requires_label(pipeline, fields->list[i].name);
    }
}

enum err logql_pipeline_new(const struct ql_log_query *log, enum logql_pipeline_output_kind goal,
                            const struct ql_grouping *grouping,
                            struct logql_pipeline **ret_pipeline, struct err_note *note)
{
    struct logql_pipeline *pipeline = mem_alloc(sizeof(*pipeline));
    struct pipeline_compile_context *plan = &pipeline->plan;
    arena_init(&plan->arena, PLAN_CHUNK, SIZE_MAX / 4);
    fields_init(&plan->fields);
    plan->fields.host = log->host;
    plan->note = note;
    buf_init(&pipeline->out, 2 * (size_t)FIELDS_ARENA_MAX);
    buf_init(&pipeline->stream, SIZE_MAX / 4);
    buf_init(&pipeline->restored, SIZE_MAX / 4);
    pipeline->passes_markers = goal == LOGQL_PIPELINE_LATEST;
    pipeline->goal = pipeline->passes_markers ? LOGQL_PIPELINE_VALUE : goal;
    pipeline->is_promql = log->dialect == QL_DIALECT_PROMQL;
    pipeline->unwrapped = FIELD_NONE;
    plan_selector(pipeline, log->matchers);
    plan_steps(pipeline, log->stages);
    plan_grouping(pipeline, goal == LOGQL_PIPELINE_LINES ? NULL : grouping);
    plan_required_columns(pipeline);
    pipeline->keeps_labels = pipeline->is_promql && goal != LOGQL_PIPELINE_LINES &&
                             grouping == NULL && log->stages == NULL;
    enum err err = plan->err;
    if (err != ERR_OK) {
        logql_pipeline_free(pipeline);
        return err;
    }
    *ret_pipeline = pipeline;
    return ERR_OK;
}

void logql_pipeline_free(struct logql_pipeline *pipeline)
{
    if (pipeline == NULL) {
        return;
    }
    for (size_t i = 0; i < pipeline->plan.regex_count; i++) {
        regex_go_free(pipeline->plan.regexes[i]);
    }
    fields_done(&pipeline->plan.fields);
    arena_done(&pipeline->plan.arena);
    buf_done(&pipeline->out);
    buf_done(&pipeline->stream);
    buf_done(&pipeline->restored);
    mem_free(pipeline);
}

void logql_pipeline_watch_cancel(struct logql_pipeline *pipeline, const struct progress *progress)
{
    pipeline->plan.fields.progress = progress;
}

static bool stream_signal_type_matches(const struct logql_pipeline *pipeline, struct bytes labels)
{
    return (labels_get(labels, LABEL_METRIC).len > 0) == pipeline->is_promql &&
           (pipeline->is_promql || pipeline->is_of_spans ||
            labels_get(labels, LABEL_SPAN).len == 0);
}

static bool has_selected_owner(const struct logql_pipeline *pipeline, struct bytes labels)
{
    return pipeline->owners == NULL || owner_matches(pipeline->owners->value, labels);
}

/* A matcher of a log label with the value LABEL_VALUE_OVERFLOW is left to the stream's lines. */
static bool selector_matches(struct logql_pipeline *pipeline, struct bytes labels)
{
    bool matches = stream_signal_type_matches(pipeline, labels);
    for (size_t i = 0; matches && i < pipeline->selector_count; i++) {
        const struct selector_matcher *each = &pipeline->selector[i];
        const struct bytes value = labels_get(labels, each->name);
        matches = (!pipeline->is_promql && bytes_eq(value, LABEL_VALUE_OVERFLOW)) ||
                  string_matcher_matches(&each->test, value, &pipeline->plan.fields);
    }
    return matches && has_selected_owner(pipeline, labels);
}

enum err logql_pipeline_match_stream(struct logql_pipeline *pipeline, struct bytes labels,
                                     bool *ret_matches, struct err_note *note)
{
    struct line_fields *fields = &pipeline->plan.fields;
    fields->note = note;
    fields->err = ERR_OK;
    bool matches = selector_matches(pipeline, labels);
    if (fields->err == ERR_OK) {
        *ret_matches = matches;
    }
    return fields->err;
}

bool logql_pipeline_selects_stream(struct logql_pipeline *pipeline, struct bytes labels)
{
    bool matches = true;
    pipeline->is_undecided |=
        logql_pipeline_match_stream(pipeline, labels, &matches, NULL) != ERR_OK;
    return matches;
}

bool logql_pipeline_selects_sender(struct logql_pipeline *pipeline, struct bytes labels)
{
    const struct label name = sender_from_labels(labels).name;
    bool is_named = false;
    bool matches = stream_signal_type_matches(pipeline, labels) &&
                   pipeline->is_of_spans == (labels_get(labels, LABEL_SPAN).len > 0) &&
                   has_selected_owner(pipeline, labels);
    pipeline->plan.fields.note = NULL;
    pipeline->plan.fields.err = ERR_OK;
    for (size_t i = 0; matches && i < pipeline->selector_count; i++) {
        const struct selector_matcher *each = &pipeline->selector[i];
        if (bytes_eq(each->name, name.name)) {
            is_named = true;
            matches = string_matcher_matches(&each->test, name.value, &pipeline->plan.fields);
        }
    }
    return matches && (is_named || pipeline->is_promql || selector_matches(pipeline, labels));
}

struct part_search_hints logql_pipeline_scan_hints(const struct logql_pipeline *pipeline)
{
    return (struct part_search_hints){.needles = pipeline->plan.needles,
                                      .needle_count = pipeline->plan.needle_count,
                                      .labels = pipeline->plan.labels,
                                      .label_count = pipeline->plan.label_count,
                                      .no_text = pipeline->no_text,
                                      .no_metadata = pipeline->no_metadata,
                                      .no_samples = !pipeline->is_promql,
                                      .stream_values = pipeline->stream_values,
                                      .stream_value_count = pipeline->stream_value_count};
}

/* ---- processing a line ----------------------------------------------------------------------- */

static bool run_steps(struct logql_pipeline *pipeline, size_t from, size_t to)
{
    struct line_fields *fields = &pipeline->plan.fields;
    for (const struct pipeline_step *step = pipeline->steps + from; step < pipeline->steps + to;
         step++) {
        if (!fields_not_aborted_or_canceled(fields) || !step->run(step, fields)) {
            return false;
        }
    }
    return true;
}

static bool load_labels_and_run_steps(struct logql_pipeline *pipeline, struct bytes labels,
                                      const struct log_entry *line, bool wants_all)
{
    struct line_fields *fields = &pipeline->plan.fields;
    fields_begin_line(fields, labels, line, wants_all);
    struct line_field *level =
        pipeline->level == FIELD_NONE ? NULL : &fields->list[pipeline->level];
    if (level != NULL && level->source != FIELD_OF_STREAM) {
        level->value = level->source == FIELD_UNSET ? level_detect(fields, line->metadata)
                                                    : level_normalize(level->value);
        level->source = FIELD_OF_METADATA;
    }
    return run_steps(pipeline, pipeline->plain_count, pipeline->step_count);
}

/* Encodes the labels that came from `source` (FIELD_UNSET selects all) and appends the set to
 * `pipeline->out`. Returns the number of bytes appended. */
static size_t encode_labels_from_source(struct logql_pipeline *pipeline, struct label *list,
                                        enum field_source source)
{
    struct line_fields *fields = &pipeline->plan.fields;
    size_t count = 0;
    for (const struct line_field *each = fields->list; each < fields->list + fields->count;
         each++) {
        if (each->value.len > 0 && (source == FIELD_UNSET || each->source == source)) {
            list[count++] = (struct label){each->name, each->value};
        }
    }
    size_t before = pipeline->out.len;
    if (labels_encode(list, count, &pipeline->out) != ERR_OK) {
        fields_abort_on_memory_limit(fields);
    }
    return pipeline->out.len - before;
}

static void write_all_labels(struct logql_pipeline *pipeline, struct logql_pipeline_result *out)
{
    struct line_fields *fields = &pipeline->plan.fields;
    struct label *list = fields_alloc(fields, fields->count * sizeof(*list));
    if (list == NULL) {
        return;
    }
    if (pipeline->goal == LOGQL_PIPELINE_LINES) {
        size_t stream = encode_labels_from_source(pipeline, list, FIELD_OF_STREAM);
        size_t metadata = encode_labels_from_source(pipeline, list, FIELD_OF_METADATA);
        (void)encode_labels_from_source(pipeline, list, FIELD_PARSED);
        out->stream = bytes_of(pipeline->out.data, stream);
        out->metadata = bytes_of(bytes_from(buf_bytes(&pipeline->out), stream).data, metadata);
        out->parsed = bytes_from(buf_bytes(&pipeline->out), stream + metadata);
        out->text = fields->text;
        return;
    }
    for (size_t i = 0; i < pipeline->grouped_count && !out->has_error; i++) {
        fields_drop(fields, pipeline->grouped[i]);
    }
    (void)encode_labels_from_source(pipeline, list, FIELD_UNSET);
    out->series = buf_bytes(&pipeline->out);
}

static void write_grouped_labels(struct logql_pipeline *pipeline, struct logql_pipeline_result *out)
{
    struct writer to = writer_of(&pipeline->out);
    for (size_t i = 0; i < pipeline->grouped_count; i++) {
        const struct line_field *field = &pipeline->plan.fields.list[pipeline->grouped[i]];
        if (field->value.len > 0) {
            write_blob(&to, field->name);
            write_blob(&to, field->value);
        }
    }
    if (to.err != ERR_OK) {
        fields_abort_on_memory_limit(&pipeline->plan.fields);
    }
    out->series = buf_bytes(&pipeline->out);
}

static bool line_has_error_not_in_grouping(const struct logql_pipeline *pipeline)
{
    return fields_have_error(&pipeline->plan.fields) && !pipeline->counts_errors;
}

static bool stream_has_overflow(struct logql_pipeline *pipeline, struct bytes labels)
{
    if (!pipeline->is_promql && !bytes_eq(labels, buf_bytes(&pipeline->stream))) {
        buf_clear(&pipeline->stream);
        CHECK_OK(buf_append(&pipeline->stream, labels));
        pipeline->has_overflow = labels_have_overflow(labels);
    }
    return pipeline->has_overflow;
}

/* Gives a line the labels with which it was sent, by moving them back from its metadata. Returns
 * whether they pass the matchers that selector_matches has left to the line. */
static bool restore_overflow_labels(struct logql_pipeline *pipeline, struct bytes *labels,
                                    struct log_entry *line)
{
    const struct bytes stored = *labels;
    buf_clear(&pipeline->restored);
    struct writer to = writer_of(&pipeline->restored);
    for (struct label label; labels_next(labels, &label);) {
        const struct bytes own = labels_get(line->metadata, label.name);
        write_blob(&to, label.name);
        write_blob(&to,
                   own.len > 0 && bytes_eq(label.value, LABEL_VALUE_OVERFLOW) ? own : label.value);
    }
    const size_t labels_len = pipeline->restored.len;
    for (struct label entry; labels_next(&line->metadata, &entry);) {
        if (!bytes_eq(labels_get(stored, entry.name), LABEL_VALUE_OVERFLOW)) {
            write_blob(&to, entry.name);
            write_blob(&to, entry.value);
        }
    }
    CHECK_OK(to.err);
    *labels = bytes_of(pipeline->restored.data, labels_len);
    line->metadata = bytes_from(buf_bytes(&pipeline->restored), labels_len);
    bool matches = true;
    for (size_t i = 0; matches && i < pipeline->selector_count; i++) {
        const struct selector_matcher *each = &pipeline->selector[i];
        matches = each->selects_overflow ||
                  !bytes_eq(labels_get(stored, each->name), LABEL_VALUE_OVERFLOW) ||
                  string_matcher_matches(&each->test, labels_get(*labels, each->name),
                                         &pipeline->plan.fields);
    }
    return matches;
}

static bool run_pipeline_on_line(struct logql_pipeline *pipeline, struct bytes labels,
                                 const struct log_entry *given)
{
    struct line_fields *fields = &pipeline->plan.fields;
    struct log_entry line = *given;
    fields->text = line.text;
    pipeline->value = 0;
    if ((pipeline->is_undecided && !selector_matches(pipeline, labels)) ||
        (stream_has_overflow(pipeline, labels) &&
         !restore_overflow_labels(pipeline, &labels, &line))) {
        return false;
    }
    line.metadata.len = pipeline->no_metadata ? 0 : line.metadata.len;
    if (pipeline->is_promql && pipeline->goal == LOGQL_PIPELINE_VALUE &&
        (!ql_read_sample_value(line.text, &pipeline->value) ||
         (sample_is_staleness_marker(pipeline->value) && !pipeline->passes_markers))) {
        return false;
    }
    if (pipeline->keeps_labels) {
        return true;
    }
    if (fields->err != ERR_OK || !run_steps(pipeline, 0, pipeline->plain_count) ||
        !load_labels_and_run_steps(pipeline, labels, &line, pipeline->wants_all)) {
        return false;
    }
    return fields->wants_all || !line_has_error_not_in_grouping(pipeline) ||
           load_labels_and_run_steps(pipeline, labels, &line, true);
}

enum err logql_pipeline_run(struct logql_pipeline *pipeline, struct bytes labels,
                            const struct log_entry *line, struct logql_pipeline_result *ret_out,
                            struct err_note *note)
{
    struct line_fields *fields = &pipeline->plan.fields;
    fields->err = ERR_OK;
    fields->note = note;
    if (!run_pipeline_on_line(pipeline, labels, line) || fields->err != ERR_OK) {
        ret_out->passes = false;
        return fields->err;
    }
    *ret_out = (struct logql_pipeline_result){
        .passes = true,
        .has_error = !pipeline->keeps_labels && line_has_error_not_in_grouping(pipeline)};
    ret_out->value = pipeline->goal == LOGQL_PIPELINE_VALUE   ? pipeline->value
                     : pipeline->goal == LOGQL_PIPELINE_BYTES ? (double)fields->text.len
                                                              : 1;
    buf_recycle(&pipeline->out, OUT_KEPT);
    if (pipeline->keeps_labels) {
        ret_out->series = labels;
    } else if (pipeline->wants_all || ret_out->has_error) {
        write_all_labels(pipeline, ret_out);
    } else {
        write_grouped_labels(pipeline, ret_out);
    }
    return fields->err;
}
