#!/usr/bin/env python3
"""Replays the requests that the applications of examples/spring sent, each with its own token, and checks what they depend on.

Usage: spring_replay_test.py PROGRAM. tests/witness/spring_record.py makes the recordings.
"""

import base64
import gzip
import http.server
import json
import pathlib
import re
import sys
import threading
from typing import Any

TESTS = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TESTS / "lib"))
import jute  # noqa: E402
import rig  # noqa: E402
import spring_rig  # noqa: E402
from eureka_rig import hash_code, instances_of  # noqa: E402
from rig import check, wait_until  # noqa: E402
from spring_rig import ADDRESS, DUBBO_PORT, HOST, PORTS  # noqa: E402

NO_NODE, NO_WATCHER = -101, -121
# The mirror writes in the background, so these requests may find a znode or a watch sooner or later than in the recording.
TIMING_DEPENDENT = {"exists": NO_NODE, "get": NO_NODE, "children": NO_NODE, "children2": NO_NODE, "check_watches": NO_WATCHER}
SPRING_PAYLOAD = "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance"
DUBBO_PAYLOAD = "org.apache.dubbo.registry.zookeeper.ZookeeperInstance"
Line = dict[str, Any]


class Healthy(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200 if self.path == "/actuator/health" else 404)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


class Replay:
    def __init__(self, node: spring_rig.Node, recording: str, orders_port: int) -> None:
        self.node, self.tokens, self.orders_port = node, spring_rig.prepare(node), orders_port
        self.sessions: dict[int, jute.Link] = {}
        self.indexes: dict[str, str] = {}
        self.lines = [self.localize(text) for text in (TESTS / f"wire/clients/spring/{recording}.jsonl").read_text().splitlines()]

    def localize(self, text: str) -> Line:
        text = re.sub(rf"\b{PORTS['orders']}\b", str(self.orders_port), text).replace(HOST, "localhost").replace(ADDRESS, "127.0.0.1")
        for placeholder, secret in spring_rig.credentials(self.tokens[json.loads(text)["client"]]).items():
            text = text.replace(placeholder, secret)
        return json.loads(text)

    def keep_sessions_alive(self) -> None:
        for session in self.sessions.values():
            session.call("ping")

    def send_http(self, line: Line) -> Any:
        """Returns the parsed response, if it is JSON. Blocking queries are shortened."""
        self.keep_sessions_alive()
        method, target, headers, body = line["http"]
        path = target.partition("?")[0]
        target = re.sub(r"wait=\d+s", "wait=10ms", target).replace("$INDEX", self.indexes.get(path, "1"))
        answer = rig.ask(self.node.http if path.startswith("/v1/") else self.node.eureka, method, target, body.encode() or None, headers)
        check(answer.status == line["result"], f"{line}: {answer.status} {answer.text()}")
        if method == "GET" and path.startswith(("/v1/kv/", "/v1/catalog/", "/v1/health/")):
            self.indexes[path] = answer.headers["X-Consul-Index"]
        response = gzip.decompress(answer.body) if answer.headers.get("Content-Encoding") == "gzip" else answer.body
        return json.loads(response) if response and "json" in answer.headers.get("Content-Type", "") else None

    def send_zookeeper(self, line: Line) -> None:
        if line["session"] not in self.sessions:
            self.sessions[line["session"]] = jute.Link(self.node.zookeeper)
            self.sessions[line["session"]].connect(40000)
        name, *fields = line["zookeeper"]
        fields = [value.encode() if kind == "d" and value is not None else value for kind, value in zip(jute.REQUESTS[name][1], fields)]
        error = self.sessions[line["session"]].call(name, *fields).error
        check(error in ((0, TIMING_DEPENDENT[name]) if name in TIMING_DEPENDENT else (line["result"],)), f"{line}: {error}")
        if name == "close":
            self.sessions.pop(line["session"]).close()

    def repeat_request(self, client: str, part: str) -> Any:
        """Sends the client's last recorded HTTP request whose target contains `part`."""
        return self.send_http([line for line in self.lines if line["client"] == client and "http" in line and part in line["http"][1]][-1])

    def children(self, client: str, path: str) -> dict[str, bytes]:
        """Reads the children of a znode in the session in which the client listed them. Empty if it never did."""
        for line in self.lines:
            if line["client"] == client and line.get("zookeeper", [])[:2] in (["children", path], ["children2", path]):
                session = self.sessions[line["session"]]
                return {name: session.call("get", f"{path}/{name}", False).body[0] for name in session.call("children", path, False).body[0]}
        return {}

    def curator_instances(self, client: str, service: str) -> list[tuple[str, int]]:
        return [(one["payload"]["@class"], one["port"]) for one in map(json.loads, self.children(client, f"/services/{service}").values())]

    def check_eureka_list(self) -> None:
        def orders() -> Any:
            listed = next(self.send_http(line) for line in self.lines if line.get("http", [])[:2] == ["GET", "/eureka/apps/"])["applications"]
            instances = instances_of(listed).values()
            check(hash_code(instances) == listed["apps__hashcode"], listed)
            return [one for one in instances if one["vipAddress"] == "orders" and one["status"] == "UP"]

        found = [(one["hostName"], one["port"], one["securePort"]["@enabled"]) for one in wait_until("orders passes its check", orders, 60)]
        check(found == [("localhost", {"$": self.orders_port, "@enabled": "true"}, "false")], found)

    def check_lookups(self) -> None:
        """Each application finds the one that it calls, and nothing else under that name."""
        self.check_eureka_list()
        stock = [(row["Service"]["Address"], row["Service"]["Port"]) for row in self.repeat_request("orders", "/v1/health/service/stock")]
        check(stock == [("localhost", PORTS["stock"])], stock)
        billing = self.curator_instances("stock", "billing")
        check(billing == [(SPRING_PAYLOAD, PORTS["billing"])], billing)
        providers = list(self.children("billing", "/dubbo/example.TaxService/providers"))
        check(len(providers) == 1 and f"127.0.0.1%3A{DUBBO_PORT}" in providers[0], providers)
        if any("/services/tax" in line.get("zookeeper", []) for line in self.lines if line["client"] == "billing"):
            tax = self.curator_instances("billing", "tax")
            check(tax == [(DUBBO_PAYLOAD, DUBBO_PORT)], tax)

    def change_configuration(self, line: Line) -> None:
        prefix = "/v1/kv/config/orders/"
        before = int(self.indexes[prefix])
        self.send_http(line)
        keys = {row["Key"]: base64.b64decode(row["Value"]) for row in self.repeat_request("orders", prefix)}
        check(keys == {"config/orders/shop.currency": b"USD"} and int(self.indexes[prefix]) > before, (keys, before, self.indexes))

    def services(self) -> set[str]:
        return set(rig.ask(self.node.http, "GET", "/v1/catalog/services", headers={"X-Consul-Token": self.tokens["operator"]}).json())

    def run(self) -> None:
        self.send_http(self.lines[0])
        wait_until("billing is mirrored", lambda: "/services/billing/" in self.node.command(self.tokens["operator"], "zk", "ls", "-r"))
        for line in self.lines[1:]:
            if line["client"] == "operator":
                self.check_lookups()
                self.change_configuration(line)
            elif "http" in line:
                self.send_http(line)
            else:
                self.send_zookeeper(line)
        wait_until("the applications have deregistered", lambda: self.services() - {"consul"} == {"billing"})


def replay(recording: str) -> None:
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Healthy) as orders, spring_rig.Cluster(sys.argv[1], 1) as cluster:
        threading.Thread(target=orders.serve_forever, daemon=True).start()
        try:
            Replay(cluster.nodes[0], recording, orders.server_address[1]).run()
        finally:
            orders.shutdown()


def boot_2_7_with_cloud_2021_and_dubbo_2_7() -> None:
    replay("boot-2.7")


def boot_3_5_with_cloud_2025_and_dubbo_3_3() -> None:
    replay("boot-3.5")


def boot_4_2_with_cloud_2026() -> None:
    replay("boot-4.2")


if __name__ == "__main__":
    sys.exit(rig.run_cases([boot_2_7_with_cloud_2021_and_dubbo_2_7, boot_3_5_with_cloud_2025_and_dubbo_3_3, boot_4_2_with_cloud_2026]))
