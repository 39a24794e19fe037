#!/usr/bin/env python3
"""HTTP/2 between clients and the gateway: curl, and a client that says what no good one would. Output is TAP.

usage: http2_test.py FLOTILLA [CASE...]
"""

import os
import pathlib
import signal
import struct
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from assertions import equal
from gateway_rig import OK, Gateway, Origin
import http2
import rig
from rig import check, wait_until

PROGRAM = sys.argv[1] if len(sys.argv) > 1 else "build/flotilla"
FORWARD = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s"


def curl(gateway, *arguments, path="/", data=None, expected=0):
    done = subprocess.run(["curl", "--silent", "--show-error", "--max-time", "20", "--noproxy", "*", "--http2-prior-knowledge",
                           "-H", "X-Service: web", *arguments, f"http://127.0.0.1:{gateway.port}{path}"], input=data, capture_output=True, timeout=60)
    check(done.returncode == expected, f"curl {arguments} exits with {done.returncode}: {done.stderr.decode(errors='replace')[-2000:]}")
    return done.stdout


def requests_reach_instances_as_those_of_http1():
    with Gateway(PROGRAM) as gateway:
        origin = Origin()
        gateway.serve("web", origin.port)
        origin.take()
        answer = curl(gateway, "-i", "-b", "a=1", "-H", "Host: shop.example", path="/x/../y?q=1")
        check(answer.startswith(b"HTTP/2 200") and answer.endswith(b"ok"), answer)
        (request,), _ = origin.take()
        check(request.startswith(b"GET /y?q=1 HTTP/1.1\r\nHost: shop.example\r\n") and b"\r\nCookie: a=1\r\n" in request, request)
        check(b"\r\nX-Forwarded-For: 127.0.0.1\r\n" in request, request)
        with http2.Client(gateway.port) as client:
            crumbs = [(b"x-service", b"web"), (b"cookie", b"a=1"), (b"cookie", b"b=2"), (b"te", b"trailers")]
            equal(client.answer(client.send_request(http2.request(fields=crumbs))), (200, b"ok"))
        (request,), _ = origin.take()
        with http2.Client(gateway.port, whole=False) as client:
            equal(client.answer(client.send_request(http2.request(fields=crumbs))), (200, b"ok"))
        check(b"\r\nCookie: a=1; b=2\r\n" in request and b"\r\nTE: trailers\r\n" in request, request)


def bodies_pass_both_ways():
    body = os.urandom(3_000_000)
    with Gateway(PROGRAM) as gateway:
        origin = Origin(lambda request: FORWARD % (len(body), body) if request.startswith(b"GET /long") else
                        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n" if request.startswith(b"GET /chunks") else OK)
        gateway.serve("web", origin.port)
        check(curl(gateway, path="/long") == body, "the answer has changed")
        equal(curl(gateway, path="/chunks"), b"abcde")
        equal(curl(gateway, "-I", path="/long")[:10], b"HTTP/2 200")
        for extra, framing in ((("--data-binary", "@-"), b"\r\ncontent-length: 3000000\r\n"), (("-T", "-"), b"\r\ntransfer-encoding: chunked\r\n")):
            origin.take()
            equal(curl(gateway, "-H", "Expect:", *extra, data=body), b"ok")
            (request,), _ = origin.take()
            head, content = request.split(b"\r\n\r\n", 1)
            check(framing in head.lower() + b"\r\n", head)
            sent = content if b"length" in framing else b"".join(pieces(content))
            check(sent == body, "the request's body has changed")
        equal(curl(gateway, "-H", "Expect: 100-continue", "--data-binary", "@-", data=body), b"ok")


def pieces(data):
    at = 0
    while size := int(data[at:data.index(b"\r\n", at)], 16):
        begin = data.index(b"\r\n", at) + 2
        yield data[begin:begin + size]
        at = begin + size + 2


def many_requests_are_under_way_at_once():
    """Each instance's answer waits until all requests are there."""
    barrier = threading.Barrier(50)

    def answer(request):
        if b"/all" in request[:20]:
            barrier.wait(20)
        return FORWARD % (len(request.split(b" ")[1]), request.split(b" ")[1])

    with Gateway(PROGRAM) as gateway:
        gateway.serve("web", Origin(answer).port)
        with http2.Client(gateway.port) as client:
            streams = {client.send_request(http2.request(path=b"/all%d" % i, fields=[(b"x-service", b"web")])): b"/all%d" % i for i in range(50)}
            bodies = {}
            while len(bodies) < 50:
                kind, _, stream, payload = client.frame()
                if kind == http2.DATA and payload:
                    bodies[stream] = payload
            equal(bodies, streams)


def what_fails_is_its_stream_alone():
    def answer(request):
        return b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nhalf" if b"/half" in request[:20] else OK

    with Gateway(PROGRAM) as gateway:
        origin = Origin(answer)
        gateway.serve("web", origin.port)
        service = [(b"x-service", b"web")]
        with http2.Client(gateway.port) as client:
            half = client.send_request(http2.request(path=b"/half", fields=service))
            wait_until("the response begins", lambda: client.frame()[::2] == (http2.HEADERS, half), pause_s=0)
            equal(client.answer(client.send_request(http2.request(fields=[(b"x-service", b"nobody")])))[0], 404)
            for connection in list(origin.connections):
                connection.shutdown(2)
            equal(client.answer(half), ("reset", 2))
            bad = (http2.request(path=b"/a b", fields=service), http2.request(fields=[*service, (b"connection", b"close")]),
                   http2.request(fields=[*service, (b"a", b"1\r\nx-service: other")]), http2.request(host=b"a\r\nb", fields=service))
            origin.take()
            for block in bad:
                check(client.answer(client.send_request(block))[0] in (400, "reset"), block)
            wrong = client.send_request(http2.request(b"POST", fields=[*service, (b"content-length", b"5")]), end=False)
            client.send(http2.DATA, http2.END_STREAM, wrong, b"123")
            equal(client.answer(wrong)[0], "reset")
            check(not origin.take()[0], "none has reached the instance whole")
            equal(client.answer(client.send_request(http2.request(fields=service))), (200, b"ok"))


def who_does_not_read_holds_nobody_up():
    body = b"x" * 2_000_000
    with Gateway(PROGRAM) as gateway:
        gateway.serve("web", Origin(lambda request: FORWARD % (len(body), body) if b"/long" in request[:20] else OK).port)
        service, before = [(b"x-service", b"web")], gateway.node.wait_status()["memory"]["private"]
        with http2.Client(gateway.port, window=1000) as client:
            for _ in range(20):
                client.send_request(http2.request(path=b"/long", fields=service))
            equal(client.answer(client.send_request(http2.request(fields=service))), (200, b"ok"))
            grown = gateway.node.wait_status()["memory"]["private"] - before
            check(grown < 20_000_000, f"{grown} bytes wait for it")


def a_client_that_resets_all_its_requests_is_disconnected():
    with Gateway(PROGRAM) as gateway:
        gateway.serve("web", Origin().port)
        with http2.Client(gateway.port) as client:
            try:
                for _ in range(5000):
                    client.send(http2.RESET, 0, client.send_request(http2.request(fields=[(b"x-service", b"web")])), struct.pack(">I", 8))
            except OSError:
                pass  # it was sent away before its end
            ended = client.answer(-1)[0]
            check(ended in ("goaway", "closed"), ended)
        equal(curl(gateway), b"ok")


def whose_head_does_not_end_is_sent_away():
    with Gateway(PROGRAM) as gateway:
        gateway.configure("{defaults: {header_timeout: 300ms}, routes: [{match: /known, redirect: {host: here}}]}")
        wait_until("the file holds", lambda: rig.talk(gateway.port, b"GET /known HTTP/1.1\r\nHost: a\r\n\r\n").startswith(b"HTTP/1.1 302"))
        with http2.Client(gateway.port) as client:
            client.send(http2.HEADERS, http2.END_STREAM, 1, http2.request())
            check(client.answer(1)[0] in ("goaway", "closed"), "it is not waited for")


def who_begins_with_http1_stays_there():
    with Gateway(PROGRAM) as gateway:
        gateway.serve("web", Origin().port)
        answers = rig.talk(gateway.port, b"GET / HTTP/1.1\r\nHost: web\r\n\r\n" + http2.PREFACE)
        check(answers.startswith(b"HTTP/1.1 200 ") and b"HTTP/1.1 505 " in answers, answers)


def a_stop_lets_requests_end():
    requested, go_on = threading.Event(), threading.Event()

    def answer(request):
        if b"/wait" in request[:20]:
            requested.set()
            go_on.wait(20)
        return OK

    with Gateway(PROGRAM) as gateway:
        gateway.serve("web", Origin(answer).port)
        with http2.Client(gateway.port) as client:
            stream = client.send_request(http2.request(path=b"/wait", fields=[(b"x-service", b"web")]))
            check(requested.wait(20), "the instance is asked")
            gateway.node.process.send_signal(signal.SIGTERM)
            while client.frame()[0] != http2.GOAWAY:
                pass
            go_on.set()
            equal(client.answer(stream), (200, b"ok"))
            equal(client.frame(), None)


CASES = [requests_reach_instances_as_those_of_http1, bodies_pass_both_ways, many_requests_are_under_way_at_once,
         what_fails_is_its_stream_alone, who_does_not_read_holds_nobody_up, a_client_that_resets_all_its_requests_is_disconnected, whose_head_does_not_end_is_sent_away,
         who_begins_with_http1_stays_there, a_stop_lets_requests_end]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
