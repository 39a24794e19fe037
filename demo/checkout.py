#!/usr/bin/env python3
"""The demo's order service: PUT /checkout/NAME puts an order into the queue, and answers when a majority has it. It never calls billing.py.

    flotilla deploy demo/checkout.yaml
"""

import http.server
import os
import re
import threading

from jetstream import Nats
from shop import HOST, INSTANCE, Handler

nats, one_at_a_time = Nats(), threading.Lock()


class Checkout(Handler):
    def do_GET(self):
        self.answer(200, f"{INSTANCE} takes orders: PUT /checkout/NAME")

    def do_PUT(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        found = re.fullmatch(r"/checkout/([\w-]{1,64})", self.path, re.ASCII)
        if not found:
            return self.answer(404, "PUT /checkout/NAME, of letters, digits and -")
        try:
            with one_at_a_time:  # with its name as its id, an order that is sent again is stored once
                ack = nats.insist("orders.new", {"order": found[1]}, found[1], within_s=5)
        except OSError as trouble:
            return self.answer(503, f"send it again: {trouble}")
        self.answer(200, f"order {found[1]} is message {ack['seq']} of {ack['stream']}")


nats.make_orders()
server = http.server.ThreadingHTTPServer((HOST, int(os.environ["PORT"])), Checkout)
print(f"{INSTANCE} serves at port {server.server_port}", flush=True)
server.serve_forever()
