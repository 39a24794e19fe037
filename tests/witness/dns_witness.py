#!/usr/bin/env python3
"""DNS as others see it: dig gets the same from a real Consul and from a node, and dig, glibc and systemd-resolved find services while the leader dies.

CONSUL=PROGRAM RESOLVED=DIR dns_witness.py FLOTILLA [CASE...]: prints TAP. DIR: where Debian's systemd-resolved and libsystemd-shared are unpacked; installed they would
become this machine's resolver. All runs in a network namespace of its own, systemd-resolved with its own /run and /etc too.
"""

import os
import pathlib
import re
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import dns_rig  # noqa: E402
import machines  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from dns_rig import Consul  # noqa: E402
from machines import PROGRAM, run  # noqa: E402

CONSUL, ROOT = os.environ["CONSUL"], pathlib.Path(os.environ["RESOLVED"]).resolve()

NAMES = """web.service WEB.Service.dc1 blue.web.service v1.2.web.service red.web.service no.service _web._tcp.service _web._blue.service.dc1 web.service.dc2
    warns.service down.service far.service near.service both.service mixed.service big.service n1.node n1.node.dc1 no.node service web.connect
    0a000001.addr.dc1 web.service.a.b""".split()
QUESTIONS = [f"{name}.consul {kind}" for name in NAMES for kind in ("A", "AAAA", "SRV", "ANY", "MX")] + [
    "consul SOA", "consul NS", "consul A", "web.service.consul SOA", "_web._tcp.consul SRV", "consul.service.consul A", "-x 127.0.0.1", "-x 10.0.0.1", "-x fd00::1",
    "big.service.consul A +tcp", "big.service.consul SRV +tcp", "big.service.consul A +noedns +ignore", "web.service.consul A +subnet=10.0.0.0/8",
    "web.service.consul TXT", "-x 10.7.7.7", "example.test A", "web.service.consul A +edns=1 +noednsneg"]

# Questions, and why the answer is another one: docs/reference/dns.md says the same to users.
DIFFERENT = {
    r"web\.service\.consul TXT|addr\.dc1\.consul (AAAA|SRV|MX)": "Consul 1.7 answers with addresses of another type",
    r"^n1\.node.* (AAAA|SRV|MX)": "an empty answer has its SOA: RFC 2308",
    r"^n1\.node.* ANY": "a member has only the metadata that its files give",
    r"^no\.node\.consul (SRV|MX)": "a name that is not there is not there for any type",
    r"^both\.service\.consul (SRV|ANY)": "Consul prefers the tagged IPv6 address to the instance's own",
    r"\.dc2\.": "a failure is not authoritative",
    r"^(far|near|mixed)\.service\.consul MX": "Consul gives the alias for some other types, too",
    r"^mixed\.service\.consul AAAA": "a name that has addresses is no alias: RFC 1034",
    r"^near\.service\.consul (ANY|AAAA)": "ANY follows no alias; an empty end of one has its SOA",
    r"10\.7\.7\.7|example\.test": "without recursors: NXDOMAIN and REFUSED, as newer Consuls say, not SERVFAIL",
    r"\+edns=1": "BADVERS: RFC 6891",
}


def fill(server):
    server.register("web", "w1", "10.0.0.1", 80, Tags=["blue", "v1.2"], Weights={"Passing": 5, "Warning": 2})
    server.register("web", "w2", "", 81)
    server.register("web", "w3", "fd00::1", 82, Tags=["Blue"])
    server.register("warns", "warns", "10.0.0.2", Weights={"Passing": 5, "Warning": 2}, Check={"TTL": "1h", "Status": "warning"})
    server.register("down", "down", "10.0.0.3", Check={"TTL": "1h"})
    server.register("both", "both", "10.0.0.4", TaggedAddresses={"lan_ipv6": {"Address": "fd00::4", "Port": 80}})
    for service, address in (("far", "db.example.test"), ("near", "n1.node.consul"), ("mixed", "db.example.test"), ("mixed", "10.0.0.5")):
        server.register(service, service + address, address)
    for number in range(40):
        server.register("big", f"b{number}", f"10.1.0.{number}")
    rig.wait_until("all are shown", lambda: len(server.query("big.service.consul", size=4096).data) == 40 and server.query("mixed.service.consul").data)


def dig(server, question):
    """What it prints, without order, ids, times, explanations, and the TXT record that Consul gives each of its nodes."""
    text = run("dig", "@127.0.0.1", "-p", server.dns, "+noall", "+comments", "+answer", "+authority", "+additional", "+timeout=15", *question.split())
    text = re.sub(r", id: \d+|, ADDITIONAL: \d+|(?<=hostmaster\.consul\. )\d+|.*(consul-network-segment|; EDE|ADDITIONAL SECTION|Truncated).*", "", text)
    text = re.sub(r"10\.1\.0\.\d+", "one of them", text) if "+ignore" in question else text
    return sorted({" ".join(line.split()) for line in text.splitlines()} - {""})


def dig_gets_the_same_as_from_consul():
    with Consul(CONSUL, dns_config={"enable_truncate": True}) as consul, dns_rig.Cluster(PROGRAM) as cluster:
        servers, unlike, explained = (consul, cluster.nodes[0]), [], 0
        for server in servers:
            fill(server)
        for question in QUESTIONS:
            theirs, ours = (dig(server, question) for server in servers)
            if theirs != ours and any(re.search(pattern, question) for pattern in DIFFERENT):
                explained += 1
            elif theirs != ours:
                unlike.append(f"{question}\n  Consul: {[line for line in theirs if line not in ours]}\n  here: {[line for line in ours if line not in theirs]}")
        print(f"# {len(QUESTIONS)} questions, {explained} differ for a reason that is named")
        rig.check(not unlike, "\n".join(unlike))


def dig_and_glibc_find_services_while_the_leader_dies():
    with dns_rig.Cluster(PROGRAM, 3) as cluster:
        cluster.kill_all()
        for node in cluster.nodes:
            node.flags = {"dns": f"127.0.0.{node.number}:53"}  # glibc knows no other port
            node.start()
        settings, addresses = cluster.root / "resolv.conf", set()
        settings.write_text("".join(f"nameserver 127.0.0.{node.number}\n" for node in cluster.nodes) + "search service.consul\noptions timeout:1\n")

        def glibc():
            output = run("unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec getent -A -s dns ahosts web', settings, expected=None)
            return {line.split()[0] for line in output.splitlines()}

        def dig_at(node, *flags):
            return set(run("dig", f"@127.0.0.{node.number}", "+short", "web.service.consul", *flags).split())

        for number in range(1, 4):
            leader = cluster.wait_leader()
            others = [node for node in cluster.nodes if node is not leader]
            cluster.wait_settled()
            others[0].register("web", f"w{number}", f"10.1.0.{number}", Check={"TTL": "1h", "Status": "passing"})
            addresses.add(f"10.1.0.{number}")
            rig.wait_until("all know it", lambda: all(dig_at(node) == addresses for node in cluster.nodes))
            leader.kill()
            until = time.monotonic() + 5  # beyond the election, and the moment at which the dead one is missed
            while time.monotonic() < until:
                equal([glibc(), dig_at(others[0]), dig_at(others[1], "+tcp")], [addresses] * 3)
            leader.start()
            cluster.wait_caught_up(leader)


RESOLVED = """set -e
mount -t tmpfs none /run && mount -t tmpfs none /etc && mkdir /etc/systemd /run/systemd
echo 'systemd-resolve:x:0:0::/:/bin/false' >/etc/passwd && echo 0123456789abcdef0123456789abcdef >/etc/machine-id
printf '[Resolve]\\nDNS=%s\\nDomains=~consul\\nFallbackDNS=\\nDNSSEC=no\\nLLMNR=no\\nMulticastDNS=no\\n' "$1" >/etc/systemd/resolved.conf
LD_LIBRARY_PATH=$(echo "$0"/usr/lib/*/systemd) exec "$0"/lib/systemd/systemd-resolved
"""


def systemd_resolved_finds_services_while_the_leader_dies():
    with dns_rig.Cluster(PROGRAM, 3) as cluster:
        leader = cluster.wait_leader()
        nodes = [leader] + [node for node in cluster.nodes if node is not leader]
        fill(nodes[1])
        for command_line in ("link add v0 type veth peer name v1", "addr add 192.0.2.1/24 dev v0", "link set v0 up", "link set v1 up"):
            run("ip", *command_line.split())  # it asks nobody while the machine has no network
        resolved = subprocess.Popen(["unshare", "-m", "sh", "-c", RESOLVED, ROOT, " ".join(f"127.0.0.1:{node.dns}" for node in nodes)],
                                    stderr=subprocess.DEVNULL, preexec_fn=rig.die_with_parent)

        def found(name, kind="A"):
            return dns_rig.query(53, f"{name}.consul", kind, tcp=True, host="127.0.0.53")

        try:
            for _ in range(2):
                rig.wait_until("it finds one", lambda: found("blue.web.service").data == ["10.0.0.1"], 60, 0.2)
                equal(found("web.service", "AAAA").data, ["fd00::1"])
                equal([len(found(name, kind).data) for name, kind in (("big.service", "A"), ("_big._tcp.service", "SRV"))], [40, 40])
                equal([found(name).code for name in ("down.service", "no.node")], ["NXDOMAIN"] * 2)
                leader.kill()
        finally:
            resolved.kill()
            resolved.wait()


if __name__ == "__main__":
    sys.exit(machines.run_cases([dig_gets_the_same_as_from_consul, dig_and_glibc_find_services_while_the_leader_dies,
                                 systemd_resolved_finds_services_while_the_leader_dies]))
