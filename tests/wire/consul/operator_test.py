#!/usr/bin/env python3
"""Consul's events, and what its operators ask, on three real nodes: operator_test.py PROGRAM. The cases build on each other."""

import base64
import concurrent.futures
import contextlib
import http.client
import json
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from assertions import equal  # noqa: E402
from rig import Cluster, ask, check, check_calm, run_cases, wait_until  # noqa: E402

shared = {"token": None}


def call(node, request, body=None, status=200, part="", token=None):
    method, path = request.split(" ")
    token = token or shared["token"]
    answer = ask(node.http, method, "/v1/" + path, json.dumps(body) if isinstance(body, dict) else body,
                 {"X-Consul-Token": token} if token else {})
    check(status in (None, answer.status) and part in answer.text(), f"{request}: {answer.status} {answer.text()[:500]}")
    return answer


def names(node, **more):
    return [event["Name"] for event in call(node, "GET event/list", **more).json()]


def index_of(event):
    """As Consul's own client has it."""
    digits = event["ID"].replace("-", "")
    return int(digits[:16], 16) ^ int(digits[16:], 16)


def an_event_wakes_who_waits_for_its_name():
    one, two, three = shared["nodes"]
    empty = call(two, "GET event/list?name=deploy")
    equal((empty.json(), empty.headers["X-Consul-Index"]), ([], "1"))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(call, two, "GET event/list?name=deploy&index=1&wait=1m")
        call(one, "POST event/fire/other")
        fired = call(three, "PUT event/fire/deploy", b"\0v2").json()
        woken = waiting.result()
    equal(woken.json(), [fired])
    equal((base64.b64decode(fired["Payload"]), fired["LTime"], index_of(fired)), (b"\0v2", 2, int(woken.headers["X-Consul-Index"])))
    equal([event["Payload"] for event in call(one, "GET events").json()], [None, fired["Payload"]])


def filters_choose_nodes_when_it_is_fired():
    one, two, three = shared["nodes"]
    call(two, "PUT agent/service/register", {"Name": "web", "Tags": ["blue"], "Meta": {"external-source": "test"},
                                             "Check": {"TTL": "1h", "Status": "passing"}})
    call(three, "PUT agent/service/register", {"Name": "web", "Tags": ["green"]})
    for name, query in (("a", "node=n[13]"), ("b", "service=^w.b$"), ("c", "service=web&tag=ue"), ("d", "service=web&node=3"), ("e", "service=db")):
        call(one, f"PUT event/fire/{name}?{query}")
    call(one, "PUT agent/service/register", {"Name": "db"})
    equal([names(node)[2:] for node in (one, two, three)], [["a"], ["b", "c"], ["a", "b", "d"]])
    call(one, "PUT event/fire/x?node=(", None, 500, "Invalid node filter")
    call(one, "PUT event/fire/x?tag=a", None, 500, "Cannot provide tag filter without service filter")
    call(one, "PUT event/fire/", None, 400, "Missing name")
    call(one, "PUT event/fire/x", b"x" * 8193, 413)
    call(one, "PUT event/fire/_rexec", None, 400, "consul exec")


def the_last_256_are_kept_also_by_a_restore():
    one, two, _ = shared["nodes"]
    backup = call(one, "GET snapshot").body
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda _: call(one, "PUT event/fire/many"), range(255)))
    call(one, "PUT event/fire/last")
    call(one, "PUT snapshot", backup)
    call(one, "PUT event/fire/after")
    equal([event["LTime"] for event in call(two, "GET event/list").json()], list(range(9, 265)))


def a_services_health_is_a_status():
    one, two, _ = shared["nodes"]
    for change, status, word in (("check/warn/service:web", 429, "warning"), ("check/fail/service:web", 503, "critical"),
                                 ("check/pass/service:web", 200, "passing"), ("service/maintenance/web?enable=true", 503, "maintenance")):
        call(two, "PUT agent/" + change)
        equal(call(two, "GET agent/health/service/name/web?format=text", None, status).text(), word)
        answer = call(two, "GET agent/health/service/id/web", None, status)
        equal((answer.json()["AggregatedStatus"], answer.headers["X-Consul-Reason"], answer.json()["Service"]["Tags"]), (word, word, ["blue"]))
    for reason in ("first", "second"):
        call(one, f"PUT agent/service/maintenance/db?enable=true&reason={reason}")
    call(one, "GET agent/health/service/id/db", None, 503, '"Notes":"first"')
    call(one, "GET agent/health/service/id/web", None, 404, '"Service":null')
    call(one, "GET agent/health/service/name/web", None, 404, "[]")
    call(one, "GET agent/health/service/name/a%0d%0aX:y", None, 400)


def the_pages_lists_sum_up():
    two = shared["nodes"][1]
    call(two, "PUT catalog/register", {"Node": "far", "Address": "127.0.0.2", "Service": {"Service": "hosted"}})
    rows = {row["Name"]: row for row in call(two, "GET internal/ui/services").json()}
    equal([rows["web"][key] for key in ("Tags", "Nodes", "ExternalSources", "InstanceCount", "ChecksPassing", "ChecksCritical")],
          [["blue", "green"], ["n2", "n3"], ["test"], 2, 3, 1])
    equal(rows["consul"]["Nodes"], ["n1", "n2", "n3"])
    node = call(two, "GET internal/ui/node/n2").json()
    equal(([row["ID"] for row in node["Services"]], len(node["Checks"])), (["consul", "web"], 3))
    nodes = {row["Node"]: row for row in call(two, "GET internal/ui/nodes").json()}
    equal((nodes["n2"], len(nodes["far"]["Services"]), nodes["far"]["Checks"], rows["hosted"]["ChecksPassing"]), (node, 1, [], 0))
    call(two, "GET internal/ui/node/nobody", None, 404)
    usage = call(two, "GET operator/usage", None, 200, '"KnownLeader":true').json()["Usage"]["dc1"]
    for path in ("health/ingress/db", "catalog/gateway-services/db"):
        equal(call(two, f"GET {path}").json(), [])
    equal([usage[key] for key in ("Nodes", "Services", "ServiceInstances", "BillableServiceInstances")], [4, 4, 7, 4])
    call(two, "PUT agent/service/register", {"ID": "namesake", "Name": "consul"})
    equal(call(two, "GET operator/usage").json()["Usage"]["dc1"]["Services"], 4)
    call(two, "PUT agent/service/deregister/namesake")


def an_agent_is_made_to_leave_when_it_has_failed():
    two = shared["nodes"][1]
    call(two, "PUT agent/force-leave/far", None, 500, "No node found")
    for status, left in (("passing", 1), ("critical", 0)):
        call(two, "PUT catalog/register", {"Node": "far", "Address": "127.0.0.2", "Check": {"Name": "serfHealth", "Status": status}})
        call(two, "PUT agent/force-leave/far")
        equal(len(call(two, "GET catalog/service/hosted").json()), left)


def metrics_and_the_machine_are_shown():
    one = shared["nodes"][0]
    call(one, "PUT agent/service/register", {"Name": 'a "b\\ c'})
    call(one, "GET agent/metrics?format=prometheus", None, 200, "consul_autopilot_failure_tolerance ")
    numbers = call(one, "GET agent/metrics").json()
    check({"service": 'a "b\\ c', "status": "passing"} in [row["Labels"] for row in numbers["Gauges"]], numbers["Gauges"])
    check(any(row["Name"] == "consul.runtime.alloc_bytes" and row["Value"] > 0 for row in numbers["Gauges"]), numbers["Gauges"])
    check(any(row["Count"] > 0 for row in numbers["Counters"]) and numbers["Samples"][0]["Name"].endswith("_us"), numbers["Samples"])
    host = call(one, "GET agent/host").json()
    check(0 < host["Memory"]["used"] < host["Memory"]["total"] and host["Disk"]["total"] > 0 and host["CPU"], host)


@contextlib.contextmanager
def monitor(node, query="", token=None):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http, timeout=30)) as connection:
        connection.request("GET", "/v1/agent/monitor" + query, headers={"X-Consul-Token": token} if token else {})
        yield connection.getresponse()


def monitors_get_the_log_and_are_bounded():
    one = shared["nodes"][0]
    call(one, "GET agent/monitor?loglevel=loud", None, 400, "Unknown log level: loud")
    with contextlib.ExitStack() as stack:
        streams = [stack.enter_context(monitor(one, "?loglevel=trace&logjson" if n else "")) for n in range(16)]
        call(one, "GET agent/monitor", None, 429)
        shared["token"] = call(one, "PUT acl/bootstrap").json()["SecretID"]
        for stream in streams:
            stream.read()  # it ends: nobody may read the log without a token now
    with monitor(one, "?logjson", shared["token"]) as as_json, monitor(one, "", shared["token"]) as plain:
        call(one, "PUT acl/policy", {"Name": "some", "Rules": 'event "last" { policy = "read" }'})
        line = next(line for line in map(json.loads, as_json) if line["@message"].startswith("access_changed change=policy"))
        equal(line["@level"], "info")
        check(f"{line['@timestamp']} INFO {line['@message']}\n".encode() in plain, "the same line")


def tokens_are_required():
    one = shared["nodes"][0]
    token = call(one, "PUT acl/token", {"Policies": [{"Name": "some"}]}).json()["SecretID"]
    equal(names(one, token=token), ["last"])
    equal([call(one, f"GET internal/ui/{what}", token=token).json() for what in ("services", "nodes")], [[], []])
    call(one, "GET agent/health/service/id/db", None, 404, token=token)
    for request in ("PUT event/fire/last", "GET operator/raft/configuration", "DELETE operator/raft/peer?id=x", "GET agent/monitor",
                    "POST operator/raft/transfer-leader", "GET operator/autopilot/health", "GET agent/metrics", "GET agent/host",
                    "PUT agent/leave", "PUT agent/reload", "PUT agent/force-leave/n2", "GET agent/health/service/name/db", "GET operator/usage"):
        call(one, request, None, 403, "Permission denied", token)


def tokens_of_older_clients_and_by_templates_work():
    one, two, _ = shared["nodes"]
    rules = 'key "old/" { policy = "write" }\noperator = "read"'
    old = call(one, "PUT acl/create", {"Name": "old", "Rules": rules}).json()["ID"]
    call(two, "PUT kv/old/below", b"1", token=old)
    call(two, "PUT kv/other", b"1", 403, token=old)
    call(two, "PUT acl/create", {"Type": "management"}, 403, token=old)
    twin = call(two, f"PUT acl/clone/{old}").json()["ID"]
    call(one, "PUT acl/update", {"ID": old, "Name": "less"})
    call(one, "PUT kv/old/below", b"1", 403, token=old)
    equal([[row[key] for key in ("ID", "Name", "Type", "Rules")] for row in call(one, f"GET acl/info/{twin}").json()],
          [[twin, "old", "client", rules]])
    call(one, "PUT acl/create", {"ID": "any text", "Type": "management"}, 200, '"any text"')
    equal(sorted(row["ID"] for row in call(one, "GET acl/list", token="any text").json()), ["<hidden>"] * 3 + ["any text"])
    call(one, "PUT acl/create", {"Rules": "key {"}, 400, "compilation failed")
    call(one, "PUT acl/update", {}, 400, "ACL ID must be set")
    for secret in (old, twin, "any%20text", "nobody"):
        call(one, f"PUT acl/destroy/{secret}", None, 200, "true")
    equal((call(two, f"GET acl/info/{old}").json(), "legacy-" in call(two, "GET acl/policies").text()), ([], False))
    template = {"TemplateName": "builtin/service", "TemplateVariables": {"Name": "shop"}}
    equal(call(one, "GET acl/templated-policies").json()["builtin/service"], call(one, "GET acl/templated-policy/name/builtin/service").json())
    shop = call(one, "PUT acl/token", {"TemplatedPolicies": [template]}).json()["SecretID"]
    call(one, "PUT agent/service/register", {"Name": "shop"}, token=shop)
    made = call(one, "PUT acl/token", {"TemplatedPolicies": [{"TemplateName": "builtin/dns"}, template]}).json()
    equal(made["TemplatedPolicies"], [{"TemplateName": "builtin/dns"}, {**template, "TemplateVariables": {"name": "shop"}}])
    nomad = call(one, "PUT acl/token", {"TemplatedPolicies": [{"TemplateName": "builtin/nomad-server"}]}).json()["SecretID"]
    rules = call(one, "POST acl/templated-policy/preview/builtin/node", {"Name": "n7"}, token=nomad).json()["Rules"]
    equal(rules, 'node "n7" { policy = "write" }\nservice_prefix "" { policy = "read" }\n')
    call(one, "POST acl/templated-policy/preview/builtin/dns", None, 403, token=shop)
    call(one, "POST acl/templated-policy/preview/builtin/node", {"Name": 'a" {'}, 400, "validation error")
    call(one, "PUT acl/token", {"TemplatedPolicies": [{"TemplateName": "builtin/api-gateway"}]}, 400, "no such ACL templated policy")


def what_is_for_other_data_centers_is_kept_and_does_not_hold():
    one = shared["nodes"][0]
    for places, status in ((["dc2", "DC1"], 403), (["dc2", "dc1"], 200)):
        policy = call(one, "PUT acl/policy", {"Name": f"in{status}", "Rules": 'key "a" { policy = "write" }', "Datacenters": places}).json()
        equal([row["Datacenters"] for row in call(one, "GET acl/policies").json() if row["ID"] == policy["ID"]], [places])
        grants = {"ServiceIdentities": [{"ServiceName": "limited", "Datacenters": places}, {"ServiceName": "free"}],
                  "NodeIdentities": [{"NodeName": "far", "Datacenter": places[-1]}],
                  "TemplatedPolicies": [{"TemplateName": "builtin/nomad-server", "Datacenters": ["dc2"]}]}
        role = call(one, "PUT acl/role", {"Name": f"in{status}", **grants}).json()
        equal({key: role[key] for key in grants}, grants)
        for how in (grants, {"Roles": [{"ID": role["ID"]}]}):
            token = call(one, "PUT acl/token", {"Policies": [{"ID": policy["ID"]}], **how}).json()["SecretID"]
            call(one, "PUT kv/a", b"1", status, token=token)
            call(one, "PUT agent/service/register", {"Name": "limited"}, status, token=token)
            call(one, "PUT agent/service/register", {"Name": "free"}, token=token)
            call(one, "PUT catalog/register", {"Node": "far", "Address": "192.0.2.1"}, status, token=token)
            call(one, "GET acl/tokens", None, 403, token=token)
    for places in ([""], [7], ["x" * 65], ["x"] * 257):
        call(one, "PUT acl/policy", {"Name": "odd", "Datacenters": places}, 400)
    call(one, "PUT acl/token", {"ServiceIdentities": [{"ServiceName": "a", "Datacenter": "dc2"}]}, 400, "Datacenters for everything else")


def old_rules_are_translated():
    one = shared["nodes"][0]
    old, new = 'agent "" { policy = "write" }\noperator = "read"', 'agent_prefix "" {\n  policy = "write"\n}\n\noperator = "read"'
    equal(call(one, "POST acl/rules/translate", old.encode()).text(), new)
    call(one, "POST acl/rules/translate", b"key {", 400, "Failed to parse rules")
    secret = call(one, "PUT acl/create", {"Rules": old}).json()["ID"]
    equal(call(one, "GET acl/rules/translate/" + call(one, "GET acl/token/self", token=secret).json()["AccessorID"]).text(), new)
    call(one, "GET acl/rules/translate/" + call(one, "GET acl/token/self").json()["AccessorID"], None, 500, "does not have any rules")
    call(one, "GET acl/rules/translate/nobody", None, 403, "ACL not found")


def what_cannot_be_changed_says_so():
    one, two, _ = shared["nodes"]
    call(one, "GET operator/keyring", None, 500, "4 errors occurred:\n\t* dc1 (LAN) error: 3/3 nodes reported failure\n\t* n1: Keyring is empty (enc")
    call(one, "POST operator/keyring", {"Key": ""}, 500, "n3: No keyring to modify (encryption not enabled)")
    call(one, "PUT operator/keyring?local-only=true", {}, 400, "only be set for list requests")
    call(one, "GET operator/keyring?relay-factor=6", None, 400, "[0, 5]")
    call(one, f"PUT agent/join/127.0.0.1:{two.peer}")
    call(one, f"PUT agent/join/127.0.0.1:{two.http}", None, 500, "--join")
    call(one, "PUT agent/token/agent", {"Token": "x"})
    call(one, "PUT agent/token/default", {"Token": "x"}, 404, "anonymous")
    call(one, "PUT agent/reload")


PILOT = "operator/autopilot/configuration"


def autopilot_is_set_by_who_has_read_it_last():
    one, two, _ = shared["nodes"]
    first = call(one, "GET " + PILOT).json()
    wanted = {**first, "MinQuorum": 3, "LastContactThreshold": "200ms", "RedundancyZoneTag": "az"}
    call(one, f"PUT {PILOT}?cas={first['ModifyIndex']}", wanted, 200, "true")
    call(two, f"PUT {PILOT}?cas={first['ModifyIndex']}", first, 200, "false")
    equal({**call(two, "GET " + PILOT).json(), "ModifyIndex": first["ModifyIndex"]}, wanted)
    call(one, f"PUT {PILOT}?cas=x", first, 400, "Error parsing cas value")
    call(one, "PUT " + PILOT, {"RedundancyZoneTag": "x" * 257}, 400, "too long")


def servers(node):
    return {row["Node"]: row for row in call(node, "GET operator/raft/configuration").json()["Servers"]}


def the_lead_is_handed_over_and_a_server_leaves():
    cluster = shared["cluster"]
    leader = cluster.wait_leader()
    heir, other = (node for node in shared["nodes"] if node is not leader)
    wait_until("all are healthy", lambda: call(other, "GET operator/autopilot/health", status=None).json()["FailureTolerance"] == 1)
    target = "operator/raft/transfer-leader?id=" + servers(other)[f"n{heir.number}"]["ID"]
    handed = call(other, "POST " + target, status=None)
    check_calm(handed.status == 200, f"{handed.status} {handed.text()}")
    equal(handed.json(), {"Success": True})
    wait_until("another one leads", lambda: any(row["Leader"] for name, row in servers(other).items() if name != f"n{leader.number}"))
    state = call(other, "GET operator/autopilot/state").json()
    check_calm(servers(other)[f"n{heir.number}"]["Leader"] and state["Servers"].get(state["Leader"], {}).get("Name") == f"n{heir.number}", f"{state}")
    equal(len(state["Voters"]), 3)
    call(other, f"PUT agent/force-leave/n{leader.number}")  # alive: it stays
    call(other, "PUT agent/force-leave/nobody", None, 500, "No node found with name 'nobody'")
    call(other, "DELETE operator/raft/peer?address=127.0.0.1:1", None, 500, "was not found in the Raft configuration")
    call(other, "DELETE operator/raft/peer", None, 400, "Must specify either")
    with monitor(heir, "", shared["token"]):
        call(heir, "PUT agent/leave")
        equal(heir.wait_end(), 0)
    wait_until("it has failed", lambda: '"failed"' in call(other, "GET operator/autopilot/health", status=None).text())
    equal(call(other, "GET operator/autopilot/health", None, 429).json()["FailureTolerance"], 0)
    equal(names(other)[-1], "after")
    call(other, f"PUT agent/force-leave/n{heir.number}")
    wait_until("it is gone", lambda: f"n{heir.number}" not in servers(other))


CASES = [an_event_wakes_who_waits_for_its_name, filters_choose_nodes_when_it_is_fired, the_last_256_are_kept_also_by_a_restore,
         a_services_health_is_a_status, the_pages_lists_sum_up, an_agent_is_made_to_leave_when_it_has_failed,
         metrics_and_the_machine_are_shown, monitors_get_the_log_and_are_bounded,
         tokens_are_required, tokens_of_older_clients_and_by_templates_work,
         what_is_for_other_data_centers_is_kept_and_does_not_hold, old_rules_are_translated,
         what_cannot_be_changed_says_so, autopilot_is_set_by_who_has_read_it_last, the_lead_is_handed_over_and_a_server_leaves]


def main():
    with Cluster(sys.argv[1]) as cluster:
        shared.update(cluster=cluster, nodes=cluster.nodes)
        return run_cases(CASES)


if __name__ == "__main__":
    sys.exit(main())
