/* Encodes the tables of a query's leaves as a partial result, and merges such results.
 *
 *   piece  = { leaf varint | labels blob | first step varint | count varint | count entries }
 *   entry  = bits of a double u64                           a row; a staleness marker is a gap
 *          | count varint | if not 0, two doubles as u64    an accumulator of a group
 *          | time i64 | bits of a double u64                a sample; the first step is 0
 *
 * The plan of the query decides which kind of entry a leaf has. A change of the plan or of an
 * accumulator therefore changes this format, and needs a new feature version. */
#include "logql_promql_eval/metric_eval_priv.h"

enum {
    RECORD_ENTRIES_MAX = 1024,
    ENTRY_BYTES_MAX = 26
};

_Static_assert((RECORD_ENTRIES_MAX + 1) * ENTRY_BYTES_MAX <= METRIC_EVAL_RECORD_BYTES_MAX,
               "a record has the promised size");

/* The fields of a record before its entries. */
struct record_head {
    struct series_table *table;
    struct bytes labels;
    uint32_t first;
    uint32_t count;
};

/* ---- encoding -------------------------------------------------------------------------------- */

/* Writes the head of the next record for a row, group or series of which `left` entries remain.
 * Returns the record's number of entries. */
static uint32_t write_head(const struct partial_position *at, struct writer *to,
                           const struct interned_labels *set, uint32_t first, size_t left)
{
    const uint32_t count = (uint32_t)min_u64(left, RECORD_ENTRIES_MAX);
    write_varint(to, at->leaf);
    write_blob(to, set->labels);
    write_varint(to, first);
    write_varint(to, count);
    return count;
}

static void write_row_record(struct partial_position *at, const struct stored_row *row,
                             struct writer *to)
{
    const uint32_t count =
        write_head(at, to, row->set, row->first + at->offset, row->count - at->offset);
    for (uint32_t i = 0; i < count; i++) {
        write_u64(to, sample_to_bits(stored_row_value(row, at->offset++)));
    }
    if (at->offset == row->count) {
        at->offset = 0;
        at->row++;
    }
}

static void write_group_record(struct partial_position *at, struct writer *to)
{
    const struct row_group *group = at->group;
    const uint32_t count =
        write_head(at, to, group->set, group->first + at->offset, group->count - at->offset);
    for (uint32_t i = 0; i < count; i++) {
        const struct accumulator *state = &group->states[at->offset++];
        write_varint(to, state->count);
        if (state->count > 0) {
            write_u64(to, sample_to_bits(state->total.sum));
            write_u64(to, sample_to_bits(state->total.rest));
        }
    }
    if (at->offset == group->count) {
        at->offset = 0;
        at->group = group->next;
    }
}

static void write_samples_record(struct partial_position *at, const struct series_table *table,
                                 struct writer *to)
{
    const struct selector_series_data *series =
        CONTAINER_OF(at->series, struct selector_series_data, node);
    if (at->offset == 0) {
        metric_eval_pack_rewind(series->pack);
    }
    const uint32_t count = write_head(at, to, series->set, 0, series->pack->count);
    for (uint32_t i = 0; i < count; i++) {
        const struct metric_eval_point point = metric_eval_unpack_point(series->pack);
        write_u64(to, (uint64_t)point.time);
        write_u64(to, sample_to_bits(point.value));
    }
    at->offset += count;
    if (series->pack->count == 0) {
        at->offset = 0;
        at->series = map_next(&table->by_set, at->series);
    }
}

static void begin_leaf(struct metric_evaluation *evaluation, struct series_table *table)
{
    struct partial_position *at = &evaluation->encoded_to;
    if (table->output == TABLE_BEST_ROWS) {
        metric_eval_convert_groups(evaluation, table);
    }
    CHECK(table->keeps_samples || table->by_set.count == 0);
    at->has_begun_leaf = true;
    at->group = table->first_group;
    at->series = map_next(&table->by_set, NULL);
}

enum err metric_eval_encode_partial(struct metric_evaluation *evaluation, size_t piece_bytes,
                                    struct buf *to, bool *ret_is_last, struct err_note *note)
{
    struct partial_position *at = &evaluation->encoded_to;
    struct writer writer = writer_of(to);
    const size_t start = to->len;
    evaluation->is_closed = true;
    while (at->leaf < evaluation->leaf_count && to->len - start < piece_bytes &&
           evaluation->err == ERR_OK) {
        struct series_table *table = evaluation->leaves[at->leaf];
        if (!at->has_begun_leaf) {
            begin_leaf(evaluation, table);
        } else if (at->series != NULL) {
            write_samples_record(at, table, &writer);
        } else if (at->group != NULL) {
            write_group_record(at, &writer);
        } else if (at->row < table->row_count) {
            write_row_record(at, &table->rows[at->row], &writer);
        } else {
            *at = (struct partial_position){.leaf = at->leaf + 1};
        }
        if (writer.err != ERR_OK) {
            evaluation->err = err_note_set(&evaluation->note, ERR_FULL,
                                           "the labels of a series are too long to send to another "
                                           "node: aggregate with sum by (...)");
        }
    }
    TRY(metric_eval_get_error(evaluation, note));
    *ret_is_last = at->leaf == evaluation->leaf_count;
    return ERR_OK;
}

/* ---- merging --------------------------------------------------------------------------------- */

static bool read_head(const struct metric_evaluation *evaluation, struct reader *from,
                      struct record_head *ret_head)
{
    const uint64_t leaf = read_varint(from);
    const struct bytes labels = read_blob(from, METRIC_EVAL_LABELS_MAX);
    const uint64_t first = read_varint(from);
    const uint64_t count = read_varint(from);
    if (!reader_ok(from) || leaf >= evaluation->leaf_count || !metric_eval_is_label_set(labels) ||
        count == 0 || count > RECORD_ENTRIES_MAX) {
        return false;
    }
    struct series_table *table = evaluation->leaves[leaf];
    const uint32_t steps = table->last_stage->steps;
    *ret_head = (struct record_head){table, labels, (uint32_t)first, (uint32_t)count};
    return table->keeps_samples ? first == 0 : first < steps && count <= steps - first;
}

/* The three functions below return false if the record is malformed. */

static bool merge_samples(struct metric_evaluation *evaluation, const struct record_head *head,
                          struct reader *from)
{
    for (uint32_t i = 0; i < head->count; i++) {
        struct time_slice_aggregate cell = {.count = 1, .last_time = (int64_t)read_u64(from)};
        cell.last = sample_from_bits(read_u64(from));
        if (metric_eval_add_slice_to_table(evaluation, head->table, head->labels,
                                           METRIC_EVAL_OWN_CELL, &cell) == ERR_BAD_INPUT) {
            return false;
        }
    }
    return reader_ok(from);
}

static bool merge_group(struct metric_evaluation *evaluation, const struct record_head *head,
                        struct reader *from)
{
    struct accumulator *states = metric_eval_group_states(
        evaluation, head->table, metric_eval_find_or_intern_labels(evaluation, head->labels),
        head->first, head->count);
    for (uint32_t i = 0; states != NULL && i < head->count; i++) {
        struct accumulator other = {.count = read_varint(from)};
        if (other.count > 0) {
            other.total.sum = sample_from_bits(read_u64(from));
            other.total.rest = sample_from_bits(read_u64(from));
        }
        metric_eval_merge_accumulators(head->table->aggregate->aggregation, &states[i], &other);
    }
    return reader_ok(from);
}

static bool merge_row(struct metric_evaluation *evaluation, const struct record_head *head,
                      struct reader *from)
{
    double values[RECORD_ENTRIES_MAX];
    for (uint32_t i = 0; i < head->count; i++) {
        values[i] = sample_from_bits(read_u64(from));
    }
    struct interned_labels *set = metric_eval_find_or_intern_labels(evaluation, head->labels);
    metric_eval_store_row(evaluation, head->table,
                          (struct series_row){set, head->first, head->count, values});
    return reader_ok(from);
}

static bool merge_record(struct metric_evaluation *evaluation, struct reader *from)
{
    struct record_head head;
    if (!read_head(evaluation, from, &head)) {
        return false;
    }
    if (head.table->keeps_samples) {
        return merge_samples(evaluation, &head, from);
    }
    return (head.table->output == TABLE_GROUPS ? merge_group : merge_row)(evaluation, &head, from);
}

enum err metric_eval_merge_partial(struct metric_evaluation *evaluation, struct bytes piece,
                                   struct err_note *note)
{
    CHECK(!evaluation->is_closed);
    struct reader from = reader_of(piece);
    while (reader_left(&from) > 0 && evaluation->err == ERR_OK) {
        if (!merge_record(evaluation, &from)) {
            evaluation->err = err_note_set(&evaluation->note, ERR_MISMATCH,
                                           "another node sent a malformed partial result");
        }
    }
    return metric_eval_get_error(evaluation, note);
}
