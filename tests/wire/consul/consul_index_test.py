#!/usr/bin/env python3
"""Indices of Consul's API while the leader is killed and nodes start again: at each node they never go back and rise with every change, and who
waits is woken by their own changes only.

usage: consul_index_test.py FLOTILLA     Output is TAP.
"""

import contextlib
import http.client
import json
import pathlib
import select
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402

KEYS = ["kv/app/key", "kv/app/?recurse", "kv/app/?keys", "kv/app/gone", "kv/none"]
SERVICES = ["health/service/web", "health/checks/web", "catalog/service/web", "health/service/gone", "health/service/none"]
LISTS = ["catalog/services", "catalog/nodes", "catalog/node/n1", "health/node/n1", "health/state/any", "health/service/consul"]


def write(node, method, path, body=None):
    rig.wait_until(path, lambda: rig.ask(node.http, method, "/v1/" + path, body and json.dumps(body)).status == 200)


def register(node, name, port):
    write(node, "PUT", "agent/service/register", {"Name": name, "Address": "10.0.0.1", "Port": port, "Check": {"TTL": "1h", "Status": "passing"}})


def change_others(node, number):
    write(node, "PUT", "kv/apple", number)
    register(node, "webs", number)


class Reader:
    """Remembers what each node has said."""

    def __init__(self, nodes):
        self.nodes, self.last_seen = nodes, {}

    def read(self, node, path):
        def answered():
            answer = rig.ask(node.http, "GET", "/v1/" + path)
            return answer if answer.status in (200, 404) else None
        answer = rig.wait_until(path, answered)
        index, place = int(answer.headers["X-Consul-Index"]), (0 if path in KEYS else node.number, path)  # those of keys hold everywhere
        before, body = self.last_seen.get(place, (1, answer.body))
        rig.check(index > before or (index == before and body == answer.body),
                  f"n{node.number}, {path}: index {before} with {body}, then {index} with {answer.body}")
        self.last_seen[place] = index, answer.body
        return index

    def read_all(self):
        return {(node.number, path): self.read(node, path) for node in self.nodes if node.runs() for path in KEYS + SERVICES + LISTS}

    def wait(self, node, path):
        link = http.client.HTTPConnection(node.host, node.http, timeout=30)
        link.request("GET", f"/v1/{path}{'&' if '?' in path else '?'}index={self.read(node, path)}")
        return contextlib.closing(link)


def count_waiting(node):
    lines = rig.ask(node.http, "GET", "/metrics").text().splitlines()
    return sum(float(line.split()[1]) for line in lines if line.startswith("flotilla_http_waiting{"))


def fill(node):
    for key in ("key", "gone"):
        write(node, "PUT", f"kv/app/{key}", 1)
    for name in ("web", "gone"):
        register(node, name, 1)


def indices_never_go_back():
    with rig.Cluster(sys.argv[1], 3) as nodes:
        reader = Reader(nodes.nodes)
        fill(nodes.nodes[0])
        reader.read_all()
        write(nodes.nodes[0], "DELETE", "kv/app/gone")
        write(nodes.nodes[0], "PUT", "agent/service/deregister/gone")
        for number, victims in enumerate([[nodes.wait_leader()], nodes.nodes], 2):
            before = reader.read_all()
            for node in victims:
                node.kill()
            for node in [node for node in nodes.nodes if node.runs()]:
                change_others(node, number)
                reader.read_all()
            for node in victims:
                node.start()
            for node in victims:
                nodes.wait_caught_up(node)
            after = reader.read_all()
            rig.check(all(after[place] == before[place] for place in before if place[1] in KEYS), "indices of keys stay")
            write(nodes.nodes[0], "PUT", "kv/app/key", number)
            register(nodes.nodes[0], "web", number)
        reader.read_all()


def who_waits_sleeps_through_a_failover_and_wakes_for_their_own():
    with rig.Cluster(sys.argv[1], 3) as nodes, contextlib.ExitStack() as links:
        leader = nodes.wait_leader()
        node, other = [node for node in nodes.nodes if node is not leader]
        change_others(other, 1)
        fill(node)
        paths = KEYS + SERVICES
        waiting = {path: links.enter_context(Reader(nodes.nodes).wait(node, path)) for path in paths}
        rig.wait_until("all wait", lambda: count_waiting(node) == len(paths))
        leader.kill()
        change_others(other, 2)
        rig.wait_until("the death is shown", lambda: rig.ask(node.http, "GET", "/v1/health/state/critical").json())
        leader.start()
        rig.wait_until("and the return", lambda: not rig.ask(node.http, "GET", "/v1/health/state/critical").json())
        woken = [path for path, link in waiting.items() if select.select([link.sock], [], [], 0)[0]]
        rig.check_calm(not woken, f"woken by what is not theirs: {woken}")  # on a busy machine their own node may have seemed dead
        write(other, "PUT", "kv/app/key", 3)
        write(other, "PUT", "agent/check/warn/service:web")
        for path in KEYS[:3] + SERVICES[:3]:
            rig.check(waiting[path].getresponse().status == 200, path)
        rig.check(count_waiting(node) == 4, "the others wait on")


if __name__ == "__main__":
    sys.exit(rig.run_cases([indices_never_go_back, who_waits_sleeps_through_a_failover_and_wakes_for_their_own]))
