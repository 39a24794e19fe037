/* Fuzzes the decoder of native histograms, and the arithmetic on whatever it accepts. The input is
 * the text of one histogram as a blob, followed by the text of another. */
#include "histogram_math/histogram_math.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_round_trip(const struct native_histogram *histogram)
{
    struct owned_histogram copy = {0};
    struct buf text;
    buf_init(&text, NATIVE_HISTOGRAM_BYTES_MAX);
    if (histogram->positive.count + histogram->negative.count <= NATIVE_HISTOGRAM_BUCKETS_MAX) {
        CHECK_OK(native_histogram_encode(histogram, &text));
        CHECK_OK(histogram_load(&copy, buf_bytes(&text)));
    }
    buf_done(&text);
    histogram_done(&copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader from = reader_of(bytes_of(data, size));
    struct owned_histogram a = {0};
    struct owned_histogram b = {0};
    if (histogram_load(&a, read_blob(&from, size)) == ERR_OK &&
        histogram_load(&b, read_raw(&from, reader_left(&from))) == ERR_OK) {
        CHECK(histogram_equals(&a.data, &a.data));
        (void)histogram_is_reset(&a.data, &b.data);
        (void)histogram_add(&a, &b.data, -1);
        (void)histogram_quantile(&a.data, b.data.sum);
        (void)histogram_fraction(&a.data, b.data.sum, b.data.count);
        (void)histogram_variance(&a.data);
        check_round_trip(&a.data);
        histogram_trim(&a.data, b.data.sum, size % 2 == 0);
        histogram_scale(&a.data, b.data.sum, b.data.count);
        check_round_trip(&a.data);
    }
    histogram_done(&a);
    histogram_done(&b);
    return 0;
}
