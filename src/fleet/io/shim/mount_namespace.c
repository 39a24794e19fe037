/* Builds an instance's mount namespace, with a private /tmp and a read-only mount of its working
 * directory. Writable directories and volumes are mounted below that directory.
 *
 * The working directory keeps its real path. If the instance's user cannot traverse one of the
 * parent directories, an empty file system is mounted over that parent, hiding only what the user
 * could not have seen anyway. The rest of the path is created inside that file system.
 *
 * Root does this on behalf of the server's user, which chooses both the path and the directory.
 * Therefore the directory is passed as a descriptor, no symbolic link is followed, nothing is
 * created outside those empty file systems, and the shim itself never enters the namespace: a child
 * creates it. Source: mount_namespaces(7). */
#include "shim/runner_priv.h"

#include "mem/mem.h"
#include "netplan/netplan.h"
#include "sandbox/sandbox.h"
#include "writable/writable.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <sched.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#define STEP_FLAGS (O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)

/* A detached mount, and its place below the working directory. */
struct detached_mount {
    struct bytes path;
    int tree;
};

static bool user_can_traverse(const struct instance_user *user, const struct stat *dir)
{
    bool in_group = dir->st_gid == user->gid;
    for (size_t i = 0; i < user->group_count; i++) {
        in_group = in_group || dir->st_gid == user->groups[i];
    }
    mode_t bit = dir->st_uid == user->uid ? S_IXUSR : in_group ? S_IXGRP : S_IXOTH;
    return user->uid == 0 || (dir->st_mode & bit) != 0;
}

static bool mount_over(int tree, int dir)
{
    return move_mount(tree, "", dir, "", MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH) == 0;
}

/* Mounts an empty tmpfs over `dir`. Returns a descriptor of its root, or -1 on failure. */
static int mount_tmpfs_over(int dir, const char *mode, dev_t *ret_device)
{
    struct stat status;
    int maker = fsopen("tmpfs", FSOPEN_CLOEXEC);
    if (fsconfig(maker, FSCONFIG_SET_STRING, "mode", mode, 0) != 0 ||
        fsconfig(maker, FSCONFIG_CMD_CREATE, NULL, NULL, 0) != 0) {
        return -1;
    }
    int root = fsmount(maker, FSMOUNT_CLOEXEC, MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV);
    if (!mount_over(root, dir) || fstat(root, &status) != 0) {
        return -1;
    }
    *ret_device = status.st_dev;
    return root;
}

/* Makes the path of the working directory reachable for the instance's user. Returns a descriptor
 * of the mount point, or -1. `own` is the device of the last tmpfs that mount_tmpfs_over mounted,
 * or 0 if there is none. */
static int make_workdir_reachable(const struct instance_context *context, dev_t own)
{
    char *rest = mem_dup_bytes(context->spec.dir);
    int at = open("/", STEP_FLAGS);
    for (const char *name = strsep(&rest, "/"); name != NULL; name = strsep(&rest, "/")) {
        struct stat status;
        if (name[0] == '\0') {
            continue;
        }
        if (fstat(at, &status) != 0) {
            return -1;
        }
        bool is_closed = !user_can_traverse(&context->user, &status);
        if (is_closed) {
            at = mount_tmpfs_over(at, "755", &own);
        }
        if (is_closed || status.st_dev == own) {
            (void)mkdirat(at, name, 0755);
        }
        at = openat(at, name, STEP_FLAGS);
    }
    return at;
}

/* Remounts `tree` as private, nosuid and nodev, and with `flags`. This is the fallback for kernels
 * before 5.12, which lack mount_setattr(2). The tree must already be attached. */
static bool remount_private(int tree, unsigned long flags)
{
    struct statvfs before;
    return fstatvfs(tree, &before) == 0 && fchdir(tree) == 0 &&
           mount(NULL, ".", NULL, MS_PRIVATE, NULL) == 0 &&
           mount(NULL, ".", NULL,
                 MS_REMOUNT | MS_BIND | flags | MS_NOSUID | MS_NODEV |
                     ((before.f_flag & ST_NOEXEC) != 0 ? MS_NOEXEC : 0),
                 NULL) == 0;
}

/* Mounts `tree` over `dir`. The new mount is private, so that the mounts below it stay in this
 * namespace: elsewhere, removing a writable directory would also empty a volume inside it. */
static bool mount_with_private_propagation(int tree, int dir, bool is_writable)
{
    struct mount_attr attr = {.attr_set = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV |
                                          (is_writable ? 0 : MOUNT_ATTR_RDONLY),
                              .propagation = MS_PRIVATE};
    const bool is_set = mount_setattr(tree, "", AT_EMPTY_PATH, &attr, sizeof(attr)) == 0;
    return mount_over(tree, dir) && (is_set || remount_private(tree, is_writable ? 0 : MS_RDONLY));
}

static struct detached_mount clone_mount(struct bytes path, int dir)
{
    return (struct detached_mount){
        path, open_tree(dir, "", OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH)};
}

/* Prepares the mounts of the writable directories and the volumes, in an array that is never freed,
 * and returns their number. */
static size_t clone_writable_mounts(const struct instance_context *context,
                                    struct detached_mount **ret_mounts)
{
    const struct shim_spec *spec = &context->spec;
    size_t max = spec->volume_count;
    for (struct bytes list = spec->writable, path; writable_next_path(&list, &path);) {
        max++;
    }
    struct detached_mount *dest = *ret_mounts = mem_alloc_array(max, sizeof(*dest));
    size_t count = 0;
    for (struct bytes list = spec->writable, path; writable_next_path(&list, &path);) {
        dest[count++] =
            clone_mount(path, writable_open_directory(context->private_dir, path, false));
    }
    for (size_t i = 0; i < spec->volume_count; i++) {
        if (spec->volumes[i].target.len > 0) {
            dest[count++] = clone_mount(spec->volumes[i].target, context->volumes[i].dir);
        }
    }
    return count;
}

/* Opens the router's hosts file, unless the server's user has put something else in its place. */
static int open_hosts_file(uint32_t id)
{
    char name[sizeof(NETPLAN_HOSTS_FORMAT) + 8];
    struct stat home;
    struct stat status;
    (void)snprintf(name, sizeof(name), NETPLAN_HOSTS_FORMAT, id);
    int fd = id != 0 ? open(name, O_PATH | O_NOFOLLOW | O_CLOEXEC) : -1;
    if (fd >= 0 && (fstat(fd, &status) != 0 || stat(".", &home) != 0 || !S_ISREG(status.st_mode) ||
                    status.st_uid != home.st_uid)) {
        wire_close_fd(&fd);
    }
    return fd;
}

static void mount_hosts_file(int tree)
{
    struct mount_attr attr = {.attr_set = MOUNT_ATTR_RDONLY | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV,
                              .propagation = MS_PRIVATE};
    if (tree >= 0) {
        (void)mount_setattr(tree, "", AT_EMPTY_PATH, &attr, sizeof(attr));
        (void)mount_over(tree, open("/etc/hosts", O_PATH | O_CLOEXEC));
    }
}

/* Creates the instance's mount namespace. Runs in a child that exits afterwards, so descriptors
 * need not be closed. */
static bool build_mount_namespace(const struct instance_context *context,
                                  struct wire_passed_fds *ret_mount_fds)
{
    bool has_dir = context->spec.dir.len > 0;
    dev_t own = 0;
    int tree =
        has_dir ? open_tree(context->dir, "", OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH)
                : -1;
    struct detached_mount *mounts = NULL;
    const size_t mount_count = clone_writable_mounts(context, &mounts);
    const int hosts =
        context->has_hosts_file ? clone_mount(BYTES_LITERAL(""), context->hosts_file).tree : -1;
    if (unshare(CLONE_NEWNS) != 0 || mount(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL) != 0) {
        return false;
    }
    if (context->user.is_allocated) {
        service_user_add_to_passwd(context);
    }
    mount_hosts_file(hosts);
    if (context->spec.is_scratch && !sandbox_seal_files(context->state)) {
        return false;
    }
    int root = open("/", STEP_FLAGS);
    int space = open("/proc/self/ns/mnt", O_RDONLY | O_CLOEXEC);
    *ret_mount_fds = (struct wire_passed_fds){{space, root, has_dir ? tree : root}, MOUNT_FDS};
    if (context->spec.private_tmp && mount_tmpfs_over(open("/tmp", STEP_FLAGS), "1777", &own) < 0) {
        return false;
    }
    if (!has_dir) {
        return true;
    }
    bool ok = mount_with_private_propagation(tree, make_workdir_reachable(context, own), false);
    for (size_t i = 0; i < mount_count; i++) {
        ok = ok && mount_with_private_propagation(
                       mounts[i].tree, writable_open_directory(tree, mounts[i].path, false), true);
    }
    return ok;
}

bool mount_namespace_create(struct instance_context *context)
{
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) {
        return false;
    }
    struct wire_message message = {.kind = WIRE_UNKNOWN};
    pid_t child = fork();
    if (child == 0) {
        struct wire_passed_fds mount_fds;
        _exit(build_mount_namespace(context, &mount_fds) &&
                      wire_send(pair[1], &message, &mount_fds) == ERR_OK
                  ? 0
                  : 1);
    }
    uint8_t packet[WIRE_PACKET_MAX];
    bool made = child > 0 && waitpid(child, NULL, 0) == child &&
                wire_receive(pair[0], packet, &message, &context->mount_fds) == ERR_OK;
    wire_close_fd(&pair[0]);
    wire_close_fd(&pair[1]);
    return made;
}

/* Puts a link to each volume at its place in the private directory. */
static bool symlink_volumes_into_workdir(const struct instance_context *context)
{
    bool ok = true;
    for (size_t i = 0; i < context->spec.volume_count && ok; i++) {
        const struct bytes target = context->spec.volumes[i].target;
        const char *path = mem_dup_bytes(target);
        const char *slash = strrchr(path, '/');
        const struct bytes above = {target.data, slash == NULL ? 0 : (size_t)(slash - path)};
        ok =
            target.len == 0 || symlinkat(context->volumes[i].path,
                                         writable_open_directory(context->private_dir, above, true),
                                         slash == NULL ? path : slash + 1) == 0;
    }
    return ok;
}

/* Copies the writable directories into the private directory, as the instance's user. With
 * `is_whole`, adds the volumes and the rest of the release. Runs in a child that exits
 * afterwards. */
static bool copy_into_private_workdir(const struct instance_context *context, bool is_whole)
{
    const struct instance_user *user = &context->user;
    bool ok = geteuid() != 0 || (setgroups(user->group_count, user->groups) == 0 &&
                                 setgid(user->gid) == 0 && setuid(user->uid) == 0);
    ok = ok && (!is_whole || symlink_volumes_into_workdir(context));
    for (struct bytes list = context->spec.writable, path;
         ok && writable_next_path(&list, &path);) {
        const int to = writable_open_directory(context->private_dir, path, true);
        ok = to >= 0 &&
             writable_copy_tree(writable_open_directory(context->dir, path, false), to, false);
    }
    return ok && (!is_whole || writable_copy_tree(
                                   writable_open_directory(context->dir, bytes_of(NULL, 0), false),
                                   context->private_dir, true));
}

static enum err create_private_workdir_copy(struct instance_context *context, bool is_whole,
                                            struct err_note *note)
{
    int status = 0;
    context->private_dir = state_create_private_workdir(context);
    const pid_t child = context->private_dir >= 0 ? fork() : -1;
    if (child == 0) {
        _exit(copy_into_private_workdir(context, is_whole) ? 0 : errno != 0 ? errno : EIO);
    }
    if (child > 0 && waitpid(child, &status, 0) == child && status == 0) {
        return ERR_OK;
    }
    const int cause = child < 0 ? errno : WIFEXITED(status) ? WEXITSTATUS(status) : EINTR;
    wire_close_fd(&context->private_dir);
    return err_note_set(note, ERR_IO, "cannot create the instance's writable directories: %s",
                        strerrordesc_np(cause));
}

enum err mount_namespace_prepare(struct instance_context *context, struct err_note *note)
{
    const struct shim_spec *spec = &context->spec;
    bool has_mounts = spec->writable.len > 0;
    for (size_t i = 0; i < spec->volume_count; i++) {
        has_mounts = has_mounts || spec->volumes[i].target.len > 0;
    }
    if (has_mounts && spec->dir.len == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "writable directories need a release's files");
    }
    context->private_dir = -1;
    context->hosts_file = open_hosts_file(spec->hosts_file);
    context->has_hosts_file = context->hosts_file >= 0;
    if (geteuid() == 0 && (spec->dir.len > 0 || spec->private_tmp || context->user.is_allocated ||
                           context->has_hosts_file)) {
        if (spec->writable.len > 0) {
            TRY(create_private_workdir_copy(context, false, note));
        }
        const bool is_made = mount_namespace_create(context);
        wire_close_fd(&context->private_dir);
        if (is_made) {
            return ERR_OK;
        }
        context->missing_features |= WIRE_MISSING_MOUNTS;
    }
    if (has_mounts) {
        TRY(create_private_workdir_copy(context, true, note));
        wire_close_fd(&context->dir);
        context->dir = context->private_dir;
    }
    return ERR_OK;
}

bool mount_namespace_enter(const struct instance_context *context)
{
    const int *fds = context->mount_fds.fds;
    if (context->mount_fds.count != MOUNT_FDS) {
        return fchdir(context->dir) == 0;
    }
    /* setns fails if the caller shares its root and working directory with another thread, such as
     * a sanitizer's; hence the unshare. setns also moves to the namespace's root, which may differ
     * from the server's root; hence the chroot. */
    return unshare(CLONE_FS) == 0 && setns(fds[MOUNT_FD_NAMESPACE], CLONE_NEWNS) == 0 &&
           fchdir(fds[MOUNT_FD_ROOT]) == 0 && chroot(".") == 0 && fchdir(fds[MOUNT_FD_DIR]) == 0;
}

void mount_namespace_restore_hosts_file(struct instance_context *context)
{
    struct stat wanted;
    struct stat seen;
    if (!context->has_hosts_file || context->mount_fds.count != MOUNT_FDS ||
        fstat(context->hosts_file, &wanted) != 0 ||
        fstatat(context->mount_fds.fds[MOUNT_FD_ROOT], "etc/hosts", &seen, 0) != 0 ||
        (seen.st_dev == wanted.st_dev && seen.st_ino == wanted.st_ino) ||
        memcmp(&seen.st_ctim, &context->hosts_replaced_at, sizeof(seen.st_ctim)) == 0) {
        return;
    }
    context->hosts_replaced_at = seen.st_ctim; /* a mount that fails is not tried again */
    const pid_t child = fork();
    if (child == 0) {
        const int tree = clone_mount(BYTES_LITERAL(""), context->hosts_file).tree;
        mount_hosts_file(mount_namespace_enter(context) ? tree : -1);
        _exit(0);
    }
    if (child > 0) {
        (void)waitpid(child, NULL, 0);
    }
}
