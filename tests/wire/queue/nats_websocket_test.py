#!/usr/bin/env python3
"""NATS inside of a WebSocket: the handshake, whose pages may connect, frames, TLS and users by a nats-server's file.

nats_websocket_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import http.client
import json
import pathlib
import socket
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates  # noqa: E402
import nats_rig  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from rig import check  # noqa: E402
from websocket_frames import ACCEPT, BINARY, CLOSE, KEY, PING, PONG, frame, read_frame  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
QUIET = b'CONNECT {"verbose":false}\r\n'


class Page:
    """What a browser does. controls: the control frames that have come."""

    def __init__(self, port, origin=None, context=None):
        raw = socket.create_connection(("127.0.0.1", port), timeout=30)
        self.socket = context.wrap_socket(raw, server_hostname="127.0.0.1") if context else raw
        self.file, self.stream, self.controls = self.socket.makefile("rb"), b"", []
        self.socket.sendall((f"GET /any HTTP/1.1\r\nHost: nats.example\r\nUpgrade: websocket\r\nConnection: keep-alive, Upgrade\r\n"
                             f"Sec-WebSocket-Key: {KEY}\r\nSec-WebSocket-Version: 13\r\n" + (f"Origin: {origin}\r\n" if origin else "") + "\r\n").encode())
        self.status, headers = int(self.file.readline().split()[1]), http.client.parse_headers(self.file)
        if self.status == 101:
            equal(headers["Sec-WebSocket-Accept"], ACCEPT)
            self.info = json.loads(self.line()[5:])

    def line(self):
        """b"" at the end."""
        while b"\n" not in self.stream and (got := read_frame(self.file)):
            if got[0] == BINARY:
                self.stream += got[1]
            else:
                self.controls.append(got)
        line, _, self.stream = self.stream.partition(b"\r\n")
        return line


def start(cluster, **flags):
    port = rig.free_ports(1)[0]
    cluster.nodes[0].start(nats_websocket=f"127.0.0.1:{port}", nats_connect_timeout="1min", **flags)
    cluster.wait_ready(streams=False)
    return port


def a_page_and_a_program_exchange_messages():
    with nats_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        port, node = start(cluster), cluster.nodes[0]
        page, large = Page(port, "http://localhost:5173"), b"x" * 300000
        equal(page.info["port"], port)
        page.socket.sendall(frame(QUIET + b"SUB a", 0x01) + frame(b"there?", PING) + frame(b" 1\r\nPING\r\n", 0x80))
        equal((page.line(), page.controls), (b"PONG", [(PONG, b"there?")]))
        with nats_rig.Link(node.nats) as program:
            program.send("SUB b 1\r\n")
            program.publish("a", large)
            equal(program.flush(), [])
            equal([page.line(), page.line()], [b"MSG a 1 300000", large])
            page.socket.sendall(frame(b"PUB b 300000\r\n" + large + b"\r\n") + frame(b"", CLOSE))
            equal(program.hear().data, large)
        equal((page.line(), page.controls[1:]), (b"", [(CLOSE, (1000).to_bytes(2, "big"))]))
        wrong, last = Page(port), Page(port)
        wrong.socket.sendall(b"\x82\x06PING\r\n")
        equal((wrong.line(), wrong.controls), (b"", [(CLOSE, (1002).to_bytes(2, "big"))]))
        for request in (b"GET / HTTP/1.1\r\nHost: a\r\n\r\n", QUIET):
            check(rig.talk(port, request).startswith(b"HTTP/1.1 400 "), f"{request} opens no WebSocket")
        with socket.create_connection(("127.0.0.1", port)):  # and one that has said nothing yet
            equal(node.stop(), 0)
        equal((last.line(), last.controls), (b"", [(CLOSE, (1001).to_bytes(2, "big"))]))


def only_pages_of_named_origins_connect():
    origins = ("http://localhost:1", "http://[::1]", "http://127.0.0.1:1", "https://shop.example", "http://nats.example", "http://localhost.evil.example",
               "http://127.0.0.1.evil.example", "null")
    for named, allowed in ((None, origins[:3]), ("https://Shop.example/, same", origins[3:5]), ("*", origins)):
        with nats_rig.Cluster(PROGRAM, 1, start=False) as cluster:
            port = start(cluster, nats_websocket_origins=named)
            equal([Page(port, origin).status for origin in origins], [101 if origin in allowed else 403 for origin in origins])


def the_file_of_a_nats_server_opens_it_with_its_users_and_no_wider():
    with nats_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node, port, path = cluster.nodes[0], rig.free_ports(1)[0], cluster.root / "a.conf"
        authority = certificates.certificate(cluster.root, "authority")
        shown = certificates.certificate(cluster.root, "server", authority)
        files = f'cert_file: "{shown["pem"]}", key_file: "{shown["key"]}"'
        for text in ("websocket { port: 1, no_tls: true, authorization { token: a } }", "websocket { port: 1 }",
                     f"websocket {{ port: 1, tls {{ {files}, verify: true }} }}",
                     f'tls {{ {files}, verify: true, ca_file: "{authority["pem"]}" }}\nwebsocket {{ port: 1, no_tls: true }}'):
            path.write_text(text)
            done = subprocess.run([PROGRAM, "nats-server", "-t", "-c", path], capture_output=True, text=True, timeout=60, check=False)
            check("ignored: websocket\n" in done.stdout + done.stderr, f"{text}: {done.stdout}{done.stderr}")
        path.write_text(f'listen: 127.0.0.1:{node.nats}\nstore_dir: "{node.directory}"\nauthorization {{ token: word, timeout: 60 }}\n'
                        f'flotilla {{ http: "127.0.0.1:{node.http}", peer-listen: "127.0.0.1:{node.peer}" }}\n'
                        f'websocket {{ listen: "127.0.0.1:{port}", allowed_origins: ["https://a.example", "https://b.example"], tls {{ {files} }} }}')
        node.arguments = lambda: [PROGRAM, "nats-server", "-c", path]
        node.start()
        rig.wait_until("it is ready", lambda: cluster.none_has_ended() and "Server is ready" in node.log(), rig.START_LIMIT_S)
        equal(Page(port, "https://c.example", certificates.client(authority)).status, 403)
        for token, answer in ((b"word", b"PONG"), (b"wor", b"-ERR 'Authorization Violation'")):
            page = Page(port, "https://b.example", certificates.client(authority))
            page.socket.sendall(frame(b'CONNECT {"verbose":false,"auth_token":"%s"}\r\nPING\r\n' % token))
            equal((page.info["tls_required"], page.line()), (True, answer))
        equal(node.stop(), 0)


CASES = [a_page_and_a_program_exchange_messages, only_pages_of_named_origins_connect, the_file_of_a_nats_server_opens_it_with_its_users_and_no_wider]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
