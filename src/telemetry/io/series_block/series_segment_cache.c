/* Indexes segments as blocks in memory, and keeps these indexes for later queries.
 *
 * The records that a segment has gained since the last query become another block. Small blocks are
 * merged, so that an index has few of them. Blocks are immutable and counted by reference, so a
 * query reads them without a lock, also after the cache has dropped them.
 *
 * A query must get the same series each time it reads a segment, or two nodes could both count a
 * series that has just started. It therefore does not use blocks with records beyond its size. */
#include "mutex/mutex.h"
#include "series_block/series_block_priv.h"

enum {
    INDEX_BLOCKS_MAX = 8,
    /* A whole segment of long series would take more than 40 MiB in one table. */
    TABLE_SAMPLES_FULL_BYTES = 8 * 1024 * 1024,
    CACHE_ENTRIES_MAX = 128,
    CACHE_BYTES_MAX = 64 * 1024 * 1024
};

/* Holds a reference to each of its blocks. */
struct segment_index {
    struct segment_position position;
    size_t count;
    struct memory_block *blocks[INDEX_BLOCKS_MAX];
    uint64_t ends[INDEX_BLOCKS_MAX]; /* the offset in the segment after each block's records */
};

struct cache_entry {
    struct disk_file file; /* only identifies the segment */
    bool is_used;
    struct segment_index index;
};

struct segment_cache {
    /* Held while an index is extended, so that concurrent queries do the work once. */
    pthread_mutex_t extension_lock;
    pthread_mutex_t entries_lock; /* protects the fields below */
    size_t count;
    struct cache_entry entries[CACHE_ENTRIES_MAX]; /* the least recently extended comes first */
};

/* ---- indexes --------------------------------------------------------------------------------- */

static void truncate_index(struct segment_index *index, size_t count)
{
    while (index->count > count) {
        memory_block_unref(index->blocks[--index->count]);
    }
}

/* Copies the part of an index that lies within the first `size` bytes of the segment. */
static struct segment_index copy_index(const struct segment_index *index, uint64_t size)
{
    struct segment_index copy = *index;
    while (copy.position.offset > size) {
        copy.count -= copy.count > 0 && copy.ends[copy.count - 1] > size ? 1 : 0;
        copy.position.offset = copy.count > 0 ? copy.ends[copy.count - 1] : 0;
    }
    for (size_t i = 0; i < copy.count; i++) {
        (void)memory_block_ref(copy.blocks[i]);
    }
    return copy;
}

/* Merges the newest blocks. An older block takes part unless it is larger than those after it, so
 * that a sample is copied only a few times. */
static enum err merge_newest_blocks(struct segment_index *index, struct progress *progress,
                                    struct err_note *note)
{
    size_t first = index->count - 2;
    uint64_t samples = index->blocks[first]->samples + index->blocks[first + 1]->samples;
    while (first > 0 && index->blocks[first - 1]->samples <= samples) {
        samples += index->blocks[--first]->samples;
    }
    struct block_set set;
    CHECK_OK(block_set_init(&set, &(struct series_selection){.to = INT64_MAX}, note));
    for (size_t i = first; i < index->count; i++) {
        block_set_add_memory(&set, index->blocks[i]);
    }
    struct memory_block *merged = NULL;
    const enum err err = memory_block_new(block_set_merge(&set), progress, &merged, note);
    block_set_done(&set);
    TRY(err);
    index->ends[first] = index->ends[index->count - 1];
    truncate_index(index, first);
    index->blocks[index->count++] = merged;
    return ERR_OK;
}

static enum err add_index_block(struct segment_index *index, const struct series_file *segment,
                                struct progress *progress, bool *ret_is_full, struct err_note *note)
{
    if (index->count == INDEX_BLOCKS_MAX) {
        TRY(merge_newest_blocks(index, progress, note));
    }
    struct series_table *table = series_table_new();
    enum err err = segment_collect_samples(segment, &index->position, table,
                                           TABLE_SAMPLES_FULL_BYTES, progress, note);
    *ret_is_full = series_table_sample_bytes(table) >= TABLE_SAMPLES_FULL_BYTES;
    if (err == ERR_OK && series_table_bytes(table) > 0) {
        err = memory_block_new(series_table_sort(table), progress, &index->blocks[index->count],
                               note);
        index->ends[index->count] = index->position.offset;
        index->count += err == ERR_OK ? 1 : 0;
    }
    series_table_free(table);
    return err;
}

/* After a failure, the index must be discarded. */
static enum err extend_index(struct segment_index *index, const struct series_file *segment,
                             struct progress *progress, struct err_note *note)
{
    for (bool is_full = true; is_full;) {
        TRY(add_index_block(index, segment, progress, &is_full, note));
    }
    return ERR_OK;
}

/* ---- the cache ------------------------------------------------------------------------------- */

struct segment_cache *segment_cache_new(void)
{
    struct segment_cache *cache = mem_alloc(sizeof(*cache));
    cache->extension_lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    cache->entries_lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    return cache;
}

static void remove_entry(struct segment_cache *cache, size_t at)
{
    truncate_index(&cache->entries[at].index, 0);
    cache->count--;
    memmove(&cache->entries[at], &cache->entries[at + 1],
            (cache->count - at) * sizeof(cache->entries[0]));
}

void segment_cache_free(struct segment_cache *cache)
{
    while (cache != NULL && cache->count > 0) {
        remove_entry(cache, cache->count - 1);
    }
    mem_free(cache);
}

bool segment_cache_expire(struct segment_cache *cache)
{
    mutex_lock(&cache->entries_lock);
    for (size_t i = cache->count; i-- > 0;) {
        if (cache->entries[i].is_used) {
            cache->entries[i].is_used = false;
        } else {
            remove_entry(cache, i);
        }
    }
    const bool has_entries = cache->count > 0;
    mutex_unlock(&cache->entries_lock);
    return has_entries;
}

/* Returns the position of the file's entry, or the number of entries. */
static size_t find_entry(const struct segment_cache *cache, const struct disk_file *file)
{
    size_t at = 0;
    while (at < cache->count && (cache->entries[at].file.disk != file->disk ||
                                 strcmp(cache->entries[at].file.name, file->name) != 0)) {
        at++;
    }
    return at;
}

/* Returns a copy of the segment's index up to its size, or an empty index. */
static struct segment_index get_cached_index(struct segment_cache *cache,
                                             const struct series_file *segment)
{
    struct segment_index index = {0};
    mutex_lock(&cache->entries_lock);
    const size_t at = find_entry(cache, segment->file);
    if (at < cache->count) {
        cache->entries[at].is_used = true;
        index = copy_index(&cache->entries[at].index, segment->size);
    }
    mutex_unlock(&cache->entries_lock);
    return index;
}

static size_t cached_bytes(const struct segment_cache *cache)
{
    size_t bytes = 0;
    for (size_t i = 0; i < cache->count; i++) {
        const struct segment_index *index = &cache->entries[i].index;
        for (size_t k = 0; k < index->count; k++) {
            bytes += index->blocks[k]->size;
        }
    }
    return bytes;
}

/* Does nothing if the cache has an index that covers as much of the file. */
static void put_cached_index(struct segment_cache *cache, const struct disk_file *file,
                             const struct segment_index *index)
{
    mutex_lock(&cache->entries_lock);
    const size_t at = find_entry(cache, file);
    if (at < cache->count && cache->entries[at].index.position.offset >= index->position.offset) {
        mutex_unlock(&cache->entries_lock);
        return;
    }
    if (at < cache->count || cache->count == CACHE_ENTRIES_MAX) {
        remove_entry(cache, at < cache->count ? at : 0);
    }
    cache->entries[cache->count++] =
        (struct cache_entry){*file, true, copy_index(index, UINT64_MAX)};
    while (cached_bytes(cache) > CACHE_BYTES_MAX) {
        remove_entry(cache, 0);
    }
    mutex_unlock(&cache->entries_lock);
}

/* Fills in `index`, which the caller must truncate even on failure. An index with corrupt records
 * is not cached, because a later read may succeed. */
static enum err index_segment_with_cache(const struct series_selection *selection,
                                         const struct series_file *segment,
                                         struct segment_index *index, struct err_note *note)
{
    struct segment_cache *cache = selection->cache;
    *index = get_cached_index(cache, segment);
    if (index->position.offset == segment->size) {
        return ERR_OK;
    }
    truncate_index(index, 0);
    mutex_lock(&cache->extension_lock);
    *index = get_cached_index(cache, segment);
    enum err err = ERR_OK;
    if (index->position.offset < segment->size) {
        err = extend_index(index, segment, selection->progress, note);
        if (err == ERR_OK && index->position.damaged_bytes == 0) {
            put_cached_index(cache, segment->file, index);
        }
    }
    mutex_unlock(&cache->extension_lock);
    return err;
}

enum err block_set_add_segment(struct block_set *set, const struct series_file *segment,
                               struct err_note *note)
{
    struct segment_index index = {0};
    const enum err err = set->selection.cache != NULL
                             ? index_segment_with_cache(&set->selection, segment, &index, note)
                             : extend_index(&index, segment, set->selection.progress, note);
    for (size_t i = 0; err == ERR_OK && i < index.count; i++) {
        block_set_add_memory(set, index.blocks[i]);
    }
    truncate_index(&index, 0);
    if (err == ERR_OK && index.position.damaged_bytes > 0) {
        return err_note_set(note, ERR_CORRUPT, "%s has corrupt records", segment->file->name);
    }
    return err;
}
