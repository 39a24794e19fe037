#!/usr/bin/env python3
"""gRPC and HTTP/2 to instances, with grpcio, curl, nghttp and nghttpd. Output is TAP.

usage: grpc_test.py FLOTILLA [CASE...]
"""

import collections
import contextlib
import json
import os
import pathlib
import queue
import socket
import struct
import subprocess
import sys
import tempfile
import threading

PYTHON = "/usr/bin/python3"  # Debian's, which has python3-grpcio
if sys.executable != PYTHON:
    os.execv(PYTHON, [PYTHON, *sys.argv])

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import grpc
from assertions import equal
from grpc import StatusCode

from certificates import certificate
from fleet_rig import AT_ONCE, Fleet
from gateway_rig import Gateway, Origin
import grpc_service
from grpc_service import Service
import http2
import rig
from rig import check, wait_until

PROGRAM = sys.argv[1] if len(sys.argv) > 1 else "build/flotilla"
LIMIT_S = 60
INTERNAL_ERROR, REFUSED_STREAM, CANCEL = 2, 7, 8  # error codes of HTTP/2
RUN = f"exec {PYTHON} -B {grpc_service.__file__}"


def connect(port):
    options = [("grpc.enable_http_proxy", 0), ("grpc.enable_retries", 0), ("grpc.use_local_subchannel_pool", 1)]
    return grpc.insecure_channel(f"127.0.0.1:{port}", options)


def outcome(call):
    """The call's result, or its status and message."""
    try:
        return call()
    except grpc.RpcError as error:
        return error.code(), error.details()


def unary(channel, method, request=b"", timeout=LIMIT_S):
    return outcome(lambda: channel.unary_unary(f"/test.Echo/{method}")(request, timeout=timeout))


def stream(channel, method, request, timeout=LIMIT_S):
    return channel.unary_stream(f"/test.Echo/{method}")(request, timeout=timeout)


def rejection(result):
    """The status and reason code of a call that the gateway has ended."""
    check(isinstance(result, tuple), f"the call succeeded: {result}")
    return result[0], result[1].split(":")[0]


class Proxied(Gateway):
    """A gateway that routes /test.Echo/ to these ports, with a channel to it and an access log."""

    def __init__(self, ports, route=(), **policy):
        self.folder = tempfile.TemporaryDirectory()
        self.log = pathlib.Path(self.folder.name, "access.log")
        super().__init__(PROGRAM, access_log=self.log)
        self.file = {"services": {"echo": {"upstreams": [f"127.0.0.1:{port}" for port in ports], "protocol": "h2", **policy}},
                     "routes": [{"match": "/test.Echo/*", "to": "echo", **dict(route)},
                                {"match": "/ready", "redirect": "https://ready.test/"}]}

    def __enter__(self):
        super().__enter__()
        wait_until("feature version 3", lambda: self.node.wait_status()["level"]["level"] >= 3)
        self.configure(json.dumps(self.file))
        wait_until("the routes are served", lambda: 300 <= rig.ask(self.port, "GET", "/ready").status < 400)
        self.channel = connect(self.port)
        return self

    def __exit__(self, kind, *what):
        self.channel.close()
        try:
            if kind is None:
                equal(self.node.stop(), 0)  # its checks and the sanitizers find what is left over
        finally:
            super().__exit__(kind, *what)
            self.folder.cleanup()

    def wait_logged(self, **fields):
        def find():
            lines = [json.loads(line) for line in self.log.read_text().splitlines(True) if line.endswith("\n")]
            return any(fields.items() <= line.items() for line in lines)

        wait_until(f"the access log has {fields}", find)

    def metric(self, name, *labels):
        lines = rig.ask(self.node.http, "GET", "/metrics").text().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(name) and all(it in line for it in labels))


def all_four_kinds_of_call_pass_with_their_metadata():
    with Service() as service, Proxied([service.port]) as gateway:
        channel, large = gateway.channel, os.urandom(3_000_000)
        metadata = (("echo-text", "a b"), ("echo_user_id", "7"), ("echo-bin", b"\0\xff\r\n"))
        response, call = channel.unary_unary("/test.Echo/One").with_call(b"a", metadata=metadata, timeout=LIMIT_S)
        equal((response, tuple(call.trailing_metadata())), (b"a", metadata))
        equal(tuple(call.initial_metadata())[:3], metadata)
        equal(unary(channel, "One", large), large)
        equal(list(stream(channel, "Many", b"a")), [b"a"] * 3)
        equal(channel.stream_unary("/test.Echo/Join")(iter([b"a", large, b"", b"z"]), timeout=LIMIT_S), b"a" + large + b"z")
        requests = queue.Queue()
        chat = channel.stream_stream("/test.Echo/Chat")(iter(requests.get, None), timeout=LIMIT_S)
        for message in (b"ping", large, b"pong"):
            requests.put(message)
            equal(next(chat), message)
        requests.put(None)
        equal((list(chat), chat.code()), ([], StatusCode.OK))
        equal(gateway.metric("flotilla_gateway_upstream_connects_total"), 1)


def an_error_stays_one_frame_and_is_logged_and_counted():
    with Service() as service, Proxied([service.port]) as gateway:
        equal(unary(gateway.channel, "Missing"), (StatusCode.NOT_FOUND, "no such order: 100% gone"))
        gateway.wait_logged(status=200, grpc_status=5)
        with http2.Client(gateway.port) as client:
            number = client.send_request(http2.request(b"POST", b"/test.Echo/Missing", fields=[(b"content-type", b"application/grpc")]), False)
            client.send(http2.DATA, http2.END_STREAM, number, bytes(5))
            first = next(frame for frame in iter(client.frame, None) if frame[2] == number)
            equal(first[:2], (http2.HEADERS, http2.END_HEADERS | http2.END_STREAM))
        service.fail = StatusCode.INTERNAL
        equal(outcome(lambda: list(stream(gateway.channel, "Many", b"a"))), (StatusCode.INTERNAL, "out of order"))
        gateway.wait_logged(status=200, grpc_status=13)
        equal(gateway.metric("flotilla_gateway_service_requests_total", '"echo"', "5xx"), 1)


def the_gateways_own_errors_are_grpc_statuses():
    closed, = rig.free_ports(1)
    with Proxied([closed], route={"rate": "1/h", "fallback": {"status": 200, "body": "later"}}) as gateway:
        equal(rejection(outcome(lambda: gateway.channel.unary_unary("/other/Call")(b""))), (StatusCode.UNIMPLEMENTED, "no_route"))
        equal(rejection(unary(gateway.channel, "One")), (StatusCode.UNAVAILABLE, "connect_failed"))
        equal(rejection(unary(gateway.channel, "One")), (StatusCode.RESOURCE_EXHAUSTED, "rate_limited"))
    origin = Origin(heads_only=True)
    with Proxied([origin.port]) as gateway:
        result = unary(gateway.channel, "One")
        check(result[0] == StatusCode.UNAVAILABLE and "does not speak HTTP/2" in result[1], result)
    with Proxied([origin.port], protocol="http1") as gateway:
        equal(rejection(unary(gateway.channel, "One")), (StatusCode.UNIMPLEMENTED, "grpc_needs_h2"))


def deadlines_and_cancellations_reach_the_instance_and_open_no_breaker():
    with Service() as service, Proxied([service.port], breaker={"consecutive": 2, "min": 2}) as gateway:
        call = gateway.channel.unary_unary("/test.Echo/Hang").future(b"", timeout=600)
        check(500 < service.events.get(timeout=LIMIT_S) < 610, "the deadline is lost")
        call.cancel()
        equal(service.events.get(timeout=LIMIT_S), "ended")
        with http2.Client(gateway.port) as client:  # a client that does not watch its own deadline
            fields = [(b"content-type", b"application/grpc"), (b"grpc-timeout", b"30m")]
            for _ in range(6):
                number = client.send_request(http2.request(b"POST", b"/test.Echo/Hang", fields=fields), False)
                client.send(http2.DATA, http2.END_STREAM, number, bytes(5))
                equal(client.answer(number), (200, b""))
        gateway.wait_logged(grpc_status=4)  # from the gateway or from the instance, whose timers fire together
        equal(unary(gateway.channel, "Who"), b"a")


def the_gateway_enforces_a_deadline_that_the_instance_ignores():
    with socket.create_server(("127.0.0.1", 0)) as silent, Proxied([silent.getsockname()[1]]) as gateway:
        with http2.Client(gateway.port) as client:
            fields = [(b"content-type", b"application/grpc"), (b"grpc-timeout", b"30m")]
            number = client.send_request(http2.request(b"POST", b"/test.Echo/Hang", fields=fields), False)
            client.send(http2.DATA, http2.END_STREAM, number, bytes(5))
            equal(client.answer(number), (200, b""))
        gateway.wait_logged(grpc_status=4, reason="deadline_exceeded")


def a_stream_whose_instance_stops_ends_as_unavailable():
    with Service() as service, Proxied([service.port], idle_timeout="1s") as gateway:
        equal(rejection(outcome(lambda: list(stream(gateway.channel, "Many", b"hang")))), (StatusCode.UNAVAILABLE, "upstream_stalled"))
        call = stream(gateway.channel, "Many", b"hang")
        next(call)
        service.server.stop(0)
        equal(outcome(lambda: list(call))[0], StatusCode.UNAVAILABLE)


def silent_streams_outnumber_the_default_limits():
    with Service(options=[("grpc.max_concurrent_streams", 50)]) as service, Proxied([service.port]) as gateway:
        calls, channels = [], [connect(gateway.port), connect(gateway.port)]

        def is_admitted(channel):
            call = channel.unary_unary("/test.Echo/Hang").future(b"")
            wait_until("the call arrives or ends", lambda: call.done() or not service.events.empty(), LIMIT_S, 0.001)
            if not call.done():
                calls.append(call)
                service.events.get()
            return not call.done()

        for channel in channels * 70:  # an instance takes 128 ordinary requests
            wait_until("a call is admitted", lambda: is_admitted(channel))
        check(not any(call.done() for call in calls), "a call has ended")


def a_client_that_does_not_read_stops_its_stream_and_no_other():
    total = 20_000
    with Service() as service, Proxied([service.port]) as gateway, http2.Client(gateway.port) as client:
        number = client.send_request(http2.request(b"POST", b"/test.Echo/Flood", fields=[(b"content-type", b"application/grpc")]), False)
        client.send(http2.DATA, http2.END_STREAM, number, struct.pack(">BI", 0, 5) + str(total).encode())
        wait_until("the stream flows", lambda: service.flooded > 60)

        def has_stopped():
            before = service.flooded
            for _ in range(50):
                equal(unary(gateway.channel, "Who"), b"a")
            return service.flooded == before

        wait_until("the stream stops", has_stopped, LIMIT_S)
        check(service.flooded < 1000, f"{service.flooded} messages were taken from the instance")
        for of in (0, number):
            client.send(http2.WINDOW_UPDATE, 0, of, struct.pack(">I", 1 << 30))
        wait_until("the stream continues", lambda: client.frame() and service.flooded > 3000, LIMIT_S, 0)


def a_call_that_its_client_cancels_at_the_deadline_counts_as_expired():
    with Service() as service, Proxied([service.port]) as gateway, http2.Client(gateway.port) as client:
        fields = [(b"content-type", b"application/grpc"), (b"grpc-timeout", b"4m")]
        number = client.next  # both frames leave in one write, so the cancellation precedes the gateway's timer
        client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
        client.send_request(http2.request(b"POST", b"/test.Echo/Hang", fields=fields), False)
        client.send(http2.RESET, 0, number, struct.pack(">I", CANCEL))
        client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
        gateway.wait_logged(status=0, grpc_status=4, reason="deadline_exceeded")


def unavailable_is_not_retried_by_default():
    with Service("a") as a, Service("b") as b, Proxied([a.port, b.port], retries=2) as gateway:
        a.fail = b.fail = StatusCode.UNAVAILABLE
        equal(unary(gateway.channel, "Who"), (StatusCode.UNAVAILABLE, "out of order"))
        equal(a.calls + b.calls, 1)


def calls_are_balanced_and_a_route_retries_unavailable_until_the_instance_is_ejected():
    with Service("a") as a, Service("b") as b, Proxied([a.port, b.port], {"retries": 1}, balance="round-robin") as gateway:
        names = collections.Counter(unary(gateway.channel, "Who") for _ in range(40))
        check(set(names) == {b"a", b"b"} and len(a.peers) == len(b.peers) == 1, (names, a.peers, b.peers))
        b.fail, b.calls = StatusCode.UNAVAILABLE, 0
        equal({unary(gateway.channel, "Who") for _ in range(100)}, {b"a"})
        check(0 < b.calls < 25, f"the failing instance got {b.calls} calls")


def refusing_server(listener, refusals):
    """Meets each request with the next of these: "goaway", an error code for a reset, or None for an empty response."""
    while True:
        try:
            connection, _ = listener.accept()
        except OSError:
            return
        peer = http2.Client.__new__(http2.Client)
        peer.socket, peer.data, peer.whole = connection, b"", True
        with peer, contextlib.suppress(OSError):
            connection.recv(len(http2.PREFACE), socket.MSG_WAITALL)
            peer.send(http2.SETTINGS, 0, 0)
            for kind, flags, number, _ in iter(peer.frame, None):
                if kind == http2.DATA and flags & http2.END_STREAM:
                    refusal = refusals.pop(0) if refusals else None
                    if refusal == "goaway":
                        peer.send(http2.GOAWAY, 0, 0, struct.pack(">II", max(number - 2, 0), 0))
                    elif refusal is not None:
                        peer.send(http2.RESET, 0, number, struct.pack(">I", refusal))
                    else:
                        peer.send(http2.HEADERS, http2.END_HEADERS | http2.END_STREAM, number, b"\x88")


def a_post_that_the_instance_has_not_processed_is_sent_again():
    with socket.create_server(("127.0.0.1", 0)) as listener, Proxied([listener.getsockname()[1]], retries=0) as gateway:
        threading.Thread(target=refusing_server, args=(listener, [REFUSED_STREAM, "goaway"]), daemon=True).start()
        equal(rig.ask(gateway.port, "POST", "/test.Echo/One", "body").status, 200)
        gateway.wait_logged(status=200, attempts=3)


def a_reset_stream_opens_no_further_connection():
    with socket.create_server(("127.0.0.1", 0)) as listener, Proxied([listener.getsockname()[1]]) as gateway:
        threading.Thread(target=refusing_server, args=(listener, [None, INTERNAL_ERROR]), daemon=True).start()
        with http2.Client(gateway.port) as client:
            for reason in (b"", b"upstream_closed", b""):
                number = client.send_request(http2.request(b"PUT", b"/test.Echo/One"), False)
                client.send(http2.DATA, http2.END_STREAM, number, b"body")
                body = client.answer(number)[1]
                check(reason in body if reason else body == b"", body)
        equal(gateway.metric("flotilla_gateway_upstream_connects_total"), 1)


def instances_are_reached_over_tls():
    with tempfile.TemporaryDirectory() as folder:
        files = certificate(pathlib.Path(folder), "echo")
        with Service(tls=files) as service:
            with Proxied([service.port], tls={"ca_pem": files["pem"].read_text()}) as gateway:
                equal(unary(gateway.channel, "One", b"a" * 200_000), b"a" * 200_000)
            with Proxied([service.port], tls=True) as gateway:
                result = unary(gateway.channel, "One")
                check(result[0] == StatusCode.UNAVAILABLE and "certificate" in result[1], result)


def plain_requests_and_trailers_pass_to_an_http2_server():
    def run(*command):
        return subprocess.run(command, capture_output=True, timeout=LIMIT_S, check=True).stdout

    port, = rig.free_ports(1)
    with tempfile.TemporaryDirectory() as folder, Proxied([port]) as gateway:
        page, log, url = pathlib.Path(folder, "test.Echo", "page"), pathlib.Path(folder, "log"), f"http://127.0.0.1:{gateway.port}/test.Echo/page"
        page.parent.mkdir()
        page.write_bytes(os.urandom(500_000))
        command = ["stdbuf", "-oL", "/usr/sbin/nghttpd", "--no-tls", "-v", "-a", "127.0.0.1", "-d", folder, "--echo-upload", "--trailer", "sum: 42", str(port)]
        with log.open("w") as output, subprocess.Popen(command, stdout=output) as server:
            try:
                wait_until("nghttpd listens", lambda: "listen" in log.read_text())
                curl = ["curl", "--silent", "--noproxy", "*", url]
                for version in ("--http1.0", "--http1.1", "--http2-prior-knowledge"):
                    equal(run(*curl, version), page.read_bytes())
                    equal(run(*curl, version, "--data-binary", f"@{page}"), page.read_bytes())
                    check(b"content-length: 500000" in run(*curl, version, "--head"), "HEAD has lost its length")
                check(b"sum: 42" in run(*curl, "--raw", "-H", "TE: trailers")[-40:], "no trailer for HTTP/1.1")
                shown = run("nghttp", "-nv", "-d", page, "--no-content-length", "--trailer", "sent: 17", "-H", "te: trailers",
                            "-H", "content-type: application/grpc", url)
                check(b"sum: 42" in shown and "sent: 17" in log.read_text(), "a trailer is lost")
            finally:
                server.terminate()


@contextlib.contextmanager
def steady_calls(channel):
    """Yields a counter of the results of calls that run meanwhile."""
    results, done = collections.Counter(), threading.Event()

    def call():
        while not done.wait(0.005):
            results[unary(channel, "Who")] += 1

    thread = threading.Thread(target=call)
    thread.start()
    try:
        yield results
    finally:
        done.set()
        thread.join()


def a_deployed_service_is_probed_rolled_out_without_loss_and_judged_by_its_status():
    with Fleet(PROGRAM, 1) as fleet, tempfile.TemporaryDirectory() as folder, connect(fleet.any().gateway) as channel:
        def deploy(rollout=AT_ONCE, **env):
            fleet.deploy("echo", run=RUN, env=env, route="/test.Echo/*", protocol="h2", rollout=rollout,
                         health={"ready": {"grpc": True, "service": "test.Echo"}})

        ready = pathlib.Path(folder, "ready")
        deploy(NAME="1", READY=str(ready))
        fleet.wait_instance("echo", "the probe fails", lambda instance: "NOT_SERVING" in json.dumps(instance))
        ready.touch()
        fleet.wait_ready("echo", 1)
        wait_until("the route is served", lambda: unary(channel, "Who") == b"1")
        with steady_calls(channel) as results:
            deploy(NAME="2")
            fleet.wait_ready("echo", 1, lambda instance: instance["release"] == 2)
            wait_until("the new release gets calls", lambda: results[b"2"] > 0)
        equal(set(results), {b"1", b"2"})
        with steady_calls(channel):
            deploy({**AT_ONCE, "steps": ["50% for 1h"]}, FAIL="INTERNAL")
            fleet.wait("echo", "the canary is rolled back", lambda service: "responses were errors" in json.dumps(service), limit_s=120)
        fleet.remove("echo")


CASES = [all_four_kinds_of_call_pass_with_their_metadata, an_error_stays_one_frame_and_is_logged_and_counted,
         the_gateways_own_errors_are_grpc_statuses, deadlines_and_cancellations_reach_the_instance_and_open_no_breaker,
         a_stream_whose_instance_stops_ends_as_unavailable, silent_streams_outnumber_the_default_limits,
         a_client_that_does_not_read_stops_its_stream_and_no_other,
         a_call_that_its_client_cancels_at_the_deadline_counts_as_expired, unavailable_is_not_retried_by_default,
         calls_are_balanced_and_a_route_retries_unavailable_until_the_instance_is_ejected,
         the_gateway_enforces_a_deadline_that_the_instance_ignores, a_reset_stream_opens_no_further_connection,
         a_post_that_the_instance_has_not_processed_is_sent_again, instances_are_reached_over_tls,
         plain_requests_and_trailers_pass_to_an_http2_server,
         a_deployed_service_is_probed_rolled_out_without_loss_and_judged_by_its_status]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
