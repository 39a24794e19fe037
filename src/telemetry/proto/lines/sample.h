/* Defines how the value of a metric sample is stored in the text of a line.
 *
 *   text = decimal number                 readable by every version
 *        | 0 u8 | bits of a double u64    written only from feature level 3 on
 *        | 1 u8 | native histogram        from feature level 4 on (native_histogram.h)
 *
 * A staleness marker says that its series has ended. As in Prometheus, a marker is a sample whose
 * value is one particular NaN, so only the binary form can hold it. */
#ifndef LINES_SAMPLE_H
#define LINES_SAMPLE_H

#include "bytes/bytes.h"

#define SAMPLE_STALE_BITS UINT64_C(0x7ff0000000000002)

enum {
    SAMPLE_BYTES = 9 /* size of the binary form */
};

static inline double sample_from_bits(uint64_t bits)
{
    double value;
    memcpy(&value, &bits, sizeof(value));
    return value;
}

static inline uint64_t sample_to_bits(double value)
{
    uint64_t bits;
    memcpy(&bits, &value, sizeof(bits));
    return bits;
}

static inline bool sample_is_staleness_marker(double value)
{
    return sample_to_bits(value) == SAMPLE_STALE_BITS;
}

/* Converts a Prometheus timestamp to ns. A time that does not fit becomes the nearest time that
 * does, which ingestion rejects as too old or too new. */
static inline int64_t sample_time_from_ms(int64_t time_ms)
{
    int64_t time = 0;
    return !__builtin_mul_overflow(time_ms, 1000000, &time) ? time
           : time_ms < 0                                    ? INT64_MIN
                                                            : INT64_MAX;
}

/* Writes the binary form of `value` to `dest` and returns it. */
static inline struct bytes sample_encode(double value, uint8_t dest[SAMPLE_BYTES])
{
    dest[0] = 0;
    put_u64(dest + 1, sample_to_bits(value));
    return bytes_of(dest, SAMPLE_BYTES);
}

/* Reads the binary form. Returns false for any other text; ql_read_sample_value reads both
 * forms. */
static inline bool sample_decode(struct bytes text, double *ret_value)
{
    if (text.len != SAMPLE_BYTES || text.data[0] != 0) {
        return false;
    }
    *ret_value = sample_from_bits(get_u64(text.data + 1));
    return true;
}

#endif
