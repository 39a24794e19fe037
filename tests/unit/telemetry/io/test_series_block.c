/* Tests io/series_block and lines/series_merge: any mix of blocks, segments and parts must show the
 * same series as a plain list of their samples. */
#include "crc/crc32c.h"
#include "lines/sample.h"
#include "lines/series_merge.h"
#include "mem_disk.h"
#include "part/part.h"
#include "regex/regex_go.h"
#include "rnd/rnd.h"
#include "segment/segment.h"
#include "series_block/series_block.h"
#include "series_block/series_reader.h"
#include "test.h"

#include <math.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#define T0     INT64_C(1700000000000000000)
#define SECOND INT64_C(1000000000)
#define STALE  sample_from_bits(SAMPLE_STALE_BITS)

enum {
    FILES_MAX = 32,
    BUFFER_MAX = 1 << 30
};

struct model_sample {
    struct bytes labels;
    int64_t time;
    double value;
    struct bytes histogram;
};

struct fixture {
    struct mem_disk *disk;
    struct rnd rnd;
    struct arena arena;
    struct buf model;   /* every sample that was added */
    struct buf record;  /* the batch being written */
    struct buf segment; /* the segment being written */
    struct series_file files[FILES_MAX];
    size_t file_count;
    unsigned names_used;
    struct series_block_summary summary;
};

static int set_up(void **state)
{
    struct fixture *f = *state = mem_alloc(sizeof(*f));
    const char *seed = getenv("FLOTILLA_TEST_SEED");
    f->disk = mem_disk_new(1);
    rnd_init(&f->rnd, seed != NULL ? strtoull(seed, NULL, 10) : 1);
    arena_init(&f->arena, 65536, BUFFER_MAX);
    f->model.max = f->record.max = f->segment.max = BUFFER_MAX;
    return 0;
}

static void close_files(struct fixture *f)
{
    while (f->file_count > 0) {
        disk_close(f->files[--f->file_count].file);
    }
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    close_files(f);
    mem_disk_free(f->disk);
    arena_done(&f->arena);
    buf_done(&f->model);
    buf_done(&f->record);
    buf_done(&f->segment);
    mem_free(f);
    return 0;
}

/* ---- writing files --------------------------------------------------------------------------- */

static struct bytes keep(struct fixture *f, struct bytes text)
{
    return bytes_of(arena_dup(&f->arena, text), text.len);
}

static struct bytes encode_labels(struct fixture *f, struct label *list, size_t count)
{
    struct buf encoded = {.max = BUFFER_MAX};
    assert_int_equal(labels_encode(list, count, &encoded), ERR_OK);
    const struct bytes labels = keep(f, buf_bytes(&encoded));
    buf_done(&encoded);
    return labels;
}

/* Only some series have the label `zone`. */
static struct bytes labels_of(struct fixture *f, unsigned series)
{
    char texts[3][16];
    (void)snprintf(texts[0], sizeof(texts[0]), "m%u", series % 3);
    (void)snprintf(texts[1], sizeof(texts[1]), "%u", series / 3);
    (void)snprintf(texts[2], sizeof(texts[2]), "%.*s", (int)(series % 4), "abc");
    struct label list[] = {{LABEL_METRIC, bytes_of_str(texts[0])},
                           {BYTES_LITERAL("id"), bytes_of_str(texts[1])},
                           {BYTES_LITERAL("zone"), bytes_of_str(texts[2])}};
    return encode_labels(f, list, COUNT_OF(list));
}

static void add_line(struct fixture *f, struct bytes labels, int64_t time, struct bytes text)
{
    struct writer to = writer_of(&f->record);
    if (f->record.len == 0) {
        (void)writer_take(&to, SEGMENT_HEAD_BYTES);
    }
    write_blob(&to, labels);
    write_u32(&to, 0);
    const size_t start = f->record.len;
    write_u64(&to, (uint64_t)time);
    write_blob(&to, text);
    write_u8(&to, 0);
    put_u32(f->record.data + start - 4, (uint32_t)(f->record.len - start));
}

static void add_sample_as(struct fixture *f, struct model_sample sample, struct bytes text)
{
    add_line(f, sample.labels, sample.time, text);
    assert_int_equal(buf_append(&f->model, bytes_of(&sample, sizeof(sample))), ERR_OK);
}

static void add_value(struct fixture *f, struct bytes labels, int64_t time, double value)
{
    uint8_t text[SAMPLE_BYTES];
    add_sample_as(f, (struct model_sample){labels, time, value, {0}}, sample_encode(value, text));
}

static void add_histogram(struct fixture *f, struct bytes labels, int64_t time, size_t size)
{
    uint8_t *text = arena_alloc(&f->arena, size);
    memset(text, (int)rnd_below(&f->rnd, 256), size);
    text[0] = 1;
    add_sample_as(f, (struct model_sample){labels, time, 0, {text, size}}, bytes_of(text, size));
}

static void end_batch(struct fixture *f)
{
    if (f->record.len > 0) {
        segment_record_finish(f->record.data, f->record.len, (struct bytes){0});
        assert_int_equal(buf_append(&f->segment, buf_bytes(&f->record)), ERR_OK);
        buf_clear(&f->record);
    }
}

static struct disk_file *create_file(struct fixture *f, struct bytes content)
{
    char name[16];
    struct disk_file *file = NULL;
    (void)snprintf(name, sizeof(name), "file%u", f->names_used++);
    mem_disk_put(f->disk, name, content);
    assert_int_equal(disk_open(mem_disk_base(f->disk), name, &file, NULL), ERR_OK);
    return file;
}

/* Stores the segment being written as a file of this kind, and starts another segment. */
static struct disk_file *end_file(struct fixture *f, enum series_file_kind kind)
{
    end_batch(f);
    struct disk_file *segment = create_file(f, buf_bytes(&f->segment));
    struct disk_file *file =
        kind == SERIES_FILE_SEGMENT ? segment : create_file(f, BYTES_LITERAL(""));
    if (kind == SERIES_FILE_BLOCK) {
        const struct series_block_target to = {
            .file = file, .sources = BYTES_LITERAL("sources"), .segment_bytes = f->segment.len};
        assert_int_equal(series_block_seal(segment, &to, &f->summary, NULL), ERR_OK);
        assert_int_equal(series_block_verify(file, NULL, NULL), ERR_OK);
    } else if (kind == SERIES_FILE_PART) {
        struct part_summary summary;
        assert_int_equal(part_seal(segment, f->segment.len, file, NULL, &summary, NULL), ERR_OK);
    }
    disk_close(file == segment ? NULL : segment);
    f->files[f->file_count++] = (struct series_file){file, kind, f->segment.len};
    buf_clear(&f->segment);
    return file;
}

static struct series_reader *open_reader(struct fixture *f, struct series_selection selection,
                                         enum err expected)
{
    struct series_reader *reader = NULL;
    assert_int_equal(series_reader_new(&selection, &reader, NULL), ERR_OK);
    for (size_t i = 0; i < f->file_count; i++) {
        assert_int_equal(series_reader_add(reader, &f->files[i], NULL), expected);
    }
    return reader;
}

static struct series_cursor *start(struct series_reader *reader)
{
    struct series_cursor *cursor = NULL;
    assert_int_equal(series_reader_start(reader, &cursor, NULL), ERR_OK);
    return cursor;
}

static const struct series_selection EVERYTHING = {.to = INT64_MAX};

static enum err write_merged(struct fixture *f, struct series_block_target to)
{
    struct series_reader *reader = open_reader(f, EVERYTHING, ERR_OK);
    const enum err err = series_block_write(start(reader), &to, &f->summary, NULL);
    series_reader_free(reader);
    return err;
}

static void merge_files(struct fixture *f)
{
    struct disk_file *file = create_file(f, BYTES_LITERAL(""));
    assert_int_equal(write_merged(f, (struct series_block_target){.file = file}), ERR_OK);
    assert_int_equal(series_block_verify(file, NULL, NULL), ERR_OK);
    close_files(f);
    f->files[f->file_count++] = (struct series_file){file, SERIES_FILE_BLOCK, 0};
}

/* ---- the model ------------------------------------------------------------------------------- */

/* Sorts the winner of a timestamp first. */
static int compare_samples(const void *left, const void *right)
{
    const struct model_sample *a = left;
    const struct model_sample *b = right;
    const int order = bytes_cmp(a->labels, b->labels);
    if (order != 0 || a->time != b->time) {
        return order != 0 ? order : (a->time > b->time) - (a->time < b->time);
    }
    return sample_replaces(b->value, b->histogram, a->value, a->histogram) -
           sample_replaces(a->value, a->histogram, b->value, b->histogram);
}

static bool model_matches(const struct ql_matcher *matcher, struct bytes labels)
{
    for (; matcher != NULL; matcher = matcher->next) {
        const struct bytes value = labels_get(labels, matcher->name);
        bool is_found = bytes_eq(value, matcher->value);
        if (matcher->op == QL_RE || matcher->op == QL_NRE) {
            struct regex_go *regex = NULL;
            assert_int_equal(regex_go_new(matcher->value, REGEX_GO_WHOLE, &regex, NULL), ERR_OK);
            assert_int_equal(regex_go_matches(regex, value, &is_found, NULL), ERR_OK);
            regex_go_free(regex);
        }
        if (is_found != (matcher->op == QL_EQ || matcher->op == QL_RE)) {
            return false;
        }
    }
    return true;
}

/* Returns the selected samples in order, or with `is_labels_only` one for each series. */
static struct buf select_from_model(struct fixture *f, struct series_selection selection)
{
    struct model_sample *all = (void *)f->model.data;
    const size_t count = f->model.len / sizeof(*all);
    qsort(all, count, sizeof(*all), compare_samples);
    struct buf selected = {.max = BUFFER_MAX};
    bool is_wanted = false;
    for (size_t i = 0; i < count; i++) {
        const bool is_first = i == 0 || !bytes_eq(all[i].labels, all[i - 1].labels);
        is_wanted = is_first ? model_matches(selection.matchers, all[i].labels) : is_wanted;
        if (is_wanted && (is_first || all[i].time != all[i - 1].time) &&
            all[i].time >= selection.from && all[i].time <= selection.to) {
            assert_int_equal(buf_append(&selected, bytes_of(&all[i], sizeof(all[i]))), ERR_OK);
            is_wanted = !selection.is_labels_only;
        }
    }
    return selected;
}

static const struct model_sample *take_sample(struct reader *expected, struct bytes labels)
{
    const struct model_sample *sample = (const void *)reader_take(expected, sizeof(*sample));
    CHECK(sample != NULL);
    assert_true(bytes_eq(sample->labels, labels));
    return sample;
}

static void expect_samples(struct series_cursor *cursor, struct bytes labels,
                           struct reader *expected)
{
    struct sample_run run = {0};
    do {
        assert_int_equal(cursor->next_samples(cursor, &run), ERR_OK);
        for (size_t i = 0; i < run.count; i++) {
            const struct model_sample *sample = take_sample(expected, labels);
            assert_int_equal(run.times[i], sample->time);
            assert_int_equal(sample_to_bits(run.values[i]), sample_to_bits(sample->value));
            assert_true(bytes_eq(run.histograms != NULL ? run.histograms[i] : BYTES_LITERAL(""),
                                 sample->histogram));
        }
    } while (run.count > 0);
}

/* Compares the files with the model. Reads only some samples of each series if `skips` is set. */
static void expect_series(struct fixture *f, struct series_selection selection, enum err of_adding,
                          bool skips)
{
    struct buf selected = select_from_model(f, selection);
    struct reader expected = reader_of(buf_bytes(&selected));
    struct series_reader *reader = open_reader(f, selection, of_adding);
    struct series_cursor *cursor = start(reader);
    struct bytes labels = {0};
    while (cursor->next_series(cursor, &labels) == ERR_OK && labels.len > 0) {
        if (selection.is_labels_only) {
            (void)take_sample(&expected, labels);
        }
        if (!skips || rnd_below(&f->rnd, 2) == 0) {
            expect_samples(cursor, labels, &expected);
            continue;
        }
        assert_int_equal(cursor->next_samples(cursor, &(struct sample_run){0}), ERR_OK);
        while (reader_left(&expected) > 0 &&
               bytes_eq(((const struct model_sample *)(const void *)expected.at)->labels, labels)) {
            (void)take_sample(&expected, labels);
        }
    }
    assert_string_equal(cursor->note.text, "");
    assert_int_equal(reader_left(&expected), 0);
    series_reader_free(reader);
    buf_done(&selected);
}

/* Adds a line to a buffer unless the buffer has that line. */
static enum err add_distinct_text(void *context, struct bytes text)
{
    struct buf *texts = context;
    char line[32];
    const size_t len = (size_t)snprintf(line, sizeof(line), "<%.*s>", BYTES_PRINT(text));
    if (text.len == 0 || (texts->len > 0 && memmem(texts->data, texts->len, line, len) != NULL)) {
        return ERR_OK;
    }
    return buf_append(texts, bytes_of(line, len));
}

static void expect_label_listing(struct fixture *f, struct series_selection selection,
                                 struct bytes name)
{
    struct buf listed = {.max = BUFFER_MAX};
    struct buf expected = {.max = BUFFER_MAX};
    struct series_reader *reader = open_reader(f, selection, ERR_OK);
    assert_int_equal(series_reader_list_labels(reader, name, add_distinct_text, &listed, NULL),
                     ERR_OK);
    const size_t listed_bytes = listed.len;
    selection.is_labels_only = true;
    struct buf selected = select_from_model(f, selection);
    for (size_t at = 0; at < selected.len; at += sizeof(struct model_sample)) {
        struct bytes labels = ((const struct model_sample *)(void *)(selected.data + at))->labels;
        for (struct label label; labels_next(&labels, &label);) {
            if (name.len == 0 || bytes_eq(name, label.name)) {
                const struct bytes text = name.len == 0 ? label.name : label.value;
                assert_int_equal(add_distinct_text(&expected, text), ERR_OK);
                assert_int_equal(add_distinct_text(&listed, text), ERR_OK);
            }
        }
    }
    assert_int_equal(listed.len, listed_bytes);
    assert_int_equal(listed.len, expected.len);
    series_reader_free(reader);
    buf_done(&listed);
    buf_done(&expected);
    buf_done(&selected);
}

static const struct ql_matcher *parse_matchers(struct fixture *f, const char *text)
{
    struct ql_log_query query;
    assert_int_equal(
        ql_parse_selector(bytes_of_str(text), QL_DIALECT_PROMQL, &f->arena, &query, NULL), ERR_OK);
    return query.matchers;
}

/* ---- random data ----------------------------------------------------------------------------- */

static void add_random_sample(struct fixture *f, struct bytes labels, int64_t time, uint64_t style)
{
    const uint64_t bits = rnd_u64(&f->rnd);
    const double special[] = {STALE, (double)NAN, -0.0, HUGE_VAL, 0x1p52, 0x1p53, -1e-9, 5e-324};
    const double values[] = {7,
                             (double)((uint64_t)(time - T0) >> 10),
                             (double)(bits % 2000) / 100 - 10,
                             sample_from_bits(bits),
                             special[bits % COUNT_OF(special)],
                             bits % 20 == 0 ? STALE : (double)(bits % 7)};
    if (style < COUNT_OF(values)) {
        add_value(f, labels, time, values[style]);
    } else if (bits % 3 == 0) {
        add_histogram(f, labels, time, 2 + bits % 700);
    } else {
        add_sample_as(f, (struct model_sample){labels, time, 1.5, {0}}, BYTES_LITERAL("1.5"));
    }
}

static void add_random_batch(struct fixture *f)
{
    static const uint64_t jitters[] = {0, 0, 1, 1000000};
    struct label of_logs = {LABEL_SERVICE, BYTES_LITERAL("shop")};
    add_line(f, encode_labels(f, &of_logs, 1), T0, BYTES_LITERAL("17"));
    for (uint64_t left = rnd_below(&f->rnd, 12); left > 0; left--) {
        const struct bytes labels = labels_of(f, (unsigned)rnd_below(&f->rnd, 30));
        const uint64_t style = rnd_below(&f->rnd, 7);
        const uint64_t jitter = jitters[rnd_below(&f->rnd, COUNT_OF(jitters))];
        const int64_t first = (int64_t)rnd_below(&f->rnd, 300);
        const int64_t count = (int64_t)rnd_below(&f->rnd, rnd_below(&f->rnd, 40) == 0 ? 2500 : 30);
        for (int64_t i = first; i < first + count; i++) {
            add_random_sample(f, labels,
                              T0 + i * SECOND + (int64_t)(jitter * rnd_below(&f->rnd, 9)), style);
        }
    }
    end_batch(f);
}

static void expect_random_selections(struct fixture *f)
{
    static const char *const selectors[] = {"m1",
                                            "{zone=\"ab\"}",
                                            "{id=~\"1|3|.5\",__name__!=\"m0\"}",
                                            "m0{zone=\"\"}",
                                            "m2{zone!=\"\"}",
                                            "{zone!~\"a.+\",id=~\".+\"}",
                                            "missing",
                                            "m1{other!=\"x\",id!=\"2\"}",
                                            "m0{zone=~\"a|\",zone!=\"abc\"}",
                                            "{id=~\"10|2|31|3|x\",zone!~\"abc|b|a\"}"};
    static const char *const names[] = {"", "id", "zone", "other"};
    expect_series(f, EVERYTHING, ERR_OK, false);
    for (size_t i = 0; i < COUNT_OF(selectors); i++) {
        struct series_selection selection = {.matchers = parse_matchers(f, selectors[i])};
        selection.from = T0 + (int64_t)rnd_below(&f->rnd, 600) * SECOND / 2;
        selection.to = selection.from + (int64_t)rnd_below(&f->rnd, i % 2 ? 3 : 900) * SECOND / 2;
        selection.from = i % 3 == 2 ? 0 : selection.from;
        selection.is_labels_only = rnd_below(&f->rnd, 3) == 0;
        expect_series(f, selection, ERR_OK, rnd_below(&f->rnd, 2) == 0);
        expect_label_listing(f, selection, bytes_of_str(names[rnd_below(&f->rnd, 4)]));
    }
}

/* ---- tests ----------------------------------------------------------------------------------- */

static void files_of_all_kinds_and_their_merge_agree_with_the_model(void **state)
{
    struct fixture *f = *state;
    for (unsigned round = 0; round < 8; round++) {
        for (unsigned file = 0; file <= round; file++) {
            add_random_batch(f);
            add_random_batch(f);
            (void)end_file(f, (enum series_file_kind)rnd_below(&f->rnd, 3));
        }
        expect_random_selections(f);
        merge_files(f);
        expect_random_selections(f);
        close_files(f);
        buf_clear(&f->model);
    }
}

static void the_larger_sample_wins_a_timestamp(void **state)
{
    (void)state;
    const struct bytes none = {0};
    const double ascending[] = {STALE, (double)NAN, -HUGE_VAL, -1, -0.0, 0, 2, HUGE_VAL};
    for (size_t i = 0; i < COUNT_OF(ascending); i++) {
        for (size_t k = 0; k < COUNT_OF(ascending); k++) {
            assert_int_equal(sample_replaces(ascending[i], none, ascending[k], none), i > k);
        }
        assert_true(sample_replaces(0, BYTES_LITERAL("\1a"), ascending[i], none));
        assert_false(sample_replaces(ascending[i], none, 0, BYTES_LITERAL("\1a")));
    }
}

static void more_series_than_a_section_holds_are_found(void **state)
{
    struct fixture *f = *state;
    for (unsigned series = 0; series < 70000; series++) {
        add_value(f, labels_of(f, series), T0 + series, series);
    }
    (void)end_file(f, SERIES_FILE_BLOCK);
    assert_int_equal(f->summary.series, 70000);
    struct progress progress = {0};
    struct series_selection selection = {
        .matchers = parse_matchers(f, "{id=\"23332\"}"), .to = INT64_MAX, .progress = &progress};
    expect_series(f, selection, ERR_OK, false);
    assert_in_range(progress.bytes, 1, 300 * 1024);
    const uint64_t bytes_for_equality = progress.bytes;
    progress = (struct progress){0};
    selection.matchers = parse_matchers(f, "{id=~\"23332|23331\"}");
    expect_series(f, selection, ERR_OK, false);
    assert_in_range(progress.bytes, 1, bytes_for_equality);
    selection.matchers = parse_matchers(f, "{id=~\"7|100|23332|9999|none\"}");
    expect_series(f, selection, ERR_OK, false);
    selection.matchers = parse_matchers(f, "m2{zone!=\"a\"}");
    expect_series(f, selection, ERR_OK, false);
}

static void the_largest_labels_samples_and_times_are_kept(void **state)
{
    struct fixture *f = *state;
    const size_t len = BATCH_SERIES_LABELS_BYTES_MAX - 12;
    char *name = memset(arena_alloc(&f->arena, len), 'x', len);
    for (int last = '0'; last < 'z'; last++) {
        name[len - 1] = (char)last;
        const struct bytes labels =
            encode_labels(f, &(struct label){LABEL_METRIC, bytes_of(name, len)}, 1);
        assert_int_equal(labels.len, BATCH_SERIES_LABELS_BYTES_MAX);
        add_value(f, labels, last, last);
    }
    const struct bytes labels = labels_of(f, 0);
    add_value(f, labels, 0, -0x1p52 + 1);
    add_value(f, labels, 1, 0x1p52 - 1);
    add_histogram(f, labels, INT64_MAX - 1, BATCH_TEXT_MAX);
    add_value(f, labels, INT64_MAX, 1);
    (void)end_file(f, SERIES_FILE_BLOCK);
    expect_series(f, EVERYTHING, ERR_OK, false);
}

static void a_block_has_its_summary_and_sources(void **state)
{
    struct fixture *f = *state;
    (void)end_file(f, SERIES_FILE_BLOCK);
    assert_int_equal(f->summary.samples, 0);
    add_value(f, labels_of(f, 1), T0 + 9, 1);
    add_value(f, labels_of(f, 2), T0 + 5, 1);
    add_value(f, labels_of(f, 2), T0 + 5, 1);
    add_value(f, labels_of(f, 2), T0 + 7, 1);
    struct disk_file *file = end_file(f, SERIES_FILE_BLOCK);
    const struct series_block_summary expected = {f->files[1].size, T0 + 5, T0 + 9, 3, 2, 0};
    struct series_block_summary summary;
    assert_int_equal(series_block_read_summary(file, &summary, NULL), ERR_OK);
    assert_memory_equal(&summary, &expected, sizeof(summary));
    assert_int_equal(series_block_read_sources(file, &f->record, NULL), ERR_OK);
    assert_true(bytes_eq_str(buf_bytes(&f->record), "sources"));
    expect_series(f, EVERYTHING, ERR_OK, false);
}

static uint64_t bytes_examined(struct fixture *f, struct series_selection selection)
{
    struct progress progress = {0};
    selection.progress = &progress;
    expect_series(f, selection, ERR_OK, false);
    return progress.bytes;
}

static void a_long_counter_is_small_and_read_only_where_needed(void **state)
{
    struct fixture *f = *state;
    const struct bytes labels = labels_of(f, 0);
    const int64_t count = 50000;
    uint64_t cents = 0;
    for (int64_t i = 0; i < count; i++) {
        cents += rnd_below(&f->rnd, 16);
        add_value(f, labels, T0 + i * SECOND + (i % 50 == 0 ? 1000000 : 0),
                  i % 500 == 499 ? STALE : (double)cents / 100);
    }
    const struct disk_file *file = end_file(f, SERIES_FILE_BLOCK);
    assert_in_range(mem_disk_content(f->disk, file->name).len, 1, count);
    struct series_selection selection = {.from = T0 + 30000 * SECOND, .to = T0 + 30009 * SECOND};
    assert_in_range(bytes_examined(f, selection), 1, 20 * 1024);
    selection.to = INT64_MAX;
    selection.is_labels_only = true;
    assert_in_range(bytes_examined(f, selection), 1, 1024);
}

static void every_corrupt_byte_of_a_block_is_found(void **state)
{
    struct fixture *f = *state;
    for (unsigned i = 0; i < 60; i++) {
        add_random_sample(f, labels_of(f, i % 7), T0 + i * SECOND, i % 7);
    }
    struct disk_file *file = end_file(f, SERIES_FILE_BLOCK);
    const size_t size = mem_disk_content(f->disk, file->name).len;
    for (size_t at = 0; at < size; at++) {
        assert_true(mem_disk_flip(f->disk, file->name, at, at % 8));
        assert_int_equal(series_block_verify(file, NULL, NULL), ERR_CORRUPT);
        assert_true(mem_disk_flip(f->disk, file->name, at, at % 8));
    }
    assert_true(mem_disk_truncate(f->disk, file->name, size - 1));
    assert_int_equal(series_block_read_summary(file, &f->summary, NULL), ERR_CORRUPT);
}

static void a_cursor_names_the_file_that_it_cannot_read(void **state)
{
    struct fixture *f = *state;
    for (unsigned i = 0; i < 3; i++) {
        add_value(f, labels_of(f, 0), T0 + i, i);
        (void)end_file(f, SERIES_FILE_BLOCK);
    }
    struct disk_file *file = f->files[1].file;
    assert_true(mem_disk_flip(f->disk, file->name, 110, 0)); /* the first data page */
    struct series_reader *reader = open_reader(f, EVERYTHING, ERR_OK);
    struct series_cursor *cursor = start(reader);
    assert_int_equal(cursor->next_series(cursor, &(struct bytes){0}), ERR_OK);
    assert_int_equal(cursor->next_samples(cursor, &(struct sample_run){0}), ERR_CORRUPT);
    assert_ptr_equal(series_reader_failed_file(reader), file);
    assert_non_null(strstr(cursor->note.text, file->name));
    series_reader_free(reader);
}

static void a_corrupt_record_is_reported_and_costs_only_itself(void **state)
{
    struct fixture *f = *state;
    size_t damaged = 0;
    for (unsigned kind = 0; kind < 3; kind++) {
        for (unsigned i = 0; i < 4; i++) {
            const size_t start = f->segment.len;
            add_value(f, labels_of(f, kind), T0 + i, i);
            end_batch(f);
            if (i % 2 == 0) {
                f->segment.data[i == 0 ? start + 1 : f->segment.len - 2] ^= 1;
                f->model.len -= sizeof(struct model_sample);
                damaged += kind == SERIES_FILE_BLOCK ? f->segment.len - start : 0;
            }
        }
        (void)end_file(f, (enum series_file_kind)kind);
    }
    assert_int_equal(f->summary.damaged_bytes, damaged);
    expect_series(f, EVERYTHING, ERR_CORRUPT, false);
}

static void a_cached_segment_is_read_once_while_it_grows(void **state)
{
    struct fixture *f = *state;
    struct series_selection selection = {.to = INT64_MAX, .cache = segment_cache_new()};
    struct disk_file *file = end_file(f, SERIES_FILE_SEGMENT);
    for (unsigned i = 0; i < 40; i++) {
        const size_t start = f->segment.len;
        for (unsigned k = 0; k <= i % 5; k++) {
            add_value(f, labels_of(f, k * i % 7), T0 + i % 13, i);
        }
        end_batch(f);
        assert_int_equal(disk_write(file, start, bytes_from(buf_bytes(&f->segment), start), NULL),
                         ERR_OK);
        f->files[0].size = f->segment.len - 1; /* an incomplete record is left for later */
        series_reader_free(open_reader(f, selection, ERR_OK));
        f->files[0].size++;
        expect_series(f, selection, ERR_OK, false);
        assert_true(mem_disk_flip(f->disk, file->name, start, 0));
        assert_true(segment_cache_expire(selection.cache));
    }
    struct series_reader *reader = open_reader(f, selection, ERR_OK);
    assert_true(segment_cache_expire(selection.cache));
    assert_false(segment_cache_expire(selection.cache));
    struct bytes labels = {0};
    struct series_cursor *cursor = start(reader);
    assert_int_equal(cursor->next_series(cursor, &labels), ERR_OK);
    assert_true(bytes_eq(labels, labels_of(f, 0)));
    series_reader_free(reader);
    series_reader_free(open_reader(f, selection, ERR_CORRUPT));
    assert_false(segment_cache_expire(selection.cache));
    segment_cache_free(selection.cache);
}

static void a_segment_larger_than_one_table_is_read_whole(void **state)
{
    struct fixture *f = *state;
    for (unsigned i = 0; i < 40; i++) {
        add_histogram(f, labels_of(f, i % 3), T0 + i, BATCH_TEXT_MAX);
        end_batch(f);
    }
    (void)end_file(f, SERIES_FILE_SEGMENT);
    expect_series(f, EVERYTHING, ERR_OK, false);
}

enum {
    GROWING_RECORDS = 100
};

struct growing_segment {
    struct series_selection selection;
    struct series_file file; /* with records of equal size, each with another series */
};

/* Reads ever more of the segment, and finds exactly the series of the requested records. */
static void *query_growing_segment(void *context)
{
    const struct growing_segment *segment = context;
    for (uint64_t records = 1; records <= GROWING_RECORDS; records++) {
        struct series_file file = segment->file;
        file.size = file.size / GROWING_RECORDS * records;
        struct series_reader *reader = NULL;
        struct series_cursor *cursor = NULL;
        CHECK_OK(series_reader_new(&segment->selection, &reader, NULL));
        CHECK_OK(series_reader_add(reader, &file, NULL));
        CHECK_OK(series_reader_start(reader, &cursor, NULL));
        (void)segment_cache_expire(segment->selection.cache);
        for (uint64_t i = 0; i <= records; i++) {
            struct bytes labels = {0};
            CHECK_OK(cursor->next_series(cursor, &labels));
            CHECK((labels.len > 0) == (i < records));
        }
        series_reader_free(reader);
    }
    return NULL;
}

static void threads_share_the_segment_cache(void **state)
{
    struct fixture *f = *state;
    for (unsigned i = 0; i < GROWING_RECORDS; i++) {
        add_value(f, labels_of(f, 3000 + 12 * i), T0, i);
        end_batch(f);
    }
    (void)end_file(f, SERIES_FILE_SEGMENT);
    struct growing_segment segment = {{.to = INT64_MAX, .cache = segment_cache_new()}, f->files[0]};
    pthread_t threads[3];
    for (size_t i = 0; i < COUNT_OF(threads); i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, query_growing_segment, &segment), 0);
    }
    for (size_t i = 0; i < COUNT_OF(threads); i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    }
    /* In the second pass, the cache is certain to have more records than the reader wants. */
    (void)query_growing_segment(&segment);
    (void)query_growing_segment(&segment);
    segment_cache_free(segment.selection.cache);
}

static void a_newer_format_is_not_reported_as_corrupt(void **state)
{
    struct fixture *f = *state;
    struct disk_file *file = end_file(f, SERIES_FILE_BLOCK);
    uint8_t header[110];
    memcpy(header, mem_disk_content(f->disk, file->name).data, sizeof(header));
    put_u16(header + 8, 2);
    put_u32(header + 106, crc32c(0, header, 106));
    assert_true(mem_disk_overwrite(f->disk, file->name, 0, bytes_of(header, sizeof(header))));
    assert_int_equal(series_block_verify(file, NULL, NULL), ERR_MISMATCH);
    series_reader_free(open_reader(f, EVERYTHING, ERR_MISMATCH));
}

static void a_cancel_a_full_disk_and_a_bad_regex_are_errors(void **state)
{
    struct fixture *f = *state;
    add_value(f, labels_of(f, 0), T0, 1);
    (void)end_file(f, SERIES_FILE_BLOCK);
    struct progress progress = {0};
    progress_cancel(&progress);
    struct series_block_target to = {create_file(f, BYTES_LITERAL("")), .progress = &progress};
    assert_int_equal(write_merged(f, to), ERR_CANCELED);
    assert_int_equal(series_block_verify(f->files[0].file, &progress, NULL), ERR_CANCELED);
    to.progress = NULL;
    mem_disk_space(f->disk, mem_disk_used(f->disk) + 10);
    assert_int_equal(write_merged(f, to), ERR_NO_SPACE);
    disk_close(to.file);
    const struct ql_matcher matcher = {LABEL_METRIC, QL_RE, BYTES_LITERAL("("), false, NULL};
    struct series_reader *reader = NULL;
    assert_int_equal(
        series_reader_new(&(struct series_selection){.matchers = &matcher}, &reader, NULL),
        ERR_BAD_INPUT);
}

/* Tests the limit SERIES_PART_SAMPLES_BYTES_MAX. */
static void too_many_samples_in_parts_are_an_error(void **state)
{
    struct fixture *f = *state;
    uint8_t *text = arena_alloc(&f->arena, BATCH_TEXT_MAX);
    for (size_t at = 0; at < BATCH_TEXT_MAX; at += 8) {
        put_u64(text + at, at == 0 ? 1 : rnd_u64(&f->rnd));
    }
    for (int64_t i = 0; i < 96; i++) { /* 24 MiB that do not compress */
        add_line(f, labels_of(f, 0), T0 + i, bytes_of(text, BATCH_TEXT_MAX));
        end_batch(f);
    }
    (void)end_file(f, SERIES_FILE_PART);
    struct series_reader *reader = open_reader(f, EVERYTHING, ERR_OK);
    for (unsigned mib = 2 * 24; mib < 256 + 24; mib += 24) {
        assert_int_equal(series_reader_add(reader, &f->files[0], NULL),
                         mib < 256 ? ERR_OK : ERR_TOO_LARGE);
        assert_in_range(series_reader_memory(reader) >> 20, mib - 1, mib + 2);
    }
    series_reader_free(reader);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(files_of_all_kinds_and_their_merge_agree_with_the_model),
        CASE(the_larger_sample_wins_a_timestamp),
        CASE(more_series_than_a_section_holds_are_found),
        CASE(the_largest_labels_samples_and_times_are_kept),
        CASE(a_block_has_its_summary_and_sources),
        CASE(a_long_counter_is_small_and_read_only_where_needed),
        CASE(every_corrupt_byte_of_a_block_is_found),
        CASE(a_cursor_names_the_file_that_it_cannot_read),
        CASE(a_corrupt_record_is_reported_and_costs_only_itself),
        CASE(a_cached_segment_is_read_once_while_it_grows),
        CASE(a_segment_larger_than_one_table_is_read_whole),
        CASE(threads_share_the_segment_cache),
        CASE(a_newer_format_is_not_reported_as_corrupt),
        CASE(a_cancel_a_full_disk_and_a_bad_regex_are_errors),
        CASE(too_many_samples_in_parts_are_an_error),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
