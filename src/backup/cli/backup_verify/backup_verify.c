/* Chooses the backups to verify, and records the results. See backup_verify.h. */
#include "backup_verify/backup_verify.h"

#include "backup_grant/backup_grant.h"
#include "backup_verify/backup_verify_priv.h"
#include "file/file.h"
#include "fleet_cli/cli_volume.h"
#include "json_in/json_in.h"
#include "volume_restore/volume_restore.h"
#include "wal_archive/wal_archive.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <unistd.h>

enum {
    ERRORS_READ_MAX = 16 * 1024 /* of the end of what a check has printed */
};

static const char *const RECORDED[] = {"passed", "not_verified", "failed"};

struct verification {
    struct offsite_command_context o; /* has the repository of this volume's backup */
    const json_t *volume;
    const char *name;
    const char *id;
    json_t *index;
    const char *caveat; /* what a check that has passed does not prove; may be "" */
};

static void add_result(struct offsite_command_context *o, const char *volume, const char *id,
                       enum verification_result result, const char *detail)
{
    offsite_put_result(o, "volume",
                       json_pack("{ss ss ss ss}", "volume", volume, "backup", id, "result",
                                 RECORDED[result], "detail", detail));
}

static bool is_backup_listed(struct verification *v)
{
    json_t *backups = NULL;
    (void)offsite_list_snapshots_by_tag(&v->o, OFFSITE_TAG, &backups);
    JSON_IN_FOREACH (backup, backups) {
        if (strncmp(client_text(backup, "id"), v->id, OFFSITE_ID_LEN) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns a service of the volume whose file has the command `key` for that volume, or NULL. */
static const char *find_service_with_command(struct verification *v, const char *key)
{
    JSON_IN_FOREACH (service, json_object_get(v->volume, "services")) {
        json_t *release = NULL;
        (void)offsite_current_release(&v->o, client_text(service, "name"), &release);
        const json_t *file = json_object_get(release, "file");
        if (cli_fleet_field_is_truthy(json_object_get(file, "backup"), key) &&
            (strcmp(key, "dump") != 0 || offsite_is_first_volume_of_service(file, v->name))) {
            return client_text(service, "name");
        }
    }
    return NULL;
}

/* Judges intact files without a dump. Checksums do not show that a database starts, so such files
 * must not displace a backup that was loaded, unless the service file relies on backup.prepare. */
static enum verification_result judge_files_without_dump(struct verification *v, const json_t *part)
{
    const char *system = client_text(json_array_get(json_object_get(part, "unsafe"), 0), "system");
    const bool is_torn = json_is_false(json_object_get(part, "consistent"));
    const char *dumped = find_service_with_command(v, "dump");
    if (dumped != NULL) {
        (void)client_fail(v->o.client, CLIENT_FAILED,
                          "the files are intact, but the backup has no dump to load; take a backup "
                          "while %s is running",
                          dumped);
    } else if (system[0] == '\0') {
        return VERIFICATION_PASSED;
    } else if (!is_torn && find_service_with_command(v, "prepare") != NULL) {
        v->caveat = offsite_sprintf(
            &v->o, "only checksums were compared; loading the %s database requires backup.dump",
            system);
        return VERIFICATION_PASSED;
    } else {
        (void)client_fail(v->o.client, CLIENT_FAILED, "the %s database was %s; add backup.dump",
                          system,
                          is_torn ? "copied in use or after a crash, and may not start"
                                  : "copied as files, which no check can load");
    }
    return VERIFICATION_NOT_VERIFIED;
}

/* A scratch copy hands the data to the service's commands, and so to the caller. */
static bool may_read_part(struct verification *v, const json_t *part)
{
    if (!backup_grant_is_active()) {
        return true;
    }
    if (backup_grant_check_part(&v->o, v->volume, part, v->id) != CLIENT_OK) {
        return false;
    }
    const char *loader = volume_restore_service_of_dump(&v->o, v->volume, part);
    json_t *listing = NULL;
    return loader == NULL || (offsite_api_get_json(&v->o, CLI_VOLUMES, &listing) == CLIENT_OK &&
                              backup_grant_check_service(&v->o, listing, loader) == CLIENT_OK);
}

static enum verification_result check_backup(struct verification *v)
{
    struct offsite_command_context *o = &v->o;
    if (offsite_read_backup_index(o, v->id, &v->index) != CLIENT_OK) {
        return VERIFICATION_FAILED;
    }
    const json_t *part = json_object_get(json_object_get(v->index, "volumes"), v->name);
    if (part == NULL) {
        (void)client_fail(o->client, CLIENT_FAILED, "backup %s does not have this volume", v->id);
        return VERIFICATION_NOT_VERIFIED;
    }
    if (!may_read_part(v, part)) {
        return VERIFICATION_NOT_VERIFIED;
    }
    offsite_print("volume %s: verifying backup %s from %s", v->name, v->id,
                  offsite_format_age(o, client_text(part, "time")));
    const json_t *files = offsite_files_of(part);
    const enum verification_result result =
        files != NULL ? backup_verify_files(o, files) : VERIFICATION_PASSED;
    if (files == part && result == VERIFICATION_PASSED) {
        return judge_files_without_dump(v, part);
    }
    if (files == part || result == VERIFICATION_FAILED) {
        return result;
    }
    const enum verification_result of_dump = backup_verify_dump(o, v->volume, part);
    return of_dump > result ? of_dump : result;
}

static enum verification_result choose_and_check_backup(struct verification *v)
{
    const json_t *scheduled = v->o.repository;
    const bool is_offsite = !offsite_is_cluster_location(&v->o);
    const char *newest = v->id;
    if (offsite_select_backup(&v->o, v->o.cluster_id, &v->name, 1, &v->id) != CLIENT_OK) {
        return VERIFICATION_NOT_VERIFIED;
    }
    /* A backup in a former location says nothing about an unreachable repository. */
    if (is_offsite && v->o.repository != scheduled && v->o.options->backup == NULL &&
        strcmp(v->id, newest) != 0) {
        (void)client_fail(v->o.client, CLIENT_FAILED, "the newest backup is unavailable");
        return VERIFICATION_NOT_VERIFIED;
    }
    const enum verification_result result = check_backup(v);
    /* The repository may have become unreachable, or the backup may have expired meanwhile. */
    return result == VERIFICATION_FAILED && !is_backup_listed(v) ? VERIFICATION_NOT_VERIFIED
                                                                 : result;
}

/* Prints the end of the file `errors`, and returns the line that best explains a failure: the first
 * one that has the word "error", or else the first one. */
static const char *print_errors(struct offsite_command_context *o, int errors)
{
    char *text = offsite_alloc(o, ERRORS_READ_MAX + 1);
    const off_t size = lseek(errors, 0, SEEK_END);
    const ssize_t len =
        pread(errors, text, ERRORS_READ_MAX, size > ERRORS_READ_MAX ? size - ERRORS_READ_MAX : 0);
    const char *reason = "";
    text[len > 0 ? len : 0] = '\0';
    if (size > ERRORS_READ_MAX) {
        offsite_print("  (the first %s of the errors are left out)",
                      offsite_format_size(o, (uint64_t)size - ERRORS_READ_MAX));
    }
    for (char *line = NULL; (line = strsep(&text, "\n")) != NULL;) {
        const char *own = strstr(line, "backups verify: ");
        text_hide_controls((uint8_t *)line, strlen(line));
        line += own != NULL ? (size_t)(own - line) + strlen("backups verify: ") : 0;
        if (line[0] == '\0' || strncmp(line, "warning: ", strlen("warning: ")) == 0) {
            continue;
        }
        offsite_print("  %s", line);
        if (reason[0] == '\0' || (!strcasestr(reason, "error") && strcasestr(line, "error"))) {
            reason = line;
        }
    }
    return reason;
}

/* A mark takes a lock in the repository, which would keep a backup from deleting old ones. */
static int mark_between_backups(struct verification *v, bool has_passed)
{
    const int lock = open(client_text(v->o.node, "lock_file"), O_RDONLY | O_CLOEXEC);
    (void)flock(lock, LOCK_EX);
    const int code = offsite_mark_verified(&v->o, v->id, v->index, v->name, has_passed);
    if (!has_passed) {
        offsite_mark_twins_as_failed(&v->o, v->index, v->name);
    }
    if (lock >= 0) {
        (void)close(lock);
    }
    return code;
}

/* Runs the checks with standard error in a file, from which the recorded reason is taken. */
static enum verification_result
verify_capturing_errors(struct verification *v,
                        enum verification_result (*check)(struct verification *v),
                        const char **ret_reason)
{
    const int errors = memfd_create("errors", MFD_CLOEXEC);
    const int saved = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0);
    enum verification_result result = VERIFICATION_NOT_VERIFIED;
    client_suspend_json_errors(true);
    if (saved < 0 || dup2(errors, STDERR_FILENO) < 0) {
        *ret_reason = strerrordesc_np(errno);
    } else {
        result = check(v);
        (void)dup2(saved, STDERR_FILENO);
        *ret_reason = result != VERIFICATION_PASSED ? print_errors(&v->o, errors) : v->caveat;
    }
    client_suspend_json_errors(false);
    (void)close(saved);
    (void)close(errors);
    return result;
}

static enum verification_result replay_archive(struct verification *v)
{
    json_t *part = NULL;
    return wal_archive_find_part(&v->o, v->volume, WAL_CHAIN_LATEST, &part) == CLIENT_OK &&
                   may_read_part(v, part)
               ? backup_verify_dump(&v->o, v->volume, part)
               : VERIFICATION_NOT_VERIFIED;
}

/* Passes for a volume without an archive. Sets `*ret_reason` for any other result. */
static enum verification_result verify_archive(struct offsite_command_context *o,
                                               const json_t *volume, const char **ret_reason)
{
    struct verification v = {.o = *o, .volume = volume, .caveat = ""};
    const json_t *record = json_object_get(json_object_get(volume, "backup"), "archive");
    const char *reason = "";
    if (wal_archive_service_of(volume) == NULL || json_object_get(record, "last") == NULL ||
        o->options->backup != NULL || o->options->cluster != NULL) {
        return VERIFICATION_PASSED;
    }
    const enum verification_result result = verify_capturing_errors(&v, replay_archive, &reason);
    if (result != VERIFICATION_PASSED) {
        *ret_reason = offsite_sprintf(o, OFFSITE_OF_ARCHIVE "%s", reason);
    }
    return result;
}

static void report_result(struct verification *v, enum verification_result result,
                          const char *reason)
{
    static const char *const PRINTED[] = {"passed", "not verified", "failed"};
    offsite_print("volume %s: %s%s%s", v->name, PRINTED[result], reason[0] != '\0' ? ": " : "",
                  reason);
    add_result(&v->o, v->name, v->id, result, reason);
}

/* Retention keeps a backup only once it has its mark. If newer backups have displaced it before
 * that, nothing is recorded, and `*ret_has_expired` is set. */
static int verify_one_backup(struct offsite_command_context *o, const json_t *volume,
                             bool *ret_has_expired)
{
    struct verification v = {.o = *o,
                             .volume = volume,
                             .name = client_text(volume, "name"),
                             .id = client_text(json_object_get(volume, "backup"), "id"),
                             .caveat = ""};
    const char *reason = "";
    enum verification_result result = verify_capturing_errors(&v, choose_and_check_backup, &reason);
    const bool is_marked = result != VERIFICATION_NOT_VERIFIED &&
                           mark_between_backups(&v, result == VERIFICATION_PASSED) == CLIENT_OK;
    int code = is_marked && result == VERIFICATION_PASSED ? CLIENT_OK : CLIENT_FAILED;
    *ret_has_expired = code == CLIENT_OK && !is_backup_listed(&v);
    if (*ret_has_expired) {
        offsite_print("volume %s: the repository no longer lists backup %s", v.name, v.id);
        add_result(o, v.name, v.id, VERIFICATION_NOT_VERIFIED, "the backup has expired");
        return CLIENT_FAILED;
    }
    if (code == CLIENT_OK) { /* the dump keeps its mark, whatever becomes of the archive */
        result = verify_archive(o, volume, &reason);
        code = result == VERIFICATION_PASSED ? CLIENT_OK : CLIENT_FAILED;
    }
    /* The volume's status is not updated, so the scheduler verifies this backup again. */
    if (result == VERIFICATION_PASSED && !is_marked) {
        report_result(&v, VERIFICATION_NOT_VERIFIED,
                      "the result could not be stored in the repository");
        return CLIENT_FAILED;
    }
    report_result(&v, result, reason);
    const json_t *last = json_object_get(json_object_get(volume, "backup"), "verification");
    const bool is_skipped = result == VERIFICATION_NOT_VERIFIED;
    /* Only a newer backup that passes ends the alert. */
    if (o->options->backup == NULL && o->options->cluster == NULL &&
        !(is_skipped && cli_fleet_field_is(last, "result", "failed"))) {
        const char *time = is_skipped && cli_fleet_field_is(last, "result", RECORDED[result])
                               ? client_text(last, "time")
                               : offsite_format_current_time(o);
        offsite_record_verification(o, v.name, time, v.id, RECORDED[result], reason);
    }
    return code;
}

static int verify_volume(struct offsite_command_context *o, const json_t *volume)
{
    bool has_expired = false;
    const int code = verify_one_backup(o, volume, &has_expired);
    return has_expired && o->options->backup == NULL ? verify_one_backup(o, volume, &has_expired)
                                                     : code;
}

static int reject_unknown_name(struct offsite_command_context *o, const char *name)
{
    const char *detail = "neither a volume nor a service with volumes";
    add_result(o, name, "", VERIFICATION_NOT_VERIFIED, detail);
    return client_fail(o->client, CLIENT_FAILED, "%s is %s", name, detail);
}

static void add_volumes_with_backups(const json_t *volumes, json_t *names)
{
    JSON_IN_FOREACH (volume, volumes) {
        const json_t *backup = json_object_get(volume, "backup");
        if (cli_fleet_field_is_truthy(backup, "id") &&
            !cli_fleet_field_is(backup, "state", "skipped") &&
            !cli_fleet_field_is_truthy(volume, "detached") &&
            backup_grant_has_volume(client_text(volume, "name"))) {
            (void)json_object_set(names, client_text(volume, "name"), json_true());
        }
    }
}

int backup_verify_volumes(struct offsite_command_context *o)
{
    json_t *names = offsite_keep_json_until_exit(o, json_object());
    json_t *status = NULL;
    json_t *listing = NULL;
    size_t failures = 0;
    if (o->arg_count == 0 && (o->options->project != NULL || o->options->env != NULL)) {
        return cli_usage(o->work->call, "--project and --env require a service or a volume");
    }
    CLIENT_TRY(backup_grant_hide_other_projects(o));
    CLIENT_TRY(offsite_api_get_json(o, OFFSITE_STATUS, &status));
    CLIENT_TRY(offsite_api_get_json(o, CLI_VOLUMES, &listing));
    CLIENT_TRY(volume_restore_resolve_arguments(o, names));
    o->cluster_id = client_text(status, "cluster_id");
    if (o->arg_count == 0) {
        add_volumes_with_backups(json_object_get(listing, "volumes"), names);
        add_volumes_with_backups(json_object_get(listing, CLI_ANONYMOUS_VOLUMES), names);
    }
    if (json_object_size(names) == 0) {
        return client_next(client_fail(o->client, CLIENT_FAILED, "no volume has a backup"),
                           "flotilla backups now takes one");
    }
    for (void *at = json_object_iter(names); at != NULL; at = json_object_iter_next(names, at)) {
        const char *name = json_object_iter_key(at);
        const json_t *volume = cli_volume_find(listing, name);
        CLIENT_TRY(backup_grant_check_volume(o, name));
        const int code = volume != NULL ? verify_volume(o, volume) : reject_unknown_name(o, name);
        failures += code != CLIENT_OK;
    }
    return failures == 0 ? CLIENT_OK
                         : client_fail(o->client, CLIENT_FAILED, "%zu of %zu volumes did not pass",
                                       failures, json_object_size(names));
}
