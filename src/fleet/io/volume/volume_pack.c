/* Writes a directory tree as a tar archive in GNU format, with owners, modes, times and hard links.
 * Sockets and devices are left out. A file that changes meanwhile keeps the size that it had when
 * it was opened. */
#include "volume/volume_priv.h"

#include "archive/tar.h"
#include "file/file.h"
#include "mem/mem.h"

#include <errno.h>
#include <search.h>
#include <unistd.h>

struct volume_packer {
    struct volume_tree_visitor walk;
    int to;
    bool writes_pieces;
    void *linked; /* tsearch(3) tree of struct hard_linked_file */
    size_t len;
    uint8_t chunk[VOLUME_CHUNK_BYTES];
    char target[PATH_MAX];
};

/* A file with several names, and the name under which it was packed. */
struct hard_linked_file {
    dev_t device;
    ino_t inode;
    char path[];
};

static enum err flush_chunk(struct volume_packer *p)
{
    const struct bytes full = bytes_of(p->chunk, p->len);
    uint8_t len[sizeof(uint32_t)];
    put_u32(len, (uint32_t)p->len);
    p->len = 0;
    return (!p->writes_pieces || file_write_fd(p->to, bytes_of(len, sizeof(len))) == ERR_OK) &&
                   file_write_fd(p->to, full) == ERR_OK
               ? ERR_OK
               : volume_errno_error(p->walk.note, "send", "the archive");
}

/* Returns the next block of the output, filled with zeros. */
static enum err append_zeroed_tar_block(struct volume_packer *p, uint8_t **ret_block)
{
    if (p->len == sizeof(p->chunk)) {
        TRY(flush_chunk(p));
    }
    *ret_block = memset(p->chunk + p->len, 0, TAR_BLOCK);
    p->len += TAR_BLOCK;
    return ERR_OK;
}

static enum err write_long_name(struct volume_packer *p, enum tar_type type, struct bytes text)
{
    uint8_t *block = NULL;
    if (text.len < TAR_NAME_BYTES) {
        return ERR_OK;
    }
    TRY(append_zeroed_tar_block(p, &block));
    tar_header_encode(&(struct tar_header){.type = (uint8_t)type,
                                           .size = text.len + 1,
                                           .name = BYTES_LITERAL("././@LongLink")},
                      block);
    for (size_t at = 0; at <= text.len; at += TAR_BLOCK) {
        TRY(append_zeroed_tar_block(p, &block));
        memcpy(block, text.data + at, min_u64(TAR_BLOCK, text.len - at));
    }
    return ERR_OK;
}

static uint32_t host_id_to_archive_owner_id(uint32_t id)
{
    return volume_is_container_uid_or_gid(id) ? id - MANIFEST_CONTAINER_ID_BASE : id;
}

enum err volume_packer_add_header(struct volume_packer *p, const struct volume_tree_entry *entry,
                                  uint8_t type, const char *target)
{
    const struct stat *status = &entry->status;
    const struct tar_header head = {.type = type,
                                    .mode = status->st_mode & ALLPERMS,
                                    .user = host_id_to_archive_owner_id(status->st_uid),
                                    .group = host_id_to_archive_owner_id(status->st_gid),
                                    .time = status->st_mtime > 0 ? (uint64_t)status->st_mtime : 0,
                                    .size = type == TAR_FILE ? (uint64_t)status->st_size : 0,
                                    .name = bytes_of_str(entry->path),
                                    .target = bytes_of_str(target)};
    uint8_t *block = NULL;
    if (head.name.len >= PATH_MAX) {
        errno = ENAMETOOLONG;
        return volume_errno_error(p->walk.note, "archive", entry->path);
    }
    TRY(write_long_name(p, TAR_LONG_TARGET, head.target));
    TRY(write_long_name(p, TAR_LONG_NAME, head.name));
    TRY(append_zeroed_tar_block(p, &block));
    tar_header_encode(&head, block);
    return ERR_OK;
}

static enum err write_file_contents(struct volume_packer *p, int fd,
                                    const struct volume_tree_entry *entry)
{
    for (uint64_t left = (uint64_t)entry->status.st_size; left > 0;) {
        if (p->len == sizeof(p->chunk)) {
            TRY(flush_chunk(p));
        }
        const size_t wanted = min_u64(left, sizeof(p->chunk) - p->len);
        size_t filled = 0;
        for (ssize_t got = 1; got > 0 && filled < wanted; filled += (size_t)got) {
            got = read(fd, p->chunk + p->len + filled, wanted - filled);
            if (got < 0) {
                return volume_errno_error(p->walk.note, "read", entry->path);
            }
        }
        memset(p->chunk + p->len + filled, 0, wanted + tar_padding(wanted) - filled);
        p->len += wanted + tar_padding(wanted);
        left -= wanted;
    }
    return ERR_OK;
}

static int compare_inodes(const void *left, const void *right)
{
    return memcmp(left, right, offsetof(struct hard_linked_file, path));
}

/* Returns the name under which the file has been packed already, or NULL. */
static const char *find_hard_link_target(struct volume_packer *p,
                                         const struct volume_tree_entry *entry)
{
    const size_t len = strlen(entry->path);
    struct hard_linked_file *file = mem_alloc(sizeof(*file) + len + 1);
    file->device = entry->status.st_dev;
    file->inode = entry->status.st_ino;
    memcpy(file->path, entry->path, len + 1);
    struct hard_linked_file *const *found = tsearch(file, &p->linked, compare_inodes);
    if (found != NULL && *found == file) {
        return NULL;
    }
    mem_free(file);
    return found != NULL ? (*found)->path : NULL;
}

static enum err pack_file(struct volume_packer *p, struct volume_tree_entry entry)
{
    int fd = openat(entry.parent, entry.name, VOLUME_FILE_FLAGS);
    enum err err = ERR_OK;
    if (fd < 0 || fstat(fd, &entry.status) != 0) {
        err = errno == ENOENT ? ERR_OK : volume_errno_error(p->walk.note, "read", entry.path);
    } else if (S_ISREG(entry.status.st_mode)) {
        const char *first = entry.status.st_nlink > 1 ? find_hard_link_target(p, &entry) : NULL;
        err = volume_packer_add_header(p, &entry, first != NULL ? TAR_HARD_LINK : TAR_FILE,
                                       first != NULL ? first : "");
        if (err == ERR_OK && first == NULL) {
            err = write_file_contents(p, fd, &entry);
        }
    }
    volume_close_fd(fd);
    return err;
}

enum err volume_packer_add_copy(struct volume_packer *p, struct volume_tree_entry entry, int copy)
{
    struct stat status;
    if (fstat(copy, &status) != 0) {
        return volume_errno_error(p->walk.note, "read the copy of", entry.path);
    }
    entry.status.st_size = status.st_size;
    TRY(volume_packer_add_header(p, &entry, TAR_FILE, ""));
    return write_file_contents(p, copy, &entry);
}

enum err volume_packer_add(struct volume_packer *p, const struct volume_tree_entry *entry)
{
    const mode_t mode = entry->status.st_mode;
    if (S_ISREG(mode)) {
        return pack_file(p, *entry);
    }
    if (S_ISDIR(mode) || S_ISFIFO(mode)) {
        return volume_packer_add_header(p, entry, S_ISDIR(mode) ? TAR_DIRECTORY : TAR_FIFO, "");
    }
    if (!S_ISLNK(mode)) {
        return ERR_OK;
    }
    const ssize_t len = readlinkat(entry->parent, entry->name, p->target, sizeof(p->target) - 1);
    if (len < 0) {
        return errno == ENOENT ? ERR_OK : volume_errno_error(p->walk.note, "read", entry->path);
    }
    p->target[len] = '\0';
    return volume_packer_add_header(p, entry, TAR_LINK, p->target);
}

static enum err pack_entry(struct volume_tree_visitor *walk, const struct volume_tree_entry *entry)
{
    return volume_packer_add(CONTAINER_OF(walk, struct volume_packer, walk), entry);
}

struct volume_packer *volume_packer_new(int to, struct err_note *note)
{
    struct volume_packer *p = mem_alloc(sizeof(*p));
    p->walk = (struct volume_tree_visitor){pack_entry, note};
    p->to = to;
    return p;
}

void volume_packer_write_pieces(struct volume_packer *p)
{
    p->writes_pieces = true;
}

void volume_packer_free(struct volume_packer *p)
{
    tdestroy(p->linked, mem_free);
    mem_free(p);
}

enum err volume_packer_begin(struct volume_packer *p, int dir)
{
    struct volume_tree_entry top = {.path = "./"};
    if (fstat(dir, &top.status) != 0) {
        return volume_errno_error(p->walk.note, "read", "the volume");
    }
    TRY(volume_packer_add_header(p, &top, TAR_DIRECTORY, ""));
    return flush_chunk(p);
}

enum err volume_packer_finish(struct volume_packer *p)
{
    uint8_t *block = NULL;
    TRY(append_zeroed_tar_block(p, &block));
    TRY(append_zeroed_tar_block(p, &block));
    return flush_chunk(p);
}

enum err volume_packer_add_tree(struct volume_packer *p, int dir)
{
    TRY(volume_packer_begin(p, dir));
    TRY(volume_walk_tree(dir, &p->walk));
    return volume_packer_finish(p);
}

enum err volume_pack(int dir, int to, struct err_note *note)
{
    struct volume_packer *p = volume_packer_new(to, note);
    const enum err err = volume_packer_add_tree(p, dir);
    volume_packer_free(p);
    return err;
}
