/* Who is connected, and watches what: an object goes from edge to edge, each adds rows of what it
 * has, and the first one, where somebody has asked, is told.
 *
 * The edge that sent it out waits for it before it ends. */
#include "zookeeper/zk_priv.h"

#include <stdlib.h>

enum {
    ROWS_MAX = 64 * 1024 * 1024 /* bytes; ZK_TOUR_INCOMPLETE names this value */
};

/* ---- what an edge adds ----------------------------------------------------------------------- */

static enum err add_conn(struct buf *rows, const struct zk_conn *conn)
{
    struct zk_conn_row row = {.secure = conn_tls(&conn->net) != NULL,
                              .outstanding = conn->write_count,
                              .received = conn->received,
                              .sent = conn->sent,
                              .session = conn->session,
                              .zxid = conn->told_zxid};
    if (conn_peer_addr(&conn->net, &row.peer) != ERR_OK) {
        row.peer.len = 0; /* it has gone just now */
    }
    return buf_append(rows, bytes_of(&row, sizeof(row)));
}

/* Evenly from all of them, as many as the share is, rounded down. Their sessions live on: the
 * clients go on with them at the next server that they try. */
static void shed(struct zk_tour *tour, struct zk_conn *conn)
{
    if (conn->state == ZK_SERVING && !conn->failed) {
        tour->served++;
        if (tour->served * tour->percent / 100 > tour->shed) {
            tour->shed++;
            zk_conn_fail(conn);
        }
    }
}

static enum err look_at(struct zk_tour *tour, struct zk_conn *conn)
{
    switch (tour->rows) {
    case ZK_ROWS_CONNS:
        return add_conn(&tour->text, conn);
    case ZK_ROWS_WATCHES:
        return zk_watch_rows(conn, &tour->text);
    case ZK_ROWS_RESET:
        conn->received = 0;
        conn->sent = 0;
        break;
    case ZK_ROWS_SHED:
        shed(tour, conn);
        break;
    case ZK_ROWS_NONE:
        break;
    }
    return ERR_OK;
}

static void add_rows(struct zk_tour *tour, struct zk_edge *edge)
{
    enum err err = ERR_OK;
    LIST_FOREACH (link, &edge->conns) {
        struct zk_conn *conn = CONTAINER_OF(link, struct zk_conn, link);
        tour->watching += conn->watcher.count > 0 ? 1 : 0;
        if (err == ERR_OK && conn->state != ZK_CLOSING) {
            err = look_at(tour, conn);
        }
    }
    tour->is_incomplete = tour->is_incomplete || err != ERR_OK;
}

/* ---- the way --------------------------------------------------------------------------------- */

static void go_on(struct zk_tour *tour);

static void visit(void *self)
{
    struct zk_tour *tour = self;
    struct zk_edge *edge = zk_edge_at(tour->home->zookeeper, tour->next++);
    tour->paths += edge->watches.paths.count;
    tour->watches += edge->watches.places.count;
    add_rows(tour, edge);
    go_on(tour);
}

static void come_home(void *self)
{
    struct zk_tour *tour = self;
    struct zk_edge *home = tour->home;
    if (tour->asker != NULL) {
        tour->tell(tour);
    }
    buf_done(&tour->text);
    mem_free(tour);
    home->tours--;
    zk_edge_check_end(home);
}

static void go_on(struct zk_tour *tour)
{
    struct zk_edge *next = zk_edge_at(tour->home->zookeeper, tour->next);
    enum err err = next == NULL ? node_edge_post(tour->home->node, come_home, tour)
                                : node_edge_post(next->node, visit, tour);
    CHECK(err == ERR_OK); /* posts are not bounded: one per connection */
}

struct zk_tour *zk_tour_start(struct zk_edge *home, enum zk_rows rows, uint32_t percent,
                              void (*tell)(struct zk_tour *tour), void *asker)
{
    CHECK(!home->stopping && asker != NULL);
    struct zk_tour *tour = mem_alloc(sizeof(*tour));
    tour->home = home;
    tour->rows = rows;
    tour->percent = percent;
    tour->tell = tell;
    tour->asker = asker;
    buf_init(&tour->text, ROWS_MAX);
    home->tours++;
    go_on(tour);
    return tour;
}

void zk_tour_leave(struct zk_conn *conn)
{
    if (conn->tour != NULL) {
        conn->tour->asker = NULL;
        conn->tour = NULL;
    }
}

/* ---- rows ------------------------------------------------------------------------------------ */

bool zk_conn_row_next(struct reader *rows, struct zk_conn_row *ret_row)
{
    struct bytes row = read_raw(rows, sizeof(*ret_row));
    if (row.len != sizeof(*ret_row)) {
        return false;
    }
    memcpy(ret_row, row.data, sizeof(*ret_row));
    return true;
}

static int by_path(const void *left, const void *right)
{
    return bytes_cmp(((const struct zk_watch_row *)left)->path,
                     ((const struct zk_watch_row *)right)->path);
}

struct zk_watch_row *zk_watch_rows_read(const struct zk_tour *tour, bool sorted, size_t *ret_count)
{
    struct reader r = reader_of(buf_bytes(&tour->text));
    size_t count = 0;
    while (reader_left(&r) > 0) {
        (void)read_u64(&r);
        (void)read_blob(&r, TREE_PATH_MAX);
        count++;
    }
    struct zk_watch_row *rows = mem_alloc_array(count + 1, sizeof(*rows));
    r = reader_of(buf_bytes(&tour->text));
    for (size_t i = 0; i < count; i++) {
        rows[i].session = read_u64(&r);
        rows[i].path = read_blob(&r, TREE_PATH_MAX);
    }
    if (sorted) {
        qsort(rows, count, sizeof(*rows), by_path);
    }
    *ret_count = count;
    return rows;
}
