#!/usr/bin/env python3
"""The streams' messages on the disks of real nodes: power loss, a full disk, bit rot, backups, a recovery.

blocks_test.py FLOTILLA FAULTFS_LIBRARY [CASE...]: prints TAP. Standard library only.
"""

import base64
import json
import pathlib
import shutil
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import faultfs  # noqa: E402
import nats_rig  # noqa: E402
import rig  # noqa: E402
from measurements import metric_sum  # noqa: E402
from rig import check  # noqa: E402

PROGRAM, LIBRARY = (pathlib.Path(argument).resolve() for argument in sys.argv[1:3])


def run(*arguments, code=0):
    done = subprocess.run([PROGRAM, *map(str, arguments)], capture_output=True, text=True, timeout=120, stdin=subprocess.DEVNULL,
                          preexec_fn=rig.die_with_parent)
    check(done.returncode == code, f"{arguments}: exit status {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


def save(node, path):
    run("snapshot", "save", path, "--addr", f"127.0.0.1:{node.http}")


def api_once(node: rig.Node, suffix: str, data: bytes | dict = b"") -> dict:
    with nats_rig.Link(node.nats) as link:
        return link.api(suffix, data)


def unavailable(response: dict) -> str:
    """For until_accepted: the text of a 503, which is empty if it came as a status."""
    return f"503 {response}" if not response or response.get("error", {}).get("code") == 503 else ""


def api(node, suffix, data=b""):
    return rig.until_accepted(suffix, lambda: api_once(node, suffix, data), unavailable, rig.START_LIMIT_S)


def wait_streams(node: rig.Node, names: str) -> None:
    """After a start or a restore, the data groups of these streams have to elect their leaders."""
    rig.wait_until("the streams are available", lambda: not any(unavailable(api_once(node, f"STREAM.INFO.{name}")) for name in names),
                   rig.START_LIMIT_S)


def publish(node, stream, kept, word, count, size=300):
    """kept: sequence -> data, of all that the stream shall have."""
    last = api(node, f"STREAM.INFO.{stream}")["state"]["last_seq"]
    with nats_rig.Link(node.nats) as link:
        for seq in range(last + 1, last + 1 + count):
            kept[seq] = f"{word} {seq} ".encode().ljust(size, b".")
            ack = rig.until_accepted("a publish", lambda seq=seq: json.loads(
                link.request(stream, kept[seq], {"Nats-Msg-Id": f"{word}{seq}"}).data or "{}"), unavailable)
            check(ack.get("seq") == seq, f"message {seq} is acknowledged with {ack}")


def has_exactly(node, stream, kept):
    state = api(node, f"STREAM.INFO.{stream}")["state"]
    check((state["messages"], state["last_seq"]) == (len(kept), max(kept)), f"{stream} has {state}")
    for seq, data in kept.items():
        answer = api(node, f"STREAM.MSG.GET.{stream}", {"seq": seq})
        check(base64.b64decode(answer.get("message", {}).get("data", "")) == data, f"message {seq} is {str(answer)[:200]}")


def flip(path, text):
    content = bytearray(path.read_bytes())
    content[content.index(text)] ^= 1
    with open(path, "r+b") as file:
        file.write(content)


class LoseAll:
    """As the random numbers of Disk.lose_power."""

    def random(self):
        return 1


def what_a_backup_has_yet_to_read_is_kept(node, kept):
    """Of the stream s. That another one's file goes shows that the node has looked for space."""
    blocks = node.directory / "blocks"
    group = next(blocks.glob("*.blk")).name.split("-")[0]
    api(node, "STREAM.CREATE.t", {"name": "t"})
    publish(node, "t", {}, "other", 1)
    save(node, node.directory.parent / "backup.snap")
    others = [block for block in blocks.glob("*.blk") if not block.name.startswith(f"{group}-")]
    check(others, "the second stream is in another group")
    target = f"/v1/flotilla/groups/{int(group, 16)}/snapshot"
    piece = rig.ask(node.http, "GET", target)
    for name in "st":
        api(node, f"STREAM.DELETE.{name}")
    rig.wait_until("space comes back", lambda: not others[0].exists())
    backup = b""
    while piece.body:
        backup += piece.body
        piece = rig.ask(node.http, "GET", f"{target}?file={piece.headers['X-Flotilla-Index']}&offset={len(backup)}")
        check(piece.status == 200, f"a piece: {piece.status} {piece.text()}")
    check(all(data in backup for data in kept.values()), "the backup has all messages")
    rig.wait_until("the rest of it does", lambda: not any(blocks.glob("*.blk")))


def one_node_loses_nothing_with_its_power_and_refuses_publishes_before_its_disk_is_full():
    with nats_rig.Cluster(PROGRAM, 1, start=False, loop="epoll") as cluster:
        node, kept = cluster.nodes[0], {}
        disk = faultfs.Disk(LIBRARY, node.directory)
        node.start(disk.prefix())
        cluster.wait_ready()
        api(node, "STREAM.CREATE.s", {"name": "s"})
        publish(node, "s", kept, "synced", 40)
        save(node, cluster.root / "backup.snap")  # a snapshot takes the place of the log
        publish(node, "s", kept, "logged", 20)
        node.kill()
        disk.lose_power(LoseAll())
        node.start(disk.prefix())
        wait_streams(node, "s")
        has_exactly(node, "s", kept)

        disk.leave(int(metric_sum(node.http, "flotilla_disk_reserve_bytes") * 1.12) >> 20)
        rig.wait_until("it says so", lambda: "messages_refused node=1" in node.log())
        with nats_rig.Link(node.nats) as link:
            answer = json.loads(link.request("s", b"too much").data)
        check(answer.get("error", {}).get("err_code") in (10023, 10047), f"the publish: {answer}")
        check(node.put("key", "rows have room yet"), "a write of a key")
        check(api(node, "STREAM.MSG.DELETE.s", {"seq": 1}).get("success") and kept.pop(1), "a delete")
        disk.heal()
        rig.wait_until("it accepts publishes again", lambda: "messages_accepted node=1" in node.log())
        publish(node, "s", kept, "again", 1)
        has_exactly(node, "s", kept)
        what_a_backup_has_yet_to_read_is_kept(node, kept)


def is_rejected_for_space(node: rig.Node) -> bool:
    """The publish expects a wrong sequence, so that it never stores a message."""
    with nats_rig.Link(node.nats) as link:
        response = json.loads(link.request("s", b"probe", {"Nats-Expected-Last-Sequence": "999999"}).data or "{}")
    return response.get("error", {}).get("err_code") in (10023, 10047)


def publishes_continue_on_the_quorum_that_has_space() -> None:
    with nats_rig.Cluster(PROGRAM, 3, start=False, loop="epoll") as cluster:
        disks = {node: faultfs.Disk(LIBRARY, node.directory) for node in cluster.nodes}
        for node, disk in disks.items():
            node.start(disk.prefix())
        cluster.wait_ready()
        kept: dict[int, bytes] = {}
        info = api(cluster.nodes[0], "STREAM.CREATE.s", {"name": "s", "num_replicas": 3})
        publish(cluster.nodes[0], "s", kept, "before", 3)
        (full,) = (node for node in cluster.nodes if f"n{node.number}" == info["cluster"]["leader"])
        second, third = (node for node in cluster.nodes if node is not full)

        def stored() -> bytes:
            return b"".join(block.read_bytes() for block in (full.directory / "blocks").glob("*.blk"))

        def is_complete(node: rig.Node) -> bool:
            return metric_sum(node.http, "flotilla_blocks_incomplete_replicas") == 0

        disks[full].leave(60)
        for node in cluster.nodes:
            rig.wait_until("the full disk is known", lambda node=node: f"messages_refused node={full.number}" in node.log())
            rig.wait_until("publishes are accepted", lambda node=node: not is_rejected_for_space(node))
            publish(node, "s", kept, f"through{node.number}", 5)
            check(node.wait_status()["publishes_rejected"] == [], "the status reports no rejection")

        def skips_a_message() -> bool:
            """Publishes more, because a node writes the messages that its peers are too slow to confirm."""
            publish(full, "s", kept, "skipped", 1)
            return not is_complete(full)

        rig.wait_until("the full node does not write new messages", skips_a_message, 60)
        has_exactly(full, "s", kept)
        save(full, cluster.root / "backup.snap")
        backup = (cluster.root / "backup.snap").read_bytes()
        check(all(data in backup for data in kept.values()), "a backup through the full node has all messages")

        second.kill()
        rig.wait_until("one disk with space is no quorum", lambda: is_rejected_for_space(third))
        check(not all(data in stored() for data in kept.values()), "the full node lacks messages")
        disks[full].heal()
        rig.wait_until("the node has fetched the messages", lambda: is_complete(full), 60)
        check(all(data in stored() for data in kept.values()), "the node has all messages")
        rig.wait_until("publishes are accepted again", lambda: not is_rejected_for_space(third))
        publish(third, "s", kept, "after", 1)
        has_exactly(full, "s", kept)


def backups_have_the_messages_and_a_restore_shows_no_stale_one():
    with nats_rig.Cluster(PROGRAM, 3, scrub_every=1) as cluster:
        cluster.wait_ready()
        first, second, third = cluster.nodes
        path, kept, other = cluster.root / "backup.snap", {}, {}
        for name in "st":
            api(first, f"STREAM.CREATE.{name}", {"name": name, "num_replicas": 3})
        publish(first, "s", kept, "old", 30)
        publish(first, "s", kept, "large", 2, 900000)
        publish(first, "t", other, "other", 3)
        check(api(first, "STREAM.MSG.DELETE.s", {"seq": 7}).get("success") and kept.pop(7), "a delete")
        save(second, path)
        publish(first, "s", {}, "stale", 10)
        for node in cluster.nodes:
            save(node, cluster.root / "later.snap")  # now they are in everybody's blocks
        check(api(first, "STREAM.DELETE.t").get("success"), "a delete of a stream")

        damaged = shutil.copy(path, cluster.root / "damaged.snap")
        flip(damaged, b"old 9 ")
        check("message 9 of stream id" in run("snapshot", "inspect", damaged, code=1), "the damage is named")
        answer = rig.ask(first.http, "PUT", "/v1/snapshot", damaged.read_bytes())
        check(answer.status == 400 and "message 9 of" in answer.text(), f"a damaged backup: {answer.status} {answer.text()}")

        run("snapshot", "restore", path, "--addr", f"127.0.0.1:{third.http}")
        backed_up = dict(kept)
        wait_streams(third, "st")
        publish(third, "s", kept, "new", 5)
        has_exactly(third, "s", kept)
        has_exactly(third, "t", other)
        save(third, cluster.root / "later.snap")

        def holds(block, text):
            try:
                return text in block.read_bytes()
            except FileNotFoundError:  # The node removed the file after it was listed.
                return False

        def files_with(text):
            return [block for block in (third.directory / "blocks").glob("*.blk") if holds(block, text)]

        rig.wait_until("the old streams' files have gone", lambda: not files_with(b"stale"))
        flip(rig.wait_until("the file of a message", lambda: files_with(b"old 9 "))[0], b"old 9 ")
        rig.wait_until("the scrubber has found it, and it is mended", lambda: "damage_mended" in third.log(), 60)
        check((scrub := third.wait_status()["scrub"])["damages"] == 1, f"{scrub}")
        flip(rig.wait_until("the new file", lambda: files_with(b"old 8 "))[0], b"old 8 ")
        rig.wait_until("a backup is whole all the same", lambda: subprocess.run(
            [PROGRAM, "snapshot", "save", cluster.root / "later.snap", "--addr", f"127.0.0.1:{third.http}"], capture_output=True).returncode == 0)

        cluster.kill_all()
        run("recover", "--data", third.directory, "--i-accept-data-loss")
        third.start()
        wait_streams(third, "s")
        has_exactly(third, "s", kept)
        third.kill()

        shutil.rmtree(first.directory)
        run("snapshot", "restore", path, "--data", first.directory, "--id", 1)
        first.start()
        wait_streams(first, "st")
        publish(first, "s", backed_up, "anew", 1)
        has_exactly(first, "s", backed_up)
        has_exactly(first, "t", other)


def a_node_that_lacks_messages_is_not_called_healthy():
    with nats_rig.Cluster(PROGRAM, 1) as cluster:
        cluster.wait_ready()
        node = cluster.nodes[0]
        api(node, "STREAM.CREATE.s", {"name": "s"})
        publish(node, "s", {}, "lost", 1)
        node.stop()
        next((node.directory / "blocks").glob("*.blk")).unlink()
        node.start()
        cluster.wait_ready()
        rig.wait_until("status says so", lambda: "n1 may lack messages of 1 data group:" in run("status", "--addr", f"127.0.0.1:{node.http}"))
        check(rig.ask(node.http, "GET", "/v1/operator/autopilot/health").status == 429, "Consul's autopilot does, too")


CASES = [
    a_node_that_lacks_messages_is_not_called_healthy,
    one_node_loses_nothing_with_its_power_and_refuses_publishes_before_its_disk_is_full,
    publishes_continue_on_the_quorum_that_has_space,
    backups_have_the_messages_and_a_restore_shows_no_stale_one,
]

if __name__ == "__main__":
    wanted = sys.argv[3:]
    sys.exit(rig.run_cases([case for case in CASES if not wanted or case.__name__ in wanted]))
