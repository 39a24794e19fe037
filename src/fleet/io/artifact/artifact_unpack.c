/* Unpacks an artifact into a directory.
 *
 * No system call is given ".." or a name that contains a slash. Each directory of a path is opened
 * separately without following links, and the entry that is created in the last directory must not
 * exist yet. A symbolic link can therefore safely point anywhere. In the archive, a directory must
 * precede its contents. */
#include "archive/tar.h"
#include "artifact/artifact_priv.h"
#include "file/file.h"
#include "mem/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zstd.h>

enum {
    WINDOW_LOG_MAX = 23, /* 8 MiB, the window size of zstd -19 */
    SPACE_CHECK_BYTES = 4 * 1024 * 1024,
    ENTRY_BYTES = 4096 /* assumed disk space per directory entry */
};

struct artifact_unpacker {
    const struct artifact_unpack_options *sink;
    struct err_note *note;
    int from_fd;
    ZSTD_DCtx *zstd;
    ZSTD_inBuffer packed;
    struct bytes plain; /* decompressed bytes in `out` that have not been consumed yet */
    uint64_t tar_bytes;
    uint64_t allowed; /* bytes that may be written before the next call of the sink's may_write */
    uint32_t entries;
    int parent_fd; /* parent directory of the previous entry; -1 if none */
    char parent[ARTIFACT_PATH_MAX];
    /* path of the current entry; "" if no long-name record has been read for it */
    char path[ARTIFACT_PATH_MAX];
    /* link target of the current entry; "" if no long-name record has been read for it */
    char target[ARTIFACT_PATH_MAX];
    uint8_t in[ARTIFACT_STEP];
    uint8_t out[ARTIFACT_STEP];
};

static enum err reject_archive(struct artifact_unpacker *u, const char *why)
{
    return err_note_set(u->note, ERR_BAD_INPUT, "%s%s%.150s", why, u->path[0] == '\0' ? "" : ": ",
                        u->path);
}

/* Returns the error for errno. A failure that is caused by a name in the archive is the artifact's
 * fault, and becomes ERR_BAD_INPUT. */
static enum err unpack_errno_error(struct artifact_unpacker *u)
{
    const bool by_name = errno == EEXIST || errno == ELOOP || errno == ENOTDIR || errno == ENOENT ||
                         errno == ENAMETOOLONG;
    enum err err = artifact_errno_error(u->path, u->note);
    return by_name ? ERR_BAD_INPUT : err;
}

/* ---- reading the archive --------------------------------------------------------------------- */

static enum err decompress_more(struct artifact_unpacker *u)
{
    for (;;) {
        ZSTD_outBuffer out = {u->out, sizeof(u->out), 0};
        /* Decompress before reading more input, because zstd may still have buffered output. */
        if (ZSTD_isError(ZSTD_decompressStream(u->zstd, &out, &u->packed))) {
            return reject_archive(u,
                                  "the archive must be compressed with zstd, at level 19 or lower");
        }
        if (out.pos > 0) {
            u->plain = bytes_of(u->out, out.pos);
            return ERR_OK;
        }
        if (u->packed.pos < u->packed.size) {
            continue;
        }
        ssize_t got = read(u->from_fd, u->in, sizeof(u->in));
        if (got <= 0) {
            return got < 0 ? artifact_errno_error("the archive", u->note)
                           : reject_archive(u, "the archive is truncated");
        }
        u->packed = (ZSTD_inBuffer){u->in, (size_t)got, 0};
    }
}

/* Consumes the next bytes of the tar stream, at least one and at most `most`, and returns them in
 * `*ret_piece`. */
static enum err next_tar_bytes(struct artifact_unpacker *u, uint64_t max, struct bytes *ret_piece)
{
    if (u->plain.len == 0) {
        TRY(decompress_more(u));
    }
    *ret_piece = bytes_of(u->plain.data, max < u->plain.len ? max : u->plain.len);
    u->plain = bytes_from(u->plain, ret_piece->len);
    return ERR_OK;
}

/* Reads exactly `size` bytes of the tar stream into `dest`, or skips them if `dest` is NULL. */
static enum err read_tar_bytes(struct artifact_unpacker *u, void *dest, size_t size)
{
    struct bytes piece = {NULL, 0};
    for (size_t done = 0; done < size; done += piece.len) {
        TRY(next_tar_bytes(u, size - done, &piece));
        if (dest != NULL) {
            memcpy((uint8_t *)dest + done, piece.data, piece.len);
        }
    }
    return ERR_OK;
}

static enum err check_disk_space_before_write(struct artifact_unpacker *u, size_t bytes)
{
    enum err err = ERR_OK;
    if (u->allowed < bytes) {
        err = u->sink->may_write(u->sink->self, SPACE_CHECK_BYTES, u->note);
        u->allowed = SPACE_CHECK_BYTES;
    }
    u->allowed -= bytes;
    return err;
}

/* ---- names ----------------------------------------------------------------------------------- */

static enum err read_long_name(struct artifact_unpacker *u, uint64_t size,
                               char dest[ARTIFACT_PATH_MAX])
{
    if (size == 0 || size > ARTIFACT_PATH_MAX || dest[0] != '\0') {
        return reject_archive(u, "a name is too long, or a file has two long names");
    }
    enum err err = read_tar_bytes(u, dest, size);
    const bool is_ended = dest[0] != '\0' && dest[size - 1] == '\0';
    dest[size - 1] = '\0';
    TRY(err);
    if (!is_ended) {
        return reject_archive(u, "a long name is malformed");
    }
    return read_tar_bytes(u, NULL, tar_padding(size));
}

/* Validates `u->path` and removes "." components and redundant slashes. The path of the top
 * directory becomes empty. */
static enum err normalize_entry_path(struct artifact_unpacker *u)
{
    struct bytes rest = bytes_of_str(u->path);
    size_t len = 0;
    uint32_t depth = 0;
    if (u->path[0] == '/') {
        return reject_archive(u, "a path is absolute");
    }
    while (rest.len > 0) {
        const struct bytes name = bytes_of(rest.data, bytes_find(rest, '/'));
        rest = bytes_from(rest, name.len < rest.len ? name.len + 1 : name.len);
        if (name.len == 0 || bytes_eq_str(name, ".")) {
            continue;
        }
        if (bytes_eq_str(name, "..") || ++depth > ARTIFACT_DEPTH_MAX) {
            return reject_archive(u, "a path contains \"..\" or is too deep");
        }
        if (len > 0) {
            u->path[len++] = '/';
        }
        memmove(u->path + len, name.data, name.len);
        len += name.len;
    }
    u->path[len] = '\0';
    return ERR_OK;
}

static void close_parent_directory(struct artifact_unpacker *u)
{
    if (u->parent_fd >= 0) {
        (void)close(u->parent_fd);
    }
    u->parent_fd = -1;
}

/* Opens, as `u->parent_fd`, the directory named by the first `len` bytes of `u->path`. */
static enum err open_parent_directory(struct artifact_unpacker *u, size_t len)
{
    if (u->parent_fd >= 0 && bytes_eq_str(bytes_of(u->path, len), u->parent)) {
        return ERR_OK;
    }
    close_parent_directory(u);
    memcpy(u->parent, u->path, len);
    u->parent[len] = '\0';
    u->parent_fd = fcntl(u->sink->dir_fd, F_DUPFD_CLOEXEC, 0);
    enum err err = u->parent_fd < 0 ? unpack_errno_error(u) : ERR_OK;
    for (size_t at = 0; err == ERR_OK && at < len;) {
        const size_t end = at + strcspn(u->parent + at, "/");
        u->parent[end] = '\0';
        int fd =
            openat(u->parent_fd, u->parent + at, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        err = fd < 0 ? unpack_errno_error(u) : ERR_OK;
        close_parent_directory(u);
        u->parent_fd = fd;
        u->parent[end] = end < len ? '/' : '\0';
        at = end + 1;
    }
    return err;
}

/* ---- entries --------------------------------------------------------------------------------- */

static enum err unpack_file(struct artifact_unpacker *u, const char *name,
                            const struct tar_header *head)
{
    const mode_t mode = (head->mode & S_IXUSR) != 0 ? 0555 : 0444;
    int fd = openat(u->parent_fd, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return unpack_errno_error(u);
    }
    enum err err = ERR_OK;
    struct bytes piece = {NULL, 0};
    for (uint64_t left = head->size; err == ERR_OK && left > 0; left -= piece.len) {
        err = next_tar_bytes(u, left, &piece);
        if (err == ERR_OK) {
            err = check_disk_space_before_write(u, piece.len);
        }
        if (err == ERR_OK && file_write_fd(fd, piece) != ERR_OK) {
            err = unpack_errno_error(u);
        }
    }
    const uint64_t ms = u->sink->modified_ms;
    const struct timespec times[2] = {{0, UTIME_OMIT},
                                      {(time_t)(ms / 1000), (long)(ms % 1000) * 1000000}};
    if (err == ERR_OK && (fchmod(fd, mode) != 0 || (ms > 0 && futimens(fd, times) != 0))) {
        err = unpack_errno_error(u);
    }
    (void)close(fd);
    TRY(err);
    return read_tar_bytes(u, NULL, tar_padding(head->size));
}

static enum err create_entry(struct artifact_unpacker *u, const struct tar_header *head)
{
    const char *slash = strrchr(u->path, '/');
    const char *name = slash == NULL ? u->path : slash + 1;
    TRY(open_parent_directory(u, slash == NULL ? 0 : (size_t)(slash - u->path)));
    TRY(check_disk_space_before_write(u, ENTRY_BYTES));
    if (head->type == TAR_FILE) {
        return unpack_file(u, name, head);
    }
    const bool made = head->type == TAR_LINK ? symlinkat(u->target, u->parent_fd, name) == 0
                                             : mkdirat(u->parent_fd, name, 0700) == 0 &&
                                                   fchmodat(u->parent_fd, name, 0755, 0) == 0;
    return made ? ERR_OK : unpack_errno_error(u);
}

static enum err unpack_entry(struct artifact_unpacker *u, const struct tar_header *head)
{
    if (u->path[0] == '\0') {
        (void)snprintf(u->path, sizeof(u->path), "%.*s%s%.*s", BYTES_PRINT(head->prefix),
                       head->prefix.len > 0 ? "/" : "", BYTES_PRINT(head->name));
    }
    if (u->target[0] == '\0') {
        (void)snprintf(u->target, sizeof(u->target), "%.*s", BYTES_PRINT(head->target));
    }
    const bool has_no_content = head->type == TAR_DIRECTORY || head->type == TAR_LINK;
    if (head->type != TAR_FILE && !(has_no_content && head->size == 0)) {
        return reject_archive(u, "only files, directories and symbolic links are supported (tar "
                                 "--format=gnu --hard-dereference)");
    }
    if (++u->entries > ARTIFACT_ENTRIES_MAX) {
        return err_note_set(u->note, ERR_TOO_LARGE, "the archive exceeds the limit of %d files",
                            ARTIFACT_ENTRIES_MAX);
    }
    enum err err = normalize_entry_path(u);
    if (err == ERR_OK && (u->path[0] != '\0' || head->type != TAR_DIRECTORY)) {
        err = create_entry(u, head);
    }
    u->path[0] = '\0';
    u->target[0] = '\0';
    return err;
}

static enum err unpack_all_entries(struct artifact_unpacker *u)
{
    uint8_t block[TAR_BLOCK];
    struct tar_header head;
    enum err err = ERR_OK;
    while (err == ERR_OK && (err = read_tar_bytes(u, block, sizeof(block))) == ERR_OK) {
        err = tar_header_decode(block, &head);
        if (err != ERR_OK) {
            return err == ERR_NOT_FOUND ? ERR_OK
                                        : reject_archive(u, "the archive is not a tar file");
        }
        u->tar_bytes += TAR_BLOCK + head.size;
        if (head.size >= ARTIFACT_CONTENTS_MAX || u->tar_bytes >= ARTIFACT_CONTENTS_MAX) {
            return err_note_set(u->note, ERR_TOO_LARGE, "the archive unpacks to 8 GiB or more");
        }
        err = head.type == TAR_LONG_NAME     ? read_long_name(u, head.size, u->path)
              : head.type == TAR_LONG_TARGET ? read_long_name(u, head.size, u->target)
                                             : unpack_entry(u, &head);
    }
    return err;
}

enum err artifact_unpack(int from_fd, const struct artifact_unpack_options *sink,
                         uint32_t *ret_entries, struct err_note *note)
{
    struct artifact_unpacker *u = mem_alloc(sizeof(*u));
    u->sink = sink;
    u->note = note;
    u->from_fd = from_fd;
    u->parent_fd = -1;
    u->zstd = ZSTD_createDCtx();
    check_allocated(u->zstd != NULL);
    (void)ZSTD_DCtx_setParameter(u->zstd, ZSTD_d_windowLogMax, WINDOW_LOG_MAX);
    enum err err = unpack_all_entries(u);
    if (err == ERR_OK) {
        *ret_entries = u->entries;
    }
    close_parent_directory(u);
    (void)ZSTD_freeDCtx(u->zstd);
    mem_free(u);
    return err;
}
