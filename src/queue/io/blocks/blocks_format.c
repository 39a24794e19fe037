/* Encodes and decodes the contents of block files, without doing any I/O. Numbers are
 * little-endian:
 *
 *   head    magic 8 | first u64 | last u64 | index at u32 | runs u32 |
 *           index crc u32 | crc u32
 *   record  crc u32 | size u32 | sequence u64 | message
 *   index   runs x (first u64 | mask u64 | offset u32 | bytes u32)
 *
 * A run is a sequence of adjacent records. The head is all zeroes until the file is sealed. Every
 * checksum is seeded with the checksum of the stream's key and the file number; in a backup, of the
 * key alone. */
#include "blocks/blocks_priv.h"
#include "crc/crc32c.h"
#include "mem/mem.h"

#define BLOCK_MAGIC "FLBLOCK1"

enum {
    HEAD_CRC_AT = BLOCK_HEAD_BYTES - 4,
    /* When searching for the next record after corruption, checksums are computed over at most this
     * multiple of the input size. The limit is needed because a message body can look like any
     * number of records. */
    TRIES_TIMES = 8
};

uint64_t blocks_seq_mask_rebase(struct blocks_seq_mask span, uint64_t first)
{
    if (span.first >= first) {
        return span.first - first < BLOCKS_SPAN ? span.mask << (span.first - first) : 0;
    }
    return first - span.first < BLOCKS_SPAN ? span.mask >> (first - span.first) : 0;
}

/* ---- records --------------------------------------------------------------------------------- */

static uint32_t key_checksum_seed(const struct blocks_stream_key *key)
{
    uint8_t name[20];
    put_u32(name, key->group);
    put_u64(name + 4, key->stream);
    put_u64(name + 12, key->born);
    return crc32c(0, name, sizeof(name));
}

uint32_t block_checksum_seed(const struct blocks_stream_key *key, uint64_t number)
{
    uint8_t bytes[8];
    put_u64(bytes, number);
    return crc32c(key_checksum_seed(key), bytes, sizeof(bytes));
}

void block_record_write(struct writer *w, uint32_t seed, const struct blocks_message *message)
{
    size_t size = message->bytes.len;
    CHECK(message->seq > 0 && size <= BLOCKS_MESSAGE_MAX);
    uint8_t *to = writer_take(w, BLOCKS_RECORD_HEAD + size);
    if (to == NULL) {
        return;
    }
    put_u32(to + 4, (uint32_t)size);
    put_u64(to + 8, message->seq);
    bytes_copy(to + BLOCKS_RECORD_HEAD, bytes_of(message->bytes.data, size));
    put_u32(to, crc32c(seed, to + 4, BLOCKS_RECORD_HEAD - 4 + size));
}

bool block_find_next_valid_record(struct bytes from, uint32_t seed, size_t *at,
                                  struct blocks_message *ret)
{
    size_t tried = 0;
    for (size_t i = *at; i + BLOCKS_RECORD_HEAD <= from.len; i++) {
        const uint8_t *record = from.data + i;
        size_t size = get_u32(record + 4);
        uint64_t seq = get_u64(record + 8);
        bool affordable = size < BLOCK_RUN_BYTES / 16 || tried <= TRIES_TIMES * from.len;
        if (seq == 0 || size > from.len - i - BLOCKS_RECORD_HEAD || !affordable) {
            continue;
        }
        tried += size;
        if (get_u32(record) == crc32c(seed, record + 4, BLOCKS_RECORD_HEAD - 4 + size)) {
            *ret = (struct blocks_message){seq, bytes_of(record + BLOCKS_RECORD_HEAD, size)};
            *at = i + BLOCKS_RECORD_HEAD + size;
            return true;
        }
    }
    return false;
}

enum err blocks_record_encode(const struct blocks_stream_key *key,
                              const struct blocks_message *message, struct buf *to)
{
    struct writer w = writer_of(to);
    block_record_write(&w, key_checksum_seed(key), message);
    return w.err;
}

uint64_t blocks_record_bytes(const uint8_t head[BLOCKS_RECORD_HEAD])
{
    return BLOCKS_RECORD_HEAD + (uint64_t)get_u32(head + 4);
}

bool blocks_record_decode(const struct blocks_stream_key *key, struct bytes record,
                          struct blocks_message *ret_message)
{
    size_t at = 0;
    return block_find_next_valid_record(record, key_checksum_seed(key), &at, ret_message) &&
           BLOCKS_RECORD_HEAD + ret_message->bytes.len == record.len;
}

/* ---- file headers ---------------------------------------------------------------------------- */

void block_header_encode(uint8_t to[BLOCK_HEAD_BYTES], uint32_t seed,
                         const struct block_header *head)
{
    memcpy(to, BLOCK_MAGIC, sizeof(BLOCK_MAGIC) - 1);
    put_u64(to + 8, head->first);
    put_u64(to + 16, head->last);
    put_u32(to + 24, head->index_at);
    put_u32(to + 28, head->run_count);
    put_u32(to + 32, head->index_crc);
    put_u32(to + HEAD_CRC_AT, crc32c(seed, to, HEAD_CRC_AT));
}

bool block_header_decode(const uint8_t from[BLOCK_HEAD_BYTES], uint32_t seed,
                         struct block_header *ret)
{
    const struct block_header head = {.first = get_u64(from + 8),
                                      .last = get_u64(from + 16),
                                      .index_at = get_u32(from + 24),
                                      .run_count = get_u32(from + 28),
                                      .index_crc = get_u32(from + 32)};
    if (memcmp(from, BLOCK_MAGIC, sizeof(BLOCK_MAGIC) - 1) != 0 ||
        get_u32(from + HEAD_CRC_AT) != crc32c(seed, from, HEAD_CRC_AT) ||
        head.index_at + (uint64_t)head.run_count * sizeof(struct block_index_entry) >
            BLOCK_BYTES_MAX) {
        return false;
    }
    *ret = head;
    return true;
}

/* ---- indexes --------------------------------------------------------------------------------- */

/* Returns the position of the first index entry that starts at or after `seq`. */
static uint32_t first_run_at_or_after(const struct block_index *index, uint64_t seq)
{
    uint32_t low = 0;
    uint32_t high = index->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (index->at[middle].span.first < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Returns the position of the first index entry that could contain `seq` or a later sequence
 * number. */
static uint32_t first_run_covering(const struct block_index *index, uint64_t seq)
{
    return first_run_at_or_after(index, seq < BLOCKS_SPAN ? 0 : seq - (BLOCKS_SPAN - 1));
}

static bool index_run_can_append(const struct block_index_entry *run, uint64_t seq, uint32_t offset,
                                 uint32_t bytes)
{
    uint64_t bit = seq - run->span.first;
    return seq > run->span.first && bit < BLOCKS_SPAN && run->span.mask >> bit == 0 &&
           run->offset + run->bytes == offset && run->bytes + bytes <= BLOCK_RUN_BYTES;
}

void block_index_add(struct block *block, const struct blocks_message *message, uint32_t offset)
{
    struct block_index *index = &block->index;
    uint64_t seq = message->seq;
    uint32_t bytes = (uint32_t)(BLOCKS_RECORD_HEAD + message->bytes.len);
    if (index->count == 0 || !index_run_can_append(&index->at[index->newest], seq, offset, bytes)) {
        if (index->count == index->size) {
            index->size = index->size == 0 ? 2 : index->size * 2;
            index->at = mem_resize(index->at, index->size * sizeof(index->at[0]));
        }
        uint32_t at = first_run_at_or_after(index, seq);
        memmove(&index->at[at + 1], &index->at[at], (index->count - at) * sizeof(index->at[0]));
        index->at[at] = (struct block_index_entry){.span.first = seq, .offset = offset};
        index->newest = at;
        index->count++;
    }
    struct block_index_entry *run = &index->at[index->newest];
    run->span.mask |= UINT64_C(1) << (seq - run->span.first);
    run->bytes += bytes;
    block->head.first = index->at[0].span.first;
    block->head.last = seq > block->head.last ? seq : block->head.last;
}

struct bytes block_index_as_bytes(const struct block_index *index)
{
    return bytes_of(index->at, index->count * sizeof(index->at[0]));
}

uint64_t block_index_present_seq_mask(const struct block_index *index, uint64_t first)
{
    uint64_t mask = 0;
    for (uint32_t i = first_run_covering(index, first); i < index->count; i++) {
        struct blocks_seq_mask span = index->at[i].span;
        if (span.first > first && span.first - first >= BLOCKS_SPAN) {
            break;
        }
        mask |= blocks_seq_mask_rebase(span, first);
    }
    return mask;
}

struct block_index_entry *block_index_find(const struct block_index *index, uint64_t seq)
{
    for (uint32_t i = first_run_covering(index, seq);
         i < index->count && index->at[i].span.first <= seq; i++) {
        if ((blocks_seq_mask_rebase(index->at[i].span, seq) & 1) != 0) {
            return &index->at[i];
        }
    }
    return NULL;
}

void block_index_done(struct block_index *index)
{
    mem_free(index->at);
    *index = (struct block_index){0};
}
