#!/usr/bin/env python3
"""What goes at once is deleted bit by bit: nobody sees a part of it, whoever dies meanwhile.

gc_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import pathlib
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import jute  # noqa: E402
import rig  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
VALUE = bytes(4000)
KEYS = 3000  # more than a command deletes itself, and more than a step


class Cluster(rig.Growing):
    """Three voters at the newest level: the founder begins there."""

    def lay_out(self):
        super().lay_out()
        for node in self.nodes:
            node.zookeeper = rig.free_ports(1)[0]
            node.start = lambda start=node.start, port=node.zookeeper, **changes: start(
                zookeeper=f"127.0.0.1:{port}", **changes)

    def start(self):
        super().start()
        for node in self.nodes[1:]:
            self.join(node)
        self.wait_roles(self.nodes)
        self.wait_settled()


def state_bytes(node):
    return node.wait_status()["state"]["bytes"]


def fill(nodes):
    """KEYS keys below big/, by one writer per node."""
    refused = []

    def write(node, numbers):
        for number in numbers:
            if not node.put(f"big/{number:06}", VALUE):
                refused.append(number)

    writers = [threading.Thread(target=write, args=(node, range(i, KEYS, len(nodes)))) for i, node in enumerate(nodes)]
    for writer in writers:
        writer.start()
    for writer in writers:
        writer.join()
    check(not refused, f"{len(refused)} writes refused")


def keys(node, prefix):
    answer = rig.ask(node.http, "GET", f"/v1/kv/{prefix}?keys")
    return answer.json() if answer.status == 200 else []


def a_large_subtree_is_gone_for_everybody_and_its_space_comes_back():
    with Cluster(PROGRAM, 3) as cluster:
        nodes = cluster.nodes
        fill(nodes)
        check(nodes[0].put("beside", "stays"), "a key beside it")
        full, responses = state_bytes(nodes[0]), []
        index = rig.ask(nodes[1].http, "GET", "/v1/kv/big/000007").headers["X-Consul-Index"]
        waiting = threading.Thread(target=lambda: responses.append(
            rig.ask(nodes[1].http, "GET", f"/v1/kv/big/000007?index={index}&wait=60s", timeout_s=70)))
        waiting.start()
        check(rig.ask(nodes[2].http, "DELETE", "/v1/kv/big/?recurse").status == 200, "the delete")
        for node in nodes:
            check(keys(node, "big/") == [] and keys(node, "") == ["beside"], f"node {node.number} has some yet")
        check(nodes[1].put("big/000007", "new"), "a write in its place")
        waiting.join()
        check(int(responses[0].headers["X-Consul-Index"]) > int(index), "who waits for one of the keys is told")
        rig.wait_until("the leader", cluster.leader).kill()
        alive = [node for node in nodes if node.runs()]
        for node in alive:
            rig.wait_until("the rows go", lambda n=node: state_bytes(n) < full / 4, 60)
            check(keys(node, "") == ["beside", "big/000007"], f"node {node.number}: {keys(node, '')}")
        for node in nodes:
            if not node.runs():
                node.start(id=None)
        cluster.wait_leader()
        for node in nodes:
            cluster.wait_caught_up(node)
            check(keys(node, "") == ["beside", "big/000007"], f"node {node.number} after its start: {keys(node, '')}")


def a_session_takes_all_its_nodes_with_it():
    with Cluster(PROGRAM, 3) as cluster:
        one, other, heir = (jute.Link(node.zookeeper) for node in cluster.nodes)
        for link in (one, other, heir):
            link.connect()
        one.call("create", "/all", b"", jute.OPEN, 0)
        for first in range(0, KEYS, 500):
            one.call("multi", tuple(("create", f"/all/{number:06}", b"", jute.OPEN, 1) for number in range(first, first + 500)))
        other.call("sync", "/all")
        check(len(other.call("children", "/all", True).body[0]) == KEYS, "all are there")
        one.call("close")
        event = other.hear()
        check(event.path == "/all", f"{event}")
        names, stat = other.call("children2", "/all", False).body
        check(names == [] and stat.children == 0 and stat.cversion == 2 * KEYS, f"{len(names)} are left; {stat}")
        heir.call("sync", "/all")
        check(heir.call("create", "/all/000007", b"new", jute.OPEN, 1).error == 0, "another one in the place of one")
        other.call("sync", "/all")
        check(other.call("children", "/all", False).body[0] == ["000007"], "that is all")


CASES = [
    a_large_subtree_is_gone_for_everybody_and_its_space_comes_back,
    a_session_takes_all_its_nodes_with_it,
]

if __name__ == "__main__":
    wanted = sys.argv[2:]
    sys.exit(rig.run_cases([case for case in CASES if not wanted or case.__name__ in wanted]))
