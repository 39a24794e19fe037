#!/usr/bin/env python3
"""PostgreSQL, Redis, Python and Node.js run as containers on three machines under load, while servers, shims, runc and machines are killed.

usage: container_chaos.py FLOTILLA

Each fault is injected ROUNDS times (an environment variable, 1 by default). README.md lists the invariants.
"""

import collections
import contextlib
import ctypes
import http.client
import itertools
import json
import os
import pathlib
import random
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import images  # noqa: E402
import machines  # noqa: E402
import rig  # noqa: E402
from machines import PROGRAM, Machine, Machines  # noqa: E402
from rig import check, wait_until  # noqa: E402

LEDGER = pathlib.Path(__file__).parent / "clients" / "ledger"
CLONE_NEWNET, GATEWAY, LIMIT_S, PAUSE_S = 0x40000000, 8080, 180, 0.03
COUNTS = {"postgres": 1, "redis": 1, "api": 3, "front": 3}
POSTGRES = ("test -f $PGDATA/PG_VERSION || { initdb -A trust --no-sync && echo 'host all all all trust' >>$PGDATA/pg_hba.conf && "
            "echo 'CREATE TABLE ledger (number int)' | postgres --single postgres; }; exec postgres -h '*'")


class LongMachine(Machine):
    HOLDER = ("unshare", "-n", "sleep", "infinity")


def write_service_file(root: pathlib.Path) -> pathlib.Path:
    def image(name: str, *layers: images.Layer, **config: object) -> str:
        return images.write(root / "images", [images.busybox(), *layers], tag=name, **config).reference

    data = images.Layer().directory("/data", 0o700, uid=1000, gid=1000)
    code = images.Layer().file("/api.py", (LEDGER / "api.py").read_text()).file("/front.js", (LEDGER / "front.js").read_text())
    services = {
        "postgres": {"image": image("postgres", images.postgres(), data, User="app", StopSignal="SIGINT"), "run": POSTGRES, "port": 5432,
                     "env": {"PGDATA": "/data"}, "volumes": ["postgres:/data"], "health": {"ready": {"run": "pg_isready -h 127.0.0.1"}}},
        "redis": {"image": image("redis", images.program("redis-server"), data, User="app", WorkingDir="/data"), "port": 6379,
                  "run": "redis-server --appendonly yes --appendfsync always --protected-mode no", "volumes": ["redis:/data"]},
        "api": {"image": image("api", images.python("psycopg2", "redis", "async_timeout", "packaging"), code, Cmd=["python3", "/api.py"]), "port": 8000,
                "scale": 3, "after": ["postgres", "redis"]},
        "front": {"image": image("front", images.node(), code, Cmd=["node", "/front.js"]), "port": 8000, "scale": 3, "route": "/*",
                  "after": ["api"]},
    }
    for service in services.values():
        service["rollout"] = {"healthy": "0s", "watch": "off"}
    (root / "flotilla.yaml").write_text(json.dumps({"services": services}))
    return root / "flotilla.yaml"


def processes() -> Iterator[tuple[int, int, str, str]]:
    """Yields the PID, parent, command line and network namespace of every live process."""
    for entry in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            parent = int((entry / "stat").read_text().rpartition(") ")[2].split()[1])
            yield int(entry.name), parent, (entry / "cmdline").read_text(errors="replace").replace("\0", " "), os.readlink(entry / "ns/net")


def processes_of(machine: Machine) -> dict[int, str]:
    """Returns the command lines of the processes in the machine's network namespace, and of their descendants."""
    rows, network = list(processes()), os.readlink(f"/proc/{machine.holder.pid}/ns/net")
    found = {pid: command for pid, _, command, its in rows if its == network and pid != machine.holder.pid}
    while more := {pid: command for pid, parent, command, _ in rows if parent in found and pid not in found}:
        found |= more
    return found


def is_runc_in(pid: int, networks: set[str]) -> bool:
    """Returns whether the process is a runc, and it or one of its ancestors is in one of the network namespaces."""
    with contextlib.suppress(OSError):  # a process has ended, or there is no further ancestor
        if pathlib.Path(f"/proc/{pid}/cmdline").read_bytes().partition(b"\0")[0].endswith(b"runc"):
            while os.readlink(f"/proc/{pid}/ns/net") not in networks:
                pid = int(pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()[1])
            return True
    return False


def send(pid: int, number: int) -> bool:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)
        return True
    return False


class Load:
    """One client on each machine adds unique numbers through that machine's gateway, and repeats no request."""

    def __init__(self, everyone: list[Machine]):
        self.ends, self.numbers = threading.Event(), itertools.count()
        self.acknowledged: list[int] = []
        self.successes: collections.Counter = collections.Counter()
        self.failures: list[tuple[Machine, str]] = []
        self.threads = [threading.Thread(target=self.run, args=[machine], daemon=True) for machine in everyone]
        for thread in self.threads:
            thread.start()

    def run(self, machine: Machine) -> None:
        with open(f"/proc/{machine.holder.pid}/ns/net") as network:
            check(ctypes.CDLL(None).setns(network.fileno(), CLONE_NEWNET) == 0, "the client cannot enter its machine")
        while not self.ends.wait(PAUSE_S):
            number = next(self.numbers)
            try:
                answer = rig.ask(GATEWAY, "GET", f"/add/{number}")
            except (OSError, http.client.HTTPException) as error:
                answer = rig.Answer(0, {}, repr(error).encode())
            if answer.status == 200:
                self.acknowledged.append(number)
                self.successes[machine] += 1
            else:
                self.failures.append((machine, f"{answer.status} {answer.text()}"))

    def wait_healthy(self, everyone: list[Machine]) -> None:
        """Waits until 20 requests in a row have succeeded at each of these machines."""
        def has_streak() -> bool:
            nonlocal failed, before
            if failed != (count := sum(machine in everyone for machine, _ in self.failures)):
                failed, before = count, self.successes.copy()
            return all(self.successes[machine] >= before[machine] + 20 for machine in everyone)

        failed, before = -1, self.successes.copy()
        try:
            wait_until("requests succeed", has_streak, LIMIT_S, 0.1)
        except rig.Failure as failure:
            raise rig.Failure(f"{failure}: {[(machine.number, why) for machine, why in self.failures[-5:]]}") from None

    def end(self) -> None:
        self.ends.set()
        for thread in self.threads:
            thread.join(LIMIT_S)


class Run:
    def __init__(self, cluster: Machines, load: Load):
        self.cluster, self.load, self.rnd = cluster, load, random.Random(os.environ.get("FLOTILLA_TEST_SEED"))
        self.pid_namespaces: set[str] = set()
        self.cgroups: set[pathlib.Path] = set()

    def service(self, name: str) -> dict:
        answer = next(machine for machine in self.cluster.all if machine.server).request("GET", f"/v1/fleet/services/{name}")
        return answer.json() if answer.status == 200 else {"ready": 0, "instances": []}

    def machine_of(self, name: str) -> Machine:
        return self.cluster.all[self.rnd.choice([one["node_id"] for one in self.service(name)["instances"] if one["alive"]]) - 1]

    def note_resources(self) -> None:
        """Remembers the PID namespaces and cgroups of the running containers, for the check at the end."""
        own = pathlib.Path("/proc/self/cgroup").read_text().splitlines()
        for pid in (pid for machine in self.cluster.all for pid in processes_of(machine)):
            with contextlib.suppress(OSError):
                self.pid_namespaces.add(os.readlink(f"/proc/{pid}/ns/pid"))
                for line in set(pathlib.Path(f"/proc/{pid}/cgroup").read_text().splitlines()) - set(own):
                    if "flotilla-" in line:
                        _, controllers, path = line.split(":", 2)
                        self.cgroups.add(pathlib.Path("/sys/fs/cgroup", controllers.removeprefix("name="), path.lstrip("/")))
        self.pid_namespaces.discard(os.readlink("/proc/self/ns/pid"))

    def settle(self) -> None:
        for name, count in COUNTS.items():
            wait_until(f"{name} is ready", lambda: self.service(name)["ready"] == count, LIMIT_S, 0.2)
        self.load.wait_healthy(self.cluster.all)
        self.note_resources()

    def start(self, machine: Machine) -> None:
        machine.start("--id", machine.number, "--peers", self.cluster.peers)
        wait_until("the node is back", lambda: self.cluster.says(machine, 3, 3), LIMIT_S, 0.2)

    def kill_server(self, name: str) -> None:
        machine = self.machine_of(name)
        self.load.failures.clear()
        machine.stop(signal.SIGKILL)
        self.load.wait_healthy([other for other in self.cluster.all if other is not machine])
        self.start(machine)
        self.load.wait_healthy(self.cluster.all)
        failed = [why for where, why in self.load.failures if where is not machine]
        check(not failed, f"requests failed at the other gateways: {failed[:5]}")

    def kill_shim(self, name: str) -> None:
        def pids() -> set[int]:
            return {one["pid"] for one in self.service(name)["instances"] if one["alive"] and one["pid"]}

        before = pids()
        shims = [pid for pid, command in processes_of(self.machine_of(name)).items() if command.startswith(f"flotilla-shim {name}")]
        check(shims and send(min(shims), signal.SIGKILL), f"{name} has no shim")
        wait_until("the instance has started again", lambda: pids() - before, LIMIT_S, 0.2)

    def kill_runc(self, name: str) -> None:
        """runc runs only while a container starts, so the service is restarted until a runc is caught."""
        networks = {os.readlink(f"/proc/{machine.holder.pid}/ns/net") for machine in self.cluster.all}
        older = set(os.listdir("/proc"))  # reading all processes of a busy computer takes longer than runc runs

        def kill_one() -> bool:
            return any(is_runc_in(int(pid), networks) and send(int(pid), signal.SIGKILL) for pid in set(os.listdir("/proc")) - older)

        def catch() -> bool:
            restart = self.cluster.all[0].spawn(PROGRAM, "restart", name)
            is_caught = False
            while restart.poll() is None and not is_caught:
                is_caught = kill_one()
            restart.wait(LIMIT_S)
            return is_caught

        wait_until("a runc is killed", catch, LIMIT_S)

    def power_off(self, machine: Machine) -> None:
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for pid in processes_of(machine):
                send(pid, number)
        machine.stop(signal.SIGKILL)
        machine.on("nft", "flush", "ruleset")

    def kill_machine(self, name: str) -> None:
        machine = self.machine_of(name)
        self.power_off(machine)
        wait_until("the machine is considered lost", lambda: self.service(name)["ready"] == 0, LIMIT_S, 0.2)
        wait_until("the stateless services have moved", lambda: self.service("api")["ready"] == COUNTS["api"], LIMIT_S, 0.2)
        elsewhere = [one for one in self.service(name)["instances"] if one["alive"] and one["node_id"] != machine.number]
        check(not elsewhere, f"{name} has left its volume: {elsewhere}")
        self.start(machine)

    def check_rows(self) -> None:
        answer = self.cluster.all[0].request("GET", "/all", port=GATEWAY)
        check(answer.status == 200, answer.text())
        for store, numbers in answer.json().items():
            lost = sorted(set(self.load.acknowledged) - set(numbers))
            check(not lost, f"{store} has lost {len(lost)} acknowledged rows, such as {lost[:5]}")

    def leftovers(self) -> list[str]:
        found = [str(path) for path in self.cgroups if path.exists()]
        found += [line for line in pathlib.Path("/proc/self/mounts").read_text().splitlines() if self.cluster.root in line]
        for pid, _, command, _ in processes():
            with contextlib.suppress(OSError):
                if os.readlink(f"/proc/{pid}/ns/pid") in self.pid_namespaces and self.cluster.root in pathlib.Path(f"/proc/{pid}/mounts").read_text():
                    found.append(command)
        for machine in self.cluster.all:
            found += [command for pid, command in processes_of(machine).items()
                      if pid != machine.server.pid and not command.startswith(("flotilla-spawner", "flotilla-spare", "flotilla-monitor"))]
            found += [line for line in machine.on("nft", "list", "tables").splitlines() if "flotilla-forwarding" not in line]
            found += [line for line in machine.on("ip", "-br", "link").splitlines() if not line.startswith(("lo ", "eth0"))]
        return found

    def remove_all(self) -> None:
        check(self.cgroups and self.pid_namespaces, "the test saw no container")
        for name in reversed(COUNTS):
            self.cluster.all[0].on(PROGRAM, "remove", name, "--yes")
        for name in ("postgres", "redis"):
            self.cluster.all[0].on(PROGRAM, "volume", "rm", name, "--yes")
        try:
            wait_until("nothing is left", lambda: not self.leftovers(), 120, 0.5)
        except rig.Failure:
            raise rig.Failure(f"left behind: {self.leftovers()}") from None


FAULTS: list[tuple[Callable[[Run, str], None], str]] = [
    (Run.kill_server, "postgres"), (Run.kill_shim, "postgres"), (Run.kill_shim, "redis"), (Run.kill_shim, "front"),
    (Run.kill_runc, "api"), (Run.kill_runc, "postgres"), (Run.kill_machine, "postgres"),
]


@contextlib.contextmanager
def deployed_under_load() -> Iterator[Run]:
    with Machines(3, kind=LongMachine) as cluster:
        try:
            cluster.found()
            deploy = cluster.all[0].spawn(PROGRAM, "deploy", write_service_file(pathlib.Path(cluster.root)))
            check(deploy.wait(2 * LIMIT_S) == 0, [cluster.all[0].on(PROGRAM, "why", name, expected=None) for name in COUNTS])
            run = Run(cluster, Load(cluster.all))
            run.settle()
            yield run
        finally:
            for machine in cluster.all:
                for pid, command in processes_of(machine).items():
                    if command.startswith("flotilla-"):
                        send(pid, signal.SIGTERM)


def no_row_is_lost_and_nothing_is_left_behind() -> None:
    with deployed_under_load() as run:
        for fault, name in FAULTS * int(os.environ.get("ROUNDS", "1")):
            begun = time.monotonic()
            fault(run, name)
            run.settle()
            print(f"# {fault.__name__} {name}: {time.monotonic() - begun:.1f} s, {len(run.load.acknowledged)} rows so far", flush=True)
        run.load.end()
        run.check_rows()
        run.remove_all()


if __name__ == "__main__":
    sys.exit(machines.run_cases([no_row_is_lost_and_nothing_is_left_behind]))
