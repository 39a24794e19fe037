#!/usr/bin/env python3
"""Makes VERSION.tar.xz with a released version: the directory of one node with records of every kind, a backup of it, and what that
version read in it (seen.json). Run it once for each release. The archive of 8efb36d0 needs libfaketime.

usage: make.py c1cb34e|8efb36d0
"""

import json
import pathlib
import shutil
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import released  # noqa: E402
import released_records as records  # noqa: E402
import zookeeper_rig  # noqa: E402
from rig import wait_until  # noqa: E402

WRITTEN_S = 1577836800  # 2020: a record that can expire has done so before the archive is first tested
LINES_S = 4102444800  # 2100: log lines always expire, after ten years at most


def clock_at(seconds: int) -> list[str]:
    """A command prefix that starts a program with its wall clock at this time."""
    library = next(pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    return ["env", f"LD_PRELOAD={library}", f"FAKETIME={seconds - int(time.time()):+d}", "FAKETIME_DONT_FAKE_MONOTONIC=1"]


def copy(directory: pathlib.Path, to: pathlib.Path) -> None:
    """The state is a file of 64 GiB, most of it a hole."""
    subprocess.run(["cp", "--archive", "--sparse=always", directory, to], check=True)


def pack(version: str, root: pathlib.Path, seen: dict, *more: str) -> None:
    (root / "seen.json").write_text(json.dumps(seen, indent=1))
    subprocess.run(["tar", "--create", "--sparse", "--xz", "--file", released.archive(version), "--directory", root,
                    "--owner", "0", "--group", "0", "node", "seen.json", "backup.snap", *more], check=True)
    print(f"{released.archive(version)}: {released.archive(version).stat().st_size} bytes")


def make_first() -> None:
    with zookeeper_rig.Cluster(released.program(released.FIRST), 1) as cluster:
        node = cluster.nodes[0]
        released.write(node)
        seen = released.read(node)
        node.stop()
        copy(node.directory, cluster.root / "node")  # before the backup, which truncates the log
        node.start()
        cluster.wait_leader()
        (cluster.root / "backup.snap").write_bytes(released.ask(node, "GET", "/v1/snapshot").body)
        pack(released.FIRST, cluster.root, seen)


def make_lines(cluster: records.Cluster) -> dict:
    """Leaves the node stopped, with one sealed part and one open segment in logs/."""
    node, logs = cluster.nodes[0], cluster.nodes[0].directory / "logs"
    shutil.rmtree(logs)
    for number, text in enumerate(("sealed", "open")):
        node.start(clock_at(LINES_S + 600 * number))
        cluster.wait_leader()
        if text == "open":
            wait_until("the first segment is sealed", lambda: list(logs.glob("*.part")))
        records.write_lines(node, text, (LINES_S + 600 * number) * 10**9)
        lines = records.read_lines(node, LINES_S * 10**9)
        node.stop()
    return {"at_ns": LINES_S * 10**9, "found": lines}


def make_second() -> None:
    program = released.program(released.SECOND)
    with records.Cluster([program]) as cluster:
        node, kept = cluster.nodes[0], cluster.root / "node"
        cluster.found(2, clock_at(WRITTEN_S))
        keys = records.write(node, WRITTEN_S)
        records.write_past_next_digest(node)
        seen = {"keys": keys, "digests": wait_until("a digest", lambda: records.noted_digests(node)), "records": records.read(node, keys)}
        node.stop()
        copy(node.directory, kept)  # before any snapshot, so its log starts at the first entry
        node.start(clock_at(WRITTEN_S + 3600))
        cluster.wait_leader()
        seen["group_digests"] = records.group_digests(node, program)
        node.cli("snapshot", "save", cluster.root / "backup.snap")
        node.stop()
        seen["lines"] = make_lines(cluster)
        shutil.rmtree(kept / "logs")
        copy(node.directory / "logs", kept / "logs")
        subprocess.run(["rm", "-rf", *(kept / name for name in ("releases", "fleet.key", "upgrade.sock"))], check=True)  # made at need
        records.restore(cluster, cluster.root / "backup.snap", 2)
        seen["restored"] = records.without(records.read(node, keys), {"CreateIndex", "ModifyIndex"})
        pack(released.SECOND, cluster.root, seen, "secret")


if __name__ == "__main__":
    makers = {released.FIRST: make_first, released.SECOND: make_second}
    if len(sys.argv) != 2 or sys.argv[1] not in makers:
        sys.exit(__doc__)
    makers[sys.argv[1]]()
