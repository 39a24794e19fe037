/* Implements the backup scheduler. See backup_scheduler.h.
 *
 * Each tick compares the record with what this node is doing, and proposes at most one change. A
 * proposal whose outcome is lost is therefore repaired by a later tick. */
#include "backup_scheduler/backup_scheduler.h"

#include "backup_scheduler/backup_archive_priv.h"
#include "backup_scheduler/backup_drill_priv.h"
#include "backup_scheduler/backup_logs_priv.h"
#include "backup_scheduler/backup_sessions_priv.h"
#include "backup_scheduler/backup_temp.h"
#include "backup_scheduler/backup_volumes_priv.h"
#include "backup_scheduler/restore_locks.h"
#include "clk/clk_now.h"
#include "cron/cron.h"
#include "level/level_origin.h"
#include "level/level_upgrade.h"
#include "log/log.h"
#include "loop/loop_delay.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "problem_monitor/problem_monitor.h"
#include "process/capture.h"
#include "text/text.h"

#include <stdio.h>

#define TICK           CLK_S(1)
#define PROGRESS_EVERY CLK_S(5)
#define SURVEY_EVERY   CLK_S(10)
/* A new database has this long to initialize its volume before the first backup. */
#define FIRST_COPY_DELAY CLK_S(150)
#define BACKUP_TIMEOUT   CLK_S(24 * 3600)

enum {
    RUNNER_LOST_MS = 60 * 1000,
    /* Without a schedule, an older backup of a volume is not recent. */
    RECENT_MS = 48 * 3600 * 1000,
    COMMAND_MAX = 3 * BACKUP_RECORD_MAX,
    ERROR_LINES = 3
};

enum backup_phase {
    BACKUP_IDLE,
    BACKUP_CLAIMING, /* this node has proposed to take the backup that begins at `started_ms` */
    BACKUP_RUNNING,
    BACKUP_ENDED /* the result has yet to be recorded */
};

struct backup_scheduler {
    struct controller controller;
    struct backup_scheduler_cfg cfg;
    struct loop_timer timer;
    struct problem_source problems;
    struct backup_log_archive_server logs;
    struct backup_sessions sessions;
    struct backup_drill drill;
    struct backup_archive archive;
    struct restore_locks locks;
    clk_ns leads_since; /* on the suspicion clock; 0 if this node is not the leader */
    clk_ns survey_due;
    uint32_t unprotected_hash; /* see struct backup_volume_survey */
    clk_ns first_copy_due;     /* 0 if no volume is waiting for an extra backup */
    enum backup_phase phase;
    clk_ms started_ms;
    clk_ns progress_due;
    char error[BACKUP_TEXT_MAX + 1];
    bool is_closing;
    struct captured_process child;
    struct buf command; /* what the current tick is going to propose */
};

/* What one tick has read. The slices are borrowed from its transaction. */
struct backup_tick_context {
    struct table_txn *txn;
    clk_ms configured_ms; /* 0 if no backups are scheduled */
    struct scheduled_backup_status record;
    struct bytes stored;
};

static uint32_t own_id(const struct backup_scheduler *s)
{
    return node_config(s->controller.node)->id;
}

static enum err read_stored_backup_state(struct table_txn *txn,
                                         struct backup_tick_context *ret_view)
{
    const struct secret_reference name = {BYTES_LITERAL(SECRET_STORE_BACKUP_PATH), 0};
    struct encrypted_secret secret = {.created_ms = 0};
    TRY(err_ignore(secret_store_get(txn, name, &secret), ERR_NOT_FOUND));
    ret_view->txn = txn;
    ret_view->configured_ms = secret.created_ms;
    return backup_record_get(txn, &ret_view->record, &ret_view->stored);
}

/* ---- the child process ----------------------------------------------------------------------- */

/* Returns the last `count` lines of the child's output. */
static struct bytes last_child_output_lines(const struct backup_scheduler *s, int count)
{
    const struct bytes all = text_trim(capture_output(&s->child, BACKUP_TEXT_MAX));
    size_t start = all.len;
    while (start > 0 && (all.data[start - 1] != '\n' || --count > 0)) {
        start--;
    }
    return bytes_from(all, start);
}

static void finish_shutdown_if_idle(struct controller *controller)
{
    const struct backup_scheduler *s = (struct backup_scheduler *)controller;
    if (s->is_closing && s->phase != BACKUP_RUNNING && !s->logs.is_running &&
        s->sessions.count == 0 && !s->drill.is_running && !s->archive.is_running) {
        controller_end(controller);
    }
}

static void store_and_log_backup_outcome(struct backup_scheduler *s, struct bytes error)
{
    s->phase = BACKUP_ENDED;
    (void)snprintf(s->error, sizeof(s->error), "%.*s", BYTES_PRINT(error));
    if (error.len > 0) {
        log_event(LOG_BACKUP_FAILED, "error=%s", s->error);
    } else {
        log_event(LOG_BACKUP_TAKEN, "ms=%llu", (unsigned long long)(clk_wall_ms() - s->started_ms));
    }
}

static void on_child_done(void *self)
{
    struct backup_scheduler *s = self;
    const struct bytes output = last_child_output_lines(s, ERROR_LINES);
    if (s->child.exit_code == 0) {
        store_and_log_backup_outcome(s, bytes_of(NULL, 0));
    } else if (s->child.timed_out) {
        store_and_log_backup_outcome(s, BYTES_LITERAL("the backup did not finish within 24 hours"));
    } else {
        store_and_log_backup_outcome(s, s->child.exit_code > 0 && output.len > 0
                                            ? output
                                            : BYTES_LITERAL("the backup's process was killed"));
    }
    finish_shutdown_if_idle(&s->controller);
}

static void start_child(struct backup_scheduler *s, struct table_txn *txn)
{
    struct err_note note = {"cannot start the backup"};
    struct backup_variables variables;
    const struct capture_process_options spec = {
        .argv = (const char *const[]){"/proc/self/exe", "backups", "now", NULL},
        .variables = variables.list,
        .timeout = BACKUP_TIMEOUT,
        .done = on_child_done,
        .self = s};
    if (backup_variables_get(s->controller.node, &s->cfg, txn, &variables, &note) == ERR_OK &&
        capture_start(&s->child, s->controller.loop, &spec, &note) == ERR_OK) {
        s->phase = BACKUP_RUNNING;
        s->progress_due = loop_now(s->controller.loop);
    } else {
        store_and_log_backup_outcome(s, bytes_of_str(note.text));
    }
    buf_done(&variables.text);
}

/* ---- the record ------------------------------------------------------------------------------ */

static enum err encode_backup_record_update(struct backup_scheduler *s,
                                            const struct backup_tick_context *view)
{
    const struct bytes name = BYTES_LITERAL(BACKUP_RECORD_SETTING);
    struct buf value;
    buf_init(&value, BACKUP_RECORD_MAX);
    enum err err = backup_record_encode(&view->record, &value);
    if (err == ERR_OK) {
        err = view->stored.len > 0
                  ? setting_replace_encode(name, view->stored, buf_bytes(&value), &s->command)
                  : setting_put_large_encode(name, buf_bytes(&value), &s->command);
    }
    buf_done(&value);
    return err;
}

static enum err record_backup_end(struct backup_scheduler *s, struct backup_tick_context *view,
                                  const char *error)
{
    json_t *schedule = NULL;
    struct err_note note = {{0}};
    if (view->configured_ms != view->record.configured_ms) {
        view->record.node = 0; /* the result belongs to a schedule that is gone */
        return encode_backup_record_update(s, view);
    }
    const bool has_schedule =
        backup_schedule_get(s->cfg.secrets, view->txn, &schedule, &note) == ERR_OK;
    backup_record_finish(&view->record,
                         json_member_text(has_schedule ? schedule : NULL, "schedule"),
                         bytes_of_str(error), clk_wall_ms());
    json_decref(schedule);
    return encode_backup_record_update(s, view);
}

static enum err record_backup_progress(struct backup_scheduler *s, struct backup_tick_context *view)
{
    const clk_ns now = loop_now(s->controller.loop);
    const struct bytes line = last_child_output_lines(s, 1);
    if (now < s->progress_due || bytes_eq(line, view->record.progress)) {
        return ERR_OK;
    }
    s->progress_due = now + PROGRESS_EVERY;
    view->record.progress = line;
    return encode_backup_record_update(s, view);
}

/* Handles a record that says that this node is taking a backup. */
static enum err continue_own_backup(struct backup_scheduler *s, struct backup_tick_context *view)
{
    if (s->phase == BACKUP_IDLE || s->started_ms != view->record.started_ms) {
        return record_backup_end(s, view, "the backup was interrupted by a restart of its node");
    }
    if (s->phase == BACKUP_CLAIMING) {
        start_child(s, view->txn);
    }
    return s->phase == BACKUP_RUNNING ? record_backup_progress(s, view)
                                      : record_backup_end(s, view, s->error);
}

static bool schedule_has(const struct backup_scheduler *s, struct table_txn *txn, const char *key,
                         const char *value)
{
    json_t *schedule = NULL;
    struct err_note note = {{0}};
    const bool has = backup_schedule_get(s->cfg.secrets, txn, &schedule, &note) == ERR_OK &&
                     bytes_eq_str(json_member_text(schedule, key), value);
    json_decref(schedule);
    return has;
}

static bool has_cluster_location(const struct backup_scheduler *s, struct table_txn *txn)
{
    return schedule_has(s, txn, "repository", BACKUP_CLUSTER_LOCATION);
}

/* An older cluster keeps the times at which it has always taken its backups. */
static bool takes_extra_backups(struct table_txn *txn)
{
    uint32_t origin = 0;
    return level_read_origin(txn, &origin) == ERR_OK && origin >= LEVEL_SIXTH;
}

/* True if the last scheduled backup was complete, but is older than LEVEL_FIFTH and so has not
 * recorded a result for each volume. */
static bool lacks_volume_results(struct table_txn *txn)
{
    struct backup_tick_context view;
    clk_ms upgraded_ms = 0;
    return read_stored_backup_state(txn, &view) == ERR_OK && view.configured_ms != 0 &&
           view.record.succeeded_ms != 0 && view.record.error.len == 0 &&
           level_read_upgrade_time(txn, LEVEL_FIFTH, &upgraded_ms) == ERR_OK &&
           upgraded_ms != UINT64_MAX && view.record.succeeded_ms < upgraded_ms;
}

/* Returns true once for each set of volumes that have no copy on another node, when that set has
 * lasted for FIRST_COPY_DELAY. Also returns true when an hourly backup is due. */
static bool is_extra_backup_due(struct backup_scheduler *s, struct table_txn *txn,
                                const struct scheduled_backup_status *record)
{
    const clk_ns now = loop_now(s->controller.loop);
    struct backup_volume_survey survey = {0};
    if (now < s->survey_due || backup_volumes_survey(txn, &survey) != ERR_OK) {
        return false;
    }
    s->survey_due = now + SURVEY_EVERY;
    if (survey.volume_count > 0 && backup_record_is_hourly_due(record, clk_wall_ms()) &&
        takes_extra_backups(txn) && schedule_has(s, txn, "schedule", BACKUP_SCHEDULE_DEFAULT)) {
        return true;
    }
    if (survey.unprotected_hash == 0) {
        s->first_copy_due = 0;
    } else if (survey.unprotected_hash != s->unprotected_hash && s->first_copy_due == 0) {
        s->first_copy_due = now + FIRST_COPY_DELAY;
    }
    s->unprotected_hash = survey.unprotected_hash;
    if (s->first_copy_due == 0 || now < s->first_copy_due) {
        return false;
    }
    s->first_copy_due = 0;
    return takes_extra_backups(txn) || has_cluster_location(s, txn) || lacks_volume_results(txn);
}

/* A new cluster has nothing to copy, so its first backup waits for a volume or for the schedule. */
static enum err postpone_first_backup(struct backup_scheduler *s, struct backup_tick_context *view)
{
    struct backup_volume_survey survey = {0};
    json_t *schedule = NULL;
    struct err_note note = {{0}};
    TRY(backup_volumes_survey(view->txn, &survey));
    if (survey.volume_count > 0 || !has_cluster_location(s, view->txn)) {
        return ERR_OK;
    }
    TRY(backup_schedule_get(s->cfg.secrets, view->txn, &schedule, &note));
    const clk_ms next_ms = cron_next_run(json_member_text(schedule, "schedule"), clk_wall_ms());
    json_decref(schedule);
    view->record = (struct scheduled_backup_status){
        .configured_ms = view->configured_ms, .next_ms = next_ms, .due_ms = next_ms};
    return encode_backup_record_update(s, view);
}

/* A successful `flotilla backups now` ends the problems of the scheduled backups. */
static enum err record_manual_backup(struct backup_scheduler *s, struct backup_tick_context *view)
{
    view->record.started_ms = s->sessions.manual_backup_ms;
    s->sessions.manual_backup_ms = 0;
    return view->configured_ms == 0 || view->configured_ms != view->record.configured_ms
               ? ERR_OK
               : record_backup_end(s, view, "");
}

/* A new leader may have been down or partitioned itself, so earlier silence proves nothing. */
static bool is_runner_lost(const struct backup_scheduler *s, raft_node_id runner)
{
    return s->leads_since != 0 &&
           loop_suspicion_now(s->controller.loop) > s->leads_since + CLK_MS(RUNNER_LOST_MS) &&
           node_peer_suspicion_ms(s->controller.edge, runner) > RUNNER_LOST_MS;
}

static enum err claim_or_supervise_backup(void *context, struct table_txn *txn)
{
    struct backup_scheduler *s = context;
    const struct node *node = s->controller.node;
    struct backup_tick_context view;
    TRY(read_stored_backup_state(txn, &view));
    const raft_node_id runner = (raft_node_id)view.record.node;
    if (s->phase == BACKUP_RUNNING &&
        (runner != own_id(s) || view.configured_ms != view.record.configured_ms)) {
        capture_kill(&s->child);
        return ERR_OK;
    }
    if (runner == own_id(s)) {
        return continue_own_backup(s, &view);
    }
    if (runner == 0 && s->sessions.manual_backup_ms > 0) {
        return record_manual_backup(s, &view);
    }
    if (view.configured_ms == 0 || !node_is_leader(node) || node_level(node) < LEVEL_FOURTH) {
        return ERR_OK;
    }
    if (runner != 0 && is_runner_lost(s, runner)) {
        return record_backup_end(s, &view, "the node that was taking the backup is unreachable");
    }
    if (view.record.configured_ms == 0) {
        TRY(postpone_first_backup(s, &view));
    }
    if (s->command.len > 0 ||
        (!backup_record_is_due(&view.record, view.configured_ms, clk_wall_ms()) &&
         (runner != 0 || !is_extra_backup_due(s, txn, &view.record)))) {
        return ERR_OK;
    }
    s->phase = BACKUP_CLAIMING;
    s->started_ms = clk_wall_ms();
    backup_record_start(&view.record, view.configured_ms, own_id(s), s->started_ms);
    return encode_backup_record_update(s, &view);
}

static void ignore_proposal_result(struct controller *controller, enum err err,
                                   const struct node_result *result)
{
    (void)controller;
    (void)err;
    (void)result;
}

static void on_tick(struct loop_timer *timer)
{
    struct backup_scheduler *s = CONTAINER_OF(timer, struct backup_scheduler, timer);
    const struct node_call call = {.principal = BYTES_LITERAL("system:backup")};
    loop_timer_after(s->controller.loop, &s->timer, TICK, on_tick);
    if (!node_is_leader(s->controller.node)) {
        s->leads_since = 0;
    } else if (s->leads_since == 0) {
        s->leads_since = loop_suspicion_now(s->controller.loop);
    }
    buf_init(&s->command, COMMAND_MAX);
    if (!s->controller.is_proposing &&
        node_peek(s->controller.edge, 0, claim_or_supervise_backup, s) == ERR_OK &&
        s->command.len > 0) {
        const enum err err = controller_propose(&s->controller, &call, SETTING_CMD_PUT,
                                                buf_bytes(&s->command), ignore_proposal_result);
        (void)err; /* the next tick tries again */
    }
    buf_done(&s->command);
    backup_drill_tick(&s->drill);
    backup_archive_tick(&s->archive);
    restore_locks_tick(&s->locks);
}

/* ---- problems -------------------------------------------------------------------------------- */

static enum err find_failed_or_overdue_backup(void *found, struct table_txn *txn)
{
    const clk_ms now_ms = clk_wall_ms();
    struct backup_tick_context view;
    char last[25] = "none";
    TRY(read_stored_backup_state(txn, &view));
    const struct scheduled_backup_status *record = &view.record;
    if (view.configured_ms == 0) {
        return ERR_OK;
    }
    if (record->succeeded_ms > 0) {
        text_utc(record->succeeded_ms, last);
    }
    if (record->error.len > 0) {
        problem_add(found, &(struct problem){.code = PROBLEM_BACKUP_FAILED,
                                             .params = {PROBLEM_BYTES("detail", record->error),
                                                        PROBLEM_STRING("succeeded", last)}});
    }
    if (view.configured_ms == record->configured_ms && backup_record_is_overdue(record, now_ms)) {
        problem_add(found,
                    &(struct problem){.code = PROBLEM_BACKUP_OVERDUE,
                                      .params = {PROBLEM_NUMBER("late_ms", now_ms - record->due_ms),
                                                 PROBLEM_STRING("succeeded", last)}});
    }
    return ERR_OK;
}

/* With a schedule, a volume's backup is recent unless a later backup has ended without it. */
static enum err find_unprotected_volumes(void *found, struct table_txn *txn)
{
    struct backup_tick_context view;
    struct backup_volume_survey survey = {.found = found};
    TRY(read_stored_backup_state(txn, &view));
    const struct scheduled_backup_status *record = &view.record;
    const clk_ms last_ms = record->error.len > 0 ? record->due_ms : record->succeeded_ms;
    survey.oldest_recent_ms = view.configured_ms == 0 ? clk_shift(clk_wall_ms(), -RECENT_MS)
                                                      : clk_shift(last_ms, -BACKUP_GRACE_MS);
    return lacks_volume_results(txn) ? ERR_OK : backup_volumes_survey(txn, &survey);
}

static enum err collect_problems(struct problem_source *source, struct problem_list *found)
{
    const struct backup_scheduler *s = CONTAINER_OF(source, struct backup_scheduler, problems);
    if (node_level(s->controller.node) >= LEVEL_FIFTH) {
        TRY(node_peek(s->controller.edge, 0, find_unprotected_volumes, found));
        TRY(node_peek(s->controller.edge, 0, backup_drill_find_problems, found));
        TRY(node_peek(s->controller.edge, 0, backup_archive_find_problems, found));
    }
    return node_peek(s->controller.edge, 0, find_failed_or_overdue_backup, found);
}

/* ---- starting and stopping ------------------------------------------------------------------- */

static void open_scheduler(struct controller *controller)
{
    struct backup_scheduler *s = (struct backup_scheduler *)controller;
    s->problems = (struct problem_source){.name = "backups", .collect = collect_problems};
    problem_source_register(controller->node, &s->problems);
    backup_logs_init(&s->logs, controller, finish_shutdown_if_idle);
    tunnel_handler_add(s->cfg.tunnels, &s->logs.handler);
    restore_locks_open(&s->locks, controller, s->cfg.tunnels);
    s->drill = (struct backup_drill){
        .controller = controller, .cfg = &s->cfg, .on_idle = finish_shutdown_if_idle};
    s->archive = (struct backup_archive){
        .controller = controller, .cfg = &s->cfg, .on_idle = finish_shutdown_if_idle};
    backup_sessions_open(&s->sessions, controller, &s->cfg, finish_shutdown_if_idle);
    loop_timer_after(controller->loop, &s->timer, TICK, on_tick);
}

static void close_scheduler(struct controller *controller)
{
    struct backup_scheduler *s = (struct backup_scheduler *)controller;
    s->is_closing = true;
    loop_timer_cancel(controller->loop, &s->timer);
    problem_source_remove(controller->node, &s->problems);
    tunnel_handler_remove(s->cfg.tunnels, &s->logs.handler);
    restore_locks_close(&s->locks);
    backup_sessions_close(&s->sessions);
    backup_drill_cancel(&s->drill);
    backup_archive_cancel(&s->archive);
    if (s->phase == BACKUP_RUNNING) {
        capture_kill(&s->child);
    }
    finish_shutdown_if_idle(controller);
}

enum err backup_scheduler_start(struct node *node, const struct backup_scheduler_cfg *cfg,
                                struct backup_scheduler **ret_scheduler)
{
    static const struct controller_kind KIND = {.open = open_scheduler, .close = close_scheduler};
    struct backup_scheduler *s = mem_alloc(sizeof(*s));
    s->cfg = *cfg;
    backup_temp_delete_leftovers();
    TRY(controller_start(&s->controller, node, &KIND));
    *ret_scheduler = s;
    return ERR_OK;
}

void backup_scheduler_stop(struct backup_scheduler *scheduler, void (*on_stopped)(void *self),
                           void *self)
{
    controller_stop(&scheduler->controller, on_stopped, self);
}
