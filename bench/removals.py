#!/usr/bin/env python3
"""What the largest commands cost a client that writes meanwhile.

removals.py [BUILD] [--keys 1000000] [--znodes 100000] [--rows 100000]: three nodes on loopback. One client at a follower writes a key after
the other, from before a large command until the last of its rows has gone on every node. Standard library only; BUILD has the release build.
"""

import argparse
import http.client
import os
import pathlib
import socket
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests" / "lib"))
import jute  # noqa: E402
import rig  # noqa: E402

BATCH = 500
LIMIT_S = 600


class Writer(threading.Thread):
    """Writes until it is told to stop, and keeps how long each write took."""

    def __init__(self, port):
        super().__init__(daemon=True)
        self.link, self.took_ms, self.refused, self.stops = http.client.HTTPConnection("127.0.0.1", port), [], 0, False
        self.start()

    def run(self):
        while not self.stops:
            began = time.monotonic()
            self.link.request("PUT", "/v1/kv/beside", b"x" * 100)
            self.refused += self.link.getresponse().read().strip() != b"true"
            self.took_ms.append(1000 * (time.monotonic() - began))


def state_bytes(cluster):
    return max(node.wait_status()["state"]["bytes"] for node in cluster.nodes)


def measure(cluster, what, command, is_over):
    writer = Writer(next(node for node in cluster.nodes if not node.leads()).http)
    rig.wait_until("it writes", lambda: writer.took_ms)
    began = time.monotonic()
    command()
    answered = time.monotonic()
    rig.wait_until(f"{what}: the rows go", is_over, LIMIT_S, 0.2)
    ended, writer.stops = time.monotonic(), True
    writer.join()
    took = sorted(writer.took_ms)
    print(f"| {what} | {1000 * (answered - began):.0f} | {ended - began:.1f} | {len(took)} | {took[len(took) // 2]:.1f} | "
          f"{took[len(took) * 99 // 100]:.1f} | {took[-1]:.0f} | {writer.refused} |", flush=True)


def measure_removal(cluster, what, fill, remove):
    """Until nine tenths of what `fill` has added to the state have gone."""
    empty = state_bytes(cluster)
    fill()
    enough = empty + (state_bytes(cluster) - empty) / 10
    measure(cluster, what, remove, lambda: state_bytes(cluster) <= enough)


def delete(node, target):
    answer = rig.ask(node.http, "DELETE", target)
    rig.check(answer.status == 200, f"{target}: {answer.status} {answer.text()}")


def keys(cluster, options):
    node = cluster.wait_leader()
    fill = [options.build / "bench/load", "--op", "fill", "--keys", str(options.keys), "--connections", "4", "--ahead", "64", f"127.0.0.1:{node.http}"]
    measure_removal(cluster, f"a recursive delete of {options.keys} keys", lambda: subprocess.run(fill, capture_output=True, check=True),
                    lambda: delete(node, "/v1/kv/bench/?recurse"))


def session(cluster, options, port):
    link = jute.Link(port)
    link.connect()

    def fill():
        for first in range(0, options.znodes, BATCH):
            reply = link.call("multi", tuple(("create", f"/{number:06}", b"x" * 100, jute.OPEN, 1) for number in range(first, first + BATCH)))
            rig.check(reply.error == 0, f"{reply}")

    measure_removal(cluster, f"the end of a session with {options.znodes} nodes", fill, lambda: link.call("close"))


def group(cluster, options):
    node = cluster.wait_leader()
    number = rig.wait_until("a group serves", lambda: next(
        (row["id"] for row in rig.ask(node.http, "GET", "/v1/flotilla/groups").json()["groups"] if row["state"] == "serving"), None))

    def write(rows):
        with socket.create_connection(("127.0.0.1", node.http)) as link, link.makefile("rb") as answers:
            for row in rows:
                link.sendall(f"PUT /v1/flotilla/groups/{number}/kv/{row:06} HTTP/1.1\r\nHost: b\r\nContent-Length: 100\r\n\r\n{'x' * 100}".encode())
                rig.check(b" 200 " in answers.readline(), "a row is written")
                answers.read(int(http.client.parse_headers(answers)["Content-Length"]))

    def fill():
        writers = [threading.Thread(target=write, args=(range(first, options.rows, 32),)) for first in range(32)]
        for writer in writers:
            writer.start()
        for writer in writers:
            writer.join()

    measure_removal(cluster, f"the removal of a data group with {options.rows} rows", fill, lambda: delete(node, f"/v1/flotilla/groups/{number}"))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", nargs="?", default="build", type=pathlib.Path)
    parser.add_argument("--keys", type=int, default=1000000)
    parser.add_argument("--znodes", type=int, default=100000)
    parser.add_argument("--rows", type=int, default=100000)
    options = parser.parse_args()
    with rig.Cluster(options.build / "flotilla", 3, start=False) as cluster:
        ports = rig.free_ports(3)
        for node, port in zip(cluster.nodes, ports):
            node.start(zookeeper=f"127.0.0.1:{port}")
        cluster.wait_settled()
        print(f"three nodes, {os.cpu_count()} cores, load average {os.getloadavg()[0]:.0f}\n")
        print("| beside | answered after ms | rows gone after s | writes | p50 ms | p99 ms | slowest ms | refused |\n" + "|---" * 8 + "|")
        until = time.monotonic() + 3
        measure(cluster, "nothing", lambda: None, lambda: time.monotonic() > until)
        session(cluster, options, ports[0])
        group(cluster, options)
        keys(cluster, options)


main()
