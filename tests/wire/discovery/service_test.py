#!/usr/bin/env python3
"""One service as people see it: its instances, its history, its mode; instances that flap, and those that gateways eject.

service_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import contextlib
import http.server
import json
import pathlib
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
ME = "anonymous@127.0.0.1"


class Cluster(rig.Cluster):
    """With the doors of all protocols, and cables that can be cut."""

    def start(self):
        self.cut()
        for node in self.nodes:
            node.eureka, node.zookeeper = rig.free_ports(2)
            self.start_node(node)
        self.wait_settled()
        for node in self.nodes:
            wait_until("it follows", lambda n=node: changes_with(n, event="node_started"))

    def start_node(self, node):
        node.start(eureka=f"127.0.0.1:{node.eureka}", zookeeper=f"127.0.0.1:{node.zookeeper}", dev_cuts=self.root / "cuts")

    def cut(self, *nodes):
        (self.root / "cuts").touch()
        with open(self.root / "cuts", "r+b") as sides:
            sides.write(bytes(any(node.number == number for node in nodes) for number in range(8)))


def run(node, *args, code=0):
    done = subprocess.run([PROGRAM, *args, "--addr", f"127.0.0.1:{node.http}"], capture_output=True, text=True, timeout=60)
    check(done.returncode == code, f"{args}: {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


def do(port, method, target, body=None):
    answer = rig.ask(port, method, target, json.dumps(body) if body else None, {"Content-Type": "application/json", "Accept": "application/json"})
    check(answer.status in (200, 204), f"{method} {target}: {answer.status} {answer.text()}")
    return answer.json() if method == "GET" else None


def changes_with(node, target="changes", **wanted):
    return [change for change in do(node.http, "GET", f"/v1/flotilla/{target}")["changes"] if wanted.items() <= change.items()]


def wait_for_change(nodes, name, **wanted):
    return [wait_until(f"n{node.number} tells {wanted}", lambda n=node: changes_with(n, f"services/{name}/history", **wanted)) for node in nodes][0][0]


def instances(node, name):
    return {row["id"]: row for row in do(node.http, "GET", f"/v1/flotilla/services/{name}?stale")["instances"]}


def by_consul(node, name, id, port, **more):
    do(node.http, "PUT", "/v1/agent/service/register", {"Name": name, "ID": id, "Address": "127.0.0.1", "Port": port,
                                                        "Check": {"CheckID": f"beat-{id}", "TTL": "1h", "Status": "passing"}, **more})


def by_eureka(node, name, id, port, status="UP", lease_s=3600):
    do(node.eureka, "POST", f"/eureka/apps/{name}", {"instance": {
        "instanceId": id, "app": name, "hostName": "127.0.0.1", "ipAddr": "127.0.0.1", "status": status, "vipAddress": name,
        "port": {"$": port, "@enabled": "true"}, "dataCenterInfo": {"name": "MyOwn"}, "leaseInfo": {"durationInSecs": lease_s}}})


def served(node, name):
    """The ports that the clients of Consul and of Eureka would call, when they agree."""
    consul = {row["Service"]["Port"] for row in do(node.http, "GET", f"/v1/health/service/{name}?passing&stale")}
    eureka = {row["port"]["$"] for row in do(node.eureka, "GET", f"/eureka/apps/{name}")["application"]["instance"] if row["status"] == "UP"}
    return consul if consul == eureka else None


def wait_served(nodes, name, ports, meanwhile=lambda: None):
    for node in nodes:
        wait_until(f"n{node.number} serves {ports}", lambda n=node: meanwhile() or served(n, name) == ports, pause_s=0.1)


def wait_mirrored(node, name, ids, meanwhile=lambda: None):
    run(node, "settings", "set", "zookeeper.mirror.plain", "/mirror")
    listing = [PROGRAM, "zk", "ls", f"/mirror/{name}", "--zookeeper", f"127.0.0.1:{node.zookeeper}"]
    wait_until(f"znodes of {ids}", lambda: meanwhile() or subprocess.run(listing, capture_output=True, text=True).stdout.split() == ids, pause_s=0.1)


def a_mode_is_set_reverted_and_reported():
    with Cluster(PROGRAM, 1) as cluster:
        node = cluster.nodes[0]
        for mode, shown in (("ap", "AP"), ("CP", "CP"), ("default", "default")):
            run(node, "service", "mode", 'Sh"op/mode', mode)
            wait_for_change([node], "sh%22op%2Fmode", event="mode_changed", service='sh"op/mode', mode=shown, who=ME)
            check(("mode " + shown in run(node, "service", 'sh"op/mode', code=int(shown == "default"))) == (shown != "default"), "it is shown without instances")
        check("invalid mode" in run(node, "service", "mode", "shop", "both", code=2), "a mode is one of three")
        for path, body, status in (("shop/mode", '{"mode": "both"}', 400), ("shop/mode", '{"mood": "AP"}', 400), ("shop/mode", "{}", 400),
                                   ("shop/mode", "AP", 400), ("x" * 1025 + "/mode", '{"mode": "AP"}', 400), ("shop", '{"mode": "AP"}', 405)):
            answer = rig.ask(node.http, "PUT", f"/v1/flotilla/services/{path}", body)
            check(answer.status == status and answer.json()["reason"], f"{path} {body}: {answer.text()}")


def each_instance_says_who_registered_it_and_why_it_is_not_served():
    with Cluster(PROGRAM, 1) as cluster:
        node = cluster.nodes[0]
        for number in (1, 2, 3):
            by_consul(node, "Shop", f"c{number}", number)
        do(node.http, "PUT", "/v1/agent/check/fail/beat-c2?note=disk%1B[2J%20full")
        do(node.http, "PUT", "/v1/agent/service/maintenance/c3?enable=true&reason=new%20kernel")
        for id, port, status in (("double", 1, "UP"), ("ghost", 4, "UP"), ("e4", 4, "STARTING")):
            by_eureka(node, "shop", id, port, status)
        znode = subprocess.Popen([PROGRAM, "zk", "create", "/services/shop/z", json.dumps({"name": "shop", "id": "z", "address": "127.0.0.1", "port": 5}),
                                  "--parents", "--ephemeral", "--zookeeper", f"127.0.0.1:{node.zookeeper}"], stdout=subprocess.DEVNULL, preexec_fn=rig.die_with_parent)
        wait_until("the znode is there", lambda: len(instances(node, "shop")) == 5)
        rows = instances(node, "shop")
        seen = {id: (row["protocol"], row["mode"], row["who"].split(":")[0], row["served"], row["why_not"], [(d["id"], d["ghost"]) for d in row["doubles"]])
                for id, row in rows.items()}
        check(seen == {"c1": ("consul", "CP", ME, True, [], [("double", False)]),
                       "c2": ("consul", "CP", ME, False, ['Check "Service \'Shop\' check" is failing: disk\x1b[2J full'], []),
                       "c3": ("consul", "CP", ME, False, ["The instance is in maintenance mode: new kernel"], []),
                       "e4": ("eureka", "AP", ME, False, ["The instance reports status STARTING"], [("ghost", True)]),
                       "/services/shop/z": ("zookeeper", "CP", "session", True, [], [])}, seen)
        text = run(node, "service", "shop")
        check("2 of 5 in rotation" in text and "disk?[2J full" in text and "All nodes are reachable" in text and "\x1b" not in text, text)
        check(run(node, "services").split() == "SERVICE INSTANCES PASSING MODE PROTOCOL Shop 5 2 AP+CP consul+eureka+zookeeper".split(), run(node, "services"))
        check(run(node, "service", "nothing", code=1), "a service that is not there")
        znode.terminate()
        znode.wait()
        wait_for_change([node], "shop", event="instance_gone", protocol="zookeeper", how="deregistered")

        before = changes_with(node, "services/shop/history")
        for mode in ("AP", "CP"):
            run(node, "service", "mode", "shop", mode)
            wait_until(f"all are {mode}", lambda: {row["mode"] for row in instances(node, "shop").values()} == {mode})
            wait_for_change([node], "shop", event="mode_changed", mode=mode)
        check([c["event"] for c in changes_with(node, "services/shop/history")[len(before):]] == ["mode_changed"] * 2, "a move is no news")
        node.kill()
        cluster.start_node(node)
        cluster.wait_leader()
        wait_until("who outlasts moves and a crash", lambda: rig.ask(node.http, "GET", "/v1/flotilla/services/shop").status == 200 and
                   [row["who"] for row in instances(node, "shop").values()] == [ME] * 4)


def every_node_has_the_history_also_in_a_minority():
    with Cluster(PROGRAM) as cluster:
        one, two, three = nodes = cluster.nodes
        by_consul(one, "shop", "c1", 1)
        wait_for_change(nodes, "shop", event="instance_came", instance="c1", protocol="consul", mode="CP", who=ME)
        by_consul(one, "shop", "c1", 1, Tags=["new"], Meta={"a": "b"})
        wait_for_change(nodes, "shop", event="instance_changed", what="tags,meta", who=ME)
        do(two.http, "PUT", "/v1/agent/service/maintenance/c1?enable=true&reason=why")
        wait_for_change(nodes, "shop", event="override_set", reason="why", who=ME)
        do(two.http, "PUT", "/v1/agent/service/maintenance/c1?enable=false")
        wait_for_change(nodes, "shop", event="override_ended", who=ME)
        by_eureka(two, "shop", "e2", 2)
        wait_for_change(nodes, "shop", event="instance_came", instance="e2")  # of what comes and goes between two looks nothing is told
        by_eureka(two, "shop", "e2", 2, lease_s=1)
        by_eureka(two, "lone", "e3", 3, lease_s=1)
        wait_for_change(nodes, "shop", event="instance_gone", instance="e2", protocol="eureka", how="expired")
        wait_for_change(nodes, "lone", event="instance_kept")
        check("too few others" in run(three, "service", "lone"), "self-preservation is shown")

        cluster.cut(three)
        three.kill()
        cluster.start_node(three)
        three.wait_status()
        by_eureka(three, "shop", "e4", 4)
        wait_for_change([three], "shop", event="instance_came", instance="e4", mode="AP", who=ME)
        by_eureka(three, "shop", "e4", 4, "DOWN")
        wait_for_change([three], "shop", event="instance_changed", what="status:DOWN")
        wait_until("it names its side", lambda: "only 1 of 3 nodes reachable (no quorum)" in run(three, "services", "--stale"), pause_s=0.5)
        cluster.cut()
        wait_for_change(nodes, "shop", event="instance_came", instance="e4", who=ME)
        # A node that catches up on a removal does not learn its cause, so the partition must have healed between all nodes.
        wait_until("all nodes reach each other", lambda: all("nodes reachable" not in run(node, "services", "--stale") for node in nodes), pause_s=0.2)
        do(one.eureka, "DELETE", "/eureka/apps/shop/e4")
        wait_for_change(nodes, "shop", event="instance_gone", instance="e4", how="deregistered", who=ME)
        text = run(three, "service", "history", "SHOP")
        check(all(message in text for message in ("registered: 127.0.0.1:1, CP", "taken out of service: why", "expired", "deregistered")) and "e3" not in text, text)


def a_busy_service_leaves_the_others_their_history():
    with Cluster(PROGRAM, 1) as cluster:
        node = cluster.nodes[0]
        by_eureka(node, "quiet", "q", 1)
        for number in range(100):
            by_consul(node, "busy", f"b{number}", number + 1, Check=None)
        for turn in range(22):
            do(node.http, "PUT", f"/v1/agent/maintenance?enable={'false' if turn % 2 else 'true'}")
            wait_until("it is told", lambda: changes_with(node, "services/busy/history")[-1]["event"] == ("service_up" if turn % 2 else "service_down"), pause_s=0.05)
        node.stop()
        cluster.start_node(node)
        cluster.wait_leader()
        check(len(changes_with(node, "services/quiet/history")) == 1 and not changes_with(node, event="instance_came", service="busy"), "the oldest of the busy one have gone")


def who_flaps_is_held_but_never_the_last():
    with Cluster(PROGRAM) as cluster:
        one, _, three = nodes = cluster.nodes
        run(one, "settings", "set", "flapping.failures", "2")
        run(one, "settings", "set", "flapping.hold_ms", "600000")
        by_consul(one, "shop", "steady", 1)
        by_consul(one, "shop", "shaky", 2)

        def flap_until_held(node, name, id):
            def once_more():
                for word in ("fail", "pass"):
                    do(node.http, "PUT", f"/v1/agent/check/{word}/beat-{id}")
                return changes_with(node, event="instance_held", service=name, instance=id)
            wait_until("it is held", once_more, pause_s=0.2)

        flap_until_held(one, "shop", "shaky")
        check("Failed 2 times" in wait_for_change(nodes, "shop", event="instance_held")["reason"], "every node says how often")
        wait_served(nodes, "shop", {1})
        wait_mirrored(three, "shop", ["steady"])
        check("is flapping" in run(three, "service", "shop") and "held until 20" in run(three, "service", "shop"), "and until when")
        do(one.http, "PUT", "/v1/agent/check/fail/beat-steady")
        wait_served(nodes, "shop", {2})
        run(one, "settings", "set", "flapping.hold_ms", "2000")

        for name in ("a", "b"):  # one of them is watched over by another node before the cut
            by_consul(three, name, f"{name}1", 1)
            by_consul(three, name, f"{name}2", 2)
        cluster.cut(three)
        for name in ("a", "b"):
            flap_until_held(three, name, f"{name}2")
        wait_for_change([three], "b", event="instance_released")
        wait_served([three], "b", {1, 2})


@contextlib.contextmanager
def origin():
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.server.request_count += 1
            self.send_response(self.server.status)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *args):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.status, server.request_count = 200, 0
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield server
        server.shutdown()


def what_gateways_eject_all_protocols_avoid_until_it_is_well():
    with Cluster(PROGRAM) as cluster, origin() as good, origin() as bad:
        one, two, _ = nodes = cluster.nodes
        both = {good.server_port, bad.server_port}
        by_consul(one, "shop", "good", good.server_port)
        by_eureka(two, "shop", "bad", bad.server_port)
        wait_served([two], "shop", both)
        run(one, "route", "add", "--service", "shop")
        bad.status = 503

        def call():
            rig.ask(one.gateway, "GET", "/")

        def is_ejected():
            call()
            return any(row["state"] != "closed" for row in do(one.http, "GET", "/v1/flotilla/breakers")["breakers"])

        wait_until("it is ejected", is_ejected)
        check(served(two, "shop") == both, "without the setting that is the gateways' matter")
        run(one, "settings", "set", "services.show_ejected", "1")
        wait_served(nodes, "shop", {good.server_port}, call)
        wait_for_change(nodes, "shop", event="instance_ejected", instance="bad")
        wait_mirrored(two, "shop", ["good"], call)
        requests_before = bad.request_count
        wait_until("it is still probed", lambda: call() or bad.request_count > requests_before)
        rig.check_calm(not changes_with(two, event="ejection_ended"), "and stays ejected meanwhile")  # if no two calls were 2 s apart
        bad.status = 200
        wait_until("it is probed back to life", lambda: not is_ejected())
        wait_served(nodes, "shop", both, call)

        bad.status = 503
        wait_served([two], "shop", {good.server_port}, call)
        one.kill()
        wait_until("nobody probes any more: it is not kept from callers", lambda: instances(two, "shop")["bad"]["served"], 60, 0.2)


CASES = [a_mode_is_set_reverted_and_reported, each_instance_says_who_registered_it_and_why_it_is_not_served, every_node_has_the_history_also_in_a_minority,
         a_busy_service_leaves_the_others_their_history, who_flaps_is_held_but_never_the_last, what_gateways_eject_all_protocols_avoid_until_it_is_well]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES))
