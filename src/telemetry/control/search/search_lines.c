/* Selects the best log lines, meaning the first lines in the requested order up to the query's
 * limit: within one file, and then across all responses. See search_results.h.
 *
 *   body = { time i64 | batch id | fingerprint u64, if the line merges | labels blob |
 *            0, or 1 and the stream blob if the pipeline has changed it |
 *            text, metadata, parsed blobs }, the best line first
 *
 * Lines are ordered by time, then by their original labels, then by the arrival and id of their
 * batch, then in the order in which they were sent. A backward query reverses this order.
 *
 * Duplicates are removed in three ways:
 *   1. Of the lines that merge (see batch_id.h), the best with each fingerprint is kept.
 *   2. Other lines with the same time, labels and batch id have the same order in every copy of
 *      their batch, and a response always contains a prefix of them. The n-th such line in one
 *      response is thus the n-th in any other.
 *   3. A batch that was sent again has another arrival stamp. Its lines with one time and labels
 *      are taken from the copy that sorts first. */
#include "search/search_results.h"

#include "lines/batch_id.h"
#include "map/map_hashed.h"

enum {
    LINE_HEAD_BYTES = 8 + BATCH_ID_BYTES + 8 + 1 + 5 * 4, /* maximum encoding overhead per line */
    BEST_BYTES_MAX = 24 * 1024 * 1024
};

struct ranked_line {
    struct search_line line;
    struct bytes labels;
    uint32_t order; /* position of the line within one scan; 0 outside a scan */
    uint32_t place; /* index in the heap of a scan */
    bool merges;
    struct map_node by_entry; /* if `merges` is set, the hash is the fingerprint */
    struct map_node by_batch;
};

/* Compares two log lines. Returns a negative value if `a` comes before `b` in the result. */
static int ranked_line_compare(const struct ranked_line *a, const struct ranked_line *b,
                               bool backward)
{
    int order = (a->line.time > b->line.time) - (a->line.time < b->line.time);
    order = order != 0 ? order : bytes_cmp(a->labels, b->labels);
    if (order == 0) {
        const int32_t of_a = batch_id_arrival_order(&a->line.batch, a->line.time);
        const int32_t of_b = batch_id_arrival_order(&b->line.batch, b->line.time);
        order = (of_a > of_b) - (of_a < of_b);
    }
    order = order != 0 ? order : memcmp(&a->line.batch, &b->line.batch, BATCH_ID_BYTES);
    order = order != 0 ? order : (a->order > b->order) - (a->order < b->order);
    return backward ? (order < 0) - (order > 0) : order;
}

static bool ranked_line_stream_labels_differ(const struct ranked_line *best)
{
    return best->line.stream.data != best->labels.data || best->line.stream.len != best->labels.len;
}

static size_t ranked_line_data_bytes(const struct ranked_line *best)
{
    const struct search_line *line = &best->line;
    return best->labels.len + (ranked_line_stream_labels_differ(best) ? line->stream.len : 0) +
           line->text.len + line->metadata.len + line->parsed.len;
}

/* Returns an upper bound on the size of a line in a response body. */
static size_t ranked_line_encoded_size(const struct ranked_line *best)
{
    return LINE_HEAD_BYTES + ranked_line_data_bytes(best);
}

static struct bytes copy_and_advance(uint8_t **at, struct bytes from)
{
    struct bytes placed = bytes_of(*at, from.len);
    bytes_copy(*at, from);
    *at += from.len;
    return placed;
}

/* Returns a deep copy of a line, in a single allocation. */
static struct ranked_line *ranked_line_copy(const struct ranked_line *from)
{
    struct ranked_line *best = mem_resize(NULL, sizeof(*best) + ranked_line_data_bytes(from));
    uint8_t *at = (uint8_t *)(best + 1);
    *best = *from;
    best->by_entry.next = NULL;
    best->labels = copy_and_advance(&at, from->labels);
    best->line.stream = ranked_line_stream_labels_differ(from)
                            ? copy_and_advance(&at, from->line.stream)
                            : best->labels;
    best->line.text = copy_and_advance(&at, from->line.text);
    best->line.metadata = copy_and_advance(&at, from->line.metadata);
    best->line.parsed = copy_and_advance(&at, from->line.parsed);
    return best;
}

static void ranked_line_write(const struct ranked_line *best, struct writer *to)
{
    write_u64(to, (uint64_t)best->line.time);
    write_raw(to, bytes_of(best->line.batch.bytes, BATCH_ID_BYTES));
    if (best->merges) {
        write_u64(to, best->by_entry.hash);
    }
    write_blob(to, best->labels);
    write_u8(to, ranked_line_stream_labels_differ(best));
    if (ranked_line_stream_labels_differ(best)) {
        write_blob(to, best->line.stream);
    }
    write_blob(to, best->line.text);
    write_blob(to, best->line.metadata);
    write_blob(to, best->line.parsed);
}

/* Decodes the next line of a response body; the line borrows from the reader's bytes. Returns false
 * at the end of the body or if the body is malformed. */
static bool ranked_line_read(const struct prepared_query *query, struct reader *from,
                             struct ranked_line *best)
{
    const uint8_t *head = reader_left(from) > 0 ? reader_take(from, 8 + BATCH_ID_BYTES) : NULL;
    if (head == NULL) {
        return false;
    }
    best->order = 0;
    best->line.time = (int64_t)get_u64(head);
    memcpy(best->line.batch.bytes, head + 8, BATCH_ID_BYTES);
    best->merges = query->dedup.is_on && batch_id_dedups_entries(&best->line.batch);
    best->by_entry.hash = best->merges ? read_u64(from) : 0;
    best->labels = search_read_labels(from);
    best->line.stream = read_u8(from) != 0 ? search_read_labels(from) : best->labels;
    best->line.text = read_blob(from, reader_left(from));
    best->line.metadata = search_read_labels(from);
    best->line.parsed = search_read_labels(from);
    return reader_ok(from);
}

/* ---- scanning one file ----------------------------------------------------------------------- */

struct lines_scan {
    struct part_scan scan;
    struct single_file_query_state *search;
    struct logql_pipeline *pipeline;
    /* binary heap; its root is the line that would come last in the result */
    struct ranked_line **heap;
    size_t count;
    size_t limit;
    size_t bytes;
    size_t bytes_max;
    struct map entries; /* the lines in the heap that merge */
};

static void line_heap_set(struct lines_scan *self, size_t at, struct ranked_line *line)
{
    self->heap[at] = line;
    line->place = (uint32_t)at;
}

static void line_heap_push(struct lines_scan *self, struct ranked_line *line)
{
    size_t at = self->count++;
    while (at > 0 && ranked_line_compare(self->heap[(at - 1) / 2], line, self->scan.backward) < 0) {
        line_heap_set(self, at, self->heap[(at - 1) / 2]);
        at = (at - 1) / 2;
    }
    line_heap_set(self, at, line);
    self->bytes += ranked_line_encoded_size(line);
    if (line->merges) {
        map_insert(&self->entries, &line->by_entry, line->by_entry.hash);
    }
}

/* Puts `line` into the heap at the vacant index `at`, or below it. */
static void line_heap_sift_down(struct lines_scan *self, size_t at, struct ranked_line *line)
{
    struct ranked_line **heap = self->heap;
    for (size_t child = 2 * at + 1; child < self->count; child = 2 * at + 1) {
        if (child + 1 < self->count &&
            ranked_line_compare(heap[child], heap[child + 1], self->scan.backward) < 0) {
            child++;
        }
        if (ranked_line_compare(line, heap[child], self->scan.backward) >= 0) {
            break;
        }
        line_heap_set(self, at, heap[child]);
        at = child;
    }
    line_heap_set(self, at, line);
}

static struct ranked_line *line_heap_pop(struct lines_scan *self)
{
    struct ranked_line *worst = self->heap[0];
    self->count--;
    line_heap_sift_down(self, 0, self->heap[self->count]);
    self->bytes -= ranked_line_encoded_size(worst);
    if (worst->merges) {
        map_remove(&self->entries, &worst->by_entry);
    }
    return worst;
}

/* Returns whether the heap has an entry equal to `line`. That entry then takes the better of the
 * two positions. */
static bool merge_with_equal_line(struct lines_scan *self, const struct ranked_line *line)
{
    struct map_node *node = map_find_by_hash_only(&self->entries, line->by_entry.hash);
    if (node == NULL) {
        return false;
    }
    struct ranked_line *equal = CONTAINER_OF(node, struct ranked_line, by_entry);
    if (ranked_line_compare(line, equal, self->scan.backward) < 0) {
        equal->line.batch = line->line.batch;
        equal->order = line->order;
        line_heap_sift_down(self, equal->place, equal);
    }
    return true;
}

static bool lines_scan_selects_stream(struct part_scan *scan,
                                      const struct part_stream_stats *stream)
{
    return logql_pipeline_selects_stream(CONTAINER_OF(scan, struct lines_scan, scan)->pipeline,
                                         stream->labels);
}

/* Adds a line to the heap, evicting the lowest-ranked lines to stay within the limits. Returns
 * ERR_FULL if not even one line fits. */
static enum err keep_top_line(struct lines_scan *self, const struct ranked_line *line)
{
    if (self->count == self->limit) {
        mem_free(line_heap_pop(self));
    }
    line_heap_push(self, ranked_line_copy(line));
    while (self->bytes > self->bytes_max) {
        mem_free(line_heap_pop(self));
        self->limit = self->count;
        self->search->is_truncated = true;
    }
    if (self->count == 0) {
        return ERR_FULL;
    }
    if (self->count == self->limit) {
        *(self->scan.backward ? &self->scan.from : &self->scan.to) = self->heap[0]->line.time;
    }
    return ERR_OK;
}

static enum err lines_scan_on_line(struct part_scan *scan, const struct part_line *line)
{
    struct lines_scan *self = CONTAINER_OF(scan, struct lines_scan, scan);
    struct ranked_line next;
    next.line.time = line->line.time;
    next.line.batch = *line->id;
    next.labels = line->labels;
    next.order = line->order;
    if (self->count == self->limit &&
        ranked_line_compare(&next, self->heap[0], scan->backward) >= 0) {
        return ERR_OK;
    }
    struct logql_pipeline_result out;
    TRY(logql_pipeline_run(self->pipeline, line->labels, &line->line, &out, &self->search->note));
    if (!out.passes) {
        return ERR_OK;
    }
    const struct log_entry_dedup_settings *dedup = &self->search->query->dedup;
    next.merges = dedup->is_on && batch_id_dedups_entries(line->id);
    if (next.merges) {
        next.by_entry.hash = entry_fingerprint(dedup->seed, line->labels, &line->line);
        if (merge_with_equal_line(self, &next)) {
            return ERR_OK;
        }
    }
    next.line.text = out.text;
    next.line.stream = bytes_eq(out.stream, line->labels) ? line->labels : out.stream;
    next.line.metadata = out.metadata;
    next.line.parsed = out.parsed;
    return keep_top_line(self, &next);
}

enum err top_lines_scan(struct single_file_query_state *search)
{
    const struct prepared_query *query = search->query;
    struct lines_scan self = {.scan = {.hints = logql_pipeline_scan_hints(query->pipelines[0]),
                                       .stream = lines_scan_selects_stream,
                                       .line = lines_scan_on_line},
                              .search = search,
                              .pipeline = query->pipelines[0],
                              .heap = mem_resize(NULL, query->limit * sizeof(struct ranked_line *)),
                              .limit = query->limit,
                              .bytes_max = search->to->max - search->to->len};
    self.scan.hints.no_text = self.scan.hints.no_metadata = false; /* for the fingerprints */
    logql_pipeline_watch_cancel(self.pipeline, search->source->progress);
    enum err err = scan_log_file_hiding_deleted(search, &self.scan, query->times);
    size_t count = self.count;
    for (size_t i = count; i > 0; i--) {
        struct ranked_line *worst = line_heap_pop(&self);
        self.heap[i - 1] = worst;
    }
    struct writer to = writer_of(search->to);
    for (size_t i = 0; i < count; i++) {
        ranked_line_write(self.heap[i], &to);
        mem_free(self.heap[i]);
    }
    CHECK(to.err == ERR_OK);
    mem_free(self.heap);
    map_done(&self.entries);
    return err;
}

/* ---- merging the responses ------------------------------------------------------------------- */

static bool validate_and_count_response_lines(const struct prepared_query *query, struct bytes body,
                                              size_t *ret_count)
{
    struct reader from = reader_of(body);
    struct ranked_line before = {0};
    struct ranked_line line;
    size_t count = 0;
    for (; ranked_line_read(query, &from, &line); count++) {
        if (line.line.time < query->times.from || line.line.time > query->times.to ||
            (count > 0 && ranked_line_compare(&before, &line, query->backward) > 0)) {
            return false;
        }
        before = line;
    }
    *ret_count = count;
    return reader_ok(&from);
}

static void top_lines_free_from_index(struct ordered_result_lines *best, size_t first)
{
    for (size_t i = first; i < best->count; i++) {
        mem_free(best->lines[i]);
    }
    mem_free(best->lines);
}

/* The lines of a merged list that have the same time and labels as its last line. */
struct same_timestamp_lines {
    struct hash_seed seed;
    size_t known;       /* the lines before this index have been looked at */
    struct map entries; /* the lines that merge */
    struct map batches; /* one line of each batch */
};

static uint64_t hash_batch_id_of_line(const struct same_timestamp_lines *tied,
                                      const struct ranked_line *line)
{
    return hash_bytes(tied->seed, bytes_of(line->line.batch.bytes, BATCH_HASH_BYTES));
}

/* Returns whether `next`, which sorts at the end of `list`, is a duplicate of a line in the
 * list. */
static bool is_duplicate_line(struct same_timestamp_lines *tied,
                              const struct ordered_result_lines *list,
                              const struct ranked_line *next)
{
    struct ranked_line *last = list->count > 0 ? list->lines[list->count - 1] : NULL;
    if (last == NULL || last->line.time != next->line.time ||
        !bytes_eq(last->labels, next->labels)) {
        map_done(&tied->entries);
        map_done(&tied->batches);
        *tied = (struct same_timestamp_lines){.seed = tied->seed, .known = list->count};
        return false;
    }
    if (tied->known < list->count) {
        tied->known = list->count;
        last->by_entry.next = last->by_batch.next = NULL; /* the maps of earlier merges are gone */
        if (last->merges) {
            map_insert(&tied->entries, &last->by_entry, last->by_entry.hash);
        }
        const uint64_t hash = hash_batch_id_of_line(tied, last);
        if (map_find_by_hash_only(&tied->batches, hash) == NULL) {
            map_insert(&tied->batches, &last->by_batch, hash);
        }
    }
    const struct map_node *copy =
        map_find_by_hash_only(&tied->batches, hash_batch_id_of_line(tied, next));
    return (next->merges && map_find_by_hash_only(&tied->entries, next->by_entry.hash) != NULL) ||
           (copy != NULL &&
            memcmp(&CONTAINER_OF_CONST(copy, struct ranked_line, by_batch)->line.batch,
                   &next->line.batch, BATCH_ID_BYTES) != 0);
}

enum err top_lines_merge(struct ordered_result_lines *best, const struct prepared_query *query,
                         struct bytes body, bool is_truncated)
{
    size_t coming = 0;
    if (!validate_and_count_response_lines(query, body, &coming)) {
        return ERR_MISMATCH;
    }
    if (coming == 0 && !is_truncated) {
        return ERR_OK;
    }
    size_t most = best->count + coming < query->limit ? best->count + coming : query->limit;
    struct ordered_result_lines both = {.lines =
                                            mem_alloc_array(most, sizeof(struct ranked_line *))};
    struct reader from = reader_of(body);
    struct ranked_line next;
    bool has_next = ranked_line_read(query, &from, &next);
    struct same_timestamp_lines tied = {.seed = query->seed};
    size_t old = 0;
    while (both.count < query->limit) {
        bool has_old = old < best->count;
        /* Stop at the end of a truncated list, because lines may be missing between that point and
         * any later line. */
        both.is_truncated = (is_truncated && !has_next) || (best->is_truncated && !has_old);
        if (both.is_truncated || (!has_next && !has_old)) {
            break;
        }
        int order = has_old && has_next
                        ? ranked_line_compare(best->lines[old], &next, query->backward)
                        : has_next - has_old;
        order = order == 0 && next.merges ? -1 : order;
        const struct ranked_line *first = order <= 0 ? best->lines[old] : &next;
        if (!is_duplicate_line(&tied, &both, first)) {
            both.is_truncated = both.bytes + ranked_line_encoded_size(first) > BEST_BYTES_MAX;
            if (both.is_truncated) {
                break;
            }
            both.bytes += ranked_line_encoded_size(first);
            both.lines[both.count++] = order <= 0 ? best->lines[old++] : ranked_line_copy(&next);
        } else if (order <= 0) {
            mem_free(best->lines[old++]);
        }
        has_next = order >= 0 ? ranked_line_read(query, &from, &next) : has_next;
    }
    map_done(&tied.entries);
    map_done(&tied.batches);
    top_lines_free_from_index(best, old);
    *best = both;
    return ERR_OK;
}

struct search_time_range top_lines_remaining_time_range(const struct ordered_result_lines *best,
                                                        const struct prepared_query *query)
{
    struct search_time_range times = query->times;
    if (best->count < query->limit && !best->is_truncated) {
        return times;
    }
    if (best->count == 0) {
        return (struct search_time_range){0, -1};
    }
    *(query->backward ? &times.from : &times.to) = best->lines[best->count - 1]->line.time;
    return times;
}

void top_lines_to_result(struct ordered_result_lines *best, struct search_result *result)
{
    best->shown = mem_alloc_array(best->count, sizeof(*best->shown));
    for (size_t i = 0; i < best->count; i++) {
        best->shown[i] = best->lines[i]->line;
    }
    result->lines = best->shown;
    result->line_count = best->count;
    result->is_partial |= best->is_truncated;
}

void top_lines_done(struct ordered_result_lines *best)
{
    top_lines_free_from_index(best, 0);
    mem_free(best->shown);
}
