#!/usr/bin/env python3
"""The router resolves names, relays published ports, resets connections and works beside other firewalls.

Uses the three machines of network_test.py. Usage: router_test.py PROGRAM [CASE...]
"""

import json
import socket
import sys

import network_test as net
from network_test import AT_ONCE, REDIS, check, deploy, machines, ready, remove, wait_until

# Sends the queries for its arguments over one TCP connection to 127.0.0.11, and prints the end of each response.
DNS_OVER_TCP = r"""perl -e 'alarm 9; socket S, 2, 1, 0; connect S, pack "SnC4x8", 2, 53, 127, 0, 0, 11 or die $!;
for (@ARGV) { syswrite S, pack "n/a*", pack("n6", 1, 256, 1, 0, 0, 0) . pack("(C/a*)*", split /\./) . pack "xnn", 1, 1 }
for (@ARGV) { read S, $n, 2; read S, $r, unpack "n", $n; print join(".", unpack "C4", substr $r, -4), " " }' """
TCP_NAME_SERVER = """
import socket
server = socket.create_server(("127.0.0.53", 53))
while True:
    with server.accept()[0] as client:
        query = client.recv(512)[2:]
        response = query[:2] + bytes.fromhex("81800001000100000000") + query[12:] + bytes.fromhex("c00c000100010000003c0004c0000207")
        client.sendall(len(response).to_bytes(2, "big") + response)
"""


def deploy_file(machine, file, *flags, expected=0):
    path = machine.home / "flotilla.yaml"
    path.write_text(json.dumps(file))
    return machine.on(machines.PROGRAM, "deploy", *flags, path, expected=expected)


def container(node, **keys):
    return {"image": net.image.reference, "image_blobs": net.image.blobs, "rollout": AT_ONCE, "stop": {"grace": "1s", "delay": "0s"},
            "place": {"require": [f"node=n{node}"]}, **keys}


def a_project_resolves_its_own_names_before_they_are_deployed():
    machine = net.cluster.all[0]

    def inside(script):
        return machine.on(machines.PROGRAM, "exec", "web", "--", "sh", "-c", script, expected=None).strip()

    def address(name):
        return inside(f"""perl -e 'print join ".", unpack "C4", gethostbyname "{name}"'""")
    deploy("db", 1, run=REDIS)
    deploy("mail", 1, run=REDIS)
    ready("db"), ready("mail")
    services = {"web": container(1, run="exec sleep 985", listen="none"), "db": container(2, run=REDIS),
                "cache": container(2, run=REDIS, aliases=["redis.internal"])}
    deploy_file(machine, {"project": "shop", "services": services}, "--only", "web")
    wait_until("a service outside the project responds", lambda: inside("redis-cli -h mail ping") == "PONG", 30)
    check("refused" in inside("redis-cli -h db ping"), "the project's db leads to another service")
    cache = address("cache")
    check(cache.startswith("24") and address("redis.internal") == cache, f"cache resolves to {cache}")
    check(cache in inside("nslookup -type=a cache. 127.0.0.11"), "127.0.0.11 does not respond")
    resolver = machine.spawn(sys.executable, "-c", TCP_NAME_SERVER)
    wait_until("names resolve over TCP", lambda: inside(DNS_OVER_TCP + "cache example.com cache") == f"{cache} 192.0.2.7 {cache}", 30)
    resolver.kill()
    resolver.wait()

    services["extra"] = container(2, run=REDIS)
    check("web: no changes" in deploy_file(machine, {"project": "shop", "services": services}, "--only", "web,cache"), "a new name restarts web")
    wait_until("the early address leads to the service", lambda: inside(f"redis-cli -h {cache} ping") == "PONG", 30)
    remove("web", "cache", "db", "mail")


def a_published_port_sends_the_proxy_header():
    machine = net.cluster.all[0]
    deploy_file(machine, {"name": "echo", **container(2, run="exec nc -ll -p 7000 -e cat", port=7000, publish=["17000:7000"], proxy_protocol="7000/v1")})
    for node in net.cluster.all[:2]:
        def is_echoed(node=node):
            try:
                with socket.create_connection((node.address, 17000), 5) as client:
                    return client.makefile("rb").readline() == f"PROXY TCP4 {net.OUTSIDE} {node.address} {client.getsockname()[1]} 17000\r\n".encode()
            except OSError:
                return False
        wait_until(f"the header from machine {node.number} arrives", is_echoed, 30, 0.1)
    remove("echo")


if __name__ == "__main__":
    net.CASES = [a_project_resolves_its_own_names_before_they_are_deployed, a_published_port_sends_the_proxy_header]
    sys.exit(net.main())
