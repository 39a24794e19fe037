#!/usr/bin/env python3
"""One registry for the three protocols, AP or CP per service, also while the cluster is cut in two.

registry_test.py FLOTILLA [CASE...]: prints TAP. Standard library only. Three nodes, shared by the cases; each has services of its own.
"""

import concurrent.futures
import contextlib
import json
import pathlib
import subprocess
import sys
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import eureka_rig  # noqa: E402
import jute  # noqa: E402
import rig  # noqa: E402
import upstream  # noqa: E402
from assertions import equal  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
SIDES, EPHEMERAL, NODE_EXISTS = 8, 1, -110


class Cluster(eureka_rig.Cluster):
    """With ZooKeeper's port, too, and a file that cuts it."""

    def lay_out(self):
        super().lay_out()
        self.cuts = self.root / "cuts"
        self.cuts.write_bytes(bytes(SIDES))
        for node, port in zip(self.nodes, rig.free_ports(self.size)):
            node.zookeeper = port
            node.more = {"zookeeper": f"127.0.0.1:{port}", "dev_cuts": self.cuts}

    def part(self, *alone):
        with open(self.cuts, "r+b") as file:
            file.write(bytes(1 if number in [node.number for node in alone] else 0 for number in range(SIDES)))

    def wait_whole(self):
        for node in self.nodes:
            wait_until("all hear each other", lambda node=node: side(node) == "whole")
            self.wait_caught_up(node)

    @contextlib.contextmanager
    def cut(self, alone):
        self.part(alone)
        try:
            for node in self.nodes:
                wait_until("each knows its side", lambda node=node: side(node) == ("minority" if node is alone else "majority"))
            wait_until("the others have a leader", lambda: any(node.leads() for node in self.nodes if node is not alone))
            yield [node for node in self.nodes if node is not alone]
        finally:
            self.part()
            self.wait_whole()


cluster = None


def consul(node, method, path, body=None, status=200):
    answer = rig.ask(node.http, method, f"/v1/{path}", None if body is None else json.dumps(body))
    check(status in (None, answer.status), f"{method} {path} at n{node.number}: {answer.status} {answer.text()}")
    return answer


def consistency(answer):
    kind, *rest = answer.headers["X-Flotilla-Consistency"].split("; ")
    return {"kind": kind, **dict(part.split("=") for part in rest)}


def side(node):
    return consistency(consul(node, "GET", "catalog/services?stale"))["side"]


def kind(node, service):
    return consistency(consul(node, "GET", f"health/service/{service}?stale"))["kind"]


def set_mode(node, service, mode):
    consul(node, "PUT", f"flotilla/services/{service}/mode", {"mode": mode})
    for other in cluster.nodes:
        consul(other, "GET", "catalog/services?consistent")


def register(node, service, name, port, status=200, **more):
    return consul(node, "PUT", "agent/service/register", {"Name": service, "ID": name, "Address": "127.0.0.1", "Port": port, **more}, status)


def with_ttl(ttl="1h", **more):
    return {"Check": {"TTL": ttl, "Status": "passing", **more}}


def by_consul(node, service, query="&passing"):
    return sorted(row["Service"]["Port"] for row in consul(node, "GET", f"health/service/{service}?stale{query}").json())


def by_eureka(node, service):
    answer = node.eureka_client.request("GET", f"/apps/{service}")
    found = answer.json()["application"]["instance"] if answer.status == 200 else []
    return sorted(one["port"]["$"] for one in found if one["status"] == "UP")


def by_gateway(node, service):
    response = rig.ask(node.http, "POST", "/v1/flotilla/explain", f"GET / HTTP/1.1\r\nHost: {service}\r\n\r\n").json()
    found = response["services"][0]["instances"] if response.get("services") else []
    return sorted(int(one["address"].split(":")[1]) for one in found if one["passes_checks"])


def all_show(service, ports, nodes=None):
    for node in nodes or cluster.nodes:
        for reader in (by_consul, by_eureka, by_gateway):
            wait_until(f"{reader.__name__} of n{node.number} shows {ports} of {service}",
                       lambda node=node, reader=reader: reader(node, service) == ports)


def has_been_late():
    return any(line.startswith("flotilla_soft_late_members_total ") and not line.endswith(" 0")
               for node in cluster.nodes for line in rig.ask(node.http, "GET", "/metrics").text().splitlines())


def all_show_at_once(read, wanted, nodes=None):
    """An acknowledged AP write is visible at every node, except a node that is counted as more than half a second late."""
    for node in nodes or cluster.nodes:
        if (seen := read(node)) != wanted:
            wait_until(f"n{node.number} is counted as late, since it showed {seen} instead of {wanted}", has_been_late, 5)
            wait_until(f"n{node.number} shows {wanted}", lambda node=node: read(node) == wanted)


def outputs(node, service):
    return [found["Output"] for found in consul(node, "GET", f"health/checks/{service}?stale").json()]


def in_znode(node, service, name, port):
    link = jute.Link(node.zookeeper)
    link.connect(30000)
    for path in ("/services", f"/services/{service}"):
        link.call("create", path, b"", jute.OPEN, 0)
    document = json.dumps({"name": service, "id": name, "address": "127.0.0.1", "port": port}).encode()
    equal(link.call("create", f"/services/{service}/{name}", document, jute.OPEN, EPHEMERAL).error, 0)
    return link


# ---- one registry --------------------------------------------------------------------------------------------------------

def every_protocol_and_the_gateway_show_the_same_set():
    one, two, three = cluster.nodes
    equal(consistency(register(one, "trio", "c", 7001))["kind"], "CP")
    equal(consistency(two.eureka_client.register(eureka_rig.instance("trio", "e", 7002)))["kind"], "AP")
    all_show_at_once(lambda node: 7002 in by_consul(node, "trio"), True)
    link = in_znode(three, "trio", "z", 7003)
    all_show("trio", [7001, 7002, 7003])
    equal(kind(one, "trio"), "AP+CP")
    link.call("close")
    two.eureka_client.register(eureka_rig.instance("trio", "e", 7002, status="STARTING", lastDirtyTimestamp=eureka_rig.DIRTY + 1))
    all_show("trio", [7001])
    equal(outputs(three, "trio"), ["STARTING"])


def a_process_that_is_there_twice_is_shown_once_and_has_one_override():
    one, two, three = cluster.nodes
    register(one, "twice", "by-consul", 7001)
    two.eureka_client.register(eureka_rig.instance("twice", "by-eureka", 7001))
    link = in_znode(three, "twice", "z", 7001)
    all_show("twice", [7001])
    equal(consul(two, "GET", "catalog/service/twice").json()[0]["ServiceID"], "by-consul")
    equal(list(eureka_rig.instances_of(one.eureka_client.listed("/vips/twice"))), [("TWICE", "by-eureka")])
    consul(three, "PUT", "agent/service/maintenance/by-consul?enable=true")
    all_show("twice", [])
    consul(one, "PUT", "agent/service/deregister/by-consul")
    two.eureka_client.done("DELETE", "/apps/TWICE/by-eureka")
    wait_until("the znode's is left", lambda: by_consul(one, "twice", "") == [7001])
    all_show("twice", [])
    consul(one, "PUT", "agent/service/maintenance/%2Fservices%2Ftwice%2Fz?enable=false")
    all_show("twice", [7001])
    link.call("close")


def a_ghost_gives_way_to_who_has_its_port_now():
    one, two, _ = cluster.nodes
    for name in ("old", "new"):
        one.eureka_client.register(eureka_rig.instance("ghost", name, 7001))
    all_show_at_once(lambda node: [row["ServiceID"] for row in consul(node, "GET", "catalog/service/ghost").json()], ["new"])
    equal(by_eureka(two, "ghost"), [7001, 7001])  # its own clients get back what they have put there


def services_of_eureka_may_share_an_id():
    one, two, _ = cluster.nodes
    for service in ("left", "right"):
        one.eureka_client.register(eureka_rig.instance(service, "host", 7001))
    all_show_at_once(lambda node: (by_consul(node, "left"), by_consul(node, "right")), ([7001], [7001]))
    two.eureka_client.done("DELETE", "/apps/LEFT/host")
    all_show_at_once(lambda node: (by_consul(node, "left"), by_consul(node, "right")), ([], [7001]))


def a_named_instance_that_is_deregistered_twice_at_once_leaves_its_namesake():
    one, two, _ = cluster.nodes
    register(two, "spared", "twice", 7002)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        for _ in range(5):
            register(one, "meant", "twice", 7001)
            list(pool.map(lambda _: consul(one, "PUT", "agent/service/deregister/twice?service=meant&node=n1", status=None), range(4)))
            equal(by_consul(one, "spared"), [7002])
    consul(two, "PUT", "agent/service/deregister/twice?service=100%&node=n1", status=400)
    equal((by_consul(one, "meant"), by_consul(one, "spared")), ([], [7002]))


def dubbo_registers(link, port, started):
    """What Dubbo 3 writes for a provider of two interfaces: a URL for each, and its application. A node that is there already it
    takes for that of its last session."""
    nodes = {}
    for interface in ("com.shop.Cart", "com.shop.Orders"):
        url = (f"tri://127.0.0.1:{port}/{interface}?application=shop-provider&deprecated=false&dubbo=2.0.2&dynamic=true&generic=false"
               f"&interface={interface}&methods=find,place&release=3.3.6&side=provider&timestamp={started}")
        nodes[f"/dubbo/{interface}/providers/{urllib.parse.quote_plus(url)}"] = b"127.0.0.1"
    place = {"name": "shop-provider", "id": f"127.0.0.1:{port}"}
    metadata = {"dubbo.endpoints": json.dumps([{"port": port, "protocol": "tri"}]), "dubbo.metadata.revision": "5c0d", "timestamp": str(started)}
    nodes[f"/services/shop-provider/127.0.0.1:{port}"] = json.dumps({
        **place, "address": "127.0.0.1", "port": port, "sslPort": None, "registrationTimeUTC": started, "serviceType": "DYNAMIC", "uriSpec": None,
        "payload": {"@class": "org.apache.dubbo.registry.zookeeper.ZookeeperInstance", **place, "metadata": metadata}}).encode()
    for path, data in nodes.items():
        for end in range(2, path.count("/") + 1):
            link.call("create", "/".join(path.split("/")[:end]), b"127.0.0.1", jute.OPEN, 0)
        if link.call("create", path, data, jute.OPEN, EPHEMERAL).error == NODE_EXISTS:
            equal([link.call("delete", path, -1).error, link.call("create", path, data, jute.OPEN, EPHEMERAL).error], [0, 0])


def a_provider_of_dubbo_is_one_instance_also_beside_its_last_session():
    old, new = (jute.Link(node.zookeeper) for node in cluster.nodes[:2])
    for started, link in enumerate((old, new)):
        link.connect(30000)
        dubbo_registers(link, 20880, 1700000000000 + started)
        all_show("shop-provider", [20880])
    old.call("close")
    for node in cluster.nodes:
        equal([row["ServiceTags"] for row in consul(node, "GET", "catalog/service/shop-provider?consistent").json()], [["dubbo", "http"]])
        equal(by_eureka(node, "shop-provider"), [20880])
    new.call("close")
    all_show("shop-provider", [])


def a_program_behind_a_balancer_is_one_instance_and_needs_no_node_in_particular():
    *others, last = cluster.nodes
    services = ("roaming", "roaming-ap")
    set_mode(last, "roaming-ap", "AP")
    for node in cluster.nodes:
        for service in services:
            register(node, service, service, 7001, **with_ttl())
    for service in services:
        register(last, service, f"{service}-zombie", 7002, **with_ttl())
        all_show(service, [7001, 7002])
    last.kill()
    try:
        wait_until("the others take writes", lambda: consul(others[0], "PUT", "kv/roaming", 1, None).status == 200)
        for service in services:
            consul(others[0], "PUT", f"agent/service/deregister/{service}-zombie")
            wait_until("a heartbeat is taken", lambda at=service: consul(others[1], "PUT", f"agent/check/pass/service:{at}?note=here", None, None)
                       and outputs(others[0], at) == ["here"])
            all_show(service, [7001], others)
    finally:
        last.start()
        cluster.wait_whole()
    for service in services:
        all_show(service, [7001])


def who_waits_for_a_large_service_is_woken_by_no_other():
    """Above 682 instances Consul watches whole tables."""
    one, two, _ = cluster.nodes
    one.eureka_client.register_all([eureka_rig.instance("large", str(number), 1 + number) for number in range(700)])
    index = consul(one, "GET", "health/service/large").headers["X-Consul-Index"]
    register(one, "slight", "slight", 7001, **with_ttl())
    one.eureka_client.register(eureka_rig.instance("slight", "0", 7002))
    equal(consul(one, "GET", "health/service/large").headers["X-Consul-Index"], index)
    one.eureka_client.done("DELETE", "/apps/LARGE/0")
    all_show("large", list(range(2, 701)), [two])
    one.eureka_client.batch([eureka_rig.change("Cancel", eureka_rig.instance("large", str(number))) for number in range(1, 700)])


def who_waits_is_woken_by_its_own_service_alone():
    one, two, _ = cluster.nodes
    one.eureka_client.register(eureka_rig.instance("awaited", "a", 7001))
    all_show_at_once(lambda node: by_consul(node, "awaited"), [7001])
    index = int(consul(two, "GET", "health/service/awaited").headers["X-Consul-Index"])
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(consul, two, "GET", f"health/service/awaited?index={index}&wait=1m")
        one.eureka_client.register(eureka_rig.instance("another", "a", 7001))
        equal(one.eureka_client.beat("AWAITED", "a").status, 200)
        equal(int(consul(two, "GET", "health/service/awaited").headers["X-Consul-Index"]), index)
        one.eureka_client.register(eureka_rig.instance("awaited", "b", 7002))
        answer = waiting.result()
    equal(len(answer.json()), 2)
    check(int(answer.headers["X-Consul-Index"]) > index, "the index has risen")
    # One that this node has not told, as after a change of nodes, is answered at once.
    consul(two, "GET", f"health/service/awaited?index={2 * index}&wait=10m")


# ---- modes ---------------------------------------------------------------------------------------------------------------

def commands_mean_the_same_for_an_ap_service_and_stay_out_of_the_log():
    def instances(node):
        """The node of each instance, and the statuses of its checks."""
        return [(row["Node"]["Node"], sorted(found["Status"] for found in row["Checks"] if found["ServiceID"]))
                for row in consul(node, "GET", "health/service/soft?stale").json()]

    one, two, three = cluster.nodes
    set_mode(one, "soft", "AP")
    equal(consistency(register(one, "soft", "s", 7001, Check={"TTL": "1h"}))["kind"], "AP")
    all_show_at_once(instances, [("n1", ["critical"])])
    equal(by_consul(two, "soft"), [])
    consul(two, "PUT", "agent/check/pass/service:s?note=fine")
    all_show_at_once(lambda node: (by_consul(node, "soft"), outputs(node, "soft")), ([7001], ["fine"]))
    register(two, "soft", "s", 7001, Check={"TTL": "1h"})  # it moves, and keeps its status
    all_show_at_once(instances, [("n2", ["passing"])])
    equal(by_consul(one, "soft"), [7001])
    equal(list(consul(two, "GET", "agent/services").json()).count("s") + list(consul(one, "GET", "agent/services").json()).count("s"), 1)
    consul(three, "PUT", "agent/check/register", {"ID": "more", "Name": "more", "ServiceID": "s", "TTL": "1h"})
    all_show_at_once(lambda node: by_consul(node, "soft"), [])
    consul(one, "PUT", "agent/check/deregister/more")
    all_show_at_once(lambda node: by_consul(node, "soft"), [7001])
    consul(one, "PUT", "agent/service/maintenance/s?enable=true&reason=night")
    all_show_at_once(instances, [("n2", ["critical", "passing"])])
    equal(two.eureka_client.request("GET", "/apps/soft").json()["application"]["instance"][0]["overriddenStatus"], "OUT_OF_SERVICE")
    consul(three, "PUT", "agent/service/deregister/s")
    all_show_at_once(instances, [])
    dump = subprocess.run([PROGRAM, "wal", "dump", "--data", one.directory], capture_output=True, text=True, timeout=60).stdout
    check("service_mode" in dump and "service_" not in dump.rpartition("service_mode")[2], "nothing of it is in the log")


def an_ap_instance_that_stays_critical_is_reaped():
    one, two, _ = cluster.nodes
    set_mode(one, "reaped", "AP")
    consul(one, "PUT", "flotilla/settings/checks.deregister_min_ms", {"value": "100"})
    register(one, "reaped", "r", 7001, **with_ttl("300ms", DeregisterCriticalServiceAfter="3s"))
    wait_until("its TTL ends", lambda: any(text.startswith("TTL expired") for text in outputs(two, "reaped")))
    wait_until("it goes", lambda: by_consul(two, "reaped", "") == [])


def a_mode_changes_while_nobody_misses_an_instance():
    one, two, three = cluster.nodes
    ports = list(range(7000, 7040))
    for port in ports[:20]:
        register(cluster.nodes[port % 3], "moving", f"c{port}", port, Check={"TTL": "1h"})
        consul(cluster.nodes[port % 3], "PUT", f"agent/check/pass/service:c{port}")
    one.eureka_client.register_all([eureka_rig.instance("moving", f"e{port}", port) for port in ports[20:]])
    consul(two, "PUT", "agent/service/maintenance/c7000?enable=true")
    all_show("moving", ports[1:])

    def has_moved(mode):
        for node in cluster.nodes:
            equal(by_consul(node, "moving"), ports[1:])
        return all(kind(node, "moving") == mode for node in cluster.nodes)

    for mode in ("AP", "CP", "AP"):
        set_mode(three, "moving", mode)
        wait_until(f"all are {mode}", lambda mode=mode: has_moved(mode))
    for port in ports[:20]:
        consul(two, "PUT", f"agent/service/deregister/c{port}")
    for port in ports[20:]:
        two.eureka_client.done("DELETE", f"/apps/MOVING/e{port}")
    for node in cluster.nodes:
        wait_until("nothing is left in either map", lambda node=node: by_consul(node, "moving", "") == [])


def an_id_goes_to_a_service_of_the_other_mode():
    one, two, _ = cluster.nodes
    set_mode(one, "loose", "AP")
    for service, other in (("loose", "tight"), ("tight", "loose"), ("loose", "tight")):
        register(one, service, "swapped", 7001)
        equal((by_consul(one, service), by_consul(one, other)), ([7001], []))
    set_mode(one, "loose", "CP")
    wait_until("it has moved", lambda: by_consul(two, "loose") == [7001] and kind(two, "loose") == "CP")


def an_id_of_a_check_goes_to_who_registers_it_last():
    one, two, _ = cluster.nodes
    for service in ("ap-a", "ap-b"):
        set_mode(one, service, "AP")

    def holders():
        return [service for service in ("ap-a", "ap-b", "cp-c") if outputs(one, service)]

    for port, service in enumerate(("cp-c", "ap-a", "ap-b", "cp-c", "ap-b"), 7001):
        before = holders()
        register(one, service, service, port, **with_ttl(CheckID="shared"))
        for other in before:  # which makes that instance anew in the catalog
            register(one, other, other, 7000)
        equal(holders(), [service])
    consul(one, "PUT", "agent/check/register", {"ID": "shared", "Name": "of the node", "TTL": "1h"})
    register(one, "ap-b", "ap-b", 7000)
    equal(holders(), [])
    wait_until("n2 has the last write", lambda: (by_consul(two, "ap-a", ""), by_consul(two, "ap-b", "")) == ([7000], [7000]))
    consul(two, "PUT", "agent/check/register", {"ID": "shared", "Name": "again", "ServiceID": "ap-a", "TTL": "1h"})
    all_show_at_once(lambda node: len(outputs(node, "ap-a")), 1)
    consul(one, "PUT", "agent/check/deregister/shared")
    consul(one, "PUT", "agent/check/deregister/shared", status=404)


def what_is_removed_while_its_mode_changes_stays_away():
    leader = cluster.wait_leader()
    contacted = next(node for node in cluster.nodes if node is not leader)
    ports = range(7000, 7300)
    for mode in ("CP", "AP"):
        leader.eureka_client.register_all([eureka_rig.instance("leaving", f"e{port}", port) for port in ports])
        wait_until("all are at the node that removes them", lambda: len(by_consul(contacted, "leaving", "")) == len(ports))
        set_mode(leader, "leaving", mode)
        wait_until("the move begins", lambda mode=mode: mode in kind(leader, "leaving"), pause_s=0.001)
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda port: contacted.eureka_client.done("DELETE", f"/apps/LEAVING/e{port}"), ports))
        for node in cluster.nodes:
            wait_until("none has come back", lambda node=node: by_consul(node, "leaving", "") == [])


def what_is_changed_while_its_mode_changes_stays_so():
    leader = cluster.wait_leader()
    contacted = next(node for node in cluster.nodes if node is not leader)
    names = range(100)
    for name in names:
        register(contacted, "changing", f"m{name}", 7000 + name)
    for mode, first_port, enable in (("AP", 8000, "true"), ("CP", 9000, "true"), ("AP", 7000, "false"), ("CP", 8000, "true")):
        def change(name, first_port=first_port, enable=enable):
            if first_port != 9000:  # else that of the turn before must outlast the registration
                consul(contacted, "PUT", f"agent/service/maintenance/m{name}?enable={enable}")
            register(contacted, "changing", f"m{name}", first_port + name)

        set_mode(leader, "changing", mode)
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(change, names))
        ports = [first_port + name for name in names]
        for node in cluster.nodes:
            wait_until("all have moved, with what was changed", lambda node=node, mode=mode, ports=ports, enable=enable: (
                kind(node, "changing") == mode and by_consul(node, "changing", "") == ports
                and by_consul(node, "changing") == ([] if enable == "true" else ports)))


def a_backup_has_modes_and_what_is_cp():
    one, two, _ = cluster.nodes
    set_mode(one, "saved", "CP")
    one.eureka_client.register(eureka_rig.instance("saved", "before", 7001))
    one.eureka_client.register(eureka_rig.instance("unsaved", "before", 7001))
    backup = consul(one, "GET", "snapshot").body
    one.eureka_client.register(eureka_rig.instance("saved", "after", 7002))
    one.eureka_client.register(eureka_rig.instance("unsaved", "after", 7002))
    one.eureka_client.done("DELETE", "/apps/SAVED/before")
    one.eureka_client.done("DELETE", "/apps/UNSAVED/before")
    equal(rig.ask(two.http, "PUT", "/v1/snapshot", backup).status, 200)
    all_show("saved", [7001])
    all_show("unsaved", [7002])
    equal(consistency(two.eureka_client.beat("SAVED", "before"))["kind"], "CP")


def leases_of_a_cp_service_end_too():
    one, two, _ = cluster.nodes
    set_mode(one, "strict", "CP")
    for name, port, lease in (("a", 7001, 90), ("b", 7002, 90), ("brief", 7003, 1)):
        equal(consistency(two.eureka_client.register(eureka_rig.instance("strict", name, port, lease)))["kind"], "CP")
    for node in (two, one):  # the other one may not have heard of it yet
        wait_until("it goes", lambda node=node: by_consul(node, "strict", "") == [7001, 7002])
    equal(two.eureka_client.beat("STRICT", "brief").status, 404)


def half_of_a_service_is_kept_when_all_fall_silent():
    one, two, _ = cluster.nodes
    one.eureka_client.register_all([eureka_rig.instance("silent", f"s{port}", port, 1) for port in range(7000, 7010)])
    wait_until("all leases have ended", lambda: (texts := outputs(two, "silent")) and all("kept" in text for text in texts))
    equal(len(by_consul(two, "silent")), 5)
    name = consul(two, "GET", "catalog/service/silent").json()[0]["ServiceID"]
    equal(two.eureka_client.beat("SILENT", name).status, 200)
    wait_until("a heartbeat takes the mark away", lambda: "UP" in outputs(one, "silent"))
    one.eureka_client.register_all([eureka_rig.instance("silent", f"s{port}", port) for port in range(7010, 7015)])
    wait_until("half are there again, and none is kept", lambda: by_consul(two, "silent") == list(range(7010, 7015)), 15)


# ---- a cut ---------------------------------------------------------------------------------------------------------------

def both_sides_of_a_cut_go_on_and_agree_after_it():
    alone = cluster.wait_leader()
    app = upstream.Instance("probed", "p")
    set_mode(alone, "free", "AP")
    register(alone, "firm", "f", 7001, **with_ttl())
    register(alone, "free", "gone", 7009)
    register(alone, "probed", "p", app.port, Check={"HTTP": f"http://127.0.0.1:{app.port}/", "Interval": "100ms"})
    all_show("probed", [app.port])
    znode_owner = in_znode(next(node for node in cluster.nodes if node is not alone), "kept", "k", 7004)
    for service, port in (("kept", 7004), ("firm", 7001), ("free", 7009)):
        all_show(service, [port])
    with cluster.cut(alone) as others:
        all_show("kept", [7004])
        register(alone, "free", "small", 7001, **with_ttl())
        register(others[0], "free", "large", 7002, **with_ttl())
        consul(alone, "PUT", "agent/service/deregister/gone")
        alone.eureka_client.register(eureka_rig.instance("free", "spring", 7003))
        alone.eureka_client.done("PUT", "/apps/FREE/spring/status?value=OUT_OF_SERVICE")
        all_show("free", [7001], [alone])
        all_show_at_once(lambda node: by_consul(node, "free", ""), [7002, 7009], others)

        refusal = register(alone, "firm", "g", 7002, 500)
        equal(refusal.text(), "No cluster leader: this is a CP write, and this node cannot reach a quorum")
        check(refusal.headers["X-Flotilla-Reason"] == "no_leader" and int(consistency(refusal)["age"]) >= 1000, f"{refusal.headers}")
        equal((consistency(refusal)["kind"], consistency(refusal)["side"]), ("CP", "minority"))
        consul(alone, "PUT", "agent/service/maintenance/f?enable=true", status=500)
        consul(alone, "PUT", "agent/check/warn/service:f?note=alone")  # health is soft for all
        equal(outputs(alone, "firm"), ["alone"])
        consul(alone, "PUT", "agent/check/pass/unknown", status=404)
        equal(consistency(consul(alone, "GET", "health/service/firm?consistent", status=500))["side"], "minority")
        seen = consul(alone, "GET", "health/service/firm")
        equal(seen.headers["X-Consul-KnownLeader"], "false")
        check(int(consistency(seen)["age"]) >= 1000 and consistency(seen)["nodes"] == "1/3", f"{seen.headers}")

        app.status = 503
        all_show("probed", [])
        app.status = 200
        all_show("probed", [app.port])
    all_show("free", [7001, 7002])
    for node in cluster.nodes:
        wait_until("all of the small side is there",
                   lambda node=node: (by_consul(node, "free", ""), outputs(node, "firm")) == ([7001, 7002, 7003], ["alone"]))
    znode_owner.close()
    app.stop()


def a_service_that_becomes_cp_in_a_cut_loses_nothing_of_the_small_side():
    alone = cluster.nodes[2]
    set_mode(alone, "late", "AP")
    for name, port in (("changed", 7001), ("removed", 7002), ("resting", 7003)):
        register(alone, "late", name, port)
    register(cluster.nodes[0], "late", "twice", 7004)
    register(cluster.nodes[0], "late", "roams", 7006, Address="192.0.2.1")
    all_show("late", [7001, 7002, 7003, 7004, 7006])
    with cluster.cut(alone) as (one, two):
        register(alone, "late", "changed", 7011)
        consul(one, "PUT", "flotilla/services/late/mode", {"mode": "CP"})
        wait_until("the leader says whom it waits for", lambda: any("mode_waits" in node.log() for node in (one, two)))
        consul(alone, "PUT", "agent/service/deregister/removed")
        consul(alone, "PUT", "agent/service/maintenance/resting?enable=true")
        consul(two, "GET", "catalog/services?consistent")
        equal(consistency(register(two, "late", "twice", 7005))["kind"], "CP")
        register(two, "late", "roams", 7006, Address="192.0.2.1", Tags=["moved"])
        consul(one, "PUT", "agent/service/maintenance/twice?enable=true")  # not of its namesake, the only one in the log
        for name in ("added", "dropped"):
            consul(one, "PUT", "agent/check/register", {"ID": name, "Name": name, "ServiceID": "twice", "TTL": "1h"})
        consul(two, "PUT", "agent/check/register", {"ID": "dropped", "Name": "d", "ServiceID": "twice", "TTL": "1h", "Status": "passing"})
        consul(one, "PUT", "agent/check/deregister/dropped")
    for node in cluster.nodes:
        wait_until("all have moved", lambda node=node: kind(node, "late") == "CP")
        equal((by_consul(node, "late", ""), by_consul(node, "late")), ([7003, 7004, 7005, 7006, 7011], [7005, 7006, 7011]))
        equal(by_consul(node, "late", "&tag=moved"), [7006])
        checks = consul(node, "GET", "health/checks/late?stale").json()
        equal(sorted((one["Node"], one["CheckID"]) for one in checks if one["Type"] == "ttl"), [("n1", "added"), ("n2", "dropped")])


def mirrored_roots_follow_the_majority_in_a_cut_and_all_after_it():
    def mirrored(node):
        link = jute.Link(node.zookeeper)
        link.connect()
        reply = link.call("children", "/mirror/shown", False)
        link.call("close")
        return sorted(reply.body[0]) if reply.error == 0 else []

    alone = cluster.wait_leader()  # the mirror changes hands, too
    consul(alone, "PUT", "flotilla/settings/zookeeper.mirror.plain", {"value": "/mirror"})
    set_mode(alone, "shown", "AP")
    register(alone, "shown", "stays", 7001, **with_ttl())
    register(alone, "shown", "goes", 7002, **with_ttl())
    wait_until("both are znodes", lambda: mirrored(alone) == ["goes", "stays"])
    all_show("shown", [7001, 7002])
    with cluster.cut(alone) as others:
        register(alone, "shown", "small", 7003, **with_ttl())
        consul(alone, "PUT", "agent/service/deregister/goes")
        register(others[0], "shown", "large", 7004, **with_ttl())
        wait_until("the majority shows what it knows", lambda: mirrored(others[1]) == ["goes", "large", "stays"])
    for node in cluster.nodes:
        wait_until("the tree has both sides' changes", lambda node=node: mirrored(node) == ["large", "small", "stays"])
    consul(alone, "PUT", "flotilla/settings/zookeeper.mirror.plain", {"value": ""})


def both_sides_of_a_partition_keep_an_instance_that_sends_heartbeats():
    alone, *others = cluster.nodes
    for name, port, lease in (("a", 7001, 90), ("b", 7002, 90), ("beats", 7003, 2)):
        alone.eureka_client.register(eureka_rig.instance("lively", name, port, lease))

    def beating(condition):
        def poll():
            rig.check_calm(alone.eureka_client.beat("LIVELY", "beats").status == 200, "its own side keeps it")
            return condition()
        return poll

    all_have_it = beating(lambda: all(len(by_consul(node, "lively")) == 3 for node in cluster.nodes))
    wait_until("all have it", all_have_it)
    cluster.part(alone)
    try:
        wait_until("the others hold its lease", beating(lambda: any("instance=beats" in node.log() for node in others)), pause_s=0.2)
        equal(by_consul(others[0], "lively"), [7001, 7002, 7003])
    finally:
        cluster.part()
    wait_until("all have it again", all_have_it, pause_s=0.2)
    cluster.wait_whole()


def apps_with_one_hash_keep_their_ids_when_they_meet_after_a_cut():
    """catalog_eureka_node is the same for these two. No heartbeat comes that would mend anything."""
    alone, one, _ = cluster.nodes
    small, large = "app18152", "app60353"
    set_mode(one, large, "CP")
    with cluster.cut(alone):
        one.eureka_client.register(eureka_rig.instance(large, "strong", 7003))
        alone.eureka_client.register(eureka_rig.instance(small, "strong", 7001))
    all_show(small, [7001])
    all_show(large, [7003])
    set_mode(one, large, "AP")
    with cluster.cut(alone):
        one.eureka_client.register(eureka_rig.instance(large, "soft", 7004))
        alone.eureka_client.register(eureka_rig.instance(small, "soft", 7002))
    for mode in ("AP", "CP"):
        for app in (small, large):
            set_mode(one, app, mode)
            wait_until("all have moved", lambda app=app, mode=mode: all(kind(node, app) == mode for node in cluster.nodes))
        all_show(small, [7001, 7002])
        all_show(large, [7003, 7004])
        for app, left in ((small, 7001), (large, 7003)):
            equal(alone.eureka_client.beat(app, "soft").status, 200)
            alone.eureka_client.done("PUT", f"/apps/{app}/soft/status?value=OUT_OF_SERVICE")
            all_show(app, [left])
            one.eureka_client.done("DELETE", f"/apps/{app}/soft/status?value=UP")
    one.eureka_client.done("DELETE", f"/apps/{small}/soft")
    all_show(small, [7001])
    all_show(large, [7003, 7004])


def ap_instances_survive_the_death_of_all_nodes():
    one = cluster.nodes[0]
    set_mode(one, "lasting", "AP")
    register(one, "lasting", "l", 7001, Check={"TTL": "1h"})
    one.eureka_client.register(eureka_rig.instance("lasting", "e", 7002))
    consul(one, "PUT", "agent/check/pass/service:l?note=the-last-write")
    wait_until("it is saved", lambda: b"the-last-write" in (one.directory / "soft").read_bytes())
    cluster.kill_all()
    one.start()
    one.wait_status()
    all_show("lasting", [7001, 7002], [one])
    for node in cluster.nodes[1:]:
        node.start()
        node.wait_status()
    cluster.wait_whole()
    all_show("lasting", [7001, 7002])


CASES = [every_protocol_and_the_gateway_show_the_same_set, a_process_that_is_there_twice_is_shown_once_and_has_one_override,
         a_ghost_gives_way_to_who_has_its_port_now, services_of_eureka_may_share_an_id,
         a_named_instance_that_is_deregistered_twice_at_once_leaves_its_namesake, who_waits_is_woken_by_its_own_service_alone,
         who_waits_for_a_large_service_is_woken_by_no_other, a_provider_of_dubbo_is_one_instance_also_beside_its_last_session,
         a_program_behind_a_balancer_is_one_instance_and_needs_no_node_in_particular,
         commands_mean_the_same_for_an_ap_service_and_stay_out_of_the_log, an_ap_instance_that_stays_critical_is_reaped,
         a_mode_changes_while_nobody_misses_an_instance, an_id_goes_to_a_service_of_the_other_mode,
         an_id_of_a_check_goes_to_who_registers_it_last, what_is_removed_while_its_mode_changes_stays_away, what_is_changed_while_its_mode_changes_stays_so,
         a_backup_has_modes_and_what_is_cp,
         leases_of_a_cp_service_end_too, half_of_a_service_is_kept_when_all_fall_silent,
         both_sides_of_a_cut_go_on_and_agree_after_it, a_service_that_becomes_cp_in_a_cut_loses_nothing_of_the_small_side,
         mirrored_roots_follow_the_majority_in_a_cut_and_all_after_it, both_sides_of_a_partition_keep_an_instance_that_sends_heartbeats,
         apps_with_one_hash_keep_their_ids_when_they_meet_after_a_cut, ap_instances_survive_the_death_of_all_nodes]

if __name__ == "__main__":
    with Cluster(PROGRAM) as cluster:
        cluster.wait_whole()
        sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
