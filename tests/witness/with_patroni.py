"""Patroni keeps one primary among two PostgreSQL servers, by a lock in ZooKeeper's tree or by a session of Consul's."""

import glob
import json
import subprocess
import threading

import bed
import rig

PYTHON = "/usr/bin/python3"  # Debian's, which has Debian's packages
USER = "postgres"
LOCK_S = 20  # a session of Consul's gets half of it, and needs 10


class Server:
    """A PostgreSQL server with its Patroni."""

    def __init__(self, ground, name, store):
        self.ground, self.name = ground, name
        self.port, self.rest = rig.free_ports(2)
        folder = ground.folder(name, USER)
        bin_dir = sorted(glob.glob("/usr/lib/postgresql/*/bin"))[-1]
        users = {role: {"username": role, "password": role} for role in ("superuser", "replication")}
        self.config = ground.root / f"{name}.json"  # JSON is YAML
        self.config.write_text(json.dumps({
            "scope": "witness", "name": name, "restapi": {"listen": f"127.0.0.1:{self.rest}", "connect_address": f"127.0.0.1:{self.rest}"},
            **store,
            "bootstrap": {"dcs": {"ttl": LOCK_S, "loop_wait": 2, "retry_timeout": 5, "maximum_lag_on_failover": 1 << 20},
                          "initdb": [{"encoding": "UTF8"}, {"auth-local": "trust"}, {"auth-host": "trust"}, "no-sync"],
                          "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"]},
            "postgresql": {"listen": f"127.0.0.1:{self.port}", "connect_address": f"127.0.0.1:{self.port}", "data_dir": str(folder / "data"),
                           "bin_dir": bin_dir, "pgpass": str(folder / "pgpass"), "authentication": users,
                           "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                           "parameters": {"unix_socket_directories": str(folder), "shared_buffers": "16MB", "fsync": "off"}}}))

    def start(self):
        self.process = self.ground.start(f"patroni-{self.name}", [PYTHON, "/usr/bin/patroni", self.config], user=USER)

    def role(self):
        try:
            return rig.ask(self.rest, "GET", "/patroni", timeout_s=5).json()["role"]
        except (OSError, KeyError, ValueError):
            return ""

    def sql(self, text):
        done = subprocess.run(["psql", "-h", "127.0.0.1", "-p", str(self.port), "-U", "superuser", "-d", "postgres", "-Atc", text],
                              capture_output=True, text=True, timeout=30)
        rig.check(done.returncode == 0, done.stderr)
        return done.stdout.strip()


class Writer:
    """Inserts one row after the other at whoever is primary; none that was acknowledged may be lost."""

    def __init__(self, servers):
        self.servers, self.at, self.done, self.failed, self.ends = servers, servers[0], 0, 0, False
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        while not self.ends:
            try:
                self.at.sql(f"INSERT INTO kept VALUES ({self.done})")
                self.done += 1
            except (rig.Failure, subprocess.TimeoutExpired):
                self.failed += 1
                self.at = self.servers[self.failed % len(self.servers)]


def primary(servers):
    return next((server for server in servers if server.role() in ("master", "primary")), None)


def follows(server):
    """Its replica has all that it has."""
    members = rig.ask(server.rest, "GET", "/cluster").json()["members"]
    return any(member["state"] in ("running", "streaming") and member.get("lag") == 0 for member in members)


def witness(ground):
    return keep_primary(ground, {"zookeeper": {"hosts": ground.zookeeper.split(",")}}, "ZooKeeper's protocol")


def witness_by_consul(ground):
    """Patroni knows one address, and has to live through the death of that node: its session is not bound to it."""
    store = {"consul": {"host": f"127.0.0.1:{ground.nodes.nodes[0].http}", "checks": [], "register_service": True}}
    return keep_primary(ground, store, "Consul's sessions")


def keep_primary(ground, store, speaks):
    try:
        version = subprocess.run(["/usr/bin/patroni", "--version"], capture_output=True, text=True).stdout.split()[-1]
    except (OSError, IndexError):
        raise bed.Missing("Debian's patroni is not installed") from None
    servers = [Server(ground, f"pg{number}", store) for number in range(2)]
    servers[0].start()
    rig.wait_until("the first server is primary", lambda: primary(servers) is servers[0], bed.PROGRESS_S)
    servers[1].start()
    servers[0].sql("CREATE TABLE kept (number int PRIMARY KEY)")
    rig.wait_until("the second server follows", lambda: follows(servers[0]), bed.PROGRESS_S)
    writer = Writer(servers)
    ground.kill_leaders(lambda: writer.done)
    rig.check(writer.failed == 0, f"{writer.failed} of {writer.done} inserts failed while nodes died")
    rig.check(primary(servers) is servers[0], "the primary changed although only nodes died")
    response = rig.ask(servers[0].rest, "POST", "/switchover", json.dumps({"leader": "pg0", "candidate": "pg1"}), timeout_s=60)
    rig.check(response.status == 200, f"switchover: {response.status} {response.text()}")
    rig.wait_until("the second server is primary", lambda: primary(servers) is servers[1], bed.PROGRESS_S)
    at = writer.done
    rig.wait_until("inserts go on there", lambda: writer.done > at + 2, bed.PROGRESS_S)
    writer.ends = True
    writer.thread.join()
    kept = int(servers[1].sql("SELECT count(*) FROM kept"))
    rig.check(kept >= writer.done, f"{writer.done} inserts were acknowledged, {kept} are there")
    return f"Patroni {version}", speaks, f"{writer.done} inserts, none failed and the primary stayed; a switch-over afterwards"
