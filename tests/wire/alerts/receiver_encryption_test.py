#!/usr/bin/env python3
"""The URLs and signing secrets of receivers are stored encrypted. receiver_encryption_test.py PROGRAM.

The cases build on each other."""

import http.server
import json
import pathlib
import signal
import subprocess
import sys
import threading
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from rig import Cluster, Node, ask, check, run_cases, server_error, until_accepted, wait_until  # noqa: E402

TOKEN, SIGNING_SECRET = "q7Zk2VxW9pLm4RtB", "SECh3Jd8NcY5uGf1"
LIMIT_S = 90
shared: dict[str, Any] = {}
received: list[tuple[str, str]] = []


class Mock(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        received.append((self.path, self.rfile.read(int(self.headers["Content-Length"])).decode()))
        self.send_response(200)
        self.send_header("Content-Length", "11")
        self.end_headers()
        self.wfile.write(b'{"code": 0}')

    def log_message(self, *_: Any) -> None:
        pass


def run(*args: Any, node: Node | None = None) -> str:
    where = [f"--addr=127.0.0.1:{node.http}"] if node else []
    done = until_accepted(f"{args}", lambda: subprocess.run([sys.argv[1], *args, *where], capture_output=True, text=True, check=False),
                          lambda done: done.stderr if done.returncode != 0 and "leader" in done.stderr else "")
    check(done.returncode == 0, f"{args}: {done.stdout} {done.stderr}")
    return done.stdout


def put(node: Node, path: str, body: Any) -> None:
    response = until_accepted(path, lambda: ask(node.http, "PUT", f"/v1/flotilla/{path}", json.dumps(body)), server_error)
    check(response.status == 200, response.text())


def add_receiver(node: Node) -> None:
    put(node, "alerts/receivers/on-call", {"url": f"http://127.0.0.1:{shared['port']}/{TOKEN}", "format": "feishu", "secret": SIGNING_SECRET})


def listed(node: Node, kind: str) -> dict[str, Any]:
    """The node's first receiver or stored rule, or {}."""
    return next((one for one in ask(node.http, "GET", "/v1/flotilla/alerts?stale").json().get(kind, []) if not one.get("builtin")), {})


def wait_encrypted(nodes: list[Node]) -> None:
    for node in nodes:
        wait_until("the receiver is encrypted", lambda n=node: (found := listed(n, "receivers")).get("encrypted") and not found["problem"], LIMIT_S)


def check_delivery(node: Node) -> None:
    received.clear()
    run("receivers", "test", "on-call", node=node)
    check(any(path == f"/{TOKEN}" and "sign" in json.loads(body) for path, body in received), f"{received}")


def has_credentials(file: pathlib.Path) -> bool:
    content = file.read_bytes()
    return TOKEN.encode() in content or SIGNING_SECRET.encode() in content


def reload_secret() -> None:
    for node in shared["cluster"].nodes:
        count = node.log().count("secret_reloaded")
        node.process.send_signal(signal.SIGHUP)
        wait_until("the secret is reloaded", lambda n=node, c=count: n.log().count("secret_reloaded") > c, LIMIT_S)


def restart() -> None:
    cluster = shared["cluster"]
    cluster.kill_all()
    for node in cluster.nodes:
        node.start(secret_file=shared["secret"])
    cluster.wait_settled()


def no_file_contains_the_credentials() -> None:
    cluster = shared["cluster"]
    add_receiver(cluster.nodes[1])
    for node in cluster.nodes:
        wait_until("the node has the receiver", lambda n=node: listed(n, "receivers"), LIMIT_S)
        check_delivery(node)
    run("snapshot", "save", cluster.root / "backup", node=cluster.nodes[0])
    cluster.kill_all()
    files = [file for file in cluster.root.rglob("*") if file.is_file()]
    exposed = [file for file in files if has_credentials(file)]
    check(any(b"dest.on.call" in file.read_bytes() for file in files if cluster.nodes[0].directory in file.parents), "the name is not found")
    restart()
    check(not exposed, f"{exposed}")


def receivers_survive_a_rotation_of_the_cluster_secret() -> None:
    shared["old"] = shared["secret"].read_text()
    for step in ("add", "switch", "drop"):
        run("secret", "rotate", shared["secret"], step)
        reload_secret()
        wait_encrypted(shared["cluster"].nodes)
    restart()
    check_delivery(shared["cluster"].nodes[2])


def an_older_backup_needs_the_older_secret() -> None:
    cluster = shared["cluster"]
    node = cluster.nodes[0]
    run("snapshot", "restore", cluster.root / "backup", node=node)
    wait_until("the problem is listed", lambda: "different cluster secret" in run("receivers", "ls", node=node), LIMIT_S)
    put(node, "rules/always", {"query": "vector(1)", "every": "300ms", "receiver": "on-call"})
    wait_until("the rule shows the problem", lambda: "different cluster secret" in listed(node, "rules").get("problem", ""), LIMIT_S)
    shared["secret"].write_text(shared["secret"].read_text() + shared["old"])
    reload_secret()
    wait_encrypted(cluster.nodes)
    wait_until("the alert arrives", lambda: any(path == f"/{TOKEN}" and "always" in body for path, body in received), LIMIT_S)
    for node in cluster.nodes:
        check(node.stop() == 0, node.log()[-2000:])


def a_node_without_a_secret_encrypts_receivers_once_it_has_one() -> None:
    with Cluster(sys.argv[1], size=1) as cluster:
        (node,) = cluster.nodes
        add_receiver(node)
        check_delivery(node)
        check(listed(node, "receivers")["encrypted"] is False, "the receiver is listed as encrypted")
        check(node.stop() == 0, node.log()[-2000:])
        node.start(secret_file=shared["secret"])
        wait_encrypted([node])
        check_delivery(node)
        run("snapshot", "save", cluster.root / "backup", node=node)
        check(not has_credentials(cluster.root / "backup"), "the backup has the credentials")


def main() -> int:
    mock = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Mock)
    threading.Thread(target=mock.serve_forever, daemon=True).start()
    with Cluster(sys.argv[1], start=False) as cluster:
        shared.update(cluster=cluster, secret=cluster.root / "secret", port=mock.server_address[1])
        run("secret", "new", shared["secret"])
        restart()
        return run_cases([no_file_contains_the_credentials, receivers_survive_a_rotation_of_the_cluster_secret,
                          an_older_backup_needs_the_older_secret, a_node_without_a_secret_encrypts_receivers_once_it_has_one])


if __name__ == "__main__":
    sys.exit(main())
