/* The scrubber of the snapshot files and of the state, and the picture of what all scrubbers do.
 *
 * The log is read by io/wal, asynchronously on the core thread's loop; files are verified here, in
 * parts, by jobs that let all others go first. Each of the two has half of the configured rate. A
 * part is small, so that no other job waits for long.
 *
 *   LIST --some names--> FILE, part by part, file by file --> LIST ... --none are left-->
 *   STATE, part by part, group by group --> pause --> LIST
 *
 * The rows of a group are compared with the digest that is kept of them, in one read snapshot: a
 * row that was changed by other hands than apply's (a bad block, a bad bit in memory) shows. Such a
 * state is not mended but built anew (node_snapshot_rebuild).
 *
 * A damaged file is worth nothing, but the log behind the last mark may need one like it after a
 * crash: a whole new one is written at once, of what is applied. When it is durable the damaged one
 * is removed, with those that rest on it (it may have the very same name: then it is replaced). The
 * state of a running node does not come from files, so no peer is needed for that. */
#include "check/check.h"
#include "log/log.h"
#include "mem/mem.h"
#include "node/node_priv.h"

#include <string.h>

enum {
    FILES_MAX = 8,
    PART_BYTES = 1024 * 1024
};

#define PAUSE_MIN CLK_MS(10)

enum phase {
    PHASE_LIST,
    PHASE_FILE,
    PHASE_STATE
};

struct node_scrub {
    struct node *node;
    struct job job;
    struct loop_timer timer;
    clk_ns started_at;                        /* the job under way */
    char names[FILES_MAX][SNAPSHOT_NAME_MAX]; /* ascending */
    size_t count;
    size_t at;
    char after[SNAPSHOT_NAME_MAX]; /* the next ones come after this; "": the first */
    enum phase phase;              /* what the job is to do */
    struct store_reader *reader;   /* of STATE; NULL: none */
    raft_group_id group;           /* whose rows; 0: none yet */
    struct table_txn view;
    struct table_check table;
    struct snapshot_check *check;   /* of names[at]; NULL: to be opened */
    char remove[SNAPSHOT_NAME_MAX]; /* and this file is to go; "": none */
    /* What the job did. */
    bool removed;
    uint64_t read;
    bool whole; /* the file is done */
    enum err err;
    struct err_note note;
    /* Files that were found damaged and are still there; `covered`: a newer one is durable. */
    char bad[FILES_MAX][SNAPSHOT_NAME_MAX];
    bool covered[FILES_MAX];
    size_t bad_count;
    struct node_scrub_status files;

    struct metric_counter bytes;
    struct metric_counter passes;
    struct metric_counter damages;
    struct metric_gauge damaged_now;
    struct metric_gauge last_pass_s;
    struct metric_entry entries[5];
};

static void name_set(char dest[SNAPSHOT_NAME_MAX], const char *name)
{
    enum err err = bytes_to_cstr(bytes_of_str(name), dest, SNAPSHOT_NAME_MAX);
    CHECK(err == ERR_OK); /* it is a file's */
}

/* ---- on a worker ----------------------------------------------------------------------------- */

/* Keeps the first ones after `after`, in order. */
static void on_name(void *context, const char *name)
{
    struct node_scrub *self = context;
    if (snapshot_name_kind(name, NULL) != SNAPSHOT_NAME_FILE || strcmp(name, self->after) <= 0) {
        return;
    }
    size_t at = self->count;
    while (at > 0 && strcmp(name, self->names[at - 1]) < 0) {
        at--;
    }
    if (at == FILES_MAX) {
        return;
    }
    self->count += self->count < FILES_MAX ? 1 : 0;
    memmove(self->names[at + 1], self->names[at], (self->count - at - 1) * sizeof(self->names[0]));
    name_set(self->names[at], name);
}

static void check_some(struct node_scrub *self)
{
    struct snapshot_dir *dir = self->node->snapshots;
    if (self->check == NULL) {
        self->err = snapshot_check_open(dir, self->names[self->at], &self->check, &self->note);
    }
    if (self->err == ERR_OK) {
        self->err = snapshot_check_some(self->check, PART_BYTES, NULL, &self->read, &self->whole,
                                        &self->note);
    }
    if (self->err != ERR_OK || self->whole) {
        snapshot_check_close(self->check);
        self->check = NULL;
    }
}

static void work(struct job *job)
{
    struct node_scrub *self = CONTAINER_OF(job, struct node_scrub, job);
    if (self->remove[0] != '\0') {
        self->removed = snapshot_remove(self->node->snapshots, self->remove) == ERR_OK;
    }
    switch (self->phase) {
    case PHASE_LIST:
        self->count = 0;
        self->at = 0;
        self->err = snapshot_each_name(self->node->snapshots, on_name, self);
        break;
    case PHASE_FILE:
        check_some(self);
        break;
    case PHASE_STATE:
        self->err =
            table_check_some(&self->view, &self->table, PART_BYTES, &self->read, &self->whole);
        break;
    }
}

/* ---- on the core thread ---------------------------------------------------------------------- */

/* Its place among the bad ones; bad_count: it is none. */
static size_t bad_at(const struct node_scrub *self, const char *name)
{
    size_t at = 0;
    while (at < self->bad_count && strcmp(self->bad[at], name) != 0) {
        at++;
    }
    return at;
}

/* A bad one that a newer file covers, or none of these; bad_count: there is none. */
static size_t bad_with(const struct node_scrub *self, bool covered)
{
    size_t at = 0;
    while (at < self->bad_count && self->covered[at] != covered) {
        at++;
    }
    return at;
}

static void forget_bad(struct node_scrub *self, size_t at)
{
    log_event(LOG_DAMAGE_MENDED, "detail=%s was replaced by a new file", self->bad[at]);
    self->bad_count--;
    memmove(self->bad[at], self->bad[at + 1], (self->bad_count - at) * sizeof(self->bad[0]));
    memmove(&self->covered[at], &self->covered[at + 1], (self->bad_count - at) * sizeof(bool));
}

static void on_damaged(struct node_scrub *self, const char *name)
{
    if (self->bad_count == FILES_MAX || bad_at(self, name) < self->bad_count) {
        return;
    }
    log_event(LOG_SNAPSHOT_DAMAGED, "detail=%s", self->note.text);
    name_set(self->bad[self->bad_count], name);
    self->covered[self->bad_count++] = false;
    self->files.damages++;
}

static raft_group_id group_of(const char *name)
{
    raft_group_id group = 0;
    CHECK(snapshot_name_kind(name, &group) == SNAPSHOT_NAME_FILE);
    return group;
}

void node_scrub_written(struct node *node, const struct snapshot_info *info)
{
    struct node_scrub *self = node->scrub;
    /* Names of a group have the order of what they stand for. */
    for (size_t i = self != NULL ? self->bad_count : 0; i > 0; i--) {
        int order = strcmp(self->bad[i - 1], info->name);
        if (order == 0) {
            forget_bad(self, i - 1);
        } else if (order < 0 && info->base == 0 && group_of(self->bad[i - 1]) == info->group) {
            self->covered[i - 1] = true;
        }
    }
}

bool node_scrub_distrusts(const struct node *node, raft_group_id group)
{
    const struct node_scrub *self = node->scrub;
    for (size_t i = 0; self != NULL && i < self->bad_count; i++) {
        if (!self->covered[i] && group_of(self->bad[i]) == group) {
            return true;
        }
    }
    return false;
}

void node_scrub_dropped(struct node *node, raft_group_id group)
{
    struct node_scrub *self = node->scrub;
    for (size_t i = self != NULL ? self->bad_count : 0; i > 0; i--) {
        self->covered[i - 1] = self->covered[i - 1] || group_of(self->bad[i - 1]) == group;
    }
}

static void state_end(struct node_scrub *self)
{
    store_reader_free(self->reader);
    self->reader = NULL;
}

/* Takes a read snapshot of the next group that has a whole state now; false: there is none. */
static bool state_next(struct node_scrub *self)
{
    uint64_t applied = 0;
    self->table = (struct table_check){0};
    enum err err = store_reader_new(self->node->store, &self->reader);
    if (err == ERR_OK) {
        err = store_read_begin(self->reader);
    }
    while (err == ERR_OK && applied == 0) {
        err = store_next_group(self->reader, self->group, &self->group);
        if (err == ERR_OK && self->group != CATALOG_GROUP) {
            store_read_tables(self->reader, self->group, &self->view);
            err = table_applied(&self->view, &applied);
        }
    }
    if (err != ERR_OK) {
        state_end(self);
    }
    return err == ERR_OK;
}

static void end_state(struct node_scrub *self)
{
    state_end(self);
    if (self->err == ERR_CORRUPT) {
        self->files.damages++;
        node_snapshot_rebuild(
            self->node,
            &(struct node_rebuild){.group = self->group,
                                   .sound = UINT64_MAX,
                                   .text = "a row of the state was modified outside the Raft log"});
    }
}

static void end_file(struct node_scrub *self)
{
    if (self->err == ERR_CORRUPT || self->err == ERR_MISMATCH || self->err == ERR_IO) {
        on_damaged(self, self->names[self->at]);
    }
    self->at++; /* else it was removed meanwhile */
    if (self->at == self->count) {
        name_set(self->after, self->names[self->at - 1]);
        self->phase = PHASE_LIST;
    }
}

/* The job's outcome moves the pass on; true: the pass is over. */
static bool step(struct node_scrub *self)
{
    if (self->phase != PHASE_LIST && self->err == ERR_OK && !self->whole) {
        return false;
    }
    if (self->phase == PHASE_FILE) {
        end_file(self);
        return false;
    }
    if (self->phase == PHASE_LIST && self->count > 0) {
        self->phase = PHASE_FILE;
        return false;
    }
    if (self->phase == PHASE_STATE) {
        end_state(self);
    }
    self->phase = PHASE_STATE;
    if (state_next(self)) {
        return false;
    }
    self->phase = PHASE_LIST;
    self->after[0] = '\0';
    self->group = 0;
    return true;
}

static void set_timer(struct node_scrub *self, clk_ns at);

static void done(struct job *job)
{
    struct node_scrub *self = CONTAINER_OF(job, struct node_scrub, job);
    struct node *node = self->node;
    if (node->core.stopping) {
        return;
    }
    size_t gone = self->removed ? bad_at(self, self->remove) : self->bad_count;
    if (gone < self->bad_count) {
        forget_bad(self, gone);
    }
    self->files.bytes += self->read;
    clk_ns pause = self->read * (uint64_t)CLK_S(1) / (node->cfg.scrub_bytes_per_s / 2);
    if (step(self)) {
        self->files.passes++;
        self->files.last_pass_ms = loop_wall_ms(node->core.loop);
        pause = node->cfg.scrub_every;
    }
    size_t uncovered = bad_with(self, false);
    if (uncovered < self->bad_count) {
        (void)node_snapshot_write(node, group_of(self->bad[uncovered]));
    }
    if (self->bad_count > 0) {
        pause = pause < CLK_S(1) ? pause : CLK_S(1);
    }
    set_timer(self, self->started_at + (pause > PAUSE_MIN ? pause : PAUSE_MIN));
}

static void on_timer(struct loop_timer *timer)
{
    struct node_scrub *self = CONTAINER_OF(timer, struct node_scrub, timer);
    struct node *node = self->node;
    if (node->core.stopping) {
        return;
    }
    self->started_at = loop_now(node->core.loop);
    size_t covered = bad_with(self, true);
    name_set(self->remove, covered < self->bad_count ? self->bad[covered] : "");
    self->removed = false;
    self->read = 0;
    self->whole = false;
    self->err = ERR_OK;
    if (jobs_run(node->jobs, &self->job) != ERR_OK) {
        set_timer(self, self->started_at + CLK_S(1));
    }
}

static void set_timer(struct node_scrub *self, clk_ns at)
{
    loop_timer_set(self->node->core.loop, &self->timer, at, on_timer);
}

/* ---- the picture ----------------------------------------------------------------------------- */

void node_add_scrub_stats(struct node *node, uint64_t bytes, uint64_t found, uint64_t repaired)
{
    node->scrub_added_bytes += bytes;
    node->scrub_added_found += found;
    node->scrub_added_repaired += repaired;
}

void node_scrub_status(struct node *node, struct node_scrub_status *ret_status)
{
    struct node_scrub *self = node->scrub;
    if (self == NULL) {
        return;
    }
    struct wal_scrub_stats log = wal_scrub_stats(node->wal);
    clk_ns now = loop_now(node->core.loop);
    clk_ms log_ms = loop_wall_ms(node->core.loop) - (now - log.last_pass) / CLK_MS(1);
    const uint64_t repaired = node->scrub_added_repaired;
    const uint64_t found = node->scrub_added_found;
    struct node_scrub_status all = {
        .bytes = log.bytes + self->files.bytes + node->scrub_added_bytes,
        .passes = log.passes < self->files.passes ? log.passes : self->files.passes,
        .damages = log.damages + self->files.damages + found,
        .damaged_now = log.damaged + self->bad_count + (found - repaired),
    };
    node->cfg.payloads->scrubbed(node->payloads, &all);
    if (all.passes > 0) {
        all.last_pass_ms = log_ms < self->files.last_pass_ms ? log_ms : self->files.last_pass_ms;
    }
    metric_add(&self->bytes, all.bytes - metric_get(&self->bytes));
    metric_add(&self->passes, all.passes - metric_get(&self->passes));
    metric_add(&self->damages, all.damages - metric_get(&self->damages));
    metric_gauge_set(&self->damaged_now, (int64_t)all.damaged_now);
    metric_gauge_set(&self->last_pass_s, (int64_t)(all.last_pass_ms / 1000));
    *ret_status = all;
}

static void register_metrics(struct node_scrub *self)
{
    const struct {
        enum metric_id id;
        const void *metric;
    } rows[] = {
        {METRIC_SCRUB_BYTES, &self->bytes},      {METRIC_SCRUB_PASSES, &self->passes},
        {METRIC_SCRUB_DAMAGES, &self->damages},  {METRIC_SCRUB_DAMAGED, &self->damaged_now},
        {METRIC_SCRUB_LAST, &self->last_pass_s},
    };

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        self->entries[i] = metric_of(rows[i].id);
        self->entries[i].metric = rows[i].metric;
        metrics_add(&self->node->metrics, &self->entries[i]);
    }
}

/* ---- life ------------------------------------------------------------------------------------ */

void node_scrub_start(struct node *node)
{
    if (node->cfg.scrub_bytes_per_s == 0) {
        return;
    }
    struct node_scrub *self = mem_alloc(sizeof(*self));
    self->node = node;
    self->job.work = work;
    self->job.done = done;
    self->job.rank = JOB_LOOK;
    node->scrub = self;
    register_metrics(self);
    set_timer(self, loop_now(node->core.loop));
}

void node_scrub_stop(struct node *node)
{
    struct node_scrub *self = node->scrub;
    if (self != NULL) {
        loop_timer_cancel(node->core.loop, &self->timer);
        snapshot_check_close(self->check);
        state_end(self);
        mem_free(self);
        node->scrub = NULL;
    }
}
