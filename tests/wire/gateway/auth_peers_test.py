#!/usr/bin/env python3
"""Access by the client's address and by client certificates, also behind proxies. Output is TAP.

usage: auth_peers_test.py FLOTILLA [CASE...]
"""

import contextlib
import hashlib
import http.client
import json
import pathlib
import socket
import ssl
import subprocess
import sys
import tempfile
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates
from gateway_rig import Gateway, Origin
import http2
import rig
from rig import check, wait_until

PROGRAM = sys.argv[1] if len(sys.argv) > 1 else "build/flotilla"
CLIENT, OFFICE, TRUSTED, TLS_PROXY, BALANCER = (f"127.0.0.{n}" for n in range(2, 7))
LAN, LAN_PROXY = "127.1.0.0/16", "127.1.0.1"
NETWORKS = [f"2001:db8:{n:x}::/48" for n in range(4095)]
FILE = """
auth:
  staff: {key: {keys: {anna: "sha256:%(key)s"}}, allow: 127.0.0.3, deny: 198.51.100.0/24, satisfy: any}
  tools: {key: {keys: {anna: "sha256:%(key)s"}}, allow: 127.0.0.0/8, satisfy: any}
  login: {forward: {service: app, headers: X-Group}}
  banned: {deny: [127.0.0.2, "2001:db9::/32"]}
  partners: {client_certificate: {ca_pem: %(partners)s}}
  devices: {client_certificate: {ca_pem: %(devices)s}}
services:
  app: {upstreams: "127.0.0.1:%(app)d"}
  vault: {upstreams: "127.0.0.1:1"}
  raw: {upstreams: "127.0.0.1:%(app)d", tcp: {port: %(tcp)d, allow: 127.0.0.0/8}}
routes:
  - {match: open.example, to: app}
  - {match: open.example/moved, redirect: "https://open.example/"}
  - {match: allow.example, to: app, allow: [127.0.0.0/8, 192.0.2.0/24, "2001:db8::/32"]}
  - {match: deny.example, to: app, allow: [127.0.0.0/8, 192.0.2.0/24], deny: [127.0.0.2, 192.0.2.128/25]}
  - {match: banned.example, to: app, auth: banned}
  - {match: staff.example, to: app, auth: staff}
  - {match: tools.example, to: app, auth: tools}
  - {match: partners.example, to: app, auth: partners}
  - {match: partners.example/health, to: app}
  - {match: "*.devices.example", to: app, auth: devices}
  - {match: partners.example/vault/*, to: vault, auth: partners}
  - {match: vault.example, to: vault}
  - {match: lan.example, to: app, allow: 127.1.2.0/24}
  - {match: staff.example/subject, headers: {X-Auth-Subject: anna}, to: app, public: true}
  - {match: staff.example/group, headers: {X-Group: admins}, to: app, public: true}
  - {match: staff.example/address, headers: {X-Forwarded-For: 192.0.2.1}, to: app, public: true}
  - {match: staff.example/proto, headers: {X-Forwarded-Proto: https}, to: app, public: true}
  - {match: open.example/proto, headers: {X-Forwarded-Proto: https}, to: app}
  - {id: upgrade, match: open.example/proto, redirect: "https://open.example/proto"}
"""
Outcome = tuple[int, str | None]
PASSES: Outcome = (200, None)
DENIED: Outcome = (403, "address_denied")
UNKNOWN: Outcome = (403, "address_unknown")
REQUIRED: Outcome = (403, "certificate_required")
INVALID: Outcome = (403, "certificate_invalid")
MISDIRECTED: Outcome = (421, "misdirected")


def send(link: socket.socket, host: str, *headers: str, path: str = "/") -> tuple[Outcome, str]:
    """Returns the status and the reason code, and the body: the request that the service received, or the error."""
    link.sendall("\r\n".join([f"GET {path} HTTP/1.1", f"Host: {host}", *headers, "", ""]).encode())
    with contextlib.closing(http.client.HTTPResponse(link)) as response:
        response.begin()
        return (response.status, response.getheader("X-Flotilla-Reason")), response.read().decode()


def connect(port: int, source: str = CLIENT, preface: bytes = b"") -> socket.socket:
    link = socket.create_connection(("127.0.0.1", port), 60, (source, 0))
    link.sendall(preface)
    return link


def expect(expected: Outcome, host: str, source: str, *headers: str, preface: bytes = b"", port: int = 0, path: str = "/") -> str:
    with connect(port or gateway.port, source, preface) as link:
        outcome, body = send(link, host, *headers, path=path)
    check(outcome == expected, f"{host}{path} from {source} with {headers} {preface!r}: {outcome} {body}")
    return body


def context_of(name: str | None, version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3) -> ssl.SSLContext:
    context = certificates.client(files["site"], files[name] if name else None)
    context.check_hostname, context.maximum_version = False, version
    return context


def over_tls(expected: Outcome, name: str | None, server_name: str | None, host: str = "", path: str = "/", port: int = 0) -> str:
    with context_of(name).wrap_socket(connect(port or tls_port), server_hostname=server_name) as link:
        outcome, body = send(link, host or server_name or "", "X-Client-Subject: forged", path=path)
    check(outcome == expected and "forged" not in body, f"{name} to {server_name}, {host}{path}: {outcome} {body}")
    return body


@contextlib.contextmanager
def running(**settings: object) -> Iterator[Gateway]:
    with Gateway(PROGRAM, edges=1, tls_certificate=files["site"]["pem"], tls_key=files["site"]["key"], **settings) as started:
        started.cluster.wait_settled()
        started.configure(file)
        wait_until("the routes are in effect", lambda: rig.ask(started.port, "GET", "/", headers={"Host": "open.example"}).status == 200)
        yield started


def announce(client: str) -> bytes:
    return f"PROXY TCP4 {client} 127.0.0.1 1 2\r\n".encode()


def the_address_of_a_proxy_is_never_the_clients() -> None:
    local = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0"
    for source, headers, preface in (
            (TLS_PROXY, (), b""), (TLS_PROXY, ("X-Forwarded-For: 192.0.2.1",), b""), (TRUSTED, (), b""),
            (TRUSTED, ("X-Forwarded-For:",), b""), (TRUSTED, ("X-Forwarded-For: 192.0.2.1, unknown",), b""),
            (LAN_PROXY, (f"X-Forwarded-For: {TRUSTED}",), b""), (TRUSTED, (f"X-Forwarded-For: 192.0.2.1, {TLS_PROXY}",), b""),
            (TRUSTED, ("Forwarded: for=192.0.2.1, proto=https",), b""), (TRUSTED, ("Forwarded: for=_hidden",), b""),
            (LAN_PROXY, (), b""), (LAN_PROXY, (f"X-Forwarded-For: {LAN_PROXY}",), b""),
            (LAN_PROXY, ("X-Forwarded-For: unknown, 127.1.2.3",), b""), (BALANCER, ("X-Forwarded-Proto: https",), announce(LAN_PROXY)),
            (CLIENT, ("X-Forwarded-Proto: https",), b""), (CLIENT, ("Forwarded: for=192.0.2.1;proto=https",), b""),
            (BALANCER, (), b"PROXY UNKNOWN\r\n"), (BALANCER, (), local), (BALANCER, (), announce(TRUSTED))):
        for host in ("allow.example", "banned.example", "staff.example"):
            check("--gateway-trusted-proxies" in expect(UNKNOWN, host, source, *headers, preface=preface), "the setting is named")
        check("--gateway-trusted-proxies" in expect((401, "credentials_missing"), "tools.example", source, *headers, preface=preface), "any")
        expect(PASSES, "tools.example", source, *headers, "X-API-Key: right", preface=preface)
        expect(PASSES, "open.example", source, *headers, preface=preface)
    expect(PASSES, "allow.example", CLIENT, "X-Forwarded-For: 203.0.113.1")
    expect(PASSES, "allow.example", TRUSTED, "X-Forwarded-For: 203.0.113.1, 192.0.2.1, 2001:db8:ffe::1, 2001:db8::1")
    expect(DENIED, "allow.example", TRUSTED, "X-Forwarded-For: 192.0.2.1, 203.0.113.1")
    expect(PASSES, "allow.example", BALANCER, "X-Forwarded-Proto: https", preface=announce("192.0.2.1"))
    expect(DENIED, "allow.example", BALANCER, preface=announce("203.0.113.1"))


def a_trusted_network_may_contain_clients() -> None:
    for header in ("X-Forwarded-For: 127.1.2.3", "X-Forwarded-For: 127.1.2.3:4711,\t127.1.0.2", "Forwarded: for=127.1.2.3", "X-Real-IP: 127.1.2.3"):
        expect(PASSES, "lan.example", LAN_PROXY, header, "X-Forwarded-Proto: https")
    expect(PASSES, "lan.example", BALANCER, preface=announce("127.1.2.3"))
    expect(DENIED, "lan.example", LAN_PROXY, "X-Forwarded-For: 127.1.3.3")
    expect(DENIED, "lan.example", LAN_PROXY, "X-Forwarded-For: 127.1.2.3, 203.0.113.1")


def a_forged_header_selects_no_route() -> None:
    missing = (401, "credentials_missing")
    for source in (CLIENT, TRUSTED):
        for path, header in (("/subject", "X-Auth-Subject: anna"), ("/group", "X-Group: admins")):
            expect(missing, "staff.example", source, header, "X-Forwarded-For: 192.0.2.1", path=path)
    expect(PASSES, "staff.example", TRUSTED, "X-Forwarded-For: 192.0.2.1", path="/address")
    expect(missing, "staff.example", TRUSTED, "X-Forwarded-For: 192.0.2.1", "X-Forwarded-For: 192.0.2.2", path="/address")
    expect(missing, "staff.example", CLIENT, "X-Forwarded-For: 192.0.2.1", path="/address")
    for source in (TRUSTED, TLS_PROXY):
        expect(PASSES, "staff.example", source, "X-Forwarded-Proto: https", path="/proto")
    expect(UNKNOWN, "staff.example", CLIENT, "X-Forwarded-Proto: https", path="/proto")
    expect(PASSES, "open.example", CLIENT, "X-Forwarded-Proto: https", path="/proto")
    expect((302, None), "open.example", CLIENT, path="/proto")


def conditions_that_clients_cannot_meet_get_a_warning() -> None:
    added = "  - {match: new.example, headers: {X-Forwarded-Host: a}, to: app}\n"
    printed = subprocess.run([PROGRAM, "gateway", "diff", "-f", "-", "--addr", f"127.0.0.1:{gateway.node.http}"], input=file + added,
                             capture_output=True, text=True, timeout=60).stderr.lower()
    check(printed.count("never matches") == 2 and "x-auth-subject is" in printed and "x-group is" in printed, printed)
    check(printed.count("--gateway-trusted-proxies") == 1 and "on x-forwarded-host" in printed, printed)


def a_tcp_port_does_not_allow_a_proxy_for_its_clients() -> None:
    for source, preface, passes in ((CLIENT, b"", True), (BALANCER, announce(CLIENT), True), (TRUSTED, b"", False), (TLS_PROXY, b"", False),
                                    (BALANCER, b"PROXY UNKNOWN\r\n", False)):
        try:
            with connect(tcp_port, source, preface) as link:
                outcome = send(link, "any")[0]
        except ConnectionError:
            outcome = None
        check((outcome == PASSES) == passes, f"{source} {preface!r}: {outcome}")


def a_deny_list_overrides_everything() -> None:
    for host in ("deny.example", "banned.example"):
        expect(DENIED, host, CLIENT)
        expect(DENIED, host, TRUSTED, f"X-Forwarded-For: ::ffff:{CLIENT}")
        expect(PASSES, host, OFFICE)
    expect(DENIED, "deny.example", TRUSTED, "X-Forwarded-For: 192.0.2.128")
    expect(PASSES, "deny.example", TRUSTED, "X-Forwarded-For: 192.0.2.127")
    expect(DENIED, "banned.example", TRUSTED, "X-Forwarded-For: 2001:db9::1")
    expect(DENIED, "staff.example", TRUSTED, "X-Forwarded-For: 198.51.100.1", "X-API-Key: right")


def the_office_needs_no_credentials() -> None:
    for headers in ((), ("X-API-Key: wrong", "X.API.Key: wrong", "X-Auth-Subject: wrong")):
        seen = expect(PASSES, "staff.example", OFFICE, *headers)
        check("wrong" not in seen and "X-Auth-Subject" not in seen, seen)
    for source in (OFFICE, CLIENT):
        check("X-Auth-Subject: anna" in expect(PASSES, "staff.example", source, "X-API-Key: right"), "the service learns the subject")
    expect((401, "credentials_missing"), "staff.example", CLIENT, f"X-Forwarded-For: {OFFICE}")
    expect((401, "credentials_invalid"), "staff.example", CLIENT, "X-API-Key: wrong")


def a_policy_requires_a_certificate_from_its_own_ca() -> None:
    for _ in range(2):  # the second time from the cache
        seen = over_tls(PASSES, "acme", "PARTNERS.example")
        check("X-Auth-Subject: CN=acme,O=Team" in seen and "X-Client-Subject: CN=acme,O=Team" in seen and "Client-Cert: :" in seen, seen)
    over_tls(PASSES, "sensor", "a.b.devices.example")
    over_tls(REQUIRED, None, "partners.example")
    over_tls(INVALID, "sensor", "partners.example")
    over_tls(INVALID, "site", "partners.example")
    over_tls(PASSES, None, "partners.example", path="/health")
    check("Subject" not in over_tls(PASSES, "site", "partners.example", path="/health"), "an unverified certificate is no identity")
    for source, headers in ((CLIENT, ()), (TRUSTED, ("X-Forwarded-Proto: https", "X-Forwarded-For: 192.0.2.1"))):
        expect(REQUIRED, "partners.example", source, *headers)


def the_server_name_cannot_bypass_a_certificate_policy() -> None:
    for name, server_name in (("acme", "open.example"), ("acme", None), (None, "open.example"), ("sensor", "a.devices.example")):
        over_tls(MISDIRECTED, name, server_name, "partners.example")
    context = context_of("sensor")
    context.set_alpn_protocols(["h2"])
    with http2.Client(gateway.port) as client:
        client.socket.close()
        client.socket = context.wrap_socket(connect(tls_port), server_hostname="a.devices.example")
        client.put(http2.PREFACE)
        client.send(http2.SETTINGS, 0, 0, b"")
        device, partner, other = (client.answer(client.send_request(http2.request(host=host)))[1]
                                  for host in (b"a.devices.example", b"partners.example", b"open.example"))
    check(b"CN=sensor" in device and b'"misdirected"' in partner and other.startswith(b"GET") and b"sensor" not in other, (partner, other))


def a_host_that_inherits_a_certificate_policy_names_it() -> None:
    check("policy \\\"partners" in over_tls(REQUIRED, "acme", "vault.example", path="/vault/1"), "the policy is named")


def only_hosts_with_a_policy_request_a_certificate() -> None:
    for option, is_requested in ((["-servername", "partners.example"], True), (["-servername", "open.example"], False),
                                 (["-servername", "devices.example"], False), (["-noservername"], False)):
        printed = subprocess.run(["openssl", "s_client", "-msg", "-connect", f"127.0.0.1:{tls_port}", *option], input="",
                                 capture_output=True, text=True, timeout=60).stdout
        check("Finished" in printed and ("CertificateRequest" in printed) == is_requested == ("CN = partners" in printed), f"{option}: {printed}")


def a_resumed_session_neither_gains_nor_loses_a_certificate() -> None:
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        context, session = context_of("sensor", version), None
        for host, is_resumed in (("open.example", False), ("open.example", True), ("a.devices.example", False), ("a.devices.example", False)):
            with context.wrap_socket(connect(tls_port), server_hostname=host, session=session) as link:
                outcome, seen = send(link, host)
                check((outcome, link.session_reused, "CN=sensor" in seen) == (PASSES, is_resumed, host != "open.example"), (version, seen))
                session = link.session


def plain_http_does_not_bypass_a_listener_that_requires_certificates() -> None:
    (secure,) = rig.free_ports(1)
    with running(gateway_tls=f"127.0.0.1:{secure}", gateway_tls_clients=files["partners"]["pem"], gateway_trusted_proxies=TRUSTED,
                 gateway_tls_proxies=TLS_PROXY, gateway_proxies=BALANCER) as strict:
        app.take()
        claims = ("X-Forwarded-Proto: https", "X-Forwarded-For: 127.0.0.1", "X-Client-Subject: CN=acme")
        for source, headers, preface in ((CLIENT, claims, b""), (TRUSTED, claims, b""), (TLS_PROXY, claims, b""),
                                         (BALANCER, (), announce("192.0.2.1")), (BALANCER, claims, announce("192.0.2.1"))):
            expect(REQUIRED, "open.example", source, *headers, preface=preface, port=strict.port)
        check(app.take()[0] == [], "a request reached the service")
        expect((302, None), "open.example", TLS_PROXY, port=strict.port, path="/moved")
        expect(PASSES, "open.example", CLIENT, port=strict.port)  # a local caller
        for host in ("open.example", "partners.example"):
            check(over_tls(PASSES, "acme", host, port=secure).count("X-Client-Subject: CN=acme") == 1, host)
        over_tls(INVALID, "acme", "a.devices.example", port=secure)


def mistakes_in_the_settings_are_named() -> None:
    for policy, message in (("{satisfy: any, allow: 10.0.0.0/8}", "requires both"), ("{client_certificate: {}}", "requires"),
                            ("{client_certificate: {ca_pem: ca.pem}}", "not a file name"),
                            ("{client_certificate: {ca_pem: -----BEGIN CERTIFICATE----- AAAA}}", "line breaks"),
                            ('{client_certificate: {ca_pem: "-----BEGIN CERTIFICATE-----\\nAAAA"}}', "END CERTIFICATE"),
                            ("{client_certificate: {ca_pem: %s}}" % json.dumps(files["partners"]["pem"].read_text().replace("MII", "M*I", 1)),
                             "malformed or truncated"),
                            ("{jwt: {audience: a, issuers: {'https://a.example': {ca_pem: -----BEGIN CERTIFICATE----- AAAA}}}}", "malformed"),
                            ("{jwt: {issuer: [a, b], audience: c}}", "issuers"), ("{jwt: {issuers: ['https://a.example']}}", "audience")):
        response = rig.ask(gateway.node.http, "PUT", "/v1/flotilla/gateway", f"auth: {{users: {policy}}}")
        check(response.status == 400 and message in response.text(), f"{policy}: {response.text()}")
    done = subprocess.run(gateway.node.arguments(gateway_trusted_proxies=",".join([*NETWORKS, "10.0.0.1/8"])), capture_output=True, text=True)
    check(done.returncode != 0 and '--gateway-trusted-proxies: "10.0.0.1/8" is not' in done.stderr, done.stderr)


CASES = [the_address_of_a_proxy_is_never_the_clients, a_trusted_network_may_contain_clients, a_forged_header_selects_no_route,
         conditions_that_clients_cannot_meet_get_a_warning, a_host_that_inherits_a_certificate_policy_names_it,
         a_tcp_port_does_not_allow_a_proxy_for_its_clients, a_deny_list_overrides_everything,
         the_office_needs_no_credentials, a_policy_requires_a_certificate_from_its_own_ca, the_server_name_cannot_bypass_a_certificate_policy,
         only_hosts_with_a_policy_request_a_certificate, a_resumed_session_neither_gains_nor_loses_a_certificate,
         plain_http_does_not_bypass_a_listener_that_requires_certificates, mistakes_in_the_settings_are_named]

if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        folder = pathlib.Path(temporary)
        files = {name: certificates.certificate(folder, name) for name in ("site", "partners", "devices")}
        for name, issuer in (("acme", "partners"), ("factory", "devices"), ("sensor", "factory")):
            files[name] = certificates.certificate(folder, name, files[issuer])
        files["sensor"]["pem"].write_text(files["sensor"]["pem"].read_text() + files["factory"]["pem"].read_text())
        app = Origin(lambda request: b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(request), request))
        tls_port, tcp_port = rig.free_ports(2)
        file = FILE % {"key": hashlib.sha256(b"right").hexdigest(), "app": app.port, "tcp": tcp_port,
                       **{name: json.dumps(files[name]["pem"].read_text()) for name in ("partners", "devices")}}
        others = [f"10.{n // 256}.{n % 256}.0/24" for n in range(4095)]
        (folder / "node.yaml").write_text(f"gateway-trusted-proxies: {json.dumps([*NETWORKS, TRUSTED, LAN])}\n"
                                          f"gateway-tls-proxies: {json.dumps([*others, TLS_PROXY])}\n"
                                          f"gateway-callers: {json.dumps(others)}\n")
        with running(config=folder / "node.yaml", gateway_tls=f"127.0.0.1:{tls_port}", gateway_tcp=f"127.0.0.1:{tcp_port}",
                     gateway_proxies="\n".join([*others, BALANCER])) as gateway:
            result = rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES)
    sys.exit(result)
