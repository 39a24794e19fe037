/* Prepares the runtime's bundle for one run: the root file system, the sources of the mounts, and
 * config.json.
 *
 * Every source is cloned from a descriptor and attached inside the bundle, so the runtime resolves
 * no path that anybody but root can change. The flags of these mounts are locked in the container's
 * user namespace. Source: mount_namespaces(7). */
#include "container/container_priv.h"

#include "file/file.h"
#include "file_tree/file_tree.h"
#include "network/veth.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <sched.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    ROOT_ID = MANIFEST_CONTAINER_ID_BASE,
    TEXT_BYTES_MAX = 64 * 1024 * 1024,
    RUN_PATH_MAX = 512
};

static void add_mount(struct container_oci_bundle *bundle, struct container_mount mount)
{
    bundle->mounts = mem_resize(bundle->mounts, (bundle->mount_count + 1) * sizeof(mount));
    size_t at = bundle->mount_count++;
    for (; at > 0 && bundle->mounts[at - 1].target.len > mount.target.len; at--) {
        bundle->mounts[at] = bundle->mounts[at - 1];
    }
    bundle->mounts[at] = mount;
}

int container_clone_tree(int dir, const char *path, bool is_writable)
{
    struct mount_attr attr = {.attr_set = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV |
                                          (is_writable ? 0 : MOUNT_ATTR_RDONLY),
                              .propagation = MS_PRIVATE};
    const int tree = open_tree(dir, path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH);
    return tree >= 0 && mount_setattr(tree, "", AT_EMPTY_PATH, &attr, sizeof(attr)) == 0 ? tree
                                                                                         : -1;
}

/* Adds a bind mount. The first arguments are those of container_clone_tree. */
static enum err add_bind_mount(struct container_oci_bundle *bundle, int dir, const char *path,
                               struct bytes target, bool is_writable, struct err_note *note)
{
    const int tree = container_clone_tree(dir, path, is_writable);
    if (tree < 0) {
        return err_note_set(note, ERR_IO,
                            "cannot mount %.*s: %s; containers need Linux 5.12 and CAP_SYS_ADMIN",
                            BYTES_PRINT(target), strerrordesc_np(errno));
    }
    add_mount(bundle, (struct container_mount){.target = target, .tree = tree});
    return ERR_OK;
}

/* Adds an entry of container.mounts. The source must belong to the server's user, because root can
 * reach files that this user cannot. */
static enum err add_release_file_mount(struct container_oci_bundle *bundle, struct bytes entry,
                                       struct err_note *note)
{
    const struct container *container = bundle->container;
    const struct manifest_text_pair pair = manifest_split_at_separator(entry, ':');
    const struct open_how how = {.flags = O_PATH | O_CLOEXEC,
                                 .resolve = RESOLVE_BENEATH | RESOLVE_NO_XDEV};
    struct stat status;
    char *path = mem_dup_bytes(pair.first);
    const int fd = (int)syscall(SYS_openat2, container->dir, path, &how, sizeof(how));
    mem_free(path);
    if (fd < 0 || fstat(fd, &status) != 0 || status.st_uid != container->owner ||
        !(S_ISDIR(status.st_mode) || S_ISREG(status.st_mode))) {
        return err_note_set(note, ERR_NOT_FOUND,
                            "container.mounts: %.*s is not among the release's files: check "
                            "\"dir\" and \"ignore\"",
                            BYTES_PRINT(pair.first));
    }
    TRY(add_bind_mount(bundle, fd, "", pair.second, false, note));
    for (size_t i = 0; i < bundle->mount_count; i++) {
        bundle->mounts[i].is_from_release |= bundle->mounts[i].target.data == pair.second.data;
    }
    return ERR_OK;
}

static enum err add_configured_mounts(struct container_oci_bundle *bundle, struct err_note *note)
{
    const struct container_spec *spec = bundle->container->spec;
    char init[PATH_MAX];
    if (!container_find_program(CONTAINER_INIT, init)) {
        return err_note_set(note, ERR_NOT_FOUND,
                            CONTAINER_INIT " is not installed on this node: install it");
    }
    TRY(add_bind_mount(bundle, AT_FDCWD, init, BYTES_LITERAL(CONTAINER_INIT_AT), false, note));
    for (struct bytes list = spec->tmpfs, word; container_next_list_item(&list, &word);) {
        const struct manifest_text_pair pair = manifest_split_at_separator(word, ':');
        add_mount(bundle, (struct container_mount){pair.first, pair.second, .tree = -1});
    }
    for (struct bytes list = spec->mounts, word; container_next_list_item(&list, &word);) {
        TRY(add_release_file_mount(bundle, word, note));
    }
    for (size_t i = 0; i < bundle->container->volume_count; i++) {
        const struct container_volume *volume = &bundle->container->volumes[i];
        if (access(volume->hold->path, F_OK) != 0) {
            return container_errno_error(note, "find the directory of a volume");
        }
        if (volume->subpath.len == 0) {
            TRY(add_bind_mount(bundle, volume->hold->dir, "", volume->target, !volume->is_read_only,
                               note));
        }
    }
    return ERR_OK;
}

/* Returns the image's directory from which the volume is filled, or -1 if there is none. */
static int open_image_directory(int root, const struct container_volume *volume)
{
    char *target = mem_dup_bytes(volume->target);
    const int dir =
        volume->skips_copy ? -1 : container_open_in_root(root, target, O_RDONLY | O_DIRECTORY);
    mem_free(target);
    return dir;
}

/* The recipes of PostgreSQL set this variable, because their images give its user different IDs. */
static bool owns_first_volume(const struct container *container)
{
    bool found = false;
    for (char **at = container->variables; *at != NULL; at++) {
        found = found || strcmp(*at, "FLOTILLA_OWNS_VOLUME=1") == 0;
    }
    return found && container->volume_count > 0 && !container->volumes[0].is_read_only &&
           container->volumes[0].subpath.len == 0;
}

/* If the image has no directory at the volume's path, a new volume goes to the container's user, as
 * the directory that a Compose file would mount there belongs to its author. */
static enum err seed_volume(const struct container_oci_bundle *bundle,
                            const struct container_volume *volume, int image_dir,
                            struct err_note *note)
{
    TRY(volume_seed_from_image(volume->hold->path, image_dir, note));
    if (image_dir >= 0 || volume->skips_copy || volume->is_read_only ||
        !volume_is_unclaimed(volume->hold)) {
        return ERR_OK;
    }
    return volume_change_owner(volume->hold, ROOT_ID + bundle->user.uid, ROOT_ID + bundle->user.gid,
                               note);
}

/* Fills empty volumes from the image. Then adds the mounts of subpaths, which may be among the
 * copied files. */
static enum err seed_volumes_and_add_subpaths(struct container_oci_bundle *bundle, int root,
                                              struct err_note *note)
{
    const struct container *container = bundle->container;
    for (size_t i = 0; i < container->volume_count; i++) {
        const struct container_volume *volume = &container->volumes[i];
        if (volume->subpath.len == 0) {
            TRY(seed_volume(bundle, volume, open_image_directory(root, volume), note));
        }
    }
    if (owns_first_volume(container)) {
        TRY(volume_change_owner(container->volumes[0].hold, ROOT_ID + bundle->user.uid,
                                ROOT_ID + bundle->user.gid, note));
    }
    for (size_t i = 0; i < container->volume_count; i++) {
        const struct container_volume *volume = &container->volumes[i];
        int source = -1;
        if (volume->subpath.len > 0) {
            TRY(volume_open_subpath(volume->hold->path, volume->subpath,
                                    open_image_directory(root, volume), &source, note));
            TRY(add_bind_mount(bundle, source, "", volume->target, !volume->is_read_only, note));
        }
    }
    return ERR_OK;
}

/* ---- files ----------------------------------------------------------------------------------- */

static enum err explain_failed_write(struct err_note *note)
{
    const int cause = errno;
    return err_note_set(note, err_from_errno(cause), "cannot write to " CONTAINER_FILES ": %s; %s",
                        strerrordesc_np(cause),
                        cause == ENOSPC ? "free disk space there" : "check that file system");
}

/* Creates a file that belongs to the container's root. */
static bool write_new_file(const char *path, mode_t mode, struct bytes content)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    const bool ok =
        fd >= 0 && file_write_fd(fd, content) == ERR_OK && fchown(fd, ROOT_ID, ROOT_ID) == 0;
    if (fd >= 0) {
        (void)close(fd);
    }
    return ok;
}

static bool make_directory(const char *path, mode_t mode)
{
    return mkdir(path, mode) == 0 || errno == EEXIST;
}

/* Writes the names that have an address of their own, or else those that lead to `own`. */
static enum err write_host_names(const struct container *container, const char *own, struct buf *to)
{
    for (struct bytes list = container->spec->hosts, word;
         container_next_list_item(&list, &word);) {
        struct manifest_text_pair pair = manifest_split_at_separator(word, ':');
        if ((pair.second.len == 0) != (own != NULL)) {
            continue;
        }
        if (bytes_eq_str(pair.second, MANIFEST_HOST_GATEWAY)) {
            pair.second = BYTES_LITERAL(VETH_GATEWAY_TEXT);
        } else if (own != NULL) {
            pair.second = bytes_of_str(own);
        }
        TRY(buf_printf(to, "%.*s\t%.*s\n", BYTES_PRINT(pair.second), BYTES_PRINT(pair.first)));
    }
    return ERR_OK;
}

/* The host name is the first name of the container's address. A program that announces the name of
 * its address would otherwise announce that of its service. */
static enum err write_hosts(const struct container *container, struct buf *to)
{
    char address[VETH_ADDRESS_MAX] = "127.0.0.1";
    if (container->network_slot != 0) {
        veth_address_text(container->network_slot, address);
    }
    TRY(buf_printf(to, "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n"));
    TRY(write_host_names(container, NULL, to));
    TRY(buf_printf(to, "%s\t%.*s\n", address, BYTES_PRINT(container->spec->hostname)));
    return write_host_names(container, address, to);
}

static enum err write_hostname(const struct container *container, struct buf *to)
{
    return buf_printf(to, "%.*s\n", BYTES_PRINT(container->spec->hostname));
}

static enum err write_resolv_conf(const struct container *container, struct buf *to)
{
    (void)container;
    return veth_write_resolv_conf(to);
}

/* Writes the generated files of /etc to the working directory, and adds their mounts. */
static enum err add_etc_files(struct container_oci_bundle *bundle, struct err_note *note)
{
    static const struct {
        const char *path;
        enum err (*write)(const struct container *container, struct buf *to);
    } files[] = {{"/etc/hosts", write_hosts},
                 {"/etc/hostname", write_hostname},
                 {"/etc/resolv.conf", write_resolv_conf}};

    for (size_t i = 0; i < COUNT_OF(files); i++) {
        const char *name = strrchr(files[i].path, '/') + 1;
        struct buf text;
        buf_init(&text, TEXT_BYTES_MAX);
        const bool ok = files[i].write(bundle->container, &text) == ERR_OK &&
                        write_new_file(name, 0644, buf_bytes(&text));
        buf_done(&text);
        if (!ok) {
            return explain_failed_write(note);
        }
        TRY(add_bind_mount(bundle, AT_FDCWD, name, bytes_of_str(files[i].path),
                           !bundle->container->spec->read_only, note));
    }
    return ERR_OK;
}

/* By default every user of the container can read its secrets, since entrypoints often switch
 * users. */
static __attribute__((noinline)) enum err add_secret_files(struct container_oci_bundle *bundle,
                                                           struct err_note *note)
{
    const struct container *container = bundle->container;
    if (container->secret_count == 0) {
        return ERR_OK;
    }
    bool ok = mkdir("secrets", 0755) == 0 && chown("secrets", ROOT_ID, ROOT_ID) == 0;
    for (size_t i = 0; i < container->secret_count && ok; i++) {
        const struct container_secret *secret = &container->secrets[i];
        char path[RUN_PATH_MAX];
        (void)snprintf(path, sizeof(path), "secrets/%s", secret->name);
        errno = EINVAL;
        ok = strchr(secret->name, '/') == NULL && write_new_file(path, 0444, secret->value);
    }
    if (!ok) {
        return container_errno_error(note, "write the secret files");
    }
    for (struct bytes list = container->spec->secrets, word;
         container_next_list_item(&list, &word);) {
        const struct manifest_text_pair pair = manifest_split_at_separator(word, ':');
        char path[RUN_PATH_MAX];
        (void)snprintf(path, sizeof(path), "secrets/%.*s", BYTES_PRINT(pair.first));
        TRY(add_bind_mount(bundle, AT_FDCWD, path, pair.second, false, note));
    }
    return add_bind_mount(bundle, AT_FDCWD, "secrets", BYTES_LITERAL(CONTAINER_SECRETS), false,
                          note);
}

/* ---- the bundle ------------------------------------------------------------------------------ */

/* Replaces the files of the last run, and mounts the root file system. */
static enum err recreate_and_mount_rootfs(struct container_oci_bundle *bundle,
                                          struct err_note *note)
{
    const struct container *container = bundle->container;
    struct image_layer_fds layers;
    char upper[RUN_PATH_MAX];
    char work[RUN_PATH_MAX];
    (void)snprintf(upper, sizeof(upper), CONTAINER_FILES "/%s/run/upper", container->tag);
    (void)snprintf(work, sizeof(work), CONTAINER_FILES "/%s/run/work", container->tag);
    /* overlayfs accepts only descriptors of the current mount namespace */
    TRY(container_open_layers(container, open(".", O_RDONLY | O_CLOEXEC), &layers, note));
    if (!make_directory(CONTAINER_FILES, 0700) || chdir(CONTAINER_FILES) != 0 ||
        !make_directory(container->tag, 0700) || chdir(container->tag) != 0) {
        return explain_failed_write(note);
    }
    const bool is_kept = container->keeps_layer && rename(upper, "kept") == 0;
    (void)file_tree_remove("run", NULL);
    if (!make_directory("state", 0700) || mkdir("run", 0700) != 0 ||
        (is_kept ? rename("kept", upper) : mkdir(upper, 0755)) != 0 || mkdir(work, 0700) != 0 ||
        chdir("run") != 0 || mkdir(CONTAINER_ROOTFS, 0755) != 0) {
        return explain_failed_write(note);
    }
    /* Even under no_new_privs, the kernel rejects a program that requires a capability which the
     * container lacks. On a nosuid mount it ignores file capabilities. */
    layers.is_nosuid = layers.has_file_capabilities && !container_may_gain_privileges(container);
    TRY(layers_mount(&layers, upper, work, CONTAINER_ROOTFS, note));
    const int root = open(CONTAINER_ROOTFS, O_PATH | O_CLOEXEC);
    TRY(container_user_resolve(root, container->spec->user, &bundle->user, note));
    if (chown("../state", ROOT_ID + bundle->user.uid, ROOT_ID + bundle->user.gid) != 0) {
        return container_errno_error(note, "create $STATE_DIRECTORY");
    }
    TRY(add_bind_mount(bundle, AT_FDCWD, "../state", BYTES_LITERAL(CONTAINER_STATE), true, note));
    TRY(add_etc_files(bundle, note));
    return seed_volumes_and_add_subpaths(bundle, root, note);
}

static bool attach_detached_mount(int tree)
{
    char name[16];
    struct stat status;
    (void)snprintf(name, sizeof(name), "%d", tree);
    return fstat(tree, &status) == 0 &&
           (S_ISDIR(status.st_mode) ? mkdir(name, 0700) : mknod(name, S_IFREG | 0600, 0)) == 0 &&
           move_mount(tree, "", AT_FDCWD, name, MOVE_MOUNT_F_EMPTY_PATH) == 0;
}

static enum err write_config(const struct container_oci_bundle *bundle, struct err_note *note)
{
    struct buf config;
    buf_init(&config, TEXT_BYTES_MAX);
    enum err err = container_config_write(bundle, &config, note);
    if (err == ERR_OK && !write_new_file("config.json", 0600, buf_bytes(&config))) {
        err = container_errno_error(note, "write config.json");
    }
    buf_done(&config);
    return err;
}

static enum err fill_bundle(struct container_oci_bundle *bundle, struct err_note *note)
{
    TRY(add_configured_mounts(bundle, note));
    /* The runtime needs a /proc that shows the caller's PID namespace. */
    if (!make_directory(CONTAINER_BUNDLE, 0711) || unshare(CLONE_NEWNS) != 0 ||
        mount(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL) != 0 ||
        mount("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, NULL) != 0 ||
        mount("tmpfs", CONTAINER_BUNDLE, "tmpfs", MS_NOSUID | MS_NODEV, "mode=711") != 0) {
        return container_errno_error(note, "mount " CONTAINER_BUNDLE);
    }
    TRY(recreate_and_mount_rootfs(bundle, note));
    if (chdir(CONTAINER_BUNDLE) != 0) {
        return container_errno_error(note, "enter " CONTAINER_BUNDLE);
    }
    TRY(add_secret_files(bundle, note));
    TRY(container_prepare_mounted_files(bundle, note));
    for (size_t i = 0; i < bundle->mount_count; i++) {
        if (bundle->mounts[i].tree >= 0 && !attach_detached_mount(bundle->mounts[i].tree)) {
            return container_errno_error(note, "attach a mount of the container");
        }
    }
    return write_config(bundle, note);
}

/* The descriptors that this function opens stay open: the caller closes all of its own at once. */
enum err container_bundle_make(const struct container *container,
                               const struct container_start_options *run, struct err_note *note)
{
    struct container_oci_bundle bundle = {.container = container, .run = run};
    const enum err err = fill_bundle(&bundle, note);
    mem_free(bundle.mounts);
    return err;
}
