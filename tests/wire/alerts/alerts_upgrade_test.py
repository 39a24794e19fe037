#!/usr/bin/env python3
"""Alerting rules keep working while nodes of 8efb36d0 and new nodes run side by side. alerts_upgrade_test.py PROGRAM.

The first cases are the stages of one upgrade, so each depends on those before it. The last case has nodes of 472fc8fa."""

import http.server
import json
import pathlib
import subprocess
import sys
import threading
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import released  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

NEW = pathlib.Path(sys.argv[1]).resolve()
LIMIT_S = 90
shared: dict[str, Any] = {}
notified: set[tuple[str, str]] = set()


class Webhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        notified.update((alert["labels"]["alertname"], alert["status"]) for alert in body["alerts"])
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        pass


def run(node: Any, *args: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([NEW, *args, f"--addr=127.0.0.1:{node.http}"], capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=120)


def must(node: Any, *args: str) -> None:
    wait_until(" ".join(args), lambda: run(node, *args).returncode == 0, LIMIT_S, 0.3)


def set_rule(node: Any, name: str, query: str) -> None:
    must(node, "rules", "set", name, query, "--every", "300ms", "--webhook", shared["url"])


def rules(node: Any) -> list[dict[str, Any]]:
    return rig.ask(node.http, "GET", "/v1/flotilla/rules?stale").json()["rules"]


def expect(name: str, status: str) -> None:
    wait_until(f"{name} is reported as {status}", lambda: (name, status) in notified, LIMIT_S)


def upgrade(node: Any) -> None:
    check(node.stop() == 0, node.log()[-2000:])
    node.program = NEW
    node.start()
    shared["cluster"].wait_leader()


def old_and_new_nodes_evaluate_each_others_rules() -> None:
    old, _, new = nodes = shared["cluster"].nodes
    set_rule(old, "from-old", "vector(1)")
    upgrade(new)
    set_rule(new, "from-new", "vector(1)")
    expect("from-old", "firing")
    expect("from-new", "firing")
    wait_until("both rules fire on every node", lambda: all([rule["state"] for rule in rules(node)] == ["firing"] * 2 for node in nodes), LIMIT_S)


def what_an_old_node_cannot_read_is_rejected() -> None:
    new = shared["cluster"].nodes[2]
    for args in (("receivers", "set", "team", shared["url"]), ("silences", "add", "from-old"), ("rules", "enable", "flotilla-disk-space"),
                 ("rules", "set", "labelled", "vector(1)", "--label", "a=b")):
        wait_until(f"{args} is rejected", lambda: "higher feature version" in run(new, *args).stderr, LIMIT_S, 0.3)


def a_new_sender_takes_over_the_old_rules() -> None:
    first, second, _ = shared["cluster"].nodes
    upgrade(first)
    wait_until("the new sender has delivered both alerts", lambda: all("last_success" in rule["delivery"] for rule in rules(first)), LIMIT_S)
    set_rule(first, "from-old", "vector(1) > 2")
    expect("from-old", "resolved")
    upgrade(second)
    must(first, "members", "level", "--raise")
    must(first, "receivers", "set", "team", shared["url"])
    must(first, "rules", "rm", "from-new")
    expect("from-new", "resolved")


def an_upgraded_node_sends_the_rules_that_the_sender_lacks() -> str | None:
    if (old := released.program(released.THIRD)) is None:
        return released.why_missing()
    if "cluster" in shared:
        shared["cluster"].kill_all()
    with rig.Cluster(old, 3) as cluster:
        new = cluster.nodes[2]
        released.replace(cluster, new, NEW)
        must(new, "receivers", "set", "default", shared["url"])
        for args in (["--match", "a=b"], ["--repeat", "1h"], ["--routing-key", "key"]):
            check("higher feature version" in run(new, "receivers", "set", "newer", shared["url"], *args).stderr, f"{args} is accepted")
        must(new, "rules", "enable", "flotilla-breaker-forced", "--every", "300ms")
        for order, status in (("open", "firing"), ("auto", "resolved")):
            body = json.dumps({"service": "pay", "order": order})
            wait_until("the breaker is set", lambda: rig.ask(new.http, "PUT", "/v1/flotilla/breakers", body).status == 200, LIMIT_S, 0.3)
            expect("flotilla-breaker-forced", status)
            if status == "firing":
                wait_until("the alert is listed", lambda: "flotilla-breaker-forced" in run(new, "alerts", "ls").stdout, LIMIT_S, 0.3)
    return None


def main() -> int:
    old = released.program(released.SECOND)
    if old is None and released.program(released.THIRD) is None:
        return rig.skip_all(released.why_missing())
    webhook = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Webhook)
    threading.Thread(target=webhook.serve_forever, daemon=True).start()
    shared["url"] = f"http://127.0.0.1:{webhook.server_address[1]}/hook"
    if old is None:
        return rig.run_cases([an_upgraded_node_sends_the_rules_that_the_sender_lacks])
    with rig.Cluster(old, 3) as shared["cluster"]:
        return rig.run_cases([old_and_new_nodes_evaluate_each_others_rules, what_an_old_node_cannot_read_is_rejected, a_new_sender_takes_over_the_old_rules,
                              an_upgraded_node_sends_the_rules_that_the_sender_lacks])


if __name__ == "__main__":
    sys.exit(main())
