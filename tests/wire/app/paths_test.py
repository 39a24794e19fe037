#!/usr/bin/env python3
"""Nodes route by the path that calls take (ADR 0205). The first case deploys the services that the others use.

paths_test.py FLOTILLA [CASE...]: prints TAP. Needs root.
"""

import contextlib
import json
import pathlib
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from assertions import equal  # noqa: E402
from production import Machine, Production, run_cases  # noqa: E402
from rig import wait_until  # noqa: E402

SERVICE = pathlib.Path(__file__).resolve().parents[2] / "lib/calling_service.py"
# For each line of input, calls the services in it, and prints the instances that have responded and the failures.
# The connection to `pinned` stays open.
CALLER = """
import http.client, socket, sys
lasting = None
def call(name):
    global lasting
    try:
        if name == "lines":
            return socket.create_connection((name, 7000), 30).recv(99).decode().strip()
        if name == "pinned":
            lasting = lasting or socket.create_connection((name, 7000), 30).makefile("rw")
            print(file=lasting, flush=True)
            return lasting.readline().strip() or "failed:closed"
        connection = http.client.HTTPConnection(name, 80, timeout=30)
        connection.request("GET", "/who")
        response = connection.getresponse()
        return response.read().decode().strip() if response.status == 200 else f"failed:{name}:{response.status}"
    except OSError as failure:
        return f"failed:{name}:{type(failure).__name__}"
for line in sys.stdin:
    print(*map(call, line.split()), flush=True)
"""
site = Production(3, private_network=False)


def deploy(name: str, **keys: Any) -> None:
    site.deploy(name, "--detach", files={SERVICE.name: SERVICE.read_text()}, run=f"exec python3 -ES {SERVICE.name}", **keys)


def instance_on(machine: Machine, name: str) -> Any:
    return next(one for one in machine.api(f"/v1/fleet/services/{name}")["instances"] if one["alive"] and one["address"].startswith(machine.public))


def passing(machine: Machine, name: str) -> list[int]:
    """Returns the numbers of the machines with an instance that this machine's node lists as healthy."""
    return sorted(int(one["Service"]["Address"][-1]) for one in machine.api(f"/v1/health/service/{name}?passing&stale"))


def wait(what: str, condition: Callable[[], object]) -> None:
    began = time.monotonic()
    wait_until(what, condition, 180, 0.3)
    print(f"# {time.monotonic() - began:.1f} s until {what}", flush=True)


@contextlib.contextmanager
def caller_on(machine: Machine) -> Iterator[Callable[[str], set[str]]]:
    pid = instance_on(machine, "api")["pid"]
    user = machine.run("stat", "--format=%u", f"/proc/{pid}").strip()
    command = machine.command("nsenter", "--mount", "--target", pid, "--setuid", user, "python3", "-c", CALLER)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        def call(names: str) -> set[str]:
            assert process.stdout
            print(names, file=process.stdin, flush=True)
            return set(process.stdout.readline().split())

        yield call


@contextlib.contextmanager
def filtering(machine: Machine, *statements: str) -> Iterator[None]:
    rules = "".join(f"iifname eth0 {statement}; " for statement in statements)
    machine.run("nft", "-f", "-", given=f"table inet fault {{ chain in {{ type filter hook input priority -400; {rules}}}; }}")
    try:
        yield
    finally:
        machine.run("nft", "delete table inet fault")


def register(machine: Machine, **service: Any) -> None:
    equal(machine.request("PUT", "/v1/agent/service/register", json.dumps(service).encode()).status, 200)


def nacos(method: str, target: str) -> str:
    return site.machines[0].run("curl", "-sS", "-X", method, f"127.0.0.1:8848/nacos/v1/ns/{target}&accessToken={site.context()['token']}")


def in_eureka_and_nacos(name: str) -> list[list[int]]:
    """Like passing(), for the clients of both protocols on the first machine."""
    eureka = site.machines[0].json("curl", "-sS", "-u", f"any:{site.context()['token']}", "-H", "Accept: application/json",
                                   f"127.0.0.1:8761/eureka/apps/{name}")
    hosts = json.loads(nacos("GET", f"instance/list?healthyOnly=true&serviceName={name}"))["hosts"]
    return [sorted(int(one["ipAddr"][-1]) for one in eureka["application"]["instance"] if one["status"] == "UP"),
            sorted(int(host["ip"][-1]) for host in hosts)]


def in_consul_and_dns(name: str) -> list[list[int]]:
    first = site.machines[0]
    records = first.run("busybox", "nslookup", "-type=a", f"{name}.service.consul", "127.0.0.1:8600", expected=None).split()
    return [passing(first, name), [one.number for one in site.machines if one.public in records]]


def a_node_avoids_the_instances_behind_its_blocked_tunnel() -> None:
    first, second, third = site.machines
    site.flotilla("access", "default", "allow")  # DNS queries have no token
    deploy("api", protocol="http", port=80, scale=3)
    deploy("lines", port=7000, scale=3, env={"LINES": "1"})
    deploy("pinned", port=7000, env={"LINES": "1"}, place={"require": ["node=n3"]})
    wait("all instances are listed", lambda: all(passing(first, name) == [1, 2, 3] for name in ("api", "lines")) and passing(first, "pinned"))
    near, far = ({instance_on(one, name)["id"] for one in side for name in ("api", "lines")} for side in ([first, second], [third]))
    with caller_on(first) as call:
        with filtering(third, f"ip saddr {first.public} meta l4proto udp drop"):
            wait("each node lists what it reaches", lambda: [passing(one, "api") for one in site.machines] == [[1, 2], [1, 2, 3], [2, 3]])
            wait("calls use the reachable instances", lambda: call("api lines " * 6) == near)
            wait("Eureka and Nacos list them", lambda: in_eureka_and_nacos("api") == [[1, 2]] * 2)
            register(first, Name="pinned", ID="spare", Address=first.public, Port=83)
            wait("they prefer a reachable instance", lambda: in_eureka_and_nacos("pinned") == [[1]] * 2)
            wait("Consul and DNS prefer it", lambda: in_consul_and_dns("pinned") == [[1]] * 2)
            equal(first.request("PUT", "/v1/agent/service/deregister/spare").status, 200)
            wait("they keep the last instance", lambda: in_eureka_and_nacos("pinned") == [[3]] * 2)
            wait("Consul and DNS keep it", lambda: in_consul_and_dns("pinned") == [[3]] * 2)
        wait("calls use the repaired tunnel", lambda: call("api lines " * 6) >= far)
        wait("Eureka and Nacos list all instances", lambda: in_eureka_and_nacos("api") == [[1, 2, 3]] * 2)


def no_call_fails_while_only_the_raft_port_is_blocked() -> None:
    first, _, third = site.machines
    deploy("web", protocol="http", port=80, place={"require": ["node=n1"]})
    wait("web is listed", lambda: passing(third, "web"))
    address = instance_on(first, "web")["address"]
    register(first, Name="own", Address=first.public, Port=int(address.partition(":")[2]), Check={"TCP": address, "Interval": "1s"})
    wait("its own registration is listed", lambda: passing(third, "own"))
    with caller_on(first) as from_first, caller_on(third) as from_third:
        def calls_succeed_and_the_cause_is_known() -> bool:
            equal({one for one in from_first("api lines pinned") | from_third("api lines web") if one.startswith("failed")}, set())
            return "the Raft port is blocked" in first.request("GET", "/v1/flotilla/problems").text() and len(passing(first, "api")) == 3

        wait("the name resolves", lambda: from_third("web") == {"web-1"})
        with filtering(third, "tcp dport 8300 reject", "tcp sport 8300 drop"):
            wait("the blocked port is reported", calls_succeed_and_the_cause_is_known)
            wait("only the needed instances stay", lambda: [passing(first, "pinned"), passing(third, "web"), passing(third, "api")] == [[3], [1], [3]])
            wait("its own registration stays", lambda: passing(third, "own"))
            wait("ps qualifies the state", lambda: "pinned counts as down because n3 is unreachable" in site.flotilla("ps"))


def blocked() -> set[str]:
    """Returns the nodes whose public port is listed as blocked."""
    listed = [one for problem in site.machines[0].api("/v1/flotilla/problems")["problems"] for one in (problem, *problem["consequences"])]
    return {one["subject"] for one in listed if one["code"] == "public_port_blocked"}


def public_ports_are_probed_outside_the_tunnel() -> None:
    first, second, third = site.machines
    site.wait_healthy()
    with filtering(third, "tcp dport 443 drop"), filtering(second, "meta l4proto udp drop"):
        wait("only the blocked port is named", lambda: blocked() == {"n3"})
        third.run("nft", "flush table inet fault")
        wait("the blocked tunnel is not taken for a blocked port", lambda: not blocked())
    wait("the tunnel works", lambda: passing(first, "api") == [1, 2, 3])


def a_blocked_tunnel_is_no_blocked_port_although_probes_of_other_ports_use_it() -> None:
    first, second, third = site.machines
    second.run("flotilla", "cluster", "configure", "gateway-tls", ":8443")
    with filtering(second, "tcp dport 8443 tcp flags syn counter"):
        wait("the new port is probed", lambda: int(second.run("nft", "list table inet fault").split("packets")[1].split()[0]) >= 4)
    # The third machine's port fails later, so a wrong verdict on the second would be listed by then.
    tunnel_of_second = f"ip saddr {second.public} meta l4proto udp drop"
    with filtering(first, tunnel_of_second), filtering(third, tunnel_of_second):
        wait("the tunnel is broken", lambda: passing(third, "api") == [1, 3])
        third.run("nft", "add rule inet fault in iifname eth0 tcp dport 443 drop")
        wait("the blocked port is named", lambda: "n3" in blocked())
        equal(blocked(), {"n3"})
    wait("no port is blocked", lambda: not blocked())


def the_registrations_of_a_lost_machine_are_unlisted() -> None:
    first, second, third = site.machines
    site.wait_healthy()

    def listed() -> set[str]:
        for one in second, third:  # so that no lease expires
            equal(nacos("POST", f"instance?ip={one.public}&port=81&serviceName=pay"), "ok")
        return {host["ip"] for host in json.loads(nacos("GET", "instance/list?healthyOnly=false&serviceName=pay"))["hosts"]}

    register(first, Name="outside", Address=third.public, Port=82)
    wait("all are listed", lambda: len(listed()) == 2 and passing(first, "outside"))
    third.power_off()
    wait("the lost instances are unlisted", lambda: listed() == {second.public} and not passing(first, "outside"))


if __name__ == "__main__":
    sys.exit(run_cases(site, [a_node_avoids_the_instances_behind_its_blocked_tunnel, no_call_fails_while_only_the_raft_port_is_blocked,
                              public_ports_are_probed_outside_the_tunnel, a_blocked_tunnel_is_no_blocked_port_although_probes_of_other_ports_use_it,
                              the_registrations_of_a_lost_machine_are_unlisted]))
