/* Mounts the door on all edges of a node, takes it down again, and counts who is connected. */
#include "zookeeper/zookeeper.h"

#include "zookeeper/zk_priv.h"

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

const struct zookeeper_limits ZOOKEEPER_LIMITS_DEFAULT = {
    .tick_ms = 2000,
    .clients_max = 16384,
    .clients_per_address = 60,
    .hello_timeout = CLK_S(10),
};

enum {
    USERS_MAX = 1024 * 1024
};

/* Connections from one address. */
struct address {
    struct map_node by_ip;
    uint32_t count;
    char ip[NET_IP_TEXT_MAX];
};

/* By all edges since they have started. */
struct counted {
    uint64_t received;
    uint64_t sent;
    struct metric_hist write_us;
};

struct zookeeper {
    struct node *node;
    struct zookeeper_cfg cfg;
    struct zookeeper_limits limits;
    struct buf users; /* of SASL */
    uint32_t count;
    _Atomic uint32_t running; /* edges that have not stopped */
    sem_t answers;
    void (*on_stopped)(void *self);
    void *on_stopped_self;

    pthread_mutex_t lock; /* guards what follows */
    struct map addresses;
    uint32_t clients;
    struct counted before; /* what clients' figures leave out, since they began anew */

    struct zk_edge edges[NODE_EDGES_MAX];
};

/* ---- who is connected ------------------------------------------------------------------------ */

static bool ip_eq(const struct map_node *node, const void *key)
{
    return strcmp(CONTAINER_OF_CONST(node, struct address, by_ip)->ip, key) == 0;
}

static struct address *find_address(struct zookeeper *zookeeper, const char *ip, uint64_t *ret_hash)
{
    *ret_hash = hash_bytes(zookeeper->edges[0].seed, bytes_of_str(ip));
    struct map_node *node = map_find(&zookeeper->addresses, *ret_hash, ip_eq, ip);
    return node == NULL ? NULL : CONTAINER_OF(node, struct address, by_ip);
}

static bool admit(struct zookeeper *zookeeper, const char *ip)
{
    uint64_t hash = 0;
    struct address *address = find_address(zookeeper, ip, &hash);
    uint32_t most = zookeeper->limits.clients_per_address;
    if (zookeeper->clients >= zookeeper->limits.clients_max ||
        (address != NULL && most > 0 && address->count >= most)) {
        return false;
    }
    if (address == NULL) {
        address = mem_alloc(sizeof(*address));
        memcpy(address->ip, ip, strlen(ip) + 1);
        map_insert(&zookeeper->addresses, &address->by_ip, hash);
    }
    address->count++;
    zookeeper->clients++;
    return true;
}

bool zk_admit(struct zookeeper *zookeeper, const char *ip)
{
    (void)pthread_mutex_lock(&zookeeper->lock);
    bool fits = admit(zookeeper, ip);
    (void)pthread_mutex_unlock(&zookeeper->lock);
    return fits;
}

void zk_admit_leave(struct zookeeper *zookeeper, const char *ip)
{
    uint64_t hash = 0;
    (void)pthread_mutex_lock(&zookeeper->lock);
    struct address *address = find_address(zookeeper, ip, &hash);
    CHECK(address != NULL && address->count > 0);
    address->count--;
    zookeeper->clients--;
    if (address->count == 0) {
        map_remove(&zookeeper->addresses, &address->by_ip);
        mem_free(address);
    }
    (void)pthread_mutex_unlock(&zookeeper->lock);
}

static void add_up(const struct zookeeper *zookeeper, struct counted *to)
{
    for (uint32_t i = 0; i < zookeeper->count; i++) {
        const struct zk_metrics *metrics = &zookeeper->edges[i].metrics;
        to->received += metric_get(&metrics->received);
        to->sent += metric_get(&metrics->sent);
        metric_hist_merge(&to->write_us, &metrics->write_us);
    }
}

void zk_totals_reset(struct zookeeper *zookeeper)
{
    (void)pthread_mutex_lock(&zookeeper->lock);
    zookeeper->before = (struct counted){0};
    add_up(zookeeper, &zookeeper->before);
    (void)pthread_mutex_unlock(&zookeeper->lock);
}

/* Adds what was counted since the last reset; returns how many writes were answered in all. */
static uint64_t add_counted(struct zookeeper *zookeeper, struct zk_totals *totals)
{
    struct counted now = {0};
    (void)pthread_mutex_lock(&zookeeper->lock);
    add_up(zookeeper, &now);
    uint64_t answered = atomic_load_explicit(&now.write_us.count, memory_order_relaxed);
    metric_hist_subtract(&now.write_us, &zookeeper->before.write_us);
    totals->received = now.received - zookeeper->before.received;
    totals->sent = now.sent - zookeeper->before.sent;
    (void)pthread_mutex_unlock(&zookeeper->lock);
    totals->writes = atomic_load_explicit(&now.write_us.count, memory_order_relaxed);
    totals->write_us = atomic_load_explicit(&now.write_us.sum_us, memory_order_relaxed);
    totals->write_us_max = metric_hist_quantile(&now.write_us, 1.0);
    return answered;
}

struct zk_totals zk_totals(struct zookeeper *zookeeper)
{
    struct zk_totals totals = {0};
    uint64_t answered = add_counted(zookeeper, &totals);
    for (uint32_t i = 0; i < zookeeper->count; i++) {
        const struct zk_metrics *metrics = &zookeeper->edges[i].metrics;
        totals.connections += (uint64_t)metric_gauge_get(&metrics->connections);
        totals.watches += (uint64_t)metric_gauge_get(&metrics->watches);
        totals.outstanding += metric_get(&metrics->writes);
    }
    totals.outstanding = totals.outstanding > answered ? totals.outstanding - answered : 0;
    return totals;
}

const struct zookeeper_cfg *zk_config(const struct zookeeper *zookeeper)
{
    return &zookeeper->cfg;
}

struct zk_edge *zk_edge_at(struct zookeeper *zookeeper, uint32_t number)
{
    return number < zookeeper->count ? &zookeeper->edges[number] : NULL;
}

/* ---- start ----------------------------------------------------------------------------------- */

static void start_edge(void *self)
{
    struct zk_edge *edge = self;
    zk_edge_open(edge, &edge->zookeeper->cfg);
    (void)sem_post(&edge->zookeeper->answers);
}

static void stop_edge(void *self)
{
    zk_edge_close(self);
}

void zk_edge_ended(struct zookeeper *zookeeper)
{
    if (atomic_fetch_sub(&zookeeper->running, 1) == 1) {
        zookeeper->on_stopped(zookeeper->on_stopped_self);
    }
}

static void wait_for_answer(struct zookeeper *zookeeper)
{
    while (sem_wait(&zookeeper->answers) != 0) {
        /* interrupted */
    }
}

static void post_to_all(struct zookeeper *zookeeper, void (*fn)(void *self))
{
    for (uint32_t i = 0; i < zookeeper->count; i++) {
        enum err err = node_edge_post(zookeeper->edges[i].node, fn, &zookeeper->edges[i]);
        CHECK(err == ERR_OK); /* posts are not bounded: they are the node's own few */
    }
}

static void give_answer(void *self)
{
    (void)sem_post(&((struct zookeeper *)self)->answers);
}

static struct zookeeper *zookeeper_new(struct node *node, const struct zookeeper_cfg *cfg)
{
    struct zookeeper *zookeeper = mem_alloc_aligned(64, sizeof(*zookeeper));
    zookeeper->node = node;
    zookeeper->cfg = *cfg;
    zookeeper->limits = cfg->limits != NULL ? *cfg->limits : ZOOKEEPER_LIMITS_DEFAULT;
    zookeeper->cfg.limits = &zookeeper->limits;
    zookeeper->count = node_edge_count(node);
    buf_init(&zookeeper->users, USERS_MAX);
    int rc = sem_init(&zookeeper->answers, 0, 0);
    CHECK(rc == 0);
    rc = pthread_mutex_init(&zookeeper->lock, NULL);
    CHECK(rc == 0);
    for (uint32_t i = 0; i < zookeeper->count; i++) {
        zookeeper->edges[i].zookeeper = zookeeper;
        zookeeper->edges[i].node = node_edge_at(node, i);
        zookeeper->edges[i].limits = &zookeeper->limits;
        zookeeper->edges[i].super_digest = cfg->super_digest;
    }
    return zookeeper;
}

enum err zookeeper_start(struct node *node, const struct zookeeper_cfg *cfg,
                         struct zookeeper **ret_zookeeper, struct err_note *note)
{
    struct zookeeper *zookeeper = zookeeper_new(node, cfg);
    enum err err = net_settle(&zookeeper->cfg.addr, note);
    if (err == ERR_OK && cfg->users_file != NULL) {
        err = zk_users_read(cfg->users_file, &zookeeper->users, note);
    }
    if (err != ERR_OK) {
        zookeeper_free(zookeeper);
        return err_note_wrap(note, err, "zookeeper");
    }
    atomic_store(&zookeeper->running, zookeeper->count);
    for (uint32_t i = 0; i < zookeeper->count; i++) {
        struct zk_edge *edge = &zookeeper->edges[i];
        edge->users = buf_bytes(&zookeeper->users);
        enum err posted = node_edge_post(edge->node, start_edge, edge);
        CHECK(posted == ERR_OK);
        wait_for_answer(zookeeper);
        if (err == ERR_OK && edge->err != ERR_OK) {
            err = edge->err;
            *note = edge->note;
        }
    }
    if (err != ERR_OK) {
        zookeeper_stop(zookeeper, give_answer, zookeeper);
        wait_for_answer(zookeeper);
        zookeeper_free(zookeeper);
        return err_note_wrap(note, err, "zookeeper");
    }
    for (uint32_t i = 0; i < zookeeper->count; i++) {
        zk_metrics_add(&zookeeper->edges[i], node_metrics(node));
    }
    *ret_zookeeper = zookeeper;
    return ERR_OK;
}

struct net_addr zookeeper_addr(const struct zookeeper *zookeeper)
{
    return zookeeper->cfg.addr;
}

/* ---- stop ------------------------------------------------------------------------------------ */

void zookeeper_stop(struct zookeeper *zookeeper, void (*on_stopped)(void *self), void *self)
{
    CHECK(on_stopped != NULL && zookeeper->on_stopped == NULL);
    zookeeper->on_stopped = on_stopped;
    zookeeper->on_stopped_self = self;
    post_to_all(zookeeper, stop_edge);
}

void zookeeper_free(struct zookeeper *zookeeper)
{
    if (zookeeper == NULL) {
        return;
    }
    for (uint32_t i = 0; i < zookeeper->count; i++) {
        zk_edge_free(&zookeeper->edges[i]);
    }
    CHECK(zookeeper->addresses.count == 0);
    map_done(&zookeeper->addresses);
    buf_done(&zookeeper->users);
    (void)pthread_mutex_destroy(&zookeeper->lock);
    (void)sem_destroy(&zookeeper->answers);
    mem_free(zookeeper);
}
