#!/usr/bin/env python3
"""TCP ports of the gateway, with Redis, PostgreSQL and a server that speaks first.

tcp_test.py FLOTILLA [CASE...]: prints TAP.
"""

import contextlib
import hashlib
import json
import os
import pathlib
import re
import shutil
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import manual  # noqa: E402
import rig  # noqa: E402
from certificates import certificate  # noqa: E402
from fleet_rig import Fleet  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
PORTS = rig.free_ports(3)
PORT, OTHER_PORT, FORBIDDEN_PORT = PORTS
BALANCER = "127.0.0.9"  # sends the PROXY protocol
LIMIT_S = 60


class Server:
    """Sends its name as a greeting, and then runs `serve` on the connection: an echo by default."""

    def __init__(self, name, serve=None, wrap=lambda conn: conn):
        self.name, self.serve, self.wrap = name, serve or self.echo, wrap
        self.socket = socket.create_server(("127.0.0.1", rig.free_ports(1)[0]))
        self.address = f"127.0.0.1:{self.socket.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    @staticmethod
    def echo(conn):
        while data := conn.recv(65536):
            conn.sendall(data)

    def accept(self):
        while True:
            threading.Thread(target=self.run, args=(self.socket.accept()[0],), daemon=True).start()

    def run(self, accepted):
        with contextlib.suppress(OSError), self.wrap(accepted) as conn:
            conn.sendall(f"{self.name}\n".encode())
            self.serve(conn)


def cli(*args, file=None, code=0):
    done = subprocess.run([PROGRAM, *args, "--addr", f"127.0.0.1:{NODE.http}"], input=file, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=LIMIT_S)
    check(done.returncode == code, f"{args}: {done.returncode}\n{done.stdout}")
    return done.stdout


def ports():
    return {row["port"]: row for row in rig.ask(NODE.http, "GET", "/v1/flotilla/ports").json()["ports"]}


def apply(**services):
    """Applies the services, and waits until the node has tried to open their ports."""
    out = cli("gateway", "apply", "-f", "-", file=json.dumps({"services": services}))
    version = int(re.search(r"at version (\d+)", out).group(1))

    def is_settled():
        answer = rig.ask(NODE.http, "GET", "/v1/flotilla/ports").json()
        return answer["version"] >= version and all(row["state"] != "pending" for row in answer["ports"])

    wait_until("the ports follow the file", is_settled)
    return out


def connect(port=PORT, source="127.0.0.1"):
    return socket.create_connection(("127.0.0.1", port), timeout=LIMIT_S, source_address=(source, 0))


def read_line(conn):
    line = b""
    while not line.endswith(b"\n") and (byte := conn.recv(1)):
        line += byte
    return line.decode().strip()


def read_all(conn):
    return b"".join(iter(lambda: conn.recv(1 << 20), b""))


def greeting(port=PORT, source="127.0.0.1", preface=b""):
    """The first line on a new connection, or "reset"."""
    try:
        with connect(port, source) as conn:
            conn.sendall(preface)
            return read_line(conn)
    except (ConnectionResetError, BrokenPipeError):
        return "reset"


def logged(service, reason=""):
    def find():
        lines = [json.loads(line) for line in ACCESS_LOG.read_text().split("\n")[:-1]]
        return next((line for line in reversed(lines) if (line["service"], line["reason"]) == (service, reason)), None)

    return wait_until(f"the access log has {service} with the reason {reason!r}", find)


def metric(pattern):
    text = rig.ask(NODE.http, "GET", "/metrics").text()
    return sum(float(line.split()[-1]) for line in text.splitlines() if re.match(pattern, line))


@contextlib.contextmanager
def running(*command, **options):
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **options) as process:
        try:
            yield process
        finally:
            process.terminate()


def output(*command, text=None):
    return subprocess.run(command, input=text, capture_output=True, text=True, timeout=LIMIT_S).stdout.strip()


def a_server_speaks_first_and_half_closes_pass_both_ways():
    received = []

    def close_first(conn):
        conn.shutdown(socket.SHUT_WR)
        received.append(read_all(conn))

    digest = Server("220 ready", lambda conn: conn.sendall(hashlib.sha256(read_all(conn)).digest()))
    apply(digest={"upstreams": digest.address, "tcp": PORT, "protocol": "h2"},
          mute={"upstreams": Server("bye", close_first).address, "tcp": OTHER_PORT})
    wait_until("the server greets", lambda: greeting() == "220 ready")
    for data in (os.urandom(3 << 20), b"x", b""):
        with connect() as conn:  # sends before the gateway has connected
            conn.sendall(data)
            conn.shutdown(socket.SHUT_WR)
            check(read_all(conn) == b"220 ready\n" + hashlib.sha256(data).digest(), f"the digest of {len(data)} bytes")
    with connect(OTHER_PORT) as conn:
        check(read_all(conn) == b"bye\n", "the server's end arrives")
        conn.sendall(b"still open")
    wait_until("the server receives after its own end", lambda: received == [b"still open"])
    line = logged("mute")
    check([line[key] for key in ("method", "host", "status", "bytes_in", "bytes_out")] == ["TCP", f"127.0.0.1:{OTHER_PORT}", 200, 10, 4], line)
    check(metric(r'flotilla_gateway_service_requests_total\{.*service="mute".*2xx') == 1, "the connection is counted")


def the_last_bytes_before_a_reset_arrive():
    def reset(conn):
        conn.recv(1)
        conn.sendall(b"too many clients\n")
        conn.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    apply(rude={"upstreams": Server("hello", reset).address, "tcp": PORT})
    wait_until("the server greets", lambda: greeting() == "hello")
    for _ in range(20):
        with connect() as conn:
            check(read_line(conn) == "hello", "the greeting")
            conn.sendall(b"x")
            check(read_all(conn) == b"too many clients\n", "the error message")
    logged("rude", "upstream_broken")


def an_interrupted_upload_does_not_appear_complete():
    ends = []

    def receive(conn):
        conn.sendall(conn.recv(1))
        try:
            ends.append(read_all(conn))
        except ConnectionResetError:
            ends.append("reset")

    apply(sink={"upstreams": Server("hello", receive).address, "tcp": PORT})
    with connect() as conn:
        conn.sendall(b"\n")
        check([read_line(conn), read_line(conn)] == ["hello", ""], "the upload begins")
        conn.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    check(wait_until("the client's reset ends the upload", lambda: ends) == ["reset"], ends)


def the_gateway_can_use_tls_toward_the_instance():
    def report_protocol(conn):
        conn.sendall(f"{conn.selected_alpn_protocol()}\n".encode())
        conn.unwrap()

    files = certificate(FLEET.root, "server")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files["pem"], files["key"])
    context.set_alpn_protocols(["http/1.1"])
    server = Server("secret", report_protocol, lambda conn: context.wrap_socket(conn, server_side=True))
    apply(secure={"upstreams": server.address, "tcp": PORT, "tls": {"ca_pem": files["pem"].read_text()}})
    wait_until("the server greets", lambda: greeting() == "secret")
    with connect() as conn:
        check(read_all(conn) == b"secret\nNone\n", "no HTTP version is offered")
    wait_until("the connections end with their TLS sessions", lambda: ports()[PORT]["connections"] == 0)


def a_peer_that_does_not_read_stops_the_sender():
    apply(echo={"upstreams": Server("echo").address, "tcp": PORT, "body_timeout": "100ms"})
    wait_until("the server greets", lambda: greeting() == "echo")
    block, sent = os.urandom(1 << 16), 0
    with connect() as conn:
        read_line(conn)
        conn.settimeout(1)
        with contextlib.suppress(TimeoutError):
            while sent < 1 << 28:
                sent += conn.send(block[sent % len(block):])
        check(sent < 1 << 27, f"{sent} bytes were accepted, more than the kernel's buffers hold")
        conn.settimeout(LIMIT_S)
        conn.shutdown(socket.SHUT_WR)
        check(read_all(conn) == (block * (sent // len(block) + 1))[:sent], "all bytes come back in order")


def connections_are_balanced_and_avoid_an_instance_that_refuses():
    alive = [Server("a").address, Server("b").address]
    apply(pair={"upstreams": alive, "tcp": PORT, "balance": "least-request", "slow_start": "off"})
    wait_until("a server greets", lambda: greeting() in ("a", "b"))
    wait_until("no connection is open", lambda: ports()[PORT]["connections"] == 0)
    with contextlib.ExitStack() as stack:
        names = [read_line(stack.enter_context(connect())) for _ in range(20)]
        check(names.count("a") == names.count("b") == 10, names)
    dead = f"127.0.0.1:{rig.free_ports(1)[0]}"
    apply(trio={"upstreams": [dead, *alive], "tcp": PORT, "balance": "round-robin", "retries": {"floor": 100}, "breaker": {"open": "1m"}})
    wait_until("a server greets", lambda: greeting() in ("a", "b"))
    check({greeting() for _ in range(40)} == {"a", "b"}, "no client notices the dead instance")
    wait_until("its breaker opens", lambda: dead in cli("breakers"))
    apply(dead={"upstreams": dead, "tcp": PORT, "breaker": {"open": "1m"}})
    check({greeting() for _ in range(40)} == {"reset"}, "clients of a dead service are reset")
    check(logged("dead", "connect_failed")["status"] == 502 and logged("dead", "breaker_open"), "the reasons")
    apply(absent={"tcp": PORT})
    check(greeting() == "reset" and logged("absent", "no_endpoint"), "an unregistered service")


def the_allow_list_the_limit_and_the_idle_timeout_apply():
    server = Server("hello")
    apply(guarded={"upstreams": server.address, "tcp": {"port": PORT, "allow": "127.0.0.2/31, 192.0.2.7", "max_connections": 2}},
          idle={"upstreams": server.address, "tcp": {"port": OTHER_PORT, "idle_timeout": "300ms"}})
    wait_until("an allowed client is greeted", lambda: greeting(source="127.0.0.3") == "hello")
    check(greeting() == "reset" and logged("guarded", "address_denied")["client"] == "127.0.0.1", "another client")
    for client, expected in (("192.0.2.7", "hello"), ("192.0.2.8", "reset")):
        preface = f"PROXY TCP4 {client} 192.0.2.1 1000 {PORT}\r\n".encode()
        check(greeting(source=BALANCER, preface=preface) == expected, f"{client} behind a load balancer")
    wait_until("no connection is open", lambda: ports()[PORT]["connections"] == 0)
    with connect(source="127.0.0.2") as first, connect(source="127.0.0.2") as second:
        check(read_line(first) == read_line(second) == "hello", "two connections")
        check(greeting(source="127.0.0.2") == "reset" and logged("guarded", "overflow"), "the third connection")
    wait_until("a closed connection frees its slot", lambda: greeting(source="127.0.0.2") == "hello")
    with connect(OTHER_PORT) as conn, contextlib.suppress(ConnectionResetError):
        read_all(conn)
    check(logged("idle", "tunnel_idle")["duration_us"] >= 300000, "the idle timeout")


def ports_follow_the_file_and_failures_are_reported():
    server = Server("hello")
    apply()
    wait_until("the port is free", lambda: rig.is_free(PORT))
    with socket.create_server(("127.0.0.1", PORT), reuse_port=True):
        out = apply(taken={"upstreams": server.address, "tcp": PORT}, forbidden={"tcp": FORBIDDEN_PORT})
        rig.check_calm(re.search(f"service taken is not open on node .*port {PORT} is in use", out) and "add it to --gateway-tcp" in out, out)
        out = cli("gateway", "ports")
        check(re.search(rf"{PORT} +taken +failed", out) and re.search(rf"{FORBIDDEN_PORT} +forbidden +disabled", out), out)
        check(f"tcp_port_failed port={PORT}" in NODE.log() and rig.is_free(FORBIDDEN_PORT), "the log")
    wait_until("the port opens once it is free", lambda: greeting() == "hello")
    with connect() as conn:
        read_line(conn)
        apply()
        wait_until("the port closes", lambda: rig.is_free(PORT))
        conn.sendall(b"still here\n")
        check(read_line(conn) == "still here", "an open connection outlives its port")
        cli("gateway", "rollback")
        wait_until("a rollback opens the port", lambda: greeting() == "hello")


def mistakes_in_the_file_and_the_flag_are_rejected():
    for text, error in (("services:\n  a: {tcp: 5}\n  b: {tcp: 5}", 'line 3: TCP port 5 already belongs to "a" on line 2'),
                        ("defaults: {tcp: 5}", "cannot be a default"), ("services: {a: {tcp: {max_connections: 5}}}", 'requires "port"'),
                        ("services: {a: {tcp: 65536}}", "65535"), ("services: {a: {tcp: {port: 5, allow: office}}}", "expected an IP address"),
                        ("services: {a: {tcp: {port: 5, allow: []}}}", "is empty")):
        out = cli("gateway", "apply", "-f", "-", file=text, code=1)
        check(error in out, out)
    for flag, error in (("5432", "is not an address"), ("127.0.0.1:9-8", "is not an address"), (f"127.0.0.1:{NODE.http}", "which --http uses")):
        done = subprocess.run(NODE.arguments(gateway_tcp=flag), capture_output=True, text=True, timeout=LIMIT_S)
        check(done.returncode != 0 and error in done.stderr, done.stderr)
    for block in manual.blocks("docs/guides/tcp.md"):
        if block.file == "gateway.yaml":
            cli("gateway", "diff", "-f", "-", file=block.text)


def postgresql_works_as_a_registered_service():
    bin_dir = next(pathlib.Path("/usr/lib/postgresql").glob("*/bin"), None)
    if bin_dir is None:
        return "needs postgresql"
    user = {"user": "nobody", "cwd": "/"} if os.geteuid() == 0 else {}
    (port,) = rig.free_ports(1)
    with tempfile.TemporaryDirectory() as data:
        if user:
            shutil.chown(data, "nobody")
        subprocess.run([bin_dir / "initdb", "--no-sync", "-U", "postgres", data], check=True, capture_output=True, **user)
        with running(bin_dir / "postgres", "-D", data, "-p", str(port), "-h", "127.0.0.1", "-k", data, **user):
            rig.ask(NODE.http, "PUT", "/v1/agent/service/register", json.dumps({"Name": "db", "Address": "127.0.0.1", "Port": port}))
            apply(db={"tcp": PORT, "breaker": "off"})
            psql = (bin_dir / "psql", "-XAtq", f"postgresql://postgres@127.0.0.1:{PORT}")
            wait_until("PostgreSQL responds", lambda: output(*psql, "-c", "select 1") == "1", LIMIT_S, 0.1)
            rows = "\n".join(map(str, range(100000)))
            script = f"create table t (n int);\ncopy t from stdin;\n{rows}\n\\.\ncopy t to stdout;\n"
            check(output(*psql, text=script) == rows, "the rows come back")
    return None


class Pings:
    """Opens one connection after another, and keeps the first line that each receives. Use it in a `with` statement."""

    def __init__(self, request=b""):
        self.request, self.lines, self.over = request, [], threading.Event()
        self.thread = threading.Thread(target=self.run)

    def run(self):
        while not self.over.wait(rig.WRITER_PAUSE_S):
            try:
                self.lines.append(greeting(preface=self.request))
            except OSError as error:
                self.lines.append(repr(error))

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, kind, *_):
        count = len(self.lines)
        try:
            wait_until("more connections follow", lambda: kind or len(self.lines) > count + 10)
        finally:
            self.over.set()
            self.thread.join()


def a_rollout_of_redis_fails_no_connection_and_drains_the_old_instance():
    if not shutil.which("redis-server"):
        return "needs redis-server"

    def deploy(databases):
        FLEET.deploy("cache", run=f"redis-server --bind 127.0.0.1 --port $PORT --databases {databases}", stop={"drain": "10m"})

    def databases():
        return output("redis-cli", "-p", str(PORT), "config", "get", "databases").split()[-1:]

    deploy(1)
    apply(cache={"tcp": PORT})
    (old,) = FLEET.wait_ready("cache", 1)
    wait_until("Redis responds", lambda: databases() == ["1"])
    with Pings(b"PING\r\n") as pings:
        with connect() as conn:
            conn.sendall(b"SET key old\r\n")
            check(read_line(conn) == "+OK", "a write")
            deploy(2)
            wait_until("the old instance leaves the registry", lambda: old["id"] not in NODE.registered("cache"), LIMIT_S)
            wait_until("new connections reach the new release", lambda: databases() == ["2"], LIMIT_S)
            conn.sendall(b"EXISTS key\r\n")
            check(read_line(conn) == ":1", "the open connection stays with the old instance")
        FLEET.wait_ready("cache", 1, lambda instance: instance["id"] != old["id"])  # long before stop.drain
    check(set(pings.lines) == {"+PONG"}, set(pings.lines))
    FLEET.remove("cache")
    return None


def a_connection_starts_a_service_that_has_no_instance():
    FLEET.deploy("asleep", scale={"min": 0, "max": 1, "idle": "1s", "window": "1s", "hold": "1m"})
    apply(asleep={"tcp": PORT})
    FLEET.wait("asleep", "no instance runs", lambda service: service["release"]["phase"] == "stable" and not any(
        instance["alive"] for instance in service["instances"]))
    check(rig.ask(PORT, "GET", "/", timeout_s=LIMIT_S).status == 200, "the first client waits")
    FLEET.remove("asleep")


def an_upgrade_refuses_no_connection_and_a_stop_is_clean():
    apply(echo={"upstreams": Server("hello").address, "tcp": PORT})
    wait_until("the server greets", lambda: greeting() == "hello")
    with Pings() as pings, connect() as conn:
        read_line(conn)
        old, NODE.process = NODE.process, None
        NODE.start(take_over="true")
        wait_until("the new process serves", lambda: f"upgrade_done pid={NODE.process.pid}\n" in NODE.log(), LIMIT_S)
        conn.sendall(b"still here\n")
        check(read_line(conn) == "still here", "the old process keeps its connections")
        conn.close()
        check(old.wait(LIMIT_S) == 0, NODE.log()[-2000:])
    check(set(pings.lines) == {"hello"}, set(pings.lines))
    check(NODE.stop() == 0, NODE.log()[-2000:])


CASES = [
    a_server_speaks_first_and_half_closes_pass_both_ways,
    the_last_bytes_before_a_reset_arrive,
    an_interrupted_upload_does_not_appear_complete,
    the_gateway_can_use_tls_toward_the_instance,
    a_peer_that_does_not_read_stops_the_sender,
    connections_are_balanced_and_avoid_an_instance_that_refuses,
    the_allow_list_the_limit_and_the_idle_timeout_apply,
    ports_follow_the_file_and_failures_are_reported,
    mistakes_in_the_file_and_the_flag_are_rejected,
    postgresql_works_as_a_registered_service,
    a_rollout_of_redis_fails_no_connection_and_drains_the_old_instance,
    a_connection_starts_a_service_that_has_no_instance,
    an_upgrade_refuses_no_connection_and_a_stop_is_clean,  # stops the node
]

if __name__ == "__main__":
    FLEET = Fleet(PROGRAM, 1, lambda _: {"gateway_tcp": f"127.0.0.1:{PORT}-{OTHER_PORT}", "gateway_proxies": BALANCER,
                                         "access_log": ACCESS_LOG, "edges": 2})
    ACCESS_LOG = FLEET.root / "access.log"
    with FLEET:
        NODE = FLEET.nodes[0]
        sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]]))
