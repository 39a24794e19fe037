/* Copies the log and the base backups of one database into the archive. Each function runs in a
 * process of its own, which may be killed at any point.
 *
 * Invariants:
 *   1. Restic reads a piece from a complete file, and a base is declared only after its data is
 *      stored. So no record describes truncated data.
 *   2. The slot moves past a position only after a stored piece has reached that position.
 *   3. `last_ms` advances only while the target alone can restore that time. The record names
 *      the repository that can restore `last_ms`, also while the archive moves to another one. */
#include "wal_archive/wal_archive_priv.h"

#include "crc/crc32c.h"
#include "fleet_cli/cli_volume.h"
#include "json_in/json_member.h"
#include "loop/loop.h"
#include "manifest/manifest_database.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    /* A shorter piece is stored again with the next commits, which keeps the number of pieces that
     * a restore reads low. Restic stores the repeated data only once. */
    PIECE_CLOSED_MIN = 16 * 1024 * 1024,
    LINE_MAX_BYTES = 512,
    CLOCK_TOLERANCE_MS = 2000
};

/* The first line of an operation's output. */
struct output_line {
    char text[LINE_MAX_BYTES];
    struct bytes rest;
};

static struct bytes take_word(struct output_line *line)
{
    const struct bytes word = bytes_of(line->rest.data, bytes_find(line->rest, ' '));
    line->rest = bytes_from(line->rest, min_u64(word.len + 1, line->rest.len));
    return word;
}

static bool take_number(struct output_line *line, uint64_t *ret_value)
{
    return text_parse_u64(take_word(line), ret_value) == ERR_OK;
}

/* The word comes from a container, and becomes part of a command and of a list of tags. */
static bool take_safe_word(struct output_line *line, char dest[WAL_WORD_MAX])
{
    return bytes_to_cstr(take_word(line), dest, WAL_WORD_MAX) == ERR_OK && dest[0] != '\0' &&
           dest[strspn(dest, "abcdefghijklmnopqrstuvwxyz0123456789_:-")] == '\0';
}

/* Converts a time that an operation has reported to this machine's clock. The operation has begun
 * at `start_ms`. */
static clk_ms convert_time(clk_ms reported_ms, clk_ms start_ms)
{
    return reported_ms + CLOCK_TOLERANCE_MS >= start_ms &&
                   reported_ms <= loop_wall_clock() + CLOCK_TOLERANCE_MS
               ? reported_ms
               : start_ms;
}

/* Returns NULL if that server no longer runs. */
static const json_t *find_primary(const json_t *volume, const struct wal_progress *progress)
{
    return cli_row(json_object_get(volume, "servers"), "node_id", progress->primary);
}

static struct offsite_child_process_spec operation_spec(struct offsite_command_context *o,
                                                        const json_t *server, const char *operation)
{
    return offsite_service_command_spec(o, client_text(server, "service"),
                                        offsite_sprintf(o, MANIFEST_ARCHIVE_RECIPE "%s", operation),
                                        OFFSITE_NO_STAGES);
}

/* Returns a file with the operation's output, whose position is after the first line. The file
 * lasts until this process ends. */
static int run_operation(struct offsite_command_context *o, const json_t *server,
                         const char *operation, struct output_line *line, int *ret_fd)
{
    struct offsite_child_process_spec child = operation_spec(o, server, operation);
    child.output = open(o->dir, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    if (child.output < 0) {
        return client_fail(o->client, CLIENT_FAILED, "cannot create a file in %s: %s", o->dir,
                           strerrordesc_np(errno));
    }
    *ret_fd = child.output;
    CLIENT_TRY(offsite_run_child(o, &child));
    const ssize_t len = pread(child.output, line->text, sizeof(line->text), 0);
    line->rest = bytes_of(line->text, len > 0 ? (size_t)len : 0);
    line->rest.len = bytes_find(line->rest, '\n');
    (void)lseek(child.output, (off_t)line->rest.len + 1, SEEK_SET);
    return CLIENT_OK;
}

static const char *format_tags(struct offsite_command_context *o, const char *kind,
                               const json_t *volume, const struct wal_record *record)
{
    return offsite_sprintf(
        o, "%s,cluster:%s," OFFSITE_VOLUME_TAG "%s,chain:%.*s,from:%llu,to:%llu,at:%llu", kind,
        o->cluster_id, client_text(volume, "name"), BYTES_PRINT(record->chain),
        (unsigned long long)record->from, (unsigned long long)record->to,
        (unsigned long long)record->time_ms);
}

/* Stores the rest of `input`. With --force, restic does not list the snapshots to find a parent. */
static int store_input(struct offsite_command_context *o, const char *tags, int input,
                       const json_t **ret_summary)
{
    struct offsite_child_process_spec restic = offsite_restic_child_spec(
        o, OFFSITE_ARGS("backup", "--json", "--quiet", "--force", "--tag", tags, "--stdin",
                        "--stdin-filename", OFFSITE_PART_PATH));
    restic.input = input;
    restic.is_urgent = !bytes_has_prefix(bytes_of_str(tags), BYTES_LITERAL(WAL_DATA_TAG));
    *ret_summary = offsite_run_child_for_json(o, restic);
    return strlen(client_text(*ret_summary, "snapshot_id")) >= OFFSITE_ID_LEN
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED, "restic could not write to %s",
                             offsite_where(o));
}

/* ---- pieces ---------------------------------------------------------------------------------- */

/* The lock keeps two workers from creating the same repository. */
static int open_target(struct offsite_command_context *o, const json_t *volume,
                       struct wal_progress *progress)
{
    if (!progress->has_target) {
        const int lock =
            open(offsite_sprintf(o, "%s/lock", o->dir), O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
        uint32_t host = 0;
        (void)flock(lock, LOCK_EX);
        const int code = offsite_prepare_archive(o, volume, &host);
        if (code == CLIENT_OK) {
            wal_archive_remove_lock(o, &progress->expiry);
        }
        (void)close(lock);
        CLIENT_TRY(code);
        progress->has_target = true;
        progress->base_end = host == progress->host ? progress->base_end : 0;
        progress->host = host;
        progress->idle_snapshot[0] = '\0';
    }
    return offsite_select_host(o, progress->host);
}

static int read_piece(struct offsite_command_context *o, const json_t *server,
                      struct wal_progress *next, struct wal_record *piece, int *ret_fd)
{
    const char *directory = client_text(server, "directory");
    json_t *service = NULL;
    CLIENT_TRY(offsite_api_get_json(
        o, offsite_sprintf(o, CLI_FLEET_SERVICES "/%s", client_text(server, "service")), &service));
    const char *operation = offsite_sprintf(
        o, "read_log %08x '%s' %llu '%s' %d %llu", crc32c(0, directory, strlen(directory)),
        next->chain, (unsigned long long)next->closed, next->idle_snapshot, WAL_PIECE_MAX,
        (unsigned long long)client_number(json_object_get(service, "limit"), "disk"));
    struct output_line line = {0};
    struct stat file;
    CLIENT_TRY(run_operation(o, server, operation, &line, ret_fd));
    const uint64_t line_bytes = line.rest.len + 1;
    if (!take_safe_word(&line, next->chain) || !take_number(&line, &piece->from) ||
        !take_number(&line, &piece->to) || !take_number(&line, &piece->marker) ||
        !take_number(&line, &piece->time_ms) || !take_safe_word(&line, next->idle_snapshot) ||
        piece->to < piece->from || fstat(*ret_fd, &file) != 0 ||
        (uint64_t)file.st_size != line_bytes + piece->to - piece->from) {
        return client_fail(o->client, CLIENT_FAILED, "the database has returned an incomplete log");
    }
    piece->chain = bytes_of_str(next->chain);
    next->primary = cli_fleet_uint_field(server, "node_id");
    return CLIENT_OK;
}

/* Only a primary returns a piece. */
static int read_piece_of_primary(struct offsite_command_context *o, const json_t *volume,
                                 struct wal_progress *next, struct wal_record *piece, int *ret_fd)
{
    const struct wal_progress known = *next;
    const json_t *last = find_primary(volume, &known);
    if (last != NULL && read_piece(o, last, next, piece, ret_fd) == CLIENT_OK) {
        return CLIENT_OK;
    }
    JSON_IN_FOREACH (server, json_object_get(volume, "servers")) {
        *next = known;
        if (server != last && read_piece(o, server, next, piece, ret_fd) == CLIENT_OK) {
            return CLIENT_OK;
        }
    }
    return client_fail(o->client, CLIENT_FAILED, "the database has no primary");
}

int wal_archive_store_piece(struct offsite_command_context *o, const json_t *volume,
                            struct wal_progress *progress)
{
    struct wal_record piece = {0};
    const json_t *summary = NULL;
    int log = -1;
    CLIENT_TRY(open_target(o, volume, progress));
    struct wal_progress next = *progress;
    progress->has_backlog = false;
    const clk_ms start_ms = loop_wall_clock();
    CLIENT_TRY(read_piece_of_primary(o, volume, &next, &piece, &log));
    progress->primary = next.primary;
    const clk_ms reported_ms = piece.time_ms;
    piece.time_ms = convert_time(reported_ms, start_ms);
    if (strcmp(next.chain, progress->chain) != 0) { /* the cluster must learn of it in any case */
        memcpy(progress->chain, next.chain, sizeof(next.chain));
        progress->closed = progress->stored = progress->base_end = 0;
        progress->idle_snapshot[0] = '\0';
    }
    const bool is_idle = piece.to == piece.from;
    const char *tags = offsite_sprintf(
        o, "%s,marker:%llu,clock:%llu", format_tags(o, WAL_PIECE_TAG, volume, &piece),
        (unsigned long long)piece.marker, (unsigned long long)reported_ms);
    if (!is_idle && store_input(o, tags, log, &summary) != CLIENT_OK) {
        progress->has_target = false;
        return CLIENT_FAILED;
    }
    memcpy(progress->idle_snapshot, next.idle_snapshot, sizeof(next.idle_snapshot));
    progress->closed = piece.to - piece.from >= PIECE_CLOSED_MIN ? piece.to : piece.from;
    progress->stored = is_idle ? progress->stored : piece.to;
    progress->stored_ms = piece.time_ms;
    progress->has_backlog = !is_idle && piece.marker == 0;
    if (progress->base_end > 0 && progress->stored > progress->base_end && !progress->has_backlog) {
        progress->last_ms = piece.time_ms;
        progress->last_end = progress->stored;
        progress->last_host = progress->host;
    }
    return CLIENT_OK;
}

int wal_archive_release_logs(struct offsite_command_context *o, const json_t *volume,
                             struct wal_progress *progress)
{
    JSON_IN_FOREACH (server, json_object_get(volume, "servers")) {
        const struct offsite_child_process_spec child = operation_spec(o, server, "release_log");
        if (server != find_primary(volume, progress)) {
            (void)offsite_run_child(o, &child); /* the next worker tries again */
        }
    }
    return CLIENT_OK;
}

/* ---- bases ----------------------------------------------------------------------------------- */

static int store_base_data(struct offsite_command_context *o, const json_t *volume,
                           const json_t *server, struct wal_record *base, const char **ret_id)
{
    struct offsite_child_process_spec producer = operation_spec(o, server, "base_backup");
    const json_t *summary = NULL;
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return client_fail(o->client, CLIENT_FAILED, "cannot create a pipe: %s",
                           strerrordesc_np(errno));
    }
    producer.output = ends[1];
    const pid_t pid = offsite_spawn_child(o, &producer);
    (void)close(ends[1]);
    const int code = store_input(o, format_tags(o, WAL_DATA_TAG, volume, base), ends[0], &summary);
    (void)close(ends[0]);
    CLIENT_TRY(offsite_wait_for_child(pid));
    base->size = client_number(summary, "total_bytes_processed");
    *ret_id = client_text(summary, "snapshot_id");
    return code;
}

/* `base` has the chain, and a position from which the target has the log. */
static int take_base(struct offsite_command_context *o, const json_t *volume, const json_t *server,
                     struct wal_record *base)
{
    const json_t *summary = NULL;
    const char *data = "";
    struct output_line line = {0};
    int output = -1;
    CLIENT_TRY(store_base_data(o, volume, server, base, &data));
    CLIENT_TRY(run_operation(o, server,
                             offsite_sprintf(o, "log_position %.*s", BYTES_PRINT(base->chain)),
                             &line, &output));
    if (!take_number(&line, &base->to) || !take_number(&line, &base->time_ms)) {
        return client_fail(o->client, CLIENT_FAILED,
                           "the data was replaced during the base backup");
    }
    base->time_ms = convert_time(base->time_ms, loop_wall_clock());
    (void)lseek(output, 0, SEEK_SET); /* restic rejects an empty input */
    return store_input(o,
                       offsite_sprintf(o, "%s,size:%llu,data:%.*s",
                                       format_tags(o, WAL_BASE_TAG, volume, base),
                                       (unsigned long long)base->size, OFFSITE_ID_LEN, data),
                       output, &summary);
}

int wal_archive_renew_base(struct offsite_command_context *o, const json_t *volume,
                           struct wal_progress *progress)
{
    const char *name = client_text(volume, "name");
    const struct wal_record head = {.chain = bytes_of_str(progress->chain),
                                    .to = progress->stored,
                                    .time_ms = progress->stored_ms};
    json_t *snapshots = offsite_keep_json_until_exit(o, json_array());
    CLIENT_TRY(offsite_select_host(o, progress->host));
    CLIENT_TRY(wal_archive_list_snapshots(o, offsite_sprintf(o, OFFSITE_VOLUME_TAG "%s", name),
                                          wal_archive_list_lineage(o, o->cluster_id), snapshots));
    const struct wal_catalog catalog = wal_archive_read_catalog(o, snapshots, name);
    const struct wal_record *base = wal_chain_find_base(&catalog, &head);
    const bool was_known = progress->base_end > 0;
    struct wal_record taken = {.is_base = true, .chain = head.chain, .from = head.to};
    progress->base_end = base != NULL ? base->to : 0;
    progress->first_ms = wal_chain_find_neighbors(&catalog, 0).after_ms;
    if (progress->gap.after_ms <= progress->first_ms) {
        progress->gap = (struct wal_neighbors){0};
    }
    progress->lacks_new_bases = base != NULL && head.time_ms > base->time_ms + 2 * WAL_CHAIN_DAY_MS;
    /* The archiver first learns that a base exists or is gone, because a new one may take hours. */
    if (was_known != (base != NULL) || (base != NULL && !wal_chain_is_base_due(base, &head))) {
        return CLIENT_OK;
    }
    CLIENT_TRY(take_base(o, volume, find_primary(volume, progress), &taken));
    progress->lacks_new_bases = false;
    progress->idle_snapshot[0] = '\0'; /* the base needs a marker after its end */
    progress->base_end = base != NULL ? base->to : taken.to;
    const clk_ms covered_ms = (taken.time_ms + 999) / 1000 * 1000;
    const clk_ms before_ms = wal_chain_find_neighbors(&catalog, taken.time_ms).before_ms;
    progress->first_ms = progress->first_ms > 0 ? progress->first_ms : covered_ms;
    if (base == NULL && before_ms > 0) {
        progress->gap = (struct wal_neighbors){before_ms, covered_ms};
    }
    return CLIENT_OK;
}

void wal_archive_record(struct offsite_command_context *o, const char *volume,
                        const struct wal_progress *progress, const char *error)
{
    offsite_put_record(
        o, "archive", volume,
        json_pack("{s:b,s:I,s:s,s:s,s:I,s:I,s:I,s:I,s:I,s:o*}", "consistent",
                  !progress->lacks_new_bases, "position", (json_int_t)progress->last_end, "time",
                  offsite_format_current_time(o), "id", progress->chain, "node_id",
                  (json_int_t)(progress->last_ms > 0 ? progress->last_host : progress->host),
                  "gap_start_ms", (json_int_t)progress->gap.before_ms, "gap_end_ms",
                  (json_int_t)progress->gap.after_ms, "first_ms", (json_int_t)progress->first_ms,
                  "last_ms", (json_int_t)progress->last_ms, "detail", json_string(error)));
}
