#!/usr/bin/env python3
"""What the archive of the write-ahead log costs pgbench, and how long restores take, compared with the bare tools.

Usage: wal_archive.py PROGRAM [CASE...], with the optional variables RUN_SECONDS and GB.
One node runs the database, the archiver and the repository. Runs of pgbench with and without
scheduled backups alternate. The bare restore pipes restic into tar, and starts the server, or pipes a dump into a new server. Needs root.
"""

import datetime
import json
import os
import pathlib
import re
import statistics
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests" / "lib"))
import database_images  # noqa: E402
import images  # noqa: E402
import machines  # noqa: E402
from database_site import DatabaseSite, deployed  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
SECONDS = int(os.environ.get("RUN_SECONDS", "60"))
GB = float(os.environ.get("GB", "2"))
ROUNDS = 2
BIN = database_images.postgres_home() / "bin"
# Rows of about 100 bytes, which compress to half their size.
FILL = "CREATE TABLE filler_{part} AS SELECT n, md5(n::text) || md5((-n)::text) AS text FROM generate_series({part}::bigint * 1e6, {part} * 1e6 + 999999) n"
PART_BYTES = 100_000_000
FILL_TO_SIZE = ("CREATE TABLE filler_{part} AS SELECT n, (SELECT string_agg(md5(concat({part}, n, '.', i)), '') FROM generate_series(1, {hashes}) i) AS text "
                "FROM generate_series(1, {rows}) n")
BARE_LOAD = """set -e; chown postgres .; setpriv --reuid postgres {bin}/initdb --data-checksums --no-locale --encoding UTF8 data
setpriv --reuid postgres {bin}/pg_ctl --pgdata data --options "-h '' -k $PWD" --log log start
restic --quiet dump latest /copy | {bin}/psql -Xq -v ON_ERROR_STOP=1 -h "$PWD" -U postgres
setpriv --reuid postgres {bin}/pg_ctl --pgdata data --timeout 900 stop"""
BARE_RESTORE = """set -e; mkdir -m 700 data; restic --quiet dump latest /copy | tar -xf - -C data; chown -R postgres .
setpriv --reuid postgres {bin}/pg_ctl --pgdata data --options "-h '' -k $PWD" --log log --timeout 900 start
setpriv --reuid postgres {bin}/pg_ctl --pgdata data stop"""


def start_archive(site: DatabaseSite) -> None:
    """Returns once the first backup has ended, and the archive has a base."""
    now = datetime.datetime.now(datetime.timezone.utc).isoformat()
    site.run("backups", "schedule")

    def is_current() -> bool:
        backup = json.loads(site.run("volume", "ls", "--json"))[0]["backup"]
        return bool(min(backup.get("time", ""), backup.get("archive", {}).get("last", "")) > now)

    wait_until("the archive is current", is_current, 1800, 1)


def stop_archive(site: DatabaseSite) -> None:
    """Also turns off the compression of the log, which is part of the archive's cost."""
    site.run("backups", "unschedule", "--yes")
    wait_until("the slot is gone", lambda: site.shell("db", "psql -U postgres -Atc 'SELECT count(pg_drop_replication_slot(slot_name)) FROM "
                                                            "pg_replication_slots'") == "0", 60, 2)
    site.shell("db", "sed -i /^wal_compression/d $PGDATA/postgresql.conf; psql -U postgres -c 'SELECT pg_reload_conf()'")


def pgbench(site: DatabaseSite) -> float:
    site.shell("db", "psql -U postgres -c CHECKPOINT")
    output = site.shell("web", f'{BIN}/pgbench --client 4 --time {SECONDS} "$DATABASE_URL"')
    return float(re.findall(r"tps = ([\d.]+)", output)[0])


def measure_throughput() -> None:
    with deployed(PROGRAM, "postgres") as site:
        site.shell("web", f'{BIN}/pgbench --initialize --quiet --scale 10 "$DATABASE_URL"')
        without, with_archive = [], []
        for _ in range(ROUNDS):
            without.append(pgbench(site))
            start_archive(site)
            with_archive.append(pgbench(site))
            stop_archive(site)
        print(f"pgbench: {[round(tps) for tps in without]} transactions a second without the archive, and {[round(tps) for tps in with_archive]} with it: "
              f"{1 - statistics.mean(with_archive) / statistics.mean(without):.1%} less", flush=True)


def time_bare_tools(site: DatabaseSite, copy: str, restore: str) -> float:
    """Stores the output of the command `copy` with restic, and returns the duration of the script `restore`."""
    with tempfile.TemporaryDirectory() as directory:
        def shell(script: str, *args: str) -> None:
            subprocess.run(["sh", "-c", f"export RESTIC_PASSWORD=bench RESTIC_REPOSITORY=repository RESTIC_CACHE_DIR=cache; {script}", "sh", *args],
                           cwd=directory, stdout=subprocess.DEVNULL, check=True)

        shell('restic --quiet init; "$@" | restic --quiet backup --stdin --stdin-filename copy; sync', *site.command("exec", "db", "--", *copy.split()))
        start = time.monotonic()
        shell(restore.format(bin=BIN))
        return time.monotonic() - start


def measure_restore() -> None:
    with deployed(PROGRAM, "postgres") as site:
        part = 0
        while int(site.sql("SELECT pg_database_size('app')")) < GB * 1e9:
            site.sql(FILL.format(part=(part := part + 1)))
        site.sql("VACUUM")  # Otherwise autovacuum would log every page later, and only the archive would have that log to replay.
        bare_s = time_bare_tools(site, "pg_basebackup -U postgres -Ft -D- -Xfetch -cfast --no-manifest", BARE_RESTORE)
        start_archive(site)
        time_of_data = json.loads(site.run("volume", "ls", "--json"))[0]["backup"]["archive"]["last"]
        start = time.monotonic()
        subprocess.run(site.command("backups", "restore", "db", "--at", time_of_data), stdin=subprocess.DEVNULL, check=True)
        own_s = time.monotonic() - start
        check(site.sql(f"SELECT count(*) FROM filler_{part}") == "1000000", "the restore lacks rows")
        print(f"restore of {GB} GB: {own_s:.0f} s, and {bare_s:.0f} s with restic, tar and pg_ctl: {own_s / bare_s:.2f} times as long", flush=True)


def measure_dump_restore(row_bytes: int) -> None:
    """The stand-in gets GNU sed, which the official image has too."""
    with deployed(PROGRAM, "postgres") as site:
        image = database_images.write(site.fleet.root / "images", "postgres", "", [images.Layer().copy("/usr/bin/sed")])
        site.file.write_text(re.sub("image: .*", f"image: {image.reference}", site.file.read_text()))
        site.run("deploy")
        parts = round(GB * 1e9 / PART_BYTES)
        for part in range(parts):
            site.sql(FILL_TO_SIZE.format(part=part, rows=PART_BYTES // row_bytes, hashes=row_bytes // 32))
        bare_s = time_bare_tools(site, "pg_dump --no-owner", BARE_LOAD)
        start_archive(site)
        start = time.monotonic()
        subprocess.run(site.command("backups", "restore", "db"), stdin=subprocess.DEVNULL, check=True)
        own_s = time.monotonic() - start
        check(site.sql(f"SELECT count(*) FROM filler_{parts - 1}") == str(PART_BYTES // row_bytes), "the restore lacks rows")
        print(f"restore of a dump of {GB} GB in rows of {row_bytes} bytes: {own_s:.0f} s, and {bare_s:.0f} s with restic and psql: "
              f"{own_s / bare_s:.2f} times as long", flush=True)


def measure_dump_of_small_rows() -> None:
    measure_dump_restore(100)


def measure_dump_of_large_rows() -> None:
    measure_dump_restore(50_000_000)


if __name__ == "__main__":
    sys.exit(machines.run_cases([measure_throughput, measure_restore, measure_dump_of_small_rows, measure_dump_of_large_rows]))
