/* Uploads an artifact as a patch against an earlier one (ADR 0073).
 *
 * An artifact of more than 1 MiB consists of several zstd frames, and ends with an index in a
 * skippable frame (RFC 8878, section 3.1.2), which unpackers ignore. Integers are little-endian.
 *
 *   index   0x184D2A50 u32 | size of the rest u32 | entry... | number of entries u32 | "FLF1"
 *   entry   size of a frame u32 | the first 16 bytes of the frame's SHA-256
 *   patch   record...
 *   record  offset u64 | length u32 of a range to copy from the base | length u32 | that many bytes
 *
 * Neither an index nor a patch is trusted: the node verifies the SHA-256 of the whole result. */
#ifndef ARTIFACT_ARTIFACT_PATCH_H
#define ARTIFACT_ARTIFACT_PATCH_H

#include "artifact/artifact_store.h"

enum {
    ARTIFACT_FRAMES_MAX = 64 * 1024,
    ARTIFACT_FRAME_HASH_BYTES = 16,
    ARTIFACT_ENTRY_BYTES = 4 + ARTIFACT_FRAME_HASH_BYTES,
    ARTIFACT_INDEX_MAX = ARTIFACT_FRAMES_MAX * ARTIFACT_ENTRY_BYTES + 16,
    ARTIFACT_RECORD_BYTES = 16
};

/* Appends the index frame for `entries`. Returns ERR_FULL if it does not fit. */
ERR_CHECKED enum err artifact_index_write(struct bytes entries, struct buf *to);
/* Returns the entries of the index with which `tail` ends; empty if there is no index. */
struct bytes artifact_index_entries(struct bytes tail);
/* Appends the entries of a stored artifact to `to`, which must be able to hold ARTIFACT_INDEX_MAX
 * bytes. Returns ERR_NOT_FOUND if the artifact is missing or has no index. */
ERR_CHECKED enum err artifact_store_read_index(struct artifact_store_op *task, struct buf *to);

/* Writes to `to_fd` a patch that turns the artifact with the entries `base` into the artifact
 * `packed`, and stores the patch's size. On failure, leaves errno set. */
ERR_CHECKED enum err artifact_patch_write(struct bytes packed, struct bytes base, int to_fd,
                                          uint64_t *ret_bytes);

/* The state of applying a patch. Set `base`, and zero the other fields. */
struct artifact_patch_state {
    struct artifact_hash base;
    uint64_t written; /* size of the partial file */
    uint32_t literal_left;
    uint32_t head_len;
    uint8_t head[ARTIFACT_RECORD_BYTES];
};

/* Applies the next piece of a patch to the task's partial file. Returns ERR_CORRUPT if the base is
 * missing or the patch does not fit it, and the errors of artifact_store_write_partial. */
ERR_CHECKED enum err artifact_store_apply_patch(struct artifact_store_op *task,
                                                struct artifact_patch_state *patch,
                                                struct bytes piece);

#endif
