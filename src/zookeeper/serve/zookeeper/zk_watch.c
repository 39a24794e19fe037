/* Watches of this edge's clients: core/watch says who is told what, here it is told. */
#include "zookeeper/zk_priv.h"

void zk_watches_init(struct zk_edge *edge)
{
    static const struct watch_limits each = {ZK_CONN_WATCHES_MAX, ZK_CONN_PATHS_MAX};
    static const struct watch_limits together = {ZK_WATCHES_MAX, ZK_PATHS_MAX};
    watches_init(&edge->watches, edge->seed, &each, &together);
}

static void count(struct zk_edge *edge)
{
    metric_gauge_set(&edge->metrics.watches, (int64_t)edge->watches.counted);
}

bool zk_watch_add(struct zk_conn *conn, struct bytes path, uint8_t kinds)
{
    enum err err = watch_add(&conn->edge->watches, &conn->watcher, path, kinds);
    count(conn->edge);
    if (err != ERR_OK) {
        zk_log_limit(conn, ZK_LIMIT_WATCHES);
    }
    return err == ERR_OK;
}

void zk_watches_drop(struct zk_conn *conn)
{
    watcher_drop(&conn->edge->watches, &conn->watcher);
    count(conn->edge);
}

enum err zk_watch_rows(const struct zk_conn *conn, struct buf *to)
{
    struct bytes path;
    const struct list *at = NULL;
    enum err err = ERR_OK;
    while (err == ERR_OK && (at = watcher_next(&conn->watcher, at, &path)) != NULL) {
        struct writer w = writer_of(to);
        size_t before = to->len;
        write_u64(&w, conn->session);
        write_blob(&w, path);
        err = w.err;
        to->len = err == ERR_OK ? to->len : before;
    }
    return err;
}

/* ---- telling --------------------------------------------------------------------------------- */

void zk_watch_event(struct zk_conn *conn, enum watch_event event, struct bytes path)
{
    static const enum jute_event events[] = {
        [WATCH_CREATED] = JUTE_EVENT_CREATED,
        [WATCH_DELETED] = JUTE_EVENT_DELETED,
        [WATCH_CHANGED] = JUTE_EVENT_DATA_CHANGED,
        [WATCH_CHILDREN_CHANGED] = JUTE_EVENT_CHILDREN_CHANGED,
    };

    /* Asked for each event: a watch outlives the token that it was set with. */
    if (conn->failed || conn->closes || !zk_may_see(conn, path)) {
        return;
    }
    struct writer w = writer_of(zk_conn_out(conn));
    jute_write_event(&w, events[event], path);
    metric_add(&conn->edge->metrics.events, 1);
    metric_add(&conn->edge->metrics.sent, 1);
    conn->sent++;
    if (w.err != ERR_OK || zk_conn_unsent(conn) > ZK_EVENTS_MAX) {
        zk_conn_fail(conn); /* it does not read */
    }
}

static bool may_know(const struct watch_news *news, const struct zk_conn *conn)
{
    struct tree_id ids[ZK_IDS_MAX];
    if (news->acl.len == 0) {
        return true;
    }
    struct tree_client client = zk_client(conn, ids);
    return tree_may(news->acl, &client, TREE_READ) || zk_token_decides(conn, news->path);
}

static void tell(void *context, struct watcher *who, const struct watch_news *news)
{
    struct zk_conn *conn = CONTAINER_OF(who, struct zk_conn, watcher);
    (void)context;
    if (may_know(news, conn)) {
        zk_watch_event(conn, news->event, news->path);
    }
}

void zk_watch_changed(struct zk_edge *edge, const struct apply_change *change)
{
    if (edge->watches.places.count > 0) {
        watches_tell(&edge->watches, change, tell, NULL);
        count(edge);
    }
}
