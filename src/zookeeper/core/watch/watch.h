/* Tracks ZooKeeper watches: which client watches which path, and which events each change triggers.
 *
 * The input is the change records of the znode tree. The ZooKeeper frontend has one watch table per
 * edge thread and sends the events; the simulator has one per node. Both pass every change of the
 * tree to the table, in order.
 *
 * Source: ZooKeeper 3.8 (WatchManager, DataTree). A one-shot watch is removed when it fires. When a
 * znode is created or deleted, its own watchers are notified first, and then the watchers of its
 * parent's children. */
#ifndef WATCH_WATCH_H
#define WATCH_WATCH_H

#include "apply/apply.h"
#include "list/list.h"
#include "map/map.h"
#include "mem/mem.h"
#include "tree/tree.h"

/* Watch kinds, as bit flags. A client may have all kinds on one path. */
enum watch_kind {
    WATCH_DATA = 1,       /* one-shot: the znode is created, changed or deleted */
    WATCH_CHILDREN = 2,   /* one-shot: the znode's children change, or the znode is deleted */
    WATCH_PERSISTENT = 4, /* like WATCH_DATA plus WATCH_CHILDREN, but stays until removed */
    /* like WATCH_DATA for the znode and all its descendants; stays until removed */
    WATCH_RECURSIVE = 8
};

enum watch_event {
    WATCH_CREATED = 1,
    WATCH_DELETED = 2,
    WATCH_CHANGED = 3,
    WATCH_CHILDREN_CHANGED = 4
};

/* Limits on the watches of one client, or of all clients together. */
struct watch_limits {
    size_t watches;    /* number of (client, path) pairs */
    size_t path_bytes; /* total length of the watched paths */
};

/* The watch state of one client. The caller embeds it in its own client struct and zeroes it
 * initially. */
struct watcher {
    struct list watches; /* struct watch */
    size_t count;
    size_t path_bytes;
    /* Number of the last notification sent to this client. It prevents duplicate events when
     * several watches match one change. */
    uint64_t told;
};

/* A watch table: the watches of all clients of one edge thread. */
struct watches {
    struct map places; /* struct watch, by path and client */
    struct map paths;  /* struct watch_path */
    size_t path_bytes; /* total length of the watched paths, counting each path once */
    /* watch count as ZooKeeper reports it: data and child watches count separately */
    size_t counted;
    size_t recursive; /* number of recursive watches; if 0, ancestors need not be checked */
    uint64_t news;
    struct hash_seed seed;
    struct watch_limits each;
    struct watch_limits all;
    struct pool pool;
};

void watches_init(struct watches *all, struct hash_seed seed, const struct watch_limits *each,
                  const struct watch_limits *together);
/* Frees the watch table. All watchers must have been dropped. */
void watches_done(struct watches *all);

/* Adds `kinds` to the client's watches on `path`. Returns ERR_FULL if a limit is reached. */
ERR_CHECKED enum err watch_add(struct watches *all, struct watcher *who, struct bytes path,
                               uint8_t kinds);
/* Returns the kinds of watch that the client has on `path`. */
uint8_t watch_kinds(const struct watches *all, const struct watcher *who, struct bytes path);
/* Removes `kinds` from the client's watches on `path`. */
void watch_remove(struct watches *all, struct watcher *who, struct bytes path, uint8_t kinds);
/* Removes all watches of a client, for example when it has disconnected. */
void watcher_drop(struct watches *all, struct watcher *who);

/* Iterates over the paths that a client watches. Pass NULL as `after` first, and then the previous
 * result. Returns NULL at the end. */
const struct list *watcher_next(const struct watcher *who, const struct list *after,
                                struct bytes *ret_path);

/* A watch event for one path. */
struct watch_news {
    enum watch_event event;
    struct bytes path;
    /* Only clients that this ACL allows to read may get the event. If empty, all clients may. */
    struct bytes acl;
};

/* The callback that watches_tell calls, in order, for each client that gets an event. It must not
 * add or remove watches. */
typedef void watch_tell_fn(void *context, struct watcher *who,
                           const struct watch_news *notification);
void watches_tell(struct watches *all, const struct apply_change *change, watch_tell_fn *tell,
                  void *context);

/* Describes a change of a znode's data that only some clients see; `is_meant` selects them. The
 * other clients keep their watches. */
struct watch_some {
    struct bytes path;
    bool (*is_meant)(void *context, const struct watcher *who);
    watch_tell_fn *tell;
    void *context;
};

void watches_tell_some(struct watches *all, const struct watch_some *some);

/* ---- restoring watches after a reconnect (watch_again.c) ------------------------------------- */

/* The lists in which a reconnecting client reports the watches that it had when it lost its
 * connection. */
enum watch_list {
    WATCH_LIST_DATA,     /* WATCH_DATA on a znode that existed */
    WATCH_LIST_ABSENT,   /* WATCH_DATA on a znode that did not exist */
    WATCH_LIST_CHILDREN, /* WATCH_CHILDREN */
    WATCH_LIST_PERSISTENT,
    WATCH_LIST_RECURSIVE
};

uint8_t watch_kind_of(enum watch_list list);
/* Returns whether a reconnecting client has missed a change to a watched znode after `since`, the
 * highest zxid that it has seen. If so, `*ret_event` is the event to send, and the watch has fired.
 * Otherwise the caller adds the watch again. `stat` is the znode's current stat, or NULL if the
 * znode does not exist. */
bool watch_missed(enum watch_list list, const struct tree_stat *stat, uint64_t since,
                  enum watch_event *ret_event);

#endif
