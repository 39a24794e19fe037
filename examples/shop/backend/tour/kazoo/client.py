"""The calls of kazoo that prices.py makes, one request at a time. Any change is told to all watchers."""

import contextlib
import select
import socket
import struct
import threading
import time

from kazoo.exceptions import KazooException, NodeExistsError, NoNodeError

CREATE, EXISTS, GET_DATA, GET_CHILDREN, PING, CLOSE = 1, 3, 4, 8, 11, -11
ERRORS = {-101: NoNodeError, -110: NodeExistsError}
EVENT, PING_XID = -1, -2
AGAIN_S = 0.5


def blob(data):
    data = data.encode() if isinstance(data, str) else data
    return struct.pack(">i", len(data)) + data


def take_blob(data):
    """It, and what is behind it."""
    end = 4 + max(struct.unpack_from(">i", data)[0], 0)
    return data[4:end], data[end:]


class KazooClient:
    """Its session outlives its connections; after one has expired, it begins another."""

    def __init__(self, hosts, timeout, **_):
        self.address, self.timeout_s = hosts.rsplit(":", 1), timeout
        self.id, self.password, self.zxid, self.xid = 0, bytes(16), 0, 0
        self.socket, self.lock, self.watchers, self.stopped = None, threading.Lock(), set(), False

    def add_listener(self, listener):
        self.watchers.add(listener)

    def notify_watchers(self):
        for watcher in list(self.watchers):
            watcher(None)

    def start_async(self):
        threading.Thread(target=self.stay_connected, daemon=True).start()

    def stay_connected(self):
        while not self.stopped:
            try:
                with socket.create_connection(self.address, self.timeout_s * 2 / 3) as connection:
                    self.greet(connection)
                    self.notify_watchers()
                    while True:
                        select.select([connection], [], [], self.timeout_s / 3)
                        self.request(PING)  # an event comes before its answer
            except (OSError, KazooException):
                time.sleep(AGAIN_S)

    def greet(self, connection):
        with self.lock:
            self.socket = connection
            connection.sendall(blob(struct.pack(">iqiq", 0, self.zxid, self.timeout_s * 1000, self.id) + blob(self.password)))
            answer = self.receive()
        _, timeout_ms, self.id = struct.unpack_from(">iiq", answer)
        self.password = take_blob(answer[16:])[0]
        if timeout_ms <= 0:
            self.id, self.password = 0, bytes(16)
            raise OSError("the session has expired")

    def read(self, size):
        data = b""
        while len(data) < size:
            more = self.socket.recv(size - len(data))
            if not more:
                raise OSError("the connection was closed")
            data += more
        return data

    def receive(self):
        return self.read(struct.unpack(">i", self.read(4))[0])

    def exchange(self, kind, body):
        self.xid += 1
        try:
            self.socket.sendall(blob(struct.pack(">ii", PING_XID if kind == PING else self.xid, kind) + body))
            while struct.unpack_from(">i", answer := self.receive())[0] == EVENT:
                self.notify_watchers()
            return answer
        except OSError:
            self.socket.shutdown(socket.SHUT_RDWR)  # a late answer is none to the next request
            self.socket = None
            raise

    def request(self, kind, body=b"", watch=None):
        if watch:
            self.watchers.add(watch)
        with self.lock:
            if self.socket is None:
                raise KazooException("not connected")
            answer = self.exchange(kind, body)
        _, zxid, error = struct.unpack_from(">iqi", answer)
        self.zxid = max(self.zxid, zxid)
        if error:
            raise ERRORS.get(error, KazooException)(f"error {error} of request {kind}")
        return answer[16:]

    def create(self, path, value=b"", ephemeral=False, makepath=False):
        folder = path.rpartition("/")[0]
        if makepath and folder:
            with contextlib.suppress(NodeExistsError):
                self.create(folder, makepath=True)
        anybody = struct.pack(">ii", 1, 31) + blob("world") + blob("anyone")
        self.request(CREATE, blob(path) + blob(value) + anybody + struct.pack(">i", ephemeral))

    def exists(self, path, watch=None):
        try:
            return self.request(EXISTS, blob(path) + bytes([watch is not None]), watch)
        except NoNodeError:
            return None

    def get(self, path, watch):
        return take_blob(self.request(GET_DATA, blob(path) + b"\1", watch))

    def get_children(self, path, watch):
        names, rest = [], self.request(GET_CHILDREN, blob(path) + b"\1", watch)[4:]
        while rest:
            name, rest = take_blob(rest)
            names.append(name.decode())
        return names

    def stop(self):
        self.stopped = True
        self.request(CLOSE)
