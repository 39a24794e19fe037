"""How the shop's keeper talks to Flotilla: by the commands that people type, and by the API where it wants numbers."""

import json
import os
import pathlib
import shlex
import shutil
import subprocess
import sys
import time

from backend.service import TROUBLE, request

SHOP = pathlib.Path(__file__).resolve().parents[1]
ADDR_DEFAULT = "127.0.0.1:8500"
PATIENCE_S = 120
SILENCE_S = 20
POLL_S = 0.4


class Refusal(Exception):
    """Its text says what is in the way, and what to do."""


def find_program():
    """$FLOTILLA; that of this checkout; that which was installed with the shop; any."""
    beside = [f"{SHOP}/../../build/flotilla", f"{SHOP}/../../../../bin/flotilla", "flotilla"]
    for name in [os.environ["FLOTILLA"]] if os.environ.get("FLOTILLA") else beside:
        if found := shutil.which(name):
            return os.path.abspath(found)
    raise Refusal("cannot find the flotilla binary. Build it with ./run in a checkout, or set FLOTILLA=FILE")


def as_typed(path):
    """A program's shortest name from here."""
    found = shutil.which(os.path.basename(path))
    if found and os.path.samefile(found, path):
        return os.path.basename(path)
    below = os.path.relpath(path)
    return shlex.quote(str(path) if below.startswith("..") or os.getcwd() == "/" else below if "/" in below else f"./{below}")


def wait_until(what, condition):
    """Returns the first true value, tolerating unreachable nodes. `what` completes the phrase "waiting for"."""
    until, silent_until = time.monotonic() + PATIENCE_S, time.monotonic() + SILENCE_S
    while True:
        try:
            value, why = condition(), ""
        except TROUBLE as trouble:
            value, why = None, f" ({trouble})"
        if value:
            return value
        if time.monotonic() > until:
            raise Refusal(f"timed out after {PATIENCE_S} s waiting for {what}{why}. Check `flotilla status` and `flotilla ps`")
        if time.monotonic() > silent_until:
            silent_until = until
            print(f"  still waiting for {what}{why}")
        time.sleep(POLL_S)


class Cluster:
    def __init__(self, addr):
        self.addr, self.program = addr.removeprefix("http://").rstrip("/"), find_program()
        self.token = os.environ.get("FLOTILLA_TOKEN")
        self.env = {**os.environ, "FLOTILLA_ADDR": self.addr, **({"FLOTILLA_ZOOKEEPER_AUTH": f"any:{self.token}"} if self.token else {})}
        host, _, port = self.addr.rpartition(":")
        if not host or "/" in host or not port.isdecimal() or int(port) > 65535:
            raise Refusal(f"invalid address {addr}: use HOST:PORT, such as {ADDR_DEFAULT}. The shop does not support TLS")

    def status_of(self, path):
        """Asked once. None: no answer."""
        try:
            return request(self.addr, "GET", path, timeout_s=15, token=self.token)[0]
        except TROUBLE:
            return None

    def call(self, method, path, document=None):
        """The JSON of the answer, or None for what is not there. It is asked again while the node is away or has no leader."""
        def answer():
            status, _, body = request(self.addr, method, path, document, timeout_s=15, token=self.token)
            if status >= 500:
                raise OSError(body.decode(errors="replace").strip())
            return status, body

        status, body = wait_until(f"{self.addr} to respond to {method} {path}", answer)
        if status not in (200, 404):
            raise Refusal(f"{method} {path}: {status} {body.decode(errors='replace').strip()}")
        return json.loads(body) if status == 200 else None

    def get(self, path):
        return self.call("GET", path)

    def status(self):
        return self.get("/v1/flotilla/status")

    def service(self, name):
        return self.get(f"/v1/fleet/services/{name}")

    def gateway(self):
        status = self.status()
        address = next(member["gateway_address"] for member in status["members"] if member["id"] == status["node"]["id"])
        return address.replace("0.0.0.0", "127.0.0.1")

    def directory(self):
        """The node's data."""
        return pathlib.Path(self.get("/v1/fleet/key")["directory"])

    def check_may_deploy(self):
        output = self.run("deploy", "--check", SHOP / "backend/checkout.yaml")[1]
        if "(may_not_deploy)" in output or "(denied)" in output:
            there = [] if any(word.startswith("--addr") for word in sys.argv) else ["--addr", self.addr]
            raise Refusal(f"this command requires permission to deploy. {output.splitlines()[-2]}\n\n  {self.sudo()} {shlex.join([*sys.argv, *there])}\n")

    def sudo(self):
        return "sudo --preserve-env=FLOTILLA_TOKEN" if self.token else "sudo"

    def run(self, *args, text=""):
        """The exit code of a command, and what it has said. text: its standard input."""
        command = self.begin(*args, stdin=subprocess.PIPE)
        output = command.communicate(text)[0]
        return command.returncode, output

    def succeeds(self, *args):
        return self.run(*args)[0] == 0

    def begin(self, *args, **more):
        """A command of flotilla's, which does not hear the terminal's Ctrl-C."""
        return subprocess.Popen([self.program, *map(str, args)], **{
            "env": self.env, "stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True,
            "errors": "replace", "start_new_session": True, **more})

    def read(self, *args):
        """The lines of JSON that a command prints, when it has succeeded."""
        def once():
            command = self.begin(*args, "--json", stderr=subprocess.PIPE)
            out, complaint = command.communicate()
            if command.returncode != 0:
                raise OSError(complaint.strip())
            return [out]

        out = wait_until(f"flotilla {' '.join(map(str, args))}", once)[0]
        return [json.loads(line) for line in out.splitlines()] if args[1] in ("peek", "dead") else json.loads(out)

    def show(self, *args, file=None):
        """Runs a command before the user's eyes, and returns its exit code. file: its standard input, a service of the backend."""
        print(f"  $ flotilla {shlex.join(map(str, args))}")
        with self.begin(*args, stdin=subprocess.PIPE, cwd=SHOP / "backend") as command:
            try:
                command.stdin.write(file or "")
                command.stdin.close()
                for line in command.stdout:
                    sys.stdout.write(f"    {line}")
            except BaseException:
                command.kill()
                raise
        return command.returncode

    def do(self, *args):
        """Likewise, one that does no harm when it is repeated: until it succeeds."""
        wait_until(f"flotilla {args[0]} to succeed", lambda: self.show(*args) == 0)
