/* Opens and closes the change history, watches the tables for it, and schedules its scans. */
#include "changes/changes.h"

#include "change_notify/change_notify.h"
#include "changes/changes_priv.h"
#include "clk/clk_now.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "process/process.h"

#include <stdio.h>

#define FIRST_LOOK_AGAIN CLK_S(1)
/* The pause after a scan, per instance visited: about twenty times as long as it takes to scan one
 * instance. */
#define REST_PER_INSTANCE CLK_US(100)

enum {
    /* bytes of changed keys; if exceeded, the next scan covers everything */
    NOTED_MAX = 1024 * 1024,
    PATH_BYTES = 4096
};

static const struct node_call who = {.principal = {(const uint8_t *)"system:changes", 14}};

/* ---- scanning -------------------------------------------------------------------------------- */

static void ask_first(struct loop_timer *timer);

static void tell_topics(struct changes *c)
{
    if (c->told_line != c->lines.next) {
        c->told_line = c->lines.next;
        change_notify_tell(c->controller.node, TOPIC_CHANGES);
    }
}

/* Runs the first full scan. It uses a consistent read, because the local state may be far behind
 * after startup. */
static void on_first_snapshot(struct node_reading *reading, enum err err,
                              const struct node_snapshot *snapshot)
{
    struct changes *c = CONTAINER_OF(reading, struct changes, reading);
    struct loop *loop = c->controller.loop;
    c->asking = false;
    if (err == ERR_OK) {
        c->all_changed = true;
        err = changes_look(c, snapshot->txn);
    }
    c->looked = err == ERR_OK;
    if (c->looked) {
        c->tells_services = true;
        atomic_store(&c->keys.after_index, snapshot->index);
        changes_note_start(c);
        changes_note_own_restart(c, snapshot->txn);
    } else {
        loop_timer_after(loop, &c->first, FIRST_LOOK_AGAIN, ask_first);
    }
    tell_topics(c);
}

static void ask_first(struct loop_timer *timer)
{
    struct changes *c = CONTAINER_OF(timer, struct changes, first);
    c->asking = true;
    enum err err = node_read(c->controller.edge, &who, NODE_CONSISTENT, &c->reading);
    if (err != ERR_OK) {
        on_first_snapshot(&c->reading, err, NULL);
    }
}

static enum err look_at_state(void *context, struct table_txn *txn)
{
    return changes_look(context, txn);
}

static void look_again(struct loop_timer *timer)
{
    struct changes *c = CONTAINER_OF(timer, struct changes, timer);
    c->waiting = false;
    c->met = 0;
    changes_collect_keys(c);
    c->tells_services =
        c->tells_services || (c->has_services && node_is_cut_off(c->controller.node));
    enum err err = node_peek(c->controller.edge, 0, look_at_state, c);
    c->all_changed = c->all_changed || err != ERR_OK; /* the next change triggers a retry */
    c->rest_until = loop_now(c->controller.loop) + c->met * REST_PER_INSTANCE;
    tell_topics(c);
}

static void look_later(struct changes *c)
{
    if (!c->waiting) {
        c->waiting = true;
        loop_timer_set(c->controller.loop, &c->timer, c->rest_until, look_again);
    }
}

static void on_tick(struct loop_timer *timer)
{
    struct changes *c = CONTAINER_OF(timer, struct changes, tick);
    changes_collect_keys(c);
    changes_look_at_conditions(c);
    tell_topics(c);
    loop_timer_after(c->controller.loop, timer, CLK_S(1), on_tick);
}

/* ---- watching tables ------------------------------------------------------------------------- */

static void note(struct changes *c, const struct apply_change *change)
{
    size_t before = c->noted.len;
    struct writer w = writer_of(&c->noted);
    write_u8(&w, (uint8_t)change->table);
    write_blob(&w, change->table == TABLE_TRAFFIC || change->table == TABLE_MEMBERS
                       ? (struct bytes){NULL, 0}
                       : change->key);
    write_blob(&w, change->who);
    struct bytes added = bytes_from(buf_bytes(&c->noted), before);
    struct bytes last = before >= added.len
                            ? bytes_of(c->noted.data + before - added.len, added.len)
                            : (struct bytes){NULL, 0};
    /* skips a repeat of the previous change, which is common */
    if (w.err != ERR_OK || bytes_eq(added, last)) {
        c->noted.len = before;
        c->all_changed = c->all_changed || w.err != ERR_OK;
    }
    look_later(c);
}

static void on_change(struct controller *controller, const struct apply_change *change)
{
    note(CONTAINER_OF(controller, struct changes, controller), change);
}

static void on_fleet(struct controller *controller, const struct apply_change *change)
{
    if (changes_is_deployment_row(change->key)) {
        on_change(controller, change);
    }
}

/* Notes which principal removed an instance. */
static void on_instance(struct controller *controller, const struct apply_change *change)
{
    struct apply_change removal = *change;
    removal.key = registry_instance_key_id(change->key);
    if (change->deleted) {
        note(CONTAINER_OF(controller, struct changes, controller), &removal);
    }
}

/* Notes which principal overrode an instance's status. */
static void on_check(struct controller *controller, const struct apply_change *change)
{
    struct apply_change override = *change;
    uint32_t node = 0;
    if (registry_check_key_parse(change->key, &node, &override.key) &&
        registry_is_maintenance(override.key)) {
        override.key = bytes_from(override.key, REGISTRY_SERVICE_MAINTENANCE.len + 1);
        note(CONTAINER_OF(controller, struct changes, controller), &override);
    }
}

static void on_upset(struct controller *controller, enum node_event event)
{
    struct changes *c = CONTAINER_OF(controller, struct changes, controller);
    c->all_changed = c->all_changed || event == NODE_EVENT_LAGGED;
    look_later(c);
}

/* ---- open and close -------------------------------------------------------------------------- */

static void open_changes(struct controller *controller)
{
    struct changes *c = CONTAINER_OF(controller, struct changes, controller);
    struct loop *loop = controller->loop;
    const struct bytes all = {NULL, 0};
    char path[PATH_BYTES];
    c->service_summary = service_summary_new();
    c->reading.done = on_first_snapshot;
    c->opened_ms = clk_meta_ms();
    buf_init(&c->noted, NOTED_MAX);
    process_random(&c->seed, sizeof(c->seed));
    (void)snprintf(path, sizeof(path), "%s/" CHANGES_FILE, node_config(controller->node)->data_dir);
    changes_lines_open(&c->lines, loop, path);
    controller_watch(controller, CATALOG_GROUP, TABLE_INSTANCES, all, on_instance);
    controller_watch(controller, CATALOG_GROUP, TABLE_CHECKS, all, on_check);
    controller_watch(controller, CATALOG_GROUP, TABLE_PLACES, all, on_change);
    controller_watch(controller, 0, TABLE_MODES, all, on_change);
    controller_watch(controller, 0, TABLE_MEMBERS, all, on_change);
    controller_watch(controller, 0, TABLE_SETTINGS, all, on_change);
    controller_watch(controller, 0, TABLE_TRAFFIC, all, on_change);
    controller_watch(controller, 0, TABLE_FLEET, all, on_fleet);
    node_changes_set(controller->edge, c);
    c->all_changed = true;
    look_again(&c->timer);
    loop_timer_set(loop, &c->first, loop_now(loop), ask_first);
    loop_timer_after(loop, &c->tick, CLK_S(1), on_tick);
}

static void close_changes(struct controller *controller)
{
    struct changes *c = CONTAINER_OF(controller, struct changes, controller);
    node_changes_set(controller->edge, NULL);
    loop_timer_cancel(controller->loop, &c->timer);
    loop_timer_cancel(controller->loop, &c->first);
    loop_timer_cancel(controller->loop, &c->tick);
    changes_collect_keys(c);
    (void)pthread_mutex_destroy(&c->keys.lock);
    if (c->asking) {
        node_read_cancel(controller->edge, &c->reading);
    }
    changes_forget(c);
    changes_forget_deployments(c);
    changes_forget_conditions(c);
    service_summary_free(c->service_summary);
    buf_done(&c->noted);
    changes_lines_close(&c->lines, controller_end, controller);
}

enum err changes_start(struct node *node, struct changes **ret_changes)
{
    static const struct controller_kind kind = {open_changes, on_upset, close_changes};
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

enum err changes_read(struct node *node, const struct changes_wanted *wanted, struct buf *to,
                      bool *ret_has_evicted)
{
    struct changes *c = node_changes(node_duties(node));
    *ret_has_evicted = false;
    return c == NULL ? ERR_OK : changes_lines_read(&c->lines, wanted, to, ret_has_evicted);
}

struct service_summary *changes_census(struct node *node)
{
    return node_changes(node_duties(node))->service_summary;
}
