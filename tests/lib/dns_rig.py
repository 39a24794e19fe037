"""DNS for tests: a client, a recursor that says what a test wants, and nodes that have the door.

Standard library only. Source: RFC 1035 section 4, RFC 6891.
"""

import collections
import ipaddress
import json
import random
import socket
import struct
import threading

import consul_real
import rig
from assertions import equal
from rig import check

TYPES = {"A": 1, "NS": 2, "CNAME": 5, "SOA": 6, "PTR": 12, "MX": 15, "TXT": 16, "AAAA": 28, "SRV": 33, "OPT": 41, "AXFR": 252, "ANY": 255}
KINDS = {number: name for name, number in TYPES.items()}
CODES = {0: "NOERROR", 1: "FORMERR", 2: "SERVFAIL", 3: "NXDOMAIN", 4: "NOTIMP", 5: "REFUSED", 16: "BADVERS"}
FLAGS = {"aa": 0x400, "tc": 0x200, "rd": 0x100, "ra": 0x80}
QUESTION_NAME = b"\xc0\x0c"  # the name of the question

Record = collections.namedtuple("Record", "name kind ttl data")


def wire(name):
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".") if label) + b"\0"


def record(owner, kind, ttl, data):
    return owner + struct.pack(">HHIH", TYPES[kind], 1, ttl, len(data)) + data


def question(name, kind="A", size=None, options=b"", version=0, flags=0x100, number=None, group=1):
    """size: with EDNS. group: the class."""
    opt = b"" if size is None else b"\0" + struct.pack(">HHBBHH", 41, size, 0, version, 0, len(options)) + options
    number = random.randrange(65536) if number is None else number
    return struct.pack(">6H", number, flags, 1, 0, 0, 1 if opt else 0) + wire(name) + struct.pack(">HH", TYPES[kind], group) + opt


def reverse(address):
    return ipaddress.ip_address(address).reverse_pointer


class Message:
    def __init__(self, raw):
        self.raw, self.at, self.options, self.name, self.kind = raw, 12, None, None, None
        self.number, bits, questions, *counts = struct.unpack_from(">6H", raw)
        self.flags, code = {name for name, bit in FLAGS.items() if bits & bit}, bits & 15
        if questions:
            self.name, self.kind = self.take_name(), KINDS.get(self.take(">HH")[0])
        self.head = raw[12:self.at]
        self.answers, self.authority, rest = ([self.take_record() for _ in range(count)] for count in counts)
        check(self.at == len(raw), f"bytes behind the last record: {raw!r}")
        self.additional = [one for one in rest if one.kind != "OPT"]
        for opt in set(rest) - set(self.additional):
            code, self.options = code | opt.ttl >> 24 << 4, dict(opt.data)
        self.code, self.why = CODES[code], (self.options or {}).get(15, b"")[2:].decode()
        self.data = sorted(str(one.data) for one in self.answers)

    def take(self, form):
        self.at += struct.calcsize(form)
        return struct.unpack_from(form, self.raw, self.at - struct.calcsize(form))

    def take_bytes(self, length_form):
        return self.take(f"{self.take(length_form)[0]}s")[0]

    def take_name(self):
        if self.raw[self.at] >= 0xc0:
            back, self.at = self.at + 2, self.take(">H")[0] & 0x3fff
            name, self.at = self.take_name(), back
            return name
        label = self.take_bytes("B").decode()
        return f"{label}.{self.take_name()}".rstrip(".") if label else ""

    def take_record(self):
        name, (number, _, ttl, length) = self.take_name(), self.take(">HHIH")
        kind, end, parts = KINDS.get(number), self.at + length, []
        if kind in ("A", "AAAA"):
            parts = [ipaddress.ip_address(self.take(f"{length}s")[0])]
        elif kind in ("NS", "CNAME", "PTR", "MX", "SRV"):
            parts = [*self.take({"MX": ">H", "SRV": ">3H"}.get(kind, "")), self.take_name()]
        elif kind == "SOA":
            parts = [self.take_name(), self.take_name(), *self.take(">5I")[1:]]  # the first is the time
        while self.at < end:
            parts.append((self.take(">H")[0], self.take_bytes(">H")) if kind == "OPT" else self.take_bytes("B").decode())
        return Record(name, kind, ttl, tuple(parts) if kind == "OPT" else " ".join(map(str, parts)))


def framed(raw):
    return struct.pack(">H", len(raw)) + raw


def read_framed(stream):
    """None at its end."""
    head = stream.read(2)
    return stream.read(struct.unpack(">H", head)[0]) if head else None


def datagrams(port, host="127.0.0.1", source=None):
    client = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM)
    client.settimeout(rig.ANSWER_S)
    if source:
        client.bind((source, 0))
    client.connect((host, port))
    return client


def exchange(port, raw, tcp=False, host="127.0.0.1"):
    if tcp:
        with socket.create_connection((host, port), rig.ANSWER_S) as client:
            client.sendall(framed(raw))
            answer = Message(read_framed(client.makefile("rb")))
    else:
        with datagrams(port, host) as client:
            client.send(raw)
            answer = Message(client.recv(65536))
    equal(answer.raw[:2], raw[:2], "the id")
    return answer


def query(port, name, kind="A", tcp=False, host="127.0.0.1", **more):
    return exchange(port, question(name, kind, **more), tcp, host)


def response(query, answers=(), authority=(), code=0, cut=False):
    return struct.pack(">6H", query.number, 0x8180 | code | (0x200 if cut else 0), 1, len(answers), len(authority), 0) + query.head + b"".join(
        [*answers, *authority])


class Recursor:
    """On loopback. says(question, tcp): the messages that it sends back."""

    def __init__(self, says):
        self.says, self.queries, self.port = says, [], rig.free_ports(1)[0]
        self.address = f"127.0.0.1:{self.port}"
        self.datagrams = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.datagrams.bind(("127.0.0.1", self.port))
        self.streams = socket.create_server(("127.0.0.1", self.port))
        for work in (self.serve_datagrams, self.serve_streams):
            threading.Thread(target=work, daemon=True).start()

    def serve_datagrams(self):
        while True:
            raw, client = self.datagrams.recvfrom(4096)
            self.queries.append((Message(raw), client))
            for one in self.says(self.queries[-1][0], False):
                self.datagrams.sendto(one, client)

    def serve_streams(self):
        while True:
            with self.streams.accept()[0] as client:
                client.sendall(b"".join(map(framed, self.says(Message(read_framed(client.makefile("rb"))), True))))

    def count(self, name):
        return sum(one.name == name for one, _ in self.queries)


class Node(rig.Node):
    def __init__(self, node, flags):
        super().__init__(node.program, node.number, (node.http, node.gateway, node.peer), node.directory, node.peers)
        self.dns, self.flags, self.headers = rig.free_ports(1)[0], flags, {}

    def arguments(self, **changes):
        return super().arguments(**{"dns": f"{self.host}:{self.dns}", **self.flags, **changes})

    def query(self, name, kind="A", **more):
        return query(self.dns, name, kind, **more)

    def call(self, method, path, body=None, status=200):
        answer = rig.ask(self.http, method, f"/v1/{path}", None if body is None else json.dumps(body), self.headers)
        equal(answer.status, status, f"{method} {path}: {answer.text()}")
        return answer

    def register(self, service, name, address="", port=80, **more):
        self.call("PUT", "agent/service/register", {"Name": service, "ID": name, "Address": address, "Port": port, **more})

    def metric(self, part):
        """Of all edges."""
        lines = rig.ask(self.http, "GET", "/metrics", headers=self.headers).text().splitlines()
        return sum(int(line.split()[-1]) for line in lines if line.startswith("flotilla_dns_") and part in line)


class Consul(consul_real.Server, Node):
    """A real one, that is asked as a node is."""

    headers = {}


class Cluster(rig.Cluster):
    def __init__(self, program, size=1, **flags):
        super().__init__(program, size)
        self.flags = flags

    def lay_out(self):
        super().lay_out()
        self.nodes = [Node(node, self.flags) for node in self.nodes]

    def __exit__(self, kind, *rest):
        """The sanitizers speak at an orderly end."""
        ends = [(node.stop(), node.log()[-3000:]) for node in self.nodes if kind is None and node.runs()]
        super().__exit__(kind, *rest)
        check(not any(status for status, _ in ends), str(ends))
