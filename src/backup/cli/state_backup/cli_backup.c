/* flotilla snapshot save and restore: a backup over the API, and back; or a new cluster made of it.
 *
 * Save streams GET /v1/snapshot into FILE.part, verifies every byte of it with the
 * reader that a node uses, and only then gives it its name. Restore sends the file to a node (PUT
 * /v1/snapshot), or is offline, over node/recover (docs/adr/0006-backup-and-restore.md). Memory is
 * bounded in all: one piece, or the system's pages of the file. */
#include "state_backup/cli_backup.h"

#include "archive_backup/archive_backup.h"
#include "cli_common/cli_dump.h"
#include "cli_common/cli_progress.h"
#include "disk/disk.h"
#include "file/file.h"
#include "group/group.h"
#include "loop/loop.h"
#include "mem/mem.h"
#include "payloads/payloads_backup.h"
#include "process/process.h"
#include "recover/recover.h"
#include "state_backup/cli_backup_access_priv.h"
#include "store/snapshot_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    PATH_BYTES = 1024,
    COPY_BYTES = 256 * 1024,
    POLL_TIMEOUT_S = 2,
    META_GROUP = 1,
    NODE_MAX = 255
};

/* ---- a file in its directory ----------------------------------------------------------------- */

struct place {
    char directory[PATH_BYTES];
    char base[SNAPSHOT_NAME_MAX];
};

/* ERR_TOO_LARGE: the path, or the name in it. */
static enum err place_of(const char *path, struct place *ret_place)
{
    const char *slash = strrchr(path, '/');
    struct bytes directory = slash == NULL ? BYTES_LITERAL(".")
                             : slash == path
                                 ? BYTES_LITERAL("/")
                                 : bytes_of((const uint8_t *)path, (size_t)(slash - path));
    const char *base = slash == NULL ? path : slash + 1;
    enum err err = bytes_to_cstr(directory, ret_place->directory, sizeof(ret_place->directory));
    if (err == ERR_OK) {
        err = bytes_to_cstr(bytes_of_str(base), ret_place->base, sizeof(ret_place->base));
    }
    return err == ERR_OK ? ERR_OK : ERR_TOO_LARGE;
}

/* The time of a group's last entry. */
static enum err find_time(void *context, enum table_id table, struct bytes key, struct bytes value)
{
    struct table_applied applied;
    if (table == TABLE_META && table_applied_row(key, value, &applied)) {
        *(clk_ms *)context = applied.time_ms;
    }
    return ERR_OK;
}

/* A backup that was read from end to end. */
struct whole {
    struct recover_backup backup;
    struct snapshot_parts parts;
    struct snapshot_info *infos; /* of the parts */
    struct archive_list archives;
    uint8_t side; /* of the tables that have the state */
    struct backup_access access;
};

/* Finds in the strong map the time of its last entry, the highest term that a data group had, and
 * its credentials. */
static enum err find_row(void *context, enum table_id table, struct bytes key, struct bytes value)
{
    struct whole *whole = context;
    struct recover_backup *backup = &whole->backup;
    struct group group;
    struct table_applied applied;
    enum table_id own;
    if (table == TABLE_META && table_applied_row(key, value, &applied)) {
        whole->side = applied.side;
    }
    if (table_in_state(table, whole->side, &own) && own == TABLE_ACCESS) {
        backup_access_add_row(&whole->access, key, value);
    }
    if (table == TABLE_GROUPS && group_row(key, value, &group) &&
        group.seen.term > backup->groups_term) {
        backup->groups_term = group.seen.term;
    }
    return find_time(&backup->time_ms, table, key, value);
}

static void whole_done(struct whole *whole)
{
    snapshot_parts_done(&whole->parts);
    archive_list_done(&whole->archives);
    json_decref(whole->access.tokens);
    mem_free(whole->infos);
    mem_free(whole->backup.groups);
}

/* Reads every byte of it. In every case whole_done frees what there is. */
static enum err verify(const struct place *place, struct whole *whole, struct err_note *note)
{
    struct snapshot_rows rows = {.row = find_row, .context = whole};
    struct snapshot_dir *dir = NULL;
    enum err err = snapshot_dir_look(place->directory, &dir, note);
    if (err == ERR_OK) {
        err = snapshot_parts_get(dir, place->base, &whole->parts, note);
    }
    if (err == ERR_OK) {
        whole->infos = mem_alloc_array(whole->parts.count, sizeof(*whole->infos));
        whole->backup.groups = mem_alloc_array(whole->parts.count, sizeof(*whole->backup.groups));
    }
    for (uint32_t i = 0; err == ERR_OK && i < whole->parts.count; i++) {
        const struct payloads_backup_part part = {dir, place->base, &whole->parts.list[i]};
        if (i > 0) {
            rows = (struct snapshot_rows){.row = find_time,
                                          .context = &whole->backup.groups[i - 1].time_ms};
        }
        cli_progress_step(0, "verifying part %u of %u of the backup", i + 1, whole->parts.count);
        err = payloads_backup_read(&part, &rows, NULL, &whole->infos[i], note);
        bool meta = err == ERR_OK && whole->infos[i].group == META_GROUP;
        if (err == ERR_OK && (!meta || whole->infos[i].meta.index == 0) && i == 0) {
            err =
                err_note_set(note, ERR_BAD_INPUT,
                             "the file is not a backup: it is a snapshot of group %u at entry %llu",
                             whole->infos[i].group, (unsigned long long)whole->infos[i].meta.index);
        }
    }
    snapshot_dir_close(dir);
    return err;
}

/* ---- save ------------------------------------------------------------------------------------ */

/* The part is whole and synced: verifies it, and gives it its name. Saves its archives first,
 * unless `ret_gaps` is NULL. */
static int publish(const struct client *client, const char *part, const char *path,
                   struct cli_backup_gaps *ret_gaps)
{
    struct place place;
    struct whole whole = {0};
    struct err_note note = {{0}};
    enum err err = place_of(part, &place);
    if (err == ERR_OK) {
        err = verify(&place, &whole, &note);
    }
    if (err == ERR_OK && ret_gaps != NULL) {
        err = archive_list_read(part, &whole.archives, &note);
    }
    if (err == ERR_OK && ret_gaps != NULL) {
        ret_gaps->archives_code =
            archive_backup_save(client, &whole.archives, part, &ret_gaps->archives_denied);
    }
    struct snapshot_info info = err == ERR_OK ? whole.infos[0] : (struct snapshot_info){0};
    uint32_t groups = whole.parts.count;
    whole_done(&whole);
    if (err != ERR_OK) {
        return client_fail(client, CLIENT_FAILED,
                           "the downloaded backup is incomplete or corrupt: %s", note.text);
    }
    int fd = open(place.directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool ok = fd >= 0 && rename(part, path) == 0 && fsync(fd) == 0;
    int cause = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    if (!ok) {
        return cli_backup_unwritten(client, path, strerrordesc_np(cause));
    }
    (void)printf("%s: saved the state up to entry %llu of term %llu, %llu rows, %llu bytes\n", path,
                 (unsigned long long)info.meta.index, (unsigned long long)info.meta.term,
                 (unsigned long long)info.rows, (unsigned long long)info.size_bytes);
    if (groups > 1) {
        (void)printf("The backup includes %u data groups.\n", groups - 1);
    }
    return fflush(stdout) == 0 ? CLIENT_OK : CLIENT_FAILED;
}

int cli_backup_save(const struct client *client, const char *path, bool stale, bool with_archives,
                    struct cli_backup_gaps *ret_gaps)
{
    char part[PATH_BYTES];
    struct place place;
    int len = snprintf(part, sizeof(part), "%s.part", path);
    if (len < 0 || (size_t)len >= sizeof(part) || place_of(part, &place) != ERR_OK) {
        return client_fail(client, CLIENT_USAGE,
                           "the file path or name is too long (a name has at most %d bytes)",
                           SNAPSHOT_NAME_MAX - 6);
    }
    /* Root may be in somebody else's directory: what has this name could be a link, or readable. */
    (void)unlink(part);
    int fd = open(part, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return cli_backup_unwritten(client, part, strerrordesc_np(errno));
    }
    int code = cli_snapshot_download(client, stale, fd);
    off_t size = lseek(fd, 0, SEEK_CUR);
    if (code == CLIENT_OK) {
        code = cli_backup_groups(client, stale, fd, (uint64_t)size, &ret_gaps->lost_groups);
    }
    if (code == CLIENT_OK && fsync(fd) != 0) {
        code = cli_backup_unwritten(client, part, strerrordesc_np(errno));
    }
    (void)close(fd);
    if (code == CLIENT_OK) {
        code = publish(client, part, path, with_archives ? ret_gaps : NULL);
    }
    if (code != CLIENT_OK) {
        (void)unlink(part);
    }
    return code;
}

int cli_snapshot_save(const struct cli_call *call)
{
    struct cli_options options = {.timeout_s = CLI_BACKUP_TIMEOUT_S};
    struct flag_words words;
    struct client client;
    int code = CLIENT_OK;
    if (!cli_read(call, &options, 1, 1, &words, &code)) {
        return code;
    }
    if (options.timeout_s == 0 || options.timeout_s > UINT32_MAX) {
        return cli_usage(call, "--timeout must be at least 1 second");
    }
    code = cli_open(call, &client, options.addr, options.token_file, options.timeout_s);
    CLIENT_TRY(code);
    struct cli_backup_gaps gaps = {0};
    cli_progress_start(call->title);
    code = cli_backup_save(&client, words.at[0], options.stale, false, &gaps);
    cli_progress_stop();
    return code;
}

/* ---- restore into a running cluster ---------------------------------------------------------- */

struct restore_poll {
    struct client client; /* with a short timeout */
    uint64_t size;
};

/* Names the last stage that the node has begun. Older nodes report none. */
static void poll_restore(void *context)
{
    static const char *const stages[][2] = {{"received", "uploading the backup"},
                                            {"verified", "the node verifies the backup"},
                                            {"applied", "the cluster applies the backup"}};
    const struct restore_poll *poll = context;
    struct http_reply reply = {0};
    struct err_note note = {{0}};
    json_t *status = NULL;
    const bool has_status =
        client_try(&poll->client, HTTP1_METHOD_GET, BYTES_LITERAL("/v1/flotilla/status"),
                   bytes_of(NULL, 0), &reply, &note) == ERR_OK &&
        client_parse(buf_bytes(&reply.body), &status) == ERR_OK;
    for (size_t i = 0; has_status && i < COUNT_OF(stages); i++) {
        const uint64_t bytes =
            client_number(json_object_get(status, "restore_bytes"), stages[i][0]);
        if (bytes > 0) {
            cli_progress_step(poll->size, "%s", stages[i][1]);
            cli_progress_add(min_u64(bytes, poll->size));
        }
    }
    json_decref(status);
    http_reply_done(&reply);
}

static int upload(const struct client *client, const char *path, struct bytes body)
{
    struct http_reply reply = {0};
    struct restore_poll poll = {.size = body.len};
    struct err_note note = {{0}};
    const enum err err = client_pin(client, &poll.client, &note);
    if (err != ERR_OK) {
        return client_unanswered(client, err, &note);
    }
    poll.client.timeout_s = POLL_TIMEOUT_S;
    cli_progress_poll(poll_restore, &poll);
    int code = client_ask(client, HTTP1_METHOD_PUT, BYTES_LITERAL("/v1/snapshot"), body, &reply);
    cli_progress_poll(NULL, NULL);
    if (code != CLIENT_OK) {
        return code;
    }
    code = reply.status / 100 == 2 ? CLIENT_OK : client_refused(client, &reply);
    if (code == CLIENT_OK) {
        struct bytes index = http_reply_header(&reply, BYTES_LITERAL("X-Consul-Index"));
        (void)printf("%s: restored into the cluster at entry %.*s\n", path, BYTES_PRINT(index));
        struct bytes left = http_reply_header(&reply, BYTES_LITERAL("X-Flotilla-Left-Out"));
        if (left.len > 0) {
            (void)printf("not restored: %.*s; see restore_left_out in the node's log\n",
                         BYTES_PRINT(left));
        }
        code = fflush(stdout) == 0 ? CLIENT_OK : CLIENT_FAILED;
    } else if (bytes_eq_str(http_reply_header(&reply, BYTES_LITERAL("X-Flotilla-Reason")),
                            err_name(ERR_UNKNOWN))) {
        code = CLIENT_UNREACHABLE; /* no answer to the question whether it happened */
    }
    http_reply_done(&reply);
    return code;
}

/* The file is whole: sends it out of the system's cache. */
static int send_file(const struct client *client, const char *path)
{
    struct stat file = {0};
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    void *map = MAP_FAILED;
    if (fd >= 0 && fstat(fd, &file) == 0) {
        map = mmap(NULL, (size_t)file.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
    }
    size_t size = (size_t)file.st_size;
    int cause = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    if (map == MAP_FAILED) {
        return client_fail(client, CLIENT_FAILED, "%s: %s", path, strerrordesc_np(cause));
    }
    cli_progress_step(0, "restoring the state");
    int code = upload(client, path, bytes_of(map, size));
    (void)munmap(map, size);
    return code;
}

/* Uploads the archives before the state, so that services start at once. Nodes delete archives that
 * no release names after a while, so they are checked again after a restore that may be long. */
static int send_backup(const struct client *client, const char *path)
{
    struct archive_list archives = {0};
    struct err_note note = {{0}};
    int code = CLIENT_OK;
    if (!cli_is_archive(path) && archive_list_read(path, &archives, &note) != ERR_OK) {
        code = client_fail(client, CLIENT_FAILED, "%s", note.text);
    }
    if (code == CLIENT_OK) {
        code = archive_restore_online(client, &archives, path, false);
    }
    if (code == CLIENT_OK) {
        code = send_file(client, path);
    }
    if (code == CLIENT_OK && archive_restore_online(client, &archives, path, true) != CLIENT_OK) {
        (void)client_fail(client, CLIENT_OK,
                          "warning: the state was restored, but its release archives could not be "
                          "checked: see flotilla ps");
    }
    archive_list_done(&archives);
    return code;
}

static int restore_online(const struct cli_call *call, const struct cli_recover_options *options,
                          const char *path)
{
    struct place place;
    struct whole whole = {0};
    struct err_note note = {{0}};
    struct client client;
    uint64_t timeout_s = options->timeout_s == 0 ? CLI_BACKUP_TIMEOUT_S : options->timeout_s;
    if (place_of(path, &place) != ERR_OK || timeout_s > UINT32_MAX) {
        return cli_usage(call, "the file path or name is too long, or --timeout is too large");
    }
    int code = cli_open(call, &client, options->addr, options->token_file, timeout_s);
    cli_progress_start(call->title);
    if (code == CLIENT_OK && !cli_is_archive(path) && verify(&place, &whole, &note) != ERR_OK) {
        code = client_fail(&client, CLIENT_FAILED, "%s", note.text);
    }
    cli_progress_stop();
    if (code == CLIENT_OK && options->secret_file != NULL) {
        code = client_secret_file(&client, options->secret_file);
    } else if (code == CLIENT_OK) {
        client_find_key(&client);
    }
    if (code == CLIENT_OK) {
        backup_access_report_online(&whole.access, &client);
    }
    whole_done(&whole);
    CLIENT_TRY(code);
    const struct cli_work work = {.call = call, .client = client, .options.yes = options->yes};
    CLIENT_TRY(cli_confirm(&work, "Replace all data of the cluster at %s with the backup %s?",
                           client.addr_text, path));
    cli_progress_start(call->title);
    code = send_backup(&client, path);
    cli_progress_stop();
    return code;
}

/* ---- restore into a new cluster -------------------------------------------------------------- */

/* Copies a part into the node's directory as if a leader had sent it: verified, synced, named. */
static enum err copy(const struct place *from, const char *data, const struct snapshot_part *part,
                     const struct snapshot_info *info, struct err_note *note)
{
    char path[PATH_BYTES];
    struct snapshot_dir *source_dir = NULL;
    struct snapshot_dir *dir = NULL;
    struct snapshot_source *source = NULL;
    struct snapshot_sink *sink = NULL;
    struct snapshot_info copied;
    struct snapshot_offer offer = {.group = info->group,
                                   .index = info->meta.index,
                                   .term = info->meta.term,
                                   .size_bytes = info->size_bytes};
    (void)snprintf(path, sizeof(path), "%s/snapshots", data);
    enum err err = snapshot_dir_look(from->directory, &source_dir, note);
    if (err == ERR_OK) {
        err = snapshot_source_open(source_dir, from->base, &source);
    }
    if (err == ERR_OK) {
        err = snapshot_dir_open(path, &dir, note);
    }
    if (err == ERR_OK) {
        err = snapshot_sink_open(dir, &offer, info->size_bytes, &sink, note);
    }
    uint8_t *piece = mem_alloc(COPY_BYTES);
    while (err == ERR_OK && snapshot_sink_offset(sink) < info->size_bytes) {
        uint64_t at = snapshot_sink_offset(sink);
        size_t len = 0;
        uint64_t left = info->size_bytes - at;
        err = snapshot_source_read(source, part->offset + at, piece,
                                   left < COPY_BYTES ? (size_t)left : COPY_BYTES, &len);
        if (err == ERR_OK) {
            err = len > 0 ? snapshot_sink_write(sink, at, bytes_of(piece, len), note)
                          : ERR_INCOMPLETE;
            cli_progress_add(len);
        }
    }
    if (err == ERR_OK) {
        err = snapshot_sink_finish(sink, NULL, &copied, note);
    }
    if (err == ERR_OK && part->messages > 0) {
        const struct payloads_backup_part whole = {source_dir, from->base, part};
        cli_progress_step(0, "copying the messages of data group %u", info->group);
        err = payloads_backup_read(&whole, NULL, data, &copied, note);
    }
    mem_free(piece);
    snapshot_sink_close(sink);
    snapshot_source_close(source);
    snapshot_dir_close(dir);
    snapshot_dir_close(source_dir);
    return err;
}

static enum err copy_all(const struct place *place, const char *data, struct whole *whole,
                         struct err_note *note)
{
    struct recover_backup *backup = &whole->backup;
    enum err err = ERR_OK;
    backup->meta = whole->infos[0].meta;
    backup->group_count = whole->parts.count - 1;
    for (uint32_t i = 0; i < whole->parts.count && err == ERR_OK; i++) {
        const struct snapshot_info *info = &whole->infos[i];
        cli_progress_step(info->size_bytes, "copying part %u of %u of the backup", i + 1,
                          whole->parts.count);
        err = copy(place, data, &whole->parts.list[i], info, note);
        if (i > 0) {
            backup->groups[i - 1].group = info->group;
            backup->groups[i - 1].meta = info->meta;
        }
    }
    return err;
}

struct offline_restore {
    const struct cli_call *call;
    const struct cli_recover_options *options;
    const char *path; /* of the file as it was given, which has the archives beside it */
};

static enum err found(const struct offline_restore *job, const char *path,
                      const struct place *place, struct whole *whole, uint64_t *ret_cluster,
                      struct err_note *note)
{
    const struct cli_recover_options *options = job->options;
    struct loop_config cfg = {.backend = LOOP_BACKEND_EPOLL};
    struct loop *loop = NULL;
    struct disk_loop *disk = NULL;
    uint64_t random[2];
    process_random(random, sizeof(random));
    enum err err = verify(place, whole, note);
    if (err == ERR_OK) {
        err = archive_list_read(path, &whole->archives, note);
    }
    if (err == ERR_OK) {
        err = loop_new(&cfg, &loop, note);
    }
    if (err == ERR_OK) {
        err = disk_loop_open(loop, options->data, true, &disk, note);
    }
    if (err == ERR_OK) {
        err = recover_is_empty(disk_loop_base(disk), note);
    }
    if (err == ERR_OK) {
        err = copy_all(place, options->data, whole, note);
    }
    if (err == ERR_OK) {
        err = archive_restore_offline(job->call->title, &whole->archives, job->path, options->data,
                                      note);
    }
    if (err == ERR_OK) {
        err = recover_note_predecessor(disk_loop_base(disk), &whole->backup.meta.config,
                                       whole->backup.node, note);
    }
    if (err == ERR_OK) {
        err = recover_found(loop, disk_loop_base(disk), &whole->backup, random, ret_cluster, note);
    }
    disk_loop_close(disk);
    loop_free(loop);
    return err;
}

static int restore(void *context, const char *path)
{
    const struct cli_call *call = ((struct offline_restore *)context)->call;
    const struct cli_recover_options *options = ((struct offline_restore *)context)->options;
    struct place place;
    struct whole whole = {.backup = {.node = (raft_node_id)options->id}};
    struct err_note note = {{0}};
    uint64_t cluster = 0;
    if (place_of(path, &place) != ERR_OK) {
        return cli_usage(call, "the file path or name is too long (a name has at most %d bytes)",
                         SNAPSHOT_NAME_MAX - 1);
    }
    enum err err = process_become_owner(options->data, PROCESS_KEEP_READING, &note);
    if (err == ERR_OK) {
        cli_progress_start(call->title);
        err = found(context, path, &place, &whole, &cluster, &note);
        cli_progress_stop();
    }
    if (err == ERR_OK) {
        backup_access_report_offline(&whole.access, call->title);
    }
    const uint32_t services = whole.archives.active_services;
    raft_index index = whole.backup.meta.index;
    whole_done(&whole);
    if (err != ERR_OK) {
        (void)fprintf(stderr, "%s: %s\n", call->title,
                      note.text[0] != '\0' ? note.text : err_text(err));
        return CLIENT_FAILED;
    }
    if (services > 0) {
        (void)fflush(stdout);
        (void)fprintf(
            stderr,
            "%s: warning: the backup's services and jobs (%u) will start with this node, "
            "even if they still run in the old cluster. To prevent that, start the node with "
            "--fleet off. To test a backup, use flotilla cluster snapshot verify.\n",
            call->title, services);
    }
    (void)printf("%s: node %u is the only voter of the new cluster %016llx, with the state up to "
                 "entry %llu. Start it:\n  flotilla server --id %u --data %s\n",
                 options->data, whole.backup.node, (unsigned long long)cluster,
                 (unsigned long long)index, whole.backup.node, options->data);
    return fflush(stdout) == 0 ? CLIENT_OK : CLIENT_FAILED;
}

int cli_snapshot_restore_offline(const struct cli_call *call,
                                 const struct cli_recover_options *options, const char *path)
{
    return cli_with_bare_file(call, path, restore, &(struct offline_restore){call, options, path});
}

int cli_snapshot_restore(const struct cli_call *call)
{
    struct cli_recover_options options = {.id = 0};
    struct flag_words words;
    int code = CLIENT_OK;
    if (!cli_read(call, &options, 1, 1, &words, &code)) {
        return code;
    }
    struct stat file;
    if (stat(words.at[0], &file) == 0 && S_ISDIR(file.st_mode)) {
        return cli_usage(call, "%s is a directory: specify a backup file", words.at[0]);
    }
    const bool is_online = options.addr != NULL || options.context != NULL;
    if ((options.data != NULL) == is_online) {
        return cli_usage(call, "specify one destination: --addr HOST:PORT or --context NAME for a "
                               "running cluster, or --data DIR --id N for a new one");
    }
    if (options.data != NULL && (options.id == 0 || options.id > NODE_MAX)) {
        return cli_usage(call, "--data requires --id N, a node ID from 1 to %d", NODE_MAX);
    }
    if (access(words.at[0], R_OK) != 0) {
        return cli_file_failed(call, words.at[0], strerrordesc_np(errno), NULL);
    }
    return is_online ? restore_online(call, &options, words.at[0])
                     : cli_snapshot_restore_offline(call, &options, words.at[0]);
}
