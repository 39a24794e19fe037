#!/usr/bin/env python3
"""The DNS door on loopback: Consul's names, sizes, bad input, recursors, tokens, upgrades, and life without a leader.

dns_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import concurrent.futures
import contextlib
import functools
import pathlib
import socket
import struct
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from dns_rig import (QUESTION_NAME, Cluster, Message, Record, Recursor, datagrams, exchange, framed, question, read_framed, record,  # noqa: E402
                     response, reverse, wire)
from eureka_rig import EurekaClient, instance  # noqa: E402
from nats_rig import Link  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
STACK = contextlib.ExitStack()
SOA = Record("consul", "SOA", 0, "ns.consul hostmaster.consul 3600 600 86400 0")
MANY = 300


@functools.cache
def shared():
    eureka = rig.free_ports(1)[0]
    node = STACK.enter_context(Cluster(PROGRAM, edges=2, eureka=f"127.0.0.1:{eureka}")).nodes[0]
    node.eureka = EurekaClient(eureka)
    node.register("Web", "w1", "10.0.0.1", 80, Tags=["Blue", "v1.2"], Weights={"Passing": 5, "Warning": 2})
    node.register("web", "w2", "", 81)
    node.register("web", "w3", "fd00::1", 82, Tags=["blue"])
    node.register("web", "w4", "10.0.0.1", 83)
    node.eureka.register_all([instance("many", f"m{n}", lease=3600, ipAddr=f"10.1.{n // 200}.{n % 200}", hostName=f"10.1.{n // 200}.{n % 200}")
                              for n in range(MANY)])
    return node


def absent(answer, code="NXDOMAIN"):
    equal((answer.code, answer.answers, answer.authority), (code, [], [SOA]), answer.name)


def services_have_addresses_and_places_in_every_form():
    node = shared()
    answer = node.query("WEB.Service.consul")
    equal((answer.code, answer.flags, answer.data), ("NOERROR", {"aa", "rd"}, ["10.0.0.1", "127.0.0.1"]), "each address once")
    equal({(one.name, one.ttl) for one in answer.answers}, {("WEB.Service.consul", 0)}, "letters stay as they were asked")
    equal(node.query("web.service.consul", "AAAA").data, ["fd00::1"])
    equal(len(node.query("web.service.consul", "ANY").data), 3)
    six = "fd000000000000000000000000000001.addr.dc1.consul"
    places = ["1 1 81 n1.node.dc1.consul", f"1 1 82 {six}", "1 1 83 0a000001.addr.dc1.consul", "1 5 80 0a000001.addr.dc1.consul"]
    for name in ("web.service", "web.service.dc1", "web.service.DC1.dc", "web.service.default.ns.dc1.dc", "_web._tcp.service", "_web._tcp",
                 "_web._tcp.dc1", "_web._tcp.service.dc1"):
        equal(node.query(f"{name}.consul", "SRV", size=1232).data, places, name)
    equal(sorted((one.name, one.data) for one in node.query("web.service.consul", "SRV", tcp=True).additional),
         [("0a000001.addr.dc1.consul", "10.0.0.1"), (six, "fd00::1"), ("n1.node.dc1.consul", "127.0.0.1")])
    for name, wanted in (("blue.web.service", [1, 3]), ("_web._BLUE", [1, 3]), ("v1.2.web.service", [3])):
        equal(node.query(f"{name}.consul", "SRV").data, [places[n] for n in wanted], name)
    node.register("both", "both", "10.0.0.2", TaggedAddresses={"lan_ipv6": {"Address": "fd00::2", "Port": 80}})
    equal([node.query("both.service.consul", kind).data for kind in ("A", "AAAA", "SRV")], [["10.0.0.2"], ["fd00::2"], ["1 1 80 0a000002.addr.dc1.consul"]])


def nodes_addresses_and_the_domain_have_theirs():
    node = shared()
    for name, kind, data in (("n1.node.consul", "A", "127.0.0.1"), ("N1.node.dc1.consul", "ANY", "127.0.0.1"), ("consul.service.consul", "A", "127.0.0.1"),
                             ("0a000063.addr.dc1.consul", "A", "10.0.0.99"), (f"fd{'0' * 29}9.addr.consul", "AAAA", "fd00::9"),
                             (reverse("127.0.0.1"), "PTR", "n1.node.dc1.consul"), (reverse("10.0.0.1"), "PTR", "web.service.dc1.consul"),
                             (reverse("fd00::1"), "PTR", "web.service.dc1.consul"), ("consul", "NS", "n1.node.dc1.consul"), ("consul", "SOA", SOA.data)):
        equal(node.query(name, kind).data, [data], name)
    equal([one.data for one in node.query("consul", "NS").additional], ["127.0.0.1"])
    equal(node.query(reverse("10.7.7.7"), "PTR").code, "NXDOMAIN")
    node.register("late", "late", "10.7.7.7")
    wait_until("a new address has its name", lambda: node.query(reverse("10.7.7.7"), "PTR").data == ["late.service.dc1.consul"])


def missing_names_get_the_responses_that_resolvers_expect():
    node = shared()
    for name in ("no.service", "red.web.service", "no.node", "service", "", "zz.addr", "web.connect", "web.service.a.b", "_web._udp", "no.query"):
        absent(node.query(f"{name}.consul"))
    for name, kind in (("web.service", "MX"), ("web.service", "TXT"), ("v1.2.web.service", "AAAA"), ("n1.node", "SRV"), ("0a000001.addr", "AAAA")):
        absent(node.query(f"{name}.consul", kind), "NOERROR")
    for name, more, code, why in (("web.service.dc2.consul", {}, "SERVFAIL", "other_datacenter"), ("example.test", {}, "REFUSED", "no_recursors"),
                                  ("consul", {"kind": "AXFR"}, "NOTIMP", "not_built"), ("consul", {"group": 3}, "NOTIMP", "not_built"),
                                  ("consul", {"flags": 0x2800}, "NOTIMP", "not_built"), ("consul", {"version": 1}, "BADVERS", "")):
        answer = node.query(name, size=1232, **more)
        equal((answer.code, answer.why, answer.answers), (code, why, []), name)


def host_names_are_aliases():
    node = shared()
    for name, address in (("far", "db.example.test"), ("near", "n1.node.consul"), ("round", "round.service.consul"), ("odd", "a..b")):
        node.register(name, name, address)
    equal(node.query("far.service.consul").answers, [Record("far.service.consul", "CNAME", 0, "db.example.test")])
    equal([one.data for one in node.query("near.service.consul").answers], ["n1.node.consul", "127.0.0.1"])
    answer = node.query("near.service.consul", "SRV")
    equal((answer.data, [one.data for one in answer.additional]), (["1 1 80 n1.node.consul"], ["127.0.0.1"]))
    equal([len(node.query("round.service.consul", kind).answers) for kind in ("A", "SRV")], [3, 1], "a circle ends")
    absent(node.query("odd.service.consul"))


def the_next_answer_shows_what_was_acknowledged_and_others_render_nothing():
    node = shared()
    node.register("job", "j", "10.0.1.1", Weights={"Passing": 7, "Warning": 3}, Check={"TTL": "1h"})
    for _ in range(10):
        for word, weights in (("pass", ["7"]), ("warn", ["3"]), ("fail", [])):
            node.call("PUT", f"agent/check/{word}/service:j")
            equal([one.split()[1] for one in node.query("job.service.consul", "SRV").data], weights, word)
    for word, data in (("warn", ["10.0.1.1"]), ("fail", []), ("pass", ["10.0.1.1"])):
        before = node.metric("rendered")
        node.call("PUT", f"agent/check/{word}/service:j")
        for _ in range(50):
            equal(node.query("job.service.consul").data, data)
        check(before < node.metric("rendered") <= before + 4, f"{word}: kept, once or twice on each edge")
    for enable, data in (("true", []), ("false", ["10.0.1.1"])) * 2:
        node.call("PUT", f"agent/maintenance?enable={enable}")
        equal(node.query("job.service.consul").data, data, "the node's maintenance")
        equal({len(node.query("consul.service.consul").data) for _ in range(8)}, {len(data)}, "of the members, too")
        equal({len(node.call("GET", "health/service/consul?passing").json()) for _ in range(8)}, {len(data)}, "and by HTTP")
    node.call("PUT", "agent/service/deregister/j")
    absent(node.query("job.service.consul"))


def a_datagram_has_what_fits_and_says_so():
    node = shared()
    plain = [node.query("many.service.consul") for _ in range(20)]
    equal({(len(one.answers), "tc" in one.flags, one.options) for one in plain}, {(3, True, None)})
    check(len({one.answers[0] for one in plain}) > 10, "each in another order")
    for kind, size in (("A", 0), ("A", 1232), ("SRV", 512), ("SRV", 4096)):
        answer = node.query("many.service.consul", kind, size=size)
        check(max(size, 512) - 70 < len(answer.raw) <= max(size, 512) and "tc" in answer.flags, f"{kind} in {size}: {len(answer.raw)}")
        equal(len(answer.additional), len(answer.answers) if kind == "SRV" else 0, "each place has its address")
    for more in ({"kind": "A", "size": 8192}, {"kind": "SRV", "size": 65535}, {"kind": "SRV", "tcp": True}):
        answer = node.query("many.service.consul", **more)
        equal((len(set(answer.data)), "tc" in answer.flags), (MANY, False), str(more))
    equal(len({one.data for one in answer.additional}), MANY)
    subnet = struct.pack(">HBB", 1, 8, 0) + b"\x0a"
    equal(node.query("web.service.consul", size=1232, options=struct.pack(">HH", 8, 5) + subnet + b"\0\x63\0\0").options, {8: subnet})


def bad_messages_get_an_error_or_nothing():
    node, good = shared(), question("web.service.consul", size=1232)
    for raw in (good[:12], good[:20], good[:-1], good[:12] + QUESTION_NAME + b"\0\1\0\1", good[:5] + b"\2" + good[6:], good[:11] + b"\2" + good[12:] + good[-11:],
                question("consul", size=512, options=b"\0\x08\0\x04\0\1\x21\0")):
        equal({exchange(node.dns, raw, tcp).code for tcp in (False, True)}, {"FORMERR"}, repr(raw))
    with datagrams(node.dns) as client:
        for raw in (b"", good[:11], question("consul", flags=0x8000), good):
            client.send(raw)
        equal(Message(client.recv(4096)).name, "web.service.consul", "the first answer is that of the last one")
    for raw in (b"\0\0", b"\xff\xff", b"GET / HTTP/1.1\r\n\r\n", framed(good)[:-1]):
        equal(rig.talk(node.dns, raw), b"")


def a_connection_takes_many_questions_and_idle_ones_give_way():
    node = shared()
    with socket.create_connection(("127.0.0.1", node.dns), rig.ANSWER_S) as client:
        client.sendall(b"".join(framed(question("many.service.consul", number=n)) for n in range(500)))  # 2 MB come back
        client.shutdown(socket.SHUT_WR)
        equal([raw[:2] for raw in iter(functools.partial(read_framed, client.makefile("rb")), None)], [struct.pack(">H", n) for n in range(500)])
    with contextlib.ExitStack() as stack:
        idle = [stack.enter_context(socket.create_connection(("127.0.0.1", node.dns), rig.ANSWER_S)) for _ in range(257)]
        equal(idle[0].recv(1), b"")
        for byte in framed(question("n1.node.consul")):
            idle[-1].send(bytes([byte]))
        equal(Message(read_framed(idle[-1].makefile("rb"))).data, ["127.0.0.1"])


def connections_that_take_no_answers_are_bounded_together():
    recursor = Recursor(lambda query, tcp: [response(query, [record(QUESTION_NAME, "A", 60, bytes(4))] * (4000 if tcp else 0), cut=not tcp)])
    with Cluster(PROGRAM, edges=1, dns_recursors=recursor.address) as cluster, contextlib.ExitStack() as stack:
        node, began = cluster.nodes[0], time.monotonic()
        modest = stack.enter_context(socket.create_connection(("127.0.0.1", node.dns), rig.ANSWER_S))
        equal(len(node.query("huge.test", tcp=True).answers), 4000)
        for _ in range(200):
            client = stack.enter_context(socket.socket())
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            client.connect(("127.0.0.1", node.dns))
            client.sendall(framed(question("huge.test")) * 100)
        wait_until("some have given way", lambda: node.metric('"dropped"') >= 30)
        if rig.IS_THREAD_CHECKED and time.monotonic() - began >= 9:
            return  # the modest client has been idle for too long to tell anything
        rig.check_calm(time.monotonic() - began < 9, "after 10 s they go for being idle")
        modest.sendall(framed(question("n1.node.consul")))
        equal(Message(read_framed(modest.makefile("rb"))).data, ["127.0.0.1"], "who holds nothing stays")


def internet(query, tcp):
    address = functools.partial(record, QUESTION_NAME, "A")
    soa = record(wire("test"), "SOA", 900, wire("ns.test") + QUESTION_NAME + struct.pack(">5I", 1, 2, 3, 4, 30))
    right, wrong = response(query, [address(60, bytes([192, 0, 2, 1]))]), response(query, [address(60, bytes([192, 0, 2, 66]))])
    return {"brief.test": [response(query, [address(1, bytes(4))])],
            "mail.test": [response(query, [record(QUESTION_NAME, "MX", 99999, b"\0\x0a\2mx" + QUESTION_NAME)])],
            "none.test": [response(query, authority=[soa], code=3)],
            "long.test": [response(query, [address(60, bytes([10, 0, 0, n])) for n in range(200 if tcp else 0)], cut=not tcp)],
            "forged.test": [bytes([wrong[0] ^ 1]) + wrong[1:], wrong.replace(b"forged", b"others"), b"", right],
            "broken.test": [right[:-1]], "fails.test": [response(query, code=2)],
            "old.test": [right if query.options is None else response(query, code=1)],
            }.get(query.name, [] if query.name.endswith("silent.test") else [right])


def other_names_go_to_recursors_and_are_kept_as_long_as_they_say():
    recursor, nobody = Recursor(internet), f"127.0.0.1:{rig.free_ports(1)[0]}"
    with Cluster(PROGRAM, edges=1, dns_recursors=f"{nobody},{recursor.address}") as cluster:
        node = cluster.nodes[0]
        for name, tcp in (("a.test", True), ("A.Test", False), ("forged.test", False), ("old.test", False), (reverse("10.7.7.7"), False)):
            answer = node.query(name, tcp=tcp)
            equal((answer.name, answer.flags, answer.data), (name, {"rd", "ra"}, ["192.0.2.1"]))
        check(f"dns_recursor_failing addr={nobody} reason=refused" in node.log(), node.log())
        equal(node.query("mail.test", "MX").answers, [Record("mail.test", "MX", 3600, "10 mx.mail.test")])
        equal([(one.code, one.authority[0].ttl <= 30) for one in (node.query("none.test"), node.query("none.test"))], [("NXDOMAIN", True)] * 2)
        equal(("tc" in node.query("long.test").flags, len(node.query("long.test", tcp=True).answers)), (True, 200))
        equal([recursor.count(f"{name}.test") for name in ("a", "none", "long")], [1, 1, 1], "each was asked once")
        wait_until("it is asked again after its time", lambda: node.query("brief.test").data and recursor.count("brief.test") == 2, pause_s=0.2)
        equal([node.query(name, size=512).why for name in ("broken.test", "fails.test")], ["recursors_failed"] * 2)
        check(len({client for _, client in recursor.queries}) > 5, "the ports differ")
        node.register("db", "db", "rds.test")
        equal([one[:2] + one[3:] for one in node.query("db.service.consul").answers], [("db.service.consul", "CNAME", "rds.test"), ("rds.test", "A", "192.0.2.1")])
        absent(node.query("no.service.consul"))
        check(not any(one.name.endswith("consul") for one, _ in recursor.queries), "our own names stay here")
        with datagrams(node.dns) as client, socket.create_connection(("127.0.0.1", node.dns)) as leaves:
            leaves.sendall(framed(question("0.silent.test")))
            for n in range(257):
                client.send(question(f"{n}.silent.test", size=512))
            rig.check_calm(Message(client.recv(4096)).why == "busy", "lookups are bounded")
            equal(node.query("n1.node.consul").data, ["127.0.0.1"], "and hold nobody up")
            equal(Message(client.recv(4096)).why, "recursors_failed")
            check(recursor.count("0.silent.test") <= 1, "the same questions wait together")
            leaves.sendall(framed(question("last.silent.test")))  # is under way at the end
            wait_until("it is asked", lambda: recursor.count("last.silent.test"))


def settings_change_domains_times_and_sizes():
    with Cluster(PROGRAM, dns_domain="Consul., in.example", dns_service_ttl="web=5s, w*=1m, *=2", dns_node_ttl=9, dns_only_passing="true",
                 dns_udp_answers=2, dns_addresses=3, dns_silent_cut="true", datacenter="East") as cluster:
        node = cluster.nodes[0]
        for number, service in enumerate(["web"] * 4 + ["wiki", "db"]):
            node.register(service, f"i{number}", f"10.0.0.{number}")
        node.register("db", "warns", "10.0.1.1", Check={"TTL": "1h", "Status": "warning"})
        equal([node.query(f"{name}.consul").answers[0].ttl for name in ("web.service", "wiki.service", "db.service", "n1.node")], [5, 60, 2, 9])
        equal(node.query("db.service.east.in.example", "SRV").data, ["1 1 80 0a000005.addr.east.in.example"])
        equal([(len(one.data), "tc" in one.flags) for one in (node.query("web.service.consul"), node.query("web.service.consul", tcp=True))], [(2, False), (3, False)])
        for flags, message in (({"dns": "0.0.0.0:1"}, "non-loopback address"), ({"dns": f"127.0.0.1:{node.http}"}, "--http and --dns need different"),
                               ({"dns_domain": "a..b"}, "--dns-domain: "), ({"dns_recursors": "ns.test"}, "--dns-recursors: "),
                               ({"dns_recursors": f"127.0.0.1:{node.dns}"}, "this node's own DNS address"), ({"dns_service_ttl": "w*b=1s"}, "--dns-service-ttl: "),
                               ({"dns_udp_answers": 0}, "--dns-udp-answers: "), ({"dns_clients": "all"}, "--dns-clients: ")):
            done = subprocess.run(node.arguments(**flags), capture_output=True, text=True, timeout=30)
            check(done.returncode == 2 and message in done.stderr, done.stderr)


def answers_show_what_the_token_may_read_and_an_upgrade_loses_no_question():
    secret = "11111111-2222-3333-4444-555555555555"
    with Cluster(PROGRAM, edges=2) as cluster, tempfile.NamedTemporaryFile("w") as file:
        node = cluster.nodes[0]
        node.register("web", "web", "10.0.0.1")
        node.register("db", "db", "10.0.0.2")

        def shown():
            names = ("web.service.consul", "db.service.consul", "n1.node.consul", reverse("10.0.0.1"), reverse("10.0.0.2"))
            return [node.query(name).code == "NOERROR" for name in names]

        def policy(name, rules):
            return {"ID": node.call("PUT", "acl/policy", {"Name": name, "Rules": rules}).json()["ID"]}

        equal(shown(), [True] * 5)
        node.headers = {"X-Consul-Token": node.call("PUT", "acl/bootstrap").json()["SecretID"]}
        wait_until("nothing is shown", lambda: shown() == [False] * 5)
        web, nodes = policy("web", 'service "web" { policy = "read" }'), policy("nodes", 'node "n1" { policy = "read" }')
        for policies, wanted in (([web], [False, False, False, True, False]), ([web, nodes], [True, False, True, True, False])):
            node.call("PUT", "acl/token/00000000-0000-0000-0000-000000000002", {"Policies": policies})
            wait_until(f"{wanted} is shown", lambda wanted=wanted: shown() == wanted)
        token = node.call("PUT", "acl/token", {"SecretID": secret, "Policies": [nodes, policy("all", 'service_prefix "" { policy = "read" }')]}).json()
        print(secret, file=file, flush=True)
        before, node.process = node.process, None
        node.start(take_over="true", dns_token_file=file.name)

        def request_until_the_old_process_exits():
            try:
                equal(node.query("web.service.consul").data, ["10.0.0.1"])
            except OSError as error:
                raise rig.Failure(f"a question was lost: {error}") from None
            return before.poll() is not None

        wait_until("it has taken over", request_until_the_old_process_exits, pause_s=0.002)
        equal((before.returncode, shown(), node.query("db.service.consul", tcp=True).data), (0, [True] * 5, ["10.0.0.2"]))
        node.call("DELETE", f"acl/token/{token['AccessorID']}")
        wait_until("its token is gone", lambda: node.query("web.service.consul", size=512).why == "unknown_token")


def names_are_answered_while_the_leader_dies_and_without_any():
    with Cluster(PROGRAM, 3, loop="epoll") as cluster:
        for node in cluster.nodes:
            node.register("web", f"w{node.number}", f"10.0.0.{node.number}")
            node.register("checked", f"c{node.number}", f"10.0.1.{node.number}", Check={"TTL": "1h", "Status": "passing"})
        leader = cluster.wait_leader()
        last, other = [node for node in cluster.nodes if node is not leader]
        wait_until("it shows all", lambda: len(last.query("web.service.consul").data) == len(last.query("consul", "NS").data) == 3)
        for dies, left in ((leader, (last, other)), (other, (last,))):
            dies.kill()

            def shows_who_is_left(left=left):
                count = len(last.query("consul.service.consul", "SRV").data)
                equal(len(last.query("web.service.consul").data), 3)  # their machine lives
                return count == len(left)

            wait_until("the dead node is left out", shows_who_is_left)
            wait_until("those whose checks others have taken over stay", lambda: len(last.query("checked.service.consul").data) == 3)


def a_node_that_has_started_alone_goes_on_serving_when_the_others_come():
    """Its clients of NATS stay, too."""
    with Cluster(PROGRAM, size=3, edges=1) as cluster:
        alone, other, _ = cluster.nodes
        nats = rig.free_ports(1)[0]
        for node in cluster.nodes:
            node.stop()
        alone.start(nats=f"127.0.0.1:{nats}")
        wait_until("it serves what it has", lambda: alone.query("n1.node.consul").code == "NOERROR", rig.START_LIMIT_S)
        with wait_until("the NATS port is open", lambda: Link(nats)) as link, concurrent.futures.ThreadPoolExecutor(1) as pool:
            link.send("SUB a 1\r\n")
            other.start()
            whole = pool.submit(wait_until, "there is a majority", lambda: rig.ask(alone.http, "PUT", "/v1/kv/a", "b").status == 200, rig.START_LIMIT_S)
            codes = set()
            wait_until("it is over", lambda: codes.add(alone.query("n1.node.consul").code) or whole.done(), 2 * rig.START_LIMIT_S, pause_s=0.002)
            whole.result()
            link.publish("a")
            equal((codes, [one.subject for one in link.flush()]), ({"NOERROR"}, ["a"]))


CASES = [services_have_addresses_and_places_in_every_form, nodes_addresses_and_the_domain_have_theirs, missing_names_get_the_responses_that_resolvers_expect,
         host_names_are_aliases, the_next_answer_shows_what_was_acknowledged_and_others_render_nothing, a_datagram_has_what_fits_and_says_so,
         bad_messages_get_an_error_or_nothing, a_connection_takes_many_questions_and_idle_ones_give_way, connections_that_take_no_answers_are_bounded_together,
         other_names_go_to_recursors_and_are_kept_as_long_as_they_say, settings_change_domains_times_and_sizes,
         answers_show_what_the_token_may_read_and_an_upgrade_loses_no_question, names_are_answered_while_the_leader_dies_and_without_any,
         a_node_that_has_started_alone_goes_on_serving_when_the_others_come]

if __name__ == "__main__":
    with STACK:
        status = rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
    sys.exit(status)
