/* The feed's end on an edge: batches of results and changes, and the watches that they wake.
 *
 * Items in a batch, in index order:
 *   change:   1 | group u32 | table u8 | 1 deleted, 2 below: u8 | what u8 | index u64 |
 *             key length u32 | key | more blob | who blob
 *   replaced: 3 | group u32 | index u64
 *   result:   2 | tag u64 | index u64 | duplicate u8 | err u8 | value u64 | reason length u8 |
 *             reason | reply length u32 | reply */
#include "check/check.h"
#include "mem/mem.h"
#include "node/node_priv.h"

enum {
    ITEM_CHANGE = 1,
    ITEM_RESULT = 2,
    ITEM_REPLACED = 3,
    /* of a change */
    CHANGE_DELETED = 1,
    CHANGE_BELOW = 2
};

/* ---- filling (apply thread) ------------------------------------------------------------------ */

void node_feed_put_change(struct batch *batch, raft_group_id group,
                          const struct apply_change *change)
{
    struct writer w = writer_of(&batch->items);
    write_u8(&w, ITEM_CHANGE);
    write_u32(&w, group);
    write_u8(&w, (uint8_t)change->table);
    write_u8(&w, (change->deleted ? CHANGE_DELETED : 0) | (change->below ? CHANGE_BELOW : 0));
    write_u8(&w, change->what);
    write_u64(&w, change->index);
    write_u32(&w, (uint32_t)change->key.len);
    write_raw(&w, change->key);
    write_blob(&w, change->more);
    write_blob(&w, change->who);
    CHECK(w.err == ERR_OK);
}

bool node_feed_is_awaited(const struct node_edge *edge, const struct apply_change *change)
{
    return change->table == 0 ||
           atomic_load_explicit(&edge->urgent_watches[change->table], memory_order_relaxed) > 0;
}

void node_feed_put_replaced(struct batch *batch, raft_group_id group, uint64_t index)
{
    batch->is_urgent = true;
    struct writer w = writer_of(&batch->items);
    write_u8(&w, ITEM_REPLACED);
    write_u32(&w, group);
    write_u64(&w, index);
    CHECK(w.err == ERR_OK);
}

void node_feed_put_result(struct batch *batch, uint64_t tag, uint64_t index,
                          const struct machine_result *result)
{
    size_t reason_len = strlen(result->result.reason);
    CHECK(reason_len < APPLY_REASON_MAX);
    batch->is_urgent = true;
    struct writer w = writer_of(&batch->items);
    write_u8(&w, ITEM_RESULT);
    write_u64(&w, tag);
    write_u64(&w, index);
    write_u8(&w, result->duplicate ? 1 : 0);
    write_u8(&w, (uint8_t)result->result.err);
    write_u64(&w, result->result.value);
    write_u8(&w, (uint8_t)reason_len);
    write_raw(&w, bytes_of(result->result.reason, reason_len));
    write_u32(&w, (uint32_t)result->reply.len);
    write_raw(&w, result->reply);
    CHECK(w.err == ERR_OK);
}

/* ---- telling (edge thread) ------------------------------------------------------------------- */

/* The watches of one key or prefix. */
struct watch_set {
    struct map_node by_key;
    struct list watches;
    raft_group_id group;
    enum table_id table;
    bool prefix;
    size_t key_len;
    uint8_t key[];
};

struct watch_key {
    raft_group_id group;
    enum table_id table;
    bool prefix;
    struct bytes key;
};

static uint64_t watch_hash(const struct node_edge *edge, const struct watch_key *wanted)
{
    return hash_bytes(edge->seed, wanted->key) ^
           hash_u64(((uint64_t)wanted->group << 32) + (uint64_t)wanted->table * 2 +
                    (wanted->prefix ? 1 : 0));
}

static bool watch_eq(const struct map_node *node, const void *key)
{
    const struct watch_set *set = CONTAINER_OF_CONST(node, struct watch_set, by_key);
    const struct watch_key *wanted = key;
    return set->group == wanted->group && set->table == wanted->table &&
           set->prefix == wanted->prefix && bytes_eq(bytes_of(set->key, set->key_len), wanted->key);
}

static struct watch_set *find_set(const struct node_edge *edge, const struct watch_key *wanted)
{
    struct map_node *node = map_find(&edge->watch_sets, watch_hash(edge, wanted), watch_eq, wanted);
    return node == NULL ? NULL : CONTAINER_OF(node, struct watch_set, by_key);
}

/* The first of the lengths that is not below len; their count when there is none. */
static size_t find_length(const struct watch_lengths *lengths, size_t len)
{
    size_t from = 0;
    size_t to = lengths->count;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (lengths->at[middle].len < len) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    return from;
}

/* One more set has a prefix of this length. */
static void add_length(struct watch_lengths *lengths, size_t len)
{
    size_t at = find_length(lengths, len);
    if (at == lengths->count || lengths->at[at].len != len) {
        lengths->at = mem_resize(lengths->at, (lengths->count + 1) * sizeof(*lengths->at));
        memmove(&lengths->at[at + 1], &lengths->at[at],
                (lengths->count - at) * sizeof(*lengths->at));
        lengths->at[at] = (struct watch_length){.len = len};
        lengths->count++;
    }
    lengths->at[at].sets++;
}

static void remove_length(struct watch_lengths *lengths, size_t len)
{
    size_t at = find_length(lengths, len);
    CHECK(at < lengths->count && lengths->at[at].len == len);
    if (--lengths->at[at].sets == 0) {
        lengths->count--;
        memmove(&lengths->at[at], &lengths->at[at + 1],
                (lengths->count - at) * sizeof(*lengths->at));
    }
}

static void free_if_empty(struct node_edge *edge, struct watch_set *set)
{
    if (list_empty(&set->watches)) {
        map_remove(&edge->watch_sets, &set->by_key);
        if (set->prefix) {
            remove_length(&edge->prefix_lengths[set->table], set->key_len);
        }
        mem_free(set);
    }
}

/* Calls every watch that was there before the change; a callback may add and remove watches. */
static void tell_set(struct node_edge *edge, struct watch_set *set,
                     const struct apply_change *change)
{
    struct list told;
    list_init(&told);
    struct list keep; /* holds the set while its watches are being called */
    list_init(&keep);
    struct list *link = NULL;
    while ((link = list_pop_front(&set->watches)) != NULL) {
        list_push_back(&told, link);
        struct node_watch *watch = CONTAINER_OF(link, struct node_watch, link);
        if (watch->told < edge->changes_told) {
            watch->told = edge->changes_told;
            list_push_back(&set->watches, &keep);
            watch->changed(watch, change);
            list_remove(&keep);
        }
    }
    if (!list_empty(&told)) {
        /* The set is empty: it takes the place of the other head, without a second walk. */
        list_push_back(&told, &set->watches);
        list_remove(&told);
    }
}

static void tell_wanted(struct node_edge *edge, const struct watch_key *wanted,
                        const struct apply_change *change)
{
    struct watch_set *set = find_set(edge, wanted);
    if (set != NULL) {
        tell_set(edge, set, change);
        free_if_empty(edge, set);
    }
}

/* Of a change of all rows below a key: whether that is watched in the set. Table 0: of all
 * tables. */
static bool has_changed(const struct watch_set *set, raft_group_id group,
                        const struct apply_change *change)
{
    if (set->group != group || change->table == 0) {
        return set->group == group;
    }
    return set->table == change->table && set->key_len > change->key.len &&
           bytes_has_prefix(bytes_of(set->key, set->key_len), change->key);
}

/* Whatever is watched below the key has changed, too. Sets come and go while watches are told, so
 * their keys are noted before. */
static void tell_below(struct node_edge *edge, raft_group_id group,
                       const struct apply_change *change)
{
    struct buf keys;
    buf_init(&keys, SIZE_MAX);
    struct writer w = writer_of(&keys);
    for (struct map_node *node = map_next(&edge->watch_sets, NULL); node != NULL;
         node = map_next(&edge->watch_sets, node)) {
        const struct watch_set *set = CONTAINER_OF(node, struct watch_set, by_key);
        if (has_changed(set, group, change)) {
            write_u8(&w, (uint8_t)set->table);
            write_u8(&w, set->prefix ? 1 : 0);
            write_blob(&w, bytes_of(set->key, set->key_len));
        }
    }
    CHECK(w.err == ERR_OK);
    struct reader r = reader_of(buf_bytes(&keys));
    while (reader_left(&r) > 0) {
        struct apply_change told = *change;
        told.table = (enum table_id)read_u8(&r);
        struct watch_key wanted = {.group = group, .table = told.table, .prefix = read_u8(&r) != 0};
        wanted.key = read_blob(&r, reader_left(&r));
        tell_wanted(edge, &wanted, &told);
    }
    buf_done(&keys);
}

/* The watched prefixes of a key are found by their lengths: a look-up for each length that any
 * watched prefix of the table has, however many of them there are. */
static void tell_change(struct node_edge *edge, raft_group_id group,
                        const struct apply_change *change)
{
    edge->changes_told++;
    struct watch_key wanted = {group, change->table, false, change->key};
    tell_wanted(edge, &wanted, change);
    const struct watch_lengths *lengths = &edge->prefix_lengths[change->table];
    wanted.prefix = true;
    size_t at = 0;
    while (at < lengths->count && lengths->at[at].len <= change->key.len) {
        wanted.key.len = lengths->at[at].len;
        tell_wanted(edge, &wanted, change);
        at = find_length(lengths, wanted.key.len + 1); /* callbacks may have changed them */
    }
    if (change->below) {
        tell_below(edge, group, change);
    }
}

static bool read_change(struct reader *in, struct apply_change *change)
{
    change->table = (enum table_id)read_u8(in);
    uint8_t flags = read_u8(in);
    change->deleted = (flags & CHANGE_DELETED) != 0;
    change->below = (flags & CHANGE_BELOW) != 0;
    change->what = read_u8(in);
    change->index = read_u64(in);
    uint32_t len = read_u32(in);
    change->key = read_raw(in, len);
    change->more = read_blob(in, reader_left(in));
    change->who = read_blob(in, reader_left(in));
    return reader_ok(in);
}

static bool read_result(struct reader *in, uint64_t *ret_tag, struct node_result *ret_result)
{
    *ret_tag = read_u64(in);
    *ret_result = (struct node_result){.index = read_u64(in)};
    ret_result->duplicate = read_u8(in) != 0;
    ret_result->verdict.err = (enum err)read_u8(in);
    ret_result->verdict.value = read_u64(in);
    struct bytes reason = read_raw(in, read_u8(in));
    uint32_t reply_len = read_u32(in);
    ret_result->reply = read_raw(in, reply_len);
    if (!reader_ok(in)) {
        return false;
    }
    memcpy(ret_result->verdict.reason, reason.data, reason.len);
    return true;
}

void node_feed_tell(struct node_edge *edge, const struct batch *batch)
{
    struct reader in = reader_of(buf_bytes(&batch->items));
    while (reader_left(&in) > 0) {
        uint8_t item = read_u8(&in);
        if (item == ITEM_RESULT) {
            uint64_t tag = 0;
            struct node_result result;
            CHECK(read_result(&in, &tag, &result));
            node_feed_result(edge, tag, &result);
            continue;
        }
        raft_group_id group = read_u32(&in);
        struct apply_change change = {.below = true};
        if (item == ITEM_CHANGE) {
            CHECK(read_change(&in, &change));
            tell_change(edge, group, &change);
        } else {
            change.index = read_u64(&in);
            edge->changes_told++;
            tell_below(edge, group, &change);
        }
    }
}

/* ---- watches --------------------------------------------------------------------------------- */

/* What the transaction under way has changed already is not on its way to the duties. */
static void follow(struct node_edge *edge, enum table_id table)
{
    struct node *node = edge->node;
    uint64_t bit = UINT64_C(1) << table;
    if (edge == node_duties(node) && (atomic_fetch_or(&node->followed, bit) & bit) == 0) {
        edge->missed = atomic_load(&node->shown) + 1; /* apply has a fence after it */
    }
}

static void count_urgent(struct node_edge *edge, enum table_id table, int difference)
{
    (void)atomic_fetch_add_explicit(&edge->urgent_watches[table], difference, memory_order_relaxed);
}

enum err node_watch_add(struct node_edge *edge, struct node_watch *watch, enum table_id table,
                        struct bytes key, bool prefix)
{
    CHECK(watch->changed != NULL && watch->set == NULL);
    CHECK((int)table <= (int)TABLE_LAST);
    if (edge->watch_count >= EDGE_WATCHES_MAX) {
        return ERR_FULL;
    }
    raft_group_id group = watch->group != 0 ? watch->group : META_GROUP;
    struct watch_key wanted = {group, table, prefix, key};
    struct watch_set *set = find_set(edge, &wanted);
    follow(edge, table);
    if (set == NULL) {
        set = mem_alloc(sizeof(*set) + key.len);
        set->group = group;
        set->table = table;
        set->prefix = prefix;
        set->key_len = key.len;
        if (key.len > 0) {
            memcpy(set->key, key.data, key.len);
        }
        list_init(&set->watches);
        map_insert(&edge->watch_sets, &set->by_key, watch_hash(edge, &wanted));
        if (prefix) {
            add_length(&edge->prefix_lengths[table], key.len);
        }
    }
    watch->set = set;
    watch->told = edge->changes_told;
    list_push_back(&set->watches, &watch->link);
    edge->watch_count++;
    count_urgent(edge, table, 1);
    return ERR_OK;
}

void node_watch_remove(struct node_edge *edge, struct node_watch *watch)
{
    struct watch_set *set = watch->set;
    if (set == NULL) {
        return;
    }
    watch->set = NULL;
    list_remove(&watch->link);
    edge->watch_count--;
    count_urgent(edge, set->table, -1);
    free_if_empty(edge, set);
}

enum err node_lazy_watch_add(struct node_edge *edge, struct node_watch *watch, enum table_id table)
{
    TRY(node_watch_add(edge, watch, table, bytes_of(NULL, 0), true));
    count_urgent(edge, table, -1);
    return ERR_OK;
}

void node_lazy_watch_remove(struct node_edge *edge, struct node_watch *watch)
{
    if (watch->set != NULL) {
        count_urgent(edge, watch->set->table, 1);
        node_watch_remove(edge, watch);
    }
}

void node_watch_done(struct node_edge *edge)
{
    for (size_t i = 0; i <= TABLE_LAST; i++) {
        mem_free(edge->prefix_lengths[i].at);
    }
    map_done(&edge->watch_sets);
}
