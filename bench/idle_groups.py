#!/usr/bin/env python3
"""What data groups that nobody uses cost each node: processor and private memory.

idle_groups.py [PROGRAM] [--nodes 3] [--groups 4000] [--settle 60] [--seconds 30]: nodes on loopback with the 8 groups that they make by
themselves, and then with so many. Private memory is RssAnon and RssShmem; it is looked at so long after the last group was made.
Standard library only.
"""

import argparse
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests" / "lib"))
import rig  # noqa: E402
from measurements import anonymous_kib, cpu_s  # noqa: E402

FIRST = 8
ADD = 500  # a person adds so many at a time


def wait_settled(cluster, count):
    def settled():
        groups = cluster.nodes[0].wait_status()["groups"]
        return groups["count"] == count and groups["settled"] == count

    rig.wait_until(f"{count} groups are settled", settled, 1200)


def measure(cluster, options):
    """By node: KiB, and processor in percent of a core."""
    time.sleep(options.settle)
    before, began = [cpu_s(node.process.pid) for node in cluster.nodes], time.monotonic()
    time.sleep(options.seconds)
    took = time.monotonic() - began
    return [(anonymous_kib(node.process.pid), 100 * (cpu_s(node.process.pid) - cpu) / took)
            for node, cpu in zip(cluster.nodes, before)]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", nargs="?", default="build/flotilla", type=pathlib.Path)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--groups", type=int, default=4000)
    parser.add_argument("--settle", type=int, default=60)
    parser.add_argument("--seconds", type=int, default=30)
    options = parser.parse_args()
    with rig.Cluster(options.program, options.nodes) as cluster:
        wait_settled(cluster, FIRST)
        few = measure(cluster, options)
        began = time.monotonic()
        for have in range(FIRST, options.groups, ADD):
            more = min(ADD, options.groups - have)
            rig.ask(cluster.nodes[0].http, "PUT", "/v1/flotilla/groups", f'{{"add": {more}}}')
        wait_settled(cluster, options.groups)
        print(f"{options.groups} groups were made in {time.monotonic() - began:.0f} s")
        many = measure(cluster, options)
    print(f"| node | MB with {FIRST} groups | with {options.groups} | KiB each | % of a core | of it for the groups |\n|---|---|---|---|---|---|")
    for number, ((small, calm), (large, busy)) in enumerate(zip(few, many), 1):
        each = (large - small) / (options.groups - FIRST)
        print(f"| n{number} | {small / 1000:.1f} | {large / 1000:.1f} | {each:.1f} | {busy:.2f} | {busy - calm:.2f} |")


main()
