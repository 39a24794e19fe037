/* Implements the single-producer single-consumer ring buffer of records. Positions only increase.
 * They may overflow size_t safely, because the capacity is a power of two. */
#include "ring/ring.h"

#include "check/check.h"
#include "mem/mem.h"

enum {
    RECORD_HEAD = 8
};

static const uint32_t WRAP_MARKER = UINT32_MAX;

void ring_init(struct spsc_byte_ring *ring, size_t capacity)
{
    CHECK(capacity >= 64 && capacity <= UINT32_MAX && (capacity & (capacity - 1)) == 0);
    *ring = (struct spsc_byte_ring){.data = mem_alloc_aligned(64, capacity), .mask = capacity - 1};
}

void ring_free_buffer(struct spsc_byte_ring *ring)
{
    mem_free(ring->data);
    ring->data = NULL;
}

size_t ring_max_record_size(const struct spsc_byte_ring *ring)
{
    return (ring->mask + 1) / 2 - RECORD_HEAD;
}

static size_t padded_record_size(size_t len)
{
    return RECORD_HEAD + (len + 7) / 8 * 8;
}

static bool has_free_bytes(const struct spsc_byte_ring *ring, size_t need)
{
    return ring->write + need - ring->head_copy <= ring->mask + 1;
}

void ring_mark_producer_blocked(struct spsc_byte_ring *ring)
{
    atomic_store(&ring->producer_blocked, true);
}

bool ring_is_producer_blocked(const struct spsc_byte_ring *ring)
{
    return atomic_load(&ring->producer_blocked);
}

/* Returns whether `need` bytes are free, and sets the `producer_blocked` flag if not. The final
 * check and the consumer's ring_release_consumed_records use sequentially consistent atomics, so
 * either the producer sees the freed space or the consumer sees the flag. */
static bool check_space_or_mark_blocked(struct spsc_byte_ring *ring, size_t need)
{
    if (has_free_bytes(ring, need)) {
        return true;
    }
    ring->head_copy = atomic_load_explicit(&ring->head, memory_order_acquire);
    if (has_free_bytes(ring, need)) {
        return true;
    }
    ring_mark_producer_blocked(ring);
    ring->head_copy = atomic_load(&ring->head);
    return has_free_bytes(ring, need);
}

uint8_t *ring_reserve(struct spsc_byte_ring *ring, size_t len)
{
    CHECK(len <= ring_max_record_size(ring));
    size_t need = padded_record_size(len);
    size_t at = ring->write & ring->mask;
    size_t rest = ring->mask + 1 - at;
    size_t skipped = rest < need ? rest : 0;
    if (!check_space_or_mark_blocked(ring, need + skipped)) {
        return NULL;
    }
    if (skipped > 0) {
        put_u32(ring->data + at, WRAP_MARKER);
        at = 0;
    }
    put_u32(ring->data + at, (uint32_t)len);
    ring->write += need + skipped;
    return ring->data + at + RECORD_HEAD;
}

bool ring_publish(struct spsc_byte_ring *ring)
{
    if (atomic_load_explicit(&ring->tail, memory_order_relaxed) == ring->write) {
        return false;
    }
    atomic_store_explicit(&ring->tail, ring->write, memory_order_release);
    return true;
}

bool ring_next(struct spsc_byte_ring *ring, struct bytes *ret_record)
{
    if (ring->read == ring->tail_copy) {
        ring->tail_copy = atomic_load_explicit(&ring->tail, memory_order_acquire);
        if (ring->read == ring->tail_copy) {
            return false;
        }
    }
    size_t at = ring->read & ring->mask;
    uint32_t len = get_u32(ring->data + at);
    if (len == WRAP_MARKER) {
        ring->read += ring->mask + 1 - at;
        at = 0;
        len = get_u32(ring->data);
    }
    ring->read += padded_record_size(len);
    *ret_record = bytes_of(ring->data + at + RECORD_HEAD, len);
    return true;
}

bool ring_release_consumed_records(struct spsc_byte_ring *ring)
{
    if (atomic_load_explicit(&ring->head, memory_order_relaxed) == ring->read) {
        return false;
    }
    atomic_store(&ring->head, ring->read);
    return atomic_load(&ring->producer_blocked) && atomic_exchange(&ring->producer_blocked, false);
}
