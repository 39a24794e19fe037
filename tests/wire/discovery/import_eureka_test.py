#!/usr/bin/env python3
"""flotilla import eureka and peer replication check the counts of a Eureka server, and cancel nothing because of a partial view.

import_eureka_test.py FLOTILLA [CASE...]: prints TAP. Standard library only. No package has Eureka's server, so it is a mock.
"""

import contextlib
import http.server
import json
import pathlib
import subprocess
import sys
import threading
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import eureka_rig  # noqa: E402
import rig  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()


class Eureka(http.server.ThreadingHTTPServer):
    """Lists the instances that it is shown. It answers the first batch of a peer without any result."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def respond(self, content: dict) -> None:
            body = json.dumps(content).encode()
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body) + body)

        def do_GET(self) -> None:
            self.respond({"applications": self.server.applications})

        def do_POST(self) -> None:
            changes = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["replicationList"]
            self.server.batches.append([change["id"] for change in changes])
            self.respond({"responseList": [{"statusCode": 200} for _ in changes if len(self.server.batches) > 1]})

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", rig.free_ports(1)[0]), self.Handler)
        self.url, self.batches, self.applications = f"http://127.0.0.1:{self.server_port}/eureka", [], {}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def show(self, app: str, names: str, unlisted: int = 0, registered: int = 1) -> None:
        """An instance for each letter. The lease of "a" is short, so that the import polls every second."""
        instances = [eureka_rig.instance(app, name, ord(name), lease=3 if name == "a" else 90) for name in names]
        for one in instances:
            one["leaseInfo"]["registrationTimestamp"] = registered
        self.applications = {"apps__hashcode": f"OUT_OF_SERVICE_{unlisted}_UP_{len(names)}_",
                             "application": [{"name": app.upper(), "instance": instances}]}


def command() -> list:
    return [PROGRAM, "import", "eureka", SOURCE.url, "--addr", f"127.0.0.1:{NODE.http}"]


@contextlib.contextmanager
def following() -> Iterator[subprocess.Popen]:
    with subprocess.Popen([*command(), "--follow"], stdout=subprocess.PIPE, text=True, preexec_fn=rig.die_with_parent) as follower:
        try:
            check("removed: 0" in follower.stdout.readline(), "the first round ends")
            yield follower
        finally:
            follower.kill()


def next_round(follower: subprocess.Popen, app: str, removed: int, has_b: bool) -> None:
    line = follower.stdout.readline()
    check(f"removed: {removed}" in line, line)
    check((NODE.eureka_client.request("GET", f"/apps/{app.upper()}/b").status == 200) == has_b, f"after {line}")


def a_list_that_is_shorter_than_its_count_fails_and_cancels_nothing() -> None:
    SOURCE.show("short", "ab")
    with following() as follower:
        SOURCE.show("short", "ac", unlisted=1)
        next_round(follower, "short", removed=0, has_b=True)
        done = subprocess.run(command(), capture_output=True, text=True, timeout=60)
        check(done.returncode == 1 and "counts 3, but only 2 are listed" in done.stderr, done)
        SOURCE.show("short", "ac")
        rig.wait_until("a complete list cancels it", lambda: NODE.eureka_client.request("GET", "/apps/SHORT/b").status == 404)


def a_server_that_has_restarted_cancels_nothing() -> None:
    SOURCE.show("restarted", "ab")
    with following() as follower:
        SOURCE.show("restarted", "ac", registered=2)
        next_round(follower, "restarted", removed=0, has_b=True)
        SOURCE.show("restarted", "a", registered=2)
        next_round(follower, "restarted", removed=1, has_b=True)


def an_override_ends_when_the_source_drops_the_instance() -> None:
    def status() -> str:
        return NODE.eureka_client.one("DRAINED", "b")["status"]

    SOURCE.show("drained", "ab")
    SOURCE.applications["application"][0]["instance"][1].update(status="OUT_OF_SERVICE", overriddenStatus="OUT_OF_SERVICE")
    done = subprocess.run(command(), capture_output=True, text=True, timeout=60)
    check(done.returncode == 0 and "DRAINED/b was copied with the override OUT_OF_SERVICE" in done.stderr, done)
    with following():
        NODE.eureka_client.register(eureka_rig.instance("drained", "b", ord("b"), lastDirtyTimestamp=eureka_rig.DIRTY + 1))
        check(status() == "OUT_OF_SERVICE", "it stays drained while the source says so")
        SOURCE.show("drained", "a", registered=2)
        rig.wait_until("the restarted instance is UP", lambda: status() == "UP")


def a_batch_that_a_peer_has_not_confirmed_is_sent_again() -> None:
    NODE.eureka_client.register(eureka_rig.instance("peer", "p"))
    rig.wait_until("it is sent twice", lambda: SOURCE.batches[:2] == [["p"], ["p"]])


CASES = [a_list_that_is_shorter_than_its_count_fails_and_cancels_nothing, a_server_that_has_restarted_cancels_nothing,
         a_batch_that_a_peer_has_not_confirmed_is_sent_again, an_override_ends_when_the_source_drops_the_instance]

with Eureka() as SOURCE, eureka_rig.Cluster(PROGRAM, 1, start=False) as CLUSTER:
    CLUSTER.nodes[0].more = {"eureka_peers": SOURCE.url}
    CLUSTER.start()
    NODE = CLUSTER.nodes[0]
    STATUS = rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]])
sys.exit(STATUS)
