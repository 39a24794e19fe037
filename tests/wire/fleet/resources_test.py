#!/usr/bin/env python3
"""Services that fill their node's disk or memory, and corrupt unpacked files. resources_test.py PROGRAM [CASE...].

The node has a small tmpfs and a small memory cgroup of its own, so no service can harm the machine.
"""

import contextlib
import itertools
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import child  # noqa: E402
import images  # noqa: E402
import machines  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE, VOLUMES, Fleet, has_ended, signal_shims  # noqa: E402
from rig import check, wait_until  # noqa: E402

MIB = 1 << 20
OWNER = 1  # the server's user
DISK = pathlib.Path("/var/lib/flotilla-services")
RESERVE = 64 * MIB  # a quarter of the disk
MEMORY = 512 * MIB
# The shared directory that is moved to the small disk. It must not hide the program or the tests.
SHARED = next((path for path in ("/var/tmp", "/tmp")
               if not any(file.resolve().is_relative_to(path) for file in (machines.PROGRAM, pathlib.Path(__file__)))), None)
fleet = node = None
memory_group: pathlib.Path | None = None


def flotilla(*args: object) -> str:
    return machines.run(machines.PROGRAM, "--addr", f"127.0.0.1:{node.http}", *args, expected=None)


def start_node() -> None:
    node.start(["sh", "-c", f'echo $$ >{memory_group}/cgroup.procs && exec "$@"', "sh"] if memory_group else [])
    fleet.wait_leader()


def deploy(name: str, run: str, **file: object) -> None:
    fleet.order("POST", "deploy", {"name": name, "run": run, "listen": "none", "rollout": AT_ONCE, **file})


def write(path: str, mib: int) -> str:
    return f"head -c {mib * MIB} /dev/zero >>{path}"


def wait_evicted(name: str, reason: str) -> None:
    wait_until(f"{name} is evicted", lambda: any(f"instance={name}-" in line and "instance_evicted" in line and reason in line
                                                 for line in node.log().splitlines()), 90, 0.05)


def free_bytes() -> int:
    return shutil.disk_usage(DISK).free


def image(*layers: images.Layer) -> dict:
    return images.upload(node, images.write(fleet.root / "images", [images.busybox(), *layers]))


def the_service_that_fills_the_disk_is_evicted_and_the_others_stay() -> None:
    # A file that was deleted before the disk became full is not growth.
    deploy("steady", f"{write('$STATE_DIRECTORY/a', 2)}; {write('b', 6)}; exec 3<b; rm b; exec sleep 999")
    steady = fleet.wait_ready("steady", 1)[0]
    fleet.wait_instance("steady", "its disk use is known", lambda it: it.get("usage", {}).get("disk") == 8 * MIB)
    # Each takes the disk to between 1 and 1.5 reserves, and would hold that for ever.
    mib = (free_bytes() - RESERVE * 5 // 4) // MIB
    for name, run in {"state": write("$STATE_DIRECTORY/a", mib),
                      "deleted": f"exec 3>a; rm a; head -c {mib * MIB} /dev/zero >&3",
                      **({"shared": write(f"{SHARED}/a", mib)} if SHARED else {})}.items():
        deploy(name, f"{run}; exec sleep 999", restart={"when": "never"})
        wait_evicted(name, "MiB free")
        fleet.remove(name)
        wait_until("its files are gone", lambda: free_bytes() > 2 * RESERVE)
        node.wait_disk_space()
    check(not has_ended(steady["pid"]), "the other service was stopped")
    check(" 8MiB " in flotilla("ps") and "DISK" in flotilla("ps"), flotilla("ps"))
    check(f'flotilla_instance_disk_bytes{{service="steady",id="{steady["id"]}",release="1"}} {8 * MIB}'
          in rig.ask(node.http, "GET", "/metrics").text(), "no metric")
    fleet.remove("steady")


def instances_that_fill_the_disk_together_are_evicted() -> None:
    # No single instance accounts for a quarter of the shortage.
    with open(DISK / "filler", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, free_bytes() - RESERVE * 3 // 2)
    deploy("crowd", f"{write('$STATE_DIRECTORY/a', 5)}; exec sleep 999", scale=6)
    wait_evicted("crowd", "MiB free")
    (DISK / "filler").unlink()
    fleet.remove("crowd")
    node.wait_disk_space()


def services_that_fill_the_disk_together_are_evicted() -> None:
    """Each service accounts for less than a quarter of the shortage, and so do the two with volumes together."""
    with open(DISK / "filler", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, free_bytes() - RESERVE * 17 // 16 - 16 * MIB)
    names = [f"equal-{number}" for number in range(4)]
    for name in names[:2]:
        deploy(name, f"{write('$STATE_DIRECTORY/a', 4)}; exec sleep 999")
    for name in names[2:]:
        deploy(name, f"{write('$VOLUME_EQUAL/a', 4)}; exec sleep 999", volumes=["equal"])
    wait_evicted("equal", "MiB free")
    (DISK / "filler").unlink()
    fleet.remove(*names)
    for path in VOLUMES.glob("*/equal-*/data/a"):
        path.unlink()
    node.wait_disk_space()


def a_service_that_uses_up_the_inodes_is_evicted() -> None:
    deploy("files", f"seq {os.statvfs(DISK).f_favail - 500} | xargs touch; exec sleep 999")
    wait_evicted("files", "inodes free")
    fleet.remove("files")
    node.wait_disk_space()


def inodes_that_another_program_has_used_up_are_a_problem() -> None:
    def is_listed() -> bool:
        return "inodes_low" in rig.ask(node.http, "GET", "/v1/flotilla/problems").text()

    def write_statuses() -> tuple[int, int]:
        push = json.dumps({"streams": [{"stream": {"service_name": "shop"}, "values": [[str(time.time_ns()), "paid"]]}]})
        return (rig.ask(node.http, "PUT", "/v1/kv/key", "value").status,
                rig.ask(node.http, "POST", "/loki/api/v1/push", push, {"Content-Type": "application/json"}).status)

    def fill_and_write() -> tuple[int, int]:
        """Also takes the inodes that the node frees meanwhile. Its reserve is 512."""
        for _ in range(os.statvfs(DISK).f_favail - 400):
            (other / str(next(names))).touch()
        return write_statuses()

    other = DISK / "other"
    names = itertools.count()
    wait_until("inodes are free", lambda: os.statvfs(DISK).f_favail > 8000 and not is_listed(), 60, 0.1)
    other.mkdir()
    try:
        wait_until("data is rejected, and the problem is listed", lambda: fill_and_write() == (507, 503) and is_listed(), 60, 0.1)
    finally:
        shutil.rmtree(other)
    wait_until("data is accepted", lambda: write_statuses() == (200, 204), 60, 0.1)
    node.wait_disk_space()


def limit_disk_stops_a_process_and_a_container() -> None:
    deploy("process", f"{write('a', 5)}; exec sleep 999", limit={"disk": "4MiB"})
    deploy("container", f"{write('/a', 5)}; exec sleep 999", limit={"disk": "4MiB"}, **image())
    for name in ("process", "container"):
        wait_evicted(name, "limit.disk is 4 MiB")
    fleet.remove("process", "container")


def a_file_that_appears_and_later_grows_in_a_quiet_tmp_is_counted() -> str | None:
    if not SHARED:
        return "the program and the tests are in both temporary directories"
    # A shim skips the directory once it has been unchanged for 2 s.
    deploy("late", f"sleep 5; {write(f'{SHARED}/late', 1)}; sleep 5; {write(f'{SHARED}/late', 4)}; exec sleep 999", limit={"disk": "4MiB"})
    wait_evicted("late", "limit.disk is 4 MiB")
    fleet.remove("late")
    return None


def a_full_volume_is_kept_and_the_node_starts_to_remove_its_service() -> None:
    deploy("hoard", "exec sleep 999", volumes=["data"])
    instance = fleet.wait_ready("hoard", 1)[0]
    node.stop()
    # As if the service had taken everything in one step.
    data, = VOLUMES.glob("*/data-*/data")
    with open(data / "all", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, free_bytes())
    size = (data / "all").stat().st_size
    wait_until("the shim stops it without a server", lambda: has_ended(instance["pid"]), 60)
    start_node()
    wait_evicted("hoard", "are in volumes")
    fleet.remove("hoard")
    check((data / "all").stat().st_size == size, "the volume has lost data")
    (data / "all").unlink()
    wait_until("the node accepts data again", lambda: rig.ask(node.http, "PUT", "/v1/kv/a", "1").status == 200, 60, 0.1)


def the_largest_service_without_a_limit_is_killed_first() -> str | None:
    if memory_group is None:
        return "needs the memory controller of cgroup version 1; tests/package/check --vm covers version 2"
    if child.has_sanitizer(sys.argv[1]):
        return "with a sanitizer, the server and the shims need more than the quarter of the memory that is left to them"
    hold = "dd if=/dev/zero bs={}M count=1 2>/dev/null | sleep 999"
    deploy("reserved", hold.format(64), limit={"memory": "96MiB"})
    deploy("modest", hold.format(48))
    others = [fleet.wait_ready(name, 1)[0] for name in ("reserved", "modest")]
    parent, = memory_group.glob("flotilla.services.*")
    check(int((parent / "memory.limit_in_bytes").read_text()) == MEMORY * 3 // 4, "the services have no common limit")
    check([pathlib.Path(f"/proc/{it['pid']}/oom_score_adj").read_text() for it in others] == ["0\n", "1000\n"], "OOM scores")

    def used() -> int:
        return int(dict(line.split() for line in (parent / "memory.stat").read_text().splitlines())["total_rss"])

    wait_until("both hold their memory", lambda: used() > 112 * MIB)
    # Small processes that stop short of the limit: the kernel would pick neither of them.
    count = (MEMORY * 3 // 4 - used() - 14 * MIB) // (16 * MIB + 400_000)
    rest = (MEMORY * 3 // 4 - used() - 14 * MIB - count * (16 * MIB + 400_000)) // MIB + 1
    deploy("many", f"for i in $(seq {count}); do {hold.format(16)} & done; {hold.format(rest)}", restart={"when": "never"})
    fleet.wait_instance("many", "it runs out of memory", lambda it: it.get("cause") == "out_of_memory")
    fleet.remove("many")
    deploy("greedy", "exec tail /dev/zero", restart={"when": "never"}, **image())
    fleet.wait_instance("greedy", "it runs out of memory", lambda it: it.get("cause") == "out_of_memory")
    check(node.runs() and not any(has_ended(it["pid"]) for it in others) and used() > 112 * MIB, "another process was killed")
    fleet.remove("greedy", "reserved", "modest")
    return None


def corrupt_releases_and_layers_are_repaired_in_place() -> None:
    project = fleet.root / "project"
    (project / "lib").mkdir(parents=True)
    for name in ("page", "lib/code"):
        (project / name).write_text("original")
    (project / "flotilla.yaml").write_text("name: files\nrun: exec sleep 999\nlisten: none\ndir: .\nrollout: {healthy: 0s, watch: off}\n")
    check("is stable" in flotilla("deploy", project), "no release")
    deploy("layered", "exec sleep 999", **image(images.Layer().file("/page", "original").file("/lib/code", "original")))
    pids = [fleet.wait_ready(name, 1)[0]["pid"] for name in ("files", "layered")]
    trees = [next(node.directory.glob(pattern)).parent for pattern in ("releases/*/page", "shims/layers/*/fs/page")]
    check("artifact_corrupt" not in node.log(), "intact files count as corrupt")

    node.stop()
    (trees[0] / "cache").write_text("written by the service")
    for tree in trees:
        (tree / "page").write_text("originaL")
        shutil.rmtree(tree / "lib")
    start_node()
    wait_until("both are repaired", lambda: node.log().count("damage_mended") == 2, 90, 0.1)
    for tree in (*trees, pathlib.Path(f"/proc/{pids[0]}/cwd")):
        check([(tree / name).read_text() for name in ("page", "lib/code")] == ["original"] * 2, tree)
    check((trees[0] / "cache").exists() and node.log().count("artifact_corrupt") == 2, node.log())
    wait_until("the scrubber has counted them", lambda: "flotilla_scrub_damages_total 2\n" in rig.ask(node.http, "GET", "/metrics").text())

    # An earlier version has written no checksums.
    checksums = [trees[0].with_suffix(".sums"), trees[1].with_name("sums")]
    for path in checksums:
        path.unlink()
    wait_until("the checksums are back", lambda: all(path.exists() for path in checksums), 90, 0.1)
    check(node.log().count("artifact_corrupt") == 2, node.log())
    fleet.remove("files", "layered")


def a_node_that_cannot_start_names_the_missing_inodes() -> None:
    data = fleet.root / "no-inodes"
    data.mkdir()
    machines.run("mount", "-t", "tmpfs", "-o", "nr_inodes=3,mode=700", "tmpfs", data)
    ended = subprocess.run([sys.argv[1], "server", "--data", data], capture_output=True, text=True, timeout=60, check=False)
    machines.run("umount", data)
    check(ended.returncode == 1 and "run out of inodes" in ended.stderr, ended.stderr)


CASES = [a_node_that_cannot_start_names_the_missing_inodes,
         the_service_that_fills_the_disk_is_evicted_and_the_others_stay, a_service_that_uses_up_the_inodes_is_evicted,
         instances_that_fill_the_disk_together_are_evicted, services_that_fill_the_disk_together_are_evicted,
         inodes_that_another_program_has_used_up_are_a_problem, limit_disk_stops_a_process_and_a_container,
         a_file_that_appears_and_later_grows_in_a_quiet_tmp_is_counted, the_largest_service_without_a_limit_is_killed_first,
         corrupt_releases_and_layers_are_repaired_in_place, a_full_volume_is_kept_and_the_node_starts_to_remove_its_service]


@contextlib.contextmanager
def own_memory_group() -> Iterator[pathlib.Path | None]:
    own = [line.split(":", 2)[2] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines() if ":memory:" in line]
    above = pathlib.Path(f"/sys/fs/cgroup/memory{own[0]}") if own else None
    if above is None or not os.access(above, os.W_OK):
        yield None
        return
    group = above / f"resources-test-{os.getpid()}"
    group.mkdir()
    (group / "memory.limit_in_bytes").write_text(str(MEMORY))
    try:
        yield group
    finally:
        wait_until("the cgroup is empty", lambda: not (group / "cgroup.procs").read_text())
        subprocess.run(["find", group, "-depth", "-type", "d", "-delete"], check=False)


def main() -> int:
    global fleet, node, memory_group
    if os.geteuid() != 0 or not all(map(shutil.which, ["runc", "catatonit", "bsdtar", "nft", "busybox"])):
        return rig.skip_all("needs root, runc, catatonit, bsdtar, nft and busybox")
    if machines.INSIDE not in os.environ:
        if subprocess.run(["unshare", "--mount", "--net", "true"], check=False).returncode != 0:
            return rig.skip_all("no namespaces here")
        return subprocess.run(["unshare", "--mount", "--net", sys.executable, *sys.argv], env={**os.environ, machines.INSIDE: "1"},
                              check=False).returncode
    machines.run("ip", "link", "set", "lo", "up")
    DISK.mkdir(0o711, exist_ok=True)
    machines.run("mount", "-t", "tmpfs", "-o", f"size={4 * RESERVE},nr_inodes=16384,mode=711", "tmpfs", DISK)
    if SHARED:
        machines.run("install", "-d", "-m", "1777", DISK / "shared")
        machines.run("mount", "--bind", DISK / "shared", SHARED)
    fleet = Fleet(sys.argv[1], 1, lambda number: {"scrub_every": 1, "scrub_rate": 64})
    fleet.start_at_once = False
    with own_memory_group() as memory_group, fleet:
        node = fleet.nodes[0]
        node.directory = fleet.root / "data"
        machines.run("install", "-d", "-m", "700", "-o", OWNER, "-g", OWNER, DISK / "data", node.directory)
        machines.run("mount", "--bind", DISK / "data", node.directory)
        fleet.root.chmod(0o755)
        start_node()
        fleet.wait_settled()
        try:
            return machines.run_cases(CASES)
        finally:
            node.kill()
            while signal_shims(fleet.root, signal.SIGTERM):
                pass
            machines.run("umount", "--lazy", node.directory)


if __name__ == "__main__":
    sys.exit(main())
