/* Implements a bounded single-producer single-consumer ring buffer of records. It passes small
 * messages between two threads without locks, allocation or pointer chasing.
 *
 * The ring makes no system calls, so the producer must wake the consumer after publishing. The
 * producer writes records into the ring and makes them all visible with one store (ring_publish).
 * The consumer reads them in place and releases them with one store
 * (ring_release_consumed_records).
 *
 * Layout: a record is its length (a u32 and 4 unused bytes), followed by its data, padded to a
 * multiple of 8. A record never wraps around: if the space before the end of the buffer is too
 * small, a length of UINT32_MAX tells the consumer to continue at the start.
 *
 * Invariant: a record of ring_max_record_size() bytes fits into an empty ring at any write
 * position. */
#ifndef RING_RING_H
#define RING_RING_H

#include "bytes/bytes.h"

#include <stdatomic.h>

/* The fields of the producer and of the consumer are on separate cache lines. */
struct spsc_byte_ring {
    uint8_t *data;
    size_t mask;
    /* end of the published records, which the consumer may read */
    _Alignas(64) _Atomic size_t tail;
    size_t write;                     /* producer's write position; at or ahead of `tail` */
    size_t head_copy;                 /* producer's cached copy of `head` */
    _Alignas(64) _Atomic size_t head; /* end of the released space, which the producer may reuse */
    size_t read;                      /* consumer's read position; at or ahead of `head` */
    size_t tail_copy;                 /* consumer's cached copy of `tail` */
    _Alignas(64) _Atomic bool producer_blocked;
};

/* Initializes a ring of `capacity` bytes, which must be a power of two and at least 64. A
 * heap-allocated struct spsc_byte_ring, or any object that embeds one, must come from
 * mem_alloc_aligned(64, ...). */
void ring_init(struct spsc_byte_ring *ring, size_t capacity);
/* Frees the ring's buffer. Both threads must have stopped using the ring. */
void ring_free_buffer(struct spsc_byte_ring *ring);
/* Returns the maximum length of a record, in bytes. */
size_t ring_max_record_size(const struct spsc_byte_ring *ring);

/* Reserves space for a record of `len` bytes, aligned to 8, which the producer must fill before
 * ring_publish. Returns NULL if the ring is full; the next ring_release_consumed_records that frees
 * space then returns true. Producer only. */
uint8_t *ring_reserve(struct spsc_byte_ring *ring, size_t len);
/* Marks the producer as waiting for space, as if ring_reserve had failed. Use it when some other
 * limit has been reached, and check that limit again afterwards. Producer only. */
void ring_mark_producer_blocked(struct spsc_byte_ring *ring);
/* True if the producer has been marked as waiting for space (by ring_reserve or
 * ring_mark_producer_blocked) and the consumer has released nothing since. Producer only. */
bool ring_is_producer_blocked(const struct spsc_byte_ring *ring);
/* Makes the records added by ring_reserve visible to the consumer. Returns false if there were no
 * new records. Producer only. */
bool ring_publish(struct spsc_byte_ring *ring);

/* Gets the next record, which stays valid until ring_release_consumed_records. Returns false if
 * there is none. Consumer only. */
bool ring_next(struct spsc_byte_ring *ring, struct bytes *ret_record);
/* Releases all records that ring_next has returned. Returns true if the producer was waiting for
 * space; the caller must then notify it. Consumer only. */
bool ring_release_consumed_records(struct spsc_byte_ring *ring);

#endif
