"""Random stories for nats_diff.py: lists of steps (verb, client, ...), the same for a seed.

Left out is what two real servers answer differently: which member of a queue group gets a message (so members have no limit, and
all take headers and their own messages), and whatever depends on time. `@` stands for the story's own name.
"""

import random

CLIENTS = 4
OPTIONS = [{}, {"verbose": True}, {"echo": False}, {"pedantic": True, "verbose": True}, {"no_responders": False},
           {"headers": False, "no_responders": False}]
SUBJECTS = ["@.a", "@.b", "@.a.x", "@.a.y", "@.b.x", "@.c"]
FILTERS = [*SUBJECTS, "@.*", "@.>", "@.a.*", "@.*.x", "@.a.>"]
# The pairs of FILTERS that share a subject although neither filter includes the other.
CROSSING_FILTERS = [{"@.*.x", "@.a.*"}, {"@.*.x", "@.a.>"}]
ODD = ["@..a", "@.a.", "@.>.a", "@.a*", "@.*", "@.>"]


def some(rnd, chance, **fields):
    """Each field with that chance, with one of its values."""
    return {name: rnd.choice(values) for name, values in fields.items() if rnd.random() < chance}


def payload(rnd):
    return rnd.choice(["", "x", "two\r\nlines", "y" * 70, "z" * 300, str(rnd.random())])


def write_core(seed, length):
    rnd = random.Random(seed)
    story, options, sids = [], [{}] * CLIENTS, 0
    plain, members = [[] for _ in options], [[] for _ in options]
    for _ in range(length):
        who, kind = rnd.randrange(CLIENTS), rnd.random()
        if kind < 0.05:
            options[who], plain[who], members[who] = rnd.choice(OPTIONS), [], []
            story.append(("connect", who, options[who]))
        elif kind < 0.25:
            sids += 1
            queue = rnd.choice(["", "", "q1", "q2"]) if not {"echo", "headers"} & options[who].keys() else ""
            (members if queue else plain)[who].append(sids)
            story.append(("subscribe", who, rnd.choice(FILTERS if rnd.random() < 0.9 else ODD), queue, sids))
        elif kind < 0.42:
            limit = rnd.choice([None, 0, 1, 2, 5])
            known = plain[who] + (members[who] if not limit else [])
            story.append(("unsubscribe", who, known.pop(rnd.randrange(len(known))) if known else 0, limit))
            if not limit:
                for sids_of in (plain[who], members[who]):
                    sids_of[:] = [sid for sid in sids_of if sid in known]
        else:
            headers = some(rnd, 0.2, Trace=["1", "a b"], Kind=["x"]) if "headers" not in options[who] else {}
            subject = rnd.choice(SUBJECTS if rnd.random() < 0.9 else ODD)
            story.append(("publish", who, subject, payload(rnd), rnd.random() < 0.4, headers, rnd.choice([1, 1, 3])))
    return story


def stream_config(rnd, retention):
    config = {"name": "@", "subjects": ["@.>"], "retention": retention, "allow_direct": True}
    config.update(some(rnd, 0.2, max_msgs=[3, 10], max_bytes=[400, 2000], max_msgs_per_subject=[1, 3], max_msg_size=[100], discard=["new"],
                       description=["text"], max_age=[3600 * 10**9], duplicate_window=[600 * 10**9]))
    return {**config, **some(rnd, 0.6, allow_rollup_hdrs=[True]), **some(rnd, 0.05, deny_delete=[True], deny_purge=[True])}


def consumer_config(rnd, name):
    config = {"durable_name": name, "ack_policy": rnd.choice(["explicit"] * 4 + ["all", "none"]), "ack_wait": 3600 * 10**9}
    config.update(some(rnd, 0.4, filter_subject=FILTERS))
    config.update(some(rnd, 0.15, max_deliver=[1, 2], max_ack_pending=[2, 5], headers_only=[True], description=["text"], max_batch=[3],
                       max_waiting=[4]))
    start = rnd.choice(["all"] * 5 + ["last", "new", "by_start_sequence"])  # of last_per_subject the real one counts too few as pending
    return {**config, "deliver_policy": start, **({"opt_start_seq": rnd.randint(1, 8)} if start == "by_start_sequence" else {})}


def stream_step(rnd, retention, consumers):
    """A request: subject, body, headers. After a rollup or a purge of a part the real one's consumers skip messages that are still there."""
    kind, seq = rnd.random(), rnd.randint(0, 14)
    if kind < 0.6:
        headers = some(rnd, 0.06, **{"Nats-Msg-Id": ["i", "j", "k"], "Nats-Expected-Stream": ["@", "other"], "Nats-Rollup": ["sub", "sub", "all"],
                                     "Nats-Expected-Last-Sequence": [seq], "Nats-Expected-Last-Subject-Sequence": [0, seq],
                                     "Nats-Expected-Last-Msg-Id": ["i"], "Trace": ["1"]})
        if consumers:
            headers.pop("Nats-Rollup", None)
        return rnd.choice(SUBJECTS), payload(rnd), headers
    wanted = rnd.choice([{"seq": seq}, {"last_by_subj": rnd.choice(FILTERS)}, {"seq": seq, "next_by_subj": rnd.choice(FILTERS)}])
    suffix, body = rnd.choice([
        ("STREAM.INFO.@", some(rnd, 0.5, deleted_details=[True], subjects_filter=FILTERS)),
        ("STREAM.INFO.@", ""),
        ("STREAM.MSG.GET.@", wanted),
        ("DIRECT.GET.@", wanted),
        (f"DIRECT.GET.@.{rnd.choice(SUBJECTS)}", ""),
        ("STREAM.MSG.DELETE.@", {"seq": seq, "no_erase": True}),
        ("STREAM.PURGE.@", {} if consumers else {**some(rnd, 0.6, filter=FILTERS), **some(rnd, 0.3, seq=[seq], keep=[1, 3])}),
        rnd.choice([("STREAM.UPDATE.@", stream_config(rnd, retention)), ("STREAM.CREATE.@", stream_config(rnd, retention)),
                    ("STREAM.CREATE.@x", {"name": "@x", "subjects": ["@.a"]}), ("STREAM.NAMES", {"subject": "@.a"}),
                    ("STREAM.INFO.@none", ""), ("STREAM.PURGE.@", "{")])])
    return f"$JS.API.{suffix}", body, {}


def consumer_step(rnd, who):
    name, kind = rnd.choice("cd"), rnd.random()
    if kind < 0.12:
        return "request", who, f"$JS.API.CONSUMER.DURABLE.CREATE.@.{name}", {"stream_name": "@", "config": consumer_config(rnd, name)}, {}
    if kind < 0.16:
        return "request", who, "$JS.API.CONSUMER." + rnd.choice([f"DELETE.@.{name}", "NAMES.@"]), "", {}
    if kind < 0.36:
        return "request", who, f"$JS.API.CONSUMER.INFO.@.{name}", "", {}
    if kind < 0.66:
        return "pull", who, name, rnd.choice([1, 1, 2, 5])
    return "answer", who, name, rnd.randrange(100), rnd.choice(["+ACK", "+ACK", "", "-NAK", "+TERM", "+WPI"])


def write_streams(seed, length, consumers=0.0):
    """consumers: the share of the steps that are theirs."""
    rnd = random.Random(seed)
    retention = rnd.choice(["limits", "limits", "interest", "workqueue"]) if consumers else "limits"
    story = [("request", 0, "$JS.API.STREAM.CREATE.@", stream_config(rnd, retention), {})]
    for _ in range(length):
        who = rnd.randrange(CLIENTS)
        story.append(consumer_step(rnd, who) if rnd.random() < consumers else ("request", who, *stream_step(rnd, retention, consumers)))
    return story


def write_consumers(seed, length):
    return write_streams(seed, length, consumers=0.55)


KINDS = {"core": write_core, "streams": write_streams, "consumers": write_consumers}
