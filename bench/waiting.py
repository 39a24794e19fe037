#!/usr/bin/env python3
"""What clients that wait for changes, and those that read large lists, cost the others.

waiting.py [BUILD] [--clients 0,1000,5000] [--keys 200000] [--seconds 3] [--rounds 3]: one node on loopback. First, writes per second
while so many clients block on prefixes of their own, in turns; who waits must not be woken by them. Then, how long small reads
take alone, while one client reads the list of all keys again and again, and while it blocks on their prefix, of which a key changes
all the time. Standard library only; BUILD has the release build.
"""

import argparse
import json
import os
import pathlib
import resource
import socket
import statistics
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests" / "lib"))
import rig  # noqa: E402
from measurements import cpu_s, metric_sum  # noqa: E402


def load(build, port, *args):
    run = subprocess.run([build / "bench/load", *args, f"127.0.0.1:{port}"], capture_output=True, text=True, check=True)
    return json.loads(run.stdout)


def block(port, number):
    """A client that waits for changes under a prefix of its own."""
    link = socket.create_connection(("127.0.0.1", port))
    link.sendall(f"GET /v1/kv/waits/{number:06}/?recurse&index=1&wait=10m HTTP/1.1\r\nHost: b\r\n\r\n".encode())
    return link


def writes(options, node):
    port, rates, cpu = node.http, {count: [] for count in options.clients}, {count: [] for count in options.clients}
    for _ in range(options.rounds):
        for count in options.clients:
            links = [block(port, number) for number in range(count)]
            while metric_sum(port, "flotilla_http_waiting{") < count:
                time.sleep(0.05)
            before, busy = metric_sum(port, "flotilla_http_woken_total{"), cpu_s(node.process.pid)
            seen = load(options.build, port, "--connections", "64", "--ahead", "16", "--warm", "0", "--seconds", str(options.seconds))
            cpu[count].append(1e6 * (cpu_s(node.process.pid) - busy) / (seen["per_s"] * options.seconds))
            rig.check(metric_sum(port, "flotilla_http_woken_total{") == before, "nobody is woken by others' keys")
            rates[count].append(seen["per_s"])
            for link in links:
                link.close()
            while metric_sum(port, "flotilla_http_waiting{") > 0:
                time.sleep(0.05)
    print("\n| clients that block | writes/s: median (lowest to highest) | of none | CPU us a write |\n|---|---|---|---|")
    alone = statistics.median(rates[options.clients[0]])
    for count, seen in rates.items():
        middle = statistics.median(seen)
        print(f"| {count} | {middle:.0f} ({min(seen):.0f} to {max(seen):.0f}) | {100 * middle / alone:.0f} % | {statistics.median(cpu[count]):.1f} |", flush=True)


class Reader(threading.Thread):
    """Reads the list of all keys, or waits for its changes, until it is told to stop."""

    def __init__(self, port, blocks):
        super().__init__(daemon=True)
        self.port, self.blocks, self.lists, self.stops = port, blocks, 0, False
        self.start()

    def run(self):
        index = 0
        while not self.stops:
            wait = f"&index={index}&wait=1s" if self.blocks else ""
            command = ["curl", "-s", "-o", "/dev/null", "-w", "%header{x-consul-index}",
                       f"http://127.0.0.1:{self.port}/v1/kv/bench/?recurse{wait}"]
            index = subprocess.run(command, capture_output=True, text=True, check=True).stdout
            self.lists += 1


def change(port, until):
    while not until.is_set():
        rig.ask(port, "PUT", "/v1/kv/bench/000000", str(time.monotonic()).encode())
        time.sleep(0.02)


def reads(options, port):
    print("\n| beside one client that | lists read | reads/s | p50 us | p99 us |\n|---|---|---|---|---|")
    stop = threading.Event()
    changer = threading.Thread(target=change, args=(port, stop), daemon=True)
    changer.start()
    for name, blocks in (("does nothing", None), (f"reads {options.keys} keys", False), ("blocks on their prefix", True)):
        reader = None if blocks is None else Reader(port, blocks)
        seen = load(options.build, port, "--op", "stale", "--connections", "4", "--keys", "1000", "--seconds", str(2 * options.seconds))
        lists = 0 if reader is None else reader.lists
        if reader is not None:
            reader.stops = True
            reader.join()
        print(f"| {name} | {lists} | {seen['per_s']:.0f} | {seen['p50_us']} | {seen['p99_us']} |", flush=True)
    stop.set()
    changer.join()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", nargs="?", default="build", type=pathlib.Path)
    parser.add_argument("--clients", default="0,1000,5000", type=lambda text: [int(word) for word in text.split(",")])
    parser.add_argument("--keys", type=int, default=200000)
    parser.add_argument("--seconds", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    options.build = options.build.resolve()
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with rig.Cluster(options.build / "flotilla", 1) as cluster:
        port = cluster.nodes[0].http
        load(options.build, port, "--op", "fill", "--keys", str(options.keys), "--ahead", "256")
        print(f"one node, {options.keys} keys of 100 bytes, {os.cpu_count()} cores, with the load generator")
        writes(options, cluster.nodes[0])
        reads(options, port)


main()
