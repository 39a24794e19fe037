/* A node of one thread on tables in memory; see mem_node.h. */
#include "mem_node.h"

#include "app_machine/app_machine.h"
#include "check/check.h"
#include "level/level.h"
#include "loop/loop.h"
#include "machine/machine.h"
#include "mem/mem.h"
#include "metrics/metrics.h"
#include "node/node_ext.h"

enum {
    GROUP = 1
};

struct post {
    struct list link;
    void (*fn)(void *self);
    void *self;
};

struct write {
    struct list link;
    struct node_proposal *proposal; /* NULL: nobody waits for it */
    uint16_t kind;
    size_t len;
    uint8_t body[];
};

/* A watch and what it is about. */
struct follower {
    struct list link;
    struct node_watch *watch;
    enum table_id table;
    bool prefix;
    struct buf key;
};

struct node_edge {
    struct apply_sink sink; /* first */
    struct node *node;
    struct loop *loop;
    struct loop_hook hook;
    bool in_turn;
    struct list posts;
    struct list writes;
    struct list readings;
    struct list followers;
    struct list listeners;
    struct token_cache *callers;
};

struct node {
    struct node_edge edge;
    struct node_cfg cfg;
    struct metrics_set metrics;
    struct table_mem *mem;
    struct machine machine;
    struct buf command;
    uint64_t index;
    uint64_t proposed;
    uint64_t rounds;
    uint32_t full;
    uint32_t unknown;
};

/* ---- applying -------------------------------------------------------------------------------- */

static void on_change(struct apply_sink *sink, const struct apply_change *change)
{
    struct node_edge *edge = (struct node_edge *)(void *)sink;
    LIST_FOREACH_SAFE (link, after, &edge->followers) {
        struct follower *follower = CONTAINER_OF(link, struct follower, link);
        struct bytes key = buf_bytes(&follower->key);
        if (follower->table == change->table &&
            (follower->prefix ? bytes_has_prefix(change->key, key) : bytes_eq(change->key, key))) {
            follower->watch->changed(follower->watch, change);
        }
    }
}

static void on_replaced(struct apply_sink *sink, uint64_t index)
{
    (void)sink;
    (void)index;
}

/* What no node could apply would stop all of them: no door may let it in. */
static struct machine_result apply(struct node *node, uint16_t kind, struct bytes body)
{
    struct machine_result result = {.duplicate = false};
    struct table_txn txn;
    const struct machine_command command = {.kind = kind,
                                            .proposer = {1, 1, node->index + 1},
                                            .principal = BYTES_LITERAL("anonymous"),
                                            .body = body};
    buf_clear(&node->command);
    enum err err = machine_command_encode(&APP_MACHINE, &command, &node->command);
    CHECK(err == ERR_OK);
    node->index++;
    const struct machine_entry entry = {
        .index = node->index, .time_ms = node->index, .command = buf_bytes(&node->command)};
    table_txn_init(&txn, table_mem_backend(), node->mem, GROUP, false);
    err = machine_apply(&node->machine, &txn, &entry, &node->edge.sink, &result);
    CHECK(err == ERR_OK && !result.duplicate);
    err = table_txn_finish(&txn);
    CHECK(err == ERR_OK);
    return result;
}

void mem_node_apply(struct node *node, uint16_t kind, struct bytes body)
{
    (void)apply(node, kind, body);
}

static void apply_writes(struct node *node)
{
    struct list *link = NULL;
    while ((link = list_pop_front(&node->edge.writes)) != NULL) {
        struct write *write = CONTAINER_OF(link, struct write, link);
        struct machine_result done = apply(node, write->kind, bytes_of(write->body, write->len));
        const struct node_result result = {
            .index = node->index, .verdict = done.result, .reply = done.reply};
        struct node_proposal *proposal = write->proposal;
        bool unknown = node->unknown > 0 && node->index % node->unknown == 0;
        mem_free(write);
        if (proposal != NULL && unknown) {
            proposal->done(proposal, ERR_UNKNOWN, NULL);
        } else if (proposal != NULL) {
            proposal->done(proposal, ERR_OK, &result);
        }
    }
}

/* ---- turns ----------------------------------------------------------------------------------- */

static void show(struct node *node, struct node_reading *reading)
{
    struct table_txn txn;
    table_txn_init(&txn, table_mem_backend(), node->mem, GROUP, true);
    const struct node_snapshot snapshot = {.txn = &txn, .index = node->index, .known_leader = true};
    reading->done(reading, ERR_OK, &snapshot);
}

static void on_turn_end(struct loop_hook *hook)
{
    struct node_edge *edge = CONTAINER_OF(hook, struct node_edge, hook);
    struct list *link = NULL;
    while ((link = list_pop_front(&edge->posts)) != NULL) {
        struct post *post = CONTAINER_OF(link, struct post, link);
        post->fn(post->self);
        mem_free(post);
    }
    apply_writes(edge->node);
    while ((link = list_pop_front(&edge->readings)) != NULL) {
        show(edge->node, CONTAINER_OF(link, struct node_reading, link));
    }
}

void mem_node_turn(struct node *node, clk_ns max_wait)
{
    node->edge.in_turn = true;
    loop_turn(node->edge.loop, max_wait);
    node->edge.in_turn = false;
}

/* ---- life ------------------------------------------------------------------------------------ */

struct node *mem_node_new(struct loop *loop)
{
    struct node *node = mem_alloc(sizeof(*node));
    struct node_edge *edge = &node->edge;
    *node = (struct node){
        .cfg = {
            .machine = &APP_MACHINE, .id = 1, .name = "n1", .data_dir = "/", .datacenter = "dc1"}};
    edge->sink = (struct apply_sink){.change = on_change, .replaced = on_replaced};
    edge->node = node;
    edge->loop = loop;
    list_init(&edge->posts);
    list_init(&edge->writes);
    list_init(&edge->readings);
    list_init(&edge->followers);
    list_init(&edge->listeners);
    loop_hook_add(loop, &edge->hook, on_turn_end);
    metrics_init(&node->metrics);
    node->mem = table_mem_new();
    machine_init(&node->machine, &APP_MACHINE);
    buf_init(&node->command, MACHINE_COMMAND_MAX);
    return node;
}

void mem_node_free(struct node *node)
{
    struct list *link = NULL;
    struct node_edge *edge = &node->edge;
    CHECK(list_empty(&edge->posts) && list_empty(&edge->readings));
    CHECK(list_empty(&edge->followers) && list_empty(&edge->listeners));
    while ((link = list_pop_front(&edge->writes)) != NULL) {
        struct write *write = CONTAINER_OF(link, struct write, link);
        CHECK(write->proposal == NULL);
        mem_free(write);
    }
    loop_hook_remove(&edge->hook);
    table_mem_free(node->mem);
    machine_done(&node->machine);
    buf_done(&node->command);
    mem_free(node);
}

void mem_node_trouble(struct node *node, uint32_t full, uint32_t unknown)
{
    node->full = full;
    node->unknown = unknown;
}

uint64_t mem_node_rounds(const struct node *node)
{
    return node->rounds;
}

/* ---- node/node.h ----------------------------------------------------------------------------- */

const struct node_cfg *node_config(const struct node *node)
{
    return &node->cfg;
}

struct metrics_set *node_metrics(struct node *node)
{
    return &node->metrics;
}

uint32_t node_edge_count(const struct node *node)
{
    (void)node;
    return 1;
}

struct node_edge *node_edge_at(struct node *node, uint32_t number)
{
    CHECK(number == 0);
    return &node->edge;
}

struct node_edge *node_duties(struct node *node)
{
    return &node->edge;
}

struct loop *node_edge_loop(struct node_edge *edge)
{
    return edge->loop;
}

uint32_t node_edge_number(const struct node_edge *edge)
{
    (void)edge;
    return 0;
}

struct node *node_edge_node(struct node_edge *edge)
{
    return edge->node;
}

enum err node_edge_post(struct node_edge *edge, void (*fn)(void *self), void *self)
{
    if (!edge->in_turn) {
        fn(self);
        return ERR_OK;
    }
    struct post *post = mem_alloc(sizeof(*post));
    post->fn = fn;
    post->self = self;
    list_push_back(&edge->posts, &post->link);
    loop_wake(edge->loop);
    return ERR_OK;
}

enum err node_propose(struct node_edge *edge, const struct node_call *call, uint16_t kind,
                      struct bytes body, struct node_proposal *proposal)
{
    (void)call;
    struct node *node = edge->node;
    if (node->full > 0 && ++node->proposed % node->full == 0) {
        return ERR_FULL;
    }
    struct write *write = mem_alloc(sizeof(*write) + body.len);
    write->proposal = proposal;
    write->kind = kind;
    write->len = body.len;
    memcpy(write->body, body.data, body.len);
    list_push_back(&edge->writes, &write->link);
    loop_wake(edge->loop);
    return ERR_OK;
}

void node_propose_cancel(struct node_edge *edge, struct node_proposal *proposal)
{
    LIST_FOREACH (link, &edge->writes) {
        struct write *write = CONTAINER_OF(link, struct write, link);
        write->proposal = write->proposal == proposal ? NULL : write->proposal;
    }
}

void node_deliver_changes(struct node_edge *edge, const struct node_snapshot *snapshot)
{
    (void)edge;
    (void)snapshot;
}

enum err node_read(struct node_edge *edge, const struct node_call *call,
                   enum node_consistency consistency, struct node_reading *reading)
{
    (void)call;
    if (consistency == NODE_STALE) {
        show(edge->node, reading);
        return ERR_OK;
    }
    edge->node->rounds++;
    list_push_back(&edge->readings, &reading->link);
    loop_wake(edge->loop);
    return ERR_OK;
}

struct peek {
    struct node_reading reading;
    node_peek_fn *fn;
    void *context;
    enum err err;
};

static void on_peek(struct node_reading *reading, enum err err,
                    const struct node_snapshot *snapshot)
{
    struct peek *peek = CONTAINER_OF(reading, struct peek, reading);
    peek->err = err == ERR_OK ? peek->fn(peek->context, snapshot->txn) : err;
}

enum err node_peek(struct node_edge *edge, raft_group_id group, node_peek_fn *fn, void *context)
{
    struct peek peek = {.reading = {.done = on_peek}, .fn = fn, .context = context};
    (void)group;
    show(edge->node, &peek.reading);
    return peek.err;
}

void node_read_cancel(struct node_edge *edge, struct node_reading *reading)
{
    (void)edge;
    list_remove(&reading->link);
}

enum err node_watch_add(struct node_edge *edge, struct node_watch *watch, enum table_id table,
                        struct bytes key, bool prefix)
{
    struct follower *follower = mem_alloc(sizeof(*follower));
    *follower = (struct follower){.watch = watch, .table = table, .prefix = prefix};
    buf_init(&follower->key, TABLE_KEY_MAX);
    list_push_back(&edge->followers, &follower->link);
    return buf_append(&follower->key, key);
}

void node_watch_remove(struct node_edge *edge, struct node_watch *watch)
{
    LIST_FOREACH_SAFE (link, after, &edge->followers) {
        struct follower *follower = CONTAINER_OF(link, struct follower, link);
        if (follower->watch == watch) {
            list_remove(&follower->link);
            buf_done(&follower->key);
            mem_free(follower);
        }
    }
}

void node_listen(struct node_edge *edge, struct node_listener *listener)
{
    list_push_back(&edge->listeners, &listener->link);
}

void node_unlisten(struct node_edge *edge, struct node_listener *listener)
{
    (void)edge;
    list_remove(&listener->link);
}

void node_status_get(struct node_edge *edge, struct node_status *ret_status)
{
    *ret_status = (struct node_status){
        .self = 1,
        .meta = {.role = RAFT_LEADER, .leader = 1, .is_voter = true, .config = {.count = 1}},
        .applied = edge->node->index,
        .backend = "memory"};
}

size_t node_jobs_look(const struct node *node, struct job_view *views, size_t max)
{
    (void)node;
    (void)views;
    (void)max;
    return 0;
}

uint32_t node_level(const struct node *node)
{
    (void)node;
    return LEVEL_NEWEST;
}

uint16_t node_kind(const struct node *node, uint16_t newer, uint16_t older)
{
    (void)node;
    (void)older;
    return newer;
}

struct token_cache *node_callers(const struct node_edge *edge)
{
    return edge->callers;
}

void node_callers_set(struct node_edge *edge, struct token_cache *callers)
{
    edge->callers = callers;
}

bool node_is_young(const struct node *node)
{
    (void)node;
    return false;
}

const uint8_t *node_key(const struct node *node)
{
    static const uint8_t key[NODE_KEY_BYTES] = {1};
    (void)node;
    return key;
}

bool node_is_cut_off(const struct node *node)
{
    (void)node;
    return false;
}

enum node_lack node_refuses_data(const struct node *node)
{
    (void)node;
    return NODE_LACKS_NOTHING;
}

enum node_lack node_lacks_room(const struct node *node, const raft_node_id *voters, uint32_t count)
{
    (void)node;
    (void)voters;
    (void)count;
    return NODE_LACKS_NOTHING;
}

const char *node_lack_text(enum node_lack lack)
{
    (void)lack;
    return "";
}

const struct node_peer_status *node_status_peer(const struct node_status *status, raft_node_id node)
{
    (void)status;
    (void)node;
    return NULL;
}

enum err node_lease_renew(struct node_edge *edge, const struct node_call *call,
                          const struct node_lease *lease, struct node_lease_update *update)
{
    (void)edge;
    (void)call;
    (void)lease;
    (void)update;
    return ERR_STOPPING;
}

void node_lease_cancel(struct node_edge *edge, struct node_lease_update *update)
{
    (void)edge;
    (void)update;
}
