/* Implements `flotilla snapshot verify`, which tests a backup without restoring it.
 *
 * The command checks every checksum and stream message, decodes every row as a restore does, loads
 * each part into a temporary store as a starting node does, and checks that the data groups and
 * archives that the state names are present. It opens no socket and starts no process. */
#include "archive_backup/archive_backup.h"
#include "cli_common/cli_progress.h"
#include "file_tree/file_tree.h"
#include "group/group.h"
#include "payloads/payloads_backup.h"
#include "restore/restore_rows.h"
#include "state_backup/cli_backup.h"
#include "store/store.h"
#include "stream/stream.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    META_GROUP = 1,
    COPY_BYTES = 8 * 1024 * 1024,
    SCRATCH_PATH_MAX = 1024
};

struct backup_verification {
    const struct client *client; /* only for messages */
    const struct machine_table *machine;
    const char *given_path; /* the backup file, which has the archives beside it */
    const char *path;       /* the same in Flotilla's format; see cli_with_bare_file */
    char scratch[SCRATCH_PATH_MAX];
    struct snapshot_dir *scratch_dir;
    struct store *store;
    struct table_txn *txn; /* of the meta group, while its data groups are checked */
    struct snapshot_parts parts;
    raft_group_id *groups; /* of each part */
    struct restore_rows rows;
    uint64_t row_count;
    uint64_t streams;
    uint64_t missing_streams;
    struct err_note note;
};

static enum err describe_errno(struct backup_verification *self, const char *path)
{
    const int cause = errno;
    return err_note_set(&self->note, err_from_errno(cause), "%s: %s", path, strerrordesc_np(cause));
}

/* ---- the temporary store --------------------------------------------------------------------- */

static enum err open_temporary_store(struct backup_verification *self)
{
    char path[SCRATCH_PATH_MAX + 8];
    struct store_cfg cfg;
    bool is_trusted = false;
    const char *parent = getenv("TMPDIR");
    parent = parent == NULL || parent[0] == '\0' ? "/var/tmp" : parent;
    (void)snprintf(self->scratch, sizeof(self->scratch), "%s/flotilla-verify-XXXXXX", parent);
    if (mkdtemp(self->scratch) == NULL) {
        self->scratch[0] = '\0';
        return err_note_wrap(&self->note, describe_errno(self, parent),
                             "cannot create a temporary directory (set TMPDIR)");
    }
    TRY(snapshot_dir_open(self->scratch, &self->scratch_dir, &self->note));
    (void)snprintf(path, sizeof(path), "%s/state", self->scratch);
    store_cfg_init(&cfg);
    return store_open(path, &cfg, &self->store, &is_trusted, &self->note);
}

static void remove_temporary_store(struct backup_verification *self)
{
    struct err_note ignored = {{0}};
    (void)!store_close(self->store, false, &ignored);
    snapshot_dir_close(self->scratch_dir);
    if (self->scratch[0] != '\0') {
        (void)file_tree_remove(self->scratch, NULL);
    }
}

static enum err copy_snapshot_part_to_file(struct backup_verification *self,
                                           const struct snapshot_part *part, const char *to_path)
{
    const int from = open(self->path, O_RDONLY | O_CLOEXEC);
    if (from < 0) {
        return describe_errno(self, self->path);
    }
    const int to = open(to_path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    enum err err = to < 0 ? describe_errno(self, to_path) : ERR_OK;
    off_t offset = (off_t)part->offset;
    ssize_t len = 1;
    for (uint64_t left = part->size; err == ERR_OK && left > 0 && len > 0; left -= (uint64_t)len) {
        len = sendfile(to, from, &offset, min_u64(left, COPY_BYTES));
        err = len < 0 ? describe_errno(self, to_path) : ERR_OK;
    }
    (void)close(from);
    if (to >= 0) {
        (void)close(to);
    }
    return err;
}

static enum err load_part_into_temporary_store(struct backup_verification *self,
                                               const struct snapshot_part *part,
                                               const struct snapshot_info *info)
{
    char name[SNAPSHOT_NAME_MAX];
    char path[SCRATCH_PATH_MAX + SNAPSHOT_NAME_MAX];
    struct snapshot_info loaded;
    snapshot_name_of(info, name);
    (void)snprintf(path, sizeof(path), "%s/%s", self->scratch, name);
    TRY(copy_snapshot_part_to_file(self, part, path));
    const enum err err = snapshot_load(self->scratch_dir, name, self->store, &loaded, &self->note);
    (void)unlink(path);
    return err;
}

/* ---- the state ------------------------------------------------------------------------------- */

static enum err check_row_is_restorable(void *context, enum table_id stored, struct bytes key,
                                        struct bytes value)
{
    struct backup_verification *self = context;
    cli_progress_add(key.len + value.len);
    restore_rows_clear(&self->rows);
    return restore_rows_add(&self->rows, stored, key, value);
}

static enum err verify_part(struct backup_verification *self,
                            const struct payloads_backup_part *from, uint32_t number)
{
    const struct snapshot_rows rows = {.row = check_row_is_restorable, .context = self};
    struct snapshot_info info;
    cli_progress_step(0, "verifying part %u of %u of the backup", number + 1, self->parts.count);
    restore_rows_init(&self->rows, self->machine);
    const enum err err = payloads_backup_read(from, &rows, NULL, &info, &self->note);
    restore_rows_done(&self->rows);
    TRY(err);
    if ((info.group == META_GROUP) != (number == 0) || (number == 0 && info.meta.index == 0)) {
        return err_note_set(&self->note, ERR_BAD_INPUT,
                            "the file is not a backup: it is a snapshot of group %u at entry %llu",
                            info.group, (unsigned long long)info.meta.index);
    }
    self->groups[number] = info.group;
    self->row_count += info.rows;
    cli_progress_step(0, "loading part %u of %u of the backup", number + 1, self->parts.count);
    return load_part_into_temporary_store(self, from->part, &info);
}

static enum err count_group_streams_and_missing(void *context, const struct group *group)
{
    struct backup_verification *self = context;
    uint32_t streams = 0;
    TRY(stream_directory_count(self->txn, group->id, &streams));
    self->streams += streams;
    for (uint32_t i = 1; i < self->parts.count; i++) {
        if (self->groups[i] == group->id) {
            return ERR_OK;
        }
    }
    self->missing_streams += streams;
    if (group->state == GROUP_SERVING) {
        (void)client_fail(self->client, CLIENT_OK,
                          "warning: the backup lacks data group %u, which has %u streams",
                          group->id, streams);
    }
    return ERR_OK;
}

static enum err find_data_groups_missing_in_backup(void *context, struct table_txn *txn)
{
    struct backup_verification *self = context;
    self->txn = txn;
    return group_each(txn, count_group_streams_and_missing, self);
}

static enum err verify_state(struct backup_verification *self)
{
    char directory[PATH_MAX];
    const char *slash = strrchr(self->path, '/');
    const int len = slash == NULL ? 0 : (int)(slash - self->path) + 1;
    const char *name = self->path + len;
    struct snapshot_dir *dir = NULL;
    (void)snprintf(directory, sizeof(directory), "%.*s%s", len, self->path, len == 0 ? "." : "");
    TRY(snapshot_dir_look(directory, &dir, &self->note));
    enum err err = snapshot_parts_get(dir, name, &self->parts, &self->note);
    if (err == ERR_OK) {
        self->groups = mem_alloc_array(self->parts.count, sizeof(*self->groups));
        err = open_temporary_store(self);
    }
    for (uint32_t i = 0; err == ERR_OK && i < self->parts.count; i++) {
        err = verify_part(self, &(struct payloads_backup_part){dir, name, &self->parts.list[i]}, i);
    }
    if (err == ERR_OK) {
        err = store_look(self->store, META_GROUP, find_data_groups_missing_in_backup, self);
    }
    remove_temporary_store(self);
    snapshot_dir_close(dir);
    return err;
}

/* ---- the command ----------------------------------------------------------------------------- */

static int report_result(const struct backup_verification *self, const struct archive_list *list,
                         const struct archive_intact_missing_counts *archives)
{
    (void)printf("%s\n  state     intact and loadable: %llu rows, %u data groups\n"
                 "  streams   %llu of %llu intact\n  archives  %zu of %zu intact\n",
                 self->given_path, (unsigned long long)self->row_count, self->parts.count - 1,
                 (unsigned long long)(self->streams - self->missing_streams),
                 (unsigned long long)self->streams, archives->intact, list->count);
    if (list->volumes > 0) {
        (void)printf("  volumes   %u, whose data is not in this file\n", list->volumes);
    }
    if (fflush(stdout) != 0) {
        return CLIENT_FAILED;
    }
    if (self->missing_streams > 0 || archives->missing_required > 0 || archives->corrupt > 0) {
        return client_next(client_fail(self->client, CLIENT_FAILED, "the backup is incomplete"),
                           "take a new one with flotilla cluster backup DIR, and copy it together "
                           "with DIR/archives");
    }
    return client_print(self->client, BYTES_LITERAL("The backup can be restored.\n"));
}

static int verify_backup(void *context, const char *path)
{
    struct backup_verification *self = context;
    struct archive_list list = {0};
    struct archive_intact_missing_counts archives = {0};
    self->path = path;
    cli_progress_start(self->client->command);
    enum err err = verify_state(self);
    if (err == ERR_OK) {
        err = archive_list_read(path, &list, &self->note);
    }
    if (err == ERR_OK) {
        archives = archive_backup_verify(self->client->command, &list, self->given_path);
    }
    cli_progress_stop();
    const int code =
        err == ERR_OK
            ? report_result(self, &list, &archives)
            : client_next(client_fail(self->client, CLIENT_FAILED, "%s",
                                      self->note.text[0] != '\0' ? self->note.text : err_text(err)),
                          "%s",
                          err == ERR_NO_SPACE ? "set TMPDIR to a directory with more free space"
                                              : "take a new backup, or verify an older one");
    archive_list_done(&list);
    snapshot_parts_done(&self->parts);
    mem_free(self->groups);
    return code;
}

int cli_snapshot_verify_file(const struct cli_call *call, const struct machine_table *machine,
                             const char *path)
{
    struct backup_verification self = {
        .client = &(struct client){.command = call->title}, .machine = machine, .given_path = path};
    return cli_with_bare_file(call, path, verify_backup, &self);
}

int cli_snapshot_verify(const struct cli_call *call, const struct machine_table *machine)
{
    char newest[PATH_MAX];
    struct cli_options options = {0};
    struct flag_words args;
    struct stat file;
    int code = CLIENT_OK;
    if (!cli_read(call, &options, 1, 1, &args, &code)) {
        return code;
    }
    const char *path = args.at[0];
    if (stat(path, &file) != 0 || access(path, R_OK) != 0) {
        return cli_file_failed(call, path, strerrordesc_np(errno), NULL);
    }
    if (S_ISDIR(file.st_mode)) {
        if (!cli_backup_find_newest(path, newest, sizeof(newest))) {
            return cli_file_failed(
                call, path, "the directory has no dated backup",
                "specify a backup file, or a directory of flotilla cluster backup");
        }
        path = newest;
    }
    return cli_snapshot_verify_file(call, machine, path);
}
