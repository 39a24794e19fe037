/* Finds the cgroups of this process and creates new groups below them. See cgroup.h.
 *
 * Source: proc(5), /proc/pid/cgroup and /proc/pid/mountinfo. */
#include "cgroup/cgroup_priv.h"

#include "mem/mem.h"
#include "text/text.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    /* attempts to empty the group; its processes may fork while they are being moved */
    MOVES_MAX = 4
};

/* The controller name of each enum cgroup_controller in cgroup version 1 and in version 2. "" means
 * that every group has the feature. */
static const char *const CONTROLLERS[CGROUP_CONTROLLERS][2] = {
    [CGROUP_FREEZER] = {"freezer", ""},
    [CGROUP_MEMORY] = {"memory", "memory"},
    [CGROUP_CPU] = {"cpu", "cpu"},
    [CGROUP_CPU_TIME] = {"cpuacct", ""},
    [CGROUP_PIDS] = {"pids", "pids"}};

struct proc_cgroup_and_mountinfo {
    const char *proc;
    struct buf own;
    struct buf mounts;
};

static bool list_contains(struct bytes list, uint8_t between, const char *word)
{
    while (list.len > 0) {
        if (bytes_eq_str(cgroup_next_token(&list, between), word)) {
            return true;
        }
    }
    return false;
}

/* Returns this process's cgroup path for `controller`, or empty if there is none. `own` is the text
 * of /proc/self/cgroup, with lines like "4:cpu,cpuacct:/path". A NULL `controller` selects the
 * version 2 line, "0::/path". */
static struct bytes find_own_cgroup_path(struct bytes own, const char *controller)
{
    while (own.len > 0) {
        struct bytes line = cgroup_next_token(&own, '\n');
        (void)cgroup_next_token(&line, ':');
        struct bytes names = cgroup_next_token(&line, ':');
        if (controller == NULL ? names.len == 0 : list_contains(names, ',', controller)) {
            return line;
        }
    }
    return own;
}

/* True if the mountinfo `line` describes a mount of `controller` that contains `group`; writes the
 * group's directory to `dest`. The line format is "1 2 0:3 ROOT POINT options ... - TYPE source
 * OPTIONS". In a container, ROOT is not "/". */
static bool find_cgroup_dir_in_mount(struct bytes line, const char *controller, struct bytes group,
                                     char dest[PATH_MAX])
{
    for (int i = 0; i < 3; i++) {
        (void)cgroup_next_token(&line, ' ');
    }
    struct bytes root = cgroup_next_token(&line, ' ');
    struct bytes point = cgroup_next_token(&line, ' ');
    while (line.len > 0 && !bytes_eq_str(cgroup_next_token(&line, ' '), "-")) {
    }
    bool fits =
        bytes_eq_str(cgroup_next_token(&line, ' '), controller == NULL ? "cgroup2" : "cgroup");
    (void)cgroup_next_token(&line, ' ');
    root.len = root.len == 1 ? 0 : root.len;
    if (!fits || (controller != NULL && !list_contains(line, ',', controller)) ||
        !bytes_has_prefix(group, root) || (group.len > root.len && group.data[root.len] != '/')) {
        return false;
    }
    struct bytes below = bytes_from(group, root.len);
    return snprintf(dest, PATH_MAX, "%.*s%.*s", BYTES_PRINT(point), BYTES_PRINT(below)) < PATH_MAX;
}

static bool find_own_cgroup_dir(const struct proc_cgroup_and_mountinfo *lists,
                                const char *controller, char dest[PATH_MAX])
{
    struct bytes group = find_own_cgroup_path(buf_bytes(&lists->own), controller);
    struct bytes mounts = buf_bytes(&lists->mounts);
    while (group.len > 0 && mounts.len > 0) {
        if (find_cgroup_dir_in_mount(cgroup_next_token(&mounts, '\n'), controller, group, dest)) {
            char *last = strrchr(dest, '/');
            if (controller == NULL && last != NULL && strcmp(last + 1, CGROUP_LEAF) == 0) {
                *last = '\0';
            }
            return true;
        }
    }
    return false;
}

static bool are_all_flotilla_processes(const char *proc, struct bytes pids)
{
    bool ours = true;
    while (ours && pids.len > 0) {
        char file[32];
        struct buf name;
        struct bytes pid = cgroup_next_token(&pids, '\n');
        (void)snprintf(file, sizeof(file), "%.*s/comm", BYTES_PRINT(pid));
        cgroup_read_file(proc, file, &name);
        ours = bytes_has_prefix(buf_bytes(&name), BYTES_LITERAL("flotilla"));
        buf_done(&name);
    }
    return ours;
}

static void move_processes_to_leaf(const char *proc, const char *home)
{
    char leaf[PATH_MAX + sizeof(CGROUP_LEAF)];
    struct buf list;
    (void)snprintf(leaf, sizeof(leaf), "%s/" CGROUP_LEAF, home);
    cgroup_read_file(home, "cgroup.procs", &list);
    struct bytes pids = buf_bytes(&list);
    if (are_all_flotilla_processes(proc, pids) && (mkdir(leaf, 0755) == 0 || errno == EEXIST)) {
        while (pids.len > 0) {
            struct bytes pid = cgroup_next_token(&pids, '\n');
            (void)cgroup_write_file(leaf, "cgroup.procs", "%.*s", BYTES_PRINT(pid));
        }
    }
    buf_done(&list);
}

static bool file_lists_item(const char *dir, const char *name, const char *word)
{
    struct buf text;
    cgroup_read_file(dir, name, &text);
    bool found = list_contains(text_trim(buf_bytes(&text)), ' ', word);
    buf_done(&text);
    return found;
}

/* Enables `controller` for the children of the version 2 group `home`, if necessary. Returns
 * whether the children now have that controller. */
static bool enable_for_children(const char *proc, const char *home, const char *controller)
{
    if (controller[0] == '\0') {
        return true;
    }
    if (!file_lists_item(home, "cgroup.controllers", controller)) {
        return false;
    }
    for (int i = 0; i < MOVES_MAX; i++) {
        /* While another process is enabling the controller, it is listed before the children have
         * its files. The write below waits for that to finish, even if the write is rejected. */
        bool is_listed = file_lists_item(home, "cgroup.subtree_control", controller);
        /* Always enable memory too, because the kernel rejects that while the group contains
         * processes. It would accept cpu and pids alone, but the child groups could then contain
         * only threads. */
        if (cgroup_write_file(home, "cgroup.subtree_control", "+memory +%s", controller) ||
            is_listed) {
            return true;
        }
        move_processes_to_leaf(proc, home);
    }
    return false;
}

static void create_group_for_controller(struct cgroup *group,
                                        const struct proc_cgroup_and_mountinfo *lists, int part,
                                        const char *name)
{
    char home[PATH_MAX];
    char path[PATH_MAX + NAME_MAX];
    group->unified[part] = !find_own_cgroup_dir(lists, CONTROLLERS[part][0], home);
    if (group->unified[part] && !(find_own_cgroup_dir(lists, NULL, home) &&
                                  enable_for_children(lists->proc, home, CONTROLLERS[part][1]))) {
        return;
    }
    (void)snprintf(path, sizeof(path), "%s/%s", home, name);
    if (mkdir(path, 0755) == 0 ||
        (errno == EEXIST && (access(path, W_OK) == 0 || errno == ENOENT))) {
        group->paths[part] = mem_strdup(path);
    }
}

void cgroup_open_or_create(struct cgroup *group, const char *proc, const char *name)
{
    struct proc_cgroup_and_mountinfo lists = {.proc = proc};
    *group = (struct cgroup){0};
    cgroup_read_file(proc, "self/cgroup", &lists.own);
    cgroup_read_file(proc, "self/mountinfo", &lists.mounts);
    for (int part = 0; part < CGROUP_CONTROLLERS; part++) {
        create_group_for_controller(group, &lists, part, name);
    }
    buf_done(&lists.own);
    buf_done(&lists.mounts);
}

static bool join_group_for_controller(const struct proc_cgroup_and_mountinfo *lists,
                                      struct bytes wanted, const char *controller)
{
    char dir[PATH_MAX];
    const struct bytes group = find_own_cgroup_path(wanted, controller);
    if (bytes_eq(group, find_own_cgroup_path(buf_bytes(&lists->own), controller))) {
        return true;
    }
    for (struct bytes mounts = buf_bytes(&lists->mounts); group.len > 0 && mounts.len > 0;) {
        if (find_cgroup_dir_in_mount(cgroup_next_token(&mounts, '\n'), controller, group, dir)) {
            return cgroup_write_file(dir, "cgroup.procs", "0");
        }
    }
    return true;
}

bool cgroup_join_groups_of(const char *proc, pid_t pid)
{
    char file[32];
    struct buf wanted;
    struct proc_cgroup_and_mountinfo lists = {.proc = proc};
    (void)snprintf(file, sizeof(file), "%d/cgroup", (int)pid);
    cgroup_read_file(proc, file, &wanted);
    cgroup_read_file(proc, "self/cgroup", &lists.own);
    cgroup_read_file(proc, "self/mountinfo", &lists.mounts);
    /* In version 1, systemd tracks the processes of a unit in a hierarchy of its own. */
    bool has_joined = join_group_for_controller(&lists, buf_bytes(&wanted), NULL) &&
                      join_group_for_controller(&lists, buf_bytes(&wanted), "name=systemd");
    for (int part = 0; has_joined && part < CGROUP_CONTROLLERS; part++) {
        has_joined = join_group_for_controller(&lists, buf_bytes(&wanted), CONTROLLERS[part][0]);
    }
    const int cause = errno;
    buf_done(&wanted);
    buf_done(&lists.own);
    buf_done(&lists.mounts);
    errno = cause;
    return has_joined;
}

bool cgroup_allows_nesting(const char *proc)
{
    char home[PATH_MAX];
    struct proc_cgroup_and_mountinfo lists = {.proc = proc};
    cgroup_read_file(proc, "self/cgroup", &lists.own);
    cgroup_read_file(proc, "self/mountinfo", &lists.mounts);
    const bool is_unified = !find_own_cgroup_dir(&lists, CONTROLLERS[CGROUP_MEMORY][0], home) &&
                            find_own_cgroup_dir(&lists, NULL, home);
    buf_done(&lists.own);
    buf_done(&lists.mounts);
    const char *suffix = is_unified ? strrchr(home, '.') : NULL;
    return suffix == NULL || strcmp(suffix, ".service") != 0 ||
           getenv(CGROUP_NESTING_VARIABLE) != NULL;
}

uint64_t cgroup_find_id(const char *proc, const char *name)
{
    char home[PATH_MAX];
    char path[PATH_MAX + 2 * NAME_MAX];
    struct stat status;
    struct proc_cgroup_and_mountinfo lists = {.proc = proc};
    cgroup_read_file(proc, "self/cgroup", &lists.own);
    cgroup_read_file(proc, "self/mountinfo", &lists.mounts);
    const bool exists = find_own_cgroup_dir(&lists, NULL, home) &&
                        snprintf(path, sizeof(path), "%s/%s", home, name) > 0 &&
                        stat(path, &status) == 0;
    buf_done(&lists.own);
    buf_done(&lists.mounts);
    return exists ? status.st_ino : 0;
}

void cgroup_open_child(struct cgroup *group, const struct cgroup *parent, const char *name)
{
    *group = (struct cgroup){0};
    for (int part = 0; part < CGROUP_CONTROLLERS; part++) {
        const char *home = parent->paths[part];
        const char *controller = parent->unified[part] ? CONTROLLERS[part][1] : "";
        char path[PATH_MAX + NAME_MAX];
        group->unified[part] = parent->unified[part];
        if (home == NULL) {
            continue;
        }
        (void)snprintf(path, sizeof(path), "%s/%s", home, name);
        /* The child is created first, because it keeps other processes from removing the parent. */
        if ((mkdir(path, 0755) == 0 || errno == EEXIST) &&
            (controller[0] == '\0' ||
             cgroup_write_file(home, "cgroup.subtree_control", "+memory +%s", controller))) {
            group->paths[part] = mem_strdup(path);
        }
    }
}

void cgroup_close(struct cgroup *group)
{
    for (int part = 0; part < CGROUP_CONTROLLERS; part++) {
        mem_free(group->paths[part]);
        group->paths[part] = NULL;
    }
}
