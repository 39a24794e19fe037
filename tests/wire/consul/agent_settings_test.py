#!/usr/bin/env python3
"""The watches, recursors and dns_config in an agent's own files.

[CONSUL=PROGRAM] agent_settings_test.py FLOTILLA: prints TAP. With CONSUL, a real server and a real client agent must
pass the cases in SHARED too.
"""

import base64
import contextlib
import http.server
import json
import os
import pathlib
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import consul_agent  # noqa: E402
import consul_real  # noqa: E402
import dns_rig  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from consul_agent import Process  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
CONSUL = os.environ.get("CONSUL")
Start = Callable[[str, dict[str, Any]], Process]


class Webhook(http.server.BaseHTTPRequestHandler):
    calls: list[tuple[str, Any, Any]] = []

    def do_PUT(self) -> None:
        self.calls.append((self.path, self.headers, json.loads(self.rfile.read(int(self.headers["Content-Length"])))))
        self.send_response(500 if self.path == "/broken" else 200)
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        pass


def webhook(path: str, **more: Any) -> dict[str, Any]:
    return {"handler_type": "http",
            "http_handler_config": {"path": f"http://localhost:{HOOKS.server_port}{path}", "method": "PUT", **more}}


def script(name: str) -> list[str]:
    return ["/bin/sh", "-c", f'printf "%s %s\\n" "$CONSUL_INDEX" "$(cat)" >>{YARD.root / name}']


def runs(name: str) -> list[Any]:
    """Returns the input of each finished run of script(name)."""
    path = YARD.root / name
    lines = [line.split(" ", 1) for line in (path.read_text() if path.exists() else "").split("\n")[:-1]]
    check(all(index.isdigit() for index, _ in lines), f"CONSUL_INDEX is missing: {lines}")
    return [json.loads(data) for _, data in lines]


def put(at: Process, path: str, body: Any = b"", token: str | None = None) -> None:
    equal(at.request("PUT", f"/v1/{path}", body, token).status, 200, path)


def register(at: Process, service: str, node: str, address: str, status: str = "passing", **more: Any) -> None:
    put(at, "catalog/register", {"Node": node, "Address": address, "Service": {"Service": service, "Port": 80, **more},
                                 "Check": {"Name": service, "ServiceID": service, "Status": status}})


def value(entry: dict[str, Any] | None) -> bytes | None:
    return entry and base64.b64decode(entry["Value"])


def flotilla_agent(name: str, settings: dict[str, Any]) -> Process:
    agent = YARD.add(name, "-retry-join", SERVERS[0].serf_address())
    agent.write("own.json", settings)
    agent.start().wait("it has joined", lambda: "agent_joined" in agent.log())
    return agent


@contextlib.contextmanager
def real_cluster() -> Iterator[Start]:
    def start(name: str, settings: dict[str, Any]) -> Process:
        agent = YARD.add(f"real-{name}")
        agent.write("own.json", {**settings, "disable_update_check": True})
        with open(agent.log_path, "ab") as log:
            agent.process = subprocess.Popen(
                [CONSUL, "agent", "-node", agent.name, "-bind=127.0.0.1", "-config-dir", agent.files, "-data-dir", agent.data,
                 "-join", f"127.0.0.1:{server.lan}"], stdout=log, stderr=log, preexec_fn=rig.die_with_parent)
        agent.wait("it has joined", lambda: "Synced node info" in agent.log())
        return agent

    with consul_real.Server(CONSUL) as server:
        yield start


def watches_run_their_handlers(start: Start = flotilla_agent) -> None:
    kinds = {"key": {"key": "/app/a b"}, "keyprefix": {"prefix": "app/"}, "services": {}, "nodes": {"stale": True},
             "service": {"service": "web", "tag": "v1", "passingonly": True}, "checks": {"state": "warning"}, "event": {"name": "go"}}
    own = start.__name__
    agent = start("watcher", {"watches": [
        *({"type": kind, **more, "args": script(own + kind)} for kind, more in kinds.items()),
        {"type": "checks", "service": "web", "handler": script(own + "shell")[2]},
        {"type": "key", "key": "app/a b", **webhook(f"/{own}?a=1", header={"X-Team": ["a", "b"]})}]})

    def expect(kind: str, view: Callable[[Any], Any], wanted: Any) -> None:
        agent.wait(f"the {kind} handler gets {wanted}", lambda: [view(data) for data in runs(own + kind)[-1:]] == [wanted])

    for kind, first in (("key", None), ("keyprefix", None), ("service", []), ("event", [])):
        expect(kind, lambda data: data, first)
    put(agent, f"kv/app/a%20b?flags={2**64 - 1}", b"one")
    expect("key", value, b"one")
    put(agent, "kv/app/%22%7D", b"two")
    expect("keyprefix", lambda data: [(one["Key"], one["Session"]) for one in data or []], [('app/"}', ""), ("app/a b", "")])
    entry = runs(own + "key")[-1]
    equal(entry, {**agent.get("/v1/kv/app/a%20b")[0], "Session": "", "Flags": 2**64 - 1})
    _, headers, _ = agent.wait("the webhook is called", lambda: [call for call in Webhook.calls if call[::2] == (f"/{own}?a=1", entry)])[0]
    equal((headers["Content-Type"], headers.get_all("X-Team"), int(headers["X-Consul-Index"])), ("application/json", ["a", "b"], entry["ModifyIndex"]))
    equal(agent.request("DELETE", "/v1/kv/app/a%20b").status, 200)
    expect("key", value, None)
    equal([value(data) for data in runs(own + "key")], [None, b"one", None], "only changes run the handler")

    register(agent, "web", "w1", "10.1.0.1", "warning", Tags=["v1"])
    register(agent, "web", "w2", "10.1.0.2")
    register(agent, "web", "w3", "10.1.0.3", Tags=["v1"])
    expect("service", lambda data: [one["Node"]["Node"] for one in data], ["w3"])
    expect("services", lambda data: data.get("web"), ["v1"])
    expect("nodes", lambda data: "w3" in [one["Node"] for one in data], True)
    expect("checks", lambda data: [one["Node"] for one in data], ["w1"])
    expect("shell", len, 3)
    for name, payload in (("go", b"1"), ("other", b"2"), ("go", b"3")):
        put(agent, f"event/fire/{name}", payload)
        if name == "go":
            expect("event", lambda data: [base64.b64decode(one["Payload"]) for one in data], [payload])

    agent.write("own.json", {"watches": [{"type": "key", "key": "later", "args": script(own + "later")}]})
    put(agent, "agent/reload")
    expect("later", value, None)
    put(agent, "kv/app/a%20b", b"unwatched")
    put(agent, "kv/later", b"seen")
    expect("later", value, b"seen")
    equal(len(runs(own + "key")), 3, "runs of a removed watch")
    check(agent.stop() == 0 or start is not flotilla_agent, agent.log())


def outside(query: dns_rig.Message, _: bool) -> list[bytes]:
    if query.kind == "PTR":
        return [dns_rig.response(query, [dns_rig.record(dns_rig.QUESTION_NAME, "PTR", 5, dns_rig.wire("far.example"))])]
    writer = dns_rig.wire("writer.example")
    return [dns_rig.response(query, [dns_rig.record(dns_rig.QUESTION_NAME, "CNAME", 5, writer), dns_rig.record(writer, "A", 5, bytes([10, 0, 0, 77]))])]


def dns_follows_the_agents_own_settings(start: Start = flotilla_agent) -> None:
    recursor = dns_rig.Recursor(outside)
    agent = start("resolver", {"domain": "lan", "recursors": [f"127.0.0.1:{rig.free_ports(1)[0]}", recursor.address], "dns_config": {
        "only_passing": True, "node_ttl": "7s", "service_ttl": {"sh*": "9s", "*": "2s"}, "a_record_limit": 2}})
    limited = start("limited", {"dns_config": {"udp_answer_limit": 1, "enable_truncate": False, "service_ttl": {
        "many": "4s", **{f"unused-service-{number}": "1s" for number in range(100)}}}})
    strict = start("strict", {"dns_config": {"only_passing": True}})
    register(agent, "db", "hosted", "main.example")
    for number, status in enumerate(("passing", "warning")):
        register(agent, "shop", f"shop{number}", f"10.2.0.{number}", status)
    for number in range(3):
        register(agent, "many", f"many{number}", f"10.3.0.{number}")
    equal(agent.request("POST", "/v1/query", {"Name": "best", "Service": {"Service": "shop", "OnlyPassing": True}}).status, 200)
    for one, name in ((agent, "best.query.lan"), (limited, "best.query.consul"), (strict, "best.query.consul")):
        one.wait("its server has everything", lambda: dns_rig.query(one.dns, name).answers)

    for tcp in (False, True):
        def records(name: str, kind: str = "A", at: Process = agent) -> list[tuple[int, str]]:
            return [(one.ttl, one.data) for one in dns_rig.query(at.dns, name, kind, tcp).answers]

        equal(records("shop.service.lan"), [(9, "10.2.0.0")])
        equal(records("best.query.lan"), [(9, "10.2.0.0")])
        equal(records("shop1.node.lan"), [(7, "10.2.0.1")])
        equal([ttl for ttl, _ in records("many.service.lan")], [2, 2])
        equal([ttl for ttl, _ in records("many.service.consul", at=limited)], [4] * (3 if tcp else 1))
        equal([data for _, data in records("db.service.lan")], ["main.example", "writer.example", "10.0.0.77"])
        equal([data for _, data in records("www.example")], ["writer.example", "10.0.0.77"])
        equal([data for _, data in records(dns_rig.reverse("10.9.9.9"), "PTR")], ["far.example"])
        equal([data for _, data in records(dns_rig.reverse("10.2.0.1"), "PTR")], ["shop1.node.dc1.lan"])
    missing = dns_rig.query(agent.dns, "nothing.service.lan")
    equal((missing.code, "ra" in missing.flags, recursor.count("nothing.service.lan")), ("NXDOMAIN", True, 0))
    check("tc" not in dns_rig.query(limited.dns, "many.service.consul").flags, "the response is marked as truncated")
    equal(dns_rig.query(limited.dns, "shop.service.consul", tcp=True).data, ["10.2.0.0", "10.2.0.1"], "another agent's view")
    equal(dns_rig.query(strict.dns, "shop.service.consul", size=4096).data, ["10.2.0.0"], "a single setting, with EDNS")
    register(agent, "shop", "shop1", "10.2.0.1")
    agent.wait("a change is visible", lambda: len(dns_rig.query(agent.dns, "shop.service.lan").answers) == 2)
    check(agent.stop() == 0 or start is not flotilla_agent, agent.log())


SHARED = [watches_run_their_handlers, dns_follows_the_agents_own_settings]


def consul_behaves_the_same() -> None:
    with real_cluster() as start:
        for case in SHARED:
            case(start)


def recursors_work_without_a_server() -> None:
    recursor = dns_rig.Recursor(lambda query, tcp: [] if query.name == "silent.example" else outside(query, tcp))
    agent = YARD.add("alone", "-recursor", recursor.address).start()
    agent.wait("it listens", lambda: "door=dns" in agent.log())
    equal(dns_rig.query(agent.dns, "www.example").data, ["10.0.0.77", "writer.example"])
    with dns_rig.datagrams(agent.dns) as client:
        client.send(dns_rig.question("silent.example"))
        agent.wait("a lookup is in flight", lambda: recursor.count("silent.example"))
        equal(agent.stop(), 0, agent.log())


def invalid_watches_are_ignored_with_their_position() -> None:
    path = YARD.root / "invalid.json"
    for watch, message in (
            ({"type": "keys", "args": ["x"]}, "must be key, keyprefix"), ({"type": "key", "args": ["x"]}, 'requires "key"'),
            ({"type": "nodes", "key": "a", "args": ["x"]}, 'does not accept "key"'), ({"type": "nodes"}, "exactly one of"),
            ({"type": "nodes", "args": ["x"], "handler": "y"}, "exactly one of"),
            ({"type": "checks", "service": "a", "state": "any", "args": ["x"]}, "not both"),
            ({"type": "nodes", "handler_type": "http"}, "require each other"),
            ({"type": "nodes", **webhook("/", timeout="soon")}, "timeout must be"),
            ({"type": "key", "key": "k" * 2000, "args": ["x"]}, "must not exceed")):
        path.write_text(json.dumps({"watches": [watch]}))
        done = subprocess.run([PROGRAM, "consul", "validate", path], capture_output=True, text=True)
        check(done.returncode == 0 and "invalid.json:1: watches: the watch is ignored" in done.stdout and message in done.stdout,
              f"{watch}: {done.stdout}{done.stderr}")


def a_servers_watches_use_their_tokens_and_fail_separately() -> None:
    root, server = "the-first-token", YARD.add("guarded", "-server", "-bootstrap", "-bind=127.0.0.1")
    key = {"type": "key", "key": "secret"}
    server.write("own.json", {"acl": {"enabled": True, "default_policy": "deny", "tokens": {"master": root}}, "watches": [
        {**key, "unknown": 1}, {**key, "args": script("denied")}, *({**key, "token": root, **handler} for handler in (
            {"args": script("allowed")}, {"args": ["/nonexistent"]}, {"args": ["/bin/sh", "-c", "exit 3"]}, webhook("/broken"),
            {"args": ["/bin/sh", "-c", "while kill -0 $PPID; do sleep 0.2; done"]}))]})
    server.start().wait("the first run", lambda: runs("allowed"))
    put(server, "kv/secret", b"1", root)
    server.wait("the second run", lambda: value(runs("allowed")[-1]) == b"1")
    for text in ("the watch is ignored", "status 403", "cannot start /nonexistent", "exited with code 3",
                 'handler detail="the server responded with status 500'):
        server.wait(f"{text} is logged", lambda: text in server.log())
    check(not any(runs("denied")) and root not in server.log(), server.log())
    equal(server.stop(), 0, server.log())


def a_watch_outlives_each_server() -> None:
    agent = flotilla_agent("patient", {"watches": [{"type": "key", "key": "round", "args": script("round")}]})
    for server in SERVERS:
        server.kill()
        agent.wait("a write succeeds", lambda: agent.request("PUT", "/v1/kv/round", server.name.encode()).status == 200)
        agent.wait("the handler gets it", lambda: server.name.encode() in map(value, runs("round")))
        server.start().wait("it is back", lambda: server.get("/v1/kv/round"))
    equal(agent.stop(), 0, agent.log())


if __name__ == "__main__":
    HOOKS = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Webhook)
    threading.Thread(target=HOOKS.serve_forever, daemon=True).start()
    with consul_agent.Yard(PROGRAM) as YARD:
        SERVERS = YARD.servers()
        status = rig.run_cases([*SHARED, *([consul_behaves_the_same] if CONSUL else []), recursors_work_without_a_server,
                                invalid_watches_are_ignored_with_their_position,
                                a_servers_watches_use_their_tokens_and_fail_separately, a_watch_outlives_each_server])
    sys.exit(status)
