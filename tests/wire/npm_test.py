#!/usr/bin/env python3
"""Runs tests/wire/clients/consul_npm.js, a real client's library, against three nodes.

usage: npm_test.py FOLDER   where to install the client (inside the build directory). Exits with 77 when node or npm
is not installed or npm cannot reach its registry.
"""

import json
import pathlib
import shutil
import subprocess
import sys

from cluster import Cluster

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import rig  # noqa: E402

SOURCE = pathlib.Path(__file__).resolve().parent / "clients"
FILES = ("package.json", "package-lock.json", "cases.js")


def tried(command, folder):
    """Whether it works, three times at most: a registry is far away."""
    for left in (2, 1, 0):
        status = subprocess.run(command, cwd=folder, stdout=subprocess.DEVNULL, timeout=120).returncode
        if status == 0 or not left:
            return status == 0
        rig.report_retry("download", f"{' '.join(map(str, command))} exited with {status}")


def keep_only(folder, package):
    """What the lock has beyond the one package and its needs is not installed: that takes seconds of CPU."""
    project, lock = (json.loads((folder / name).read_text()) for name in FILES[:2])
    project["devDependencies"] = lock["packages"][""]["devDependencies"] = {package: project["devDependencies"][package]}
    known, needed = lock["packages"], [""]
    for path in needed:
        for name in known[path].get("dependencies" if path else "devDependencies", {}):
            needed.append(own if (own := f"{path}/node_modules/{name}") in known else f"node_modules/{name}")
    lock["packages"] = {path: known[path] for path in needed}
    for name, content in zip(FILES, (project, lock)):
        (folder / name).write_text(json.dumps(content))


def install(folder, program, only=None, lock=SOURCE):
    """Puts a program and the clients' libraries there, or `only` one, or those of another `lock`'s folder. Returns "" or why that cannot be
    done here."""
    if shutil.which("node") is None or shutil.which("npm") is None:
        return "node or npm is not installed"
    folder.mkdir(parents=True, exist_ok=True)
    # The same question as of condition no-npm in tools/run_tests.py.
    if not tried(["npm", "view", "consul", "version"], folder):
        return "npm does not reach its registry"
    for name in (*FILES, program):
        shutil.copy((lock if name in FILES[:2] else SOURCE) / name, folder / name)
    if only:
        keep_only(folder, only)
    installed = tried(["npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts"], folder)
    assert installed, "npm ci failed three times"
    return ""


def main():
    folder = pathlib.Path(sys.argv[1])
    trouble = install(folder, "consul_npm.js", only="consul")
    if trouble:
        print(f"skipped: {trouble}", file=sys.stderr)
        return 77
    with Cluster(3) as cluster:
        ports = [str(node.http_port) for node in cluster.nodes]
        return subprocess.run(["node", folder / "consul_npm.js", *ports], timeout=240).returncode


if __name__ == "__main__":
    sys.exit(main())
