/* Encodes and reads the list of parts in a backup. A backup of several groups concatenates their
 * snapshot files and ends with this list:
 *
 *   files | {size u64} ... | file count u32 | crc32c u32 of sizes and count | magic "FLOTPRTS"
 *
 * A file without the list counts as a single part, so backups of one group and backups from older
 * versions are read in the same way. */
#include "store/snapshot_priv.h"

#include "store/store_priv.h"

#include "crc/crc32c.h"
#include "mem/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    MAGIC_BYTES = 8,
    END_BYTES = 4 + 4 + MAGIC_BYTES
};

static const char magic[MAGIC_BYTES + 1] = "FLOTPRTS";

enum err snapshot_parts_encode(const struct snapshot_parts *parts, struct buf *to)
{
    size_t before = to->len;
    struct writer w = writer_of(to);
    for (uint32_t i = 0; i < parts->count; i++) {
        write_u64(&w, parts->list[i].size);
    }
    write_u32(&w, parts->count);
    if (w.err == ERR_OK) {
        write_u32(&w, crc32c(0, to->data + before, to->len - before));
    }
    write_raw(&w, bytes_of(magic, MAGIC_BYTES));
    return w.err;
}

void snapshot_parts_add(struct snapshot_parts *parts, uint64_t size)
{
    const struct snapshot_part *last = parts->count > 0 ? &parts->list[parts->count - 1] : NULL;
    uint64_t offset = last != NULL ? last->offset + last->size : 0;
    parts->list = mem_resize(parts->list, (parts->count + 1) * sizeof(*parts->list));
    parts->list[parts->count++] = (struct snapshot_part){.offset = offset, .size = size};
}

void snapshot_parts_done(struct snapshot_parts *parts)
{
    mem_free(parts->list);
    *parts = (struct snapshot_parts){0};
}

/* Builds the list of parts from `sizes`, whose checksum is already verified. Returns false unless
 * the sizes add up to exactly `all` bytes. */
static bool parse_part_sizes(struct bytes sizes, uint64_t all, struct snapshot_parts *parts)
{
    uint64_t left = all;
    for (size_t at = 0; at < sizes.len; at += sizeof(uint64_t)) {
        uint64_t size = get_u64(sizes.data + at);
        if (size > left) {
            return false;
        }
        snapshot_parts_add(parts, size);
        left -= size;
    }
    return left == 0;
}

/* Merges each part that holds stream messages into the entry of the snapshot that precedes it. */
static enum err attach_message_parts_to_snapshots(int fd, struct snapshot_parts *parts)
{
    uint32_t count = 1;
    enum err err = ERR_OK;
    for (uint32_t i = 1; i < parts->count && err == ERR_OK; i++) {
        const struct snapshot_part part = parts->list[i];
        uint8_t first[MAGIC_BYTES];
        size_t got = 0;
        err =
            fs_read_at(fd, first, part.size < sizeof(first) ? 0 : sizeof(first), part.offset, &got);
        if (count > 1 && parts->list[count - 1].messages == 0 &&
            bytes_eq(bytes_of(first, got), SNAPSHOT_MESSAGES_MAGIC)) {
            parts->list[count - 1].messages = part.size;
        } else {
            parts->list[count++] = part;
        }
    }
    parts->count = count;
    return err;
}

static enum err read_part_list(int fd, struct snapshot_parts *ret_parts)
{
    uint8_t end[END_BYTES];
    struct stat st;
    size_t got = 0;
    struct snapshot_parts parts = {0};
    if (fstat(fd, &st) != 0) {
        return err_from_errno(errno);
    }
    uint64_t size = (uint64_t)st.st_size;
    if (size >= END_BYTES) {
        TRY(fs_read_at(fd, end, sizeof(end), size - END_BYTES, &got));
    }
    if (got < END_BYTES || memcmp(end + 8, magic, MAGIC_BYTES) != 0) {
        snapshot_parts_add(&parts, size);
        *ret_parts = parts;
        return ERR_OK;
    }
    uint32_t count = get_u32(end);
    uint64_t list = (uint64_t)count * sizeof(uint64_t);
    if (count == 0 || count > SNAPSHOT_PARTS_MAX || list > size - END_BYTES) {
        return ERR_CORRUPT;
    }
    uint8_t *bytes = mem_alloc(list + sizeof(uint32_t));
    uint64_t at = size - END_BYTES - list;
    enum err err = fs_read_at(fd, bytes, list + sizeof(uint32_t), at, &got);
    bool whole = err == ERR_OK && got == list + sizeof(uint32_t) &&
                 crc32c(0, bytes, got) == get_u32(end + 4) &&
                 parse_part_sizes(bytes_of(bytes, list), at, &parts);
    mem_free(bytes);
    err = whole ? attach_message_parts_to_snapshots(fd, &parts) : err;
    if (!whole || err != ERR_OK) {
        snapshot_parts_done(&parts);
        return err == ERR_OK ? ERR_CORRUPT : err;
    }
    *ret_parts = parts;
    return ERR_OK;
}

static enum err describe_parts_error(enum err err, const char *name, struct err_note *note)
{
    if (err == ERR_OK) {
        return ERR_OK;
    }
    return err_note_set(note, err, "%s: %s", name,
                        err == ERR_CORRUPT ? "the list of its parts is corrupt"
                                           : err_system_text(err));
}

enum err snapshot_parts_get(struct snapshot_dir *dir, const char *name,
                            struct snapshot_parts *ret_parts, struct err_note *note)
{
    int fd = openat(dir->fd, name, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return err_note_set(note, err_from_errno(errno), "%s: %s", name, strerrordesc_np(errno));
    }
    enum err err = read_part_list(fd, ret_parts);
    (void)close(fd);
    return describe_parts_error(err, name, note);
}

enum err snapshot_upload_parts(struct snapshot_upload *upload, struct snapshot_parts *ret_parts,
                               struct err_note *note)
{
    return describe_parts_error(read_part_list(upload->fd, ret_parts), "the backup", note);
}
