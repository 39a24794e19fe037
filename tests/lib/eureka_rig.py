"""Our nodes with their Eureka port, and the requests of Eureka's clients. Python's standard library only."""

import collections
import json
import urllib.parse

import rig
from rig import check

JSON = {"Accept": "application/json", "Content-Type": "application/json"}
MY_OWN = {"@class": "com.netflix.appinfo.InstanceInfo$DefaultDataCenterInfo", "name": "MyOwn"}
DIRTY = 1700000000000


def instance(app, name, port=8080, lease=90, **more):
    """What Spring Cloud's client registers."""
    return {"instanceId": name, "app": app.upper(), "appGroupName": None, "ipAddr": "127.0.0.1", "sid": "na",
            "homePageUrl": f"http://host:{port}/", "statusPageUrl": f"http://host:{port}/actuator/info",
            "healthCheckUrl": f"http://host:{port}/actuator/health", "secureHealthCheckUrl": None, "vipAddress": app,
            "secureVipAddress": app, "countryId": 1, "dataCenterInfo": MY_OWN, "hostName": "host", "status": "UP",
            "overriddenStatus": "UNKNOWN",
            "leaseInfo": {"renewalIntervalInSecs": min(30, lease), "durationInSecs": lease, "registrationTimestamp": 0, "lastRenewalTimestamp": 0,
                          "evictionTimestamp": 0, "serviceUpTimestamp": 0},
            "isCoordinatingDiscoveryServer": False, "lastUpdatedTimestamp": DIRTY, "lastDirtyTimestamp": DIRTY, "actionType": None,
            "asgName": None, "port": {"$": port, "@enabled": "true"}, "securePort": {"$": 443, "@enabled": "false"},
            "metadata": {"management.port": str(port)}, **more}


def instances_of(listed):
    """Those of a list, by app and id."""
    return {(app["name"], one["instanceId"]): one for app in listed["application"] for one in app["instance"]}


def hash_code(instances):
    return "".join(f"{status}_{count}_" for status, count in sorted(collections.Counter(one["status"] for one in instances).items()))


class EurekaClient:
    """A server of Eureka's protocol, ours or not."""

    def __init__(self, port, base="/eureka", headers=None, host="127.0.0.1"):
        self.port, self.base, self.headers, self.host = port, base, headers or {}, host
        self.url = f"http://{host}:{port}{base}"

    def request(self, method, path, body=None, headers=JSON):
        body = json.dumps(body) if isinstance(body, dict) else body
        return rig.ask(self.port, method, self.base + path, body, {**headers, **self.headers}, host=self.host)

    def done(self, method, path, body=None, status=200):
        answer = self.request(method, path, body)
        check(answer.status == status, f"{method} {path}: {answer.status} {answer.text()}")
        return answer

    def register(self, one):
        return self.done("POST", f"/apps/{urllib.parse.quote(one['app'])}", {"instance": one}, 204)

    def beat(self, app, name, dirty=DIRTY):
        return self.request("PUT", f"/apps/{app}/{urllib.parse.quote(name, safe='')}?status=UP&lastDirtyTimestamp={dirty}")

    def listed(self, path="/apps/"):
        return self.done("GET", path).json()["applications"]

    def one(self, app, name):
        """None: it is not there."""
        answer = self.request("GET", f"/apps/{app}/{urllib.parse.quote(name, safe='')}")
        return answer.json()["instance"] if answer.status == 200 else None

    def batch(self, changes):
        return self.done("POST", "/peerreplication/batch/", {"replicationList": changes}).json()["responseList"]

    def register_all(self, instances):
        for at in range(0, len(instances), 100):
            results = self.batch([change("Register", one) for one in instances[at:at + 100]])
            check(all(result == {"statusCode": 200} for result in results), f"{results}")


def change(action, one, **more):
    """An item of a batch, as a server makes it."""
    known = {} if action == "Cancel" else {"lastDirtyTimestamp": one["lastDirtyTimestamp"], "status": one["status"]}
    return {"appName": one["app"], "id": one["instanceId"], **known, **({"instanceInfo": one} if action == "Register" else {}),
            "action": action, **more}


class Node(rig.Node):
    def __init__(self, program, number, ports, directory, peers):
        super().__init__(program, number, ports[:3], directory, peers)
        self.eureka, self.more = ports[3], {}  # more flags, for every start
        self.eureka_client = EurekaClient(self.eureka)

    def arguments(self, **changes):
        return super().arguments(**{"eureka": f"{self.host}:{self.eureka}", **self.more, **changes})


class Cluster(rig.Cluster):
    def lay_out(self):
        ports = rig.free_ports(4 * self.size)
        peers = ",".join(f"{i + 1}=127.0.0.1:{ports[4 * i + 2]}" for i in range(self.size))
        self.nodes = [Node(self.program, i + 1, ports[4 * i:4 * i + 4], self.root / f"n{i + 1}", peers) for i in range(self.size)]
