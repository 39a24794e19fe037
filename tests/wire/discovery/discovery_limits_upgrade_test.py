#!/usr/bin/env python3
"""The higher limits of instances and routes wait until no member runs a released version.

discovery_limits_upgrade_test.py FLOTILLA: prints TAP. The cases are the stages of one upgrade.
"""

import json
import pathlib
import sys
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import eureka_rig  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from eureka_rig import Node, instance  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()


def upgrade(node: Node) -> None:
    check(node.stop() == 0, node.log()[-2000:])
    node.program = PROGRAM
    node.start()
    wait_until("the node accepts writes", lambda: node.put("ready", b""))


def pairs(count: int) -> dict[str, str]:
    return {f"k{i}": "v" * 600 for i in range(count)}


def register(count: int) -> rig.Answer:
    return rig.ask(FIRST.http, "PUT", "/v1/agent/service/register", json.dumps({"Name": "consul-app", "Meta": pairs(count)}))


def apply_route(hosts: int = 1, value: int = 1, headers: int = 1) -> rig.Answer:
    change = {"set": {f"X-{i}": "v" * value for i in range(headers)}}
    return rig.ask(FIRST.http, "PUT", "/v1/flotilla/gateway", f"""
x-moved: &moved {{redirect: {{path: /new}}, response: {json.dumps(change)}}}
routes:
  - !!merge <<: *moved
    match: {[f"h{i}.example/*" for i in range(hosts)]}
""")


def wait_everywhere(service: str, metadata: dict[str, str], host: str) -> None:
    for node in CLUSTER.nodes:
        wait_until(f"node {node.number} lists {service}", lambda node=node: [metadata] == [
            row["Service"]["Meta"] for row in rig.ask(node.http, "GET", f"/v1/health/service/{service}").json()])
        wait_until(f"node {node.number} routes {host}",
                   lambda node=node: rig.ask(node.gateway, "GET", "/", headers={"Host": host}).status // 100 == 3)


TOO_LARGE: list[Callable[[], rig.Answer]] = [
    lambda: register(257), lambda: apply_route(value=2049), lambda: apply_route(headers=17), lambda: apply_route(hosts=17)]


def released_members_get_only_what_they_accept() -> None:
    upgrade(FIRST)
    equal((register(256).status, apply_route(16, 2048, 16).status), (200, 200))
    FIRST.eureka_client.register(instance("eureka-app", "a", metadata=pairs(100)))
    for request in TOO_LARGE:
        refused = request()
        check(refused.status >= 400 and "feature version 4" in refused.text(), refused.text())
    wait_everywhere("consul-app", pairs(256), "h15.example")
    wait_everywhere("eureka-app", pairs(100) | {"flotilla-host-name": "host", "flotilla-health-url": "http://host:8080/actuator/health"},
                    "h15.example")


def the_limits_rise_after_the_upgrade() -> None:
    for node in CLUSTER.nodes[1:]:
        upgrade(node)
    wait_until("the level can rise", lambda: rig.ask(FIRST.http, "PUT", "/v1/flotilla/level", '{"raise": true}').status == 200)
    for request in TOO_LARGE:
        wait_until("the limit has risen", lambda request=request: request().status == 200)
    wait_everywhere("consul-app", pairs(257), "h16.example")


if __name__ == "__main__":
    OLD = released.program(released.THIRD)
    if OLD is None:
        sys.exit(rig.skip_all(released.why_missing()))
    with eureka_rig.Cluster(OLD, 3) as CLUSTER:
        FIRST = CLUSTER.nodes[0]
        CLUSTER.wait_settled()
        sys.exit(rig.run_cases([released_members_get_only_what_they_accept, the_limits_rise_after_the_upgrade]))
