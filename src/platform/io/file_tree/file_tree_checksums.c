/* Records, verifies and repairs the contents of a tree. See file_tree.h.
 *
 * The file of checksums has a record for each entry, with a directory before its contents, and ends
 * with a record that has no name:
 *
 *   record   name length u8 | depth u8 | mode u32 | CRC-32C of the contents u32 | size u64 | name
 *
 * The contents of a symbolic link are its target. A corrupt record looks like a corrupt entry, and
 * a repair replaces both. */
#include "bytes/bytes.h"
#include "crc/crc32c.h"
#include "file_tree/file_tree.h"
#include "mem/mem.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

enum {
    RECORDED_DEPTH_MAX = 128, /* deeper entries have no checksums */
    AT_DEPTH = 1,
    AT_MODE = 2,
    AT_CRC = 6,
    AT_SIZE = 10,
    HEAD_BYTES = 18,
    CHUNK_BYTES = 128 * 1024,
    ENTRY_COST_BYTES = 4096, /* what an entry counts towards the rate, besides its contents */
    PAUSE_MS_MAX = 200       /* a chunk at the lowest rate takes less */
};

struct entry_checksum_record {
    size_t depth;
    uint32_t mode;
    uint32_t crc;
    uint64_t size;
    char name[NAME_MAX + 1];
};

/* The open directories on the path to the current record. */
struct directory_stack {
    int fds[RECORDED_DEPTH_MAX + 1];
    size_t count;
};

struct checksum_pass_state {
    const struct file_tree_scan_options *scan;
    FILE *checksums;
    uint64_t unpaid_bytes; /* bytes read since the last pause */
    bool is_repaired;
    struct directory_stack tree;
    struct directory_stack fresh; /* empty unless the pass repairs */
    struct file_tree_walk walk;
    uint8_t chunk[CHUNK_BYTES];
};

static enum err fail_with_errno(const struct checksum_pass_state *pass, const char *name)
{
    const int cause = errno;
    return err_note_set(pass->scan->note, err_from_errno(cause), "%s: %s", name,
                        strerrordesc_np(cause));
}

/* A lack of descriptors or memory says nothing about the disk. */
static enum err classify_failed_read(void)
{
    return errno == EMFILE || errno == ENFILE || errno == ENOMEM ? ERR_FULL : ERR_CORRUPT;
}

static enum err pace_reads(struct checksum_pass_state *pass, uint64_t bytes)
{
    const struct file_tree_scan_options *scan = pass->scan;
    struct pollfd cancel = {scan->cancel_fd, POLLIN, 0};
    pass->unpaid_bytes += bytes;
    const uint64_t ms = scan->bytes_per_s > 0 ? pass->unpaid_bytes * 1000 / scan->bytes_per_s : 0;
    if (ms > 0) {
        pass->unpaid_bytes = 0;
        if (poll(&cancel, 1, (int)min_u64(ms, PAUSE_MS_MAX)) > 0) {
            return ERR_CANCELED;
        }
    }
    return progress_is_canceled(scan->progress) ? ERR_CANCELED : ERR_OK;
}

static enum err compute_file_crc(struct checksum_pass_state *pass, int parent,
                                 struct entry_checksum_record *record)
{
    const int fd = openat(parent, record->name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        return classify_failed_read();
    }
    /* The scrubber must read the disk, and must not fill the page cache. Mapped pages stay. */
    const bool is_scrub = pass->scan->bytes_per_s > 0;
    if (is_scrub) {
        (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    }
    enum err err = ERR_OK;
    ssize_t got = 0;
    while (err == ERR_OK && (got = read(fd, pass->chunk, sizeof(pass->chunk))) > 0) {
        record->crc = crc32c(record->crc, pass->chunk, (size_t)got);
        record->size += (uint64_t)got;
        progress_add(pass->scan->progress, (uint64_t)got);
        err = pace_reads(pass, (uint64_t)got);
    }
    err = got < 0 ? classify_failed_read() : err;
    if (is_scrub) {
        (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    }
    (void)close(fd);
    return err;
}

/* Fills in the record from the entry that it names. Returns ERR_CORRUPT if that is unreadable. */
static enum err stat_and_checksum_entry(struct checksum_pass_state *pass, int parent,
                                        struct entry_checksum_record *record)
{
    struct stat status;
    TRY(pace_reads(pass, ENTRY_COST_BYTES));
    if (fstatat(parent, record->name, &status, AT_SYMLINK_NOFOLLOW) != 0) {
        return classify_failed_read();
    }
    record->mode = status.st_mode;
    record->crc = 0;
    record->size = 0;
    if (S_ISLNK(status.st_mode)) {
        const ssize_t len = readlinkat(parent, record->name, (char *)pass->chunk, CHUNK_BYTES);
        if (len < 0) {
            return classify_failed_read();
        }
        record->crc = crc32c(0, pass->chunk, (size_t)len);
    }
    return S_ISREG(status.st_mode) ? compute_file_crc(pass, parent, record) : ERR_OK;
}

static void write_checksum_record(FILE *to, const struct entry_checksum_record *record)
{
    uint8_t head[HEAD_BYTES] = {(uint8_t)strlen(record->name), (uint8_t)record->depth};
    put_u32(head + AT_MODE, record->mode);
    put_u32(head + AT_CRC, record->crc);
    put_u64(head + AT_SIZE, record->size);
    (void)fwrite(head, 1, sizeof(head), to);
    (void)fwrite(record->name, 1, head[0], to);
}

static bool read_checksum_record(FILE *from, struct entry_checksum_record *record)
{
    uint8_t head[HEAD_BYTES];
    if (fread(head, 1, sizeof(head), from) != sizeof(head) ||
        fread(record->name, 1, head[0], from) != head[0]) {
        return false;
    }
    record->name[head[0]] = '\0';
    record->depth = head[AT_DEPTH];
    record->mode = get_u32(head + AT_MODE);
    record->crc = get_u32(head + AT_CRC);
    record->size = get_u64(head + AT_SIZE);
    return strlen(record->name) == head[0] && strchr(record->name, '/') == NULL &&
           strcmp(record->name, "..") != 0 && (head[0] > 0 || getc(from) == EOF);
}

static void pop_directories(struct directory_stack *stack, size_t count)
{
    while (stack->count > count) {
        (void)close(stack->fds[--stack->count]);
    }
}

static bool push_directory(struct directory_stack *stack, int parent, const char *path)
{
    const int fd = openat(parent, path, FILE_TREE_DIR_FLAGS);
    if (fd >= 0) {
        stack->fds[stack->count++] = fd;
    }
    return fd >= 0;
}

/* The pass has no file of checksums if that cannot be opened; errno then says why. */
static struct checksum_pass_state *begin_pass(const struct file_tree_with_checksums *tree,
                                              const struct file_tree_scan_options *scan,
                                              bool writes)
{
    struct checksum_pass_state *pass = mem_alloc(sizeof(*pass));
    const int flags = writes ? O_WRONLY | O_CREAT | O_TRUNC : O_RDONLY;
    const int fd = openat(tree->parent, tree->checksums, flags | O_NOFOLLOW | O_CLOEXEC, 0600);
    pass->scan = scan;
    pass->checksums = fd >= 0 ? fdopen(fd, writes ? "w" : "r") : NULL;
    if (fd >= 0 && pass->checksums == NULL) {
        (void)close(fd);
    }
    return pass;
}

static void end_pass(struct checksum_pass_state *pass)
{
    if (pass->checksums != NULL) {
        (void)fclose(pass->checksums);
    }
    pop_directories(&pass->tree, 0);
    pop_directories(&pass->fresh, 0);
    file_tree_close(&pass->walk);
    mem_free(pass);
}

static enum err write_entry_checksums(struct checksum_pass_state *pass,
                                      const struct file_tree_with_checksums *tree)
{
    if (pass->checksums == NULL || !file_tree_enter(&pass->walk, tree->parent, tree->directory)) {
        return fail_with_errno(pass, tree->checksums);
    }
    for (struct file_tree_entry entry; file_tree_next(&pass->walk, &entry);) {
        struct entry_checksum_record record = {.depth = entry.depth};
        (void)snprintf(record.name, sizeof(record.name), "%s", entry.name);
        const enum err err = stat_and_checksum_entry(pass, entry.parent, &record);
        if (err != ERR_OK) {
            return err == ERR_CANCELED ? err : fail_with_errno(pass, entry.name);
        }
        write_checksum_record(pass->checksums, &record);
        if (S_ISDIR(record.mode) && entry.depth + 1 < RECORDED_DEPTH_MAX &&
            !file_tree_enter(&pass->walk, entry.parent, entry.name)) {
            return fail_with_errno(pass, entry.name);
        }
    }
    if (pass->walk.error != 0) {
        errno = pass->walk.error;
        return fail_with_errno(pass, tree->directory);
    }
    write_checksum_record(pass->checksums, &(struct entry_checksum_record){0});
    return fflush(pass->checksums) == 0 && ferror(pass->checksums) == 0
               ? ERR_OK
               : fail_with_errno(pass, tree->checksums);
}

enum err file_tree_write_checksums(const struct file_tree_with_checksums *tree,
                                   const struct file_tree_scan_options *scan)
{
    struct checksum_pass_state *pass = begin_pass(tree, scan, true);
    const enum err err = write_entry_checksums(pass, tree);
    end_pass(pass);
    return err;
}

/* Puts the fresh entry in the place of the corrupt entry. An entry of another type is exchanged,
 * because rename cannot replace it. */
static enum err replace_corrupt_entry(struct checksum_pass_state *pass,
                                      const struct entry_checksum_record *wanted,
                                      uint32_t found_mode)
{
    const char *name = wanted->name;
    const int to = pass->tree.fds[wanted->depth];
    if (wanted->depth >= pass->fresh.count) {
        return err_note_set(pass->scan->note, ERR_CORRUPT, "%s is corrupt in a new copy", name);
    }
    const int from = pass->fresh.fds[wanted->depth];
    const bool is_replaced = S_ISDIR(wanted->mode) && S_ISDIR(found_mode)
                                 ? fchmodat(to, name, wanted->mode & ALLPERMS, 0) == 0
                                 : renameat(from, name, to, name) == 0 ||
                                       renameat2(from, name, to, name, RENAME_EXCHANGE) == 0;
    if (!is_replaced || fsync(to) != 0) {
        return fail_with_errno(pass, name);
    }
    if (!pass->is_repaired) {
        (void)err_note_set(pass->scan->note, ERR_MISMATCH, "%s", name);
    }
    pass->is_repaired = true;
    return ERR_OK;
}

static enum err verify_or_repair_entry(struct checksum_pass_state *pass,
                                       const struct entry_checksum_record *wanted)
{
    const size_t depth = wanted->depth;
    struct entry_checksum_record found = *wanted;
    found.mode = 0;
    pop_directories(&pass->tree, depth + 1);
    pop_directories(&pass->fresh, depth + 1);
    enum err err = stat_and_checksum_entry(pass, pass->tree.fds[depth], &found);
    if (err == ERR_OK &&
        (found.mode != wanted->mode || found.crc != wanted->crc || found.size != wanted->size)) {
        err = ERR_CORRUPT;
    }
    if (err == ERR_CORRUPT && pass->fresh.count > 0) {
        err = replace_corrupt_entry(pass, wanted, found.mode);
    }
    if (err != ERR_OK || !S_ISDIR(wanted->mode)) {
        return err;
    }
    /* The fresh directory is gone if it was moved as a whole. */
    if (depth < pass->fresh.count) {
        (void)push_directory(&pass->fresh, pass->fresh.fds[depth], wanted->name);
    }
    return push_directory(&pass->tree, pass->tree.fds[depth], wanted->name)
               ? ERR_OK
               : classify_failed_read();
}

static enum err verify_or_repair_entries(struct checksum_pass_state *pass,
                                         const struct file_tree_with_checksums *tree)
{
    if (pass->checksums == NULL || !push_directory(&pass->tree, tree->parent, tree->directory)) {
        return classify_failed_read();
    }
    for (struct entry_checksum_record wanted; read_checksum_record(pass->checksums, &wanted);) {
        if (wanted.name[0] == '\0') {
            return ERR_OK;
        }
        if (wanted.depth >= min_u64(pass->tree.count, RECORDED_DEPTH_MAX)) {
            break;
        }
        TRY(verify_or_repair_entry(pass, &wanted));
    }
    return ERR_CORRUPT;
}

enum err file_tree_verify(const struct file_tree_with_checksums *tree,
                          const struct file_tree_scan_options *scan)
{
    struct checksum_pass_state *pass = begin_pass(tree, scan, false);
    const enum err err = verify_or_repair_entries(pass, tree);
    end_pass(pass);
    return err;
}

enum err file_tree_repair(const struct file_tree_with_checksums *tree,
                          const struct file_tree_with_checksums *fresh,
                          const struct file_tree_scan_options *scan)
{
    (void)mkdirat(tree->parent, tree->directory, 0755);
    struct checksum_pass_state *pass = begin_pass(fresh, scan, false);
    enum err err = push_directory(&pass->fresh, fresh->parent, fresh->directory)
                       ? verify_or_repair_entries(pass, tree)
                       : fail_with_errno(pass, fresh->directory);
    if (err == ERR_OK &&
        renameat(fresh->parent, fresh->checksums, tree->parent, tree->checksums) != 0) {
        err = fail_with_errno(pass, tree->checksums);
    }
    err = err == ERR_OK && pass->is_repaired ? ERR_MISMATCH : err;
    end_pass(pass);
    return err;
}
