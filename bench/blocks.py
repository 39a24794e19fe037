#!/usr/bin/env python3
"""A large stream on three nodes: what it costs the disks, kill -9, a replica that catches up, a backup, a purge.

blocks.py [BUILD] [--gb 10] [--bytes 1000] [--backup]: the third node is down while the stream is filled, so it gets a snapshot and must fetch
all messages. Latencies are those of one client with 16 publishes in flight to the same stream; beside the purge, with one in flight
to another stream. Everything is removed at the end.
"""

import argparse
import concurrent.futures
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests" / "lib"))
import nats_rig  # noqa: E402
import rig  # noqa: E402
from measurements import metric_sum  # noqa: E402

LIMIT_S = 1800
PURGE_S = 10  # at least so long a purge is watched: its rows go after the answer


def api(node, suffix, data=b""):
    def answered():
        with nats_rig.Link(node.nats, timeout_s=120) as link:
            answer = link.api(suffix, data)
        return answer if answer and "error" not in answer else None
    return rig.wait_until(f"an answer to {suffix}", answered, LIMIT_S, 0.005)


def written(node):
    """By all, to the disk of its directory. What the kernel counts for a process has whole folios, of which a sync writes a few blocks."""
    disk = node.directory.stat().st_dev
    stat = pathlib.Path(f"/sys/dev/block/{os.major(disk)}:{os.minor(disk)}/stat")
    return int(stat.read_text().split()[6]) * 512 if stat.exists() else float("nan")


def memory_mb(node):
    return int(dict(line.split(":") for line in open(f"/proc/{node.process.pid}/status"))["RssAnon"].split()[0]) / 1000


def load(options, node, seconds, in_flight):
    return json.loads(subprocess.run([options.build / "bench/queue_load", "stream", str(seconds), str(options.bytes), "1", str(in_flight), str(node.nats)],
                                     check=True, capture_output=True).stdout)


def latency(options, node, goes_on):
    runs = [load(options, node, 2, 16)]
    while goes_on(len(runs)):
        runs.append(load(options, node, 2, 16))
    p99s = [run["p99_us"] / 1000 for run in runs]
    return statistics.median(p99s), (f"p99 {statistics.median(p99s):.1f} ms (median of {len(runs)} x 2 s, at worst {max(p99s):.1f}), "
                                     f"{statistics.median(run['per_s'] for run in runs):.0f}/s, {sum(run['bad'] for run in runs)} refused")


def fill(options, node):
    count, before, began = 0, written(node), time.monotonic()
    while count * options.bytes < options.gb * 1e9:
        count += load(options, node, 2, 4000)["count"]
    published = 2 * count * (options.bytes + len("load"))  # two replicas
    print(f"filled       {count} messages of {options.bytes} bytes in {time.monotonic() - began:.0f} s; {(written(node) - before) / published:.2f} bytes written "
          f"per byte and replica; {memory_mb(node):.0f} MB of private memory", flush=True)


def catch_up(options, first, third):
    began = time.monotonic()
    third.start()

    def is_whole():
        return metric_sum(third.http, "flotilla_blocks_bytes") > options.gb * 0.8e9 and metric_sum(third.http, "flotilla_blocks_incomplete_replicas") == 0

    during, text = latency(options, first, lambda _: not is_whole() and time.monotonic() - began < LIMIT_S)
    print(f"caught up    {metric_sum(third.http, 'flotilla_blocks_fetched') / 1e9:.1f} GB fetched in {time.monotonic() - began:.0f} s; meanwhile {text}")
    usual, text = latency(options, first, lambda runs: runs < 10)
    print(f"usual        {text}; the catch-up's p99 is {during / usual:.1f} times that", flush=True)


def restart(cluster):
    running = [node for node in cluster.nodes if node.runs()]
    cluster.kill_all()
    began = time.monotonic()
    for node in running:
        node.start()
    last = api(cluster.nodes[0], "STREAM.INFO.load")["state"]["last_seq"]
    for seq in (1, last // 2, last):
        api(cluster.nodes[0], "STREAM.MSG.GET.load", {"seq": seq})
    print(f"kill -9      of both: the first, a middle and the last message are read after {time.monotonic() - began:.1f} s", flush=True)


def back_up(cluster):
    path = cluster.root / "backup.snap"
    for verb in ("save", "restore"):
        began = time.monotonic()
        subprocess.run([cluster.program, "snapshot", verb, path, "--addr", f"127.0.0.1:{cluster.nodes[0].http}", "--timeout", str(LIMIT_S)], check=True,
                       stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        print(f"{verb:<12} {path.stat().st_size / 1e9:.1f} GB in {time.monotonic() - began:.0f} s", flush=True)
    path.unlink()


def slowest_publish(node, goes_on):
    slowest, count = 0, 0
    with nats_rig.Link(node.nats, timeout_s=120) as link:
        while goes_on():
            began = time.monotonic()
            count += "seq" in json.loads(link.request("beside", b"x").data or "{}")
            slowest = max(slowest, time.monotonic() - began)
    return f"the slowest of {count} publishes took {slowest * 1000:.0f} ms"


def purge(cluster):
    node = cluster.nodes[0]
    files = [file for each in cluster.nodes for file in (each.directory / "blocks").glob("*.blk")]
    api(node, "STREAM.CREATE.beside", {"name": "beside", "num_replicas": 3, "max_msgs": 1})
    os.sync()  # else the kernel writes back the last load's blocks in the middle of it
    until = time.monotonic() + PURGE_S
    print(f"no purge     {slowest_publish(node, lambda: time.monotonic() < until)}", flush=True)

    def purged():
        began = time.monotonic()
        count = api(node, "STREAM.PURGE.load")["purged"]
        answered = time.monotonic() - began
        rig.wait_until("the files have gone", lambda: not any(file.exists() for file in files), LIMIT_S, 0.2)
        return f"of {count} messages: answered in {answered * 1000:.0f} ms, their space is back after {time.monotonic() - began:.0f} s"

    with concurrent.futures.ThreadPoolExecutor() as pool:
        until = time.monotonic() + PURGE_S
        purging = pool.submit(purged)
        beside = slowest_publish(node, lambda: not purging.done() or time.monotonic() < until)
        print(f"purge        {purging.result()}; meanwhile {beside}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", nargs="?", default="build", type=lambda text: pathlib.Path(text).resolve())
    parser.add_argument("--gb", type=float, default=10)
    parser.add_argument("--bytes", type=int, default=1000)
    parser.add_argument("--backup", action="store_true", help="also save and restore it: 10 times its size on the disk")
    options = parser.parse_args()
    need = (options.gb + 2) * (10 if options.backup else 3.5)
    if shutil.disk_usage(tempfile.gettempdir()).free < need * 1e9:
        sys.exit(f"{tempfile.gettempdir()} has not {need:.0f} GB left")
    with nats_rig.Cluster(options.build / "flotilla", 3, edges=1) as cluster:
        cluster.wait_ready()
        first, _, third = cluster.nodes
        api(first, "STREAM.CREATE.load", {"name": "load", "num_replicas": 3})
        third.stop()
        api(first, "STREAM.INFO.load")
        fill(options, first)
        restart(cluster)
        catch_up(options, first, third)
        if options.backup:
            back_up(cluster)
        purge(cluster)


if __name__ == "__main__":
    main()
