#!/usr/bin/env python3
"""A node that is short of descriptors, memory or threads protects itself and says what it lacks.

Usage: resources_test.py FLOTILLA [CASE...]
"""

import contextlib
import http.client
import json
import os
import pathlib
import re
import resource
import select
import socket
import struct
import sys
import unittest.mock
from collections.abc import Callable, Iterator, Sequence

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import child  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = sys.argv[1]
KIB, MIB = 1 << 10, 1 << 20
LISTENERS = ("nats", "nats_websocket", "nats_monitor", "zookeeper", "eureka", "dns", "loki", "syslog")
ZOOKEEPER_HELLO = struct.pack(">iiqiqi16x", 44, 0, 0, 30000, 0, 16)


@contextlib.contextmanager
def serving(*limits: str) -> Iterator[tuple[rig.Node, dict[str, int]]]:
    """A single node under these prlimit options, and the ports of its listeners."""
    with rig.Cluster(PROGRAM, size=1, start=False) as cluster:
        node = cluster.nodes[0]
        ports = dict(zip(LISTENERS, rig.free_ports(len(LISTENERS))))
        node.start(prefix=("prlimit", *limits) if limits else (), zookeeper_clients=0,
                   **{name: f"127.0.0.1:{port}" for name, port in ports.items()})
        cluster.wait_settled()
        yield node, ports | {"http": node.http, "gateway": node.gateway, "peer": node.peer}


def connect(stack: contextlib.ExitStack, port: int) -> socket.socket:
    return stack.enter_context(socket.create_connection(("127.0.0.1", port), timeout=60))


def metric(node: rig.Node, name: str) -> int:
    found = re.search(rf"^{re.escape(name)} (\d+)$", rig.ask(node.http, "GET", "/metrics").text(), re.M)
    check(found, f"there is no metric {name}")
    return int(found[1])


def of_listener(node: rig.Node, name: str, port: int) -> int:
    return metric(node, f'flotilla_listener_{name}{{listener="127.0.0.1:{port}"}}')


def read_until(conn: socket.socket, end: bytes) -> bytes:
    got = b""
    while end not in got:
        chunk = conn.recv(65536)
        check(chunk, f"closed before {end!r}, after {got[-200:]!r}")
        got += chunk
    return got


def head(method: str, target: str, length: int, *fields: str) -> bytes:
    lines = [f"{method} {target} HTTP/1.1", "Host: localhost", f"Content-Length: {length}", *fields]
    return ("\r\n".join(lines) + "\r\n\r\n").encode()


def idle_clients_of_one_listener_leave_descriptors_for_the_rest() -> None:
    with serving("--nofile=300:300") as (node, ports):
        for name in ("gateway", *LISTENERS, "peer"):
            with contextlib.ExitStack() as stack:
                for _ in range(320):
                    connect(stack, ports[name])
                wait_until(f"{name} rejects", lambda: of_listener(node, "rejected_total", ports[name]) > 0)
                check(node.put("key", name.encode()), f"a write succeeds while {name} is flooded")
                if name != "nats":
                    read_until(connect(stack, ports["nats"]), b"INFO")
            wait_until(f"{name} has its share back", lambda: of_listener(node, "connections", ports[name]) == 0)
        wait_until("the event", lambda: f"connections_rejected listener=127.0.0.1:{node.gateway} " in node.log())
        check(" ERROR " not in node.log(), node.log())


def storage_without_descriptors_names_the_cause() -> None:
    # LeakSanitizer needs descriptors when the process exits.
    no_leak_check = unittest.mock.patch.dict(os.environ, ASAN_OPTIONS=f"{os.environ['ASAN_OPTIONS']}:detect_leaks=0")
    with no_leak_check, serving() as (node, _), contextlib.ExitStack() as stack:
        conn = connect(stack, node.http)
        conn.sendall(head("GET", "/v1/status/leader", 0))
        read_until(conn, b"\r\n\r\n")
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (3, 3))
        wait_until("the event", lambda: "descriptors_exhausted" in node.log())
        with contextlib.suppress(OSError, rig.Failure):  # the node stops when its log needs a new file
            for _ in range(400):
                conn.sendall(head("PUT", "/v1/kv/a", 500 * KIB) + b"x" * (500 * KIB))
                read_until(conn, b"true")
        check(node.wait_end() == 1, node.log())
        check(re.search(r"^flotilla server: .*Too many open files$", node.log(), re.M), node.log())
        check("disk is full" not in node.log() and "disk_full" not in node.log(), node.log())


def a_health_check_without_descriptors_names_the_cause() -> None:
    with serving() as (node, ports), contextlib.ExitStack() as stack:
        conn = stack.enter_context(contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http, timeout=60)))

        def outputs() -> bytes:
            conn.request("GET", "/v1/health/checks/web")
            return conn.getresponse().read()

        outputs()  # the connection is accepted
        _, most = resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (3, most))
        checks = [{"TCP": f"127.0.0.1:{ports['nats']}", "Interval": "1s"},
                  {"HTTP": f"http://127.0.0.1:{ports['nats_monitor']}/varz", "Interval": "1s"}]
        conn.request("PUT", "/v1/agent/service/register", json.dumps({"Name": "web", "Checks": checks}))
        response = conn.getresponse()
        check(response.status == 200, response.read().decode())
        wait_until("both checks name the cause", lambda: outputs().count(b"Too many open files") == 2)
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (most, most))


def access_is_checked_before_the_body_is_sent() -> None:
    with serving() as (node, ports), contextlib.ExitStack() as stack:
        token = "X-Consul-Token: " + rig.ask(node.http, "PUT", "/v1/acl/bootstrap").json()["SecretID"]
        for port, request, status in (
                (node.http, head("PUT", "/v1/kv/a", 10), 403),
                (node.http, head("PUT", "/v1/txn", 500000, "Expect: 100-continue"), 403),
                (node.http, head("PUT", "/v1/agent/service/register", 10, "X-Consul-Token: unknown"), 403),
                (node.http, head("PUT", "/v1/acl/policy", 10), 403),
                (node.http, head("POST", "/v1/flotilla/access/check", 500000), 403),
                (ports["eureka"], head("POST", "/eureka/apps/A", 500000), 401),
                (ports["loki"], head("POST", "/loki/api/v1/push", 10), 401)):
            conn = connect(stack, port)
            conn.settimeout(20)
            conn.sendall(request)
            response = read_until(conn, b"\r\n\r\n")
            check(response.startswith(b"HTTP/1.1 %d" % status), f"{request!r}: {response!r}")
        conn = connect(stack, node.http)
        for _ in range(2):
            conn.sendall(head("PUT", "/v1/kv/a", 2, token, "Expect: 100-continue"))
            read_until(conn, b"100 Continue\r\n\r\n")
            conn.sendall(b"ok")
            read_until(conn, b"true")


def begin_http(conn: socket.socket) -> bytes:
    return head("PUT", "/v1/kv/a", 1000000)


def begin_nats(conn: socket.socket) -> bytes:
    return b'CONNECT {"verbose":false}\r\nPUB a 1000000\r\n'


def begin_zookeeper(conn: socket.socket) -> bytes:
    conn.sendall(ZOOKEEPER_HELLO)
    check(conn.recv(100), "a session")
    return struct.pack(">i", 1000000)


def stall(stack: contextlib.ExitStack, port: int, begin: Callable[[socket.socket], bytes]) -> None:
    """Begins a request of 1 MB and sends 64 KiB of it."""
    conn = connect(stack, port)
    conn.sendall(begin(conn) + b" " * (64 * KIB))


def stalled_senders_are_evicted_and_others_are_served() -> None:
    with serving() as (node, ports):
        for name, begin in (("http", begin_http), ("nats", begin_nats), ("zookeeper", begin_zookeeper)):
            evicted = metric(node, "flotilla_unfinished_requests_evicted_total")
            with contextlib.ExitStack() as stack:
                for _ in range(40):
                    stall(stack, ports[name], begin)
                check(node.put("small", b"x") and node.put("large", b"x" * (400 * KIB)), f"writes beside {name}")
                wait_until(f"stalled {name} senders are evicted",
                           lambda: metric(node, "flotilla_unfinished_requests_evicted_total") > evicted, 20)
            wait_until("their memory is free", lambda: metric(node, "flotilla_unfinished_request_bytes") == 0)
        wait_until("the event", lambda: "requests_evicted" in node.log())


def more_large_messages_than_the_budget_holds_all_arrive() -> None:
    with serving() as (_, ports), contextlib.ExitStack() as stack:
        message = b'CONNECT {"verbose":false}\r\nPUB a 1000000\r\n' + b"x" * 1000000 + b"\r\nPING\r\n"
        unsent = {connect(stack, ports["nats"]): memoryview(message) for _ in range(48)}
        conns = list(unsent)
        while unsent:
            for conn in select.select([], list(unsent), [], 60)[1]:
                unsent[conn] = unsent[conn][conn.send(unsent[conn][:64 * KIB]):]
                if not unsent[conn]:
                    del unsent[conn]
        for conn in conns:
            read_until(conn, b"PONG")


def stalled_pushes_do_not_keep_out_the_next_ones() -> None:
    with serving() as (_, ports), contextlib.ExitStack() as stack:
        conns = [connect(stack, ports["loki"]) for _ in range(2)]
        for conn in conns:
            conn.sendall(head("POST", "/loki/api/v1/push", 16 * MIB) + b" " * (9 * MIB))
        ready = wait_until("a stalled push is rejected", lambda: select.select(conns, [], [], 0)[0], 20)
        check(b"too slowly" in read_until(ready[0], b"again"), "it is told why")


def refusal_under(limits: Sequence[str]) -> str:
    with rig.Cluster(PROGRAM, size=1, start=False) as cluster:
        node = cluster.nodes[0]
        node.start(prefix=("prlimit", *limits))
        check(node.wait_end() == 1 and "cannot start" in node.log(), f"{limits}: {node.log()}")
        return node.log()


def a_limit_that_is_too_low_is_named() -> None:
    limits = {"--nofile=64": "ulimit -n", f"--stack={400 * KIB}": "ulimit -s", f"--fsize={MIB}": "ulimit -f"}
    if not child.has_sanitizer(PROGRAM):
        limits |= {f"--as={600 * MIB}": "ulimit -v", f"--data={100 * MIB}": "ulimit -d",
                   f"--stack={32 * KIB}": "ulimit -s"}
    for limit, name in limits.items():
        check(name in (output := refusal_under([limit])), f"{limit}: {output}")


def a_node_serves_under_limits_that_are_enough() -> None:
    runs = [("--nofile=256", "--memlock=0")]
    if not child.has_sanitizer(PROGRAM):  # sanitizers reserve terabytes and need larger stacks
        runs += [(f"--as={1024 * MIB}",), (f"--as={2100 * MIB}",), (f"--stack={512 * KIB}",)]
    for limits in runs:
        with serving(*limits) as (node, ports):
            push = rig.ask(ports["loki"], "POST", "/loki/api/v1/push", b'{"streams":[]}',
                           {"Content-Type": "application/json"})
            check(push.status == 204 and node.put("a", b"b"), f"{limits}: {push.text()}")
            check(node.stop() == 0 and " ERROR " not in node.log(), f"{limits}: {node.log()}")


CASES = [idle_clients_of_one_listener_leave_descriptors_for_the_rest,
         storage_without_descriptors_names_the_cause,
         a_health_check_without_descriptors_names_the_cause,
         access_is_checked_before_the_body_is_sent,
         stalled_senders_are_evicted_and_others_are_served,
         more_large_messages_than_the_budget_holds_all_arrive,
         stalled_pushes_do_not_keep_out_the_next_ones,
         a_limit_that_is_too_low_is_named,
         a_node_serves_under_limits_that_are_enough]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or len(sys.argv) == 2]))
