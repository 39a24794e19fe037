/* A bad disk under one real process: preloaded (LD_PRELOAD), it fails, fills up, stalls, and notes
 * what a loss of power would undo. For nodes on the epoll loop: io_uring does not pass the C
 * library. Built without sanitizers in every profile.
 *
 * FAULTFS_DIR      only this directory and files below it, an absolute path
 * FAULTFS_CONTROL  a file of struct control, which faultfs.py changes while the process runs
 * FAULTFS_UNDO     what is appended to: a record for each write before it is done, with the bytes
 *                  that it replaces, and one for each sync that succeeded (struct record)
 *
 * faultfs.py reads the records of a process that was killed and undoes writes that no sync covers.
 * Absent: what happens to names (creation, rename), and what goes through write() or LMDB (snapshot
 * files, tables): these are taken as durable. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

/* How long the thread sleeps before it looks whether a stall has been switched off. */
static const struct timespec MOMENT = {.tv_nsec = 2000000};

enum {
    FDS_MAX = 4096,
    RECORD_WRITE = 1,   /* `len` bytes of old content follow */
    RECORD_SYNC = 2,    /* all writes of the file up to `seq` are durable */
    RECORD_DURABLE = 3, /* this one write is */
};

struct record {
    uint64_t kind;
    uint64_t seq;
    uint64_t inode;
    uint64_t offset;
    uint64_t len;
    uint64_t written;
    uint64_t old_size;
};

/* All in the byte order of this machine; zeros: a good disk. */
struct control {
    _Atomic uint32_t error;    /* errno of what fails; ENOSPC: only what needs room does */
    _Atomic uint32_t failures; /* how many are left, counted down here */
    _Atomic uint32_t stall_ms; /* how long it takes to make bytes durable, unless set back to 0 */
    _Atomic uint32_t free_mib; /* what statvfs says is left; 0: the truth */
};

static struct {
    pthread_once_t once;
    const char *dir;
    size_t dir_len;          /* without a slash at the end */
    struct control *control; /* NULL: no faults */
    int undo;
    _Atomic uint64_t seq;
    _Atomic bool mine[FDS_MAX];
} faultfs = {.once = PTHREAD_ONCE_INIT, .undo = -1};

#define REAL(name) (__extension__(__typeof__(&(name))) dlsym(RTLD_NEXT, #name))

/* ---- set-up ---------------------------------------------------------------------------------- */

static void set_up(void)
{
    const char *control = getenv("FAULTFS_CONTROL");
    const char *undo = getenv("FAULTFS_UNDO");
    faultfs.dir = getenv("FAULTFS_DIR");
    faultfs.dir_len = faultfs.dir == NULL ? 0 : strlen(faultfs.dir);
    if (faultfs.dir == NULL || control == NULL || undo == NULL) {
        return;
    }
    int fd = REAL(open64)(control, O_RDWR | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT) {
        return; /* The test has ended, and this is a process that outlives its node. */
    }
    void *page = mmap(NULL, sizeof(struct control), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    faultfs.undo = REAL(open64)(undo, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (fd < 0 || page == MAP_FAILED || faultfs.undo < 0) {
        (void)fprintf(stderr, "faultfs: cannot open %s or %s\n", control, undo);
        abort();
    }
    (void)close(fd);
    faultfs.control = page;
}

static bool is_mine(int fd)
{
    (void)pthread_once(&faultfs.once, set_up);
    return faultfs.control != NULL && fd >= 0 && fd < FDS_MAX && faultfs.mine[fd];
}

/* ---- faults ---------------------------------------------------------------------------------- */

/* True: the call fails, with errno set. */
static bool fails(bool needs_room)
{
    uint32_t left = atomic_load(&faultfs.control->failures);
    int error = (int)atomic_load(&faultfs.control->error);
    while (left > 0 && (needs_room || error != ENOSPC)) {
        if (atomic_compare_exchange_weak(&faultfs.control->failures, &left, left - 1)) {
            errno = error;
            return true;
        }
    }
    return false;
}

static uint64_t now_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static void stall(void)
{
    uint64_t begin = now_ms();
    while (now_ms() - begin < atomic_load(&faultfs.control->stall_ms)) {
        (void)nanosleep(&MOMENT, NULL);
    }
}

static bool grows(int fd, uint64_t end)
{
    struct stat status;
    return fstat(fd, &status) == 0 && end > (uint64_t)status.st_size;
}

static void append(const struct record *record, const void *data)
{
    const struct iovec parts[2] = {
        {.iov_base = (void *)(uintptr_t)record, .iov_len = sizeof(*record)},
        {.iov_base = (void *)(uintptr_t)data,
         .iov_len = record->kind == RECORD_WRITE ? record->len : 0}};
    if (REAL(writev)(faultfs.undo, parts, 2) < 0) {
        (void)fprintf(stderr, "faultfs: cannot note a write\n");
        abort();
    }
}

static uint64_t inode_of(int fd)
{
    struct stat status;
    return fstat(fd, &status) == 0 ? status.st_ino : 0;
}

/* Returns the number of the write. */
static uint64_t note_write(int fd, uint64_t offset, size_t size)
{
    struct stat status;
    void *old = malloc(size + 1);
    if (old == NULL || fstat(fd, &status) != 0) {
        abort();
    }
    int saved = errno;
    ssize_t len = REAL(pread64)(fd, old, size, (off64_t)offset);
    struct record record = {.kind = RECORD_WRITE,
                            .seq = atomic_fetch_add(&faultfs.seq, 1) + 1,
                            .inode = status.st_ino,
                            .offset = offset,
                            .len = len < 0 ? 0 : (uint64_t)len,
                            .written = size,
                            .old_size = (uint64_t)status.st_size};
    append(&record, old);
    free(old);
    errno = saved;
    return record.seq;
}

/* A file that is empty has nothing that could be undone, and may have the number of one that was
 * removed. */
static void note_empty(int fd)
{
    struct stat status;
    if (fstat(fd, &status) == 0 && status.st_size == 0) {
        append(&(struct record){.kind = RECORD_SYNC,
                                .seq = atomic_load(&faultfs.seq),
                                .inode = status.st_ino},
               NULL);
    }
}

static int note_open(int fd)
{
    char name[64];
    char path[4096];
    (void)pthread_once(&faultfs.once, set_up);
    if (fd < 0 || fd >= FDS_MAX || faultfs.control == NULL) {
        return fd;
    }
    int saved = errno;
    (void)snprintf(name, sizeof(name), "/proc/self/fd/%d", fd);
    ssize_t len = readlink(name, path, sizeof(path) - 1);
    path[len < 0 ? 0 : len] = '\0';
    faultfs.mine[fd] = strncmp(path, faultfs.dir, faultfs.dir_len) == 0 &&
                       (path[faultfs.dir_len] == '/' || path[faultfs.dir_len] == '\0');
    if (faultfs.mine[fd]) {
        note_empty(fd);
    }
    errno = saved;
    return fd;
}

static size_t size_of(const struct iovec *parts, int count)
{
    size_t size = 0;
    for (int i = 0; i < count; i++) {
        size += parts[i].iov_len;
    }
    return size;
}

static int sync_file(int fd, int (*real)(int))
{
    if (!is_mine(fd)) {
        return real(fd);
    }
    struct record record = {
        .kind = RECORD_SYNC, .seq = atomic_load(&faultfs.seq), .inode = inode_of(fd)};
    stall();
    if (fails(false)) {
        return -1;
    }
    int rc = real(fd);
    if (rc == 0) {
        append(&record, NULL);
    }
    return rc;
}

/* ---- what is in front of the C library ------------------------------------------------------- */

static mode_t mode_of(int flags, va_list arguments)
{
    return (flags & (O_CREAT | __O_TMPFILE)) != 0 ? va_arg(arguments, mode_t) : 0;
}

int open64(const char *path, int flags, ...)
{
    va_list arguments;
    va_start(arguments, flags);
    mode_t mode = mode_of(flags, arguments);
    va_end(arguments);
    return note_open(REAL(open64)(path, flags, mode));
}

int openat64(int dir, const char *path, int flags, ...)
{
    va_list arguments;
    va_start(arguments, flags);
    mode_t mode = mode_of(flags, arguments);
    va_end(arguments);
    return note_open(REAL(openat64)(dir, path, flags, mode));
}

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t offset)
{
    if (is_mine(fd)) {
        if (fails(grows(fd, (uint64_t)offset + size))) {
            return -1;
        }
        (void)note_write(fd, (uint64_t)offset, size);
    }
    return REAL(pwrite64)(fd, data, size, offset);
}

ssize_t pwritev64(int fd, const struct iovec *parts, int count, off64_t offset)
{
    return pwritev64v2(fd, parts, count, offset, 0);
}

ssize_t pwritev64v2(int fd, const struct iovec *parts, int count, off64_t offset, int flags)
{
    if (!is_mine(fd)) {
        return REAL(pwritev64v2)(fd, parts, count, offset, flags);
    }
    bool durable = (flags & RWF_DSYNC) != 0;
    size_t size = size_of(parts, count);
    if (durable) {
        stall();
    }
    if (fails(grows(fd, (uint64_t)offset + size))) {
        return -1;
    }
    uint64_t seq = note_write(fd, (uint64_t)offset, size);
    ssize_t done = REAL(pwritev64v2)(fd, parts, count, offset, flags);
    if (done >= 0 && durable) {
        append(&(struct record){.kind = RECORD_DURABLE, .seq = seq, .inode = inode_of(fd)}, NULL);
    }
    return done;
}

int fallocate64(int fd, int mode, off64_t offset, off64_t size)
{
    return is_mine(fd) && fails(true) ? -1 : REAL(fallocate64)(fd, mode, offset, size);
}

/* Returns what went wrong, and leaves errno alone. */
int posix_fallocate64(int fd, off64_t offset, off64_t size)
{
    int saved = errno;
    int rc = is_mine(fd) && fails(true) ? errno : REAL(posix_fallocate64)(fd, offset, size);
    errno = saved;
    return rc;
}

int statvfs64(const char *path, struct statvfs64 *fs)
{
    int rc = REAL(statvfs64)(path, fs);
    (void)pthread_once(&faultfs.once, set_up);
    uint64_t mib = faultfs.control == NULL ? 0 : atomic_load(&faultfs.control->free_mib);
    if (rc == 0 && mib > 0 && strncmp(path, faultfs.dir, faultfs.dir_len) == 0) {
        fs->f_bavail = (mib << 20) / fs->f_frsize;
    }
    return rc;
}

int fdatasync(int fd)
{
    return sync_file(fd, REAL(fdatasync));
}

int fsync(int fd)
{
    return sync_file(fd, REAL(fsync));
}
