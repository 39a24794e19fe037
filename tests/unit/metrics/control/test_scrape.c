/* Tests the decisions of the scraper: which redirects it follows, and which series get a marker. */
#include "lines/sample.h"
#include "promtext/promtext.h"
#include "scrape/scrape_redirect.h"
#include "scrape/scrape_series.h"
#include "test.h"

#include <stdio.h>

static void redirects_stay_on_the_host_and_keep_tls(void **state)
{
    (void)state;
    /* The URL, the location, and the new URL or a part of the reason for the rejection. */
    static const char *const rows[][3] = {
        {"http://a:1/m/n?q=/", "/x#y", "http://a:1/x"},
        {"http://a:1/m/n?q=/", "x?u=http://b", "http://a:1/m/x?u=http://b"},
        {"http://a:1/m/n?q=/", "?r", "http://a:1/m/n?r"},
        {"http://a:1/m", "//A:2/x", "http://A:2/x"},
        {"http://[::1]:1/m", "https://[::1]/x", "https://[::1]/x"},
        {"http://a:1", "x", "http://a:1/x"},
        {"http://a:1/m", "//b:1/m", "another host"},
        {"https://a/m", "http://a/m", "from HTTPS to HTTP"},
        {"http://a/m", "http://user:word@a/m", "without credentials"},
        {"http://a/m", "ftp://a/m", "HTTP or HTTPS"},
        {"http://a/m", "", "HTTP or HTTPS"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        char url[URL_FETCH_URL_MAX + 1];
        struct err_note note = {""};
        (void)snprintf(url, sizeof(url), "%s", rows[i][0]);
        if (scrape_resolve_redirect(url, bytes_of_str(rows[i][1]), &note) == ERR_OK) {
            assert_string_equal(url, rows[i][2]);
        } else if (strstr(note.text, rows[i][2]) == NULL) {
            fail_msg("%s gives %s", rows[i][1], note.text);
        }
    }
}

/* ---- markers --------------------------------------------------------------------------------- */

enum {
    SELF = 1,
    OTHER = 2,
    NOBODY = 0
};

static struct scrape_series_tracker all = {.seed = {1, 2}};
static char stored[256];

static void describe_stored_samples(const struct buf *batch)
{
    struct bytes rest = buf_bytes(batch);
    size_t at = 0;
    stored[0] = '\0';
    for (struct bytes labels, lines; batch_next_stream(&rest, &labels, &lines);) {
        for (struct log_entry line; batch_next_line(&lines, &line);) {
            double value = 0;
            assert_true(sample_decode(line.text, &value));
            at += (size_t)snprintf(stored + at, sizeof(stored) - at, "%s%.*s ",
                                   sample_is_staleness_marker(value) ? "-" : "",
                                   BYTES_PRINT(labels_get(labels, LABEL_METRIC)));
        }
    }
}

/* Runs a round with one target, or none if `scraper_node` is NOBODY. `page` is NULL if no scrape is
 * stored. Returns the names of the stored samples, with "-" before each marker. */
static const char *run_round(raft_node_id scraper_node, const char *page)
{
    const struct scrape_target target = {BYTES_LITERAL("j"), BYTES_LITERAL("i"),
                                         .scraper_node = scraper_node};
    const struct label labels[] = {{SCRAPE_LABEL_JOB, target.job},
                                   {SCRAPE_LABEL_INSTANCE, target.instance}};
    const int64_t time = all.round_time + (int64_t)CLK_S(15);
    struct buf batches[2];
    struct batch_writer writers[2];
    for (size_t i = 0; i < 2; i++) {
        buf_init(&batches[i], BATCH_BYTES_MAX);
        batch_writer_init(&writers[i], &batches[i]);
        writers[i].has_binary_samples = true;
    }
    scrape_series_begin_round(&all, time);
    if (scraper_node != NOBODY) {
        scrape_series_register_target(&all, &target, SELF);
    }
    scrape_series_mark_unlisted_targets(&all,
                                        &(struct controller_live_nodes){SELF, 2, {SELF, OTHER}});
    if (page != NULL) {
        assert_int_equal(promtext_read(bytes_of_str(page),
                                       &(struct promtext_target){labels, 2, time}, &writers[0],
                                       NULL),
                         ERR_OK);
        scrape_series_copy_new_samples(&all, &target, buf_bytes(&batches[0]), time, &writers[1]);
    }
    scrape_series_mark_stale(&all, &writers[1]);
    describe_stored_samples(&batches[1]);
    buf_done(&batches[0]);
    buf_done(&batches[1]);
    return stored;
}

/* Runs a lookup that finds the series "old", or that fails. Returns the number of selectors. */
static size_t run_series_lookup(bool succeeds)
{
    uint8_t scratch[64];
    struct buf key = {scratch, 0, sizeof(scratch), sizeof(scratch)};
    struct label labels[] = {{LABEL_METRIC, BYTES_LITERAL("old")},
                             {SCRAPE_LABEL_JOB, BYTES_LITERAL("j")},
                             {SCRAPE_LABEL_INSTANCE, BYTES_LITERAL("i")}};
    assert_int_equal(labels_encode(labels, COUNT_OF(labels), &key), ERR_OK);
    struct bytes selectors[SEARCH_SELECTORS_MAX];
    struct buf texts;
    buf_init(&texts, 1024);
    const size_t count = scrape_series_begin_stored_lookup(&all, &texts, selectors);
    const struct search_stream_totals tally = {.key = buf_bytes(&key),
                                               .newest = all.round_time - 1};
    const struct search_result result = {.tallies = &tally, .tally_count = count};
    scrape_series_end_stored_lookup(&all, succeeds ? &result : NULL);
    buf_done(&texts);
    return count;
}

static int reset_series_tracker(void **state)
{
    (void)state;
    scrape_series_done(&all);
    all = (struct scrape_series_tracker){.seed = {1, 2}};
    return 0;
}

static void a_series_gets_one_stale_marker_when_it_ends(void **state)
{
    (void)state;
    assert_string_equal(run_round(SELF, "a 1\nb 1\na 2\ntimed 1 5"), "a b timed ");
    assert_string_equal(run_round(SELF, "a 1\ntimed 1 5"), "a -b ");
    assert_string_equal(run_round(SELF, NULL), "");
    assert_string_equal(run_round(SELF, "a 1\ntimed 1 4\ntimed 1 6"), "a timed ");
    assert_string_equal(run_round(NOBODY, NULL), "-a ");
    assert_string_equal(run_round(NOBODY, NULL), "");
}

static void a_target_that_moves_keeps_its_series(void **state)
{
    (void)state;
    assert_string_equal(run_round(SELF, "a 1"), "a ");
    assert_int_equal(run_series_lookup(true), 1);
    assert_string_equal(run_round(SELF, "a 1"), "a -old ");
    assert_int_equal(run_series_lookup(true), 0);
    assert_string_equal(run_round(OTHER, NULL), "");
    assert_string_equal(run_round(SELF, "b 1"), "b ");
    assert_int_equal(run_series_lookup(true), 1);
}

static void the_target_of_another_node_is_ended_after_a_lookup(void **state)
{
    (void)state;
    assert_string_equal(run_round(OTHER, NULL), "");
    assert_int_equal(run_series_lookup(true), 0);
    assert_string_equal(run_round(NOBODY, NULL), "");
    assert_int_equal(run_series_lookup(false), 1);
    assert_int_equal(run_series_lookup(true), 1);
    assert_string_equal(run_round(NOBODY, NULL), "-old ");
    assert_int_equal(all.bytes, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(redirects_stay_on_the_host_and_keep_tls),
        cmocka_unit_test_teardown(a_series_gets_one_stale_marker_when_it_ends,
                                  reset_series_tracker),
        cmocka_unit_test_teardown(a_target_that_moves_keeps_its_series, reset_series_tracker),
        cmocka_unit_test_teardown(the_target_of_another_node_is_ended_after_a_lookup,
                                  reset_series_tracker),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
