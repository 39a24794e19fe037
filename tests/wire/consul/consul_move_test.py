#!/usr/bin/env python3
"""Consul's archive around our state; a snapshot of Consul 1.7.3 restored and imported; an import that follows.

consul_move_test.py FLOTILLA: prints TAP. Standard library only. consul-1.7.3.snap has four keys below app/, one of them locked; the nodes old1 with
web-1 and db1 with db; the policies app and elsewhere (for dc2), the role reader, and the tokens FIRST and READER.
"""

import concurrent.futures
import gzip
import hashlib
import http.server
import io
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import tarfile
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import consul_agent  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
REAL = pathlib.Path(__file__).resolve().parent / "consul-1.7.3.snap"
SESSION, QUERY = "a2d742f7-f4a9-ac78-cd1a-b3bb87d4c3c0", "22222222-1111-4111-8111-111111111111"
FIRST, READER = "6b1d2f3a-58a0-4c0e-9b52-7d3e0c9f1a44", "11111111-1111-4111-8111-111111111111"


def run(*arguments, code=0, token=""):
    done = subprocess.run([PROGRAM, *map(str, arguments)], capture_output=True, text=True, env={**os.environ, "FLOTILLA_TOKEN": token},
                          preexec_fn=rig.die_with_parent)
    check(done.returncode == code, f"{arguments}: exit status {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


def server(yard, name):
    one = yard.add(name, "-server", "-bootstrap").start()
    one.wait_settled(1)
    equal(one.request("PUT", f"/v1/kv/of/{name}", b"1").status, 200)
    return one


def unpacked(archive):
    with tarfile.open(fileobj=io.BytesIO(archive), mode="r:gz") as tar:
        return {member.name: tar.extractfile(member).read() for member in tar}


def packed(files, sums=True):
    if sums:
        files = {**files, "SHA256SUMS": "".join(f"{hashlib.sha256(files[name]).hexdigest()}  {name}\n" for name in ("state.bin", "meta.json")).encode()}
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w:gz") as tar:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            tar.addfile(member, io.BytesIO(content))
    return out.getvalue()


def message(value):
    """As MessagePack, in its longest forms."""
    if isinstance(value, (dict, list)):
        items = [item for pair in value.items() for item in pair] if isinstance(value, dict) else value
        return (b"\xdf" if isinstance(value, dict) else b"\xdd") + len(value).to_bytes(4, "big") + b"".join(map(message, items))
    if isinstance(value, int):
        return b"\xcf" + value.to_bytes(8, "big")
    return b"\xdb" + len(value.encode()).to_bytes(4, "big") + value.encode()


def real_with(*records):
    files = unpacked(REAL.read_bytes())
    return packed({**files, "state.bin": files["state.bin"] + b"".join(bytes([kind]) + message(record) for kind, record in records)})


def our_state_goes_out_and_comes_back_in_consuls_archive():
    with consul_agent.Yard(PROGRAM) as yard:
        one = server(yard, "one")
        equal(one.request("PUT", "/v1/kv/noise", os.urandom(500000)).status, 200)
        archive = one.request("GET", "/v1/snapshot").body
        files = unpacked(archive)
        equal(sorted(files["SHA256SUMS"].splitlines()), sorted(unpacked(packed(files))["SHA256SUMS"].splitlines()))
        meta = json.loads(files["meta.json"])
        check(meta["Size"] == len(files["state.bin"]) and meta["Index"] > 0 and meta["Term"] > 0, meta)
        equal(one.request("GET", "/v1/snapshot?format=flotilla").body[:8], b"FLOTSNAP")
        with socket.create_connection(("127.0.0.1", one.http)) as client:
            client.sendall(b"GET /v1/snapshot HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
            check(b"FLOTSNAP" in client.makefile("rb").read(600), "as the command line of the first version asks")
        (yard.root / "a.snap").write_bytes(archive)
        run("snapshot", "inspect", yard.root / "a.snap")
        check("is a Flotilla snapshot" in run("import", "consul", yard.root / "a.snap", code=1), "import names the right command")
        for form in (archive, files["state.bin"]):
            equal(one.request("PUT", "/v1/kv/later", b"1").status, 200)
            one.wait("it is restored", lambda: one.request("PUT", "/v1/snapshot", form, timeout_s=60).status == 200)
            equal(one.get("/v1/kv/?keys"), ["noise", "of/one"])


def a_damaged_archive_changes_nothing():
    real = REAL.read_bytes()
    files = unpacked(real)
    with consul_agent.Yard(PROGRAM) as yard:
        one = server(yard, "one")
        for body in (real[:-1], real[:2000], real + b"x", real[:1000] + bytes([real[1000] ^ 1]) + real[1001:], gzip.compress(b"text" * 500),
                     gzip.compress(bytes(3000000)), packed({**files, "state.bin": files["state.bin"] + b"\2\x80"}, sums=False),
                     packed({**files, "more": b""}), packed({**files, "state.bin": files["state.bin"][:-3]}), packed({**files, "state.bin": b""}),
                     packed({**files, "state.bin": files["state.bin"] + b"\0\xdd\0\4\0\0" + b"\x80" * 0x40000}),
                     packed({**files, "state.bin": files["state.bin"] + b"\2\xdd\xff\xff\xff\xff"})):
            answer = one.request("PUT", "/v1/snapshot", body)
            check(answer.status == 400 and "nothing was changed" in answer.text(), f"{answer.status} {answer.text()}")
        crowded = real_with(*[(0, {"Node": "db1", "Service": {"Service": "s"}})] * 1000, *[(0, {"Node": "DB1", "Check": {"Name": "c"}})] * 1000)
        equal(one.request("PUT", "/v1/snapshot", crowded).status, 413)
        equal(one.get("/v1/kv/?keys"), ["of/one"])


def check_arrived(one, token):
    row = one.get("/v1/kv/app/bytes", token)[0]
    equal((row["Flags"], one.request("GET", "/v1/kv/app/bytes?raw", token=token).body), (16210313421097356768, bytes(range(256))))
    equal(one.get("/v1/kv/app/?keys", token), ["app/bytes", "app/empty/", "app/lock", "app/\u00e4 ?"])
    web, db = one.get("/v1/health/service/web", token)[0], one.get("/v1/health/service/db?passing", token)[0]
    equal((web["Node"]["Node"], web["Service"]["Tags"], web["Service"]["Meta"], [c["Status"] for c in web["Checks"]]),
          ("old1", ["a"], {"v": "1"}, ["passing", "warning"]))
    equal((db["Node"]["Address"], db["Node"]["Meta"], db["Service"]["Port"]), ("192.0.2.7", {"rack": "b"}, 5432))


def consuls_snapshot_replaces_what_its_api_shows_and_no_more():
    with consul_agent.Yard(PROGRAM) as yard:
        one = server(yard, "one")
        ours = one.request("PUT", "/v1/acl/bootstrap").json()["SecretID"]
        other = one.request("PUT", "/v1/acl/token", {}, ours).json()["SecretID"]
        equal(one.request("PUT", "/v1/agent/service/register", {"Name": "own"}, ours).status, 200)
        equal(one.request("PUT", "/v1/catalog/register", {"Node": "far", "Address": "192.0.2.1", "Service": {"Service": "gone"}}, ours).status, 200)
        run("route", "add", "--id", "kept", "--host", "*", "--path", "/kept", "--service", "web", "--addr", f"127.0.0.1:{one.http}", token=ours)
        equal(one.request("PUT", "/v1/snapshot", REAL.read_bytes(), other).status, 403)
        with_own_rules = (17, {"AccessorID": SESSION, "SecretID": QUERY, "Rules": 'operator = "read"'})
        answer = one.request("PUT", "/v1/snapshot", real_with(with_own_rules), ours, timeout_s=60)
        check(answer.status == 200 and answer.headers["X-Flotilla-Left-Out"] == "1", f"{answer.text()} {answer.headers} {one.log()[-900:]}")
        equal(one.get("/v1/acl/policy/name/elsewhere", ours)["Datacenters"], ["dc2"])
        check_arrived(one, FIRST)
        equal((one.get("/v1/kv/of/one", ours), sorted(one.get("/v1/catalog/services", ours))), (None, ["consul", "db", "own", "web"]))
        check("kept" in run("route", "ls", "--addr", f"127.0.0.1:{one.http}", token=ours), "the route stays")
        equal([one.request(method, "/v1/kv/app/lock", token=token).status for method, token in (("GET", READER), ("PUT", READER), ("GET", other))],
              [200, 403, 403])


def sessions_locks_and_queries_are_restored_with_their_ids():
    brief = "33333333-1111-4111-8111-111111111111"
    archive = real_with((7, {"ID": QUERY, "Name": "data", "Service": {"Service": "db"}}),
                        (3, {"ID": brief, "Node": "db1", "TTL": "1s", "Behavior": "delete"}), (2, {"Key": "brief", "Session": brief, "LockIndex": 1}),
                        (2, {"Key": "orphan", "Session": QUERY, "LockIndex": 1}))
    with consul_agent.Yard(PROGRAM) as yard:
        one = server(yard, "one")
        before = one.request("PUT", "/v1/session/create").json()["ID"]
        equal(one.request("POST", "/v1/query", {"Name": "gone", "Service": {"Service": "db"}}).status, 200)
        for _ in range(2):
            equal(one.request("PUT", "/v1/snapshot", archive, timeout_s=60).status, 200)
            held = one.get("/v1/kv/app/lock")[0]
            equal((held.get("Session"), held["LockIndex"], one.get(f"/v1/session/info/{SESSION}")[0]["Node"]), (SESSION, 1, "old1"))
        equal((one.get(f"/v1/session/info/{before}"), one.get("/v1/kv/orphan")[0].get("Session")), ([], None))
        equal(([query["ID"] for query in one.get("/v1/query")], len(one.get("/v1/query/data/execute")["Nodes"])), ([QUERY], 1))
        one.wait("a session that nobody renews ends", lambda: one.get("/v1/kv/brief") is None)
        equal((one.request("PUT", f"/v1/session/destroy/{SESSION}").status, one.get("/v1/kv/app/lock")[0].get("Session")), (200, None))


def restores_of_consul_are_whole_also_two_at_once():
    archives = [real_with(*((2, {"Key": f"{name}/{number}", "Value": "x" * 1000}) for number in range(600))) for name in "ab"]
    with consul_agent.Yard(PROGRAM) as yard, concurrent.futures.ThreadPoolExecutor() as pool:
        one = server(yard, "one")
        puts = [pool.submit(one.request, "PUT", "/v1/snapshot", archive, timeout_s=60) for archive in archives]
        seen = set()
        rig.wait_until("both are answered", lambda: [all(put.done() for put in puts), seen.add(len(one.get("/v1/kv/?keys")))][0], pause_s=0.01)
        check(sorted(put.result().status for put in puts) in ([200, 200], [200, 409]), [put.result().text() for put in puts])
        check(seen <= {1, 604} and len({row["CreateIndex"] for row in one.get("/v1/kv/?recurse")}) == 1, seen)


def shared_keys_stay_their_znodes():
    with consul_agent.Yard(PROGRAM) as yard:
        one = server(yard, "one")
        here = ("--addr", f"127.0.0.1:{one.http}")
        run("config", "share", "app/", *here)
        equal(one.request("PUT", "/v1/kv/app/before", b"1").status, 200)
        equal(one.request("PUT", "/v1/snapshot", REAL.read_bytes(), timeout_s=60).status, 200)
        run("config", "unshare", "app/", *here)
        run("config", "share", "app/", *here)  # which is refused when they differ


def what_servers_and_agents_have_outlives_a_restore_of_either_kind():
    def catalog():
        return sorted((row["Node"], row["CheckID"], row["Status"]) for row in one.get("/v1/health/state/any") if row["Node"] in ("one", "agent"))

    with consul_agent.Yard(PROGRAM) as yard:
        one = server(yard, "one")
        equal(one.request("PUT", "/v1/catalog/register", {"Node": "far", "Address": "192.0.2.1", "Service": {"Service": "db"}}).status, 200)
        ours = one.request("GET", "/v1/snapshot").body
        agent = yard.add("agent", "-join", one.serf_address()).start()
        for process in (one, agent):
            process.wait("it serves", lambda: process.get("/v1/agent/services") is not None)
            process.write("a.json", {"service": {"name": "filed", "check": {"tcp": f"127.0.0.1:{one.http}", "interval": "1s"}}})
            process.wait("it reads its files", lambda: process.request("PUT", "/v1/agent/reload").status == 200)
            equal(process.request("PUT", "/v1/agent/service/register", {"Name": "asked", "Check": {"TTL": "1h"}}).status, 200)
            equal(process.request("PUT", "/v1/agent/check/pass/service:asked").status, 200)
        wanted = [(node, name, "passing") for node in ("agent", "one") for name in ("serfHealth", "service:asked", "service:filed")]
        one.wait("all pass", lambda: catalog() == wanted)
        for archive in (REAL.read_bytes(), ours):
            equal(one.request("PUT", "/v1/snapshot", archive, timeout_s=60).status, 200)
            equal(catalog(), wanted)
        equal([row["Node"] for row in one.get("/v1/catalog/service/db")], ["far"])


def an_agent_registers_its_files_at_servers_that_come_back_older():
    with consul_agent.Yard(PROGRAM) as yard:
        one = server(yard, "one")
        agent = yard.add("agent", "-join", one.serf_address()).start()
        agent.wait("it has joined", lambda: "agent_joined" in agent.log())
        one.process.send_signal(signal.SIGSTOP)
        shutil.copytree(one.data, yard.root / "older", ignore=shutil.ignore_patterns("*.sock", "state"))
        one.process.send_signal(signal.SIGCONT)
        agent.write("a.json", {"service": {"name": "filed"}})
        agent.wait("it is registered", lambda: agent.request("PUT", "/v1/agent/reload").status == 200 and one.get("/v1/catalog/service/filed"))
        one.kill()
        shutil.rmtree(one.data)
        (yard.root / "older").rename(one.data)
        agent.wait("it misses the server", lambda: "accepted the heartbeat" in agent.log())
        one.start().wait("it is registered again", lambda: one.get("/v1/catalog/service/filed"))


def a_join_fails_where_no_server_answers():
    with consul_agent.Yard(PROGRAM) as yard, concurrent.futures.ThreadPoolExecutor() as pool, socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        one = server(yard, "one")
        agent = yard.add("agent", "-join", one.serf_address()).start()
        agent.wait("it has joined", lambda: "agent_joined" in agent.log())
        joins = [pool.submit(process.request, "PUT", f"/v1/agent/join/{address}", timeout_s=30)
                 for address in (f"127.0.0.1:{dead.getsockname()[1]}", one.serf_address(), f"localhost:{one.serf}") for process in (agent, one)]
        equal([join.result().status for join in joins], [500, 500, 200, 200, 200, 200])


def a_restore_does_not_freeze_a_members_check():
    with consul_agent.Yard(PROGRAM) as yard:
        one = server(yard, "old1")
        equal(one.request("PUT", "/v1/agent/service/register", {"Name": "web", "ID": "web-1", "Check": {"TTL": "1h", "Status": "passing"}}).status, 200)
        equal(one.request("PUT", "/v1/snapshot", REAL.read_bytes(), timeout_s=60).status, 200)
        equal([(row["Type"], row["Status"]) for row in one.get("/v1/health/checks/web")], [("ttl", "passing")])


def an_import_adds_and_says_what_it_leaves_out():
    with consul_agent.Yard(PROGRAM) as yard:
        one = server(yard, "one")
        (yard.root / "a.snap").write_bytes(real_with((7, {"ID": QUERY, "Name": "data", "Service": {"Service": "db"}})))
        output = run("import", "consul", yard.root / "a.snap", "--addr", f"127.0.0.1:{one.http}", code=1)
        check("sessions (1 of them) was skipped" in output and "flotilla access init" in output, output)
        check_arrived(one, None)
        equal(len(one.get("/v1/query/data/execute")["Nodes"]), 1)
        check(one.get("/v1/kv/of/one"), "what was here stays")
        check("a Consul snapshot" in run("snapshot", "inspect", REAL, code=1), "inspect names the right command")


def entries_of_a_snapshot_that_get_the_same_name_are_reported() -> None:
    with consul_agent.Yard(PROGRAM) as yard:
        one = server(yard, "one")
        (yard.root / "a.snap").write_bytes(real_with((0, {"Node": "db1", "Address": "192.0.2.9", "PeerName": "other"})))
        output = run("import", "consul", yard.root / "a.snap", "--addr", f"127.0.0.1:{one.http}", code=1)
        check("has 3 node entries under only 2 different names" in output, output)


def a_check_comes_with_its_definition_for_whoever_watches_it():
    definition = {"HTTP": "http://192.0.2.7/up", "Interval": 30 * 10**9, "TCP": "", "Timeout": 0, "TTL": 0}
    archive = real_with((0, {"Node": "db1", "Check": {"CheckID": "up", "Name": "up", "Definition": definition}}))
    with consul_agent.Yard(PROGRAM) as yard:
        one = server(yard, "one")
        (yard.root / "a.snap").write_bytes(archive)
        for bring in (lambda: run("import", "consul", yard.root / "a.snap", "--addr", f"127.0.0.1:{one.http}", code=1),
                      lambda: equal(one.request("PUT", "/v1/snapshot", archive, timeout_s=60).status, 200)):
            bring()
            shown = [row["Definition"] for row in one.get("/v1/health/node/db1") if row["CheckID"] == "up"]
            equal([(row.get("HTTP"), row.get("Interval")) for row in shown], [(definition["HTTP"], "30s")])


def a_source_that_requires_a_password_is_not_taken_for_empty():
    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_error(401)

        def log_message(self, *rest):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        output = run("import", "consul", f"http://127.0.0.1:{proxy.server_port}", "--addr", f"127.0.0.1:{rig.free_ports(1)[0]}", code=1)
        proxy.shutdown()
    check("status 401" in output, output)


def an_import_follows_a_living_cluster():
    with consul_agent.Yard(PROGRAM) as yard:
        old, new = server(yard, "old"), server(yard, "new")
        there, here = (one.request("PUT", "/v1/acl/bootstrap").json()["SecretID"] for one in (old, new))
        equal(old.request("PUT", "/v1/agent/service/register", {"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}, there).status, 200)
        policy = old.request("PUT", "/v1/acl/policy", {"Name": "p", "Rules": 'operator = "read"'}, there).json()
        check("CONSUL_HTTP_TOKEN" in run("import", "consul", f"http://127.0.0.1:{old.http}", "--addr", f"127.0.0.1:{new.http}", code=1, token=here), "403")
        with subprocess.Popen([PROGRAM, "import", "consul", f"http://127.0.0.1:{old.http}", "--addr", f"127.0.0.1:{new.http}", "--follow"],
                              env={**os.environ, "FLOTILLA_TOKEN": here, "CONSUL_HTTP_TOKEN": there}, stdout=subprocess.PIPE,
                              stderr=subprocess.DEVNULL, preexec_fn=rig.die_with_parent) as follower:
            try:
                follower.stdout.readline()
                new.wait("all has come", lambda: new.get("/v1/acl/policy/name/p", here) and new.get("/v1/health/service/web?passing", here))
                old.kill()
                old.start().wait("it takes a write again", lambda: old.request("PUT", "/v1/kv/later", b"1", there).status == 200)
                for method, target in (("DELETE", "/v1/kv/of/old"), ("PUT", "/v1/agent/check/fail/service:web"), ("DELETE", f"/v1/acl/policy/{policy['ID']}")):
                    equal(old.request(method, target, token=there).status, 200)
                new.wait("it has followed", lambda: new.get("/v1/kv/?keys", here) == ["later", "of/new"] and not new.get("/v1/acl/policy/name/p", here)
                         and new.get("/v1/health/service/web?passing", here) == [])
            finally:
                follower.kill()


def what_was_left_out_is_not_removed_later():
    with consul_agent.Yard(PROGRAM) as yard:
        old, new = server(yard, "old"), server(yard, "new")
        there = old.request("PUT", "/v1/acl/bootstrap").json()["SecretID"]
        policy = old.request("PUT", "/v1/acl/policy", {"Name": "p", "Rules": 'operator = "read"'}, there).json()
        query = old.request("POST", "/v1/query", {"Name": "q", "Service": {"Service": "db"}}, there).json()
        here = "44444444-1111-4111-8111-111111111111"
        with subprocess.Popen([PROGRAM, "import", "consul", f"http://127.0.0.1:{old.http}", "--addr", f"127.0.0.1:{new.http}", "--follow"],
                              env={**os.environ, "FLOTILLA_TOKEN": here, "CONSUL_HTTP_TOKEN": there}, stdout=subprocess.PIPE,
                              stderr=subprocess.DEVNULL, preexec_fn=rig.die_with_parent) as follower:
            try:
                check(b"skipped: 1" in follower.stdout.readline(), "tokens are, since there are none here")
                equal(new.request("PUT", "/v1/acl/bootstrap", {"BootstrapSecret": here}).status, 200)
                equal(new.request("PUT", "/v1/acl/policy", {"Name": "p", "Rules": 'operator = "write"'}, here).status, 200)
                equal(old.request("DELETE", f"/v1/acl/policy/{policy['ID']}", token=there).status, 200)
                follower.stdout.readline()
                check(new.get("/v1/acl/policy/name/p", here) and new.get("/v1/query", here), "the namesake stays")
                equal(old.request("DELETE", f"/v1/query/{query['ID']}", token=there).status, 200)
                new.wait("a query that was copied goes", lambda: new.get("/v1/query", here) == [])
            finally:
                follower.kill()


def nobody_arrives_without_a_policy_that_holds_them_back():
    def id_of(number):
        return f"{number:08}-2222-4222-8222-222222222222"

    def links(*numbers):
        return [{"ID": id_of(number)} for number in numbers]

    management = {"ID": "00000000-0000-0000-0000-000000000001"}
    tokens = {11: {"Policies": links(1, 2)}, 12: {"Policies": links(1), "Roles": links(9)}, 13: {"Policies": links(1, 4)},
              14: {"Policies": links(1, 3, 8)}, 15: {"Policies": links(1, 5)},
              16: {"Policies": [management, *links(2)]}, 17: {"Policies": [management, *links(6)]}, 18: {"Policies": [management, *links(3)]}}
    policies = {1: {"Name": "a-b", "Rules": 'key_prefix "" { policy = "write" }'},
                2: {"Name": "long", "Rules": 'key "s" { policy = "deny" }\n' * 19000},
                3: {"Name": "gives", "Rules": 'key "s" { policy = "write" }\n' * 19000},
                4: {"Name": "far", "Rules": 'key "s" { policy = "read" }', "Datacenters": ["dc1x"]},
                5: {"Name": "idle", "Rules": 'key "s" { policy = "deny" }', "Datacenters": ["dc2"]},
                6: {"Name": "short", "Rules": 'key "s" { policy = "deny" }'}}
    records = [(0, {"Node": "n", "Address": "192.0.2.1", "Datacenter": "dc1x"}),
               *((17, {"AccessorID": id_of(number), "SecretID": id_of(number + 10), **more}) for number, more in tokens.items()),
               *((19, {"ID": id_of(number), **more}) for number, more in policies.items()), (23, {"ID": id_of(9), "Name": "r", "Policies": links(2)})]
    archive = packed({**unpacked(REAL.read_bytes()),
                      "state.bin": message({"LastIndex": 1}) + b"".join(bytes([kind]) + message(record) for kind, record in records)})
    with consul_agent.Yard(PROGRAM) as yard:
        one = server(yard, "one")
        ours = one.request("PUT", "/v1/acl/bootstrap").json()["SecretID"]
        (yard.root / "a.snap").write_bytes(archive)
        for bring in (lambda: run("import", "consul", yard.root / "a.snap", "--addr", f"127.0.0.1:{one.http}", code=1, token=ours),
                      lambda: (equal(one.request("PUT", "/v1/snapshot", archive, ours, timeout_s=60).status, 200), one.log())[1]):
            output = bring()
            equal([one.request("PUT", "/v1/kv/s", b"1", id_of(number + 10)).status for number in tokens], [403, 403, 403, 200, 200, 403, 403, 200])
            equal((one.get("/v1/acl/roles", ours), output.count("it might do more")), ([], 5))


def an_instance_that_a_restore_brings_again_has_no_history_of_it():
    def web(node):
        return {"Node": node, "Address": f"192.0.2.{len(node)}", "Service": {"ID": "twin", "Service": "twin"}}

    def history():
        return run("service", "history", "twin", "--addr", f"127.0.0.1:{one.http}", "--json")

    archive = real_with(*((0, record) for node in ("a", "bb", "ccc", "eeeee") for record in ({**web(node), "Service": 0}, web(node))))
    with consul_agent.Yard(PROGRAM) as yard:
        one = server(yard, "one")
        one.wait("it records changes", lambda: "node_started" in one.request("GET", "/v1/flotilla/changes").text())
        for node in ("dddd", "ccc", "bb", "a"):
            equal(one.request("PUT", "/v1/catalog/register", web(node)).status, 200)
        one.wait("four have come", lambda: history().count("instance_came") == 4)
        equal(one.request("PUT", "/v1/snapshot", archive, timeout_s=60).status, 200)
        one.wait("one has gone, one has come", lambda: "instance_gone" in history() and "192.0.2.5" in history())
        equal([history().count(f"instance_{what}") for what in ("came", "gone", "changed")], [5, 1, 0])


def a_token_gets_a_policy_that_comes_after_it():
    """Both were made between the reading of the policies and that of the tokens."""
    policy, token = {"ID": QUERY, "Name": "p"}, {"AccessorID": SESSION, "SecretID": READER, "Policies": [{"ID": QUERY, "Name": "p"}]}
    shown = {"/v1/acl/tokens": [token], f"/v1/acl/token/{SESSION}": token, f"/v1/acl/policy/{QUERY}": policy}

    class Source(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = json.dumps(shown.get(self.path, [])).encode()
            self.wfile.write(b"HTTP/1.0 200 OK\r\nX-Consul-Index: 1\r\nContent-Length: %d\r\n\r\n" % len(body) + body)

    with consul_agent.Yard(PROGRAM) as yard, http.server.ThreadingHTTPServer(("127.0.0.1", 0), Source) as old:
        threading.Thread(target=old.serve_forever, daemon=True).start()
        new = server(yard, "new")
        here = new.request("PUT", "/v1/acl/bootstrap").json()["SecretID"]
        with subprocess.Popen([PROGRAM, "import", "consul", f"http://127.0.0.1:{old.server_port}", "--addr", f"127.0.0.1:{new.http}", "--follow"],
                              env={**os.environ, "FLOTILLA_TOKEN": here}, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                              preexec_fn=rig.die_with_parent) as follower:
            try:
                check(b"copied: 0," in follower.stdout.readline(), "the token waits: nobody knows what its policy denies")
                shown["/v1/acl/policies"] = [policy]
                came = new.wait("the token has come", lambda: new.get(f"/v1/acl/token/{SESSION}", here))
                equal([link["Name"] for link in came.get("Policies") or []], ["p"])
            finally:
                follower.kill()
                old.shutdown()


if __name__ == "__main__":
    sys.exit(rig.run_cases([
        our_state_goes_out_and_comes_back_in_consuls_archive, a_damaged_archive_changes_nothing,
        consuls_snapshot_replaces_what_its_api_shows_and_no_more, an_import_adds_and_says_what_it_leaves_out, an_import_follows_a_living_cluster,
        a_restore_does_not_freeze_a_members_check, a_source_that_requires_a_password_is_not_taken_for_empty,
        sessions_locks_and_queries_are_restored_with_their_ids, restores_of_consul_are_whole_also_two_at_once, shared_keys_stay_their_znodes,
        what_servers_and_agents_have_outlives_a_restore_of_either_kind, what_was_left_out_is_not_removed_later,
        an_agent_registers_its_files_at_servers_that_come_back_older, a_check_comes_with_its_definition_for_whoever_watches_it,
        a_token_gets_a_policy_that_comes_after_it, nobody_arrives_without_a_policy_that_holds_them_back,
        an_instance_that_a_restore_brings_again_has_no_history_of_it, a_join_fails_where_no_server_answers,
        entries_of_a_snapshot_that_get_the_same_name_are_reported]))
