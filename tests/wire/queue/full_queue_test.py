#!/usr/bin/env python3
"""An operator sees that publishes are rejected, and can recover. Output is TAP.

usage: full_queue_test.py FLOTILLA FAULTFS_LIBRARY [CASE...]
"""

import json
import os
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import faultfs  # noqa: E402
import nats_rig  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE, Fleet  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM, LIBRARY = (pathlib.Path(argument).resolve() for argument in sys.argv[1:3])
QUEUE_FULL_MIB = 140  # free; the reserve is 128 MiB, and publishes need a quarter more
DATA_FULL_MIB = 100


class FaultyFleet(Fleet):
    """Three nodes with NATS listeners, whose free disk space the test sets."""

    def __init__(self) -> None:
        self.nats = rig.free_ports(3)
        super().__init__(PROGRAM, flags=lambda number: {
            "nats": f"127.0.0.1:{self.nats[number - 1]}", "loop": "epoll", "secret_file": self.root / "secret"})

    def lay_out(self) -> None:
        super().lay_out()
        subprocess.run([PROGRAM, "secret", "new", self.root / "secret"], check=True, capture_output=True)
        for node in self.nodes:
            node.disk = faultfs.Disk(LIBRARY, node.directory)
            node.start = lambda start=node.start, disk=node.disk: start(disk.prefix())

    def leave_free(self, mebibytes: int) -> None:
        for node in self.nodes:
            node.disk.leave(mebibytes)
        for node in self.nodes:
            wait_until("it has seen its disk", lambda node=node: node.wait_status()["disk"]["free"] == mebibytes << 20)

    def run(self, *args: object, stdin: str = "") -> str:
        done = subprocess.run([PROGRAM, *map(str, args), "--addr", f"127.0.0.1:{self.nodes[0].http}"],
                              input=stdin, capture_output=True, text=True, timeout=120)
        check(done.returncode == 0, f"{args}: {done.stdout}{done.stderr}")
        return done.stdout

    def deploy_worker(self, version: int) -> None:
        """Each version has other files, so each is uploaded, copied and unpacked."""
        directory = self.root / "worker"
        directory.mkdir(exist_ok=True)
        (directory / "work.sh").write_text(f"exec sleep {1000 + version}\n")
        (directory / "flotilla.yaml").write_text(json.dumps(
            {"name": "worker", "run": "exec sh work.sh", "dir": ".", "listen": "none", "rollout": AT_ONCE}))
        self.run("deploy", directory / "flotilla.yaml")


def publish_error(link: nats_rig.Link) -> int:
    return json.loads(link.request("jobs", b"job").data).get("error", {}).get("err_code", 0)


def api(link: nats_rig.Link, suffix: str, body: object = b"") -> dict:
    answer = link.api(suffix, body)
    check("error" not in answer, f"{suffix}: {answer}")
    return answer


def check_recovery_works(fleet: FaultyFleet, link: nats_rig.Link, version: int) -> None:
    """Also takes one message off the stream."""
    fleet.run("secret", "set", "worker/password", stdin=f"version {version}")
    fleet.deploy_worker(version)
    fleet.run("scale", "worker", 3)
    fleet.wait_ready("worker", 3)
    fleet.run("rollback", "worker")
    name = f"drain{version}"
    api(link, f"CONSUMER.DURABLE.CREATE.jobs.{name}",
        {"stream_name": "jobs", "config": {"durable_name": name, "ack_policy": "explicit"}})
    link.request(link.request(f"$JS.API.CONSUMER.MSG.NEXT.jobs.{name}", b"1").reply, b"+ACK")
    check(api(link, f"CONSUMER.INFO.jobs.{name}")["ack_floor"]["consumer_seq"] == 1, "the ack was stored")
    check(api(link, "STREAM.PURGE.jobs", {"seq": version})["purged"] == 1, "the purge removed one message")


def check_rejected_upload_names_a_node_with_space(fleet: FaultyFleet) -> None:
    directory = fleet.root / "large"
    directory.mkdir()
    (directory / "data").write_bytes(os.urandom(9 << 20))
    (directory / "flotilla.yaml").write_text(json.dumps(
        {"name": "large", "run": "exec sleep 1000", "dir": ".", "listen": "none", "rollout": AT_ONCE}))

    def deploy_through(node: rig.Node) -> subprocess.CompletedProcess:
        return subprocess.run([PROGRAM, "deploy", directory, "--no-watch", "--addr", f"127.0.0.1:{node.http}"],
                              capture_output=True, text=True, timeout=120)

    fleet.nodes[0].disk.leave(DATA_FULL_MIB)
    wait_until("it has seen its disk", lambda: fleet.nodes[0].wait_status()["disk"]["free"] == DATA_FULL_MIB << 20)
    wait_until("the error names a node", lambda: "Node 2 is not low on disk space" in deploy_through(fleet.nodes[0]).stderr)
    done = deploy_through(fleet.nodes[1])
    check(done.returncode == 0, done.stderr)


def a_full_disk_rejects_publishes_but_not_the_recovery() -> None:
    with FaultyFleet() as fleet:
        nats_rig.wait_serving(fleet.nats)
        with nats_rig.Link(fleet.nats[0]) as link:
            api(link, "STREAM.CREATE.jobs", {"name": "jobs"})
            check([publish_error(link) for _ in range(3)] == [0, 0, 0], "publishes are accepted")
            fleet.deploy_worker(1)
            check("rejected" not in fleet.run("status"), "the status has no warning")
            for version, free in ((2, QUEUE_FULL_MIB), (3, DATA_FULL_MIB)):
                fleet.leave_free(free)
                wait_until("publishes are rejected", lambda: publish_error(link) == 10047)
                for text in (f"{free} MiB are free", "n2 is low on disk space", "Publishes are being rejected"):
                    wait_until(text, lambda text=text: text in fleet.run("status"))
                check_recovery_works(fleet, link, version)
            fleet.leave_free(1000)
            wait_until("publishes are accepted again", lambda: publish_error(link) == 0)
            wait_until("the warning is gone", lambda: "rejected" not in fleet.run("status"))
        check_rejected_upload_names_a_node_with_space(fleet)


def the_status_names_a_stream_that_has_reached_its_limit() -> None:
    with nats_rig.Cluster(PROGRAM, 1) as cluster:
        cluster.wait_ready()
        node = cluster.nodes[0]
        with nats_rig.Link(node.nats) as link:
            api(link, "STREAM.CREATE.jobs", {"name": "jobs", "max_msgs": 1, "discard": "new"})
            check([publish_error(link), publish_error(link)] == [0, 10077], "the second publish is rejected")
        (cause,) = wait_until("the status has a cause", lambda: node.wait_status()["publishes_rejected"])
        check(cause["reason"] == "stream_full" and "jobs is full (maximum messages" in cause["detail"], f"{cause}")


CASES = [a_full_disk_rejects_publishes_but_not_the_recovery, the_status_names_a_stream_that_has_reached_its_limit]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[3:] or case.__name__ in sys.argv[3:]]))
