/* Connects volumes (volume.h) to the spawner and the shims: the jobs that the server has the
 * spawner run on volumes, and the volumes of an instance.
 *
 * The server sends only the name of a directory. The process that uses it derives the path. */
#include "shim/client_priv.h"
#include "shim/runner_priv.h"

#include "mem/mem.h"
#include "process/program.h"
#include "volume/volume_live.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

/* Indexes of the descriptors that accompany a VOLUME request. */
enum {
    JOB_FD_RESULT, /* gets one packet: err u8 | message */
    JOB_FD_DATA_DIR,
    JOB_FD_ARCHIVE /* only for a backup or a restore */
};

/* ---- in the server --------------------------------------------------------------------------- */

enum err shims_start_volume_job(struct shim_manager *shims, const struct shim_volume_job *job,
                                int archive, int *ret_fd, struct err_note *note)
{
    char above[PATH_MAX];
    int pair[2] = {-1, -1};
    TRY(link_connect_spawner(shims, note));
    (void)snprintf(above, sizeof(above), "%s", shims->path);
    *strrchr(above, '/') = '\0';
    int data_dir = open(above, O_PATH | O_DIRECTORY | O_CLOEXEC);
    enum err err = ERR_FULL;
    if (data_dir >= 0 &&
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) == 0) {
        const struct wire_passed_fds fds = {{pair[1], data_dir, archive},
                                            archive >= 0 ? JOB_FD_ARCHIVE + 1 : JOB_FD_ARCHIVE};
        err = wire_send(shims->cfg.spawner->fd,
                        &(struct wire_message){.kind = WIRE_VOLUME, .volume = *job}, &fds);
    }
    wire_close_fd(&data_dir);
    wire_close_fd(&pair[1]);
    if (err != ERR_OK) {
        wire_close_fd(&pair[0]);
        return err_note_set(note, err, "cannot send a request to the spawner: try again");
    }
    *ret_fd = pair[0];
    return ERR_OK;
}

enum err shim_read_volume_job_result(int fd, struct err_note *note)
{
    char packet[1 + ERR_NOTE_MAX] = "";
    const ssize_t got = recv(fd, packet, sizeof(packet) - 1, MSG_DONTWAIT);
    if (got < 0 && errno == EAGAIN) {
        return ERR_INCOMPLETE;
    }
    if (got <= 0) {
        return err_note_set(
            note, ERR_CLOSED,
            "the process that handles the volume was killed, or this node's spawner "
            "is from an older version: run flotilla upgrade as root");
    }
    const uint8_t err = (uint8_t)packet[0];
    return err_note_set(note, err < ERR_COUNT && err != ERR_INCOMPLETE ? err : ERR_IO, "%s",
                        packet + 1);
}

/* ---- in a child of the spawner --------------------------------------------------------------- */

static enum err run_volume_job(uid_t owner, const struct shim_volume_job *job,
                               const struct wire_passed_fds *fds, struct err_note *note)
{
    char path[PATH_MAX];
    const int archive = fds->count > JOB_FD_ARCHIVE ? fds->fds[JOB_FD_ARCHIVE] : -1;
    if (job->in_data ? fchdir(fds->fds[JOB_FD_DATA_DIR]) != 0 : !state_prepare_services_dir()) {
        return err_note_set(note, ERR_DENIED, "%s",
                            job->in_data ? "cannot enter the data directory"
                                         : RUNNER_SERVICES_DIR
                                " must be writable by root only, with mode 0711");
    }
    TRY(volume_resolve_path(owner, job->in_data ? "." : NULL, job->directory, path, note));
    if (job->action == SHIM_VOLUME_CREATE || job->action == SHIM_VOLUME_REMOVE) {
        return (job->action == SHIM_VOLUME_CREATE ? volume_create : volume_remove)(path, note);
    }
    if (archive < 0 || job->action > SHIM_VOLUME_FILL) {
        return err_note_set(
            note, ERR_UNSUPPORTED,
            "this node's spawner is from an older version: run flotilla upgrade as root");
    }
    program_drop_oom_protection();
    if (job->action == SHIM_VOLUME_COPY_LIVE) {
        return volume_copy_live(path, archive, note);
    }
    if (job->action == SHIM_VOLUME_MERGE || job->action == SHIM_VOLUME_FILL) {
        return volume_merge(path, archive, job->action == SHIM_VOLUME_MERGE, note);
    }
    return (job->action == SHIM_VOLUME_BACKUP ? volume_backup : volume_restore)(path, archive,
                                                                                note);
}

void volumes_serve_job(uid_t owner, const struct shim_volume_job *job,
                       const struct wire_passed_fds *fds)
{
    struct err_note note = {{0}};
    char packet[1 + ERR_NOTE_MAX];
    if (fds->count > JOB_FD_DATA_DIR) {
        const enum err err = run_volume_job(owner, job, fds, &note);
        /* The message may quote a file name from a service or an archive. */
        for (char *at = note.text; *at != '\0'; at++) {
            *at = (char)(*at >= ' ' && *at <= '~' ? *at : '?');
        }
        const int len = snprintf(packet, sizeof(packet), "%c%s", (int)err, note.text);
        (void)send(fds->fds[JOB_FD_RESULT], packet, (size_t)len, MSG_NOSIGNAL);
    }
    _exit(0);
}

/* ---- in a shim ------------------------------------------------------------------------------- */

/* Gives a test an empty directory in place of a volume. It is removed with $STATE_DIRECTORY. */
static enum err create_scratch_volume(const struct instance_context *context, size_t index,
                                      struct volume_attachment *ret_hold, struct err_note *note)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/volume-%zu",
                   context->state != NULL ? context->state : "", index);
    int state = context->state != NULL ? open(context->state, O_PATH | O_NOFOLLOW | O_CLOEXEC) : -1;
    const char *name = strrchr(path, '/') + 1;
    int dir = mkdirat(state, name, 0700) == 0
                  ? openat(state, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
                  : -1;
    wire_close_fd(&state);
    if (dir < 0 || (geteuid() == 0 && fchown(dir, context->user.uid, context->user.gid) != 0)) {
        wire_close_fd(&dir);
        return err_note_set(note, ERR_IO, "cannot create a directory in $STATE_DIRECTORY");
    }
    *ret_hold = (struct volume_attachment){mem_strdup(path), dir, -1, -1};
    return ERR_OK;
}

static enum err open_real_or_scratch_volume(struct instance_context *context, uid_t owner,
                                            size_t index, struct err_note *note)
{
    const struct shim_spec *spec = &context->spec;
    const struct volume_owner_options user = {context->user.uid, context->user.gid,
                                              container_spec_is_set(&spec->container),
                                              spec->volume_writer};
    char path[PATH_MAX];
    for (size_t i = 0; i < index && spec->volumes[index].is_repeated; i++) {
        if (bytes_eq(spec->volumes[i].name, spec->volumes[index].name)) {
            return volume_attach_again(&context->volumes[i], &context->volumes[index], note);
        }
    }
    if (spec->volumes[index].directory.len == 0 && !user.is_container) {
        return create_scratch_volume(context, index, &context->volumes[index], note);
    }
    if (spec->is_scratch && context->state != NULL) {
        (void)snprintf(path, sizeof(path), "%s/volume-%zu", context->state, index);
        TRY(volume_create(path, note));
    } else {
        TRY(volume_resolve_path(owner, spec->volumes_in_data ? ".." : NULL,
                                spec->volumes[index].directory, path, note));
    }
    return volume_attach(path, &user, &context->volumes[index], note);
}

enum err volumes_attach(struct instance_context *context, uid_t owner, struct err_note *note)
{
    for (size_t i = 0; i < context->spec.volume_count; i++) {
        enum err err = open_real_or_scratch_volume(context, owner, i, note);
        if (err != ERR_OK) {
            return err_note_wrap(note, err, "volume %.*s",
                                 BYTES_PRINT(context->spec.volumes[i].name));
        }
    }
    return ERR_OK;
}

void volumes_detach(struct instance_context *context)
{
    for (size_t i = 0; i < context->spec.volume_count; i++) {
        volume_detach(&context->volumes[i]);
    }
}

bool volumes_exist(const struct instance_context *context)
{
    for (size_t i = 0; i < context->spec.volume_count; i++) {
        if (access(context->volumes[i].path, F_OK) != 0) {
            return false;
        }
    }
    return true;
}

bool volumes_set_env_variables(const struct instance_context *context)
{
    bool ok = true;
    for (size_t i = 0; i < context->spec.volume_count; i++) {
        const char *name = mem_dup_bytes(context->spec.volumes[i].variable);
        ok = ok && setenv(name, context->volumes[i].path, 0) == 0;
    }
    return ok;
}
