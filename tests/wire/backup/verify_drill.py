#!/usr/bin/env python3
"""The slow cases of `flotilla backups verify`: a container in an environment, the schedule, damage, a kill and a full disk.

The cases are one story, in this order. Usage: verify_drill.py PROGRAM. Needs root, and the programs that containers need.
"""

import json
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import images  # noqa: E402
from offsite_rig import KEY, deploy, expect  # noqa: E402
from rig import check, wait_until  # noqa: E402
from verify_test import (a_corrupt_sqlite_file_fails_and_the_backup_that_passed_is_kept, back_up,  # noqa: E402
                         lack_of_space_means_not_verified, problems, run_story, service_names, sites, start_site, verification_of, verify)


def a_container_of_an_isolated_environment_is_verified() -> None:
    site = start_site()
    shutil.copytree("/etc/containers", site.etc / "containers")
    images.write(site.lib / "home/image", [images.busybox()], ExposedPorts={"5432/tcp": {}})
    site.flotilla("secret set shop-staging/pin", given="4711")
    backup = {"dump": "echo row", "restore": "cat >/data/rows", "verify": "grep row /data/rows && [ $PIN$PORT = 47115432 ] && [ ! -e /sys/class/net/eth0 ]"}
    database = {"image": "oci:image:latest", "run": "exec httpd -f -p $PORT", "volumes": ["rows:/data"], "env": {"PIN": "secret:pin"}, "needs": ["registry:consul"],
                "port": 5432, "stop": {"grace": "1s"}, "rollout": {"healthy": "0s", "watch": "0s"}, "backup": backup}
    (site.lib / "home/project.json").write_text(json.dumps({"project": "shop", "isolated": True, "services": {"db": database}}))
    site.flotilla("deploy project.json --env staging")
    back_up(site)
    expect(verify(site, "shop-staging/db", 0), "volume shop-staging-rows: passed")


def the_cluster_verifies_the_next_backup_after_a_failure() -> None:
    site = sites[0]
    site.flotilla("exec notes -- sh -c 'rm $VOLUME_NOTES/notes.db*'")
    site.flotilla("backups schedule --cron @yearly")
    wait_until("the new backup passes", lambda: verification_of(site, "notes")["result"] == "passed", 180, 0.2)
    wait_until("the problem ends", lambda: "backup_verification_failed" not in problems(site), 60, 0.1)


def a_damaged_repository_fails() -> None:
    site = sites[0]
    site.flotilla("exec notes -- sh -c 'head -c 3000000 /dev/urandom >$VOLUME_NOTES/upload'")
    back_up(site)
    pack = max((site.lib / "repository/data").glob("*/*"), key=lambda path: path.stat().st_size)
    with pack.open("r+b") as file:
        file.seek(pack.stat().st_size // 2)
        file.write(bytes(64))
    expect(verify(site, "notes", 1), "volume notes: failed")


def a_dump_that_takes_long_to_load_passes() -> None:
    site = sites[0]
    deploy(site, name="large", listen="none", volumes=["large"], run="exec sleep 9999", backup={"dump": "echo row", "restore": "cat; sleep 25"})
    back_up(site)
    expect(verify(site, "large", 0), "volume large: passed")


def a_failed_stage_of_the_restore_command_fails() -> None:
    site = sites[0]
    deploy(site, name="piped", listen="none", volumes=["piped"], run="exec sleep 9999", backup={"dump": "echo row", "restore": "gunzip | cat"})
    back_up(site)
    expect(verify(site, "piped", 1), "volume piped: failed")


def the_files_of_a_running_database_do_not_pass() -> None:
    site = sites[0]
    deploy(site, name="torn", listen="none", volumes=["torn"], run="exec sleep 9999")
    site.flotilla("exec torn -- sh -c 'echo 15 >$VOLUME_TORN/PG_VERSION'")
    back_up(site)
    expect(verify(site, "torn", 1), "volume torn: not verified", "add backup.dump")


def the_files_of_a_stopped_database_do_not_displace_a_dump_that_was_loaded() -> None:
    site = sites[0]
    deploy(site, name="idle", listen="none", volumes=["idle"], run="exec sleep 9999", backup={"dump": "echo row", "restore": "cat"})
    back_up(site)
    expect(verify(site, "idle", 0), "volume idle: passed")
    loaded = verification_of(site, "idle")["id"]
    for name in "idle", "torn":
        site.flotilla(f"stop {name}")
    back_up(site)
    expect(verify(site, "idle torn", 1), "volume idle: not verified", "while idle is running", "volume torn: not verified")
    back_up(site, "--keep 1")
    listed = site.flotilla(f"backups list --key {KEY}").splitlines()
    check([line.split()[0] for line in listed if "idle (verified)" in line] == [loaded], listed)


def prepared_files_pass_and_the_status_says_how() -> None:
    site = sites[0]
    deploy(site, name="saved", listen="none", volumes=["saved"], run="exec sleep 9999", backup={"prepare": "touch $VOLUME_SAVED/dump.rdb"})
    back_up(site)
    expect(verify(site, "saved", 0), "volume saved: passed")
    expect(site.flotilla("backups status"), "Verification of saved: only checksums")


def long_errors_and_paths_are_not_cut_silently() -> None:
    site = sites[0]
    deploy(site, name="noisy", listen="none", volumes=["noisy"], run="exec sleep 9999",
           backup={"dump": "echo row", "restore": f"seq 5000 >&2; printf 'error: \\351 {'é' * 200}\\n' >&2; false"})
    back_up(site)
    expect(verify(site, "noisy", 1), "of the errors are left out")
    expect(verification_of(site, "noisy")["detail"], "éé...")
    for name, count, error in ("d", 520, "nested more than 512"), ("d" * 255, 17, "File name too long"):
        site.flotilla("exec noisy -- /usr/bin/python3 -", given=f"import os; os.chdir(os.environ['VOLUME_NOISY'])\nfor _ in range({count}): os.mkdir('{name}'); os.chdir('{name}')")
        expect(site.flotilla(f"offsite backup {KEY} 2>&1", 1), "no new copy of volume noisy", error)
        site.flotilla("exec noisy -- sh -c 'rm -r $VOLUME_NOISY/d*'")


def a_killed_verification_leaves_nothing_and_raises_no_problem() -> None:
    site = sites[0]
    deploy(site, name="slow", listen="none", volumes=["slow"], run="exec sleep 9999",
           backup={"dump": "echo row", "restore": "cat >$VOLUME_SLOW/rows; exec sleep 9999"})
    back_up(site)
    site.sh(f"flotilla backups verify --key {KEY} slow >/dev/null 2>&1 & echo $! >pid")
    wait_until("the dump is being loaded", lambda: list(site.lib.glob("flotilla-services/*/volume-0/rows")), 120, 0.1)
    site.sh("kill -9 $(cat pid)")

    def is_removed() -> bool:
        check("verifying" not in problems(site), problems(site))
        return "verifying-slow" not in service_names(site)

    wait_until("the cluster removes the copy", is_removed, 180, 0.5)
    check(not list(site.lib.glob("flotilla-services/*/volume-0")), "the copy's data is left")


def a_node_without_disk_space_does_not_start_the_copy() -> None:
    site = sites[0]
    site.sh("mount -t tmpfs -o size=64m,mode=711 none /var/lib/flotilla-services")
    expect(verify(site, "slow", 1), "volume slow: not verified", "not enough disk space")


if __name__ == "__main__":
    sys.exit(run_story([a_container_of_an_isolated_environment_is_verified, lack_of_space_means_not_verified,
                        a_corrupt_sqlite_file_fails_and_the_backup_that_passed_is_kept, the_cluster_verifies_the_next_backup_after_a_failure,
                        a_damaged_repository_fails, a_dump_that_takes_long_to_load_passes, a_failed_stage_of_the_restore_command_fails,
                        the_files_of_a_running_database_do_not_pass, the_files_of_a_stopped_database_do_not_displace_a_dump_that_was_loaded,
                        prepared_files_pass_and_the_status_says_how, long_errors_and_paths_are_not_cut_silently, a_killed_verification_leaves_nothing_and_raises_no_problem,
                        a_node_without_disk_space_does_not_start_the_copy]))
