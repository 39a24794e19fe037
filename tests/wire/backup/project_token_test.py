#!/usr/bin/env python3
"""A project's token takes, verifies, restores and undoes the backups of its project, and of no other.

The cases are one story, in this order. Usage: project_token_test.py PROGRAM. Needs restic.
"""

import fcntl
import json
import os
import pathlib
import re
import shutil
import socket
import sys
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import browser  # noqa: E402
import limits  # noqa: E402
import rig  # noqa: E402
from console_rig import Tab  # noqa: E402
from fleet_rig import AT_ONCE  # noqa: E402
from rig import check, wait_until  # noqa: E402
from secured_node import SecuredNode  # noqa: E402

WORKER: dict[str, object] = {"run": "exec sleep 9999", "listen": "none", "isolated": True, "rollout": AT_ONCE}
DUMP = {"dump": "cat $VOLUME_ROWS/row", "restore": "cat >$VOLUME_ROWS/row"}
DENIED = "Permission denied"
site = SecuredNode(pathlib.Path(sys.argv[1]).resolve())
developer: dict[str, str] = {}


def backups(line: str, code: int = 0) -> str:
    return site.run("backups", *line.split(), context=developer["context"], code=code)


def shell(service: str, line: str) -> str:
    return site.run("exec", f"/{service}", "--", "sh", "-c", line)


def volumes() -> dict[str, Any]:
    return {row["name"]: row for row in site.ask(site.admin_token, "GET", "/v1/fleet/volumes").json()["volumes"]}


def open_tunnel(*args: str, kind: str = "backup-granted") -> rig.Answer:
    return rig.ask(site.fleet.any().http, "POST", f"/v1/fleet/tunnels/1/{kind}", "".join(f"{word}\0" for word in args),
                   {"X-Consul-Token": developer["token"]})


def through_tunnel(*args: str) -> str:
    opened = open_tunnel(*args)
    check(opened.status == 200, opened.text())
    received = b""
    while True:
        piece = site.ask(developer["token"], "GET", f"/v1/fleet/tunnels/1/{opened.json()['tunnel']}?offset={len(received)}")
        check(piece.status == 200, piece.text())
        if not piece.body:
            return received.decode(errors="replace")
        received += piece.body


def set_up() -> None:
    site.deploy("db", {**WORKER, "project": "shop", "volumes": "rows", "backup": DUMP})
    site.deploy("files", {**WORKER, "project": "shop", "volumes": "media", "offer": "volume:media to shop-api"})
    site.deploy("ledger", {**WORKER, "project": "shop-api", "volumes": ["books", "shop-media"], "external_volumes": "shop-media",
                           "backup": {"dump": "echo x | tee -a $VOLUME_BOOKS/dumps", "restore": "cat"}})
    shell("db", "echo first >$VOLUME_ROWS/row")
    site.enable_acls()
    developer.update(site.export("--access", "deploy", "--project", "shop"))
    site.run("access", "policy", "put", "shop", 'project "shop" { policy = "write" }')
    site.run("access", "token", "add", "--policy", "shop", "--save", "shop.token")
    developer["token"] = (site.fleet.root / "shop.token").read_text().strip()
    site.run("backups", "schedule", "cluster:", "--cron", "@yearly")
    wait_until("the first backup", lambda: json.loads(site.run("backups", "status", "--json"))["succeeded"], 300, 0.2)


def a_backup_covers_only_the_projects_volumes() -> None:
    dumps = shell("ledger", "cat $VOLUME_BOOKS/dumps")
    shell("db", "rm $VOLUME_ROWS/row")
    check("row: No such file" in backups("now", code=1), "the cause of the failure is hidden")
    shell("db", "echo second >$VOLUME_ROWS/row")
    output = backups("now")
    stored = re.search(r"Backup (\w+) is complete for your volumes", output)
    check(stored is not None and "books" not in output, output)
    check(shell("ledger", "cat $VOLUME_BOOKS/dumps") == dumps, "the dump command of another project has run")
    check(site.run("backups", "get", "shop-api-books", "--dump").startswith("x\n"), "the other project's dump is gone")
    developer["backup"] = stored[1] if stored else ""
    listing = backups("list")
    check(developer["backup"] in listing and "shop-rows" in listing and "books" not in listing, listing)
    check("volume shop-media: passed" in backups("verify files"), "the volume was not verified")


def a_database_is_restored_and_the_restore_is_undone() -> None:
    shell("db", "echo third >$VOLUME_ROWS/row")
    backups("restore db")
    check("second" in shell("db", "cat $VOLUME_ROWS/row"), "the dump was not loaded")
    backups("undo shop/db")
    check("third" in shell("db", "cat $VOLUME_ROWS/row"), "the restore was not undone")


def the_console_has_the_same_operations() -> str | None:
    def submit(button: str, error: str = "") -> None:
        tab.click(button)
        tab.click("", within="dialog [type=submit]")
        wait_until(f"{button} ends", lambda: tab.js("!document.querySelector('dialog') || !!document.querySelector('dialog [role=alert]')"), 180, 0.1)
        shown = tab.text("dialog") or ""
        check(error in shown if error else not shown, f"{button}: {shown}")

    if not browser.PROGRAM:
        return "needs chromium"
    with Tab() as tab:
        tab.origin = f"http://127.0.0.1:{site.fleet.any().http}"
        tab.screen()
        tab.use_token(developer["token"])
        tab.open("/ui/volumes")
        submit("Back up now")
        submit("Verify the backup of shop-media")
        shell("db", "echo fourth >$VOLUME_ROWS/row")
        submit("Restore volume shop-rows")
        check("third" in shell("db", "cat $VOLUME_ROWS/row"), "the dump was not loaded")
        submit("Undo the restore of shop-rows")
        check("fourth" in shell("db", "cat $VOLUME_ROWS/row"), "the restore was not undone")
        submit("Restore volume shop-media", "does not control the service ledger")
    return None


def nothing_of_another_project_or_of_the_cluster_is_reached() -> None:
    before = {name: row["directory"] for name, row in volumes().items()}
    for line, text in (("restore shop-api/ledger", "no such service"), ("restore -p shop-api ledger", DENIED), ("verify shop-api-books", "no such service"),
                       ("restore files", "does not control the service ledger"), ("restore shop-media --to shop-api/ledger", "or that service does not exist"),
                       ("restore db --as copy", DENIED), ("restore --lost", DENIED), ("restore --stream MAIL", DENIED),
                       ("restore --secret shop/key", DENIED), ("verify --cluster 1", DENIED), ("get db --dump", DENIED), ("schedule", DENIED)):
        output = backups(line, code=1)
        check(text in output, f"{line}: {output}")
    for line in "restore db --to {}", "restore db --to {}/ledger", "verify {}-books", "undo {}-books", "restore -p {} --env api db":
        existing, missing = (backups(line.format(name), code=1).replace(name, "NAME") for name in ("shop-api", "shop-none"))
        check(existing == missing, f"{existing} differs from {missing}")
    # The client names the volumes, but the node decides.
    claimed = "shop-rows,shop-api-books,volume:shop-api-books,service:ledger"
    for args, text in ((("restore", "", "--project=shop-api", "--", "ledger"), DENIED), (("get", "", "--", "shop-rows"), "does not accept"),
                        (("schedule", "", "--"), "does not accept"), (("list", "", "--key=secret", "--"), "does not accept")):
        output = through_tunnel(claimed, *args)
        check(text in output, f"{args}: {output}")
    check(open_tunnel("shop-api-books", "now", "", "--").status == 403, "a token without volumes takes a backup")
    check(open_tunnel("now", "", "--", kind="backup-command").status == 403, "a command runs without a grant")
    check(open_tunnel("describe", "1", kind="backup-copies").status == 403, "the repository is open")
    check({name: row["directory"] for name, row in volumes().items()} == before, "a volume was replaced")


def a_reused_name_does_not_lead_to_the_earlier_owners_data() -> None:
    backup = volumes()["shop-api-books"]["backup"]["id"]
    site.run("remove", "--project", "shop-api")
    wait_until("the volume is unused", lambda: not volumes()["shop-api-books"]["services"], 60)
    site.run("volume", "rm", "shop-api-books", "--purge")
    site.deploy("heir", {**WORKER, "project": "shop", "volumes": "api-books"}, context=developer["context"])
    check(volumes()["shop-api-books"]["project"] == "shop", volumes())
    for verb in "restore", "verify":
        output = backups(f"{verb} heir --backup {backup}", code=1)
        check("may have had another owner" in output, output)


def a_recreated_volume_gets_its_own_projects_backup() -> None:
    site.run("remove", "shop/db")
    wait_until("the volume is unused", lambda: not volumes()["shop-rows"]["services"], 60)
    site.run("volume", "rm", "shop-rows")
    site.deploy("db", {**WORKER, "project": "shop", "volumes": "rows", "backup": DUMP})
    backups(f"restore shop/db --backup {developer['backup']}")
    check("second" in shell("db", "cat $VOLUME_ROWS/row"), "the dump was not loaded")


def no_error_names_the_offsite_location() -> None:
    with socket.create_server(("127.0.0.1", 0)) as closed:
        location = f"127.0.0.1:{closed.getsockname()[1]}"
    schedule = {"repository": f"sftp://hidden@{location}/hidden", "password": "x", "ssh_key": "x", "known_hosts": "x", "schedule": "@yearly", "keep": 2}
    stored = site.ask(site.admin_token, "PUT", "/v1/fleet/secrets/flotilla.internal/offsite", schedule)
    check(stored.status == 200, stored.text())
    wait_until("the backup fails", lambda: json.loads(site.run("backups", "status", "--json"))["error"], 60, 0.2)
    check(location in site.run("backups", "list", code=1), "an administrator does not see the cause")
    record = {**volumes()["shop-media"]["backup"], "result": "not_verified", "detail": f"cannot open {location}"}
    check(site.ask(site.admin_token, "PUT", "/v1/flotilla/offsite/verification/shop-media", record).status == 200, "the result is not recorded")
    output = backups("status") + backups("now", code=1) + backups("list", code=1) + backups("verify files")
    output += site.ask(developer["token"], "GET", "/v1/flotilla/problems").text()
    check("hidden@" not in output and "127.0.0.1" not in output, output)
    site.run("backups", "schedule", "cluster:")


def waiting_commands_do_not_take_all_sessions() -> None:
    # Each backup waits for this lock, which lasts until the node has stopped.
    fcntl.flock(os.open(site.fleet.any().directory / "offsite.token", os.O_RDONLY), fcntl.LOCK_EX)
    for _ in range(limits.value("BACKUP_GRANTED_SESSIONS_MAX")):  # An earlier command may still be ending.
        wait_until("the command starts", lambda: open_tunnel("shop-rows", "now", "", "--").status == 200, 60)
    check("has reached its limit" in open_tunnel("shop-rows", "now", "", "--").text(), "another command has started")
    site.run("backups", "list")


if __name__ == "__main__":
    if not shutil.which("restic"):
        sys.exit(rig.skip_all("needs restic"))
    with site:
        set_up()
        status = rig.run_cases([
            a_backup_covers_only_the_projects_volumes, a_database_is_restored_and_the_restore_is_undone, the_console_has_the_same_operations,
            nothing_of_another_project_or_of_the_cluster_is_reached, a_reused_name_does_not_lead_to_the_earlier_owners_data,
            a_recreated_volume_gets_its_own_projects_backup, no_error_names_the_offsite_location, waiting_commands_do_not_take_all_sessions])
    sys.exit(status)
