/* Encodes and decodes search requests, and parses them into queries. See search_query.h. */
#include "search/search_query.h"

#include "local_time/local_time.h"

enum {
    QUESTION_IS_EXTENDED = 0x80,
    TREE_CHUNK_BYTES = 4096,
    TREE_BYTES_MAX = 4 * 1024 * 1024,
    EVALUATION_BYTES_MAX = 48 * 1024 * 1024
};

void question_write(const struct question *question, struct writer *to)
{
    write_u8(to, (uint8_t)(question->kind | (question->merging.is_on ? QUESTION_IS_EXTENDED : 0)));
    write_u8(to, (uint8_t)question->dialect);
    write_u8(to, question->backward);
    write_u32(to, question->limit);
    write_u64(to, (uint64_t)question->grid.start);
    write_u64(to, (uint64_t)question->grid.end);
    write_u64(to, (uint64_t)question->grid.step);
    write_u64(to, (uint64_t)question->times.from);
    write_u64(to, (uint64_t)question->times.to);
    if (question->merging.is_on) {
        write_u64(to, question->merging.seed.k0);
        write_u64(to, question->merging.seed.k1);
        write_u8(to, question->merging.is_second_pass);
        write_blob(to, question->merging.overlaps);
        write_blob(to, question->deletions);
    }
    for (size_t i = 0; i < question->text_count; i++) {
        write_blob(to, question->texts[i]);
    }
}

bool question_read(struct reader *from, struct question *ret_question)
{
    const uint8_t first = read_u8(from);
    uint8_t kind = first % QUESTION_IS_EXTENDED;
    uint8_t dialect = read_u8(from);
    if (kind > SEARCH_TEMPLATES || dialect > QL_DIALECT_PROMQL) {
        return false;
    }
    struct question question = {.kind = kind, .dialect = dialect};
    question.backward = read_u8(from) != 0;
    question.limit = read_u32(from);
    question.grid.start = (int64_t)read_u64(from);
    question.grid.end = (int64_t)read_u64(from);
    question.grid.step = (int64_t)read_u64(from);
    question.times.from = (int64_t)read_u64(from);
    question.times.to = (int64_t)read_u64(from);
    question.merging.is_on = first != kind;
    if (question.merging.is_on) {
        question.merging.seed.k0 = read_u64(from);
        question.merging.seed.k1 = read_u64(from);
        question.merging.is_second_pass = read_u8(from) != 0;
        question.merging.overlaps = read_blob(from, QUESTION_OVERLAPS_BYTES_MAX);
        question.deletions = read_blob(from, DELETION_LIST_BYTES_MAX);
    }
    while (reader_left(from) > 0 && question.text_count < SEARCH_SELECTORS_MAX) {
        question.texts[question.text_count++] = read_blob(from, QUESTION_TEXTS_BYTES_MAX);
    }
    if (!reader_ok(from) || reader_left(from) > 0) {
        return false;
    }
    *ret_question = question;
    return true;
}

static enum err query_add_pipeline(struct query *query, const struct ql_selection *log,
                                   struct err_note *note)
{
    enum err err = logql_pipeline_new(log, LOGQL_PIPELINE_LINES, NULL,
                                      &query->pipelines[query->pipeline_count], note);
    query->pipeline_count += err == ERR_OK ? 1 : 0;
    return err;
}

static enum err query_of_selectors(struct query *query, const struct question *question,
                                   struct err_note *note)
{
    query->shape = QUERY_TALLIES;
    query->of_templates = question->kind == SEARCH_TEMPLATES;
    if (question->text_count == 0) {
        query->selectors[0].dialect = question->dialect;
        return query_add_pipeline(query, &query->selectors[0], note);
    }
    for (size_t i = 0; i < question->text_count; i++) {
        TRY(ql_parse_selector(question->texts[i], question->dialect, &query->arena,
                              &query->selectors[i], note));
        TRY(query_add_pipeline(query, &query->selectors[i], note));
    }
    return ERR_OK;
}

static struct times times_of_leaves(const struct metric_evaluation *evaluation)
{
    struct times all = {INT64_MAX, INT64_MIN};
    const struct metric_eval_leaf *leaf = NULL;
    for (size_t i = 0; (leaf = metric_eval_leaf(evaluation, i)) != NULL; i++) {
        all.from = leaf->from < all.from ? leaf->from : all.from;
        all.to = leaf->to > all.to ? leaf->to : all.to;
    }
    return all;
}

static enum err query_of_text(struct query *query, const struct question *question,
                              struct err_note *note)
{
    if (question->text_count != 1) {
        return err_note_set(note, ERR_BAD_INPUT, "a search requires exactly one query");
    }
    struct ql_query tree;
    TRY(ql_parse_with_time_source(&LOCAL_TIME_HOST, question->texts[0], question->dialect,
                                  &query->arena, &tree, note));
    if (tree.expr != NULL) {
        query->shape = QUERY_SERIES;
        return metric_eval_new(tree.expr, question->grid, EVALUATION_BYTES_MAX, query->seed,
                               &query->evaluation, note);
    }
    if (question->limit == 0 || question->limit > SEARCH_LIMIT_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "the limit must be from 1 to %d entries",
                            SEARCH_LIMIT_MAX);
    }
    query->shape = QUERY_LINES;
    query->backward = question->backward;
    query->limit = question->limit;
    return query_add_pipeline(query, tree.log, note);
}

enum err query_new(const struct question *question, struct hash_seed seed, struct query **ret_query,
                   struct err_note *note)
{
    struct query *query = mem_alloc(sizeof(*query));
    query->backward = true;
    query->seed = seed;
    query->merging = question->merging;
    arena_init(&query->arena, TREE_CHUNK_BYTES, TREE_BYTES_MAX);
    enum err err = question->kind == SEARCH_QUERY ? query_of_text(query, question, note)
                                                  : query_of_selectors(query, question, note);
    if (err != ERR_OK) {
        query_free(query);
        return err;
    }
    const struct metric_eval_grid *grid = &question->grid;
    struct times asked = {grid->start, grid->end > 0 ? grid->end - 1 : -1};
    if (query->shape == QUERY_SERIES) {
        asked = times_of_leaves(query->evaluation);
    }
    query->times = times_common(times_common(asked, question->times), (struct times){0, INT64_MAX});
    *ret_query = query;
    return ERR_OK;
}

void query_free(struct query *query)
{
    if (query == NULL) {
        return;
    }
    for (size_t i = 0; i < query->pipeline_count; i++) {
        logql_pipeline_free(query->pipelines[i]);
    }
    metric_eval_free(query->evaluation);
    arena_done(&query->arena);
    mem_free(query);
}
