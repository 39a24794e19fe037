/* Declares what the snapshot source files share: the byte format, file names, and scanning a file.
 *
 * All integers are little-endian; docs/internals/disk-format.md has the same table.
 *
 *   header      0  8  magic "FLOTSNAP"
 *               8  4  version: 1 for a full file, 2 for an incremental file
 *              12  4  length of the header in bytes, with its crc
 *              16  4  group
 *              20  4  length of the configuration in bytes
 *              24  8  index of the last entry that the snapshot covers
 *              32  8  term of that entry
 *              40  8  index of the configuration entry
 *              48  n  configuration (raft_config_encode)
 *   v2 only: 48+n  8  index of the base snapshot
 *            56+n  8  term of the base
 *            64+n 16  digest of the base
 *            80+n  8  number of rows in the state
 *            88+n  8  size of a full file of the state
 *   always:  last  4  crc32c of everything before
 *   chunk       0  4  magic "CHNK"
 *               4  4  number, from 0
 *               8  4  rows in the chunk
 *              12  4  length of the payload in bytes
 *              16  4  crc32c of the payload
 *              20  4  crc32c of the 20 bytes before
 *              24  n  payload: per row {key length varint, key, value length varint, value};
 *                     version 2 has a byte after the key: 0 removed (no value follows), 1 put
 *   trailer     0  4  magic "TAIL"
 *               4  4  chunks
 *               8  8  rows
 *              16  8  payload bytes of all chunks
 *              24 16  digest of the state, low half first
 *              40  4  crc32c of everything in the file before the trailer
 *              44  4  crc32c of the 44 bytes before
 *
 * The file ends with the trailer. Keys are stored keys without their group, strictly ascending over
 * the whole file. A chunk is closed when it exceeds SNAPSHOT_CHUNK_BYTES; a row is never split. */
#ifndef STORE_SNAPSHOT_PRIV_H
#define STORE_SNAPSHOT_PRIV_H

#include "store/snapshot_file.h"

#include "bytes/bytes.h"

#include <pthread.h>

enum {
    SNAPSHOT_HEADER_FIXED = 48,
    SNAPSHOT_HEADER_BASE = 48,
    SNAPSHOT_HEADER_MAX = SNAPSHOT_HEADER_FIXED + RAFT_CONFIG_BYTES_MAX + SNAPSHOT_HEADER_BASE + 4,
    SNAPSHOT_CHUNK_HEADER = 24,
    SNAPSHOT_TRAILER = 48,
    SNAPSHOT_CHUNK_BYTES = 256 * 1024,
    /* Maximum encoded size of a row: two lengths, the longest stored key, and the longest value
     * prefixed with a full key. */
    SNAPSHOT_ROW_MAX = 2 * 5 + TABLE_STORED_KEY_MAX + TABLE_VALUE_MAX + TABLE_KEY_MAX + 64,
    SNAPSHOT_PAYLOAD_MAX = SNAPSHOT_CHUNK_BYTES + SNAPSHOT_ROW_MAX,
};

enum {
    SNAPSHOT_ROW_REMOVED = 0,
    SNAPSHOT_ROW_PUT = 1
};

#define SNAPSHOT_TEMP_SUFFIX ".tmp"
#define SNAPSHOT_PART_SUFFIX ".part"

struct snapshot_dir {
    int fd;
    char *path;
    bool is_short;
    /* held while files are renamed or removed, so that no file loses its base */
    pthread_mutex_t naming;
};

struct snapshot_base {
    raft_index index; /* 0 if the file is a full snapshot and has no base */
    raft_term term;
    struct table_digest digest;
};

struct snapshot_header {
    raft_group_id group;
    struct raft_snapshot_meta meta;
    struct snapshot_base base;
    /* Only for incremental files: the row count of the whole state, and its size as a full file. */
    uint64_t rows;
    uint64_t size_bytes;
};

struct snapshot_chunk {
    uint32_t number;
    uint32_t rows;
    uint32_t payload_len;
    uint32_t payload_crc;
};

struct snapshot_trailer {
    uint32_t chunks;
    uint64_t rows;
    uint64_t payload_bytes;
    struct table_digest digest;
    uint32_t file_crc;
};

/* ---- bytes and names (snapshot_format.c) ----------------------------------------------------- */

/* Encodes a snapshot header, replacing the buffer's content. */
ERR_CHECKED enum err snapshot_header_encode(const struct snapshot_header *header, struct buf *to);
/* Decodes a snapshot header. `from` must hold the file's first SNAPSHOT_HEADER_MAX bytes, or the
 * whole file if it is shorter. Errors: ERR_CORRUPT, ERR_MISMATCH (unknown version). */
ERR_CHECKED enum err snapshot_header_decode(struct bytes from, struct snapshot_header *ret_header,
                                            size_t *ret_len);
void snapshot_chunk_encode(const struct snapshot_chunk *chunk, uint8_t dest[SNAPSHOT_CHUNK_HEADER]);
ERR_CHECKED enum err snapshot_chunk_decode(const uint8_t from[SNAPSHOT_CHUNK_HEADER],
                                           struct snapshot_chunk *ret_chunk);
void snapshot_trailer_encode(const struct snapshot_trailer *trailer,
                             uint8_t dest[SNAPSHOT_TRAILER]);
ERR_CHECKED enum err snapshot_trailer_decode(const uint8_t from[SNAPSHOT_TRAILER],
                                             struct snapshot_trailer *ret_trailer);

void snapshot_name(raft_group_id group, raft_index index, raft_term term, const char *suffix,
                   char dest[SNAPSHOT_NAME_MAX]);
/* Parses a snapshot file name that has exactly this suffix. Returns false for any other name. */
bool snapshot_name_parse(const char *name, const char *suffix, raft_group_id *ret_group,
                         raft_index *ret_index, raft_term *ret_term);

/* ---- encoding rows (snapshot_pack.c) --------------------------------------------------------- */

struct snapshot_pack {
    /* The output being built: first the file header, then each chunk with space for its header, and
     * finally the last chunk with the trailer. */
    struct buf piece;
    uint32_t rows; /* number of rows in the open chunk */
    bool has_base;
    struct snapshot_trailer trailer;
};

/* Starts encoding a snapshot file. After snapshot_pack_begin, snapshot_pack_row or
 * snapshot_pack_end, snapshot_pack_ready may return output, which is valid until the next call.
 * Call snapshot_pack_done in every case. */
ERR_CHECKED enum err snapshot_pack_begin(struct snapshot_pack *pack,
                                         const struct snapshot_header *header);
/* Adds a row. `key` is a stored key, and `value` is NULL if the row was removed. Returns
 * ERR_CORRUPT if table_put could not have written the row. */
ERR_CHECKED enum err snapshot_pack_row(struct snapshot_pack *pack, struct bytes key,
                                       const struct bytes *value);
ERR_CHECKED enum err snapshot_pack_end(struct snapshot_pack *pack,
                                       const struct table_digest *digest);
/* Returns the encoded bytes that are ready to be written, or an empty slice if there are none. */
struct bytes snapshot_pack_ready(const struct snapshot_pack *pack);
void snapshot_pack_done(struct snapshot_pack *pack);
/* Adds a chunk to the trailer's totals and checksum. `raw` is the chunk's encoded header. */
void snapshot_trailer_add_chunk(struct snapshot_trailer *trailer,
                                const struct snapshot_chunk *chunk,
                                const uint8_t raw[SNAPSHOT_CHUNK_HEADER], struct bytes payload);

/* Accumulates the size that a full snapshot file of some rows would have. */
struct snapshot_size_accumulator {
    uint64_t rows;
    uint64_t bytes;
    uint64_t chunk; /* bytes in the open chunk */
};

/* Returns the size of a snapshot file that has no rows yet. */
struct snapshot_size_accumulator snapshot_empty_size(const struct raft_snapshot_meta *meta);
void snapshot_size_add_row(struct snapshot_size_accumulator *size, struct bytes key,
                           struct bytes value);
uint64_t snapshot_row_size(struct bytes key, struct bytes value);

/* ---- the directory (snapshot_dir.c) ---------------------------------------------------------- */

/* Creates a struct snapshot_dir that takes ownership of the directory descriptor `fd`. */
struct snapshot_dir *snapshot_dir_of(int fd, const char *path);
/* Durably gives a complete, synced file its final name. Errors: ERR_CONFLICT (its base was removed
 * meanwhile), ERR_IO. */
ERR_CHECKED enum err snapshot_publish(struct snapshot_dir *dir, const char *from,
                                      struct snapshot_info *ret_info);
/* Removes the group's partially received files, except the file named `keep`. */
ERR_CHECKED enum err snapshot_remove_parts(struct snapshot_dir *dir, raft_group_id group,
                                           const char *keep);

/* ---- uploads (snapshot_upload.c) ------------------------------------------------------------- */

struct snapshot_upload {
    struct snapshot_dir *dir; /* borrowed */
    int fd;
    uint64_t size;
};

/* ---- reading a file (snapshot_read.c) -------------------------------------------------------- */

/* A callback that receives every row in order. An error ends the scan and is returned. `key` is a
 * stored key including the group. The key and value are borrowed during the call. */
struct snapshot_visitor {
    enum err (*row)(void *context, struct bytes key, struct bytes value);
    void *context;
};

/* Reads and fully verifies a file and its base files. ERR_OK means that all rows given to `visitor`
 * (which may be NULL) were intact. The file's name is not checked. */
ERR_CHECKED enum err snapshot_scan(struct snapshot_dir *dir, const char *name,
                                   const struct snapshot_part *part,
                                   const struct snapshot_visitor *visitor,
                                   struct snapshot_info *ret_info, struct err_note *note);
/* Returns a visitor that decodes stored rows and passes them to `rows`, which the caller continues
 * to own. */
struct snapshot_visitor snapshot_rows_visitor(struct snapshot_rows *rows);
/* Reads a snapshot's metadata from the headers and trailers only, without verifying its rows. */
ERR_CHECKED enum err snapshot_peek(struct snapshot_dir *dir, const char *name,
                                   struct snapshot_info *ret_info, struct err_note *note);
/* Returns ERR_CORRUPT if the file's name does not match the metadata inside the file. */
ERR_CHECKED enum err snapshot_check_name(const struct snapshot_dir *dir,
                                         const struct snapshot_info *info, struct err_note *note);

#endif
