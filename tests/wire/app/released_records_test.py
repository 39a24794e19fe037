#!/usr/bin/env python3
"""The stored records of all releases since 8efb36d0 are read whole, and commands of released versions keep their results bit for bit.

released_records_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import contextlib
import json
import pathlib
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nats_rig  # noqa: E402
import released  # noqa: E402
import released_fifth  # noqa: E402
import released_fourth  # noqa: E402
import released_records as records  # noqa: E402
import released_third  # noqa: E402
import rig  # noqa: E402
from released import FIFTH, FIRST, FOURTH, LATEST, LEVELS, NEWEST, SECOND, THIRD, ask  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
KINDS = {2: records, 3: released_third, 4: released_fourth, 5: released_fifth}  # for each level, the module that writes and reads its records


def level_of(node: records.Node) -> dict:
    return ask(node, "GET", "/v1/flotilla/level").json()


def check_same(expected: object, read: Callable[[], object]) -> None:
    """A node that has just started may still be applying its log."""
    with contextlib.suppress(rig.Failure):
        wait_until("all records are there", lambda: released.difference(expected, read()) is None, 20, 0.2)
    found = released.difference(expected, read())
    check(found is None, f"{found}")


def start(cluster: records.Cluster) -> records.Node:
    node = cluster.nodes[0]
    node.start()
    cluster.wait_caught_up(node)
    wait_until("all groups serve", lambda: released.serving_groups(node))
    return node


def raise_level(node: records.Node, level: int) -> None:
    wait_until(f"all members report level {level}", lambda: level_of(node)["known"] == level)
    node.cli("members", "level", "--raise")
    check(level_of(node)["level"] == level, f"{level_of(node)}")


def check_stream_continues(node: records.Node) -> None:
    """The consumer continues behind its pending messages, and a duplicate is recognised."""
    with nats_rig.Link(node.nats) as link:
        message = records.pull(link, "ORDERS.packer")
        check(message.data.startswith(b"order 8\xff"), f"the consumer continues with {message.data[:20]}")
        again = json.loads(link.request("orders.0", b"again", {"Nats-Msg-Id": 29}).data)
        check(again.get("duplicate"), f"the stream remembers its message IDs: {again}")


# ---- the stored directory --------------------------------------------------------------------------------------------

def check_directory_is_read_whole(version: str) -> None:
    def check_whole() -> None:
        check_same(seen["records"], lambda: kinds.read(node, seen["keys"]))
        check_same(seen["lines"]["found"], lambda: kinds.read_telemetry(node, seen["lines"]["at_ns"]))
        check(records.resumes(node, seen["keys"]["session"]), "the ZooKeeper session is resumed")
        node.cli("job", "run", "proof")  # succeeds only with its artifact and its secret
        if "files" in seen:
            check_same(seen["files"], lambda: kinds.read_files(node, seen["keys"]))
            node.cli("job", "run", "archivist")  # succeeds only with its volume

    kinds = KINDS[LEVELS[version]]
    with records.stored(PROGRAM, version) as (cluster, _, seen):
        node = start(cluster)
        check_whole()
        check(level_of(node)["level"] == LEVELS[version], "the cluster stays at its level")
        raise_level(node, NEWEST)
        check_whole()
        check(node.stop() == 0, "it stops in order")
        start(cluster)
        check_whole()
        check_stream_continues(node)


def check_log_gives_the_released_digests(version: str) -> None:
    with records.stored(PROGRAM, version) as (cluster, _, seen):
        for derived in ("state", "blocks"):
            shutil.rmtree(cluster.nodes[0].directory / derived)
        node = start(cluster)
        check_same(seen["digests"], lambda: records.noted_digests(node))
        check_same(seen["group_digests"], lambda: records.group_digests(node, PROGRAM))
        check_same(seen["records"], lambda: KINDS[LEVELS[version]].read(node, seen["keys"]))


def check_backup_is_restored(version: str) -> None:
    with records.stored(PROGRAM, version) as (cluster, backup, seen):
        node = records.restore(cluster, backup, NEWEST)
        check_same(seen["restored"], lambda: KINDS[LEVELS[version]].read(node, seen["keys"]))
        check_stream_continues(node)
        check(level_of(node)["level"] == NEWEST, "the level is the cluster's, not the backup's")


def the_directory_of_level_2_is_read_whole_before_and_after_the_raise() -> None:
    check_directory_is_read_whole(SECOND)


def the_directory_of_level_3_is_read_whole_before_and_after_the_raise() -> None:
    check_directory_is_read_whole(THIRD)


def the_directory_of_level_4_is_read_whole_before_and_after_the_raise() -> None:
    check_directory_is_read_whole(FOURTH)


def the_directory_of_level_5_is_read_whole_before_and_after_the_raise() -> None:
    check_directory_is_read_whole(FIFTH)


def the_log_of_level_2_gives_the_digests_that_its_version_computed() -> None:
    check_log_gives_the_released_digests(SECOND)


def the_log_of_level_3_gives_the_digests_that_its_version_computed() -> None:
    check_log_gives_the_released_digests(THIRD)


def the_log_of_level_4_gives_the_digests_that_its_version_computed() -> None:
    check_log_gives_the_released_digests(FOURTH)


def the_log_of_level_5_gives_the_digests_that_its_version_computed() -> None:
    check_log_gives_the_released_digests(FIFTH)


def the_backup_of_level_2_is_restored_into_a_new_cluster() -> None:
    check_backup_is_restored(SECOND)


def the_backup_of_level_3_is_restored_into_a_new_cluster() -> None:
    check_backup_is_restored(THIRD)


def the_backup_of_level_4_is_restored_into_a_new_cluster() -> None:
    check_backup_is_restored(FOURTH)


def the_backup_of_level_5_is_restored_into_a_new_cluster() -> None:
    check_backup_is_restored(FIFTH)


# ---- mixed clusters --------------------------------------------------------------------------------------------------

def state_of(node: records.Node) -> tuple[int, str]:
    """The index and digest of the node's own copy of the cluster's state."""
    file = node.directory.parent / "state.snap"
    file.write_bytes(ask(node, "GET", "/v1/snapshot?stale").body)
    rows = subprocess.run([PROGRAM, "snapshot", "inspect", file, "--json"], capture_output=True, check=True).stdout
    return next((row["index"], row["digest"]) for row in map(json.loads, rows.splitlines()) if "digest" in row)


def check_same_digests(cluster: records.Cluster, groups: bool) -> None:
    def at_one_index() -> list | None:
        states = [state_of(node) for node in cluster.nodes]
        return states if len({index for index, _ in states}) == 1 else None

    states = wait_until("all nodes are at the same index", at_one_index, pause_s=0.2)
    check(len(set(states)) == 1, f"the states differ: {states}")
    if groups:
        wait_until("the replicas of each data group have the same digest",
                   lambda: len({json.dumps(records.group_digests(node, PROGRAM)) for node in cluster.nodes}) == 1, pause_s=0.2)
    for node in cluster.nodes:
        check("state_diverged" not in node.log() and cluster.none_has_ended(), node.log()[-2000:])


def compare_under_load(*versions: str | None) -> str | None:
    """The first node leads and takes all writes. None stands for the program under test."""
    programs = [PROGRAM if version is None else released.program(version) for version in versions]
    if None in programs:
        return released.why_missing()
    level = min(LEVELS[version] for version in versions if version)
    with records.Cluster(programs) as cluster:
        cluster.found(level)
        node = cluster.nodes[0]
        if level == 1:
            released.write(node)
        else:
            KINDS[level].write(node, int(time.time()))
        for other in cluster.nodes:
            other.token = node.token
        check_same_digests(cluster, groups=level > 1)
        if level == 1:  # it cannot restore data groups
            ask(node, "PUT", "/v1/snapshot", ask(node, "GET", "/v1/snapshot").body)
        else:
            node.cli("snapshot", "save", cluster.root / "backup.snap")
            node.cli("snapshot", "restore", cluster.root / "backup.snap")
        check_same_digests(cluster, groups=level > 1)
    return None


def level_3_applies_the_commands_of_this_version_alike() -> str | None:
    return compare_under_load(None, THIRD, THIRD)


def level_4_applies_the_commands_of_this_version_alike() -> str | None:
    return compare_under_load(None, FOURTH, FOURTH)


def level_5_applies_the_commands_of_this_version_alike() -> str | None:
    return compare_under_load(None, FIFTH, FIFTH)


def this_version_applies_the_commands_of_level_3_alike() -> str | None:
    return compare_under_load(THIRD, None, None)


def this_version_applies_the_commands_of_level_4_alike() -> str | None:
    return compare_under_load(FOURTH, None, None)


def this_version_applies_the_commands_of_level_5_alike() -> str | None:
    return compare_under_load(FIFTH, None, None)


def level_2_applies_the_commands_of_this_version_alike() -> str | None:
    return compare_under_load(None, SECOND, SECOND)


def this_version_applies_the_commands_of_level_2_alike() -> str | None:
    return compare_under_load(SECOND, None, None)


def level_1_and_the_latest_release_apply_the_commands_of_this_version_alike() -> str | None:
    return compare_under_load(None, FIRST, LATEST)


def this_version_applies_the_commands_of_level_1_alike() -> str | None:
    return compare_under_load(FIRST, LATEST, None)


def the_level_rises_to_what_the_oldest_member_knows() -> str | None:
    def check_raise_rejected(behind: records.Node) -> None:
        wait_until("the older member is named", lambda: f"node {behind.number} supports no higher" in level_of(new)["wait"])
        answer = rig.ask(new.http, "PUT", "/v1/flotilla/level", '{"raise": true}')
        check(answer.status == 409, f"{answer.status} {answer.text()}")

    older = released.any_older()
    programs = [PROGRAM, released.program(older), released.program(LATEST)]
    if None in programs:
        return released.why_missing()
    with records.Cluster(programs) as cluster:
        cluster.found(LEVELS[older])
        new, first, second = cluster.nodes
        check_raise_rejected(first)
        released.replace(cluster, first, PROGRAM)
        raise_level(new, LEVELS[LATEST])
        check_raise_rejected(second)
        check(second.put("a", "1"), "the node of the latest release still serves")
        new.cli("members", "level", "--keep")
        released.replace(cluster, second, PROGRAM)
        wait_until("the level is kept", lambda: "pinned" in level_of(new)["wait"])
        new.cli("members", "level", "--auto")
        wait_until("the raise is due in an hour", lambda: " min" in level_of(new)["wait"])
        raise_level(new, NEWEST)
    return None


def status_shows_the_commits_while_nodes_differ() -> str | None:
    def versions(*command: str) -> list[str]:
        return re.findall(r"^(?:\d +)?n\d .* (\S+)$", new.cli(*command), re.M)

    older = released.any_older()
    programs = [PROGRAM, released.program(older), released.program(older)]
    if None in programs:
        return released.why_missing()
    own = json.loads(subprocess.run([PROGRAM, "version", "--json"], capture_output=True, check=True).stdout)
    with records.Cluster(programs) as cluster:
        cluster.found(LEVELS[older])
        new, *old = cluster.nodes
        number = LEVELS[older] if LEVELS[older] >= 4 else 1  # the first three releases are all 0.1.0
        mixed = [f"{own['version']}+{own['commit']}", *[f"0.{number}.0+{released.COMMITS[older][:8]}"] * 2]
        check_same([mixed, mixed], lambda: [versions("status"), versions("members", "ls")])
        check_same({"version": own["version"], "commit": own["commit"]}, lambda: new.members()[0])
        check(ask(new, "GET", "/v1/agent/self").json()["Member"]["Tags"]["build"] == f"1.15.0:flotilla-{own['version']}", "Consul clients see no commit")
        check(f'version="{own["version"]}"' in ask(new, "GET", "/metrics").text(), "the metric has no commit")
        for node in old:
            released.replace(cluster, node, PROGRAM)
        check_same([own["version"]] * 3, lambda: versions("status"))
    return None


CASES = [the_directory_of_level_2_is_read_whole_before_and_after_the_raise, the_directory_of_level_3_is_read_whole_before_and_after_the_raise,
         the_log_of_level_2_gives_the_digests_that_its_version_computed, the_log_of_level_3_gives_the_digests_that_its_version_computed,
         the_backup_of_level_2_is_restored_into_a_new_cluster, the_backup_of_level_3_is_restored_into_a_new_cluster,
         the_directory_of_level_4_is_read_whole_before_and_after_the_raise, the_log_of_level_4_gives_the_digests_that_its_version_computed,
         the_backup_of_level_4_is_restored_into_a_new_cluster,
         level_4_applies_the_commands_of_this_version_alike, this_version_applies_the_commands_of_level_4_alike,
         the_directory_of_level_5_is_read_whole_before_and_after_the_raise, the_log_of_level_5_gives_the_digests_that_its_version_computed,
         the_backup_of_level_5_is_restored_into_a_new_cluster,
         level_5_applies_the_commands_of_this_version_alike, this_version_applies_the_commands_of_level_5_alike,
         level_3_applies_the_commands_of_this_version_alike, this_version_applies_the_commands_of_level_3_alike,
         level_2_applies_the_commands_of_this_version_alike, this_version_applies_the_commands_of_level_2_alike,
         level_1_and_the_latest_release_apply_the_commands_of_this_version_alike, this_version_applies_the_commands_of_level_1_alike,
         the_level_rises_to_what_the_oldest_member_knows, status_shows_the_commits_while_nodes_differ]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
