#!/usr/bin/env python3
"""Backups and restores of a replica group whose members are plain processes. tests/chaos/postgres_ha.py uses PostgreSQL.

Usage: replicas_test.py PROGRAM. Needs restic.
"""

import pathlib
import shutil
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import crashes  # noqa: E402
import rig  # noqa: E402
from fleet_rig import Fleet  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = str(pathlib.Path(sys.argv[1]).resolve())
MEMBERS = {"a": 3, "b": 2, "c": 1}  # with the number of each one's node


def a_group_is_backed_up_and_restored_without_its_first_member() -> None:
    with Fleet(PROGRAM, 3) as fleet:
        def flotilla(*args: str, code: int = 0) -> str:
            done = subprocess.run([PROGRAM, *args], capture_output=True, text=True, timeout=300, stdin=subprocess.DEVNULL, check=False, cwd=fleet.root,
                                  env={**crashes.environment(), "PATH": "/usr/local/bin:/usr/bin:/bin", "FLOTILLA_ADDR": f"127.0.0.1:{first.http}"})
            check(done.returncode == code, f"{args} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
            return done.stdout + done.stderr

        def rows() -> list[str]:
            return [flotilla("exec", member, "--", "sh", "-c", f"cat $VOLUME_{member.upper()}/row").strip() for member in "bc"]

        def write(member: str, text: str) -> None:
            flotilla("exec", member, "--", "sh", "-c", f"echo {text} >$VOLUME_{member.upper()}/row")

        first = fleet.nodes[0]
        wait_until("the cluster has feature level 5", lambda: first.status()["level"]["level"] >= 5, 60)
        names = {member: fleet.nodes[number - 1].status()["node"]["name"] for member, number in MEMBERS.items()}
        fleet.deploy("db", listen="none", run="exec sleep 9999", place={"require": [f"node={names['c']}"]})
        for member, node in names.items():
            row = f"$VOLUME_{member.upper()}/row"
            fleet.deploy(member, listen="none", volumes=[member], place={"replica_group": "db", "require": [f"node={node}"]},
                         run=f"[ -e {row} ] || echo empty >{row}; exec sleep 9999", health={"ready": {"run": f"test -s {row}"}},
                         backup={"dump": f"cat {row}", "restore": f"cat >{row}", "covers": ".", "skip": member != "a"})
        for member in MEMBERS:
            fleet.wait_ready(member, 1)
        fleet.nodes[MEMBERS["a"] - 1].lose_power()
        flotilla("offsite", "init", "key", str(fleet.root / "repository"))
        wait_until("the node is unreachable", lambda: fleet.order("GET", "volumes")["volumes"][0]["state"] == "node_unreachable", 60, 0.1)

        write("b", "saved")
        output = flotilla("backups", "now", "--key", "key")
        check("b takes the dump in place of a" in output and "is complete" in output, output)
        write("b", "newer")
        write("c", "newer")
        output = flotilla("backups", "restore", "db", "--key", "key", "--node", names["b"], "--old-machine-is-off", code=1)
        check(f"a and b would both be on {names['b']}" in output, output)
        flotilla("backups", "restore", "db", "--key", "key")
        check(rows() == ["saved", "empty"], rows())
        check(fleet.order("GET", "volumes")["volumes"][0]["state"] == "node_unreachable", "the restore has removed the node")
        flotilla("backups", "undo", "db")
        check(rows() == ["newer", "newer"], rows())


if __name__ == "__main__":
    sys.exit(rig.run_cases([a_group_is_backed_up_and_restored_without_its_first_member]) if shutil.which("restic") else rig.skip_all("needs restic"))
