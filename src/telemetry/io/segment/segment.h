/* Defines the segment format. A segment is the file to which a node appends the batches of log
 * lines that it ingests, one record per batch.
 *
 * The segment is the write-ahead log for log lines. Searches read it directly until it is sealed
 * into a part (see part.h). It has no file header, so any prefix of whole records is also a valid
 * segment.
 *
 *   record = size of the batch u32 | crc32c of the next 36 bytes and the size u32 |
 *            crc32c of the batch u32 | id 16 | oldest time i64 | newest time i64 | batch */
#ifndef SEGMENT_SEGMENT_H
#define SEGMENT_SEGMENT_H

#include "lines/batch.h"

enum {
    SEGMENT_HEAD_BYTES = 44,
    SEGMENT_RECORD_MAX = SEGMENT_HEAD_BYTES + BATCH_BYTES_MAX,
    SEGMENT_FULL_BYTES = 32 * 1024 * 1024, /* no record starts beyond this offset */
    SEGMENT_BYTES_MAX = SEGMENT_FULL_BYTES + SEGMENT_RECORD_MAX
};

struct segment_record {
    struct batch_id id;
    int64_t oldest; /* earliest timestamp of the batch's lines */
    int64_t newest;
    size_t size; /* size of the whole record, including its header */
    uint32_t batch_crc;
    struct bytes batch; /* points into the caller's buffer */
};

/* Fills in the header (the first SEGMENT_HEAD_BYTES) of a record. The header must be followed by a
 * batch with at least one line. If `salt` is empty, the ID is the hash of the batch, so a batch
 * that is sent again counts only once. Otherwise the ID is the hash of `salt`, which must be unique
 * to this batch. */
void segment_record_finish(uint8_t *record, size_t size, struct bytes salt);
/* Adds the mark and the arrival stamp (see batch_id.h) to the ID of a finished record. */
void segment_record_set_dedup_and_stamp(uint8_t *record, bool merges, uint32_t stamp);
/* Updates a record's header after its batch was rewritten, keeping the ID. The batch must have at
 * least one line. */
void segment_record_update_head(uint8_t *record, size_t size);
/* Fills in the header of a record that was rebuilt from the lines of the batch `id`. */
void segment_record_finish_with_id(uint8_t *record, size_t size, const struct batch_id *id);
/* Parses and verifies the record header at the start of `from`, without reading the batch. Returns
 * ERR_INCOMPLETE if `from` is too short, or ERR_CORRUPT. */
ERR_CHECKED enum err segment_head_read(struct bytes from, struct segment_record *ret_record);
/* Parses a record like segment_head_read, and also returns the batch after verifying its
 * checksum. */
ERR_CHECKED enum err segment_record_read(struct bytes from, struct segment_record *ret_record);

#endif
