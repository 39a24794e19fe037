#!/usr/bin/env python3
"""Routes by scheme and by path pattern, and custom error pages, configured through the command line.

Usage: routes_test.py PROGRAM [CASE...]
"""

import http.server
import json
import pathlib
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates  # noqa: E402
import rig  # noqa: E402
from fleet_rig import Fleet  # noqa: E402
from gateway_rig import Origin  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
BROWSER = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"


def cli(*args, given=None, expected=0):
    done = subprocess.run([PROGRAM, *args, "--addr", f"127.0.0.1:{node.http}"], input=given, capture_output=True, text=True, timeout=60)
    check(done.returncode == expected, f"{args}: {done.returncode} {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


def apply(text, expected=0):
    """The service `app` responds with the path that it was asked for. Returns what the command printed."""
    return cli("gateway", "apply", "-f", "-", expected=expected,
               given=f"services:\n  app: {{upstreams: '127.0.0.1:{origin.port}'}}\n{text}")


def echo(request):
    path = request.split()[1]
    return b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s" % (404 if b"missing" in path else 200, len(path), path)


def get(path, host="shop.example", **headers):
    return rig.ask(node.gateway, "GET", path, headers={"Host": host, **headers})


def get_by_tls(path, *args):
    return subprocess.run(["curl", "-sk", "-H", "Host: shop.example", *args, f"https://127.0.0.1:{tls_port}{path}"],
                          capture_output=True, text=True, timeout=60).stdout


def a_route_with_a_scheme_redirects_http_and_leaves_https_alone():
    output = apply("routes:\n- {id: site, match: shop.example, to: app}\n"
                   "- {id: away, match: shop.example, scheme: http, redirect: {scheme: https, code: 301}}\n")
    check("both" not in output, output)
    wait_until("HTTP is redirected", lambda: get("/a").headers.get("Location") == "https://shop.example/a")
    wait_until("HTTPS is served", lambda: get_by_tls("/a") == "/a")
    check(get("/a", **{"X-Forwarded-Proto": "https"}).status == 301, "a client cannot claim HTTPS")
    output = cli("route", "explain", "GET", "https://shop.example/a")
    check("route away does not match: different scheme" in output and "Route site handles" in output, output)


def a_scheme_in_match_is_ignored_with_a_warning():
    for _ in range(2):
        output = apply("routes: [{id: old, match: [a.example, 'http://shop.example/*'], to: app}]")
        check("route old matches both HTTP and HTTPS" in output, output)
    wait_until("both schemes match", lambda: get("/b").text() == get_by_tls("/b") == "/b")


def patterns_match_segments_and_suffixes():
    apply("routes:\n- {match: /users/*/orders/*, to: app, rewrite: {prefix: /v2}}\n")
    cli("route", "add", "--path", "/*.js", "--service", "app")
    wait_until("a suffix matches at any depth", lambda: get("/a/b.js?v=1").text() == "/a/b.js?v=1")
    check(get("/users/7/orders/1").text() == "/v2/7/orders/1", "the rewrite replaces the part before the first star")
    check(get("/users/7/8/orders").status == get("/a.json").status == 404, "other paths have no route")
    check("must be a whole segment" in apply("routes: [{match: /a*b/c, to: app}]", 1), "the error shows the valid forms")


def patterns_see_the_normalized_path_and_a_prefix_wins_over_a_suffix():
    apply("routes: [{match: /*.js, to: app}, {match: /admin/*, to: app, allow: 192.0.2.0/24}]")
    wait_until("the file is in effect", lambda: get("/admin/a.js").status == 403)
    for path, status in (("/a%2Ejs", 200), ("/admin/../a.js", 200), ("/%61dmin/a.js", 403), ("/x/%2e%2e/admin/a.js", 403),
                         ("/x/..%2Fadmin/a.js", 400), ("/a.js/x/..", 404), ("/a.JS", 404), ("/a?b.js", 404)):
        check(get(path).status == status, f"{path}: {get(path).status}")


def a_service_file_takes_patterns_and_a_bare_host():
    apply("")
    fleet.deploy("web", route=["whole.example", "part.example/*/img/*.png"])
    fleet.wait_ready("web", 1)
    for host, path, is_routed in (("whole.example", "/", True), ("whole.example", "/a/b", True),
                                  ("part.example", "/a/img/b/c.png", True), ("part.example", "/a/img/c.gif", False)):
        wait_until(f"{host}{path}", lambda: (get(path, host).headers.get("X-Flotilla-Reason") != "no_route") == is_routed)


def browsers_get_the_nearest_error_page():
    large = f"<p>{'é' * 8000}</p>\n"
    apply(f"""  down: {{error_pages: {{5xx: <p>service</p>, 403: <p>service</p>}}}}
defaults:
  error_pages:
    404: |
      {large}
    4xx: <p>class</p>
    503: <p>default</p>
routes:
- {{match: /own, to: down, error_pages: {{5XX: <p>route</p>}}}}
- {{match: /down, to: down, error_pages: {{502: <p>other</p>}}}}
- {{match: /denied, to: down, allow: 192.0.2.0/24}}
- {{match: /gone, to: gone}}
- {{match: /missing, to: app}}
""")
    wait_until("the default page is served", lambda: get("/none", Accept=BROWSER).text() == large)
    wait_until("also over HTTP/2", lambda: get_by_tls("/none", "--http2", "-H", "Accept: text/html") == large)
    for path, status, page in (("/own", 503, "route"), ("/down", 503, "service"), ("/denied", 403, "service"),
                               ("/gone", 503, "default"), ("/../<b>", 400, "class")):
        got = get(path, Accept=BROWSER)
        check((got.status, got.text()) == (status, f"<p>{page}</p>"), f"{path}: {got.status} {got.text()}")
        check(got.headers["Content-Type"] == "text/html; charset=utf-8" and "X-Flotilla-Reason" in got.headers, got.headers)
    for accept in ("*/*", "application/json", "text/html;q=0.0, */*"):
        got = get("/none", Accept=accept)
        check(got.json()["error"] == "no_route" and got.headers["Vary"] == "Accept", f"{accept}: {got.headers}")
    check(get("/missing", Accept=BROWSER).text() == "/missing", "a service's own errors pass unchanged")
    check("No changes" in cli("gateway", "apply", "-f", "-", given=cli("gateway")), "the printed file has the same pages")
    for pages, message in (({"200": "<p>"}, "400 to 599"), ({"404": "404.html"}, "not a file name")):
        check(message in (output := apply(f"defaults: {{error_pages: {json.dumps(pages)}}}", 1)), output)


def apply_waits_until_a_new_cluster_has_its_feature_version() -> None:
    levels, applied_at = [1, 1, 1, 3], []

    class NewNode(http.server.BaseHTTPRequestHandler):
        """Raises its feature version after three status requests."""

        def do_GET(self) -> None:
            level = levels.pop(0) if len(levels) > 1 else levels[0]
            self.respond({"node": {"boot_count": 1}, "level": {"level": level, "newest": 3}})

        def do_PUT(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            applied_at.append(levels[0])
            self.respond({"changes": []})

        def respond(self, value: object) -> None:
            body = json.dumps(value).encode()
            self.wfile.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    with http.server.HTTPServer(("127.0.0.1", 0), NewNode) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        done = subprocess.run([PROGRAM, "apply", "-f", "-", "--addr", f"127.0.0.1:{server.server_port}"], input="routes: []\n",
                              capture_output=True, text=True, timeout=60)
        server.shutdown()
    check(done.returncode == 0 and applied_at == [3], f"{applied_at}: {done.stderr}")


CASES = [apply_waits_until_a_new_cluster_has_its_feature_version,
         a_route_with_a_scheme_redirects_http_and_leaves_https_alone, a_scheme_in_match_is_ignored_with_a_warning,
         patterns_match_segments_and_suffixes, patterns_see_the_normalized_path_and_a_prefix_wins_over_a_suffix,
         a_service_file_takes_patterns_and_a_bare_host, browsers_get_the_nearest_error_page]

if __name__ == "__main__":
    origin, ports = Origin(echo), rig.Ports()
    tls_port, = ports.take(1)

    def flags(_):
        files = certificates.certificate(fleet.root, "shop")
        return {"gateway_tls": f"127.0.0.1:{tls_port}", "tls_certificate": files["pem"], "tls_key": files["key"]}

    fleet = Fleet(PROGRAM, 1, flags)
    with fleet:
        node = fleet.nodes[0]
        status = rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES)
    sys.exit(status)
