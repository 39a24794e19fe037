"""A small name server, for tests that have a network and an /etc/resolv.conf of their own.

Standard library only. Source: RFC 1035, section 4.
"""

import ipaddress
import socket
import struct
import threading

TYPES = {1: 4, 28: 6}  # A, AAAA: the version of the addresses


class NameServer:
    """names: {name: [address, ...]}, or None for a name that it never answers for. Others are unknown."""

    def __init__(self, address="127.0.0.1"):
        self.names, self.ttl, self.query_count = {}, 1, 0
        self.long = set()  # names whose answers are too long for a datagram
        self.datagrams = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.datagrams.bind((address, 53))
        self.streams = socket.create_server((address, 53))
        for work in (self.serve_datagrams, self.serve_streams):
            threading.Thread(target=work, daemon=True).start()

    def answer(self, query, whole):
        """None: silence."""
        at, labels = 12, []
        while query[at]:
            labels.append(query[at + 1:at + 1 + query[at]].decode())
            at += 1 + query[at]
        question, kind = query[12:at + 5], struct.unpack(">H", query[at + 1:at + 3])[0]
        name = ".".join(labels).lower()
        found = self.names.get(name, ())
        if found is None:
            return None
        self.query_count += 1
        packed = [ipaddress.ip_address(a).packed for a in found if ipaddress.ip_address(a).version == TYPES.get(kind)]
        cut = name in self.long and not whole
        flags = 0x8180 | (0x0200 if cut else 0) | (0 if name in self.names else 3)
        records = b"" if cut else b"".join(b"\xc0\x0c" + struct.pack(">HHIH", kind, 1, self.ttl, len(p)) + p for p in packed)
        return query[:2] + struct.pack(">HHHHH", flags, 1, 0 if cut else len(packed), 0, 0) + question + records

    def serve_datagrams(self):
        while True:
            query, client = self.datagrams.recvfrom(4096)
            answer = self.answer(query, False)
            if answer is not None:
                self.datagrams.sendto(answer, client)

    def serve_streams(self):
        while True:
            client, _ = self.streams.accept()
            with client:
                query = client.recv(4096)
                while len(query) > 2 and len(query) < 2 + struct.unpack(">H", query[:2])[0]:
                    query += client.recv(4096)
                answer = self.answer(query[2:], True) if len(query) > 2 else None
                if answer is not None:
                    client.sendall(struct.pack(">H", len(answer)) + answer)
                    client.recv(1)  # until the other side has had enough
