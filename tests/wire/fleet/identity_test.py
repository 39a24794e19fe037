#!/usr/bin/env python3
"""Deployed services get the permissions that their service files declare. identity_test.py PROGRAM."""

import json
import os
import pathlib
import shlex
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import crashes  # noqa: E402
import jute  # noqa: E402
import nats_rig  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE, Fleet, FleetNode, can_isolate  # noqa: E402
from rig import check, run_cases, wait_until  # noqa: E402

PROGRAM = os.path.abspath(sys.argv[1])
NO_AUTH = -102
# Relays each of its ports to one of the node's listeners, so that the test's clients connect as the service.
RELAY = """
import os, socket, threading
def copy(source, target):
    try:
        while data := source.recv(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        pass
def serve(name, address):
    listener = socket.create_server(("127.0.0.1", int(os.environ[name])))
    while True:
        client = listener.accept()[0]
        server = socket.socket()
        if server.connect_ex(("127.0.0.1", int(address.rpartition(":")[2]))) == 0:
            for ends in (client, server), (server, client):
                threading.Thread(target=copy, args=ends).start()
for name, variable in ("NATS", "QUEUE_URL"), ("ZK", "ZOOKEEPER_ADDR"), ("EUREKA", "EUREKA_ADDR"):
    if variable in os.environ:
        threading.Thread(target=serve, args=("PORT_" + name, os.environ[variable])).start()
print("token", os.environ.get("CONSUL_HTTP_TOKEN"), flush=True)
serve("PORT", os.environ["CONSUL_ADDR"])
"""
CLIENT_VARIABLES = {"CONSUL_HTTP_TOKEN", "FLOTILLA_TOKEN", "NATS_URL", "EUREKA_URL", "ZOOKEEPER_AUTH"}
SHOP_NEEDS = ["registry:consul", "registry:eureka", "queue:ORDERS", "subject:prices.*", "key:shop/", "znode:/apps/shop"]


def read_variables(pid: int) -> dict[str, str]:
    return dict(item.split("=", 1) for item in pathlib.Path(f"/proc/{pid}/environ").read_text().split("\0") if item)


class Service:
    """A ready instance of RELAY."""

    def __init__(self, instance: dict) -> None:
        self.env = wait_until("its variables can be read", lambda: read_variables(instance["pid"]))
        self.http, self.nats, self.zk, self.eureka = (int(self.env[f"PORT{name}"]) for name in ("", "_NATS", "_ZK", "_EUREKA"))


class Site:
    """A cluster whose first node runs the services."""

    def __init__(self, size: int) -> None:
        self.nats, self.zk, self.eureka = rig.free_ports(3)
        first = {"nats": f"127.0.0.1:{self.nats}", "zookeeper": f"127.0.0.1:{self.zk}", "eureka": f"127.0.0.1:{self.eureka}"}
        self.fleet = Fleet(PROGRAM, size, lambda number: first if number == 1 else {"fleet": "off"})
        self.root_token = ""

    @property
    def node(self) -> FleetNode:
        return self.fleet.nodes[0]

    def call(self, method: str, path: str, body: object = None, token: str = "") -> rig.Answer:
        rig.ask(self.node.http, "GET", "/v1/fleet/key")
        headers = {"X-Flotilla-Key": (self.node.directory / "fleet.key").read_text().split()[0], "X-Consul-Token": token or self.root_token}
        return rig.ask(self.node.http, method, path, None if body is None else json.dumps(body), headers)

    def must(self, method: str, path: str, body: object = None) -> dict:
        answer = self.call(method, path, body)
        check(answer.status == 200, f"{path}: {answer.text()}")
        return json.loads(answer.text() or "{}")

    def enable_acls(self) -> None:
        self.root_token = self.must("PUT", "/v1/acl/bootstrap")["SecretID"]

    def token(self, name: str, rules: str) -> str:
        self.must("PUT", "/v1/acl/policy", {"Name": name, "Rules": rules})
        return self.must("PUT", "/v1/acl/token", {"Policies": [{"Name": name}]})["SecretID"]

    def deploy(self, name: str, needs: list[str], **file: object) -> Service:
        python = "/usr/bin/python3" if os.path.exists("/usr/bin/python3") else sys.executable
        release = self.must("POST", "/v1/fleet/deploy", {
            "name": name, "run": f"exec {python} -ESc {shlex.quote(RELAY)}", "ports": ["nats", "zk", "eureka"], "needs": needs,
            "rollout": AT_ONCE, "stop": {"delay": "0s"}, **file})["release"]
        return Service(self.wait_ready(name, release))

    def wait_ready(self, name: str, release: int) -> dict:
        return wait_until(f"{name} is ready", lambda: next(
            (one for one in self.must("GET", f"/v1/fleet/services/{name}")["instances"]
             if one["release"] == release and one["state"] == "ready"), None), 60, 0.05)

    def remove(self, name: str) -> None:
        self.must("DELETE", f"/v1/fleet/services/{name}")
        wait_until(f"{name} has gone", lambda: self.call("GET", f"/v1/fleet/services/{name}").status == 404, 60, 0.05)


def put(port: int, key: str, token: str = "") -> int:
    return rig.ask(port, "PUT", f"/v1/kv/{key}", "x", {"X-Consul-Token": token} if token else {}).status


def may_publish(link: nats_rig.Link, subject: str) -> bool:
    link.publish(subject)
    return not any("Permissions Violation" in str(line) for line in link.flush())


def may_subscribe(link: nats_rig.Link, subject: str) -> bool:
    link.send(f"SUB {subject} probe\r\nUNSUB probe\r\n")
    return not any("Permissions Violation" in str(line) for line in link.flush())


def dependencies_name_the_service_or_the_connection() -> None:
    nats_rig.wait_serving([site.nats])
    service = site.deploy("mapped", ["registry:consul", "registry:zookeeper", "queue:MAP"])

    def use(link: nats_rig.Link) -> None:
        link.request("map.a", "tea")
        link.request("$JS.API.CONSUMER.MSG.NEXT.MAP.pull", "1")

    def dependencies() -> set[str]:
        """Without cgroups, a node identifies only some connections per second, so the service repeats its requests."""
        with nats_rig.Link(service.nats, name="ignored") as link:
            use(link)
        rig.ask(service.http, "GET", "/v1/health/service/users")
        znodes = jute.Link(service.zk)
        check(znodes.connect() is not None, "no session")
        for path in ("/services", "/services/prices"):
            znodes.call("create", path, b"", jute.OPEN, 0)
        znodes.call("children", "/services/prices", False)
        znodes.close()
        page = rig.ask(site.node.http, "GET", "/metrics").text()
        return {" ".join(line.split('"')[1::2]) for line in page.splitlines() if line.startswith("flotilla_dependency_info")}

    with nats_rig.Link(site.nats, name="script") as script, nats_rig.Link(site.nats, auth_token=service.env["CONSUL_HTTP_TOKEN"]) as holder:
        for stream in ("MAP", "AUDIT"):
            nats_rig.api(script, f"STREAM.CREATE.{stream}", {"name": stream, "subjects": [f"{stream.lower()}.>"]})
        nats_rig.api(script, "CONSUMER.CREATE.MAP.pull", {"stream_name": "MAP", "config": {"durable_name": "pull", "ack_policy": "none"}})
        use(script)
        holder.request("audit.a", "tea")
        script.send("SUB pushed 9\r\n")
        script.flush()
        nats_rig.api(holder, "CONSUMER.CREATE.AUDIT.push", {"stream_name": "AUDIT", "config": {"name": "push", "deliver_subject": "pushed"}})
        expected = {"script publish MAP", "script consume MAP", "script consume AUDIT", "mapped publish AUDIT", "mapped publish MAP",
                    "mapped consume MAP", "mapped lookup users", "mapped lookup prices"}
        wait_until(f"the metric has {expected}", lambda: dependencies() >= expected, 60, 0.1)
    site.remove("mapped")


def enabling_acls_keeps_open_connections_and_limits_them_to_the_needs() -> None:
    global shop, early_session
    nats_rig.wait_serving([site.nats])
    shop = site.deploy("shop", SHOP_NEEDS)
    with nats_rig.Link(shop.nats) as queue:
        znodes = jute.Link(shop.zk)
        check(znodes.connect() is not None, "no session")
        nats_rig.api(queue, "STREAM.CREATE.OTHER", {"name": "OTHER", "subjects": ["other.>"]})
        early_session = rig.ask(shop.http, "PUT", "/v1/session/create", '{"NodeChecks": []}').json()["ID"]
        site.enable_acls()

        nats_rig.api(queue, "STREAM.CREATE.ORDERS", {"name": "ORDERS", "subjects": ["orders.*.new"]})
        check(json.loads(queue.request("orders.eu.new", "tea").data)["seq"] == 1, "not stored")
        nats_rig.api(queue, "CONSUMER.CREATE.ORDERS.c", {"stream_name": "ORDERS", "config": {"durable_name": "c", "ack_policy": "explicit"}})
        queue.request(queue.request("$JS.API.CONSUMER.MSG.NEXT.ORDERS.c", "1").reply, "+ACK")
        check(may_publish(queue, "prices.get") and may_subscribe(queue, "orders.*.new"), "a need is denied")
        for subject in ("other.x", "orders.eu.old", "$JS.API.STREAM.INFO.OTHER", "$JS.API.CONSUMER.MSG.NEXT.OTHER.c"):
            check(not may_publish(queue, subject), subject)
        for subject in (">", "orders.>", "_INBOX.>", "_INBOX.*.*", "$JS.API.>"):
            check(not may_subscribe(queue, subject), subject)
        check("error" in queue.api("STREAM.UPDATE.ORDERS", {"name": "ORDERS", "sources": [{"name": "OTHER"}]}), "it reads another stream")

        created = [znodes.call("create", path, b"", jute.OPEN, 0).error for path in ("/apps", "/apps/shop", "/apps/shop/a", "/apps/shops")]
        check(created == [0, 0, 0, NO_AUTH] and znodes.call("delete", "/apps", -1).error == NO_AUTH, created)
        znodes.close()
    check([put(shop.http, key) for key in ("shop/a", "other", "config/shop/a")] == [200, 403, 403], "wrong keys")
    check([rig.ask(shop.http, "GET", f"/v1/kv/config/{name}/a").status for name in ("shop", "application", "shops")] == [404, 404, 403],
          "wrong configuration")
    for name, status in ("shop", 200), ("billing", 403):
        check(rig.ask(shop.http, "PUT", "/v1/agent/service/register", json.dumps({"Name": name, "ID": "own"})).status == status, name)
    check("SHOP" in rig.ask(shop.eureka, "GET", "/eureka/apps").text(), "Eureka lists nothing")


def a_stream_in_needs_leads_to_no_other_subject() -> None:
    stream = {"name": "ORDERS", "subjects": ["orders.*.new"]}
    with nats_rig.Link(shop.nats) as queue, nats_rig.Link(site.nats, auth_token=site.root_token) as admin:
        for subject, request, body in (("login.>", "STREAM.UPDATE.ORDERS", {**stream, "subjects": ["orders.*.new", "login.>"]}),
                                       ("_INBOX.*.x", "STREAM.UPDATE.ORDERS", {**stream, "subjects": ["_INBOX.*.x"]}),
                                       ("login.>", "STREAM.CREATE.ORDERS-dead", {"name": "ORDERS-dead", "subjects": ["login.>"]}),
                                       ("login.>", "STREAM.RESTORE.ORDERS-dead", {"config": {"name": "ORDERS-dead", "subjects": ["login.>"]}}),
                                       ("pay.>", "STREAM.UPDATE.ORDERS", {**stream, "republish": {"src": "orders.>", "dest": "pay.>"}}),
                                       ("pay.now", "CONSUMER.CREATE.ORDERS", {"stream_name": "ORDERS", "config": {"deliver_subject": "pay.now"}})):
            response = queue.api(request, body)
            check(f'"subject:{subject}"' in response.get("error", {}).get("description", ""), response)
        for subject in "$JS.API.CONSUMER.MSG.NEXT.ORDERS.c", "$JS.ACK.ORDERS.c.1.1.1.1.0":
            queue.send(f"PUB {subject} pay.now 4\r\n+NXT\r\n")
            check(any("Permissions Violation" in str(line) for line in queue.flush()), f"{subject} pulls messages to another subject")
        response = rig.ask(shop.http, "POST", "/v1/flotilla/queues/ORDERS-dead", json.dumps({"name": "ORDERS-dead", "subjects": ["login.>"]}))
        check("subject:login.>" in response.text(), response.text())
        nats_rig.api(queue, "STREAM.UPDATE.ORDERS", {**stream, "subjects": ["orders.*.new", "orders.eu.late", "prices.set"]})
        given = {**stream, "subjects": ["orders.*.new", "sales.>"], "republish": {"src": "sales.>", "dest": "seen.>"}}
        nats_rig.api(admin, "STREAM.UPDATE.ORDERS", given)
        nats_rig.api(queue, "STREAM.UPDATE.ORDERS", {**given, "max_msgs": 1000})


def other_local_clients_and_the_gateway_stay_anonymous() -> None:
    check(put(site.node.http, "shop/a") == 403, "the test has the service's identity")
    check(rig.ask(shop.http, "PUT", "/v1/kv/shop/a", "x", {"X-Forwarded-For": "127.0.0.1"}).status == 403, "a proxy lends its identity")
    site.must("PUT", "/v1/agent/service/register", {"Name": "api", "Address": "127.0.0.1", "Port": site.node.http})
    wait_until("the gateway is denied", lambda: "lacks permission" in rig.ask(
        site.node.gateway, "PUT", "/v1/kv/shop/a", "x", {"X-Service": "api"}).text())


def the_token_works_on_every_node_and_is_shown_nowhere() -> None:
    token = shop.env["CONSUL_HTTP_TOKEN"]
    check(all(token in shop.env[name] for name in ("FLOTILLA_SERVICE_TOKEN", *CLIENT_VARIABLES)), shop.env.keys())
    for node in site.fleet.nodes:
        wait_until(f"node {node.number} knows it", lambda node=node: put(node.http, "shop/a", token) == 200)
        check(put(node.http, "other", token) == 403, "it may write any key")
    logs = '/loki/api/v1/query_range?query={service_name="shop"}'.replace('"', "%22").replace("{", "%7B").replace("}", "%7D")
    wait_until("it is masked in the logs", lambda: "token ***" in site.call("GET", logs).text())
    shown = site.call("GET", "/v1/fleet/services/shop").text() + site.call("GET", "/v1/acl/tokens").text() + site.node.log()
    check(token not in shown, "the token is shown")


def the_first_request_after_a_start_is_recognized() -> None:
    request = "import os, urllib.request as u; u.urlopen(u.Request('http://%s/v1/kv/job/a' % os.environ['CONSUL_ADDR'], method='PUT'))"
    (site.fleet.root / "job.yaml").write_text(json.dumps({"name": "job", "job": {}, "needs": ["key:job/"],
                                                          "run": shlex.join([sys.executable, "-c", request])}))
    for args in (["job", "run", site.fleet.root / "job.yaml"],
                 ["exec", "shop", "--", sys.executable, "-c", request.replace("job/", "shop/")]):
        done = subprocess.run([PROGRAM, "--addr", f"127.0.0.1:{site.node.http}", *args], env={**crashes.environment(), "FLOTILLA_TOKEN": site.root_token},
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120, check=False)
        check(done.returncode == 0, done.stdout + done.stderr)
    site.node.stop()
    site.node.start()
    site.node.wait_status()
    read = wait_until("it responds", lambda: (status := rig.ask(shop.http, "GET", "/v1/kv/shop/a?stale").status) < 500 and status)
    check(read == 200, read)
    site.fleet.wait_leader()


def a_service_uses_only_the_sessions_that_it_has_created() -> None:
    rival = site.deploy("rival", ["key:shop/"])
    own, other = shop.env["CONSUL_HTTP_TOKEN"], rival.env["FLOTILLA_SERVICE_TOKEN"]

    def lock(verb: str, key: str, session: str, token: str) -> int:
        return site.call("PUT", "/v1/txn", [{"KV": {"Verb": verb, "Key": key, "Session": session}}], token).status

    def register(name: str, token: str, **keys: object) -> int:
        return site.call("PUT", "/v1/agent/service/register", {"Name": name, **keys}, token).status

    guard = {"CheckID": "guard", "TTL": "1h", "Status": "passing"}
    check(register("shop", own, ID="guarded", Check=guard) == 200 and register("rival", other, ID="spy") == 200, "not registered")
    session, of_token, of_rival = (site.call("PUT", "/v1/session/create", {"Checks": ["guard"]}, token).json()["ID"] for token in (own, "", other))
    check(site.call("PUT", f"/v1/kv/shop/leader?acquire={session}", 1, own).json() is True, "no lock")
    for path in "/v1/session/list", "/v1/session/node/n1":
        for token, visible in (own, {session}), (other, {of_rival}), ("", {session, of_token, of_rival, early_session}):
            check({one["ID"] for one in site.call("GET", path, token=token).json()} == visible, path)
    for foreign in session, of_token:
        for path in "session/renew/", "session/destroy/", "kv/shop/leader?release=", "kv/shop/other?acquire=":
            response = site.call("PUT", f"/v1/{path}{foreign}", token=other)
            check(response.status == 403 and "only the sessions that it has created" in response.text(), f"{path}: {response.text()}")
        check([lock("unlock", "shop/leader", foreign, other), lock("lock", "shop/other", foreign, other)] == [409, 409], "a transaction uses it")
    for path, body in (("agent/check/fail/guard", None), ("agent/check/deregister/guard", None), ("agent/service/deregister/guarded", None),
                       ("agent/maintenance?enable=true", None), ("agent/check/register", {"ID": "guard", "Name": "x", "TTL": "1h", "ServiceID": "spy"}),
                       ("agent/service/register", {"Name": "rival", "ID": "guarded"}), ("catalog/deregister", {"Node": "n1", "CheckID": "guard"}),
                       ("agent/service/register", {"Name": "rival", "ID": "spy", "Check": {**guard, "Status": "critical"}})):
        response = site.call("PUT", f"/v1/{path}", body, other)
        check(400 <= response.status < 500, f"{path} {body} changes the session's check: {response.status} {response.text()}")

    elsewhere = site.fleet.nodes[1].http
    wait_until("another node renews it", lambda: rig.ask(elsewhere, "PUT", f"/v1/session/renew/{session}", None, {"X-Consul-Token": own}).status == 200)
    check([lock(verb, "shop/leader", session, own) for verb in ("unlock", "lock")] == [200, 200], "its creator cannot use it")
    check(site.call("PUT", f"/v1/session/destroy/{session}", token=own).status == 200, "its creator cannot destroy it")
    check(site.call("PUT", f"/v1/session/destroy/{of_rival}").status == 200, "a token cannot destroy it")
    check(early_session not in site.call("GET", "/v1/session/list", token=own).text(), "a session without a creator is listed")
    check(lock("lock", "shop/early", early_session, own) == 200, "a session without a creator no longer works")
    site.remove("rival")


def a_token_of_the_service_file_wins() -> None:
    token = site.token("legacy", 'key_prefix "legacy/" { policy = "write" }')
    legacy = site.deploy("legacy", ["key:new/"], env={"TOKEN": token})
    check("CONSUL_HTTP_TOKEN" not in legacy.env, "python-consul would prefer this variable to the service's own token")
    check([put(legacy.http, key, token) for key in ("legacy/a", "new/a")] == [200, 403], "its own token does not decide")
    check([put(legacy.http, key) for key in ("new/a", "shop/a")] == [200, 403], "services of one user are mixed up")


def the_token_reaches_no_client_with_its_own_settings() -> None:
    older = site.deploy("older", ["registry:consul", "registry:eureka", "registry:zookeeper", "queue:ORDERS"])
    check(CLIENT_VARIABLES - older.env.keys() == {"FLOTILLA_TOKEN"}, older.env.keys())
    plain = site.deploy("plain", ["registry:consul"])
    check(CLIENT_VARIABLES & plain.env.keys() == {"CONSUL_HTTP_TOKEN"}, plain.env.keys())
    check("shop" in rig.ask(older.http, "GET", "/v1/catalog/services").text(), "it is not recognized")
    other = site.deploy("other", ["key:a/"], env={"CONSUL_HTTP_ADDR": "consul.invalid:8500"})
    check("CONSUL_HTTP_TOKEN" not in other.env, "another Consul cluster gets the token")


def a_worker_registers_itself_unless_its_deployer_may_not() -> None:
    deployer = site.token("workers", 'fleet = "write"  service "denied" { policy = "deny" }')
    for name, status in ("free", 200), ("denied", 403), ("api", 403), ("free", 200), ("api", 403):
        file = {"name": name, "run": "exec sleep 999", "listen": "none", "rollout": AT_ONCE, "env": {"UNIQUE": os.urandom(8).hex()}}
        response = site.call("POST", "/v1/fleet/deploy", file, deployer)
        check(response.status == 200, response.text())
        pid = site.wait_ready(name, response.json()["release"])["pid"]
        token = wait_until("it has a token", lambda pid=pid: read_variables(pid).get("FLOTILLA_SERVICE_TOKEN"))
        response = site.call("PUT", "/v1/agent/service/register", {"Name": name, "ID": f"own-{name}"}, token)
        check(response.status == status and (status == 200 or f"register:{name}" in response.text()), f"{name}: {response.text()}")


def a_deploy_token_cannot_add_permissions_that_it_lacks() -> None:
    token = site.token("deploy", 'fleet = "write"  key_prefix "ci/" { policy = "read" }')
    for needs, status in ((SHOP_NEEDS, 200), (["queue:NEW", "key:ci/a:ro"], 200), (["key:ci/a"], 403), (["key:s"], 403),
                          (["subject:>"], 403), (["znode:/"], 403), (["register:legacy"], 403), (["key:"], 400), (["kv:a"], 400)):
        answer = site.call("POST", "/v1/fleet/deploy?dry-run", {"name": "shop", "run": "true", "needs": needs}, token)
        check(answer.status == status, f"{needs}: {answer.text()}")


def the_token_ends_with_the_service() -> None:
    token = shop.env["CONSUL_HTTP_TOKEN"]
    with nats_rig.Link(site.nats, auth_token=token) as queue:
        check(may_publish(queue, "prices.get"), "the token does not work")
        site.remove("shop")
        check("Authentication Revoked" in str(queue.hear()), "the connection stays open")
    site.deploy("shop", SHOP_NEEDS)
    for node in site.fleet.nodes:
        wait_until(f"node {node.number} rejects it", lambda node=node: put(node.http, "shop/a", token) == 403)


def isolated_services_are_recognized_during_a_canary() -> str | None:
    if not can_isolate():
        return "needs root"
    alone = Site(1)
    alone.fleet.start_at_once = False
    with alone.fleet as fleet:
        fleet.root.chmod(0o755)
        alone.node.directory.mkdir()
        os.chown(alone.node.directory, 1, 1)
        fleet.start()
        stable = alone.deploy("shop", ["key:old/"])
        fleet.wait_ready("shop", 1)
        alone.enable_acls()
        other = alone.deploy("other", ["key:other/"])
        canary = alone.deploy("shop", ["key:new/"], rollout={**AT_ONCE, "steps": ["50% for 1h"]})
        check([put(stable.http, "old/a"), put(canary.http, "new/a"), put(other.http, "other/a")] == [200] * 3, "a need is denied")
        check([put(stable.http, "other/a"), put(other.http, "old/a"), put(alone.node.http, "old/a")] == [403] * 3, "mixed up")
        check(put(alone.node.http, "old/a", canary.env["CONSUL_HTTP_TOKEN"]) == 403, "the canary's token has the stable release's needs")
    return None


if __name__ == "__main__":
    site = Site(3)
    with site.fleet:
        sys.exit(run_cases([dependencies_name_the_service_or_the_connection,
                            enabling_acls_keeps_open_connections_and_limits_them_to_the_needs, a_stream_in_needs_leads_to_no_other_subject,
                            other_local_clients_and_the_gateway_stay_anonymous, the_token_works_on_every_node_and_is_shown_nowhere,
                            a_service_uses_only_the_sessions_that_it_has_created,
                            the_first_request_after_a_start_is_recognized, a_token_of_the_service_file_wins,
                            the_token_reaches_no_client_with_its_own_settings,
                            a_worker_registers_itself_unless_its_deployer_may_not,
                            a_deploy_token_cannot_add_permissions_that_it_lacks, the_token_ends_with_the_service,
                            isolated_services_are_recognized_during_a_canary]))
