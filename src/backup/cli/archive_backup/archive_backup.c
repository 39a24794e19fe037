/* Downloads archives into a directory of backups, and deletes those that no backup there names. */
#include "archive_backup/archive_backup.h"

#include "archive_backup/archive_backup_priv.h"
#include "artifact/artifact_store.h"
#include "cli_common/cli_common.h"
#include "cli_common/cli_progress.h"
#include "file/file.h"
#include "store/snapshot_file.h"
#include "text/text.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define PART_SUFFIX ".part"

enum {
    PART_NAME_MAX = ARTIFACT_NAME_MAX + sizeof(PART_SUFFIX)
};

struct archive_download {
    const struct client *client;
    const struct archive_list *list;
    int folder_fd;
    struct archive_intact_missing_counts totals;
    bool is_unsupported; /* the node's version cannot send archives */
    bool is_denied;      /* only the cluster's owner may download archives */
    /* The following fields describe the current archive: */
    size_t index;
    char name[ARTIFACT_NAME_MAX];
    int fd;
    uint64_t offset;
    uint64_t size;
    const char *missing_cause; /* why the cluster cannot supply it; otherwise NULL */
};

/* ---- downloading ----------------------------------------------------------------------------- */

static int report_write_failure(const struct client *client)
{
    return cli_backup_unwritten(client, "cannot write the backup's folder " ARCHIVE_FOLDER,
                                strerrordesc_np(errno));
}

/* Returns the folder of archives, which is created if necessary, or -1 with errno set. */
static int open_or_create_archive_folder(const char *backup_path)
{
    struct stat parent;
    const int parent_fd = archive_open_parent(backup_path);
    if (parent_fd < 0) {
        return -1;
    }
    const bool is_new = mkdirat(parent_fd, ARCHIVE_FOLDER, 0700) == 0;
    /* Root may be in another user's directory, where the name could be a link. */
    const int fd =
        is_new || errno == EEXIST
            ? openat(parent_fd, ARCHIVE_FOLDER, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
            : -1;
    const int cause = errno;
    /* A backup by root must not lock out the later backups of the directory's owner. */
    if (fd >= 0 && is_new && geteuid() == 0 && fstat(parent_fd, &parent) == 0) {
        (void)!fchown(fd, parent.st_uid, parent.st_gid);
    }
    (void)close(parent_fd);
    errno = cause;
    return fd;
}

/* The node may use the same disk, and a full disk stops the node. */
static int check_free_space(const struct archive_download *download)
{
    struct statvfs disk;
    if (fstatvfs(download->folder_fd, &disk) != 0 ||
        disk.f_bavail * disk.f_frsize >= download->size + ARCHIVE_BACKUP_RESERVE_BYTES) {
        return CLIENT_OK;
    }
    return client_fail(download->client, CLIENT_FAILED,
                       "not enough disk space for an archive of %s (%llu bytes): free some space, "
                       "or use a directory on another disk",
                       download->list->entries[download->index].service,
                       (unsigned long long)download->size);
}

static int write_piece(struct archive_download *download, const struct http_reply *reply)
{
    const struct bytes piece = buf_bytes(&reply->body);
    if (piece.len == 0 || text_parse_u64(http_reply_header(reply, BYTES_LITERAL("X-Flotilla-Size")),
                                         &download->size) != ERR_OK) {
        download->missing_cause = "the node sent an incomplete copy";
        return CLIENT_OK;
    }
    if (download->offset == 0) {
        CLIENT_TRY(check_free_space(download));
        archive_show_progress("downloading", download->list, download->index, download->size);
    }
    if (file_write_fd(download->fd, piece) != ERR_OK) {
        return report_write_failure(download->client);
    }
    download->offset += piece.len;
    cli_progress_add(piece.len);
    return CLIENT_OK;
}

static int download_piece(struct archive_download *download)
{
    char target[ARTIFACT_NAME_MAX + 64];
    struct http_reply reply = {0};
    (void)snprintf(target, sizeof(target), "/v1/fleet/archives/%s?offset=%llu", download->name,
                   (unsigned long long)download->offset);
    int code = client_ask(download->client, HTTP1_METHOD_GET, bytes_of_str(target),
                          bytes_of(NULL, 0), &reply);
    CLIENT_TRY(code);
    const struct bytes reason = http_reply_header(&reply, BYTES_LITERAL("X-Flotilla-Reason"));
    if (reply.status == 200) {
        code = write_piece(download, &reply);
    } else if (reply.status == 404) {
        download->missing_cause = "no reachable node has it";
        download->is_unsupported = !bytes_eq_str(reason, err_name(ERR_NOT_FOUND));
    } else if (bytes_eq_str(reason, "may_not_deploy")) {
        download->is_denied = true;
        code = CLIENT_FAILED;
    } else {
        code = client_refused(download->client, &reply);
    }
    http_reply_done(&reply);
    return code;
}

/* Verifies the downloaded file, and gives it its final name. */
static int verify_and_rename_download(struct archive_download *download, const char *part_name)
{
    struct progress progress = {0};
    struct artifact_store_op task = {.hash = download->list->entries[download->index].hash,
                                     .progress = &progress};
    archive_show_progress("verifying", download->list, download->index, 0);
    if (lseek(download->fd, 0, SEEK_SET) != 0 ||
        artifact_store_check_hash(&task, download->fd) != ERR_OK) {
        download->missing_cause = "the node sent a corrupt copy";
        return CLIENT_OK;
    }
    const int folder_fd = download->folder_fd;
    if (fsync(download->fd) != 0 ||
        renameat(folder_fd, part_name, folder_fd, download->name) != 0 || fsync(folder_fd) != 0) {
        return report_write_failure(download->client);
    }
    download->totals.intact++;
    download->totals.copied++;
    return CLIENT_OK;
}

static int download_archive(struct archive_download *download)
{
    char part_name[PART_NAME_MAX];
    const struct release_archive_entry *entry = &download->list->entries[download->index];
    (void)snprintf(part_name, sizeof(part_name), "%s" PART_SUFFIX,
                   artifact_format_name(&entry->hash, download->name));
    (void)unlinkat(download->folder_fd, part_name, 0);
    download->fd =
        openat(download->folder_fd, part_name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (download->fd < 0) {
        return report_write_failure(download->client);
    }
    download->offset = 0;
    download->size = UINT64_MAX;
    download->missing_cause = NULL;
    archive_show_progress("downloading", download->list, download->index, 0);
    int code = CLIENT_OK;
    while (code == CLIENT_OK && download->missing_cause == NULL &&
           download->offset < download->size) {
        code = download_piece(download);
    }
    if (code == CLIENT_OK && download->missing_cause == NULL) {
        code = verify_and_rename_download(download, part_name);
    }
    (void)close(download->fd);
    (void)unlinkat(download->folder_fd, part_name, 0);
    if (download->missing_cause != NULL && !download->is_unsupported) {
        archive_report_missing(download->client->command, entry, download->missing_cause,
                               &download->totals);
    }
    return code;
}

/* Every backup that names an archive shares one copy, so that copy is verified each time. */
static int verify_or_download_archive(struct archive_download *download)
{
    struct err_note note = {{0}};
    uint64_t bytes = 0;
    int fd = -1;
    archive_show_progress("verifying", download->list, download->index, 0);
    const enum err err = archive_open_verified(
        download->folder_fd, &download->list->entries[download->index], &fd, &bytes, &note);
    if (err == ERR_OK) {
        (void)close(fd);
        download->totals.intact++;
        return CLIENT_OK;
    }
    if (err == ERR_CORRUPT) {
        (void)fprintf(stderr, "%s: warning: %s; downloading it again\n", download->client->command,
                      note.text);
    }
    return download_archive(download);
}

int archive_backup_save(const struct client *client, const struct archive_list *list,
                        const char *backup_path, bool *ret_is_denied)
{
    *ret_is_denied = false;
    if (list->count == 0) {
        return CLIENT_OK;
    }
    struct archive_download download = {
        .client = client, .list = list, .folder_fd = open_or_create_archive_folder(backup_path)};
    if (download.folder_fd < 0) {
        return report_write_failure(client);
    }
    int code = CLIENT_OK;
    for (; code == CLIENT_OK && !download.is_unsupported && download.index < list->count;
         download.index++) {
        code = verify_or_download_archive(&download);
    }
    (void)close(download.folder_fd);
    if (download.is_denied) {
        *ret_is_denied = true;
        return CLIENT_OK;
    }
    CLIENT_TRY(code);
    if (download.is_unsupported) {
        (void)printf("The backup does not include release archives and images. They are included "
                     "once the node at %s runs this version.\n",
                     client->addr_text);
        return CLIENT_OK;
    }
    (void)printf("The backup includes %zu of %zu release archives and image parts (%zu new).\n",
                 download.totals.intact, list->count, download.totals.copied);
    return download.totals.missing_required == 0 ? CLIENT_OK : CLIENT_FAILED;
}

/* ---- pruning --------------------------------------------------------------------------------- */

/* Removes from `unused` the archives that the file `name` needs, if that file is a backup. */
static enum err mark_archives_used_by_backup(const char *dir_path, const char *name, json_t *unused,
                                             struct err_note *note)
{
    char path[PATH_MAX];
    char magic[8];
    struct stat file;
    (void)snprintf(path, sizeof(path), "%s/%s", dir_path, name);
    if (stat(path, &file) != 0 || !S_ISREG(file.st_mode)) {
        return ERR_OK;
    }
    const int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    const ssize_t len = fd < 0 ? -1 : read(fd, magic, sizeof(magic));
    const int cause = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    if (len < 0) {
        return err_note_set(note, ERR_IO, "%s: %s", path, strerrordesc_np(cause));
    }
    if (!bytes_eq(bytes_of(magic, (size_t)len), SNAPSHOT_MAGIC)) {
        return ERR_OK;
    }
    struct archive_list list = {0};
    const enum err err = archive_list_read(path, &list, note);
    for (size_t i = 0; i < list.count; i++) {
        char hash[ARTIFACT_NAME_MAX];
        (void)json_object_del(unused, artifact_format_name(&list.entries[i].hash, hash));
    }
    archive_list_done(&list);
    return err;
}

/* Returns an object whose keys are the names of the archives and partial downloads in `folder`. */
static json_t *list_archive_files(DIR *folder)
{
    json_t *names = json_object();
    for (const struct dirent *file = readdir(folder); file != NULL; file = readdir(folder)) {
        struct artifact_hash hash;
        const char *suffix = strchrnul(file->d_name, '.');
        if (artifact_name_parse(bytes_of(file->d_name, (size_t)(suffix - file->d_name)), &hash) &&
            (suffix[0] == '\0' || strcmp(suffix, PART_SUFFIX) == 0)) {
            (void)json_object_set_new(names, file->d_name, json_true());
        }
    }
    return names;
}

static void prune_folder(const char *title, const char *dir_path, DIR *dir, DIR *folder)
{
    struct err_note note = {{0}};
    json_t *unused = list_archive_files(folder);
    enum err err = ERR_OK;
    size_t deleted = 0;
    while (err == ERR_OK && json_object_size(unused) > 0) {
        errno = 0;
        const struct dirent *file = readdir(dir);
        if (file == NULL && errno == 0) {
            break;
        }
        err = file != NULL ? mark_archives_used_by_backup(dir_path, file->d_name, unused, &note)
                           : err_note_set(&note, ERR_IO, "%s", strerrordesc_np(errno));
    }
    for (void *at = json_object_iter(unused); err == ERR_OK && at != NULL;
         at = json_object_iter_next(unused, at)) {
        deleted += unlinkat(dirfd(folder), json_object_iter_key(at), 0) == 0 ? 1 : 0;
    }
    if (err != ERR_OK) {
        (void)fprintf(stderr,
                      "%s: warning: no archive was deleted, because a file that may need it is "
                      "unreadable: %s\n",
                      title, note.text);
    } else if (deleted > 0) {
        (void)printf("deleted %zu %s that no backup needs\n", deleted,
                     deleted == 1 ? "archive" : "archives");
    }
    json_decref(unused);
}

void archive_backup_prune(const char *title, const char *dir_path)
{
    DIR *dir = opendir(dir_path);
    if (dir == NULL) {
        return;
    }
    const int fd =
        openat(dirfd(dir), ARCHIVE_FOLDER, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *folder = fd < 0 ? NULL : fdopendir(fd);
    if (folder != NULL) {
        prune_folder(title, dir_path, dir, folder);
        (void)closedir(folder);
    } else if (fd >= 0) {
        (void)close(fd);
    }
    (void)closedir(dir);
}
