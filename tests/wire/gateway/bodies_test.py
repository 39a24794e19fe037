#!/usr/bin/env python3
"""Request bodies without a length, from curl to Django under gunicorn, timeouts, and HTTP/2 pseudo-headers. Output is TAP.

usage: bodies_test.py FLOTILLA [CASE...]
"""

import contextlib
import hashlib
import os
import pathlib
import socket
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from gateway_rig import OK, Gateway, Origin
import http2
import rig
from rig import check

PROGRAM = sys.argv[1] if len(sys.argv) > 1 else "build/flotilla"
SITE = """
import hashlib
from django.conf import settings
settings.configure(ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, SECRET_KEY="x", DATA_UPLOAD_MAX_MEMORY_SIZE=None)
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import re_path
urlpatterns = [re_path("", lambda request: HttpResponse(hashlib.sha256(request.body).hexdigest()))]
application = get_wsgi_application()
"""
WITHOUT_LENGTH = (("-H", "Transfer-Encoding: chunked"), ("--http2-prior-knowledge", "-H", "Content-Length:"))


@contextlib.contextmanager
def django():
    """Yields the port of a site that responds with the SHA-256 of the request body."""
    with tempfile.TemporaryDirectory() as folder, socket.create_server(("127.0.0.1", 0)) as listener:
        pathlib.Path(folder, "shop.py").write_text(SITE)
        command = ["/usr/bin/python3", "-m", "gunicorn", "--chdir", folder, "--bind", f"fd://{listener.fileno()}", "shop"]
        with subprocess.Popen(command, pass_fds=[listener.fileno()], stderr=subprocess.DEVNULL) as server:
            try:
                port = listener.getsockname()[1]
                check(post(port, "/", b"") == digest(b""), "Django does not respond")
                yield port
            finally:
                server.terminate()


def digest(body):
    return hashlib.sha256(body).hexdigest()


def post(port, path, body, *arguments):
    command = ["curl", "--silent", "--show-error", "--max-time", "60", "--noproxy", "*", "--data-binary", "@-", *arguments]
    done = subprocess.run([*command, f"http://127.0.0.1:{port}{path}"], input=body, capture_output=True, timeout=90)
    return (done.stdout or done.stderr).decode()


def django_receives_bodies_that_have_no_length():
    with django() as port, Gateway(PROGRAM) as gateway:
        gateway.configure(f"services: {{shop: {{upstreams: '127.0.0.1:{port}'}}}}\n"
                          "routes: [{match: /*, to: shop}, {match: /upload, to: shop, buffer: true}]")
        rig.wait_until("the route is served", lambda: post(gateway.port, "/", b"") == digest(b""))
        for arguments in WITHOUT_LENGTH:
            for path, size in (("/", 12), ("/", 100_000), ("/upload", 5_000_000)):
                body = os.urandom(size)
                response = post(gateway.port, path, body, *arguments)
                check(response == digest(body), f"{size} bytes with {arguments}: {response}")
        response = post(gateway.port, "/upload", bytes(17 << 20), *WITHOUT_LENGTH[0])
        check("body_too_large" in response, response)


def http2_requests_with_two_hosts_or_another_scheme_are_rejected():
    with Gateway(PROGRAM) as gateway:
        origin = Origin()
        gateway.serve("web", origin.port)
        origin.take()
        web = (b"x-service", b"web")
        with http2.Client(gateway.port) as client:
            ftp = http2.request(fields=[web]).replace(http2.literal(b"http"), http2.literal(b"ftp"))
            two_hosts = http2.request(fields=[web, (b"host", b"admin")])
            for block, reason in ((ftp, b"scheme_unsupported"), (two_hosts, b"host_mismatch")):
                status, body = client.answer(client.send_request(block))
                check(status == 400 and reason in body, f"{reason}: {status} {body}")
            check(origin.take() == ([], 0), "a rejected request reached the instance")
            response = client.answer(client.send_request(http2.request(fields=[web, (b"host", b"WEB")])))
            check(response == (200, b"ok"), response)


def by_default_a_get_that_times_out_runs_once():
    with Gateway(PROGRAM) as gateway:
        origins = [Origin(lambda request: b"" if request.startswith(b"GET /slow") else OK) for _ in range(2)]
        upstreams = [f"127.0.0.1:{origin.port}" for origin in origins]
        gateway.configure(f"services: {{shop: {{upstreams: {upstreams}}}}}\n"
                          "routes: [{match: /*, to: shop}, {match: /slow/set, to: shop, try_timeout: 1s}]")
        rig.wait_until("the route is served", lambda: rig.ask(gateway.port, "GET", "/").status == 200)
        for path, runs in (("/slow", 1), ("/slow/set", 2)):
            response = post(gateway.port, path, b"", "--get")
            check("response_timeout" in response, response)
            seen = [request for origin in origins for request in origin.take()[0] if b"/slow" in request]
            check(len(seen) == runs, f"{path} ran {len(seen)} times")


CASES = [django_receives_bodies_that_have_no_length, by_default_a_get_that_times_out_runs_once,
         http2_requests_with_two_hosts_or_another_scheme_are_rejected]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
