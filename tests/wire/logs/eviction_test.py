#!/usr/bin/env python3
"""Log storage on three nodes when space is short: floods of single senders, and one full disk. Output is TAP.

usage: eviction_test.py FLOTILLA FAULTFS_LIBRARY [CASE...]
"""

import base64
import json
import os
import pathlib
import socket
import sys
import time
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import faultfs  # noqa: E402
import rig  # noqa: E402
from measurements import metric_sum  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM, LIBRARY = (pathlib.Path(argument).resolve() for argument in sys.argv[1:3])
JSON = {"Content-Type": "application/json"}
LIMIT = 64 << 20


def push_loki(node: rig.Node, service: str, texts: list[str]) -> int:
    values = [[str(time.time_ns()), text] for text in texts]
    body = json.dumps({"streams": [{"stream": {"service_name": service, "app": service}, "values": values}]})
    return rig.ask(node.http, "POST", "/loki/api/v1/push", body.encode(), JSON).status


def push_otlp(node: rig.Node, service: str, texts: list[str]) -> int:
    """The texts are attributes, which the statistics of a log file do not count."""
    records = [{"timeUnixNano": str(time.time_ns()), "body": {"stringValue": "x"},
                "attributes": [{"key": "payload", "value": {"stringValue": text}}]} for text in texts]
    resource = {"attributes": [{"key": "service.name", "value": {"stringValue": service}}]}
    body = json.dumps({"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": records}]}]})
    return rig.ask(node.http, "POST", "/otlp/v1/logs", body.encode(), JSON).status


def random_texts(count: int = 256) -> list[str]:
    return [base64.b64encode(os.urandom(3000)).decode() for _ in range(count)]


def query(node: rig.Node, text: str) -> dict:
    def attempt() -> dict | None:
        response = rig.ask(node.http, "GET", "/loki/api/v1/query_range?" + urllib.parse.urlencode({"query": text, "limit": 10}))
        return response.json() if response.status == 200 else None

    return wait_until("a result", attempt)


def texts_of(node: rig.Node, service: str) -> set[str]:
    return {value[1] for stream in query(node, f'{{service_name="{service}"}}')["data"]["result"] for value in stream["values"]}


def warns_of_eviction(node: rig.Node, text: str) -> bool:
    return any("were evicted" in warning for warning in query(node, text).get("warnings", []))


def a_flood_evicts_only_its_own_logs_on_every_node() -> None:
    with rig.Cluster(PROGRAM, 3, start=False) as cluster:
        first, second, third = cluster.nodes
        (syslog,) = rig.free_ports(1)
        for node in cluster.nodes:
            node.start(logs_disk="64MiB", syslog=f"127.0.0.1:{syslog}" if node is third else "off")
        cluster.wait_settled()
        for node in cluster.nodes:
            wait_until("a follower", lambda node=node: metric_sum(node.http, "flotilla_logs_follower"), rig.START_LIMIT_S)
            wait_until("a push", lambda node=node: push_loki(node, "payments", [f"charged at {node.number}"]) == 204)
        quiet = {f"charged at {node.number}" for node in cluster.nodes}

        def flood() -> bool:
            push_loki(first, "by-loki", random_texts())
            push_otlp(second, "by-otlp", random_texts())
            connection.sendall("".join(f"<14>by-syslog: {text}\n" for text in random_texts()).encode())
            return all(f"sender=by-{name}" in node.log() for name, node in zip(("loki", "otlp", "syslog"), cluster.nodes))

        with socket.create_connection(("127.0.0.1", syslog), timeout=60) as connection:
            wait_until("each node evicts the flood that it receives", flood, 240)
        for node in cluster.nodes:
            wait_until("the limit holds", lambda node=node: metric_sum(node.http, "flotilla_logs_disk_bytes") <= LIMIT, 60)
            wait_until("the quiet service's lines", lambda node=node: texts_of(node, "payments") == quiet)
        for text in ('{service_name="by-otlp"}', '{app="by-loki"} |= "no such text"', 'count_over_time({service_name=~".*syslog"}[1h])'):
            wait_until(f"a warning for {text}", lambda text=text: warns_of_eviction(first, text))
        check(not warns_of_eviction(first, '{service_name="payments"}'), "other senders get no warning")
        wait_until("the problem", lambda: "Recent logs of by-otlp" in rig.ask(third.http, "GET", "/v1/flotilla/problems").text())
        first.kill()
        wait_until("the copies have the quiet service's lines", lambda: texts_of(second, "payments") == quiet)


def a_node_with_a_full_disk_has_another_node_store_its_logs() -> None:
    with rig.Cluster(PROGRAM, 3, start=False) as cluster:
        disks = [faultfs.Disk(LIBRARY, node.directory) for node in cluster.nodes]
        for node, disk in zip(cluster.nodes, disks):
            node.start(disk.prefix(), loop="epoll")
        cluster.wait_settled()
        full, second, _ = cluster.nodes
        wait_until("a push", lambda: push_loki(full, "early", ["stored here"]) == 204, rig.START_LIMIT_S)
        for disk in disks:
            disk.leave(60)
        wait_until("a push fails if all disks are full", lambda: push_loki(full, "late", ["late"]) in (503, 507), 60)
        wait_until("the newest logs stay", lambda: texts_of(full, "early") == {"stored here"})
        for disk in disks[1:]:
            disk.set()
        wait_until("a large push", lambda: push_loki(full, "large", random_texts()) == 204, 60)
        wait_until("a push", lambda: push_loki(full, "payments", ["charged"]) == 204, 60)
        for node in (full, second):
            wait_until("the line", lambda node=node: texts_of(node, "payments") == {"charged"})
        check(0 < metric_sum(full.http, "flotilla_logs_disk_bytes") < 700_000, "the full node keeps its logs, and stores no more")
        check(not warns_of_eviction(full, '{service_name="early"}') and "metrics_evicted" not in full.log(), "data was evicted")


CASES = [a_flood_evicts_only_its_own_logs_on_every_node, a_node_with_a_full_disk_has_another_node_store_its_logs]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[3:] or case.__name__ in sys.argv[3:]]))
