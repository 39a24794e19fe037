#!/usr/bin/env python3
"""Makes VERSION.tar.xz with a released version: the directory of one node with records of every kind, a backup of it, and what that
version read in it (seen.json). Run it once for each release. The archives from 8efb36d0 on need libfaketime.

usage: make.py c1cb34e|8efb36d0|472fc8fa|0ae66464|19f96ad9
"""

import json
import pathlib
import shutil
import subprocess
import sys
import time
import types

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import released  # noqa: E402
import released_fifth  # noqa: E402
import released_fourth  # noqa: E402
import released_records as records  # noqa: E402
import released_third  # noqa: E402
import wall_clock  # noqa: E402
import zookeeper_rig  # noqa: E402
from rig import wait_until  # noqa: E402

WRITTEN_S = 1577836800  # 2020: a record that can expire has done so before the archive is first tested
SETTLE_S = 5  # for what a node writes by itself after a start; nothing announces that no more will come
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


def make_lines(cluster: records.Cluster, kinds: types.ModuleType) -> dict:
    """Leaves the node stopped, with one sealed part and one open segment in logs/."""
    node, logs = cluster.nodes[0], cluster.nodes[0].directory / "logs"
    shutil.rmtree(logs)
    for number, text in enumerate(("sealed", "open")):
        node.start(clock_at(LINES_S + 600 * number))
        cluster.wait_leader()
        if text == "open":
            wait_until("the first segment is sealed", lambda: list(logs.glob("*.part")))
        kinds.write_telemetry(node, text, (LINES_S + 600 * number) * 10**9)
        lines = kinds.read_telemetry(node, LINES_S * 10**9)
        node.stop()
    return {"at_ns": LINES_S * 10**9, "found": lines}


def stable_group_digests(cluster: records.Cluster, kept: pathlib.Path) -> dict[str, str]:
    """The digests after the next start of the kept directory, without those that depend on its time, as in a group with a mirror.

    Leaves the node running on a copy of that directory.
    """
    node, found = cluster.nodes[0], []
    for hours in (1, 2):
        node.stop()
        shutil.rmtree(node.directory)
        copy(kept, node.directory)
        node.start(clock_at(WRITTEN_S + hours * 3600))
        cluster.wait_leader()
        time.sleep(SETTLE_S)
        found.append(records.group_digests(node, node.program))
    return dict(sorted(found[0].items() & found[1].items()))


def make_later(version: str, kinds: types.ModuleType) -> None:
    """kinds: the module that writes and reads the records of that version."""
    program, level = released.program(version), released.LEVELS[version]
    with records.Cluster([program]) as cluster:
        node, kept = cluster.nodes[0], cluster.root / "node"
        node.cli_prefix = clock_at(WRITTEN_S)
        cluster.found(level, node.cli_prefix)
        keys = kinds.write(node, WRITTEN_S)
        records.write_past_next_digest(node)
        seen = {"keys": keys, "digests": wait_until("a digest", lambda: records.noted_digests(node)), "records": kinds.read(node, keys)}
        if version != released.SECOND:
            seen["files"] = kinds.read_files(node, keys)
        node.stop()
        copy(node.directory, kept)  # before any snapshot, so its log starts at the first entry
        wall_clock.reboot(kept)  # so that this machine reads it like any other
        seen["group_digests"] = stable_group_digests(cluster, kept)
        node.cli("snapshot", "save", cluster.root / "backup.snap")
        node.stop()
        seen["lines"] = make_lines(cluster, kinds)
        shutil.rmtree(kept / "logs")
        copy(node.directory / "logs", kept / "logs")
        subprocess.run(["rm", "-rf", *(kept / name for name in ("releases", "fleet.key", "upgrade.sock"))], check=True)  # made at need
        records.restore(cluster, cluster.root / "backup.snap", level)
        seen["restored"] = records.without(kinds.read(node, keys), {"CreateIndex", "ModifyIndex"})
        pack(version, cluster.root, seen, "secret")


if __name__ == "__main__":
    makers = {released.FIRST: make_first, released.SECOND: lambda: make_later(released.SECOND, records),
              released.THIRD: lambda: make_later(released.THIRD, released_third),
              released.FOURTH: lambda: make_later(released.FOURTH, released_fourth),
              released.FIFTH: lambda: make_later(released.FIFTH, released_fifth)}
    if len(sys.argv) != 2 or sys.argv[1] not in makers:
        sys.exit(__doc__)
    makers[sys.argv[1]]()
