#!/usr/bin/env python3
"""Three real nodes are killed, paused, stopped and cut off, while senders push log lines and repeat them at any node.

usage: logs_chaos.py FLOTILLA [--minutes M] [--seed N]

Then every line must be found exactly once, by a log query and by count_over_time: with all nodes, with one whose lines were wiped, and
with one dead. At last a node without a majority must take lines and give them.
"""

import argparse
import collections
import functools
import http.client
import json
import os
import pathlib
import random
import shutil
import sys
import threading
import time
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import queue_chaos  # noqa: E402
import rig  # noqa: E402

LIMIT_S = 60.0
SENDERS, LINES, PAGE = 4, 5, 5000
PACE_S = 0.03  # of a sender between its batches
IMPATIENCE_S = 1.0  # so that batches are repeated which a node is still going to take
BEGIN_NS = time.time_ns() - 60 * 10 ** 9


def lines_of(sender, batch):
    """No two lines have the same time, so that pages can go by it."""
    return [(str(BEGIN_NS + (batch * LINES + line) * (SENDERS + 1) + sender), f"sender={sender} batch={batch} line={line} " + "x" * (batch * 37 % 500))
            for line in range(LINES)]


def push(node, sender, batch):
    body = json.dumps({"streams": [{"stream": {"app": "chaos", "sender": str(sender)}, "values": lines_of(sender, batch)}]})
    try:
        return rig.ask(node.http, "POST", "/loki/api/v1/push", body, {"Content-Type": "application/json"}, IMPATIENCE_S).status == 204
    except (OSError, http.client.HTTPException):
        return False


class Senders:
    def __init__(self, nodes, seed):
        self.nodes, self.ends = nodes, threading.Event()
        self.acknowledged, self.pushes = collections.Counter(), collections.Counter()
        self.threads = [threading.Thread(target=self.send, args=(sender, random.Random(seed + sender)), daemon=True) for sender in range(SENDERS)]
        for thread in self.threads:
            thread.start()

    def send(self, sender, rnd):
        """One in five acknowledgements is taken for lost."""
        while not self.ends.is_set():
            while True:
                self.pushes[sender] += 1
                is_taken = push(rnd.choice(self.nodes), sender, self.acknowledged[sender])
                time.sleep(PACE_S)
                if is_taken and rnd.random() < 0.8:
                    break
            self.acknowledged[sender] += 1

    def wait_progress(self):
        before = [self.acknowledged[sender] for sender in range(SENDERS)]
        rig.wait_until("all senders get on", lambda: all(self.acknowledged[sender] > before[sender] for sender in range(SENDERS)), LIMIT_S)

    def end(self):
        self.ends.set()
        rig.wait_until("the senders have ended", lambda: not any(thread.is_alive() for thread in self.threads), LIMIT_S)


class Nemesis(queue_chaos.Nemesis):
    def victims(self, count):
        return self.rnd.sample(self.nodes, count)


def complete_response(node, route, dead, **params):
    """An answer in which no node is missed but the dead ones: after a start the others take a moment to connect."""
    def attempt():
        answer = rig.ask(node.http, "GET", f"/loki/api/v1/{route}?{urllib.parse.urlencode(params)}")
        warnings = answer.json().get("warnings", []) if answer.status == 200 else [answer.text()]
        missed = {tuple(text.split()[:2]) for text in warnings if "cannot reach a quorum" not in text}
        return missed <= {("node", f"n{other.number}") for other in dead} and answer.json()
    return rig.wait_until(f"node {node.number} answers {params}", attempt, LIMIT_S, 0.1)["data"]["result"]


def judge(node, acknowledged, dead=()):
    where = f"at node {node.number}, with {[other.number for other in dead]} dead"
    selector = '{app="chaos", sender=~"%s"}' % "|".join(map(str, acknowledged))
    found, start = collections.Counter(), BEGIN_NS
    while page := [tuple(line) for stream in complete_response(node, "query_range", dead, query=selector, start=start, end=BEGIN_NS + 10 ** 9, limit=PAGE,
                                                               direction="forward") for line in stream["values"]]:
        found.update(page)
        start = max(int(at) for at, _ in page) + 1
    sent = collections.Counter(line for sender, count in acknowledged.items() for batch in range(count) for line in lines_of(sender, batch))
    rig.check(found == sent, f"{where}: missing {list(sent - found)[:3]}, too many {list(found - sent)[:3]}")
    series = complete_response(node, "query", dead, query=f"sum by (sender) (count_over_time({selector}[1m]))", time=BEGIN_NS + 10 ** 9)
    counted = {int(one["metric"]["sender"]): int(one["value"][1]) for one in series}
    rig.check(counted == {sender: count * LINES for sender, count in acknowledged.items()}, f"{where}: counted {counted} of {acknowledged} batches")


def wait_until_copied(nodes):
    def is_copied(node):
        shown = rig.ask(node.http, "GET", "/metrics").text().splitlines()
        return "flotilla_logs_alone_bytes 0" in shown and "flotilla_logs_whole 1" in shown
    rig.wait_until("every line is on two nodes", lambda: all(map(is_copied, nodes)), LIMIT_S, 0.1)


def run(args):
    rnd = random.Random(args.seed)
    with rig.Cluster(args.program, 3, start=False) as cluster:
        cuts = cluster.root / "cuts"
        cuts.write_bytes(bytes(queue_chaos.SIDES))
        for node in cluster.nodes:
            node.start = functools.partial(node.start, dev_cuts=cuts)
        cluster.start()
        senders, nemesis = Senders(cluster.nodes, args.seed), Nemesis(cluster.nodes, None, cuts, rnd)
        end, strokes = time.monotonic() + args.minutes * 60, 0
        while time.monotonic() < end or strokes < 2:
            senders.wait_progress()
            time.sleep(rnd.uniform(*queue_chaos.QUIET_S))
            cluster.none_has_ended()
            for node in cluster.nodes:
                node.wait_status()  # one that is stopped while it starts does not end in order
            nemesis.strike(strokes)
            strokes += 1
        senders.wait_progress()
        senders.end()
        for node in cluster.nodes:
            judge(node, senders.acknowledged)

        wiped, dead, last = rnd.sample(cluster.nodes, 3)
        wait_until_copied(cluster.nodes)
        wiped.kill()
        judge(last, senders.acknowledged, [wiped])
        shutil.rmtree(wiped.directory / "logs", ignore_errors=True)
        wiped.start()
        judge(last, senders.acknowledged)
        dead.kill()
        wiped.kill()
        rig.wait_until("a node alone takes lines", lambda: push(last, SENDERS, 0), LIMIT_S)
        judge(last, {SENDERS: 1}, [wiped, dead])
    faults = ", ".join(f"{count} {name}" for name, count in sorted(nemesis.counts.items()))
    print(f"logs: {sum(senders.acknowledged.values())} batches acknowledged in {sum(senders.pushes.values())} pushes; {faults}", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("program")
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--seed", type=int, default=int(os.environ.get("FLOTILLA_TEST_SEED", 0)) or random.SystemRandom().randrange(1, 10**9))
    args = parser.parse_args()
    print(f"logs: seed {args.seed}, {args.minutes:g} minutes", flush=True)
    run(args)


if __name__ == "__main__":
    main()
