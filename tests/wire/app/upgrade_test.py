#!/usr/bin/env python3
"""A new process takes the place of a running node while clients send: no request fails, and the longest wait is told.

upgrade_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import contextlib
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from gateway_rig import OK, Origin  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
DRAIN_S = 6
TAKE_OVER, FREE = b"\x01", 2  # src/app/server/wiring/upgrade.h
GET = b"GET /x HTTP/1.1\r\nHost: h\r\nX-Service: web\r\n\r\n"
POST = b"POST /x HTTP/1.1\r\nHost: h\r\nX-Service: web\r\nContent-Length: 5\r\n\r\nhello"
SOCKET = b"GET /socket HTTP/1.1\r\nHost: h\r\nX-Service: web\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
SWITCHED = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"


def serve(request):
    """GET and POST are answered; after an upgrade each message comes back."""
    if request.startswith(b"GET /socket"):
        return SWITCHED
    return OK if request.startswith((b"GET", b"POST")) else request


def receive(connection):
    """A whole answer, its body of two bytes with it."""
    data = b""
    while b"\r\n\r\n" not in data or not data.endswith(b"ok"):
        chunk = connection.recv(65536)
        check(chunk, f"the connection ended instead of an answer: {data!r}")
        data += chunk
    return data


class Load:
    """Clients that keep their connections as long as they are let, try nothing twice and forgive nothing. Some send without a
    pause, some only now and then. Use it in a `with` statement."""

    def __init__(self, ports, busy=4, slow=4):
        self.over, self.failures, self.waits, self.connections = threading.Event(), [], [], 0
        self.threads = [threading.Thread(target=self.run, args=(ports[i % len(ports)], 0 if i < busy else 0.1 * (1 + i)))
                        for i in range(busy + slow)]

    def run(self, port, pause_s):
        connection, number = None, 0
        while not self.over.is_set():
            number += 1
            began = time.monotonic()
            try:
                if connection is None:
                    connection = socket.create_connection(("127.0.0.1", port), timeout=20)
                    self.connections += 1
                connection.sendall(POST if number % 3 == 0 else GET)
                answer = receive(connection)
                check(answer.startswith(b"HTTP/1.1 200"), f"{answer!r}")
            except (OSError, rig.Failure) as failure:
                self.failures.append(f"request {number} to {port}: {type(failure).__name__} {failure}")
                return
            self.waits.append(time.monotonic() - began)
            if b"\r\nconnection: close" in answer.lower():
                connection.close()
                connection = None
            self.over.wait(pause_s)

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        wait_until("all have begun", lambda: len(self.waits) > 100 or self.failures)
        return self

    def __exit__(self, kind, *rest):
        self.over.set()
        for thread in self.threads:
            thread.join()
        if kind is None:
            check(not self.failures, f"{len(self.failures)} of {len(self.waits)} failed: {self.failures[:3]}")
            print(f"# {len(self.waits)} requests over {self.connections} connections, none failed; the longest took "
                  f"{max(self.waits) * 1000:.0f} ms", flush=True)


class Node:
    """One of a cluster's, whose process changes."""

    def __init__(self, node):
        self.node = node

    def take_over(self, program=PROGRAM, **changes):
        """Starts the next process and waits until it serves and can be replaced itself. Returns the one before."""
        before = self.start_next(program, **changes)
        wait_until("the new process serves", lambda: f"upgrade_done pid={self.node.process.pid}\n" in self.node.log())
        self.node.wait_status()
        return before

    def start_next(self, program=PROGRAM, **changes):
        before = self.node.process
        self.node.process, self.node.program = None, program
        self.node.start(take_over="true", drain=DRAIN_S, **changes)
        return before


def whole_request(data):
    end = data.find(b"\r\n\r\n")
    if end < 0:
        return 0
    length = end + 4 + (5 if data.startswith(b"POST") else 0)
    return length if len(data) >= length else 0


@contextlib.contextmanager
def running(size, program=PROGRAM):
    """A cluster whose gateways know the service web."""
    origin = Origin(serve)
    origin.length = whole_request
    with rig.Cluster(program, size, start=False) as cluster:
        for node in cluster.nodes:
            node.start(drain=DRAIN_S)
        cluster.wait_settled()
        body = json.dumps({"Name": "web", "Address": "127.0.0.1", "Port": origin.port})
        check(rig.ask(cluster.nodes[0].http, "PUT", "/v1/agent/service/register", body).status == 200, "it registers")
        for node in cluster.nodes:
            wait_until("the gateway knows it", lambda n=node: rig.talk(n.gateway, GET).startswith(b"HTTP/1.1 200"))
        yield cluster


def ended(process):
    """The exit status of a process that has been replaced."""
    return process.wait(DRAIN_S + 20)


def restarts_in_a_row_fail_no_request():
    copy = pathlib.Path(CLUSTER.root) / "flotilla-next"
    shutil.copy(PROGRAM, copy)
    node = Node(CLUSTER.nodes[0])
    with Load([node.node.gateway]):
        befores = [node.take_over(copy if i % 2 == 0 else PROGRAM, edges=edges) for i, edges in enumerate([1, 3, 2, 4, 1])]
        check([ended(before) for before in befores] == [0] * 5, "the old ones end by themselves")


def a_websocket_lives_until_the_deadline():
    node = Node(CLUSTER.nodes[0])

    def is_closed():
        text = b"still there\r\n\r\n"
        try:
            connection.sendall(text)
            echo = connection.recv(100)
        except ConnectionError:
            return True
        check(echo in (text, b""), f"it is passed on: {echo}")
        return not echo

    with socket.create_connection(("127.0.0.1", node.node.gateway), timeout=20) as connection:
        connection.sendall(SOCKET)
        check(connection.recv(4096).startswith(b"HTTP/1.1 101"), "it is a tunnel")
        earliest, before = time.monotonic(), node.take_over()
        wait_until("it is closed at the deadline", is_closed, DRAIN_S + 5)
        check(time.monotonic() >= earliest + DRAIN_S, "and not before")
        check(ended(before) == 0, "then the old one ends")


def three_nodes_are_replaced_one_after_the_other():
    with running(3) as cluster, Load([node.gateway for node in cluster.nodes]):
        for node in cluster.nodes * 2:
            Node(node).take_over()
            cluster.wait_caught_up(node)


def one_that_cannot_serve_leaves_the_old_one_in_its_place():
    node = Node(CLUSTER.nodes[0])
    with Load([node.node.gateway]):
        for changes in ({"log_level": "loud"}, {"id": 7, "peers": None}):
            old = node.start_next(**changes)
            check(node.node.process.wait(30) != 0, "it fails")
            node.node.process = old
            wait_until("the old one serves", lambda: node.node.put("after", "it"))
            check(old.poll() is None, "it goes on")
    check("upgrade_failed" in node.node.log() and "upgrade_stuck" not in node.node.log(), "and says so")
    stored = "/loki/api/v1/query_range?query=%7Bservice_name%3D%22flotilla%22%7D%7C%3D%22upgrade_failed%22"
    wait_until("also among the stored lines", lambda: "upgrade_failed" in rig.ask(node.node.http, "GET", stored).text())
    check(ended(node.take_over()) == 0, "the next one can")


def ask_for_the_directory(node):
    """As a new process does; returns its connection when the directory is free."""
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    connection.connect(str(node.directory / "upgrade.sock"))
    connection.sendall(TAKE_OVER)
    message, sockets, _, _ = socket.recv_fds(connection, 100, 128)
    for fd in sockets:
        os.close(fd)
    check(message[0] == FREE and sockets, f"it is free: {message}")
    return connection


def when_nobody_can_open_the_data_the_gateway_goes_on():
    node = Node(CLUSTER.nodes[0])
    identity = node.node.directory / "identity"
    good = identity.read_bytes()
    with Load([node.node.gateway]):
        connection = ask_for_the_directory(node.node)
        identity.write_bytes(bytes(len(good)))
        connection.close()
        wait_until("it says so", lambda: "upgrade_stuck" in node.node.log())
        check(node.node.status() is None, "the node has stopped")
        identity.write_bytes(good)
        check(ended(node.take_over()) == 0, "until one comes that can")


def one_that_hangs_does_not_keep_the_old_one_from_stopping():
    node = CLUSTER.nodes[0]
    with contextlib.closing(ask_for_the_directory(node)):
        node.process.terminate()
        check(ended(node.process) == 0, "it ends")
    node.process = None
    node.start(drain=DRAIN_S)
    wait_until("it serves again", node.status)


def has_ended(pid):
    try:
        return "(zombie)" in pathlib.Path(f"/proc/{pid}/status").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return True


def the_command_replaces_a_server_by_the_program_it_is():
    copy = pathlib.Path(CLUSTER.root) / "flotilla-other"
    shutil.copy(PROGRAM, copy)
    http, gateway, peer = rig.free_ports(3)
    directory = pathlib.Path(CLUSTER.root) / "alone"
    server = subprocess.Popen([PROGRAM, "server", "--data", directory, "--http", f"127.0.0.1:{http}", "--gateway",
                               f"127.0.0.1:{gateway}", "--peer-listen", f"127.0.0.1:{peer}", "--zookeeper", "off",
                               "--eureka", "off", "--dns", "off", "--nats", "off", "--loki", "off", "--syslog", "off",
                               *["--syslog=off"] * 200],  # the next process gets every argument
                              stderr=subprocess.DEVNULL)  # not bound to this process: the next one could not be
    pid = server.pid
    try:
        wait_until("it serves", lambda: (directory / "upgrade.sock").exists())
        for program in (copy, PROGRAM):
            done = subprocess.run([program, "upgrade", "--data", directory], capture_output=True, text=True, timeout=60)
            check(done.returncode == 0, done.stderr)
            before, pid = pid, int((directory / "flotilla.pid").read_text())
            check(done.stdout == f"process {pid} has taken over from {before}\n", done.stdout)
            check(os.readlink(f"/proc/{pid}/exe") == str(program), "it is that program")
            if program == copy:  # the second upgrade is of a node that requires tokens
                wait_until("tokens are on", lambda: rig.ask(http, "PUT", "/v1/acl/bootstrap").status == 200)
        check(rig.ask(http, "GET", "/v1/kv/key").status == 403, "the new process requires no token")
        check(server.wait(20) == 0, "the first one has ended")
    finally:
        os.kill(pid, 15)
        wait_until("the last one has ended", lambda: has_ended(pid))
    done = subprocess.run([PROGRAM, "upgrade", "--data", directory], capture_output=True, text=True, timeout=60)
    check(done.returncode == 3 and "no server" in done.stderr, f"{done}")


CASES = [restarts_in_a_row_fail_no_request, a_websocket_lives_until_the_deadline,
         one_that_cannot_serve_leaves_the_old_one_in_its_place, when_nobody_can_open_the_data_the_gateway_goes_on,
         one_that_hangs_does_not_keep_the_old_one_from_stopping, the_command_replaces_a_server_by_the_program_it_is,
         three_nodes_are_replaced_one_after_the_other]

if __name__ == "__main__":
    chosen = [case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]
    with running(1) as CLUSTER:
        code = rig.run_cases(chosen)
    sys.exit(code)
