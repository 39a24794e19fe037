#!/usr/bin/env python3
"""The built-in alerting rules match the metrics that real nodes store. builtin_rules_test.py PROGRAM.

A condition that takes minutes or a broken machine to cause is checked with another threshold."""

import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.parse
from collections.abc import Callable
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates  # noqa: E402
from fleet_rig import RUN, Fleet  # noqa: E402
from nats_rig import Link, wait_serving  # noqa: E402
from rig import ask, check, free_ports, run_cases, server_error, until_accepted, wait_until  # noqa: E402

LIMIT_S = 120
shared: dict[str, Any] = {}


def rule(name: str) -> dict[str, Any]:
    rules = ask(shared["node"].http, "GET", "/v1/flotilla/alerts?stale").json()["rules"]
    return next(one for one in rules if one["name"] == f"flotilla-{name}")


def wait_series(name: str, old: str, new: str, condition: Callable[[dict[str, float]], Any]) -> None:
    """Evaluates a rule's query with `new` for `old`. `condition` gets the values by the rule's labels, joined with "/"."""
    found = rule(name)
    check(old in found["query"], found["query"])
    labels = re.findall(r"\$labels\.(\w+)", found["annotations"]["summary"])
    target = "/prometheus/api/v1/query?" + urllib.parse.urlencode({"query": found["query"].replace(old, new)})

    def matches() -> Any:
        response = ask(shared["node"].http, "GET", target)
        rows = response.json()["data"]["result"] if response.status == 200 else []
        return condition({"/".join(row["metric"].get(label, "") for label in labels): float(row["value"][1]) for row in rows})

    wait_until(f"{name} has the expected series", matches, LIMIT_S, 0.2)


def summaries(name: str) -> list[str]:
    return [alert["annotations"]["summary"] for alert in rule(name)["alerts"] if alert["state"] == "firing"]


def disk_space_and_clock_skew_are_known_for_each_node() -> None:
    free = shutil.disk_usage(shared["fleet"].root).free
    wait_series("disk-space", "< 2 *", "< 1e12 *", lambda found: len(found) == 3 and all(free / 4 < value < free * 4 for value in found.values()))
    wait_series("clock-skew", "> 2", "<= 2", lambda found: len(found) == 3)


def a_certificate_has_its_remaining_seconds() -> None:
    root = shared["fleet"].root
    files = certificates.certificate(root, "shop", certificates.certificate(root, "ca"), "DNS:shop.example")
    subprocess.run(["openssl", "x509", "-in", files["pem"], "-key", files["key"], "-days", "3", "-out", root / "brief.pem"], check=True)
    subprocess.run([sys.argv[1], "certificate", "set", "--cert", root / "brief.pem", "--key", files["key"],
                    f"--addr=127.0.0.1:{shared['node'].http}"], check=True, stdout=subprocess.DEVNULL)
    wait_until("the rule fires", lambda: any(re.search("shop.example expires in (2d 23h|3d)", text) for text in summaries("certificate-expiry")), LIMIT_S, 0.2)


def a_consumer_lags_by_the_age_of_its_oldest_message() -> None:
    wait_serving(shared["nats"])
    with Link(shared["nats"][0]) as link:
        def request(subject: str, body: Any) -> None:
            until_accepted(subject, lambda: json.loads(link.request(subject, json.dumps(body).encode()).data or '{"error": 1}'),
                           lambda response: str(response.get("error", "")))

        request("$JS.API.STREAM.CREATE.ORDERS", {"name": "ORDERS", "subjects": ["orders"]})
        request("$JS.API.CONSUMER.DURABLE.CREATE.ORDERS.bill", {"stream_name": "ORDERS", "config": {"durable_name": "bill", "ack_policy": "explicit"}})
        begin = time.time()
        request("orders", {})
    wait_series("consumer-lag", "> 300", "> 0", lambda found: 0 < found.get("bill/ORDERS", 0) < time.time() - begin + 60)


def failing_requests_fire_the_error_rate_rule() -> None:
    fleet, node = shared["fleet"], shared["node"]
    fleet.deploy("pay", env={"SICK": "/bad"})
    fleet.wait_ready("pay", 1)

    def fires() -> bool:
        for target in ("/bad", "/good"):
            node.through("pay", target)
        return any(re.match(r"[3-6]\d(\.\d+)?% of the requests to pay fail", text) for text in summaries("error-rate"))

    wait_until("half of the requests fail", fires, LIMIT_S, 0.05)


def a_crashing_service_fires_the_crash_loop_rule() -> None:
    # The service works at first, because a release that never works is failed instead of restarted.
    fleet = shared["fleet"]
    fault = fleet.root / "fault"
    fleet.deploy("broken", run=f"test -e {fault} && exit 1; {RUN}")
    (instance,) = fleet.wait_ready("broken", 1)
    fault.touch()
    os.kill(instance["pid"], signal.SIGKILL)
    fired = wait_until("the rule fires", lambda: summaries("crash-loop"), LIMIT_S, 0.2)
    check(len(fired) == 1 and fired[0].startswith("Instances of broken restarted"), f"{fired}")


def main() -> int:
    ports = free_ports(6)
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run([sys.argv[1], "secret", "new", f"{directory}/secret"], check=True, stdout=subprocess.DEVNULL)

        def flags(number: int) -> dict[str, str]:
            return {"secret_file": f"{directory}/secret", "scrape_every": "500ms", "nats": f"127.0.0.1:{ports[number - 1]}",
                    "gateway_tls": f"127.0.0.1:{ports[number + 2]}"}

        with Fleet(sys.argv[1], flags=flags) as fleet:
            shared.update(fleet=fleet, node=fleet.nodes[0], nats=ports[:3])
            for name in ("certificate-expiry", "crash-loop", "error-rate"):
                response = until_accepted(name, lambda n=name: ask(shared["node"].http, "PUT", f"/v1/flotilla/alerts/builtin/flotilla-{n}",
                                                                   json.dumps({"enabled": True, "for": "0s", "every": "500ms"})), server_error)
                check(response.status == 200, response.text())
            return run_cases([disk_space_and_clock_skew_are_known_for_each_node, a_certificate_has_its_remaining_seconds,
                              a_consumer_lags_by_the_age_of_its_oldest_message, failing_requests_fire_the_error_rate_rule,
                              a_crashing_service_fires_the_crash_loop_rule])


if __name__ == "__main__":
    sys.exit(main())
