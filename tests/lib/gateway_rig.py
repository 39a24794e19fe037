"""A node with its gateway, and an instance behind it that keeps every byte it gets. Standard library only."""

import json
import socket
import threading

import rig
from rig import check

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"


PIECES_MAX = 2000  # of one message


def send(connection, data, whole=True):
    """In one piece, or byte by byte (long ones in as many pieces)."""
    size = len(data) if whole else max(1, len(data) // PIECES_MAX)
    for at in range(0, len(data), size or 1):
        connection.sendall(data[at:at + size])


def chunks(data, at):
    """Where each chunk's line begins, where its bytes do, and how many they are; up to the last, which has none."""
    while (end := data.find(b"\r\n", at)) >= 0:
        size = int(data[at:end], 16)
        yield at, end + 2, size
        if size == 0:
            return
        at = end + 2 + size + 2


def message_length(data):
    """Bytes of the HTTP message that data begins with, 0 while it is not complete. For what the gateway sends: one space after
    each colon, its own chunks."""
    end = data.find(b"\r\n\r\n")
    if end < 0:
        return 0
    fields = dict(line.split(b": ", 1) for line in data[:end].lower().split(b"\r\n")[1:])
    at = end + 4
    if fields.get(b"transfer-encoding") != b"chunked":
        at += int(fields.get(b"content-length", 0))
        return at if at <= len(data) else 0
    for _, begin, size in chunks(data, at):
        if size == 0:
            last = data.find(b"\r\n\r\n", begin - 2)
            return last + 4 if last >= 0 else 0
    return 0


class Origin:
    """An instance made of sockets. `answer` says what to send for a request (bytes), b"" for nothing; then the connection ends if
    `ends` is set. heads_only: it does not wait for bodies. `whole` may be changed: see
    send()."""

    def __init__(self, answer=lambda request: OK, ends=False, heads_only=False):
        self.answer, self.ends, self.whole = answer, ends, True
        self.length = (lambda data: data.find(b"\r\n\r\n") + 4 if b"\r\n\r\n" in data else 0) if heads_only else message_length
        self.lock, self.requests, self.bytes, self.connections = threading.Lock(), [], 0, []
        self.socket = socket.create_server(("127.0.0.1", 0), backlog=100)
        self.port = self.socket.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            connection, _ = self.socket.accept()
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self.serve, args=(connection,), daemon=True).start()

    def serve(self, connection):
        data = b""
        self.connections.append(connection)
        with connection:
            try:
                while chunk := connection.recv(65536):
                    with self.lock:
                        self.bytes += len(chunk)
                    data += chunk
                    while length := self.length(data):
                        request, data = data[:length], data[length:]
                        with self.lock:
                            self.requests.append(request)
                        send(connection, self.answer(request), self.whole)
                        if self.ends:
                            return
            except OSError:
                pass
            finally:
                self.connections.remove(connection)

    def take(self):
        """The complete requests since the last call, and how many bytes came in all."""
        with self.lock:
            seen = self.requests, self.bytes
            self.requests, self.bytes = [], 0
        return seen


class Gateway:
    """A cluster of one node; use it in a `with` statement. Services are reached by X-Service or by an absolute URL."""

    def __init__(self, program, **changes):
        self.cluster, self.changes = rig.Cluster(program, 1, start=not changes), changes

    def __enter__(self):
        self.cluster.__enter__()
        self.node = self.cluster.nodes[0]
        if self.changes:
            self.node.start(**self.changes)
            self.cluster.wait_leader()
            self.cluster.wait_settled()
        self.port = self.node.gateway
        return self

    def __exit__(self, *what):
        return self.cluster.__exit__(*what)

    def serve(self, name, port, preface=b""):
        """Registers an instance on this port and waits until the gateway knows the service."""
        body = json.dumps({"Name": name, "Address": "127.0.0.1", "Port": port})
        answer = rig.ask(self.node.http, "PUT", "/v1/agent/service/register", body)
        check(answer.status == 200, f"registering {name}: {answer.status} {answer.text()}")

        def probe(service):
            request = f"GET http://{service}/ready HTTP/1.1\r\nHost: {service}\r\nConnection: close\r\n\r\n"
            return rig.talk(self.port, preface + request.encode())[:600]

        def knows():
            answer = probe(name)
            return b"Reason: no_" not in answer and b"Reason: starting" not in answer

        rig.wait_until("the gateway has started", lambda: b"Reason: starting" not in probe("unregistered"))
        rig.wait_until(f"the gateway knows {name}", knows)

    def configure(self, text):
        """Makes this the gateway's file (docs/guides/gateway.md)."""
        answer = rig.ask(self.node.http, "PUT", "/v1/flotilla/gateway", text)
        check(answer.status == 200, f"the file is refused: {answer.status} {answer.text()}")

    def talk(self, data, **settings):
        return rig.talk(self.port, data, **settings)
