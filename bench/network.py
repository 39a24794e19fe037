"""Runs the clusters of a benchmark in network namespaces, with a delay between the nodes (tests/chaos/fabric.c)."""

import itertools
import sys

import clusters

sys.path.insert(0, str(clusters.ROOT / "tests" / "chaos"))
import chaos  # noqa: E402


class Network(chaos.Fabric):
    """Moves the calling thread into the clients' namespace. Links between clients and nodes have no added delay."""

    def __init__(self, delay_ms: int = 0) -> None:
        super().__init__(clusters.BUILD / "tests" / "chaos" / "fabric", clusters.NODES, 1)
        self.set_delay(delay_ms)

    def set_delay(self, delay_ms: int) -> None:
        """Sets the one-way delay of every link between two nodes, which also ends any partition."""
        self.delay_ms = delay_ms
        for source, target in itertools.permutations(range(1, clusters.NODES + 1), 2):
            self.link(source, target, delay_us=1000 * delay_ms)

    def heal(self) -> None:
        """Ends any partition and keeps the delay."""
        self.set_delay(self.delay_ms)

    def lost_packets(self) -> int:
        """Returns how many packets the network has dropped so far."""
        return int(self.say("count").split()[2])

    def start(self, system: type[clusters.Cluster]) -> clusters.Cluster:
        """Starts a cluster with one node in each namespace, and waits for its leader."""
        nodes = range(1, clusters.NODES + 1)
        return system([chaos.address(n) for n in nodes], [["nsenter", f"--net={self.namespaces[n]}"] for n in nodes])
