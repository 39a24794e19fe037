#!/usr/bin/env python3
"""Releases right after an upgrade, while the old process still has gateway connections. Output is TAP.

usage: upgrade_drain_test.py FLOTILLA
"""

import contextlib
import http.client
import pathlib
import socket
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import fleet_rig  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
REQUEST = b"GET / HTTP/1.1\r\nHost: h\r\nX-Service: web\r\n\r\n"


def status_after(connection: socket.socket, data: bytes) -> int:
    connection.sendall(data)
    response = http.client.HTTPResponse(connection)
    response.begin()
    response.read()
    return response.status


def release(fleet: fleet_rig.Fleet, version: str) -> None:
    fleet.deploy("web", env={"VERSION": version}, stop={"drain": "10m"})
    fleet.deploy("single", env={"VERSION": version}, stop={"drain": "10m"}, rollout={**fleet_rig.AT_ONCE, "order": "stop-first"})


def the_old_process_sends_no_request_to_a_stopped_instance() -> None:
    with fleet_rig.Fleet(PROGRAM, 1, lambda number: {"drain": "10m"}) as fleet, contextlib.ExitStack() as stack:
        node = fleet.nodes[0]
        response = rig.ask(node.http, "PUT", "/v1/flotilla/gateway", '{"defaults": {"header_timeout": "5m"}}')
        check(response.status == 200, response.text())
        release(fleet, "1")
        fleet.wait_ready("web", 1)
        fleet.wait_ready("single", 1)
        wait_until("the route", lambda: node.through("web").status == 200)
        idle, slow, late = (stack.enter_context(socket.create_connection(("127.0.0.1", node.gateway), timeout=30)) for _ in range(3))
        check(status_after(idle, REQUEST) == status_after(slow, REQUEST) == status_after(late, REQUEST) == 200, "all connections work")
        slow.sendall(REQUEST[:-2])
        late.sendall(REQUEST[:-2].replace(b"web", b"single"))

        old, node.process = node.process, None
        stack.callback(old.kill)
        node.start(take_over="true")
        wait_until("the take-over", lambda: "upgrade_done" in node.log())
        release(fleet, "2")
        fleet.wait_ready("single", 1, lambda instance: instance["release"] == 2)
        for connection in (slow, late):
            status = status_after(connection, REQUEST[-2:])
            check(status == 200, f"the old process responds with {status}")
            connection.close()
        check(idle.recv(1) == b"", "the idle connection is closed long before the end of --drain")
        idle.close()
        check(old.wait(30) == 0, "the old process exits")
        fleet.wait_ready("web", 1, lambda instance: instance["release"] == 2)


def the_old_process_notices_a_guard_that_moves_to_another_service() -> None:
    with fleet_rig.Fleet(PROGRAM, 1, lambda number: {"drain": "10m"}) as fleet, contextlib.ExitStack() as stack:
        node = fleet.nodes[0]

        def deploy(name: str, number: int, paths: list[str]) -> None:
            fleet.deploy(name, route=f"{name}.example", private_paths=paths, rollout=dict(fleet_rig.AT_ONCE, order="stop-first"))
            fleet.wait_ready(name, 1, lambda instance: instance["release"] == number)
            wait_until("the route", lambda: rig.ask(node.gateway, "GET", "/admin", b"", {"Host": f"{name}.example"}).status == (404 if paths else 200), 60)

        check(rig.ask(node.http, "PUT", "/v1/flotilla/gateway", '{"defaults": {"header_timeout": "5m"}}').status == 200, "the timeout is not set")
        deploy("first", 1, ["/admin"])
        deploy("second", 1, [])
        connection = stack.enter_context(socket.create_connection(("127.0.0.1", node.gateway), timeout=90))
        status_after(connection, REQUEST)  # the old process has accepted the connection
        connection.sendall(b"GET /admin HTTP/1.1\r\nHost: second.example\r\n")
        old, node.process = node.process, None
        stack.callback(old.kill)
        node.start(take_over="true")
        wait_until("the take-over", lambda: "upgrade_done" in node.log(), 60)
        deploy("first", 2, [])
        deploy("second", 2, ["/admin"])
        check(status_after(connection, b"\r\n") != 200, "the old process serves the private path")


if __name__ == "__main__":
    sys.exit(rig.run_cases([the_old_process_sends_no_request_to_a_stopped_instance, the_old_process_notices_a_guard_that_moves_to_another_service]))
