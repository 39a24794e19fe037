/* Implements the tree that finds the filters matching a subject.
 *
 * Each node is one token below its parent. A single hash map indexes all nodes that are not
 * wildcards. Searches are breadth-first, so even the longest subject needs no stack. An optional
 * direct-mapped cache holds recent results, and any change to the tree invalidates it. A client
 * that chooses subjects which collide in the cache only causes ordinary searches. */
#include "subject/subject.h"

#include "crc/crc32c.h"
#include "mem/mem.h"
#include "subject/subject_priv.h"

enum {
    /* Bytes per node, including malloc overhead. Replicated state depends on this value. */
    TOKEN_WEIGHT = 112,
    CACHE_SLOTS = 256,
    CACHED_SUBJECT_MAX = 116,
    CACHED_ENTRIES_MAX = 16 /* larger results are not cached: the search is then a minor cost */
};

struct subject_node {
    struct map_node by_token;
    struct subject_node *parent;
    struct subject_node *star_child; /* the child for `*`, or NULL */
    struct subject_node *tail_child; /* the child for `>`, or NULL */
    struct list children;            /* the children that are not wildcards */
    struct list sibling;
    struct list entries;
    size_t len;
    uint8_t token[];
};

struct match_cache_slot {
    uint64_t version;
    uint16_t len;
    uint16_t count;
    uint8_t subject[CACHED_SUBJECT_MAX];
    struct subject_entry *entries[CACHED_ENTRIES_MAX];
};

struct subject_tree {
    struct hash_seed seed;
    struct map nodes;
    struct subject_node *root;
    uint64_t version;
    /* Scratch arrays of a search: the nodes reached, level by level, and the entries found. Their
     * lengths are bounded by the size of the tree. */
    struct subject_node **reached;
    size_t reached_count;
    size_t reached_cap;
    struct subject_entry **found;
    size_t found_count;
    size_t found_cap;
    struct match_cache_slot *cache; /* NULL if caching is disabled */
};

static struct subject_node *new_token_node(struct subject_node *parent, struct bytes token)
{
    struct subject_node *node = mem_alloc(sizeof(*node) + token.len);
    node->parent = parent;
    node->len = token.len;
    memcpy(node->token, token.data, token.len);
    list_init(&node->children);
    list_init(&node->sibling);
    list_init(&node->entries);
    return node;
}

struct subject_tree *subject_tree_new(struct hash_seed seed)
{
    struct subject_tree *tree = mem_alloc(sizeof(*tree));
    tree->seed = seed;
    tree->root = new_token_node(NULL, BYTES_LITERAL(""));
    tree->version = 1;
    return tree;
}

size_t subject_tree_memory_cost(struct bytes filter)
{
    size_t weight = filter.len;
    for (struct bytes token; subject_next_token(&filter, &token);) {
        weight += TOKEN_WEIGHT;
    }
    return weight;
}

void subject_tree_enable_cache(struct subject_tree *tree)
{
    CHECK(tree->cache == NULL);
    tree->cache = mem_alloc_array(CACHE_SLOTS, sizeof(*tree->cache));
}

static bool node_is_unused(const struct subject_node *node)
{
    return list_empty(&node->entries) && list_empty(&node->children) && node->star_child == NULL &&
           node->tail_child == NULL;
}

void subject_tree_free(struct subject_tree *tree)
{
    if (tree != NULL) {
        CHECK(node_is_unused(tree->root));
        map_done(&tree->nodes);
        mem_free(tree->root);
        mem_free(tree->reached);
        mem_free(tree->found);
        mem_free(tree->cache);
        mem_free(tree);
    }
}

/* ---- adding and removing entries ------------------------------------------------------------- */

struct token_key {
    const struct subject_node *parent;
    struct bytes token;
};

static bool has_token_key(const struct map_node *link, const void *wanted)
{
    const struct subject_node *node = CONTAINER_OF_CONST(link, struct subject_node, by_token);
    const struct token_key *key = wanted;
    return node->parent == key->parent && bytes_eq(bytes_of(node->token, node->len), key->token);
}

static uint64_t hash_token_key(const struct subject_tree *tree, struct token_key key)
{
    return hash_bytes(tree->seed, key.token) ^ hash_u64((uintptr_t)key.parent);
}

static struct subject_node *find_literal_child(const struct subject_tree *tree,
                                               const struct subject_node *parent,
                                               struct bytes token)
{
    if (list_empty(&parent->children)) {
        return NULL;
    }
    /* A single child can be compared directly, without hashing. */
    if (parent->children.next == parent->children.prev) {
        struct subject_node *only =
            CONTAINER_OF(parent->children.next, struct subject_node, sibling);
        return bytes_eq(bytes_of(only->token, only->len), token) ? only : NULL;
    }
    const struct token_key key = {parent, token};
    struct map_node *link = map_find(&tree->nodes, hash_token_key(tree, key), has_token_key, &key);
    return link != NULL ? CONTAINER_OF(link, struct subject_node, by_token) : NULL;
}

static struct subject_node *get_or_add_child(struct subject_tree *tree, struct subject_node *parent,
                                             struct bytes token)
{
    if (subject_token_is_wildcard(token, '*') || subject_token_is_wildcard(token, '>')) {
        struct subject_node **place =
            token.data[0] == '*' ? &parent->star_child : &parent->tail_child;
        if (*place == NULL) {
            *place = new_token_node(parent, token);
        }
        return *place;
    }
    struct subject_node *child = find_literal_child(tree, parent, token);
    if (child == NULL) {
        child = new_token_node(parent, token);
        list_push_back(&parent->children, &child->sibling);
        map_insert(&tree->nodes, &child->by_token,
                   hash_token_key(tree, (struct token_key){parent, token}));
    }
    return child;
}

void subject_tree_add(struct subject_tree *tree, struct subject_entry *entry, struct bytes filter)
{
    CHECK(subject_is_filter(subject_strip_system_prefix(filter)));
    struct subject_node *node = tree->root;
    struct bytes token;
    while (subject_next_token(&filter, &token)) {
        node = get_or_add_child(tree, node, token);
    }
    entry->node = node;
    list_push_back(&node->entries, &entry->link);
    tree->version++;
}

void subject_tree_remove(struct subject_tree *tree, struct subject_entry *entry)
{
    struct subject_node *node = entry->node;
    CHECK(node != NULL);
    list_remove(&entry->link);
    entry->node = NULL;
    tree->version++;
    while (node != tree->root && node_is_unused(node)) {
        struct subject_node *parent = node->parent;
        if (parent->star_child == node) {
            parent->star_child = NULL;
        } else if (parent->tail_child == node) {
            parent->tail_child = NULL;
        } else {
            list_remove(&node->sibling);
            map_remove(&tree->nodes, &node->by_token);
        }
        mem_free(node);
        node = parent;
    }
}

/* ---- searches -------------------------------------------------------------------------------- */

static void enqueue_node(struct subject_tree *tree, struct subject_node *node)
{
    if (node == NULL) {
        return;
    }
    if (tree->reached_count == tree->reached_cap) {
        tree->reached_cap = tree->reached_cap * 2 + 16;
        tree->reached = mem_resize(tree->reached, tree->reached_cap * sizeof(void *));
    }
    tree->reached[tree->reached_count++] = node;
}

static void enqueue_children(struct subject_tree *tree, const struct subject_node *node)
{
    LIST_FOREACH (link, &node->children) {
        enqueue_node(tree, CONTAINER_OF(link, struct subject_node, sibling));
    }
}

static void add_node_entries_to_matches(struct subject_tree *tree, const struct subject_node *node)
{
    LIST_FOREACH (link, &node->entries) {
        if (tree->found_count == tree->found_cap) {
            tree->found_cap = tree->found_cap * 2 + 16;
            tree->found = mem_resize(tree->found, tree->found_cap * sizeof(void *));
        }
        tree->found[tree->found_count++] = CONTAINER_OF(link, struct subject_entry, link);
    }
}

static void begin_search(struct subject_tree *tree)
{
    tree->reached_count = 0;
    tree->found_count = 0;
    enqueue_node(tree, tree->root);
}

/* Finishes a search: adds the entries of the nodes in tree->reached from index `level` onward, and
 * returns all entries found. */
static struct subject_match_list end_search(struct subject_tree *tree, size_t level)
{
    for (size_t i = level; i < tree->reached_count; i++) {
        add_node_entries_to_matches(tree, tree->reached[i]);
    }
    return (struct subject_match_list){tree->found, tree->found_count};
}

static struct subject_match_list search_filters(struct subject_tree *tree, struct bytes subject)
{
    if (subject_has_empty_token(subject)) {
        return (struct subject_match_list){0};
    }
    begin_search(tree);
    size_t level = 0;
    struct bytes token;
    if (subject_strip_system_prefix(subject).len < subject.len &&
        subject_next_token(&subject, &token)) {
        enqueue_node(tree, find_literal_child(tree, tree->reached[level++], token));
    }
    while (level < tree->reached_count && subject_next_token(&subject, &token)) {
        for (size_t end = tree->reached_count; level < end; level++) {
            const struct subject_node *node = tree->reached[level];
            if (node->tail_child != NULL) {
                add_node_entries_to_matches(tree, node->tail_child);
            }
            enqueue_node(tree, node->star_child);
            enqueue_node(tree, find_literal_child(tree, node, token));
        }
    }
    return end_search(tree, level);
}

struct subject_match_list subject_tree_match(struct subject_tree *tree, struct bytes subject)
{
    if (tree->cache == NULL || subject.len == 0 || subject.len > CACHED_SUBJECT_MAX) {
        return search_filters(tree, subject);
    }
    struct match_cache_slot *slot =
        &tree->cache[crc32c(0, subject.data, subject.len) % CACHE_SLOTS];
    if (slot->version == tree->version && slot->len == subject.len &&
        memcmp(slot->subject, subject.data, subject.len) == 0) {
        return (struct subject_match_list){slot->entries, slot->count};
    }
    struct subject_match_list found = search_filters(tree, subject);
    if (found.count <= CACHED_ENTRIES_MAX) {
        slot->version = tree->version;
        slot->len = (uint16_t)subject.len;
        slot->count = (uint16_t)found.count;
        memcpy(slot->subject, subject.data, subject.len);
        for (size_t i = 0; i < found.count; i++) {
            slot->entries[i] = found.entries[i];
        }
    }
    return found;
}

struct subject_match_list subject_tree_select_by_filter(struct subject_tree *tree,
                                                        struct bytes filter)
{
    begin_search(tree);
    size_t level = 0;
    struct bytes token;
    while (subject_next_token(&filter, &token)) {
        bool is_rest = subject_token_is_wildcard(token, '>');
        for (size_t end = tree->reached_count; level < end; level++) {
            if (is_rest || subject_token_is_wildcard(token, '*')) {
                enqueue_children(tree, tree->reached[level]);
            } else {
                enqueue_node(tree, find_literal_child(tree, tree->reached[level], token));
            }
        }
        for (size_t i = level; is_rest && i < tree->reached_count; i++) {
            enqueue_children(tree, tree->reached[i]);
        }
    }
    return end_search(tree, level);
}
