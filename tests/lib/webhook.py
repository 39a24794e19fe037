"""A receiver of alert notifications for tests."""

import http.server
import json
import threading
from typing import Any


class Webhook(http.server.ThreadingHTTPServer):
    """Listens on loopback, and keeps the notifications that it accepts. It responds with 503 to the paths in `rejecting`."""

    def __init__(self, host: str = "127.0.0.1") -> None:
        super().__init__((host, 0), Handler)
        self.accepted: list[tuple[str, Any]] = []
        self.rejecting: set[str] = set()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_: Any) -> None:
        """A node that is killed resets its connections."""

    def url(self, path: str) -> str:
        return f"http://{self.server_address[0]}:{self.server_address[1]}{path}"

    def bodies(self, path: str) -> list[Any]:
        return [body for target, body in list(self.accepted) if target == path]

    def alerts(self, path: str, name: str, status: str = "firing") -> list[dict[str, Any]]:
        return [alert for body in self.bodies(path) for alert in body["alerts"] if (alert["labels"]["alertname"], alert["status"]) == (name, status)]


class Handler(http.server.BaseHTTPRequestHandler):
    server: Webhook

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        is_rejected = self.path in self.server.rejecting
        if not is_rejected:
            self.server.accepted.append((self.path, body))
        self.send_response(503 if is_rejected else 204)
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        pass
