#!/usr/bin/env python3
"""The Nacos ports follow the rules of all listeners. nacos_listener_test.py FLOTILLA [CASE...]."""

import json
import pathlib
import socket
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates  # noqa: E402
import machines  # noqa: E402
import nacos_rig  # noqa: E402
import rig  # noqa: E402
from nacos_rig import GRPC_OFFSET, Client, Cluster, http  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = sys.argv[1]
HEALTH = "/v1/console/health/readiness"


def run(*args: object) -> str:
    return subprocess.run([PROGRAM, *map(str, args)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60, check=False).stdout


def expect_rejected(node: nacos_rig.Node, text: str, **changes: object) -> None:
    output = run(*node.arguments(**changes)[1:])
    check(text in output, output)


def unusable_addresses_stop_the_start() -> None:
    with Cluster(PROGRAM, 1, start=False) as cluster:
        node = cluster.nodes[0]
        expect_rejected(node, "is a non-loopback address", nacos=f"0.0.0.0:{node.nacos}")
        expect_rejected(node, "gRPC uses port + 1000", nacos="127.0.0.1:64536")
        expect_rejected(node, "need different addresses", http=f"127.0.0.1:{node.nacos + GRPC_OFFSET}")
        with socket.create_server(("127.0.0.1", node.nacos + GRPC_OFFSET)):
            expect_rejected(node, f"--nacos 127.0.0.1:{node.nacos + GRPC_OFFSET}")


def the_default_takes_no_port_and_auto_takes_both_or_none() -> None:
    with Cluster(PROGRAM, 1, start=False) as cluster:
        node = cluster.nodes[0]
        node.start(nacos=None)
        check(node.wait_status()["node"]["nacos"] == "" and rig.is_free(8848), "a node without the setting has a Nacos listener")
        node.kill()
        for taken, other in ((9848, 8848), (8848, 9848)):
            with socket.create_server(("127.0.0.1", taken)):
                node.start(nacos="auto")
                own = node.wait_status()["node"]
                check(own["nacos"] == "" and rig.is_free(other), f"the node has kept port {other}")
                check(own["doors_left_out"].count({"door": "nacos", "address": f"127.0.0.1:{taken}"}) == 1, str(own))
                settings = cluster.root / "flotilla.yaml"
                settings.write_text(json.dumps(dict(word[2:].split("=", 1) for word in node.arguments(nacos="auto")[2:])))
                report = run("doctor", "--config", settings)
                check(f"127.0.0.1:{taken}" in report and f"127.0.0.1:{other}" not in report, report)
                node.kill()
        node.start(nacos="auto")
        check(node.wait_status()["node"]["nacos"] == "127.0.0.1:8848", "auto has not taken the free ports")
        check("Nacos clients connect to 127.0.0.1:8848" in run("status", "--verbose", "--addr", f"127.0.0.1:{node.http}"), "status")
        Client(8848).close()


def both_protocols_work_over_tls() -> None:
    with Cluster(PROGRAM, 1, start=False) as cluster:
        node, own = cluster.nodes[0], certificates.certificate(cluster.root, "node")
        node.start(nacos="off", nacos_tls=f"127.0.0.1:{node.nacos}", tls_certificate=own["pem"], tls_key=own["key"])
        node.wait_status()
        with Client(node.nacos, ca=own["pem"].read_bytes()) as client:
            client.call("HealthCheckRequest")
        with certificates.client(own).wrap_socket(socket.create_connection(("127.0.0.1", node.nacos)), server_hostname="127.0.0.1") as link:
            link.sendall(f"GET /nacos{HEALTH} HTTP/1.1\r\nHost: a\r\n\r\n".encode())
            check(link.recv(4096).startswith(b"HTTP/1.1 200"), "no response over TLS")


def an_upgrade_keeps_both_ports_open() -> None:
    failures: list[Exception] = []
    is_over = threading.Event()

    def connect_again_and_again(port: int) -> None:
        """Each port has its own thread, because a request to an open port waits until the upgrade is over."""
        while not is_over.wait(0.002):
            try:
                check(http(port, "GET", HEALTH).status == 200, "no response")
            except Exception as error:  # the main thread reports it
                failures.append(error)

    with Cluster(PROGRAM, 1) as cluster, Client(cluster.nodes[0].nacos) as client:
        node = cluster.nodes[0]
        probers = [threading.Thread(target=connect_again_and_again, args=(port,)) for port in (node.nacos, node.nacos + GRPC_OFFSET)]
        old, node.process = node.process, None
        for prober in probers:
            prober.start()
        try:
            node.start(take_over="true")
            client.next_push("ConnectResetRequest")
            wait_until("the old process ends", lambda: old.poll() == 0)
        finally:
            is_over.set()
            for prober in probers:
                prober.join()
        check(not failures, str(failures[:3]))
        Client(node.nacos).close()


if __name__ == "__main__":
    CASES = [unusable_addresses_stop_the_start, the_default_takes_no_port_and_auto_takes_both_or_none, both_protocols_work_over_tls,
             an_upgrade_keeps_both_ports_open]
    sys.exit(machines.run_cases(CASES))  # in a network namespace, where Nacos's usual ports are free
