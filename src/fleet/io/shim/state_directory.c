/* Creates and removes an instance's $STATE_DIRECTORY. See runner_priv.h.
 *
 * A root spawner puts the directory in RUNNER_SERVICES_DIR, because an instance's user may not
 * enter the data directory. Any other spawner runs instances as its own user, and puts the
 * directory next to the shim's files. */
#include "shim/runner_priv.h"

#include "mem/mem.h"
#include "process/descriptors.h"

#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

const char *const RUNNER_TEMPORARY_DIRS[2] = {"/tmp", "/var/tmp"};

bool state_prepare_services_dir(void)
{
    struct stat status;
    (void)mkdir(RUNNER_SERVICES_DIR, 0711);
    return stat(RUNNER_SERVICES_DIR, &status) == 0 && status.st_uid == 0 &&
           (status.st_mode & (S_IWGRP | S_IWOTH | S_IXOTH)) == S_IXOTH &&
           access(RUNNER_SERVICES_DIR, W_OK) == 0;
}

/* Writes the usual path of the state directory to `dest`. Returns false if the path cannot be
 * determined. */
static bool format_state_path(const char *tag, char dest[PATH_MAX])
{
    char home[PATH_MAX] = RUNNER_SERVICES_DIR;
    return (geteuid() == 0 || getcwd(home, sizeof(home)) != NULL) &&
           snprintf(dest, PATH_MAX, "%s/%s", home, tag) < PATH_MAX;
}

/* Removes a directory tree, using only the privileges of its owner. Skips a root-owned directory
 * that other users can write to, because another user could have moved it to this path. */
static void remove_tree(const char *path)
{
    struct stat status;
    if (rmdir(path) == 0 || lstat(path, &status) != 0 || !S_ISDIR(status.st_mode) ||
        (status.st_uid == 0 && (status.st_mode & (S_IWGRP | S_IWOTH)) != 0)) {
        return;
    }
    pid_t child = fork();
    if (child == 0) {
        uid_t user = status.st_uid;
        (void)descriptors_close_from(STDERR_FILENO + 1);
        if (user == geteuid() ||
            (setgroups(0, NULL) == 0 && setgid(status.st_gid) == 0 && setuid(user) == 0)) {
            (void)file_tree_remove(path, NULL);
        }
        _exit(0);
    }
    if (child > 0) {
        (void)waitpid(child, NULL, 0);
    }
    /* the owner cannot write to the parent directory, so the child could not remove this entry */
    (void)rmdir(path);
}

static void remove_instance_directory(const char *tag)
{
    char path[PATH_MAX];
    if (format_state_path(tag, path)) {
        remove_tree(path);
    }
    (void)snprintf(path, sizeof(path), WIRE_TEMPORARY_STATE "/%s", tag);
    remove_tree(path);
}

void state_directory_remove(const char *tag)
{
    char second[RUNNER_TAG_MAX + sizeof(RUNNER_PRIVATE_SUFFIX)];
    (void)snprintf(second, sizeof(second), "%s" RUNNER_PRIVATE_SUFFIX, tag);
    remove_instance_directory(tag);
    remove_instance_directory(second);
}

static bool create_user_directory(const struct instance_user *user, const char *path)
{
    return mkdir(path, 0700) == 0 && (geteuid() != 0 || lchown(path, user->uid, user->gid) == 0);
}

/* Creates an empty directory for the user, and writes its path to `dest`. */
static bool create_instance_directory(const struct instance_user *user, const char *tag,
                                      char dest[PATH_MAX])
{
    remove_instance_directory(tag);
    if ((geteuid() != 0 || state_prepare_services_dir()) && format_state_path(tag, dest) &&
        create_user_directory(user, dest)) {
        return true;
    }
    /* Fall back to /var/tmp. This happens, for example, under a hand-written systemd unit that
     * restricts where root can write. */
    (void)snprintf(dest, PATH_MAX, WIRE_TEMPORARY_STATE "/%s", tag);
    return create_user_directory(user, dest);
}

void state_directory_create(struct instance_context *context)
{
    char path[PATH_MAX];
    if (create_instance_directory(&context->user, context->tag, path)) {
        context->state = mem_strdup(path);
    } else {
        context->missing_features |= WIRE_MISSING_STATE;
    }
}

int state_create_private_workdir(const struct instance_context *context)
{
    char path[PATH_MAX];
    char second[RUNNER_TAG_MAX + sizeof(RUNNER_PRIVATE_SUFFIX)];
    (void)snprintf(second, sizeof(second), "%s" RUNNER_PRIVATE_SUFFIX, context->tag);
    return create_instance_directory(&context->user, second, path)
               ? open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
               : -1;
}

bool state_is_temporary_file(const struct instance_user *user, const struct file_tree_entry *entry)
{
    /* The prefix is that of a $STATE_DIRECTORY in WIRE_TEMPORARY_STATE. */
    return user->is_allocated && entry->status.st_uid == user->uid &&
           !bytes_has_prefix(bytes_of_str(entry->name), BYTES_LITERAL("flotilla-"));
}

void state_remove_temporary_files(const struct instance_user *user)
{
    for (size_t i = 0; i < COUNT_OF(RUNNER_TEMPORARY_DIRS); i++) {
        struct file_tree_walk walk = {.depth = 0};
        (void)file_tree_enter(&walk, AT_FDCWD, RUNNER_TEMPORARY_DIRS[i]);
        for (struct file_tree_entry entry; file_tree_next(&walk, &entry);) {
            if (state_is_temporary_file(user, &entry) &&
                unlinkat(entry.parent, entry.name, 0) != 0) {
                char path[PATH_MAX];
                (void)snprintf(path, sizeof(path), "%s/%s", RUNNER_TEMPORARY_DIRS[i], entry.name);
                remove_tree(path);
            }
        }
    }
}
