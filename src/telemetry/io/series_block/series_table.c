/* Collects samples that arrive in any order, and returns them through a cursor.
 *
 * The labels of a series are stored once. A segment may have only a few samples of each series, so
 * finding and sorting the labels is most of the work. */
#include "lines/sample.h"
#include "lines/series_merge.h"
#include "native_histogram/native_histogram.h"
#include "series_block/series_block_priv.h"

#include <stdlib.h>

enum {
    TABLE_BYTES_MAX = 1024 * 1024 * 1024,
    INSERTION_SORT_MAX = 12,
    /* Label sets that need more levels of partitioning than this are sorted by qsort. */
    PARTITION_DEPTH_MAX = 64
};

struct table_sample {
    int64_t time;
    double value;
    uint32_t series;
    uint32_t histogram; /* 1 + the offset of its blob in `histograms`; 0 for a number */
};

struct sorted_series {
    uint64_t word; /* while sorting: eight bytes of the labels */
    struct bytes labels;
    uint32_t number;
};

struct series_table {
    struct series_cursor cursor; /* must be first */
    struct part_string_set labels;
    struct buf samples;
    struct buf histograms;
    uint32_t series; /* the number of the series that takes samples */
    /* The fields below are set by series_table_sort. */
    struct sorted_series *sorted;
    uint32_t *order; /* the numbers of the samples, grouped by series */
    uint32_t *ends;  /* for each series, the end of its group */
    uint32_t next_series;
    uint32_t next_sample; /* the unread part of the current series' group */
    uint32_t end_sample;
    int64_t times[CHUNK_SAMPLES_MAX];
    double values[CHUNK_SAMPLES_MAX];
    struct bytes texts[CHUNK_SAMPLES_MAX];
};

struct series_table *series_table_new(void)
{
    struct series_table *table = mem_alloc(sizeof(*table));
    part_string_set_init(&table->labels, UINT32_MAX, TABLE_BYTES_MAX);
    buf_init(&table->samples, TABLE_BYTES_MAX);
    buf_init(&table->histograms, TABLE_BYTES_MAX);
    return table;
}

void series_table_free(struct series_table *table)
{
    if (table == NULL) {
        return;
    }
    part_string_set_done(&table->labels);
    buf_done(&table->samples);
    buf_done(&table->histograms);
    mem_free(table->sorted);
    mem_free(table->order);
    mem_free(table->ends);
    mem_free(table);
}

void series_table_begin_series(struct series_table *table, struct bytes labels)
{
    /* A target sends its series in the same order each time, which saves most hashing. */
    const uint32_t likely = table->series + 1;
    if (likely < table->labels.count &&
        bytes_eq(labels, part_string_set_get(&table->labels, likely))) {
        table->series = likely;
    } else {
        CHECK(part_string_set_intern(&table->labels, labels, &table->series));
    }
}

void series_table_add(struct series_table *table, int64_t time, struct bytes text)
{
    struct table_sample sample = {.time = time, .series = table->series};
    if (sample_is_native_histogram(text)) {
        struct writer to = writer_of(&table->histograms);
        sample.histogram = (uint32_t)table->histograms.len + 1;
        write_blob(&to, text);
        CHECK_OK(to.err);
    } else if (!sample_decode(text, &sample.value) && !ql_read_sample_value(text, &sample.value)) {
        return;
    }
    CHECK_OK(buf_append(&table->samples, bytes_of(&sample, sizeof(sample))));
}

size_t series_table_bytes(const struct series_table *table)
{
    return table->labels.keys.len + series_table_sample_bytes(table);
}

size_t series_table_sample_bytes(const struct series_table *table)
{
    return table->samples.len + table->histograms.len;
}

/* ---- sorting the series ---------------------------------------------------------------------- */

static int compare_series(const void *left, const void *right)
{
    return bytes_cmp(((const struct sorted_series *)left)->labels,
                     ((const struct sorted_series *)right)->labels);
}

/* Loads the eight bytes at `offset` of each label set. Returns false if all sets are shorter. */
static bool load_label_bytes(struct sorted_series *list, size_t count, size_t offset)
{
    bool has_any = false;
    for (size_t i = 0; i < count; i++) {
        const struct bytes labels = list[i].labels;
        uint8_t padded[8] = {0};
        if (offset + sizeof(padded) <= labels.len) {
            memcpy(padded, labels.data + offset, sizeof(padded));
        } else if (offset < labels.len) {
            bytes_copy(padded, bytes_from(labels, offset));
        }
        list[i].word = get_u64_be(padded);
        has_any |= offset < labels.len;
    }
    return has_any;
}

static void swap_series(struct sorted_series *a, struct sorted_series *b)
{
    const struct sorted_series copy = *a;
    *a = *b;
    *b = copy;
}

static void insertion_sort_series(struct sorted_series *list, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        for (size_t at = i; at > 0 && compare_series(&list[at - 1], &list[at]) > 0; at--) {
            swap_series(&list[at - 1], &list[at]);
        }
    }
}

/* Sorts label sets that are equal before `offset`, and whose bytes at that offset are loaded. This
 * is multikey quicksort (Bentley and Sedgewick, "Fast algorithms for sorting and searching
 * strings", 1997), which reads a common prefix only once. */
static void sort_series(struct sorted_series *list, size_t count, size_t offset, unsigned depth)
{
    while (count > INSERTION_SORT_MAX) {
        const uint64_t pivot = list[hash_u64(count) % count].word;
        size_t lower = 0;
        size_t higher = count;
        for (size_t at = 0; at < higher;) {
            if (list[at].word < pivot) {
                swap_series(&list[lower++], &list[at++]);
            } else if (list[at].word > pivot) {
                swap_series(&list[--higher], &list[at]);
            } else {
                at++;
            }
        }
        if (depth < PARTITION_DEPTH_MAX) {
            sort_series(list, lower, offset, depth + 1);
            sort_series(list + higher, count - higher, offset, depth + 1);
            list += lower;
            count = higher - lower;
            offset += sizeof(pivot);
        }
        if (depth == PARTITION_DEPTH_MAX || !load_label_bytes(list, count, offset)) {
            qsort(list, count, sizeof(*list), compare_series);
            return;
        }
    }
    insertion_sort_series(list, count);
}

/* ---- the cursor ------------------------------------------------------------------------------ */

static const struct table_sample *sample_at(const struct series_table *table, uint32_t number)
{
    return (const struct table_sample *)(const void *)table->samples.data + number;
}

static int compare_sample_times(const void *left, const void *right, void *table)
{
    const int64_t a = sample_at(table, *(const uint32_t *)left)->time;
    const int64_t b = sample_at(table, *(const uint32_t *)right)->time;
    return (a > b) - (a < b);
}

static enum err table_next_series(struct series_cursor *cursor, struct bytes *ret_labels)
{
    struct series_table *table = (void *)cursor;
    table->next_sample = table->end_sample = 0;
    if (table->next_series == table->labels.count) {
        *ret_labels = (struct bytes){0};
        return ERR_OK;
    }
    const struct sorted_series *series = &table->sorted[table->next_series++];
    table->next_sample = series->number == 0 ? 0 : table->ends[series->number - 1];
    table->end_sample = table->ends[series->number];
    uint32_t *group = table->order + table->next_sample;
    const size_t count = table->end_sample - table->next_sample;
    for (size_t i = 1; i < count; i++) {
        if (compare_sample_times(&group[i - 1], &group[i], table) > 0) {
            qsort_r(group, count, sizeof(*group), compare_sample_times, table);
            break;
        }
    }
    *ret_labels = series->labels;
    return ERR_OK;
}

static struct bytes histogram_of(const struct series_table *table,
                                 const struct table_sample *sample)
{
    if (sample->histogram == 0) {
        return (struct bytes){0};
    }
    struct reader from =
        reader_of(bytes_from(buf_bytes(&table->histograms), sample->histogram - 1));
    return read_blob(&from, reader_left(&from));
}

static enum err table_next_samples(struct series_cursor *cursor, struct sample_run *ret_run)
{
    struct series_table *table = (void *)cursor;
    size_t count = 0;
    bool has_histogram = false;
    for (; table->next_sample < table->end_sample; table->next_sample++) {
        const struct table_sample *sample = sample_at(table, table->order[table->next_sample]);
        const struct bytes text = histogram_of(table, sample);
        const bool is_new = count == 0 || sample->time != table->times[count - 1];
        if (is_new && count == CHUNK_SAMPLES_MAX) {
            break;
        }
        count += is_new ? 1 : 0;
        if (is_new || sample_replaces(sample->value, text, table->values[count - 1],
                                      table->texts[count - 1])) {
            table->times[count - 1] = sample->time;
            table->values[count - 1] = sample->value;
            table->texts[count - 1] = text;
            has_histogram |= text.len > 0;
        }
    }
    *ret_run = (struct sample_run){table->times, table->values, has_histogram ? table->texts : NULL,
                                   count};
    return ERR_OK;
}

/* Fills in `order` and `ends` with a counting sort. */
static void group_samples_by_series(struct series_table *table)
{
    const uint32_t count = (uint32_t)(table->samples.len / sizeof(struct table_sample));
    uint32_t *ends = table->ends = mem_alloc_array(table->labels.count + 1, sizeof(*ends));
    table->order = mem_alloc_array(count, sizeof(*table->order));
    for (uint32_t i = 0; i < count; i++) {
        ends[sample_at(table, i)->series + 1]++;
    }
    for (uint32_t i = 0; i < table->labels.count; i++) {
        ends[i + 1] += ends[i];
    }
    for (uint32_t i = 0; i < count; i++) {
        table->order[ends[sample_at(table, i)->series]++] = i;
    }
}

struct series_cursor *series_table_sort(struct series_table *table)
{
    const uint32_t count = table->labels.count;
    table->sorted = mem_alloc_array(count, sizeof(*table->sorted));
    for (uint32_t i = 0; i < count; i++) {
        table->sorted[i].labels = part_string_set_get(&table->labels, i);
        table->sorted[i].number = i;
    }
    (void)load_label_bytes(table->sorted, count, 0);
    sort_series(table->sorted, count, 0, 0);
    group_samples_by_series(table);
    table->cursor.next_series = table_next_series;
    table->cursor.next_samples = table_next_samples;
    return &table->cursor;
}
