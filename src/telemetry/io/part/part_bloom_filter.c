/* Builds and queries the Bloom filters of a block. They record which tokens, fragments of long
 * tokens, and metadata values the block may contain.
 *
 * Sources: Bloom, 1970; the probes follow Kirsch and Mitzenmacher, 2006. A token is a maximal run
 * of letters, digits and bytes above 127. A needle (search string) can be any substring of a line,
 * so its first and last tokens may be fragments of longer tokens. Therefore:
 *
 *   1. A short token of a needle is looked up only if the needle has a byte both before and after
 *      it.
 *   2. A long token of a needle, at any position, is always inside a long token of the line. Every
 *      four-byte substring (gram) of a long token is a filter key.
 *
 * The lines of a block are concatenated and treated as one text. This can only lengthen tokens at
 * line boundaries; rule 1 does not look those up, and rule 2 still holds for them. Every constant
 * here is part of the file format. */
#include "crc/crc32c.h"
#include "mem/mem.h"
#include "part/part_priv.h"

#include "bytes/word.h"

#if defined(__SSE2__)
#    include <emmintrin.h>
#endif

enum {
    TOKEN_MIN = 3, /* shorter tokens are not indexed: they are numerous and occur in every block */
    TOKEN_LONG = 16,
    GRAM_BYTES = 4,
    /* Bytes to advance per 64-byte view. A short token that starts within the stride ends within
     * the view. */
    STRIDE = 48,
    SEEN_BITS = 15,
    PENDING_KEYS = 1024,
    FILTER_BYTES_MIN = 32
};

#define ODD_1 UINT64_C(0x9e3779b97f4a7c15)
#define ODD_2 UINT64_C(0xd6e8feb86659fd93)

/* Bloom filter parameters for each kind. A search tests one value, a few tokens, or many grams; the
 * fewer keys it tests, the more bits per key are needed to exclude a block. */
static const struct {
    uint32_t bits_per_key;
    uint32_t probes;
} bloom_params[PART_FILTERS] = {
    [PART_TOKENS] = {8, 5}, [PART_GRAMS] = {1, 1}, [PART_VALUES] = {12, 8}};

struct part_bloom_keys {
    /* last key seen, indexed by its upper bits; filters out most duplicates */
    uint32_t seen[1 << SEEN_BITS];
    size_t count;
    size_t deduped; /* this many keys at the start of `list` have been compared with `seen` */
    uint32_t list[];
};

/* Returns a mask in which bit i is set if byte i of `eight` is a token byte: a letter, a digit, or
 * above 127. */
static inline uint64_t token_byte_mask(uint64_t eight)
{
    const uint64_t low = eight & EACH_BYTE(0x7f);
    const uint64_t small = low | EACH_BYTE(0x20);
    const uint64_t digits = (low + EACH_BYTE(0x80 - '0')) & ~(low + EACH_BYTE(0x7f - '9'));
    const uint64_t letters = (small + EACH_BYTE(0x80 - 'a')) & ~(small + EACH_BYTE(0x7f - 'z'));
    return ((digits | letters | eight) & EACH_BYTE(0x80)) * UINT64_C(0x0002040810204081) >> 56;
}

/* Returns a mask like token_byte_mask, for sixteen bytes. */
static inline uint64_t token_byte_mask_16(const uint8_t *sixteen)
{
#if defined(__SSE2__)
    __m128i bytes;
    memcpy(&bytes, sixteen, sizeof(bytes));
    const __m128i small = _mm_or_si128(bytes, _mm_set1_epi8(0x20));
    const __m128i digits = _mm_and_si128(_mm_cmpgt_epi8(bytes, _mm_set1_epi8('0' - 1)),
                                         _mm_cmplt_epi8(bytes, _mm_set1_epi8('9' + 1)));
    const __m128i letters = _mm_and_si128(_mm_cmpgt_epi8(small, _mm_set1_epi8('a' - 1)),
                                          _mm_cmplt_epi8(small, _mm_set1_epi8('z' + 1)));
    return (uint32_t)_mm_movemask_epi8(_mm_or_si128(_mm_or_si128(digits, letters), bytes));
#else
    return token_byte_mask(get_u64(sixteen)) | token_byte_mask(get_u64(sixteen + 8)) << 8;
#endif
}

static size_t token_end(struct bytes text, size_t at)
{
    while (at + 8 <= text.len && token_byte_mask(get_u64(text.data + at)) == 0xff) {
        at += 8;
    }
    while (at < text.len && token_byte_mask(text.data[at]) != 0) {
        at++;
    }
    return at;
}

/* Hashes two words to a filter key, which is never 0. */
static inline uint32_t hash_filter_key(uint64_t low, uint64_t high)
{
    return (uint32_t)((low * ODD_1 + high * ODD_2) >> 32) | 1;
}

/* Returns the filter key of a short token. Always reads TOKEN_LONG bytes, but uses only the first
 * `len`. */
static inline uint32_t token_key(const uint8_t *token, size_t len)
{
    static const uint8_t masks[2 * TOKEN_LONG] = {255, 255, 255, 255, 255, 255, 255, 255,
                                                  255, 255, 255, 255, 255, 255, 255, 255};
    const uint8_t *mask = masks + TOKEN_LONG - len;
    return hash_filter_key(get_u64(token) & get_u64(mask), get_u64(token + 8) & get_u64(mask + 8));
}

static inline uint32_t ngram_bloom_key(const uint8_t *gram)
{
    return hash_filter_key(get_u32(gram), 0);
}

static uint32_t value_key(struct bytes value)
{
    return hash_filter_key(crc32c(0, value.data, value.len), value.len);
}

static inline size_t bloom_bit_index(uint32_t key, uint32_t probe, size_t filter_bytes)
{
    const uint64_t mixed = (key ^ key >> 15) * ODD_2;
    const uint32_t place = (uint32_t)(mixed >> 32) + probe * (uint32_t)(mixed >> 8);
    return (size_t)(place * (uint64_t)filter_bytes * 8 >> 32);
}

/* ---- writing --------------------------------------------------------------------------------- */

struct part_bloom_keys *part_bloom_keys_new(size_t bytes_max)
{
    struct part_bloom_keys *keys =
        mem_resize(NULL, sizeof(*keys) + bytes_max * sizeof(keys->list[0]));
    memset(keys, 0, sizeof(*keys));
    return keys;
}

void part_bloom_keys_free(struct part_bloom_keys *keys)
{
    mem_free(keys);
}

/* Appends `key` and returns the new count. Duplicates are removed later, many at a time: waiting
 * here for each key's slot of `seen` would take half of the time. No bounds check is needed,
 * because the list can hold one key per byte of a column. */
static inline size_t keys_add(struct part_bloom_keys *keys, size_t count, uint32_t key)
{
    keys->list[count] = key;
    return count + 1;
}

/* Removes the keys that were seen recently from the first `count` keys, and returns the new count.
 * A bit mask takes the place of a branch, which would often be mispredicted. */
static size_t dedup_keys(struct part_bloom_keys *keys, size_t count)
{
    size_t kept = keys->deduped;
    for (size_t at = kept; at < count; at += 64) {
        const uint32_t *group = &keys->list[at];
        const size_t size = min_u64(count - at, 64);
        uint64_t are_new = 0;
        for (size_t i = size; i-- > 0;) {
            const uint32_t key = group[i];
            uint32_t *seen = &keys->seen[key >> (32 - SEEN_BITS)];
            are_new = 2 * are_new + (*seen != key);
            *seen = key;
        }
        for (; are_new != 0; are_new &= are_new - 1) {
            keys->list[kept++] = group[__builtin_ctzll(are_new)];
        }
    }
    keys->deduped = kept;
    return kept;
}

static inline size_t dedup_keys_if_due(struct part_bloom_keys *keys, size_t count)
{
    return count - keys->deduped < PENDING_KEYS ? count : dedup_keys(keys, count);
}

static void add_ngrams_of_long_token(struct part_bloom_keys *grams, struct bytes text, size_t start)
{
    const size_t end = token_end(text, start + TOKEN_LONG);
    size_t count = grams->count;
    for (size_t at = start; at + GRAM_BYTES <= end; at++) {
        count = keys_add(grams, count, ngram_bloom_key(text.data + at));
    }
    grams->count = dedup_keys_if_due(grams, count);
}

void part_bloom_keys_add_text(struct part_bloom_keys *tokens, struct part_bloom_keys *grams,
                              struct bytes text)
{
    CHECK(text.len < PART_CHUNK_BYTES_MAX && tokens->count == 0 && grams->count == 0);
    size_t count = 0;
    uint64_t before = 0; /* 1 if the byte before the current view is a token byte */
    uint8_t last[64];
    for (size_t at = 0; at < text.len; at += STRIDE) {
        const uint8_t *view = text.data + at;
        if (text.len - at < sizeof(last)) {
            memset(last, 0, sizeof(last));
            view = memcpy(last, view, text.len - at);
        }
        uint64_t bits = 0;
#pragma GCC unroll 4
        for (unsigned i = 0; i < sizeof(last); i += 16) {
            bits |= token_byte_mask_16(view + i) << i;
        }
        uint64_t starts = bits & bits >> 1 & bits >> (TOKEN_MIN - 1) & ~(bits << 1 | before) &
                          ((UINT64_C(1) << STRIDE) - 1);
        before = bits >> (STRIDE - 1) & 1;
        for (; starts != 0; starts &= starts - 1) {
            const unsigned start = (unsigned)__builtin_ctzll(starts);
            const unsigned len = (unsigned)__builtin_ctzll(~bits >> start | 1u << TOKEN_LONG);
            if (len < TOKEN_LONG) {
                count = keys_add(tokens, count, token_key(view + start, len));
            } else {
                add_ngrams_of_long_token(grams, text, at + start);
            }
        }
        count = dedup_keys_if_due(tokens, count);
    }
    tokens->count = count;
}

void part_bloom_keys_add_value(struct part_bloom_keys *values, struct bytes value)
{
    values->count = dedup_keys_if_due(values, keys_add(values, values->count, value_key(value)));
}

void part_bloom_keys_add_metadata_values(struct part_bloom_keys *values, struct bytes metadata)
{
    struct label label;
    while (labels_next(&metadata, &label)) {
        part_bloom_keys_add_value(values, label.value);
    }
}

void part_bloom_keys_build_filter(struct part_bloom_keys *keys, enum part_bloom_filter_kind kind,
                                  struct writer *to)
{
    keys->count = dedup_keys(keys, keys->count);
    size_t size = keys->count * bloom_params[kind].bits_per_key / 8 + FILTER_BYTES_MIN;
    size = keys->count == 0 ? 0 : size < PART_FILTER_BYTES_MAX ? size : PART_FILTER_BYTES_MAX;
    write_varint(to, size);
    uint8_t *filter = writer_take(to, size);
    CHECK(filter != NULL);
    memset(filter, 0, size);
    for (size_t i = 0; i < keys->count; i++) {
        const uint32_t key = keys->list[i];
        keys->seen[key >> (32 - SEEN_BITS)] = 0;
        for (uint32_t probe = 0; probe < bloom_params[kind].probes; probe++) {
            const size_t bit = bloom_bit_index(key, probe, size);
            filter[bit / 8] |= (uint8_t)(1u << bit % 8);
        }
    }
    keys->count = keys->deduped = 0;
}

/* ---- querying -------------------------------------------------------------------------------- */

static bool bloom_may_contain(enum part_bloom_filter_kind kind, struct bytes filter, uint32_t key)
{
    for (uint32_t probe = 0; probe < bloom_params[kind].probes; probe++) {
        const size_t bit = bloom_bit_index(key, probe, filter.len);
        if (filter.len == 0 || (filter.data[bit / 8] >> bit % 8 & 1) == 0) {
            return false;
        }
    }
    return true;
}

bool part_bloom_may_have_text(enum part_bloom_filter_kind kind, struct bytes filter,
                              struct bytes needle)
{
    bool may = true;
    for (size_t start = 0, end = 0; may && start < needle.len; start = end + 1) {
        end = token_end(needle, start);
        const size_t len = end - start;
        if (kind == PART_GRAMS && len >= TOKEN_LONG) {
            for (size_t at = start; may && at + GRAM_BYTES <= end; at++) {
                may = bloom_may_contain(kind, filter, ngram_bloom_key(needle.data + at));
            }
        } else if (kind == PART_TOKENS && len >= TOKEN_MIN && len < TOKEN_LONG && start > 0 &&
                   end < needle.len) {
            uint8_t token[TOKEN_LONG] = {0};
            memcpy(token, needle.data + start, len);
            may = bloom_may_contain(kind, filter, token_key(token, len));
        }
    }
    return may;
}

bool part_bloom_is_useful_for_text(enum part_bloom_filter_kind kind, struct bytes needle)
{
    return !part_bloom_may_have_text(kind, (struct bytes){0}, needle);
}

bool part_bloom_may_have_value(struct bytes filter, struct bytes value)
{
    return bloom_may_contain(PART_VALUES, filter, value_key(value));
}
