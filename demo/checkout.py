#!/usr/bin/env python3
"""The demo's order service: PUT /checkout/NAME puts an order into the queue, and answers when a majority has it. It never calls billing.py.

    python3 demo/checkout.py --nats 127.0.0.1:4222 --registry 127.0.0.1:8500
"""

import http.server
import re
import signal
import threading

from jetstream import Nats, arguments
from shop import AGAIN_S, HOST, TROUBLE, Handler, done

parser = arguments("The demo's order service, a client of NATS.", "checkout-1")
parser.add_argument("--registry", default="127.0.0.1:8500", help="where Consul is, HOST:PORT")
args = parser.parse_args()
nats, one_at_a_time, leaving = Nats(args.nats), threading.Lock(), threading.Event()


class Checkout(Handler):
    def do_GET(self):
        self.answer(200, f"{args.id} takes orders: PUT /checkout/NAME")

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


def tell_consul(path, document=None):
    try:
        return done(args.registry, "PUT", f"/v1/agent/service/{path}", document)
    except TROUBLE as trouble:
        print(f"{args.registry}: {trouble}", flush=True)
        return None


nats.make_orders()
for number in (signal.SIGTERM, signal.SIGINT):
    signal.signal(number, lambda *_: leaving.set())
server = http.server.ThreadingHTTPServer((HOST, 0), Checkout)
threading.Thread(target=server.serve_forever, daemon=True).start()
port = server.server_address[1]
check = {"HTTP": f"http://{HOST}:{port}/", "Interval": "1s", "Timeout": "1s", "Status": "passing"}
while not tell_consul("register", {"ID": args.id, "Name": "checkout", "Address": HOST, "Port": port, "Check": check}) and not leaving.wait(AGAIN_S):
    continue
print(f"{args.id} serves at {HOST}:{port}", flush=True)
leaving.wait()
tell_consul(f"deregister/{args.id}")
