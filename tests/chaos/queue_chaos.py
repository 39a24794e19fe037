#!/usr/bin/env python3
"""Three real nodes are killed, paused, stopped and cut off, a stream's home most of all, while unmodified NATS clients publish and consume.

usage: queue_chaos.py FLOTILLA CLIENTS [--minutes M] [--seed N]      CLIENTS: the program of clients/queue_c.c

After each fault publishers and workers must go on within a limit. At the end each node in turn becomes the home and is read whole, and
what the clients were told is judged against that (see judge). Prints what was done, and the longest time without a delivery.
"""

import argparse
import collections
import json
import os
import pathlib
import random
import signal
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import nats_rig  # noqa: E402
import rig  # noqa: E402

PROGRESS_LIMIT_S = 60.0
QUIET_S, FAULT_S = (0.2, 1.0), (0.3, 3.0)
AIMED = 0.7  # how often a fault strikes the home
SIDES = 8  # bytes of the file of --dev-cuts
POISON_EVERY = 50  # as in the clients


class Clients:
    """Their program, and what it has told, by the first word of its lines."""

    def __init__(self, program, nodes):
        self.reports, self.last_got, self.longest = collections.defaultdict(list), None, 0.0
        self.process = subprocess.Popen([program, *(f"nats://127.0.0.1:{node.nats}" for node in nodes)], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True, preexec_fn=rig.die_with_parent)
        self.listener = threading.Thread(target=self.listen, daemon=True)
        self.listener.start()

    def listen(self):
        for line in self.process.stdout:
            word, seq, *rest = line.split()
            self.reports[word].append((int(seq), *rest))
            if word == "got":
                now = time.monotonic()
                self.longest, self.last_got = max(self.longest, now - (self.last_got or now)), now

    def wait_progress(self):
        for word in ("stored", "settled", "read"):
            before = len(self.reports[word])
            rig.wait_until(f"more is {word}", lambda: self.process.poll() is not None or len(self.reports[word]) > before, PROGRESS_LIMIT_S)
        rig.check(self.process.poll() is None, "the clients have ended")

    def reached(self):
        return {word: max(line[0] for line in self.reports[word][:]) for word in ("stored", "got", "read")}

    def end(self, node):
        """On a busy machine the workers are far behind: they have time while they get on."""
        self.process.stdin.close()
        while not self.reports["end"]:
            before = self.reached()
            self.listener.join(PROGRESS_LIMIT_S / 2)
            if not self.reports["end"] and self.reached() == before:
                with nats_rig.Link(node.nats) as link:
                    raise rig.Failure(f"not all is consumed: {before}, {link.api('CONSUMER.INFO.ORDERS.work')}")


def groups_of(node):
    return rig.ask(node.http, "GET", "/v1/flotilla/groups", timeout_s=3).json()["groups"]


class Nemesis:
    def __init__(self, nodes, group, cuts, rnd):
        self.nodes, self.group, self.cuts, self.rnd, self.counts = nodes, group, cuts, rnd, collections.Counter()

    def victims(self, count):
        nodes = self.rnd.sample(self.nodes, 3)
        if self.rnd.random() < AIMED:
            (row,) = rig.wait_until("the node knows the group", lambda: [row for row in groups_of(nodes[0]) if row["id"] == self.group])
            nodes.sort(key=lambda node: node.number != row["leader"])
        return nodes[:count]

    def kill(self, node):
        node.kill()
        return node.start

    def stop(self, node):
        node.wait_status()  # a process that has only just started does not handle SIGTERM yet
        rig.check(node.stop() == 0, f"node {node.number} did not end in order")
        return node.start

    def pause(self, node):
        node.process.send_signal(signal.SIGSTOP)
        return lambda: node.process.send_signal(signal.SIGCONT)

    def cut(self, node):
        def put_on(side):
            with open(self.cuts, "r+b") as sides:
                sides.seek(node.number)
                sides.write(bytes([side]))
        put_on(node.number)
        return lambda: put_on(0)

    def strike(self, number):
        """The first ones are a kill and a cut, so that a short run has both."""
        faults = (self.kill, self.cut, self.kill, self.cut, self.pause, self.stop)
        fault = faults[number] if number < 2 else self.rnd.choice(faults)
        undo = [fault(node) for node in self.victims(self.rnd.choices((1, 2, 3), (8, 1, 1))[0])]
        self.counts[fault.__name__ + "s"] += len(undo)
        time.sleep(self.rnd.uniform(*FAULT_S))  # this is the fault's length, and waits for nothing
        for step in undo:
            step()


def read_whole(link, stream):
    """Its messages by sequence."""
    last, messages = link.api(f"STREAM.INFO.{stream}")["state"]["messages"], {}
    name = link.api(f"CONSUMER.CREATE.{stream}", {"stream_name": stream, "config": {"ack_policy": "none"}})["name"]
    while len(messages) < last:
        count = min(last - len(messages), 10000)
        link.send_request(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{name}", {"batch": count})
        for _ in range(count):
            msg = link.next_answer()
            messages[int(msg.reply.split(".")[5])] = msg
    return messages


def read_replica(node, group):
    """What this node's own replica has: it is made the home."""
    def read():
        rig.ask(node.http, "PUT", f"/v1/flotilla/groups/{group}", json.dumps({"leader": node.number}))
        with nats_rig.Link(node.nats) as link:
            if link.api("STREAM.INFO.ORDERS").get("cluster", {}).get("leader") != f"n{node.number}":
                return None
            return ({seq: msg.data.decode() for seq, msg in read_whole(link, "ORDERS").items()},
                    [int(msg.headers.split("Flotilla-Dead-Sequence: ")[1].split()[0]) for msg in read_whole(link, "ORDERS-dead").values()])
    return rig.wait_until(f"node {node.number} is read", read, PROGRESS_LIMIT_S, 0.1)


def judge(reports, replicas):
    stream, letters = replicas[0]
    rig.check(all(replica == replicas[0] for replica in replicas), "the replicas differ")
    for word in ("stored", "got", "read"):
        wrong = [line for line in reports[word] if stream.get(line[0]) != line[1]]
        rig.check(not wrong, f"{word}, but not so in the stream: {wrong[:5]}")
    newest = {}
    for seq, text in sorted(stream.items()):
        publisher, number = map(int, text.split("."))
        rig.check(number > newest.get(publisher, 0), f"{text} at {seq} is out of order, or there twice")
        newest[publisher] = number
    consumed = list(range(1, reports["end"][0][0] + 1))
    rig.check([seq for seq, _ in reports["read"]][:len(consumed)] == consumed, "the ordered consumer has not had each once, in order")
    deliveries = [(seq, int(number)) for seq, _, number in reports["got"]]
    rig.check({seq for seq, _ in deliveries} >= set(consumed), "the workers have not had all")
    rig.check(len({number for _, number in deliveries}) == len(deliveries), "a consumer's sequence was given twice")
    settled = {seq: int(number) for seq, number in reversed(reports["settled"])}
    late = [(seq, number) for seq, number in deliveries if number > settled.get(seq, number)]
    rig.check(not late, f"delivered after a confirmed ack: {late[:5]}")
    rig.check(sorted(seq for seq in letters if seq <= len(consumed)) == consumed[POISON_EVERY - 1::POISON_EVERY],
              "not each message that was given up has one dead letter")


def run(args):
    with nats_rig.Cluster(args.program, 3, start=False) as cluster:
        cuts = cluster.root / "cuts"
        cuts.write_bytes(bytes(SIDES))
        for node in cluster.nodes:
            node.more["dev_cuts"] = cuts
        cluster.start()
        cluster.wait_ready()
        with nats_rig.Link(cluster.nodes[0].nats) as link:
            made = link.api("STREAM.CREATE.ORDERS", {"name": "ORDERS", "subjects": ["orders.*"], "num_replicas": 3})
            work = {"durable_name": "work", "ack_policy": "explicit", "ack_wait": 10 ** 9, "metadata": {"dead_letter": "true"}}
            rig.check("config" in link.api("CONSUMER.CREATE.ORDERS.work", {"stream_name": "ORDERS", "config": work}), "no consumer")
        group = int("".join(filter(str.isdigit, made["cluster"]["raft_group"])))
        clients, nemesis = Clients(args.clients, cluster.nodes), Nemesis(cluster.nodes, group, cuts, random.Random(args.seed))
        end, strokes = time.monotonic() + args.minutes * 60, 0
        while time.monotonic() < end or strokes < 2:
            clients.wait_progress()
            time.sleep(nemesis.rnd.uniform(*QUIET_S))
            rig.check(all(node.runs() for node in cluster.nodes), "a node has ended by itself")
            nemesis.strike(strokes)
            strokes += 1
        clients.wait_progress()
        clients.end(cluster.nodes[0])
        replicas = [read_replica(node, group) for node in cluster.nodes]
        judge(clients.reports, replicas)
    reports, faults = clients.reports, ", ".join(f"{count} {name}" for name, count in sorted(nemesis.counts.items()))
    print(f"queue: {len(reports['stored'])} publishes acknowledged, {len(replicas[0][0])} stored, {len(reports['got'])} deliveries, "
          f"{len(reports['settled'])} confirmed acks, {len(replicas[0][1])} dead letters; {faults}; "
          f"the longest time without a delivery was {clients.longest:.1f} s", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("program")
    parser.add_argument("clients")
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--seed", type=int, default=int(os.environ.get("FLOTILLA_TEST_SEED", 0)) or random.SystemRandom().randrange(1, 10**9))
    args = parser.parse_args()
    print(f"queue: seed {args.seed}, {args.minutes:g} minutes", flush=True)
    run(args)


if __name__ == "__main__":
    main()
