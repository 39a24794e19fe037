/* Records key writes in the change history: the key, the principal and the time, never the value.
 *
 *   apply --> edge thread 0: merges writes into `pending` --> controller thread: history entries
 *
 * An edge thread receives every change anyway, so a lazy watch there adds no work to the apply
 * thread and no wake-up. The controller thread collects `pending` once a second, and before
 * each scan.
 *
 * Invariants:
 *   1. Between two collections, at most FOLDER_KEYS_MAX keys with the same first path segment are
 *      kept by name. Further keys are counted under that segment, as a prefix.
 *   2. A name that is not recorded in full is recorded as a prefix, which only a token that may
 *      read all keys with that prefix can see. */
#include "changes/changes_priv.h"

#include "check/check.h"
#include "mutex/mutex.h"
#include "node/node_ext.h"
#include "text/text.h"

#include <stdlib.h>

enum {
    FOLDER_KEYS_MAX = 32,
    /* repeated writes share one entry while they are at most this far apart */
    COALESCE_MS = 60 * 1000
};

/* ---- edge thread ----------------------------------------------------------------------------- */

/* Returns the longest prefix of `key` that an entry can hold unchanged and without JSON escapes. */
static struct bytes recordable_key_prefix(struct bytes key)
{
    size_t len = 0;
    while (len < key.len && key.data[len] != '"' && key.data[len] != '\\') {
        const uint8_t first = key.data[len];
        const size_t letter =
            first >= ' ' && first <= '~' ? 1 : text_shown_len(bytes_from(key, len));
        if (letter == 0 || len + letter > CHANGES_KEY_NAME_MAX) {
            break;
        }
        len += letter;
    }
    return bytes_of(key.data, len);
}

struct bytes changes_key_first_segment(struct bytes key)
{
    const size_t slash = bytes_find(key, '/');
    return bytes_of(key.data, slash < key.len ? slash + 1 : 0);
}

/* Returns the pending row for these writes, adding it if necessary. Returns NULL if a limit allows
 * no further row; a row for the empty prefix is always allowed. */
static struct changes_key_write *find_or_add_pending_write(struct changes_key_write_collector *keys,
                                                           const struct apply_change *change,
                                                           uint64_t folder)
{
    const uint64_t id = hash_bytes(keys->seed, change->key) ^
                        hash_u64(hash_bytes(keys->seed, change->who) + (change->deleted ? 1 : 0) +
                                 (change->below ? 2 : 0));
    size_t siblings = 0;
    for (size_t i = 0; i < keys->pending_count; i++) {
        if (keys->pending[i].series.id == id) {
            return &keys->pending[i];
        }
        siblings += keys->pending[i].folder == folder ? 1 : 0;
    }
    const bool is_last_resort = change->below && change->key.len == 0 && change->who.len == 0;
    if (!is_last_resort && (keys->pending_count >= CHANGES_PENDING_MAX ||
                            siblings >= (size_t)FOLDER_KEYS_MAX * (change->below ? 2 : 1))) {
        return NULL;
    }
    struct changes_key_write *row = &keys->pending[keys->pending_count++];
    const struct bytes who = text_truncate(change->who, sizeof(row->who) - 1);
    *row = (struct changes_key_write){.series = {.id = id},
                                      .folder = folder,
                                      .deleted = change->deleted,
                                      .is_prefix = change->below};
    CHECK_OK(bytes_to_cstr(change->key, row->name, sizeof(row->name)));
    CHECK_OK(bytes_to_cstr(recordable_key_prefix(who), row->who, sizeof(row->who)));
    return row;
}

static void on_key_changed(struct node_watch *watch, const struct apply_change *written)
{
    struct changes_key_write_collector *keys =
        CONTAINER_OF(watch, struct changes_key_write_collector, watch);
    if (written->index <= atomic_load_explicit(&keys->after_index, memory_order_relaxed)) {
        return;
    }
    struct apply_change change = *written;
    change.key = recordable_key_prefix(written->key);
    change.below = change.below || change.key.len < written->key.len;
    const struct bytes folder = changes_key_first_segment(change.key);
    const uint64_t folder_hash = hash_bytes(keys->seed, folder);
    mutex_lock(&keys->lock);
    struct changes_key_write *row = find_or_add_pending_write(keys, &change, folder_hash);
    if (row == NULL) {
        change.key = folder;
        change.below = true;
        row = find_or_add_pending_write(keys, &change, folder_hash);
    }
    if (row == NULL) {
        change.key.len = change.who.len = 0;
        row = find_or_add_pending_write(keys, &change, folder_hash);
    }
    row->index = change.index;
    row->series.last_ms = loop_wall_ms(keys->loop);
    row->series.first_ms = row->series.count++ == 0 ? row->series.last_ms : row->series.first_ms;
    mutex_unlock(&keys->lock);
}

void changes_watch_keys(struct changes *changes, struct node_edge *edge)
{
    changes->keys.loop = node_edge_loop(edge);
    changes->keys.watch.changed = on_key_changed;
    CHECK_OK(node_lazy_watch_add(edge, &changes->keys.watch, TABLE_KV));
}

void changes_unwatch_keys(struct changes *changes, struct node_edge *edge)
{
    node_lazy_watch_remove(edge, &changes->keys.watch);
}

/* ---- controller thread ----------------------------------------------------------------------- */

/* Returns the slot of the entry that `series` continues, or else a slot for a new entry. Updates
 * the slot's series. */
static size_t coalesce_key_writes(struct changes *c,
                                  const struct changes_coalesced_key_writes *series)
{
    for (size_t slot = 0; slot < CHANGES_KEY_ENTRIES; slot++) {
        struct changes_coalesced_key_writes *known = &c->keys.series[slot];
        if (known->id == series->id && series->first_ms - known->last_ms <= COALESCE_MS) {
            known->count += series->count;
            known->last_ms = series->last_ms;
            return slot;
        }
    }
    const size_t slot = changes_store_allocate_key_slot(&c->store);
    c->keys.series[slot] = *series;
    return slot;
}

static void record_key_write(struct changes *c, const struct changes_key_write *row)
{
    const size_t slot = coalesce_key_writes(c, &row->series);
    const struct changes_coalesced_key_writes *series = &c->keys.series[slot];
    char count[TEXT_U64_MAX];
    char first[CHANGES_TIME_LEN + 1];
    text_utc(series->first_ms, first);
    const struct log_field fields[] = {
        {row->is_prefix ? "prefix" : "key", bytes_of_str(row->name)},
        {"who", bytes_of_str(row->who)},
        {"count", text_u64(series->count, count)},
        {"first", bytes_of_str(first)},
    };
    const struct changes_event_to_record event = {
        series->last_ms, row->deleted ? LOG_KEY_DELETED : LOG_KEY_WRITTEN, fields,
        FIELD_COUNT(fields) - (series->count == 1 ? 2 : 0)};
    changes_store_put_key_write(&c->store, slot, &event);
}

static int compare_writes_by_index(const void *a, const void *b)
{
    const uint64_t one = ((const struct changes_key_write *)a)->index;
    const uint64_t other = ((const struct changes_key_write *)b)->index;
    return (one > other) - (one < other);
}

void changes_record_pending_key_writes(struct changes *c)
{
    struct changes_key_write_collector *keys = &c->keys;
    mutex_lock(&keys->lock);
    const size_t count = keys->pending_count;
    memcpy(keys->collected, keys->pending, count * sizeof(keys->pending[0]));
    keys->pending_count = 0;
    mutex_unlock(&keys->lock);
    qsort(keys->collected, count, sizeof(keys->collected[0]), compare_writes_by_index);
    for (size_t i = 0; i < count; i++) {
        record_key_write(c, &keys->collected[i]);
    }
}
