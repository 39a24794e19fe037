#!/usr/bin/env python3
"""The shop's prices: a client of ZooKeeper, with Curator's layout. It is an ephemeral node, and watches the folders of the others.

    flotilla deploy demo/prices.yaml

While it has no session it keeps its last lists, as Curator's ServiceCache does. It speaks the few records that it needs itself, so that
nothing has to be installed.
"""

import json
import select
import socket
import struct
import threading

from shop import HOST, Shop

ROOT = "/services"
TIMEOUT_MS = 6000
CREATE, DELETE, EXISTS, GET_DATA, GET_CHILDREN, PING, CLOSE = 1, 2, 3, 4, 8, 11, -11
PERSISTENT, EPHEMERAL = 0, 1
NO_NODE, NODE_EXISTS = -101, -110
EVENT, PING_XID = -1, -2


def blob(data):
    data = data.encode() if isinstance(data, str) else data
    return struct.pack(">i", len(data)) + data


def take_blob(data):
    """It, and what is behind it."""
    end = 4 + max(struct.unpack_from(">i", data)[0], 0)
    return data[4:end], data[end:]


class Session:
    """Outlives its connections. One request at a time."""

    def __init__(self, address):
        self.address = address.rsplit(":", 1)
        self.id, self.password, self.zxid, self.xid = 0, bytes(16), 0, 0
        self.socket, self.changed, self.lock = None, False, threading.Lock()

    def connect(self):
        if self.socket is not None:
            self.socket.close()
        self.socket = socket.create_connection(self.address, TIMEOUT_MS / 1500)
        self.socket.sendall(blob(struct.pack(">iqiq", 0, self.zxid, TIMEOUT_MS, self.id) + blob(self.password)))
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
                raise OSError("the connection has ended")
            data += more
        return data

    def receive(self):
        return self.read(struct.unpack(">i", self.read(4))[0])

    def request(self, kind, body=b"", may_be=0):
        """The answer's body; None for the error that it may be."""
        with self.lock:
            self.xid += 1
            self.socket.sendall(blob(struct.pack(">ii", PING_XID if kind == PING else self.xid, kind) + body))
            while True:
                answer = self.receive()
                xid, zxid, error = struct.unpack_from(">iqi", answer)
                if xid != EVENT:
                    break
                self.changed = True
        self.zxid = max(self.zxid, zxid)
        if error not in (0, may_be):
            raise OSError(f"error {error} of request {kind}")
        return None if error else answer[16:]

    def create(self, path, data, kind):
        """False: it is there already."""
        anybody = struct.pack(">ii", 1, 31) + blob("world") + blob("anyone")
        return self.request(CREATE, blob(path) + blob(data) + anybody + struct.pack(">i", kind), NODE_EXISTS) is not None

    def data(self, path):
        """With a watch, as the next."""
        answer = self.request(GET_DATA, blob(path) + b"\1", NO_NODE)
        return answer and take_blob(answer)[0]

    def children(self, path):
        answer = self.request(GET_CHILDREN, blob(path) + b"\1", NO_NODE)
        if answer is None:
            self.changed |= self.request(EXISTS, blob(path) + b"\1", NO_NODE) is not None
        names, rest = [], (answer or b"")[4:]
        while rest:
            name, rest = take_blob(rest)
            names.append(name.decode())
        return names

    def wait_for_change(self):
        while not self.changed:
            select.select([self.socket], [], [], TIMEOUT_MS / 3000)
            self.request(PING)  # an event comes before its answer
        self.changed = False


shop = Shop("prices", "ZooKeeper")
session = Session(shop.registry)


def register():
    folder = f"{ROOT}/{shop.service}"
    document = json.dumps({"name": shop.service, "id": shop.id, "address": HOST, "port": shop.port, "serviceType": "DYNAMIC"})
    for path in (ROOT, folder):
        session.create(path, "", PERSISTENT)
    while not session.create(f"{folder}/{shop.id}", document, EPHEMERAL):  # that of an earlier session
        session.request(DELETE, blob(f"{folder}/{shop.id}") + struct.pack(">i", -1), NO_NODE)


def follow():
    session.connect()
    register()
    while not shop.leaving.is_set():
        for service in shop.known:
            documents = [session.data(f"{ROOT}/{service}/{name}") for name in session.children(f"{ROOT}/{service}")]
            shop.known[service] = ["{address}:{port}".format(**json.loads(document)) for document in documents if document]
        session.wait_for_change()


shop.keep_doing(follow)
shop.run_until_stopped(lambda: session.socket and session.request(CLOSE))
