#!/usr/bin/env python3
"""What has changed lately, as any node tells it, also after a restart.

changes_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import json
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()


def run(node, *args):
    done = subprocess.run([PROGRAM, *args, "--addr", f"127.0.0.1:{node.http}"], capture_output=True, text=True, timeout=60)
    check(done.returncode == 0, f"{args}: {done.stdout}{done.stderr}")
    return done.stdout


def changes_with(node, **wanted):
    """The changes with these fields."""
    changes = json.loads(run(node, "changes", "--since", "10 min", "--json"))
    return [change for change in changes if wanted.items() <= change.items()]


def put(node, path, body=None):
    answer = rig.ask(node.http, "PUT", path, json.dumps(body) if body else None)
    check(answer.status == 200, f"{path}: {answer.text()}")


def every_node_reports_what_has_changed():
    with rig.Cluster(PROGRAM) as cluster:
        cluster.wait_leader()
        for node in cluster.nodes:
            node.wait_status()
            wait_until("it follows", lambda n=node: changes_with(n, event="node_started"))
        one = cluster.nodes[0]
        put(one, "/v1/agent/service/register", {"Name": "Orders", "ID": "o-1", "Address": "10.0.0.7", "Port": 80,
                                                "Check": {"CheckID": "beat", "TTL": "1h", "Status": "passing"}})
        for node in cluster.nodes:  # what changes twice at once is told once
            wait_until("it came", lambda n=node: changes_with(n, event="instance_came", status="passing"))
        put(one, "/v1/agent/check/fail/beat?note=the%20disk%20%22x%22%20is%20full%0Aand%20more")
        for node in cluster.nodes:
            wait_until("it failed", lambda n=node: changes_with(n, event="service_down"))
        put(one, "/v1/agent/check/pass/beat")
        run(one, "settings", "set", "zookeeper.fresh_reads", "1")
        run(one, "route", "add", "--service", "orders", "--path", "/o")
        for node in cluster.nodes:
            wait_until("it is well", lambda n=node: changes_with(n, event="service_up"))
        put(one, "/v1/agent/service/deregister/o-1")
        for node in cluster.nodes:
            wait_until("the last change is known", lambda n=node: changes_with(n, event="instance_gone"))
            events = [change["event"] for change in changes_with(node, service="orders")]
            check(events == ["instance_came", "instance_critical", "service_down", "instance_well", "service_up", "instance_gone"], events)
            failed = changes_with(node, event="instance_critical", instance="o-1", address="10.0.0.7", port="80")[0]
            check(failed["reason"].endswith(': the disk "x" is full'), failed)
            check(changes_with(node, event="setting_changed", setting="zookeeper.fresh_reads", value="1", who="anonymous"), "a setting")
            for event in ("instance_came", "instance_gone"):
                check(changes_with(node, event=event, instance="o-1", who="anonymous@127.0.0.1"), f"{event}: by whom")
            check(changes_with(node, event="routes_changed", version="1", who="anonymous"), "a route")
            check('reason="Service \'Orders\' check: the disk \\"x\\" is full"' in node.log(), "the log has it, too")
        killed = cluster.wait_leader()
        others = [node for node in cluster.nodes if node is not killed]
        killed.kill()
        for node in others:
            wait_until("the loss is told", lambda n=node: changes_with(n, event="member_unseen", member=f"n{killed.number}"))
            wait_until("and who leads now", lambda n=node: changes_with(n, event="leader_elected"))
        killed.start()
        killed.wait_status()
        wait_until("it follows again", lambda: len(changes_with(killed, event="node_started")) == 2)
        check(changes_with(killed, event="instance_critical", instance="o-1"), "it still knows what was before")
        check(rig.ask(one.http, "GET", "/v1/flotilla/changes?since=soon").status == 400, "a time is a time")


def old_changes_are_evicted_for_new_ones():
    with rig.Cluster(PROGRAM, 1) as cluster:
        node = cluster.nodes[0]
        cluster.wait_leader()
        wait_until("it follows", lambda: changes_with(node, event="node_started"))

        def warning() -> str:
            args = [PROGRAM, "changes", "--addr", f"127.0.0.1:{node.http}"]
            return subprocess.run(args, capture_output=True, text=True, timeout=60).stderr

        def change_more():  # some are told as one
            for number in range(300):
                put(node, "/v1/flotilla/settings/zookeeper.fresh_reads", {"value": number % 2})
            return len(changes_with(node, event="setting_changed")) == 2048

        check(not warning(), "a complete history has no warning")
        wait_until("there are no others", change_more, 120)
        limit = f"at most {limits.value('CHANGES_ENTRIES')} changes"
        check(limit in warning(), "the eviction is reported")
        node.stop()
        size = sum(file.stat().st_size for file in pathlib.Path(node.directory).rglob("changes"))
        check(size == 1024 * 1024, f"the file has {size} bytes")
        node.start()
        cluster.wait_leader()
        wait_until("it follows", lambda: changes_with(node, event="node_started"))
        check(limit in warning(), "the eviction is reported after a restart")
        changes = changes_with(node)
        check([change["n"] for change in changes] == list(range(changes[0]["n"], changes[0]["n"] + 2048)), "all in their order, but for the oldest")


def metrics_cover_the_leader_services_and_memory():
    with rig.Cluster(PROGRAM) as cluster:
        leader = cluster.wait_leader()
        put(leader, "/v1/agent/service/register", {"Name": 'Say "hi"', "ID": "h", "Port": 80, "Check": {"TTL": "1h"}})

        def metrics(node):
            lines = rig.ask(node.http, "GET", "/metrics").text().splitlines()
            return dict(line.rsplit(" ", 1) for line in lines if not line.startswith("#"))

        for node in cluster.nodes:
            wait_until("a service without a passing instance", lambda n=node: metrics(n).get(
                'flotilla_service_instances{service="Say \\"hi\\"",status="critical"}') == "1")
            wait_until("all members", lambda n=node: metrics(n).get('flotilla_members{state="alive"}') == "3")
            seen = metrics(node)
            rig.check_calm(seen["flotilla_raft_is_leader"] == str(int(node is leader)) and seen["flotilla_raft_leader_id"] == str(leader.number), seen)
            check(0 < int(seen["flotilla_raft_applied_index"]) <= int(seen["flotilla_raft_commit_index"]) + 1, "how far the log is")
            check(1 << 20 < int(seen["flotilla_memory_private_bytes"]) <= int(seen["process_resident_memory_bytes"]), "memory")
            memory = node.wait_status()["memory"]
            check(1 << 20 < memory["private"] <= memory["resident"], f"the status has it, too: {memory}")
        check("MEMORY" in subprocess.run([PROGRAM, "status", "--addr", f"127.0.0.1:{leader.http}"], capture_output=True, text=True).stdout, "and shows it")


def a_node_reports_each_of_its_own_restarts_once() -> None:
    """The restart can reach the replicated state before or after the node's first scan."""
    with rig.Cluster(PROGRAM) as cluster:
        node = cluster.nodes[0]
        for restarts in range(1, 7):
            node.stop()
            node.start()
            wait_until("the restart is logged", lambda: node.log().count("member_restarted member=n1") >= restarts)
        listed = wait_until("the last restart is listed",
                            lambda: len(found := changes_with(node, event="member_restarted", member="n1")) >= restarts and found)
        check(len(listed) == restarts, "a restart is listed twice")


CASES = [metrics_cover_the_leader_services_and_memory, every_node_reports_what_has_changed, old_changes_are_evicted_for_new_ones,
         a_node_reports_each_of_its_own_restarts_once]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES))
