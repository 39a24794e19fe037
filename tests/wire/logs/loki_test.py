#!/usr/bin/env python3
"""The Loki door and `flotilla logs`: pushes, what Grafana asks, bad input, restarts, tokens.

loki_test.py FLOTILLA [CASE...]: prints TAP. One cluster of three for all cases; the last one turns tokens on. Standard library only.
"""

import base64
import contextlib
import gzip
import http.client
import json
import os
import pathlib
import pty
import select
import socket
import subprocess
import sys
import time
import urllib.parse
import zlib

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from protobuf_fields import field, varint  # noqa: E402
from rig import check, wait_until  # noqa: E402
from websocket_frames import ACCEPT, CLOSE, KEY, PING, PONG, TEXT, frame, read_frame  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
SECOND = 10 ** 9
MINUTE = (int(time.time()) // 60 - 10) * 60  # a whole one, in seconds: the lines are of its time and of the next
AT = MINUTE * SECOND
AROUND = {"start": AT, "end": AT + 120 * SECOND}
PUSH = "/loki/api/v1/push"
JSON = {"Content-Type": "application/json; charset=utf-8"}
MIB = 1 << 20


class Node(rig.Node):
    more = {"edges": 1}

    def arguments(self, **changes):
        return super().arguments(**{"loki": f"127.0.0.1:{self.loki}", **self.more, **changes})


class Cluster(rig.Cluster):
    def lay_out(self):
        super().lay_out()
        self.nodes = [Node(old.program, old.number, (old.http, old.gateway, old.peer), old.directory, old.peers) for old in self.nodes]
        *ports, self.tls_port = rig.free_ports(self.size + 1)
        for node, port in zip(self.nodes, ports):
            node.loki = port
        self.authority = certificates.certificate(self.root, "authority")
        shown = certificates.certificate(self.root, "server", self.authority)
        self.nodes[0].more = {"edges": 2, "loki_tls": f"127.0.0.1:{self.tls_port}", "tls_certificate": shown["pem"], "tls_key": shown["key"]}


def refused(answer, status, reason, message):
    equal((answer.status, answer.headers.get("X-Flotilla-Reason")), (status, reason))
    check(message in answer.text(), answer.text())


def body_of(service, values, **labels):
    values = [[str(at), *rest] for at, *rest in values]
    return json.dumps({"streams": [{"stream": {"service_name": service, **labels}, "values": values}]}).encode()


def post(body, headers=JSON, path=PUSH, node=0):
    return rig.ask(NODES[node].loki, "POST", path, body, headers)


def push(service, values, node=0, **labels):
    answer = post(body_of(service, values, **labels), node=node)
    equal((answer.status, answer.body), (204, b""))


def query_api(path, node=1, headers=None, **params):
    path = path if path.startswith("/") else f"/loki/api/v1/{path}"
    return rig.ask(NODES[node].loki, "GET", f"{path}?{urllib.parse.urlencode(params, doseq=True)}", headers=headers)


def whole(path, **params):
    """The answer, once all nodes have had their say in it."""
    def attempt():
        answer = query_api(path, **params)
        check(answer.status in (200, 429), answer.text())
        return answer.status == 200 and "X-Flotilla-Partial" not in answer.headers and answer.json()

    return wait_until("an answer that is not partial", attempt)


def texts(service, **params):
    streams = whole("query_range", **{"query": f'{{service_name="{service}"}}', **AROUND, **params})["data"]["result"]
    return [value[1] for stream in streams for value in stream["values"]]


def command(*args, node=1):
    return [PROGRAM, "logs", *args, "--addr", f"127.0.0.1:{NODES[node].http}"]


def run(*args, code=0):
    def attempt():
        done = subprocess.run(command(*args), capture_output=True, text=True, timeout=60)
        return (done.returncode != 4 or code == 4) and "responded with 429" not in done.stderr and done

    done = wait_until("an answer that is not partial", attempt)
    check(done.returncode == code, f"{done.returncode}: {done.stderr}")
    return done


def snappy(data):
    """One literal."""
    return varint(len(data)) + bytes([60 << 2, len(data) - 1]) + data


def zstd(data):
    """One raw block."""
    return b"\x28\xb5\x2f\xfd\x00\x58" + (len(data) << 3 | 1).to_bytes(3, "little") + data


def otlp_of(*times):
    records = [{"timeUnixNano": str(at), "body": {"stringValue": "by otlp"}} for at in times]
    resource = {"attributes": [{"key": "service.name", "value": {"stringValue": "otlp"}}]}
    return json.dumps({"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": records}]}]}).encode()


def pushes_come_in_every_coding_and_count_once():
    def bare_deflate(data):
        return zlib.compress(data)[2:-4]

    for number, (coding, pack) in enumerate((("gzip", gzip.compress), ("deflate", zlib.compress), ("deflate", bare_deflate), ("zstd", zstd))):
        equal(post(pack(body_of("coded", [(AT + number, pack.__name__)])), {**JSON, "Content-Encoding": coding}).status, 204)
    message = snappy(field(1, field(1, b'{service_name="coded"}') + field(2, field(1, b"\x08" + varint(MINUTE + 1)) + field(2, b"protobuf"))))
    equal(post(message, {}).status, 204)
    equal(post(message, {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}, node=2).status, 204)
    equal(post(iter([b"", *(bytes([byte]) for byte in body_of("coded", [(AT + 2 * SECOND, "chunked")]))])).status, 204)
    equal(rig.ask(NODES[2].http, "POST", PUSH, body_of("coded", [(AT + 3 * SECOND, "at the API")]), JSON).status, 204)
    secure = http.client.HTTPSConnection("127.0.0.1", CLUSTER.tls_port, context=certificates.client(CLUSTER.authority))
    secure.request("POST", PUSH, body_of("coded", [(AT + 4 * SECOND, "TLS")]), JSON)
    equal(secure.getresponse().status, 204)
    equal(texts("coded", direction="FORWARD"), ["compress", "compress", "bare_deflate", "zstd", "protobuf", "chunked", "at the API", "TLS"])
    answer = post(zstd(otlp_of(AT)), {**JSON, "Content-Encoding": "zstd"}, "/otlp/v1/logs")
    equal((answer.status, answer.headers["Content-Type"], answer.json()), (200, "application/json", {}))
    equal(int(post(otlp_of(AT + 2, 2 * AT), path="/v1/logs").json()["partialSuccess"]["rejectedLogRecords"]), 1)
    check("timestamp too old" in post(otlp_of(AT + 1, 5), path="/v1/logs").json()["partialSuccess"]["errorMessage"], "the reason")
    answer = post(b"", {"Content-Type": "application/x-protobuf"}, "/v1/logs")
    equal((answer.status, answer.headers["Content-Type"], answer.body), (200, "application/x-protobuf", b""))
    body = body_of("ahead", [(AT, "x")])
    head = f"POST {PUSH} HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n".encode()
    with socket.create_connection(("127.0.0.1", NODES[0].loki), timeout=60) as conn:
        conn.sendall((head + b"\r\n" + body) * 2 + head + b"Connection: close\r\n\r\n" + body)
        equal(conn.makefile("rb").read().count(b"HTTP/1.1 204"), 3)
    equal(texts("otlp"), ["by otlp"] * 3)


def bad_pushes_are_refused_for_good():
    refused(post(body_of("mixed", [(AT, "good"), (-1, "early")])), 400, "lines_refused", "1 of 2 entries were rejected")
    equal(post(body_of("long", [(AT, "long" * 70000)])).status, 204)
    equal([len(text) for text in texts("long")], [256 * 1024])
    for node in (0, 0, 1):  # a resent push counts once
        refused(post(body_of("mixed", [(2 * AT, "ahead"), (AT + 1, "kept")]), node=node), 400, "lines_refused",
                """entry for stream '{service_name="mixed"}' has timestamp too new""")
    refused(post(body_of("mixed", [(5, "old"), (2 * AT, "ahead")])), 400, "push_refused", "none of the 2 entries were stored")
    equal(sorted(texts("mixed")), ["good", "kept"])
    users = [{"stream": {"service_name": "users", "user": str(user)}, "values": [[str(AT), f"of {user}"]]} for user in range(1001)]
    refused(post(json.dumps({"streams": users}).encode()), 400, "label_refused", "the label user of service users reached 1000 values")
    for query in ('{service_name="users"} | user="1000"', '{user="1000"}', '{service_name="users", user!~".{1,3}"}', '{user=~"none|__overflow__"}'):
        equal([(stream["stream"]["user"], value[1]) for stream in whole("query_range", query=query, **AROUND)["data"]["result"] for value in stream["values"]],
              [("1000", "of 1000")])
    equal(whole("query_range", query='{user=~".*flow.*|1001"}', **AROUND)["data"]["result"], [])
    refused(post(b'{"streams": [{'), 400, "bad_input", "")
    refused(post(body_of("untyped", [(AT, "x")]), {}), 400, "bad_input", "Content-Type: application/json")
    refused(post(b"plain", {**JSON, "Content-Encoding": "gzip"}), 400, "bad_input", "Content-Encoding")
    refused(post(b"x", {**JSON, "Content-Encoding": "br"}), 415, "unknown_encoding", "gzip")
    refused(post(gzip.compress(b" " * MIB) * 17, {**JSON, "Content-Encoding": "gzip"}), 413, "too_large", "smaller batches")
    refused(post(None, {**JSON, "Content-Length": str(17 * MIB)}), 413, "too_large", "smaller batches")
    answer = post(b"[", path="/v1/logs")
    check(answer.status == 400 and answer.json()["message"], answer.text())


def large_bodies_wait_while_small_ones_go_on():
    """Two bodies that never end want more than large ones may have together."""
    with contextlib.ExitStack() as stack:
        held = [stack.enter_context(socket.create_connection(("127.0.0.1", NODES[0].loki), timeout=60)) for _ in range(2)]
        for conn in held:
            with contextlib.suppress(ConnectionError):
                conn.sendall(f"POST {PUSH} HTTP/1.1\r\nHost: a\r\nContent-Length: {16 * MIB}\r\n\r\n".encode() + b" " * (13 * MIB))
        ready = wait_until("one is refused", lambda: select.select(held, [], [], 0)[0])
        head = ready[0].recv(4096)
        check(head.startswith(b"HTTP/1.1 429") and b"Retry-After: 1" in head, head)
        push("small", [(AT, "goes on")])
    large = body_of("large", [(AT, "has room again")]) + b" " * (12 * MIB)

    def is_taken():
        with contextlib.suppress(ConnectionError):
            return post(large).status == 204

    wait_until("their room is free", is_taken)


def who_floods_with_small_bodies_waits_while_another_sender_goes_on():
    body = body_of("modest", [(AT, "x")]).ljust(MIB - 32 * 1024)
    with contextlib.ExitStack() as stack:
        held = [stack.enter_context(socket.create_connection(("127.0.0.1", NODES[1].loki), timeout=60)) for _ in range(34)]
        for conn in held:
            with contextlib.suppress(ConnectionError):
                conn.sendall(f"POST {PUSH} HTTP/1.1\r\nHost: a\r\nContent-Length: {MIB}\r\n\r\n".encode() + body)
        ready = wait_until("the flood waits", lambda: len(found := select.select(held, [], [], 0)[0]) >= 10 and found)
        check(ready[0].recv(4096).startswith(b"HTTP/1.1 429"), "it is told so")
        equal(rig.ask(NODES[1].loki, "POST", PUSH, body, JSON, source="127.0.0.2").status, 204)
    wait_until("it has room again", lambda: post(body_of("modest", [(AT, "y")]), node=1).status == 204)


def grafana_gets_what_it_requests():
    push("shop", [(AT + SECOND, "level=info total=5", {"trace_id": "abc"}), (AT + 61 * SECOND, "level=error total=7")], env="prod")
    push("shop", [(AT + 2 * SECOND, "level=info total=1")], node=2, env="test")
    health = whole("query", query="vector(1)+vector(1)", time=4 * SECOND, direction="backward")["data"]
    equal((health["resultType"], [one["value"][1] for one in health["result"]]), ("vector", ["2"]))
    equal((query_api("/ready").status, query_api("status/buildinfo").json()["version"], query_api("format_query").status), (200, "3.0.0", 404))
    shop = '{service_name="shop"}'
    explore = {"query": shop + ' | logfmt | total > 2', "step": "2000ms", "limit": 1000, "direction": "backward", **AROUND}
    data = whole("query_range", headers={"X-Loki-Response-Encoding-Flags": "categorize-labels"}, **explore)["data"]
    equal((data["encodingFlags"], [one["stream"] for one in data["result"]]), (["categorize-labels"], [{"env": "prod", "service_name": "shop"}]))
    equal(data["result"][0]["values"][1], [str(AT + SECOND), "level=info total=5", {
        "structuredMetadata": {"detected_level": "info", "trace_id": "abc"}, "parsed": {"level": "info", "total": "5"}}])
    equal(sorted(one["stream"]["total"] for one in whole("query_range", **explore)["data"]["result"]), ["5", "7"])
    volume = whole("query_range", query=f"sum by (level, detected_level) (count_over_time({shop} | drop __error__ [60000ms]))", step="60000ms",
                   start=AT + 1, end=AT + 61 * SECOND, headers={"X-Query-Tags": "Source=logvolhist"})["data"]
    equal((volume["resultType"], volume["result"]), ("matrix", [{"metric": {"detected_level": "error"}, "values": [[MINUTE + 120, "1"]]},
                                                               {"metric": {"detected_level": "info"}, "values": [[MINUTE + 60, "2"]]}]))
    finest = whole("query_range", query="vector(1)", step="1ms", start=AT + 1, end=AT + 11 * SECOND + 1)["data"]["result"][0]["values"]
    equal((finest[0][0], finest[-1][0]), (MINUTE + 0.001, MINUTE + 11.001))
    check({"env", "service_name"} <= set(whole("labels", **AROUND)["data"]), "the names of labels")
    equal(whole("label/env/values", query=shop)["data"], ["prod", "test"])
    equal(whole("label/env/values", query="{}")["data"], ["prod", "test"])
    equal(whole("series", **{"match[]": ['{env="test"}', '{env="none"}']})["data"], [{"env": "test", "service_name": "shop"}])
    equal(len(whole("series", match=shop)["data"]), 2)
    sums = whole("index/stats", query=shop, **AROUND)
    equal((sums["streams"], sums["entries"], sums["bytes"]), (2, 3, 55))
    equal(sum(one["samples"][0][1] for one in whole("patterns", query=shop, **AROUND)["data"]), 3)


def drilldown(path: str, query: str, **params: object) -> dict:
    """Sends a request as the data source of Logs Drilldown does: with ISO times and a query tag."""
    start, end = (time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(at)) for at in (MINUTE, MINUTE + 120))
    return whole(path, headers={"X-Query-Tags": "Source=grafana-lokiexplore-app"}, query=query, start=start, end=end, **params)


def volumes(query: str, path: str = "index/volume", **params: object) -> list:
    return [(one["metric"], one.get("values") or int(one["value"][1])) for one in drilldown(path, query, **params)["data"]["result"]]


def drilldown_lists_services_by_volume() -> None:
    push("dd-small", [(AT + SECOND, "x" * 10)], zone="a")
    push("dd-large", [(AT + SECOND, "x" * 20), (AT + 61 * SECOND, "x" * 30)], node=1, zone="a")
    push("dd-large", [(AT + 2 * SECOND, "x" * 40)], node=2, zone="b", rack="r")
    limits = whole("drilldown-limits")
    equal((limits["pattern_ingester_enabled"], limits["limits"]["volume_enabled"]), (True, True))
    equal(texts("dd-small", limit=limits["limits"]["max_entries_limit_per_query"]), ["x" * 10])
    both, large, small = "{service_name=~`dd-.+`}", {"service_name": "dd-large"}, {"service_name": "dd-small"}
    equal(volumes(both, limit=5000), [(large, 90), (small, 10)])
    equal(volumes(both, limit=1), [(large, 90)])
    equal(volumes('{zone="a", service_name=~"dd-.+"}'), [({**large, "zone": "a"}, 50), ({**small, "zone": "a"}, 10)])
    equal(volumes(both, targetLabels="zone"), [({"zone": "a"}, 60), ({"zone": "b"}, 40)])
    equal(volumes(both, targetLabels="zone,rack"), [({"rack": "r", "zone": "b"}, 40)])
    equal(volumes(both, aggregateBy="labels"), [({"service_name": ""}, 100), ({"zone": ""}, 100), ({"rack": ""}, 40)])
    equal(volumes('{service_name="dd-none"}'), [])
    steps = {"path": "index/volume_range", "step": "1m"}
    equal(volumes(both + " # comment", **steps), [(large, [[MINUTE + 60, "60"], [MINUTE + 120, "30"]]), (small, [[MINUTE + 60, "10"]])])
    equal(volumes(both, targetLabels="zone", limit=1, **steps), [({"zone": "a"}, [[MINUTE + 60, "30"], [MINUTE + 120, "30"]])])
    equal(volumes(both, targetLabels="rack", **steps), [({"rack": "r"}, [[MINUTE + 60, "40"]])])
    equal(drilldown("detected_labels", both)["detectedLabels"],
         [{"label": label, "cardinality": count} for label, count in (("rack", 1), ("service_name", 2), ("zone", 2))])
    check("rack" in str(drilldown("detected_labels", "")), "an empty query selects all streams")
    equal(drilldown("label/__stream_shard__/values", both)["data"], [])
    for path, params, message in (("index/volume", {"query": ""}, "missing"), ("index/volume", {"query": both + ' |= "x"'}, "the end of the selector"),
                                  ("index/volume", {"aggregateBy": "x"}, "series or labels"), ("index/volume_range", {"step": 0}, "1ms"),
                                  ("index/volume_range", {"targetLabels": "a) or (b"}, "label names"), ("detected_fields", {"line_limit": 5001}, "5000"),
                                  ("index/volume_range", {"aggregateBy": "labels"}, "not supported"), ("detected_fields", {"query": "vector(1)"}, "log query")):
        refused(query_api(path, **{"query": both, **params}), 400, "bad_input", message)


def drilldown_breaks_a_service_down_by_fields_and_patterns() -> None:
    push("fields", [(AT + SECOND, "level=info took=1.5s size=2kB code=200", {"trace_id": "t1"}),
                    (AT + 2 * SECOND, "level=info took=500ms size=12 code=-1")])
    push("fields", [(AT + 3 * SECOND, '{"level":"error","code":500,"user":{"is.new":true},"ratio":0.5,"service_name":"other"}')], node=2)
    service, parsers = '{service_name="fields"}', "| json  | logfmt | drop __error__, __error_details__"
    for query in (service, f"{service} {parsers}"):
        found = {one["label"]: (one["type"], one["cardinality"], one["parsers"], one.get("jsonPath")) for one in drilldown("detected_fields", query)["fields"]}
        equal(found, {"code": ("int", 3, ["json", "logfmt"], ["code"]), "level": ("string", 2, ["json", "logfmt"], ["level"]),
                     "took": ("duration", 2, ["logfmt"], None), "size": ("bytes", 2, ["logfmt"], None), "ratio": ("float", 1, ["json"], ["ratio"]),
                     "user_is_new": ("boolean", 1, ["json"], ["user", "is.new"]), "service_name_extracted": ("string", 1, ["json"], None),
                     "trace_id": ("string", 1, None, None), "detected_level": ("string", 2, None, None)})
    equal(len(drilldown("detected_fields", service, limit=2)["fields"]), 2)
    equal(drilldown("detected_field/code/values", f'{service} | detected_level="info" {parsers}', limit=1000)["values"], ["-1", "200"])
    equal(drilldown("detected_field/code/values", service, line_limit=1)["values"], ["500"])
    equal(drilldown("detected_field/detected_level/values", service)["values"], ["error", "info"])
    equal(drilldown("detected_field/absent/values", service)["values"], [])
    equal(query_api("detected_field/code", query=service).status, 404)
    for panel, wanted in ((f'sum(count_over_time({service} | detected_level != "" [1m])) by (detected_level)', ["1", "2"]),
                          (f'avg_over_time({service} | logfmt | took!="" | unwrap duration(took) | __error__="" [1m]) by ()', ["1"]),
                          (f'avg_over_time({service} | logfmt | size!="" | unwrap bytes(size) | __error__="" [1m]) by ()', ["1006"]),
                          (f'sum by (user_is_new) (count_over_time({service} | json user_is_new="[\\"user\\"][\\"is.new\\"]" '
                           '| drop __error__, __error_details__ | user_is_new!="" [1m]))', ["1"])):
        equal([one["values"][0][1] for one in drilldown("query_range", panel, step="1m")["data"]["result"]], wanted)
    push("patterns", [(AT, "a rare event"), *((AT + number, f"order {number} was paid") for number in (1, 2, 3))])
    patterns = drilldown("patterns", '{service_name="patterns"}', step="2s")["data"]
    equal([(one["pattern"], one["samples"][0][1]) for one in patterns], [("order <_> was paid", 3), ("a rare event", 1)])
    for one in patterns:
        equal(len(texts("", query=f'{{service_name="patterns"}} |> "{one["pattern"]}"')), one["samples"][0][1])


def too_many_distinct_fields_give_a_partial_response() -> None:
    push("wide", [(AT + line, " ".join(f"k{key}={line}" for key in range(200))) for line in range(1000)])

    def attempt() -> object:
        answer = query_api("detected_fields", query='{service_name="wide"}', **AROUND)
        return answer.status == 200 and "lower line_limit" in answer.text() and answer

    answer = wait_until("the response names the limit", attempt)
    equal((answer.headers.get("X-Flotilla-Partial"), len(answer.json()["fields"])), ("true", 201))
    equal(len(drilldown("detected_field/k7/values", '{service_name="wide"}')["values"]), 1000)


def templates_read_the_clock_and_the_time_zones() -> None:
    push("zoned", [(AT, '{"at":{"local":"2030-07-01 12:00"}}')])
    stage = '{service_name="zoned"} | line_format `{{%s}}`'
    local = 'toDateInZone "2006-01-02 15:04" "%s" (fromJson __line__).at.local | date "15:04"'
    equal(texts("", query=stage % (local % "Europe/Berlin")), ["10:00"])
    for zone in ("Mars/Olympus", "Europe", "../zoneinfo/Europe/Berlin"):
        equal(whole("query_range", query=stage % (local % zone), **AROUND)["data"]["result"][0]["stream"]["__error__"], "TemplateFormatErr")
    check(MINUTE + 600 <= int(texts("", query=stage % "unixEpoch now")[0]) <= time.time(), "now is the current time")


def prometheus_is_answered_in_its_own_forms():
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    equal(post("query=1%2B1&time=4", form, "/api/v1/query").json()["data"], {"resultType": "scalar", "result": [4, "2"]})
    ranged = whole("/prometheus/api/v1/query_range", query="vector(time())", start=MINUTE + 0.5, end=MINUTE + 20, step=15)["data"]
    equal([point[0] for point in ranged["result"][0]["values"]], [MINUTE + 0.5, MINUTE + 15.5])
    equal([query_api(f"/api/v1/{path}").json()["status"] for path in ("status/buildinfo", "metadata", "labels", "label/__name__/values")], ["success"] * 4)
    equal(whole("/api/v1/series", **{"match[]": '{service_name="shop"}'})["data"], [])
    wrong = query_api("/api/v1/query", query="sum(")
    equal((wrong.status, wrong.json()["status"], wrong.json()["errorType"]), (400, "error", "bad_data"))


def times_have_all_their_forms_and_bad_parameters_are_named():
    push("timed", [(AT + number * SECOND, str(number)) for number in range(6)])
    written = time.strftime("%Y-%m-%dT%H:%M:02Z", time.gmtime(MINUTE))
    for start in (AT + 2 * SECOND, MINUTE + 2, MINUTE + 1.5, written):
        equal(texts("timed", start=start, end=MINUTE + 4), ["3", "2"])
    equal(texts("timed", start="", end=MINUTE + 4, since="1s"), ["3"])
    equal(texts("timed", start=-1, end="9" * 19, limit=2, direction="forward"), ["0", "1"])
    equal(texts("timed", interval="2s", limit=2), ["5", "3"])
    timed = '{service_name="timed"}'
    count = f"count_over_time({timed}[1m])"
    for params, message in (({"query": ""}, '"query" is missing'), ({"query": "{"}, ""), ({"start": "noon"}, "start: "), ({"end": 1}, "before start"),
                            ({"limit": 0}, "limit: "), ({"direction": "up"}, "direction"), ({"query": count, "step": 0}, "step"),
                            ({"query": count, "step": "-1"}, "step: "), ({"query": timed + ' |~ "("'}, "")):
        refused(query_api("query_range", **{"query": timed, **AROUND, **params}), 400, "bad_input", message)
    refused(query_api("query_range", query=count, step="1ms", **AROUND), 400, "too_large", "step")
    refused(query_api("query", query=timed), 400, "bad_input", "query_range")
    refused(query_api("label/env"), 404, "no_such_path", "")
    refused(query_api("labels", headers={"Origin": "https://elsewhere.example"}), 403, "foreign_origin", "")
    refused(post("query=%zz", {}, "/loki/api/v1/query"), 400, "bad_input", "escape")
    for _ in range(20):  # nobody waits for these
        with socket.create_connection(("127.0.0.1", NODES[1].loki)) as conn:
            conn.sendall(b"GET /loki/api/v1/labels HTTP/1.1\r\nHost: a\r\n\r\n")


def a_query_that_reaches_its_time_says_so():
    """All of it would take seconds. That it gives what it has read: unit/control/search_nodes.c."""
    def cut():
        answer = query_api("query_range", query='{service_name="late"} | line_format `{{repeat 20000 __line__}}` |~ `^(1+|.*x)$`', timeout="20ms", **AROUND)
        check(answer.status in (200, 429), answer.text())
        return "reached its time limit" in answer.text() and answer

    push("late", [(AT + number, "lately") for number in range(5000)])
    answer = wait_until("an answer that is cut", cut)
    equal((answer.status, answer.headers.get("X-Flotilla-Partial"), answer.json()["status"]), (200, "true", "success"))


def the_command_shows_lines_as_text_and_numbers_as_plots():
    push("till", [(AT, 'paid "4bf9" \\'), (AT + 1, "level=error \x1b[2J\u202e\0\nnext\n", {"trace_id": "4bf9"}),
                  (AT + 2, "both 4bf9", {"trace_id": "4bf9"}), (AT + 3, "other")], host="h\x1b1")
    before = time.strftime("%Y-%m-%dT%H:%M:00.000Z h\\x1b1 till ", time.gmtime(MINUTE))
    lines = [before + text for text in ('paid "4bf9" \\', "level=error \\x1b[2J\\xe2\\x80\\xae\\x00", "both 4bf9", "other")]
    lines.insert(2, "    next")
    equal(run("till").stdout.splitlines(), lines)
    equal(run("--trace", "4bf9").stdout.splitlines(), lines[:4])
    equal(run("till", "--grep", '" \\', "--grep", "paid").stdout.splitlines(), lines[:1])
    equal(run("query", '{service_name="till"}', "--limit", "1").stdout.splitlines(), lines[4:])
    printed = run("till", "--json").stdout
    check(printed.isascii() and json.loads(printed.splitlines()[1])["metadata"]["trace_id"] == "4bf9", printed)
    ours, theirs = pty.openpty()
    subprocess.run(command("till", "--grep", "next"), stdout=theirs, env={**os.environ, "TERM": "xterm", "NO_COLOR": ""}, timeout=60)
    os.close(theirs)
    shown = os.read(ours, 4096)
    check(b"\x1b[31mlevel=error \\x1b[2J" in shown, shown)
    count = 'sum by (host) (count_over_time({service_name="till"}[1h]))'
    equal(run("query", count, "--instant").stdout.split(), ["VALUE", "SERIES", "4", '{host="h\\x1b1"}'])
    plot = run("query", count).stdout.splitlines()
    check(plot[0].split()[0] == "4" and plot[0].endswith("**") and plot[-1].split()[:4] == ["*", "4", "4", "4"], plot)
    last = json.loads(run("query", count, "--step", "1d", "--json").stdout)["result"][0]["values"][-1]
    check(last[0] <= time.time() + 1 and last[1] == "4", f"the last point is of now: {last}")
    equal(run("query", "--promql", "--instant", "1+1").stdout.split()[2], "2")
    check("--promql" not in run("query", "sum(", code=2).stderr, "what is wrong in both languages gets no advice")
    check("--promql" in run("query", "rate(up[1m])", code=2).stderr, "PromQL is known as such")
    check("logs query" in run('{service_name="till"}', code=2).stderr, "a query is not taken for a service")
    check("no logs in the last 1s" in run("till", "--since", "1s").stderr, "it says why it shows nothing")


def the_command_filters_by_count_time_and_level() -> None:
    texts = ["level=debug a", "level=info b", "level=warning c 9f", "level=error d 9f", "plain e"]
    push("ledger", [(AT + number * SECOND, text) for number, text in enumerate(texts)])

    def shown(*flags: str) -> list[str]:
        return [line.split(" ", 3)[3] for line in run("ledger", *flags).stdout.splitlines()]

    def stamp(seconds: int) -> str:
        return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(MINUTE + seconds))

    equal((shown("--tail", "2"), shown("-n", "1")), (texts[3:], texts[4:]))
    equal((shown("--level", "WARNING"), shown("--level", "error", "--trace", "9f")), (texts[2:4], texts[3:4]))
    equal((shown("--until", stamp(2)), shown("--since", stamp(1), "--until", stamp(3))), (texts[:2], texts[1:3]))
    equal((shown("--until", "1m"), shown("--until", "50m")), (texts, []))
    count = 'sum(count_over_time({service_name="ledger"}[1h]))'
    equal(run("query", count, "--instant", "--until", stamp(2)).stdout.split()[2], "3")
    for flags, error in [(["--level", "loud"], "unknown level"), (["--until", "noon"], "invalid time"), (["-n", "0"], "from 1 to"),
                         (["--until", "1m", "-f"], "--follow"), (["--since", "1m", "--until", "2m"], "earlier than")]:
        check(error in run("ledger", *flags, code=2).stderr, f"{flags} is not rejected with {error}")
    check('did you mean "ledger"?' in run("legder").stderr, "a mistyped service gets no suggestion")
    check("no logs in the last 1h" in run("ledger", "--grep", "absent").stderr, "a service that exists gets a suggestion")
    with subprocess.Popen(command("ledger", "-f", "-n", "0"), stdout=subprocess.PIPE, text=True) as follower:
        try:
            wait_until("a new entry is shown", lambda: push("ledger", [(time.time_ns(), "fresh")]) or select.select([follower.stdout], [], [], 0.2)[0])
            check(follower.stdout.readline().endswith(" fresh\n"), "an old entry is shown")
        finally:
            follower.kill()


class Tail:
    """first: the messages that came with its opening."""

    def __init__(self, query, headers=(), node=1, **params):
        self.socket = socket.create_connection(("127.0.0.1", NODES[node].loki), timeout=60)
        self.file = self.socket.makefile("rb")
        fields = {"Host": "127.0.0.1", "Upgrade": "websocket", "Connection": "Upgrade", "Sec-WebSocket-Key": KEY, "Sec-WebSocket-Version": 13, **dict(headers)}
        target = "/loki/api/v1/tail?" + urllib.parse.urlencode({"query": query, "start": AT, **params})
        self.socket.sendall("".join([f"GET {target} HTTP/1.1\r\n", *(f"{name}: {value}\r\n" for name, value in fields.items()), "\r\n"]).encode())
        self.status, self.headers = int(self.file.readline().split()[1]), http.client.parse_headers(self.file)
        if self.status == 101:
            equal(self.headers["Sec-WebSocket-Accept"], ACCEPT)
            self.socket.sendall(frame(b"all?", PING))
            self.first = [json.loads(data) for kind, data in iter(lambda: read_frame(self.file), (PONG, b"all?")) if kind == TEXT]

    def until(self, name):
        """That member of the next message that has something in it; for "end" the status of the farewell."""
        while True:
            kind, data = read_frame(self.file)
            if kind == CLOSE:
                equal(name, "end")
                return int.from_bytes(data[:2], "big")
            if kind == TEXT and (found := json.loads(data).get(name)):
                return found


def whole_tail(query, **more):
    def attempt():
        tail = Tail(query, **more)
        equal(tail.status, 101)
        return not any("warnings" in message for message in tail.first) and tail

    return wait_until("a tail that all nodes feed", attempt)


def a_tail_gives_the_last_lines_and_then_the_new_ones():
    push("tailed", [(AT, "n=0"), (AT + 1, "n=1")])
    query, stream = '{service_name="tailed"} | logfmt | n != 2 | drop detected_level', {"service_name": "tailed"}
    plain, apart = whole_tail(query, limit=1), whole_tail(query, node=2, headers={"X-Loki-Response-Encoding-Flags": "categorize-labels"})
    equal(plain.first, [{"streams": [{"stream": {**stream, "n": "1"}, "values": [[str(AT + 1), "n=1"]]}]}])
    long = "n=3 " + "x" * 70000
    push("tailed", [(AT + 2, "n=2"), (AT + 3, long, {"t": "7"})])
    equal(plain.until("streams"), [{"stream": {**stream, "t": "7", "n": "3"}, "values": [[str(AT + 3), long]]}])
    equal(apart.until("streams"), [{"stream": stream, "values": [[str(AT + 3), long, {"structuredMetadata": {"t": "7"}, "parsed": {"n": "3"}}]]}])
    plain.socket.sendall(frame(b"means nothing") + frame(b"", CLOSE))
    apart.socket.sendall(b"\x82\x01x")
    equal((plain.until("end"), read_frame(plain.file), apart.until("end")), (1000, None, 1002))
    refused(query_api("tail", query=query), 400, "bad_input", "WebSocket")
    wrong = [Tail("{a=}"), Tail('rate({a="b"}[1m])'), Tail(query, limit=5001), Tail(query, {"Origin": "https://elsewhere.example"})]
    equal([(tail.status, tail.headers["X-Flotilla-Reason"]) for tail in wrong], [(400, "bad_input")] * 3 + [(403, "foreign_origin")])


def a_tail_that_is_not_read_reports_dropped_entries():
    tail = whole_tail('{service_name="unread"} | line_format `{{repeat 100000 __line__}}`')

    def one_more_is_dropped():  # many at once would cost more than the query's share
        push("unread", [(time.time_ns(), "ten bytes.")], node=1)
        return "\nflotilla_logs_tail_lines_dropped_total 0" not in query_api("/metrics").text()

    wait_until("lines are dropped", one_more_is_dropped)
    equal(tail.until("dropped_entries")[0]["labels"], {"service_name": "unread"})


def a_result_is_complete_without_one_node_and_partial_without_two():
    push("lasting", [(AT, "before")])
    tail = whole_tail('{service_name="lasting"}')
    NODES[0].kill()
    wait_until("the tail names it", lambda: "n1 is not responding" in str(tail.until("warnings")))
    answer = query_api("query_range", query='{service_name="lasting"}', **AROUND)
    check("X-Flotilla-Partial" not in answer.headers and "before" in answer.text(), answer.text())
    warned = run("lasting").stderr
    check("warning: node n1" in warned and "if it is still running" in warned, warned)
    NODES[2].kill()
    for path in ("query_range", "index/volume"):
        answer = query_api(path, query='{service_name="lasting"}', **AROUND)
        check(answer.headers.get("X-Flotilla-Partial") == "true" and "n1" in answer.json()["warnings"][0], answer.text())
    check("warning: " in run("lasting", code=4).stderr, "the command says so, too")
    NODES[2].start()
    NODES[0].start()
    CLUSTER.wait_caught_up(NODES[0])
    CLUSTER.wait_query_connections()
    push("lasting", [(AT, "before")])
    equal(texts("lasting", node=0), ["before"])
    status = NODES[0].status()
    check(status["node"]["loki"] == f"127.0.0.1:{NODES[0].loki}" and status["logs"]["damaged"] == 0, status)
    output = subprocess.run([PROGRAM, "status", "--verbose", "--addr", f"127.0.0.1:{NODES[0].http}"], capture_output=True, text=True, timeout=60).stdout
    check("\nlogs: " in output and "Loki clients connect to http://" in output, output)


def the_command_follows_through_the_end_of_its_node():
    shown, error_log = CLUSTER.root / "shown", CLUSTER.root / "said"

    def waits_for(*wanted):
        wait_until(f"it shows {wanted}", lambda: shown.read_text().count("\n") >= len(wanted), 90)
        equal([line.split(" ", 3)[3] for line in shown.read_text().splitlines()], list(wanted))

    duplicate = otlp_of(AT, AT).replace(b"by otlp", b"old 77ab").replace(b'"otlp"', b'"followed"')  # OTLP does not merge equal records.
    equal(post(duplicate, path="/v1/logs").status, 200)
    with open(shown, "w") as out, open(error_log, "w") as errors, contextlib.ExitStack() as stack:
        follower = subprocess.Popen(command("followed", "-f", "--trace", "77ab", node=0), stdout=out, stderr=errors, preexec_fn=rig.die_with_parent)
        stack.callback(follower.wait)
        stack.callback(follower.kill)
        waits_for("old 77ab", "old 77ab")
        push("followed", [(AT + 1, "of no trace"), (AT + 2, "live", {"trace_id": "77ab"})])
        waits_for("old 77ab", "old 77ab", "live")
        NODES[0].kill()
        stack.callback(CLUSTER.wait_caught_up, NODES[0])
        stack.callback(NODES[0].start)
        push("followed", [(AT + 1, "late 77ab")], node=1)
        waits_for("old 77ab", "old 77ab", "live", "late 77ab")
        check("reconnected to" in error_log.read_text(), error_log.read_text())
    CLUSTER.wait_query_connections()


def the_port_stays_open_while_another_process_takes_over():
    node, sent = NODES[2], []
    before, node.process = node.process, None
    node.start(take_over="true")

    def pushes_until_the_old_one_has_gone():
        try:
            if post(body_of("upgrade", [(AT + len(sent), str(len(sent)))]), node=2).status == 204:
                sent.append(str(len(sent)))
        except ConnectionRefusedError:
            raise rig.Failure("the port was closed") from None
        except ConnectionError:  # the old one has let go of it: it is sent again
            return False
        return before.poll() is not None

    wait_until("it has taken over", pushes_until_the_old_one_has_gone, 60)
    CLUSTER.wait_query_connections()
    equal(texts("upgrade", direction="forward", limit=5000)[:len(sent)], sent)


def tokens_are_bearers_or_passwords():
    def acl(path, body):
        def attempt():
            answer = rig.ask(NODES[1].http, "PUT", f"/v1/acl/{path}", json.dumps(body), {"X-Consul-Token": root})
            return (answer.status == 200 or "already exists" in answer.text()) and answer

        return wait_until(f"a {path} is made", attempt)

    def token(resource, level):
        acl("policy", {"Name": level, "Rules": f'{resource} = "{level}"'})
        return acl("token", {"Policies": [{"Name": level}]}).json()["SecretID"]

    CLUSTER.wait_settled()
    saved = CLUSTER.root / "token"
    subprocess.run([PROGRAM, "access", "init", "--save", saved, "--addr", f"127.0.0.1:{NODES[1].http}"], check=True, capture_output=True, timeout=60)
    root = saved.read_text().strip()
    reader, writer, body = token("logs", "read"), token("logs_intake", "write"), body_of("guarded", [(AT, "x")])
    password = {"Authorization": "Basic " + base64.b64encode(f"any:{writer}".encode()).decode()}
    wait_until("tokens are asked for", lambda: query_api("labels").status == 401)
    refused(post(body, node=1), 401, "password_needed", "")
    refused(post(body, {**JSON, "Authorization": f"Bearer {reader}"}, node=1), 403, "denied", "logs_intake:write")
    equal(post(body, {**JSON, **password}, node=1).status, 204)
    equal(post(otlp_of(AT), {**JSON, **password}, "/v1/logs", 1).status, 200)
    equal([query_api(path, headers=password).status for path in ("query_range", "labels", "tail", "/api/v1/query")], [403] * 4)
    for path in ("index/volume", "index/volume_range", "detected_labels", "detected_fields", "detected_field/a/values", "drilldown-limits"):
        equal([query_api(path, headers=headers, query='{a="b"}').status for headers in (None, password)], [401, 403])
        whole(path, headers={"Authorization": f"Bearer {reader}"}, query='{a="b"}')
    equal(texts("guarded", headers={"Authorization": f"Bearer {reader}"}), ["x"])
    equal([query_api(path).status for path in ("/ready", "/api/v1/labels", "/metrics")] + [post(otlp_of(AT), JSON, "/v1/logs", 1).status], [200, 401, 401, 401])
    tail = whole_tail('{service_name="guarded"}', headers={"Authorization": f"Bearer {reader}"})
    equal(Tail('{service_name="guarded"}').status, 401)
    offers = [Tail('{service_name="guarded"}', {"Sec-WebSocket-Protocol": f"flotilla, flotilla.token.{secret}"}) for secret in (reader.replace("-", "%2D"), writer, "%zz")]
    equal([(one.status, one.headers["Sec-WebSocket-Protocol"]) for one in (*offers, tail)], [(101, "flotilla"), (403, None), (401, None), (101, None)])
    equal(query_api("labels", headers={"Sec-WebSocket-Protocol": f"flotilla.token.{reader}"}).status, 401)
    accessor = rig.ask(NODES[1].http, "GET", "/v1/acl/token/self?stale", headers={"X-Consul-Token": reader}).json()["AccessorID"]

    def is_revoked():
        rig.ask(NODES[1].http, "DELETE", f"/v1/acl/token/{accessor}", headers={"X-Consul-Token": root})
        return query_api("labels", headers={"Authorization": f"Bearer {reader}"}).status == 401

    wait_until("the reader's token is gone", is_revoked)
    equal(post(body_of("guarded", [(AT - 3600 * SECOND, "y")]), {**JSON, **password}, node=1).status, 204)
    equal(tail.until("end"), 1008)
    check("FLOTILLA_TOKEN" in run("guarded", code=1).stderr, "the command says how to show one")
    check(run("guarded", "--token-file", saved).stdout.endswith(" - guarded x\n"), "the command shows it")


CASES = [pushes_come_in_every_coding_and_count_once, bad_pushes_are_refused_for_good, large_bodies_wait_while_small_ones_go_on,
         who_floods_with_small_bodies_waits_while_another_sender_goes_on,
         grafana_gets_what_it_requests, prometheus_is_answered_in_its_own_forms, times_have_all_their_forms_and_bad_parameters_are_named,
         a_query_that_reaches_its_time_says_so, the_command_shows_lines_as_text_and_numbers_as_plots, a_tail_gives_the_last_lines_and_then_the_new_ones,
         the_command_filters_by_count_time_and_level, templates_read_the_clock_and_the_time_zones,
         drilldown_lists_services_by_volume, drilldown_breaks_a_service_down_by_fields_and_patterns, too_many_distinct_fields_give_a_partial_response,
         a_tail_that_is_not_read_reports_dropped_entries, a_result_is_complete_without_one_node_and_partial_without_two,
         the_command_follows_through_the_end_of_its_node, the_port_stays_open_while_another_process_takes_over, tokens_are_bearers_or_passwords]

if __name__ == "__main__":
    with Cluster(PROGRAM) as CLUSTER:
        NODES = CLUSTER.nodes
        CLUSTER.wait_query_connections()
        status = rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
        check(not any([node.stop() for node in NODES]), "a node has not ended well")
    sys.exit(status)
