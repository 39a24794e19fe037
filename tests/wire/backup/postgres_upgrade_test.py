#!/usr/bin/env python3
"""Writes and failures between the dump of `deploy --upgrade-database` and the new server's first client. postgres_upgrade_test.py PROGRAM."""

import pathlib
import re
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import crashes  # noqa: E402
import database_images  # noqa: E402
import database_site  # noqa: E402
import images  # noqa: E402
import machines  # noqa: E402
import rig  # noqa: E402
from database_site import DatabaseSite, deployed  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()


def use_newer_image(site: DatabaseSite, layer: images.Layer) -> None:
    """The image only claims another version."""
    newer = database_images.write(site.fleet.root / "images", "postgres", "99", [layer])
    site.file.write_text(re.sub("image: .*", f"image: {newer.reference}", site.file.read_text()))


def wait_until_open(site: DatabaseSite) -> None:
    rig.wait_until("clients are admitted", lambda: site.shell("web", 'psql -XAtqc "" "$DATABASE_URL" 2>&1 || true') == "", 120, 0.2)


def the_superuser_cannot_write_what_the_dump_would_lack() -> None:
    with deployed(PROGRAM, "postgres") as site:
        site.sql("CREATE TABLE orders AS SELECT 7 AS n; CREATE TABLE locked ()")
        use_newer_image(site, images.Layer())
        with subprocess.Popen(site.command("exec", "db", "--", "psql", "-U", "postgres", "app"), stdin=subprocess.PIPE, text=True,
                              env=crashes.environment()) as holder:
            print("BEGIN; INSERT INTO orders VALUES (8); LOCK locked;", file=holder.stdin, flush=True)
            rig.wait_until("the table is locked", lambda: site.sql("SELECT count(*) FROM pg_locks WHERE relation = 'locked'::regclass") == "1", 60, 0.2)
            with subprocess.Popen(site.command("deploy", "--upgrade-database"), env=crashes.environment()) as upgrade:
                try:
                    rig.wait_until("the server is read-only", lambda: site.shell("db", "psql -U postgres -Atc 'SHOW transaction_read_only'") == "on", 60, 0.2)
                    site.shell("db", "psql -U postgres app -c 'INSERT INTO orders VALUES (100)'", succeeds=False)
                finally:
                    print("COMMIT;", file=holder.stdin, flush=True)
            check(upgrade.returncode == 0, "the upgrade has failed")
        check(site.sql("INSERT INTO orders VALUES (9); SELECT sum(n) FROM orders") == "24", "a commit is lost")


def a_release_that_fails_after_the_conversion_leaves_the_old_data() -> None:
    """The image's server works only while it listens on no address, as it does to load the dump. Its user has another ID."""
    with deployed(PROGRAM, "postgres") as site:
        site.sql("CREATE TABLE orders AS SELECT 7 AS n")
        directory = site.shell("db", "stat -c %i $PGDATA")
        server = f'#!/bin/sh\n[ "$2" != "*" ] || exit 1\nexec {database_images.postgres_home()}/bin/postgres "$@"\n'
        use_newer_image(site, images.Layer().file("/usr/local/bin/postgres", server, 0o755).file("/etc/passwd", "postgres:x:70:70::/tmp:/bin/sh\n"))
        site.run("deploy", "--upgrade-database", code=1)
        wait_until_open(site)
        check("the previous data returns" in site.run("logs", "db"), "the data was not converted")
        check(site.shell("db", "stat -c %i $PGDATA") == directory, "the old version runs on the new files")
        check(site.sql("INSERT INTO orders VALUES (8); SELECT sum(n) FROM orders") == "15", "a row is lost")


if __name__ == "__main__":
    if not database_site.has_requirements():
        sys.exit(rig.skip_all(database_site.REQUIREMENTS))
    sys.exit(machines.run_cases([the_superuser_cannot_write_what_the_dump_would_lack, a_release_that_fails_after_the_conversion_leaves_the_old_data]))
