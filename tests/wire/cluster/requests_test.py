#!/usr/bin/env python3
"""Requests between nodes: a response reaches only its own request, also across a restart and between versions.

requests_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import concurrent.futures
import contextlib
import pathlib
import re
import resource
import select
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
GROUP = "/v1/flotilla/groups/2"
CLIENTS = 8
HELD_S = 10  # how long a node holds a forwarded blocking read


def shrink_group(cluster: rig.Cluster) -> tuple[rig.Node, list[rig.Node]]:
    """Leaves the group one replica. Returns the node that has it, and the nodes that forward to that node."""
    first = cluster.nodes[0]

    def replicas() -> list[int]:
        rows = rig.ask(first.http, "GET", "/v1/flotilla/groups").json().get("groups", [])
        return next((row["replicas"] for row in rows if row["id"] == 2 and row["settled"] and row["state"] == "serving"), [])

    wait_until("the group serves", replicas, 90)
    done = subprocess.run([PROGRAM, "groups", "size", "2", "1", "--addr", f"127.0.0.1:{first.http}", "--timeout", "60"],
                          capture_output=True, text=True, timeout=90, stdin=subprocess.DEVNULL)
    check(done.returncode == 0 and "group 2 drops from 3 to 1 replicas" in done.stderr, done.stdout + done.stderr)
    (host,) = wait_until("the group has one replica", lambda: len(found := replicas()) == 1 and found, 90)
    for node in cluster.nodes:
        cluster.wait_caught_up(node)
    return cluster.nodes[host - 1], [node for node in cluster.nodes if node.number != host]


def put(node: rig.Node, key: str, value: str) -> None:
    answer = rig.ask(node.http, "PUT", f"{GROUP}/kv/{key}", value)
    check(answer.status == 200, f"PUT {key}: {answer.status} {answer.text()}")


def waiting_reads(node: rig.Node) -> int:
    metrics = rig.ask(node.http, "GET", "/v1/agent/metrics?format=prometheus").text()
    return sum(int(count) for count in re.findall(r"^flotilla_http_waiting\S* (\d+)$", metrics, re.M))


def read_across_restart(change_directory: Callable[[rig.Node], None]) -> None:
    """The host still holds the reads of key A when the next process of the forwarding node waits for key B."""
    with concurrent.futures.ThreadPoolExecutor(2 * CLIENTS) as clients, rig.Cluster(PROGRAM) as cluster:
        host, (far, _) = shrink_group(cluster)

        def restart(change: Callable[[rig.Node], None]) -> None:
            far.kill()
            change(far)
            far.start(edges=1)
            wait_until("the node reaches the host", lambda: far.status() and rig.ask(
                far.http, "GET", f"/v1/flotilla/nodes/{host.number}/v1/flotilla/status").status == 200)
            wait_until("the node knows the group", lambda: rig.ask(far.http, "GET", f"{GROUP}/kv/B").status == 200)

        def wait_for(key: str) -> list[concurrent.futures.Future[rig.Answer]]:
            index = rig.ask(host.http, "GET", f"{GROUP}/kv/{key}").headers["X-Flotilla-Index"]
            return [clients.submit(rig.ask, far.http, "GET", f"{GROUP}/kv/{key}?index={index}&wait=60s", timeout_s=60)
                    for _ in range(CLIENTS)]

        put(host, "A", "old A")
        put(host, "B", "old B")
        restart(lambda node: shutil.copytree(node.directory, node.directory.with_suffix(".copy"),
                                             ignore=shutil.ignore_patterns("*.sock")))
        wait_for("A")
        wait_until("the host holds the reads of A", lambda: waiting_reads(host) == CLIENTS)
        restart(change_directory)
        readers = wait_for("B")
        try:
            wait_until("the host holds the reads of both processes", lambda: waiting_reads(host) == 2 * CLIENTS, HELD_S)
        except rig.Failure as failure:
            rig.check_calm(False, f"{failure}: the restart took longer than the host holds a read")
        put(host, "A", "new A")
        wait_until("the host has responded to the reads of A", lambda: waiting_reads(host) <= CLIENTS)
        put(host, "B", "new B")
        values = [reader.result().text() for reader in readers]
        check(values == ["new B"] * CLIENTS, f"the clients that read B got {values}")


def a_restarted_node_ignores_responses_to_its_earlier_process() -> None:
    read_across_restart(lambda node: None)


def restore_copy(node: rig.Node) -> None:
    shutil.rmtree(node.directory)
    node.directory.with_suffix(".copy").rename(node.directory)


def so_does_a_node_whose_restored_directory_repeats_a_boot_count() -> None:
    read_across_restart(restore_copy)


def released_and_new_nodes_respond_to_each_other() -> str | None:
    if (old := released.program(released.THIRD)) is None:
        return released.why_missing()
    with rig.Cluster(old) as cluster:
        host, (upgraded, other) = shrink_group(cluster)
        for node, client in ((upgraded, upgraded), (host, other)):  # first a new node asks, then a released one
            check(node.stop() == 0, "the node stops")
            node.program = PROGRAM
            node.start()
            cluster.wait_caught_up(node)
            wait_until("the group serves", lambda: rig.ask(client.http, "GET", f"{GROUP}/kv/absent").status == 404)
            put(client, "key", f"through {client.number}")
            value = rig.ask(client.http, "GET", f"{GROUP}/kv/key").text()
            check(value == f"through {client.number}", value)
    return None


def check_one_read_too_many(node: rig.Node, target: str, limit: int) -> None:
    """Sends one read more than the limit, each of which waits. Only one is refused."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with contextlib.ExitStack() as stack:
        readable = select.poll()
        clients = {client.fileno(): client for client in (
            stack.enter_context(socket.create_connection(("127.0.0.1", node.http), 60)) for _ in range(limit + 1))}
        for client in clients.values():
            client.sendall(f"GET {target} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".encode())
            readable.register(client, select.POLLIN)
        texts = [clients[number].recv(4096).decode() for number, _ in readable.poll(60_000)]
        rig.check_calm(len(texts) == 1 and f"limit of {limit} concurrent" in texts[0], f"{len(texts)}: {texts[:1]}")


def relayed_reads_are_refused_past_their_limits() -> None:
    with rig.Cluster(PROGRAM) as cluster:
        host, (far, _) = shrink_group(cluster)
        put(host, "A", "old A")
        answer = rig.ask(far.http, "GET", f"{GROUP}/kv/{'%41' * 1400}")
        check(answer.status == 413 and str(limits.value("NODE_RELAY_TARGET_MAX")) in answer.text(), answer.text())
        wait = f"{GROUP}/kv/A?index={rig.ask(host.http, 'GET', f'{GROUP}/kv/A').headers['X-Flotilla-Index']}&wait=60s"
        check_one_read_too_many(far, f"/v1/flotilla/nodes/{host.number}{wait}", limits.value("API_RELAY_MAX"))
        check_one_read_too_many(far, wait, limits.value("API_RELAY_WAITING_MAX"))


CASES = [relayed_reads_are_refused_past_their_limits, a_restarted_node_ignores_responses_to_its_earlier_process,
         so_does_a_node_whose_restored_directory_repeats_a_boot_count, released_and_new_nodes_respond_to_each_other]

if __name__ == "__main__":
    chosen = [case for case in CASES if len(sys.argv) <= 2 or case.__name__ in sys.argv[2:]]
    sys.exit(rig.run_cases(chosen))
