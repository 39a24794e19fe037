#!/usr/bin/env python3
"""PromQL and LogQL metric queries on three nodes with tokens on. metrics_query_test.py FLOTILLA: prints TAP.

The cluster starts with the released version and is upgraded, so each case depends on those before it.
"""

import concurrent.futures
import json
import pathlib
import socket
import struct
import subprocess
import sys
import time
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from protobuf_fields import field, varint  # noqa: E402
from rig import check, wait_until  # noqa: E402

NEW = pathlib.Path(sys.argv[1]).resolve()
NOW = int(time.time()) - 60
DAY = 86400
PROMETHEUS, LOKI = "/prometheus/api/v1/", "/loki/api/v1/"
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
LOKI_PORT = rig.free_ports(1)[0]
TOKEN: dict[str, str] = {}

Series = tuple[dict[str, str], range]


def push(at: int, path: str, body: bytes, kind: str) -> None:
    headers = {**TOKEN, "Content-Type": kind}
    answer = rig.until_accepted("the push", lambda: rig.ask(CLUSTER.nodes[at].http, "POST", path, body, headers), rig.server_error)
    check(answer.status == 204, answer.text())


def write(at: int, *series: Series) -> None:
    """Writes counters whose value is their time, so that each grows by 1 a second."""
    def sample(second: int) -> bytes:
        return field(2, b"\x09" + struct.pack("<d", second) + b"\x10" + varint(second * 1000))

    request = b"".join(field(1, b"".join(field(1, field(1, name.encode()) + field(2, text.encode())) for name, text in sorted(labels.items()))
                             + b"".join(map(sample, seconds))) for labels, seconds in series)
    push(at, PROMETHEUS + "write", varint(len(request)) + b"\xfc" + struct.pack("<I", len(request) - 1) + request, "application/x-protobuf")


def post(at: int, path: str, **params: object) -> rig.Answer:
    return rig.ask(CLUSTER.nodes[at].http, "POST", path, urllib.parse.urlencode(params, doseq=True), {**TOKEN, **FORM}, timeout_s=120)


def complete(at: int, path: str, **params: object) -> Any:
    """Returns the data of the first response that is not partial. On a busy machine any node can be silent for a while."""
    def attempt() -> list[Any]:
        answer = post(at, path, **params)
        check(answer.status == 200, answer.text())
        return [] if "X-Flotilla-Partial" in answer.headers else [answer.json()["data"]]

    return wait_until("a complete response", attempt)[0]


def values(at: int, query: str, api: str = PROMETHEUS) -> list[float]:
    return [round(float(row["value"][1]), 3) for row in complete(at, api + "query", query=query, time=NOW)["result"]]


def pods(count: int) -> str:
    return "|".join(f"checkout-7d9f8b6c5d-{i:05}" for i in range(count))


def a_mixed_cluster_answers_on_old_and_new_nodes() -> None:
    for at in range(3):
        write(at, ({"__name__": "early", "pod": "checkout-7d9f8b6c5d-00001"}, range(NOW - 30 * at, NOW - 600, -90)))
    released.replace(CLUSTER, CLUSTER.nodes[0], NEW, loki=f"127.0.0.1:{LOKI_PORT}")
    CLUSTER.wait_query_connections()
    equal([values(at, "count_over_time(early[1h])") for at in range(3)], [[20]] * 3)
    answer = post(0, PROMETHEUS + "query", query=f'early{{pod=~"{pods(3000)}"}}')
    check(answer.status == 422 and "upgrade all nodes" in answer.text(), answer.text())


def a_series_continues_after_the_upgrade() -> None:
    def cli(*args: object) -> int:
        return subprocess.run([NEW, *map(str, args), f"--addr=127.0.0.1:{CLUSTER.nodes[0].http}"], capture_output=True, check=False).returncode

    for node in CLUSTER.nodes[1:]:
        released.replace(CLUSTER, node, NEW)
    CLUSTER.wait_query_connections()
    wait_until("the feature version is raised", lambda: cli("members", "level", "--raise") == 0)
    equal(cli("access", "init", "--save", CLUSTER.root / "token"), 0)
    TOKEN["Authorization"] = "Bearer " + (CLUSTER.root / "token").read_text().strip()
    for node in CLUSTER.nodes:
        wait_until("tokens are on", lambda port=node.http: [rig.ask(port, "GET", PROMETHEUS + "labels", headers=headers).status
                                                            for headers in (None, TOKEN)] == [403, 200])
    write(1, ({"__name__": "early", "pod": "checkout-7d9f8b6c5d-00001"}, range(NOW - 900, NOW + 1, 30)))
    equal([values(at, "count_over_time(early[1h])") for at in range(3)], [[31]] * 3)


def samples_through_several_nodes_count_once() -> None:
    """`balanced` reaches the nodes in turn, and every fourth sample is sent to all. Each `pinned` series stays with one node."""
    for at in range(3):
        balanced = [{"__name__": "balanced", "id": str(i)} for i in range(4)]
        write(at, *[(labels, range(NOW - 600 * at, NOW - 28 * DAY, -1800)) for labels in balanced])
        write(at, *[(labels, range(NOW, NOW - 28 * DAY, -2400)) for labels in balanced])
        write(at, *[({"__name__": "pinned", "id": f"{at}-{i}"}, range(NOW, NOW - 120, -60)) for i in range(4000)])
    for at in range(3):
        equal(values(at, "sum(count_over_time(balanced[28d]))"), [4 * 28 * 144])
        equal(values(at, "sum(increase(balanced[28d]))"), [4 * 28 * DAY])
        equal(values(at, "sum(rate(pinned[2m])) + count(balanced)"), [12004])


def large_results_and_listings_are_complete() -> None:
    equal(len(values(0, "pinned")), 12000)
    equal(len(complete(1, PROMETHEUS + "series", **{"match[]": ["pinned", "balanced"]})), 12004)
    equal(len(complete(2, PROMETHEUS + "label/id/values", **{"match[]": "pinned"})), 12000)
    equal(complete(2, PROMETHEUS + "labels", **{"match[]": ["early", "pinned"]}), ["__name__", "id", "pod"])
    equal(complete(0, PROMETHEUS + "label/__name__/values", start=NOW - 2 * DAY, end=NOW - DAY), ["balanced"])
    equal(complete(0, PROMETHEUS + "label/U___69_d/values", **{"match[]": "balanced"}), ["0", "1", "2", "3"])
    limited = post(0, PROMETHEUS + "label/id/values", limit=2, **{"match[]": "balanced"}).json()
    check(limited["data"] == ["0", "1"] and "results truncated due to limit" in limited["warnings"], limited)
    streams = [{"stream": {"service_name": "many", "id": str(i)}, "values": [[f"{NOW}000000000", "text"]]} for i in range(600)]
    push(1, LOKI + "push", json.dumps({"streams": streams}).encode(), "application/json")
    equal(len(values(0, 'count_over_time({service_name="many"}[1m])', LOKI)), 600)


def queries_beyond_the_capacity_wait_their_turn() -> None:
    queries = ["count(last_over_time(balanced[2d]))", "count(balanced)"] * 80
    with concurrent.futures.ThreadPoolExecutor(len(queries)) as pool:
        equal(list(pool.map(lambda query: values(0, query), queries)), [[4]] * len(queries))


def a_query_that_reaches_its_timeout_fails() -> None:
    def timed_out(api: str, query: str) -> rig.Answer | None:
        answer = post(0, api + "query_range", query=query, start=NOW - 3000, end=NOW, step=1, timeout="1ms")
        check(answer.status != 200 or "time limit" not in answer.text(), "a partial result")
        return answer if answer.status not in (200, 429) else None

    answer = wait_until("PromQL times out", lambda: timed_out(PROMETHEUS, "sum(rate(pinned[1h]))"))
    equal((answer.status, answer.json()["errorType"]), (503, "timeout"))
    answer = wait_until("LogQL times out", lambda: timed_out(LOKI, 'max(rate({service_name="many"}[1h]))'))
    equal((answer.status, answer.headers["X-Flotilla-Reason"]), (504, "timeout"))


def long_queries_run_in_urls_and_forms() -> None:
    def get(port: int, path: str, text: str, size: int) -> rig.Answer:
        params = urllib.parse.urlencode({"query": text, "time": NOW})
        return rig.ask(port, "GET", f"{path}?{params}&{'x' * (size - len(params) - 1)}", headers=TOKEN)

    most = limits.value("HTTP_LONG_QUERY_MAX")
    promql, logql = f'count(early{{pod=~"({pods(5000)})"}})', f'sum(count_over_time({{service_name=~"({pods(5000)}|man).*"}}[1m]))'
    for port in (CLUSTER.nodes[0].http, LOKI_PORT):
        equal(get(port, PROMETHEUS + "query", promql, most).json()["data"]["result"][0]["value"][1], "1")
    equal(get(LOKI_PORT, LOKI + "query", logql, 0).json()["data"]["result"][0]["value"][1], "600")
    equal(values(1, f'count(early{{pod=~"{pods(37000)}"}})'), [1])
    equal(values(1, "count(early)".ljust(limits.value("QL_TEXT_MAX"))), [1])
    equal(post(1, PROMETHEUS + "query", query="count(early)".ljust(limits.value("QL_TEXT_MAX") + 1)).status, 400)
    equal(get(LOKI_PORT, PROMETHEUS + "query", "1", most + 1).status, 414)
    equal(get(CLUSTER.nodes[0].http, "/v1/kv/key", "1", 10000).status, 414)


def a_long_url_may_be_divided_anywhere() -> None:
    """The request line ends just past its ordinary limit, and another request follows it."""
    for surplus in (1, 5, 9, 10, 200):
        start = f"GET {PROMETHEUS}query?query=7&"
        line = start.ljust(limits.value("HTTP1_START_LINE_MAX") + surplus - len(" HTTP/1.1"), "x") + " HTTP/1.1"
        fields = f"\r\nHost: localhost\r\nAuthorization: {TOKEN['Authorization']}\r\n"
        data = f"{line}{fields}\r\n{start} HTTP/1.1{fields}Connection: close\r\n\r\n".encode()
        with socket.create_connection(("127.0.0.1", LOKI_PORT), timeout=60) as conn:
            conn.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for at in range(0, len(data), 8 * surplus):
                conn.sendall(data[at:at + 8 * surplus])
            equal(conn.makefile("rb").read().count(b',"7"]'), 2)


def copies_answer_for_a_node_that_is_down() -> None:
    wait_until("every file has a copy", lambda: all(
        {"flotilla_logs_alone_bytes 0", "flotilla_metric_store_unreplicated_bytes 0"}
        <= set(rig.ask(node.http, "GET", "/metrics", headers=TOKEN).text().splitlines()) for node in CLUSTER.nodes))
    CLUSTER.nodes[2].kill()
    for at in range(2):
        for query, wanted in (("sum(count_over_time(balanced[28d]))", 4 * 28 * 144), ("count(pinned)", 12000), ("count_over_time(early[1h])", 31)):
            equal((query, complete(at, PROMETHEUS + "query", query=query, time=NOW)["result"][0]["value"][1]), (query, str(wanted)))


CASES = [a_mixed_cluster_answers_on_old_and_new_nodes,
         a_series_continues_after_the_upgrade,
         samples_through_several_nodes_count_once,
         large_results_and_listings_are_complete,
         queries_beyond_the_capacity_wait_their_turn,
         a_query_that_reaches_its_timeout_fails,
         long_queries_run_in_urls_and_forms,
         a_long_url_may_be_divided_anywhere,
         copies_answer_for_a_node_that_is_down]

if __name__ == "__main__":
    OLD = released.program(released.THIRD)
    if OLD is None:
        sys.exit(rig.skip_all(released.why_missing()))
    with rig.Cluster(OLD) as CLUSTER:
        sys.exit(rig.run_cases(CASES))
