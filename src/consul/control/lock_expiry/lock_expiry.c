/* Implements the lease manager: the controller that holds the leases of Consul sessions and ends
 * sessions.
 *
 * Each relevant change is recorded as a selection of sessions (lock_each_session), and the selected
 * sessions are examined after the current loop turn. A session without a lease gets a lease. A
 * session whose node or checks have failed gets an already expired lease. So a single code path
 * proposes, and retries, the end of every session. A selection may cover all sessions, so the scan
 * uses one millisecond per turn and continues on the next turn's state.
 *
 *   change --> `queued` --when all selections in `due` have been examined--> `due` */
#include "lock_expiry/lock_expiry.h"

#include "catalog/catalog.h"
#include "controller/controller.h"
#include "lock/lock.h"
#include "loop/loop_delay.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "sessions/sessions_keep.h"
#include "tree/tree.h"

#define TICK            CLK_S(1)
#define SCAN_TIME_SLICE CLK_MS(1)
#define FAST_POLL       CLK_MS(20)
/* how long to poll quickly after an election, until the winner's term is committed */
#define FAST_POLL_PERIOD CLK_S(1)
/* How long a member must stay unreachable before its sessions end. A member is marked unreachable
 * after 2 s. Consul's gossip takes about 5 s, which gives a node time to restart. */
#define UNREACHABLE_GRACE CLK_S(3)

enum {
    QUEUED_BYTES_MAX = 256 * 1024, /* bytes; on overflow all sessions are examined */
    COMMAND_MAX = 16,
    /* a lease lasts this many TTLs, as in Consul; clients that renew once per TTL rely on that */
    TTL_TIMES = 2
};

_Static_assert(LOCK_UNFINISHED == TREE_UNFINISHED, "sessions_keep goes on with both");

/* The controller's state, which belongs to the controller thread. */
struct session_expiry_controller {
    struct controller controller;
    struct loop_timer timer;
    struct lanes_handler renewals;
    clk_ns fast_poll_until;

    /* State used while this node is the lease manager, which holds the session leases. */
    uint64_t epoch; /* 0 if this node is not the lease manager */
    struct sessions_keep keep;
    struct buf queued; /* queued selections of sessions, as blobs */
    bool all_queued;
    struct buf due; /* the selections that are being examined, as blobs */
    /* offset of the current selection in `due`; `mark` is the scan position within it */
    size_t due_at;
    struct table_mark mark;
    /* 0 if the member is reachable; CLK_NEVER once the grace period is over */
    clk_ns unreachable_since[MEMBER_COUNT_MAX + 1];

    /* Indexes of the last changes reported for the replicated state and for the catalog. A change
     * can be reported shortly before a snapshot contains it. */
    uint64_t notified_index;
    uint64_t catalog_index;

    /* Read transactions on the replicated state and the catalog, valid only during a scan. */
    struct table_txn *replicated;
    struct table_txn *catalog;
};

static void on_scan_timer(struct loop_timer *timer);

static void schedule_session_scan(struct session_expiry_controller *locks, clk_ns time)
{
    loop_timer_after(locks->controller.loop, &locks->timer, time, on_scan_timer);
}

static void queue_sessions_for_scan(struct session_expiry_controller *locks, struct bytes selection)
{
    struct writer w = writer_of(&locks->queued);
    write_blob(&w, selection);
    locks->all_queued = locks->all_queued || w.err != ERR_OK;
}

static void queue_sessions_bound_to_check(struct session_expiry_controller *locks, uint32_t node,
                                          struct bytes check_id)
{
    struct lock_row_key key;
    lock_check_binding_prefix(&key, node, check_id);
    queue_sessions_for_scan(locks, lock_key_bytes(&key));
}

/* ---- acting as the lease manager ------------------------------------------------------------- */

static void drop_all_leases(struct session_expiry_controller *locks)
{
    locks->epoch = 0;
    session_leases_done(&locks->keep.leases);
    session_leases_init(&locks->keep.leases);
    buf_recycle(&locks->queued, 0);
    buf_recycle(&locks->due, 0);
    locks->due_at = 0;
    locks->all_queued = false;
    memset(locks->unreachable_since, 0, sizeof(locks->unreachable_since));
}

static void on_became_lease_manager(struct controller *controller, enum err err,
                                    const struct node_result *result)
{
    struct session_expiry_controller *locks =
        CONTAINER_OF(controller, struct session_expiry_controller, controller);
    if (err == ERR_OK && !result->duplicate && result->verdict.err == ERR_OK) {
        locks->epoch = result->verdict.value;
        locks->all_queued = true;
        schedule_session_scan(locks, 0);
    }
}

static void propose_self_as_lease_manager(struct session_expiry_controller *locks)
{
    const struct node_call call = {.principal = BYTES_LITERAL("system:sessions")};
    struct buf body;
    buf_init(&body, COMMAND_MAX);
    enum err err = lock_set_expiry_node_encode(node_config(locks->controller.node)->id, &body);
    if (err == ERR_OK) {
        err = controller_propose(&locks->controller, &call, LOCK_CMD_KEEP, buf_bytes(&body),
                                 on_became_lease_manager);
    }
    (void)err; /* the next tick tries again */
    buf_done(&body);
}

static enum err encode_end_session_command(const struct node *node, uint64_t number, uint64_t epoch,
                                           struct buf *to, uint16_t *ret_kind)
{
    (void)node;
    *ret_kind = LOCK_CMD_END;
    return lock_end_encode(number, epoch, to);
}

static bool may_end_session(struct sessions_keep *keep, uint64_t number)
{
    (void)keep;
    (void)number;
    return true;
}

/* Handles a renewal request on the lease manager. A session without a lease needs no action: either
 * it has not been examined yet and will get a full lease later, or the requester's consistent read
 * will not find it. */
static void on_renewal_request(struct lanes_handler *handler, struct lanes_node_thread_address from,
                               struct bytes body)
{
    struct session_expiry_controller *locks =
        CONTAINER_OF(handler, struct session_expiry_controller, renewals);
    uint8_t answer[2 * sizeof(uint64_t) + 1];
    struct reader r = reader_of(body);
    uint64_t tag = read_u64(&r);
    uint64_t number = read_u64(&r);
    bool is_ending = session_lease_was_due(&locks->keep.leases, number);
    if (!is_ending) {
        sessions_keep_heard(&locks->keep, number);
    }
    put_u64(answer, tag);
    put_u64(answer + sizeof(tag), locks->epoch);
    answer[sizeof(answer) - 1] = is_ending ? 1 : 0;
    enum err sent = lanes_send(node_lanes(locks->controller.edge), from, LANES_LOCK_RENEWED,
                               bytes_of(answer, sizeof(answer)));
    (void)sent; /* if sending fails, the requester retries */
}

/* ---- examining sessions ---------------------------------------------------------------------- */

static enum err has_session_failed(struct session_expiry_controller *locks,
                                   const struct lock_session *session, bool *ret_failed)
{
    struct lock_session_validity verdict;
    struct lock_session_validity in_log = {.fault = LOCK_NO_NODE};
    enum err err = lock_validate_session(locks->catalog, session, &verdict);
    if (err == ERR_OK && verdict.fault >= LOCK_NO_CHECK) {
        /* Confirm against the replicated state, because after a burst of changes the catalog needs
         * several transactions to catch up. */
        err = lock_validate_session(locks->replicated, session, &in_log);
    }
    *ret_failed = verdict.fault == LOCK_NODE_UNREACHABLE
                      ? locks->unreachable_since[session->node] == CLK_NEVER
                      : verdict.fault != LOCK_SESSION_VALID && in_log.fault >= LOCK_CRITICAL;
    return err;
}

static enum err update_session_lease(void *context, const struct lock_session *session)
{
    struct session_expiry_controller *locks = context;
    struct session lease = {.id = lock_session_number(&session->id), .epoch = locks->epoch};
    bool failed = false;
    enum err err = has_session_failed(locks, session, &failed);
    if (err != ERR_OK || session_lease_was_due(&locks->keep.leases, lease.id)) {
        return err;
    }
    if (failed || (session->ttl_ms > 0 && !session_lease_has(&locks->keep.leases, lease.id, 0))) {
        lease.timeout_ms = failed ? 0 : (uint32_t)(session->ttl_ms * TTL_TIMES);
        sessions_keep_put(&locks->keep, &lease);
    }
    return ERR_OK;
}

static enum err track_member_reachability(void *context, const struct member *member)
{
    struct session_expiry_controller *locks = context;
    clk_ns now = loop_suspicion_now(locks->controller.loop);
    if (member->node > MEMBER_COUNT_MAX) {
        return ERR_OK;
    }
    clk_ns *since = &locks->unreachable_since[member->node];
    if (member->state == MEMBER_ALIVE) {
        *since = 0;
    } else if (*since == 0) {
        *since = now;
    } else if (*since != CLK_NEVER && now >= *since + UNREACHABLE_GRACE) {
        *since = CLK_NEVER;
        queue_sessions_bound_to_check(locks, member->node, LOCK_NODE_CHECK);
    }
    return ERR_OK;
}

static enum err check_index_is_applied(struct table_txn *txn, uint64_t index)
{
    uint64_t applied = 0;
    enum err err = table_applied(txn, &applied);
    if (err == ERR_OK && applied < index) {
        return ERR_INCOMPLETE;
    }
    return err;
}

static bool has_sessions_to_scan(const struct session_expiry_controller *locks)
{
    return locks->epoch != 0 &&
           (locks->due_at < locks->due.len || locks->queued.len > 0 || locks->all_queued);
}

static void start_next_scan(struct session_expiry_controller *locks)
{
    if (locks->all_queued) {
        buf_clear(&locks->queued);
        locks->all_queued = false;
        queue_sessions_for_scan(locks, LOCK_OF_SESSIONS);
    }
    struct buf done = locks->due;
    locks->due = locks->queued;
    locks->due_at = 0;
    locks->queued = done;
    buf_clear(&locks->queued);
    table_mark_begin(&locks->mark, TABLE_LOCKS);
}

static enum err scan_next_queued_session_range(struct session_expiry_controller *locks)
{
    struct reader due = reader_of(bytes_from(buf_bytes(&locks->due), locks->due_at));
    locks->replicated->mark = &locks->mark;
    enum err err = lock_each_session(locks->replicated, read_blob(&due, LOCK_KEY_MAX),
                                     update_session_lease, locks);
    locks->replicated->mark = NULL;
    if (err == ERR_OK) {
        locks->due_at = locks->due.len - reader_left(&due);
        table_mark_begin(&locks->mark, TABLE_LOCKS);
    }
    return err == ERR_INCOMPLETE ? ERR_OK : err;
}

static enum err scan_queued_sessions(void *context, struct table_txn *catalog)
{
    struct session_expiry_controller *locks = context;
    const clk_ns until = loop_clock() + SCAN_TIME_SLICE;
    locks->catalog = catalog;
    enum err err = check_index_is_applied(catalog, locks->catalog_index);
    if (err == ERR_OK) {
        err = member_each(catalog, track_member_reachability, locks);
    }
    for (bool has_time = true; err == ERR_OK && has_time && has_sessions_to_scan(locks);) {
        if (locks->due_at == locks->due.len) {
            start_next_scan(locks);
        }
        err = scan_next_queued_session_range(locks);
        has_time = loop_clock() < until;
    }
    return err;
}

static enum err scan_as_leader(void *context, struct table_txn *strong)
{
    struct session_expiry_controller *locks = context;
    struct lock_session_lease_manager manager;
    uint64_t count = 0;
    locks->replicated = strong;
    TRY(check_index_is_applied(strong, locks->notified_index));
    TRY(lock_session_expiry_node_get(strong, &manager));
    TRY(lock_session_count(strong, &count));
    if (locks->epoch != 0 && locks->epoch == manager.epoch) {
        return node_peek(locks->controller.edge, CATALOG_GROUP, scan_queued_sessions, locks);
    }
    /* a former leader's command was applied late, or a backup was restored */
    drop_all_leases(locks);
    if (count > 0 && !locks->controller.is_proposing) {
        propose_self_as_lease_manager(locks);
    }
    return ERR_OK;
}

static void on_scan_timer(struct loop_timer *timer)
{
    struct session_expiry_controller *locks =
        CONTAINER_OF(timer, struct session_expiry_controller, timer);
    enum err err = ERR_OK;
    if (node_is_leader(locks->controller.node)) {
        err = node_peek(locks->controller.edge, 0, scan_as_leader, locks);
    } else if (locks->epoch != 0) {
        drop_all_leases(locks);
    }
    bool is_awake = locks->epoch == 0 && loop_now(locks->controller.loop) < locks->fast_poll_until;
    schedule_session_scan(locks, err == ERR_INCOMPLETE         ? CLK_MS(1)
                                 : err != ERR_OK || is_awake   ? FAST_POLL
                                 : has_sessions_to_scan(locks) ? 0
                                                               : TICK);
}

/* ---- watching for changes -------------------------------------------------------------------- */

static void on_session_row_changed(struct controller *controller, const struct apply_change *change)
{
    struct session_expiry_controller *locks =
        CONTAINER_OF(controller, struct session_expiry_controller, controller);
    locks->notified_index = change->index;
    if (change->deleted) {
        session_lease_forget(&locks->keep.leases, lock_session_number_from_row_key(change->key));
        return;
    }
    if (locks->epoch != 0 && bytes_has_prefix(change->key, LOCK_OF_SESSIONS)) {
        queue_sessions_for_scan(locks, change->key);
    }
    schedule_session_scan(locks, 0);
}

static void queue_sessions_hit_by_change(struct session_expiry_controller *locks,
                                         const struct apply_change *change, uint32_t node,
                                         struct bytes check_id)
{
    if (locks->epoch != 0) {
        locks->catalog_index = change->index;
        queue_sessions_bound_to_check(locks, node, check_id);
        schedule_session_scan(locks, 0);
    }
}

static void on_check_change(struct controller *controller, const struct apply_change *change)
{
    uint32_t node = 0;
    struct bytes id;
    if (registry_check_key_parse(change->key, &node, &id)) {
        queue_sessions_hit_by_change(
            CONTAINER_OF(controller, struct session_expiry_controller, controller), change, node,
            id);
    }
}

static void on_member_change(struct controller *controller, const struct apply_change *change)
{
    if (change->key.len == sizeof(uint32_t)) {
        queue_sessions_hit_by_change(
            CONTAINER_OF(controller, struct session_expiry_controller, controller), change,
            get_u32_be(change->key.data), bytes_of(NULL, 0));
    }
}

static void on_resync(struct controller *controller, enum node_event event)
{
    struct session_expiry_controller *locks =
        CONTAINER_OF(controller, struct session_expiry_controller, controller);
    if (event == NODE_EVENT_LEADER) { /* clients could not renew during the leader change */
        drop_all_leases(locks);
        locks->fast_poll_until = loop_now(controller->loop) + FAST_POLL_PERIOD;
    }
    locks->all_queued = true;
    locks->notified_index = 0;
    locks->catalog_index = 0;
    schedule_session_scan(locks, 0);
}

/* ---- starting and stopping ------------------------------------------------------------------- */

static void open_lock_expiry(struct controller *controller)
{
    struct session_expiry_controller *locks =
        CONTAINER_OF(controller, struct session_expiry_controller, controller);
    const struct bytes all = {NULL, 0};
    sessions_keep_open(&locks->keep, controller->edge, NULL, may_end_session);
    locks->keep.encode_end = encode_end_session_command;
    buf_init(&locks->queued, QUEUED_BYTES_MAX);
    buf_init(&locks->due, QUEUED_BYTES_MAX);
    controller_watch(controller, 0, TABLE_LOCKS, all, on_session_row_changed);
    controller_watch(controller, CATALOG_GROUP, TABLE_CHECKS, all, on_check_change);
    controller_watch(controller, CATALOG_GROUP, TABLE_MEMBERS, all, on_member_change);
    locks->renewals.message = on_renewal_request;
    lanes_set_handler(node_lanes(controller->edge), LANES_LOCK_RENEW, &locks->renewals);
    schedule_session_scan(locks, 0);
}

static void close_lock_expiry(struct controller *controller)
{
    struct session_expiry_controller *locks =
        CONTAINER_OF(controller, struct session_expiry_controller, controller);
    loop_timer_cancel(controller->loop, &locks->timer);
    lanes_set_handler(node_lanes(controller->edge), LANES_LOCK_RENEW, NULL);
    sessions_keep_close(&locks->keep);
    buf_done(&locks->queued);
    buf_done(&locks->due);
    controller_end(controller);
}

enum err lock_expiry_start(struct node *node, struct session_expiry_controller **ret_locks)
{
    static const struct controller_kind kind = {open_lock_expiry, on_resync, close_lock_expiry};
    struct session_expiry_controller *locks = mem_alloc(sizeof(*locks));
    enum err err = controller_start(&locks->controller, node, &kind);
    *ret_locks = err == ERR_OK ? locks : NULL;
    return err;
}

void lock_expiry_stop(struct session_expiry_controller *locks, void (*on_stopped)(void *self),
                      void *self)
{
    controller_stop(&locks->controller, on_stopped, self);
}
