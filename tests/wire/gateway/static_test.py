#!/usr/bin/env python3
"""Static sites as deployed services, seen by curl and by a browser. static_test.py PROGRAM [CASE...]."""

import concurrent.futures
import contextlib
import gzip
import hashlib
import json
import os
import pathlib
import pwd
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import browser  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from fleet_rig import Fleet, can_isolate  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = sys.argv[1]
OWNER = pwd.getpwnam("daemon")
AT_ONCE = {"healthy": "0s", "watch": "0s"}
CANARY = {"steps": ["50% for 10m"], "healthy": "0s", "watch": "0s"}
PAGE = "Accept: text/html,*/*;q=0.8"
SCRIPT = b"console.log('tea');\n" * 100
LARGE_BYTES = 64 << 20
FILES = {"index.html": "home", "about.html": "about", "guide/index.html": "guide", "no-index/a.txt": "a", "empty.txt": "",
         "digits.txt": "0123456789", "茶 #1.txt": "tea", "app.js": SCRIPT, "app.js.gz": gzip.compress(SCRIPT), "app.js.br": "brotli",
         "main.3f2a9c1b.css": "", "report-20240101.pdf": "", "assets/a.mjs": "", "assets/a.html": "", "a.wasm": "", "A.SVG": "", "a.unknown": "",
         ".env": "private", ".git-data/config": "private", "guide/.draft": "private", ".well-known/security.txt": "contact",
         "flotilla.yaml": "private"}


def flotilla(fleet, *args, code=0, text=""):
    done = subprocess.run([PROGRAM, *args, "--addr", f"127.0.0.1:{fleet.any().http}"], input=text, text=True, timeout=180,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    check(done.returncode == code, f"{args}: {done.stdout}")
    return done.stdout


def write_site(fleet, name, files):
    directory = fleet.root / "sites" / name
    shutil.rmtree(directory, ignore_errors=True)
    for path, content in files.items():
        (directory / path).parent.mkdir(parents=True, exist_ok=True)
        (directory / path).write_bytes(content if isinstance(content, bytes) else content.encode())
    return directory


def deploy(fleet, name, directory, *args, **keys):
    file = {"name": name, "static": True, "dir": str(directory), "route": f"{name}.test", "rollout": AT_ONCE, **keys}
    if fleet is FLEET:  # wait_served lists the instances as a Consul client
        file["stop"] = {"delay": "0s"}
    flotilla(fleet, "deploy", "-", *args, text=json.dumps({key: value for key, value in file.items() if value is not None}))


def curl(name, path, *headers, node=0, options=()):
    """Returns the response, with header names in lower case."""
    done = subprocess.run(["curl", "-q", "-sSi", "--noproxy", "*", "--path-as-is", "-H", f"Host: {name}.test",
                           *(word for header in headers for word in ("-H", header)), *options,
                           f"http://127.0.0.1:{FLEET.nodes[node].gateway}{path}"], capture_output=True, timeout=120, check=False)
    check(done.returncode == 0, f"curl {path}: {done.stderr}")
    head, _, body = done.stdout.partition(b"\r\n\r\n")
    status, *lines = head.decode().split("\r\n")
    return rig.Answer(int(status.split()[1]), {key.lower(): value for key, value in (line.split(": ", 1) for line in lines)}, body)


def expect(name, path, status, body=None, *headers, **more):
    answer = curl(name, path, *headers, **more)
    check(answer.status == status and body in (None, answer.text()), f"{path} {headers}: {answer.status} {answer.headers} {answer.text()[:200]}")
    return answer.headers


def wait_served(name, count, path="/"):
    """Waits until every node knows just the instances of the stable release."""
    instances = FLEET.wait_ready(name, count)
    for number, node in enumerate(FLEET.nodes):
        wait_until("the node knows the instances", lambda: set(node.registered(name)) == {one["id"] for one in instances}, 60)
        wait_until("the node serves the site", lambda: curl(name, path, node=number).status == 200, 60)
    return instances


def deploy_files():
    directory = write_site(FLEET, "files", FILES)
    (FLEET.root / "outside.txt").write_text("private")
    (directory / "latest").symlink_to("guide")
    (directory / "absolute.txt").symlink_to(FLEET.root / "outside.txt")
    (directory / "relative.txt").symlink_to("../../../outside.txt")
    deploy(FLEET, "files", directory, static={"spa": True, "immutable": "/assets"}, scale=2, place={"per_node": 1})
    wait_served("files", 2)


def paths_lead_to_files_and_pages():
    for path, body in (("/", "home"), ("/about", "about"), ("/guide/?x=1", "guide"), ("/latest/", "guide"), ("/empty.txt", ""),
                       ("/%E8%8C%B6%20%231.txt", "tea"), ("/.well-known/security.txt", "contact")):
        expect("files", path, 200, body)
    check(expect("files", "/guide?x=1", 301)["location"] == "./guide/?x=1", "the redirect")
    check(expect("files", "/", 405, options=["-d", "x"])["allow"] == "GET, HEAD", "the methods")
    head = expect("files", "/digits.txt", 200, "", options=["-I"])
    check(head["content-length"] == "10" and head["etag"] == expect("files", "/digits.txt", 200)["etag"], head)


def types_and_cache_headers_follow_the_name():
    for path, kind, is_immutable in (("/", "text/html; charset=utf-8", False), ("/app.js", "text/javascript; charset=utf-8", False),
                                     ("/main.3f2a9c1b.css", "text/css; charset=utf-8", True), ("/report-20240101.pdf", "application/pdf", False),
                                     ("/assets/a.mjs", "text/javascript; charset=utf-8", True), ("/assets/a.html", "text/html; charset=utf-8", False),
                                     ("/a.wasm", "application/wasm", False), ("/A.SVG", "image/svg+xml", False),
                                     ("/a.unknown", "application/octet-stream", False)):
        headers = expect("files", path, 200)
        check((headers["content-type"], headers["cache-control"]) == (kind, "max-age=31536000, immutable" if is_immutable else "no-cache"),
              f"{path}: {headers}")


def the_fallback_serves_pages_but_never_a_missing_script():
    for path, *headers in (("/orders/7",), ("/no-index/", PAGE), ("/users/jane.doe", PAGE), ("/assets/gone", PAGE)):
        check(expect("files", path, 200, "home", *headers)["cache-control"] == "no-cache", path)
    for path, *headers in (("/assets/gone.js",), ("/gone.js", PAGE), ("/gone.xyz",), ("/module", "Sec-Fetch-Dest: script"),
                           ("/api/orders", "Accept: application/json")):
        check(expect("files", path, 404, None, *headers)["cache-control"] == "no-store", path)


def dot_files_and_files_outside_the_directory_are_not_served():
    port = int(FLEET.wait_ready("files", 2)[0]["address"].rpartition(":")[2])
    for path in ("/.env", "/%2eenv", "/.git-data/config", "/guide/.draft", "/guide%2f.draft", "/flotilla.yaml", "//flotilla.yaml", "/absolute.txt",
                 "/relative.txt", "/../../../outside.txt", "/.well-known/../.env", "/%2e%2e%2findex.html", "/index.html%00", "/%zz",
                 "/" + "a" * 300 + ".txt", "/a" * 3000):
        for answer in (curl("files", path), rig.ask(port, "GET", path)):
            check(answer.status in (400, 404), f"{path[:80]}: {answer.status} {answer.text()}")


def all_instances_agree_on_etags():
    ports = [int(one["address"].rpartition(":")[2]) for one in FLEET.wait_ready("files", 2)]
    etag, = {rig.ask(port, "GET", "/digits.txt").headers["ETag"] for port in ports}
    for node, header in ((0, etag), (1, f'"other", W/{etag}')):
        check(expect("files", "/digits.txt", 304, "", f"If-None-Match: {header}", node=node)["etag"] == etag, header)
    expect("files", "/digits.txt", 200, "0123456789", 'If-None-Match: "other"')
    expect("files", "/digits.txt", 206, "89", "Range: bytes=8-", f"If-Range: {etag}")
    expect("files", "/digits.txt", 200, "0123456789", "Range: bytes=8-", 'If-Range: "other"')
    expect("files", "/digits.txt", 206, "89", "Range: bytes=8-", f'If-Match: "other", {etag}')
    for other in ('"other"', f"W/{etag}"):
        expect("files", "/digits.txt", 412, "", "Range: bytes=8-", f"If-Match: {other}")


def one_range_is_served():
    for wanted, body, positions in (("2-4", "234", "2-4"), ("7-", "789", "7-9"), ("-2", "89", "8-9"), ("-99", "0123456789", "0-9"),
                                    ("9-" + "9" * 30, "9", "9-9")):
        check(expect("files", "/digits.txt", 206, body, f"Range: bytes={wanted}")["content-range"] == f"bytes {positions}/10", wanted)
    for wanted in ("10-", "-0"):
        check(expect("files", "/digits.txt", 416, "", f"Range: bytes={wanted}")["content-range"] == "bytes */10", wanted)
    for ignored in ("bytes=0-1,4-5", "bytes=5-2", "bytes=-", "lines=1-2"):
        expect("files", "/digits.txt", 200, "0123456789", f"Range: {ignored}")


def precompressed_files_go_to_clients_that_accept_them():
    etags = set()
    for accepted, coding, body in (("gzip, br", "br", b"brotli"), ("GZIP, br;q=0", "gzip", FILES["app.js.gz"]), ("zstd", None, SCRIPT)):
        answer = curl("files", "/app.js", f"Accept-Encoding: {accepted}")
        check(answer.body == body and answer.headers.get("content-encoding") == coding and answer.headers["vary"] == "Accept-Encoding"
              and answer.headers["content-type"].startswith("text/javascript"), f"{accepted}: {answer.headers}")
        etags.add(answer.headers["etag"])
    check(len(etags) == 3, etags)


def a_site_below_a_base_path_has_its_own_error_page():
    deploy(FLEET, "docs", write_site(FLEET, "docs", {"index.html": "docs", "404.html": "lost"}), static={"base": "/v2/"}, route="docs.test/v2/*")
    wait_served("docs", 1, "/v2/")
    check(expect("docs", "/v2", 301)["location"] == "./v2/", "the redirect")
    expect("docs", "/v2/index.html", 200, "docs")
    expect("docs", "/v2/orders/7", 404, "lost", PAGE, "Range: bytes=0-1", "If-None-Match: *")
    FLEET.remove("docs")


def clients_that_do_not_read_a_large_file_cost_no_memory():
    def anonymous_kib():
        return int(re.search(r"RssAnon:\s*(\d+)", pathlib.Path(f"/proc/{instance['pid']}/status").read_text())[1])

    content = os.urandom(4099) * (LARGE_BYTES // 4099)
    deploy(FLEET, "large", write_site(FLEET, "large", {"index.html": "", "film.mp4": content}))
    instance, = wait_served("large", 1)
    before = anonymous_kib()
    with contextlib.ExitStack() as stack:
        for _ in range(10):
            client = stack.enter_context(socket.create_connection(("127.0.0.1", int(instance["address"].rpartition(":")[2])), 60))
            client.sendall(b"GET /film.mp4 HTTP/1.1\r\nHost: large\r\n\r\n")
            check(client.recv(12) == b"HTTP/1.1 200", "the download does not begin")
        check(curl("large", "/film.mp4", "Range: bytes=5001-").body == content[5001:], "the content differs")
        check(anonymous_kib() - before < LARGE_BYTES // 1024 // 8 or rig.IS_THREAD_CHECKED, f"{before} KiB have become {anonymous_kib()} KiB")
    FLEET.remove("large")


def mistakes_in_the_service_file_are_explained():
    for keys, text in (("static: true", 'needs "dir"'), ("static: true\ndir: .\nrun: x", "only one"), ("static: false\ndir: .", "required"),
                       ("static: true\ndir: .\nlisten: none", "not allowed"), ("static: {base: '/a;b'}\ndir: .", "such as /assets")):
        output = flotilla(FLEET, "deploy", "-", "--check", code=1, text=f"name: site\n{keys}\n")
        check(text in output, output)


def application(version):
    """The files that a bundler would make: a page, its script, and a script that is loaded by a click."""
    main, lazy = f"main.{hashlib.sha256(version.encode()).hexdigest()[:12]}.js", f"lazy-Bx_9aZ{version}.js"
    return {"index.html": f'<!doctype html><link rel="icon" href="data:,"><script type="module" src="/{main}"></script><p></p><button>More</button>',
            main: f"""const p = document.querySelector('p'); p.textContent = `{version} at ${{location.pathname}}`;
                      document.querySelector('button').onclick = async () => p.textContent = (await import('/{lazy}')).text;""",
            lazy: f"export const text = 'more of {version}';", f"only-{version}.txt": version}


def begin_canary(name, version, **keys):
    deploy(FLEET, name, write_site(FLEET, name, application(version)), "--detach", rollout=CANARY, **keys)


def clients_without_cookies_lose_no_request_during_a_canary():
    def visit(node):
        def get(path):
            answer = rig.ask(node.gateway, "GET", path, headers={"Host": "load.test"}, timeout_s=60)
            check(answer.status == 200, f"{path}: {answer.status} {answer.text()}")
            return answer.text()

        while not ended.is_set():
            lazy = re.search(r"import\('(.*?)'", get(re.search(r'src="(.*?)"', get("/"))[1]))[1]
            visits.append(get(lazy)[-4:-2])

    def seen(version, count):
        for visitor in visitors:
            if visitor.done():
                visitor.result()
        return visits.count(version) >= count

    deploy(FLEET, "load", write_site(FLEET, "load", application("v1")), scale=2)
    wait_served("load", 2)
    old_etag = expect("load", "/", 200)["etag"]
    ended, visits = threading.Event(), []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        visitors = [pool.submit(visit, node) for node in FLEET.nodes]
        try:
            begin_canary("load", "v2", scale=2)
            wait_until("the canary has visitors", lambda: seen("v2", 50), 120)
            expect("load", "/in-neither.js", 404)
            flotilla(FLEET, "promote", "load")
            wait_served("load", 2)
        finally:
            ended.set()
    for visitor in visitors:
        visitor.result()
    expect("load", "/", 200, application("v2")["index.html"], f"If-None-Match: {old_etag}")
    expect("load", "/lazy-Bx_9aZv1.js", 200)
    expect("load", "/only-v1.txt", 404)
    FLEET.remove("load")


def an_open_page_loads_its_scripts_after_two_more_releases():
    if browser.PROGRAM is None:
        return "Chromium is not installed"

    def release(version):
        deploy(FLEET, "app", write_site(FLEET, "app", application(version)), static={"spa": True}, route="/*")
        wait_served("app", 1)

    release("v1")
    with browser.Browser(f"http://127.0.0.1:{FLEET.nodes[0].gateway}") as page:
        page.open("/orders/7")
        page.see("v1 at /orders/7")
        release("v2")
        release("v3")
        page.click("More")
        page.see("more of v1")
        page.open("/orders/7")
        page.see("v3 at /orders/7")
    FLEET.remove("app")
    return None


def files_of_a_release_that_was_not_static_stay_private():
    deploy(FLEET, "was", write_site(FLEET, "was", {"key.3f2a9c1b.json": "private"}), static=None, run="exec sleep 999", listen="none", route=None)
    deploy(FLEET, "was", write_site(FLEET, "was", {"index.html": ""}))
    wait_served("was", 1)
    expect("was", "/key.3f2a9c1b.json", 404)
    FLEET.remove("was")


def a_restarted_node_still_needs_the_files_of_earlier_releases():
    """A node deletes a directory that it has not needed for an hour, and restores a missing directory that it needs."""
    with Fleet(PROGRAM, 1) as fleet:
        node = fleet.nodes[0]
        for version in ("v1", "v2"):
            deploy(fleet, "site", write_site(fleet, "site", {**application(version), "index.html": "home"}))
        pid = wait_other_process(fleet, None)
        earlier, = node.directory.glob("releases/*/only-v1.txt")
        node.kill()
        earlier.parent.rename(earlier.parent.with_name("moved"))
        node.start()
        wait_until("the node unpacks the earlier release", earlier.exists, 60)
        check(wait_other_process(fleet, None) == pid, "the file server was replaced")


# ---- a node that was started as root ----

def install(fleet, program):
    """Replaces the binary in a directory that only the node's user can enter."""
    directory = fleet.root / "bin"
    directory.mkdir(mode=0o700, exist_ok=True)
    os.chown(directory, OWNER.pw_uid, OWNER.pw_gid)
    (directory / "flotilla").unlink(missing_ok=True)
    fleet.nodes[0].program = shutil.copy(program, directory / "flotilla")


@contextlib.contextmanager
def owned_node(program):
    fleet = Fleet(PROGRAM, 1)
    fleet.start_at_once = False
    with fleet:
        fleet.root.chmod(0o755)
        fleet.nodes[0].directory.mkdir(mode=0o700)
        os.chown(fleet.nodes[0].directory, OWNER.pw_uid, OWNER.pw_gid)
        install(fleet, program)
        fleet.nodes[0].limited_as = PROGRAM
        fleet.start()
        yield fleet


def upgrade(fleet):
    """As a reload does: the old spawner stays."""
    node = fleet.nodes[0]
    install(fleet, PROGRAM)
    before, node.process = node.process, None
    node.start(["setpriv", f"--reuid={OWNER.pw_uid}", f"--regid={OWNER.pw_gid}", "--clear-groups", "--pdeathsig=KILL"], take_over="true")
    check(before.wait(60) == 0, node.log()[-2000:])
    fleet.wait_leader()


def wait_other_process(fleet, pid):
    instance, = fleet.wait_ready("site", 1, lambda one: one["pid"] != pid)
    wait_until("the site is served", lambda: fleet.nodes[0].through("site").text() == "home", 60)
    return instance["pid"]


def a_site_runs_as_its_own_user_from_a_hidden_binary_that_is_replaced():
    if not can_isolate():
        return "needs root"
    with owned_node(PROGRAM) as fleet:
        for version in ("v1", "v2"):
            deploy(fleet, "site", write_site(fleet, "site", {**application(version), "index.html": "home"}))
        pid = wait_other_process(fleet, None)
        uid = int(re.search(r"Uid:\s*(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1])
        check(uid not in (0, OWNER.pw_uid), f"the file server has the user {uid}")
        upgrade(fleet)
        os.kill(pid, signal.SIGKILL)
        pid = wait_other_process(fleet, pid)
        check(fleet.nodes[0].through("site", "/lazy-Bx_9aZv1.js").status == 200, "the restarted server lacks the earlier release")
        flotilla(fleet, "restart", "site")
        pid = wait_other_process(fleet, pid)
        check(os.path.samefile(f"/proc/{pid}/exe", fleet.nodes[0].program), "a new instance runs the old binary")
    return None


def the_spawner_of_the_released_version_starts_a_site():
    old = released.program(released.SECOND) if can_isolate() else None
    if old is None:
        return released.why_missing() if can_isolate() else "needs root"
    with owned_node(old) as fleet:
        upgrade(fleet)
        wait_until("the node has reported its version", lambda: fleet.nodes[0].wait_status()["level"]["known"] == released.NEWEST)
        flotilla(fleet, "members", "level", "--raise")
        deploy(fleet, "site", write_site(fleet, "site", {"index.html": "home"}))
        wait_other_process(fleet, None)
    return None


CASES = [paths_lead_to_files_and_pages, types_and_cache_headers_follow_the_name, the_fallback_serves_pages_but_never_a_missing_script,
         dot_files_and_files_outside_the_directory_are_not_served, all_instances_agree_on_etags, one_range_is_served,
         precompressed_files_go_to_clients_that_accept_them, a_site_below_a_base_path_has_its_own_error_page,
         clients_that_do_not_read_a_large_file_cost_no_memory, mistakes_in_the_service_file_are_explained,
         clients_without_cookies_lose_no_request_during_a_canary, an_open_page_loads_its_scripts_after_two_more_releases,
         files_of_a_release_that_was_not_static_stay_private, a_restarted_node_still_needs_the_files_of_earlier_releases,
         a_site_runs_as_its_own_user_from_a_hidden_binary_that_is_replaced, the_spawner_of_the_released_version_starts_a_site]

if __name__ == "__main__":
    with Fleet(PROGRAM, 3) as FLEET:
        wait_until("the cluster has its feature level", lambda: FLEET.any().wait_status()["level"]["level"] >= 3, 60)
        deploy_files()
        STATUS = rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]])
    sys.exit(STATUS)
