/* Stores the unpacked layers of container images on a node, ready for overlayfs (ADR 0068).
 *
 *   DATA/shims/layers/          belongs to root; the server may only list it
 *     DIGEST/fs/                the layer's files
 *     DIGEST/implied            the directories that the archive omits, each followed by NUL
 *     DIGEST/capabilities       an empty file; exists if a program has file capabilities
 *     DIGEST/sums               the checksums of the layer's files (file_tree.h)
 *     DIGEST.tmp/               being unpacked or removed
 *
 * All calls block, and need root. `home` is a descriptor of the shims' directory.
 *
 * Invariants:
 *   1. A directory that is named by a digest is complete and synced, and only root can enter it.
 *   2. Its files belong to the IDs from MANIFEST_CONTAINER_ID_BASE up. They include no devices but
 *      whiteouts, and no extended attributes from the archive but file capabilities, which are
 *      valid only in the containers' user namespace.
 *   3. A layer is not removed while it is open.
 *
 * Sources: the OCI image format specification 1.0, layer.md; Linux, filesystems/overlayfs.rst. */
#ifndef LAYERS_LAYERS_H
#define LAYERS_LAYERS_H

#include "bytes/bytes.h"

#define LAYERS_DIR "layers"

enum {
    LAYERS_MAX = 128
};

/* The open layers of one image, without duplicates. The top layer comes first, as in overlayfs. */
struct image_layer_fds {
    int fds[LAYERS_MAX]; /* the DIGEST directories, each with a shared lock; close-on-exec */
    size_t count;
    bool has_file_capabilities; /* true if a program in one of the layers has any */
    bool is_nosuid;             /* set by the caller, for layers_mount */
};

/* Opens and locks layers. `digests` are hexadecimal and go from the bottom up, like image_blobs
 * after its first item. Call this in the mount namespace that will mount the layers, and keep them
 * open while they are mounted. Errors, explained in `note`: ERR_BAD_INPUT, ERR_NOT_FOUND,
 * ERR_DENIED and system errors. */
ERR_CHECKED enum err layers_open(int home, const struct bytes *digests, size_t count,
                                 struct image_layer_fds *ret_layers, struct err_note *note);
void layers_close(struct image_layer_fds *layers);

/* Mounts the layers on `target` in the caller's mount namespace, with a writable layer on top.
 * `upper` and `work` are empty directories on one file system. All three are absolute paths that
 * only root can change. The process must have one thread, because its working directory changes
 * during the call. Errors, explained in `note`: system errors. */
ERR_CHECKED enum err layers_mount(const struct image_layer_fds *layers, const char *upper,
                                  const char *work, const char *target, struct err_note *note);

#endif
