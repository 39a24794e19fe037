#!/usr/bin/env python3
"""Metrics on three nodes, with Debian's Prometheus and OpenTelemetry's Node.js SDK as senders, and Prometheus as the reference for scraping.

metrics_test.py FLOTILLA FOLDER [CASE...]: prints TAP. FOLDER is for npm's packages. The cases share one cluster; the last one turns tokens on.
"""

import contextlib
import gzip
import http.server
import json
import os
import pathlib
import shutil
import struct
import subprocess
import sys
import threading
import time
import urllib.parse
from typing import Any, Callable, Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import npm_clients  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from protobuf_fields import field, varint  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM, FOLDER = pathlib.Path(sys.argv[1]).resolve(), pathlib.Path(sys.argv[2]).resolve()
PROMETHEUS = shutil.which("prometheus")
WRITE = "/prometheus/api/v1/write"
PROTOBUF = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
OTLP_PORTS = rig.free_ports(3)
LIMIT_S = 90

Labels = dict[str, str]
Series = dict[tuple[tuple[str, str], ...], str]


def now_ms() -> int:
    return time.time_ns() // 10 ** 6


def result(port: int, query: str, root: str = "/prometheus", **params: object) -> list[Any]:
    target = f"{root}/api/v1/query?" + urllib.parse.urlencode({"query": query, **params})
    answer = rig.until_accepted(query, lambda: rig.ask(port, "GET", target), rig.server_error)
    check(answer.status == 200, answer.text())
    return answer.json()["data"]["result"]


def series(port: int, query: str, root: str = "/prometheus", **params: object) -> Series:
    """The value of each series. The two programs print some numbers differently."""
    return {tuple(sorted(row["metric"].items())): repr(float(row["value"][1])) for row in result(port, query, root, **params)}


def values(query: str, at: int = 2, **params: object) -> list[float]:
    return sorted(map(float, series(CLUSTER.nodes[at].http, query, **params).values()))


def agree(what: str, ours: Callable[[], object], theirs: Callable[[], object]) -> None:
    with contextlib.suppress(rig.Failure):
        wait_until(what, lambda: ours() == theirs(), LIMIT_S, 0.1)
        return
    equal((what, ours()), (what, theirs()))


def becomes(query: str, wanted: list[float], at: int = 2) -> None:
    agree(query, lambda: values(query, at), lambda: wanted)


def time_series(labels: Labels | list[tuple[str, str]], value: float, time_ms: int, more: bytes = b"") -> bytes:
    pairs = labels.items() if isinstance(labels, dict) else labels
    sample = b"\x09" + struct.pack("<d", value) + b"\x10" + varint(time_ms)
    return field(1, b"".join(field(1, field(1, name.encode()) + field(2, text.encode())) for name, text in pairs) + field(2, sample) + more)


def write(request: bytes, at: int = 0, headers: Labels | None = None) -> rig.Answer:
    """Sends a WriteRequest as one snappy literal, and again after a 5xx, as Prometheus does."""
    body = varint(len(request)) + b"\xfc" + struct.pack("<I", len(request) - 1) + request
    return rig.until_accepted("the write", lambda: rig.ask(CLUSTER.nodes[at].http, "POST", WRITE, body, {**PROTOBUF, **(headers or {})},
                                                           timeout_s=LIMIT_S), rig.server_error)


def otlp_gauge(name: str, *points: dict[str, object]) -> bytes:
    resource = {"attributes": [{"key": "service.name", "value": {"stringValue": name}}]}
    metric = {"name": name, "gauge": {"dataPoints": points}}
    return json.dumps({"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": [metric]}]}]}).encode()


def export(body: bytes, at: int = 0, headers: Labels | None = None) -> rig.Answer:
    """Sends an OTLP request as JSON, and again after a 5xx."""
    fields = {"Content-Type": "application/json", **(headers or {})}
    return rig.until_accepted("the export", lambda: rig.ask(CLUSTER.nodes[at].http, "POST", "/otlp/v1/metrics", body, fields,
                                                            timeout_s=LIMIT_S), rig.server_error)


class Target(http.server.ThreadingHTTPServer):
    """Serves `pages`, which maps a path to a text, or to a status and a location."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            page = self.server.pages.get(self.path, (404, ""))
            body = page.encode() if isinstance(page, str) else b""
            self.send_response(200 if isinstance(page, str) else page[0])
            self.send_header(*(("Content-Type", "text/plain; version=0.0.4") if isinstance(page, str) else ("Location", page[1])))
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    def __init__(self, pages: dict[str, str | tuple[int, str]]) -> None:
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.pages, self.port = pages, self.server_address[1]
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """A scraper that is killed leaves its connections behind."""


@contextlib.contextmanager
def prometheus(name: str, targets: dict[str, Target], **config: object) -> Iterator[int]:
    """Runs Prometheus with one job for each target, and yields its port."""
    folder, port = CLUSTER.root / name, rig.free_ports(1)[0]
    folder.mkdir(exist_ok=True)
    jobs = [{"job_name": job, "static_configs": [{"targets": [f"127.0.0.1:{target.port}"]}]} for job, target in targets.items()]
    (folder / "config.yml").write_text(json.dumps({"global": {"scrape_interval": "1s"}, "scrape_configs": jobs, **config}))
    command = [PROMETHEUS, f"--config.file={folder}/config.yml", f"--storage.tsdb.path={folder}/data", f"--web.listen-address=127.0.0.1:{port}"]
    with open(folder / "log", "wb") as log, subprocess.Popen(command, stderr=log, preexec_fn=rig.die_with_parent) as process:
        try:
            wait_until("Prometheus is ready", lambda: rig.ask(port, "GET", "/-/ready").status == 200, LIMIT_S, 0.1)
            yield port
        finally:
            process.kill()


def start(at: int) -> None:
    CLUSTER.nodes[at].start(scrape_every="500ms", otlp_grpc=f"127.0.0.1:{OTLP_PORTS[at]}")


def restart(at: int) -> None:
    start(at)
    CLUSTER.wait_caught_up(CLUSTER.nodes[at])
    CLUSTER.wait_query_connections()


def register(job: str, target: Target, at: int) -> None:
    body = json.dumps({"Name": job, "Address": "127.0.0.1", "Port": target.port, "Tags": ["metrics"]})
    wait_until(f"{job} is registered", lambda: rig.ask(CLUSTER.nodes[at].http, "PUT", "/v1/agent/service/register", body).status == 200)


def deregister(job: str, home: int, at: int) -> None:
    body = json.dumps({"Node": f"n{home + 1}", "ServiceID": job})
    wait_until(f"{job} is deregistered", lambda: rig.ask(CLUSTER.nodes[at].http, "PUT", "/v1/catalog/deregister", body).status == 200)


def warnings(job: str) -> str:
    query = urllib.parse.urlencode({"query": f'{{service_name="flotilla-scrape"}} |= "scrape {job} at"', "limit": 1})
    return rig.ask(CLUSTER.nodes[2].http, "GET", f"/loki/api/v1/query_range?{query}").text()


def scrapes_give_the_same_series_as_in_prometheus() -> str | None:
    if PROMETHEUS is None:
        return "prometheus is not installed"
    stamp = now_ms() - 20000
    page = ('same_labels{job="own",exported_job="older",instance="i",empty=""} 1\n'
            'same_escapes{path="C:\\temp\\\\x",text="a\\"b\\nc \u20ac"} 0.30000000000000004\n'
            f'same_value{{k="long"}} {1e300:f}\nsame_value{{k="nan"}} NaN\nsame_value{{k="inf"}} +Inf\nsame_value{{k="tiny"}} -5e-324\n'
            f'same_timed 7 {stamp}\nsame_ancient 1 1000\n')
    moved = Target({"/metrics": (307, "/metrics/"), "/metrics/": (302, "all?x=1"), "/metrics/all?x=1": "same_moved 1\n"})
    targets = {"same-plain": Target({"/metrics": page + "same_gone 1\n"}), "same-moved": moved, "same-empty": Target({"/metrics": ""}),
               "same-port": Target({"/metrics": (301, f"http://127.0.0.1:{moved.port}/metrics")}),
               "same-loop": Target({"/metrics": (302, "/metrics")}), "same-missing": Target({})}
    for number, (job, target) in enumerate(targets.items()):
        register(job, target, number % 3)
    with prometheus("reference", targets) as port:
        def compare(query: str, count: int) -> None:
            wait_until(f"Prometheus has {count} series of {query}", lambda: len(series(port, query, "")) == count, LIMIT_S, 0.1)
            agree(query, lambda: series(CLUSTER.nodes[2].http, query), lambda: series(port, query, ""))

        everything = '{job=~"same-.*",__name__=~"up|same_.*",__name__!="same_ancient"}'
        compare(everything, 16)
        compare("timestamp(same_timed)", 1)
        targets["same-plain"].pages["/metrics"] = page
        moved.pages.clear()
        compare(everything, 13)
        compare("last_over_time(same_gone[10m])", 1)
    wait_until("the old sample is reported", lambda: "more than 1 h in the past" in warnings("same-plain"))
    wait_until("the loop is reported", lambda: "more than 10 redirects" in warnings("same-loop"))
    for number, job in enumerate(targets):
        deregister(job, number % 3, 2)
    becomes('up{job=~"same-.*"}', [])
    return None


def series_end_although_their_node_has_died() -> None:
    staying, leaving = Target({"/metrics": "orphan_stays 1\norphan_goes 2\n"}), Target({"/metrics": "orphan_leaves 3\n"})
    register("staying", staying, 0)
    register("leaving", leaving, 0)
    orphans, node = '{__name__=~"orphan_.*"}', 'flotilla_node_info{instance="n1"}'
    becomes(orphans, [1, 2, 3])
    for each in CLUSTER.nodes:
        CLUSTER.wait_caught_up(each)
    for _ in range(2):  # so that every node has begun a round with both targets
        becomes(f'count(timestamp(up{{job="flotilla"}}) > {time.time()})', [3])
    becomes(node, [1])
    CLUSTER.nodes[0].kill()
    staying.pages["/metrics"] = "orphan_stays 4\n"
    deregister("leaving", 0, 1)
    becomes(orphans, [4])
    becomes(node, [])
    restart(0)
    becomes(node, [1])
    staying.pages["/metrics"] = "orphan_stays 5\n"
    becomes(orphans, [5])
    deregister("staying", 0, 1)
    becomes(orphans, [])


def prometheus_writes_every_sample_through_a_crash_and_ends_its_series() -> str | None:
    if PROMETHEUS is None:
        return "prometheus is not installed"
    page = 'sent_ratio{path="C:\\\\shop",name="\u20ac"} 0.30000000000000004\nsent_odd{k="nan"} NaN\nsent_odd{k="inf"} -Inf\n'
    target = Target({"/metrics": page + "sent_gone 1\n"})
    remote = {"url": f"http://127.0.0.1:{CLUSTER.nodes[0].http}{WRITE}", "queue_config": {"batch_send_deadline": "200ms"}}
    with prometheus("sender", {"sent": target}, remote_write=[remote]) as port:
        becomes("sent_gone", [1])
        CLUSTER.nodes[0].kill()
        target.pages["/metrics"] = page
        wait_until("Prometheus ends the series", lambda: not series(port, "sent_gone", ""), LIMIT_S, 0.1)
        restart(0)
        becomes("sent_gone", [])
        ours, at = CLUSTER.nodes[2].http, result(CLUSTER.nodes[2].http, 'timestamp(up{job="sent"})')[0]["value"][1]
        for query in ('{job="sent",__name__=~"sent.*|up"}', "count_over_time(sent_ratio[5m])", "sum_over_time(sent_gone[5m])"):
            agree(query, lambda: series(ours, query, time=at), lambda: series(port, query, "", time=at))
    return None


def run_sdk(service: str, protocol: str, endpoint: str, **variables: str) -> str:
    """Runs the SDK with these OTEL_* variables, and returns its warnings."""
    variables |= {"SERVICE_NAME": service, "EXPORTER_OTLP_PROTOCOL": protocol, "EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{endpoint}",
                  "EXPORTER_OTLP_TIMEOUT": "60000", "LOG_LEVEL": "warn"}
    environment = {"PATH": os.environ["PATH"], **{f"OTEL_{name}": value for name, value in variables.items()}}
    done = subprocess.run(["node", FOLDER / "metrics_npm.js"], env=environment, capture_output=True, text=True, timeout=120)
    check(done.returncode == 0, done.stderr)
    return done.stdout + done.stderr


def the_node_sdk_exports_by_every_protocol() -> str | None:
    if trouble := npm_clients.install(FOLDER, "metrics_npm.js", lock=npm_clients.SOURCE / "telemetry"):
        return trouble
    api, receiver = f"{CLUSTER.nodes[0].http}/otlp", str(OTLP_PORTS[1])
    for job, protocol, endpoint in [("protobuf", "http/protobuf", receiver), ("json", "http/json", api), ("grpc", "grpc", receiver)]:
        run_sdk(job, protocol, endpoint)
        becomes(f'shop_orders_total{{job="{job}",pay_method="card",gift="true",instance!=""}}', [3])
        for query, wanted in [('shop_sent_bytes_total{JOB,exported_job="own"}', [0.5]), ("shop_carts{JOB}", [-2]),
                              ("shop_cache_hit_ratio{JOB}", [0.1 + 0.2]), ('target_info{JOB,telemetry_sdk_language="nodejs"}', [1]),
                              ('shop_request_duration_seconds_bucket{JOB,le=~"0.00005|0.25|1|.Inf"}', [0, 2, 3, 4]),
                              ("histogram_quantile(0.625, shop_request_duration_seconds_bucket{JOB})", [0.625]),
                              ('shop_request_duration_seconds_sum{JOB,http_route="/pay"}', [4.875])]:
            equal((query, values(query.replace("JOB", f'job="{job}"'))), (query, wanted))
    output = run_sdk("protobuf", "http/protobuf", api, EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE="delta")
    equal(output, "")
    becomes('shop_carts{job="protobuf"}', [-2, -2])  # Each process has its own series.
    equal(values('shop_orders_total{job="protobuf"}'), [3, 3])
    return None


def otlp_ends_series_and_rejects_only_what_is_wrong() -> None:
    now = time.time_ns()
    partial = export(otlp_gauge("level", {"asInt": 5, "timeUnixNano": now - 10 ** 9}, {"asInt": 6, "timeUnixNano": 10 ** 9})).json()["partialSuccess"]
    check(partial["rejectedDataPoints"] == "1" and "too old" in partial["errorMessage"], partial)
    becomes("level", [5])
    equal(export(otlp_gauge("level", {"flags": 1, "timeUnixNano": now})).json(), {})
    becomes("level", [])
    answer = export(gzip.compress(b" " * (17 << 20)), headers={"Content-Encoding": "gzip"})
    check(answer.status == 413 and "16 MiB" in answer.text(), answer.text())
    equal(export(b'{"resourceMetrics":').status, 400)


def acknowledged_samples_survive_the_loss_of_each_node() -> None:
    name = f"kept{now_ms()}"  # A retry of the case has its own series.
    for at, node in enumerate(CLUSTER.nodes):
        request = time_series({"__name__": name, "by": str(at)}, at + 0.1, now_ms())
        equal(write(request, at).status, 204)
        equal(export(otlp_gauge(f"{name}_{at}", {"asInt": 7}), at).json(), {})
        node.kill()
        try:
            becomes(name, [each + 0.1 for each in range(at + 1)], (at + 1) % 3)
            becomes(f"{name}_{at}", [7], (at + 1) % 3)
        except rig.Failure as failure:
            rig.check_calm(False, str(failure))  # After a stall of 2 s, a node acknowledges a single copy.
        finally:
            restart(at)
        equal(write(request, (at + 1) % 3).status, 204)
    becomes(f"count_over_time({name}[10m])", [1, 1, 1])


def a_bad_series_costs_only_itself() -> None:
    now, name = now_ms(), {"__name__": "mixed"}
    cases = [(time_series({"job": "x"}, 1, now), "no metric name"),
             (time_series({**name, "": "x"}, 1, now), "is not a valid name"),
             (time_series([*name.items(), ("a", "1"), ("a", "2")], 1, now), "occurs twice"),
             (time_series({**name, **{f"l{i}": "x" for i in range(257)}}, 1, now), "more than 256 labels"),
             (time_series({**name, "a": "x" * 33000}, 1, now), "more than 32768 bytes"),
             (time_series(name, 1, 1 << 62), "timestamp too new"),
             (time_series(name, 1, now // 1000), "timestamp too old"),
             (time_series(name, 1, -1), "before 1970"),
             (field(1, b"\xff"), "not a valid protobuf"),
             (field(1, field(1, field(1, b"__name__") + field(2, b"h")) + field(4, field(12, b"\x02"))), "native histogram is malformed")]
    for number, (bad, message) in enumerate(cases):
        answer = write(bad + time_series({**name, "case": str(number)}, number, now))
        check(answer.status == 400 and message in answer.text() and "1 of 2 samples" in answer.text(), f"{message}: {answer.status} {answer.text()}")
    becomes("mixed", list(range(len(cases))))
    equal(write(field(3, b"")).status, 204)  # only metadata
    equal(write(b"\xff").status, 400)
    equal(write(field(5, b""), headers={"Content-Type": "application/x-protobuf;proto=io.prometheus.write.v3.Request"}).status, 415)


def the_earliest_and_latest_times_of_go_clients_cover_all_samples() -> None:
    def find(start: str, end: str) -> rig.Answer:
        params = urllib.parse.urlencode({"match[]": "timeless", "start": start, "end": end})
        return rig.ask(CLUSTER.nodes[0].http, "GET", f"/prometheus/api/v1/series?{params}")

    equal(write(time_series({"__name__": "timeless"}, 1, now_ms())).status, 204)
    becomes("timeless", [1], 0)
    for start, end in (("-9223309901257974", "9223309901257974"), ("-9223372036854776", "9223372036854776"),
                       ("-292273086-05-16T16:47:06Z", "292277025-08-18T07:12:54.999999999Z"),
                       ("0001-01-01T00:00:00Z", "9999-12-31T23:59:59Z"), ("1970-01-01T00:00:00+08:00", "292277025-08-17T23:12:54.999-08:00")):
        wait_until(f"{start} to {end}", lambda start=start, end=end: find(start, end).json().get("data") == [{"__name__": "timeless"}])
    for end in ("9999-13-01T00:00:00Z", "2027-02-29T00:00:00Z", "9999-12-31", "27-01-01T00:00:00Z", "-", "9999-" + "1" * 100):
        check("is not a valid time" in find("0", end).text(), end)


def lists_of_labels_and_series_honour_the_limit_parameter() -> None:
    def listed(path: str, limit: int) -> tuple[int, list[str] | None]:
        body = rig.ask(CLUSTER.nodes[0].http, "GET", f"/prometheus/api/v1/{path}?match%5B%5D=limited&limit={limit}").json()
        return len(body["data"]), body.get("warnings")

    equal(write(b"".join(time_series({"__name__": "limited", "a": value}, 1, now_ms()) for value in "xy")).status, 204)
    becomes("limited", [1, 1], 0)
    for path in ("labels", "label/a/values", "series"):
        equal([listed(path, limit) for limit in (0, 1, 2)], [(2, None), (1, ["results truncated due to limit"]), (2, None)])


def one_job_can_push_hundreds_of_thousands_of_series() -> None:
    now = now_ms()
    head, tail = time_series({"__name__": "flood", "job": "flood", "user": "######"}, 1, now).split(b"######")

    count = 25000 * (11 // rig.SLOWDOWN)
    for first in range(0, count, 25000):
        equal(write(b"".join(b"%s%06d%s" % (head, user, tail) for user in range(first, first + 25000))).status, 204)
    becomes("count(flood)", [count])


def pushing_needs_the_intake_permission() -> None:
    saved = CLUSTER.root / "token"
    port = CLUSTER.nodes[0].http
    subprocess.run([PROGRAM, "access", "init", "--save", saved, f"--addr=127.0.0.1:{port}"], check=True, capture_output=True)

    def acl(path: str, body: object) -> Any:
        return rig.ask(port, "PUT", f"/v1/acl/{path}", json.dumps(body), {"X-Consul-Token": saved.read_text().strip()}).json()

    def bearer(resource: str, level: str) -> Labels:
        acl("policy", {"Name": resource, "Rules": f'{resource} = "{level}"'})
        return {"Authorization": "Bearer " + acl("token", {"Policies": [{"Name": resource}]})["SecretID"]}

    request = time_series({"__name__": "guarded"}, 1, now_ms())
    reader, sender = bearer("logs", "read"), bearer("logs_intake", "write")
    equal([write(request, headers=headers).status for headers in (None, reader, sender)], [403, 403, 204])
    equal([export(otlp_gauge("guarded", {"asInt": 1}), headers=headers).status for headers in (None, reader, sender)], [403, 403, 200])


CASES = [scrapes_give_the_same_series_as_in_prometheus,
         series_end_although_their_node_has_died,
         prometheus_writes_every_sample_through_a_crash_and_ends_its_series,
         the_node_sdk_exports_by_every_protocol,
         otlp_ends_series_and_rejects_only_what_is_wrong,
         acknowledged_samples_survive_the_loss_of_each_node,
         a_bad_series_costs_only_itself,
         the_earliest_and_latest_times_of_go_clients_cover_all_samples,
         lists_of_labels_and_series_honour_the_limit_parameter,
         one_job_can_push_hundreds_of_thousands_of_series,
         pushing_needs_the_intake_permission]

if __name__ == "__main__":
    with rig.Cluster(PROGRAM, start=False) as CLUSTER:
        for index in range(3):
            start(index)
        CLUSTER.wait_settled()
        CLUSTER.wait_query_connections()
        sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[3:] or not sys.argv[3:]]))
