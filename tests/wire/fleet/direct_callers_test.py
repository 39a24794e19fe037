#!/usr/bin/env python3
"""Releases are safe for callers that take instances from a discovery list. direct_callers_test.py PROGRAM [CASE...]."""

import json
import os
import pathlib
import subprocess
import sys
import time
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import dns_rig  # noqa: E402
import jute  # noqa: E402
from fleet_rig import AT_ONCE, RUN, Fleet  # noqa: E402
from rig import ask, check, free_ports, run_cases, wait_until  # noqa: E402

WAITS = "waiting for direct callers: "
fleet = None
ports: dict[str, int] = {}


def deploy_two(name: str, **file: object) -> list[dict]:
    """Deploys two instances on the first node. Clients read the lists from the second node."""
    fleet.deploy(name, **{"scale": 2, "place": {"require": "node=n1"}, **file})
    return fleet.wait_ready(name, 2)


def wait_awaiting(name: str, why: str) -> dict:
    instance = fleet.wait_instance(name, "an instance waits for its callers", lambda it: it["text"].startswith(WAITS + why))
    check(instance["state"] == "stopping", instance)
    check(ask(int(instance["address"].rpartition(":")[2]), "GET", "/").text() == instance["id"], "the instance does not respond")
    return instance


def scale_down(name: str) -> None:
    fleet.order("POST", f"services/{name}/scale", {"count": 1})


def wait_consul_lists(name: str, ids: set[str]) -> None:
    wait_until(f"Consul clients see {ids}", lambda: set(fleet.nodes[1].registered(name)) == ids)


def wait_end(name: str, number: int, meanwhile=lambda: None) -> dict:
    return fleet.wait(name, f"release {number} ends", lambda it: it["release"] if it["release"]["number"] == number and it["release"]["ended"] else meanwhile())


def run_command(*args: str) -> str:
    done = subprocess.run([sys.argv[1], *args, "--addr", f"127.0.0.1:{fleet.nodes[0].http}"], capture_output=True, text=True, timeout=120, check=False)
    check(done.returncode == 0, done)
    return done.stdout + done.stderr


def a_service_that_nobody_has_listed_stops_without_a_wait() -> None:
    deploy_two("unlisted")
    run_command("service", "unlisted")
    check(WAITS not in run_command("stop", "unlisted"), "the stop waited")


def a_read_on_another_node_delays_the_stop() -> None:
    wait_consul_lists("by-consul", {it["id"] for it in deploy_two("by-consul")})
    scale_down("by-consul")
    wait_awaiting("by-consul", "Consul clients")
    deploy_two("by-dns")
    wait_until("DNS has the instances", lambda: len(dns_rig.query(ports["dns"], "by-dns.service.consul", "SRV").answers) == 2)
    scale_down("by-dns")
    wait_awaiting("by-dns", "DNS clients")
    deploy_two("by-eureka")
    wait_until("Eureka has the app", lambda: ask(ports["eureka"], "GET", "/eureka/apps/BY-EUREKA").status == 200)
    scale_down("by-eureka")
    instance = wait_awaiting("by-eureka", "Eureka clients")
    check(f"{instance['id']} has left the registry and is {WAITS}" in run_command("ps", "by-eureka"), "ps does not show the wait")


def stop_delay_sets_the_time() -> None:
    deploy_two("delayed", stop={"delay": "1s"})
    began = time.monotonic()
    run_command("stop", "delayed")
    check(time.monotonic() - began >= 1, "the stop did not wait")


def the_only_instance_does_not_delay_its_successor() -> None:
    fleet.deploy("single", volumes="single-data")
    first, = fleet.wait_ready("single", 1)
    wait_consul_lists("single", {first["id"]})
    fleet.order("POST", "services/single/restart")

    def is_replaced(service: dict) -> bool:
        check(WAITS not in json.dumps(service), service)
        return any(it["state"] == "ready" and it["id"] != first["id"] for it in service["instances"])

    fleet.wait("single", "the instance is replaced", is_replaced)


def a_canary_is_listed_only_within_its_share() -> None:
    stable = {it["id"] for it in deploy_two("shared")}
    fleet.deploy("shared", scale=2, rollout={**AT_ONCE, "steps": ["5% for 1h"]})
    fleet.wait("shared", "the step runs", lambda it: it["step"] == 1 and it["until"])
    fleet.wait("shared", "the canary serves", lambda it: it["ready"] == 3)
    wait_until("the second node knows the canary",
               lambda: ask(fleet.nodes[1].http, "GET", "/v1/flotilla/services/shared").text().count('"flotilla-release"') >= 3)
    check(set(fleet.nodes[1].registered("shared")) == stable, "the canary is listed at 5%")
    fleet.wait("shared", "the release says so", lambda it: "direct callers do not reach the canary" in it["release"]["reason"])
    fleet.deploy("shared", scale=2, rollout={**AT_ONCE, "steps": ["34% for 1h"]})
    service = fleet.wait("shared", "the next canary starts", lambda it: any(one["release"] == 3 for one in it["instances"]) and it)
    wait_consul_lists("shared", stable | {it["id"] for it in service["instances"] if it["release"] == 3})


def register_znodes(link: jute.Link, instance: dict) -> None:
    """Registers the instance as Curator and Dubbo do."""
    host, _, port = instance["address"].rpartition(":")
    document = json.dumps({"name": "own", "id": instance["id"], "address": host, "port": int(port)}).encode()
    url = urllib.parse.quote(f"dubbo://{host}:{port}/org.Own?application=own", safe="")
    for path, data in (f"/services/own/{instance['id']}", document), (f"/dubbo/org.Own/providers/{url}", b""):
        check(link.call("create", path, data, jute.OPEN, 1).error == 0, path)


def own_znodes_are_deleted_before_the_wait_and_allow_no_standby() -> None:
    link = jute.Link(ports["zookeeper"])
    link.connect(timeout_ms=40000)
    for path in "/services", "/services/own", "/dubbo", "/dubbo/org.Own", "/dubbo/org.Own/providers":
        link.call("create", path, b"", jute.OPEN, 0)
    for instance in deploy_two("own"):
        register_znodes(link, instance)

    def listed() -> list[int]:
        return [len(link.call("children", path, False).body[0]) for path in ("/services/own", "/dubbo/org.Own/providers")]

    check(listed() == [2, 2], "the znodes are missing")
    fleet.deploy("own", scale=2, rollout={**AT_ONCE, "steps": ["5% for 1h"]})
    register_znodes(link, fleet.wait_instance("own", "the canary is ready", lambda it: it["release"] == 2 and it["state"] == "ready"))
    fleet.wait("own", "the release shows the real share", lambda it: listed() and "about 33% of their calls" in it["release"]["reason"])
    fleet.deploy("own", scale=2, rollout={**AT_ONCE, "steps": "none", "watch": "1h"})
    wait_until("the znodes of the canary and of the standbys are deleted", lambda: listed() == [0, 0], 60)
    wait_awaiting("own", "ZooKeeper clients")
    link.close()


def deploy_warns_of_a_registration_on_an_undeclared_port() -> None:
    file = fleet.root / "dubbo.yaml"
    file.write_text(json.dumps({"name": "dubbo", "run": RUN, "rollout": AT_ONCE}))
    check("has a registration" not in run_command("deploy", str(file)), "deploy warns of its own registration")
    ask(fleet.nodes[0].http, "PUT", "/v1/agent/service/register", json.dumps({"Name": "dubbo", "Port": 20880}))
    wait_until("the node has the registration", lambda: "20880" in run_command("services", "dubbo"))
    check("dubbo has a registration on port 20880" in run_command("deploy", str(file), "--force"), "deploy does not warn")


def send_span(instance: str, parent: str, status: int) -> None:
    """Sends a server span as Micrometer does: a 500 without an exception has no error status."""
    span = {"traceId": os.urandom(16).hex(), "spanId": os.urandom(8).hex(), "parentSpanId": parent, "name": "http get /", "kind": 2,
            "startTimeUnixNano": str(time.time_ns()), "endTimeUnixNano": str(time.time_ns() + 1000),
            "attributes": [{"key": "status", "value": {"stringValue": str(status)}}]}
    body = {"resourceSpans": [{"resource": {"attributes": [{"key": "service.instance.id", "value": {"stringValue": instance}}]},
                               "scopeSpans": [{"spans": [span]}]}]}
    answer = ask(ports["otlp_http"], "POST", "/v1/traces", json.dumps(body), {"Content-Type": "application/json"})
    check(answer.status == 200, answer.text())


def the_spans_of_direct_calls_roll_a_release_back() -> None:
    deploy_two("traced")
    fleet.deploy("traced", scale=2, rollout={**AT_ONCE, "steps": ["50% for 1h"]})
    service = fleet.wait("traced", "the step runs", lambda it: it["step"] == 1 and it["until"] and it)
    canary = next(it["id"] for it in service["instances"] if it["release"] == 2)

    def call_through_the_gateway_and_directly() -> None:
        send_span(canary, "f107" + os.urandom(6).hex(), 200)
        send_span(canary, "0001" + os.urandom(6).hex(), 500)

    release = wait_end("traced", 2, call_through_the_gateway_and_directly)
    check(release["phase"] == "rolled_back" and "spans of direct calls" in release["reason"] and "(100.0%" in release["reason"], release)


def a_release_without_calls_says_that_nothing_was_measured() -> None:
    deploy_two("quiet")
    fleet.deploy("quiet", scale=2, rollout={**AT_ONCE, "steps": "none"})
    release = wait_end("quiet", 2)
    check(release["phase"] == "stable" and "nothing was measured" in release["reason"], release)


def a_full_list_of_eureka_counts_for_every_service() -> None:
    """The last case, because it delays the stops of all services."""
    deploy_two("any")
    check(ask(ports["eureka"], "GET", "/eureka/apps/delta").status == 200, "no delta")
    scale_down("any")
    wait_awaiting("any", "Eureka clients")


CASES = [a_service_that_nobody_has_listed_stops_without_a_wait, a_read_on_another_node_delays_the_stop, stop_delay_sets_the_time,
         the_only_instance_does_not_delay_its_successor, the_spans_of_direct_calls_roll_a_release_back,
         a_canary_is_listed_only_within_its_share, own_znodes_are_deleted_before_the_wait_and_allow_no_standby,
         deploy_warns_of_a_registration_on_an_undeclared_port,
         a_release_without_calls_says_that_nothing_was_measured, a_full_list_of_eureka_counts_for_every_service]


def main() -> int:
    global fleet
    ports.update(zip(("eureka", "dns", "otlp_http", "zookeeper"), free_ports(4)))
    listeners = {name: f"127.0.0.1:{port}" for name, port in ports.items()}
    with Fleet(sys.argv[1], 3, lambda number: listeners if number == 2 else {}) as fleet:
        fleet.stop_keys = {}
        return run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or len(sys.argv) == 2])


if __name__ == "__main__":
    sys.exit(main())
