/* Merges the responses for individual log files into one search result; see search_response.h.
 * Responses from corrupt files are merged last, so that they add only the data that no intact copy
 * has. */
#include "search/search_results.h"

enum {
    DAMAGED_BYTES_MAX = 16 * 1024 * 1024,
    SERIES_OF_LINES_MAX = 500,
    SERIES_OF_SAMPLES_MAX = 10000
};

struct gather {
    struct query *query;
    size_t series_max;
    struct best_lines lines;
    struct tallies tallies;
    struct seen seen;
    struct overlaps overlaps;
    struct buf damaged; /* deferred responses from corrupt files: { is truncated u8 | body blob } */
    struct search_result result; /* accumulates the read statistics and `is_partial` */
};

/* Validates the pipeline of each leaf of a metric query, so that an invalid query is rejected even
 * if no file is read. */
static enum err gather_try_leaves(const struct metric_evaluation *evaluation, struct err_note *note)
{
    const struct metric_eval_leaf *leaf = NULL;
    enum err err = ERR_OK;
    for (size_t i = 0; err == ERR_OK && (leaf = metric_eval_leaf(evaluation, i)) != NULL; i++) {
        struct logql_pipeline *pipeline = NULL;
        err = logql_pipeline_new(leaf->log, leaf->goal, leaf->grouping, &pipeline, note);
        logql_pipeline_free(pipeline);
    }
    return err;
}

enum err gather_new(const struct question *question, struct hash_seed seed,
                    struct gather **ret_gather, struct err_note *note)
{
    struct query *query = NULL;
    enum err err = query_new(question, seed, &query, note);
    if (err == ERR_OK && query->shape == QUERY_SERIES) {
        err = gather_try_leaves(query->evaluation, note);
    }
    if (err != ERR_OK) {
        query_free(query);
        return err;
    }
    struct gather *gather = mem_alloc(sizeof(*gather));
    gather->query = query;
    gather->series_max =
        question->dialect == QL_DIALECT_LOGQL ? SERIES_OF_LINES_MAX : SERIES_OF_SAMPLES_MAX;
    gather->seen.kept = (struct times){INT64_MAX, 0};
    gather->seen.overlaps = &gather->overlaps;
    buf_init(&gather->damaged, DAMAGED_BYTES_MAX);
    *ret_gather = gather;
    return ERR_OK;
}

void gather_free(struct gather *gather)
{
    if (gather == NULL) {
        return;
    }
    best_lines_done(&gather->lines);
    tallies_done(&gather->tallies);
    seen_done(&gather->seen);
    overlaps_done(&gather->overlaps);
    buf_done(&gather->damaged);
    query_free(gather->query);
    mem_free(gather);
}

const struct query *gather_query(const struct gather *gather)
{
    return gather->query;
}

struct times gather_times(const struct gather *gather)
{
    const struct query *query = gather->query;
    return query->shape == QUERY_LINES ? best_lines_times(&gather->lines, query) : query->times;
}

size_t gather_memory(const struct gather *gather)
{
    const struct metric_evaluation *evaluation = gather->query->evaluation;
    return gather->lines.bytes + gather->tallies.bytes + seen_memory(&gather->seen) +
           overlaps_memory(&gather->overlaps) + gather->damaged.len +
           (evaluation != NULL ? metric_eval_memory(evaluation) : 0);
}

static enum err gather_merge(struct gather *gather, struct bytes body, bool is_cut, bool is_again)
{
    const struct query *query = gather->query;
    if (query->shape == QUERY_LINES) {
        return best_lines_merge(&gather->lines, query, body, is_cut);
    }
    enum err err = query->shape == QUERY_SERIES
                       ? cells_merge(&gather->seen, query, body)
                       : tallies_merge(&gather->tallies, query, body, is_again);
    if (err == ERR_OK && is_cut) {
        err = ERR_FULL;
    }
    gather->result.is_partial |= err == ERR_FULL;
    return err;
}

/* Saves the response from a corrupt file, to be merged at the end. A response that does not fit is
 * dropped, since the result warns about the corruption anyway. */
static void gather_put_off(struct gather *gather, struct bytes body, bool is_cut,
                           struct times times)
{
    size_t before = gather->damaged.len;
    struct writer to = writer_of(&gather->damaged);
    write_u8(&to, is_cut);
    write_blob(&to, body);
    if (to.err != ERR_OK || body.len == 0) {
        gather->damaged.len = before;
        return;
    }
    struct times *kept = &gather->seen.kept;
    kept->from = times.from < kept->from ? times.from : kept->from;
    kept->to = times.to > kept->to ? times.to : kept->to;
}

enum err gather_add(struct gather *gather, const struct gather_input *input, struct err_note *note)
{
    CHECK(!gather->result.is_partial);
    struct reader from = reader_of(input->answer);
    uint8_t verdict = read_u8(&from);
    bool is_cut = read_u8(&from) != 0;
    gather->result.bytes_read += read_u64(&from);
    gather->result.blocks_read += read_u64(&from);
    gather->result.blocks_spared += read_u64(&from);
    struct bytes body = read_raw(&from, reader_left(&from));
    gather->seen.horizon = input->horizon;
    switch (reader_ok(&from) ? verdict : ANSWER_VERDICTS) {
    case ANSWER_SOUND:
        return gather_merge(gather, body, is_cut, input->is_again);
    case ANSWER_DAMAGED:
        gather_put_off(gather, body, is_cut, input->times);
        return ERR_CORRUPT;
    case ANSWER_GONE:
        return ERR_NOT_FOUND;
    case ANSWER_BAD_QUERY:
    case ANSWER_TOO_COSTLY:
        return err_note_set(note, verdict == ANSWER_BAD_QUERY ? ERR_BAD_INPUT : ERR_TOO_LARGE,
                            "%.*s", BYTES_PRINT(body));
    default:
        return ERR_MISMATCH;
    }
}

static enum err gather_evaluate(struct gather *gather, struct progress *progress,
                                struct err_note *note)
{
    struct search_result *result = &gather->result;
    seen_done(&gather->seen);
    gather->seen = (struct seen){0};
    overlaps_finish(&gather->overlaps);
    enum err err = metric_eval_finish(gather->query->evaluation, progress, &result->series, note);
    if (err != ERR_OK) {
        return err == ERR_FULL ? ERR_TOO_LARGE : err;
    }
    if (result->series.count > gather->series_max) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "the result has %zu series, but the limit is %zu: aggregate with sum "
                            "by (...) over fewer labels, use topk, or narrow the selector",
                            result->series.count, gather->series_max);
    }
    result->has_series = true;
    return ERR_OK;
}

enum err gather_finish(struct gather *gather, struct progress *progress,
                       struct search_result *ret_result, struct err_note *note)
{
    struct reader damaged = reader_of(buf_bytes(&gather->damaged));
    while (reader_left(&damaged) > 0 && !gather->result.is_partial) {
        bool is_cut = read_u8(&damaged) != 0;
        (void)gather_merge(gather, read_blob(&damaged, DAMAGED_BYTES_MAX), is_cut, true);
    }
    if (gather->query->shape == QUERY_LINES) {
        best_lines_show(&gather->lines, &gather->result);
    } else if (gather->query->shape == QUERY_TALLIES) {
        tallies_show(&gather->tallies, &gather->result);
    } else {
        TRY(gather_evaluate(gather, progress, note));
    }
    *ret_result = gather->result;
    return ERR_OK;
}

bool gather_overlaps(const struct gather *gather, struct bytes *ret_ranges)
{
    const struct overlaps *overlaps = &gather->overlaps;
    *ret_ranges = bytes_of(overlaps->ranges, overlaps->range_count * sizeof(*overlaps->ranges));
    return !overlaps->is_full;
}
