"""Process descriptors, which refer to one process even after its ID has been reused.

Builds of Python for older kernels, such as conda-forge's, lack os.pidfd_open and signal.pidfd_send_signal.
"""

import ctypes
import os

LIBC = ctypes.CDLL(None, use_errno=True)
SYS_PIDFD_SEND_SIGNAL, SYS_PIDFD_OPEN = 424, 434  # the same on amd64 and arm64


def call(*arguments: int) -> int:
    result: int = LIBC.syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def open_process(pid: int) -> int:
    return call(SYS_PIDFD_OPEN, pid, 0)


def send_signal(descriptor: int, number: int) -> None:
    call(SYS_PIDFD_SEND_SIGNAL, descriptor, number, 0, 0)
