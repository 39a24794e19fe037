"""ZooKeeper's client protocol as plain values, for tests that want the raw answers. Python's standard library only.

A request is a tuple: ("create", path, data, acl, flags). REQUESTS names its fields and those of its answer by one letter each:
i int, l long, b boolean, p text, d bytes, a list of (perms, scheme, id), s Stat, n list of texts, w list of (scheme, id),
o list of requests (multi), r list of their results. Layout: zookeeper.jute, release 3.8.
"""

import collections
import socket
import struct

OPEN = ((31, "world", "anyone"),)
XID_EVENT, XID_PING, XID_AUTH, XID_SET_WATCHES = -1, -2, -4, -8
FRAME_MAX = 64 << 20

Stat = collections.namedtuple("Stat", "czxid mzxid ctime mtime version cversion aversion owner length children pzxid")
Event = collections.namedtuple("Event", "type state path")
Reply = collections.namedtuple("Reply", "xid zxid error body")
Welcome = collections.namedtuple("Welcome", "timeout_ms session password")

REQUESTS = {  # name: opcode, fields, fields of the answer
    "create": (1, "pdai", "p"), "create2": (15, "pdai", "ps"), "container": (19, "pdai", "ps"), "ttl": (21, "pdail", "ps"),
    "delete": (2, "pi", ""), "exists": (3, "pb", "s"), "get": (4, "pb", "ds"), "set": (5, "pdi", "s"),
    "get_acl": (6, "p", "as"), "set_acl": (7, "pai", "s"), "children": (8, "pb", "n"), "children2": (12, "pb", "ns"),
    "sync": (9, "p", "p"), "ping": (11, "", ""), "check": (13, "pi", ""), "multi": (14, "o", "r"), "multi_read": (22, "o", "r"),
    "check_watches": (17, "pi", ""), "remove_watches": (18, "pi", ""), "add_watch": (106, "pi", "i"),
    "set_watches": (101, "lnnn", ""), "set_watches2": (105, "lnnnnn", ""), "auth": (100, "ipd", ""),
    "ephemerals": (103, "p", "n"), "all_children": (104, "p", "i"), "who": (107, "", "w"), "close": (-11, "", ""),
}
FIXED_XIDS = {"ping": XID_PING, "auth": XID_AUTH, "set_watches": XID_SET_WATCHES, "set_watches2": XID_SET_WATCHES}
# Inside a multi an answer is told by the opcode; the names of children come without their parent's Stat.
RESULTS = {code: answer for code, _, answer in REQUESTS.values()}


class Malformed(Exception):
    """The server sent something that the protocol does not have."""


# ---- writing ---------------------------------------------------------------------------------------------------------

def put_bytes(value):
    return struct.pack(">i", -1) if value is None else struct.pack(">i", len(value)) + value


def put_text(value):
    return put_bytes(None if value is None else value.encode("utf-8", "surrogateescape"))


def put_list(put, values):
    return struct.pack(">i", -1) if values is None else struct.pack(">i", len(values)) + b"".join(map(put, values))


def put_request_in_multi(request):
    return struct.pack(">i?i", REQUESTS[request[0]][0], False, -1) + put_body(request)


PUT = {
    "i": lambda value: struct.pack(">i", value),
    "l": lambda value: struct.pack(">q", value),
    "b": lambda value: struct.pack(">?", value),
    "p": put_text,
    "d": put_bytes,
    "n": lambda values: put_list(put_text, values),
    "a": lambda values: put_list(lambda one: struct.pack(">i", one[0]) + put_text(one[1]) + put_text(one[2]), values),
    "o": lambda values: b"".join(map(put_request_in_multi, values)) + struct.pack(">i?i", -1, True, -1),
}


def put_body(request):
    return b"".join(PUT[kind](value) for kind, value in zip(REQUESTS[request[0]][1], request[1:], strict=True))


def put_frame(data):
    return struct.pack(">i", len(data)) + data


def put_connect(timeout_ms, last_zxid=0, session=0, password=bytes(16), read_only=False):
    tail = b"" if read_only is None else struct.pack(">?", read_only)
    return put_frame(struct.pack(">iqiq", 0, last_zxid, timeout_ms, session) + put_bytes(password) + tail)


# ---- reading ---------------------------------------------------------------------------------------------------------

class Reader:
    def __init__(self, data):
        self.data, self.at = data, 0

    def take(self, form):
        size = struct.calcsize(form)
        if self.at + size > len(self.data):
            raise Malformed(f"ends too early: {self.data[:80]!r}")
        values = struct.unpack_from(form, self.data, self.at)
        self.at += size
        return values if len(values) > 1 else values[0]

    def bytes(self):
        length = self.take(">i")
        if length < 0:
            return None
        if self.at + length > len(self.data):
            raise Malformed(f"{length} bytes announced, {len(self.data) - self.at} there")
        self.at += length
        return self.data[self.at - length:self.at]

    def text(self):
        value = self.bytes()
        return None if value is None else value.decode("utf-8", "surrogateescape")

    def list(self, read):
        count = self.take(">i")
        return None if count < 0 else [read() for _ in range(count)]

    def results(self):
        """Of a multi: one (name of the error or the answer's values) per request."""
        found = []
        while True:
            code, done, error = self.take(">i?i")
            if done:
                return found
            if code == -1:
                found.append(("error", self.take(">i")))
            elif code in RESULTS:
                found.append((code, error, self.fields(RESULTS[code] if code != 8 else "n")))
            else:
                raise Malformed(f"a multi's answer has opcode {code}")

    def field(self, kind):
        return {
            "i": lambda: self.take(">i"), "l": lambda: self.take(">q"), "b": lambda: self.take(">?"),
            "p": self.text, "d": self.bytes, "n": lambda: self.list(self.text), "r": self.results,
            "s": lambda: Stat(*self.take(">qqqqiiiqiiq")),
            "a": lambda: self.list(lambda: (self.take(">i"), self.text(), self.text())),
            "w": lambda: self.list(lambda: (self.text(), self.text())),
        }[kind]()

    def fields(self, kinds):
        return tuple(self.field(kind) for kind in kinds)

    def end(self):
        if self.at != len(self.data):
            raise Malformed(f"{len(self.data) - self.at} bytes too many: {self.data!r}")


# ---- a connection ----------------------------------------------------------------------------------------------------

class Link:
    """One TCP connection. Everything waits `limit_s` at most and then raises TimeoutError."""

    def __init__(self, port, limit_s=20.0, host="127.0.0.1", source=None):
        self.socket = socket.create_connection((host, port), timeout=limit_s, source_address=source and (source, 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.buffer, self.next_xid, self.waiting = b"", 1, collections.deque()

    def close(self):
        self.socket.close()

    def send(self, data):
        self.socket.sendall(data)

    def frame(self):
        """The next frame's content, or None when the server has closed."""
        while len(self.buffer) < 4 or len(self.buffer) < 4 + struct.unpack_from(">i", self.buffer)[0]:
            try:
                got = self.socket.recv(1 << 16)
            except ConnectionError:
                got = b""
            if not got:
                return None
            self.buffer += got
        size = struct.unpack_from(">i", self.buffer)[0]
        if not 0 <= size <= FRAME_MAX:
            raise Malformed(f"a frame of {size} bytes")
        data, self.buffer = self.buffer[4:4 + size], self.buffer[4 + size:]
        return data

    def connect(self, timeout_ms=30000, **fields):
        """Returns the Welcome, or None when the server closes instead of answering."""
        self.send(put_connect(timeout_ms, **fields))
        data = self.frame()
        if data is None:
            return None
        reader = Reader(data)
        reader.take(">i")
        welcome = Welcome(*reader.take(">iq"), reader.bytes())
        if fields.get("read_only", False) is not None:
            reader.take(">?")
        reader.end()
        return welcome

    def ask(self, requests):
        """Sends them all at once."""
        out = []
        for request in requests:
            xid = FIXED_XIDS.get(request[0])
            if xid is None:
                xid, self.next_xid = self.next_xid, self.next_xid + 1
            self.waiting.append((xid, request))
            out.append(put_frame(struct.pack(">ii", xid, REQUESTS[request[0]][0]) + put_body(request)))
        self.send(b"".join(out))

    def hear(self):
        """The next Event or Reply; None when the server has closed."""
        data = self.frame()
        if data is None:
            return None
        reader = Reader(data)
        xid, zxid, error = reader.take(">iqi")
        if xid == XID_EVENT:
            event = Event(*reader.take(">ii"), reader.text())
            reader.end()
            return event
        if not self.waiting or self.waiting[0][0] != xid:
            raise Malformed(f"answer {xid}, but the next request is {self.waiting[0] if self.waiting else None}")
        kinds = REQUESTS[self.waiting.popleft()[1][0]][2]
        body = reader.fields(kinds) if error == 0 and reader.at < len(data) else None
        reader.end()
        return Reply(xid, zxid, error, body)

    def call(self, *request):
        """One request, its Reply; events before it are dropped."""
        self.ask([request])
        while isinstance(heard := self.hear(), Event):
            pass
        return heard
