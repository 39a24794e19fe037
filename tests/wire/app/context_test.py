#!/usr/bin/env python3
"""Contexts: saving and sharing them, failover between their nodes, and the errors of commands.

context_test.py FLOTILLA: prints TAP. tokens_commands_test.py runs every command through a context.
"""

import contextlib
import http.server
import json
import os
import pathlib
import pty
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates  # noqa: E402
import fleet_rig  # noqa: E402
import limits  # noqa: E402
import rig  # noqa: E402
from rig import check, run_cases, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()


def environment(**more: str) -> dict[str, str]:
    return {"PATH": os.environ["PATH"], "XDG_CONFIG_HOME": str(DIR / "config"),
            **{name: value for name, value in os.environ.items() if name.endswith("SAN_OPTIONS")}, **more}


def run(*args: object, code: int | None = 0, stdin: str = "", **more: str) -> subprocess.CompletedProcess[str]:
    done = subprocess.run([PROGRAM, *map(str, args)], cwd=DIR, env=environment(**more), input=stdin, capture_output=True, text=True,
                          timeout=120, check=False)
    check(code in (None, done.returncode), f"{args}: {done.returncode} {done.stdout[-1000:]!r} {done.stderr!r}")
    return done


def fails(text: str, *args: object, code: int = 1, stdin: str = "", **more: str) -> None:
    error = run(*args, code=code, stdin=stdin, **more).stderr
    check(text in error, f"{args}: {error}")


def add(name: str, *addresses: str, ca: str = "") -> dict[str, str]:
    """Saves a context with the management token, and returns the variable that selects it."""
    run("context", "add", name, "--addr", ",".join(addresses), "--token-file", "root.token", *(["--ca-file", ca] if ca else []))
    run("context", "use", "shop")
    return {"FLOTILLA_CONTEXT": name}


def export(*flags: str) -> tuple[dict[str, str], str]:
    exported = json.loads(run("context", "export", "--json", *flags).stdout)
    return {"FLOTILLA_CONTEXT": exported["context"]}, exported["token_id"]


@contextlib.contextmanager
def running(*args: str, **more: str) -> Iterator[tuple[subprocess.Popen[bytes], pathlib.Path]]:
    output = DIR / f"{args[0]}.out"
    with output.open("wb") as out, subprocess.Popen([PROGRAM, *args], cwd=DIR, env=environment(**more), stdin=subprocess.DEVNULL,
                                                    stdout=out, stderr=out) as process:
        try:
            yield process, output
        finally:
            process.kill()


class FakeNode(http.server.ThreadingHTTPServer):
    """Reports `leader` to probes. It drops other requests, or rejects them with `reason`, or accepts them."""

    def __init__(self, leader: str = "n1:8300", reason: str = "", drops: bool = False) -> None:
        self.requests: list[tuple[str, str | None]] = []
        requests = self.requests

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.rfile.read(int(self.headers.get("Content-Length", 0)))
                is_probe = self.path == "/v1/status/leader"
                if not is_probe or "X-Consul-Token" in self.headers:
                    requests.append((self.command, self.headers["X-Consul-Token"]))
                if is_probe or not drops:
                    body = json.dumps(leader if is_probe else True).encode()
                    self.send_response(503 if reason and not is_probe else 200)
                    self.send_header("X-Flotilla-Reason", "" if is_probe else reason)
                    self.send_header("Content-Length", str(len(body)))
                    self.end_headers()
                    self.wfile.write(body)

            do_PUT = do_GET

            def log_message(self, *_: object) -> None:
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, args=(3600,), daemon=True).start()


def contexts_are_private_and_validated() -> None:
    folder = DIR / "config/flotilla"
    modes = {path.stat().st_mode & 0o077 for path in [folder, *folder.rglob("*")]}
    check(modes == {0}, modes)
    listed = run("context", "ls", "--json").stdout
    check([row["name"] for row in json.loads(listed) if row["current"]] == ["shop"] and TOKEN not in listed, listed)
    longest, most = "n" * limits.value("CONTEXT_NAME_MAX"), ",".join(["https://a"] * limits.value("CONTEXT_ADDRS_MAX"))
    (DIR / "large.pem").write_text((DIR / "ca.pem").read_text().ljust(limits.value("CONTEXT_BYTES_MAX") - 10))
    for text, args in (("plain text", ["x", "--addr", "a.example:8500", "--token-file", "root.token"]), ("name", ["../x", "--addr", "a"]),
                       ("name", [longest + "n", "--addr", "a"]), ("reserved", ["local", "--addr", "a"]), ("at most", ["x", "--addr", most + ",https://a"]),
                       ("private key", ["x", "--addr", "https://a", "--ca-file", "ca.key"]), ("address 2", ["x", "--addr", "a,"]),
                       ("at most", ["x", "--addr", "https://a", "--ca-file", "large.pem"])):
        fails(text, "context", "add", *args, code=2)
    run("context", "add", longest, "--addr", most)
    run("context", "rm", longest)
    check(json.loads(run("context", "ls", "--json").stdout)[0] == {"name": "local", "current": True, "addresses": ["127.0.0.1:8500"]}, "local")
    run("context", "use", "shop")
    fails('no context "shpo"', "status", "--context", "shpo", code=2)
    fails("corrupt", "status", code=2, FLOTILLA_CONTEXT="flotilla-context:e30=")


def the_token_stays_within_the_context() -> None:
    inside, outside = FakeNode(), FakeNode()
    context = add("fake", inside.address)
    run("kv", "put", "a", "1", "--addr", outside.address, **context)
    run("kv", "put", "a", "1", FLOTILLA_ADDR=outside.address, **context)
    run("kv", "put", "a", "1", "--addr", inside.address, **context)
    run("kv", "put", "a", "1", "--context", "fake", FLOTILLA_ADDR=outside.address)
    fails("is not an address of the context", "kv", "put", "a", "1", "--context", "fake", "--addr", outside.address, code=2)
    check(outside.requests == [("PUT", None)] * 2 and inside.requests == [("PUT", TOKEN)] * 2, (outside.requests, inside.requests))


def requests_pass_dead_silent_and_leaderless_nodes() -> None:
    leaderless, rejecting, good = FakeNode(leader=""), FakeNode(reason="no_leader"), FakeNode()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        bad = [f"127.0.0.1:{rig.free_ports(1)[0]}", f"127.0.0.1:{silent.getsockname()[1]}"]
        run("kv", "put", "a", "1", **add("fake", *bad, leaderless.address, rejecting.address, good.address))
        check(leaderless.requests == [] and good.requests == [("PUT", TOKEN)], (leaderless.requests, good.requests))
        fails('no node of the context "fake" responds', "kv", "put", "a", "1", "--timeout", "1", code=3, **add("fake", *bad))


def a_lost_read_is_repeated_but_a_lost_write_is_not() -> None:
    first, second = FakeNode(drops=True), FakeNode(drops=True)
    context = add("fake", first.address, second.address)
    fails("may have been applied", "kv", "put", "a", "1", code=3, **context)
    check(first.requests + second.requests == [("PUT", TOKEN)], (first.requests, second.requests))
    run("kv", "get", "a", code=3, **context)
    check(("GET", TOKEN) in first.requests and ("GET", TOKEN) in second.requests, (first.requests, second.requests))


def tls_errors_name_their_cause() -> None:
    plain, secure = f"127.0.0.1:{FLEET.nodes[0].http}", ADDRESSES[0]
    certificates.certificate(DIR, "other")
    fails("not from the context's CA", "status", code=3, **add("bad", *ADDRESSES, ca="other.pem"))
    fails("http-names", "status", code=3, **add("bad", secure.replace("127.0.0.1", "localhost"), ca="ca.pem"))
    fails("unknown CA", "status", "--addr", secure, code=3, FLOTILLA_CONTEXT="local", FLOTILLA_TLS_SERVERS="other.pem")
    fails("serves plain HTTP", "status", "--addr", f"https://{plain}", code=3, FLOTILLA_TLS_SERVERS="ca.pem")
    fails("requires TLS", "status", "--addr", secure.removeprefix("https://"), code=3)


def a_missing_token_is_named() -> None:
    run("kv", "put", "hidden", "1")
    for command, code in (("services", 0), ("kv ls", 0), ("kv export", 0), ("config ls", 0), ("ps", 1), ("route ls", 1)):
        fails("no token was sent", *command.split(), "--addr", f"127.0.0.1:{FLEET.nodes[0].http}", code=code)
    check(run("kv", "ls", "none/").stderr == "", "a list that is really empty has a note")
    fails("FLOTILLA_TOKEN was sent instead", "ps", FLOTILLA_TOKEN="wrong")


def errors_are_json_with_the_flag() -> None:
    for args, code, text in ((["kv", "get", "absent"], 1, "not found"), (["kv", "get"], 2, "missing argument"), (["kv", "get", "--bad"], 2, "--bad"),
                             (["stauts"], 2, "unknown command"), (["deploy", "absent.yaml"], 1, "absent.yaml"), (["zk", "get", "/absent"], 1, "/absent"),
                             (["status", "--addr", f"127.0.0.1:{rig.free_ports(1)[0]}"], 3, "refused")):
        done = run(*args, "--json", code=code)
        error = json.loads(done.stderr.splitlines()[-1])
        check(done.stdout == "" and text in error["error"] and error["exit_code"] == code, done)
    error = json.loads(run("--json", "ps", code=1, FLOTILLA_TOKEN="wrong").stderr.splitlines()[-1])
    check(error["reason"] == "unknown_token" and error["command"] == "flotilla ps" and "next" in error, error)
    write_service("untested", test={"gate": "exit 7"})
    error = json.loads(run("deploy", "untested", "--json", code=1).stderr.splitlines()[-1])
    check("release 1 of untested" in error["error"], error)


def declined_prompt(*args: str) -> bytes:
    ours, theirs = pty.openpty()
    os.write(ours, b"n\n")
    subprocess.run([PROGRAM, *args], env=environment(), stdin=theirs, stderr=theirs, timeout=60, check=False)
    os.close(theirs)
    shown = b""
    with contextlib.suppress(OSError):  # EIO: all was read
        while part := os.read(ours, 65536):
            shown += part
    os.close(ours)
    return shown


def prompts_name_the_context() -> None:
    for args, text in ((["kv", "delete", "", "--recurse", "--json"], b"Delete"), (["settings", "reset", "groups.ca"], b"Replace the cluster's CA")):
        shown = declined_prompt(*args)
        check(b"Context shop: " + text in shown, shown)


def queue_and_zk_go_through_the_api() -> None:
    run("queue", "add", "ORDERS", "orders.>")
    large = "x" * (700_000 // rig.SLOWDOWN)
    run("zk", "create", "/large", "-", stdin=large)
    check(run("zk", "get", "/large").stdout == large and "ORDERS" in run("queue", "ls").stdout, "the data differs")
    for listener in ("nats", "zookeeper"):
        check(rig.ask(FLEET.nodes[0].http, "GET", f"/v1/flotilla/relay/{listener}").status == 403, "the relay needs no token")


def a_relayed_client_matches_no_ip_acl() -> None:
    run("zk", "create", "/local", "hidden", "--acl", "ip:127.0.0.0/8:r")
    check(run("zk", "get", "/local", "--zookeeper", f"127.0.0.1:{PORTS[2]}", FLOTILLA_TOKEN=TOKEN).stdout == "hidden", "a local client")
    check("hidden" not in run("zk", "get", "/local", code=1).stdout, "a relayed client")


def a_context_that_hides_a_local_node_is_announced() -> None:
    (DIR / "systemctl").write_text("#!/bin/sh\necho 'ExecStart={ path=/usr/bin/flotilla }'")
    (DIR / "systemctl").chmod(0o755)
    fails("cron jobs now go to", "context", "use", "shop", code=0, PATH=str(DIR))


def write_service(name: str, **fields: object) -> None:
    (DIR / name).mkdir(exist_ok=True)
    (DIR / name / "run.sh").write_text("i=0; while sleep 0.2; do echo tick $((i += 1)); done")
    (DIR / name / "flotilla.yaml").write_text(json.dumps({"name": name, "dir": ".", "run": "exec sh run.sh", "rollout": fleet_rig.AT_ONCE,
                                                          "health": {"ready": {"run": "true"}}, "stop": {"drain": "0s"}, **fields}))


def exported_contexts_do_their_job_and_no_more() -> None:
    deployer, token_id = export("--access", "deploy", "--ttl", "1h")
    reader, _ = export("--access", "read-only")
    write_service("web", route="shop.example")
    output = run("deploy", "web", **deployer)
    check("context shop" in output.stdout and "denied" not in output.stdout + output.stderr, output)
    for context in (deployer, reader):
        wait_until("the logs arrive", lambda context=context: "tick" in run("logs", "web", code=None, **context).stdout)
        run("status", **context)
        for command in ("kv put a 1", "access token ls", "context export --access admin", "snapshot save x.snap", "queue ls", "settings reset x"):
            fails('context "shop" lacks this permission', *command.split(), **context)
    fails("lacks this permission", "stop", "web", **reader)
    run("access", "token", "ls", **export("--access", "admin")[0])
    fails("may not read", "kv", "ls", code=0, **deployer)
    run("zk", "ls", "/", **reader)
    fails("already exists", "context", "import", stdin=reader["FLOTILLA_CONTEXT"])
    wrapped = reader["FLOTILLA_CONTEXT"][:76] + "\r\n  " + reader["FLOTILLA_CONTEXT"][76:]
    run("context", "import", stdin=wrapped + "\r\n", XDG_CONFIG_HOME=str(DIR / "colleague"))
    check("web" in run("ps", XDG_CONFIG_HOME=str(DIR / "colleague")).stdout, "the colleague sees no service")
    run("access", "token", "rm", token_id)
    wait_until("the token is revoked", lambda: "has expired or was deleted" in run("ps", code=None, **deployer).stderr)
    fails("has expired or was deleted", "status", code=0, **deployer)


def a_context_follows_the_members() -> None:
    def addresses(name: str) -> set[str]:
        run("kv", "ls", FLOTILLA_CONTEXT=name)
        return set(json.loads((DIR / f"config/flotilla/contexts/{name}.json").read_text())["addrs"].split(","))

    http, peer, gateway, tls, unused = rig.free_ports(5)
    tunnel, added = f"https://127.0.0.1:{unused}", f"https://127.0.0.1:{tls}"
    add("following", ADDRESSES[0], tunnel, ca="ca.pem")
    add("exported", ADDRESSES[0], ca="ca.pem")
    add("operator", ADDRESSES[0], ca="ca.pem")
    saved = DIR / "config/flotilla/contexts/operator.json"
    saved.write_text(json.dumps({**json.loads(saved.read_text()), "machines": "root@a"}))
    add("plain", f"127.0.0.1:{FLEET.nodes[0].http}")
    node = rig.Node(PROGRAM, 4, [http, peer, gateway], DIR / "d4", None)
    node.start(id=None, name="fourth", join=f"127.0.0.1:{FLEET.nodes[0].peer}", non_voter=True, secret_file=DIR / "secret",
               http_tls=f"127.0.0.1:{tls}", tls_certificate=DIR / "node.pem", tls_key=DIR / "node.key")
    try:
        wait_until("the context has all members", lambda: addresses("following") == {*ADDRESSES, tunnel, added}, 60, 0.1)
        check(len(addresses("plain")) == 1, "a context without a member's address has changed")
        check("the ssh destinations root@a" in run("kv", "ls", FLOTILLA_CONTEXT="operator").stderr, "stale destinations have no warning")
        line, _ = export("--access", "read-only", "--context", "exported")  # the first use of this context
        run("members", "rm", "fourth", "--yes")
        wait_until("the context loses the member", lambda: addresses("following") == {*ADDRESSES, tunnel}, 60, 0.1)
        check("no longer uses" in run("kv", "ls", **line).stderr, "an exported context has no warning")
    finally:
        node.kill()


def logs_and_deploy_continue_on_another_node() -> None:
    first, *others = FLEET.nodes
    write_service("slow", run="echo started; exec sleep 600", health={"ready": {"run": f"test -e {DIR}/ready"}},
                  place={"require": ["node=n2"]})
    with running("logs", "slow", "-f") as (_, logs), running("deploy", "slow") as (deploy, progress):
        wait_until("the service has started", lambda: "started" in logs.read_text() and "release 1" in progress.read_text(), 60)
        first.kill()  # commands try the first address first
        (DIR / "ready").touch()
        check(deploy.wait(120) == 0, progress.read_text())
        line = {"streams": [{"stream": {"service_name": "slow"}, "values": [[str(time.time_ns()), "afterwards"]]}]}
        rig.ask(others[0].http, "POST", "/loki/api/v1/push", json.dumps(line), {"X-Consul-Token": TOKEN, "Content-Type": "application/json"})
        wait_until("the new line is shown", lambda: "afterwards" in logs.read_text(), 60)


def node_flags(number: int) -> dict[str, object]:
    tls, nats, zookeeper = PORTS[3 * number - 3:3 * number]
    return {"http_tls": f"127.0.0.1:{tls}", "tls_certificate": DIR / "node.pem", "tls_key": DIR / "node.key", "nats": f"127.0.0.1:{nats}",
            "zookeeper": f"127.0.0.1:{zookeeper}", "secret_file": DIR / "secret"}


if __name__ == "__main__":
    PORTS = rig.free_ports(9)
    ADDRESSES = [f"https://127.0.0.1:{port}" for port in PORTS[::3]]
    FLEET = fleet_rig.Fleet(PROGRAM, flags=node_flags)
    DIR = FLEET.root
    DIR.chmod(0o755)
    certificates.certificate(DIR, "node", certificates.certificate(DIR, "ca"))
    run("secret", "new", "secret")
    with FLEET:
        FLEET.deploy("first", job={}, run="true")  # only the cluster's owner may deploy first
        run("access", "init", "--save", "root.token", "--secret-file", "secret", "--addr", f"127.0.0.1:{FLEET.nodes[0].http}")
        TOKEN = (DIR / "root.token").read_text().strip()
        add("shop", *ADDRESSES, ca="ca.pem")
        sys.exit(run_cases([contexts_are_private_and_validated, the_token_stays_within_the_context, requests_pass_dead_silent_and_leaderless_nodes,
                            a_lost_read_is_repeated_but_a_lost_write_is_not, tls_errors_name_their_cause, a_missing_token_is_named,
                            errors_are_json_with_the_flag, prompts_name_the_context, queue_and_zk_go_through_the_api,
                            a_relayed_client_matches_no_ip_acl, a_context_that_hides_a_local_node_is_announced,
                            exported_contexts_do_their_job_and_no_more, a_context_follows_the_members, logs_and_deploy_continue_on_another_node]))
