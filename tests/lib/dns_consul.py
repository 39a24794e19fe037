"""A real Consul on loopback, with its DNS port, that is asked as a node of dns_rig is."""

import json
import subprocess
import tempfile

import dns_rig
import rig


class Consul(dns_rig.Node):
    """Use it in a `with` statement."""

    def __init__(self, program, **settings):
        self.dns, self.http, server, lan, wan = rig.free_ports(5)
        self.headers, self.file = {}, tempfile.NamedTemporaryFile("w", suffix=".json")
        json.dump({"disable_update_check": True, "ports": {"dns": self.dns, "http": self.http, "server": server, "serf_lan": lan,
                                                           "serf_wan": wan, "grpc": -1}, **settings}, self.file)
        self.file.flush()
        self.process = subprocess.Popen([program, "agent", "-dev", "-node=n1", "-bind=127.0.0.1", "-log-level=err", f"-config-file={self.file.name}"],
                                        stdout=subprocess.DEVNULL, preexec_fn=rig.die_with_parent)

    def __enter__(self):
        rig.wait_until("Consul is in its catalog", lambda: b'"consul"' in rig.ask(self.http, "GET", "/v1/catalog/services").body, 60)
        return self

    def __exit__(self, *_):
        self.kill()
        self.file.close()
