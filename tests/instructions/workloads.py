"""The operations whose instructions are counted. Each workload prepares a cluster and returns a round of operations.

A round checks every response, so that a rejected request cannot pass for a cheap one.
"""

import itertools
import json
import random
import socket
from collections.abc import Callable
from typing import Any, NamedTuple

import lockstep
import nats_rig
import rig

IN_FLIGHT = 16
KEYS = 512
LINES_PER_PUSH = 200


class Workload(NamedTuple):
    run_round: Callable[[], None]
    operations_per_round: int
    rounds: int
    is_complete: Callable[[], bool] = lambda: True  # further rounds run until this holds


def request(method: str, target: str, body: bytes = b"", headers: str = "Host: localhost\r\n") -> bytes:
    length = f"Content-Length: {len(body)}\r\n" if body else ""
    return f"{method} {target} HTTP/1.1\r\n{headers}{length}\r\n".encode() + body


def read_response(link: lockstep.Connection) -> tuple[int, bytes]:
    status, length = int(link.input.readline().split()[1]), 0
    while line := link.input.readline().strip():
        if line.lower().startswith(b"content-length:"):
            length = int(line.partition(b":")[2])
    return status, link.input.read(length)


def expect(link: lockstep.Connection, wanted: int = 200) -> bytes:
    status, body = read_response(link)
    rig.check(status == wanted, f"status {status} instead of {wanted}: {body!r}")
    return body


class Client:
    """Reaches the nodes of a cluster that runs in lockstep."""

    def __init__(self, scheduler: lockstep.Scheduler, nodes: list[nats_rig.Node]) -> None:
        self.scheduler, self.nodes = scheduler, nodes

    def connect(self, port: int) -> lockstep.Connection:
        return lockstep.Connection(self.scheduler, port)

    def request(self, port: int, message: bytes) -> bytes:
        with self.connect(port) as link:
            link.sendall(message)
            return expect(link)

    def status(self, node: nats_rig.Node) -> dict[str, Any]:
        return json.loads(self.request(node.http, request("GET", "/v1/flotilla/status")))

    def leader(self) -> nats_rig.Node:
        return next(node for node in self.nodes if self.status(node)["role"] == "leader")

    def pass_time(self, seconds: float) -> None:
        self.scheduler.run_to(self.scheduler.now_ns + int(seconds * lockstep.SECOND_NS))

    def wait_settled(self) -> None:
        for _ in range(60):
            self.pass_time(1)
            if all(rig.is_settled(self.status(node), len(self.nodes)) for node in self.nodes):
                return
        raise rig.Failure("the cluster did not settle")


def key_value_rounds(client: Client, message_for: Callable[[str], bytes]) -> Callable[[], None]:
    link = client.connect(client.leader().http)
    keys = itertools.cycle(random.Random(1).sample(range(KEYS), KEYS))

    def run_round() -> None:
        link.sendall(b"".join(message_for(f"/v1/kv/bench/{next(keys):06}") for _ in range(IN_FLIGHT)))
        for _ in range(IN_FLIGHT):
            expect(link)
    return run_round


def write(client: Client) -> Workload:
    """Writes 100-byte values at the leader."""
    values = random.Random(2)
    return Workload(key_value_rounds(client, lambda path: request("PUT", path, values.randbytes(100))), IN_FLIGHT, 64)


def read(client: Client) -> Workload:
    """Reads the values that `write` has left, linearizably, at the leader."""
    return Workload(key_value_rounds(client, lambda path: request("GET", f"{path}?consistent")), IN_FLIGHT, 128)


def proxied_request(client: Client) -> Workload:
    """Sends requests along a route to a registered instance, with the default access log."""
    node, listener, upstreams = client.leader(), socket.create_server(("127.0.0.1", 0)), []
    instance = {"Name": "web", "Address": "127.0.0.1", "Port": listener.getsockname()[1]}
    client.request(node.http, request("PUT", "/v1/agent/service/register", json.dumps(instance).encode()))
    client.request(node.http, request("PUT", "/v1/flotilla/gateway", b"routes:\n  - {id: web, match: /*, to: web}\n"))
    client.pass_time(0.2)
    links = [client.connect(node.gateway) for _ in range(IN_FLIGHT)]

    def all_have_arrived() -> bool:
        while lockstep.readable([listener.fileno()]):
            upstreams.append(listener.accept()[0])
        return len(lockstep.readable([upstream.fileno() for upstream in upstreams])) == IN_FLIGHT

    def run_round() -> None:
        for link in links:
            link.sendall(request("GET", "/items/42", headers="Host: shop.example\r\nUser-Agent: bench\r\nAccept: */*\r\n"))
        client.scheduler.run_until("the instance has all requests", all_have_arrived)
        for upstream in upstreams:
            upstream.recv(65536)
            upstream.sendall(b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 128\r\n\r\n" + b"x" * 128)
        for link in links:
            expect(link)
    return Workload(run_round, IN_FLIGHT, 128)


def nats_requests(link: lockstep.Connection, subject: str, body: bytes, count: int = 1) -> dict[str, Any]:
    """Sends JetStream requests together, and returns the last response."""
    link.sendall((f"PUB {subject} inbox {len(body)}\r\n".encode() + body + b"\r\n") * count)
    while count > 0:
        line = link.input.readline()
        rig.check(line.startswith((b"MSG", b"INFO", b"PING")), f"{subject}: {line!r}")
        if line.startswith(b"MSG"):
            response = json.loads(link.input.read(int(line.split()[-1]) + 2))
            rig.check("error" not in response, f"{subject}: {response}")
            count -= 1
    return response


def publish(client: Client) -> Workload:
    """Publishes 128-byte messages at the leader of a stream with three replicas."""
    def connect(node: nats_rig.Node) -> lockstep.Connection:
        link = client.connect(node.nats)
        link.sendall(b'CONNECT {"verbose":false}\r\nSUB inbox 1\r\n')
        return link

    with connect(client.nodes[0]) as first:
        stream = nats_requests(first, "$JS.API.STREAM.CREATE.load", b'{"name":"load","num_replicas":3}')
    link = connect(client.nodes[int(stream["cluster"]["leader"].removeprefix("n")) - 1])

    def run_round() -> None:
        nats_requests(link, "load", b"m" * 128, IN_FLIGHT)
    return Workload(run_round, IN_FLIGHT, 64)


def log_line(client: Client) -> Workload:
    """Pushes lines in Loki's JSON format until one segment is full, compressed and replicated."""
    leader = client.leader()
    node = next(node for node in client.nodes if node is not leader)  # the leader's segment holds the access log
    link, numbers, times = client.connect(node.http), random.Random(3), itertools.count(lockstep.BOOT_DATE_NS + client.scheduler.now_ns, 1000)

    def line() -> str:
        return (f'level={numbers.choice(("info", "info", "info", "warn"))} msg="request completed" method=GET '
                f"path=/api/orders/{numbers.randrange(10 ** 6)} status=200 duration={numbers.randrange(900)}ms "
                f"user={numbers.randrange(5000)} trace_id={numbers.getrandbits(128):032x}")

    def run_round() -> None:
        streams = [{"stream": {"service_name": name}, "values": [[str(next(times)), line()] for _ in range(LINES_PER_PUSH // 2)]}
                   for name in ("orders", "payments")]
        link.sendall(request("POST", "/loki/api/v1/push", json.dumps({"streams": streams}).encode(),
                             "Host: localhost\r\nContent-Type: application/json\r\n"))
        expect(link, 204)
    return Workload(run_round, LINES_PER_PUSH, 1, lambda: any((node.directory / "logs").glob("*.part")))


WORKLOADS = (write, read, proxied_request, publish, log_line)
