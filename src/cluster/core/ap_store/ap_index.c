/* Holds the records of the AP store in memory, indexed by key and by arrival number, and keeps
 * their counts and digests. */
#include "ap_store/ap_store_priv.h"
#include "mem/mem.h"

static bool entry_has_key(const struct map_node *node, const void *key)
{
    return bytes_eq(CONTAINER_OF_CONST(node, struct ap_stored_record, by_key)->record.key,
                    *(const struct bytes *)key);
}

struct ap_stored_record *ap_index_find(const struct ap_store *store, struct bytes key)
{
    struct map_node *node =
        map_find(&store->index.by_key, hash_bytes(store->cfg.seed, key), entry_has_key, &key);
    return node != NULL ? CONTAINER_OF(node, struct ap_stored_record, by_key) : NULL;
}

/* ---- index by arrival number ----------------------------------------------------------------- */

static size_t first_slot_after(const struct ap_index *records, uint64_t arrival)
{
    size_t low = 0;
    size_t high = records->slot_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (records->slots[middle].arrival <= arrival) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct ap_stored_record *ap_index_next(const struct ap_store *store, uint64_t *cursor)
{
    const struct ap_index *records = &store->index;
    if (*cursor >= records->arrival) {
        return NULL;
    }
    for (size_t i = first_slot_after(records, *cursor); i < records->slot_count; i++) {
        if (records->slots[i].entry != NULL) {
            *cursor = records->slots[i].arrival;
            return records->slots[i].entry;
        }
    }
    *cursor = records->arrival;
    return NULL;
}

/* Gives the entry the next arrival number and appends it to the slot array. A full array is first
 * compacted and resized so that half of it is free. */
static void assign_arrival_slot(struct ap_index *records, struct ap_stored_record *entry)
{
    if (records->slot_count == records->slot_capacity) {
        size_t kept = 0;
        for (size_t i = 0; i < records->slot_count; i++) {
            if (records->slots[i].entry != NULL) {
                records->slots[kept++] = records->slots[i];
            }
        }
        records->slot_count = kept;
        records->slot_capacity = 2 * kept + 16;
        records->slots =
            mem_resize(records->slots, records->slot_capacity * sizeof(*records->slots));
    }
    entry->arrival = ++records->arrival;
    records->slots[records->slot_count++] = (struct ap_arrival_order_entry){entry->arrival, entry};
}

/* ---- inserting and dropping records ---------------------------------------------------------- */

static uint64_t record_size_in_bytes(const struct soft_record *record)
{
    return record->key.len + record->value.len;
}

/* Adds the record to the counts and digests if `sign` is 1, or subtracts it if `sign` is UINT64_MAX
 * (unsigned -1). */
static void adjust_record_counts_and_digests(struct ap_store *store,
                                             const struct soft_record *record, uint64_t sign)
{
    struct ap_store_stats *counts = &store->counts;
    if (record->gone) {
        counts->removals += sign;
        counts->removal_bytes += sign * record_size_in_bytes(record);
        return;
    }
    const struct ap_write_id *dot = &record->dot;
    uint64_t hash = hash_u64(hash_u64(hash_u64(dot->owner) + dot->incarnation) + dot->counter);
    counts->records += sign;
    counts->bytes += sign * record_size_in_bytes(record);
    counts->digest += sign * hash;
    store->index.digests[dot->owner] += sign * hash;
}

static void unlink_entry(struct ap_store *store, struct ap_stored_record *entry)
{
    struct ap_index *records = &store->index;
    struct ap_arrival_order_entry *slot =
        &records->slots[first_slot_after(records, entry->arrival - 1)];
    CHECK(slot->entry == entry);
    slot->entry = NULL;
    map_remove(&records->by_key, &entry->by_key);
    heap_remove(&records->timers, &entry->timer);
    list_remove(&entry->removal);
    adjust_record_counts_and_digests(store, &entry->record, UINT64_MAX);
}

static void notify_if_changed(struct ap_store *store, const struct soft_record *is,
                              const struct ap_stored_record *old)
{
    const struct soft_record *was = old != NULL && !old->record.gone ? &old->record : NULL;
    bool is_same = was == NULL
                       ? is->gone
                       : !is->gone && is->lapsed == was->lapsed && bytes_eq(is->value, was->value);
    if (!is_same) {
        store->env.changed(store->env.self, is, was);
    }
}

void ap_index_drop(struct ap_store *store, struct ap_stored_record *entry)
{
    struct soft_record is = entry->record;
    is.value = bytes_of(entry->bytes, 0);
    is.gone = true;
    is.lapsed = false;
    /* The file must be rewritten if it still holds this record, or a record that this unsaved
     * removal replaced. */
    store->must_rewrite |= !entry->record.gone || entry->arrival > store->saved;
    /* Advance the clock, so that future writes of this key win on nodes that still hold the dropped
     * record. */
    ap_advance_write_timestamp(store, is.stamp + 1);
    unlink_entry(store, entry);
    notify_if_changed(store, &is, entry);
    mem_free(entry);
}

bool ap_index_has_capacity(const struct ap_store *store, const struct ap_stored_record *old,
                           const struct soft_record *record, uint32_t times)
{
    bool replaces = old != NULL && !old->record.gone;
    uint64_t freed = replaces ? record_size_in_bytes(&old->record) : 0;
    if (record->gone || (replaces && record_size_in_bytes(record) <= freed)) {
        return true;
    }
    return (replaces || store->counts.records < (uint64_t)times * store->cfg.records_max) &&
           store->counts.bytes - freed + record_size_in_bytes(record) <=
               times * store->cfg.bytes_max;
}

static struct ap_stored_record *entry_new(const struct soft_record *record)
{
    struct ap_stored_record *entry = mem_alloc(sizeof(*entry) + record_size_in_bytes(record));
    entry->record = *record;
    entry->record.key.data = entry->bytes;
    entry->record.value.data = entry->bytes + record->key.len;
    bytes_copy(entry->bytes, record->key);
    bytes_copy(entry->bytes + record->key.len, record->value);
    list_init(&entry->removal);
    return entry;
}

/* A node that confirms a record has received a write or a renewal, unless it only repeats its own
 * confirmation (rule 3 in ap_store.h). */
static uint32_t node_of_last_renewal(const struct ap_stored_record *old,
                                     const struct soft_record *record)
{
    if (record->term > 0) {
        return old != NULL ? old->renewed_through : 0;
    }
    const bool is_repeated = old != NULL && old->record.term == 0 &&
                             old->record.dot.owner == record->dot.owner &&
                             old->record.stamp == record->stamp;
    return is_repeated ? old->renewed_through : record->dot.owner;
}

void ap_index_insert_or_replace(struct ap_store *store, struct ap_stored_record *old,
                                const struct soft_record *record, clk_ns until)
{
    struct ap_index *records = &store->index;
    struct ap_stored_record *entry = entry_new(record);
    uint64_t hash = old != NULL ? old->by_key.hash : hash_bytes(store->cfg.seed, record->key);
    entry->renewed_through = node_of_last_renewal(old, record);
    if (old != NULL) {
        entry->renewed = record->gone ? 0 : old->renewed;
        unlink_entry(store, old);
    }
    map_insert(&records->by_key, &entry->by_key, hash);
    assign_arrival_slot(records, entry);
    (void)ap_vector_add_out_of_order(&store->vector, record->origin);
    adjust_record_counts_and_digests(store, record, 1);
    entry->until = until;
    if (record->gone) {
        list_push_back(&records->removals, &entry->removal);
    } else if (until != CLK_NEVER) {
        heap_set(&records->timers, &entry->timer, until);
    }
    notify_if_changed(store, &entry->record, old);
    mem_free(old);
    while (store->counts.removals > store->cfg.records_max ||
           store->counts.removal_bytes > store->cfg.bytes_max / 2) {
        store->counts.forgotten_early++;
        ap_index_drop(store,
                      CONTAINER_OF(records->removals.next, struct ap_stored_record, removal));
    }
}

void ap_index_free(struct ap_index *records)
{
    for (size_t i = 0; i < records->slot_count; i++) {
        mem_free(records->slots[i].entry);
    }
    mem_free(records->slots);
    map_done(&records->by_key);
    heap_done(&records->timers);
}
