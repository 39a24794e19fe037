#!/usr/bin/env python3
"""Timeouts on a node that is short of CPU time, and during a mass failure: overload_test.py PROGRAM."""

import contextlib
import json
import pathlib
import signal
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import jute  # noqa: E402
import rig  # noqa: E402
import zookeeper_rig  # noqa: E402
from assertions import equal  # noqa: E402

TIMEOUT_S = 6


def register(node, name, ttl_s, count):
    checks = [{"CheckID": f"{name}-{number}", "TTL": f"{ttl_s}s", "Status": "passing"} for number in range(count)]
    equal(rig.ask(node.http, "PUT", "/v1/agent/service/register", json.dumps({"Name": name, "Checks": checks})).status, 200)


def statuses(node, name):
    return {row["Status"] for row in rig.ask(node.http, "GET", f"/v1/health/checks/{name}?stale").json()}


def starve(node, seconds):
    """Lets the node run for 10 ms at a time. Each stop is too short to count as a pause of the process."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        node.process.send_signal(signal.SIGSTOP)
        time.sleep(0.4)
        node.process.send_signal(signal.SIGCONT)
        time.sleep(0.01)


def a_starved_node_extends_ttls_and_sessions_and_still_expires_them():
    with contextlib.closing(jute.Link(NODE.zookeeper)) as link:
        register(NODE, "slow", TIMEOUT_S, 1)
        rig.check(link.connect(1000 * TIMEOUT_S), "no session")
        starve(NODE, TIMEOUT_S + 1)
        equal(statuses(NODE, "slow"), {"passing"})
        rig.check(link.call("exists", "/", False), "the session has ended")
        rig.wait_until("the TTL expires", lambda: statuses(NODE, "slow") == {"critical"}, 120)


def checks_that_fall_silent_together_expire_later():
    began = time.monotonic()
    register(NODE, "many", 1, 8)
    rig.wait_until("a TTL expires", lambda: "critical" in statuses(NODE, "many"), 120)
    rig.check(time.monotonic() - began >= 2, "the first check expired within two TTLs")
    rig.wait_until("all TTLs expire", lambda: statuses(NODE, "many") == {"critical"}, 120)


if __name__ == "__main__":
    with zookeeper_rig.Cluster(sys.argv[1], size=1) as cluster:
        NODE = cluster.nodes[0]
        sys.exit(rig.run_cases([a_starved_node_extends_ttls_and_sessions_and_still_expires_them,
                                checks_that_fall_silent_together_expire_later]))
