#!/usr/bin/env python3
"""A project that 19f96ad9 has deployed, before and after the upgrade. deployment_upgrade_test.py PROGRAM."""

import json
import pathlib
import random
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import crashes  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE, Fleet  # noqa: E402
from rig import check, wait_until  # noqa: E402

NEW = pathlib.Path(sys.argv[1]).resolve()
OLD = released.program(released.FIFTH)
WORKER = {"run": 'echo $$ > "$STATE_DIRECTORY/pid"; exec sleep 900', "listen": "none", "rollout": AT_ONCE,
          "health": {"ready": {"run": 'test -s "$STATE_DIRECTORY/pid"'}}}


def run(program: object, command: str, *args: str) -> str:
    env = {**crashes.environment(), "FLOTILLA_ADDR": f"127.0.0.1:{fleet.any().http}"}
    done = rig.until_accepted(command, lambda: subprocess.run([str(program), *command.split(), "--timeout=120", *args], input="", env=env,
                                                              cwd=fleet.root / "shop", capture_output=True, text=True, timeout=300),
                              lambda done: done.stderr if "responded with 50" in done.stderr else "", 120)
    check(done.returncode == 0, done)
    return str(done.stdout)


def deploy(program: object, version: str) -> list[bool]:
    """Returns whether db and web have new releases."""
    (fleet.root / "shop").mkdir(exist_ok=True)
    (fleet.root / "shop" / "flotilla.yaml").write_text(json.dumps({"project": "shop", "isolated": True, "services": {
        "db": {**WORKER, "volumes": "rows", "generate_secrets": "key", "provides": {"KEY": "secret:key"}},
        "web": {**WORKER, "dir": ".", "needs": "db", "env": {"VERSION": version}}}}))
    return [one["new"] for one in json.loads(run(program, "deploy --json"))["services"].values()]


def pids() -> list[str]:
    return [run(NEW, "exec", fleet.wait_ready(name, 1)[0]["id"], "sh", "-c", 'cat "$STATE_DIRECTORY/pid"') for name in ("db", "web")]


def restore_splits_archives(name: str) -> bool:
    run(NEW, "backup", str(fleet.root / name))
    (backup,) = (fleet.root / name).glob("*.snap")
    subprocess.run([NEW, "snapshot", "restore", backup, "--data", fleet.root / name / "data", "--id", "1"], check=True, capture_output=True)
    return bool((fleet.root / name / "data/artifacts/frames").exists())


def a_restored_backup_stays_readable_for_the_old_version() -> None:
    library = fleet.root / "shop/library"
    library.parent.mkdir()
    library.write_bytes(random.Random(1).randbytes(1_500_000))
    deploy(OLD, "1")
    library.unlink()
    deploy(OLD, "1")
    check(not restore_splits_archives("fifth"), "an archive was split")


def the_upgrade_and_the_next_deployment_restart_nothing() -> None:
    node = fleet.nodes[0]
    deploy(OLD, "1")
    before = pids()
    check(deploy(NEW, "1") == [False, False], "the new client has changed a service of the old node")
    run(OLD, "deploy --env qa")
    run(NEW, "remove --env qa --volumes")
    check("shop-qa" not in run(NEW, "secret list") + run(NEW, "volume ls"), "the new client cannot remove an environment of the old node")
    released.replace(fleet, node, NEW)
    wait_until("the node has reported its version", lambda: (node.status() or {}).get("level", {}).get("known") == released.NEWEST, 120)
    rejection = rig.ask(node.http, "POST", "/v1/fleet/deploy?dry-run", json.dumps({"name": "mover", "run": "true", "needs": "external:seata"}),
                        {"X-Flotilla-Key": (node.directory / "fleet.key").read_text().split()[0]}).text()
    check("feature version" in rejection, rejection)
    run(NEW, "members level --raise")
    check(deploy(NEW, "1") == [False, False] and pids() == before, "a service was restarted")
    check(json.loads(run(NEW, "deployments --json"))["deployments"][0]["kind"] == "deploy", "the deployment was not recorded")


def the_old_client_still_deploys_and_the_new_one_rolls_that_back() -> None:
    wait_until("the deployment has ended", lambda: fleet.order("GET", "projects/shop")["active"] is None, 120)
    check(deploy(OLD, "1") == [False, False] and deploy(OLD, "2") == [False, True], "the old client has released other services")
    good = json.loads(run(NEW, "rollback --project shop --dry-run --json"))["restores"]
    run(NEW, f"rollback --project shop {good}")
    check(run(NEW, "exec", fleet.wait_ready("web", 1)[0]["id"], "printenv", "VERSION") == "1\n", "web was not rolled back")
    check(restore_splits_archives("sixth"), "the archive of an ended release is whole")


if __name__ == "__main__":
    if OLD is None:
        sys.exit(rig.skip_all(released.why_missing()))
    fleet: Fleet = Fleet(OLD, 1, flags=lambda number: {"secret_file": fleet.root / "secret"})
    subprocess.run([NEW, "secret", "new", fleet.root / "secret"], check=True, capture_output=True)
    with fleet:
        sys.exit(rig.run_cases([a_restored_backup_stays_readable_for_the_old_version, the_upgrade_and_the_next_deployment_restart_nothing,
                                the_old_client_still_deploys_and_the_new_one_rolls_that_back]))
