#!/usr/bin/env python3
"""The limits of the HTTP API, of access control and of joining a cluster.

cluster_limits_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import json
import os
import pathlib
import subprocess
import sys
import time
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
ROOT_TOKEN = "s" * 256  # the longest secret that a Consul configuration file may set


def put(node: rig.Node, path: str, body: dict[str, object], token: str = ROOT_TOKEN) -> rig.Answer:
    return rig.ask(node.http, "PUT", path, json.dumps(body), {"X-Consul-Token": token})


def accepted(answer: rig.Answer) -> rig.Answer:
    check(answer.status == 200, f"{answer.status} {answer.text()[:300]}")
    return answer


def bootstrap(node: rig.Node) -> None:
    accepted(put(node, "/v1/acl/bootstrap", {"InitialManagement": ROOT_TOKEN}, ""))


def command(node: rig.Node, *args: str) -> str:
    done = subprocess.run([PROGRAM, *args, "--addr", f"127.0.0.1:{node.http}"], capture_output=True, text=True,
                          timeout=90, stdin=subprocess.DEVNULL, env=os.environ | {"FLOTILLA_TOKEN": ROOT_TOKEN})
    check(done.returncode == 0, f"{args}: {done.stderr}")
    return done.stdout


def rules(size: int) -> str:
    """Rules in descending order, of exactly this size. The last one allows writes of the key `last`."""
    last = 'key "last" { policy = "write" }\n'
    lines = "".join(f'key "k{n:06}" {{ policy = "read" }}\n' for n in range(size // 40, 0, -1))
    return lines + last.rjust(size - len(lines))


def identities(count: int) -> list[dict[str, str]]:
    return [{"ServiceName": f"service-{n}"} for n in range(count)]


SIZES: list[tuple[str, str, Callable[[int], dict[str, object]]]] = [
    ("ACCESS_NAME_MAX", "policy", lambda n: {"Name": "n" * n}),
    ("ACCESS_NAME_MAX", "token", lambda n: {"CertificateName": "c" * n}),
    ("ACCESS_TEXT_MAX", "token", lambda n: {"Description": "d" * n}),
    ("ACCESS_RULES_MAX", "policy", lambda n: {"Name": f"rules-{n}", "Rules": rules(n)}),
    ("ACCESS_GRANTS_MAX", "token", lambda n: {"ServiceIdentities": identities(n)}),
    ("ACCESS_DATACENTER_MAX", "policy", lambda n: {"Name": f"dc-{n}", "Datacenters": ["d" * n]}),
    ("ACCESS_DATACENTERS_MAX", "policy", lambda n: {"Name": f"dcs-{n}", "Datacenters": [f"dc{k}" for k in range(n)]}),
]


def each_size_is_accepted_at_its_limit_and_refused_with_the_value_past_it() -> None:
    with rig.Cluster(PROGRAM, 1) as cluster:
        (node,) = cluster.nodes
        bootstrap(node)
        for name, kind, body in SIZES:
            limit = limits.value(name)
            accepted(put(node, f"/v1/acl/{kind}", body(limit)))
            answer = put(node, f"/v1/acl/{kind}", body(limit + 1))
            check(answer.status == 400 and str(limit) in answer.text(), f"{name}: {answer.status} {answer.text()[:300]}")


def the_largest_objects_are_enforced_listed_and_restored() -> None:
    with rig.Cluster(PROGRAM, 1) as cluster:
        (node,) = cluster.nodes
        bootstrap(node)
        text, count = rules(limits.value("ACCESS_RULES_MAX")), limits.value("ACCESS_GRANTS_MAX") - 1
        (cluster.root / "rules.hcl").write_text(text)
        command(node, "access", "policy", "put", "large", f"@{cluster.root}/rules.hcl")
        token = accepted(put(node, "/v1/acl/token", {"Policies": [{"Name": "large"}], "ServiceIdentities": identities(count)})).json()
        check(f"service service-{count - 1}" in command(node, "access", "token", "ls"), "the list shows the last identity")
        backup = accepted(rig.ask(node.http, "GET", "/v1/snapshot", None, {"X-Consul-Token": ROOT_TOKEN})).body
        accepted(rig.ask(node.http, "DELETE", f"/v1/acl/token/{token['AccessorID']}", None, {"X-Consul-Token": ROOT_TOKEN}))
        accepted(rig.ask(node.http, "PUT", "/v1/snapshot", backup, {"X-Consul-Token": ROOT_TOKEN}, timeout_s=60))
        wait_until("the last rule applies", lambda: put(node, "/v1/kv/last", {}, token["SecretID"]).status == 200)
        check(put(node, "/v1/kv/k000001", {}, token["SecretID"]).status == 403, "a rule that only allows reads")
        accepted(put(node, "/v1/agent/service/register", {"Name": f"service-{count - 1}"}, token["SecretID"]))


def large_objects_wait_for_the_fourth_feature_version() -> str | None:
    if (old := released.program(released.THIRD)) is None:
        return released.why_missing()
    with rig.Cluster(old, 1) as cluster:
        (node,) = cluster.nodes
        bootstrap(node)
        check(node.stop() == 0, "the node stops")
        node.program = PROGRAM
        node.start()
        wait_until("the node serves", lambda: serves(node))
        large = [("policy", {"Name": "large", "Rules": rules(32 * 1024 + 1)}), ("token", {"ServiceIdentities": identities(65)})]
        for kind, body in large:
            answer = put(node, f"/v1/acl/{kind}", body)
            check(answer.status == 400 and "feature version 4" in answer.text(), f"{answer.status} {answer.text()[:300]}")
        wait_until("the node reports its feature version", lambda: node.wait_status()["level"]["known"] == released.NEWEST)
        command(node, "members", "level", "--raise")
        for kind, body in large:
            accepted(put(node, f"/v1/acl/{kind}", body))
    return None


def serves(node: rig.Node) -> bool:
    try:
        return put(node, "/v1/kv/ready", {}).status == 200
    except ConnectionError:
        return False


def a_node_joins_through_the_last_of_many_addresses() -> None:
    with rig.Growing(PROGRAM, 2) as cluster:
        founder, joiner = cluster.nodes
        ports = [*rig.free_ports(11), founder.peer]
        joiner.start(id=None, join=",".join(f"127.0.0.1:{port}" for port in ports))
        check(cluster.row(joiner)["id"] == 2, "the node is a member")


def a_node_past_the_member_limit_gets_an_error_with_the_limit() -> None:
    limit = limits.value("RAFT_MEMBERS_MAX")
    with rig.Growing(PROGRAM, limit + 1) as cluster:
        founder, *members, last = cluster.nodes
        for node in members:
            cluster.join(node, founder, worker="true", edges=1)
            cluster.row(node)
            node.kill()
        cluster.join(last, founder, worker="true")
        check(last.wait_end() == 1 and f"at most {limit} members" in last.log(), last.log()[-500:])


def the_longest_node_name_is_accepted() -> None:
    limit = limits.value("MEMBER_NAME_MAX")
    with rig.Growing(PROGRAM, 1, start=False) as cluster:
        (node,) = cluster.nodes
        node.start(id=None, name="n" * (limit + 1))
        check(node.wait_end() != 0 and f"{limit} bytes" in node.log(), node.log()[-500:])
        node.start(id=None, name="n" * limit)
        check(cluster.row(node)["name"] == "n" * limit, "the member has its whole name")


def nested(depth: int) -> str:
    return '{"Name": "web", "Unknown": ' + "[" * (depth - 1) + "]" * (depth - 1) + "}"


RELAY = "/v1/flotilla/nodes/1"
REQUESTS: list[tuple[str, Callable[[int], tuple[str, str, str | None]]]] = [
    ("WEB_REQUEST_BODY_MAX", lambda n: ("PUT", "/v1/flotilla/settings/zookeeper.instances", '{"value": "/a"}'.ljust(n))),
    ("SETTING_VALUE_MAX", lambda n: ("PUT", "/v1/flotilla/settings/zookeeper.instances", json.dumps({"value": "/".ljust(n, "a")}))),
    ("WEB_JSON_DEPTH_MAX", lambda n: ("PUT", "/v1/agent/service/register", nested(n))),
    ("NODE_RELAY_TARGET_MAX", lambda n: ("GET", RELAY + "/v1/flotilla/members?all=".ljust(n, "1"), None)),
]


def each_request_is_accepted_at_its_limit_and_refused_with_the_value_past_it() -> None:
    with rig.Cluster(PROGRAM, 1) as cluster:
        (node,) = cluster.nodes
        for name, request in REQUESTS:
            limit = limits.value(name)
            accepted(rig.ask(node.http, *request(limit)))
            answer = rig.ask(node.http, *request(limit + 1))
            check(answer.status in (400, 413) and f" {limit} " in answer.text(), f"{name}: {answer.status} {answer.text()[:300]}")


def a_relayed_response_past_its_limit_is_refused_and_not_cut_off() -> None:
    limit, routes = limits.value("NODE_RELAY_RESPONSE_MAX"), "/v1/flotilla/routes"
    with rig.Cluster(PROGRAM, 1) as cluster:
        (node,) = cluster.nodes

        def put_route(number: int, size: int) -> None:
            accepted(put(node, f"{routes}/r{number}", {"match": f"/r{number}", "respond": {"status": 200, "body": "x" * size}}, ""))

        def is_too_slow(status: int, began: float) -> bool:
            """With ThreadSanitizer, writing a response of this size can outlast the relay's fixed timeout of two seconds."""
            is_late = rig.IS_THREAD_CHECKED and status == 504 and time.monotonic() - began >= 2
            if is_late:
                print("# the relay timed out, so this response's size was not checked")
            return is_late

        share = limit // 10 - 4096
        for number in range(10):
            put_route(number, share)
        missing = limit - len(rig.ask(node.http, "GET", routes).body)
        put_route(9, share + missing)
        began, answer = time.monotonic(), rig.ask(node.http, "GET", RELAY + routes)
        check(is_too_slow(answer.status, began) or len(accepted(answer).body) == limit, f"the response has {len(answer.body)} bytes")
        put_route(9, share + missing + 1)
        began, answer = time.monotonic(), rig.ask(node.http, "GET", RELAY + routes)
        is_refused = answer.status >= 400 and f"limit of {limit} bytes" in answer.text()
        check(is_refused or is_too_slow(answer.status, began), f"{answer.status} {answer.text()[:300]}")


def a_token_file_has_a_size_limit() -> None:
    limit = limits.value("TOKEN_FILE_MAX")
    with rig.Cluster(PROGRAM, 1) as cluster:
        (node,) = cluster.nodes
        bootstrap(node)
        file, dns = cluster.root / "token", f"127.0.0.1:{rig.free_ports(1)[0]}"
        client = [str(PROGRAM), "access", "token", "ls", "--addr", f"127.0.0.1:{node.http}", "--token-file", str(file)]
        file.write_text(ROOT_TOKEN.ljust(limit))
        subprocess.run(client, check=True, stdout=subprocess.DEVNULL, timeout=90)
        check(node.stop() == 0, "the node stops")
        node.start(dns=dns, dns_token_file=file)
        wait_until("the node serves", lambda: serves(node))
        check(node.stop() == 0, "the node stops")
        file.write_text(ROOT_TOKEN.ljust(limit + 1))
        for arguments in (client, node.arguments(dns=dns, dns_token_file=file)):
            done = subprocess.run(arguments, capture_output=True, text=True, timeout=90)
            check(done.returncode != 0 and f"token-file {file}: longer than {limit} bytes" in done.stderr, done.stderr)


def the_url_of_a_command_has_a_size_limit() -> None:
    """At the limit, the request reaches the node, whose limit also counts the method and the HTTP version."""
    limit = limits.value("CLIENT_TARGET_TEXT_MAX")
    with rig.Cluster(PROGRAM, 1) as cluster:
        for size, expected in ((limit, "responded with 414"), (limit + 1, f"the limit is {limit} bytes for the request's URL")):
            name = "n" * (size - len("/v1/flotilla/settings/"))
            done = subprocess.run([PROGRAM, "settings", "set", name, "1", "--addr", f"127.0.0.1:{cluster.nodes[0].http}"],
                                  capture_output=True, text=True, timeout=90)
            check(expected in done.stderr, done.stderr)


CASES = [a_token_file_has_a_size_limit, the_url_of_a_command_has_a_size_limit,
         a_node_joins_through_the_last_of_many_addresses, a_node_past_the_member_limit_gets_an_error_with_the_limit,
         the_longest_node_name_is_accepted, each_request_is_accepted_at_its_limit_and_refused_with_the_value_past_it,
         a_relayed_response_past_its_limit_is_refused_and_not_cut_off,
         each_size_is_accepted_at_its_limit_and_refused_with_the_value_past_it,
         the_largest_objects_are_enforced_listed_and_restored, large_objects_wait_for_the_fourth_feature_version]

if __name__ == "__main__":
    chosen = [case for case in CASES if len(sys.argv) <= 2 or case.__name__ in sys.argv[2:]]
    sys.exit(rig.run_cases(chosen))
