/* Counts lines and bytes per log stream or line template ("tallies"): within one file, and then
 * across all responses. See search_results.h.
 *
 *   body = { key blob | newest i64 | lines varint | bytes of text varint } */
#include "search/search_results.h"

#include <stdlib.h>

enum {
    TEMPLATES_BYTES_MAX = 32 * 1024 * 1024
};

static bool tally_has_key(const struct map_node *node, const void *key)
{
    return bytes_eq(CONTAINER_OF_CONST(node, struct stream_totals_entry, node)->shown.key,
                    *(const struct bytes *)key);
}

struct stream_totals_entry *tallies_get_or_create(struct stream_totals_table *tallies,
                                                  struct hash_seed seed, struct bytes key,
                                                  size_t bytes_max)
{
    uint64_t hash = hash_bytes(seed, key);
    struct map_node *node = map_find(&tallies->map, hash, tally_has_key, &key);
    if (node != NULL) {
        return CONTAINER_OF(node, struct stream_totals_entry, node);
    }
    size_t bytes = sizeof(struct stream_totals_entry) + key.len;
    if (tallies->bytes + bytes > bytes_max) {
        return NULL;
    }
    struct stream_totals_entry *tally = mem_alloc(bytes);
    bytes_copy(tally->key, key);
    tally->shown.key = bytes_of(tally->key, key.len);
    tally->number = (uint32_t)tallies->map.count;
    tallies->bytes += bytes;
    map_insert(&tallies->map, &tally->node, hash);
    return tally;
}

static void add_to_tally(struct search_stream_totals *tally, const struct part_stream_stats *more)
{
    tally->newest = more->newest > tally->newest ? more->newest : tally->newest;
    tally->lines += more->lines;
    tally->text_bytes += more->text_bytes;
}

void tallies_done(struct stream_totals_table *tallies)
{
    struct map_node *node = map_next(&tallies->map, NULL);
    while (node != NULL) {
        struct map_node *next = map_next(&tallies->map, node);
        mem_free(CONTAINER_OF(node, struct stream_totals_entry, node));
        node = next;
    }
    map_done(&tallies->map);
    mem_free(tallies->shown);
}

/* ---- scanning one file ----------------------------------------------------------------------- */

struct stream_totals_scan {
    struct part_scan scan;
    struct single_file_query_state *search;
    struct stream_totals_table tallies;
    enum err err; /* error from evaluating a selector */
};

static enum err tally_scanned_lines(struct part_scan *scan, const struct part_stream_stats *lines,
                                    struct bytes key)
{
    struct stream_totals_scan *self = CONTAINER_OF(scan, struct stream_totals_scan, scan);
    struct single_file_query_state *search = self->search;
    /* A tally is larger in memory than in the response body, so this memory limit ensures that the
     * body fits. */
    struct stream_totals_entry *tally = tallies_get_or_create(
        &self->tallies, search->query->seed, key, search->to->max - search->to->len);
    if (tally == NULL) {
        return ERR_FULL;
    }
    add_to_tally(&tally->shown, lines);
    return ERR_OK;
}

static bool tallies_scan_on_stream(struct part_scan *scan, const struct part_stream_stats *stream)
{
    struct stream_totals_scan *self = CONTAINER_OF(scan, struct stream_totals_scan, scan);
    struct single_file_query_state *search = self->search;
    const struct prepared_query *query = search->query;
    bool is_wanted = false;
    for (size_t i = 0; i < query->pipeline_count && !is_wanted && self->err == ERR_OK; i++) {
        logql_pipeline_watch_cancel(query->pipelines[i], scan->progress);
        self->err = logql_pipeline_match_stream(query->pipelines[i], stream->labels, &is_wanted,
                                                &search->note);
    }
    if (is_wanted && !query->of_templates) {
        search->is_truncated |= tally_scanned_lines(scan, stream, stream->labels) != ERR_OK;
    }
    return is_wanted && query->of_templates;
}

enum err count_lines_per_stream_or_template(struct single_file_query_state *search)
{
    struct stream_totals_scan self = {
        .scan = {.stream = tallies_scan_on_stream,
                 .template = search->query->of_templates ? tally_scanned_lines : NULL},
        .search = search};
    const struct part_search_hints first = logql_pipeline_scan_hints(search->query->pipelines[0]);
    self.scan.hints.no_samples = first.no_samples;
    if (search->query->pipeline_count == 1) {
        self.scan.hints.stream_values = first.stream_values;
        self.scan.hints.stream_value_count = first.stream_value_count;
    }
    enum err err = scan_log_file_hiding_deleted(search, &self.scan, search->query->times);
    struct writer to = writer_of(search->to);
    MAP_FOREACH (node, &self.tallies.map) {
        const struct search_stream_totals *tally =
            &CONTAINER_OF(node, struct stream_totals_entry, node)->shown;
        write_blob(&to, tally->key);
        write_u64(&to, (uint64_t)tally->newest);
        write_varint(&to, tally->lines);
        write_varint(&to, tally->text_bytes);
    }
    CHECK(to.err == ERR_OK);
    tallies_done(&self.tallies);
    TRY(err);
    return self.err;
}

/* ---- merging the responses ------------------------------------------------------------------- */

/* Decodes the next tally of a response body, with its key in `tally->labels`. Returns false at the
 * end of the body or if the body is malformed. */
static bool decode_stream_totals(struct reader *from, const struct prepared_query *query,
                                 struct part_stream_stats *tally)
{
    if (reader_left(from) == 0) {
        return false;
    }
    tally->labels =
        query->of_templates ? read_blob(from, reader_left(from)) : search_read_labels(from);
    tally->newest = (int64_t)read_u64(from);
    tally->lines = read_varint(from);
    tally->text_bytes = read_varint(from);
    return reader_ok(from);
}

enum err tallies_merge(struct stream_totals_table *tallies, const struct prepared_query *query,
                       struct bytes body, bool is_again)
{
    struct part_stream_stats next;
    struct reader from = reader_of(body);
    while (decode_stream_totals(&from, query, &next)) {
    }
    if (!reader_ok(&from)) {
        return ERR_MISMATCH;
    }
    const size_t bytes_max = query->of_templates ? TEMPLATES_BYTES_MAX : search_memory_max() / 2;
    from = reader_of(body);
    while (decode_stream_totals(&from, query, &next)) {
        struct stream_totals_entry *tally =
            tallies_get_or_create(tallies, query->seed, next.labels, bytes_max);
        if (tally == NULL) {
            return ERR_FULL;
        }
        if (!is_again || tally->shown.files == 0) {
            tally->shown.files++;
            add_to_tally(&tally->shown, &next);
        }
    }
    return ERR_OK;
}

static int tally_compare(const void *a, const void *b)
{
    return bytes_cmp(((const struct search_stream_totals *)a)->key,
                     ((const struct search_stream_totals *)b)->key);
}

void tallies_to_result(struct stream_totals_table *tallies, struct search_result *result)
{
    tallies->shown = mem_alloc_array(tallies->map.count, sizeof(*tallies->shown));
    MAP_FOREACH (node, &tallies->map) {
        const struct stream_totals_entry *tally =
            CONTAINER_OF(node, struct stream_totals_entry, node);
        tallies->shown[tally->number] = tally->shown;
    }
    qsort(tallies->shown, tallies->map.count, sizeof(*tallies->shown), tally_compare);
    result->tallies = tallies->shown;
    result->tally_count = tallies->map.count;
}
