#!/usr/bin/env python3
"""Tokens and policies: who may do what, at every door, on every node.

access_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import concurrent.futures
import json
import os
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/lib"))
import jute  # noqa: E402
import limits  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
ANONYMOUS = "00000000-0000-0000-0000-000000000002"


def request(node, method, path, body=None, token=None):
    headers = {"X-Consul-Token": token} if token else {}
    return rig.ask(node.http, method, path, json.dumps(body) if isinstance(body, dict) else body, headers)


def done(node, method, path, body=None, token=None):
    answer = request(node, method, path, body, token)
    check(answer.status == 200, f"{method} {path}: {answer.status} {answer.text()}")
    return answer.json() if answer.body else None


def refused(node, method, path, body=None, token=None, why="Permission denied: token with AccessorID"):
    answer = request(node, method, path, body, token)
    check(answer.status == 403 and why in answer.text(), f"{method} {path}: {answer.status} {answer.text()}")
    return answer.text()


def begin(node):
    """The first token, as soon as the new cluster has its level."""
    def begun():
        answer = request(node, "PUT", "/v1/acl/bootstrap")
        check(answer.status == 200 or "level" in answer.text(), f"bootstrap: {answer.status} {answer.text()}")
        return answer.status == 200 and answer.json()["SecretID"]

    return wait_until("it begins", begun)


def begin_everywhere(cluster):
    """Until the news is there, a node asks nobody, and has no tokens to change."""
    root = begin(cluster.nodes[0])
    for node in cluster.nodes:
        wait_until("it asks", lambda n=node: request(n, "GET", "/v1/acl/tokens").status == 403)
    return root


def make_token(node, root, rules, **more):
    """A token with a policy of its own."""
    policy = done(node, "PUT", "/v1/acl/policy", {"Name": f"p{abs(hash(rules))}", "Rules": rules}, root)
    return done(node, "PUT", "/v1/acl/token", {"Policies": [{"ID": policy["ID"]}], **more}, root)


def no_token_is_required_until_the_single_bootstrap():
    with rig.Cluster(PROGRAM) as cluster:
        one, two, three = cluster.nodes
        check(one.put("a", "1"), "a write without a token")
        answer = request(one, "GET", "/v1/acl/tokens")
        check((answer.status, answer.text()) == (401, "ACL support disabled"), answer.text())
        root = begin(two)
        for node in cluster.nodes:  # also where the news comes a moment later
            wait_until("it asks", lambda n=node: request(n, "GET", "/v1/kv/a").status == 403)
            check(done(node, "GET", "/v1/kv/a", token=root)[0]["Value"] == "MQ==", "with the token")
        text = refused(one, "PUT", "/v1/kv/a", "2")
        check(text == f"Permission denied: token with AccessorID '{ANONYMOUS}' lacks permission 'key:write' on \"a\"", text)
        refused(three, "PUT", "/v1/acl/bootstrap", why="Permission denied: ACL bootstrap no longer allowed")
        refused(one, "GET", "/v1/kv/a", token="11111111-2222-3333-4444-555555555555", why="ACL not found")
        for headers in ({"Authorization": f"Bearer {root}"}, {"x-consul-token": root}):
            check(rig.ask(one.http, "GET", "/v1/kv/a", headers=headers).status == 200, headers)
        check(rig.ask(one.http, "GET", f"/v1/kv/a?token={root}").status == 200, "?token=")
        mine = done(one, "GET", "/v1/acl/token/self", token=root)
        check(mine["SecretID"] == root and mine["Policies"][0]["Name"] == "global-management", mine)
        done(one, "PUT", "/v1/acl/policy", {"Name": "twice"}, root)
        again = rig.ask(one.http, "PUT", "/v1/acl/policy", json.dumps({"Name": "twice"}), {"X-Consul-Token": root})
        check("an object with this name already exists" in again.text(), again.text())
        check(done(one, "GET", f"/v1/acl/token/{mine['AccessorID']}", token=root)["SecretID"] == "<hidden>", "only its holder has it")
        check(root not in json.dumps(done(one, "GET", "/v1/acl/tokens", token=root)), "nor do lists")
        cluster.kill_all()  # no file comes or goes any more
        for node in cluster.nodes:
            for path in node.directory.rglob("*"):
                check(not path.is_file() or root.encode() not in path.read_bytes(), f"the secret is in {path}")
        check(f"access_changed change=begun id={mine['AccessorID']}" in two.log(), "the log tells of it")


def calls_at_once_by_an_id_alone_spare_a_namesake_that_the_token_may_not_write():
    with rig.Cluster(PROGRAM) as cluster, concurrent.futures.ThreadPoolExecutor(8) as pool:
        one, two, three = cluster.nodes
        root = begin_everywhere(cluster)
        token = make_token(one, root, 'service "meant" { policy = "write" }')["SecretID"]
        done(two, "PUT", "/v1/agent/service/register", {"Name": "spared", "ID": "twice", "Check": {"TTL": "1h"}}, root)
        for path, body in (("service/deregister/twice", None), ("service/maintenance/twice?enable=true", None),
                           ("check/deregister/service:twice", None), ("check/register", {"Name": "more", "ServiceID": "twice", "TTL": "1h"})):
            done(one, "PUT", "/v1/agent/service/register", {"Name": "meant", "ID": "twice", "Check": {"TTL": "1h"}}, token)
            calls = [("service/deregister/twice", None), (path, body)] * 4
            list(pool.map(lambda call: request(one, "PUT", f"/v1/agent/{call[0]}", call[1], token), calls))
            left = [row["CheckID"] for row in done(one, "GET", "/v1/health/checks/spared?consistent", token=root)]
            check(left == ["service:twice"], f"{path}: {left}")
        done(one, "PUT", "/v1/agent/service/register", {"Name": "meant", "ID": "once"}, token)
        done(three, "PUT", "/v1/agent/service/deregister/once", token=token)  # the only one, though the news may not be there yet
        check(request(three, "PUT", "/v1/agent/service/deregister/once", token=token).status == 404, "it is still there")


def a_token_may_what_its_policy_says_and_lists_leave_out_the_rest():
    with rig.Cluster(PROGRAM) as cluster:
        one, two, _ = cluster.nodes
        root = begin_everywhere(cluster)
        for key in ("shop/a", "shop/secret", "other"):
            done(one, "PUT", f"/v1/kv/{key}", "x", root)
        for name in ("web", "db"):
            done(one, "PUT", "/v1/agent/service/register", {"Name": name, "ID": f"{name}-1", "Port": 80, "Check": {"TTL": "1h"}}, root)
        rules = 'key_prefix "shop/" { policy = "write" } key "shop/secret" { policy = "deny" } service "web" { policy = "write" } ' \
                'node_prefix "" { policy = "read" }'
        token = make_token(one, root, rules)["SecretID"]
        # At once on another node, though nobody has told it of the token yet.
        check(done(two, "GET", "/v1/kv/?keys", token=token) == ["shop/a"], "keys")
        check([row["Key"] for row in done(two, "GET", "/v1/kv/shop/?recurse", token=token)] == ["shop/a"], "rows")
        done(two, "PUT", "/v1/kv/shop/b", "x", token)
        done(two, "DELETE", "/v1/kv/shop/b?recurse", token=token)
        refused(two, "DELETE", "/v1/kv/shop/?recurse", token=token)  # there is one that it may not delete
        refused(two, "GET", "/v1/kv/shop/secret", token=token)
        refused(two, "PUT", "/v1/kv/other", "x", token)
        check(list(done(one, "GET", "/v1/catalog/services", token=token)) == ["web"], "services")
        check(len(done(one, "GET", "/v1/health/service/web", token=token)) == 1, "the health of its own service")
        check(done(one, "GET", "/v1/health/service/db", token=token) == [], "and of another's")
        check(list(done(one, "GET", "/v1/agent/services", token=token)) == ["web-1"], "those of the agent")
        check(list(done(one, "GET", "/v1/agent/checks", token=token)) == ["service:web-1"], "their checks")
        check([s["name"] for s in done(one, "GET", "/v1/flotilla/services", token=token)["services"]] == ["web"], "our own list")
        check(done(one, "GET", "/v1/flotilla/services/web", token=token)["name"] == "web", "one of them")
        for method, end in (("GET", ""), ("GET", "/history"), ("DELETE", "/mode")):
            refused(one, method, f"/v1/flotilla/services/db{end}", None, token)
        for node in (one, two):
            done(node, "PUT", "/v1/agent/check/pass/service:web-1", token=token)
            refused(node, "PUT", "/v1/agent/check/pass/service:db-1", token=token)
            refused(node, "PUT", "/v1/agent/service/deregister/db-1", token=token)
        refused(one, "PUT", "/v1/agent/service/register", {"Name": "db", "Port": 1}, token)
        refused(one, "PUT", "/v1/agent/service/register", {"Name": "web", "ID": "db-1", "Port": 1}, token)  # it would take its place
        refused(one, "PUT", "/v1/agent/check/register", {"Name": "c", "TTL": "1h"}, token)
        others = {"CheckID": "service:db-1", "Name": "c", "TTL": "1h"}  # likewise
        refused(one, "PUT", "/v1/agent/check/register", {**others, "ServiceID": "web-1"}, token)
        refused(one, "PUT", "/v1/agent/service/register", {"Name": "web", "ID": "web-1", "Port": 80, "Check": others}, token)
        here = done(one, "GET", "/v1/agent/self", token=root)["Config"]["NodeName"]
        refused(one, "PUT", "/v1/catalog/register", {"Node": here, "Check": {**others, "ServiceID": "web-1"}}, token)
        done(one, "PUT", "/v1/agent/service/deregister/web-1", token=token)
        refused(one, "GET", "/v1/acl/tokens", token=token)
        refused(one, "PUT", "/v1/flotilla/settings/groups.count", {"value": 1}, token)


def what_is_taken_away_ends_at_once():
    with rig.Cluster(PROGRAM) as cluster:
        one, two, three = cluster.nodes
        root = begin_everywhere(cluster)
        token = make_token(one, root, 'key_prefix "" { policy = "read" }')
        check(request(two, "GET", "/v1/kv/x", token=token["SecretID"]).status == 404, "it may look")
        policy = token["Policies"][0]
        done(three, "PUT", f"/v1/acl/policy/{policy['ID']}", {"Name": policy["Name"], "Rules": 'key_prefix "a" { policy = "read" }'}, root)
        refused(three, "GET", "/v1/kv/x", token=token["SecretID"])
        for node in (one, two):
            wait_until("the policy is another", lambda n=node: request(n, "GET", "/v1/kv/x", token=token["SecretID"]).status == 403)
        done(two, "DELETE", f"/v1/acl/token/{token['AccessorID']}", token=root)
        for node in cluster.nodes:
            wait_until("it is nobody's", lambda n=node: "not found" in request(n, "GET", "/v1/kv/a", token=token["SecretID"]).text())


def who_waits_at_a_node_that_has_started_alone_sees_all_when_the_others_come():
    with rig.Cluster(PROGRAM) as cluster, concurrent.futures.ThreadPoolExecutor(1) as pool:
        alone, *others = cluster.nodes
        done(alone, "PUT", "/v1/agent/service/register", {"Name": "web"})
        for node in cluster.nodes:
            node.stop()
        alone.start()
        first = wait_until("it serves what it has", lambda: (answer := request(alone, "GET", "/v1/catalog/service/web?stale")).status == 200 and answer)
        waiting = pool.submit(rig.ask, alone.http, "GET", f"/v1/catalog/service/web?stale&index={first.headers['X-Consul-Index']}", timeout_s=90)
        wait_until("it waits", lambda: waiting.done() or re.search(r"^flotilla_http_waiting\S* 1$", request(alone, "GET", "/metrics").text(), re.M))
        for node in others:
            node.start()
        wait_until("another one is taken", lambda: request(others[0], "PUT", "/v1/agent/service/register", {"Name": "web", "ID": "new"}).status == 200)
        listed = [row["ServiceID"] for row in waiting.result().json()]
        check("web" in listed, f"it lists {listed}")


def who_waits_is_judged_again_before_the_answer():
    with rig.Cluster(PROGRAM, size=1) as cluster, concurrent.futures.ThreadPoolExecutor(8) as pool:
        node = cluster.nodes[0]
        root = begin(node)
        keys, operators = ["/v1/kv/a", "/v1/flotilla/groups/2/kv/a"], ["/v1/flotilla/groups"]

        def change():
            for path in keys:
                wait_until("it is written", lambda p=path: request(node, "PUT", p, "1", root).status == 200)
            done(node, "PUT", operators[0], {"add": 1}, root)

        def wait_on(paths, token):
            return [pool.submit(request, node, "GET", f"{path}&index={index}&wait=10s", token=token["SecretID"])
                    for path in paths for notified in [request(node, "GET", path, token=root).headers]
                    for index in [notified.get("X-Consul-Index") or notified["X-Flotilla-Index"]]]

        change()
        wait_until("the groups are at rest", lambda: node.wait_status()["groups"]["settled"] == 9)
        gone = make_token(node, root, 'key_prefix "" { policy = "read" }')
        less = make_token(node, root, 'key_prefix "" { policy = "read" } operator = "read"')
        of_gone = wait_on([f"{keys[0]}?raw", f"{keys[0]}?recurse"], gone)
        of_less = wait_on([f"{path}?" for path in keys + operators], less)
        wait_until("all wait", lambda: 5 == sum(map(int, re.findall(r"^flotilla_http_waiting\S* (\d+)$",
                                                                    request(node, "GET", "/metrics", token=root).text(), re.M))))
        done(node, "DELETE", f"/v1/acl/token/{gone['AccessorID']}", token=root)
        done(node, "DELETE", f"/v1/acl/policy/{less['Policies'][0]['ID']}", token=root)
        change()
        for answers, why in ((of_gone, "ACL not found"), (of_less, "lacks permission")):
            for answer in (future.result() for future in answers):
                check(answer.status == 403 and why in answer.text(), f"{why}: {answer.status} {answer.text()[:100]}")


def a_shared_answer_is_of_one_token_and_of_its_rules_of_today():
    with rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node = cluster.nodes[0]
        node.start(edges=1)
        cluster.wait_settled()
        for name in ("web", "db"):
            done(node, "PUT", "/v1/agent/service/register", {"Name": name})
        everything = done(node, "GET", "/v1/catalog/services")
        root = begin(node)
        token = make_token(node, root, 'service "web" { policy = "read" }')

        def seen(secret):
            answer = request(node, "GET", "/v1/catalog/services", token=secret)
            return answer.json(), answer.headers["X-Consul-Default-ACL-Policy"], answer.headers.get("X-Consul-Results-Filtered-By-ACLs")

        for _ in range(2):
            check(seen(root) == (everything, "deny", None) and seen(None) == ({}, "deny", None), "all, and nothing")
            check(seen(token["SecretID"]) == ({"web": []}, "deny", "true"), "its own")
        done(node, "PUT", f"/v1/acl/policy/{token['Policies'][0]['ID']}", {"Name": "other", "Rules": 'service "db" { policy = "read" }'}, root)
        check(seen(token["SecretID"])[0] == {"db": []}, "the new rules")


def a_token_has_the_properties_that_its_creator_set():
    with rig.Cluster(PROGRAM, size=1) as cluster:
        node, secret = cluster.nodes[0], "DEADBEEF-0000-4000-8000-00000000000A"
        root = begin(node)
        token = done(node, "PUT", "/v1/acl/token", {"SecretID": secret, "Description": "first"}, root)
        check(done(node, "GET", "/v1/acl/token/self", token=secret)["AccessorID"] == token["AccessorID"], "its secret has capitals")
        path = f"/v1/acl/token/{token['AccessorID']}"
        named = [done(node, "PUT", f"{path}/clone", body, root)["Description"] for body in (None, {"Description": "second"})]
        check(named == ["first", "second"], named)
        check(done(node, "PUT", path, {"Description": "other"}, root)["Hash"] != token["Hash"], "its hash is that of what it says")
        index = done(node, "GET", path, token=root)["ModifyIndex"]
        statuses = [request(node, "PUT", f"{path}?cas={cas}", {"Description": "edited"}, root).status for cas in ("x", index, index)]
        check(statuses == [400, 200, 409], statuses)
        done(node, "DELETE", path, token=root)
        refused(node, "GET", path, token=root, why="ACL not found")
        check(request(node, "GET", "/v1/acl/policy/x", token=root).status == 400, "that is no ID")
        check(done(node, "GET", "/v1/acl/token/00000000-0000-0000-0000-000000000002", token=root)["SecretID"] == "anonymous", "no secret")


def a_token_and_its_clone_expire_at_the_configured_time():
    with rig.Cluster(PROGRAM, size=1) as cluster:
        node = cluster.nodes[0]
        root = begin(node)
        token = done(node, "PUT", "/v1/acl/token", {"ExpirationTime": "2999-01-01T01:00:00+01:00"}, root)
        clone = done(node, "PUT", f"/v1/acl/token/{token['AccessorID']}/clone", {}, root)
        check(token.get("ExpirationTime") == "2999-01-01T00:00:00.000Z", token)
        check(clone.get("ExpirationTime") == token["ExpirationTime"], clone)
        for body, why in (({"ExpirationTime": "soon"}, "must be a timestamp"), ({"ExpirationTime": "2001-01-01T00:00:00Z"}, "is in the past"),
                          ({"ExpirationTime": "2999-01-01T00:00:00Z", "ExpirationTTL": "1h"}, "both")):
            answer = request(node, "PUT", "/v1/acl/token", body, root)
            check(answer.status == 400 and why in answer.text(), f"{body}: {answer.status} {answer.text()}")


def tokens_that_have_ended_are_removed_by_whoever_leads():
    with rig.Cluster(PROGRAM) as cluster:
        root = begin_everywhere(cluster)
        first = cluster.wait_leader()
        other = next(node for node in cluster.nodes if node is not first)
        done(first, "PUT", "/v1/acl/token", {"ExpirationTTL": "1h"}, root)
        done(first, "PUT", "/v1/acl/token", {"CertificateName": "ann", "ExpirationTTL": "1s"}, root)
        first.kill()
        wait_until("a certificate whose token has ended can have another",
                   lambda: request(other, "PUT", "/v1/acl/token", {"CertificateName": "ann"}, root).status == 200)
        count = done(other, "GET", "/v1/flotilla/access", token=root)["tokens"]
        check(count == 4, f"the first, anonymous, that of an hour and the new one stay: {count}")


def routes():
    """{path, methods, verb} of every door's table on the API's port."""
    row = re.compile(r'\{"(/[^"]*)",\s*((?:WEB_[A-Z]+[\s|]*)+),\s*ACCESS_\w+,\s*(WEB_\w+),')
    of_other_ports = ("eureka_routes.c", "nats_monitor.c", "js_monitor.c")  # eureka_test.py, nats_frontend_test.py
    for path in sorted((ROOT / "src").glob("**/serve/*/*.c")):
        for found in row.finditer(path.read_text() if path.name not in of_other_ports else ""):
            yield found[1], re.findall(r"WEB_(GET|PUT|POST|DELETE)", found[2]), found[3]


def no_route_lets_anybody_in():
    with rig.Cluster(PROGRAM, size=1) as cluster:
        node = cluster.wait_leader()
        root = begin(node)
        done(node, "PUT", "/v1/agent/service/register", {"Name": "web", "ID": "x", "Port": 80, "Check": {"CheckID": "x", "TTL": "1h"}}, root)
        done(node, "PUT", "/v1/kv/x", "secret-value", root)
        known = [route for route in routes() if route[0] not in ("/v1/logs", "/api/v1/rules", "/api/v1/alerts")]  # those are on Loki's port alone
        check(len(known) > 60, f"the tables are read: {len(known)}")
        bodies = {"/v1/agent/service/register": '{"Name":"x"}', "/v1/agent/check/register": '{"Name":"x","TTL":"1h"}',
                  "/v1/catalog/register": '{"Node":"NODE","Service":{"Service":"web"}}', "/v1/agent/check/update/*": '{"Status":"passing"}',
                  "/v1/catalog/deregister": '{"Node":"NODE","ServiceID":"x"}', "/v1/txn": '[{"KV":{"Verb":"delete","Key":"x"}}]'}
        bodies["/v1/flotilla/access/check"] = "{}"
        bodies.update({"/v1/query": '{"Name":"x"}', "/v1/coordinate/update": '{"Node":"NODE","Coord":{"Vec":[0,0,0,0,0,0,0,0]}}'})
        session = done(node, "PUT", "/v1/session/create", {"Name": "secret"}, root)["ID"]
        query = done(node, "POST", "/v1/query", {"Name": "secret", "Service": {"Service": "web"}}, root)["ID"]
        name = done(node, "GET", "/v1/flotilla/members", token=root)["members"][0]["name"]
        for path, methods, verb in known:
            for method in methods:
                target = path.replace("*", {"/v1/flotilla/groups/*": "2/kv/x", "/v1/flotilla/nodes/*": "1/v1/flotilla/members", "/v1/health/state/*": "any",
                                            "/v1/query/*": query, "/v1/flotilla/queues/*": "x/purge" if method == "POST" else "x",
                                            "/v1/flotilla/services/*": "x/mode" if method != "GET" else "x"}.get(path, session if "/session/" in path else "x"))
                target += "?enable=true" if "maintenance" in path else "?recurse" if path == "/v1/kv" else ""
                target += "?path=/x" if path == "/v1/flotilla/tree" else ""
                answer = request(node, method, target, bodies.get(path, "").replace("NODE", name))
                if verb == "WEB_LISTS" or (method, path) == ("GET", "/v1/query"):
                    fine = answer.status == 403 or (answer.status == 200 and "web" not in answer.text() and "secret" not in answer.text())
                else:
                    fine = answer.status == 403 or verb == "WEB_OPEN" or (answer.status == 404 and path.startswith("/commands"))
                fine = fine or (path == "/v1/txn" and answer.status == 409 and "Permission denied" in answer.text())
                fine = fine or (path.startswith(("/v1/agent/health/", "/v1/internal/ui/node/")) and answer.status == 404 and "web" not in answer.text())
                fine = fine or (path == "/v1/kv" and (answer.status, answer.text()) == (404, ""))
                check(fine, f"{method} {target} ({verb}): {answer.status} {answer.text()[:300]}")


def a_caller_checks_its_own_permissions() -> None:
    path = "/v1/flotilla/access/check"

    def allowed(token: str | None, *checks: tuple[str, ...]) -> list[bool]:
        return done(node, "POST", path, {"checks": [dict(zip(("resource", "access", "name", "match"), one)) for one in checks]}, token)["allowed"]

    with rig.Cluster(PROGRAM, size=1) as cluster:
        node = cluster.wait_leader()
        check(allowed(None, ("fleet", "write"), ("fleet", "read"), ("key", "write", "", "all")) == [False, True, True], "without ACLs")
        root = begin(node)
        token = make_token(node, root, 'key_prefix "a/b/" { policy = "write" } key "a/b/c" { policy = "deny" } gateway = "read"')["SecretID"]
        wanted = {("gateway", "read"): True, ("gateway", "write"): False, ("key", "write", "a/b/x"): True, ("key", "read", "a/b/c"): False,
                  ("key", "write", "a/b/", "all"): False, ("key", "write", "a/b/d/", "all"): True, ("key", "write", "a/", "any"): True,
                  ("key", "write", "a/b/c", "any"): True, ("key", "write", "b/", "any"): False, ("service", "read", "", "any"): False}
        check((got := allowed(token, *wanted)) == list(wanted.values()), got)
        check(not any(allowed(None, *wanted)) and all(allowed(root, *wanted)), "the anonymous token and the management token")
        refused(node, "POST", path, {}, "unknown", "ACL not found")
        check("gateway" not in (denials := request(node, "GET", "/v1/flotilla/access/denials", token=root).text()), denials)
        good, most = {"resource": "key", "access": "read"}, limits.value("ACCESS_CHECKS_MAX")
        for wrong in (1, {}, {**good, "resource": "keys"}, {**good, "access": "deny"}, {**good, "match": "some"}, {**good, "prefix": "a"},
                      {**good, "resource": "fleet", "name": "a"}):
            answer = request(node, "POST", path, {"checks": [good, wrong]})
            check(answer.status == 400 and "allowed" not in answer.text(), f"{wrong}: {answer.status} {answer.text()}")
        check([request(node, "POST", path, {"checks": [good] * count}, token).status for count in (most, most + 1)] == [200, 413], "the limit")


def a_node_that_comes_does_not_let_in_before_it_knows():
    with rig.Growing(PROGRAM, size=2) as cluster:
        one, two = cluster.nodes
        root = begin(one)
        done(one, "PUT", "/v1/kv/a", "1", root)
        # A new leader takes nobody in for 2 s, and who hears of none for so long goes by its own state, which is empty.
        wait_until("it looks after its members", lambda: any(row.get("command") == "member_observed" for row in rig.wal_rows(PROGRAM, one.directory)))
        cluster.join(two)
        seen = set()

        def closed():
            status = request(two, "GET", "/v1/kv/a?stale").status
            seen.add(status)
            return status == 403

        wait_until("it asks", closed)
        check(seen == {403}, f"it answered {seen}")
        check(done(two, "GET", "/v1/kv/a", token=root)[0]["Key"] == "a", "with the token")


def flotilla(*args, token="", at=None):
    """(exit code, output) of a command."""
    address = ["--addr", f"127.0.0.1:{at.http}"] if at else []
    done = subprocess.run([PROGRAM, *map(str, args), *address], capture_output=True, text=True, timeout=60,
                          env={**os.environ, "FLOTILLA_TOKEN": token})
    return done.returncode, done.stdout + done.stderr


def one_node_queries_another_on_behalf_of_its_caller():
    with rig.Cluster(PROGRAM) as cluster:
        one, two, _ = cluster.nodes
        root = begin_everywhere(cluster)
        token = make_token(one, root, 'operator = "read" service_prefix "" { policy = "read" }')["SecretID"]
        done(one, "PUT", "/v1/agent/service/register", {"Name": "web", "Port": 80}, root)
        through = f"/v1/flotilla/nodes/{two.number}/v1/flotilla"
        refused(one, "GET", f"{through}/members")
        check(len(done(one, "GET", f"{through}/members", token=token)["members"]) == 3, "members")
        refused(one, "GET", f"{through}/gateway", token=token)
        check(done(one, "GET", f"{through}/services")["services"] == [], "who shows no token sees no services")
        check(done(one, "GET", f"{through}/services", token=token)["services"][0]["name"] == "web", "with one they are there")
        header = {"X-Flotilla-Vouched": f"{'0' * 64}-{done(one, 'GET', '/v1/acl/token/self', token=root)['AccessorID']}"}
        check(rig.ask(one.http, "GET", "/v1/flotilla/members", headers=header).status == 403, "nobody else can vouch")


def zookeepers_clients_show_a_token_as_their_password():
    with rig.Cluster(PROGRAM, size=1, start=False) as cluster:
        node, port = cluster.nodes[0], rig.free_ports(1)[0]
        node.start(zookeeper=f"127.0.0.1:{port}")
        cluster.wait_settled()

        def zk(*args, secret=None):
            path = cluster.root / "auth"
            path.write_text(f"any:{secret}\n")
            return flotilla("zk", *args, "--zookeeper", f"127.0.0.1:{port}", *(["--auth-file", path] if secret else []))

        check(zk("create", "/app", "1")[0] == 0, "without tokens")
        root = begin(node)
        token = make_token(node, root, 'znode_prefix "/app" { policy = "write" } znode "/app/fixed" { policy = "read" }')["SecretID"]
        code, text = zk("get", "/app")
        check(code == 1 and "any:TOKEN" in text, f"nobody reads: {text}")
        check(zk("get", "/app", secret=token) == (0, "1"), zk("get", "/app", secret=token))
        check(zk("create", "/app/a", "2", secret=token)[0] == 0, "it may write there")
        for arguments in (("create", "/other", "x"), ("set", "/app/fixed", "x"), ("ls", "/")):
            check(zk(*arguments, secret=token)[0] == 1, f"{arguments} is refused")
        check(zk("create", "/app/fixed", "x", secret=root)[0] == 0, "who may everything may that")


def a_watch_reports_nothing_that_its_token_may_not_read():
    with rig.Cluster(PROGRAM, size=1, start=False) as cluster:
        node, port = cluster.nodes[0], rig.free_ports(1)[0]
        node.start(zookeeper=f"127.0.0.1:{port}")
        cluster.wait_leader()
        root = begin(node)
        token = make_token(node, root, 'znode_prefix "" { policy = "read" } znode_prefix "/hidden" { policy = "deny" }')
        writer, watcher = jute.Link(port), jute.Link(port)
        for link, secret in ((writer, root), (watcher, token["SecretID"])):
            link.connect()
            check(link.call("auth", 0, "digest", f"any:{secret}".encode()).error == 0, "it shows its token")

        def events_after(*paths):
            """Events come before an answer that shows their change."""
            for path in paths:
                check(writer.call("create", path, b"", jute.OPEN, 0).error == 0, f"{path} is made")
            watcher.ask([("sync", "/")])
            notified = []
            while isinstance(event := watcher.hear(), jute.Event):
                notified.append(event.path)
            return notified

        watcher.call("set_watches2", 0, [], [], [], [], ["/"])  # as a client does that comes again
        check((paths_seen := events_after("/hidden", "/open")) == ["/open"], f"what its rules deny is left out: {paths_seen}")
        done(node, "DELETE", f"/v1/acl/token/{token['AccessorID']}", token=root)
        wait_until("the token is gone", lambda: watcher.call("exists", "/open", False).error != 0)
        check((paths_seen := events_after("/later")) == [], f"nothing is told when the token is gone: {paths_seen}")


def the_command_line_has_tokens_policies_and_roles():
    with rig.Cluster(PROGRAM, size=1) as cluster:
        node = cluster.wait_leader()
        saved, key = cluster.root / "root.token", cluster.root / "secret"
        wait_until("it begins", lambda: flotilla("access", "init", "--save", saved, at=node)[0] == 0)
        check(saved.stat().st_mode & 0o777 == 0o600, "for its owner alone")
        root = saved.read_text().strip()
        check(flotilla("access", "init", at=node)[0] == 1, "once")
        code, text = flotilla("top", "--once", at=node)
        check(code == 1 and "lacks permission" in text, f"top says why it has nothing to show: {text}")
        check(flotilla("access", "init", "--save", saved, at=node)[0] == 2, "no file is overwritten")
        check(flotilla("kv", "put", "a", "1", at=node)[0] == 1 and flotilla("kv", "put", "a", "1", "--token-file", saved, at=node)[0] == 0, "--token-file")
        check(flotilla("access", "policy", "put", "shop", 'key_prefix "shop/" { policy = "write" }', token=root, at=node)[0] == 0, "a policy")
        code, text = flotilla("access", "policy", "put", "bad", 'keys "shop/" { }', token=root, at=node)
        check(code == 1 and 'line 1: unknown resource "keys"' in text, text)
        check(flotilla("access", "role", "put", "ops", "--policy", "shop", token=root, at=node)[0] == 0, "a role")
        code, text = flotilla("access", "token", "add", "--role", "ops", "--json", token=root, at=node)
        made = json.loads(text)
        check(flotilla("kv", "put", "shop/a", "1", token=made["SecretID"], at=node)[0] == 0, "the role's policy holds")
        check(flotilla("access", "policy", "rm", "shop", token=root, at=node)[0] == 0, "without the policy")
        check(flotilla("kv", "put", "shop/a", "1", token=made["SecretID"], at=node)[0] == 1, "it may nothing")
        named = ("access", "token", "add", "--role", "ops", "--certificate", "ann")
        code, text = flotilla(*named, token=root, at=node)
        check(code == 0 and "Secret" not in text, f"a certificate's token has no secret to show: {text}")
        check(flotilla(*named, "--save", key, token=root, at=node)[0] == 2 and not key.exists(), "nor to save")
        check(flotilla("access", "default", "allow", token=root, at=node)[0] == 0 and flotilla("kv", "put", "b", "1", at=node)[0] == 0, "all but what is denied")
        check(flotilla("access", "token", "rm", made["AccessorID"], token=root, at=node)[0] == 0, "a token goes")
        check("ACL not found" in flotilla("kv", "get", "b", token=made["SecretID"], at=node)[1], "it is nobody's")
        check(flotilla("secret", "new", key)[0] == 0 and flotilla("access", "init", "--secret-file", key, at=node)[0] == 1, "another cluster's secret")


def an_operator_sees_what_is_missing_what_ends_and_who_has_opened():
    with rig.Cluster(PROGRAM, size=1) as cluster:
        node = cluster.nodes[0]
        root = begin(node)
        code, text = flotilla("members", "ls", at=node)
        check(code == 1 and "FLOTILLA_TOKEN" in text, f"who shows no token is told how to: {text}")
        token = done(node, "PUT", "/v1/acl/token", {"ExpirationTTL": "1h"}, root)
        text = flotilla("access", "token", "ls", token=root, at=node)[1]
        check(token["ExpirationTime"] in text, f"the list says when a token ends: {text}")
        check(flotilla("access", "default", "allow", token=root, at=node)[0] == 0, "the default is changed")
        wait_until("the log says by whom and from where", lambda: re.search(r"change=default_allow who=\S+ from=127.0.0.1", node.log()))


def who_has_the_clusters_secret_can_begin_again():
    with rig.Cluster(PROGRAM, size=1, start=False) as cluster:
        node, key = cluster.nodes[0], cluster.root / "secret"
        check(flotilla("secret", "new", key)[0] == 0, "a secret")
        node.start(secret_file=key)
        cluster.wait_leader()
        wait_until("it begins", lambda: flotilla("access", "init", at=node)[0] == 0)
        code, text = flotilla("access", "init", "--secret-file", key, "--json", at=node)
        check(code == 0, text)
        check(flotilla("kv", "put", "a", "1", token=json.loads(text)["SecretID"], at=node)[0] == 0, "the new token may everything")


def sessions_outside_nodes_and_transactions_need_what_they_touch():
    with rig.Cluster(PROGRAM, size=1) as cluster:
        node = cluster.wait_leader()
        root = begin(node)
        far = {"Node": "far", "Address": "10.0.0.1", "ID": "00000000-0000-0000-0000-00000000000f"}
        done(node, "PUT", "/v1/catalog/register", {**far, "Service": {"Service": "db"}, "Check": {"Name": "up", "Status": "passing"}}, root)
        done(node, "PUT", "/v1/kv/theirs", "1", root)
        theirs = done(node, "PUT", "/v1/session/create", None, root)["ID"]
        token = make_token(node, root, 'service "web" { policy = "write" } node "mine" { policy = "write" } '
                                       'key "mine" { policy = "write" } session "far" { policy = "write" }')["SecretID"]

        def txn(what, **op):
            return request(node, "PUT", "/v1/txn", json.dumps([{what: op}]), token)

        mine = done(node, "PUT", "/v1/session/create", {"Node": "far", "Checks": []}, token)["ID"]
        check([row["ID"] for row in done(node, "GET", "/v1/session/list", token=token)] == [mine], "it lists its own")
        refused(node, "PUT", f"/v1/session/destroy/{theirs}", token=token)
        refused(node, "PUT", f"/v1/kv/theirs?acquire={mine}", token=token)
        done(node, "PUT", "/v1/catalog/register", {**far, "Service": {"Service": "web"}, "Check": {"Name": "w", "ServiceID": "web"}}, token)
        for change in ({"Address": "10.0.0.2"}, {"Node": "mine"}, {"Service": {"Service": "web", "ID": "db"}}, {"Check": {"Name": "up"}},
                       {"Check": {"Name": "up", "ServiceID": "web"}}):
            refused(node, "PUT", "/v1/catalog/register", {**far, **change}, token)
        for change in ({}, {"ServiceID": "db"}, {"CheckID": "up"}):
            refused(node, "PUT", "/v1/catalog/deregister", {"Node": "far", **change}, token)
        check(request(node, "PUT", "/v1/agent/check/deregister/up", token=token).status == 404, "an ID alone means nothing of an outside node")
        for answer in (txn("KV", Verb="delete-tree", Key="mine"), txn("Node", Verb="delete", Node={**far, "Node": "mine"}),
                       txn("Service", Verb="delete", Node="far", Service={"ID": "db"}), txn("Check", Verb="set", Check={"Node": "far", "Name": "x"})):
            check(answer.status == 409 and "Permission denied" in answer.text(), f"{answer.status} {answer.text()}")
        for answer in (txn("KV", Verb="get-tree", Key=""), txn("Node", Verb="get", Node=far), txn("Service", Verb="get", Node="far", Service={"ID": "db"}),
                       txn("Check", Verb="get", Check={"Node": "far", "CheckID": "up"})):
            check(answer.json()["Results"] == [], f"what it may not read is left out: {answer.text()}")
        check(txn("KV", Verb="lock", Key="mine", Session=mine).status == 200, "its own key")


def an_alias_sees_what_its_token_may_read_today():
    with rig.Cluster(PROGRAM, size=1) as cluster:
        node = cluster.wait_leader()
        root = begin(node)
        done(node, "PUT", "/v1/agent/service/register", {"Name": "db", "Check": {"TTL": "1h"}}, root)
        done(node, "PUT", "/v1/agent/check/warn/service:db?note=secret", token=root)
        own = 'service "mine" { policy = "write" } '
        token = make_token(node, root, own)
        policy = done(node, "GET", f"/v1/acl/policy/{token['Policies'][0]['ID']}", token=root)
        aliases = [{"AliasService": "db"}, {"AliasService": "db", "AliasNode": "n1"}, {"AliasNode": "n1"}]
        done(node, "PUT", "/v1/agent/service/register", {"Name": "mine", "Checks": aliases}, token["SecretID"])

        def until_shown(*parts):
            wait_until(f"they say {parts}", lambda: all(part in one["Output"] for part, one in zip(parts, done(node, "GET", "/v1/health/checks/mine", token=root))))

        hidden = "could not be found on node n1 with the token"
        status_only = "the token of the alias may not read the service"
        until_shown(status_only, hidden, "No checks found")
        rows = done(node, "GET", "/v1/health/checks/mine", token=root)
        check([row["Status"] for row in rows] == ["warning", "critical", "passing"], rows)
        for rules, parts in (('service "db" { policy = "read" }', ("secret", hidden)),
                             ('service "db" { policy = "read" } node "n1" { policy = "read" }', ("secret", "secret"))):
            done(node, "PUT", f"/v1/acl/policy/{policy['ID']}", {**policy, "Rules": own + rules}, root)
            until_shown(*parts)
        done(node, "DELETE", f"/v1/acl/token/{token['AccessorID']}", token=root)
        until_shown(status_only, hidden, "Node n1 could not be found")


CASES = [no_token_is_required_until_the_single_bootstrap, a_token_may_what_its_policy_says_and_lists_leave_out_the_rest, what_is_taken_away_ends_at_once,
         a_caller_checks_its_own_permissions,
         no_route_lets_anybody_in, a_node_that_comes_does_not_let_in_before_it_knows, one_node_queries_another_on_behalf_of_its_caller,
         zookeepers_clients_show_a_token_as_their_password, the_command_line_has_tokens_policies_and_roles,
         who_has_the_clusters_secret_can_begin_again, a_token_has_the_properties_that_its_creator_set, a_token_and_its_clone_expire_at_the_configured_time,
         tokens_that_have_ended_are_removed_by_whoever_leads, a_watch_reports_nothing_that_its_token_may_not_read,
         an_operator_sees_what_is_missing_what_ends_and_who_has_opened, who_waits_is_judged_again_before_the_answer,
         a_shared_answer_is_of_one_token_and_of_its_rules_of_today, sessions_outside_nodes_and_transactions_need_what_they_touch,
         an_alias_sees_what_its_token_may_read_today, who_waits_at_a_node_that_has_started_alone_sees_all_when_the_others_come,
         calls_at_once_by_an_id_alone_spare_a_namesake_that_the_token_may_not_write]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES))
