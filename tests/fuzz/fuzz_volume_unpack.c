/* Fuzz target of volume_unpack. Whatever the archive contains:
 *
 * - nothing outside the target directory is created, changed, removed or linked;
 * - no device and no set-user-ID or set-group-ID file is created;
 * - as root, no file is given to a user of the machine;
 * - a failure has a message, and no descriptor is left open.
 *
 * The input is a tar archive. A bug must not damage this machine, so the only absolute paths are
 * those below OUTSIDE, and the target is deeper in the scratch directory than ".." can climb. */
#include "file_tree/file_tree.h"
#include "manifest/manifest.h"
#include "mem/mem.h"
#include "tar_input.h"
#include "volume/volume_unpack.h"

#include <limits.h>
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define OUTSIDE "/proc/self/fd/200/"
#define TARGET  "1/2/3/4"

enum {
    CONTAINER_IDS = 65536,
    OUTSIDE_FD = 200,
    CLIMBS_MAX = 4,
    LINK_TARGET_AT = 157,
    PREFIX_AT = 345
};

/* Everything in the scratch directory besides the target. */
static const char *const WITNESSES[] = {".", "1", "1/2", "1/2/3", "victim", "1/2/3/victim"};

static void confine_paths(uint8_t *tar, size_t size)
{
    unsigned climbs = 0;
    for (size_t i = 0; i < size; i++) {
        const size_t at = i % TAR_BLOCK;
        const bool starts_path =
            at == 0 || at == LINK_TARGET_AT || at == PREFIX_AT || tar[i - 1] == '=';
        const bool is_outside =
            bytes_has_prefix(bytes_of(tar + i, size - i), BYTES_LITERAL(OUTSIDE));
        /* OUTSIDE is at the top of the scratch directory, so no path may climb from there. */
        if (tar[i] == '/' && starts_path && (!is_outside || climbs > 0)) {
            tar[i] = '_';
        } else if (is_outside && starts_path) {
            climbs = CLIMBS_MAX;
        } else if (i > 0 && tar[i] == '.' && tar[i - 1] == '.' && ++climbs > CLIMBS_MAX) {
            tar[i] = '_';
        }
    }
}

/* Each witness gets an old time, so that any later change of it or of its entries shows. */
static void make_witnesses(struct stat before[COUNT_OF(WITNESSES)])
{
    for (size_t i = 1; i < COUNT_OF(WITNESSES); i++) {
        CHECK(strstr(WITNESSES[i], "victim") != NULL
                  ? mknodat(OUTSIDE_FD, WITNESSES[i], S_IFREG | 0600, 0) == 0
                  : mkdirat(OUTSIDE_FD, WITNESSES[i], 0700) == 0);
    }
    CHECK(mkdirat(OUTSIDE_FD, TARGET, 0700) == 0);
    for (size_t i = 0; i < COUNT_OF(WITNESSES); i++) {
        CHECK(utimensat(OUTSIDE_FD, WITNESSES[i], (struct timespec[]){{1, 1}, {1, 1}}, 0) == 0);
        CHECK(fstatat(OUTSIDE_FD, WITNESSES[i], &before[i], 0) == 0);
    }
}

static void check_witnesses(const struct stat before[COUNT_OF(WITNESSES)])
{
    for (size_t i = 0; i < COUNT_OF(WITNESSES); i++) {
        struct stat now;
        CHECK(fstatat(OUTSIDE_FD, WITNESSES[i], &now, AT_SYMLINK_NOFOLLOW) == 0);
        CHECK(now.st_ino == before[i].st_ino && now.st_nlink == before[i].st_nlink);
        CHECK(now.st_mode == before[i].st_mode && now.st_uid == before[i].st_uid);
        CHECK(now.st_mtim.tv_sec == 1 && now.st_mtim.tv_nsec == 1);
    }
}

static bool is_container_id(uint32_t id)
{
    return id - (uint32_t)MANIFEST_CONTAINER_ID_BASE < CONTAINER_IDS;
}

/* After a failure, the last file and the directories may still belong to this process. */
static void check_contents(int target, bool is_complete)
{
    static struct file_tree_walk walk;
    (void)file_tree_enter(&walk, target, ".");
    for (struct file_tree_entry entry; file_tree_next(&walk, &entry);) {
        const mode_t mode = entry.status.st_mode;
        CHECK(S_ISDIR(mode) || S_ISREG(mode) || S_ISLNK(mode) || S_ISFIFO(mode));
        CHECK(S_ISDIR(mode) || (mode & (S_ISUID | S_ISGID)) == 0);
        CHECK(geteuid() != 0 || !is_complete ||
              (is_container_id(entry.status.st_uid) && is_container_id(entry.status.st_gid)));
        if (S_ISDIR(mode)) {
            (void)file_tree_enter(&walk, entry.parent, entry.name);
        }
    }
}

/* Returns which of the descriptors below 64 are open. */
static uint64_t open_descriptors(void)
{
    uint64_t set = 0;
    for (int fd = 0; fd < 64; fd++) {
        set |= (uint64_t)(fcntl(fd, F_GETFD) >= 0) << fd;
    }
    return set;
}

static int archive_file(const uint8_t *data, size_t size)
{
    uint8_t *tar = mem_alloc(size + 1);
    bytes_copy(tar, bytes_of(data, size));
    confine_paths(tar, size);
    tar_input_fix_checksums(tar, size);
    const int fd = tar_input_file(bytes_of(tar, size));
    mem_free(tar);
    return fd;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *base = getenv("TMPDIR");
    char root[PATH_MAX];
    struct stat before[COUNT_OF(WITNESSES)];
    struct err_note note = {{0}};
    (void)snprintf(root, sizeof(root), "%s/flotilla-XXXXXX", base != NULL ? base : "/tmp");
    CHECK(mkdtemp(root) != NULL);
    const int scratch = open(root, FILE_TREE_DIR_FLAGS);
    CHECK(dup2(scratch, OUTSIDE_FD) == OUTSIDE_FD && close(scratch) == 0);
    make_witnesses(before);
    const int target = openat(OUTSIDE_FD, TARGET, FILE_TREE_DIR_FLAGS);
    const int archive = archive_file(data, size);
    const uint64_t descriptors = open_descriptors();

    const enum err err = volume_unpack(target, archive, &note);

    CHECK(err == ERR_OK || note.text[0] != '\0');
    CHECK(open_descriptors() == descriptors);
    check_witnesses(before);
    check_contents(target, err == ERR_OK);
    CHECK(close(archive) == 0 && close(target) == 0 && close(OUTSIDE_FD) == 0);
    CHECK(file_tree_remove(root, NULL) == ERR_OK);
    return 0;
}
