#!/usr/bin/env python3
"""What tokens record about themselves, and what a private API tells without one. tokens_test.py PROGRAM [CASE...]."""

import json
import pathlib
import re
import socket
import subprocess
import sys
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/lib"))
import crashes  # noqa: E402
import jute  # noqa: E402
import nats_rig  # noqa: E402
import rig  # noqa: E402
from rig import check, run_cases, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
REMOTE = {"X-Forwarded-For": "192.0.2.1"}
ADMIN: dict[str, object] = {"Policies": [{"Name": "global-management"}]}
NATS, ZOOKEEPER, TLS = rig.free_ports(3)
cluster = rig.Cluster(PROGRAM, start=False)
secrets = {"root": ""}


def flotilla(*args: object, code: int = 0, **variables: str) -> str:
    env = {**crashes.environment(), "FLOTILLA_ADDR": f"127.0.0.1:{cluster.nodes[0].http}", "FLOTILLA_TOKEN": secrets["root"],
           "SUDO_USER": "", "USER": "ana", **variables}
    done = subprocess.run([PROGRAM, *map(str, args)], env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60, check=False)
    check(done.returncode == code, f"{args}: {done.stdout}{done.stderr}")
    return done.stdout + (done.stderr if code else "")


def call(method: str, path: str, body: object = None, node: int = 0) -> Any:
    response = rig.ask(cluster.nodes[node].http, method, path, None if body is None else json.dumps(body), {"X-Consul-Token": secrets["root"]})
    check(response.status == 200, f"{path}: {response.text()}")
    return response.json() if response.body else None


def last_address(token: dict[str, Any], node: int) -> str | None:
    rows = call("GET", "/v1/acl/tokens?usage&stale", node=node)
    return next((row.get("LastUsedFrom") for row in rows if row["AccessorID"] == token["AccessorID"]), None)


def start(node: rig.Node) -> None:
    first = {"nats": f"127.0.0.1:{NATS}", "zookeeper": f"127.0.0.1:{ZOOKEEPER}", "http_tls": f"127.0.0.1:{TLS}", "zookeeper_words": "*"}
    node.start(secret_file=cluster.root / "secret", **(first if node.number == 1 else {}))


def set_up() -> None:
    flotilla("secret", "new", cluster.root / "secret")
    for node in cluster.nodes:
        start(node)
    cluster.wait_settled()
    secrets["root"] = json.loads(flotilla("access", "init", "--json", "--owner", "Root"))["SecretID"]
    (cluster.root / "ca.pem").write_text(flotilla("cluster", "ca"))
    for node in cluster.nodes:
        wait_until("it requires tokens", lambda node=node: rig.ask(node.http, "GET", "/v1/acl/tokens").status == 403)


def a_token_has_an_owner_and_a_creator() -> None:
    token = json.loads(flotilla("access", "token", "add", "--policy", "global-management", "--json"))
    check(token["Owner"] == f"ana@{socket.gethostname()}" and token["CreatedBy"].startswith("Root: Bootstrap"), token)
    path = f"/v1/acl/token/{token['AccessorID']}"
    updates: list[tuple[dict[str, object], str]] = [({}, token["Owner"]), ({"Owner": "Bo", "CreatedBy": "nobody"}, "Bo")]
    for body, owner in updates:
        updated = call("PUT", path, ADMIN | {"Description": "laptop"} | body, node=1)
        check((updated["Owner"], updated["CreatedBy"]) == (owner, token["CreatedBy"]), updated)
    clone = rig.ask(cluster.nodes[1].http, "PUT", f"{path}/clone", None, {"X-Consul-Token": token["SecretID"]}).json()
    check((clone["Owner"], clone["CreatedBy"]) == ("Bo", "Bo: laptop"), clone)
    wait_until("the audit log names the owner", lambda: 'name="Bo: laptop"' in cluster.nodes[1].log())
    row = rf"{token['AccessorID']} +global-management +Bo +\S+Z +Root: .* \S+Z +127.0.0.1 +- +laptop"
    wait_until("the list shows it", lambda: re.search(row, flotilla("access", "token", "ls")), 60, 0.2)
    check("Owner must be one line" in flotilla("access", "token", "add", "--owner", "a\nb", code=1), "a second line is accepted")


def the_audit_log_names_the_caller() -> None:
    node = cluster.nodes[0]
    token = {"X-Consul-Token": call("PUT", "/v1/acl/token", ADMIN)["SecretID"]}
    for method, target, body in (("DELETE", "/v1/kv/old/?recurse", None), ("PUT", "/v1/agent/maintenance?enable=false", None),
                                 ("GET", "/commands/stat_reset", None), ("POST", "/commands/shed", '{"percentage": 0}'),
                                 ("PUT", "/v1/snapshot", rig.ask(node.http, "GET", "/v1/snapshot", None, token).body)):
        rig.ask(node.http, method, target, body, token)
        line = rf'method={method} name="created by Root: .*" target={target.partition("?")[0]}'
        wait_until(f"{target} is recorded", lambda line=line: re.search(line, node.log()))
    rig.talk(ZOOKEEPER, b"srst")
    rig.ask(node.http, "GET", "/v1/fleet/key")
    rig.ask(node.http, "GET", "/v1/snapshot", None, {"X-Flotilla-Key": (node.directory / "fleet.key").read_text().split()[0]})
    for line in 'method=ZooKeeper name="" target=srst', 'name="cluster owner" target=/v1/snapshot':
        wait_until(f"the log has {line}", lambda line=line: line in node.log())


def the_deletions_of_an_operator_are_recorded_but_not_those_of_an_application() -> None:
    node = cluster.nodes[0]
    rules = " ".join(f'{resource}_prefix "" {{ policy = "write" }}' for resource in ("key", "znode", "subject", "service"))
    call("PUT", "/v1/acl/policy", {"Name": "application", "Rules": rules})
    for name, grant in ("application", {"Policies": [{"Name": "application"}]}), ("operator", ADMIN):
        secret = call("PUT", "/v1/acl/token", grant)["SecretID"]
        for method, target, body in (("PUT", "/v1/agent/service/register", {"Name": f"{name}-instance"}),
                                     ("PUT", f"/v1/agent/service/deregister/{name}-instance", None), ("DELETE", f"/v1/kv/{name}-key", None),
                                     ("PUT", "/v1/txn", [{"KV": {"Verb": "delete", "Key": f"{name}-transaction"}}])):
            check(rig.ask(node.http, method, target, body and json.dumps(body), {"X-Consul-Token": secret}).status == 200, target)
        with nats_rig.Link(NATS, auth_token=secret) as queue:
            queue.request(f"$JS.API.CONSUMER.DELETE.ORDERS.{name}-consumer", b"")
        znodes = jute.Link(ZOOKEEPER)
        check(znodes.connect() is not None and znodes.call("auth", 0, "digest", f"any:{secret}".encode()).error == 0, "no session")
        znodes.call("delete", f"/{name}-znode", -1)
        znodes.close()

    def recorded() -> set[tuple[str, str]]:
        return set(re.findall(r"audit who=.*(operator|application)-(\w+)", node.log()))
    expected = {("operator", thing) for thing in ("instance", "key", "transaction", "consumer", "znode")}
    wait_until("the operator's deletions are recorded", lambda: recorded() >= expected)
    check(recorded() == expected, str(recorded()))


def every_protocol_records_a_use() -> None:
    unused, of_nats, of_zookeeper = (call("PUT", "/v1/acl/token", ADMIN) for _ in range(3))
    with nats_rig.Link(NATS, auth_token=of_nats["SecretID"]) as queue:
        queue.flush()
    znodes = jute.Link(ZOOKEEPER)
    check(znodes.connect() is not None and znodes.call("auth", 0, "digest", f"any:{of_zookeeper['SecretID']}".encode()).error == 0, "no session")
    znodes.call("children", "/", False)
    znodes.close()
    wait_until("another node knows both", lambda: last_address(of_nats, 1) == last_address(of_zookeeper, 1) == "127.0.0.1")
    check(last_address(unused, 1) is None, "an unused token has a use")


def a_use_outlasts_its_node_and_a_restart_but_not_the_token() -> None:
    def removals() -> int:
        return int(cluster.nodes[0].wait_status()["soft"]["removals"])

    token = call("PUT", "/v1/acl/token", ADMIN)
    lost = cluster.nodes[2]
    check(rig.ask(lost.http, "GET", "/v1/kv/a", None, {"X-Consul-Token": token["SecretID"]}, source="127.0.0.9").status == 404, "no access")
    wait_until("the other nodes know it", lambda: last_address(token, 0) == last_address(token, 1) == "127.0.0.9")
    lost.kill()
    for node in cluster.nodes[:2]:
        node.stop()
    for node in cluster.nodes[:2]:
        start(node)
    cluster.wait_caught_up(cluster.nodes[0])
    check(last_address(token, 0) == "127.0.0.9", "the use is lost")
    before = removals()
    call("DELETE", f"/v1/acl/token/{token['AccessorID']}")
    wait_until("its record is removed", lambda: removals() > before)


def a_private_api_reports_to_a_stranger_only_that_the_node_is_alive() -> None:
    port = cluster.nodes[0].http
    check("cluster_id" in rig.ask(port, "GET", "/v1/flotilla/status", None, REMOTE).text(), "the API is private by default")
    flotilla("settings", "set", "network.private_api", 1)
    public = {"/": "The node is alive.\n", "/v1/flotilla/status": '{"alive":true}', "/v1/status/leader": '"<hidden>"'}
    for path, text in public.items():
        wait_until(f"{path} has {text}", lambda path=path, text=text: rig.ask(port, "GET", path, None, REMOTE).text() == text)
    routes = re.findall(r"^route http (\w+) (/\S*)", (ROOT / "tests/released/19f96ad9.txt").read_text(), re.MULTILINE)
    check(len(routes) > 200, routes)
    for method, pattern in routes:
        if pattern not in (*public, "/ready", "/v1/acl/login", "/v1/flotilla/client/*") and not pattern.startswith("/ui"):
            for token, text in ("", "this API requires a token"), ("wrong", "ACL not found"):
                response = rig.ask(port, method, pattern.replace("*", "x"), None, {**REMOTE, "X-Consul-Token": token})
                check(response.status == 403 and text in response.text(), f"{method} {pattern}: {response.status} {response.text()}")
    for method, path, text in ("GET", "/ui/", "<html"), ("GET", "/v1/flotilla/client/Plan9-mips", "no client for"), ("POST", "/v1/acl/login", ""):
        response = rig.ask(port, method, path, None, REMOTE)
        check(text in response.text() and "requires a token" not in response.text(), f"{path}: {response.text()}")
    for headers in {}, {**REMOTE, "X-Consul-Token": secrets["root"]}:
        check("cluster_id" in rig.ask(port, "GET", "/v1/flotilla/status", None, headers).text(), f"{headers} gets no status")
    secure = {"FLOTILLA_ADDR": f"https://127.0.0.1:{TLS}", "FLOTILLA_TLS_SERVERS": str(cluster.root / "ca.pem")}
    flotilla("members", "ls", code=0, **secure)
    check("no token was sent" in flotilla("status", code=1, FLOTILLA_TOKEN="", **secure), "the command does not ask for a token")
    flotilla("access", "init", "--secret-file", cluster.root / "secret", code=0, FLOTILLA_TOKEN="", **secure)


CASES = [a_token_has_an_owner_and_a_creator, the_audit_log_names_the_caller,
         the_deletions_of_an_operator_are_recorded_but_not_those_of_an_application, every_protocol_records_a_use,
         a_private_api_reports_to_a_stranger_only_that_the_node_is_alive, a_use_outlasts_its_node_and_a_restart_but_not_the_token]

if __name__ == "__main__":
    with cluster:
        set_up()
        sys.exit(run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
