#!/usr/bin/env python3
"""The CPU and memory use of instances and nodes, in the API, the metrics and `flotilla ps`. usage_test.py PROGRAM."""

import functools
import pathlib
import re
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from fleet_rig import RUN, Fleet, FleetNode  # noqa: E402
from rig import ask, check, run_cases, wait_until  # noqa: E402

MIB = 1 << 20
NO_CGROUPS = ("unshare", "--mount", "sh", "-c", 'umount -R /sys/fs/cgroup && exec "$@"', "sh")
# A daemon in its own session, whose parent has exited. It holds 96 MiB and uses a little CPU time,
# until the instance's main process ends.
DAEMON = f"""(setsid {sys.executable} -ES -c '
import os, sys, time
held = b"x" * {96 * MIB}
while os.path.exists("/proc/" + sys.argv[1]):
    sum(range(300000))
    time.sleep(0.1)' $$ &)"""


class MixedFleet(Fleet):
    """Node 1 has no cgroups, if the test may create a mount namespace."""

    def lay_out(self) -> None:
        super().lay_out()
        if subprocess.run([*NO_CGROUPS, "true"], capture_output=True, check=False).returncode == 0:
            self.nodes[0].start = functools.partial(self.nodes[0].start, NO_CGROUPS)


def usage_of_instances(node: FleetNode) -> dict[str, dict]:
    services = node.api("GET", "services?instances&stale")["services"]
    return {it["id"]: it["usage"] for service in services for it in service["instances"] if "usage" in it}


def usage_of_nodes(node: FleetNode) -> dict[int, dict]:
    return {it["id"]: it["usage"] for it in node.api("GET", "nodes?stale")["nodes"] if "usage" in it}


def samples(node: FleetNode, series: str) -> list[float]:
    return [float(line.split()[-1]) for line in ask(node.http, "GET", "/metrics").text().splitlines() if line.startswith(series)]


def every_node_knows_the_usage_of_all_process_trees() -> None:
    with MixedFleet(sys.argv[1]) as fleet:
        fleet.wait_leader()
        fleet.deploy("heavy", run=f"{DAEMON}; {RUN}", scale={"min": 3})
        fleet.deploy("light")
        all_heavy = fleet.wait_ready("heavy", 3)
        light = fleet.wait_ready("light", 1)[0]
        home, other, _ = fleet.nodes
        heavy = next(it for it in all_heavy if it["node_id"] == home.number)

        def is_measured(node: FleetNode) -> bool:
            usage = usage_of_instances(node)
            return len(usage) == 4 and len(usage_of_nodes(node)) == 3 and all(
                usage[it["id"]]["memory"] > 96 * MIB and usage[it["id"]]["cpu"] > 0 for it in all_heavy)

        for node in fleet.nodes:
            wait_until("the daemon is counted", lambda node=node: is_measured(node), 90)
        usage = usage_of_instances(other)
        check(0 < usage[light["id"]]["memory"] < usage[heavy["id"]]["memory"] and usage[heavy["id"]]["cpu"] < 2, usage)
        machine = usage_of_nodes(other)[home.number]
        check(0 < machine["memory"] <= machine["memory_total"] and 0 <= machine["cpu"] <= machine["cores"], machine)

        labels = f'{{service="heavy",id="{heavy["id"]}",release="1"}}'
        memory = [value for node in fleet.nodes for value in samples(node, f"flotilla_instance_memory_bytes{labels}")]
        check(len(memory) == 1 and memory[0] > 96 * MIB, memory)
        check(samples(home, f"flotilla_instance_cpu_seconds_total{labels}")[0] > 0, "no CPU time")
        check(samples(home, f"flotilla_instance_restarts_total{labels}") == [0], "restarts")
        check(samples(home, "flotilla_node_memory_total_bytes") == [machine["memory_total"]], machine)
        check(samples(home, "flotilla_node_cpu_seconds_total")[0] > 0, "the machine has no CPU time")

        table = subprocess.run([sys.argv[1], "ps", "--addr", f"127.0.0.1:{other.http}"], capture_output=True, text=True, check=True).stdout
        shown = re.search(rf"^{heavy['id']} .* \d\.\d\d +(\d+)MiB ", table, re.MULTILINE)
        check(shown and int(shown[1]) >= 96, table)
        check(len(re.findall(r"^n\d +alive +\d +[\d.]+ +\d+MiB ", table, re.MULTILINE)) == 3, table)

        home.kill()
        wait_until("the usage of the killed node expires", lambda: set(usage_of_nodes(other)) == {1, 2, 3} - {home.number}, 90)


if __name__ == "__main__":
    sys.exit(run_cases([every_node_knows_the_usage_of_all_process_trees]))
