#!/usr/bin/env python3
"""Big bodies between slow clients and slow instances: the gateway holds little of them, and what is slow is not cut off. TAP.

usage: slow.py FLOTILLA

A release build, because its own memory is judged: RssAnon and RssShmem, on both loops.
"""

import os
import pathlib
import socket
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import rig  # noqa: E402
from gateway_rig import Gateway  # noqa: E402
from measurements import anonymous_kib  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = sys.argv[1]
SHAPES = ((64, 4 << 20), (8, 24 << 20))  # how many at a time, and bytes that each moves until it is enough
BODY = 100 << 20
MEMORY_MAX_KIB = 64 << 10
SLICE = 100_000  # more than the gateway passes on at a time: it stops and goes on again and again
BLOCK = bytes(range(256)) * 4096


def send_body(connection):
    for _ in range(BODY // len(BLOCK)):
        connection.sendall(BLOCK)


class Instance:
    """Answers GET with a big body, as fast as it is taken; of what is sent to it, it reads a slice when it is told."""

    def __init__(self):
        self.socket = socket.create_server(("127.0.0.1", 0), backlog=100)
        self.port, self.uploads = self.socket.getsockname()[1], []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            connection, _ = self.socket.accept()
            threading.Thread(target=self.serve, args=(connection,), daemon=True).start()

    def serve(self, connection):
        head = b""
        try:
            while b"\r\n\r\n" not in head:
                head += connection.recv(1024)
            if b"/ready" in head:
                connection.sendall(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
                connection.close()
            elif head.startswith(b"GET"):
                connection.sendall(f"HTTP/1.1 200 OK\r\nContent-Length: {BODY}\r\n\r\n".encode())
                send_body(connection)
            else:
                self.uploads.append(connection)
        except OSError:
            pass


def take(reader):
    """SLICE bytes, or fewer at the end."""
    got = 0
    while got < SLICE and (data := reader.recv(SLICE - got)):
        got += len(data)
    return got


def move_slowly(readers, enough, pid):
    """Reads a slice of each in turn until each has given enough; returns the most memory that the process had meanwhile."""
    most, moved = 0, 0
    while moved < enough:
        check(all(take(reader) == SLICE for reader in readers), f"broken off after {moved} bytes")
        moved += SLICE
        most = max(most, anonymous_kib(pid))
    return most


def judge(gateway, what, readers, enough):
    before = anonymous_kib(gateway.node.process.pid)
    most = move_slowly(readers, enough, gateway.node.process.pid)
    print(f"# {len(readers)} {what}: {before} KiB at first, at most {most} KiB", flush=True)
    check(most <= MEMORY_MAX_KIB, f"{len(readers)} {what} take {most} KiB")
    for reader in readers:
        reader.close()


def request(gateway, text):
    connection = socket.create_connection(("127.0.0.1", gateway.port), timeout=30)
    connection.sendall(text.encode())
    return connection


def slow_clients_cost_little():
    with Gateway(PROGRAM) as gateway:
        gateway.serve("big", Instance().port)
        for pairs, enough in SHAPES:
            clients = [request(gateway, "GET http://big/ HTTP/1.1\r\nHost: big\r\n\r\n") for _ in range(pairs)]
            judge(gateway, "slow clients", clients, enough)


def upload(client):
    try:
        send_body(client)
    except OSError:
        pass


def slow_instances_cost_little():
    with Gateway(PROGRAM) as gateway:
        for pairs, enough in SHAPES:
            instance = Instance()
            gateway.serve(f"big{pairs}", instance.port)
            head = f"PUT http://big{pairs}/ HTTP/1.1\r\nHost: big{pairs}\r\nContent-Length: {BODY}\r\n\r\n"
            for _ in range(pairs):
                threading.Thread(target=upload, args=(request(gateway, head),), daemon=True).start()
            rig.wait_until("all uploads arrive", lambda i=instance, n=pairs: len(i.uploads) == n)
            judge(gateway, "slow instances", instance.uploads, enough)


def on(loop, case):
    def run():
        os.environ["FLOTILLA_TEST_LOOP"] = loop
        return case()
    run.__name__ = f"{case.__name__}_on_{loop}"
    return run


if __name__ == "__main__":
    sys.exit(rig.run_cases([on(loop, case) for loop in ("uring", "epoll")
                            for case in (slow_clients_cost_little, slow_instances_cost_little)]))
