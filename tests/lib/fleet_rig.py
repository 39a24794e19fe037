"""A cluster that runs deployed services, for tests. Python's standard library only.

Shims outlive their servers. So a janitor, this file as a program, waits for the end of the test, however that comes, and then ends the shims of
the cluster's directory.
"""

import json
import os
import pathlib
import select
import shutil
import signal
import subprocess
import sys
import time
import urllib.parse

import pidfds
import rig
from rig import Failure, check, wait_until

SERVICE = pathlib.Path(__file__).with_name("fleet_service.py")
RUN = f"exec {sys.executable} -ES {SERVICE}"
VOLUMES = pathlib.Path("/var/lib/flotilla-services/volumes")  # where nodes with root keep volumes
AT_ONCE = {"steps": ["100%"], "healthy": "0s", "watch": "0s"}  # a rollout without its waits


def signal_shims(directory, number, prefix=""):
    """Signals the shims below this directory whose names begin so, and waits for their end. Returns how many there were."""
    ended = []
    for entry in pathlib.Path("/proc").glob("[0-9]*"):
        def is_meant():
            return (entry / "cmdline").read_bytes().replace(b"\0", b" ").startswith(f"flotilla-shim {prefix}".encode()) \
                and os.readlink(entry / "cwd").startswith(f"{directory}/")
        try:
            if is_meant():
                handle = pidfds.open_process(int(entry.name))
                ended.append(handle)
                if is_meant():  # the number is still its
                    pidfds.send_signal(handle, number)
        except OSError:  # it has ended, or is another user's
            pass
    for handle in ended:
        poll = select.poll()  # select() rejects descriptors above 1,023
        poll.register(handle)
        poll.poll(30000)
        os.close(handle)
    return len(ended)


def has_ended(pid):
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] in "ZX"
    except OSError:
        return True


class FleetNode(rig.Node):
    flags = {}

    def arguments(self, **changes):
        return super().arguments(**{**self.flags, **changes})

    def api(self, method, path, body=None):
        """The answer of /v1/fleet/PATH, which must be a success."""
        headers = {}
        if method != "GET":
            key = self.directory / "fleet.key"
            if not key.exists():
                rig.ask(self.http, "GET", "/v1/fleet/key")
            headers["X-Flotilla-Key"] = key.read_text().split()[0]
        answer = rig.ask(self.http, method, f"/v1/fleet/{path}", None if body is None else json.dumps(body), headers)
        check(answer.status == 200, f"{method} {path}: {answer.status} {answer.text()}")
        return answer.json()

    def registered(self, service):
        """The passing instances in its registry, by id."""
        rows = rig.ask(self.http, "GET", f"/v1/health/service/{service}?passing&stale").json()
        return {row["Service"]["ID"]: row["Service"] for row in rows}

    def through(self, service, target="/"):
        """Asks a service through its gateway."""
        return rig.ask(self.gateway, "GET", target, headers={"X-Service": service})

    def lines(self, query):
        """(labels with metadata, text) of the last hour, the oldest first."""
        query_string = urllib.parse.urlencode({"query": query, "limit": 5000, "start": time.time_ns() - 3600 * 10**9, "end": time.time_ns() + 60 * 10**9})
        answer = rig.ask(self.http, "GET", f"/loki/api/v1/query_range?{query_string}")
        streams = answer.json()["data"]["result"] if answer.status == 200 else []
        return [line[1:] for line in sorted(((int(at), stream["stream"], text) for stream in streams for at, text, *_ in stream["values"]),
                                            key=lambda line: line[0])]

    def lose_power(self):
        """Its server, its shims and their processes end at once."""
        self.kill()
        signal_shims(self.directory, signal.SIGKILL)


class Fleet(rig.Cluster):
    """Its nodes share one range of ports that no other test has. flags: of each node, by its number."""

    def __init__(self, program, size=3, flags=lambda number: {}, directory=None):
        super().__init__(program, size, directory=directory)
        self.root = self.root.resolve()
        self.flags, self.ports = flags, rig.Ports()
        self.stop_keys = None  # defaults under `stop`, chosen at the first deployment
        self.janitor = subprocess.Popen([sys.executable, __file__, self.root], stdin=subprocess.PIPE, start_new_session=True)

    def lay_out(self):
        super().lay_out()
        ports = f"{self.ports.first + 1}-{self.ports.first + rig.PORTS_EACH - 1}"
        self.nodes = [FleetNode(node.program, node.number, (node.http, node.gateway, node.peer), node.directory, node.peers) for node in self.nodes]
        for node in self.nodes:
            node.flags = {"fleet_ports": ports, **self.flags(node.number)}

    def __exit__(self, *failure):
        directories = self.volume_directories()
        try:
            super().__exit__(*failure)
        finally:
            self.janitor.communicate()
            for directory in directories:
                shutil.rmtree(directory, ignore_errors=True)
            self.ports.claim.close()

    def volume_directories(self):
        """The directories of its volumes that are outside the data directories, as far as a running node knows them."""
        for node in self.nodes if VOLUMES.exists() else []:
            try:
                answer = node.runs() and rig.ask(node.http, "GET", "/v1/fleet/volumes?stale")
            except OSError:
                continue
            if answer and answer.status == 200:
                return [path for volume in answer.json()["volumes"] + answer.json().get("anonymous_volumes", [])
                        if volume["directory"] for path in VOLUMES.glob(f"*/{volume['directory']}")]
        return []

    def any(self):
        return next(node for node in self.nodes if node.runs())

    def node_of(self, instance):
        return self.nodes[instance["node_id"] - 1]

    def order(self, method, path, body=None):
        """Again until it is taken: for what may be done twice."""
        def attempt():
            try:
                return self.any().api(method, path, body), ""
            except Failure as failure:
                check(": 50" in str(failure), str(failure))
                return None, str(failure)

        return rig.until_accepted("an order", attempt, lambda result: result[1])[0]

    def deploy(self, name, **file):
        """Does not wait. Without `run` it is fleet_service.py. Tests that list instances cache nothing, so stops need no delay."""
        if self.stop_keys is None:
            self.stop_keys = {"delay": "0s"} if self.any().wait_status().get("level", {}).get("level", 0) >= 4 else {}
        if self.stop_keys and "job" not in file:
            file["stop"] = {**self.stop_keys, **file.get("stop", {})}
        return self.order("POST", "deploy", {"name": name, "run": RUN, **({} if "job" in file else {"rollout": AT_ONCE}), **file})

    def wait(self, name, what, condition, path="", limit_s=60, pause_s=0.05):
        """Returns the first true value of condition(what the API says of the service)."""
        def poll():
            nonlocal seen
            answer = rig.ask(self.any().http, "GET", f"/v1/fleet/services/{name}{path}?stale")
            seen = answer.text()
            return answer.status == 200 and condition(answer.json())

        seen = ""
        try:
            return wait_until(f"{name}: {what}", poll, limit_s, pause_s)
        except Failure as failure:
            raise Failure(f"{failure}\n{seen[:6000]}") from None

    def wait_instance(self, name, what, condition):
        """The first instance of which the condition is true."""
        return self.wait(name, what, lambda service: next(filter(condition, service["instances"]), None))

    def wait_ready(self, name, count, condition=lambda instance: True):
        """Until its release is stable and has just so many instances, all ready and as the condition wants them; returns these."""
        def ready(service):
            alive = [instance for instance in service["instances"] if instance["alive"]]
            return service["release"]["phase"] == "stable" and len(alive) == service["ready"] == count and all(map(condition, alive)) and alive

        return self.wait(name, f"{count} are ready", ready)

    def remove(self, *names):
        """Until nothing of them is left."""
        for name in names:
            self.order("DELETE", f"services/{name}")
        for name in names:
            wait_until(f"{name} has gone", lambda: rig.ask(self.any().http, "GET", f"/v1/fleet/services/{name}").status == 404, 60, 0.05)


if __name__ == "__main__":
    sys.stdin.read()
    while signal_shims(sys.argv[1], signal.SIGTERM):
        pass


def can_isolate() -> bool:
    """Whether a server started by this process can give services a user and a mount namespace of their own."""
    return os.geteuid() == 0 and subprocess.run(["unshare", "--mount", "true"], check=False).returncode == 0
