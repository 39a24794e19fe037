#!/usr/bin/env python3
"""Tests a public gateway on three machines with third-party clients on a fourth: curl, grpcio and redis-cli.

usage: internet_test.py FLOTILLA [CASE...]
"""

import json
import os
import pathlib
import signal
import subprocess
import sys
import time

PYTHON = "/usr/bin/python3"  # Debian's, which has python3-grpcio and python3-jwt
if sys.executable != PYTHON:
    os.execv(PYTHON, [PYTHON, *sys.argv])

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import grpc  # noqa: E402
import jwt  # noqa: E402

import grpc_service  # noqa: E402
import machines  # noqa: E402
import pebble  # noqa: E402
from machines import PROGRAM, Machine, Machines, run  # noqa: E402
from rig import check, die_with_parent, wait_until  # noqa: E402

HOST = "shop.example"
SECRET = "a shared secret of at least 32 bytes"
SERVICES = {
    "api": {"upstreams": f"{pebble.ADDRESS}:9000"},
    "echo": {"upstreams": f"{pebble.ADDRESS}:9001", "protocol": "h2"},
    "cache": {"upstreams": f"{pebble.ADDRESS}:9002", "tcp": 6379},
}


def bearer(secret: str) -> str:
    return "Bearer " + jwt.encode({"sub": "anna", "exp": int(time.time()) + 3600}, secret, "HS256")


def curl(one: Machine, root: pathlib.Path, *flags: str) -> str:
    """Requests the site by plain HTTP and follows the redirect. Returns the page, its status and the final scheme."""
    resolve = [word for port in (80, 443) for word in ("--resolve", f"{HOST}:{port}:{one.address}")]
    return run("curl", "-s", "--location-trusted", "--cacert", root, *resolve, "-w", " %{http_code} %{scheme}", *flags, f"http://{HOST}/",
               expected=None).upper()


def call(one: Machine, root: pathlib.Path, authorization: str) -> bytes | grpc.StatusCode:
    options = [("grpc.ssl_target_name_override", HOST)]
    with grpc.secure_channel(f"{one.address}:443", grpc.ssl_channel_credentials(root.read_bytes()), options) as channel:
        try:
            return channel.unary_unary("/test.Echo/One")(b"hello", timeout=60, metadata=[("authorization", authorization)])
        except grpc.RpcError as error:
            return error.code()


def check_clients(one: Machine, root: pathlib.Path) -> None:
    good, forged = bearer(SECRET), bearer(SECRET[::-1])
    check((page := curl(one, root, "-H", f"Authorization: {good}")) == "ORDERS 200 HTTPS", page)
    check((page := curl(one, root, "-H", f"Authorization: {forged}")).endswith(" 401 HTTPS"), page)
    check((reply := call(one, root, good)) == b"hello", reply)
    check((reply := call(one, root, forged)) == grpc.StatusCode.UNAUTHENTICATED, reply)
    check((output := run("redis-cli", "-h", one.address, "ping")) == "PONG\n", output)


def configure(one: Machine, ca: pebble.Pebble) -> None:
    file = ca.write_gateway_file(one, [])
    file.write_text(json.dumps(json.loads(file.read_text()) | {
        "auth": {"users": {"jwt": {"secret": "secret:shop/jwt"}}}, "services": SERVICES,
        "routes": [{"match": f"{HOST}/test.Echo/*", "to": "echo", "auth": "users"}, {"match": f"{HOST}/*", "to": "api", "auth": "users"}]}))
    wait_until("the gateway file is applied", lambda: "The gateway configuration is" in one.on(
        PROGRAM, "gateway", "apply", "-f", file, expected=None), 120, 0.1)
    one.on("sh", "-c", 'printf %s "$1" | "$0" secret set shop/jwt', PROGRAM, SECRET)


def every_node_serves_https_grpc_and_tcp_also_after_another_has_died() -> None:
    with Machines(3) as cluster:
        for one in cluster.all:
            one.start("--id", one.number, "--peers", cluster.peers, "--public", "--gateway-tcp", "0.0.0.0:6379")
        wait_until("the cluster has formed", lambda: cluster.says(cluster.all[0], 3, 3), 120, 0.1)
        home = pathlib.Path(cluster.root)
        (home / "index.html").write_text("orders")
        with pebble.Pebble(cluster.root, {HOST: cluster.all[1].address}) as ca, grpc_service.Service(address=f"{pebble.ADDRESS}:9001"):
            root = home / "root.pem"
            root.write_text(ca.root_pem())
            servers = [subprocess.Popen(args, cwd=home, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, preexec_fn=die_with_parent)
                       for args in ([sys.executable, "-m", "http.server", "--bind", pebble.ADDRESS, "9000"],
                                    ["redis-server", "--bind", pebble.ADDRESS, "--port", "9002", "--protected-mode", "no"])]
            try:
                for port in (9000, 9002):
                    wait_until(f"port {port} listens", lambda port=port: run("ss", "-Hltn", f"sport = {port}"), 60)
                configure(cluster.all[0], ca)
                for one in cluster.all:
                    wait_until("the site is served", lambda one=one: "200 HTTPS" in curl(one, root, "-H", f"Authorization: {bearer(SECRET)}"), 180, 0.2)
                    check_clients(one, root)
                cluster.all[0].stop(signal.SIGKILL)
                for one in cluster.all[1:]:
                    check_clients(one, root)
                check(ca.issued() == 1, f"{ca.issued()} certificates were issued")
            finally:
                for server in servers:
                    server.kill()
                    server.wait()


if __name__ == "__main__":
    sys.exit(machines.run_cases([every_node_serves_https_grpc_and_tcp_also_after_another_has_died]))
