#!/usr/bin/env python3
"""A program does not remove the instance of another machine that has the same ID.

other_machine_test.py FLOTILLA: prints TAP. Needs the right to make network namespaces.
"""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import machines  # noqa: E402
from assertions import equal  # noqa: E402
from rig import wait_until  # noqa: E402


def check_containers_with_one_address_stay_apart(first: machines.Machine, second: machines.Machine, mode: str) -> None:
    name = f"shop-{mode.lower()}"

    def wait_listed(count: int) -> None:
        wait_until(f"{name} has {count} instances", lambda: all(
            len(machine.request("GET", f"/v1/catalog/service/{name}").json()) == count for machine in (first, second)))

    equal(first.request("PUT", f"/v1/flotilla/services/{name}/mode", {"mode": mode}).status, 200)
    equal(second.request("GET", "/v1/catalog/services?consistent").status, 200)
    for count, machine in enumerate((first, second), 1):
        equal(machine.request("PUT", f"/v1/agent/service/deregister/{name}").status, 404)
        equal(machine.request("PUT", "/v1/agent/service/register", {"Name": name, "Address": "172.17.0.2", "Port": 80}).status, 200)
        wait_listed(count)
    if mode == "CP":
        backup, url = first.home / "backup", "http://127.0.0.1:8500/v1/snapshot"
        first.on("curl", "-sf", "-o", str(backup), url)
        first.on("curl", "-sf", "-T", str(backup), url)
        equal(len(second.request("GET", f"/v1/catalog/service/{name}?consistent").json()), 2)
    equal(second.request("PUT", f"/v1/agent/service/deregister/{name}").status, 200)
    wait_listed(1)
    equal(second.request("PUT", f"/v1/agent/service/deregister/{name}").status, 404)


def a_local_caller_must_name_the_node_of_another_machine() -> None:
    with machines.Machines(3) as cluster:
        cluster.found()
        first, second, _ = cluster.all
        wait_until("it is registered", lambda: first.request("PUT", "/v1/agent/service/register", {"Name": "web", "Port": 80}).status == 200)

        def healthy() -> list:
            answer = second.request("GET", "/v1/health/service/web?passing")
            return answer.json() if answer.status == 200 else []

        node = wait_until("the other machine shows it", healthy)[0]["Node"]["Node"]
        equal(second.request("PUT", "/v1/agent/service/deregister/web").status, 404)
        equal(second.request("PUT", f"/v1/agent/service/deregister/web?node={node}").status, 200)
        for mode in ("CP", "AP"):
            check_containers_with_one_address_stay_apart(first, second, mode)


if __name__ == "__main__":
    sys.exit(machines.run_cases([a_local_caller_must_name_the_node_of_another_machine]))
