"""Makes one thread or process hang, by holding it as a debugger does. Unlike after SIGSTOP, SIGCONT does not end that.

As a program, `hang.py ID...` holds the threads of one process until that process is killed.
"""

import contextlib
import ctypes
import os
import sys
from collections.abc import Iterator

PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 0x4206, 0x4207
WAIT_FOR_THREADS = 0x40000000  # __WALL
LIBC = ctypes.CDLL(None, use_errno=True)


@contextlib.contextmanager
def held(thread: int) -> Iterator[None]:
    for request in (PTRACE_SEIZE, PTRACE_INTERRUPT):
        if LIBC.ptrace(request, thread, None, None) != 0:
            raise OSError(ctypes.get_errno(), f"cannot trace {thread}")
    os.waitpid(thread, WAIT_FOR_THREADS)
    try:
        yield
    finally:
        LIBC.ptrace(PTRACE_DETACH, thread, None, None)


if __name__ == "__main__":
    with contextlib.ExitStack() as stack:
        for argument in sys.argv[1:]:
            stack.enter_context(held(int(argument)))
        os.waitpid(-1, WAIT_FOR_THREADS)
