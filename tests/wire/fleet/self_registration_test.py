#!/usr/bin/env python3
"""A deployed process and its own registrations are one instance. self_registration_test.py PROGRAM [CASE...]."""

import concurrent.futures
import json
import pathlib
import socket
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import eureka_rig  # noqa: E402
from fleet_rig import Fleet  # noqa: E402
from rig import ask, check, free_ports, run_cases, wait_until  # noqa: E402

fleet = node = eureka = None


def in_consul(service):
    return {row["Service"]["ID"]: row["Service"] for row in ask(node.http, "GET", f"/v1/health/service/{service}").json()}


def in_eureka(app):
    return {name: one for (listed, name), one in eureka_rig.instances_of(eureka.listed()).items() if listed == app.upper()}


def for_operators(service):
    return ask(node.http, "GET", f"/v1/flotilla/services/{service}").json()["instances"]


def start_unready(name):
    """Returns the instance's id and port, and a file whose creation makes it ready."""
    may_listen = fleet.root / f"{name}-may-listen"
    fleet.deploy(name, env={"AFTER": str(may_listen)}, tags=["deployed"], stop={"delay": "0s"})
    instance = fleet.wait_instance(name, "it starts", lambda it: it["pid"])
    return instance["id"], int(instance["address"].rpartition(":")[2]), may_listen


def registrations_are_listed_only_while_the_process_is_ready():
    name, port, may_listen = start_unready("orders")
    eureka.register(eureka_rig.instance("orders", "e", port, ipAddr="192.0.2.1", hostName=socket.gethostname() + ".example"))
    answer = ask(node.http, "PUT", "/v1/agent/service/register",
                 json.dumps({"ID": "c", "Name": "orders", "Address": "localhost", "Port": port, "Tags": ["own"]}))
    check(answer.status == 200, answer.text())
    row, = for_operators("orders")
    check(row["why_not"] == [f"The deployed instance {name} is not ready, is on standby or is stopping"], row)
    check(not in_consul("orders") and not in_eureka("orders") and eureka.one("orders", "e"), "only a read by ID finds it")

    may_listen.touch()
    listed = wait_until("Consul lists it", lambda: in_consul("orders"))
    check(list(listed) == ["c"] and listed["c"]["Tags"] == ["own", "deployed"] and listed["c"]["Meta"]["flotilla-release"] == "1", listed)
    listed = wait_until("Eureka lists it", lambda: in_eureka("orders"))
    check(list(listed) == ["e"] and listed["e"]["status"] == "UP" and listed["e"]["metadata"]["flotilla-release"] == "1", listed)
    wait_until("the gateway uses the deployed address", lambda: node.through("orders").text() == name)
    row, = for_operators("orders")
    check(row["id"] == name and [(it["id"], it["ghost"]) for it in row["doubles"]] == [("c", False), ("e", False)], row)

    fleet.remove("orders")
    wait_until("what the process left behind is hidden", lambda: not in_consul("orders") and not in_eureka("orders"))


def maintenance_under_another_name_drains_the_process():
    _, port, may_listen = start_unready("cart")
    may_listen.touch()
    eureka.register(eureka_rig.instance("cart-service", "e", port))
    wait_until("it serves", lambda: node.registered("cart") and node.registered("cart-service"))
    eureka.done("PUT", "/apps/CART-SERVICE/e/status?value=OUT_OF_SERVICE")
    wait_until("it is drained", lambda: not node.registered("cart") and not node.registered("cart-service"))
    eureka.done("DELETE", "/apps/CART-SERVICE/e/status?value=UP")
    wait_until("it serves again", lambda: node.registered("cart") and node.registered("cart-service"))
    fleet.remove("cart")


def a_stop_waits_for_requests_under_another_name():
    name, port, may_listen = start_unready("mail")
    may_listen.touch()
    eureka.register(eureka_rig.instance("mail-service", "e", port, hostName="127.0.0.1"))
    wait_until("it serves", lambda: node.through("mail-service").text() == name)
    may_respond = fleet.root / "may-respond"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        response = pool.submit(node.through, "mail-service", f"/until{may_respond}")
        try:
            wait_until("the request has arrived", may_respond.with_suffix(".asked").exists)
            fleet.order("DELETE", "services/mail")
            wait_until("it is unlisted", lambda: not node.registered("mail-service"))
            concurrent.futures.wait([response], timeout=1)  # A stop that does not wait ends the request in this time.
        finally:
            may_respond.touch()
        check(response.result().text() == name, response.result().text())


def an_ejection_reaches_a_registration_at_another_address():
    name, port, may_listen = start_unready("search")
    may_listen.touch()
    eureka.register(eureka_rig.instance("search", "e", port, ipAddr="127.0.0.2", hostName="127.0.0.2"))
    eureka.register(eureka_rig.instance("search", "spare", 1, hostName="127.0.0.1"))
    wait_until("it is listed", lambda: name in node.registered("search") and in_eureka("search").get("e", {}).get("status") == "UP")

    def run(*arguments):
        return subprocess.run([sys.argv[1], *arguments, "--addr", f"127.0.0.1:{node.http}"], capture_output=True).returncode == 0

    check(run("settings", "set", "services.show_ejected", "1"), "ejections are shown")
    wait_until("the breaker is open", lambda: run("breaker", "open", "search", name))
    wait_until("Eureka clients avoid it", lambda: in_eureka("search")["e"]["status"] == "DOWN")


CASES = [registrations_are_listed_only_while_the_process_is_ready, maintenance_under_another_name_drains_the_process,
         a_stop_waits_for_requests_under_another_name, an_ejection_reaches_a_registration_at_another_address]


def main():
    global fleet, node, eureka
    port, = free_ports(1)
    with Fleet(sys.argv[1], 1, lambda number: {"eureka": f"127.0.0.1:{port}"}) as fleet:
        node, eureka = fleet.any(), eureka_rig.EurekaClient(port)
        return run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or len(sys.argv) == 2])


if __name__ == "__main__":
    sys.exit(main())
