"""Runs a command with only the CPU time that the tests leave idle."""

import contextlib
import ctypes
import os
import pathlib
import signal
import subprocess
from collections.abc import Sequence

PR_SET_PDEATHSIG = 1


def yield_to_others() -> None:
    """Gives the calling process the lowest priority, and has it end with its parent.

    Meson starts each test in a session of its own. Where the kernel schedules sessions as groups (sched(7), "The autogroup
    feature"), a process's priority counts only within its session, so the session needs the lowest priority as well.
    """
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    os.nice(19)
    with contextlib.suppress(OSError):
        os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    with contextlib.suppress(OSError):
        pathlib.Path("/proc/self/autogroup").write_text("19")


class Job:
    """A command that can be interrupted and run again later, such as ninja."""

    def __init__(self, command: Sequence[str], log: pathlib.Path) -> None:
        self.log = log
        with open(log, "w") as out:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=subprocess.STDOUT,
                                            start_new_session=True, preexec_fn=yield_to_others)

    def has_ended(self) -> bool:
        return self.process.poll() is not None

    def stop(self) -> str:
        """Ends the command if it still runs, and returns its output."""
        self.process.terminate()
        self.process.wait()
        return self.log.read_text(errors="replace")
