/* Removes repeated entries from one batch, with a hash table of the entries that are kept.
 *
 * The hash is a CRC, because SipHash would cost as much as decoding the entry. A sender can make
 * CRCs collide, so the number of probes is bounded; such a sender only keeps its own duplicates. */
#include "ingest/ingest_dedup.h"

#include "crc/crc32c.h"
#include "mem/mem.h"

enum {
    UNIQUE_PROBES_MAX = 64
};

/* A kept entry, as offsets in the compacted batch. */
struct dedup_slot {
    uint32_t stream_at;
    uint32_t line_at; /* 0 if the slot is free */
};

struct batch_dedup {
    uint8_t *batch;
    size_t len; /* bytes of the compacted batch so far */
    struct dedup_slot *slots;
    size_t slot_count;
    uint64_t seed;
    /* The fields below describe the current stream. */
    size_t stream_at;
    size_t labels_len; /* including the length prefix */
    uint32_t labels_crc;
};

static void dedup_append_to_output(struct batch_dedup *self, struct bytes bytes)
{
    if (bytes.data != self->batch + self->len) {
        memmove(self->batch + self->len, bytes.data, bytes.len);
    }
    self->len += bytes.len;
}

/* Returns whether the encoded line is new in the current stream, and then records it as the next
 * line to keep. Lines and labels have length prefixes, so equal leading bytes mean equal values. */
static bool dedup_remember_line_if_new(struct batch_dedup *self, struct bytes line)
{
    const uint64_t hash = hash_u64(self->seed ^ crc32c(self->labels_crc, line.data, line.len));
    for (size_t i = 0; i < UNIQUE_PROBES_MAX; i++) {
        struct dedup_slot *slot = &self->slots[(hash + i) % self->slot_count];
        if (slot->line_at == 0) {
            *slot = (struct dedup_slot){(uint32_t)self->stream_at, (uint32_t)self->len};
            break;
        }
        if (memcmp(self->batch + slot->line_at, line.data, line.len) == 0 &&
            memcmp(self->batch + slot->stream_at, self->batch + self->stream_at,
                   self->labels_len) == 0) {
            return false;
        }
    }
    return true;
}

/* `head` is the stream's labels and the size of its lines. */
static void dedup_stream(struct batch_dedup *self, struct bytes head, struct bytes lines)
{
    self->stream_at = self->len;
    self->labels_len = head.len - sizeof(uint32_t);
    self->labels_crc = crc32c(0, head.data, self->labels_len);
    dedup_append_to_output(self, head);
    const size_t lines_at = self->len;
    struct log_entry line;
    for (const uint8_t *at = lines.data; batch_next_line(&lines, &line); at = lines.data) {
        const struct bytes encoded = bytes_of(at, (size_t)(lines.data - at));
        if (dedup_remember_line_if_new(self, encoded)) {
            dedup_append_to_output(self, encoded);
        }
    }
    put_u32(self->batch + lines_at - sizeof(uint32_t), (uint32_t)(self->len - lines_at));
    self->len = self->len > lines_at ? self->len : self->stream_at;
}

size_t ingest_dedup_batch(uint8_t *batch, size_t size, uint32_t lines, struct hash_seed seed)
{
    struct batch_dedup self = {.slot_count = 2 * (size_t)lines + 1, .seed = seed.k0};
    self.batch = batch;
    self.slots = mem_alloc_array(self.slot_count, sizeof(*self.slots));
    struct bytes rest = bytes_of(batch, size);
    struct bytes labels;
    struct bytes of_stream;
    for (const uint8_t *at = rest.data; batch_next_stream(&rest, &labels, &of_stream);
         at = rest.data) {
        dedup_stream(&self, bytes_of(at, (size_t)(of_stream.data - at)), of_stream);
    }
    mem_free(self.slots);
    return self.len;
}
