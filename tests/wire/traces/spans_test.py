#!/usr/bin/env python3
"""Sending spans to three nodes: OpenTelemetry's Node.js SDK by every protocol and as a deployed service, limits, crashes and tokens.

spans_test.py FLOTILLA FOLDER [CASE...]: prints TAP. FOLDER is for npm's packages. The last three cases enable ACLs.
"""

import functools
import gzip
import json
import os
import pathlib
import shutil
import struct
import subprocess
import sys
import time
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import fleet_rig  # noqa: E402
import npm_clients  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM, FOLDER = pathlib.Path(sys.argv[1]).resolve(), pathlib.Path(sys.argv[2]).resolve()
HOST = "127.0.0.1"
LISTENERS = ("loki", "otlp_http", "otlp_grpc", "zipkin")
PORTS = {number: dict(zip(LISTENERS, rig.free_ports(len(LISTENERS)))) for number in (1, 2, 3)}
JSON = {"Content-Type": "application/json"}
EXPORT = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
READER: dict[str, str] = {}  # the header of a token that may read, once ACLs are enabled

Entry = dict[str, Any]


def loki(path: str, node: rig.Node | None = None, **params: object) -> Any:
    target = f"/loki/api/v1/{path}?{urllib.parse.urlencode(params)}"
    answer = rig.until_accepted(path, lambda: rig.ask((node or FLEET.nodes[2]).http, "GET", target, headers=READER), rig.server_error)
    check(answer.status == 200, answer.text())
    return answer.json()["data"]


def entries(query: str, node: rig.Node | None = None) -> list[Entry]:
    """Returns the labels and metadata of each matching entry, and its "text"."""
    streams = loki("query_range", node, query=query, since="1h", end=time.time_ns() + 60 * 10 ** 9, limit=5000)["result"]
    return [{**stream["stream"], "text": text} for stream in streams for _, text in stream["values"]]


def spans(service: str, stages: str = "", node: rig.Node | None = None) -> list[Entry]:
    return entries(f'{{__span__="1", service_name="{service}"}} {stages}', node)


def otlp_json(service: str, count: int = 1, **members: object) -> bytes:
    now = time.time_ns()
    listed = [{"traceId": os.urandom(16).hex(), "spanId": os.urandom(8).hex(), "name": "GET", "startTimeUnixNano": now,
               "endTimeUnixNano": now + 1000, **(members if i == 0 else {})} for i in range(count)]
    resource = {"attributes": [{"key": "service.name", "value": {"stringValue": service}}]}
    return json.dumps({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": listed}]}]}).encode()


def zipkin_json(service: str, *ids: str) -> bytes:
    return json.dumps([{"traceId": "463ac35c9f6413ad", "id": each, "localEndpoint": {"serviceName": service}} for each in ids]).encode()


def post(listener: str, path: str, body: bytes, headers: dict[str, str] | None = None, number: int = 1) -> rig.Answer:
    return rig.until_accepted(path, lambda: rig.ask(PORTS[number][listener], "POST", path, body, {**JSON, **(headers or {})}), rig.server_error)


def grpc(path: str, data: bytes, *headers: str) -> tuple[int, str]:
    """Makes a call with curl, and returns its status and message."""
    command = ["curl", "-s", "--noproxy", "*", "--http2-prior-knowledge", "-D", "-", "-o", os.devnull, "--data-binary", "@-", "-m", "60",
               *(f"-H{header}" for header in ("content-type: application/grpc", "te: trailers", *headers)),
               f"http://{HOST}:{PORTS[1]['otlp_grpc']}{path}"]
    output = subprocess.run(command, input=data, stdout=subprocess.PIPE).stdout.decode()
    fields = dict(line.split(": ", 1) for line in output.splitlines() if ": " in line)
    check("grpc-status" in fields, output)
    return int(fields["grpc-status"]), urllib.parse.unquote(fields.get("grpc-message", ""))


def framed(message: bytes, compressed: bool = False) -> bytes:
    return struct.pack(">?I", compressed, len(message)) + message


@functools.cache
def npm_trouble() -> str:
    return npm_clients.install(FOLDER, "telemetry_npm.js", lock=npm_clients.SOURCE / "telemetry")


def run_sdk(service: str, **variables: str) -> str:
    """Runs the SDK with these OTEL_* variables, and returns the ID of its trace."""
    environment = {"PATH": os.environ["PATH"], "OTEL_SERVICE_NAME": service, "OTEL_METRICS_EXPORTER": "none",
                   "OTEL_EXPORTER_OTLP_TIMEOUT": "60000", **{f"OTEL_{name}": value for name, value in variables.items()}}
    done = subprocess.run(["node", FOLDER / "telemetry_npm.js"], env=environment, capture_output=True, text=True, timeout=120)
    check(done.returncode == 0, done.stderr)
    return done.stdout.strip()


def check_sdk_trace(service: str, trace_id: str) -> None:
    found = spans(service, f'| trace_id="{trace_id}"')
    equal(len(found), 102)
    root, child = (next(span for span in found if span["name"] == name) for name in ("order", "charge"))
    equal((root["kind"], root.get("parent_id"), json.loads(root["text"])["attributes"]["customer"]), ("server", None, 'Zoë "Z"'))
    text = json.loads(child["text"])
    equal((child["kind"], child["parent_id"], child["status"], text["message"], text["events"][0]["name"]),
         ("client", root["span_id"], "error", "card declined", "retry"))
    waterfall = rig.ask(FLEET.nodes[2].http, "GET", f"/v1/flotilla/traces/{trace_id}").json()
    equal([span["depth"] for span in waterfall["spans"]], [0] + [1] * 101)
    equal([(log["text"], log["span_id"]) for log in waterfall["logs"]], [] if service == "zipkin" else [("order failed", root["span_id"])])
    conditions = urllib.parse.urlencode({"service": service, "tag": ['customer=Zoë "Z"', "items=3"]}, doseq=True)
    [summary] = rig.ask(FLEET.nodes[2].http, "GET", f"/v1/flotilla/traces?{conditions}").json()["traces"]
    equal((summary["trace_id"], summary["spans"], summary["cause"]["message"]), (trace_id, 102, "card declined"))


def the_node_sdk_exports_by_every_protocol() -> str | None:
    if npm_trouble():
        return npm_trouble()
    ports = PORTS[1]
    for service, protocol, listener, compression in [("protobuf", "http/protobuf", "otlp_http", "none"), ("json", "http/json", "loki", "gzip"),
                                                     ("grpc", "grpc", "otlp_grpc", "none"), ("grpc-gzip", "grpc", "loki", "gzip")]:
        trace_id = run_sdk(service, EXPORTER_OTLP_PROTOCOL=protocol, EXPORTER_OTLP_ENDPOINT=f"http://{HOST}:{ports[listener]}",
                           EXPORTER_OTLP_COMPRESSION=compression)
        check_sdk_trace(service, trace_id)
        equal([(entry["text"], entry["trace_id"]) for entry in entries(f'{{service_name="{service}"}}')], [("order failed", trace_id)])
    check_sdk_trace("zipkin", run_sdk("zipkin", TRACES_EXPORTER="zipkin", LOGS_EXPORTER="none",
                                      EXPORTER_ZIPKIN_ENDPOINT=f"http://{HOST}:{ports['zipkin']}/api/v2/spans"))
    return None


def only_a_selector_that_names_spans_sees_them() -> None:
    equal(post("otlp_http", "/v1/traces", otlp_json("hidden", 3)).json(), {})
    equal(len(spans("hidden")), 3)
    equal(loki("query", query='sum(count_over_time({__span__="1", service_name="hidden"}[1h]))')["result"][0]["value"][1], "3")
    equal(entries('{service_name="hidden"}') + entries('{service_name="hidden", __span__!="2"}'), [])
    check("hidden" not in loki("label/service_name/values") and "__span__" not in loki("labels"), "label lists have no spans")
    forged = {"streams": [{"stream": {"__span__": "1", "service_name": "hidden"}, "values": [[str(time.time_ns()), "{}"]]}]}
    equal(post("loki", "/loki/api/v1/push", json.dumps(forged).encode()).status, 400)


def the_receivers_serve_no_queries() -> None:
    for path in ("/loki/api/v1/labels", "/api/v1/labels", "/metrics"):
        equal([rig.ask(PORTS[1][listener], "GET", path).status for listener in LISTENERS], [200, 404, 404, 404])


def a_bad_span_costs_only_itself() -> None:
    large = [{"key": "k", "value": {"stringValue": "x" * 300_000}}]
    for members, message in [({"attributes": large}, "256 KiB"), ({"spanId": "00"}, "invalid ID"), ({"startTimeUnixNano": 10 ** 9}, "too old")]:
        partial = post("otlp_http", "/v1/traces", otlp_json("partial", 2, **members)).json()["partialSuccess"]
        check(partial["rejectedSpans"] == "1" and message in partial["errorMessage"], partial)
    answer = post("zipkin", "/api/v2/spans", gzip.compress(zipkin_json("partial", "a1", "no")), {"Content-Encoding": "gzip"})
    check(answer.status == 400 and "1 of 2 spans were rejected" in answer.text(), answer.text())
    equal(rig.ask(FLEET.nodes[0].http, "POST", "/zipkin/api/v2/spans", zipkin_json("partial", "a2")).status, 202)
    equal(len(spans("partial")), 5)


def the_trace_of_a_probe_is_not_stored() -> None:
    answer = post("otlp_http", "/v1/traces", otlp_json("probed", 2, traceId="f107" * 8))
    check(answer.status == 200 and "rejectedSpans" not in answer.text(), answer.text())
    equal(len(spans("probed")), 1)


def oversized_and_malformed_requests_are_rejected_clearly() -> None:
    bomb = gzip.compress(b" " * (17 << 20))
    for listener, path in (("otlp_http", "/v1/traces"), ("zipkin", "/api/v2/spans")):
        answer = post(listener, path, bomb, {"Content-Encoding": "gzip"})
        check(answer.status == 413 and "16 MiB" in answer.text(), answer.text())
    for data, headers, status, message in [(framed(bomb, True), ["grpc-encoding: gzip"], 8, "16 MiB"),
                                           (framed(b"\xff"), [], 3, "ExportTraceServiceRequest"), (framed(b"") * 2, [], 3, "exactly one message"),
                                           (framed(b"", True), [], 3, "grpc-encoding"), (framed(b""), [], 0, "")]:
        got = grpc(EXPORT, data, *headers)
        check(got[0] == status and message in got[1], got)
    equal(grpc("/loki/api/v1/labels", b"")[0], 12)


def acknowledged_spans_survive_the_crash_of_any_node() -> None:
    for node in FLEET.nodes:
        service, other = f"crash-{node.number}", FLEET.nodes[node.number % 3]
        equal(post("otlp_http", "/v1/traces", otlp_json(service, 50), number=node.number).status, 200)
        node.kill()
        try:
            # A node that waits in vain for the copy acknowledges a single copy, which only it can show.
            wait_until("another node has the spans", lambda: len(spans(service, node=other)) == 50, pause_s=0.2)
        except rig.Failure as failure:
            rig.check_calm(False, str(failure))
        finally:
            node.start()
        FLEET.wait_settled()
        FLEET.wait_query_connections()
        wait_until("the restarted node has each span once", lambda: len(spans(service, node=node)) == 50, pause_s=0.2)


def too_many_instances_harm_no_other_sender() -> None:
    groups = [json.loads(otlp_json("restless"))["resourceSpans"][0] for _ in range(3000)]
    for number, group in enumerate(groups):
        group["resource"]["attributes"].append({"key": "service.instance.id", "value": {"stringValue": f"i{number}"}})
    partial = post("otlp_http", "/v1/traces", json.dumps({"resourceSpans": groups}).encode()).json()["partialSuccess"]
    check("instance" in partial["errorMessage"] and "metadata" in partial["errorMessage"], partial)
    equal(len(spans("restless", '| instance="i2999"')), 1)
    groups[0]["resource"]["attributes"] = [{"key": key, "value": {"stringValue": "calm"}} for key in ("service.name", "service.instance.id")]
    equal(post("otlp_http", "/v1/traces", json.dumps({"resourceSpans": groups[:1]}).encode()).json(), {})
    equal(len(entries('{__span__="1", instance="calm"}')), 1)


def deploy_on_first_node(name: str, **file: object) -> dict[str, Any]:
    FLEET.deploy(name, place={"require": ["node=n1"]}, **file)
    return FLEET.wait_ready(name, 1)[0]


def variables_of(instance: dict[str, Any], prefix: str = "OTEL_") -> dict[str, str]:
    pairs = pathlib.Path(f"/proc/{instance['pid']}/environ").read_text().split("\0")
    return dict(pair.removeprefix(prefix).split("=", 1) for pair in pairs if pair.startswith(prefix) and "=" in pair)


def the_variables_of_a_service_win_over_the_defaults() -> None:
    named = {"RESOURCE_ATTRIBUTES": "service.name=own", "LOGS_EXPORTER": "otlp"}
    elsewhere = {"SERVICE_NAME": "own", "EXPORTER_OTLP_TRACES_ENDPOINT": f"http://{HOST}:{PORTS[2]['otlp_grpc']}"}
    instances = [deploy_on_first_node(name, run="exec sleep 987", listen="none", env={f"OTEL_{key}": value for key, value in own.items()})
                 for name, own in (("named", named), ("elsewhere", elsewhere))]
    first, second = (wait_until("the command runs", functools.partial(variables_of, instance)) for instance in instances)
    check(first.pop("EXPORTER_OTLP_HEADERS").startswith("x-flotilla-sender=named."), "the service has its sender key")
    named["RESOURCE_ATTRIBUTES"] += f",service.instance.id={instances[0]['id']},service.version=1"
    equal(first, {**named, "EXPORTER_OTLP_ENDPOINT": f"http://{HOST}:{PORTS[1]['otlp_http']}", "EXPORTER_OTLP_PROTOCOL": "http/protobuf"})
    equal(second, {**elsewhere, "RESOURCE_ATTRIBUTES": f"service.instance.id={instances[1]['id']},service.version=1"})
    equal(variables_of(instances[1], "MANAGEMENT_"), {})
    FLEET.remove("named", "elsewhere")


def a_spring_service_keeps_its_own_collector_and_metadata() -> None:
    meta = {"management.context-path": "/Admin", "Zone": "a"}
    instance = deploy_on_first_node("own-zipkin", env={"ZIPKIN_URL": "http://zipkin.example"}, meta=meta, metrics="/actuator/prometheus")
    equal((variables_of(instance, "MANAGEMENT_"), variables_of(instance, "SPRING_"), variables_of(instance, "HC_")), ({}, {}, {"LANDSCAPE": "flotilla"}))
    listed, = wait_until("the instance is registered", lambda: rig.ask(FLEET.nodes[0].http, "GET", "/v1/catalog/service/own-zipkin").json())
    check(listed["ServiceMeta"].items() >= {"Zone": "a", "metrics_path": "/actuator/prometheus"}.items(), listed)
    FLEET.remove("own-zipkin")


def enable_acls() -> None:
    if READER:
        return
    saved = FLEET.root / "root.token"
    subprocess.run([PROGRAM, "access", "init", "--save", saved, "--addr", f"{HOST}:{FLEET.nodes[0].http}"], check=True, capture_output=True)
    READER["Authorization"] = f"Bearer {saved.read_text().strip()}"


def check_request_is_traced(service: str, instance: dict[str, Any]) -> dict[str, str]:
    """Calls the service through a gateway, checks the two spans of the trace, and returns the service's OTEL_* variables."""
    def call() -> dict[str, str] | None:
        answer = rig.ask(FLEET.nodes[1].gateway, "GET", "/order", headers={"Host": f"{service}.example"})
        return answer.json() if answer.status == 200 else None

    variables = wait_until(f"{service} responds", call, 60, 0.2)
    span, *_ = wait_until(f"{service} exports its span", lambda: spans(service, '|= "/order"'), 90, 0.2)
    logged, = wait_until("the gateway logs its span", lambda: entries(f'{{service_name="flotilla-gateway"}} |= "{span["trace_id"]}"'), 60, 0.2)
    equal((span["kind"], span["instance"], span["release"], span["parent_id"]), ("server", instance["id"], "1", json.loads(logged["text"])["span_id"]))
    return variables


def a_deployed_service_is_traced_without_settings_even_with_acls() -> str | None:
    if npm_trouble():
        return npm_trouble()
    run = f"exec {shutil.which('node')} {FOLDER / 'telemetry_npm.js'}"
    plain = deploy_on_first_node("plain", run=run, route=["plain.example"])
    by_grpc = deploy_on_first_node("by-grpc", run=run, route=["by-grpc.example"], env={"OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"})
    enable_acls()
    FLEET.nodes[0].kill()  # instances outlive their server, and so must their keys
    FLEET.nodes[0].start()
    wait_until("the restarted node asks for tokens", lambda: rig.ask(PORTS[1]["otlp_http"], "POST", "/v1/traces").status == 401, 60, 0.1)
    FLEET.wait_query_connections(READER)
    check_request_is_traced("by-grpc", by_grpc)
    variables = check_request_is_traced("plain", plain)
    equal(variables["OTEL_LOGS_EXPORTER"], "none")

    header, key = variables["OTEL_EXPORTER_OTLP_HEADERS"].split("=")
    equal([post("otlp_http", "/v1/traces", b"{}", {header: shown}, number).status
          for shown, number in ((key, 1), (key, 2), (key[:-1], 1), (key.replace("plain", "other"), 1), ("x" * 500, 1))], [200, 401, 401, 401, 401])
    equal(rig.ask(PORTS[1]["loki"], "GET", "/loki/api/v1/labels", headers={header: key}).status, 401)
    return None


def spring_exporters_need_no_token_and_name_their_instance() -> None:
    enable_acls()
    file = {"name": "spring", "run": "exec sleep 987", "listen": "none", "place": {"require": ["node=n1"]}, "rollout": fleet_rig.AT_ONCE}
    deployed = rig.until_accepted("deploy", lambda: rig.ask(FLEET.nodes[0].http, "POST", "/v1/fleet/deploy", json.dumps(file), READER), rig.server_error)
    check(deployed.status == 200, deployed.text())

    def environment() -> dict[str, str] | None:
        instances = rig.ask(FLEET.nodes[0].http, "GET", "/v1/fleet/services/spring", headers=READER).json().get("instances", [])
        return next((variables_of(each, "") for each in instances if each.get("pid") and variables_of(each, "MANAGEMENT_")), None)

    given = wait_until("the command runs", environment, 60, 0.1)
    wait_until("the node requires tokens", lambda: rig.ask(PORTS[1]["otlp_http"], "POST", "/v1/traces").status == 401, 60, 0.1)
    many = [f"{number:x}" for number in range(1, 2001)]
    requests = [(given["MANAGEMENT_OTLP_TRACING_ENDPOINT"], otlp_json("boot")),
                (given["MANAGEMENT_OPENTELEMETRY_TRACING_EXPORT_OTLP_ENDPOINT"], otlp_json("boot")),
                (given["MANAGEMENT_ZIPKIN_TRACING_ENDPOINT"], zipkin_json("boot", *many)),
                (given["MANAGEMENT_TRACING_EXPORT_ZIPKIN_ENDPOINT"], zipkin_json("boot", "f001").replace(b'"id"', b'"tags": [], "id"')),
                (given["SPRING_ZIPKIN_BASEURL"] + "api/v2/spans", zipkin_json("boot", "f002"))]
    for url, body in requests:
        target = url.removeprefix(f"http://{HOST}:{PORTS[1]['otlp_http']}")
        check(post("otlp_http", target, body).status in (200, 202), url)
        equal(post("otlp_http", target.replace("sender=spring", "sender=other"), b"[]").status, 401)
    wait_until("all spans are stored", lambda: len(spans("spring")) == len(many) + 4)
    equal({(span["instance"], span["release"]) for span in spans("spring")}, {(given["INSTANCE"], "1")})
    equal(spans("boot"), [])


def with_acls_sending_and_reading_need_their_permissions() -> None:
    def acl(path: str, body: object) -> Any:
        answer = rig.until_accepted(path, lambda: rig.ask(FLEET.nodes[0].http, "PUT", f"/v1/acl/{path}", json.dumps(body), READER), rig.server_error)
        check(answer.status == 200, answer.text())
        return answer.json()

    def token(name: str, rules: str) -> str:
        acl("policy", {"Name": name, "Rules": rules})
        return f"Bearer {acl('token', {'Policies': [{'Name': name}]})['SecretID']}"

    enable_acls()
    sends, reads = token("sends", 'logs_intake = "write"'), token("reads", 'logs = "read"')
    for secret, otlp, zipkin, call in [(sends, 200, 202, 0), (reads, 403, 403, 7), ("", 401, 401, 16)]:
        headers = {"Authorization": secret} if secret else {}
        equal((post("otlp_http", "/v1/traces", otlp_json("guarded"), headers).status,
              post("zipkin", "/api/v2/spans", zipkin_json("guarded", "b1"), headers).status,
              grpc(EXPORT, b"" if call else framed(b""), f"authorization: {secret}")[0]), (otlp, zipkin, call))
    equal(len(spans("guarded")), 2)
    target = "/loki/api/v1/query_range?" + urllib.parse.urlencode({"query": '{__span__="1"}'})
    equal([rig.ask(FLEET.nodes[0].http, "GET", target, headers={"Authorization": secret}).status for secret in (sends, reads)], [403, 200])


CASES = [only_a_selector_that_names_spans_sees_them, the_receivers_serve_no_queries, a_bad_span_costs_only_itself, the_trace_of_a_probe_is_not_stored,
         oversized_and_malformed_requests_are_rejected_clearly, the_node_sdk_exports_by_every_protocol,
         too_many_instances_harm_no_other_sender, acknowledged_spans_survive_the_crash_of_any_node,
         the_variables_of_a_service_win_over_the_defaults, a_spring_service_keeps_its_own_collector_and_metadata,
         a_deployed_service_is_traced_without_settings_even_with_acls, spring_exporters_need_no_token_and_name_their_instance,
         with_acls_sending_and_reading_need_their_permissions]

if __name__ == "__main__":
    with fleet_rig.Fleet(PROGRAM, flags=lambda number: {name: f"{HOST}:{port}" for name, port in PORTS[number].items()}) as FLEET:
        FLEET.wait_query_connections()
        status = rig.run_cases([case for case in CASES if not sys.argv[3:] or case.__name__ in sys.argv[3:]])
    sys.exit(status)
