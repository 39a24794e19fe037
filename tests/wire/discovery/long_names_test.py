#!/usr/bin/env python3
"""Services with the longest names and IDs work in the registry and the gateway, from feature version 4.

long_names_test.py FLOTILLA [CASE...]: prints TAP.
"""

import json
import pathlib
import re
import subprocess
import sys
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import consul_agent  # noqa: E402
import dns_rig  # noqa: E402
import eureka_rig  # noqa: E402
import jute  # noqa: E402
import limits  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from eureka_rig import Node, instance  # noqa: E402
from gateway_rig import Origin  # noqa: E402
from limit_checks import check_boundaries  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
NAME_MAX, ID_MAX, CHECK_ID_MAX = (limits.value(f"REGISTRY_{what}_MAX") for what in ("NAME", "ID", "CHECK_ID"))
UNAVAILABLE = b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n"


class Cluster(eureka_rig.Cluster):
    """The first node also serves ZooKeeper and DNS."""

    def lay_out(self) -> None:
        super().lay_out()
        self.zookeeper, self.dns = rig.free_ports(2)
        self.nodes[0].more = {"zookeeper": f"127.0.0.1:{self.zookeeper}", "dns": f"127.0.0.1:{self.dns}"}


def long_name(end: str, size: int = NAME_MAX, fill: str = "n") -> str:
    """Such names differ only at the end, beyond the part of a table key that determines its order."""
    return end.rjust(size, fill)


def put(node: Node, path: str, body: object = None) -> rig.Answer:
    return rig.ask(node.http, "PUT", f"/v1/{path}", json.dumps(body))


def write(node: Node, path: str, body: object = None) -> rig.Answer:
    answer = put(node, path, body)
    check(answer.status == 200, f"{path[:40]}: {answer.status} {answer.text()[:300]}")
    return answer


def get(node: Node, path: str) -> Any:
    return rig.ask(node.http, "GET", f"/v1/{path}").json()


def wait_listed(name: str, ids: list[str], query: str = "passing") -> None:
    for node in CLUSTER.nodes:
        wait_until(f"node {node.number} lists {len(ids)} instances of ...{name[-20:]}", lambda node=node: sorted(ids) == sorted(
            one["Service"]["ID"] for one in get(node, f"health/service/{urllib.parse.quote(name)}?{query}")))


def apply_file(node: Node, **file: object) -> rig.Answer:
    """YAML needs "? " before a key of more than 1,024 characters."""
    return rig.ask(node.http, "PUT", "/v1/flotilla/gateway", re.sub(r'"[^ ]{1000,}": ', r"? \g<0>", json.dumps(file)))


def route(services: dict[str, str]) -> None:
    """Routes each path to its service."""
    answer = apply_file(FIRST, services=dict.fromkeys(services.values(), {"timeout": "20s"}),
                        routes=[{"match": path, "to": name} for path, name in services.items()])
    check(answer.status == 200, answer.text()[:300])


def wait_routed(path: str, status: int, reason: str | None = None) -> None:
    def is_routed(node: Node) -> bool:
        answer = rig.ask(node.gateway, "GET", path)
        return answer.status == status and (reason is None or reason in answer.text())

    for node in CLUSTER.nodes:
        wait_until(f"node {node.number} responds to {path} with {status}", lambda node=node: is_routed(node))


def cli(*arguments: str) -> str:
    return subprocess.run([PROGRAM, *arguments, "--addr", f"127.0.0.1:{FIRST.http}"], capture_output=True, text=True, timeout=60,
                          check=True).stdout


def create_curator_instance(port: int, name: str) -> None:
    link = jute.Link(port)
    link.connect()
    document = json.dumps({"address": "127.0.0.1", "port": 80}).encode()
    link.ask([("create", path, data, jute.OPEN, 0)
              for path, data in (("/services", b""), (f"/services/{name}", b""), (f"/services/{name}/a", document))])
    equal([link.hear().error for _ in range(3)][-1], 0)
    link.close()


def a_consul_service_is_checked_routed_and_deregistered_in_both_modes() -> None:
    for mode in ("CP", "AP"):
        name = long_name(mode.lower())
        instance_id, ttl_id = name.ljust(ID_MAX, "i"), name.ljust(CHECK_ID_MAX, "c")
        write(FIRST, f"flotilla/services/{name}/mode", {"mode": mode})
        wait_until("the mode is known", lambda name=name, mode=mode: get(FIRST, f"flotilla/services/{name}").get("mode") == mode)
        write(FIRST, "agent/service/register", {"Name": name, "ID": instance_id, "Address": "127.0.0.1", "Port": ORIGIN.port,
                                                "Check": {"HTTP": f"http://127.0.0.1:{ORIGIN.port}/", "Interval": "1s"}})
        wait_listed(name, [instance_id])
        equal([one["mode"] for one in get(FIRST, f"flotilla/services/{name}")["instances"]], [mode])
        equal([one["Name"] for one in get(FIRST, f"health/checks/{name}")], [f"Service '{name}' check"])
        route({"/": name})
        wait_routed("/", 200)
        check(name in cli("services") and instance_id in cli("service", name), "the CLI shows the whole name and ID")

        write(SECOND, "agent/check/register", {"ID": ttl_id, "Name": "ttl", "ServiceID": instance_id, "TTL": "1h"})
        wait_listed(name, [])
        write(SECOND, f"agent/check/pass/{ttl_id}")
        wait_listed(name, [instance_id])
        write(SECOND, f"agent/check/deregister/{ttl_id}")
        for enable, passing in (("true", []), ("false", [instance_id])):
            write(SECOND, f"agent/service/maintenance/{instance_id}?enable={enable}")
            wait_listed(name, passing)
        write(SECOND, f"agent/service/deregister/{instance_id}")
        wait_listed(name, [], "")
        wait_routed("/", 503)


def a_eureka_service_is_renewed_routed_and_canceled_in_both_modes() -> None:
    name = long_name("eureka")
    instance_id = name.ljust(ID_MAX, "i")
    FIRST.eureka_client.register(instance(name, instance_id, ORIGIN.port, hostName="127.0.0.1"))
    route({"/": name})
    for mode in ("AP", "CP"):
        write(FIRST, f"flotilla/services/{name}/mode", {"mode": mode})
        wait_until(f"the instance is {mode}", lambda mode=mode: [mode] == [
            one["mode"] for one in get(SECOND, f"flotilla/services/{name}")["instances"]])
        wait_listed(name, [instance_id])
        equal(SECOND.eureka_client.beat(name, instance_id).status, 200)
        wait_until("Eureka lists the instance", lambda: [instance_id] == [
            one["instanceId"] for one in eureka_rig.instances_of(SECOND.eureka_client.listed()).values() if one["app"] == name.upper()])
        wait_routed("/", 200)
    SECOND.eureka_client.done("DELETE", f"/apps/{name}/{instance_id}")
    wait_listed(name, [], "")


def similar_names_have_separate_breakers() -> None:
    failing = Origin(lambda _: UNAVAILABLE)
    good, bad = (long_name(end, fill='"') for end in ("good", "bad"))  # quotes double in metrics and in the access log
    for name, origin in ((good, ORIGIN), (bad, failing)):
        write(FIRST, "agent/service/register", {"Name": name, "ID": name.ljust(ID_MAX, '"'), "Address": "127.0.0.1", "Port": origin.port})
    route({"/good": good, "/bad": bad})
    wait_until("the breaker opens", lambda: "breaker_open" in rig.ask(FIRST.gateway, "GET", "/bad").text())
    wait_until("another node knows the breaker", lambda: {bad} == {
        one["service"] for one in get(SECOND, "flotilla/breakers")["breakers"] if one["state"] != "closed"})
    wait_routed("/good", 200)
    equal(rig.ask(FIRST.http, "PUT", "/v1/flotilla/gateway?dry-run", cli("gateway")).json().get("changes"), [])
    check("1024 characters" in put(FIRST, "flotilla/gateway", {"services": {good: {}}}).text(), "the error names YAML's limit")
    check(good.replace('"', '\\"') in rig.ask(FIRST.http, "GET", "/metrics").text(), "the metrics have the whole name")
    for order, status in (("open", 503), ("auto", 200)):
        write(SECOND, "flotilla/breakers", {"service": good, "order": order})
        wait_routed("/good", status)
    write(SECOND, "flotilla/breakers", {"service": good, "instance": good.ljust(ID_MAX, '"'), "order": "closed"})


def similar_names_are_listed_separately() -> None:
    names = [long_name("", size, "p") for size in (473, 474, 505, 506, 700, 800, 900, 1000, NAME_MAX)]
    for name in names:
        for i in range(3):
            write(FIRST, "agent/service/register", {"Name": name, "ID": f"{name}-{i}", "Tags": [f"tag{i}"]})
    for name in names:
        wait_listed(name, [f"{name}-{i}" for i in range(3)])
    listed = json.loads(rig.ask(FIRST.http, "GET", "/v1/catalog/services").text(), object_pairs_hook=list)
    equal(sorted((len(name), sorted(tags)) for name, tags in listed if name in names),
         [(len(name), ["tag0", "tag1", "tag2"]) for name in names])
    equal(sorted(len(one["Name"]) for one in get(FIRST, "internal/ui/services") if one["Name"] in names), [len(name) for name in names])
    for name in names:
        wait_until("the service has its own history", lambda name=name: 3 == sum(
            one["event"] == "instance_came" for one in get(FIRST, f"flotilla/services/{name.upper()}/history")["changes"]))


def long_ids_are_abbreviated_visibly() -> None:
    name = long_name("abbreviated")
    ids = [f"{name}-{i}" for i in range(2)]
    for instance_id in ids:
        write(FIRST, "agent/service/register", {"Name": name, "ID": instance_id})
    wait_until("the history tells the instances apart", lambda: 2 == len(
        {one["instance"] for one in get(FIRST, f"flotilla/services/{name}/history")["changes"] if "..." in one.get("instance", "")}))
    equal(cli("service", "deregister", name, ids[0]).count("n... "), 2)


def a_dubbo_application_lists_each_interface_once() -> None:
    name, interfaces = long_name("dubbo"), [f"com.example.Api{i}" for i in range(4)]
    paths = ["/dubbo"]
    for interface in interfaces:
        urls = (f"dubbo://127.0.0.1:20880/{interface}?application={name}&version={i}" for i in range(4))
        paths += [f"/dubbo/{interface}", f"/dubbo/{interface}/providers"]
        paths += [f"/dubbo/{interface}/providers/{urllib.parse.quote(url, safe='')}" for url in urls]
    link = jute.Link(CLUSTER.zookeeper)
    link.connect()
    link.ask([("create", path, b"", jute.OPEN, 0) for path in paths])
    equal([link.hear().error for _ in paths], [0] * len(paths))
    link.close()
    wait_until("each interface is listed once", lambda: [interfaces] == [
        sorted(value for key, value in one["Service"]["Meta"].items() if key != "dubbo.protocol") for one in get(FIRST, f"health/service/{name}")])


def the_newest_of_duplicate_registrations_is_shown() -> None:
    name = long_name("duplicate")
    for i in range(6):
        FIRST.eureka_client.register(instance(name, f"copy{i}", hostName="127.0.0.1"))
        wait_listed(name, [f"copy{i}"])


def transactions_sessions_and_backups_keep_long_ids() -> None:
    name = long_name("external")
    instance_id, check_id = name.ljust(ID_MAX, "i"), name.ljust(CHECK_ID_MAX, "c")
    write(FIRST, "catalog/register", {"Node": "db", "Address": "127.0.0.1"})
    write(FIRST, "txn", [{"Service": {"Verb": "set", "Node": "db", "Service": {"Service": name, "ID": instance_id}}},
                         {"Check": {"Verb": "set", "Check": {"Node": "db", "CheckID": check_id, "ServiceID": instance_id,
                                                             "Status": "passing"}}}])
    wait_listed(name, [instance_id])
    session = write(FIRST, "session/create", {"Node": "db", "NodeChecks": [], "ServiceChecks": [{"ID": check_id}]}).json()["ID"]
    write(FIRST, f"flotilla/services/{name}/mode", {"mode": "CP"})
    route({"/": name})
    write(FIRST, "flotilla/breakers", {"service": name, "order": "open"})
    backup = rig.ask(FIRST.http, "GET", "/v1/snapshot").body

    write(FIRST, "catalog/deregister", {"Node": "db", "ServiceID": instance_id})
    write(FIRST, "flotilla/breakers", {"service": name, "order": "auto"})
    route({})
    wait_listed(name, [], "")
    wait_until("the session ends", lambda: not get(FIRST, f"session/info/{session}"))

    restored = rig.ask(FIRST.http, "PUT", "/v1/snapshot", backup)
    check(restored.status == 200, restored.text())
    wait_listed(name, [instance_id])
    equal(get(FIRST, f"session/info/{session}")[0]["ServiceChecks"][0]["ID"], check_id)
    wait_routed("/", 503)
    wait_until("the override is back", lambda: name in [one["service"] for one in get(FIRST, "flotilla/breakers")["orders"]])


def blocking_queries_dns_and_the_curator_mirror_handle_long_names() -> None:
    name = long_name("mirrored")
    instance_id = name.ljust(ID_MAX, "i")
    write(FIRST, "flotilla/settings/zookeeper.mirror.spring", {"value": "/mirror"})
    index = rig.ask(SECOND.http, "GET", f"/v1/health/service/{name}").headers["X-Consul-Index"]
    write(FIRST, "agent/service/register", {"Name": name, "ID": instance_id, "Address": "127.0.0.9", "Port": 80})
    wait_until("a blocking query returns the instance", lambda: get(SECOND, f"health/service/{name}?index={index}&wait=1s"))
    link = jute.Link(CLUSTER.zookeeper)
    link.connect()
    wait_until("the instance is mirrored", lambda: (link.call("children", f"/mirror/{name}", False).body or [0])[0] == [instance_id])
    link.close()
    # DNS cannot express the name, so the address has no PTR record.
    equal(dns_rig.query(CLUSTER.dns, dns_rig.reverse("127.0.0.9"), "PTR").answers, [])


def an_agent_registers_and_deregisters_a_long_name() -> None:
    name = long_name("agent")
    instance_id = name.ljust(ID_MAX, "i")
    with consul_agent.Yard(PROGRAM) as yard:
        server = yard.add("server", "-server", "-bootstrap", "-bind=127.0.0.1").start()
        agent = yard.add("agent", "-bind=127.0.0.1", "-retry-join", server.serf_address())
        agent.write("service.json", {"service": {"name": name, "id": instance_id, "check": {"ttl": "1h"}}})
        agent.start().wait("the check passes", lambda: put(agent, f"agent/check/pass/service:{instance_id}").status == 200)
        server.wait("the instance is listed", lambda: server.get(f"/v1/health/service/{name}?passing"))
        equal([one["Name"] for one in server.get(f"/v1/health/checks/{name}")], [f"Service '{name}' check"])
        write(agent, f"agent/service/deregister/{instance_id}")
        server.wait("the instance is gone", lambda: server.get(f"/v1/health/service/{name}") == [])


def name_requests(node: Node) -> list[Any]:
    """Returns functions that each send a request with a service name of the given size."""
    return [lambda n: put(node, "agent/service/register", {"Name": "s" * n, "ID": "sized"}),
            lambda n: put(node, "catalog/register", {"Node": "db", "Address": "127.0.0.1", "Service": {"Service": "s" * n, "ID": "a"}}),
            lambda n: node.eureka_client.request("POST", f"/apps/{'e' * n}", {"instance": instance("e" * n, "a")}),
            lambda n: put(node, f"flotilla/services/{'m' * n}/mode", {"mode": "AP"}),
            lambda n: put(node, "flotilla/breakers", {"service": "b" * n, "order": "open"}),
            lambda n: apply_file(node, services={"s" * n: {"timeout": "1s"}}),
            lambda n: apply_file(node, routes=[{"match": "/*", "to": "s" * n}]),
            lambda n: apply_file(node, routes=[{"match": "/*", "to": "a", "mirror": "s" * n}]),
            lambda n: apply_file(node, routes=[{"match": "/*", "to": "a", "breaker": "s" * n}]),
            lambda n: apply_file(node, routes=[{"match": "/*", "to": "a", "fallback": {"service": "s" * n}}])]


def id_requests(node: Node) -> list[Any]:
    return [lambda n: put(node, "agent/service/register", {"Name": "sized", "ID": "i" * n}),
            lambda n: node.eureka_client.request("POST", "/apps/sized", {"instance": instance("sized", "e" * n)}),
            lambda n: put(node, "txn", [{"Service": {"Verb": "delete", "Node": "db", "Service": {"ID": "i" * n}}}]),
            lambda n: put(node, "flotilla/breakers", {"service": "sized", "instance": "i" * n, "order": "open"})]


def check_id_requests(node: Node) -> list[Any]:
    return [lambda n: put(node, "agent/check/register", {"ID": "c" * n, "Name": "sized", "TTL": "1h", "Status": "passing"}),
            lambda n: put(node, "agent/service/register", {"Name": "sized", "Check": {"CheckID": "d" * n, "TTL": "1h"}}),
            lambda n: put(node, "txn", [{"Check": {"Verb": "delete", "Check": {"Node": "db", "CheckID": "c" * n}}}])]


def longer_names_and_ids_are_rejected_with_the_limit() -> None:
    for limit, requests in (("REGISTRY_NAME_MAX", name_requests), ("REGISTRY_ID_MAX", id_requests),
                            ("REGISTRY_CHECK_ID_MAX", check_id_requests)):
        for request in requests(FIRST):
            check_boundaries({limit: request})


def the_released_limits_apply_below_feature_version_4() -> None:
    with eureka_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node, port, name = cluster.nodes[0], rig.free_ports(1)[0], long_name("curator")
        node.directory, _, _ = released.unpack(cluster.root, released.THIRD)
        node.start(zookeeper=f"127.0.0.1:{port}")
        wait_until("the node accepts writes", lambda: node.put("ready", b""))
        sized = [(size, request) for size, requests in ((128, name_requests), (512, id_requests), (640, check_id_requests))
                 for request in requests(node)]
        sized.append((512, lambda n: put(node, "agent/check/register", {"ID": "named", "Name": "c" * n, "TTL": "1h"})))
        for number, (size, request) in enumerate(sized):
            at, past = request(size), request(size + 1)
            check(at.status < 300, f"request {number}: {at.status} {at.text()[:300]}")
            check(400 <= past.status < 500 and str(size) in past.text() and "feature version 4" in past.text(),
                  f"request {number}: {past.status} {past.text()[:300]}")
        create_curator_instance(port, name)
        wait_until("the omission is logged", lambda: "128 below feature version 4" in node.log())
        equal(get(node, f"health/service/{name}"), [])

        wait_until("the level can rise", lambda: put(node, "flotilla/level", {"raise": True}).status == 200)
        wait_until("the Curator instance is listed", lambda: get(node, f"health/service/{name}"))
        for size, request in sized:
            wait_until("the limit has risen", lambda size=size, request=request: request(size + 1).status < 300)


CASES = [a_consul_service_is_checked_routed_and_deregistered_in_both_modes, a_eureka_service_is_renewed_routed_and_canceled_in_both_modes,
         similar_names_have_separate_breakers, similar_names_are_listed_separately, the_newest_of_duplicate_registrations_is_shown,
         long_ids_are_abbreviated_visibly, a_dubbo_application_lists_each_interface_once,
         blocking_queries_dns_and_the_curator_mirror_handle_long_names, an_agent_registers_and_deregisters_a_long_name,
         longer_names_and_ids_are_rejected_with_the_limit, transactions_sessions_and_backups_keep_long_ids,
         the_released_limits_apply_below_feature_version_4]

if __name__ == "__main__":
    ORIGIN = Origin()
    with Cluster(PROGRAM, 3) as CLUSTER:
        FIRST, SECOND, _ = CLUSTER.nodes
        exit_status = rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
        CLUSTER.none_has_ended()
    sys.exit(exit_status)
