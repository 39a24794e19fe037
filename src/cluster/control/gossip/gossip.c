/* Runs the AP store on the controller thread's event loop: startup, message passing,
 * periodic rounds and shutdown. */
#include "gossip/gossip.h"

#include "clk/clk_now.h"
#include "gossip/gossip_priv.h"
#include "log/log.h"
#include "loop/loop_delay.h"
#include "mem/mem.h"
#include "mutex/mutex.h"

#include <assert.h>

/* how long loading waits for the catalog; the apply thread may have stopped */
#define CATALOG_TIMEOUT  CLK_S(5)
#define WARNING_INTERVAL CLK_S(60)

static_assert((int)NODE_ID_MAX == (int)AP_NODE_MAX, "each node can own records");

struct ap_store *gossip_ap_store(struct gossip *gossip)
{
    return gossip->store;
}

struct ap_clock_readings gossip_read_clocks(const struct gossip *gossip)
{
    const struct loop *loop = gossip->controller.loop;
    return (struct ap_clock_readings){loop_now(loop), clk_cluster_ms(), loop_suspicion_lag(loop)};
}

void gossip_keep(struct gossip *gossip, struct gossip_keeper *hooks)
{
    gossip->hooks = hooks;
}

void gossip_queue_record_for_catalog(struct gossip *gossip, struct bytes key)
{
    const struct soft_record none = {.key = key, .gone = true};
    const struct soft_record *record = ap_store_get(gossip->store, key);
    ap_queue_add_record(gossip->queue, record != NULL ? record : &none);
}

/* ---- callbacks of the AP store --------------------------------------------------------------- */

static bool send_by_lane(void *self, uint32_t to, struct bytes message)
{
    struct gossip *gossip = self;
    const struct lanes_node_thread_address at = {to, LANES_CONTROLLER_THREAD};
    enum err err = lanes_send(node_lanes(gossip->controller.edge), at, LANES_AP, message);
    gossip->unsent += err == ERR_FULL;
    return err == ERR_OK;
}

static void queue_changed_record_for_catalog(void *self, const struct soft_record *is,
                                             const struct soft_record *was)
{
    struct gossip *gossip = self;
    if (!gossip_take_token_use(is) &&
        (gossip->hooks == NULL || gossip->hooks->changed(gossip->hooks, is, was))) {
        ap_queue_add_record(gossip->queue, is);
    }
}

static uint64_t on_lease_expired(void *self, const struct soft_record *record)
{
    struct gossip *gossip = self;
    return gossip->hooks != NULL ? gossip->hooks->due(gossip->hooks, record) : 1000;
}

static bool may_postpone_expiry(void *self, const struct soft_record *record,
                                const struct ap_postponement *reason)
{
    struct gossip_keeper *hooks = ((struct gossip *)self)->hooks;
    return hooks != NULL && hooks->may_postpone != NULL &&
           hooks->may_postpone(hooks, record, reason);
}

static bool may_log_warning(struct gossip *gossip)
{
    clk_ns now = loop_now(gossip->controller.loop);
    if (now < gossip->next_warning_at) {
        return false;
    }
    gossip->next_warning_at = now + WARNING_INTERVAL;
    return true;
}

static void on_ap_message(struct lanes_handler *handler, struct lanes_node_thread_address from,
                          struct bytes body)
{
    struct gossip *gossip = CONTAINER_OF(handler, struct gossip, messages);
    ap_store_set_backpressure(gossip->store, ap_queue_is_behind(gossip->queue));
    if (ap_store_receive(gossip->store, gossip_read_clocks(gossip), from.node, body) != ERR_OK &&
        may_log_warning(gossip)) {
        log_event(LOG_SOFT_MESSAGE_REFUSED, "peer=%u bytes=%zu", from.node, body.len);
    }
}

/* ---- work per loop iteration and per round --------------------------------------------------- */

static void on_wakeup_timer(struct loop_timer *timer)
{
    /* run_due_work_at_loop_end does the work at the end of this loop iteration */
    CONTAINER_OF(timer, struct gossip, timer)->timer_at = 0;
}

static void run_due_work_at_loop_end(struct loop_hook *hook)
{
    struct gossip *gossip = CONTAINER_OF(hook, struct gossip, hook);
    uint64_t given = ap_queue_added_count(gossip->queue);
    /* runs first, because a completed wait's callback may write again */
    gossip_process_ack_waits(gossip, false);
    clk_ns at = ap_store_run_due_work(gossip->store, gossip_read_clocks(gossip));
    gossip_members_refresh(gossip);
    if (ap_queue_added_count(gossip->queue) != given) {
        /* run again: the catalog's end-of-iteration hook may have run already */
        at = loop_now(gossip->controller.loop);
    }
    if (at != gossip->timer_at) {
        gossip->timer_at = at;
        loop_timer_set(gossip->controller.loop, &gossip->timer, at, on_wakeup_timer);
    }
}

static void update_gossip_metrics(struct gossip *gossip, const struct ap_store_stats *counts)
{
    uint64_t reachable = 0;
    uint64_t unequal = 0;
    for (uint32_t i = 0; i < gossip->member_count; i++) {
        uint32_t node = gossip->members[i];
        bool is_reachable = ap_store_reachability(gossip->store, node) == AP_REACHABLE;
        reachable += is_reachable;
        unequal += is_reachable && ap_store_member_digest(gossip->store, node) != counts->digest;
    }

    const struct {
        enum metric_id id;
        uint64_t value;
    } rows[GOSSIP_METRICS] = {
        {METRIC_AP_RECORDS, counts->records},
        {METRIC_AP_BYTES, counts->bytes},
        {METRIC_AP_TOMBSTONES, counts->removals},
        {METRIC_AP_LEASES, counts->leases},
        {METRIC_AP_REACHABLE, reachable},
        {METRIC_AP_UNEQUAL, unequal},
        {METRIC_AP_WRITES, counts->writes},
        {METRIC_AP_RENEWALS, counts->renewals},
        {METRIC_AP_EXPIRED_LEASES, counts->lapses},
        {METRIC_AP_TAKE_OVERS, counts->take_overs},
        {METRIC_AP_PULLS, counts->pulls},
        {METRIC_AP_AUDITS, counts->audits},
        {METRIC_AP_FORGOTTEN_EARLY, counts->forgotten_early},
        {METRIC_AP_REFUSED, counts->refused},
        {METRIC_AP_UNSENT, gossip->unsent},
        {METRIC_AP_LATE_WAITS, gossip->late_waits},
    };

    for (size_t i = 0; i < GOSSIP_METRICS; i++) {
        struct metric_entry *entry = &gossip->entries[i];
        if (entry->metric == NULL) {
            *entry = metric_of(rows[i].id);
            entry->labels = "";
            entry->metric = &gossip->values[i];
            metrics_add(node_metrics(gossip->controller.node), entry);
        }
        if (entry->kind == METRIC_GAUGE) {
            metric_gauge_set(&gossip->values[i].gauge, (int64_t)rows[i].value);
        } else {
            struct metric_counter *counter = &gossip->values[i].counter;
            metric_add(counter, rows[i].value - metric_get(counter));
        }
    }
}

static void on_gossip_round(struct loop_timer *timer)
{
    struct gossip *gossip = CONTAINER_OF(timer, struct gossip, round);
    struct ap_store_stats counts;
    ap_store_get_counts(gossip->store, &counts);
    gossip_publish_member_status(gossip, &counts);
    gossip_process_ack_waits(gossip, true);
    gossip_sync_token_uses(gossip);
    gossip_file_save(gossip);
    update_gossip_metrics(gossip, &counts);
    if ((counts.refused > gossip->last_counts.refused ||
         counts.forgotten_early > gossip->last_counts.forgotten_early) &&
        may_log_warning(gossip)) {
        log_event(LOG_SOFT_FULL, "records=%llu bytes=%llu refused=%llu forgotten_early=%llu",
                  (unsigned long long)counts.records, (unsigned long long)counts.bytes,
                  (unsigned long long)counts.refused, (unsigned long long)counts.forgotten_early);
    }
    gossip->last_counts = counts;
    loop_timer_round(gossip->controller.loop, timer, AP_ROUND, on_gossip_round);
}

static enum err collect_overload_problem(struct problem_source *source, struct problem_list *found)
{
    const struct loop *loop = CONTAINER_OF(source, struct gossip, overload)->controller.loop;
    if (suspicion_self_is_overloaded(loop_local_stall_clock(loop), loop_now(loop))) {
        problem_add(found, &(struct problem){.code = PROBLEM_NODE_OVERLOADED});
    }
    return ERR_OK;
}

/* ---- start and stop -------------------------------------------------------------------------- */

static void start_gossip_rounds(struct gossip *gossip)
{
    node_unlisten(gossip->controller.edge, &gossip->listener);
    gossip->messages.message = on_ap_message;
    lanes_set_handler(node_lanes(gossip->controller.edge), LANES_AP, &gossip->messages);
    gossip_watch_member_table(gossip);
    gossip_ack_waits_start(gossip);
    loop_hook_add(gossip->controller.loop, &gossip->hook, run_due_work_at_loop_end);
    on_gossip_round(&gossip->round);
    CHECK(sem_post(&gossip->started) == 0);
}

static void load_without_waiting_for_catalog(struct loop_timer *timer);

/* Continues loading the AP store's file, no faster than the catalog consumes the records, so that
 * the whole store is never in memory twice. */
static void continue_loading(struct gossip *gossip)
{
    loop_timer_cancel(gossip->controller.loop, &gossip->timer);
    while (gossip->skips_catalog_wait ||
           ap_queue_applied_count(gossip->queue) >= ap_queue_added_count(gossip->queue)) {
        if (gossip->is_loaded) {
            start_gossip_rounds(gossip);
            return;
        }
        gossip->is_loaded = gossip_file_load(gossip);
    }
    loop_timer_set(gossip->controller.loop, &gossip->timer, loop_clock() + CATALOG_TIMEOUT,
                   load_without_waiting_for_catalog);
}

static void load_without_waiting_for_catalog(struct loop_timer *timer)
{
    struct gossip *gossip = CONTAINER_OF(timer, struct gossip, timer);
    gossip->skips_catalog_wait = true;
    continue_loading(gossip);
}

static void resume_loading_after_catalog(struct node_listener *listener, enum node_event event)
{
    struct gossip *gossip = CONTAINER_OF(listener, struct gossip, listener);
    if (event == NODE_EVENT_SOFT) {
        continue_loading(gossip);
    }
}

static void open_gossip(struct controller *controller)
{
    struct gossip *gossip = CONTAINER_OF(controller, struct gossip, controller);
    struct rnd *rnd = loop_rnd(gossip->controller.loop);
    const struct ap_cfg cfg = {.node = node_config(gossip->controller.node)->id,
                               .seed = {rnd_u64(rnd), rnd_u64(rnd)}};
    const struct ap_host_callbacks env = {gossip, send_by_lane, queue_changed_record_for_catalog,
                                          on_lease_expired, may_postpone_expiry};
    gossip->store = ap_store_new(&cfg, &env, gossip_read_clocks(gossip));
    gossip->listener.event = resume_loading_after_catalog;
    node_listen(gossip->controller.edge, &gossip->listener);
    gossip->overload =
        (struct problem_source){.name = "overload", .collect = collect_overload_problem};
    problem_source_register(controller->node, &gossip->overload);
    gossip_file_open(gossip);
    continue_loading(gossip);
}

void gossip_finish_stop(struct gossip *gossip)
{
    gossip_file_close(&gossip->file);
    ap_store_free(gossip->store);
    controller_end(gossip);
}

static void close_gossip(struct controller *controller)
{
    struct gossip *gossip = CONTAINER_OF(controller, struct gossip, controller);
    gossip->is_stopping = true;
    problem_source_remove(controller->node, &gossip->overload);
    gossip_ack_waits_stop(gossip);
    gossip_sync_token_uses(gossip);
    (void)ap_store_run_due_work(gossip->store, gossip_read_clocks(gossip));
    lanes_set_handler(node_lanes(gossip->controller.edge), LANES_AP, NULL);
    loop_hook_remove(&gossip->hook);
    loop_timer_cancel(gossip->controller.loop, &gossip->timer);
    loop_timer_cancel(gossip->controller.loop, &gossip->round);
    gossip_file_save(gossip);
}

enum err gossip_start(struct node *node, struct gossip **ret_gossip)
{
    static const struct controller_kind kind = {open_gossip, NULL, close_gossip};
    struct gossip *gossip = mem_alloc(sizeof(*gossip));
    gossip->queue = node_ap_queue(node);
    CHECK(sem_init(&gossip->started, 0, 0) == 0);
    TRY(controller_start(&gossip->controller, node, &kind));
    semaphore_wait(&gossip->started);
    (void)sem_destroy(&gossip->started);
    *ret_gossip = gossip;
    return ERR_OK;
}

void gossip_stop(struct gossip *gossip, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&gossip->controller, on_stopped, self);
}
