/* Measures an instance's files and memory, and decides whether it must be stopped. See
 * resource_guard.h. The working directory is the shims' directory, in the data directory. */
#include "shim/resource_guard.h"

#include "disk_budget/inode_budget.h"
#include "shim/runner_priv.h"
#include "text/text.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

#define CHECK_MIN         CLK_MS(100)
#define CHECK_MAX         CLK_S(5)
#define MEASURE_LIMITED   CLK_S(1) /* the interval of measurements under limit.disk */
#define MEASURE_UNLIMITED CLK_S(5)
#define MEASURE_IDLE_DISK CLK_S(60) /* the same, while the free space does not change */
#define RESERVE_DEFAULT   (UINT64_C(512) << 20)

enum {
    MIB = 1024 * 1024,
    /* the highest rates that the guards expect, per millisecond */
    BYTES_PER_MS = 2 * MIB,
    INODES_PER_MS = 100,
    ENTRIES_AT_ONCE = 512,
    /* A measurement is followed by a pause of this many times its duration. */
    PAUSE_FACTOR = 50,
    URGENT_PAUSE_FACTOR = 2,
    UNCHANGED_PART = 512, /* of the reserve */
    DELETED_FILES_MAX = 256,
    TIMESTAMP_PRECISION_S = 2,
    SPARE_PART = 4,       /* of the reserve */
    SPARE_RESERVES = 16,  /* with more free space, only an instance with volumes sets space aside */
    MEMORY_LAST_PART = 20 /* of the instances' memory */
};

/* The directories that are measured, in this order. The volumes follow them. */
enum measured_directory {
    ROOT_STATE,
    ROOT_WRITABLE,
    ROOT_TMP,
    ROOT_VAR_TMP,
    ROOT_VOLUMES
};

static clk_ns next_check_time(uint64_t ms)
{
    return shim_time_since_boot() + max_u64(CLK_MS(min_u64(ms, CHECK_MAX / CLK_MS(1))), CHECK_MIN);
}

/* ---- the disk -------------------------------------------------------------------------------- */

/* An unknown amount has a reserve of 0, with which nothing is evicted. */
static void read_free_space(const struct instance_context *context, const char *path,
                            struct eviction_free_disk_space ret_space[GUARD_UNITS])
{
    struct statvfs disk = {0};
    (void)statvfs(path, &disk);
    const uint64_t given = context->spec.disk_reserve;
    const uint64_t size = (uint64_t)disk.f_blocks * disk.f_frsize;
    ret_space[GUARD_BYTES] =
        (struct eviction_free_disk_space){(uint64_t)disk.f_bavail * disk.f_frsize,
                                          min_u64(given > 0 ? given : RESERVE_DEFAULT, size / 4)};
    ret_space[GUARD_INODES] =
        (struct eviction_free_disk_space){disk.f_favail, budget_inode_reserve(disk.f_files)};
}

enum err disk_guard_check_limit_fits(const struct instance_context *context, struct err_note *note)
{
    struct eviction_free_disk_space space[GUARD_UNITS];
    read_free_space(context, RUNNER_SERVICES_DIR, space);
    const struct eviction_free_disk_space bytes = space[GUARD_BYTES];
    /* Below two reserves, the node begins to delete logs (disk_budget.h). */
    const uint64_t spare = bytes.free - min_u64(bytes.free, 2 * bytes.reserve);
    return context->spec.disk_limit <= spare
               ? ERR_OK
               : err_note_set(note, ERR_NO_SPACE,
                              "not enough disk space: %" PRIu64 " MiB are needed, and the node can "
                              "spare %" PRIu64 " MiB",
                              context->spec.disk_limit / MIB, spare / MIB);
}

/* Returns the time in which the fastest writer could use up the headroom. */
static uint64_t min_ms_until_headroom_used(const struct eviction_free_disk_space space[GUARD_UNITS])
{
    static const uint64_t RATES[GUARD_UNITS] = {BYTES_PER_MS, INODES_PER_MS};
    uint64_t ms = UINT64_MAX;
    for (size_t unit = 0; unit < GUARD_UNITS; unit++) {
        if (space[unit].reserve > 0) {
            ms = min_u64(ms, (eviction_headroom(space[unit]) + RATES[unit] - 1) / RATES[unit]);
        }
    }
    return ms;
}

static void add_file_to_disk_usage(struct instance_disk_usage_monitor *guard,
                                   const struct stat *status, size_t root)
{
    const uint64_t links = S_ISDIR(status->st_mode) ? 1 : max_u64(status->st_nlink, 1);
    const uint64_t amounts[GUARD_UNITS] = {(uint64_t)status->st_blocks * S_BLKSIZE / links, 1};
    guard->counted_bytes += amounts[GUARD_BYTES];
    for (size_t unit = 0; unit < GUARD_UNITS && status->st_dev == guard->device; unit++) {
        struct eviction_instance_disk_usage *counted = &guard->counted[unit];
        *(root >= ROOT_VOLUMES ? &counted->volumes : &counted->temporary) += amounts[unit];
        counted->unshared += root <= ROOT_WRITABLE ? amounts[unit] : 0;
    }
}

/* Reads only the link in /proc, because the file may be on a network file system that hangs. */
static bool is_link_to_deleted_file(const struct file_tree_entry *link)
{
    static const char SUFFIX[] = " (deleted)";
    char target[PATH_MAX];
    const ssize_t len = readlinkat(link->parent, link->name, target, sizeof(target));
    const ssize_t at = len - (ssize_t)strlen(SUFFIX);
    return at > 0 && memcmp(target + at, SUFFIX, strlen(SUFFIX)) == 0;
}

/* Counts the files that the instance has deleted but keeps open, such as a rotated log. */
static void add_deleted_open_files_to_usage(struct instance_disk_usage_monitor *guard)
{
    ino_t seen[DELETED_FILES_MAX];
    size_t count = 0;
    struct buf pids;
    launch_list_descendants(&pids);
    for (struct bytes rest = text_trim(buf_bytes(&pids)); rest.len > 0;) {
        char path[64];
        const size_t len = bytes_find(rest, ' ');
        (void)snprintf(path, sizeof(path), "/proc/%.*s/fd", (int)len, (const char *)rest.data);
        rest = bytes_from(rest, min_u64(len + 1, rest.len));
        (void)file_tree_enter(&guard->walk, AT_FDCWD, path);
        for (struct file_tree_entry entry; file_tree_next(&guard->walk, &entry);) {
            struct stat file;
            if (count == DELETED_FILES_MAX || !is_link_to_deleted_file(&entry) ||
                fstatat(entry.parent, entry.name, &file, 0) != 0 || !S_ISREG(file.st_mode) ||
                file.st_nlink > 0 || file.st_dev != guard->device) {
                continue;
            }
            size_t at = 0;
            for (seen[count] = file.st_ino; seen[at] != file.st_ino;) {
                at++;
            }
            if (at == count) {
                count++;
                add_file_to_disk_usage(guard, &file, ROOT_STATE);
            }
        }
    }
    buf_done(&pids);
}

/* A volume counts once, and only for the instances that can fill it. */
static bool is_first_writable_mount(const struct shim_spec *spec, const struct shim_volume *volume)
{
    for (const struct shim_volume *earlier = spec->volumes; earlier < volume; earlier++) {
        if (!earlier->is_read_only && bytes_eq(earlier->directory, volume->directory)) {
            return false;
        }
    }
    return !volume->is_read_only;
}

/* Skips a directory that had no file of the instance at the last measurement, and has not changed
 * since. Otherwise, every shim would examine all files of all other programs. */
static void enter_temporary_directory(struct file_tree_walk *walk, const char *path,
                                      struct timespec *without_own_files)
{
    struct stat status;
    if (stat(path, &status) != 0 || (status.st_ctim.tv_sec == without_own_files->tv_sec &&
                                     status.st_ctim.tv_nsec == without_own_files->tv_nsec)) {
        return;
    }
    /* A further change could get the same timestamp as a recent one. */
    struct timespec now;
    (void)clock_gettime(CLOCK_REALTIME, &now);
    const bool is_recent = status.st_ctim.tv_sec + TIMESTAMP_PRECISION_S >= now.tv_sec;
    const bool is_entered = file_tree_enter(walk, AT_FDCWD, path);
    *without_own_files = is_entered && !is_recent ? status.st_ctim : (struct timespec){0};
}

static void start_measuring_directory(struct instance_disk_usage_monitor *guard,
                                      const struct instance_context *context, size_t root)
{
    char path[PATH_MAX] = "";
    if (root >= ROOT_VOLUMES) {
        /* The temporary volume of a process is a part of $STATE_DIRECTORY. */
        const struct shim_volume *volume = &context->spec.volumes[root - ROOT_VOLUMES];
        if (volume->directory.len > 0
                ? is_first_writable_mount(&context->spec, volume)
                : container_spec_is_set(&context->spec.container) && !volume->is_repeated) {
            (void)file_tree_enter(&guard->walk, context->volumes[root - ROOT_VOLUMES].dir, ".");
        }
        return;
    }
    if (root == ROOT_STATE && container_spec_is_set(&context->spec.container)) {
        container_format_storage_dir(context->tag, path);
    } else if (root <= ROOT_WRITABLE && context->state != NULL) {
        (void)snprintf(path, sizeof(path), "%s%s", context->state,
                       root == ROOT_WRITABLE ? RUNNER_PRIVATE_SUFFIX : "");
    } else if (root > ROOT_WRITABLE && context->user.is_allocated) {
        enter_temporary_directory(&guard->walk, RUNNER_TEMPORARY_DIRS[root - ROOT_TMP],
                                  &guard->without_own_files[root - ROOT_TMP]);
        return;
    }
    (void)file_tree_enter(&guard->walk, AT_FDCWD, path);
}

/* Returns true when all files have been counted. */
static bool measure_next_batch_of_files(struct instance_disk_usage_monitor *guard,
                                        const struct instance_context *context)
{
    for (size_t i = 0; i < ENTRIES_AT_ONCE; i++) {
        struct file_tree_entry entry;
        if (!file_tree_next(&guard->walk, &entry)) {
            if (guard->roots_entered == ROOT_VOLUMES + context->spec.volume_count) {
                return true;
            }
            start_measuring_directory(guard, context, guard->roots_entered++);
            continue;
        }
        const size_t root = guard->roots_entered - 1;
        if ((root == ROOT_TMP || root == ROOT_VAR_TMP) && entry.depth == 0) {
            if (!state_is_temporary_file(&context->user, &entry)) {
                continue;
            }
            guard->without_own_files[root - ROOT_TMP] = (struct timespec){0};
        }
        add_file_to_disk_usage(guard, &entry.status, root);
        if (S_ISDIR(entry.status.st_mode)) {
            (void)file_tree_enter(&guard->walk, entry.parent, entry.name);
        }
    }
    return false;
}

/* Sets space aside, because an instance can take all free space in one call of fallocate, and its
 * volumes are never deleted. */
static void create_spare_space_file(const struct instance_context *context,
                                    struct eviction_free_disk_space space)
{
    if (space.free < 3 * space.reserve || space.reserve == 0 ||
        (context->spec.volume_count == 0 && space.free > SPARE_RESERVES * space.reserve)) {
        return;
    }
    /* With O_EXCL, root follows no link that the server's user may have put there. */
    int fd = open(GUARD_SPARE_FILE, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644);
    if (fd >= 0) {
        (void)fallocate(fd, 0, 0, (off_t)(space.reserve / SPARE_PART));
    }
    wire_close_fd(&fd);
}

void disk_guard_free_spare_file_if_low(int shims)
{
    struct stat spare;
    struct statvfs disk;
    if (fstatat(shims, GUARD_SPARE_FILE, &spare, AT_SYMLINK_NOFOLLOW) == 0 &&
        fstatvfs(shims, &disk) == 0 &&
        (uint64_t)disk.f_bavail * disk.f_frsize < 2 * (uint64_t)spare.st_size) {
        (void)unlinkat(shims, GUARD_SPARE_FILE, 0);
    }
}

static void begin_measuring_disk_usage(struct instance_disk_usage_monitor *guard,
                                       const struct instance_context *context,
                                       const struct eviction_free_disk_space space[GUARD_UNITS])
{
    struct stat home = {0};
    (void)stat(".", &home);
    create_spare_space_file(context, space[GUARD_BYTES]);
    file_tree_close(&guard->walk);
    if (guard->is_measuring) {
        /* The abandoned measurement may not have reached the instance's files. */
        memset(guard->without_own_files, 0, sizeof(guard->without_own_files));
    }
    guard->is_measuring = true;
    guard->began = shim_time_since_boot();
    guard->device = home.st_dev;
    guard->roots_entered = 0;
    guard->counted_bytes = 0;
    for (size_t unit = 0; unit < GUARD_UNITS; unit++) {
        guard->counted[unit] = (struct eviction_instance_disk_usage){0};
        guard->measured_free[unit] = space[unit].free;
    }
    /* Also with plenty of space: a file that is missing from the baseline would count as growth. */
    add_deleted_open_files_to_usage(guard);
}

static struct bytes first_writable_volume(const struct shim_spec *spec)
{
    for (size_t i = 0; i < spec->volume_count; i++) {
        if (!spec->volumes[i].is_read_only && spec->volumes[i].directory.len > 0) {
            return spec->volumes[i].directory;
        }
    }
    return BYTES_LITERAL("");
}

static bool is_eviction_due(struct instance_disk_usage_monitor *guard,
                            const struct instance_context *context, enum disk_usage_unit unit,
                            struct eviction_free_disk_space space)
{
    struct eviction_usage_baseline *history = &guard->history[unit];
    const struct eviction_instance_disk_usage usage = guard->counted[unit];
    if (eviction_is_due(history, space, usage)) {
        return true;
    }
    const uint64_t total = usage.temporary + usage.volumes - history->baseline;
    const uint64_t unshared = usage.unshared - history->unshared;
    const struct instance_growth growth = {context->tag, unshared, total - min_u64(total, unshared),
                                           first_writable_volume(&context->spec)};
    struct eviction_siblings siblings;
    struct eviction_neighbors neighbors;
    shared_growth_exchange(&guard->shared, unit, &growth, &siblings, &neighbors);
    return eviction_is_due_with_siblings(history, space, usage, siblings) ||
           eviction_is_due_with_neighbors(history, space, usage, siblings, neighbors);
}

static enum err finish_measuring_and_check_limits(struct instance_disk_usage_monitor *guard,
                                                  const struct instance_context *context,
                                                  struct err_note *note)
{
    const uint64_t limit = context->spec.disk_limit;
    const clk_ns now = shim_time_since_boot();
    const clk_ns took = now - guard->began;
    struct eviction_free_disk_space space[GUARD_UNITS];
    read_free_space(context, ".", space);
    guard->is_measuring = false;
    guard->bytes = guard->counted_bytes;
    guard->earliest_at = now + URGENT_PAUSE_FACTOR * took;
    guard->latest_at =
        now + max_u64(limit > 0 ? MEASURE_LIMITED : MEASURE_UNLIMITED, PAUSE_FACTOR * took);
    guard->check_at = min_u64(next_check_time(min_ms_until_headroom_used(space)), guard->latest_at);
    if (limit > 0 && guard->bytes > limit) {
        return err_note_set(note, ERR_NO_SPACE,
                            "evicted: the instance uses %" PRIu64 " MiB of disk space, and "
                            "limit.disk is %" PRIu64 " MiB. Its volumes are kept. Write less, or "
                            "raise the limit",
                            (guard->bytes + MIB - 1) / MIB, limit / MIB);
    }
    for (enum disk_usage_unit unit = 0; unit < GUARD_UNITS; unit++) {
        if (is_eviction_due(guard, context, unit, space[unit])) {
            const struct eviction_instance_disk_usage used = guard->counted[unit];
            const uint64_t scale = unit == GUARD_BYTES ? MIB : 1;
            return err_note_set(note, ERR_NO_SPACE,
                                "evicted: the node's disk has only %" PRIu64 " %s free, and the "
                                "instance uses %" PRIu64 ", of which %" PRIu64 " are in volumes "
                                "and are kept. Free disk space, or write less",
                                space[unit].free / scale, unit == GUARD_BYTES ? "MiB" : "inodes",
                                (used.temporary + used.volumes) / scale, used.volumes / scale);
        }
    }
    return ERR_OK;
}

/* True if the disk is low, and has lost a noticeable amount since the last measurement. */
static bool is_measurement_urgent(const struct instance_disk_usage_monitor *guard,
                                  const struct eviction_free_disk_space space[GUARD_UNITS])
{
    bool is_urgent = false;
    for (size_t unit = 0; unit < GUARD_UNITS; unit++) {
        is_urgent |= eviction_headroom(space[unit]) == 0 &&
                     space[unit].free + space[unit].reserve / 64 < guard->measured_free[unit];
    }
    return is_urgent;
}

/* True if no instance can have written much, and none is near eviction. Measuring again would then
 * only cost CPU time, in proportion to the instance's files and to the entries of /tmp. */
static bool is_disk_idle(const struct instance_disk_usage_monitor *guard,
                         const struct eviction_free_disk_space space[GUARD_UNITS])
{
    bool is_idle = space[GUARD_BYTES].reserve > 0;
    for (size_t unit = 0; unit < GUARD_UNITS; unit++) {
        const uint64_t before = guard->measured_free[unit];
        const uint64_t change =
            max_u64(space[unit].free, before) - min_u64(space[unit].free, before);
        is_idle &= change <= space[unit].reserve / UNCHANGED_PART &&
                   eviction_headroom(space[unit]) >= space[unit].reserve;
    }
    return is_idle;
}

enum err disk_guard_step(struct instance_disk_usage_monitor *guard,
                         const struct instance_context *context, struct err_note *note)
{
    const clk_ns now = shim_time_since_boot();
    if (now < guard->check_at) {
        return ERR_OK;
    }
    if (!guard->is_measuring) {
        struct eviction_free_disk_space space[GUARD_UNITS];
        read_free_space(context, ".", space);
        if (now >= guard->latest_at && now < guard->began + MEASURE_IDLE_DISK &&
            context->spec.disk_limit == 0 && is_disk_idle(guard, space)) {
            guard->latest_at = now + MEASURE_UNLIMITED;
        }
        if (now < (is_measurement_urgent(guard, space) ? guard->earliest_at : guard->latest_at)) {
            guard->check_at =
                min_u64(next_check_time(min_ms_until_headroom_used(space)), guard->latest_at);
            return ERR_OK;
        }
        begin_measuring_disk_usage(guard, context, space);
    }
    guard->check_at = now;
    return measure_next_batch_of_files(guard, context)
               ? finish_measuring_and_check_limits(guard, context, note)
               : ERR_OK;
}

enum err disk_guard_check_before_start(struct instance_disk_usage_monitor *guard,
                                       const struct instance_context *context,
                                       struct err_note *note)
{
    struct eviction_free_disk_space space[GUARD_UNITS];
    read_free_space(context, ".", space);
    const bool may_forbid = context->spec.disk_limit > 0 || min_ms_until_headroom_used(space) == 0;
    begin_measuring_disk_usage(guard, context, space);
    guard->check_at = 0;
    do {
        if (measure_next_batch_of_files(guard, context)) {
            return finish_measuring_and_check_limits(guard, context, note);
        }
    } while (may_forbid);
    return ERR_OK;
}

/* ---- memory ---------------------------------------------------------------------------------- */

/* The kernel would kill the largest process, which may belong to another instance if the largest
 * instance has many small processes. It also evicts all page cache first, which stalls the node. */
enum err memory_guard_check(const struct instance_context *context, clk_ns *check_at,
                            struct err_note *note)
{
    const struct cgroup *all = &context->services_cgroup;
    const uint64_t part = context->node_memory / MEMORY_LAST_PART;
    const uint64_t threshold = context->node_memory - part;
    if (context->spec.limits.memory > 0 || part == 0) {
        *check_at = CLK_NEVER;
        return ERR_OK;
    }
    const uint64_t total = cgroup_unreclaimable_memory(all);
    *check_at = next_check_time((threshold - min_u64(total, threshold)) / BYTES_PER_MS);
    if (total < threshold || cgroup_unreclaimable_memory(&context->cgroup) < part) {
        return ERR_OK;
    }
    /* The total is read again last, because a larger instance may be ending right now. */
    const uint64_t largest = cgroup_max_unlimited_child_memory(all);
    const uint64_t own = cgroup_unreclaimable_memory(&context->cgroup);
    if (own < largest || cgroup_unreclaimable_memory(all) < threshold) {
        return ERR_OK;
    }
    return err_note_set(note, ERR_FULL,
                        "killed: the services of this node have used up their %" PRIu64 " MiB of "
                        "memory, and this instance uses %" PRIu64 " MiB without a limit. Use less "
                        "memory, or set limit.memory to reserve it",
                        context->node_memory / MIB, own / MIB);
}

/* ---- usage ----------------------------------------------------------------------------------- */

void runner_measure_usage(struct instance_runner *runner)
{
    const struct cgroup *group = &runner->context.cgroup;
    struct shim_status *status = &runner->status;
    struct rusage reaped = {0};
    (void)getrusage(RUSAGE_CHILDREN, &reaped);
    clk_ns cpu = CLK_S(reaped.ru_utime.tv_sec + reaped.ru_stime.tv_sec) +
                 CLK_US(reaped.ru_utime.tv_usec + reaped.ru_stime.tv_usec);
    uint64_t memory = 0;
    /* A restart of the server disables the controllers for a moment (ADR 0051). */
    const bool is_charged = cgroup_has_controller(group, CGROUP_MEMORY) &&
                            cgroup_memory_generation(group) == runner->memory_generation;
    if (!cgroup_has_controller(group, CGROUP_CPU_TIME) || !is_charged) {
        launch_measure_usage(runner->main.group, &cpu, &memory);
    }
    cpu = cgroup_has_controller(group, CGROUP_CPU_TIME) ? cgroup_cpu_time(group) : cpu;
    status->cpu = cpu > status->cpu ? cpu : status->cpu;
    status->memory = max_u64(cgroup_memory_usage(group), is_charged ? 0 : memory);
    status->disk = runner->disk.bytes;
    if (!status->has_listener && container_spec_is_set(&runner->context.spec.container) &&
        status->state == SHIM_RUNNING) {
        status->has_listener = container_has_listener(runner->main.pid);
    }
    status->measured = shim_time_since_boot();
    runner->is_unreported = true;
}
