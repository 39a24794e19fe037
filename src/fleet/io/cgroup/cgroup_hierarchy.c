/* Finds the cgroups of this process and creates new groups below them. See cgroup.h.
 *
 * Source: proc(5), /proc/pid/cgroup and /proc/pid/mountinfo. */
#include "cgroup/cgroup_priv.h"

#include "mem/mem.h"
#include "text/text.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    /* attempts to empty the group; its processes may fork while they are being moved */
    MOVES_MAX = 4
};

/* The controller name of each enum cgroup_part in cgroup version 1 and in version 2. "" means that
 * every group has the feature. */
static const char *const CONTROLLERS[CGROUP_PARTS][2] = {[CGROUP_FREEZER] = {"freezer", ""},
                                                         [CGROUP_MEMORY] = {"memory", "memory"},
                                                         [CGROUP_CPU] = {"cpu", "cpu"},
                                                         [CGROUP_CPU_TIME] = {"cpuacct", ""},
                                                         [CGROUP_PIDS] = {"pids", "pids"}};

struct cgroup_lists {
    const char *proc;
    struct buf own;
    struct buf mounts;
};

static bool lists_word(struct bytes list, uint8_t between, const char *word)
{
    while (list.len > 0) {
        if (bytes_eq_str(cgroup_cut(&list, between), word)) {
            return true;
        }
    }
    return false;
}

/* Returns this process's cgroup path for `controller`, or empty if there is none. `own` is the text
 * of /proc/self/cgroup, with lines like "4:cpu,cpuacct:/path". A NULL `controller` selects the
 * version 2 line, "0::/path". */
static struct bytes own_group_in(struct bytes own, const char *controller)
{
    while (own.len > 0) {
        struct bytes line = cgroup_cut(&own, '\n');
        (void)cgroup_cut(&line, ':');
        struct bytes names = cgroup_cut(&line, ':');
        if (controller == NULL ? names.len == 0 : lists_word(names, ',', controller)) {
            return line;
        }
    }
    return own;
}

/* True if the mountinfo `line` describes a mount of `controller` that contains `group`; writes the
 * group's directory to `dest`. The line format is "1 2 0:3 ROOT POINT options ... - TYPE source
 * OPTIONS". In a container, ROOT is not "/". */
static bool mount_shows(struct bytes line, const char *controller, struct bytes group,
                        char dest[PATH_MAX])
{
    for (int i = 0; i < 3; i++) {
        (void)cgroup_cut(&line, ' ');
    }
    struct bytes root = cgroup_cut(&line, ' ');
    struct bytes point = cgroup_cut(&line, ' ');
    while (line.len > 0 && !bytes_eq_str(cgroup_cut(&line, ' '), "-")) {
    }
    bool fits = bytes_eq_str(cgroup_cut(&line, ' '), controller == NULL ? "cgroup2" : "cgroup");
    (void)cgroup_cut(&line, ' ');
    root.len = root.len == 1 ? 0 : root.len;
    if (!fits || (controller != NULL && !lists_word(line, ',', controller)) ||
        !bytes_has_prefix(group, root) || (group.len > root.len && group.data[root.len] != '/')) {
        return false;
    }
    struct bytes below = bytes_from(group, root.len);
    return snprintf(dest, PATH_MAX, "%.*s%.*s", BYTES_PRINT(point), BYTES_PRINT(below)) < PATH_MAX;
}

static bool find_home(const struct cgroup_lists *lists, const char *controller, char dest[PATH_MAX])
{
    struct bytes group = own_group_in(buf_bytes(&lists->own), controller);
    struct bytes mounts = buf_bytes(&lists->mounts);
    while (group.len > 0 && mounts.len > 0) {
        if (mount_shows(cgroup_cut(&mounts, '\n'), controller, group, dest)) {
            char *last = strrchr(dest, '/');
            if (controller == NULL && last != NULL && strcmp(last + 1, CGROUP_LEAF) == 0) {
                *last = '\0';
            }
            return true;
        }
    }
    return false;
}

static bool are_all_ours(const char *proc, struct bytes pids)
{
    bool ours = true;
    while (ours && pids.len > 0) {
        char file[32];
        struct buf name;
        struct bytes pid = cgroup_cut(&pids, '\n');
        (void)snprintf(file, sizeof(file), "%.*s/comm", BYTES_PRINT(pid));
        cgroup_file_get(proc, file, &name);
        ours = bytes_has_prefix(buf_bytes(&name), BYTES_LITERAL("flotilla"));
        buf_done(&name);
    }
    return ours;
}

static void move_to_leaf(const char *proc, const char *home)
{
    char leaf[PATH_MAX + sizeof(CGROUP_LEAF)];
    struct buf list;
    (void)snprintf(leaf, sizeof(leaf), "%s/" CGROUP_LEAF, home);
    cgroup_file_get(home, "cgroup.procs", &list);
    struct bytes pids = buf_bytes(&list);
    if (are_all_ours(proc, pids) && (mkdir(leaf, 0755) == 0 || errno == EEXIST)) {
        while (pids.len > 0) {
            struct bytes pid = cgroup_cut(&pids, '\n');
            (void)cgroup_file_put(leaf, "cgroup.procs", "%.*s", BYTES_PRINT(pid));
        }
    }
    buf_done(&list);
}

static bool file_lists(const char *dir, const char *name, const char *word)
{
    struct buf text;
    cgroup_file_get(dir, name, &text);
    bool found = lists_word(text_trim(buf_bytes(&text)), ' ', word);
    buf_done(&text);
    return found;
}

/* Enables `controller` for the children of the version 2 group `home`, if necessary. Returns
 * whether the children now have that controller. */
static bool hand_down(const char *proc, const char *home, const char *controller)
{
    if (controller[0] == '\0') {
        return true;
    }
    if (!file_lists(home, "cgroup.controllers", controller)) {
        return false;
    }
    for (int i = 0; i < MOVES_MAX; i++) {
        /* While another process is enabling the controller, it is listed before the children have
         * its files. The write below waits for that to finish, even if the write is rejected. */
        bool is_listed = file_lists(home, "cgroup.subtree_control", controller);
        /* Always enable memory too, because the kernel rejects that while the group contains
         * processes. It would accept cpu and pids alone, but the child groups could then contain
         * only threads. */
        if (cgroup_file_put(home, "cgroup.subtree_control", "+memory +%s", controller) ||
            is_listed) {
            return true;
        }
        move_to_leaf(proc, home);
    }
    return false;
}

static void open_part(struct cgroup *group, const struct cgroup_lists *lists, int part,
                      const char *name)
{
    char home[PATH_MAX];
    char path[PATH_MAX + NAME_MAX];
    group->unified[part] = !find_home(lists, CONTROLLERS[part][0], home);
    if (group->unified[part] &&
        !(find_home(lists, NULL, home) && hand_down(lists->proc, home, CONTROLLERS[part][1]))) {
        return;
    }
    (void)snprintf(path, sizeof(path), "%s/%s", home, name);
    if (mkdir(path, 0755) == 0 || (errno == EEXIST && access(path, W_OK) == 0)) {
        group->paths[part] = mem_strdup(path);
    }
}

void cgroup_open(struct cgroup *group, const char *proc, const char *name)
{
    struct cgroup_lists lists = {.proc = proc};
    *group = (struct cgroup){0};
    cgroup_file_get(proc, "self/cgroup", &lists.own);
    cgroup_file_get(proc, "self/mountinfo", &lists.mounts);
    for (int part = 0; part < CGROUP_PARTS; part++) {
        open_part(group, &lists, part, name);
    }
    buf_done(&lists.own);
    buf_done(&lists.mounts);
}

void cgroup_close(struct cgroup *group)
{
    for (int part = 0; part < CGROUP_PARTS; part++) {
        mem_free(group->paths[part]);
        group->paths[part] = NULL;
    }
}
