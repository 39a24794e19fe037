#!/usr/bin/env python3
"""flotilla queue and flotilla import nats, with Debian's nats-server as the source.

queue_test.py FLOTILLA [CASE...]: prints TAP. Standard library only. The cases share one nats-server and one node, which no election can disturb,
each with streams of its own.
"""

import base64
import contextlib
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates  # noqa: E402
import nats_rig  # noqa: E402
import rig  # noqa: E402
from assertions import equal, has  # noqa: E402
from nats_rig import api  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
CLEAN = {name: value for name, value in os.environ.items() if not name.startswith("FLOTILLA_")}
BUCKET = {"max_msgs_per_subject": 2, "discard": "new", "allow_rollup_hdrs": True, "deny_delete": True, "allow_direct": True}


def command(*args):
    named = "--nats" in args or "--addr" in args
    return [PROGRAM, *map(str, args), *([] if named else ["--addr", f"127.0.0.1:{CLUSTER.nodes[0].http}"])]


def run(*args, code=0, data=b"", **environment):
    done = subprocess.run(command(*args), input=data, capture_output=True, env={**CLEAN, **environment}, preexec_fn=rig.die_with_parent, timeout=120)
    text = (done.stdout + done.stderr).decode(errors="surrogateescape")
    check(done.returncode == code, f"{args}: exit status {done.returncode}: {text}")
    return text


def make(link, name, **config):
    api(link, f"STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.>"], **config})


def make_consumer(link, stream, name, **config):
    return api(link, f"CONSUMER.DURABLE.CREATE.{stream}.{name}", {"stream_name": stream, "config": {"durable_name": name, "ack_policy": "explicit", **config}})


def store(link, subject, *all_data, headers=None):
    for data in all_data:
        link.send_request(subject, data, headers)
    for _ in all_data:
        ack = link.next_answer()
        check(b'"error"' not in ack.data and ack.data, ack)


def pull(link, stream, consumer, count):
    link.send_request(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}", {"batch": count})
    return [link.next_answer() for _ in range(count)]


def answer(link, messages, word="+ACK"):
    for message in messages:
        link.send_request(message.reply, word)
    for _ in messages:
        link.next_answer()


def state(link, stream):
    return {key: value for key, value in api(link, f"STREAM.INFO.{stream}")["state"].items() if key in ("messages", "bytes", "first_seq", "last_seq")}


def contents(link, stream):
    """Sequences, times to the microsecond, subjects, headers and data."""
    found = []
    while "message" in (got := link.api(f"STREAM.MSG.GET.{stream}", {"seq": found[-1]["seq"] + 1 if found else 1, "next_by_subj": ">"})):
        whole, _, fraction = got["message"]["time"][:-1].partition(".")
        found.append({**got["message"], "time": f"{whole}.{fraction:0<6.6}"})
    return found


def copied(*streams):
    for stream in streams:
        equal(state(OURS, stream), state(THEIRS, stream))
        equal(contents(OURS, stream), contents(THEIRS, stream))


def importing(*streams, port=None):
    return ["import", "nats", f"nats://127.0.0.1:{port or REAL.nodes[0].nats}", *(f"--stream={name}" for name in streams)]


@contextlib.contextmanager
def following(cluster, *streams):
    everywhere = ",".join(f"127.0.0.1:{node.nats}" for node in cluster.nodes)
    with subprocess.Popen(command(*importing(*streams), "--follow", "--nats", everywhere), env=CLEAN, stdout=sys.stderr, preexec_fn=rig.die_with_parent) as follower:
        try:
            yield follower
        finally:
            follower.kill()


def peeked(*args):
    return [json.loads(line) for line in run("queue", *args, "--json").splitlines()]


@contextlib.contextmanager
def relay_that_breaks(port, limit):
    """A port in front of that one. It passes on `limit` bytes of its clients in all, then ends their connections and all later ones."""
    listener, left = socket.create_server(("127.0.0.1", rig.free_ports(1)[0])), [limit]

    def pump(source, sink, counted):
        with contextlib.suppress(OSError):
            while (not counted or left[0] > 0) and (data := source.recv(min(left[0], 65536) if counted else 65536)):
                left[0] -= len(data) if counted else 0
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_WR)

    def serve():
        with contextlib.suppress(OSError):
            while client := listener.accept()[0]:
                server = socket.create_connection(("127.0.0.1", port))
                for arguments in ((client, server, True), (server, client, False)):
                    threading.Thread(target=pump, args=arguments, daemon=True).start()

    threading.Thread(target=serve, daemon=True).start()
    yield listener.getsockname()[1]
    listener.shutdown(socket.SHUT_RDWR)
    listener.close()


@contextlib.contextmanager
def relay_that_answers(port, instead):
    """A port in front of that one. instead(subject): the JSON that it answers itself; None: the request is passed on."""
    listener = socket.create_server(("127.0.0.1", rig.free_ports(1)[0]))

    def serve():
        with contextlib.suppress(OSError):
            while client := listener.accept()[0]:
                with client, client.makefile("rb") as lines, nats_rig.Link(port) as link, contextlib.suppress(ConnectionError):
                    client.sendall(f"INFO {json.dumps(link.info)}\r\n".encode())
                    for verb, *fields in (line.decode().split() for line in lines):
                        if verb == "PING":
                            client.sendall(b"PONG\r\n")
                        elif verb == "PUB":
                            body = lines.read(int(fields[2]) + 2)[:-2]
                            text = json.dumps(instead(fields[0]) or json.loads(link.request(fields[0], body).data))
                            client.sendall(f"MSG {fields[1]} 1 {len(text)}\r\n{text}\r\n".encode())

    threading.Thread(target=serve, daemon=True).start()
    yield listener.getsockname()[1]
    listener.shutdown(socket.SHUT_RDWR)
    listener.close()


# ---- flotilla queue ------------------------------------------------------------------------------


def messages_are_published_shown_purged_and_removed():
    for link, where in ((THEIRS, ["--nats", f"127.0.0.1:{REAL.nodes[0].nats}"]), (OURS, [])):
        make(link, "shown", max_msgs=100, max_age=3600 * 10**9)
        make_consumer(link, "shown", "reader", filter_subject="shown.a")
        equal(run("queue", "publish", "shown.a", "first", "--id", "1", "--header", "Who: me", *where), "stored as message 1 of shown\n")
        equal(run("queue", "publish", "shown.a", "first", "--id", "1", *where), "duplicate: already stored as message 1 of shown\n")
        odd = "订单\x1b[2J\x9b\nnext\0".encode() + b"\xff"
        equal(json.loads(run("queue", "publish", "shown.b", "-", "--json", *where, data=odd))["seq"], 2)
        store(link, "shown.a", *"cdefghijklmn")
        has(" ".join(run("queue", "ls", *where).split()), "shown limits 14 ", " 1 shown.>")
        has(" ".join(run("queue", "info", "shown", *where).split()), "100 messages, 1h0m0s maximum age", "from 1 (", "reader 13 0 0 0 0 - shown.a")
        has(run("queue", "peek", "shown", *where), "Z  shown.a\n  Nats-Msg-Id: 1\n  Who: me\n  | first\n2  ", "  | 订单\\x1b[2J\\xc2\\x9b\n  | next\\x00\\xff\n")
        equal(run("queue", "peek", "shown", 2, "--raw", *where).encode(errors="surrogateescape"), odd)
        equal([base64.b64decode(one["data"]) for one in peeked("peek", "shown", "--subject", "shown.b", "--last", *where)], [odd])
        equal(run("queue", "purge", "shown", "--subject", "shown.a", "--keep", 2, *where), "purged: 11\n")
        equal([one["seq"] for one in peeked("peek", "shown", *where)], [2, 13, 14])
        equal(run("queue", "rm", "shown", *where), "flotilla queue rm: deleted stream shown (3 messages, 1 consumer)\n")
        has(run("queue", "rm", "shown", *where, code=1), "stream not found (10059)")
        for result in ("created stream shown", "stream shown already exists"):
            equal(run("queue", "add", "shown", "shown.*", "--work", *where), f"flotilla queue add: {result} (subjects shown.*, retention workqueue)\n")
        has(run("queue", "publish", "shown.a", "anew", *where), "message 1 of shown")
        has(run("queue", "info", "shown", *where), "workqueue")
        has(run("queue", "add", "shown", "shown.>", *where, code=1), "(10058)")
        has(run("queue", "add", "other", "a b", *where, code=2), "FILTER")
        run("queue", "rm", "shown", *where)


def refusals_have_their_reason():
    make(OURS, "full", max_msgs=1, discard="new", deny_purge=True)
    store(OURS, "full.a", "1")
    has(run("queue", "publish", "full.a", "2", code=1), "maximum messages exceeded (10077)")
    has(run("queue", "publish", "full.a", "-", data=bytes(2**20 + 1), code=1), "max_payload")
    has(run("queue", "purge", "full", code=1), "(10110)")
    has(run("queue", "purge", "full", "--below", 1, code=2), "at least 2")
    has(run("queue", "replay", "full", "--limit", 0, code=2), "at least 1")
    has(run("queue", "peek", "full", 7, code=1), "no matching message")
    has(run("queue", "peek", "nothing", code=1), "stream not found (10059)")
    has(run("queue", "info", "a.b", code=2), "stream and consumer names")
    has(run("queue", "dead", "full", code=1), "dead_letter")
    has(run("queue", "ls", "--nats", f"127.0.0.1:{rig.free_ports(1)[0]}", code=3), "refused")
    has(run("queue", "ls", "--nats", f"tls://127.0.0.1:{CLUSTER.nodes[0].nats}", code=1), "does not offer TLS")
    OURS.send("SUB nowhere 7\r\n")
    OURS.flush()
    has(run("queue", "publish", "nowhere", "lost", code=1), "no stream matches this subject")
    run("queue", "publish", "nowhere", "heard", "--core")
    equal(OURS.hear().data, b"heard")


def what_a_terminal_obeys_is_escaped_in_json_and_names_keep_their_letters():
    make(THEIRS, "订单", description="\x9b\u202e\u061c")
    store(THEIRS, "订单.a", "", headers={"K": "\x9b\u202e\u061c"})
    has(run(*importing("订单")), "订单: 1 message,")
    for verb in ("info", "peek"):
        has(run("queue", verb, "订单", "--json"), '"\\u009b\\u202e\\u061c"', "订单")


def only_a_stream_says_that_a_message_is_stored():
    make(OURS, "mute", no_ack=True)
    with nats_rig.Link(CLUSTER.nodes[0].nats) as service:
        service.send("SUB mute.a 1\r\n")
        service.flush()
        threading.Thread(target=lambda: service.publish(service.hear().reply, {"done": True}), daemon=True).start()
        has(run("queue", "publish", "mute.a", "x", code=1), "may have been stored", "came from a subscriber")


def a_large_message_behind_a_gap_is_not_read_without_bound():
    """Each request for a sequence of the gap brings it: more than nats-server lets wait for a client."""
    make(THEIRS, "gap")
    store(THEIRS, "gap.small", *"x" * 255)
    store(THEIRS, "gap.other", *"x" * 256)
    store(THEIRS, "gap.small", bytes(300000))
    equal(len(peeked("peek", "gap", "--subject", "gap.small", "--limit", 1000, "--timeout", 60, "--nats", f"127.0.0.1:{REAL.nodes[0].nats}")), 256)


def an_interrupted_replay_neither_loses_nor_doubles():
    """The first order's id is still known to the stream when it comes back."""
    orders = [f"order {number}".encode() for number in range(600)]
    make(OURS, "jobs", retention="workqueue")
    make_consumer(OURS, "jobs", "worker", metadata={"dead_letter": "true"})
    store(OURS, "jobs.eu", orders[0], headers={"Nats-Msg-Id": "0", "Who": "me"})
    store(OURS, "jobs.us", *orders[1:])
    answer(OURS, pull(OURS, "jobs", "worker", len(orders)), "+TERM")
    rig.wait_until("all are dead letters", lambda: OURS.api("STREAM.INFO.jobs-dead").get("state", {}).get("messages") == len(orders))
    has(run("queue", "dead", "jobs"), "has 600 dead letters")
    has(" ".join(run("queue", "dead", "jobs", "--limit", len(orders)).split()), "worker terminated 1 1 jobs.eu order 0")
    equal(run("queue", "replay", "jobs", "--consumer", "other"), "replayed: 0, rejected: 0\n")
    with relay_that_breaks(CLUSTER.nodes[0].nats, 100000) as port:
        has(run("queue", "replay", "jobs", "--nats", f"127.0.0.1:{port}", code=3), "run the command again")
    rig.wait_until("it was interrupted in the middle", lambda: 0 < state(OURS, "jobs")["messages"] < len(orders))
    api(OURS, "STREAM.UPDATE.jobs", {"name": "jobs", "subjects": ["jobs.>"], "retention": "workqueue", "max_msgs": len(orders) - 1, "discard": "new"})
    has(run("queue", "replay", "jobs", code=1), "was not replayed: ", "maximum messages exceeded")
    equal(state(OURS, "jobs-dead")["messages"], 1)
    again = pull(OURS, "jobs", "worker", len(orders) - 1)
    answer(OURS, again)
    equal(run("queue", "replay", "jobs"), "replayed: 1, rejected: 0\n")
    again += pull(OURS, "jobs", "worker", 1)
    equal(sorted(one.data for one in again), sorted(orders))
    equal([one.headers for one in again if one.headers], ["NATS/1.0\r\nNats-Msg-Id: 0\r\nWho: me\r\n\r\n"])
    equal(OURS.api("STREAM.REPLAY.jobs.1.jobs.eu", "a letter that has gone")["error"]["err_code"], 10057)
    equal((state(OURS, "jobs")["messages"], state(OURS, "jobs-dead")["messages"]), (1, 0))


def a_server_without_a_leader_is_left_for_the_next():
    make(OURS, "cut")
    make_consumer(OURS, "cut", "worker", metadata={"dead_letter": "true"})
    store(OURS, "cut.a", "1")
    answer(OURS, pull(OURS, "cut", "worker", 1), "+TERM")
    rig.wait_until("it is a dead letter", lambda: state(OURS, "cut-dead")["messages"] == 1)
    with relay_that_answers(CLUSTER.nodes[0].nats, lambda _: {"error": {"err_code": 10008}}) as port:
        equal(run("queue", "replay", "cut", "--nats", f"127.0.0.1:{port},127.0.0.1:{CLUSTER.nodes[0].nats}"), "replayed: 1, rejected: 0\n")


# ---- flotilla import nats ------------------------------------------------------------------------


def streams_come_with_their_sequences_times_and_gaps():
    make(THEIRS, "log", description="with gaps")
    store(THEIRS, "log.a", *map(str, range(300)))
    store(THEIRS, "log.b", b"\0\xff" * 500000, headers={"Nats-Msg-Id": "large"})
    store(THEIRS, "log.c", *"xyz")
    api(THEIRS, "STREAM.PURGE.log", {"seq": 270})
    for gone in (271, 280, 281, 304):
        api(THEIRS, "STREAM.MSG.DELETE.log", {"seq": gone})
    make(THEIRS, "emptied")
    store(THEIRS, "emptied.a", *"12345")
    api(THEIRS, "STREAM.PURGE.emptied")
    make(THEIRS, "archive")
    store(THEIRS, "archive.a", "kept")
    api(THEIRS, "STREAM.UPDATE.archive", {"name": "archive", "subjects": ["archive.>"], "sealed": True})
    api(THEIRS, "STREAM.CREATE.mirrored", {"name": "mirrored", "mirror": {"name": "archive"}})
    text = run(*importing("log", "emptied", "archive", "mirrored", "lgo"), code=1)
    has(text, "log: 31 messages, up to sequence 304", "stream mirrored was skipped: mirrors are not imported", "stream lgo was skipped", "skipped: 2")
    copied("log", "emptied", "archive")
    check(api(OURS, "STREAM.INFO.archive")["config"]["sealed"], "it is sealed again")
    make(OURS, "log", description="with gaps")  # as its client does at each start
    equal(json.loads(run(*importing("log", "emptied", "archive"), "--json")), {"things": 35, "copied": 0, "removed": 0, "left_out": 0})
    equal(json.loads(OURS.request("log.b", "again", {"Nats-Msg-Id": "large"}).data), {"stream": "log", "seq": 301, "duplicate": True})


def consumers_go_on_where_they_were():
    make(THEIRS, "work", retention="workqueue")
    make(THEIRS, "news", retention="interest")
    for stream, name in (("work", "worker"), ("news", "fast"), ("news", "slow")):
        make_consumer(THEIRS, stream, name, ack_wait=3600 * 10**9)
    for stream in ("work", "news"):
        store(THEIRS, f"{stream}.a", *"123456")
    make_consumer(THEIRS, "news", "late", deliver_policy="new")
    api(THEIRS, "CONSUMER.CREATE.news", {"stream_name": "news", "config": {"ack_policy": "explicit", "deliver_policy": "new", "inactive_threshold": 10**12}})
    store(THEIRS, "news.a", "7")
    out = pull(THEIRS, "work", "worker", 4)
    answer(THEIRS, [out[0], out[2]])
    answer(THEIRS, pull(THEIRS, "news", "fast", 5) + pull(THEIRS, "news", "slow", 2))
    rig.wait_until("they have gone there", lambda: (state(THEIRS, "work")["messages"], state(THEIRS, "news")["messages"]) == (4, 5))
    has(run(*importing("work", "news")), "each ephemeral consumer of news was skipped", "work.worker was skipped: 2 are not acknowledged")
    copied("work", "news")
    make_consumer(OURS, "news", "late", deliver_policy="new")  # as its client does
    for stream, name, wanted in (("work", "worker", b"2456"), ("news", "fast", b"67"), ("news", "slow", b"34567"), ("news", "late", b"7")):
        equal(api(OURS, f"CONSUMER.INFO.{stream}.{name}")["num_pending"], len(wanted))
        got = pull(OURS, stream, name, len(wanted))
        equal(b"".join(one.data for one in got), wanted)
        answer(OURS, got)
    equal((state(OURS, "work")["messages"], state(OURS, "news")["messages"]), (0, 0))
    has(run(*importing("work"), code=1), "consumer work.worker was skipped: it has already delivered messages")


def consumers_that_began_late_get_no_history_and_miss_nothing():
    """Until its first message is acknowledged, nats-server tells 0 as a consumer's floor."""
    make(THEIRS, "late")
    store(THEIRS, "late.a", *"12345")
    starts = {"new": {}, "by_start_sequence": {"opt_start_seq": 4}, "last": {"filter_subject": "late.a"}, "last_per_subject": {"filter_subject": "late.>"}}
    for policy, more in starts.items():
        make_consumer(THEIRS, "late", policy, deliver_policy=policy, ack_wait=3600 * 10**9, **more)
    store(THEIRS, "late.b", "6")
    store(THEIRS, "late.a", *"789")
    for policy in starts:
        answer(THEIRS, pull(THEIRS, "late", policy, 2)[1:])
    run(*importing("late"))
    for policy, wanted in zip(starts, (b"6789", b"456789", b"5789", b"56789")):
        equal((policy, api(OURS, f"CONSUMER.INFO.late.{policy}")["num_pending"]), (policy, len(wanted)))
        equal(b"".join(one.data for one in pull(OURS, "late", policy, len(wanted))), wanted)


def a_late_consumer_may_have_several_filters():
    """Debian's nats-server has none: the source is told to have them."""
    make(THEIRS, "several")
    for number, token in enumerate("abcbcacb", 1):
        store(THEIRS, f"several.{token}", str(number))
    config = {"durable_name": "c", "ack_policy": "explicit", "deliver_policy": "by_start_sequence", "opt_start_seq": 4, "filter_subjects": ["several.a", "several.b"]}
    reported = {"name": "c", "created": "2200-01-01T00:00:00Z", "config": config, "delivered": {"consumer_seq": 2, "stream_seq": 6}, "num_ack_pending": 2}
    make_consumer(THEIRS, "several", "c")
    with relay_that_answers(REAL.nodes[0].nats, {"$JS.API.CONSUMER.LIST.several": {"total": 1, "consumers": [reported]}}.get) as port:
        has(run(*importing("several", port=port)), "all messages after sequence 2 will be redelivered")
    equal([one.data for one in pull(OURS, "several", "c", 3)], [b"4", b"6", b"8"])


def a_stream_that_is_away_is_waited_for_unless_others_are_chosen():
    make(THEIRS, "present")
    away = {"total": 1, "missing": ["away"]}
    with relay_that_answers(REAL.nodes[0].nats, {"$JS.API.STREAM.LIST": away}.get) as port:
        has(run(*importing("present", "a.b", port=port), code=1), "present: 0 messages", "stream a.b was skipped")
    count = {"$JS.API.INFO": {"streams": 1}}
    lists = [away, {"total": 1, "streams": [api(THEIRS, "STREAM.INFO.present")]}]
    with relay_that_answers(REAL.nodes[0].nats, lambda subject: lists.pop(0) if subject.endswith("STREAM.LIST") else count.get(subject)) as port:
        has(run(*importing(port=port)), "present: 0 messages")


def a_consumer_that_is_away_keeps_no_message_back():
    def reports_skipped_consumers():
        done = subprocess.run(command(*importing("watched", port=port), "--timeout", 1), capture_output=True, text=True, env=CLEAN, preexec_fn=rig.die_with_parent)
        return done.returncode == 1 and "each consumer of watched was skipped" in done.stderr

    make(THEIRS, "watched")
    make_consumer(THEIRS, "watched", "away")
    store(THEIRS, "watched.a", "1")
    with relay_that_answers(REAL.nodes[0].nats, {"$JS.API.CONSUMER.LIST.watched": {"total": 1, "missing": ["away"]}}.get) as port:
        rig.wait_until("a run had answers in time, and has told it", reports_skipped_consumers)
    copied("watched")


def what_has_gone_there_pushes_out_nothing_here():
    """The third large message begins a block at nats-server, whose list of gaps leaves out those between blocks."""
    for name, size in (("five", 1), ("large", 12000)):
        make(THEIRS, name, max_msgs=5, max_bytes=100000)
        store(THEIRS, f"{name}.a", *(digit * size for digit in "12345"))
        run(*importing(name))
        api(THEIRS, f"STREAM.MSG.DELETE.{name}", {"seq": 3})
        store(THEIRS, f"{name}.a", "6")
        run(*importing(name))
        copied(name)


def messages_that_are_missing_here_are_reported():
    for name in ("holed", "drained"):
        make(THEIRS, name)
        store(THEIRS, f"{name}.a", *"123")
    api(THEIRS, "STREAM.PURGE.drained")
    run(*importing("holed", "drained"))
    api(OURS, "STREAM.MSG.DELETE.holed", {"seq": 2})
    api(THEIRS, "STREAM.DELETE.drained")
    make(THEIRS, "drained")
    store(THEIRS, "drained.a", *"abcde")
    has(run(*importing("holed", "drained"), code=1), "of stream holed was skipped: 1 of its", "of stream drained was skipped: 3 of its")


def gaps_may_be_too_many_for_a_list():
    """The source is one of our nodes, where a gap costs nothing."""
    with nats_rig.Cluster(PROGRAM, size=1) as source:
        source.wait_ready()
        with nats_rig.Link(port := source.nodes[0].nats) as link:
            make(link, "sparse")
            for step in range(5):
                api(link, f"STREAM.COPY.sparse.{step * 10**9}.{(step + 1) * 10**9}.1.sparse.a", str(step))
            run(*importing("sparse", port=port))
            for gone in (2, 5):
                api(link, "STREAM.MSG.DELETE.sparse", {"seq": gone * 10**9})
            has(run(*importing("sparse", port=port)), "removed: 2")
            equal(contents(OURS, "sparse"), contents(link, "sparse"))


def an_interrupted_import_goes_on():
    make(THEIRS, "long")
    store(THEIRS, "long.a", *(f"{number:100}" for number in range(1000)))
    with relay_that_breaks(CLUSTER.nodes[0].nats, 100000) as port:
        run(*importing("long"), "--nats", f"127.0.0.1:{port}", code=3)
    rig.wait_until("a part is here", lambda: 0 < state(OURS, "long")["messages"] < 1000)
    equal(OURS.api("STREAM.COPY.long.999.1000.1.long.a", "behind a hole")["error"]["err_code"], 10071)
    run(*importing("long"))
    equal(state(OURS, "long"), state(THEIRS, "long"))
    equal([int(base64.b64decode(one["data"])) for one in peeked("peek", "long", "--limit", 2000)], list(range(1000)))


def no_subject_is_altered():
    make(THEIRS, "latin")
    store(THEIRS, "latin.\ufffd", "this character is really there")
    THEIRS.send(b"PUB latin.\xe9 0\r\n\r\n")
    store(THEIRS, "latin.\ufffd", "behind it")
    has(run(*importing("latin"), code=1), "stream latin was skipped", "starting at message 2", "not valid UTF-8")
    equal(state(OURS, "latin")["last_seq"], 1)
    api(THEIRS, "STREAM.MSG.DELETE.latin", {"seq": 2})
    run(*importing("latin"))
    copied("latin")


def what_lives_here_is_not_touched():
    for name in ("own", "anew"):
        make(THEIRS, name)
        store(THEIRS, f"{name}.a", "old")
    run(*importing("own", "anew"))
    store(OURS, "own.a", "published here")
    store(THEIRS, "own.a", *"234")
    api(THEIRS, "STREAM.PURGE.own", {"seq": 4})
    api(THEIRS, "STREAM.DELETE.anew")
    make(THEIRS, "anew")
    store(THEIRS, "anew.a", "another", "one")
    has(run(*importing("own", "anew"), code=1), "stream own was skipped", "messages of its own", "stream anew was skipped: a stream of this name with different messages")
    equal([state(OURS, name)["messages"] for name in ("own", "anew")], [2, 1])
    has(run(*importing(port=CLUSTER.nodes[0].nats), code=1), "the source is also the destination")


def what_consumers_want_stays_while_they_come_and_go():
    """The follower is stopped while things change there, so one of its rounds meets all of it."""
    make(THEIRS, "wanted", retention="interest")
    make_consumer(THEIRS, "wanted", "before", inactive_threshold=3600 * 10**9)
    store(THEIRS, "wanted.a", *"123")
    with following(CLUSTER, "wanted") as follower:
        config = rig.wait_until("the consumer is here", lambda: OURS.api("CONSUMER.INFO.wanted.before").get("config"))
        check("inactive_threshold" not in config, "it would end here, where nobody pulls yet")
        follower.send_signal(signal.SIGSTOP)
        make_consumer(THEIRS, "wanted", "then", inactive_threshold=3600 * 10**9)
        api(THEIRS, "CONSUMER.DELETE.wanted.before")
        follower.send_signal(signal.SIGCONT)
        rig.wait_until("the other one is here", lambda: OURS.api("CONSUMER.NAMES.wanted").get("consumers") == ["then"])
    run(*importing("wanted"))
    equal((state(OURS, "wanted")["messages"], api(OURS, "CONSUMER.INFO.wanted.then")["config"]["inactive_threshold"]), (3, 3600 * 10**9))


def it_follows_buckets_and_queues_while_a_leader_dies():
    names = ("KV_conf", "OBJ_files", "tasks")
    make(THEIRS, "KV_conf", subjects=["$KV.conf.>"], **BUCKET)
    make(THEIRS, "OBJ_files", subjects=["$O.files.C.>", "$O.files.M.>"], allow_rollup_hdrs=True, discard="new")
    make(THEIRS, "tasks", retention="workqueue", max_msgs=5, discard="new")
    make_consumer(THEIRS, "tasks", "worker", ack_wait=3600 * 10**9)
    for key in "abc":
        store(THEIRS, f"$KV.conf.{key}", "1", "2")
    store(THEIRS, "$O.files.C.first", *"123")
    store(THEIRS, "$O.files.M.name", "first", headers={"Nats-Rollup": "sub"})
    store(THEIRS, "tasks.a", *"12345")

    def level():
        with nats_rig.Link(watched.nats, timeout_s=2) as link:
            here = [link.api(f"STREAM.INFO.{name}").get("state", {}) for name in names]
            return all(state(THEIRS, name).items() <= one.items() for name, one in zip(names, here)) and link.api("CONSUMER.INFO.tasks.worker").get("name")

    def with_link(action):
        with nats_rig.Link(watched.nats, timeout_s=5) as link:
            return action(link)

    with nats_rig.Cluster(PROGRAM) as three, following(three, *names):
        watched = three.nodes[0]
        rig.wait_until("all is here", level, 60)
        leader = rig.wait_until("it has a home", lambda: with_link(lambda link: link.api("STREAM.INFO.tasks").get("cluster", {}).get("leader")))
        victim = three.nodes[int(leader[1:]) - 1]
        watched = next(node for node in three.nodes if node is not victim)
        victim.kill()
        store(THEIRS, "$KV.conf.a", "3")
        store(THEIRS, "$KV.conf.b", "", headers={"KV-Operation": "PURGE", "Nats-Rollup": "sub"})
        api(THEIRS, "STREAM.PURGE.KV_conf", {"filter": "$KV.conf.c"})
        store(THEIRS, "$O.files.C.second", *"45")
        store(THEIRS, "$O.files.M.name", "second", headers={"Nats-Rollup": "sub"})
        api(THEIRS, "STREAM.PURGE.OBJ_files", {"filter": "$O.files.C.first"})
        out = pull(THEIRS, "tasks", "worker", 4)
        answer(THEIRS, [out[0], out[2], out[3]])
        rig.wait_until("they have gone there", lambda: state(THEIRS, "tasks")["messages"] == 2)
        store(THEIRS, "tasks.a", *"678")
        rig.wait_until("all is here again", level, 60)
        for name in names:
            rig.wait_until(f"{name} has the same messages", lambda name=name: with_link(lambda link: contents(link, name)) == contents(THEIRS, name))


def logins_and_tls_are_those_of_nats():
    with nats_rig.Real() as guarded:
        server, files = guarded.nodes[0], certificates.certificate(guarded.root, "nats")
        plain = server.arguments()
        server.kill()
        server.log_path.unlink()
        (path := guarded.root / "a.conf").write_text(f"""authorization {{ user: me, password: "a@b", timeout: 60 }}
            tls {{ cert_file: "{files['pem']}", key_file: "{files['key']}", timeout: 60 }}""")
        server.arguments = lambda: [*plain, f"-c={path}"]
        server.start()
        rig.wait_until("it is ready", lambda: "Server is ready" in server.log())
        at, believed = f"127.0.0.1:{server.nats}", {"FLOTILLA_TLS_SERVERS": str(files["pem"])}
        stranger = {"FLOTILLA_TLS_SERVERS": str(certificates.certificate(guarded.root, "other")["pem"])}
        has(run("queue", "ls", "--nats", f"me:a%40b@{at}", code=1, **stranger), "TLS: ")
        has(run("queue", "ls", "--nats", f"nats://me:wrong@{at}", code=1, **believed), "Authorization Violation")
        equal(run("queue", "ls", "--json", "--nats", f"tls://me:a%40b@{at}", **believed), "[]\n")
        has(run("queue", "ls", "--nats", at, code=1, FLOTILLA_TOKEN="ours", **believed), "Violation", "USER:PASSWORD@")
        has(run("import", "nats", at, code=1, **believed), "FLOTILLA_NATS_AUTH")
        has(run("import", "nats", at, FLOTILLA_NATS_AUTH="me:a@b", **believed), "found: 0")


def the_token_goes_to_the_port_that_the_node_names():
    with nats_rig.Cluster(PROGRAM, size=1, start=False) as alone:
        node, files = alone.nodes[0], certificates.certificate(alone.root, "node")
        node.start(nats_tls="first", nats_connect_timeout="1min", tls_certificate=files["pem"], tls_key=files["key"], http_tls=f"127.0.0.1:{(https := rig.free_ports(1)[0])}")
        alone.wait_settled()
        there, believed = ["--addr", f"https://127.0.0.1:{https}"], {"FLOTILLA_TLS_SERVERS": str(files["pem"])}
        run("access", "init", "--save", alone.root / "token", *there, **believed)
        has(run("queue", "ls", *there, code=1, **believed), "Violation", "provide a token")
        equal(run("queue", "ls", "--json", "--token-file", alone.root / "token", *there, **believed), "[]\n")


CASES = [messages_are_published_shown_purged_and_removed, refusals_have_their_reason, an_interrupted_replay_neither_loses_nor_doubles, logins_and_tls_are_those_of_nats,
         the_token_goes_to_the_port_that_the_node_names, what_a_terminal_obeys_is_escaped_in_json_and_names_keep_their_letters,
         only_a_stream_says_that_a_message_is_stored, a_large_message_behind_a_gap_is_not_read_without_bound,
         streams_come_with_their_sequences_times_and_gaps, consumers_go_on_where_they_were, an_interrupted_import_goes_on, what_lives_here_is_not_touched,
         consumers_that_began_late_get_no_history_and_miss_nothing, what_has_gone_there_pushes_out_nothing_here, messages_that_are_missing_here_are_reported,
         gaps_may_be_too_many_for_a_list, what_consumers_want_stays_while_they_come_and_go,
         a_server_without_a_leader_is_left_for_the_next, a_late_consumer_may_have_several_filters, a_stream_that_is_away_is_waited_for_unless_others_are_chosen,
         a_consumer_that_is_away_keeps_no_message_back, no_subject_is_altered, it_follows_buckets_and_queues_while_a_leader_dies]

with nats_rig.Real() as REAL, nats_rig.Cluster(PROGRAM, size=1) as CLUSTER:
    REAL.wait_ready()
    CLUSTER.wait_ready()
    with nats_rig.Link(REAL.nodes[0].nats) as THEIRS, nats_rig.Link(CLUSTER.nodes[0].nats) as OURS:
        STATUS = rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]])
sys.exit(STATUS)
