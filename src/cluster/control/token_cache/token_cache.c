/* Keeps an edge thread's token cache in sync with the ACL rows, and manages the requests that wait
 * for the cache to catch up with the leader. */
#include "token_cache/token_cache.h"

#include "access/access_table.h"
#include "check/check.h"
#include "log/log.h"
#include "loop/loop.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "token_cache/token_cache_local.h"
#include "token_cache/token_cache_priv.h"

/* a change notification can arrive just before a snapshot shows the change */
#define REFRESH_RETRY   CLK_MS(1)
#define ATTEMPT_TIMEOUT CLK_S(1) /* timeout of one attempt to reach the leader */
/* retry delay after the rows failed to compile; each attempt reads all rows */
#define REBUILD_RETRY CLK_S(1)
#define ATTEMPT_PAUSE CLK_MS(50)
/* After this time, waiting requests fail with a "no leader" error, like any other request. */
#define CATCH_UP_TIMEOUT CLK_S(10)

enum {
    DENIAL_MAX = 64
};

/* One edge thread's token cache. `table` is recompiled by a stale read after each change of the ACL
 * rows. At most one linearizable read is in progress: it serves `waits`, and a wait that begins
 * during that read goes into `later`. */
struct token_cache {
    struct node_edge *edge;
    uint32_t refs;              /* one while the cache is open, and those of token_cache_ref */
    struct access_table *table; /* the last compiled ACL table; NULL before the first read */
    bool is_confirmed; /* `table` is confirmed not to be outdated state from before startup */
    bool was_alone;    /* `table` was used unconfirmed while this node had no quorum */
    bool has_tokens;   /* the replicated state has tokens, regardless of what `table` says */
    /* the replicated default policy was deny at some time since `is_confirmed` was set */
    bool has_denied;
    struct token_cache_demand demand;
    struct token_cache_consul_agent_settings *local;
    struct service_cache *services;
    struct node_proposal denial;
    bool proposes;
    /* Index of the last change notification; 0 if `table` includes all notified changes. */
    uint64_t notified_index;
    uint64_t generation;
    struct node_watch watch;
    struct node_listener listener;
    bool is_outdated; /* the rows changed after `table` was last compiled or attempted */
    struct loop_call refresh;
    struct loop_hook turn_end;
    struct loop_timer refresh_timer;
    struct node_reading local_read;
    /* State for catching up with the leader. */
    struct node_reading leader_read;
    struct loop_timer next_attempt;
    clk_ns since; /* time of the first attempt; 0 if no attempt has failed */
    bool is_catching_up;
    struct list waits; /* struct token_cache_catch_up_wait entries served by the read in progress */
    struct list later; /* struct token_cache_catch_up_wait entries that need the next read */
};

static const struct node_call who = {.principal = {(const uint8_t *)"system:access", 13}};

/* ---- compiling the ACL table ----------------------------------------------------------------- */

static void retry_leader_read(struct loop_timer *timer);

/* True if the configuration requires default deny and the replicated state has not had it yet. Once
 * the state has had it, an operator may switch back to "allow". */
static bool needs_default_deny(const struct token_cache *c)
{
    return c->demand.denies && !c->has_denied;
}

static void schedule_catch_up(struct token_cache *c)
{
    struct loop *loop = node_edge_loop(c->edge);
    if (!c->is_catching_up && !loop_timer_is_set(&c->next_attempt)) {
        loop_timer_after(loop, &c->next_attempt, ATTEMPT_PAUSE, retry_leader_read);
    }
}

static void lock_down_if_acl_config_unmet(struct token_cache *c)
{
    if ((c->demand.has_first && !c->has_tokens) || needs_default_deny(c)) {
        c->table = access_table_deny_by_default(c->table);
    }
    service_cache_attach(c->services, c->table);
    if (c->has_tokens && needs_default_deny(c)) {
        schedule_catch_up(c);
    }
}

/* Rebuilds the ACL table from a snapshot. Returns false if the rows cannot be compiled. */
static bool rebuild_acl_table(struct token_cache *c, const struct node_snapshot *snapshot)
{
    struct access_table *table = NULL;
    enum err err =
        access_table_build(snapshot->txn, node_config(node_edge_node(c->edge))->datacenter, &table);
    if (err != ERR_OK) {
        /* Keep the previous table, so that the failure gives no caller additional permissions. */
        log_event(LOG_ACCESS_UNREADABLE, "error=%s", err_name(err));
        return false;
    }
    access_table_free(c->table);
    c->table = table;
    c->has_tokens = access_is_on(table);
    c->has_denied = c->has_denied || (c->is_confirmed && c->has_tokens &&
                                      !access_allows_rest(access_anonymous_token(table)));
    lock_down_if_acl_config_unmet(c);
    c->generation++;
    c->notified_index = snapshot->index >= c->notified_index ? 0 : c->notified_index;
    return true;
}

static void refresh_acl_table(struct token_cache *c);

static void on_refresh_timer(struct loop_timer *timer)
{
    refresh_acl_table(CONTAINER_OF(timer, struct token_cache, refresh_timer));
}

static void rebuild_table_after_local_read(struct node_reading *reading, enum err err,
                                           const struct node_snapshot *snapshot)
{
    struct token_cache *c = CONTAINER_OF(reading, struct token_cache, local_read);
    bool built = err != ERR_OK || rebuild_acl_table(c, snapshot);
    if (err != ERR_OK || c->notified_index > 0) {
        struct loop *loop = node_edge_loop(c->edge);
        loop_timer_after(loop, &c->refresh_timer, built ? REFRESH_RETRY : REBUILD_RETRY,
                         on_refresh_timer);
    }
}

static void refresh_acl_table(struct token_cache *c)
{
    c->is_outdated = false;
    enum err err = node_read(c->edge, &who, NODE_STALE, &c->local_read);
    if (err != ERR_OK && err != ERR_STOPPING) {
        rebuild_table_after_local_read(&c->local_read, err, NULL);
    }
}

static void refresh_if_outdated(struct loop_call *call)
{
    struct token_cache *c = CONTAINER_OF(call, struct token_cache, refresh);
    if (c->is_outdated) {
        refresh_acl_table(c);
    }
}

/* The edge delivers most changes in its own hook, after the deferred calls of that iteration. A
 * deferred refresh alone would run after the next iteration's requests had been authorized. */
static void on_turn_end(struct loop_hook *hook)
{
    struct token_cache *c = CONTAINER_OF(hook, struct token_cache, turn_end);
    refresh_if_outdated(&c->refresh);
    if (service_cache_refresh(c->services)) {
        service_cache_attach(c->services, c->table);
        c->generation++;
    }
    service_cache_complete_waits(c->services);
}

static void mark_outdated(struct token_cache *c)
{
    c->is_outdated = true;
    loop_defer(node_edge_loop(c->edge), &c->refresh, refresh_if_outdated);
}

static void on_acl_row_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct token_cache *c = CONTAINER_OF(watch, struct token_cache, watch);
    c->notified_index = change->index;
    mark_outdated(c);
}

static void on_node_event(struct node_listener *listener, enum node_event event)
{
    struct token_cache *c = CONTAINER_OF(listener, struct token_cache, listener);
    if (event == NODE_EVENT_LAGGED) {
        mark_outdated(c);
    }
}

/* ---- catching up with the leader ------------------------------------------------------------- */

static void start_leader_read(struct token_cache *c);

static void complete_waits(struct token_cache *c, enum err err)
{
    struct list now;
    struct list *link;
    list_init(&now);
    while ((link = list_pop_front(&c->waits)) != NULL) {
        list_push_back(&now, link);
    }
    LIST_DRAIN (struct token_cache_catch_up_wait, wait, &now, link) {
        if (err == ERR_OK && token_cache_services_are_pending(c->edge)) {
            token_cache_await_services(c->edge, wait);
        } else {
            wait->done(wait, err);
        }
    }
}

static void retry_leader_read(struct loop_timer *timer)
{
    start_leader_read(CONTAINER_OF(timer, struct token_cache, next_attempt));
}

static void on_default_deny_applied(struct node_proposal *proposal, enum err err,
                                    const struct node_result *result)
{
    if (err == ERR_OK && result->verdict.err == ERR_OK) {
        log_event(LOG_ACCESS_CHANGED, "change=default_deny who=%.*s", BYTES_PRINT(who.principal));
    }
    CONTAINER_OF(proposal, struct token_cache, denial)->proposes = false;
}

/* Proposes changing the cluster's default policy from allow to deny, as this node's configuration
 * requires. `txn` must be as current as the leader's state. */
static void propose_default_deny(struct token_cache *c, struct table_txn *txn)
{
    struct access_state state;
    struct buf body;
    if (c->proposes || access_state_get(txn, &state) != ERR_OK || !state.on || !state.allow) {
        return;
    }
    state.allow = false;
    c->denial.done = on_default_deny_applied;
    buf_init(&body, DENIAL_MAX);
    c->proposes =
        access_set_state_encode(&state, &body) == ERR_OK &&
        node_propose(c->edge, &who, ACCESS_CMD_SET, buf_bytes(&body), &c->denial) == ERR_OK;
    buf_done(&body);
}

static void finish_catch_up_with_leader(struct node_reading *reading, enum err err,
                                        const struct node_snapshot *snapshot)
{
    struct token_cache *c = CONTAINER_OF(reading, struct token_cache, leader_read);
    struct loop *loop = node_edge_loop(c->edge);
    bool alone = err != ERR_OK && node_is_cut_off(node_edge_node(c->edge));
    bool needs_rebuild = err == ERR_OK && (c->notified_index > 0 || !c->is_confirmed);
    c->is_confirmed = c->is_confirmed || err == ERR_OK;
    c->was_alone = c->was_alone || alone;
    if (needs_rebuild) {
        (void)rebuild_acl_table(c, snapshot);
    }
    c->is_catching_up = false;
    if (err == ERR_OK && needs_default_deny(c)) {
        propose_default_deny(c, snapshot->txn);
    }
    c->since = c->since == 0 ? loop_now(loop) : c->since;
    if (err != ERR_OK && err != ERR_STOPPING && !alone &&
        loop_now(loop) - c->since < CATCH_UP_TIMEOUT) {
        loop_timer_after(loop, &c->next_attempt, ATTEMPT_PAUSE, retry_leader_read);
        return;
    }
    c->since = 0;
    complete_waits(c, alone ? ERR_OK : err);
    struct list *link;
    while ((link = list_pop_front(&c->later)) != NULL) {
        list_push_back(&c->waits, link);
    }
    if (!list_empty(&c->waits) || (!c->is_confirmed && err != ERR_STOPPING)) {
        loop_timer_after(loop, &c->next_attempt, err == ERR_OK ? 0 : ATTEMPT_PAUSE,
                         retry_leader_read);
    } else if (c->has_tokens && needs_default_deny(c) && err != ERR_STOPPING) {
        schedule_catch_up(c);
    }
}

static void start_leader_read(struct token_cache *c)
{
    struct node_call call = who;
    call.deadline = loop_now(node_edge_loop(c->edge)) + ATTEMPT_TIMEOUT;
    c->is_catching_up = true;
    enum err err = node_read(c->edge, &call, NODE_CONSISTENT, &c->leader_read);
    if (err != ERR_OK) {
        finish_catch_up_with_leader(&c->leader_read, err, NULL);
    }
}

void token_cache_catch_up_with_leader(struct node_edge *edge,
                                      struct token_cache_catch_up_wait *wait)
{
    struct token_cache *c = node_callers(edge);
    struct loop *loop = node_edge_loop(edge);
    CHECK(c != NULL && wait->done != NULL);
    list_push_back(c->is_catching_up ? &c->later : &c->waits, &wait->link);
    if (!c->is_catching_up && !loop_timer_is_set(&c->next_attempt)) {
        loop_timer_set(loop, &c->next_attempt, loop_now(loop), retry_leader_read);
    }
}

void token_cache_cancel_wait(struct token_cache_catch_up_wait *wait)
{
    list_remove(&wait->link);
}

const struct access_table *token_cache_acl_table(struct node_edge *edge)
{
    struct token_cache *c = node_callers(edge);
    if (c == NULL) {
        return &ACCESS_OFF;
    }
    if (c->demand.has_first && !c->has_tokens) {
        return NULL;
    }
    if (c->has_tokens || c->is_confirmed) {
        return c->table;
    }
    bool is_alone = node_is_cut_off(node_edge_node(edge));
    c->was_alone = c->was_alone || is_alone;
    return is_alone ? c->table : NULL;
}

const struct access_table *token_cache_table_nowait(struct node_edge *edge)
{
    const struct access_table *table = token_cache_acl_table(edge);
    const struct token_cache *c = node_callers(edge);
    return table == NULL && c->was_alone && !c->demand.has_first ? c->table : table;
}

void token_cache_set_requirements(struct node_edge *edge, const struct token_cache_demand *demand)
{
    struct token_cache *c = node_callers(edge);
    c->demand = *demand;
    c->generation++;
    lock_down_if_acl_config_unmet(c);
}

const struct token_cache_demand *token_cache_unmet(struct node_edge *edge)
{
    const struct token_cache *c = node_callers(edge);
    return c != NULL && !c->has_tokens && (c->demand.denies || c->demand.allows) ? &c->demand
                                                                                 : NULL;
}

void token_cache_attach_agent_settings(struct node_edge *edge,
                                       struct token_cache_consul_agent_settings *local)
{
    struct token_cache *c = node_callers(edge);
    c->local = local;
}

struct token_cache_consul_agent_settings *token_cache_agent_settings(struct node_edge *edge)
{
    const struct token_cache *c = node_callers(edge);
    return c == NULL ? NULL : c->local;
}

void token_cache_set_default_token(struct token_cache_consul_agent_settings *local,
                                   struct bytes secret)
{
    bool is_token = secret.len > 0 && !bytes_eq_str(secret, "anonymous");
    (void)pthread_mutex_lock(&local->lock);
    if (is_token) {
        token_cache_hash_secret(secret, local->hash);
    }
    atomic_store(&local->has_default, is_token);
    (void)pthread_mutex_unlock(&local->lock);
}

bool token_cache_get_default_token_hash(struct token_cache_consul_agent_settings *local,
                                        uint8_t ret_hash[ACCESS_HASH_BYTES])
{
    if (local == NULL || !atomic_load(&local->has_default)) {
        return false;
    }
    (void)pthread_mutex_lock(&local->lock);
    memcpy(ret_hash, local->hash, sizeof(local->hash));
    (void)pthread_mutex_unlock(&local->lock);
    return true;
}

uint64_t token_cache_generation(struct node_edge *edge)
{
    const struct token_cache *c = node_callers(edge);
    return c == NULL ? 0 : c->generation;
}

const struct access_table *token_cache_table_unconfirmed(struct node_edge *edge)
{
    const struct token_cache *c = node_callers(edge);
    return c == NULL || c->table == NULL ? &ACCESS_OFF : c->table;
}

struct service_cache *token_cache_services(struct node_edge *edge)
{
    const struct token_cache *c = node_callers(edge);
    return c == NULL || c->table == NULL ? NULL : c->services;
}

/* ---- open and close -------------------------------------------------------------------------- */

void token_cache_open(struct node_edge *edge)
{
    struct token_cache *c = mem_alloc(sizeof(*c));
    struct loop *loop = node_edge_loop(edge);
    c->edge = edge;
    c->refs = 1;
    c->services = service_cache_new(loop);
    c->watch.changed = on_acl_row_changed;
    c->listener.event = on_node_event;
    c->local_read.done = rebuild_table_after_local_read;
    c->leader_read.done = finish_catch_up_with_leader;
    list_init(&c->refresh.link);
    list_init(&c->waits);
    list_init(&c->later);
    node_callers_set(edge, c);
    node_listen(edge, &c->listener);
    /* cannot hit the watch limit: the frontends are not open yet */
    CHECK_OK(node_watch_add(edge, &c->watch, TABLE_ACCESS, (struct bytes){NULL, 0}, true));
    loop_hook_add(loop, &c->turn_end, on_turn_end);
    refresh_acl_table(c);
    loop_timer_set(loop, &c->next_attempt, loop_now(loop), retry_leader_read);
}

void token_cache_close(struct node_edge *edge)
{
    struct token_cache *c = node_callers(edge);
    if (c == NULL) {
        return;
    }
    struct loop *loop = node_edge_loop(edge);
    CHECK(list_empty(&c->waits) && list_empty(&c->later));
    loop_call_cancel(&c->refresh);
    loop_hook_remove(&c->turn_end);
    loop_timer_cancel(loop, &c->refresh_timer);
    loop_timer_cancel(loop, &c->next_attempt);
    if (c->is_catching_up) {
        node_read_cancel(edge, &c->leader_read);
    }
    if (c->proposes) {
        node_propose_cancel(edge, &c->denial);
    }
    node_unlisten(edge, &c->listener);
    node_watch_remove(edge, &c->watch);
    token_cache_unref(c);
}

struct token_cache *token_cache_ref(struct node_edge *edge)
{
    struct token_cache *c = node_callers(edge);
    if (c != NULL) {
        c->refs++;
    }
    return c;
}

void token_cache_unref(struct token_cache *c)
{
    if (c != NULL && --c->refs == 0) {
        node_callers_set(c->edge, NULL);
        access_table_free(c->table);
        service_cache_free(c->services);
        mem_free(c);
    }
}
