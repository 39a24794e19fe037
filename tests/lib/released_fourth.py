"""Records of the kinds that 0ae66464 (level 4) added: how to write them, and how clients read them back.

released_third.py has the kinds of levels 1 to 3. Python's standard library only.
"""

import json
import pathlib
import tempfile
from typing import Any

import nats_rig
import released_records as records
import released_third as third
import rig
from released import ask
from released_records import Node, jetstream, publish
from rig import check, wait_until

Json = dict[str, Any]

LONG_NAME = "ledger-" + "x" * 200
LARGE_BYTES = 70_000
STREAMS: dict[str, Json] = {"TIMED": {"subjects": ["timed"], "allow_msg_ttl": True}, "TASKS": {"subjects": ["tasks"], "retention": "workqueue"},
                            "COLLECTED": {"sources": [{"name": "TASKS"}]}}
GATEWAY = third.GATEWAY.replace("auth:\n", """auth:
  either: {satisfy: any, allow: [10.0.0.0/8], key: {keys: {one: "secret:shop/key"}}}
""", 1) + """\
  - {id: status, match: /partners/status, public: true, respond: {status: 203, body: open}}
  - {id: banned, match: /banned/*, deny: [127.0.0.0/8], respond: {body: never}}
  - {id: either, match: /either/*, auth: either, respond: {body: welcome}}
  - {id: hidden, match: /mail/*, to: mail, private_paths: [/mail/actuator]}
certificates: {hsts: 1d, default: tea.example}
"""
PROJECT = {"project": "blog", "services": {
    "index": {"run": f'echo "$@" >/dev/null; test "$(wc -c <"$TEXT")" = {LARGE_BYTES} && test "$V399" = x', "files": {"TEXT": "secret:text"},
              "env": {f"V{number}": "x" for number in range(400)}, "job": {"count": 1}},
    "feed": {"run": "exec sleep 1000000", "listen": "none", "limit": {"disk": "64MiB"}, "stop": {"delay": "0s"},
             "rollout": {"order": "stop-first", "steps": ["100%"], "healthy": "0s", "watch": "0s"}}}}
# These responses are compared whole, except for the fields in VOLATILE.
COMPARED = ("/v1/fleet/services/index/releases/1", "/v1/fleet/services/feed/releases/1", f"/v1/catalog/service/{LONG_NAME}",
            f"/v1/flotilla/services/{LONG_NAME}")


# ---- writing ---------------------------------------------------------------------------------------------------------

def write_alerts(node: Node) -> None:
    """The recording rule has no result, and no alert matches the receiver."""
    node.cli("receivers", "set", "pager", "https://hooks.invalid/pager", "--match", '{team="nobody"}', "--repeat", "1h", "--routing-key", "key")
    node.cli("rules", "set", "spills", "vector(0) > 1", "--record", "spills:total", "--group", "tea", "--language", "promql")
    node.cli("rules", "set", "cold", "vector(0) > 1", "--keep-firing-for", "10m")


def write_streams(node: Node) -> None:
    with nats_rig.Link(node.nats) as link:
        for name, config in STREAMS.items():
            jetstream(link, f"STREAM.CREATE.{name}", {"name": name, **config})
        for ttl in ("never", f"{200 * 365 * 24}h"):
            publish(link, "timed", b"stays", {"Nats-TTL": ttl})
        publish(link, "tasks", b"moves")
        wait_until("the source has copied the task", lambda: jetstream(link, "STREAM.INFO.COLLECTED")["state"]["messages"] == 1)
        wait_until("the work queue is empty", lambda: jetstream(link, "STREAM.INFO.TASKS")["state"]["messages"] == 0)


def write_project(node: Node) -> None:
    node.cli("secret", "set", "blog/text", stdin="t" * LARGE_BYTES)
    with tempfile.TemporaryDirectory() as home:
        pathlib.Path(home, "flotilla.yaml").write_text(json.dumps(PROJECT))
        node.cli("deploy", home)
    node.cli("stop", "blog/feed")
    node.cli("job", "run", "blog/index", "--", "a" * 4096)


def write(node: Node, now_s: int) -> Json:
    """Writes records of all kinds of levels 1 to 4. now_s: the node's time. Returns the keys that read() needs."""
    keys: Json = third.write(node, now_s)
    ask(node, "PUT", "/v1/flotilla/ca/create")
    ask(node, "PUT", "/v1/flotilla/gateway?note=fourth", GATEWAY)
    ask(node, "PUT", f"/v1/flotilla/services/{LONG_NAME}/mode", {"mode": "CP"})
    ask(node, "PUT", "/v1/catalog/register", {"Node": "archive", "Address": "127.0.0.10", "Service": {"Service": LONG_NAME, "Port": 7001},
                                              "Check": {"CheckID": "c" * 400, "Name": "long", "Status": "passing"}})
    write_alerts(node)
    write_streams(node)
    write_project(node)
    return keys


def write_telemetry(node: Node, text: str, at_ns: int) -> None:
    """Also writes a native histogram. At this level, all samples go to the metric store."""
    point = {"timeUnixNano": at_ns, "count": 7, "sum": 21.5, "scale": 1, "positive": {"offset": 2, "bucketCounts": [3, 4]}}
    metric = {"name": f"brewing_{text}", "exponentialHistogram": {"aggregationTemporality": 2, "dataPoints": [point]}}
    body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]})
    answer = rig.ask(node.loki, "POST", "/v1/metrics", body, {"Content-Type": "application/json"})
    check(answer.status == 200 and "rejected" not in answer.text(), f"histogram: {answer.status} {answer.text()}")
    third.write_telemetry(node, text, at_ns)


# ---- reading ---------------------------------------------------------------------------------------------------------

def read_telemetry(node: Node, at_ns: int) -> Json:
    series = third.query(node, "/prometheus/api/v1/query", query='{__name__=~"brewing_.+"}[1h]', time=at_ns // 10**9 + 1800)
    return {**third.read_telemetry(node, at_ns), "histograms": {one["metric"]["__name__"]: one["histograms"] for one in series}}


def read(node: Node, keys: Json) -> Json:
    """What clients see of the records that write() made, as far as a backup has them."""
    seen = {target: records.without(ask(node, "GET", target).json(), third.VOLATILE) for target in COMPARED}
    seen.update(third=third.read(node, keys), streams=records.read_streams(node, list(STREAMS)),
                routes=[rig.ask(node.gateway, "GET", path, headers=headers).status
                        for path, headers in (("/partners/status", {}), ("/banned/a", {}), ("/either/a", {}),
                                              ("/either/a", {"X-API-Key": third.API_KEY}), ("/mail/actuator", {}))])
    return seen


def read_files(node: Node, keys: Json) -> Json:
    """What a restore into another cluster does not bring along. The job succeeds only with its large secret."""
    node.cli("job", "run", "blog/index")
    return {**third.read_files(node, keys), "ca": ask(node, "GET", "/v1/flotilla/ca").text()}
