/* Implements sets of IP networks. Two networks are either disjoint, or one contains the other. */
#include "map/ip_set.h"

#include "check/check.h"

#include <string.h>

struct ip_range ip_range_of(struct bytes address, size_t bits)
{
    static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};
    CHECK((address.len == 4 || address.len == 16) && bits <= 8 * address.len);
    if (bits >= 8 * sizeof(mapped) && memcmp(address.data, mapped, sizeof(mapped)) == 0) {
        address = bytes_from(address, sizeof(mapped));
        bits -= 8 * sizeof(mapped);
    }
    struct ip_range range = {{(uint8_t)address.len}, {(uint8_t)address.len}};
    for (size_t i = 0; i < address.len; i++) {
        const size_t fixed = bits > 8 * i ? min_u64(bits - 8 * i, 8) : 0;
        const uint8_t host = (uint8_t)(0xff >> fixed);
        range.first[1 + i] = address.data[i] & (uint8_t)~host;
        range.last[1 + i] = address.data[i] | host;
    }
    return range;
}

/* Of two networks that begin at the same address, the larger one comes first. */
static bool range_sorts_before(const struct ip_range *a, const struct ip_range *b)
{
    const int order = memcmp(a->first, b->first, IP_KEY_BYTES);
    return order != 0 ? order < 0 : memcmp(a->last, b->last, IP_KEY_BYTES) > 0;
}

/* Stores `range` in the subtree at `root` of a max-heap, whose root is vacant. */
static void restore_heap_order(struct ip_range *heap, size_t count, size_t root,
                               struct ip_range range)
{
    for (size_t child = 2 * root + 1; child < count; child = 2 * root + 1) {
        child += child + 1 < count && range_sorts_before(&heap[child], &heap[child + 1]) ? 1 : 0;
        if (!range_sorts_before(&range, &heap[child])) {
            break;
        }
        heap[root] = heap[child];
        root = child;
    }
    heap[root] = range;
}

struct ip_set ip_set_of(struct ip_range *ranges, size_t count)
{
    /* This is heapsort, because the core layer cannot call qsort. */
    for (size_t i = count / 2; i > 0; i--) {
        restore_heap_order(ranges, count, i - 1, ranges[i - 1]);
    }
    for (size_t left = count; left > 1; left--) {
        const struct ip_range last = ranges[left - 1];
        ranges[left - 1] = ranges[0];
        restore_heap_order(ranges, left - 1, 0, last);
    }
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        if (kept == 0 || memcmp(ranges[i].first, ranges[kept - 1].last, IP_KEY_BYTES) > 0) {
            ranges[kept++] = ranges[i];
        }
    }
    return (struct ip_set){ranges, kept};
}

bool ip_set_has(const struct ip_set *set, struct bytes address)
{
    const struct ip_range key = ip_range_of(address, 8 * address.len);
    size_t low = 0;
    size_t high = set->count;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (memcmp(key.first, set->ranges[middle].first, IP_KEY_BYTES) < 0) {
            high = middle;
        } else if (memcmp(key.first, set->ranges[middle].last, IP_KEY_BYTES) > 0) {
            low = middle + 1;
        } else {
            return true;
        }
    }
    return false;
}
