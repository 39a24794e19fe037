#!/usr/bin/env python3
"""The archive of a PostgreSQL database with `ha: true`: it follows the primary, and restores to a point in time.

Usage: postgres_ha_archive.py PROGRAM [STEP...]. The steps are in STEPS, and the default is all. The requirements are those of postgres_ha.py.
"""

import datetime
import pathlib
import sys
import tempfile
import time
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import database_images  # noqa: E402
import production  # noqa: E402
from postgres_ha import LIMIT_S, Database  # noqa: E402
from production import Production, missing_requirement  # noqa: E402
from rig import check, wait_until  # noqa: E402

STEPS = ["restore_across_switchover", "restore_to_and_from_plain", "replay_verification", "primary_loss", "cluster_loss"]
PLAIN_FILE = "edition: 2\nproject: plain\nservices:\n  db:\n    database: postgres:{version}\n"


class ArchivedDatabase(Database):
    def archive(self, volume: str = "shop-db-data") -> dict[str, Any]:
        return dict(next(row for row in self.site.json("volume", "ls") if row["name"] == volume)["backup"].get("archive", {}))

    def await_archive(self, volume: str = "shop-db-data") -> str:
        """Returns the present time, once the archive has passed it."""
        now = datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        wait_until("the archive is current", lambda: (archive := self.archive(volume)).get("last", "") > now and not archive["detail"], LIMIT_S, 2)
        return now

    def write_state(self, state: str) -> str:
        """Returns a time at which the archive has that state."""
        self.await_archive()
        self.sql(f"DROP TABLE IF EXISTS state; CREATE TABLE state ({state} int); INSERT INTO state VALUES (1)")
        return self.await_archive()

    def restore(self, *args: str) -> None:
        print(self.site.flotilla("backups", "restore", *args, "--yes"), flush=True)

    def check_state(self, state: str) -> None:
        self.forgotten = len(self.outcomes())
        self.wait_settled()
        self.wait_for_commits()
        check(self.sql(f"SELECT {state} FROM state") == ["1"], f"the database lacks the state {state}")

    def plain_sql(self, statement: str) -> list[str]:
        return str(self.site.flotilla("exec", "plain/db", "--", "psql", "-XAtqc", statement)).split()

    def slots_of(self, member: str) -> list[str]:
        return [name for name in self.shell(f"flotilla exec {member} -- ls /var/lib/postgresql/pgdata/pg_replslot").split() if "flotilla" in name]

    def restore_across_switchover(self) -> None:
        before = self.write_state("before_switchover")
        primary, chain = self.member("Leader"), self.archive()["id"]
        self.shell(f"flotilla exec db-c -- patronictl restart --force {self.members()[0]['Cluster']} {primary}")
        self.wait_settled()
        self.await_archive()
        check(self.slots_of(primary) == [chain], "Patroni has dropped the slot")
        self.switchover()
        self.write_state("after_switchover")
        check(self.slots_of(self.member("Leader")) == [self.archive()["id"]], "the archive has not followed the primary")
        wait_until("the former primary has no slot", lambda: not self.slots_of(primary), LIMIT_S, 2)
        self.restore("shop/db", "--at", before)
        self.check_state("before_switchover")

    def restore_to_and_from_plain(self) -> None:
        text = PLAIN_FILE.format(version=database_images.postgres_home().name)
        self.site.operator.write("plain/flotilla.yaml", database_images.replace_images(text, self.directory))
        self.site.flotilla("deploy", "plain")
        self.restore("shop/db", "--at", self.write_state("of_group"), "--to", "plain/db")
        check(self.plain_sql("SELECT of_group FROM state; SHOW is_superuser") == ["1", "off"], "the plain database lacks the group's state")
        self.plain_sql("ALTER TABLE state RENAME of_group TO of_plain; TRUNCATE numbers")
        self.await_archive("plain-db-data")
        self.restore("plain/db", "--at", self.await_archive("plain-db-data"), "--to", "shop/db")
        self.check_state("of_plain")
        self.site.flotilla("remove", "plain/db", "--yes")

    def replay_verification(self) -> None:
        self.await_archive()
        self.site.flotilla("backups", "now")
        output = self.site.flotilla("backups", "verify", "shop/db")
        check("Replaying the archive in" in output and "shop-db-data: passed" in output, output)

    def primary_loss(self) -> None:
        """The archive is recorded for the volume of db-a."""
        if self.member("Leader") != "db-a":
            self.switch_to("db-a")
            self.wait_settled()
        self.await_archive()
        machine, start = self.machine_of("db-a"), time.monotonic()
        machine.power_off()
        self.wait_for_commits()
        self.await_archive()
        print(f"the archive was current again after {time.monotonic() - start:.0f} s", flush=True)
        after = self.write_state("after_loss")
        self.sql("DROP TABLE state")
        self.restore("shop/db", "--at", after)
        machine.boot()
        self.site.wait_healthy()
        self.check_state("after_loss")

    def cluster_loss(self) -> None:
        self.site.operator.sh("cp .config/flotilla/backup-*.key backup.key")
        self.site.flotilla("backups", "now")
        self.write_state("after_last_backup")
        for machine in self.site.machines:
            machine.power_off()
        new = [self.site.add_machine().destination for _ in range(3)]
        print(self.site.operator.run("flotilla", "cluster", "up", *new, "--from", "/usr/local/bin/flotilla", "--restore", "backup.key", "--yes"), flush=True)
        self.check_state("after_last_backup")


def main() -> None:
    if len(sys.argv) < 2 or set(sys.argv[2:]) - set(STEPS) or missing_requirement():
        sys.exit(__doc__)
    production.COMMAND_LIMIT_S = 3 * LIMIT_S
    with tempfile.TemporaryDirectory() as directory, Production(offsite=True) as site:
        database = ArchivedDatabase(site, pathlib.Path(directory), is_pasted=False)
        for name in ("first_deployment", *(sys.argv[2:] or STEPS)):
            database.run_step(name)


if __name__ == "__main__":
    main()
