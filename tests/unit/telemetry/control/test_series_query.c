/* Tests control/series_query on simulated members in one thread. However the samples are spread
 * over members, files and copies, the result must be that of one member that has each sample
 * once. */
#include "lines/sample.h"
#include "mem_disk.h"
#include "part/part.h"
#include "rnd/rnd.h"
#include "segment/segment.h"
#include "series_query/series_query.h"
#include "series_query/series_query_stream.h"
#include "test.h"

#include <stdio.h>

#define SECOND INT64_C(1000000000)
#define T0     (1700000000 * SECOND)

enum {
    MEMBERS = 4, /* the last is the reference, which is not in the cluster */
    CLUSTER = 3,
    OWN_FILES = 2,
    FILES = 2 * OWN_FILES, /* its own, and copies of the previous member's */
    SERIES = 12,
    SAMPLES = 20,
    BUFFER_MAX = 1 << 24
};

struct member {
    struct world *world;
    struct series_query_node node;
    struct metric_files files;
    struct metric_file list[FILES];
    unsigned unreadable; /* a bit for each file */
    unsigned opened;
    bool ends_at_t0; /* its copies are listed only for a time range that begins by T0 */
    struct series_session *session;
    struct progress progress;
    struct buf request;
    struct buf response;
};

struct world {
    struct series_query_links links;
    struct mem_disk *disk;
    struct rnd rnd;
    struct member members[MEMBERS];
    struct buf segments[MEMBERS][OWN_FILES];
    size_t first;   /* the member that coordinates */
    bool has_parts; /* the files are parts instead of segments */
    unsigned parts_opened;
    unsigned responses;
    unsigned fault_at; /* the number of the response before which `fault` is called */
    void (*fault)(struct world *w);
    size_t lost; /* a member that does not respond, or MEMBERS */
    struct series_query_result result;
    struct err_note note;
    struct buf shown;
};

static void add_sample(struct world *w, size_t member, unsigned series, int64_t step)
{
    char id[16];
    uint8_t text[SAMPLE_BYTES];
    (void)snprintf(id, sizeof(id), "%u", series);
    struct label list[] = {{LABEL_METRIC, bytes_of_str(series < SERIES ? "m" : "late")},
                           {BYTES_LITERAL("id"), bytes_of_str(id)},
                           {BYTES_LITERAL("odd"), bytes_of_str(series % 2 == 0 ? "no" : "yes")}};
    struct buf labels = {.max = BUFFER_MAX};
    struct buf record = {.max = BUFFER_MAX};
    assert_int_equal(labels_encode(list, COUNT_OF(list), &labels), ERR_OK);
    struct writer to = writer_of(&record);
    (void)writer_take(&to, SEGMENT_HEAD_BYTES);
    write_blob(&to, buf_bytes(&labels));
    write_u32(&to, 8 + 1 + SAMPLE_BYTES + 1);
    write_u64(&to, (uint64_t)(T0 + step * 15 * SECOND));
    write_blob(&to, sample_encode((double)(step * (series + 1)), text));
    write_u8(&to, 0);
    segment_record_finish(record.data, record.len, (struct bytes){0});
    struct buf *segment = &w->segments[member][rnd_below(&w->rnd, OWN_FILES)];
    assert_int_equal(buf_append(segment, buf_bytes(&record)), ERR_OK);
    buf_done(&labels);
    buf_done(&record);
}

static void replace_with_part(struct world *w, struct series_file *file)
{
    char name[16];
    struct disk_file *part = NULL;
    struct part_summary summary;
    (void)snprintf(name, sizeof(name), "part%u", w->parts_opened++);
    assert_int_equal(disk_create(mem_disk_base(w->disk), name, &part, NULL), ERR_OK);
    assert_int_equal(part_seal(file->file, file->size, part, NULL, &summary, NULL), ERR_OK);
    disk_close(file->file);
    *file = (struct series_file){.file = part, .kind = SERIES_FILE_PART};
}

/* Like a segment that is sealed after it was listed, the file has all that was added so far. */
static enum err open_file(void *self, const struct metric_file *file, struct series_file *ret_file,
                          struct err_note *note)
{
    struct member *member = self;
    struct world *w = member->world;
    const unsigned index = (unsigned)file->unit.number +
                           (file->unit.origin == member->files.storage_id ? 0 : OWN_FILES);
    if ((member->unreadable >> index & 1) != 0) {
        return ERR_NOT_FOUND;
    }
    member->opened |= 1U << index;
    char name[16];
    (void)snprintf(name, sizeof(name), "file%u",
                   (unsigned)member->files.storage_id * FILES + index);
    const struct bytes content = buf_bytes(&w->segments[file->unit.origin][file->unit.number]);
    mem_disk_put(w->disk, name, content);
    *ret_file = (struct series_file){.kind = SERIES_FILE_SEGMENT, .size = content.len};
    TRY(disk_open(mem_disk_base(w->disk), name, &ret_file->file, note));
    if (w->has_parts) {
        replace_with_part(w, ret_file);
    }
    return ERR_OK;
}

static struct member *member_at(struct world *w, size_t number)
{
    return &w->members[w->first == CLUSTER ? CLUSTER : (w->first + number) % CLUSTER];
}

static void send_request(struct series_query_links *links, size_t number, struct bytes request)
{
    struct member *member = member_at(CONTAINER_OF(links, struct world, links), number);
    assert_int_equal(member->request.len, 0);
    assert_int_equal(buf_append(&member->request, request), ERR_OK);
}

static enum err receive_response(struct series_query_links *links, size_t number,
                                 struct bytes *ret_response)
{
    struct world *w = CONTAINER_OF(links, struct world, links);
    struct member *member = member_at(w, number);
    assert_true(member->request.len > 0);
    if (++w->responses == w->fault_at) {
        w->fault(w);
    }
    if ((size_t)(member - w->members) == w->lost) {
        return ERR_CLOSED;
    }
    buf_recycle(&member->response, 0);
    if (member->session == NULL) {
        int64_t from = 0;
        int64_t to = 0;
        assert_true(series_session_read_range(buf_bytes(&member->request), &from, &to));
        if (member->ends_at_t0) {
            member->files.count = from <= T0 ? FILES : OWN_FILES;
        }
        member->session = series_session_new(&member->files, &member->node, &member->response);
    } else {
        (void)series_session_respond(member->session, buf_bytes(&member->request),
                                     &member->progress, &member->response);
    }
    buf_clear(&member->request);
    *ret_response = buf_bytes(&member->response);
    return ERR_OK;
}

static void init_member(struct world *w, size_t number)
{
    struct member *member = &w->members[number];
    member->world = w;
    member->node = (struct series_query_node){
        .self = member, .open = open_file, .piece_bytes = 60, .memory_max = BUFFER_MAX};
    member->files = (struct metric_files){.list = member->list,
                                          .count = number < CLUSTER ? FILES : OWN_FILES,
                                          .storage_id = number,
                                          .is_whole = true};
    member->request.max = member->response.max = BUFFER_MAX;
    for (size_t i = 0; i < FILES; i++) {
        member->list[i].unit = (struct logstore_file_info){
            .origin = i < OWN_FILES ? number : (number + CLUSTER - 1) % CLUSTER,
            .number = i % OWN_FILES,
            .newest = INT64_MAX,
            .is_sealed = true};
        w->segments[number][i % OWN_FILES].max = BUFFER_MAX;
    }
}

/* Half of the series stay on one member. The others are spread, and some samples are resent. */
static int set_up(void **state)
{
    struct world *w = *state = mem_alloc(sizeof(*w));
    w->links = (struct series_query_links){.send = send_request, .receive = receive_response};
    w->disk = mem_disk_new(1);
    w->lost = MEMBERS;
    w->shown.max = BUFFER_MAX;
    rnd_init(&w->rnd, 1);
    for (size_t i = 0; i < MEMBERS; i++) {
        init_member(w, i);
    }
    for (unsigned series = 0; series < SERIES; series++) {
        for (int64_t step = 0; step < SAMPLES; step++) {
            add_sample(w, CLUSTER, series, step);
            for (uint64_t sends = 1 + rnd_below(&w->rnd, 2); sends > 0; sends--) {
                const size_t member =
                    series < SERIES / 2 ? series % CLUSTER : rnd_below(&w->rnd, CLUSTER);
                add_sample(w, member, series, step);
            }
        }
    }
    return 0;
}

static int tear_down(void **state)
{
    struct world *w = *state;
    for (size_t i = 0; i < MEMBERS; i++) {
        assert_int_equal(w->members[i].node.memory_used, 0);
        buf_done(&w->members[i].request);
        buf_done(&w->members[i].response);
        for (size_t k = 0; k < OWN_FILES; k++) {
            buf_done(&w->segments[i][k]);
        }
    }
    buf_done(&w->shown);
    mem_disk_free(w->disk);
    mem_free(w);
    return 0;
}

static void show_result(struct world *w)
{
    const struct series_query_result *result = &w->result;
    buf_clear(&w->shown);
    for (size_t i = 0; i < result->series.count; i++) {
        const struct metric_eval_series *series = &result->series.series[i];
        CHECK_OK(labels_print(series->labels, &w->shown));
        for (size_t k = 0; k < series->count; k++) {
            CHECK_OK(buf_printf(&w->shown, " %.9g", series->points[k].value));
        }
    }
    for (size_t i = 0; i < result->entry_count; i++) {
        CHECK_OK(buf_append(&w->shown, result->entries[i].text));
        CHECK_OK(buf_printf(&w->shown, "@%lld ", (long long)result->entries[i].newest));
    }
    CHECK_OK(buf_append(&w->shown, bytes_of("", 1)));
}

static enum err run(struct world *w, size_t first, const struct series_query_request *request)
{
    struct series_query *query = series_query_new(request, &w->members[first].node);
    struct progress progress = {0};
    int64_t span = 0;
    enum err err = ERR_INCOMPLETE;
    w->first = first;
    w->links.member_count = first == CLUSTER ? 1 : CLUSTER;
    w->responses = 0;
    while (err == ERR_INCOMPLETE) {
        err = series_query_prepare(query, &span, &w->note);
        if (err == ERR_OK) {
            err = series_query_run(query, &w->links, &progress, &w->result, &w->note);
        }
        for (struct member *member = w->members; member < w->members + MEMBERS; member++) {
            series_session_free(member->session);
            member->session = NULL;
            buf_clear(&member->request);
        }
    }
    if (err == ERR_OK) {
        show_result(w);
    }
    series_query_free(query);
    return err;
}

static struct series_query_request request_for(enum series_query_kind kind, const char *text)
{
    return (struct series_query_request){
        .kind = kind,
        .grid = {T0 + 60 * SECOND, T0 + 300 * SECOND, 120 * SECOND},
        .texts = {bytes_of_str(text)},
        .text_count = 1};
}

static void assert_complete(struct world *w, size_t first, struct series_query_request request)
{
    const unsigned fault_at = w->fault_at;
    w->fault_at = 0;
    assert_int_equal(run(w, CLUSTER, &request), ERR_OK);
    char *expected = mem_strdup((const char *)w->shown.data);
    w->fault_at = fault_at;
    assert_true(expected[0] != '\0');
    assert_int_equal(run(w, first, &request), ERR_OK);
    assert_string_equal((const char *)w->shown.data, expected);
    mem_free(expected);
}

#define TOTAL request_for(SERIES_QUERY_PROMQL, "sum(count_over_time(m[5m])) + sum(increase(m[1m]))")

static void every_member_counts_each_sample_once(void **state)
{
    static const char *const queries[] = {"m",
                                          "sum by (odd) (rate(m[1m]))",
                                          "count(m) + avg(m offset 1m)",
                                          "quantile(0.5, sum_over_time(m[2m]))",
                                          "topk(2, m) / on (id) m{id=~\"10|11\"}",
                                          "max_over_time(sum(m)[2m:30s])",
                                          "absent(none)"};
    struct world *w = *state;
    for (size_t first = 0; first < CLUSTER; first++) {
        for (size_t i = 0; i < COUNT_OF(queries); i++) {
            assert_complete(w, first, request_for(SERIES_QUERY_PROMQL, queries[i]));
        }
        assert_int_equal(w->members[first].opened >> OWN_FILES, 0);
    }
}

static void listings_are_complete_up_to_their_limit(void **state)
{
    struct world *w = *state;
    for (enum series_query_kind kind = SERIES_QUERY_SERIES; kind < SERIES_QUERY_KINDS; kind++) {
        struct series_query_request request = request_for(kind, "m{odd=\"yes\"}");
        assert_complete(w, 0, request);
        assert_int_equal(w->result.entry_count, kind == SERIES_QUERY_LABELS ? 3 : SERIES / 2);
        request.label = BYTES_LITERAL("id");
        request.text_count = 0;
        request.limit = 4;
        assert_complete(w, 1, request);
        assert_int_equal(w->result.entry_count, 5);
    }
}

static void series_on_one_member_send_no_samples(void **state)
{
    struct world *w = *state;
    assert_complete(w, 0, request_for(SERIES_QUERY_PROMQL, "sum(rate(m{id=~\"1|2\"}[5m]))"));
    const unsigned exclusive = w->responses;
    assert_complete(w, 0, request_for(SERIES_QUERY_PROMQL, "sum(rate(m{id=~\"7|8\"}[5m]))"));
    assert_true(exclusive <= 3 + 2 + 2 * 2 && exclusive < w->responses);
}

static void lose_member(struct world *w)
{
    w->lost = 1;
}

static void copies_replace_a_member_that_is_lost_at_any_moment(void **state)
{
    struct world *w = *state;
    w->fault = lose_member;
    for (w->fault_at = 1; w->fault_at == 1 || w->lost == 1; w->fault_at++) {
        w->lost = MEMBERS;
        assert_complete(w, 0, TOTAL);
        assert_true(w->fault_at > 10 || w->result.failures[1] == ERR_CLOSED);
    }
}

static void copies_replace_the_files_of_a_member_that_is_not_whole(void **state)
{
    struct world *w = *state;
    w->members[1].files.is_whole = false;
    w->members[1].files.list++;
    w->members[1].files.count--;
    assert_complete(w, 0, TOTAL);
}

static void an_unreadable_file_is_replaced_or_fails_the_query(void **state)
{
    struct world *w = *state;
    const struct series_query_request request = TOTAL;
    for (size_t first = 0; first < CLUSTER; first++) {
        w->members[0].unreadable = 1;
        w->members[1].unreadable = 0;
        assert_complete(w, first, request);
        w->members[1].unreadable = 1 << OWN_FILES;
        assert_int_equal(run(w, first, &request), ERR_CORRUPT);
        assert_non_null(strstr(w->note.text, "no reachable node has an intact replica"));
    }
}

static void a_copy_outside_the_time_range_replaces_a_corrupt_file(void **state)
{
    struct world *w = *state;
    w->members[0].unreadable = 1;
    w->members[1].ends_at_t0 = true;
    assert_complete(w, 0, request_for(SERIES_QUERY_PROMQL, "sum(count_over_time(m[30s]))"));
}

static void start_series_everywhere(struct world *w)
{
    for (size_t member = 0; member < CLUSTER; member++) {
        add_sample(w, member, SERIES + w->fault_at, 1);
    }
}

static void a_series_that_starts_during_a_query_counts_at_most_once(void **state)
{
    struct world *w = *state;
    w->fault = start_series_everywhere;
    for (w->fault_at = 1; w->fault_at < 16; w->fault_at++) {
        const struct series_query_request request = request_for(
            SERIES_QUERY_PROMQL, "count(count by (id) ({id=~\".+\"}) > 1) or vector(0)");
        assert_int_equal(run(w, 0, &request), ERR_OK);
        assert_string_equal((const char *)w->shown.data, "{} 0 0 0");
    }
}

static void a_part_is_open_only_while_a_selector_reads_it(void **state)
{
    struct world *w = *state;
    const struct series_query_request request = TOTAL;
    w->has_parts = true;
    assert_int_equal(run(w, CLUSTER, &request), ERR_OK);
    assert_int_equal(w->parts_opened, 2 * OWN_FILES);
    assert_complete(w, 0, request);
}

static void a_lack_of_memory_is_an_error(void **state)
{
    struct world *w = *state;
    struct series_query_request request = request_for(SERIES_QUERY_PROMQL, "m");
    request.grid.step = SECOND / 10;
    for (struct member *member = w->members; member < w->members + CLUSTER; member++) {
        member->node.memory_max = 1024 * 1024;
        member->node.memory_used = member->node.memory_max;
        assert_int_equal(run(w, 0, &request), ERR_FULL);
        member->node.memory_used = 0;
        member->node.memory_max = 32 * 1024;
        assert_int_equal(run(w, 0, &request), ERR_TOO_LARGE);
        member->node.memory_max = BUFFER_MAX;
    }
}

/* ---- streams --------------------------------------------------------------------------------- */

struct one_series {
    struct series_cursor cursor;
    struct sample_run run;
    unsigned calls;
    struct series_stream_writer writer;
    struct buf piece;
};

static enum err one_next_series(struct series_cursor *cursor, struct bytes *ret_labels)
{
    struct one_series *self = CONTAINER_OF(cursor, struct one_series, cursor);
    *ret_labels = self->calls++ == 0 ? BYTES_LITERAL("\1a\1b") : BYTES_LITERAL("");
    return ERR_OK;
}

static enum err one_next_samples(struct series_cursor *cursor, struct sample_run *ret_run)
{
    struct one_series *self = CONTAINER_OF(cursor, struct one_series, cursor);
    *ret_run = self->calls++ == 1 ? self->run : (struct sample_run){0};
    return ERR_OK;
}

static enum err fetch(void *context, struct bytes *ret_piece, bool *ret_is_last,
                      struct err_note *note)
{
    (void)note;
    struct one_series *self = context;
    buf_clear(&self->piece);
    TRY(series_stream_write(&self->writer, 30, &self->piece, ret_is_last));
    *ret_piece = buf_bytes(&self->piece);
    return ERR_OK;
}

static void a_stream_keeps_every_bit_of_its_samples(void **state)
{
    (void)state;
    const int64_t times[] = {0, 1, T0, T0 + 7, T0 + 8, T0 + SECOND, INT64_MAX};
    const double values[] = {-0.0, 1e-300, sample_from_bits(SAMPLE_STALE_BITS), 0, 0.1, 0.1, -5};
    const struct bytes histograms[COUNT_OF(times)] = {[3] = BYTES_LITERAL("\1histogram")};
    struct one_series source = {
        .cursor = {.next_series = one_next_series, .next_samples = one_next_samples},
        .run = {times, values, histograms, COUNT_OF(times)},
        .writer = {.from = &source.cursor},
        .piece = {.max = BUFFER_MAX}};
    struct series_cursor *cursor = series_stream_reader_new(fetch, &source);
    struct bytes labels;
    assert_int_equal(cursor->next_series(cursor, &labels), ERR_OK);
    for (size_t at = 0; at < COUNT_OF(times);) {
        struct sample_run run;
        assert_int_equal(cursor->next_samples(cursor, &run), ERR_OK);
        assert_true(run.count > 0);
        assert_memory_equal(run.times, &times[at], run.count * sizeof(*times));
        assert_memory_equal(run.values, &values[at], run.count * sizeof(*values));
        for (size_t i = 0; i < run.count; i++, at++) {
            assert_int_equal(run.histograms != NULL ? run.histograms[i].len : 0,
                             histograms[at].len);
        }
    }
    assert_int_equal(cursor->next_series(cursor, &labels), ERR_OK);
    assert_int_equal(labels.len, 0);
    series_stream_reader_free(cursor);
    buf_done(&source.piece);
}

int main(void)
{
#define WITH_WORLD(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        WITH_WORLD(every_member_counts_each_sample_once),
        WITH_WORLD(listings_are_complete_up_to_their_limit),
        WITH_WORLD(series_on_one_member_send_no_samples),
        WITH_WORLD(copies_replace_a_member_that_is_lost_at_any_moment),
        WITH_WORLD(copies_replace_the_files_of_a_member_that_is_not_whole),
        WITH_WORLD(an_unreadable_file_is_replaced_or_fails_the_query),
        WITH_WORLD(a_copy_outside_the_time_range_replaces_a_corrupt_file),
        WITH_WORLD(a_series_that_starts_during_a_query_counts_at_most_once),
        WITH_WORLD(a_part_is_open_only_while_a_selector_reads_it),
        WITH_WORLD(a_lack_of_memory_is_an_error),
        cmocka_unit_test(a_stream_keeps_every_bit_of_its_samples),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
