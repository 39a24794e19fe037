#!/usr/bin/env python3
"""No command for one environment changes another, whatever names it gets. environment_names_test.py PROGRAM."""

import json
import pathlib
import shlex
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from fleet_rig import AT_ONCE  # noqa: E402
from rig import check  # noqa: E402
from secured_node import SecuredNode  # noqa: E402

WORKER: dict[str, object] = {"run": "exec sleep 9999", "listen": "none", "rollout": AT_ONCE}
DATABASE: dict[str, object] = {**WORKER, "volumes": "rows", "backup": {"dump": "echo rows", "restore": "cat"}}
SERVICES: dict[str, dict[str, object]] = {
    "next": {**DATABASE, "volumes": "new"}, "task": {"run": "true", "job": {}},
    "files": {**WORKER, "volumes": "media", "offer": "volume:media to shop-*", "needs": "queue:MAIL"}}
# Staging's "files" mounts production's volume.
STAGING = {"services": {"files": {"volumes": "shop-media", "external_volumes": "shop-media", "needs": "queue:${project}_MAIL"}}}
FOREIGN = "does not belong to the project"
UNKNOWN = "no such "
# The command, its exit code, and a part of its output. {kept} is kept data of production.
COMMANDS = [
    *((f"{verb} --env staging {name} {rest}", 1, UNKNOWN) for name in ("shop/db", "/db") for verb, rest in (
        ("stop", ""), ("start", ""), ("restart", ""), ("remove", ""), ("rollback", ""), ("promote", ""), ("scale", "0"), ("exec", "true"),
        ("connect", ""), ("job run", ""), ("backups undo", ""))),
    ("exec --env staging db-1 true", 1, UNKNOWN),
    ("restart --env staging db", 0, "shop-staging-db"),
    ("job run --env staging task", 0, "shop-staging-task"),
    ("job run --project shop-staging job.json", 1, FOREIGN),
    ("stop --env api", 1, "was not deployed with --env api"),
    ("secret set --env api key", 1, "was not deployed with --env api"),
    ("secret set --env staging shop/key", 0, "shop-staging/key"),
    ("secret remove --env staging shop/key", 0, ""),
    ("volume rm --env staging shop-media", 1, UNKNOWN),
    ("volume move --env staging shop-media n1", 1, UNKNOWN),
    ("volume backup --env staging shop-media out.tar --stop", 1, UNKNOWN),
    ("volume restore --env staging shop-media media.tar", 1, "shop-staging-shop-media"),
    ("volume rm --env production staging-rows", 1, FOREIGN),
    ("backups restore --env staging db --to db", 1, "never replaces"),
    ("backups restore --env staging db --to next", 0, "shop-staging-new"),
    ("backups restore shop-staging/db --to db", 1, "never replaces"),
    ("backups restore -p shop-staging db --to api", 1, UNKNOWN),
    ("backups restore --env staging db --to shop/db", 1, FOREIGN),
    ("backups restore --env staging db --to files", 1, FOREIGN),
    ("backups restore --env staging files", 1, "belongs to the project shop"),
    ("backups restore --env staging --secret shop/key", 0, "secret shop-staging/key."),
    ("backups restore --env staging --stream MAIL", 1, FOREIGN),
    ("backups restore --env staging --stream shop-staging_MAIL --as shop_MAIL", 1, FOREIGN),
    ("backups restore --env production --stream shop-staging_MAIL", 1, FOREIGN),
    ("backups restore --env staging --stream MAIL --as shop-staging_COPY", 0, "Restored the stream"),
    ("backups undo --env staging {kept}", 1, FOREIGN),
    ("remove --env staging --volumes", 0, ""),
]
site = SecuredNode(pathlib.Path(sys.argv[1]).resolve())


def deploy(database: str, *flags: str) -> None:
    site.deploy_file({"project": "shop", "isolated": True, "services": SERVICES | {database: DATABASE}, "environments": {"staging": STAGING}}, *flags)


def state_outside_staging() -> list[object]:
    node = site.fleet.any()
    rows = [*((row["name"], row["release"]["number"], [one["id"] for one in row["instances"] if one["alive"]])
              for row in (node.api("GET", f"services/{name}") for name in ("api", "db", *SERVICES))),
            *((row["name"], row["directory"]) for row in node.api("GET", "volumes")["volumes"]),
            *((row["path"], row["versions"]) for row in json.loads(site.run("secret", "list", "--json")))]
    return [row for row in rows if "shop-staging" not in row[0]]


def set_up() -> None:
    site.deploy("api", {**WORKER, "project": "shop-api"})
    (site.fleet.root / "job.json").write_text(json.dumps({"name": "once", "project": "shop", "run": "true", "job": {}}))
    site.run("queue", "add", "MAIL", "mail.>")
    site.run("queue", "publish", "mail.out", "hello")
    for env in "production", "staging":
        deploy("db", "--env", env)
        site.run("secret", "set", "--env", env, "key", given=env)
    site.run("backups", "schedule", "cluster:")
    site.run("backups", "now")
    site.run("volume", "backup", "shop-media", "media.tar", "--force")
    site.run("backups", "restore", "shop-media")


def no_command_for_staging_changes_another_project() -> None:
    kept = site.fleet.any().api("GET", "volumes")["kept_volumes"][0]["directory"]
    before = state_outside_staging()
    for line, code, text in COMMANDS:
        output = site.run(*shlex.split(line.format(kept=kept)), code=code, given="value")
        check(text in output, f"{line}: {output}")
        after = state_outside_staging()
        check(after == before, f"{line} has changed {before} to {after}")


def a_renamed_database_loads_the_dump_of_its_old_name() -> None:
    deploy("pg", "--remove-orphans")
    check("restoring-pg" in site.run("backups", "restore", "shop/pg"), "another service has loaded the dump")


if __name__ == "__main__":
    if not shutil.which("restic"):
        sys.exit(rig.skip_all("needs restic"))
    with site:
        set_up()
        status = rig.run_cases([no_command_for_staging_changes_another_project, a_renamed_database_loads_the_dump_of_its_old_name])
    sys.exit(status)
