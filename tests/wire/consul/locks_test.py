#!/usr/bin/env python3
"""Consul's sessions and outside nodes in real processes: a leader that stands still or dies, a start of all, a restore.

locks_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import json
import pathlib
import signal
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from dns_rig import Cluster  # noqa: E402
from gateway_rig import Origin  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
TTL_S = 1.5


def put(node, path, body=None):
    answer = rig.ask(node.http, "PUT", "/v1/" + path, json.dumps(body))
    check(answer.status == 200, f"{path}: {answer.status} {answer.text()}")
    return answer.json()


def get(node, path):
    return rig.ask(node.http, "GET", "/v1/" + path).json()


def session(node, **fields):
    return put(node, "session/create", {"Checks": [], **fields})["ID"]


def a_leader_that_stood_still_ends_nothing_and_a_delay_outlives_it():
    with Cluster(PROGRAM, 3) as cluster:
        old = cluster.wait_leader()
        node = next(node for node in cluster.nodes if node is not old)
        put(node, "flotilla/settings/sessions.ttl_min_ms", {"value": "100"})
        gone, kept = session(node, LockDelay="60s"), session(node, TTL=f"{TTL_S}s")
        check(put(node, f"kv/delayed?acquire={gone}") and put(node, f"kv/held?acquire={kept}"), "both are acquired")
        put(node, f"session/destroy/{gone}")
        put(node, f"session/renew/{kept}")
        old.process.send_signal(signal.SIGSTOP)
        try:
            over = time.monotonic() + 2 * TTL_S  # the lease, as the old leader has it
            wait_until("its lease is over", lambda: put(node, f"session/renew/{kept}") and time.monotonic() > over, pause_s=0.1)
        finally:
            old.process.send_signal(signal.SIGCONT)
        wait_until("it renews there, too", lambda: put(node, f"session/renew/{kept}") and rig.ask(old.http, "PUT", f"/v1/session/renew/{kept}").status == 200)
        check(get(old, "kv/held")[0].get("Session") == kept, "the key is held still")
        check(put(node, f"kv/delayed?acquire={kept}") is False, "and the other is delayed still")
        before = node.wait_status()["indices"]["applied"]
        for _ in range(50):
            put(node, f"session/renew/{kept}")
        check(node.wait_status()["indices"]["applied"] - before < 25, "renewals are no entries")
        wait_until("without renewals it ends", lambda: "Session" not in get(node, "kv/held")[0])


def all_of_it_outlives_a_start_and_comes_back_with_a_backup():
    with Cluster(PROGRAM) as cluster:
        node, origin = cluster.nodes[0], Origin()
        far = {"Node": "far", "Address": "127.0.0.1", "Service": {"Service": "db", "Port": origin.port}}
        put(node, "catalog/register", {**far, "Check": {"Name": "up", "Status": "passing"}})
        put(node, "flotilla/routes/db", {"match": "/*", "to": "db"})
        mine = session(node, Node="far", Checks=["up"], NodeChecks=[], TTL="1h", Behavior="delete")
        put(node, "txn", [{"KV": {"Verb": "lock", "Key": "held", "Session": mine}}])
        backup = rig.ask(node.http, "GET", "/v1/snapshot").body

        def is_all_there():
            wait_until("the gateway reaches it", lambda: rig.ask(node.gateway, "GET", "/").status == 200)
            check(node.query("far.node.consul").data == node.query("db.service.consul").data == ["127.0.0.1"], "DNS has it")
            check(put(node, f"session/renew/{mine}")[0]["Node"] == "far" and get(node, "kv/held")[0]["Session"] == mine, "the lock")

        is_all_there()
        node.kill()
        node.start()
        cluster.wait_leader()
        is_all_there()
        put(node, "catalog/register", {"Node": "far", "Address": "127.0.0.2"})  # nothing listens there
        wait_until("the gateway follows the address", lambda: rig.ask(node.gateway, "GET", "/").status != 200)
        check(node.query("db.service.consul").data == ["127.0.0.2"], "and so does DNS")
        put(node, "catalog/deregister", {"Node": "far"})
        check(rig.ask(node.http, "GET", "/v1/kv/held").status == 404, "the key has gone with the session, and that with its node")
        check(rig.ask(node.http, "PUT", "/v1/snapshot", backup).status == 200, "restored")
        is_all_there()


CASES = [a_leader_that_stood_still_ends_nothing_and_a_delay_outlives_it, all_of_it_outlives_a_start_and_comes_back_with_a_backup]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES))
