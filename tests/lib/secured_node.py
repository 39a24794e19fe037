"""One node whose administrator has a context, for tests of tokens and projects."""

import json
import pathlib
import subprocess
from collections.abc import Mapping

import crashes
import rig
from fleet_rig import Fleet
from rig import check


class SecuredNode:
    """`listeners` are the flags of further listeners, which get free ports on the first node."""

    def __init__(self, program: pathlib.Path, *listeners: str, node_count: int = 1) -> None:
        names = ("nats", *listeners)
        self.program = program
        self.ports: dict[str, int] = dict(zip(names, rig.free_ports(len(names))))
        self.admin_token = ""
        self.fleet: Fleet = Fleet(str(program), node_count, lambda number: {
            "secret_file": self.fleet.root / "secret", **{name: f"127.0.0.1:{port}" for name, port in self.ports.items() if number == 1}})
        subprocess.run([program, "secret", "new", self.fleet.root / "secret"], check=True, capture_output=True)

    def __enter__(self) -> "SecuredNode":
        self.fleet.__enter__()
        self.run("context", "add", "site", "--addr", f"http://127.0.0.1:{self.fleet.any().http}")
        return self

    def __exit__(self, *failure: object) -> None:
        self.fleet.__exit__(*failure)

    def enable_acls(self) -> None:
        """Deploy something first, because a token is not enough for a cluster's first deployment."""
        self.run("access", "init", "--save", "root.token")
        self.run("context", "add", "site", "--addr", f"http://127.0.0.1:{self.fleet.any().http}", "--token-file", "root.token")
        self.admin_token = (self.fleet.root / "root.token").read_text().strip()

    def run(self, *args: object, context: str = "", code: int | None = 0, given: str = "") -> str:
        env = {**crashes.environment(), "XDG_CONFIG_HOME": str(self.fleet.root / "config"), **({"FLOTILLA_CONTEXT": context} if context else {})}
        done = subprocess.run([self.program, *map(str, args)], input=given, capture_output=True, text=True, timeout=180, env=env,
                              cwd=self.fleet.root, check=False)
        check(code in (None, done.returncode), f"{args} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
        return done.stdout if "--json" in args else done.stdout + done.stderr

    def deploy_file(self, file: Mapping[str, object], *args: str, context: str = "", code: int = 0) -> str:
        (self.fleet.root / "flotilla.yaml").write_text(json.dumps(file))
        return self.run("deploy", "flotilla.yaml", *args, context=context, code=code)

    def deploy(self, name: str, keys: Mapping[str, object], context: str = "", code: int = 0) -> str:
        return self.deploy_file({"name": name, **keys}, context=context, code=code)

    def export(self, *args: str) -> dict[str, str]:
        return dict(json.loads(self.run("context", "export", *args, "--json")))

    def ask(self, token: str, method: str, target: str, body: object = None) -> rig.Answer:
        return rig.ask(self.fleet.any().http, method, target, None if body is None else json.dumps(body), {"X-Consul-Token": token})
