#!/usr/bin/env python3
"""JetStream's door before clients that may do little, and before requests that no client would write.

nats_guards_test.py FLOTILLA [CASE...]: prints TAP. Standard library only. The cases share one node, which has to end well.
"""

import json
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nats_rig  # noqa: E402
import rig  # noqa: E402
from nats_rig import Link  # noqa: E402
from rig import check, wait_until  # noqa: E402

CLUSTER = nats_rig.Cluster(pathlib.Path(sys.argv[1]).resolve(), 1, nats_connect_timeout="1min")
BAD_REQUEST = 10003
ROOT = {}


def acl(path, body=None):
    answer = rig.ask(CLUSTER.nodes[0].http, "PUT", f"/v1/acl/{path}", body and json.dumps(body), {"X-Consul-Token": ROOT.get("SecretID", "")})
    return answer.status == 200 and answer.json()


def boss():
    return Link(CLUSTER.nodes[0].nats, auth_token=ROOT["SecretID"])


def client(name, write, deny=()):
    """One that may publish below these beginnings, and read its answers."""
    rules = [("_INBOX.", "read"), *((one, "write") for one in write), *((one, "deny") for one in deny)]
    policy = acl("policy", {"Name": name, "Rules": "\n".join(f'subject_prefix "{one}" {{ policy = "{may}" }}' for one, may in rules)})
    return Link(CLUSTER.nodes[0].nats, auth_token=acl("token", {"Policies": [{"ID": policy["ID"]}]})["SecretID"])


def stream(link, name, messages=0, **config):
    check("config" in (made := link.api(f"STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.>"], **config})), made)
    for _ in range(messages):
        check(b'"error"' not in (answer := link.request(f"{name}.a", "kept")).data, answer)


def consumer(link, of, verb="CREATE", **metadata):
    return link.api(f"CONSUMER.{verb}.{of}.c", {"stream_name": of, "config": {"durable_name": "c", "ack_policy": "explicit", "metadata": metadata}})


def is_forbidden(answer):
    return "permissions violation" in answer.get("error", {}).get("description", "")


def who_may_acknowledge_one_stream_does_not_read_another():
    with boss() as link, client("worker", ["$JS.ACK.jobs."]) as worker:
        stream(link, "wages", 2)
        consumer(link, "wages")
        link.request("$JS.API.CONSUMER.MSG.NEXT.wages.c")
        answer = worker.request("$JS.ACK.jobs.c.wages.c.1.1.1.0.0", "+NXT")
        check(answer.data == b"" and answer.headers.startswith("NATS/1.0 503"), answer)
        check((info := link.api("CONSUMER.INFO.wages.c"))["ack_floor"]["stream_seq"] == 0, info)


def dead_letters_go_only_where_their_consumers_maker_may_publish():
    with boss() as link, client("maker", ["$JS.API.CONSUMER.", "failed."]) as maker:
        stream(link, "tasks")
        for verb in ("CREATE", "DURABLE.CREATE"):
            check(is_forbidden(made := consumer(maker, "tasks", verb=verb, dead_letter_subject="$KV.settings.limit")), made)
            check("config" in (made := consumer(maker, "tasks", verb=verb, dead_letter_subject="failed.tasks")), made)


def requests_that_nats_lacks_are_no_way_round_its_denials():
    denied = ["$JS.API.STREAM.CREATE.bills", "$JS.API.CONSUMER.DURABLE.CREATE.bills."]
    with boss() as link, client("app", ["$JS.API.", "notes.own", "bills.own"], denied) as app:
        for name in ("bills", "notes"):
            stream(link, name)
            consumer(link, name, dead_letter="true")
        wait_until("there is a letter", lambda: b'"seq":1' in link.request("$DEAD.notes.c").data)
        place = {"stream_seq": 0, "consumer_seq": 5}
        for suffix, body in (("STREAM.COPY.notes.0.1.0.notes.other", "x"), ("STREAM.REPLAY.notes.1.notes.other", "x"), ("STREAM.SKIP.bills.9", ""),
                             ("STREAM.COPY.bills.0.1.0.bills.own", "x"), ("CONSUMER.PLACE.bills.c", place)):
            check(is_forbidden(answer := app.api(suffix, body)), f"{suffix}: {answer}")
        for suffix, body in (("CONSUMER.PLACE.notes.c", place), ("STREAM.COPY.notes.0.1.0.notes.own", "x"), ("STREAM.SKIP.notes.9", ""),
                             ("STREAM.REPLAY.notes.1.notes.own", "x")):
            check("error" not in (answer := app.api(suffix, body)) and answer, f"{suffix}: {answer}")


def a_mirror_or_source_needs_permission_to_read_its_origin():
    with boss() as link, client("copier", ["$JS.API.STREAM.CREATE.", "$JS.API.STREAM.UPDATE.", "$JS.API.STREAM.MSG.GET.public"]) as copier:
        public, private = {"name": "public"}, {"name": "private"}
        stream(link, "private", 1)
        check("config" in (made := copier.api("STREAM.CREATE.copy", {"name": "copy", "sources": [public]})), made)
        for verb, name, config in (("CREATE", "leak", {"mirror": private}), ("CREATE", "leak", {"sources": [public, private]}),
                                   ("UPDATE", "copy", {"sources": [private]})):
            check(is_forbidden(answer := copier.api(f"STREAM.{verb}.{name}", {"name": name, **config})), answer)


def subjects_that_would_cost_much_are_refused():
    with boss() as link:
        stream(link, "long", 1)
        consumer(link, "long")
        for suffix, key in (("STREAM.INFO.long", "subjects_filter"), ("STREAM.NAMES", "subject"), ("STREAM.LIST", "subject")):
            check((answer := link.api(suffix, {key: "*." + "x" * 5000})).get("error", {}).get("err_code") == BAD_REQUEST, answer)
        link.send("SUB far.> far\r\n")
        for reply in ("far" + ".x" * 32, "far." + "x" * 1024):
            link.publish("$JS.API.CONSUMER.MSG.NEXT.long.c", {"no_wait": True}, reply)
            check("400 Bad Request - reply subject too long" in (answer := link.hear()).headers, answer)


def headers_have_64_kib_at_most():
    with boss() as link:
        stream(link, "heads")
        fits, too_large = (json.loads(link.request("heads.a", "", {"K": "v" * (size - 17)}).data) for size in (65535, 65536))
        check(fits["seq"] == 1 and too_large["error"]["err_code"] == 10097, (fits, too_large))


ODD_VALUES = [None, True, -1, 2**63 - 1, 1.5, "", ">", "a..b", "a\r\nPING\r\n", "a\0b", "{{wildcard(99)}}", "x" * 5000, [], [""], [2**63 - 1], {}]
ODD_TOKENS = ["*", ">", "0", "18446744073709551615", "18446744073709551616", "\0", "\f", '"', "%s%n", "x" * 256, "x" * 3000]
REQUESTS = {
    "STREAM.UPDATE.odd": {"name": "odd", "subjects": ["odd.>"], "max_msgs": 9, "max_bytes": 0, "max_age": 0, "duplicate_window": 0, "num_replicas": 1,
                          "first_seq": 0, "allow_direct": True, "metadata": {"a": "b"}, "subject_transform": {"src": "odd.*", "dest": "odd.$1"}},
    "STREAM.CREATE.odd": {"name": "odd", "republish": {"src": "odd.>", "dest": "even.>"}},
    "STREAM.INFO.odd": {"offset": 0, "subjects_filter": ">", "deleted_details": True},
    "STREAM.LIST": {"offset": 0, "subject": ">"},
    "STREAM.MSG.GET.odd": {"seq": 1, "next_by_subj": "odd.*"},
    "DIRECT.GET.odd": {"last_by_subj": "odd.a"},
    "DIRECT.GET.odd.odd.a": "",
    "CONSUMER.MSG.NEXT.odd.c": {"batch": 1, "max_bytes": 999, "no_wait": True},
    "CONSUMER.PLACE.odd.c": {"stream_seq": 0, "consumer_seq": 0},
    "CONSUMER.INFO.odd.c": "",
    "CONSUMER.CREATE.odd": {"stream_name": "odd", "config": {
        "deliver_subject": "pushed", "deliver_group": "", "ack_policy": "explicit", "ack_wait": 0, "backoff": [], "idle_heartbeat": 0, "rate_limit_bps": 0,
        "inactive_threshold": 0, "filter_subjects": ["odd.a"], "metadata": {"dead_letter_subject": "d", "key_shared": "2"}}},
    "STREAM.COPY.odd.0.1.0.odd.a": "x",
    "STREAM.SKIP.odd.1": "",
    "STREAM.REPLAY.odd.1.odd.a": "x",
    "STREAM.MSG.DELETE.odd": {"seq": 1},
    "STREAM.PURGE.odd": {"filter": "odd.b", "seq": 0, "keep": 0},
}


def with_odd_values(body):
    for key in body if isinstance(body, dict) else ():
        for value in ODD_VALUES + list(with_odd_values(body[key])):
            if (key, value) != ("no_wait", None):  # that pull waits
                yield {**body, key: value}


def every_odd_request_is_answered():
    with boss() as link:
        stream(link, "odd", 3, allow_direct=True)
        link.api("CONSUMER.CREATE.odd.c", {"stream_name": "odd", "config": {"durable_name": "c", "deliver_policy": "new", "ack_policy": "explicit"}})
        link.send("SUB pushed pushed\r\n")
        for subject, body in [("$JS.ACK.odd.c.1.1.1.0.0", "-NAK"), *((f"$JS.API.{suffix}", body) for suffix, body in REQUESTS.items())]:
            tokens = subject.split(".")
            requests = [(subject, odd) for odd in with_odd_values(body)] + [(subject, body)]
            requests += [(".".join([*tokens[:at], odd, *tokens[at + 1:]]), body) for at in range(2, len(tokens)) for odd in ODD_TOKENS]
            for request in requests:
                link.send_request(*request)
            check(len({link.next_answer().subject for _ in requests}) == len(requests), f"{subject} was answered twice")
        lines = {one for one in link.flush() if isinstance(one, str)}
        check(lines <= {"-ERR 'Invalid Publish Subject'"}, lines)


def the_node_stops_cleanly_with_requests_under_way():
    with boss() as link:
        stream(link, "last", 1)
        consumer(link, "last", dead_letter="true")
        for number in range(30):
            link.send_request("$JS.API.CONSUMER.MSG.NEXT.last.c", {"batch": 5})
            link.send_request("last.a")
            link.send_request(f"$JS.ACK.last.c.1.{number}.{number}.0.0", "+TERM")
            link.send_request("$JS.API.STREAM.LIST")
            link.send_request(f"$JS.API.STREAM.CREATE.s{number}", {"name": f"s{number}"})
        link.next_answer()
        check(CLUSTER.nodes[0].stop() == 0, "the node has failed")


CASES = [who_may_acknowledge_one_stream_does_not_read_another, dead_letters_go_only_where_their_consumers_maker_may_publish,
         requests_that_nats_lacks_are_no_way_round_its_denials, subjects_that_would_cost_much_are_refused, headers_have_64_kib_at_most,
         a_mirror_or_source_needs_permission_to_read_its_origin, every_odd_request_is_answered, the_node_stops_cleanly_with_requests_under_way]

if __name__ == "__main__":
    with CLUSTER:
        CLUSTER.wait_ready()
        ROOT.update(wait_until("the first token", lambda: acl("bootstrap")))
        sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]]))
