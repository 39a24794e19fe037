#!/usr/bin/env python3
"""Instances of the other protocols as znodes, for Curator's clients.

curator_mirror_test.py FLOTILLA FOLDER: prints TAP. FOLDER: where the Java client is made. Three nodes.
"""

import json
import pathlib
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "zookeeper"))
import eureka_rig  # noqa: E402
import jute  # noqa: E402
import rig  # noqa: E402
import zookeeper_rig  # noqa: E402
import zookeeper_test  # noqa: E402
from follower import Follower  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
FOLDER = pathlib.Path(sys.argv[2])
NO_AUTH, EPHEMERAL = -102, 1


def switch(dialect, root, node=None):
    answer = rig.ask((node or A).http, "PUT", f"/v1/flotilla/settings/zookeeper.mirror.{dialect}", json.dumps({"value": root}))
    check(answer.status == 200, answer.text())


def agent(node, path, body=None):
    answer = rig.ask(node.http, "PUT", f"/v1/agent/{path}", body and json.dumps(body))
    check(answer.status == 200, f"{path}: {answer.text()}")


def register(node, name, id_, port, **more):
    agent(node, "service/register", {"Name": name, "ID": id_, "Address": "127.0.0.5", "Port": port, **more})


def link(node):
    made = jute.Link(node.zookeeper)
    made.connect()
    return made


def children(zk, path):
    reply = zk.call("children", path, False)
    return sorted(reply.body[0]) if reply.error == 0 else []


def become(zk, path, names):
    wait_until(f"{path} has {names[:5]}", lambda: children(zk, path) == sorted(names))


def nothing_is_there_until_a_root_is_named_and_nobody_changes_it():
    zk = link(B)
    register(A, "Orders", "o1", 81, Meta={"zone": 'a"b'})
    register(A, "Orders", "o/2", 82, Meta={"secure": "true"})
    register(A, "Orders", "down", 83, Check={"TTL": "1h"})
    register(A, "Orders", "portless", 0)
    check(zk.call("sync", "/") and children(zk, "/") == ["zookeeper"], "off by default")
    switch("spring", "/services")
    become(zk, "/services/Orders", ["o1", "o%2F2"])
    data, stat = zk.call("get", "/services/Orders/o1", False).body
    check(json.loads(data)["payload"]["metadata"] == {"zone": 'a"b', "instance_status": "UP"} and stat.owner != 0, f"{data} {stat}")
    path = "/services/Orders/o1"
    for request in (("delete", path, -1), ("set", path, b"x", -1), ("set_acl", path, jute.OPEN, -1), ("create", path + "/x", b"", jute.OPEN, 0)):
        check(zk.call(*request).error == NO_AUTH, f"{request}")
    thief = jute.Link(B.zookeeper)
    check(thief.connect(session=stat.owner).session == 0, "its owner is no session")
    rows = rig.ask(B.http, "GET", "/v1/flotilla/services").text()
    check("/services/Orders" not in rows, f"it is not read back: {rows}")


def curator_finds_them_follows_their_health_and_is_found():
    java = zookeeper_test.java(FOLDER, "CuratorFollower", "ZookeeperInstance")
    secure, first, down = "o%2F2 https://127.0.0.5:82", "o1 http://127.0.0.5:81", "down http://127.0.0.5:83"
    with Follower([*java, f"127.0.0.1:{C.zookeeper}", "spring", "/services", "Orders"]) as follower:
        follower.until(f"asked [{secure} UP, {first} UP]")
        rows = rig.ask(B.http, "GET", "/v1/health/service/follower?passing&consistent").json()
        check([(row["Service"]["Address"], row["Service"]["Port"]) for row in rows] == [("127.0.0.6", 86)], f"by Consul: {rows}")
        rows = eureka_rig.instances_of(eureka_rig.EurekaClient(EUREKA).listed("/vips/follower")).values()
        check([(row["ipAddr"], row["port"]["$"], row["status"]) for row in rows] == [("127.0.0.6", 86, "UP")], f"by Eureka: {rows}")
        agent(A, "check/pass/service:down")
        follower.until(f"[{down} UP, {secure} UP, {first} UP]")
        agent(A, "service/maintenance/o1?enable=true")
        agent(A, "service/deregister/down")
        follower.until(f"[{secure} UP]")
    switch("plain", "/a/b")
    register(A, "Orders", "six", 84, Address="fd00::1")
    become(link(C), "/a/b/Orders", ["o%2F2", "six"])
    with Follower([*java, f"127.0.0.1:{C.zookeeper}", "plain", "/a/b", "Orders"]) as follower:
        follower.until(f"asked [{secure}, six http://[fd00::1]:84]")


def eurekas_instances_are_there_while_they_are_up():
    zk, client, path = link(C), eureka_rig.EurekaClient(EUREKA), "/apps/BILLING/host:billing:88"
    client.register(eureka_rig.instance("billing", "host:billing:88", 88))
    become(zk, "/services/billing", ["host:billing:88"])
    found = json.loads(zk.call("get", "/services/billing/host:billing:88", True).body[0])
    check((found["name"], found["address"], found["port"]) == ("billing", "127.0.0.1", 88), f"{found}")
    client.done("PUT", path + "/metadata?zone=b")
    check(zk.hear().type == 3, "its data follows")
    client.done("PUT", path + "/status?value=OUT_OF_SERVICE")
    become(zk, "/services/billing", [])
    client.done("DELETE", path + "/status?value=UP")
    become(zk, "/services/billing", ["host:billing:88"])
    client.done("DELETE", path)
    become(zk, "/services/billing", [])


def dubbo_gets_those_that_it_can_call():
    zk = link(C)
    register(A, "shop", "s1", 20880, Meta={"dubbo.metadata.revision": "1"})
    switch("dubbo", "/apps")
    become(zk, "/apps", ["shop"])
    payload = json.loads(zk.call("get", "/apps/shop/s1", False).body[0])["payload"]
    check(payload == {"@class": "org.apache.dubbo.registry.zookeeper.ZookeeperInstance", "id": "s1", "name": "shop",
                      "metadata": {"dubbo.metadata.revision": "1"}}, f"{payload}")


def a_process_that_has_its_own_node_gets_no_second_one():
    zk = link(C)
    register(A, "both", "by-consul", 85)
    register(B, "both", "twin", 86)
    register(C, "both", "twin", 87)
    become(zk, "/services/both", ["by-consul", "twin", "twin@3"])
    own = json.dumps({"name": "both", "id": "own", "address": "127.0.0.5", "port": 85, "payload": None}).encode()
    check(zk.call("create", "/services/both/own", own, jute.OPEN, EPHEMERAL).error == 0, "clients register beside them")
    become(zk, "/services/both", ["own", "twin", "twin@3"])
    zk.call("close")
    become(link(C), "/services/both", ["by-consul", "twin", "twin@3"])


def a_service_with_a_dubbo_znode_gets_no_spring_znodes():
    zk = link(C)
    register(A, "tax", "web", 88)
    become(zk, "/services/tax", ["web"])
    payload = {"@class": "org.apache.dubbo.registry.zookeeper.ZookeeperInstance", "metadata": {"dubbo.metadata.revision": "1"}}
    own = json.dumps({"name": "tax", "id": "own", "address": "127.0.0.5", "port": 20880, "payload": payload}).encode()
    check(zk.call("create", "/services/tax/own", own, jute.OPEN, EPHEMERAL).error == 0, "the provider registers")
    become(zk, "/services/tax", ["own"])
    zk.call("close")
    become(link(C), "/services/tax", ["web"])


def they_follow_at_once():
    zk, times = link(C), []
    for i in range(20):
        zk.call("exists", f"/services/quick/q{i}", True)
        register(CLUSTER.nodes[i % 3], "quick", f"q{i}", 1000 + i)
        began = time.monotonic()
        check(zk.hear() == (1, 3, f"/services/quick/q{i}"), "it is made")
        times.append(time.monotonic() - began)
    print(f"# from the answer to the watch: median {statistics.median(times) * 1000:.0f} ms, longest {max(times) * 1000:.0f} ms")
    check(statistics.median(times) < 0.5, "not by the look at everything, which comes after seconds")


def they_outlive_the_leader_and_go_with_the_setting():
    names = [f"m{i}" for i in range(300)]
    switch("plain", "")
    for i, name in enumerate(names):
        register(A, "many", name, 2000 + i, Check={"TTL": "1h", "Status": "passing"})  # so that it counts when A is dead
    leader = CLUSTER.wait_leader()
    alive = next(node for node in CLUSTER.nodes if node is not leader)
    become(link(alive), "/services/many", names)
    before = link(alive).call("exists", "/services/many/m7", False).body
    leader.kill()
    wait_until("it takes writes", lambda: alive.put("k", b"v"))
    register(alive, "many", "late", 1999)
    zk = link(alive)
    become(zk, "/services/many", [*names, "late"])
    check(zk.call("exists", "/services/many/m7", False).body == before, "the others were not touched")
    switch("plain", "/moved", alive)
    switch("spring", "", alive)
    become(zk, "/moved/many", [*names, "late"])
    become(zk, "/services/many", [])
    switch("plain", "", alive)
    for folder in ("/moved/many", "/moved/Orders", "/services/Orders", "/a/b/Orders"):
        become(zk, folder, [])


with zookeeper_rig.Cluster(PROGRAM, start=False) as CLUSTER:
    A, B, C = CLUSTER.nodes
    EUREKA = rig.free_ports(1)[0]
    B.more["eureka"] = f"127.0.0.1:{EUREKA}"
    for one in CLUSTER.nodes:
        one.start()
    CLUSTER.wait_ready()
    CLUSTER.wait_settled()
    STATUS = rig.run_cases([
        nothing_is_there_until_a_root_is_named_and_nobody_changes_it,
        curator_finds_them_follows_their_health_and_is_found,
        eurekas_instances_are_there_while_they_are_up,
        dubbo_gets_those_that_it_can_call,
        a_process_that_has_its_own_node_gets_no_second_one,
        a_service_with_a_dubbo_znode_gets_no_spring_znodes,
        they_follow_at_once,
        they_outlive_the_leader_and_go_with_the_setting,
    ])
sys.exit(STATUS)
