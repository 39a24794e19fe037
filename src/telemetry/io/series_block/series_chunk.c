/* Encodes and decodes chunks: up to CHUNK_SAMPLES_MAX consecutive samples of one series.
 *
 *   chunk = times | values | { samples since the previous exception varint | text blob }
 *
 * Values are differences of integers if a few decimal places represent all of them exactly, and
 * otherwise the XOR of their bits. Staleness markers (with an empty text) and native histograms are
 * exceptions. They repeat the previous value in `values`, so they do not spoil its encoding. */
#include "lines/sample.h"
#include "series_block/series_block_priv.h"

#include "bytes/word.h"

#include <math.h>

enum {
    /* The low bits of a chunk's encoding are the number of decimal places, or DIGITS_RAW. */
    DIGITS_MASK = 0x0f,
    DIGITS_RAW = 10,
    VALUES_CONSTANT = 0x10, /* only the first value is stored */
    VALUES_RISING = 0x20,   /* the differences have no sign */
    TIMES_IN_MS = 0x40,     /* without either of these two flags, the times are evenly spaced */
    TIMES_IN_NS = 0x80,
    SAMPLE_BYTES_MAX = 20,
    EXCEPTIONS_FULL_BYTES = 16 * 1024
};

static const double POWERS_OF_TEN[DIGITS_RAW] = {1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9};

/* ---- encoding -------------------------------------------------------------------------------- */

bool chunk_builder_add(struct chunk_builder *chunk, const struct sample_run *run, size_t *at)
{
    bool is_full = false;
    size_t i = *at;
    for (; i < run->count && !is_full; i++) {
        const uint32_t position = chunk->count++;
        const struct bytes text = run->histograms != NULL ? run->histograms[i] : (struct bytes){0};
        chunk->times[position] = run->times[i];
        chunk->values[position] = run->values[i];
        if (text.len > 0 || sample_is_staleness_marker(run->values[i])) {
            struct writer to = writer_of(&chunk->exceptions);
            write_varint(&to, position - chunk->after_exception);
            write_blob(&to, text);
            CHECK_OK(to.err);
            chunk->after_exception = chunk->count;
            chunk->values[position] = position > 0 ? chunk->values[position - 1] : 0;
            is_full = chunk->exceptions.len >= EXCEPTIONS_FULL_BYTES;
        }
        is_full |= chunk->count == CHUNK_SAMPLES_MAX;
    }
    *at = i;
    return is_full;
}

static inline uint8_t *put_varint(uint8_t *to, uint64_t value)
{
    for (; value >= 0x80; value >>= 7) {
        *to++ = (uint8_t)(value | 0x80);
    }
    *to = (uint8_t)value;
    return to + 1;
}

static unsigned choose_time_encoding(const struct chunk_builder *chunk)
{
    const int64_t *times = chunk->times;
    uint32_t even = 2;
    while (even < chunk->count && times[even] - times[even - 1] == times[1] - times[0]) {
        even++;
    }
    if (even >= chunk->count) {
        return 0;
    }
    for (uint32_t i = 1; i < chunk->count; i++) {
        if ((times[i] - times[0]) % NS_PER_MS != 0) {
            return TIMES_IN_NS;
        }
    }
    return TIMES_IN_MS;
}

/* Writes the changes of the interval between samples. */
static uint8_t *put_times(uint8_t *to, const struct chunk_builder *chunk, bool is_in_ms)
{
    uint64_t previous = 0;
    for (uint32_t i = 1; i < chunk->count; i++) {
        const uint64_t ns = (uint64_t)(chunk->times[i] - chunk->times[i - 1]);
        const uint64_t interval = is_in_ms ? ns / NS_PER_MS : ns;
        to = put_varint(to, zigzag_encode(interval - previous));
        previous = interval;
    }
    return to;
}

/* Converts `value` to an integer with `digits` decimal places. Returns false if that would change
 * any bit of the value. */
static inline bool to_exact_decimal(double value, unsigned digits, int64_t *ret_decimal)
{
    const double scaled = value * POWERS_OF_TEN[digits];
    if (!(fabs(scaled) < 0x1p52)) {
        return false;
    }
    *ret_decimal = (int64_t)(scaled + copysign(0.5, scaled));
    const double back = (double)*ret_decimal;
    return sample_to_bits(digits == 0 ? back : back / POWERS_OF_TEN[digits]) ==
           sample_to_bits(value);
}

/* Also fills in the builder's `decimals`, unless the result has DIGITS_RAW. */
static unsigned choose_value_encoding(struct chunk_builder *chunk)
{
    uint32_t same = 1;
    while (same < chunk->count &&
           sample_to_bits(chunk->values[same]) == sample_to_bits(chunk->values[0])) {
        same++;
    }
    const uint32_t count = same == chunk->count ? 1 : chunk->count;
    unsigned digits = 0;
    bool is_rising = true;
    for (uint32_t i = 0; i < count && digits < DIGITS_RAW;) {
        if (to_exact_decimal(chunk->values[i], digits, &chunk->decimals[i])) {
            is_rising &= i == 0 || chunk->decimals[i] >= chunk->decimals[i - 1];
            i++;
        } else {
            digits++;
            i = 0;
        }
    }
    return digits | (count == 1 ? VALUES_CONSTANT : is_rising ? VALUES_RISING : 0);
}

/* Writes the bytes of `bits` between its leading and trailing zero bytes, after a byte with their
 * offset and their count. */
static uint8_t *put_significant_bytes(uint8_t *to, uint64_t bits)
{
    const unsigned low = bits == 0 ? 0 : (unsigned)__builtin_ctzll(bits) / 8;
    const unsigned len = bits == 0 ? 0 : 8 - (unsigned)__builtin_clzll(bits) / 8 - low;
    *to = (uint8_t)(low << 4 | len);
    put_u64(to + 1, bits >> 8 * low);
    return to + 1 + len;
}

static uint8_t *put_values(uint8_t *to, const struct chunk_builder *chunk, unsigned encoding)
{
    const uint32_t count = (encoding & VALUES_CONSTANT) != 0 ? 1 : chunk->count;
    if ((encoding & DIGITS_MASK) == DIGITS_RAW) {
        uint64_t previous = 0;
        for (uint32_t i = 0; i < count; i++) {
            to = put_significant_bytes(to, sample_to_bits(chunk->values[i]) ^ previous);
            previous = sample_to_bits(chunk->values[i]);
        }
        return to;
    }
    to = put_varint(to, zigzag_encode((uint64_t)chunk->decimals[0]));
    for (uint32_t i = 1; i < count; i++) {
        const uint64_t change = (uint64_t)(chunk->decimals[i] - chunk->decimals[i - 1]);
        to = put_varint(to, (encoding & VALUES_RISING) != 0 ? change : zigzag_encode(change));
    }
    return to;
}

struct chunk_info chunk_builder_finish(struct chunk_builder *chunk, struct buf *to)
{
    const unsigned of_times = choose_time_encoding(chunk);
    const unsigned of_values = choose_value_encoding(chunk);
    const struct chunk_info info = {chunk->times[0], chunk->times[chunk->count - 1], chunk->count,
                                    (uint8_t)(of_times | of_values)};
    CHECK_OK(buf_reserve(to, (size_t)chunk->count * SAMPLE_BYTES_MAX));
    uint8_t *end = to->data + to->len;
    if (of_times != 0) {
        end = put_times(end, chunk, of_times == TIMES_IN_MS);
    }
    to->len = (size_t)(put_values(end, chunk, of_values) - to->data);
    CHECK_OK(buf_append(to, buf_bytes(&chunk->exceptions)));
    buf_clear(&chunk->exceptions);
    chunk->count = chunk->after_exception = 0;
    return info;
}

/* ---- decoding -------------------------------------------------------------------------------- */

void chunk_samples_done(struct chunk_samples *samples)
{
    mem_free(samples->times);
    mem_free(samples->values);
    mem_free(samples->histograms);
    *samples = (struct chunk_samples){0};
}

static bool decode_times(const struct chunk_info *info, struct reader *from, int64_t *times)
{
    const uint32_t count = info->count;
    const uint64_t span = (uint64_t)(info->newest - info->oldest);
    uint64_t time = (uint64_t)info->oldest;
    times[0] = info->oldest;
    if ((info->encoding & (TIMES_IN_MS | TIMES_IN_NS)) == 0) {
        const uint64_t interval = count > 1 ? span / (count - 1) : 1;
        for (uint32_t i = 1; i < count; i++) {
            time += interval;
            times[i] = (int64_t)time;
        }
        return interval > 0 && time == (uint64_t)info->newest;
    }
    const uint64_t unit = (info->encoding & TIMES_IN_MS) != 0 ? NS_PER_MS : 1;
    uint64_t interval = 0;
    bool is_ascending = true;
    for (uint32_t i = 1; i < count; i++) {
        interval += zigzag_decode(read_short_varint(from)) * unit;
        is_ascending &= (int64_t)(time + interval) > (int64_t)time;
        time += interval;
        times[i] = (int64_t)time;
    }
    return is_ascending && time == (uint64_t)info->newest;
}

static bool decode_raw_values(struct reader *from, uint32_t count, double *values)
{
    uint64_t bits = 0;
    for (uint32_t i = 0; i < count; i++) {
        const unsigned layout = read_u8(from);
        const unsigned low = layout >> 4;
        const unsigned len = layout & 0x0f;
        if (low >= 8 || low + len > 8 || len > reader_left(from)) {
            return false;
        }
        uint64_t change = 0;
        if (len > 0 && reader_left(from) >= sizeof(change)) {
            change = get_u64(from->at) & UINT64_MAX >> 8 * (8 - len);
        } else {
            bytes_copy(&change, bytes_of(from->at, len));
        }
        (void)reader_take(from, len);
        bits ^= change << 8 * low;
        values[i] = sample_from_bits(bits);
    }
    return true;
}

static void decode_decimals(struct reader *from, uint32_t count, unsigned encoding, double *values)
{
    const unsigned digits = encoding & DIGITS_MASK;
    uint64_t decimal = zigzag_decode(read_short_varint(from));
    values[0] = (double)(int64_t)decimal;
    for (uint32_t i = 1; i < count; i++) {
        const uint64_t change = read_short_varint(from);
        decimal += (encoding & VALUES_RISING) != 0 ? change : zigzag_decode(change);
        values[i] = (double)(int64_t)decimal;
    }
    for (uint32_t i = 0; digits > 0 && i < count; i++) {
        values[i] /= POWERS_OF_TEN[digits];
    }
}

static bool decode_values(const struct chunk_info *info, struct reader *from, double *values)
{
    const unsigned digits = info->encoding & DIGITS_MASK;
    const uint32_t stored = (info->encoding & VALUES_CONSTANT) != 0 ? 1 : info->count;
    if (digits < DIGITS_RAW) {
        decode_decimals(from, stored, info->encoding, values);
    } else if (digits > DIGITS_RAW || !decode_raw_values(from, stored, values)) {
        return false;
    }
    for (uint32_t i = stored; i < info->count; i++) {
        values[i] = values[0];
    }
    return true;
}

static bool decode_exceptions(struct reader *from, struct chunk_samples *samples,
                              struct sample_run *run)
{
    for (size_t at = 0; reader_left(from) > 0; at++) {
        const uint64_t gap = read_varint(from);
        const struct bytes text = read_blob(from, BATCH_TEXT_MAX);
        if (gap >= run->count - at) {
            return false;
        }
        at += gap;
        samples->values[at] = text.len > 0 ? 0 : sample_from_bits(SAMPLE_STALE_BITS);
        if (text.len > 0 && run->histograms == NULL) {
            mem_free(samples->histograms);
            run->histograms = samples->histograms = mem_alloc_array(run->count, sizeof(text));
        }
        if (text.len > 0) {
            samples->histograms[at] = text;
        }
    }
    return reader_ok(from);
}

bool chunk_decode(const struct chunk_info *info, struct bytes chunk, struct chunk_samples *samples,
                  struct sample_run *ret_run)
{
    if (samples->capacity < info->count) {
        samples->capacity = info->count;
        samples->times = mem_resize(samples->times, info->count * sizeof(*samples->times));
        samples->values = mem_resize(samples->values, info->count * sizeof(*samples->values));
    }
    struct reader from = reader_of(chunk);
    *ret_run = (struct sample_run){samples->times, samples->values, NULL, info->count};
    return decode_times(info, &from, samples->times) &&
           decode_values(info, &from, samples->values) &&
           decode_exceptions(&from, samples, ret_run);
}
