/* Private declarations of the layers module. */
#ifndef LAYERS_LAYERS_PRIV_H
#define LAYERS_LAYERS_PRIV_H

#include "artifact/artifact_store.h"
#include "layers/layers.h"
#include "manifest/manifest_container.h"

#include <fcntl.h>

#define LAYERS_DIR_FLAGS            (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
#define LAYERS_FILES                "fs"
#define LAYERS_IMPLIED              "implied"
#define LAYERS_CHECKSUMS            "sums"
#define LAYERS_CAPABILITIES         "capabilities"
#define LAYERS_CAPABILITY_ATTRIBUTE "security.capability"
/* the extended attribute that marks a directory which is listed in LAYERS_IMPLIED */
#define LAYERS_IMPLIED_MARK "trusted.flotilla.implied"
#define LAYERS_OPAQUE_MARK  "trusted.overlay.opaque"

enum {
    LAYERS_CONTAINER_IDS = 65536,
    /* after extraction, the group of the files whose owner does not come from the archive */
    LAYERS_IMPLIED_GROUP = MANIFEST_CONTAINER_ID_BASE - 1,
    LAYERS_IMPLIED_BYTES_MAX = 16 * 1024 * 1024
};

/* Returns the error code for errno, and sets `note` to "WHAT: description of errno". */
ERR_CHECKED enum err layers_errno_error(const char *what, struct err_note *note);
/* Closes `fd` unless it is negative, and preserves errno. */
void layers_close_fd(int fd);
/* Opens the directory of all layers, and checks that only root can change it. */
ERR_CHECKED enum err layers_open_store(int home, int *ret_store, struct err_note *note);

/* Extracts `archive` into LAYERS_FILES in `dir`, within the task's limits on disk space. Returns
 * ERR_CANCELED as soon as the socket `server` is closed. */
ERR_CHECKED enum err layers_extract(int dir, int archive, int server,
                                    struct artifact_store_op *task);
/* Converts the whiteouts of an extracted layer, and lists its implied directories. Changes the
 * working directory. */
ERR_CHECKED enum err layers_convert_for_overlayfs(int dir, struct err_note *note);

#endif
