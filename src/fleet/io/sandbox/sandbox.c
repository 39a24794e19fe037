/* Implements sandbox.h. Sources: mount_setattr(2), network_namespaces(7), proc_net(5). */
#include "sandbox/sandbox.h"

#include "mem/mem.h"
#include "process/descriptors.h"
#include "process/proc_list.h"

#include <fcntl.h>
#include <net/if.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

/* A socket with a path accepts connections from every network namespace, also on a read-only
 * mount. A dump that is loaded through such a socket would overwrite the real database. */
static bool fails_to_hide_socket(void *context, const char *line)
{
    (void)context;
    struct stat status;
    const char *path = strstr(line, " /");
    return path != NULL && stat(path + 1, &status) == 0 && S_ISSOCK(status.st_mode) &&
           mount("/dev/null", path + 1, NULL, MS_BIND, NULL) != 0 && access(path + 1, F_OK) == 0;
}

bool sandbox_seal_files(const char *writable)
{
    const char *const kept[] = {writable, "/dev/shm"};
    /* A mount that the machine adds later would otherwise appear here, and be writable. */
    struct mount_attr sealed = {.attr_set = MOUNT_ATTR_RDONLY, .propagation = MS_PRIVATE};
    struct mount_attr opened = {.attr_clr = MOUNT_ATTR_RDONLY};
    bool ok = mount_setattr(AT_FDCWD, "/", AT_RECURSIVE, &sealed, sizeof(sealed)) == 0;
    for (size_t i = 0; ok && i < sizeof(kept) / sizeof(kept[0]); i++) {
        ok = mount(kept[i], kept[i], NULL, MS_BIND | MS_REC, NULL) == 0 &&
             mount_setattr(AT_FDCWD, kept[i], 0, &opened, sizeof(opened)) == 0;
    }
    return ok &&
           proc_list_search("/proc/self/net/unix", fails_to_hide_socket, NULL) == ERR_NOT_FOUND;
}

bool sandbox_leave_network(void)
{
    struct ifreq loopback = {.ifr_name = "lo", .ifr_flags = IFF_UP};
    const int fd = unshare(CLONE_NEWNET | CLONE_NEWIPC) == 0
                       ? socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0)
                       : -1;
    if (fd < 0) {
        return false;
    }
    const bool is_up = ioctl(fd, SIOCSIFFLAGS, &loopback) == 0;
    (void)close(fd);
    return is_up;
}

void sandbox_execute_build_supervisor(uid_t owner, const int *fds, size_t count)
{
    char name[] = SANDBOX_SUPERVISOR_NAME;
    char id[16];
    int *copies = mem_alloc_array(count, sizeof(*copies));
    const int end = SANDBOX_SUPERVISOR_FIRST_FD + (int)count;
    bool ok = true;
    (void)snprintf(id, sizeof(id), "%u", owner);
    for (size_t i = 0; i < count; i++) {
        copies[i] = fcntl(fds[i], F_DUPFD_CLOEXEC, end);
    }
    for (size_t i = 0; ok && i < count; i++) {
        ok = dup2(copies[i], SANDBOX_SUPERVISOR_FIRST_FD + (int)i) >= 0;
    }
    /* The environment stays empty, because the sandbox inherits the supervisor's memory. */
    if (ok && descriptors_close_from(end)) {
        (void)execve("/proc/self/exe", (char *const[]){name, id, NULL}, (char *const[]){NULL});
    }
    _exit(1);
}
