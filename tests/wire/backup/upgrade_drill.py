#!/usr/bin/env python3
"""An upgraded cluster with off-site backups lists no unprotected volume, and soon shows each volume's backup.

Usage: upgrade_drill.py PROGRAM. Needs root, and takes four minutes.
"""

import json
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import released  # noqa: E402
from machines import Machines, run_cases  # noqa: E402
from offsite_rig import KEY, Site, deploy, missing_requirement  # noqa: E402
from rig import check, skip_all, wait_until  # noqa: E402


def the_upgrade_raises_no_problem_and_records_the_volumes() -> None:
    with Machines(1, kind=Site) as machines:
        (site,) = machines.all
        wait_until("the node leads", lambda: site.api("/v1/flotilla/status").get("known_leader"), 60, 0.1)
        site.sh(f"systemctl stop flotilla && rm -rf /var/lib/flotilla/* && mount --bind {PREVIOUS} /var/lib/bin/flotilla && systemctl start flotilla")
        wait_until("the node leads", lambda: site.api("/v1/flotilla/status").get("known_leader"), 60, 0.1)
        site.flotilla("secret init")
        site.serve_repository()
        deploy(site, name="web", volumes=["files"], listen="none", run="exec sleep 9999")
        site.create_repository()
        site.flotilla(f"offsite schedule {KEY}")
        wait_until("the first backup is complete", lambda: site.api("/v1/flotilla/offsite").get("succeeded"), 120, 0.5)
        site.sh("systemctl stop flotilla && umount --lazy /var/lib/bin/flotilla && systemctl start flotilla")
        wait_until("the feature version rises", lambda: site.request("PUT", "/v1/flotilla/level", {"raise": True}).status == 200, 60, 0.1)

        def has_recorded_backup() -> bool:
            problems = json.dumps(site.api("/v1/flotilla/problems"))
            check("volume_not_backed_up" not in problems, problems)
            return bool(site.api("/v1/fleet/volumes")["volumes"][0]["backup"].get("time"))
        wait_until("the volume's backup is shown", has_recorded_backup, 400, 1)


if __name__ == "__main__":
    PREVIOUS = None if missing_requirement() else released.program(released.FOURTH)
    sys.exit(run_cases([the_upgrade_raises_no_problem_and_records_the_volumes]) if PREVIOUS
             else skip_all(missing_requirement() or released.why_missing()))
