#!/usr/bin/env python3
"""Eureka's status overrides, instances that report the same IP address, and spellings shared with other protocols.

eureka_instances_test.py FLOTILLA [CASE...]: prints TAP. The expected results follow Netflix Eureka's AbstractInstanceRegistry.
"""

import json
import pathlib
import re
import sys
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import eureka_rig  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from eureka_rig import DIRTY, Node, change, instance, instances_of  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
BRIDGE = "172.17.0.2"
OUT = "OUT_OF_SERVICE"


def consul(node: Node, path: str, body: object = None) -> Any:
    answer = rig.ask(node.http, "GET" if body is None else "PUT", f"/v1/{path}", None if body is None else json.dumps(body))
    check(answer.status == 200, f"{path}: {answer.status} {answer.text()}")
    return answer.json() if body is None else None


def passing(node: Node, service: str) -> dict[str, str]:
    """The addresses of the instances that Consul clients use, by ID."""
    return {row["Service"]["ID"]: row["Service"]["Address"] for row in consul(node, f"health/service/{service}?passing&stale")}


def states(node: Node, app: str, name: str) -> tuple[str, str] | None:
    found = node.eureka_client.one(app, name)
    return (found["status"], found["overriddenStatus"]) if found else None


def all_serve(service: str, wanted: dict[str, str]) -> None:
    for node in cluster.nodes:
        if node.runs():
            wait_until(f"n{node.number} serves {wanted}", lambda node=node: passing(node, service) == wanted)


def all_list(app: str, name: str, status: str, override: str) -> None:
    for node in cluster.nodes:
        wait_until(f"n{node.number} lists {status}, {override}", lambda node=node: states(node, app, name) == (status, override))


def set_mode(service: str, mode: str) -> None:
    consul(cluster.nodes[0], f"flotilla/services/{service}/mode", {"mode": mode})
    for node in cluster.nodes:
        consul(node, "catalog/services?consistent")


def the_override_up_brings_up_an_instance_that_started_out_of_service() -> None:
    client = cluster.nodes[0].eureka_client
    for mode in ("AP", "CP"):
        app = f"switch{mode.lower()}"
        set_mode(app, mode)
        client.register(instance(app, "blue", 1))
        client.register(instance(app, "green", 2, status=OUT))
        client.done("PUT", f"/apps/{app}/green/status?value=UP")
        client.done("PUT", f"/apps/{app}/blue/status?value={OUT}")
        all_list(app, "green", "UP", "UP")
        all_serve(app, {"green": "127.0.0.1"})
        equal(client.beat(app, "green").status, 200)
        client.register(instance(app, "green", 2, status="DOWN", lastDirtyTimestamp=DIRTY + 1))
        all_list(app, "green", "DOWN", "UP")
        all_serve(app, {})
        client.register(instance(app, "green", 2, status=OUT, lastDirtyTimestamp=DIRTY + 2))
        all_list(app, "green", "UP", "UP")
        client.done("DELETE", f"/apps/{app}/green/status")
        all_list(app, "green", OUT, "UNKNOWN")
        client.done("PUT", f"/apps/{app}/green/status?value=UP")
        client.done("DELETE", f"/apps/{app}/green/status?value=UP")
        all_list(app, "green", "UP", "UNKNOWN")


def a_failing_check_wins_over_the_override_up() -> None:
    node = cluster.nodes[0]
    node.eureka_client.register(instance("checked", "sick", status=OUT))
    node.eureka_client.done("PUT", "/apps/checked/sick/status?value=UP")
    consul(node, "agent/check/register", {"Name": "ttl", "ServiceID": "sick", "TTL": "1h"})
    all_list("checked", "sick", "DOWN", "UP")


def the_override_up_ends_the_maintenance_of_the_same_process_in_consul() -> None:
    node = cluster.nodes[0]
    consul(node, "agent/service/register", {"Name": "twice", "ID": "by-consul", "Address": "127.0.0.1", "Port": 8080})
    node.eureka_client.register(instance("twice", "by-eureka", status=OUT))
    node.eureka_client.done("PUT", f"/apps/twice/by-eureka/status?value={OUT}")
    all_serve("twice", {})
    node.eureka_client.done("PUT", "/apps/twice/by-eureka/status?value=UP")
    all_serve("twice", {"by-consul": "127.0.0.1"})
    all_list("twice", "by-eureka", "UP", "UP")


def a_heartbeat_after_a_deleted_override_requires_a_registration() -> None:
    client = cluster.nodes[0].eureka_client
    client.register(instance("again", "a"))
    client.done("DELETE", "/apps/again/a/status")
    equal(client.beat("again", "a").status, 200)
    for dirty in (DIRTY, DIRTY - 1):
        client.done("PUT", f"/apps/again/a/status?value={OUT}")
        client.done("DELETE", "/apps/again/a/status")
        for node in cluster.nodes:
            wait_until("the heartbeat gets 404", lambda node=node: node.eureka_client.beat("again", "a").status == 404)
        client.register(instance("again", "a", lastDirtyTimestamp=dirty))
        equal(client.beat("again", "a").status, 200)
    client.done("PUT", f"/apps/again/a/status?value={OUT}")
    client.done("DELETE", "/apps/again/a/status?value=GONE", status=400)
    client.done("DELETE", "/apps/again/a/status?value=UP")
    equal(client.beat("again", "a").status, 200)


def a_status_change_stores_a_newer_timestamp() -> None:
    client = cluster.nodes[0].eureka_client
    sent = instance("dirty", "a")
    client.register(sent)
    for method, value, dirty, stored in (("PUT", "UP", DIRTY + 9, DIRTY), ("PUT", OUT, DIRTY + 2, DIRTY + 2),
                                         ("PUT", "DOWN", DIRTY + 1, DIRTY + 2), ("PUT", OUT, 2**63, DIRTY + 2),
                                         ("DELETE", "UP", DIRTY + 3, DIRTY + 3)):
        client.done(method, f"/apps/dirty/a/status?value={value}&lastDirtyTimestamp={dirty}")
        found = client.one("dirty", "a")
        equal((found["status"], found["lastDirtyTimestamp"]), (value, str(stored)))
    client.batch([change("StatusUpdate", sent, status=OUT, lastDirtyTimestamp=DIRTY + 4)])
    equal(client.beat("dirty", "a", DIRTY + 4).status, 200)


def a_registration_after_a_cancel_is_added_with_its_group_in_upper_case() -> None:
    client = cluster.nodes[0].eureka_client
    seen = []
    for _ in range(2):
        for status in ("STARTING", "UP"):
            client.register(instance("back", "a", status=status, appGroupName="shop-Group"))
            found = instances_of(client.listed("/apps/delta"))["BACK", "a"]
            seen.append(found["actionType"])
        client.done("DELETE", "/apps/back/a")
        seen.append(instances_of(client.listed("/apps/delta"))["BACK", "a"]["actionType"])
    equal((seen, found["appGroupName"]), (["ADDED", "MODIFIED", "DELETED"] * 2, "SHOP-GROUP"))


def the_tag_secure_selects_the_secure_port_unless_metadata_says_otherwise() -> None:
    node = cluster.nodes[0]
    for name, meta, enabled in (("tagged", {}, "securePort"), ("plain", {"secure": "false"}, "port")):
        consul(node, "agent/service/register", {"Name": name, "Port": 8445, "Tags": ["secure=true"], "Meta": meta})
        found = wait_until("the instance is listed", lambda name=name: node.eureka_client.one(name, f"n1:{name}:{name}"))
        equal([(port, found[port]["$"]) for port in ("port", "securePort") if found[port]["@enabled"] == "true"], [(enabled, 8445)])


def metadata_keys_outside_ascii_stay_distinct() -> None:
    node = cluster.nodes[0]
    node.eureka_client.register(instance("keys", "a", metadata={"区域": "1", "版本": "2", "é.a": "3", "域" * 15: "4"}))
    meta = consul(node, "health/service/keys")[0]["Service"]["Meta"]
    equal([meta.pop(key) for key in ("é.a", "flotilla-host-name", "flotilla-health-url")], ["3", "host", "http://host:8080/actuator/health"])
    equal((sorted(meta.values()), meta.get("_C3_A9_a")), (["1", "2", "3", "4"], "3"))
    check(all(re.fullmatch(r"[\w-]+", key, re.ASCII) for key in meta), f"{meta}")


def in_container(app: str, name: str, **more: object) -> dict[str, Any]:
    return instance(app, name, **{"hostName": f"{name}.test", "ipAddr": BRIDGE, **more})


def an_old_registration_without_heartbeats_stays_hidden() -> None:
    client = cluster.nodes[0].eureka_client
    for name in ("old", "new"):
        client.register(in_container("restarted", name))
    equal(client.beat("restarted", "new").status, 200)
    body = json.dumps({"replicationList": [change("Heartbeat", in_container("restarted", "old"))]})
    equal(rig.ask(cluster.nodes[0].http, "POST", "/v1/flotilla/eureka/batch", body).json()["responseList"], [{"statusCode": 200}])
    all_serve("restarted", {"new": BRIDGE})


def instances_that_share_an_ip_address_are_served_at_their_host_names() -> None:
    first, second, third = cluster.nodes
    for mode in ("AP", "CP"):
        app = f"bridge{mode.lower()}"
        set_mode(app, mode)
        for name in "abc":
            first.eureka_client.register(in_container(app, name))
        all_serve(app, {"c": BRIDGE})
        for name in "abc":
            equal(first.eureka_client.beat(app, name).status, 200)
        first.eureka_client.register(in_container(app, "d"))
        first.eureka_client.register(in_container(app, "a", lastDirtyTimestamp=DIRTY + 1))
        first.eureka_client.done("PUT", f"/apps/{app}/b/status?value={OUT}")
        all_serve(app, {name: f"{name}.test" for name in "acd"})
        equal(second.eureka_client.one(app, "a")["ipAddr"], BRIDGE)
    third.kill()
    first.eureka_client.register(in_container("bridgeap", "e", hostName="no address"))
    third.start()
    cluster.wait_settled()
    all_serve("bridgeap", {"e": BRIDGE, **{name: f"{name}.test" for name in "acd"}})
    for name in "abcde":
        first.eureka_client.done("DELETE", f"/apps/bridgeap/{name}")
    first.eureka_client.register(in_container("bridgeap", "alone"))
    all_serve("bridgeap", {"alone": BRIDGE})


def below_level_3_only_what_released_nodes_understand_is_stored() -> None:
    with eureka_rig.Cluster(PROGRAM, 1, start=False) as old:
        node = old.nodes[0]
        node.directory, _, _ = released.unpack(old.root, released.SECOND)
        node.start()
        old.wait_leader()
        wait_until("the level is 2", lambda: node.wait_status()["level"]["level"] == 2)
        client = node.eureka_client
        wait_until("a registration is accepted",
                   lambda: client.request("POST", "/apps/early", {"instance": instance("early", "a", status=OUT)}).status == 204)
        client.done("PUT", "/apps/early/a/status?value=UP")
        equal(states(node, "early", "a"), ("UP", "UNKNOWN"))
        client.done("PUT", f"/apps/early/a/status?value={OUT}")
        client.done("DELETE", "/apps/early/a/status")
        equal(client.beat("early", "a").status, 200)


CASES = [the_override_up_brings_up_an_instance_that_started_out_of_service, a_failing_check_wins_over_the_override_up,
         the_override_up_ends_the_maintenance_of_the_same_process_in_consul,
         a_heartbeat_after_a_deleted_override_requires_a_registration, a_status_change_stores_a_newer_timestamp,
         a_registration_after_a_cancel_is_added_with_its_group_in_upper_case,
         the_tag_secure_selects_the_secure_port_unless_metadata_says_otherwise, metadata_keys_outside_ascii_stay_distinct,
         an_old_registration_without_heartbeats_stays_hidden, instances_that_share_an_ip_address_are_served_at_their_host_names,
         below_level_3_only_what_released_nodes_understand_is_stored]

if __name__ == "__main__":
    with eureka_rig.Cluster(PROGRAM, 3) as cluster:
        exit_status = rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
        stops = [node.stop() for node in cluster.nodes]
        check(not any(stops), "".join(node.log()[-3000:] for node in cluster.nodes))
    sys.exit(exit_status)
