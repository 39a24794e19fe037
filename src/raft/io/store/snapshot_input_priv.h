/* Reads a single snapshot file row by row.
 *
 * Bytes from the disk are never trusted before their checksum is verified, and are then still
 * checked for order, counts and bounds. The digest is verified by the chain reader
 * (snapshot_chain_priv.h), because only a whole chain has all rows. */
#ifndef STORE_SNAPSHOT_INPUT_PRIV_H
#define STORE_SNAPSHOT_INPUT_PRIV_H

#include "store/snapshot_priv.h"

struct snapshot_input {
    int fd;
    char name[SNAPSHOT_NAME_MAX];
    uint64_t begin;
    uint64_t end;
    uint64_t at;
    struct snapshot_header header;
    /* valid at the end of the file, or after snapshot_input_read_trailer */
    struct snapshot_trailer trailer;
    /* the totals of what was read so far, which the trailer must match */
    struct snapshot_trailer seen;
    struct buf payload; /* the current chunk; grows to the size of the largest chunk so far */
    struct reader rest; /* the unread remainder of `payload` */
    uint32_t rows_left; /* number of rows in `rest` */
    bool has_ended;
    /* The current row; the key is a stored key including the group. Valid until the next row is
     * read. */
    uint8_t key[TABLE_STORED_KEY_MAX];
    size_t key_len;
    struct bytes value;
    bool is_removed;
    /* After an error, `problem` describes it (NULL if the error code says enough), and `piece` is
     * the offset of the affected header, chunk or trailer. */
    const char *problem;
    uint64_t piece;
};

/* Takes ownership of `fd` and reads the header. `part` is NULL to read the whole file. Call
 * snapshot_input_close even after an error. Errors: ERR_CORRUPT, ERR_MISMATCH, ERR_IO. */
ERR_CHECKED enum err snapshot_input_open(struct snapshot_input *in, int fd, const char *name,
                                         const struct snapshot_part *part);
void snapshot_input_close(struct snapshot_input *in);
/* Advances to the next row, or sets has_ended. Reaching the end without an error means that all
 * rows were intact. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err snapshot_input_next_row(struct snapshot_input *in);
/* Reads the trailer without reading the rows before it. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err snapshot_input_read_trailer(struct snapshot_input *in);
/* Whether the next row is the first of a chunk. */
bool snapshot_input_is_before_chunk(const struct snapshot_input *in);
/* Records `problem` as the description of the error, and returns ERR_CORRUPT. */
enum err snapshot_input_set_corrupt(struct snapshot_input *in, const char *problem);

#endif
