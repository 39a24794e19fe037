/* Sets up what all runs of an instance share: its user, cgroup and secret files. See runner_priv.h.
 *
 * This code may run as root, while the spec comes from the server's user and deserves no more trust
 * than that user. */
#include "shim/runner_priv.h"

#include "file/file.h"
#include "mem/mem.h"
#include "text/text.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

/* In-memory file system for secret files. Its path is the same for all processes of an instance. */
#define FILES_HOME "/dev/shm/"

static enum err read_spec(struct life_setting *setting, const struct wire_fds *fds,
                          struct err_note *note)
{
    struct buf bytes; /* never freed, because the decoded spec points into this buffer */
    struct shim_spec *spec = &setting->spec;
    buf_init(&bytes, WIRE_SPEC_MAX);
    enum err err = file_read_fd(fds->fds[WIRE_FD_SPEC], &bytes, note);
    if (err == ERR_OK) {
        err = wire_spec_decode(buf_bytes(&bytes), spec);
    }
    if (err == ERR_UNSUPPORTED) {
        return err_note_set(note, err,
                            "this node's spawner process is from an older version and cannot start "
                            "this instance: restart the server once (an upgrade is not enough)");
    }
    if (err != ERR_OK || fds->count != WIRE_FD_SOCKETS + spec->socket_count) {
        *spec = (struct shim_spec){0};
        return err_note_set(note, ERR_BAD_INPUT, "the shim received an incomplete start request");
    }
    for (size_t i = 0; i < spec->socket_count; i++) {
        ((struct shim_socket *)(uintptr_t)spec->sockets)[i].fd = fds->fds[WIRE_FD_SOCKETS + i];
    }
    return ERR_OK;
}

/* ---- the user -------------------------------------------------------------------------------- */

static bool is_allowed_user(const struct life_rights *rights, struct bytes user)
{
    struct bytes list = bytes_of_str(rights->users);
    struct bytes item;
    while (text_next_item(&list, &item)) {
        if (bytes_eq(item, user)) {
            return true;
        }
    }
    return false;
}

static void take_passwd(struct life_user *user, const struct passwd *entry)
{
    int count = 0;
    struct stat home;
    user->name = mem_strdup(entry->pw_name);
    if (stat(entry->pw_dir, &home) == 0 && home.st_uid == user->uid) {
        user->home = mem_strdup(entry->pw_dir);
    }
    (void)getgrouplist(user->name, user->gid, NULL, &count);
    user->groups = mem_alloc_array((size_t)count, sizeof(gid_t));
    int found = getgrouplist(user->name, user->gid, user->groups, &count);
    user->group_count = found > 0 ? (size_t)found : 0;
}

static enum err find_user(struct life_setting *setting, const struct life_rights *rights,
                          struct err_note *note)
{
    struct bytes wanted = setting->spec.user;
    char name[LOGIN_NAME_MAX];
    struct life_user *user = &setting->user;
    if (wanted.len == 0 && setting->spec.service.len > 0) {
        return account_take(user, rights->owner, setting->spec.service, note);
    }
    const struct passwd *entry = wanted.len == 0 ? getpwuid(rights->owner)
                                 : bytes_to_cstr(wanted, name, sizeof(name)) == ERR_OK
                                     ? getpwnam(name)
                                     : NULL;
    if (wanted.len > 0 && entry == NULL) {
        return err_note_set(note, ERR_NOT_FOUND,
                            "user %.*s does not exist on this machine: create it",
                            BYTES_PRINT(wanted));
    }
    *user = (struct life_user){.uid = rights->owner, .gid = rights->group};
    if (entry != NULL && entry->pw_uid != rights->owner &&
        (geteuid() != 0 || !is_allowed_user(rights, wanted))) {
        return err_note_set(note, ERR_DENIED,
                            "this node is not allowed to run processes as %.*s: start the server "
                            "as root with --run-as %.*s (an upgrade is not enough)",
                            BYTES_PRINT(wanted), BYTES_PRINT(wanted));
    }
    if (entry != NULL) {
        *user = (struct life_user){.uid = entry->pw_uid, .gid = entry->pw_gid};
        take_passwd(user, entry);
    }
    return ERR_OK;
}

/* ---- files with secrets ---------------------------------------------------------------------- */

void setting_file_path(const struct life_setting *setting, size_t place, char *dest, size_t size)
{
    (void)snprintf(dest, size, FILES_HOME "%s/%zu", setting->tag, place);
}

/* Writes the value of the variable at `index` to its secret file. The file's directory
 * belongs to the shim and is inside a sticky directory, so no other user can plant a file or link
 * on this path. */
static bool write_secret_file(const struct life_setting *setting, size_t place)
{
    char path[PATH_MAX];
    struct bytes value = setting->spec.variables[place].value;
    setting_file_path(setting, place, path, sizeof(path));
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0400);
    if (fd < 0) {
        return false;
    }
    errno = ENOSPC;
    bool ok = write(fd, value.data, value.len) == (ssize_t)value.len &&
              fchown(fd, setting->user.uid, (gid_t)-1) == 0;
    (void)close(fd);
    return ok;
}

static void remove_secret_files(const char *tag)
{
    char path[PATH_MAX];
    struct stat status;
    (void)snprintf(path, sizeof(path), FILES_HOME "%s", tag);
    int dir = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (dir >= 0 && fstat(dir, &status) == 0 && status.st_uid == geteuid()) {
        DIR *listing = fdopendir(dir);
        for (const struct dirent *entry; listing != NULL && (entry = readdir(listing)) != NULL;) {
            (void)unlinkat(dir, entry->d_name, 0);
        }
        if (listing != NULL) {
            (void)closedir(listing);
            dir = -1;
        }
        (void)rmdir(path);
    }
    wire_close(&dir);
}

static enum err write_secret_files(const struct life_setting *setting, struct err_note *note)
{
    char path[PATH_MAX];
    bool has_dir = false;
    (void)snprintf(path, sizeof(path), FILES_HOME "%s", setting->tag);
    remove_secret_files(setting->tag);
    for (size_t i = 0; i < setting->spec.variable_count; i++) {
        if (setting->spec.variables[i].form != SHIM_FILE) {
            continue;
        }
        has_dir = has_dir || mkdir(path, 0711) == 0;
        if (!has_dir || !write_secret_file(setting, i)) {
            return err_note_set(note, ERR_IO, "cannot write the secret files: %s: %s", path,
                                strerrordesc_np(errno));
        }
    }
    return ERR_OK;
}

/* ---- setup and cleanup ----------------------------------------------------------------------- */

enum err setting_limit(struct life_setting *setting, struct err_note *note)
{
    struct cgroup *group = &setting->cgroup;
    cgroup_close(group);
    cgroup_open(group, "/proc", setting->tag);
    bool has_cpu =
        cgroup_has_controller(group, CGROUP_CPU) && cgroup_has_controller(group, CGROUP_PIDS);
    setting->lacks |= (cgroup_has_controller(group, CGROUP_FREEZER) ? 0u : WIRE_LACKS_FREEZER) |
                      (cgroup_has_controller(group, CGROUP_MEMORY) ? 0u : WIRE_LACKS_MEMORY) |
                      (has_cpu ? 0u : WIRE_LACKS_CPU);
    return cgroup_apply_limits(group, &setting->spec.limits)
               ? ERR_OK
               : err_note_set(note, ERR_IO, "cannot set the cgroup limits: %s",
                              strerrordesc_np(errno));
}

static enum err check_files_limit(uint32_t wanted, struct err_note *note)
{
    struct rlimit files = {0, 0};
    (void)getrlimit(RLIMIT_NOFILE, &files);
    return wanted <= files.rlim_max
               ? ERR_OK
               : err_note_set(note, ERR_TOO_LARGE,
                              "limit.files is %u, but this node's hard limit of open files is %ju: "
                              "lower limit.files, or raise the server's limit (LimitNOFILE= or "
                              "ulimit -Hn) and restart the server",
                              wanted, (uintmax_t)files.rlim_max);
}

enum err setting_make(struct life_setting *setting, const struct life_rights *rights,
                      const struct wire_fds *fds, struct err_note *note)
{
    setting->dir = fds->fds[WIRE_FD_DIR];
    setting->init = -1;
    TRY(read_spec(setting, fds, note));
    setting->volumes = mem_alloc_array(setting->spec.volume_count, sizeof(*setting->volumes));
    TRY(check_files_limit(setting->spec.files, note));
    if (container_spec_is_set(&setting->spec.container)) {
        TRY(keeper_prepare(setting, rights, note));
        TRY(volumes_attach(setting, rights->owner, note));
        return setting_limit(setting, note);
    }
    TRY(find_user(setting, rights, note));
    TRY(write_secret_files(setting, note));
    state_make(setting);
    TRY(volumes_attach(setting, rights->owner, note));
    TRY(setting_limit(setting, note));
    return view_prepare(setting, note);
}

void setting_sweep(const char *tag)
{
    struct cgroup group;
    cgroup_open(&group, "/proc", tag);
    cgroup_remove(&group);
    remove_secret_files(tag);
    state_remove(tag);
    container_remove_files(tag);
}
