#!/usr/bin/env python3
"""People sign in at the console's public host, through the node's gateway: over HTTP, in Chromium, and with oidc-provider (npm).

people_test.py FLOTILLA NPM_FOLDER [CASE...]: prints TAP. With PICTURES=FOLDER, the browser's cases leave screenshots there.
"""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import socket
import ssl
import subprocess
import sys
import time
import urllib.parse
from collections.abc import Iterator, Mapping
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import browser  # noqa: E402
import limits  # noqa: E402
import npm_clients  # noqa: E402
import rig  # noqa: E402
from assertions import equal, has  # noqa: E402
from certificates import certificate  # noqa: E402
from console_rig import Tab  # noqa: E402
from fleet_rig import AT_ONCE, RUN  # noqa: E402
from rig import check, run_cases, wait_until  # noqa: E402
from secured_node import SecuredNode  # noqa: E402

HOST, SIBLING = "ops.example.com", "app.example.com"
VISITOR = "127.0.0.77"
ORIGIN = f"https://{HOST}"
SIGN_IN, ACCOUNT, TOKENS = "/v1/flotilla/sign-in", "/v1/flotilla/account", "/v1/flotilla/account/tokens"
TAIL = "/loki/api/v1/tail?query=" + urllib.parse.quote('{service_name="web"}')
UPGRADE = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "A" * 22 + "=="}
# Delays the page's logout request until the test calls releaseLogout().
HOLD_LOGOUT = """{
  const original = fetch;
  const released = new Promise(resolve => { globalThis.releaseLogout = resolve; });
  globalThis.fetch = (url, options) => (url === '/v1/acl/logout' ? released.then(() => original(url, options)) : original(url, options));
}"""


def send(method: str, target: str, token: str = "", body: object = None, headers: Mapping[str, str] | None = None,
         host: str = HOST) -> http.client.HTTPConnection:
    connection = http.client.HTTPConnection(host)
    plain = socket.create_connection(("127.0.0.1", site.ports["gateway_tls"]), rig.ANSWER_S, (VISITOR, 0))
    connection.sock = trust.wrap_socket(plain, server_hostname=host)
    connection.request(method, target, None if body is None else json.dumps(body),
                       {**({"Authorization": f"Bearer {token}"} if token else {}), **(headers or {})})
    return connection


def visit(method: str, target: str, token: str = "", body: object = None, headers: Mapping[str, str] | None = None, host: str = HOST) -> rig.Answer:
    with contextlib.closing(send(method, target, token, body, headers, host)) as connection:
        response = connection.getresponse()
        return rig.Answer(response.status, dict(response.getheaders()), response.read())


def must(method: str, target: str, token: str = "", body: object = None) -> Any:
    answer = visit(method, target, token, body)
    check(answer.status == 200, f"{method} {target}: {answer.status} {answer.text()}")
    return answer.json()


def is_console_served() -> bool:
    with contextlib.suppress(ssl.SSLError):  # the gateway may not have the certificate yet
        return bool(visit("GET", "/ui/").status == 200)
    return False


def reason(answer: rig.Answer) -> str | int:
    return str(answer.headers.get("X-Flotilla-Reason", "")) or int(answer.status)


def invite(name: str, *flags: str) -> str:
    return str(json.loads(site.run("people", "invite", name, *flags, "--json"))["link"])


def credentials(link: str) -> dict[str, str]:
    return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(link).fragment))


def join(name: str, role: str, *projects: str) -> dict[str, str]:
    """Returns the `token` and the `password` of a new person."""
    return dict(must("POST", SIGN_IN, body=credentials(invite(name, "--role", role, *(f"--project={one}" for one in projects)))))


def may(token: str, *checks: str) -> list[bool]:
    """Each check is RESOURCE:ACCESS[:NAME]."""
    rows = [dict(zip(("resource", "access", "name"), one.split(":"))) for one in checks]
    return list(must("POST", "/v1/flotilla/access/check", token, {"checks": rows})["allowed"])


# ---- the public host -------------------------------------------------------------------------------------------------

def the_public_host_serves_strangers_only_the_sign_in() -> None:
    site.run("access", "default", "allow")
    try:
        equal(visit("GET", "/").headers["Location"], "/ui/")
        has(visit("GET", "/ui/").headers["Strict-Transport-Security"], "max-age")
        equal(must("GET", f"{SIGN_IN}/providers"), {"providers": []})
        owner = {"X-Flotilla-Key": (site.fleet.any().directory / "fleet.key").read_text().split()[0], "X-Flotilla-Public-Host": "",
                 "Connection": "X-Flotilla-Public-Host"}
        for method, path in (("GET", "/v1/kv/?recurse"), ("GET", "/v1/flotilla/status"), ("GET", "/v1/fleet/key"), ("GET", "/v1/snapshot"),
                             ("GET", "/metrics"), ("GET", "/v1/flotilla/client/linux-amd64"), ("POST", "/v1/acl/login"), ("PUT", "/v1/acl/bootstrap")):
            for token in "", "anonymous", site.admin_token:
                equal((path, reason(visit(method, path, token, headers=owner))), (path, "sign_in_required"))
        equal(visit("GET", "/git/shop/info/refs").status, 401)
    finally:
        site.run("access", "default", "deny")
    check(rig.ask(site.fleet.any().gateway, "GET", "/ui/", headers={"Host": HOST}).status in (308, 404), "the console is served without TLS")
    equal(rig.ask(site.fleet.any().gateway, "GET", "/v1/flotilla/status", headers={"X-Service": "Console"}).status, 404)


def a_person_is_neither_local_nor_the_owner() -> None:
    token = join("viewer", "viewer", "*")["token"]
    key = {"X-Flotilla-Key": (site.fleet.any().directory / "fleet.key").read_text().split()[0]}
    equal(rig.ask(site.fleet.any().http, "GET", "/v1/snapshot", headers=key).status, 200)
    equal(visit("GET", "/v1/snapshot", token, headers=key).status, 403)
    equal(must("GET", "/v1/fleet/key", token), {"directory": ""})
    equal(reason(visit("PUT", "/v1/acl/bootstrap", token)), "sign_in_required")


def the_default_policy_adds_nothing_to_a_role() -> None:
    token = join("reader", "viewer", "shop")["token"]
    site.run("access", "default", "allow")
    try:
        equal([visit("PUT", path, token, body).status for path, body in (("/v1/kv/a", 1), ("/v1/flotilla/routes/a", {"match": "/a", "respond": "a"}))], [403, 403])
    finally:
        site.run("access", "default", "deny")


def a_tokens_last_use_has_the_visitors_address() -> None:
    person = join("roamer", "viewer", "shop")
    must("GET", ACCOUNT, person["token"])
    has(next(line for line in site.run("access", "token", "ls").splitlines() if "roamer" in line), VISITOR)


def no_other_route_gets_the_host() -> None:
    has(site.deploy("thief", {"run": RUN, "route": f"{HOST}/ui/x/*"}, code=1), "belongs to the console")
    has(site.run("people", "host", SIBLING, code=1), "needs a host name of its own")
    for wrong in "https://ops.example.com", "*.example.com", "10.0.0.1", "ops", "a..b":
        has(site.run("people", "host", wrong, code=1), "must be a DNS name")
    narrow = {"match": f"{HOST}/ui/app.js", "respond": "stolen"}
    has(site.ask(site.admin_token, "PUT", "/v1/flotilla/routes/narrow", narrow).text(), "needs a host name of its own")
    has(site.ask(site.admin_token, "PUT", "/v1/flotilla/gateway", {"routes": [{"id": "narrow", **narrow}]}).text(), "needs a host name of its own")
    site.run("people", "host", "--off")
    version = site.ask(site.admin_token, "PUT", "/v1/flotilla/routes/narrow", narrow).json()["version"]
    equal(site.ask(site.admin_token, "DELETE", "/v1/flotilla/routes/narrow").status, 200)
    has(site.run("people", "host", HOST), "every address can reach")
    equal(site.ask(site.admin_token, "PUT", "/v1/flotilla/gateway/version", {"to": version}).status, 200)
    wait_until("the problem", lambda: "narrow (its host belongs to the console)" in site.ask(site.admin_token, "GET", "/v1/flotilla/problems").text())
    routes = {"guard": {"match": "/v1/*", "respond": "x", "allow": "192.0.2.0/24"},
              "named": {"match": f"{SIBLING}/v1/flotilla/status", "to": "Console", "public": True}}
    for name, route in routes.items():
        equal(site.ask(site.admin_token, "PUT", f"/v1/flotilla/routes/{name}", route).status, 200)
    wait_until("the last route is in use", lambda: reason(visit("GET", "/v1/flotilla/status", host=SIBLING)) == "no_endpoint")
    has(visit("GET", "/ui/app.js").text(), "import")
    must("GET", f"{SIGN_IN}/providers")
    for name in *routes, "narrow":
        equal(site.ask(site.admin_token, "DELETE", f"/v1/flotilla/routes/{name}").status, 200)


def the_host_has_the_gateways_address_lists_or_its_own() -> None:
    def put_route(name: str, match: str, **lists: str) -> None:
        equal(site.ask(site.admin_token, "PUT", f"/v1/flotilla/routes/{name}", {"match": match, "to": "web", **lists}).status, 200)

    def expect(is_admitted: bool) -> None:
        wait_until("the gateway has the lists", lambda: (visit("GET", "/ui/").status == 200) == is_admitted)
        for path in "/ui/", "/git/shop/info/refs", f"{SIGN_IN}/providers":
            equal((path, reason(visit("GET", path)) != "address_denied"), (path, is_admitted))

    equal(site.ask(site.admin_token, "PUT", "/v1/flotilla/gateway", {"auth": {"fence": {"deny": VISITOR}}}).status, 200)
    site.deploy("fence", {"run": RUN, "rollout": AT_ONCE, "route": "*.example.com/*", "auth": "fence"})
    has(site.run("people", "host"), "every address can reach")
    put_route("office", "/*", allow="192.0.2.0/24")
    expect(False)
    has(site.run("people", "host"), "allow of the route office")
    put_route("nearer", "*.example.com/*", allow=VISITOR)
    expect(True)
    has(site.run("people", "host", "--allow", "192.0.2.1/24", code=1), "192.0.2.1/24", "network's address")
    has(site.run("people", "host", "--allow", "192.0.2.0/24", "--allow", "2001:db8::/32"), "allow 192.0.2.0/24", "allow 2001:db8::/32")
    expect(False)
    equal(site.ask(site.admin_token, "DELETE", "/v1/flotilla/routes/nearer").status, 200)
    site.run("people", "host", "--allow", VISITOR)
    expect(True)
    put_route("office", "/*", deny=VISITOR)
    expect(False)
    equal(site.ask(site.admin_token, "DELETE", "/v1/flotilla/routes/office").status, 200)
    expect(True)
    has(site.run("people", "host", "--allow", "default"), "every address can reach")
    site.run("rm", "fence", "--yes")


def other_sites_cannot_send_requests() -> None:
    token = join("target", "admin")["token"]
    for headers in ({"Origin": f"https://{SIBLING}"}, {"Origin": f"http://{HOST}"}, {"Origin": "null"}, {"Sec-Fetch-Site": "same-site"}):
        equal(reason(visit("POST", TOKENS, token, {"description": "x"}, headers)), "foreign_origin")
        equal(reason(visit("POST", SIGN_IN, body={}, headers=headers)), "foreign_origin")
        equal(reason(visit("GET", TAIL, token, headers={**UPGRADE, **headers})), "foreign_origin")
    equal(visit("GET", ACCOUNT, token, headers={"Origin": ORIGIN}).status, 200)


# ---- people ----------------------------------------------------------------------------------------------------------

def a_link_works_once_and_the_password_again() -> None:
    replaced = credentials(invite("Ana+x@example.com", "--role", "developer", "--project", "shop"))
    link = invite("ana+x@example.com")
    has(link, f"{ORIGIN}/ui/signin#")
    equal(reason(visit("POST", SIGN_IN, body=replaced)), "sign_in_failed")
    connections = [send("POST", SIGN_IN, body=credentials(link)) for _ in range(4)]
    responses = [(response.status, json.load(response)) for response in (one.getresponse() for one in connections)]
    equal(sorted(status for status, _ in responses), [200, 403, 403, 403])
    first = min(responses, key=lambda response: response[0])[1]
    for name, password in (first["name"], "x"), (first["name"], ""), (first["name"], first["token"]), ("nobody", first["password"]):
        equal(reason(visit("POST", SIGN_IN, body={"name": name, "password": password})), "sign_in_failed")
    again = must("POST", SIGN_IN, body={"name": first["name"], "password": first["password"]})
    equal(must("GET", ACCOUNT, again["token"])["projects"], ["shop"])
    must("POST", SIGN_IN, body=credentials(invite(first["name"])))
    equal(reason(visit("GET", ACCOUNT, again["token"])), "unknown_token")
    equal(reason(visit("POST", SIGN_IN, body={"name": first["name"], "password": first["password"]})), "sign_in_failed")


def wrong_people_are_rejected() -> None:
    for flags, text in (("--role boss", "viewer, developer or admin"), ("--role viewer", "at least one project"), ("", "needs a role"),
                        ("--role admin --project shop", "an admin has all projects"), ('--role viewer --project a"{}', "a project is")):
        has(site.run("people", "invite", "new", *flags.split(), code=1), text)
    longest = "n" * limits.value("PERSON_NAME_MAX")
    has(site.run("people", "set", longest + "n", "--role", "admin", code=2), "at most 100 characters")
    projects = ["a"] * (limits.value("PERSON_PROJECTS_MAX") // 2 - 1) + ["ab"]
    for last, status in ("abc", 400), ("ab", 200):
        equal(site.ask(site.admin_token, "PUT", f"/v1/flotilla/people/{longest}", {"role": "viewer", "projects": [*projects[:-1], last]}).status, status)
    site.run("people", "rm", longest)
    has(site.run("people", "rm", longest, code=1), "no such person")


def remove_everyone() -> None:
    for one in json.loads(site.run("people", "ls", "--json")):
        site.run("people", "rm", one["name"])


def people_cannot_remove_the_last_admin() -> None:
    remove_everyone()
    sessions = {"kim": join("kim", "admin")["token"]}
    link = invite("lee", "--role", "admin")
    viewer = {"role": "viewer", "projects": ["shop"]}
    for method, body in ("DELETE", None), ("PUT", viewer):
        has(visit(method, "/v1/flotilla/people/kim", sessions["kim"], body).text(), "the last admin")
    must("PUT", "/v1/flotilla/people/kim", sessions["kim"], {"role": "admin", "invite": True})
    sessions["lee"] = must("POST", SIGN_IN, body=credentials(link))["token"]
    connections = [send("PUT", f"/v1/flotilla/people/{name}", token, viewer) for name, token in sessions.items()]
    equal(sorted(one.getresponse().status for one in connections), [200, 409])
    remove_everyone()  # the holder of an ordinary token can


def only_a_provider_is_removed_as_a_provider() -> None:
    method = {"Name": "ci", "Type": "jwt", "Config": {"JWKSURL": "https://127.0.0.1:1/keys"}}
    equal(site.ask(site.admin_token, "PUT", "/v1/acl/auth-method", method).status, 200)
    has(site.run("people", "provider", "ci", "--off", code=1), "was kept")
    equal(site.ask(site.admin_token, "GET", "/v1/acl/auth-method/ci").status, 200)


def a_token_never_has_more_rights_than_its_person() -> None:
    checks = "acl:write", "fleet:write", "project:write:shop", "project:write:shop-pr-1", "project:read:shop", "project:read:blog"
    session = join("ben", "admin")["token"]
    wide, narrow = (must("POST", TOKENS, session, {"description": "CI", "projects": projects}) for projects in ([], ["shop-*"]))
    equal(may(session, *checks), [True] * 6)
    equal(may(wide["token"], *checks), [False] + [True] * 5)
    equal(may(narrow["token"], *checks), [False, False, False, True, False, False])
    equal(visit("POST", TOKENS, wide["token"], {"description": "successor"}).status, 403)
    has(site.ask(site.admin_token, "PUT", f"/v1/acl/token/{wide['id']}", {"Policies": [{"Name": "global-management"}]}).text(), "cannot be changed")
    site.run("people", "set", "ben", "--role", "viewer", "--project", "shop")
    equal(reason(visit("GET", ACCOUNT, session)), "unknown_token")
    equal(may(wide["token"], *checks), [False, False, False, False, True, False])
    equal(may(narrow["token"], *checks), [False] * 6)
    other = join("cleo", "developer", "shop")["token"]
    has(visit("POST", TOKENS, other, {"description": "CI", "projects": ["blog"]}).text(), "no access to the project blog")
    has(visit("POST", TOKENS, other, {"description": "CI", "ttl": "9000h"}).text(), "within 366 days")
    equal(visit("DELETE", f"{TOKENS}/{wide['id']}", other).status, 404)
    equal(visit("PUT", "/v1/flotilla/people/cleo", other, {"role": "admin"}).status, 403)


def the_command_line_deploys_through_the_public_host() -> str | None:
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode != 0:
        return "needs a mount namespace for its own /etc/hosts"
    token = must("POST", TOKENS, join("hana", "developer", "blog")["token"], {"description": "CI"})["token"]
    folder = site.fleet.root / "blog"
    folder.mkdir()
    (folder / "hosts").write_text(f"127.0.0.1 {HOST}\n")
    (folder / "flotilla.yaml").write_text(json.dumps({"name": "site", "project": "blog", "dir": ".", "run": RUN, "rollout": AT_ONCE}))
    environment = {**os.environ, "FLOTILLA_ADDR": f"{ORIGIN}:{site.ports['gateway_tls']}", "FLOTILLA_TOKEN": token, "FLOTILLA_TLS_SERVERS": str(files["pem"])}
    done = subprocess.run(["unshare", "--mount", "sh", "-ec", 'mount --bind hosts /etc/hosts; "$0" deploy; "$0" exec site -- echo inside', site.program],
                          env=environment, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=180, check=False)
    check(done.returncode == 0 and done.stdout.endswith("inside\n"), done.stdout + done.stderr)
    return None


def a_person_has_a_limited_number_of_tokens() -> None:
    person = join("busy", "developer", "*")
    longest = ",".join(["a" * 46] * 3)
    equal(len(longest), limits.value("PERSON_TOKEN_PROJECTS_MAX"))
    has(visit("POST", TOKENS, person["token"], {"description": "CI", "projects": [longest + "a"]}).text(), "too long")
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", site.fleet.any().http)) as connection:
        for _ in range(limits.value("PERSON_TOKENS_MAX")):
            connection.request("POST", TOKENS, json.dumps({"description": "CI", "projects": [longest]}), {"X-Consul-Token": person["token"]})
            has(connection.getresponse().read().decode(), "flotilla-person-")
    has(visit("POST", TOKENS, person["token"], {"description": "CI"}).text(), "limit of 100 tokens")
    must("POST", SIGN_IN, body={"name": "busy", "password": person["password"]})
    site.run("people", "rm", "busy")


def has_ended(stream: socket.socket) -> bool:
    with contextlib.suppress(ConnectionError, ssl.SSLError):
        while stream.recv(65536):
            pass
    return True


@contextlib.contextmanager
def shell_that_must_end(token: str) -> Iterator[None]:
    """Opens a shell before the block, and checks after it that the command and the shell's process end."""
    environment = {**os.environ, "FLOTILLA_ADDR": f"127.0.0.1:{site.fleet.any().http}", "FLOTILLA_TOKEN": token}
    with subprocess.Popen([site.program, "exec", "web", "--", "sh", "-c", "echo $$; exec sleep 600"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.DEVNULL, env=environment, cwd="/") as shell:
        try:
            assert shell.stdout
            process = pathlib.Path("/proc", str(int(shell.stdout.readline())))
            yield
            check(shell.wait(2 * rig.ANSWER_S) != 0, "the command has succeeded")
        finally:
            shell.kill()
    wait_until("the shell's process has ended", lambda: not process.exists(), 60)


def a_shell_ends_when_its_person_loses_the_project() -> None:
    with shell_that_must_end(must("POST", TOKENS, join("ivo", "developer", "shop", "blog")["token"], {"description": "laptop"})["token"]):
        site.run("people", "set", "ivo", "--role", "developer", "--project", "blog")


def add_token(name: str, rules: str) -> dict[str, str]:
    site.run("access", "policy", "put", name, rules)
    return dict(site.ask(site.admin_token, "PUT", "/v1/acl/token", {"Description": name, "Policies": [{"Name": name}]}).json())


def an_ordinary_tokens_shell_and_stream_end_when_its_policy_loses_the_project() -> None:
    remaining = 'project "blog" { policy = "write" }'
    token = add_token("ci", f'project "shop" {{ policy = "write" }} {remaining}')["SecretID"]
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", site.fleet.any().http, timeout=rig.ANSWER_S)) as connection:
        connection.request("GET", TAIL, headers={**UPGRADE, "X-Consul-Token": token})
        has(connection.sock.recv(4096).decode(errors="replace"), "HTTP/1.1 101")
        with shell_that_must_end(token):
            site.run("access", "policy", "put", "ci", remaining)
        line = {"streams": [{"stream": {"service_name": "web"}, "values": [[str(time.time_ns()), "after the change"]]}]}
        rig.ask(site.fleet.any().http, "POST", "/loki/api/v1/push", json.dumps(line), {"X-Consul-Token": site.admin_token, "Content-Type": "application/json"})
        received = b"".join(iter(lambda: connection.sock.recv(65536), b""))
    check(b"no longer has permission" in received and b"after the change" not in received, received)


def a_shell_ends_when_its_token_expires() -> None:
    token = must("POST", TOKENS, join("jo", "developer", "shop")["token"], {"description": "brief", "ttl": "10s"})["token"]
    with shell_that_must_end(token):
        wait_until("the token has expired", lambda: reason(visit("GET", ACCOUNT, token)) == "unknown_token", 60, 0.5)


def removal_ends_tokens_shells_and_streams_and_the_audit_log_has_the_name() -> None:
    person = join("dana@example.com", "developer", "shop")
    token = must("POST", TOKENS, person["token"], {"description": "laptop"})["token"]
    tail = send("GET", TAIL, person["token"], headers=UPGRADE).sock
    has(tail.recv(4096).decode(errors="replace"), "HTTP/1.1 101")
    with shell_that_must_end(token):
        site.run("people", "rm", "dana@example.com")
    check(has_ended(tail), "the stream goes on")
    site.run("people", "set", "dana@example.com", "--role", "admin")
    for secret in person["token"], token:
        equal(reason(visit("GET", ACCOUNT, secret)), "unknown_token")
    equal(reason(visit("POST", SIGN_IN, body={"name": person["name"], "password": person["password"]})), "sign_in_failed")
    for text in f"name=dana@example.com target={SIGN_IN}", f'name="dana@example.com: console session" target={TOKENS}', 'name="dana@example.com: laptop"':
        wait_until(f"the audit log has {text}", lambda text=text: text in site.run("logs", "query", '{service_name="flotilla"} |= "audit"'))


def restore_backup() -> str:
    return site.run("snapshot", "restore", "people.backup", "--context", "site", "--yes")


def a_restore_revives_nothing_in_a_cluster_with_people_and_warns_elsewhere() -> None:
    person, demoted = join("eve", "developer", "shop"), join("fay", "admin")
    link = credentials(invite("hal", "--role", "admin"))
    leaked, narrowed = add_token("leaked", 'acl = "write"'), add_token("narrowed", 'acl = "write"')
    site.run("snapshot", "save", "people.backup")
    site.run("people", "rm", "eve")
    site.run("people", "set", "fay", "--role", "viewer", "--project", "shop")
    must("POST", SIGN_IN, body=link)
    equal(site.ask(site.admin_token, "DELETE", f"/v1/acl/token/{leaked['AccessorID']}").status, 200)
    site.run("access", "policy", "put", "narrowed", 'logs = "read"')
    newcomer, successor = join("gil", "developer", "shop"), add_token("successor", 'acl = "read"')
    site.run("people", "host", "--off")
    has(invite("ida", "--role", "admin")[:11], "/ui/signin#")
    site.run("people", "provider", "Later", "--issuer", "https://127.0.0.1:9", "--client-id", "console")
    output = restore_backup()
    has(output, "their client secrets are those of the backup")
    site.run("people", "provider", "Later", "--off")
    equal([reason(site.ask(one["SecretID"], "GET", "/v1/flotilla/people")) for one in (leaked, narrowed, successor)], ["unknown_token", "denied", 200])
    has(output, "keeps its current people, ACL tokens")
    has(site.run("people", "host"), "off")
    site.run("people", "host", HOST)
    wait_until("the host is back", is_console_served)
    equal([reason(visit("GET", ACCOUNT, one["token"])) for one in (person, demoted, newcomer)], ["unknown_token", "unknown_token", 200])
    for body in link, {"name": "eve", "password": person["password"]}:
        equal(reason(visit("POST", SIGN_IN, body=body)), "sign_in_failed")
    equal(must("GET", ACCOUNT, must("POST", SIGN_IN, body={"name": "fay", "password": demoted["password"]})["token"])["role"], "viewer")

    remove_everyone()
    output = restore_backup()
    has(output, "people can sign in again", "These tokens become valid", f"{leaked['AccessorID']}  leaked")
    check(narrowed["AccessorID"] not in output, output)
    equal(may(person["token"], "project:write:shop", "acl:read"), [True, False])
    must("POST", SIGN_IN, body={"name": "eve", "password": person["password"]})
    has(site.run("snapshot", "restore", "people.backup", "--data", "new-cluster", "--id", "1"),
        "people can sign in again", "cannot show which ACL tokens were deleted", leaked["AccessorID"], narrowed["AccessorID"])


def another_clusters_backup_brings_its_tokens_but_not_its_people() -> None:
    with SecuredNode(site.program) as other:
        other.enable_acls()
        other.run("people", "set", "stranger", "--role", "admin")
        other.run("snapshot", "save", site.fleet.root / "people.backup")
    person = join("max", "admin")
    has(restore_backup(), "keeps its current people and their tokens", "These tokens become valid")
    equal(reason(site.ask(site.admin_token, "GET", "/v1/flotilla/people")), "unknown_token")
    names = [one["name"] for one in site.ask(other.admin_token, "GET", "/v1/flotilla/people").json()["people"]]
    check("max" in names and "stranger" not in names, names)
    equal(site.ask(person["token"], "GET", ACCOUNT).status, 200)


# ---- the browser -----------------------------------------------------------------------------------------------------

@contextlib.contextmanager
def open_tab() -> Iterator[Tab]:
    with Tab(ORIGIN) as tab:
        tab.call("Security.setIgnoreCertificateErrors", ignore=True)
        yield tab
        tab.check_no_errors()


def picture(tab: Tab, name: str) -> None:
    if "PICTURES" in os.environ:
        tab.picture(pathlib.Path(os.environ["PICTURES"], f"{name}.png"))


def accept_invitation(tab: Tab, link: str) -> str:
    """Returns the password."""
    tab.open(link)
    tab.see("You are invited")
    picture(tab, "invitation")
    tab.click("Accept the invitation")
    tab.see("Save your password")
    picture(tab, "password")
    password: str = tab.text(".command code")
    tab.click("I have saved the password")
    tab.see(credentials(link)["name"], within=".who")
    return password


def an_admin_invites_a_developer_who_gets_a_token_and_signs_in_again() -> None:
    with open_tab() as tab:
        accept_invitation(tab, invite("root@example.com", "--role", "admin"))
        tab.click("People")
        tab.see_row("people", "root@example.com")
        tab.click("Invite a person")
        tab.fill("Name", "root@example.com")
        tab.fill("Projects", "shop, shop-*")
        tab.click("Invite")
        tab.see("was already added")
        tab.fill("Name", "Finn@example.com")
        picture(tab, "invite")
        tab.click("Invite")
        tab.see("Invitation for finn@example.com")
        link = tab.text("dialog .command code")
        tab.click("Close")
        tab.see_row("people", "finn@example.com", "invited", "Developer", "shop-*")
        picture(tab, "people")
        session = tab.js("localStorage.getItem('flotilla.session')")
        tab.click("Sign out")
        tab.see("ask an admin for a new link")
        equal(reason(visit("GET", ACCOUNT, session)), "unknown_token")

        password = accept_invitation(tab, link)
        tab.see("web", within="main")
        picture(tab, "first-page")
        tab.click("finn@example.com")
        tab.click("New token")
        tab.fill("Description", "laptop")
        tab.click("Create")
        tab.see("Copy the secret now")
        equal(may(tab.text("dialog .command code"), "project:write:shop-staging", "project:read:blog"), [True, False])
        tab.click("Close")
        tab.see_row("tokens", "laptop")
        picture(tab, "account")

        site.run("people", "host", "--session-ttl", "1s")
        brief = must("POST", SIGN_IN, body={"name": "finn@example.com", "password": password})["token"]
        site.run("people", "host", "--session-ttl", "12h")
        tab.js(f"localStorage.setItem('flotilla.session', {json.dumps(brief)})")
        tab.see("Your session has ended")
        tab.see_no("laptop")
        tab.fill("Name", "finn@example.com")
        tab.fill("Password", "wrong")
        tab.press("Enter")
        tab.see("the name or the password is wrong")
        tab.screen(360, 740)
        picture(tab, "expired")
        tab.screen()
        tab.fill("Password", password)
        tab.press("Enter")
        tab.see_row("tokens", "laptop")

        tab.open(f"https://{SIBLING}/")
        equal(tab.js("localStorage.length + document.cookie"), "0")
        equal(tab.js(f"new Promise(done => {{ const socket = new WebSocket('wss://{HOST}{TAIL}'); socket.onopen = socket.onerror = event => done(event.type); }})"), "error")


def a_link_works_in_a_browser_with_another_or_an_ended_session() -> None:
    with open_tab() as tab:
        accept_invitation(tab, invite("nia", "--role", "admin"))
        earlier = tab.js("localStorage.getItem('flotilla.session')")
        link = invite("oli", "--role", "viewer", "--project", "shop")
        tab.open(link)  # as a link preview does
        tab.see("You are invited")
        tab.open("/ui/")
        tab.see("nia", within=".who")
        accept_invitation(tab, link)
        equal(reason(visit("GET", ACCOUNT, earlier)), "unknown_token")
        site.run("people", "rm", "oli")
        tab.see("Your session has ended")
        accept_invitation(tab, invite("oli", "--role", "viewer", "--project", "shop"))
        tab.open("/ui/people")
        tab.see("oli", within=".who")
        tab.see_no("nia", within="main")
        picture(tab, "people-as-viewer")


def a_click_counts_while_the_earlier_session_is_being_ended() -> None:
    with open_tab() as tab:
        accept_invitation(tab, invite("pia", "--role", "viewer", "--project", "shop"))
        earlier = tab.js("localStorage.getItem('flotilla.session')")
        tab.open(invite("quinn", "--role", "viewer", "--project", "shop"))
        tab.see("You are invited")
        tab.js(HOLD_LOGOUT)
        tab.click("Accept the invitation")
        tab.click("I have saved the password")
        tab.js("releaseLogout()")
        tab.see("quinn", within=".who")
        equal(reason(visit("GET", ACCOUNT, earlier)), "unknown_token")


def is_listening(port: int) -> bool:
    with contextlib.suppress(OSError):
        return bool(rig.ask(port, "GET", "/jwks").status == 200)
    return False


def sign_in_at_provider(tab: Tab, name: str) -> None:
    """The provider must ask for the account, although it remembers the last one."""
    tab.click("Continue with Company")
    for prompt in "login", "consent":
        tab.until(f"the provider asks for {prompt}", lambda prompt=prompt: tab.js(f"Boolean(document.querySelector('[name=prompt][value={prompt}]'))"))
        tab.js(f"for (const input of document.querySelectorAll('[required]')) input.value = {json.dumps(name)}; setTimeout(() => document.forms[0].submit())")


def a_provider_signs_in_the_people_who_were_added() -> str | None:
    folder = pathlib.Path(sys.argv[2]).resolve()
    if trouble := npm_clients.install(folder, "oidc_provider.js", lock=npm_clients.SOURCE / "oidc"):
        return str(trouble)
    (port,) = rig.free_ports(1)
    secret = base64.b64encode(b"\xfb\xff&= client").decode()
    provider = "people", "provider", "Company", "--issuer", f"http://127.0.0.1:{port}", "--client-id", "console"
    has(site.run(*provider, "--client-secret", secret, code=1), "secret:PATH")
    has(site.run(*provider[:4], "http://id.example.com", *provider[5:], code=1), "https URL")
    site.run(*provider, "--client-secret", "secret:oidc-client")
    check("nothing uses" not in site.run("secret", "set", "oidc-client", given=secret), "the client secret counts as unused")
    for name in "gus@example.com", "pia@example.com", "unverified@example.com":
        site.run("people", "set", name, "--role", "viewer", "--project", "*")
    with subprocess.Popen(["node", folder / "oidc_provider.js", str(port), f"{ORIGIN}/ui/signin", secret], stdout=subprocess.DEVNULL,
                          stderr=subprocess.DEVNULL) as process, contextlib.ExitStack() as stack:
        stack.callback(process.terminate)
        tab = stack.enter_context(open_tab())
        wait_until("oidc-provider listens", lambda: is_listening(port), 60, 0.2)
        tab.open("/ui/signin?state=forged&code=of-another-person")
        tab.see("was not started in this tab", "Continue with Company")
        for name, text in ("stranger@example.com", "has no access to this cluster"), ("unverified@example.com", "verified email address"):
            sign_in_at_provider(tab, name)
            tab.see(text)
        picture(tab, "provider")
        tab.open("/ui/account")
        sign_in_at_provider(tab, "Gus@example.com")
        tab.see("Your account", "gus@example.com", "Viewer")
        tab.click("Sign out")
        sign_in_at_provider(tab, "pia@example.com")
        tab.see("pia@example.com", within=".who")
        site.run("people", "provider", "Company", "--off")
        tab.see("Your session has ended")
    return None


CASES = [the_public_host_serves_strangers_only_the_sign_in, a_person_is_neither_local_nor_the_owner, no_other_route_gets_the_host,
         the_default_policy_adds_nothing_to_a_role, a_tokens_last_use_has_the_visitors_address,
         a_shell_ends_when_its_person_loses_the_project, a_shell_ends_when_its_token_expires,
         other_sites_cannot_send_requests, a_link_works_once_and_the_password_again, wrong_people_are_rejected, only_a_provider_is_removed_as_a_provider,
         a_token_never_has_more_rights_than_its_person, the_command_line_deploys_through_the_public_host, a_person_has_a_limited_number_of_tokens,
         removal_ends_tokens_shells_and_streams_and_the_audit_log_has_the_name, an_admin_invites_a_developer_who_gets_a_token_and_signs_in_again,
         a_link_works_in_a_browser_with_another_or_an_ended_session, a_click_counts_while_the_earlier_session_is_being_ended,
         a_provider_signs_in_the_people_who_were_added, people_cannot_remove_the_last_admin,
         the_host_has_the_gateways_address_lists_or_its_own, an_ordinary_tokens_shell_and_stream_end_when_its_policy_loses_the_project,
         a_restore_revives_nothing_in_a_cluster_with_people_and_warns_elsewhere, another_clusters_backup_brings_its_tokens_but_not_its_people]

if __name__ == "__main__":
    with SecuredNode(pathlib.Path(sys.argv[1]).resolve(), "gateway_tls") as site:
        browser.FLAGS.append(f"--host-resolver-rules=MAP *.example.com 127.0.0.1:{site.ports['gateway_tls']}, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
        files = certificate(site.fleet.root, "wildcard", others="DNS:*.example.com")
        trust = ssl.create_default_context(cafile=files["pem"])
        site.deploy("web", {"project": "shop", "run": RUN, "rollout": AT_ONCE, "route": f"{SIBLING}/*"})
        has(site.run("people", "host", HOST, code=1), "only if ACLs are enabled")
        site.enable_acls()
        site.run("certificate", "set", "*.example.com", "--cert", files["pem"], "--key", files["key"])
        site.run("people", "host", HOST)
        wait_until("the gateway serves the console", is_console_served)
        sys.exit(run_cases([case for case in CASES if not sys.argv[3:] or case.__name__ in sys.argv[3:]]))
