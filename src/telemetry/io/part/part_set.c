/* Implements a set of strings that are numbered in insertion order.
 *
 * The set uses open addressing and only 12 to 20 bytes of overhead per key, because a segment can
 * have half a million batches. The numbers do not depend on the hash seed. */
#include "part/part_set.h"

#include "mem/mem.h"
#include "process/process.h"

enum {
    SLOTS_MIN = 16
};

void part_string_set_init(struct part_string_set *set, uint32_t count_max, size_t bytes_max)
{
    *set = (struct part_string_set){.count_max = count_max};
    buf_init(&set->keys, bytes_max);
    process_random(&set->seed, sizeof(set->seed));
}

void part_string_set_done(struct part_string_set *set)
{
    buf_done(&set->keys);
    mem_free(set->ends);
    mem_free(set->slots);
    *set = (struct part_string_set){.keys = set->keys,
                                    .count_max = set->count_max,
                                    .seed = set->seed,
                                    .ignored_bytes = set->ignored_bytes};
}

void part_string_set_clear(struct part_string_set *set)
{
    if (set->slot_count > SLOTS_MIN) {
        part_string_set_done(set);
    } else if (set->count > 0) {
        memset(set->slots, 0, SLOTS_MIN * sizeof(*set->slots));
        buf_clear(&set->keys);
        set->count = 0;
    }
}

struct bytes part_string_set_get(const struct part_string_set *set, uint32_t number)
{
    CHECK(number < set->count);
    const struct bytes until = bytes_of(set->keys.data, set->ends[number]);
    return bytes_from(until, number == 0 ? 0 : set->ends[number - 1]);
}

/* Returns the slot that holds the key's number plus one, or the empty slot where the key would be
 * inserted. */
static uint32_t *find_set_slot(const struct part_string_set *set, struct bytes key)
{
    const struct bytes compared = bytes_of(key.data, key.len - set->ignored_bytes);
    for (uint64_t at = hash_bytes(set->seed, compared);; at++) {
        uint32_t *slot = &set->slots[at & (set->slot_count - 1)];
        if (*slot == 0) {
            return slot;
        }
        const struct bytes known = part_string_set_get(set, *slot - 1);
        if (known.len == key.len && bytes_has_prefix(known, compared)) {
            return slot;
        }
    }
}

static void set_grow(struct part_string_set *set)
{
    set->slot_count = set->slot_count == 0 ? SLOTS_MIN : set->slot_count * 2;
    set->ends = mem_resize(set->ends, set->slot_count / 2 * sizeof(*set->ends));
    mem_free(set->slots);
    set->slots = mem_alloc_array(set->slot_count, sizeof(*set->slots));
    for (uint32_t number = 0; number < set->count; number++) {
        *find_set_slot(set, part_string_set_get(set, number)) = number + 1;
    }
}

bool part_string_set_intern(struct part_string_set *set, struct bytes key, uint32_t *ret_number)
{
    if (set->count == set->slot_count / 2) {
        set_grow(set);
    }
    uint32_t *slot = find_set_slot(set, key);
    if (*slot == 0) {
        if (set->count == set->count_max || buf_append(&set->keys, key) != ERR_OK) {
            return false;
        }
        set->ends[set->count++] = (uint32_t)set->keys.len;
        *slot = set->count;
    }
    *ret_number = *slot - 1;
    return true;
}
