#!/usr/bin/env python3
"""The DNS door for other machines, on its usual port, and under glibc's resolver: in network namespaces of the test's own.

dns_far_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import contextlib
import os
import pathlib
import signal
import socket
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import dns_rig  # noqa: E402
import machines  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from dns_rig import QUESTION_NAME, Cluster, Message, Recursor, question, record, response  # noqa: E402
from machines import PROGRAM, run  # noqa: E402
from rig import check, wait_until  # noqa: E402

CLONE_NEWNET = 0x40000000
HERE, SECOND, PRIVATE, KNOWN, PUBLIC = "10.0.0.100", "10.0.0.101", "10.0.0.1", "192.0.2.1", "192.0.2.2"
OTHER_CLIENTS = [f"2001:db8:{n:x}::/48" for n in range(500)]


@contextlib.contextmanager
def on(machine):
    """Sockets that are made meanwhile are that machine's."""
    with open("/proc/thread-self/ns/net") as own, open(f"/proc/{machine.holder.pid}/ns/net") as other:
        check(rig.LIBC.setns(other.fileno(), CLONE_NEWNET) == 0, "setns")
        try:
            yield
        finally:
            rig.LIBC.setns(own.fileno(), CLONE_NEWNET)


def recursor():
    return Recursor(lambda query, tcp: [response(query, [record(QUESTION_NAME, "A", 60, bytes([10, 9, 9, 9]))] if query.kind == "A" else [])])


def strangers_get_nothing_before_tokens_and_unknown_sources_little():
    with machines.Machines(1) as place, Cluster(PROGRAM) as cluster:
        node, far = cluster.nodes[0], place.all[0]
        for address in (HERE, SECOND, "192.0.2.100"):
            run("ip", "addr", "add", f"{address}/24", "dev", "br0")
        for address in (KNOWN, PUBLIC):
            far.on("ip", "addr", "add", f"{address}/24", "dev", "eth0")
        for number in range(40):
            node.register("web", f"w{number}", f"10.1.0.{number}")

        def restart(**flags):
            equal(node.stop(), 0)
            node.start(dns=f":{node.dns}", dns_clients=",".join([*OTHER_CLIENTS, KNOWN]), dns_recursors=recursor().address, edges=1, **flags)
            cluster.wait_leader()

        def query(source, name, host=HERE):
            with on(far), dns_rig.datagrams(node.dns, host, source) as client:
                client.send(question(name, size=4096))
                return Message(client.recv(65536))

        restart(secret_file=os.path.join(place.root, "secret"))
        equal([query(source, "web.service.consul").why for source in (PRIVATE, KNOWN)], ["no_tokens_yet"] * 2)
        equal(len(node.query("web.service.consul", size=4096, host=HERE).data), 40, "its own machine is served")
        restart(insecure_clients="true")
        equal(len(query(KNOWN, "web.service.consul", SECOND).data), 40, "from the address that was asked")
        for mtu in (1500, 600):  # answers of one size leave as one where the way takes that
            run("ip", "route", "replace", KNOWN, "dev", "br0", "mtu", mtu)
            with on(far), dns_rig.datagrams(node.dns, SECOND, KNOWN) as client:
                node.process.send_signal(signal.SIGSTOP)
                for number in range(40):
                    client.send(question("web.service.consul" if number % 3 else "n1.node.consul", size=4096, number=number))
                node.process.send_signal(signal.SIGCONT)
                equal(sorted((one.number, len(one.data)) for one in (Message(client.recv(65536)) for _ in range(40))),
                     [(number, 40 if number % 3 else 1) for number in range(40)])
        equal(len(query(PRIVATE, "web.service.consul").data), 40, "a private network gets the size that it offers")
        small = query(PUBLIC, "web.service.consul")
        check(f"dns_response_truncated name=web.service.consul client={PUBLIC} reason=untrusted" in node.log(), node.log())
        check(len(small.raw) <= 512 and "tc" in small.flags and small.data, repr(small.raw))
        equal([query(source, "a.test").why for source in (PRIVATE, KNOWN, PUBLIC)], ["", "", "no_recursion"])
        raw, sizes, began = question("web.service.consul", size=4096), [], time.monotonic()
        with on(far):
            client, stream = dns_rig.datagrams(node.dns, HERE, PUBLIC), socket.socket()
        with client, stream:
            client.setblocking(False)
            for _ in range(160):
                for _ in range(50):
                    client.send(raw)
                equal(len(node.query("n1.node.consul").data), 1, "known ones are served, and the node has come so far")
                with contextlib.suppress(BlockingIOError):
                    while True:
                        sizes.append(len(client.recv(4096)))
            stream.bind((PUBLIC, 0))
            stream.connect((HERE, node.dns))
            stream.sendall(dns_rig.framed(raw))
            equal(len(Message(dns_rig.read_framed(stream.makefile("rb"))).data), 40, "by TCP it gets all")
        seconds = time.monotonic() - began + 1  # one is the burst
        check(sum(size > len(raw) for size in sizes) <= 500 * seconds and len(sizes) <= 2500 * seconds, f"{len(sizes)} in {seconds} s")
        rig.check_calm(len(raw) in sizes and node.metric('"sent_to_tcp"') and node.metric('"dropped"'), "beyond its rate it is sent to TCP, then nothing")


def the_usual_port_is_left_out_when_another_program_has_it():
    with rig.Cluster(PROGRAM, 1, start=False) as cluster, socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as holder:
        node = cluster.nodes[0]
        holder.bind(("127.0.0.1", 8600))
        node.start(dns="127.0.0.1:8600")
        check(node.wait_end() != 0 and f"in use by process {os.getpid()}" in node.log(), node.log())
        node.start(dns=None)
        equal(node.wait_status()["node"]["doors_left_out"], [{"door": "dns", "address": "127.0.0.1:8600"}])
        node.stop()
        holder.close()
        node.start(dns=None)
        wait_until("it answers", lambda: dns_rig.query(8600, "n1.node.consul").data)


def glibc_resolves_services_aliases_and_addresses():
    with Cluster(PROGRAM, dns="127.0.0.1:53", dns_recursors=recursor().address) as cluster:
        node, settings = cluster.nodes[0], cluster.root / "resolv.conf"
        settings.write_text("nameserver 127.0.0.1\nsearch service.consul\n")
        for number in range(5):
            node.register("web", f"w{number}", f"10.1.0.{number}")
        node.register("web", "six", "fd00::1")
        node.register("db", "db", "rds.test")

        def getent(*args):
            return run("unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec getent -A -s dns "$@"', settings, *args, expected=None).split()

        equal({word for word in getent("ahosts", "web") if word[0] in "1f"}, {"fd00::1", *(f"10.1.0.{number}" for number in range(5))})
        equal(getent("ahosts", "db.service.consul")[:3], ["10.9.9.9", "STREAM", "rds.test"])
        equal(getent("hosts", "10.1.0.3"), ["10.1.0.3", "web.service.dc1.consul"])
        equal(getent("ahosts", "no.service.consul"), [])


if __name__ == "__main__":
    sys.exit(machines.run_cases([strangers_get_nothing_before_tokens_and_unknown_sources_little, the_usual_port_is_left_out_when_another_program_has_it,
                                 glibc_resolves_services_aliases_and_addresses]))
