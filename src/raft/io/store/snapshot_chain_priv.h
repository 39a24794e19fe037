/* Reads the rows of a snapshot by merging its file with the chain of base files that it depends on.
 *
 * All files are read side by side in key order, and for each key the newest file wins. A full
 * snapshot is a chain of one file. Open files stay readable after they are pruned. */
#ifndef STORE_SNAPSHOT_CHAIN_PRIV_H
#define STORE_SNAPSHOT_CHAIN_PRIV_H

#include "store/snapshot_input_priv.h"

enum snapshot_read_mode {
    SNAPSHOT_READ_STATE, /* verify that the rows are the state that the newest file declares */
    SNAPSHOT_READ_ROWS, /* verify only the checksums; the consumer does not trust the rows anyway */
    /* read only the newest file, so that any corruption found is in that file */
    SNAPSHOT_READ_FILE,
};

struct snapshot_chain {
    /* borrowed; NULL for an uploaded file, which must be a full snapshot */
    const struct snapshot_dir *dir;
    uint32_t count;
    struct snapshot_input files[SNAPSHOT_CHAIN_MAX]; /* newest first */
    /* the file's current row was consumed, so the file must advance */
    bool is_taken[SNAPSHOT_CHAIN_MAX];
    bool verifies;
    /* Its digest and row count are valid only at the end, or after snapshot_chain_peek. */
    struct snapshot_info info;
    struct table_digest digest;
    struct snapshot_size_accumulator size;
    bool has_ended;
    /* The current row; the key is a stored key including the group. Valid until the next row is
     * read. */
    struct bytes key;
    struct bytes value;
};

/* Opens the chain that starts at the file `name`, or at one `part` of that file (NULL for the whole
 * file). Errors: ERR_NOT_FOUND, ERR_CORRUPT (also if a base file is missing), ERR_MISMATCH, ERR_IO.
 * The note names the affected file. */
ERR_CHECKED enum err snapshot_chain_open(const struct snapshot_dir *dir, const char *name,
                                         const struct snapshot_part *part,
                                         enum snapshot_read_mode reading,
                                         struct snapshot_chain **ret_chain, struct err_note *note);
/* Like snapshot_chain_open, for an uploaded file. */
ERR_CHECKED enum err snapshot_chain_of_upload(const struct snapshot_upload *upload,
                                              const struct snapshot_part *part,
                                              struct snapshot_chain **ret_chain,
                                              struct err_note *note);
/* Closes the chain's files and frees it. Accepts NULL. */
void snapshot_chain_close(struct snapshot_chain *chain);
/* Advances to the next row, or sets has_ended. Reaching the end without an error means that all
 * rows were intact. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err snapshot_chain_next(struct snapshot_chain *chain, struct err_note *note);
/* Completes chain->info from the trailer, without reading any rows. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err snapshot_chain_peek(struct snapshot_chain *chain, struct err_note *note);

#endif
