#!/usr/bin/env python3
"""Prepared queries by HTTP and DNS, and network coordinates.

prepared_query_test.py FLOTILLA [CASE...]: prints TAP. Standard library only. With CONSUL=PROGRAM the cases that hold for a real Consul run against that.
"""

import concurrent.futures
import contextlib
import functools
import math
import os
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from dns_rig import Cluster, Consul, reverse  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
REAL = os.environ.get("CONSUL")
STACK = contextlib.ExitStack()
NOBODY = "11111111-1111-1111-1111-111111111111"
TEMPLATE = "name_prefix_match"


@functools.cache
def shared():
    node = STACK.enter_context(Consul(REAL)) if REAL else STACK.enter_context(Cluster(PROGRAM, edges=2)).nodes[0]
    for number, (tags, status, meta) in enumerate(((["Blue", "v1"], "passing", "x"), (["blue", "v2"], "warning", "y"), (["green"], "passing", "x"),
                                                   (["blue"], "critical", "x")), 1):
        node.call("PUT", "catalog/register", {
            "Node": f"m{number}", "Address": f"10.0.0.{number}", "NodeMeta": {"rack": meta, "rfc1035-note": "a b"},
            "Service": {"Service": "web", "ID": f"w{number}", "Port": 80, "Tags": tags, "Meta": {"zone": meta}},
            "Check": {"CheckID": f"c{number}", "Name": "c", "Status": status, "ServiceID": f"w{number}"}})
    return node


def create(node, name, service="web", more=None, **terms):
    return node.call("POST", "query", {"Name": name, "Service": {"Service": service, **terms}, **(more or {})}).json()["ID"]


def found(node, name, parameters=""):
    return [row["Service"]["ID"] for row in node.call("GET", f"query/{name}/execute?{parameters}").json()["Nodes"] or []]


def a_query_is_kept_changed_and_deleted():
    node = shared()
    number = create(node, "Kept", Tags=["blue"], Failover={"NearestN": 2, "Datacenters": ["dc2"]}, more={"DNS": {"TTL": "1m30s"}})
    first = node.call("GET", f"query/{number}")
    (query,) = first.json()
    equal([query[key] for key in ("ID", "Name", "Session", "Token", "DNS")] + [query["Service"][key] for key in ("Tags", "Failover")],
         [number, "Kept", "", "", {"TTL": "1m30s"}, ["blue"], {"NearestN": 2, "Datacenters": ["dc2"]}])
    check(query in node.call("GET", "query").json(), "it is listed")
    equal(node.call("GET", "query/kept/explain").json()["Query"], query)
    answer = node.call("GET", f"query/{number}/execute").json()
    equal([answer[key] for key in ("Service", "DNS", "Datacenter", "Failovers")], ["web", {"TTL": "1m30s"}, "dc1", 0])
    equal(sorted(answer["Nodes"], key=lambda row: row["Service"]["ID"]), node.call("GET", "health/service/web").json()[:2], "rows as in /health")
    equal({(one.ttl, one.data) for one in node.query("kept.query.consul").answers}, {(90, "10.0.0.1"), (90, "10.0.0.2")})
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waits = pool.submit(node.call, "GET", f"query/{number}?index={first.headers['X-Consul-Index']}")
        query["Service"]["Tags"] = ["green"]
        node.call("PUT", f"query/{number}", {**query, "Name": "other.name"})
        equal([(one["Name"], one["CreateIndex"]) for one in waits.result().json()], [("other.name", query["CreateIndex"])])
    equal([node.query(f"{name}.consul", "SRV").data for name in ("other.name.query", f"{number}.query.dc1", "kept.query")], [["1 1 80 m3.node.dc1.consul"]] * 2 + [[]])
    node.call("DELETE", f"query/{number}")
    for path in (number, f"{number}/execute", "other.name/explain"):
        equal(node.call("GET", f"query/{path}", status=404).text(), "Query not found")
    equal(node.query("other.name.query.consul").code, "NXDOMAIN")


def there_is_nowhere_to_fail_over_to():
    node = shared()
    for number, failover in enumerate(({"NearestN": 2}, {"Datacenters": ["dc2"]}, {"NearestN": 1, "Datacenters": ["dc1", "dc2"]})):
        create(node, f"over{number}", "nothing", Failover=failover)
        answer = node.call("GET", f"query/over{number}/execute").json()
        equal([answer[key] for key in ("Service", "Nodes", "Datacenter", "Failovers")], ["nothing", [], "dc1", 0])
        equal(node.query(f"over{number}.query.consul").code, "NXDOMAIN")
    equal(node.call("POST", "query", {"Name": "over", "Service": {"Service": "x", "Failover": {"NearestN": -1}}}, 500).text(),
         "Invalid prepared query: Bad NearestN '-1', must be >= 0")


def a_query_chooses_by_health_tags_and_metadata():
    node = shared()
    for number, (terms, wanted) in enumerate((({}, "123"), ({"OnlyPassing": True}, "13"), ({"IgnoreCheckIDs": ["c4"]}, "1234"), ({"Tags": ["BLUE", "!v2"]}, "1"),
                                              ({"OnlyPassing": True, "IgnoreCheckIDs": ["c2"]}, "123"), ({"NodeMeta": {"rack": "y"}}, "2"),
                                              ({"ServiceMeta": {"zone": "x"}}, "13"), ({"Connect": True}, ""), ({"Tags": ["red"]}, ""))):
        create(node, f"chooses{number}", **terms)
        equal(sorted(found(node, f"chooses{number}")), [f"w{digit}" for digit in wanted], str(terms))
        equal(node.query(f"chooses{number}.query.consul", size=1232).data, [f"10.0.0.{digit}" for digit in wanted], str(terms))
    equal({tuple(found(node, "chooses0", "limit=1")) for _ in range(60)}, {("w1",), ("w2",), ("w3",)}, "any may be the first")
    create(node, "servers", "consul")
    equal(found(node, "servers"), ["consul"])


def the_template_with_the_longest_name_is_filled():
    node = shared()
    every = create(node, "", "${name.full}", {"Template": {"Type": TEMPLATE}})
    create(node, "geo-", "${match(1)}", {"Template": {"Type": TEMPLATE, "Regexp": "^geo-(.*?)(?:-([^-]+))?$", "RemoveEmptyTags": True}}, Tags=["${match(2)}"])
    create(node, "geo-db", "a${name.prefix}|${ name.suffix }|$${x}$", {"Template": {"Type": TEMPLATE}}, Tags=["${match(5)}"], NodeMeta={"k": "${agent.segment}"})
    create(node, "geo-w", Tags=["v1"])
    equal([sorted(found(node, name)) for name in ("web", "geo-web-green", "geo-web", "geo-w", "nothing")], [["w1", "w2", "w3"], ["w3"], ["w1", "w2", "w3"], ["w1"], []])
    filled = node.call("GET", "query/geo-db2/explain").json()["Query"]["Service"]
    equal([filled[key] for key in ("Service", "Tags", "NodeMeta")], ["ageo-db|2|${x}$", [""], {"k": ""}])
    equal([node.query(f"{name}.query.consul").data for name in ("geo-web-green", "GEO-web-v1", "nothing")], [["10.0.0.3"], ["10.0.0.1"], []])
    node.call("GET", f"query/{every}/execute", status=500)
    node.call("POST", "query", {"Service": {"Service": "x"}, "Template": {"Type": TEMPLATE}}, 500)
    node.call("DELETE", f"query/{every}")


def a_query_goes_with_its_session():
    node = shared()
    session = node.call("PUT", "session/create").json()["ID"]
    numbers = [create(node, name, more={"Session": session}) for name in ("", "bound")]
    equal([len(node.query(f"{number}.query.consul").data) for number in numbers], [3, 3])
    node.call("PUT", f"session/destroy/{session}")
    for number in numbers:
        node.call("GET", f"query/{number}", status=404)
        equal(node.query(f"{number}.query.consul").code, "NXDOMAIN")
    create(node, "bound")


def errors_have_the_same_text_as_in_consul():
    node, good = shared(), {"Name": "wrong", "Service": {"Service": "x"}}
    taken = create(node, "taken")
    for body, status, message in (({**good, "Name": "TAKEN"}, 500, "name 'TAKEN' aliases an existing query name"), ({**good, "Name": taken}, 500, "aliases an existing query ID"),
                                  ({}, 500, "Must be bound to a session"), ({"Name": "x"}, 500, "Must provide a Service name to query"),
                                  ({**good, "ID": NOBODY}, 500, "ID must be empty"), ({**good, "Session": NOBODY}, 500, f'invalid session "{NOBODY}"'),
                                  ({**good, "DNS": {"TTL": "x"}}, 500, "Bad DNS TTL 'x'"), ({**good, "Token": "<hidden>"}, 500, "redacted token"),
                                  ({**good, "Template": {"Type": "z"}}, 500, "Bad Template.Type 'z'"),
                                  ({**good, "Template": {"Type": TEMPLATE, "Regexp": "("}}, 500, "failed compiling template: Bad Regexp"),
                                  *(({"Service": {"Service": text}, "Template": {"Type": TEMPLATE}}, 500, "failed compiling template") for text in ("${foo}", "${", "${match(}")),
                                  ({**good, "Service": {"Service": "x", "Tags": [1]}}, 400, "decode failed"), ([], 400, "")):
        check(message in node.call("POST", "query", body, status).text(), message)
    for method in ("PUT", "DELETE"):
        equal(node.call(method, f"query/{NOBODY}", good, 500).text(), f"Cannot modify non-existent prepared query: '{NOBODY}'")
    if not REAL:
        for body in ({**good, "Name": "n" * 256}, {**good, "Service": {"Service": "x", "Tags": ["t" * 9000] * 2}}):
            node.call("POST", "query", body, 413)
        create(node, "slow", more={"Template": {"Type": TEMPLATE, "Regexp": "(a+)+$"}})
        check("takes too long" in node.call("GET", f"query/slow{'a' * 60}b/execute", status=500).text(), "an expression is bounded")


def a_machine_without_a_node_has_its_metadata_in_dns():
    node, texts = shared(), ["a b", "rack=x"]
    equal(node.query("m1.node.consul", "TXT").data, texts)
    equal(sorted(one.data for one in node.query("m1.node.consul").additional), texts)
    equal(sorted(one.data for one in node.query("green.web.service.consul", "SRV").additional), ["10.0.0.3", *texts])
    equal(node.query(reverse("10.0.0.2"), "PTR").data, ["m2.node.dc1.consul"])
    for address, meta in (("10.0.1.1", "v"), ("10.0.1.2", "`" + "v" * (1 if REAL else 300))):
        node.call("PUT", "catalog/register", {"Node": "moves", "Address": address, "NodeMeta": {"k": meta}, "Service": {"Service": "moves"}})
        equal([node.query(f"moves.{kind}.consul").data for kind in ("node", "service")], [[address]] * 2)
    if not REAL:  # which does not answer when a text has more than 255 bytes
        equal(node.query("moves.node.consul", "TXT").data, [f"k=``{'v' * 251} {'v' * 49}"])


def written_coordinates_order_what_is_near():
    node = shared()
    places = {name: {"Vec": [ms / 1000] + [0] * 7, "Error": 0.1, "Adjustment": 0, "Height": 1e-5} for name, ms in (("m1", 10), ("m2", 50), ("m3", 20))}
    for name, place in places.items():
        node.call("PUT", "coordinate/update", {"Node": name, "Coord": place})
    wait_until("they are shown", lambda: {row["Node"]: row["Coord"] for row in node.call("GET", "coordinate/nodes").json() if row["Node"] != "n1"} == places, pause_s=0.2)
    equal(node.call("GET", "coordinate/node/m2").json(), [{"Node": "m2", "Segment": "", "Coord": places["m2"]}])
    node.call("GET", "coordinate/node/m4", status=404)
    equal(node.call("PUT", "coordinate/update", {"Node": "m1", "Coord": {"Vec": [1]}}, 500).text(), "incompatible coordinate")
    equal([row["Node"]["Node"] for row in node.call("GET", "health/service/web?near=m2").json()], ["m2", "m3", "m1", "m4"])
    create(node, "near", Near="m1")
    for _ in range(5):
        equal((found(node, "near"), found(node, "near", "near=m2&limit=2")), (["w1", "w3", "w2"], ["w2", "w3"]))
        equal([one.data for one in node.query("near.query.consul").answers], ["10.0.0.1", "10.0.0.3", "10.0.0.2"])


def tokens_rule_queries_and_a_query_may_lend_its_own():
    with Cluster(PROGRAM) as cluster:
        node = cluster.nodes[0]
        node.register("web", "w", "10.0.0.1")
        root = node.headers = {"X-Consul-Token": node.call("PUT", "acl/bootstrap").json()["SecretID"]}

        def token(name, rules):
            policy = node.call("PUT", "acl/policy", {"Name": name, "Rules": rules}).json()
            return node.call("PUT", "acl/token", {"Policies": [{"ID": policy["ID"]}]}).json()

        reader = token("reader", 'service "web" { policy = "read" } node_prefix "" { policy = "read" }')
        writer = {"X-Consul-Token": token("writer", 'query_prefix "my" { policy = "write" }')["SecretID"]}
        node.headers = {"X-Consul-Token": token("blind", 'service "web" { policy = "read" }')["SecretID"]}
        equal([list(node.call("GET", f"catalog/services?{terms}").json()) for terms in ("", "filter=Node==n1")], [["web"], []], "no filter tells of a hidden node")
        node.headers = root
        other, unnamed = create(node, "other"), create(node, "", more={"Session": node.call("PUT", "session/create").json()["ID"]})
        node.headers = writer
        lends = create(node, "my-lends", more={"Token": reader["SecretID"]})
        (shown,) = node.call("GET", "query").json()
        equal((shown["ID"], shown["Token"]), (lends, "<hidden>"))
        node.call("GET", f"query/{unnamed}")
        for method, path, body in (("POST", "query", {**shown, "ID": "", "Name": "yours"}), ("PUT", f"query/{lends}", {**shown, "Name": "yours"}),
                                   ("PUT", f"query/{other}", shown), ("DELETE", f"query/{other}", None), ("GET", f"query/{other}", None),
                                   ("GET", "query/other/explain", None), ("GET", "coordinate/node/n1", None),
                                   ("PUT", "coordinate/update", {"Node": "n1", "Coord": {"Vec": [0] * 8}})):
            node.call(method, path, body, 403)
        node.call("PUT", f"query/{lends}", shown, 500)
        equal(node.call("GET", "coordinate/nodes").json(), [])
        node.headers = root
        node.call("PUT", f"query/{lends}", shown)
        backup = node.call("GET", "snapshot").body
        node.call("DELETE", f"query/{lends}")
        equal(rig.ask(node.http, "PUT", "/v1/snapshot", backup, root).status, 200)
        equal(len(node.call("GET", "query").json()), 3, "all are back")
        node.headers = {}
        equal([found(node, "my-lends"), found(node, "other")], [["w"], []])
        equal([node.query(f"{name}.query.consul").data for name in ("my-lends", "other")], [["10.0.0.1"], []])
        node.headers = root
        node.call("DELETE", f"acl/token/{reader['AccessorID']}")
        node.call("GET", "query/my-lends/execute", status=403)
        equal(node.query("my-lends.query.consul", size=512).why, "unknown_token")


def members_measure_their_coordinates_and_queries_need_no_leader():
    with Cluster(PROGRAM, 3) as cluster:
        for node in cluster.nodes:
            node.register("web", f"w{node.number}", f"10.0.0.{node.number}")
        create(cluster.nodes[0], "here", Near="_agent")
        leader = cluster.wait_leader()
        last, other = [node for node in cluster.nodes if node is not leader]

        def measured():
            rows = [row["Coord"] for row in last.call("GET", "coordinate/nodes").json()]
            return len(rows) == 3 and all(any(row["Vec"]) for row in rows) and rows

        rows = wait_until("all have moved", measured)
        check(all(math.dist(row["Vec"], rows[0]["Vec"]) < 5 for row in rows), str(rows))
        check(any(last.call("GET", "agent/self").json()["Coord"]["Vec"]), "its own")
        equal([one["Node"] for one in last.call("GET", "coordinate/datacenters").json()[0]["Coordinates"]], ["n1", "n2", "n3"])
        for node in cluster.nodes:
            equal((found(node, "here")[0], node.query("here.query.consul").answers[0].data), (f"w{node.number}", f"10.0.0.{node.number}"))
        leader.kill()
        other.kill()
        wait_until("it has missed the others", lambda: len(last.call("GET", "health/state/critical").json()) == 2)
        equal((found(last, "here")[0], len(found(last, "here"))), (f"w{last.number}", 3))  # their machine lives
        equal(last.query("here.query.consul").answers[0].data, f"10.0.0.{last.number}")


ANYWHERE = [a_query_is_kept_changed_and_deleted, there_is_nowhere_to_fail_over_to,
            a_query_chooses_by_health_tags_and_metadata, the_template_with_the_longest_name_is_filled,
            a_query_goes_with_its_session, errors_have_the_same_text_as_in_consul, a_machine_without_a_node_has_its_metadata_in_dns,
            written_coordinates_order_what_is_near]
CASES = ANYWHERE + ([] if REAL else [tokens_rule_queries_and_a_query_may_lend_its_own, members_measure_their_coordinates_and_queries_need_no_leader])

if __name__ == "__main__":
    with STACK:
        status = rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
    sys.exit(status)
