#!/usr/bin/env python3
"""Loses the machines of `database: postgres:VERSION` while a client inserts rows, with only default settings.

Usage: lost_database.py PROGRAM [CASE...]. Needs root.
"""

import contextlib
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


def sql(site: Production, statement: str) -> list[str]:
    return str(site.flotilla("exec", "shop/web", "--", "sh", "-c", 'psql -XAtq -v ON_ERROR_STOP=1 "$DATABASE_URL"', given=statement)).split()


def volume(site: Production) -> dict[str, Any]:
    return dict(site.leader().api("/v1/fleet/volumes")["volumes"][0])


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
        wait_until("the archive has moved", lambda: (now := volume(site)["backup"]["archive"])["node_id"] != first["backup"]["archive"]["node_id"]
                   and not now["detail"], LIMIT_S, 1)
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


if __name__ == "__main__":
    CASES = [a_lost_machine_loses_a_minute_also_after_the_archive_has_moved, the_loss_of_all_machines_loses_a_minute_with_off_site_backups]
    if reason := missing_requirement():
        sys.exit(rig.skip_all(reason))
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
