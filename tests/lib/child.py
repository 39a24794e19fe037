"""How tests and benches start programs: they die with who started them, and one that takes too much memory is alone in that.

Standard library only.
"""

import ctypes
import functools
import mmap
import os
import resource
import shutil
import signal

# Commands must not use the contexts of the user who runs the tests.
os.environ["XDG_CONFIG_HOME"] = "/nonexistent"
os.environ.pop("FLOTILLA_CONTEXT", None)

MEMORY_MAX_MIB = 2048  # of its own: what is mapped from files does not count
# ThreadSanitizer makes a node several times slower, and adds shadow memory for everything that it touches.
IS_THREAD_CHECKED = os.environ.get("FLOTILLA_TEST_PROFILE") == "tsan"
SLOWDOWN = 4 if IS_THREAD_CHECKED else 1  # multiplies the limits of waits, and divides the largest loads
LIBC = ctypes.CDLL(None, use_errno=True)
PR_SET_PDEATHSIG = 1


def die_with_parent():
    LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)


@functools.cache
def has_sanitizer(program):
    """Those reserve terabytes, which no limit of the system permits; AddressSanitizer has a limit of its own."""
    with open(shutil.which(program), "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as text:
        return text.find(b"__asan_init") >= 0 or text.find(b"__tsan_init") >= 0


def bounded(program, memory_mib=MEMORY_MAX_MIB):
    """For Popen's preexec_fn: it dies with its parent, and of memory that it takes beyond this."""
    sanitizer = has_sanitizer(program)

    def prepare():
        die_with_parent()
        if sanitizer:
            os.environ["ASAN_OPTIONS"] = f"hard_rss_limit_mb={memory_mib}:{os.environ.get('ASAN_OPTIONS', '')}"
        else:
            _, most = resource.getrlimit(resource.RLIMIT_DATA)
            limit = memory_mib << 20 if most == resource.RLIM_INFINITY else min(memory_mib << 20, most)
            resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))
    return prepare
