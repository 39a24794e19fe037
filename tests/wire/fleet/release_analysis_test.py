#!/usr/bin/env python3
"""Load scales deployed services and judges their canaries, on three real nodes. release_analysis_test.py PROGRAM [CASE...].

The cases mostly wait, so they run side by side, each with services of its own."""

import concurrent.futures
import contextlib
import functools
import json
import pathlib
import shlex
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from fleet_rig import RUN, Fleet  # noqa: E402
from nats_rig import Link  # noqa: E402
from rig import ask, check, free_ports, run_cases, wait_until  # noqa: E402

QUICK = {"window": "2s", "patience": "0s", "idle": "2s", "hold": "10m"}
IDLE = "exec sleep 9999"
NEVER_PASSES = {"steps": ["50% for 1h"], "healthy": "0s"}
SOON_PASSES = {"steps": ["50% for 1s"], "healthy": "0s", "hold_max": "0s", "watch": "1s"}
LIMIT_S = 120
fleet, nats_port = None, None


def wait_for(name, what, condition, meanwhile=lambda: None):
    """meanwhile: what is done again and again until then."""
    def holds(service):
        return service if condition(service) else meanwhile() and None

    return fleet.wait(name, what, holds, limit_s=LIMIT_S, pause_s=0.25)


def wait_count(name, count, why="", meanwhile=lambda: None):
    return wait_for(name, f"{count} are wanted, by '{why}'", lambda it: it["count"] == count and why in it["count_reason"], meanwhile)


def wait_asleep(name, meanwhile=lambda: None):
    wait_for(name, "it sleeps", lambda it: it["state"] == "sleeping" and it["alive"] == 0 and "idle for" in it["count_reason"], meanwhile)


def wait_end(name, number, phase, why="", meanwhile=lambda: None):
    release = wait_for(name, f"release {number} ends", lambda it: it["release"]["number"] == number and it["release"]["ended"], meanwhile)["release"]
    check(release["phase"] == phase and why in release["reason"], release)


def deploy_first(name, **file):
    fleet.deploy(name, **file)
    wait_end(name, 1, "stable")


def worker_that_says(*lines, repeats=False):
    say = f"printf '%s\\n' {shlex.join(lines)} >&2"
    return {"listen": "none", "run": f"while :; do {say}; sleep 1; done" if repeats else f"{say}; {IDLE}"}


# ---- scaling ----

def requests_wake_it_and_scale_it_up_and_without_any_it_sleeps():
    def keep_requesting(node):
        while not enough.is_set():
            with contextlib.suppress(OSError):
                node.through("shop")

    deploy_first("shop", env={"SLOW": "0.5"}, scale={"min": 0, "max": 9, "on": {"inflight": 2}, **QUICK})
    wait_asleep("shop")
    answer = ask(fleet.nodes[1].gateway, "GET", "/", headers={"X-Service": "shop"}, timeout_s=LIMIT_S)
    check(answer.status == 200, answer.text())
    enough = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        pool.map(keep_requesting, fleet.nodes * 2)
        try:
            wait_count("shop", 3, "in-flight requests")
        finally:
            enough.set()
    wait_asleep("shop")


def a_queue_wakes_its_workers_and_gets_one_for_each_long_message():
    def request(subject, data=b"", headers=None):
        """Its JSON; None: not now."""
        with contextlib.suppress(OSError), Link(nats_port, timeout_s=5) as link:
            answer = json.loads(link.request(subject, data, headers).data or "{}")
            return answer if "error" not in answer else None

    def do_one():
        with contextlib.suppress(OSError), Link(nats_port, timeout_s=5) as link:
            if reply := link.request("$JS.API.CONSUMER.MSG.NEXT.jobs.all", {"batch": 1, "no_wait": True}).reply:
                link.request(reply, "+ACK")

    wait_until("the stream is made", lambda: request("$JS.API.STREAM.CREATE.jobs", {"name": "jobs", "num_replicas": 1}), LIMIT_S, 0.25)
    consumer = {"stream_name": "jobs", "config": {"durable_name": "all", "ack_policy": "explicit", "ack_wait": 5 * 10**9}}
    wait_until("the consumer is made", lambda: request("$JS.API.CONSUMER.CREATE.jobs.all", consumer), LIMIT_S, 0.25)
    deploy_first("worker", listen="none", run=IDLE, scale={"min": 0, "max": 9, "on": {"queue": "jobs/all", "behind": "1s"}, **QUICK})
    wait_asleep("worker")
    for number in range(3):
        wait_until("it is published", lambda: request("jobs", "work", {"Nats-Msg-Id": number}), LIMIT_S, 0.25)
    wait_count("worker", 3, "backlog 3,")
    wait_asleep("worker", do_one)


def the_backlog_of_a_stream_counts_every_consumer() -> None:
    def request(subject: str, data: object) -> bool:
        with contextlib.suppress(OSError), Link(nats_port, timeout_s=5) as link:
            return "error" not in json.loads(link.request(subject, data, {"Nats-Msg-Id": subject}).data or '{"error": 1}')
        return False

    wait_until("the stream is made", lambda: request("$JS.API.STREAM.CREATE.crowd", {"name": "crowd", "subjects": ["crowd.*"]}), LIMIT_S, 0.25)
    for name in (f"c{number:03}" for number in range(100)):
        consumer = {"stream_name": "crowd", "config": {"durable_name": name, "ack_policy": "explicit", "filter_subject": f"crowd.{name}"}}
        wait_until("the consumer is made", functools.partial(request, f"$JS.API.CONSUMER.CREATE.crowd.{name}", consumer), LIMIT_S, 0.25)
    for subject in ("crowd.c098", "crowd.c099"):
        wait_until("it is published", functools.partial(request, subject, "work"), LIMIT_S, 0.25)
    deploy_first("last", listen="none", run=IDLE, scale={"min": 0, "max": 9, "on": {"queue": "crowd", "behind": "1s"}, **QUICK})
    wait_count("last", 2, "backlog 2,")


def the_number_of_a_query_scales_it():
    def say(number):
        line = [str(time.time_ns()), f"guests={number}"]
        push = json.dumps({"streams": [{"stream": {"service_name": "door"}, "values": [line]}]})
        wait_until("the line is taken", lambda: ask(fleet.any().http, "POST", "/loki/api/v1/push", push, {"Content-Type": "application/json"}).status == 204)

    query = 'sum(last_over_time({service_name="door"} | logfmt | unwrap guests [1h]))'
    deploy_first("waiter", listen="none", run=IDLE, scale={"min": 0, "max": 9, "on": {"query": query, "each": 10}, **QUICK})
    say(25)
    wait_count("waiter", 3, "query")
    say(0)
    wait_asleep("waiter")


def cpu_scales_it():
    busy = fleet.root / "busy"
    busy.touch()
    deploy_first("mill", listen="none", run=f"while test -e {busy}; do sleep 0.05; done; {IDLE}", limit={"cpu": 0.01},
                 scale={"min": 1, "max": 2, "on": {"cpu": "10%"}, **QUICK})
    wait_count("mill", 2, "cores")
    busy.unlink()
    wait_count("mill", 1, "cores")


# ---- canaries ----

def rolled_back_under_requests(name, env, fail, why):
    def send_requests():
        with contextlib.suppress(OSError):
            for node in fleet.nodes:
                node.through(name, "/work")

    deploy_first(name)
    fleet.deploy(name, env=env, rollout={**NEVER_PASSES, "fail": fail})
    wait_end(name, 2, "rolled_back", why, send_requests)
    fleet.wait(name, "the first release alone is left", lambda it: {one["release"] for one in it["instances"] if one["alive"]} == {1})


def a_canary_is_rolled_back_for_its_errors():
    rolled_back_under_requests("broken", {"SICK": "/work"}, {}, "responses were errors")


def a_canary_is_rolled_back_for_its_latency():
    rolled_back_under_requests("slow", {"SLOW": "0.6"}, {"p99": "500ms", "errors": "100%"}, "responses took more than 500ms")


def a_canary_is_rolled_back_for_an_error_that_the_stable_release_never_wrote():
    def one(name, new):
        deploy_first(name, **worker_that_says("ERROR order 1 is lost", "TypeError: no tea"))
        wait_until("its lines", lambda: len(fleet.any().lines(f'{{service_name="{name}"}}')) == 2, LIMIT_S, 0.25)
        harmless = ["ERROR order 2 is lost", "TypeError: no tea", "level=info msg=\"caught KeyError: 1\"", "\tat shop.BadException.of(Bad.java:3)"]
        fleet.deploy(name, **worker_that_says(*harmless, new, repeats=True), test={"gate": "echo ERROR as the test expects"}, rollout=NEVER_PASSES)
        wait_end(name, 2, "rolled_back", f"never logged: {new}")

    errors = {"pino": '{"level":50,"msg":"out of cups"}', "python": "ZeroDivisionError: division by zero", "java": "java.lang.NullPointerException",
              "node": "RangeError [ERR_OUT_OF_RANGE]: too far"}
    with concurrent.futures.ThreadPoolExecutor(len(errors)) as pool:
        list(pool.map(one, errors, errors.values()))


def a_canary_is_rolled_back_when_its_query_finds_something():
    rollout = {**NEVER_PASSES, "fail": {"query": 'count_over_time({service_name="till", release="$release"} |= "refund" [1h])'}}
    deploy_first("till", **worker_that_says("paid"))
    fleet.deploy("till", **worker_that_says("refund"), rollout=rollout)
    wait_end("till", 2, "rolled_back", 'release="2"')


def without_requests_and_with_old_errors_it_is_promoted():
    deploy_first("quiet", run=f"echo ERROR no mail after 1 try; {RUN}")
    wait_until("its line", lambda: fleet.any().lines('{service_name="quiet"} |= "ERROR"'), LIMIT_S, 0.25)
    fleet.deploy("quiet", run=f"echo ERROR no mail after 2 try; {RUN}", rollout=SOON_PASSES)
    wait_end("quiet", 2, "stable", "no failures during the monitoring period; nothing was measured")


CASES = [requests_wake_it_and_scale_it_up_and_without_any_it_sleeps, a_queue_wakes_its_workers_and_gets_one_for_each_long_message,
         the_backlog_of_a_stream_counts_every_consumer,
         the_number_of_a_query_scales_it, cpu_scales_it, a_canary_is_rolled_back_for_its_errors, a_canary_is_rolled_back_for_its_latency,
         a_canary_is_rolled_back_for_an_error_that_the_stable_release_never_wrote, a_canary_is_rolled_back_when_its_query_finds_something,
         without_requests_and_with_old_errors_it_is_promoted]


def main():
    global fleet, nats_port
    cases = [case for case in CASES if case.__name__ in sys.argv[2:] or len(sys.argv) == 2]
    nats_port, = free_ports(1)
    with Fleet(sys.argv[1], flags=lambda number: {"nats": f"127.0.0.1:{nats_port}"} if number == 1 else {}) as fleet, \
            concurrent.futures.ThreadPoolExecutor(len(CASES)) as pool:
        wait_until("no node counts as lost", lambda: ask(fleet.any().http, "PUT", "/v1/flotilla/settings/fleet.lost_ms", '{"value": 600000}').status == 200)
        return run_cases([functools.wraps(case)(functools.partial(pool.submit(case).result)) for case in cases])


if __name__ == "__main__":
    sys.exit(main())
