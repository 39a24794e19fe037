#!/usr/bin/env python3
"""Three real nodes are killed, paused and stopped, the leader most of all, while unmodified ZooKeeper clients (kazoo) lock and count.

usage: zookeeper.py FLOTILLA [--minutes M] [--seed N]

Some clients count under a lock: two in it at once, or a lost count, and it fails. Others count by compare-and-set: no count that was
acknowledged may be lost, and none added that nobody asked for. Others watch: at the end they must have seen the last state. After
each fault the lock must go round again within a limit. Prints what was done, and the longest time without a lock. Exit status
77: python3-kazoo is not installed (Debian's python3 has it).
"""

import argparse
import collections
import logging
import os
import pathlib
import random
import signal
import sys
import threading
import time
import traceback

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import rig  # noqa: E402
import zookeeper_rig  # noqa: E402

try:
    from kazoo.client import KazooClient, KazooState
    from kazoo.exceptions import BadVersionError, KazooException
    from kazoo.retry import KazooRetry
except ImportError:
    print("skipped: python3-kazoo is not installed", file=sys.stderr)
    sys.exit(77)

LOCKERS, COUNTERS = 4, 2
SESSION_S = 15.0  # longer than any fault: no session may end
PROGRESS_LIMIT_S = 30.0
QUIET_S, FAULT_S = (0.2, 1.5), (0.3, 3.0)
AIMED = 0.6  # how often a fault strikes who leads
PATIENT = {"max_tries": -1, "delay": 0.05, "max_delay": 0.5}


class Clients:
    def __init__(self, hosts):
        self.hosts, self.ends, self.errors = hosts, False, []
        self.lost, self.told = 0, []  # sessions; what the watcher saw
        self.inside, self.locks, self.last_lock, self.longest = [], 0, time.monotonic(), 0.0
        self.known = self.unknown = self.refused = 0  # counts by compare-and-set
        self.clients = []
        self.watcher = self.connect()
        for path in ("/locked", "/counted"):
            self.watcher.create(path, b"0")
        self.watcher.DataWatch("/counted", lambda value, stat: self.told.append(value))
        self.mutex = threading.Lock()
        works = [self.lock] * LOCKERS + [self.count] * COUNTERS
        self.threads = [threading.Thread(target=self.run, args=(work,), daemon=True) for work in works]
        for thread in self.threads:
            thread.start()

    def connect(self):
        client = KazooClient(self.hosts, timeout=SESSION_S, connection_retry=PATIENT, command_retry=KazooRetry(**PATIENT))
        client.add_listener(self.on_state)
        client.start(PROGRESS_LIMIT_S)
        self.clients.append(client)
        return client

    def on_state(self, state):
        self.lost += state == KazooState.LOST and not self.ends

    def run(self, work):
        try:
            client = self.connect()
            while not self.ends:
                work(client)
        except BaseException as error:  # told by check()
            self.errors.append(error)

    def lock(self, client):
        with client.Lock("/lock", "chaos"):
            self.inside.append(client)
            rig.check(len(self.inside) == 1, "two hold the lock")
            now = time.monotonic()
            self.longest, self.last_lock = max(self.longest, now - self.last_lock), now
            value = int(client.retry(client.get, "/locked")[0])
            client.retry(client.set, "/locked", str(value + 1).encode())
            self.locks += 1
            self.inside.pop()

    def count(self, client):
        """One attempt, whose outcome may stay unknown."""
        value, stat = client.retry(client.get, "/counted")
        outcome = "known"
        try:
            client.set("/counted", str(int(value) + 1).encode(), version=stat.version)
        except BadVersionError:
            outcome = "refused"
        except KazooException:
            outcome = "unknown"
        with self.mutex:
            setattr(self, outcome, getattr(self, outcome) + 1)

    def check(self):
        rig.check(not self.errors, f"a client: {self.errors[:1]!r}")
        rig.check(self.lost == 0, f"{self.lost} sessions were lost")

    def wait_progress(self):
        before = self.locks
        rig.wait_until("the lock goes round", lambda: self.errors or self.locks > before + LOCKERS, PROGRESS_LIMIT_S)
        self.check()

    def end(self):
        self.ends = True
        for thread in self.threads:
            thread.join(PROGRESS_LIMIT_S)
            rig.check(not thread.is_alive(), "a client does not end")
        self.check()
        self.watcher.retry(self.watcher.sync, "/")
        locked, counted = (int(self.watcher.retry(self.watcher.get, path)[0]) for path in ("/locked", "/counted"))
        rig.check(locked == self.locks, f"the lock was held {self.locks} times, and {locked} are counted")
        rig.check(self.known <= counted <= self.known + self.unknown,
                  f"{counted} are counted; {self.known} were acknowledged and {self.unknown} are in doubt")
        rig.wait_until("the watcher sees the last state", lambda: int(self.told[-1]) == counted, PROGRESS_LIMIT_S)
        for client in self.clients:
            client.stop()


class Nemesis:
    def __init__(self, nodes, rnd):
        self.cluster, self.rnd, self.counts = nodes, rnd, collections.Counter()

    def victims(self):
        """Mostly one, often the leader; now and then two, without whom nothing goes on."""
        nodes = self.rnd.sample(self.cluster.nodes, 3)
        leader = self.cluster.leader() if self.rnd.random() < AIMED else None
        if leader is not None:
            nodes = [leader] + [node for node in nodes if node is not leader]
            self.counts["strokes at the leader"] += 1
        return nodes[:1 if self.rnd.random() < 0.8 else 2]

    def hold(self):
        time.sleep(self.rnd.uniform(*FAULT_S))  # this is the fault's length, and waits for nothing

    def kill(self, node):
        node.kill()
        return node.start

    def pause(self, node):
        node.process.send_signal(signal.SIGSTOP)
        return lambda: node.process.send_signal(signal.SIGCONT)

    def stop(self, node):
        node.stop()
        return node.start

    def strike(self):
        name, fault = self.rnd.choice((("kills", self.kill), ("kills", self.kill), ("pauses", self.pause), ("stops", self.stop)))
        undo = [fault(node) for node in self.victims()]
        self.counts[name] += len(undo)
        self.hold()
        for step in undo:
            step()


def run(args):
    with zookeeper_rig.Cluster(args.program, 3) as nodes:
        nodes.wait_ready()
        clients = Clients(",".join(f"127.0.0.1:{node.zookeeper}" for node in nodes.nodes))
        nemesis = Nemesis(nodes, random.Random(args.seed))
        end = time.monotonic() + args.minutes * 60
        while time.monotonic() < end:
            clients.wait_progress()
            time.sleep(nemesis.rnd.uniform(*QUIET_S))
            nemesis.strike()
        clients.wait_progress()
        clients.end()
    faults = ", ".join(f"{count} {name}" for name, count in sorted(nemesis.counts.items()))
    print(f"zookeeper: {2 * clients.locks + clients.known} writes acknowledged, {clients.unknown} in doubt, "
          f"{clients.refused} refused; {faults}; the lock was held {clients.locks} times, never twice at once; "
          f"the longest time without it was {clients.longest:.1f} s", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("program")
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 32))
    args = parser.parse_args()
    logging.getLogger().addHandler(logging.NullHandler())  # kazoo's trouble with dead nodes is no news
    print(f"zookeeper: seed {args.seed}, {args.minutes:g} minutes", flush=True)
    try:
        run(args)
    except BaseException:
        traceback.print_exc()
        print(f"zookeeper: seed {args.seed} failed", flush=True)
        os._exit(1)  # clients without servers would not let it end


main()
