#!/usr/bin/env python3
"""What a console lives on: the feed, which tells that something has changed, and the summary of services.

feed_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import contextlib
import http.client
import json
import pathlib
import resource
import select
import shutil
import socket
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import eureka_rig  # noqa: E402
import nats_rig  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
TOPICS = "cluster services routes breakers fleet queues keys tree changes rules".split()
WAITS_MAX = 1024
STACK, SHARED = contextlib.ExitStack(), {}


class Cluster(nats_rig.Cluster):
    def lay_out(self):
        self.flags["secret_file"] = self.root / "secret"
        if not self.flags["secret_file"].exists():
            run("secret", "new", self.flags["secret_file"])
        self.flags["dev_cuts"] = self.root / "cuts"
        self.cut()
        super().lay_out()
        for node in self.nodes:
            node.eureka, node.zookeeper = rig.free_ports(2)
            node.more.update(eureka=f"127.0.0.1:{node.eureka}", zookeeper=f"127.0.0.1:{node.zookeeper}")

    def cut(self, node=None):
        (self.root / "cuts").touch()
        with open(self.root / "cuts", "r+b") as sides:
            sides.write(bytes(node is not None and node.number == number for number in range(8)))


def shared(size):
    """Three nodes with two edges each, or one with one; their last case may spoil them."""
    if size not in SHARED:
        SHARED[size] = STACK.enter_context(Cluster(PROGRAM, size, edges=min(size, 2)))
        SHARED[size].wait_ready()
        for node in SHARED[size].nodes:
            wait_until("it has caught up", lambda n=node: "node_started" in request(n, "GET", "/v1/flotilla/changes").text())
    return SHARED[size]


def request(node, method, target, body=None, token=None):
    return rig.ask(node.http, method, target, json.dumps(body) if isinstance(body, dict) else body, {"X-Consul-Token": token} if token else {})


def do(node, method, target, body=None, token=None):
    """Again while there is an election: all that is written here may be written twice."""
    answer = wait_until(f"{method} {target} is served", lambda: (a := request(node, method, target, body, token)).status not in (429, 500, 503, 504) and a)
    check(answer.status == 200, f"{method} {target}: {answer.status} {answer.text()}")
    return answer.json() if answer.body else None


def run(*args):
    done = subprocess.run([PROGRAM, *map(str, args)], input="x", capture_output=True, text=True, timeout=60)
    check(done.returncode == 0, f"{args}: {done.stdout}{done.stderr}")


def register(node, name, id, port, status="passing", token=None):
    do(node, "PUT", "/v1/agent/service/register", {"Name": name, "ID": id, "Address": "127.0.0.1", "Port": port,
                                                   "Check": {"CheckID": id, "TTL": "1h", "Status": status}}, token)


class Poller:
    """One connection, and so one edge; nothing is left to report when it is made."""

    def __init__(self, node, *topics, token=None):
        self.connection = http.client.HTTPConnection("127.0.0.1", node.http, timeout=60)
        self.topics, self.cursor, self.headers = topics, "", {"X-Consul-Token": token} if token else {}
        wait_until("nothing changes any more", lambda: not self.poll("0s"))

    def send(self, wait="40s"):
        self.connection.request("GET", f"/v1/flotilla/feed?topics={','.join(self.topics)}&after={self.cursor}&wait={wait}", headers=self.headers)

    def hear(self):
        response = self.connection.getresponse()
        self.answer = json.loads(response.read())
        self.cursor = self.answer.get("cursor")
        return self.answer.get("changed", response.status)

    def poll(self, wait="40s"):
        self.send(wait)
        return self.hear()


def check_notified(node, topic, deed):
    poller = Poller(node, topic)
    poller.send()
    deed()
    check(poller.hear() == [topic], f"{topic}: {poller.answer}")


def follow(node, topic, target, holds, deed):
    """As a console does it: reads only when it is told."""
    poller = Poller(node, topic)
    deed()
    while True:
        check(poller.poll() == [topic], f"{topic} has fallen silent: {do(node, 'GET', target)}")
        if holds(do(node, "GET", target)):
            return


def each_topic_reports_the_changes_that_it_covers():
    one, two, _ = shared(3).nodes
    check_notified(two, "cluster", lambda: do(one, "PUT", "/v1/flotilla/settings/zookeeper.fresh_reads", {"value": 1}))
    check_notified(two, "services", lambda: register(one, "cart", "c1", rig.free_ports(1)[0]))
    check_notified(two, "services", lambda: do(one, "PUT", "/v1/agent/check/pass/c1?note=other"))
    check_notified(two, "services", lambda: do(one, "PUT", "/v1/flotilla/services/none/mode", {"mode": "AP"}))
    check_notified(two, "routes", lambda: do(one, "PUT", "/v1/flotilla/routes/cart", {"match": "/*", "to": "cart"}))
    check_notified(two, "breakers", lambda: do(one, "PUT", "/v1/flotilla/breakers", {"service": "none", "order": "open"}))
    check_notified(two, "fleet", lambda: run("secret", "set", "cart/key", "--addr", f"127.0.0.1:{one.http}"))
    check_notified(two, "queues", lambda: wait_until("it is made", lambda: "config" in nats_rig.Link(one.nats).api("STREAM.CREATE.ORDERS", {"name": "ORDERS"})))
    check_notified(two, "keys", lambda: do(one, "PUT", "/v1/kv/a", "1"))
    check_notified(two, "tree", lambda: run("zk", "create", "/a", "1", "--zookeeper", f"127.0.0.1:{one.zookeeper}"))


def changes_outside_the_tables_are_reported_once_readable():
    one, two, _ = shared(3).nodes
    follow(two, "changes", "/v1/flotilla/changes", lambda got: any(change.get("instance") == "d1" for change in got["changes"]),
           lambda: register(one, "down", "d1", rig.free_ports(1)[0]))
    follow(two, "rules", "/v1/flotilla/rules?stale", lambda got: [rule["state"] for rule in got["rules"]] == ["firing"],
           lambda: do(one, "PUT", "/v1/flotilla/rules/always", {"query": "vector(1)", "for": "1s", "every": "1s"}))
    check_notified(two, "rules", lambda: do(one, "DELETE", "/v1/flotilla/rules/always"))
    do(one, "PUT", "/v1/flotilla/routes/down", {"match": "/down", "to": "down"})
    poller = Poller(two, "breakers")
    wait_until("a breaker opens", lambda: rig.ask(one.gateway, "GET", "/down") and any(
        row["service"] == "down" and row["state"] != "closed" for row in do(two, "GET", "/v1/flotilla/breakers")["breakers"]))
    check(poller.poll() == ["breakers"], poller.answer)


def counted(node, name):
    """A service's row of the summary, if its numbers are those of its instances."""
    rows = [row for row in do(node, "GET", f"/v1/flotilla/summary?search={name}")["services"] if row["name"].lower() == name]
    answer = request(node, "GET", f"/v1/flotilla/services/{name}?stale")
    statuses = [row["status"] for row in answer.json().get("instances", [])]
    return rows and rows[0]["instances"] == {status: statuses.count(status) for status in ("passing", "warning", "critical")} and rows[0]


def the_summary_follows_every_protocol():
    one, two, _ = shared(3).nodes
    eureka = eureka_rig.EurekaClient(one.eureka)

    def becomes(deed, *wanted):
        def holds(got):
            return [(row["state"], *row["instances"].values(), "+".join(row["protocols"]), row["mode"]) for row in got["services"]] == list(wanted)
        follow(two, "services", "/v1/flotilla/summary?search=sHOP", holds, deed)
        return wanted and wait_until("the instances say the same", lambda: counted(two, "shop"))

    first = becomes(lambda: register(one, "Shop", "p1", 1), ("passing", 1, 0, 0, "consul", "CP"))
    check(first["name"] == "Shop" and first["since"], first)
    double = becomes(lambda: eureka.register(eureka_rig.instance("shop", "e1", 1, 3600, hostName="127.0.0.1")), ("passing", 1, 0, 0, "consul+eureka", "mixed"))
    check(double["since"] == first["since"], "it passes as long as before")
    becomes(lambda: do(one, "PUT", "/v1/agent/check/warn/p1"), ("degraded", 0, 1, 0, "consul+eureka", "mixed"))
    becomes(lambda: do(one, "PUT", "/v1/agent/service/deregister/p1"), ("passing", 1, 0, 0, "eureka", "AP"))
    failed = becomes(lambda: eureka.done("PUT", "/apps/SHOP/e1/status?value=OUT_OF_SERVICE"), ("failing", 0, 0, 1, "eureka", "AP"))
    check(failed["since"] > first["since"], failed)
    becomes(lambda: run("zk", "create", "/services/shop/z", json.dumps({"name": "shop", "id": "z", "address": "127.0.0.1", "port": 5}), "--parents",
                        "--zookeeper", f"127.0.0.1:{one.zookeeper}"), ("degraded", 1, 0, 1, "eureka+zookeeper", "mixed"))
    becomes(lambda: (eureka.done("DELETE", "/apps/SHOP/e1"), run("zk", "rm", "/services/shop/z", "--zookeeper", f"127.0.0.1:{one.zookeeper}")))


def the_summary_is_filtered_and_paged():
    node = shared(1).nodes[0]
    for name, status in (("b-2", "passing"), ("a-3", "critical"), ("b-1", "warning"), ("a-1", "passing"), ("b-3", "critical"), ("a-2", "passing")):
        register(node, name, name, 80, status)
    wait_until("all are counted", lambda: do(node, "GET", "/v1/flotilla/summary")["matching"] == 6)
    for query, names, matching, total in (("", "a-3 b-3 b-1 a-1 a-2 b-2", 6, 6), ("offset=1&limit=3", "b-3 b-1 a-1", 6, 6), ("limit=0", "", 6, 6),
                                          ("state=passing,failing&offset=1&limit=2", "b-3 a-1", 5, 6), ("search=B-&state=degraded", "b-1", 1, 3),
                                          (f"offset={2 ** 64 - 1}", "", 6, 6), ("search=" + "a" * 300, "", 0, 0)):
        got = do(node, "GET", f"/v1/flotilla/summary?{query}")
        check(([row["name"] for row in got["services"]], got["matching"], got["totals"]["services"]) == (names.split(), matching, total), f"{query}: {got}")
    totals = do(node, "GET", "/v1/flotilla/summary?search=b")["totals"]
    check(totals == {"services": 3, "failing": 1, "degraded": 1, "passing": 1, "instances": {"passing": 1, "warning": 1, "critical": 1}}, totals)
    for query in ("limit=501", "limit=x", "offset=-1", "state=failing,well"):
        check(request(node, "GET", f"/v1/flotilla/summary?{query}").status == 400, query)
    check(node.stop() == 0, "it ends well")
    node.start()
    again = wait_until("they are counted after a start", lambda: (got := do(node, "GET", "/v1/flotilla/summary"))["matching"] == 6 and got)
    check([row["since"] for row in again["services"]] == [None] * 6, f"since when is not made up: {again}")


def a_cursor_keeps_what_was_not_reported():
    one, two, _ = shared(3).nodes
    poller = Poller(one, "keys", "routes")
    before = poller.cursor
    check(poller.poll("50ms") == [], "the wait is over")
    check(poller.cursor == before, "it moves only for what is reported: another edge may know more")
    do(one, "PUT", "/v1/kv/b", "1")
    poller.topics = ["routes"]
    check(poller.poll("0s") == [], "a key is no route")
    poller.topics = ["routes", "keys"]
    check(poller.poll() == ["keys"] and poller.poll("0s") == [], f"once: {poller.answer}")
    Poller(two, "keys", "routes")
    ahead = "-".join([poller.cursor.split("-")[0]] + [str(2 ** 63)] * len(TOPICS))
    for node, cursor in ((two, do(one, "GET", "/v1/flotilla/feed")["cursor"]), (one, ""), (one, "x"), (one, "1-2"), (one, "-" * 30), (one, ahead)):
        check(do(node, "GET", f"/v1/flotilla/feed?after={cursor}")["changed"] == TOPICS, f"{cursor} is no cursor there")


def no_change_is_missed_from_edge_to_edge():
    """Each change is the last one until it is seen, while another topic ends the polls."""
    one = shared(3).nodes[0]
    pollers, seen, over = [Poller(one, "keys", "routes") for _ in range(8)], threading.Semaphore(0), threading.Event()

    def write():
        for number in range(40):
            do(one, "PUT", "/v1/flotilla/routes/busy", {"match": f"/busy/{number}", "to": "cart"})
            do(one, "PUT", "/v1/kv/n", str(number))
            seen.acquire()
        over.set()
        do(one, "PUT", "/v1/kv/over", "")

    threading.Thread(target=write, daemon=True).start()
    cursor, value, turn = pollers[0].cursor, None, 0
    while not over.is_set():
        poller, turn = pollers[turn % len(pollers)], turn + 1
        poller.cursor = cursor
        changed, cursor = poller.poll(), poller.cursor
        check(changed, f"nothing after {value}")
        if "keys" in changed and (answer := request(one, "GET", "/v1/kv/n?raw&stale")).status == 200 and answer.body != value:
            value = answer.body
            seen.release()


def a_snapshot_that_is_installed_changes_everything():
    cluster = shared(3)
    one, two, three = cluster.nodes
    poller = Poller(three, "tree")
    cluster.cut(three)
    for node in (one, two):  # until then entries wait in the connection
        wait_until("it has given the other up", lambda n=node: any(row["id"] == 3 and not row["connected"] for row in n.wait_status()["members"]))
    register(one, "missed", "missed", 80)

    def is_cut(node):
        """A backup makes its node write a snapshot."""
        do(node, "PUT", "/v1/kv/cut", "again")
        request(node, "GET", "/v1/snapshot?format=flotilla")
        return node.wait_status()["indices"]["first"] > three.wait_status()["indices"]["last"] + 1

    for node in (one, two):
        wait_until("its log is too short for the other", lambda n=node: is_cut(n))
    cluster.cut()
    check(poller.poll() == ["tree"], poller.answer)
    wait_until("the summary has what came with it", lambda: counted(three, "missed"))
    wait_until("it came as a snapshot", lambda: "snapshot_installed" in three.log())


def it_needs_no_leader():
    one, two, three = shared(3).nodes
    check_notified(one, "cluster", lambda: (two.kill(), three.kill()))
    wait_until("it knows no leader", lambda: one.status()["leader"] is None)
    follow(one, "services", "/v1/flotilla/services?stale", lambda got: "soft" in [service["name"].lower() for service in got["services"]],
           lambda: eureka_rig.EurekaClient(one.eureka).register(eureka_rig.instance("soft", "s1")))
    Poller(one, "keys").send()
    check(one.stop() == 0, "who waits does not keep it from ending well")


def what_is_no_topic_is_refused():
    node = shared(1).nodes[0]
    for query, says in (("topics=keys,key", ", ".join(TOPICS)), ("topics=", "cluster"), ("wait=soon", "30s")):
        answer = request(node, "GET", f"/v1/flotilla/feed?{query}")
        check((answer.status, answer.json()["reason"]) == (400, "bad_input") and says in answer.json()["error"], answer.text())


def an_edge_that_begins_to_follow_knows_nothing_of_before():
    """The cursor is made up to be another edge's, which has reported the topic."""
    node = shared(1).nodes[0]
    process, *times = do(node, "GET", "/v1/flotilla/feed?topics=keys")["cursor"].split("-")
    cursor = "-".join([process] + [times[TOPICS.index("keys")]] * len(TOPICS))
    check(do(node, "GET", f"/v1/flotilla/feed?topics=fleet&after={cursor}&wait=0s")["changed"] == ["fleet"], "it may have changed meanwhile")


def a_restored_directory_does_not_repeat_the_process_id_in_cursors():
    """Both processes have the same storage ID and boot count."""
    with rig.Cluster(PROGRAM, 1) as cluster:
        (node,), copy, ids = cluster.nodes, cluster.root / "copy", set()
        check(node.stop() == 0, "the node stops")
        node.directory.rename(copy)
        for _ in range(2):
            shutil.copytree(copy, node.directory, ignore=shutil.ignore_patterns("*.sock"))
            node.start()
            node.wait_status()
            ids.add(do(node, "GET", "/v1/flotilla/feed?topics=keys")["cursor"].split("-")[0])
            node.kill()
            shutil.rmtree(node.directory)
        check(len(ids) == 2, f"both processes have the ID {ids}")


def those_who_wait_are_counted():
    node = shared(1).nodes[0]
    resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)
    poller, answered = Poller(node, "routes"), select.poll()
    target = f"/v1/flotilla/feed?topics=routes&after={poller.cursor}"
    with contextlib.ExitStack() as stack:
        crowd = {s.fileno(): s for s in (stack.enter_context(socket.create_connection(("127.0.0.1", node.http), 60)) for _ in range(WAITS_MAX + 1))}
        for one in crowd.values():
            one.sendall(f"GET {target}&wait=5m HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".encode())
            answered.register(one, select.POLLIN)
        (refused, _), = answered.poll(60_000)
        check(crowd.pop(refused).recv(4096).startswith(b"HTTP/1.1 429"), "one is too many")
        crowd.popitem()[1].close()
        wait_until("who has left makes room", lambda: request(node, "GET", f"{target}&wait=1ms").status == 200)
        do(node, "PUT", "/v1/flotilla/routes/a", {"match": "/a", "to": "a"})
        check(all(b'"changed":["routes"]' in one.recv(4096) for one in crowd.values()), "all are told")


def a_restore_changes_everything():
    cluster = shared(1)
    node, path = cluster.nodes[0], cluster.root / "backup"
    run("snapshot", "save", path, "--addr", f"127.0.0.1:{node.http}")
    register(node, "later", "later", 80)
    wait_until("it is counted", lambda: counted(node, "later"))
    check_notified(node, "tree", lambda: run("snapshot", "restore", path, "--addr", f"127.0.0.1:{node.http}"))
    wait_until("it is counted no more", lambda: do(node, "GET", "/v1/flotilla/summary?search=later")["matching"] == 0)


def tokens_receive_changes_of_what_they_may_read():
    node = shared(1).nodes[0]
    root = do(node, "PUT", "/v1/acl/bootstrap")["SecretID"]
    policy = do(node, "PUT", "/v1/acl/policy", {"Name": "p", "Rules": 'gateway = "read" key_prefix "a" { policy = "read" } service "Mine" { policy = "read" }'}, root)
    token = do(node, "PUT", "/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]}, root)
    nobody = do(node, "GET", "/v1/flotilla/feed")
    check((nobody["changed"], nobody["denied"]) == ([], TOPICS) and set(nobody["cursor"].split("-")[1:]) == {"0"}, nobody)
    check(do(node, "GET", "/v1/flotilla/feed", token=root)["changed"] == TOPICS, "the first token hears of all")
    for name in ("MINE", "mine-not"):
        register(node, name, name, 80, token=root)
    wait_until("both are counted", lambda: do(node, "GET", "/v1/flotilla/summary?search=mine", token=root)["matching"] == 2)
    for secret, names in ((token["SecretID"], ["MINE"]), (None, [])):
        got = do(node, "GET", "/v1/flotilla/summary", token=secret)
        check([row["name"] for row in got["services"]] == names and got["totals"]["services"] == got["totals"]["instances"]["passing"] == len(names), got)
    poller = Poller(node, "keys", "routes", token=token["SecretID"])
    poller.send()
    do(node, "PUT", "/v1/kv/b", "1", root)
    do(node, "PUT", "/v1/flotilla/routes/b", {"match": "/b", "to": "b"}, root)
    check(poller.hear() == ["routes"] and poller.answer["denied"] == ["keys"], poller.answer)
    poller.send()
    do(node, "DELETE", f"/v1/acl/token/{token['AccessorID']}", token=root)
    do(node, "PUT", "/v1/flotilla/routes/c", {"match": "/c", "to": "c"}, root)
    check(poller.hear() == 403, f"it has ended while it waited: {poller.answer}")


CASES = [each_topic_reports_the_changes_that_it_covers, changes_outside_the_tables_are_reported_once_readable, the_summary_follows_every_protocol,
         a_cursor_keeps_what_was_not_reported, no_change_is_missed_from_edge_to_edge, a_snapshot_that_is_installed_changes_everything, it_needs_no_leader,
         the_summary_is_filtered_and_paged, what_is_no_topic_is_refused, an_edge_that_begins_to_follow_knows_nothing_of_before, those_who_wait_are_counted,
         a_restore_changes_everything, tokens_receive_changes_of_what_they_may_read, a_restored_directory_does_not_repeat_the_process_id_in_cursors]

if __name__ == "__main__":
    with STACK:
        sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES))
