/* A wall clock that a test can step, for one process and its children: preloaded (LD_PRELOAD), it
 * adds to CLOCK_REALTIME the seconds in the file that WALL_CLOCK_FILE names, a 64-bit integer.
 *
 * libfaketime does the same, but hangs in programs with a sanitizer. */
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const _Atomic int64_t *step_s; /* NULL: no file is named */

__attribute__((constructor)) static void map_step_file(void)
{
    const char *path = getenv("WALL_CLOCK_FILE");
    const int fd = path != NULL ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (fd >= 0) {
        const void *mapped = mmap(NULL, sizeof(*step_s), PROT_READ, MAP_SHARED, fd, 0);
        step_s = mapped != MAP_FAILED ? mapped : NULL;
        (void)close(fd);
    }
}

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    const int rc = (int)syscall(SYS_clock_gettime, clock_id, tp);
    if (rc == 0 && step_s != NULL &&
        (clock_id == CLOCK_REALTIME || clock_id == CLOCK_REALTIME_COARSE)) {
        tp->tv_sec += atomic_load(step_s);
    }
    return rc;
}
