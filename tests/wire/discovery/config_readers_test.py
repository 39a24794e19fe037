#!/usr/bin/env python3
"""A configuration release reaches an application that registers a second address of its machine, on every node.

config_readers_test.py FLOTILLA [CASE...]: prints TAP. Needs network namespaces.
"""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import machines  # noqa: E402
import rig  # noqa: E402
from machines import PROGRAM, Machine  # noqa: E402
from rig import wait_until  # noqa: E402

BRIDGE = "172.17.0.1"


def put(machine: Machine, path: str, body: object) -> None:
    rig.until_accepted(path, lambda: machine.request("PUT", f"/v1/{path}", body), lambda answer: "" if answer.status == 200 else answer.text())


def only_the_machine_of_the_canary_reads_the_released_value() -> None:
    with machines.Machines(3) as world:
        for one in world.all:
            for address in (f"192.168.{one.number}.1", BRIDGE):
                one.on("ip", "addr", "add", f"{address}/32", "dev", "lo")
        world.found()
        first, second, third = world.all
        put(first, "kv/config/pool", 10)
        first.on(PROGRAM, "config", "share", "config/", "--keep", "consul")
        first.on(PROGRAM, "config", "release", "config/", "pool=50", "--label", "canary")
        for address, canary in (("192.168.2.1", second), ("192.168.3.1", third), (BRIDGE, first)):
            put(first, "agent/service/register", {"Name": "orders", "Address": address, "Port": 9001, "Tags": ["canary"]})
            wanted = ["50" if one is canary else "10" for one in world.all]
            wait_until(f"with a canary at {address}, the machines read {wanted}",
                       lambda wanted=wanted: [one.request("GET", "/v1/kv/config/pool?raw").text() for one in world.all] == wanted)


if __name__ == "__main__":
    sys.exit(machines.run_cases([only_the_machine_of_the_canary_reads_the_released_value]))
