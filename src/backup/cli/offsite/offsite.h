/* Declarations shared by the `flotilla offsite` commands, which run restic as a child
 * process. A function that returns an int returns an exit code, and has
 * printed any error.
 *
 * A backup consists of several restic snapshots. Each volume, and each node's logs, is streamed
 * into a *part*. All snapshots have the tag cluster:ID. The *main snapshot* is written last, so a
 * backup that is listed is whole. It has the tag part:ID for each of its parts, and these files:
 *
 *   state/       the output of `flotilla backup`
 *   secret       the cluster secret, if there is one
 *   index.json   {"version": 2, "time", "members", "volumes": {NAME: PART}, "logs": {NODE: PART},
 *                 "need_data": {SERVICE: true}, "skipped": {VOLUME: true}, "nodes",
 *                 "gateways": {NODE: ADDRESS}}
 *
 * A *partial* backup is taken for a project's token (ADR 0212). It has no state, and new parts only
 * for the token's volumes. It takes all other parts over from the previous backup.
 *
 * A PART is {"snapshot", "bytes", "time"}. That of a volume also has "node", "made" and
 * "consistent", and for a dump "service" and "restore". That of an anonymous volume has "owner",
 * "path" and "host_number". The services in "need_data" must not start without such a volume.
 *
 * The PART of a volume may have these further fields. Older programs ignore them, but cannot read
 * padding, so only an index with "version" 2 has padded parts.
 *
 *   files        of a dump: the PART with the volume's other files, and "before_load" if the
 *                service file says which those are
 *   project      the volume's owner
 *   run          the time in OFFSITE_RUN_TAG. Parts of a volume with the same run are *twins*
 *   shrunk_from  {"backup", "bytes", "time"} of an earlier, much larger dump
 *   padded       true for a tar archive with padding (offsite_archive.c)
 *   sqlite       the paths of the SQLite databases that were copied consistently
 *   unsafe       [{"system", "path"}] of the databases whose files were copied as they were
 *   open         true if the files are those of a database server that had not shut down
 *   crashed      true if no service ran, and one of those databases had not shut down
 *   left_out     [{"system", "path"}] of the database that the dump replaces
 *
 * Two kinds of parts exist only during a restore. Both have a "service". A user's
 * own dump has its local "file", and the command "load". A part from the archive of logs has
 * the streams "base" and "pieces", and the arguments of the recipe's operation "replay". */
#ifndef OFFSITE_OFFSITE_H
#define OFFSITE_OFFSITE_H

#include "backup_record/backup_record.h"
#include "backup_scheduler/backup_temp.h"
#include "cli_common/cli_common.h"
#include "file_tree/file_tree.h"
#include "text/text.h"

#include <limits.h>
#include <sys/types.h>

#define OFFSITE_STATUS     "/v1/flotilla/offsite"
#define OFFSITE_MEMBERS    "/v1/flotilla/members"
#define OFFSITE_SECRETS    "/v1/fleet/secrets/"
#define OFFSITE_TAG        "flotilla"
#define OFFSITE_PART_TAG   "flotilla-part"
#define OFFSITE_MARK_TAG   "flotilla-verified"
#define OFFSITE_FAILED_TAG "flotilla-failed"
/* Marks the snapshot that a restored cluster writes. Its other tags are the cluster, the sequence
 * number of the newest backup at that time, and OFFSITE_SUCCEEDS_TAG with each predecessor. */
#define OFFSITE_SUCCESSION_TAG "flotilla-succession"
#define OFFSITE_SUCCEEDS_TAG   "succeeds:"
/* Begins the detail of a verification whose backup has passed, but whose archive has not. */
#define OFFSITE_OF_ARCHIVE "the archive: "
#define OFFSITE_PART_PATH  "/data"
/* Main snapshots are ordered by the number after this tag, because a clock may have been wrong. */
#define OFFSITE_SEQUENCE_TAG "sequence:"
/* A main snapshot has this tag for each of its volumes, except in older backups. */
#define OFFSITE_VOLUME_TAG "volume:"
/* A main snapshot has this tag for each hold (retention.h), followed by BACKUP:SECONDS. */
#define OFFSITE_HOLD_TAG "hold:"
/* The backups that one command has stored on several nodes have the same time after this tag. */
#define OFFSITE_RUN_TAG "run:"
/* A partial backup has this tag with its owner, the tag "incomplete", and "partial" in its
 * index. */
#define OFFSITE_PARTIAL_TAG "partial:"
/* The environment variable that has the grant (backup_grant.h). */
#define BACKUP_GRANT_VARIABLE "FLOTILLA_BACKUP_GRANT"
/* Iterates over a JSON object; `at` is for json_object_iter_key and json_object_iter_value. */
#define OFFSITE_FOREACH_KEY(at, object)                                                            \
    for (void *(at) = json_object_iter(object); (at) != NULL;                                      \
         (at) = json_object_iter_next(object, at))
/* A NULL-terminated list of arguments. */
#define OFFSITE_ARGS(...) ((const char *const[]){__VA_ARGS__, NULL})

enum {
    OFFSITE_ID_LEN = 8, /* restic 0.14 reports only so many digits of a new snapshot's ID */
    OFFSITE_INDEX_VERSION = 2,
    OFFSITE_CREDENTIAL_COUNT = 9,
    OFFSITE_POLL_MS = 100,
    OFFSITE_KEEP_DEFAULT = 14
};

/* The variables from which `offsite init` takes a repository's credentials. */
extern const char *const OFFSITE_CREDENTIALS[OFFSITE_CREDENTIAL_COUNT];

struct offsite_options {
    struct cli_options common;
    const char *key;    /* the repository file of a `flotilla backups` verb */
    const char *output; /* the file on the caller's machine that gets a verb's standard output */
    const char *ssh_key;
    const char *known_hosts;
    const char *schedule;
    const char *backup;
    const char *at;
    const char *cluster;
    const char *node;
    const char *project;
    const char *env;
    const char *to;
    const char *as;
    const char *stream;
    const char *secret;
    const char *config;
    const char *peer_listen;
    const char *cluster_secret;
    uint64_t keep;
    uint64_t nodes;
    uint64_t wait_s;
    uint64_t idle_timeout_s; /* 0 for none */
    bool is_offsite_command; /* not `backups`; older scripts rely on its defaults */
    bool logs;
    bool state_only;
    bool dump;
    bool lost;
    bool old_machine_is_off;
};

/* What a partial backup covers. The objects have names as their keys. */
struct offsite_partial {
    const char *owner; /* the volumes' projects */
    json_t *volumes;
    json_t *services; /* those whose backup commands may run */
};

/* The state of one command. */
struct offsite_command_context {
    const struct cli_work *work;
    const struct client *client;
    const struct offsite_options *options;
    /* the positional arguments, without the repository file of a `flotilla offsite` command */
    const char *const *args;
    size_t arg_count;
    const char *key_file; /* the path of the repository file; NULL on behalf of a node */
    json_t *repository;   /* the contents of the repository file */
    json_t *node;    /* see struct backup_variables; NULL unless a node has started this command */
    json_t *earlier; /* the former off-site repositories whose retention lasts; may be NULL */
    const json_t *volumes; /* the cluster's volumes, with their last verifications; may be NULL */
    const json_t
        *volume_names; /* an object of the volumes that offsite_backup stores; NULL for all */
    const struct offsite_partial *partial; /* NULL unless a partial backup is being taken */
    bool is_confined; /* the caller has a grant, and must not learn of locations or clusters */
    /* If not NULL, offsite_api_get_json applies this to each list of volumes. */
    void (*filter_volumes)(const struct offsite_command_context *o, json_t *listing);
    const char *cluster_id; /* of the cluster that is being backed up */
    uint64_t run_ms;        /* for OFFSITE_RUN_TAG; 0 for an off-site backup */
    bool pads_archives;     /* false while nodes of an older version must be able to restore */
    bool reads_stale;       /* see offsite_allow_stale_reads */
    bool is_archive;        /* restic uses the location's archive of logs (wal_archive.h) */
    json_t *results;        /* the array that --json prints; NULL without that flag */
    /* an array of everything that offsite_keep_json_until_exit was given */
    json_t *owned;
    /* a private directory that is deleted when this process ends */
    char dir[BACKUP_TEMP_PATH_MAX];
    int dir_lock;
    struct file_tree_cleaner cleaner;
};

/* ---- offsite_process.c ----------------------------------------------------------------------- */

/* A child process to start. Descriptors that are 0 stand for /dev/null. */
struct offsite_child_process_spec {
    const char *const *argv;
    const char *service;     /* if not NULL, `argv` runs there, and the child relays its streams */
    const char *const *envp; /* NULL to inherit the environment */
    const char *cwd;
    const char *owner_of; /* if not NULL, the child runs as the owner of this path */
    const char *activity; /* if not NULL, this is reported while the child keeps running */
    bool is_urgent;       /* restic keeps the normal priority */
    int input;
    int output;
};

/* Takes the reference to `json`, which then lasts until the command ends. Returns `json`. */
json_t *offsite_keep_json_until_exit(struct offsite_command_context *o, json_t *json);
/* These three return memory that lasts until the command ends. */
void *offsite_alloc(struct offsite_command_context *o, size_t size);
struct bytes offsite_json_text(struct offsite_command_context *o, const json_t *json);
const char *offsite_sprintf(struct offsite_command_context *o, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Prints a line of progress on standard output. */
void offsite_print(const char *format, ...) __attribute__((format(printf, 1, 2)));
const char *offsite_format_size(struct offsite_command_context *o, uint64_t bytes);
/* Returns the UTC time `utc` with its age, such as "2026-12-29 03:00:00 UTC (5h2m old)". */
const char *offsite_format_age(struct offsite_command_context *o, const char *utc);
/* Returns the command line of a verb such as "list" for a hint, with --key if that is needed. */
const char *offsite_format_verb(struct offsite_command_context *o, const char *verb);
const char *offsite_format_current_time(struct offsite_command_context *o);
/* Sends a GET request. The response lasts until the command ends. */
int offsite_api_get_json(struct offsite_command_context *o, const char *target, json_t **ret_json);
/* For a command that only reads. If the cluster has no leader, warns and makes that function read
 * the node's own state. The copies on the nodes need no quorum. */
void offsite_allow_stale_reads(struct offsite_command_context *o);

int offsite_make_temp_dir(struct offsite_command_context *o);
void offsite_remove_temp_dir(struct offsite_command_context *o);
/* Creates a file with mode 0600, which must not exist. */
int offsite_create_private_file(const struct offsite_command_context *o, const char *path,
                                struct bytes contents);

/* Creates a pipe for bulk data. */
int offsite_make_pipe(const struct offsite_command_context *o, int ends[2]);
/* Returns the child's PID, or 0 after printing an error. */
pid_t offsite_spawn_child(const struct offsite_command_context *o,
                          const struct offsite_child_process_spec *child);
/* Waits for the child. Returns CLIENT_FAILED if it has failed or `pid` is 0, and prints nothing. */
int offsite_wait_for_child(pid_t pid);
/* Like offsite_wait_for_child, but reports the child's `activity` meanwhile. */
int offsite_wait_with_progress(const struct offsite_command_context *o,
                               const struct offsite_child_process_spec *child, pid_t pid);
int offsite_run_child(const struct offsite_command_context *o,
                      const struct offsite_child_process_spec *child);
/* Takes `row` for the output of --json. It replaces an earlier row with the same value of `key`. */
void offsite_put_result(struct offsite_command_context *o, const char *key, json_t *row);
/* Discards standard output until the result is passed to offsite_unmute_output. */
int offsite_mute_output(void);
void offsite_unmute_output(int saved);
/* Prints what `flotilla why` does for the service with this cluster-wide name. */
void offsite_explain_service(struct offsite_command_context *o, const char *service);
/* Reads like read(2), but fails with ETIME if nothing arrives within the idle timeout. */
ssize_t offsite_read_with_idle_timeout(const struct offsite_command_context *o, int from,
                                       uint8_t *dest, size_t max);
/* Describes the errno of that function. */
const char *offsite_read_error(struct offsite_command_context *o);
/* Copies until the end of `from`, and prints the progress under `label`. Returns false if a read or
 * a write fails, or if nothing arrives for the option `idle_timeout_s`. */
bool offsite_copy_fd_with_progress(struct offsite_command_context *o, const char *label, int from,
                                   int to, uint64_t *ret_bytes);

/* ---- offsite_repository.c -------------------------------------------------------------------- */

/* Reads and validates the repository file `path`. If `path` is NULL, reads the scheduler's
 * variable instead. */
int offsite_load_repository_file(struct offsite_command_context *o, const char *path);
/* Fails unless the repository may be used on behalf of an API caller. */
int offsite_require_remote(const struct offsite_command_context *o);
/* Returns a child that runs restic on the repository. */
struct offsite_child_process_spec offsite_restic_child_spec(struct offsite_command_context *o,
                                                            const char *const *args);
/* Writes the files that ssh needs into the private directory. */
int offsite_write_ssh_files(struct offsite_command_context *o);
const char *offsite_new_password(struct offsite_command_context *o);
int offsite_init_repository(struct offsite_command_context *o);

/* ---- offsite_copies.c ------------------------------------------------------------------------ */

/* With the location "cluster:", restic can run only after offsite_select_backup, or within
 * offsite_for_each_repository. Both also work with any other location. */
bool offsite_is_cluster_location(const struct offsite_command_context *o);
/* Returns the node or the location of the repository, as the volumes' records name it. */
const char *offsite_recorded_place(struct offsite_command_context *o);
/* Returns as much of that as the caller may know, for messages. */
const char *offsite_where(struct offsite_command_context *o);
const char *offsite_copies_sftp_option(struct offsite_command_context *o);

typedef int offsite_repository_fn(struct offsite_command_context *o, void *context);
/* Calls `visit` for the off-site repository, for that of each reachable node, and for the earlier
 * ones. Continues after a failure, and returns the first one, except of an earlier repository. */
int offsite_for_each_repository(struct offsite_command_context *o, offsite_repository_fn *visit,
                                void *context);
/* Like offsite_choose_backup, but among all repositories, and makes `o` use the chosen one. Without
 * --backup, the result has the newest data of all `count` volumes, or the newest state for 0.
 * The result is NULL, without an error, if no one backup has all of several volumes. */
int offsite_select_backup(struct offsite_command_context *o, const char *own_cluster,
                          const char *const *volumes, size_t count, const char **ret_id);
/* Returns the annotated parts of the newest backup of `o->cluster_id` that has all the volumes,
 * whatever --backup says. Without such a backup, returns NULL, or fails if a repository could not
 * be read. An unreachable node or an earlier repository causes only a warning. */
int offsite_find_parts(const struct offsite_command_context *o, const char *const *volumes,
                       size_t count, json_t **ret_parts);
/* Gives each part of `index` the fields "backup", "repository" and "cluster", and "has_failed" if
 * it has been verified. */
int offsite_annotate_parts(struct offsite_command_context *o, const json_t *index);
/* If the annotated part of volumes[0] in `parts` has failed verification, replaces the parts of all
 * `count` volumes with those of the newest backup in which none has failed. With --backup, only
 * warns. Fails if there is no such backup. */
int offsite_avoid_failed_part(struct offsite_command_context *o, json_t *parts,
                              const char *const *volumes, size_t count);
/* Runs offsite_backup for the off-site repository, or for each node's repository. */
int offsite_back_up_to_location(struct offsite_command_context *o);

/* For a context with `is_archive`. Chooses the repository for the log of `volume`, a row of the
 * list of volumes, and creates it if it does not exist. Its node is 0 for the off-site one. */
int offsite_prepare_archive(struct offsite_command_context *o, const json_t *volume,
                            uint32_t *ret_host);
/* Makes `o` use the repository on that node, unless `host` is 0. */
int offsite_select_host(struct offsite_command_context *o, uint32_t host);

/* ---- offsite_results.c ----------------------------------------------------------------------- */

/* Marks the twins of the volume's part on the reachable nodes, so that a restore avoids them also
 * while the node with the verified part is down. */
void offsite_mark_twins_as_failed(struct offsite_command_context *o, const json_t *index,
                                  const char *volume);
/* Takes `result`, and stores it as the volume's record of this kind. Only warns of a failure. */
void offsite_put_record(struct offsite_command_context *o, const char *kind, const char *volume,
                        json_t *result);
/* These two update the volumes' records (fleet_volume_backup.h), and only warn of a failure. The
 * first records each part of `index` that is not from an earlier backup. */
void offsite_record_backup(struct offsite_command_context *o, const json_t *index, const char *id);
/* `result` is "passed", "failed" or "not_verified". `detail` says why, and may be "". */
void offsite_record_verification(struct offsite_command_context *o, const char *volume,
                                 const char *time, const char *id, const char *result,
                                 const char *detail);

/* ---- offsite_restic.c ------------------------------------------------------------------------ */

/* Returns the last line of the child's output as JSON, or NULL after any failure. */
json_t *offsite_run_child_for_json(struct offsite_command_context *o,
                                   struct offsite_child_process_spec child);
/* Returns the number in the snapshot's OFFSITE_SEQUENCE_TAG, or 0 if it has none. */
uint64_t offsite_sequence_of(const json_t *snapshot);
/* Returns the first 64 KiB of restic's output, which is empty after a failure. */
struct bytes offsite_read_restic_output(struct offsite_command_context *o, const char *const *args);
/* Returns the repository's snapshots with the tag, newest first, as restic describes them. */
int offsite_list_snapshots_by_tag(struct offsite_command_context *o, const char *tag,
                                  json_t **ret_list);
/* Returns the newest mark (retention.h) for the volume in a listed backup, or NULL. */
const json_t *offsite_mark_of(const json_t *backup, const char *volume);
bool offsite_has_failed(const json_t *backup, const char *volume);
/* Returns the last verification of `volume`, a row of the list, if its backup has failed; or
 * NULL. */
const json_t *offsite_failed_verification_of(const json_t *volume);
bool offsite_has_tag(const json_t *snapshot, const char *tag);
/* Returns the rest of the snapshot's tag that begins with `prefix`, or "". */
const char *offsite_tag_value(const json_t *snapshot, const char *prefix);
const char *offsite_cluster_of(const json_t *snapshot);
bool offsite_is_partial(const json_t *snapshot);
/* Returns "complete", "incomplete" or "partial". */
const char *offsite_completeness_of(const json_t *snapshot);
/* True if the cluster has made the snapshot, or has succeeded the cluster that made it. */
bool offsite_belongs_to(const json_t *snapshot, const char *cluster);
/* Records that `cluster` was restored from the backup `id`. It thereby succeeds the backup's
 * cluster and all earlier restores of that cluster, except those that take another backup. */
int offsite_record_succession(struct offsite_command_context *o, const char *id,
                              const char *cluster);
/* Returns the first snapshot in `list` that belongs to the cluster, or NULL. */
const json_t *offsite_newest_of_cluster(const json_t *list, const char *cluster);
/* Runs `restic backup` with `args` in the directory `cwd`, and returns the snapshot's ID.
 * `activity` is reported while it runs. */
int offsite_run_restic_backup(struct offsite_command_context *o, const char *const *args,
                              const char *cwd, const char *activity, const char **ret_id);

/* Transforms a stream on its way to or from restic. `*ret_bytes` is the size of the part. */
struct offsite_filter {
    bool (*copy)(struct offsite_filter *filter, int from, int to, uint64_t *ret_bytes);
};

/* Stores everything that can be read from `from` as a part, and describes it in `part`. In both
 * functions, `filter` may be NULL. */
int offsite_store_stream(struct offsite_command_context *o, const char *label, int from,
                         struct offsite_filter *filter, json_t *part);
/* Reads from the part's field "repository", if the caller has added that field. */
int offsite_fetch_stream(struct offsite_command_context *o, const char *label, const json_t *part,
                         struct offsite_filter *filter, int to);

/* The two halves of offsite_fetch_stream. restic spends half a second on its key before it writes
 * anything, so a reader of many parts opens the next one early. An open stream must be either
 * copied or discarded. */
struct offsite_stream {
    const json_t *part;
    pid_t restic;
    int fd;
};

int offsite_open_stream(const struct offsite_command_context *o, const json_t *part,
                        struct offsite_stream *ret_stream);
int offsite_copy_stream(struct offsite_command_context *o, const char *label,
                        struct offsite_stream stream, struct offsite_filter *filter, int to);
void offsite_discard_stream(struct offsite_stream stream);
/* Reads every part in `parts`, and returns the number of those that fail. */
size_t offsite_verify_parts(struct offsite_command_context *o, const char *kind, json_t *parts);
/* Passes the contents of a part to the standard input of `consumer`. */
int offsite_pipe_part_to_command(struct offsite_command_context *o, const char *label,
                                 const json_t *part, struct offsite_child_process_spec consumer);
/* Returns the ID of the backup that --backup names, or else of the newest backup of the cluster
 * named by --cluster, or else of `own_cluster`. If that is NULL too, the repository must have the
 * backups of only one cluster. With `needs_state`, partial backups do not count. */
int offsite_choose_backup(struct offsite_command_context *o, const char *own_cluster,
                          bool needs_state, const char **ret_id);
/* Reads the index of the backup `id`, and adds the field "id" to it. */
int offsite_read_backup_index(struct offsite_command_context *o, const char *id,
                              json_t **ret_index);
/* Returns the path of the state's file in the private directory, or NULL if there is none. */
const char *offsite_find_state_snapshot_file(struct offsite_command_context *o);
/* Returns the end of a line about a part: a warning if it is inconsistent, otherwise "". */
const char *offsite_consistency_warning(const json_t *part);
/* Fails for the index of a partial backup. */
int offsite_require_state(const struct offsite_command_context *o, const json_t *index);
/* Downloads the main snapshot into the private directory, and returns the path of its state. */
int offsite_download_cluster_state(struct offsite_command_context *o, const json_t *index,
                                   const char **ret_path);

/* ---- offsite_archive.c ----------------------------------------------------------------------- */

/* Stores the files of `volume`, a row of the list of volumes. See volume_live.h for `request`. */
int offsite_store_files(struct offsite_command_context *o, const char *label, const json_t *volume,
                        const char *request, json_t *part);
/* Writes a dump, or a tar archive of files, to `to`, and fails unless it is complete. In the
 * archive, a directory's member may follow its contents. */
int offsite_fetch_part(struct offsite_command_context *o, const char *label, const json_t *part,
                       int to);
/* Writes a tar archive with only the file or directory `path` of a part with files. The members
 * keep their whole paths, such as ./media/a.png. Fails if the part lacks `path`. */
int offsite_fetch_path(struct offsite_command_context *o, const char *label, const json_t *part,
                       const char *path, int to);
/* Returns the part with a volume's files: `part`, or the one beside its dump, or NULL. */
const json_t *offsite_files_of(const json_t *part);
/* Returns the part from which a restore creates the new directory, or NULL for an empty one. */
const json_t *offsite_files_before_load(const json_t *part);
/* Adds the remaining files of `part` to that directory, after the dump's loader has stopped. Notes
 * the generated keys that it has replaced in `part`. */
int offsite_add_files_after_load(struct offsite_command_context *o, const char *label,
                                 const json_t *part, uint32_t node, const char *directory);

/* Like offsite_stage_volumes. If a loader has generated a key that differs from the saved one, the
 * loaded data may depend on it, so the dumps are loaded again with the saved keys in place. */
int offsite_stage_with_saved_keys(struct offsite_command_context *o, json_t *targets);

/* ---- offsite_dump.c -------------------------------------------------------------------------- */

/* The stages of a pipeline whose failure fails a command, even if its script goes on. */
enum offsite_checked_stages {
    OFFSITE_NO_STAGES,
    OFFSITE_INNER_STAGES, /* scripts ignore the status of tools such as pg_restore on purpose */
    OFFSITE_ALL_STAGES
};

/* Returns a child that runs `script` with /bin/sh in the service. */
struct offsite_child_process_spec offsite_shell_spec(struct offsite_command_context *o,
                                                     const char *service, const char *script);
/* Returns a child that runs a backup command in the service. */
struct offsite_child_process_spec offsite_service_command_spec(struct offsite_command_context *o,
                                                               const char *service,
                                                               const char *command,
                                                               enum offsite_checked_stages stages);
/* Like offsite_store_stream, but fails for no bytes, or for the result of compressing no bytes. */
int offsite_store_dump(struct offsite_command_context *o, const char *label, int from,
                       json_t *part);

/* ---- offsite_retention.c --------------------------------------------------------------------- */

/* Records the result of verifying the volume in the backup `id`, whose `index` may be NULL. */
int offsite_mark_verified(struct offsite_command_context *o, const char *id, const json_t *index,
                          const char *volume, bool has_passed);
/* Warns if `part` is a much smaller dump than the volume's part `previous`, which may be NULL.
 * Appends the holds that keep the larger dump to `*tags`, each after a comma. */
void offsite_note_shrunk_dump(struct offsite_command_context *o, const char *label, json_t *part,
                              const json_t *previous, const char *previous_backup,
                              const char **tags);
/* Returns `tags` with the holds that a new backup takes over from the backups `listed`. */
const char *offsite_add_active_holds(struct offsite_command_context *o, const char *tags,
                                     const json_t *listed);
/* Applies the retention after the backup `id` has been stored with `index`. */
int offsite_delete_old_backups(struct offsite_command_context *o, const json_t *index,
                               const char *id);
/* Applies the retention to a repository that gets no more backups, as if it also had `successors`,
 * the backups of the current repository. `index` is that of this cluster's newest one. */
int offsite_expire_superseded(struct offsite_command_context *o, const json_t *successors,
                              const json_t *index, bool *ret_is_empty);

/* ---- offsite_volume.c ------------------------------------------------------------------------ */

/* Returns the service's release that runs, or that would run, with its `file`. */
int offsite_current_release(struct offsite_command_context *o, const char *service,
                            json_t **ret_release);
bool offsite_is_first_volume_of_service(const json_t *file, const char *volume);
/* Returns the volume's name in an entry of a service file's `volumes`. */
const char *offsite_volume_of_entry(struct offsite_command_context *o, const json_t *entry);
bool offsite_is_dump(const json_t *part);
bool offsite_is_empty_archive(const json_t *part);
/* Returns the named volume into which the part of the volume `name` is restored. */
const char *offsite_restored_name(struct offsite_command_context *o, const char *name,
                                  const json_t *part);
/* Says how the service of an anonymous volume gets the data that was restored from `part`. */
void offsite_explain_anonymous_restore(struct offsite_command_context *o, const json_t *part);
/* Posts `action`, such as "stop", for each service that is a key of `names`. */
int offsite_post_action_to_services(struct offsite_command_context *o, json_t *names,
                                    const char *action);
/* Removes a member, and waits until it has left. */
int offsite_remove_member(struct offsite_command_context *o, uint64_t id);
/* Polls `target` until `is_done` returns true for its response, for at most --wait. Fails at once
 * if the target is a service that no longer exists. */
int offsite_poll_api_until(struct offsite_command_context *o, const char *what, const char *target,
                           bool (*is_done)(const json_t *response, const void *context),
                           const void *context);

/* In a target: true if its dump did not load, as opposed to a failed transfer. */
#define OFFSITE_LOAD_HAS_FAILED "load_has_failed"

/* The steps that replace volumes. `targets` has an object for each volume, with "node", and
 * optionally with "part", the "service" that loads its dump, and the "project" of a new volume. */

/* Fails unless each dump has a service that can load it. Changes nothing. */
int offsite_check_loaders(struct offsite_command_context *o, json_t *targets);
/* Removes the volumes' loaders, and waits until their stopped services have ended. */
int offsite_quiesce_volumes(struct offsite_command_context *o, json_t *targets);
/* Does that, fills a new directory for each volume, and adds "node_id" and "directory". */
int offsite_stage_volumes(struct offsite_command_context *o, json_t *targets);
/* Switches the volumes to those directories if `code`, the result of staging, is CLIENT_OK. After
 * any failure, discards the new directories. */
int offsite_switch_volumes(struct offsite_command_context *o, json_t *targets, int code,
                           bool *ret_may_be_mixed);

/* ---- the other commands ---------------------------------------------------------------------- */

int offsite_backup(struct offsite_command_context *o);
/* Runs `body` for a command whose first argument is a repository file. */
int offsite_run_with_repository(const struct cli_work *work,
                                int (*body)(struct offsite_command_context *o));
/* Runs `body` with the repository file `path`, or with the scheduler's variable if that is NULL. */
int offsite_run_with_key_file(const struct cli_work *work, const char *path,
                              int (*body)(struct offsite_command_context *o));
/* Runs `body` without a repository and without a private directory. */
int offsite_run_without_repository(const struct cli_work *work,
                                   int (*body)(struct offsite_command_context *o));
int offsite_set_schedule(struct offsite_command_context *o);
int offsite_list_backups(struct offsite_command_context *o);
struct machine_table;
/* `machine` describes the rows of all subsystems. */
int offsite_verify_backup(struct offsite_command_context *o, const struct machine_table *machine);
int offsite_unschedule(const struct cli_work *work);
int offsite_print_status(const struct cli_work *work, const json_t *status);
int offsite_show_status(const struct cli_work *work);
/* Stores the repository, with the fields of `settings`, as the cluster's schedule. */
int offsite_put_schedule(struct offsite_command_context *o, json_t *settings);

#endif
