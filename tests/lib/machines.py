"""Machines of their own for tests, set up as docs/guides/cluster.md says: each is a network namespace with the address 10.0.0.NUMBER, has its API at
127.0.0.1, and only its peer port is to be reached.

The program under test is the first argument of the script. Needs the right to make network namespaces. Standard library only.
"""

import contextlib
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile

import crashes
import rig
from rig import check, wait_until

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
INSIDE = "FLOTILLA_MACHINES"


def run(*args, expected=0):
    done = subprocess.run([str(word) for word in args], capture_output=True, text=True, timeout=60, stdin=subprocess.DEVNULL)
    check(expected is None or done.returncode == expected, f"{args}: {done.returncode} {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


class Machine:
    """A network namespace with the address 10.0.0.NUMBER, and perhaps a server in it."""

    HOLDER = ("unshare", "-n", "sleep", "600")

    def __init__(self, root, number):
        self.number, self.home, self.server = number, pathlib.Path(root) / f"m{number}", None
        self.home.mkdir()
        self.address = f"10.0.0.{number}"
        self.holder = subprocess.Popen(self.HOLDER, preexec_fn=rig.die_with_parent)
        own = os.readlink("/proc/self/ns/net")
        wait_until("it has a network", lambda: os.readlink(f"/proc/{self.holder.pid}/ns/net") != own)
        run("ip", "link", "add", f"v{number}", "type", "veth", "peer", "name", "eth0", "netns", self.holder.pid)
        run("ip", "link", "set", f"v{number}", "master", "br0", "up")
        self.on("ip", "link", "set", "lo", "up")
        self.on("ip", "link", "set", "eth0", "up")
        self.on("ip", "addr", "add", f"{self.address}/24", "dev", "eth0")

    def on(self, *args, expected=0):
        return run("nsenter", "-t", self.holder.pid, "-n", *args, expected=expected)

    def move(self, address):
        self.on("ip", "addr", "del", f"{self.address}/24", "dev", "eth0")
        self.on("ip", "addr", "add", f"{address}/24", "dev", "eth0")
        self.address = address

    def command(self, *flags):
        return [PROGRAM, "server", "--data", self.home / "data", "--secret-file", self.home.parent / "secret", *flags]

    def start(self, *flags):
        self.server = crashes.Server(["nsenter", "-t", str(self.holder.pid), "-n", *map(str, self.command(*flags))], self.home / "log",
                                     preexec_fn=rig.die_with_parent)

    def stop(self, how=signal.SIGTERM):
        if self.server is not None:
            crashes.end(self.server, how, 30)
            self.server = None

    def spawn(self, *args, cwd=None):
        """Another program of this machine; it dies with the test."""
        return subprocess.Popen(["nsenter", "-t", str(self.holder.pid), "-n", *map(str, args)], stdin=subprocess.DEVNULL,
                                stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, cwd=cwd, preexec_fn=rig.die_with_parent)

    def request(self, method, path, body=None, port=8500, headers=()):
        """An HTTP request by a program of this machine. Status 0: no answer."""
        args = ["curl", "-s", "-m", "15", "-X", method, "-w", "\n%{http_code}", f"http://127.0.0.1:{port}{path}"]
        args += [] if body is None else ["-d", json.dumps(body)]
        text, _, status = self.on(*args, *[word for header in headers for word in ("-H", header)], expected=None).rpartition("\n")
        return rig.Answer(int(status), {}, text.encode())

    def log(self):
        return (self.home / "log").read_text(errors="replace")

    def status(self):
        return self.on(PROGRAM, "status", expected=None)


class Machines:
    """Use it in a `with` statement: its machines end with it."""

    def __init__(self, count, founders=3, kind=Machine):
        self.count, self.founders, self.kind, self.stack = count, founders, kind, contextlib.ExitStack()

    def __enter__(self):
        self.root = self.stack.enter_context(tempfile.TemporaryDirectory(prefix="flotilla-test-"))
        run("ip", "link", "add", "br0", "type", "bridge")
        run("ip", "link", "set", "br0", "up")
        run(PROGRAM, "secret", "new", pathlib.Path(self.root) / "secret")
        self.all = [self.kind(self.root, number + 1) for number in range(self.count)]
        self.peers = ",".join(f"{one.number}={one.address}:8300" for one in self.all[:self.founders])
        return self

    def __exit__(self, kind, *rest):
        for one in self.all:
            one.stop(signal.SIGKILL)
            run("ip", "link", "del", f"v{one.number}")  # a namespace takes its links along only some time after its end
            one.holder.kill()
            one.holder.wait()
            if kind is not None:
                print("\n".join(f"# {one.number}: {line}" for line in one.log().splitlines()[-15:]) if one.home.joinpath("log").exists() else "")
        run("ip", "link", "del", "br0")
        self.stack.close()

    def found(self):
        for one in self.all[:self.founders]:
            one.start("--id", one.number, "--peers", self.peers)
        for one in self.all[:self.founders]:
            wait_until("all are well", lambda one=one: self.says(one, self.founders, self.founders), 60, 0.2)

    def says(self, observer, answering, count):
        return f"{answering} of {count} nodes reachable" in observer.status()


def run_cases(cases):
    """rig.run_cases inside of a network namespace of its own. Returns the exit status."""
    return run_in_own_network(lambda: rig.run_cases([case for case in cases if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))


def run_in_own_network(main):
    """Starts the script again in a new network namespace, and calls main() there. Returns the exit status."""
    if INSIDE in os.environ:
        run("ip", "link", "set", "lo", "up")
        return main()
    if subprocess.run(["unshare", "-n", "true"], capture_output=True).returncode != 0:
        return rig.skip_all("no network namespaces here")
    return subprocess.run(["unshare", "-n", sys.executable, *sys.argv], env={**os.environ, INSIDE: "1"}).returncode
