#!/usr/bin/env python3
"""The NATS door: the protocol's faults, limits, slow clients, tokens, TLS, the monitoring port, stops and upgrades.

nats_frontend_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import json
import pathlib
import signal
import socket
import subprocess
import sys
import threading
import time

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/lib"))
import crashes  # noqa: E402
import certificates  # noqa: E402
import nats_rig  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from nats_rig import Link, Msg  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
QUIET = b'CONNECT {"verbose":false}\r\n'


class One(nats_rig.Cluster):
    """A node with a monitoring port, which has to end well: the sanitizers speak then."""

    def __init__(self, start=True, **flags):
        self.monitor = rig.free_ports(1)[0]
        super().__init__(PROGRAM, 1, start, nats_monitor=f"127.0.0.1:{self.monitor}", nats_connect_timeout="1min", **flags)

    def lay_out(self):
        super().lay_out()
        self.node, self.port = self.nodes[0], self.nodes[0].nats

    def get(self, target):
        answer = rig.ask(self.monitor, "GET", target)
        check(answer.status == 200, f"{target}: {answer.status} {answer.text()}")
        return answer.json()

    def reasons(self):
        return {row.get("name"): row["reason"] for row in self.get("/connz?state=closed")["connections"]}

    def __exit__(self, kind, *rest):
        status, log = (self.node.stop(), self.node.log()) if kind is None else (0, "")
        super().__exit__(kind, *rest)
        check(status == 0, log[-3000:])


def greeted(port):
    """A socket behind its INFO, and that."""
    raw = socket.create_connection(("127.0.0.1", port), timeout=30)
    raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    with raw.makefile("rb", buffering=0) as file:
        return raw, json.loads(file.readline()[5:])


def until_end(raw):
    """All that comes but later INFOs."""
    with raw, raw.makefile("rb") as file:
        return b"".join(line for line in file if not line.startswith(b"INFO "))


def dialogue(port, sent, piece=None):
    raw, _ = greeted(port)
    for at in range(0, len(sent), piece or len(sent)):
        raw.sendall(sent[at:at + (piece or len(sent))])
    raw.shutdown(socket.SHUT_WR)
    return until_end(raw)


def error(text):
    return f"-ERR '{text}'\r\n".encode()


def operations_and_faults_are_answered_as_clients_know_it():
    headers = b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\n'
    block = b"12 13\r\nNATS/1.0\r\n\r\nx\r\n"
    traced, dry_run = (b"%d %d\r\n%b\r\n" % (len(fields), len(fields), fields) for value in (b"false", b"True")
                       for fields in [b"NATS/1.0\r\nNats-Trace-Dest: t\r\nNats-Trace-Only: %b\r\n\r\n" % value])
    served = [
        (headers + b"SUB a 1\r\nHPUB a " + dry_run + b"HPUB a " + traced, b"HMSG a 1 " + traced),
        (b"sub a.* 1\r\npub a.b r 1\r\nx\r\nunsub 1\r\nping\r\n", b"+OK\r\n+OK\r\nMSG a.b 1 r 1\r\nx\r\n+OK\r\nPONG\r\n"),
        (QUIET + b"SUB a 1\r\nSUB b 1\r\nUNSUB 1 2\r\nPUB b 0\r\n\r\n" + b"PUB a 0\r\n\r\n" * 3, b"MSG a 1 0\r\n\r\n" * 2),
        (b'CONNECT {"Verbose":false,"echo":false,"name":null}\r\nSUB a 1\r\nPUB a 0\r\n\r\nPING\r\n', b"PONG\r\n"),
        (QUIET + b"SUB > 1\r\n" + b"".join(b"PUB $JS.%s 0\r\n\r\n" % end for end in (b"hub.API.x", b"hub.API.$KV.b.k", b"far.API.x")),
         b"".join(b"MSG %s 1 0\r\n\r\n" % subject for subject in (b"$JS.API.x", b"$KV.b.k", b"$JS.far.API.x"))),
        (headers + b"SUB a 1\r\nHPUB a " + block + b"PUB nobody a 0\r\n\r\n", b"HMSG a 1 " + block + b"HMSG a 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n"),
        (QUIET + b"SUB a..b 1\r\nPUB a.* 0\r\n\r\nPUB a $JS.ACK.x 0\r\n\r\nSUB a 1\r\nSUB a 2\r\nSUB a 3\r\nPING\r\n",
         error("Invalid Subject") + error("Invalid Publish Subject") + error('Permissions Violation for Publish with Reply of "$JS.ACK.x"') +
         error("maximum subscriptions exceeded") + b"PONG\r\n")]
    closed = [(b"GET / HTTP/1.1\r\n", "Unknown Protocol Operation"), (b"PUB a 1\r\nxy\r\n", "Unknown Protocol Operation"),
              (b"MSG a 1 0\r\n\r\n", "Unknown Protocol Operation"), (b"PUB a 100001\r\n" + b"x" * 100001, "Maximum Payload Violation"),
              (b"SUB " + b"a" * 5000, "maximum control line exceeded"), (b"HPUB a " + block, "message headers not supported"),
              (b'CONNECT {"protocol":2}\r\n', "invalid client protocol"), (b'CONNECT {"account":"x"}\r\n', "Authorization Violation"),
              (b'CONNECT {"no_responders":true}\r\n', "no responders requires headers support"),
              (b"PUB a\r\n", None), (b"CONNECT {\r\n", None), (b'CONNECT {"verbose":1}\r\n', None)]
    with One(nats_subscriptions=2, nats_max_payload=100000, nats_domain="hub") as it:
        for sent, wanted in served:
            equal(dialogue(it.port, sent), wanted)
            equal(dialogue(it.port, sent, piece=1), wanted)
        for sent, text in closed:
            equal(dialogue(it.port, sent + b"PING\r\n"), error(text) if text else b"")
        wait_until("it is in the log", lambda: "nats_client_closed reason=unknown_operation" in it.node.log())
        with Link(it.port) as new, Link(it.port, headers=False, no_responders=False) as old:
            old.send("SUB a 1\r\n")
            old.flush()
            bodies = [bytes([size % 251]) * size for size in (0, 900, 1100, 8100, 16384, 65400, 65536, 99000)] * 3
            for body in bodies:
                new.publish("a", body, headers={"A": 1})
            equal([old.hear() for _ in bodies], [Msg("a", "1", "", "", body) for body in bodies])


def too_many_and_silent_clients_are_sent_away():
    with One(nats_clients=1, nats_ping="200ms", nats_pings=2) as it:
        raw, _ = greeted(it.port)
        equal(until_end(raw), b"PING\r\n" * 2 + error("Stale Connection"))
        wait_until("it has gone", lambda: it.get("/varz")["connections"] == 0)
    with One(nats_clients=1) as it, Link(it.port) as first:
        equal(until_end(greeted(it.port)[0]), error("maximum connections exceeded"))
        equal(first.flush(), [])


def deaf(port, name, subject):
    link = Link(port, name=name)
    link.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
    link.send(f"SUB {subject} 1\r\n")
    link.flush()
    return link


def who_does_not_read_is_cut_off_and_who_reads_gets_all():
    body, count = b"x" * 60000, 400
    with One(edges=1, nats_max_pending="6MiB", nats_write_deadline="5min") as it, deaf(it.port, "deaf", "a"), Link(it.port) as writer:
        for _ in range(count):
            writer.publish("a", body)
        equal(writer.flush(), [])
        equal(wait_until("it is cut off", it.reasons), {"deaf": "Slow Consumer (Pending Bytes)"})
        equal(it.get("/varz")["slow_consumers"], 1)
    with One(edges=1, nats_memory="16MiB", nats_write_deadline="5min") as it, deaf(it.port, "one", "a"), deaf(it.port, "two", "a"), deaf(it.port, "reader", "b") as reader:
        with Link(it.port) as writer:
            flood = threading.Thread(target=lambda: [writer.publish(subject, body) for subject in "ab" for _ in range(count)])
            flood.start()
            received = sum(getattr(reader.hear(), "data", None) == body for _ in range(count))
            flood.join()
        rig.check_calm(received == count, f"{received} have come")  # a reader that gets no CPU is a slow one
        wait_until("both are cut off", lambda: it.node.log().count("reason=memory_full") == 2)
        reader.close()
        wait_until("nothing is held", lambda: b'flotilla_nats_memory_bytes{edge="0"} 0\n' in rig.ask(it.node.http, "GET", "/metrics").body)
    with One(nats_write_deadline="300ms") as it, deaf(it.port, "deaf", "a"), Link(it.port) as writer:
        for _ in range(count):
            writer.publish("a", body)
        wait_until("it is cut off", lambda: it.reasons() == {"deaf": "Slow Consumer (Write Deadline)"})


def acl(node, method, path, body, token):
    answer = rig.ask(node.http, method, f"/v1/acl/{path}", body and json.dumps(body), {"X-Consul-Token": token})
    check(answer.status == 200, f"{path}: {answer.status} {answer.text()}")
    return answer.json()


def begin_access(node):
    return wait_until("the first token", lambda: (answer := rig.ask(node.http, "PUT", "/v1/acl/bootstrap")).status == 200 and answer.json()["SecretID"])


def tokens_say_who_may_publish_and_see_what_also_on_open_connections():
    rules = 'subject_prefix "jobs." { policy = "read" }  subject "jobs.secret" { policy = "deny" }  subject "done" { policy = "write" }'
    with One() as it:
        before = Link(it.port)
        equal((before.flush(), before.info.get("auth_required")), ([], None))
        root = begin_access(it.node)
        equal([before.hear(), before.hear()], ["-ERR 'Authorization Violation'", None])
        policy = acl(it.node, "PUT", "policy", {"Name": "worker", "Rules": rules}, root)
        token = acl(it.node, "PUT", "token", {"Policies": [{"ID": policy["ID"]}]}, root)
        for sent in (b"PING\r\n", b"PUB a 0\r\n\r\n", b"CONNECT {}\r\n", b'CONNECT {"auth_token":"guess"}\r\n'):
            equal(dialogue(it.port, sent), error("Authorization Violation"))
        with Link(it.port, auth_token=root) as boss, Link(it.port, user="any", **{"pass": token["SecretID"]}) as worker:
            equal(worker.info["auth_required"], True)
            worker.send("SUB > 1\r\nSUB jobs.secret q 2\r\nSUB jobs.* 3\r\nPUB jobs.a 0\r\n\r\nPUB done 0\r\n\r\n")
            equal(worker.flush(), ["-ERR 'Permissions Violation for Subscription to \">\"'",
                                  "-ERR 'Permissions Violation for Subscription to \"jobs.secret\" using queue \"q\"'",
                                  "-ERR 'Permissions Violation for Publish to \"jobs.a\"'"])
            boss.publish("jobs.secret")
            boss.send_request("jobs.open")
            request = worker.hear()
            equal(request.subject, "jobs.open")
            worker.publish(request.reply, "once")
            worker.publish(request.reply, "twice")
            equal((boss.next_answer().data, worker.flush()), (b"once", [f"-ERR 'Permissions Violation for Publish to \"{request.reply}\"'"]))
            for path in ("/varz", "/connz", "/subsz", "/subscriptionsz", "/routez", "/jsz"):
                equal((path, rig.ask(it.monitor, "GET", path).status), (path, 401))
            users = rig.ask(it.monitor, "GET", "/connz?auth=1", headers={"X-Consul-Token": root}).json()["connections"]
            check(token["AccessorID"] in [row.get("authorized_user") for row in users], users)
            acl(it.node, "PUT", f"policy/{policy['ID']}", {"Name": "worker", "Rules": 'subject "done" { policy = "write" }'}, root)
            equal(worker.hear(), "-ERR 'Permissions Violation for Subscription to \"jobs.*\" (sid \"3\")'")
            acl(it.node, "DELETE", f"token/{token['AccessorID']}", None, root)
            equal([worker.hear(), worker.hear()], ["-ERR 'User Authentication Revoked'", None])
            equal(boss.flush(), [])
        brief = acl(it.node, "PUT", "token", {"Policies": [{"ID": policy["ID"]}], "ExpirationTTL": "1s"}, root)
        with Link(it.port, auth_token=brief["SecretID"]) as late:
            end = late.hear()
            rig.check_calm(end == "-ERR 'User Authentication Expired'", end)  # or it was over before it came
        it.node.stop()
        it.node.start(nats_connect_timeout="50ms")
        equal(until_end(wait_until("it is back", lambda: greeted(it.port))[0]), error("Authentication Timeout"))


def tls_begins_after_info_or_before_it():
    with One(start=False) as it:
        authority = certificates.certificate(it.root, "authority")
        shown, own = (certificates.certificate(it.root, name, authority) for name in ("server", "worker"))
        it.node.more.update(tls_certificate=shown["pem"], tls_key=shown["key"])

        def echoes(raw, own=None):
            with certificates.client(authority, own).wrap_socket(raw, server_hostname="127.0.0.1") as secure, secure.makefile("rb") as file:
                secure.sendall(QUIET + b"SUB a 1\r\nPUB a 200000\r\n" + b"x" * 200000 + b"\r\nPING\r\n")
                lines = (line for line in file if not line.startswith(b"INFO "))
                return [next(lines, b"") for _ in range(3)] == [b"MSG a 1 200000\r\n", b"x" * 200000 + b"\r\n", b"PONG\r\n"]

        def start(**flags):
            check(not it.node.runs() or it.node.stop() == 0, it.node.log())
            it.node.start(**flags)
            it.wait_leader()

        start(nats_tls="optional")
        raw, info = greeted(it.port)
        check(info["tls_available"] and echoes(raw) and dialogue(it.port, b"PING\r\n") == b"PONG\r\n", info)
        start(nats_tls="first")
        check(echoes(socket.create_connection(("127.0.0.1", it.port), timeout=30)), "TLS first")
        root = begin_access(it.node)
        start(nats_tls="on", tls_clients=authority["pem"])
        equal(dialogue(it.port, QUIET), error("Secure Connection - TLS Required"))
        raw, info = greeted(it.port)
        check(info["tls_required"] and info["tls_verify"] and not echoes(raw, own), "no token names the certificate yet")
        subprocess.run([PROGRAM, "access", "token", "add", "--certificate", "worker", "--policy", "global-management"], check=True,
                       env={**crashes.environment(), "FLOTILLA_TOKEN": root, "FLOTILLA_ADDR": f"127.0.0.1:{it.node.http}"}, stdout=subprocess.DEVNULL)
        check(echoes(greeted(it.port)[0], own), "now one does")


def the_monitoring_port_reports_clients_on_all_threads():
    with One() as it:
        links = [Link(it.port, name=f"c{number}", lang="py") for number in range(8)]
        for number, link in enumerate(links):
            link.send("".join(f"SUB s.{sid} q {sid}\r\n" for sid in range(number)))
            link.flush()
        links[0].publish("s.6", "hello")
        equal(links[7].hear().data, b"hello")
        varz = wait_until("all are counted", lambda: (got := it.get("/varz"))["subscriptions"] == 28 and got["in_msgs"] and got["out_bytes"] and got)
        equal([varz[name] for name in ("server_id", "connections", "in_msgs", "out_bytes", "port")], [links[0].info["server_id"], 8, 1, 5, it.port])
        page = it.get("/connz?sort=subs&offset=4&limit=2&subs=1")
        equal((page["total"], [(row["name"], row["subscriptions_list"]) for row in page["connections"]]),
             (8, [("c3", ["s.0", "s.1", "s.2"]), ("c2", ["s.0", "s.1"])]))
        cid = links[7].info["client_id"]
        equal(it.get("/subsz?subs=1&test=s.6")["subscriptions_list"], [{"subject": "s.6", "qgroup": "q", "sid": "6", "msgs": 1, "cid": cid}])
        equal([row["out_msgs"] for row in it.get(f"/connz?cid={cid}")["connections"]], [1])
        equal((it.get("/healthz"), it.get("/connz?offset=99")["connections"]), ({"status": "ok"}, []))
        equal([rig.ask(it.monitor, "GET", target).status for target in ("/connz?sort=x", "/connz?limit=-", "/subsz?test=a.*", "/x")], [400, 400, 400, 404])


def next_info(link, fits):
    while not fits(link.info):
        line = link.hear()
        check(line is not None, f"closed after {link.info}")
        link.info = json.loads(line[5:])


def clients_learn_of_the_other_nodes_and_are_notified_of_a_shutdown():
    with nats_rig.Cluster(PROGRAM, nats_lame_duck="1s") as cluster:
        urls = [f"127.0.0.1:{node.nats}" for node in cluster.nodes]
        one, two, three = cluster.nodes
        links = [wait_until("it listens", lambda node=node: Link(node.nats, protocol=1)) for node in cluster.nodes]
        for link in links:
            link.send("PING\r\n")
            equal(link.hear(), "PONG")
            next_info(link, lambda info: info.get("connect_urls") == urls)
        new = Link(three.nats, protocol=1)
        before = one.process
        one.process = None
        one.start(take_over="true")
        next_info(links[0], lambda info: info.get("ldm") and urls[0] not in info.get("connect_urls", []))
        equal({line[:4] for line in iter(links[0].hear, None)} - {"INFO"}, set())
        equal(before.wait(60), 0)
        with Link(one.nats) as again:
            equal(again.flush(), [])
        two.process.send_signal(signal.SIGUSR2)
        next_info(links[1], lambda info: info.get("ldm"))
        equal(two.wait_end(), 0)
        next_info(links[2], lambda info: info.get("connect_urls") == [urls[0], urls[2]])
        new.send("PING\r\n")
        equal([new.hear()[:4] for _ in range(2)], ["PONG", "INFO"])  # clients expect nothing else before their first PONG
        equal((three.stop(), one.stop()), (0, 0))


def a_node_without_a_majority_answers_before_clients_give_up():
    with nats_rig.Cluster(PROGRAM, start=False) as cluster:
        node = cluster.nodes[0]
        node.start()
        wait_until("it listens", lambda: "door=nats " in node.log() or check(node.runs(), node.log()), rig.START_LIMIT_S)
        began = time.monotonic()
        with Link(node.nats) as link:
            equal(link.flush(), [])
            rig.check_calm(time.monotonic() - began < 2 or link.info.get("auth_required"), "it has waited until it knew of the tokens")
            link.send("SUB a 1\r\n")
            link.publish("a", "alone")
            equal(link.hear().data, b"alone")
        equal(node.stop(), 0)


CASES = [operations_and_faults_are_answered_as_clients_know_it, too_many_and_silent_clients_are_sent_away,
         who_does_not_read_is_cut_off_and_who_reads_gets_all, tokens_say_who_may_publish_and_see_what_also_on_open_connections,
         tls_begins_after_info_or_before_it, the_monitoring_port_reports_clients_on_all_threads, clients_learn_of_the_other_nodes_and_are_notified_of_a_shutdown,
         a_node_without_a_majority_answers_before_clients_give_up]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
