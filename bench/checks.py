#!/usr/bin/env python3
"""What HTTP checks cost a node, beside a bare loop that asks the same (check_floor.c).

checks.py [BUILD] [--checks 10000] [--interval 10] [--seconds 20]: one node on loopback. The checks ask one address (the bare
loop over kept connections), and then each an address of its own. CPU is that of the whole process, in percent of a core. Standard library only;
BUILD has the release build.
"""

import argparse
import concurrent.futures
import contextlib
import json
import pathlib
import re
import resource
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests" / "lib"))
import rig  # noqa: E402

PER_SERVICE = 100  # instances


@contextlib.contextmanager
def running(*command, **more):
    with subprocess.Popen(list(map(str, command)), preexec_fn=rig.die_with_parent, text=True, **more) as process:
        try:
            yield process
        finally:
            process.kill()


def cpu_s(pid):
    return sum(int(path.read_text().split()[0]) for path in pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def answered(server):
    print(file=server.stdin, flush=True)
    return int(server.stdout.readline())


def report(what, options, server, pid):
    counts, rates, busy, began = [answered(server)], [], cpu_s(pid), time.monotonic()
    for _ in range(options.seconds):
        before = time.monotonic()
        time.sleep(1)
        counts.append(answered(server))
        rates.append((counts[-1] - counts[-2]) / (time.monotonic() - before))
    took = time.monotonic() - began
    private = int(re.search(r"RssAnon:\s*(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1])
    print(f"| {what} | {100 * (cpu_s(pid) - busy) / took:.1f} | {(counts[-1] - counts[0]) / took:.0f} | "
          f"{max(rates):.0f} | {private / 1024:.0f} |", flush=True)


def fill(options, http, port, targets):
    def register(n):
        number = n % targets + 1
        check = {"HTTP": f"http://127.1.{number >> 8}.{number & 255}:{port}/health", "Interval": f"{options.interval}s"}
        body = json.dumps({"Name": f"s{n // PER_SERVICE}", "ID": f"i{n}", "Check": check})
        rig.check(rig.ask(http, "PUT", "/v1/agent/service/register", body, timeout_s=120).status == 200, "it is registered")

    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        list(pool.map(register, range(options.checks)))
    rig.wait_until("all pass", lambda: not rig.ask(http, "GET", "/v1/health/state/critical", timeout_s=120).json(), 600, 2)
    time.sleep(1.5 * options.interval)  # each has taken its place


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", nargs="?", type=pathlib.Path, default=pathlib.Path("build"))
    for name, default in (("checks", 10000), ("interval", 10), ("seconds", 20)):
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    floor = options.build / "bench/check_floor"
    print("| Who asks | CPU, % of a core | requests/s | in the busiest second | private MiB |\n|---|---|---|---|---|")
    for targets, where in ((1, "one address"), (options.checks, "an address each")):
        port, = rig.free_ports(1)
        with running(floor, "serve", port, targets, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
            answered(server)
            with running(floor, "ask", port, targets, options.checks, options.interval * 1000) as client:
                report(f"bare loop, {where}", options, server, client.pid)
            with rig.Cluster(options.build / "flotilla", 1) as cluster:
                fill(options, cluster.nodes[0].http, port, targets)
                report(f"Flotilla, {where}", options, server, cluster.nodes[0].process.pid)


if __name__ == "__main__":
    main()
