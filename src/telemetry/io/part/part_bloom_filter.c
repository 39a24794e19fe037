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
 * A word is a maximal run of at least WORD_MIN letters and bytes above 127 that is not a
 * hexadecimal number. A section's vocabulary lists its distinct words (ADR 0048):
 *
 *   3. A word of a needle, at any position, is always inside a word of the line. Either the
 *      vocabulary lists that word and the token filter has its key, or the vocabulary was full and
 *      the gram filter has its grams.
 *
 * The lines of a block are concatenated and treated as one text. This can only lengthen tokens and
 * words at line boundaries; rule 1 does not look those up, and rules 2 and 3 still hold for them.
 * The lengths and hashes here are part of the file format. */
#include "crc/crc32c.h"
#include "mem/mem.h"
#include "part/part_priv.h"

#include "bytes/search.h"
#include "bytes/word.h"

#if defined(__SSE2__)
#    include <emmintrin.h>
#endif

enum {
    TOKEN_MIN = 3, /* shorter tokens are not indexed: they are numerous and occur in every block */
    TOKEN_LONG = 16,
    GRAM_BYTES = 4,
    WORD_MIN = 5,
    /* Bytes to advance per 64-byte view. A short token that starts within the stride ends within
     * the view. */
    STRIDE = 48,
    SEEN_BITS = 15,
    PENDING_KEYS = 1024,
    FILTER_BYTES_MIN = 32,
    SLOT_BITS = 15,
    SLOT_PROBES_MAX = 64,
    RECENT_BITS = 9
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

/* `high` is 0x80 if bytes above 127 count as letters. For packs it is 0, because most such bytes in
 * a pack belong to random binary IDs. */
static inline bool is_word_byte(uint8_t byte, uint8_t high)
{
    return (uint8_t)((byte | 0x20) - 'a') < 26 || (byte & high) != 0;
}

/* Bit i of each mask describes byte i of a view of 64 bytes. */
struct view_masks {
    uint64_t letters; /* is_word_byte holds */
    uint64_t digits;
};

static inline struct view_masks classify_view(const uint8_t *view, uint8_t high)
{
    struct view_masks masks = {0, 0};
#if defined(__SSE2__)
#    pragma GCC unroll 4
    for (unsigned i = 0; i < 64; i += 16) {
        __m128i bytes;
        memcpy(&bytes, view + i, sizeof(bytes));
        /* Each addition moves a range to the largest signed bytes, so one comparison suffices. */
        const __m128i letters =
            _mm_cmpgt_epi8(_mm_add_epi8(bytes | _mm_set1_epi8(0x20), _mm_set1_epi8(INT8_MAX - 'z')),
                           _mm_set1_epi8(INT8_MAX - 26));
        const __m128i digits = _mm_cmpgt_epi8(_mm_add_epi8(bytes, _mm_set1_epi8(INT8_MAX - '9')),
                                              _mm_set1_epi8(INT8_MAX - 10));
        masks.letters |= (uint64_t)_mm_movemask_epi8(letters | (bytes & _mm_set1_epi8((char)high)))
                         << i;
        masks.digits |= (uint64_t)_mm_movemask_epi8(digits) << i;
    }
#else
    for (unsigned i = 0; i < 64; i++) {
        masks.letters |= (uint64_t)is_word_byte(view[i], high) << i;
        masks.digits |= (uint64_t)((uint8_t)(view[i] - '0') < 10) << i;
    }
#endif
    return masks;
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

static size_t word_end(struct bytes text, size_t at, uint8_t high)
{
    while (at < text.len && is_word_byte(text.data[at], high)) {
        at++;
    }
    return at;
}

static bool is_hexadecimal(struct bytes letters)
{
    size_t at = 0;
    while (at < letters.len && (letters.data[at] | 0x20) <= 'f') {
        at++;
    }
    return at == letters.len;
}

/* Hashes two words to a filter key, which is never 0. */
static inline uint32_t hash_filter_key(uint64_t low, uint64_t high)
{
    return (uint32_t)((low * ODD_1 + high * ODD_2) >> 32) | 1;
}

/* A short token or word, padded with zeros. */
struct padded_token {
    uint64_t low;
    uint64_t high;
};

/* Always reads TOKEN_LONG bytes, but uses only the first `len`. */
static inline struct padded_token pad_token(const uint8_t *token, size_t len)
{
    static const uint8_t masks[2 * TOKEN_LONG] = {255, 255, 255, 255, 255, 255, 255, 255,
                                                  255, 255, 255, 255, 255, 255, 255, 255};
    const uint8_t *mask = masks + TOKEN_LONG - len;
    return (struct padded_token){get_u64(token) & get_u64(mask),
                                 get_u64(token + 8) & get_u64(mask + 8)};
}

/* Returns the filter key of a short token. Always reads TOKEN_LONG bytes. */
static inline uint32_t token_key(const uint8_t *token, size_t len)
{
    const struct padded_token padded = pad_token(token, len);
    return hash_filter_key(padded.low, padded.high);
}

static inline uint32_t ngram_bloom_key(const uint8_t *gram)
{
    return hash_filter_key(get_u32(gram), 0);
}

static uint32_t value_key(struct bytes value)
{
    return hash_filter_key(crc32c(0, value.data, value.len), value.len);
}

/* A short word that is a whole token has the key of that token, so it does not enlarge the filter.
 * Always reads at least TOKEN_LONG bytes. */
static inline uint32_t word_key(struct bytes word)
{
    return word.len < TOKEN_LONG ? token_key(word.data, word.len) : value_key(word);
}

static inline size_t bloom_bit_index(uint32_t key, uint32_t probe, size_t filter_bytes)
{
    const uint64_t mixed = (key ^ key >> 15) * ODD_2;
    const uint32_t place = (uint32_t)(mixed >> 32) + probe * (uint32_t)(mixed >> 8);
    return (size_t)(place * (uint64_t)filter_bytes * 8 >> 32);
}

/* ---- writing --------------------------------------------------------------------------------- */

struct part_bloom_keys *part_bloom_keys_new(size_t keys_max)
{
    struct part_bloom_keys *keys =
        mem_resize(NULL, sizeof(*keys) + keys_max * sizeof(keys->list[0]));
    memset(keys, 0, sizeof(*keys));
    return keys;
}

void part_bloom_keys_free(struct part_bloom_keys *keys)
{
    mem_free(keys);
}

/* Appends `key` and returns the new count. Duplicates are removed later, many at a time: waiting
 * here for each key's slot of `seen` would take half of the time. No bounds check is needed,
 * because the list can hold two keys per byte of a column. */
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

static void add_ngrams(struct part_bloom_keys *grams, struct bytes text)
{
    size_t count = grams->count;
    for (size_t at = 0; at + GRAM_BYTES <= text.len; at++) {
        count = keys_add(grams, count, ngram_bloom_key(text.data + at));
    }
    grams->count = dedup_keys_if_due(grams, count);
}

void part_vocabulary_init(struct part_vocabulary *vocabulary)
{
    *vocabulary = (struct part_vocabulary){0};
    buf_init(&vocabulary->text, PART_VOCABULARY_BYTES_MAX);
}

void part_vocabulary_done(struct part_vocabulary *vocabulary)
{
    buf_done(&vocabulary->text);
    mem_free(vocabulary->slots);
}

/* Adds the word unless it is already listed. Returns false if the vocabulary is full. A slot of the
 * hash table holds a word's offset plus one, or 0. The limit on probes bounds the time for words
 * that were chosen to collide. */
static bool list_word(struct part_vocabulary *vocabulary, struct bytes word, uint32_t key)
{
    struct buf *text = &vocabulary->text;
    for (uint32_t probe = 0; probe < SLOT_PROBES_MAX; probe++) {
        uint32_t *slot =
            &vocabulary->slots[((key >> (32 - SLOT_BITS)) + probe) % (1u << SLOT_BITS)];
        if (*slot == 0) {
            if (text->len + word.len >= text->max) {
                return false;
            }
            *slot = (uint32_t)text->len + 1;
            CHECK(buf_append(text, word) == ERR_OK &&
                  buf_append(text, BYTES_LITERAL("\n")) == ERR_OK);
            return true;
        }
        const struct bytes listed = bytes_from(buf_bytes(text), *slot - 1);
        if (listed.len > word.len && listed.data[word.len] == '\n' &&
            bytes_has_prefix(listed, word)) {
            return true;
        }
    }
    return false;
}

struct block_indexer {
    struct bytes text;
    uint8_t high; /* as for is_word_byte */
    bool is_covered;
    struct part_vocabulary *vocabulary;
    struct part_bloom_keys *tokens;
    struct part_bloom_keys *grams;
    /* by key: short words that are listed, and whose keys are in `tokens` */
    struct padded_token recent[1 << RECENT_BITS];
};

/* Adds a run of letters to the vocabulary and the filters. Returns true if it is a listed word. */
static __attribute__((noinline)) bool add_word(struct block_indexer *self, struct bytes word)
{
    if (is_hexadecimal(word)) {
        return false;
    }
    const uint32_t key = word_key(word);
    if (!list_word(self->vocabulary, word, key)) {
        self->is_covered = false;
        add_ngrams(self->grams, word);
        return false;
    }
    self->tokens->count = keys_add(self->tokens, self->tokens->count, key);
    return true;
}

/* Adds the words that begin at the bits of `starts` in the view at offset `at`. Returns the bits of
 * the short words whose keys were already in the token filter. */
static inline uint64_t add_each_word_of_view(struct block_indexer *self, const uint8_t *view,
                                             size_t at, uint64_t letters, uint64_t starts)
{
    uint64_t repeated = starts;
    for (; starts != 0; starts &= starts - 1) {
        const unsigned start = (unsigned)__builtin_ctzll(starts);
        const unsigned len = (unsigned)__builtin_ctzll(~letters >> start | 1u << TOKEN_LONG);
        const struct padded_token word = pad_token(view + start, len);
        struct padded_token *recent =
            &self->recent[hash_filter_key(word.low, word.high) >> (32 - RECENT_BITS)];
        if (((recent->low ^ word.low) | (recent->high ^ word.high)) == 0) {
            continue;
        }
        repeated &= ~(UINT64_C(1) << start);
        if (len == TOKEN_LONG) {
            const struct bytes rest = bytes_from(self->text, at + start);
            (void)add_word(self, bytes_of(rest.data, word_end(rest, TOKEN_LONG, self->high)));
        } else if (add_word(self, bytes_of(view + start, len))) {
            *recent = word;
        }
    }
    return repeated;
}

/* Adds the tokens that begin at the bits of `starts` in the view at offset `at`. */
static inline void add_tokens_of_view(struct block_indexer *self, const uint8_t *view, size_t at,
                                      uint64_t token_bytes, uint64_t starts)
{
    struct part_bloom_keys *tokens = self->tokens;
    size_t count = tokens->count;
    for (; starts != 0; starts &= starts - 1) {
        const unsigned start = (unsigned)__builtin_ctzll(starts);
        const unsigned len = (unsigned)__builtin_ctzll(~token_bytes >> start | 1u << TOKEN_LONG);
        if (len < TOKEN_LONG) {
            count = keys_add(tokens, count, token_key(view + start, len));
        } else {
            const struct bytes rest = bytes_from(self->text, at + start);
            add_ngrams(self->grams, bytes_of(rest.data, token_end(rest, TOKEN_LONG)));
        }
    }
    tokens->count = dedup_keys_if_due(tokens, count);
}

void part_bloom_keys_add_text(struct part_bloom_keys **keys, struct part_vocabulary *vocabulary,
                              struct bytes text, bool is_packed)
{
    CHECK(text.len < PART_CHUNK_BYTES_MAX);
    if (vocabulary->blocks == 0) {
        vocabulary->slots = mem_alloc_array(1u << SLOT_BITS, sizeof(*vocabulary->slots));
    }
    const uint8_t high = is_packed ? 0 : 0x80;
    struct block_indexer self = {.text = text,
                                 .high = high,
                                 .is_covered = vocabulary->covered_blocks == vocabulary->blocks,
                                 .vocabulary = vocabulary,
                                 .tokens = keys[PART_TOKENS],
                                 .grams = keys[PART_GRAMS]};
    const uint64_t stride = (UINT64_C(1) << STRIDE) - 1;
    uint64_t before = 0;        /* 1 if the byte before the current view is a token byte */
    uint64_t letter_before = 0; /* 1 if that byte is a letter */
    uint8_t last[64];
    for (size_t at = 0; at < text.len; at += STRIDE) {
        const uint8_t *view = text.data + at;
        if (text.len - at < sizeof(last)) {
            memset(last, 0, sizeof(last));
            view = memcpy(last, view, text.len - at);
        }
        const struct view_masks masks = classify_view(view, high);
        const uint64_t letters = masks.letters;
        const uint64_t pairs = letters & letters >> 1;
        const uint64_t word_starts = pairs & pairs >> 2 & letters >> (WORD_MIN - 1) &
                                     ~(letters << 1 | letter_before) & stride;
        letter_before = letters >> (STRIDE - 1) & 1;
        const uint64_t repeated = add_each_word_of_view(&self, view, at, letters, word_starts);
        const uint64_t bits = is_packed ? 0 : letters | masks.digits;
        uint64_t starts =
            bits & bits >> 1 & bits >> (TOKEN_MIN - 1) & ~(bits << 1 | before) & stride;
        before = bits >> (STRIDE - 1) & 1;
        /* Most tokens are repeated words, and need no further key. The sum has a bit directly after
         * each such word, and a digit there means that the token is longer than the word. */
        starts &= ((letters + repeated) & masks.digits) == 0 ? ~repeated : UINT64_MAX;
        add_tokens_of_view(&self, view, at, bits, starts);
    }
    vocabulary->blocks++;
    vocabulary->covered_blocks += self.is_covered;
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

bool part_needle_next_word(struct bytes *needle, struct bytes in_packs,
                           struct part_needle_word *ret_word)
{
    while (needle->len >= WORD_MIN) {
        const struct bytes word = bytes_of(needle->data, word_end(*needle, 0, 0x80));
        *needle = bytes_from(*needle, word.len + (word.len < needle->len));
        if (word.len >= WORD_MIN && !is_hexadecimal(word)) {
            *ret_word = (struct part_needle_word){
                .text = word,
                .applies_to_packs =
                    word_end(word, 0, 0) == word.len && in_packs.len >= word.len &&
                    memmem(in_packs.data, in_packs.len, word.data, word.len) != NULL};
            return true;
        }
    }
    return false;
}

bool part_vocabulary_find(struct bytes vocabulary, struct part_needle_word *word)
{
    word->key_count = 0;
    for (struct bytes rest = vocabulary; rest.len >= word->text.len;) {
        const uint8_t *hit = bytes_search(rest, word->text);
        if (hit == NULL) {
            break;
        }
        if (word->key_count == PART_WORD_KEYS_MAX) {
            return false;
        }
        while (hit > rest.data && hit[-1] != '\n') {
            hit--;
        }
        rest = bytes_from(rest, (size_t)(hit - rest.data));
        struct bytes listed = bytes_of(hit, bytes_find(rest, '\n'));
        rest = bytes_from(rest, listed.len);
        uint8_t padded[TOKEN_LONG] = {0};
        if (listed.len < TOKEN_LONG) {
            listed.data = memcpy(padded, hit, listed.len);
        }
        word->keys[word->key_count++] = word_key(listed);
    }
    return true;
}

bool part_bloom_may_have_word(enum part_bloom_filter_kind kind, struct bytes filter,
                              const struct part_needle_word *word)
{
    bool may = kind == PART_GRAMS;
    for (size_t at = 0; kind == PART_GRAMS && may && at + GRAM_BYTES <= word->text.len; at++) {
        may = bloom_may_contain(kind, filter, ngram_bloom_key(word->text.data + at));
    }
    for (size_t i = 0; kind == PART_TOKENS && !may && i < word->key_count; i++) {
        may = bloom_may_contain(kind, filter, word->keys[i]);
    }
    return may;
}
