/* Hides memory latency from the writer by prefetching the leaf pages that it will soon change
 * (ADR 0098).
 *
 * LMDB cannot locate a leaf without reading it, so this file walks the branch pages itself. The
 * layout is that of MDB_page, MDB_node and MDB_meta in mdb.c of LMDB 0.9, on 64-bit machines.
 *
 * Invariants:
 *   1. The results are only hints. With another layout, or with corrupt pages, the writer is slower
 *      but behaves the same.
 *   2. The walk reads only pages of the last committed transaction, which do not change while the
 *      next write transaction is open. Every page number and offset is checked before it is
 *      used. */
#include "store/store_priv.h"

#include "check/check.h"

enum {
    PAGE_FLAGS_AT = 10,
    PAGE_LOWER_AT = 12, /* end of the array of node offsets */
    PAGE_UPPER_AT = 14, /* start of the nodes, which extend to the end of the page */
    PAGE_HEADER = 16,
    PAGE_BRANCH = 0x01,
    NODE_KEY_LEN_AT = 6, /* after the child's page number, which has 48 bits */
    NODE_HEADER = 8,
    META_PAGES = 2,
    META_ROOT_AT = 128,
    META_TXN_AT = 144,
    CACHE_LINE = 64,
    LEAVES_CACHED = 128 /* a smaller tree stays in the processor's cache anyway */
};

/* Derives the address of the map from the first or last leaf, or returns NULL. A key lies inside
 * its leaf, and a page begins with its number. */
static const uint8_t *mmap_base_from_leaf_page(struct store *store, MDB_cursor_op which)
{
    MDB_val key = {0};
    MDB_val value = {0};
    if (mdb_cursor_get(store->point.cursor, &key, &value, which) != MDB_SUCCESS) {
        return NULL;
    }
    const uint8_t *page =
        (const uint8_t *)key.mv_data - (uintptr_t)key.mv_data % store->space.page_bytes;
    uint64_t number = get_u64(page);
    return number < store->space.base ? page - number * store->space.page_bytes : NULL;
}

/* Returns the address of the map, which LMDB does not reveal, or NULL. Two leaves must agree,
 * because a corrupt page number would move every later read. */
static const uint8_t *find_lmdb_mmap_base(struct store *store)
{
    int major = 0;
    int minor = 0;
    (void)mdb_version(&major, &minor, NULL);
    if (major != 0 || minor != 9 || sizeof(size_t) != sizeof(uint64_t)) {
        return NULL;
    }
    const uint8_t *map = mmap_base_from_leaf_page(store, MDB_FIRST);
    return map == mmap_base_from_leaf_page(store, MDB_LAST) ? map : NULL;
}

void prefetch_begin(struct store *store, const MDB_stat *stat)
{
    struct store_prefetch *prefetch = &store->prefetch;
    *prefetch = (struct store_prefetch){.map = prefetch->map};
    if (stat->ms_leaf_pages < LEAVES_CACHED) {
        return;
    }
    if (prefetch->map == NULL) {
        prefetch->map = find_lmdb_mmap_base(store);
    }
    if (prefetch->map == NULL) {
        return;
    }
    uint64_t committed = mdb_txn_id(store->writer.txn) - 1;
    const uint8_t *meta = prefetch->map + committed % META_PAGES * store->space.page_bytes;
    if (get_u64(meta + META_TXN_AT) == committed) {
        prefetch->root = get_u64(meta + META_ROOT_AT);
        prefetch->depth = stat->ms_depth;
    }
}

static const uint8_t *page_at(const struct store *store, uint64_t number)
{
    bool exists = number >= META_PAGES && number < store->space.base;
    return exists ? store->prefetch.map + number * store->space.page_bytes : NULL;
}

/* Returns the node at `position` of a page, or NULL if the node does not fit into the page. */
static const uint8_t *lmdb_page_node_at(const struct store *store, const uint8_t *page,
                                        size_t position)
{
    size_t key_at = (size_t)get_u16(page + PAGE_HEADER + 2 * position) + NODE_HEADER;
    if (key_at > store->space.page_bytes) {
        return NULL;
    }
    const uint8_t *node = page + key_at - NODE_HEADER;
    return key_at + get_u16(node + NODE_KEY_LEN_AT) <= store->space.page_bytes ? node : NULL;
}

/* Returns the child of a branch page that covers `key`, or NULL. The first node has no key. */
static const uint8_t *find_child_page(const struct store *store, const uint8_t *page,
                                      struct bytes key)
{
    size_t lower = get_u16(page + PAGE_LOWER_AT);
    if ((get_u16(page + PAGE_FLAGS_AT) & PAGE_BRANCH) == 0 || lower <= PAGE_HEADER ||
        lower > store->space.page_bytes) {
        return NULL;
    }
    size_t first = 0;
    for (size_t count = (lower - PAGE_HEADER) / 2; count > 1; count -= count / 2) {
        const uint8_t *node = lmdb_page_node_at(store, page, first + count / 2);
        if (node == NULL) {
            return NULL;
        }
        struct bytes least = bytes_of(node + NODE_HEADER, get_u16(node + NODE_KEY_LEN_AT));
        first += store_key_cmp(least, key) <= 0 ? count / 2 : 0;
    }
    const uint8_t *node = lmdb_page_node_at(store, page, first);
    return node == NULL ? NULL : page_at(store, get_u32(node) | (uint64_t)get_u16(node + 4) << 32);
}

static const uint8_t *find_leaf_page(const struct store *store, struct bytes key)
{
    const uint8_t *page = page_at(store, store->prefetch.root);
    for (uint32_t level = 1; page != NULL && level < store->prefetch.depth; level++) {
        page = find_child_page(store, page, key);
    }
    return page;
}

const void *store_write_prefetch(struct store *store, const struct table_txn *txn,
                                 enum table_id table, struct bytes key)
{
    CHECK(store->writer.open);
    uint8_t stored[TABLE_STORED_KEY_MAX];
    size_t len = 0;
    bool is_long = false;
    enum table_id number = txn->side != 0 ? (enum table_id)(table | TABLE_SIDE_BIT) : table;
    if (store->prefetch.depth == 0 ||
        table_key_encode(txn->group, number, key, stored, &len, &is_long) != ERR_OK) {
        return NULL;
    }
    const uint8_t *previous = store->prefetch.leaf;
    store->prefetch.leaf = find_leaf_page(store, bytes_of(stored, len));
    __builtin_prefetch(store->prefetch.leaf);
    if (previous != NULL) {
        /* Its header has arrived by now. LMDB copies all of its nodes before it changes one. */
        size_t at = get_u16(previous + PAGE_UPPER_AT);
        for (at -= at % CACHE_LINE; at < store->space.page_bytes; at += CACHE_LINE) {
            __builtin_prefetch(previous + at);
        }
    }
    return store->prefetch.leaf;
}
