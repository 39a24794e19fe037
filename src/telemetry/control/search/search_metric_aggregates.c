/* Computes the cells (partial aggregates per batch, series and time slice) of one log file for a
 * metric query, and merges them into an evaluation. See search_results.h.
 *
 *   body = { 0 | leaf u8                    restarts the numbering of batches and series
 *          | 1 | id | time of a line i64    the next batch
 *          | 2 | labels blob                the next series
 *          | 3 | batch, series, slice + 2 varints | cell
 *          | 4 | batch varint | stream u32 | from i64 | to - from varint      an extent }
 *
 * Cells are aggregated in a small hash table without chaining. On a collision the old cell is
 * written to the body, and a cell with the same key may appear again later. The cost per line is
 * therefore independent of the data, and only the body grows. */
#include "search/search_results.h"

#include "crc/crc32c.h"
#include "lines/batch_id.h"

enum aggregate_record_kind {
    CELLS_LEAF,
    CELLS_BATCH,
    CELLS_SERIES,
    CELLS_CELL,
    CELLS_EXTENT
};

enum {
    CELLS_OPEN_BITS = 11,
    CELLS_RECENT = 1024,
    CELLS_EXTENTS = 256,
    /* memory limit for the table of series, or of batches, of one file */
    CELLS_TABLE_BYTES_MAX = 128 * 1024 * 1024
};

/* ---- scanning one file ----------------------------------------------------------------------- */

struct pending_aggregate {
    uint32_t batch; /* batch number as assigned by the file scan */
    uint32_t series;
    int64_t slice;
    struct time_slice_aggregate cell;
};

struct pending_batch_time_range {
    bool is_used;
    uint32_t batch; /* batch and stream numbers as assigned by the file scan */
    uint32_t stream;
    struct batch_time_range extent;
};

struct metric_aggregate_scan {
    struct part_scan scan;
    struct single_file_query_state *search;
    const struct metric_eval_range_selector *leaf;
    struct logql_pipeline *pipeline;
    struct writer to;
    size_t whole; /* length of the output buffer up to the end of the last complete record */
    struct stream_totals_table series;
    /* array of u32, indexed by the scan's batch number: 1 + the batch's number in the body, or 0 if
     * not yet written */
    struct buf batches;
    uint32_t batch_count;
    /* cache of series, indexed by a hash that is cheaper than the map's */
    const struct stream_totals_entry *recent[CELLS_RECENT];
    struct pending_aggregate open[1 << CELLS_OPEN_BITS];
    struct pending_batch_time_range extents[CELLS_EXTENTS];
};

/* Completes the record being written. If the record did not fit, removes it and returns
 * ERR_FULL. */
static enum err end_aggregate_record(struct metric_aggregate_scan *self)
{
    if (self->to.err != ERR_OK) {
        self->to.to->len = self->whole;
        return ERR_FULL;
    }
    self->whole = self->to.to->len;
    return ERR_OK;
}

/* Returns the series with these labels; a new series is added and written to the body. Returns NULL
 * if the series table or the body is full. */
static const struct stream_totals_entry *intern_aggregate_series(struct metric_aggregate_scan *self,
                                                                 struct bytes labels)
{
    const struct stream_totals_entry **recent =
        &self->recent[crc32c(0, labels.data, labels.len) % CELLS_RECENT];
    if (*recent != NULL && bytes_eq((*recent)->shown.key, labels)) {
        return *recent;
    }
    size_t known = self->series.map.count;
    *recent = tallies_get_or_create(&self->series, self->search->query->seed, labels,
                                    CELLS_TABLE_BYTES_MAX);
    if (self->series.map.count > known) {
        write_u8(&self->to, CELLS_SERIES);
        write_blob(&self->to, labels);
    }
    return end_aggregate_record(self) == ERR_OK ? *recent : NULL;
}

static enum err write_batch_record_once(struct metric_aggregate_scan *self,
                                        const struct part_line *line)
{
    struct buf *batches = &self->batches;
    size_t at = (size_t)line->batch * sizeof(uint32_t);
    if (at >= batches->len) {
        size_t more = at + sizeof(uint32_t) - batches->len;
        if (buf_reserve(batches, more) != ERR_OK) {
            return ERR_FULL;
        }
        memset(batches->data + batches->len, 0, more);
        batches->len += more;
    }
    if (get_u32(batches->data + at) == 0) {
        put_u32(batches->data + at, ++self->batch_count);
        write_u8(&self->to, CELLS_BATCH);
        write_raw(&self->to, bytes_of(line->id->bytes, BATCH_ID_BYTES));
        write_u64(&self->to, (uint64_t)line->line.time);
    }
    return end_aggregate_record(self);
}

static enum err flush_pending_aggregate(struct metric_aggregate_scan *self,
                                        const struct pending_aggregate *open)
{
    if (open->cell.count == 0) {
        return ERR_OK;
    }
    write_u8(&self->to, CELLS_CELL);
    write_varint(&self->to, get_u32(self->batches.data + open->batch * sizeof(uint32_t)) - 1);
    write_varint(&self->to, open->series);
    write_varint(&self->to, (uint64_t)open->slice - (uint64_t)METRIC_EVAL_OWN_CELL);
    slice_aggregate_encode(self->leaf, &open->cell, &self->to);
    return end_aggregate_record(self);
}

static enum err flush_batch_time_range(struct metric_aggregate_scan *self,
                                       const struct pending_batch_time_range *open)
{
    if (!open->is_used) {
        return ERR_OK;
    }
    const struct search_time_range times = open->extent.times;
    write_u8(&self->to, CELLS_EXTENT);
    write_varint(&self->to, get_u32(self->batches.data + open->batch * sizeof(uint32_t)) - 1);
    write_u32(&self->to, open->extent.stream);
    write_u64(&self->to, (uint64_t)times.from);
    write_varint(&self->to, (uint64_t)(times.to - times.from));
    return end_aggregate_record(self);
}

/* Includes the line in the extent of its batch and stream. */
static enum err extend_batch_time_range(struct metric_aggregate_scan *self,
                                        const struct part_line *line)
{
    const int64_t time = line->line.time;
    struct pending_batch_time_range *open =
        &self->extents[(line->batch + line->stream * 97) % CELLS_EXTENTS];
    if (!open->is_used || open->batch != line->batch || open->stream != line->stream) {
        TRY(write_batch_record_once(self, line));
        TRY(flush_batch_time_range(self, open));
        const uint32_t stream = crc32c(0, line->labels.data, line->labels.len);
        *open = (struct pending_batch_time_range){
            true, line->batch, line->stream, {{time, time}, stream}};
    }
    struct search_time_range *times = &open->extent.times;
    times->from = time < times->from ? time : times->from;
    times->to = time > times->to ? time : times->to;
    return ERR_OK;
}

/* Writes one entry as a batch of its own, whose id is the entry's fingerprint. */
static enum err write_entry_as_own_batch(struct metric_aggregate_scan *self,
                                         const struct part_line *line, uint32_t series,
                                         int64_t slice, double value)
{
    struct time_slice_aggregate cell = {0};
    slice_aggregate_add_value(&cell, line->line.time, value);
    write_u8(&self->to, CELLS_BATCH);
    write_u64(&self->to,
              entry_fingerprint(self->search->query->dedup.seed, line->labels, &line->line));
    write_u64(&self->to, 0);
    write_u64(&self->to, (uint64_t)line->line.time);
    write_u8(&self->to, CELLS_CELL);
    write_varint(&self->to, self->batch_count++);
    write_varint(&self->to, series);
    write_varint(&self->to, (uint64_t)slice - (uint64_t)METRIC_EVAL_OWN_CELL);
    slice_aggregate_encode(self->leaf, &cell, &self->to);
    return end_aggregate_record(self);
}

static enum err pipeline_error_of_line(struct metric_aggregate_scan *self, struct bytes series,
                                       struct bytes labels)
{
    struct bytes error = labels_get(series, BYTES_LITERAL("__error__"));
    struct bytes service = labels_get(labels, LABEL_SERVICE);
    return err_note_set(&self->search->note, ERR_BAD_INPUT,
                        "pipeline error: '%.*s' in a matching log entry. Skip such entries with | "
                        "__error__=\"\" after the failing stage, or inspect them with | "
                        "__error__!=\"\" in a log query. Service: %.*s",
                        BYTES_PRINT(error), BYTES_PRINT(service));
}

static bool aggregate_scan_selects_stream(struct part_scan *scan,
                                          const struct part_stream_stats *stream)
{
    return logql_pipeline_selects_stream(
        CONTAINER_OF(scan, struct metric_aggregate_scan, scan)->pipeline, stream->labels);
}

static enum err aggregate_scanned_line(struct part_scan *scan, const struct part_line *line)
{
    struct metric_aggregate_scan *self = CONTAINER_OF(scan, struct metric_aggregate_scan, scan);
    int64_t slice = metric_eval_slice_for_aggregate(self->leaf, line->line.time);
    if (slice == -1) {
        return ERR_OK;
    }
    struct logql_pipeline_result out;
    TRY(logql_pipeline_run(self->pipeline, line->labels, &line->line, &out, &self->search->note));
    if (!out.passes) {
        return ERR_OK;
    }
    if (out.has_error) {
        return pipeline_error_of_line(self, out.series, line->labels);
    }
    const struct stream_totals_entry *series = intern_aggregate_series(self, out.series);
    if (series == NULL) {
        return ERR_FULL;
    }
    const struct log_entry_dedup_settings *dedup = &self->search->query->dedup;
    if (dedup->is_on && batch_id_dedups_entries(line->id)) {
        const struct search_time_range at = {line->line.time, line->line.time};
        if (!dedup->is_second_pass) {
            TRY(extend_batch_time_range(self, line));
        } else if (overlaps_in_time_range(dedup->overlaps, at).len > 0) {
            return write_entry_as_own_batch(self, line, series->number, slice, out.value);
        }
    }
    uint32_t mixed =
        line->batch * 0x9e3779b1u + series->number * 0x85ebca6bu + (uint32_t)slice * 0xc2b2ae35u;
    /* Values that need a cell of their own (METRIC_EVAL_OWN_CELL) all use slot 0. This keeps them
     * in order, so they pack better. */
    struct pending_aggregate *open =
        &self->open[slice == METRIC_EVAL_OWN_CELL ? 0 : mixed >> (32 - CELLS_OPEN_BITS)];
    if (open->cell.count == 0 || open->batch != line->batch || open->series != series->number ||
        open->slice != slice || slice == METRIC_EVAL_OWN_CELL) {
        if (write_batch_record_once(self, line) != ERR_OK ||
            flush_pending_aggregate(self, open) != ERR_OK) {
            return ERR_FULL;
        }
        *open = (struct pending_aggregate){
            .batch = line->batch, .series = series->number, .slice = slice};
    }
    slice_aggregate_add_value(&open->cell, line->line.time, out.value);
    return ERR_OK;
}

static enum err aggregate_file_for_query_leaf(struct single_file_query_state *search, size_t number,
                                              struct logql_pipeline *pipeline)
{
    struct metric_aggregate_scan *self = mem_alloc(sizeof(*self));
    self->scan = (struct part_scan){.hints = logql_pipeline_scan_hints(pipeline),
                                    .stream = aggregate_scan_selects_stream,
                                    .line = aggregate_scanned_line};
    if (search->query->dedup.overlaps.len > 0) {
        self->scan.hints.no_text = self->scan.hints.no_metadata = false;
    }
    self->search = search;
    self->leaf = metric_eval_get_leaf(search->query->evaluation, number);
    self->pipeline = pipeline;
    logql_pipeline_watch_cancel(pipeline, search->source->progress);
    self->to = writer_of(search->to);
    self->whole = search->to->len;
    buf_init(&self->batches, CELLS_TABLE_BYTES_MAX);
    write_u8(&self->to, CELLS_LEAF);
    write_u8(&self->to, (uint8_t)number);
    search->is_truncated = end_aggregate_record(self) != ERR_OK;
    const struct search_time_range times = {self->leaf->from, self->leaf->to};
    enum err err = scan_log_file_hiding_deleted(search, &self->scan,
                                                time_range_intersect(times, search->query->times));
    for (size_t i = 0; self->batch_count > 0 && i < 1 << CELLS_OPEN_BITS; i++) {
        search->is_truncated |= flush_pending_aggregate(self, &self->open[i]) != ERR_OK;
    }
    for (size_t i = 0; self->batch_count > 0 && i < CELLS_EXTENTS; i++) {
        search->is_truncated |= flush_batch_time_range(self, &self->extents[i]) != ERR_OK;
    }
    buf_done(&self->batches);
    tallies_done(&self->series);
    mem_free(self);
    return err;
}

enum err scan_metric_aggregates(struct single_file_query_state *search)
{
    const struct metric_eval_range_selector *leaf = NULL;
    enum err err = ERR_OK;
    for (size_t i = 0; err == ERR_OK && !search->is_truncated &&
                       (leaf = metric_eval_get_leaf(search->query->evaluation, i)) != NULL;
         i++) {
        struct logql_pipeline *pipeline = NULL;
        err = logql_pipeline_new(leaf->log, leaf->goal, leaf->grouping, &pipeline, &search->note);
        if (err == ERR_OK) {
            err = aggregate_file_for_query_leaf(search, i, pipeline);
        }
        logql_pipeline_free(pipeline);
    }
    return err;
}

/* ---- merging the responses ------------------------------------------------------------------- */

struct metric_aggregates_decoder {
    struct reader from;
    const struct prepared_query *query;
    struct seen_batches *seen; /* NULL if the body is only being validated */
    const struct metric_eval_range_selector *leaf;
    uint8_t leaf_number;
    struct buf series;  /* array of struct bytes: the labels of each series */
    struct buf batches; /* array of u8: for each batch, 1 if it is counted and 0 if it is skipped */
};

static enum err decode_query_leaf_record(struct metric_aggregates_decoder *self)
{
    self->leaf_number = read_u8(&self->from);
    self->leaf = metric_eval_get_leaf(self->query->evaluation, self->leaf_number);
    buf_clear(&self->series);
    buf_clear(&self->batches);
    return self->leaf != NULL ? ERR_OK : ERR_MISMATCH;
}

static enum err decode_and_dedup_batch_record(struct metric_aggregates_decoder *self)
{
    const uint8_t *at = reader_take(&self->from, BATCH_ID_BYTES + 8);
    if (at == NULL) {
        return ERR_MISMATCH;
    }
    struct batch_id id;
    memcpy(id.bytes, at, BATCH_ID_BYTES);
    /* Make the id differ per leaf, because a batch counts once for each leaf of the query. */
    id.bytes[0] ^= self->leaf_number;
    int64_t time = (int64_t)get_u64(at + BATCH_ID_BYTES);
    enum err err = self->seen != NULL ? seen_batches_add(self->seen, self->query->seed, &id, time)
                                      : ERR_EXISTS;
    const uint8_t counts = err == ERR_OK;
    return err == ERR_FULL ? err : buf_append(&self->batches, bytes_of(&counts, 1));
}

static enum err decode_series_labels_record(struct metric_aggregates_decoder *self)
{
    struct bytes labels = search_read_labels(&self->from);
    return buf_append(&self->series, bytes_of(&labels, sizeof(labels)));
}

static enum err decode_and_merge_aggregate(struct metric_aggregates_decoder *self)
{
    uint64_t batch = read_varint(&self->from);
    uint64_t series = read_varint(&self->from);
    int64_t slice = (int64_t)(read_varint(&self->from) + (uint64_t)METRIC_EVAL_OWN_CELL);
    struct bytes labels;
    if (self->leaf == NULL || batch >= self->batches.len ||
        series >= self->series.len / sizeof(labels)) {
        return ERR_MISMATCH;
    }
    struct time_slice_aggregate cell;
    slice_aggregate_decode(self->leaf, &self->from, &cell);
    if (self->batches.data[batch] == 0) {
        return ERR_OK;
    }
    memcpy(&labels, self->series.data + series * sizeof(labels), sizeof(labels));
    enum err err = metric_eval_add_slice_to_leaf(self->query->evaluation, self->leaf_number, labels,
                                                 slice, &cell);
    return err == ERR_BAD_INPUT ? ERR_MISMATCH : err;
}

static enum err decode_and_add_batch_time_range(struct metric_aggregates_decoder *self)
{
    const uint64_t batch = read_varint(&self->from);
    struct batch_time_range extent = {.stream = read_u32(&self->from) + self->leaf_number};
    const uint64_t from = read_u64(&self->from);
    extent.times =
        (struct search_time_range){(int64_t)from, (int64_t)(from + read_varint(&self->from))};
    if (batch >= self->batches.len || time_range_is_empty(extent.times)) {
        return ERR_MISMATCH;
    }
    if (self->batches.data[batch] != 0) {
        overlaps_add_batch_time_range(self->seen->overlaps, extent, self->seen->horizon);
    }
    return ERR_OK;
}

static enum err decode_aggregates_response(struct seen_batches *seen,
                                           const struct prepared_query *query, struct bytes body)
{
    static enum err (*const readers[])(struct metric_aggregates_decoder *) = {
        [CELLS_LEAF] = decode_query_leaf_record,
        [CELLS_BATCH] = decode_and_dedup_batch_record,
        [CELLS_SERIES] = decode_series_labels_record,
        [CELLS_CELL] = decode_and_merge_aggregate,
        [CELLS_EXTENT] = decode_and_add_batch_time_range,
    };
    struct metric_aggregates_decoder self = {.from = reader_of(body), .query = query, .seen = seen};
    buf_init(&self.series, CELLS_TABLE_BYTES_MAX);
    buf_init(&self.batches, CELLS_TABLE_BYTES_MAX);
    enum err err = ERR_OK;
    while (err == ERR_OK && reader_left(&self.from) > 0) {
        uint8_t record = read_u8(&self.from);
        err = record < COUNT_OF(readers) ? readers[record](&self) : ERR_MISMATCH;
    }
    buf_done(&self.series);
    buf_done(&self.batches);
    return reader_ok(&self.from) ? err : ERR_MISMATCH;
}

enum err merge_metric_aggregates(struct seen_batches *seen, const struct prepared_query *query,
                                 struct bytes body)
{
    if (decode_aggregates_response(NULL, query, body) != ERR_OK) {
        return ERR_MISMATCH;
    }
    return decode_aggregates_response(seen, query, body);
}
