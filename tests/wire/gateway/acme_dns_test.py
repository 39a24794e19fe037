#!/usr/bin/env python3
"""Tests DNS-01, external account binding and the replacement of supplied certificates on three nodes, against pebble on loopback.

usage: acme_dns_test.py FLOTILLA [CASE...]
"""

import base64
import contextlib
import datetime
import json
import os
import pathlib
import subprocess
import sys

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
import pebble  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
MAC_KEY = bytes(range(224, 256))
# Like many real scripts, this one removes all values of the name. Names with these words make it misbehave.
HOOK = """#!/bin/sh
echo "$1 $2 $CERTBOT_DOMAIN ${FLOTILLA_TEST_SECRET-}" >>"$(dirname "$0")/calls"
[ "$3" = "$CERTBOT_VALIDATION" ] || exit 9
case "$2" in *delegated*) set -- "$1" alias.example. "$3";; esac
case "$1 $2" in
  present*denied*) echo "zone not found"; printf '\\033[31mtoken rejected\\n' >&2; exit 3;;
  present*noisy*) seq 100000; exit 1;;
  present*hung*) exec sleep 600;;
  present*forgotten*) exit 0;;
  cleanup*untidy*) echo "cannot delete"; exit 1;;
  present*) path=set-txt;;
  *) path=clear-txt;;
esac
exec curl -sSf --noproxy '*' -d "{\\"host\\": \\"$2\\", \\"value\\": \\"$3\\"}" http://127.0.0.1:PORT/$path
"""


class Site:
    """Three nodes and a CA, whose HTTP-01 challenges go to the last node."""

    def __init__(self, cluster: rig.Cluster, ca: pebble.LoopbackPebble):
        self.cluster, self.ca, self.tls_ports = cluster, ca, rig.free_ports(3)
        self.hook, self.secret = cluster.root / "hook", cluster.root / "secret"
        self.hook.write_text(HOOK.replace("PORT", str(ca.dns_management_port)))
        self.hook.chmod(0o755)
        subprocess.run([PROGRAM, "secret", "new", self.secret], check=True, capture_output=True)

    def start(self, node: rig.Node, **more) -> None:
        node.start(secret_file=self.secret, gateway_tls=f"127.0.0.1:{self.tls_ports[node.number - 1]}", **more)

    def give_command(self, node: rig.Node, **more) -> None:
        check(node.stop() == 0, "a clean stop")
        self.start(node, **{"acme_dns_command": self.hook, "acme_dns_wait": 0, **more})
        self.cluster.wait_settled()

    def followers(self) -> list[rig.Node]:
        leader = self.cluster.wait_leader()
        return [node for node in self.cluster.nodes if node is not leader]

    def run(self, *args, text: str | None = None, expected: int = 0) -> str:
        address = f"127.0.0.1:{next(node for node in self.cluster.nodes if node.runs()).http}"
        done = subprocess.run([PROGRAM, *args, "--addr", address], input=text, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=120)
        check(done.returncode == expected, f"{args}: {done.returncode}\n{done.stdout}")
        return done.stdout

    def apply(self, *routes: str | dict, expected: int = 0, **settings: str) -> str:
        section = {"directory": self.ca.directory, "ca_pem": self.ca.certificate.read_text(), **settings}
        rules = [{"redirect": "https://www.example", **({"match": route} if isinstance(route, str) else route)} for route in routes]
        return self.run("gateway", "apply", "-f", "-", text=json.dumps({"certificates": section, "routes": rules}), expected=expected)

    def rows(self) -> dict[str, dict]:
        return {row["name"]: row for row in json.loads(self.run("certificate", "ls", "--json"))}

    def failure(self, host: str, reason: str) -> str:
        return wait_until(f"{host} fails with {reason}", lambda: (row := self.rows().get(host, {})).get("reason") == reason and row["error"], 120, 0.1)

    def served(self, host: str) -> None:
        wait_until(f"all nodes serve {host}", lambda: all(self.ca.visit("127.0.0.1", host, port) for port in self.tls_ports), 120, 0.1)

    def calls(self) -> list[str]:
        file = self.hook.with_name("calls")
        return [line.strip() for line in file.read_text().splitlines()] if file.exists() else []

    def supply(self, name: str, days_left: int) -> None:
        """Stores a certificate with a lifetime of 90 days."""
        key, subject = ec.generate_private_key(ec.SECP256R1()), x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "supplied")])
        end = datetime.datetime.utcnow() + datetime.timedelta(days=days_left)
        builder = x509.CertificateBuilder(subject, subject, key.public_key(), 1, end - datetime.timedelta(days=90), end)
        signed = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), False).sign(key, hashes.SHA256())
        file, pem = self.cluster.root / "supplied.pem", serialization.Encoding.PEM
        file.write_bytes(signed.public_bytes(pem) + key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
        self.run("certificate", "set", "--cert", file)


@contextlib.contextmanager
def new_site(**ca_settings):
    with rig.Cluster(PROGRAM, start=False) as cluster, pebble.LoopbackPebble(cluster.root, **{"httpPort": cluster.nodes[2].gateway, **ca_settings}) as ca:
        site = Site(cluster, ca)
        for node in cluster.nodes:
            site.start(node)
        cluster.wait_settled()
        wait_until("the feature version has risen", lambda: all(node.wait_status()["level"]["level"] >= 4 for node in cluster.nodes), 60)
        yield site


def followers_with_the_command_order_a_wildcard_and_its_apex_without_port_80():
    with new_site(httpPort=rig.free_ports(1)[0]) as site:
        check("*.shop.example, unless a node has the server setting acme-dns-command" in site.apply("*.shop.example"), "apply warns")
        for node in site.followers():
            site.give_command(node)
        site.apply("*.shop.example", "shop.example", "www.shop.example", "*.Bücher.example")
        for host in ("www.shop.example", "shop.example", "a.xn--bcher-kva.example"):
            site.served(host)
        check(site.rows().keys() == {"*.shop.example", "shop.example", "*.xn--bcher-kva.example"} and site.ca.issued() == 3, f"{site.rows()}")
        pairs = [f"{action} _acme-challenge.{domain}. {domain}" for domain in ("shop.example", "shop.example", "xn--bcher-kva.example")
                 for action in ("present", "cleanup")]
        check(sorted(site.calls()) == sorted(pairs) and all(call.startswith("cleanup") for call in site.calls()[1::2]), f"{site.calls()}")
        rig.ask(site.ca.dns_management_port, "POST", "/set-cname", b'{"host": "_acme-challenge.delegated.example.", "target": "alias.example."}')
        site.apply("inside.example", "*.delegated.example", challenge="dns")
        site.served("a.delegated.example")
        site.served("inside.example")
        check('"acme_dns_command"' in site.apply(expected=1, acme_dns_command="/bin/true"), "the gateway file cannot name a command")


def failures_of_the_command_are_reported_and_the_record_is_removed():
    with new_site() as site:
        node = site.followers()[0]
        site.give_command(node, acme_dns_timeout=2)
        for word, reason, text in [("denied", "acme_dns_command_failed", f"on node {node.number}: exit code 3: zone not found ?[31mtoken rejected"),
                                   ("noisy", "acme_dns_command_failed", "the last 4096 of 588895 bytes"),
                                   ("hung", "acme_dns_command_failed", "killed after 2 s (acme-dns-timeout)"),
                                   ("forgotten", "acme_challenge_failed", "acme-dns-wait; the CA reports invalid unauthorized: ")]:
            site.apply(f"*.{word}.example")
            error = site.failure(f"*.{word}.example", reason)
            check(text in error, error)
            check(word != "noisy" or "99999 100000" in site.run("certificate", "ls"), "the list shows the whole message")
            check(f"cleanup _acme-challenge.{word}.example. {word}.example" in site.calls(), f"{site.calls()}")
        site.apply("*.untidy.example")
        site.served("a.untidy.example")
        check("acme_dns_cleanup_failed" in node.log() and "cannot delete" in node.log(), "a failed clean-up is logged")
        site.hook.chmod(0o644)
        site.apply("*.locked.example")
        check("Permission denied" in site.failure("*.locked.example", "acme_dns_command_failed"), "a program that cannot start")


def a_node_waits_for_propagation_and_removes_the_record_when_it_stops():
    with new_site() as site:
        node, longest = site.followers()[0], limits.value("ACME_DNS_TIME_MAX")
        site.give_command(node, acme_dns_wait=longest)
        site.apply("*.slow.example")
        wait_until("the record is published", site.calls, 120)
        site.apply("*.slow.example", "fast.example")
        site.served("fast.example")
        check(site.rows()["*.slow.example"]["state"] == "pending" and len(site.calls()) == 1, f"{site.calls()}")
        check(node.stop() == 0 and site.calls()[1:] == ["cleanup _acme-challenge.slow.example. slow.example"], f"{site.calls()}")
        for wrong, text in (({"acme_dns_wait": longest + 1}, f"0 to {longest}"), ({"acme_dns_command": "hook --zone a"}, "absolute path")):
            site.start(node, **wrong)
            check(node.wait_end() != 0 and text in node.log(), node.log()[-300:])


def only_expiring_certificates_and_https_hosts_cause_orders():
    with new_site() as site:
        for name, days_left in (("old.example", 20), ("*.old.example", 20), ("new.example", 25), ("*.new.example", 25)):
            site.supply(name, days_left)
        site.apply("old.example", "a.old.example", "new.example", "a.new.example", {"match": "plain.example", "scheme": "http"},
                   {"match": "moved.example", "scheme": "http", "redirect": {"scheme": "https"}}, "/*")
        for host in ("old.example", "moved.example"):
            site.served(host)
        wait_until("the covered host has its own", lambda: site.rows().get("a.old.example", {}).get("state") == "valid", 120, 0.1)
        origins = {name: row["origin"] for name, row in site.rows().items()}
        check(origins == {"old.example": "acme", "a.old.example": "acme", "moved.example": "acme", "*.old.example": "manual", "new.example": "manual",
                          "*.new.example": "manual"}, f"{origins}")


def an_external_account_is_bound_with_a_key_from_a_secret():
    encoded = base64.urlsafe_b64encode(MAC_KEY).decode().rstrip("=")
    with new_site(externalAccountBindingRequired=True, externalAccountMACKeys={"team": encoded}) as site:
        site.apply("shop.example")
        check("set certificates.eab_key_id" in site.failure("shop.example", "acme_rejected"), "the message names the settings")
        check("flotilla secret set" in site.apply(expected=1, eab_key_id="team", eab_hmac_key=encoded), "a key in the clear is refused")
        check("requires both" in site.apply(expected=1, eab_key_id="team"), "half a binding is refused")
        site.apply("shop.example", eab_key_id="team", eab_hmac_key="secret:acme/eab")
        check("acme/eab" in site.failure("shop.example", "acme_eab_key_unusable"), "the missing secret is named")
        site.run("secret", "set", "acme/eab", text="d3Jvbmcga2V5IHdyb25nIGtleSB3cm9uZyBrZXkgd3Jvbmcga2V5")
        site.failure("shop.example", "acme_rejected")
        site.run("secret", "set", "acme/eab", text=base64.b64encode(MAC_KEY).decode() + "\r\n")
        site.served("shop.example")
        check(all(encoded[:8] not in node.log() for node in site.cluster.nodes), "the key is not logged")


CASES = [
    followers_with_the_command_order_a_wildcard_and_its_apex_without_port_80,
    failures_of_the_command_are_reported_and_the_record_is_removed,
    a_node_waits_for_propagation_and_removes_the_record_when_it_stops,
    only_expiring_certificates_and_https_hosts_cause_orders,
    an_external_account_is_bound_with_a_key_from_a_secret,
]

if __name__ == "__main__":
    os.environ["FLOTILLA_TEST_SECRET"] = "must not reach the command"
    sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES))
