#!/usr/bin/env python3
"""The oauth2-proxy recipe of the authentication guide works, with oidc-provider (npm) and curl as the browser. Output is TAP.

usage: NODE_PATH=FOLDER oauth2_proxy_witness.py FLOTILLA OAUTH2_PROXY

Only addresses are replaced in the guide's files, and sessions are refreshed sooner.
"""

import contextlib
import os
import pathlib
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from typing import NamedTuple

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))
import certificates  # noqa: E402
from gateway_rig import OK, Gateway, Origin  # noqa: E402
import manual  # noqa: E402
from rig import ask, check, free_ports, run_cases, wait_until  # noqa: E402

PROGRAM, OAUTH2_PROXY = sys.argv[1:3]
WIKI = "https://wiki.example.com"
FILES = {block.file: block.text for block in manual.blocks("docs/guides/authentication.md", "Single sign-on")}
SWITCHED = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"


class Page(NamedTuple):
    status: int
    url: str
    text: str  # with the headers of all responses


def visit(browser: str, url: str, *options: str) -> Page:
    jar = folder / f"{browser}.cookies"
    printed = subprocess.run(["curl", "-siL", "-m", "60", "--noproxy", "*", "-b", jar, "-c", jar, "--cacert", site["pem"], "--connect-to",
                              f"wiki.example.com:443:127.0.0.1:{tls_port}", "-w", "\n%{http_code} %{url_effective}", *options, url],
                             capture_output=True, text=True).stdout
    text, _, last = printed.rpartition("\n")
    return Page(int(last[:3]), last[4:], text)


def log_in(user: str, target: str = "/") -> Page:
    page = visit(user, WIKI + target)
    check(page.url.startswith(f"{issuer}/interaction/"), f"the login page: {page}")
    page = visit(user, page.url, "-d", f"prompt=login&login={user}&password=any")
    return visit(user, page.url, "-d", "prompt=consent")


def is_up(port: int, path: str) -> bool:
    with contextlib.suppress(OSError):
        return ask(port, "GET", path).status == 200
    return False


@contextlib.contextmanager
def started(command: list, port: int, path: str, **variables: str) -> Iterator[subprocess.Popen]:
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, env={**os.environ, **variables}) as process:
        try:
            wait_until(f"{command[0]} listens", lambda: is_up(port, path), 60, 0.2)
            yield process
        finally:
            process.terminate()


def a_browser_logs_in_and_returns_to_its_page() -> None:
    page = log_in("anna@example.com", "/pages/a%20b?x=1&y=2")
    check(page[:2] == (200, f"{WIKI}/pages/a%20b?x=1&y=2"), page)
    (seen,), _ = wiki.take()
    for line in (b"X-Auth-Subject: anna@example.com\r\n", b"X-Auth-Request-Email: anna@example.com\r\n", b"X-Auth-Request-Groups: group-0-",
                 b"group-99-", b"_oauth2_proxy_1="):
        check(line in seen, f"{line!r} is not in {seen!r}")


def a_session_serves_uploads_and_websockets_and_is_refreshed() -> None:
    user = "ben@example.com"
    log_in(user)
    wiki.take()
    check(visit(user, f"{WIKI}/upload", "-d", "text=hello", "-H", "X-Auth-Request-Email: forged").status == 200, "the upload")
    (seen,), _ = wiki.take()
    check(seen.endswith(b"text=hello") and b"forged" not in seen, seen)
    check(visit(user, f"{WIKI}/live", "--http1.1", "-H", "Connection: Upgrade", "-H", "Upgrade: websocket").status == 101, "the WebSocket")
    wait_until("the session is refreshed", lambda: "set-cookie: _oauth2_proxy_1=" in visit(user, WIKI).text.lower(), pause_s=0.5)
    check(visit(user, WIKI)[:2] == (200, f"{WIKI}/"), "the refreshed session is valid")
    visit(user, f"{WIKI}/oauth2/sign_out", "--no-location")
    check(visit(user, WIKI, "--no-location").status == 302, "the session has ended")


def nobody_else_reaches_the_service() -> None:
    wiki.take()
    check((page := log_in("eve@other.example")).status == 403, page)
    check(visit("script", WIKI, "-H", "Accept: application/json").status == 401, "a script gets no redirect")
    for path in ("/", "/ping", "/ready", "/robots.txt", "/oauth2/../secret", "/oauth2/..%2fsecret"):
        page = visit("stranger", WIKI + path, "--no-location", "--path-as-is", "-H", "X-Auth-Request-Email: anna@example.com",
                     "-H", "X-Forwarded-Uri: /ping", "-b", "_oauth2_proxy=forged")
        check(page.status in (302, 400), f"{path}: {page}")
    proxy.terminate()
    proxy.wait()
    check(visit("anna@example.com", WIKI).status == 503, "without oauth2-proxy, requests are rejected")
    check(wiki.take()[0] == [], "a request reached the service")


with contextlib.ExitStack() as stack:
    folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
    issuer_port, proxy_port, tls_port = free_ports(3)
    issuer, site = f"http://127.0.0.1:{issuer_port}", certificates.certificate(folder, "site", others="DNS:wiki.example.com")
    wiki = Origin(lambda request: SWITCHED if b"Upgrade: websocket" in request else OK)
    files = {name: text.replace(":4180", f":{proxy_port}").replace("https://login.example.com/realms/shop", issuer)
             for name, text in FILES.items()}
    (folder / "oauth2-proxy.cfg").write_text(files["oauth2-proxy.cfg"])
    stack.enter_context(started(["node", HERE / "oauth2_proxy_program.js", str(issuer_port)], issuer_port, "/jwks"))
    proxy = stack.enter_context(started([OAUTH2_PROXY, "--config", folder / "oauth2-proxy.cfg", "--cookie-refresh=3s"], proxy_port, "/ping",
                                        OAUTH2_PROXY_CLIENT_SECRET="test", OAUTH2_PROXY_COOKIE_SECRET=os.urandom(16).hex()))
    gateway = stack.enter_context(Gateway(PROGRAM, gateway_tls=f"127.0.0.1:{tls_port}", tls_certificate=site["pem"], tls_key=site["key"]))
    gateway.cluster.wait_settled()
    gateway.serve("wiki", wiki.port)
    gateway.configure(files["sso.yaml"])
    wait_until("the route is protected", lambda: visit("probe", WIKI, "--no-location").status == 302)
    wiki.take()
    wiki.ends = True
    result = run_cases([a_browser_logs_in_and_returns_to_its_page, a_session_serves_uploads_and_websockets_and_is_refreshed,
                        nobody_else_reaches_the_service])
sys.exit(result)
