#!/usr/bin/env python3
"""The gateways of three real nodes follow what is deployed. fleet_gateway_test.py PROGRAM [CASE...]."""

import concurrent.futures
import os
import pathlib
import signal
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from fleet_rig import Fleet  # noqa: E402
from rig import ask, check, run_cases, wait_until  # noqa: E402

fleet = None


def wait_explained(node, target, *texts):
    def says():
        output = subprocess.run([sys.argv[1], "route", "explain", "GET", target, "--addr", f"127.0.0.1:{node.http}"],
                                capture_output=True, text=True, timeout=30).stdout
        return all(text in output for text in texts)
    wait_until(f"node {node.number} explains {texts}", says, 60, 0.2)


def requests_wake_a_sleeping_service_and_wait_for_it():
    may_start = fleet.root / "may-start"
    may_start.touch()
    fleet.deploy("sleepy", env={"AFTER": str(may_start)}, route=["/sleepy/*"], scale={"min": 0, "idle": "1s", "window": "1s", "hold": "1m"})
    fleet.wait("sleepy", "it sleeps", lambda it: it["release"]["phase"] == "stable" and not any(one["alive"] for one in it["instances"]))
    may_start.unlink()
    for node in fleet.nodes:
        wait_explained(node, "/sleepy/", "no instance is running: requests wait up to 60 s")
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        try:
            requests = [pool.submit(ask, node.gateway, "GET", target, None, headers, 90)
                        for node in fleet.nodes for target, headers in (("/sleepy/", {}), ("/", {"Host": "sleepy"}))]
            fleet.wait_instance("sleepy", "one is started", lambda it: it["alive"])
        finally:
            may_start.touch()
        answers = [request.result().text() for request in requests]
    check(all(answer.startswith("sleepy-") for answer in answers), answers)
    fleet.remove("sleepy")
    wait_until("it is not known any more", lambda: fleet.any().through("sleepy").status == 404)


def a_canary_gets_its_share_and_no_request_fails_with_an_instance():
    node, enough, failures, served = fleet.nodes[0], threading.Event(), [], set()
    fleet.deploy("shop")
    stable, = fleet.wait_ready("shop", 1)
    wait_until("it serves", lambda: node.through("shop").status == 200)

    def load():
        while not enough.wait(0.02):
            answer = ask(node.gateway, "GET", "/", headers={"X-Service": "shop"}, timeout_s=90)
            served.add(answer.text()) if answer.status == 200 else failures.append(answer.text())

    with concurrent.futures.ThreadPoolExecutor() as pool:
        loader = pool.submit(load)
        try:
            os.kill(stable["pid"], signal.SIGKILL)
            fleet.wait_ready("shop", 1, lambda it: it["restarts"] == 1)
            fleet.deploy("shop", env={"NEW": "yes"}, rollout={"steps": ["25% for 1h", "100%"], "healthy": "0s", "watch": "0s"})
            wait_explained(node, "shop/", "release 2 gets 25% of the requests, the others 75%", ": release 1, ", ": release 2, ")
            wait_until("both releases answer", lambda: len(served) == 2)
            fleet.order("POST", "services/shop/promote")
            fleet.wait_ready("shop", 1, lambda it: it["release"] == 2)
        finally:
            enough.set()
        loader.result()
    check(not failures, failures)
    fleet.remove("shop")


CASES = [requests_wake_a_sleeping_service_and_wait_for_it, a_canary_gets_its_share_and_no_request_fails_with_an_instance]


def main():
    global fleet
    with Fleet(sys.argv[1]) as fleet:
        return run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or len(sys.argv) == 2])


if __name__ == "__main__":
    sys.exit(main())
