#!/usr/bin/env python3
"""What Nacos clients see of deployed services. nacos_deployed_test.py FLOTILLA [CASE...].

The test registers on behalf of the deployed processes, which speak no Nacos.
"""

import pathlib
import sys
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nacos_rig  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE, RUN, Fleet  # noqa: E402
from nacos_naming_rig import healthy_ports, hosts, instance, register, service_names, subscribe, try_register, wait_push  # noqa: E402
from nacos_rig import Client, Json  # noqa: E402
from rig import check, wait_until  # noqa: E402

INTERFACE = "providers:org.Orders::"
ON_FIRST = {"place": {"require": "node=n1"}}


def canary_at(share: str) -> Json:
    return dict(AT_ONCE, steps=[f"{share} for 1h"])


def port_of(deployed: Json) -> int:
    return int(deployed["address"].rpartition(":")[2])


def registrations_follow_readiness_the_canary_and_the_stop() -> None:
    may_listen = FLEET.root / "may-listen"
    file: dict[str, Any] = {"scale": 2, "env": {"AFTER": str(may_listen)}, **ON_FIRST}
    FLEET.deploy("cart", **file)
    started = FLEET.wait("cart", "both start", lambda it: sum(bool(one["pid"]) for one in it["instances"]) == 2 and it["instances"])
    stable = {port_of(one) for one in started}
    with Client(PORTS[1]) as one, Client(PORTS[1]) as two, Client(PORTS[1]) as canary, Client(PORTS[2]) as watcher:
        for client, port in zip((one, two), stable):
            register(client, "cart", instance(port), groupName="G")
        check(subscribe(watcher, "cart", groupName="G")["hosts"] == [], "an instance is listed before it is ready")
        may_listen.touch()
        wait_push(watcher, stable)
        FLEET.wait_ready("cart", 2)

        FLEET.deploy("cart", **file, rollout=canary_at("5%"))
        new = FLEET.wait_instance("cart", "the canary is ready", lambda it: it["release"] == 2 and it["state"] == "ready")
        register(canary, "cart", instance(port_of(new)), groupName="G")
        check(set(hosts(watcher, "cart", groupName="G")) == stable == set(hosts(watcher, "cart")), "the canary is listed at 5%")
        FLEET.deploy("cart", **file, rollout=canary_at("34%"))
        new = FLEET.wait_instance("cart", "the next canary starts", lambda it: it["release"] == 3 and it["pid"])
        register(canary, "cart", instance(port_of(new)), groupName="G")
        wait_push(watcher, stable | {port_of(new)}, limit_s=30)

        FLEET.order("DELETE", "services/cart")
        wait_push(watcher, set())
        waiting = FLEET.wait_instance("cart", "the stop waits", lambda it: "Nacos clients may keep" in it["text"])
        check(rig.ask(port_of(waiting), "GET", "/").status == 200, "the instance has stopped before its callers know")


def deploy_with_token(name: str, **file: Any) -> tuple[int, str]:
    """Returns the instance's port and its token."""
    path = FLEET.root / f"{file['project']}.token"
    FLEET.deploy(name, run=f"echo $NACOS_PASSWORD > {path}; {RUN}", needs=["registry:nacos"], **file, **ON_FIRST)
    deployed, = FLEET.wait_ready(f"{file['project']}-{name}" if file.get("isolated") else name, 1)
    return port_of(deployed), path.read_text().strip()


def an_environment_sees_only_its_own_instances() -> None:
    FLEET.deploy("billing", project="shop")
    projects = [deploy_with_token("orders", project="shop"), deploy_with_token("orders", project="shop-staging", isolated=True)]
    with Client(PORTS[1], projects[0][1]) as production, Client(PORTS[1], projects[1][1]) as staging:
        names: list[tuple[str, Json]] = [("orders", {}), ("orders", {"namespace": "dev"}), (INTERFACE, {})]
        for client, (port, _) in zip((production, staging), projects):
            for name, more in names:
                register(client, name, instance(port), **more)
        for client, (port, _) in zip((production, staging), projects):
            for name, more in names:
                info = subscribe(client, name, **more)
                check(info["name"] == name and [one["port"] for one in info["hosts"]] == [port], str(info))
        check(sorted(service_names(staging)) == ["orders", INTERFACE], str(service_names(staging)))
        check(not hosts(staging, "Dubbo-Nacos-Test"), "Dubbo's probe")
        check(staging.request("ServiceQueryRequest", {"serviceName": "billing"})["errorCode"] == 403, "staging finds production's service")
        check(try_register(staging, "billing", instance(1))["errorCode"] == 403, "staging registers as production's service")
        for name in "dev##DEFAULT_GROUP@@shop-staging-orders", f"shop-staging##public##DEFAULT_GROUP@@{INTERFACE}":
            path = f"/v1/health/service/{name.replace('#', '%23')}"
            wait_until("an operator finds staging", lambda: rig.ask(FLEET.nodes[0].http, "GET", path).json())
            answer = rig.ask(FLEET.nodes[0].http, "GET", path, headers={"X-Consul-Token": projects[0][1]})
            check(str(projects[1][0]) not in answer.text(), f"production finds {name} through Consul's API")


def an_instance_stays_listed_while_its_own_node_is_down() -> None:
    FLEET.deploy("mail", **ON_FIRST)
    port = port_of(FLEET.wait_ready("mail", 1)[0])
    with Client(PORTS[1]) as client, Client(PORTS[2]) as watcher:
        register(client, "mail", instance(port))
        wait_until("it is listed", lambda: FLEET.nodes[1].registered("mail"))
        FLEET.nodes[0].kill()
        wait_until("its node's heartbeat fails", lambda: not FLEET.nodes[1].registered("mail"))
        check(healthy_ports(subscribe(watcher, "mail")) == {port}, "it has left the list with its node")


if __name__ == "__main__":
    CASES = [registrations_follow_readiness_the_canary_and_the_stop, an_environment_sees_only_its_own_instances,
             an_instance_stays_listed_while_its_own_node_is_down]
    PORTS = {number: nacos_rig.free_port() for number in (1, 2, 3)}
    with Fleet(sys.argv[1], 3, lambda number: {"nacos": f"127.0.0.1:{PORTS[number]}"}) as FLEET:
        FLEET.stop_keys = {}  # the automatic delay of a stop
        sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]]))
