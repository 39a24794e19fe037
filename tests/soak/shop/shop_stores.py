"""The shop's clients of PostgreSQL and of the queue."""

import json
import os
import socket
import urllib.parse
import uuid
from typing import Any

import psycopg2

TIMEOUT_S = 5
idle_connections: list[Any] = []


def query(statement: str, *values: str) -> list[str]:
    """Commits the statement, and returns the first column of its result. A connection that fails is not used again."""
    try:
        connection = idle_connections.pop()
    except IndexError:
        connection = psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=TIMEOUT_S)
        connection.autocommit = True
    with connection.cursor() as cursor:
        cursor.execute(statement, values)
        rows = [str(row[0]) for row in cursor] if cursor.description else []
    idle_connections.append(connection)
    return rows


def insert(kind: str, item: str) -> None:
    query("INSERT INTO items VALUES (%s, %s) ON CONFLICT DO NOTHING", kind, item)


class Queue:
    """A NATS connection with one request at a time."""

    def __init__(self) -> None:
        url = urllib.parse.urlsplit(os.environ["NATS_URL"])
        self.socket = socket.create_connection((url.hostname, url.port or 4222), TIMEOUT_S)
        self.lines = self.socket.makefile("rb")
        self.inbox = f"_INBOX.{uuid.uuid4().hex}"
        options = {"verbose": False, "headers": True, "no_responders": True, "auth_token": url.username}
        self.socket.sendall(f"CONNECT {json.dumps(options)}\r\nSUB {self.inbox} 1\r\n".encode())

    def close(self) -> None:
        self.lines.close()
        self.socket.close()

    def request(self, subject: str, body: str) -> tuple[str, str]:
        """Returns the body of the response, and its reply subject if it has one."""
        self.socket.sendall(f"PUB {subject} {self.inbox} {len(body)}\r\n{body}\r\n".encode())
        for line in self.lines:
            verb, *fields = line.decode().split()
            if verb == "PING":
                self.socket.sendall(b"PONG\r\n")
            elif verb == "-ERR":
                raise ConnectionError(line)
            elif verb in ("MSG", "HMSG"):
                size = int(fields.pop())
                header_size = int(fields.pop()) if verb == "HMSG" else 0
                message = self.lines.read(size + 2)
                if len(message) == size + 2:
                    return message[header_size:size].decode(), "".join(fields[2:])
        raise ConnectionError("the queue has closed the connection")
