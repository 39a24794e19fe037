#!/usr/bin/env python3
"""The same stories told to Debian's nats-server and to three nodes of ours: every line, message and JSON answer is compared.

usage: nats_diff.py FLOTILLA [--kinds core,streams,consumers] [--stories N] [--length N] [--seed N] [--most N] [--itself]
  --seed    of the first story, then counting up
  --most    differences that are looked for; default: 1
  --itself  a second nats-server instead of Flotilla

Our clients are on different nodes and edges, and must see what those of one real server see. Times are compared as being now, never or
odd. Where we answer otherwise on purpose, nats_differences.txt says why. A difference counts when it shows three times, because the real
server does some of its work after it has answered; it is printed with the shortest story that shows it. Output is TAP.
"""

import argparse
import base64
import datetime
import itertools
import json
import pathlib
import re
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import nats_rig  # noqa: E402
import nats_story  # noqa: E402
import rig  # noqa: E402
from nats_rig import Link, Msg  # noqa: E402

TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")
SILENCE_S = 10


def read_differences():
    """Rows (pattern, whether the story ends there)."""
    lines = (pathlib.Path(__file__).parent / "nats_differences.txt").read_text().splitlines()
    rows = [line.split(None, 1) for line in lines if line and not line.startswith("#")]
    return [(re.compile(pattern), verb == "end") for verb, pattern in rows]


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

    def __init__(self, ports, name):
        self.ports, self.name = itertools.cycle(ports), name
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
            return json.loads(json.dumps(getattr(self, verb)(*rest)).replace(self.name, "@"))
        except TimeoutError:
            return "silence"

    def heard(self, who):
        """By client and subscription, or by queue group. The one who has acted is asked first, and again."""
        heard = {}
        for number in (who, *range(nats_story.CLIENTS)):
            for one in self.links[number].flush():
                if isinstance(one, Msg):
                    heard.setdefault(self.queues.get(one.sid) or f"client {number} sid {one.sid}", []).append(plain_message(one))
                else:
                    heard.setdefault(f"client {number}", []).append(one)
        return heard

    def connect(self, who, options):
        self.links[who].send("".join(f"UNSUB {sid}\r\n" for sid in self.sids[who]))  # nobody can wait for a close
        self.links[who].flush()
        self.links[who].close()
        self.open(who, options)
        return self.heard(who)

    def subscribe(self, who, subject, queue, sid):
        self.sids[who].add(sid)
        self.queues[str(sid)] = queue
        self.links[who].send(f"SUB {subject} {queue} {sid}\r\n")
        return self.heard(who)

    def unsubscribe(self, who, sid, limit):
        self.links[who].send(f"UNSUB {sid}{'' if limit is None else f' {limit}'}\r\n")
        return self.heard(who)

    def publish(self, who, subject, data, wants_reply, headers, times):
        for _ in range(times):
            self.links[who].publish(subject, data, f"reply.{self.name}.{who}" if wants_reply and times == 1 else "", headers)
        return self.heard(who)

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
        link, heard = self.links[who], []
        info = link.api(f"CONSUMER.INFO.{self.name}.{consumer}")
        if "config" not in info:
            return "no consumer"
        if info["config"].get("max_ack_pending", 0) > 0:  # beyond it the real one waits, though it is told not to
            batch = min(batch, info["config"]["max_ack_pending"] - info["num_ack_pending"])
        if batch <= 0:
            return "no room"
        link.ask(f"$JS.API.CONSUMER.MSG.NEXT.{self.name}.{consumer}", {"batch": batch, "no_wait": True})
        while len(heard) < batch and (not heard or heard[-1].reply):
            heard.append(link.next_answer())
        self.unanswered.setdefault(consumer, []).extend(one.reply for one in heard if one.reply)
        return [plain_message(one) for one in heard]

    def answer(self, who, consumer, which, word):
        waiting = self.unanswered.get(consumer)
        return plain_message(self.links[who].request(waiting.pop(which % len(waiting)), word)) if waiting else "nothing"


# ---- comparing -------------------------------------------------------------------------------------------------------

def differences(real, ours, path=""):
    """Lines "path: real != ours"."""
    if isinstance(real, dict) and isinstance(ours, dict):
        for key in {**real, **ours}:
            yield from differences(real.get(key), ours.get(key), f"{path}.{key}")
    elif isinstance(real, list) and isinstance(ours, list) and any(isinstance(one, dict) for one in real + ours):
        for pair in itertools.zip_longest(real, ours):
            yield from differences(*pair, f"{path}[]")
    elif real != ours:
        yield f"{path}: {json.dumps(real)[:300]} != {json.dumps(ours)[:300]}"


def show(step):
    return re.sub(r"(.)\1{19,}", lambda run: f"{run[1]}*{len(run[0])}", json.dumps(step))


class Teller:
    def __init__(self, real, ours):
        self.servers, self.played, self.known, self.steps = (real, ours), 0, read_differences(), 0

    def play(self, story):
        """None, or the number of the first step that differs, and how."""
        self.played += 1
        sides = [Side(ports, f"story{self.played:05}") for ports in self.servers]
        try:
            for number, step in enumerate(story):
                self.steps += 1
                heard = [side.step(step) for side in sides]
                if "silence" in heard:  # that of the real one teaches nothing
                    return (number, [f"{step[0]} {step[2]}: {heard[0]} != silence"]) if heard[1] == "silence" else None
                lines = [f"{step[0]} {step[2]} {line}" for line in differences(*heard)]
                if any(ends and pattern.search(line) for line in lines for pattern, ends in self.known):
                    return None
                if lines := [line for line in lines if not any(pattern.search(line) for pattern, _ in self.known)]:
                    return number, lines
            return None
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

    def tell(self, story):
        """"" or what differs."""
        found = self.play(story)
        if not found or any(self.play(story) != found for _ in range(2)):
            return ""
        short = self.shorten(story[:found[0] + 1])
        again = self.play(short)
        lines, short = (again[1], short) if again else (found[1], story[:found[0] + 1])
        return "nats-server != Flotilla\n" + "".join(f"  {line}\n" for line in lines) + "".join(f"    {show(step)}\n" for step in short)


def case_of(kind, teller, args):
    def case():
        found, before = [], teller.steps
        for seed in range(args.seed, args.seed + args.stories):
            if len(found) < args.most and (text := teller.tell(nats_story.KINDS[kind](seed, args.length))):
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
    if nats_rig.SERVER is None:
        return rig.skip_all("nats-server is not installed")
    with nats_rig.Real() as real, nats_rig.Real() if args.itself else nats_rig.Cluster(args.program, 3) as other:
        for servers in (real, other):
            servers.wait_ready(streams=args.kinds != ["core"])
        teller = Teller(*([node.nats for node in servers.nodes] for servers in (real, other)))
        status = rig.run_cases([case_of(kind, teller, args) for kind in args.kinds])
        for node in other.nodes:
            rig.check(node.runs(), f"node {node.number} has ended:\n{node.log()[-4000:]}")
        return status


if __name__ == "__main__":
    sys.exit(main())
