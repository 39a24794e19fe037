#!/usr/bin/env python3
"""Changes that could hide or delete the last good backup. Usage: history_drill.py PROGRAM. Needs root."""

import json
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from offsite_rig import KEY, LOCATION, deploy, expect  # noqa: E402
from rig import check, wait_until  # noqa: E402
from verify_test import run_story, service_names, sites, start_site  # noqa: E402

NOTES: dict[str, object] = {"name": "notes", "listen": "none", "volumes": ["notes"], "run": "exec sleep 9999"}


def listed() -> set[str]:
    return {line.split()[0] for line in sites[0].flotilla("backups list").splitlines() if " complete " in line}


def copies_stay_until_their_retention_ends_and_an_off_site_backup_passes() -> None:
    site = start_site()
    copies = site.lib / "flotilla/backup-copies"
    deploy(site, **NOTES)
    site.flotilla("exec notes -- sh -c 'echo first >$VOLUME_NOTES/a'")
    site.flotilla("backups schedule --cron @yearly")
    wait_until("the first backup", lambda: site.api("/v1/flotilla/offsite")["succeeded"], 300, 0.2)
    first, = listed()
    site.serve_repository()
    site.sh(f"rm {KEY}")
    key = json.loads(site.create_repository())
    site.take_scheduled_backup()
    check(first in listed(), "a restore point was deleted")
    repository = site.home.parent / "vault/files/repository"
    away = repository.rename(repository.with_name("away"))
    expect(site.flotilla("backups get notes a 2>&1 || true"), f"use older data with --backup {first}")
    away.rename(repository)
    site.flotilla(f"backups verify --backup {first}")
    site.on("env", f"RESTIC_PASSWORD={key['password']}", "restic", "--no-cache", "-r", repository, "backup",
            "--tag", "flotilla-verified,volume:notes,backup:0ther000", "/etc/passwd")  # as by another cluster
    site.take_scheduled_backup("--keep 1")
    expect(site.flotilla(f"backups get notes a --backup {first}"), "first")
    site.flotilla("backups verify")
    site.flotilla("backups now")
    check(not copies.exists(), "the copies stay")


def the_backups_of_a_replaced_repository_stay_available() -> None:
    site = sites[0]
    before = listed()
    site.sh(f"rm {KEY}")
    site.flotilla(f"offsite init {KEY} {LOCATION}2 --ssh-key ssh-key --known-hosts hosts")
    site.take_scheduled_backup("--keep 14")
    for _ in range(5):  # as many as the versions of a secret that are kept
        site.flotilla("backups schedule")
    check(before < listed(), "the earlier backups are not listed")
    expect(site.flotilla(f"backups get notes a --backup {min(before)}"), "first")
    shutil.rmtree(site.home.parent / "vault/files/repository")
    expect(site.flotilla("backups list 2>&1"), "the earlier repository")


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
    sys.exit(run_story([copies_stay_until_their_retention_ends_and_an_off_site_backup_passes, the_backups_of_a_replaced_repository_stay_available,
                        a_restore_needs_an_id_if_the_newest_backup_is_of_a_new_volume]))
