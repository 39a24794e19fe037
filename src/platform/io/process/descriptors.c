/* Closes a range of descriptors, or marks it close-on-exec. close_range(2) exists since Linux 5.9
 * and CLOSE_RANGE_CLOEXEC since 5.11, and older seccomp profiles of containers reject the call. The
 * fallback is to list the descriptors in /proc. */
#include "process/descriptors.h"

#include "text/text.h"

#include <dirent.h>
#include <fcntl.h>
#include <linux/close_range.h>
#include <unistd.h>

static bool close_or_cloexec_via_procfs(int first, bool closes)
{
    struct dirent64 entries[8];
    ssize_t len = 0;
    const int dir = open("/proc/self/fd", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0) {
        return false;
    }
    while ((len = getdents64(dir, entries, sizeof(entries))) > 0) {
        for (ssize_t at = 0; at < len;) {
            const struct dirent64 *entry = (const void *)((const char *)entries + at);
            uint64_t fd = 0;
            if (text_parse_u64(bytes_of_str(entry->d_name), &fd) == ERR_OK && (int)fd >= first &&
                (int)fd != dir) {
                (void)(closes ? close((int)fd) : fcntl((int)fd, F_SETFD, FD_CLOEXEC));
            }
            at += entry->d_reclen;
        }
    }
    (void)close(dir);
    return len == 0;
}

bool descriptors_close_from(int first)
{
    return close_range((unsigned)first, ~0U, 0) == 0 || close_or_cloexec_via_procfs(first, true);
}

bool descriptors_cloexec_from(int first)
{
    return close_range((unsigned)first, ~0U, CLOSE_RANGE_CLOEXEC) == 0 ||
           close_or_cloexec_via_procfs(first, false);
}
