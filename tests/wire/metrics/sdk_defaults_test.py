#!/usr/bin/env python3
"""What SDKs send by default, on three nodes: workers that share a series, deltas, exponential histograms, and reports of dropped data.

sdk_defaults_test.py FLOTILLA [CASE...]: prints TAP. The cases share one cluster; the last one turns tokens on. Standard library only.
"""

import contextlib
import json
import math
import pathlib
import socket
import struct
import subprocess
import sys
import time
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
import rules_rig  # noqa: E402
from assertions import equal  # noqa: E402
from protobuf_fields import field, varint  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
NOW = int(time.time())
DELTA, CUMULATIVE = 1, 2
SYSLOG_PORT = rig.free_ports(1)[0]
Json = dict[str, Any]


def point(start: float, end: float, **members: object) -> Json:
    """The times are in seconds after NOW."""
    return {"startTimeUnixNano": NOW * 10**9 + round(start * 10**9), "timeUnixNano": NOW * 10**9 + round(end * 10**9), **members}


def metric(name: str, kind: str, temporality: int, *points: Json, monotonic: bool = True) -> Json:
    return {"name": name, kind: {"aggregationTemporality": temporality, "isMonotonic": monotonic, "dataPoints": points}}


def post(path: str, body: bytes, at: int, headers: dict[str, str]) -> rig.Answer:
    return rig.until_accepted(path, lambda: rig.ask(CLUSTER.nodes[at % 3].http, "POST", path, body, headers), rig.server_error)


def export(at: int, *scopes: Json, service: str = "shop") -> rig.Answer:
    resource = {"attributes": [{"key": "service.name", "value": {"stringValue": service}}]}
    body = json.dumps({"resourceMetrics": [{"resource": resource, "scopeMetrics": scopes}]})
    return post("/otlp/v1/metrics", body.encode(), at, {"Content-Type": "application/json"})


def send(at: int, *metrics: Json) -> None:
    equal(export(at, {"metrics": metrics}).json(), {})


def read(path: str, **params: object) -> Any:
    """Returns the data of the first response without warnings. On a busy machine any node can be silent for a while."""
    def attempt() -> list[Any]:
        answer = rig.ask(CLUSTER.nodes[2].http, "GET", f"/prometheus/api/v1/{path}?{urllib.parse.urlencode(params)}")
        check(answer.status == 200, answer.text())
        return [] if "warnings" in answer.json() else [answer.json()["data"]]

    return wait_until("a response without warnings", attempt)[0]


def becomes(query: str, *wanted: float, at: int = 0) -> None:
    def found() -> list[float]:
        return sorted(float(row["value"][1]) for row in read("query", query=query, time=NOW + at)["result"])

    def agrees(values: list[float]) -> bool:
        return len(values) == len(wanted) and all(math.isclose(a, b, rel_tol=1e-6) for a, b in zip(values, wanted))

    with contextlib.suppress(rig.Failure):
        wait_until(query, lambda: agrees(found()), 20, 0.1)
        return
    check(agrees(found()), f"{query}: {found()}, not {wanted}")


def workers_with_one_resource_add_up_in_one_series() -> None:
    for worker, before in enumerate((900, 4000, 20)):
        points = [point(-3600 - worker, -290 + 60 * step + worker, asInt=before + 6 * step) for step in range(5)]
        send(worker, metric("orders", "sum", CUMULATIVE, *points[::2]))
        send(worker + 1, metric("orders", "sum", CUMULATIVE, *points[1::2]))
    becomes("orders_total", 4920 + 3 * 24)
    becomes("increase(orders_total[5m])", 3 * 30)
    equal(read("series", **{"match[]": "orders_total"}), [{"__name__": "orders_total", "job": "shop"}])


def libraries_with_one_metric_name_are_kept_apart() -> None:
    scopes = [{"scope": {"name": name}, "metrics": [metric("calls", "sum", CUMULATIVE, point(-900, -1, asInt=value)),
                                                    metric("pool", "gauge", 0, point(0, -1, asInt=value))]}
              for name, value in (("redis", 2), ("mysql", 5))]
    equal(export(0, *scopes).json(), {})
    becomes("calls_total", 7)
    becomes('pool{otel_scope_name="redis"}', 2)


def deltas_count_once_in_any_order_on_any_node_and_after_a_restart() -> None:
    def batch(end: int, count: int) -> list[Json]:
        return [metric("parcels", "sum", DELTA, point(end - 60, end, asInt=count)),
                metric("carts", "sum", DELTA, point(end - 60, end, asInt=4 - count), monotonic=False),
                metric("weight", "histogram", DELTA, point(end - 60, end, count=2 * count, sum=count, explicitBounds=[1, 2], bucketCounts=[count, count, 0]))]

    for at, (end, count) in enumerate([(-10, 3), (-7200, 10), (-10, 3), (-200, 1)]):
        send(at, *batch(end, count))
    CLUSTER.nodes[1].stop()
    CLUSTER.nodes[1].start()
    CLUSTER.wait_caught_up(CLUSTER.nodes[1])
    send(1, *batch(-200, 1), *batch(-100, 2))
    for query, wanted in [("parcels_total", 16), ("increase(parcels_total[5m])", 6), ("rate(parcels_total[1m])", 0.05), ("sum(carts)", 0),
                          ("carts offset 2m", -3), ("weight_count", 32), ("histogram_quantile(0.75, rate(weight_bucket[5m]))", 1.5),
                          ("parcels_total / on() group_left weight_sum", 1)]:
        becomes(query, wanted)
    rows = read("query_range", query="increase(parcels_total[100s])", start=NOW - 300, end=NOW, step=100)["result"]
    equal([round(float(value), 6) for _, value in rows[0]["values"]], [0, 1, 2, 3])
    rows = read("query_range", query="parcels_total", start=NOW - 7000, end=NOW + 1000, step=4000)["result"]
    equal([value for _, value in rows[0]["values"]], ["10", "10", "16"])


def quiet_deltas_stay_visible_for_a_day() -> None:
    send(0, metric("refunds", "sum", DELTA, point(-100060, -100000, asInt=2)))
    send(1, metric("refunds", "sum", DELTA, point(-7260, -7200, asInt=3)))
    send(1, metric("delays", "exponentialHistogram", DELTA, point(-960, -900, count=4, sum=0, zeroCount=4)))
    for is_restarted in (False, True):
        if is_restarted:
            CLUSTER.nodes[1].stop()
            CLUSTER.nodes[1].start()
            CLUSTER.wait_query_connections()
        for query, wanted in [("refunds_total", 5), ("increase(refunds_total[5m])", 0), ("histogram_count(delays)", 4),
                              ("histogram_count(rate(delays[5m]))", 0), ("refunds_total offset 5h", 2)]:
            becomes(query, wanted)
        becomes("refunds_total", 5, at=79000)
        becomes("refunds_total", at=80000)


def workers_that_overwrite_a_counter_give_a_warning_instead_of_a_rate() -> None:
    points = [point(-3600, -100 + 15 * step + worker / 10, asInt=total) for step in range(6) for worker, total in enumerate((0, 94, 110, 96))]
    export(0, {"metrics": [metric("visits", "sum", CUMULATIVE, *points)]}, service="preloaded")
    target = "/prometheus/api/v1/query?" + urllib.parse.urlencode({"query": "sum(increase(visits_total[2m]))", "time": NOW})
    for node in CLUSTER.nodes:
        found = wait_until("a warning", lambda node=node: "service.instance.id" in (answer := rig.ask(node.http, "GET", target)).text() and answer.json())
        equal(found["data"]["result"], [])
    rules_rig.command(PROGRAM, CLUSTER.nodes[0], "rules", "set", "busy", f"rate(visits_total[2m] @ {NOW}) > 1", "--every", "200ms")
    rule = wait_until("the rule reports it", lambda: "overwrite" in json.dumps(one := rules_rig.rules(CLUSTER.nodes[0]).get("busy")) and one, 90, 0.1)
    equal([rule["health"], rule["alerts"]], ["partial", []])
    rules_rig.command(PROGRAM, CLUSTER.nodes[0], "rules", "rm", "busy")


def workers_that_overwrite_an_up_down_counter_give_a_warning() -> None:
    points = [point(-3600, -200 + 60 * step + worker / 10, asInt=3) for step in range(4) for worker in range(2)]
    export(0, {"metrics": [metric("sessions", "sum", CUMULATIVE, *points, monotonic=False), metric("heat", "gauge", 0, *points)]}, service="preloaded")
    target = "/prometheus/api/v1/query?" + urllib.parse.urlencode({"query": "sessions", "time": NOW})
    wait_until("a warning", lambda: "service.instance.id" in rig.ask(CLUSTER.nodes[0].http, "GET", target).text())
    becomes("heat", 3)


def target_info_has_all_attributes_or_the_response_says_so() -> None:
    for service, count, size, kept in (("rich", 200, 100, 200), ("wide", 300, 1, 247), ("long", 3, 12000, 2)):
        pairs = {"service.name": service, **{f"key.{number}": "x" * size for number in range(count)}}
        resource = {"attributes": [{"key": key, "value": {"stringValue": value}} for key, value in pairs.items()]}
        body = json.dumps({"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": [metric("load", "gauge", 0, point(0, -1, asInt=1))]}]}]})
        answer = post("/otlp/v1/metrics", body.encode(), 0, {"Content-Type": "application/json"})
        equal("target_info lacks" in answer.text(), kept < count)
        (labels,) = wait_until("target_info", lambda service=service: read("series", **{"match[]": f'target_info{{job="{service}"}}'}))
        equal(len(labels) - 2, kept)


def exponential_histograms_become_native_histograms() -> None:
    def observed(start: int, end: int, count: int, scale: int = 0) -> Json:
        """`count` observations just below 4, and as many of 0."""
        return point(start, end, count=2 * count, sum=4 * count, zeroCount=count, scale=scale, positive={"offset": (2 << scale) - 1, "bucketCounts": [count]})

    send(0, metric("sizes", "exponentialHistogram", DELTA, observed(-120, -60, 1, 20), observed(-60, -1, 2)))
    for worker in (0, 1):
        send(worker, metric("waits", "exponentialHistogram", CUMULATIVE, *(observed(-200 - worker, -120 + 60 * step, step + 1, worker) for step in range(3))))
    for query, wanted in [("histogram_count(sizes)", 6), ("histogram_sum(increase(sizes[5m]))", 12), ("histogram_quantile(1, rate(sizes[5m]))", 4),
                          ("histogram_count(waits)", 12), ("histogram_count(increase(waits[5m]))", 12), ("histogram_fraction(2, 4, rate(waits[5m]))", 0.5)]:
        becomes(query, wanted)


def remote_write_stores_native_histograms_in_both_versions() -> None:
    def write(request: bytes, message: str) -> rig.Answer:
        body = varint(len(request)) + b"\xfc" + struct.pack("<I", len(request) - 1) + request
        return post("/prometheus/api/v1/write", body, 0, {"Content-Type": f"application/x-protobuf;proto={message}"})

    # The buckets (1, 2] and (2, 4] have 3 and 1 observations.
    histogram = b"\x08\x04\x19" + struct.pack("<d", 9) + field(11, b"\x08\x02\x10\x02") + field(12, b"\x06\x03") + b"\x78" + varint(NOW * 1000)
    name = field(1, field(1, b"__name__") + field(2, b"written_1"))
    equal(write(field(1, name + field(4, histogram)), "prometheus.WriteRequest").status, 204)
    symbols = b"".join(field(4, text) for text in (b"", b"__name__", b"written_2", b"plain_2"))
    sample = b"\x09" + struct.pack("<d", 7) + b"\x10" + varint(NOW * 1000)
    request = symbols + field(5, field(1, b"\x01\x02") + field(3, histogram)) + field(5, field(1, b"\x01\x03") + field(2, sample))
    answer = write(request, "io.prometheus.write.v2.Request")
    equal([answer.status, *(answer.headers[f"X-Prometheus-Remote-Write-{kind}-Written"] for kind in ("Samples", "Histograms"))], [204, "1", "1"])
    for query, wanted in [("histogram_quantile(0.75, written_1)", 2), ("histogram_sum(written_2)", 9), ("plain_2", 7)]:
        becomes(query, wanted)
    equal(write(symbols + field(5, field(1, b"\x01\x04") + field(2, sample)), "io.prometheus.write.v2.Request").status, 400)
    equal(write(field(1, name + field(4, histogram + field(12, b"\x02"))), "prometheus.WriteRequest").status, 400)

    ignored = subprocess.run([PROGRAM, "logs", "query", "--promql", "--instant", f"written_1 @ {NOW} > 1", "--addr", f"127.0.0.1:{CLUSTER.nodes[0].http}"],
                             capture_output=True, text=True, check=False)
    check("a result was omitted" in ignored.stderr, ignored.stderr)

    # A recording rule copies one sample many times, but not its hint of a counter reset.
    name = field(1, field(1, b"__name__") + field(2, b"restarted"))
    equal(write(field(1, name + field(4, histogram + b"\x70\x01")), "prometheus.WriteRequest").status, 204)
    rules_rig.command(PROGRAM, CLUSTER.nodes[0], "rules", "set", "copy", f"restarted @ {NOW}", "--record", "copied", "--every", "200ms")
    wait_until("two recorded samples", lambda: read("query", query="count_over_time(copied[1h]) > 1")["result"], 90, 0.1)
    rules_rig.command(PROGRAM, CLUSTER.nodes[0], "rules", "rm", "copy")
    becomes("resets(copied[2h])", 0, at=3600)


def dropped_data_is_a_problem_that_names_the_sender_and_the_reason() -> None:
    def is_listed(*parts: str) -> bool:
        problems = rig.ask(CLUSTER.nodes[2].http, "GET", "/v1/flotilla/problems", None, {"X-Consul-Token": saved.read_text().strip()}).json()["problems"]
        return any(all(part in json.dumps(problem) for part in ("telemetry_dropped", *parts)) for problem in problems)

    export(0, {"metrics": [metric("late", "gauge", 0, point(0, 10**6, asInt=1))]}, service="clock")
    for number in range(70):
        export(1, {"metrics": [metric("vague", "sum", 0, point(0, 0, asInt=1))]}, service=f"many-{number}")
    for service, start in (("forked", NOW - 900), ("timeless", 0)):
        points = [point(0, step - 20, startTimeUnixNano=start * 10**9, asInt=step + 900 * (step % 2)) for step in range(10)]
        export(2, {"metrics": [metric("shared", "sum", CUMULATIVE, *points)]}, service=service)
    saved = CLUSTER.root / "token"
    subprocess.run([PROGRAM, "access", "init", "--save", saved, f"--addr=127.0.0.1:{CLUSTER.nodes[0].http}"], check=True, capture_output=True)
    wait_until("a push is denied", lambda: post("/zipkin/api/v2/spans", b"[]", 0, {}).status == 403)
    with socket.create_connection(("127.0.0.1", SYSLOG_PORT)) as connection:
        connection.sendall(b"<13>denied\n")
    for parts in [("Some metrics of clock", "Last sender: 127.0.0.1.", "too new"), ("many-0", "the metric vague has no aggregation temporality"),
                  ("Some metrics of other services", "Dropped entries: 6."), ("Some traces of 127.0.0.1", "logs_intake"),
                  ("Some metrics of forked", "shared_total keeps falling"), ("Some metrics of timeless", "service.instance.id"),
                  ("Some logs of syslog", "127.0.0.1 is not allowed")]:
        wait_until(f"the problem {parts}", lambda parts=parts: is_listed(*parts), 60)
    check(not is_listed("Some metrics of shop"), "workers with different start times are reported")


CASES = [workers_with_one_resource_add_up_in_one_series,
         libraries_with_one_metric_name_are_kept_apart,
         deltas_count_once_in_any_order_on_any_node_and_after_a_restart,
         quiet_deltas_stay_visible_for_a_day,
         workers_that_overwrite_a_counter_give_a_warning_instead_of_a_rate,
         workers_that_overwrite_an_up_down_counter_give_a_warning,
         exponential_histograms_become_native_histograms,
         remote_write_stores_native_histograms_in_both_versions,
         target_info_has_all_attributes_or_the_response_says_so,
         dropped_data_is_a_problem_that_names_the_sender_and_the_reason]

if __name__ == "__main__":
    with rig.Cluster(PROGRAM, start=False) as CLUSTER:
        CLUSTER.nodes[0].start(syslog=f"127.0.0.1:{SYSLOG_PORT}")
        for node in CLUSTER.nodes[1:]:
            node.start()
        CLUSTER.wait_settled()
        sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]]))
