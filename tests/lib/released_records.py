"""Records of every kind that 8efb36d0 (level 2) stores: how to write them, and how clients read them back.

released.py has the kinds of level 1. Nothing here expires, so the stored directory reads the same on any date.
Python's standard library only.
"""

import base64
import contextlib
import hashlib
import json
import os
import pathlib
import subprocess
import tempfile
import urllib.parse
from collections.abc import Iterator, Sequence
from typing import Any

import eureka_rig
import fleet_rig
import issuer
import jute
import nacos_ports
import nats_rig
import released
import rig
from released import ask
from rig import check, wait_until

CENTURY_NS = 100 * 365 * 86400 * 10**9
LISTENERS = ("zookeeper", "nats", "nats_monitor", "eureka", "loki", "gateway_tls")
STREAMS = ("ORDERS", "ORDERS-dead", "WORK", "KV_flags")
CUTS_BYTES = 8
DIGEST_EVERY = 1024  # entries; nodes compare their digests at these indices
JOB = """
name: proof
dir: .
env: {PASSWORD: "secret:shop/db"}
run: test "$(cat greeting.txt) $PASSWORD" = "hello sesame"
job: {count: 1}
"""
SERVICE = """
name: shop
dir: .
listen: none
run: exec sleep 1000000
env: {VERSION: "%d", PASSWORD: "secret:shop/db"}
rollout: {steps: [100%%], healthy: 0s, watch: 0s}
"""
# These responses are compared whole, except for the fields in VOLATILE.
COMPARED = ("/v1/session/list", "/v1/query", "/v1/event/list", "/v1/catalog/node/legacy", "/v1/coordinate/node/legacy",
            "/v1/operator/autopilot/configuration", "/v1/acl/tokens", "/v1/acl/policies", "/v1/acl/roles",
            "/v1/acl/auth-method/ci", "/v1/acl/binding-rules", "/v1/flotilla/access", "/v1/flotilla/rules",
            "/v1/flotilla/config", "/v1/flotilla/config/history/config/", "/v1/flotilla/services/cache",
            "/v1/fleet/secrets", "/v1/fleet/services/shop/releases/1", "/v1/fleet/services/shop/releases/2",
            "/v1/fleet/services/proof/releases/1")
VOLATILE = {"index", "modify_index", "ts", "cluster", "state", "alerts", "problem", "consistency", "why_not", "pause_remaining"}


class Node(fleet_rig.FleetNode):
    """A node with all the listeners that its program has. token: the management token, once there is one."""

    token = ""
    cli_prefix: Sequence[str] = ()  # a command in front of each cli() command
    zookeeper = nats = nats_monitor = eureka = loki = gateway_tls = nacos = 0

    def arguments(self, **changes: Any) -> list[str]:
        is_first, is_second = (version in pathlib.Path(self.program).parts for version in (released.FIRST, released.SECOND))
        flags = {name: f"{self.host}:{getattr(self, name)}" for name in LISTENERS[:1 if is_first else -1 if is_second else None]}
        if all(released.LEVELS.get(part, released.NEWEST) >= 5 for part in pathlib.Path(self.program).parts):
            flags["nacos"] = f"{self.host}:{self.nacos}"
        flags.update(zookeeper_tick=30000, secret_file=self.directory.parent / "secret")
        # As under flotilla dev, a node with a cuts file keeps its volumes in its data directory, even as root.
        flags.update({"fleet_ports": None} if is_first else
                     {"dns": "off", "syslog": "off", "logs_retention": "3650d", "dev_cuts": self.directory.parent / "cuts"})
        return super().arguments(**{**flags, **changes})

    def cli(self, *args: Any, stdin: str = "") -> str:
        at = args.index("--") if "--" in args else len(args)
        command = [*self.cli_prefix, self.program, *args[:at], f"--addr={self.host}:{self.http}", *args[at:]]
        done = subprocess.run(list(map(str, command)), input=stdin, text=True, capture_output=True, timeout=120,
                              env={**os.environ, "FLOTILLA_TOKEN": self.token})
        check(done.returncode == 0, f"flotilla {' '.join(map(str, args))}: {done.stdout}{done.stderr}")
        return done.stdout


class Cluster(fleet_rig.Fleet):
    """One node for each program. The caller starts them."""

    def __init__(self, programs: Sequence[pathlib.Path]):
        super().__init__(programs[0], len(programs))
        self.programs, self.start_at_once = programs, False

    def lay_out(self) -> None:
        super().lay_out()
        (self.root / "cuts").write_bytes(bytes(CUTS_BYTES))
        for i, (plain, program) in enumerate(zip(self.nodes, self.programs)):
            node = self.nodes[i] = Node(program, plain.number, (plain.http, plain.gateway, plain.peer), plain.directory, plain.peers)
            node.flags, node.nacos = plain.flags, nacos_ports.free_port()
            for name, port in zip(LISTENERS, rig.free_ports(len(LISTENERS))):
                setattr(node, name, port)

    def found(self, level: int, prefix: Sequence[str] = ()) -> None:
        """Starts a new cluster and waits until it is at this level, its data groups serve and its first node leads."""
        def is_ready(node: Node) -> bool:
            status = node.status()
            return bool(status) and status["known_leader"] and status.get("level", {"level": 1})["level"] == level

        if not (self.root / "secret").exists():
            subprocess.run([self.programs[0], "secret", "new", self.root / "secret"], check=True, capture_output=True)
        for node in self.nodes:
            node.flags = {**node.flags, "election_priority": 100 if node.number == 1 else 0}
            node.start(prefix)
        for node in self.nodes:
            wait_until(f"node {node.number} is at level {level}", lambda n=node: self.none_has_ended() and is_ready(n), rig.START_LIMIT_S, rig.LOOK_S)
            wait_until("all groups serve", lambda n=node: released.serving_groups(n), rig.START_LIMIT_S, rig.LOOK_S)
        wait_until("the first node leads", self.nodes[0].leads, rig.START_LIMIT_S, rig.LOOK_S)


@contextlib.contextmanager
def stored(program: pathlib.Path, version: str) -> Iterator[tuple[Cluster, pathlib.Path, dict]]:
    """A stopped node on the stored directory of 8efb36d0 or later, that version's backup, and what it read in the directory."""
    with Cluster([program]) as cluster:
        node = cluster.nodes[0]
        node.directory, backup, seen = released.unpack(cluster.root, version)
        node.token = seen["keys"]["token"]
        (cluster.root / "secret").chmod(0o600)
        yield cluster, backup, seen


def restore(cluster: Cluster, backup: pathlib.Path, level: int) -> Node:
    """Founds a new cluster of this level in place of the only node, which is stopped, and restores the backup into it."""
    node = cluster.nodes[0]
    node.directory, node.token, token = cluster.root / "restored", "", node.token
    cluster.found(level)
    node.cli("snapshot", "restore", backup)
    node.token = token
    return node


# ---- writing ---------------------------------------------------------------------------------------------------------

def write_consul(node: Node) -> None:
    kept, ended = (ask(node, "PUT", "/v1/session/create", {"Name": name, "Checks": [], "LockDelay": "0s"}).json()["ID"]
                   for name in ("kept", "ended"))
    for target in (f"lock/held?acquire={kept}", f"lock/free?acquire={kept}", f"lock/free?release={kept}", f"lock/lost?acquire={ended}"):
        check(ask(node, "PUT", f"/v1/kv/{target}", "owner").json(), target)
    ask(node, "PUT", f"/v1/session/destroy/{ended}")
    first, second = (ask(node, "POST", "/v1/query", {"Name": name, "Service": {"Service": "web"}}).json()["ID"] for name in ("near", "far"))
    ask(node, "PUT", f"/v1/query/{first}", {"Name": "near", "Service": {"Service": "web", "Tags": ["a"]}, "DNS": {"TTL": "5s"}})
    ask(node, "DELETE", f"/v1/query/{second}")
    ask(node, "PUT", "/v1/event/fire/deployed", "v1")
    ask(node, "PUT", "/v1/catalog/register", {"Node": "legacy", "Address": "127.0.0.9", "NodeMeta": {"rack": "7"},
                                              "Service": {"Service": "billing", "Port": 7000},
                                              "Check": {"Name": "ping", "Status": "passing"}})
    ask(node, "PUT", "/v1/coordinate/update", {"Node": "legacy", "Coord": {"Vec": [0.5] * 8, "Error": 1.5, "Height": 0.25}})
    ask(node, "PUT", "/v1/txn", [{"KV": {"Verb": "set", "Key": f"txn/{n}", "Value": "eA=="}} for n in range(3)] +
        [{"KV": {"Verb": "delete", "Key": "txn/1"}}])
    ask(node, "PUT", "/v1/operator/autopilot/configuration",
        {"LastContactThreshold": "1s", "MaxTrailingLogs": 500, "MinQuorum": 1, "ServerStabilizationTime": "3s"})
    ask(node, "PUT", "/v1/agent/check/register", {"Name": "gone", "TTL": "1h"})
    ask(node, "PUT", "/v1/agent/check/deregister/gone")
    ask(node, "PUT", "/v1/flotilla/settings/groups.replicas", {"value": 3})
    ask(node, "DELETE", "/v1/flotilla/settings/groups.replicas")
    ask(node, "PUT", "/v1/flotilla/groups/2", {"size": 3})
    ask(node, "PUT", "/v1/flotilla/rules/errors", {"query": 'count_over_time({service_name="none"}[5m]) > 1', "for": "2m"})


def write_ap_records(node: Node) -> None:
    ask(node, "PUT", "/v1/flotilla/services/cache/mode", {"mode": "AP"})
    ask(node, "PUT", "/v1/agent/service/register", {"ID": "cache-1", "Name": "cache", "Port": 6379, "Tags": ["canary"]})
    body = json.dumps({"instance": eureka_rig.instance("stock", "stock-1", lease=86400)})
    answer = rig.ask(node.eureka, "POST", "/eureka/apps/STOCK", body, {"Content-Type": "application/json"})
    check(answer.status == 204, f"Eureka registration: {answer.status} {answer.text()}")


def write_shared_config(node: Node) -> None:
    for command_line in ("share config/", "set config/ db/pool=10 db/url=one", "set config/ db/pool=20", "rollback config/",
                         "release config/ db/pool=30 --label canary", "promote config/", "release config/ db/pool=40 --label beta",
                         "withdraw config/", "release config/ db/url=two --label beta", "share other/", "unshare other/"):
        node.cli("config", *command_line.split())


def resumes(node: Node, session: list) -> bool:
    with contextlib.closing(jute.Link(node.zookeeper)) as link:
        welcome = link.connect(600_000, session=session[0], password=bytes.fromhex(session[1]))
        return welcome is not None and welcome.session == session[0] and welcome.timeout_ms > 0


def write_zookeeper_session(node: Node) -> list:
    """Returns the ID and password of a session that stays open and owns an ephemeral node."""
    with contextlib.closing(jute.Link(node.zookeeper)) as link:
        welcome = link.connect(600_000)
        # A TTL node does not expire while it has a child.
        for request in (("create", "/app/owned", b"mine", jute.OPEN, 1), ("create", "/short/child", b"", jute.OPEN, 0)):
            check(link.call(*request).error == 0, f"{request}")
    session = [welcome.session, welcome.password.hex()]
    check(resumes(node, session), "the session is resumed on a second connection")
    return session


def jetstream(link: nats_rig.Link, suffix: str, body: Any = b"") -> dict:
    answer = link.api(suffix, body)
    check(answer and "error" not in answer, f"{suffix}: {answer}")
    return answer


def publish(link: nats_rig.Link, subject: str, data: bytes, headers: dict | None = None) -> None:
    answer = json.loads(link.request(subject, data, headers).data)
    check("seq" in answer and "error" not in answer, f"{subject}: {answer}")


def pull(link: nats_rig.Link, consumer: str) -> nats_rig.Msg:
    return link.request(f"$JS.API.CONSUMER.MSG.NEXT.{consumer}", {"batch": 1})


def write_streams(node: Node) -> None:
    with nats_rig.Link(node.nats) as link:
        for config in ({"name": "ORDERS", "subjects": ["orders.>"], "duplicate_window": CENTURY_NS},
                       {"name": "WORK", "subjects": ["work"], "retention": "workqueue"}, {"name": "GONE", "subjects": ["gone"]},
                       {"name": "KV_flags", "subjects": ["$KV.flags.>"], "max_msgs_per_subject": 2, "discard": "new",
                        "allow_rollup_hdrs": True, "allow_direct": True, "deny_delete": True}):
            jetstream(link, f"STREAM.CREATE.{config['name']}", config)
        jetstream(link, "STREAM.UPDATE.GONE", {"name": "GONE", "subjects": ["gone"], "max_msgs": 5})
        jetstream(link, "STREAM.DELETE.GONE")
        for number in range(30):
            publish(link, f"orders.{number % 3}", b"order %d\xff" % number * 40 * number, {"Nats-Msg-Id": number})
        jetstream(link, "STREAM.MSG.DELETE.ORDERS", {"seq": 20})
        jetstream(link, "STREAM.PURGE.ORDERS", {"seq": 3})
        for number in range(4):
            publish(link, "work", b"task %d" % number)
            publish(link, "$KV.flags.colour", b"colour %d" % number)
        publish(link, "$KV.flags.size", b"", {"KV-Operation": "PURGE", "Nats-Rollup": "sub"})
        for stream, name in (("ORDERS", "packer"), ("ORDERS", "gone"), ("WORK", "worker")):
            config = {"durable_name": name, "ack_policy": "explicit", "ack_wait": CENTURY_NS,
                      "metadata": {"dead_letter": "true"} if name == "packer" else {}}
            jetstream(link, f"CONSUMER.DURABLE.CREATE.{stream}.{name}", {"stream_name": stream, "config": config})
        jetstream(link, "CONSUMER.DELETE.ORDERS.gone")
        link.request(pull(link, "WORK.worker").reply, "+ACK")
        delivered = [pull(link, "ORDERS.packer") for _ in range(6)]
        for message, verdict in zip(delivered, ("+ACK", None, "+ACK", "+TERM", "-NAK")):
            if verdict:
                link.request(message.reply, verdict)
        pull(link, "ORDERS.packer")  # the redelivery
        wait_until("the dead letter is stored", lambda: link.api("STREAM.INFO.ORDERS-dead").get("state", {}).get("messages") == 1)


def write_deployments(node: Node) -> None:
    node.cli("secret", "set", "unused", stdin="x")
    node.cli("secret", "remove", "unused")
    for value in ("first", "sesame"):
        node.cli("secret", "set", "shop/db", stdin=value)
    with tempfile.TemporaryDirectory() as home:
        file = pathlib.Path(home) / "flotilla.yaml"
        (file.parent / "greeting.txt").write_text("hello")
        for text in (SERVICE % 1, SERVICE % 2, JOB):
            file.write_text(text)
            node.cli("deploy", file)
    for command_line in ("job run proof", "stop shop", "drain n1 --detach", "drain n1 --undo"):
        node.cli(*command_line.split())


def write_access(node: Node, now_s: int) -> str:
    """Anonymous clients stay allowed. Returns the secret of a token that may not read lock/."""
    with tempfile.TemporaryDirectory() as home:
        node.cli("access", "init", "--allow", "--save", f"{home}/token")
        node.token = pathlib.Path(home, "token").read_text().strip()
        key = issuer.Key(pathlib.Path(home), "Ed25519")
        bearer = key.sign("EdDSA", {"iat": now_s, "exp": now_s + 3600, "sub": "builder"})
    ask(node, "PUT", "/v1/acl/policy", {"Name": "no-locks", "Rules": 'key_prefix "lock/" { policy = "deny" }'})
    ask(node, "DELETE", "/v1/acl/policy/" + ask(node, "PUT", "/v1/acl/policy", {"Name": "gone"}).json()["ID"])
    ask(node, "PUT", "/v1/acl/role", {"Name": "visitor", "Policies": [{"Name": "no-locks"}], "ServiceIdentities": [{"ServiceName": "web"}]})
    ask(node, "PUT", "/v1/acl/auth-method", {"Name": "ci", "Type": "jwt", "Config": {"JWTValidationPubKeys": [key.pem]}})
    ask(node, "PUT", "/v1/acl/binding-rule", {"AuthMethod": "ci", "BindType": "role", "BindName": "visitor"})
    ask(node, "POST", "/v1/acl/login", {"AuthMethod": "ci", "BearerToken": bearer})
    for default in ("deny", "allow"):
        ask(node, "PUT", "/v1/flotilla/access", {"default": default})
    return ask(node, "PUT", "/v1/acl/token", {"Description": "visitor", "Roles": [{"Name": "visitor"}]}).json()["SecretID"]


def write(node: Node, now_s: int) -> dict:
    """Writes records of all kinds of levels 1 and 2. now_s: the node's time. Returns the keys that read() needs."""
    released.write(node)
    write_consul(node)
    write_ap_records(node)
    write_shared_config(node)
    session = write_zookeeper_session(node)
    write_streams(node)
    write_deployments(node)
    return {"session": session, "visitor": write_access(node, now_s), "token": node.token}


def write_telemetry(node: Node, text: str, at_ns: int) -> None:
    streams = [{"stream": {"service_name": "till", "zone": zone},
                "values": [[str(at_ns + n), f"level=info msg={text} number={n}", {"trace_id": f"{n:032x}"}] for n in range(20)]}
               for zone in "ab"]
    answer = rig.ask(node.loki, "POST", "/loki/api/v1/push", json.dumps({"streams": streams}), {"Content-Type": "application/json"})
    check(answer.status == 204, f"push: {answer.status} {answer.text()}")


def write_past_next_digest(node: Node) -> None:
    """Writes until the log of the cluster's state has passed the next index at which nodes compare their digests."""
    count = DIGEST_EVERY - node.wait_status()["indices"]["last"] % DIGEST_EVERY + 1
    request = b"PUT /v1/kv/filler HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx"
    written = rig.talk(node.http, request * count).count(b"HTTP/1.1 200")
    check(written == count, f"{written} of {count} writes were acknowledged")


# ---- reading ---------------------------------------------------------------------------------------------------------

def without(value: Any, names: set[str]) -> Any:
    if isinstance(value, dict):
        return {name: without(inner, names) for name, inner in value.items() if name not in names}
    return [without(inner, names) for inner in value] if isinstance(value, list) else value


def read_streams(node: Node, names: Sequence[str] = STREAMS) -> dict:
    seen = {}
    with nats_rig.Link(node.nats) as link:
        for name in names:
            info = jetstream(link, f"STREAM.INFO.{name}")
            messages = [link.api(f"STREAM.MSG.GET.{name}", {"seq": seq}).get("message") for seq in range(1, info["state"]["last_seq"] + 1)]
            for message in filter(None, messages):
                message["data"] = hashlib.sha256(base64.b64decode(message.get("data", ""))).hexdigest()
            seen[name] = {"config": info["config"], "counts": info["state"], "messages": messages,
                          "consumers": without(jetstream(link, f"CONSUMER.LIST.{name}")["consumers"], VOLATILE)}
    return seen


def read_telemetry(node: Node, at_ns: int) -> list:
    query = urllib.parse.urlencode({"query": '{service_name="till"}', "limit": 1000, "start": at_ns, "end": at_ns + 3600 * 10**9})
    streams = ask(node, "GET", f"/loki/api/v1/query_range?{query}").json()["data"]["result"]
    return sorted([at, stream["stream"]["zone"], stream["stream"]["trace_id"], text] for stream in streams for at, text in stream["values"])


def read(node: Node, keys: dict) -> dict:
    """What clients see of the records that write() made."""
    seen = {target: without(ask(node, "GET", target).json(), VOLATILE) for target in COMPARED}
    # This policy is built into the program since feature version 4, and is not a record.
    seen["/v1/acl/policies"] = [one for one in seen["/v1/acl/policies"] if one["Name"] != "builtin/global-read-only"]
    stock = rig.ask(node.eureka, "GET", "/eureka/apps/STOCK/stock-1", headers={"Accept": "application/json"})
    seen.update(first=released.read(node), streams=read_streams(node),
                eureka=stock.status == 200 and without(stock.json(), {"leaseInfo", "lastUpdatedTimestamp", "actionType"}),
                visitor=[rig.ask(node.http, "GET", f"/v1/kv/{key}", headers={"X-Consul-Token": keys["visitor"]}).status
                         for key in ("lock/held", "large")],
                shop=ask(node, "GET", "/v1/fleet/services/shop").json()["state"])
    return seen


def noted_digests(node: Node) -> list[int]:
    """The digests of the cluster's state that the node computed at multiples of DIGEST_EVERY since its start."""
    return [mark["digest"] for mark in ask(node, "GET", "/commands/hash").json()["digests"][:-1]]  # the last is the present one


def group_digests(node: Node, program: pathlib.Path) -> dict[str, str]:
    """The digests of the node's replicas of the data groups, as this program reads them from their snapshots."""
    digests = {}
    for group in wait_until("all groups serve", lambda: released.serving_groups(node)):
        answer = ask(node, "GET", f"/v1/flotilla/groups/{group}/snapshot")
        with tempfile.NamedTemporaryFile() as file:
            file.write(answer.body[:int(answer.headers.get("X-Flotilla-Size", len(answer.body)))])
            file.flush()
            rows = subprocess.run([program, "snapshot", "inspect", file.name, "--json"], capture_output=True, check=True).stdout
        digests[str(group)] = next(row["digest"] for row in map(json.loads, rows.splitlines()) if "digest" in row)
    return digests
