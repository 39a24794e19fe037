#!/usr/bin/env python3
"""Changes that could hide or delete the last good backup. Usage: history_drill.py PROGRAM. Needs root."""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from offsite_rig import KEY, deploy, expect  # noqa: E402
from rig import check, wait_until  # noqa: E402
from verify_test import run_story, service_names, sites, start_site  # noqa: E402

NOTES: dict[str, object] = {"name": "notes", "listen": "none", "volumes": ["notes"], "run": "exec sleep 9999"}


def a_verified_copy_stays_until_an_off_site_backup_passes() -> None:
    site = start_site()
    copies = site.lib / "flotilla/backup-copies"
    deploy(site, **NOTES)
    for line in ("backups schedule --cron @yearly", "backups now", "backups verify"):
        site.flotilla(line)
    site.serve_repository()
    site.sh(f"rm {KEY}")
    site.create_repository()
    site.take_scheduled_backup()
    check(copies.exists(), "the only verified backup was removed")
    site.flotilla("backups verify")
    site.flotilla("backups now")
    check(not copies.exists(), "the copies stay")


def a_restore_needs_an_id_if_the_newest_backup_is_of_a_new_volume() -> None:
    site = sites[0]
    site.flotilla("exec notes -- sh -c 'echo old >$VOLUME_NOTES/a'")
    site.flotilla("backups now")
    site.flotilla("remove notes --yes")
    wait_until("the service has stopped", lambda: not service_names(site), 60, 0.1)
    site.flotilla("volume rm notes --yes")
    deploy(site, **NOTES)
    site.flotilla("backups now")
    output = site.flotilla("backups restore notes --yes 2>&1", 1)
    expect(output, "was removed and created again")
    site.flotilla(f"backups restore notes --yes --backup {output.split('--backup ')[2].split()[0]}")
    expect(site.flotilla("backups restore notes --yes 2>&1", 1), "was removed and created again")
    site.flotilla("backups now")
    site.flotilla("backups restore notes --yes")
    check(site.flotilla("exec notes -- sh -c 'cat $VOLUME_NOTES/a'") == "old\n", "the removed volume's data is missing")


if __name__ == "__main__":
    sys.exit(run_story([a_verified_copy_stays_until_an_off_site_backup_passes, a_restore_needs_an_id_if_the_newest_backup_is_of_a_new_volume]))
