"""Pauses another process at the moment it opens a file, with a lease (fcntl(2)). A test can then change the directory in between."""

import contextlib
import fcntl
import pathlib
import signal
import subprocess
from collections.abc import Callable, Sequence
from typing import Any

import rig


def run_paused(command: Sequence[Any], *pauses: tuple[pathlib.Path, Callable[[], object]], **how: Any) -> subprocess.CompletedProcess:
    """Runs a command that must open each file in turn. The file's action runs while that open() is blocked."""
    with contextlib.ExitStack() as stack:
        held = [stack.enter_context(open(path, "rb")) for path, _ in pauses]
        for file in held:
            fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # ignored by default, unlike SIGIO
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                                       text=True, preexec_fn=rig.die_with_parent, **how))
        stack.callback(process.kill)
        for file, (path, action) in zip(held, pauses):
            rig.wait_until(f"{path.name} is being opened", lambda file=file: fcntl.fcntl(file, fcntl.F_GETLEASE) != fcntl.F_WRLCK)
            action()
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_UNLCK)
        out, err = process.communicate(timeout=60)
    return subprocess.CompletedProcess(command, process.returncode, out, err)
