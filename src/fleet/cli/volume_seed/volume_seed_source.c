/* Detects programs that still use the directory to be copied. A copy of a running database may be
 * corrupt, and lacks whatever the database writes afterwards.
 *
 * Sources: proc_pid_mountinfo(5). */
#include "crc/crc32c.h"
#include "file/file.h"
#include "manifest/manifest_container.h"
#include "text/text.h"
#include "volume_seed/volume_seed_priv.h"

#include <dirent.h>
#include <fts.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

enum {
    MOUNT_TABLE_BYTES_MAX = 64 * 1024 * 1024
};

/* A line of /proc/PID/mountinfo. Its paths have octal escapes. */
struct mount_table_line {
    struct bytes device;
    struct bytes root; /* the mounted directory, as a path within its file system */
    struct bytes target;
    struct bytes options;
};

static struct bytes take_field(struct bytes *rest, uint8_t separator)
{
    const struct bytes field = bytes_of(rest->data, bytes_find(*rest, separator));
    *rest = bytes_from(*rest, min_u64(field.len + 1, rest->len));
    return field;
}

static struct mount_table_line take_mount(struct bytes *table)
{
    struct bytes line = take_field(table, '\n');
    struct bytes fields[6];
    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        fields[i] = take_field(&line, ' ');
    }
    return (struct mount_table_line){fields[2], fields[3], fields[4], fields[5]};
}

/* The table of a process that has exited is empty. */
static struct bytes read_mount_table(const char *process, struct buf *to)
{
    char path[NAME_MAX + 32];
    struct err_note note = {{0}};
    (void)snprintf(path, sizeof(path), "/proc/%s/mountinfo", process);
    buf_clear(to);
    return file_read(path, to, &note) == ERR_OK ? buf_bytes(to) : BYTES_LITERAL("");
}

static struct bytes empty_if_root(struct bytes path)
{
    return bytes_of(path.data, path.len == 1 ? 0 : path.len);
}

/* Appends the directory's path within its file system to `root`, and returns the device. */
static struct bytes locate_directory(const char *path, struct bytes table, struct buf *root)
{
    struct mount_table_line best = {.device = BYTES_LITERAL("")};
    char resolved[PATH_MAX];
    const char *real = realpath(path, resolved);
    struct buf escaped;
    buf_init(&escaped, MOUNT_TABLE_BYTES_MAX);
    for (const char *at = real; at != NULL && *at != '\0'; at++) {
        CHECK_OK(strchr(" \t\n\\", *at) != NULL ? buf_printf(&escaped, "\\%03o", (unsigned)*at)
                                                : buf_append(&escaped, bytes_of(at, 1)));
    }
    while (real != NULL && table.len > 0) {
        const struct mount_table_line mount = take_mount(&table);
        if (mount.target.len >= best.target.len &&
            (mount.target.len == 1 || manifest_is_path_within(buf_bytes(&escaped), mount.target))) {
            best = mount;
        }
    }
    if (best.device.len > 0) {
        const struct bytes below = bytes_from(buf_bytes(&escaped), empty_if_root(best.target).len);
        CHECK_OK(buf_append(root, below.len > 0 ? empty_if_root(best.root) : best.root));
        CHECK_OK(buf_append(root, below));
    }
    buf_done(&escaped);
    return best.device;
}

static bool has_same_mount(struct bytes table, const struct mount_table_line *mount)
{
    /* The three fields, with the spaces around them. */
    const uint8_t *start = mount->device.data - 1;
    return memmem(table.data, table.len, start, (size_t)(mount->options.data - start)) != NULL;
}

uint64_t volume_seed_find_mounting_process(const char *path)
{
    struct buf own;
    struct buf other;
    struct buf root;
    buf_init(&own, MOUNT_TABLE_BYTES_MAX);
    buf_init(&other, MOUNT_TABLE_BYTES_MAX);
    buf_init(&root, MOUNT_TABLE_BYTES_MAX);
    const struct bytes device = locate_directory(path, read_mount_table("self", &own), &root);
    DIR *processes = device.len > 0 ? opendir("/proc") : NULL;
    uint64_t found = 0;
    for (const struct dirent *entry;
         processes != NULL && found == 0 && (entry = readdir(processes)) != NULL;) {
        uint64_t pid = 0;
        if (text_parse_u64(bytes_of_str(entry->d_name), &pid) != ERR_OK) {
            continue;
        }
        for (struct bytes table = read_mount_table(entry->d_name, &other); table.len > 0;) {
            const struct mount_table_line mount = take_mount(&table);
            if (bytes_eq(mount.device, device) &&
                bytes_has_prefix(mount.options, BYTES_LITERAL("rw")) &&
                manifest_is_path_within(mount.root, buf_bytes(&root)) &&
                !has_same_mount(buf_bytes(&own), &mount)) {
                found = pid;
            }
        }
    }
    if (processes != NULL) {
        (void)closedir(processes);
    }
    buf_done(&root);
    buf_done(&other);
    buf_done(&own);
    return found;
}

uint64_t volume_seed_fingerprint(char *path)
{
    FTS *walk = fts_open((char *[]){path, NULL}, FTS_PHYSICAL | FTS_COMFOLLOW | FTS_NOCHDIR, NULL);
    uint64_t sum = 0;
    for (const FTSENT *entry = NULL; walk != NULL && (entry = fts_read(walk)) != NULL;) {
        if (entry->fts_info == FTS_F || entry->fts_info == FTS_D) {
            const struct stat *status = entry->fts_statp;
            const int64_t state[] = {status->st_size, status->st_ctim.tv_sec,
                                     status->st_ctim.tv_nsec};
            sum += crc32c(0, state, sizeof(state));
        }
    }
    if (walk != NULL) {
        (void)fts_close(walk);
    }
    return sum;
}
