/* The limits on active series: per job, per sender, and when a series stops counting. */
#include "ingest/ingest_series.h"
#include "test.h"

/* Tests the limits INGEST_SERIES_OF_JOB_MAX and INGEST_SERIES_MAX. They are scaled down. */
enum {
    OF_JOB_MAX = 250000,
    TOTAL_MAX = 1000000
};

_Static_assert(INGEST_SERIES_OF_JOB_MAX >= 2000000 &&
                   INGEST_SERIES_MAX / 2 > INGEST_SERIES_OF_JOB_MAX,
               "a job with a million series can be replaced, and leaves capacity for others");

static struct ingest_series_limiter series = {
    .seed = {1, 2}, .of_job_max = OF_JOB_MAX, .total_max = TOTAL_MAX};
static struct err_note why;

static enum err admit(uint64_t sender, const char *job, uint32_t number, clk_ms now_ms)
{
    uint8_t scratch[64];
    struct buf labels = {scratch, 0, sizeof(scratch), sizeof(scratch)};
    struct label list[] = {{LABEL_METRIC, BYTES_LITERAL("m")},
                           {BYTES_LITERAL("job"), bytes_of_str(job)},
                           {BYTES_LITERAL("user"), bytes_of(&number, sizeof(number))}};
    assert_int_equal(labels_encode(list, COUNT_OF(list), &labels), ERR_OK);
    return ingest_series_admit(&series, sender, buf_bytes(&labels), now_ms, &why);
}

/* Sends new series until one is rejected, and returns how many were accepted. */
static uint32_t flood(uint64_t sender, const char *job, clk_ms now_ms)
{
    uint32_t count = 0;
    while (count <= TOTAL_MAX && admit(sender, job, count, now_ms) == ERR_OK) {
        count++;
    }
    return count;
}

static int end(void **state)
{
    (void)state;
    ingest_series_done(&series);
    return 0;
}

/* Series whose short hashes collide count as one, hence the ranges. */
static void a_flood_stops_only_its_own_new_series(void **state)
{
    (void)state;
    assert_in_range(flood(1, "a", 0), OF_JOB_MAX, OF_JOB_MAX + 100);
    assert_non_null(strstr(why.text, "m{job=\"a\"} exceeds the limit of 250000 active series"));
    assert_int_equal(admit(1, "a", 7, 0), ERR_OK);
    assert_in_range(flood(1, "b", 0), OF_JOB_MAX, OF_JOB_MAX + 100);
    assert_int_equal(flood(1, "c", 0), 0);
    assert_non_null(strstr(why.text, "500000 active series for this sender"));
    assert_int_equal(admit(2, "a", 0, 0), ERR_OK);
}

static void a_series_without_samples_stops_counting(void **state)
{
    (void)state;
    const clk_ms period = INGEST_SERIES_PERIOD_MS;
    const uint32_t next = flood(1, "a", 0);
    assert_int_equal(admit(1, "a", next, period), ERR_FULL);
    assert_int_equal(admit(1, "a", 7, period), ERR_OK);
    assert_int_equal(admit(1, "a", next, 2 * period), ERR_OK);
    assert_int_equal(series.used, 2);
    assert_int_equal(admit(1, "a", next, 4 * period), ERR_OK);
    assert_int_equal(series.used, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_flood_stops_only_its_own_new_series, end),
        cmocka_unit_test_teardown(a_series_without_samples_stops_counting, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
