/* Defines the character classes of HTTP/1, and a scan for the first byte that is not valid field
 * content.
 *
 * The http1 parsers and writers use them, as does other code that reads the same characters. The
 * scan has a portable version and an SSE2 version (every x86-64 CPU has SSE2); tests compare the
 * two.
 *
 * Sources: RFC 9110 sections 5.5 and 5.6.2, RFC 3986 sections 2 and 3, the URL Standard. */
#ifndef HTTP1_HTTP1_SCAN_H
#define HTTP1_HTTP1_SCAN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#if defined(__SSE2__)
#    include <emmintrin.h>
#endif

/* Bits of http1_class[byte]. */
enum {
    HTTP1_C_TOKEN = 1,       /* token character (tchar in RFC 9110) */
    HTTP1_C_TEXT = 2,        /* field content: HTAB, SP, VCHAR, obs-text */
    HTTP1_C_PATH = 4,        /* allowed in a path, including '/' and '%' */
    HTTP1_C_QUERY = 8,       /* allowed in a query */
    HTTP1_C_UNRESERVED = 16, /* RFC 3986 section 2.3 */
    HTTP1_C_HEX = 32,
    HTTP1_C_DIGIT = 64,
    HTTP1_C_UNDERSCORE = 128,
};

extern const uint8_t http1_class[256];

static inline bool http1_is(uint8_t byte, uint8_t class)
{
    return (http1_class[byte] & class) != 0;
}

/* True for bytes that are illegal in a URI but that clients send in paths anyway. Browsers escape
 * them (the URL Standard, "path percent-encode set"). */
static inline bool http1_is_unescaped(uint8_t byte)
{
    return byte >= 0x80 || byte == '"' || byte == '<' || byte == '>' || byte == '{' ||
           byte == '}' || byte == '`';
}

/* The value of a hexadecimal digit. */
static inline uint8_t http1_hex_value(uint8_t byte)
{
    return (uint8_t)((byte & 0x0f) + (byte >> 6) * 9);
}

/* Returns the first position in [at, end) whose byte is not in the class HTTP1_C_TEXT, or `end` if
 * there is none. Scans one byte at a time. */
static inline size_t http1_scan_text_portable(const uint8_t *data, size_t at, size_t end)
{
    while (at < end && http1_is(data[at], HTTP1_C_TEXT))
        ++at;
    return at;
}

#if defined(__SSE2__)
/* Returns a mask with a bit set for each of the 16 bytes that is not in the class HTTP1_C_TEXT:
 * bytes up to 0x1f except HTAB, and DEL. */
static inline unsigned http1_non_text_mask_sse2(const uint8_t *sixteen)
{
    __m128i block;
    memcpy(&block, sixteen, sizeof(block));
    __m128i control = _mm_cmpeq_epi8(_mm_min_epu8(block, _mm_set1_epi8(0x1f)), block);
    __m128i bad = _mm_andnot_si128(_mm_cmpeq_epi8(block, _mm_set1_epi8('\t')), control);
    __m128i del = _mm_cmpeq_epi8(block, _mm_set1_epi8(0x7f));
    return (unsigned)_mm_movemask_epi8(_mm_or_si128(bad, del));
}

/* Like http1_scan_text_portable, but scans 16 bytes at a time. The last load may begin before `at`,
 * but never before `data`. */
static inline size_t http1_scan_text_sse2(const uint8_t *data, size_t at, size_t end)
{
    for (; at + 16 <= end; at += 16) {
        unsigned bad = http1_non_text_mask_sse2(data + at);
        if (bad != 0)
            return at + (size_t)__builtin_ctz(bad);
    }
    if (end < 16 || at >= end)
        return http1_scan_text_portable(data, at, end);
    unsigned bad = http1_non_text_mask_sse2(data + end - 16) >> (16 - (end - at));
    return bad != 0 ? at + (size_t)__builtin_ctz(bad) : end;
}
#endif

static inline size_t http1_scan_text(const uint8_t *data, size_t at, size_t end)
{
#if defined(__SSE2__)
    return http1_scan_text_sse2(data, at, end);
#else
    return http1_scan_text_portable(data, at, end);
#endif
}

#endif
