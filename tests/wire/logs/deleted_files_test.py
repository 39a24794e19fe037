#!/usr/bin/env python3
"""Queries of logs, metrics and traces after an operator has deleted files. Output is TAP.

usage: deleted_files_test.py FLOTILLA
"""

import json
import pathlib
import sys
import time
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
WARNING = "a file is missing or corrupt on node"
TRACE = "ab" * 16
STORES = ("logs", "logs/metrics")


def push_everything(node: rig.Node) -> list[str]:
    """Returns the queries for the pushed log entry, sample and span. Each response contains "precious"."""
    now = time.time_ns()
    sample = {"name": "precious", "gauge": {"dataPoints": [{"timeUnixNano": now, "asInt": 1}]}}
    span = {"traceId": TRACE, "spanId": "cd" * 8, "name": "precious", "startTimeUnixNano": now, "endTimeUnixNano": now + 1}
    for path, body in (("/loki/api/v1/push", {"streams": [{"stream": {"app": "shop"}, "values": [[str(now), "precious"]]}]}),
                       ("/otlp/v1/metrics", {"resourceMetrics": [{"scopeMetrics": [{"metrics": [sample]}]}]}),
                       ("/otlp/v1/traces", {"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]})):
        response = rig.ask(node.http, "POST", path, json.dumps(body), {"Content-Type": "application/json"})
        check(response.status in (200, 204), f"{path}: {response.text()}")
    return ["/loki/api/v1/query_range?query=" + urllib.parse.quote('{app="shop"}'),
            f"/prometheus/api/v1/query?query=precious&time={now // 10**9 + 1}", f"/v1/flotilla/traces/{TRACE}"]


def files(node: rig.Node, pattern: str) -> list[pathlib.Path]:
    return [path for store in STORES for path in (node.directory / store).glob(pattern)]


def corrupt_and_delete_files(node: rig.Node) -> list[pathlib.Path]:
    """Corrupts the pushed data of a stopped node, and follows the recovery guide. Returns the deleted parts."""
    parts = [path.rename(path.with_suffix(".part")) for path in files(node, "*.seg") if b"precious" in path.read_bytes()]
    for path in parts:
        path.write_bytes(b"garbage" * 100)
    node.start()
    wait_until("both stores record the corruption", lambda: len(files(node, "suspect")) == len(STORES))
    node.stop()
    for path in parts:
        path.unlink()
    node.start()
    node.wait_status()
    return parts


def response_to(node: rig.Node, query: str) -> str:
    return rig.ask(node.http, "GET", query).text()


def wait_for_warnings(node: rig.Node, queries: list[str]) -> None:
    for query in queries:
        wait_until(f"a warning in {query}", lambda query=query: WARNING in response_to(node, query))


def queries_warn_until_a_replica_repairs_the_loss() -> None:
    with rig.Cluster(PROGRAM, 3) as cluster:
        node, holder, other = cluster.nodes
        wait_until("the feature version", lambda: node.wait_status()["level"]["level"] > 1)
        other.stop()
        wait_until("a follower", lambda: all(node.wait_status()[store]["follower"] == holder.number for store in ("logs", "metrics")))
        queries = push_everything(node)
        wait_until("the replicas", lambda: all(node.wait_status()[store]["alone_bytes"] == 0 for store in ("logs", "metrics")))
        holder.stop()
        node.stop()
        for path in files(other, "*.seg"):  # It may have been the first follower.
            path.unlink()
        for path in files(other, "files") + files(node, "files"):  # The node has written on since its follower stopped.
            path.unlink()
        other.start()
        parts = corrupt_and_delete_files(node)
        wait_for_warnings(other, queries)
        node.kill()
        node.start()
        node.wait_status()
        wait_for_warnings(node, queries)
        later = response_to(node, f"{queries[0]}&start={time.time_ns()}&end={time.time_ns() + 10**9}")
        check("success" in later and WARNING not in later, f"a later time range is not affected: {later}")

        holder.start()
        wait_until("the log file is back", parts[0].exists)
        for query in queries:
            wait_until(f"the data of {query}", lambda query=query: "precious" in response_to(node, query))
            wait_until(f"no warning in {query}", lambda query=query: WARNING not in response_to(node, query))


def queries_warn_after_intact_files_were_deleted() -> None:
    with rig.Cluster(PROGRAM, 1) as cluster:
        (node,) = cluster.nodes
        wait_until("the feature version", lambda: node.wait_status()["level"]["level"] >= 6)
        queries = push_everything(node)
        wait_until("both stores list their files", lambda: len(files(node, "files")) == len(STORES))
        node.stop()
        for path in files(node, "*-*"):
            path.unlink()
        node.start()
        node.wait_status()
        wait_for_warnings(node, queries)


def a_shorter_replica_does_not_repair_a_corrupt_header() -> None:
    with rig.Cluster(PROGRAM, 3) as cluster:
        node, *others = cluster.nodes
        wait_until("the feature version", lambda: node.wait_status()["level"]["level"] >= 6)
        wait_until("a follower", lambda: node.wait_status()["logs"]["follower"])
        push_everything(node)
        query = push_everything(node)[0]
        wait_until("the replica", lambda: node.wait_status()["logs"]["alone_bytes"] == 0 and (node.directory / "logs/files").exists())
        for other in others:
            other.kill()
            (other.directory / "logs/files").unlink(missing_ok=True)
        replicas = {path: path.read_bytes() for other in others for path in other.directory.glob("logs/*.seg")}
        node.stop()
        for path, data in replicas.items():
            if b"precious" in data:
                path.write_bytes(data[:data.rindex(b"precious")])
                (node.directory / "logs" / path.name).unlink(missing_ok=True)
                (node.directory / "logs" / path.name).with_suffix(".part").write_bytes(b"garbage" * 100)
        for one in cluster.nodes:
            one.start()
        node.wait_status()
        wait_for_warnings(node, [query])


if __name__ == "__main__":
    sys.exit(rig.run_cases([queries_warn_until_a_replica_repairs_the_loss, queries_warn_after_intact_files_were_deleted,
                            a_shorter_replica_does_not_repair_a_corrupt_header]))
