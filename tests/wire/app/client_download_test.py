#!/usr/bin/env python3
"""The line from `context export` downloads the static client with curl, over TLS and without a token.

client_download_test.py FLOTILLA: prints TAP.
"""

import contextlib
import hashlib
import http.server
import json
import os
import pathlib
import platform
import shutil
import socket
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates  # noqa: E402
import limits  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
PLATFORM = f"Linux-{platform.machine()}"
ROUTE = f"/v1/flotilla/client/{PLATFORM}"
# The line may use no other programs: the shell, curl, and these of coreutils.
PROGRAMS = ("sh", "curl", "base64", "chmod", "head", "mktemp", "mv", "rm", "sha256sum", "uname")


def flotilla(*args: object) -> subprocess.CompletedProcess[str]:
    environment = {name: value for name, value in os.environ.items() if name not in ("FLOTILLA_ADDR", "FLOTILLA_CONTEXT", "FLOTILLA_TOKEN")}
    done = subprocess.run([PROGRAM, *map(str, args)], cwd=DIR, env={**environment, "XDG_CONFIG_HOME": str(DIR / "config")},
                          capture_output=True, text=True, timeout=120)
    check(done.returncode == 0, f"{args}: {done.stdout}{done.stderr}")
    return done


def exported_line() -> str:
    return str(json.loads(flotilla("context", "export", "--access", "deploy", "--json").stdout)["download"])


def supply(content: bytes) -> bytes:
    """Replaces the nodes' static client, as an upgrade of the package does."""
    CLIENT.parent.mkdir(parents=True, exist_ok=True)
    CLIENT.with_suffix(".new").write_bytes(content)
    CLIENT.with_suffix(".new").rename(CLIENT)
    return content


def download(line: str, expected: bytes | None, uname: str = "") -> str:
    """Runs the line in an empty directory, which must then hold the expected client or nothing. Returns the error output."""
    with tempfile.TemporaryDirectory(dir=DIR) as folder:
        tools, work = pathlib.Path(folder, "bin"), pathlib.Path(folder, "a user's directory")
        tools.mkdir()
        work.mkdir()
        for name in PROGRAMS:
            (tools / name).symlink_to(str(shutil.which(name)))
        if uname:
            (tools / "uname").unlink()
            (tools / "uname").write_text(f'#!/bin/sh\nset -- "$1" {uname}\n[ "$1" = -s ] && echo "$2" || echo "$3"\n')
            (tools / "uname").chmod(0o755)
        done = subprocess.run(["/bin/bash", "-c", line], cwd=work, env={"PATH": str(tools)}, capture_output=True, text=True, timeout=120)
        files = {path.name: path.is_file() and os.access(path, os.X_OK) and path.read_bytes() for path in work.iterdir()}
        check((done.returncode == 0, files) == ((False, {}) if expected is None else (True, {"flotilla": expected})),
              f"exit code {done.returncode}, files {list(files)}: {done.stdout}{done.stderr}")
        return done.stderr


def a_cluster_without_a_client_says_how_to_supply_one() -> None:
    errors = flotilla("context", "export", "--access", "deploy").stderr
    check("has no static client" in errors and str(CLIENT.parent) in errors, errors)
    errors = download(exported_line(), None)
    check(f"to {CLIENT} on each node" in errors, errors)


def the_line_has_no_token_and_works_after_an_upgrade() -> None:
    client = supply(os.urandom(3_000_001))
    done = flotilla("context", "export", "--access", "deploy")
    check(len(done.stdout.splitlines()) == 1 and done.stdout.startswith("flotilla-context:"), done.stdout)
    check(hashlib.sha256(client).hexdigest() in done.stderr and "Warning" not in done.stderr, done.stderr)
    [line] = [line for line in done.stderr.splitlines() if line.startswith("sh -c ")]
    check(line == exported_line(), "the line depends on the token")
    download(line, client)
    download(line, supply(os.urandom(3_000_001)))


def another_platform_is_named() -> None:
    other = "aarch64" if platform.machine() == "x86_64" else "x86_64"
    errors = download(exported_line(), None, uname=f"Linux {other}")
    check(f"Linux-{other} (it has: {PLATFORM})" in errors, errors)
    errors = download(exported_line(), None, uname="Darwin arm64")
    check("no client for Darwin-arm64" in errors and "macOS" in errors, errors)
    check(rig.ask(CLUSTER.nodes[0].http, "GET", "/v1/flotilla/client/..%2F..%2F..%2Fsecret").status == 404, "a path is served")


def a_corrupt_download_is_not_installed() -> None:
    class Corrupting(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = rig.ask(CLUSTER.nodes[0].http, "GET", self.path).body
            self.send_response(200)
            self.end_headers()
            self.wfile.write(body if self.path.endswith(".sha256") else body[:-1])

        def log_message(self, *_: object) -> None:
            pass

    with http.server.HTTPServer(("127.0.0.1", 0), Corrupting) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        script = exported_line().split(" 'https://")[0]
        errors = download(f"{script} http://127.0.0.1:{proxy.server_port}", None)
        proxy.shutdown()
    check("did NOT match" in errors, errors)


def a_server_of_another_ca_is_not_trusted() -> None:
    certificates.certificate(DIR, "other")
    with subprocess.Popen(["openssl", "s_server", "-quiet", "-www", "-cert", "other.pem", "-key", "other.key", "-accept",
                           f"127.0.0.1:{PORTS[3]}"], cwd=DIR, stderr=subprocess.DEVNULL) as server:
        try:
            wait_until("the server listens", lambda: socket.create_connection(("127.0.0.1", PORTS[3]))).close()
            errors = download(exported_line().split(" 'https://")[0] + f" https://127.0.0.1:{PORTS[3]}", None)
        finally:
            server.kill()
    check("curl: (60)" in errors, errors)


def downloads_are_limited_and_end_with_their_clients() -> None:
    client, port = supply(os.urandom(1024) * 16 * 1024), CLUSTER.nodes[0].http
    with contextlib.ExitStack() as stack:
        for _ in range(limits.value("CLIENT_DOWNLOADS_MAX")):
            stalled = stack.enter_context(socket.create_connection(("127.0.0.1", port), rig.ANSWER_S))
            stalled.sendall(f"GET {ROUTE} HTTP/1.1\r\nHost: a\r\n\r\n".encode())
            check(stalled.recv(12) == b"HTTP/1.1 200", "a download within the limit is rejected")
        check(rig.ask(port, "GET", ROUTE).status == 429, "a download beyond the limit is accepted")
        download(exported_line(), client)
    wait_until("the node serves downloads again", lambda: rig.ask(port, "HEAD", ROUTE).status == 200)


def the_line_passes_a_node_that_is_down() -> None:
    line = exported_line()
    CLUSTER.nodes[0].kill()
    download(line, supply(b"client"))


if __name__ == "__main__":
    PORTS = rig.free_ports(4)
    with tempfile.TemporaryDirectory(prefix="flotilla-test-") as temporary:
        DIR = pathlib.Path(temporary).resolve()
        CLIENT = DIR / "lib/flotilla/client" / ("flotilla-amd64" if platform.machine() == "x86_64" else "flotilla-arm64")
        (DIR / "bin").mkdir()
        certificates.certificate(DIR, "node", certificates.certificate(DIR, "ca"))
        flotilla("secret", "new", "secret")
        with rig.Cluster(shutil.copy(PROGRAM, DIR / "bin/flotilla"), start=False) as CLUSTER:
            for node, tls_port in zip(CLUSTER.nodes, PORTS):
                node.start(http_tls=f"127.0.0.1:{tls_port}", tls_certificate=DIR / "node.pem", tls_key=DIR / "node.key", secret_file=DIR / "secret")
            CLUSTER.wait_settled()
            flotilla("access", "init", "--save", "root.token", "--secret-file", "secret", "--addr", f"127.0.0.1:{CLUSTER.nodes[0].http}")
            flotilla("context", "add", "shop", "--addr", ",".join(f"https://127.0.0.1:{port}" for port in PORTS[:3]), "--token-file", "root.token",
                     "--ca-file", "ca.pem")
            status = rig.run_cases([a_cluster_without_a_client_says_how_to_supply_one, the_line_has_no_token_and_works_after_an_upgrade,
                                    another_platform_is_named, a_corrupt_download_is_not_installed, a_server_of_another_ca_is_not_trusted,
                                    downloads_are_limited_and_end_with_their_clients, the_line_passes_a_node_that_is_down])
    sys.exit(status)
