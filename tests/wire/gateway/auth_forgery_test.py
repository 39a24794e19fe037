#!/usr/bin/env python3
"""No spelling of a request passes a route's policy unverified, or brings a forged header to a service. Output is TAP.

usage: auth_forgery_test.py FLOTILLA [CASE...]
"""

import concurrent.futures
import hashlib
import os
import pathlib
import socket
import struct
import sys
import threading

PYTHON = "/usr/bin/python3"  # Debian's, which has python3-grpcio
if sys.executable != PYTHON:
    os.execv(PYTHON, [PYTHON, "-B", *sys.argv])

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import grpc

from gateway_rig import OK, Gateway, Origin
import http2
import rig
from rig import check

PROGRAM = sys.argv[1] if len(sys.argv) > 1 else "build/flotilla"
FILE = """
auth:
  keys: {key: {keys: {ci: "sha256:%s"}}}
  login: {forward: {service: login, headers: [Remote-User], subject: Remote-Name, timeout: 1m}}
services:
  app: {upstreams: "127.0.0.1:%d"}
  login: {upstreams: "127.0.0.1:%d"}
  rpc: {upstreams: "127.0.0.1:%d", protocol: h2}
routes:
  - {match: [shop.example/admin/*, "shop.example/users:delete", shop.example/teams/*/admin], to: app, auth: keys,
     mirror: {app: 100%%}, fallback: 200}
  - {match: shop.example/account/*, to: app, auth: login}
  - {match: shop.example/account/admin/*, to: app, auth: keys, skip_guards: auth}
  - {match: shop.example/account/away, redirect: /elsewhere, auth: login}
  - {match: shop.example/office/*, to: app, allow: 192.0.2.0/24}
  - {match: /test.Keys/*, to: rpc, auth: keys}
  - {match: /test.Office/*, to: rpc, allow: 192.0.2.0/24}
  - {match: /test.Login/*, to: rpc, auth: login, request: {set: {X-Tenant: tea}, remove: X-Debug}}
  - {match: /*, to: app}
"""
COOKIES = b"Set-Cookie: session=new\r\nSet-Cookie: more=1\r\n"
UPGRADE = ("Connection: Upgrade", "Upgrade: websocket")
SWITCHED = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
held, released = threading.Semaphore(0), threading.Event()


def request(target, *headers, host="shop.example", method="GET", body=""):
    return "\r\n".join([f"{method} {target} HTTP/1.1", f"Host: {host}", "Connection: close", *headers, "", body]).encode()


def status_of(data):
    return int(gateway.talk(data)[9:12])


def decide(auth_request):
    """The forward auth service accepts everybody as anna, unless the request has a cookie that says otherwise."""
    if b"session=held" in auth_request:
        held.release()
        released.wait(60)
    for status in (b"401", b"403"):
        if b"session=" + status in auth_request:
            return OK.replace(b"200 OK", status + b" No")
    return OK.replace(b"\r\n", b"\r\nRemote-User: anna\r\n" + COOKIES, 1)


class Metadata(grpc.GenericRpcHandler):
    """Responds to every call with the metadata that it received."""

    def service(self, details):
        return grpc.unary_unary_rpc_method_handler(lambda *_: "".join(f"{key}={value};" for key, value in details.invocation_metadata).encode())


def call(service, **metadata):
    """Returns the response, or the status and the reason code."""
    with grpc.insecure_channel(f"127.0.0.1:{gateway.port}", [("grpc.enable_http_proxy", 0)]) as channel:
        try:
            return channel.unary_unary(f"/test.{service}/Get")(b"", timeout=60, metadata=tuple(metadata.items())).decode()
        except grpc.RpcError as error:
            return error.code().value[0], error.details().partition(":")[0]


def other_spellings_of_a_protected_url_reach_no_service_mirror_or_fallback():
    hosts = ("SHOP.example", "shop.example:80", "shop.example:", "shop.example.", "shop.example.:8080", "shop.example..", "%73hop.example")
    targets = ("/%61dmin/x", "/x/../admin/x", "/x/%2e%2e/admin/x", "/./admin", "/admin?x", "/admin#x", "http://shop.example/admin",
               "/x/..;/admin", "/x/..%2fadmin", "/.;x/admin", "/.%2fadmin")
    cases = [*(request("/admin", host=host) for host in hosts), *(request(target) for target in targets),
             request("http://shop.example/admin", host="other.example"),
             request("/admin", "X-Forwarded-Host: other.example"),
             request("/admin", "Origin: https://a.example", "Access-Control-Request-Method: GET", method="OPTIONS"),
             request("/admin", *UPGRADE)]
    app.take()
    passed = [case for case in cases if status_of(case) not in (400, 401)]
    check(not passed and not app.take()[0], f"these requests passed: {passed}")


def a_path_that_a_service_could_read_as_a_protected_one_is_rejected():
    for target in ("//admin/x", "/admin%2fx", "/%2Fadmin", "/admin%5Cx", "/admin;a/x", "/;a/admin", "//teams/a%2Fb/admin", "/account//admin"):
        check(b"X-Flotilla-Reason: path_ambiguous" in (response := gateway.talk(request(target))), f"{target}: {response}")
    check((status_of(request("/users%3Adelete")), status_of(request("//office"))) == (401, 403), "a guard was not applied")
    for target in ("//open//x", "/open/a%2Fb;c", "/account/a%2Fb//c;d", "/admin%20x"):
        check(status_of(request(target)) == 200 and app.take()[0][-1].startswith(f"GET {target} ".encode()), target)


def forged_identities_are_removed_from_headers_and_trailers():
    forged = ("X-Auth-Subject: forged", "x-auth-subject: forged", "X_Auth_Subject: forged", "X.Auth.Subject: forged",
              "Remote-User: forged", "Client-Cert: forged", "X-Client-Subject: forged",
              "Remote-Name: forged", "Remote.Name: forged", "X.Forwarded.For: forged", "X.Real.IP: forged")
    body = "3\r\nabc\r\n0\r\n" + "\r\n".join(forged) + "\r\nX-Sum: 1\r\n\r\n"
    app.take()
    for path, verified in (("/open", b""), ("/account", b"\r\nRemote-User: anna\r\n")):
        check(status_of(request(path, *forged, "Connection: X-Auth-Subject, Remote-User", "Transfer-Encoding: chunked",
                                method="POST", body=body)) == 200, path)
        (seen,), _ = app.take()
        check(b"forged" not in seen and verified in seen and b"abc" in seen and b"X-Sum: 1" in seen, seen)
    check(b"forged" not in login.take()[0][-1], "the authentication service got a forged header")
    with http2.Client(gateway.port) as client:
        stream = client.send_request(http2.request(b"POST", b"/account", b"shop.example"), end=False)
        client.send(http2.DATA, 0, stream, b"abc")
        trailers = ((b"remote-user", b"forged"), (b"x_auth_subject", b"forged"), (b"x-sum", b"1"))
        client.send(http2.HEADERS, http2.END_HEADERS | http2.END_STREAM, stream,
                    b"".join(b"\0" + http2.literal(name) + http2.literal(value) for name, value in trailers))
        check(client.answer(stream)[0] == 200, "the request over HTTP/2")
    (seen,), _ = app.take()
    check(b"forged" not in seen and b"x-sum: 1" in seen, seen)


def no_spelling_of_an_api_key_or_of_the_original_url_is_forwarded() -> None:
    app.take()
    body = "3\r\nabc\r\n0\r\nX-API-Key: forged\r\n\r\n"
    check(status_of(request("/account/admin", "X-API-Key: right", "X.API.Key: forged", "Transfer-Encoding: chunked", method="POST",
                            body=body)) == 200, "the key is accepted")
    check(not any(b"forged" in seen for seen in app.take()[0]), "the service got an unverified key")
    check("forged" not in (seen := call("Keys", x_api_key="forged", **{"x-api-key": "right"})), seen)
    check(status_of(request("/account", "X.Forwarded.Uri: forged")) == 200 and b"forged" not in (auth_request := login.take()[0][-1]), auth_request)


def grpc_metadata_with_underscores_cannot_imitate_a_header():
    """A WSGI application reads x_forwarded_for as X-Forwarded-For."""
    names = ("x_forwarded_for", "remote_user", "x_auth_subject", "x_tenant", "x_debug")
    seen = call("Login", own_key="kept", **dict.fromkeys(names, "forged"))
    check("forged" not in seen and all(pair in seen for pair in ("own_key=kept;", "x-tenant=tea;", "remote-user=anna;")), seen)
    check(b"forged" not in (auth_request := login.take()[0][-1]), auth_request)
    fields = [(b"content-type", b"application/grpc"), (b"x_forwarded_uri", b"forged"), (b"x_original_url", b"forged")]
    app.take()
    with http2.Client(gateway.port) as client:
        client.answer(client.send_request(http2.request(b"POST", b"/account", b"shop.example", fields)))
    check(not any(b"forged" in seen for origin in (app, login) for seen in origin.take()[0]), "an HTTP/1 service got the headers")


def rejected_grpc_calls_are_unauthenticated_or_denied():
    check("x-auth-subject=ci;" in (seen := call("Keys", **{"x-api-key": "right"})) and "right" not in seen, seen)
    for got, expected in ((call("Keys"), (16, "credentials_missing")),
                          (call("Keys", **{"x-api-key": "wrong"}), (16, "credentials_invalid")),
                          (call("Office"), (7, "address_denied")),
                          (call("Login", cookie="session=401"), (16, "credentials_invalid")),
                          (call("Login", cookie="session=403"), (7, "auth_denied"))):
        check(got == expected, f"{got} is not {expected}")


def cookies_of_the_forward_auth_service_reach_only_the_client():
    for target, status in (("/account", b"200"), ("/account/away", b"302")):
        response = gateway.talk(request(target))
        check(response[9:12] == status and COOKIES in response, response)
    check(b"Set-Cookie" not in (seen := app.take()[0][-1]), seen)


def a_websocket_opens_after_forward_auth():
    with socket.create_connection(("127.0.0.1", gateway.port), timeout=60) as link:
        link.sendall(request("/account", *UPGRADE).replace(b"Connection: close\r\n", b""))
        check((response := link.recv(4096)).startswith(b"HTTP/1.1 101") and COOKIES in response, response)
        link.sendall(b"GET /tunneled HTTP/1.1\r\nHost: a\r\n\r\n")
        check(link.recv(4096) == OK, "the tunnel relays bytes")


def clients_may_leave_and_policies_may_change_during_a_check():
    with socket.create_connection(("127.0.0.1", gateway.port)) as leaving, http2.Client(gateway.port) as client, \
            concurrent.futures.ThreadPoolExecutor(1) as pool:
        leaving.sendall(request("/account", "Cookie: session=held", "Content-Length: 9", method="POST", body="abc"))
        stream = client.send_request(http2.request(b"GET", b"/account", b"shop.example", [(b"cookie", b"session=held")]))
        staying = pool.submit(status_of, request("/account", "Cookie: session=held"))
        check(all(held.acquire(timeout=60) for _ in range(3)), "the service is asked")
        leaving.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        leaving.close()
        client.send(http2.RESET, 0, stream, struct.pack(">I", 8))
        gateway.configure(file.replace("/account/*, to: app, auth: login", "/account/*, to: app, auth: keys"))
        rig.wait_until("the route has another policy", lambda: status_of(request("/account")) == 401)
        app.take()
        released.set()
        check(staying.result() == 401 and not app.take()[0], "the old policy let a request pass")


CASES = [other_spellings_of_a_protected_url_reach_no_service_mirror_or_fallback, a_path_that_a_service_could_read_as_a_protected_one_is_rejected,
         forged_identities_are_removed_from_headers_and_trailers, grpc_metadata_with_underscores_cannot_imitate_a_header,
         no_spelling_of_an_api_key_or_of_the_original_url_is_forwarded,
         rejected_grpc_calls_are_unauthenticated_or_denied, cookies_of_the_forward_auth_service_reach_only_the_client,
         a_websocket_opens_after_forward_auth, clients_may_leave_and_policies_may_change_during_a_check]

if __name__ == "__main__":
    app, login = Origin(lambda auth_request: SWITCHED if b"Upgrade: websocket" in auth_request else OK), Origin(decide)
    rpc = grpc.server(concurrent.futures.ThreadPoolExecutor(2), [Metadata()])
    file = FILE % (hashlib.sha256(b"right").hexdigest(), app.port, login.port, rpc.add_insecure_port("127.0.0.1:0"))
    rpc.start()
    with Gateway(PROGRAM, edges=1) as gateway:
        gateway.cluster.wait_settled()
        gateway.configure(file)
        rig.wait_until("the routes are in effect", lambda: status_of(request("/account")) == 200)
        result = rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES)
    rpc.stop(None).wait()
    sys.exit(result)
