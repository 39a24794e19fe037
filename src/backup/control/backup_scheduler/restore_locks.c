/* The node's end of the locks of restores. See restore_locks.h. */
#include "backup_scheduler/restore_locks.h"

#include "mem/mem.h"

#include <sys/socket.h>
#include <unistd.h>

struct restore_lock {
    struct list link;
    int fd;
    size_t len;
    uint8_t names[]; /* each between two zero bytes */
};

static bool is_any_name_held(struct restore_locks *locks, const struct restore_lock *wanted)
{
    for (size_t at = 0, len = 0; at + 1 < wanted->len; at += len + 1) {
        len = strlen((const char *)wanted->names + at + 1);
        LIST_FOREACH_ENTRY (struct restore_lock, lock, &locks->held, link) {
            if (memmem(lock->names, lock->len, wanted->names + at, len + 2) != NULL) {
                return true;
            }
        }
    }
    return false;
}

static void release_lock(void *self)
{
    struct restore_lock *lock = self;
    list_remove(&lock->link);
    (void)close(lock->fd);
    mem_free(lock);
}

static enum err open_lock(struct tunnel_handler *handler, const struct tunnel_request *request,
                          int *ret_fd, struct err_note *note)
{
    struct restore_locks *locks = CONTAINER_OF(handler, struct restore_locks, handler);
    const struct bytes names = request->argument;
    int pair[2];
    if (names.len == 0 || names.data[names.len - 1] != 0) {
        return err_note_set(note, ERR_BAD_INPUT, "the request names nothing to lock");
    }
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) {
        return err_note_set(note, ERR_FULL, "the node has too many open files");
    }
    struct restore_lock *lock = mem_alloc(sizeof(*lock) + names.len + 1);
    lock->fd = pair[1];
    lock->len = names.len + 1;
    bytes_copy(lock->names + 1, names);
    const bool is_granted = !is_any_name_held(locks, lock) && write(lock->fd, "", 1) == 1;
    list_push_back(&locks->held, &lock->link);
    if (is_granted) {
        tunnel_defer_result(request->tunnel, release_lock, lock);
    } else {
        release_lock(lock);
    }
    *ret_fd = pair[0];
    return ERR_OK;
}

void restore_locks_init(struct restore_locks *locks)
{
    locks->handler = (struct tunnel_handler){.kind = RESTORE_LOCK_TUNNEL, .open = open_lock};
    list_init(&locks->held);
}
