#!/usr/bin/env python3
"""Consul's HTTP API on real processes: one node, then three with a leader that is killed. Output is TAP.

The program is build/flotilla, or what the environment variable FLOTILLA names.
"""

import base64
import gzip
import http.server
import pathlib
import socket
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from cluster import Cluster, run_cases, until


def equal(got, wanted):
    assert got == wanted, f"got {got!r}, wanted {wanted!r}"


class Backend:
    """A small HTTP service whose /health answers with a status that the test sets."""

    def __init__(self):
        outer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                outer.headers, outer.path = self.headers, self.path
                outer.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                outer.times.append(time.monotonic())
                outer.pages.append(self.path)
                moved_to = outer.moved.get(self.path)
                self.send_response(301 if moved_to else outer.status)
                if moved_to:
                    self.send_header("Location", moved_to)
                self.send_header("Content-Length", "5")
                self.end_headers()
                self.wfile.write(b"state")

            do_POST = do_GET

            def log_message(self, *args):
                pass

        self.status = 200
        self.headers = self.path = self.body = None  # of the last request
        self.times, self.pages = [], []  # of all requests
        self.moved = {}  # from paths to Locations
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.port = self.server.server_address[1]
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def close(self):
        self.server.shutdown()
        self.server.server_close()


class Later(threading.Thread):
    """A request in a thread of its own."""

    def __init__(self, call):
        super().__init__(daemon=True)
        self.call, self.answer, self.error = call, None, None
        self.start()

    def run(self):
        try:
            self.answer = self.call()
        except Exception as error:
            self.error = error

    def result(self):
        self.join(60)
        assert not self.is_alive(), "no answer within 60 s"
        if self.error:
            raise self.error
        return self.answer


def statuses(node, service):
    return [check["Status"] for check in node.get(f"/v1/health/checks/{service}").json()]


def passing(node, service):
    return [row["Service"]["ID"] for row in node.get(f"/v1/health/service/{service}", passing=1).json()]


# ---- one node --------------------------------------------------------------------------------------------------------

def one_node_speaks_the_core_of_the_api():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        equal(node.put("/v1/kv/a", "1").text, "true")
        row = node.get("/v1/kv/a").json()[0]
        equal(base64.b64decode(row["Value"]), b"1")
        equal(sorted(row), ["CreateIndex", "Flags", "Key", "LockIndex", "ModifyIndex", "Value"])
        equal(node.put("/v1/agent/service/register", {"name": "s", "port": 1}).status, 200)
        equal(node.get("/v1/catalog/service/s").json()[0]["ServicePort"], 1)
        equal(node.get("/v1/status/leader").json(), f"127.0.0.1:{node.peer_port}")
        equal(node.stop(), 0)


def data_survives_kill_9():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        for number in range(50):
            equal(node.put(f"/v1/kv/k{number}", str(number)).text, "true")
        node.put("/v1/agent/service/register", {"Name": "kept", "Check": {"TTL": "1h", "Status": "passing"}})
        node.kill()
        node.start()
        until(lambda: node.get("/v1/kv/k49").status == 200, "the last write is there", ignore=(OSError,))
        for number in range(50):
            equal(node.ask("GET", f"/v1/kv/k{number}?raw").text, str(number))
        equal(passing(node, "kept"), ["kept"])


def lists_of_many_are_whole():
    """They are made in parts of some rows."""
    with Cluster(1) as cluster:
        node, ids = cluster.nodes[0], [f"i{number:03}" for number in range(150)]
        for number, each in enumerate(ids):
            for name in ("many", f"s{number:03}"):
                node.put("/v1/agent/service/register",
                         {"ID": f"{name}-{each}", "Name": name, "Address": "10.0.0.1", "Port": number + 1, "Check": {"TTL": "1h"}})
        many, single = [f"many-{each}" for each in ids], [f"s{number:03}-{each}" for number, each in enumerate(ids)]
        equal([row["ServiceID"] for row in node.get("/v1/catalog/service/many").json()], many)
        equal([row["Service"]["ID"] for row in node.get("/v1/health/service/many").json()], many)
        equal(sorted(row["ServiceID"] for row in node.get("/v1/health/checks/many").json()), many)
        equal(sorted(row["ServiceID"] for row in node.get("/v1/health/state/critical").json()), sorted(many + single))
        equal(sorted(row["ServiceID"] for row in node.get("/v1/health/node/n1").json()), sorted([""] + many + single))
        equal(sorted(node.get("/v1/agent/services").json()), sorted(many + single))
        equal(len(node.get("/v1/agent/checks").json()), 300)
        packed = node.ask("GET", "/v1/health/state/any", headers={"Accept-Encoding": "gzip"})
        equal((packed.headers["Content-Encoding"], gzip.decompress(packed.body)), ("gzip", node.get("/v1/health/state/any").body))
        equal(sorted(node.get("/v1/catalog/node/n1").json()["Services"]), sorted(many + single + ["consul"]))
        equal(sorted(node.get("/v1/catalog/services").json()), sorted(["consul", "many"] + [name.split("-")[0] for name in single]))
        services = node.get("/v1/flotilla/services").json()["services"]
        equal([len(row["instances"]) for row in services], [150] + 150 * [1])


def who_waits_for_a_service_is_not_woken_by_another():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]

        def register(name, port):
            node.put("/v1/agent/service/register", {"Name": name, "Port": port, "Check": {"TTL": "1h", "Status": "passing"}})

        def metric(name):
            lines = node.get("/metrics").text.splitlines()
            return sum(float(line.split()[1]) for line in lines if line.startswith(name + "{"))

        register("mine", 1)
        index = node.get("/v1/health/service/mine").index
        waits = [Later(lambda path=path: node.get(path, index=index, wait="60s")) for path in ("/v1/health/service/mine", "/v1/catalog/service/mine")]
        until(lambda: metric("flotilla_http_waiting") == 2, "both wait")
        woken = metric("flotilla_http_woken_total")
        for port in range(1, 20):
            register("other", port)
            node.put("/v1/agent/check/fail/service:other")
        equal(metric("flotilla_http_woken_total"), woken)
        register("mine", 2)
        for wait in waits:
            assert wait.result().index > index


def malformed_requests_get_an_answer_or_a_closed_connection():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        for garbage in (b"\0\1\2\3", b"GET\r\n\r\n", b"GET / HTTP/9.9\r\n\r\n", b"GET /v1/kv/a HTTP/1.1\r\n\r\n",
                        b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: x\r\n\r\n",
                        b"GET /v1/kv/" + b"a" * 20000 + b" HTTP/1.1\r\nHost: x\r\n\r\n"):
            with socket.create_connection(("127.0.0.1", node.http_port), timeout=30) as sock:
                sock.sendall(garbage)
                sock.shutdown(socket.SHUT_WR)
                first = sock.recv(4096)
                assert first == b"" or first.startswith(b"HTTP/1.1 4") or first.startswith(b"HTTP/1.1 5"), first
        equal(node.put("/v1/kv/big", b"x" * (2 * 1024 * 1024)).status, 413)
        equal(node.get("/v1/status/leader").status, 200)


def read_answers(sock, count):
    """The statuses and bodies of this many answers, in the order in which they came."""
    stream, answers = sock.makefile("rb"), []
    for _ in range(count):
        status, length = int(stream.readline().split()[1]), 0
        while (line := stream.readline()) != b"\r\n":
            if line.lower().startswith(b"content-length:"):
                length = int(line.split(b":")[1])
        answers.append((status, stream.read(length)))
    return answers


def pipelined_requests_are_done_as_if_one_waited_for_the_other():
    with Cluster(1) as cluster, socket.create_connection(("127.0.0.1", cluster.nodes[0].http_port), timeout=30) as sock:
        requests, wanted = [], []
        for number in range(200):
            body = (b"%d" % number) * (1 + 20000 * (number % 50 == 49))
            requests.append(b"PUT /v1/kv/p HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
            wanted.append((200, b"true"))
            if number % 3 == 0:
                mode = (b"stale", b"consistent")[number % 2]
                requests.append(b"GET /v1/kv/p?raw&%s HTTP/1.1\r\nHost: x\r\n\r\n" % mode)
                wanted.append((200, body))
            if number % 7 == 0:
                requests.append(b"PUT /v1/kv/p?cas=x HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n")
                wanted.append((400, None))
            if number % 11 == 0:
                requests.append(b"DELETE /v1/kv/p HTTP/1.1\r\nHost: x\r\n\r\nGET /v1/kv/p?raw HTTP/1.1\r\nHost: x\r\n\r\n")
                wanted += [(200, b"true"), (404, b"")]
        sender = threading.Thread(target=sock.sendall, args=(b"".join(requests),))
        sender.start()
        for number, (got, want) in enumerate(zip(read_answers(sock, len(wanted)), wanted)):
            assert got[0] == want[0] and want[1] in (None, got[1]), f"answer {number}: {got[0]} {got[1][:40]}, not {want}"
        sender.join()


# ---- three nodes -----------------------------------------------------------------------------------------------------

shared = {}


def three_nodes_start():
    shared["cluster"] = Cluster(3).__enter__()


def write_through_one_node_is_read_through_all():
    nodes = shared["cluster"].nodes
    for number in range(30):
        writer, reader = nodes[number % 3], nodes[(number + 1) % 3]
        equal(writer.put("/v1/kv/seen", str(number)).text, "true")
        equal(reader.ask("GET", "/v1/kv/seen?raw").text, str(number))


def concurrent_cas_loses_no_increment():
    nodes, rounds, clients = shared["cluster"].nodes, 15, 6
    nodes[0].put("/v1/kv/counter", "0")

    def count(node):
        for _ in range(rounds):
            while True:
                row = node.get("/v1/kv/counter").json()[0]
                value = int(base64.b64decode(row["Value"])) + 1
                if node.put("/v1/kv/counter", str(value), cas=row["ModifyIndex"]).text == "true":
                    break

    workers = [Later(lambda n=nodes[i % 3]: count(n)) for i in range(clients)]
    for worker in workers:
        worker.result()
    equal(nodes[1].ask("GET", "/v1/kv/counter?raw").text, str(rounds * clients))


def hundred_waiting_clients_wake_together():
    nodes = shared["cluster"].nodes
    nodes[0].put("/v1/kv/bell", "0")
    index = nodes[0].get("/v1/kv/bell").index
    waiting = [Later(lambda n=nodes[i % 3]: n.get("/v1/kv/bell", index=index, wait="60s")) for i in range(100)]
    until(lambda: sum(waits(node) for node in nodes) == 100, "all wait")
    started = time.monotonic()
    nodes[1].put("/v1/kv/bell", "1")
    for one in waiting:
        answer = one.result()
        assert answer.index > index and answer.json()[0]["Value"] == "MQ=="
    took = time.monotonic() - started
    print(f"# 100 waiting clients on three nodes were answered within {took * 1000:.0f} ms")
    until(lambda: sum(waits(node) for node in nodes) == 0, "nobody waits any more")


def waits(node):
    lines = node.get("/metrics").text.splitlines()
    return sum(int(line.split()[-1]) for line in lines if line.startswith("flotilla_http_waiting{"))


def checks_are_really_run_and_the_dead_are_removed():
    nodes, backend = shared["cluster"].nodes, Backend()
    equal(nodes[0].put("/v1/flotilla/settings/checks.deregister_min_ms", {"value": "100"}).status, 200)
    equal(nodes[0].put("/v1/agent/service/register", {
        "Name": "probed", "ID": "probed-1", "Address": "127.0.0.1", "Port": backend.port,
        "Checks": [{"HTTP": f"http://127.0.0.1:{backend.port}/health", "Interval": "200ms", "Timeout": "1s"},
                   {"TCP": f"127.0.0.1:{backend.port}", "Interval": "200ms",
                    "DeregisterCriticalServiceAfter": "5s"}]}).status, 200)
    until(lambda: passing(nodes[1], "probed") == ["probed-1"], "it passes")
    backend.status = 429
    until(lambda: "warning" in statuses(nodes[2], "probed"), "429 is a warning")
    backend.status = 500
    until(lambda: "critical" in statuses(nodes[2], "probed"), "500 is critical")
    backend.close()
    until(lambda: nodes[2].get("/v1/catalog/service/probed").json() == [], "it is deregistered")


def an_http_check_asks_as_it_was_told():
    node, backend = shared["cluster"].nodes[0], Backend()

    def asked(name):
        headers, backend.headers = backend.headers, None
        return headers and headers.get_all(name)

    def register(**check):
        equal(node.put("/v1/agent/service/register", {
            "Name": "asked", "Port": backend.port,
            "Check": {"HTTP": f"http://127.0.0.1:{backend.port}/health", "Interval": "100ms", **check}}).status, 200)

    register(Header={"Authorization": ["old"]})
    until(lambda: asked("Authorization") == ["old"], "it is asked")
    register(Header={"Authorization": ["new"]})
    until(lambda: asked("Authorization") == ["new"], "a check that was registered again is run as it is now")
    until(lambda: asked("Host") == [f"127.0.0.1:{backend.port}"], "Host is the URL's, with its port")
    register(Header={"Host": ["shop.example"], "Content-Length": ["5"]})
    until(lambda: asked("Host") == ["shop.example"], "one Host, the check's own")
    until(lambda: backend.headers, "it is asked again")
    equal(asked("Content-Length"), None)
    equal(node.put("/v1/agent/service/deregister/asked").status, 200)
    backend.close()


def a_check_judges_as_it_was_told():
    node, backend = shared["cluster"].nodes[0], Backend()
    backend.moved = {"/old": "/new"}

    def register(path="/", **check):
        equal(node.put("/v1/agent/service/register", {
            "Name": "told", "Check": {"HTTP": f"http://127.0.0.1:{backend.port}{path}", "Interval": "100ms", **check}}).status, 200)

    def check():
        return node.get("/v1/health/checks/told").json()[0]

    register(Method="POST", Body="are you well?")
    until(lambda: backend.body == b"are you well?", "the body is sent")
    register("/old", DisableRedirects=True)
    until(lambda: "301 Moved Permanently" in check()["Output"], "a page that has moved is not looked for")
    equal((check()["Status"], "/new" in backend.pages), ("critical", False))
    register(OutputMaxSize=3)
    until(lambda: check()["Output"].endswith("200 OK Output: sta"), "the output is cut")
    register(FailuresBeforeWarning=2, FailuresBeforeCritical=1000)
    until(lambda: check()["Status"] == "passing", "it passes")
    backend.status = 500
    until(lambda: check()["Status"] == "warning", "some failures are a warning")
    equal(node.put("/v1/agent/service/deregister/told").status, 200)
    backend.close()


def a_service_may_register_before_it_listens():
    node, backend, interval_s = shared["cluster"].nodes[0], Backend(), 6
    backend.status = 503

    def register():
        equal(node.put("/v1/agent/service/register", {"Name": "early", "Check": {
            "HTTP": f"http://127.0.0.1:{backend.port}/", "Interval": f"{interval_s}s"}}).status, 200)

    register()
    until(lambda: "503" in node.get("/v1/health/checks/early").json()[0]["Output"], "it is asked too early")
    backend.status = 200
    until(lambda: passing(node, "early") == ["early"], "it is asked again")
    backend.status = 503
    until(lambda: passing(node, "early") == [], "it has stopped")
    backend.status = 200
    register()  # says nothing new
    until(lambda: passing(node, "early") == ["early"], "it is asked again when it has started anew")
    assert backend.times[-1] - backend.times[-2] < interval_s - 1, "not before its time"
    equal(node.put("/v1/agent/service/deregister/early").status, 200)
    backend.close()


def a_checks_url_may_have_a_login_and_no_path():
    node, backend = shared["cluster"].nodes[0], Backend()

    def register(header):
        backend.headers = None
        equal(node.put("/v1/agent/service/register", {"Name": "login", "Check": {
            "HTTP": f"http://me:p%40ss@127.0.0.1:{backend.port}?a=b", "Interval": "100ms", "Header": header}}).status, 200)
        until(lambda: backend.headers, "it is asked")
        return backend.headers.get_all("Authorization")

    equal(register({}), ["Basic " + base64.b64encode(b"me:p@ss").decode()])
    equal(backend.path, "/?a=b")
    until(lambda: passing(node, "login") == ["login"], "it passes")
    output = node.get("/v1/health/checks/login").json()[0]["Output"]
    assert f"http://127.0.0.1:{backend.port}?a=b: 200" in output and "ss@" not in output, output
    until(lambda: register({"authorization": ["own"]}) == ["own"], "the check's own header counts")
    equal(node.put("/v1/agent/service/deregister/login").status, 200)
    backend.close()


def no_interval_makes_a_check_a_burden():
    node, backend = shared["cluster"].nodes[0], Backend()
    equal(node.put("/v1/agent/service/register", {
        "Name": "eager", "Check": {"HTTP": f"http://127.0.0.1:{backend.port}/", "Interval": "1ms"}}).status, 200)
    until(lambda: len(backend.times) > 10, "it is asked")
    assert backend.times[10] - backend.times[0] > 0.5, backend.times
    equal(node.put("/v1/agent/service/deregister/eager").status, 200)
    backend.close()


def a_health_page_that_has_moved_is_found():
    node, backend = shared["cluster"].nodes[0], Backend()
    at = f"http://127.0.0.1:{backend.port}"
    backend.moved = {"/old": "/older", "/older": f"{at}/health/#top", "/virtual": f"http://shop.example:{backend.port}/",
                     "/shop/old?a=/": "new?b", "/shop/new?b": "?c", "/shop/new?c": f"{at}?d", "/?d": "/fine",
                     "/round": "/round", "/away": "ftp://127.0.0.1/"}

    def verdict(path, **header):
        equal(node.put("/v1/agent/service/register", {
            "Name": "moved", "Check": {"HTTP": at + path, "Interval": "100ms", "Header": header}}).status, 200)
        check = until(lambda: [row for row in node.get("/v1/health/checks/moved").json() if path in row["Output"]],
                      f"{path} is looked at")[0]
        equal(node.put("/v1/agent/service/deregister/moved").status, 200)
        return check["Status"], check["Output"]

    equal(verdict("/old")[0], "passing")
    equal(verdict("/virtual", Host=["shop.example"])[0], "passing")
    backend.pages.clear()
    equal(verdict("/shop/old?a=/", Host=["shop.example"])[0], "passing")
    asked = [page for page in backend.pages if page not in ("/virtual", "/")]  # the last look of the check before may come late
    equal(asked[:5], ["/shop/old?a=/", "/shop/new?b", "/shop/new?c", "/?d", "/fine"])
    for path in ("/round", "/away"):
        status, output = verdict(path)
        assert status == "critical" and "301 Moved Permanently" in output, (status, output)
    backend.close()


def a_check_that_gets_no_answer_says_why():
    node = shared["cluster"].nodes[0]
    with socket.create_server(("127.0.0.1", 0)) as server:
        equal(node.put("/v1/agent/service/register", {"Name": "mute", "Check": {
            "HTTP": f"http://127.0.0.1:{server.getsockname()[1]}/", "Interval": "100ms", "Timeout": "200ms"}}).status, 200)

        def says(words):
            return words in node.get("/v1/health/checks/mute").json()[0]["Output"]

        def greet():
            with server.accept()[0] as connection:
                connection.sendall(b"220 mail.example ESMTP\r\n\r\n")
            return says("the response is not valid HTTP")

        until(lambda: says("timed out waiting for a response"), "the server is silent")
        until(greet, "it speaks another protocol", ignore=(OSError,))
    equal(node.put("/v1/agent/service/deregister/mute").status, 200)


def ttl_is_renewed_through_any_node():
    nodes = shared["cluster"].nodes
    equal(nodes[0].put("/v1/agent/service/register", {"Name": "beat", "Check": {"TTL": "4s"}}).status, 200)
    index = None
    for turn in range(10):
        equal(nodes[turn % 3].put("/v1/agent/check/pass/service:beat").status, 200)
        until(lambda: passing(nodes[0], "beat") == ["beat"], "it passes")
        now = nodes[0].get("/v1/health/service/beat").index
        index = index or now
        equal(now, index)  # a heartbeat that changes nothing is no change
        time.sleep(0.5)
    until(lambda: statuses(nodes[1], "beat") == ["critical"], "silence makes it critical")
    equal(nodes[2].put("/v1/agent/check/pass/service:nobody").status, 404)
    equal(nodes[2].put("/v1/agent/service/deregister/beat").status, 200)


def a_talkative_check_is_stored_when_its_status_changes():
    nodes = shared["cluster"].nodes

    def beat(status, note):
        equal(nodes[1].put(f"/v1/agent/check/{status}/service:talk", note=note).status, 200)

    def said(node):
        return node.get("/v1/health/checks/talk").json()[0]["Output"]

    def all_say(note):
        equal(said(nodes[1]), note)
        until(lambda: all(said(node) == note for node in nodes), f"the others show {note!r}")

    equal(nodes[0].put("/v1/agent/service/register", {"Name": "talk", "Port": 1, "Check": {"TTL": "60s"}}).status, 200)
    beat("pass", "up for 1 s")
    beat("pass", "up for 2 s")
    all_say("up for 2 s")
    index = nodes[0].get("/v1/health/service/talk").index
    for seconds in range(3, 20):
        beat("pass", f"up for {seconds} s")
    equal(nodes[0].get("/v1/health/service/talk").index, index)
    beat("warn", "disk is nearly full")
    all_say("disk is nearly full")
    equal(nodes[0].put("/v1/agent/service/deregister/talk").status, 200)


def killed_leader_stops_nothing():
    cluster = shared["cluster"]
    leader = cluster.leader()
    others = [node for node in cluster.running() if node is not leader]
    leader.put("/v1/agent/service/register", {"Name": "orphan", "Check": {"TTL": "30s", "Status": "passing"}})
    index = others[0].get("/v1/health/service/orphan").index
    blocked = Later(lambda: others[1].get("/v1/kv/after-kill", index=others[1].get("/v1/kv/after-kill").index,
                                          wait="60s"))
    until(lambda: waits(others[1]) == 1, "the query waits")
    acknowledged, stop = [], threading.Event()

    def write():
        number = 0
        while not stop.is_set():
            node = others[number % 2]
            try:
                if node.put(f"/v1/kv/load/{number:06}", str(number)).text == "true":
                    acknowledged.append(number)
            except OSError:
                pass
            number += 1

    writer = Later(write)
    until(lambda: len(acknowledged) > 20, "writes flow")
    before, killed_at = len(acknowledged), time.monotonic()
    leader.kill()
    until(lambda: len(acknowledged) > before + 20, "writes flow again")
    print(f"# writes went on {(time.monotonic() - killed_at) * 1000:.0f} ms after the kill (20 of them)")
    stop.set()
    writer.result()
    keys = set(others[0].ask("GET", "/v1/kv/load/?keys").json())
    missing = [number for number in acknowledged if f"load/{number:06}" not in keys]
    equal(missing, [])
    equal(others[0].put("/v1/kv/after-kill", "done").text, "true")
    equal(blocked.result().json()[0]["Value"], base64.b64encode(b"done").decode())
    assert cluster.leader() is not leader
    # Its checks have another keeper; what they say counts, and they can be renewed.
    until(lambda: any(m["Name"] == leader.name and m["Status"] == 4
                      for m in others[0].get("/v1/agent/members").json()), "the dead node is seen as failed")
    until(lambda: others[0].put("/v1/agent/check/pass/service:orphan").status == 200, "the lease has an owner")
    equal(passing(others[1], "orphan"), ["orphan"])
    assert others[1].get("/v1/health/service/orphan").index >= index
    shared["dead"] = leader


def killed_node_comes_back_and_catches_up():
    cluster, node = shared["cluster"], shared["dead"]
    other = [n for n in cluster.running() if n is not node][0]
    node.start()
    wanted = other.ask("GET", "/v1/kv/load/?keys").json()
    until(lambda: node.ask("GET", "/v1/kv/load/?keys&stale").json() == wanted, "it has all keys",
          ignore=(OSError, ValueError))
    until(lambda: all(m["Status"] == 1 for m in other.get("/v1/agent/members").json()), "it is alive again")
    equal(other.get("/v1/kv/counter").index, node.get("/v1/kv/counter").index)


def without_a_majority_stale_reads_go_on():
    cluster = shared["cluster"]
    survivor, gone = cluster.nodes[0], cluster.nodes[1:]
    for node in gone:
        node.kill()
    answer = survivor.ask("GET", "/v1/kv/counter?stale&raw")
    equal(answer.status, 200)
    until(lambda: survivor.ask("GET", "/v1/kv/counter?stale").headers["X-Consul-KnownLeader"] == "false",
          "the leader is known to be gone")
    equal(survivor.get("/v1/status/leader").json(), "")
    equal(survivor.ask("GET", "/v1/catalog/services?cached").headers["X-Cache"], "HIT")
    write = Later(lambda: survivor.put("/v1/kv/lonely", "x"))  # waits for a leader as long as the read does
    equal([survivor.get("/v1/kv/counter", max_stale=limit).status for limit in ("1h", "1ms")], [200, 500])
    answer = write.result()
    equal(answer.status, 500)
    assert answer.text == "No cluster leader" or "unknown" in answer.text, answer.text
    for node in gone:
        node.start()
    until(lambda: survivor.put("/v1/kv/again", "x").text == "true", "writes are back", ignore=(OSError,))


def nodes_stop_in_order():
    cluster = shared["cluster"]
    for node in cluster.nodes:  # one that has just been started takes no signals yet
        until(lambda: node.get("/v1/status/leader").status == 200, f"{node.name} serves", ignore=(OSError,))
    for node in cluster.nodes:
        equal(node.stop(), 0)


def main():
    cases = [one_node_speaks_the_core_of_the_api, data_survives_kill_9, lists_of_many_are_whole,
             who_waits_for_a_service_is_not_woken_by_another,
             malformed_requests_get_an_answer_or_a_closed_connection,
             pipelined_requests_are_done_as_if_one_waited_for_the_other, three_nodes_start,
             write_through_one_node_is_read_through_all, concurrent_cas_loses_no_increment,
             hundred_waiting_clients_wake_together, checks_are_really_run_and_the_dead_are_removed,
             an_http_check_asks_as_it_was_told, a_check_judges_as_it_was_told, a_service_may_register_before_it_listens,
             a_checks_url_may_have_a_login_and_no_path, no_interval_makes_a_check_a_burden,
             a_health_page_that_has_moved_is_found, a_check_that_gets_no_answer_says_why, ttl_is_renewed_through_any_node,
             a_talkative_check_is_stored_when_its_status_changes, killed_leader_stops_nothing,
             killed_node_comes_back_and_catches_up, without_a_majority_stale_reads_go_on, nodes_stop_in_order]
    status = 1
    try:
        status = run_cases(cases)
    finally:
        if "cluster" in shared:
            shared["cluster"].__exit__(Exception if status else None, None, None)
    return status


sys.exit(main())
