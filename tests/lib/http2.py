"""A client of HTTP/2 that says what it is told to, right or wrong. Standard library only.

It writes header fields as plain literals and does not read them: of an answer it knows the frames, and the status where that is one
of HPACK's own. Source: RFC 9113 sections 4 and 6, RFC 7541.
"""

import socket
import struct

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RESET, SETTINGS, GOAWAY, WINDOW_UPDATE, CONTINUATION = 0, 1, 3, 4, 7, 8, 9
END_STREAM, END_HEADERS, ACK = 1, 4, 1
STATUSES = {0x88: 200, 0x89: 204, 0x8A: 206, 0x8B: 304, 0x8C: 400, 0x8D: 404, 0x8E: 500}


def literal(text):
    """Its length has a prefix of 7 bits (RFC 7541 section 5.1)."""
    size, rest = len(text), b""
    if size >= 127:
        more, size = size - 127, 127
        while more >= 128:
            rest, more = rest + bytes([more % 128 + 128]), more // 128
        rest += bytes([more])
    return bytes([size]) + rest + text


def request(method=b"GET", path=b"/", host=b"web", fields=()):
    """A block of fields."""
    pseudo = ((b":method", method), (b":scheme", b"http"), (b":path", path), (b":authority", host))
    return b"".join(b"\0" + literal(name) + literal(value) for name, value in (*pseudo, *fields))


class Client:
    """One connection; its streams are 1, 3, 5, ... whole=False: it sends byte by byte."""

    def __init__(self, port, window=65535, timeout_s=20, whole=True):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=timeout_s)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.data, self.next, self.whole = b"", 1, whole
        self.put(PREFACE)
        self.send(SETTINGS, 0, 0, struct.pack(">HI", 4, window))

    def __enter__(self):
        return self

    def __exit__(self, *what):
        self.socket.close()

    def put(self, data):
        for at in range(0, len(data), len(data) if self.whole else 1):
            self.socket.sendall(data[at:] if self.whole else data[at:at + 1])

    def send(self, kind, flags, stream, payload=b""):
        self.put(struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload)

    def send_request(self, block, end=True):
        """Returns the stream's number."""
        stream, self.next = self.next, self.next + 2
        self.send(HEADERS, END_HEADERS | (END_STREAM if end else 0), stream, block)
        return stream

    def frame(self):
        """The next one: (kind, flags, stream, payload); None when the connection has ended."""
        while len(self.data) < 9 or len(self.data) < 9 + int.from_bytes(self.data[:3], "big"):
            try:
                more = self.socket.recv(65536)
            except ConnectionResetError:
                more = b""
            if not more:
                return None
            self.data += more
        size = int.from_bytes(self.data[:3], "big")
        frame = self.data[3], self.data[4], int.from_bytes(self.data[5:9], "big"), self.data[9:9 + size]
        self.data = self.data[9 + size:]
        return frame

    def answer(self, stream):
        """(status, body), ("reset", code) or ("goaway", code) of this stream; others' frames are dropped."""
        status, body = None, b""
        while frame := self.frame():
            kind, flags, of, payload = frame
            if kind == GOAWAY and int.from_bytes(payload[4:8], "big"):
                return "goaway", int.from_bytes(payload[4:8], "big")
            if of != stream:
                continue
            if kind == RESET:
                return "reset", int.from_bytes(payload, "big")
            if kind == HEADERS:
                status = STATUSES.get(payload[0], "other")
            elif kind == DATA:
                body += payload
            if kind in (DATA, HEADERS) and flags & END_STREAM:
                return status, body
        return "closed", None
