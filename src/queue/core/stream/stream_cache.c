/* Caches the stream rows that a Raft entry works on, so that changes are made in memory and written
 * once.
 *
 * Invariants:
 *   1. A range without live messages has neither a row nor a cache slot, except between
 *      stream_slot_last and the range's first message. The table therefore lists every range,
 *      except possibly the last.
 *   2. A cached subject takes precedence over its row in the table.
 *   3. Numbers are hashed with a bijective function, so the hash itself serves as the map key. */
#include "map/map_hashed.h"
#include "mem/mem.h"
#include "stream/stream_priv.h"

enum {
    TOPICS_MAX = 4096 /* limit on cached subjects; about 20 MB if all have the maximum length */
};

/* ---- ranges ---------------------------------------------------------------------------------- */

static struct bytes range_key(struct stream_key *key, const struct stream_open *open,
                              uint64_t number)
{
    stream_key_shelf(key, &open->row.stream, STREAM_SHELF_RANGE);
    return stream_key_u64(key, number);
}

static enum err slot_write(struct stream_open *open, struct stream_slot *slot)
{
    if (slot == NULL || slot->used == 0 || !slot->dirty) {
        return ERR_OK;
    }
    struct stream_work *work = open->work;
    struct stream_key key;
    struct writer w = writer_from_start(&work->row);
    stream_range_encode(&slot->range, &w);
    slot->dirty = false;
    slot->stored = true;
    work->effort -= STREAM_EFFORT_ROW;
    TRY(w.err);
    return table_put(work->a->txn, TABLE_STREAM_PARTS, range_key(&key, open, slot->range.number),
                     buf_bytes(&work->row));
}

static struct stream_slot *slot_of(struct stream_open *open, uint64_t number)
{
    for (size_t i = 0; i < STREAM_SLOTS; i++) {
        struct stream_slot *slot = open->slots[i];
        if (slot != NULL && slot->used > 0 && slot->range.number == number) {
            slot->used = ++open->uses;
            return slot;
        }
    }
    return NULL;
}

/* Returns the least recently used cache slot for reuse, after writing its range if that was
 * dirty. */
static enum err slot_spare(struct stream_open *open, struct stream_slot **ret_slot)
{
    struct stream_slot *spare = NULL;
    for (size_t i = 0; i < STREAM_SLOTS && (spare == NULL || spare->used > 0); i++) {
        if (open->slots[i] == NULL) {
            open->slots[i] = mem_alloc(sizeof(*spare));
        }
        spare = spare == NULL || open->slots[i]->used < spare->used ? open->slots[i] : spare;
    }
    *ret_slot = spare;
    return slot_write(open, spare);
}

enum err stream_slot_from(struct stream_open *open, uint64_t number, struct stream_slot **ret_slot)
{
    struct stream_slot *slot = slot_of(open, number);
    if (slot != NULL) {
        *ret_slot = slot;
        return ERR_OK;
    }
    struct bytes row = {NULL, 0};
    uint64_t found = 0;
    open->work->effort -= STREAM_EFFORT_READ;
    enum err err = slot_spare(open, &slot);
    if (err == ERR_OK) {
        err = stream_range_seek(open->work->a->txn, &open->row.stream, number, &found, &row);
    }
    for (size_t i = 0; i < STREAM_SLOTS && err == ERR_NOT_FOUND; i++) {
        const struct stream_slot *last = open->slots[i];
        if (last != NULL && last->used > 0 && last->range.number >= number) {
            *ret_slot = slot_of(open, last->range.number);
            return ERR_OK;
        }
    }
    TRY(err);
    struct stream_slot *kept = slot_of(open, found);
    if (kept == NULL) {
        slot->used = ++open->uses;
        slot->stored = true;
        err = stream_range_decode(found, row, &slot->range) ? ERR_OK : ERR_CORRUPT;
    }
    *ret_slot = kept != NULL ? kept : slot;
    return err;
}

/* Uses binary search, because tables can only be scanned forwards and any number of ranges may have
 * been removed. */
enum err stream_slot_up_to(struct stream_open *open, uint64_t number, struct stream_slot **ret_slot)
{
    const struct stream *stream = &open->row.stream;
    uint64_t there = stream->first / STREAM_RANGE;
    uint64_t beyond = number + 1; /* No range exists from `beyond` up to `number`. */
    if (stream->messages == 0 || number < there) {
        return ERR_NOT_FOUND;
    }
    for (uint64_t probe = number; beyond - there > 1; probe = there + (beyond - there) / 2) {
        struct stream_slot *slot = NULL;
        enum err err = stream_slot_from(open, probe, &slot);
        if (err == ERR_OK && slot->range.number <= number) {
            there = slot->range.number;
        } else if (err == ERR_OK || err == ERR_NOT_FOUND) {
            beyond = probe;
        } else {
            return err;
        }
    }
    return stream_slot_from(open, there, ret_slot);
}

enum err stream_slot_last(struct stream_open *open, uint64_t number, struct stream_slot **ret_slot)
{
    enum err err = stream_slot_from(open, number, ret_slot);
    if (err != ERR_NOT_FOUND) {
        return err == ERR_OK && (*ret_slot)->range.number != number ? ERR_CORRUPT : err;
    }
    for (size_t i = 0; i < STREAM_SLOTS; i++) {
        struct stream_slot *before = open->slots[i];
        if (before != NULL && !before->stored) {
            TRY(slot_write(open, before));
        }
    }
    struct stream_slot *slot = NULL;
    TRY(slot_spare(open, &slot));
    slot->used = ++open->uses;
    slot->stored = false;
    slot->range.number = number;
    slot->range.live[0] = slot->range.live[1] = 0;
    *ret_slot = slot;
    return ERR_OK;
}

enum err stream_next_live(struct stream_open *open, uint64_t from, struct stream_item *ret_item)
{
    const struct stream *stream = &open->row.stream;
    while (stream->messages > 0 && from <= stream->last) {
        struct stream_slot *slot = NULL;
        TRY(stream_slot_from(open, from / STREAM_RANGE, &slot));
        uint64_t begin = slot->range.number * STREAM_RANGE;
        uint64_t at = stream_range_next(&slot->range, max_u64(from, begin) - begin);
        if (at < STREAM_RANGE) {
            *ret_item = stream_range_item(&slot->range, at);
            return ERR_OK;
        }
        from = begin + STREAM_RANGE;
    }
    return ERR_NOT_FOUND;
}

enum err stream_slot_clear(struct stream_open *open, uint64_t sequence, uint32_t *ret_size)
{
    struct stream_slot *slot = NULL;
    uint64_t number = sequence / STREAM_RANGE;
    uint64_t at = sequence % STREAM_RANGE;
    enum err err = stream_slot_from(open, number, &slot);
    if (err != ERR_OK || slot->range.number != number || !stream_range_has(&slot->range, at)) {
        return err == ERR_OK || err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    *ret_size = slot->range.sizes[at];
    slot->range.live[at / 64] &= ~(UINT64_C(1) << at % 64);
    slot->dirty = (slot->range.live[0] | slot->range.live[1]) != 0;
    if (slot->dirty) {
        return ERR_OK;
    }
    struct stream_key key;
    slot->used = 0;
    open->work->effort -= STREAM_EFFORT_READ;
    return slot->stored
               ? table_delete(open->work->a->txn, TABLE_STREAM_PARTS, range_key(&key, open, number))
               : ERR_OK;
}

/* ---- subjects -------------------------------------------------------------------------------- */

static bool held_has_name(const struct map_node *node, const void *name)
{
    return bytes_eq(stream_held_name(CONTAINER_OF_CONST(node, struct stream_held, by_name)),
                    *(const struct bytes *)name);
}

static struct bytes name_key(struct stream_key *key, const struct stream_open *open,
                             uint32_t number)
{
    stream_key_shelf(key, &open->row.stream, STREAM_SHELF_NAME);
    return stream_key_u32(key, number);
}

static struct bytes topic_key(struct stream_key *key, const struct stream_open *open,
                              struct bytes name)
{
    stream_key_shelf(key, &open->row.stream, STREAM_SHELF_TOPIC);
    return stream_key_text(key, name);
}

static enum err held_load(struct stream_open *open, struct bytes name, uint64_t hash,
                          struct stream_held **ret_held)
{
    struct stream_held *held = mem_alloc(sizeof(*held) + name.len);
    held->name_len = name.len;
    memcpy(held->name, name.data, name.len);
    map_insert(&open->by_name, &held->by_name, hash);
    list_init(&held->link);
    list_push_back(&open->clean, &held->link);
    open->work->topics++;
    open->work->effort -= STREAM_EFFORT_READ;
    *ret_held = held;

    struct stream_key key;
    struct bytes row = {NULL, 0};
    enum err err =
        table_get(open->work->a->txn, TABLE_STREAM_PARTS, topic_key(&key, open, name), &row);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    if (!stream_topic_decode(row, &held->topic)) {
        return ERR_CORRUPT;
    }
    held->stored = true;
    map_insert(&open->by_number, &held->by_number, hash_u64(held->topic.number));
    return ERR_OK;
}

enum err stream_held_by_name(struct stream_open *open, struct bytes name,
                             struct stream_held **ret_held)
{
    enum err err = ERR_OK;
    if (open->recent == NULL || !bytes_eq(stream_held_name(open->recent), name)) {
        const struct apply *a = open->work->a;
        uint64_t hash = hash_bytes((struct hash_seed){a->index, a->time_ms}, name);
        struct map_node *node = map_find(&open->by_name, hash, held_has_name, &name);
        if (node != NULL) {
            open->recent = CONTAINER_OF(node, struct stream_held, by_name);
        } else {
            err = held_load(open, name, hash, &open->recent);
        }
    }
    *ret_held = open->recent;
    return err;
}

/* Loads the subject with this number into the cache. Returns ERR_NOT_FOUND if the number is not in
 * use. */
static enum err held_numbered(struct stream_open *open, uint32_t number,
                              struct stream_held **ret_held)
{
    struct map_node *node = map_find_hashed(&open->by_number, hash_u64(number));
    if (node != NULL) {
        *ret_held = CONTAINER_OF(node, struct stream_held, by_number);
        return ERR_OK;
    }
    struct bytes name;
    TRY(stream_subject_name(open->work->a->txn, &open->row.stream, number, &name));
    TRY(stream_held_by_name(open, name, ret_held));
    return (*ret_held)->topic.number != number ? ERR_CORRUPT : ERR_OK;
}

enum err stream_held_by_number(struct stream_open *open, uint32_t number,
                               struct stream_held **ret_held)
{
    enum err err = held_numbered(open, number, ret_held);
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

/* Assigns the next free subject number to `cached`. Numbers wrap around at 32 bits, so a number can
 * already be in use only after the first wraparound. */
static enum err give_number(struct stream_open *open, struct stream_held *held)
{
    enum err err = ERR_OK;
    while (err == ERR_OK) {
        struct stream_held *other = NULL;
        uint64_t next = ++open->row.numbered;
        if ((uint32_t)next > 0) {
            err = next > UINT32_MAX ? held_numbered(open, (uint32_t)next, &other) : ERR_NOT_FOUND;
        }
    }
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    held->topic.number = (uint32_t)open->row.numbered;
    map_insert(&open->by_number, &held->by_number, hash_u64(held->topic.number));
    return ERR_OK;
}

enum err stream_held_change(struct stream_open *open, struct stream_held *held)
{
    if (!held->dirty) {
        held->dirty = true;
        list_move_back(&open->changed, &held->link);
        open->work->effort -= STREAM_EFFORT_ROW;
    }
    return held->topic.number == 0 ? give_number(open, held) : ERR_OK;
}

static enum err held_write(struct stream_open *open, struct stream_held *held)
{
    struct stream_work *work = open->work;
    struct table_txn *txn = work->a->txn;
    struct stream_key key;
    struct bytes name = stream_held_name(held);
    bool was_stored = held->stored;
    held->dirty = false;
    held->stored = held->topic.messages > 0;
    if (!held->stored) {
        if (!was_stored) {
            return ERR_OK;
        }
        TRY(table_delete(txn, TABLE_STREAM_PARTS, name_key(&key, open, held->topic.number)));
        return table_delete(txn, TABLE_STREAM_PARTS, topic_key(&key, open, name));
    }
    struct writer w = writer_from_start(&work->row);
    stream_topic_encode(&held->topic, &w);
    TRY(w.err);
    if (!was_stored) {
        TRY(table_put_over(txn, TABLE_STREAM_PARTS, name_key(&key, open, held->topic.number), name,
                           NULL));
    }
    return table_put(txn, TABLE_STREAM_PARTS, topic_key(&key, open, name), buf_bytes(&work->row));
}

static void forget_subjects(struct stream_open *open)
{
    struct list *lists[] = {&open->clean, &open->changed};
    for (size_t i = 0; i < 2; i++) {
        LIST_FOREACH_SAFE (link, after, lists[i]) {
            mem_free(CONTAINER_OF(link, struct stream_held, link));
            open->work->topics--;
        }
        list_init(lists[i]);
    }
    map_done(&open->by_name);
    map_done(&open->by_number);
    open->by_name = open->by_number = (struct map){.count = 0};
    open->recent = NULL;
}

/* ---- streams --------------------------------------------------------------------------------- */

enum err stream_flush(struct stream_open *open)
{
    for (size_t i = 0; i < STREAM_SLOTS; i++) {
        TRY(slot_write(open, open->slots[i]));
    }
    while (!list_empty(&open->changed)) {
        struct list *link = list_pop_front(&open->changed);
        list_push_back(&open->clean, link);
        TRY(held_write(open, CONTAINER_OF(link, struct stream_held, link)));
    }
    return ERR_OK;
}

enum err stream_make_room(struct stream_work *work)
{
    if (work->topics < TOPICS_MAX) {
        return ERR_OK;
    }
    LIST_FOREACH_ENTRY (struct stream_open, open, &work->opened, link) {
        TRY(stream_flush(open));
        forget_subjects(open);
    }
    return ERR_OK;
}

void stream_open_forget(struct stream_open *open)
{
    for (size_t i = 0; i < STREAM_SLOTS; i++) {
        mem_free(open->slots[i]);
        open->slots[i] = NULL;
    }
    forget_subjects(open);
}

void stream_open_free(struct stream_open *open)
{
    stream_open_forget(open);
    buf_done(&open->last_id);
    mem_free(open);
}

struct stream_open *stream_open_new(struct stream_work *work, const struct stream_row *row)
{
    struct stream_open *open = mem_alloc(sizeof(*open));
    open->work = work;
    open->row = *row;
    buf_init(&open->last_id, STREAM_MSG_ID_MAX);
    list_init(&open->clean);
    list_init(&open->changed);
    list_init(&open->link);
    list_push_back(&work->opened, &open->link);
    map_insert(&work->by_id, &open->by_id, hash_u64(row->stream.id));
    return open;
}

void stream_open_configure(struct stream_open *open, const struct stream_entry *entry)
{
    open->version = entry->version;
    open->config = entry->config;
    memcpy(open->name, entry->config.name.data, entry->config.name.len);
    open->config.name.data = open->name;
    open->config.subjects = open->config.extra = open->config.origins = bytes_of(NULL, 0);
}

static enum err open_load(struct stream_work *work, uint64_t id, struct stream_open **ret_open)
{
    struct stream_row row;
    struct stream_entry entry;
    TRY(stream_row_get(work->a->txn, id, &row));
    enum err err = stream_get_entry(work->a->txn, id, &entry);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    *ret_open = stream_open_new(work, &row);
    stream_open_configure(*ret_open, &entry);
    return ERR_OK;
}

enum err stream_open_get(struct stream_work *work, uint64_t id, struct stream_open **ret_open)
{
    struct stream_open *open = work->recent;
    if (open == NULL || open->row.stream.id != id) {
        struct map_node *node = map_find_hashed(&work->by_id, hash_u64(id));
        open = node != NULL ? CONTAINER_OF(node, struct stream_open, by_id) : NULL;
    }
    if (open == NULL) {
        TRY(open_load(work, id, &open));
    }
    if (open->gone) {
        return ERR_NOT_FOUND;
    }
    *ret_open = work->recent = open;
    return ERR_OK;
}

enum err stream_open_other(struct stream_open *open, uint64_t id, struct stream_open **ret_other)
{
    return stream_open_get(open->work, id, ret_other);
}

const struct stream *stream_state(const struct stream_open *open)
{
    return &open->row.stream;
}

const struct stream_config *stream_rules(const struct stream_open *open)
{
    return &open->config;
}

enum err stream_peek(struct stream_open *open, uint64_t sequence, struct stream_item *ret_item,
                     struct bytes *ret_subject)
{
    struct stream_item item;
    struct stream_held *held = NULL;
    if (sequence < open->row.stream.first) {
        return ERR_NOT_FOUND;
    }
    TRY(stream_next_live(open, sequence, &item));
    if (item.sequence != sequence) {
        return ERR_NOT_FOUND;
    }
    *ret_item = item;
    if (ret_subject == NULL) {
        return ERR_OK;
    }
    if (!open->work->asking) {
        TRY(stream_make_room(open->work));
    }
    TRY(stream_held_by_number(open, item.subject, &held));
    *ret_subject = stream_held_name(held);
    return ERR_OK;
}
