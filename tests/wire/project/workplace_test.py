#!/usr/bin/env python3
"""An invited developer works in the console at its public host: promotion, rollback, values, a shell and volumes.

The cases are one story, in this order. Usage: workplace_test.py PROGRAM. Needs chromium and restic.
With PICTURES=FOLDER, the test leaves screenshots there, also at the width of a phone.
"""

import json
import os
import pathlib
import re
import shutil
import sys
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import browser  # noqa: E402
import limits  # noqa: E402
import rig  # noqa: E402
from certificates import certificate  # noqa: E402
from console_rig import MARKUP, Tab  # noqa: E402
from fleet_rig import AT_ONCE, has_ended  # noqa: E402
from rig import check, wait_until  # noqa: E402
from secured_node import SecuredNode  # noqa: E402

WORKER: dict[str, object] = {"run": "exec sleep 9999", "listen": "none", "rollout": AT_ONCE}
DUMP = {"dump": "cat $VOLUME_ROWS/row || echo none", "restore": "cat >$VOLUME_ROWS/row"}
# Keeps the terminal that the page opens, because its canvas has no text to read.
SPY_ON_TERMINAL = """import('/ui/xterm/xterm.js').then(({ default: { core: { Terminal: { prototype } } } }) => {
  const { open } = prototype;
  prototype.open = function (element) { globalThis.terminal = this; return open.call(this, element); };
})"""
READ_SCREEN = "{ terminal.selectAll(); const text = terminal.getSelection(); terminal.clearSelection(); text.replaceAll('\\u00a0', ' ') }"
CONTROL = 2
HOST = "ops.example.com"

site = SecuredNode(pathlib.Path(sys.argv[1]).resolve(), "gateway_tls")
tab = Tab()
tokens: dict[str, dict[str, str]] = {}
shell_pids: list[int] = []


def add_token(name: str, rules: str) -> None:
    site.run("access", "policy", "put", name, rules)
    tokens[name] = site.ask(site.admin_token, "PUT", "/v1/acl/token", {"Description": name, "Policies": [{"Name": name}]}).json()


def secret_of(name: str) -> str:
    return tokens[name]["SecretID"]


def get(path: str) -> Any:
    return site.ask(site.admin_token, "GET", f"/v1/fleet/{path}").json()


def wait_for_success(project: str, number: int) -> None:
    check(latest(project) == number, f"the latest deployment of {project} is {latest(project)}")
    ended = wait_until(f"the end of deployment {number}", lambda: (row := get(f"projects/{project}")["latest"])["ended"] and row, 120, 0.1)
    check(ended["state"] == "succeeded", ended)


def latest(project: str) -> int:
    return int(get(f"projects/{project}")["latest"]["number"])


def deploy(version: str, *args: str, **web: object) -> None:
    (site.fleet.root / "app").mkdir(exist_ok=True)
    (site.fleet.root / "app/version").write_text(version)
    services: dict[str, dict[str, object]] = {"web": {**WORKER, "dir": "app", "env": {"STAGE": "production", "LANG": ""}, **web}, "db": {**WORKER, "volumes": "rows", "backup": DUMP}}
    environments = {"staging": {"services": {"web": {"env": {"STAGE": "staging"}}}}}
    site.deploy_file({"edition": 2, "project": "shop", "services": services, "environments": environments}, "--watch", *args)


def run_in(service: str, line: str) -> str:
    return site.run("exec", f"shop/{service}", "--", "sh", "-c", line).strip()


def look(name: str) -> None:
    """Checks that the screen fits a phone."""
    for width in 390, 1280:
        tab.screen(width, 800)
        tab.until(f"{name} fits {width} pixels", lambda: tab.js("[document.documentElement, ...document.querySelectorAll('dialog')]"
                                                                ".every(one => one.scrollWidth <= one.clientWidth)"))
        if "PICTURES" in os.environ:
            tab.probe("drawn")
            tab.picture(pathlib.Path(os.environ["PICTURES"], f"{name}-{width}.png"))


def confirm_when_planned(*texts: str) -> None:
    tab.see(*texts, within="dialog")
    tab.confirm()


def promote_through_tunnel(token: str, *args: str, node: str = "local") -> str:
    """Returns the command's output, or the rejection."""
    opened = rig.ask(site.fleet.any().http, "POST", f"/v1/fleet/tunnels/{node}/promote", "".join(f"{word}\0" for word in args),
                     {"X-Consul-Token": token})
    if opened.status != 200:
        return opened.text()
    received = b""
    while (piece := site.ask(token, "GET", f"/v1/fleet/tunnels/1/{opened.json()['tunnel']}?offset={len(received)}")).status == 200 and piece.body:
        received += piece.body
    return received.decode()


def set_up() -> None:
    deploy("one")
    site.enable_acls()
    both = 'project "shop" { policy = "write" } project "shop-staging" { policy = "write" }'
    for name, rules in (("dev", both), ("leaver", both), ("tester", 'project "shop" { policy = "read" } project "shop-staging" { policy = "write" }')):
        add_token(name, rules)
    files = certificate(site.fleet.root, "console", others=f"DNS:{HOST}")
    site.run("certificate", "set", HOST, "--cert", files["pem"], "--key", files["key"])
    site.run("people", "host", HOST)
    link = json.loads(site.run("people", "invite", "ana", "--role", "developer", "--project", "shop", "--project", "shop-*", "--json"))["link"]
    session = site.ask("", "POST", "/v1/flotilla/sign-in", dict(urllib.parse.parse_qsl(link.partition("#")[2]))).json()["token"]
    tab.call("Security.setIgnoreCertificateErrors", ignore=True)
    wait_until("the gateway serves the console", lambda: "errorText" not in tab.call("Page.navigate", url=f"https://{HOST}/ui/signin"), pause_s=0.5)
    tab.see("Sign in")
    tab.js(f"localStorage.setItem('flotilla.session', {json.dumps(session)})")


def open_as_developer(path: str) -> None:
    tab.origin = f"https://{HOST}"
    tab.open(path)


def open_with_token(name: str, path: str) -> None:
    """Only a node's own console accepts an ordinary token."""
    tab.origin = f"http://127.0.0.1:{site.fleet.any().http}"
    tab.use_token(secret_of(name))
    tab.open(path)


def see_on_screen(text: str) -> str:
    return str(tab.until(f"{text!r} in the terminal", lambda: text in (screen := tab.js(READ_SCREEN)) and screen))


def enter(line: str) -> None:
    tab.press(*line, "Enter")


def paste(text: str, key: str = "v") -> None:
    tab.js(f"navigator.clipboard.writeText({json.dumps(text)})")
    tab.call("Input.dispatchKeyEvent", type="rawKeyDown", key=key, code="KeyV", windowsVirtualKeyCode=ord("V"), modifiers=CONTROL)
    tab.call("Input.dispatchKeyEvent", type="keyUp", key=key, code="KeyV", windowsVirtualKeyCode=ord("V"), modifiers=CONTROL)


def connect() -> None:
    tab.js(SPY_ON_TERMINAL)
    tab.click("Connect")
    tab.until("a prompt", lambda: tab.js("globalThis.terminal && true") and tab.js(READ_SCREEN).strip())


def a_shell_takes_keys_pastes_and_sizes() -> None:
    open_as_developer("/ui/projects/shop")
    tab.call("Browser.grantPermissions", permissions=["clipboardReadWrite", "clipboardSanitizedWrite"])
    tab.click("", within="[aria-label=services] a[href$='/shell/web']")
    tab.see("The audit log records")
    look("shell-before")
    connect()
    enter("echo $STAGE-$(cat version)")
    see_on_screen("production-one")
    paste(f"echo '{MARKUP}' 你好 | tr a-z A-Z\n", key="м")  # the V key of a Russian layout
    tab.press("Enter")
    see_on_screen(f"{MARKUP.upper()} 你好")
    paste("echo 你好")
    see_on_screen("echo 你好")
    tab.call("Input.dispatchKeyEvent", type="rawKeyDown", key="Backspace", windowsVirtualKeyCode=8)
    enter(" | wc -c | sed s/^/bytes-/")
    see_on_screen("bytes-4")
    wide = tab.js("terminal.cols")
    tab.screen(700, 600)
    size = tab.until("the terminal shrinks", lambda: tab.js("terminal.cols") < wide and tab.js("`${terminal.rows} ${terminal.cols}`"))
    enter("stty size")
    see_on_screen(size)
    tab.screen()
    enter("stty -echo; echo ready-$?; wc -c; stty echo")
    see_on_screen("ready-0")
    paste(("x" * 99 + "\n") * 6000)  # more than a request takes
    tab.call("Input.dispatchKeyEvent", type="rawKeyDown", key="d", windowsVirtualKeyCode=ord("D"), modifiers=CONTROL)
    see_on_screen("600000")
    enter("stty -icanon; echo raw-$?; head -c 2 | od -An -tx1; stty icanon")
    see_on_screen("raw-0")
    tab.press("Escape")
    tab.call("Input.dispatchKeyEvent", type="rawKeyDown", key="k", windowsVirtualKeyCode=ord("K"), modifiers=CONTROL)
    see_on_screen("1b 0b")
    check(not tab.js("Boolean(document.querySelector('dialog[open]'))"), "Ctrl+K has opened the search")
    enter("sleep 17; echo silent-$?")  # longer than a node waits for a client
    see_on_screen("silent-0")
    look("shell")
    enter("exit 7")
    tab.see("The shell has exited with code 7.")
    wait_until("the audit record", lambda: re.search(r" audit .*name=.ana: .*/exec detail=web-1", site.fleet.any().log()))


def a_shell_ends_with_its_token() -> None:
    open_with_token("tester", "/ui/shell/web")
    tab.see("Permission denied")
    open_with_token("leaver", "/ui/shell/web")
    connect()
    enter("exec sleep 8765")
    shell_pids.extend(wait_until("the process", lambda: processes_with_arguments(b"sleep\x008765\x00")))
    check(site.ask(site.admin_token, "DELETE", f"/v1/acl/token/{tokens['leaver']['AccessorID']}").status == 200, "the token remains")
    tab.see_no("Connected to")


def processes_with_arguments(arguments: bytes) -> list[int]:
    def has_them(folder: pathlib.Path) -> bool:
        try:
            return (folder / "cmdline").read_bytes() == arguments
        except OSError:  # the process has ended
            return False

    return [int(folder.name) for folder in pathlib.Path("/proc").glob("[0-9]*") if has_them(folder)]


def staging_is_promoted_with_the_settings_of_production() -> None:
    deploy("two", "--env", "staging")
    open_as_developer("/ui/projects/shop-staging")
    tab.see("Promote to production")
    look("project")
    tab.click("Promote to production")
    tab.see("Dry run for shop", "the uploaded files differ", within="dialog")
    check(latest("shop") == 1, "the dry run has deployed")
    look("promote")
    tab.confirm()
    wait_for_success("shop", 2)
    check(run_in("web", "echo $STAGE-$(cat version)") == "production-two", "production lacks staging's files or its own settings")
    tab.see_row("deployments", "#2", "ana", "succeeded")


def a_promotion_has_the_safeguards_of_the_command() -> None:
    dev = secret_of("dev")
    staging = ("shop", "--from-env=staging")
    for token, args, text in ((secret_of("tester"), staging, "do not include the project shop"), (dev, (*staging, "--deployment=9"), "now runs deployment 1"),
                               (dev, (*staging, "--token-file=/dev/null"), "accepts only"), (dev, (*staging, "flotilla.yaml"), "accepts only"),
                               (dev, ("shop",), "requires --from-env")):
        output = promote_through_tunnel(token, *args)
        check(text in output, f"{args}: {output}")
    check("local" in promote_through_tunnel(dev, *staging, node="1"), "the token may travel to another node")
    hidden = site.ask(secret_of("tester"), "GET", "/v1/fleet/projects/shop-staging/service-file?deployment=1").json()
    check(hidden == {"may_read": False, "file": ""}, f"production's values are shown: {hidden}")

    def submit(file: str) -> rig.Answer:
        job = {"edition": 2, "project": "shop-qa", "environment": "qa", "name": "shop-qa-task", "short_name": "task", "isolated": True,
               "run": "true", "job": {}}
        return site.ask(site.admin_token, "POST", "/v1/fleet/projects/shop-qa/deployments", {"services": [{"file": json.dumps(job)}], "source": {"file": file}})

    limit = limits.value("DEPLOYMENT_FILE_MAX")
    check("exceeds the limit" in submit("#" * (limit + 1)).text(), "a larger file is recorded")
    task = {"edition": 2, "project": "shop", "name": "task", "run": "true", "job": {}}
    for file, text in ((json.dumps({**task, "project": "bank"}).ljust(limit), "names another project"),
                       (json.dumps({**task, "env_file": str(site.fleet.root / "local.env")}), '"env_file" are not recorded'),
                       (json.dumps({**task, "volumes": "loot", "seed": {"loot": str(site.fleet.root / "app")}}), '"seed" fills the new volume'),
                       ("", "has no recorded service file")):
        submitted = submit(file)
        check(submitted.status == 200, submitted.text())
        wait_for_success("shop-qa", submitted.json()["deployment"])
        output = site.run("deploy", "--project", "shop", "--from-env", "qa", code=1)
        check(text in output, output)


def a_doubtful_build_needs_a_confirmation() -> None:
    (site.fleet.root / ".env").write_text("VITE_API=https://staging.example.com\n")
    deploy("three", "--env", "staging", prepare="true")
    tab.open("/ui/projects/shop-staging")
    tab.see_row("deployments", f"#{latest('shop-staging')}", "last successful")
    tab.click("Promote to production")
    tab.see("VITE_API", "nothing was deployed", within="dialog")
    look("promote-refused")
    tab.click("Promote despite the warnings")
    confirm_when_planned("Dry run for shop", "--force")
    wait_for_success("shop", 3)


def a_project_and_a_service_are_rolled_back() -> None:
    tab.see_row("deployments", "#3", "succeeded", "last successful")
    tab.click("Roll back shop")
    tab.see("returns to deployment #2", "web: changed", within="dialog")
    look("rollback")
    tab.confirm()
    wait_for_success("shop", 4)
    check(run_in("web", "cat version") == "two", "the project was not rolled back")
    deploy("four", test={"gate": "true"})
    tab.open("/ui/releases/web")
    tab.click("Roll back web")
    tab.fill("Target release", "1")
    confirm_when_planned("lacks these settings of the current release: test.gate")
    wait_until("the rollback", lambda: get("services/web")["stable"] == 6, 120, 0.1)
    check(run_in("web", "cat version") == "one", "the service was not rolled back")


def variables_and_secrets_are_set_and_removed() -> None:
    def change(button: str, fields: dict[str, str], *checkboxes: str) -> None:
        tab.click(button)
        for label, text in fields.items():
            tab.fill(label, text)
        for label in checkboxes:
            tab.click(label)
        check("hunter2" not in tab.command(), tab.command())
        look("value")
        tab.confirm()
        wait_for_success("shop-staging", latest("shop-staging"))

    def printenv() -> str:
        return site.run("exec", "shop-staging/web", "--", "sh", "-c", 'echo "$STAGE|$KEY"').strip()

    open_as_developer("/ui/projects/shop-staging")
    tab.click("Variables and secrets")
    change("New variable", {"Service": "web", "Name": "STAGE", "Value": MARKUP})
    change("New variable", {"Service": "web", "Name": "KEY", "Value": "hunter2"}, "Store as a secret")
    check(printenv() == f"{MARKUP}|hunter2", printenv())
    change("New secret", {"Name": "mail", "Value": "hunter2"})
    tab.see_row("variables", "STAGE", "web", MARKUP)
    tab.see_row("secrets", "shop-staging/mail")
    check("hunter2" not in tab.text() and get("projects/shop/variables")["variables"] == [], "a value has left its place")
    look("values")
    change("Remove variable STAGE of web", {})
    check(printenv() == "staging|hunter2", printenv())
    change("Remove secret shop-staging/mail", {})
    tab.see_no("shop-staging/mail", within="main")
    tab.see_row("secrets", "shop-staging/web/KEY")
    change("Remove variable KEY of web", {})
    tab.see("No secrets yet")


def the_database_is_restored_and_its_deletion_is_undone() -> None:
    run_in("db", "echo first >$VOLUME_ROWS/row")
    site.run("backups", "schedule", "cluster:", "--cron", "@yearly")
    wait_until("the first backup", lambda: json.loads(site.run("backups", "status", "--json"))["succeeded"], 300, 0.2)
    backup = next(row for row in get("volumes")["volumes"] if row["name"] == "shop-rows")["backup"]["id"][:8]
    run_in("db", "echo second >$VOLUME_ROWS/row")
    tab.open("/ui/projects/shop")
    tab.click("Volumes and backups")
    tab.click("Restore volume shop-rows")
    tab.click("List the backups")
    tab.see(backup, within="dialog")
    tab.fill("Backup ID", backup)
    look("restore")
    tab.confirm()
    check(run_in("db", "cat $VOLUME_ROWS/row") == "first", "the backup was not restored")
    site.run("stop", "shop/db")
    tab.click("Delete volume shop-rows")
    confirm_when_planned("you can undo this")
    tab.see_row("deleted volumes", "shop-rows")
    look("volumes")
    tab.click("Undo the deletion of shop-rows")
    tab.confirm()
    site.run("start", "shop/db")
    check(run_in("db", "cat $VOLUME_ROWS/row") == "first", "the data has not returned")


def a_new_project_gets_a_push_address_at_the_public_host() -> None:
    open_as_developer("/ui/builds")
    tab.click("New project")
    tab.fill("Name", "shop-blog")
    tab.confirm()
    tab.see(f"git remote add flotilla https://{HOST}/git/shop-blog.git")
    look("push-address")


def the_process_of_the_deleted_token_has_ended() -> None:
    """The node needs 15 s, in which other cases have run. None of them has replaced the instance."""
    wait_until("the shell's process ends", lambda: all(map(has_ended, shell_pids)), 60)


if __name__ == "__main__":
    if not shutil.which("restic") or not browser.PROGRAM:
        sys.exit(rig.skip_all("needs chromium and restic"))
    browser.FLAGS.append(f"--host-resolver-rules=MAP {HOST} 127.0.0.1:{site.ports['gateway_tls']}, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
    with site, tab:
        set_up()
        sys.exit(rig.run_cases([
            a_shell_takes_keys_pastes_and_sizes, staging_is_promoted_with_the_settings_of_production, a_shell_ends_with_its_token,
            a_promotion_has_the_safeguards_of_the_command, variables_and_secrets_are_set_and_removed, the_process_of_the_deleted_token_has_ended,
            a_doubtful_build_needs_a_confirmation, a_project_and_a_service_are_rolled_back, the_database_is_restored_and_its_deletion_is_undone,
            a_new_project_gets_a_push_address_at_the_public_host]))
