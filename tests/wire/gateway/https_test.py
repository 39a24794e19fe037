#!/usr/bin/env python3
"""Stored certificates on three nodes: SNI, redirects, HSTS, restarts, backups and the rotation of the cluster secret.

https_test.py FLOTILLA [CASE...]: prints TAP. The clients are Python's ssl module and curl.
"""

import base64
import bisect
import http.client
import json
import pathlib
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates  # noqa: E402
import limits  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402
from upstream import Instance  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
OUTSIDE, TERMINATOR = "127.0.0.2", "127.0.0.3"  # proxies are not local callers, although they use loopback
ROUTES = "routes: [{match: /*, to: web}, {match: shop.example/plain/*, scheme: http, to: web}]\n"


def run(*args, text=None, expected=0, local=False):
    where = [] if local else ["--addr", f"127.0.0.1:{next(node for node in NODES if node.runs()).http}"]
    done = subprocess.run([PROGRAM, *args, *where], input=text, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=120)
    check(done.returncode == expected, f"{args}: {done.returncode}\n{done.stdout}")
    return done.stdout


def start(node, **more):
    """Only node 1 has a certificate file. Its key is RSA, unlike the keys of the stored certificates."""
    files = {"tls_certificate": FILE["pem"], "tls_key": FILE["key"]} if node.number == 1 else {}
    node.start(**{"secret_file": SECRET, "gateway_tls": f"127.0.0.1:{TLS_PORTS[node.number - 1]}", "edges": 2,
                  "gateway_trusted_proxies": OUTSIDE, "gateway_tls_proxies": TERMINATOR, **files, **more})


def issue(label, *names):
    return certificates.certificate(CLUSTER.root, label, CA, ",".join(f"DNS:{name}" for name in names))


def store(label, *names):
    files = issue(label, *names)
    run("certificate", "set", "--cert", files["pem"], "--key", files["key"])
    for node in NODES:
        wait_until(f"node {node.number} presents {label}", lambda n=node: all(shown(n, names[0].replace("*", "a")) == label for _ in range(8)))


def connect(node, host, context=None):
    plain = socket.create_connection(("127.0.0.1", TLS_PORTS[node.number - 1]), timeout=60)
    return (context or CLIENT).wrap_socket(plain, server_hostname=host)


def shown(node, host, context=None):
    """The common name of the verified certificate, or the reason why the handshake failed."""
    try:
        with connect(node, host, context) as connection:
            return connection.getpeercert()["subject"][-1][0][1]
    except ssl.SSLError as error:
        return error.reason


def secure(node, host, context=None):
    connection = http.client.HTTPConnection(host)
    with connect(node, host, context) as connection.sock:
        connection.request("GET", "/")
        return connection.getresponse()


def plain(path, host="shop.example", source=OUTSIDE, **headers):
    return rig.ask(NODES[1].gateway, "GET", path, headers={"Host": host, **headers}, source=source)


def listed():
    return {row["name"]: row for row in json.loads(run("certificate", "ls", "--json"))}


def every_node_chooses_the_certificate_by_name():
    store("wide", "*.apps.example", "apps.example")
    store("exact", "one.apps.example")
    old = certificates.client(CA)
    old.maximum_version = ssl.TLSVersion.TLSv1_2
    for node in NODES:
        for context in (CLIENT, old):
            seen = [shown(node, host, context) for host in ("one.apps.example", "TWO.apps.example", "apps.example")]
            check(seen == ["exact", "wide", "wide"], f"node {node.number}: {seen}")
    check(shown(NODES[0], "file.example") == "file", "the certificate file is still used")
    check(shown(NODES[1], "a.b.apps.example") == "TLSV1_UNRECOGNIZED_NAME", "a wildcard covers one label")
    done = subprocess.run(["curl", "-sS", "--noproxy", "*", "--cacert", CA["pem"], "--resolve", f"apps.example:{TLS_PORTS[1]}:127.0.0.1", "-o", "/dev/null",
                           "-w", "%{http_code} %{http_version}", f"https://apps.example:{TLS_PORTS[1]}/"], capture_output=True, text=True)
    check(done.stdout == "200 2", f"{done}")
    run("certificate", "rm", "one.apps.example")
    wait_until("the wildcard takes over", lambda: shown(NODES[2], "one.apps.example") == "wide")
    check("no such certificate" in run("certificate", "rm", "one.apps.example", expected=1), "it is gone")


def a_client_without_sni_gets_a_default_certificate():
    store("first", "*.a.example")
    store("chosen", "*.xn--bcher-kva.example")
    nameless = certificates.client(CA)
    nameless.check_hostname = False
    seen = [shown(node, None, nameless) for node in NODES]
    check(seen == ["file", "first", "first"], f"{seen}")
    check(secure(NODES[1], "127.0.0.1", nameless).status == 200, "the request is routed")
    by_address = subprocess.run(["openssl", "s_client", "-connect", f"127.0.0.1:{TLS_PORTS[1]}", "-servername", "10.0.0.1"],
                                stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60)
    check("CN = first" in by_address.stdout, f"an address in SNI names no host: {by_address}")
    output = run("gateway", "apply", "-f", "-", text=ROUTES + "certificates: {default: missing.example}")
    check("certificates.default is missing.example, but" in output, output)
    output = run("gateway", "apply", "-f", "-", text=ROUTES + "certificates: {default: www.Bücher.example}")
    check("certificates.default is" not in output, output)
    for node in NODES:
        wait_until("the configured default is used", lambda n=node: {shown(n, host, nameless) for host in (None, "unknown.example")} == {"chosen"})
    check(shown(NODES[0], "file.example") == "file", "a file that covers the name takes precedence")
    run("gateway", "apply", "-f", "-", text=ROUTES)


def international_host_names_are_converted_to_ascii():
    files = issue("street", "xn--strae-oqa.example")
    check("xn--strae-oqa.example" in run("certificate", "set", "Straße.example", "--cert", files["pem"], "--key", files["key"]), "the stored name")
    route = "{match: ['https://STRAßE。example', '*.例え.example/ü/*'], cors: 'https://bücher.example:443', redirect: 'https://bu\u0308cher.example/new'}"
    run("gateway", "apply", "-f", "-", text=ROUTES.replace("routes: [", f"routes: [{route}, "))
    for _ in range(2):
        run("route", "add", "--host", "пример.example", "--service", "web")
    stored = run("route", "ls", "--json")
    for text in ("xn--strae-oqa.example/*", "*.xn--r8jz45g.example/%C3%BC/*", '"https://xn--bcher-kva.example"', '"xn--bcher-kva.example"'):
        check(text in stored, f"{text}: {stored}")
    check(stored.count("xn--e1afmkfd.example/*") == 1, stored)
    for args in (["http://пример.example:8080/"], ["/", "-H", "Host: пример.example"]):
        wait_until("the route matches", lambda w=args: "Route xn-e1afmkfd.example handles" in run("route", "explain", "GET", *w))
    output = run("gateway", "diff", "-f", "-", text="certificates: {email: ops@bücher.example}\nservices: {a: {upstreams: 'https://пример.example'}}")
    check("ops@xn--bcher-kva.example" in output and "xn--e1afmkfd.example:443" in output, output)
    for host in ("a／b.example", "ü\u00a0.example", "ü" * 70 + ".example", "-ü.example"):
        output = run("gateway", "apply", "-f", "-", text=f"routes:\n  - {{match: '{host}', to: web}}", expected=1)
        check("invalid international host name" in output and "2" in output, output)
        check("invalid international host name" in run("route", "add", f"--host={host}", "--service", "web", expected=2), host)
    check(rig.ask(NODES[0].http, "DELETE", "/v1/flotilla/certificates/stra%C3%9Fe.example").status == 200, "the API converts the name")
    run("gateway", "apply", "-f", "-", text=ROUTES)


def a_replacement_fails_no_handshake():
    store("round0", "shop.example")
    seen, stop = [], threading.Event()

    def shake():
        while not stop.wait(0.005):
            seen.extend(shown(node, "shop.example") for node in NODES)

    client = threading.Thread(target=shake)
    client.start()
    try:
        for number in (1, 2, 3):
            store(f"round{number}", "shop.example")
        check(client.is_alive(), "a connection failed")
    finally:
        stop.set()
        client.join()
    check(seen and all(name.startswith("round") for name in seen), f"{set(seen)}")


def unusable_certificates_are_rejected_with_the_cause():
    one, other = issue("one", "bad.example"), issue("other", "bad.example")
    cut, expired = CLUSTER.root / "cut.pem", CLUSTER.root / "expired.pem"
    cut.write_text(one["pem"].read_text() + other["pem"].read_text()[:200])
    subprocess.run(["openssl", "x509", "-in", one["pem"], "-key", one["key"], "-days", "-1", "-out", expired], check=True)
    for name, chain, key, message in (("bad.example", one["pem"], other["key"], "does not match"),
                                      ("bad.example", one["pem"], one["pem"], "no private key"),
                                      ("bad.example", one["key"], one["key"], "no certificate"),
                                      ("bad.example", cut, one["key"], "malformed"),
                                      ("bad.example", expired, one["key"], "expired at"),
                                      ("*.example", one["pem"], one["key"], "not valid for *.example")):
        output = run("certificate", "set", name, "--cert", chain, "--key", key, expected=1)
        check(message in output, output)
    check(rig.ask(NODES[0].http, "DELETE", "/v1/flotilla/certificates/%23account").status == 400, "the account is not a certificate")
    check("bad.example" not in listed(), "nothing was stored")


def names_and_chains_are_accepted_up_to_their_limits():
    name = ".".join(["z" * 49] * 5).ljust(limits.value("CERTIFICATE_NAME_MAX"), "z")
    files, chain, chain_max = issue("long", name), CLUSTER.root / "chain.pem", limits.value("CERTIFICATE_CHAIN_MAX")
    leaf, issuer = files["pem"].read_text(), CA["pem"].read_text()
    fitting = (chain_max - len(leaf)) // len(issuer)
    for given, issuers, expected, text in ((name + "z", 0, 2, f"at most {len(name)} characters"), (name, fitting + 1, 1, f"at most {chain_max // 1024} KiB"),
                                           (name, 3 * fitting, 1, f"at most {chain_max // 1024} KiB"), (name, fitting, 0, "Set the certificate")):
        chain.write_text(leaf + issuer * issuers)
        output = run("certificate", "set", given, "--cert", chain, "--key", files["key"], expected=expected)
        check(text in output, output)
    run("certificate", "rm", name)


def padded_rsa_key(padding: int) -> bytes:
    """A key in PEM format from two known primes, because generating a large key takes minutes. Its private exponent is `padding` bytes too long."""
    def der(tag: int, body: bytes) -> bytes:
        length = len(body).to_bytes((len(body).bit_length() + 7) // 8, "big")
        return bytes([tag]) + (length if len(body) < 128 else bytes([128 + len(length)]) + length) + body

    p, q, e = 2**2281 - 1, 2**2203 - 1, 65537
    d = pow(e, -1, (p - 1) * (q - 1)) + ((p - 1) * (q - 1) << 8 * padding)
    numbers = b"".join(der(2, n.to_bytes(n.bit_length() // 8 + 1, "big")) for n in (0, p * q, e, d, p, q, d % (p - 1), d % (q - 1), pow(q, -1, p)))
    text = base64.b64encode(der(0x30, bytes.fromhex("020100300d06092a864886f70d0101010500") + der(4, der(0x30, numbers))))
    return b"\n".join([b"-----BEGIN PRIVATE KEY-----", *(text[at:at + 64] for at in range(0, len(text), 64)), b"-----END PRIVATE KEY-----\n"])


def private_keys_are_accepted_up_to_their_limit():
    key, pem, most = CLUSTER.root / "large.key", CLUSTER.root / "large.pem", limits.value("CERTIFICATE_KEY_MAX")
    too_long = bisect.bisect(range(most), most, key=lambda padding: len(padded_rsa_key(padding)))
    key.write_bytes(padded_rsa_key(too_long))
    subprocess.run(["openssl", "req", "-x509", "-key", key, "-subj", "/O=Team/CN=large", "-addext", "subjectAltName=DNS:zz.example",
                    "-CA", CA["pem"], "-CAkey", CA["key"], "-out", pem], check=True)
    check(f"key at most {most // 1024} KiB" in run("certificate", "set", "--cert", pem, "--key", key, expected=1), "the message names the limit")
    key.write_bytes(padded_rsa_key(too_long - 1))
    run("certificate", "set", "--cert", pem, "--key", key)
    wait_until("another node presents it", lambda: shown(NODES[1], "zz.example") == "large")


def pem_files_may_be_saved_or_pasted_in_other_ways():
    middle = certificates.certificate(CLUSTER.root, "middle", CA)
    for label, form in (("bom", lambda text: text.encode("utf-8-sig")), ("utf16", lambda text: text.replace("\n", "\r\n").encode("utf-16")),
                        ("cr", lambda text: text.replace("\n", "\r").encode()), ("joined", lambda text: text.replace("-\n-", "--").encode()),
                        ("indented", lambda text: text.replace("\n", "\n  ").encode())):
        files = certificates.certificate(CLUSTER.root, label, middle, "DNS:saved.example")
        files["pem"].write_bytes(form(files["pem"].read_text() + middle["pem"].read_text()))
        files["key"].write_bytes(form(files["key"].read_text()))
        run("certificate", "set", "--cert", files["pem"], "--key", files["key"])
        wait_until(f"the {label} chain is complete", lambda label=label: shown(NODES[0], "saved.example") == label)
    run("certificate", "rm", "saved.example", "--yes")


def outside_requests_are_redirected_without_loops():
    store("shop", "shop.example")
    answer = plain("/a%20b?c=d")
    check((answer.status, answer.headers["Location"]) == (308, "https://shop.example/a%20b?c=d"), f"{answer.status} {answer.headers}")
    check(plain("/", "shop.example:8080").headers["Location"] == f"https://shop.example:{TLS_PORTS[1]}/", "the TLS listener's port")
    check(plain("/", source=TERMINATOR, **{"X-Forwarded-Proto": "http"}).status == 308, "the proxy's client used HTTP")
    for why, answer in {"no certificate": plain("/", "other.example"), "a local caller": plain("/", source=None),
                        "scheme: http": plain("/plain/x"), "a TLS proxy": plain("/", **{"X-Forwarded-Proto": "https"}),
                        "a TLS proxy without the header": plain("/", source=TERMINATOR),
                        "a chain of proxies": plain("/", **{"X-Forwarded-Proto": "https, http"}),
                        "another ACME client": plain("/.well-known/acme-challenge/abc", "other.example")}.items():
        check(answer.status == 200 and answer.json()["instance"] == "web-1", f"{why}: {answer.status}")


def route_explain_shows_the_redirect():
    store("shop", "shop.example")
    for url, is_redirected in (("http://shop.example/", True), ("https://shop.example/", False), ("shop.example/plain/x", False), ("other.example/", False)):
        output = run("route", "explain", "GET", url)
        check(("redirected to HTTPS" in output) == is_redirected, f"{url}: {output}")


def hsts_and_the_redirect_are_settings():
    store("shop", "shop.example")
    name = "Strict-Transport-Security"
    check(secure(NODES[1], "shop.example").headers[name] is None, "HSTS is off by default")
    run("gateway", "apply", "-f", "-", text="certificates: {hsts: 365d, redirect: false}\n" + ROUTES)
    wait_until("the redirect ends", lambda: plain("/").status == 200)
    wait_until("HSTS begins", lambda: secure(NODES[1], "shop.example").headers.get_all(name) == ["max-age=31536000"])
    check(name not in plain("/").headers, "no HSTS over HTTP")
    WEB.headers[name] = "max-age=5"
    check(secure(NODES[1], "shop.example").headers.get_all(name) == ["max-age=5"], "the service's own header wins")
    WEB.headers.clear()
    printed = run("gateway")
    check("\ncertificates: {" in printed and "defaults" not in printed, printed)
    check("No changes" in run("gateway", "diff", "-f", "-", text=printed), "the printed file is read back")
    for text, message in (("services: {web: {certificates: {hsts: 1d}}}", "top level"), ("certificates: {email: ops}", "email address")):
        check(message in run("gateway", "diff", "-f", "-", text=text, expected=1), text)
    run("gateway", "apply", "-f", "-", text=ROUTES)


def expiry_shows_in_the_status_the_metrics_and_the_log():
    files, now = issue("brief", "brief.example"), time.time()
    (CLUSTER.root / "index").write_text("")
    (CLUSTER.root / "ca.conf").write_text("[ca]\ndefault_ca = c\n[c]\ndatabase = index\nnew_certs_dir = .\nrand_serial = yes\n"
                                          "default_md = sha256\npolicy = p\ncopy_extensions = copy\n[p]\ncommonName = supplied\n")
    begin, end = (time.strftime("%Y%m%d%H%M%SZ", time.gmtime(now + days * 86400)) for days in (-85, 5))
    for args in (["req", "-new", "-key", files["key"], "-subj", "/CN=brief", "-addext", "subjectAltName=DNS:brief.example", "-out", "csr"],
                 ["ca", "-batch", "-config", "ca.conf", "-cert", CA["pem"], "-keyfile", CA["key"], "-startdate", begin, "-enddate", end,
                  "-in", "csr", "-out", files["pem"]]):
        subprocess.run(["openssl", *args], cwd=CLUSTER.root, check=True, capture_output=True)
    run("certificate", "set", "--cert", files["pem"], "--key", files["key"])
    store("shop", "shop.example")
    expiry = int(ssl.cert_time_to_seconds(connect(NODES[0], "shop.example").getpeercert()["notAfter"]))
    check(f'flotilla_gateway_certificate_expiry_seconds{{name="shop.example"}} {expiry}\n' in rig.ask(NODES[0].http, "GET", "/metrics").text(), "the metric")
    status = rig.wait_until("the status names it", lambda: "The certificate for brief.example expires in" in (text := run("status")) and text)
    check("certificate for shop.example" not in status, status)
    check(NODES[0].log().count("certificate_expiring") == 1, "the event is logged once")


def a_killed_node_serves_again_without_a_quorum():
    for batch in range(300):  # a log that takes a while to replay
        writes = [{"KV": {"Verb": "set", "Key": f"{batch}/{number}", "Value": "eA=="}} for number in range(64)]
        rig.ask(NODES[1].http, "PUT", "/v1/txn", json.dumps(writes))
    store("last", "shop.example")
    NODES[1].wait_commit_recorded()
    CLUSTER.kill_all()
    start(NODES[1])
    first = wait_until("the listener opens", lambda: shown(NODES[1], "shop.example"), 120)
    start(NODES[0])
    start(NODES[2])
    CLUSTER.wait_settled()
    check(first == "last", f"the first handshake: {first}")
    events = NODES[1].log().rpartition("node_started")[2]
    check("level_raised" not in events.partition("door_listening")[2], f"a listener opened before the log was replayed: {events}")


def an_upgrade_fails_no_handshake():
    store("kept", "shop.example")
    node = NODES[2]
    old, node.process = node.process, None
    start(node, take_over="true")
    seen = set()
    wait_until("the old process ends", lambda: seen.add(shown(node, "shop.example")) or old.poll() is not None, 120)
    check(seen | {shown(node, "shop.example")} == {"kept"}, f"{seen}")
    CLUSTER.wait_settled()


def a_backup_restores_certificates_and_holds_no_plain_key():
    store("saved", "saved.example")
    backup = CLUSTER.root / "backup.snap"
    run("snapshot", "save", backup)
    check(b"BEGIN CERTIFICATE" in backup.read_bytes() and b"PRIVATE KEY" not in backup.read_bytes(), "the key is encrypted")
    run("certificate", "rm", "saved.example")
    wait_until("it is removed", lambda: shown(NODES[1], "saved.example") != "saved")
    run("snapshot", "restore", backup)
    wait_until("it is back", lambda: shown(NODES[1], "saved.example") == "saved")


def keys_survive_a_rotation_of_the_cluster_secret():
    store("rotated", "shop.example")
    for count, step in enumerate(("add", "switch", "drop"), 1):
        run("secret", "rotate", SECRET, step, local=True)
        for node in NODES:
            node.process.send_signal(signal.SIGHUP)
            wait_until("the secret is reloaded", lambda n=node, c=count: n.log().count("secret_reloaded") == c)
        wait_until("all keys are re-encrypted", lambda: not any("error" in row for row in listed().values()))
    CLUSTER.wait_caught_up(NODES[2])
    check(NODES[2].stop() == 0, "a clean stop")
    start(NODES[2])
    check(wait_until("the listener opens", lambda: shown(NODES[2], "shop.example"), 120) == "rotated", "the new secret decrypts the key")


def certificate_files_are_accepted_up_to_their_limit():
    node, most = NODES[0], limits.value("TLS_CERTIFICATES_MAX")
    last = issue("last", "last.example")

    def start_with(count):
        files = [FILE] * (count - 1) + [last]
        start(node, tls_certificate=",".join(str(one["pem"]) for one in files), tls_key=",".join(str(one["key"]) for one in files))

    check(node.stop() == 0, "a clean stop")
    start_with(most + 1)
    check(node.wait_end() != 0 and f"at most {most} certificates" in node.log(), node.log()[-300:])
    start_with(most)
    check(wait_until("the listener opens", lambda: shown(node, "last.example"), 120) == "last", "the last file is used")
    CLUSTER.wait_settled()


def client_certificates_are_still_required():
    store("guarded", "shop.example")
    node = NODES[2]
    check(node.stop() == 0, "a clean stop")
    start(node, gateway_tls_clients=CA["pem"])
    member = certificates.client(CA, issue("member", "member.example"))
    wait_until("a client with a certificate is served", lambda: secure(node, "shop.example", member).status == 200, 120)
    try:
        status = secure(node, "shop.example").status
    except OSError:
        status = None
    check(status is None, f"a client without a certificate got {status}")


CASES = [
    every_node_chooses_the_certificate_by_name,
    a_client_without_sni_gets_a_default_certificate,
    international_host_names_are_converted_to_ascii,
    a_replacement_fails_no_handshake,
    unusable_certificates_are_rejected_with_the_cause,
    names_and_chains_are_accepted_up_to_their_limits,
    private_keys_are_accepted_up_to_their_limit,
    pem_files_may_be_saved_or_pasted_in_other_ways,
    outside_requests_are_redirected_without_loops,
    route_explain_shows_the_redirect,
    hsts_and_the_redirect_are_settings,
    expiry_shows_in_the_status_the_metrics_and_the_log,
    a_killed_node_serves_again_without_a_quorum,
    an_upgrade_fails_no_handshake,
    a_backup_restores_certificates_and_holds_no_plain_key,
    keys_survive_a_rotation_of_the_cluster_secret,
    certificate_files_are_accepted_up_to_their_limit,
    client_certificates_are_still_required,
]

if __name__ == "__main__":
    with rig.Cluster(PROGRAM, start=False) as CLUSTER:
        NODES, TLS_PORTS, SECRET = CLUSTER.nodes, rig.free_ports(3), CLUSTER.root / "secret"
        CA = certificates.certificate(CLUSTER.root, "ca")
        CLIENT = certificates.client(CA)
        FILE = {"pem": CLUSTER.root / "file.pem", "key": CLUSTER.root / "file.key"}
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=file", "-addext", "subjectAltName=DNS:file.example",
                        "-CA", CA["pem"], "-CAkey", CA["key"], "-keyout", FILE["key"], "-out", FILE["pem"]], check=True, stderr=subprocess.DEVNULL)
        run("secret", "new", SECRET, local=True)
        for each in NODES:
            start(each)
        CLUSTER.wait_settled()
        WEB = Instance("web", "web-1")
        run("gateway", "apply", "-f", "-", text=(ROUTES := f"services: {{web: {{upstreams: '127.0.0.1:{WEB.port}'}}}}\n" + ROUTES))
        result = rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES)
    sys.exit(result)
