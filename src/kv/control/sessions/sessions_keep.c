/* Leases at work; see sessions_keep.h. */
#include "sessions/sessions_keep.h"

#include "loop/loop_delay.h"
#include "mem/mem.h"
#include "tree/tree.h"

#include <pthread.h>
#include <stdatomic.h>

#define AGAIN CLK_S(5) /* when the end of a session got lost */
#define LATE  CLK_MS(200)

enum {
    LATE_MAX = 5, /* times in a row: a thread that is always late must end sessions, too */
    COMMAND_MAX = 256,
    ENDS_MAX = 256 /* under way: more would find no room, and wait for AGAIN */
};

/* ---- whom the doors look after --------------------------------------------------------------- */

/* A session that moves from one edge to another is held by both for a moment. */
struct holding {
    struct map_node by_id;
    uint64_t id;
    uint32_t holders;
};

struct sessions_held {
    pthread_mutex_t lock;
    struct map by_id;
    _Atomic uint64_t everywhere;
};

static bool holding_eq(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct holding, by_id)->id == *(const uint64_t *)key;
}

static struct holding *find_holding(const struct sessions_held *held, uint64_t id)
{
    struct map_node *node = map_find(&held->by_id, hash_u64(id), holding_eq, &id);
    return node == NULL ? NULL : CONTAINER_OF(node, struct holding, by_id);
}

struct sessions_held *sessions_held_new(void)
{
    struct sessions_held *held = mem_alloc(sizeof(*held));
    int rc = pthread_mutex_init(&held->lock, NULL);
    CHECK(rc == 0);
    return held;
}

void sessions_held_free(struct sessions_held *held)
{
    if (held != NULL) {
        struct map_node *node = NULL;
        while ((node = map_next(&held->by_id, NULL)) != NULL) { /* those of doors that closed */
            map_remove(&held->by_id, node);
            mem_free(CONTAINER_OF(node, struct holding, by_id));
        }
        map_done(&held->by_id);
        (void)pthread_mutex_destroy(&held->lock);
        mem_free(held);
    }
}

bool sessions_held_has(struct sessions_held *held, uint64_t session)
{
    (void)pthread_mutex_lock(&held->lock);
    bool has = find_holding(held, session) != NULL;
    (void)pthread_mutex_unlock(&held->lock);
    return has;
}

uint64_t sessions_held_everywhere(const struct sessions_held *held)
{
    return atomic_load_explicit(&held->everywhere, memory_order_relaxed);
}

void sessions_held_tell_everywhere(struct sessions_held *held, uint64_t count)
{
    atomic_store_explicit(&held->everywhere, count, memory_order_relaxed);
}

static void hold(struct sessions_held *held, uint64_t session)
{
    (void)pthread_mutex_lock(&held->lock);
    struct holding *holding = find_holding(held, session);
    if (holding == NULL) {
        holding = mem_alloc(sizeof(*holding));
        holding->id = session;
        map_insert(&held->by_id, &holding->by_id, hash_u64(session));
    }
    holding->holders++;
    (void)pthread_mutex_unlock(&held->lock);
}

static void let_go(struct sessions_held *held, uint64_t session)
{
    (void)pthread_mutex_lock(&held->lock);
    struct holding *holding = find_holding(held, session);
    CHECK(holding != NULL && holding->holders > 0);
    holding->holders--;
    if (holding->holders == 0) {
        map_remove(&held->by_id, &holding->by_id);
        mem_free(holding);
    }
    (void)pthread_mutex_unlock(&held->lock);
}

static void forget(struct sessions_keep *keep, uint64_t session)
{
    if (keep->held != NULL && session_lease_has(&keep->leases, session, 0)) {
        let_go(keep->held, session);
    }
    session_lease_forget(&keep->leases, session);
}

/* ---- ends ------------------------------------------------------------------------------------ */

struct end {
    struct node_proposal proposal;
    struct list link;
    struct sessions_keep *keep;
    struct session_due due;
};

static void propose_end(struct sessions_keep *keep, const struct session_due *due);

static void on_ended(struct node_proposal *proposal, enum err err, const struct node_result *result)
{
    struct end *end = CONTAINER_OF(proposal, struct end, proposal);
    bool known = err == ERR_OK && !result->duplicate;
    if (known && result->verdict.err == ERR_OK && result->verdict.value == TREE_UNFINISHED) {
        propose_end(end->keep, &end->due);
    } else if (known && !session_lease_has(&end->keep->leases, end->due.id, end->due.epoch + 1)) {
        forget(end->keep, end->due.id); /* ended now or before, or moved */
    }
    /* What is not known will be due again. */
    list_remove(&end->link);
    end->keep->end_count--;
    sessions_keep_arm(end->keep);
    mem_free(end);
}

enum err sessions_end_encode(const struct node *node, uint64_t session, uint64_t epoch,
                             struct buf *to, uint16_t *ret_kind)
{
    *ret_kind = node_kind(node, TREE_CMD_CLOSE_SESSION, TREE_CMD_END_SESSION);
    return *ret_kind == TREE_CMD_CLOSE_SESSION
               ? tree_close_session_encode(session, epoch, TREE_AT_ONCE, to)
               : tree_end_session_encode(session, epoch, to);
}

static void propose_end(struct sessions_keep *keep, const struct session_due *due)
{
    const struct node_call call = {.principal = BYTES_LITERAL("system:sessions")};
    struct end *end = mem_alloc(sizeof(*end));
    *end = (struct end){.proposal = {.done = on_ended}, .keep = keep, .due = *due};
    buf_clear(&keep->command);
    uint16_t kind = 0;
    enum err err =
        keep->encode_end(node_edge_node(keep->edge), due->id, due->epoch, &keep->command, &kind);
    if (err == ERR_OK) {
        err = node_propose(keep->edge, &call, kind, buf_bytes(&keep->command), &end->proposal);
    }
    if (err == ERR_OK) {
        list_push_back(&keep->ends, &end->link);
        keep->end_count++;
    } else {
        mem_free(end);
    }
}

static void on_timer(struct loop_timer *timer)
{
    struct sessions_keep *keep = CONTAINER_OF(timer, struct sessions_keep, timer);
    struct loop *loop = node_edge_loop(keep->edge);
    struct session_due due;
    /* This thread stood still, maybe again: what clients have said meanwhile must be read first. */
    bool late = loop_now(loop) > keep->timer_at + LATE && keep->late < LATE_MAX;
    keep->late = late ? keep->late + 1 : 0;
    if (late) {
        keep->timer_at = loop_now(loop) + LATE;
        loop_timer_set(loop, timer, keep->timer_at, on_timer);
        return;
    }
    while (keep->end_count < ENDS_MAX &&
           session_lease_due(&keep->leases, loop_suspicion_now(loop), AGAIN, &due)) {
        if (keep->on_due(keep, due.id)) {
            propose_end(keep, &due);
        }
    }
    sessions_keep_arm(keep);
}

void sessions_keep_arm(struct sessions_keep *keep)
{
    clk_ns at = session_lease_next(&keep->leases);
    clk_ns now = loop_now(node_edge_loop(keep->edge));
    at += at != CLK_NEVER ? loop_suspicion_lag(node_edge_loop(keep->edge)) : 0;
    at = at > now ? at : now; /* one that has waited for its turn is no sign of a late thread */
    if (at != CLK_NEVER && keep->late == 0 && keep->end_count < ENDS_MAX &&
        (!loop_timer_is_set(&keep->timer) || at < keep->timer_at)) {
        keep->timer_at = at;
        loop_timer_set(node_edge_loop(keep->edge), &keep->timer, at, on_timer);
    }
}

/* ---- leases ---------------------------------------------------------------------------------- */

void sessions_keep_put(struct sessions_keep *keep, const struct session *session)
{
    if (keep->held != NULL && !session_lease_has(&keep->leases, session->id, 0)) {
        hold(keep->held, session->id);
    }
    session_lease_put(&keep->leases, session, loop_suspicion_now(node_edge_loop(keep->edge)));
    sessions_keep_arm(keep);
}

void sessions_keep_heard(struct sessions_keep *keep, uint64_t session)
{
    (void)session_lease_touch(&keep->leases, session,
                              loop_suspicion_now(node_edge_loop(keep->edge)));
}

void sessions_keep_changed(struct sessions_keep *keep, const struct apply_change *change)
{
    uint64_t id = session_id_of_key(change->key);
    if (change->deleted || !session_lease_has(&keep->leases, id, change->index)) {
        forget(keep, id);
    }
}

void sessions_keep_open(struct sessions_keep *keep, struct node_edge *edge,
                        struct sessions_held *held,
                        bool (*on_due)(struct sessions_keep *keep, uint64_t session))
{
    *keep = (struct sessions_keep){
        .edge = edge, .held = held, .on_due = on_due, .encode_end = sessions_end_encode};
    session_leases_init(&keep->leases);
    list_init(&keep->ends);
    buf_init(&keep->command, COMMAND_MAX);
}

void sessions_keep_close(struct sessions_keep *keep)
{
    struct list *link = NULL;
    loop_timer_cancel(node_edge_loop(keep->edge), &keep->timer);
    while ((link = list_pop_front(&keep->ends)) != NULL) {
        struct end *end = CONTAINER_OF(link, struct end, link);
        node_propose_cancel(keep->edge, &end->proposal);
        mem_free(end);
    }
    session_leases_done(&keep->leases);
    buf_done(&keep->command);
}
