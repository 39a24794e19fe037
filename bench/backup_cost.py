#!/usr/bin/env python3
"""How much a backup adds to its repository after a change, compared with restic on the same directory.

Usage: backup_cost.py PROGRAM [FILES]. The volume has FILES files (default 10,000) of 1 to 30 KB in 256 directories, and an SQLite
database of 20 MB. Flotilla's figure includes the cluster's state and the index. Needs root.
"""

import contextlib
import pathlib
import random
import sqlite3
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests" / "lib"))
from machines import Machines, run_in_own_network  # noqa: E402
from offsite_rig import KEY, Site, deploy  # noqa: E402
from rig import wait_until  # noqa: E402

RESTIC = "RESTIC_PASSWORD=bench restic --no-cache --quiet --repo /var/lib/direct"


def upload(volume: pathlib.Path, count: int) -> None:
    for _ in range(count):
        name = random.randbytes(16).hex()
        (volume / name[:2]).mkdir(exist_ok=True)
        (volume / name[:2] / name).write_bytes(random.randbytes(random.randrange(1000, 30000)))


def execute(volume: pathlib.Path, script: str) -> None:
    with contextlib.closing(sqlite3.connect(volume / "db.sqlite3")) as db:
        db.executescript(script)


def delete(volume: pathlib.Path, count: int) -> None:
    for path in random.sample(sorted(volume.glob("*/*")), count):
        path.unlink()


def back_up(site: Site, volume: pathlib.Path) -> list[int]:
    """Returns the sizes of both repositories afterwards."""
    site.flotilla(f"offsite backup {KEY}")
    site.sh(f"{RESTIC} backup /var/lib/{volume.relative_to(site.lib)}")
    return [sum(path.stat().st_size for path in (site.lib / name).rglob("*") if path.is_file()) for name in ("repository", "direct")]


def main() -> int:
    with Machines(1, kind=Site) as machines:
        site = machines.all[0]
        wait_until("the node leads", lambda: site.api("/v1/flotilla/status").get("known_leader"), 60, 0.1)
        deploy(site, name="shop", listen="none", volumes=["data"], run="exec sleep 9999")
        site.flotilla(f"offsite init {KEY} /var/lib/repository && {RESTIC} init")
        volume, = site.lib.glob("flotilla-services/volumes/*/data-*/data")
        changes = {
            "first backup": lambda: upload(volume, int(sys.argv[2]) if sys.argv[2:] else 10000),
            **{f"0.6 MB of uploads ({number})": lambda: upload(volume, 40) for number in (1, 2, 3)},
            "one row": lambda: execute(volume, "update rows set data = randomblob(1000) where rowid = 9000"),
            "10 files deleted": lambda: delete(volume, 10)}
        execute(volume, "create table rows(data); with recursive n(i) as (select 1 union all select i + 1 from n limit 20000) "
                        "insert into rows select randomblob(1000) from n")
        before = [0, 0]
        print(f"{'CHANGE':24}{'FLOTILLA':>12}{'RESTIC':>12}{'RATIO':>8}")
        for name, change in changes.items():
            change()
            after = back_up(site, volume)
            ours, theirs = (new - old for new, old in zip(after, before))
            print(f"{name:24}{ours:12}{theirs:12}{ours / theirs:8.2f}", flush=True)
            before = after
    return 0


if __name__ == "__main__":
    sys.exit(run_in_own_network(main))
