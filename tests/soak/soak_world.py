"""The state that the threads of a soak run share, and their access to the cluster."""

import collections
import contextlib
import dataclasses
import http.client
import math
import os
import pathlib
import shlex
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from production import DOMAIN, Machine, Production
from rig import Failure
from soak_model import Backup, Ledger
from soak_schedule import ENVIRONMENTS

MARKER = "s0akMARKer"  # is in every row, message, upload, call and secret
RECOVERY_S = 150  # for the cluster to recover from any fault; instances wait up to 60 s between restarts
COMMAND_LIMIT_S = 420
DISK_BYTES = 16 << 30
NETWORK_ERRORS = (OSError, http.client.HTTPException)
PROMISES = {
    1: "Every acknowledged row, message and upload exists, unless a command has named its loss",
    2: "Every restore point that the manual promises exists, and a sample of them restores",
    3: "A command for one environment changes no other",
    4: "No marker crosses the public link in clear, and no private port responds there",
    5: "After the faults end, pages, jobs and a new deployment work again without an operator",
    6: "While visitors fail, status names the injected cause. When all is well, it names nothing",
    7: "What was removed leaves nothing behind, and no resource grows without bound",
    8: "A database gets a new password without a failed request, and then rejects the old one",
}


class BrokenPromise(Exception):
    def __init__(self, promise: int, evidence: str) -> None:
        super().__init__(f"promise {promise} is broken ({PROMISES[promise]}): {evidence}")


def require(promise: int, holds: object, evidence: str) -> None:
    if not holds:
        raise BrokenPromise(promise, evidence)


@dataclasses.dataclass(eq=False)
class Disturbance:
    """A period in which requests and commands may fail: a fault, or an outage that a team's step causes."""

    text: str
    is_fault: bool
    is_named_by: Callable[[Any], bool] | None = None  # accepts the problems that name this fault
    is_outage: bool = False  # a step makes visitors fail on purpose
    start: float = dataclasses.field(default_factory=time.monotonic)
    end: float = math.inf


@dataclasses.dataclass(frozen=True)
class Result:
    code: int
    output: str
    errors: str

    def __str__(self) -> str:
        return f"exit code {self.code}: {self.output[-1500:]}{self.errors[-1500:]}"


@dataclasses.dataclass(frozen=True)
class FailedRequest:
    time: float
    text: str


class Environment:
    """One copy of the shop, with a checkout of its own on the operator's computer. A step holds `lock` while it changes the copy."""

    def __init__(self, name: str) -> None:
        self.name, self.directory = name, f"{name}/shop"
        is_production = name == "production"
        self.project = "shop" if is_production else f"shop-{name}"
        self.host = DOMAIN if is_production else f"{name}.{DOMAIN}"
        self.flags = ("--env", name)
        self.lock = threading.Lock()
        self.ledgers: dict[str, Ledger] = collections.defaultdict(Ledger)
        self.names = {name: name for name in ("shop", "shop-worker", "prices", "uploads", "report", "db")}  # from the original names
        self.version = "1"
        self.database_image = 0  # an index in World.database_images
        self.has_ha = False
        self.payment_key = ""
        self.failed_requests: list[FailedRequest] = []
        self.has_outage = False  # a step makes visitors fail on purpose
        self.was_deploying = False  # when the fingerprint was taken, the cluster could still roll a deployment back
        self.fingerprint: dict[str, object] = {}  # as the environment's last step has left it

    def database_members(self) -> list[str]:
        """Returns the services that `ha` adds beside the database's own name, which is then the proxy."""
        return [f"{self.names['db']}-{letter}" for letter in "abc" if self.has_ha]

    def service_names(self) -> list[str]:
        return [*self.names.values(), *self.database_members()]


class World:
    """A step holds a slot's lock while it turns off, freezes or replaces the machine `members[slot]`."""

    def __init__(self, site: Production, logs: pathlib.Path) -> None:
        self.site, self.logs = site, logs
        self.members = list(site.machines)
        self.slot_locks = [threading.Lock() for _ in self.members]
        self.node_names: dict[Machine, str] = {}
        self.environments = {name: Environment(name) for name in ENVIRONMENTS}
        self.service_file = ""  # with the official image of the database
        self.database_images: list[str] = []  # of two major versions
        self.ha_keys: list[str] = []  # the lines of a database with `ha`, for each installed major version
        self.has_edition = False  # the latest release writes a file without it
        self.disturbances: list[Disturbance] = []
        self.backups: set[Backup] = set()  # every complete backup that was ever listed
        self.backup_starts: dict[str, float] = {}  # by ID, for the backups that the test has requested
        self.last_backup_start = 0.0  # every volume has a backup that began at this time or later
        self.removed_nodes: set[str] = set()
        self.full_disks: set[Machine] = set()  # in the current round
        self.fault_threads: list[threading.Thread] = []  # of the current round
        self.is_open = True  # visitors come
        self.last_visitor_failure = -math.inf
        self.counts: collections.Counter[str] = collections.Counter()
        self.failures: list[BaseException] = []
        self.has_ended = threading.Event()
        self.start = time.monotonic()

    def now(self) -> float:
        """Returns the time on the machines' wall clock."""
        assert self.site.clock
        return time.time() + self.site.clock.step_s

    def log(self, text: str, details: str | None = None) -> None:
        """Prints a line. A line with details goes only to the transcript."""
        line = f"{time.monotonic() - self.start:6.1f} {threading.current_thread().name}: {text}\n"
        if details is None:
            print(line, end="", flush=True)
        with open(self.logs / "transcript.log", "a") as transcript:
            transcript.write(f"{time.strftime('%T', time.gmtime(self.now()))} {line}")
            transcript.writelines(f"    | {row}\n" for row in (details or "").splitlines())

    # ---- threads

    def spawn(self, name: str, work: Callable[[], object]) -> threading.Thread:
        """Starts a thread whose failure ends the run."""
        def run() -> None:
            try:
                work()
            except Exception as failure:
                if not self.has_ended.is_set():
                    failure.add_note(f"in {name}")
                    self.failures.append(failure)
                    self.has_ended.set()

        thread = threading.Thread(target=run, name=name, daemon=True)
        thread.start()
        return thread

    def sleep(self, seconds: float) -> None:
        if self.has_ended.wait(seconds):
            raise Failure("the run has ended")

    def join(self, threads: Sequence[threading.Thread]) -> None:
        for thread in threads:
            while thread.is_alive() and not self.has_ended.is_set():
                thread.join(1)
        self.sleep(0)

    # ---- disturbances

    @contextlib.contextmanager
    def disturbed(self, disturbance: Disturbance) -> Iterator[Disturbance]:
        self.log(disturbance.text)
        self.disturbances.append(disturbance)
        yield disturbance
        disturbance.end = time.monotonic()

    def faults_since(self, start: float) -> list[Disturbance]:
        return [one for one in self.disturbances if one.is_fault and one.end >= start]

    def eventually(self, promise: int, complaint: Callable[[], object], limit_s: float = RECOVERY_S) -> None:
        """Waits until complaint() returns nothing. The limit starts again after each fault."""
        start = reported = time.monotonic()
        while True:
            try:
                evidence = complaint()
            except (*NETWORK_ERRORS, Failure) as error:
                evidence = repr(error)
            if not evidence:
                return
            calm_since = max([start, *(fault.end for fault in self.faults_since(start))])
            require(promise, time.monotonic() < calm_since + limit_s, f"after {limit_s} s: {evidence}")
            if time.monotonic() > reported + 30:
                reported = time.monotonic()
                self.log(f"still waits: {str(evidence)[:500]}")
            self.sleep(1)

    # ---- the cluster

    def api(self, target: str) -> Any:
        """Returns the response of any node, and waits for one if faults prevent it."""
        responses: list[Any] = []

        def request() -> object:
            errors = []
            for slot in sorted(range(len(self.members)), key=lambda slot: self.slot_locks[slot].locked()):
                try:
                    responses.append(self.members[slot].api(target))
                    return None
                except (*NETWORK_ERRORS, Failure) as error:
                    errors.append(error)
            return f"no node responds to {target}: {errors}"

        self.eventually(5, request)
        return responses[0]

    def services(self, environment: Environment) -> dict[str, Any]:
        """Returns the environment's services with their instances, by their names in the file."""
        return {one["short_name"]: one for one in self.api("/v1/fleet/services?instances")["services"] if one.get("project") == environment.project}

    def project(self, environment: Environment) -> dict[str, Any]:
        """Returns the environment with its newest deployments, or nothing if the cluster has no record of it."""
        projects = self.api("/v1/fleet/projects")["projects"] if self.has_edition else []
        return next((dict(one) for one in projects if one["name"] == environment.project and one["latest"]), {})

    def flotilla(self, *args: object, directory: str = ".", given: str = "", kill: tuple[float, signal.Signals] | None = None) -> Result:
        """Runs a command once on the operator's computer. `kill` is a delay, and the signal that the command then gets."""
        line, start = shlex.join(map(str, args)), time.monotonic()
        command = self.site.operator.command("env", "--default-signal", f"--chdir={directory}", "flotilla", *args)
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, errors="replace",
                                   start_new_session=True)

        def send(how: signal.Signals) -> None:
            with contextlib.suppress(ProcessLookupError):  # the command has just ended
                os.killpg(process.pid, how)

        timers = [threading.Timer(delay_s, send, [how]) for delay_s, how in [*([kill] if kill else []), (COMMAND_LIMIT_S, signal.SIGKILL)]]
        for timer in timers:
            timer.start()
        output, errors = process.communicate(given)
        for timer in timers:
            timer.cancel()
        result = Result(process.returncode, output, errors)
        self.log(f"flotilla {line} (exit code {result.code}, {time.monotonic() - start:.0f} s)", ("" if {"--json", "get"} & set(args) else output[-6000:]) + errors)
        require(5, time.monotonic() < start + COMMAND_LIMIT_S, f"flotilla {line} has not ended within {COMMAND_LIMIT_S} s: {result}")
        return result

    def succeed(self, *args: object, directory: str = ".", given: str = "", promise: int = 5) -> Result:
        """Runs a command that must succeed at once."""
        result = self.flotilla(*args, directory=directory, given=given)
        require(promise, result.code == 0, f"flotilla {shlex.join(map(str, args))}: {result}")
        return result
