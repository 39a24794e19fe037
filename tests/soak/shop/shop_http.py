"""The HTTP server that the shop's services share."""

import http.server
import os
from collections.abc import Callable


def serve(respond: Callable[[str, str], str]) -> None:
    """Responds to each request with respond(path, body), or with 500 if that fails."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        wbufsize = -1

        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
            try:
                status, text = 200, respond(self.path, body)
            except Exception as error:
                status, text = 500, repr(error)
                print(f"{self.path}: {text}", flush=True)
            self.send_response(status)
            self.send_header("Content-Length", str(len(text.encode())))
            self.end_headers()
            self.wfile.write(text.encode())

        do_POST = do_GET

        def log_message(self, *args: object) -> None:
            """The gateway logs each request."""

    http.server.ThreadingHTTPServer.request_queue_size = 128
    http.server.ThreadingHTTPServer((os.environ["HOST"], int(os.environ["PORT"])), Handler).serve_forever()
