/* Encodes and decodes search requests, and parses them into queries. See search_query.h. */
#include "search/search_query.h"

#include "local_time/local_time.h"
#include "process/machine.h"

#include <stdatomic.h>
#include <sys/resource.h>
#include <unistd.h>

enum {
    SEARCH_REQUEST_IS_EXTENDED = 0x80,
    TREE_CHUNK_BYTES = 4096,
    TREE_BYTES_MAX = 16 * QL_TEXT_MAX,
    MEMORY_MIB_MIN = 64,
    MEMORY_MIB_MAX = 4096
};

static size_t measure_query_memory(void)
{
    const long pages = sysconf(_SC_PHYS_PAGES);
    struct rlimit space = {.rlim_cur = RLIM_INFINITY};
    (void)getrlimit(RLIMIT_AS, &space);
    const uint64_t physical = pages > 0 ? (uint64_t)pages * (uint64_t)sysconf(_SC_PAGESIZE) : 0;
    const uint64_t cgroup = process_cgroup_memory_limit("/proc/self/cgroup", "/sys/fs/cgroup");
    const uint64_t mib = min_u64(min_u64(physical, cgroup), space.rlim_cur) >> 20;
    return (size_t)min_u64(max_u64(mib / 4, MEMORY_MIB_MIN), MEMORY_MIB_MAX) << 20;
}

size_t search_memory_max(void)
{
    static _Atomic size_t bytes;
    if (atomic_load(&bytes) == 0) {
        atomic_store(&bytes, measure_query_memory());
    }
    return atomic_load(&bytes);
}

void search_request_write(const struct search_request *request, struct writer *to)
{
    write_u8(to,
             (uint8_t)(request->kind | (request->dedup.is_on ? SEARCH_REQUEST_IS_EXTENDED : 0)));
    write_u8(to, (uint8_t)request->dialect);
    write_u8(to, request->backward);
    write_u32(to, request->limit);
    write_u64(to, (uint64_t)request->grid.start);
    write_u64(to, (uint64_t)request->grid.end);
    write_u64(to, (uint64_t)request->grid.step);
    write_u64(to, (uint64_t)request->times.from);
    write_u64(to, (uint64_t)request->times.to);
    if (request->dedup.is_on) {
        write_u64(to, request->dedup.seed.k0);
        write_u64(to, request->dedup.seed.k1);
        write_u8(to, request->dedup.is_second_pass);
        write_blob(to, request->dedup.overlaps);
        write_blob(to, request->deletions);
    }
    for (size_t i = 0; i < request->text_count; i++) {
        write_blob(to, request->texts[i]);
    }
}

bool search_request_read(struct reader *from, struct search_request *ret_request)
{
    const uint8_t first = read_u8(from);
    uint8_t kind = first % SEARCH_REQUEST_IS_EXTENDED;
    uint8_t dialect = read_u8(from);
    if (kind > SEARCH_TEMPLATES || dialect > QL_DIALECT_PROMQL) {
        return false;
    }
    struct search_request request = {.kind = kind, .dialect = dialect};
    request.backward = read_u8(from) != 0;
    request.limit = read_u32(from);
    request.grid.start = (int64_t)read_u64(from);
    request.grid.end = (int64_t)read_u64(from);
    request.grid.step = (int64_t)read_u64(from);
    request.times.from = (int64_t)read_u64(from);
    request.times.to = (int64_t)read_u64(from);
    request.dedup.is_on = first != kind;
    if (request.dedup.is_on) {
        request.dedup.seed.k0 = read_u64(from);
        request.dedup.seed.k1 = read_u64(from);
        request.dedup.is_second_pass = read_u8(from) != 0;
        request.dedup.overlaps = read_blob(from, SEARCH_REQUEST_OVERLAPS_BYTES_MAX);
        request.deletions = read_blob(from, DELETION_LIST_BYTES_MAX);
    }
    while (reader_left(from) > 0 && request.text_count < SEARCH_SELECTORS_MAX) {
        request.texts[request.text_count++] = read_blob(from, SEARCH_REQUEST_TEXTS_BYTES_MAX);
    }
    if (!reader_ok(from) || reader_left(from) > 0) {
        return false;
    }
    *ret_request = request;
    return true;
}

static enum err query_add_pipeline(struct prepared_query *query, const struct ql_log_query *log,
                                   struct err_note *note)
{
    enum err err = logql_pipeline_new(log, LOGQL_PIPELINE_LINES, NULL,
                                      &query->pipelines[query->pipeline_count], note);
    query->pipeline_count += err == ERR_OK ? 1 : 0;
    return err;
}

static enum err prepare_selectors(struct prepared_query *query,
                                  const struct search_request *request, struct err_note *note)
{
    query->kind = QUERY_TALLIES;
    query->of_templates = request->kind == SEARCH_TEMPLATES;
    if (request->text_count == 0) {
        query->selectors[0].dialect = request->dialect;
        return query_add_pipeline(query, &query->selectors[0], note);
    }
    for (size_t i = 0; i < request->text_count; i++) {
        TRY(ql_parse_selector(request->texts[i], request->dialect, &query->arena,
                              &query->selectors[i], note));
        TRY(query_add_pipeline(query, &query->selectors[i], note));
    }
    return ERR_OK;
}

static struct search_time_range time_range_of_leaves(const struct metric_evaluation *evaluation)
{
    struct search_time_range all = {INT64_MAX, INT64_MIN};
    const struct metric_eval_range_selector *leaf = NULL;
    for (size_t i = 0; (leaf = metric_eval_get_leaf(evaluation, i)) != NULL; i++) {
        all.from = leaf->from < all.from ? leaf->from : all.from;
        all.to = leaf->to > all.to ? leaf->to : all.to;
    }
    return all;
}

static enum err prepare_query_text(struct prepared_query *query,
                                   const struct search_request *request, struct err_note *note)
{
    if (request->text_count != 1) {
        return err_note_set(note, ERR_BAD_INPUT, "a search requires exactly one query");
    }
    struct ql_query tree;
    TRY(ql_parse_with_time_source(&LOCAL_TIME_HOST, request->texts[0], request->dialect,
                                  &query->arena, &tree, note));
    if (tree.expr != NULL) {
        query->kind = QUERY_SERIES;
        return metric_eval_new(tree.expr, request->grid, search_memory_max() / 2, query->seed,
                               &query->evaluation, note);
    }
    if (request->limit == 0 || request->limit > SEARCH_LIMIT_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "the limit must be from 1 to %d entries",
                            SEARCH_LIMIT_MAX);
    }
    query->kind = QUERY_LINES;
    query->backward = request->backward;
    query->limit = request->limit;
    return query_add_pipeline(query, tree.log, note);
}

enum err prepared_query_new(const struct search_request *request, struct hash_seed seed,
                            struct prepared_query **ret_query, struct err_note *note)
{
    struct prepared_query *query = mem_alloc(sizeof(*query));
    query->backward = true;
    query->seed = seed;
    query->dedup = request->dedup;
    arena_init(&query->arena, TREE_CHUNK_BYTES, TREE_BYTES_MAX);
    enum err err = request->kind == SEARCH_QUERY ? prepare_query_text(query, request, note)
                                                 : prepare_selectors(query, request, note);
    if (err != ERR_OK) {
        prepared_query_free(query);
        return err;
    }
    const struct metric_eval_step_times *grid = &request->grid;
    struct search_time_range requested = {grid->start, grid->end > 0 ? grid->end - 1 : -1};
    if (query->kind == QUERY_SERIES) {
        requested = time_range_of_leaves(query->evaluation);
    }
    query->times = time_range_intersect(time_range_intersect(requested, request->times),
                                        (struct search_time_range){0, INT64_MAX});
    *ret_query = query;
    return ERR_OK;
}

void prepared_query_free(struct prepared_query *query)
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
