#!/usr/bin/env python3
"""Loses the machines of `database: postgres:VERSION` while a client inserts rows, with only default settings.

Usage: lost_database.py PROGRAM [CASE...]. Needs root.
"""

import contextlib
import datetime
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import database_images  # noqa: E402
import database_site  # noqa: E402
import rig  # noqa: E402
from child import die_with_parent  # noqa: E402
from production import Production, missing_requirement  # noqa: E402
from rig import check, wait_until  # noqa: E402

LIMIT_S = 400
LOSS_LIMIT_S = 60
INSERT_ROWS = 'while sleep 0.2; do psql -XAtqc "INSERT INTO rows DEFAULT VALUES RETURNING n" "$DATABASE_URL"; done 2>/dev/null'
# Keeps the expiry in its lock.
SLOW_RESTIC = """#!/bin/sh
case "$*" in *--prune*) exec /usr/bin/restic "$@" --limit-download 1 --no-cache ;; esac
exec /usr/bin/restic "$@"
"""


def sql(site: Production, statement: str) -> list[str]:
    return str(site.flotilla("exec", "shop/web", "--", "sh", "-c", 'psql -XAtq -v ON_ERROR_STOP=1 "$DATABASE_URL"', given=statement)).split()


def volume(site: Production) -> dict[str, Any]:
    return dict(site.leader().api("/v1/fleet/volumes")["volumes"][0])


def archive(site: Production) -> dict[str, Any]:
    return dict(volume(site)["backup"].get("archive", {}))


def current_time() -> str:
    return datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def await_archive(site: Production) -> str:
    """Returns the present time, once the archive has passed it."""
    now = current_time()
    wait_until("the archive is current", lambda: archive(site).get("last", "") > now, LIMIT_S, 1)
    return now


def restic(site: Production, repository: str, *args: str, given: str = "") -> str:
    """Runs restic on a directory of the off-site location."""
    password = json.loads(site.operator.sh("cat .config/flotilla/backup-*.key"))["password"]
    return str(site.operator.run("env", f"RESTIC_PASSWORD={password}", "restic", "--quiet", "--repo", repository, *args, given=given))


def deploy_shop(site: Production) -> None:
    text = f"edition: 2\n{database_site.APPLICATION}  db:\n    database: postgres:15\n"
    with tempfile.TemporaryDirectory() as images:
        site.operator.write("shop/flotilla.yaml", database_images.replace_images(text, pathlib.Path(images)))
        site.flotilla("deploy", "shop")
    sql(site, "CREATE TABLE rows (n serial)")
    wait_until("the archive has a base", lambda: "last" in volume(site)["backup"].get("archive", {}), LIMIT_S, 1)


@contextlib.contextmanager
def inserting(site: Production) -> Iterator[dict[str, float]]:
    """Yields the time at which each row was acknowledged. Ends when the block has turned off the database's machine."""
    acknowledged: dict[str, float] = {}
    command = site.operator.command("flotilla", "exec", "shop/db", "--", "sh", "-c", f"DATABASE_URL=app; {INSERT_ROWS}")
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, preexec_fn=die_with_parent) as client:
        threading.Thread(target=lambda: acknowledged.update((line.strip(), time.monotonic()) for line in client.stdout or []), daemon=True).start()
        try:
            yield acknowledged
        finally:
            site.operator.sh("pkill -f 'flotilla exe[c] shop/db' || true")


def write_for_longer_than_the_limit(acknowledged: dict[str, float]) -> None:
    start = time.monotonic()
    wait_until("rows are inserted", lambda: max(acknowledged.copy().values(), default=0) > start + LOSS_LIMIT_S + 10, LIMIT_S, 1)


def check_loss(site: Production, acknowledged: dict[str, float]) -> None:
    def read_rows() -> set[str]:
        return set(site.flotilla("exec", "shop/web", "--", "sh", "-c", 'psql -XAtqc "TABLE rows" "$DATABASE_URL"', expected=None).split()) & set(acknowledged)

    found = wait_until("the application reads rows", read_rows, LIMIT_S, 2)
    end = max(acknowledged.values())
    loss_s = end - min((at for row, at in acknowledged.items() if row not in found), default=end)
    print(f"# {len(acknowledged) - len(found)} of {len(acknowledged)} rows are lost, from the last {loss_s:.0f} s", flush=True)
    check(loss_s <= LOSS_LIMIT_S, f"the last {loss_s:.0f} s are lost")


def a_lost_machine_loses_a_minute_also_after_the_archive_has_moved() -> None:
    with Production() as site:
        deploy_shop(site)
        first = volume(site)
        host = site.machine_of(first["backup"]["archive"]["node_id"])
        check(host != site.machine_of(first["node_id"]), "the archive is on the database's machine")
        host.power_off()
        lost_at = current_time()
        wait_until("the archive has moved", lambda: archive(site)["node_id"] != first["backup"]["archive"]["node_id"], LIMIT_S, 0.2)
        check(archive(site)["last"] > lost_at, "the record names a node that cannot restore its last commit")
        host.boot()
        site.wait_healthy()
        site.flotilla("backups", "now")
        with inserting(site) as acknowledged:
            write_for_longer_than_the_limit(acknowledged)
            print(site.flotilla("backups", "status"), flush=True)
            site.machine_of(first["node_id"]).power_off()
        wait_until("the volume is unreachable", lambda: volume(site)["state"] == "node_unreachable", LIMIT_S, 1)
        print(site.flotilla("backups", "restore", "--lost", "--yes", "--old-machine-is-off"), flush=True)
        check_loss(site, acknowledged)


def the_loss_of_all_machines_loses_a_minute_with_off_site_backups() -> None:
    with Production(offsite=True) as site:
        deploy_shop(site)
        site.operator.sh("cp .config/flotilla/backup-*.key backup.key")
        first_cluster, without_rows = site.leader().api("/v1/flotilla/offsite")["cluster_id"], await_archive(site)
        site.flotilla("stop", "shop/db")
        site.flotilla("backups", "now")  # has the files instead of a dump
        site.flotilla("start", "shop/db")
        with inserting(site) as acknowledged:
            write_for_longer_than_the_limit(acknowledged)
            for machine in site.machines:
                machine.power_off()
        new = site.add_machine()
        print(site.operator.run("flotilla", "cluster", "up", new.destination, "--from", "/usr/local/bin/flotilla", "--restore", "backup.key", "--yes"))
        site.flotilla("start", "shop/db")  # the backup has it as stopped
        check_loss(site, acknowledged)

        def backups_by_cluster() -> dict[str, str]:
            snapshots = json.loads(restic(site, "vault", "snapshots", "--json", "--no-lock", "--tag", "flotilla"))
            return {snapshot["id"]: next(tag for tag in snapshot["tags"] if tag.startswith("cluster:")) for snapshot in snapshots}

        site.flotilla("backups", "now")
        restic(site, "vault", "forget", *(backup for backup, cluster in backups_by_cluster().items() if cluster == f"cluster:{first_cluster}"))
        site.flotilla("backups", "restore", "shop/db", "--at", without_rows, "--yes")
        check(sql(site, "SELECT count(*) FROM rows") == ["0"], "the predecessor's archive has not outlasted its backups")


def an_unreachable_target_is_listed_and_leaves_a_known_gap() -> None:
    def as_superuser(*statements: str) -> str:
        return str(site.flotilla("exec", "shop/db", "--", "psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-U", "postgres", "app", given=";\n".join(statements))).strip()

    def listed() -> str:
        return next((json.dumps(problem) for problem in site.leader().api("/v1/flotilla/problems")["problems"] if problem["code"] == "wal_archive_behind"), "")

    with Production(size=1, offsite=True) as site:
        deploy_shop(site)
        as_superuser("ALTER SYSTEM SET max_slot_wal_keep_size = '32MB'", "ALTER SYSTEM SET max_wal_size = '32MB'", "SELECT pg_reload_conf()")
        first = archive(site)
        site.operator.sh("nft -f -", given="table inet drill { chain input { type filter hook input priority 0; tcp dport 22 reject with tcp reset; }; }")
        for _ in range(12):
            as_superuser("INSERT INTO rows DEFAULT VALUES", "SELECT pg_switch_wal()", "CHECKPOINT")
        in_gap = current_time()
        check(int(as_superuser("SELECT count(*) FROM pg_ls_waldir()")) <= 6, "the log grows beyond its limit")
        problem = wait_until("the problem is listed", listed, LIMIT_S, 2)
        check("Connection refused" in problem or "unable to start the sftp session" in problem, problem)  # restic does not always pass on the message of ssh
        site.operator.sh("nft delete table inet drill")
        await_archive(site)
        wait_until("the problem has ended", lambda: not listed(), LIMIT_S, 2)
        now = archive(site)
        check(now["id"] != first["id"] and now["gap_start"] < in_gap < now["gap_end"], f"the gap is not recorded: {now}")
        check("Newest gap in the archive of shop-db-data: from" in site.flotilla("backups", "status"), "the status does not name the gap")
        check("does not cover that time" in site.flotilla("backups", "restore", "shop/db", "--at", in_gap, "--yes", expected=1), "the gap was restored")
        site.flotilla("backups", "restore", "shop/db", "--at", await_archive(site), "--yes")
        check(sql(site, "SELECT count(*) FROM rows") == ["12"], "the new base backup lacks the rows of the gap")


def a_slow_or_dead_expiry_pauses_the_archive_for_less_than_a_minute() -> None:
    def begin_expiry() -> float:
        """Returns the time at which the leader's expiry has its lock."""
        cluster = site.leader().api("/v1/flotilla/offsite")["cluster_id"]
        for _ in range(3):
            restic(site, "vault/wal-archive", "backup", "--stdin", "--tag", f"wal-data,cluster:{cluster},volume:gone", given=os.urandom(99).hex())
        record = {"time": "2020-01-01T00:00:00Z", "first_ms": int(time.time() * 1000), "last_ms": 1}
        leader = site.leader()
        check(leader.request("PUT", "/v1/flotilla/offsite/archive/flotilla.archive", json.dumps(record).encode()).status == 200, "the record is rejected")
        leader.sh("kill $(pgrep --oldest --full 'backup-archive[r]')")
        wait_until("the expiry has its lock", lambda: leader.sh("pgrep --full 'limit-downloa[d]'", None) and site.operator.sh("ls vault/wal-archive/locks"), LIMIT_S, 0.5)
        return time.monotonic()

    def check_pause(start: float) -> None:
        site.flotilla("exec", "shop/db", "--", "psql", "-Xc", "INSERT INTO rows DEFAULT VALUES")  # the application's machine may be off
        await_archive(site)
        print(f"# the archive has paused for {time.monotonic() - start:.0f} s", flush=True)
        check(time.monotonic() - start < LOSS_LIMIT_S, "the pause is too long")

    with Production(offsite=True) as site:
        deploy_shop(site)
        other = next(machine for machine in site.machines if machine != site.machine_of(volume(site)["node_id"]))
        if site.leader() != other:
            site.flotilla("members", "transfer", f"n{other.number}")
        other.write("/usr/local/bin/restic", SLOW_RESTIC, 0o755)
        check_pause(begin_expiry())
        start = begin_expiry()
        other.power_off()
        check_pause(start)


if __name__ == "__main__":
    CASES = [a_lost_machine_loses_a_minute_also_after_the_archive_has_moved, the_loss_of_all_machines_loses_a_minute_with_off_site_backups,
             an_unreachable_target_is_listed_and_leaves_a_known_gap, a_slow_or_dead_expiry_pauses_the_archive_for_less_than_a_minute]
    if reason := missing_requirement():
        sys.exit(rig.skip_all(reason))
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
