#!/usr/bin/env python3
"""The defaults of `edition: 2`, and the command that rewrites an older file. Needs no node. modernize_test.py PROGRAM."""

import json
import os
import pathlib
import subprocess
import sys
import tempfile
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
FILE = pathlib.Path("flotilla.yaml")
FLAGS = {"isolated", "adaptive_rollout", "verify_route", "private_tmp", "gitignore", "expand_env"}
OLDER = """# The shop
project: shop
isolated: true
services:
  web:
    run: ./web  # needs $PORT
    dir: .
    route: /*
    protocol: http
    verify_route: true
    private_tmp: false
  api:
    run: |
      cat <<END
      adaptive_rollout: true
      END
    protocol: http
environments:
  pr-*: {services: {api: {route: api.example}, web: {route: web.example}}}
"""


def run(*args: str, code: int = 0, has: tuple[str, ...] = ()) -> str:
    done = subprocess.run([PROGRAM, *args], capture_output=True, text=True, timeout=300, check=False)
    check(done.returncode == code and all(part in done.stdout + done.stderr for part in has), f"{args}: {done.stdout}{done.stderr}")
    return done.stdout


def resolve(text: str) -> Any:
    FILE.write_text(text)
    return json.loads(run("deploy", "--check", "--json"))


def the_edition_selects_defaults_and_keys_override_them() -> None:
    web = "name: web\nrun: ./web\ndir: .\nroute: /*\nneeds: db\nenv: {A: '${DB_HOST}'}\n"
    overrides = "protocol: http1\n" + "".join(f"{key}: false\n" for key in FLAGS)
    for text, flags, protocol in [(web, set(), "http1"), (f"edition: 2\n{web}", FLAGS, "http"), (f"edition: 2\n{web}{overrides}", set(), "http1"),
                                  ("edition: 2\nname: web\nimage: cache\nport: 7000\n", {"isolated", "adaptive_rollout"}, "http1")]:
        found = resolve(text)
        check(({key for key in FLAGS if found[key]}, found["protocol"]) == (flags, protocol), f"{text}{found}")
        check(found.get("project") == ("web" if "edition" in text else None), found)


def a_file_has_one_known_edition_and_one_project() -> None:
    for text, error in [("edition: 3\nname: a\nrun: a", "editions 1 and 2"), ("services: {a: {run: a, edition: 2}}", "top level"),
                        ("edition: 2\nservices: {a: {run: a}, b: {run: b}}", "need a project"),
                        ("name: a\nrun: a\nenvironments: {b: {edition: 2}}", "cannot change")]:
        FILE.write_text(text)
        run("deploy", "--check", code=1, has=(error,))


def the_rewrite_removes_only_lines_that_mean_nothing() -> None:
    newer = OLDER.replace("project: shop\nisolated: true", "edition: 2\nproject: shop").replace("    verify_route: true\n", "")
    for ending in "\n", "\r\n":
        FILE.write_bytes(OLDER.replace("\n", ending).encode())
        printed = run("modernize", "--dry-run", has=("  web, api: rollouts", "  api: a release fails", "  web: ignored files", "  api: each instance"))
        check(FILE.read_text() == OLDER and "offer" not in printed, printed)
        run("modernize", has=("- isolated: true",))
        check(FILE.read_bytes() == newer.replace("\n", ending).encode(), FILE.read_text())
    run("modernize", has=("already",))
    check(resolve(newer) == resolve(run("deploy", "--check")), "the printed file has another meaning")
    FILE.write_text("name: web\nrun: serve\nneeds: [registry:nacos]\n")
    run("modernize", "--dry-run", has=("web: Nacos clients find it only where it registers itself",))


def services_without_a_project_get_one() -> None:
    FILE.write_text('{"services": {"a": {"run": "a"}, "b": {"run": "b"}}}')
    run("modernize", code=2, has=("--project",))
    run("modernize", "--project", "shop", has=("deploy --adopt a,b",))
    check(json.loads(FILE.read_text())["project"] == "shop", FILE.read_text())
    FILE.write_text("name: web\nedition: '1'\nrun: a")
    run("modernize", has=("deploy --adopt web",))
    run("add", "redis")
    found = resolve(FILE.read_text())
    check((found["edition"], found["project"], list(found["services"])) == (2, "web", ["web", "redis"]), found)


if __name__ == "__main__":
    os.environ["FLOTILLA_ADDR"] = f"127.0.0.1:{rig.free_ports(1)[0]}"
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        sys.exit(rig.run_cases([the_edition_selects_defaults_and_keys_override_them, a_file_has_one_known_edition_and_one_project,
                                the_rewrite_removes_only_lines_that_mean_nothing, services_without_a_project_get_one]))
