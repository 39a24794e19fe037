"""Consul's command line, with tokens in force: every command but `lock` (with_locks.py), also at once after the leader's death.

`consul watch` runs at every node all the time, and must come to show what each round has done.
"""

import base64
import json
import os
import subprocess

import bed
import rig

WATCHES = {"key": ["-key=round"], "keyprefix": ["-prefix=round"], "service": ["-service=shop"], "services": [], "checks": ["-service=shop"],
           "event": ["-name=deploy"]}


class Operator:
    """Types commands at one node, and counts them."""

    def __init__(self, ground):
        self.ground, self.consul, self.folder = ground, ground.tool("consul", "consul"), ground.folder("commands")
        self.node, self.token, self.count, self.round = ground.nodes.nodes[0], "", 0, 0

    def env(self, node, token=None):
        return {"CONSUL_HTTP_ADDR": f"127.0.0.1:{node.http}", "CONSUL_HTTP_TOKEN": token or self.token}

    def __call__(self, line, *says, code=0, given="", token=None):
        done = subprocess.run([self.consul, *line.split()], input=given, capture_output=True, text=True, timeout=120, cwd=self.folder,
                              env={**os.environ, **self.env(self.node, token)}, preexec_fn=rig.die_with_parent)
        output = done.stdout + done.stderr
        rig.check(done.returncode == code and all(word in output for word in says), f"consul {line}: {says} and {code} expected: {done.returncode} {output}")
        self.count += 1
        return output

    def field(self, line, name, **more):
        return next(row.split()[-1] for row in self(line, name, **more).splitlines() if row.startswith(name))


def keys(consul):
    consul("kv get -recurse app/")  # a write that meets the leader's death has an unknown outcome; a read waits for the next one
    consul("kv put -flags=7 app/a one", "Success")
    consul("kv put app/deep/b -", "Success", given="two\nlines")
    consul("kv put -base64 app/c AAEC", "Success")
    consul("kv get -base64 -detailed app/c", "AAEC")
    consul("kv get -recurse app/", "app/a:one", "app/deep/b:two\nlines")
    rig.check(consul("kv get -keys app/").split() == ["app/a", "app/c", "app/deep/"], "the keys of a folder")
    consul("kv get app/none", "No key exists", code=1)
    index = int(consul.field("kv get -detailed app/a", "ModifyIndex"))
    consul(f"kv put -cas -modify-index={index + 1} app/a no", "CAS failed", code=1)
    consul(f"kv put -cas -modify-index={index} -flags=7 app/a yes", "Success")
    consul(f"kv delete -cas -modify-index={index} app/a", "CAS failed", code=1)
    exported = consul("kv export app/")
    consul(f"kv delete -cas -modify-index={consul.field('kv get -detailed app/a', 'ModifyIndex')} app/a", "Success")
    consul("kv delete app/c", "Success")
    consul("kv delete -recurse app/", "Success")
    rig.check(json.loads(consul("kv export app/")) == [], "the folder is empty")
    consul("kv import -", "Imported: app/deep/b", given=exported)
    rig.check(consul("kv export app/") == exported and '"flags": 7' in exported, exported)


def held_keys(consul):
    first, second = (rig.ask(consul.node.http, "PUT", "/v1/session/create", None, {"X-Consul-Token": consul.token}).json()["ID"] for _ in range(2))
    consul(f"kv put -acquire -session={first} held mine", "Lock acquired")
    consul(f"kv put -acquire -session={second} held yours", "Did not acquire", code=1)
    consul(f"kv put -release -session={second} held", "Did not release", code=1)
    consul("kv get -detailed held", first, "mine")
    consul(f"kv put -release -session={first} held", "Lock released")


def services(consul):
    name = f"n{consul.node.number}"
    (consul.folder / "db.hcl").write_text('service { name = "db", port = 5432, meta { zone = "a" }, check { ttl = "1h", status = "passing" } }')
    consul("services register db.hcl", "Registered service: db")
    consul("catalog services", "consul", "db")
    consul(f"catalog services -node={name}", "db")
    consul("catalog nodes -detailed -near=_agent", "n1", "n2", "n3")
    consul("catalog nodes -service=db", name)
    consul("catalog datacenters", "dc1")
    consul("maint -enable -service=db -reason=repair")
    consul("maint -enable -reason=reboot")
    consul("maint", "repair", "reboot")
    consul("watch -type=checks -state=critical", "_service_maintenance:db", "_node_maintenance")
    consul("maint -disable")
    consul("maint -disable -service=db")
    consul("watch -type=service -service=db -passingonly=true", '"zone": "a"')
    consul("services deregister db.hcl", "Deregistered service: db")
    rig.check("db" not in consul("catalog services").split(), "it is gone")


def cluster(consul):
    other = next(node for node in consul.ground.nodes.nodes if node.runs() and node is not consul.node)
    consul("members -detailed", "n1", "n2", "n3", "role=consul")
    consul("members -wan", "n1.dc1")
    rig.wait_until("the dead have failed", lambda: consul("members").count(" alive ") == sum(node.runs() for node in consul.ground.nodes.nodes), pause_s=0.5)
    consul("info", "leader_addr")
    consul("watch -type=nodes", '"Node": "n3"')
    consul("operator raft list-peers", "leader", "follower")
    consul(f"operator autopilot set-config -max-trailing-logs={300 + consul.round}", "Configuration updated")
    consul("operator autopilot get-config", f"MaxTrailingLogs = {300 + consul.round}")
    consul(f"rtt n{other.number}", "Estimated")


def tokens(consul):
    (consul.folder / "rules.hcl").write_text('key_prefix "app/" { policy = "read" }')
    consul("acl policy create -name=reader -rules=@rules.hcl", "app/")
    consul("acl policy update -name=reader -description=reads", "reads", "app/")
    role = consul.field("acl role create -name=team -policy-name=reader -service-identity=shop", "ID")
    consul(f"acl role update -id={role} -description=ours", "ours", "reader", "shop")
    made = consul("acl token create -role-name=team -expires-ttl=1h", "team").split()
    accessor, secret = (made[made.index(name) + 1] for name in ("AccessorID:", "SecretID:"))
    consul("kv get app/a", "yes", token=secret)
    consul("kv put app/a no", "Permission denied", code=1, token=secret)
    consul("acl token read -self", accessor, token=secret)
    consul(f"acl token update -id={accessor} -description=ann -merge-roles", "ann", "team")
    clone = consul.field(f"acl token clone -id={accessor} -description=bob", "AccessorID")
    consul(f"acl token read -id={clone[:8]}", "bob", "team")
    for kind, name in (("token", "ann"), ("role", "team"), ("policy", "reader")):
        consul(f"acl {kind} list", name)
    for line in (f"token delete -id={accessor}", f"token delete -id={clone}", "role delete -name=team", "policy delete -name=reader"):
        consul(f"acl {line}", "deleted successfully")
    consul("kv put app/a no", "ACL not found", code=1, token=secret)


def monitor(consul):
    log = consul.ground.root / f"monitor-{consul.round}.log"
    process = consul.ground.start(log.stem, [consul.consul, "monitor"], env=consul.env(consul.node))

    def shows_a_change():
        consul("acl token create -policy-name=global-management")
        return "token_created" in log.read_text()

    rig.wait_until("consul monitor shows the log", shows_a_change, pause_s=0.2)
    process.terminate()


def snapshots(consul):
    consul("snapshot save saved.snap", "Saved and verified")
    consul("snapshot inspect saved.snap", "Index", "Term")
    consul("kv put app/a later")
    consul("snapshot restore saved.snap", "Restored snapshot")
    consul("kv get app/a", "yes")


def watches(consul):
    mark = f"round-{consul.round}"
    coded = base64.b64encode(mark.encode()).decode()
    (consul.folder / "shop.json").write_text(json.dumps({"service": {"name": "shop", "address": "127.0.0.1", "port": 80, "tags": [mark], "check": {"ttl": "1h"}}}))
    consul(f"kv put round {mark}")
    consul("services register shop.json")
    consul(f"event -name=deploy {mark}", "Event ID")
    for node in consul.ground.nodes.nodes:
        for kind in WATCHES if node.runs() else ():
            log = consul.ground.root / f"watch-{kind}-{node.number}.log"
            rig.wait_until(f"{log.stem} shows {mark}", lambda: mark in log.read_text() or coded in log.read_text(), bed.PROGRESS_S, 0.1)


def witness(ground):
    consul = Operator(ground)
    version = consul("version").split()[1].lstrip("v")
    rig.wait_until("all have coordinates", lambda: len(rig.ask(consul.node.http, "GET", "/v1/coordinate/nodes").json()) == 3, bed.PROGRESS_S, 0.2)
    consul.token = consul.field("acl bootstrap", "SecretID")
    for node in ground.nodes.nodes:
        for kind, flags in WATCHES.items():
            ground.start(f"watch-{kind}-{node.number}", [consul.consul, "watch", f"-type={kind}", *flags, "cat"], env=consul.env(node))

    def one_round():
        running = [node for node in ground.nodes.nodes if node.runs()]
        consul.round += 1
        consul.node = running[consul.round % len(running)]
        for part in (keys, held_keys, services, cluster, tokens, monitor, snapshots, watches):
            part(consul)
        return consul.count

    one_round()
    ground.kill_leaders(one_round)
    return (f"`consul` {version}", "Consul's API, with tokens",
            f"{consul.count} commands: acl, catalog, event, info, kv, maint, members, monitor, operator, rtt, services, snapshot, watch")
