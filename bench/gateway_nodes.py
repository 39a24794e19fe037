"""Runs real Flotilla servers with default settings as one of the proxies of bench/gateway."""

import contextlib
import json
import pathlib
import re
import subprocess
import sys
import time
from collections.abc import Iterator

import clusters

sys.path.insert(0, str(clusters.ROOT / "tests/lib"))
import rig  # noqa: E402

BUFFERED_S = 0.4  # how long the gateway and the journal together may hold an entry of the access log
POLL_S = 0.05
BUSY_SHARE = 0.1  # of a core


class Nodes:
    """A cluster whose first node gets all requests. The CPU time is that of all its nodes."""

    def __init__(self, name: str, cluster: rig.Cluster) -> None:
        self.name, self.cluster = name, cluster
        self.url = f"http://127.0.0.1:{cluster.nodes[0].gateway}/"

    def cpu(self) -> float:
        return clusters.cpu_seconds([node.process.pid for node in self.cluster.nodes])

    def settle(self) -> None:
        """Waits until the access log is stored and copied, so that this work is counted."""
        time.sleep(BUFFERED_S - POLL_S)

        def is_idle() -> bool:
            before = self.cpu()
            time.sleep(POLL_S)
            return self.cpu() - before < POLL_S * BUSY_SHARE

        rig.wait_until("the nodes are idle", is_idle)

    def seal(self) -> float:
        """Has the access log sealed now, and returns the CPU seconds that this took.

        A short run does not fill a segment. A deletion request ends the open segment, also if it matches no entry.
        """
        before, first = self.cpu(), self.cluster.nodes[0]
        segments = [path.name for path in first.directory.glob("logs/*.seg")]
        subprocess.run([first.program, "log-deletions", "add", f'{{service_name="flotilla-gateway"}} |= "{"0" * 32}"', "--since", "1h",
                        "--addr", f"127.0.0.1:{first.http}"], capture_output=True, check=True)
        rig.wait_until("the segments and their copies are replaced by parts", lambda: not any(
            (node.directory / "logs" / name).exists() for node in self.cluster.nodes for name in segments), pause_s=POLL_S)
        return self.cpu() - before

    def counter(self, name: str) -> float:
        text = rig.ask(self.cluster.nodes[0].http, "GET", "/metrics").text()
        return float(re.findall(rf"^{name} (\S+)$", text, re.M)[0])

    def check_logged(self, requests: int) -> None:
        """Ends the benchmark if the node has saved time by dropping entries of its access log."""
        if lost := self.counter("flotilla_logs_own_lines_lost_total"):
            clusters.fail(f"{self.name}: {lost:.0f} entries of the access log were dropped")
        rig.wait_until("all requests are logged", lambda: self.counter("flotilla_logs_lines_total") >= requests)


@contextlib.contextmanager
def serving(program: pathlib.Path, size: int, upstream_port: int, is_beside: bool) -> Iterator[Nodes]:
    """Starts `size` nodes that route every request to a registered instance on `upstream_port`."""
    with rig.Cluster(program, size) as cluster:
        node = cluster.nodes[0]
        instance = json.dumps({"Name": "bench", "Address": "127.0.0.1", "Port": upstream_port})
        for path, body in (("/v1/agent/service/register", instance), ("/v1/flotilla/gateway", "routes: [{match: /*, to: bench}]")):
            rig.wait_until(f"{path} is written", lambda path=path, body=body: rig.ask(node.http, "PUT", path, body).status == 200)
        rig.wait_until("the route works", lambda: rig.ask(node.gateway, "GET", "/").status == 200)
        yield Nodes(f"{'beside' if is_beside else 'flotilla server'}, {size} node{'s' * (size > 1)}", cluster)
