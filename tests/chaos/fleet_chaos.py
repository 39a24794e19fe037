#!/usr/bin/env python3
"""Services are deployed, rolled back, restarted and scaled under load, while servers, shims, processes and whole machines die and nodes are cut off.

usage: fleet_chaos.py FLOTILLA [--minutes M] [--rate R] [--seed N]

`shop` has the load, and gets good and broken releases; `steady` is left alone; `single` is exclusive. README.md says what must hold.
"""

import argparse
import asyncio
import collections
import concurrent.futures
import http.client
import itertools
import json
import math
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import pidfds  # noqa: E402
import queue_chaos  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE, Fleet, has_ended, signal_shims  # noqa: E402
from rig import check, wait_until  # noqa: E402

APP = pathlib.Path(__file__).parent / "clients" / "fleet_app.py"
LIMIT_S, POLL_S = 120.0, 0.1
LOST_S = 8  # of silence, until a node's instances start elsewhere
QUIET_S, FAULT_S, LONG_FAULT_S = (0.1, 0.6), (0.2, 1.5), (1.5, LOST_S + 4.0)
RATE_EACH, PAGE = 10, 5000  # requests a second of one client; lines
REQUEST = b"GET / HTTP/1.1\r\nHost: shop\r\n\r\n"
GOOD = {"steps": ["25% for 1s"], "hold_max": "2s", "healthy": "100ms", "batch": "50%", "watch": "1s"}
BROKEN = {"fails": "rolled_back", "crashes": "rolled_back", "complains": "rolled_back", "deaf": "failed", "untested": "failed"}  # and how each ends


def request(node, method, path, body=None):
    """None: the node is away, or has no majority."""
    try:
        key = {"X-Flotilla-Key": (node.directory / "fleet.key").read_text().strip()}
        answer = rig.ask(node.http, method, f"/v1/fleet/{path}", body and json.dumps(body), key)
        return answer if answer.status < 500 else None
    except (OSError, http.client.HTTPException):
        return None


class Load:
    """Clients of each gateway, which keep their connections and try nothing twice."""

    def __init__(self, nodes, rate):
        self.ends, self.begun = threading.Event(), time.monotonic()
        self.back = dict.fromkeys(nodes, 0.0)  # when the gateway came back; infinite while it is away
        self.counts, self.wrong, self.slowest = collections.Counter(), [], 0.0
        self.thread = threading.Thread(target=asyncio.run, args=(self.run(nodes * math.ceil(rate / RATE_EACH / len(nodes)), rate),), daemon=True)
        self.thread.start()

    async def run(self, nodes, rate):
        await asyncio.gather(*(self.send(node, len(nodes) / rate) for node in nodes))

    async def send(self, node, pause_s):
        writer, due = None, time.monotonic() + random.random() * pause_s
        while not self.ends.is_set():
            due = max(due + pause_s, time.monotonic() - 1)
            await asyncio.sleep(due - time.monotonic())
            begun = time.monotonic()
            try:
                if writer is None:
                    reader, writer = await asyncio.open_connection("127.0.0.1", node.gateway)
                writer.write(REQUEST)
                head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
                body = (await reader.readexactly(int(re.search(r"\ncontent-length: (\d+)", head)[1]))).decode()
            except (OSError, EOFError) as failure:
                head, body = "connection: close", repr(failure)
            if "connection: close" in head:
                writer = writer and writer.close()
            if self.back[node] > begun:
                self.counts["at a gateway that was away"] += 1
                continue
            self.slowest = max(self.slowest, time.monotonic() - begun)
            if head.startswith("http/1.1 200") or (head.startswith("http/1.1 500") and body.endswith(" fails")):
                self.counts["failed by a broken canary" if body.endswith(" fails") else "answered"] += 1
            else:
                self.wrong.append(f"{time.strftime('%T')} at node {node.number}, after {time.monotonic() - begun:.2f} s: {head[:12]} {body}")

    def judge(self):
        check(self.ends.is_set() or self.thread.is_alive(), "the clients have ended")
        check(not self.wrong, f"{len(self.wrong)} requests have failed:\n" + "\n".join(self.wrong[:10]))

    def end(self):
        self.ends.set()
        self.thread.join(LIMIT_S)
        check(not self.thread.is_alive(), "a request is not answered")
        self.judge()
        rate = self.counts.total() / (time.monotonic() - self.begun)
        return f"{rate:.0f} requests a second, {listed(self.counts)}; the slowest took {self.slowest:.1f} s"


class Operator:
    """Gives one order after the other, at any node, and waits for what becomes of it."""

    def __init__(self, fleet, ledger, rnd):
        self.fleet, self.ledger, self.rnd, self.versions = fleet, ledger, rnd, itertools.count(1)
        self.flaws = itertools.cycle(rnd.sample(list(BROKEN), len(BROKEN)))
        self.ends, self.counts = threading.Event(), collections.Counter()

    def wait(self, name, what, condition):
        def poll():
            nonlocal seen
            check(not self.ends.is_set(), "it is over")
            seen = request(random.choice(self.fleet.nodes), "GET", f"services/{name}") or seen
            return seen and seen.status == 200 and condition(seen.json())
        seen = None
        try:
            return wait_until(f"{name}: {what}", poll, LIMIT_S, POLL_S)
        except rig.Failure as failure:
            raise rig.Failure(f"{failure}\n{seen and seen.text()}") from None

    def wait_calm(self, name):
        return self.wait(name, "it has as many instances as it shall",
                         lambda it: it["ready"] == it["alive"] == it["count"] and not it["outdated"] and it["release"]["ended"] and it)

    def wait_release(self, name, number, phase):
        def reached(service):
            return next((it for it in service["releases"] if it["number"] == number and (it["ended"] or it["phase"] == phase)), None)
        release = self.wait(name, f"release {number} is {phase}", reached)
        check(release["phase"] == phase, f"{name}: not {phase}: {release}")

    def order(self, name, verb, body=None):
        """409: an earlier try has been taken."""
        answer = wait_until(f"{verb} is taken", lambda: request(random.choice(self.fleet.nodes), "POST", f"services/{name}/{verb}", body), LIMIT_S, POLL_S)
        check(answer.status in (200, 409), f"{verb} {name}: {answer.text()}")

    def deploy(self, name, flaw="", **file):
        """As people do, with files. Returns the release's number."""
        version = next(self.versions)
        directory = self.fleet.root / "sources" / str(version)
        directory.mkdir(parents=True)
        shutil.copy(APP, directory / "app.py")
        (directory / "version").write_text(f"{version} {flaw}")
        (directory / "flotilla.yaml").write_text(json.dumps({"name": name, "run": f"exec {sys.executable} -ES app.py", "dir": ".",
                                                             "env": {"LEDGER": str(self.ledger)}, **file}))
        before = wait_until("a node answers", lambda: request(random.choice(self.fleet.nodes), "GET", f"services/{name}"), LIMIT_S, POLL_S)
        number = before.json()["release"]["number"] + 1 if before.status == 200 else 1

        def is_taken():
            node = random.choice(self.fleet.nodes)
            subprocess.run([self.fleet.program, "deploy", directory, "--detach", "--addr", f"127.0.0.1:{node.http}", "--timeout", "10"],
                           capture_output=True, timeout=LIMIT_S)
            answer = request(node, "GET", f"services/{name}/releases/{number}")
            return answer and answer.status == 200
        wait_until(f"version {version} is taken", is_taken, LIMIT_S, POLL_S)
        return number

    def deploy_shop(self, flaw="", **rollout):
        return self.deploy("shop", flaw, scale={"min": 4, "max": 8}, test={"gate": "! grep untested version"}, rollout={**GOOD, **rollout})

    def deploy_single(self):
        return self.deploy("single", exclusive=True, lease="2s", stop={"grace": "500ms"}, rollout=AT_ONCE)

    def begin(self):
        self.deploy_shop()
        self.deploy("steady", scale=3, stop={"delay": "0s"}, rollout=AT_ONCE)  # wait_steady lists it as a Consul client
        self.deploy_single()
        for name in ("shop", "steady", "single"):
            self.wait_release(name, 1, "stable")

    def good_release(self):
        self.wait_release("shop", self.deploy_shop(), "stable")

    def broken_release(self):
        """Its step lasts until it is found out."""
        flaw = next(self.flaws)
        number = self.deploy_shop(flaw, steps=["25% for 1h"], hold_max="2h", deadline="3s" if flaw == "deaf" else "10m")
        self.wait_release("shop", number, BROKEN[flaw])

    def rollback(self):
        stable = self.wait("shop", "it answers", lambda it: it["stable"])
        self.wait_release("shop", self.deploy_shop(steps=[], watch="1h"), "watching")
        self.order("shop", "rollback", {"release": stable})
        newest = self.wait("shop", "it goes back", lambda it: it["release"]["again"] and it["release"]["number"])
        self.wait_release("shop", newest, "stable")

    def restart(self):
        self.order("shop", "restart")
        self.wait_calm("shop")

    def scaling(self):
        self.order("shop", "scale", {"count": self.rnd.randint(2, 8)})
        self.wait_calm("shop")

    def exclusive_release(self):
        self.wait_release("single", self.deploy_single(), "stable")

    def run(self, end):
        """First each once."""
        deeds = (self.good_release, self.broken_release, self.rollback, self.restart, self.scaling, self.exclusive_release)
        more = iter(lambda: time.monotonic() < end and self.rnd.choice(deeds + deeds[:2]), False)
        for deed in itertools.chain(self.rnd.sample(deeds, len(deeds)), more):
            say(deed.__name__)
            deed()
            self.counts[deed.__name__.replace("_", " ") + "s"] += 1


class Nemesis(queue_chaos.Nemesis):
    """One fault at a time. Each returns what undoes it."""

    def __init__(self, fleet, operator, load, cuts, rnd):
        super().__init__(fleet.nodes, None, cuts, rnd)
        self.fleet, self.operator, self.load = fleet, operator, load
        self.cut_short = set()  # lives whose shims were killed, perhaps with lines in their pipes

    def upgrade(self, node):
        old, node.process = node.process, None
        node.start(take_over="true")
        return lambda: check(old.wait(LIMIT_S) == 0, f"the old process of node {node.number} has ended with {old.returncode}")

    def note_cut_short(self, lives):
        self.cut_short.update(path.stem for path in self.operator.ledger.glob(f"{lives}.*.lines"))

    def power_loss(self, node):
        node.lose_power()
        self.note_cut_short(f"n{node.number}.*")
        return node.start

    def instance_on(self, node, is_fit):
        services = self.rnd.sample(("shop", "single", "steady"), 3)
        seen = [self.operator.wait(name, "it answers", lambda it: it) for name in services]
        return next((it for service in seen for it in service["instances"] if it["node_id"] == node.number and it["pid"] and is_fit(service, it)), None)

    def shim_kill(self, node):
        if instance := self.instance_on(node, lambda service, it: it["role"] == "server"):
            signal_shims(node.directory, signal.SIGKILL, instance["id"] + ".")
            self.note_cut_short(f"*.{instance['id']}")

    def process_kill(self, node):
        """Not a candidate's, which is rolled back for that. Its directory shows that the number is still its."""
        if instance := self.instance_on(node, lambda service, it: it["release"] == service["stable"]):
            try:
                with open(pidfds.open_process(instance["pid"])) as handle:
                    if os.readlink(f"/proc/{instance['pid']}/cwd").startswith(f"{node.directory}/"):
                        pidfds.send_signal(handle.fileno(), signal.SIGKILL)
            except (FileNotFoundError, ProcessLookupError):
                pass

    def wait_steady(self):
        """The processes of `steady`, when all are there and in each registry. Each node has one, so none is about to be moved."""
        def pids(service):
            alive = {it["id"]: it["pid"] for it in service["instances"] if it["alive"]}
            nodes = {it["node_id"] for it in service["instances"] if it["alive"]}
            return service["ready"] == len(alive) == len(nodes) == 3 and not any(map(has_ended, alive.values())) \
                and all(node.registered("steady").keys() == alive.keys() for node in self.nodes) and alive
        return self.operator.wait("steady", "it is whole", pids)

    def strike(self, fault, length_s):
        node = self.rnd.random() < 0.5 and self.fleet.leader() or self.rnd.choice(self.nodes)
        before, begun = self.wait_steady(), time.monotonic()
        say(f"{fault.__name__} at node {node.number}")
        if fault in (self.kill, self.stop, self.power_loss):
            self.load.back[node] = float("inf")
        if undo := fault(node):
            time.sleep(length_s)  # this is the fault's length, and waits for nothing
            undo()
        self.fleet.wait_caught_up(node)
        took_s = time.monotonic() - begun
        if self.load.back[node] > begun:
            wait_until("its gateway is back", lambda: node.through("shop").status == 200, LIMIT_S, POLL_S)
            self.load.back[node] = time.monotonic()
        after = self.wait_steady()
        if fault in (self.kill, self.upgrade, self.stop, self.cut) and took_s < LOST_S - 1:
            check(after == before, f"{fault.__name__} of node {node.number}: the processes {before} became {after}")
        self.counts[fault.__name__.replace("_", " ")] += 1

    def plan(self, end):
        """Faults with their lengths: first each once, and short."""
        faults = (self.power_loss, self.shim_kill, self.process_kill, self.kill, self.upgrade, self.stop, self.cut)
        for fault in self.rnd.sample(faults, len(faults)):
            yield fault, self.rnd.uniform(*FAULT_S)
        while time.monotonic() < end:
            yield self.rnd.choice(faults), self.rnd.uniform(*self.rnd.choices((FAULT_S, LONG_FAULT_S), (3, 2))[0])


def say(text):
    print(f"{time.strftime('%T')} {text}", flush=True)


def listed(counts):
    return ", ".join(f"{name}: {count}" for name, count in sorted(counts.items()))


def stored_lines(node, start_ns):
    """How often the store has each number, by life; None while an answer misses a node."""
    found = collections.defaultdict(collections.Counter)
    while True:
        params = {"query": '{service_name=~"shop|steady|single", stream="stdout", test=""}', "start": start_ns, "end": time.time_ns(), "limit": PAGE,
                  "direction": "forward"}
        answer = rig.ask(node.http, "GET", f"/loki/api/v1/query_range?{urllib.parse.urlencode(params)}")
        if answer.status != 200 or "X-Flotilla-Partial" in answer.headers:
            return None
        page = [(int(at), *text.split()) for stream in answer.json()["data"]["result"] for at, text, *_ in stream["values"]]
        start_ns = max(page)[0] if len(page) == PAGE else None  # the next page has all of that time
        for at, run_id, number in page:
            if at != start_ns:
                found[run_id][int(number)] += 1
        if start_ns is None:
            return found


def judge_lines(node, start_ns, ledger, cut_short):
    found = wait_until("all nodes answer", lambda: stored_lines(node, start_ns), LIMIT_S, POLL_S)
    for path in ledger.glob("*.lines"):
        numbers = found[path.stem]
        last = max(max(numbers, default=0), 0 if path.stem in cut_short else path.stat().st_size)
        wanted = collections.Counter(range(1, last + 1))
        check(numbers == wanted, f"lines of {path.stem}, of {last}: missing {list(wanted - numbers)[:20]}, twice {list(numbers - wanted)[:20]}")
    return f"{sum(map(len, found.values()))} lines of {len(found)} processes, each once"


def left_behind(fleet, ledger):
    left = [entry for node in fleet.nodes for entry in node.directory.glob("shims/*-*")]
    for link in pathlib.Path("/proc").glob("[0-9]*/cwd"):
        try:
            left += [link] if os.readlink(link).startswith(f"{fleet.root}/") else []
        except OSError:  # it has ended, or is another user's
            pass
    groups = {line.split(":/")[1] for path in ledger.glob("*.cgroup") for line in path.read_text().splitlines() if "/flotilla-" in line}
    mounts = [pathlib.Path("/sys/fs/cgroup"), *pathlib.Path("/sys/fs/cgroup").glob("*/")]
    return left + [mount / group for mount in mounts for group in groups if (mount / group).is_dir()]


def play(fleet, operator, cuts, args):
    load = Load(fleet.nodes, args.rate)
    nemesis = Nemesis(fleet, operator, load, cuts, random.Random(args.seed))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        end = time.monotonic() + args.minutes * 60
        orders = pool.submit(operator.run, end)
        try:
            for fault, length_s in nemesis.plan(end):
                time.sleep(nemesis.rnd.uniform(*QUIET_S))
                nemesis.strike(fault, length_s)
                fleet.none_has_ended()
                load.judge()
                if orders.done():
                    orders.result()
            orders.result()
            for name in ("shop", "single"):
                releases = operator.wait_calm(name)["releases"]
                check(all(release["ended"] for release in releases), f"{name}: {releases}")
        finally:
            operator.ends.set()
    print(f"fleet: {load.end()}\nfleet: {listed(operator.counts)}; {listed(nemesis.counts)}", flush=True)
    return nemesis.cut_short


def run(args, cuts):
    start_ns = time.time_ns()
    bystander = subprocess.Popen(["sleep", "infinity"], preexec_fn=rig.die_with_parent)
    with Fleet(args.program, flags=lambda number: {"dev_cuts": cuts}) as fleet:
        ledger = fleet.root / "ledger"
        ledger.mkdir()
        for node in fleet.nodes:
            rig.ask(node.http, "GET", "/v1/fleet/key")
        setting = json.dumps({"value": LOST_S * 1000})
        wait_until("the setting is taken", lambda: rig.ask(fleet.any().http, "PUT", "/v1/flotilla/settings/fleet.lost_ms", setting).status == 200)
        operator = Operator(fleet, ledger, random.Random(args.seed + 1))
        operator.begin()
        cut_short = play(fleet, operator, cuts, args)
        check(not (clashes := list(ledger.glob("*.clash"))), f"two of an exclusive service have run at once: {clashes}")
        fleet.remove("shop", "steady", "single")
        try:
            wait_until("nothing is left", lambda: not left_behind(fleet, ledger), LIMIT_S, POLL_S)
        except rig.Failure as failure:
            raise rig.Failure(f"{failure}: {left_behind(fleet, ledger)}") from None
        print(f"fleet: {judge_lines(fleet.any(), start_ns, ledger, cut_short)}", flush=True)
    check(bystander.poll() is None, f"a bystander has ended with {bystander.returncode}")
    bystander.kill()
    bystander.wait()


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("program")
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--rate", type=float, default=1000, help="requests a second")
    parser.add_argument("--seed", type=int, default=int(os.environ.get("FLOTILLA_TEST_SEED", 0)) or random.SystemRandom().randrange(1, 10**9))
    args = parser.parse_args()
    print(f"fleet: seed {args.seed}, {args.minutes:g} minutes", flush=True)
    with tempfile.NamedTemporaryFile(prefix="flotilla-cuts-", buffering=0) as cuts:
        cuts.write(bytes(queue_chaos.SIDES))
        run(args, cuts.name)


if __name__ == "__main__":
    main()
