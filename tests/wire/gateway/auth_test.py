#!/usr/bin/env python3
"""Authentication on routes, with tokens from PyJWT and password hashes from htpasswd. Output is TAP.

usage: auth_test.py FLOTILLA [CASE...]
"""

import base64
import concurrent.futures
import hashlib
import http.client
import json
import os
import pathlib
import socket
import ssl
import subprocess
import sys
import threading
import time

try:
    import jwt
except ImportError:  # Debian's packages are installed for Debian's interpreter
    if sys.executable == "/usr/bin/python3":
        raise
    os.execv("/usr/bin/python3", ["/usr/bin/python3", "-B", *sys.argv])
from cryptography.hazmat.primitives.asymmetric import rsa

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates
from fleet_rig import Fleet
from gateway_rig import Origin
import http2
import rig
from rig import check, wait_until

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
SHARED = "a shared secret that has more than 32 bytes"
SHARED_POLICY = "{jwt: {secret: 'secret:shop/jwt', headers: {X-Email: email, X-Roles: /realm/roles}}}"


def response(status, body=b"", fields=""):
    return b"HTTP/1.1 %d X\r\n%sContent-Length: %d\r\n\r\n%s" % (status, fields.encode(), len(body), body)


class Issuer:
    """Publishes a discovery document and a key set, and signs tokens."""

    def __init__(self):
        self.keys, self.published, self.is_down = {}, ["first"], False
        self.key("first")
        self.server = Origin(self.answer)
        self.url = f"http://127.0.0.1:{self.server.port}"

    def key(self, name):
        if name not in self.keys:
            self.keys[name] = rsa.generate_private_key(65537, 2048)
        return self.keys[name]

    def answer(self, request):
        keys = [{**json.loads(jwt.algorithms.RSAAlgorithm.to_jwk(self.key(name).public_key())), "kid": name} for name in self.published]
        document = {"keys": keys} if b"/keys" in request else {"issuer": self.url, "jwks_uri": f"{self.url}/keys"}
        return response(500) if self.is_down else response(200, json.dumps(document).encode())

    def token(self, kid="first", signer=None, **claims):
        claims = {"iss": self.url, "aud": "api", "sub": "alice", "scope": "read write", "exp": time.time() + 3600, **claims}
        return jwt.encode({name: value for name, value in claims.items() if value is not None}, self.key(signer or kid), "RS256", {"kid": kid})


def shared_token(secret=SHARED, **claims):
    return jwt.encode({"sub": "alice", "exp": time.time() + 3600, **claims}, secret, "HS256")


def cli(*args, given=None, expected=0):
    done = subprocess.run([PROGRAM, *args, "--addr", f"127.0.0.1:{node.http}"], input=given, capture_output=True, text=True, timeout=60)
    check(done.returncode == expected, f"{args}: {done.returncode} {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


def apply(policies, *routes, services="", expected=0):
    """The service `app` responds with the request that it received. Returns what the command printed."""
    mark = f"/applied-{time.monotonic_ns()}"
    listed = ", ".join([*(routes or ["{match: /*, to: app, auth: users}"]), f"{{match: {mark}, redirect: {mark}/yes}}"])
    output = cli("gateway", "apply", "-f", "-", expected=expected,
                 given=f"auth: {policies}\nservices: {{app: {{upstreams: '127.0.0.1:{origin.port}'}}, {services}}}\nroutes: [{listed}]\n")
    if expected == 0:
        wait_until("the file is in effect", lambda: get(mark).headers.get("Location", "").endswith("/yes"))
        wait_until("the service is known", lambda: node.through("app").status == 200)
    return output


def get(path="/", token=None, headers=None, **settings):
    bearer = {"Authorization": f"Bearer {token}"} if token else {}
    return rig.ask(node.gateway, "GET", path, headers={"Host": "shop.example", **bearer, **(headers or {})}, **settings)


def outcome(got):
    return got.status, got.headers.get("X-Flotilla-Reason")


def expect(got, status, reason=None):
    check(outcome(got) == (status, reason), f"expected {status} {reason}: {outcome(got)} {got.text()}")
    return got


def bad_tokens_are_rejected_with_a_status_and_a_reason():
    issuer = Issuer()
    apply(f"{{users: {{jwt: {{issuer: '{issuer.url}', audience: api, scopes: [write]}}}}}}")
    good = issuer.token()
    for token in (good, good, issuer.token(aud=["other", "api"], scope=None, scp=["write"])):
        check("X-Auth-Subject: alice\r\n" in expect(get(token=token), 200).text(), "the service learns the subject")
    check(expect(get(), 401, "credentials_missing").headers["WWW-Authenticate"] == 'Bearer realm="users"', "the challenge")
    claims = jwt.decode(good, options={"verify_signature": False})
    header, _, signature = good.split(".")
    origin.take()
    for token, status, reason in (
            ("not.a.token", 401, "token_malformed"),
            (issuer.token(exp=time.time() - 60), 401, "token_expired"),
            (issuer.token(signer="stranger"), 401, "token_invalid"),
            (issuer.token(kid="stranger"), 401, "token_invalid"),
            (f"{header}.{issuer.token(sub='admin').split('.')[1]}.{signature}", 401, "token_invalid"),
            (jwt.encode(claims, None, "none"), 401, "token_invalid"),
            (jwt.encode(claims, SHARED, "HS256", {"kid": "first"}), 401, "token_invalid"),
            (issuer.token(iss="http://other.example"), 401, "token_invalid"),
            (issuer.token(aud="other"), 401, "token_invalid"),
            (issuer.token(exp=None), 401, "token_invalid"),
            (issuer.token(nbf=time.time() + 600), 401, "token_invalid"),
            (issuer.token(sub="alice\r\nX-Admin: 1"), 401, "token_invalid"),
            (issuer.token(scope="read writer"), 403, "scope_missing")):
        check("error=" in expect(get(token=token), status, reason).headers["WWW-Authenticate"], reason)
    twice = f"GET / HTTP/1.1\r\nHost: a.example\r\nAuthorization: Bearer {good}\r\nAuthorization: Bearer x\r\nConnection: close\r\n\r\n"
    check(b"credentials_invalid" in rig.talk(node.gateway, twice.encode()), "two Authorization headers")
    check(origin.take()[0] == [], "a rejected request reached the service")


def keys_rotate_and_outlast_an_outage_of_the_issuer():
    issuer = Issuer()
    issuer.is_down = True
    apply(f"{{users: {{jwt: {{issuer: '{issuer.url}', jwks: '{issuer.url}/keys', audience: api}}}}}}")
    old = issuer.token()
    expect(get(token=old), 503, "auth_unavailable")
    check("auth_unavailable" in node.log(), "the event has the cause")
    issuer.is_down = False
    expect(get(token=old), 200)
    issuer.is_down = True
    expect(get(token=issuer.token("second")), 503, "auth_unavailable")
    expect(get(token=issuer.token(sub="never seen before")), 200)
    issuer.is_down, issuer.published = False, ["second"]
    sent = rig.ask(node.gateway, "POST", "/a/../b?c", b"the body", {"Host": "a.example", "Authorization": f"Bearer {issuer.token('second')}"})
    check(expect(sent, 200).text().startswith("POST /b?c ") and sent.text().endswith("the body"), sent.text())
    expect(get(token=old), 401, "token_invalid")


def an_issuer_may_have_a_certificate_from_the_nodes_own_ca():
    issuer = Issuer()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(site["pem"], site["key"])
    with context.wrap_socket(socket.create_server(("127.0.0.1", 0)), server_side=True) as listener:
        threading.Thread(target=lambda: issuer.server.serve(listener.accept()[0]), daemon=True).start()
        apply(f"{{users: {{jwt: {{issuer: '{issuer.url}', jwks: 'https://127.0.0.1:{listener.getsockname()[1]}/keys', audience: api}}}}}}")
        expect(get(token=issuer.token()), 200)


def a_token_without_an_audience_is_judged_by_its_client_id() -> None:
    issuer = Issuer()
    apply(f"{{users: {{jwt: {{issuer: '{issuer.url}', audience: api}}}}}}")
    expect(get(token=issuer.token(aud=None, client_id="api")), 200)
    for claims in ({"aud": None}, {"aud": None, "client_id": "other"}, {"aud": "other", "client_id": "api"}):
        expect(get(token=issuer.token(**claims)), 401, "token_invalid")


def each_issuer_has_its_own_keys_and_audience() -> None:
    old, new = Issuer(), Issuer()
    apply(f"{{users: {{jwt: {{issuers: ['{old.url}', '{new.url}'], audience: api}}}}}}")
    check("No changes" in cli("gateway", "apply", "-f", "-", given=cli("gateway")), "the printed file has the same policy")
    for issuer, other in ((old, new), (new, old)):
        expect(get(token=issuer.token()), 200)
        expect(get(token=issuer.token(iss=other.url)), 401, "token_invalid")
        expect(get(token=issuer.token(iss=None)), 401, "token_invalid")
    apply(f"{{users: {{jwt: {{issuers: {{'{old.url}': {{}}, new: {{jwks: '{new.url}/keys', audience: shop}}}}, audience: api}}}}}}")
    for token, status in ((old.token(), 200), (old.token(aud="shop"), 401), (new.token(iss="new", aud="shop"), 200), (new.token(iss="new"), 401)):
        expect(get(token=token), status, "token_invalid" if status == 401 else None)


def a_token_may_be_in_a_cookie_and_only_the_verified_one_is_forwarded() -> None:
    apply("{users: {jwt: {secret: 'secret:shop/jwt', cookie: my_jwt}}}")
    token = shared_token()
    for cookies in (f"my_jwt={token}", f'a=1; my_jwt="{token}"; b=2'):
        check(f"Cookie: {cookies}\r\n" in (seen := expect(get(headers={"Cookie": cookies}), 200).text()) and "Subject: alice" in seen, seen)
    expect(get(headers={"Cookie": f"not_my_jwt={token}"}), 401, "credentials_missing")
    expect(get(headers={"Cookie": f"my_jwt={token}x"}), 401, "token_invalid")
    expect(get(token="forged", headers={"Cookie": f"my_jwt={token}"}), 401, "token_malformed")
    for headers in ({"Cookie": f"a=1; my_jwt={token}; my_jwt=forged; MY.JWT=forged; b=2, my_jwt=forged"},
                    {"Cookie": f"a=1; my_jwt={token}", "Authorization": "Token forged"},
                    {"Cookie": "my_jwt=forged; a=1", "Authorization": f"Bearer {token}"}):
        check("forged" not in (seen := expect(get(headers=headers), 200).text()) and token in seen and "Cookie: a=1" in seen, seen)


def an_allowed_address_makes_each_method_optional() -> None:
    hashed = subprocess.check_output(["htpasswd", "-nbBC", "4", "alice", "right"], text=True).strip().partition(":")[2]
    issuer = Issuer()
    for method, right, wrong, refusal in (
            (f"basic: {{users: {{alice: '{hashed}'}}}}", "Basic YWxpY2U6cmlnaHQ=", "Basic YWxpY2U6d3Jvbmc=", 401),
            (f"jwt: {{issuer: '{issuer.url}', audience: api, cookie: jwt}}", f"Bearer {issuer.token()}", f"Bearer {issuer.token('other')}", 401),
            ("forward: {service: gone, headers: Authorization}", "", "Bearer forged", 503)):
        apply(f"{{users: {{{method}, allow: 127.0.0.2, satisfy: any}}}}")
        for headers in ({}, {"Authorization": wrong, "Cookie": "jwt=forged" if "jwt" in method else "a=1"}):
            seen = expect(get(headers=headers, source="127.0.0.2"), 200).text()
            check(not any(word in seen for word in ("Authorization", "Subject", "forged")), seen)
            check(get(headers=headers, source="127.0.0.3").status == refusal, method)
        for source in ("127.0.0.2", "127.0.0.3") if right else ():
            check("X-Auth-Subject: alice" in expect(get(headers={"Authorization": right}, source=source), 200).text(), method)


def a_cached_token_ends_with_its_expiry_or_its_secret():
    apply("{users: {jwt: {secret: 'secret:shop/new', leeway: 0s}}}")
    token = shared_token()
    expect(get(token=token), 503, "auth_misconfigured")
    cli("secret", "set", "shop/new", given=SHARED)
    wait_until("the secret is in use", lambda: get(token=token).status == 200)

    def accepted_briefly():
        brief = shared_token(exp=time.time() + 1)
        return get(token=brief).status == 200 and brief

    brief = wait_until("a short-lived token is accepted", accepted_briefly)
    wait_until("it expires", lambda: outcome(get(token=brief)) == (401, "token_expired"))
    cli("secret", "set", "shop/new", given=SHARED[::-1])
    wait_until("the old secret is withdrawn", lambda: outcome(get(token=token)) == (401, "token_invalid"))
    expect(get(token=shared_token(SHARED[::-1])), 200)


def a_signature_counts_only_for_its_own_key_and_algorithm() -> None:
    """The thread reuses its verifiers, so the tokens alternate between keys and between algorithms."""
    issuer, secrets = Issuer(), {"/one": SHARED, "/two": SHARED.upper()}
    cli("secret", "set", "shop/two", given=secrets["/two"])
    apply(f"{{one: {{jwt: {{secret: 'secret:shop/jwt'}}}}, two: {{jwt: {{secret: 'secret:shop/two'}}}}, "
          f"users: {{jwt: {{issuer: '{issuer.url}', audience: api}}}}}}",
          *(f"{{match: /{name}, to: app, auth: {name}}}" for name in ("one", "two", "users")))
    for algorithm in ("HS256", "HS384", "HS512", "HS256"):
        for signed_for, secret in secrets.items():
            token = jwt.encode({"sub": "alice", "exp": time.time() + 3600}, secret, algorithm)
            for path in secrets:
                expect(get(path, token), *((200,) if path == signed_for else (401, "token_invalid")))
    for subject in ("alice", "bob"):
        token = issuer.token(sub=subject)
        expect(get("/users", token), 200)
        forged = issuer.token(sub="admin").rpartition(".")[0] + "." + token.rpartition(".")[2]
        expect(get("/users", forged), 401, "token_invalid")


def clients_cannot_forge_identity_headers():
    apply(f"{{users: {SHARED_POLICY}}}", "{match: /*, to: app, auth: users}", "{match: /open, to: app}")
    token = shared_token(realm={"roles": ["a", "b"]})
    names = ["X-Auth-Subject", "x-email", "X_Email", "X.Email", "X-Roles", "Client-Cert", "Client-Cert-Chain", "X-Client-Subject"]
    forged = "".join(f"{name}: forged\r\n" for name in names)
    for path in ("/open", "/"):
        seen = rig.talk(node.gateway, (f"POST {path} HTTP/1.1\r\nHost: a.example\r\nAuthorization: Bearer {token}\r\n{forged}"
                                       "Connection: close, X-Auth-Subject, X-Roles\r\nTrailer: X-Sum\r\nTransfer-Encoding: chunked\r\n\r\n"
                                       f"1\r\na\r\n0\r\n{forged}X-Sum: 1\r\n\r\n").encode()).decode()
        check("X-Sum: 1" in seen and "forged" not in seen, seen)
    check("X-Auth-Subject: alice\r\n" in seen and 'X-Roles: ["a","b"]\r\n' in seen and "X-Email" not in seen, seen)
    with http2.Client(node.gateway) as client:
        fields = [(b"authorization", f"Bearer {token}".encode()), *((name.lower().encode(), b"forged") for name in names)]
        status, seen = client.answer(client.send_request(http2.request(host=b"a.example", fields=fields)))
        check(status == 200 and b"forged" not in seen and b"X-Auth-Subject: alice" in seen, seen)
    seen = get(token=shared_token(email="a\r\nX-Admin: 1")).text()
    check('X-Email: "a\\r\\nX-Admin: 1"\r\n' in seen, seen)


def a_rate_limit_by_an_identity_header_counts_the_verified_value() -> None:
    apply(f"{{users: {SHARED_POLICY}}}", "{match: /*, to: app, auth: users, rate: {limit: 1, per: 1h, by: header, header: X-Email}}")
    expect(get(token=shared_token(email="anna"), headers={"X-Email": "ben"}), 200)
    expect(get(token=shared_token(email="anna"), headers={"X-Email": "carl"}), 429, "rate_limited")
    expect(get(token=shared_token(email="ben"), headers={"X-Email": "ben"}), 200)


def a_client_certificate_reaches_the_service():
    apply("{}", "{match: /*, to: app}")
    connection = http.client.HTTPSConnection("127.0.0.1", tls_port, context=certificates.client(site, partner), timeout=60)
    connection.request("GET", "/", headers={"Client-Cert": ":forged:"})
    seen = connection.getresponse().read().decode()
    connection.close()
    encoded = base64.b64encode(ssl.PEM_cert_to_DER_cert(partner["pem"].read_text())).decode()
    check(f"Client-Cert: :{encoded}:\r\n" in seen and "X-Client-Subject: CN=partner,O=Team\r\n" in seen and "forged" not in seen, seen)


def api_keys_are_limited_and_logged_by_subject_and_never_shown():
    cli("secret", "set", "keys/one", given="the-first-key")
    digest = hashlib.sha256(b"the-second-key").hexdigest()
    apply(f"{{users: {{key: {{keys: {{one: 'secret:keys/one', two: 'sha256:{digest}', lost: 'secret:keys/lost'}}}}}}}}",
          "{match: /*, to: app, auth: users, rate: {limit: 1, per: 1h, by: subject}}")
    expect(get(headers={"X-API-Key": ""}), 401, "credentials_missing")
    for wrong in ("the-first-ke", "secret:keys/lost", f"sha256:{digest}"):
        expect(get(headers={"X-API-Key": wrong}), 401, "credentials_invalid")
    for name, key in (("one", "the-first-key"), ("two", "the-second-key")):
        seen = expect(get(headers={"X-API-Key": key}), 200).text()
        check(f"X-Auth-Subject: {name}\r\n" in seen and key not in seen, seen)
        expect(get(headers={"X-API-Key": key}), 429, "rate_limited")
    wait_until("the access log has the subject", lambda: '"subject":"two"' in access_log.read_text())
    check("No changes" in cli("gateway", "apply", "-f", "-", given=cli("gateway")), "the printed file has the same policies")
    for policy in ("{key: {keys: {a: the-first-key}}}", "{basic: {users: {a: the-first-key}}}", "{jwt: {secret: the-first-key}}"):
        check("secret:PATH" in apply(f"{{users: {policy}}}", expected=1), "a plain secret is rejected")
    for path in (access_log, node.log_path, *(path for path in node.directory.rglob("*") if path.is_file() and path.suffix != ".tmp")):
        check(b"the-first-key" not in path.read_bytes(), f"{path} has the key")


def passwords_are_checked_against_bcrypt_hashes_and_secrets():
    hashed = subprocess.check_output(["htpasswd", "-nbBC", "8", "alice", "wonder:land"], text=True).strip().partition(":")[2]
    cli("secret", "set", "users/bob", given="builder")
    apply(f"{{users: {{basic: {{users: {{alice: '{hashed}', bob: 'secret:users/bob', lost: 'secret:users/lost'}}}}}}}}")

    def log_in(login):
        return get(headers={"Authorization": "Basic " + base64.b64encode(login.encode()).decode()})

    check(expect(get(), 401, "credentials_missing").headers["WWW-Authenticate"].startswith('Basic realm="users"'), "the challenge")
    right, wrong = ["alice:wonder:land", "bob:builder"], ["alice:wonder", "nobody:wonder:land", "bob:wonder:land", "lost:", "alice"]
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        logins = (right + wrong) * 4
        for login, got in zip(logins, pool.map(log_in, logins)):
            seen = (expect(got, 200) if login in right else expect(got, 401, "credentials_invalid")).text()
            check(login in wrong or (f"X-Auth-Subject: {login.partition(':')[0]}\r\n" in seen and "Basic" not in seen), seen)


def forward_auth_decides_and_its_failure_is_a_rejection():
    arrived = threading.Event()

    def decide(request):
        if b"session=silent" in request:
            arrived.set()
            return b""
        if b"session=good" in request:
            return response(200, fields="X-User: carol\r\nX-Other: no\r\n")
        return response(302, b"log in", "Location: https://login.example/\r\nSet-Cookie: a=1\r\n")

    judge = Origin(decide)
    apply("{users: {forward: {service: judge, path: /verify, headers: [X-User, X-Groups], subject: X-User}},"
          " hasty: {forward: {service: judge, timeout: 100ms}}, dead: {forward: {service: gone}}}",
          "{match: /*, to: app, auth: users, cors: on}", "{match: /hasty, to: app, auth: hasty}", "{match: /dead, to: app, auth: dead}",
          services=f"judge: {{upstreams: '127.0.0.1:{judge.port}'}}")
    judge.take()
    headers = {"Host": "a.example", "Cookie": "session=good", "X-Groups": "forged", "X-Forwarded-Uri": "/forged"}
    seen = expect(rig.ask(node.gateway, "PUT", "/a?b=c", bytes(300_000), headers), 200).body
    check(b"X-User: carol\r\nX-Auth-Subject: carol\r\n" in seen and b"X-Other" not in seen and b"X-Groups" not in seen, seen[:999])
    check(seen.endswith(bytes(300_000)), "the body is complete")
    auth_request = judge.take()[0][0].decode()
    check(auth_request.startswith("GET /verify ") and "X-Forwarded-Uri: /a?b=c\r\n" in auth_request and "X-Forwarded-Method: PUT" in auth_request, auth_request)
    check("forged" not in auth_request, auth_request)
    got = expect(get(), 302, "auth_denied")
    check((got.headers["Location"], got.headers["Set-Cookie"], got.body) == ("https://login.example/", "a=1", b"log in"), got.headers)
    preflight = {"Host": "a.example", "Origin": "https://b.example", "Access-Control-Request-Method": "GET"}
    expect(rig.ask(node.gateway, "OPTIONS", "/", headers=preflight), 204)
    with socket.create_connection(("127.0.0.1", node.gateway)) as leaving:
        leaving.sendall(b"POST / HTTP/1.1\r\nHost: a.example\r\nCookie: session=silent\r\nContent-Length: 9\r\n\r\n")
        check(arrived.wait(60), "the service is asked")
    expect(get("/hasty", headers={"Cookie": "session=silent"}), 503, "auth_unavailable")
    expect(get("/dead"), 503, "auth_unavailable")


def allow_lists_admit_only_their_networks():
    apply("{office: {allow: [127.0.0.4/30, '2001:db8::/32']}}", "{match: /*, to: app, allow: 127.0.0.2}", "{match: /b, to: app, auth: office}")
    for path, source, status in (("/", "127.0.0.2", 200), ("/", "127.0.0.3", 403), ("/b", "127.0.0.7", 200), ("/b", "127.0.0.8", 403)):
        expect(get(path, headers={"X-Forwarded-For": "127.0.0.2"}, source=source), status, "address_denied" if status == 403 else None)
    for allow, message in (("[]", "is empty"), ("10.0.0.1/8", "bits set"), ("office", "expected an IP address")):
        check(message in (output := apply("{}", f"{{match: /*, to: app, allow: {allow}}}", expected=1)), output)


def a_service_file_names_a_policy_and_an_unknown_one_fails_closed():
    apply("{}", "{match: /unused, to: app}")
    fleet.deploy("web", route="shop.example/web/*", auth="users")
    fleet.wait_ready("web", 1)
    wait_until("the route is closed", lambda: outcome(get("/web", shared_token())) == (503, "auth_misconfigured"))
    check("auth_misconfigured" in cli("route", "explain", "GET", "http://shop.example/web", expected=1), "explain says why")
    check('does not define its authentication policy "users"' in (output := apply("{}", "{match: /unused, to: app}")), output)
    output = apply(f"{{users: {SHARED_POLICY}}}", "{id: side, match: shop.example/web/side, to: web}")
    check("warning: route side " in output and "fleet:web" in output, output)
    wait_until("a token opens the route", lambda: get("/web", shared_token()).status == 200)
    expect(get("/web"), 401, "credentials_missing")
    check("Authentication: policy users (jwt)" in (output := cli("route", "explain", "GET", "http://shop.example/web")), output)


CASES = [bad_tokens_are_rejected_with_a_status_and_a_reason, keys_rotate_and_outlast_an_outage_of_the_issuer,
         an_issuer_may_have_a_certificate_from_the_nodes_own_ca,
         a_token_without_an_audience_is_judged_by_its_client_id, each_issuer_has_its_own_keys_and_audience,
         a_token_may_be_in_a_cookie_and_only_the_verified_one_is_forwarded, an_allowed_address_makes_each_method_optional,
         a_cached_token_ends_with_its_expiry_or_its_secret, clients_cannot_forge_identity_headers, a_client_certificate_reaches_the_service,
         a_rate_limit_by_an_identity_header_counts_the_verified_value, a_signature_counts_only_for_its_own_key_and_algorithm,
         api_keys_are_limited_and_logged_by_subject_and_never_shown, passwords_are_checked_against_bcrypt_hashes_and_secrets,
         forward_auth_decides_and_its_failure_is_a_rejection, allow_lists_admit_only_their_networks,
         a_service_file_names_a_policy_and_an_unknown_one_fails_closed]

if __name__ == "__main__":
    origin, (tls_port,) = Origin(lambda request: response(200, request)), rig.free_ports(1)
    # With one I/O thread, every request meets the same keys, cache and rate limit.
    fleet = Fleet(PROGRAM, 1, lambda _: {"edges": 1, "access_log": access_log, "secret_file": secret_file,
                                         "gateway_tls": f"127.0.0.1:{tls_port}", "tls_servers": site["pem"],
                                         "tls_certificate": site["pem"], "tls_key": site["key"], "gateway_tls_clients": partner["pem"]})
    site, partner = (certificates.certificate(fleet.root, name) for name in ("site", "partner"))
    access_log, secret_file = fleet.root / "access.log", fleet.root / "cluster.secret"
    subprocess.run([PROGRAM, "secret", "new", secret_file], check=True, capture_output=True)
    with fleet:
        node = fleet.nodes[0]
        cli("secret", "set", "shop/jwt", given=SHARED)
        status = rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES)
    sys.exit(status)
