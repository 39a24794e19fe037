#!/usr/bin/env python3
"""Rules at full size, and through an upgrade. rules_witness.py PROGRAM DIRECTORY

DIRECTORY is dist/rules of https://github.com/samber/awesome-prometheus-alerts."""

import collections
import datetime
import json
import pathlib
import shutil
import sys
import time
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import released  # noqa: E402
import rules_rig  # noqa: E402
from rig import Cluster, Node, ask, check, run_cases, wait_until  # noqa: E402
from rules_rig import prometheus, rules, write  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
COPIES = 3
ALERTS = 30000


def until(what: str, condition: Any, limit_s: float = 180) -> Any:
    return wait_until(what, condition, limit_s, 1)


def command(node: Node, *args: str) -> str:
    return rules_rig.command(PROGRAM, node, *args)


def seconds_of(stamp: str) -> float:
    return datetime.datetime.fromisoformat(stamp.replace("Z", "+00:00")).timestamp()


def the_collection_is_imported_whole_and_evaluated_on_time() -> None:
    expected = COPIES * sum(path.read_text().count("- alert:") for path in pathlib.Path(sys.argv[2]).rglob("*.yml"))
    with Cluster(PROGRAM, 1) as cluster:
        (node,) = cluster.nodes
        for copy in range(COPIES):
            shutil.copytree(sys.argv[2], cluster.root / "rules" / str(copy))
        for _ in range(2):
            began = time.time()
            results = collections.Counter(row["result"] for row in json.loads(command(node, "rules", "import", str(cluster.root / "rules"), "--json")))
            print(f"# {dict(results)} in {time.time() - began:.0f} s")
            check(results == {"imported": expected} and len(rules(node)) == expected, f"{results}")
        until("every rule is evaluated", lambda: all(rule["health"] != "unknown" for rule in rules(node).values()))
        failing = {name: rule["problem"] for name, rule in rules(node).items() if rule["health"] != "ok"}
        check(not failing, f"{failing}")

        def is_on_time() -> bool:
            now = time.time()
            ages = [now - seconds_of(rule["lastEvaluation"]) for group in prometheus(node, "rules")["groups"] for rule in group["rules"]]
            per_second = collections.Counter(int(age) for age in ages)
            return max(ages) < 17 and max(per_second.values()) < expected / 8 and not any(rule["late"] for rule in rules(node).values())

        until("the evaluations are on time and spread over the interval", is_on_time)


def a_rule_has_tens_of_thousands_of_alerts() -> None:
    with Cluster(PROGRAM, 1) as cluster:
        (node,) = cluster.nodes
        for start in range(0, ALERTS, 1000):
            write(node, [({"__name__": "machine_up", "host": f"host-{i}", "rack": f"rack-{i // 40}", "note": "x" * 200}, 0)
                         for i in range(start, min(start + 1000, ALERTS))])
        command(node, "silences", "add", "down", "rack=~rack-1.*")
        command(node, "rules", "set", "down", "machine_up == 0", "--annotation", "summary={{ $labels.host }} is {{ $value }}")
        until("all alerts fire", lambda: rules(node, "limit_alerts=0")["down"]["alert_count"] == ALERTS)
        check(len(json.loads(command(node, "alerts", "ls", "--json"))) == ALERTS, "the CLI")
        until("all alerts are series", lambda: [one["value"][1] for one in prometheus(node, "query", ("query", "count(ALERTS)"))["result"]] == [str(ALERTS)])
        since = rules(node, "limit_alerts=1")["down"]["alerts"][0]["since"]
        print(f"# the snapshot has {len(ask(node.http, 'GET', '/v1/snapshot').body)} bytes")
        node.kill()
        node.start()
        cluster.wait_leader()
        until("the alerts are restored", lambda: [alert["since"] for alert in rules(node)["down"]["alerts"]] == [since] * ALERTS)


def slow_rules_are_a_problem() -> None:
    with Cluster(PROGRAM, 1) as cluster:
        (node,) = cluster.nodes
        for number in range(16):
            command(node, "rules", "set", f"slow-{number}", "max_over_time(sum(vector(time()) % 7)[20d:1s]) > 9", "--every", "100ms")
        until("the problem is listed", lambda: "rules_late" in ask(node.http, "GET", "/v1/flotilla/problems").text())


def alerts_survive_an_upgrade_from_the_released_version() -> None:
    webhook = rules_rig.Webhook()
    with Cluster(released.program(released.THIRD), 1) as cluster:
        (node,) = cluster.nodes
        command(node, "rules", "set", "pending", "depth > 5", "--for", "5m", "--every", "1s")
        command(node, "rules", "set", "firing", "depth > 5", "--every", "1s", "--webhook", webhook.url)
        command(node, "rules", "set", "logs", 'absent_over_time({job="shop"}[5m])', "--every", "1s")
        until("the rules are evaluated", lambda: rules(node)["pending"]["state"] == "ok")
        write(node, [({"__name__": "depth", "job": "shop"}, 9)])
        until("the alert is stored as delivered", lambda: "last_success" in rules(node)["firing"]["delivery"] and rules(node)["pending"]["alerts"])
        since = seconds_of(rules(node)["pending"]["alerts"][0]["since"])
        for _ in range(2):
            released.replace(cluster, node, PROGRAM)
            (alert,) = until("the alert is pending", lambda: rules(node)["pending"]["alerts"])
            check(abs(seconds_of(alert["since"]) - since) < 2, f"{alert} {since}")
            command(node, "members", "level", "--raise")
            until("the LogQL rule still fires", lambda: rules(node)["logs"]["state"] == "firing")
        write(node, [({"__name__": "depth", "job": "shop"}, 0)])
        until("the alert resolves", lambda: webhook.got("resolved"))
        check(len(webhook.got("firing")) == 1, f"{webhook.alerts}")


if __name__ == "__main__":
    sys.exit(run_cases([the_collection_is_imported_whole_and_evaluated_on_time, a_rule_has_tens_of_thousands_of_alerts, slow_rules_are_a_problem,
                        alerts_survive_an_upgrade_from_the_released_version]))
