/* Tracks which artifacts this node needs, and decides the next step for each. See
 * artifact_sync.h. */
#include "artifact_sync/artifact_sync.h"

#include "artifact_sync/artifact_sync_priv.h"
#include "fleet/fleet.h"
#include "log/log.h"
#include "mem/mem.h"

#include <unistd.h>

#define GRACE_DEFAULT CLK_S(3600)
/* How long an unused artifact is kept when disk space is low. Covers the time from an upload until
 * its release is created, and from server startup until the supervisor requests the artifact. */
#define GRACE_SHORT CLK_S(60)

enum {
    MIB = 1024 * 1024,
    VOTERS_ENOUGH = 3
};

/* ---- items ----------------------------------------------------------------------------------- */

static bool is_item_of(const struct map_node *node, const void *hash)
{
    const struct artifact_sync_item *item =
        CONTAINER_OF_CONST(node, struct artifact_sync_item, by_hash);
    return memcmp(&item->hash, hash, sizeof(item->hash)) == 0;
}

struct artifact_sync_item *artifact_sync_find(struct artifact_sync *artifacts,
                                              const struct artifact_hash *hash)
{
    struct map_node *node = map_find(&artifacts->by_hash, get_u64(hash->bytes), is_item_of, hash);
    return node == NULL ? NULL : CONTAINER_OF(node, struct artifact_sync_item, by_hash);
}

struct artifact_sync_item *artifact_sync_item(struct artifact_sync *artifacts,
                                              const struct artifact_hash *hash)
{
    struct artifact_sync_item *item = artifact_sync_find(artifacts, hash);
    if (item != NULL) {
        return item;
    }
    item = mem_alloc(sizeof(*item));
    item->artifacts = artifacts;
    item->hash = *hash;
    item->used[ARTIFACT_PACKED] = item->used[ARTIFACT_UNPACKED] = item->used[ARTIFACT_LAYER] =
        loop_clock();
    list_init(&item->queued);
    list_init(&item->waiting);
    list_init(&item->holding);
    map_insert(&artifacts->by_hash, &item->by_hash, get_u64(hash->bytes));
    list_push_back(&artifacts->items, &item->link);
    return item;
}

static void free_item(struct artifact_sync_item *item)
{
    loop_call_cancel(&item->look);
    list_remove(&item->queued);
    list_remove(&item->link);
    map_remove(&item->artifacts->by_hash, &item->by_hash);
    mem_free(item);
}

static void free_items(struct artifact_sync *artifacts)
{
    LIST_FOREACH_SAFE (link, after, &artifacts->items) {
        free_item(CONTAINER_OF(link, struct artifact_sync_item, link));
    }
    map_done(&artifacts->by_hash);
}

bool artifact_sync_is_sound(const struct artifact_sync_item *item)
{
    return item->has[ARTIFACT_PACKED] &&
           loop_now(item->artifacts->controller.loop) < item->sound_until;
}

bool artifact_sync_is_awaited(const struct artifact_sync_item *item)
{
    return !list_empty(&item->waiting) || item->asker_count > 0;
}

static bool is_in_use(const struct artifact_sync_item *item)
{
    return item->runs_here || artifact_sync_is_awaited(item) || !list_empty(&item->holding);
}

bool artifact_sync_keeps(const struct raft_config *config, raft_node_id node)
{
    const struct raft_member *member = raft_config_find(config, node);
    uint32_t voters = 0;
    for (uint32_t i = 0; i < config->count; i++) {
        voters += raft_member_votes(&config->members[i]) ? 1 : 0;
    }
    return member != NULL && (raft_member_votes(member) || voters < VOTERS_ENOUGH);
}

/* ---- the next step --------------------------------------------------------------------------- */

static bool is_available(const struct artifact_sync_item *item, enum artifact_form form)
{
    return form == ARTIFACT_PACKED ? artifact_sync_is_sound(item) : item->has[form];
}

/* Returns a form that is requested but not available, or ARTIFACT_FORMS if there is none. */
static enum artifact_form find_missing_form(struct artifact_sync_item *item)
{
    LIST_FOREACH_ENTRY (struct artifact_sync_want, want, &item->waiting, link) {
        if (!is_available(item, want->form)) {
            return want->form;
        }
    }
    return ARTIFACT_FORMS;
}

/* Notifies each waiting request of the path of its form if available, and otherwise of `status`. */
static void tell_wants(struct artifact_sync_item *item, enum err news)
{
    const struct artifact_task task = {.store = &item->artifacts->shelf, .hash = item->hash};
    char path[ARTIFACT_STORE_PATH_MAX];
    struct list told;
    struct list *link = NULL;
    list_init(&told);
    while ((link = list_pop_front(&item->waiting)) != NULL) {
        list_push_back(&told, link);
    }
    while ((link = list_pop_front(&told)) != NULL) {
        struct artifact_sync_want *want = CONTAINER_OF(link, struct artifact_sync_want, link);
        /* An operator may have deleted the directory to free disk space. */
        item->has[want->form] = item->has[want->form] &&
                                access(artifact_store_path(&task, want->form, path), F_OK) == 0;
        const bool is_there = is_available(item, want->form);
        const bool waits = !is_there && (news == ERR_OK || news == ERR_INCOMPLETE);
        list_push_back(waits ? &item->waiting : &item->holding, link);
        if (is_there || news != ERR_OK) {
            want->told(want, is_there ? ERR_OK : news, is_there ? path : item->note.text);
        }
    }
}

static void tell_all(struct artifact_sync_item *item)
{
    const enum err news = item->news;
    item->news = ERR_OK;
    tell_wants(item, news);
    if (artifact_sync_is_sound(item)) {
        artifact_sync_answer(item, ARTIFACT_SYNC_KEPT, "");
    }
}

/* True if this form of the artifact has been unused for long enough to be removed. `is_short`
 * selects the rules for low disk space, which remove more and sooner. */
static bool is_needless(const struct artifact_sync_item *item, enum artifact_form form,
                        bool is_short)
{
    const struct artifact_sync *artifacts = item->artifacts;
    const clk_ns grace = artifacts->cfg.grace;
    const enum artifact_sync_need stays =
        form >= ARTIFACT_UNPACKED ? ARTIFACT_SYNC_LIVE : ARTIFACT_SYNC_PAST;
    const clk_ns used = item->used[form == ARTIFACT_PARTIAL ? ARTIFACT_PACKED : form];
    const clk_ns now = loop_now(artifacts->controller.loop);
    if (!item->has[form] || artifacts->is_stale || is_in_use(item)) {
        return false;
    }
    if (is_short) {
        const bool is_spare =
            item->need <= stays || (item->need == ARTIFACT_SYNC_PROVEN && !artifacts->is_keeper);
        return is_spare && now >= used + (GRACE_SHORT < grace ? GRACE_SHORT : grace);
    }
    return item->need < stays && now >= used + grace &&
           (form >= ARTIFACT_UNPACKED || now >= item->named + grace);
}

static void remove_needless(struct artifact_sync_item *item)
{
    struct artifact_sync_work *work = NULL;
    char name[ARTIFACT_NAME_MAX];
    for (enum artifact_form form = 0; form < ARTIFACT_FORMS; form++) {
        if (is_needless(item, form, item->gives_way) &&
            (work != NULL || (work = artifact_sync_work_new(item)) != NULL)) {
            work->removes[form] = true;
            work->form = form;
            item->has[form] = false;
        }
    }
    if (work != NULL && work->removes[ARTIFACT_PACKED]) {
        log_event(LOG_ARTIFACT_REMOVED, "artifact=%s why=%s",
                  artifact_format_name(&item->hash, name), item->gives_way ? "room" : "unused");
    }
    if (work != NULL) {
        artifact_sync_work_run(work, ARTIFACT_SYNC_REMOVE);
    }
}

static void take_step(struct loop_call *call)
{
    struct artifact_sync_item *item = CONTAINER_OF(call, struct artifact_sync_item, look);
    const struct artifact_sync *artifacts = item->artifacts;
    list_remove(&item->queued);
    tell_all(item);
    if (item->work != NULL) {
        return;
    }
    const enum artifact_form wanted = find_missing_form(item);
    const bool is_missed =
        artifacts->is_keeper && item->need != ARTIFACT_SYNC_UNNAMED && !item->has[ARTIFACT_PACKED];
    if ((wanted != ARTIFACT_FORMS || item->asker_count > 0 || is_missed) &&
        loop_now(artifacts->controller.loop) >= item->retry_at) {
        struct artifact_sync_work *work = artifact_sync_work_new(item);
        if (work != NULL && wanted != ARTIFACT_FORMS && artifact_sync_is_sound(item)) {
            work->form = wanted;
            artifact_sync_work_run(work, ARTIFACT_SYNC_UNPACK);
        } else if (work != NULL) {
            artifact_sync_work_run(work, ARTIFACT_SYNC_VERIFY);
        }
    } else {
        remove_needless(item);
    }
}

static void on_round(struct loop_timer *timer);

static void keep_rounds(struct artifact_sync *artifacts)
{
    struct loop *loop = artifacts->controller.loop;
    const clk_ns grace = artifacts->cfg.grace;
    if (!loop_timer_is_set(&artifacts->round)) {
        loop_timer_after(loop, &artifacts->round,
                         grace < ARTIFACT_SYNC_ROUND ? grace : ARTIFACT_SYNC_ROUND, on_round);
    }
}

void artifact_sync_look(struct artifact_sync_item *item)
{
    loop_defer(item->artifacts->controller.loop, &item->look, take_step);
    keep_rounds(item->artifacts);
}

void artifact_sync_want(struct artifact_sync *artifacts, struct bytes hash,
                        struct artifact_sync_want *want)
{
    struct artifact_hash copy;
    CHECK(hash.len == sizeof(copy));
    bytes_copy(&copy, hash);
    artifact_sync_want_form(artifacts, &copy, ARTIFACT_UNPACKED, want);
}

void artifact_sync_want_form(struct artifact_sync *artifacts, const struct artifact_hash *hash,
                             enum artifact_form form, struct artifact_sync_want *want)
{
    CHECK(want->item == NULL && form != ARTIFACT_PARTIAL);
    want->item = artifact_sync_item(artifacts, hash);
    want->form = form;
    want->item->retry_at = 0;
    list_push_back(&want->item->waiting, &want->link);
    artifact_sync_look(want->item);
}

const char *artifact_sync_path(const struct artifact_sync *artifacts,
                               const struct artifact_hash *hash, char dest[ARTIFACT_STORE_PATH_MAX])
{
    return artifact_store_path(&(struct artifact_task){.store = &artifacts->shelf, .hash = *hash},
                               ARTIFACT_PACKED, dest);
}

void artifact_sync_unwant(struct artifact_sync_want *want)
{
    if (want->item != NULL) {
        want->item->used[want->form] = loop_now(want->item->artifacts->controller.loop);
        want->item = NULL;
        list_remove(&want->link);
    }
}

/* ---- reading the fleet table ----------------------------------------------------------------- */

struct service_summary {
    struct artifact_sync *artifacts;
    struct table_txn *txn;
};

static enum err count_row(void *context, const struct fleet_row *row)
{
    const struct service_summary *service_summary = context;
    const bool is_instance = row->kind == FLEET_INSTANCE;
    struct fleet_row of = *row;
    enum err err = is_instance ? fleet_get(service_summary->txn, FLEET_RELEASE, row->name,
                                           row->instance.release, &of)
                               : ERR_OK;
    const bool runs_here =
        is_instance && row->instance.node == service_summary->artifacts->status.self;
    /* The row of a release that has not ended says as much as another node's instance. */
    if (err != ERR_OK || (is_instance && !runs_here && of.release.phase <= FLEET_STABLE)) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    const bool is_live = is_instance || of.release.phase <= FLEET_STABLE;
    const enum artifact_sync_need ended =
        of.release.phase == FLEET_RETIRED ? ARTIFACT_SYNC_PROVEN : ARTIFACT_SYNC_PAST;
    const enum artifact_sync_need need = is_live ? ARTIFACT_SYNC_LIVE : ended;
    struct artifact_hash hashes[ARTIFACT_SYNC_LIST_MAX];
    for (size_t i = artifact_sync_list(&of.release, hashes); i-- > 0;) {
        struct artifact_sync_item *item =
            artifact_sync_item(service_summary->artifacts, &hashes[i]);
        item->need = need > item->need ? need : item->need;
        item->runs_here |= runs_here;
    }
    return ERR_OK;
}

static void on_fleet_rows(struct node_reading *reading, enum err err,
                          const struct node_snapshot *snapshot)
{
    struct artifact_sync *artifacts = CONTAINER_OF(reading, struct artifact_sync, rows);
    const struct bytes all = {NULL, 0};
    if (err != ERR_OK) {
        return;
    }
    struct service_summary service_summary = {artifacts, snapshot->txn};
    LIST_FOREACH_ENTRY (struct artifact_sync_item, item, &artifacts->items, link) {
        item->need = ARTIFACT_SYNC_UNNAMED;
        item->runs_here = false;
    }
    /* A change notification can arrive just before a snapshot contains the change, so an older
     * snapshot leaves the state stale. */
    artifacts->is_stale =
        fleet_each(snapshot->txn, FLEET_RELEASE, all, count_row, &service_summary) != ERR_OK ||
        fleet_each(snapshot->txn, FLEET_INSTANCE, all, count_row, &service_summary) != ERR_OK ||
        snapshot->index < artifacts->told;
}

static void on_artifacts_upset(struct controller *controller, enum node_event event)
{
    struct artifact_sync *artifacts = CONTAINER_OF(controller, struct artifact_sync, controller);
    if (event == NODE_EVENT_LAGGED) {
        artifacts->is_stale = true;
        keep_rounds(artifacts);
    }
}

static void on_fleet_row_change(struct controller *controller, const struct apply_change *change)
{
    CONTAINER_OF(controller, struct artifact_sync, controller)->told = change->index;
    on_artifacts_upset(controller, NODE_EVENT_LAGGED);
}

/* ---- periodic pass --------------------------------------------------------------------------- */

static void note_progress(struct artifact_sync_item *item)
{
    const struct artifact_sync_work *work = item->work;
    if (item->news != ERR_OK || list_empty(&item->waiting)) {
        return;
    }
    if (work != NULL && work->step == ARTIFACT_SYNC_UNPACK) {
        item->news = err_note_set(&item->note, ERR_INCOMPLETE, "unpacking the release's files");
    } else if (work != NULL && work->size > 0) {
        item->news =
            err_note_set(&item->note, ERR_INCOMPLETE,
                         "downloading the release's files from node %u: %llu of %llu MiB",
                         artifact_sync_source(work), (unsigned long long)(work->offset / MIB),
                         (unsigned long long)(work->size / MIB));
    } else if (item->pause == 0) {
        item->news = err_note_set(&item->note, ERR_INCOMPLETE, "%s",
                                  work != NULL ? "looking for a node that has the release's files"
                                               : "waiting for other downloads to finish");
    }
}

static void note_use(struct artifact_sync_item *item)
{
    const struct artifact_sync *artifacts = item->artifacts;
    const clk_ns now = loop_now(artifacts->controller.loop);
    /* Without a leader the rows may be stale, so assume that a release still refers to the
     * artifact. */
    if (item->need != ARTIFACT_SYNC_UNNAMED || artifacts->status.meta.leader == 0) {
        item->named = now;
    }
    if (is_in_use(item)) {
        item->used[ARTIFACT_PACKED] = now;
        item->used[ARTIFACT_UNPACKED] = now;
        item->used[ARTIFACT_LAYER] = now;
    }
}

static bool is_nothing(const struct artifact_sync_item *item)
{
    return !item->has[ARTIFACT_PARTIAL] && !item->has[ARTIFACT_PACKED] &&
           !item->has[ARTIFACT_UNPACKED] && !item->has[ARTIFACT_LAYER] &&
           item->need == ARTIFACT_SYNC_UNNAMED && item->work == NULL && !is_in_use(item);
}

static void on_round(struct loop_timer *timer)
{
    static const struct node_call call = {.principal = {(const uint8_t *)"system:artifacts", 16}};
    struct artifact_sync *artifacts = CONTAINER_OF(timer, struct artifact_sync, round);
    const struct node_status *status = &artifacts->status;
    uint64_t spare = 0;
    node_status_get(artifacts->controller.edge, &artifacts->status);
    artifacts->is_keeper = artifact_sync_keeps(&status->meta.config, status->self);
    if (artifacts->is_stale &&
        (node_read(artifacts->controller.edge, &call, NODE_STALE, &artifacts->rows) != ERR_OK ||
         artifacts->is_stale)) {
        keep_rounds(artifacts);
    }
    LIST_FOREACH_ENTRY_SAFE (struct artifact_sync_item, item, &artifacts->items, link) {
        if (is_nothing(item)) {
            free_item(item);
            continue;
        }
        note_use(item);
        note_progress(item);
        item->gives_way = spare < status->room.budget.owes[BUDGET_RELEASES];
        /* The packed size also serves for the unpacked directory, which is at least as large. */
        spare += is_needless(item, ARTIFACT_PACKED, true) ? item->bytes : 0;
        spare += is_needless(item, ARTIFACT_UNPACKED, true) ? item->bytes : 0;
        spare += is_needless(item, ARTIFACT_LAYER, true) ? item->bytes : 0;
        artifact_sync_look(item);
    }
    atomic_store_explicit(&artifacts->spare_bytes, spare, memory_order_relaxed);
}

/* ---- startup and shutdown -------------------------------------------------------------------- */

static void open_artifacts(struct controller *controller)
{
    struct artifact_sync *artifacts = CONTAINER_OF(controller, struct artifact_sync, controller);
    controller_watch(controller, 0, TABLE_FLEET, bytes_of(&(uint8_t){FLEET_RELEASE}, 1),
                     on_fleet_row_change);
    controller_watch(controller, 0, TABLE_FLEET, bytes_of(&(uint8_t){FLEET_INSTANCE}, 1),
                     on_fleet_row_change);
    artifacts->rows.done = on_fleet_rows;
    artifact_sync_copy_open(artifacts);
    on_artifacts_upset(controller, NODE_EVENT_LAGGED);
}

static void close_artifacts(struct controller *controller)
{
    struct artifact_sync *artifacts = CONTAINER_OF(controller, struct artifact_sync, controller);
    artifact_sync_copy_close(artifacts);
    LIST_FOREACH_SAFE (link, after, &artifacts->works) {
        artifact_sync_work_free(CONTAINER_OF(link, struct artifact_sync_work, link));
    }
    loop_timer_cancel(controller->loop, &artifacts->round);
    free_items(artifacts);
    controller_end(controller);
}

static void on_shelf_found(void *self, const struct artifact_hash *hash, enum artifact_form form,
                           uint64_t bytes)
{
    struct artifact_sync_item *item = artifact_sync_item(self, hash);
    item->has[form] = true;
    item->bytes = form == ARTIFACT_PACKED ? bytes : item->bytes;
}

enum err artifact_sync_start(struct node *node, const struct artifact_sync_cfg *cfg,
                             struct artifact_sync **ret_artifacts, struct err_note *note)
{
    static const struct controller_kind kind = {open_artifacts, on_artifacts_upset,
                                                close_artifacts};
    struct artifact_sync *artifacts = mem_alloc(sizeof(*artifacts));
    artifacts->cfg = *cfg;
    artifacts->cfg.grace = cfg->grace > 0 ? cfg->grace : GRACE_DEFAULT;
    /* avoids the upload numbers that the previous process used */
    atomic_init(&artifacts->uploads, loop_wall_clock());
    map_init(&artifacts->by_hash, 0);
    list_init(&artifacts->items);
    list_init(&artifacts->queue);
    list_init(&artifacts->works);
    list_init(&artifacts->readings);
    enum err err = artifact_store_open(&artifacts->shelf, node_config(node)->data_dir,
                                       on_shelf_found, artifacts, note);
    if (err != ERR_OK) {
        free_items(artifacts);
        mem_free(artifacts);
        return err;
    }
    err = controller_start(&artifacts->controller, node, &kind);
    CHECK(err == ERR_OK); /* the controller thread's queue cannot be full while a node starts */
    *ret_artifacts = artifacts;
    return ERR_OK;
}

void artifact_sync_stop(struct artifact_sync *artifacts, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&artifacts->controller, on_stopped, self);
}
