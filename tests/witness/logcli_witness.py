#!/usr/bin/env python3
"""Loki's own command line at a node: lines in batches, numbers, labels, series, stats, a tail.

logcli_witness.py FLOTILLA LOGCLI: prints TAP.
"""

import json
import pathlib
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import rig  # noqa: E402
from rig import check  # noqa: E402

ORDERS = '{service_name="orders"}'
COUNT = 2500


def command(*args):
    return [sys.argv[2], f"--addr=http://127.0.0.1:{NODE.http}", "--quiet", *args]


def logcli(*args):
    return subprocess.run(command(*args), stdout=subprocess.PIPE, text=True, check=True, timeout=60).stdout


def push(service, texts):
    now = time.time_ns() - len(texts)
    streams = [{"stream": {"service_name": service}, "values": [[str(now + number), text] for number, text in enumerate(texts)]}]
    check(rig.ask(NODE.http, "POST", "/loki/api/v1/push", json.dumps({"streams": streams}), {"Content-Type": "application/json"}).status == 204, "a push")


def lines_come_in_batches_each_once():
    got = logcli("query", ORDERS, "--limit=0", "--batch=1000", "--forward", "--output=raw").splitlines()
    check(got == [f"total={number}" for number in range(COUNT)], got[:5])


def numbers_are_of_an_instant_and_of_steps():
    query = f"sum(count_over_time({ORDERS} | logfmt | total < 10 [2h]))"
    check(json.loads(logcli("instant-query", query))[0]["value"][1] == "10", "an instant")
    check(json.loads(logcli("query", query, "--step=1m"))[0]["values"][-1][1] == "10", "the last step")


def streams_are_listed_and_counted():
    check("service_name" in logcli("labels").split() and "orders" in logcli("labels", "service_name").split(), "labels")
    check(ORDERS in logcli("series", "{}") and f"entries: {COUNT}" in logcli("stats", ORDERS), "series and stats")


def a_tail_shows_what_comes():
    push("live", ["before"])
    with subprocess.Popen(["timeout", "60", *command("query", '{service_name="live"}', "--tail", "--output=raw")], stdout=subprocess.PIPE, text=True) as tail:
        first = tail.stdout.readline()
        push("live", ["after"])
        second = tail.stdout.readline()
        tail.terminate()
    check((first, second) == ("before\n", "after\n"), (first, second))


if __name__ == "__main__":
    with rig.Cluster(sys.argv[1], 1) as cluster:
        NODE = cluster.nodes[0]
        push("orders", [f"total={number}" for number in range(COUNT)])
        sys.exit(rig.run_cases([lines_come_in_batches_each_once, numbers_are_of_an_instant_and_of_steps, streams_are_listed_and_counted,
                                a_tail_shows_what_comes]))
