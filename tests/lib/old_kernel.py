#!/usr/bin/env python3
"""Runs a program under a seccomp filter that gives the errors of an older system. old_kernel.py KIND PROGRAM [ARGUMENT...].

KIND is "5.10" for that kernel, or "container" for a runtime whose seccomp profile predates close_range(2) and denies what it does
not know. System calls from 424 up have the same numbers on all architectures."""

import ctypes
import errno
import os
import struct
import sys

IO_URING_SETUP, CLONE3, CLOSE_RANGE, FIRST_AFTER_5_10 = 425, 435, 436, 441
CLOSE_RANGE_CLOEXEC = 4
LOAD, IF_EQUAL, IF_AT_LEAST, IF_BITS, RETURN = 0x20, 0x15, 0x35, 0x45, 0x06
NUMBER_AT, FIRST_ARGUMENT_AT, THIRD_ARGUMENT_AT = 0, 16, 32  # in struct seccomp_data
ALLOW, FAIL = 0x7FFF0000, 0x00050000
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 22, 38, 2

Instruction = tuple[int, int, int, int]


def fail_if(test: int, value: int, error: int) -> list[Instruction]:
    return [(test, 0, 1, value), (RETURN, 0, 0, FAIL | error)]


FILTERS = {
    # Its io_uring rejects the setup flags of Linux 6.0.
    "5.10": [*fail_if(IF_AT_LEAST, FIRST_AFTER_5_10, errno.ENOSYS), *fail_if(IF_EQUAL, IO_URING_SETUP, errno.EINVAL),
             (IF_EQUAL, 0, 3, CLOSE_RANGE), (LOAD, 0, 0, THIRD_ARGUMENT_AT), *fail_if(IF_BITS, CLOSE_RANGE_CLOEXEC, errno.EINVAL)],
    "container": [*fail_if(IF_AT_LEAST, FIRST_AFTER_5_10, errno.EPERM), *fail_if(IF_EQUAL, IO_URING_SETUP, errno.EPERM),
                  *fail_if(IF_EQUAL, CLONE3, errno.ENOSYS), *fail_if(IF_EQUAL, CLOSE_RANGE, errno.ENOSYS)],
}


def install(rules: list[Instruction]) -> None:
    program = [(LOAD, 0, 0, NUMBER_AT), *rules, (RETURN, 0, 0, ALLOW)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in program))
    header = ctypes.create_string_buffer(struct.pack("HP", len(program), ctypes.addressof(code)))
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 or libc.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, header, 0, 0) != 0:
        sys.exit(f"cannot install the seccomp filter: {os.strerror(ctypes.get_errno())}")


if __name__ == "__main__":
    install(FILTERS[sys.argv[1]])
    os.execvp(sys.argv[2], sys.argv[2:])
