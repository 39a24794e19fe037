#!/usr/bin/env python3
"""A project's token with three nodes, and with a point in time. Usage: project_token_drill.py PROGRAM. Needs what database_site.py needs."""

import json
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import database_site  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE  # noqa: E402
from rig import check, wait_until  # noqa: E402
from secured_node import SecuredNode  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()


def schedule_for_developer(site: SecuredNode) -> str:
    """Returns the context of a developer of the project shop."""
    site.enable_acls()
    site.run("backups", "schedule", "cluster:", "--cron", "@yearly")
    wait_until("the first backup", lambda: json.loads(site.run("backups", "status", "--json"))["succeeded"], 300, 0.5)
    return site.export("--access", "deploy", "--project", "shop")["context"]


def a_restore_avoids_the_twin_of_a_failed_backup_while_its_node_is_down() -> None:
    site = SecuredNode(PROGRAM, node_count=3)

    def shell(line: str) -> str:
        return site.run("exec", "/db", "--", "sh", "-c", line)

    with site:
        site.fleet.wait_settled()
        site.deploy("db", {"project": "shop", "run": "exec sleep 9999", "listen": "none", "isolated": True, "rollout": AT_ONCE, "volumes": "rows",
                           "place": {"require": [f"node={site.fleet.nodes[0].status()['node']['name']}"]},
                           "backup": {"dump": "cat $VOLUME_ROWS/row", "restore": "grep -v wrecked >$VOLUME_ROWS/row"}})
        shell("echo saved >$VOLUME_ROWS/row")
        developer = schedule_for_developer(site)
        shell("echo wrecked >$VOLUME_ROWS/row")
        check(site.run("backups", "now", context=developer).count("is complete for your volumes") == 2, "the backup is not on two nodes")
        site.run("backups", "verify", "shop/db", context=developer, code=1)
        host = json.loads(site.run("volume", "ls", "--json"))[0]["backup"]["node_id"]
        site.fleet.nodes[host - 1].kill()
        wait_until("the node is unreachable", lambda: "unseen" in site.ask(site.admin_token, "GET", "/v1/flotilla/members").text(), 120, 0.2)
        output = site.run("backups", "restore", "shop/db", context=developer)
        check("has failed verification" in output and "saved" in shell("cat $VOLUME_ROWS/row"), output)


def a_developer_restores_a_point_in_time() -> None:
    with database_site.deployed(PROGRAM, "postgres") as site:
        def archived() -> str:
            return str(json.loads(site.run("volume", "ls", "--json"))[0]["backup"].get("archive", {}).get("last", ""))

        site.sql("CREATE TABLE orders AS SELECT 1 AS n")
        developer = schedule_for_developer(site)
        wait_until("the archive has begun", archived, 180, 0.5)
        before = site.sql("INSERT INTO orders VALUES (2); SELECT pg_sleep(0.01), clock_timestamp()").lstrip("|")
        site.sql("SELECT pg_sleep(0.01); DROP TABLE orders")
        site.run("backups", "restore", "db", "--at", before, context=developer)
        check(site.sql("SELECT sum(n) FROM orders") == "3", "the rows differ")


if __name__ == "__main__":
    if not database_site.has_requirements():
        sys.exit(rig.skip_all(database_site.REQUIREMENTS))
    sys.exit(rig.run_cases([a_restore_avoids_the_twin_of_a_failed_backup_while_its_node_is_down, a_developer_restores_a_point_in_time]))
