#!/usr/bin/env python3
"""The store limits and /jsz, with the same configuration file for Flotilla and for nats-server.

nats_store_test.py FLOTILLA: prints TAP.
"""

import contextlib
import functools
import json
import pathlib
import sys
import tempfile
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nats_rig  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

KIB = 1024
LIMITS = {"file": 1024 * KIB, "memory": 512 * KIB}
MESSAGE = b"x" * (100 * KIB)
CONFIG = """
server_name: n{number}
listen: 127.0.0.1:{nats}
http: 127.0.0.1:{monitor}
jetstream {{ store_dir: "{store}", max_file_store: 1Mi, max_mem: 512KB }}
accounts {{ SHOP {{ jetstream: enabled, users: [{{user: shop, password: tea}}] }}, SYS {{ users: [{{user: admin, password: coffee}}] }} }}
system_account: SYS
no_auth_user: shop
cluster {{ name: shop, listen: 127.0.0.1:{peer}, routes: [{routes}] }}
"""


class Server(rig.Node):
    def __init__(self, command: list[str], number: int, folder: pathlib.Path) -> None:
        *ports, self.monitor = rig.free_ports(4)
        super().__init__(command[0], number, ports, folder / f"n{number}", None)
        self.nats, self.file = self.gateway, folder / f"n{number}.conf"
        own = [f"--flotilla=http=127.0.0.1:{self.http}", "--flotilla=nats-connect-timeout=1min"] if command[1:] else []
        self.command = [*command, "-c", str(self.file), *own]

    def arguments(self) -> list[str]:
        return self.command

    def jsz(self, query: str = "") -> dict[str, Any]:
        return rig.ask(self.monitor, "GET", f"/jsz?{query}").json()


@contextlib.contextmanager
def three_servers(command: list[str]) -> Iterator[list[Server]]:
    with tempfile.TemporaryDirectory(prefix="flotilla-test-") as folder, contextlib.ExitStack() as stack:
        servers = [Server(command, number, pathlib.Path(folder)) for number in (1, 2, 3)]
        routes = ", ".join(f"nats://127.0.0.1:{server.peer}" for server in servers)
        for server in servers:
            server.file.write_text(CONFIG.format(number=server.number, nats=server.nats, monitor=server.monitor, peer=server.peer,
                                                 store=server.directory, routes=routes))
            server.start()
            stack.callback(server.kill)
        nats_rig.wait_serving([server.nats for server in servers])
        yield servers


def call(server: Server | nats_rig.Node, subject: str, data: Any = b"") -> dict[str, Any]:
    """Makes a request on a new connection. Wait for the expected result, because an election may cost one response."""
    with nats_rig.Link(server.nats, timeout_s=10) as link:
        return json.loads(link.request(subject, data).data or '{"error": {"err_code": 503}}')


def expect(code: int | None, server: Server | nats_rig.Node, subject: str, data: Any = b"") -> None:
    wait_until(f"{subject} has the error {code}", lambda: call(server, subject, data).get("error", {}).get("err_code") == code)


def configure(code: int | None, server: Server | nats_rig.Node, verb: str, name: str, **config: Any) -> None:
    expect(code, server, f"$JS.API.STREAM.{verb}.{name}", {"name": name, "num_replicas": 3, **config})


def jsz_names_the_meta_cluster_and_the_account(servers: list[Server]) -> None:
    def leaders() -> set[str | None]:
        return {server.jsz()["meta_cluster"].get("leader") for server in servers}

    wait_until("all name one leader", lambda: leaders() in ({"n1"}, {"n2"}, {"n3"}))
    for server in servers:
        jsz = server.jsz("acc=SHOP")
        got = (jsz["meta_cluster"]["name"], jsz["meta_cluster"]["cluster_size"], jsz["config"]["max_storage"], jsz["config"]["max_memory"])
        check(got == ("shop", 3, LIMITS["file"], LIMITS["memory"]), jsz)
    configure(None, servers[0], "CREATE", "SEEN")
    wait_until("the account is listed", lambda: [(one["name"], one["id"]) for one in servers[0].jsz("acc=SHOP")["account_details"]] == [("SHOP", "SHOP")])


def max_bytes_is_reserved(servers: list[Server]) -> None:
    server = servers[0]
    configure(None, server, "CREATE", "FIRST", max_bytes=600 * KIB)
    wait_until("the reservation shows", lambda: server.jsz()["reserved_storage"] == 600 * KIB)
    configure(10047, server, "UPDATE", "FIRST", max_bytes=2000 * KIB)
    # A cluster of nats-servers reports these two as a failed placement, with another code.
    for storage in LIMITS:
        second = {"name": "SECOND", "num_replicas": 3, "storage": storage, "max_bytes": 600 * KIB}
        wait_until("it does not fit", lambda second=second: "insufficient" in str(call(server, "$JS.API.STREAM.CREATE.SECOND", second)))
    configure(None, server, "UPDATE", "FIRST", max_bytes=300 * KIB)
    for _ in range(15):  # more than the limit in total, but the stream discards old messages
        answer = wait_until("there is a response", lambda: call(server, "FIRST", MESSAGE))
        check(answer.get("error", {}).get("err_code") != 10023, answer)
    expect(10059, server, "$JS.API.STREAM.DELETE.FIRST")  # deletes the stream, and then finds none


def a_burst_stops_near_the_limit(servers: list[Server]) -> None:
    configure(None, servers[0], "CREATE", "burst", num_replicas=1)
    expect(None, servers[0], "burst")
    with nats_rig.Link(servers[0].nats) as link:
        link.send(f"PUB burst {4 * KIB}\r\n{'x' * 4 * KIB}\r\n" * 1000)
        link.flush()
    expect(10023, servers[0], "burst", b"x" * (4 * KIB))
    state = wait_until("the stream is described", lambda: call(servers[0], "$JS.API.STREAM.INFO.burst").get("state"))
    expect(10059, servers[0], "$JS.API.STREAM.DELETE.burst")
    check(state["bytes"] < 1.5 * LIMITS["file"], state)


def a_publish_past_the_limit_is_rejected(servers: list[Server]) -> None:
    configure(None, servers[0], "CREATE", "memory", storage="memory")
    expect(10023, servers[0], "memory", MESSAGE)


def every_node_rejects_publishes_until_a_purge(servers: list[Server]) -> None:
    """Flotilla only: in a cluster of nats-servers, the stream stops responding after the first rejection."""
    configure(None, servers[0], "CREATE", "file")
    expect(None, servers[0], "file", b"the limit of memory streams does not apply")
    for storage, limit in LIMITS.items():
        configure(None, servers[0], "CREATE", storage, storage=storage)
        for server in servers:
            expect(10023, server, storage, MESSAGE)
        state = wait_until("the stream is described", lambda: call(servers[0], f"$JS.API.STREAM.INFO.{storage}").get("state"))
        check(state["bytes"] > limit, state)
    expect(None, servers[0], "$JS.API.STREAM.PURGE.file")
    for server in servers:
        expect(None, server, "file", b"fits again")


def an_unreachable_stream_keeps_its_size() -> None:
    with nats_rig.Cluster(sys.argv[1], 3, edges=1, nats_max_file_store=LIMITS["file"]) as cluster:
        cluster.wait_ready()
        first = cluster.nodes[0]
        configure(None, first, "CREATE", "kept")
        wait_until("one replica is allowed",
                   lambda: rig.ask(first.http, "PUT", "/v1/flotilla/settings/queue.min_replicas", json.dumps({"value": 1})).status == 200)
        configure(None, first, "CREATE", "lost", num_replicas=1, max_msgs=1)
        place = wait_until("it has one replica", lambda: (one := call(first, "$JS.API.STREAM.INFO.lost").get("cluster", {})).get("replicas") == [] and one)
        home = cluster.nodes[int(place["leader"][1:]) - 1]
        other = next(node for node in cluster.nodes if node is not home)
        expect(None, other, "lost", b"x" * (700 * KIB))
        expect(10023, other, "kept", MESSAGE)  # this node has now measured both streams
        home.kill()
        expect(10008, other, "$JS.API.STREAM.INFO.lost")
        expect(None, other, "$JS.API.STREAM.PURGE.kept")
        expect(None, other, "kept", MESSAGE)
        with nats_rig.Link(other.nats) as link:  # one connection, which waits for each measurement
            wait_until("the limit is reached", lambda: b'"err_code":10023' in link.request("kept", MESSAGE).data)
        state = wait_until("the stream is described", lambda: call(other, "$JS.API.STREAM.INFO.kept").get("state"))
        check(state["bytes"] < LIMITS["file"], state)


BOTH = [jsz_names_the_meta_cluster_and_the_account, max_bytes_is_reserved, a_burst_stops_near_the_limit,
        a_publish_past_the_limit_is_rejected]
OURS = [every_node_rejects_publishes_until_a_purge]


def main() -> int:
    commands = {"flotilla": [str(pathlib.Path(sys.argv[1]).resolve()), "nats-server"], **({"real": [nats_rig.SERVER]} if nats_rig.SERVER else {})}
    with contextlib.ExitStack() as stack:
        cases: list[Callable[[], None]] = []
        for name, command in commands.items():
            servers = stack.enter_context(three_servers(command))
            for case in BOTH + OURS * (name == "flotilla"):
                cases.append(functools.update_wrapper(functools.partial(case, servers), case))
                cases[-1].__name__ += f" ({name})"
        return rig.run_cases([*cases, an_unreachable_stream_keeps_its_size])


if __name__ == "__main__":
    sys.exit(main())
