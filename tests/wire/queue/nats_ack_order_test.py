#!/usr/bin/env python3
"""The acknowledgements of one client for one message apply in the order sent, at every node and when the leader fails.

usage: nats_ack_order_test.py FLOTILLA [CASE...]

Each message gets one sequence of acknowledgements. The test then compares what became of the message with a model. Output is TAP.
"""

import itertools
import json
import pathlib
import random
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))

import nats_rig
import released
import rig

NAK, LATER, PROGRESS, ACK, NEXT, TERM = BODIES = ("-NAK", "-NAK 1h", "+WPI", "+ACK", "+NXT", "+TERM bad job")
PAIRS = list(itertools.product(BODIES, repeat=2))
TRIPLES = list(itertools.product(BODIES, repeat=3))
NAMES = (f"S{number}" for number in itertools.count())
PROGRAM = sys.argv[1]

Sequence = tuple[str, ...]


def model(sequence: Sequence) -> str:
    """The first acknowledgement that finishes the message counts, or else the last one."""
    end = next((body for body in sequence if body in (ACK, NEXT, TERM)), sequence[-1])
    return {NAK: "due", TERM: "dead"}.get(end, "not delivered")


class Worker:
    """A client that holds one delivered message for each sequence."""

    def __init__(self, node: nats_rig.Node, stream: str, sequences: list[Sequence]) -> None:
        self.link, self.stream, self.sequences = nats_rig.Link(node.nats, timeout_s=60), stream, sequences
        self.name, self.unanswered = f"c{node.number}", set[str]()
        config = {"durable_name": self.name, "ack_policy": "explicit", "ack_wait": 3600 * 10 ** 9, "filter_subject": f"{stream}.{self.name}",
                  "max_ack_pending": 5000, "metadata": {"dead_letter": "true"}}
        made = self.link.api(f"CONSUMER.CREATE.{stream}.{self.name}", {"stream_name": stream, "config": config})
        rig.check("config" in made, made)
        for number in range(len(sequences)):
            self.link.send_request(f"{stream}.{self.name}", str(number))
        rig.check(all(b'"seq"' in self.link.next_answer().data for _ in sequences), "a publish failed")
        self.link.send_request(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{self.name}", str(len(sequences)))
        self.subjects = [self.link.next_answer().reply for _ in sequences]

    def send(self) -> None:
        """Half of the acknowledgements have a reply subject. Each sequence ends with a NAK of a delivery that never
        happened: it changes nothing, and its response shows that the sequence has been applied."""
        choice = random.Random(1)
        for subject, sequence in zip(self.subjects, self.sequences):
            tokens = subject.split(".")
            for body in sequence:
                if choice.random() < 0.5:
                    self.link.publish(subject, body)
                elif body == NEXT:
                    self.link.publish(subject, body, "no.subscriber")
                else:
                    self.request(subject, body)
            self.request(".".join([*tokens[:6], "999999", *tokens[7:]]), NAK)
        self.link.others += self.link.flush()

    def request(self, subject: str, body: str) -> None:
        self.link.send_request(subject, body)
        self.unanswered.add(f"{self.link.inbox}.{self.link.request_count}")

    def available(self, stream: str, consumer: str) -> set[int]:
        self.link.send_request(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}", {"batch": 5000, "no_wait": True})
        messages = list(itertools.takewhile(lambda msg: msg.reply, iter(self.link.next_answer, None)))
        rig.check(stream == self.stream or all("Detail: bad job" in msg.headers for msg in messages), "a dead letter lacks its reason")
        return {int(msg.data) for msg in messages}

    def check(self) -> None:
        self.unanswered -= {msg.subject for msg in self.link.others}
        while self.unanswered:
            self.unanswered.remove(self.link.next_answer().subject)
        pending = sum(not {ACK, NEXT, TERM} & set(sequence) for sequence in self.sequences)
        rig.wait_until("the dead letters are written",
                       lambda: self.link.api(f"CONSUMER.INFO.{self.stream}.{self.name}").get("num_ack_pending") == pending)
        config = {"durable_name": self.name, "ack_policy": "none", "filter_subject": f"$DEAD.{self.stream}.{self.name}"}
        self.link.api(f"CONSUMER.CREATE.{self.stream}-dead.{self.name}", {"stream_name": f"{self.stream}-dead", "config": config})
        found = dict.fromkeys(self.available(self.stream, self.name), "due") | dict.fromkeys(self.available(f"{self.stream}-dead", self.name), "dead")
        wrong = [(sequence, found.get(number)) for number, sequence in enumerate(self.sequences)
                 if found.get(number, "not delivered") != model(sequence)]
        rig.check(not wrong, f"{self.name}: {len(wrong)} of {len(self.sequences)} messages are wrong: {wrong[:5]}")
        self.link.close()


def add_stream(nodes: nats_rig.Cluster) -> tuple[str, nats_rig.Node]:
    """Returns the name and the leader of a new stream."""
    name = next(NAMES)
    with nats_rig.Link(nodes.living().nats) as link:
        made = link.api(f"STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.>"], "num_replicas": 3})
    return name, next(node for node in nodes.nodes if f"n{node.number}" == made["cluster"]["leader"])


def move_leader(node: nats_rig.Node, stream: str, to: nats_rig.Node) -> None:
    with nats_rig.Link(node.nats) as link:
        group = "".join(filter(str.isdigit, link.api(f"STREAM.INFO.{stream}")["cluster"]["raft_group"]))
        answer = rig.ask(node.http, "PUT", f"/v1/flotilla/groups/{group}", json.dumps({"leader": to.number}))
        rig.check(answer.status == 200, answer)
        rig.wait_until("the leader has moved", lambda: link.api(f"STREAM.INFO.{stream}").get("cluster", {}).get("leader") == f"n{to.number}")


@contextmanager
def cluster() -> Iterator[nats_rig.Cluster]:
    with nats_rig.Cluster(PROGRAM, 3) as nodes:
        nodes.wait_ready()
        yield nodes


def every_sequence_applies_in_order_at_every_node() -> None:
    with cluster() as nodes:
        stream, _ = add_stream(nodes)
        for node in nodes.nodes:
            worker = Worker(node, stream, PAIRS + TRIPLES)
            worker.send()
            worker.check()


def a_pull_finds_the_message_that_was_just_given_back() -> None:
    with cluster() as nodes:
        stream, _ = add_stream(nodes)
        for node in nodes.nodes:
            worker = Worker(node, stream, [(PROGRESS, NAK)])
            with worker.link as link:
                link.send(f"PUB {worker.subjects[0]} 4\r\n{PROGRESS}\r\nPUB {worker.subjects[0]} 4\r\n{NAK}\r\n")
                rig.check(worker.available(stream, worker.name) == {0}, f"node {node.number} has no message")


def the_order_holds_when_the_leader_moves_freezes_and_dies() -> None:
    with cluster() as nodes:
        stream, leader = add_stream(nodes)
        client, heir = (node for node in nodes.nodes if node is not leader)
        worker = Worker(client, stream, PAIRS + TRIPLES)
        worker.send()
        move_leader(client, stream, heir)
        worker.check()
        for end in (signal.SIGCONT, signal.SIGKILL):
            nodes.wait_ready()
            nodes.wait_balanced()
            stream, leader = add_stream(nodes)
            client, third = (node for node in nodes.nodes if node is not leader)
            worker = Worker(client, stream, PAIRS)
            leader.process.send_signal(signal.SIGSTOP)
            if end == signal.SIGCONT:
                worker.send()
                nats_rig.wait_successor(client, stream, leader)
                leader.process.send_signal(signal.SIGCONT)
                nodes.wait_balanced()
            else:
                # After an election, responses would still go through the frozen leader for a moment, and be lost with it.
                third.process.send_signal(signal.SIGSTOP)
                worker.send()
                leader.kill()
                third.process.send_signal(signal.SIGCONT)
            worker.check()


def an_ack_does_not_cancel_a_dead_letter_that_has_to_wait() -> None:
    with cluster() as nodes:
        stream, _ = add_stream(nodes)
        worker = Worker(nodes.nodes[0], stream, [(TERM, ACK)])
        with worker.link as link:
            config = link.api(f"STREAM.INFO.{stream}-dead")["config"]
            rig.check("config" in link.api(f"STREAM.UPDATE.{stream}-dead", config | {"max_msg_size": 1}), "the update failed")
            for body in (TERM, ACK):
                link.request(worker.subjects[0], body)
            rig.check(link.api(f"CONSUMER.INFO.{stream}.{worker.name}")["num_ack_pending"] == 1, "the message is lost")


def a_burst_of_terms_keeps_every_reason() -> None:
    with nats_rig.Cluster(PROGRAM, 1) as nodes:
        nodes.wait_ready()
        with nats_rig.Link(nodes.nodes[0].nats) as link:
            link.api("STREAM.CREATE.burst", {"name": "burst", "subjects": ["burst.>"]})
        worker = Worker(nodes.nodes[0], "burst", [(TERM,)] * 3000)
        worker.link.send("".join(f"PUB {subject} {len(TERM)}\r\n{TERM}\r\n" for subject in worker.subjects))
        worker.check()


def the_order_holds_with_a_leader_of_the_released_version() -> str | None:
    program = released.program(released.THIRD)
    if program is None:
        return released.why_missing()
    with nats_rig.Cluster(program, 3) as nodes:
        nodes.wait_ready()
        upgraded, old, _ = nodes.nodes
        # Leaders are rebalanced after a restart, and a released leader that steps down can drop the reason of a TERM.
        stream, _ = add_stream(nodes)
        move_leader(old, stream, old)
        upgraded.stop()
        upgraded.program = PROGRAM
        upgraded.start()
        nodes.wait_ready()
        move_leader(upgraded, stream, old)
        worker = Worker(upgraded, stream, PAIRS + TRIPLES)
        worker.send()
        worker.check()
        move_leader(upgraded, stream, upgraded)
        worker = Worker(old, stream, [(NAK,), (TERM,), (LATER, NAK)])
        worker.send()
        worker.check()
    return None


CASES = (every_sequence_applies_in_order_at_every_node, a_pull_finds_the_message_that_was_just_given_back,
         the_order_holds_when_the_leader_moves_freezes_and_dies, an_ack_does_not_cancel_a_dead_letter_that_has_to_wait,
         a_burst_of_terms_keeps_every_reason, the_order_holds_with_a_leader_of_the_released_version)

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
