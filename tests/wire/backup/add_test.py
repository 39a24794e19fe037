#!/usr/bin/env python3
"""`flotilla add` on service files of several styles, and the key `provides`. add_test.py PROGRAM."""

import json
import pathlib
import subprocess
import sys
import tempfile
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
import rig  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = str(pathlib.Path(sys.argv[1]).resolve())
URL = "postgresql://app:${secret:db-password}@${DB_HOST}:${DB_PORT}/app"
ONE_SERVICE = """# About the file.
name: web
project: shop
# About the command.
run: |
  ./server

  # Not a YAML comment.
route: shop.example.com  # About the route.
needs: [subject:shop.a]
environments:
  staging: {route: staging.example.com, scale: 2, needs: ['subject:${project}.a']}
# The end.
"""


class Project:
    def __init__(self, text: str = "") -> None:
        self.directory = tempfile.TemporaryDirectory()
        self.root = pathlib.Path(self.directory.name)
        self.file = self.root / "flotilla.yaml"
        self.address = f"127.0.0.1:{rig.free_ports(1)[0]}"
        if text:
            self.file.write_bytes(text.encode())

    def run(self, *args: str, code: int = 0) -> str:
        done = subprocess.run([PROGRAM, *args], cwd=self.root, capture_output=True, text=True, timeout=60, check=False)
        check(done.returncode == code, f"{args} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
        return done.stdout if code == 0 else done.stdout + done.stderr

    def services(self, *args: str) -> dict[str, Any]:
        return dict(json.loads(self.run("deploy", "--check", "--json", "--addr", self.address, *args))["services"])


def a_file_with_one_service_keeps_its_comments_and_its_environments() -> None:
    for ending in ("\n", "\r\n"):
        project = Project(ONE_SERVICE.replace("\n", ending))
        project.run("add", "postgres", "--version", "16")
        text = project.file.read_bytes().decode()
        check(all(line.strip() in text for line in ONE_SERVICE.splitlines() if "#" in line), text)
        check(text.count("\n") == text.count(ending), "the line endings are mixed")
        for services in (project.services(), project.services("--env", "staging")):
            web, db = services["web"], services["db"]
            check(web["run"] == "./server\n\n# Not a YAML comment.\n" and web["after"] == ["db"] and web["env"]["DATABASE_URL"] == URL, web)
            check(db["image"] == "postgres:16" and not db.get("route") and db["scale"]["max"] == 1 and db["backup"]["covers"] == ["."], db)


def needs_is_extended_in_every_style() -> None:
    styles = {"none": "", "empty": "needs:", "brackets": "needs: []", "flow": "needs: [none]", "word": "needs: none", "quoted": 'needs: "none"',
              "block": "needs:\n        - none"}
    text = "".join(f"    {name}:\n        run: x\n        {line}\n" for name, line in styles.items())
    project = Project(f"x-base: &base\n  run: x\nservices:\n{text}    inline: {{run: x}}\n    merged:\n        <<: *base\n        listen: none\n"
                      "    proxy: {image: nginx}\n\n# About the project.\nproject: shop")
    project.run("add", "redis")
    services = project.services()
    for name in (*styles, "inline", "merged"):
        check(services[name]["needs"] == ["redis", *(["none"] if "none" in styles.get(name, "") else [])], f"{name}: {services[name]['needs']}")
    check(not services["proxy"].get("needs") and "\n# About the project.\nproject: shop\n" in project.file.read_text(), project.file.read_text())


def a_later_service_gets_the_variables_and_its_own_values_win() -> None:
    project = Project("project: shop\nname: web\nrun: x\n")
    project.run("add", "postgres")
    check("the new database is in ORDERS_URL" in project.run("add", "mysql", "orders"), "the second database is not explained")
    with project.file.open("a") as file:
        file.write("  worker: {run: x, needs: db, env: {SPRING_DATASOURCE_USERNAME: own}}\n")
    services = project.services()
    check(services["web"]["env"]["DATABASE_URL"] == URL and services["web"]["env"]["ORDERS_URL"].startswith("mysql://"), services["web"])
    worker = services["worker"]
    check((worker["env"]["DATABASE_URL"], worker["env"]["SPRING_DATASOURCE_USERNAME"], worker["after"]) == (URL, "own", ["db"]), worker)


def a_provided_variable_can_get_another_name() -> None:
    project = Project("project: shop\nservices:\n  web: {run: x, needs: db, env: &env {SHOP_DSN: '${DATABASE_URL}'}}\n"
                      "  other: {run: x, env: *env}\n  db: {database: 'postgres:17'}\n")
    services = project.services()
    check(services["web"]["env"]["SHOP_DSN"] == services["web"]["env"]["DATABASE_URL"], services["web"])
    check(services["other"]["env"] == {"SHOP_DSN": "${DATABASE_URL}"}, services["other"])


def without_a_project_the_names_begin_with_the_service() -> None:
    project = Project("name: web\nrun: x\n")
    project.run("add", "mariadb")
    check(project.services()["web-db"]["volumes"] == ["web-db-data:/var/lib/mysql"], project.file.read_text())


def a_django_project_gets_a_driver_and_settings_once() -> None:
    project = Project()
    (project.root / "manage.py").write_text('os.environ.setdefault("DJANGO_SETTINGS_MODULE", "site.settings")\n')
    project.run("init")
    check("# shareable_volumes" in project.file.read_text(), "a volume with SQLite is shared")
    project.run("add", "postgres")
    project.run("add", "postgres", "second")
    check("  shareable_volumes" in project.file.read_text(), project.file.read_text())
    check(project.file.read_text().count(" psycopg2-binary") == 1, project.file.read_text())
    check(not (project.root / ".flotilla").exists(), "the preset's settings were copied")


def copied_django_settings_are_extended_once() -> None:
    project = Project("name: web\nrun: x\ndir: .\nprepare: [python3 .flotilla/prepare.py 3.11 --with gunicorn]\n"
                      "env: {DJANGO_SETTINGS_MODULE: flotilla_settings, PROJECT_SETTINGS_MODULE: site.settings}\n")
    settings = project.root / ".flotilla/flotilla_settings.py"
    settings.parent.mkdir()
    settings.write_text("DEBUG = False\n")
    project.run("add", "postgres")
    project.run("add", "postgres", "second")
    check(settings.read_text().startswith("DEBUG = False\n") and settings.read_text().count("urlsplit") == 1, settings.read_text())


def a_rejected_command_leaves_the_file_unchanged() -> None:
    for text, args, code, message in (
            (ONE_SERVICE, ["oracle"], 2, "use postgres, mysql"), (ONE_SERVICE, ["redis", "web"], 1, "already has a service named web"),
            (ONE_SERVICE, ["redis", "A B"], 2, "not valid"), (ONE_SERVICE, ["redis", "--for", "api"], 2, 'no service "api"'),
            (ONE_SERVICE, ["redis", "--version", "7\nuser: root"], 2, "--version takes"), ("name: web\nrnu: x\n", ["redis"], 1, "line 2"),
            (f"name: {'w' * 60}\nrun: x\n", ["redis"], 2, "exceeds the limit of 63"),
            (ONE_SERVICE + "#" * limits.value("ADD_FILE_MAX"), ["redis"], 1, "exceeds the limit of 16 MiB"),
            ('{"name": "web", "run": "x"}', ["redis"], 1, "add the printed lines")):
        project = Project(text)
        output = project.run("add", *args, code=code)
        check(message in output and project.file.read_text() == text, output)
    check("flotilla init" in Project().run("add", "redis", code=1), "a missing file is not explained")


if __name__ == "__main__":
    sys.exit(rig.run_cases([
        a_file_with_one_service_keeps_its_comments_and_its_environments, needs_is_extended_in_every_style,
        a_later_service_gets_the_variables_and_its_own_values_win, without_a_project_the_names_begin_with_the_service,
        a_django_project_gets_a_driver_and_settings_once, copied_django_settings_are_extended_once,
        a_provided_variable_can_get_another_name, a_rejected_command_leaves_the_file_unchanged]))
