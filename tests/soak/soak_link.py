"""Checks promise 4 on the public link, which is the machines' only network: it reads every frame, and connects to every private port."""

import contextlib
import ipaddress
import math
import socket
import struct
import threading

from machines import run
from production import VISITOR, Machine
from rig import check
from soak_world import MARKER, BrokenPromise, World

ETH_P_ALL, SO_RCVBUFFORCE, SOL_PACKET, PACKET_STATISTICS = 3, 33, 263, 6
ETHERNET_BYTES, IPV4 = 14, b"\x08\x00"
ICMP, ICMP_ERRORS, TCP = 1, (3, 5, 11, 12), 6
SERVICE_PORTS = range(20000, 30000)
SERVICE_NETWORKS = [ipaddress.ip_network(text) for text in ("10.213.0.0/16", "240.0.0.0/5", "248.0.0.0/8")]
PUBLIC_PREFIX = bytes([203, 0, 113])
PUBLIC_PORTS = {22, 80, 443, 8300, 8501}  # as in docs/tutorial/1-set-up.md; the peer port requires the cluster secret
# `cluster up` opens these on purpose while it tests the network. They are still scanned if an instance has one of them.
NETWORK_TEST_PORTS = {SERVICE_PORTS[0], SERVICE_PORTS[-1]}
CONTROL_TEXT = "the capture sees traffic between machines"


def leak_in(frame: bytes) -> str:
    """Returns what the Ethernet frame reveals, or nothing."""
    packet = frame[ETHERNET_BYTES:]
    if MARKER.encode() in frame:
        return "the marker"
    if frame[ETHERNET_BYTES - 2:ETHERNET_BYTES] != IPV4:
        return ""
    payload = packet[(packet[0] & 15) * 4:]
    headers = [packet]
    if packet[9] == ICMP and payload[0] in ICMP_ERRORS:
        quoted = payload[8:]
        headers.append(quoted)
        ports = struct.unpack_from("!HH", quoted, (quoted[0] & 15) * 4)
        if quoted[9] == TCP and socket.inet_aton(VISITOR) not in quoted[12:20] and any(port in SERVICE_PORTS for port in ports):
            return "an ICMP error that quotes a service's packet"
    addresses = [ipaddress.ip_address(header[at:at + 4]) for header in headers for at in (12, 16) if header[at:at + 3] != PUBLIC_PREFIX]
    return ", ".join(f"the service address {address}" for address in addresses if any(address in network for network in SERVICE_NETWORKS))


class Capture:
    def __init__(self, world: World) -> None:
        self.world = world
        self.has_seen_control = threading.Event()
        run("ip", "link", "set", "public", "promisc", "on")
        self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        self.socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 256 << 20)
        self.socket.bind(("public", ETH_P_ALL))
        self.socket.setblocking(False)
        world.spawn("capture", self.read_frames)

    def read_frames(self) -> None:
        while True:
            try:
                frame = self.socket.recv(1 << 17)
            except BlockingIOError:
                self.world.sleep(0.5)
                continue
            self.world.counts["frames captured"] += 1
            if CONTROL_TEXT.encode() in frame:
                self.has_seen_control.set()
            if leak := leak_in(frame):
                raise BrokenPromise(4, f"a frame has {leak}: {frame[:96].hex()} {frame[:400]!r}")

    def check_complete(self) -> None:
        """A capture that misses frames would keep the promise for the wrong reason."""
        sender, receiver = self.world.members[:2]
        self.has_seen_control.clear()
        sender.sh(f"echo {CONTROL_TEXT} >/dev/udp/{receiver.public}/9")
        check(self.has_seen_control.wait(30), "the capture has missed a datagram between two machines")
        _, dropped = struct.unpack("II", self.socket.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8))
        check(dropped == 0, f"the capture has dropped {dropped} frames")


def private_ports(machine: Machine) -> set[int]:
    """Returns the TCP ports on which anything listens, except the public ones."""
    table = run("nsenter", "--net", "--target", machine.init_pid, "ss", "-Hltn", expected=None)
    return {int(line.split()[3].rpartition(":")[2]) for line in table.splitlines() if line.startswith("LISTEN")} - PUBLIC_PORTS - NETWORK_TEST_PORTS


def scan(world: World, machine: Machine, ports: set[int], wait_s: float) -> None:
    with contextlib.ExitStack() as stack:
        attempts = {port: stack.enter_context(socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)) for port in ports}
        for port, attempt in attempts.items():
            attempt.connect_ex((machine.public, port))
        world.sleep(wait_s)
        for port, attempt in attempts.items():
            world.counts["ports tried"] += 1
            with contextlib.suppress(OSError):  # there is no connection
                attempt.getpeername()
                raise BrokenPromise(4, f"port {port} of {machine} has accepted a connection from the internet")


def ports_to_scan(world: World, machine: Machine) -> set[int]:
    """Adds the ports of containers, which the kernel forwards without a listening socket."""
    addresses = [one["address"] for service in world.api("/v1/fleet/services?instances&stale")["services"] for one in service["instances"]]
    return private_ports(machine) | {int(address.rpartition(":")[2]) for address in addresses if address.startswith(f"{machine.public}:")}


def keep_scanning(world: World, slot: int) -> None:
    ports: set[int] = set()
    while True:
        machine = world.members[slot]
        if not world.faults_since(math.inf):
            ports = ports_to_scan(world, machine)
        ports |= private_ports(machine)
        for _ in range(10):
            scan(world, machine, ports, 1)
