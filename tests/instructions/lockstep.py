"""Runs the event loops of real nodes one at a time, on a simulated clock. lockstep.c is the nodes' side.

After each turn of a loop, the scheduler waits until all threads of that node are asleep, so work that the turn gave to
other threads is complete. The clock jumps to the next timer only when no loop has anything to do. Batch sizes, timers
and elections are therefore the same on an idle and on a loaded machine.
"""

import dataclasses
import enum
import math
import os
import select
import socket
import struct
import time
from collections.abc import Callable

import rig

PAUSE, GRANT, CREDENTIALS = struct.Struct("qqq"), struct.Struct("qq"), struct.Struct("iii")
SECOND_NS = 10 ** 9
BOOT_DATE_NS = 1_800_000_000 * SECOND_NS  # as in lockstep.c
TURN_NS = 10_000  # the simulated duration of a turn
SIMULATED_LIMIT_NS = 60 * SECOND_NS
REAL_LIMIT_S = 300


class Command(enum.IntEnum):
    RUN = 0
    START_COUNTING = 1
    DUMP_COUNTS = 2


@dataclasses.dataclass
class Loop:
    pid: int
    link: socket.socket
    epoll_fd: int  # in this process
    rank: tuple[int, int] = (0, 0)  # the node's position, and the descriptor's number in the node
    is_paused: bool = False
    deadline_ns: float = math.inf


def is_asleep(pid: int) -> bool:
    """Returns whether all threads of the process sleep, and none has run while they were examined."""
    def state(thread: str) -> bytes:
        with open(f"/proc/{pid}/task/{thread}/stat", "rb", buffering=0) as stat:
            return stat.read(128).rpartition(b") ")[2][:1]

    cpu_clock = ~pid << 3 | 2  # as clock_getcpuclockid(3) computes it
    before = time.clock_gettime_ns(cpu_clock)
    try:
        states = {state(thread) for thread in os.listdir(f"/proc/{pid}/task")}
    except (FileNotFoundError, ProcessLookupError):  # a thread has just ended
        return False
    rig.check(b"Z" not in states, f"the node with process ID {pid} has ended")
    return states == {b"S"} and time.clock_gettime_ns(cpu_clock) == before


def readable(descriptors: list[int]) -> set[int]:
    return set(select.select(descriptors, [], [], 0)[0])


class Scheduler:
    def __init__(self) -> None:
        self.address = f"flotilla-lockstep-{os.urandom(8).hex()}"
        self.listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.listener.bind(f"\0{self.address}")
        self.listener.listen()
        self.pids: list[int] = []
        self.loops: list[Loop] = []
        self.now_ns = 0

    def add(self, pid: int) -> None:
        """Takes control of a node that has just been started."""
        def has_loop() -> bool:
            self._wait_asleep(pid)
            return any(loop.pid == pid for loop in self.loops)

        self.pids.append(pid)
        rig.wait_until("the node has an event loop", has_loop, REAL_LIMIT_S)

    def run_until(self, what: str, condition: Callable[[], object]) -> None:
        """Runs the nodes until they are idle and the condition holds."""
        limit_ns = self.now_ns + SIMULATED_LIMIT_NS
        while True:
            rig.check(self.now_ns < limit_ns, f"not within {SIMULATED_LIMIT_NS // SECOND_NS} simulated seconds: {what}")
            if not self._run_ready_loops():
                if condition():
                    return
                self._skip_idle_time(limit_ns)

    def run_to(self, end_ns: int) -> None:
        """Runs the nodes until the clock has reached this time."""
        while self.now_ns < end_ns:
            if not self._run_ready_loops():
                self._skip_idle_time(end_ns)

    def broadcast(self, command: Command) -> None:
        """Has every node carry out the command."""
        for pid in self.pids:
            self._grant(next(loop for loop in self.loops if loop.pid == pid and loop.is_paused), command)

    def _run_ready_loops(self) -> bool:
        """Gives one turn to each loop that has events or an expired timer. Returns whether there was such a loop."""
        with_events = readable([loop.epoll_fd for loop in self.loops])
        ready = [loop for loop in self.loops
                 if loop.is_paused and (loop.epoll_fd in with_events or loop.deadline_ns <= self.now_ns)]
        for loop in ready:
            self._grant(loop, Command.RUN)
        return bool(ready)

    def _skip_idle_time(self, end_ns: int) -> None:
        self.now_ns = int(min(end_ns, *(loop.deadline_ns for loop in self.loops if loop.is_paused)))

    def _grant(self, loop: Loop, command: Command) -> None:
        self.now_ns += TURN_NS
        loop.is_paused = False
        loop.link.send(GRANT.pack(command, self.now_ns))
        select.select([loop.link], [], [], 0.05)  # most turns end with a pause, which is cheaper to wait for
        self._wait_asleep(loop.pid)

    def _wait_asleep(self, pid: int) -> None:
        started = time.monotonic()
        while not is_asleep(pid):
            waited_s = time.monotonic() - started
            rig.check(waited_s < REAL_LIMIT_S, f"the node with process ID {pid} has been busy for {REAL_LIMIT_S} s")
            time.sleep(min(waited_s / 4, 0.05))
        while readable([self.listener.fileno()]):
            link, _ = self.listener.accept()
            owner = CREDENTIALS.unpack(link.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size))[0]
            self.loops.append(Loop(owner, link, socket.recv_fds(link, 1, 1)[1][0]))
        for loop in self.loops:
            if loop.pid == pid and not loop.is_paused and readable([loop.link.fileno()]):
                self._read_pause(loop)
        self.loops.sort(key=lambda loop: loop.rank)

    def _read_pause(self, loop: Loop) -> None:
        message = loop.link.recv(PAUSE.size)
        rig.check(message, f"the node with process ID {loop.pid} has ended")
        epoll_fd, now_ns, timeout_ns = PAUSE.unpack(message)
        loop.rank, loop.is_paused = (self.pids.index(loop.pid), epoll_fd), True
        loop.deadline_ns = now_ns + timeout_ns if timeout_ns >= 0 else math.inf
        self.now_ns = max(self.now_ns, now_ns)


class Connection(socket.socket):
    """A client's TCP connection on loopback. While it waits for data, it runs the nodes."""

    def __init__(self, scheduler: Scheduler, port: int) -> None:
        super().__init__()
        self.scheduler = scheduler
        self.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.settimeout(REAL_LIMIT_S)
        self.connect(("127.0.0.1", port))
        self.input = self.makefile("rb")

    def recv_into(self, buffer: bytearray | memoryview, nbytes: int = 0, flags: int = 0) -> int:
        self.scheduler.run_until("a response", lambda: readable([self.fileno()]))
        return super().recv_into(buffer, nbytes, flags)

    def close(self) -> None:
        self.input.close()
        super().close()
