#!/usr/bin/env python3
"""Hung instances are named and restarted, and overloaded ones are not. hung_instance_test.py PROGRAM.

All faults begin together, so that the cases share their waiting time.
"""

import contextlib
import os
import pathlib
import shutil
import signal
import socket
import sys
import threading
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from fleet_rig import Fleet, can_isolate, has_ended  # noqa: E402
from rig import check, run_cases, wait_until  # noqa: E402

# Has one thread. GET /N takes N seconds.
APPLICATION = """import http.server, os, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        time.sleep(int(self.path[1:]) if self.path[1:].isdigit() else 0)
        self.send_response(200)
        self.end_headers()
    def do_POST(self):
        while self.rfile.read(4096):
            pass
http.server.HTTPServer.request_queue_size = 1024
http.server.HTTPServer.handle_error = lambda *_: None
http.server.HTTPServer((os.environ["HOST"], int(os.environ["PORT"])), Handler).serve_forever()
"""
SERVICES: dict[str, dict[str, Any]] = {
    "db": {"protocol": "tcp", "volumes": ["data"]}, "caller": {"needs": ["db"]}, "busy": {}, "single": {}, "pair": {"scale": 2},
    "upload": {}, "workers": {"scale": 2, "protocol": "http1", "listen": "none", "run": "sleep 3600; true"},
}
HUNG = ("caller", "single", "pair")
HIDE_PROCESSES = ("unshare", "--mount", "sh", "-c", 'mount -t proc -o hidepid=2 proc /proc && exec "$@"', "sh")
LIMIT_S = 240
first: dict[str, list[Any]] = {}
upload_ends = threading.Event()


def occupy(instance: Any, seconds: int) -> None:
    host, port = instance["address"].rsplit(":", 1)
    with socket.create_connection((host, int(port))) as connection:
        connection.sendall(f"GET /{seconds} HTTP/1.0\r\n\r\n".encode())


def upload() -> None:
    with socket.create_connection(("127.0.0.1", fleet.nodes[0].gateway)) as connection:
        connection.sendall(b"POST / HTTP/1.1\r\nHost: upload.example\r\nContent-Length: 20000000\r\n\r\n")
        while not upload_ends.wait(0.5):
            connection.sendall(bytes(10000))


def responds(name: str, timeout_s: float = 0.2) -> bool:
    with contextlib.suppress(OSError):
        return bool(rig.ask(fleet.nodes[0].gateway, "GET", "/", headers={"Host": f"{name}.example"}, timeout_s=timeout_s).status == 200)
    return False


def hang_of(name: str) -> str:
    """Returns the listed problems of the service's hung instances."""
    roots = rig.ask(fleet.nodes[0].http, "GET", "/v1/flotilla/problems").json()["problems"]
    problems = [one for root in roots for one in (root, *root["consequences"])]
    return "".join(one["cause"] for one in problems if one["code"] == "instance_unresponsive" and one["subject"] == name)


def call_and_find_hangs() -> bool:
    for name in ("busy", *HUNG):
        responds(name)
    return all(hang_of(name) or has_ended(first[name][0]["pid"]) for name in HUNG)


def start_nodes() -> None:
    """Hides the instances from their servers where possible, as the unit's ProtectProc= does."""
    fleet.root.chmod(0o755)
    for node in fleet.nodes:
        if can_isolate():
            node.directory.mkdir()
            shutil.chown(node.directory, "daemon", "daemon")
        node.start(HIDE_PROCESSES if can_isolate() else ())
    fleet.wait_settled()


def begin_faults() -> None:
    for name, keys in SERVICES.items():
        route = {} if "protocol" in keys else {"route": f"{name}.example"}
        fleet.deploy(name, **{"edition": 2, "project": "shop", "run": 'exec /usr/bin/python3 -c "$CODE"', "env": {"CODE": APPLICATION},
                              "adaptive_rollout": False, **route, **keys})
    first.update((name, fleet.wait_ready(name, keys.get("scale", 1))) for name, keys in SERVICES.items())
    wait_until("the route exists", lambda: responds("upload", 30), LIMIT_S)
    threading.Thread(target=upload, daemon=True).start()
    for instance in first["db"] + first["workers"]:
        os.kill(instance["pid"], signal.SIGSTOP)
    for _ in range(600):
        occupy(first["busy"][0], 1)
    for name in HUNG:
        occupy(first[name][0], 3600)
    wait_until("the hangs are listed", call_and_find_hangs, LIMIT_S, 0.2)


def stopped_workers_are_restarted() -> None:
    wait_until("both have ended", lambda: all(has_ended(one["pid"]) for one in first["workers"]), LIMIT_S, 0.2)
    fleet.wait_ready("workers", 2, lambda one: one["restarts"] == 1)


def hung_instances_are_restarted() -> None:
    for name in ("single", "pair"):
        wait_until(f"{name} serves again", lambda: has_ended(first[name][0]["pid"]) and responds(name, 30) and not hang_of(name), LIMIT_S, 0.2)
    check(not has_ended(first["pair"][1]["pid"]), "the healthy instance was restarted")


def an_instance_that_serves_only_abandoned_requests_keeps_running() -> None:
    fleet.wait_ready("busy", 1, lambda one: one["pid"] == first["busy"][0]["pid"])


def an_instance_that_reads_a_long_upload_keeps_running() -> None:
    upload_ends.set()
    check(not has_ended(first["upload"][0]["pid"]) and not hang_of("upload"), "the upload counts as a hang")


def a_stopped_database_and_its_caller_are_named_but_not_restarted() -> None:
    for name, text in (("db", "an operator restarts"), ("caller", "a dependency is down: db")):
        wait_until(f"{name} is listed", lambda: text in hang_of(name), LIMIT_S, 0.2)
        fleet.wait(name, "none is ready", lambda service: service["ready"] == 0)
        check(not has_ended(first[name][0]["pid"]), f"{name} was restarted")


def a_hang_can_end_while_the_server_is_down() -> None:
    node = fleet.node_of(first["db"][0])
    node.kill()
    os.kill(first["db"][0]["pid"], signal.SIGCONT)
    node.start()
    fleet.wait_ready("db", 1, lambda one: one["pid"] == first["db"][0]["pid"])


if __name__ == "__main__":
    fleet = Fleet(sys.argv[1], 3)
    fleet.start_at_once = False
    with fleet:
        start_nodes()
        begin_faults()
        sys.exit(run_cases([stopped_workers_are_restarted, hung_instances_are_restarted,
                            an_instance_that_serves_only_abandoned_requests_keeps_running, an_instance_that_reads_a_long_upload_keeps_running,
                            a_stopped_database_and_its_caller_are_named_but_not_restarted, a_hang_can_end_while_the_server_is_down]))
