#!/usr/bin/env python3
"""The services of a wiped, restored or removed node end, and those of other nodes do not. orphans_test.py PROGRAM [CASE...]."""

import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import released  # noqa: E402
from fleet_rig import Fleet, FleetNode, has_ended  # noqa: E402
from rig import ask, check, run_cases, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
NOBODY = 65534


def command(*arguments: object) -> None:
    done = subprocess.run([PROGRAM, *map(str, arguments)], capture_output=True, text=True, timeout=120)
    check(done.returncode == 0, f"{arguments}: {done.stdout}{done.stderr}")


def start_workers(fleet: Fleet, name: str = "worker") -> list[int]:
    """Deploys one instance on each node; returns their pids in the order of the nodes."""
    lost = json.dumps({"value": 600000})
    wait_until("the setting is accepted", lambda: ask(fleet.any().http, "PUT", "/v1/flotilla/settings/fleet.lost_ms", lost).status == 200)
    fleet.deploy(name, run="exec sleep 999", listen="none", scale={"min": fleet.size}, place={"per_node": 1})
    return [it["pid"] for it in sorted(fleet.wait_ready(name, fleet.size), key=lambda it: it["node_id"])]


def wait_ended(*pids: int) -> None:
    wait_until(f"the processes {pids} have ended", lambda: all(map(has_ended, pids)), 60)


def check_running(*pids: int) -> None:
    check(not any(map(has_ended, pids)), f"one of the processes {pids} has ended")


def change_members(fleet: Fleet, verb: str) -> None:
    """Removes or adds node 3."""
    def is_done() -> bool:
        done = subprocess.run([PROGRAM, "members", verb, "3", "--addr", f"127.0.0.1:{fleet.nodes[0].http}"], capture_output=True, text=True, timeout=120)
        check(done.returncode == 0 or "has not reported the current voters yet" in done.stderr, done.stdout + done.stderr)
        return done.returncode == 0

    fleet.wait_caught_up(fleet.nodes[0])
    wait_until("the leader of the new cluster has reported its voters", is_done, pause_s=0.2)


def monitor_of(node: FleetNode) -> int | None:
    wanted = f"flotilla-monitor\0{node.directory}\0".encode()
    for entry in pathlib.Path("/proc").glob("[0-9]*"):
        try:
            if (entry / "cmdline").read_bytes().startswith(wanted):
                return int(entry.name)
        except OSError:  # it has ended
            pass
    return None


def sockets_of_shim(worker: int) -> int:
    """Returns the number of sockets that the parent of this process has open."""
    shim = pathlib.Path(f"/proc/{worker}/stat").read_text().rpartition(") ")[2].split()[1]
    return sum(descriptor.is_socket() for descriptor in pathlib.Path(f"/proc/{shim}/fd").iterdir())


def services_end_when_the_directory_is_deleted_moved_or_replaced() -> None:
    with Fleet(PROGRAM, size=5) as fleet:
        kept, *lost = start_workers(fleet)
        fleet.kill_all()
        _, deleted, emptied, moved, copied = (node.directory for node in fleet.nodes)
        monitor = wait_until("the node has a monitor", lambda: monitor_of(fleet.nodes[3]))
        shutil.rmtree(deleted)
        subprocess.run(["find", emptied, "!", "-type", "d", "-delete"], check=True)
        moved.rename(fleet.root / "moved")
        subprocess.run(["cp", "-a", copied, fleet.root / "copy"], check=True)
        subprocess.run(["cp", "-a", "-T", fleet.root / "copy", copied], check=True)
        wait_ended(*lost, monitor)
        check_running(kept)


def a_new_server_stops_what_the_released_version_left() -> str | None:
    old = released.program(released.SECOND)
    if old is None:
        return released.why_missing()
    with Fleet(old) as fleet:
        kept, deleted, moved = start_workers(fleet)
        connected = sockets_of_shim(deleted)
        fleet.kill_all()
        # A released shim stops by itself if its directory is already gone when it notices the end of its server.
        wait_until("the shim has closed its connection to the server", lambda: sockets_of_shim(deleted) < connected)
        shutil.rmtree(fleet.nodes[1].directory)
        fleet.nodes[2].directory.rename(fleet.root / "moved")
        for node, ended, running in zip(reversed(fleet.nodes), ([moved], [deleted], []), ([kept, deleted], [kept], [kept])):
            node.program = PROGRAM
            node.start()
            node.wait_status()
            wait_ended(*ended)
            check_running(*running)
    return None


def services_of_the_released_version_end_on_a_single_node() -> str | None:
    old = released.program(released.SECOND)
    if old is None:
        return released.why_missing()
    with Fleet(old, size=1) as moved, Fleet(old, size=1) as upgraded:
        (first,), (second,) = start_workers(moved), start_workers(upgraded)
        node, = moved.nodes
        node.kill()
        home, node.directory, node.program = node.directory, moved.root / "unrelated", PROGRAM
        node.start()
        node.wait_status()
        node.kill()
        check_running(first)
        home.rename(moved.root / "aside")
        node.directory = home
        node.start()
        wait_ended(first)

        node, = upgraded.nodes
        node.kill()
        node.program = PROGRAM
        node.start()
        monitor = wait_until("the node has a monitor", lambda: monitor_of(node))
        check(node.stop() == 0, node.log()[-2000:])
        check_running(second)
        shutil.rmtree(node.directory)
        wait_ended(second, monitor)
    return None


def another_node_at_the_same_address_leaves_the_services_of_a_stopped_node() -> None:
    with Fleet(PROGRAM, size=1) as fleet:
        node, (worker,) = fleet.nodes[0], start_workers(fleet)
        node.kill()
        node.directory.chmod(node.directory.stat().st_mode)  # changes its ctime, as a rename does
        home, node.directory = node.directory, fleet.root / "unrelated"
        node.start()
        node.wait_status()
        check_running(worker)
        shutil.rmtree(home)
        wait_ended(worker)


def a_restore_stops_the_services_that_it_replaces() -> None:
    with Fleet(PROGRAM, size=1) as fleet, Fleet(PROGRAM, size=1) as unrelated:
        node, backup = fleet.nodes[0], fleet.root / "backup.snap"
        bystander, = start_workers(unrelated)
        unrelated.kill_all()
        in_backup, = start_workers(fleet)
        command("snapshot", "save", backup, "--addr", f"127.0.0.1:{node.http}")
        newer, = start_workers(fleet, "newer")
        command("snapshot", "restore", backup, "--addr", f"127.0.0.1:{node.http}")
        wait_ended(newer)
        check_running(in_backup)

        command("snapshot", "restore", backup, "--data", fleet.root / "restored", "--id", 1)
        node.kill()
        node.directory = fleet.root / "restored"
        node.start()
        fleet.wait_ready("worker", 1, lambda it: it["pid"] != in_backup)
        check(has_ended(in_backup), "the old process runs beside its successor")
        check_running(bystander)


def a_recovery_stops_the_services_of_the_nodes_that_it_gives_up() -> None:
    with Fleet(PROGRAM) as fleet:
        kept, *lost = start_workers(fleet)
        survivor, stopped, _ = fleet.nodes
        survivor.kill()
        stopped.kill()
        command("recover", "--data", survivor.directory, "--i-accept-data-loss")
        survivor.start()
        wait_ended(*lost)
        check_running(kept)


def a_removed_node_stops_its_services_until_it_is_added_again() -> None:
    with Fleet(PROGRAM) as fleet:
        *kept, lost = start_workers(fleet)
        change_members(fleet, "remove")
        wait_ended(lost)
        change_members(fleet, "add")
        fleet.wait_ready("worker", 3)
        check_running(*kept)


def the_services_of_a_stopped_node_end_when_it_is_removed() -> None:
    fleet = Fleet(PROGRAM)
    fleet.start_at_once = False
    with fleet:
        if os.geteuid() == 0:  # as in the package: the shims are root, the monitor is not
            fleet.root.chmod(0o755)
            fleet.nodes[2].directory.mkdir(0o700)
            os.chown(fleet.nodes[2].directory, NOBODY, NOBODY)
        fleet.start()
        *kept, lost = start_workers(fleet)
        monitor = wait_until("the node has a monitor", lambda: monitor_of(fleet.nodes[2]))
        check(fleet.nodes[2].stop() == 0, fleet.nodes[2].log()[-2000:])
        check_running(lost)
        change_members(fleet, "remove")
        wait_ended(lost, monitor)
        check_running(*kept)


def the_monitor_of_a_new_server_replaces_the_old_one() -> None:
    """The old one has the program and the secret file of its own server."""
    with Fleet(PROGRAM, size=1) as fleet:
        node, (worker,) = fleet.nodes[0], start_workers(fleet)
        old = wait_until("the node has a monitor", lambda: monitor_of(node))
        node.kill()
        node.start()
        wait_ended(old)
        wait_until("the node has a new monitor", lambda: monitor_of(node))
        check_running(worker)


def a_node_that_starts_after_its_removal_stops_its_services() -> None:
    with Fleet(PROGRAM) as fleet:
        *kept, lost = start_workers(fleet)
        node = fleet.nodes[2]
        node.process.send_signal(signal.SIGSTOP)  # so that it starts no other monitor
        os.kill(wait_until("the node has a monitor", lambda: monitor_of(node)), signal.SIGKILL)
        node.kill()
        change_members(fleet, "remove")
        check_running(lost)
        node.start()
        wait_ended(lost)
        check_running(*kept)


def a_node_without_services_reports_its_removal_instead_of_a_lost_quorum() -> None:
    def problems() -> list[str]:
        return [problem["code"] for problem in ask(node.http, "GET", "/v1/flotilla/problems").json()["problems"]]

    with Fleet(PROGRAM) as fleet:
        node = fleet.nodes[2]
        node.kill()
        change_members(fleet, "remove")
        node.start()
        node.wait_status()
        wait_until("only the removal is listed", lambda: "node_removed" in (codes := problems()) and "no_quorum" not in codes)
        change_members(fleet, "add")
        wait_until("the node is a member again", lambda: "node_removed" not in problems())

        *_, lost = start_workers(fleet)  # the monitor that has answered is older than the first shim
        check(node.stop() == 0, node.log()[-2000:])
        change_members(fleet, "remove")
        wait_ended(lost)


CASES = [services_end_when_the_directory_is_deleted_moved_or_replaced, a_new_server_stops_what_the_released_version_left,
         services_of_the_released_version_end_on_a_single_node, another_node_at_the_same_address_leaves_the_services_of_a_stopped_node,
         a_restore_stops_the_services_that_it_replaces, a_recovery_stops_the_services_of_the_nodes_that_it_gives_up,
         a_removed_node_stops_its_services_until_it_is_added_again, the_services_of_a_stopped_node_end_when_it_is_removed,
         the_monitor_of_a_new_server_replaces_the_old_one, a_node_that_starts_after_its_removal_stops_its_services,
         a_node_without_services_reports_its_removal_instead_of_a_lost_quorum]

if __name__ == "__main__":
    sys.exit(run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or len(sys.argv) == 2]))
