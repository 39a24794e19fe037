#!/usr/bin/env python3
"""The ZooKeeper door where ordinary clients do not go: bad input, clients that do not read, sessions that move, end and come back.

zookeeper_door_test.py FLOTILLA: prints TAP. Standard library only; the client is tests/lib/jute.py.
"""

import contextlib
import hashlib
import os
import pathlib
import random
import re
import resource
import signal
import ssl
import struct
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates  # noqa: E402
import jute  # noqa: E402
import rig  # noqa: E402
import zookeeper_rig  # noqa: E402
from certificates import certificate  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
SEEDS = pathlib.Path(__file__).resolve().parents[2] / "fuzz" / "corpus" / "jute"
OPEN = jute.OPEN
EPHEMERAL, CONTAINER, TTL = 1, 4, 5
NO_NODE, NODE_EXISTS, MARSHALLING, UNIMPLEMENTED, AUTH_FAILED, BAD_ARGUMENTS = -101, -110, -5, -6, -115, -8
NOT_READ_ONLY = -119
CREATED, DELETED, CHANGED, CHILDREN = 1, 2, 3, 4


def link(node, **fields):
    """A connection with a session."""
    made = jute.Link(node.zookeeper)
    made.welcome = made.connect(**fields)
    check(made.welcome is not None and made.welcome.session != 0, "a client gets a session")
    return made


def memory_kib(node):
    text = pathlib.Path(f"/proc/{node.process.pid}/status").read_text()
    return int(re.search(r"VmRSS:\s+(\d+)", text).group(1))


def word(node, text):
    return rig.talk(node.zookeeper, text).decode()


def connections(node):
    return int(re.search(r"zk_num_alive_connections\t(\d+)", word(node, b"mntr")).group(1))


def watches(node):
    return int(re.search(r"zk_watch_count\t(\d+)", word(node, b"mntr")).group(1))


# ---- one node --------------------------------------------------------------------------------------------------------

def what_is_no_request_is_refused_or_ends_the_connection():
    for bytes_sent in (struct.pack(">i", -1), struct.pack(">i", 1 << 20), b"\xff" * 64, struct.pack(">i", 3) + b"abc",
                       jute.put_frame(b""), b"GET / HTTP/1.1\r\n\r\n"):
        check(rig.talk(NODE.zookeeper, bytes_sent) == b"", f"{bytes_sent[:16]!r} instead of a greeting is not answered")
        one = link(NODE)
        one.send(bytes_sent)
        check(one.frame() is None, f"{bytes_sent[:16]!r} instead of a request ends the connection")
    one = link(NODE)
    one.send(jute.put_frame(struct.pack(">iii", 7, 3, 100)))
    check(jute.Reader(one.frame()).take(">iqi")[2] == MARSHALLING, "a record that is cut off is a marshalling error")
    one.send(jute.put_frame(struct.pack(">ii", 8, 3) + jute.put_text("/") + b"\0garbage"))
    check(jute.Reader(one.frame()).take(">iqi")[2] == 0, "what is behind one is not looked at")
    check(one.call("exists", "/", False).error == 0, "and the connection goes on")
    one.send(jute.put_frame(struct.pack(">ii", 9, 999)))
    check(jute.Reader(one.frame()).take(">iqi")[2] == UNIMPLEMENTED, "an unknown operation is unimplemented")
    check(one.frame() is None, "and ends the connection")


def mangled_requests_do_no_harm():
    """Frames of real clients with some bytes changed, in pieces: whatever is answered, the node goes on."""
    seed = int(os.environ.get("FLOTILLA_TEST_SEED", random.SystemRandom().randrange(1 << 32)))
    chance = random.Random(seed)
    seeds = [path.read_bytes()[1:] for path in sorted(SEEDS.iterdir()) if "connect" not in path.name]
    for _ in range(60):
        one, sent = link(NODE), b""
        for _ in range(chance.randrange(1, 60)):
            frame = bytearray(chance.choice(seeds))
            for _ in range(chance.choice((0, 1, 1, 2, 8))):
                frame[chance.randrange(len(frame))] = chance.choice((0, 1, 2, 127, 255, chance.randrange(256)))
            sent += jute.put_frame(bytes(frame))
        try:
            while sent:
                cut = chance.randrange(1, 2000)
                one.send(sent[:cut])
                sent = sent[cut:]
        except OSError:
            pass  # it has closed
        one.close()
        check(NODE.runs() and link(NODE).call("exists", "/", False).error == 0, f"the node has ended: seed {seed}")


def requests_ahead_are_done_in_their_order():
    one = link(NODE)
    one.call("create", "/order", b"", OPEN, 0)
    asked = []
    for number in range(300):
        asked += [("set", "/order", b"%d" % number, -1), ("get", "/order", False)]
    one.ask(asked)
    for number in range(300):
        check(one.hear().error == 0, "a write")
        check(one.hear().body[0] == b"%d" % number, "a read sees the write before it, and none behind it")


def writes_wait_when_there_is_no_room():
    """Else one would be dropped, and what is behind it done."""
    one = link(NODE)
    one.socket.settimeout(120)  # for sending all of it
    one.call("create", "/room", b"", OPEN, 0)
    one.ask([("set", "/room", b"x" * 1000000, -1)] * 40)  # the engine has room for 32 MiB
    for number in range(40):
        heard = one.hear()
        check(heard is not None and heard.error == 0 and heard.body[0].version == number + 1, f"write {number}: {heard}")
    one.call("delete", "/room", -1)


def an_event_comes_before_what_shows_the_change():
    watcher, writer = link(NODE), link(NODE)
    writer.call("create", "/news", b"", OPEN, 0)
    for number in range(50):
        watcher.call("get", "/news", True)
        writer.call("set", "/news", b"%d" % number, -1)
        watcher.ask([("get", "/news", False)])
        heard = watcher.hear()
        if isinstance(heard, jute.Event):
            check(heard == (CHANGED, 3, "/news"), f"{heard}")
            heard = watcher.hear()
        else:  # it came before the change
            check(heard.body[0] != b"%d" % number, "the change was shown before its event")
            check(watcher.hear() == (CHANGED, 3, "/news"), "the event")
    for one in (watcher, writer):
        one.close()


def a_client_that_does_not_read_is_read_no_further():
    one = link(NODE)
    one.call("create", "/large", b"x" * 900000, OPEN, 0)
    before = memory_kib(NODE)
    one.ask([("get", "/large", False)] * 120)
    other = link(NODE)
    for _ in range(100):
        check(other.call("exists", "/large", False).error == 0, "others are served")
    grown = memory_kib(NODE) - before
    check(grown < 32 * 1024, f"answers that nobody takes cost {grown} KiB")
    for _ in range(120):
        check(len(one.hear().body[0]) == 900000, "all of them come once they are read")
    one = link(NODE)
    check(one.call("multi_read", [("get", "/large", False)] * 10).error == 0, "several in one answer")
    check(one.call("multi_read", [("get", "/large", False)] * 40).error == BAD_ARGUMENTS, "but not any number")
    other.call("delete", "/large", -1)


def many_long_reads_do_not_keep_others_waiting():
    one, others = link(NODE), [link(NODE) for _ in range(8)]  # some of them on the same thread
    one.call("create", "/many", b"", OPEN, 0)
    for _ in range(10):
        one.call("multi", [("create", "/many/", b"", OPEN, 2)] * 1000)
    one.ask([("all_children", "/")] * 2000)
    began = time.monotonic()
    for other in others:
        check(other.call("exists", "/many", False).error == 0, "others are served")
    rig.check_calm(time.monotonic() - began < 3, f"others have waited for {time.monotonic() - began:.1f} s")
    for used in [one, *others]:
        used.close()


def watches_go_with_their_connection():
    one = link(NODE)
    one.call("add_watch", "/", 1)
    one.call("add_watch", "/a", 0)
    one.call("exists", "/b", True)
    check(watches(NODE) == 4, "a persistent one counts for the node and for its children, as with ZooKeeper")
    one.close()
    rig.wait_until("none is left", lambda: watches(NODE) == 0)


def paths_that_no_node_can_have_are_not_kept():
    one, before = link(NODE), watches(NODE)
    check(one.call("exists", "/" + "x" * 900000, True).error == NO_NODE, "a path that is too long")
    check(watches(NODE) == before, "its watch takes no memory")
    one.close()


def a_client_has_its_share_of_the_watches():
    one, other = link(NODE), link(NODE)
    tail = "x" * 3900
    paths = [f"/{number:05}{tail}" for number in range(5000)]
    one.ask([("exists", path, True) for path in paths])
    errors = [one.hear().error for _ in paths]
    room = errors.index(BAD_ARGUMENTS)
    check(room == 16 * 1024 * 1024 // len(paths[0]) + 1, f"16 MiB of paths are {room} watches")
    check(set(errors[:room]) == {NO_NODE} and set(errors[room:]) == {BAD_ARGUMENTS}, "then a read with a watch is refused")
    check(watches(NODE) == room, "and leaves none behind")
    check(one.call("exists", paths[-1], False).error == NO_NODE, "one without is not")
    check(other.call("exists", paths[-1], True).error == NO_NODE, "nor is anybody else")
    for used in (one, other):
        used.close()
    rig.wait_until("none is left", lambda: watches(NODE) == 0)


def one_change_is_one_event_per_client():
    one, writer = link(NODE), link(NODE)
    for path, mode in (("/once", 0), ("/once", 1), ("/", 1)):
        one.call("add_watch", path, mode)
    one.call("exists", "/once", True)
    writer.call("create", "/once", b"", OPEN, 0)
    writer.call("create", "/once/child", b"", OPEN, 0)
    writer.call("delete", "/once/child", -1)
    writer.call("delete", "/once", -1)
    heard = [one.hear() for _ in range(6)]
    check(heard == [(CREATED, 3, "/once"), (CREATED, 3, "/once/child"), (CHILDREN, 3, "/once"), (DELETED, 3, "/once/child"),
                    (CHILDREN, 3, "/once"), (DELETED, 3, "/once")], f"{heard}")
    check(isinstance(one.call("ping"), jute.Reply), "and no more")
    for each in (one, writer):
        each.close()


def a_session_ends_with_its_timeout_and_takes_its_nodes_along():
    check(link(QUICK, timeout_ms=1).welcome.timeout_ms == 400, "the timeout is put between 2 and 20 ticks")
    one, other = link(QUICK, timeout_ms=1500), link(QUICK)
    one.call("create", "/gone", b"", OPEN, EPHEMERAL)
    other.call("exists", "/gone", True)
    began = time.monotonic()
    one.call("create", "/gone2", b"", OPEN, EPHEMERAL)
    one.close()
    check(other.hear() == (DELETED, 3, "/gone"), "its nodes are deleted")
    check(time.monotonic() - began > 1.49, "not before its time")
    check(other.call("exists", "/gone2", False).error == NO_NODE, "all of them at once")
    again = jute.Link(QUICK.zookeeper)
    check(again.connect(session=one.welcome.session, password=one.welcome.password) == (0, 0, bytes(16)),
          "a client that comes too late learns that it has ended")
    check(again.frame() is None, "and is let go")


def sessions_outlive_a_moment_in_which_their_node_stood_still():
    opened = time.monotonic()
    links = [link(QUICK, timeout_ms=1000) for _ in range(8)]
    QUICK.process.send_signal(signal.SIGSTOP)
    try:
        began = time.monotonic()
        rig.wait_until("longer than their timeout", lambda: time.monotonic() - began > 1.3)
        for one in links:
            one.ask([("ping",)])
    finally:
        QUICK.process.send_signal(signal.SIGCONT)
    served = all(one.hear() is not None for one in links)
    # A node asks the cluster twice a second, and sends its clients away when the last answer is 3 s old.
    rig.check_calm(served or (began - opened < 1 and time.monotonic() - began < 2.4), "the test was too slow")
    check(served, "who was not read is not silent")


def a_session_belongs_to_who_knows_its_password_and_came_last():
    one = link(NODE)
    one.call("create", "/mine", b"", OPEN, EPHEMERAL)
    thief = jute.Link(NODE.zookeeper)
    check(thief.connect(session=one.welcome.session).session == 0, "without the password it is not given")
    again = link(NODE, session=one.welcome.session, password=one.welcome.password)
    check(again.welcome.session == one.welcome.session, "with it, it is the same")
    check(one.frame() is None, "the connection before is closed")
    check(again.call("exists", "/mine", False).body[0].owner == again.welcome.session, "its nodes are there")
    check(again.call("close").error == 0 and again.frame() is None, "closing it is answered")
    other = link(NODE)
    check(other.call("exists", "/mine", False).error == NO_NODE, "then they are gone")


def who_has_seen_more_than_there_is_gets_no_answer():
    """On a node of its own: the sessions of other cases end in entries, too."""
    with zookeeper_rig.Cluster(PROGRAM, 1) as cluster:
        node = cluster.nodes[0]
        before = link(node)
        for _ in range(100):
            check(jute.Link(node.zookeeper).connect(last_zxid=1 << 60) is None, "it comes from another ensemble")
        entries = link(node).welcome.session - before.welcome.session  # ids have the index of their entry
        check(entries < 50, f"{entries} entries in the log: it may try for ever")


def who_comes_from_a_node_that_is_ahead_is_served():
    with zookeeper_rig.Cluster(PROGRAM, 3) as cluster:
        leader = cluster.wait_leader()
        writer, others = link(leader), [node for node in cluster.nodes if node is not leader]
        for number in range(100):
            told = writer.call("set", "/", b"", -1).zxid
            check(jute.Link(others[number % 2].zookeeper).connect(last_zxid=told) is not None, "a node that is behind catches up first")


def thousands_that_never_finish_their_greeting_do_no_harm():
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    count = min(3000, hard - 500)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with zookeeper_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node = cluster.nodes[0]
        node.start(prefix=["prlimit", "--nofile=1024:"], **{"zookeeper-clients": 0})  # as a shell or service begins
        cluster.wait_leader()
        before, began = memory_kib(node), time.monotonic()
        greedy = jute.Link(node.zookeeper)
        greedy.send(struct.pack(">i", 2000) + bytes(100))
        check(greedy.frame() is None and time.monotonic() - began < 8, "who announces more than a greeting is let go at once")
        began, half = time.monotonic(), [jute.Link(node.zookeeper) for _ in range(count)]
        for one in half:
            one.send(struct.pack(">i", 1000) + bytes(900))
        whole = link(node)
        check(whole.call("exists", "/", False).error == 0, "others are served")
        rig.wait_until("all are connected", lambda: connections(node) > count or rig.check_calm(time.monotonic() - began < 10, "the first have gone"))
        grown = memory_kib(node) - before
        check(grown < 16 * count, f"{count} of them cost {grown} KiB")
        rig.wait_until("their time is over", lambda: connections(node) <= 2, 30)
        check(whole.call("exists", "/", False).error == 0, "others stay")
        for one in half:
            one.close()
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def connections_from_one_address_are_limited():
    found, links = 0, []
    for _ in range(70):
        one = jute.Link(NODE.zookeeper)
        links.append(one)
        found += one.connect() is not None
    check(found == 60, f"{found} of 70 are served")
    for one in links:
        one.close()
    rig.wait_until("room again", lambda: jute.Link(NODE.zookeeper).connect() is not None)


def containers_and_old_nodes_are_reaped():
    one = link(NODE)
    # Not /box: mangled requests may have made a plain node of that name.
    answers = [one.call("container", "/reaped-box", b"", OPEN, CONTAINER), one.call("create", "/reaped-box/child", b"", OPEN, 0),
               one.call("ttl", "/reaped-soon", b"", OPEN, TTL, 100), one.call("delete", "/reaped-box/child", -1)]
    check([answer.error for answer in answers] == [0] * 4, f"{answers}")
    for path in ("/reaped-box", "/reaped-soon"):
        rig.wait_until(f"{path} is gone", lambda p=path: one.call("exists", p, False).error == NO_NODE)


def words_are_answered():
    check(word(NODE, b"ruok") == "imok", "ruok")
    check(word(NODE, b"isro") == "rw", "isro")
    one = link(NODE)
    one.call("exists", "/watched", True)
    session = f"0x{one.welcome.session:x}"
    check("Mode: standalone" in word(NODE, b"srvr"), "srvr")
    client = f" /127.0.0.1:{one.socket.getsockname()[1]}[1](queued=0,recved=1,sent=1"
    check(f"{client})\n" in word(NODE, b"stat").partition("\nClients:\n")[2].partition("\n\nLatency min/avg/max: ")[0] + "\n", "stat")
    check(f"{client},sid={session},lzxid=0x" in word(NODE, b"cons"), "cons")
    one.call("create", "/own1", b"", OPEN, EPHEMERAL)
    one.call("create", "/own2", b"", OPEN, EPHEMERAL)
    dump = word(NODE, b"dump")
    check(f"\n{session}\t30000ms\n" in dump and f"\n{session}:\n\t/own1\n\t/own2\n" in dump, f"dump: {dump}")
    check(word(NODE, b"wchc") == f"{session}\n\t/watched\n", "wchc")
    check(word(NODE, b"wchp") == f"/watched\n\t{session}\n", "wchp")
    idle = link(NODE)
    check(word(NODE, b"wchs") == "1 connections watching 1 paths\nTotal watches:1\n", "wchs: who is connected and watches nothing is not there")
    check(command(NODE, "watch_summary")["num_connections"] == 1, "nor over HTTP")
    idle.close()
    check("tickTime=2000\n" in word(NODE, b"conf"), "conf")
    one.close()


def command(node, name):
    return rig.ask(node.http, "GET", f"/commands/{name}").json()


def figures_begin_anew_for_words_but_not_for_metrics():
    def received():
        return int(re.search(r"Received: (\d+)", word(NODE, b"srvr")).group(1))

    def metric():
        text = rig.ask(NODE.http, "GET", "/metrics").text()
        return sum(int(value) for value in re.findall(r"^flotilla_zookeeper_received_total\S* (\d+)", text, re.M))

    def of_connection():
        return {row["session_id"]: row["packets_received"] for row in command(NODE, "connections")["connections"]}[one.welcome.session]

    one = link(NODE)
    for reset_all, reset_each in ((lambda: word(NODE, b"srst") == "Server stats reset.\n",
                                   lambda: word(NODE, b"crst") == "Connection stats reset.\n"),
                                  (lambda: command(NODE, "stat_reset") == {"command": "stat_reset", "error": None},
                                   lambda: command(NODE, "connection_stat_reset")["error"] is None)):
        for _ in range(100):
            one.call("set", "/", b"", -1)
        before = metric()
        check(received() >= 100 and of_connection() >= 100 and before >= 100, "requests are counted")
        check(reset_all() and received() < 100, "those of the server begin anew")
        check(command(NODE, "monitor")["max_latency"] == 0 and command(NODE, "monitor")["avg_latency"] == 0, "and its latencies")
        check(of_connection() >= 100, "those of connections do not")
        check(reset_each() and of_connection() < 100, "until they are told to")
        check(metric() >= before, "metrics only grow")
    one.close()


def commands_are_answered_over_http():
    links = [link(NODE) for _ in range(8)]  # on several threads
    for one in links:
        one.call("exists", "/watched", True)
    sessions = sorted(one.welcome.session for one in links)
    by_path = command(NODE, "watches_by_path")["path_to_session_ids"]
    check(sorted(by_path["/watched"]) == sessions, "a path is there once, with all its sessions")
    check(command(NODE, "wchc")["session_id_to_watched_paths"] == {str(session): ["/watched"] for session in sessions}, "a word will do")
    rows = {row["session_id"]: row["remote_socket_address"] for row in command(NODE, "connections")["connections"]}
    check(rows[links[0].welcome.session] == "127.0.0.1:%d" % links[0].socket.getsockname()[1], "who is connected")
    check(command(NODE, "leader")["is_leader"] and command(NODE, "voting_view")["current_config"]["1"]["learner_type"] == "participant",
          "the ensemble")
    check('<a href="/commands/monitor">' in rig.ask(NODE.http, "GET", "/commands").text(), "they are listed")
    check(rig.ask(NODE.http, "POST", "/commands/ruok").status == 405, "they only read")
    for one in links:
        one.close()


def shed_clients_go_on_elsewhere_with_their_sessions():
    def shed(text):
        return rig.ask(NODE.http, "POST", "/commands/shed_connections", text)

    links = [link(NODE) for _ in range(8)]  # on several threads
    check(shed('{"percentage": 0}').json()["connections_shed"] == 0, "none")
    answer = shed('{"percentage": 25}').json()
    check(answer == {"connections_shed": 2, "percentage_requested": 25, "command": "shed_connections", "error": None}, f"{answer}")
    for one in links:
        one.ask([("ping",)])
    ended = [one for one in links if one.hear() is None]
    check(len(ended) == 2, f"{len(ended)} of 8 are closed")
    again = link(NODE, session=ended[0].welcome.session, password=ended[0].welcome.password)
    check(again.welcome.session == ended[0].welcome.session, "their sessions live on")
    for text in ("", "{}", '{"percentage": 101}', '{"percentage": -1}', '{"percentage": "all"}'):
        check(shed(text).status == 400, f"{text} is refused")
    check(rig.ask(NODE.http, "GET", "/commands/shed_connections").status == 405, "a page that is looked at closes nothing")
    check(shed('{"percentage": 100}').json()["connections_shed"] == 7, "all")
    check(all(one.frame() is None for one in [*links, again]), "all are closed")


def words_that_tell_of_clients_must_be_allowed():
    refused = "{} is not executed because it is not in the whitelist.\n"  # as ZooKeeper says it
    with zookeeper_rig.Cluster(PROGRAM, 1) as cluster:
        node = cluster.nodes[0]
        for text in ("cons", "dump", "wchc", "wchp", "srst", "crst"):
            check(word(node, text.encode()) == refused.format(text), f"{text} is refused")
            check(command(node, text)["error"] == refused.format(text).strip(), f"{text} is refused over HTTP")
        for text in ("ruok", "isro", "srvr", "stat", "mntr", "conf", "envi", "dirs", "wchs", "hash"):
            check(refused.format(text) not in word(node, text.encode()) != "", f"{text} is not")
        check("\nClients:\n\nLatency" in word(node, b"stat"), "stat tells of no client")
        node.kill()
        port = rig.free_ports(1)[0]
        node.start(**{"zookeeper-words": "wchp, ruok, stat", "zookeeper-commands": f"127.0.0.1:{port}"})
        cluster.wait_leader()
        check(word(node, b"wchp") == "" and word(node, b"ruok") == "imok", "what the list has is answered")
        check("\nClients:\n /127.0.0.1:" in word(node, b"stat"), "stat tells of clients then")
        check("Mode: " in word(node, b"srvr") and word(node, b"isro") == "rw", "and what clients need")
        check(word(node, b"mntr") == refused.format("mntr"), "nothing else is")
        check(rig.ask(port, "GET", "/commands/ruok").json()["error"] is None, "commands have a port of their own")
        check(rig.ask(port, "POST", "/commands/shed", '{"percentage": 100}').status == 403, "where nobody closes connections")


def auth_opens_what_it_closes():
    one, other = link(NODE), link(NODE)
    check(one.call("auth", 0, "digest", b"user:secret").error == 0, "a digest is taken")
    one.call("create", "/private", b"", ((31, "auth", ""),), 0)
    check(one.call("get", "/private", False).error == 0, "its owner may read it")
    check(other.call("get", "/private", False).error == -102, "another one may not")
    other.ask([("add_watch", "/", 1)])
    other.hear()
    one.call("set", "/private", b"", -1)
    one.call("delete", "/private", -1)
    writer = link(NODE)
    writer.call("create", "/public", b"", OPEN, 0)
    check(other.hear() == (CREATED, 3, "/public"), "nor does it hear of its changes")
    writer.call("delete", "/public", -1)
    check(other.hear() == (DELETED, 3, "/public"), "as of others")
    check(other.call("auth", 0, "nonsense", b"").error == AUTH_FAILED, "an unknown scheme fails")
    check(other.frame() is None, "and ends the connection")


# ---- three nodes -----------------------------------------------------------------------------------------------------

def sessions_are_there_again_after_a_restart():
    with zookeeper_rig.Cluster(PROGRAM, 1) as cluster:
        node = cluster.nodes[0]
        one, silent = link(node, timeout_ms=20000), link(node, timeout_ms=4000)
        one.call("create", "/kept", b"", OPEN, EPHEMERAL)
        silent.call("create", "/lost", b"", OPEN, EPHEMERAL)
        node.kill()
        node.start()
        cluster.wait_leader()
        again = link(node, timeout_ms=20000, session=one.welcome.session, password=one.welcome.password)
        check(again.call("exists", "/lost", False).error == 0, "nothing ends because the node was away")
        rig.wait_until("who does not come back loses it", lambda: again.call("exists", "/lost", False).error == NO_NODE)
        check(again.call("exists", "/kept", False).error == 0, "who came back keeps its nodes")


def nodes_have_the_same_digests():
    def digests(node):
        return {row["zxid"]: row["digest"] for row in command(node, "hash")["digests"]}

    with zookeeper_rig.Cluster(PROGRAM, 3) as cluster:
        one = link(cluster.nodes[0])
        one.ask([("set", "/", b"%d" % number, -1) for number in range(2500)])
        for _ in range(2500):
            one.hear()
        rig.wait_until("all have the same state, and have been at two marks",
                       lambda: len(digests(cluster.nodes[0])) == 3 and all(digests(node) == digests(cluster.nodes[0]) for node in cluster.nodes))

        def at_rest():  # the cluster writes by itself, too
            first, told = digests(cluster.nodes[1]), word(cluster.nodes[1], b"hash")
            return digests(cluster.nodes[1]) == first and (first, told)

        before, told = rig.wait_until("nothing is written", at_rest)
        check(len(set(before.values())) == 3, "each state has its own")
        check(told == "".join(f"{zxid:x}: {digest}\n" for zxid, digest in before.items()), "the word tells the same")
        changed = one.call("set", "/", b"changed", -1)
        rig.check_calm(changed is not None, "the connection stays open")
        rig.wait_until("it has the change", lambda: max(digests(cluster.nodes[1])) >= changed.zxid)
        check(list(digests(cluster.nodes[1]).values())[-1] not in before.values(), "which is a digest that nobody has had")


def the_leader_tells_who_observes():
    with rig.Growing(PROGRAM, 2, start=False) as cluster:
        leader, worker = cluster.nodes
        ports = rig.free_ports(2)
        leader.start(id=None, zookeeper=f"127.0.0.1:{ports[0]}")
        cluster.wait_leader()
        check(command(leader, "observers") == {"observers": [], "synced_observers": 0, "command": "observers", "error": None}, "nobody")
        cluster.join(worker, worker="true", zookeeper=f"127.0.0.1:{ports[1]}")
        rig.wait_until("a worker does", lambda: command(leader, "observers")["synced_observers"] == 1)
        check(command(leader, "observers")["observers"][0]["remote_socket_address"] == f"127.0.0.1:{worker.peer}", "its address")
        rig.wait_until("it serves", lambda: command(worker, "observers")["error"] is None)
        check(command(worker, "observers")["observers"] == [], "it has none itself")


def the_configuration_says_where_all_members_are():
    with zookeeper_rig.Cluster(PROGRAM, 3) as cluster:
        one = link(cluster.nodes[0])
        lines = "".join(f"server.{node.number}=127.0.0.1:{node.peer}:0:participant;127.0.0.1:{node.zookeeper}\n" for node in cluster.nodes)

        def shown():
            return one.call("get", "/zookeeper/config", True).body[0].decode()

        rig.wait_until("it has all three", lambda: re.fullmatch(re.escape(lines) + "version=[0-9a-f]+", shown()))
        check(one.call("set", "/zookeeper/config", b"", -1).error == -102, "no client changes it")
        check(one.call("get", "/zookeeper/config", True).error == 0, "a watch")
        silent = cluster.nodes[2]
        silent.kill()
        silent.start(**{"zookeeper-advertise": None})
        check(one.hear() == (CHANGED, 3, "/zookeeper/config"), "its watchers learn of a change")
        check(shown() == "", "when one says nothing, nothing is said")


def every_node_knows_how_many_sessions_there_are():
    with zookeeper_rig.Cluster(PROGRAM, 3) as cluster:
        links = [link(node) for node in cluster.nodes]

        def all_know(count):
            return all(f"zk_global_sessions\t{count}\n" in word(node, b"mntr") for node in cluster.nodes)

        rig.wait_until("those of all nodes", lambda: all_know(3))
        links[0].call("close")
        rig.wait_until("one has ended", lambda: all_know(2))
        follower = next(node for node in cluster.nodes if not node.leads())
        follower.kill()
        follower.start()
        rig.wait_until("also after a start", lambda: all_know(2))


def a_session_outlives_its_node():
    with zookeeper_rig.Cluster(PROGRAM, 3) as cluster:
        victim = next(node for node in cluster.nodes if not node.leads())
        left = [node for node in cluster.nodes if node is not victim]
        one, silent = link(victim, timeout_ms=8000), link(victim, timeout_ms=4000)
        one.call("create", "/kept", b"", OPEN, EPHEMERAL)
        silent.call("create", "/lost", b"", OPEN, EPHEMERAL)
        died = time.monotonic()
        victim.kill()
        again = link(left[0], timeout_ms=8000, session=one.welcome.session, password=one.welcome.password)
        check(again.welcome.session == one.welcome.session, "it goes on elsewhere")
        rig.wait_until("who does not come back loses it", lambda: again.call("exists", "/lost", False).error == NO_NODE)
        check(time.monotonic() - died > 4.0, "after its full timeout, not before")
        check(again.call("exists", "/kept", False).error == 0, "who came back keeps its nodes")


def a_node_without_a_leader_sends_its_clients_away():
    with zookeeper_rig.Cluster(PROGRAM, 3) as cluster:
        alone, *others = cluster.nodes
        one = link(alone)
        one.call("create", "/kept", b"text", OPEN, 0)
        for node in others:
            node.kill()
        check(one.frame() is None, "the connection is closed")
        check(rig.talk(alone.zookeeper, b"isro").decode() == "ro", "it says so")
        check(jute.Link(alone.zookeeper).connect() is None, "who wants to write is not served")
        reader = jute.Link(alone.zookeeper)
        check(reader.connect(read_only=True).session != 0, "who will do with reading is")
        check(jute.Link(alone.zookeeper).connect(read_only=True, last_zxid=1 << 60) is None, "unless it has seen more than there is here")
        check(reader.call("get", "/kept", False).body[0] == b"text", "and reads")
        check(reader.call("set", "/kept", b"", -1).error == NOT_READ_ONLY, "but does not write")
        same = jute.Link(alone.zookeeper)
        again = same.connect(read_only=True, session=one.welcome.session, password=one.welcome.password)
        check(again.session == one.welcome.session, "a client keeps its session")
        for text, told in ((b"srvr", "\nREAD-ONLY mode; serving only read-only clients\n"), (b"stat", "\nMode: read-only\n"),
                           (b"mntr", "\nzk_server_state\tread-only\n")):
            rig.wait_until(f"{text} says so", lambda text=text, told=told: told in word(alone, text))
        rig.wait_until("and over HTTP", lambda: command(alone, "stats").get("read_only"))
        others[0].start()
        check(reader.frame() is None and same.frame() is None, "readers are sent away when there is a leader again")
        rig.wait_until("it serves again", lambda: jute.Link(alone.zookeeper).connect() is not None)


def who_only_reads_is_served_at_once_by_a_node_that_has_long_been_alone():
    with zookeeper_rig.Cluster(PROGRAM, 3, start=False) as cluster:
        alone = cluster.nodes[0]
        alone.start()
        rig.wait_until("it is there", alone.status)
        check(word(alone, b"isro") == "ro", "it says so")
        began = time.monotonic()
        rig.wait_until("it knows that it is alone", lambda: time.monotonic() - began > 7)
        reader = jute.Link(alone.zookeeper)
        welcome = reader.connect(read_only=True)
        check(welcome is not None and welcome.session != 0, "the first one is served")
        check(reader.call("exists", "/", False).error == 0, "and reads")


def secure_link(port, authority, own=None, newest=ssl.TLSVersion.TLSv1_3):
    context = certificates.client(authority, own)
    context.maximum_version = newest
    one = jute.Link(port)
    one.socket = context.wrap_socket(one.socket, server_hostname="127.0.0.1")
    return one


def the_secure_port_speaks_tls_and_knows_who_has_a_certificate():
    with zookeeper_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node, port = cluster.nodes[0], rig.free_ports(1)[0]
        authority = certificate(cluster.root, "authority")
        server, client = certificate(cluster.root, "server", authority), certificate(cluster.root, "client", authority)
        node.start(**{"zookeeper-tls": f"127.0.0.1:{port}", "tls-certificate": server["pem"], "tls-key": server["key"],
                      "tls-clients": authority["pem"]})
        cluster.wait_leader()
        for newest in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            one = secure_link(port, authority, client, newest)
            check(one.connect().session != 0, "a client gets a session")
            check(one.call("create", "/secret", b"x" * 500000, ((31, "x509", "CN=client,O=Team"),), 0).error == 0, "it writes")
            check(len(one.call("get", "/secret", False).body[0]) == 500000, "it is known by its certificate")
            check(link(node).call("get", "/secret", False).error == -102, "others are not")
            one.call("delete", "/secret", -1)
            check(one.call("close").error == 0 and one.frame() is None, "it says good-bye")
        try:
            nobody = secure_link(port, authority)
            check(nobody.connect() is None, "without a certificate nobody is served")
        except ssl.SSLError:
            pass
        check(b"\x15\x03" in rig.talk(port, b"ruok"), "who does not speak TLS gets an alert")


def a_record_of_tls_ends_with_its_answer():
    """Who waits for the socket to become readable, as kazoo does, hears nothing of what is left of a record."""
    with zookeeper_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node, port = cluster.nodes[0], rig.free_ports(1)[0]
        server = certificate(cluster.root, "server")
        node.start(**{"zookeeper-tls": f"127.0.0.1:{port}", "tls-certificate": server["pem"], "tls-key": server["key"]})
        cluster.wait_leader()
        one = secure_link(port, server)
        check(one.connect().session != 0, "a client gets a session")
        check(one.call("create", "/large", b"x" * 50000, OPEN, 0).error == 0, "it writes")
        many = [("get", "/large", False) if i % 10 == 0 else ("exists", "/", False) for i in range(50)]
        one.ask(many)
        for request in many:
            check(one.frame() is not None, request)
            check(one.buffer == b"" and one.socket.pending() == 0, "the next answer begins with a record of its own")


def certificates_are_read_again_on_sighup():
    with zookeeper_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node, port = cluster.nodes[0], rig.free_ports(1)[0]
        authority = certificate(cluster.root, "authority")
        first, second = certificate(cluster.root, "first", authority), certificate(cluster.root, "second", authority)
        used = {"key": cluster.root / "used.key", "pem": cluster.root / "used.pem"}

        def use(files, told):
            before = node.log().count(told)
            for kind, path in used.items():
                path.write_bytes(files[kind].read_bytes())
            if node.runs():
                node.process.send_signal(signal.SIGHUP)
                rig.wait_until("it has read the files", lambda: node.log().count(told) > before)

        def shown():
            one = secure_link(port, authority)
            check(one.connect().session != 0, "a client gets a session")
            return one, dict(pair[0] for pair in one.socket.getpeercert()["subject"])["commonName"]

        use(first, "")
        node.start(**{"zookeeper-tls": f"127.0.0.1:{port}", "tls-certificate": used["pem"], "tls-key": used["key"]})
        cluster.wait_leader()
        old, name = shown()
        check(name == "first", name)
        use(second, "tls_reloaded")
        rig.wait_until("new connections are shown the new one", lambda: shown()[1] == "second")
        check(old.call("exists", "/", False).error == 0, "those that were open go on")
        use({"key": first["key"], "pem": second["pem"]}, "tls_unusable")
        check("used.key: the key does not match the certificate" in node.log(), "it says which file cannot be used")
        check(shown()[1] == "second", "and goes on with what it had")


def md5(data):
    return hashlib.md5(data).hexdigest()


def sasl(one, user, password):
    """DIGEST-MD5 as clients do it (RFC 2831). True when both sides have proved that they know the password."""
    one.send(jute.put_frame(struct.pack(">ii", 1, 102) + jute.put_bytes(b"")))
    reader = jute.Reader(one.frame())
    if reader.take(">iqi")[2] != 0:
        return False
    nonce = re.search(rb'nonce="([^"]+)"', reader.bytes()).group(1)
    cnonce, uri = b"abc", b"zookeeper/zk-sasl-md5"
    secret = hashlib.md5(b"%s:zk-sasl-md5:%s" % (user, password)).digest() + b":%s:%s" % (nonce, cnonce)

    def proof(direction):
        return md5(b"%s:%s:00000001:%s:auth:%s" % (md5(secret).encode(), nonce, cnonce, md5(direction + b":" + uri).encode())).encode()

    answer = (b'charset=utf-8,username="%s",realm="zk-sasl-md5",nonce="%s",nc=00000001,cnonce="%s",digest-uri="%s",maxbuf=65536,'
              b'response=%s,qop=auth' % (user, nonce, cnonce, uri, proof(b"AUTHENTICATE")))
    one.send(jute.put_frame(struct.pack(">ii", 2, 102) + jute.put_bytes(answer)))
    reader = jute.Reader(one.frame())
    return reader.take(">iqi")[2] == 0 and reader.bytes() == b"rspauth=" + proof(b"")


def sasl_users_prove_their_passwords():
    with zookeeper_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node, users = cluster.nodes[0], cluster.root / "users"
        users.write_text('Server {\n  DigestLoginModule required\n  user_super="a"\n  user_bob="bob\'s, \\"secret\\"";\n};\n')
        node.start(**{"zookeeper-users": users})
        cluster.wait_leader()
        one, other = link(node), link(node)
        check(sasl(one, b"bob", b"bob's, \"secret\""), "bob is known")
        check(one.call("create", "/bobs", b"", ((31, "sasl", "bob"),), 0).error == 0, "he writes")
        check(one.call("get", "/bobs", False).error == 0 and other.call("get", "/bobs", False).error == -102, "what he alone may read")
        for name, password in ((b"bob", b"wrong"), (b"nobody", b""), (b"super", b"")):
            one = link(node)
            check(not sasl(one, name, password) and one.frame() is None, f"{name} without the password is let go")


def fresh_reads_see_what_others_were_told():
    with zookeeper_rig.Cluster(PROGRAM, 3) as cluster:
        links = [link(node) for node in cluster.nodes]
        links[0].call("create", "/fresh", b"", OPEN, 0)
        answer = rig.ask(cluster.nodes[0].http, "PUT", "/v1/flotilla/settings/zookeeper.fresh_reads", '{"value": 1}')
        check(answer.status == 200, answer.text())
        for one in links:  # from now on their nodes know it
            one.call("sync", "/")
            one.call("ping")
        for number in range(300):
            links[number % 3].call("set", "/fresh", b"%d" % number, -1)
            check(links[(number + 1) % 3].call("get", "/fresh", False).body[0] == b"%d" % number, "an old value was read")
        lead = cluster.nodes.index(cluster.wait_leader())
        writer, reader, other = (links[(lead + i) % 3] for i in range(3))
        for number in range(480):  # a read that comes while the one before it waits for its snapshot: one in 50 does
            writer.ask([("set", "/fresh", b"%d" % number, -1)])
            for _ in range(number % 12):  # at any moment of the write
                other.call("ping")
            reader.ask([("get", "/fresh", False)])
            check(writer.hear().error == 0, "a write")
            reader.ask([("get", "/fresh", False)])
            reader.hear()
            check(reader.hear().body[0] == b"%d" % number, "an old value was read behind another read")


def node_255_warns_that_it_opens_no_sessions() -> None:
    with zookeeper_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        node = cluster.nodes[0]
        node.start(id=255, peers=None)
        rig.wait_until("the node warns", lambda: "zookeeper_no_sessions" in node.log())
    check("zookeeper_no_sessions" not in NODE.log(), NODE.log())


ONE_NODE = [
    what_is_no_request_is_refused_or_ends_the_connection,
    mangled_requests_do_no_harm,
    requests_ahead_are_done_in_their_order,
    writes_wait_when_there_is_no_room,
    an_event_comes_before_what_shows_the_change,
    a_client_that_does_not_read_is_read_no_further,
    many_long_reads_do_not_keep_others_waiting,
    watches_go_with_their_connection,
    paths_that_no_node_can_have_are_not_kept,
    a_client_has_its_share_of_the_watches,
    one_change_is_one_event_per_client,
    a_session_ends_with_its_timeout_and_takes_its_nodes_along,
    sessions_outlive_a_moment_in_which_their_node_stood_still,
    a_session_belongs_to_who_knows_its_password_and_came_last,
    who_has_seen_more_than_there_is_gets_no_answer,
    connections_from_one_address_are_limited,
    thousands_that_never_finish_their_greeting_do_no_harm,
    containers_and_old_nodes_are_reaped,
    sasl_users_prove_their_passwords,
    the_secure_port_speaks_tls_and_knows_who_has_a_certificate,
    a_record_of_tls_ends_with_its_answer,
    certificates_are_read_again_on_sighup,
    words_are_answered,
    commands_are_answered_over_http,
    figures_begin_anew_for_words_but_not_for_metrics,
    shed_clients_go_on_elsewhere_with_their_sessions,
    words_that_tell_of_clients_must_be_allowed,
    auth_opens_what_it_closes,
    node_255_warns_that_it_opens_no_sessions,
]
THREE_NODES = [who_comes_from_a_node_that_is_ahead_is_served, nodes_have_the_same_digests, the_leader_tells_who_observes, sessions_are_there_again_after_a_restart, fresh_reads_see_what_others_were_told, the_configuration_says_where_all_members_are, every_node_knows_how_many_sessions_there_are, a_session_outlives_its_node, a_node_without_a_leader_sends_its_clients_away,
               who_only_reads_is_served_at_once_by_a_node_that_has_long_been_alone]


class Open(zookeeper_rig.Node):
    """Clients are on several threads, and every word is answered."""

    def arguments(self, **changes):
        return super().arguments(**{"edges": 3, "zookeeper-words": "*", **changes})


class Quick(Open):
    """Sessions time out after 400 ms at least, and after 4 s at most."""

    def arguments(self, **changes):
        return super().arguments(**{"zookeeper-tick": 200, **changes})


@contextlib.contextmanager
def lone_node(kind):
    with zookeeper_rig.Cluster(PROGRAM, 1, start=False) as cluster:
        cluster.nodes[0].__class__ = kind
        cluster.start()
        yield cluster.nodes[0]


if __name__ == "__main__":
    chosen = [case for case in ONE_NODE + THREE_NODES if len(sys.argv) < 3 or case.__name__ in sys.argv[2:]]
    with lone_node(Open) as NODE, lone_node(Quick) as QUICK:
        sys.exit(rig.run_cases(chosen))
