"""Vault keeps its secrets in Consul's keys, chooses its active server by a lock, and registers itself."""

import http.client
import json
import subprocess

import bed
import rig


class Server:
    def __init__(self, ground, vault, node):
        self.port, inner = rig.free_ports(2)
        settings = {"storage": {"consul": {"address": f"127.0.0.1:{node.http}", "path": "vault/", "session_ttl": "10s"}}, "disable_mlock": True,
                    "listener": {"tcp": {"address": f"127.0.0.1:{self.port}", "cluster_address": f"127.0.0.1:{inner}", "tls_disable": True}},
                    "api_addr": f"http://127.0.0.1:{self.port}", "cluster_addr": f"https://127.0.0.1:{inner}"}
        folder = ground.folder(f"vault-{node.number}")
        (folder / "vault.json").write_text(json.dumps(settings))
        self.process = ground.start(folder.name, [vault, "server", f"-config={folder / 'vault.json'}"], env={"HOME": str(folder)})

    def call(self, method, path, body=None, token=""):
        """Its JSON, True without one; None for a failure."""
        try:
            answer = rig.ask(self.port, method, f"/v1/{path}", body and json.dumps(body), {"X-Vault-Token": token})
        except (OSError, http.client.HTTPException):
            return None
        return None if answer.status >= 300 else answer.json() if answer.body else True


def witness(ground):
    vault = ground.tool("vault", "Vault")
    version = subprocess.run([vault, "version"], capture_output=True, text=True, check=True).stdout.split()[1].strip("v,")
    servers, written = [Server(ground, vault, node) for node in ground.nodes.nodes], []
    for server in servers:
        rig.wait_until("Vault answers", lambda: server.call("GET", "sys/seal-status"), bed.PROGRESS_S, 0.2)
    keys = servers[0].call("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
    for server in servers:
        rig.check(server.call("PUT", "sys/unseal", {"key": keys["keys"][0]}), "it is unsealed")

    def call(*what):
        """At any server: those that stand by pass it on."""
        return rig.wait_until(f"Vault does {what}", lambda: next(filter(None, (server.call(*what, token=keys["root_token"]) for server in servers)), None),
                              bed.PROGRESS_S, 0.2)

    def write():
        call("PUT", f"secret/s{len(written)}", {"number": len(written)})
        written.append(len(written))
        return len(written)

    def active():
        return [row["Service"]["Port"] for row in rig.ask(ground.nodes.nodes[0].http, "GET", "/v1/health/service/vault?passing&tag=active").json()]

    call("POST", "sys/mounts/secret", {"type": "kv"})
    ground.kill_leaders(write)
    port, = rig.wait_until("one is registered as active", lambda: len(active()) == 1 and active(), bed.PROGRESS_S, 0.2)
    next(server for server in servers if server.port == port).process.kill()
    rig.check([call("GET", f"secret/s{number}")["data"]["number"] for number in written] == written, "all are there")
    rig.wait_until("another one is registered as active", lambda: set(active()) - {port}, bed.PROGRESS_S, 0.2)
    return f"Vault {version}", "Consul's keys, sessions and services", f"{len(written)} secrets, none lost; another server takes over from a dead one"
