#!/usr/bin/env python3
"""The recipes of docs/guides/queue.md, as they stand there, with npm's client against three nodes.

queue_recipes_test.py FLOTILLA FOLDER: prints TAP. FOLDER: where to install the client. Times, and which node leads, are not compared.
"""

import os
import pathlib
import re
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nats_rig  # noqa: E402
import npm_clients  # noqa: E402
import rig  # noqa: E402

PROGRAM, FOLDER = (pathlib.Path(word).resolve() for word in sys.argv[1:3])
PAGE = (pathlib.Path(__file__).resolve().parents[3] / "docs/guides/queue.md").read_text()
BEGINNING = re.search(r"```js\n(.*?)```", PAGE, re.S)[1]


def normalized(text):
    return re.sub(r"\S+T\S+Z|\d+s ago|(?<=\nreplicas).*", "", text).split()


def recipe(name, program, session):
    def case():
        (FOLDER / f"{name}.mjs").write_text(BEGINNING + program)
        node = CLUSTER.nodes[0]
        environment = {**os.environ, "PATH": f"{PROGRAM.parent}:{os.environ['PATH']}", "NATS_URL": f"127.0.0.1:{node.nats}", "FLOTILLA_ADDR": f"127.0.0.1:{node.http}"}
        for line, shown in re.findall(r"^\$ (.*)\n((?:[^$].*\n|\n)*?)(?=\$ |\Z)", session, re.M):
            done = subprocess.run(line, shell=True, cwd=FOLDER, env=environment, capture_output=True, text=True, timeout=60)
            rig.check(done.returncode == 0 and normalized(done.stdout) == normalized(shown), f"{line}:\n{done.stdout}{done.stderr}")

    case.__name__ = name
    return case


if TROUBLE := npm_clients.install(FOLDER, "cases.js", only="nats"):
    sys.exit(rig.skip_all(TROUBLE))
RECIPES = [recipe(*found) for found in re.findall(r"```js\n// (\w+)\.mjs\n(.*?)```\n\n```\n(.*?)```", PAGE, re.S)]
rig.check(len(RECIPES) == PAGE.count("```js") - 1, "each recipe has its session")
with nats_rig.Cluster(PROGRAM) as CLUSTER:
    CLUSTER.wait_ready()
    STATUS = rig.run_cases([CLUSTER.calm(case) for case in RECIPES])
sys.exit(STATUS)
