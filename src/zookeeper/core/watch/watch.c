/* Watches: the table, and what a change tells whom. See watch.h.
 *
 * One object per client and path, whatever kinds of watch it has there: so a change makes one event
 * per client. Recursive ones are looked for at every parent too; a client that has several of these
 * is told apart by the number of the news. */
#include "watch/watch.h"

#include "check/check.h"

enum {
    CACHED_MAX = 1024 /* objects that are kept for reuse */
};

struct watch_path {
    struct map_node by_path;
    struct list watches;
    uint32_t len;
    uint8_t bytes[];
};

struct watch {
    struct map_node by_place;
    struct list of_path;
    struct list of_watcher;
    struct watch_path *path;
    struct watcher *who;
    uint8_t kinds;
};

void watches_init(struct watches *all, struct hash_seed seed, const struct watch_limits *each,
                  const struct watch_limits *together)
{
    *all = (struct watches){.seed = seed, .each = *each, .all = *together};
    pool_init(&all->pool, sizeof(struct watch), SIZE_MAX, CACHED_MAX);
}

void watches_done(struct watches *all)
{
    CHECK(all->places.count == 0 && all->paths.count == 0);
    map_done(&all->places);
    map_done(&all->paths);
    pool_done(&all->pool);
}

/* ---- finding --------------------------------------------------------------------------------- */

static bool path_eq(const struct map_node *node, const void *key)
{
    const struct watch_path *path = CONTAINER_OF_CONST(node, struct watch_path, by_path);
    return bytes_eq(bytes_of(path->bytes, path->len), *(const struct bytes *)key);
}

static struct watch_path *find_path(const struct watches *all, struct bytes text)
{
    if (all->paths.count == 0) {
        return NULL;
    }
    struct map_node *node = map_find(&all->paths, hash_bytes(all->seed, text), path_eq, &text);
    return node == NULL ? NULL : CONTAINER_OF(node, struct watch_path, by_path);
}

struct place {
    const struct watch_path *path;
    const struct watcher *who;
};

static uint64_t place_hash(const struct place *place)
{
    return hash_u64((uint64_t)(uintptr_t)place->path ^ hash_u64((uint64_t)(uintptr_t)place->who));
}

static bool place_eq(const struct map_node *node, const void *key)
{
    const struct watch *watch = CONTAINER_OF_CONST(node, struct watch, by_place);
    const struct place *place = key;
    return watch->path == place->path && watch->who == place->who;
}

static struct watch *find_watch(const struct watches *all, const struct watcher *who,
                                struct bytes text)
{
    struct place place = {find_path(all, text), who};
    if (place.path == NULL) {
        return NULL;
    }
    struct map_node *node = map_find(&all->places, place_hash(&place), place_eq, &place);
    return node == NULL ? NULL : CONTAINER_OF(node, struct watch, by_place);
}

uint8_t watch_kinds(const struct watches *all, const struct watcher *who, struct bytes path)
{
    const struct watch *watch = find_watch(all, who, path);
    return watch == NULL ? 0 : watch->kinds;
}

/* ---- adding, removing ------------------------------------------------------------------------ */

static struct watch_path *path_new(struct watches *all, struct bytes text)
{
    struct watch_path *path = mem_alloc(sizeof(*path) + text.len);
    path->len = (uint32_t)text.len;
    if (text.len > 0) {
        memcpy(path->bytes, text.data, text.len);
    }
    all->path_bytes += text.len;
    list_init(&path->watches);
    map_insert(&all->paths, &path->by_path, hash_bytes(all->seed, text));
    return path;
}

static void path_free(struct watches *all, struct watch_path *path)
{
    map_remove(&all->paths, &path->by_path);
    all->path_bytes -= path->len;
    mem_free(path);
}

static struct watch *watch_new(struct watches *all, struct watcher *who, struct bytes text)
{
    struct watch_path *path = find_path(all, text);
    struct watch *watch = pool_get(&all->pool);
    CHECK(watch != NULL);
    path = path == NULL ? path_new(all, text) : path;
    struct place place = {path, who};
    *watch = (struct watch){.path = path, .who = who};
    if (who->count == 0) {
        list_init(&who->watches);
    }
    list_push_back(&path->watches, &watch->of_path);
    list_push_back(&who->watches, &watch->of_watcher);
    who->count++;
    who->path_bytes += path->len;
    map_insert(&all->places, &watch->by_place, place_hash(&place));
    return watch;
}

static void set_kinds(struct watches *all, struct watch *watch, uint8_t kinds)
{
    const uint8_t lists[] = {WATCH_DATA | WATCH_PERSISTENT | WATCH_RECURSIVE,
                             WATCH_CHILDREN | WATCH_PERSISTENT, WATCH_RECURSIVE};
    size_t *counts[] = {&all->counted, &all->counted, &all->recursive};
    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        *counts[i] += (kinds & lists[i]) != 0 ? 1 : 0;
        *counts[i] -= (watch->kinds & lists[i]) != 0 ? 1 : 0;
    }
    watch->kinds = kinds;
}

/* The object goes with its last kind, and the path with its last watch. */
static void take_kinds(struct watches *all, struct watch *watch, uint8_t kinds)
{
    struct watch_path *path = watch->path;
    set_kinds(all, watch, watch->kinds & (uint8_t)~kinds);
    if (watch->kinds != 0) {
        return;
    }
    map_remove(&all->places, &watch->by_place);
    list_remove(&watch->of_path);
    list_remove(&watch->of_watcher);
    watch->who->count--;
    watch->who->path_bytes -= path->len;
    pool_put(&all->pool, watch);
    if (list_empty(&path->watches)) {
        path_free(all, path);
    }
}

static bool has_room(const struct watches *all, const struct watcher *who)
{
    return who->count < all->each.watches && who->path_bytes < all->each.path_bytes &&
           all->places.count < all->all.watches && all->path_bytes < all->all.path_bytes;
}

enum err watch_add(struct watches *all, struct watcher *who, struct bytes path, uint8_t kinds)
{
    if (path.len > TREE_PATH_MAX) {
        return ERR_OK; /* there will never be news of it */
    }
    struct watch *watch = find_watch(all, who, path);
    if (watch == NULL && !has_room(all, who)) {
        return ERR_FULL;
    }
    watch = watch == NULL ? watch_new(all, who, path) : watch;
    set_kinds(all, watch, watch->kinds | kinds);
    return ERR_OK;
}

void watch_remove(struct watches *all, struct watcher *who, struct bytes path, uint8_t kinds)
{
    struct watch *watch = find_watch(all, who, path);
    if (watch != NULL) {
        take_kinds(all, watch, kinds);
    }
}

void watcher_drop(struct watches *all, struct watcher *who)
{
    while (who->count > 0) {
        take_kinds(all, CONTAINER_OF(who->watches.next, struct watch, of_watcher), UINT8_MAX);
    }
}

const struct list *watcher_next(const struct watcher *who, const struct list *after,
                                struct bytes *ret_path)
{
    const struct list *next = after == NULL ? who->watches.next : after->next;
    if (who->count == 0 || next == &who->watches) {
        return NULL;
    }
    const struct watch_path *path = CONTAINER_OF_CONST(next, struct watch, of_watcher)->path;
    *ret_path = bytes_of(path->bytes, path->len);
    return next;
}

/* ---- telling --------------------------------------------------------------------------------- */

struct telling {
    struct watches *all;
    struct watch_news news;
    bool (*is_meant)(void *context, const struct watcher *who); /* NULL: all are */
    watch_tell_fn *tell;
    void *context;
};

/* Tells those who watch `at` in one of these ways; one-shot watches have done their work. */
static void tell_at(const struct telling *telling, struct bytes at, uint8_t kinds)
{
    struct watches *all = telling->all;
    struct watch_path *path = find_path(all, at);
    if (path == NULL) {
        return;
    }
    struct list keep = {0}; /* the path must outlive its last watch until the loop has ended */
    list_push_back(&path->watches, &keep);
    for (struct list *link = path->watches.next; link != &keep;) {
        struct watch *watch = CONTAINER_OF(link, struct watch, of_path);
        link = link->next;
        if ((watch->kinds & kinds) == 0 ||
            (telling->is_meant != NULL && !telling->is_meant(telling->context, watch->who))) {
            continue;
        }
        if (watch->who->told != all->news) {
            watch->who->told = all->news;
            telling->tell(telling->context, watch->who, &telling->news);
        }
        take_kinds(all, watch, kinds & (WATCH_DATA | WATCH_CHILDREN));
    }
    list_remove(&keep);
    if (list_empty(&path->watches)) {
        path_free(all, path);
    }
}

static void tell_node(const struct telling *telling)
{
    struct watches *all = telling->all;
    bool deleted = telling->news.event == WATCH_DELETED;
    uint8_t once = deleted ? WATCH_DATA | WATCH_CHILDREN : WATCH_DATA;
    all->news++;
    tell_at(telling, telling->news.path, once | WATCH_PERSISTENT | WATCH_RECURSIVE);
    for (struct bytes at = telling->news.path; all->recursive > 0 && at.len > 1;) {
        at = tree_parent(at);
        tell_at(telling, at, WATCH_RECURSIVE);
    }
}

static void tell_children(const struct telling *telling)
{
    telling->all->news++;
    tell_at(telling, telling->news.path, WATCH_CHILDREN | WATCH_PERSISTENT);
}

void watches_tell_some(struct watches *all, const struct watch_some *some)
{
    tell_node(&(struct telling){.all = all,
                                .news = {.event = WATCH_CHANGED, .path = some->path},
                                .is_meant = some->is_meant,
                                .tell = some->tell,
                                .context = some->context});
}

void watches_tell(struct watches *all, const struct apply_change *change, watch_tell_fn *tell,
                  void *context)
{
    TREE_TEXT(text);
    if (all->places.count == 0 || change->what == TREE_EVENT_ACL) {
        return;
    }
    struct tree_audience audience = tree_audience(change->more);
    struct telling telling = {
        .all = all,
        .news = {.event = change->what == TREE_EVENT_CREATED   ? WATCH_CREATED
                          : change->what == TREE_EVENT_DELETED ? WATCH_DELETED
                                                               : WATCH_CHANGED,
                 .path = tree_path_of_key(change->key, &text),
                 .acl = audience.node},
        .tell = tell,
        .context = context,
    };
    tell_node(&telling);
    if (telling.news.event != WATCH_CHANGED && telling.news.path.len > 1) {
        telling.news.event = WATCH_CHILDREN_CHANGED;
        telling.news.path = tree_parent(telling.news.path);
        telling.news.acl = audience.parent;
        tell_children(&telling);
    }
}
