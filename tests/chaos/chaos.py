#!/usr/bin/env python3
"""Real nodes in namespaces of their own, harmed in every way that can be played; their history must be linearizable.

chaos.py FLOTILLA TESTS [--minutes M] [--nodes 3|5] [--seed N]

TESTS is where the tests were built: chaos/judge, chaos/fabric, lib/faultfs.so and lib/wall_clock.so are there. Clients read, write and compare-and-set a few keys through the
Consul API of every node, and note when each operation began, ended and what it was told. Meanwhile one fault after the
other is played, as the seed chooses; after each, a write must be acknowledged within a limit. At the end the judge reads
the history, and all nodes must have the same keys and values. Exit status 77: no namespaces or TUN devices here. See README.md beside it.
"""

import argparse
import base64
import collections
import contextlib
import ctypes
import datetime
import errno
import http.client
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import faultfs  # noqa: E402
import jute  # noqa: E402
import rig  # noqa: E402
import wall_clock  # noqa: E402

CANNOT = 77
CLIENTS_PER_NODE, READERS_PER_NODE, KEYS = 2, 2, 10
CLIENT_TIMEOUT_S = (3.0, 3.0)
READER_TIMEOUT_S = (0.1, 0.5)
THINK_S = 0.01
QUIET_S = (0.1, 0.8)
FAULT_S = (0.3, 2.5)
AIMED = 0.6  # how often a fault strikes who leads
PROGRESS_LIMIT_S = 30.0
PORTS, ZOOKEEPER_PORT = (8500, 8080, 8300), 2181
STEPS_S = (0, 0, 2 * wall_clock.HOUR, -2 * wall_clock.HOUR, 40 * wall_clock.DAY, -40 * wall_clock.DAY)
HOST_BYTES = range(2, 40)  # a node's address is 127.1.0.BYTE
CUT_PPM = 1000000
CLONE_NEWNET = 0x40000000


class Fabric:
    """The network (fabric.c). Nodes count from 1; 0 is where this test lives from then on."""

    def __init__(self, program, nodes, seed):
        self.nodes = nodes
        self.process = subprocess.Popen([program, str(nodes), str(seed)], stdin=subprocess.PIPE, text=True,
                                        stdout=subprocess.PIPE, preexec_fn=rig.die_with_parent)
        line = self.process.stdout.readline()
        if not line:
            sys.exit(self.process.wait())
        self.namespaces = line.split()[1:]
        with open(self.namespaces[0]) as own:
            rig.check(rig.LIBC.setns(own.fileno(), CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno()))

    def say(self, line):
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()
        return self.process.stdout.readline().strip()

    def link(self, a, b, delay_us=0, loss_ppm=0, kbit=0):
        rig.check(self.say(f"link {a} {b} {delay_us} {loss_ppm} {kbit}") == "ok", "the fabric has ended")

    def cut(self, a, b):
        self.link(a, b, loss_ppm=CUT_PPM)

    def move(self, node, host):
        """Replaces the node's address. Its old one is silent until another node gets it."""
        for change in (f"flush dev fabric to {node.host}/32", f"add {host}/24 dev fabric"):
            subprocess.run(["nsenter", f"--net={node.namespace}", "ip", "address", *change.split()], check=True)
        rig.check(self.say(f"place {node.number} {host.rpartition('.')[2]}") == "ok", "the fabric has ended")
        node.host = host

    def heal(self):
        rig.check(self.say("heal") == "ok", "the fabric has ended")

    def close(self):
        self.process.stdin.close()
        self.process.wait()


class Node(rig.Node):
    """A node in its namespace, on its bad disk, with its own wall clock."""

    def __init__(self, program, number, directory, peers, namespace, library):
        super().__init__(program, number, PORTS, directory, peers)
        self.host, self.namespace = address(number), namespace
        self.disk = faultfs.Disk(library, self.directory)
        self.clock = wall_clock.WallClock(library.with_name("wall_clock.so"), self.directory.with_suffix(".clock"))

    def start(self):
        """What it wrote before is durable, unless power was lost."""
        self.disk.forget()
        super().start(["nsenter", f"--net={self.namespace}", *self.disk.prefix(), *self.clock.prefix(self.disk.library)],
                      loop="epoll", zookeeper=f"{self.host}:{ZOOKEEPER_PORT}")


def address(number):
    return f"127.1.0.{number + 1}"


class History:
    """What the clients were told, a line an operation (judge.c). All methods are for any thread."""

    def __init__(self, path):
        self.file, self.lock = open(path, "w"), threading.Condition()
        self.count, self.values = collections.Counter(), 0
        self.last_ack, self.longest_gap = time.monotonic(), 0.0

    def new_value(self):
        with self.lock:
            self.values += 1
            return self.values

    def note(self, client, began, ended, operation, result):
        kind = operation.split()[0]
        with self.lock:
            self.file.write(f"{client} {began} {'?' if result == '?' else ended} {operation} {result}\n")
            self.count[f"{kind} {result}"] += 1
            if kind == "write" and result == "ok":
                now = time.monotonic()
                self.longest_gap, self.last_ack = max(self.longest_gap, now - self.last_ack), now
                self.lock.notify_all()

    def wait_write(self, limit_s):
        """Until a write is acknowledged after now; False when none is."""
        with self.lock:
            begin = time.monotonic()
            return self.lock.wait_for(lambda: self.last_ack > begin, limit_s)


class Client:
    """One thread, one operation at a time, one node. A reader only reads, and gives up soon: it goes on to ask a node
    that is cut off when the others hang on their first write, and its reads begin after what was acknowledged elsewhere."""

    def __init__(self, number, node, history, seed, reader):
        self.number, self.node, self.history, self.reader = number, node, history, reader
        self.timeout_s = READER_TIMEOUT_S if reader else CLIENT_TIMEOUT_S  # one of it for each connection
        self.rnd, self.connection, self.seen = random.Random(seed), None, {}
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def run(self):
        while not self.stopping.wait(self.rnd.uniform(0, THINK_S)):
            key, choice = self.rnd.randrange(KEYS), self.rnd.random()
            if self.reader or choice < 0.2:
                self.read(key)
            elif choice < 0.7 or key not in self.seen:
                self.write(key)
            else:
                self.compare_and_set(key)

    def ask(self, method, target, body=None):
        """(status, body), or None when nobody knows; False when the node has certainly not got it."""
        try:
            if self.connection is None:
                timeout_s = self.rnd.uniform(*self.timeout_s)
                connection = http.client.HTTPConnection(self.node.host, self.node.http, timeout=timeout_s)
                connection.connect()
                self.connection = connection
        except OSError:
            return False
        try:
            self.connection.request(method, target, body)
            response = self.connection.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException):
            self.connection.close()
            self.connection = None
            return None

    def note(self, began, operation, result):
        self.history.note(self.number, began, time.monotonic_ns(), operation, result)

    def read(self, key):
        began = time.monotonic_ns()
        answer = self.ask("GET", f"/v1/kv/chaos/{key}" + self.rnd.choice(("", "?consistent")))
        value, index = 0, 0
        if not answer or answer[0] not in (200, 404):
            return
        if answer[0] == 200:
            row = json.loads(answer[1])[0]
            value, index = int(base64.b64decode(row["Value"])), row["ModifyIndex"]
        self.note(began, f"read {key} {value}", "ok")
        self.seen[key] = (value, index)

    def write(self, key):
        value, began = self.history.new_value(), time.monotonic_ns()
        self.finish(began, f"write {key} {value}", self.ask("PUT", f"/v1/kv/chaos/{key}", str(value)))

    def compare_and_set(self, key):
        old, index = self.seen[key]
        value, began = self.history.new_value(), time.monotonic_ns()
        self.finish(began, f"cas {key} {old}:{value}", self.ask("PUT", f"/v1/kv/chaos/{key}?cas={index}", str(value)))

    def finish(self, began, operation, answer):
        if answer is False:
            return
        known = answer is not None and answer[0] == 200
        result = {b"true": "ok", b"false": "no"}.get(answer[1].strip(), "?") if known else "?"
        self.note(began, operation, result)


class Nemesis:
    """One fault after the other. A method that is named in FAULTS plays one and takes it back, but for the network,
    which is healed after each. Most are aimed at whoever leads then."""

    def __init__(self, cluster, fabric, history, rnd):
        self.cluster, self.nodes, self.fabric, self.history = cluster, cluster.nodes, fabric, history
        self.rnd, self.counts = rnd, collections.Counter()
        self.lost_writes, self.pause = 0, threading.Event()

    def hold(self, span=FAULT_S):
        self.pause.wait(self.rnd.uniform(*span))

    def mixed(self, aimed=AIMED):
        """All nodes; as often as `aimed` says the leader is the first, if there is one."""
        nodes = self.rnd.sample(self.nodes, len(self.nodes))
        leader = self.cluster.leader() if self.rnd.random() < aimed else None
        return nodes if leader is None else [leader] + [node for node in nodes if node is not leader]

    def some(self):
        """Any number of nodes, most often one."""
        count = 1 if self.rnd.random() < 0.6 else self.rnd.randint(1, len(self.nodes))
        return self.mixed()[:count]

    def cut_both(self, left, right):
        for a in left:
            for b in right:
                self.fabric.cut(a.number, b.number)
                self.fabric.cut(b.number, a.number)

    def slow_disks(self):
        """Every other time; until heal_disks. So a new leader is one for a while before it can commit anything."""
        if self.rnd.random() < 0.5:
            for node in self.nodes:
                node.disk.stall(self.rnd.randint(20, 100))

    def heal_disks(self):
        for node in self.nodes:
            node.disk.heal()

    def kill(self):
        victims = self.some()
        for node in victims:
            node.kill()
        self.hold()
        for node in victims:
            node.start()

    def power(self):
        """All lose power, and what was not synced with it; some disks hung before, and some followers were cut off. Those
        are a majority and back first: what was acknowledged without a majority of disks is gone then."""
        leader, *others = self.mixed(aimed=1)
        hanging, majority = self.hanging(leader, others), len(self.nodes) // 2 + 1
        sound = [node for node in others if node not in hanging]
        behind = sound[:majority - 1] if self.rnd.random() < 0.7 else []
        for node in hanging:
            node.disk.stall()
        self.cut_both(behind, [node for node in self.nodes if node not in behind])
        self.hold((0.1, 0.9))
        for node in self.nodes:
            node.process.kill()
        for node in self.nodes:
            node.kill()
            self.lost_writes += node.disk.lose_power(self.rnd)
            wall_clock.reboot(node.directory)
        self.heal_disks()
        self.fabric.heal()
        order = sorted(self.nodes, key=lambda node: (node not in hanging) + (node not in hanging + behind))
        for node in order[:majority]:
            node.start()
        self.history.wait_write(self.rnd.choice((0, 3, 10)))
        for node in order[majority:]:
            node.start()

    def hanging(self, leader, others):
        """Whose disks hang before the loss of power: the leader's, all others', all, or some."""
        choice = self.rnd.random()
        if choice < 0.35:
            return [leader]
        if choice < 0.8:
            return others
        return [leader] + others if choice < 0.9 else self.rnd.sample(self.nodes, self.rnd.randint(0, len(self.nodes)))

    def stop(self):
        victims = self.some()
        for node in victims:
            node.process.terminate()
        for node in victims:
            node.wait_end()
            node.start()

    def freeze(self):
        victims = self.some()
        for node in victims:
            node.process.send_signal(signal.SIGSTOP)
        self.hold()
        for node in victims:
            node.process.send_signal(signal.SIGCONT)

    def cut_halves(self):
        """A minority, with the leader when it is aimed at, and the rest."""
        nodes, size = self.mixed(), self.rnd.randint(1, (len(self.nodes) - 1) // 2)
        self.cut_both(nodes[:size], nodes[size:])
        self.hold()

    def depose(self):
        """One leader after the other is cut off, with less than half of the others, until those can just have elected
        a new one."""
        self.slow_disks()
        for _ in range(self.rnd.randint(2, 5)):
            leader = self.cluster.leader()
            if leader is not None:
                others = self.rnd.sample([node for node in self.nodes if node is not leader], len(self.nodes) - 1)
                followers = self.rnd.randint(0, (len(self.nodes) - 1) // 2 - 1)
                self.cut_both([leader] + others[:followers], others[followers:])
            self.hold((0.4, 1.2))
            self.fabric.heal()
        self.heal_disks()

    def late_answers(self):
        """A leader is cut off, and for a while still hears what others answered before: this must confirm no read, and
        what it commits on their word its heir has to commit before it answers any."""
        leader, *others = self.mixed(aimed=1)
        self.slow_disks()
        for node in others:
            self.fabric.link(node.number, leader.number, delay_us=self.rnd.randrange(300000, 500000))
        self.hold((0.5, 1.0))
        for node in others:
            self.fabric.cut(leader.number, node.number)
        self.hold((0.5, 1.0))
        self.heal_disks()

    def lagging_heir(self):
        """Who was cut off for a while is back in the moment in which the leader is gone: it must not lead."""
        nodes = self.mixed()
        lagging = nodes[-(len(nodes) - 1) // 2:]
        self.cut_both(lagging, [node for node in nodes if node not in lagging])
        self.hold((0.3, 1.5))
        nodes[0].process.kill()
        self.fabric.heal()
        self.hold()
        nodes[0].kill()
        nodes[0].start()

    def cut_one_way(self):
        """Nothing that one node sends arrives, or nothing arrives at it; or so between two only."""
        node, *others = self.mixed()
        others = others if self.rnd.random() < 0.7 else others[:1]
        outward = self.rnd.random() < 0.5
        for other in others:
            a, b = (node, other) if outward else (other, node)
            self.fabric.cut(a.number, b.number)
        self.hold()

    def cut_bridge(self):
        """Two halves that do not hear each other, and one node that hears both."""
        _, *others = self.mixed()
        half = len(others) // 2
        self.cut_both(others[:half], others[half:])
        self.hold()

    def slow_links(self):
        for a in self.nodes:
            for b in self.nodes:
                if a is not b:
                    self.fabric.link(a.number, b.number, self.rnd.choice((0, 5000, 50000, 200000)),
                                     self.rnd.choice((0, 0, 10000, 100000)), self.rnd.choice((0, 0, 1000)))
        self.hold()

    def stall_disk(self):
        victims = self.some()
        for node in victims:
            node.disk.stall(self.rnd.choice((50, 500, faultfs.ALL)))
        self.hold()
        self.heal_disks()

    def fail_disk(self):
        """Writes and syncs fail: the node must end by itself and say so; then its disk is well again."""
        node = self.mixed()[0]
        said = len(node.log())
        node.disk.fail(errno.EIO)
        self.ended_by_itself(node, said, "Input/output error", "I/O error")
        self.lost_writes += node.disk.lose_power(self.rnd)
        node.disk.heal()
        node.start()

    def full_disk(self):
        """The node goes on while it needs no room; when it does, it must end by itself and say so."""
        node = self.mixed()[0]
        said = len(node.log())
        node.disk.fail(errno.ENOSPC)
        self.hold()
        node.disk.heal()
        rig.wait_until("it has ended, or was not about to", lambda: not node.runs() or node.put("healed", b"", 3.0), 2 * PROGRESS_LIMIT_S)
        if not node.runs():
            self.ended_by_itself(node, said, "the disk is full", "No space left on device")
            node.start()

    def ended_by_itself(self, node, said, *reasons):
        """It may not have been up yet: then it says that it cannot start."""
        status = node.wait_end(60)
        rig.check(status == 1 and any(reason in node.log()[said:] for reason in reasons),
                  f"node {node.number} ended with {status} on a bad disk: {node.log()[said:][-500:]}")

    def ask_members(self, method, node, body=None):
        """What the cluster says of a wish about this member; asked until somebody decides."""
        def decided():
            for other in self.rnd.sample(self.nodes, len(self.nodes)):
                try:
                    answer = rig.ask(other.http, method, f"/v1/flotilla/members/{node.number}", body, host=other.host,
                                     timeout_s=3.0)
                except (OSError, http.client.HTTPException):
                    continue
                if answer.status in (200, 409):
                    return answer
            return None

        return rig.wait_until(f"{method} of member {node.number}", decided, PROGRESS_LIMIT_S)

    def wait_all_vote(self):
        def all_vote():
            status = [node.status() for node in self.nodes]
            # Who lags may not know yet that it was removed: the newest leader does.
            leader = max((one for one in status if one is not None and one["role"] == "leader"), key=lambda one: one["term"], default=None)
            voters = [row for row in leader["members"] if row.get("role") == "voter"] if leader else []
            return len(voters) == len(self.nodes) and all(
                one is not None and one["voter"] and not one["repairing"] for one in status)

        rig.wait_until("all nodes vote again", all_vote, 2 * PROGRESS_LIMIT_S)

    def disturb(self):
        """While the members change, somebody may die or be cut off; most often who leads."""
        node, *others = self.mixed()
        choice = self.rnd.random()
        if choice < 0.3:
            node.kill()
            node.start()
        elif choice < 0.6:
            self.cut_both([node], others)
            self.hold((0.1, 1.0))
            self.fabric.heal()

    def change_members(self):
        """One is removed, or loses its vote; then it is taken back. Refusals are answers, too."""
        node = self.mixed()[0]
        body = json.dumps({"wish": "voter", "back": True})
        if self.rnd.random() < 0.6:
            self.ask_members("DELETE", node)
        else:
            self.ask_members("PUT", node, json.dumps({"wish": "worker"}))
        self.disturb()
        self.hold()
        rig.check(self.ask_members("PUT", node, body).status == 200, "it is taken back")
        self.disturb()
        self.wait_all_vote()

    def wipe(self):
        """A disk is replaced by an empty one: the node gets its vote back when it has the log, by itself."""
        node = self.mixed()[0]
        node.kill()
        shutil.rmtree(node.directory)
        self.hold()
        node.start()
        self.wait_all_vote()

    def free_hosts(self, count):
        taken = {node.host for node in self.nodes}
        return self.rnd.sample([host for host in (f"127.1.0.{byte}" for byte in HOST_BYTES) if host not in taken], count)

    def readdress(self, movers, hosts):
        """The movers restart at these addresses, with a --peers that is up to date. The other nodes keep running, and
        get that list only for their next start. The member table must follow."""
        for node in movers:
            node.kill()
        for node, host in zip(movers, hosts):
            self.fabric.move(node, host)
        peers = ",".join(f"{node.number}={node.host}:{node.peer}" for node in self.nodes)
        self.hold((0.0, 1.0))
        for node in self.nodes:
            node.peers = peers
        for node in movers:
            node.start()

        def listed():
            wanted = [f"{node.host}:{node.peer}" for node in self.nodes]
            status = [node.status() or {"members": []} for node in self.nodes]
            return all([row.get("peer_address") for row in one["members"]] == wanted for one in status)

        rig.wait_until("every node lists the new addresses", listed, 2 * PROGRESS_LIMIT_S)

    def move_one(self):
        self.readdress(self.mixed()[:1], self.free_hosts(1))

    def swap_two(self):
        first, second = self.mixed()[:2]
        self.readdress([first, second], [second.host, first.host])

    def move_all(self):
        """To unused addresses, or to each other's."""
        nodes = self.mixed()
        rotated = [node.host for node in nodes[1:] + nodes[:1]]
        self.readdress(nodes, self.rnd.choice((rotated, self.free_hosts(len(nodes)))))

    def step_clocks(self) -> None:
        """The wall clock of one node, of several or of all steps by hours or weeks, and stays there."""
        step_s = self.rnd.choice(STEPS_S)
        stepped = self.some() if self.rnd.random() < 0.7 else self.nodes
        for node in stepped:
            node.clock.set(step_s)
        for node in stepped:  # a reboot before that could not tell the step from downtime
            rig.wait_until("the node has saved the step", lambda node=node: (saved := wall_clock.saved_step_s(node.directory)) is not None
                           and abs(saved - step_s) < wall_clock.HOUR / 2, PROGRESS_LIMIT_S)

    def faults(self):
        return FAULTS

    def play(self):
        fault = self.rnd.choice(self.faults())
        self.counts[fault.__name__] += 1
        fault(self)
        self.fabric.heal()
        return fault.__name__


FAULTS = (Nemesis.kill, Nemesis.power, Nemesis.power, Nemesis.power, Nemesis.stop, Nemesis.freeze, Nemesis.cut_halves,
          Nemesis.depose, Nemesis.late_answers, Nemesis.lagging_heir, Nemesis.cut_one_way, Nemesis.cut_bridge,
          Nemesis.slow_links, Nemesis.stall_disk, Nemesis.fail_disk, Nemesis.full_disk,
          Nemesis.change_members, Nemesis.change_members, Nemesis.wipe,
          Nemesis.move_one, Nemesis.swap_two, Nemesis.move_all, *[Nemesis.step_clocks] * 3)


def remove_leftovers():
    """Directories of runs that were killed; namespaces and processes ended with them."""
    for mark in pathlib.Path(tempfile.gettempdir()).glob("flotilla-test-*/chaos.pid"):
        if not pathlib.Path("/proc", mark.read_text()).exists():
            shutil.rmtree(mark.parent, ignore_errors=True)


def judge(tests, path):
    done = subprocess.run([tests / "chaos" / "judge", path], capture_output=True, text=True, timeout=600)
    print(done.stdout + done.stderr, end="", flush=True)
    if done.returncode:
        kept = tests / "chaos" / "failed.history"
        shutil.copy(path, kept)
        raise rig.Failure(f"the judge's verdict is {done.returncode}; the history is in {kept}")


def harm(cluster, fabric, history, args):
    nemesis = Nemesis(cluster, fabric, history, random.Random(args.seed))
    deadline = time.monotonic() + 60 * args.minutes
    while time.monotonic() < deadline:
        nemesis.hold(QUIET_S)
        fault = nemesis.play()
        rig.check(history.wait_write(PROGRESS_LIMIT_S), f"no write acknowledged {PROGRESS_LIMIT_S} s after {fault}")
        ended = [node for node in cluster.nodes if not node.runs()]
        rig.check(not ended, "".join(f"node {node.number} has ended by itself after {fault}" for node in ended))
    return nemesis


def all_keys(node):
    """What the node's own tables say, as it is sent; None: nothing."""
    try:
        answer = rig.ask(node.http, "GET", "/v1/kv/chaos/?recurse&stale", timeout_s=2.0, host=node.host)
        return answer.body if answer.status == 200 else None
    except (OSError, http.client.HTTPException):
        return None


def settle(cluster, clients):
    """The end, after the last write: every node answers, and all have the same."""
    for client in clients[:len(cluster.nodes)]:
        for key in range(KEYS):
            client.read(key)
    seen = []

    def same():
        seen[:] = [all_keys(node) for node in cluster.nodes]
        return seen[0] is not None and all(one == seen[0] for one in seen)

    try:
        rig.wait_until("all nodes have the same keys and values", same)
    except rig.Failure as failure:
        raise rig.Failure(f"{failure}: " + "; ".join(str(one)[-800:] for one in seen)) from None


def call_zookeeper(node: Node, *request: object) -> int:
    """Returns the error code of one request."""
    def call() -> jute.Reply | None:
        with contextlib.closing(jute.Link(ZOOKEEPER_PORT, host=node.host)) as link:
            return link.connect() and link.call(*request)

    return rig.wait_until("a response from the ZooKeeper port", call, PROGRESS_LIMIT_S).error


def check_time(cluster: rig.Cluster, elapsed_s: float) -> None:
    """No step has expired the znode or advanced cluster time. Only the downtime of a reboot may be missing from it."""
    rig.check(call_zookeeper(cluster.nodes[0], "get", "/hour", False) == 0, "the znode with a TTL of an hour has expired")
    for node in cluster.nodes:
        clock = node.wait_status()["clock"]
        ahead_s = datetime.datetime.fromisoformat(clock["wall_time"]).timestamp() - clock["offset_ms"] / 1000 - time.time()
        rig.check(-elapsed_s < ahead_s < 5, f"the cluster time of node {node.number} is {ahead_s:.0f} s off")


def report(nemesis, history, fabric):
    print("operations: " + ", ".join(f"{count} {kind}" for kind, count in sorted(history.count.items())))
    print("faults: " + ", ".join(f"{count} {kind}" for kind, count in sorted(nemesis.counts.items())) +
          f"; {nemesis.lost_writes} unsynced writes undone; {fabric.say('count')} (carried, lost)")
    print(f"longest time without an acknowledged write: {history.longest_gap:.1f} s", flush=True)


def run(args):
    remove_leftovers()
    fabric = Fabric(args.tests / "chaos" / "fabric", args.nodes, args.seed)
    cluster = rig.Cluster(args.program, args.nodes, start=False)
    with cluster:
        (cluster.root / "chaos.pid").write_text(str(os.getpid()))
        peers = ",".join(f"{i}={address(i)}:{PORTS[2]}" for i in range(1, args.nodes + 1))
        cluster.nodes = [Node(cluster.program, i, cluster.root / f"n{i}", peers, fabric.namespaces[i],
                              args.tests / "lib" / "faultfs.so") for i in range(1, args.nodes + 1)]
        for node in cluster.nodes:
            node.start()
        cluster.wait_leader()
        began = time.monotonic()
        ttl_ms = int((wall_clock.HOUR + 60 * args.minutes) * 1000)
        rig.check(call_zookeeper(cluster.nodes[0], "ttl", "/hour", b"", jute.OPEN, 5, ttl_ms) == 0, "the znode with a TTL is created")
        path, size = cluster.root / "history", len(cluster.nodes)
        history = History(path)
        clients = [Client(size * i + node.number, node, history, f"{args.seed} {i} {node.number}", i >= CLIENTS_PER_NODE)
                   for i in range(CLIENTS_PER_NODE + READERS_PER_NODE) for node in cluster.nodes]
        for client in clients:
            client.thread.start()
        try:
            nemesis = harm(cluster, fabric, history, args)
        finally:
            for client in clients:
                client.stopping.set()
            for client in clients:
                client.thread.join()
        settle(cluster, clients)
        check_time(cluster, time.monotonic() - began)
        history.file.close()
        report(nemesis, history, fabric)
        judge(args.tests, path)
    fabric.close()


def parse_arguments(about):
    parser = argparse.ArgumentParser(description=about.splitlines()[0])
    parser.add_argument("program", help="the flotilla program")
    parser.add_argument("tests", type=lambda text: pathlib.Path(text).resolve())
    parser.add_argument("--minutes", type=float, default=1.0)
    parser.add_argument("--nodes", type=int, choices=(3, 5), default=3)
    parser.add_argument("--seed", type=int, default=int(os.environ.get("FLOTILLA_TEST_SEED") or time.time_ns() % 10**9))
    return parser.parse_args()


def main(play, about):
    args = parse_arguments(about)
    print(f"chaos: {args.nodes} nodes, {args.minutes:g} minutes, seed {args.seed}", flush=True)
    try:
        play(args)
    except rig.Failure as failure:
        print(f"chaos: seed {args.seed}: {failure}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(run, __doc__))
