/* Writes and reads packs. A pack holds entries of the access log that have the same millisecond, in
 * a binary form (ADR 0101).
 *
 *   pack  = size of the pack u32 | bytes of all its lines u32 | time in ms u64 |
 *           number of entries - 1 u8 | { entry }
 *   entry = changed texts (11 bits) and flags (5 bits) u16 | [ trace ID 16 | span ID 8 ] |
 *           [ parent ID 8 ] | { changed text blob } | { number varint }
 *
 * An entry stores only the texts that differ from those of the previous entry. Before the first
 * entry of a pack, all texts are empty. Removing entries therefore never makes a pack larger. */
#ifndef REQUEST_PACK_REQUEST_PACK_H
#define REQUEST_PACK_REQUEST_PACK_H

#include "request_pack/request_line.h"

enum {
    REQUEST_PACK_ENTRIES_MAX = 256,
    /* the most bytes that adding one entry writes */
    REQUEST_PACK_GROWTH_MAX = REQUEST_TEXTS_BYTES_MAX + 256
};

/* Writes a sequence of packs. The bytes up to `end` are complete packs at all times. */
struct access_log_pack_writer {
    uint8_t *end;
    /* The fields below are private. */
    uint8_t *pack;                     /* the last pack, or NULL */
    struct bytes texts[REQUEST_TEXTS]; /* the texts of the last entry, inside `pack` */
};

static inline struct access_log_pack_writer request_packer_at(uint8_t *start)
{
    return (struct access_log_pack_writer){.end = start};
}

/* Appends the entry to the last pack, or starts a new pack. The caller provides the memory. */
void request_packer_add(struct access_log_pack_writer *packer, const struct request_entry *entry);

struct request_pack {
    struct bytes whole; /* the encoded pack */
    uint64_t time_ms;
    uint32_t count;      /* number of entries, at least 1 */
    uint32_t line_bytes; /* total length of the entries' lines */
};

/* Removes the next pack from the front of `*packs`, without reading its entries. Returns false at
 * the end, and on a malformed header. */
bool request_pack_next(struct bytes *packs, struct request_pack *ret_pack);

/* An iterator over the entries of a pack. */
struct request_cursor {
    struct request_entry entry; /* the current entry; its texts point into the pack */
    unsigned changed;           /* bit i is set if text i differs from that of the previous entry */
    /* The fields below are private. */
    struct reader from;
    uint32_t left;
    size_t text_bytes;
};

void request_cursor_init(struct request_cursor *cursor, const struct request_pack *pack);
/* Moves to the next entry. Returns false at the end, and on a malformed entry. */
bool request_cursor_next(struct request_cursor *cursor);
/* After request_cursor_next has returned false: true if the whole pack was well-formed. */
bool request_cursor_is_at_end(const struct request_cursor *cursor);

#endif
