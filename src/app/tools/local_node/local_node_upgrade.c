/* Upgrades the local server, and starts the root spawner of the new server (ADR 0169).
 *
 * The server is unprivileged and may be compromised, so its request must not gain it anything. It
 * gets a spawner only if it was started as root, and only with settings that root has chosen. */
#include "local_node/local_node.h"

#include "cgroup/cgroup.h"
#include "container/container.h"
#include "file/file.h"
#include "shim/spawner.h"
#include "wiring/upgrade.h"

#include <dirent.h>
#include <errno.h>
#include <linux/capability.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    PROC_PATH_MAX = NAME_MAX + 32,
    PROC_FILE_MAX = 1024 * 1024
};

static bool is_same_file(const char *a, const char *b)
{
    struct stat first;
    struct stat second;
    return stat(a, &first) == 0 && stat(b, &second) == 0 && first.st_dev == second.st_dev &&
           first.st_ino == second.st_ino;
}

/* Initializes `ret_text` with the file /proc/PID/NAME and a final NUL, and returns it as a string.
 * The string is empty if the file cannot be read. */
static const char *read_process_file(const char *pid, const char *name, struct buf *ret_text)
{
    char path[PROC_PATH_MAX];
    (void)snprintf(path, sizeof(path), "/proc/%s/%s", pid, name);
    buf_init(ret_text, PROC_FILE_MAX);
    return file_read(path, ret_text, NULL) == ERR_OK &&
                   buf_append(ret_text, bytes_of("", 1)) == ERR_OK
               ? (const char *)ret_text->data
               : "";
}

/* Returns the number after `label` in /proc/PID/status, or `fallback`. */
static uint64_t read_process_status(const char *pid, const char *label, int base, uint64_t fallback)
{
    struct buf text;
    const char *found = strstr(read_process_file(pid, "status", &text), label);
    const uint64_t value = found != NULL ? strtoull(found + strlen(label), NULL, base) : fallback;
    buf_done(&text);
    return value;
}

static bool shares_namespace(const char *pid, const char *kind)
{
    char own[PROC_PATH_MAX];
    char other[PROC_PATH_MAX];
    (void)snprintf(own, sizeof(own), "/proc/self/ns/%s", kind);
    (void)snprintf(other, sizeof(other), "/proc/%s/ns/%s", pid, kind);
    return is_same_file(own, other);
}

/* A server keeps this capability when it drops root, and passes it on to its successors. In a user
 * namespace of its own, any process could have the capability. */
static bool was_started_as_root(const char *pid)
{
    return (read_process_status(pid, "\nCapAmb:", 16, 0) & 1U << CAP_NET_BIND_SERVICE) != 0 &&
           shares_namespace(pid, "user");
}

/* True if a root spawner outside containers already allows these users. Spawners of all versions
 * show their users in their process title. */
static bool has_spawner_with_users(const char *users)
{
    char title[sizeof(SPAWNER_NAME) + PATH_MAX];
    bool is_found = false;
    DIR *proc = opendir("/proc");
    if (proc == NULL) {
        return false;
    }
    (void)snprintf(title, sizeof(title), SPAWNER_NAME " %s", users);
    for (const struct dirent *entry = NULL; !is_found && (entry = readdir(proc)) != NULL;) {
        struct buf text;
        is_found = strcmp(read_process_file(entry->d_name, "cmdline", &text), title) == 0 &&
                   read_process_status(entry->d_name, "\nUid:", 10, 1) == 0 &&
                   shares_namespace(entry->d_name, "pid");
        buf_done(&text);
    }
    (void)closedir(proc);
    return is_found;
}

static bool is_writable_only_by_root(const char *path)
{
    struct stat status;
    return lstat(path, &status) == 0 && status.st_uid == 0 &&
           (status.st_mode & (S_IWGRP | S_IWOTH)) == 0;
}

/* Returns the machine's standard settings if they describe the node in `dir`, or NULL. */
static struct local_node *open_settings_of(const char *dir)
{
    struct local_node *node = NULL;
    struct err_note note = {{0}};
    if (local_node_open(LOCAL_NODE_SETTINGS, &node, &note) == ERR_OK &&
        !is_same_file(node->config.cluster.data, dir)) {
        local_node_free(node);
        return NULL;
    }
    return node;
}

/* Returns the flag whose requested value root has not chosen, or NULL if there is none. */
static const char *find_unconfirmed_flag(const struct upgrade_spawner_request *request)
{
    bool has_users = request->users[0] == '\0' || has_spawner_with_users(request->users);
    bool has_runtime = strcmp(request->runtime, CONTAINER_RUNTIME) == 0;
    struct local_node *node = has_users && has_runtime ? NULL : open_settings_of(request->dir);
    if (node != NULL && is_writable_only_by_root(node->path)) {
        const char *users = node->plan.fleet.run_as;
        has_users = has_users || (users != NULL && strcmp(users, request->users) == 0);
        has_runtime = has_runtime || strcmp(node->plan.fleet.runtime, request->runtime) == 0;
    }
    local_node_free(node);
    return !has_users ? "run-as" : !has_runtime ? "container-runtime" : NULL;
}

static enum err start_confirmed_spawner(const struct upgrade_spawner_request *request,
                                        struct spawner *spawner, struct err_note *note)
{
    const char *flag = find_unconfirmed_flag(request);
    if (flag != NULL) {
        return err_note_set(note, ERR_DENIED,
                            "the server's --%s is not in a file " LOCAL_NODE_SETTINGS
                            " that only root can write; run flotilla server --take-over as root",
                            flag);
    }
    /* The groups of instances are below the spawner's group, where the server looks for them. */
    if (!cgroup_join_groups_of("/proc", request->pid)) {
        return err_note_set(note, ERR_IO, "cannot join the server's control group: %s",
                            strerrordesc_np(errno));
    }
    return spawner_keep_root(spawner, request->dir, note);
}

static int start_spawner(const struct upgrade_spawner_request *request)
{
    char pid[16];
    struct spawner spawner;
    struct err_note note = {{0}};
    (void)snprintf(pid, sizeof(pid), "%d", request->pid);
    spawner_init(&spawner, request->users);
    spawner.runtime = request->runtime;
    if (was_started_as_root(pid) && start_confirmed_spawner(request, &spawner, &note) != ERR_OK) {
        (void)fprintf(stderr, "warning: the previous " SPAWNER_NAME " stays in use: %s\n",
                      note.text);
    }
    return spawner.fd;
}

/* True if systemd runs the server from this binary's file, but has not started this command. A
 * spawner that this command started would lack the unit's sandbox and limits. */
static bool must_reload_unit(const char *dir)
{
    char program[PATH_MAX] = "";
    char word[PATH_MAX + sizeof("path= ")];
    struct local_node *node =
        geteuid() == 0 && getenv("MAINPID") == NULL ? open_settings_of(dir) : NULL;
    bool is_unit = node != NULL && node->unit_pid != 0 &&
                   readlink("/proc/self/exe", program, sizeof(program) - 1) > 0;
    local_node_free(node);
    if (is_unit) {
        struct buf shown;
        (void)systemd_unit_find(&shown);
        (void)snprintf(word, sizeof(word), "path=%s ", program);
        is_unit = shown.len > 0 && memmem(shown.data, shown.len, word, strlen(word)) != NULL;
        buf_done(&shown);
    }
    return is_unit;
}

enum err local_node_upgrade(const char *dir, struct err_note *note)
{
    if (!must_reload_unit(dir)) {
        return upgrade_to_self(dir, start_spawner, note);
    }
    return systemd_unit_control("reload", note) == ERR_OK
               ? err_note_set(note, ERR_OK, "systemd has reloaded flotilla.service")
               : ERR_REFUSED;
}
