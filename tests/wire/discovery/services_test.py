#!/usr/bin/env python3
"""Services on three machines with an address each: where they are reached, whose IDs and checks are, and what one machine that is
left says.

services_test.py FLOTILLA: prints TAP. Needs the right to make network namespaces. Standard library only.
"""

import json
import pathlib
import re
import signal
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from assertions import equal  # noqa: E402
from machines import Machines, run_cases  # noqa: E402
from rig import check, check_calm, wait_until  # noqa: E402

NOBODY_MS = 5000  # for a word about what cannot be done

def rows(machine, service, query=""):
    """(node, address at which a client would go there) of each instance that passes."""
    answer = machine.request("GET", f"/v1/health/service/{service}?passing{query}")
    equal(answer.status, 200)
    return sorted((row["Node"]["Node"], row["Service"]["Address"] or row["Node"]["Address"]) for row in answer.json())


def gateway_passes(machine, service):
    """Where the gateway's instances are that pass their checks."""
    head = f"GET /health HTTP/1.1\r\nHost: {service}\r\n\r\n"
    reported = json.loads(machine.on("curl", "-s", "http://127.0.0.1:8500/v1/flotilla/explain", "--data-binary", head))
    return sorted(instance["address"] for instance in reported["services"][0]["instances"] if instance["passes_checks"])


def register(machine, **service):
    answer = machine.request("PUT", "/v1/agent/service/register", service)
    equal((answer.status, answer.text()), (200, ""))


def start_app(machine):
    folder = machine.home / "www"
    folder.mkdir(exist_ok=True)
    (folder / "health").write_text(f"{machine.number}\n")
    return machine.spawn(sys.executable, "-m", "http.server", 5401, "--bind", "0.0.0.0", cwd=folder)


def one_script_on_each_machine_makes_an_instance_on_each(one, two, three):
    for machine in (one, two, three):
        register(machine, Name="shop", Port=5401, Check={"HTTP": "http://127.0.0.1:5401/health", "Interval": "1s"})
        register(machine, Name="bare", Port=5401)
    wait_until("all pass", lambda: len(rows(one, "shop")) == 3)
    equal(rows(one, "shop"), [("n1", "10.0.0.1"), ("n2", "10.0.0.2"), ("n3", "10.0.0.3")])
    equal([row["ServicePort"] for row in three.request("GET", "/v1/catalog/service/consul").json()], [8300] * 3)
    equal(two.request("GET", "/v1/agent/self").json()["Member"]["Addr"], "10.0.0.2")


def the_gateway_reaches_them_on_every_machine(one):
    wait_until("it knows them", lambda: len(gateway_passes(one, "shop")) == 3)
    seen = set()

    def probe():
        answer = one.request("GET", "/health", port=8080, headers=["Host: shop"])
        equal(answer.status, 200)
        seen.add(answer.text())
        return len(seen) == 3

    wait_until("each has answered", probe)


def an_id_means_the_callers_own_instance(one, two, three):
    register(one, Name="twin", Port=80)
    register(two, Name="twin", Port=80)
    refusal = three.request("PUT", "/v1/agent/service/deregister/twin")
    equal(refusal.status, 409)
    check("n1, n2" in refusal.text(), refusal.text())
    equal(two.request("PUT", "/v1/agent/service/deregister/twin").status, 200)
    equal(rows(three, "twin"), [("n1", "10.0.0.1")])
    equal(three.request("PUT", "/v1/agent/service/deregister/twin").status, 404)
    equal(three.request("PUT", "/v1/agent/service/deregister/twin?node=n1").status, 200)
    # Two others have it: the one at the caller's address is meant.
    register(one, Name="guest", Port=80)
    register(two, Name="guest", Address="10.0.0.3", Port=80)
    equal(three.request("PUT", "/v1/agent/service/deregister/guest").status, 200)
    equal(rows(three, "guest"), [("n1", "10.0.0.1")])
    # The same place, seen through another node: it has moved.
    register(one, Name="moved", Address="10.0.0.9", Port=80)
    register(two, Name="moved", Address="10.0.0.9", Port=80)
    equal(rows(three, "moved"), [("n2", "10.0.0.9")])


def a_machines_checks_are_its_own(one, two, three, peers):
    # Nothing in this one's text says that it is local: that shows where it is run.
    register(two, Name="unnamed", Port=5401, Check={"TCP": ":5401", "Interval": "1s"})
    wait_until("it passes on its machine", lambda: rows(one, "unnamed"))
    two.stop(signal.SIGKILL)
    began = time.monotonic()
    wait_until("what ran there is critical", lambda: rows(one, "shop") == [("n1", "10.0.0.1"), ("n3", "10.0.0.3")])
    wait_until("also without a check", lambda: rows(three, "bare") == [("n1", "10.0.0.1"), ("n3", "10.0.0.3")])
    wait_until("for the gateway, too", lambda: gateway_passes(three, "bare") == ["10.0.0.1:5401", "10.0.0.3:5401"])
    wait_until("and not on a survivor's loopback", lambda: rows(one, "unnamed") == [])
    check_calm(time.monotonic() - began < 5, "within 5 s")
    lost = [row for row in one.request("GET", "/v1/health/service/shop").json() if row["Node"]["Node"] == "n2"]
    equal([found["Status"] for found in lost[0]["Checks"]], ["critical", "critical"])
    two.start("--id", 2, "--peers", peers)
    wait_until("it is back", lambda: len(rows(one, "shop")) == 3)


def one_machine_that_is_left_says_what_it_knows(one, two, three, peers, app):
    two.stop(signal.SIGKILL)
    three.stop(signal.SIGKILL)
    wait_until("others' instances do not pass", lambda: rows(one, "shop", "&stale") == [("n1", "10.0.0.1")])
    equal(rows(one, "bare"), [("n1", "10.0.0.1")])
    shop = next(service for service in one.request("GET", "/v1/flotilla/services?stale").json()["services"] if service["name"] == "shop")
    equal([(found["node"], found["status"]) for found in shop["instances"]], [("n1", "passing"), ("n2", "critical"), ("n3", "critical")])
    wait_until("the gateway knows it, too", lambda: gateway_passes(one, "shop") == ["10.0.0.1:5401"])
    for method, path, body in (("PUT", "/v1/agent/service/register", {"Name": "new"}), ("GET", "/v1/kv/a", None)):
        began = time.monotonic()
        answer = one.request(method, path, body)
        equal((answer.status, answer.text().partition(":")[0]), (500, "No cluster leader"))
        check((time.monotonic() - began) * 1000 < NOBODY_MS, f"{path} is refused at once")
    app.kill()
    wait_until("what has died here does not pass", lambda: rows(one, "shop") == [])
    wait_until("nor gets a request", lambda: one.request("GET", "/health", port=8080, headers=["Host: shop"]).status == 503)
    checks = one.request("GET", "/v1/health/checks/shop").json()
    equal([found["Status"] for found in checks if found["Node"] == "n1"], ["critical"])
    two.start("--id", 2, "--peers", peers)
    wait_until("two machines take registrations", lambda: one.request("PUT", "/v1/agent/service/register", {"Name": "new"}).status == 200)
    wait_until("and the gateway goes by the tables again", lambda: gateway_passes(one, "shop") == ["10.0.0.2:5401"])


def a_machine_may_be_known_by_another_address_and_have_a_zookeeper(one, three, peers):
    three.on("ip", "addr", "add", "10.0.0.13/24", "dev", "eth0")
    other = three.spawn(sys.executable, "-m", "http.server", 2181, "--bind", "127.0.0.1")
    wait_until("another program has ZooKeeper's port", lambda: three.request("GET", "/", port=2181).status)
    three.start("--id", 3, "--peers", peers, "--zookeeper", "127.0.0.1:2181")
    equal(three.server.wait(60), 1)
    check("--zookeeper 127.0.0.1:2181: port 2181 is in use by process" in three.log(), three.log())
    three.start("--id", 3, "--peers", peers, "--advertise", "10.0.0.13")
    wait_until("the node starts without that door", lambda: re.search("n3 started with its zookeeper listener disabled.*\n +Another process was using 127.0.0.1:2181", one.status()))
    check("door_left_out door=zookeeper addr=127.0.0.1:2181" in three.log(), three.log())
    register(three, Name="known", Port=5401)
    wait_until("its services are there", lambda: rows(one, "known") == [("n3", "10.0.0.13")])
    answer = wait_until("the gateway has the instance",
                        lambda: (got := one.request("GET", "/health", port=8080, headers=["Host: known"])).status == 200 and got)
    equal(answer.text(), "3\n")
    other.kill()


def services_on_three_machines():
    """One story, so that the machines are made once."""
    with Machines(3) as machines:
        machines.found()
        apps = [start_app(machine) for machine in machines.all]
        one_script_on_each_machine_makes_an_instance_on_each(*machines.all)
        the_gateway_reaches_them_on_every_machine(machines.all[0])
        an_id_means_the_callers_own_instance(*machines.all)
        a_machines_checks_are_its_own(*machines.all, machines.peers)
        one_machine_that_is_left_says_what_it_knows(*machines.all, machines.peers, apps[0])
        a_machine_may_be_known_by_another_address_and_have_a_zookeeper(machines.all[0], machines.all[2], machines.peers)


if __name__ == "__main__":
    sys.exit(run_cases([services_on_three_machines]))
