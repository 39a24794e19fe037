"""Records of the kinds that 472fc8fa (level 3) added: how to write them, and how clients read them back.

released_records.py has the kinds of levels 1 and 2. Python's standard library only.
"""

import hashlib
import json
import pathlib
import socket
import ssl
import subprocess
import tarfile
import tempfile
import urllib.parse
from typing import Any

import images
import nats_rig
import released
import released_records as records
import rig
from released import ask
from released_records import Node, jetstream, publish
from rig import check, wait_until

HOST, API_KEY = "tea.example", "open-sesame"
STREAMS = ("MIRROR", "MERGED", "MARKED")
GATEWAY = """
defaults: {timeout: 10s, error_pages: {5xx: "<h1>Back soon</h1>"}}
auth:
  partners: {key: {keys: {one: "secret:shop/key"}}}
  staff: {basic: {users: {ann: "secret:shop/db"}}, allow: [127.0.0.0/8]}
  users: {jwt: {secret: "secret:shop/jwt", headers: {X-Email: email}}}
  portal: {forward: {service: web, headers: [X-User]}}
services:
  old: {at: 127.0.0.1:9, breaker: {open: 10s}, limit: {in_flight: 16}}
  ledger: {protocol: h2, buffer: never, tcp: {port: 15432, allow: [10.0.0.0/8]}}
routes:
  - {id: all, match: /*, to: {web: 90, mail: 10}}
  - {id: shop, match: shop.example/api/*, to: old, rewrite: {strip: /api}, rate: {limit: 100, by: client}}
  - {id: away, match: /away, redirect: {path: /, code: 301}}
  - {id: partners, match: /partners/*, auth: partners, redirect: {path: /welcome}}
  - {id: office, match: /users/*/orders, allow: [10.0.0.0/8], redirect: {path: /orders}}
  - {id: scripts, match: /assets/*.js, scheme: https, to: web, mirror: {mail: 10%}}
"""
DASHBOARD = {"panels": [{"title": "Cups", "query": "sum(cups)", "language": "promql", "kind": "chart"}]}
STATIC_SITE = {"name": "site", "dir": ".", "static": {"spa": True}, "route": "site.example/*", "auth": "staff",
               "gateway": {"timeout": "5s"}, "rollout": {"steps": ["100%"], "healthy": "0s", "watch": "0s", "sticky": False}}
ARCHIVIST = {"name": "archivist", "run": 'echo "$@"; test "$(cat $VOLUME_NOTES/note.txt)" = kept', "volumes": ["notes"], "job": {"count": 1},
             "limit": {"files": 1024}}
BOXED = {"name": "boxed", "job": {"count": 1}, "container": {"args": ["tea"], "read_only": True}}
# These responses are compared whole, except for the fields in VOLATILE.
COMPARED = ("/v1/flotilla/certificates", "/v1/fleet/volumes", "/v1/fleet/services/site/releases/1", "/v1/fleet/services/boxed/releases/1",
            "/v1/fleet/services/archivist/releases/1", "/loki/api/v1/delete")
VOLATILE = records.VOLATILE | {"status", "kept_volumes"}  # a kept volume expires after a week


# ---- writing ---------------------------------------------------------------------------------------------------------

def write_certificates(node: Node, home: pathlib.Path) -> None:
    subprocess.run([*node.cli_prefix, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "36500",
                    "-subj", f"/CN={HOST}", "-addext", f"subjectAltName=DNS:{HOST},DNS:gone.example", "-keyout", home / "key.pem",
                    "-out", home / "cert.pem"], check=True, capture_output=True)
    node.cli("certificate", "set", "--cert", home / "cert.pem", "--key", home / "key.pem")
    node.cli("certificate", "rm", "gone.example")


def write_gateway(node: Node) -> None:
    """ACME is enabled only until an order has failed, at a CA that refuses connections."""
    node.cli("secret", "set", "shop/key", stdin=API_KEY)
    node.cli("secret", "set", "shop/jwt", stdin="j" * 32)
    with socket.socket() as refuses:
        refuses.bind((node.host, 0))
        ask(node, "PUT", "/v1/flotilla/gateway", GATEWAY + f"certificates: {{directory: 'https://{node.host}:{refuses.getsockname()[1]}/'}}\n")
        wait_until("an order has failed", lambda: any(row.get("failures") for row in certificates(node)), 60, 0.2)
        # Up to 0ae66464, a file turns ACME off by leaving out its settings.
        omits_acme = any(version in pathlib.Path(node.program).parts for version in (released.THIRD, released.FOURTH))
        ask(node, "PUT", "/v1/flotilla/gateway?note=third", GATEWAY + f"certificates: {{hsts: 1d{'' if omits_acme else ', acme: off'}}}\n")
        wait_until("the order is abandoned", lambda: len(certificates(node)) == 1, 60, 0.2)


def write_alerts(node: Node) -> None:
    """No rule with a receiver ever fires."""
    ask(node, "PUT", "/v1/flotilla/alerts/receivers/ops", {"url": "https://hooks.invalid/robot/send", "secret": "signing"})
    ask(node, "PUT", "/v1/flotilla/rules/cups", {"query": "vector(0) > 1", "for": "5m", "receiver": "ops", "alertname": "NoCups",
                                                 "labels": {"severity": "page"}, "annotations": {"summary": "{{ $value }} cups " * 200}})
    ask(node, "PUT", "/v1/flotilla/alerts/builtin/flotilla-consumer-lag", {"enabled": False, "for": "7m"})
    ask(node, "PUT", "/v1/flotilla/alerts/silences/night", {"matchers": '{job="shop"}', "duration": "2h", "comment": "night"})
    ask(node, "DELETE", "/v1/flotilla/alerts/silences/night")
    ask(node, "PUT", "/v1/kv/flotilla/dashboards/Tea", DASHBOARD)
    node.cli("log-deletions", "add", '{service_name="login"} |= "password"', "--since", "1h")


def write_streams(node: Node) -> None:
    with nats_rig.Link(node.nats) as link:
        for config in ({"name": "MIRROR", "mirror": {"name": "ORDERS"}},
                       {"name": "MERGED", "sources": [{"name": "ORDERS", "filter_subject": "orders.1"}]},
                       {"name": "MARKED", "subjects": ["marked"], "subject_delete_marker_ttl": 10**9}):
            jetstream(link, f"STREAM.CREATE.{config['name']}", config)
        publish(link, "marked", b"stays")
        jetstream(link, "CONSUMER.DURABLE.CREATE.MARKED.paused",
                  {"stream_name": "MARKED", "config": {"durable_name": "paused", "pause_until": "2200-01-01T00:00:00Z"}})
        for name, count in (("MIRROR", 27), ("MERGED", 8)):
            wait_until(f"{name} has caught up", lambda n=name, c=count: jetstream(link, f"STREAM.INFO.{n}")["state"]["messages"] == c)


def write_deployments(node: Node, home: pathlib.Path) -> list[str]:
    """Returns the digests of the image, which is never run."""
    def deploy(service: dict) -> None:
        (site / "flotilla.yaml").write_text(json.dumps(service))
        node.cli("deploy", site)

    site = home / "site"
    site.mkdir()
    (site / "index.html").write_text("<title>Tea</title>")
    (home / "notes.tar").write_bytes(images.Layer().file("note.txt", "kept").tar())
    for name in ("notes", "scrap"):
        node.cli("volume", "restore", name, home / "notes.tar", "--node", "n1")
    node.cli("volume", "rm", "scrap")
    image = images.write(home / "oci", [images.Layer().file("/menu", "green tea")], Cmd=["/none"])
    for service in (STATIC_SITE, ARCHIVIST, {**BOXED, "image": image.reference}):
        deploy(service)
    node.cli("stop", "site")
    node.cli("job", "run", "archivist", "--", "an", "argument")
    return image.blobs


def write(node: Node, now_s: int) -> dict:
    """Writes records of all kinds of levels 1 to 3. now_s: the node's time. Returns the keys that read() needs."""
    keys = records.write(node, now_s)
    with tempfile.TemporaryDirectory() as home:
        write_certificates(node, pathlib.Path(home))
        write_gateway(node)
        keys["blobs"] = write_deployments(node, pathlib.Path(home))
    write_alerts(node)
    write_streams(node)
    override = rig.ask(node.eureka, "PUT", "/eureka/apps/STOCK/stock-1/status?value=UP")
    check(override.status == 200, f"Eureka override: {override.status} {override.text()}")
    return keys


def write_telemetry(node: Node, text: str, at_ns: int) -> None:
    """Writes log entries, samples, a trace of two spans and an entry of the access log."""
    def post(kind: str, resource: str, content: dict) -> None:
        body = {resource: [{"resource": {"attributes": [{"key": "service.name", "value": {"stringValue": "till"}}]}, **content}]}
        answer = rig.ask(node.loki, "POST", f"/v1/{kind}", json.dumps(body), {"Content-Type": "application/json"})
        check(answer.status == 200 and "rejected" not in answer.text(), f"{kind}: {answer.status} {answer.text()}")

    records.write_telemetry(node, text, at_ns)
    points = [{"timeUnixNano": at_ns + n * 10**9, "asDouble": n / 4} for n in range(20)]
    post("metrics", "resourceMetrics", {"scopeMetrics": [{"metrics": [{"name": f"cups_{text}", "gauge": {"dataPoints": points}}]}]})
    spans = [{"traceId": trace_id(text), "spanId": f"{n:016x}", "name": f"{text} {n}", "kind": 2, "startTimeUnixNano": at_ns + n * 1000,
              "endTimeUnixNano": at_ns + 10**6, **({"parentSpanId": f"{1:016x}"} if n > 1 else {})} for n in (1, 2)]
    post("traces", "resourceSpans", {"scopeSpans": [{"spans": spans}]})
    rig.ask(node.gateway, "GET", f"/partners/{text}")
    wait_until("the access log is stored", lambda: any(text in line for line in access_log(node, at_ns - 60 * 10**9)))


# ---- reading ---------------------------------------------------------------------------------------------------------

def trace_id(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:32]


def certificates(node: Node) -> list[dict]:
    return ask(node, "GET", "/v1/flotilla/certificates").json()["certificates"]


def query(node: Node, path: str, **parameters: Any) -> list:
    return ask(node, "GET", f"{path}?{urllib.parse.urlencode(parameters)}").json()["data"]["result"]


def access_log(node: Node, at_ns: int) -> list[str]:
    streams = query(node, "/loki/api/v1/query_range", query='{service_name="flotilla-gateway"}', start=at_ns, end=at_ns + 3600 * 10**9)
    return sorted(text for stream in streams for _, text in stream["values"])


def read_telemetry(node: Node, at_ns: int) -> dict:
    at_s = at_ns // 10**9
    series = query(node, "/prometheus/api/v1/query", query='{__name__=~"cups_.+"}[1h]', time=at_s + 1800)
    return {"lines": records.read_telemetry(node, at_ns), "access": [json.loads(line) for line in access_log(node, at_ns)],
            "samples": {one["metric"]["__name__"]: one["values"] for one in series},
            "traces": [rig.ask(node.http, "GET", f"/v1/flotilla/traces/{trace_id(text)}?start={at_s}&end={at_s + 3600}").json()
                       for text in ("sealed", "open")]}


def served_certificate(node: Node) -> str:
    """A handshake succeeds only if the node can decrypt the stored key."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with socket.create_connection((node.host, node.gateway_tls), 30) as plain, context.wrap_socket(plain, server_hostname=HOST) as secure:
        return hashlib.sha256(secure.getpeercert(binary_form=True)).hexdigest()


def read(node: Node, keys: dict) -> dict:
    """What clients see of the records that write() made, as far as a backup has them."""
    seen = {target: records.without(ask(node, "GET", target).json(), VOLATILE) for target in COMPARED}
    alerts = ask(node, "GET", "/v1/flotilla/alerts").json()
    seen.update(second=records.read(node, keys), streams=records.read_streams(node, STREAMS), receivers=alerts["receivers"],
                disabled=[[rule["name"], rule["for"]] for rule in alerts["rules"] if rule["state"] == "disabled"],
                certificate=served_certificate(node),
                guarded=[rig.ask(node.gateway, "GET", path, headers=headers).status
                         for path, headers in (("/partners/a", {}), ("/partners/a", {"X-API-Key": API_KEY}), ("/users/7/orders", {}))])
    return seen


def read_files(node: Node, keys: dict) -> dict:
    """The contents of the volume and whether the node has the image. A backup has neither."""
    with tempfile.TemporaryDirectory() as home:
        node.cli("volume", "backup", "notes", f"{home}/notes.tar", "--force")
        with tarfile.open(f"{home}/notes.tar") as archive:
            volume = {member.name: archive.extractfile(member).read().decode() for member in archive if member.isfile()}
    return {"volume": volume, "image": [ask(node, "POST", f"/v1/fleet/artifacts/{blob}").status for blob in keys["blobs"]]}
