/* Replicates the changes made by this node's clients to real Eureka servers (peers), in the way
 * that Eureka servers replicate to each other.
 *
 *   change --> one task in each peer's queue --> batch with the instances' current state
 *                        ^                                   |
 *                        +-- 404: queue a registration ------+-- no response: retry in a second
 *
 * Replication cannot loop, because neither Flotilla nor Eureka forwards a change that arrived in a
 * batch. Each peer has at most one batch in flight, which preserves the order. Source: Netflix
 * Eureka's PeerEurekaNode. */
#include "eureka/eureka_priv.h"

#include "http/http_client.h"
#include "json_in/json_in.h"
#include "log/log.h"
#include "net/net_error.h"
#include "resolver/resolver.h"
#include "rnd/rnd.h"

#include <stdio.h>

#define GATHER_TIME CLK_MS(50)
#define RETRY_TIME  CLK_S(1)
#define ANSWER_TIME CLK_S(5)

enum {
    /* Maximum queued tasks per peer. A peer recovers from dropped tasks through a later heartbeat
     * or through the expiry of its own leases. */
    TASKS_MAX = 65536,
    BATCH_TASKS = 250,
    BATCH_BYTES = 256 * 1024, /* no more tasks are added to a batch of this size */
    BATCH_BYTES_MAX = 4 * 1024 * 1024,
    ANSWER_MAX = 16 * 1024 * 1024
};

struct replication_task {
    struct map_node by_name; /* in the peer's `by_name` map while the task is queued */
    struct list link;
    enum eureka_instance_op_kind action;
    struct bytes app;
    struct bytes id;
    uint8_t names[];
};

/* A Eureka server to which this node replicates, with its queue and its batch in flight. */
struct replication_peer {
    struct eureka_peers *all;
    struct eureka_server_url server;
    char target[EUREKA_URL_MAX + 32];
    struct list waiting; /* list of struct replication_task */
    struct map by_name;
    struct list sent; /* tasks of the batch in flight, in batch order */
    struct buf batch;
    struct loop_timer timer;
    struct resolver_lookup lookup;
    struct http_field fields[4];
    struct http_fetch fetch;
    bool busy; /* true while a batch is in progress */
    bool fetches;
    bool fails;
    struct net_addr addrs[RESOLVER_TRIED_MAX];
    /* Number of failed batches. After each failure, the next attempt starts with the next address
     * of the peer's host name. */
    uint32_t failures;
};

struct eureka_peers {
    struct eureka_frontend *frontend;
    struct loop *loop;
    struct tls_context *trust;
    struct hash_seed seed;
    struct http_client client;
    struct resolver *names;
    void (*on_closed)(void *self); /* NULL until closing has begun */
    void *closed_self;
    size_t count;
    struct replication_peer at[];
};

/* ---- the queue ------------------------------------------------------------------------------- */

static void on_peer_timer(struct loop_timer *timer);

static void schedule_batch(struct replication_peer *peer, clk_ns time)
{
    struct loop *loop = peer->all->loop;
    int64_t waiting = 0;
    if (!peer->busy && !list_empty(&peer->waiting) && !loop_timer_is_set(&peer->timer)) {
        loop_timer_after(loop, &peer->timer, time, on_peer_timer);
    }
    for (size_t i = 0; i < peer->all->count; i++) {
        waiting += (int64_t)peer->all->at[i].by_name.count;
    }
    metric_gauge_set(&peer->all->frontend->stats.waiting, waiting);
}

static bool is_same_task(const struct map_node *node, const void *key)
{
    const struct replication_task *a = CONTAINER_OF_CONST(node, struct replication_task, by_name);
    const struct replication_task *b = key;
    return a->action == b->action && bytes_eq(a->id, b->id) && bytes_eq(a->app, b->app);
}

/* Queues a copy of `like`, at the front if `first` is set, unless an equal task is already queued.
 * Drops the task if the queue is full. */
static void queue_replication_task(struct replication_peer *peer,
                                   const struct replication_task *like, bool first)
{
    uint64_t hash = hash_bytes(peer->all->seed, like->id) + like->action;
    if (map_find(&peer->by_name, hash, is_same_task, like) != NULL) {
        return;
    }
    if (peer->by_name.count == TASKS_MAX) {
        metric_add(&peer->all->frontend->stats.dropped, 1);
        return;
    }
    struct replication_task *task = mem_alloc(sizeof(*task) + like->app.len + like->id.len);
    task->action = like->action;
    task->app = bytes_of(memcpy(task->names, like->app.data, like->app.len), like->app.len);
    task->id =
        bytes_of(memcpy(task->names + like->app.len, like->id.data, like->id.len), like->id.len);
    map_insert(&peer->by_name, &task->by_name, hash);
    list_insert_before(&task->link, first ? peer->waiting.next : &peer->waiting);
}

void eureka_peers_queue_change(struct eureka_peers *peers, enum eureka_instance_op_kind action,
                               struct bytes app, struct bytes id)
{
    /* Setting and removing an override share one task, because the override is looked up at send
     * time. A metadata update is sent as a registration, as Eureka does. */
    const struct replication_task like = {.action = action == EUREKA_RELEASE    ? EUREKA_OVERRIDE
                                                    : action == EUREKA_METADATA ? EUREKA_REGISTER
                                                                                : action,
                                          .app = app,
                                          .id = id};
    for (size_t i = 0; i < peers->count; i++) {
        queue_replication_task(&peers->at[i], &like, false);
        schedule_batch(&peers->at[i], GATHER_TIME);
    }
}

static void free_tasks(struct list *tasks)
{
    for (struct list *link; (link = list_pop_front(tasks)) != NULL;) {
        mem_free(CONTAINER_OF(link, struct replication_task, link));
    }
}

/* ---- sending a batch ------------------------------------------------------------------------- */

/* Writes the task as one item of a batch. Returns false, and writes nothing, if the task is
 * obsolete. */
static bool write_task_unless_obsolete(struct json_out *out, struct table_txn *txn,
                                       const struct replication_task *task)
{
    struct eureka_instance instance;
    enum eureka_instance_op_kind action = task->action;
    enum err err = eureka_get_native_instance(txn, task->app, task->id, &instance);
    if (err != (action == EUREKA_CANCEL ? ERR_NOT_FOUND : ERR_OK)) {
        return false;
    }
    json_out_object(out);
    json_out_key(out, "appName");
    eureka_write_json_app_name(out, task->app);
    json_out_field_bytes(out, "id", task->id);
    if (action != EUREKA_CANCEL) {
        const struct eureka_instance_status *now = &instance.state;
        action = action == EUREKA_OVERRIDE && now->override == 0 ? EUREKA_RELEASE : action;
        json_out_field_u64(out, "lastDirtyTimestamp", now->dirty_ms);
        json_out_field_str(
            out, "status",
            registry_state_name(action == EUREKA_OVERRIDE ? now->override : now->status));
    }
    if (action == EUREKA_REGISTER) {
        json_out_key(out, "instanceInfo");
        eureka_write_json_instance(out, &instance);
    }
    json_out_field_str(out, "action", EUREKA_ACTION_NAMES[action]);
    json_out_object_end(out);
    return true;
}

static enum err write_batch(void *self, struct table_txn *txn)
{
    struct replication_peer *peer = self;
    struct json_out out;
    json_out_init(&out, &peer->batch, false);
    json_out_object(&out);
    json_out_field_array(&out, "replicationList");
    for (size_t i = 0; i < BATCH_TASKS && peer->batch.len < BATCH_BYTES; i++) {
        struct list *link = list_pop_front(&peer->waiting);
        if (link == NULL) {
            break;
        }
        struct replication_task *task = CONTAINER_OF(link, struct replication_task, link);
        map_remove(&peer->by_name, &task->by_name);
        if (write_task_unless_obsolete(&out, txn, task)) {
            list_push_back(&peer->sent, link);
        } else {
            mem_free(task);
        }
    }
    json_out_array_end(&out);
    json_out_object_end(&out);
    return out.err;
}

/* Finishes a batch and schedules the next. `trouble` is NULL if the batch was delivered or empty;
 * otherwise it describes the failure, and the tasks are queued again. */
static void end_batch(struct replication_peer *peer, const char *trouble)
{
    for (struct list *link = peer->sent.prev; trouble != NULL && link != &peer->sent;
         link = link->prev) {
        queue_replication_task(peer, CONTAINER_OF(link, struct replication_task, link), true);
    }
    free_tasks(&peer->sent);
    buf_recycle(&peer->batch, HTTP_KEEP_BYTES);
    if (trouble != NULL && !peer->fails) {
        log_event(LOG_EUREKA_PEER_FAILING, "peer=%s detail=%s", peer->server.shown, trouble);
    }
    peer->fails = peer->fails || trouble != NULL;
    peer->failures += trouble != NULL ? 1 : 0;
    peer->busy = false;
    schedule_batch(peer, trouble != NULL                      ? RETRY_TIME
                         : peer->by_name.count >= BATCH_TASKS ? 0
                                                              : GATHER_TIME);
}

/* Processes a peer's response to a batch, and queues a registration for each instance that the peer
 * does not know. Returns false if the response is not a valid batch response. A conflict needs no
 * action: a peer with a newer copy of the instance has still renewed the lease, and the instance's
 * next heartbeat here updates our copy. */
static bool reregister_instances_peer_lacks(struct replication_peer *peer, struct bytes answer)
{
    struct err_note note;
    json_t *tree = NULL;
    enum err err = json_in_parse(answer, EUREKA_DEPTH_MAX, &tree, &note);
    const json_t *rows = err == ERR_OK ? json_object_get(tree, "responseList") : NULL;
    bool is_answer = json_is_array(rows);
    size_t number = 0;
    for (struct list *link = peer->sent.next; is_answer && link != &peer->sent; link = link->next) {
        const struct replication_task *task = CONTAINER_OF(link, struct replication_task, link);
        const struct replication_task again = {
            .action = EUREKA_REGISTER, .app = task->app, .id = task->id};
        const json_t *status = json_object_get(json_array_get(rows, number++), "statusCode");
        if (json_integer_value(status) == 404 && task->action != EUREKA_CANCEL &&
            task->action != EUREKA_REGISTER) {
            queue_replication_task(peer, &again, false);
        }
    }
    metric_add(&peer->all->frontend->stats.sent, number);
    /* with fewer results, some tasks may not have arrived */
    is_answer = is_answer && json_array_size(rows) >= number;
    json_decref(tree);
    return is_answer;
}

static void close_client_if_idle(struct eureka_peers *peers);

static void on_batch_response(struct http_fetch *fetch, enum err err)
{
    struct replication_peer *peer = CONTAINER_OF(fetch, struct replication_peer, fetch);
    char trouble[TLS_REASON_MAX + 64];
    peer->fetches = false;
    if (peer->all->on_closed != NULL) {
        close_client_if_idle(peer->all);
    } else if (err != ERR_OK) {
        end_batch(peer, fetch->refusal[0] != '\0' ? fetch->refusal : net_error_text(err));
    } else if (fetch->status != 200 || !reregister_instances_peer_lacks(peer, fetch->answer)) {
        (void)snprintf(trouble, sizeof(trouble), "status %u without a valid batch response",
                       fetch->status);
        end_batch(peer, trouble);
    } else {
        if (peer->fails) {
            log_event(LOG_EUREKA_PEER_BACK, "peer=%s", peer->server.shown);
        }
        peer->fails = false;
        end_batch(peer, NULL);
    }
}

static void send_batch(struct replication_peer *peer, size_t addr_count)
{
    const struct eureka_server_url *server = &peer->server;
    const struct net_addr first = peer->addrs[peer->failures % addr_count];
    peer->addrs[peer->failures % addr_count] = peer->addrs[0];
    peer->fetch = (struct http_fetch){.addr = first,
                                      .others = &peer->addrs[1],
                                      .other_count = addr_count - 1,
                                      .method = HTTP1_METHOD_POST,
                                      .target = bytes_of_str(peer->target),
                                      .host = bytes_of_str(server->authority),
                                      .fields = peer->fields,
                                      .field_count = server->authorization[0] != '\0' ? 4 : 3,
                                      .body = buf_bytes(&peer->batch),
                                      .timeout = ANSWER_TIME,
                                      .body_max = ANSWER_MAX,
                                      .fresh = true,
                                      .tls = server->tls ? peer->all->trust : NULL,
                                      .server_name = bytes_of_str(server->host),
                                      .on_done = on_batch_response};
    peer->fetches = true;
    http_fetch_start(&peer->all->client, &peer->fetch);
}

static void on_peer_resolved(struct resolver_lookup *lookup, enum err err,
                             const struct resolver_result *found)
{
    struct replication_peer *peer = CONTAINER_OF(lookup, struct replication_peer, lookup);
    if (err == ERR_OK) {
        send_batch(peer, resolver_interleave_addr_families(found, peer->server.port, peer->addrs));
    } else {
        end_batch(peer, "the host name did not resolve");
    }
}

static void on_peer_timer(struct loop_timer *timer)
{
    struct replication_peer *peer = CONTAINER_OF(timer, struct replication_peer, timer);
    const struct bytes host = bytes_of_str(peer->server.host);
    peer->busy = true;
    enum err err =
        node_peek(peer->all->frontend->frontend.web->edge, CATALOG_GROUP, write_batch, peer);
    if (err != ERR_OK || list_empty(&peer->sent)) {
        end_batch(peer, err != ERR_OK ? err_text(err) : NULL);
    } else if (net_addr_make(host, peer->server.port, peer->addrs) == ERR_OK) {
        peer->addrs[1] = net_addr_other(host, peer->server.port);
        send_batch(peer, peer->addrs[1].len > 0 ? 2 : 1);
    } else {
        resolver_start_lookup(peer->all->names, peer->server.host, &peer->lookup, on_peer_resolved);
    }
}

/* ---- creation and shutdown ------------------------------------------------------------------- */

struct eureka_peers *eureka_peers_new(struct eureka_frontend *frontend,
                                      const struct eureka_server_url *servers, size_t count,
                                      struct tls_context *trust)
{
    struct eureka_peers *peers = mem_alloc(sizeof(*peers) + count * sizeof(*peers->at));
    peers->frontend = frontend;
    peers->loop = frontend->frontend.web->loop;
    peers->trust = trust;
    peers->seed =
        (struct hash_seed){rnd_u64(loop_rnd(peers->loop)), rnd_u64(loop_rnd(peers->loop))};
    peers->names = resolver_new(peers->loop);
    peers->count = count;
    http_client_init(&peers->client, peers->loop, &HTTP_CLIENT_LIMITS_DEFAULT);
    for (size_t i = 0; i < count; i++) {
        struct replication_peer *peer = &peers->at[i];
        struct bytes json = bytes_of_str(EUREKA_TYPES[EUREKA_JSON]);
        peer->all = peers;
        peer->server = servers[i];
        (void)snprintf(peer->target, sizeof(peer->target), "%s/peerreplication/batch/",
                       servers[i].path);
        list_init(&peer->waiting);
        list_init(&peer->sent);
        buf_init(&peer->batch, BATCH_BYTES_MAX);
        peer->fields[0] = (struct http_field){BYTES_LITERAL("Content-Type"), json};
        peer->fields[1] = (struct http_field){BYTES_LITERAL("Accept"), json};
        peer->fields[2] = (struct http_field){BYTES_LITERAL("x-netflix-discovery-replication"),
                                              BYTES_LITERAL("true")};
        peer->fields[3] = (struct http_field){BYTES_LITERAL("Authorization"),
                                              bytes_of_str(peer->server.authorization)};
    }
    return peers;
}

static void on_resolver_closed(void *self)
{
    struct eureka_peers *peers = self;
    void (*on_closed)(void *) = peers->on_closed;
    void *closed_self = peers->closed_self;
    for (size_t i = 0; i < peers->count; i++) {
        free_tasks(&peers->at[i].waiting);
        free_tasks(&peers->at[i].sent);
        map_done(&peers->at[i].by_name);
        buf_done(&peers->at[i].batch);
    }
    mem_free(peers);
    on_closed(closed_self);
}

static void on_peer_client_closed(struct http_client *client)
{
    struct eureka_peers *peers = CONTAINER_OF(client, struct eureka_peers, client);
    resolver_close(peers->names, on_resolver_closed, peers);
}

static void close_client_if_idle(struct eureka_peers *peers)
{
    for (size_t i = 0; i < peers->count; i++) {
        if (peers->at[i].fetches) {
            return;
        }
    }
    http_client_close(&peers->client, on_peer_client_closed);
}

void eureka_peers_close(struct eureka_peers *peers, void (*on_closed)(void *self), void *self)
{
    peers->on_closed = on_closed;
    peers->closed_self = self;
    for (size_t i = 0; i < peers->count; i++) {
        struct replication_peer *peer = &peers->at[i];
        loop_timer_cancel(peers->loop, &peer->timer);
        resolver_cancel(&peer->lookup);
        if (peer->fetches) {
            http_fetch_cancel(&peer->fetch);
        }
    }
    close_client_if_idle(peers);
}
