#!/usr/bin/env python3
"""Each limit of the authentication policies holds at its value, and is named just past it. Output is TAP.

usage: auth_limits_test.py FLOTILLA [CASE...]
"""

import base64
import hashlib
import json
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

from auth_test import Issuer, response  # this import also selects the interpreter and finds tests/lib
import certificates
from gateway_rig import OK, Gateway, Origin
import limits
import rig
from rig import check, wait_until

PROGRAM = sys.argv[1] if len(sys.argv) > 1 else "build/flotilla"


def put(policies: dict, mark: str = "/mark", **route: object) -> rig.Answer:
    services = {"app": {"upstreams": f"127.0.0.1:{app.port}"}, "login": {"upstreams": f"127.0.0.1:{login.port}"}}
    routes = [{"match": "/*", "to": "app", "auth": "p", **route}, {"match": mark, "to": "app"}]
    routes[1]["response"] = {"set": {"X-Mark": "yes"}}
    return rig.ask(gateway.node.http, "PUT", "/v1/flotilla/gateway", json.dumps({"auth": policies, "services": services, "routes": routes}))


def apply(policies: dict, **route: object) -> None:
    mark = f"/applied-{time.monotonic_ns()}"
    check((got := put(policies, mark, **route)).status == 200, got.text())
    wait_until("the file is in effect", lambda: (seen := get(path=mark)).status == 200 and "X-Mark" in seen.headers)


def get(token: str = "", path: str = "/", **headers: str) -> rig.Answer:
    bearer = {"Authorization": f"Bearer {token}"} if token else {}
    return rig.ask(gateway.port, "GET", path, headers={"Host": "shop.example", **bearer, **headers})


def expect(got: rig.Answer, status: int, expected: object = "") -> None:
    check(got.status == status and str(expected) in got.text(), f"expected {status} with {expected}: {got.status} {got.text()[:300]}")


def jwt_policy(**settings: object) -> dict:
    return {"p": {"jwt": {"issuer": issuer.url, "audience": "api", **settings}}}


def names(count: int, last: str, form: str = "n{}") -> list[str]:
    return [*(form.format(n) for n in range(count - 1)), last]


def networks(count: int) -> list[str]:
    return [*(f"10.{n // 256}.{n % 256}.0/24" for n in range(count - 1)), "127.0.0.1"]


def key_policy(subjects: list[str]) -> dict:
    return {"key": {"keys": {name: "sha256:" + hashlib.sha256(name.encode()).hexdigest() for name in subjects}}}


def the_last_item_of_each_setting_takes_effect() -> None:
    ca = certificates.certificate(folder, "ca")["pem"].read_text()
    anna = "$2y$04$" + subprocess.check_output(["htpasswd", "-nbBC", "4", "anna", "x"], text=True).strip()[-53:]
    good = issuer.token()
    cases: list[tuple[str, Callable[[int], dict], Callable[[int], rig.Answer], int]] = [
        ("AUTH_POLICIES_MAX", lambda n: {name: key_policy([name]) for name in names(n, "p")}, lambda _: get(**{"X-API-Key": "p"}), 200),
        ("AUTH_CREDENTIALS_MAX", lambda n: {"p": key_policy(names(n, "z"))}, lambda _: get(**{"X-API-Key": "z"}), 200),
        ("AUTH_CREDENTIALS_MAX", lambda n: {"p": {"basic": {"users": dict.fromkeys(names(n, "z"), anna)}}},
         lambda _: get(Authorization="Basic " + base64.b64encode(b"z:x").decode()), 200),
        ("AUTH_NAME_MAX", lambda n: {"p": key_policy(["z" * n])}, lambda n: get(**{"X-API-Key": "z" * n}), 200),
        ("ROUTE_NETWORKS_MAX", lambda n: {"p": {"allow": networks(n)}}, lambda _: get(), 200),
        ("ROUTE_NETWORKS_MAX", lambda n: {"p": {"deny": networks(n)}}, lambda _: get(), 403),
        ("AUTH_VALUES_MAX", lambda n: jwt_policy(audience=names(n, "api")), lambda _: get(good), 200),
        ("AUTH_VALUES_MAX", lambda n: jwt_policy(scopes=names(n, "z")), lambda n: get(issuer.token(scope=" ".join(names(n, "z")))), 200),
        ("AUTH_TEXT_MAX", lambda n: jwt_policy(subject="/" + "z" * (n - 1)), lambda n: get(issuer.token(**{"z" * (n - 1): "a\n"})), 401),
        ("AUTH_AUTHORITIES_MAX", lambda n: {"p": {"client_certificate": {"ca_pem": (ca * (n // len(ca))).ljust(n, "#")}}}, lambda _: get(), 403),
        ("AUTH_ISSUERS_MAX", lambda n: {"p": {"jwt": {"issuers": names(n, issuer.url), "jwks": f"{issuer.url}/keys", "audience": "api"}}},
         lambda _: get(good), 200),
        ("AUTH_HEADERS_MAX", lambda n: jwt_policy(headers=dict.fromkeys(names(n, "X-Last"), "sub")), lambda _: get(good), 200)]
    for name, policies, call, status in cases:
        limit = limits.value(name)
        expect(put(policies(limit + 1)), 400, limit)
        apply(policies(limit))
        expect(call(limit), status)
    check(b"\r\nX-Last: alice\r\n" in app.take()[0][-1], "the last header is set")
    check("auth_unavailable" not in gateway.node.log(), "many issuers wait for each other instead of failing")


def subjects_and_identity_headers() -> None:
    limit = limits.value("AUTH_SUBJECT_MAX")
    apply(jwt_policy(headers={**dict.fromkeys("ABCDEFG", "large"), "H": "rest"}))
    expect(get(issuer.token(sub="s" * limit)), 200)
    expect(get(issuer.token(sub="s" * (limit + 1))), 401, limit)
    limit = limits.value("GW_IDENTITY_MAX")
    rest = limit - 7 * 9000 - 8 * len("A: \r\n")
    expect(get(issuer.token(sub=None, large="x" * 9000, rest="x" * rest)), 200)
    expect(get(issuer.token(sub=None, large="x" * 9000, rest="x" * (rest + 1))), 401, limit)


def keys_of_an_issuer() -> None:
    signer = json.loads(issuer.answer(b"/keys").partition(b"\r\n\r\n")[2])["keys"][0]
    wrong = {**signer, "e": "Aw"}

    def call(keys: list[dict], size: int = 0) -> rig.Answer:
        source = Origin(lambda _: response(200, json.dumps({"keys": keys}).ljust(size).encode()))
        apply(jwt_policy(jwks=f"http://127.0.0.1:{source.port}/"))
        return get(issuer.token())

    limit = limits.value("JWT_KEYS_MAX")
    expect(call([*[wrong] * (limit - 1), signer]), 200)
    expect(call([*[wrong] * limit, signer]), 401, limit)
    limit = limits.value("AUTH_KEY_SET_MAX")
    expect(call([signer], limit), 200)
    expect(call([signer], limit + 1), 503)
    check(f"the limit is {limit} bytes" in gateway.node.log(), "the event names the limit")


def the_page_of_a_forward_auth_service() -> None:
    limit = limits.value("AUTH_DENIAL_BODY_MAX")
    apply({"p": {"forward": {"service": "login"}}})
    login.answer = lambda _: response(401, b"x" * limit)
    expect(get(), 401, "x" * limit)
    login.answer = lambda _: response(401, b"x" * (limit + 1))
    expect(get(), 403, limit)


CASES = [the_last_item_of_each_setting_takes_effect, subjects_and_identity_headers, keys_of_an_issuer, the_page_of_a_forward_auth_service]

if __name__ == "__main__":
    app, login, issuer = Origin(lambda _: OK), Origin(), Issuer()
    with tempfile.TemporaryDirectory() as temporary, Gateway(PROGRAM, edges=1) as gateway:
        folder = pathlib.Path(temporary)
        gateway.cluster.wait_settled()
        result = rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES)
    sys.exit(result)
