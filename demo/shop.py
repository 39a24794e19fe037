"""What the three services of the demo's shop share: each answers "GET /" by calling the other two.

orders.py finds them by Consul's protocol, stock.py by Eureka's, prices.py by ZooKeeper's. None of them knows that the others use another
one, or needs anything of Flotilla but three variables. Each talks to the node that runs it, and calls from the list that it had last.
"""

import http.client
import http.server
import json
import os
import random
import signal
import sys
import threading

SERVICES = ("orders", "stock", "prices")
HOST, INSTANCE = os.environ["HOST"], os.environ["INSTANCE"]
AGAIN_S = 0.5
TROUBLE = (OSError, http.client.HTTPException)


def ask(address, method, path, document=None, timeout_s=2):
    """The status, headers and body of the answer."""
    connection = http.client.HTTPConnection(address, timeout=timeout_s)
    try:
        body = None if document is None else json.dumps(document)
        connection.request(method, path, body, {"Accept": "application/json", "Content-Type": "application/json"})
        answer = connection.getresponse()
        return answer.status, answer.headers, answer.read()
    finally:
        connection.close()


def done(address, method, path, document=None, timeout_s=2):
    """The headers and the JSON of an answer that is no refusal."""
    status, headers, body = ask(address, method, path, document, timeout_s)
    if status >= 300:
        raise OSError(f"{method} {path}: {status} {body.decode(errors='replace').strip()}")
    return headers, json.loads(body) if body else None


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        shop = self.server.shop
        self.answer(*((200, shop.id) if self.path == "/name" else shop.call_the_others()))

    def answer(self, status, text):
        body = f"{text}\n".encode()
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *args):
        """Requests are no news."""


class Shop:
    """One instance. The client of its protocol fills `known`: for each other service, where its instances are, as HOST:PORT."""

    def __init__(self, service, protocol):
        self.service, self.protocol, self.id, self.registry = service, protocol, INSTANCE, os.environ[f"{protocol.upper()}_ADDR"]
        self.known = {name: [] for name in SERVICES if name != service}
        self.leaving = threading.Event()
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: self.leaving.set())
        server = http.server.ThreadingHTTPServer((HOST, 0), Handler)
        server.shop, self.port = self, server.server_address[1]
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def call(self, service):
        """Who has answered, or None."""
        places = self.known[service]
        for address in random.sample(places, len(places)):
            try:
                return ask(address, "GET", "/name")[2].decode().strip()
            except TROUBLE:
                continue
        return None

    def call_the_others(self):
        answers = {service: self.call(service) for service in self.known}
        names = " and ".join(name or f"no {service}" for service, name in answers.items())
        return 200 if all(answers.values()) else 503, f"{self.id} asked {self.protocol} and called {names}"

    def keep_doing(self, step, *args):
        """On a thread of its own, until the program leaves; after trouble with a pause."""
        def loop():
            while not self.leaving.is_set():
                try:
                    step(*args)
                except TROUBLE as trouble:
                    print(f"{self.registry}: {trouble}", file=sys.stderr, flush=True)
                    self.leaving.wait(AGAIN_S)

        threading.Thread(target=loop, daemon=True).start()

    def run_until_stopped(self, leave):
        print(f"{self.id} serves at {HOST}:{self.port}", flush=True)
        self.leaving.wait()
        try:
            leave()
        except TROUBLE as trouble:
            print(f"{self.registry}: {trouble}", file=sys.stderr)
        print(f"{self.id} has left", flush=True)
