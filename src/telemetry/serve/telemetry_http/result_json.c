/* Encodes search results in the JSON formats of Loki and Prometheus. */
#include "histogram_math/histogram_math.h"
#include "telemetry_http/telemetry_http.h"
#include "text/text.h"

#include <stdlib.h>

enum {
    STRINGS_BYTES_MAX = 1 << 30, /* never reached, because the search's own memory limit is lower */
    STRINGS_UNSORTED_MIN = 1024
};

bool loki_wants_categorized_labels(const struct http_request *request)
{
    struct bytes rest =
        http_request_header(request, BYTES_LITERAL("X-Loki-Response-Encoding-Flags"));
    for (struct bytes flag; rest.len > 0 && text_next_item(&rest, &flag);) {
        if (bytes_eq_str(flag, "categorize-labels")) {
            return true;
        }
    }
    return false;
}

static void write_label_members(struct json_out *out, struct bytes labels)
{
    for (struct label label; labels_next(&labels, &label);) {
        json_out_key_bytes(out, label.name);
        json_out_bytes(out, label.value);
    }
}

void telemetry_write_label_set(struct json_out *out, struct bytes labels)
{
    json_out_object(out);
    write_label_members(out, labels);
    json_out_object_end(out);
}

/* ---- lines ----------------------------------------------------------------------------------- */

struct line_sort_context {
    const struct search_line *lines;
    bool categories;
};

static int compare_streams(const struct line_sort_context *order, size_t left, size_t right)
{
    const struct search_line *a = &order->lines[left];
    const struct search_line *b = &order->lines[right];
    int sign = bytes_cmp(a->stream, b->stream);
    if (sign == 0 && !order->categories) {
        sign = bytes_cmp(a->metadata, b->metadata);
        sign = sign == 0 ? bytes_cmp(a->parsed, b->parsed) : sign;
    }
    return sign;
}

static int compare_line_indexes(const void *left, const void *right, void *order)
{
    size_t a = *(const size_t *)left;
    size_t b = *(const size_t *)right;
    int sign = compare_streams(order, a, b);
    return sign != 0 ? sign : (a > b) - (a < b);
}

static void write_label_category(struct json_out *out, const char *name, struct bytes labels)
{
    if (labels.len > 0) {
        json_out_key(out, name);
        telemetry_write_label_set(out, labels);
    }
}

static void write_loki_log_entry(struct json_out *out, const struct search_line *line,
                                 bool categories)
{
    char digits[TEXT_U64_MAX];
    json_out_array(out);
    json_out_bytes(out, text_u64((uint64_t)line->time, digits));
    json_out_bytes(out, line->text);
    if (categories) {
        json_out_object(out);
        write_label_category(out, "structuredMetadata", line->metadata);
        write_label_category(out, "parsed", line->parsed);
        json_out_object_end(out);
    }
    json_out_array_end(out);
}

void loki_write_lines(struct json_out *out, const struct search_line *lines, size_t count,
                      bool categories)
{
    struct line_sort_context order = {lines, categories};
    size_t *places = mem_alloc_array(count + 1, sizeof(*places));
    for (size_t i = 0; i < count; i++) {
        places[i] = i;
    }
    qsort_r(places, count, sizeof(*places), compare_line_indexes, &order);
    json_out_array(out);
    for (size_t i = 0; i < count;) {
        size_t first = places[i];
        json_out_object(out);
        json_out_field_object(out, "stream");
        write_label_members(out, lines[first].stream);
        if (!categories) {
            write_label_members(out, lines[first].metadata);
            write_label_members(out, lines[first].parsed);
        }
        json_out_object_end(out);
        json_out_field_array(out, "values");
        for (; i < count && compare_streams(&order, first, places[i]) == 0; i++) {
            write_loki_log_entry(out, &lines[places[i]], categories);
        }
        json_out_array_end(out);
        json_out_object_end(out);
    }
    json_out_array_end(out);
    mem_free(places);
}

/* ---- series ---------------------------------------------------------------------------------- */

static void write_number_as_string(struct json_out *out, double value)
{
    char digits[METRIC_EVAL_NUMBER_MAX];
    json_out_bytes(out, metric_eval_format_number(value, digits));
}

static void write_native_histogram(struct json_out *out, struct bytes text)
{
    struct owned_histogram histogram = {0};
    const enum err err = histogram_load(&histogram, text);
    out->err = out->err != ERR_OK ? out->err : err;
    json_out_object(out);
    json_out_key(out, "count");
    write_number_as_string(out, histogram.data.count);
    json_out_key(out, "sum");
    write_number_as_string(out, histogram.data.sum);
    bool has_buckets = false;
    for (size_t i = 0; i < histogram_interval_count(&histogram.data); i++) {
        const struct histogram_interval bucket = histogram_interval_at(&histogram.data, i);
        if (bucket.count >= 0 && bucket.count <= 0) {
            continue;
        }
        if (!has_buckets) {
            json_out_field_array(out, "buckets");
            has_buckets = true;
        }
        json_out_array(out);
        json_out_u64(out, (uint64_t)bucket.boundaries);
        write_number_as_string(out, bucket.lower);
        write_number_as_string(out, bucket.upper);
        write_number_as_string(out, bucket.count);
        json_out_array_end(out);
    }
    if (has_buckets) {
        json_out_array_end(out);
    }
    json_out_object_end(out);
    histogram_done(&histogram);
}

static void write_series_point(struct json_out *out, const struct metric_eval_result *result,
                               struct metric_eval_point point)
{
    const struct bytes histogram = metric_eval_result_histogram(result, point.value);
    char digits[REAL_TEXT_MAX];
    int64_t ms = point.time / (TELEMETRY_SECOND / 1000);
    json_out_array(out);
    if (ms % 1000 == 0) {
        json_out_i64(out, ms / 1000);
    } else {
        json_out_raw(out, real_format((double)ms / 1000, digits));
    }
    if (result->is_string) {
        json_out_bytes(out, result->string);
    } else if (histogram.len > 0) {
        write_native_histogram(out, histogram);
    } else {
        write_number_as_string(out, point.value);
    }
    json_out_array_end(out);
}

/* Writes the series' histograms or its floats as an array, unless it has none. */
static void write_points_of_type(struct json_out *out, const struct metric_eval_result *result,
                                 const struct metric_eval_series *series, bool of_histograms)
{
    bool is_open = false;
    for (size_t i = 0; i < series->count; i++) {
        if ((metric_eval_result_histogram(result, series->points[i].value).len > 0) !=
            of_histograms) {
            continue;
        }
        if (!is_open) {
            json_out_field_array(out, of_histograms ? "histograms" : "values");
            is_open = true;
        }
        write_series_point(out, result, series->points[i]);
    }
    if (is_open) {
        json_out_array_end(out);
    }
}

static void write_one_series(struct json_out *out, const struct metric_eval_result *result,
                             const struct metric_eval_series *series, bool instant)
{
    json_out_object(out);
    json_out_key(out, "metric");
    telemetry_write_label_set(out, series->labels);
    if (instant) {
        const struct bytes histogram = metric_eval_result_histogram(result, series->points->value);
        json_out_key(out, histogram.len > 0 ? "histogram" : "value");
        write_series_point(out, result, series->points[0]);
    } else {
        write_points_of_type(out, result, series, false);
        if (result->histograms != NULL) {
            write_points_of_type(out, result, series, true);
        }
    }
    json_out_object_end(out);
}

void telemetry_write_annotations(struct json_out *out, unsigned annotations)
{
    for (unsigned i = 0; i < METRIC_EVAL_ANNOTATION_COUNT; i++) {
        if ((annotations >> i & 1) != 0) {
            json_out_str(out, metric_eval_annotation_text((enum metric_eval_annotation)i));
        }
    }
}

void telemetry_write_series(struct json_out *out, const struct metric_eval_result *result,
                            bool instant)
{
    if (instant && result->is_scalar && result->count > 0) {
        json_out_field_str(out, "resultType", result->is_string ? "string" : "scalar");
        json_out_key(out, "result");
        write_series_point(out, result, result->series[0].points[0]);
        return;
    }
    json_out_field_str(out, "resultType", instant ? "vector" : "matrix");
    json_out_field_array(out, "result");
    for (size_t i = 0; i < result->count && out->err == ERR_OK; i++) {
        write_one_series(out, result, &result->series[i], instant);
    }
    json_out_array_end(out);
}

/* ---- streams and templates ------------------------------------------------------------------- */

bool telemetry_write_stream_label_sets(struct json_out *out, const struct search_result *result,
                                       size_t limit)
{
    json_out_array(out);
    for (size_t i = 0; i < result->tally_count && i < limit; i++) {
        telemetry_write_label_set(out, result->tallies[i].key);
    }
    json_out_array_end(out);
    return result->tally_count > limit;
}

static int compare_strings(const void *left, const void *right)
{
    return bytes_cmp(*(const struct bytes *)left, *(const struct bytes *)right);
}

/* Sorts `strings`, an array of struct bytes, and removes duplicates. Returns the number of
 * remaining elements. */
static size_t sort_unique_strings(struct buf *strings)
{
    struct bytes *all = (struct bytes *)(void *)strings->data;
    size_t count = strings->len / sizeof(*all);
    size_t kept = 0;
    if (count > 0) {
        qsort(all, count, sizeof(*all), compare_strings);
    }
    for (size_t i = 0; i < count; i++) {
        if (kept == 0 || !bytes_eq(all[kept - 1], all[i])) {
            all[kept++] = all[i];
        }
    }
    strings->len = kept * sizeof(*all);
    return kept;
}

bool telemetry_list_label_names_or_values(struct json_out *out, const struct search_result *result,
                                          struct bytes name, size_t limit)
{
    if (result->has_labels) {
        json_out_array(out);
        for (size_t i = 0; i < result->tally_count && i < limit; i++) {
            json_out_bytes(out, result->tallies[i].key);
        }
        json_out_array_end(out);
        return result->tally_count > limit;
    }
    struct buf strings;
    size_t settled = 0;
    buf_init(&strings, STRINGS_BYTES_MAX);
    struct writer to = writer_of(&strings);
    for (size_t i = 0; i < result->tally_count; i++) {
        struct bytes labels = result->tallies[i].key;
        for (struct label label; labels_next(&labels, &label);) {
            if (name.len == 0 || bytes_eq(label.name, name)) {
                write_raw(&to, bytes_of(name.len == 0 ? &label.name : &label.value, sizeof(name)));
            }
        }
        if (strings.len / sizeof(name) > 2 * settled + STRINGS_UNSORTED_MIN) {
            settled = sort_unique_strings(&strings);
        }
    }
    settled = sort_unique_strings(&strings);
    if (out->err == ERR_OK) {
        out->err = to.err;
    }
    json_out_array(out);
    for (size_t i = 0; i < settled && i < limit; i++) {
        json_out_bytes(out, ((const struct bytes *)(void *)strings.data)[i]);
    }
    json_out_array_end(out);
    buf_done(&strings);
    return settled > limit;
}

void loki_write_index_stats(struct json_out *out, const struct search_result *result)
{
    struct search_stream_totals sum = {.files = 0};
    for (size_t i = 0; i < result->tally_count; i++) {
        sum.files += result->tallies[i].files;
        sum.lines += result->tallies[i].lines;
        sum.text_bytes += result->tallies[i].text_bytes;
    }
    json_out_field_u64(out, "streams", result->tally_count);
    json_out_field_u64(out, "chunks", sum.files);
    json_out_field_u64(out, "entries", sum.lines);
    json_out_field_u64(out, "bytes", sum.text_bytes);
}

static int compare_by_size_descending(const void *left, const void *right)
{
    const struct telemetry_result_sort_entry *a = left;
    const struct telemetry_result_sort_entry *b = right;
    const int sign = (a->size < b->size) - (a->size > b->size);
    return sign != 0 ? sign : (a->index > b->index) - (a->index < b->index);
}

void telemetry_sort_by_size_descending(struct telemetry_result_sort_entry *ranks, size_t count)
{
    qsort(ranks, count, sizeof(*ranks), compare_by_size_descending);
}

/* Logs Drilldown shows only the first 500 patterns. */
void loki_write_patterns(struct json_out *out, const struct search_result *result)
{
    struct telemetry_result_sort_entry *ranks =
        mem_alloc_array(result->tally_count + 1, sizeof(*ranks));
    for (size_t i = 0; i < result->tally_count; i++) {
        ranks[i] = (struct telemetry_result_sort_entry){i, (double)result->tallies[i].lines};
    }
    telemetry_sort_by_size_descending(ranks, result->tally_count);
    json_out_array(out);
    for (size_t i = 0; i < result->tally_count; i++) {
        const struct search_stream_totals *tally = &result->tallies[ranks[i].index];
        json_out_object(out);
        json_out_field_bytes(out, "pattern", tally->key);
        json_out_field_array(out, "samples");
        json_out_array(out);
        json_out_i64(out, tally->newest / TELEMETRY_SECOND);
        json_out_u64(out, tally->lines);
        json_out_array_end(out);
        json_out_array_end(out);
        json_out_object_end(out);
    }
    json_out_array_end(out);
    mem_free(ranks);
}
