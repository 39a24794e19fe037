#!/usr/bin/env python3
"""Environments: deploying one file several times, and the commands that select one. environment_test.py PROGRAM [CASE...].

The services are plain processes or jobs, which need no images. Each case uses names of its own.
"""

import json
import os
import pathlib
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
from fleet_rig import AT_ONCE, Fleet  # noqa: E402
from rig import check, run_cases, until_accepted  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
JOB = {"run": "true", "job": {}}
WORKER = {"run": "exec sleep 600", "listen": "none", "rollout": AT_ONCE}
fleet: Fleet


class Checkout:
    """A directory with a service file, in which commands run."""

    def __init__(self, file: object) -> None:
        self.dir = pathlib.Path(tempfile.mkdtemp(dir=fleet.root))
        self.write(file)

    def write(self, file: object) -> None:
        (self.dir / "flotilla.yaml").write_text(file if isinstance(file, str) else json.dumps(file))

    def run(self, line: str, *parts: str, code: int = 0, given: str = "") -> str:
        """Runs flotilla with the words of `line`, and expects each of `parts` in its output."""
        env = {**os.environ, "FLOTILLA_ADDR": f"127.0.0.1:{fleet.any().http}"}
        done = until_accepted(line, lambda: subprocess.run([PROGRAM, *line.split(" ")], input=given, capture_output=True, text=True,
                                                           timeout=180, env=env, cwd=self.dir),
                              lambda done: done.stderr if "responded with 50" in done.stderr else "", 120)
        out = done.stdout + done.stderr
        check(done.returncode == code and all(part in out for part in parts), f"{line} exited with {done.returncode}; expected {parts}:\n{out}")
        return str(done.stdout if "--json" in line else out)

    def resolve(self, env: str) -> dict:
        return dict(json.loads(self.run(f"deploy --check --json --env {env}")))


def members(project: str) -> dict:
    """Maps the short names of a project's services to their cluster-wide names."""
    return {one["short_name"]: one["name"] for one in fleet.order("GET", f"services?project={project}")["services"]}


def release(project: str, short_name: str) -> dict:
    name = members(project)[short_name]
    return dict(fleet.order("GET", f"services/{name}/releases/{fleet.order('GET', f'services/{name}')['release']['number']}"))


def overrides_merge_into_the_services() -> None:
    here = Checkout("""
project: my_shop
services:
  files: {run: a, scale: 2, env: [KEPT=1, Kept=2, GONE=3, 'RAW=${project}'], env_file: vars, tags: [x], offer: service to blog, after: mailer}
  web: {run: b, scale: {min: 3, max: 9}, health: /ready}
  mailer: {run: c}
environments:
  "*": {env: {WHICH: any}}
  "pr-*":
    env: {WHICH: "${environment} of ${project}", GONE: null, FROM_FILE: ~}
    exclude: mailer
    services:
      files: {scale: {max: 4}, env: [kept=4], tags: [y]}
      web: {scale: 1, health: {ready: {every: 7s}}, env: }
""")
    (here.dir / "vars").write_text("FROM_FILE=1\nOTHER=2\n")
    services = here.resolve("pr-7")["services"]
    files, web = services["files"], services["web"]
    check(list(services) == ["files", "web"], services)
    check((files["project"], files["environment"], files["isolated"]) == ("my_shop-pr-7", "pr-7", True), files)
    check(files["env"] == {"KEPT": "1", "Kept": "2", "kept": "4", "RAW": "${project}", "WHICH": "pr-7 of my-shop-pr-7", "OTHER": "2"}, files["env"])
    check((files["scale"]["min"], files["scale"]["max"], files["tags"]) == (2, 4, ["y"]) and not files.get("offer"), files)
    check((web["scale"]["max"], web["health"]["ready"]["get"], web["health"]["ready"]["every"]) == (1, "/ready", "7s"), web)
    check(web["env"] == {"WHICH": "pr-7 of my-shop-pr-7"}, web["env"])
    check(here.resolve("qa")["services"]["mailer"]["env"] == {"WHICH": "any"}, "the shorter pattern is not used")
    check(here.resolve("production")["services"]["web"]["project"] == "my_shop", "production is a copy")


def mistakes_in_blocks_and_names_are_reported() -> None:
    here = Checkout("")
    for block, message in (({"staging": {"services": {"wbe": {}}}}, '"wbe": the file has no such service'),
                           ({"staging": {"exclude": ["nope"]}}, "no such service"), ({"staging": {"exclude": "web"}}, "no service is left"),
                           ({"pr-*": {"scael": 1}}, "environment pr-*: service web: line 1"), ({"qa": {"project": "x"}}, "cannot change"),
                           ({"production": {}}, "without overrides"), ({"A/b": {}}, "expected an environment's name"), ({"qa": "x"}, "expected keys"),
                           ({f"e{n}": {} for n in range(limits.value("DOC_ENVIRONMENTS_MAX") + 1)}, "the limit")):
        here.write({"project": "typo", "services": {"web": WORKER}, "environments": block})
        here.run("deploy --check", message, code=1)
    here.write({"name": "typo", **WORKER, "environments": {f"staging{n or ''}": {} for n in range(limits.value("DOC_ENVIRONMENTS_MAX"))}})
    here.run("deploy --env stagign", 'did you mean "staging"', code=1)
    here.run("deploy --env prod", 'did you mean "production"', code=1)
    here.run("deploy --env feature/X_1", "--env feature-x-1", code=2)
    here.run("deploy --env=", "cannot name an environment", code=2)
    here.run(f"deploy --env {'x' * 60}", "exceeds the limit", code=1)
    here.run("deploy --check --env demo", "no block", "project: typo-demo")
    here.write({"services": {"a": JOB, "b": JOB}})
    here.run("deploy --env staging", 'add "project: NAME"', code=1)


def the_printed_overrides_resolve_every_clash() -> None:
    file = """
project: clash
services:
  web:
    run: a
    route: [clash.example.com, /api/*]
    publish: 18080:8080
    loopback_ports: 18080
    env: {SITE: "https://clash.example.com/", OTHER: not-clash.example.com, DB: "postgres://u:hidden@db.example.net/x", OWN: "redis://cache:6379"}
    volumes: media
    external_volumes: media
  worker:
    run: b
    listen: none
    scale: {max: 3, on: {queue: MAIL/send}}
    needs: [web, "queue:MAIL", "subject:jobs.>", "key:clash/:ro", "znode:/locks", "registry:zookeeper", "registry:eureka", "key:flags/"]
    offer: key:flags/ to clash-*
"""
    here = Checkout(file)
    out = here.run("deploy --env staging", "nothing was deployed", "in variables", code=1)
    here.write(file + out[out.index("environments:\n"):])
    out = here.run("deploy --check --env staging", "env.SITE is inherited", "database db.example.net", "ACLs are disabled")
    check("env.OTHER is" not in out and "env.OWN is" not in out, out)
    web, worker = here.resolve("staging")["services"].values()
    check(web["route"] == ["staging.clash.example.com/*", "clash-staging.localhost/api/*"] and not web.get("publish"), web)
    check(worker["needs"] == ["web", "queue:clash-staging_MAIL", "subject:clash-staging.jobs.>", "key:clash-staging/clash/:ro",
                              "znode:/clash-staging/locks", "znode:/clash-staging", "registry:eureka", "key:flags/"], worker["needs"])
    check(worker["scale"]["on"]["queue"] == "clash-staging_MAIL/send" and "/clash-staging/services" in worker["env"].values(), worker)


def staging_has_its_own_services_and_generated_secrets() -> None:
    here = Checkout({"project": "own", "isolated": True, "services": {
        "front": {**JOB, "needs": "store", "env": {"A": "secret:own/key", "B": "secret:token"}, "generate_secrets": ["own/key", "token"]},
        "store": JOB}})
    here.run("deploy", "generated the secret own/key", "generated the secret own/token")
    out = here.run("deploy --env staging", "generated the secret own-staging/key", "generated the secret own-staging/token")
    check("warning: this service uses" not in out and "is taken" not in out, out)
    file = release("own-staging", "front")["file"]
    check(file["needs"] == ["own-staging-store"] and file["env"] == {"A": "secret:own-staging/key", "B": "secret:own-staging/token"}, file)
    here.run("deploy --env production", "no changes since release 1")
    check(release("own", "front")["number"] == 1, "production has changed")


CASES = [overrides_merge_into_the_services, mistakes_in_blocks_and_names_are_reported, the_printed_overrides_resolve_every_clash,
         staging_has_its_own_services_and_generated_secrets]

if __name__ == "__main__":
    fleet = Fleet(sys.argv[1], size=1, flags=lambda number: {"secret_file": fleet.root / "secret"})
    subprocess.run([PROGRAM, "secret", "new", fleet.root / "secret"], check=True, capture_output=True)
    with fleet:
        sys.exit(run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
