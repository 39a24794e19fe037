#!/usr/bin/env python3
"""The metric store: migration from the released version, retention, its share of the disk, and repair.

metric_store_test.py FLOTILLA [CASE...]: prints TAP.
"""

import json
import os
import pathlib
import struct
import subprocess
import sys
import time
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import released  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from protobuf_fields import field, varint  # noqa: E402
from rig import check, wait_until  # noqa: E402

NEW = pathlib.Path(sys.argv[1]).resolve()
NOW = int(time.time())
DAY = 86400
LIMIT_S = 90
MANY_LABELS = {f"label_{number}": "x" for number in range(64)}


def series(name: str, seconds: range, **labels: str) -> bytes:
    pairs = b"".join(field(1, field(1, key.encode()) + field(2, text.encode())) for key, text in {"__name__": name, **labels}.items())
    return field(1, pairs + b"".join(field(2, b"\x09" + struct.pack("<d", 1) + b"\x10" + varint(second * 1000)) for second in seconds))


def days_ago(days: int, count: int) -> range:
    return range(NOW - days * DAY, NOW - days * DAY + count)


def push(node: rig.Node, path: str, body: bytes, kind: str) -> rig.Answer:
    return rig.until_accepted("the push", lambda: rig.ask(node.http, "POST", path, body, {"Content-Type": kind}), rig.server_error)


def write(node: rig.Node, request: bytes) -> rig.Answer:
    snappy = varint(len(request)) + b"\xfc" + struct.pack("<I", len(request) - 1) + request
    return push(node, "/prometheus/api/v1/write", snappy, "application/x-protobuf")


def push_lines(node: rig.Node, texts: list[str]) -> None:
    streams = [{"stream": {"service_name": "noisy"}, "values": [[str(time.time_ns()), text] for text in texts]}]
    equal(push(node, "/loki/api/v1/push", json.dumps({"streams": streams}).encode(), "application/json").status, 204)


def count_query(node: rig.Node, name: str, days: int) -> Any:
    query = urllib.parse.urlencode({"query": f"sum(count_over_time({name}[{days}d]))"})
    return rig.ask(node.http, "GET", f"/prometheus/api/v1/query?{query}").json()


def wait_count(node: rig.Node, name: str, wanted: int, days: int = 25) -> None:
    """Checks the first response without warnings. On a busy machine any node can be silent for a while."""
    def complete() -> Any:
        body = count_query(node, name, days)
        return body if body["status"] == "success" and "warnings" not in body else None

    equal([row["value"][1] for row in wait_until(f"a complete count of {name}", complete, LIMIT_S)["data"]["result"]], [str(wanted)])


def must(node: rig.Node, *args: str) -> None:
    command = [str(NEW), *args, f"--addr=127.0.0.1:{node.http}"]
    wait_until(" ".join(args), lambda: subprocess.run(command, capture_output=True, stdin=subprocess.DEVNULL).returncode == 0, LIMIT_S, 0.3)


def samples_of_the_released_version_move_to_the_metric_store() -> str | None:
    old = released.program(released.THIRD)
    if old is None:
        return released.why_missing()
    with rig.Cluster(old, 3) as cluster:
        nodes = cluster.nodes
        for node in nodes:
            equal(write(node, series("orders", days_ago(20, 100), node=str(node.number))).status, 204)
            push_lines(node, ["paid"])
        released.replace(cluster, nodes[0], NEW)
        equal(write(nodes[0], series("orders", days_ago(10, 100))).status, 204)
        check("upgrade to feature version 4" in write(nodes[0], series("wide", days_ago(1, 1), **MANY_LABELS)).text(), "an old node cannot read it")
        for node in nodes[:2]:
            wait_count(node, "orders", 400)
        check(not list(cluster.root.glob("n*/logs/metrics")), "the metric store prevents a rollback")
        for node in nodes[1:]:
            released.replace(cluster, node, NEW)
        must(nodes[0], "members", "level", "--raise")
        wait_count(nodes[1], "orders", 400)
        wait_until("the migration ends", lambda: len(list(cluster.root.glob("n*/logs/migrated"))) == 3, LIMIT_S)
        wait_count(nodes[2], "orders", 400)
        lines = urllib.parse.urlencode({"query": 'sum(count_over_time({service_name="noisy"}[1h]))'})
        wait_until("the log lines", lambda: '"3"' in rig.ask(nodes[0].http, "GET", f"/loki/api/v1/query?{lines}").text(), LIMIT_S)
        cluster.kill_all()
        for node in nodes:
            for path in (node.directory / "logs").glob("*-*"):
                path.unlink()
            node.start(logs_retention="1h", metrics_retention="100d")
        cluster.wait_settled()
        wait_count(nodes[0], "orders", 400)
    return None


def the_samples_of_a_removed_node_get_two_copies_again() -> None:
    with rig.Cluster(NEW, 3) as cluster:
        first, second, leaver = cluster.nodes
        equal(write(leaver, series("orders", days_ago(1, 100))).status, 204)
        blocks = f"logs/metrics/*{leaver.wait_status()['node']['storage_id']}.part"
        must(first, "members", "remove", str(leaver.number))
        leaver.kill()
        wait_until("two copies", lambda: all(list(node.directory.glob(blocks)) for node in (first, second)), LIMIT_S)
        wait_count(second, "orders", 100)


def a_flood_of_logs_evicts_no_sample_of_the_first_push() -> None:
    with rig.Cluster(NEW, 1, start=False) as cluster:
        node = cluster.nodes[0]
        node.start(logs_disk="64MiB")
        request = series("orders", days_ago(390, 20000), **MANY_LABELS)

        def first_push() -> rig.Answer | None:
            try:
                return write(node, request)
            except OSError:
                return None

        equal(wait_until("the node listens", first_push, LIMIT_S, 0.001).status, 204)
        check("raise --metrics-retention" in write(node, series("orders", days_ago(398, 1))).text(), "an expired sample is accepted")
        while "logs_evicted" not in node.log():
            push_lines(node, [os.urandom(100000).hex() for _ in range(20)])
        wait_count(node, "orders", 20000, 395)


def evicted_metrics_are_reported() -> None:
    with rig.Cluster(NEW, 1, start=False) as cluster:
        node = cluster.nodes[0]
        node.start(metrics_disk="8MiB")
        cluster.wait_leader()
        equal(write(node, series("orders", days_ago(20, 1))).status, 204)
        while "metrics_evicted" not in node.log():
            equal(write(node, b"".join(series("filler", days_ago(10, 1), id=os.urandom(15000).hex()) for _ in range(20))).status, 204)
        wait_until("the problem", lambda: "metrics_evicted" in rig.ask(node.http, "GET", "/v1/flotilla/problems").text(), LIMIT_S)
        check("--metrics-disk" in json.dumps(count_query(node, "orders", 25)), count_query(node, "orders", 25))
        equal(write(node, series("recent", days_ago(1, 5))).status, 204)
        wait_count(node, "recent", 5, 2)


CASES = [samples_of_the_released_version_move_to_the_metric_store, the_samples_of_a_removed_node_get_two_copies_again,
         a_flood_of_logs_evicts_no_sample_of_the_first_push, evicted_metrics_are_reported]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
