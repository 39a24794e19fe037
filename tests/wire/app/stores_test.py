#!/usr/bin/env python3
"""Queues, keys and the tree over HTTP: docs/reference/stores-api.md.

stores_test.py FLOTILLA [CASE...]: prints TAP. Standard library only. The cases share a cluster of three, each with names of its own; the last ones
turn tokens on. What they write, they write at one node and read at another.
"""

import base64
import contextlib
import functools
import hashlib
import json
import pathlib
import sys
import tempfile
from urllib.parse import quote, unquote_to_bytes

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import jute  # noqa: E402
import nats_rig  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from nats_rig import api  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
ROOT = []  # the first token, once there is one


class Cluster(nats_rig.Cluster):
    def lay_out(self):
        super().lay_out()
        self.zookeeper = rig.free_ports(1)[0]  # the others have no such port
        self.nodes[0].more["zookeeper"] = f"127.0.0.1:{self.zookeeper}"
        self.nodes[0].more["zookeeper_super"] = digest("super:man")


def digest(proof):
    return proof.split(":")[0] + ":" + base64.b64encode(hashlib.sha1(proof.encode()).digest()).decode()


def send_request(method, path, body=None, token=None, user=None, at=2, **more):
    """Asked again while it is certain that nothing was done for lack of a leader."""
    token = token or "".join(ROOT)
    headers = {**({"Authorization": f"Bearer {token}"} if token else {}), **({"X-Flotilla-Digest": base64.b64encode(user.encode())} if user else {})}
    target = path if path.startswith("/") else f"/v1/flotilla/{path}"
    body = json.dumps(body) if isinstance(body, (dict, list)) else body
    return rig.until_accepted(target, lambda: rig.ask(CLUSTER.nodes[at].http, method, target, body, headers, **more),
                              lambda got: rig.server_error(got) if got.status == 503 else "")


def done(*what, **how):
    answer = send_request(*what, **how)
    check(answer.status == 200, f"{what[:2]}: {answer.status} {answer.text()}")
    return answer.json()


def refused(status, reason, *what, **how):
    answer = send_request(*what, **how)
    equal((what[:2], answer.status, answer.headers.get("X-Flotilla-Reason")), (what[:2], status, reason))
    return answer.text()


# ---- queues ----

def nats():
    return nats_rig.Link(CLUSTER.nodes[0].nats, **({"auth_token": ROOT[0]} if ROOT else {}))


def make(link, name, **config):
    api(link, f"STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.>"], "num_replicas": 3, **config})
    wait_for_stream(name, lambda stream: stream["messages"] == 0)


def wait_for_stream(name, condition):
    """The stream, once it is so: any one answer may lack what a group did not tell in time."""
    def poll():
        answer = send_request("GET", f"queues/{name}")
        return answer.status == 200 and "waiting" in answer.json() and condition(answer.json()) and answer.json()
    return wait_until(f"{name} is as it should be", poll, 60, 0.05)


def consume(link, stream, name, **config):
    api(link, f"CONSUMER.DURABLE.CREATE.{stream}.{name}", {"stream_name": stream, "config": {"durable_name": name, "ack_policy": "explicit", "ack_wait": 600 * 10**9, **config}})


def take(link, stream, consumer, count, word):
    link.send_request(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}", {"batch": count})
    for message in [link.next_answer() for _ in range(count)]:
        if word:
            link.request(message.reply, word)


def publish(stream, subject, data, query="", **how):
    return done("POST", f"queues/{stream}/messages?subject={quote(subject)}{query}", data, **how)


def peek(stream, query="", **how):
    """Follows `next`, which a slow machine may give early."""
    page = done("GET", f"queues/{stream}/messages?{query}", **how)
    while "next" in page and "limit" not in query:
        more = done("GET", f"queues/{stream}/messages?from={page['next']}&{query}", **how)
        page = {**more, "messages": page["messages"] + more["messages"]}
    return page["messages"]


def make_dead_letters(link, stream, subjects):
    make(link, stream)
    consume(link, stream, "worker", metadata={"dead_letter": "true"})
    for number, subject in enumerate(subjects):
        link.request(f"{stream}.{subject}", bytes([255, number]), {"Nats-Msg-Id": f"id{number}", "Colour": "red"})
    take(link, stream, "worker", len(subjects), "+TERM no such customer")
    return wait_for_stream(stream, lambda seen: seen.get("dead_letters") == len(subjects))


def the_list_shows_what_is_pending_and_since_when():
    with nats() as link:
        make(link, "LIST_a")
        make(link, "LIST_b", retention="workqueue")
        for subject in "xxy":
            publish("LIST_a", f"LIST_a.{subject}", "old")
        consume(link, "LIST_a", "late", deliver_policy="new")
        check("oldest_waiting_ms" not in wait_for_stream("LIST_a", lambda seen: seen["consumers"] == 1), "what no consumer gets does not wait")
        consume(link, "LIST_a", "xs", filter_subject="LIST_a.x")
        take(link, "LIST_a", "xs", 1, None)
        wait_until("they grow old", lambda: wait_for_stream("LIST_a", lambda seen: seen["consumers"] == 2)["oldest_waiting_ms"] > 300, pause_s=0.1)
        publish("LIST_a", "LIST_a.y", "new")
        take(link, "LIST_a", "late", 1, None)
        late, xs = sorted(wait_for_stream("LIST_a", lambda seen: seen["unacknowledged"] == 2)["consumer_detail"], key=lambda consumer: consumer["name"])
        check(late["oldest_waiting_ms"] + 200 < xs["oldest_waiting_ms"], f"each has the age of its own: {late} {xs}")
        check("oldest_waiting_ms" not in link.api("CONSUMER.LIST.LIST_a")["consumers"][0], "clients of NATS get what they know")
    first = wait_until("the list", lambda: "waiting" in (page := done("GET", "queues?from=LIST_&limit=1"))["streams"][0] and page)
    row = first["streams"][0]
    equal({**row, "bytes": 0, "oldest_waiting_ms": row["oldest_waiting_ms"] > 300}, {
        "name": "LIST_a", "subjects": ["LIST_a.>"], "retention": "limits", "known": True, "messages": 4, "bytes": 0, "consumers": 2,
        "waiting": 1, "unacknowledged": 2, "redelivered": 0, "oldest_waiting_ms": True})
    equal(done("GET", f"queues?from={first['next']}")["streams"][0]["retention"], "workqueue")


def messages_are_published_shown_in_bounds_and_purged():
    with nats() as link:
        make(link, "PEEK")
        link.send("SUB PEEK.bin 7\r\n")
        link.flush()
        equal(publish("PEEK", "PEEK.bin", bytes(range(256)), "&id=one", at=0), {"stream": "PEEK", "seq": 1})
        equal(wait_until("a subscriber gets it too", link.flush)[0].data, bytes(range(256)))
    equal(publish("PEEK", "PEEK.bin", "again", "&id=one")["duplicate"], True)
    for _ in range(3):
        publish("PEEK", "PEEK.big", b"x" * 1000000)
    publish("PEEK", "PEEK.none", b"")
    seen = peek("PEEK", at=1)
    equal([(one["seq"], one["size"], len(base64.b64decode(one["data"]))) for one in seen], [(1, 256, 256), *((n, 1000000, 2048) for n in (2, 3, 4)), (5, 0, 0)])
    equal((seen[0]["subject"], seen[0]["headers"], base64.b64decode(seen[0]["data"])), ("PEEK.bin", [["Nats-Msg-Id", "one"]], bytes(range(256))))
    whole = done("GET", "queues/PEEK/messages?from=2&bytes=7000000")
    check(len(whole["messages"]) < 3 and whole["next"] == 2 + len(whole["messages"]), "an answer has a bound")
    equal(done("GET", "queues/PEEK/messages?limit=1&subject=PEEK.big")["next"], 3)
    equal([one["seq"] for one in peek("PEEK", "to=3&subject=*.big")], [2, 3])
    equal(done("POST", "queues/PEEK/purge", {"filter": "PEEK.big", "keep": 1})["purged"], 2)
    equal([one["seq"] for one in peek("PEEK")], [1, 4, 5])
    equal(done("POST", "queues/PEEK/purge")["purged"], 3)


def letters_go_back_once_as_they_were():
    with nats() as link:
        stream = make_dead_letters(link, "BACK", "abcd")
        link.request("$DEAD.BACK.worker", "no letter")
        equal(wait_for_stream("BACK-dead", lambda seen: seen["messages"] == 5)["dead_of"], "BACK")
        letter = dict(peek("BACK-dead")[0]["headers"])
        equal((letter["Flotilla-Dead-Reason"], letter["Flotilla-Dead-Detail"]), ("terminated", "no such customer"))
        equal(done("POST", "queues/BACK/replay?from=2&to=2"), {"refused": [], "replayed": 1})
        equal(done("POST", "queues/BACK/replay?from=2&to=2"), {"refused": [], "replayed": 0})
        equal(done("POST", "queues/BACK/replay?to=9&consumer=other")["replayed"], 0)
        equal(done("POST", f"queues/BACK/replay?to={stream['last_letter']}&limit=1"), {"refused": [], "replayed": 1, "next": 3})
        equal(done("POST", "queues/BACK/replay?from=5&to=5")["refused"], [{"letter": 5, "error": "its headers do not say that it is of this stream"}])
        api(link, "STREAM.UPDATE.BACK", {"name": "BACK", "subjects": ["BACK.c"], "num_replicas": 3})
        wait_for_stream("BACK", lambda seen: seen["subjects"] == ["BACK.c"])
        equal(done("POST", "queues/BACK/replay?from=3&to=3")["replayed"], 1)
        wait_until("it stays", lambda: "no longer accepts" in done("POST", "queues/BACK/replay?from=4&to=4")["refused"][0]["error"])
    equal([(one["subject"], one["headers"], base64.b64decode(one["data"])) for one in peek("BACK") if one["seq"] > 4],
          [(f"BACK.{'abc'[n]}", [["Nats-Msg-Id", f"id{n}"], ["Colour", "red"]], bytes([255, n])) for n in (1, 0, 2)])
    equal([one["seq"] for one in peek("BACK-dead")], [4, 5])


def a_stream_is_created_once():
    config = {"name": "NEW", "subjects": ["new.>"], "max_msgs": 7}
    for _ in range(2):
        equal(done("POST", "queues/NEW", config)["config"]["max_msgs"], 7)
    for name, body in [("NEW", {**config, "max_msgs": 8}), ("OTHER", config), ("OTHER", {**config, "name": "OTHER"}), ("OTHER", "{"), ("OTHER", "")]:
        refused(400, "bad_input", "POST", f"queues/{name}", body)
    refused(404, "not_found", "GET", "queues/OTHER")


def bad_requests_of_queues_do_nothing():
    with nats() as link:
        make(link, "BAD", max_msgs=1, discard="new")
    publish("BAD", "BAD.x", "stays")
    for method, path in [("GET", "queues/a.b"), ("GET", "queues/"), ("GET", "queues/" + "x" * 256), ("GET", "queues?limit=0"), ("GET", "queues/BAD/messages?from=-1"),
                         ("GET", "queues/BAD/messages?limit=257"), ("GET", "queues/BAD/messages?subject=a..b"), ("GET", "queues/BAD/messages?subject=%zz"),
                         ("POST", "queues/BAD/messages"), ("POST", "queues/BAD/messages?subject=BAD.*"), ("POST", "queues/BAD/messages?subject=BAD.a%0D%0APUB"),
                         ("POST", "queues/BAD/messages?subject=$JS.API.STREAM.DELETE.BAD"), ("POST", "queues/BAD/replay"), ("POST", "queues/BAD/replay?to=1&consumer=*"),
                         ("POST", "queues/BAD/purge?subject=BAD.y")]:
        refused(400, "bad_input", method, path)
    for body in ("{", {"filter": "a b"}, {"seq": 5, "keep": 1}, {"subject": "BAD.y"}, {"seq": 1}):
        refused(400, "bad_input", "POST", "queues/BAD/purge", body)
    for method, path in [("GET", "queues/NONE"), ("GET", "queues/NONE/messages"), ("POST", "queues/NONE/purge"), ("POST", "queues/BAD/replay?to=1"),
                         ("POST", "queues/NONE/messages?subject=a")]:
        refused(404, "not_found", method, path)
    refused(404, "no_such_path", "GET", "queues/BAD/other")
    refused(405, "method_not_allowed", "GET", "queues/BAD/purge")
    refused(413, "too_large", "POST", "queues/BAD/messages?subject=BAD.x", b"x" * (1024 * 1024 + 1))
    check("maximum messages" in refused(409, "conflict", "POST", "queues/BAD/messages?subject=BAD.x", "too many"), "the stream's own words")
    equal(len(peek("BAD")), 1)


def users_of_a_nats_file_are_not_gone_round():
    with tempfile.TemporaryDirectory(prefix="flotilla-test-") as folder:
        node = rig.Node(PROGRAM, 1, rig.free_ports(3), pathlib.Path(folder) / "n", None)
        node.arguments = lambda: [PROGRAM, "nats-server", "-js", "-sd", node.directory, "-a", "127.0.0.1", "-p", str(node.gateway), "--user", "u", "--pass", "p",
                                  f"--flotilla=http=127.0.0.1:{node.http}", f"--flotilla=peer-listen=127.0.0.1:{node.peer}"]
        node.start()
        try:
            wait_until("the node has started", lambda: rig.ask(node.http, "GET", "/v1/flotilla/queues").status != 503)
            for method, path in [("GET", "queues"), ("POST", "queues/A/purge")]:
                answer = rig.until_accepted(path, functools.partial(rig.ask, node.http, method, f"/v1/flotilla/{path}"), rig.server_error)
                equal((answer.status, answer.json()["reason"]), (403, "token_needed"))
        finally:
            node.kill()


# ---- keys ----

def put(key, value="", query="", **how):
    equal(done("PUT", f"/v1/kv/{quote(key, safe='')}{query}", value, at=0, **how), True)


def listed(prefix, limit=100, **how):
    found, page = [], {"next": ""}
    while "next" in page:
        page = done("GET", f"keys?prefix={quote(prefix)}&limit={limit}&from={page['next']}", **how)
        check(len(page["keys"]) == limit or "next" not in page, page)
        found += [unquote_to_bytes(row["key"]) for row in page["keys"]]
    return found


def keys_are_listed_by_folders_and_pages():
    long = "many/" + "l" * 600
    names = [f"many/{n:03}" for n in range(200)] + [f"many/{n:03}/below/{m}" for n in range(0, 200, 50) for m in range(3)] + ["many/", "manyother"]
    names += [f"{long}{n}{end}" for n in range(4) for end in ("", "/a", "/b")]
    for at in range(0, len(names), 64):
        done("PUT", "/v1/txn", [{"KV": {"Verb": "set", "Key": name, "Value": "dg=="}} for name in names[at:at + 64]], at=0)
    wanted = sorted(name.encode() for name in done("GET", "/v1/kv/many/?keys&separator=/"))
    equal(len(wanted), 213)
    for limit in (7, 1000):
        equal(sorted(listed("many/", limit)), wanted)
    equal(sorted(listed(long, 1)), wanted[-8:])
    rows = done("GET", "keys?prefix=many/050")["keys"]
    equal(rows, [{"key": "many/050", "size": 1, "flags": "0", "modify_index": rows[0]["modify_index"]}, {"key": "many/050/", "folder": True}])
    equal(done("GET", "keys?prefix=nothing/"), {"keys": []})


def an_odd_key_is_never_another_one():
    odd = [b"odd/" + name for name in (b"a b", b"a+b", b"a%20b", b"a?b#c", b"..", b"\xff\xfe", b"\xef\xbf\xbd\xef\xbf\xbd", b"\0", b"/x", b"x")]
    for key in odd:
        put(key, key, f"?flags={2**64 - 1}")
    equal(listed("odd/", 3) + listed("odd//"), sorted([*odd[:-2], b"odd//", b"odd/x"]) + [b"odd//x"])
    for key in odd:
        row = done("GET", f"keys/{quote(key, safe='')}")
        equal((unquote_to_bytes(row["key"]), base64.b64decode(row["value"]), row["flags"]), (key, key, str(2**64 - 1)))
    refused(404, "not_found", "GET", "keys/odd///x")
    for path in ("keys/", "keys/" + "k" * 1025, "keys?prefix=%f", "keys?from=%", "keys?limit=1001", "keys/%zz"):
        refused(400, "bad_input", "GET", path)
    refused(413, "too_large", "GET", "keys?from=" + "k" * 3000)


# ---- the tree ----

def zookeeper(user=None):
    def connect():
        link = jute.Link(CLUSTER.zookeeper)
        return link.connect() and link
    link = wait_until("a session", connect)
    if user:
        equal(link.call("auth", 0, "digest", user.encode()).error, 0)
    return link


def nodes_are_read_by_pages_and_changed_by_version():
    link = zookeeper()
    done("POST", "tree?path=/paged", b"\0\xff")
    names = sorted(["a b+c%?#", "é", *(f"n{n:02}" for n in range(20))], key=str.encode)
    for name in names:
        done("POST", f"tree?path={quote('/paged/' + name)}", at=1)
    link.call("sync", "/")
    link.call("create", "/paged/n00/mine", None, jute.OPEN, 1)
    found, page = [], {"next": ""}
    while "next" in page:
        page = done("GET", f"tree?path=/paged&limit=5&from={quote(page['next'])}")
        found += [child["name"] for child in page["children"]]
    equal(found, names)
    data, stat = link.call("get", "/paged", False).body
    equal((data, page["data"], page["child_count"], page["cversion"], int(page["pzxid"], 16), page["ctime_ms"], page["acl"]),
          (b"\0\xff", "AP8=", 22, stat.cversion, stat.pzxid, stat.ctime, [{"scheme": "world", "id": "anyone", "perms": "rwcda"}]))
    mine = done("GET", "tree?path=/paged/n00/mine")
    equal((mine["kind"], int(mine["owner"], 16), mine["data"]), ("ephemeral", link.call("exists", "/paged/n00/mine", False).body[0].owner % 2**64, None))
    equal([child["name"] for child in done("GET", "tree?path=/zookeeper&from=d")["children"]], ["quota"])
    equal(done("GET", "tree?path=/zookeeper&limit=1")["next"], "quota")
    done("PUT", "tree?path=/paged&version=0", "new")
    for status, reason, method, query in [
            (409, "conflict", "PUT", "/paged&version=0"), (409, "conflict", "DELETE", "/paged/n01&version=3"), (409, "not_empty", "DELETE", "/paged&version=1"),
            (409, "exists", "POST", "/paged"), (409, "ephemeral_parent", "POST", "/paged/n00/mine/x"), (404, "not_found", "POST", "/none/x"), (404, "not_found", "GET", "/none"),
            (400, "bad_input", "PUT", "/paged"), (400, "bad_input", "PUT", "/paged&version=4294967297"), (400, "bad_input", "DELETE", "/zookeeper&version=-1"),
            *((400, "bad_input", "GET", path) for path in ("", "paged", "/paged/", "//paged", "/paged/../paged", "/%ff", "/a%00", "/%", "/&limit=0"))]:
        refused(status, reason, method, f"tree?path={query}", None if method == "GET" else "lost")
    refused(413, "too_large", "PUT", "tree?path=/paged&version=-1", b"x" * 2**20)
    done("DELETE", "tree?path=/paged/n01&version=-1")
    link.call("sync", "/")
    equal((link.call("get", "/paged", False).body[0], link.call("exists", "/paged/n01", False).error), (b"new", -101))
    link.close()


def same_as_at_the_port(link, path, **how):
    """Each operation is allowed by both ways or by none. Changes name a version that the node has not, or a child that is there."""
    answer = send_request("GET", f"tree?path={path}", **how)
    seen = answer.json() if answer.status == 200 else {}
    ours = ["version" in seen, "data" in seen, "children" in seen, "acl" in seen,
            *(send_request(method, f"tree?path={path}{rest}", **how).status != 403 for method, rest in [("PUT", "&version=9"), ("POST", "/c"), ("DELETE", "/c&version=9")])]
    theirs = [link.call(*request).error != -102 for request in [("exists", path, False), ("get", path, False), ("children", path, False), ("get_acl", path),
                                                                ("set", path, b"", 9), ("create", f"{path}/c", b"", jute.OPEN, 0), ("delete", f"{path}/c", 9)]]
    equal((path, how, ours), (path, how, theirs))
    if "acl" in seen:
        equal([entry["id"] for entry in seen["acl"]], [entry[2].removesuffix(":x") for entry in link.call("get_acl", path).body[0]])
    return ours


def access_lists_hold_as_at_the_port():
    ann, anybody = zookeeper("ann:secret"), zookeeper()
    hers = (31, "digest", digest("ann:secret"))
    lists = [[hers], *([hers, (perms, "world", "anyone")] for perms in (1, 2, 4, 8, 16)), [(31, "ip", "10.0.0.0/8")]]
    outcomes = set()
    for number, acl in enumerate(lists):
        for request in [("create", f"/acl{number}", b"hidden", jute.OPEN, 0), ("create", f"/acl{number}/c", b"", jute.OPEN, 0), ("set_acl", f"/acl{number}", acl, -1)]:
            equal(ann.call(*request).error, 0)
        outcomes |= {tuple(same_as_at_the_port(anybody, f"/acl{number}")), tuple(same_as_at_the_port(ann, f"/acl{number}", user="ann:secret"))}
    equal(len(outcomes), 7)
    check("data" not in done("GET", "tree?path=/acl0", user="ann:wrong") and "data" in done("GET", "tree?path=/acl6", user="super:man", at=0), "passwords")
    equal(ann.call("create", "/near", b"hidden", [(31, "ip", "127.0.0.1")], 0).error, 0)
    check("data" not in done("GET", "tree?path=/near"), "an address proves nothing: a health check would lend its node's to whoever registers it")
    refused(403, "no_auth", "PUT", "tree?path=/near&version=-1")
    equal(rig.ask(CLUSTER.nodes[0].http, "GET", "/v1/flotilla/tree?path=/", headers={"X-Flotilla-Digest": "no base64"}).status, 400)
    ann.close()
    anybody.close()


def an_imported_row_of_an_unknown_version_is_rejected() -> None:
    again, children_again, seen = 0x0904, 0x0905, 0x0906
    for kind, version in ((again, 0), (again, 3), (children_again, 4), (seen, 2)):
        refused(400, "bad_input", "PUT", "znodes", kind.to_bytes(2, "little") + bytes([1, version]))
    CLUSTER.none_has_ended()


# ---- tokens ----

def token(rules):
    if not ROOT:
        ROOT.append(done("PUT", "/v1/acl/bootstrap")["SecretID"])
        for at in range(3):
            wait_until("tokens are asked for", lambda: send_request("GET", "queues", token="anonymous", at=at).status == 403)
    policy = done("PUT", "/v1/acl/policy", {"Name": f"p{len(done('GET', '/v1/acl/policies'))}", "Rules": rules})
    return done("PUT", "/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]})["SecretID"]


def subjects(*prefixes):
    return token("".join(f'subject_prefix "{prefix}" {{ policy = "write" }}\n' for prefix in prefixes))


def queues_need_leave_to_publish_to_each_subject():
    listener, lister = token('subject_prefix "" { policy = "read" }'), subjects("$JS.API.STREAM.LIST", "$JS.API.STREAM.INFO.MAY")
    reader, mender = subjects("$JS.API.STREAM.MSG.GET.MAY"), subjects("$JS.API.STREAM.MSG.GET.MAY-dead", "$JS.API.STREAM.REPLAY.MAY.", "MAY.a")
    with nats() as link:
        make_dead_letters(link, "MAY", "ab")
    for method, path in [("GET", ""), ("GET", "/MAY"), ("GET", "/NONE"), ("GET", "/MAY/messages"), ("POST", "/MAY/messages?subject=MAY.a"), ("POST", "/MAY/replay?to=2"),
                         ("POST", "/MAY/purge"), ("POST", "/NONE")]:
        for who in ("anonymous", listener):
            check("subject:write" in refused(403, "denied", method, f"queues{path}", token=who), "it says what is missing")
    for seen in (done("GET", "queues/MAY", token=lister), done("GET", "queues?from=MAY", token=lister)["streams"][0]):
        equal({"waiting", "consumer_detail"} & set(seen), set())
    check("dead_letters" not in done("GET", "queues/MAY", token=token('subject "$JS.API.STREAM.INFO.MAY" { policy = "write" }')), "they are another stream")
    equal(len(peek("MAY", token=reader)), 2)
    refused(403, "denied", "POST", "queues/MAY/replay?to=2", token=reader)
    equal(done("POST", "queues/MAY/replay?to=1", token=mender)["replayed"], 1)
    check("permissions violation" in done("POST", "queues/MAY/replay?to=2", token=mender)["refused"][0]["error"], "a replay is no way to another subject")
    equal(publish("MAY", "MAY.a", "mine", token=mender)["seq"], 4)
    refused(403, "denied", "POST", "queues/MAY/messages?subject=MAY.b", token=mender)


def keys_that_a_token_may_not_read_are_not_named():
    some = token('key_prefix "may/" { policy = "read" }\nkey_prefix "may/b" { policy = "deny" }\nkey "may/d/x" { policy = "deny" }')
    for key in ("may/a", "may/b1", "may/b2/x", "may/c", "mayhem"):
        put(key)
    equal(done("GET", "keys?prefix=may/&limit=1", token=some)["next"], "may/c")
    equal((listed("may/", 1, token=some), listed("", token=some), listed("", token="anonymous")), ([b"may/a", b"may/c"], [b"may/"], []))
    for key in ("may/d/x", "may/e"):
        put(key)
    equal(done("GET", "keys?prefix=may/&from=may/c&limit=1", token=some)["next"], "may/e")
    equal(done("GET", "keys/may/a", token=some)["value"], "")
    for key in ("may/b1", "may/b-none", "mayhem"):
        refused(403, "denied", "GET", f"keys/{key}", token=some)


def tokens_hold_in_the_tree_as_at_the_port():
    some = token('znode_prefix "/read" { policy = "read" }\nznode_prefix "/write" { policy = "write" }\nznode "/read/c" { policy = "deny" }')
    for path in ("/read", "/write", "/other"):
        done("POST", f"tree?path={path}")
        done("POST", f"tree?path={path}/c", at=0)
    link = zookeeper(f"any:{some}")
    link.call("sync", "/")
    equal([sum(same_as_at_the_port(link, path, token=some)) for path in ("/read", "/write", "/other")], [4, 7, 0])
    equal(done("GET", "tree?path=/read", token=some)["children"], [{"name": "c"}])
    link.close()


CASES = [the_list_shows_what_is_pending_and_since_when, messages_are_published_shown_in_bounds_and_purged, letters_go_back_once_as_they_were,
         a_stream_is_created_once, bad_requests_of_queues_do_nothing, users_of_a_nats_file_are_not_gone_round, keys_are_listed_by_folders_and_pages, an_odd_key_is_never_another_one,
         nodes_are_read_by_pages_and_changed_by_version, access_lists_hold_as_at_the_port, an_imported_row_of_an_unknown_version_is_rejected,
         queues_need_leave_to_publish_to_each_subject, keys_that_a_token_may_not_read_are_not_named, tokens_hold_in_the_tree_as_at_the_port]


def begin_cluster():
    global CLUSTER
    STACK.close()
    ROOT.clear()
    CLUSTER = STACK.enter_context(Cluster(PROGRAM))
    CLUSTER.wait_ready()


def calm(case):
    """After an election nobody knows what was done: the case begins again at a new cluster."""
    @functools.wraps(case)
    def run():
        before = terms()
        try:
            return case()
        except Exception as failure:
            if not (election := rig.election_since(before, terms)):
                raise
            begin_cluster()
            raise rig.Disturbed(f"{type(failure).__name__}: {failure}", election) from None
    return run


def terms():
    return [max(node.wait_status()["term"] for node in CLUSTER.nodes), *(group["term"] for group in done("GET", "groups")["groups"])]


with contextlib.ExitStack() as STACK:
    begin_cluster()
    STATUS = rig.run_cases([calm(case) for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]])
    check(all(node.stop() == 0 for node in CLUSTER.nodes), "the nodes end without a leak")
sys.exit(STATUS)
