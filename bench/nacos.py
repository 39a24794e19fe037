#!/usr/bin/python3
"""Push latency and memory of one node for Nacos clients, beside its Consul API and r-nacos in the same run.

usage: bench/nacos.py FLOTILLA [--rnacos PROGRAM|none] [--instances N] [--listeners N] [--changes N]

Each instance and each listener has a gRPC connection of its own, and sends a health check every 5 s, as the SDKs do. A
service has 100 instances. Each listener subscribes to one service and listens to one document, and to a further service
and a further document that all listeners share. Latency runs from sending a change until the last of its listeners has
the push. The instances are in a second process, so that they do not delay the listeners.

With the Consul API, instances have no connections or checks, and a listener has a blocking query for each service and key.
The output is Markdown.
"""

import argparse
import contextlib
import hashlib
import http.client
import json
import multiprocessing
import multiprocessing.synchronize
import os
import pathlib
import resource
import select
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

import clusters

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests" / "lib"))
import measurements
import nacos_rig
import rig
from nacos_rig import Json, unwrap, wrap

DATA, HEADERS, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 4, 6, 8
END_STREAM = ACK = 1
END_HEADERS = 4
PUSH_STREAM, LARGEST_WINDOW = 1, 2**31 - 1
PER_SERVICE, HEALTH_CHECK_S, PAUSE_S, SHARED = 100, 5.0, 0.05, "shared"
MEMORY_BEFORE, MEMORY_AFTER = "Memory without clients: anonymous / resident, MiB", "Memory at the end: anonymous / resident, MiB"


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


def head(stream: int, path: str) -> bytes:
    fields = {":authority": "bench", ":path": path, "content-type": "application/grpc", "te": "trailers"}
    return frame(HEADERS, END_HEADERS, stream, b"\x83\x86" + b"".join(
        bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode() for name, value in fields.items()))


def message(stream: int, flags: int, kind: str, body: Json) -> bytes:
    payload = wrap(kind, body)
    return frame(DATA, flags, stream, struct.pack(">BI", 0, len(payload)) + payload)


class Connection:
    """A Nacos client on bare HTTP/2 frames, because 11,000 channels of grpcio would measure the client."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port + nacos_rig.GRPC_OFFSET))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.unparsed, self.received_at, self.last_stream, self.calls = b"", 0.0, PUSH_STREAM, 0
        self.data: dict[int, bytes] = {}
        self.pushes: list[tuple[float, Json]] = []
        self.response: Json = {}
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, struct.pack(">HI", 4, LARGEST_WINDOW))
                            + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", LARGEST_WINDOW - 65535)) + head(PUSH_STREAM, nacos_rig.STREAM)
                            + message(PUSH_STREAM, 0, "ConnectionSetupRequest", {"clientVersion": "bench", "labels": {}}))

    def send(self, kind: str, body: Json) -> None:
        self.last_stream += 2
        self.calls += 1
        self.socket.sendall(head(self.last_stream, nacos_rig.UNARY) + message(self.last_stream, END_STREAM, kind, body))

    def receive(self) -> None:
        chunk = self.socket.recv(1 << 18)
        rig.check(chunk, "the server has closed a connection")
        self.unparsed, self.received_at = self.unparsed + chunk, time.perf_counter()

    def parse(self) -> None:
        while len(self.unparsed) >= 9 + (size := int.from_bytes(self.unparsed[:3], "big")):
            kind, flags, stream = struct.unpack(">BBI", self.unparsed[3:9])
            payload, self.unparsed = self.unparsed[9:9 + size], self.unparsed[9 + size:]
            if kind in (SETTINGS, PING) and not flags & ACK:
                self.socket.sendall(frame(kind, ACK, 0, payload if kind == PING else b""))
            elif kind == DATA:
                data = self.data.pop(stream, b"") + payload
                while len(data) >= (end := 5 + int.from_bytes(data[1:5], "big")):
                    self.handle(stream, unwrap(data[5:end]))
                    data = data[end:]
                if data:
                    self.data[stream] = data

    def handle(self, stream: int, body: Json) -> None:
        if stream == PUSH_STREAM:
            self.socket.sendall(message(stream, 0, body["@type"].replace("Request", "Response"), {"resultCode": 200, "requestId": body["requestId"]}))
            self.pushes.append((self.received_at, body))
        else:
            self.calls, self.response = self.calls - 1, body


Call = tuple[Connection, str, Json]


class Clients:
    """The connections of one process."""

    def __init__(self, port: int) -> None:
        self.port, self.epoll, self.checked_at, self.checks = port, select.epoll(), time.monotonic(), 0
        self.all: list[Connection] = []
        self.by_descriptor: dict[int, Connection] = {}

    def connect(self, count: int) -> list[Connection]:
        batch = waiting = [Connection(self.port) for _ in range(count)]
        for connection in batch:
            self.by_descriptor[connection.socket.fileno()] = connection
            self.epoll.register(connection.socket, select.EPOLLIN)
        while waiting:  # until their setup is done
            self.request([(connection, "HealthCheckRequest", {}) for connection in waiting])
            waiting = [connection for connection in waiting if connection.response["resultCode"] != 200]
        self.all += batch
        return batch

    def turn(self) -> None:
        """Reads everything that has arrived before it parses anything, so that parsing delays no arrival time."""
        ready: dict[int, Connection] = {}
        while events := self.epoll.poll(0 if ready else 0.002):
            for descriptor, _ in events:
                ready.setdefault(descriptor, self.by_descriptor[descriptor]).receive()
        for connection in ready.values():
            connection.parse()

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + 60
        while not condition():
            rig.check(time.monotonic() < deadline, f"timed out: {what}")
            self.turn()

    def idle(self, seconds: float) -> None:
        """Sends the health checks that are due, for this long."""
        until = time.monotonic() + seconds
        while True:
            self.checked_at = max(self.checked_at, time.monotonic() - 0.1)
            while self.checked_at < time.monotonic():
                self.all[self.checks % len(self.all)].send("HealthCheckRequest", {})
                self.checks, self.checked_at = self.checks + 1, self.checked_at + HEALTH_CHECK_S / len(self.all)
            self.turn()
            if time.monotonic() >= until:
                return

    def request(self, calls: list[Call]) -> None:
        """Sends the calls, each on another connection, and waits for their responses."""
        def are_idle() -> bool:
            return all(connection.calls == 0 for connection, _, _ in calls)

        self.wait("earlier calls", are_idle)
        for connection, kind, body in calls:
            connection.send(kind, body)
        self.wait("responses", are_idle)

    def call(self, calls: list[Call]) -> None:
        self.request(calls)
        for connection, kind, _ in calls:
            rig.check(connection.response["resultCode"] == 200, f"{kind}: {connection.response}")


def service(name: str) -> Json:
    return {"namespace": "public", "groupName": "DEFAULT_GROUP", "serviceName": name}


def registration(name: str, number: int, version: str) -> Json:
    instance = {"ip": f"10.0.{number // 250}.{number % 250 + 1}", "port": 8080, "weight": 1.0, "healthy": True, "enabled": True, "ephemeral": True,
                "clusterName": "DEFAULT", "metadata": {"preserved.register.source": "SPRING_CLOUD", "version": version}}
    return {**service(name), "type": "registerInstance", "instance": instance}


def document(name: str) -> Json:
    return {"tenant": "", "group": "DEFAULT_GROUP", "dataId": name}


def content(version: str) -> str:
    return f"version={version}\n".ljust(1024, "#")


def hold_instances(port: int, count: int, is_ready: multiprocessing.synchronize.Event) -> None:
    clusters.die_with_parent()
    clients = Clients(port)
    for first in range(0, count, PER_SERVICE):
        clients.call([(connection, "InstanceRequest", registration(f"service-{first // PER_SERVICE}", number, "0"))
                      for number, connection in enumerate(clients.connect(PER_SERVICE), first)])
        clients.idle(0)
    is_ready.set()
    clients.idle(float("inf"))


def time_change(clients: Clients, writer: Connection, listeners: list[Connection], change: tuple[str, Json], shows: Callable[[Json], bool]) -> float:
    """Returns the milliseconds until all listeners have a push that shows the change."""
    clients.idle(PAUSE_S)
    clients.wait("health checks", lambda: writer.calls == 0)
    for listener in listeners:
        listener.pushes.clear()
    waiting, arrivals, began = list(listeners), [], time.perf_counter()
    writer.send(*change)

    def all_arrived() -> bool:
        while waiting and (found := [at for at, push in waiting[-1].pushes if shows(push)]):
            arrivals.append(found[0])
            waiting.pop()
        return not waiting

    clients.wait(f"the pushes of {change[0]}", all_arrived)
    return (max(arrivals) - began) * 1000


def time_changes(clients: Clients, writer: Connection, groups: dict[str, list[Connection]], count: int) -> list[list[float]]:
    """Changes the service and the document of each group in turn, and returns the two lists of latencies."""
    services, documents = [], []
    for number in range(1, count + 1):
        name, version = list(groups)[number % len(groups)], f"v{number}"
        listeners = groups[name]
        services.append(time_change(clients, writer, listeners, ("InstanceRequest", registration(name, 60000 + number, version)), lambda push: any(
            host["metadata"].get("version") == version for host in push.get("serviceInfo", {}).get("hosts", []))))
        documents.append(time_change(clients, writer, listeners, ("ConfigPublishRequest", {**document(name), "content": content(version)}),
                                     lambda push: push.get("dataId") == name))
        clients.call([(listener, "ConfigQueryRequest", document(name)) for listener in listeners])
        listen(clients, listeners, name, version)
    return [services, documents]


def listen(clients: Clients, listeners: list[Connection], name: str, version: str) -> None:
    context = {**document(name), "md5": hashlib.md5(content(version).encode()).hexdigest()}
    clients.call([(listener, "ConfigBatchListenRequest", {"listen": True, "configListenContexts": [context]}) for listener in listeners])


def memory(pid: int) -> str:
    resident_kib = int(pathlib.Path(f"/proc/{pid}/statm").read_text().split()[1]) * resource.getpagesize() // 1024
    return f"{measurements.anonymous_kib(pid) / 1024:.0f} / {resident_kib / 1024:.0f}"


def add_latency(figures: dict[str, str], what: str, listeners: int, values: list[float]) -> None:
    figures[f"{what} push to {listeners:,} listeners: median / worst, ms"] = f"{statistics.median(values):.1f} / {max(values):.1f}"
    print(f"measured: {what} push to {listeners} listeners", file=sys.stderr)


def measure(pid: int, port: int, options: argparse.Namespace) -> dict[str, str]:
    figures, is_ready = {MEMORY_BEFORE: memory(pid)}, multiprocessing.Event()
    holder = multiprocessing.Process(target=hold_instances, args=(port, options.instances, is_ready), daemon=True)
    holder.start()
    while not is_ready.wait(0.1):
        rig.check(holder.is_alive(), "the instances could not register")
    clients = Clients(port)
    (writer,), services = clients.connect(1), options.instances // PER_SERVICE
    groups = {f"service-{number}": clients.connect(options.listeners // services) for number in range(services)}
    for name, listeners in {**groups, SHARED: clients.all[1:]}.items():
        clients.call([(writer, "ConfigPublishRequest", {**document(name), "content": content("0")})])
        clients.call([(listener, "SubscribeServiceRequest", {**service(name), "subscribe": True, "clusters": ""}) for listener in listeners])
        listen(clients, listeners, name, "0")
    clients.idle(2)
    for audience, count in ((groups, options.changes), ({SHARED: clients.all[1:]}, options.changes // 4)):
        for what, values in zip(("Service", "Configuration"), time_changes(clients, writer, audience, count)):
            add_latency(figures, what, len(next(iter(audience.values()))), values)
    used_s = measurements.cpu_s(pid)
    clients.idle(HEALTH_CHECK_S)
    figures["Processor time for health checks, % of a core"] = f"{(measurements.cpu_s(pid) - used_s) / HEALTH_CHECK_S * 100:.0f}"
    figures[MEMORY_AFTER] = memory(pid)
    rig.check(holder.is_alive(), "an instance has lost its connection")
    holder.kill()
    for connection in clients.all:
        connection.socket.close()
    return figures


def put(connection: http.client.HTTPConnection, path: str, body: str) -> None:
    connection.request("PUT", path, body.encode())
    response = connection.getresponse()
    rig.check(response.status == 200, response.read().decode())


def consul_registration(name: str, number: int, version: str) -> tuple[str, str]:
    instance = registration(name, number, version)["instance"]
    return "/v1/agent/service/register", json.dumps({"ID": f"{name}-{number}", "Name": name, "Address": instance["ip"], "Port": instance["port"],
                                                     "Meta": {"source": "SPRING_CLOUD", "version": version}})


def block(port: int, path: str, queries: list[http.client.HTTPConnection]) -> None:
    index = rig.ask(port, "GET", path).headers["X-Consul-Index"]
    for query in queries:
        query.request("GET", f"{path}?index={index}&wait=10m")


def time_consul_change(writer: http.client.HTTPConnection, queries: list[http.client.HTTPConnection], change: tuple[str, str]) -> float:
    """Returns the milliseconds until the response to each blocking query has begun to arrive."""
    with select.epoll() as epoll:
        for query in queries:
            epoll.register(query.sock, select.EPOLLIN | select.EPOLLONESHOT)
        rig.check(not epoll.poll(PAUSE_S + len(queries) / 5000), "a query did not block")
        waiting, began = len(queries), time.perf_counter()
        writer.request("PUT", change[0], change[1].encode())
        while waiting > 0:
            waiting -= len(events := epoll.poll(60))
            rig.check(events, "a blocking query did not return")
        elapsed = time.perf_counter() - began
    for connection in (writer, *queries):
        connection.getresponse().read()
    return elapsed * 1000


def measure_consul(pid: int, port: int, options: argparse.Namespace) -> dict[str, str]:
    figures, writer = {MEMORY_BEFORE: memory(pid)}, http.client.HTTPConnection("127.0.0.1", port)
    for number in range(options.instances):
        put(writer, *consul_registration(f"service-{number // PER_SERVICE}", number, "0"))
    names = [f"service-{number}" for number in range(options.instances // PER_SERVICE)]
    sizes = {**dict.fromkeys(names, options.listeners // len(names)), SHARED: options.listeners}
    queries = {}
    for name, size in sizes.items():
        put(writer, f"/v1/kv/{name}", content("0"))
        for path in (f"/v1/health/service/{name}", f"/v1/kv/{name}"):
            queries[path] = [http.client.HTTPConnection("127.0.0.1", port) for _ in range(size)]
            block(port, path, queries[path])
    for audience, count in ((names, options.changes), ([SHARED], options.changes // 4)):
        for what, prefix in (("Service", "/v1/health/service/"), ("Configuration", "/v1/kv/")):
            values = []
            for number in range(1, count + 1):
                name, version = audience[number % len(audience)], f"v{number}"
                change = consul_registration(name, 60000 + number % len(audience), version) if what == "Service" else (prefix + name, content(version))
                values.append(time_consul_change(writer, queries[prefix + name], change))
                block(port, prefix + name, queries[prefix + name])
            add_latency(figures, what, sizes[audience[0]], values)
    figures[MEMORY_AFTER] = memory(pid)
    return figures


@contextlib.contextmanager
def rnacos(program: str) -> Iterator[tuple[int, int]]:
    port = nacos_rig.free_port()
    settings = {"RNACOS_SDK_HOST": "127.0.0.1", "RNACOS_HTTP_PORT": str(port), "RNACOS_HTTP_CONSOLE_PORT": str(rig.free_ports(1)[0])}
    with tempfile.TemporaryDirectory() as folder, open(f"{folder}/log", "wb") as log:
        server = subprocess.Popen([program], cwd=folder, env={**os.environ, **settings, "RNACOS_DATA_DIR": folder}, stdout=log, stderr=log,
                                  preexec_fn=clusters.die_with_parent)
        try:
            rig.wait_until("r-nacos accepts writes", lambda: nacos_rig.http(port, "POST", "/v1/cs/configs", {**document("start"), "content": "1"}).status == 200)
            yield server.pid, port
        finally:
            server.kill()
            server.wait()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("flotilla")
    parser.add_argument("--rnacos")
    parser.add_argument("--instances", type=int, default=10000)
    parser.add_argument("--listeners", type=int, default=1000)
    parser.add_argument("--changes", type=int, default=40)
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    tempfile.tempdir = "/var/tmp"  # on a disk, so that a sync has its real cost
    peer, columns = options.rnacos or clusters.peer_program("rnacos"), {}
    with nacos_rig.Cluster(options.flotilla, 1) as cluster:
        columns["Nacos API"] = measure(cluster.nodes[0].process.pid, cluster.nodes[0].nacos, options)
    with nacos_rig.Cluster(options.flotilla, 1) as cluster:
        columns["Consul API"] = measure_consul(cluster.nodes[0].process.pid, cluster.nodes[0].http, options)
    if peer != "none":
        with rnacos(peer) as (pid, port):
            columns["r-nacos"] = measure(pid, port, options)
    print(f"| {options.instances:,} instances, {options.listeners:,} listeners | {' | '.join(columns)} |\n|---|{'---|' * len(columns)}")
    for name in columns["Nacos API"]:
        print(f"| {name} | {' | '.join(figures.get(name, '') for figures in columns.values())} |")


if __name__ == "__main__":
    main()
