/* Tests the validation, encoding and decoding of native histograms. */
#include "mem/mem.h"
#include "native_histogram/native_histogram.h"
#include "test.h"

#include <math.h>

static bool is_same(double a, double b)
{
    return a <= b && a >= b;
}

struct codec {
    struct buf text;
    struct buf storage;
};

static struct native_histogram round_trip(struct codec *codec, const struct native_histogram *from)
{
    buf_init(&codec->text, NATIVE_HISTOGRAM_BYTES_MAX);
    buf_init(&codec->storage, NATIVE_HISTOGRAM_STORAGE_MAX);
    assert_int_equal(native_histogram_validate(from, NULL), ERR_OK);
    assert_int_equal(native_histogram_encode(from, &codec->text), ERR_OK);
    const struct bytes text = buf_bytes(&codec->text);
    struct native_histogram to;
    for (size_t len = 0; len < text.len && len < 100; len++) {
        assert_int_equal(native_histogram_decode(bytes_of(text.data, len), &codec->storage, &to),
                         ERR_BAD_INPUT);
    }
    assert_int_equal(native_histogram_decode(text, &codec->storage, &to), ERR_OK);
    return to;
}

static void codec_done(struct codec *codec)
{
    buf_done(&codec->text);
    buf_done(&codec->storage);
}

static void a_histogram_keeps_everything_but_its_empty_buckets(void **state)
{
    (void)state;
    struct native_bucket positive[] = {{-3, 2}, {0, 0}, {INT32_MAX, 0.5}};
    struct native_bucket negative[] = {{INT32_MIN, 1e300}};
    struct codec codec;
    const struct native_histogram got =
        round_trip(&codec, &(struct native_histogram){.schema = -4,
                                                      .reset_hint = NATIVE_HISTOGRAM_GAUGE,
                                                      .count = 7,
                                                      .sum = -1.5,
                                                      .zero_threshold = 0.25,
                                                      .zero_count = 3,
                                                      .positive = {positive, 3},
                                                      .negative = {negative, 1}});
    assert_true(got.schema == -4 && got.reset_hint == NATIVE_HISTOGRAM_GAUGE);
    assert_true(is_same(got.count, 7) && is_same(got.sum, -1.5));
    assert_true(is_same(got.zero_threshold, 0.25) && is_same(got.zero_count, 3));
    assert_true(got.positive.count == 2 && got.negative.count == 1);
    assert_true(got.positive.list[0].index == -3 && is_same(got.positive.list[0].count, 2));
    assert_true(got.positive.list[1].index == INT32_MAX &&
                is_same(got.positive.list[1].count, 0.5));
    assert_true(got.negative.list[0].index == INT32_MIN &&
                is_same(got.negative.list[0].count, 1e300));
    codec_done(&codec);
}

static void buckets_of_a_finer_schema_are_merged(void **state)
{
    (void)state;
    struct native_bucket positive[] = {{-4, 1}, {-3, 2}, {0, 4}, {1, 8}, {4, 16}, {5, 32}};
    struct codec codec;
    const struct native_histogram got =
        round_trip(&codec, &(struct native_histogram){.schema = 10, .positive = {positive, 6}});
    const double counts[] = {1, 6, 24, 32};
    assert_int_equal(got.schema, NATIVE_HISTOGRAM_SCHEMA_MAX);
    assert_int_equal(got.positive.count, 4);
    for (int32_t i = 0; i < 4; i++) {
        assert_true(got.positive.list[i].index == i - 1 &&
                    is_same(got.positive.list[i].count, counts[i]));
    }
    codec_done(&codec);
}

/* Tests the limit NATIVE_HISTOGRAM_BUCKETS_MAX. */
static void the_largest_histogram_fits_and_a_larger_one_is_rejected(void **state)
{
    (void)state;
    const size_t max = NATIVE_HISTOGRAM_BUCKETS_MAX;
    struct native_bucket *buckets = mem_alloc_array(max + 1, sizeof(*buckets));
    double *bounds = mem_alloc_array(max, sizeof(*bounds));
    for (size_t i = 0; i < max; i++) {
        buckets[i] = (struct native_bucket){(int32_t)i, 0.5};
        bounds[i] = (double)i;
    }
    struct native_histogram histogram = {.schema = NATIVE_HISTOGRAM_SCHEMA_CUSTOM,
                                         .positive = {buckets, max},
                                         .bounds = bounds,
                                         .bound_count = max};
    struct codec codec;
    const struct native_histogram got = round_trip(&codec, &histogram);
    assert_true(got.positive.count == max && got.bound_count == max);
    assert_memory_equal(got.bounds, bounds, max * sizeof(*bounds));
    histogram.positive.count++;
    assert_int_equal(native_histogram_validate(&histogram, NULL), ERR_TOO_LARGE);
    codec_done(&codec);
    mem_free(buckets);
    mem_free(bounds);
}

static void an_inconsistent_histogram_is_rejected(void **state)
{
    (void)state;
    struct native_bucket buckets[] = {{2, 1}, {2, 1}, {3, -1}};
    const double bounds[] = {1, 1};
    const int32_t custom = NATIVE_HISTOGRAM_SCHEMA_CUSTOM;
    const struct native_histogram invalid[] = {
        {.schema = -5},
        {.schema = 53},
        {.count = (double)NAN},
        {.zero_threshold = -1},
        {.positive = {buckets, 2}},
        {.negative = {buckets + 2, 1}},
        {.bounds = bounds, .bound_count = 1},
        {.schema = custom, .zero_count = 1},
        {.schema = custom, .bounds = bounds, .bound_count = 2},
        {.schema = custom, .bounds = bounds, .bound_count = 1, .positive = {buckets, 1}}};
    for (size_t i = 0; i < COUNT_OF(invalid); i++) {
        assert_int_equal(native_histogram_validate(&invalid[i], NULL), ERR_BAD_INPUT);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_histogram_keeps_everything_but_its_empty_buckets),
        cmocka_unit_test(buckets_of_a_finer_schema_are_merged),
        cmocka_unit_test(the_largest_histogram_fits_and_a_larger_one_is_rejected),
        cmocka_unit_test(an_inconsistent_histogram_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
