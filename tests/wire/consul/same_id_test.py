#!/usr/bin/env python3
"""Consul API calls that name only an ID, when another host has an instance with the same ID. Output is TAP.

usage: same_id_test.py FLOTILLA [CASE...]
"""

import json
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import consul_agent  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
MODES = ("CP", "AP")


def call(port: int, method: str, path: str, body: object = None, status: int = 200) -> rig.Answer:
    answer = rig.ask(port, method, f"/v1/{path}", None if body is None else json.dumps(body))
    check(answer.status == status, f"{method} {path}: {answer.status} {answer.text()}, expected {status}")
    return answer


def wait_passing(ports: list[int], service: str, addresses: list[str]) -> None:
    def passing(port: int) -> list[str]:
        return sorted(row["Service"]["Address"] for row in call(port, "GET", f"health/service/{service}?passing").json())

    wait_until(f"{service} passes at {addresses}", lambda: all(passing(port) == addresses for port in ports))


def new_service(ports: list[int], name: str, mode: str) -> str:
    service = f"{name}-{mode.lower()}"
    call(ports[0], "PUT", f"flotilla/services/{service}/mode", {"mode": mode})
    for port in ports:
        call(port, "GET", "catalog/services?consistent")
    return service


def register(port: int, service: str, address: str) -> None:
    """The instance's ID is the service's name."""
    call(port, "PUT", "agent/service/register",
         {"Name": service, "Address": address, "Port": 8080, "Check": {"TTL": "1h", "Status": "passing"}})


def check_unknown(port: int, service: str) -> None:
    for verb in ("pass", "warn", "fail", "deregister"):
        call(port, "PUT", f"agent/check/{verb}/service:{service}", status=404)
    call(port, "PUT", f"agent/check/update/service:{service}", {"Status": "critical"}, 404)
    call(port, "PUT", "agent/check/register", {"Name": "extra", "ServiceID": service, "TTL": "1h"}, 404)
    call(port, "PUT", f"agent/service/maintenance/{service}?enable=true", status=404)
    call(port, "PUT", f"agent/service/deregister/{service}", status=404)
    call(port, "GET", f"agent/service/{service}", status=404)
    call(port, "GET", f"agent/health/service/id/{service}", status=404)


def check_reachable_by_node_name(port: int, service: str) -> None:
    (row,) = call(port, "GET", f"catalog/service/{service}").json()
    call(port, "PUT", f"agent/check/pass/service:{service}?node={row['Node']}")
    call(port, "GET", f"agent/service/{service}?service={service}&node={row['Node']}")
    call(port, "PUT", f"agent/service/deregister/{service}?node=nowhere", status=404)
    call(port, "PUT", f"agent/service/deregister/{service}?node={row['Node']}")
    wait_passing([port], service, [])


def a_node_that_had_the_id_leaves_other_hosts_alone() -> None:
    with rig.Cluster(PROGRAM, 3) as cluster:
        one, two, three = ports = [node.http for node in cluster.nodes]
        for mode in MODES:
            service = new_service(ports, "shop", mode)
            for number, port in enumerate(ports, 1):
                register(port, service, f"10.0.0.{number}")
            wait_passing(ports, service, ["10.0.0.1", "10.0.0.2", "10.0.0.3"])
            call(one, "PUT", f"agent/service/deregister/{service}")
            check_unknown(one, service)  # two others have the ID
            call(three, "PUT", f"agent/service/deregister/{service}?service={service}&node=n2")
            wait_passing(ports, service, ["10.0.0.3"])
            check_unknown(one, service)
            check_unknown(two, service)  # its instance was removed through another node
            wait_passing(ports, service, ["10.0.0.3"])
            check_reachable_by_node_name(one, service)


def a_client_behind_a_load_balancer_reaches_its_instance_through_every_node() -> None:
    with rig.Cluster(PROGRAM, 3) as cluster:
        one, two, three = ports = [node.http for node in cluster.nodes]
        for mode in MODES:
            service = new_service(ports, "roaming", mode)
            register(one, service, "10.0.0.9")
            wait_passing(ports, service, ["10.0.0.9"])
            call(two, "PUT", f"agent/service/deregister/{service}")
            wait_passing(ports, service, [])
            for port in (two, three):  # a restart, then a move
                register(port, service, "10.0.0.9")
                wait_passing(ports, service, ["10.0.0.9"])
            wait_until("every node shows the move", lambda service=service: all(
                [row["Node"] for row in call(port, "GET", f"catalog/service/{service}").json()] == ["n3"] for port in ports))
            for port in ports:
                call(port, "PUT", f"agent/check/pass/service:{service}")
                call(port, "GET", f"agent/service/{service}")
            call(one, "PUT", f"agent/service/deregister/{service}")
            wait_passing(ports, service, [])


def consul_agents_know_only_their_own_ids() -> None:
    with consul_agent.Yard(PROGRAM) as yard:
        servers = yard.servers()
        client = yard.add("client", "-bind=127.0.0.1", "-retry-join", servers[0].serf_address()).start_and_join()
        ports = [server.http for server in servers]
        for mode in MODES:
            service = new_service(ports, "shop", mode)
            register(ports[0], service, "10.0.0.1")
            wait_passing(ports, service, ["10.0.0.1"])
            check_unknown(ports[1], service)
            check_unknown(client.http, service)
            call(ports[0], "PUT", f"agent/check/pass/service:{service}")
            wait_passing(ports, service, ["10.0.0.1"])
            check_reachable_by_node_name(ports[1], service)


CASES = [a_node_that_had_the_id_leaves_other_hosts_alone,
         a_client_behind_a_load_balancer_reaches_its_instance_through_every_node,
         consul_agents_know_only_their_own_ids]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
