#!/usr/bin/env python3
"""A protected resource stays protected whichever route wins; and routes with a fixed response. Output is TAP.

usage: guards_test.py FLOTILLA [CASE...]
"""

import hashlib
import http.client
import json
import pathlib
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates
from fleet_rig import Fleet
from gateway_rig import Origin
import rig
from rig import check, wait_until

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
KEY = {"X-API-Key": "open-sesame"}
POLICIES: dict[str, object] = {"staff": {"key": {"keys": {"anna": f"sha256:{hashlib.sha256(b'open-sesame').hexdigest()}"}}},
                               "login": {"forward": {"service": "app"}},
                               "unset": {"key": {"keys": {"ben": "secret:unset"}}}, "unsigned": {"jwt": {"secret": "secret:unset"}}}
BALANCER, CLIENT, PROXY = "127.0.0.2", "192.0.2.9", "127.0.0.3"
SITE = "{id: site, match: shop.example, to: app}"


def cli(*args: object, given: str | None = None, expected: int = 0) -> str:
    done = subprocess.run([PROGRAM, *args, "--addr", f"127.0.0.1:{node.http}"], input=given, capture_output=True, text=True, timeout=120)
    check(done.returncode == expected, f"{args}: {done.returncode} {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


def get(target: str, headers: dict[str, str] | None = None, method: str = "GET", host: str = "shop.example",
        source: str = CLIENT) -> rig.Answer:
    """Sends a request over plain HTTP. The PROXY protocol gives it a remote address."""
    connection = http.client.HTTPConnection("127.0.0.1", node.gateway, timeout=60, source_address=(BALANCER, 0))
    connection.connect()
    connection.sock.sendall(f"PROXY TCP4 {source} 127.0.0.1 1024 80\r\n".encode())
    connection.request(method, target, headers={"Host": host, **(headers or {})})
    response = connection.getresponse()
    return rig.Answer(response.status, dict(response.getheaders()), response.read())


def get_by_tls(target: str, headers: dict[str, str], own: dict[str, pathlib.Path] | None = None) -> int:
    connection = http.client.HTTPConnection("127.0.0.1", tls_port, timeout=60)
    connection.connect()
    connection.sock = certificates.client(authority, own).wrap_socket(connection.sock, server_hostname="secure.example")
    connection.request("GET", target, headers={"Host": "secure.example", **headers})
    return connection.getresponse().status


def apply(*routes: str) -> str:
    """Returns what the command printed, once the file is in effect."""
    mark = f"/applied-{time.monotonic_ns()}"
    listed = ", ".join([*routes, f"{{match: mark.example{mark}, to: app}}"])
    printed = cli("gateway", "apply", "-f", "-",
                  given=f"auth: {json.dumps(POLICIES)}\nservices: {{app: {{upstreams: '127.0.0.1:{app.port}'}}}}\nroutes: [{listed}]\n")
    wait_until("the file is in effect", lambda: get(mark, host="mark.example").status == 200)
    app.take()
    return printed


def expect(response: rig.Answer, status: int, reason: str | None = None) -> None:
    check((response.status, response.headers.get("X-Flotilla-Reason")) == (status, reason), f"{response.status} {response.text()}")


def another_spelling_needs_the_credentials_and_gets_the_identity() -> None:
    printed = apply(SITE, "{id: admin, match: [shop.example/admin/*, shop.example/metrics], to: app, auth: staff}")
    check("warning" not in printed, printed)
    for target in ("/Admin/users", "/metrics/"):
        expect(get(target), 401, "credentials_missing")
        check(not app.take()[0], "the request reached the service")
        expect(get(target, {**KEY, "X-Original-URL": "/other"}), 200)
        (seen,), _ = app.take()
        check(seen.startswith(f"GET {target} ".encode()) and b"X-Auth-Subject: anna" in seen, seen)
        check(b"open-sesame" not in seen and b"/other" not in seen, seen)
    explained = cli("route", "explain", "GET", "http://shop.example/Admin")
    check("Route admin protects this path" in explained and "policy staff" in explained, explained)
    check("path_ambiguous" in cli("route", "explain", "GET", "http://shop.example//admin", expected=1), "explain accepts the path")


def an_inherited_policy_brings_its_limit_on_guessing() -> None:
    apply(SITE, "{match: shop.example/login/*, to: app, auth: staff, rate: {limit: 2, per: 1h, by: client}}")
    statuses = [get(target).status for target in ("/login", "/Login", "/LOGIN")]
    check(statuses == [401, 401, 429], statuses)


def a_path_that_is_protected_over_https_is_not_served_over_http() -> None:
    apply("{match: [shop.example, secure.example], to: app}",
          "{match: [shop.example/admin/*, secure.example/admin/*], scheme: https, to: app, auth: staff}",
          "{match: secure.example/account/*, to: app, auth: staff}")
    forged = {"X-Forwarded-Proto": "https", "Forwarded": "proto=https"}
    expect(get("/admin", {**KEY, **forged}), 403, "https_required")  # this host has no stored certificate
    for target in ("/admin", "/account"):
        expect(get(target, {**KEY, **forged}, host="secure.example"), 308)
        check((get_by_tls(target, {}), get_by_tls(target, KEY)) == (401, 200), target)
        proxied = {"Host": "secure.example", "X-Forwarded-Proto": "https"}
        expect(rig.ask(node.gateway, "GET", target, headers=proxied, source=PROXY), 401, "credentials_missing")
        expect(rig.ask(node.gateway, "GET", target, headers={**proxied, **KEY}, source=PROXY), 200)
    expect(get("/", forged, host="secure.example"), 200)


def a_route_that_adds_a_header_keeps_the_policy_of_a_deployed_service() -> None:
    (pages := fleet.root / "site" / "pages").mkdir(parents=True)
    for name in ("index.html", "health"):
        (pages / name).write_text("private")
    (pages.parent / "flotilla.yaml").write_text("name: docs\nstatic: true\ndir: pages\nroute: docs.example\nauth: staff\n")
    apply()
    cli("deploy", pages.parent, "--no-watch")
    wait_until("the site is served", lambda: get("/", KEY, host="docs.example").status == 200)
    headers = "{match: docs.example, to: docs, response: {set: {X-Frame-Options: DENY}}}"
    printed = apply(headers, "{id: health, match: [docs.example/health, docs.example/ready], to: docs}")
    check(printed.count("warning") == 1 and "route health" in printed and "public: true" in printed, printed)
    expect(get("/", host="docs.example"), 401, "credentials_missing")
    check(get("/", KEY, host="docs.example").headers["X-Frame-Options"] == "DENY", "the file's route did not win")
    expect(get("/health", host="docs.example"), 200)
    printed = apply(headers, "{id: health, match: docs.example/health, to: docs, public: true}")
    check("lets anybody" not in printed, printed)
    for command in (("route", "add", "--host", "other.example", "--service", "docs"), ("deploy", pages.parent, "--no-watch")):
        printed = cli(*command)
        check("route other.example lets anybody reach paths of service docs that route fleet:docs protects" in printed, printed)
    (pages.parent / "flotilla.yaml").write_text("name: wiki\nstatic: true\ndir: pages\nroute: wiki.example\n")
    cli("deploy", pages.parent, "--no-watch")
    staff = "{match: staff.example, to: wiki, auth: staff}"
    check("route fleet:wiki lets anybody" in apply(staff), "the service's own route is not reported")
    check("lets anybody" not in apply(staff, "{match: wiki.example, to: wiki, public: true}"), "the warning cannot be acknowledged")


def a_password_keeps_the_address_list_of_its_host() -> None:
    office = f"{{id: office, match: shop.example, to: app, allow: {CLIENT}}}"
    printed = apply(office, "{match: shop.example/admin/*, to: app, auth: staff}",
                    "{match: shop.example/remote/*, to: app, auth: staff, skip_guards: allow}")
    check("lifts" not in printed, printed)
    expect(get("/admin/", KEY), 200)
    expect(get("/admin/"), 401, "credentials_missing")
    expect(get("/admin/", KEY, source="192.0.2.10"), 403, "address_denied")
    expect(get("/remote/", KEY, source="192.0.2.10"), 200)
    explained = cli("route", "explain", "GET", "http://shop.example/admin/")
    check("Route office protects this path, so its guard applies too: allow." in explained and CLIENT in explained, explained)


def a_deployed_service_keeps_the_address_list_of_its_host() -> None:
    (pages := fleet.root / "wiki" / "pages").mkdir(parents=True)
    (pages / "index.html").write_text("private")
    file = "name: wiki\nstatic: true\ndir: pages\nroute: shop.example/wiki/*\n"
    (pages.parent / "flotilla.yaml").write_text(f"{file}auth: staff\nprivate_paths: /wiki/old\n")
    apply(f"{{match: shop.example, to: app, allow: {CLIENT}}}")
    cli("deploy", pages.parent, "--no-watch")
    wait_until("the route exists", lambda: get("/wiki/").status == 401)
    expect(get("/wiki/", KEY, source="192.0.2.10"), 403, "address_denied")
    (pages.parent / "flotilla.yaml").write_text(file)
    printed = cli("deploy", pages.parent, "--no-watch")
    check("no longer requires authentication" in printed and '/wiki/old is no longer in "private_paths"' in printed, printed)


def a_key_keeps_the_client_certificate_and_conflicts_with_forward_auth() -> None:
    printed = apply("{match: secure.example, to: app, auth: partners}", "{match: secure.example/admin/*, to: app, auth: staff}",
                    "{id: sso, match: shop.example, to: app, auth: login}", "{id: api, match: shop.example/api/*, to: app, auth: staff}",
                    "{match: shop.example/v2/*, to: app, auth: staff, skip_guards: auth}")
    partner = certificates.certificate(fleet.root, "partner", authority)
    statuses = [get_by_tls("/admin/", headers, own) for headers, own in ((KEY, None), ({}, partner), (KEY, partner))]
    check(statuses == [403, 401, 200], statuses)
    check(printed.count("rejects requests") == 1 and "route api rejects requests, because route sso" in printed, printed)
    check(get("/api/", KEY).headers.get("X-Flotilla-Reason") == "auth_misconfigured", "the key has replaced forward auth")
    check("those of route sso" in cli("route", "explain", "GET", "http://shop.example/api/", expected=1), "explain hides the conflict")
    expect(get("/v2/", KEY), 200)


def routes_that_can_only_fail_are_a_problem_and_alternatives_are_not() -> None:
    def causes() -> str:
        return "".join(row["cause"] for row in rig.ask(node.http, "GET", "/v1/flotilla/problems").json()["problems"] if row["code"] == "route_unusable")

    sso = "{id: sso, match: shop.example, to: app, auth: login}"
    apply(sso, "{id: both, match: shop.example/api/*, to: app, auth: staff}", "{id: keyless, match: a.example, to: app, auth: unset}",
          "{id: unsigned, match: b.example, to: app, auth: unsigned}")
    wait_until("the routes are listed", lambda: all(route in causes() for route in ("both", "keyless", "unsigned")))
    printed = apply(sso, "{match: shop.example, headers: {X-API-Key: '*'}, to: app, auth: staff}")
    check("rejects requests" not in printed, printed)
    statuses = [get("/", headers).status for headers in (KEY, {}, {"X-API-Key": "wrong"})]
    check(statuses == [200, 200, 401], statuses)
    wait_until("the problem is gone", lambda: not causes())


def route_add_keeps_the_guard_of_the_route_that_it_replaces() -> None:
    apply("{id: admin, match: shop.example/admin/*, to: old, auth: staff, allow: 192.0.2.9}")
    printed = cli("route", "add", "--host", "shop.example", "--path", "/admin", "--service", "app")
    check("keeps auth, allow" in printed, printed)
    wait_until("the new service responds", lambda: get("/admin", KEY).status == 200)
    expect(get("/admin"), 401, "credentials_missing")
    expect(get("/admin", KEY, source="192.0.2.10"), 403, "address_denied")


def a_route_can_have_a_fixed_response() -> None:
    apply(SITE, "{match: shop.example/ping, respond: pong, response: {set: {Cache-Control: no-store}}}",
          "{match: shop.example/status, respond: {status: 503, type: application/json, body: '{}'}, auth: staff}",
          "{match: shop.example/.git/*, respond: 404}")
    ping = get("/ping")
    check((ping.status, ping.body, ping.headers["Cache-Control"]) == (200, b"pong", "no-store"), ping.headers)
    check(ping.headers["Content-Type"] == "text/plain; charset=utf-8" and get("/ping", method="HEAD").body == b"", ping.headers)
    expect(get("/status"), 401, "credentials_missing")
    status = get("/status", KEY, method="POST")
    check((status.status, status.json(), status.headers["Content-Type"]) == (503, {}, "application/json"), status.headers)
    for target in ("/.git/config", "/.GIT/config", "//.git/config"):
        expect(get(target), 404)
    check(not app.take()[0], "a request reached the service")
    check("fixed response with status 200" in cli("route", "explain", "GET", "http://shop.example/ping"), "explain does not show it")
    printed = cli("gateway", "apply", "-f", "-", given="routes: [{match: /*, respond: 404, to: app}]", expected=1)
    check('"respond" calls no service' in printed, printed)


def a_fixed_response_has_each_header_once() -> None:
    apply("{match: shop.example, respond: 304, response: {set: {X-Request-Id: fixed}, remove: Date}}")
    headers = get("/").headers  # of repeated headers, this has the last
    check(headers["X-Request-Id"] == "fixed" and not {"Date", "Content-Length"} & set(headers), headers)


def a_route_for_options_gets_the_preflights_of_a_protected_route() -> None:
    apply("{match: shop.example, to: app, auth: staff}",
          "{id: preflights, match: shop.example, methods: OPTIONS, respond: 204, response: {set: {Access-Control-Allow-Origin: '*'}}}")
    preflight = {"Origin": "https://app.example", "Access-Control-Request-Method": "PUT"}
    expect(get("/orders", preflight, method="OPTIONS"), 204)
    expect(get("/orders", preflight, method="PUT"), 401, "credentials_missing")


CASES = [another_spelling_needs_the_credentials_and_gets_the_identity, an_inherited_policy_brings_its_limit_on_guessing,
         a_path_that_is_protected_over_https_is_not_served_over_http, a_route_that_adds_a_header_keeps_the_policy_of_a_deployed_service,
         route_add_keeps_the_guard_of_the_route_that_it_replaces, a_route_can_have_a_fixed_response, a_fixed_response_has_each_header_once,
         a_route_for_options_gets_the_preflights_of_a_protected_route, a_password_keeps_the_address_list_of_its_host,
         a_key_keeps_the_client_certificate_and_conflicts_with_forward_auth, routes_that_can_only_fail_are_a_problem_and_alternatives_are_not,
         a_deployed_service_keeps_the_address_list_of_its_host]

if __name__ == "__main__":
    app, (tls_port,) = Origin(), rig.free_ports(1)
    fleet = Fleet(PROGRAM, 1, lambda _: {"edges": 1, "secret_file": secret_file, "gateway_tls": f"127.0.0.1:{tls_port}",
                                         "gateway_proxies": BALANCER, "gateway_tls_proxies": PROXY})
    secret_file = fleet.root / "cluster.secret"
    authority = certificates.certificate(fleet.root, "ca")
    site = certificates.certificate(fleet.root, "site", authority, "DNS:secure.example,IP:127.0.0.1")
    POLICIES["partners"] = {"client_certificate": {"ca_pem": authority["pem"].read_text()}}
    subprocess.run([PROGRAM, "secret", "new", secret_file], check=True, capture_output=True)
    with fleet:
        node = fleet.nodes[0]
        cli("certificate", "set", "--cert", site["pem"], "--key", site["key"])
        result = rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES)
    sys.exit(result)
