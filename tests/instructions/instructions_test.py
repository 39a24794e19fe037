#!/usr/bin/env python3
"""Counts the instructions that three nodes execute for each main operation, and compares them with baseline.json.

See "Instruction counts" in docs/internals/testing.md.
"""

import argparse
import json
import os
import pathlib
import re
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))

import lockstep  # noqa: E402
import nats_rig  # noqa: E402
import rig  # noqa: E402
import workloads  # noqa: E402

BASELINE = pathlib.Path(__file__).with_name("baseline.json")
GROWTH_LIMIT = 0.05
WARM_UP_ROUNDS = 2
ADDRESS_SPACE_BYTES = 16 << 30  # the node sizes its memory map by this limit; valgrind rejects the default size
WINDOW_S = 2  # includes the work that the nodes defer; whole seconds, for periodic timers
# Valgrind has no io_uring. The default number of threads depends on the machine. The periodic scrape would fall into
# the window of only one workload. The smallest disk limit for logs gives the smallest segments.
FLAGS = {"loop": "epoll", "edges": 1, "scrape_every": 0, "logs_disk": 64}


class Counter:
    """Reads the nodes' instruction counts, and keeps callgrind's profiles in a folder."""

    def __init__(self, scheduler: lockstep.Scheduler, folder: pathlib.Path) -> None:
        self.scheduler, self.folder = scheduler, folder

    def take(self, name: str) -> int:
        """Returns the instructions of all nodes since the last call."""
        self.scheduler.broadcast(lockstep.Command.DUMP_COUNTS)
        dumps = sorted(self.folder.glob("dump-*.*"))
        rig.check(len(dumps) == len(self.scheduler.pids), f"callgrind wrote these profiles: {dumps}")
        profiles = [dump.replace(self.folder / f"{name}-{dump.stem.removeprefix('dump-')}") for dump in dumps]
        return sum(int(re.findall(rb"^totals: (\d+)", profile.read_bytes(), re.MULTILINE)[0]) for profile in profiles)


def count_workload(client: workloads.Client, counter: Counter, name: str, workload: workloads.Workload, idle: int) -> int:
    """Returns the instructions per operation, without those that an idle cluster executes in the same time."""
    for _ in range(WARM_UP_ROUNDS):
        workload.run_round()
    client.pass_time(0.5)
    counter.take("setup")
    end_ns, rounds = client.scheduler.now_ns + WINDOW_S * lockstep.SECOND_NS, 0
    while rounds < workload.rounds or not workload.is_complete():
        workload.run_round()
        rounds += 1
        rig.check(client.scheduler.now_ns < end_ns, f"{name} did not end within {WINDOW_S} simulated seconds")
    client.scheduler.run_to(end_ns)
    return round((counter.take(name) - idle) / (rounds * workload.operations_per_round))


def count_workloads(client: workloads.Client, counter: Counter) -> dict[str, int]:
    client.wait_settled()
    client.pass_time(WINDOW_S)  # the new data groups become idle
    client.scheduler.broadcast(lockstep.Command.START_COUNTING)
    client.pass_time(WINDOW_S)
    idle = counter.take("idle")
    return {prepare.__name__: count_workload(client, counter, prepare.__name__, prepare(client), idle)
            for prepare in workloads.WORKLOADS}


def count_on_new_cluster(program: pathlib.Path, library: pathlib.Path, profiles: pathlib.Path) -> dict[str, int]:
    shutil.rmtree(profiles, ignore_errors=True)
    profiles.mkdir()
    scheduler = lockstep.Scheduler()
    with nats_rig.Cluster(program, start=False, **FLAGS) as cluster:
        try:
            for node in cluster.nodes:
                # The environment is cleared, because variables such as Meson's MALLOC_PERTURB_ change the C library's work.
                node.start(["prlimit", f"--as={ADDRESS_SPACE_BYTES}", "env", "-i", f"PATH={os.environ['PATH']}",
                            f"LD_PRELOAD={library}", f"LOCKSTEP_SOCKET={scheduler.address}", f"LOCKSTEP_SEED={node.number}",
                            "valgrind", "--tool=callgrind", "--quiet", "--vgdb=no", "--instr-atstart=no",
                            f"--callgrind-out-file={profiles}/dump-n{node.number}"])
                scheduler.add(node.process.pid)
            return count_workloads(workloads.Client(scheduler, cluster.nodes), Counter(scheduler, profiles))
        finally:
            cluster.kill_all()  # paused nodes cannot respond when the cluster asks for their status


def compare(counts: dict[str, int], baseline: dict[str, int], profiles: pathlib.Path) -> int:
    """Prints one TAP case per operation, and returns the exit status."""
    print(f"1..{len(counts)}")
    failed = False
    for number, (name, count) in enumerate(counts.items(), 1):
        growth = count / baseline[name] - 1
        print(f"{'ok' if growth < GROWTH_LIMIT else 'not ok'} {number} - {name}_stays_near_its_baseline")
        print(f"# {count:,} instructions, {growth:+.2%} from the baseline of {baseline[name]:,}")
        if growth >= GROWTH_LIMIT:
            failed = True
            print(f"# Find the cause with: callgrind_annotate {profiles}/{name}-n1 (or -n2, -n3)")
            print("# If the growth is intended, run: make instruction-baseline")
        elif growth <= -GROWTH_LIMIT:
            print("# To protect this gain, run: make instruction-baseline")
    return int(failed)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("program", type=pathlib.Path, help="a release build of flotilla")
    parser.add_argument("library", type=pathlib.Path, help="lockstep.so; the profiles are written beside it")
    parser.add_argument("--update", action="store_true", help="write the counts to baseline.json")
    args = parser.parse_args()
    if "avx2" not in pathlib.Path("/proc/cpuinfo").read_text().split():
        reason = "the baseline is for x86-64 with AVX2"
        return sys.exit(reason) if args.update else rig.skip_all(reason)
    library = args.library.resolve()
    profiles = library.with_name("profiles")
    counts = count_on_new_cluster(args.program, library, profiles)
    if not args.update:
        return compare(counts, json.loads(BASELINE.read_text()), profiles)
    text = json.dumps(counts, indent=2) + "\n"
    BASELINE.write_text(text)
    print(text, end="")
    return 0


if __name__ == "__main__":
    sys.exit(main())
