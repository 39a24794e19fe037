/* Unpacks an untrusted tar archive in the ustar, GNU or pax format, possibly as root.
 *
 * No system call is given ".." or a name with a slash, and no symbolic link is followed. Devices
 * are rejected, files lose their set-user-ID and set-group-ID bits, and nothing is given to a user
 * of the machine. Source: POSIX.1-2001, pax. */
#include "volume/volume_priv.h"

#include "archive/tar.h"
#include "file/file.h"
#include "mem/mem.h"
#include "text/text.h"
#include "volume/volume_unpack.h"

#include <errno.h>
#include <stdio.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum {
    SPARED_BYTES = 64 * 1024 * 1024, /* disk space that is left for the node's own data */
    DIRECTORIES_BYTES_MAX = 256 * 1024 * 1024,
    CONTAINER_NOBODY = 65534
};

struct file_attributes {
    mode_t mode;
    uid_t uid;
    gid_t gid;
    time_t time;
};

struct tar_member {
    char path[PATH_MAX];
    char target[PATH_MAX];
    /* values from a pax header, which override those of the next header; 0 if not given */
    uint64_t size;
    uint64_t user;
    uint64_t group;
};

struct volume_unpacker {
    int dir;
    int from;
    struct err_note *note;
    struct tar_member member;
    /* The attributes of directories are set last, since they may forbid adding files. Each record
     * is: struct file_attributes | path | 0 | length of the path u32. */
    struct buf directories;
    char parts[PATH_MAX];
    uint8_t chunk[VOLUME_CHUNK_BYTES];
};

static enum err reject_archive(struct volume_unpacker *u, const char *why)
{
    return err_note_set(u->note, ERR_BAD_INPUT, "the archive %s%s%.120s", why,
                        u->member.path[0] != '\0' ? ": " : "", u->member.path);
}

static enum err read_chunk(struct volume_unpacker *u, size_t len)
{
    for (size_t at = 0; at < len;) {
        const ssize_t got = read(u->from, u->chunk + at, len - at);
        if (got < 0) {
            return volume_errno_error(u->note, "read", "the archive");
        }
        if (got == 0) {
            return reject_archive(u, "is truncated");
        }
        at += (size_t)got;
    }
    return ERR_OK;
}

/* ---- headers --------------------------------------------------------------------------------- */

static enum err copy_member_name(struct volume_unpacker *u, struct bytes text, char dest[PATH_MAX])
{
    text.len = strnlen((const char *)text.data, text.len);
    return bytes_to_cstr(text, dest, PATH_MAX) == ERR_OK
               ? ERR_OK
               : reject_archive(u, "has a name that is too long");
}

static enum err parse_pax_value(struct volume_unpacker *u, struct bytes key, struct bytes value)
{
    struct tar_member *m = &u->member;
    if (bytes_eq_str(key, "size") || bytes_eq_str(key, "uid") || bytes_eq_str(key, "gid")) {
        uint64_t *number = key.data[0] == 's'   ? &m->size
                           : key.data[0] == 'u' ? &m->user
                                                : &m->group;
        return text_parse_u64(value, number) == ERR_OK ? ERR_OK : reject_archive(u, "is corrupt");
    }
    if (bytes_has_prefix(key, BYTES_LITERAL("GNU.sparse."))) {
        return reject_archive(u, "has a sparse file; create it with GNU tar, without --sparse");
    }
    return bytes_eq_str(key, "path")       ? copy_member_name(u, value, m->path)
           : bytes_eq_str(key, "linkpath") ? copy_member_name(u, value, m->target)
                                           : ERR_OK;
}

/* Each record is "LENGTH KEY=VALUE\n", and LENGTH counts the whole record. */
static enum err parse_pax_records(struct volume_unpacker *u, struct bytes records)
{
    while (records.len > 0) {
        const size_t space = bytes_find(records, ' ');
        uint64_t len = 0;
        if (text_parse_u64(bytes_of(records.data, space), &len) != ERR_OK || len > records.len ||
            len < space + 2) {
            return reject_archive(u, "is corrupt");
        }
        const struct bytes pair = bytes_of(records.data + space + 1, len - space - 2);
        const struct bytes key = bytes_of(pair.data, bytes_find(pair, '='));
        TRY(parse_pax_value(u, key, bytes_from(pair, min_u64(key.len + 1, pair.len))));
        records = bytes_from(records, len);
    }
    return ERR_OK;
}

static enum err read_extension_header(struct volume_unpacker *u, uint8_t type, uint64_t size)
{
    if (size > sizeof(u->chunk)) {
        return reject_archive(u, "has a header that is too large");
    }
    TRY(read_chunk(u, size + tar_padding(size)));
    const struct bytes text = bytes_of(u->chunk, size);
    return type == TAR_PAX_GLOBAL ? ERR_OK
           : type == TAR_PAX
               ? parse_pax_records(u, text)
               : copy_member_name(u, text,
                                  type == TAR_LONG_NAME ? u->member.path : u->member.target);
}

/* Maps an ID from the archive into the containers' range. A process that gets the volume becomes
 * the owner of all files (volume_attach), so its own ID need not be kept. */
static uint32_t archive_owner_id_to_host_id(uint64_t id)
{
    return MANIFEST_CONTAINER_ID_BASE +
           (id < VOLUME_CONTAINER_IDS ? (uint32_t)id : CONTAINER_NOBODY);
}

/* ---- members --------------------------------------------------------------------------------- */

/* Opens the directory that contains `path`, creating what is missing. `*ret_name` is the last part
 * of the path, or "." for the top, and is valid until the next call. */
static enum err open_parent(struct volume_unpacker *u, const char *path, int *ret_fd,
                            const char **ret_name)
{
    const char *name = ".";
    char *rest = u->parts;
    (void)snprintf(u->parts, sizeof(u->parts), "%s", path);
    int at = openat(u->dir, ".", VOLUME_DIR_FLAGS);
    for (const char *part = NULL; at >= 0 && (part = strsep(&rest, "/")) != NULL;) {
        if (path[0] == '/' || strcmp(part, "..") == 0) {
            volume_close_fd(at);
            return reject_archive(u, "has a path that leaves the volume");
        }
        if (part[0] != '\0' && strcmp(part, ".") != 0) {
            if (mkdirat(at, name, 0755) == 0 && geteuid() == 0) {
                (void)!fchownat(at, name, archive_owner_id_to_host_id(0),
                                archive_owner_id_to_host_id(0), AT_SYMLINK_NOFOLLOW);
            }
            const int below = openat(at, name, VOLUME_DIR_FLAGS);
            volume_close_fd(at);
            at = below;
            name = part;
        }
    }
    if (at < 0) {
        return errno == ELOOP || errno == ENOTDIR
                   ? reject_archive(u, "has a path that leads through a link or a file")
                   : volume_errno_error(u->note, "create", path);
    }
    *ret_fd = at;
    *ret_name = name;
    return ERR_OK;
}

/* A container that shares the volume may have replaced `name` with a symbolic link by now. */
static bool set_attributes(int parent, const char *name, const struct file_attributes *a,
                           bool is_link)
{
    const struct timespec times[] = {{.tv_sec = a->time}, {.tv_sec = a->time}};
    return (geteuid() != 0 || fchownat(parent, name, a->uid, a->gid, AT_SYMLINK_NOFOLLOW) == 0) &&
           utimensat(parent, name, times, AT_SYMLINK_NOFOLLOW) == 0 &&
           (is_link || fchmodat(parent, name, a->mode, AT_SYMLINK_NOFOLLOW) == 0);
}

static bool has_disk_space(int fd, size_t len)
{
    struct statvfs disk;
    errno = ENOSPC;
    return fstatvfs(fd, &disk) != 0 || disk.f_bavail * disk.f_frsize >= len + SPARED_BYTES;
}

static enum err write_contents(struct volume_unpacker *u, int fd, uint64_t size)
{
    for (uint64_t left = size; left > 0;) {
        const size_t len = min_u64(left, sizeof(u->chunk));
        TRY(read_chunk(u, len + tar_padding(len)));
        left -= len;
        /* Zeros become holes, so that a sparse file does not grow. */
        const bool is_hole =
            left > 0 && u->chunk[0] == 0 && memcmp(u->chunk, u->chunk + 1, len - 1) == 0;
        if (is_hole ? lseek(fd, (off_t)len, SEEK_CUR) < 0
                    : !has_disk_space(fd, len) ||
                          file_write_fd(fd, bytes_of(u->chunk, len)) != ERR_OK) {
            return volume_errno_error(u->note, "write", u->member.path);
        }
    }
    return ERR_OK;
}

static enum err make_file(struct volume_unpacker *u, int parent, const char *name)
{
    int fd = openat(parent, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    enum err err = fd >= 0 ? write_contents(u, fd, u->member.size)
                           : volume_errno_error(u->note, "create", u->member.path);
    volume_close_fd(fd);
    return err;
}

static enum err make_hard_link(struct volume_unpacker *u, int parent, const char *name)
{
    char own[NAME_MAX + 1];
    const char *old = ".";
    int old_parent = -1;
    if (bytes_to_cstr(bytes_of_str(name), own, sizeof(own)) != ERR_OK) {
        return reject_archive(u, "has a name that is too long");
    }
    TRY(open_parent(u, u->member.target, &old_parent, &old));
    const bool ok = linkat(old_parent, old, parent, own, 0) == 0;
    volume_close_fd(old_parent);
    return ok ? ERR_OK : volume_errno_error(u->note, "create the link", u->member.path);
}

static enum err defer_directory_attributes(struct volume_unpacker *u, const char *path,
                                           const struct file_attributes *a)
{
    struct writer w = writer_of(&u->directories);
    write_raw(&w, bytes_of(a, sizeof(*a)));
    write_raw(&w, bytes_of(path, strlen(path) + 1));
    write_u32(&w, (uint32_t)strlen(path));
    if (w.err != ERR_OK) {
        return reject_archive(u, "has too many directories");
    }
    return ERR_OK;
}

static enum err create_member(struct volume_unpacker *u, uint8_t type, int parent, const char *name,
                              struct file_attributes a)
{
    const char *path = u->member.path;
    bool ok = true;
    if (type == TAR_DIRECTORY) {
        (void)mkdirat(parent, name, 0700);
        int fd = openat(parent, name, VOLUME_DIR_FLAGS);
        volume_close_fd(fd);
        return fd >= 0 ? defer_directory_attributes(u, path, &a)
                       : volume_errno_error(u->note, "create", path);
    }
    /* As in tar, a later member replaces an earlier one. A directory is never replaced. */
    (void)unlinkat(parent, name, 0);
    if (type == TAR_HARD_LINK) {
        return make_hard_link(u, parent, name);
    }
    if (type == TAR_FILE) {
        TRY(make_file(u, parent, name));
    } else if (type == TAR_LINK) {
        ok = symlinkat(u->member.target, parent, name) == 0;
    } else if (type == TAR_FIFO) {
        ok = mkfifoat(parent, name, 0600) == 0;
    } else {
        return reject_archive(u, "has a device, a sparse file or another unsupported member");
    }
    a.mode &= ACCESSPERMS;
    return ok && set_attributes(parent, name, &a, type == TAR_LINK)
               ? ERR_OK
               : volume_errno_error(u->note, "create", path);
}

static enum err unpack_member(struct volume_unpacker *u, const struct tar_header *head)
{
    struct tar_member *m = &u->member;
    const struct file_attributes a = {
        head->mode & ALLPERMS, archive_owner_id_to_host_id(m->user != 0 ? m->user : head->user),
        archive_owner_id_to_host_id(m->group != 0 ? m->group : head->group),
        (time_t)min_u64(head->time, UINT32_MAX)};
    const char *name = ".";
    int parent = -1;
    if (m->path[0] == '\0') {
        (void)snprintf(m->path, sizeof(m->path), "%.*s%s%.*s", BYTES_PRINT(head->prefix),
                       head->prefix.len > 0 ? "/" : "", BYTES_PRINT(head->name));
    }
    if (m->target[0] == '\0') {
        TRY(copy_member_name(u, head->target, m->target));
    }
    m->size = m->size != 0 ? m->size : head->size;
    /* Unless the archive starts with "./", its first member's owner gets the top directory. */
    if (u->directories.len == 0 && strspn(m->path, "./") < strlen(m->path)) {
        TRY(defer_directory_attributes(u, ".",
                                       &(struct file_attributes){0700, a.uid, a.gid, a.time}));
    }
    TRY(open_parent(u, m->path, &parent, &name));
    enum err err = create_member(u, head->type, parent, name, a);
    volume_close_fd(parent);
    m->path[0] = m->target[0] = '\0';
    m->size = m->user = m->group = 0;
    return err;
}

static enum err apply_directory_attributes(struct volume_unpacker *u)
{
    for (size_t end = u->directories.len; end > 0;) {
        struct file_attributes a;
        const char *name = ".";
        int parent = -1;
        end -= sizeof(uint32_t);
        end -= get_u32(u->directories.data + end) + 1;
        const char *path = (const char *)u->directories.data + end;
        end -= sizeof(a);
        memcpy(&a, u->directories.data + end, sizeof(a));
        TRY(open_parent(u, path, &parent, &name));
        const bool ok = set_attributes(parent, name, &a, false);
        volume_close_fd(parent);
        if (!ok) {
            return volume_errno_error(u->note, "set the owner and mode of", path);
        }
    }
    return ERR_OK;
}

/* A compressed file can be shorter than one header. RFC 1952 defines the first bytes of gzip. */
static enum err read_and_check_first_tar_header(struct volume_unpacker *u)
{
    struct tar_header head;
    const enum err err = read_chunk(u, TAR_BLOCK);
    if (err == ERR_OK && tar_header_decode(u->chunk, &head) == ERR_OK) {
        return ERR_OK;
    }
    if (u->chunk[0] == 0x1f && u->chunk[1] == 0x8b) {
        return reject_archive(u, "is compressed with gzip; decompress it with gunzip");
    }
    TRY(err);
    return reject_archive(u, "is empty or not a tar file; decompress it if necessary");
}

/* The end marker is two blocks of zeros. Data after it means that a header was wiped out. */
static enum err read_end_marker(struct volume_unpacker *u)
{
    ssize_t got = TAR_BLOCK;
    TRY(read_chunk(u, TAR_BLOCK));
    for (; got > 0; got = read(u->from, u->chunk, sizeof(u->chunk))) {
        if (u->chunk[0] != 0 || memcmp(u->chunk, u->chunk + 1, (size_t)got - 1) != 0) {
            return reject_archive(u, "is corrupt: it has data after its end marker");
        }
    }
    return got == 0 ? ERR_OK : volume_errno_error(u->note, "read", "the archive");
}

static enum err unpack_all(struct volume_unpacker *u)
{
    struct tar_header head;
    enum err err = ERR_OK;
    TRY(read_and_check_first_tar_header(u));
    while ((err = tar_header_decode(u->chunk, &head)) == ERR_OK) {
        const bool extends = head.type == TAR_LONG_NAME || head.type == TAR_LONG_TARGET ||
                             head.type == TAR_PAX || head.type == TAR_PAX_GLOBAL;
        if (extends) {
            TRY(read_extension_header(u, head.type, head.size));
        } else {
            TRY(unpack_member(u, &head));
        }
        TRY(read_chunk(u, TAR_BLOCK));
    }
    if (err != ERR_NOT_FOUND) {
        return reject_archive(u, "is corrupt");
    }
    TRY(read_end_marker(u));
    return apply_directory_attributes(u);
}

enum err volume_unpack(int dir, int from, struct err_note *note)
{
    struct volume_unpacker *u = mem_alloc(sizeof(*u));
    u->dir = dir;
    u->from = from;
    u->note = note;
    buf_init(&u->directories, DIRECTORIES_BYTES_MAX);
    enum err err = unpack_all(u);
    buf_done(&u->directories);
    mem_free(u);
    return err;
}
