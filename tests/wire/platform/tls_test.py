#!/usr/bin/env python3
"""Clients that speak TLS: curl, Python's ssl and Node on every door that has a port for them.

tls_test.py FLOTILLA: prints TAP. ZooKeeper's door has more in zookeeper_door_test.py.
"""

import http.client
import http.server
import json
import os
import pathlib
import shutil
import signal
import ssl
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates  # noqa: E402
import rig  # noqa: E402
from certificates import certificate  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()


class Secure:
    """One node with a port for HTTPS, and an authority."""

    def __init__(self, **flags):
        self.cluster, self.flags = rig.Cluster(PROGRAM, 1, start=False), flags

    def __enter__(self):
        self.cluster.__enter__()
        self.node, (self.port,) = self.cluster.nodes[0], rig.free_ports(1)
        self.root = self.cluster.root
        self.authority = certificate(self.root, "authority")
        self.server = certificate(self.root, "server", self.authority, "IP:127.0.0.1,DNS:one.example")
        return self

    def start(self, **flags):
        self.node.start(**{"http-tls": f"127.0.0.1:{self.port}", "tls-certificate": self.server["pem"], "tls-key": self.server["key"],
                           **flags})
        self.cluster.wait_leader()

    def request(self, method, target, body=None, own=None, name="127.0.0.1"):
        """The answer, and what the server has shown."""
        context = certificates.client(self.authority, own)
        connection = http.client.HTTPSConnection(name, self.port, timeout=rig.ANSWER_S, context=context)
        connection._create_connection = lambda _, *rest: rig.socket.create_connection(("127.0.0.1", self.port), *rest)
        try:
            connection.request(method, target, body)
            shown = dict(pair[0] for pair in connection.sock.getpeercert()["subject"])["commonName"]
            response = connection.getresponse()
            return rig.Answer(response.status, dict(response.getheaders()), response.read()), shown
        finally:
            connection.close()

    def __exit__(self, *rest):
        self.cluster.__exit__(*rest)


def the_api_is_served_to_curl_python_and_node():
    with Secure() as it:
        it.start()
        value = b"0123456789abcdef" * 30000
        check(it.request("PUT", "/v1/kv/large", value)[0].text().strip() == "true", "a write is taken")
        check(it.request("GET", "/v1/kv/large?raw")[0].body == value, "and read again")
        url = f"https://127.0.0.1:{it.port}/v1/kv/large?raw"
        for version in (["--tls-max", "1.2"], ["--tlsv1.3"]):
            command = ["curl", "-s", *version, "--cacert", it.authority["pem"], "-w", "%{http_version}", url, url]
            output = subprocess.run(command, capture_output=True, timeout=60)
            check(output.stdout == (value + b"1.1") * 2, f"curl {version} gets it twice on one connection: {output.stderr}")
        script = f"fetch({url!r}).then(async a => process.stdout.write(await a.text()))"
        if shutil.which("node"):
            output = subprocess.run(["node", "-e", script], capture_output=True, timeout=60,
                                    env={**os.environ, "NODE_EXTRA_CA_CERTS": str(it.authority["pem"])})
            check(output.stdout == value, f"node gets it: {output.stderr}")
        check(rig.ask(it.node.http, "GET", "/v1/kv/large?raw").body == value, "the port beside it is in the clear")


def a_client_without_a_certificate_is_rejected_where_one_is_required():
    with Secure() as it:
        it.start(**{"tls-clients": it.authority["pem"]})
        own = certificate(it.root, "ann", it.authority)
        check(it.request("GET", "/v1/status/leader", own=own)[0].status == 200, "who shows one is served")
        try:
            answer, _ = it.request("GET", "/v1/status/leader")
            raise rig.Failure(f"without one: {answer.status}")
        except (ssl.SSLError, ConnectionError, http.client.HTTPException):
            pass


def a_token_may_belong_to_a_certificate():
    with Secure() as it:
        it.start(**{"tls-clients": it.authority["pem"]})
        ann, bob = (certificate(it.root, name, it.authority) for name in ("ann", "bob"))

        def begun():
            answer = rig.ask(it.node.http, "PUT", "/v1/acl/bootstrap")
            return answer.status == 200 and {"X-Consul-Token": answer.json()["SecretID"]}

        root = rig.wait_until("tokens are asked for", begun)
        for path, body in (("policy", {"Name": "reader", "Rules": 'key_prefix "" { policy = "read" }'}),
                           ("token", {"Policies": [{"Name": "reader"}], "CertificateName": "ann"})):
            answer = rig.ask(it.node.http, "PUT", f"/v1/acl/{path}", json.dumps(body), root)
            check(answer.status == 200, answer.text())
        check(it.request("GET", "/v1/kv/a", own=ann)[0].status == 404, "hers may read")
        check(it.request("PUT", "/v1/kv/a", b"1", own=ann)[0].status == 403, "and not write")
        check(it.request("GET", "/v1/kv/a", own=bob)[0].status == 403, "his may not")


def clients_that_come_again_take_up_their_session():
    """On both loops, over a reload; with the rights of the certificate that the first connection has shown."""
    def come(it, context, session=None):
        with rig.socket.create_connection(("127.0.0.1", it.port), timeout=rig.ANSWER_S) as wire:
            with context.wrap_socket(wire, server_hostname="one.example", session=session) as tls:
                tls.sendall(b"GET /v1/status/leader HTTP/1.1\r\nHost: one.example\r\nConnection: close\r\n\r\n")
                check(tls.recv(65536).startswith(b"HTTP/1.1 200 "), "it is answered")
                return tls.session_reused, tls.session

    for loop in ("uring", "epoll"):
        with Secure() as it:
            own = certificate(it.root, "ann", it.authority)
            for clients in (None, it.authority["pem"]):
                it.start(**{"loop": loop, "tls-clients": clients})
                for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
                    context = certificates.client(it.authority, own)
                    context.maximum_version = version
                    reused, session = come(it, context)
                    check(not reused, "the first handshake is a whole one")
                    for _ in range(8):  # whichever edge takes them
                        reused, session = come(it, context, session)
                        check(reused, f"{loop}, {version.name}, clients {clients}: a session is taken up")
                    before = it.node.log().count("tls_reloaded")
                    it.node.process.send_signal(signal.SIGHUP)
                    rig.wait_until("certificates are read again", lambda: it.node.log().count("tls_reloaded") > before)
                    check(come(it, context, session)[0], "also then")
                it.node.stop()


def names_choose_certificates_which_are_read_again():
    with Secure() as it:
        other = certificate(it.root, "other", it.authority, "DNS:*.two.example")
        it.start(**{"tls-certificate": f"{it.server['pem']},{other['pem']}", "tls-key": f"{it.server['key']},{other['key']}"})
        check(it.request("GET", "/v1/status/leader", name="a.two.example")[1] == "other", "the one for the name is shown")
        check(it.request("GET", "/v1/status/leader", name="one.example")[1] == "server", "the first one is, too")
        kept = http.client.HTTPSConnection("127.0.0.1", it.port, timeout=rig.ANSWER_S, context=certificates.client(it.authority))
        kept.request("GET", "/v1/status/leader")
        check(kept.getresponse().read() != b"", "a connection is open")
        renewed = certificate(it.root, "renewed", it.authority, "DNS:*.two.example")
        for kind in ("key", "pem"):
            other[kind].write_bytes(renewed[kind].read_bytes())
        it.node.process.send_signal(signal.SIGHUP)
        rig.wait_until("the new one is shown", lambda: it.request("GET", "/v1/status/leader", name="a.two.example")[1] == "renewed")
        kept.request("GET", "/v1/status/leader")
        check(kept.getresponse().status == 200, "what was open goes on")


def errors_name_what_is_missing():
    with Secure() as it:
        locked = it.root / "locked.key"
        subprocess.run(["openssl", "pkey", "-in", it.server["key"], "-aes256", "-passout", "pass:word", "-out", locked], check=True)
        for flags, text in (({"tls-key": None}, "--http-tls requires --tls-certificate and --tls-key"),
                            ({"tls-key": it.root / "nothing.key"}, "nothing.key: No such file or directory"),
                            ({"tls-key": locked}, "locked.key: the key is protected by a passphrase"),
                            ({"tls-key": it.server["pem"]}, "server.pem: the file contains no private key"),
                            ({"tls-key": it.authority["key"]}, "authority.key: the key does not match the certificate"),
                            ({"tls-certificate": it.server["key"]}, "server.key: the file contains no certificate"),
                            ({"gateway-tls": f"127.0.0.1:{it.port}"}, "--gateway-tls and --http-tls need different addresses"),
                            ({"tls-certificate": f"{it.server['pem']},{it.server['pem']}"}, "the certificate's key is missing"),
                            ({"http-tls": "0.0.0.0:8501"}, "--http-tls: 0.0.0.0:8501 is a non-loopback address")):
            it.node.log_path.unlink(missing_ok=True)
            it.node.start(**{"http-tls": f"127.0.0.1:{it.port}", "tls-certificate": it.server["pem"], "tls-key": it.server["key"], **flags})
            check(it.node.wait_end() != 0 and text in it.node.log(), f"{text}: {it.node.log()}")


class Echo(http.server.BaseHTTPRequestHandler):
    """Answers a POST with its body, a GET with its headers."""

    protocol_version = "HTTP/1.1"

    def answer(self, body):
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.answer(json.dumps({name.lower(): value for name, value in self.headers.items()}).encode())

    def do_POST(self):
        self.answer(self.rfile.read(int(self.headers["Content-Length"])))

    def log_message(self, *args):
        pass


def found(request):
    """What Echo has answered; None: there is no route yet."""
    return request[0].json() if request[0].status == 200 else None


class Page(http.server.BaseHTTPRequestHandler):
    """Without a length; and it does not end its session of TLS."""

    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"ok")

    def log_message(self, *args):
        pass


def service_at(it, handler):
    """The address of a service that speaks TLS as service.example."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    named = certificate(it.root, "named", it.authority, "DNS:service.example")
    context.load_cert_chain(named["pem"], named["key"])
    service = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    service.socket = context.wrap_socket(service.socket, server_side=True)
    threading.Thread(target=service.serve_forever, daemon=True).start()
    return f"127.0.0.1:{service.server_address[1]}"


def services_that_speak_tls_are_checked():
    with Secure() as it:
        at = service_at(it, Page)
        it.node.start(**{"tls-servers": it.authority["pem"]})
        it.cluster.wait_settled()
        checks = {"named": {"HTTP": f"https://{at}/", "TLSServerName": "service.example"},
                  "any": {"HTTP": f"https://{at}/", "TLSSkipVerify": True},
                  "tcp": {"TCP": at, "TCPUseTLS": True, "TLSServerName": "service.example"},
                  "wrong": {"HTTP": f"https://{at}/"},
                  "wrong tcp": {"TCP": at, "TCPUseTLS": True},
                  "wrong name": {"HTTP": f"https://localhost:{at.split(':')[1]}/"},
                  "wrong name tcp": {"TCP": f"localhost:{at.split(':')[1]}", "TCPUseTLS": True},
                  "plain": {"HTTP": f"https://127.0.0.1:{it.node.http}/", "TLSSkipVerify": True}}
        for name, check_ in checks.items():
            answer = rig.ask(it.node.http, "PUT", "/v1/agent/check/register", json.dumps({"Name": name, "Interval": "1s", **check_}))
            check(answer.status == 200, answer.text())

        def outputs():
            rows = rig.ask(it.node.http, "GET", "/v1/agent/checks").json()
            return {row["Name"]: (row["Status"], row["Output"]) for row in rows.values()}

        rig.wait_until("all have been judged", lambda: all(output for _, output in outputs().values()))
        seen = outputs()
        for name in ("named", "any", "tcp"):
            check(seen[name][0] == "passing", seen[name])
        for name, reason in (("wrong", "IP address mismatch"), ("wrong tcp", "IP address mismatch"),
                             ("wrong name", "hostname mismatch"), ("wrong name tcp", "hostname mismatch"), ("plain", "does not use TLS")):
            check(seen[name][0] == "critical" and reason in seen[name][1], seen[name])
        rows = rig.ask(it.node.http, "GET", "/v1/health/state/any").json()
        shown = {row["Name"]: row["Definition"] for row in rows if "Definition" in row}
        check(shown["named"]["TLSServerName"] == "service.example" and shown["any"]["TLSSkipVerify"], shown)


def the_command_line_speaks_tls():
    with Secure() as it:
        own = certificate(it.root, "ann", it.authority)
        it.start(**{"tls-clients": it.authority["pem"]})

        def run_with_tls_files(*args, **files):
            environment = {f"FLOTILLA_TLS_{name.upper()}": str(path) for name, path in files.items()}
            return subprocess.run([PROGRAM, *args, "--addr", f"https://127.0.0.1:{it.port}"], capture_output=True, text=True, timeout=60,
                                  env={**os.environ, **environment})

        known = {"servers": it.authority["pem"], "certificate": own["pem"], "key": own["key"]}
        check(run_with_tls_files("kv", "put", "a", "b", **known).returncode == 0, "it writes")
        check(run_with_tls_files("kv", "get", "a", **known).stdout == "b", "it reads")
        stranger = run_with_tls_files("kv", "get", "a")
        check(stranger.returncode == 3 and "certificate" in stranger.stderr, stranger.stderr)
        plain = subprocess.run([PROGRAM, "status", "--addr", f"127.0.0.1:{it.port}"], capture_output=True, text=True, timeout=60)
        check(plain.returncode == 3 and "if the server uses TLS, use https://" in plain.stderr, plain.stderr)


def the_gateway_serves_clients_that_speak_tls():
    """What the service is told of its clients, and where they are sent."""
    with Secure() as it:
        service = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Echo)
        threading.Thread(target=service.serve_forever, daemon=True).start()
        it.start(**{"http-tls": None, "gateway-tls": f"127.0.0.1:{it.port}", "gateway-trusted-proxies": "127.0.0.2"})
        answer = rig.ask(it.node.http, "PUT", "/v1/agent/service/register", json.dumps({"Name": "web", "Port": service.server_address[1]}))
        check(answer.status == 200, answer.text())
        file = it.root / "gateway.yaml"
        file.write_text("routes:\n- {match: /away/*, redirect: /there/}\n- {match: /*, to: web}\n")
        output = subprocess.run([PROGRAM, "apply", "-f", file, "--addr", f"127.0.0.1:{it.node.http}"], capture_output=True, text=True, timeout=60)
        check(output.returncode == 0, output.stderr)
        seen = rig.wait_until("the route is there", lambda: found(it.request("GET", "/x", name="one.example")))
        check(seen["x-forwarded-proto"] == "https", seen)
        check(found((rig.ask(it.node.gateway, "GET", "/x"), ""))["x-forwarded-proto"] == "http", "the port beside it is in the clear")
        body = os.urandom(3000000)
        answer, shown = it.request("POST", "/echo", body, name="one.example")
        check(answer.body == body and shown == "server", "bodies pass both ways")
        for version in (b"2", b"1.1"):
            url = f"https://127.0.0.1:{it.port}/echo"
            output = subprocess.run(["curl", "-s", f"--http{version.decode()}", "--cacert", it.authority["pem"], "-w", "%{http_version}", "--data-binary", "@-", url],
                                    input=body, capture_output=True, timeout=60)
            check(output.stdout == body + version, f"curl speaks HTTP/{version.decode()}: {output.stderr}")
        answer = it.request("GET", "/away/a", name="one.example")[0]
        check(answer.status in (301, 302, 307, 308) and answer.headers["Location"] in ("/there/", "/there/a"), answer.headers)
        it.node.stop()


def the_gateway_calls_services_over_tls():
    with Secure() as it:
        at = service_at(it, Echo)
        it.node.start(**{"tls-servers": it.authority["pem"]})
        it.cluster.wait_settled()
        file = it.root / "gateway.yaml"
        file.write_text(f"""
services:
  named: {{at: {at}, tls: service.example}}
  any: {{at: "https://{at}", tls: {{any: true}}}}
  wrong: {{at: "https://localhost:{at.split(':')[1]}", retries: 0}}
  plain: {{at: "{at}", retries: 0}}
routes:
- {{match: /named, to: named}}
- {{match: /any, to: any}}
- {{match: /wrong, to: wrong}}
- {{match: /plain, to: plain}}
""")
        output = subprocess.run([PROGRAM, "apply", "-f", file, "--addr", f"127.0.0.1:{it.node.http}"], capture_output=True, text=True, timeout=60)
        check(output.returncode == 0, output.stderr)
        rig.wait_until("the routes are there", lambda: rig.ask(it.node.gateway, "GET", "/named").status == 200)
        body = os.urandom(3000000)
        for path in ("/named", "/any"):
            for _ in range(2):  # the second time on the same connection
                answer = rig.ask(it.node.gateway, "POST", path, body)
                check(answer.status == 200 and answer.body == body, f"{path}: {answer.status}")
        for path in ("/wrong", "/plain"):
            answer = rig.ask(it.node.gateway, "GET", path)
            check(answer.status in (502, 503), f"{path}: {answer.status} {answer.text()}")
            check(path == "/plain" or "hostname mismatch" in answer.text(), answer.text())


def a_service_has_an_authority_of_its_own():
    with Secure() as it:
        at = service_at(it, Echo)
        stranger = certificate(it.root, "stranger")
        it.node.start(**{"tls-servers": stranger["pem"]})
        it.cluster.wait_settled()
        texts = {"own": it.authority["pem"].read_text(), "other": stranger["pem"].read_text(),
                 "cut": "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n", "path": "/etc/ca.pem"}
        file = it.root / "gateway.yaml"

        def apply(*names):
            services = "".join(f"  {name}:\n    at: {at}\n    retries: 0\n    tls:\n      name: service.example\n      authorities: |\n"
                               + "".join(f"        {line}\n" for line in texts[name].splitlines()) for name in names)
            routes = "".join(f"- {{match: /{name}, to: {name}}}\n" for name in names)
            file.write_text(f"services:\n{services}routes:\n{routes}")
            return subprocess.run([PROGRAM, "apply", "-f", file, "--addr", f"127.0.0.1:{it.node.http}"], capture_output=True, text=True, timeout=60)

        output = apply("path")
        check(output.returncode != 0 and "must contain PEM certificates" in output.stderr, output.stderr)
        output = apply("own", "other", "cut")
        check(output.returncode == 0, output.stderr)
        rig.wait_until("its certificate is believed", lambda: rig.ask(it.node.gateway, "GET", "/own").status == 200)
        for name in ("other", "cut"):
            check(rig.ask(it.node.gateway, "GET", f"/{name}").status in (502, 503), f"{name} is not")
        texts["own"] = texts["other"]
        check(apply("own").returncode == 0, "another is chosen")
        rig.wait_until("it counts for connections that are kept, too", lambda: rig.ask(it.node.gateway, "GET", "/own").status in (502, 503))


def an_intermediate_ca_is_trusted_without_its_root():
    with Secure() as it:
        root = it.authority
        it.authority, sibling = (certificate(it.root, name, root) for name in ("issuing", "sibling"))
        it.server = certificate(it.root, "server", it.authority)
        ann, bob = certificate(it.root, "ann", it.authority), certificate(it.root, "bob", sibling)
        bob["pem"].write_text("".join(one["pem"].read_text() for one in (bob, sibling, root)))
        at = service_at(it, Echo)
        it.start(**{"tls-clients": it.authority["pem"], "tls-servers": it.authority["pem"]})
        it.cluster.wait_settled()

        def cli(*args, own=ann):
            env = {**os.environ, "FLOTILLA_ADDR": f"https://127.0.0.1:{it.port}", "FLOTILLA_TLS_SERVERS": it.authority["pem"],
                   "FLOTILLA_TLS_CERTIFICATE": own["pem"], "FLOTILLA_TLS_KEY": own["key"]}
            return subprocess.run([PROGRAM, *args], env=env, capture_output=True, text=True, timeout=60)

        tls = {"name": "service.example"}
        file = it.root / "gateway.yaml"
        file.write_text(json.dumps({
            "services": {"file": {"at": at, "tls": tls}, "inline": {"at": at, "tls": {**tls, "authorities": it.authority["pem"].read_text()}}},
            "routes": [{"match": f"/{name}", "to": name} for name in ("file", "inline")]}))
        output = cli("apply", "-f", file)
        check(output.returncode == 0, f"the listener and the command line trust each other: {output.stderr}")
        check(cli("status", own=bob).returncode != 0, "a client of another CA below the same root is served")
        for path in ("/file", "/inline"):
            rig.wait_until(f"the gateway trusts {path}", lambda: rig.ask(it.node.gateway, "GET", path).status == 200)
        probe = {"Name": "page", "Interval": "1s", "HTTP": f"https://{at}/", "TLSServerName": "service.example"}
        check(rig.ask(it.node.http, "PUT", "/v1/agent/check/register", json.dumps(probe)).status == 200, "a check is registered")
        rig.wait_until("the check passes", lambda: rig.ask(it.node.http, "GET", "/v1/agent/checks").json()["page"]["Status"] == "passing")


def the_next_process_takes_clients_over():
    """Nobody who speaks TLS with the gateway fails while another process takes its place."""
    with Secure() as it:
        flags = {"http-tls": None, "gateway-tls": f"127.0.0.1:{it.port}", "drain": 6}
        it.start(**flags)
        before, failures, over = it.node.process, [], threading.Event()

        def keep_requesting():
            while not over.is_set():
                try:
                    if it.request("GET", "/nothing", name="one.example")[0].status not in (404, 503):
                        failures.append("no answer of the gateway's own")
                except (OSError, http.client.HTTPException) as failure:
                    failures.append(repr(failure))

        requester = threading.Thread(target=keep_requesting)
        requester.start()
        try:
            it.node.process = None
            it.start(**flags, take_over="true")
            check(before.wait(60) == 0, "the first one ends by itself")
        finally:
            over.set()
            requester.join()
        check(not failures, failures[:3])
        check(it.request("GET", "/nothing", name="one.example")[1] == "server", "the next one serves")


def a_load_balancer_speaks_before_the_handshake():
    with Secure() as it:
        it.start(**{"http-tls": None, "gateway-tls": f"127.0.0.1:{it.port}", "gateway-proxies": "127.0.0.1"})
        for pause in (False, True):  # the hello may come with the preface, or after it
            with rig.socket.create_connection(("127.0.0.1", it.port), timeout=rig.ANSWER_S) as wire:
                incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
                tls = certificates.client(it.authority).wrap_bio(incoming, outgoing, server_hostname="one.example")
                first = b"PROXY TCP4 192.0.2.7 192.0.2.8 1234 443\r\n"
                if pause:
                    wire.sendall(first)
                    first = b""

                def until_done(step):
                    nonlocal first
                    while True:
                        try:
                            return step()
                        except ssl.SSLWantReadError:
                            wire.sendall(first + outgoing.read())
                            first = b""
                            incoming.write(wire.recv(65536))

                until_done(tls.do_handshake)
                tls.write(b"GET / HTTP/1.1\r\nHost: one.example\r\n\r\n")
                check(until_done(lambda: tls.read(100))[:12] in (b"HTTP/1.1 404", b"HTTP/1.1 503"),
                      "it is answered: there is no such route, or the node is still starting")


if __name__ == "__main__":
    sys.exit(rig.run_cases([
        the_api_is_served_to_curl_python_and_node,
        a_client_without_a_certificate_is_rejected_where_one_is_required,
        a_token_may_belong_to_a_certificate,
        clients_that_come_again_take_up_their_session,
        names_choose_certificates_which_are_read_again,
        errors_name_what_is_missing,
        services_that_speak_tls_are_checked,
        the_command_line_speaks_tls,
        the_gateway_serves_clients_that_speak_tls,
        the_gateway_calls_services_over_tls,
        a_service_has_an_authority_of_its_own,
        an_intermediate_ca_is_trusted_without_its_root,
        the_next_process_takes_clients_over,
        a_load_balancer_speaks_before_the_handshake,
    ]))
