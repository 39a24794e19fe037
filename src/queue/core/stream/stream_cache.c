/* Caches the stream rows that a Raft entry works on, so that changes are made in memory and written
 * once.
 *
 * Invariants:
 *   1. A range without live messages has neither a row nor a cache slot, except between
 *      stream_load_meta_page_to_append and the range's first message. The table therefore lists
 *      every range, except possibly the last.
 *   2. A cached subject takes precedence over its row in the table.
 *   3. Numbers are hashed with a bijective function, so the hash itself serves as the map key. */
#include "map/map_hashed.h"
#include "mem/mem.h"
#include "stream/stream_priv.h"

enum {
    /* limit on cached subjects; about 20 MB if all have the maximum length */
    CACHED_SUBJECTS_MAX = 4096
};

/* ---- ranges ---------------------------------------------------------------------------------- */

static struct bytes meta_page_key(struct stream_row_key *key,
                                  const struct stream_opened_for_apply *handle, uint64_t number)
{
    stream_key_begin_with_generation(key, &handle->row.stream, STREAM_GEN_RANGE);
    return stream_key_add_u64(key, number);
}

static enum err flush_cached_meta_page(struct stream_opened_for_apply *handle,
                                       struct stream_cached_meta_page *slot)
{
    if (slot == NULL || slot->used == 0 || !slot->dirty) {
        return ERR_OK;
    }
    struct stream_apply_ctx *ctx = handle->ctx;
    struct stream_row_key key;
    struct writer w = writer_of_cleared_buf(&ctx->row);
    stream_meta_page_encode(&slot->range, &w);
    slot->dirty = false;
    slot->stored = true;
    ctx->budget -= STREAM_COST_ROW;
    TRY(w.err);
    return table_put(ctx->a->txn, TABLE_STREAM_PARTS,
                     meta_page_key(&key, handle, slot->range.number), buf_bytes(&ctx->row));
}

static struct stream_cached_meta_page *find_cached_meta_page(struct stream_opened_for_apply *handle,
                                                             uint64_t number)
{
    for (size_t i = 0; i < STREAM_SLOTS; i++) {
        struct stream_cached_meta_page *slot = handle->slots[i];
        if (slot != NULL && slot->used > 0 && slot->range.number == number) {
            slot->used = ++handle->uses;
            return slot;
        }
    }
    return NULL;
}

/* Returns the least recently used cache slot for reuse, after writing its range if that was
 * dirty. */
static enum err evict_cached_meta_page(struct stream_opened_for_apply *handle,
                                       struct stream_cached_meta_page **ret_slot)
{
    struct stream_cached_meta_page *spare = NULL;
    for (size_t i = 0; i < STREAM_SLOTS && (spare == NULL || spare->used > 0); i++) {
        if (handle->slots[i] == NULL) {
            handle->slots[i] = mem_alloc(sizeof(*spare));
        }
        spare = spare == NULL || handle->slots[i]->used < spare->used ? handle->slots[i] : spare;
    }
    *ret_slot = spare;
    return flush_cached_meta_page(handle, spare);
}

enum err stream_load_meta_page_at_or_after(struct stream_opened_for_apply *handle, uint64_t number,
                                           struct stream_cached_meta_page **ret_slot)
{
    struct stream_cached_meta_page *slot = find_cached_meta_page(handle, number);
    if (slot != NULL) {
        *ret_slot = slot;
        return ERR_OK;
    }
    struct bytes row = {NULL, 0};
    uint64_t found = 0;
    handle->ctx->budget -= STREAM_COST_READ;
    enum err err = evict_cached_meta_page(handle, &slot);
    if (err == ERR_OK) {
        err = stream_meta_page_seek(handle->ctx->a->txn, &handle->row.stream, number, &found, &row);
    }
    for (size_t i = 0; i < STREAM_SLOTS && err == ERR_NOT_FOUND; i++) {
        const struct stream_cached_meta_page *last = handle->slots[i];
        if (last != NULL && last->used > 0 && last->range.number >= number) {
            *ret_slot = find_cached_meta_page(handle, last->range.number);
            return ERR_OK;
        }
    }
    TRY(err);
    struct stream_cached_meta_page *kept = find_cached_meta_page(handle, found);
    if (kept == NULL) {
        slot->used = ++handle->uses;
        slot->stored = true;
        err = stream_meta_page_decode(found, row, &slot->range) ? ERR_OK : ERR_CORRUPT;
    }
    *ret_slot = kept != NULL ? kept : slot;
    return err;
}

/* Uses binary search, because tables can only be scanned forwards and any number of ranges may have
 * been removed. */
enum err stream_load_meta_page_at_or_before(struct stream_opened_for_apply *handle, uint64_t number,
                                            struct stream_cached_meta_page **ret_slot)
{
    const struct stream *stream = &handle->row.stream;
    uint64_t there = stream->first / STREAM_RANGE;
    uint64_t beyond = number + 1; /* No range exists from `beyond` up to `number`. */
    if (stream->messages == 0 || number < there) {
        return ERR_NOT_FOUND;
    }
    for (uint64_t probe = number; beyond - there > 1; probe = there + (beyond - there) / 2) {
        struct stream_cached_meta_page *slot = NULL;
        enum err err = stream_load_meta_page_at_or_after(handle, probe, &slot);
        if (err == ERR_OK && slot->range.number <= number) {
            there = slot->range.number;
        } else if (err == ERR_OK || err == ERR_NOT_FOUND) {
            beyond = probe;
        } else {
            return err;
        }
    }
    return stream_load_meta_page_at_or_after(handle, there, ret_slot);
}

enum err stream_load_meta_page_to_append(struct stream_opened_for_apply *handle, uint64_t number,
                                         struct stream_cached_meta_page **ret_slot)
{
    enum err err = stream_load_meta_page_at_or_after(handle, number, ret_slot);
    if (err != ERR_NOT_FOUND) {
        return err == ERR_OK && (*ret_slot)->range.number != number ? ERR_CORRUPT : err;
    }
    for (size_t i = 0; i < STREAM_SLOTS; i++) {
        struct stream_cached_meta_page *before = handle->slots[i];
        if (before != NULL && !before->stored) {
            TRY(flush_cached_meta_page(handle, before));
        }
    }
    struct stream_cached_meta_page *slot = NULL;
    TRY(evict_cached_meta_page(handle, &slot));
    slot->used = ++handle->uses;
    slot->stored = false;
    slot->range.number = number;
    slot->range.live[0] = slot->range.live[1] = 0;
    *ret_slot = slot;
    return ERR_OK;
}

enum err stream_next_live_msg(struct stream_opened_for_apply *handle, uint64_t from,
                              struct stream_msg_meta *ret_item)
{
    const struct stream *stream = &handle->row.stream;
    while (stream->messages > 0 && from <= stream->last) {
        struct stream_cached_meta_page *slot = NULL;
        TRY(stream_load_meta_page_at_or_after(handle, from / STREAM_RANGE, &slot));
        uint64_t begin = slot->range.number * STREAM_RANGE;
        uint64_t at = stream_meta_page_next_live(&slot->range, max_u64(from, begin) - begin);
        if (at < STREAM_RANGE) {
            *ret_item = stream_meta_page_get_msg(&slot->range, at);
            return ERR_OK;
        }
        from = begin + STREAM_RANGE;
    }
    return ERR_NOT_FOUND;
}

enum err stream_clear_live_bit(struct stream_opened_for_apply *handle, uint64_t sequence,
                               uint32_t *ret_size)
{
    struct stream_cached_meta_page *slot = NULL;
    uint64_t number = sequence / STREAM_RANGE;
    uint64_t at = sequence % STREAM_RANGE;
    enum err err = stream_load_meta_page_at_or_after(handle, number, &slot);
    if (err != ERR_OK || slot->range.number != number ||
        !stream_meta_page_msg_is_live(&slot->range, at)) {
        return err == ERR_OK || err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    *ret_size = slot->range.sizes[at];
    slot->range.live[at / 64] &= ~(UINT64_C(1) << at % 64);
    slot->dirty = (slot->range.live[0] | slot->range.live[1]) != 0;
    if (slot->dirty) {
        return ERR_OK;
    }
    struct stream_row_key key;
    slot->used = 0;
    handle->ctx->budget -= STREAM_COST_READ;
    return slot->stored ? table_delete(handle->ctx->a->txn, TABLE_STREAM_PARTS,
                                       meta_page_key(&key, handle, number))
                        : ERR_OK;
}

/* ---- subjects -------------------------------------------------------------------------------- */

static bool cached_subject_has_name(const struct map_node *node, const void *name)
{
    return bytes_eq(
        stream_cached_subject_name(CONTAINER_OF_CONST(node, struct stream_cached_subject, by_name)),
        *(const struct bytes *)name);
}

static struct bytes subject_name_key(struct stream_row_key *key,
                                     const struct stream_opened_for_apply *handle, uint32_t number)
{
    stream_key_begin_with_generation(key, &handle->row.stream, STREAM_GEN_NAME);
    return stream_key_add_u32(key, number);
}

static struct bytes subject_state_key(struct stream_row_key *key,
                                      const struct stream_opened_for_apply *handle,
                                      struct bytes name)
{
    stream_key_begin_with_generation(key, &handle->row.stream, STREAM_GEN_SUBJECT);
    return stream_key_add_bytes(key, name);
}

static enum err read_subject_into_cache(struct stream_opened_for_apply *handle, struct bytes name,
                                        uint64_t hash, struct stream_cached_subject **ret_cached)
{
    struct stream_cached_subject *cached = mem_alloc(sizeof(*cached) + name.len);
    cached->name_len = name.len;
    memcpy(cached->name, name.data, name.len);
    map_insert(&handle->by_name, &cached->by_name, hash);
    list_init(&cached->link);
    list_push_back(&handle->clean, &cached->link);
    handle->ctx->cached_subjects++;
    handle->ctx->budget -= STREAM_COST_READ;
    *ret_cached = cached;

    struct stream_row_key key;
    struct bytes row = {NULL, 0};
    enum err err = table_get(handle->ctx->a->txn, TABLE_STREAM_PARTS,
                             subject_state_key(&key, handle, name), &row);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    if (!stream_subject_state_decode(row, &cached->state)) {
        return ERR_CORRUPT;
    }
    cached->stored = true;
    map_insert(&handle->by_number, &cached->by_number, hash_u64(cached->state.number));
    return ERR_OK;
}

enum err stream_load_subject(struct stream_opened_for_apply *handle, struct bytes name,
                             struct stream_cached_subject **ret_cached)
{
    enum err err = ERR_OK;
    if (handle->recent == NULL || !bytes_eq(stream_cached_subject_name(handle->recent), name)) {
        const struct apply *a = handle->ctx->a;
        uint64_t hash = hash_bytes((struct hash_seed){a->index, a->time_ms}, name);
        struct map_node *node = map_find(&handle->by_name, hash, cached_subject_has_name, &name);
        if (node != NULL) {
            handle->recent = CONTAINER_OF(node, struct stream_cached_subject, by_name);
        } else {
            err = read_subject_into_cache(handle, name, hash, &handle->recent);
        }
    }
    *ret_cached = handle->recent;
    return err;
}

/* Loads the subject with this number into the cache. Returns ERR_NOT_FOUND if the number is not in
 * use. */
static enum err find_subject_by_number(struct stream_opened_for_apply *handle, uint32_t number,
                                       struct stream_cached_subject **ret_cached)
{
    struct map_node *node = map_find_by_hash_only(&handle->by_number, hash_u64(number));
    if (node != NULL) {
        *ret_cached = CONTAINER_OF(node, struct stream_cached_subject, by_number);
        return ERR_OK;
    }
    struct bytes name;
    TRY(stream_subject_name(handle->ctx->a->txn, &handle->row.stream, number, &name));
    TRY(stream_load_subject(handle, name, ret_cached));
    return (*ret_cached)->state.number != number ? ERR_CORRUPT : ERR_OK;
}

enum err stream_load_subject_by_number(struct stream_opened_for_apply *handle, uint32_t number,
                                       struct stream_cached_subject **ret_cached)
{
    enum err err = find_subject_by_number(handle, number, ret_cached);
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

/* Assigns the next free subject number to `cached`. Numbers wrap around at 32 bits, so a number can
 * already be in use only after the first wraparound. */
static enum err assign_subject_number(struct stream_opened_for_apply *handle,
                                      struct stream_cached_subject *cached)
{
    enum err err = ERR_OK;
    while (err == ERR_OK) {
        struct stream_cached_subject *other = NULL;
        uint64_t next = ++handle->row.last_subject_number;
        if ((uint32_t)next > 0) {
            err = next > UINT32_MAX ? find_subject_by_number(handle, (uint32_t)next, &other)
                                    : ERR_NOT_FOUND;
        }
    }
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    cached->state.number = (uint32_t)handle->row.last_subject_number;
    map_insert(&handle->by_number, &cached->by_number, hash_u64(cached->state.number));
    return ERR_OK;
}

enum err stream_mark_subject_dirty(struct stream_opened_for_apply *handle,
                                   struct stream_cached_subject *cached)
{
    if (!cached->dirty) {
        cached->dirty = true;
        list_move_to_tail(&handle->changed, &cached->link);
        handle->ctx->budget -= STREAM_COST_ROW;
    }
    return cached->state.number == 0 ? assign_subject_number(handle, cached) : ERR_OK;
}

static enum err flush_cached_subject(struct stream_opened_for_apply *handle,
                                     struct stream_cached_subject *cached)
{
    struct stream_apply_ctx *ctx = handle->ctx;
    struct table_txn *txn = ctx->a->txn;
    struct stream_row_key key;
    struct bytes name = stream_cached_subject_name(cached);
    bool was_stored = cached->stored;
    cached->dirty = false;
    cached->stored = cached->state.messages > 0;
    if (!cached->stored) {
        if (!was_stored) {
            return ERR_OK;
        }
        TRY(table_delete(txn, TABLE_STREAM_PARTS,
                         subject_name_key(&key, handle, cached->state.number)));
        return table_delete(txn, TABLE_STREAM_PARTS, subject_state_key(&key, handle, name));
    }
    struct writer w = writer_of_cleared_buf(&ctx->row);
    stream_subject_state_encode(&cached->state, &w);
    TRY(w.err);
    if (!was_stored) {
        TRY(table_put_over(txn, TABLE_STREAM_PARTS,
                           subject_name_key(&key, handle, cached->state.number), name, NULL));
    }
    return table_put(txn, TABLE_STREAM_PARTS, subject_state_key(&key, handle, name),
                     buf_bytes(&ctx->row));
}

static void clear_subject_cache(struct stream_opened_for_apply *handle)
{
    struct list *lists[] = {&handle->clean, &handle->changed};
    for (size_t i = 0; i < 2; i++) {
        LIST_FOREACH_SAFE (link, after, lists[i]) {
            mem_free(CONTAINER_OF(link, struct stream_cached_subject, link));
            handle->ctx->cached_subjects--;
        }
        list_init(lists[i]);
    }
    map_done(&handle->by_name);
    map_done(&handle->by_number);
    handle->by_name = handle->by_number = (struct map){.count = 0};
    handle->recent = NULL;
}

/* ---- streams --------------------------------------------------------------------------------- */

enum err stream_flush_cache(struct stream_opened_for_apply *handle)
{
    for (size_t i = 0; i < STREAM_SLOTS; i++) {
        TRY(flush_cached_meta_page(handle, handle->slots[i]));
    }
    while (!list_empty(&handle->changed)) {
        struct list *link = list_pop_front(&handle->changed);
        list_push_back(&handle->clean, link);
        TRY(flush_cached_subject(handle, CONTAINER_OF(link, struct stream_cached_subject, link)));
    }
    return ERR_OK;
}

enum err stream_evict_subjects_if_cache_full(struct stream_apply_ctx *ctx)
{
    if (ctx->cached_subjects < CACHED_SUBJECTS_MAX) {
        return ERR_OK;
    }
    LIST_FOREACH_ENTRY (struct stream_opened_for_apply, handle, &ctx->opened, link) {
        TRY(stream_flush_cache(handle));
        clear_subject_cache(handle);
    }
    return ERR_OK;
}

void stream_handle_clear_cache(struct stream_opened_for_apply *handle)
{
    for (size_t i = 0; i < STREAM_SLOTS; i++) {
        mem_free(handle->slots[i]);
        handle->slots[i] = NULL;
    }
    clear_subject_cache(handle);
}

void stream_handle_free(struct stream_opened_for_apply *handle)
{
    stream_handle_clear_cache(handle);
    buf_done(&handle->last_id);
    mem_free(handle);
}

struct stream_opened_for_apply *stream_handle_new(struct stream_apply_ctx *ctx,
                                                  const struct stream_row *row)
{
    struct stream_opened_for_apply *handle = mem_alloc(sizeof(*handle));
    handle->ctx = ctx;
    handle->row = *row;
    buf_init(&handle->last_id, STREAM_MSG_ID_MAX);
    list_init(&handle->clean);
    list_init(&handle->changed);
    list_init(&handle->link);
    list_push_back(&ctx->opened, &handle->link);
    map_insert(&ctx->by_id, &handle->by_id, hash_u64(row->stream.id));
    return handle;
}

void stream_handle_configure(struct stream_opened_for_apply *handle,
                             const struct stream_dir_entry *entry)
{
    handle->version = entry->version;
    handle->config = entry->config;
    memcpy(handle->name, entry->config.name.data, entry->config.name.len);
    handle->config.name.data = handle->name;
    handle->config.subjects = handle->config.extra = handle->config.origins = bytes_of(NULL, 0);
}

static enum err load_stream_handle(struct stream_apply_ctx *ctx, uint64_t id,
                                   struct stream_opened_for_apply **ret_handle)
{
    struct stream_row row;
    struct stream_dir_entry entry;
    TRY(stream_row_get(ctx->a->txn, id, &row));
    enum err err = stream_get_dir_entry(ctx->a->txn, id, &entry);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    *ret_handle = stream_handle_new(ctx, &row);
    stream_handle_configure(*ret_handle, &entry);
    return ERR_OK;
}

enum err stream_handle_get(struct stream_apply_ctx *ctx, uint64_t id,
                           struct stream_opened_for_apply **ret_handle)
{
    struct stream_opened_for_apply *handle = ctx->recent;
    if (handle == NULL || handle->row.stream.id != id) {
        struct map_node *node = map_find_by_hash_only(&ctx->by_id, hash_u64(id));
        handle = node != NULL ? CONTAINER_OF(node, struct stream_opened_for_apply, by_id) : NULL;
    }
    if (handle == NULL) {
        TRY(load_stream_handle(ctx, id, &handle));
    }
    if (handle->is_dropped) {
        return ERR_NOT_FOUND;
    }
    *ret_handle = ctx->recent = handle;
    return ERR_OK;
}

enum err stream_open_sibling_stream(struct stream_opened_for_apply *handle, uint64_t id,
                                    struct stream_opened_for_apply **ret_other)
{
    return stream_handle_get(handle->ctx, id, ret_other);
}

const struct stream *stream_handle_state(const struct stream_opened_for_apply *handle)
{
    return &handle->row.stream;
}

const struct stream_config *stream_handle_config(const struct stream_opened_for_apply *handle)
{
    return &handle->config;
}

enum err stream_peek_message_meta(struct stream_opened_for_apply *handle, uint64_t sequence,
                                  struct stream_msg_meta *ret_item, struct bytes *ret_subject)
{
    struct stream_msg_meta item;
    struct stream_cached_subject *cached = NULL;
    if (sequence < handle->row.stream.first) {
        return ERR_NOT_FOUND;
    }
    TRY(stream_next_live_msg(handle, sequence, &item));
    if (item.sequence != sequence) {
        return ERR_NOT_FOUND;
    }
    *ret_item = item;
    if (ret_subject == NULL) {
        return ERR_OK;
    }
    if (!handle->ctx->in_needs_hook) {
        TRY(stream_evict_subjects_if_cache_full(handle->ctx));
    }
    TRY(stream_load_subject_by_number(handle, item.subject, &cached));
    *ret_subject = stream_cached_subject_name(cached);
    return ERR_OK;
}
