"""Measures how long the processes of a test wait for a CPU, so that a test can tell a busy machine from a fault.

A helper process samples every thread of the test and of its descendants twice a second. The second field of
/proc/PID/task/TID/schedstat is the time that a thread was runnable but did not run (Linux, "Scheduler Statistics").
A thread that sleeps, blocks, computes or is stopped by a signal adds nothing to it, so a slow or hanging program is
not a stall. The helper also measures how late it wakes up itself, which shows a pause of the whole machine.

It is a process, not a thread, because tests fork and change namespaces. Standard library only.
"""

import contextlib
import os
import select
import subprocess
import sys
import time

SAMPLE_S = 0.5
STALL_S = 0.25  # within one sample; a little less than the shortest election timeout


def read_proc(path: str) -> str:
    """Reads the first 4 KiB. A file object would cost several times as much as the system calls."""
    descriptor = os.open(f"/proc/{path}", os.O_RDONLY)
    try:
        return os.read(descriptor, 4096).decode(errors="replace")
    finally:
        os.close(descriptor)


class Sampler:
    """The helper's view of the threads below one process."""

    def __init__(self, root: int) -> None:
        self.root = root
        self.parents: dict[int, int] = {}  # as first seen: a daemon stays with the test that started it
        self.waited_ns: dict[str, int] = {}

    def family(self) -> list[int]:
        pids = {int(name) for name in os.listdir("/proc") if name.isdigit()}
        self.parents = {pid: parent for pid, parent in self.parents.items() if pid in pids}
        for pid in pids - self.parents.keys():
            with contextlib.suppress(OSError, IndexError):  # it has just ended
                self.parents[pid] = int(read_proc(f"{pid}/stat").rpartition(")")[2].split()[1])
        children: dict[int, list[int]] = {}
        for pid, parent in self.parents.items():
            if pid != self.root:
                children.setdefault(parent, []).append(pid)
        family = [self.root]
        for member in family:
            family += children.get(member, [])
        return family

    def longest_wait(self) -> tuple[float, str]:
        """The most seconds that one thread has waited since the last call, and its name."""
        before, self.waited_ns, longest = self.waited_ns, {}, (0.0, "")
        for pid in self.family():
            with contextlib.suppress(OSError, IndexError):
                for tid in os.listdir(f"/proc/{pid}/task"):
                    task = f"{pid}/task/{tid}"
                    self.waited_ns[task] = int(read_proc(f"{task}/schedstat").split()[1])
                    waited_s = (self.waited_ns[task] - before.get(task, 0)) / 1e9
                    # A thread that has lowered its priority is meant to wait.
                    if waited_s > longest[0] and os.getpriority(os.PRIO_PROCESS, int(tid)) <= os.nice(0):
                        longest = waited_s, f"thread {read_proc(f'{task}/comm').strip()} of process {pid}"
        return longest


def serve(root: int) -> None:
    """Responds to each byte on standard input with one line: the longest stall since the last one, or nothing."""
    sampler, longest = Sampler(root), (0.0, "")
    sampler.longest_wait()
    while True:
        due = time.monotonic() + SAMPLE_S
        has_request = select.select([0], [], [], SAMPLE_S)[0]
        longest = max(longest, (time.monotonic() - due, "the whole machine"), sampler.longest_wait())
        if has_request:
            if not os.read(0, 1):
                return
            print(f"{longest[1]} waited {longest[0]:.2f} s for a CPU" if longest[0] >= STALL_S else "", flush=True)
            longest = (0.0, "")


class Watcher:
    """The test's end of the helper, which exits when its standard input is closed."""

    def __init__(self) -> None:
        self.helper = subprocess.Popen([sys.executable, "-S", __file__, str(os.getpid())], stdin=subprocess.PIPE,
                                       stdout=subprocess.PIPE, bufsize=0, start_new_session=True)

    def take(self) -> str:
        """Describes the longest stall since the last call; empty if there was none."""
        self.helper.stdin.write(b"?")
        return self.helper.stdout.readline().decode().strip()


if __name__ == "__main__":
    serve(int(sys.argv[1]))
