/* Snapshot files of this node: written in the background, sent to peers that lag, installed by
 * apply.
 *
 * One file is written at a time; groups wait for their turn. Whoever wants a file asks the engine,
 * which closes no group before that is done: so nothing is left of one that is removed. The read
 * snapshot is taken on the core thread (that is cheap), so that the log position that goes with it
 * is known at once; writing it is a background job. */
#include "check/check.h"
#include "log/log.h"
#include "mem/mem.h"
#include "node/node_priv.h"

struct node_snapshot_job {
    struct job job;
    struct node *node;
    raft_group_id group;
    struct store_reader *reader;
    struct table_txn view;
    struct raft_snapshot_meta meta;
    snapshot_write_fn *write;
    struct snapshot_info info;
    raft_index floor; /* older files are needed no more */
    bool is_wrong;    /* the node has found the state in this file wrong; core thread only */
    struct err_note note;
    enum err err;
};

/* A group whose state is to be written to a file. */
struct snapshot_want {
    struct list link;
    raft_group_id group;
    bool failed; /* a moment ago */
};

/* A peer that lags behind a group's log. */
struct snapshot_ask {
    struct list link;
    raft_group_id group;
    raft_node_id to;
    raft_index at_least;
    bool waits; /* for a file that is being written */
};

struct sync_job {
    struct job job;
    struct node *node;
    raft_group_id group;
    uint64_t ticket;
    struct err_note note;
    enum err err;
};

struct drop_job {
    struct job job;
    struct list link; /* in node->snapshot_drops */
    struct node *node;
    raft_group_id group;
    enum err err;
};

enum {
    CHANGES_LEVEL = 2, /* whose programs read files of changes */
    /* Of the segments that snapshots free: a new one is written twice, first with zeroes. */
    SPARES = WAL_CARRY_ABOVE_DEFAULT,
    SPARES_WHEN_SHORT = 2
};

#define RETRY_AFTER CLK_S(1)

/* ---- writing --------------------------------------------------------------------------------- */

static void write_next(struct node *node);

/* Those who wait for a file of the group: there is one, or none could be written. */
static void tell_waiting(struct node *node, raft_group_id group, bool ok, raft_index index)
{
    LIST_FOREACH_SAFE (link, after, &node->snapshot_asks) {
        struct snapshot_ask *ask = CONTAINER_OF(link, struct snapshot_ask, link);
        if (ask->waits && ask->group == group) {
            node_snapshot_send(node, group, ask->to, ask->at_least);
        }
    }
    node_backups_written(node, group, ok, index);
}

static void on_retry(struct loop_timer *timer)
{
    struct node *node = CONTAINER_OF(timer, struct node, snapshot_retry);
    struct list over; /* who is told may want the next file at once */
    list_init(&over);
    LIST_FOREACH_SAFE (link, after, &node->snapshot_wants) {
        if (CONTAINER_OF(link, struct snapshot_want, link)->failed) {
            list_remove(link);
            list_push_back(&over, link);
        }
    }
    struct list *link = NULL;
    while ((link = list_pop_front(&over)) != NULL) {
        struct snapshot_want *want = CONTAINER_OF(link, struct snapshot_want, link);
        if (!node->core.stopping) {
            engine_snapshot_written(node->engine, loop_now(node->core.loop), want->group, NULL);
            tell_waiting(node, want->group, false, 0);
        }
        mem_free(want);
    }
    write_next(node);
}

/* The engine and those who wait are told later, because they ask again at once: a full disk must
 * not keep the node busy. */
static void failed(struct node *node, raft_group_id group)
{
    struct loop *loop = node->core.loop;
    struct snapshot_want *want = mem_alloc(sizeof(*want));
    want->group = group;
    want->failed = true;
    list_push_back(&node->snapshot_wants, &want->link);
    if (!node->core.stopping && !loop_timer_is_set(&node->snapshot_retry)) {
        loop_timer_set(loop, &node->snapshot_retry, loop_now(loop) + RETRY_AFTER, on_retry);
    }
}

static void work(struct job *job)
{
    struct node_snapshot_job *self = CONTAINER_OF(job, struct node_snapshot_job, job);
    struct snapshot_dir *dir = self->node->snapshots;
    /* A start may use the file as soon as it has its name. */
    self->err =
        self->group == META_GROUP
            ? ERR_OK
            : self->node->cfg.payloads->sync(self->node->payloads, self->group, &self->note);
    if (self->err == ERR_OK) {
        self->err =
            self->write(dir, &self->view, &self->meta, &job->progress, &self->info, &self->note);
    }
    if (self->err == ERR_OK &&
        snapshot_prune(dir, self->group, SNAPSHOT_KEEP, self->floor) != ERR_OK) {
        return; /* old files stay until the next time */
    }
}

static void say_written(const struct node_snapshot_job *self)
{
    if (self->err == ERR_OK) {
        log_event(LOG_SNAPSHOT_WRITTEN, "group=%u index=%llu rows=%llu bytes=%llu since=%llu",
                  self->group, (unsigned long long)self->info.meta.index,
                  (unsigned long long)self->info.rows, (unsigned long long)self->info.file_bytes,
                  (unsigned long long)self->info.base);
    } else if (self->err != ERR_CANCELED) {
        log_event(LOG_SNAPSHOT_FAILED, "group=%u error=%s detail=%s", self->group,
                  err_name(self->err), self->note.text);
    }
}

/* The node has found its state wrong while the file was being written, so node_snapshot_rebuild
 * could not remove it. The next start would load that state again. */
static void remove_late_file(const struct node_snapshot_job *self)
{
    if (self->err == ERR_OK && self->is_wrong &&
        snapshot_remove(self->node->snapshots, self->info.name) != ERR_OK) {
        log_event(LOG_SNAPSHOT_FAILED, "detail=%s cannot be removed", self->info.name);
    }
}

static void done(struct job *job)
{
    struct node_snapshot_job *self = CONTAINER_OF(job, struct node_snapshot_job, job);
    struct node *node = self->node;
    store_read_end(self->reader);
    store_reader_free(self->reader);
    bool ok = self->err == ERR_OK;
    say_written(self);
    node->snapshot_job = NULL;
    if (self->err == ERR_CORRUPT) {
        /* No file of such a state was ever written: those that are here are sound. */
        node_snapshot_rebuild(node, &(struct node_rebuild){.group = self->group,
                                                           .sound = UINT64_MAX,
                                                           .text = self->note.text});
    }
    if (self->err == ERR_POISONED) {
        node_core_fatal(node, self->err, self->note.text);
    }
    if (node->fatal == ERR_DIVERGED) {
        remove_late_file(self);
    } else if (!node->core.stopping) {
        if (ok) {
            engine_snapshot_size(node->engine, self->group, self->info.size_bytes);
            engine_snapshot_written(node->engine, loop_now(node->core.loop), self->group,
                                    &self->meta);
            node_scrub_written(node, &self->info);
            tell_waiting(node, self->group, true, self->meta.index);
        } else {
            failed(node, self->group);
        }
        write_next(node);
    }
    mem_free(self);
}

/* Takes the read snapshot and the log position that belongs to it. */
static enum err begin(struct node_snapshot_job *self)
{
    struct node *node = self->node;
    enum err err = store_reader_new(node->store, &self->reader);
    if (err != ERR_OK) {
        return err;
    }
    err = store_read_begin(self->reader);
    if (err == ERR_OK) {
        uint64_t applied = 0;
        store_read_tables(self->reader, self->group, &self->view);
        err = table_applied(&self->view, &applied);
        if (err == ERR_OK) {
            err = engine_snapshot_meta(node->engine, self->group, applied, &self->meta);
        }
        if (err == ERR_OK) {
            err = jobs_run(node->jobs, &self->job);
        }
        if (err != ERR_OK) {
            store_read_end(self->reader);
        }
    }
    if (err != ERR_OK) {
        store_reader_free(self->reader);
    }
    return err;
}

static bool is_disk_short(struct node *node)
{
    (void)pthread_mutex_lock(&node->status_lock);
    bool is_short = node->disk_room.seen.disk_is_short;
    (void)pthread_mutex_unlock(&node->status_lock);
    return is_short;
}

/* The directory's level counts, not the cluster's: it keeps older programs from starting here. */
static snapshot_write_fn *writer_for(const struct node *node, raft_group_id group)
{
    bool may_rest = node->identity.format >= CHANGES_LEVEL && !node_scrub_distrusts(node, group);
    return may_rest ? snapshot_write_changes : snapshot_write;
}

static void write_next(struct node *node)
{
    while (node->snapshot_job == NULL && !node->core.stopping && node->fatal != ERR_DIVERGED &&
           !loop_timer_is_set(&node->snapshot_retry) && !list_empty(&node->snapshot_wants)) {
        struct list *link = list_pop_front(&node->snapshot_wants);
        struct snapshot_want *want = CONTAINER_OF(link, struct snapshot_want, link);
        struct node_snapshot_job *self = mem_alloc(sizeof(*self));
        self->node = node;
        self->group = want->group;
        self->floor = engine_snapshot_floor(node->engine, want->group);
        self->write = writer_for(node, want->group);
        bool is_short = is_disk_short(node);
        snapshot_dir_set_short(node->snapshots, is_short);
        engine_set_disk_low(node->engine, is_short);
        wal_set_spares(node->wal, is_short ? SPARES_WHEN_SHORT : SPARES);
        self->job =
            (struct job){.work = work, .done = done, .rank = JOB_SNAPSHOT, .name = "snapshot"};
        mem_free(want);
        if (begin(self) == ERR_OK) {
            node->snapshot_job = self;
        } else {
            failed(node, self->group);
            mem_free(self);
        }
    }
}

void node_snapshot_begin(struct node *node, raft_group_id group)
{
    struct snapshot_want *want = mem_alloc(sizeof(*want));
    want->group = group;
    list_push_back(&node->snapshot_wants, &want->link);
    write_next(node);
}

bool node_snapshot_write(struct node *node, raft_group_id group)
{
    return engine_snapshot_write(node->engine, group) && !loop_timer_is_set(&node->snapshot_retry);
}

/* ---- sending --------------------------------------------------------------------------------- */

static struct snapshot_ask *find_ask(struct node *node, raft_group_id group, raft_node_id to)
{
    LIST_FOREACH (link, &node->snapshot_asks) {
        struct snapshot_ask *ask = CONTAINER_OF(link, struct snapshot_ask, link);
        if (ask->group == group && ask->to == to) {
            return ask;
        }
    }
    return NULL;
}

static void end_ask(struct node *node, struct snapshot_ask *ask, bool ok)
{
    engine_snapshot_sent(node->engine, loop_now(node->core.loop), ask->group, ask->to, ok);
    list_remove(&ask->link);
    mem_free(ask);
}

void node_snapshot_send(struct node *node, raft_group_id group, raft_node_id to,
                        raft_index at_least)
{
    CHECK(to > 0 && to <= NODE_ID_MAX);
    struct snapshot_ask *ask = find_ask(node, group, to);
    if (ask == NULL) {
        ask = mem_alloc(sizeof(*ask));
        ask->group = group;
        ask->to = to;
        list_push_back(&node->snapshot_asks, &ask->link);
    }
    ask->at_least = at_least;
    ask->waits = false;
    enum err err = transfer_send(node->transfer, group, to, at_least);
    if (err != ERR_OK && err != ERR_EXISTS) {
        end_ask(node, ask, false);
    }
}

void node_snapshot_sent(struct node *node, raft_group_id group, raft_node_id to, enum err err)
{
    struct snapshot_ask *ask = find_ask(node, group, to);
    if (node->core.stopping || ask == NULL) {
        return;
    }
    if (err == ERR_NOT_FOUND) {
        /* No file is new enough yet: write one, then try again. */
        ask->waits = node_snapshot_write(node, group);
        if (ask->waits) {
            return;
        }
    }
    end_ask(node, ask, err == ERR_OK);
}

/* ---- receiving ------------------------------------------------------------------------------- */

static void sync_messages(struct job *job)
{
    struct sync_job *self = CONTAINER_OF(job, struct sync_job, job);
    self->err = self->node->cfg.payloads->sync(self->node->payloads, self->group, &self->note);
}

/* The group goes on all the same: the messages stay in memory until they can be written. */
static void say_unsynced(raft_group_id group, enum err err, const char *detail)
{
    log_event(LOG_MESSAGES_UNSYNCED, "group=%u error=%s detail=%s", group, err_name(err), detail);
}

static void on_messages_synced(struct job *job)
{
    struct sync_job *self = CONTAINER_OF(job, struct sync_job, job);
    struct node *node = self->node;
    if (self->err == ERR_POISONED) {
        node_core_fatal(node, self->err, self->note.text);
    } else if (!node->core.stopping) {
        if (self->err != ERR_OK) {
            say_unsynced(self->group, self->err, self->note.text);
        }
        engine_messages_synced(node->engine, loop_now(node->core.loop), self->group, self->ticket);
    }
    mem_free(self);
}

bool node_snapshot_sync(struct node *node, raft_group_id group, uint64_t ticket)
{
    struct sync_job *self = mem_alloc(sizeof(*self));
    self->node = node;
    self->group = group;
    self->ticket = ticket;
    self->job =
        (struct job){.work = sync_messages, .done = on_messages_synced, .rank = JOB_MESSAGES};
    enum err err = jobs_run(node->jobs, &self->job);
    if (err != ERR_OK) {
        say_unsynced(group, err, "no worker thread is free");
        mem_free(self);
    }
    return err == ERR_OK;
}

/* ---- the end --------------------------------------------------------------------------------- */

static void drop(struct job *job)
{
    struct drop_job *self = CONTAINER_OF(job, struct drop_job, job);
    self->err = snapshot_drop_group(self->node->snapshots, self->group);
}

static void dropped(struct job *job)
{
    struct drop_job *self = CONTAINER_OF(job, struct drop_job, job);
    if (self->err != ERR_OK) { /* the next start finds and removes them */
        log_event(LOG_SNAPSHOT_FAILED, "group=%u error=%s detail=old files cannot be removed",
                  self->group, err_name(self->err));
    } else if (!self->node->core.stopping) {
        node_scrub_dropped(self->node, self->group);
    }
    list_remove(&self->link);
    mem_free(self);
}

bool node_snapshot_is_dropping(struct node *node, raft_group_id group)
{
    LIST_FOREACH (link, &node->snapshot_drops) {
        if (CONTAINER_OF(link, struct drop_job, link)->group == group) {
            return true;
        }
    }
    return false;
}

void node_snapshot_drop(struct node *node, raft_group_id group)
{
    LIST_FOREACH_SAFE (link, after, &node->snapshot_asks) {
        struct snapshot_ask *ask = CONTAINER_OF(link, struct snapshot_ask, link);
        if (ask->group == group) {
            list_remove(&ask->link);
            mem_free(ask);
        }
    }
    struct drop_job *self = mem_alloc(sizeof(*self));
    self->node = node;
    self->group = group;
    self->job.work = drop;
    self->job.done = dropped;
    list_push_back(&node->snapshot_drops, &self->link);
    if (jobs_run(node->jobs, &self->job) != ERR_OK) {
        list_remove(&self->link);
        mem_free(self); /* likewise */
    }
}

void node_snapshot_done(struct node *node)
{
    struct list *link = NULL;
    while ((link = list_pop_front(&node->snapshot_wants)) != NULL) {
        mem_free(CONTAINER_OF(link, struct snapshot_want, link));
    }
    while ((link = list_pop_front(&node->snapshot_asks)) != NULL) {
        mem_free(CONTAINER_OF(link, struct snapshot_ask, link));
    }
}

/* ---- loading --------------------------------------------------------------------------------- */

/* Returns whether a rebuild discards the file that this node has written at `index`. `floor` is the
 * index of the file that the log's mark names, and `root` that of the first file that it builds
 * on. */
static bool is_discarded(const struct node_rebuild *what, raft_index index, raft_index root,
                         raft_index floor)
{
    /* The mark's own files stay for the case that the log turns out to be damaged, too, and
     * does not reach to the received one: if they are wrong, the next marks say so again.
     * Not those of a data group: a start would prefer them. */
    const bool is_spare = what->group == META_GROUP && index >= root && index <= floor;
    return index > what->sound && !is_spare;
}

void node_snapshot_rebuild(struct node *node, const struct node_rebuild *what)
{
    struct snapshot_info *infos = mem_alloc_array(SNAPSHOT_FILES_MAX, sizeof(*infos));
    size_t count = 0;
    if (snapshot_list(node->snapshots, what->group, NULL, SNAPSHOT_FILES_MAX, infos, &count) !=
        ERR_OK) {
        count = 0; /* then the next mark shows that they are still there */
    }
    raft_index floor = engine_snapshot_floor(node->engine, what->group);
    raft_index root = floor;
    for (size_t i = 0; i < count; i++) {
        raft_index index = infos[i].meta.index;
        root = index == floor ? infos[i].root : root;
        if (index != what->received && is_discarded(what, index, root, floor) &&
            snapshot_remove(node->snapshots, infos[i].name) != ERR_OK) {
            log_event(LOG_SNAPSHOT_FAILED, "detail=%s cannot be removed", infos[i].name);
        }
    }
    mem_free(infos);
    /* At the index of the received file, a file that is being written replaces that one. */
    struct node_snapshot_job *running = node->snapshot_job;
    if (running != NULL && running->group == what->group &&
        is_discarded(what, running->meta.index, root, floor)) {
        running->is_wrong = true;
    }
    node_core_fatal(node, ERR_DIVERGED, what->text);
}

enum err node_snapshot_load(struct node *node, const struct node_state_file *file,
                            raft_index *ret_index, struct err_note *note)
{
    struct snapshot_info *infos = mem_alloc_array(SNAPSHOT_FILES_MAX, sizeof(*infos));
    size_t count = 0;
    enum err err =
        snapshot_list(node->snapshots, file->group, NULL, SNAPSHOT_FILES_MAX, infos, &count);
    if (err == ERR_OK) {
        err = err_note_set(note, ERR_NOT_FOUND, "no readable snapshot file matches the log");
    }
    for (size_t i = 0; i < count && err != ERR_OK; i++) {
        struct snapshot_info info;
        if (!file->fits(&infos[i].meta, file->context)) {
            continue;
        }
        err = snapshot_load(node->snapshots, infos[i].name, node->store, &info, note);
        if (err == ERR_OK) {
            *ret_index = info.meta.index;
        }
    }
    mem_free(infos);
    return err;
}
