/* Replaces the agent's small state files atomically and durably. */
#include "agent_sync/agent_sync.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

static bool fsync_and_close(int fd)
{
    bool synced = fd >= 0 && fsync(fd) == 0;
    int cause = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    errno = cause;
    return synced;
}

enum err agent_sync_replace_file_atomically(const char *path, struct bytes text,
                                            struct err_note *note)
{
    char fresh[PATH_MAX];
    (void)snprintf(fresh, sizeof(fresh), "%s.new", path);
    int fd = open(fresh, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    errno = fd >= 0 ? ENOSPC : errno; /* A short write sets no errno, so preset ENOSPC. */
    bool written = fd >= 0 && write(fd, text.data, text.len) == (ssize_t)text.len;
    if (fsync_and_close(fd) && written && rename(fresh, path) == 0 &&
        fsync_and_close(open(dirname(fresh), O_RDONLY | O_DIRECTORY | O_CLOEXEC))) {
        return ERR_OK;
    }
    int cause = errno;
    return err_note_set(note, err_from_errno(cause), "%s: %s", path, strerrordesc_np(cause));
}
