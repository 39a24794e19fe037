/* Verifies the files of a backup. Restic compares all that it reads with its checksums.
 *
 * A service or its users may have crafted a database, so the archive is parsed by a child process
 * that can only compute and use three descriptors: the archive, a temporary file and standard
 * error. Sources: sqlite.org/fileformat.html, sqlite.org/security.html, seccomp(2). */
#include "backup_verify/backup_verify_priv.h"

#include "archive/tar_reader.h"
#include "disk_budget/disk_budget.h"
#include "file/file.h"
#include "process/descriptors.h"
#include "process/program.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <sqlite3.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#define SQLITE_MAGIC "SQLite format 3"
#ifdef __aarch64__
#    define OWN_ARCHITECTURE AUDIT_ARCH_AARCH64
#else
#    define OWN_ARCHITECTURE AUDIT_ARCH_X86_64
#endif
#define ALLOW(name)                                                                                \
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_##name, 0, 1),                                         \
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)

enum {
    FD_ARCHIVE = STDIN_FILENO,
    FD_COPY = STDOUT_FILENO,
    CHUNK_BYTES = 64 * 1024,
    JOURNAL_MODE_OFFSET = 18, /* of two bytes in the header, which are 2 for a write-ahead log */
    DISK_RESERVE_BYTES = 256 * 1024 * 1024,
    SQLITE_HEAP_BYTES = 256 * 1024 * 1024,
    NOBODY = 65534
};

static bool give_up_privileges(void)
{
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, arch)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, OWN_ARCHITECTURE, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        ALLOW(read),
        ALLOW(write),
        ALLOW(lseek),
        ALLOW(brk),
        ALLOW(mmap),
        ALLOW(munmap),
        ALLOW(mremap),
        ALLOW(mprotect),
        ALLOW(madvise),
        ALLOW(futex),
        ALLOW(sigaltstack),
        ALLOW(exit_group),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM)};
    const struct sock_fprog filter = {COUNT_OF(rules), rules};
    return descriptors_close_from(STDERR_FILENO + 1) &&
           (geteuid() != 0 ||
            (setgroups(0, NULL) == 0 && setgid(NOBODY) == 0 && setuid(NOBODY) == 0)) &&
           prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
           prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0;
}

static enum verification_result report(enum verification_result result, const char *path,
                                       const char *reason)
{
    (void)fprintf(stderr, "%s: %s\n", path, reason);
    return result;
}

static enum verification_result run_integrity_check(sqlite3 *db, const char *path)
{
    sqlite3_stmt *query = NULL;
    int code = sqlite3_prepare_v2(db, "PRAGMA integrity_check(1)", -1, &query, NULL);
    if (code == SQLITE_ERROR) { /* an index needs a collation or function of the application */
        code = sqlite3_prepare_v2(db, "PRAGMA quick_check(1)", -1, &query, NULL);
    }
    code = code == SQLITE_OK ? sqlite3_step(query) : code;
    const char *text = code == SQLITE_ROW ? (const char *)sqlite3_column_text(query, 0) : NULL;
    const bool is_corrupt = text != NULL || code == SQLITE_CORRUPT || code == SQLITE_NOTADB;
    text = text != NULL ? text : sqlite3_errmsg(db);
    const char *second_line = strchr(text, '\n'); /* the first one only names the schema */
    const enum verification_result result =
        strcmp(text, "ok") == 0
            ? VERIFICATION_PASSED
            : report(is_corrupt ? VERIFICATION_FAILED : VERIFICATION_NOT_VERIFIED, path,
                     second_line != NULL ? second_line + 1 : text);
    (void)sqlite3_finalize(query);
    return result;
}

static enum verification_result check_copy(const char *path, uint64_t size)
{
    sqlite3 *db = NULL;
    uint8_t *data = mmap(NULL, size, PROT_READ, MAP_SHARED, FD_COPY, 0);
    const bool is_open =
        data != MAP_FAILED && sqlite3_open(":memory:", &db) == SQLITE_OK &&
        sqlite3_deserialize(db, "main", data, (sqlite3_int64)size, (sqlite3_int64)size,
                            SQLITE_DESERIALIZE_READONLY) == SQLITE_OK;
    const enum verification_result result =
        is_open ? run_integrity_check(db, path)
                : report(VERIFICATION_NOT_VERIFIED, path, "not enough memory to open the database");
    (void)sqlite3_close(db);
    (void)munmap(data, size);
    return result;
}

static enum verification_result check_member(struct tar_reader *tar, uint64_t spare_bytes)
{
    static uint8_t chunk[CHUNK_BYTES];
    const char *path = (const char *)tar->member.name.data;
    const uint64_t size = tar->member.size;
    bool is_sqlite = false;
    bool is_copied = size <= spare_bytes && lseek(FD_COPY, 0, SEEK_SET) == 0;
    for (uint64_t at = 0; at < size; at += CHUNK_BYTES) {
        const size_t len = min_u64(size - at, CHUNK_BYTES);
        if (tar_reader_read(tar, chunk, len) != ERR_OK) {
            return report(VERIFICATION_FAILED, path, "the archive ends within this file");
        }
        if (at == 0 && len >= TAR_BLOCK && memcmp(chunk, SQLITE_MAGIC, sizeof(SQLITE_MAGIC)) == 0) {
            is_sqlite = true;
            memset(chunk + JOURNAL_MODE_OFFSET, 1, 2); /* a database in memory cannot have a log */
        }
        is_copied =
            is_copied && is_sqlite && file_write_fd(FD_COPY, bytes_of(chunk, len)) == ERR_OK;
    }
    if (is_sqlite && !is_copied) {
        return report(VERIFICATION_NOT_VERIFIED, path,
                      "not enough disk space in /var/tmp (TMPDIR) for a copy of the database");
    }
    return is_sqlite ? check_copy(path, size) : VERIFICATION_PASSED;
}

static enum err read_archive(void *self, uint8_t *dest, size_t max, size_t *ret_len)
{
    const ssize_t got = read(FD_ARCHIVE, dest, max);
    (void)self;
    *ret_len = got > 0 ? (size_t)got : 0;
    return got >= 0 ? ERR_OK : ERR_IO;
}

static enum verification_result check_archive(uint64_t spare_bytes)
{
    enum verification_result worst = VERIFICATION_PASSED;
    struct err_note note = {{0}};
    struct tar_reader tar;
    enum err err = ERR_OK;
    (void)sqlite3_hard_heap_limit64(SQLITE_HEAP_BYTES);
    tar_reader_init(&tar, (struct tar_reader_options){
                              .read = read_archive, .path_bytes_max = PATH_MAX, .note = &note});
    while ((err = tar_reader_next(&tar)) == ERR_OK && !tar.is_at_end) {
        const enum verification_result result = check_member(&tar, spare_bytes);
        worst = result > worst ? result : worst;
    }
    for (uint8_t rest[TAR_BLOCK]; read(FD_ARCHIVE, rest, sizeof(rest)) > 0;) {
    }
    return err == ERR_OK ? worst : report(VERIFICATION_FAILED, "the archive", note.text);
}

static _Noreturn void run_checker(const char *dir, int archive)
{
    const int copy = open(dir, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    struct statvfs disk = {0};
    if (fstatvfs(copy, &disk) != 0 || dup2(archive, FD_ARCHIVE) < 0 || dup2(copy, FD_COPY) < 0 ||
        sqlite3_initialize() != SQLITE_OK || !give_up_privileges()) {
        _exit((int)report(VERIFICATION_NOT_VERIFIED, "cannot start the check of the files",
                          strerrordesc_np(errno)));
    }
    const uint64_t free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize;
    const uint64_t kept =
        budget_warning_bytes((uint64_t)disk.f_blocks * disk.f_frsize, DISK_RESERVE_BYTES);
    _exit((int)check_archive(free_bytes - min_u64(free_bytes, kept)));
}

enum verification_result backup_verify_files(struct offsite_command_context *o, const json_t *part)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return report(VERIFICATION_NOT_VERIFIED, "cannot create a pipe", strerrordesc_np(errno));
    }
    const pid_t checker = fork();
    if (checker == 0) {
        run_checker(o->dir, ends[0]);
    }
    (void)close(ends[0]);
    const int code = offsite_fetch_part(o, "the files", part, ends[1]);
    (void)close(ends[1]);
    const int result = checker > 0 ? program_wait(checker) : -1;
    if (result < 0 || result > VERIFICATION_FAILED) {
        return report(VERIFICATION_NOT_VERIFIED, "the check of the files", "its process has died");
    }
    return result == VERIFICATION_PASSED && code != CLIENT_OK ? VERIFICATION_FAILED
                                                              : (enum verification_result)result;
}
