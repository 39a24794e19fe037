#!/usr/bin/env python3
"""The limits of the registry, and how much of an instance the clients of other protocols see.

discovery_limits_test.py FLOTILLA [CASE...]: prints TAP.
"""

import json
import pathlib
import subprocess
import sys
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import eureka_rig  # noqa: E402
import jute  # noqa: E402
import limits  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from eureka_rig import Node, change, instance  # noqa: E402
from limit_checks import check_boundaries  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
NO_EXTRA_METADATA: dict[str, Any] = {"hostName": "127.0.0.1", "healthCheckUrl": None}  # fields of a Eureka instance


def put(path: str, body: object, node: Node | None = None) -> rig.Answer:
    return rig.ask((node or NODE).http, "PUT", f"/v1/{path}", json.dumps(body))


def register(node: Node | None = None, **fields: Any) -> rig.Answer:
    return put("agent/service/register?replace-existing-checks", {"Name": "sized", **fields}, node)


def register_check(**fields: Any) -> rig.Answer:
    return register(Check={"HTTP": f"http://127.0.0.1:{NODE.http}/", "Interval": "1h", **fields})


def pairs(count: int, value: object = "v") -> dict[str, Any]:
    return {f"k{i}": value for i in range(count)}


def registration_of_size(size: int) -> str:
    def text(padding: int) -> str:
        return json.dumps({"Name": "sized", "Meta": pairs(2, "v" * 100_000) | {"rest": "v" * padding}}, separators=(",", ":"))

    return text(size - len(text(0)))


def in_consul(service: str, node: Node | None = None) -> dict[str, Any]:
    """Waits for the service's only instance."""
    return wait_until(f"{service} is listed", lambda: rig.ask((node or NODE).http, "GET", f"/v1/health/service/{service}").json())[0]["Service"]


def wait_logged(node: Node, *parts: str) -> None:
    wait_until(f"the log has {parts}", lambda: any("instance_data_omitted" in line and all(part in line for part in parts)
                                                   for line in node.log().splitlines()))


def create_znodes(node: Node, znodes: dict[str, bytes]) -> None:
    """Creates persistent znodes and their parents."""
    link = jute.Link(ZOOKEEPER_PORTS[node])
    link.connect()
    parents = dict.fromkeys(path[:i] for path in znodes for i in range(1, len(path)) if path[i] == "/")
    requests = [("create", path, znodes.get(path, b""), jute.OPEN, 0) for path in [*parents, *znodes]]
    batch = 50  # A node disconnects its clients if a batch delays its reads by 3 s, as 500 can under a sanitizer.
    for at in range(0, len(requests), batch):
        link.ask(requests[at:at + batch])
        errors = {link.hear().error for _ in requests[at:at + batch]}
        check(errors <= {0, -110}, f"errors {errors}")
    link.close()


def curator(metadata: dict[str, Any]) -> bytes:
    return json.dumps({"address": "127.0.0.1", "port": 80, "payload": {"metadata": metadata}}).encode()


def start(cluster: eureka_rig.Cluster) -> Node:
    node = cluster.nodes[0]
    ZOOKEEPER_PORTS[node] = rig.free_ports(1)[0]
    node.more["zookeeper"] = f"127.0.0.1:{ZOOKEEPER_PORTS[node]}"
    node.start()
    wait_until("the node accepts writes", lambda: node.put("ready", b""))
    return node


def registrations_are_accepted_up_to_each_limit() -> None:
    url = f"http://127.0.0.1:{NODE.http}/"
    check_boundaries({
        "REGISTRY_NAME_MAX": lambda n: register(Name="n" * n),
        "REGISTRY_ID_MAX": lambda n: register(ID="i" * n, Name="long-id"),
        "REGISTRY_ADDRESS_MAX": lambda n: register(Address="a" * n),
        "REGISTRY_TAGS_MAX": lambda n: register(Tags=list(pairs(n))),
        "REGISTRY_TAG_MAX": lambda n: register(Tags=["t" * n]),
        "REGISTRY_META_MAX": lambda n: register(Meta=pairs(n)),
        "REGISTRY_META_KEY_MAX": lambda n: register(Meta={"k" * n: "v"}),
        "REGISTRY_META_VALUE_MAX": lambda n: register(Meta={"k": "v" * n}),
        "REGISTRY_DOCUMENT_MAX": lambda n: rig.ask(NODE.http, "PUT", "/v1/agent/service/register", registration_of_size(n)),
        "REGISTRY_TAGGED_MAX": lambda n: register(TaggedAddresses=pairs(n, {"Address": "127.0.0.1", "Port": 1})),
        "REGISTRY_WEIGHT_MAX": lambda n: register(Weights={"Passing": n, "Warning": 1}),
        "REGISTRY_CHECKS_MAX": lambda n: register(Checks=[{"TTL": "1h"}] * n),
        "REGISTRY_CHECK_ID_MAX": lambda n: register_check(CheckID="c" * n),
        "REGISTRY_NAMES_MAX": lambda n: register_check(Name="c" * n),
        "REGISTRY_NOTES_MAX": lambda n: register_check(Notes="n" * n),
        "REGISTRY_URL_MAX": lambda n: register_check(HTTP=url.ljust(n, "p")),
        "REGISTRY_METHOD_MAX": lambda n: register_check(Method="M" * n),
        "REGISTRY_BODY_MAX": lambda n: register_check(Method="POST", Body="b" * n),
        "REGISTRY_HEADERS_MAX": lambda n: register_check(Header=pairs(n, ["v"])),
        "REGISTRY_HEADER_NAME_MAX": lambda n: register_check(Header={"h" * n: ["v"]}),
        "REGISTRY_HEADER_VALUE_MAX": lambda n: register_check(Header={"h": ["v" * n]}),
        "EXTERNAL_NODE_NAME_MAX": lambda n: put("catalog/register", {"Node": "n" * n, "Address": "127.0.0.1"}),
        "EXTERNAL_NODE_META_MAX": lambda n: put("catalog/register", {"Node": "db", "Address": "127.0.0.1", "NodeMeta": pairs(n)}),
        "EUREKA_PAIRS_MAX": lambda n: NODE.eureka_client.request("POST", "/apps/pairs", {"instance": instance("pairs", "a", metadata=pairs(n))}),
        "EUREKA_BATCH_MAX": lambda n: NODE.eureka_client.request("POST", "/peerreplication/batch/",
                                                                 {"replicationList": [change("Heartbeat", instance("pairs", "a"))] * n}),
    })
    check_boundaries({"REGISTRY_NOTES_MAX": lambda n: put(f"agent/service/maintenance/sized?enable=true&reason={'r' * n}", None)})


def a_shortened_check_output_gives_its_length() -> None:
    def report(ttl: str, size: int, status: str) -> str:
        name = f"output-{ttl}-{size}"
        equal(register(Name=name, Check={"TTL": ttl}).status, 200)
        equal(put(f"agent/check/update/service:{name}", {"Status": "warning", "Output": "o" * size}).status, 200)
        return wait_until(f"{name} is {status}", lambda: [
            one["Output"] for one in rig.ask(NODE.http, "GET", f"/v1/health/checks/{name}").json()
            if one["Status"] == status and "ooo" in one["Output"]])[0]

    most = limits.value("REGISTRY_OUTPUT_MAX")
    equal(report("1h", most, "warning"), "o" * most)
    equal(report("1h", most + 1, "warning"), "o" * 4096 + f" ... (captured 4096 of {most + 1} bytes)")
    expired = report("1s", most, "critical")
    check(expired.startswith("TTL expired") and expired.endswith(f" of {most} bytes)"), expired[-100:])


def the_url_of_a_eureka_peer_has_a_size_limit() -> None:
    most = limits.value("EUREKA_URL_TEXT_MAX")
    url = f"http://127.0.0.1:{rig.free_ports(1)[0]}/".ljust(most, "e")
    with eureka_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node = cluster.nodes[0]
        done = subprocess.run(node.arguments(eureka_peers=url + "e"), capture_output=True, text=True, timeout=60)
        check(done.returncode != 0 and "--eureka-peers" in done.stderr and f"the limit is {most}" in done.stderr, done.stderr)
        node.start(eureka_peers=url)
        node.wait_status()


def lists_in_flags_are_accepted_up_to_each_limit() -> None:
    ports = rig.free_ports(1)
    items = {"DNS_DOMAINS_MAX": ("dns-domain", "d{}"), "DNS_RECURSORS_MAX": ("dns-recursors", f"127.0.1.{{}}:{ports[0]}"),
             "EUREKA_PEERS_MAX": ("eureka-peers", f"http://127.0.1.{{}}:{ports[0]}/eureka")}

    def flags(longer: str) -> dict[str, str]:
        return {flag: ",".join(item.format(i + 1) for i in range(limits.value(name) + (name == longer)))
                for name, (flag, item) in items.items()} | {"dns": f"127.0.0.1:{rig.free_ports(1)[0]}"}

    with eureka_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node = cluster.nodes[0]
        for name in items:
            done = subprocess.run(node.arguments(**flags(name)), capture_output=True, text=True, timeout=60)
            check(done.returncode != 0 and f"at most {limits.value(name)} " in done.stderr, f"{name}: {done.stderr}")
        node.start(**flags(""))
        node.wait_status()


def consul_clients_see_all_metadata_of_a_eureka_instance_in_both_modes() -> None:
    tags = [f"tag{i}" for i in range(300)] + ["t" * 2000]
    metadata = pairs(1000) | {"k" * 300: "long key", "urls": "u" * 100_000, "tags": ",".join(tags)}
    NODE.eureka_client.register(instance("rich", "a", metadata=metadata, **NO_EXTRA_METADATA))
    for mode, store in (("AP", "CP"), ("CP", "AP")):
        seen = in_consul("rich")
        equal((seen["Meta"], seen["Tags"]), (metadata, tags))
        equal(put("flotilla/services/rich/mode", {"mode": store}).status, 200)
        wait_until(f"the instance has left the {mode} store",
                   lambda store=store: [one["mode"] for one in rig.ask(NODE.http, "GET", "/v1/flotilla/services/rich").json()["instances"]] == [store])


def eureka_metadata_that_consul_clients_cannot_see_is_logged() -> None:
    NODE.eureka_client.register(instance("clash", "a", metadata={"a.b": "1", "a_b": "2", "c.d": "3", "c_d": "3"}, **NO_EXTRA_METADATA))
    equal(in_consul("clash")["Meta"], {"a_b": "1", "c_d": "3", "a.b": "1", "c.d": "3"})
    wait_logged(NODE, "service=clash", "1 metadata pairs", "'a_b'")


def consul_and_eureka_clients_see_all_metadata_of_a_curator_instance() -> None:
    metadata = pairs(1000) | {"k" * 300: "long key", "urls": "u" * 100_000}
    create_znodes(NODE, {"/services/curated/a": curator(metadata)})
    equal(in_consul("curated")["Meta"], metadata)
    listed = wait_until("Eureka lists the instance", lambda: eureka_rig.instances_of(NODE.eureka_client.listed("/vips/curated")))
    equal([{key: one["metadata"].get(key) for key in metadata} for one in listed.values()], [metadata])


def what_the_catalog_omits_of_a_znode_is_logged() -> None:
    most = limits.value("REGISTRY_META_MAX")
    long_name = "n" * (limits.value("REGISTRY_NAME_MAX") + 1)
    create_znodes(NODE, {"/services/crowded/a": curator(pairs(most + 1)), f"/services/{long_name}/a": curator({})})
    equal(in_consul("crowded")["Meta"], pairs(most))
    wait_logged(NODE, "/services/crowded/a", f"'k{most}'", f"at most {most} pairs")
    wait_logged(NODE, long_name, f"at most {len(long_name) - 1} bytes")


def a_curator_instance_that_is_nested_too_deeply_is_logged() -> None:
    most = limits.value("INSTANCE_DEPTH_MAX")
    create_znodes(NODE, {f"/services/depth{n}/a": b'{"address":"127.0.0.1","port":80,"payload":%s}' % (b"[" * (n - 1) + b"]" * (n - 1))
                         for n in (most, most + 1)})
    equal(in_consul(f"depth{most}")["Port"], 80)
    wait_logged(NODE, f"/services/depth{most + 1}/a", f"at most {most} levels")


def a_dubbo_instance_lists_its_interfaces_up_to_the_limit() -> None:
    def providers(names: list[str]) -> dict[str, bytes]:
        return {f"/dubbo/{name}/providers/" + urllib.parse.quote(f"dubbo://127.0.0.1:20880/{name}?application=shop", safe=""): b""
                for name in names}

    names = [f"com.example.Service{i:04}" for i in range(limits.value("REGISTRY_META_MAX"))]
    create_znodes(NODE, providers(names))
    wait_until("all interfaces are listed", lambda: sorted(in_consul("shop")["Meta"].values()) == names)
    check("some interfaces are not listed" not in NODE.log(), NODE.log()[-2000:])
    create_znodes(NODE, providers(["com.example.Surplus"]))
    wait_logged(NODE, "20880/shop", f"at most {len(names)}")


def metadata_limits_rise_with_feature_version_4() -> None:
    with eureka_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        cluster.nodes[0].directory, _, _ = released.unpack(cluster.root, released.SECOND)
        node = start(cluster)
        equal(register(node, Meta=pairs(256)).status, 200)
        large = instance("large", "a", metadata={"urls": "u" * 70_000})
        for refused in (register(node, Meta=pairs(257)), register(node, Meta={"k": "v" * 8193}), register(node, Meta={"k" * 256: ""}),
                        node.eureka_client.request("POST", "/apps/large", {"instance": large})):
            check(refused.status == 413 and "feature version 4" in refused.text(), refused.text())
        node.eureka_client.register(instance("early", "a", metadata={"fits": "v" * 8192, "urls": "v" * 8193}, **NO_EXTRA_METADATA))
        equal(list(in_consul("early", node)["Meta"]), ["fits"])
        wait_logged(node, "service=early", "'urls'", "values of 8192 bytes")
        create_znodes(node, {"/services/late/a": curator({"urls": "u" * 70_000})})
        wait_logged(node, "/services/late/a", "65536 bytes below feature version 4")

        wait_until("the level can rise", lambda: put("flotilla/level", {"raise": True}, node).status == 200)
        wait_until("the limit has risen", lambda: register(node, Meta=pairs(257)).status == 200)
        node.eureka_client.register(large)
        equal([len(in_consul(name, node)["Meta"]["urls"]) for name in ("large", "late")], [70_000] * 2)


CASES = [the_url_of_a_eureka_peer_has_a_size_limit,
         registrations_are_accepted_up_to_each_limit, a_shortened_check_output_gives_its_length,
         a_curator_instance_that_is_nested_too_deeply_is_logged, lists_in_flags_are_accepted_up_to_each_limit,
         consul_clients_see_all_metadata_of_a_eureka_instance_in_both_modes, eureka_metadata_that_consul_clients_cannot_see_is_logged,
         consul_and_eureka_clients_see_all_metadata_of_a_curator_instance, what_the_catalog_omits_of_a_znode_is_logged,
         a_dubbo_instance_lists_its_interfaces_up_to_the_limit, metadata_limits_rise_with_feature_version_4]
ZOOKEEPER_PORTS: dict[Node, int] = {}

if __name__ == "__main__":
    with eureka_rig.Cluster(PROGRAM, 1, start=False) as CLUSTER:
        NODE = start(CLUSTER)
        CLUSTER.wait_settled()
        exit_status = rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
        check(NODE.stop() == 0, NODE.log()[-3000:])
    sys.exit(exit_status)
