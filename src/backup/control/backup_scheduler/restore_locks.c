/* The node's end of the locks of restores. See restore_locks.h.
 *
 * Each tick compares the replicated state with the locks, and proposes at most one step. A proposal
 * whose outcome is lost is therefore repaired by a later tick. */
#include "backup_scheduler/restore_locks.h"

#include "bytes/buf_local.h"
#include "level/level.h"
#include "log/log.h"
#include "loop/loop_delay.h"
#include "mem/mem.h"
#include "node/node_ext.h"

#include <sys/socket.h>
#include <unistd.h>

#define RECORD_WAIT CLK_S(15)

enum {
    /* Longer than TUNNEL_SILENCE, after which a node closes the tunnels of a lost client. */
    HOLDER_LOST_MS = 20 * 1000
};

struct restore_lock {
    struct list link;
    struct restore_locks *locks;
    int fd;
    clk_ns deadline; /* for recording the lock */
    bool has_verdict;
    size_t len;
    uint8_t names[];
};

static void on_timer(struct loop_timer *timer)
{
    restore_locks_tick(CONTAINER_OF(timer, struct restore_locks, timer));
}

static void tick_soon(struct restore_locks *locks)
{
    loop_timer_after(locks->controller->loop, &locks->timer, 0, on_timer);
}

/* ---- the tunnels ----------------------------------------------------------------------------- */

static bool is_any_name_held(struct restore_locks *locks, struct bytes names)
{
    LIST_FOREACH_ENTRY (struct restore_lock, lock, &locks->held, link) {
        if (restore_names_overlap(names, bytes_of(lock->names, lock->len))) {
            return true;
        }
    }
    return false;
}

static void release_lock(void *self)
{
    struct restore_lock *lock = self;
    tick_soon(lock->locks);
    list_remove(&lock->link);
    (void)close(lock->fd);
    mem_free(lock);
}

static enum err open_lock(struct tunnel_handler *handler, const struct tunnel_request *request,
                          int *ret_fd, struct err_note *note)
{
    struct restore_locks *locks = CONTAINER_OF(handler, struct restore_locks, handler);
    const struct bytes names = request->argument;
    int pair[2];
    if (names.len == 0 || names.data[names.len - 1] != 0) {
        return err_note_set(note, ERR_BAD_INPUT, "the request names nothing to lock");
    }
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) {
        return err_note_set(note, ERR_FULL, "the node has too many open files");
    }
    *ret_fd = pair[0];
    if (is_any_name_held(locks, names)) {
        (void)close(pair[1]);
        return ERR_OK;
    }
    struct restore_lock *lock = mem_alloc(sizeof(*lock) + names.len);
    lock->locks = locks;
    lock->deadline = loop_now(locks->controller->loop) + RECORD_WAIT;
    lock->fd = pair[1];
    lock->len = names.len;
    bytes_copy(lock->names, names);
    list_push_back(&locks->held, &lock->link);
    tunnel_defer_result(request->tunnel, release_lock, lock);
    tick_soon(locks);
    return ERR_OK;
}

/* Responds to the clients that wait for their lock, if it is recorded or they have waited too long.
 * A failed send means that the tunnel is about to close. */
static void send_verdicts(struct restore_locks *locks, bool are_recorded)
{
    const uint8_t verdict = are_recorded ? RESTORE_LOCK_GRANTED : RESTORE_LOCK_NOT_RECORDED;
    LIST_FOREACH_ENTRY (struct restore_lock, lock, &locks->held, link) {
        if (!lock->has_verdict &&
            (are_recorded || loop_now(locks->controller->loop) >= lock->deadline)) {
            lock->has_verdict = true;
            (void)send(lock->fd, &verdict, 1, MSG_NOSIGNAL);
        }
    }
}

/* ---- the record and the recovery ------------------------------------------------------------- */

/* A new leader may have been down or partitioned itself, so earlier silence proves nothing. */
static bool is_node_lost(const struct restore_view *view, uint32_t node)
{
    const struct restore_locks *locks = CONTAINER_OF_CONST(view, struct restore_locks, view);
    const struct controller *controller = locks->controller;
    return node != view->node &&
           loop_suspicion_now(controller->loop) > locks->leads_since + CLK_MS(HOLDER_LOST_MS) &&
           node_peer_suspicion_ms(controller->edge, (raft_node_id)node) > HOLDER_LOST_MS;
}

static enum err plan_step(void *context, struct table_txn *txn)
{
    struct restore_locks *locks = context;
    bool is_recorded = false;
    BUF_LOCAL(held, SIZE_MAX);
    LIST_FOREACH_ENTRY (struct restore_lock, lock, &locks->held, link) {
        TRY(buf_append(&held, bytes_of(lock->names, lock->len)));
    }
    TRY(restore_plan_lock_record(txn, &locks->view, buf_bytes(&held), &locks->step, &is_recorded));
    if (is_recorded) {
        send_verdicts(locks, true);
    }
    return locks->step.kind == 0 && locks->leads_since != 0
               ? restore_plan_recovery(txn, &locks->view, &locks->step)
               : ERR_OK;
}

static void on_step_done(struct node_proposal *proposal, enum err err,
                         const struct node_result *result)
{
    struct restore_locks *locks = CONTAINER_OF(proposal, struct restore_locks, proposal);
    locks->is_proposing = false;
    if (err != ERR_OK || result->verdict.err != ERR_OK) {
        return; /* the next tick tries again */
    }
    if (locks->step.started_service[0] != '\0') {
        log_event(LOG_VOLUME_COPY_INTERRUPTED, "service=%s", locks->step.started_service);
    }
    tick_soon(locks);
}

void restore_locks_tick(struct restore_locks *locks)
{
    const struct controller *controller = locks->controller;
    const struct node_call call = {.principal = BYTES_LITERAL("system:backup")};
    if (!node_is_leader(controller->node)) {
        locks->leads_since = 0;
    } else if (locks->leads_since == 0) {
        locks->leads_since = loop_suspicion_now(controller->loop);
    }
    /* A node of an older version holds locks without a record, so they would seem abandoned. */
    if (node_level(controller->node) < LEVEL_SIXTH) {
        send_verdicts(locks, true);
        return;
    }
    send_verdicts(locks, false);
    if (locks->is_proposing) {
        return;
    }
    if (locks->view.cluster == 0) {
        struct node_status *status = mem_alloc(sizeof(*status));
        node_status_get(controller->edge, status);
        locks->view.cluster = status->cluster_id;
        mem_free(status);
    }
    locks->step = (struct restore_step){0};
    buf_init(&locks->step.body, RESTORE_STEP_MAX);
    locks->is_proposing = locks->view.cluster != 0 &&
                          node_peek(controller->edge, 0, plan_step, locks) == ERR_OK &&
                          locks->step.kind != 0 &&
                          node_propose(controller->edge, &call, locks->step.kind,
                                       buf_bytes(&locks->step.body), &locks->proposal) == ERR_OK;
    buf_done(&locks->step.body);
}

void restore_locks_open(struct restore_locks *locks, struct controller *controller,
                        struct tunnel_controller *tunnels)
{
    *locks = (struct restore_locks){
        .handler = {.kind = RESTORE_LOCK_TUNNEL, .open = open_lock},
        .controller = controller,
        .tunnels = tunnels,
        .proposal = {.done = on_step_done},
        .view = {.node = node_config(controller->node)->id, .is_lost = is_node_lost}};
    list_init(&locks->held);
    tunnel_handler_add(tunnels, &locks->handler);
}

void restore_locks_close(struct restore_locks *locks)
{
    tunnel_handler_remove(locks->tunnels, &locks->handler);
    loop_timer_cancel(locks->controller->loop, &locks->timer);
    if (locks->is_proposing) {
        node_propose_cancel(locks->controller->edge, &locks->proposal);
    }
}
