"""A service for tests of calls between services. It listens on $HOST:$PORT.

    GET /who       its instance ID            GET /host      the request's Host header
    POST /count    the size of the body       GET /upgrade   switches protocols, and echoes a line
    GET /call/URL  the response of URL, to a request with this request's Cookie header
    GET /together  responds when 300 such requests are waiting

With $LINES set, it speaks no HTTP: it greets with its instance ID, and responds to each line with it.
With $ALSO set, it listens on that port of all addresses too.
"""

import http.server
import os
import socket
import socketserver
import threading
import urllib.request

INSTANCE = os.environ["INSTANCE"].encode()
TOGETHER = threading.Barrier(300)


class Lines(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        self.wfile.write(INSTANCE + b"\n")
        while self.rfile.readline():
            self.wfile.write(INSTANCE + b"\n")


class Pages(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def respond(self, body: bytes) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(len(body) + 1))
        self.end_headers()
        self.wfile.write(body + b"\n")

    def do_GET(self) -> None:
        if self.path == "/upgrade":
            self.wfile.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: %s\r\n\r\n" % self.headers["Upgrade"].encode())
            self.wfile.write(self.rfile.readline())
            self.close_connection = True
        elif self.path.startswith("/call/"):
            request = urllib.request.Request(f"http://{self.path.removeprefix('/call/')}", headers={"Cookie": self.headers.get("Cookie", "")})
            with urllib.request.urlopen(request, timeout=30) as response:
                self.respond(response.read().strip())
        elif self.path == "/together":
            TOGETHER.wait(60)
            self.respond(INSTANCE)
        elif self.path == "/host":
            self.respond(self.headers["Host"].encode())
        else:
            self.respond(INSTANCE)

    def do_POST(self) -> None:
        self.respond(str(len(self.rfile.read(int(self.headers["Content-Length"])))).encode())

    def log_message(self, format: str, *args: object) -> None:
        pass


if __name__ == "__main__":
    undeclared = socket.create_server(("", int(os.environ["ALSO"]))) if "ALSO" in os.environ else None
    http.server.ThreadingHTTPServer.request_queue_size = 1024
    http.server.ThreadingHTTPServer((os.environ["HOST"], int(os.environ["PORT"])), Lines if "LINES" in os.environ else Pages).serve_forever()
