/* Writes and verifies the record headers of segment files. */
#include "segment/segment.h"

#include "crc/crc32c.h"
#include "lines/batch_id.h"

#include <openssl/sha.h>

enum {
    AT_SIZE = 0,
    AT_HEAD_CRC = 4,
    AT_BATCH_CRC = 8,
    AT_ID = 12,
    AT_OLDEST = AT_ID + BATCH_ID_BYTES,
    AT_NEWEST = AT_OLDEST + 8
};

_Static_assert(AT_NEWEST + 8 == SEGMENT_HEAD_BYTES, "the head of a record");

static uint32_t segment_head_crc(const uint8_t *record)
{
    const uint32_t crc = crc32c(0, record + AT_BATCH_CRC, SEGMENT_HEAD_BYTES - AT_BATCH_CRC);
    return crc32c(crc, record + AT_SIZE, sizeof(uint32_t));
}

/* Derives a batch ID from the bytes `of`. Uses SHA-256, so that an attacker cannot hide another
 * sender's lines by crafting a batch with the same ID. */
static void write_batch_id(struct bytes of, uint8_t *id)
{
    uint8_t digest[SHA256_DIGEST_LENGTH];
    SHA256_CTX context;
    /* The deprecated API is used on purpose. Its OpenSSL 3 replacement loads the providers first,
     * even on a node that does not otherwise need them, and takes a lock for each batch. */
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"
    const bool is_done = SHA256_Init(&context) == 1 &&
                         SHA256_Update(&context, of.data, of.len) == 1 &&
                         SHA256_Final(digest, &context) == 1;
#pragma GCC diagnostic pop
    CHECK(is_done);
    memcpy(id, digest, BATCH_ID_BYTES);
}

void segment_record_update_head(uint8_t *record, size_t size)
{
    CHECK(size > SEGMENT_HEAD_BYTES && size <= SEGMENT_RECORD_MAX);
    const struct bytes batch = bytes_from(bytes_of(record, size), SEGMENT_HEAD_BYTES);
    int64_t oldest = INT64_MAX;
    int64_t newest = 0;
    struct bytes rest = batch;
    struct bytes labels;
    struct bytes lines;
    struct log_entry line;
    while (batch_next_stream(&rest, &labels, &lines)) {
        while (batch_next_line(&lines, &line)) {
            oldest = line.time < oldest ? line.time : oldest;
            newest = line.time > newest ? line.time : newest;
        }
    }
    CHECK(rest.len == 0 && oldest <= newest);
    put_u32(record + AT_SIZE, (uint32_t)batch.len);
    put_u32(record + AT_BATCH_CRC, crc32c(0, batch.data, batch.len));
    put_u64(record + AT_OLDEST, (uint64_t)oldest);
    put_u64(record + AT_NEWEST, (uint64_t)newest);
    put_u32(record + AT_HEAD_CRC, segment_head_crc(record));
}

void segment_record_finish(uint8_t *record, size_t size, struct bytes salt)
{
    const struct bytes batch = bytes_from(bytes_of(record, size), SEGMENT_HEAD_BYTES);
    write_batch_id(salt.len > 0 ? salt : batch, record + AT_ID);
    segment_record_update_head(record, size);
}

void segment_record_finish_with_id(uint8_t *record, size_t size, const struct batch_id *id)
{
    memcpy(record + AT_ID, id->bytes, BATCH_ID_BYTES);
    segment_record_update_head(record, size);
}

void segment_record_set_dedup_and_stamp(uint8_t *record, bool merges, uint32_t stamp)
{
    batch_id_set_dedup_and_stamp((struct batch_id *)(record + AT_ID), merges, stamp);
    put_u32(record + AT_HEAD_CRC, segment_head_crc(record));
}

enum err segment_head_read(struct bytes from, struct segment_record *ret_record)
{
    if (from.len < SEGMENT_HEAD_BYTES) {
        return ERR_INCOMPLETE;
    }
    const uint32_t size = get_u32(from.data + AT_SIZE);
    struct segment_record record = {.oldest = (int64_t)get_u64(from.data + AT_OLDEST),
                                    .newest = (int64_t)get_u64(from.data + AT_NEWEST),
                                    .size = SEGMENT_HEAD_BYTES + (size_t)size,
                                    .batch_crc = get_u32(from.data + AT_BATCH_CRC)};
    if (size == 0 || size > BATCH_BYTES_MAX || record.oldest < 0 || record.oldest > record.newest ||
        get_u32(from.data + AT_HEAD_CRC) != segment_head_crc(from.data)) {
        return ERR_CORRUPT;
    }
    memcpy(record.id.bytes, from.data + AT_ID, BATCH_ID_BYTES);
    *ret_record = record;
    return ERR_OK;
}

enum err segment_record_read(struct bytes from, struct segment_record *ret_record)
{
    struct segment_record record;
    TRY(segment_head_read(from, &record));
    if (from.len < record.size) {
        return ERR_INCOMPLETE;
    }
    record.batch = bytes_of(from.data + SEGMENT_HEAD_BYTES, record.size - SEGMENT_HEAD_BYTES);
    if (record.batch_crc != crc32c(0, record.batch.data, record.batch.len)) {
        return ERR_CORRUPT;
    }
    *ret_record = record;
    return ERR_OK;
}
