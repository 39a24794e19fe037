"""The calls of Spring Cloud Consul, as its source makes them (ConsulClient, ConsulServiceRegistry, TtlScheduler, ConsulDiscoveryClient,
ConsulCatalogWatch, ConfigWatch). No Java runs: Debian has not the library."""

import base64
import http.client
import json
import threading

import bed
import rig

CONTEXTS = ["config/orders/", "config/application/"]
UNSET = dict.fromkeys(["Args", "DockerContainerID", "Shell", "Interval", "HTTP", "Method", "TCP", "Timeout", "TLSSkipVerify", "Status", "GRPC", "GRPCUseTLS"])


class Application:
    """Each of its schedulers is a thread; as there, a call that fails is made again the next time."""

    def __init__(self, node, port):
        self.node, self.id, self.ends = node, f"orders-{port}", threading.Event()
        self.beats, self.seen, self.refreshes, self.services, self.indices, self.catalog_index = 0, [], [], {}, {}, 0
        self.call("PUT", "agent/service/register", json.dumps({
            "ID": self.id, "Name": "orders", "Tags": [], "Address": "127.0.0.1", "Meta": {"secure": "false"}, "Port": port, "EnableTagOverride": None,
            "Check": {**UNSET, "TTL": "30s", "Header": {}, "DeregisterCriticalServiceAfter": None}, "Checks": None}))
        for context in CONTEXTS:
            self.indices[context] = int(self.call("GET", f"kv/{context}?recurse").headers["X-Consul-Index"])
        self.beat()
        self.threads = [threading.Thread(target=self.repeat, args=[task], daemon=True) for task in (self.beat, self.watch_catalog, self.watch_config)]
        for thread in self.threads:
            thread.start()

    def call(self, method, path, body=None):
        answer = rig.ask(self.node.http, method, "/v1/" + path, body, {"Content-Type": "application/json"} if body else {}, timeout_s=30)
        if answer.status >= 500:
            raise OSError(answer.text())
        return answer

    def repeat(self, task):
        while not self.ends.wait(0.1):
            try:
                task()
            except (OSError, http.client.HTTPException):
                pass

    def instances(self):
        return sorted(row["Service"]["ID"] for row in self.call("GET", "health/service/orders?passing=true").json())

    def beat(self):
        self.seen.append(self.call("PUT", f"agent/check/pass/service:{self.id}").status == 200 and self.id in self.instances())
        self.beats += 1

    def watch_catalog(self):
        answer = self.call("GET", f"catalog/services?wait=2s&index={self.catalog_index}")
        self.services, self.catalog_index = answer.json(), int(answer.headers["X-Consul-Index"])

    def watch_config(self):
        for context, index in self.indices.items():
            answer = self.call("GET", f"kv/{context}?recurse&wait=1s&index={index}")
            if answer.status == 200 and int(answer.headers["X-Consul-Index"]) != index:
                self.indices[context] = int(answer.headers["X-Consul-Index"])
                self.refreshes.append(base64.b64decode(answer.json()[0]["Value"]))

    def close(self):
        self.ends.set()
        for thread in self.threads:
            thread.join()
        rig.check(self.call("PUT", f"agent/service/deregister/{self.id}").status == 200, "it is removed")


def witness(ground):
    nodes = ground.nodes.nodes
    rig.check(nodes[0].put("config/orders/limit", "1"), "a key is written")
    apps = [Application(node, 8080 + node.number) for node in nodes]
    ground.kill_leaders(lambda: sum(app.beats for app in apps))
    rig.check(nodes[0].put("config/other/limit", "2") and nodes[0].put("config/orders/limit", "3"), "keys are written")
    rig.wait_until("all have the new configuration", lambda: all(app.refreshes for app in apps), bed.PROGRESS_S)
    rig.check(all(app.refreshes == [b"3"] for app in apps), f"refreshes: {[app.refreshes for app in apps]}")
    rig.check(all(all(app.seen) and "orders" in app.services for app in apps), "an instance did not find itself after a heartbeat")
    first = apps[0]
    for enable, expected in (("true", apps[1:]), ("false", apps)):
        first.call("PUT", f"agent/service/maintenance/{first.id}?enable={enable}")
        rig.wait_until("the status is followed", lambda want=expected: apps[1].instances() == [app.id for app in want], bed.PROGRESS_S)
    for app in apps:
        app.close()
    return ("Spring Cloud Consul's calls, without Java", "Consul's services and keys",
            f"{sum(app.beats for app in apps)} heartbeats of three instances, none unknown; one refresh each, for the one change")
