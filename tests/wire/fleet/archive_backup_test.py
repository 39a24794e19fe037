#!/usr/bin/env python3
"""Release archives in backups, and the verification of backups. archive_backup_test.py PROGRAM [CASE...]."""

import hashlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import unittest.mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from fleet_rig import AT_ONCE, RUN, Fleet, FleetNode  # noqa: E402
from rig import Ports, ask, check, run_cases, until_accepted, wait_until  # noqa: E402

PIECE_BYTES = 2 << 20


def flotilla(*args: object, node: FleetNode | None = None, code: int = 0) -> str:
    """Returns the command's output. Repeats the command while the cluster has no leader."""
    command = [sys.argv[1], *map(str, args), *(["--addr", f"127.0.0.1:{node.http}"] if node else [])]
    done = until_accepted(f"flotilla {args}", lambda: subprocess.run(command, input="", capture_output=True, text=True, timeout=120),
                          lambda done: done.stderr if " responded with 50" in done.stderr else "", 120)
    check(done.returncode == code, f"{args}: {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout + done.stderr


def contains(text: str, *expected: str) -> None:
    check(all(part in text for part in expected), f"{expected} is not in: {text}")


def deploy(fleet: Fleet, data_bytes: int = 10, **keys: object) -> None:
    """Deploys a release of "shop" with new files, and waits until only that release runs."""
    source = fleet.root / "shop"
    source.mkdir(exist_ok=True)
    (source / "data").write_bytes(os.urandom(data_bytes))
    (source / "flotilla.yaml").write_text(json.dumps({"name": "shop", "run": RUN, "dir": ".", "rollout": AT_ONCE, **keys}))
    flotilla("deploy", source / "flotilla.yaml", node=fleet.any())
    fleet.wait_ready("shop", 1)


def newest(backups: pathlib.Path) -> pathlib.Path:
    return max(backups.glob("flotilla-*.snap"))


def archives(backups: pathlib.Path) -> set[pathlib.Path]:
    return set((backups / "archives").iterdir())


def delete_files(fleet: Fleet) -> None:
    node = fleet.any()
    check(node.stop() == 0, node.log()[-2000:])
    for name in ("artifacts", "releases"):
        shutil.rmtree(node.directory / name, ignore_errors=True)
    node.start()
    fleet.wait_settled()


def both_restores_bring_a_service_back_on_empty_disks() -> None:
    with Fleet(sys.argv[1], 1) as fleet, Fleet(sys.argv[1], 1) as other:
        node, backups = fleet.any(), fleet.root / "backups"
        deploy(fleet, PIECE_BYTES + 1000)
        contains(flotilla("backup", backups, node=node), "1 of 1 release archives and image parts (1 new)")
        archive, = archives(backups)
        check(hashlib.sha256(archive.read_bytes()).hexdigest() == archive.name and archive.stat().st_mode & 0o77 == 0, str(archive))
        old_pid = fleet.wait_ready("shop", 1)[0]["pid"]

        shutil.copy(newest(backups), fleet.root / "alone.snap")
        contains(flotilla("snapshot", "restore", fleet.root / "alone.snap", "--data", fleet.root / "spare", "--id", 1),
                 "release 1 of shop lacks an archive", "Restored 0 of 1")
        contains(flotilla("snapshot", "restore", newest(backups), node=other.any()), "Uploaded 1 of 1")
        counts = ask(other.any().http, "GET", "/v1/flotilla/status").json()["restore_bytes"]
        check(counts["received"] == newest(backups).stat().st_size >= counts["verified"] == counts["applied"] > 0, str(counts))
        other.wait_ready("shop", 1, lambda instance: instance["pid"] != old_pid)

        node.lose_power()
        shutil.rmtree(node.directory)
        contains(flotilla("snapshot", "restore", newest(backups), "--data", node.directory, "--id", 1),
                 "Restored 1 of 1", "services and jobs (1) will start", "--fleet off")
        node.start()
        fleet.wait_settled()
        fleet.wait_ready("shop", 1, lambda instance: instance["pid"] != old_pid)


def archives_are_copied_once_and_kept_while_a_backup_needs_them() -> None:
    with Fleet(sys.argv[1], 1) as fleet:
        node, backups = fleet.any(), fleet.root / "backups"
        deploy(fleet)
        flotilla("backup", backups, node=node)
        first, = archives(backups)
        inode, content = first.stat().st_ino, first.read_bytes()
        contains(flotilla("backup", backups, node=node), "(0 new)")
        check(first.stat().st_ino == inode, "an unchanged archive was copied again")
        first.write_bytes(content[:-1])
        contains(flotilla("backup", backups, node=node), "is corrupt; downloading it again")
        check(first.read_bytes() == content, "the corrupt archive was not replaced")

        kept = newest(backups).rename(backups / "before-the-change")
        fleet.remove("shop")
        deploy(fleet)
        flotilla("backup", backups, "--keep", 1, node=node)
        second, = archives(backups) - {first}
        check(first.exists(), "the archive of a renamed backup was deleted")
        kept.write_bytes(kept.read_bytes()[:100])
        contains(flotilla("backup", backups, "--keep", 1, node=node), "no archive was deleted")
        kept.unlink()
        for name in ("notes", "0" * 64 + ".part"):
            (backups / "archives" / name).touch()
        flotilla("backup", backups, "--keep", 1, node=node)
        check(archives(backups) == {second, backups / "archives" / "notes"}, str(archives(backups)))

        # Only an archive that a running release needs makes the backup fail.
        deploy(fleet)
        third, = {path.name for path in (node.directory / "artifacts").iterdir()} - {first.name, second.name}
        flotilla("backup", backups, node=node)
        older = newest(backups).rename(backups / "flotilla-20010101T000000Z.snap")
        delete_files(fleet)
        second.unlink()
        contains(flotilla("backup", backups, node=node), "release 1 of shop lacks an archive", "1 of 2")
        (backups / "archives" / third).unlink()
        contains(flotilla("backup", backups, "--keep", 1, node=node, code=1), "release 2 of shop lacks an archive", "no older backup was deleted")
        check(older.exists() and newest(backups) != older, "the state was not saved, or an older backup was deleted")


def a_node_that_is_no_replica_gets_archives_for_those_who_may_back_up() -> None:
    with Fleet(sys.argv[1], 5) as fleet:
        backups = fleet.root / "backups"
        node = fleet.nodes[3]
        demote = [sys.argv[1], "members", "demote", "4", "--addr", f"127.0.0.1:{fleet.any().http}"]
        wait_until("the new cluster accepts the demotion", lambda: subprocess.run(demote, capture_output=True).returncode == 0)
        wait_until("node 4 does not vote", lambda: flotilla("members", node=fleet.any()).count("learner") == 1)
        deploy(fleet, place={"require": "node=n1"})
        check(not list(node.directory.glob("artifacts/*")), "node 4 has the archive already")
        contains(flotilla("backup", backups, node=node), "1 of 1")
        archive, = archives(backups)
        target = f"/v1/fleet/archives/{archive.name}"
        key = {"X-Flotilla-Key": (node.directory / "fleet.key").read_text().split()[0]}
        for path, headers, status in [(target, {}, 403), (target + "0", key, 400), (target + "?offset=x", key, 400)]:
            check(ask(node.http, "GET", path, headers=headers).status == status, f"{path} {headers}")
        flotilla("access", "init", "--save", fleet.root / "token", node=node)
        wait_until("tokens are required", lambda: ask(node.http, "GET", "/v1/snapshot").status == 403)
        token = {"X-Consul-Token": (fleet.root / "token").read_text().strip()}
        statuses = [ask(node.http, "GET", target, headers=headers).status for headers in ({}, key, token)]
        check(statuses == [403, 200, 200], str(statuses))


def a_caller_who_is_not_the_owner_saves_only_the_state_and_fails() -> None:
    with Fleet(sys.argv[1], 1) as fleet:
        node, backups = fleet.any(), fleet.root / "backups"

        def doctor() -> str:
            return subprocess.run([sys.argv[1], "doctor", "--json", "--config", fleet.root / "none.yaml", "--backups", backups],
                                  env={**os.environ, "FLOTILLA_ADDR": f"127.0.0.1:{node.http}"}, capture_output=True, text=True, timeout=120).stdout

        deploy(fleet)
        key_file = node.directory / "fleet.key"
        key = key_file.read_bytes()
        key_file.write_bytes(b"")  # as for a user who cannot read the key
        contains(flotilla("backup", backups, node=node, code=1), "saved the state", "pass --secret-file", "no older backup was deleted")
        contains(doctor(), "backup_incomplete")
        wrong = fleet.root / "wrong"
        flotilla("secret", "new", wrong)
        contains(flotilla("backup", backups, "--secret-file", wrong, node=node, code=1), "no older backup was deleted")
        key_file.write_bytes(key)
        contains(flotilla("backup", backups, node=node), "1 of 1")
        contains(doctor(), "backup_fresh")


def verification_finds_what_a_restore_would_lack() -> None:
    ports = Ports()
    with ports.claim, Fleet(sys.argv[1], 1, lambda number: {"nats": f"127.0.0.1:{ports.take(1)[0]}"}) as fleet:
        node, backups, scratch = fleet.any(), fleet.root / "backups", fleet.root / "scratch"
        scratch.mkdir()
        deploy(fleet)
        flotilla("queue", "add", "ORDERS", "orders.>", node=node)
        flotilla("queue", "publish", "orders.new", "the first order", node=node)
        flotilla("backup", backups, node=node)
        (backups / "without-groups.snap").write_bytes(ask(node.http, "GET", "/v1/snapshot").body)
        node.lose_power()
        with unittest.mock.patch.dict(os.environ, TMPDIR=str(scratch)):
            contains(flotilla("snapshot", "verify", backups), newest(backups).name, "streams   1 of 1", "archives  1 of 1", "can be restored")
            contains(flotilla("snapshot", "verify", scratch, code=1), "no dated backup")
            contains(flotilla("snapshot", "verify", backups / "without-groups.snap", code=1), "streams   0 of 1", "archives  1 of 1")
            content = newest(backups).read_bytes()
            for corrupt in (content.replace(b"the first order", b"the other order"), content.replace(b"shop", b"shoe"), content[:-1]):
                (backups / "corrupt.snap").write_bytes(corrupt)
                contains(flotilla("snapshot", "verify", backups / "corrupt.snap", code=1), "verify an older one")
            archive, = archives(backups)
            archive.write_bytes(b"x")
            contains(flotilla("snapshot", "verify", backups, code=1), "release 1 of shop", "is corrupt")
            archive.unlink()
            contains(flotilla("snapshot", "verify", backups, code=1), "archives  0 of 1", "incomplete")
        check(not list(scratch.iterdir()), "temporary files are left")


def a_long_backup_reports_progress() -> None:
    with Fleet(sys.argv[1], 1) as fleet:
        node = fleet.any()
        node.process.send_signal(signal.SIGSTOP)
        with subprocess.Popen([sys.argv[1], "snapshot", "save", fleet.root / "backup.snap", "--addr", f"127.0.0.1:{node.http}"],
                              stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as command:
            line = command.stderr.readline()
            node.process.send_signal(signal.SIGCONT)
            command.communicate()
        contains(line, "flotilla snapshot save: ", " s elapsed)")


CASES = [
    both_restores_bring_a_service_back_on_empty_disks,
    archives_are_copied_once_and_kept_while_a_backup_needs_them,
    a_node_that_is_no_replica_gets_archives_for_those_who_may_back_up,
    a_caller_who_is_not_the_owner_saves_only_the_state_and_fails,
    verification_finds_what_a_restore_would_lack,
    a_long_backup_reports_progress,
]

if __name__ == "__main__":
    sys.exit(run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or len(sys.argv) == 2]))
