#!/usr/bin/env python3
"""Tests the commands that delete or roll back data: their prompts, their reports, and their behavior in scripts.

data_commands_test.py FLOTILLA [CASE...]: prints TAP. The cases share one node, and each uses its own names.
"""

import json
import os
import pathlib
import pty
import re
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nats_rig  # noqa: E402
import rig  # noqa: E402
from assertions import equal, has  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
ZOOKEEPER, EUREKA = rig.free_ports(2)


class Cluster(nats_rig.Cluster):
    def lay_out(self) -> None:
        super().lay_out()
        self.nodes[0].more.update(zookeeper=f"127.0.0.1:{ZOOKEEPER}", eureka=f"127.0.0.1:{EUREKA}")


def environment() -> dict[str, str]:
    clean = {name: value for name, value in os.environ.items() if not name.startswith("FLOTILLA_")}
    return {**clean, "FLOTILLA_ADDR": f"127.0.0.1:{NODE.http}", "FLOTILLA_ZOOKEEPER": f"127.0.0.1:{ZOOKEEPER}"}


def script(*args: str, code: int = 0, stdin: str = "") -> tuple[str, str]:
    """Runs a command without a terminal, and returns its standard output and standard error."""
    done = subprocess.run([PROGRAM, *args], input=stdin, capture_output=True, text=True, env=environment(), timeout=60, check=False)
    check(done.returncode == code, f"{args}: {done}")
    return done.stdout, done.stderr


def terminal(reply: str, *args: str, code: int = 0) -> str:
    """Runs a command on a terminal on which `reply` is typed, and returns what the terminal shows."""
    ours, theirs = pty.openpty()
    os.write(ours, f"{reply}\n".encode())
    done = subprocess.run([PROGRAM, *args], stdin=theirs, stdout=theirs, stderr=theirs, env=environment(), timeout=60, check=False)
    os.write(theirs, b"\0")
    shown = b""
    while not shown.endswith(b"\0"):
        shown += os.read(ours, 65536)
    os.close(ours)
    os.close(theirs)
    check(done.returncode == code, f"{args}: exit code {done.returncode}: {shown!r}")
    return shown.decode().replace("\r\n", "\n")


def send(port: int, method: str, target: str, body: object) -> None:
    answer = rig.ask(port, method, target, json.dumps(body), {"Content-Type": "application/json"})
    check(answer.status in (200, 204), answer.text())


def register(name: str, instance: str, port: int) -> None:
    send(NODE.http, "PUT", "/v1/agent/service/register", {"Name": name, "ID": instance, "Address": "127.0.0.1", "Port": port})


def apply(text: str) -> int:
    return json.loads(script("gateway", "apply", "-f", "-", "--json", stdin=text)[0])["version"]


def gateway_commands_keep_their_top_level_spellings() -> None:
    text = "routes: [{id: a, match: /a, to: one}]"
    equal(script("diff", "-f", "-", stdin=text)[0], script("gateway", "diff", "-f", "-", stdin=text)[0])
    has(script("apply", "-f", "-", "--note", "top level", stdin=text)[0], "+ route a\n")
    has(script("gateway", "history")[0], "top level")
    equal(script("history"), script("gateway", "history"))


def a_gateway_rollback_prints_the_same_changes_as_a_diff() -> None:
    old = ("defaults: {timeout: 3s}\nservices: {one: {upstreams: '127.0.0.1:1'}}\n"
           "routes: [{id: a, match: /a, to: one}, {id: b, match: /b, to: one}]")
    version = apply(old)
    apply("routes: [{id: a, match: /a, to: two, timeout: 1s}, {id: c, match: /c, to: two}]")
    diff = script("gateway", "diff", "-f", "-", stdin=old)[0].splitlines()
    printed = script("gateway", "rollback")[0].splitlines()
    equal(sorted(printed[:-1]), sorted(diff[:-1]))
    has("\n".join(printed), "+ defaults\n", "+ service one\n    upstreams: ", "~ route a\n    to: two -> one\n", "+ route b\n", "- route c\n")
    equal(printed[-1], f"Rolled back the gateway configuration to version {version} (now version {version + 2}).")
    changes = json.loads(script("gateway", "rollback", str(version + 1), "--json")[0])["changes"]
    equal({row["id"]: row["change"] for row in changes}, {"*": "removed", "one": "removed", "a": "changed", "b": "removed", "c": "added"})


def rollback_without_a_service_prompts_on_a_terminal() -> None:
    version = apply("routes: [{id: first, match: /first, to: one}]")
    apply("routes: [{id: second, match: /second, to: one}]")
    for args in (["rollback"], ["rollback", str(version)]):
        has(terminal("n", *args, code=1), f"whole cluster's gateway configuration to version {version}? [y/N]", "rollback SERVICE")
    has(script("route", "ls")[0], "second")
    has(terminal("y", "rollback"), "[y/N]", "- route second\n")
    has(terminal("n", "rollback", "--yes"), "- route first\n")
    has(script("rollback", stdin="n\n")[0], "- route second\n")


def gateway_apply_prompts_on_a_terminal_before_it_deletes() -> None:
    apply("routes: [{id: a, match: /a, to: one}, {id: b, match: /b, to: one}]")
    with tempfile.NamedTemporaryFile("w") as file:
        file.write("routes: [{id: b, match: /b, to: two}]")
        file.flush()
        has(terminal("n", "gateway", "apply", "-f", file.name, code=1), "- route a\n", "Delete the 1 entry that the file does not list? [y/N]")
        has(script("route", "ls")[0], "/a")
        has(terminal("y", "gateway", "apply", "-f", file.name), "Applied.")
        check("/a" not in script("route", "ls")[0], "the route is deleted")
        apply("routes: []")
        check("[y/N]" not in terminal("n", "gateway", "apply", "-f", file.name), "an addition needs no confirmation")
        apply("routes: [{id: a, match: /a, to: one}]")
        check("[y/N]" not in terminal("n", "gateway", "apply", "-f", file.name, "--yes"), "--yes skips the prompt")


def overlapping_subjects_name_the_other_stream() -> None:
    script("queue", "add", "MAIL", "mail.new")
    has(script("queue", "add", "POST", "mail.*", code=1)[1], "mail.* overlaps with the subjects of stream MAIL")
    script("queue", "rm", "MAIL")


def status_begins_with_services_and_streams() -> None:
    register("accounts", "accounts-1", 9001)
    apply("routes: [{id: accounts, match: /accounts, to: accounts}]")
    script("queue", "add", "BILLS", "bills.new")
    rig.wait_until("the service is listed", lambda: re.search(r"^accounts +registered +1/1 +- +/accounts$", script("status")[0], re.M))
    brief, verbose = script("status")[0], script("status", "--verbose")[0]
    check(brief.startswith("SERVICE ") and re.search(r"^BILLS +0 +0 ", brief, re.M), brief)
    for internal in ("AP store:", "COMMIT", "NATS clients connect to"):
        check(internal in verbose and internal not in brief, f"{internal}: {brief} {verbose}")
    script("queue", "rm", "BILLS")
    script("service", "deregister", "accounts", "accounts-1")


def queue_deletions_prompt_on_a_terminal_and_report() -> None:
    equal(script("queue", "add", "NOTES", "notes.*"), ("", "flotilla queue add: created stream NOTES (subjects notes.*, retention limits)\n"))
    for subject in ("notes.a", "notes.b", "notes.b"):
        script("queue", "publish", subject, "text")
    with nats_rig.Link(NODE.nats) as link:
        for name in ("mail", "audit"):
            config = {"durable_name": name, "ack_policy": "explicit"}
            check("config" in link.api(f"CONSUMER.DURABLE.CREATE.NOTES.{name}", {"stream_name": "NOTES", "config": config}), name)
    has(terminal("n", "queue", "rm", "NOTES", code=1), "delete stream NOTES (3 messages, 2 consumers)? [y/N]")
    has(terminal("", "queue", "purge", "NOTES", code=1), "delete all messages from stream NOTES (3 messages, 2 consumers)? [y/N]")
    has(terminal("n", "queue", "rm", "NOTES", "--consumer", "mail", code=1), "consumer mail of stream NOTES (3 unprocessed messages)? [y/N]")
    has(terminal("y", "queue", "rm", "NOTES", "--consumer", "mail"), "deleted consumer mail")
    has(script("queue", "rm", "NOTES", "--consumer", "mail", code=1)[1], "consumer not found")
    has(terminal("y", "queue", "purge", "NOTES", "--subject", "notes.a"), "the selected messages", "purged: 1\n")
    has(terminal("n", "queue", "purge", "NOTES", "--keep", "1", "--yes"), "purged: 1\n")
    equal(script("queue", "rm", "NOTES", "--json"), ('{"removed":true}\n', "flotilla queue rm: deleted stream NOTES (1 message, 1 consumer)\n"))
    check("[y/N]" not in terminal("y", "queue", "rm", "NOTES", code=1), "a missing stream needs no confirmation")


def keys_with_a_prefix_are_printed_and_deleted() -> None:
    for key, value in (("a/1", "one"), ("a/2", "\x1b[2J"), ("b/1", ""), ("c/1", "x")):
        script("kv", "put", key, value)
    equal(script("kv", "get", "a/", "--recurse"), ("a/1:one\na/2:\x1b[2J\n", ""))
    has(terminal("", "kv", "get", "a/", "--recurse"), "a/2:\\x1b[2J\n")
    equal([row["Key"] for row in json.loads(script("kv", "get", "a/", "--recurse", "--json")[0])], ["a/1", "a/2"])
    has(terminal("n", "kv", "delete", "", "--recurse", code=1), 'Delete 4 keys with prefix "" (the whole key/value store)? [y/N]')
    has(terminal("y", "kv", "delete", "a/", "--recurse"), "[y/N]", 'deleted 2 keys with prefix "a/"')
    has(script("kv", "get", "a/", "--recurse", code=1)[1], 'no keys found with prefix "a/"')
    has(terminal("n", "kv", "delete", "c/", "--recurse", "-y"), "deleted 1 key ")
    equal(script("kv", "get", "", "--recurse")[0], "b/1:\n")
    equal(script("kv", "delete", "b/", "--recurse"), ("", 'flotilla kv delete: deleted 1 key with prefix "b/"\n'))


def znode_changes_accept_json() -> None:
    path = json.loads(script("kv", "zk", "add", "/turn-", "--sequential", "--json")[0])["path"]
    for args in ("set", path, "mine"), ("rm", path):
        equal(script("kv", "zk", *args, "--json"), ("", ""))
    equal(json.loads(script("kv", "zk", "rm", path, "--json", code=1)[1])["exit_code"], 1)


def a_znode_command_warns_that_it_does_not_use_the_api_address() -> None:
    for servers, warns in ("", True), (f"127.0.0.1:{ZOOKEEPER}", False):
        # The missing token file ends the command before it connects.
        done = subprocess.run([PROGRAM, "kv", "zk", "ls", "/", "--token-file", "/no/such/file"], capture_output=True, text=True,
                              env={**environment(), "FLOTILLA_ZOOKEEPER": servers}, timeout=60, check=False)
        check(done.returncode != 0 and ("not FLOTILLA_ADDR" in done.stderr) == warns, done)


def a_recursive_znode_deletion_prompts_on_a_terminal_and_reports() -> None:
    for path in ("/a/b/c", "/d/e", "/f"):
        script("zk", "create", path, "--parents")
    has(terminal("n", "zk", "rm", "/a", "-r", code=1), "Delete /a recursively (3 znodes)? [y/N]")
    has(terminal("y", "zk", "rm", "/a", "-r"), "deleted 3 znodes at or below /a")
    has(terminal("n", "zk", "rm", "/d", "-r", "--yes"), "deleted 2 znodes")
    equal(script("zk", "rm", "/f", "-r"), ("", "flotilla zk rm: deleted 1 znode at or below /f\n"))
    equal(script("zk", "ls")[0], "zookeeper\n")


def deregister_removes_exactly_one_instance() -> None:
    register("cart", "cart/1 ?", 1)
    register("cart", "web", 2)
    send(NODE.http, "PUT", "/v1/catalog/register", {"Node": "far", "Address": "127.0.0.2", "Service": {"Service": "cart", "ID": "web", "Port": 3}})
    send(EUREKA, "POST", "/eureka/apps/cart", {"instance": {
        "instanceId": "double", "app": "cart", "hostName": "127.0.0.1", "ipAddr": "127.0.0.1", "status": "UP",
        "port": {"$": 1, "@enabled": "true"}, "dataCenterInfo": {"name": "MyOwn"}}})
    wait_until("all are registered", lambda: "has 4 matching instances" in script("service", "deregister", "cart", code=1)[1])
    has(script("service", "deregister", "cart", "web", code=1)[1], "has 2 matching instances", "--node")
    has(script("service", "deregister", "cart", "other", code=1)[1], "no matching instance")
    has(terminal("n", "service", "deregister", "cart", "double", code=1), "Deregister instance double of service cart (127.0.0.1:1)? [y/N]")
    has(terminal("y", "service", "deregister", "cart", "double"), "Deregistered instance double")
    has(script("service", "deregister", "cart", "web", "--node", "far")[0], "127.0.0.2:3")
    has(script("service", "deregister", "cart", "cart/1 ?")[0], "127.0.0.1:1")
    wait_until("one is left", lambda: len(json.loads(script("service", "cart", "--json")[0])["instances"]) == 1)
    equal(json.loads(script("service", "deregister", "cart", "--json")[0])["port"], 2)
    script("service", "cart", code=1)


def a_mistyped_service_name_gets_a_suggestion() -> None:
    register("orders", "orders-1", 1)
    hint = 'did you mean "orders"?'
    for line, code in (("services ordres", 1), ("service ordres", 1), ("service deregister ordres", 1), ("service history ordres", 0),
                       ("service mode ordres default", 0), ("breaker auto ordres", 0), ("route add --path /o --service ordres", 0)):
        has(script(*line.split(), code=code)[1], hint)
    has(script("gateway", "diff", "-f", "-", stdin="routes: [{match: /x, to: ordres}]")[1], hint)
    equal(script("service", "mode", "ORDERS", "default"), ("", ""))
    check("did you mean" not in script("service", "warehouse", code=1)[1], "an unrelated name gets no suggestion")


def a_removal_is_not_reported_on_standard_output() -> None:
    script("rules", "set", "down", "up == 0")
    equal(script("rules", "rm", "down"), ("", "Removed alerting rule down\n"))


def ls_lists_services_unless_one_has_that_name() -> None:
    register("shelf", "shelf-1", 1)
    for args in (["service", "ls"], ["service", "list"], ["services", "ls"]):
        has(script(*args)[0], "shelf")
    register("list", "list-1", 2)
    for command in ("service", "services"):
        has(script(command, "list")[0], "list-1")
    for command in ("breaker", "breakers"):
        script(command, "list")


CASES = [gateway_apply_prompts_on_a_terminal_before_it_deletes, overlapping_subjects_name_the_other_stream, status_begins_with_services_and_streams,
         gateway_commands_keep_their_top_level_spellings, a_gateway_rollback_prints_the_same_changes_as_a_diff,
         rollback_without_a_service_prompts_on_a_terminal, queue_deletions_prompt_on_a_terminal_and_report,
         keys_with_a_prefix_are_printed_and_deleted, a_recursive_znode_deletion_prompts_on_a_terminal_and_reports,
         znode_changes_accept_json, a_znode_command_warns_that_it_does_not_use_the_api_address,
         deregister_removes_exactly_one_instance, a_mistyped_service_name_gets_a_suggestion,
         a_removal_is_not_reported_on_standard_output, ls_lists_services_unless_one_has_that_name]

with Cluster(PROGRAM, size=1) as CLUSTER:
    CLUSTER.wait_ready()
    NODE = CLUSTER.nodes[0]
    STATUS = rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES)
sys.exit(STATUS)
