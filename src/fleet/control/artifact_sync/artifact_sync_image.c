/* Handles the artifacts that are parts of container images: lists them for a release, and has the
 * spawner unpack and remove layers. */
#include "artifact_sync/artifact_sync_priv.h"
#include "layers/layers_request.h"
#include "shim/spawner.h"
#include "shim/wire.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>

size_t artifact_sync_hashes_of_release(const struct fleet_release *release,
                                       struct artifact_hash dest[ARTIFACT_SYNC_LIST_MAX])
{
    struct arena arena;
    struct manifest manifest;
    const char *reason = NULL;
    size_t count = 0;
    if (release->artifact.len == ARTIFACT_HASH_BYTES) {
        bytes_copy(dest[count++].bytes, release->artifact);
    }
    manifest_arena_init(&arena);
    if (manifest_load(release->manifest, &arena, &manifest, &reason) == ERR_OK) {
        const struct shape_item *blobs = manifest.image_blobs.at;
        for (size_t i = 0; i < manifest.image_blobs.count; i++) {
            count += artifact_name_parse(blobs[i].name, &dest[count]) ? 1 : 0;
        }
    }
    arena_done(&arena);
    return count;
}

int artifact_sync_connect_spawner(const struct artifact_sync *artifacts)
{
    struct spawner *spawner = artifacts->cfg.spawner;
    return spawner_ensure_running(spawner, NULL) == ERR_OK ? fcntl(spawner->fd, F_DUPFD_CLOEXEC, 0)
                                                           : -1;
}

/* Opens the descriptors that the spawner needs. Returns false and sets errno on failure. */
static bool open_layer_fds(const struct artifact_store_op *task, struct wire_passed_fds *fds)
{
    char path[ARTIFACT_STORE_PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/shims", task->store->root);
    if ((mkdir(path, 0700) != 0 && errno != EEXIST) ||
        (fds->fds[LAYERS_FD_HOME] = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)) < 0) {
        return false;
    }
    return fds->count <= LAYERS_FD_ARCHIVE ||
           (fds->fds[LAYERS_FD_ARCHIVE] =
                open(artifact_store_path(task, ARTIFACT_PACKED, path), O_RDONLY | O_CLOEXEC)) >= 0;
}

enum err artifact_sync_run_layer_action(int *spawner, enum layers_action action,
                                        struct artifact_store_op *task)
{
    const bool unpacks = action == LAYERS_UNPACK || action == LAYERS_REPAIR;
    struct wire_passed_fds fds = {{-1, -1, -1}, unpacks ? LAYERS_FDS : LAYERS_FD_ARCHIVE};
    int pair[2] = {-1, -1};
    enum err err = ERR_OK;
    if (*spawner < 0) {
        return err_note_set(&task->note, ERR_FULL, "cannot connect to the spawner");
    }
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0 ||
        !open_layer_fds(task, &fds)) {
        const int cause = errno;
        err = err_note_set(&task->note, err_from_errno(cause), "%s", strerrordesc_np(cause));
    }
    fds.fds[LAYERS_FD_SOCKET] = pair[1];
    if (err == ERR_OK &&
        wire_send(*spawner, &(struct wire_message){.kind = WIRE_LAYER}, &fds) == ERR_FULL) {
        err = err_note_set(&task->note, ERR_FULL, "the spawner is busy");
    }
    wire_fds_close(&fds);
    wire_close_fd(spawner);
    /* If the spawner is gone, the socket is closed now, which layers_send_request reports. */
    if (err == ERR_OK) {
        err = layers_send_request(pair[0], action, task);
    }
    wire_close_fd(&pair[0]);
    return err;
}
