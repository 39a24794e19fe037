/* Rewrites a layer's tar archive so that bsdtar can extract every member without a warning. Its
 * exit code alone then tells whether the layer is complete.
 *
 * The filter drops devices, gives files with unmapped IDs to root, writes names in a form that
 * needs no conversion between character sets, and keeps no extended attribute but file
 * capabilities. It is no security boundary: the user namespace is.
 *
 * Sources: POSIX.1-2001, pax; GNU tar's manual, "Sparse Formats"; capabilities(7). */
#include "layers/layers_filter.h"

#include "archive/tar_reader.h"
#include "file/file.h"
#include "layers/layers_priv.h"

#include <errno.h>
#include <linux/capability.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define CAPABILITY_KEY "SCHILY.xattr." LAYERS_CAPABILITY_ATTRIBUTE

enum {
    CHUNK_BYTES = 1024 * 1024,
    TYPE_CHARACTER_DEVICE = '3',
    TYPE_BLOCK_DEVICE = '4',
    TYPE_SPARSE = 'S',
    /* offsets in a header of TYPE_SPARSE, and in the blocks that continue its map */
    CHECKSUM_AT = 148,
    CHECKSUM_BYTES = 8,
    MAGIC_AT = 257,
    SPARSE_MAP_AT = 386,
    HEADER_CONTINUES_AT = 482,
    MAP_CONTINUES_AT = 504
};

struct layer_filter {
    struct tar_reader tar;
    int from;
    int to;
    /* from the pax headers of the current member */
    struct buf records;     /* the records to pass on */
    struct buf sparse_name; /* replaces the path unless it is empty */
    uint8_t chunk[CHUNK_BYTES];
};

static enum err read_archive(void *self, uint8_t *dest, size_t max, size_t *ret_len)
{
    const struct layer_filter *f = self;
    const ssize_t got = TEMP_FAILURE_RETRY(read(f->from, dest, max));
    if (got < 0) {
        return err_note_set(f->tar.options.note, err_from_errno(errno),
                            "cannot read the archive: %s", strerrordesc_np(errno));
    }
    *ret_len = (size_t)got;
    return ERR_OK;
}

static enum err write_padded(const struct layer_filter *f, struct bytes data)
{
    static const uint8_t ZEROS[TAR_BLOCK];
    TRY(file_write_fd(f->to, data));
    return file_write_fd(f->to, bytes_of(ZEROS, tar_padding(data.len)));
}

/* ---- extension headers ----------------------------------------------------------------------- */

/* Revision 3 names a user of the machine that built the image. The kernel converts revision 2 to
 * revision 3 for the root of the namespace that sets the attribute. */
static enum err keep_capabilities(struct layer_filter *f, struct bytes value)
{
    uint8_t second[XATTR_CAPS_SZ_2];
    if (value.len != XATTR_CAPS_SZ_2 && value.len != XATTR_CAPS_SZ_3) {
        return ERR_OK;
    }
    memcpy(second, value.data, sizeof(second));
    put_u32(second, VFS_CAP_REVISION_2 | (get_u32(second) & VFS_CAP_FLAGS_EFFECTIVE));
    TRY(buf_printf(&f->records, "%zu " CAPABILITY_KEY "=",
                   sizeof("NN " CAPABILITY_KEY "=") + sizeof(second)));
    TRY(buf_append(&f->records, bytes_of(second, sizeof(second))));
    return buf_append(&f->records, BYTES_LITERAL("\n"));
}

static enum err keep_pax_record(void *self, const struct tar_pax_record *record)
{
    struct layer_filter *f = self;
    enum err err = ERR_OK;
    if (bytes_eq_str(record->key, "GNU.sparse.name")) {
        buf_clear(&f->sparse_name);
        err =
            buf_append(&f->sparse_name, bytes_of(record->value.data, bytes_find(record->value, 0)));
    } else if (bytes_eq_str(record->key, CAPABILITY_KEY)) {
        err = keep_capabilities(f, record->value);
    } else if (bytes_eq_str(record->key, "mtime") ||
               bytes_has_prefix(record->key, BYTES_LITERAL("GNU.sparse."))) {
        err = buf_append(&f->records, record->whole);
    }
    return err == ERR_OK ? ERR_OK : tar_reader_reject(&f->tar, "has a header that is too large");
}

static enum err write_extension(const struct layer_filter *f, enum tar_type type,
                                struct bytes content)
{
    uint8_t block[TAR_BLOCK];
    tar_header_encode(&(struct tar_header){.type = (uint8_t)type,
                                           .size = content.len,
                                           .name = BYTES_LITERAL("././@LongLink")},
                      block);
    TRY(write_padded(f, bytes_of(block, sizeof(block))));
    return write_padded(f, content);
}

/* ---- members --------------------------------------------------------------------------------- */

static struct bytes without_leading_slashes(struct bytes path)
{
    while (path.len > 0 && path.data[0] == '/') {
        path = bytes_from(path, 1);
    }
    return path.len > 0 ? path : BYTES_LITERAL(".");
}

/* Applies the rules of this file to the current member's header. */
static struct tar_header filtered_header(const struct layer_filter *f)
{
    struct tar_header head = f->tar.member;
    head.name =
        without_leading_slashes(f->sparse_name.len > 0 ? buf_bytes(&f->sparse_name) : head.name);
    if (head.type == TAR_HARD_LINK) {
        head.target = without_leading_slashes(head.target);
    }
    if (head.type >= TAR_HARD_LINK && head.type <= TAR_FIFO) {
        head.size = 0;
    }
    const bool is_mapped = head.user < LAYERS_CONTAINER_IDS && head.group < LAYERS_CONTAINER_IDS;
    head.user = is_mapped ? head.user : 0;
    head.group = is_mapped ? head.group : 0;
    head.mode &= is_mapped ? ALLPERMS : ACCESSPERMS | S_ISVTX;
    return head;
}

/* Writes the header of a sparse file in GNU tar's own format, which includes the map of holes. */
static enum err write_sparse_header(struct layer_filter *f, uint8_t block[TAR_BLOCK])
{
    unsigned sum = 0;
    memcpy(block + MAGIC_AT, "ustar  ", sizeof("ustar  "));
    memcpy(block + SPARSE_MAP_AT, f->tar.block + SPARSE_MAP_AT, TAR_BLOCK - SPARSE_MAP_AT);
    memset(block + CHECKSUM_AT, ' ', CHECKSUM_BYTES);
    for (size_t i = 0; i < TAR_BLOCK; i++) {
        sum += block[i];
    }
    (void)snprintf((char *)block + CHECKSUM_AT, CHECKSUM_BYTES, "%06o", sum & 0777777);
    TRY(write_padded(f, bytes_of(block, TAR_BLOCK)));
    for (bool continues = block[HEADER_CONTINUES_AT] != 0; continues;
         continues = f->chunk[MAP_CONTINUES_AT] != 0) {
        TRY(tar_reader_read(&f->tar, f->chunk, TAR_BLOCK));
        TRY(write_padded(f, bytes_of(f->chunk, TAR_BLOCK)));
    }
    return ERR_OK;
}

static enum err copy_member(struct layer_filter *f, const struct tar_header *head)
{
    uint8_t block[TAR_BLOCK];
    if (f->records.len > 0 && head->type != TAR_HARD_LINK) {
        TRY(write_extension(f, TAR_PAX, buf_bytes(&f->records)));
    }
    if (head->target.len >= TAR_NAME_BYTES) {
        TRY(write_extension(f, TAR_LONG_TARGET, head->target));
    }
    if (head->name.len >= TAR_NAME_BYTES) {
        TRY(write_extension(f, TAR_LONG_NAME, head->name));
    }
    tar_header_encode(head, block);
    TRY(head->type == TYPE_SPARSE ? write_sparse_header(f, block)
                                  : write_padded(f, bytes_of(block, sizeof(block))));
    for (uint64_t left = head->size; left > 0;) {
        const size_t len = min_u64(left, sizeof(f->chunk));
        TRY(tar_reader_read(&f->tar, f->chunk, len));
        TRY(write_padded(f, bytes_of(f->chunk, len)));
        left -= len;
    }
    return ERR_OK;
}

static enum err filter_archive(struct layer_filter *f)
{
    TRY(tar_reader_next(&f->tar));
    while (!f->tar.is_at_end) {
        const struct tar_header head = filtered_header(f);
        if (head.type != TYPE_CHARACTER_DEVICE && head.type != TYPE_BLOCK_DEVICE) {
            TRY(copy_member(f, &head));
        }
        buf_clear(&f->records);
        buf_clear(&f->sparse_name);
        TRY(tar_reader_next(&f->tar));
    }
    /* The decompressor verifies its checksum only at the end of its input. */
    for (size_t got = 1; got > 0;) {
        TRY(read_archive(f, f->chunk, sizeof(f->chunk), &got));
    }
    memset(f->chunk, 0, (size_t)2 * TAR_BLOCK);
    return write_padded(f, bytes_of(f->chunk, (size_t)2 * TAR_BLOCK));
}

enum err layers_filter_archive(int from, int to, struct err_note *note)
{
    struct layer_filter *f = mem_alloc(sizeof(*f));
    f->from = from;
    f->to = to;
    tar_reader_init(&f->tar, (struct tar_reader_options){.read = read_archive,
                                                         .on_pax_record = keep_pax_record,
                                                         .self = f,
                                                         .path_bytes_max = CHUNK_BYTES,
                                                         .may_lack_end_marker = true,
                                                         .note = note});
    buf_init(&f->sparse_name, CHUNK_BYTES);
    buf_init(&f->records, CHUNK_BYTES);
    const enum err err = filter_archive(f);
    buf_done(&f->records);
    buf_done(&f->sparse_name);
    tar_reader_done(&f->tar);
    mem_free(f);
    return err;
}
