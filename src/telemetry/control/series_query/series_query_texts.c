/* Collects the distinct series, label names or label values of a listing. */
#include "series_query/series_query_priv.h"

#include <stdlib.h>

enum {
    TEXTS_CHUNK_BYTES = 32 * 1024
};

struct text_node {
    struct map_node node;
    uint32_t index; /* in the set's entries */
    uint32_t len;
    uint8_t text[];
};

void series_texts_init(struct series_text_set *set, struct hash_seed seed, size_t bytes_max)
{
    *set = (struct series_text_set){.seed = seed};
    arena_init(&set->arena, TEXTS_CHUNK_BYTES, bytes_max);
    buf_init(&set->entries, bytes_max);
}

void series_texts_done(struct series_text_set *set)
{
    arena_done(&set->arena);
    map_done(&set->map);
    buf_done(&set->entries);
}

size_t series_texts_memory(const struct series_text_set *set)
{
    return set->arena.used + set->entries.len + set->map.bucket_count * sizeof(void *);
}

static bool node_has_text(const struct map_node *node, const void *text)
{
    const struct text_node *known = CONTAINER_OF_CONST(node, struct text_node, node);
    return bytes_eq(bytes_of(known->text, known->len), *(const struct bytes *)text);
}

static struct series_query_entry *entries_of(const struct series_text_set *set)
{
    return (struct series_query_entry *)(void *)set->entries.data;
}

enum err series_texts_add(struct series_text_set *set, struct series_query_entry entry)
{
    const uint64_t hash = hash_bytes(set->seed, entry.text);
    const struct map_node *found = map_find(&set->map, hash, node_has_text, &entry.text);
    if (found != NULL) {
        struct series_query_entry *known =
            &entries_of(set)[CONTAINER_OF_CONST(found, struct text_node, node)->index];
        known->newest = entry.newest > known->newest ? entry.newest : known->newest;
        return ERR_OK;
    }
    struct text_node *node = arena_alloc(&set->arena, sizeof(*node) + entry.text.len);
    if (node == NULL) {
        return ERR_FULL;
    }
    *node = (struct text_node){.index = (uint32_t)set->map.count, .len = (uint32_t)entry.text.len};
    bytes_copy(node->text, entry.text);
    entry.text.data = node->text;
    TRY(buf_append(&set->entries, bytes_of(&entry, sizeof(entry))));
    map_insert(&set->map, &node->node, hash);
    return ERR_OK;
}

static int compare_entries(const void *left, const void *right)
{
    return bytes_cmp(((const struct series_query_entry *)left)->text,
                     ((const struct series_query_entry *)right)->text);
}

size_t series_texts_sort(struct series_text_set *set, uint32_t limit,
                         const struct series_query_entry **ret_entries)
{
    const size_t count = set->entries.len / sizeof(struct series_query_entry);
    if (count > 0) {
        qsort(entries_of(set), count, sizeof(struct series_query_entry), compare_entries);
    }
    *ret_entries = entries_of(set);
    return limit > 0 ? min_u64(count, (uint64_t)limit + 1) : count;
}
