#!/usr/bin/env python3
"""How consumers deliver, operation by operation: pulls and their statuses, pushes, acks, dead letters, and homes that move or die.

usage: nats_deliver_test.py [--real] FLOTILLA [CASE...]     --real: the cases that it has, against one nats-server

All cases share three nodes; each has a stream of its own name, and its client is at a node that is not the stream's home. Output is TAP.
"""

import functools
import itertools
import json
import pathlib
import signal
import sys
import time
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))

import limits
import nats_rig
import rig
from assertions import equal

MS, S = 10 ** 6, 10 ** 9
PATIENCE_S = 1  # the shortest time limit of a wait for deliveries
BOTH, OURS = [], []


def both(case):
    BOTH.append(case)
    return case


def ours(case):
    OURS.append(case)
    return case


def fields(msg):
    return dict(line.split(": ", 1) for line in msg.headers.split("\r\n")[1:] if line)


def summary(msg):
    """A status as "408 Request Timeout 2 0", with its fields' values; a message as its text."""
    status = msg.headers.split("\r\n")[0][9:]
    return " ".join([status, *fields(msg).values()]) if status else msg.data.decode()


def numbers(msg):
    """Deliveries, the stream's sequence, the consumer's, and how many are pending."""
    tokens = msg.reply.split(".")
    return tuple(int(tokens[i]) for i in (4, 5, 6, 8))


class Stream:
    """A stream, and a client of it."""

    def __init__(self, nodes, name, **config):
        self.nodes, self.name, self.received = nodes, name, []
        with nats_rig.Link(next(node for node in nodes.nodes if node.runs()).nats) as link:
            made = link.api(f"STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.>"], **config})
        rig.check("config" in made, made)
        self.home = next((node for node in nodes.nodes if f"n{node.number}" == made.get("cluster", {}).get("leader")), None)
        self.node = next(node for node in nodes.nodes if node is not self.home and node.runs())
        self.link = nats_rig.Link(self.node.nats)
        self.link.api(f"STREAM.INFO.{name}")  # now its node knows the stream
        self.inbox = f"in.{name}"
        self.link.send(f"SUB {self.inbox} in\r\n")

    def put(self, *texts, to="a", headers=None):
        for text in texts:
            self.link.send_request(f"{self.name}.{to}", text, headers)
        for _ in texts:
            rig.check(b"error" not in (answer := self.link.next_answer()).data and answer.data, answer)

    def consumer(self, name="c", durable=True, **config):
        config = {"durable_name" if durable else "name": name, "ack_policy": "explicit", **config}
        made = self.link.api(f"CONSUMER.CREATE.{self.name}.{name}", {"stream_name": self.name, "config": config})
        rig.check("config" in made, made)
        return made

    def cursor(self, name="c", **config):
        return self.consumer(name, False, ack_policy="none", inactive_threshold=60 * S, **config)

    def info(self, name="c"):
        return self.link.api(f"CONSUMER.INFO.{self.name}.{name}")

    def until(self, name="c", **wanted):
        rig.wait_until(f"{name} has {wanted}", lambda: wanted.items() <= self.info(name).items())

    def pull(self, body="", name="c"):
        self.link.publish(f"$JS.API.CONSUMER.MSG.NEXT.{self.name}.{name}", body, self.inbox)

    def next(self, sid="in"):
        while True:
            self.received += self.link.others
            self.link.others.clear()
            for at, one in enumerate(self.received):
                if isinstance(one, nats_rig.Msg) and one.sid == sid:
                    return self.received.pop(at)
            self.received.append(self.link.hear())
            rig.check(self.received[-1] is not None, "the connection was closed")

    def delivery(self):
        """The next one that is no heartbeat."""
        return next(msg for msg in iter(self.next, None) if msg.reply)

    def take(self, count, sid="in"):
        return [self.next(sid) for _ in range(count)]

    def expect(self, *texts):
        got = self.take(len(texts))
        equal([summary(msg) for msg in got], list(texts))
        return got

    def answer(self, msg, body):
        equal(summary(self.link.request(msg.reply, body)), "")

    def has_nothing(self, name="c"):
        self.pull({"no_wait": True}, name)
        self.expect("404 No Messages")

    def listen(self, kind):
        self.link.send(f"SUB $JS.EVENT.{kind}.{self.name}.* {kind}\r\n")
        self.link.others += self.link.flush()

    def advisory(self, kind):
        return {key: value for key, value in json.loads(self.next(kind).data).items() if key not in ("id", "timestamp", "type")}

    def message(self, stream, seq):
        """Once it is there, as a consumer of that stream gets it."""
        config = {"deliver_policy": "by_start_sequence", "opt_start_seq": seq, "ack_policy": "none", "deliver_subject": f"peek.{stream}.{seq}"}
        self.link.send(f"SUB peek.{stream}.{seq} peek{seq}\r\nUNSUB peek{seq} 1\r\n")
        rig.wait_until(f"there is {stream}", lambda: "config" in self.link.api(f"CONSUMER.CREATE.{stream}", {"stream_name": stream, "config": config}))
        return self.next(f"peek{seq}")

    def group(self):
        return int("".join(filter(str.isdigit, self.link.api(f"STREAM.INFO.{self.name}")["cluster"]["raft_group"])))


# ---- pulls ----

@both
def a_pull_gets_what_it_requests(s):
    s.consumer()
    s.has_nothing()
    s.put(*"123456")
    for body in ("", "junk", {"batch": -1}):
        s.pull(body)
    equal([numbers(msg) for msg in s.expect("1", "2", "3")], [(1, 1, 1, 5), (1, 2, 2, 4), (1, 3, 3, 3)])
    s.pull("2")
    s.expect("4", "5")
    s.pull({"batch": 5, "no_wait": True})
    equal(s.expect("6", "408 Request Timeout 4 0")[0].subject, f"{s.name}.a")
    s.pull({"batch": 2, "expires": 20 * S})
    s.until(num_waiting=1)
    s.put("7", "8")
    s.expect("7", "8")


@both
def an_idle_pull_has_heartbeats_and_expires(s):
    s.consumer()
    s.put("1")
    s.pull("1")
    s.expect("1")
    s.pull({"batch": 2, "expires": 20 * S, "idle_heartbeat": 50 * MS})
    s.expect("100 Idle Heartbeat 1 1", "100 Idle Heartbeat 1 1")
    s.link.send(f"UNSUB in\r\nSUB {s.inbox}.2 two\r\n")
    s.inbox += ".2"
    s.pull({"batch": 3, "max_bytes": 500, "expires": 50 * MS})
    equal(summary(s.next("two")), "408 Request Timeout 3 500")


@both
def pulls_beyond_a_limit_are_refused_by_name(s):
    s.consumer(max_batch=5, max_expires=90 * S + 500 * MS, max_bytes=500, max_waiting=1)
    s.consumer("push", deliver_subject="nobody")
    for body, status in (({"batch": 6}, "409 Exceeded MaxRequestBatch of 5"), ({"expires": 100 * S}, "409 Exceeded MaxRequestExpires of 1m30.5s"),
                         ({"max_bytes": 501}, "409 Exceeded MaxRequestMaxBytes of 500"),
                         ({"idle_heartbeat": S}, "400 Bad Request - heartbeat value too large")):
        s.pull(body)
        s.expect(status)
    for body in ("{x", {"batch": "a"}, {"no_wait": 1}, {"expires": 1.5}):
        s.pull(body)
        rig.check(summary(s.next()).startswith("400 Bad Request - "), body)
    s.pull(name="push")
    s.expect("409 Consumer is push based")
    s.pull()
    s.pull()
    s.expect("409 Exceeded MaxWaiting")
    s.link.api(f"CONSUMER.DELETE.{s.name}.c")
    s.expect("409 Consumer Deleted")


@both
def max_bytes_counts_what_the_client_gets(s):
    s.consumer()
    s.put("1" * 100, "2" * 100)
    s.pull({"batch": 5, "max_bytes": 250})
    first = s.next()
    size = len(first.subject) + len(first.reply) + 100
    s.expect(f"409 Message Size Exceeds MaxBytes 4 {250 - size}")
    s.pull({"batch": 5, "max_bytes": size})
    equal(numbers(s.next()), (1, 2, 2, 0))
    s.has_nothing()


@ours
def the_remainder_of_max_bytes_is_reported(s):
    s.consumer(headers_only=True)
    s.put("1" * 5000, "2")
    s.pull({"batch": 1, "max_bytes": 1000})
    first = s.next()
    s.expect(f"409 Batch Completed 0 {1000 - len(first.subject + first.reply + first.headers)}")
    s.pull({"batch": 1, "max_bytes": 10})
    s.expect("409 Message Size Exceeds MaxBytes 1 10")
    s.pull()
    equal(numbers(s.next())[:2], (1, 2))


@ours
def a_pull_for_nothing_has_no_responders(s):
    s.pull(name="nobody")
    s.link.publish("$JS.API.CONSUMER.MSG.NEXT.nothing.c", "", s.inbox)
    s.expect("503", "503")
    s.consumer()
    s.pull()
    s.until(num_waiting=1)
    s.link.api(f"STREAM.DELETE.{s.name}")
    s.expect("409 Consumer Deleted")


@both
def a_pull_that_nobody_listens_for_gets_nothing(s):
    s.consumer()
    with nats_rig.Link(s.node.nats) as other:
        other.send_request(f"$JS.API.CONSUMER.MSG.NEXT.{s.name}.c", "10")
        s.until(num_waiting=1)
    s.until(num_waiting=0)
    s.put("1")
    s.pull()
    equal(numbers(s.next()), (1, 1, 1, 0))


@both
def the_rest_of_a_pull_survives_a_reconnect_to_any_node(s):
    s.consumer()
    inbox = f"again.{s.name}"
    for number, node in enumerate([s.node, s.node, s.home or s.node], 1):
        with nats_rig.Link(node.nats) as link:
            link.send(f"SUB {inbox} 1\r\n")
            if number == 1:
                link.publish(f"$JS.API.CONSUMER.MSG.NEXT.{s.name}.c", {"batch": 3, "expires": 300 * S}, inbox)
            equal(link.flush(), [])
            s.put(str(number))
            equal(summary(link.hear()), str(number))
            link.send("UNSUB 1\r\n")  # so that the server has seen the client leave before it returns
            link.flush()
    s.until(num_waiting=0)


@both
def waiting_pulls_take_turns(s):
    s.consumer()
    s.link.send(f"SUB {s.inbox}.2 two\r\n")
    s.pull("10")
    s.link.publish(f"$JS.API.CONSUMER.MSG.NEXT.{s.name}.c", "10", f"{s.inbox}.2")
    s.until(num_waiting=2)
    for text, sid in zip("1234", ("in", "two") * 2):
        s.put(text)
        equal(summary(s.next(sid)), text)


@both
def max_ack_pending_holds_pulls_until_an_ack(s):
    s.consumer(max_ack_pending=1, ack_wait=600 * S)
    s.put(*"123")
    s.pull("9")
    first, = s.expect("1")
    s.pull({"no_wait": True})
    s.expect("408 Requests Pending")
    s.link.publish(first.reply)
    s.expect("2")


@ours
def a_purge_of_unacknowledged_messages_frees_capacity_at_once(s):
    s.consumer(max_ack_pending=1, ack_wait=600 * S)
    s.put(*"12")
    s.pull("9")
    s.expect("1")
    s.link.api(f"STREAM.PURGE.{s.name}", {"seq": 2})
    s.expect("2")


@both
def only_what_a_filter_matches_is_delivered_and_counted(s):
    s.consumer(filter_subject=f"{s.name}.b.*")
    s.pull("1")
    s.until(num_waiting=1)
    s.put("no")
    s.put("1", to="b.x")
    equal(numbers(s.expect("1")[0]), (1, 2, 1, 0))
    for text in "23":
        s.put(text, to="b.y")
        s.put("no")
    s.pull("2")
    equal([numbers(msg) for msg in s.expect("2", "3")], [(1, 3, 2, 1), (1, 5, 3, 0)])


@ours
def what_consumers_have_waited_through_is_passed_and_nothing_else(s):
    s.link.send(f"SUB {s.inbox}.cursor cursor\r\n")
    s.consumer(filter_subjects=[f"{s.name}.b.*", f"{s.name}.c"])
    s.cursor("cursor", filter_subject=f"{s.name}.*.x", deliver_subject=f"{s.inbox}.cursor")
    s.pull("4")
    s.until(num_waiting=1)
    for number in range(1, 4):
        s.put(*["no"] * 99)
        s.put("yes", to="b.x")
        equal([numbers(s.next(sid)) for sid in ("in", "cursor")], [(1, 100 * number, number, 0)] * 2)
    s.put("now", to="d")
    s.put("no")
    s.consumer(filter_subject=f"{s.name}.d")
    equal(numbers(s.expect("now")[0]), (1, 301, 4, 0))


# ---- acks ----

@both
def every_body_of_an_ack_is_understood(s):
    s.consumer()
    s.listen("ADVISORY.CONSUMER.MSG_TERMINATED")
    s.listen("ADVISORY.CONSUMER.MSG_NAKED")
    s.put(*"12345678")
    s.pull("7")
    got = s.take(7)
    for msg, body in zip(got, ("", "+ACK", "+OK", "+TERM", "+WPI", "junk")):
        s.answer(msg, body)
    equal(s.advisory("ADVISORY.CONSUMER.MSG_TERMINATED"), {"stream": s.name, "consumer": "c", "consumer_seq": 4, "stream_seq": 4, "deliveries": 1})
    equal(s.info()["num_ack_pending"], 3)
    s.link.publish(got[6].reply, "+NXT", s.inbox)
    s.expect("8")
    s.answer(got[4], "-NAK")
    equal(s.advisory("ADVISORY.CONSUMER.MSG_NAKED")["stream_seq"], 5)
    s.pull({"no_wait": True})
    equal(numbers(s.next()), (2, 5, 9, 0))
    s.answer(got[0], "+ACK")
    equal(summary(s.link.request(got[0].reply.replace(".c.", ".nobody."))), "503")
    equal(summary(s.link.request(f"$JS.ACK.{s.name}.c.1")), "503")


@ours
def an_ack_for_a_consumer_without_acks_has_no_responders(s: Stream) -> None:
    s.consumer(ack_policy="none")
    s.cursor("cursor")
    s.put("1")
    for name in ("c", "cursor"):
        s.pull(name=name)
        reply = s.next().reply
        for node in s.nodes.nodes:
            with nats_rig.Link(node.nats) as link:
                link.api(f"STREAM.INFO.{s.name}")
                equal({summary(link.request(reply, body)) for body in ("+ACK", "-NAK", "+WPI", "+TERM", "junk")}, {"503"})


@ours
def acks_are_sampled_and_have_one_form_of_subject(s):
    s.consumer(sample_freq="100%")
    s.listen("METRIC.CONSUMER.ACK")
    s.put("1", "2")
    s.pull("2")
    for msg, tail in zip(s.take(2), ("", ".more")):
        equal(summary(s.link.request(msg.reply.replace("$JS.ACK.", "$JS.ACK._.account.") + tail)), "503")
        equal(summary(s.link.request(msg.reply)), "")
        equal(s.advisory("METRIC.CONSUMER.ACK")["stream_seq"], numbers(msg)[1])
    equal(s.info()["num_ack_pending"], 0)


@both
def what_is_not_acknowledged_comes_again_until_max_deliver(s):
    s.consumer(ack_wait=100 * MS, max_deliver=3)
    s.listen("ADVISORY.CONSUMER.MAX_DELIVERIES")
    s.put("1")
    s.pull("9")
    equal([numbers(msg)[:3] for msg in s.take(3)], [(1, 1, 1), (2, 1, 2), (3, 1, 3)])
    equal(s.advisory("ADVISORY.CONSUMER.MAX_DELIVERIES"), {"stream": s.name, "consumer": "c", "stream_seq": 1, "deliveries": 3})


@both
def a_nak_with_a_delay_is_not_delivered_sooner(s):
    s.consumer(ack_wait=600 * S)
    s.put("1")
    s.pull("9")
    for body in ('-NAK {"delay": 200000000}', "-NAK 200ms"):
        msg, began = s.next(), time.monotonic()
        s.link.publish(msg.reply, body)
        s.received.append(s.next())
        rig.check(time.monotonic() - began > 0.19, body)


# ---- pushes and cursors ----

def keeps_order_on_each_node(s: Stream, play: Callable[[str], None], wanted: list[str]) -> None:
    """`play` gets the name of a new consumer, whose subject has the subscription "push". A client waits for deliveries
    only for a limited time, so an attempt that takes longer is repeated."""
    names = (f"c{number}" for number in itertools.count())

    def attempt() -> bool:
        name = next(names)
        s.link.api(f"STREAM.PURGE.{s.name}")
        s.link.send(f"SUB {s.inbox}.{name} push\r\n")
        began = time.monotonic()
        play(name)
        s.link.send("UNSUB push\r\n")
        received = [summary(msg) for msg in s.link.flush()]
        if received != wanted and time.monotonic() - began >= PATIENCE_S:
            return False
        equal(received, wanted)
        return True

    for node in s.nodes.nodes:
        with nats_rig.Link(node.nats) as s.link:
            for _ in range(3):
                rig.wait_until("an attempt ends within the limit", attempt)


@ours
def a_drain_gets_the_first_deliveries_of_a_new_consumer(s: Stream) -> None:
    def play(name: str) -> None:
        with nats_rig.Link(s.node.nats) as other:
            for text in "123":
                other.request(f"{s.name}.a", text)
        s.consumer(name, deliver_subject=f"{s.inbox}.{name}")
    keeps_order_on_each_node(s, play, ["1", "2", "3"])


@ours
def a_drain_gets_what_the_client_has_published(s: Stream) -> None:
    def play(name: str) -> None:
        s.consumer(name, deliver_subject=f"{s.inbox}.{name}")
        s.put("1")
        s.put("2")
    keeps_order_on_each_node(s, play, ["1", "2"])


@ours
def a_publish_to_the_delivery_subject_does_not_overtake_a_delivery(s: Stream) -> None:
    def play(name: str) -> None:
        s.consumer(name, deliver_subject=f"{s.inbox}.{name}")
        s.put("1")
        equal(summary(s.next("push")), "1")
        s.put("2")
        s.link.publish(f"{s.inbox}.{name}", "direct")
    keeps_order_on_each_node(s, play, ["2", "direct"])


@ours
def a_drain_respects_max_ack_pending(s: Stream) -> None:
    def play(name: str) -> None:
        s.consumer(name, deliver_subject=f"{s.inbox}.{name}", max_ack_pending=1)
        s.put("1", "2")
    keeps_order_on_each_node(s, play, ["1"])


@both
def a_push_waits_for_its_group(s):
    s.consumer(deliver_subject=f"to.{s.name}", deliver_group="g")
    s.put("1")
    equal((s.info().get("push_bound"), s.info()["num_pending"]), (None, 1))
    s.link.send(f"SUB to.{s.name} g in2\r\n")
    equal((summary(s.next("in2")), s.info()["push_bound"]), ("1", True))
    s.link.send("UNSUB in2\r\n")
    rig.wait_until("nobody is bound", lambda: not s.info().get("push_bound"))
    s.put("2")
    s.link.send(f"SUB to.{s.name} g in3\r\n")
    equal(numbers(s.next("in3")), (1, 2, 2, 0))


@both
def a_watch_gets_the_last_of_each_subject_and_then_what_comes(s):
    for text, key in zip("1234", "abab"):
        s.put(text * 3, to=key, headers={"Own": text})
    s.cursor(deliver_subject=s.inbox, deliver_policy="last_per_subject", filter_subject=f"{s.name}.>", headers_only=True,
             flow_control=True, idle_heartbeat=300 * MS)
    got = [s.delivery(), s.delivery()]
    equal([(numbers(msg), fields(msg), msg.data) for msg in got],
         [((1, 3, 1, 1), {"Own": "3", "Nats-Msg-Size": "3"}, b""), ((1, 4, 2, 0), {"Own": "4", "Nats-Msg-Size": "3"}, b"")])
    s.expect("100 Idle Heartbeat 2 4")
    s.put("5", to="c")
    equal(numbers(s.delivery()), (1, 5, 3, 0))
    equal({**s.info()["delivered"], "last_active": 0}, {"consumer_seq": 3, "stream_seq": 5, "last_active": 0})


@both
def flow_control_stops_a_subscriber_that_does_not_answer(s):
    for _ in range(40):  # Under ThreadSanitizer, one burst of this size causes elections.
        s.put("x" * 100000)
    s.cursor(deliver_subject=s.inbox, flow_control=True, idle_heartbeat=100 * MS)
    got, request, deadline = 0, None, time.monotonic() + 60 * rig.SLOWDOWN
    while "Nats-Consumer-Stalled" not in fields(msg := s.next()):
        rig.check(time.monotonic() < deadline, f"the consumer has not stalled after {got} messages: {msg.headers}")
        got += bool(msg.data)
        request = msg.reply if summary(msg) == "100 FlowControl Request" else request
    equal(fields(msg)["Nats-Consumer-Stalled"], request)
    s.link.publish(request[:-1] + "!")
    rig.check(got < 25 and s.info()["num_pending"] > 15, f"{got} have come")
    s.link.publish(request)
    while not (msg := s.next()).data or numbers(msg)[1] < 40:
        rig.check(time.monotonic() < deadline, f"the consumer has not resumed: {msg.headers}")
        # An election can lose a response, so NATS clients also respond to a stalled heartbeat.
        if not msg.data and (subject := msg.reply or fields(msg).get("Nats-Consumer-Stalled")):
            s.link.publish(subject)


@ours
def a_rate_limit_and_the_original_distances_are_kept(s):
    s.put("x" * 5000)
    stored = time.monotonic()
    rig.wait_until("some time has passed", lambda: time.monotonic() > stored + 0.3)
    s.put(*["x" * 5000] * 3)
    for name, config in (("rate", {"rate_limit_bps": 8 * 50000}), ("replay", {"replay_policy": "original"})):
        began = time.monotonic()
        s.consumer(name, deliver_subject=s.inbox, **config)
        equal([numbers(msg)[1] for msg in s.take(4)], [1, 2, 3, 4])
        rig.check(time.monotonic() - began > 0.25, name)


@both
def a_consumer_ends_when_it_is_inactive_and_not_before(s):
    s.listen("ADVISORY.CONSUMER.DELETED")
    s.consumer("bound", False, deliver_subject=s.inbox, inactive_threshold=200 * MS)
    s.consumer("pulled", inactive_threshold=60 * S)
    s.link.send(f"SUB {s.inbox}.2 two\r\n")
    s.link.publish(f"$JS.API.CONSUMER.MSG.NEXT.{s.name}.pulled", "", f"{s.inbox}.2")
    s.until("pulled", num_waiting=1)
    s.consumer("pulled", inactive_threshold=200 * MS)
    s.link.api(f"CONSUMER.CREATE.{s.name}.left", {"stream_name": s.name, "config": {"name": "left", "inactive_threshold": 500 * MS}})
    equal(s.advisory("ADVISORY.CONSUMER.DELETED"), {"stream": s.name, "consumer": "left", "action": "delete"})
    s.link.send("UNSUB in\r\nUNSUB two\r\n")
    equal({s.advisory("ADVISORY.CONSUMER.DELETED")["consumer"] for _ in "12"}, {"bound", "pulled"})


@ours
def a_pull_consumer_is_active_until_its_last_ack_wait_ends(s: Stream) -> None:
    s.listen("ADVISORY.CONSUMER.DELETED")
    s.put("slow")
    s.consumer(ack_wait=600 * S)
    s.pull()
    working = s.delivery()
    s.consumer(ack_wait=600 * S, inactive_threshold=50 * MS)
    s.link.api(f"CONSUMER.CREATE.{s.name}.idle", {"stream_name": s.name, "config": {"name": "idle", "inactive_threshold": 300 * MS}})
    equal(s.advisory("ADVISORY.CONSUMER.DELETED")["consumer"], "idle")
    s.link.publish(working.reply, f'-NAK {{"delay": {100 * MS}}}')
    equal(s.advisory("ADVISORY.CONSUMER.DELETED")["consumer"], "c")


@ours
def an_observer_does_not_revive_the_pull_of_a_client_that_left(s: Stream) -> None:
    s.consumer(ack_policy="none")
    for inbox, observed in (("left.client.1", "left.>"), ("_INBOX.left", "_INBOX.*")):
        s.link.send(f"SUB {inbox} left\r\n")
        s.link.publish(f"$JS.API.CONSUMER.MSG.NEXT.{s.name}.c", "", inbox)
        s.until(num_waiting=1)
        s.link.send("UNSUB left\r\n")
        s.until(num_waiting=0)
        s.link.send(f"SUB {observed} observer\r\n")
        s.link.flush()
        s.put("job")
        s.pull({"no_wait": True})
        equal(summary(job := s.next()), "job")
        equal(job.sid == "observer", False)
        s.link.send("UNSUB observer\r\n")


@ours
def an_overflow_pull_gets_only_what_exceeds_its_minimum(s: Stream) -> None:
    s.consumer(priority_policy="overflow", priority_groups=["g"], filter_subject=f"{s.name}.a")
    for body, status in (({}, "Priority Group missing"), ({"group": "other"}, "Invalid Priority Group")):
        s.pull(body)
        equal(summary(s.next()), f"400 Bad Request - {status}")
    s.pull({"group": "g", "batch": 9, "min_pending": 3})
    s.put("1", "2")
    s.until(num_waiting=1, num_pending=2)
    s.put("3", "4")
    equal([summary(one) for one in s.take(2)], ["1", "2"])
    s.pull({"group": "g", "min_ack_pending": 2})
    equal(summary(s.next()), "3")
    s.until(num_waiting=1, num_pending=1)


@ours
def only_the_pinned_client_gets_messages_until_it_is_released(s: Stream) -> None:
    config = {"priority_policy": "pinned_client", "priority_groups": ["g"]}
    equal(s.consumer(**config)["config"]["priority_timeout"], 120 * S)
    s.pull({"group": "g"})
    s.put("1")
    first = fields(s.next())["Nats-Pin-Id"]
    equal(s.info()["priority_groups"][0]["pinned_client_id"], first)
    s.pull({"group": "g"})
    s.put("2", "3", "4")
    s.pull({"group": "g", "id": first})
    equal([(one.data, fields(one)["Nats-Pin-Id"]) for one in s.take(1)], [(b"2", first)])
    s.until(num_waiting=1, num_pending=2)
    equal(s.link.api(f"CONSUMER.UNPIN.{s.name}.c", {"group": "other"})["error"]["err_code"], 10160)
    s.link.api(f"CONSUMER.UNPIN.{s.name}.c", {"group": "g"})
    rig.check((second := fields(s.next())["Nats-Pin-Id"]) != first, "the pin is the same")
    s.pull({"group": "g", "id": first})
    equal(summary(s.next()), "423 Nats-Pin-Id mismatch 1 0")
    s.pull({"group": "g"})
    s.consumer(**config, priority_timeout=100 * MS)
    rig.check(fields(s.next())["Nats-Pin-Id"] != second, "the pin has not timed out")


@ours
def a_pause_does_not_keep_an_inactive_consumer(s: Stream) -> None:
    """nats-server 2.11 does not look at the pause when it deletes an inactive consumer."""
    s.listen("ADVISORY.CONSUMER.DELETED")
    equal(s.consumer(inactive_threshold=200 * MS, pause_until="2100-01-01T00:00:00Z")["paused"], True)
    equal(s.advisory("ADVISORY.CONSUMER.DELETED")["consumer"], "c")


@ours
def a_push_is_no_way_into_the_api(s):
    s.consumer("other")
    s.link.send(f"SUB $JS.API.CONSUMER.DELETE.{s.name}.other api\r\n")
    config = {"durable_name": "c", "ack_policy": "explicit", "deliver_subject": f"$JS.API.CONSUMER.DELETE.{s.name}.other"}
    s.put("{}")
    if "config" in s.link.api(f"CONSUMER.CREATE.{s.name}.c", {"stream_name": s.name, "config": config}):
        s.next("api")
    s.put("{}")
    rig.check("config" in s.info("other"), "it was deleted")


# ---- dead letters ----

@ours
def the_last_refusal_moves_a_message_into_the_dead_stream(s):
    s.consumer(max_deliver=1, ack_wait=600 * S, metadata={"dead_letter": "true"})
    s.put("1", headers={"Nats-Msg-Id": "one", "Own": "mine", "Nats-Expected-Last-Sequence": 0})
    s.put("2", "3")
    s.pull("3")
    got = s.take(3)
    for count, body in enumerate(("-NAK", "+TERM no such user"), 1):
        s.answer(got[count - 1], body)
        equal((s.link.api(f"STREAM.INFO.{s.name}-dead")["state"]["messages"], s.info()["num_ack_pending"]), (count, 3 - count))
    s.answer(got[1], "+TERM")
    equal(s.link.api(f"STREAM.INFO.{s.name}-dead")["state"]["messages"], 2)
    first, second = (s.message(f"{s.name}-dead", seq) for seq in (1, 2))
    about = {"Reason": "max_deliver", "Stream": s.name, "Subject": f"{s.name}.a", "Sequence": "1", "Consumer": "c", "Deliveries": "1", "Msg-Id": "one"}
    equal((first.subject, first.data), (f"$DEAD.{s.name}.c", b"1"))
    equal(fields(first), {**{f"Flotilla-Dead-{name}": value for name, value in about.items()}, "Own": "mine"})
    equal([fields(second)[f"Flotilla-Dead-{name}"] for name in ("Reason", "Detail")], ["terminated", "no such user"])


@ours
def a_reason_past_the_limit_says_that_it_was_shortened(s: Stream) -> None:
    most = limits.value("ACK_REASON_MAX")
    s.consumer(metadata={"dead_letter": "true"})
    s.listen("ADVISORY.CONSUMER.MSG_TERMINATED")
    s.put("1", "2")
    s.pull("2")
    note = f" [truncated: a reason may have at most {most} bytes]"
    for seq, (msg, wanted) in enumerate(zip(s.take(2), ('"' * most, '"' * (most - len(note)) + note)), 1):
        s.answer(msg, "+TERM " + '"' * (most + seq - 1))
        equal(s.advisory("ADVISORY.CONSUMER.MSG_TERMINATED")["reason"], wanted)
        equal(fields(s.message(f"{s.name}-dead", seq))["Flotilla-Dead-Detail"], wanted)


@ours
def the_last_time_out_makes_a_letter_without_a_client(s):
    s.consumer(max_deliver=1, ack_wait=50 * MS, metadata={"dead_letter": "true"})
    s.listen("ADVISORY.CONSUMER.MAX_DELIVERIES")
    s.put(*map(str, range(100)))
    s.pull("100")
    equal(sorted(s.advisory("ADVISORY.CONSUMER.MAX_DELIVERIES")["stream_seq"] for _ in range(100)), list(range(1, 101)))
    equal((s.link.api(f"STREAM.INFO.{s.name}-dead")["state"]["messages"], s.info()["num_ack_pending"]), (100, 0))


@ours
def a_letter_waits_until_a_stream_takes_its_copy(s):
    s.consumer(metadata={"dead_letter_subject": "elsewhere.dead"})
    s.put("1")
    s.pull()
    s.answer(s.next(), "+TERM")
    s.has_nothing()
    equal(s.info()["num_ack_pending"], 1)
    s.link.api("STREAM.CREATE.elsewhere", {"name": "elsewhere", "subjects": ["elsewhere.*"]})
    letter = s.message("elsewhere", 1)
    equal((letter.data, fields(letter)["Flotilla-Dead-Reason"]), (b"1", "terminated"))
    s.until(num_ack_pending=0)


@both
def a_stream_keeps_advisories(s):
    s.link.api("STREAM.CREATE.advice", {"name": "advice", "subjects": [f"$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.{s.name}.*"]})
    with nats_rig.Link((s.home or s.node).nats) as link:
        link.api("STREAM.INFO.advice")
    s.consumer()
    s.put("1")
    s.pull()
    s.answer(s.next(), "+TERM")
    equal(json.loads(s.message("advice", 1).data)["type"], "io.nats.jetstream.advisory.v1.terminated")


# ---- homes ----

def goes_on_after(s, fault):
    """The pull keeps its rest, no more and no less; the push goes on; a cursor shows where it begins again; a key that is out stays so."""
    s.link.send(f"SUB {s.inbox}.push push\r\nSUB {s.inbox}.cursor cursor\r\n")
    s.consumer(ack_wait=600 * S)
    s.consumer("push", deliver_subject=f"{s.inbox}.push", ack_wait=600 * S)
    s.cursor("cursor", deliver_subject=f"{s.inbox}.cursor")
    s.link.send(f"SUB {s.inbox}.keys keys\r\n")
    s.consumer("keys", deliver_subject=f"{s.inbox}.keys", ack_wait=600 * S, metadata={"key_shared": "2"})
    s.pull("3")
    s.put("1")
    equal([summary(s.next(sid)) for sid in ("in", "push", "cursor")], ["1"] * 3)
    first_of_key = s.next("keys")
    fault()
    for text in "234":
        rig.wait_until("it is stored", lambda text=text: json.loads(s.link.request(f"{s.name}.a", text, {"Nats-Msg-Id": text}).data or "{}").get("seq"))
    equal([sorted(numbers(msg)[:2] for msg in s.take(count, sid)) for count, sid in ((2, "in"), (3, "push"))],
         [[(1, 2), (1, 3)], [(1, 2), (1, 3), (1, 4)]])
    while summary(msg := s.next("cursor")) != "4":
        equal(numbers(msg)[2], int(summary(msg)))
    s.until(num_waiting=0, num_pending=1)
    s.put("5", to="b")
    equal(numbers(s.next("keys"))[:3], (1, 5, 2))
    s.until("keys", num_ack_pending=2, num_pending=3)
    s.answer(first_of_key, "+ACK")
    equal(numbers(s.next("keys"))[:3], (1, 2, 3))


@ours
def consumers_go_on_when_their_home_moves(s):
    def move():
        heir = next(node for node in s.nodes.nodes if node not in (s.home, s.node))
        equal(rig.ask(s.node.http, "PUT", f"/v1/flotilla/groups/{s.group()}", json.dumps({"leader": heir.number})).status, 200)
        rig.wait_until("it has moved", lambda: s.link.api(f"STREAM.INFO.{s.name}").get("cluster", {}).get("leader") == f"n{heir.number}")
    goes_on_after(s, move)


@ours
def consumers_go_on_when_their_home_dies(s):
    def die():
        s.home.kill()
        nats_rig.wait_successor(s.node, s.name, s.home)
    goes_on_after(s, die)


def a_drain_ends_while_the_home_is_frozen(program: str) -> None:
    with nats_rig.Cluster(program, 3) as nodes:
        nodes.wait_ready()
        s = Stream(nodes, "frozen")
        with s.link:
            s.consumer(deliver_subject=s.inbox)
            s.put("1")
            s.expect("1")
            s.home.process.send_signal(signal.SIGSTOP)
            try:
                s.link.send("UNSUB in\r\n")
                equal(s.link.flush(), [])
            finally:
                s.home.process.send_signal(signal.SIGCONT)


def main():
    real = sys.argv[1] == "--real"
    program, *names = sys.argv[1 + real:]
    with nats_rig.Real(1) if real else nats_rig.Cluster(program, 3) as nodes:
        def with_stream(case):
            def run():
                if not real:
                    nodes.wait_balanced()
                stream = Stream(nodes, f"S{(BOTH + OURS).index(case)}")
                with stream.link:
                    case(stream)
            run.__name__ = case.__name__
            return run if real or case.__name__.startswith("consumers_go_on") else nodes.calm(run)

        def nodes_end_in_order_with_pulls_waiting():
            stream = Stream(nodes, "last")
            stream.consumer()
            stream.pull()
            stream.until(num_waiting=1)
            for node in nodes.nodes:
                rig.check(not node.runs() or node.stop() == 0, node.log()[-3000:])

        nodes.wait_ready()
        frozen = functools.update_wrapper(functools.partial(a_drain_ends_while_the_home_is_frozen, program), a_drain_ends_while_the_home_is_frozen)
        cases = [with_stream(case) for case in BOTH + OURS * (not real)] + [nodes_end_in_order_with_pulls_waiting, frozen] * (not real)
        return rig.run_cases([case for case in cases if not names or case.__name__ in names])


if __name__ == "__main__":
    sys.exit(main())
