#!/usr/bin/env python3
"""A real NATS client, unmodified, against three nodes, also while they are killed. Output is TAP.

usage: nats_clients_test.py [--real] FLOTILLA npm|c|go FOLDER [CASE...]     --real: against three nats-servers

FOLDER is in the build directory: there is the C program, and there the others are made. The client's program (tests/wire/clients) gets
the three addresses and prints TAP. It asks for faults by lines `! kill NAME` (the node with this server name) and `! heal` (start the
dead again), and is answered `done`. All is skipped when something that the client needs is not installed.
"""

import os
import pathlib
import shutil
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nats_rig  # noqa: E402
import npm_clients  # noqa: E402
import rig  # noqa: E402

LIMIT_S = 280
SOURCE = pathlib.Path(__file__).resolve().parents[1] / "clients"
GO_PATH = pathlib.Path("/usr/share/gocode")


class Missing(Exception):
    """What the client needs is not here."""


def npm(folder):
    if trouble := npm_clients.install(folder / "nats_npm", "nats_npm.js", only="nats"):
        raise Missing(trouble)
    return ["node", folder / "nats_npm" / "nats_npm.js"]


def c(folder):
    if not (folder / "nats_c").exists():
        raise Missing("libnats-dev was not installed when the tests were built")
    return [folder / "nats_c"]


def go(folder):
    if shutil.which("go") is None or not (GO_PATH / "src/github.com/nats-io/nats.go").exists():
        raise Missing("golang-go or golang-github-nats-io-go-nats-dev is not installed")
    subprocess.run(["go", "build", "-o", folder / "nats_go", SOURCE / "nats_go.go"], check=True,
                   env={**os.environ, "GO111MODULE": "off", "GOPATH": str(GO_PATH), "GOCACHE": str(folder / "go_cache")})
    return [folder / "nats_go"]


def kill(nodes, name):
    next(node for node in nodes.nodes if f"n{node.number}" == name).kill()


def heal(nodes):
    for node in nodes.nodes:
        if not node.runs():
            node.log_path.unlink()
            node.start()
    nodes.wait_ready()
    if isinstance(nodes, nats_rig.Cluster):
        nodes.wait_balanced()


def live(command, nodes):
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, preexec_fn=rig.die_with_parent)
    limit = threading.Timer(LIMIT_S, process.kill)
    limit.daemon = True
    limit.start()
    for line in process.stdout:
        if line.startswith("! "):
            verb, *whom = line[2:].split()
            {"kill": kill, "heal": heal}[verb](nodes, *whom)
            process.stdin.write("done\n")
            process.stdin.flush()
        else:
            print(line, end="", flush=True)
    rig.check(process.wait() == 0, f"the client has ended with {process.returncode}")
    rig.check(all(node.runs() for node in nodes.nodes), "a node has ended")


def main():
    real = sys.argv[1] == "--real"
    program, client, folder, *cases = sys.argv[1 + real:]
    try:
        command = {"npm": npm, "c": c, "go": go}[client](pathlib.Path(folder).resolve())
    except Missing as missing:
        return rig.skip_all(missing)
    with nats_rig.Real(3) if real else nats_rig.Cluster(program, 3) as nodes:
        nodes.wait_ready()
        live([*command, ",".join(f"127.0.0.1:{node.nats}" for node in nodes.nodes), *cases], nodes)
    return 0


if __name__ == "__main__":
    sys.exit(main())
