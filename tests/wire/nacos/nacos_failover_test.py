#!/usr/bin/env python3
"""Nacos instances while nodes stop and die. nacos_failover_test.py FLOTILLA [CASE...]."""

import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nacos_rig  # noqa: E402
import rig  # noqa: E402
from nacos_naming_rig import healthy_ports, hosts, http_ok, instance, register, subscribe, wait_push  # noqa: E402
from nacos_rig import Client, http  # noqa: E402
from rig import check, wait_until  # noqa: E402


def an_orderly_stop_deregisters_nothing() -> None:
    first, second, _ = CLUSTER.nodes
    with Client(first.nacos) as provider, Client(second.nacos) as watcher:
        register(provider, "kept", instance(1))
        check(first.stop() == 0, "the node did not stop cleanly")
        check(set(hosts(watcher, "kept")) == {1}, "the stop has removed the instance")
        first.start()
        CLUSTER.wait_settled()
        with Client(first.nacos) as again:
            wait_until("the restarted node lists it", lambda: set(hosts(again, "kept")) == {1})
            register(again, "kept", instance(1))
        wait_until("it ends with the new connection", lambda: not hosts(watcher, "kept"), 5)


def a_killed_node_loses_only_the_clients_that_do_not_return() -> None:
    """The client of port 1 moves to another node, that of port 2 dies, and that of port 3 is on another node from the start."""
    first, second, third = CLUSTER.nodes
    started_at = time.monotonic()
    with Client(first.nacos) as moving, Client(first.nacos) as dying, Client(second.nacos) as idle, Client(third.nacos) as watcher:
        for port, client in enumerate((moving, dying, idle), 1):
            register(client, "orders", instance(port))
        before = subscribe(moving, "orders")
        check(healthy_ports(subscribe(watcher, "orders")) == {1, 2, 3}, "a registration has not reached the other nodes")
        first.kill()
        killed_at = time.monotonic()
        wait_until("the node is known to be dead", lambda: not rig.ask(third.http, "GET", "/v1/health/node/n1?stale").text().count("passing"))
        with Client(second.nacos) as moved:
            register(moved, "orders", instance(1))
            after = subscribe(moved, "orders")
            check(healthy_ports(after) == {1, 2, 3} and after["lastRefTime"] > before["lastRefTime"], str(after))
            wait_push(watcher, {1, 3}, lambda info: check({1, 3} <= healthy_ports(info), f"an instance has flickered: {info}"), 40)
            check(time.monotonic() - started_at > 20, "a client that needs longer to return would have been removed")
            rig.check_calm(time.monotonic() - killed_at < 35, "the dead client has stayed too long")


def without_a_quorum_only_persistent_instances_are_refused() -> None:
    first, second, third = CLUSTER.nodes
    address = {"serviceName": "db", "ip": "127.0.0.1", "ephemeral": "false"}
    http_ok(third.nacos, "POST", "instance", **address, port=1)
    for node in first, second:
        if node.runs():
            node.kill()
    wait_until("the write is refused", lambda: "quorum" in http(third.nacos, "POST", "/v1/ns/instance", {**address, "port": 2}).text())
    with Client(third.nacos) as client:
        register(client, "db", instance(3))
        check({1, 3} <= set(hosts(client, "db")), "an instance is missing")


if __name__ == "__main__":
    CASES = [an_orderly_stop_deregisters_nothing, a_killed_node_loses_only_the_clients_that_do_not_return,
             without_a_quorum_only_persistent_instances_are_refused]
    with nacos_rig.Cluster(sys.argv[1], 3) as CLUSTER:
        sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]]))
