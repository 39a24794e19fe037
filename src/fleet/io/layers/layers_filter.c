/* Rewrites a layer's tar archive so that bsdtar can extract every member without a warning. Its
 * exit code alone then tells whether the layer is complete.
 *
 * The filter drops devices, gives files with unmapped IDs to root, writes names in a form that
 * needs no conversion between character sets, and keeps no extended attribute but file
 * capabilities. It is no security boundary: the user namespace is.
 *
 * Sources: POSIX.1-2001, pax; GNU tar's manual, "Sparse Formats"; capabilities(7). */
#include "layers/layers_filter.h"
#include "archive/tar.h"
#include "file/file.h"
#include "layers/layers_priv.h"
#include "text/text.h"

#include <linux/capability.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define CAPABILITY_KEY "SCHILY.xattr." LAYERS_CAPABILITY_ATTRIBUTE

enum {
    CHUNK_BYTES = 1024 * 1024, /* also the size limit of an extension header, as in Docker */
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
    struct err_note *note;
    int from;
    int to;
    /* what extension headers have set for the next member; empty or 0 if nothing */
    struct buf path;
    struct buf target;
    struct buf records; /* the pax records to pass on */
    uint64_t size;
    uint64_t user;
    uint64_t group;
    bool has_sparse_name;
    uint8_t header[TAR_BLOCK];
    uint8_t chunk[CHUNK_BYTES];
};

static enum err reject_archive(struct layer_filter *f, const char *why)
{
    return err_note_set(f->note, ERR_BAD_INPUT, "the archive %s", why);
}

/* Returns less than `len` at the end of the input. */
static size_t read_input(const struct layer_filter *f, uint8_t *dest, size_t len)
{
    size_t at = 0;
    for (ssize_t got = 0; at < len && (got = read(f->from, dest + at, len - at)) > 0;) {
        at += (size_t)got;
    }
    return at;
}

/* Reads `len` bytes and their padding. Some tools omit the padding of the last member. */
static enum err read_chunk(struct layer_filter *f, size_t len)
{
    memset(f->chunk + len, 0, tar_padding(len));
    return read_input(f, f->chunk, len + tar_padding(len)) >= len
               ? ERR_OK
               : reject_archive(f, "is truncated");
}

static enum err write_padded(const struct layer_filter *f, struct bytes data)
{
    static const uint8_t ZEROS[TAR_BLOCK];
    TRY(file_write_fd(f->to, data));
    return file_write_fd(f->to, bytes_of(ZEROS, tar_padding(data.len)));
}

/* ---- extension headers ----------------------------------------------------------------------- */

static enum err set_name(struct buf *name, struct bytes text)
{
    buf_clear(name);
    return buf_append(name, bytes_of(text.data, bytes_find(text, 0)));
}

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

static enum err parse_pax_record(struct layer_filter *f, struct bytes record, struct bytes key,
                                 struct bytes value)
{
    if (bytes_eq_str(key, "size") || bytes_eq_str(key, "uid") || bytes_eq_str(key, "gid")) {
        uint64_t *number = key.data[0] == 's'   ? &f->size
                           : key.data[0] == 'u' ? &f->user
                                                : &f->group;
        return value.len == 0 || text_parse_u64(value, number) == ERR_OK
                   ? ERR_OK
                   : reject_archive(f, "has an invalid number");
    }
    if (bytes_eq_str(key, "GNU.sparse.name") ||
        (bytes_eq_str(key, "path") && !f->has_sparse_name)) {
        f->has_sparse_name = key.data[0] == 'G';
        return set_name(&f->path, value);
    }
    if (bytes_eq_str(key, "linkpath")) {
        return set_name(&f->target, value);
    }
    if (bytes_eq_str(key, CAPABILITY_KEY)) {
        return keep_capabilities(f, value);
    }
    return bytes_eq_str(key, "mtime") || bytes_has_prefix(key, BYTES_LITERAL("GNU.sparse."))
               ? buf_append(&f->records, record)
               : ERR_OK;
}

/* Each record is "LENGTH KEY=VALUE\n", and LENGTH counts the whole record. */
static enum err parse_pax_records(struct layer_filter *f, struct bytes records)
{
    while (records.len > 0) {
        const size_t space = bytes_find(records, ' ');
        uint64_t len = 0;
        if (text_parse_u64(bytes_of(records.data, space), &len) != ERR_OK || len > records.len ||
            len < space + 2) {
            return reject_archive(f, "has an invalid pax header");
        }
        const struct manifest_text_pair pair =
            manifest_split_at_separator(bytes_of(records.data + space + 1, len - space - 2), '=');
        TRY(parse_pax_record(f, bytes_of(records.data, len), pair.first, pair.second));
        records = bytes_from(records, len);
    }
    return ERR_OK;
}

static enum err read_extension(struct layer_filter *f, const struct tar_header *head)
{
    if (head->size > sizeof(f->chunk)) {
        return reject_archive(f, "has a header that is too large");
    }
    TRY(read_chunk(f, head->size));
    const struct bytes text = bytes_of(f->chunk, head->size);
    return head->type == TAR_PAX_GLOBAL ? ERR_OK
           : head->type == TAR_PAX
               ? parse_pax_records(f, text)
               : set_name(head->type == TAR_LONG_NAME ? &f->path : &f->target, text);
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

/* Applies the extension headers and the rules of this file to a member's header. */
static enum err complete_header(struct layer_filter *f, struct tar_header *head)
{
    if (f->path.len == 0) {
        TRY(buf_printf(&f->path, "%.*s/%.*s", BYTES_PRINT(head->prefix), BYTES_PRINT(head->name)));
    }
    head->name = without_leading_slashes(buf_bytes(&f->path));
    head->target = f->target.len > 0 ? buf_bytes(&f->target) : head->target;
    if (head->type == TAR_HARD_LINK) {
        head->target = without_leading_slashes(head->target);
    }
    const bool has_content = head->type < TAR_HARD_LINK || head->type > TAR_FIFO;
    const uint64_t user = f->user != 0 ? f->user : head->user;
    const uint64_t group = f->group != 0 ? f->group : head->group;
    const bool is_mapped = user < LAYERS_CONTAINER_IDS && group < LAYERS_CONTAINER_IDS;
    head->size = !has_content ? 0 : f->size != 0 ? f->size : head->size;
    head->user = is_mapped ? (uint32_t)user : 0;
    head->group = is_mapped ? (uint32_t)group : 0;
    head->mode &= is_mapped ? ALLPERMS : ACCESSPERMS | S_ISVTX;
    return ERR_OK;
}

/* Writes the header of a sparse file in GNU tar's own format, which includes the map of holes. */
static enum err write_sparse_header(struct layer_filter *f, uint8_t block[TAR_BLOCK])
{
    unsigned sum = 0;
    memcpy(block + MAGIC_AT, "ustar  ", sizeof("ustar  "));
    memcpy(block + SPARSE_MAP_AT, f->header + SPARSE_MAP_AT, TAR_BLOCK - SPARSE_MAP_AT);
    memset(block + CHECKSUM_AT, ' ', CHECKSUM_BYTES);
    for (size_t i = 0; i < TAR_BLOCK; i++) {
        sum += block[i];
    }
    (void)snprintf((char *)block + CHECKSUM_AT, CHECKSUM_BYTES, "%06o", sum & 0777777);
    TRY(write_padded(f, bytes_of(block, TAR_BLOCK)));
    for (bool continues = block[HEADER_CONTINUES_AT] != 0; continues;
         continues = f->chunk[MAP_CONTINUES_AT] != 0) {
        TRY(read_chunk(f, TAR_BLOCK));
        TRY(write_padded(f, bytes_of(f->chunk, TAR_BLOCK)));
    }
    return ERR_OK;
}

static enum err copy_member(struct layer_filter *f, struct tar_header *head)
{
    uint8_t block[TAR_BLOCK];
    TRY(complete_header(f, head));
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
        TRY(read_chunk(f, len));
        TRY(file_write_fd(f->to, bytes_of(f->chunk, len + tar_padding(len))));
        left -= len;
    }
    return ERR_OK;
}

static enum err filter_entry(struct layer_filter *f, struct tar_header *head)
{
    if (head->type == TAR_PAX || head->type == TAR_PAX_GLOBAL || head->type == TAR_LONG_NAME ||
        head->type == TAR_LONG_TARGET) {
        return read_extension(f, head);
    }
    if (head->type != TYPE_CHARACTER_DEVICE && head->type != TYPE_BLOCK_DEVICE) {
        TRY(copy_member(f, head));
    }
    buf_clear(&f->path);
    buf_clear(&f->target);
    buf_clear(&f->records);
    f->size = f->user = f->group = 0;
    f->has_sparse_name = false;
    return ERR_OK;
}

static enum err filter_archive(struct layer_filter *f)
{
    for (size_t got = 0; (got = read_input(f, f->header, TAR_BLOCK)) > 0;) {
        struct tar_header head;
        memset(f->header + got, 0, TAR_BLOCK - got);
        const enum err err = tar_header_decode(f->header, &head);
        if (err == ERR_NOT_FOUND) {
            break;
        }
        if (err != ERR_OK || got < TAR_BLOCK) {
            return reject_archive(f, "has an invalid header");
        }
        TRY(filter_entry(f, &head));
    }
    /* The decompressor verifies its checksum only at the end of its input. */
    while (read_input(f, f->chunk, sizeof(f->chunk)) > 0) {
    }
    memset(f->chunk, 0, (size_t)2 * TAR_BLOCK);
    return write_padded(f, bytes_of(f->chunk, (size_t)2 * TAR_BLOCK));
}

enum err layers_filter_archive(int from, int to, struct err_note *note)
{
    struct layer_filter *f = mem_alloc(sizeof(*f));
    f->note = note;
    f->from = from;
    f->to = to;
    buf_init(&f->path, CHUNK_BYTES);
    buf_init(&f->target, CHUNK_BYTES);
    buf_init(&f->records, CHUNK_BYTES);
    const enum err err = filter_archive(f);
    buf_done(&f->records);
    buf_done(&f->target);
    buf_done(&f->path);
    mem_free(f);
    return err;
}
