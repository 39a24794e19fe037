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

NAK, LATER, PROGRESS, ACK, NEXT, TERM = BODIES = ("-NAK", "-NAK 1h", "+WPI", "+ACK", "+NXT", "+TERM")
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
                  "metadata": {"dead_letter": "true"}}
        made = self.link.api(f"CONSUMER.CREATE.{stream}.{self.name}", {"stream_name": stream, "config": config})
        rig.check("config" in made, made)
        for number in range(len(sequences)):
            self.link.ask(f"{stream}.{self.name}", str(number))
        rig.check(all(b'"seq"' in self.link.next_answer().data for _ in sequences), "a publish failed")
        self.link.ask(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{self.name}", str(len(sequences)))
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
        self.link.ask(subject, body)
        self.unanswered.add(f"{self.link.inbox}.{self.link.asked}")

    def available(self, stream: str, consumer: str) -> set[int]:
        self.link.ask(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}", {"batch": 1000, "no_wait": True})
        return {int(msg.data) for msg in itertools.takewhile(lambda msg: msg.reply, iter(self.link.next_answer, None))}

    def check(self, may_race: bool = False) -> None:
        """may_race: a TERM that the leader did not confirm leaves the dead letter for later, so an ACK can cancel it."""
        self.unanswered -= {msg.subject for msg in self.link.others}
        while self.unanswered:
            self.unanswered.remove(self.link.next_answer().subject)
        pending = sum(not {ACK, NEXT, TERM} & set(sequence) for sequence in self.sequences)
        rig.wait_until("the dead letters are written",
                       lambda: self.link.api(f"CONSUMER.INFO.{self.stream}.{self.name}").get("num_ack_pending") == pending)
        config = {"durable_name": self.name, "ack_policy": "explicit", "filter_subject": f"$DEAD.{self.stream}.{self.name}"}
        self.link.api(f"CONSUMER.CREATE.{self.stream}-dead.{self.name}", {"stream_name": f"{self.stream}-dead", "config": config})
        found = dict.fromkeys(self.available(self.stream, self.name), "due") | dict.fromkeys(self.available(f"{self.stream}-dead", self.name), "dead")
        wrong = [(sequence, found.get(number)) for number, sequence in enumerate(self.sequences)
                 if found.get(number, "not delivered") != model(sequence)
                 and not (may_race and model(sequence) == "dead" and number not in found and {ACK, NEXT} & set(sequence))]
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
        worker.check(may_race=True)
        # After the leader has died, an acknowledgement that a late NAK could undo waits until that NAK has expired.
        prompt = [pair for pair in PAIRS if pair[0] not in (NAK, LATER) or pair[1] in (ACK, NEXT, TERM)]
        for end, sequences in ((signal.SIGCONT, PAIRS), (signal.SIGKILL, prompt)):
            nodes.wait_ready()
            stream, leader = add_stream(nodes)
            client = next(node for node in nodes.nodes if node is not leader)
            worker = Worker(client, stream, sequences)
            leader.process.send_signal(signal.SIGSTOP)
            worker.send()
            if end == signal.SIGCONT:
                nats_rig.wait_successor(client, stream, leader)
            leader.process.send_signal(end)
            worker.check(may_race=True)


def the_order_holds_with_a_leader_of_the_released_version() -> str | None:
    program = released.program(released.THIRD)
    if program is None:
        return "the history lacks the released version"
    with nats_rig.Cluster(program, 3) as nodes:
        nodes.wait_ready()
        upgraded, old, _ = nodes.nodes
        upgraded.stop()
        upgraded.program = PROGRAM
        upgraded.start()
        nodes.wait_ready()
        stream, _ = add_stream(nodes)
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
         the_order_holds_when_the_leader_moves_freezes_and_dies, the_order_holds_with_a_leader_of_the_released_version)

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
