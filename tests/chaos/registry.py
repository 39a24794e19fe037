#!/usr/bin/env python3
"""Thousands of Eureka instances beat at real nodes that are parted in every shape, killed and paused.

registry.py FLOTILLA TESTS [--minutes M] [--nodes 3|5] [--seed N]

No instance that beats may be missing from a node of its own side for longer than its lease; after each fault all nodes must list the same
instances within 5 s; those that have left or died must go and stay away; and services that are registered through Consul's API must be
linearizable all the while. Exit status 77: no namespaces or TUN devices here. See README.md beside it.
"""

import gzip
import http.client
import itertools
import json
import os
import random
import re
import socket
import sys
import threading
import time

import chaos
from chaos import rig

INSTANCES, APPS = 2000, 40
LEASE_S, BEAT_S = 6, 2.0  # the lease is twice the duration that an instance declares
AGREE_S = 5.0
TAKE_OVER_S = 3.0  # until a dead node's leases begin anew
EUREKA = 8761
BATCH, PATIENCE_S, READ_PAUSE_S = 100, 1.0, 0.15  # the last for each node that there is
FAULT_S = (1.0, 2.0 * LEASE_S)
LISTED = re.compile(rb'"instanceId": ?"(i\d+)"')
PASSING = re.compile(rb'"ID": ?"(i\d+)"')


class Fabric(chaos.Fabric):
    """Remembers which links are not sound."""

    spoilt = frozenset()

    def link(self, a, b, **how):
        self.spoilt |= {(a, b), (b, a)}
        super().link(a, b, **how)

    def heal(self):
        super().heal()
        self.spoilt = frozenset()


class Node(rig.Node):
    def __init__(self, program, number, directory, peers, namespace):
        super().__init__(program, number, chaos.PORTS, directory, peers)
        self.host, self.namespace = chaos.address(number), namespace
        self.starts, self.kept = 0, set()  # those that it has ever listed as kept

    def start(self):
        self.starts += 1
        super().start(["nsenter", f"--net={self.namespace}"], eureka=f"{self.host}:{EUREKA}")

    def instances(self, app=None):
        """Those in its list of all, or those of an app that pass for Consul's clients; None: it does not say."""
        port, target = (EUREKA, "/eureka/apps") if app is None else (self.http, f"/v1/health/service/app-{app}?passing")
        try:
            answer = rig.ask(port, "GET", target, headers={"Accept": "application/json", "Accept-Encoding": "gzip"},
                             timeout_s=2.0, host=self.host)
        except (OSError, http.client.HTTPException):
            return None
        body = gzip.decompress(answer.body) if answer.body.startswith(b"\x1f\x8b") else answer.body
        if b"flotilla.kept" in body:
            parts = LISTED.split(body)
            self.kept.update(name for name, rest in zip(parts[1::2], parts[2::2]) if b"flotilla.kept" in rest)
        return set((LISTED if app is None else PASSING).findall(body)) if answer.status == 200 else None


class Instance:
    def __init__(self, number, node, due):
        self.number, self.id, self.app = number, b"i%d" % number, number % APPS
        self.node, self.due = node, due  # whom it talks to, and when next
        self.known, self.leaves = False, False
        self.in_doubt = False  # a registration had no answer: a node that was paused may still take it
        self.renewed_at = self.renewed_by = self.steady = None  # its last answer, from whom; since when it has had one in time

    def request(self):
        path = b"/eureka/apps/APP-%d" % self.app
        if self.leaves or self.known:
            return b"%s %s/%s HTTP/1.1\r\nHost: localhost\r\n\r\n" % (b"DELETE" if self.leaves else b"PUT", path, self.id)
        ip = f"10.{self.number >> 16}.{self.number >> 8 & 255}.{self.number & 255}"
        body = json.dumps({"instance": {
            "instanceId": self.id.decode(), "app": f"APP-{self.app}", "hostName": ip, "ipAddr": ip, "status": "UP",
            "port": {"$": 8080, "@enabled": "true"}, "dataCenterInfo": {"name": "MyOwn"},
            "leaseInfo": {"durationInSecs": LEASE_S // 2, "renewalIntervalInSecs": 2}}}).encode()
        return b"POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s" % (
            path, len(body), body)


class World:
    """The instances, and what the nodes' answers are held against. At each node a thread beats, one writes, one reads."""

    def __init__(self, nodes, fabric, seed):
        self.nodes, self.fabric, self.rnd = nodes, fabric, random.Random(seed)
        self.lock, self.stopping, self.numbers = threading.Lock(), threading.Event(), itertools.count(1)
        self.live, self.dead, self.left = {}, {}, {}  # by id: the instance; when it fell silent; who took its word, in which start
        self.calm_since, self.failures, self.differed = time.monotonic(), [], (0.0, "")
        self.beats = self.late = self.answers = self.registrations = self.gaps = 0
        self.longest_gap = 0.0
        self.odd = None  # those that have differed in every look since the fault; None: there was no look
        for _ in range(INSTANCES):
            self.add(self.rnd.uniform(0, BEAT_S))
        self.threads = [threading.Thread(target=self.guarded, args=(work, node), daemon=True)
                        for node in nodes for work in (self.beat, self.write, self.read)]

    def guarded(self, work, node):
        try:
            work(node)
        except Exception as failure:  # the main thread ends the run with it
            self.failures.append(f"{type(failure).__name__}: {failure}")

    def add(self, after_s=0.0):
        instance = Instance(next(self.numbers), self.rnd.choice(self.nodes), time.monotonic() + after_s)
        self.live[instance.id] = instance

    def churn(self):
        """One leaves or dies, and a new one comes; a few turn to another node."""
        with self.lock:
            going, *moving = self.rnd.sample(list(self.live.values()), 6)
            if self.rnd.random() < 0.5:
                going.leaves = True
            else:
                self.dead[self.live.pop(going.id).id] = time.monotonic()
            for instance in moving:
                instance.node = self.rnd.choice(self.nodes)
            self.add()

    # ---- beating ----

    def beat(self, node):
        self.talk(node, lambda one: one.known and not one.leaves, 1)

    def write(self, node):
        """These wait for the other nodes: side by side, and behind no heartbeat."""
        self.talk(node, lambda one: not one.known or one.leaves, BATCH)

    def talk(self, node, is_mine, width):
        connections = {}
        while not self.stopping.is_set():
            with self.lock:
                now = time.monotonic()
                due = [one for one in self.live.values() if one.node is node and one.due <= now and is_mine(one)]
                batch = [(one, one.leaves, one.request()) for one in sorted(due, key=lambda one: one.due)[:BATCH]]
            try:
                for place in range(min(width, len(batch))):
                    if place not in connections:
                        connections[place] = socket.create_connection((node.host, EUREKA), PATIENCE_S).makefile("rwb")
                    connections[place].write(b"".join(request for _, _, request in batch[place::width]))
                    connections[place].flush()
                statuses = [read_status(connections[place % width]) for place in range(len(batch))]
                with self.lock:
                    for (instance, leaves, _), status in zip(batch, statuses):
                        self.answered(node, instance, leaves, status, now)
            except OSError:
                connections = {}
                for instance, _, request in batch:
                    instance.in_doubt |= request.startswith(b"POST")
                self.turn_away(node)
            self.stopping.wait(0.15 if len(due) <= BATCH else 0)

    def turn_away(self, node):
        """As Eureka's clients do: to the next server of their list."""
        with self.lock:
            for instance in self.live.values():
                if instance.node is node:
                    instance.node = self.nodes[node.number % len(self.nodes)]

    def answered(self, node, instance, leaves, status, now):
        """now: when it asked."""
        rig.check(status in (200, 204, 404, 503), f"node {node.number} answers {status} to {instance.id}")
        if status == 503:
            instance.due = now + 0.1
        elif leaves and self.live.pop(instance.id, None):
            self.dead[instance.id] = time.monotonic()
            if status == 200 and not instance.in_doubt:
                self.left[instance.id] = (node, node.starts)
        elif status == 404:
            instance.known = False
        else:
            self.beats += instance.known
            self.registrations += not instance.known
            if instance.renewed_at is None or now - instance.renewed_at > LEASE_S - PATIENCE_S:
                self.late += instance.renewed_at is not None
                instance.steady = time.monotonic()
            instance.known, instance.renewed_at, instance.renewed_by, instance.due = True, now, node, now + BEAT_S

    # ---- reading ----

    def side_of(self, node):
        side, spoilt = {node}, self.fabric.spoilt
        for _ in self.nodes:
            side |= {b for a in side for b in self.nodes if b.runs() and (a.number, b.number) not in spoilt}
        return side

    def read(self, node):
        missing = {}  # id: since when
        for turn in itertools.count():
            if self.stopping.wait(READ_PAUSE_S * len(self.nodes)):
                return
            app = turn // 2 % APPS if turn % 2 else None
            began, side, calm_since = time.monotonic(), self.side_of(node), self.calm_since
            shown = node.instances(app)
            if shown is None:
                missing.clear()
                continue
            with self.lock:
                self.answers += 1
                self.judge_missing(node, shown, app, missing, began, side & self.side_of(node))
                for name in shown & self.dead.keys() if app is None else ():
                    # After an outage, leases are held for as long again as it lasted.
                    late_s = began - max(self.dead[name], calm_since + AGREE_S + TAKE_OVER_S + FAULT_S[1]) - LEASE_S
                    rig.check(late_s < PATIENCE_S, f"node {node.number} lists {name.decode()} {late_s:.1f} s after its lease")

    def judge_missing(self, node, shown, app, missing, began, side):
        owed = {one.id for one in self.live.values()
                if app in (None, one.app) and one.id not in shown and not one.leaves and one.steady is not None and
                one.steady < began and began - one.renewed_at < LEASE_S - PATIENCE_S and one.renewed_by in side}
        for name in [name for name in missing if name not in owed and app in (None, int(name[1:]) % APPS)]:
            del missing[name]
        for name in owed:
            self.gaps += name not in missing
            gap_s = began - max(missing.setdefault(name, began), self.live[name].steady)
            self.longest_gap = max(self.longest_gap, gap_s)
            rig.check(gap_s <= LEASE_S, f"{name} beats at node {self.live[name].renewed_by.number}, and node {node.number} has not "
                                        f"listed it for {gap_s:.1f} s")

    def agree(self):
        """All list the same, and all that beat are among it: returns those. Instances come and go meanwhile, so the first node is asked before
        the others and after them, and each instance by itself must be the same everywhere in one look since the fault."""
        began = time.monotonic()
        with self.lock:
            beating = [(one.id, one.renewed_at) for one in self.live.values() if one.renewed_at is not None and not one.leaves]
        lists = [node.instances() for node in self.nodes + self.nodes[:1]]
        owed = {name for name, renewed_at in beating if time.monotonic() - renewed_at < LEASE_S}
        if None in lists:
            self.differed = (began, f"node {lists.index(None) % len(self.nodes) + 1} gives no list")
            return None
        least, most = lists[0] & lists[-1], lists[0] | lists[-1]
        odd = set().union(*(((least | owed) - one) | (one - most) for one in lists))
        with self.lock:  # who has not beaten in time may have gone and come back between two lists
            odd -= {one.id for one in self.live.values()
                    if one.renewed_at is not None and (one.steady > began or time.monotonic() - one.renewed_at > LEASE_S - PATIENCE_S)}
        self.odd = odd if self.odd is None else odd & self.odd
        if not self.odd:
            return least
        name = min(self.odd)
        self.differed = (began, f"{len(self.odd)} differ, {name.decode()} as {[name in one for one in lists]}")
        return None


def read_status(connection):
    head = connection.readline()
    if not head:
        raise ConnectionResetError()
    length = 0
    for line in iter(connection.readline, b"\r\n"):
        if not line:
            raise ConnectionResetError()
        if line.lower().startswith(b"content-length:"):
            length = int(line[15:])
    connection.read(length)
    return int(head.split()[1])


class Registrar(chaos.Client):
    """A key is a service of one instance, its value a field of that."""

    def run(self):
        while not self.stopping.wait(self.rnd.uniform(0, 10 * chaos.THINK_S)):
            (self.read if self.reader else self.write)(self.rnd.randrange(chaos.KEYS))

    def read(self, key):
        began = time.monotonic_ns()
        answer = self.ask("GET", f"/v1/catalog/service/cp-{key}?consistent")
        if answer and answer[0] == 200:
            rows = json.loads(answer[1])
            self.note(began, f"read {key} {rows[0]['ServiceMeta']['value'] if rows else 0}", "ok")

    def write(self, key):
        value, began = self.history.new_value(), time.monotonic_ns()
        body = {"Node": "n1", "Address": chaos.address(1),
                "Service": {"Service": f"cp-{key}", "Port": 1000 + key, "Meta": {"value": str(value)}}}
        self.finish(began, f"write {key} {value}", self.ask("PUT", "/v1/catalog/register", json.dumps(body)))


class Nemesis(chaos.Nemesis):
    """Its faults last for up to two leases, in which instances come and go."""

    def __init__(self, cluster, world, history, rnd):
        super().__init__(cluster, world.fabric, history, rnd)
        self.world = world

    def hold(self, span=FAULT_S):
        for _ in range(round(self.rnd.uniform(*span) * 10)):
            self.pause.wait(0.1)
            self.world.churn()

    def cut_all(self):
        """Each node is alone."""
        for node in self.nodes:
            self.cut_both([node], self.nodes[node.number:])
        self.hold()

    def cut_chain(self):
        nodes = self.mixed()
        for place, node in enumerate(nodes):
            self.cut_both([node], nodes[place + 2:])
        self.hold()

    def cut_at_random(self):
        """Each direction of each link by itself; then others."""
        for _ in range(2):
            self.fabric.heal()
            for a, b in itertools.permutations(self.nodes, 2):
                if self.rnd.random() < 0.35:
                    self.fabric.cut(a.number, b.number)
            self.hold((1.0, LEASE_S + 2.0))

    def cut_and_kill(self):
        """A node dies during a partition, and starts in it."""
        nodes = self.mixed()
        self.cut_both(nodes[:len(nodes) // 2], nodes[len(nodes) // 2:])
        self.hold((1.0, 4.0))
        victim = self.rnd.choice(nodes)
        victim.kill()
        self.hold((0.1, 4.0))
        victim.start()
        self.hold((1.0, LEASE_S + 2.0))

    def faults(self):
        return (Nemesis.kill, Nemesis.stop, Nemesis.freeze, Nemesis.cut_halves, Nemesis.cut_halves, Nemesis.cut_one_way,
                Nemesis.cut_bridge, Nemesis.cut_all, Nemesis.cut_chain, Nemesis.cut_at_random, Nemesis.cut_and_kill)


def await_agreement(world, fault):
    """Returns how long it took at most."""
    world.calm_since, world.odd = time.monotonic(), None
    with world.lock:
        left, world.left = world.left, {}
    try:
        listed = rig.wait_until("all nodes list the same", world.agree, chaos.PROGRESS_LIMIT_S)
    except rig.Failure as failure:
        raise rig.Failure(f"{failure} after {fault}: {world.differed[1]}; {world.late} heartbeats were late") from None
    took_s = time.monotonic() - world.calm_since
    late_s = world.differed[0] - world.calm_since  # not how long this test takes to look, on a busy machine
    rig.check(late_s <= AGREE_S, f"{late_s:.1f} s after {fault}: {world.differed[1]}; {world.late} heartbeats were late")
    # A node that is killed while it is alone may not have saved what it was told in its last second.
    back = [name for name, (node, starts) in left.items() if name in listed and node.starts == starts]
    rig.check(not back, f"{back} have left, and are back after {fault}")
    return took_s


def harm(cluster, world, history, args):
    nemesis, times = Nemesis(cluster, world, history, random.Random(args.seed)), []
    rig.wait_until("all instances have registered", lambda: world.failures or world.registrations >= INSTANCES)
    deadline = time.monotonic() + 60 * args.minutes
    while time.monotonic() < deadline and not world.failures:
        world.calm_since = float("inf")
        fault = nemesis.play()
        times.append((await_agreement(world, fault), fault))
        rig.check(history.wait_write(chaos.PROGRESS_LIMIT_S), f"no registration of a CP service is acknowledged after {fault}")
        rig.check(all(node.runs() for node in cluster.nodes), f"a node has ended by itself after {fault}")
        nemesis.hold((0.0, 2.0))

    def is_over():
        listed, digests = world.agree() or set(), {node.wait_status()["soft"]["digest"] for node in cluster.nodes}
        return world.failures or world.live.keys() == listed and len(digests) == 1

    rig.wait_until("all nodes list those that live and no others, and have the same soft map", is_over, pause_s=0.5)
    rig.check(not world.failures, "; ".join(world.failures))
    print("faults: " + ", ".join(f"{count} {kind}" for kind, count in sorted(nemesis.counts.items())))
    print(f"all nodes were seen to agree {sorted(times)[len(times) // 2][0]:.1f} s after a fault in the median, {max(times)[0]:.1f} s at most ({max(times)[1]})")


def run(args):
    chaos.remove_leftovers()
    fabric = Fabric(args.tests / "chaos" / "fabric", args.nodes, args.seed)
    cluster = rig.Cluster(args.program, args.nodes, start=False)
    with cluster:
        (cluster.root / "chaos.pid").write_text(str(os.getpid()))
        peers = ",".join(f"{i}={chaos.address(i)}:{chaos.PORTS[2]}" for i in range(1, args.nodes + 1))
        cluster.nodes = [Node(cluster.program, i, cluster.root / f"n{i}", peers, fabric.namespaces[i]) for i in range(1, args.nodes + 1)]
        for node in cluster.nodes:
            node.start()
        cluster.wait_leader()
        history, world = chaos.History(cluster.root / "history"), World(cluster.nodes, fabric, args.seed)
        clients = [Registrar(2 * node.number + reader, node, history, f"{args.seed} {reader} {node.number}", reader)
                   for reader in (False, True) for node in cluster.nodes]
        threads = world.threads + [client.thread for client in clients]
        for thread in threads:
            thread.start()
        try:
            harm(cluster, world, history, args)
        finally:
            for one in [world] + clients:
                one.stopping.set()
            for thread in threads:
                thread.join()
        history.file.close()
        kept = world.dead.keys() & set().union(*(node.kept for node in cluster.nodes))
        print(f"{world.beats} heartbeats ({world.late} late), {world.registrations} registrations, {len(world.dead)} instances gone ({len(kept)} were kept), {world.answers} answers "
              f"judged; an instance was missing on its own side {world.gaps} times, for {world.longest_gap:.1f} s at most")
        print("CP: " + ", ".join(f"{count} {kind}" for kind, count in sorted(history.count.items())), flush=True)
        chaos.judge(args.tests, cluster.root / "history")
    fabric.close()


if __name__ == "__main__":
    sys.exit(chaos.main(run, __doc__))
