"""Processes of `flotilla consul agent` on loopback, for the tests of Consul's flags and files."""

import json
import pathlib
import signal
import tempfile

import crashes
import rig
from child import bounded


class Process:
    """A server or an agent, with a folder of files. Its ports are in a file there, as they would be for Consul."""

    def __init__(self, program, root, name, *flags, ports=None):
        self.program, self.name, self.flags, self.process = program, name, flags, None
        self.http, self.dns, self.serf, self.server = ports or rig.free_ports(4)
        self.files, self.data, self.log_path = root / f"{name}.d", root / name, root / f"{name}.log"
        self.files.mkdir()
        self.write("00-ports.hcl", f"ports {{\n  http = {self.http}\n  dns = {self.dns}\n  serf_lan = {self.serf}\n  server = {self.server}\n}}\n")

    def write(self, name, content):
        (self.files / name).write_text(content if isinstance(content, str) else json.dumps(content))

    def start(self, *flags):
        self.process = crashes.Server(
            [self.program, "consul", "agent", "-node", self.name, f"-config-dir={self.files}", "-data-dir", self.data, *self.flags, *flags],
            self.log_path, preexec_fn=bounded(self.program))
        return self

    def start_and_join(self, *flags):
        """Starts a client agent and waits until it has joined. The catalog shows its node earlier, while the agent still
        handles registrations without a server."""
        before = self.log().count("agent_joined") if self.process else 0
        self.start(*flags).wait("it has joined", lambda: self.log().count("agent_joined") > before)
        return self

    def serf_address(self):
        return f"127.0.0.1:{self.serf}"

    def log(self):
        return self.log_path.read_text()

    def request(self, method, target, body=None, token=None, **more):
        body = json.dumps(body) if isinstance(body, (dict, list)) else body
        return rig.ask(self.http, method, target, body, {"X-Consul-Token": token} if token else None, **more)

    def get(self, target, token=None):
        """Its JSON; None for any other status than 200, and while it changes from waiting to serving."""
        try:
            answer = self.request("GET", target, token=token)
        except ConnectionResetError:
            return None
        return answer.json() if answer.status == 200 else None

    def wait(self, what, condition):
        def still():
            rig.check(self.process.poll() is None, f"{self.name} has ended: {self.log()[-1500:]}")
            return condition()
        try:
            return rig.wait_until(f"{self.name}: {what}", still, pause_s=0.05)
        except rig.Failure as failure:
            raise rig.Failure(f"{failure}\n{self.log()[-1500:]}") from None

    def wait_settled(self, servers):
        """Until its new cluster has written what it writes by itself: see rig.Cluster."""
        self.wait("it is settled", lambda: rig.is_settled(self.get("/v1/flotilla/status"), servers))

    def stop(self):
        return crashes.end(self.process, signal.SIGTERM, 30)

    def kill(self):
        if self.process is not None:
            crashes.end(self.process, signal.SIGKILL)


class Yard:
    """Makes them, and ends them."""

    def __init__(self, program):
        self.program, self.all = program, []
        self.folder = tempfile.TemporaryDirectory(prefix="flotilla-consul_agent-")
        self.root = pathlib.Path(self.folder.name)

    def add(self, name, *flags, ports=None):
        self.all.append(Process(self.program, self.root, name, *flags, ports=ports))
        return self.all[-1]

    def servers(self, *flags):
        """Three that have found each other; each but the first knows the first alone."""
        three = [self.add(f"s{number}", "-server", "-bootstrap-expect=3", "-bind=127.0.0.1", *flags) for number in (1, 2, 3)]
        for server in three:
            server.start(*([] if server is three[0] else ["-retry-join", three[0].serf_address()]))
        for server in three:
            server.wait_settled(3)
        return three

    def __enter__(self):
        return self

    def __exit__(self, *rest):
        for one in self.all:
            one.kill()
        self.folder.cleanup()
