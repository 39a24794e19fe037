#!/usr/bin/env python3
"""Real nodes write snapshot files of what changed: crashes, backups, new members and damage find the whole state all the same.

snapshots_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import functools
import json
import os
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
KEYS = {1: "/v1/kv", 2: "/v1/flotilla/groups/2/kv"}
VALUE_BYTES = 100_000


def flotilla(*args):
    done = subprocess.run([PROGRAM, *args], capture_output=True, text=True, timeout=90, check=False)
    check(done.returncode == 0, f"{args}: {done.stdout}{done.stderr}")
    return done.stdout


def files(node, group):
    lines = map(json.loads, flotilla("snapshot", "inspect", node.directory, "--json").splitlines())
    return [line for line in lines if "file_bytes" in line and line["group"] == group]


def save(node):
    """A backup has each group write a snapshot."""
    path = node.directory.parent / "backup.snap"
    flotilla("snapshot", "save", path, "--addr", f"127.0.0.1:{node.http}")
    return path


def write(node, values, names, gone=()):
    for keys in KEYS.values():
        for name in names:
            values[f"{keys}/{name}"] = os.urandom(VALUE_BYTES)
            check(rig.ask(node.http, "PUT", f"{keys}/{name}", values[f"{keys}/{name}"]).status == 200, "a write")
        for name in gone:
            values[f"{keys}/{name}"] = None
            check(rig.ask(node.http, "DELETE", f"{keys}/{name}").status == 200, "a removal")


def has(node, values):
    def read(target):
        answer = rig.ask(node.http, "GET", f"{target}?raw&stale")
        return {200: answer.body, 404: None}.get(answer.status, answer.status)

    return all(read(target) == value for target, value in values.items())


def make_chain(node):
    """Three files of both groups; returns what the keys have."""
    values = {}
    wait_until("the group serves", lambda: rig.ask(node.http, "PUT", f"{KEYS[2]}/first", b"").status == 200)
    for names, gone in ((range(20), ()), ([3, 20], [4]), ([4], [20])):
        write(node, values, names, gone)
        save(node)
    for group in KEYS:
        first, second, third = files(node, group)
        check([first["since"], second["since"], third["since"]] == [0, first["index"], second["index"]], "each rests on the one before")
        check(third["file_bytes"] < 1.1 * VALUE_BYTES and third["bytes"] > 20 * VALUE_BYTES, f"one value was written: {third}")
    return values


def a_node_starts_from_a_chain_after_a_crash():
    with rig.Cluster(PROGRAM, 1) as cluster:
        node = cluster.nodes[0]
        values = make_chain(node)
        write(node, values, [7])
        node.kill()
        cluster.start()
        wait_until("it has everything", lambda: has(node, values))


def a_backup_of_chains_is_whole():
    with rig.Cluster(PROGRAM, 1) as cluster, rig.Cluster(PROGRAM, 1, start=False) as other:
        values = make_chain(cluster.nodes[0])
        node = other.nodes[0]
        flotilla("snapshot", "restore", save(cluster.nodes[0]), "--data", node.directory, "--id", "1")
        other.start()
        wait_until("it has everything", lambda: has(node, values))


def a_backup_in_pieces_reads_the_chain_once():
    def bytes_read():
        return int(pathlib.Path(f"/proc/{node.process.pid}/io").read_text().split()[1])

    with rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node = cluster.nodes[0]
        node.start = functools.partial(node.start, scrub_rate=0)
        cluster.start()
        make_chain(node)
        first = rig.ask(node.http, "GET", "/v1/flotilla/groups/2/snapshot")
        newest, before, offset = files(node, 2)[-1], bytes_read(), len(first.body)
        while piece := rig.ask(node.http, "GET", f"/v1/flotilla/groups/2/snapshot?file={newest['index']}&offset={offset}").body:
            offset += len(piece)
        check(offset == newest["bytes"], f"all of it came: {offset}")
        check(bytes_read() - before < 1.3 * offset, f"{bytes_read() - before} bytes were read")


def a_new_member_gets_the_whole_state():
    with rig.Growing(PROGRAM, 2) as cluster:
        first, second = cluster.nodes
        values = make_chain(first)
        cluster.join(second)
        wait_until("it has the state", lambda: (second.status() or {}).get("known_leader") and files(second, 1))
        sent, received = files(first, 1)[-1], files(second, 1)[0]
        check(sent["since"] != 0 and received["since"] == 0, "the chain came as one file")
        check(received["digest"] == sent["digest"] and received["file_bytes"] == sent["bytes"], f"{sent} {received}")
        wait_until("it has everything", lambda: has(second, values))


def a_damaged_base_is_replaced_with_all_that_rests_on_it():
    with rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node = cluster.nodes[0]
        node.start = functools.partial(node.start, scrub_rate=256, scrub_every=1)
        cluster.start()
        values = make_chain(node)
        write(node, values, [7])
        with open(node.directory / "snapshots" / files(node, 2)[0]["file"], "r+b") as base:
            base.seek(1_000_000)
            base.write(bytes(16))
        wait_until("it is mended", lambda: "damage_mended" in node.log())
        check([file["since"] for file in files(node, 2)] == [0], "one whole file is left")
        check(wait_until("the status counts it", lambda: node.wait_status()["scrub"]["damages"]) == 1, "one file was damaged")
        node.kill()
        cluster.start()
        wait_until("it has everything", lambda: has(node, values))


def a_node_stops_in_order_in_the_middle_of_a_backup():
    with rig.Cluster(PROGRAM, 1) as cluster:
        node = cluster.nodes[0]
        make_chain(node)
        check(rig.ask(node.http, "GET", "/v1/flotilla/groups/2/snapshot").status == 200, "the first piece")
        check(node.stop() == 0, node.log()[-2000:])


CASES = [
    a_node_starts_from_a_chain_after_a_crash,
    a_backup_of_chains_is_whole,
    a_backup_in_pieces_reads_the_chain_once,
    a_new_member_gets_the_whole_state,
    a_damaged_base_is_replaced_with_all_that_rests_on_it,
    a_node_stops_in_order_in_the_middle_of_a_backup,
]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
