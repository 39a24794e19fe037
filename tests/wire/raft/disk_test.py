#!/usr/bin/env python3
"""Disks that stall, fail or are full under real nodes (tests/lib/faultfs.c is preloaded into them).

disk_test.py FLOTILLA FAULTFS_LIBRARY [CASE...]: prints TAP. Standard library only.
"""

import base64
import errno
import pathlib
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import faultfs  # noqa: E402
import rig  # noqa: E402
import upstream  # noqa: E402
from rig import check  # noqa: E402

PROGRAM, LIBRARY = (pathlib.Path(argument).resolve() for argument in sys.argv[1:3])
STALL_S = 10
BIG = bytes(500000)
MOVE_LIMIT_S = 4  # two election timeouts are 1.2 s; the rest is for a slow and busy test machine


class Disks(rig.Cluster):
    """A cluster of nodes with bad disks: node.disk."""

    def lay_out(self):
        super().lay_out()
        for node in self.nodes:
            self.prepare(node)

    def prepare(self, node):
        start, node.disk = node.start, faultfs.Disk(LIBRARY, node.directory)
        node.zookeeper = f"127.0.0.1:{rig.free_ports(1)[0]}"
        node.start = lambda **changes: start(node.disk.prefix(), loop="epoll", zookeeper=node.zookeeper, **changes)

    def start(self):
        super().start()
        for node in self.nodes:
            check("cannot be preloaded" not in node.log(), f"{LIBRARY} is not in node {node.number}")


class GrowingDisks(Disks, rig.Growing):
    """One node at first."""


def write(node, keys, key):
    if node.put(key, key):
        keys.add(key)


def all_keys(node):
    answer = rig.ask(node.http, "GET", "/v1/kv/?recurse&consistent")
    return answer.status == 200 and {row["Key"]: base64.b64decode(row["Value"]).decode() for row in answer.json()}


def all_there(nodes, keys):
    for node in nodes:
        rows = rig.wait_until(f"node {node.number} answers", lambda: all_keys(node))
        for key in keys:
            check(rows.get(key) == key, f"node {node.number}: {key} is {rows.get(key)}")


def a_stalled_disk_moves_leadership_and_loses_nothing():
    with Disks(PROGRAM, 3) as cluster:
        keys, old = set(), cluster.wait_leader()
        others = [node for node in cluster.nodes if node is not old]
        write(old, keys, "before")
        upstream.Instance("web", "web-1").register(others[0])

        def gateway_status():
            return rig.ask(old.gateway, "GET", "/", headers={"X-Service": "web"}).status

        rig.wait_until("the gateway serves", lambda: gateway_status() == 200)
        old.disk.stall()
        started = time.monotonic()
        for number, node in enumerate(others):
            write(node, keys, f"stalled/{number}")
        heir = rig.wait_until("another leader", lambda: next((n for n in others if n.leads()), None))
        took = time.monotonic() - started
        print(f"# another node led after {took:.2f} s")
        rig.check_calm(took < MOVE_LIMIT_S, f"another node led only after {took:.1f} s")

        def writes_on():
            write(others[len(keys) % 2], keys, f"on/{len(keys)}")
            check(gateway_status() == 200, "the gateway of the stalled node failed a request")
            rig.check_calm(not old.leads() and heir.wait_status()["role"] == "leader", "leadership moved again while the disk hung")
            return len(keys) > 20 and time.monotonic() > started + STALL_S

        rig.wait_until("writes are acknowledged", writes_on)
        old.disk.heal()
        cluster.wait_caught_up(old)
        all_there(cluster.nodes, keys)


def a_stalled_disk_of_a_follower_changes_nothing():
    with Disks(PROGRAM, 3) as cluster:
        keys, leader = set(), cluster.wait_leader()
        term = leader.wait_status()["term"]
        stuck = next(node for node in cluster.nodes if node is not leader)
        stuck.disk.stall()
        until = time.monotonic() + STALL_S / 2

        def writes_on():
            write(leader, keys, f"on/{len(keys)}")
            return len(keys) > 20 and time.monotonic() > until

        rig.wait_until("writes are acknowledged", writes_on)
        stuck.disk.heal()
        cluster.wait_caught_up(stuck)
        rig.check_calm(leader.leads() and leader.wait_status()["term"] == term, "an election was held")
        all_there(cluster.nodes, keys)


def the_first_write_error_is_final_and_named():
    with Disks(PROGRAM, 3) as cluster:
        keys, failing = set(), cluster.wait_leader()
        for number in range(20):
            write(cluster.nodes[number % 3], keys, f"before/{number}")
        failing.disk.fail(errno.EIO)
        check(not failing.put("one-more", "x"), "a write was acknowledged by a leader whose disk fails")
        status = failing.wait_end(20)
        check(status == 1, f"exit status {status}: {failing.log()[-1500:]}")
        for word in ("flotilla server: stopped after a fatal error", "wal-", "Input/output error"):
            check(word in failing.log(), f"{word!r} is not in the log: {failing.log()[-1500:]}")
        failing.disk.heal()
        rest = [node for node in cluster.nodes if node is not failing]
        rig.wait_until("writes go on", lambda: rest[0].put("on", "on"))
        failing.start()
        cluster.wait_leader()
        cluster.wait_caught_up(failing)
        all_there(cluster.nodes, keys | {"on"})


def a_leader_whose_disk_is_full_ends_and_loses_nothing():
    with Disks(PROGRAM, 3) as cluster:
        keys, full = set(), cluster.wait_leader()
        rest = [node for node in cluster.nodes if node is not full]
        full.disk.fail(errno.ENOSPC)
        rig.wait_until("the disk is full", lambda: fill(rest[0], keys) and not full.runs(), 60)
        check(full.wait_end() == 1, f"exit status {full.process.returncode}: {full.log()[-1500:]}")
        for word in ("flotilla server: stopped after a fatal error", "the disk is full"):
            check(word in full.log(), f"{word!r} is not in the log: {full.log()[-1500:]}")
        rig.wait_until("writes go on", lambda: rest[0].put("on", "on"))
        full.disk.heal()
        full.start()
        cluster.wait_leader()
        cluster.wait_caught_up(full)
        for node in cluster.nodes:
            for key in keys:
                check(node.get(key) == BIG, f"node {node.number}: {key} is lost")


def fill(node, keys):
    """One big write; true."""
    key = f"full/{len(keys)}"
    if node.put(key, BIG):
        keys.add(key)
    return True


def room(node):
    return node.wait_status()["disk"]


def wait_problems(node, *texts):
    def is_shown():
        shown = run("status", "--addr", f"127.0.0.1:{node.http}").stdout
        return all(text in shown for text in texts)

    rig.wait_until(f"the status has {texts}", is_shown)


def put_status(node):
    answer = rig.ask(node.http, "PUT", "/v1/kv/more", "data")
    return answer.status if answer.status != 507 else answer.headers["X-Flotilla-Reason"]


def run(*words):
    return subprocess.run([PROGRAM, *words], capture_output=True, text=True, timeout=60, stdin=subprocess.DEVNULL)


def when_most_disks_are_nearly_full_only_data_is_refused():
    with Disks(PROGRAM, 3) as cluster:
        nodes, keys = cluster.nodes, set()
        write(nodes[0], keys, "old")
        nodes[0].disk.leave(10)
        rig.wait_until("one is short", lambda: room(nodes[0])["short"])
        check("disk_low" in nodes[0].log() and put_status(nodes[0]) == 200, "one full disk costs no writes")
        nodes[1].disk.leave(10)
        for node in nodes:
            rig.wait_until("all refuse", lambda n=node: room(n)["refuses_data"])
            check(put_status(node) == "no_space", f"node {node.number} says why")
        metrics = rig.ask(nodes[0].http, "GET", "/metrics").text()
        check("\nflotilla_disk_free_bytes 10485760\n" in metrics, "the metric")
        wait_problems(nodes[2], "n2 is low on disk space", "10 MiB are free", "Writes that add data are being rejected")
        check(rig.ask(nodes[2].http, "DELETE", "/v1/kv/old").status == 200, "a delete")
        done = run("zk", "create", "/data", "bytes", "--zookeeper", nodes[2].zookeeper)
        check(done.returncode == 1 and "disks nearly full" in done.stderr, f"{done}")
        done = run("zk", "create", "/lock", "--zookeeper", nodes[2].zookeeper)
        check(done.returncode == 0, f"{done}")
        service = '{"Name": "s", "Port": 1}'
        check(rig.ask(nodes[2].http, "PUT", "/v1/agent/service/register", service).status == 200, "a service")
        nodes[1].disk.heal()
        for node in nodes:
            rig.wait_until("data is taken again", lambda n=node: put_status(n) == 200)


def a_data_group_on_workers_refuses_data_when_most_of_its_disks_are_nearly_full():
    with GrowingDisks(PROGRAM, 3) as cluster:
        voter, *workers = cluster.nodes
        for node in workers:
            cluster.join(node, worker="true")

        def status(method):
            answer = rig.ask(voter.http, method, "/v1/flotilla/groups/5/kv/k", "data" if method == "PUT" else None)
            return answer.headers["X-Flotilla-Reason"] if answer.status == 507 else answer.status

        def is_everywhere():
            rows = rig.ask(voter.http, "GET", "/v1/flotilla/groups").json()["groups"]
            return any(row["id"] == 5 and row["settled"] and len(row["replicas"]) == 3 for row in rows)

        rig.wait_until("the group is on all nodes", is_everywhere, 60)
        workers[0].disk.leave(10)
        rig.wait_until("one is short", lambda: room(workers[0])["short"])
        check(status("PUT") == 200, "one full disk costs no writes")
        workers[1].disk.leave(10)
        rig.wait_until("the group refuses data", lambda: status("PUT") == "no_space")
        check(status("DELETE") == 200, "a delete")
        check(put_status(voter) == 200, "the cluster's own state is safe on the voter")
        workers[1].disk.heal()
        rig.wait_until("data is taken again", lambda: status("PUT") == 200)


def refusal(node):
    answer = rig.ask(node.http, "PUT", "/v1/kv/more", "data")
    return answer.text() if answer.status == 507 else ""


def a_full_state_refuses_data_and_says_why_while_all_else_works():
    with Disks(PROGRAM, 3) as cluster:
        nodes, keys = cluster.nodes, set()
        state = lambda node: node.wait_status()["state"]  # noqa: E731

        def restart(node):
            node.stop()
            node.start(state_limit=16)
            cluster.wait_caught_up(node)

        restart(nodes[0])
        rig.wait_until("one is full", lambda: fill(nodes[1], keys) and state(nodes[0])["full"], 60)
        check("state_full" in nodes[0].log() and put_status(nodes[0]) == 200, "one full state costs no writes")
        cluster.wait_caught_up(nodes[0])
        restart(nodes[1])
        for node in nodes:
            text = rig.wait_until("all refuse", lambda n=node: refusal(n))
            check("the state has reached its limit" in text and "--state-limit" in text, text)
        restart(nodes[0])  # full states open
        rig.wait_until("it is full", lambda: state(nodes[0])["full"])
        for key in keys:
            check(nodes[0].get(key) == BIG, f"{key} is lost")
        wait_problems(nodes[2], "n2 is at its state size limit", "Writes that add data are being rejected")
        done = run("zk", "create", "/data", "bytes", "--zookeeper", nodes[2].zookeeper)
        check(done.returncode == 1 and "state size limit reached" in done.stderr, f"{done}")
        service = '{"Name": "s", "Port": 1}'
        check(rig.ask(nodes[2].http, "PUT", "/v1/agent/service/register", service).status == 200, "a service")
        check(rig.ask(nodes[0].http, "DELETE", "/v1/kv/full/?recurse").status == 200, "a delete")
        for node in nodes:
            rig.wait_until("data is taken again", lambda n=node: put_status(n) == 200)


def files_of(node, group):
    return list((node.directory / "snapshots").glob(f"snapshot-{group:08x}-*"))


def a_group_that_is_removed_while_its_file_is_written_leaves_nothing():
    with Disks(PROGRAM, 3) as cluster:
        nodes = cluster.nodes
        for number in range(100):
            path = f"/v1/flotilla/groups/5/kv/{number}"
            rig.wait_until("a write", lambda p=path: rig.ask(nodes[0].http, "PUT", p, BIG).status == 200)
        for node in nodes:
            node.disk.leave(100)
        rig.wait_until("nodes that are short of room write files", lambda: all(files_of(node, 5) for node in nodes))
        done = run("groups", "remove", "5", "--addr", f"127.0.0.1:{nodes[0].http}")
        check(done.returncode == 0, f"{done}")
        for node in nodes:
            rig.wait_until("the files are gone", lambda n=node: not files_of(n, 5) or not n.runs())
            check(node.runs(), node.log()[-1500:])


def an_old_removal_outlives_the_restart_of_another_node():
    with GrowingDisks(PROGRAM, 4) as cluster:
        a, b, leaver, successor = cluster.nodes
        for node in (b, leaver):
            cluster.join(node)
        cluster.wait_roles([a, b, leaver])
        cluster.join(successor)
        cluster.wait_roles([a, b, leaver], [successor])
        rig.check_calm(a.leads(), "the founder leads no more")
        successor.disk.stall()  # it cannot vote, and the leaver waits for that
        number = cluster.row(leaver)["id"]
        asked = time.monotonic()
        check(rig.ask(a.http, "DELETE", f"/v1/flotilla/members/{number}").status == 200, "the removal")
        rig.wait_until("the removal is old", lambda: time.monotonic() > asked + 7)
        rig.check_calm(leaver.http in cluster.table(), "the leaver was silent for a moment and is gone")
        b.kill()
        rig.wait_until("the leader misses one", lambda: cluster.row(b)["state"] == "unseen")
        time.sleep(1)  # nothing more is to happen
        check(cluster.row(leaver)["state"] == "left" and "member_stays" not in a.log(), f"{cluster.row(leaver)}")


CASES = [
    a_data_group_on_workers_refuses_data_when_most_of_its_disks_are_nearly_full,
    a_group_that_is_removed_while_its_file_is_written_leaves_nothing,
    when_most_disks_are_nearly_full_only_data_is_refused,
    a_full_state_refuses_data_and_says_why_while_all_else_works,
    a_stalled_disk_moves_leadership_and_loses_nothing,
    a_stalled_disk_of_a_follower_changes_nothing,
    the_first_write_error_is_final_and_named,
    a_leader_whose_disk_is_full_ends_and_loses_nothing,
]

if __name__ == "__main__":
    wanted = sys.argv[3:]
    sys.exit(rig.run_cases([globals()[name] for name in wanted] or CASES))
