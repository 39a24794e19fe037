#!/usr/bin/env python3
"""The tunnel with the kernel's WireGuard, between machines in namespaces. `tests/package/check --tunnel` runs it in qemu.

kernel_tunnel.py FLOTILLA: prints TAP. Needs root, nft, wg, curl, and a kernel with WireGuard. Standard library only.
"""

import contextlib
import json
import os
import pathlib
import signal
import socket
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import machines  # noqa: E402
from fleet_rig import AT_ONCE, signal_shims  # noqa: E402
from rig import check, wait_until  # noqa: E402

OWNER = 1  # the server's user
ALL_PROTOCOLS = socket.htons(3)
UNUSED_PROTOCOL = 0x88B5  # IEEE 802 reserves it for experiments
SO_RCVBUFFORCE = 33
PAGE = "kept from eavesdroppers\n" * 20000
LIMIT_S = 300


def deploy(cluster: machines.Machines, name: str, node: int, **keys: object) -> None:
    machine = cluster.all[0]
    file = machine.home / "flotilla.yaml"
    file.write_text(json.dumps({"name": name, "rollout": AT_ONCE, "place": {"require": f"node=n{node}"}, **keys}))
    machine.on(machines.PROGRAM, "deploy", file, "--detach", "--secret-file", machine.home.parent / "secret")
    wait_until(f"{name} runs", lambda: any(f"release service={name} release=1 phase=stable" in one.log() for one in cluster.all), LIMIT_S, 1)


def capture_call(caller: machines.Machine) -> bytes:
    """Returns the packets that pass between the machines during a call."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, ALL_PROTOCOLS) as tap:
        tap.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20)
        tap.bind(("v2", 0))
        tap.setblocking(False)
        page = caller.on(machines.PROGRAM, "exec", "caller", "--secret-file", caller.home.parent / "secret", "--", "curl", "-sS", "http://pages/page")
        check(page == PAGE, page[:200])
        tap.bind(("v2", UNUSED_PROTOCOL))  # ends the capture: emulated nodes send faster than this loop reads
        packets = bytearray()
        with contextlib.suppress(BlockingIOError):
            while True:
                packets += tap.recv(65536)
    check(len(packets) > 10000, "the call has not passed between the machines")
    return bytes(packets)


def a_running_cluster_switches_to_the_kernels_wireguard() -> None:
    with machines.Machines(3) as cluster:
        root, first = pathlib.Path(cluster.root), cluster.all[0]
        root.chmod(0o755)
        (root / "page").write_text(PAGE)
        for machine in cluster.all:
            (machine.home / "data").mkdir(0o700)
            os.chown(machine.home / "data", OWNER, OWNER)
            machine.on("sysctl", "net.ipv4.conf.all.rp_filter=1")
        os.chown(root / "secret", OWNER, OWNER)
        try:
            cluster.found()
            wait_until("the cluster has its feature version", lambda: "6 of" in first.on(machines.PROGRAM, "members", "level"), LIMIT_S, 1)
            deploy(cluster, "pages", 2, protocol="http", port=80, run=f"exec python3 -m http.server --bind $HOST --directory {root} $PORT")
            deploy(cluster, "caller", 1, listen="none", run="exec sleep 3000")
            check(b"eavesdroppers" in capture_call(first), "the capture cannot see clear text")
            first.on(machines.PROGRAM, "settings", "set", "network.encryption", 1)
            for machine in cluster.all:
                wait_until("the traffic has moved", lambda: "dport 20000-29999 drop" in machine.on("nft", "list", "ruleset"), LIMIT_S, 1)
                check("wireguard" in machine.on("ip", "-details", "link", "show", "flotilla-wg"), "the link is not the kernel's")
            check(b"eavesdroppers" not in capture_call(first), "the capture has clear text")
        finally:
            for machine in cluster.all:
                machine.stop(signal.SIGKILL)
            signal_shims(root, signal.SIGTERM)


if __name__ == "__main__":
    sys.exit(machines.run_cases([a_running_cluster_switches_to_the_kernels_wireguard]))
