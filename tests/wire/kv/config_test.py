#!/usr/bin/env python3
"""Configuration that is both Consul's keys and ZooKeeper's nodes: sharing, history, going back, releases, with real clients.

config_test.py FLOTILLA FOLDER [CASE ...]: prints TAP. FOLDER: where clients are made. Three nodes; readers are told apart by the
loopback address that they come from.
"""

import base64
import concurrent.futures
import json
import os
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "zookeeper"))
import jute  # noqa: E402
import npm_clients  # noqa: E402
import rig  # noqa: E402
import zookeeper_rig  # noqa: E402
import zookeeper_test  # noqa: E402
from follower import Follower  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
FOLDER = pathlib.Path(sys.argv[2])
GREY, OTHER = "127.0.0.7", "127.0.0.8"
CHANGED, NO_AUTH, RECURSIVE = 3, -102, 1
POOL = concurrent.futures.ThreadPoolExecutor(4)


def flotilla(*args, code=0, token="", at=None):
    done = subprocess.run([PROGRAM, *map(str, args), "--addr", f"127.0.0.1:{(at or A).http}"], capture_output=True, text=True,
                          timeout=100, env={**os.environ, "FLOTILLA_TOKEN": token})
    check(done.returncode == code, f"{args}: {done.returncode} {done.stdout} {done.stderr}")
    return done.stdout + done.stderr


def api(method, path, body=None, status=200, token=""):
    answer = rig.ask(A.http, method, "/v1/flotilla/config" + path, json.dumps(body) if isinstance(body, dict) else body,
                     {"X-Consul-Token": token}, timeout_s=60)
    check(answer.status == status, f"{method} {path}: {answer.status} {answer.text()}")
    return answer.json()


def link(node, source=None):
    made = jute.Link(node.zookeeper, source=source)
    made.connect()
    return made


def znode(zk, path, watch=False):
    zk.call("sync", "/")
    reply = zk.call("get", path, watch)
    return reply.body[0] if reply.error == 0 else None


def events(zk):
    """All that it has been told up to now."""
    zk.ask([("sync", "/")])
    notified = []
    while isinstance(event := zk.hear(), jute.Event):
        notified.append((event.type, event.path))
    return notified


def folder(node, prefix, source=None, query=""):
    """(index, values) as Spring Cloud Consul asks for them."""
    answer = rig.ask(node.http, "GET", f"/v1/kv/{prefix}?recurse{query}", source=source, timeout_s=60)
    rows = answer.json() if answer.status == 200 else []
    return int(answer.headers["X-Consul-Index"]), {row["Key"][len(prefix):]: base64.b64decode(row["Value"] or "") for row in rows}


def waiting(node, prefix, source=None):
    """A blocking query from now on. It is repeated while the prefix is missing, because any write moves the index of that."""
    def poll(index, before):
        while True:
            index, values = folder(node, prefix, source, f"&index={index}&wait=50s")
            if values or before:
                return index, values

    return POOL.submit(poll, *folder(node, prefix, source))


def register(node, name, address, **more):
    body = json.dumps({"Name": name, "ID": f"{name}-{address}", "Address": address, "Port": 80, **more})
    check(rig.ask(node.http, "PUT", "/v1/agent/service/register", body).status == 200, "it registers")


# ---- sharing ---------------------------------------------------------------------------------------------------------

def sharing_lists_what_differs_and_wants_a_side():
    zk = link(B)
    A.put("config/shop/a", b"key")
    A.put("config/shop/\x1b[2J", b"no znode is called so")
    for path, data in (("/config", b""), ("/config/shop", b""), ("/config/shop/a", b"znode"), ("/config/shop/old", b"\x1b[2Jx")):
        check(zk.call("create", path, data, jute.OPEN, 0).error == 0, "nothing is shared yet")
    output = flotilla("config", "share", "/config", code=1)
    check('"key"' in output and '"znode"' in output and "config/shop/old" in output and "the side to keep" in output and "\x1b" not in output, output)
    check("No prefixes are shared" in flotilla("config", "ls") and znode(zk, "/config/shop/a") == b"znode", "nothing was done")
    zk.call("create", "/config/held", b"", jute.OPEN, 1)
    A.put("config/held", b"1")
    check("(conflict)" in flotilla("config", "share", "config", "--keep", "consul", code=1), "an ephemeral node")
    zk.call("delete", "/config/held", -1)
    flotilla("config", "share", "config", "--keep", "consul")
    check(znode(zk, "/config/shop/a") == b"key" and znode(zk, "/config/shop/old") is None, "the tree is the keys' copy")
    check(api("GET", "/shares/config/")["count"] == 0 and "shared" in flotilla("config", "ls"), "they are one")


def either_protocol_wakes_both_once_and_the_same_value_nobody():
    zk, writer = link(B), link(C)
    A.put("config/one/a", b"1")
    znode(zk, "/config/one/a")
    zk.call("add_watch", "/config/one", RECURSIVE)
    index, poll = folder(C, "config/one/")[0], waiting(C, "config/one/")
    A.put("config/one/a", b"1")
    check(writer.call("set", "/config/one/a", b"1", 0).body[0].version == 0, "no version is counted")
    check(events(zk) == [] and folder(B, "config/one/")[0] == index, "nobody is woken")
    done = writer.call("multi", [("set", "/config/one/a", b"2", 0), ("create", "/config/one/b", b"3", jute.OPEN, 0)])
    check(poll.result()[1] == {"a": b"2", "b": b"3"}, f"one change: {done} {poll.result()}")
    check(events(zk) == [(CHANGED, "/config/one/a"), (1, "/config/one/b")], "ZooKeeper's watches")
    check(rig.ask(A.http, "PUT", f"/v1/kv/config/one/a?cas={index}", b"late").text() == "false", "cas sees the other side")
    check(rig.ask(A.http, "PUT", f"/v1/kv/config/one/a?cas={poll.result()[0]}", b"4").text() == "true", "and is right")
    check(events(zk) == [(CHANGED, "/config/one/a")] and writer.call("set", "/config/one/a", b"5", 1).error == -103, "versions too")
    rig.ask(A.http, "DELETE", "/v1/kv/config/one/?recurse")
    check(events(zk) == [(2, "/config/one/b"), (2, "/config/one/a"), (2, "/config/one")], "a folder goes with its last key")


def a_context_that_does_not_exist_yet_is_notified_of_its_first_and_last_key():
    """Spring Cloud Consul watches folders of profiles that nobody has written, and refreshes for an index that it has not seen."""
    indices = [folder(C, "config/late,dev/")[0]]
    for method, values in (("PUT", {"a": b"1"}), ("DELETE", {}), ("PUT", {"a": b"1"})):
        poll = waiting(C, "config/late,dev/")
        rig.ask(A.http, method, "/v1/kv/config/late,dev/a", b"1" if values else None)
        check(poll.result()[1] == values and poll.result()[0] > indices[-1], f"{method}: {poll.result()} after {indices}")
        indices.append(poll.result()[0])


def a_client_that_reconnects_is_notified_only_of_changed_znodes():
    flotilla("config", "set", "config/back/", "a=1", "b=1", "c=1", "d=1")
    register(B, "back", GREY, Tags=["canary"])
    flotilla("config", "release", "config/back/", "a=2", "--label", "canary", "--service", "back")
    zk, paths = link(C, GREY), [f"/config/back/{name}" for name in "abcd"]
    wait_until("it reads the release", lambda: znode(zk, paths[0]) == b"2")
    seen = zk.call("exists", paths[0], False).zxid
    flotilla("config", "release", "config/back/", "a=2", "b=2", "--label", "canary", "--service", "back")
    flotilla("config", "set", "config/back/", "c=2", "d=1")
    zk = link(C, GREY)
    wait_until("it reads both", lambda: znode(zk, paths[2]) == b"2")
    zk.ask([("set_watches", seen, paths, [], [])])
    notified = events(zk)
    check(notified == [(CHANGED, path) for path in paths[1:3]], f"{notified}")
    flotilla("config", "withdraw", "config/back/")


def history_lists_changes_and_a_rollback_is_one_change():
    zk = link(B)
    text = "".join(f"line {i}\n" for i in range(20))
    good = api("PUT", "/values/config/two/", {"values": {"a": "1", "b": "1", "text": text, "raw": {"base64": "/wA="}}})["version"]
    A.put("config/two/a?flags=7", b"2")
    zk.call("delete", "/config/two/b", -1)
    flotilla("config", "set", "config/two", "c/d=new", "text=" + text.replace("line 3\n", "").replace("line 17", "other"))
    A.put("config/twofold/a", b"stays")
    rows = json.loads(flotilla("config", "history", "config/two/", "--json"))
    check([(row["by"], row["count"]) for row in rows] == [("set", 2), ("zookeeper", 1), ("consul", 1), ("set", 4)], f"{rows}")
    check("-config/two/b" in flotilla("config", "history", "/config/two/"), "for people")
    lines = [line.strip() for line in flotilla("config", "diff", "config/two/").splitlines()]
    check([line for line in lines if line[0] in "+-"] == ["+ new", "- line 3", "- line 17", "+ other"], f"{lines}")
    check(api("GET", f"/diff/config/two/?from={good - 1}&to={good}")["changes"][2]["after"] == {"bytes": 2, "base64": "/wA="}, "bytes")
    poll = waiting(C, "config/two/")
    flotilla("config", "rollback", "config/two/", good)
    check(poll.result()[1] == {"a": b"1", "b": b"1", "text": text.encode(), "raw": b"\xff\0"}, f"at once: {poll.result()}")
    check(znode(zk, "/config/two/c") is None and znode(zk, "/config/two/b") == b"1" and A.get("config/twofold/a") == b"stays", "tree")
    check("already match version" in flotilla("config", "rollback", "config/two/", good), "again")
    flotilla("config", "rollback", "config/two/")
    check(rig.ask(A.http, "GET", "/v1/kv/config/two/a").json()[0]["Flags"] == 7, "it can be taken back, with flags")


def bad_requests_say_why():
    for status, method, path, body in (
            (400, "PUT", "/shares/", None), (400, "PUT", "/shares/zookeeper/", None), (400, "PUT", "/shares/x/?keep=both", None),
            (400, "GET", "/shares/" + "x" * 300 + "/", None), (409, "PUT", "/shares/config/in/", None),
            (404, "DELETE", "/shares/none/", None), (404, "PUT", "/values/none/", {"values": {"a": "1"}}),
            (400, "PUT", "/values/config/", {"values": {}}), (400, "PUT", "/values/config/", {"values": {"a": 1}}),
            (400, "PUT", "/values/config/", {"values": {"a": {"base64": "?"}}}), (400, "PUT", "/values/config/", "[]"),
            (400, "PUT", "/values/config/", {"values": {"a//b": "1"}}), (400, "PUT", "/values/", {"values": {"": ""}}),
            (413, "PUT", "/values/config/", {"values": {"a": "x" * (512 * 1024 + 1)}}),
            (413, "PUT", "/values/config/", {"values": {str(i): "" for i in range(1001)}}),
            (400, "PUT", "/releases/config/", {"values": {"shop/a": "1"}}), (404, "PUT", "/promote/config/", None),
            (404, "PUT", "/releases/config/", {"label": "x", "values": {"none": "1"}}), (404, "DELETE", "/releases/config/", None),
            (400, "PUT", "/rollback/config/?version=-1", None), (404, "PUT", "/rollback/config/?version=99999", None),
            (404, "GET", "/diff/none/", None), (400, "GET", "/diff/config/?from=2&to=1", None)):
        check(api(method, path, body, status), "with a reason")
    for args in (("set", "config/", "a"), ("set", "config/", "a=1", "a=2"), ("release", "config/", "a=1"), ("diff", "config/", "x")):
        flotilla("config", *args, code=2)


def many_keys_are_joined_deleted_and_brought_back_in_steps():
    zk, count = link(B), 2300
    zk.call("create", "/many", b"", jute.OPEN, 0)
    zk.call("multi", [("create", f"/many/{i}", b"v", jute.OPEN, 0) for i in range(count)])
    check(f"and {count - 1000} more" in flotilla("config", "share", "many/", "--keep", "zookeeper"), "the list has an end")
    check(len(folder(C, "many/")[1]) == count, "all are keys")
    version = api("GET", "")["version"]
    check(rig.ask(C.http, "DELETE", "/v1/kv/many/?recurse", timeout_s=60).text() == "true", "deleted")
    zk = link(B)  # a link sends no pings, so its session may have expired during these steps
    check(znode(zk, "/many") == b"" and zk.call("children", "/many", False).body == ([],), "from the tree, too")
    check(api("GET", "")["version"] == version + 7, "in steps of 250, until the rest can be one")
    flotilla("config", "rollback", "many/", version)
    check(len(folder(C, "many/")[1]) == count and api("GET", "/shares/many/")["count"] == 0, "and back")
    flotilla("config", "unshare", "many")
    rig.ask(C.http, "DELETE", "/v1/kv/many/?recurse")
    check(znode(link(B), "/many/7") == b"v", "no longer")


# ---- releases --------------------------------------------------------------------------------------------------------

def a_release_follows_the_label():
    grey, other = link(B, GREY), link(B, OTHER)
    flotilla("config", "set", "config/cart/", "a=old", "b=old")
    register(A, "cart", OTHER, Meta={"track": "stable"})
    register(A, "neighbour", OTHER, Meta={"track": "beta"})
    for zk in (grey, other):
        znode(zk, "/config/cart/a", watch=True)
    index = folder(C, "config/cart/", OTHER)[0]
    polls = waiting(C, "config/cart/", GREY), waiting(C, "config/cart/", OTHER)
    output = flotilla("config", "release", "config/cart", "a=new", "b=new", "--label", "track=beta", "--service", "cart")
    check("no instance has this label" in output, output)
    register(C, "cart", GREY, Meta={"track": "beta"})
    check(polls[0].result()[1] == {"a": b"new", "b": b"new"} and GREY in flotilla("config", "ls"), "who gets the label reads it")
    check(events(grey) == [(CHANGED, "/config/cart/a")] and znode(grey, "/config/cart/a", True) == b"new", "as a znode, too")
    check(events(other) == [] and folder(C, "config/cart/", OTHER) == (index, {"a": b"old", "b": b"old"}), "nobody else is told")
    for query, value in (("?raw", b"new"), ("?raw&general", b"old")):
        check(rig.ask(A.http, "GET", "/v1/kv/config/cart/a" + query, source=GREY).body == value, query)
    poll = waiting(C, "config/cart/", GREY)
    flotilla("config", "withdraw", "config/cart")
    check(poll.result()[1]["a"] == b"old" and poll.result() == folder(A, "config/cart/", GREY), "taken back")
    check(events(grey) == [(CHANGED, "/config/cart/a")] and znode(grey, "/config/cart/a") == b"old", "as a znode, too")
    check(GREY in flotilla("config", "release", "config/cart/", "a=newer", "--label", "track=beta", "--service", "cart"), "again")
    flotilla("config", "promote", "config/cart/")
    check(polls[1].result()[1] == {"a": b"newer", "b": b"old"}, f"the others' first change: {polls[1].result()}")
    check(events(other) == [(CHANGED, "/config/cart/a")], "their watch was kept for it")


def story(name, follower, lines_of):
    """What a real client on this machine is told; lines_of makes its lines of (what has changed, all values)."""
    values = {"a": "1", "b": "1"}

    def expect_changes(**changed):
        values.update(changed)
        wanted = lines_of(*([f"/config/{name}/{key}={value}" for key, value in sorted(part.items())] for part in (changed, values)))
        seen = [follower.lines.get(timeout=30) for _ in wanted]
        check(sorted(seen) == wanted, f"{seen}, and not {wanted}")

    A.put(f"config/{name}/a", b"1")
    link(C).call("set", f"/config/{name}/b", b"1", -1)
    A.put(f"config/{name}/a", b"2")
    expect_changes(a="2")
    flotilla("config", "set", f"config/{name}/", "a=3", "b=3")
    expect_changes(a="3", b="3")
    flotilla("config", "rollback", f"config/{name}/")
    expect_changes(a="2", b="1")
    register(B, name, "", Tags=["canary"])
    for value in ("grey", "greyer"):
        flotilla("config", "release", f"config/{name}/", f"b={value}", "--label", "canary", "--service", name)
        expect_changes(b=value)
    flotilla("config", "withdraw", f"config/{name}/")
    expect_changes(b="1")
    link(C).call("set", f"/config/{name}/a", b"last", -1)
    expect_changes(a="last")


def kazoo_is_notified_of_each_change_once():
    with Follower([zookeeper_test.PYTHON, npm_clients.SOURCE / "config_kazoo.py", f"127.0.0.1:{B.zookeeper}", "/config/py"]) as follower:
        check(folder(A, "config/py")[1] == {"/a": b"1", "/b": b"1"}, "what it has written, without its folder")
        story("py", follower, lambda changed, _: changed)


def curator_is_notified_of_each_change_once():
    java = zookeeper_test.java(FOLDER, "CuratorFollower", "ZookeeperInstance")
    for recipe in ("tree", "cache"):
        flotilla("config", "set", f"config/{recipe}/", "a=1", "b=1")
        with Follower([*java, f"127.0.0.1:{B.zookeeper}", recipe, f"/config/{recipe}"]) as follower:
            story(recipe, follower, lambda changed, _: changed)


def npm_is_notified_of_each_change_once():
    trouble = npm_clients.install(FOLDER / "npm", "config_npm.js", only="consul")
    if trouble:
        return trouble
    flotilla("config", "set", "config/js/", "a=1", "b=1")
    with Follower(["node", FOLDER / "npm" / "config_npm.js", B.http, "config/js/"]) as follower:
        story("js", follower, lambda _, everything: [" ".join(everything)])


# ---- faults, backups, tokens -----------------------------------------------------------------------------------------

def a_release_outlives_its_leader():
    flotilla("config", "release", "config/cart/", "b=grey", "--label", "track=beta", "--service", "cart")
    leader = CLUSTER.wait_leader()
    alive = next(node for node in CLUSTER.nodes if node is not leader)
    leader.kill()
    wait_until("it takes writes", lambda: alive.put("config/other", b"1"))
    poll = waiting(alive, "config/cart/", "127.0.0.9")
    register(alive, "cart", "127.0.0.9", Tags=["track=beta"])
    check(poll.result()[1]["b"] == folder(alive, "config/cart/", GREY)[1]["b"] == b"grey", "the next leader goes on")
    leader.start()
    CLUSTER.wait_caught_up(leader)
    check(folder(leader, "config/cart/", "127.0.0.9") == poll.result(), "and all nodes say the same")


def a_backup_has_all_of_it():
    backup = CLUSTER.root / "backup.snap"
    before = api("GET", "/history/config/?limit=1000"), api("GET", "")
    flotilla("snapshot", "save", backup)
    flotilla("config", "withdraw", "config/cart/")
    flotilla("config", "set", "config/cart/", "a=later")
    flotilla("config", "unshare", "config/")
    index = folder(B, "config/cart/", GREY)[0]
    flotilla("snapshot", "restore", backup)
    check((api("GET", "/history/config/?limit=1000"), api("GET", "")) == before, "prefixes, history and releases")
    after = folder(B, "config/cart/", GREY)
    check(after[0] > index and after[1] == {"a": b"newer", "b": b"grey"} and znode(link(C, GREY), "/config/cart/b") == b"grey", f"{after}")
    flotilla("config", "rollback", "config/cart/")
    check(znode(link(C), "/config/cart/a") == b"old", "going back goes on")


def tokens_decide_on_each_listener():
    root = rig.ask(A.http, "PUT", "/v1/acl/bootstrap").json()["SecretID"]

    def token(name, rules):
        policy = rig.ask(A.http, "PUT", "/v1/acl/policy", json.dumps({"Name": name, "Rules": rules}), {"X-Consul-Token": root}).json()
        return rig.ask(A.http, "PUT", "/v1/acl/token", json.dumps({"Policies": [policy]}), {"X-Consul-Token": root}).json()

    keys = token("keys", 'key_prefix "config/cart/" { policy = "write" }\nkey_prefix "new/" { policy = "write" }')
    nodes = token("nodes", 'znode_prefix "/config/cart/" { policy = "write" }')
    zk = link(A)
    zk.call("auth", 0, "digest", b"me:" + keys["SecretID"].encode())
    check(zk.call("set", "/config/cart/a", b"x", -1).error == NO_AUTH, "a rule for keys is none for znodes")
    zk.call("auth", 0, "digest", b"me:" + nodes["SecretID"].encode())
    check(zk.call("set", "/config/cart/a", b"x", -1).error == 0, "but one for znodes is")
    check(api("GET", "/history/config/cart/", token=keys["SecretID"])["versions"][0]["who"] == nodes["AccessorID"], "who it was")
    api("PUT", "/rollback/config/cart/", token=keys["SecretID"])
    for method, path in (("GET", "/history/config/"), ("GET", "/diff/"), ("PUT", "/rollback/config/cart"), ("PUT", "/shares/new/"),
                         ("GET", "/shares/new/"), ("PUT", "/promote/config/"), ("PUT", "/values/config/"), ("DELETE", "/shares/config/")):
        api(method, path, status=403, token=keys["SecretID"])
    check(api("GET", "", token=nodes["SecretID"])["releases"] == [] != api("GET", "", token=keys["SecretID"])["releases"], "values")
    zk.call("set_acl", "/config/cart/a", ((1, "world", "anyone"),), -1)
    answer = rig.ask(A.http, "PUT", "/v1/kv/config/cart/a", b"y", {"X-Consul-Token": root})
    check(answer.status == 403 and "ZooKeeper ACL" in answer.text(), f"a node's access list holds for keys: {answer.text()}")


CASES = [
    sharing_lists_what_differs_and_wants_a_side,
    either_protocol_wakes_both_once_and_the_same_value_nobody,
    a_context_that_does_not_exist_yet_is_notified_of_its_first_and_last_key,
    a_client_that_reconnects_is_notified_only_of_changed_znodes,
    history_lists_changes_and_a_rollback_is_one_change,
    bad_requests_say_why,
    many_keys_are_joined_deleted_and_brought_back_in_steps,
    a_release_follows_the_label,
    kazoo_is_notified_of_each_change_once,
    curator_is_notified_of_each_change_once,
    npm_is_notified_of_each_change_once,
    a_release_outlives_its_leader,
    a_backup_has_all_of_it,
    tokens_decide_on_each_listener,
]
with zookeeper_rig.Cluster(PROGRAM) as CLUSTER:
    CLUSTER.wait_ready()
    A, B, C = CLUSTER.nodes
    STATUS = rig.run_cases([case for case in CASES if case is CASES[0] or not sys.argv[3:] or case.__name__ in sys.argv[3:]])
POOL.shutdown(cancel_futures=True)
sys.exit(STATUS)
