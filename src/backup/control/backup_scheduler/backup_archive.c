/* Supervises the archiver of write-ahead logs. See backup_archive_priv.h. */
#include "backup_scheduler/backup_archive_priv.h"

#include "clk/clk_now.h"
#include "fleet/fleet_volume.h"
#include "fleet/fleet_volume_backup.h"
#include "level/level.h"
#include "node/node_ext.h"
#include "text/text.h"

#include <stdio.h>

#define SCAN_EVERY CLK_S(5)
/* The archiver ends after an hour, unless a base backup is in progress. */
#define ARCHIVER_TIMEOUT CLK_S(48 * 3600)

enum {
    BEHIND_AFTER_MS = 60 * 1000,
    /* Without a database, the archiver runs this often until the archive is empty. */
    EXPIRY_EVERY_MS = 24 * 3600 * 1000
};

/* `*ret_configured_ms` is 0 if no backups are scheduled. */
static enum err read_schedule_time(struct table_txn *txn, clk_ms *ret_configured_ms)
{
    const struct secret_reference name = {BYTES_LITERAL(SECRET_STORE_BACKUP_PATH), 0};
    struct encrypted_secret schedule = {.created_ms = 0};
    TRY(err_ignore(secret_store_get(txn, name, &schedule), ERR_NOT_FOUND));
    *ret_configured_ms = schedule.created_ms;
    return ERR_OK;
}

/* ---- problems -------------------------------------------------------------------------------- */

struct lag_scan {
    struct table_txn *txn;
    struct problem_list *found;
};

static enum err report_if_behind(void *context, const struct fleet_service_volume_claim *claim)
{
    const struct lag_scan *scan = context;
    struct fleet_backup_result archived;
    struct fleet_row row;
    char last[25] = "none";
    const bool may_run = claim->is_running || claim->replica_group.len > 0;
    if (!claim->archives_wal || !claim->is_wanted || !may_run ||
        fleet_get_row(scan->txn, FLEET_VOLUME, claim->volume, 0, &row) != ERR_OK) {
        return ERR_OK;
    }
    TRY(fleet_backup_result_get(scan->txn, FLEET_BACKUP_ARCHIVED, claim->volume,
                                clk_meta_date(row.volume.created_ms), &archived));
    if (archived.is_consistent && archived.last_ms + BEHIND_AFTER_MS >= clk_wall_ms()) {
        return ERR_OK;
    }
    if (archived.last_ms > 0) {
        text_utc(archived.last_ms, last);
    }
    const struct bytes detail =
        archived.detail.len > 0 ? archived.detail
                                : BYTES_LITERAL("The database or the repository does not respond.");
    problem_add(scan->found, &(struct problem){.code = PROBLEM_WAL_ARCHIVE_BEHIND,
                                               .part = claim->volume,
                                               .params = {PROBLEM_STRING("succeeded", last),
                                                          PROBLEM_BYTES("detail", detail)}});
    return ERR_OK;
}

enum err backup_archive_find_problems(void *found, struct table_txn *txn)
{
    clk_ms configured_ms = 0;
    TRY(read_schedule_time(txn, &configured_ms));
    return configured_ms > 0
               ? fleet_each_volume_user(txn, report_if_behind, &(struct lag_scan){txn, found})
               : ERR_OK;
}

/* ---- the child process ----------------------------------------------------------------------- */

static void on_child_done(void *self)
{
    struct backup_archive *archive = self;
    archive->is_running = false;
    archive->on_idle(archive->controller);
}

static enum err stop_at_database(void *unused, const struct fleet_service_volume_claim *claim)
{
    (void)unused;
    return claim->archives_wal ? ERR_EXISTS : ERR_OK;
}

static bool has_work(struct table_txn *txn, const struct fleet_backup_result *whole)
{
    return fleet_each_volume_user(txn, stop_at_database, NULL) == ERR_EXISTS ||
           (whole->last_ms > 0 && whole->time_ms + EXPIRY_EVERY_MS < clk_wall_ms());
}

static enum err start_or_kill_child(void *context, struct table_txn *txn)
{
    struct backup_archive *archive = context;
    struct backup_variables variables;
    struct fleet_backup_result whole;
    struct err_note note = {{0}};
    char expired[TEXT_U64_MAX + 1];
    char completed[TEXT_U64_MAX + 1];
    char machine[FLEET_BACKUP_TEXT_MAX + 1];
    clk_ms configured_ms = 0;
    TRY(read_schedule_time(txn, &configured_ms));
    TRY(fleet_backup_result_get(txn, FLEET_BACKUP_ARCHIVED, BYTES_LITERAL(BACKUP_WHOLE_ARCHIVE), 0,
                                &whole));
    (void)snprintf(expired, sizeof(expired), "%llu", (unsigned long long)whole.time_ms);
    (void)snprintf(completed, sizeof(completed), "%llu", (unsigned long long)whole.first_ms);
    (void)snprintf(machine, sizeof(machine), "%.*s", (int)whole.backup.len,
                   whole.backup.len > 0 ? (const char *)whole.backup.data : "");
    if (configured_ms != archive->configured_ms) {
        backup_archive_cancel(archive);
    }
    if (archive->is_running || configured_ms == 0 || !has_work(txn, &whole)) {
        return ERR_OK;
    }
    const struct capture_process_options spec = {
        .argv = (const char *const[]){"/proc/self/exe", BACKUP_ARCHIVER_FLAG, expired, completed,
                                      machine, NULL},
        .variables = variables.list,
        .timeout = ARCHIVER_TIMEOUT,
        .done = on_child_done,
        .self = archive};
    archive->configured_ms = configured_ms;
    archive->is_running =
        backup_variables_get(archive->controller->node, archive->cfg, txn, &variables, &note) ==
            ERR_OK &&
        capture_start(&archive->child, archive->controller->loop, &spec, &note) == ERR_OK;
    buf_done(&variables.text);
    return ERR_OK;
}

void backup_archive_cancel(struct backup_archive *archive)
{
    if (archive->is_running) {
        capture_kill(&archive->child);
    }
}

void backup_archive_tick(struct backup_archive *archive)
{
    const struct controller *controller = archive->controller;
    const clk_ns now = loop_now(controller->loop);
    if (!node_is_leader(controller->node) || node_level(controller->node) < LEVEL_SIXTH) {
        backup_archive_cancel(archive);
    } else if (now >= archive->scan_at) {
        archive->scan_at = now + SCAN_EVERY;
        const enum err err = node_peek(controller->edge, 0, start_or_kill_child, archive);
        (void)err; /* the next scan tries again */
    }
}
