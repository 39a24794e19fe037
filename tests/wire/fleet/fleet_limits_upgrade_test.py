#!/usr/bin/env python3
"""The higher limits of deployments during an upgrade from 472fc8fa. fleet_limits_upgrade_test.py PROGRAM.

The cases are the stages of one upgrade, so each depends on those before it.
"""

import json
import os
import pathlib
import select
import shutil
import signal
import socket
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import images  # noqa: E402
import machines  # noqa: E402
import pidfds  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE, Fleet  # noqa: E402
from rig import check, wait_until  # noqa: E402

OWNER = 1  # the server's user
MANY = {"env": {f"V{n}": "x" for n in range(400)}}
WRITABLE = {"dir": ".", "writable": [f"w{n}" for n in range(17)], "run": "touch w16/file"}
LARGE_SECRET = "x" * (64 * 1024 + 1)


def flotilla(*args: object, code: int = 0, stdin: str = "", user: int | None = None) -> str:
    done = subprocess.run([new, *map(str, args)], input=stdin, text=True, timeout=120, capture_output=True, user=user,
                          env={**os.environ, "FLOTILLA_ADDR": f"{node.host}:{node.http}"})
    check(done.returncode == code, f"{str(args)[:200]}: {done.stdout} {done.stderr}")
    return done.stdout + done.stderr


def service(name: str, **keys: object) -> pathlib.Path:
    directory = fleet.root / name
    directory.mkdir(exist_ok=True)
    (directory / "flotilla.yaml").write_text(json.dumps({"name": name, "run": 'echo "$#"', **keys}))
    return directory


def kept_instance() -> dict[str, object]:
    (instance,) = rig.ask(node.http, "GET", "/v1/fleet/services/kept").json()["instances"]
    return {key: instance[key] for key in ("pid", "address", "state")}


def server_pid() -> int:
    return int((node.directory / "flotilla.pid").read_text())


def stop_server() -> None:
    """Waits for all threads, because the main thread may end while another still holds the lock of the data directory."""
    handle = pidfds.open_process(server_pid())
    pidfds.send_signal(handle, signal.SIGKILL)
    check(select.select([handle], [], [], 30)[0], "the server does not end")
    os.close(handle)


def an_instance_of_the_old_shim_keeps_running() -> None:
    flotilla("secret", "set", "word", stdin="hushed")
    flotilla("deploy", service("kept", run="exec sleep 999", ports=["admin"], health={"ready": {"run": "true"}}, rollout=AT_ONCE))
    flotilla("deploy", service("task", job={}, env={"A": "secret:word"}, files={"B": "secret:word#1"}, run='echo "$# ${#A} $(wc -c <"$B")"'))
    before = kept_instance()
    flotilla("upgrade", "--data", node.directory, user=OWNER)  # without root, the old spawner stays
    check("| 0 6 6" in flotilla("job", "run", "task") and kept_instance() == before, kept_instance())


def larger_values_wait_for_the_feature_version() -> None:
    for keys in (MANY, WRITABLE, {"env": {"V": "x" * 40000}}, {"env": {"A": "x" * 32000, "B": "x" * 32000}}):
        error = flotilla("deploy", service("large", job={}, **keys), code=1)
        check("requires feature version 4" in error, error)
    check("feature version" in flotilla("secret", "set", "large", stdin=LARGE_SECRET, code=1), "a large secret is accepted")
    check("feature version" in flotilla("job", "run", "task", "--", "x" * 4096, code=1), "long arguments are accepted")


def larger_releases_wait_for_the_feature_version() -> None:
    rig.ask(node.http, "GET", "/v1/fleet/key")
    with socket.create_connection((node.host, node.http), 60) as connection:
        connection.sendall(f"PUT /v1/fleet/artifacts/{'0' * 64} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {(4 << 30) + 1}\r\n"
                           f"X-Flotilla-Key: {(node.directory / 'fleet.key').read_text().split()[0]}\r\n\r\n".encode())
        check(any(b"requires feature version 4" in line for line in connection.makefile("rb")), "a large layer is accepted")

    image = images.write(fleet.root / "images", [images.busybox()], ExposedPorts={str(port): {} for port in range(1, 34)})
    error = flotilla("deploy", service("ports", image=image.reference, rollout=AT_ONCE), code=1)
    check("more than 32 ports, which requires feature version 4" in error, error)

    directory = service("files", dir=".", job={})
    for number in range(500_000):  # flotilla.yaml is one more; links need no inodes
        if number % 50_000 == 0:
            first = directory / str(number)
            first.touch()
        else:
            os.link(first, f"{directory}/{number}")
    error = flotilla("deploy", directory, code=1)
    shutil.rmtree(directory)
    check("more than 500000 files requires feature version 4" in error, error)


def the_old_spawner_runs_what_it_can_and_refuses_the_rest() -> None:
    wait_until("the node has reported its version", lambda: rig.ask(node.http, "GET", "/v1/flotilla/status").json()["level"]["known"] >= 4)
    flotilla("members", "level", "--raise")
    flotilla("secret", "set", "large", stdin=LARGE_SECRET)
    flotilla("job", "run", "task", "--", "x" * 4096)
    flotilla("job", "run", service("large", job={}, **MANY))
    error = flotilla("job", "run", service("large", job={}, **WRITABLE), code=1)
    check("restart the server once" in error, error)


def the_old_spawner_refuses_the_keys_of_compose_projects() -> None:
    image = images.write(fleet.root / "images", [images.busybox()], tag="plain").reference
    flotilla("deploy", service("app", image=image, run="exec sleep 999", listen="none", rollout=AT_ONCE))
    check("older version" in flotilla("exec", "--user", "app", "app", "true", code=1), "the old shim accepts --user")
    refused = {"bare": {"container": {"init": False}}, "locked": {"container": {"ulimits": {"core": -1}}}, "side": {"sidecar_of": "app"}}
    for name, keys in refused.items():
        flotilla("deploy", "--detach", service(name, image=image, run="exec sleep 999", listen="none", rollout=AT_ONCE, **keys))
    for name in refused:
        wait_until(f"{name} is refused", lambda: "restart the server once" in rig.ask(node.http, "GET", f"/v1/fleet/services/{name}").text(), 60)


def an_upgrade_as_root_replaces_the_spawner() -> None:
    flotilla("upgrade", "--data", node.directory)
    flotilla("job", "run", "large")
    image = images.write(fleet.root / "images", [images.busybox()], tag="plain").reference
    flotilla("deploy", service("tap", image=image, run="exec sleep 999", sidecar_of="app", rollout=AT_ONCE))  # beside an old shim


CASES = [an_instance_of_the_old_shim_keeps_running, larger_values_wait_for_the_feature_version, larger_releases_wait_for_the_feature_version,
         the_old_spawner_runs_what_it_can_and_refuses_the_rest, the_old_spawner_refuses_the_keys_of_compose_projects,
         an_upgrade_as_root_replaces_the_spawner]


if __name__ == "__main__":
    old = released.program(released.THIRD)
    if old is None:
        sys.exit(rig.skip_all(released.why_missing()))
    if os.geteuid() != 0 or not all(map(shutil.which, ["runc", "catatonit", "bsdtar", "nft", "busybox", "skopeo"])):
        sys.exit(rig.skip_all("needs root, runc, catatonit, bsdtar, nft, busybox and skopeo"))
    if machines.INSIDE not in os.environ:
        sys.exit(machines.run_cases(CASES))
    machines.run("ip", "link", "set", "lo", "up")
    fleet = Fleet(old, 1, lambda number: {"secret_file": fleet.root / "secret"})
    fleet.start_at_once = False
    with fleet:
        node, new = fleet.nodes[0], shutil.copy(sys.argv[1], fleet.root / "flotilla")  # where the server's user can execute it
        fleet.root.chmod(0o755)
        node.directory.mkdir(0o700)
        flotilla("secret", "new", fleet.root / "secret")
        for path in (node.directory, fleet.root / "secret"):
            os.chown(path, OWNER, OWNER)
        # A server that is tied to its parent, as those of the rig are, cannot be upgraded in place.
        with open(node.log_path, "ab") as log, subprocess.Popen(node.arguments(), stdin=subprocess.DEVNULL, stdout=log, stderr=log):
            try:
                wait_until("the server runs", lambda: (node.directory / "upgrade.sock").exists() and rig.is_settled(node.status(), 1))
                code = rig.run_cases(CASES)
            finally:
                stop_server()
    sys.exit(code)
