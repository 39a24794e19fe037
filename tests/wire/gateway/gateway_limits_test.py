#!/usr/bin/env python3
"""The gateway's limits hold at their values, and an error names each limit just past it. Output is TAP.

usage: gateway_limits_test.py FLOTILLA [CASE...]
"""

import itertools
import json
import pathlib
import socket
import subprocess
import sys
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from gateway_rig import OK, Gateway, Origin
import limits
import rig
from rig import check, wait_until

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
PEM = "-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----\n"
TIMEOUT_S = 120
FILE_NUMBERS = itertools.count()


def names(pattern: str, count: int) -> list[str]:
    return [pattern % number for number in range(1, count + 1)]


def route(**keys: object) -> dict:
    return {"routes": [{"match": "/*", "to": "app", **keys}]}


def cli(*args: str, given: str | None = None) -> subprocess.CompletedProcess:
    return subprocess.run([PROGRAM, *args, "--addr", f"127.0.0.1:{NODE.http}", "--timeout", str(TIMEOUT_S)], input=given,
                          capture_output=True, text=True, timeout=TIMEOUT_S)


def put(file: dict | str, query: str = "") -> rig.Answer:
    return rig.ask(NODE.http, "PUT", f"/v1/flotilla/gateway{query}", file if isinstance(file, str) else json.dumps(file),
                   timeout_s=TIMEOUT_S)


def serve(file: dict, **services: dict) -> None:
    """Applies the routes of `file` with the service "app" at ORIGIN, and waits until the gateway uses it."""
    marker = f"file-{next(FILE_NUMBERS)}.example"
    answer = put({"services": {"app": {"upstreams": f"127.0.0.1:{ORIGIN.port}"}, **services},
                  "routes": [*file.get("routes", []), {"match": marker, "redirect": "/done"}]})
    check(answer.status == 200, answer.text())
    wait_until("the gateway uses the file", lambda: request(host=marker).startswith(b"HTTP/1.1 302"))
    ORIGIN.take()


def request(*headers: str, path: str = "/", host: str = "shop.example", method: str = "GET", body: bytes = b"") -> bytes:
    head = "".join(f"{line}\r\n" for line in (f"{method} {path} HTTP/1.1", f"Host: {host}", *headers, ""))
    return GATEWAY.talk(head.encode() + body)


def curl_http2() -> str:
    """Returns the response's head and body."""
    return subprocess.run(["curl", "-sSi", "--http2-prior-knowledge", "-H", "Host: shop.example", f"http://127.0.0.1:{GATEWAY.port}/"],
                          capture_output=True, text=True, timeout=TIMEOUT_S, check=True).stdout


FILES: list[tuple[str, Callable[[int], dict]]] = [
    ("ROUTE_ID_MAX", lambda n: route(id="a" * n)),
    ("ROUTE_ID_MAX", lambda n: route(request={"remove": "a" * n})),
    ("ROUTE_MATCH_MAX", lambda n: route(match=names("shop%d.example", n))),
    ("ROUTE_PATH_MAX", lambda n: route(match="/".ljust(n, "a"))),
    ("ROUTE_SERVICE_MAX", lambda n: route(to="a" * n)),
    ("ROUTE_ITEMS_MAX", lambda n: route(to=names("s%d", n))),
    ("ROUTE_ITEMS_MAX", lambda n: route(headers=dict.fromkeys(names("h%d", n), "v"))),
    ("ROUTE_ITEMS_MAX", lambda n: route(query=dict.fromkeys(names("q%d", n), "v"))),
    ("ROUTE_ITEMS_MAX", lambda n: route(response={"set": dict.fromkeys(names("h%d", n), "v")})),
    ("ROUTE_ITEMS_MAX", lambda n: route(cors={"origins": "*", "headers": ", ".join(names("h%d", n))})),
    ("ROUTE_ORIGINS_MAX", lambda n: route(cors=names("https://shop%d.example", n))),
    ("ROUTE_MIRRORS_MAX", lambda n: route(mirror=names("s%d", n))),
    ("ROUTE_VALUE_MAX", lambda n: route(response={"set": {"h": "v" * n}})),
    ("ROUTE_BODY_MAX", lambda n: route(fallback={"status": 503, "body": "b" * n})),
    ("ROUTE_ERROR_PAGE_BYTES_MAX", lambda n: route(error_pages={"404": "<" * n})),
    ("POLICY_AT_MAX", lambda n: {"services": {"app": {"upstreams": names("127.0.0.1:%d", n)}}}),
    ("POLICY_AUTHORITIES_MAX", lambda n: {"services": {"app": {"tls": {"ca_pem": PEM.ljust(n, "\n")}}}}),
    ("POLICY_TCP_PORTS_MAX", lambda n: {"services": {f"s{port}": {"tcp": port} for port in range(1, n + 1)}}),
]


def lists_and_values_of_the_file_are_limited() -> None:
    for name, make in FILES:
        most = limits.value(name)
        answer = put(make(most), "?dry-run")
        check(answer.status == 200, f"{name}: {answer.text()[:300]}")
        answer = put(make(most + 1), "?dry-run")
        check(answer.status == 400 and str(most) in answer.text(), f"{name}: {answer.text()[:300]}")


def the_whole_configuration_is_limited() -> None:
    def pages(size: int) -> dict:
        """Eight services whose keys and encoded settings have `size` bytes in total."""
        overhead = 16  # the key (2), the header of the field (7), "404" with its length (4), and the length of the page (3)
        sizes = [size // 8 + (i < size % 8) - overhead for i in range(8)]
        return {"services": {f"s{i}": {"error_pages": {"404": "<" * page}} for i, page in enumerate(sizes)}}

    for name, make, shown in (
            ("GATEWAY_FILE_MAX", lambda n: "routes: []\n#".ljust(n), "8 MiB"),
            ("TRAFFIC_BYTES_MAX", pages, "4 MiB"),
            ("TRAFFIC_ROUTES_MAX", lambda n: {"routes": [{"match": path, "to": "a"} for path in names("/%d", n)]}, "16384 routes"),
            ("TRAFFIC_POLICIES_MAX", lambda n: {"services": dict.fromkeys(names("s%d", n), {"timeout": "1s"})}, "16384 services")):
        answer = put(make(limits.value(name) + 1))
        check(answer.status >= 400 and shown in answer.text(), f"{name}: {answer.text()[:300]}")
        answer = put(make(limits.value(name)))
        check(answer.status == 200, f"{name}: {answer.text()[:300]}")
        check(put({}).status == 200, "the configuration is cleared")


def the_last_host_origin_and_destination_work() -> None:
    hosts = names("shop%d.example", limits.value("ROUTE_MATCH_MAX"))
    origins = names("https://web%d.example", limits.value("ROUTE_ORIGINS_MAX"))
    headers = names("X-Header-%0100d", limits.value("ROUTE_ITEMS_MAX"))
    to = {**dict.fromkeys(names("s%d", limits.value("ROUTE_ITEMS_MAX") - 1), 0), "app": 1}
    serve(route(id="many", match=hosts, to=to, cors={"origins": origins, "headers": headers, "expose": headers}))
    answer = request(f"Origin: {origins[-1]}", host=hosts[-1]).decode()
    check(answer.endswith("ok") and f"Allow-Origin: {origins[-1]}\r\n" in answer and f"{headers[-1]}\r\n" in answer, answer[:500])
    answer = request(f"Origin: {origins[-1]}", "Access-Control-Request-Method: GET", method="OPTIONS", host=hosts[-1]).decode()
    check(f"Allow-Headers: {', '.join(headers)}\r\n" in answer, answer[:500])
    check(cli("route", "ls").stdout.count("... (see --json)") == 2, cli("route", "ls"))
    answer = put(cli("gateway").stdout, "?dry-run")
    check(answer.json().get("changes") == [], f"the printed file differs: {answer.text()[:500]}")


def many_and_long_headers_reach_instances_mirrors_and_clients() -> None:
    values = {**dict.fromkeys(names("x-h%d", limits.value("ROUTE_ITEMS_MAX") - 2), "v"),
              **dict.fromkeys(("x-long", "x-longer"), "v" * limits.value("ROUTE_VALUE_MAX"))}
    mirror = Origin()
    mirrors = names("m%d", limits.value("ROUTE_MIRRORS_MAX"))
    serve(route(request={"set": values}, response={"set": values}, mirror={**dict.fromkeys(mirrors, "0%"), mirrors[-1]: "100%"}),
          **{mirrors[-1]: {"upstreams": f"127.0.0.1:{mirror.port}"}})
    texts = [request().decode(), curl_http2()]
    wait_until("the mirror has both copies", lambda: len(mirror.requests) == 2)
    for text in texts + [seen.decode() for seen in ORIGIN.take()[0] + mirror.requests]:
        check(all(f"\n{name}: {value}\n" in text.replace("\r", "") for name, value in values.items()), text[:500])


def an_http2_instance_gets_many_headers() -> None:
    values = dict.fromkeys(names("x-h%d", 150), "v")
    serve({"routes": [{"match": "shop.example", "to": "self", "request": {"set": values}, "rewrite": {"host": "inner.example"}},
                      {"match": "inner.example", "to": "app"}]}, self={"upstreams": f"127.0.0.1:{GATEWAY.port}", "protocol": "h2"})
    check(request().endswith(b"ok") and b"x-h150: v\r\n" in ORIGIN.take()[0][0], "the last header arrives")


def large_fallback_bodies_and_error_pages_arrive_whole() -> None:
    body = "b" * limits.value("ROUTE_BODY_MAX")
    page = "<" * limits.value("ROUTE_ERROR_PAGE_BYTES_MAX")
    serve({"routes": [{"match": "/", "to": "absent", "fallback": {"status": 200, "body": body}},
                      {"match": "/page", "to": "absent", "error_pages": {"503": page}}]})
    check(request().endswith(f"\r\n\r\n{body}".encode()) and curl_http2().endswith(f"\n\n{body}"), "the fallback")
    check(request("Accept: text/html", path="/page").endswith(f"\r\n\r\n{page}".encode()), "the page")


def mirrored_bodies_are_limited() -> None:
    mirror = Origin()
    most = limits.value("MIRROR_BODY_MAX")
    serve(route(mirror="copy"), copy={"upstreams": f"127.0.0.1:{mirror.port}"})
    for size in (most + 1, most):
        check(rig.ask(GATEWAY.port, "PUT", "/", b"b" * size, {"Host": "shop.example"}).status == 200, size)
    wait_until("the mirror has a copy", lambda: mirror.requests)
    check([len(seen.partition(b"\r\n\r\n")[2]) for seen in mirror.requests] == [most], "only the smaller body is mirrored")


def requests_and_responses_are_limited() -> None:
    def with_trailer(size: int) -> bytes:
        return request("Transfer-Encoding: chunked", method="PUT", body=b"0\r\n" + b"X: ".ljust(size - 4, b"v") + b"\r\n\r\n")

    def with_response_headers(count: int) -> bytes:
        ORIGIN.answer = lambda _: OK.replace(b"\r\n", b"\r\n" + b"Set-Cookie: a=b\r\n" * (count - 1), 1)
        answer = request()
        ORIGIN.answer = lambda _: OK
        return answer

    serve(route(body_max=100))
    for name, send, status in (
            ("HTTP1_START_LINE_MAX", lambda n: request(path="/".ljust(n - len("GET  HTTP/1.1"), "a")), 414),
            ("HTTP1_FIELD_BLOCK_MAX", lambda n: request("Cookie: ".ljust(n - len("Host: shop.example\r\n\r\n\r\n"), "a")), 431),
            ("HTTP1_FIELD_COUNT_MAX", lambda n: request(*names("X-%d: v", n - 1)), 431),
            ("HTTP1_FIELD_COUNT_MAX", with_response_headers, 502),
            ("HTTP1_TRAILER_BLOCK_MAX", with_trailer, 431)):
        most = limits.value(name)
        check(send(most).endswith(b"ok"), name)
        answer = send(most + 1).decode()
        check(answer.startswith(f"HTTP/1.1 {status}") and f"the limit is {most}" in answer, f"{name}: {answer}")
    answer = request("Content-Length: 101", method="PUT", body=b"b" * 101)
    check(b"the limit is 100 bytes" in answer, answer)


def all_tcp_ports_open_and_are_handed_over_in_an_upgrade() -> None:
    def listening() -> dict[int, str]:
        """Maps the ports to the inodes of their listening sockets."""
        rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:]]
        return {port: row[9] for row in rows if row[3] == "0A" and (port := int(row[1][-4:], 16)) in PORTS}

    done = subprocess.run(NODE.arguments(gateway_tcp=f"{TCP_FLAG},1"), capture_output=True, text=True, timeout=TIMEOUT_S)
    check(done.returncode != 0 and f"1 to {len(PORTS)} ports" in done.stderr, done.stderr)
    serve({}, **{f"s{port}": {"tcp": port, "upstreams": f"127.0.0.1:{ORIGIN.port}"} for port in PORTS})
    wait_until("all ports are open", lambda: len(listening()) == len(PORTS))
    check(cli("gateway", "ports").stdout.count(" open ") == len(PORTS), "all ports are listed")
    before = listening()
    old, NODE.process = NODE.process, None
    NODE.start(take_over="true", gateway_tcp=TCP_FLAG)
    check(old.wait(TIMEOUT_S) == 0, NODE.log()[-2000:])
    check(listening() == before, "the new process has the same sockets")
    with socket.create_connection(("127.0.0.1", PORTS[-1]), TIMEOUT_S) as conn:
        conn.sendall(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        check(conn.recv(len(OK), socket.MSG_WAITALL) == OK, "the last port works")


CASES = [
    lists_and_values_of_the_file_are_limited,
    the_whole_configuration_is_limited,
    the_last_host_origin_and_destination_work,
    many_and_long_headers_reach_instances_mirrors_and_clients,
    an_http2_instance_gets_many_headers,
    large_fallback_bodies_and_error_pages_arrive_whole,
    mirrored_bodies_are_limited,
    requests_and_responses_are_limited,
    all_tcp_ports_open_and_are_handed_over_in_an_upgrade,
]

if __name__ == "__main__":
    PORTS = rig.free_ports(limits.value("GATEWAY_PORT_RANGES_MAX"))
    TCP_FLAG = "127.0.0.1:" + ",".join(map(str, PORTS))
    ORIGIN = Origin()
    with Gateway(PROGRAM, gateway_tcp=TCP_FLAG, edges=1) as GATEWAY:
        NODE = GATEWAY.node
        sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]]))
