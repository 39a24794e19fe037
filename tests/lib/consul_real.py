"""A real Consul on loopback, one server that is called n1: the oracle of our Consul tests. Its ports are its own; it dies with the test."""

import json
import pathlib
import shutil
import subprocess
import tempfile

import rig


class Server:
    """Use it in a `with` statement."""

    def __init__(self, program, **settings):
        self.program, self.process, self.more = program, None, settings
        self.root = pathlib.Path(tempfile.mkdtemp(prefix="flotilla-consul-"))
        self.http, self.peer, self.lan, self.wan, self.dns = rig.free_ports(5)

    def __enter__(self):
        settings = {
            "node_name": "n1", "server": True, "bootstrap": True, "bind_addr": "127.0.0.1", "data_dir": str(self.root / "data"),
            "ports": {"http": self.http, "server": self.peer, "serf_lan": self.lan, "serf_wan": self.wan, "dns": self.dns},
            "disable_update_check": True, "log_level": "warn", "performance": {"raft_multiplier": 1},
            "check_update_interval": "0s",  # a new output is in the catalog at once
            "limits": {"http_max_conns_per_client": 100000}, **self.more,
        }
        (self.root / "consul.json").write_text(json.dumps(settings))
        with open(self.root / "log", "ab") as log:
            self.process = subprocess.Popen([self.program, "agent", "-config-file", self.root / "consul.json"], stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log, preexec_fn=rig.die_with_parent)
        rig.wait_until("Consul has itself in its catalog", self.is_ready, 120)
        return self

    def is_ready(self):
        rig.check(self.process.poll() is None, (self.root / "log").read_text(errors="replace")[-2000:])
        try:
            return b"lan_ipv4" in rig.ask(self.http, "GET", "/v1/health/service/consul").body
        except OSError:
            return False

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.root, ignore_errors=True)
