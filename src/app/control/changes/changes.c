/* Opens and closes the change history, watches the tables for it, and schedules its scans. */
#include "changes/changes.h"

#include "change_notify/change_notify.h"
#include "changes/changes_priv.h"
#include "clk/clk_now.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "process/process.h"

#include <stdio.h>

#define FIRST_SCAN_RETRY CLK_S(1)
/* The pause after a scan, per instance visited: about twenty times as long as it takes to scan one
 * instance. */
#define PAUSE_PER_INSTANCE CLK_US(100)

enum {
    /* bytes of changed keys; if exceeded, the next scan covers everything */
    DIRTY_KEYS_BYTES_MAX = 1024 * 1024,
    PATH_BYTES = 4096
};

static const struct node_call SYSTEM_CALLER = {
    .principal = {(const uint8_t *)"system:changes", 14}};

/* ---- scanning -------------------------------------------------------------------------------- */

static void start_first_scan(struct loop_timer *timer);

static void notify_feed_of_new_changes(struct changes *c)
{
    if (c->notified_entry != c->store.next) {
        c->notified_entry = c->store.next;
        change_notify_publish(c->controller.node, TOPIC_CHANGES);
    }
}

/* Runs the first full scan. It uses a consistent read, because the local state may be far behind
 * after startup. */
static void run_first_full_scan(struct node_reading *reading, enum err err,
                                const struct node_snapshot *snapshot)
{
    struct changes *c = CONTAINER_OF(reading, struct changes, reading);
    struct loop *loop = c->controller.loop;
    c->is_reading = false;
    if (err == ERR_OK) {
        c->all_changed = true;
        err = changes_scan(c, snapshot->txn);
    }
    c->has_caught_up = err == ERR_OK;
    if (c->has_caught_up) {
        c->reports_services = true;
        atomic_store(&c->keys.after_index, snapshot->index);
        changes_record_node_start(c);
        changes_record_own_restart(c, snapshot->txn);
    } else {
        loop_timer_after(loop, &c->first_scan_timer, FIRST_SCAN_RETRY, start_first_scan);
    }
    notify_feed_of_new_changes(c);
}

static void start_first_scan(struct loop_timer *timer)
{
    struct changes *c = CONTAINER_OF(timer, struct changes, first_scan_timer);
    c->is_reading = true;
    enum err err = node_read(c->controller.edge, &SYSTEM_CALLER, NODE_CONSISTENT, &c->reading);
    if (err != ERR_OK) {
        run_first_full_scan(&c->reading, err, NULL);
    }
}

static enum err scan_for_changes(void *context, struct table_txn *txn)
{
    return changes_scan(context, txn);
}

static void on_scan_timer(struct loop_timer *timer)
{
    struct changes *c = CONTAINER_OF(timer, struct changes, timer);
    node_deliver_changes(c->controller.edge, NULL); /* only the feed names the authors */
    c->is_scan_scheduled = false;
    c->visited_count = 0;
    changes_record_pending_key_writes(c);
    c->reports_services =
        c->reports_services || (c->has_services && node_is_cut_off(c->controller.node));
    enum err err = node_peek(c->controller.edge, 0, scan_for_changes, c);
    c->all_changed = c->all_changed || err != ERR_OK; /* the next change triggers a retry */
    c->next_scan_at = loop_now(c->controller.loop) + c->visited_count * PAUSE_PER_INSTANCE;
    notify_feed_of_new_changes(c);
}

static void schedule_scan(struct changes *c)
{
    if (!c->is_scan_scheduled) {
        c->is_scan_scheduled = true;
        loop_timer_set(c->controller.loop, &c->timer, c->next_scan_at, on_scan_timer);
    }
}

static void poll_key_writes_and_conditions(struct loop_timer *timer)
{
    struct changes *c = CONTAINER_OF(timer, struct changes, tick);
    changes_record_pending_key_writes(c);
    changes_scan_conditions(c);
    notify_feed_of_new_changes(c);
    loop_timer_after(c->controller.loop, timer, CLK_S(1), poll_key_writes_and_conditions);
}

/* ---- watching tables ------------------------------------------------------------------------- */

static void mark_row_dirty(struct changes *c, const struct apply_change *change)
{
    size_t before = c->dirty_rows.len;
    struct writer w = writer_of(&c->dirty_rows);
    write_u8(&w, (uint8_t)change->table);
    write_blob(&w, change->table == TABLE_TRAFFIC || change->table == TABLE_MEMBERS
                       ? (struct bytes){NULL, 0}
                       : change->key);
    write_blob(&w, change->who);
    struct bytes added = bytes_from(buf_bytes(&c->dirty_rows), before);
    struct bytes last = before >= added.len
                            ? bytes_of(c->dirty_rows.data + before - added.len, added.len)
                            : (struct bytes){NULL, 0};
    /* skips a repeat of the previous change, which is common */
    if (w.err != ERR_OK || bytes_eq(added, last)) {
        c->dirty_rows.len = before;
        c->all_changed = c->all_changed || w.err != ERR_OK;
    }
    schedule_scan(c);
}

static void on_row_changed(struct controller *controller, const struct apply_change *change)
{
    mark_row_dirty(CONTAINER_OF(controller, struct changes, controller), change);
}

static void on_deployment_row_changed(struct controller *controller,
                                      const struct apply_change *change)
{
    if (changes_is_deployment_row(change->key)) {
        on_row_changed(controller, change);
    }
}

/* Notes which principal removed an instance. */
static void note_who_removed_instance(struct controller *controller,
                                      const struct apply_change *change)
{
    struct apply_change removal = *change;
    removal.key = registry_instance_key_id(change->key);
    if (change->deleted) {
        mark_row_dirty(CONTAINER_OF(controller, struct changes, controller), &removal);
    }
}

/* Notes which principal overrode an instance's status. */
static void note_who_overrode_status(struct controller *controller,
                                     const struct apply_change *change)
{
    struct apply_change override = *change;
    uint32_t node = 0;
    if (registry_check_key_parse(change->key, &node, &override.key) &&
        registry_is_maintenance(override.key)) {
        override.key = bytes_from(override.key, REGISTRY_SERVICE_MAINTENANCE.len + 1);
        mark_row_dirty(CONTAINER_OF(controller, struct changes, controller), &override);
    }
}

static void on_resync(struct controller *controller, enum node_event event)
{
    struct changes *c = CONTAINER_OF(controller, struct changes, controller);
    c->all_changed = c->all_changed || event == NODE_EVENT_LAGGED;
    schedule_scan(c);
}

/* ---- open and close -------------------------------------------------------------------------- */

static void open_changes(struct controller *controller)
{
    struct changes *c = CONTAINER_OF(controller, struct changes, controller);
    struct loop *loop = controller->loop;
    const struct bytes all = {NULL, 0};
    char path[PATH_BYTES];
    c->service_summary = service_summary_new();
    c->reading.done = run_first_full_scan;
    c->opened_ms = clk_meta_ms();
    buf_init(&c->dirty_rows, DIRTY_KEYS_BYTES_MAX);
    process_random(&c->seed, sizeof(c->seed));
    (void)snprintf(path, sizeof(path), "%s/" CHANGES_FILE, node_config(controller->node)->data_dir);
    changes_store_open(&c->store, loop, path);
    controller_watch(controller, CATALOG_GROUP, TABLE_INSTANCES, all, note_who_removed_instance);
    controller_watch(controller, CATALOG_GROUP, TABLE_CHECKS, all, note_who_overrode_status);
    controller_watch(controller, CATALOG_GROUP, TABLE_PLACES, all, on_row_changed);
    controller_watch(controller, 0, TABLE_MODES, all, on_row_changed);
    controller_watch(controller, 0, TABLE_MEMBERS, all, on_row_changed);
    controller_watch(controller, 0, TABLE_SETTINGS, all, on_row_changed);
    controller_watch(controller, 0, TABLE_TRAFFIC, all, on_row_changed);
    controller_watch(controller, 0, TABLE_FLEET, all, on_deployment_row_changed);
    node_changes_set(controller->edge, c);
    c->all_changed = true;
    on_scan_timer(&c->timer);
    loop_timer_set(loop, &c->first_scan_timer, loop_now(loop), start_first_scan);
    loop_timer_after(loop, &c->tick, CLK_S(1), poll_key_writes_and_conditions);
}

static void close_changes(struct controller *controller)
{
    struct changes *c = CONTAINER_OF(controller, struct changes, controller);
    node_changes_set(controller->edge, NULL);
    loop_timer_cancel(controller->loop, &c->timer);
    loop_timer_cancel(controller->loop, &c->first_scan_timer);
    loop_timer_cancel(controller->loop, &c->tick);
    changes_record_pending_key_writes(c);
    (void)pthread_mutex_destroy(&c->keys.lock);
    if (c->is_reading) {
        node_read_cancel(controller->edge, &c->reading);
    }
    changes_free_services(c);
    changes_free_deployments(c);
    changes_free_conditions(c);
    service_summary_free(c->service_summary);
    buf_done(&c->dirty_rows);
    changes_store_close(&c->store, controller_end, controller);
}

enum err changes_start(struct node *node, struct changes **ret_changes)
{
    static const struct controller_kind kind = {open_changes, on_resync, close_changes};
    struct changes *c = mem_alloc_sparse(sizeof(*c));
    CHECK(pthread_mutex_init(&c->keys.lock, NULL) == 0);
    process_random(&c->keys.seed, sizeof(c->keys.seed));
    atomic_init(&c->keys.after_index, UINT64_MAX);
    TRY(controller_start(&c->controller, node, &kind));
    *ret_changes = c;
    return ERR_OK;
}

void changes_stop(struct changes *changes, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&changes->controller, on_stopped, self);
}

enum err changes_read(struct node *node, const struct changes_filter *filter, struct buf *to,
                      bool *ret_has_evicted)
{
    struct changes *c = node_changes(node_duties(node));
    *ret_has_evicted = false;
    return c == NULL ? ERR_OK : changes_store_read(&c->store, filter, to, ret_has_evicted);
}

struct service_summary_table *changes_service_summary_table(struct node *node)
{
    return node_changes(node_duties(node))->service_summary;
}
