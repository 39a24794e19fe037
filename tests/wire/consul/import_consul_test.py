#!/usr/bin/env python3
"""flotilla import consul reports an incomplete view of its source, and deletes nothing because of it.

import_consul_test.py FLOTILLA [CASE...]: prints TAP. Standard library only. The source is one of our nodes, or a real
Consul if CONSUL names its binary. A proxy in between removes the header that reports ACL filtering, which Consul
before 1.11 does not send, and lets a case change responses.
"""

import contextlib
import http.server
import json
import os
import pathlib
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import consul_agent  # noqa: E402
import rig  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
CONSUL = os.environ.get("CONSUL")
FILTERED = "X-Consul-Results-Filtered-By-ACLs"
KEYS = ["app/colour", "db/host", "db/password"]
READ = {name: f'{name}_prefix "" {{ policy = "read" }}\n' for name in ("key", "node", "service")}
READ_ALL = 'acl = "write"\n' + "".join(READ.values())
DENY_DB = 'key_prefix "db/" { policy = "deny" }\n'


class Server:
    """A cluster of one server with ACLs. Requests carry its management token."""

    def __init__(self, yard: consul_agent.Yard, is_source: bool, default_policy: str = "deny") -> None:
        self.secrets: dict[str, str] = {}  # by accessor
        self.process = yard.add(f"s{len(yard.all)}", "-server", "-bootstrap")
        self.process.write("acl.json", {"acl": {"enabled": True, "default_policy": default_policy}})
        if is_source and CONSUL:
            self.process.write("more.hcl", "ports { serf_wan = -1, grpc = -1 }\ndisable_update_check = true\n"
                                           "performance { raft_multiplier = 1 }")
            with open(self.process.log_path, "wb") as log:
                self.process.process = subprocess.Popen(
                    [CONSUL, "agent", "-server", "-bootstrap", "-bind=127.0.0.1", "-node=real", "-data-dir", self.process.data,
                     "-config-dir", self.process.files], stdout=log, stderr=log, preexec_fn=rig.die_with_parent)
            self.process.wait("it has a leader", lambda: self.process.get("/v1/status/leader"))
        else:
            self.process.start().wait("it has a leader", lambda: self.process.get("/v1/status/leader"))
        self.token = self.process.wait("ACLs are bootstrapped", self.bootstrap)
        self.process.wait("the server is in the catalog", lambda: self.get("/v1/catalog/service/consul"))

    def bootstrap(self) -> str | None:
        response = self.process.request("PUT", "/v1/acl/bootstrap")
        return self.remember(response.json()) if response.status == 200 else None

    def remember(self, token: dict) -> str:
        return self.secrets.setdefault(token["AccessorID"], token["SecretID"])

    def with_secret(self, path: str, body: bytes) -> bytes:
        """Consul shows the secrets of tokens; our nodes store only their hashes."""
        secret = self.secrets.get(path.removeprefix("/v1/acl/token/"))
        return json.dumps({**json.loads(body), "SecretID": secret}).encode() if secret and not CONSUL else body

    def do(self, method: str, target: str, body: object = None) -> dict:
        response = self.process.request(method, target, body, self.token)
        check(response.status == 200, f"{method} {target}: {response.status} {response.text()}")
        return response.json() if response.body else {}

    def get(self, target: str) -> object:
        return self.process.get(target, self.token)

    def keys(self) -> list[str]:
        return self.get("/v1/kv/?keys") or []

    def policy(self, rules: str) -> dict:
        return self.do("PUT", "/v1/acl/policy", {"Name": f"p{len(self.get('/v1/acl/policies'))}", "Rules": rules})

    def token_with(self, **links: dict) -> str:
        return self.remember(self.do("PUT", "/v1/acl/token", {field: [{"ID": one["ID"]}] for field, one in links.items()}))


class Move(http.server.ThreadingHTTPServer):
    """A source with KEYS and a service, a destination, and the proxy through which the import reads."""

    request_queue_size = 128

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            with self.server.lock:
                source, edit = self.server.old, self.server.edit
            got = source.process.request("GET", self.path, token=self.headers["X-Consul-Token"])
            headers = {name.lower(): value for name, value in got.headers.items() if name.startswith("X-Consul-")}
            headers.pop(FILTERED.lower(), None)
            status, body = edit(self.path, headers, got.body) or (got.status, source.with_secret(self.path, got.body))
            self.send_response_only(status)
            for name, value in {**headers, "Content-Length": len(body)}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

    def __init__(self, yard: consul_agent.Yard, default_policy: str) -> None:
        super().__init__(("127.0.0.1", rig.free_ports(1)[0]), self.Handler)
        self.lock = threading.Lock()  # to change `old` and `edit` together
        self.yard, self.old, self.new = yard, Server(yard, True, default_policy), Server(yard, False)
        self.edit: Callable[[str, dict, bytes], tuple[int, bytes] | None] = lambda *_: None
        for key in KEYS:
            self.old.do("PUT", f"/v1/kv/{key}", b"1")
        self.old.do("PUT", "/v1/catalog/register", {"Node": "db1", "Address": "192.0.2.7", "Service": {"Service": "db"}})

    def start(self, token: str | None, *flags: str, **streams: object) -> subprocess.Popen:
        return subprocess.Popen(
            [PROGRAM, "import", "consul", f"http://127.0.0.1:{self.server_port}", "--addr", f"127.0.0.1:{self.new.process.http}",
             *flags], env={**os.environ, "FLOTILLA_TOKEN": self.new.token, "CONSUL_HTTP_TOKEN": self.old.token if token is None else token},
            stdout=subprocess.PIPE, text=True, preexec_fn=rig.die_with_parent, **streams)

    def run(self, token: str | None = None, code: int = 0, says: str = "") -> None:
        with self.start(token, stderr=subprocess.STDOUT) as process:
            text = process.communicate(timeout=120)[0]
        check(process.returncode == code and says in text, f"exit code {process.returncode}, expected {says!r}: {text}")

    @contextlib.contextmanager
    def following(self, token: str | None = None) -> Iterator[Callable[[str], None]]:
        """Yields after the first round. The function waits for a message and a later write, and checks the copy."""
        def keeps_copy(message: str) -> None:
            rig.wait_until(f"it says {message!r}", lambda: message in log.read_text() or not is_whole())
            marker = f"marker/{len(self.new.keys())}"
            self.old.do("PUT", f"/v1/kv/{marker}", b"1")
            rig.wait_until("a later round has run", lambda: marker in self.new.keys())
            check(is_whole(), f"nothing was deleted: {self.new.keys()}")

        def is_whole() -> bool:
            return set(KEYS) <= set(self.new.keys()) and bool(self.new.get("/v1/catalog/service/db"))

        log = self.yard.root / "follow.log"
        with open(log, "wb") as errors, self.start(token, "--follow", stderr=errors) as follower:
            try:
                check("skipped: 0" in follower.stdout.readline(), log.read_text())
                yield keeps_copy
            finally:
                follower.kill()


@contextlib.contextmanager
def moving(default_policy: str = "deny") -> Iterator[Move]:
    with consul_agent.Yard(PROGRAM) as yard, Move(yard, default_policy) as move:
        move.handle_error = lambda *_: None  # a follower is killed in the middle of a request
        threading.Thread(target=move.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield move
        finally:
            move.shutdown()


def without_db(body: bytes) -> bytes:
    return json.dumps([one for one in json.loads(body) if "db/" not in json.dumps(one)]).encode()


def a_token_that_cannot_read_everything_fails_the_import() -> None:
    with moving() as move:
        old = move.old
        role = old.do("PUT", "/v1/acl/role", {"Name": "r", "Policies": [{"ID": old.policy(DENY_DB)["ID"]}]})
        move.run(old.token_with(Policies=old.policy(READ_ALL), Roles=role), 1, 'denies key_prefix "db/"')
        check(move.new.keys() == ["app/colour"], "the visible keys are copied")
        for name, rule in READ.items():
            narrow = READ_ALL.replace(rule, rule.replace('""', '"a"'))
            move.run(old.token_with(Policies=old.policy(narrow)), 1, f'lacks the rule {name}_prefix ""')
        move.run(old.token_with(Policies=old.policy(READ_ALL.replace("write", "read"))), 1, "lacks the rule query_prefix")
        move.run(old.token_with(Policies=old.policy(READ_ALL)))


def the_default_policy_and_the_anonymous_token_count() -> None:
    anonymous = "/v1/acl/token/00000000-0000-0000-0000-000000000002"
    with moving("allow") as move:
        move.run(move.old.token_with(Policies=move.old.policy('acl = "write"')))
        move.old.do("PUT", anonymous, {"Policies": [{"ID": move.old.policy('acl = "write"\n' + DENY_DB)["ID"]}]})
        move.run("", 1, 'denies key_prefix "db/"')


def keys_stay_while_the_token_cannot_see_them() -> None:
    with moving() as move:
        policy = move.old.policy(READ_ALL)
        with move.following(move.old.token_with(Policies=policy)) as keeps_copy:
            for rules, message in ((READ_ALL + DENY_DB, 'denies key_prefix "db/"'),
                                   (READ_ALL.replace(READ["service"], ""), "lacks the rule service_prefix")):
                move.old.do("PUT", f"/v1/acl/policy/{policy['ID']}", {"Name": policy["Name"], "Rules": rules})
                keeps_copy(message)
            move.old.do("DELETE", "/v1/kv/db/host")
            rig.wait_until("a deleted key is removed", lambda: "db/host" not in move.new.keys())


def filtered_stale_and_truncated_lists_are_reported_and_delete_nothing() -> None:
    def flagged(name: str, value: str) -> Callable:
        return lambda path, headers, body: (headers.update({name.lower(): value}) or (200, without_db(body))
                                            if path.startswith("/v1/kv/?") else None)

    edits = {"filtered /v1/kv/?recurse by ACLs": flagged(FILTERED, "true"),
             "may be stale": flagged("X-Consul-KnownLeader", "false"),
             "keys, but only": lambda path, _, body: (200, without_db(body)) if path == "/v1/kv/?recurse" else None,
             "lists db1, but": lambda path, *_: (200, b"null") if path == "/v1/catalog/node/db1" else None}
    with moving() as move, move.following() as keeps_copy:
        for number, (message, move.edit) in enumerate(edits.items()):
            move.old.do("PUT", f"/v1/kv/change/{number}", b"1")
            move.old.do("PUT", "/v1/catalog/register", {"Node": f"change{number}", "Address": "192.0.2.8"})
            keeps_copy(message)
            move.run(code=1, says=message)
        move.edit = lambda path, headers, _: headers.clear() or (404, b"") if path == "/v1/kv/?recurse" else None
        move.run(code=1, says="not Consul API responses")


def omitting(target: str, text: str) -> Callable:
    """An edit that removes the entries that contain the text from one list."""
    return lambda path, _, body: ((200, json.dumps([one for one in json.loads(body) if text not in json.dumps(one)]).encode())
                                  if path == target else None)


def a_missing_instance_or_check_fails_the_import() -> None:
    with moving() as move:
        move.old.do("PUT", "/v1/catalog/register", {"Node": "db2", "Address": "192.0.2.8", "Service": {"Service": "db"},
                                                    "Check": {"Name": "disk"}})
        move.edit = omitting("/v1/catalog/nodes", "db1")
        move.run(code=1, says="service db1/db exists but is missing")
        move.edit = omitting("/v1/health/state/any", "disk")
        move.run(code=1, says="check db2/disk exists but is missing")


def acl_objects_and_queries_stay_until_the_source_confirms_their_deletion() -> None:
    with moving() as move:
        policy = move.old.do("PUT", "/v1/acl/policy", {"Name": "kept", "Rules": READ["key"]})
        token = move.old.do("PUT", "/v1/acl/token", {"Description": "kept"})
        move.old.remember(token)
        query = move.old.do("POST", "/v1/query", {"Name": "kept", "Service": {"Service": "db"}})
        lists = {"/v1/acl/policies": "policy kept", "/v1/acl/tokens": f"token {token['AccessorID']}", "/v1/query": 'query "kept"'}

        def copies() -> list[str]:
            return [target for target in lists if '"kept"' in json.dumps(move.new.get(target))]

        with move.following() as keeps_copy:
            for target, name in lists.items():
                move.edit = omitting(target, '"kept"')
                keeps_copy(f"{name} exists but is missing from {target}")
            check(copies() == list(lists), copies())
            move.edit = lambda *_: None
            del move.old.secrets[token["AccessorID"]]
            for target in (f"acl/policy/{policy['ID']}", f"acl/token/{token['AccessorID']}", f"query/{query['ID']}"):
                move.old.do("DELETE", f"/v1/{target}")
            rig.wait_until("deleted objects are removed", lambda: not copies())


def other_namespaces_are_reported() -> None:
    with moving() as move:
        move.edit = lambda path, *_: (200, b'[{"Name": "default"}]') if path == "/v1/namespaces" else None
        move.run()
        move.edit = lambda path, *_: (200, b'[{"Name": "default"}, {"Name": "team"}]') if path == "/v1/namespaces" else None
        move.run(code=1, says="namespace team was skipped")


def a_source_that_lost_its_data_deletes_nothing() -> None:
    """First the indexes go back. Then another cluster takes the address, with higher indexes."""
    def with_index(offset: int) -> Callable:
        def edit(path: str, headers: dict, _: bytes) -> tuple[int, bytes] | None:
            headers["x-consul-index"] = int(headers.get("x-consul-index", 1)) + offset
            return (401, b"ACL support disabled") if path.startswith("/v1/acl/") and headers.clear() is None else None
        return edit

    with moving("allow") as move:
        first, empty = move.old, Server(move.yard, True, "allow")
        for offsets, servers in (((10**6, 0), first), ((0, 10**6), empty)):
            move.old, move.edit = first, with_index(offsets[0])
            listed = json.dumps(servers.get("/v1/catalog/service/consul")).encode()
            with move.following("") as keeps_copy:
                later = with_index(offsets[1])
                with move.lock:
                    move.old = empty
                    move.edit = lambda path, *rest: (200, listed) if path == "/v1/catalog/service/consul" else later(path, *rest)
                keeps_copy("everything copied so far is kept")


def keys_that_are_not_utf8_keep_their_bytes() -> None:
    keys = ["a%FF", "a%FE", "a%EF%BF%BD", "%C3%A4%E9/%80"]
    with moving() as move:
        for key in keys:
            move.old.do("PUT", f"/v1/kv/{key}", key.encode())
        move.edit = lambda path, *_: (400, b"") if "%FF" in path.upper() else None
        move.run(code=1, says="3 keys that are not UTF-8")
        move.edit = lambda *_: None
        move.run()
        values = [move.new.process.request("GET", f"/v1/kv/{key}?raw", token=move.new.token).body.decode() for key in keys]
        check(values == keys and len(move.new.keys()) == len(KEYS + keys), f"{values} {move.new.keys()}")


def a_policy_with_identity_rules_is_copied() -> None:
    rules = 'identity_prefix "" {\n  policy = "read"\n  intentions = "read"\n}\nkey_prefix "app/" { policy = "read" }\n'
    with moving() as move:
        token = move.old.token_with(Policies=move.old.policy(rules))
        move.run()
        check(move.new.process.get("/v1/kv/?keys", token) == ["app/colour"], "the other rules apply")


def a_node_that_is_replaced_by_another_copy_is_reported() -> None:
    """Node names have no case here, so both entries become one node."""
    def edit(path: str, _: dict, body: bytes) -> tuple[int, bytes] | None:
        twin = {"Node": "DB1", "Address": "192.0.2.8"}
        return (200, json.dumps([*json.loads(body), twin]).encode()) if path == "/v1/catalog/nodes" else None

    with moving() as move:
        move.edit = edit
        move.run(code=1, says="it was written, but this cluster does not list it")
        move.edit = lambda *_: None
        move.run()


CASES = [a_token_that_cannot_read_everything_fails_the_import, the_default_policy_and_the_anonymous_token_count,
         keys_stay_while_the_token_cannot_see_them, filtered_stale_and_truncated_lists_are_reported_and_delete_nothing,
         a_missing_instance_or_check_fails_the_import, acl_objects_and_queries_stay_until_the_source_confirms_their_deletion,
         other_namespaces_are_reported, a_source_that_lost_its_data_deletes_nothing, keys_that_are_not_utf8_keep_their_bytes,
         a_policy_with_identity_rules_is_copied, a_node_that_is_replaced_by_another_copy_is_reported]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]]))
