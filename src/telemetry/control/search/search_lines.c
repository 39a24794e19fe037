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

struct best_line {
    struct search_line line;
    struct bytes labels;
    uint32_t order; /* position of the line within one scan; 0 outside a scan */
    uint32_t place; /* index in the heap of a scan */
    bool merges;
    struct map_node by_entry; /* if `merges` is set, the hash is the fingerprint */
    struct map_node by_batch;
};

/* Compares two log lines. Returns a negative value if `a` comes before `b` in the result. */
static int best_compare(const struct best_line *a, const struct best_line *b, bool backward)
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

static bool best_has_own_stream(const struct best_line *best)
{
    return best->line.stream.data != best->labels.data || best->line.stream.len != best->labels.len;
}

static size_t best_data_bytes(const struct best_line *best)
{
    const struct search_line *line = &best->line;
    return best->labels.len + (best_has_own_stream(best) ? line->stream.len : 0) + line->text.len +
           line->metadata.len + line->parsed.len;
}

/* Returns an upper bound on the size of a line in a response body. */
static size_t best_bytes(const struct best_line *best)
{
    return LINE_HEAD_BYTES + best_data_bytes(best);
}

static struct bytes best_place(uint8_t **at, struct bytes from)
{
    struct bytes placed = bytes_of(*at, from.len);
    bytes_copy(*at, from);
    *at += from.len;
    return placed;
}

/* Returns a deep copy of a line, in a single allocation. */
static struct best_line *best_copy(const struct best_line *from)
{
    struct best_line *best = mem_resize(NULL, sizeof(*best) + best_data_bytes(from));
    uint8_t *at = (uint8_t *)(best + 1);
    *best = *from;
    best->labels = best_place(&at, from->labels);
    best->line.stream =
        best_has_own_stream(from) ? best_place(&at, from->line.stream) : best->labels;
    best->line.text = best_place(&at, from->line.text);
    best->line.metadata = best_place(&at, from->line.metadata);
    best->line.parsed = best_place(&at, from->line.parsed);
    return best;
}

static void best_write(const struct best_line *best, struct writer *to)
{
    write_u64(to, (uint64_t)best->line.time);
    write_raw(to, bytes_of(best->line.batch.bytes, BATCH_ID_BYTES));
    if (best->merges) {
        write_u64(to, best->by_entry.hash);
    }
    write_blob(to, best->labels);
    write_u8(to, best_has_own_stream(best));
    if (best_has_own_stream(best)) {
        write_blob(to, best->line.stream);
    }
    write_blob(to, best->line.text);
    write_blob(to, best->line.metadata);
    write_blob(to, best->line.parsed);
}

/* Decodes the next line of a response body; the line borrows from the reader's bytes. Returns false
 * at the end of the body or if the body is malformed. */
static bool best_read(const struct query *query, struct reader *from, struct best_line *best)
{
    const uint8_t *head = reader_left(from) > 0 ? reader_take(from, 8 + BATCH_ID_BYTES) : NULL;
    if (head == NULL) {
        return false;
    }
    best->order = 0;
    best->line.time = (int64_t)get_u64(head);
    memcpy(best->line.batch.bytes, head + 8, BATCH_ID_BYTES);
    best->merges = query->merging.is_on && batch_id_dedups_entries(&best->line.batch);
    best->by_entry.hash = best->merges ? read_u64(from) : 0;
    best->labels = answer_read_labels(from);
    best->line.stream = read_u8(from) != 0 ? answer_read_labels(from) : best->labels;
    best->line.text = read_blob(from, reader_left(from));
    best->line.metadata = answer_read_labels(from);
    best->line.parsed = answer_read_labels(from);
    return reader_ok(from);
}

/* ---- scanning one file ----------------------------------------------------------------------- */

struct lines_scan {
    struct part_scan scan;
    struct walk *walk;
    struct logql_pipeline *pipeline;
    /* binary heap; its root is the line that would come last in the result */
    struct best_line **heap;
    size_t count;
    size_t limit;
    size_t bytes;
    size_t bytes_max;
    struct map entries; /* the lines in the heap that merge */
};

static void worst_put(struct lines_scan *self, size_t at, struct best_line *line)
{
    self->heap[at] = line;
    line->place = (uint32_t)at;
}

static void worst_push(struct lines_scan *self, struct best_line *line)
{
    size_t at = self->count++;
    while (at > 0 && best_compare(self->heap[(at - 1) / 2], line, self->scan.backward) < 0) {
        worst_put(self, at, self->heap[(at - 1) / 2]);
        at = (at - 1) / 2;
    }
    worst_put(self, at, line);
    self->bytes += best_bytes(line);
    if (line->merges) {
        map_insert(&self->entries, &line->by_entry, line->by_entry.hash);
    }
}

/* Puts `line` into the heap at the vacant index `at`, or below it. */
static void worst_sink(struct lines_scan *self, size_t at, struct best_line *line)
{
    struct best_line **heap = self->heap;
    for (size_t child = 2 * at + 1; child < self->count; child = 2 * at + 1) {
        if (child + 1 < self->count &&
            best_compare(heap[child], heap[child + 1], self->scan.backward) < 0) {
            child++;
        }
        if (best_compare(line, heap[child], self->scan.backward) >= 0) {
            break;
        }
        worst_put(self, at, heap[child]);
        at = child;
    }
    worst_put(self, at, line);
}

static struct best_line *worst_pop(struct lines_scan *self)
{
    struct best_line *worst = self->heap[0];
    self->count--;
    worst_sink(self, 0, self->heap[self->count]);
    self->bytes -= best_bytes(worst);
    if (worst->merges) {
        map_remove(&self->entries, &worst->by_entry);
    }
    return worst;
}

/* Returns whether the heap has an entry equal to `line`. That entry then takes the better of the
 * two positions. */
static bool lines_scan_absorb(struct lines_scan *self, const struct best_line *line)
{
    struct map_node *node = map_find_hashed(&self->entries, line->by_entry.hash);
    if (node == NULL) {
        return false;
    }
    struct best_line *equal = CONTAINER_OF(node, struct best_line, by_entry);
    if (best_compare(line, equal, self->scan.backward) < 0) {
        equal->line.batch = line->line.batch;
        equal->order = line->order;
        worst_sink(self, equal->place, equal);
    }
    return true;
}

static bool lines_scan_stream(struct part_scan *scan, const struct part_stream_stats *stream)
{
    return logql_pipeline_selects(CONTAINER_OF(scan, struct lines_scan, scan)->pipeline,
                                  stream->labels);
}

/* Adds a line to the heap, evicting the lowest-ranked lines to stay within the limits. Returns
 * ERR_FULL if not even one line fits. */
static enum err lines_scan_keep(struct lines_scan *self, const struct best_line *line)
{
    if (self->count == self->limit) {
        mem_free(worst_pop(self));
    }
    worst_push(self, best_copy(line));
    while (self->bytes > self->bytes_max) {
        mem_free(worst_pop(self));
        self->limit = self->count;
        self->walk->is_cut = true;
    }
    if (self->count == 0) {
        return ERR_FULL;
    }
    if (self->count == self->limit) {
        *(self->scan.backward ? &self->scan.from : &self->scan.to) = self->heap[0]->line.time;
    }
    return ERR_OK;
}

static enum err lines_scan_line(struct part_scan *scan, const struct part_line *line)
{
    struct lines_scan *self = CONTAINER_OF(scan, struct lines_scan, scan);
    struct best_line next;
    next.line.time = line->line.time;
    next.line.batch = *line->id;
    next.labels = line->labels;
    next.order = line->order;
    if (self->count == self->limit && best_compare(&next, self->heap[0], scan->backward) >= 0) {
        return ERR_OK;
    }
    struct logql_pipeline_result out;
    TRY(logql_pipeline_run(self->pipeline, line->labels, &line->line, &out, &self->walk->note));
    if (!out.passes) {
        return ERR_OK;
    }
    const struct merging *merging = &self->walk->query->merging;
    next.merges = merging->is_on && batch_id_dedups_entries(line->id);
    if (next.merges) {
        next.by_entry.hash = entry_fingerprint(merging->seed, line->labels, &line->line);
        if (lines_scan_absorb(self, &next)) {
            return ERR_OK;
        }
    }
    next.line.text = out.text;
    next.line.stream = bytes_eq(out.stream, line->labels) ? line->labels : out.stream;
    next.line.metadata = out.metadata;
    next.line.parsed = out.parsed;
    return lines_scan_keep(self, &next);
}

enum err best_lines_scan(struct walk *walk)
{
    const struct query *query = walk->query;
    struct lines_scan self = {.scan = {.hints = logql_pipeline_hints(query->pipelines[0]),
                                       .stream = lines_scan_stream,
                                       .line = lines_scan_line},
                              .walk = walk,
                              .pipeline = query->pipelines[0],
                              .heap = mem_resize(NULL, query->limit * sizeof(struct best_line *)),
                              .limit = query->limit,
                              .bytes_max = walk->to->max - walk->to->len};
    self.scan.hints.no_text = self.scan.hints.no_metadata = false; /* for the fingerprints */
    logql_pipeline_watch_cancel(self.pipeline, walk->source->progress);
    enum err err = walk_scan(walk, &self.scan, query->times);
    size_t count = self.count;
    for (size_t i = count; i > 0; i--) {
        struct best_line *worst = worst_pop(&self);
        self.heap[i - 1] = worst;
    }
    struct writer to = writer_of(walk->to);
    for (size_t i = 0; i < count; i++) {
        best_write(self.heap[i], &to);
        mem_free(self.heap[i]);
    }
    CHECK(to.err == ERR_OK);
    mem_free(self.heap);
    map_done(&self.entries);
    return err;
}

/* ---- merging the responses ------------------------------------------------------------------- */

static bool lines_body_is_sound(const struct query *query, struct bytes body, size_t *ret_count)
{
    struct reader from = reader_of(body);
    struct best_line before = {0};
    struct best_line line;
    size_t count = 0;
    for (; best_read(query, &from, &line); count++) {
        if (line.line.time < query->times.from || line.line.time > query->times.to ||
            (count > 0 && best_compare(&before, &line, query->backward) > 0)) {
            return false;
        }
        before = line;
    }
    *ret_count = count;
    return reader_ok(&from);
}

static void best_lines_drop_from(struct best_lines *best, size_t first)
{
    for (size_t i = first; i < best->count; i++) {
        mem_free(best->lines[i]);
    }
    mem_free(best->lines);
}

/* The lines of a merged list that have the same time and labels as its last line. */
struct best_peers {
    struct hash_seed seed;
    size_t known;       /* the lines before this index have been looked at */
    struct map entries; /* the lines that merge */
    struct map batches; /* one line of each batch */
};

static uint64_t best_batch_hash(const struct best_peers *peers, const struct best_line *line)
{
    return hash_bytes(peers->seed, bytes_of(line->line.batch.bytes, BATCH_HASH_BYTES));
}

/* Returns whether `next`, which sorts at the end of `list`, is a duplicate of a line in the
 * list. */
static bool best_peers_have(struct best_peers *peers, const struct best_lines *list,
                            const struct best_line *next)
{
    struct best_line *last = list->count > 0 ? list->lines[list->count - 1] : NULL;
    if (last == NULL || last->line.time != next->line.time ||
        !bytes_eq(last->labels, next->labels)) {
        map_done(&peers->entries);
        map_done(&peers->batches);
        *peers = (struct best_peers){.seed = peers->seed, .known = list->count};
        return false;
    }
    if (peers->known < list->count) {
        peers->known = list->count;
        if (last->merges) {
            map_insert(&peers->entries, &last->by_entry, last->by_entry.hash);
        }
        const uint64_t hash = best_batch_hash(peers, last);
        if (map_find_hashed(&peers->batches, hash) == NULL) {
            map_insert(&peers->batches, &last->by_batch, hash);
        }
    }
    const struct map_node *copy = map_find_hashed(&peers->batches, best_batch_hash(peers, next));
    return (next->merges && map_find_hashed(&peers->entries, next->by_entry.hash) != NULL) ||
           (copy != NULL &&
            memcmp(&CONTAINER_OF_CONST(copy, struct best_line, by_batch)->line.batch,
                   &next->line.batch, BATCH_ID_BYTES) != 0);
}

enum err best_lines_merge(struct best_lines *best, const struct query *query, struct bytes body,
                          bool is_cut)
{
    size_t coming = 0;
    if (!lines_body_is_sound(query, body, &coming)) {
        return ERR_MISMATCH;
    }
    if (coming == 0 && !is_cut) {
        return ERR_OK;
    }
    size_t most = best->count + coming < query->limit ? best->count + coming : query->limit;
    struct best_lines both = {.lines = mem_alloc_array(most, sizeof(struct best_line *))};
    struct reader from = reader_of(body);
    struct best_line next;
    bool has_next = best_read(query, &from, &next);
    struct best_peers peers = {.seed = query->seed};
    size_t old = 0;
    while (both.count < query->limit) {
        bool has_old = old < best->count;
        /* Stop at the end of a truncated list, because lines may be missing between that point and
         * any later line. */
        both.is_cut = (is_cut && !has_next) || (best->is_cut && !has_old);
        if (both.is_cut || (!has_next && !has_old)) {
            break;
        }
        int order = has_old && has_next ? best_compare(best->lines[old], &next, query->backward)
                                        : has_next - has_old;
        order = order == 0 && next.merges ? -1 : order;
        const struct best_line *first = order <= 0 ? best->lines[old] : &next;
        if (!best_peers_have(&peers, &both, first)) {
            both.is_cut = both.bytes + best_bytes(first) > BEST_BYTES_MAX;
            if (both.is_cut) {
                break;
            }
            both.bytes += best_bytes(first);
            both.lines[both.count++] = order <= 0 ? best->lines[old++] : best_copy(&next);
        } else if (order <= 0) {
            mem_free(best->lines[old++]);
        }
        has_next = order >= 0 ? best_read(query, &from, &next) : has_next;
    }
    map_done(&peers.entries);
    map_done(&peers.batches);
    best_lines_drop_from(best, old);
    *best = both;
    return ERR_OK;
}

struct times best_lines_times(const struct best_lines *best, const struct query *query)
{
    struct times times = query->times;
    if (best->count < query->limit && !best->is_cut) {
        return times;
    }
    if (best->count == 0) {
        return (struct times){0, -1};
    }
    *(query->backward ? &times.from : &times.to) = best->lines[best->count - 1]->line.time;
    return times;
}

void best_lines_show(struct best_lines *best, struct search_result *result)
{
    best->shown = mem_alloc_array(best->count, sizeof(*best->shown));
    for (size_t i = 0; i < best->count; i++) {
        best->shown[i] = best->lines[i]->line;
    }
    result->lines = best->shown;
    result->line_count = best->count;
    result->is_partial |= best->is_cut;
}

void best_lines_done(struct best_lines *best)
{
    best_lines_drop_from(best, 0);
    mem_free(best->shown);
}
