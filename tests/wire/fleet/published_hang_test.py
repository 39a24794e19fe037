#!/usr/bin/env python3
"""Instances behind published ports are probed although no gateway sees their calls.

All services start together, so that the cases share their waiting time. Usage: published_hang_test.py PROGRAM. Needs root.
"""

import contextlib
import functools
import os
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from machines import Machines, run_cases  # noqa: E402
from offsite_rig import Site, deploy  # noqa: E402
from rig import check, skip_all, wait_until  # noqa: E402

NODE = "/usr/bin/node"
LIMIT_S = 240
# Each program is the start of an expression that listens on the service's port.
SERVICES = {
    "sockets": ("http", "require('http').createServer().on('upgrade', (request, socket) => socket.end())"),
    "stuck": ("http", "let count = 0; require('http').createServer((request, response) => ++count > 1 || response.end())"),
    "closed": ("h2", "const server = require('http2').createServer(); process.on('SIGUSR2', () => server.close()); setInterval(() => {}, 1000); server"),
}
stack = contextlib.ExitStack()


def instance_of(site: Site, name: str) -> dict[str, object]:
    return dict(site.api(f"/v1/fleet/services/{name}")["instances"][0])


@functools.cache
def machine() -> Site:
    site: Site = stack.enter_context(Machines(1, kind=Site)).all[0]
    wait_until("the node leads", lambda: site.api("/v1/flotilla/status").get("known_leader"), 60, 0.1)
    for port, (name, (protocol, code)) in enumerate(SERVICES.items(), 7000):
        deploy(site, name=name, edition=2, project="shop", protocol=protocol, port=port, publish=[f"{port + 10000}:{port}"], adaptive_rollout=False,
               env={"CODE": f"{code}.listen(process.env.PORT, process.env.HOST)"}, run=f'exec {NODE} -e "$CODE"')
    site.sh(f"kill -USR2 {instance_of(site, 'closed')['pid']}")
    return site


def await_restart(name: str) -> None:
    wait_until(f"{name} is restarted", lambda: instance_of(machine(), name)["restarts"], LIMIT_S, 0.5)


def a_server_whose_handler_stops_responding_is_restarted() -> None:
    await_restart("stuck")


def a_grpc_server_that_refuses_connections_is_restarted() -> None:
    await_restart("closed")


def a_websocket_server_without_a_request_handler_keeps_running() -> None:
    """This server has been silent on the probe's path for longer than the one whose handler has stopped."""
    await_restart("stuck")
    instance = instance_of(machine(), "sockets")
    check(instance["restarts"] == 0 and instance["state"] == "ready", instance)


if __name__ == "__main__":
    if os.geteuid() != 0 or not os.access(NODE, os.X_OK):
        skip_all(f"needs root and {NODE}")
    with stack:
        code = run_cases([a_server_whose_handler_stops_responding_is_restarted, a_grpc_server_that_refuses_connections_is_restarted,
                          a_websocket_server_without_a_request_handler_keeps_running])
    sys.exit(code)
