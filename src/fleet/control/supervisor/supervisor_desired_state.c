/* Reads the desired state of this node's instances from the fleet table, decides when to trust
 * those rows, and renews the leases of exclusive instances.
 *
 * After the server starts, its state may be stale or still being replayed from the Raft log. The
 * rows are therefore used only after the first consistent read. If no quorum responds, the local
 * rows are used as they are. */
#include "supervisor/supervisor_priv.h"
#include "supervisor/supervisor_volume.h"

/* wait for a quorum this long (several elections) before using the local rows */
#define ALONE_AFTER CLK_S(3)
#define READ_TIME   CLK_S(1)
#define READ_PAUSE  CLK_MS(200) /* delay before a failed read is retried */

enum {
    CHANGED_KEYS_MAX = 4096, /* if more keys change, all instances are read again */
    /* frequent, because the shim may send the stop signal after half of the lease */
    RENEWALS_PER_LEASE = 8
};

/* ---- keys that have changed ------------------------------------------------------------------ */

void supervisor_keys_init(struct supervisor_keys *keys)
{
    buf_init(&keys->list, CHANGED_KEYS_MAX * sizeof(struct supervised_key));
}

void supervisor_keys_add(struct supervisor *s, struct supervisor_keys *keys,
                         const struct supervised_key *key, void (*look)(struct loop_timer *timer))
{
    keys->all =
        keys->all || key == NULL || buf_append(&keys->list, bytes_of(key, sizeof(*key))) != ERR_OK;
    loop_timer_set(s->controller.loop, &keys->timer, 0, look);
}

void supervisor_keys_done(struct supervisor *s, struct supervisor_keys *keys)
{
    loop_timer_cancel(s->controller.loop, &keys->timer);
    buf_done(&keys->list);
    keys->all = false;
}

/* ---- one instance ---------------------------------------------------------------------------- */

struct instance_rows {
    bool is_here;
    bool has_report;
    struct fleet_instance instance;
    struct fleet_report report;
};

static enum err read_instance_rows(const struct supervisor *s, struct table_txn *txn,
                                   const struct supervised_key *key, struct instance_rows *ret_rows)
{
    struct fleet_row row;
    *ret_rows = (struct instance_rows){.is_here = false};
    enum err err = fleet_get_row(txn, FLEET_INSTANCE, bytes_of_str(key->name), key->number, &row);
    if (err == ERR_OK && row.instance.node == node_config(s->controller.node)->id &&
        !s->removal.is_removed) {
        ret_rows->is_here = true;
        ret_rows->instance = row.instance;
        err = fleet_get_row(txn, FLEET_REPORT, bytes_of_str(key->name), key->number, &row);
    }
    if (err == ERR_OK && ret_rows->is_here &&
        row.report.created_index == ret_rows->instance.created_index) {
        ret_rows->has_report = true;
        ret_rows->report = row.report;
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static bool rows_have_ended(const struct instance_rows *rows)
{
    return !rows->is_here || (rows->has_report && fleet_state_is_final(rows->report.state));
}

static void load_instances_manifest(struct supervised *it, struct table_txn *txn)
{
    struct supervisor *s = it->supervisor;
    const char *why = "this node cannot read the instance's release";
    struct fleet_row row;
    arena_reset(&it->arena);
    enum err err =
        fleet_get_row(txn, FLEET_RELEASE, bytes_of_str(it->key.name), it->memo.release, &row);
    if (err == ERR_OK) {
        const struct bytes artifact = row.release.artifact;
        const struct bytes fields = row.release.manifest;
        it->artifact = bytes_of(arena_dup(&it->arena, artifact), artifact.len);
        const uint8_t *copy = arena_dup(&it->arena, fields);
        err = copy == NULL
                  ? ERR_FULL
                  : manifest_load(bytes_of(copy, fields.len), &it->arena, &it->manifest, &why);
    }
    if (err != ERR_OK) {
        if (it->life.process == LIFECYCLE_NO_SHIM) {
            supervised_refuse(it, why);
        }
        return;
    }
    it->life.manifest = &it->manifest;
    if (it->manifest.scale.on.cpu > 0 && !it->life.runs_once) {
        list_push_back(&s->metered, &it->metered);
    }
    if (it->manifest.exclusive && it->shim != NULL) {
        supervisor_rows_confirm(s);
    }
}

static void take_wish(struct supervised *it, enum fleet_desired_state wish)
{
    if (it->life.desired != wish && it->life.desired != FLEET_GONE) {
        it->life.desired = wish;
        it->life.gone_at = supervised_now(it);
        it->pace = (struct supervised_pace){0};
    }
}

static void take_instance_rows(struct supervised *it, struct table_txn *txn, uint64_t index,
                               const struct instance_rows *rows)
{
    const struct fleet_instance *instance = &rows->instance;
    it->life.freshness = it->supervisor->trust;
    it->is_orphan = it->is_orphan || !rows->is_here ||
                    (it->memo.born != 0 && it->memo.born != instance->created_index);
    it->life.is_end_recorded = it->is_orphan || rows_have_ended(rows);
    take_wish(it,
              it->life.is_end_recorded ? FLEET_GONE : (enum fleet_desired_state)instance->desired);
    supervised_touch(it);
    if (it->is_orphan) {
        return;
    }
    it->memo.born = instance->created_index;
    it->memo.seen = index;
    it->memo.release = instance->release;
    it->memo.role = instance->role;
    it->memo.run = instance->run;
    it->memo.task = instance->task;
    it->life.runs_once = instance->role != FLEET_SERVER;
    it->life.was_started = rows->has_report && rows->report.state != FLEET_FETCHING;
    supervised_told(it, rows->has_report ? &rows->report : NULL);
    if (it->life.manifest == NULL) {
        load_instances_manifest(it, txn);
    }
}

struct rows_look {
    struct supervisor *supervisor;
    struct table_txn *txn;
    uint64_t index;
};

static enum err follow_instance_rows(const struct rows_look *look, const struct supervised_key *key)
{
    struct supervisor *s = look->supervisor;
    struct supervised *it = supervised_find(s, key);
    struct instance_rows rows;
    enum err err = read_instance_rows(s, look->txn, key, &rows);
    if (err != ERR_OK || (it == NULL && rows_have_ended(&rows))) {
        return err;
    }
    it = it != NULL ? it : supervised_add(s, key);
    if (s->trust == LIFECYCLE_CONFIRMED || s->removal.is_removed ||
        (s->trust == LIFECYCLE_NO_QUORUM && look->index >= it->memo.seen)) {
        take_instance_rows(it, look->txn, look->index, &rows);
    }
    return ERR_OK;
}

/* ---- following the table --------------------------------------------------------------------- */

static bool key_of_fleet_row(const struct fleet_row *row, struct supervised_key *ret_key)
{
    ret_key->number = row->number;
    return bytes_to_cstr(row->name, ret_key->name, sizeof(ret_key->name)) == ERR_OK;
}

static enum err follow_if_new(void *context, const struct fleet_row *row)
{
    const struct rows_look *look = context;
    struct supervised_key key;
    const bool is_new = row->instance.node == node_config(look->supervisor->controller.node)->id &&
                        key_of_fleet_row(row, &key) &&
                        supervised_find(look->supervisor, &key) == NULL;
    return is_new ? follow_instance_rows(look, &key) : ERR_OK;
}

/* Reads the rows of the instances that have changed. Returns ERR_INCOMPLETE if the snapshot is too
 * old, since a change notification can arrive just before a snapshot contains the change. */
static enum err follow_changed_rows(void *context, struct table_txn *txn)
{
    struct supervisor *s = context;
    struct rows_look look = {s, txn, 0};
    TRY(table_applied(txn, &look.index));
    if (look.index < s->rows.index) {
        return ERR_INCOMPLETE;
    }
    if (s->rows.all) {
        MAP_FOREACH (node, &s->instances) {
            const struct supervised *it = CONTAINER_OF(node, struct supervised, by_key);
            TRY(follow_instance_rows(&look, &it->key));
        }
        return fleet_each_row(txn, FLEET_INSTANCE, bytes_of(NULL, 0), follow_if_new, &look);
    }
    struct supervised_key key;
    for (size_t at = 0; at < s->rows.list.len; at += sizeof(key)) {
        memcpy(&key, s->rows.list.data + at, sizeof(key));
        TRY(follow_instance_rows(&look, &key));
    }
    return ERR_OK;
}

static void on_rows_due(struct loop_timer *timer)
{
    struct supervisor *s = CONTAINER_OF(timer, struct supervisor, rows.timer);
    enum err err = node_peek(s->controller.edge, 0, follow_changed_rows, s);
    if (err == ERR_OK) {
        supervisor_keys_done(s, &s->rows);
    } else {
        const clk_ns pause = err == ERR_INCOMPLETE ? CLK_MS(1) : READ_PAUSE;
        loop_timer_after(s->controller.loop, timer, pause, on_rows_due);
    }
}

void supervisor_rows_look(struct supervisor *s, const struct supervised_key *key)
{
    if (key == NULL) {
        supervisor_offer_soon(s);
    }
    /* If the shims could not be opened, following the rows would start a duplicate of each running
     * instance. */
    if (s->shims != NULL) {
        supervisor_keys_add(s, &s->rows, key, on_rows_due);
    }
}

void supervisor_rows_changed(struct controller *controller, const struct apply_change *change)
{
    struct supervisor *s = CONTAINER_OF(controller, struct supervisor, controller);
    struct supervised_key key;
    struct fleet_row row;
    s->rows.index = change->index;
    if (change->below) {
        supervisor_rows_look(s, NULL);
        supervisor_volumes_look(s);
    } else if (!fleet_key_decode(change->key, &row)) {
        return;
    } else if (row.kind == FLEET_VOLUME || row.kind == FLEET_DISCARD) {
        supervisor_volumes_look(s);
    } else if (row.kind == FLEET_SERVICE || row.kind == FLEET_NODE ||
               (row.kind == FLEET_DEPLOYMENT && s->containers >= PLACE_CONTAINERS_NO_RUNTIME)) {
        supervisor_offer_soon(s);
    } else if ((row.kind == FLEET_INSTANCE || row.kind == FLEET_REPORT) &&
               key_of_fleet_row(&row, &key)) {
        supervisor_rows_look(s, &key);
    }
}

/* ---- confirmation by a quorum ---------------------------------------------------------------- */

static bool needs_lease(const struct supervised *it)
{
    return it->shim != NULL && it->life.manifest != NULL && it->manifest.exclusive &&
           !it->life.runs_once && it->life.desired != FLEET_GONE &&
           it->life.process < LIFECYCLE_ENDED;
}

static void renew_instances_lease(struct supervised *it, struct table_txn *txn)
{
    struct supervisor *s = it->supervisor;
    const clk_ns lease = it->manifest.lease;
    struct instance_rows rows;
    /* Rows restored from a backup do not show a replacement instance that started after the backup,
     * so wait until its lease must have expired. */
    const bool may_have_successor = s->restored != 0 && it->life.process != LIFECYCLE_RUNNING &&
                                    supervised_now(it) < s->restored_at + lease + lease / 10;
    if (read_instance_rows(s, txn, &it->key, &rows) == ERR_OK && !rows_have_ended(&rows) &&
        rows.instance.created_index == it->memo.born && rows.instance.desired != FLEET_GONE &&
        !may_have_successor) {
        shim_renew_lease(it->shim, s->read_from);
    }
}

static void on_rows_confirmed(struct node_reading *reading, enum err err,
                              const struct node_snapshot *snapshot);

static void ask_majority(struct loop_timer *timer)
{
    struct supervisor *s = CONTAINER_OF(timer, struct supervisor, read_timer);
    const struct node_call call = {.principal = SUPERVISOR_WHO,
                                   .deadline = loop_now(s->controller.loop) + READ_TIME};
    s->read_at = CLK_NEVER;
    s->read_from = shim_boot_clock();
    s->is_reading = true;
    s->reading.done = on_rows_confirmed;
    enum err err = node_read(s->controller.edge, &call, NODE_CONSISTENT, &s->reading);
    if (err != ERR_OK) {
        on_rows_confirmed(&s->reading, err, NULL);
    }
}

static bool is_left_alone(const struct supervisor *s)
{
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(s->controller.edge, status);
    const bool has_replayed = status->applied >= status->meta.commit;
    mem_free(status);
    return has_replayed && loop_now(s->controller.loop) >= s->opened_at + ALONE_AFTER;
}

static void on_rows_confirmed(struct node_reading *reading, enum err err,
                              const struct node_snapshot *snapshot)
{
    struct supervisor *s = CONTAINER_OF(reading, struct supervisor, reading);
    const clk_ns now = loop_now(s->controller.loop);
    const enum lifecycle_row_freshness before = s->trust;
    uint64_t index = 0;
    s->is_reading = false;
    if (err == ERR_OK) {
        err = table_applied(snapshot->txn, &index);
    }
    if (err == ERR_OK) {
        const uint64_t restored = table_index_told(snapshot->txn, 0);
        s->restored_at = restored != s->restored ? now : s->restored_at;
        s->restored = restored;
        s->trust = LIFECYCLE_CONFIRMED;
    } else if (before == LIFECYCLE_UNCONFIRMED && is_left_alone(s)) {
        s->trust = LIFECYCLE_NO_QUORUM;
    }
    if (s->trust != before) {
        supervisor_rows_look(s, NULL);
    }
    MAP_FOREACH (node, &s->instances) {
        struct supervised *it = CONTAINER_OF(node, struct supervised, by_key);
        clk_ns pause = s->trust != LIFECYCLE_CONFIRMED ? READ_PAUSE : CLK_NEVER - now;
        if (needs_lease(it)) {
            pause = it->manifest.lease / RENEWALS_PER_LEASE;
            pause = err != ERR_OK && READ_PAUSE < pause ? READ_PAUSE : pause;
        }
        if (needs_lease(it) && err == ERR_OK) {
            renew_instances_lease(it, snapshot->txn);
        }
        s->read_at = now + pause < s->read_at ? now + pause : s->read_at;
    }
    if (s->read_at != CLK_NEVER) {
        loop_timer_set(s->controller.loop, &s->read_timer, s->read_at, ask_majority);
    }
}

void supervisor_rows_confirm(struct supervisor *s)
{
    s->read_at = 0;
    if (!s->is_reading) {
        loop_timer_set(s->controller.loop, &s->read_timer, 0, ask_majority);
    }
}

void supervisor_rows_close(struct supervisor *s)
{
    if (s->is_reading) {
        node_read_cancel(s->controller.edge, &s->reading);
    }
    loop_timer_cancel(s->controller.loop, &s->read_timer);
    supervisor_keys_done(s, &s->rows);
}
