/* Provides bit manipulation helpers for 64-bit words. */
#ifndef BYTES_WORD_H
#define BYTES_WORD_H

#include <stdint.h>

/* A 64-bit word with `byte` repeated in all eight positions. */
#define EACH_BYTE(byte) (UINT64_C(0x0101010101010101) * (byte))

/* Zigzag-encodes a signed difference: 0, -1, 1, -2 ... (modulo 2^64) become 0, 1, 2, 3 ..., so that
 * a small difference gives a short varint. */
static inline uint64_t zigzag_encode(uint64_t difference)
{
    return difference << 1 ^ (0 - (difference >> 63));
}

static inline uint64_t zigzag_decode(uint64_t value)
{
    return value >> 1 ^ (0 - (value & 1));
}

#endif
