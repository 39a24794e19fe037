#!/usr/bin/env python3
"""The same stories told to Debian's nats-server and to three nodes of ours: every line, message and JSON answer is compared.

usage: nats_diff.py FLOTILLA [--kinds core,streams,consumers] [--stories N] [--length N] [--seed N] [--most N] [--itself]
  --seed    of the first story, then counting up
  --most    differences that are looked for; default: 1
  --itself  a second nats-server instead of Flotilla

Our clients are on different nodes and edges, and must see what those of one real server see. Times are compared as being now, never or
odd. Where we answer otherwise on purpose, nats_differences.txt says why. The real server does some of its work after it has
answered, so each step waits until it rests. Every difference fails, also one that shows only once, and is printed with the shortest story
that shows it. A story is retried only if a Raft term of our cluster changed while it ran. Output is TAP.
"""

import argparse
import base64
import datetime
import itertools
import json
import math
import pathlib
import re
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nats_rig  # noqa: E402
import nats_story  # noqa: E402
import rig  # noqa: E402
from nats_rig import Link, Msg  # noqa: E402

TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")
SILENCE_S = 10


def read_differences():
    """Rows (whether the story ends there, the facts that must hold, pattern)."""
    lines = (pathlib.Path(__file__).parent / "nats_differences.txt").read_text().splitlines()
    rows = [line.split(None, 2) for line in lines if line and not line.startswith("#")]
    return [(verb == "end", set(needs.split(",")) - {"-"}, re.compile(pattern)) for verb, needs, pattern in rows]


# ---- one side --------------------------------------------------------------------------------------------------------

def age(seconds):
    return "now" if abs(time.time() - seconds) < 600 else "never" if seconds <= 0 else f"odd {seconds}"


def plain_time(match):
    return age(datetime.datetime.fromisoformat(match[0][:19] + "+00:00").timestamp())


def plain_headers(block):
    status, *fields = TIME.sub(plain_time, block).split("\r\n")
    return {"status": status, **{name: value.strip() for name, _, value in (field.partition(":") for field in fields if field)}}


def plain_message(msg):
    """Without its subscription."""
    data = msg.data.decode(errors="replace")
    if data.startswith("{"):
        data = json.loads(TIME.sub(plain_time, data))
        if "hdrs" in data.get("message", {}):
            data["message"]["hdrs"] = plain_headers(base64.b64decode(data["message"]["hdrs"]).decode())
    reply = msg.reply.split(".")
    if msg.reply.startswith("$JS.ACK."):
        reply = {"consumer": reply[2:4], **dict(zip(("deliveries", "stream_seq", "consumer_seq", "time", "pending"), reply[4:]))}
        reply["time"] = age(int(reply["time"]) / 1e9)
    return {"subject": "inbox" if msg.subject.startswith("_INBOX.") else msg.subject, "reply": reply,
            "headers": plain_headers(msg.headers), "data": data}


class Side:
    """One or more servers with the clients of one story. A step returns what was heard, in words that are the same for all servers."""

    def __init__(self, nodes, name):
        self.ports, self.name = itertools.cycle(node.nats for node in nodes), name
        self.lagging = [node for node in nodes if isinstance(node, nats_rig.RealNode)]
        self.links, self.sids = [None] * nats_story.CLIENTS, [{} for _ in range(nats_story.CLIENTS)]
        self.queues, self.unanswered = {}, {}
        for who in range(nats_story.CLIENTS):
            self.open(who, {})

    def open(self, who, options):
        self.links[who], self.sids[who] = Link(next(self.ports), SILENCE_S, **options), {"reply"}
        self.links[who].send(f"SUB reply.{self.name}.{who} reply\r\n")

    def close(self, streams):
        for suffix in ("", "x") if streams else ():
            with Link(next(self.ports)) as link:
                link.api(f"STREAM.DELETE.{self.name}{suffix}")
        for link in self.links:
            link.close()

    def step(self, step):
        verb, *rest = json.loads(json.dumps(step).replace("@", self.name))
        try:
            received = getattr(self, verb)(*rest)
        except TimeoutError:
            return "silence"
        rig.wait_until("nats-server rests", lambda: all(node.rests() for node in self.lagging), pause_s=0.001)
        return json.loads(json.dumps(received).replace(self.name, "@"))

    def received_by_client(self, who):
        """By client and subscription, or by queue group. The one who has acted is asked first, and again."""
        received = {}
        for number in (who, *range(nats_story.CLIENTS)):
            for one in self.links[number].flush():
                if isinstance(one, Msg):
                    received.setdefault(self.queues.get(one.sid) or f"client {number} sid {one.sid}", []).append(plain_message(one))
                else:
                    received.setdefault(f"client {number}", []).append(one)
        return received

    def connect(self, who, options):
        self.links[who].send("".join(f"UNSUB {sid}\r\n" for sid in self.sids[who]))  # nobody can wait for a close
        self.links[who].flush()
        self.links[who].close()
        self.open(who, options)
        return self.received_by_client(who)

    def subscribe(self, who, subject, queue, sid):
        self.sids[who].add(sid)
        self.queues[str(sid)] = queue
        self.links[who].send(f"SUB {subject} {queue} {sid}\r\n")
        return self.received_by_client(who)

    def unsubscribe(self, who, sid, limit):
        self.links[who].send(f"UNSUB {sid}{'' if limit is None else f' {limit}'}\r\n")
        return self.received_by_client(who)

    def publish(self, who, subject, data, wants_reply, headers, times):
        for _ in range(times):
            self.links[who].publish(subject, data, f"reply.{self.name}.{who}" if wants_reply and times == 1 else "", headers)
        return self.received_by_client(who)

    def state(self, who, **options):
        return self.links[who].api(f"STREAM.INFO.{self.name}", options).get("state", {})

    def count_others(self, who, part):
        state = self.state(who, subjects_filter=part)
        return state.get("messages", 0) - sum(state.get("subjects", {}).values())

    def request(self, who, subject, data, headers):
        purges = ".PURGE." in subject
        if purges and "seq" in data:  # beyond its end the real one has two last sequences afterwards, and up to 1 it purges all
            seq = min(data["seq"], self.state(who).get("last_seq", 0))
            data["seq"] = seq if seq > 1 else 0
        part = data["filter"] if purges and "filter" in data else subject if headers.get("Nats-Rollup") == "sub" else None
        before = part and self.count_others(who, part)
        answer = plain_message(self.links[who].request(subject, data, headers))
        if part and self.count_others(who, part) != before:
            answer["others"] = "gone"
        for link in self.links if re.search(r"STREAM\.(CREATE|UPDATE)", subject) else ():
            link.api(f"STREAM.INFO.{self.name}")  # now each node knows its configuration
        if ".CONSUMER.DELETE." in subject:
            self.unanswered.pop(subject.split(".")[-1], None)
        return answer

    def pull(self, who, consumer, batch):
        link, received = self.links[who], []
        info = link.api(f"CONSUMER.INFO.{self.name}.{consumer}")
        if "config" not in info:
            return "no consumer"
        if info["config"].get("max_ack_pending", 0) > 0:  # beyond it the real one waits, though it is told not to
            batch = min(batch, info["config"]["max_ack_pending"] - info["num_ack_pending"])
        if batch <= 0:
            return "no room"
        link.send_request(f"$JS.API.CONSUMER.MSG.NEXT.{self.name}.{consumer}", {"batch": batch, "no_wait": True})
        while len(received) < batch and (not received or received[-1].reply):
            received.append(link.next_answer())
        self.unanswered.setdefault(consumer, []).extend(one.reply for one in received if one.reply)
        return [plain_message(one) for one in received]

    def answer(self, who, consumer, which, word):
        waiting = self.unanswered.get(consumer)
        if not waiting:
            return "nothing"
        reply = waiting.pop(which % len(waiting))
        about = dict(zip(("deliveries", "stream_seq", "consumer_seq"), map(int, reply.split(".")[4:7])))
        return {**plain_message(self.links[who].request(reply, word)), **about}

    def find(self, **wanted):
        """The sequence of that message, or 0."""
        return self.links[0].api(f"STREAM.MSG.GET.{self.name}", wanted).get("message", {}).get("seq", 0)

    def subject_of(self, seq: int) -> str:
        """Returns the subject of that message, or "" if it does not exist."""
        return str(self.links[0].api(f"STREAM.MSG.GET.{self.name}", {"seq": seq}).get("message", {}).get("subject", ""))

    def count_pending(self, consumer):
        """Message by message."""
        info = self.links[0].api(f"CONSUMER.INFO.{self.name}.{consumer}")
        count, seq = 0, info["delivered"]["stream_seq"]
        while seq := self.find(seq=seq + 1, next_by_subj=info["config"].get("filter_subject", ">")):
            count += 1
        return count


# ---- comparing -------------------------------------------------------------------------------------------------------

def dig(value, *keys):
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def has_wildcard(config: dict[str, object]) -> bool:
    return bool({"*", ">"} & set(str(config.get("filter_subject", "")).split(".")))


class Consumer:
    def __init__(self, config):
        self.config, self.naked, self.acked = config, {}, (0, 0)  # naked: deliveries by sequence, in the order of the NAKs
        self.got, self.facts = set(), {f"acks_{config['ack_policy']}", f"from_{config['deliver_policy']}"}
        self.began_with_wildcard = has_wildcard(config)

    def note_config(self, config):
        self.facts |= {"refiltered"} if config.get("filter_subject") != self.config.get("filter_subject") else set()
        self.config = config
        self.facts |= {"filter"} if "filter_subject" in config else set()
        self.facts -= {"late_wildcard"}
        self.facts |= {"late_wildcard"} if has_wildcard(config) and not self.began_with_wildcard else set()
        self.facts |= {"window"} if 0 < config.get("max_ack_pending", 0) < 1000 else set()
        if "acks_none" not in self.facts and any(0 < config["max_deliver"] <= count for count in self.naked.values()):
            self.facts.add("spent")

    def note_pull(self, messages):
        self.facts |= {"naks_crossed"} if list(self.naked) != sorted(self.naked) else set()
        for seq in (int(one["reply"]["stream_seq"]) for one in messages if dig(one, "reply", "stream_seq")):
            self.got.add(seq)
            if self.naked.pop(seq, None):
                self.facts.add("redelivered")

    def note_answer(self, word, about):
        self.facts.add("answered")
        if word == "-NAK":
            self.naked.setdefault(about["stream_seq"], about["deliveries"])
            self.note_config(self.config)
        elif word != "+WPI" and "acks_all" in self.facts and about["stream_seq"] > self.acked[0]:
            self.facts |= {"ack_overtaken"} if about["consumer_seq"] < self.acked[1] else set()
            self.acked = about["stream_seq"], about["consumer_seq"]


class Facts:
    """What has happened in a story, by the real server's answers, in the words that nats_differences.txt explains."""

    def __init__(self, real, ours):
        self.real, self.ours, self.stream, self.config, self.consumers, self.now = real, ours, set(), {}, {}, set()

    def note(self, step, answer):
        verb, _, subject, *rest = step
        self.now = set()
        if verb == "pull" and isinstance(answer, list):
            self.consumers[subject].note_pull(answer)
        elif verb == "answer" and answer != "nothing":
            self.consumers[subject].note_answer(rest[1], answer)
        elif verb == "request" and dig(answer, "data", "error") is None:
            self.note_request(subject, *rest, dig(answer, "data", "config"))

    def note_request(self, subject, body, headers, config):
        name = subject.split(".")[-1]
        if re.search(r"STREAM\.(CREATE|UPDATE)\.@$", subject):
            self.note_stream(config)
        elif ".DURABLE.CREATE." in subject:
            self.consumers.setdefault(name, Consumer(config)).note_config(config)
            self.stream |= {"refiltered"} & self.consumers[name].facts
            self.stream |= {"late_start"} if config["deliver_policy"] != "all" and config["ack_policy"] != "explicit" else set()
        elif ".CONSUMER.DELETE." in subject:
            self.stream |= {"spent"} & self.consumers.pop(name).facts
        elif ".PURGE." in subject or ".MSG.DELETE." in subject or "Nats-Rollup" in headers:
            self.stream |= {"removals", "purged"} if ".PURGE." in subject else {"removals"}
            self.stream |= {"rollup_at_limit"} if "Nats-Rollup" in headers and self.may_have_discarded() else set()
            self.now |= {"keeps"} if dig(body, "keep") and not dig(body, "filter") and self.real.state(0).get("messages", 0) < body["keep"] else set()

    def may_have_discarded(self) -> bool:
        """After a rollup: the stream has a limit, and the real server has fewer messages than we."""
        has_limit = max(self.config.get("max_msgs", 0), self.config.get("max_bytes", 0)) > 0
        return has_limit and self.real.state(0).get("messages", 0) < self.ours.state(0).get("messages", 0)

    def note_stream(self, config):
        if config["duplicate_window"] != self.config.get("duplicate_window", config["duplicate_window"]):
            self.stream.add("new_window")
        if config["retention"] != "limits" or max(config["max_msgs"], config["max_bytes"], config["max_msgs_per_subject"]) > 0:
            self.stream |= {"removals", config["retention"]}
        new, old = config["max_msgs_per_subject"], self.config.get("max_msgs_per_subject", 1)
        if new > 0 >= old:
            self.now.add("first_subject_limit")
        if new > 0 and not 0 < old <= new and max(config["max_msgs"], config["max_bytes"]) > 0:
            self.now.add("two_limits")
        self.config = config

    def examine(self, step, real, ours):
        """After a difference: what further questions say for our answer."""
        verb, _, subject, *rest = step
        name = str(subject).split(".")[-1]
        pending = dig(ours, "data", "num_pending")
        if verb == "pull" and isinstance(ours, list):
            pending = min((int(one["reply"]["pending"]) for one in ours if dig(one, "reply", "pending")), default=None)
        if pending is not None and name in self.consumers and pending == self.real.count_pending(name):
            self.now.add("recounted")
        if name in self.consumers:
            self.examine_consumer(name, real, ours)
        removed = [dig(answer, "data", "purged") or (".MSG.DELETE." in str(subject) and dig(answer, "data", "success")) or 0 for answer in (real, ours)]
        state = self.real.state(0, subjects_filter=">", deleted_details=True)
        more = state.get("messages", math.nan) + removed[0] - self.ours.state(0).get("messages", math.nan) - removed[1]
        self.now |= {"holds_more"} if more > 0 else {"holds_fewer"} if more < 0 else set()
        present = state["last_seq"] - state["first_seq"] + 1 - state.get("num_deleted", 0) if state.get("messages") else 0
        if max(present, sum(state.get("subjects", {}).values())) > state.get("messages", 0):
            self.now.add("revived")
        if state.get("last_seq") and not self.real.find(seq=state["last_seq"]):
            self.now |= {"unwanted"} if dig(real, "data", "seq") else set() if dig(real, "data", "config", "filter_subject") else {"last_gone"}
        for one in self.consumers.values():
            if "acks_all" in one.facts and any(seq > one.acked[0] and not self.real.find(seq=seq) for seq in one.got):
                one.facts.add("pending_removed")
        named = re.fullmatch(r"wrong last sequence: (\d+)", dig(ours, "data", "error", "description") or "")
        seq = int(dig(ours, "headers", "Nats-Sequence") or dig(ours, "data", "message", "seq") or (named[1] if named else 0))
        if seq and self.real.find(seq=seq):
            self.now.add("still_there")
        if verb == "request" and subject.startswith("@"):
            expected = rest[1].get("Nats-Expected-Last-Subject-Sequence")
            self.now |= {"expects_none"} if expected == 0 else set()
            if expected and self.real.subject_of(expected) == subject.replace("@", self.real.name):
                self.now.add("expected_is_there")
            theirs = self.real.state(0, subjects_filter=subject.replace("@", self.real.name))
            if [*theirs.get("subjects", {}).values()] == [self.config.get("max_msgs_per_subject")] and theirs["messages"] == self.ours.state(0).get("messages"):
                self.now.add("replaces")
            block = "NATS/1.0\r\n" + "".join(f"{key}: {value}\r\n" for key, value in rest[1].items()) + "\r\n"
            size = (34 if rest[1] else 30) + len((subject + rest[0] + (block if rest[1] else "")).replace("@", self.ours.name))
            if 0 < self.config.get("max_bytes", 0) < size + (self.ours.state(0).get("bytes", 0) if self.config["discard"] == "new" else 0):
                self.now.add("does_not_fit")

    def examine_consumer(self, name: str, real: object, ours: object) -> None:
        """Adds the facts about the consumer that the step names."""
        config = self.consumers[name].config
        wanted = config.get("filter_subject")
        if any({wanted, other.config.get("filter_subject")} in nats_story.CROSSING_FILTERS for other in self.consumers.values()):
            self.now.add("filters_cross")
        their_floor, our_floor = (dig(answer, "data", "ack_floor", "stream_seq") for answer in (real, ours))
        if wanted and their_floor and our_floor and our_floor == dig(ours, "data", "delivered", "stream_seq"):
            if not 0 < self.real.find(seq=their_floor + 1, next_by_subj=wanted.replace("@", self.real.name)) <= our_floor:
                self.now.add("no_match_between")
        if wanted and isinstance(ours, list) and (delivered := dig(ours[0], "reply", "stream_seq")):
            position = dig(self.real.links[0].api(f"CONSUMER.INFO.{self.real.name}.{name}"), "delivered", "stream_seq")
            if position is not None and self.real.find(seq=position + 1, next_by_subj=wanted.replace("@", self.real.name)) == int(delivered):
                self.now.add("is_next_match")
        info = self.ours.links[0].api(f"CONSUMER.INFO.{self.ours.name}.{name}")
        if "max_ack_pending" in config and info.get("num_ack_pending") == config["max_ack_pending"]:
            self.now.add("window_full")

    def of(self, step):
        """Those of the stream, and of the consumer that the step names, or else of all."""
        named = self.consumers.get(str(step[2]).split(".")[-1])
        return self.stream.union(self.now, () if self.config else {"no_stream"}, *(one.facts for one in ([named] if named else self.consumers.values())))


def differences(real, ours, path=""):
    """Lines "path: real != ours"; between numbers < or >."""
    if isinstance(real, dict) and isinstance(ours, dict):
        for key in {**real, **ours}:
            yield from differences(real.get(key), ours.get(key), f"{path}.{key}")
    elif isinstance(real, list) and isinstance(ours, list) and any(isinstance(one, dict) for one in real + ours):
        for pair in itertools.zip_longest(real, ours):
            yield from differences(*pair, f"{path}[]")
    elif real != ours:
        sign = "!=" if type(real) is not int or type(ours) is not int else "<" if real < ours else ">"
        yield f"{path}: {json.dumps(real)[:300]} {sign} {json.dumps(ours)[:300]}"


def show(step):
    return re.sub(r"(.)\1{19,}", lambda run: f"{run[1]}*{len(run[0])}", json.dumps(step))


class Teller:
    def __init__(self, real, ours, terms):
        self.servers, self.played, self.known, self.steps = (real, ours), 0, read_differences(), 0
        self.terms = terms

    def unexplained(self, lines, facts):
        """None: the story ends here."""
        rows = [(ends, pattern) for ends, needs, pattern in self.known if needs <= facts]
        if any(ends and pattern.search(line) for line in lines for ends, pattern in rows):
            return None
        return [line for line in lines if not any(pattern.search(line) for _, pattern in rows)]

    def play(self, story):
        """None, or the number of the first step that differs, and how."""
        self.played += 1
        sides = [Side(nodes, f"story{self.played:05}") for nodes in self.servers]
        facts = Facts(*sides)
        try:
            for number, step in enumerate(story):
                self.steps += 1
                received = [side.step(step) for side in sides]
                if "silence" in received:  # that of the real one teaches nothing
                    return (number, [f"{step[0]} {step[2]}: {received[0]} != silence"]) if received[1] == "silence" else None
                facts.note(step, received[0])
                lines = [f"{step[0]} {step[2]} {line}" for line in differences(*received)]
                if self.unexplained(lines, facts.of(step)):
                    facts.examine(step, *received)
                if (lines := self.unexplained(lines, facts.of(step))) is None:
                    return None
                if lines:
                    return number, lines
            return None
        except TimeoutError:
            return number, [f"{step[0]} {step[2]}: silence at a further question"]
        finally:
            for side in sides:
                side.close(streams=story[0][0] == "request")

    def shorten(self, story, limit_s=20):
        """Halves, quarters, ... are left out while it still shows a difference; the first step stays."""
        end, chunk = time.monotonic() + limit_s, len(story)
        while chunk > 1:
            at, chunk = 1, (chunk + 1) // 2
            while at < len(story) - 1 and time.monotonic() < end:
                tried = story[:at] + story[min(at + chunk, len(story) - 1):]
                found = self.play(tried)
                story, at = (tried[:found[0] + 1], at) if found else (story, at + chunk)
        return story

    def play_without_election(self, story):
        """As play. A request that meets an election may be rejected or get no response, which nats-server alone never shows."""
        before = self.terms()
        found = self.play(story)
        if found and (election := rig.election_since(before, self.terms)):
            raise rig.Disturbed(f"step {found[0]}: {'; '.join(found[1])}", election)
        return found

    def compare_story(self, story, name):
        """"" or what differs."""
        found = rig.attempt(lambda: self.play_without_election(story), name)
        if not found:
            return ""
        if self.play(story) != found:
            return self.report("nats-server != Flotilla, but not each time: a race", found[1], story[:found[0] + 1])
        short = self.shorten(story[:found[0] + 1])
        again = self.play(short)
        lines, short = (again[1], short) if again else (found[1], story[:found[0] + 1])
        return self.report("nats-server != Flotilla", lines, short)

    @staticmethod
    def report(title, lines, story):
        return f"{title}\n" + "".join(f"  {line}\n" for line in lines) + "".join(f"    {show(step)}\n" for step in story)


def case_of(kind, teller, args):
    def case():
        found, before = [], teller.steps
        for seed in range(args.seed, args.seed + args.stories):
            if len(found) < args.most and (text := teller.compare_story(nats_story.KINDS[kind](seed, args.length), f"{case.__name__} (seed {seed})")):
                found.append(f"--kinds {kind} --seed {seed} --stories 1 --length {args.length}: {text}")
        print(f"# {teller.steps - before} steps")
        rig.check(not found, "".join(found))
    case.__name__ = f"stories_of_{kind}_are_answered_alike"
    return case


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("program")
    parser.add_argument("--kinds", default=list(nats_story.KINDS), type=lambda text: text.split(","))
    parser.add_argument("--stories", type=int, default=4)
    parser.add_argument("--length", type=int, default=80)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--most", type=int, default=1)
    parser.add_argument("--itself", action="store_true")
    args = parser.parse_args()
    if not nats_rig.has_reference_server():
        return rig.skip_all("nats-server 2.9 is not installed")
    with nats_rig.Real() as real, nats_rig.Real() if args.itself else nats_rig.Cluster(args.program, 3) as other:
        for servers in (real, other):
            servers.wait_ready(streams=args.kinds != ["core"])
        teller = Teller(real.nodes, other.nodes, list if args.itself else other.terms)
        status = rig.run_cases([case_of(kind, teller, args) for kind in args.kinds])
        for node in other.nodes:
            rig.check(node.runs(), f"node {node.number} has ended:\n{node.log()[-4000:]}")
        return status


if __name__ == "__main__":
    sys.exit(main())
