#!/usr/bin/env python3
"""`flotilla backups verify` with PostgreSQL, SQLite and too little space.

The cases are one story, in this order. verify_drill.py has the slow cases. Usage: verify_test.py PROGRAM. Needs root.
"""

import contextlib
import json
import pathlib
import sys
from collections.abc import Callable
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from machines import Machines, run_cases  # noqa: E402
from offsite_rig import KEY, Site, deploy, expect, missing_requirement  # noqa: E402
from rig import check, skip_all, wait_until  # noqa: E402

POSTGRES = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin"), default=None)
DATABASE: dict[str, Any] = {
    "name": "db", "volumes": ["pgdata"], "env": {"PATH": f"{POSTGRES}:/usr/bin:/bin", "PGHOST": "/tmp", "PGUSER": "postgres"},
    "run": 'cd "$VOLUME_PGDATA"; [ -d cluster ] || initdb cluster --username postgres --no-sync --no-locale\n'
           'exec postgres -F -D cluster -h "$HOST" -k /tmp',
    "listen": "none", "health": {"ready": {"run": "pg_isready"}}, "stop": {"signal": "SIGINT"},
    "backup": {"covers": ["."], "dump": "pg_dump", "restore": "psql --set ON_ERROR_STOP=1 --file -",
               "verify": "[ $(psql -Atc 'select n from orders') = 42 ] && ! bash -c ': </dev/tcp/127.0.0.1/8500'"}}
CREATE = """import os, sqlite3
db = sqlite3.connect(os.environ["VOLUME_NOTES"] + "/notes.db")
db.executescript("pragma journal_mode=wal; drop table if exists t; create table t(a primary key);")
db.executemany("insert into t values (?)", [(os.urandom(100),) for _ in range(2000)])
db.commit()
db.close()
"""
BACK_UP_BEFORE_MARK = f"""#!/bin/sh
case "$*" in *' verified')
    rm "$0"
    flotilla offsite backup {KEY} --keep 1 >&2
esac
exec /usr/bin/restic "$@"
"""
FAIL_TO_MARK = """#!/bin/sh
case "$*" in *' verified') exit 1; esac
exec /usr/bin/restic "$@"
"""
story = contextlib.ExitStack()
sites: list[Site] = []


def start_site() -> Site:
    site: Site = story.enter_context(Machines(1, kind=Site)).all[0]
    wait_until("the node leads", lambda: site.api("/v1/flotilla/status").get("known_leader"), 60, 0.1)
    site.flotilla("secret init")
    site.flotilla(f"offsite init {KEY} /var/lib/repository")
    sites.append(site)
    return site


def back_up(site: Site, flags: str = "") -> None:
    site.flotilla(f"offsite backup {KEY} {flags}")


def verify(site: Site, name: str, code: int) -> str:
    return str(site.flotilla(f"backups verify --key {KEY} {name}", code))


def verification_of(site: Site, volume: str) -> dict[str, str]:
    rows = site.api("/v1/fleet/volumes")["volumes"]
    return dict(next(row for row in rows if row["name"] == volume)["backup"].get("verification", {}))


def problems(site: Site) -> str:
    return json.dumps(site.api("/v1/flotilla/problems"))


def service_names(site: Site) -> list[str]:
    return [service["name"] for service in site.api("/v1/fleet/services")["services"]]


def a_dump_is_loaded_beside_the_real_database_and_fails_with_its_own_error() -> str | None:
    site = start_site()
    if POSTGRES is None:
        return "needs PostgreSQL"
    deploy(site, **DATABASE)
    site.flotilla("exec db -- psql -c 'create table orders as select 42 as n'")
    back_up(site)
    expect(verify(site, "db", 0), "volume pgdata: passed")
    site.flotilla("exec db -- psql -c 'create role reports; grant select on orders to reports'")
    back_up(site)
    expect(verify(site, "pgdata", 1), "volume pgdata: failed")
    expect(verification_of(site, "pgdata")["detail"], 'role "reports" does not exist')
    wait_until("the failure is a problem", lambda: "backup_verification_failed" in problems(site), 60, 0.1)
    check(service_names(site) == ["db"] and not list(site.lib.glob("flotilla-services/*/volume-0")), "the scratch copy is left")
    check("release_failed" not in site.flotilla("changes"), "the scratch copy's end is listed as a failed release")
    check(site.flotilla("exec db -- psql -Atc 'select n from orders'") == "42\n", "the real database has changed")
    site.flotilla("remove db --yes")
    wait_until("the database has stopped", lambda: not service_names(site), 60, 0.1)
    site.flotilla("volume rm pgdata --yes")
    return None


def lack_of_space_means_not_verified() -> None:
    site = sites[0]
    deploy(site, name="notes", listen="none", volumes=["notes"], run="exec sleep 9999")
    site.flotilla("exec notes -- /usr/bin/python3 -", given=CREATE)
    back_up(site)
    site.sh("mkdir ../small && mount -t tmpfs -o size=8m none ../small")
    expect(site.sh(f"TMPDIR=/var/lib/small flotilla backups verify --key {KEY}", 1), "volume notes: not verified", "not enough disk space")
    check(verification_of(site, "notes")["result"] == "not_verified", verification_of(site, "notes"))


def a_backup_whose_result_cannot_be_stored_is_not_verified() -> None:
    site = sites[0]
    site.sh("mkdir -p ../bin && cat >../bin/restic && chmod +x ../bin/restic", given=FAIL_TO_MARK)
    rows = json.loads(site.sh(f"PATH=/var/lib/bin:$PATH flotilla backups verify notes --json --key {KEY} 2>/dev/null", 1))
    check([row["result"] for row in rows] == ["not_verified"], rows)
    check(site.sh("flotilla backups verify --json --env staging 2>/dev/null", 2) == "", "a usage error prints results")


def a_backup_that_expires_during_its_verification_gives_way_to_the_newest() -> None:
    site = sites[0]
    site.sh("mkdir -p ../bin && cat >../bin/restic && chmod +x ../bin/restic", given=BACK_UP_BEFORE_MARK)
    expect(site.sh(f"PATH=/var/lib/bin:$PATH flotilla backups verify --key {KEY}"), "no longer lists", "volume notes: passed")
    expect(site.flotilla(f"backups list --key {KEY}"), verification_of(site, "notes")["id"])


def a_corrupt_sqlite_file_fails_and_the_backup_that_passed_is_kept() -> None:
    site = sites[0]
    expect(verify(site, "notes", 0), "volume notes: passed")
    passed = verification_of(site, "notes")["id"]
    site.flotilla("exec notes -- sh -c 'dd if=/dev/zero of=$VOLUME_NOTES/notes.db bs=4096 seek=20 count=2 conv=notrunc'")
    back_up(site, "--keep 1")
    expect(verify(site, "notes", 1), "volume notes: failed", "notes.db")
    listed = site.flotilla(f"backups list --key {KEY}").splitlines()
    check(any(line.startswith(passed) and "notes (verified)" in line for line in listed), listed)
    volumes = {backup["id"]: backup["volumes"] for backup in json.loads(site.flotilla(f"backups ls --json --key {KEY}"))}
    check({"name": "notes", "verification": "passed"} in volumes[passed], volumes)
    expect(site.flotilla("backups status"), "failed", "notes.db")


def run_story(cases: list[Callable[[], str | None]]) -> int:
    with story:
        code = int(skip_all(missing_requirement()) if missing_requirement() else run_cases(cases))
    return code


if __name__ == "__main__":
    sys.exit(run_story([a_dump_is_loaded_beside_the_real_database_and_fails_with_its_own_error, lack_of_space_means_not_verified,
                        a_backup_whose_result_cannot_be_stored_is_not_verified,
                        a_backup_that_expires_during_its_verification_gives_way_to_the_newest,
                        a_corrupt_sqlite_file_fails_and_the_backup_that_passed_is_kept]))
