#!/usr/bin/env python3
"""Instances that are known by host names: found, followed and kept, on both loops.

names_test.py FLOTILLA [CASE...]: prints TAP. Standard library only. It has a network, a name server, an /etc/hosts and
an /etc/resolv.conf of its own.
"""

import contextlib
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from nameserver import NameServer  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
PORT = 9000
FOLLOW_S = 25  # ten until the next look-up, and the machine may be busy


class Place:
    """An instance that says at which address it was reached."""

    def __init__(self, address, port=PORT):
        self.text = address.encode()
        self.listener = socket.create_server((address, port), family=socket.AF_INET6 if ":" in address else socket.AF_INET)
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            with client, contextlib.suppress(ConnectionError):  # a check of TCP leaves at once
                client.recv(65536)
                client.sendall(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(self.text), self.text))


def apply(name, port=PORT):
    text = json.dumps({"services": {"app": {"at": f"{name}:{port}"}}, "routes": [{"match": "/*", "to": "app"}]})
    check(rig.ask(NODE.http, "PUT", "/v1/flotilla/gateway", text).status == 200, "the file is taken")


def who():
    """The address that answers, or why nobody does."""
    answer = rig.ask(NODE.gateway, "GET", "/", headers={"Host": "h"})
    return answer.text() if answer.status == 200 else answer.headers["X-Flotilla-Reason"]


def logged():
    """Of each request that an instance has answered: where, and in how many attempts."""
    lines = [json.loads(line) for line in LOG.read_text().split("\n")[:-1]]  # the last may be being written
    return [(line["endpoint"], line["attempts"]) for line in lines if line["status"] == 200]


def reaches(*addresses):
    wait_until(f"{addresses} answer", lambda: {who() for _ in range(20)} == set(addresses), FOLLOW_S)


def each_address_of_a_name_is_an_instance():
    DNS.names["many.test"] = ["127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.2"]
    apply("many.test")
    reaches("127.0.0.1", "127.0.0.2", "127.0.0.3")


def a_name_may_have_a_hundred_addresses():
    DNS.names["hundred.test"] = [Place(f"127.0.1.{number}").text.decode() for number in range(1, 101)]
    DNS.long.add("hundred.test")
    apply("hundred.test")
    missing = set(DNS.names["hundred.test"])
    wait_until("every address answers", lambda: missing.difference_update(who() for _ in range(100)) or not missing, FOLLOW_S)


def each_of_many_dead_addresses_is_tried_once():
    DNS.names["dead.test"] = [f"127.0.{2 + number // 200}.{1 + number % 200}" for number in range(260)]
    DNS.long.add("dead.test")
    apply("dead.test")

    def attempts():
        who()
        return [count for line in LOG.read_text().split("\n")[:-1] if (count := json.loads(line)["attempts"]) > 255]

    check(max(wait_until("a request has tried every address", attempts, FOLLOW_S)) < 270, "an address is tried again and again")


def a_name_that_moves_is_followed():
    DNS.names["moves.test"] = ["127.0.0.1"]
    apply("moves.test")
    reaches("127.0.0.1")
    DNS.names["moves.test"] = ["127.0.0.2"]
    reaches("127.0.0.2")


def a_name_may_have_addresses_of_ipv6_alone():
    DNS.names["six.test"] = ["::1"]
    apply("six.test")
    reaches("::1")


def who_listens_in_one_family_alone_is_reached():
    """Node.js, for one, listens at ::1 alone when it is told localhost."""
    DNS.names["both.test"] = ["127.0.0.1", "::1"]
    for name in ("localhost", "both.test"):
        for port, address in ONE_FAMILY.items():
            apply(name, port)
            wait_until(f"{name} is reached at {address}", lambda a=address: who() == a, FOLLOW_S)
            at = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
            wait_until(f"one instance at {at} is logged", lambda a=at: logged()[-1:] == [(a, 1)])


def a_check_finds_who_listens_in_one_family_alone():
    for port, address in ONE_FAMILY.items():
        for kind, value in (("HTTP", f"http://localhost:{port}/"), ("TCP", f"localhost:{port}")):
            name = f"one-{port}-{kind.lower()}"
            instance = {"Name": name, "Address": "localhost", "Port": port, "Check": {kind: value, "Interval": "1s"}}
            check(rig.ask(NODE.http, "PUT", "/v1/agent/service/register", json.dumps(instance)).status == 200, "it is registered")
            wait_until(f"{kind} at {address} passes", lambda n=name: rig.ask(NODE.http, "GET", f"/v1/health/service/{n}?passing").json(), FOLLOW_S)


def a_check_without_a_host_means_this_machine():
    port = next(iter(ONE_FAMILY))
    for kind, value in (("HTTP", f"http://:{port}/"), ("TCP", f":{port}")):
        instance = {"Name": f"bare-{kind}", "Port": port, "Check": {kind: value, "Interval": "1s"}}
        check(rig.ask(NODE.http, "PUT", "/v1/agent/service/register", json.dumps(instance)).status == 200, "it is registered")
        wait_until(f"{value} passes", lambda k=kind: rig.ask(NODE.http, "GET", f"/v1/health/service/bare-{k}?passing").json(), FOLLOW_S)


def a_long_answer_comes_whole():
    DNS.names["long.test"] = ["127.0.0.3"]
    DNS.long.add("long.test")
    apply("long.test")
    reaches("127.0.0.3")


def a_name_that_comes_later_is_found():
    apply("late.test")
    wait_until("it is not known yet", lambda: who() == "no_endpoint")
    text = rig.ask(NODE.gateway, "GET", "/", headers={"Host": "h"}).text()
    check("none of the host names of the service's instances resolves" in text, text)
    DNS.names["late.test"] = ["127.0.0.1"]
    reaches("127.0.0.1")


def who_is_not_found_any_more_keeps_its_addresses_for_a_while():
    for lost, reason in ((None, "no_answer kept_s=3600"), (KeyError, "unknown kept_s=60")):
        name = "kept.test" if lost is None else "gone.test"
        DNS.names[name] = ["127.0.0.2"]
        apply(name)
        reaches("127.0.0.2")
        if lost is None:
            DNS.names[name] = None
        else:
            del DNS.names[name]
        wait_until("it is missed", lambda n=name, r=reason: f"name_lost name={n} reason={r}" in NODE.log(), FOLLOW_S)
        check({who() for _ in range(20)} == {"127.0.0.2"}, "and used all the same")
        DNS.names[name] = ["127.0.0.1"]
        reaches("127.0.0.1")
        check(f"name_found name={name}" in NODE.log(), "it is back")


def the_hosts_file_counts_and_is_followed():
    HOSTS.write_text("127.0.0.1 localhost\n127.0.0.3 filed.test\n")
    apply("filed.test")
    reaches("127.0.0.3")
    HOSTS.write_text("127.0.0.1 localhost\n127.0.0.1 filed.test\n")
    reaches("127.0.0.1")


def who_registers_with_a_host_name_is_reached():
    DNS.names["orders-7f9c.test"] = ["127.0.0.2"]
    instance = {"Name": "orders", "Address": "orders-7f9c.test", "Port": PORT,
                "Check": {"HTTP": f"http://orders-7f9c.test:{PORT}/health", "Interval": "1s"}}
    check(rig.ask(NODE.http, "PUT", "/v1/agent/service/register", json.dumps(instance)).status == 200, "it is registered")
    check(rig.ask(NODE.http, "PUT", "/v1/flotilla/gateway", '{"routes": [{"match": "/*", "to": "orders"}]}').status == 200, "the file is taken")
    reaches("127.0.0.2")


def callers_learn_that_an_instance_with_a_host_name_is_ejected():
    DNS.names["ejected.test"] = ["127.0.0.2"]
    for id, address in (("named", "Ejected.test"), ("plain", "127.0.0.1")):
        instance = {"Name": "pair", "ID": id, "Address": address, "Port": PORT}
        check(rig.ask(NODE.http, "PUT", "/v1/agent/service/register", json.dumps(instance)).status == 200, "it is registered")
    for args in (["settings", "set", "services.show_ejected", "1"], ["breaker", "open", "pair", "named"]):
        subprocess.run([PROGRAM, *args, "--addr", f"127.0.0.1:{NODE.http}"], check=True, capture_output=True)
    wait_until("the other alone passes", lambda: [row["Service"]["ID"] for row in rig.ask(NODE.http, "GET", "/v1/health/service/pair?passing").json()] == ["plain"])


CASES = [each_address_of_a_name_is_an_instance, a_name_may_have_a_hundred_addresses, each_of_many_dead_addresses_is_tried_once,
         a_name_that_moves_is_followed, a_name_may_have_addresses_of_ipv6_alone,
         who_listens_in_one_family_alone_is_reached, a_check_finds_who_listens_in_one_family_alone, a_check_without_a_host_means_this_machine,
         a_long_answer_comes_whole, a_name_that_comes_later_is_found, who_is_not_found_any_more_keeps_its_addresses_for_a_while,
         the_hosts_file_counts_and_is_followed, who_registers_with_a_host_name_is_reached, callers_learn_that_an_instance_with_a_host_name_is_ejected]


def cover(path, text):
    """The file is this one, for this test and its nodes."""
    file = pathlib.Path(FILES.name) / path.name
    file.write_text(text)
    subprocess.run(["mount", "--bind", file, path], check=True)
    return file


if __name__ == "__main__":
    if "NAMES_TEST_INSIDE" not in os.environ:
        if subprocess.run(["unshare", "-mn", "true"], capture_output=True).returncode:
            sys.exit(rig.skip_all("no namespaces here"))
        os.environ["NAMES_TEST_INSIDE"] = "1"
        os.execvp("unshare", ["unshare", "-mn", sys.executable, *sys.argv])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    FILES = tempfile.TemporaryDirectory(prefix="flotilla-test-")
    HOSTS = cover(pathlib.Path("/etc/hosts"), "127.0.0.1 localhost\n")
    cover(pathlib.Path("/etc/resolv.conf"), "nameserver 127.0.0.1\n")
    DNS = NameServer()
    PLACES = [Place(address) for address in ("127.0.0.1", "127.0.0.2", "127.0.0.3", "::1")]
    ONE_FAMILY = {9004: "127.0.0.1", 9006: "::1"}  # port: who alone has it
    PLACES += [Place(address, port) for port, address in ONE_FAMILY.items()]
    wanted = [case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]
    status = 0
    with rig.Cluster(PROGRAM, 1, start=False) as cluster:
        NODE, = cluster.nodes
        LOG = cluster.root / "access.log"
        NODE.start(access_log=LOG)
        cluster.wait_settled()
        status = rig.run_cases(wanted)
    sys.exit(status)
