/* Holds the records of the AP store in memory, indexed by key and by arrival number, and keeps
 * their counts and digests. */
#include "ap_store/ap_store_priv.h"
#include "mem/mem.h"

static bool entry_has_key(const struct map_node *node, const void *key)
{
    return bytes_eq(CONTAINER_OF_CONST(node, struct soft_entry, by_key)->record.key,
                    *(const struct bytes *)key);
}

struct soft_entry *soft_find(const struct soft *soft, struct bytes key)
{
    struct map_node *node =
        map_find(&soft->store.by_key, hash_bytes(soft->cfg.seed, key), entry_has_key, &key);
    return node != NULL ? CONTAINER_OF(node, struct soft_entry, by_key) : NULL;
}

/* ---- index by arrival number ----------------------------------------------------------------- */

static size_t first_slot_after(const struct soft_store *store, uint64_t arrival)
{
    size_t low = 0;
    size_t high = store->slot_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (store->slots[middle].arrival <= arrival) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct soft_entry *soft_after(const struct soft *soft, uint64_t *cursor)
{
    const struct soft_store *store = &soft->store;
    if (*cursor >= store->arrival) {
        return NULL;
    }
    for (size_t i = first_slot_after(store, *cursor); i < store->slot_count; i++) {
        if (store->slots[i].entry != NULL) {
            *cursor = store->slots[i].arrival;
            return store->slots[i].entry;
        }
    }
    *cursor = store->arrival;
    return NULL;
}

/* Gives the entry the next arrival number and appends it to the slot array. A full array is first
 * compacted and resized so that half of it is free. */
static void give_slot(struct soft_store *store, struct soft_entry *entry)
{
    if (store->slot_count == store->slot_room) {
        size_t kept = 0;
        for (size_t i = 0; i < store->slot_count; i++) {
            if (store->slots[i].entry != NULL) {
                store->slots[kept++] = store->slots[i];
            }
        }
        store->slot_count = kept;
        store->slot_room = 2 * kept + 16;
        store->slots = mem_resize(store->slots, store->slot_room * sizeof(*store->slots));
    }
    entry->arrival = ++store->arrival;
    store->slots[store->slot_count++] = (struct soft_slot){entry->arrival, entry};
}

/* ---- inserting and dropping records ---------------------------------------------------------- */

static uint64_t record_bytes(const struct soft_record *record)
{
    return record->key.len + record->value.len;
}

/* Adds the record to the counts and digests if `sign` is 1, or subtracts it if `sign` is UINT64_MAX
 * (unsigned -1). */
static void count_record(struct soft *soft, const struct soft_record *record, uint64_t sign)
{
    struct soft_counts *counts = &soft->counts;
    if (record->gone) {
        counts->removals += sign;
        counts->removal_bytes += sign * record_bytes(record);
        return;
    }
    const struct soft_dot *dot = &record->dot;
    uint64_t hash = hash_u64(hash_u64(hash_u64(dot->owner) + dot->incarnation) + dot->counter);
    counts->records += sign;
    counts->bytes += sign * record_bytes(record);
    counts->digest += sign * hash;
    soft->store.digests[dot->owner] += sign * hash;
}

static void unlink_entry(struct soft *soft, struct soft_entry *entry)
{
    struct soft_store *store = &soft->store;
    struct soft_slot *slot = &store->slots[first_slot_after(store, entry->arrival - 1)];
    CHECK(slot->entry == entry);
    slot->entry = NULL;
    map_remove(&store->by_key, &entry->by_key);
    heap_remove(&store->timers, &entry->timer);
    list_remove(&entry->removal);
    count_record(soft, &entry->record, UINT64_MAX);
}

static void tell_change(struct soft *soft, const struct soft_record *is,
                        const struct soft_entry *old)
{
    const struct soft_record *was = old != NULL && !old->record.gone ? &old->record : NULL;
    bool is_same = was == NULL
                       ? is->gone
                       : !is->gone && is->lapsed == was->lapsed && bytes_eq(is->value, was->value);
    if (!is_same) {
        soft->env.changed(soft->env.self, is, was);
    }
}

void soft_drop(struct soft *soft, struct soft_entry *entry)
{
    struct soft_record is = entry->record;
    is.value = bytes_of(entry->bytes, 0);
    is.gone = true;
    is.lapsed = false;
    /* The file must be rewritten if it still holds this record, or a record that this unsaved
     * removal replaced. */
    soft->must_save_anew |= !entry->record.gone || entry->arrival > soft->saved;
    /* Advance the clock, so that future writes of this key win on nodes that still hold the dropped
     * record. */
    soft_clock_meet(soft, is.stamp + 1);
    unlink_entry(soft, entry);
    tell_change(soft, &is, entry);
    mem_free(entry);
}

bool soft_has_room(const struct soft *soft, const struct soft_entry *old,
                   const struct soft_record *record, uint32_t times)
{
    bool replaces = old != NULL && !old->record.gone;
    uint64_t freed = replaces ? record_bytes(&old->record) : 0;
    if (record->gone || (replaces && record_bytes(record) <= freed)) {
        return true;
    }
    return (replaces || soft->counts.records < (uint64_t)times * soft->cfg.records_max) &&
           soft->counts.bytes - freed + record_bytes(record) <= times * soft->cfg.bytes_max;
}

static struct soft_entry *entry_of_record(const struct soft_record *record)
{
    struct soft_entry *entry = mem_alloc(sizeof(*entry) + record_bytes(record));
    entry->record = *record;
    entry->record.key.data = entry->bytes;
    entry->record.value.data = entry->bytes + record->key.len;
    bytes_copy(entry->bytes, record->key);
    bytes_copy(entry->bytes + record->key.len, record->value);
    list_init(&entry->removal);
    return entry;
}

void soft_install(struct soft *soft, struct soft_entry *old, const struct soft_record *record,
                  clk_ns until)
{
    struct soft_store *store = &soft->store;
    struct soft_entry *entry = entry_of_record(record);
    uint64_t hash = old != NULL ? old->by_key.hash : hash_bytes(soft->cfg.seed, record->key);
    if (old != NULL) {
        entry->renewed = record->gone ? 0 : old->renewed;
        unlink_entry(soft, old);
    }
    map_insert(&store->by_key, &entry->by_key, hash);
    give_slot(store, entry);
    (void)soft_vector_name(&soft->vector, record->origin);
    count_record(soft, record, 1);
    entry->until = until;
    if (record->gone) {
        list_push_back(&store->removals, &entry->removal);
    } else if (until != CLK_NEVER) {
        heap_set(&store->timers, &entry->timer, until);
    }
    tell_change(soft, &entry->record, old);
    mem_free(old);
    while (soft->counts.removals > soft->cfg.records_max ||
           soft->counts.removal_bytes > soft->cfg.bytes_max / 2) {
        soft->counts.forgotten_early++;
        soft_drop(soft, CONTAINER_OF(store->removals.next, struct soft_entry, removal));
    }
}

void soft_store_done(struct soft_store *store)
{
    for (size_t i = 0; i < store->slot_count; i++) {
        mem_free(store->slots[i].entry);
    }
    mem_free(store->slots);
    map_done(&store->by_key);
    heap_done(&store->timers);
}
