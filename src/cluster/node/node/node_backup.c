/* Backups: the state of this node as a snapshot file, handed to an edge in pieces.
 *
 * The core thread keeps what is under way; workers do what blocks: finding a file
 * that is new enough, verifying every byte of it, reading a piece. When there is none a snapshot is
 * written first, as for a peer that lags; so a backup is the very state that a node would trust.
 *
 *   edge: start --> core: job "find" --none--> node_snapshot_write --> job "find" again
 *                              | found                                       |
 *   edge: piece <-- core: job "read" <---------------------------------------+
 *   edge: next  --> core: job "read" ... until a piece is empty; end, or cancel, closes the file
 *
 * Bounded: BACKUPS_MAX at once per node, one piece in memory for each. One that was not asked for
 * IDLE_NS (its edge had no room to say that the client has gone) makes way for another.
 *
 * The backup of a data group is asked for piece by piece, each with a start and an end. So one that
 * ends in the middle rests for a while, and the next piece goes on with its open files: a chain of
 * them is read from front to back. Behind the file come the messages of its streams, which are kept
 * for as long: such a backup cannot go on once its rest is over. */
#include "check/check.h"
#include "mem/mem.h"
#include "node/node_priv.h"

enum {
    BACKUPS_MAX = 8
};

#define IDLE_NS CLK_S(120)
#define REST_NS CLK_S(30)
/* A piece waits for a message that is being fetched; less long than another node for the piece. */
#define MEND_NS  (NODE_ASK_TIME * 3 / 4)
#define AGAIN_NS CLK_MS(50)

struct node_backup_job {
    struct job job;
    struct list link; /* in node->backups */
    struct node *node;
    uint64_t tag; /* 0: it rests */
    struct loop_timer rest;
    raft_group_id group;
    raft_index at_least;
    raft_index index;                 /* of the file; 0: not found yet */
    struct snapshot_source *source;   /* NULL: not found yet */
    struct payloads_export *messages; /* NULL: of group 1, or it has not looked yet */
    uint64_t offset;
    clk_ns asked;
    bool running;  /* a job is under way: it is freed by its end at the earliest */
    bool waits;    /* for a file that is being written */
    bool written;  /* one was written for it already */
    bool canceled; /* nobody wants it any more */
    enum err err;
    size_t piece_len;
    uint8_t piece[NODE_BACKUP_PIECE];
};

/* ---- background ------------------------------------------------------------------------------ */

/* The one that was begun, and so verified. */
static enum err find_same(struct node_backup_job *self, struct snapshot_info *ret_info)
{
    struct snapshot_info infos[SNAPSHOT_FILES_MAX];
    size_t count = 0;
    enum err err =
        snapshot_list(self->node->snapshots, self->group, NULL, SNAPSHOT_FILES_MAX, infos, &count);
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        if (infos[i].meta.index == self->index) {
            *ret_info = infos[i];
            return ERR_OK;
        }
    }
    return err == ERR_OK ? ERR_CONFLICT : err;
}

static enum err not_before_now(void *context, struct table_txn *txn)
{
    struct node_backup_job *self = context;
    raft_index applied = 0;
    enum err err = table_applied(txn, &applied);
    self->at_least = applied > self->at_least ? applied : self->at_least;
    return err;
}

/* Of an older file some may have gone already. */
static enum err keep_messages(struct node_backup_job *self)
{
    if (self->group == META_GROUP || self->messages != NULL) {
        return ERR_OK;
    }
    self->messages = self->node->cfg.payloads->export_new(self->node->payloads, self->group);
    return self->index != 0 ? ERR_OK
                            : store_look(self->node->store, self->group, not_before_now, self);
}

static enum err find(struct node_backup_job *self)
{
    struct snapshot_dir *dir = self->node->snapshots;
    struct snapshot_info info;
    enum err err = keep_messages(self);
    if (err != ERR_OK) {
        return err;
    }
    err =
        self->index != 0 ? find_same(self, &info) : snapshot_newest(dir, self->group, NULL, &info);
    if (err == ERR_OK && info.meta.index < self->at_least) {
        return ERR_NOT_FOUND;
    }
    bool any = false;
    err = err == ERR_OK ? snapshot_source_open(dir, info.name, &self->source) : err;
    if (err == ERR_OK && self->messages != NULL) {
        err = self->node->cfg.payloads->export_choose(self->messages, dir, info.name, &any);
        err = err == ERR_NOT_FOUND || (any && self->index != 0) ? ERR_CONFLICT : err;
    }
    self->index = err == ERR_OK ? info.meta.index : self->index;
    return err;
}

static void work(struct job *job)
{
    struct node_backup_job *self = CONTAINER_OF(job, struct node_backup_job, job);
    self->err = self->source == NULL ? find(self) : ERR_OK;
    if (self->err == ERR_OK && self->messages != NULL &&
        self->offset >= snapshot_source_size(self->source)) {
        self->err = self->node->cfg.payloads->export_read(self->messages, self->piece,
                                                          sizeof(self->piece), &self->piece_len);
    } else if (self->err == ERR_OK) {
        self->err = snapshot_source_read(self->source, self->offset, self->piece,
                                         sizeof(self->piece), &self->piece_len);
    }
}

/* ---- core ------------------------------------------------------------------------------------ */

static void backup_free(struct node_backup_job *self)
{
    list_remove(&self->link);
    loop_timer_cancel(self->node->core.loop, &self->rest);
    snapshot_source_close(self->source);
    self->node->cfg.payloads->export_free(self->messages);
    mem_free(self);
}

static void fail(struct node_backup_job *self, enum err err)
{
    node_core_backup_piece(self->node, self->tag, err, 0, 0, (struct bytes){NULL, 0});
    backup_free(self);
}

static void done(struct job *job);

static void run(struct node_backup_job *self)
{
    self->job.work = work;
    self->job.done = done;
    self->job.rank = self->source == NULL ? JOB_COPY : JOB_SHORT;
    self->job.name = self->source == NULL ? "backup" : NULL;
    enum err err = jobs_run(self->node->jobs, &self->job);
    if (err != ERR_OK) {
        fail(self, err);
        return;
    }
    self->running = true;
}

/* No file is new enough: one is written, or is being written and may do. */
static void wait_for_file(struct node_backup_job *self)
{
    struct node *node = self->node;
    if (self->written) {
        fail(self, ERR_IO);
        return;
    }
    if (!node_snapshot_write(node, self->group)) {
        fail(self, ERR_FULL); /* the last attempt failed a moment ago */
        return;
    }
    self->waits = true;
}

static void on_mend_pause(struct loop_timer *timer)
{
    struct node_backup_job *self = CONTAINER_OF(timer, struct node_backup_job, rest);
    if (self->canceled || self->node->core.stopping) {
        backup_free(self);
    } else {
        run(self);
    }
}

static void done(struct job *job)
{
    struct node_backup_job *self = CONTAINER_OF(job, struct node_backup_job, job);
    struct node *node = self->node;
    self->running = false;
    if (self->canceled || node->core.stopping) {
        backup_free(self);
    } else if (self->err == ERR_NOT_FOUND && self->source == NULL) {
        wait_for_file(self);
    } else if (self->err == ERR_INCOMPLETE && loop_now(node->core.loop) - self->asked < MEND_NS) {
        self->running = true;
        loop_timer_set(node->core.loop, &self->rest, loop_now(node->core.loop) + AGAIN_NS,
                       on_mend_pause);
    } else if (self->err != ERR_OK) {
        fail(self, self->err);
    } else {
        self->offset += self->piece_len;
        node_core_backup_piece(node, self->tag, ERR_OK, self->index,
                               snapshot_source_size(self->source),
                               bytes_of(self->piece, self->piece_len));
    }
}

void node_backups_written(struct node *node, raft_group_id group, bool ok, raft_index index)
{
    struct list *link = node->backups.next;
    while (link != &node->backups) {
        struct node_backup_job *self = CONTAINER_OF(link, struct node_backup_job, link);
        link = link->next;
        if (!self->waits || self->group != group) {
            continue;
        }
        self->waits = false;
        if (!ok) {
            fail(self, ERR_IO);
            continue;
        }
        /* The write that was under way when this one came may be too old for it. */
        self->written = index >= self->at_least;
        run(self);
    }
}

static struct node_backup_job *find_tag(struct node *node, uint64_t tag)
{
    for (struct list *link = node->backups.next; link != &node->backups; link = link->next) {
        struct node_backup_job *self = CONTAINER_OF(link, struct node_backup_job, link);
        if (self->tag == tag) {
            return self;
        }
    }
    return NULL;
}

static bool make_room(struct node *node, clk_ns now)
{
    size_t count = 0;
    struct node_backup_job *idle = NULL;
    for (struct list *link = node->backups.next; link != &node->backups; link = link->next) {
        struct node_backup_job *self = CONTAINER_OF(link, struct node_backup_job, link);
        count++;
        bool is_idle = !self->running && !self->waits && now - self->asked > IDLE_NS;
        if ((is_idle || self->tag == 0) && (idle == NULL || self->asked < idle->asked)) {
            idle = self;
        }
    }
    if (count < BACKUPS_MAX) {
        return true;
    }
    if (idle != NULL && idle->tag == 0) {
        backup_free(idle);
    } else if (idle != NULL) {
        fail(idle, ERR_TIMEOUT);
    }
    return idle != NULL;
}

/* The one that rests where this piece begins, or is about to; NULL: none does. */
static struct node_backup_job *find_resting(struct node *node, raft_group_id group,
                                            raft_index index, uint64_t offset)
{
    LIST_FOREACH (link, &node->backups) {
        struct node_backup_job *self = CONTAINER_OF(link, struct node_backup_job, link);
        bool rests = self->tag == 0 || (group != META_GROUP && !self->running && !self->waits);
        if (rests && self->group == group && self->index == index && self->offset == offset) {
            return self;
        }
    }
    return NULL;
}

void node_backup_begin(struct node *node, const struct core_msg *msg)
{
    uint64_t tag = msg->tag;
    clk_ns now = loop_now(node->core.loop);
    raft_index index = get_u64(msg->bytes);
    uint64_t offset = get_u64(msg->bytes + sizeof(uint64_t));
    struct node_backup_job *self = find_resting(node, msg->group, index, offset);
    if (node->core.stopping || (self == NULL && !make_room(node, now))) {
        node_core_backup_piece(node, tag, node->core.stopping ? ERR_STOPPING : ERR_FULL, 0, 0,
                               (struct bytes){NULL, 0});
        return;
    }
    if (self == NULL) {
        self = mem_alloc(sizeof(*self));
        list_push_back(&node->backups, &self->link);
    }
    loop_timer_cancel(node->core.loop, &self->rest);
    self->node = node;
    self->tag = tag;
    self->group = msg->group;
    self->at_least = msg->index;
    self->index = index;
    self->offset = offset;
    self->asked = now;
    run(self);
}

void node_backup_more(struct node *node, uint64_t tag)
{
    struct node_backup_job *self = find_tag(node, tag);
    if (node->core.stopping) {
        return;
    }
    if (self == NULL) {
        node_core_backup_piece(node, tag, ERR_TIMEOUT, 0, 0, (struct bytes){NULL, 0});
        return;
    }
    CHECK(!self->running && !self->waits);
    self->asked = loop_now(node->core.loop);
    run(self);
}

static void on_rested(struct loop_timer *timer)
{
    backup_free(CONTAINER_OF(timer, struct node_backup_job, rest));
}

void node_backup_end(struct node *node, uint64_t tag)
{
    struct node_backup_job *self = find_tag(node, tag);
    if (self != NULL && self->running) {
        self->canceled = true;
    } else if (self != NULL && self->piece_len > 0 && !node->core.stopping) {
        self->tag = 0;
        loop_timer_set(node->core.loop, &self->rest, loop_now(node->core.loop) + REST_NS,
                       on_rested);
    } else if (self != NULL) {
        backup_free(self);
    }
}

void node_backups_free(struct node *node)
{
    while (!list_empty(&node->backups)) {
        backup_free(CONTAINER_OF(node->backups.next, struct node_backup_job, link));
    }
}

/* ---- edge ------------------------------------------------------------------------------------ */

static enum err tell_core(struct node_edge *edge, enum core_msg_kind kind, uint64_t tag)
{
    struct core_msg *msg = node_core_msg_new(kind, 0);
    msg->tag = tag;
    enum err err = node_edge_to_core(edge, msg);
    if (err != ERR_OK) {
        mem_free(msg);
    }
    return err;
}

enum err node_backup_start(struct node_edge *edge, uint64_t at_least, struct node_backup *backup)
{
    struct core_msg *msg = node_core_msg_new(CORE_BACKUP, 2 * sizeof(uint64_t));
    msg->tag = request_table_add(&edge->backups, &backup->request, REQUEST_PEER_LOCAL);
    msg->group = backup->group != 0 ? backup->group : META_GROUP;
    msg->index = at_least;
    put_u64(msg->bytes, backup->index);
    put_u64(msg->bytes + sizeof(uint64_t), backup->offset);
    enum err err = node_edge_to_core(edge, msg);
    if (err != ERR_OK) {
        request_table_remove(&edge->backups, &backup->request);
        mem_free(msg);
    }
    return err;
}

enum err node_backup_next(struct node_edge *edge, struct node_backup *backup)
{
    return tell_core(edge, CORE_BACKUP_NEXT, backup->request.id);
}

void node_backup_cancel(struct node_edge *edge, struct node_backup *backup)
{
    request_table_remove(&edge->backups, &backup->request);
    /* Full: the core finds out by itself (IDLE_NS). */
    if (tell_core(edge, CORE_BACKUP_END, backup->request.id) != ERR_OK) {
        return;
    }
}

void node_backup_piece(struct node_edge *edge, const struct edge_msg *msg)
{
    struct pending_request *request =
        request_table_find(&edge->backups, REQUEST_PEER_LOCAL, msg->tag);
    if (request != NULL) {
        struct node_backup *backup = CONTAINER_OF(request, struct node_backup, request);
        backup->index = msg->index;
        backup->size = msg->size;
        backup->piece(backup, msg->err, bytes_of(msg->body, msg->body_len));
    }
}
