#!/usr/bin/env python3
"""The stored access log has the lines of the access log file, during and after an upgrade from 8efb36d0.

access_log_test.py FLOTILLA: prints TAP. The cases are the stages of one upgrade, so each depends on those before it.
"""

import json
import pathlib
import queue
import subprocess
import sys
import threading
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import released  # noqa: E402
import rig  # noqa: E402
from gateway_rig import Origin  # noqa: E402
from rig import check, wait_until  # noqa: E402

NEW = pathlib.Path(sys.argv[1]).resolve()
STREAM = '{service_name="flotilla-gateway"}'
TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"
UUID = "123e4567-e89b-12d3-a456-426614174000"
REQUESTS = [b"GET /app/1 HTTP/1.1\r\nHost: shop\r\n\r\n"] * 20 + [
    f"GET /app/traced HTTP/1.1\r\nHost: shop\r\ntraceparent: 00-{TRACE}-00f067aa0ba902b7-01\r\n\r\n".encode(),
    f"DELETE /app/secret HTTP/1.1\r\nHost: other\r\nX-Request-Id: {UUID}\r\n\r\n".encode(),
    b'GET /app/"quoted" HTTP/1.1\r\nHost: shop\r\n\r\n',
    b"GET /nowhere HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n\r\n"]


def command(node: rig.Node, *args: str) -> list[Any]:
    return [NEW, *args, "--addr", f"127.0.0.1:{node.http}"]


def cli(*args: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command(cluster.nodes[1], *args), capture_output=True, text=True, timeout=120)


def file_lines() -> list[str]:
    return (cluster.root / "access.log").read_text().split("\n")[:-1]


def send_requests() -> list[str]:
    """Sends the requests on one connection, so that several end in the same millisecond. Returns all lines of the file."""
    before = len(file_lines())
    rig.talk(cluster.nodes[0].gateway, b"".join(REQUESTS))
    wait_until("the file has all requests", lambda: len(file_lines()) == before + len(REQUESTS))
    return file_lines()


def result(node: rig.Node, api: str, query: str) -> list[dict[str, Any]]:
    params = urllib.parse.urlencode({"query": query, "direction": "forward", "limit": 5000})
    answer = rig.ask(node.http, "GET", f"/loki/api/v1/{api}?{params}")
    return answer.json()["data"]["result"] if answer.status == 200 else []


def expect(node: rig.Node, lines: list[str]) -> None:
    """Waits until queries on the node return exactly these lines, in one stream and in order."""
    for needle in ("", TRACE, UUID, "quoted"):
        query, wanted = f'{STREAM} |= "{needle}" | drop detected_level', [line for line in lines if needle in line]
        wait_until(query, lambda query=query, wanted=wanted: wanted == [
            value[1] for stream in result(node, "query_range", query) for value in stream["values"]], pause_s=0.1)
    labels = {"service_name": "flotilla-gateway", "node": "n1"}
    for function, wanted in (("count_over_time", len(lines)), ("bytes_over_time", sum(map(len, lines)))):
        query = f"sum without (detected_level) ({function}({STREAM}[1h]))"
        wait_until(query, lambda query=query, wanted=wanted: [(labels, str(wanted))] == [
            (row["metric"], row["value"][1]) for row in result(node, "query", query)], pause_s=0.1)


def has_packs(node: rig.Node) -> bool:
    return any(b"__packed__" in path.read_bytes() for path in node.directory.glob("logs/*.seg"))


def a_released_node_reads_the_access_log_of_an_upgraded_node() -> None:
    first = cluster.nodes[0]
    instance = json.dumps({"Name": "app", "Address": "127.0.0.1", "Port": Origin().port})
    for path, body in (("/v1/agent/service/register", instance), ("/v1/flotilla/gateway", "routes: [{match: /app/*, to: app}]")):
        answer = rig.until_accepted(path, lambda path=path, body=body: rig.ask(first.http, "PUT", path, body), rig.server_error)
        check(answer.status == 200, answer.text())
    released.replace(cluster, first, NEW, access_log=cluster.root / "access.log")
    expect(cluster.nodes[1], send_requests())
    check(not any(map(has_packs, cluster.nodes)), "packs are stored below feature level 3")


def packs_are_read_together_with_the_older_lines() -> None:
    for node in cluster.nodes[1:]:
        released.replace(cluster, node, NEW)
    wait_until("the feature level is raised", lambda: cli("members", "level", "--raise").returncode == 0)
    wait_until("the first node knows it", lambda: cluster.nodes[0].status()["level"]["level"] >= 3)
    expect(cluster.nodes[1], send_requests())
    check(has_packs(cluster.nodes[0]), "no packs are stored")


def a_tail_on_another_node_shows_the_lines() -> None:
    shown: queue.Queue[str] = queue.Queue()
    with subprocess.Popen(command(cluster.nodes[2], "logs", "flotilla-gateway", "-f", "-n", "0"), stdout=subprocess.PIPE, text=True) as tail:
        try:
            threading.Thread(target=lambda: [shown.put(line) for line in tail.stdout or ()], daemon=True).start()
            wait_until("the tail shows a line", lambda: send_requests() and not shown.empty(), pause_s=0.5)
            line = shown.get()
            check(line[line.index("{"):-1] in file_lines(), line)
        finally:
            tail.kill()


def the_copy_has_the_lines_that_a_deletion_leaves() -> None:
    expect(cluster.nodes[1], file_lines())
    wait_until("the deletion is accepted", lambda: cli("log-deletions", "add", f'{STREAM} |= "/app/secret"', "--since", "1h").returncode == 0)
    wait_until("it is processed", lambda: {row["status"] for row in json.loads(cli("log-deletions", "ls", "--json").stdout)} == {"processed"}, 120, 0.2)
    left = [line for line in file_lines() if "/app/secret" not in line]
    expect(cluster.nodes[1], left)
    cluster.nodes[0].kill()
    expect(cluster.nodes[2], left)


if __name__ == "__main__":
    OLD = released.program(released.SECOND)
    if OLD is None:
        sys.exit(rig.skip_all(released.why_missing()))
    with rig.Cluster(OLD) as cluster:
        sys.exit(rig.run_cases([a_released_node_reads_the_access_log_of_an_upgraded_node, packs_are_read_together_with_the_older_lines,
                                a_tail_on_another_node_shows_the_lines, the_copy_has_the_lines_that_a_deletion_leaves]))
