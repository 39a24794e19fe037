#!/usr/bin/env python3
"""The program of the package for arm64, under qemu-user, in one cluster with two nodes of this machine's.

foreign.py ARM64.deb ROOT FLOTILLA: prints TAP. ROOT has the libraries for arm64: DEB_DIR/root-arm64.
"""

import json
import pathlib
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import rig  # noqa: E402
from rig import check  # noqa: E402

PACKAGE, ROOT, NATIVE = (pathlib.Path(word).resolve() for word in sys.argv[1:])
WRITES = 1100  # states are compared every 1024 entries


def run(*args):
    done = subprocess.run(list(map(str, args)), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120)
    check(done.returncode == 0, f"{args}: exit status {done.returncode}: {done.stdout[-2000:]}")
    return done.stdout


def it_writes_reads_and_proxies_and_has_the_state_of_the_others():
    with tempfile.TemporaryDirectory(prefix="flotilla-test-") as files, rig.Cluster(NATIVE, 3, start=False) as cluster:
        run("dpkg-deb", "--extract", PACKAGE, files)
        arm, other = cluster.nodes[0], cluster.nodes[1]
        arm.program = pathlib.Path(files, "emulated")
        arm.program.write_text(f'#!/bin/sh\nexec qemu-aarch64-static -L "{ROOT}" "{files}/usr/bin/flotilla" "$@"\n')
        arm.program.chmod(0o755)
        cluster.start()
        at = ["--addr", f"127.0.0.1:{arm.http}"]

        for number in range(WRITES):
            rig.wait_until("a write", lambda: (arm, other)[number % 2].put(f"k/%C3%A4%FF{number}", bytes([number % 256]) * 300))
        for node, number in ((arm, 201), (other, 200)):
            check(node.get(f"k/%C3%A4%FF{number}") == bytes([number]) * 300, "each reads what the other took")

        instance = json.dumps({"Name": "api", "Address": "127.0.0.1", "Port": other.http})
        check(rig.ask(arm.http, "PUT", "/v1/agent/service/register", instance).status == 200, "an instance")
        run(arm.program, "route", "add", "--host", "*", "--path", "/v1", "--service", "api", *at)
        rig.wait_until("it proxies", lambda: rig.ask(arm.gateway, "GET", "/v1/kv/k/%C3%A4%FF200?raw").body == bytes([200]) * 300)

        for writer, node, reader in ((arm.program, arm, NATIVE), (NATIVE, other, arm.program)):
            run(writer, "snapshot", "save", cluster.root / "backup", "--addr", f"127.0.0.1:{node.http}")
            run(reader, "snapshot", "inspect", cluster.root / "backup")
        check(not any("state_diverged" in node.log() for node in cluster.nodes), "the states differ")
        check(arm.stop() == 0, "a clean stop")
        run(NATIVE, "wal", "dump", "--data", arm.directory, "--limit", 0)


if __name__ == "__main__":
    sys.exit(rig.run_cases([it_writes_reads_and_proxies_and_has_the_state_of_the_others]))
