"""Visits the page, the account API and the gRPC service until standard input closes. No request is retried.

visitors.py HOST:PORT NAME... runs with the system Python, which has python3-grpcio. If $SHOP_CERTIFICATE is set, all requests
use TLS. It prints "ready" after the first visits, and at the end the editions seen and the failures of each service, as JSON.
"""

import collections
import http.client
import json
import os
import re
import socket
import ssl
import sys
import threading

import grpc

SITE = "shop.localhost"
TIMEOUT_S = 30
PAUSE_S = 0.05
ADDRESS = sys.argv[1]
CERTIFICATE = os.environ.get("SHOP_CERTIFICATE")


class Connection(http.client.HTTPConnection):
    """Connects to the gateway's address, because the system may not resolve the site's name."""

    def connect(self):
        host, _, port = ADDRESS.rpartition(":")
        self.sock = socket.create_connection((host.strip("[]"), int(port)), TIMEOUT_S)
        if CERTIFICATE:
            self.sock = ssl.create_default_context(cadata=CERTIFICATE).wrap_socket(self.sock, server_hostname=SITE)

    def fetch(self, path, body=None, headers=None, status=200):
        self.request("GET" if body is None else "POST", path, body, headers or {})
        response = self.getresponse()
        text = response.read().decode()
        if response.status != status:
            raise OSError(f"{path}: {response.status} {text.strip()}")
        return text


# Each visitor yields the edition that has served it.

def visit_web():
    connection = Connection(SITE)
    while True:
        script = re.search(r'src="(.*?)"', connection.fetch("/shop/"))[1]
        yield re.search(r"EDITION = (\d+)", connection.fetch(script))[1]


def visit_account():
    connection = Connection(SITE)
    token = json.loads(connection.fetch("/shop/login", '{"name": "visitor"}'))["token"]
    while True:
        connection.fetch("/shop/account", status=401)
        account = json.loads(connection.fetch("/shop/account", headers={"Authorization": f"Bearer {token}"}))
        if account["name"] != "visitor":
            raise OSError(f"/shop/account: wrong name in {account}")
        yield account["edition"]


def visit_delivery():
    options = [("grpc.enable_http_proxy", 0), ("grpc.enable_retries", 0)]
    if CERTIFICATE:
        channel = grpc.secure_channel(ADDRESS, grpc.ssl_channel_credentials(CERTIFICATE.encode()), [*options, ("grpc.ssl_target_name_override", SITE)])
    else:
        channel = grpc.insecure_channel(ADDRESS, options)
    quote = channel.unary_unary("/shop.Delivery/Quote", lambda request: json.dumps(request).encode(), json.loads)
    while True:
        yield quote({"grams": 1200}, timeout=TIMEOUT_S)["edition"]


VISITORS = {"web": visit_web, "account": visit_account, "delivery": visit_delivery}


def keep_visiting(name, result, begun, ended):
    while not ended.wait(PAUSE_S):
        try:
            for edition in VISITORS[name]():
                result["editions"][edition] += 1
                begun.set()
                if ended.wait(PAUSE_S):
                    break
        except (OSError, http.client.HTTPException, grpc.RpcError, LookupError, TypeError, ValueError) as failure:
            result["failures"].append(str(failure))
            begun.set()


def main():
    results = {name: {"editions": collections.Counter(), "failures": []} for name in sys.argv[2:]}
    begun, ended = {name: threading.Event() for name in results}, threading.Event()
    threads = [threading.Thread(target=keep_visiting, args=(name, results[name], begun[name], ended)) for name in results]
    for thread in threads:
        thread.start()
    for event in begun.values():
        event.wait()
    print("ready", flush=True)
    sys.stdin.read()
    ended.set()
    for thread in threads:
        thread.join()
    print(json.dumps(results))


if __name__ == "__main__":
    main()
