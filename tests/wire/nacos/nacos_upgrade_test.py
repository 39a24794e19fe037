#!/usr/bin/env python3
"""Nacos's service discovery beside nodes of feature version 4. nacos_upgrade_test.py FLOTILLA."""

import json
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nacos_rig  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from nacos_naming_rig import instance, register, subscribe, try_register, wait_push  # noqa: E402
from rig import check, wait_until  # noqa: E402

PORT = nacos_rig.free_port()


def upgrade(node: rig.Node, **flags: str) -> None:
    check(node.stop() == 0, node.log()[-2000:])
    node.program = sys.argv[1]
    node.start(**flags)
    wait_until("the node accepts writes", lambda: node.put("ready", b""))


def clients_read_at_once_and_register_after_the_upgrade() -> None:
    first, second, third = CLUSTER.nodes
    upgrade(first, nacos=f"127.0.0.1:{PORT}")
    with nacos_rig.Client(PORT) as client:
        subscribe(client, "orders")
        rig.ask(second.http, "PUT", "/v1/agent/service/register", json.dumps({"Name": "orders", "Address": "127.0.0.1", "Port": 1}))
        wait_push(client, {1})
        for is_ephemeral in True, False:
            response = try_register(client, "orders", instance(2, ephemeral=is_ephemeral))
            check("feature version" in response.get("message", ""), str(response))
        upgrade(second)
        upgrade(third)
        wait_until("the level can rise", lambda: rig.ask(first.http, "PUT", "/v1/flotilla/level", '{"raise": true}').status == 200)
        wait_until("it registers", lambda: try_register(client, "orders", instance(2))["resultCode"] == 200)
        register(client, "orders", instance(3))
        wait_push(client, {1, 3})


if __name__ == "__main__":
    OLD = released.program(released.FOURTH)
    if OLD is None:
        sys.exit(rig.skip_all(released.why_missing()))
    with rig.Cluster(OLD, 3) as CLUSTER:
        CLUSTER.wait_settled()
        sys.exit(rig.run_cases([clients_read_at_once_and_register_after_the_upgrade]))
