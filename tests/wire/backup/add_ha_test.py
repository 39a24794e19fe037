#!/usr/bin/env python3
"""The file that `flotilla add postgres --ha` writes. tests/chaos/postgres_ha.py runs that file. add_ha_test.py PROGRAM."""

import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from add_test import ONE_SERVICE, URL, Project  # noqa: E402
from rig import check  # noqa: E402


def every_environment_has_three_members_with_keys_of_its_own() -> None:
    project = Project(ONE_SERVICE)
    project.run("add", "postgres", "--ha", "--version", "16")
    for name, services in (("shop", project.services()), ("shop-staging", project.services("--env", "staging"))):
        check(services["web"]["after"] == ["db"] and services["web"]["env"]["DATABASE_URL"] == URL, services["web"])
        check(services["db"]["after"] == ["db-c"] and services["db"]["scale"]["max"] == 3, services["db"])
        members = {member: services[member] for member in ("db-a", "db-b", "db-c")}
        for member, keys in members.items():
            check(keys["needs"] == [f"key:{name}/db/"] and keys["place"]["replica_group"] == "db" and not keys.get("route"), keys)
            check([keys["env"][variable] for variable in ("MEMBER", "KEYS", "PG_MAJOR")] == [member, f"{name}/db", "16"], keys["env"])
            check(keys["backup"].get("skip", False) == (member != "db-a") and keys["backup"]["dump"] == members["db-a"]["backup"]["dump"], keys["backup"])
        check(len({keys["volumes"][0] for keys in members.values()}) == 3, "two members share a volume")
        check("PGHOST=db " in members["db-a"]["backup"]["dump"], "the dump is not taken from the primary")
        for script in (services["db"]["run"], members["db-a"]["run"]):
            subprocess.run(["sh", "-n", "-c", script], check=True)


def a_file_without_a_project_can_have_two_groups() -> None:
    project = Project("name: web\nrun: x\n")
    project.run("add", "postgres", "--ha")
    project.run("add", "postgres", "orders", "--ha")
    services = project.services()
    check(services["web-db-b"]["needs"] == ["key:web-db/"] and services["orders-b"]["needs"] == ["key:orders/"], services)
    check(sorted(services["web"]["needs"]) == ["orders", "web-db"], services["web"])


def other_services_keep_the_placeholder_of_the_project() -> None:
    project = Project("project: shop\nservices:\n  web: {run: x, env: {NAME: '${project}'}}\n")
    project.run("add", "postgres", "--ha")
    check(project.services()["web"]["env"]["NAME"] == "${project}", "the variable has changed")


def a_rejected_command_leaves_the_file_unchanged() -> None:
    text = "project: shop\nname: db-b\nrun: x\n"
    for args, code, message in ((["redis"], 2, "only for postgres"), (["postgres", "--version", "12"], 2, "from 13 to 17"),
                                (["postgres"], 1, "already has a service named db-b"), (["postgres", "a" * 52], 2, "would have 64 characters")):
        project = Project(text)
        output = project.run("add", "--ha", *args, code=code)
        check(message in output and project.file.read_text() == text, output)


if __name__ == "__main__":
    sys.exit(rig.run_cases([every_environment_has_three_members_with_keys_of_its_own, a_file_without_a_project_can_have_two_groups,
                            other_services_keep_the_placeholder_of_the_project, a_rejected_command_leaves_the_file_unchanged]))
