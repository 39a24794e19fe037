#!/usr/bin/env python3
"""A shim that blocks in a system call restarts in place, and its instance keeps running. shim_hang_test.py PROGRAM."""

import os
import pathlib
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import child  # noqa: E402
import hang  # noqa: E402
import pidfds  # noqa: E402
from fleet_rig import Fleet, has_ended  # noqa: E402
from rig import check, run_cases, wait_until  # noqa: E402

SYS_PIDFD_GETFD = 438


def copy_signalfd(pid: int) -> int:
    """Returns -1 without the permission to debug the process."""
    number = next(int(link.name) for link in pathlib.Path(f"/proc/{pid}/fd").iterdir() if "signalfd" in os.path.realpath(link))
    return int(hang.LIBC.syscall(SYS_PIDFD_GETFD, pidfds.open_process(pid), number, 0))


def a_hung_shim_restarts_and_keeps_its_instance() -> str | None:
    if child.IS_THREAD_CHECKED:
        return "ThreadSanitizer delays a signal handler until the system call returns"
    with Fleet(sys.argv[1], 1) as fleet:
        node = fleet.nodes[0]
        fleet.deploy("web")
        pid = fleet.wait_ready("web", 1)[0]["pid"]
        shim = int(pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()[1])
        if (signals := copy_signalfd(shim)) < 0:
            return "needs the permission to debug a process"
        try:
            os.set_blocking(signals, True)  # the shim reads signals until none is left
            os.kill(shim, signal.SIGCHLD)
            wait_until("the shim is named as replaced",
                       lambda: any("flotilla-shim web" in line and "was replaced" in line for line in node.log().splitlines()), 90, 0.2)
        finally:
            os.set_blocking(signals, False)
        check(not has_ended(pid) and node.through("web").status == 200, "the instance has stopped")
        wait_until("the output is collected", lambda: node.lines('{service_name="web"} |= "the shim hung"'), 60, 0.2)
        os.kill(pid, signal.SIGKILL)
        fleet.wait_ready("web", 1, lambda instance: instance["pid"] != pid)
        check(not has_ended(shim), "another shim has restarted the instance")
    return None


if __name__ == "__main__":
    sys.exit(run_cases([a_hung_shim_restarts_and_keeps_its_instance]))
