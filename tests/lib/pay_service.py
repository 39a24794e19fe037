"""A service to deploy in tests. Its health check passes, but its requests fail while the key config/pay/db has a wrong value."""

import http.server
import os
import urllib.request


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        with urllib.request.urlopen(f"http://{os.environ['CONSUL_ADDR']}/v1/kv/config/pay/db?raw&stale", timeout=30) as response:
            database = response.read().decode()
        if database != "orders":
            print(f'level=error msg="unknown database {database}" traceparent={self.headers["traceparent"]}', flush=True)
        self.send_response(200 if database == "orders" else 500)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """The gateway logs each request."""


http.server.ThreadingHTTPServer((os.environ["HOST"], int(os.environ["PORT"])), Handler).serve_forever()
