/* Serves index/volume and index/volume_range: the bytes of log text per group of streams.
 *
 * A total comes from the stream counts of the files, so no lines are read. Those counts have no
 * time resolution, so a range is computed by a metric query instead. */
#include "loki_api/loki_api_priv.h"
#include "text/text.h"

#include <inttypes.h>
#include <stdlib.h>

#define VOLUME_SINCE (3600 * TELEMETRY_SECOND)

enum {
    VOLUME_LIMIT_DEFAULT = 100,
    VOLUME_LIMIT_MAX = 50000
};

/* ---- the response, on a worker thread -------------------------------------------------------- */

/* Returns whether the label set `*names` has `name`, and removes the names up to `name` from its
 * front. Request names in ascending order. */
static bool advance_to_label_name(struct bytes *names, struct bytes name)
{
    struct bytes rest = *names;
    for (struct label next; labels_next(&rest, &next) && bytes_cmp(next.name, name) <= 0;) {
        *names = rest;
        if (bytes_eq(next.name, name)) {
            return true;
        }
    }
    return false;
}

static bool is_missing_target_label(const struct telemetry_summary_request *summary,
                                    struct bytes labels)
{
    struct bytes names = summary->names;
    for (struct label wanted; summary->needs_all_names && labels_next(&names, &wanted);) {
        if (!advance_to_label_name(&labels, wanted.name)) {
            return true;
        }
    }
    return false;
}

/* Adds a stream to its groups. A row's name is a label name or, for a series, a label set. */
static void add_stream_volume(const struct telemetry_summary_request *summary,
                              const struct search_stream_totals *stream,
                              struct label_counts *groups, struct buf *group)
{
    const bool takes_all =
        summary->names.len == 0 || (summary->by_label && !summary->needs_all_names);
    struct bytes names = summary->names;
    struct bytes rest = stream->key;
    struct label_pair_count row = {.key.value = BYTES_LITERAL(""), .sum = stream->text_bytes};
    group->len = 0;
    struct label label;
    for (struct bytes before = rest; labels_next(&rest, &label); before = rest) {
        if (!takes_all && !advance_to_label_name(&names, label.name)) {
            continue;
        }
        if (summary->by_label) {
            row.key.name = label.name;
            label_counts_add(groups, row);
        } else {
            CHECK_OK(buf_append(group, bytes_of(before.data, before.len - rest.len)));
        }
    }
    if (group->len > 0) {
        row.key.name = label_counts_copy_text(groups, buf_bytes(group));
        label_counts_add(groups, row);
    }
}

static int compare_volumes(const void *left, const void *right)
{
    const struct label_pair_count *a = left;
    const struct label_pair_count *b = right;
    return a->sum != b->sum ? (a->sum < b->sum ? 1 : -1) : bytes_cmp(a->key.name, b->key.name);
}

static void write_group_volume(const struct telemetry_summary_request *summary,
                               const struct label_pair_count *row, struct json_out *out)
{
    char digits[TEXT_U64_MAX];
    json_out_object(out);
    json_out_key(out, "metric");
    if (summary->by_label) {
        json_out_object(out);
        json_out_key_bytes(out, row->key.name);
        json_out_str(out, "");
        json_out_object_end(out);
    } else {
        telemetry_write_label_set(out, row->key.name);
    }
    json_out_field_array(out, "value");
    json_out_i64(out, summary->grid.end / TELEMETRY_SECOND);
    json_out_bytes(out, text_u64(row->sum, digits));
    json_out_array_end(out);
    json_out_object_end(out);
}

static bool write_volumes(const struct telemetry_summary_request *summary,
                          const struct search_result *result, struct json_out *out)
{
    struct label_counts groups;
    struct buf group;
    label_counts_init(&groups);
    buf_init(&group, SIZE_MAX / 2); /* a group is no longer than the labels of its stream */
    for (size_t i = 0; i < result->tally_count && !groups.is_full; i++) {
        if (!is_missing_target_label(summary, result->tallies[i].key)) {
            add_stream_volume(summary, &result->tallies[i], &groups, &group);
        }
    }
    struct label_pair_count *rows = label_counts_sort_and_merge(&groups);
    if (groups.count > 0) {
        qsort(rows, groups.count, sizeof(*rows), compare_volumes);
    }
    json_out_field_str(out, "status", "success");
    json_out_field_object(out, "data");
    json_out_field_str(out, "resultType", "vector");
    json_out_field_array(out, "result");
    for (size_t i = 0; i < groups.count && i < summary->limit; i++) {
        write_group_volume(summary, &rows[i], out);
    }
    json_out_array_end(out);
    json_out_object_end(out);
    buf_done(&group);
    label_counts_done(&groups);
    return !groups.is_full;
}

static bool write_volume_series(const struct telemetry_summary_request *summary,
                                const struct search_result *result, struct json_out *out)
{
    struct telemetry_result_sort_entry *ranks =
        mem_alloc_array(result->series.count + 1, sizeof(*ranks));
    size_t count = 0;
    for (size_t i = 0; i < result->series.count; i++) {
        const struct metric_eval_series *series = &result->series.series[i];
        ranks[count] = (struct telemetry_result_sort_entry){.index = i};
        for (size_t point = 0; point < series->count; point++) {
            ranks[count].size += series->points[point].value;
        }
        count += !is_missing_target_label(summary, series->labels);
    }
    telemetry_sort_by_size_descending(ranks, count);
    count = count < summary->limit ? count : summary->limit;
    struct metric_eval_series *largest = mem_alloc_array(count + 1, sizeof(*largest));
    for (size_t i = 0; i < count; i++) {
        largest[i] = result->series.series[ranks[i].index];
    }
    json_out_field_str(out, "status", "success");
    json_out_field_object(out, "data");
    telemetry_write_series(out, &(struct metric_eval_result){.series = largest, .count = count},
                           false);
    json_out_object_end(out);
    mem_free(largest);
    mem_free(ranks);
    return true;
}

/* ---- the request ----------------------------------------------------------------------------- */

/* Moves the contents of `text` into the request's memory. `err` is the result of writing them. */
static struct bytes move_to_request_arena(struct telemetry_param_parser *params, struct buf *text,
                                          enum err err)
{
    const uint8_t *copy = arena_dup(params->request->arena, buf_bytes(text));
    const size_t len = text->len;
    buf_done(text);
    if (err != ERR_OK || copy == NULL) {
        telemetry_params_fail(params, "the query is too long");
        return BYTES_LITERAL("");
    }
    return bytes_of(copy, len);
}

/* Returns the label set of the names in `targets` or, if that is empty, in the selector. */
static struct bytes read_grouping_labels(struct telemetry_param_parser *params,
                                         struct bytes targets, const struct ql_matcher *matcher)
{
    struct label *list = mem_alloc_array(QL_LIST_MAX, sizeof(*list));
    size_t count = 0;
    for (; targets.len == 0 && matcher != NULL && count < QL_LIST_MAX; matcher = matcher->next) {
        list[count++] = (struct label){matcher->name, BYTES_LITERAL("1")};
    }
    for (struct bytes name; targets.len > 0 && text_next_item(&targets, &name);) {
        if (count == QL_LIST_MAX || !label_name_is_valid(name)) {
            telemetry_params_fail(params,
                                  "targetLabels must be up to %d label names, separated by commas",
                                  QL_LIST_MAX);
            break;
        }
        list[count++] = (struct label){name, BYTES_LITERAL("1")};
    }
    struct buf set;
    buf_init(&set, QL_TEXT_MAX);
    const enum err err = labels_encode(list, count, &set);
    mem_free(list);
    return move_to_request_arena(params, &set, err);
}

static struct telemetry_summary_request read_volume_request(struct telemetry_param_parser *params)
{
    struct telemetry_summary_request summary = {.text = telemetry_param(params, "query")};
    const struct bytes targets = telemetry_param(params, "targetLabels");
    const struct bytes by = telemetry_param(params, "aggregateBy");
    summary.grid = telemetry_param_range(params, VOLUME_SINCE);
    summary.limit =
        telemetry_param_bounded_uint(params, "limit", VOLUME_LIMIT_DEFAULT, VOLUME_LIMIT_MAX);
    summary.needs_all_names = targets.len > 0;
    summary.by_label = bytes_eq_str(by, "labels");
    if (by.len > 0 && !summary.by_label && !bytes_eq_str(by, "series")) {
        telemetry_params_fail(params, "aggregateBy must be series or labels");
    }
    if (summary.text.len == 0) {
        telemetry_params_fail(params, "the parameter \"query\" is missing");
    }
    struct ql_log_query selector = {.matchers = NULL};
    if (params->err == ERR_OK) {
        params->err = ql_parse_selector(summary.text, QL_DIALECT_LOGQL, params->request->arena,
                                        &selector, &params->note);
    }
    summary.names = read_grouping_labels(params, targets, selector.matchers);
    return summary;
}

void loki_handle_volume(const struct web_ask *request)
{
    struct telemetry_param_parser params = telemetry_params_of(request);
    struct telemetry_summary_request summary = read_volume_request(&params);
    summary.kind = SEARCH_STREAMS;
    summary.write = write_volumes;
    telemetry_start_summary_query(request, &params, &summary);
}

/* Returns the metric query that sums the bytes of each group in each step. */
static struct bytes build_volume_range_query(struct telemetry_param_parser *params,
                                             const struct telemetry_summary_request *summary)
{
    struct buf text;
    buf_init(&text, QL_TEXT_MAX);
    struct writer to = writer_of(&text);
    struct bytes names = summary->names;
    write_raw(&to, BYTES_LITERAL("sum by ("));
    for (struct label label; labels_next(&names, &label);) {
        write_raw(&to, label.name);
        write_raw(&to, names.len > 0 ? BYTES_LITERAL(",") : BYTES_LITERAL(""));
    }
    write_raw(&to, BYTES_LITERAL(") (bytes_over_time("));
    write_raw(&to, summary->text);
    /* The line break ends a comment after the selector. */
    const enum err err =
        buf_printf(&text, "\n[%" PRId64 "ms]))", summary->grid.step / (TELEMETRY_SECOND / 1000));
    return move_to_request_arena(params, &text, to.err != ERR_OK ? to.err : err);
}

void loki_handle_volume_range(const struct web_ask *request)
{
    struct telemetry_param_parser params = telemetry_params_of(request);
    struct telemetry_summary_request summary = read_volume_request(&params);
    if (summary.by_label) {
        telemetry_params_fail(&params,
                              "aggregateBy=labels is not supported for a range: use index/volume");
    }
    struct metric_eval_step_times *grid = &summary.grid;
    grid->step = telemetry_param_step(&params, *grid);
    if (params.err == ERR_OK) {
        /* Each point counts the step that ends at its time. */
        grid->start += grid->step - grid->start % grid->step;
        grid->end += (grid->step - grid->end % grid->step) % grid->step;
        grid->end = grid->end > grid->start ? grid->end : grid->start;
        summary.text = build_volume_range_query(&params, &summary);
    }
    summary.kind = SEARCH_QUERY;
    summary.write = write_volume_series;
    telemetry_start_summary_query(request, &params, &summary);
}
