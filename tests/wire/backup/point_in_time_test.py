#!/usr/bin/env python3
"""The archive of PostgreSQL's write-ahead log on one node, and `backups restore --at`. point_in_time_test.py PROGRAM [CASE...].

tests/chaos/lost_database.py tests the loss of machines.
"""

import datetime
import json
import pathlib
import re
import subprocess
import sys
import time
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import database_site  # noqa: E402
import machines  # noqa: E402
import rig  # noqa: E402
from database_site import DatabaseSite, deployed  # noqa: E402
from rig import check  # noqa: E402
from wall_clock import DAY, HOUR, WallClock  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
CLOCK_LIBRARY = pathlib.Path(__file__).resolve().parents[3] / "build/tests/lib/wall_clock.so"
LIMIT_S = 180
SURVEY_EVERY_S = 10
# The log of these rows spans several segments, and closes a piece.
MANY_ROWS = "CREATE TABLE filler AS SELECT n, repeat('x', 1000) FROM generate_series(1, 40000) n;"


def archive_of(site: DatabaseSite) -> dict[str, Any]:
    volumes = json.loads(site.run("volume", "ls", "--json"))
    return dict(next(volume for volume in volumes if volume["name"] == "shop-db-data")["backup"].get("archive", {}))


def await_archive(site: DatabaseSite) -> dict[str, Any]:
    """Waits until the archive has all commits so far."""
    now = datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%f")
    rig.wait_until("the archive is current", lambda: archive_of(site).get("last", "") > now, LIMIT_S, 0.5)
    return archive_of(site)


def list_snapshots(site: DatabaseSite) -> set[pathlib.Path]:
    """The archive's ID follows that of the backups' repository."""
    return set(max(site.fleet.root.glob("*/backup-copies/*"), key=lambda path: int(path.name)).glob("snapshots/*"))


def has_archiver(site: DatabaseSite) -> bool:
    return subprocess.run(["pgrep", "--parent", str(site.fleet.any().process.pid), "--full", "backup-archiver"], capture_output=True, check=False).returncode == 0


def restart_with_clock(site: DatabaseSite) -> WallClock:
    node, clock = site.fleet.any(), WallClock(CLOCK_LIBRARY, site.fleet.root / "wall-clock")
    node.stop()
    node.start(clock.prefix())
    site.fleet.wait_settled()
    return clock


def a_dropped_table_comes_back_with_its_last_row() -> None:
    with deployed(PROGRAM, "postgres") as site:
        site.sql("CREATE TABLE orders AS SELECT 1 AS n")
        site.run("backups", "schedule")
        first = await_archive(site)
        check("db: using release" not in site.run("deploy", "--env", "staging", "--from-env", "production"), "a promotion changes the database's image")
        second_row = site.sql(f"{MANY_ROWS} INSERT INTO orders VALUES (2); SELECT pg_sleep(0.01), clock_timestamp()").lstrip("|")
        site.sql("SELECT pg_sleep(0.01); INSERT INTO orders VALUES (4)")
        site.edit_file("    needs: [db]\n", '    needs: [db]\n    release: psql -c "DROP TABLE IF EXISTS orders" "$DATABASE_URL"\n')
        site.run("deploy")

        site.run("backups", "restore", "db", "--at", second_row, "--to", "shop-staging/db")
        check(site.sql("SELECT sum(n) FROM orders; SELECT count(*) FROM filler", "staging") == "3\n40000", "staging has other rows")
        site.sql("TABLE orders", succeeds=False)
        site.run("backups", "restore", "db", "--at", "deployment 2")
        check(site.sql("SELECT sum(n) FROM orders; SHOW is_superuser") == "7\noff", "the rows from before the migration differ")

        output = site.run("backups", "restore", "db", "--at", "2 days ago", code=1)
        check(f'the nearest later time is "{first["first"][:19].replace("T", " ")} UTC"' in output, output)
        for text, message in (("2027-01-03 14:05", "a time with a zone"), ("2999-01-01 00:00 UTC", "in the future")):
            check(message in site.run("backups", "restore", "db", "--at", text, code=2), text)
        check(await_archive(site)["id"] != first["id"], "the restored data continues the chain of the replaced data")
        site.run("backups", "now")
        check("Replaying the archive in verifying-db" in site.run("backups", "verify", "db"), "the archive was not replayed")
        check(re.search(r"shop-db-data .* everything\n(.*\n)*Archive of shop-db-data: from ", site.run("backups", "status")), "one machine counts as safe")


def an_idle_database_costs_no_snapshots_and_a_crash_breaks_no_chain() -> None:
    with deployed(PROGRAM, "postgres") as site:
        site.sql("CREATE TABLE orders AS SELECT 1 AS n")
        site.run("backups", "schedule")
        first = await_archive(site)
        instance = site.fleet.wait_ready("db", 1)[0]
        site.run("exec", "db", "--", "killall", "-KILL", "postgres", code=None)
        site.fleet.wait_ready("db", 1, lambda now: now["pid"] != instance["pid"])
        site.sql("INSERT INTO orders VALUES (2)")
        check(await_archive(site)["id"] == first["id"], "the crash has ended the chain")

        def pass_idle_round() -> str:
            """Returns a time after the last marker, or "" if the round has stored a piece, as that of a new archiver does."""
            before, now = list_snapshots(site), site.sql("SELECT clock_timestamp()")
            await_archive(site)
            return now if before and before == list_snapshots(site) else ""

        idle_time = rig.wait_until("an idle database is not archived again", pass_idle_round, LIMIT_S)
        site.run("backups", "restore", "db", "--at", idle_time)
        check(site.sql("SELECT sum(n) FROM orders") == "3", "the rows differ")


def the_log_is_limited_while_nothing_is_archived_and_the_gap_is_known() -> None:
    with deployed(PROGRAM, "postgres") as site:
        site.edit_file("  db:\n", "  db:\n    limit: {disk: 1GiB}\n")
        site.run("deploy")
        site.run("backups", "schedule")
        first = await_archive(site)
        check(site.sql("SHOW wal_compression") == "lz4", "the log is not compressed")
        check(site.sql("SHOW max_slot_wal_keep_size") == "128MB", "the log is not limited to an eighth of limit.disk")
        site.run("backups", "unschedule", "--yes")
        site.shell("db", "psql -U postgres", "ALTER SYSTEM SET max_slot_wal_keep_size = '16MB'; SELECT pg_reload_conf();")
        rig.wait_until("the archiver has ended", lambda: not has_archiver(site), LIMIT_S, 0.5)
        in_gap = site.sql(f"{MANY_ROWS} INSERT INTO filler TABLE filler; SELECT clock_timestamp()")
        site.shell("db", "psql -U postgres", "CHECKPOINT; ALTER SYSTEM RESET max_slot_wal_keep_size; SELECT pg_reload_conf(); "
                                             "ALTER SYSTEM SET recovery_target = immediate;")
        site.run("backups", "schedule")
        check(await_archive(site)["id"] != first["id"], "the chain continues after its log was dropped")
        output = site.run("backups", "restore", "db", "--at", in_gap, code=1)
        check("does not cover that time" in output and "the nearest later time" in output, output)
        before_drop = site.sql("SELECT pg_sleep(0.01), clock_timestamp()").lstrip("|")
        site.shell("db", "psql -c 'DROP DATABASE app' postgres")
        site.run("backups", "restore", "db", "--at", before_drop)
        check(site.sql("SELECT count(*) FROM filler") == "80000", "the restore to a time before DROP DATABASE lacks the rows of the gap")


def the_archive_expires_with_its_volume_but_not_with_a_wrong_clock() -> None:
    with deployed(PROGRAM, "postgres") as site:
        clock = restart_with_clock(site)
        site.run("backups", "schedule")
        await_archive(site)
        site.sql("CREATE TABLE orders AS SELECT 1 AS n")
        with_row = site.sql("SELECT clock_timestamp()")
        await_archive(site)
        site.sql(f"DROP TABLE orders; {MANY_ROWS}")
        await_archive(site)
        before = list_snapshots(site)
        clock.set(30 * DAY)
        rig.wait_until("the shorter pieces are deleted", lambda: before - list_snapshots(site), LIMIT_S, 0.5)
        site.run("backups", "restore", "db", "--at", with_row)
        check(site.sql("TABLE orders") == "1", "the row is lost")
        clock.set(0)  # the records have the database's times, and those of a removed volume expire by their age
        site.run("remove", "db", "--yes")
        site.run("volume", "rm", "db-data", "--yes")
        rig.wait_until("the archiver has ended", lambda: not has_archiver(site), LIMIT_S, 0.5)
        check(list_snapshots(site), "the archive was deleted with its volume")
        clock.set(40 * DAY)
        rig.wait_until("the archive is empty", lambda: not list_snapshots(site), LIMIT_S, 0.5)


def the_default_schedule_takes_hourly_backups_and_another_does_not() -> None:
    with deployed(PROGRAM, "redis") as site:
        def last_backup() -> str:
            status = json.loads(site.run("backups", "status", "--json"))
            return str(status["succeeded"] if status["node_id"] == 0 else "")

        clock = restart_with_clock(site)
        clock.set(DAY - int(time.time()) % DAY + 6 * HOUR)
        for flags, is_hourly in (((), True), (("--cron", "0 4 * * *"), False)):
            earlier = last_backup()
            site.run("backups", "schedule", *flags)
            first = rig.wait_until("a backup has ended", lambda: (now := last_backup()) > earlier and now, LIMIT_S, 0.5)
            clock.set(clock.step_s + HOUR + 60)
            deadline = time.monotonic() + 3 * SURVEY_EVERY_S
            rig.wait_until("another backup has ended", lambda: last_backup() > first or (not is_hourly and time.monotonic() > deadline), LIMIT_S, 0.5)
            check(is_hourly or last_backup() == first, "a chosen schedule has an extra backup")


if __name__ == "__main__":
    if not database_site.has_requirements():
        sys.exit(rig.skip_all(database_site.REQUIREMENTS))
    sys.exit(machines.run_cases([a_dropped_table_comes_back_with_its_last_row, an_idle_database_costs_no_snapshots_and_a_crash_breaks_no_chain,
                                 the_log_is_limited_while_nothing_is_archived_and_the_gap_is_known,
                                 the_archive_expires_with_its_volume_but_not_with_a_wrong_clock,
                                 the_default_schedule_takes_hourly_backups_and_another_does_not]))
