#!/usr/bin/env python3
"""Every kind of check, run by real nodes against servers and programs of this test: checks_test.py PROGRAM [CASE...]."""

import http.server
import itertools
import json
import os
import pathlib
import re
import signal
import socket
import socketserver
import ssl
import subprocess
import sys
import threading
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1] / "lib"))
from certificates import certificate  # noqa: E402
from rig import Cluster, ask, check, die_with_parent, free_ports, run_cases, wait_until  # noqa: E402

shared = {}


def put(node, path, body=None):
    return ask(node.http, "PUT", "/v1/agent/" + path, body and json.dumps(body))


def add(node, name, **definition):
    timing = {} if {"TTL", "AliasNode", "AliasService"} & definition.keys() else {"Interval": "200ms"}
    answer = put(node, "check/register", {"Name": name, **timing, **definition})
    check(answer.status == 200, f"{name}: {answer.status} {answer.text()}")


def shown(node, name):
    return {row["CheckID"]: row for row in ask(node.http, "GET", "/v1/health/state/any?stale").json()}.get(name)


def becomes(node, name, status, part):
    seen = []

    def right():
        seen[:] = [shown(node, name)]
        return seen[0] and seen[0]["Status"] == status and part in seen[0]["Output"] and seen[0]

    try:
        return wait_until(f"{name} is {status} with {part!r}", right)
    except Exception as failure:
        raise AssertionError(f"{failure}: {seen}") from None


def judged(*rows, node=None):
    """Rows of definition, status and a part of the output, all run side by side; returns the checks."""
    node = node or shared["nodes"][0]
    for number, (definition, _, _) in enumerate(rows):
        add(node, f"row-{number}", **definition)
    found = [becomes(node, f"row-{number}", status, part) for number, (_, status, part) in enumerate(rows)]
    for number in range(len(rows)):
        put(node, f"check/deregister/row-{number}")
    return found


class Pages(http.server.ThreadingHTTPServer):
    """Tells the request's head; /to/URL has moved there."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.server.requests.append((self.path, time.monotonic()))
            self.server.headers = self.headers
            body = str(self.headers).encode()
            self.send_response(302 if self.path.startswith("/to/") else 200)
            self.send_header("Location", self.path[4:])
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    request_queue_size = 256

    def __init__(self, secure=False, ciphers=None):
        super().__init__(("127.0.0.1", free_ports(1)[0]), Pages.Handler)
        self.requests, self.at = [], f"127.0.0.1:{self.server_port}"
        if secure:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(shared["own"]["pem"], shared["own"]["key"])
            if ciphers:
                context.maximum_version = ssl.TLSVersion.TLSv1_2
                context.set_ciphers(ciphers)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        pass


class Scripted(socketserver.ThreadingTCPServer):
    """Responds to the request for /N with the bytes `responses[N]`, and keeps the connection open until the client closes it."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            head = b"".join(itertools.takewhile(bytes.strip, self.rfile))
            self.wfile.write(self.server.responses[int(re.search(rb" /(\d+)", head)[1])].replace(b"HEAD", head))
            self.rfile.read()

    allow_reuse_address, daemon_threads, request_queue_size = True, True, 256

    def __init__(self, responses):
        super().__init__(("127.0.0.1", free_ports(1)[0]), Scripted.Handler)
        self.responses, self.at = responses, f"127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        pass


def http_checks_accept_the_responses_that_consul_accepts():
    ok, fine = b"HTTP/1.1 200 OK\r\n", b"Content-Length: 4\r\n\r\nfine"
    rows = [(b"HTTP/1.0 200\nContent-Length: 4\n\nfine", "passing", "fine"),
            (b"HTTP/1.1  204  No Content\r\n\r\n", "passing", "204"),
            (ok + b"Odd Name : x\r\nFolded: a\r\n b\r\nContent-Length: 4\r\n" + fine, "passing", "fine"),
            (ok + b"Large: " + b"x" * 300_000 + b"\r\n" + b"Many: x\r\n" * 1000 + fine, "passing", "fine"),
            (b"HTTP/1.1 103 Early Hints\r\n\r\n" * 20 + ok + fine, "passing", "fine"),
            (ok + b"Content-Length: 9\r\nTransfer-Encoding: Chunked\r\n\r\n4\r\nfine\r\n0\r\n\r\n", "passing", "Output: fine"),
            (ok + b"Transfer-Encoding: chunked\r\n\r\nnot a chunk\r\n", "passing", "200 OK"),
            (ok + b"Content-Length: 99\r\n\r\nshort", "passing", "short"),
            (ok + b"\r\nendless", "passing", "endless"),
            (ok + b"\r\n" + b"large" * 500_000, "passing", "largelarge"),
            (ok + b"Content-Encoding: gzip\r\n" + fine, "passing", "200 OK"),
            (b"HTTP/1.1 429 Slow\n\nwait", "warning", "429"),
            (b"HTTP/1.1 101 Switching Protocols\r\n\r\n", "critical", "101"),
            (b"HTTP/1.1 302 Found\r\n" + fine, "critical", "302"),
            (b"HTTP/1.1 2000 OK\r\n" + fine, "critical", "not valid HTTP")]
    with Scripted([response for response, _, _ in rows] + [ok + b"\r\nHEAD"]) as server:
        echo = f"{server.at}/{len(rows)}"
        judged(*(({"HTTP": f"http://{server.at}/{number}"}, status, part) for number, (_, status, part) in enumerate(rows)),
               ({"HTTP": f"HTTP://{echo}/a b/\u00e9?q=|#top", "Method": "PROPFIND"}, "passing", f"PROPFIND /{len(rows)}/a%20b/%C3%A9?q=| HTTP/1.1"),
               ({"HTTP": f"http://{echo}", "Method": "post", "Header": {"A": [" b "]}}, "passing", "A: b\r\n"),
               ({"HTTP": f"http://{echo}"}, "passing", "Connection: close"))
        server.shutdown()


def http_checks_identify_themselves_and_keep_secrets_from_other_hosts():
    plain, secure, other = shared["plain"], shared["secure"], Pages()
    login = {"Header": {"Authorization": ["secret"], "Team": ["a"]}}
    rows = judged(
        ({"HTTP": f"https://{secure.at}/to/http://{plain.at}/", **login}, "passing", "Team: a"),
        ({"HTTP": f"http://{plain.at}/to///localhost:{other.server_port}/a/../b/./c", **login}, "passing", "200 OK Output: (not shown"),
        ({"HTTP": f"http://{plain.at}/"}, "passing", "User-Agent: Consul Health Check\nAccept: text/plain, text/*, */*"),
        ({"HTTP": f"http://{plain.at}/", "Header": {"user-agent": ["mine"]}}, "passing", f"{plain.at}\nuser-agent: mine\nAccept"),
        ({"HTTP": f"http://{plain.at}/to/HTTPS://{secure.at}/", **login}, "passing", f"Host: {secure.at}\nAuthorization: secret"),
        ({"HTTP": f"http://{plain.at}/to/http://a:b@{plain.at}/"}, "passing", "Authorization: Basic YTpi"),
        ({"HTTP": f"https://{Pages(True, 'ECDHE+AES+SHA1').at}/"}, "passing", "200 OK"))
    check("secret" not in rows[0]["Output"] and other.requests[0][0] == "/b/c" and "Authorization" not in other.headers, (rows[0], other.requests))
    row, = judged(({"HTTP": f"http://{plain.at}/", "OutputMaxSize": 7}, "passing", "200 OK"))
    check(row["Output"] == f"HTTP GET http://{plain.at}/: 200 OK Output: Host: 1", row["Output"])


def a_service_is_not_deregistered_before_the_minimum_time():
    node = shared["nodes"][0]

    def register(name):
        put(node, "service/register", {"Name": name, "Check": {"TTL": "1h", "DeregisterCriticalServiceAfter": "1ms"}})
        return lambda: name in ask(node.http, "GET", "/v1/agent/services").json()

    is_kept = register("kept")
    put(node, "check/fail/service:kept?note=down")
    becomes(node, "service:kept", "critical", "down")
    ask(node.http, "PUT", "/v1/flotilla/settings/checks.deregister_min_ms", json.dumps({"value": "500"}))
    is_there = register("removed")
    wait_until("the later service is deregistered", lambda: not is_there())
    check(is_kept(), "the default minimum is a minute")
    put(node, "service/deregister/kept")


def grpc_and_h2ping_plain_and_over_tls():
    plain, secure, nobody = (f"127.0.0.1:{port}" for port in free_ports(3))
    command = ["node", HERE.parent / "clients" / "health_h2.js", plain.split(":")[1], secure.split(":")[1], shared["own"]["key"], shared["own"]["pem"]]
    with subprocess.Popen(command, stdout=subprocess.PIPE, preexec_fn=die_with_parent) as server:
        try:
            server.stdout.readline()
            rows = judged(
                ({"GRPC": plain}, "passing", f"gRPC check {plain}: success"),
                ({"H2PING": secure}, "passing", "HTTP2 ping was successful"),
                *(({"GRPC": f"{plain}/{name}"}, "critical", part) for name, part in (
                    ("down", "serving status: NOT_SERVING"), ("unknown", "serving status: UNKNOWN"), ("reset", "ENHANCE_YOUR_CALM"),
                    ("other", "code = NotFound desc = unknown service"), ("page", "HTTP 404"), ("torn", "not a gRPC health"),
                    ("huge", "not a gRPC health"))),
                ({"HTTP": f"https://{secure}/page", "Method": "POST", "Body": "over h2"}, "passing", "200 OK Output: POST over h2"),
                ({"GRPC": f"{plain}/slow", "Timeout": "10s"}, "passing", "success"),
                ({"GRPC": f"{plain}/later"}, "passing", "success"),
                ({"GRPC": f"{plain}/silent", "Timeout": "300ms"}, "critical", "timed out waiting for a response"),
                ({"GRPC": f"{secure}/up", "GRPCUseTLS": True}, "passing", "success"),
                ({"GRPC": secure, "GRPCUseTLS": True, "TLSServerName": "other.example"}, "critical", "hostname mismatch"),
                ({"GRPC": secure, "GRPCUseTLS": True, "TLSServerName": "other.example", "TLSSkipVerify": True}, "passing", "success"),
                ({"GRPC": nobody}, "critical", "refused"),
                ({"GRPC": shared["plain"].at}, "critical", "gRPC check"),
                ({"H2PING": plain, "H2PingUseTLS": False}, "passing", "HTTP2 ping was successful"),
                ({"H2PING": shared["secure"].at}, "critical", "HTTP2 ping"),
                ({"H2PING": plain}, "critical", "TLS"))
        finally:
            server.kill()
    check([(row["Type"], row["Definition"].get("GRPC"), row["Definition"].get("H2PingUseTLS")) for row in rows[:2]] ==
          [("grpc", plain, None), ("h2ping", None, True)], rows[:2])


def udp_fails_only_when_it_is_refused():
    with socket.socket(type=socket.SOCK_DGRAM) as silent, socket.socket(type=socket.SOCK_DGRAM) as echo:
        ports = free_ports(3)
        silent.bind(("127.0.0.1", ports[0]))
        echo.bind(("127.0.0.1", ports[1]))
        threading.Thread(target=lambda: echo.sendto(b"here", echo.recvfrom(1)[1]), daemon=True).start()
        judged(({"UDP": f"127.0.0.1:{ports[0]}", "Timeout": "200ms"}, "passing", f"UDP connect 127.0.0.1:{ports[0]}: Success"),
               ({"UDP": f"127.0.0.1:{ports[1]}", "Timeout": "1h"}, "passing", "Success"),
               ({"UDP": f"127.0.0.1:{ports[2]}", "Timeout": "1h"}, "critical", "refused"))


def is_alive(pid_file):
    try:
        return pathlib.Path(f"/proc/{int(pid_file.read_text())}/stat").read_text().split()[2] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def scripts_are_judged_bounded_and_killed():
    def sh(line, **more):
        return {"Args": ["sh", "-c", line], **more}

    node, late, stopped = shared["nodes"][0], shared["root"] / "late", shared["root"] / "stopped"
    rows = judged((sh("echo out; echo err >&2; echo [$FLOTILLA_HIDDEN] [$SHOWN]"), "passing", "out\nerr\n[] [yes]\n"),
                  (sh("echo so so; exit 1"), "warning", "so so"), (sh("echo bad; exit 2"), "critical", "bad"),
                  (sh("echo dies; kill -9 $$"), "critical", "dies"),
                  ({"ScriptArgs": ["echo", "$HOME; a", "", "b"]}, "passing", "$HOME; a  b\n"),
                  ({"Args": ["no-such-program-here"]}, "critical", "No such file"),
                  (sh("seq 100000", Interval="1h"), "passing", "\n100000\n"),
                  (sh("seq 100", OutputMaxSize=7), "passing", "Captured 7 of 292 bytes\n...\n99\n100\n"),
                  ({"Args": ["yes"], "Timeout": "200ms", "Interval": "1h"}, "critical", "Timed out (0.2s) running check\n\nCaptured 4096 of"),
                  (sh(f"test -e {late} || {{ sleep 600 & echo $! >{late}; }}; sleep 600", Timeout="1s"), "critical", "Timed out"))
    check(rows[0]["Type"] == "script" and "echo" not in json.dumps(rows[0]), rows[0])
    wait_until("its children go with it", lambda: not is_alive(late))
    add(node, "stopped", **sh(f"echo $$ >{stopped}.new; mv {stopped}.new {stopped}; exec sleep 600", Timeout="1h"))
    wait_until("it runs", stopped.exists)
    put(node, "check/deregister/stopped")
    wait_until("it goes with its check", lambda: not is_alive(stopped))


def docker_checks_run_in_their_container():
    docker = shared["root"] / "bin" / "docker"
    docker.parent.mkdir()
    docker.write_text("""#!/bin/sh
case "$1 $5" in
"inspect missing") echo "No such object" >&2; exit 1;;
inspect*) echo "$5";;
*) shift 2; echo "in $1"; shift; exec "$@";;
esac
""")
    docker.chmod(0o755)
    judged(({"DockerContainerID": "running", "Shell": "/bin/sh", "Args": ["echo", "a  b"]}, "passing", "in running\na  b\n"),
           ({"DockerContainerID": "running", "Args": ["false"]}, "warning", "in running"),
           ({"DockerContainerID": "exited", "Args": ["true"]}, "critical", "container exited is exited"),
           ({"DockerContainerID": "missing", "Args": ["true"]}, "critical", "No such object"))


def more_scripts_than_may_run_wait_for_their_turn():
    node, folder = shared["nodes"][0], shared["root"] / "turns"
    folder.mkdir()
    script = {"Args": ["sh", "-c", f": >{folder}/$$; exec sleep 600"], "Interval": "200ms", "Timeout": "1h"}
    put(node, "service/register", {"Name": "crowd", "Checks": [script] * 64})
    wait_until("all run", lambda: len(list(folder.iterdir())) == 64)
    add(node, "behind", Args=["echo", "now"], Status="warning", Interval="1ms")
    judged(({"TCP": shared["plain"].at}, "passing", "Success"))  # others do not wait
    check(shown(node, "behind")["Status"] == "warning", "it has not been run")
    put(node, "service/deregister/crowd")
    becomes(node, "behind", "passing", "now")
    put(node, "check/deregister/behind")


def no_script_runs_where_it_is_not_allowed():
    allows, refuses, mark = shared["nodes"][0], shared["nodes"][1], shared["root"] / "ran"
    script = {"Name": "s", "Args": ["touch", str(mark)], "Interval": "200ms"}
    for path, body in (("check/register", script), ("service/register", {"Name": "s", "Check": script})):
        answer = put(refuses, path, body)
        check(answer.status == 500 and "Scripts are disabled" in answer.text(), answer.text())
    put(refuses, "service/register", {"Name": "there"})
    wait_until("it is known", lambda: ask(allows.http, "GET", "/v1/catalog/service/there").json())
    add(allows, "s", ServiceID="there", Args=script["Args"])
    becomes(allows, "s", "critical", "Scripts are disabled")
    check(not mark.exists(), "it has run")
    put(refuses, "service/deregister/there")


def an_alias_follows_a_service_or_a_node():
    one, two = shared["nodes"][:2]
    add(one, "far", AliasNode="n2", AliasService="db")
    add(two, "near", AliasService="db")
    becomes(one, "far", "critical", "Service db could not be found on node n2")
    put(two, "service/register", {"Name": "db"})
    becomes(one, "far", "passing", "All checks passing.")
    add(two, "beat", ServiceID="db", TTL="1h", Status="passing")
    for verb, status in (("warn", "warning"), ("fail", "critical"), ("pass", "passing")):
        put(two, f"check/{verb}/beat?note=because")
        for name in ("near", "far"):
            becomes(one, name, status, "All checks" if verb == "pass" else "Aliased check")
    put(two, "service/deregister/db")
    becomes(one, "near", "critical", "could not be found")
    put(two, "check/deregister/near")
    add(one, "far", AliasNode="nobody")
    becomes(one, "far", "critical", "Node nobody could not be found")
    ask(one.http, "PUT", "/v1/catalog/register", json.dumps({"Node": "nobody", "Address": "127.0.0.2"}))
    becomes(one, "far", "passing", "No checks found.")
    put(one, "check/deregister/far")


def checks_that_begin_together_spread_over_their_interval():
    node, pages = shared["nodes"][0], Pages()
    put(node, "service/register", {"Name": "many", "Checks": [{"HTTP": f"http://{pages.at}/{n}", "Interval": "2s"} for n in range(40)]})

    def pauses():
        times = [[at for path, at in pages.requests if path == f"/{n}"] for n in range(40)]
        return all(len(row) >= 2 for row in times) and sorted(row[1] - row[0] for row in times)

    seen = wait_until("all are asked twice", pauses, pause_s=0.2)
    put(node, "service/deregister/many")
    check(seen[-1] - seen[0] > 1, seen)


def service_mesh_settings_are_read_back():
    node = shared["nodes"][0]
    proxy = {"destination_service_id": "a", "upstreams": [{"local_bind_port": 1}], "config": {"keeps_its": [True, 0.5, None]}}
    kept = {"DestinationServiceID": "a", "Upstreams": [{"LocalBindPort": 1}], "Config": proxy["config"]}
    put(node, "service/register", {"Name": "p", "Kind": "connect-proxy", "Proxy": proxy, "Connect": {"Native": True}, "SocketPath": "/s",
                                   "Checks": [{"CheckID": "twice", "TTL": "1h", "Notes": notes} for notes in ("first", "last")]})
    health, = ask(node.http, "GET", "/v1/health/service/p").json()
    row, = ask(node.http, "GET", "/v1/catalog/service/p").json()
    for prefix, service in (("", ask(node.http, "GET", "/v1/agent/service/p").json()), ("", health["Service"]), ("Service", row)):
        check([service[prefix + key] for key in ("Kind", "Proxy", "Connect", "SocketPath")] ==
              ["connect-proxy", kept, {"Native": True}, "/s"], service)
    check(shown(node, "twice")["Notes"] == "last", "of two checks with one ID the last counts")
    put(node, "service/deregister/p")


def a_node_that_was_paused_repeats_its_request():
    node = shared["nodes"][2]
    with socket.create_server(("127.0.0.1", free_ports(1)[0])) as server:
        server.settimeout(30)
        put(node, "service/register", {"Name": "paused", "Check": {
            "CheckID": "paused", "HTTP": f"http://127.0.0.1:{server.getsockname()[1]}/", "Interval": "1h", "Timeout": "1s", "Status": "warning"}})
        with server.accept()[0]:
            node.process.send_signal(signal.SIGSTOP)
            time.sleep(1.2)  # longer than its timeout
            node.process.send_signal(signal.SIGCONT)
            with server.accept()[0]:
                check("timed out waiting for a response" not in shown(node, "paused")["Output"], "its own pause has counted")
                becomes(node, "paused", "critical", "timed out waiting for a response")
    put(node, "service/deregister/paused")


def nobody_runs_the_script_of_a_dead_node():
    one, _, three = shared["nodes"]
    add(three, "own", Args=["echo", "well"])
    add(one, "of-three", AliasNode="n3")
    becomes(one, "own", "passing", "well")
    becomes(one, "of-three", "passing", "All checks passing.")
    three.kill()
    becomes(one, "own", "critical", "is unreachable")
    becomes(one, "of-three", "critical", "Aliased check")
    add(one, "hangs", Args=["sleep", "600"])
    add(one, "waits", Args=["echo", "after"])
    becomes(one, "waits", "passing", "after")
    check(one.stop() == 0, one.log()[-3000:])


CASES = [http_checks_accept_the_responses_that_consul_accepts, http_checks_identify_themselves_and_keep_secrets_from_other_hosts,
         a_service_is_not_deregistered_before_the_minimum_time, grpc_and_h2ping_plain_and_over_tls, udp_fails_only_when_it_is_refused,
         scripts_are_judged_bounded_and_killed, docker_checks_run_in_their_container, more_scripts_than_may_run_wait_for_their_turn,
         no_script_runs_where_it_is_not_allowed, an_alias_follows_a_service_or_a_node,
         checks_that_begin_together_spread_over_their_interval, service_mesh_settings_are_read_back,
         a_node_that_was_paused_repeats_its_request, nobody_runs_the_script_of_a_dead_node]


def main():
    os.environ.update(FLOTILLA_HIDDEN="no", SHOWN="yes")
    with Cluster(sys.argv[1], start=False) as cluster:
        os.environ["PATH"] = f"{cluster.root / 'bin'}:{os.environ['PATH']}"
        authority = certificate(cluster.root, "authority")
        shared.update(nodes=cluster.nodes, root=cluster.root, own=certificate(cluster.root, "own", authority))
        shared.update(plain=Pages(), secure=Pages(secure=True))
        for node in cluster.nodes:
            node.start(tls_servers=authority["pem"], enable_script_checks=None if node.number == 2 else "true")
        cluster.wait_settled()
        return run_cases([case for case in CASES if len(sys.argv) < 3 or case.__name__ in sys.argv[2:]])


if __name__ == "__main__":
    sys.exit(main())
