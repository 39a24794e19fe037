#!/usr/bin/env python3
"""An off-site backup of the released version restores with this one, and below feature level 5 also the reverse.

Usage: released_backup_test.py PROGRAM. Needs root.
"""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import released  # noqa: E402
from machines import PROGRAM, Machines, run_cases  # noqa: E402
from offsite_rig import KEY, Site, deploy, expect, missing_requirement  # noqa: E402
from rig import check, skip_all, wait_until  # noqa: E402

SERVICE = {"listen": "none", "run": "exec sleep 9999"}
DUMP = {"dump": 'tr a-z A-Z <"$VOLUME_ROWS/rows"', "restore": 'cat >"$VOLUME_ROWS/rows"'}
WRITE_FILES = "cd $VOLUME_FILES && mkdir folder && seq 50000 >folder/big && chmod 640 folder/big && ln -s folder/big link"
LIST_FILES = "cd $VOLUME_FILES && find folder link -printf '%p %y %m %l\\n' | sort && md5sum link"


def run_in(site: Site, service: str, script: str) -> str:
    wait_until(f"{service} is ready", lambda: any(row["name"] == service and row["ready"] for row in site.api("/v1/fleet/services")["services"]),
               120, 0.1)
    return str(site.flotilla(f"exec {service} -- sh", given=script))


def files_and_a_dump_are_verified_and_restored_and_the_successor_prunes_them() -> None:
    with Machines(2, kind=Site) as machines:
        old, new = machines.all
        wait_until("the node has started", lambda: old.api("/v1/flotilla/status").get("known_leader"), 60, 0.1)
        old.sh(f"systemctl stop flotilla && rm -rf /var/lib/flotilla/* && mount --bind {PREVIOUS} /var/lib/bin/flotilla && systemctl start flotilla")
        for site in old, new:
            wait_until("the node leads", lambda site=site: site.api("/v1/flotilla/status").get("known_leader"), 60, 0.1)
            site.serve_repository()
        check(old.api("/v1/flotilla/status")["level"]["level"] == released.LEVELS[released.FOURTH], "the old machine runs another version")
        deploy(old, name="db", volumes=["rows"], backup=DUMP, **SERVICE)
        deploy(old, name="web", volumes=["files"], **SERVICE)
        run_in(old, "db", "echo order >$VOLUME_ROWS/rows")
        files = run_in(old, "web", f"{WRITE_FILES} && {LIST_FILES}")
        key = old.create_repository()
        old_cluster = old.api("/v1/flotilla/offsite")["cluster_id"]
        old.sh(f"{PROGRAM} offsite backup {KEY}")
        old.flotilla(f"offsite restore-volume {KEY} files")
        check(run_in(old, "web", LIST_FILES) == files, "the released version has restored other files")
        old.flotilla(f"offsite backup {KEY} --keep 1")
        old.end_processes()

        (new.lib / "home/backup.key").write_text(key)
        expect(new.flotilla(f"offsite verify {KEY}"), "volume rows: intact", "volume files: intact")
        expect(new.restore(key, []), "Restored the cluster as of")
        check(run_in(new, "db", "cat $VOLUME_ROWS/rows") == "ORDER\n", "the dump was not loaded")
        check(run_in(new, "web", LIST_FILES) == files, "the files differ")

        run_in(new, "web", "rm -r $VOLUME_FILES/folder")
        new.flotilla(f"offsite restore-volume {KEY} files")
        check(run_in(new, "web", LIST_FILES) == files, "the files differ after the second restore")
        expect(new.flotilla(f"offsite backup {KEY} --keep 1"), "Deleting old backups: 1")
        check(old_cluster not in new.flotilla(f"offsite list {KEY}"), "the predecessor's backup is still there")


if __name__ == "__main__":
    PREVIOUS = None if missing_requirement() else released.program(released.FOURTH)
    sys.exit(run_cases([files_and_a_dump_are_verified_and_restored_and_the_successor_prunes_them]) if PREVIOUS
             else skip_all(missing_requirement() or released.why_missing()))
