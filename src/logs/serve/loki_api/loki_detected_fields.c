/* Serves detected_labels, detected_fields and detected_field/NAME/values.
 *
 * Labels come from the list of streams. Fields come from a sample of the newest lines: their
 * metadata, the labels that the query extracts, and the keys of their JSON or logfmt text. */
#include "loki_api/loki_api_priv.h"
#include "text/text.h"

#define DETECTED_SINCE (3600 * TELEMETRY_SECOND)

enum {
    DETECTED_LINES_DEFAULT = 1000,
    DETECTED_LINES_MAX = 5000,
    DETECTED_LIMIT_DEFAULT = 1000,
    DETECTED_LIMIT_MAX = 50000
};

/* The parsers in the order in which they are tried. A label count has one flag bit for each. */
enum detected_log_format {
    DETECTED_JSON,
    DETECTED_LOGFMT,
    DETECTED_PARSERS
};

/* ---- labels ---------------------------------------------------------------------------------- */

/* Returns how many of the `count` rows have the name of the first row. */
static size_t count_leading_rows_with_same_name(const struct label_pair_count *rows, size_t count)
{
    size_t same = 1;
    while (same < count && bytes_eq(rows[same].key.name, rows->key.name)) {
        same++;
    }
    return same;
}

static bool write_detected_labels(const struct telemetry_summary_request *summary,
                                  const struct search_result *result, struct json_out *out)
{
    (void)summary;
    struct label_counts counts;
    label_counts_init(&counts);
    for (size_t i = 0; i < result->tally_count && !counts.is_full; i++) {
        struct bytes labels = result->tallies[i].key;
        for (struct label label; labels_next(&labels, &label);) {
            label_counts_add(&counts, (struct label_pair_count){.key = label});
        }
    }
    const struct label_pair_count *rows = label_counts_sort_and_merge(&counts);
    json_out_field_array(out, "detectedLabels");
    for (size_t at = 0; at < counts.count;) {
        const size_t values = count_leading_rows_with_same_name(&rows[at], counts.count - at);
        json_out_object(out);
        json_out_field_bytes(out, "label", rows[at].key.name);
        json_out_field_u64(out, "cardinality", values);
        json_out_object_end(out);
        at += values;
    }
    json_out_array_end(out);
    label_counts_done(&counts);
    return !counts.is_full;
}

void loki_handle_detected_labels(const struct web_ask *request)
{
    struct telemetry_param_parser params = telemetry_params_of(request);
    struct telemetry_summary_request summary = {.kind = SEARCH_STREAMS,
                                                .write = write_detected_labels};
    summary.text = telemetry_param(&params, "query");
    summary.grid = telemetry_param_range(&params, DETECTED_SINCE);
    telemetry_start_summary_query(request, &params, &summary);
}

/* ---- finding the fields of lines ------------------------------------------------------------- */

struct field_finder {
    struct label_counts *counts;
    struct bytes only; /* the name of the field to find, or empty for all fields */
    struct logql_pipeline *parsers[DETECTED_PARSERS];
};

/* Counts the names and values in `fields`. If `is_borrowed`, their memory is temporary, so the
 * table keeps a copy. */
static void count_field_names_and_values(struct field_finder *finder, struct bytes fields,
                                         unsigned flags, bool is_borrowed)
{
    const bool wants_all = finder->only.len == 0;
    fields = is_borrowed && wants_all ? label_counts_copy_text(finder->counts, fields) : fields;
    for (struct label field; labels_next(&fields, &field);) {
        if (wants_all && !bytes_has_prefix(field.name, BYTES_LITERAL("__error"))) {
            label_counts_add(finder->counts,
                             (struct label_pair_count){.key = field, .flags = flags});
        } else if (bytes_eq(field.name, finder->only)) {
            const struct label kept = {finder->only,
                                       label_counts_copy_text(finder->counts, field.value)};
            label_counts_add(finder->counts, (struct label_pair_count){.key = kept});
        }
    }
}

static void count_fields_of_line(struct field_finder *finder, const struct search_line *found)
{
    const struct log_entry line = {
        .time = found->time, .text = found->text, .metadata = found->metadata};
    unsigned flags = 0;
    for (unsigned parser = 0; parser < DETECTED_PARSERS && flags == 0; parser++) {
        struct logql_pipeline_result out;
        if (logql_pipeline_run(finder->parsers[parser], found->stream, &line, &out, NULL) ==
                ERR_OK &&
            out.passes && !out.has_error) {
            flags = 1U << parser;
            count_field_names_and_values(finder, out.parsed, flags, true);
        }
    }
    count_field_names_and_values(finder, found->parsed, flags, false);
    count_field_names_and_values(finder, found->metadata, 0, false);
}

/* Initializes `counts` with the fields of the result's lines, and returns its sorted rows. */
static const struct label_pair_count *count_fields_of_result(const struct search_result *result,
                                                             struct bytes only,
                                                             struct label_counts *counts)
{
    const struct logql_stage stages[DETECTED_PARSERS] = {{.kind = LOGQL_JSON},
                                                         {.kind = LOGQL_LOGFMT}};
    const struct ql_log_query logs[DETECTED_PARSERS] = {{.stages = &stages[0]},
                                                        {.stages = &stages[1]}};
    struct field_finder finder = {.counts = counts, .only = only};
    label_counts_init(counts);
    for (size_t i = 0; i < DETECTED_PARSERS; i++) {
        CHECK_OK(
            logql_pipeline_new(&logs[i], LOGQL_PIPELINE_LINES, NULL, &finder.parsers[i], NULL));
    }
    for (size_t i = 0; i < result->line_count && !counts->is_full; i++) {
        count_fields_of_line(&finder, &result->lines[i]);
    }
    for (size_t i = 0; i < DETECTED_PARSERS; i++) {
        logql_pipeline_free(finder.parsers[i]);
    }
    return label_counts_sort_and_merge(counts);
}

/* ---- types ----------------------------------------------------------------------------------- */

static bool value_has_unit(struct bytes value, enum ql_value_unit unit)
{
    double number = 0;
    return ql_read_number(value, unit, &number);
}

static bool value_is_int(struct bytes value)
{
    uint64_t number = 0;
    return text_parse_u64(bytes_from(value, bytes_has_prefix(value, BYTES_LITERAL("-"))),
                          &number) == ERR_OK;
}

static bool value_is_boolean(struct bytes value)
{
    return bytes_eq_nocase(value, BYTES_LITERAL("true")) ||
           bytes_eq_nocase(value, BYTES_LITERAL("false"));
}

/* Returns the first of Loki's types that all values have. Grafana unwraps the numeric types. */
static const char *type_of_field(const struct label_pair_count *rows, size_t count)
{
    static const char *const NAMES[] = {"int", "float", "boolean", "duration", "bytes"};
    bool fits[] = {true, true, true, true, true};
    for (size_t i = 0; i < count; i++) {
        const struct bytes value = rows[i].key.value;
        fits[0] = fits[0] && value_is_int(value);
        fits[1] = fits[1] && value_has_unit(value, QL_NUMBER);
        fits[2] = fits[2] && value_is_boolean(value);
        fits[3] = fits[3] && value_has_unit(value, QL_DURATION);
        fits[4] = fits[4] && value_has_unit(value, QL_BYTES);
    }
    for (size_t type = 0; type < COUNT_OF(NAMES); type++) {
        if (fits[type]) {
            return NAMES[type];
        }
    }
    return "string";
}

/* ---- fields and their values ----------------------------------------------------------------- */

/* Returns the JSON path of a field, or an empty path unless there is exactly one. `*at` is the
 * position in the sorted `paths`; request names in ascending order. */
static struct bytes json_path_of_field(const struct label_pair_count *paths, size_t count,
                                       size_t *at, struct bytes name)
{
    while (*at < count && bytes_cmp(paths[*at].key.name, name) < 0) {
        ++*at;
    }
    const bool has_one = *at < count && bytes_eq(paths[*at].key.name, name) &&
                         count_leading_rows_with_same_name(&paths[*at], count - *at) == 1;
    return has_one ? paths[*at].key.value : BYTES_LITERAL("");
}

static void write_detected_field(const struct label_pair_count *rows, size_t count,
                                 struct bytes path, struct json_out *out)
{
    /* Indexed by the flags. Grafana takes a field without parsers for structured metadata. */
    static const char *const PARSERS[] = {"null", "[\"json\"]", "[\"logfmt\"]",
                                          "[\"json\",\"logfmt\"]"};
    unsigned flags = 0;
    for (size_t i = 0; i < count; i++) {
        flags |= rows[i].flags;
    }
    json_out_object(out);
    json_out_field_bytes(out, "label", rows->key.name);
    json_out_field_str(out, "type", type_of_field(rows, count));
    json_out_field_u64(out, "cardinality", count);
    json_out_field_raw(out, "parsers", bytes_of_str(PARSERS[flags]));
    if (path.len > 0) {
        json_out_key(out, "jsonPath");
        loki_write_json_path(out, path);
    }
    json_out_object_end(out);
}

static bool write_detected_fields(const struct telemetry_summary_request *summary,
                                  const struct search_result *result, struct json_out *out)
{
    struct label_counts counts;
    const struct label_pair_count *rows =
        count_fields_of_result(result, BYTES_LITERAL(""), &counts);
    struct label_counts paths;
    label_counts_init(&paths);
    for (size_t i = 0; i < result->line_count && !paths.is_full; i++) {
        loki_find_json_paths(result->lines[i].text, &paths);
    }
    const struct label_pair_count *all_paths = label_counts_sort_and_merge(&paths);
    json_out_field_array(out, "fields");
    for (size_t at = 0, path_at = 0, fields = 0; at < counts.count && fields < summary->limit;
         fields++) {
        const size_t values = count_leading_rows_with_same_name(&rows[at], counts.count - at);
        write_detected_field(
            &rows[at], values,
            json_path_of_field(all_paths, paths.count, &path_at, rows[at].key.name), out);
        at += values;
    }
    label_counts_done(&paths);
    json_out_array_end(out);
    json_out_field_u64(out, "limit", summary->limit);
    label_counts_done(&counts);
    return !counts.is_full;
}

static bool write_detected_values(const struct telemetry_summary_request *summary,
                                  const struct search_result *result, struct json_out *out)
{
    struct label_counts counts;
    const struct label_pair_count *rows = count_fields_of_result(result, summary->names, &counts);
    json_out_field_array(out, "values");
    for (size_t i = 0; i < counts.count && i < summary->limit; i++) {
        json_out_bytes(out, rows[i].key.value);
    }
    json_out_array_end(out);
    json_out_field_u64(out, "limit", summary->limit);
    label_counts_done(&counts);
    return !counts.is_full;
}

/* Starts the search for a sample of lines. `name` is a field, or empty to list all fields. */
static void start_field_detection(const struct web_ask *request, struct bytes name)
{
    struct telemetry_param_parser params = telemetry_params_of(request);
    struct telemetry_summary_request summary = {.kind = SEARCH_QUERY,
                                                .names = name,
                                                .write = name.len > 0 ? write_detected_values
                                                                      : write_detected_fields};
    summary.text = telemetry_param(&params, "query");
    summary.grid = telemetry_param_range(&params, DETECTED_SINCE);
    summary.line_limit = telemetry_param_bounded_uint(&params, "line_limit", DETECTED_LINES_DEFAULT,
                                                      DETECTED_LINES_MAX);
    summary.limit = telemetry_param_bounded_uint(&params, "field_limit", DETECTED_LIMIT_DEFAULT,
                                                 DETECTED_LIMIT_MAX);
    summary.limit =
        telemetry_param_bounded_uint(&params, "limit", summary.limit, DETECTED_LIMIT_MAX);
    struct ql_query parsed = {0};
    if (summary.text.len == 0) {
        telemetry_params_fail(&params, "the parameter \"query\" is missing");
    }
    if (params.err == ERR_OK) {
        params.err =
            ql_parse(summary.text, QL_DIALECT_LOGQL, request->http->arena, &parsed, &params.note);
    }
    if (parsed.log == NULL) {
        telemetry_params_fail(&params, "fields are detected in a log query, not in a metric query");
    }
    telemetry_start_summary_query(request, &params, &summary);
}

void loki_handle_detected_fields(const struct web_ask *request)
{
    start_field_detection(request, BYTES_LITERAL(""));
}

void loki_handle_detected_values(const struct web_ask *request)
{
    const struct bytes name = telemetry_label_name_in_path(request);
    if (name.len > 0) {
        start_field_detection(request, name);
    }
}
