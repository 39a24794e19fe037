#!/usr/bin/env python3
"""The gateway verifies access tokens of oidc-provider (npm), which it finds by OIDC discovery. Output is TAP.

usage: NODE_PATH=FOLDER oidc_witness.py FLOTILLA
"""

import base64
import contextlib
import pathlib
import subprocess
import sys
import urllib.parse

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))
from gateway_rig import Gateway, Origin  # noqa: E402
from rig import ask, check, free_ports, run_cases, wait_until  # noqa: E402

PROGRAM = sys.argv[1]
API = "https://api.example"
FILE = """
auth:
  users:
    jwt: {{issuer: "http://127.0.0.1:{issuer}", audience: "{api}", scopes: [read], headers: {{X-Client: client_id}}, leeway: 0s}}
services:
  app: {{upstreams: "127.0.0.1:{app}"}}
routes:
  - {{match: /*, to: app, auth: users}}
"""


def is_up(port):
    with contextlib.suppress(OSError):
        return ask(port, "GET", "/jwks").status == 200
    return False


@contextlib.contextmanager
def provider(port, key_id):
    """Each start has a new signing key."""
    with subprocess.Popen(["node", HERE / "oidc_program.js", str(port), key_id], stdout=subprocess.DEVNULL) as process:
        try:
            wait_until("oidc-provider listens", lambda: is_up(port), 60, 0.2)
            yield
        finally:
            process.terminate()


def token(port, client="billing", scope="read", resource=API):
    form = urllib.parse.urlencode({"grant_type": "client_credentials", "scope": scope, "resource": resource})
    response = ask(port, "POST", "/token", form, {"Content-Type": "application/x-www-form-urlencoded",
                                                  "Authorization": "Basic " + base64.b64encode(f"{client}:test".encode()).decode()})
    check(response.status == 200, response.text())
    return response.json()["access_token"]


def call(gateway, bearer):
    """Returns the status and the reason code."""
    headers = {"X-Auth-Subject": "forged", "X-Client": "forged", **({"Authorization": f"Bearer {bearer}"} if bearer else {})}
    response = ask(gateway.port, "GET", "/", headers=headers)
    return response.status, None if response.status == 200 else response.json()["error"]


def expect(gateway, bearer, status, reason=None):
    result = call(gateway, bearer)
    check(result == (status, reason), f"got {result}, expected {status} {reason}")


@contextlib.contextmanager
def protected():
    with Gateway(PROGRAM) as gateway:
        origin, (port,) = Origin(), free_ports(1)
        gateway.configure(FILE.format(issuer=port, api=API, app=origin.port))
        wait_until("the route is protected", lambda: call(gateway, None) == (401, "credentials_missing"))
        yield gateway, origin, port


def only_valid_tokens_reach_the_service():
    with protected() as (gateway, origin, port), provider(port, "first"):
        good, unscoped = token(port), token(port, scope="write")
        expect(gateway, unscoped, 403, "scope_missing")
        expect(gateway, token(port, resource="https://other.example"), 401, "token_invalid")
        expect(gateway, good.rsplit(".", 1)[0] + "." + unscoped.rsplit(".", 1)[1], 401, "token_invalid")
        expect(gateway, "opaque", 401, "token_malformed")
        check(origin.take() == ([], 0), "a rejected request reached the service")
        expect(gateway, good, 200)
        (request,), _ = origin.take()
        check(b"\r\nX-Auth-Subject: billing\r\n" in request and b"\r\nX-Client: billing\r\n" in request and b"forged" not in request, request)
        brief = token(port, client="brief")
        expect(gateway, brief, 200)
        wait_until("the cached token expires", lambda: call(gateway, brief) == (401, "token_expired"), pause_s=0.2)


def keys_outlast_an_outage_and_follow_a_rotation():
    with protected() as (gateway, _, port):
        with provider(port, "first"):
            seen, uncached = token(port), token(port)
            for _ in range(32):  # new connections reach every I/O thread
                expect(gateway, seen, 200)
        expect(gateway, uncached, 200)
        with provider(port, "second"):
            expect(gateway, token(port), 200)
            newer = token(port)
            for _ in range(32):
                expect(gateway, newer, 200)
            expect(gateway, seen, 401, "token_invalid")


def without_keys_no_token_passes():
    (port,) = free_ports(1)
    with provider(port, "first"):
        good = token(port)
    with Gateway(PROGRAM) as gateway:
        gateway.configure(FILE.format(issuer=port, api=API, app=Origin().port))
        wait_until("the route is protected", lambda: call(gateway, None) == (401, "credentials_missing"))
        expect(gateway, good, 503, "auth_unavailable")


sys.exit(run_cases([only_valid_tokens_reach_the_service, keys_outlast_an_outage_and_follow_a_rotation, without_keys_no_token_passes]))
