#!/usr/bin/env python3
"""`flotilla node upgrade` replaces the spawner and the router of released versions. processes_upgrade_test.py PROGRAM [CASE...]."""

import contextlib
import http.client
import os
import pathlib
import pwd
import select
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import pidfds  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from fleet_rig import Fleet  # noqa: E402
from rig import check, wait_until  # noqa: E402

OWNER, GUEST = pwd.getpwnam("daemon"), pwd.getpwnam("nobody")
IDLE = {"run": "exec sleep 999", "listen": "none"}


class DetachedFleet(Fleet):
    def any(self) -> rig.Node:
        """The rig has not started the node, and so does not know that it runs."""
        node: rig.Node = self.nodes[0]
        return node


class Site:
    """One node that was started as root, and is not tied to the test's process, so that it can be upgraded in place."""

    def __init__(self, fleet: Fleet) -> None:
        self.fleet, self.node = fleet, fleet.nodes[0]
        self.new = pathlib.Path(shutil.copy(sys.argv[1], fleet.root / "flotilla"))  # where the server's user can execute it
        self.settings = fleet.root / "settings.yaml"

    def flotilla(self, *args: object) -> str:
        done = subprocess.run([self.new, *map(str, args)], text=True, timeout=120, capture_output=True,
                              env={**os.environ, "FLOTILLA_ADDR": f"{self.node.host}:{self.node.http}"})
        check(done.returncode == 0, f"{args}: {done.stdout} {done.stderr}")
        return done.stdout + done.stderr

    def upgrade(self, level: str = "--raise") -> str:
        output = self.flotilla("upgrade", "--data", self.node.directory)
        wait_until("the node has reported its version", lambda: (self.node.status() or {}).get("level", {}).get("known") == released.NEWEST)
        self.flotilla("members", "level", level)
        return output

    def instance(self, name: str, **keys: object) -> pathlib.Path:
        """Deploys a service, and returns the directory of its process in /proc."""
        self.fleet.deploy(name, **keys)
        return pathlib.Path(f"/proc/{self.fleet.wait_ready(name, 1)[0]['pid']}")

    def binaries(self, name: str) -> set[pathlib.Path]:
        """The binaries of the node's processes with this name."""
        found = set()
        for entry in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (entry / "comm").read_text() == f"{name}\n" and (entry / "cwd").readlink().is_relative_to(self.node.directory):
                    found.add((entry / "exe").readlink())
        return found

    def stop_server(self) -> None:
        handle = pidfds.open_process(int((self.node.directory / "flotilla.pid").read_text()))
        pidfds.send_signal(handle, signal.SIGTERM)
        check(select.select([handle], [], [], 60)[0], "the server does not end")
        os.close(handle)


@contextlib.contextmanager
def running(program: pathlib.Path, *, has_deployments: bool = True) -> Iterator[Site]:
    fleet = DetachedFleet(program, 1)
    fleet.start_at_once = False
    with fleet:
        site = Site(fleet)
        node = site.node
        fleet.root.chmod(0o755)
        node.directory.mkdir(0o700)
        os.chown(node.directory, OWNER.pw_uid, OWNER.pw_gid)
        site.settings.write_text(f"run-as: {GUEST.pw_name}\n" if has_deployments else "drain: 1\n")
        arguments = node.arguments(config=site.settings, drain=1) if has_deployments else node.arguments(config=site.settings, fleet_ports=None)
        with open(node.log_path, "ab") as log, subprocess.Popen(arguments, stdin=subprocess.DEVNULL, stdout=log, stderr=log):
            try:
                wait_until("the server runs", lambda: (node.directory / "upgrade.sock").exists() and (node.status() or {}).get("known_leader"))
                yield site
            finally:
                site.stop_server()


def check_spawner_is_replaced(version: str) -> str | None:
    if (old := released.program(version)) is None:
        return released.why_missing()
    has_deployments = version != released.FIRST
    with running(old, has_deployments=has_deployments) as site:
        kept = site.instance("kept", **IDLE, user=GUEST.pw_name) if has_deployments else None
        output = site.upgrade()
        check("warning" not in output, output)
        isolated = site.instance("isolated", **IDLE, volumes="files", limit={"disk": "64MiB"})
        check(isolated.stat().st_uid not in (0, OWNER.pw_uid), "the new service does not have a user of its own")
        check(site.binaries("flotilla-shim") == {site.new, *[old.resolve()] * has_deployments}, site.binaries("flotilla-shim"))
        if kept is not None:
            check(site.instance("guest", **IDLE, user=GUEST.pw_name).stat().st_uid == GUEST.pw_uid, "run-as is lost")
            check(site.fleet.wait_ready("kept", 1)[0]["pid"] == int(kept.name), "the instance was restarted")
    return None


def the_spawner_of_the_latest_release_is_replaced() -> str | None:
    return check_spawner_is_replaced(released.LATEST)


def the_spawner_of_an_older_release_is_replaced() -> str | None:
    return check_spawner_is_replaced(released.any_older())


def the_router_is_replaced_when_its_connections_have_ended() -> str | None:
    def get(connection: http.client.HTTPConnection) -> int:
        connection.request("GET", "/")
        response = connection.getresponse()
        response.read()
        return response.status

    if (old := released.program(released.LATEST)) is None:
        return released.why_missing()
    with running(old) as site:
        site.instance("store", run="exec /usr/bin/python3 -ES -m http.server $PORT --bind $HOST --protocol HTTP/1.1 --directory /usr", user=GUEST.pw_name)
        variables = dict(text.split("=", 1) for text in (site.instance("shop", **IDLE, needs=["store"]) / "environ").read_text().split("\0") if text)
        with contextlib.closing(http.client.HTTPConnection(variables["STORE_HOST"], int(variables["STORE_PORT"]), timeout=30)) as connection:
            check(get(connection) == 200, "the router does not relay")
            site.upgrade("--keep")  # a higher feature version may need the new router at once
            site.instance("till", **IDLE, needs=["store"])  # starts only after the new server has heard from the router
            check(get(connection) == 200 and site.binaries("flotilla-router") == {old.resolve()}, "the connection was not kept")
            connection.close()
            wait_until("the router is replaced", lambda: site.binaries("flotilla-router") == {site.new}, 60, 0.2)
            site.instance("scale", **IDLE, needs=["store"])  # starts only after the new router has opened its ports
            check(get(connection) == 200, "the new router does not relay")
    return None


def a_server_cannot_choose_the_settings_of_its_new_spawner() -> None:
    with running(pathlib.Path(sys.argv[1])) as site:
        for text, flag in (("run-as: root,bin\n", "--run-as"), ("container-runtime: /bin/true\n", "--container-runtime")):
            site.settings.write_text(text)
            output = site.upgrade()
            check("the previous flotilla-spawner stays" in output and flag in output, output)
        check(site.instance("guest", **IDLE, user=GUEST.pw_name).stat().st_uid == GUEST.pw_uid, "the previous spawner is gone")


CASES = [the_spawner_of_the_latest_release_is_replaced, the_spawner_of_an_older_release_is_replaced,
         the_router_is_replaced_when_its_connections_have_ended, a_server_cannot_choose_the_settings_of_its_new_spawner]

if __name__ == "__main__":
    if os.geteuid() != 0:
        sys.exit(rig.skip_all("needs root"))
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
