#!/usr/bin/env python3
"""The gateway between real clients and instances: HTTP/1.1 in full. Output is TAP.

usage: gateway_test.py FLOTILLA [npm FOLDER]    with npm: Node.js and its package ws, installed in FOLDER; else curl and sockets
"""

import pathlib
import shutil
import socket
import struct
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import npm_clients
import rig
from gateway_rig import OK, Gateway, Origin
from rig import check

PROGRAM = sys.argv[1] if len(sys.argv) > 1 else "build/flotilla"


def curl(*arguments, data=None):
    """Returns what curl prints, and with -v what it says."""
    done = subprocess.run(["curl", "--silent", "--show-error", "--max-time", "20", "--noproxy", "", *arguments], input=data,
                          capture_output=True, timeout=60)
    check(done.returncode == 0, f"curl {arguments} exits with {done.returncode}: {done.stderr.decode(errors='replace')[-2000:]}")
    return done.stdout, done.stderr


def through(gateway, service="web"):
    return ("--proxy", f"http://127.0.0.1:{gateway.port}", f"http://{service}/")


def programs_reach_services_through_http_proxy():
    with Gateway(PROGRAM) as gateway:
        origin = Origin()
        gateway.serve("web", origin.port)
        origin.take()
        text, _ = curl("--proxy", f"http://127.0.0.1:{gateway.port}", "http://web/a/b?c=d")
        check(text == b"ok", text)
        (request,), _ = origin.take()
        check(request.startswith(b"GET /a/b?c=d HTTP/1.1\r\nHost: web\r\n"), request)
        text, _ = curl("--proxy", f"http://127.0.0.1:{gateway.port}", "http://example.org/")
        check(b'"error":"no_' in text, text)


def curl_is_told_to_continue_and_sends_everything():
    body = bytes(range(256)) * 8192
    with Gateway(PROGRAM) as gateway:
        origin = Origin()
        gateway.serve("web", origin.port)
        for extra in ((), ("-H", "Transfer-Encoding: chunked")):
            origin.take()
            text, said = curl("-v", "-H", "Expect: 100-continue", "--expect100-timeout", "20", *extra, "--data-binary", "@-", *through(gateway), data=body)
            check(text == b"ok" and b"HTTP/1.1 100 Continue" in said, said)
            (request,), _ = origin.take()
            head, content = request.split(b"\r\n\r\n", 1)
            check((b"\r\nExpect: 100-continue" in head) != bool(extra), head)  # the gateway itself asks for a body that it buffers
            check(extra or content == body, "the body has changed")


def a_head_answer_says_its_length_and_has_no_body():
    with Gateway(PROGRAM) as gateway:
        origin = Origin(lambda request: b"HTTP/1.1 200 OK\r\nContent-Length: 12345\r\n\r\n")
        gateway.serve("web", origin.port, b"")
        text, _ = curl("--head", *through(gateway), "--next", "--silent", "--head", *through(gateway))
        check(text.count(b"Content-Length: 12345\r\n") == 2, text)


def curl_gets_an_answer_that_comes_before_its_body_is_sent():
    refused = b"HTTP/1.1 413 Content Too Large\r\nContent-Length: 8\r\nConnection: close\r\n\r\ntoo much"
    with Gateway(PROGRAM) as gateway:
        # It answers the head and leaves, whatever is on its way.
        origin = Origin(lambda request: refused, ends=True, heads_only=True)
        gateway.serve("web", origin.port)
        for size in (1000, 100 << 20):
            text, _ = curl("-w", " %{http_code}", "-H", "Expect:", "--data-binary", "@-", *through(gateway), data=bytes(size))
            check(text == b"too much 413", text[-500:])


def pipelined_requests_are_answered_in_order():
    with Gateway(PROGRAM) as gateway:
        origin = Origin(lambda request: b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n" + request.split(b" ")[1][1:4])
        gateway.serve("web", origin.port)
        data = b"".join(b"GET http://web/%03d HTTP/1.1\r\nHost: web\r\n\r\n" % number for number in range(100))
        answers = gateway.talk(data).split(b"HTTP/1.1 200 OK\r\n")[1:]
        check([int(answer[-3:]) for answer in answers] == list(range(100)), answers)


def a_load_balancer_says_who_the_client_is():
    with Gateway(PROGRAM, gateway_proxies="127.0.0.0/8", gateway_callers="192.0.2.0/24") as gateway:
        origin = Origin()
        gateway.serve("web", origin.port, b"PROXY TCP4 127.0.0.1 127.0.0.1 1 2\r\n")
        origin.take()
        text, _ = curl("--haproxy-protocol", "-H", "X-Service: web", f"http://127.0.0.1:{gateway.port}/")
        check(text == b"ok", text)
        version2 = b"\r\n\r\n\0\r\nQUIT\n\x21\x11" + struct.pack(">H4s4sHH", 12, bytes((192, 0, 2, 1)), bytes(4), 1, 2)
        request = b"GET http://web/ HTTP/1.1\r\nHost: web\r\nConnection: close\r\n\r\n"
        check(gateway.talk(version2 + request).endswith(b"ok"), "version 2 is not understood")
        requests, _ = origin.take()
        check(b"X-Forwarded-For: 127.0.0.1\r\n" in requests[0] and b"X-Forwarded-For: 192.0.2.1\r\n" in requests[1], requests)
        outside = gateway.talk(b"PROXY TCP4 198.51.100.1 192.0.2.1 1 2\r\n" + request)
        check(b"X-Flotilla-Reason: no_route\r\n" in outside, "a client from outside reaches a service without a route")
        check(gateway.talk(request) == b"", "a request without the PROXY protocol is answered")
        check(gateway.talk(b"PROXY TCP4 1 2 3 4\r\n" + request) == b"", "a malformed beginning is answered")
        check(origin.take() == ([], 0), "it was passed on")


def a_trusted_proxy_says_who_the_client_is():
    with Gateway(PROGRAM, gateway_trusted_proxies="127.0.0.0/8,10.0.0.0/8", gateway_callers="127.0.0.1") as gateway:
        origin = Origin()
        gateway.serve("web", origin.port)
        gateway.configure("routes: [{match: shop.example/*, to: web, rate: {limit: 1, per: 1h, by: client}}]")
        ask = ["-H", "Host: shop.example", "-H", "X-Forwarded-Proto: https", f"http://127.0.0.1:{gateway.port}/"]
        first = ["-H", "X-Forwarded-For: 1.1.1.1, 192.0.2.1, 10.1.2.3", *ask]
        rig.wait_until("the route is there", lambda: curl(*first)[0] == b"ok")
        requests, _ = origin.take()
        check(b"\r\nX-Forwarded-For: 1.1.1.1, 192.0.2.1, 10.1.2.3, 127.0.0.1\r\nX-Forwarded-Proto: https\r\n" in requests[-1]
              and b"\r\nX-Real-IP: 192.0.2.1\r\n" in requests[-1], requests)
        check(b"rate_limited" in curl(*first)[0], "the client has no limit of its own")
        check(curl("-H", "X-Forwarded-For: 1.1.1.1, 192.0.2.2", *ask)[0] == b"ok", "another client shares its limit")


def curl_gets_what_routes_make_of_answers():
    text = b"all work and no play makes jack a dull boy\n" * 1000
    head = b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n" % len(text)
    with Gateway(PROGRAM) as gateway:
        origin = Origin(lambda request: head + text)
        gateway.serve("web", origin.port)
        gateway.configure("""
routes:
  - {match: /new/*, to: web, gzip: true, rewrite: {strip: /new}, request: {set: {X-Env: prod}}}
  - {match: /old/*, redirect: {prefix: /new}}
""")
        url = f"http://127.0.0.1:{gateway.port}"
        rig.wait_until("the routes are there", lambda: rig.ask(gateway.port, "GET", "/old").status == 302)
        origin.take()
        got, _ = curl("--location", "--compressed", "-w", "%{size_download} %{num_redirects} %{url_effective}", f"{url}/old/a?b")
        check(got.startswith(text), "the text has changed")
        size, redirects, last = got[len(text):].decode().split()
        check(int(size) < len(text) / 10 and redirects == "1" and last == f"{url}/new/a?b", (size, redirects, last))
        (request,), _ = origin.take()
        check(request.startswith(b"GET /a?b HTTP/1.1\r\n") and b"X-Env: prod\r\n" in request, request)


def curl_meets_cookies_limits_origins_and_mirrors():
    def named(name):
        return Origin(lambda request: b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n" + name)

    one, two, witness = named(b"one"), named(b"two"), Origin()
    with Gateway(PROGRAM) as gateway:
        gateway.configure(f"""
services:
  pair: {{at: ["127.0.0.1:{one.port}", "127.0.0.1:{two.port}"], sticky: here, balance: round-robin}}
  witness: {{at: "127.0.0.1:{witness.port}"}}
routes:
  - {{match: /*, to: pair, mirror: witness, body_max: 1000, cors: {{origins: "https://shop.example", methods: PUT}}}}
""")
        url = f"http://127.0.0.1:{gateway.port}/x"
        rig.wait_until("the route is there", lambda: rig.ask(gateway.port, "GET", "/").status == 200)
        text, _ = curl(*[url] * 40)
        check(b"one" in text and b"two" in text, f"without a cookie both answer: {text}")
        text, _ = curl("--cookie", "", *[url] * 40)
        check(text in (b"one" * 40, b"two" * 40), f"with its cookie it stays: {text}")
        for extra in ((), ("-H", "Transfer-Encoding: chunked")):
            for size, status in ((1000, b"200"), (1001, b"413")):
                text, _ = curl("-w", "%{http_code}", "--data-binary", "@-", *extra, url, data=bytes(size))
                check(text.endswith(status), text)
        text, _ = curl("-i", "-X", "OPTIONS", "-H", "Origin: https://shop.example", "-H", "Access-Control-Request-Method: PUT", url)
        check(b"\r\nAccess-Control-Allow-Origin: https://shop.example\r\n" in text, text)
        curl("--data", "seen", f"{url}/by-both")
        rig.wait_until("the witness sees it", lambda: any(b"POST /x/by-both" in r and r.endswith(b"seen") for r in witness.take()[0]))


def listen_overflows():
    """How many connections have met a full queue in this network namespace."""
    names, values = [line.split() for line in open("/proc/net/netstat") if line.startswith("TcpExt:")]
    return int(values[names.index("ListenOverflows")])


def answer_one(server):
    connection, _ = server.accept()
    with connection:
        check(connection.recv(65536).startswith(b"GET /"), "a request")
        connection.sendall(OK)


def an_instance_with_a_full_queue_gets_the_request_when_it_has_room():
    with Gateway(PROGRAM) as gateway, socket.create_server(("127.0.0.1", 0), backlog=0) as busy:
        busy.settimeout(20)
        ready = threading.Thread(target=answer_one, args=(busy,))
        ready.start()
        gateway.serve("web", busy.getsockname()[1])
        ready.join()
        with socket.create_connection(busy.getsockname()):  # the queue is full
            before = listen_overflows()
            client = subprocess.Popen(["curl", "--silent", "--max-time", "20", *through(gateway)], stdout=subprocess.PIPE)
            rig.wait_until("the gateway's first try is lost", lambda: listen_overflows() > before)
            busy.accept()[0].close()
        answer_one(busy)
        text, _ = client.communicate(timeout=60)
        check(text == b"ok", text)


CASES = (programs_reach_services_through_http_proxy, curl_is_told_to_continue_and_sends_everything,
         a_head_answer_says_its_length_and_has_no_body, curl_gets_an_answer_that_comes_before_its_body_is_sent,
         pipelined_requests_are_answered_in_order, a_load_balancer_says_who_the_client_is, a_trusted_proxy_says_who_the_client_is,
         curl_gets_what_routes_make_of_answers, curl_meets_cookies_limits_origins_and_mirrors,
         an_instance_with_a_full_queue_gets_the_request_when_it_has_room)


def npm(folder):
    trouble = npm_clients.install(folder, "gateway_npm.js", only="ws")
    if trouble:
        return rig.skip_all(trouble)
    with Gateway(PROGRAM) as gateway:
        ports = (str(gateway.port), str(gateway.node.http))
        return subprocess.run(["node", folder / "gateway_npm.js", *ports], timeout=240).returncode


def main():
    if len(sys.argv) > 2:
        return npm(pathlib.Path(sys.argv[3]))
    if shutil.which("curl") is None:
        return rig.skip_all("curl is not installed")
    return rig.run_cases(CASES)


if __name__ == "__main__":
    sys.exit(main())
