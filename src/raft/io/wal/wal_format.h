/* Defines the on-disk format of the WAL's records and segment headers.
 * docs/internals/disk-format.md has the full tables.
 *
 * Record (little-endian, begins at a multiple of 8; payload padded with zeros to a multiple of 8):
 *    0  4  header crc: crc32c of bytes 4..63, seeded
 *    4  4  payload crc: crc32c of the payload, seeded
 *    8  4  magic "FWAL"
 *   12  4  payload length
 *   16  8  sequence
 *   24  8  index: depends on the kind
 *   32  8  term: depends on the kind
 *   40  8  time: milliseconds since 1970 (ENTRY, CARRIED)
 *   48  4  group; 0 for SEGMENT and SEAL
 *   52  4  behind: number of earlier records in the same disk write
 *   56  1  kind
 *   57  1  detail: depends on the kind
 *   58  1  version of the record, 1
 *   59  1  zero
 *   60  4  back: distance in sequence numbers to the group's previous record
 *
 *   kind        index            term           detail           payload
 *   SEGMENT     segment number   0              format (1)       state of all groups
 *   HARD_STATE  vote             term           1: repairing     -
 *   ENTRY       index            term           raft_entry_kind  command or configuration
 *   TRUNCATE    first removed    0              0                -
 *   SNAPSHOT    snapshot index   snapshot term  1: log replaced  config index (8), configuration
 *   SEAL        0                0              0                -, or zeros that fill a page
 *   DROP        0                0              1: forgotten     -
 *   CARRIED     index            term           kind, flags      as in the original ENTRY
 *
 * The seed is the crc32c of (storage id, segment number). SEGMENT records use the seed 0; they
 * appear only at offset 0 of a segment and have both values in their payload. */
#ifndef WAL_WAL_FORMAT_H
#define WAL_WAL_FORMAT_H

#include "bytes/bytes.h"
#include "err/err.h"
#include "raft/raft.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    WAL_HEADER_BYTES = 64,
    WAL_ALIGN = 8,
    WAL_FORMAT_VERSION = 1,
    WAL_SEGMENT_FIXED_BYTES = 40, /* bytes of a SEGMENT payload before the list of groups */
    WAL_GROUP_FIXED_BYTES = 72, /* bytes per group in a SEGMENT payload, before its configuration */
    WAL_SNAPSHOT_FIXED_BYTES = 8,
};

enum wal_kind {
    WAL_SEGMENT = 1,
    WAL_HARD_STATE,
    WAL_ENTRY,
    WAL_TRUNCATE,
    WAL_SNAPSHOT,
    WAL_SEAL,
    WAL_DROP,
    WAL_CARRIED,
    WAL_KIND_END
};

/* The detail byte of a CARRIED record (an entry copied forward) combines the entry's kind with
 * these flags. */
enum {
    WAL_CARRIED_FIRST = 0x40, /* the first entry of the copy of a group's log */
    WAL_CARRIED_LAST = 0x80,  /* the last entry of the copy; the log has no later entry */
    WAL_CARRIED_KIND = 0x0f
};

/* A record's header, decoded. */
struct wal_record {
    uint64_t sequence;
    uint64_t index;
    uint64_t term;
    uint64_t time_ms;
    uint32_t group;
    uint32_t length; /* payload bytes */
    uint32_t behind;
    uint32_t back; /* the group's previous record has `sequence - back`; 0 if there is none */
    uint32_t payload_crc;
    enum wal_kind kind;
    uint8_t detail;
};

/* Returns the highest sequence that this record proves to be durable: the last record before the
 * disk write that contains this record. */
static inline uint64_t wal_record_watermark(const struct wal_record *record)
{
    return record->sequence - 1 - record->behind;
}

/* Returns the size on disk of a record whose payload has `length` bytes. */
static inline size_t wal_record_size(size_t length)
{
    return WAL_HEADER_BYTES + ((length + WAL_ALIGN - 1) & ~(size_t)(WAL_ALIGN - 1));
}

/* The seed of a segment's checksums. */
uint32_t wal_salt(uint64_t storage_id, uint32_t segment);

/* Encodes a record into wal_record_size(payload.len) bytes at `dest`. The length and payload_crc
 * fields are computed from the payload. */
void wal_record_put(uint8_t *dest, uint32_t salt, const struct wal_record *record,
                    struct bytes payload);

/* Decodes the record header at `at`, where `left` bytes are available. Returns false if there is no
 * header, the header is corrupt, or the payload would extend beyond the available bytes. Does not
 * check the payload. */
bool wal_record_get(const uint8_t *at, size_t left, uint32_t salt, struct wal_record *ret_record);
/* Returns the first offset >= `from`, aligned to WAL_ALIGN, that may be the start of a record
 * header, or `len` if there is none. This is a fast filter for the many offsets that have no
 * header. */
size_t wal_record_seek(const uint8_t *image, size_t from, size_t len);
/* True if the bytes at `at`, even if corrupt, appear to have been written as the record with this
 * sequence. */
bool wal_record_resembles(const uint8_t *at, size_t left, uint64_t sequence);
/* Returns the initial value of the checksums of a record of this kind. */
uint32_t wal_seed(enum wal_kind kind, uint32_t salt);
/* True if the payload after the header at `at` matches its checksum. */
bool wal_payload_ok(const uint8_t *at, uint32_t salt, const struct wal_record *record);

/* True if the record holds a log entry, either the original or a copy that was carried forward. */
static inline bool wal_record_is_entry(const struct wal_record *record)
{
    return record->kind == WAL_ENTRY || record->kind == WAL_CARRIED;
}

static inline enum raft_entry_kind wal_record_entry_kind(const struct wal_record *record)
{
    return (enum raft_entry_kind)(record->kind == WAL_CARRIED ? record->detail & WAL_CARRIED_KIND
                                                              : record->detail);
}

/* The contents of a snapshot mark. `index` is 0 if there is no mark. */
struct wal_mark {
    raft_index index;
    raft_term term;
    raft_index config_index;
    struct bytes config; /* encoded, borrowed */
};

/* A group's state in a segment header. */
struct wal_group_state {
    raft_group_id group;
    bool dropped; /* the group was dropped, and only its hard state remains */
    struct raft_hard_state hard;
    uint64_t last_sequence; /* sequence of the group's last record; 0 if it has none */
    raft_index last;
    raft_term last_term;
    struct wal_mark snapshot;
};

struct wal_segment_head {
    uint32_t format;
    uint32_t segment_bytes;
    uint64_t storage_id;
    uint32_t number;
    uint32_t group_count;
    bool unknown_loss; /* groups that are not listed may have been lost */
};

/* Append the payload of a segment header to a buffer: first the head, then group_count group
 * states. ERR_FULL if the buffer is full. */
ERR_CHECKED enum err wal_head_encode(const struct wal_segment_head *head, struct buf *to);
ERR_CHECKED enum err wal_group_encode(const struct wal_group_state *state, struct buf *to);
/* Decode the payload of a segment header. Errors: ERR_MISMATCH for a newer format (ret_head's
 * format is then set), ERR_CORRUPT. The configuration of a group's snapshot is borrowed from the
 * input and has been checked to be decodable. */
ERR_CHECKED enum err wal_head_decode(struct reader *from, struct wal_segment_head *ret_head);
ERR_CHECKED enum err wal_group_decode(struct reader *from, struct wal_group_state *ret_state);

/* Encode and decode the payload of a SNAPSHOT record; the index and term are in the record header.
 * The decoded mark points into the payload, and its configuration has been checked to be
 * decodable. */
ERR_CHECKED enum err wal_snapshot_encode(const struct raft_snapshot_meta *meta, struct buf *to);
ERR_CHECKED enum err wal_snapshot_decode(struct bytes payload, const struct wal_record *record,
                                         struct wal_mark *ret_mark);
/* Converts a snapshot mark to Raft's snapshot metadata by decoding its configuration. The result is
 * all zero if there is no mark. */
struct raft_snapshot_meta wal_mark_meta(const struct wal_mark *mark);

/* Writes a segment's file name, such as "wal-0000002a", to `dest`, which must hold DISK_NAME_MAX
 * bytes. */
void wal_segment_name(uint32_t number, char *dest);
/* Parses the segment number from a file name. Returns false if it is not the name of a segment. */
bool wal_segment_parse(const char *name, uint32_t *ret_number);

#endif
