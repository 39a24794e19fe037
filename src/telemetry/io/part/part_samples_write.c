/* Writes the metric samples of a segment as sample sections; part_priv.h has the layout.
 *
 * Samples are collected per series until a table is full. The series are then sorted by their
 * labels, so that neighbours share most of them and one metric occupies few sections. The encoding
 * is lossless: every value keeps its bits. */
#include "lines/sample.h"
#include "mem/mem.h"
#include "part/part_priv.h"

#include "bytes/word.h"

#include <math.h>
#include <stdlib.h>

enum {
    SERIES_MAX = 256 * 1024,
    LABELS_BYTES_MAX = 24 * 1024 * 1024,
    SAMPLES_MAX = 512 * 1024,
    NO_SAMPLE = SAMPLES_MAX,
    SAMPLE_LINE_BYTES = PART_LINE_BYTES_MIN + SAMPLE_BYTES
};

struct buffered_sample {
    int64_t time;
    double value;
    uint32_t batch;
    uint32_t next; /* the series' next sample, or NO_SAMPLE */
};

struct buffered_series {
    struct bytes labels; /* set just before sorting, because the set's memory moves as it grows */
    uint32_t first;
    uint32_t last;
};

struct part_sample_writer {
    struct part_file_output *output;
    struct buf table; /* a row for each section that has been written */
    /* The fields below hold the samples that are not in a section yet. */
    struct part_string_set labels;
    struct buffered_series *series;
    struct buffered_sample *held;
    uint32_t held_count;
    /* The fields below describe the section being written. */
    struct buf chunks[PART_SAMPLE_CHUNKS];
    struct part_bloom_keys *keys;
    struct bytes last_labels;
    size_t labels_bytes;
    uint32_t last_batch;
    uint32_t count;
    int64_t times[PART_BLOCK_LINES_MAX];
    double values[PART_BLOCK_LINES_MAX];
};

bool part_lines_are_metric_samples(const struct part_consecutive_lines *run)
{
    if (run->lines.len != run->stream.lines * SAMPLE_LINE_BYTES ||
        labels_get(run->stream.labels, LABEL_METRIC).len == 0) {
        return false;
    }
    struct log_entry line;
    double value = 0;
    for (struct bytes rest = run->lines; batch_next_line(&rest, &line);) {
        if (!sample_decode(line.text, &value)) {
            return false;
        }
    }
    return true;
}

struct part_sample_writer *part_sample_writer_new(struct part_file_output *output,
                                                  uint64_t sample_count)
{
    struct part_sample_writer *samples = mem_alloc(sizeof(*samples));
    const size_t count = sample_count < SAMPLES_MAX ? sample_count : SAMPLES_MAX;
    samples->output = output;
    buf_init(&samples->table, PART_CHUNK_BYTES_MAX);
    part_string_set_init(&samples->labels, SERIES_MAX, LABELS_BYTES_MAX);
    samples->series = mem_resize(NULL, count * sizeof(*samples->series));
    samples->held = mem_resize(NULL, count * sizeof(*samples->held));
    for (size_t i = 0; i < PART_SAMPLE_CHUNKS; i++) {
        buf_init(&samples->chunks[i], PART_CHUNK_BYTES_MAX);
    }
    samples->keys = part_bloom_keys_new(PART_TABLE_FULL_BYTES + BATCH_LABELS_BYTES_MAX);
    return samples;
}

void part_sample_writer_free(struct part_sample_writer *samples)
{
    part_bloom_keys_free(samples->keys);
    for (size_t i = 0; i < PART_SAMPLE_CHUNKS; i++) {
        buf_done(&samples->chunks[i]);
    }
    mem_free(samples->held);
    mem_free(samples->series);
    part_string_set_done(&samples->labels);
    buf_done(&samples->table);
    mem_free(samples);
}

/* ---- values ---------------------------------------------------------------------------------- */

/* Converts `value` to an integer with `digits` decimal places. Returns false if that would change
 * any bit of the value. */
static bool to_exact_decimal(double value, uint8_t digits, int64_t *ret_whole)
{
    const double scaled = nearbyint(value * part_power_of_ten(digits));
    if (!(fabs(scaled) < 0x1p53)) {
        return false;
    }
    *ret_whole = (int64_t)scaled;
    return sample_to_bits(part_decimal_to_double(*ret_whole, digits)) == sample_to_bits(value);
}

/* Returns the fewest decimal places that represent all the values, or PART_DIGITS_RAW. */
static uint8_t decimal_places_needed(const double *values, size_t count)
{
    uint8_t digits = 0;
    int64_t whole = 0;
    for (size_t i = 0; i < count && digits < PART_DIGITS_RAW;) {
        if (to_exact_decimal(values[i], digits, &whole)) {
            i++;
        } else {
            digits++;
            i = 0;
        }
    }
    return digits;
}

static void write_delta_encoded_values(struct writer *to, const double *values, size_t count,
                                       uint8_t digits)
{
    uint64_t before = 0;
    for (size_t i = 0; i < count; i++) {
        int64_t whole = 0;
        if (digits == PART_DIGITS_RAW) {
            write_u64(to, sample_to_bits(values[i]) ^ before);
            before = sample_to_bits(values[i]);
        } else {
            CHECK(to_exact_decimal(values[i], digits, &whole));
            write_varint(to, zigzag_encode((uint64_t)whole - before));
            before = (uint64_t)whole;
        }
    }
}

/* ---- sections -------------------------------------------------------------------------------- */

static void flush_sample_section(struct part_sample_writer *samples)
{
    struct buf *chunks = samples->chunks;
    part_write_times_and_block_header(samples->times, samples->count, &chunks[PART_SAMPLE_TIMES],
                                      &samples->table);
    struct writer filter = writer_of(&chunks[PART_SAMPLE_FILTER]);
    part_bloom_keys_build_filter(samples->keys, PART_VALUES, &filter);
    for (size_t i = 0; i < PART_SAMPLE_CHUNKS; i++) {
        part_output_compressed(samples->output, buf_bytes(&chunks[i]));
        buf_clear(&chunks[i]);
    }
    samples->last_labels = (struct bytes){0};
    samples->labels_bytes = samples->last_batch = samples->count = 0;
}

static size_t common_prefix_length(struct bytes a, struct bytes b)
{
    size_t len = 0;
    while (len < a.len && len < b.len && a.data[len] == b.data[len]) {
        len++;
    }
    return len;
}

/* Adds a row with the samples from `next` on, as many as the section can take. Returns the first
 * sample that did not fit, or NO_SAMPLE. */
static uint32_t write_series(struct part_sample_writer *samples, struct bytes labels, uint32_t next)
{
    struct writer series = writer_of(&samples->chunks[PART_SAMPLE_SERIES]);
    struct writer batches = writer_of(&samples->chunks[PART_SAMPLE_BATCHES]);
    struct writer values = writer_of(&samples->chunks[PART_SAMPLE_VALUES]);
    size_t count = 0;
    while (next != NO_SAMPLE && samples->count < PART_BLOCK_LINES_MAX) {
        const struct buffered_sample *sample = &samples->held[next];
        write_varint(&batches, zigzag_encode((uint64_t)sample->batch - samples->last_batch));
        samples->last_batch = sample->batch;
        samples->times[samples->count++] = sample->time;
        samples->values[count++] = sample->value;
        next = sample->next;
    }
    const uint8_t digits = decimal_places_needed(samples->values, count);
    const size_t shared = common_prefix_length(labels, samples->last_labels);
    write_delta_encoded_values(&values, samples->values, count, digits);
    write_varint(&series, shared);
    write_blob(&series, bytes_from(labels, shared));
    write_varint(&series, count);
    write_u8(&series, digits);
    CHECK(series.err == ERR_OK && batches.err == ERR_OK && values.err == ERR_OK);
    part_bloom_keys_add_metadata_values(samples->keys, labels);
    samples->last_labels = labels;
    samples->labels_bytes += labels.len;
    if (samples->count == PART_BLOCK_LINES_MAX || samples->labels_bytes >= PART_TABLE_FULL_BYTES) {
        flush_sample_section(samples);
    }
    return next;
}

static int compare_series_labels(const void *left, const void *right)
{
    return bytes_cmp(((const struct buffered_series *)left)->labels,
                     ((const struct buffered_series *)right)->labels);
}

static void flush_buffered_samples(struct part_sample_writer *samples)
{
    const uint32_t count = samples->labels.count;
    for (uint32_t i = 0; i < count; i++) {
        samples->series[i].labels = part_string_set_get(&samples->labels, i);
    }
    qsort(samples->series, count, sizeof(*samples->series), compare_series_labels);
    for (uint32_t i = 0; i < count; i++) {
        for (uint32_t next = samples->series[i].first; next != NO_SAMPLE;) {
            next = write_series(samples, samples->series[i].labels, next);
        }
    }
    if (samples->count > 0) {
        flush_sample_section(samples);
    }
    part_string_set_clear(&samples->labels);
    samples->held_count = 0;
}

/* ---- collecting ------------------------------------------------------------------------------ */

/* Returns the series with these labels. Writes the held samples first if the tables are full. */
static struct buffered_series *get_buffered_series(struct part_sample_writer *samples,
                                                   struct bytes labels)
{
    uint32_t known = samples->labels.count;
    uint32_t number = 0;
    if (samples->held_count == SAMPLES_MAX ||
        !part_string_set_intern(&samples->labels, labels, &number)) {
        flush_buffered_samples(samples);
        known = 0;
        CHECK(part_string_set_intern(&samples->labels, labels, &number));
    }
    if (number == known) {
        samples->series[number] = (struct buffered_series){.first = NO_SAMPLE};
    }
    return &samples->series[number];
}

void part_samples_add(struct part_sample_writer *samples, const struct part_consecutive_lines *run)
{
    struct buffered_series *series = NULL;
    struct log_entry line;
    for (struct bytes rest = run->lines; batch_next_line(&rest, &line);) {
        if (series == NULL || samples->held_count == SAMPLES_MAX) {
            series = get_buffered_series(samples, run->stream.labels);
        }
        const uint32_t number = samples->held_count++;
        struct buffered_sample *sample = &samples->held[number];
        *sample =
            (struct buffered_sample){.time = line.time, .batch = run->batch, .next = NO_SAMPLE};
        CHECK(sample_decode(line.text, &sample->value));
        *(series->first == NO_SAMPLE ? &series->first : &samples->held[series->last].next) = number;
        series->last = number;
    }
}

void part_samples_finish(struct part_sample_writer *samples)
{
    flush_buffered_samples(samples);
    part_output_compressed(samples->output, buf_bytes(&samples->table));
    samples->output->has_samples = true;
}
