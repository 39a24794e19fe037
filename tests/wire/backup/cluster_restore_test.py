#!/usr/bin/env python3
"""`flotilla cluster up --restore` on the production fixture. The cases are one story, in this order.

`make check NAME=backups` tells a longer one, with three machines, S3 and real databases. Usage: cluster_restore_test.py PROGRAM. Needs root.
"""

import json
import pathlib
import sys
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from offsite_rig import expect  # noqa: E402
from production import Production, run_cases  # noqa: E402
from rig import check, wait_until  # noqa: E402

site = Production(1, offsite=True, settings={"name": "first", "labels": "disk=ssd"})
before: dict[str, Any] = {}


def restore(*args: object, expected: int = 0) -> str:
    return site.flotilla("cluster", "up", "--from", "/usr/local/bin/flotilla", "--restore", "backup.key", *args, expected=expected)


def protections() -> dict[str, Any]:
    return {"ca": site.flotilla("cluster", "ca"), "settings": {row["name"]: row["value"] for row in site.json("settings", "ls")},
            "gateway": site.json("gateway")}


def a_restore_refuses_a_machine_with_user_data() -> None:
    site.flotilla("secret", "set", "notes/pin", given="4711")
    keys: dict[str, Any] = {"listen": "none", "run": "exec sleep 9999", "volumes": ["notes"], "env": {"PIN": "secret:notes/pin"},
                            "place": {"require": ["node=first", "disk=ssd"]},
                            "backup": {"dump": "echo rows; cat $VOLUME_NOTES/file || true", "restore": "tail -n 1 | grep -v wrecked"}}
    site.deploy("memos", **keys)
    site.deploy("files", project="shop", listen="none", run="exec sleep 9999", volumes=["media"])
    site.deploy("cache", listen="none", run="exec sleep 9999", volumes=["cache"], backup={"skip": True})
    site.flotilla("exec", "memos", "--", "sh", "-c", "echo saved >$VOLUME_NOTES/file")
    site.operator.sh("cp .config/flotilla/backup-*.key backup.key")
    # Otherwise, the first scheduled backup could run after the manual one, and store a second wrecked dump.
    wait_until("the schedule has taken its first backup", lambda: site.json("offsite", "status")["succeeded"], 120, 0.2)
    expect(site.flotilla("backups", "now"), "is complete")
    expect(site.flotilla("backups", "check", "backup.key", "--backup", "1", expected=2), "flotilla backups ls --key backup.key")
    site.flotilla("remove", "memos", "--yes")  # The good backup is from before a rename.
    wait_until("the service is gone", lambda: "memos" not in site.flotilla("ps"), 60, 0.2)
    site.deploy("notes", **keys)
    site.machines[0].run("flotilla", "cluster", "configure", "public", "false")
    site.wait_healthy()
    site.flotilla("exec", "notes", "--", "sh", "-c", "cd $VOLUME_NOTES; echo wrecked >file")
    [taken] = site.json("backups", "now")
    check(taken["state"] == "complete" and any(taken.items() <= row.items() for row in site.json("backups", "ls")), f"{taken} is not listed")
    report = site.flotilla("backups", "verify", "notes", expected=1)
    unknown, result = json.loads(site.operator.sh("flotilla backups verify absent notes --json 2>errors", expected=1))
    check((unknown["volume"], unknown["result"]) == ("absent", "not_verified"), unknown)
    check((result["volume"], result["backup"], result["result"]) == ("notes", taken["id"], "failed") and result["detail"], result)
    expect(report, f"volume notes: failed: {result['detail']}")
    expect(site.operator.run("cat", "errors"), "volume notes: verifying backup")
    # In a project's directory, the caller prints a note before the node's error.
    site.operator.write("any/flotilla.yaml", "edition: 2\nname: any\nrun: exit\n")
    *_, last_line = site.operator.sh("cd any; flotilla backups verify --json 2>&1", expected=1).splitlines()
    expect(json.loads(last_line)["error"], "volumes did not pass")
    check(site.machines[0].json("flotilla", "cluster", "inspect", "--json"), "cluster inspect printed nothing")
    site.flotilla("exec", "files", "--", "sh", "-c", "echo newer >$VOLUME_MEDIA/file")
    developer = site.json("context", "export", "--access", "deploy", "--project", "shop")["context"]
    expect(site.operator.run("env", f"FLOTILLA_CONTEXT={developer}", "flotilla", "backups", "now"), "complete for your volumes")
    before.update(protections())
    expect(restore(site.machines[0].destination, "--yes", expected=1), "needs machines without user data", "nothing was changed")


def a_machine_that_cluster_up_has_made_becomes_the_old_cluster() -> None:
    site.machines[0].power_off()
    new = site.add_machine()
    new.run("rm", "/etc/flotilla/flotilla.yaml")
    site.flotilla("cluster", "up", new.destination, "--from", "/usr/local/bin/flotilla", "--acme-directory", site.pebble.directory,
                  "--acme-ca", "acme-ca.pem")
    expect(restore(new.destination, expected=1), "OLD CLUSTER ARE OFF", "add --yes")
    expect(restore(new.destination, "--yes"), "Restored the cluster as of", 'through the context "m1"', "cache: starts empty", "has failed verification",
           "stays closed")
    check(not new.sh("ss -Hltn 'sport = :80 or sport = :443'"), "the restore has made the routes public")
    check(protections() == before, f"{protections()} differs from {before}")
    check(site.flotilla("exec", "notes", "--", "sh", "-c", "cat $VOLUME_NOTES/file; echo $PIN") == "saved\n4711\n", "the data is not back")
    check(site.flotilla("exec", "files", "--", "sh", "-c", "cat $VOLUME_MEDIA/file") == "newer\n", "the partial backup was not used")
    expect(site.flotilla("exec", "cache", "--", "echo", "running"), "running")
    wait_until("the schedule has taken a backup", lambda: site.json("offsite", "status")["succeeded"], 120, 0.2)


if __name__ == "__main__":
    sys.exit(run_cases(site, [a_restore_refuses_a_machine_with_user_data, a_machine_that_cluster_up_has_made_becomes_the_old_cluster]))
