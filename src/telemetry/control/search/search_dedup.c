/* Keeps the set of batches that a search has already counted, so that duplicates are skipped. See
 * search_results.h.
 *
 * The set is an open-addressing hash table that stores the hash in each batch id. Files are read
 * newest first, and a batch cannot be in a file whose lines are all older than one of the batch's
 * lines. Batches that cannot appear again are removed whenever the table fills. The table's size
 * therefore depends on how many files overlap in time, not on the time range of the query. */
#include "search/search_results.h"

#include "lines/batch_id.h"

enum {
    SEEN_SLOTS_FIRST = 1024,
    SEEN_SLOTS_MAX = 4 * 1024 * 1024
};

struct seen_batch_slot {
    uint64_t id;
    uint32_t more_id;
    /* 1 + the timestamp, in seconds, of one line of the batch; 0 if the slot is free */
    uint32_t second;
};

static uint32_t time_to_nonzero_seconds(int64_t time)
{
    int64_t second = time > 0 ? time / (int64_t)CLK_S(1) : 0;
    return second < UINT32_MAX ? (uint32_t)second + 1 : UINT32_MAX;
}

/* Returns the slot that holds the id of `wanted`, or else the free slot in which to insert it. */
static struct seen_batch_slot *find_batch_slot(const struct seen_batches *seen,
                                               struct hash_seed seed,
                                               const struct seen_batch_slot *wanted)
{
    for (size_t at = hash_u64(wanted->id ^ seed.k0);; at++) {
        struct seen_batch_slot *slot = &seen->slots[at & (seen->size - 1)];
        if (slot->second == 0 || (slot->id == wanted->id && slot->more_id == wanted->more_id)) {
            return slot;
        }
    }
}

static bool batch_may_appear_in_later_file(const struct seen_batches *seen,
                                           const struct seen_batch_slot *slot)
{
    return slot->second != 0 && (slot->second <= time_to_nonzero_seconds(seen->horizon) ||
                                 (slot->second >= time_to_nonzero_seconds(seen->kept.from) &&
                                  slot->second <= time_to_nonzero_seconds(seen->kept.to)));
}

static enum err prune_and_resize_table(struct seen_batches *seen, struct hash_seed seed)
{
    struct seen_batches next = *seen;
    next.count = 0;
    for (size_t i = 0; i < seen->size; i++) {
        next.count += batch_may_appear_in_later_file(seen, &seen->slots[i]) ? 1 : 0;
    }
    if (next.count > (size_t)SEEN_SLOTS_MAX / 8 * 5) {
        return ERR_FULL;
    }
    next.size = SEEN_SLOTS_FIRST;
    while (next.size < 2 * next.count && next.size < SEEN_SLOTS_MAX) {
        next.size *= 2;
    }
    next.slots = mem_alloc_array(next.size, sizeof(*next.slots));
    for (size_t i = 0; i < seen->size; i++) {
        if (batch_may_appear_in_later_file(seen, &seen->slots[i])) {
            *find_batch_slot(&next, seed, &seen->slots[i]) = seen->slots[i];
        }
    }
    mem_free(seen->slots);
    *seen = next;
    return ERR_OK;
}

enum err seen_batches_add(struct seen_batches *seen, struct hash_seed seed,
                          const struct batch_id *id, int64_t time)
{
    if (seen->count >= seen->size / 4 * 3 && prune_and_resize_table(seen, seed) != ERR_OK) {
        return ERR_FULL;
    }
    const struct seen_batch_slot wanted = {get_u64(id->bytes), id->bytes[BATCH_HASH_BYTES - 1],
                                           time_to_nonzero_seconds(time)};
    struct seen_batch_slot *slot = find_batch_slot(seen, seed, &wanted);
    if (slot->second != 0) {
        return ERR_EXISTS;
    }
    *slot = wanted;
    seen->count++;
    return ERR_OK;
}

size_t seen_batches_memory(const struct seen_batches *seen)
{
    return seen->size * sizeof(struct seen_batch_slot);
}

void seen_batches_done(struct seen_batches *seen)
{
    mem_free(seen->slots);
}
