"""Sends samples and commands to nodes, and receives their notifications, for the tests of rules."""

import http.server
import json
import os
import struct
import subprocess
import threading
import time
import urllib.parse
from typing import Any

from rig import Node, ask, check, server_error, until_accepted


def _varint(number: int) -> bytes:
    return bytes([number & 127 | 128]) + _varint(number >> 7) if number > 127 else bytes([number])


def _field(tag: int, data: bytes) -> bytes:
    return bytes([tag << 3 | 2]) + _varint(len(data)) + data


def write(node: Node, series: list[tuple[dict[str, str], float]], age_s: float = 0) -> None:
    """Stores one sample for each series, by remote write."""
    stamp = _varint(int((time.time() - age_s) * 1000))
    data = b"".join(_field(1, b"".join(_field(1, _field(1, name.encode()) + _field(2, text.encode())) for name, text in sorted(labels.items())) +
                           _field(2, b"\x09" + struct.pack("<d", value) + b"\x10" + stamp)) for labels, value in series)
    body = _varint(len(data)) + b"\xfc" + struct.pack("<I", len(data) - 1) + data
    response = until_accepted("remote write", lambda: ask(node.http, "POST", "/prometheus/api/v1/write", body), server_error)
    check(response.status == 204, response.text())


def prometheus(node: Node, path: str, *params: tuple[str, Any]) -> Any:
    response = until_accepted(path, lambda: ask(node.http, "GET", f"/prometheus/api/v1/{path}?{urllib.parse.urlencode(params)}"), server_error)
    check(response.status == 200, f"{path}: {response.status} {response.text()}")
    return response.json()["data"]


def command(program: Any, node: Node, *args: str, status: int = 0) -> str:
    def run() -> subprocess.CompletedProcess[str]:
        return subprocess.run([os.path.abspath(program), *args, f"--addr=127.0.0.1:{node.http}"], capture_output=True, text=True,
                              stdin=subprocess.DEVNULL)

    done = until_accepted(" ".join(args), run, lambda done: done.stderr if done.returncode != status and "leader" in done.stderr else "")
    check(done.returncode == status, f"{args}: {done.returncode} {done.stdout[-2000:]} {done.stderr}")
    return done.stdout


def rules(node: Node, query: str = "") -> dict[str, Any]:
    return {rule["name"]: rule for rule in ask(node.http, "GET", f"/v1/flotilla/rules?stale&{query}").json()["rules"]}


class Webhook:
    """A receiver that keeps every alert in `alerts`."""

    def __init__(self) -> None:
        alerts: list[dict[str, Any]] = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                alerts.extend(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["alerts"])
                self.send_response(204)
                self.end_headers()

            def log_message(self, *_: Any) -> None:
                pass

        class Server(http.server.ThreadingHTTPServer):
            def handle_error(self, *_: Any) -> None:
                """A node that is killed resets its connections."""

        server = Server(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.alerts, self.url = alerts, f"http://127.0.0.1:{server.server_address[1]}/"

    def got(self, status: str, **labels: str) -> list[dict[str, Any]]:
        return [alert for alert in self.alerts if alert["status"] == status and labels.items() <= alert["labels"].items()]
