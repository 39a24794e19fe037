#!/usr/bin/env python3
"""Heartbeats arrive as long as one node runs. heartbeat_test.py PROGRAM.

The cases build on each other."""

import json
import pathlib
import subprocess
import sys
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from rig import Cluster, Node, ask, check, run_cases, server_error, until_accepted, wait_until  # noqa: E402
from webhook import Webhook  # noqa: E402

LIMIT_S = 90
RULE = "flotilla-heartbeat"
shared: dict[str, Any] = {}
webhook = Webhook()


def put(path: str, body: Any) -> None:
    response = until_accepted(path, lambda: ask(shared["nodes"][0].http, "PUT", f"/v1/flotilla/alerts/{path}", json.dumps(body)), server_error)
    check(response.status == 200, response.text())


def rule(node: Node) -> dict[str, Any]:
    return next(one for one in ask(node.http, "GET", "/v1/flotilla/alerts?stale").json()["rules"] if one["name"] == RULE)


def wait_heartbeats(sender: Node) -> None:
    def count() -> int:
        return sum(f":{sender.http}/" in body["externalURL"] for body in webhook.bodies("/heartbeat"))

    before = count()
    wait_until(f"node {sender.number} sends heartbeats", lambda: count() >= before + 3, LIMIT_S, 0.1)


def the_receiver_named_heartbeat_turns_it_on() -> None:
    node = shared["nodes"][0]
    put("receivers/default", {"url": webhook.url("/default")})
    check(rule(node)["state"] == "inactive", "the default receiver activates the heartbeat")
    put("receivers/heartbeat", {"url": webhook.url("/heartbeat")})
    (alert,) = wait_until("a heartbeat arrives", lambda: webhook.bodies("/heartbeat"), LIMIT_S, 0.1)[0]["alerts"]
    check(alert["status"] == "firing" and alert["labels"] == {"alertname": RULE, "severity": "none"}, f"{alert}")
    put(f"builtin/{RULE}", {"every": "200ms"})
    wait_heartbeats(node)
    check(not webhook.alerts("/default", RULE), "the default receiver got a heartbeat")


def the_heartbeat_is_not_listed_as_an_alert() -> None:
    node = shared["nodes"][0]
    found = rule(node)
    check(found["state"] == "ok" and not found["alerts"] and "last_success" in found["delivery"], f"{found}")
    for command in ("status", "changes"):
        output = subprocess.run([sys.argv[1], command, f"--addr=127.0.0.1:{node.http}"], capture_output=True, text=True).stdout
        check(output and f"rule {RULE}" not in output, output)


def a_rejected_heartbeat_is_shown_and_retried() -> None:
    node = shared["nodes"][0]
    webhook.rejecting.add("/heartbeat")
    wait_until("the failure is shown", lambda: "status 503" in rule(node)["problem"], LIMIT_S, 0.1)
    webhook.rejecting.clear()
    wait_heartbeats(node)


def the_last_node_sends_heartbeats_also_after_a_restart() -> None:
    *others, last = shared["nodes"]
    wait_until("the node has the options", lambda: rule(last)["every"] == "200ms", LIMIT_S, 0.1)
    for node in others:
        node.kill()
    wait_heartbeats(last)
    check(last.stop() == 0, last.log()[-2000:])
    last.start()
    wait_until("the node evaluates the rule", lambda: last.status() and rule(last)["state"] == "ok", LIMIT_S, 0.1)
    wait_heartbeats(last)


def main() -> int:
    with Cluster(sys.argv[1]) as cluster:
        shared.update(nodes=cluster.nodes)
        return run_cases([the_receiver_named_heartbeat_turns_it_on, the_heartbeat_is_not_listed_as_an_alert,
                          a_rejected_heartbeat_is_shown_and_retried, the_last_node_sends_heartbeats_also_after_a_restart])


if __name__ == "__main__":
    sys.exit(main())
