/* Schedules the verification of backups. See backup_drill_priv.h. */
#include "backup_scheduler/backup_drill_priv.h"

#include "clk/clk_now.h"
#include "cluster_clock/cluster_clock.h"
#include "fleet/fleet_anonymous.h"
#include "fleet/fleet_volume.h"
#include "fleet/fleet_volume_backup.h"
#include "level/level.h"
#include "manifest/manifest_scratch.h"
#include "node/node_ext.h"
#include "volume/volume.h"

#define SCAN_EVERY        CLK_S(5)
#define FIRST_DELAY       CLK_S(600)
#define PAUSE_AFTER_ERROR CLK_S(3600)
#define DRILL_TIMEOUT     CLK_S(24 * 3600)

enum {
    META_GROUP = 1,
    DAY_MS = 24 * 3600 * 1000,
    VERIFY_EVERY_MS = 7 * DAY_MS,
    NOT_VERIFIED_GRACE_MS = 3 * DAY_MS,
    /* The command that has deployed a copy has this long to read why the copy has failed. */
    ABANDONED_AFTER_MS = 10 * 1000,
    VOLUMES_PER_RUN = 32,
    FIXED_ARGS = 4
};

/* A walk over the volumes that have a backup. */
struct drill_scan {
    struct table_txn *txn;
    struct buf claims;          /* array of struct fleet_service_volume_claim */
    struct problem_list *found; /* may be NULL */
    bool is_first_due;
    bool has_unverified;
    size_t due_count;
    char due[VOLUMES_PER_RUN][VOLUME_DIRECTORY_MAX];
};

static enum err scan_volume(struct drill_scan *scan, struct bytes name, clk_ms made_ms)
{
    struct fleet_backup_result taken;
    struct fleet_backup_result verified;
    TRY(fleet_backup_result_get(scan->txn, FLEET_BACKUP_TAKEN, name, made_ms, &taken));
    TRY(fleet_backup_result_get(scan->txn, FLEET_BACKUP_VERIFIED, name, made_ms, &verified));
    if (taken.time_ms == 0) {
        return ERR_OK;
    }
    const clk_ms age_ms = clk_wall_ms() - min_u64(verified.time_ms, clk_wall_ms());
    const bool has_failed = bytes_eq_str(verified.result, "failed");
    const bool has_passed = bytes_eq_str(verified.result, "passed");
    const bool is_due = verified.time_ms == 0 ? scan->is_first_due
                        : has_passed          ? age_ms >= VERIFY_EVERY_MS
                                              : !bytes_eq(taken.backup, verified.backup);
    scan->has_unverified = scan->has_unverified || verified.time_ms == 0;
    if (is_due && scan->due_count < VOLUMES_PER_RUN) {
        TRY(bytes_to_cstr(name, scan->due[scan->due_count++], VOLUME_DIRECTORY_MAX));
    }
    if (scan->found != NULL && verified.time_ms > 0 &&
        (has_failed || (!has_passed && age_ms >= NOT_VERIFIED_GRACE_MS))) {
        problem_add(scan->found,
                    &(struct problem){.code = has_failed ? PROBLEM_BACKUP_VERIFICATION_FAILED
                                                         : PROBLEM_BACKUP_NOT_VERIFIED,
                                      .part = name,
                                      .since_ms = verified.time_ms,
                                      .params = {PROBLEM_BYTES("backup", verified.backup),
                                                 PROBLEM_BYTES("detail", verified.detail)}});
    }
    return ERR_OK;
}

static enum err add_claim(void *claims, const struct fleet_service_volume_claim *claim)
{
    return buf_append(claims, bytes_of(claim, sizeof(*claim)));
}

static enum err scan_named_volume(void *context, const struct fleet_row *row)
{
    struct drill_scan *scan = context;
    if (scan->claims.len == 0) {
        TRY(fleet_each_volume_user(scan->txn, add_claim, &scan->claims));
    }
    return fleet_volume_skips_backup(buf_bytes(&scan->claims), row->name)
               ? ERR_OK
               : scan_volume(scan, row->name, clk_meta_date(row->volume.created_ms));
}

static enum err scan_anonymous_volumes(void *scan, const struct fleet_row *row)
{
    struct fleet_anonymous_volume volume = {0};
    char name[VOLUME_DIRECTORY_MAX];
    while (row->anonymous.detached_ms == 0 && fleet_anonymous_next(&row->anonymous, &volume)) {
        TRY(scan_volume(scan, volume_directory_name(row->name, volume.id, name), 0));
    }
    return ERR_OK;
}

static enum err scan_volumes(struct drill_scan *scan)
{
    buf_init(&scan->claims, SIZE_MAX);
    const enum err err =
        fleet_each_row(scan->txn, FLEET_VOLUME, BYTES_LITERAL(""), scan_named_volume, scan);
    buf_done(&scan->claims);
    TRY(err);
    return fleet_each_row(scan->txn, FLEET_ANONYMOUS, BYTES_LITERAL(""), scan_anonymous_volumes,
                          scan);
}

enum err backup_drill_find_problems(void *found, struct table_txn *txn)
{
    return scan_volumes(&(struct drill_scan){.txn = txn, .found = found});
}

/* ---- the child process ----------------------------------------------------------------------- */

/* The child records the results. After an error, some volumes may still be due. */
static void on_child_done(void *self)
{
    struct backup_drill *drill = self;
    drill->is_running = false;
    drill->paused_until = drill->child.exit_code > 0 || drill->child.timed_out
                              ? loop_now(drill->controller->loop) + PAUSE_AFTER_ERROR
                              : 0;
    drill->on_idle(drill->controller);
}

static enum err start_child_if_due(void *context, struct table_txn *txn)
{
    struct backup_drill *drill = context;
    const clk_ns now = loop_now(drill->controller->loop);
    struct drill_scan scan = {.txn = txn,
                              .is_first_due = drill->first_due != 0 && now >= drill->first_due};
    const char *argv[FIXED_ARGS + VOLUMES_PER_RUN + 1] = {"/proc/self/exe", "backups", "verify",
                                                          "--"};
    const struct secret_reference name = {BYTES_LITERAL(SECRET_STORE_BACKUP_PATH), 0};
    struct encrypted_secret schedule;
    struct scheduled_backup_status record;
    struct bytes stored;
    struct backup_variables variables;
    struct err_note note = {{0}};
    TRY(secret_store_get(txn, name, &schedule));
    TRY(backup_record_get(txn, &record, &stored));
    TRY(scan_volumes(&scan));
    drill->first_due = !scan.has_unverified    ? 0
                       : drill->first_due != 0 ? drill->first_due
                                               : now + FIRST_DELAY;
    if (scan.due_count == 0 || record.node != 0) { /* a backup in progress comes first */
        return ERR_OK;
    }
    for (size_t i = 0; i < scan.due_count; i++) {
        argv[FIXED_ARGS + i] = scan.due[i];
    }
    const struct capture_process_options spec = {.argv = argv,
                                                 .variables = variables.list,
                                                 .timeout = DRILL_TIMEOUT,
                                                 .done = on_child_done,
                                                 .self = drill};
    drill->is_running =
        backup_variables_get(drill->controller->node, drill->cfg, txn, &variables, &note) ==
            ERR_OK &&
        capture_start(&drill->child, drill->controller->loop, &spec, &note) == ERR_OK;
    buf_done(&variables.text);
    return ERR_OK;
}

void backup_drill_cancel(struct backup_drill *drill)
{
    if (drill->is_running) {
        capture_kill(&drill->child);
    }
}

/* ---- abandoned copies ------------------------------------------------------------------------ */

struct removal_search {
    struct table_txn *txn;
    clk_ms now_ms; /* the time of the replicated state */
    struct buf command;
};

/* A copy's rollout ends when its verification has gone (backup_verify_dump.c). */
static enum err encode_removal_if_abandoned(void *context, const struct fleet_row *row)
{
    struct removal_search *search = context;
    struct fleet_row newest;
    if (search->command.len > 0 || row->service.removed ||
        fleet_get_row(search->txn, FLEET_RELEASE, row->name, row->service.last_release, &newest) !=
            ERR_OK) {
        return ERR_OK;
    }
    const bool has_ended = fleet_phase_is_final(newest.release.phase) &&
                           newest.release.phase_ms + ABANDONED_AFTER_MS < search->now_ms;
    return has_ended && manifest_is_scratch(newest.release.manifest)
               ? fleet_operation_encode(FLEET_REMOVE, row->name, 0, &search->command)
               : ERR_OK;
}

static enum err find_abandoned_copy(void *context, struct table_txn *txn)
{
    struct removal_search *search = context;
    search->txn = txn;
    return fleet_each_row(txn, FLEET_SERVICE, BYTES_LITERAL(""), encode_removal_if_abandoned,
                          search);
}

static void ignore_removal_result(struct controller *controller, enum err err,
                                  const struct node_result *result)
{
    (void)controller;
    (void)err;
    (void)result;
}

void backup_drill_tick(struct backup_drill *drill)
{
    struct controller *controller = drill->controller;
    const clk_ns now = loop_now(controller->loop);
    const struct node_call call = {.principal = BYTES_LITERAL("system:backup")};
    if (!node_is_leader(controller->node) || node_level(controller->node) < LEVEL_FIFTH) {
        backup_drill_cancel(drill);
        return;
    }
    if (now < drill->scan_at || controller->is_proposing) {
        return;
    }
    struct removal_search search = {
        .now_ms = cluster_clock_now_ms(node_clock(controller->node), META_GROUP)};
    drill->scan_at = now + SCAN_EVERY;
    buf_init(&search.command, FLEET_VOLUME_COMMAND_MAX);
    enum err err = node_peek(controller->edge, 0, find_abandoned_copy, &search);
    if (err == ERR_OK && search.command.len > 0) {
        err = controller_propose(controller, &call, FLEET_CMD_ORDER, buf_bytes(&search.command),
                                 ignore_removal_result);
    } else if (!drill->is_running && now >= drill->paused_until) {
        err = node_peek(controller->edge, 0, start_child_if_due, drill);
    }
    (void)err; /* the next scan tries again */
    buf_done(&search.command);
}
