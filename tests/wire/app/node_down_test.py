#!/usr/bin/env python3
"""Releases, alerts, autoscaling, jobs, certificates and backups while one machine of three is without power.

The first case cuts the power of m1 while that node leads, sends the alerts, runs a task, orders a certificate and takes a backup.
The other cases need the first, and those that wait for a timer of the cluster come late. The last case loses a follower instead.

node_down_test.py FLOTILLA [CASE...]: prints TAP. Needs root. Standard library only.
"""

import concurrent.futures
import contextlib
import json
import pathlib
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from assertions import equal, has  # noqa: E402
from machines import PROGRAM  # noqa: E402
from production import ALERTS_PATH, DOMAIN, VISITOR, Machine, Production, run_cases  # noqa: E402
from rig import check, wait_until  # noqa: E402

LIMIT_S = 120
REQUEST_PAUSE_S = 0.02
CANARY = {"steps": ["50% for 4s"], "healthy": "0s", "watch": "1s", "deadline": "90s"}
QUICKLY = {"min": 1, "max": 2, "window": "2s", "stabilization_window": "1s"}
STALE_DOMAIN = "stale.example"  # leads to the machine that is off
LAST_LINE = "error: only m1 has received this line"
SHOP = """import http.server, os
class Shop(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        print(os.environ["LINE"], flush=True)
        self.send_response(200)
        self.send_header("Release", os.environ["NAME"])
        self.send_header("Content-Length", "0")
        self.end_headers()
    def log_message(self, *_):
        pass
http.server.ThreadingHTTPServer((os.environ["HOST"], int(os.environ["PORT"])), Shop).serve_forever()
"""
site = Production(offsite=True, certificate_lifetime_s=30)
before_the_cut: dict[str, int] = {}


def wait(what: str, condition: Callable[[], Any]) -> Any:
    return wait_until(what, condition, LIMIT_S, 0.2)


def api(target: str) -> Any:
    return site.running()[-1].api(target)


def service(name: str) -> Any:
    return api(f"/v1/fleet/services/{name}?stale")


def push_log(name: str, line: str, to: Machine | None = None) -> None:
    body = json.dumps({"streams": [{"stream": {"service_name": name}, "values": [[str(time.time_ns()), line]]}]}).encode()
    equal((to or site.running()[-1]).request("POST", "/loki/api/v1/push", body, {"Content-Type": "application/json"}).status, 204)


@contextlib.contextmanager
def repeating(action: Callable[[], object]) -> Iterator[None]:
    def repeat() -> None:
        while not done.wait(REQUEST_PAUSE_S):
            action()

    done = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        task = pool.submit(repeat)
        try:
            yield
        finally:
            done.set()
        task.result()


def notifications(rule: str, status: str) -> int:
    """Counts the alerts and not the messages, because a node that takes over may repeat a message."""
    return len({alert["startsAt"] for alert in site.webhook.alerts(ALERTS_PATH, rule, status)})


def release_shop(name: str, line: str = "level=info msg=saved", expected: int = 0) -> str:
    return site.deploy("shop", files={"shop.py": SHOP}, run="exec python3 -ES shop.py", env={"NAME": name, "LINE": line}, scale=2, route="/shop",
                       rollout=CANARY, stop={"delay": "0s"}, expected=expected)


def visit_shop() -> str:
    answer = site.visit("http://visitor.example/shop")
    equal(answer.status, 200)
    return str(answer.headers["Release"])


def repository_file() -> str:
    return site.operator.sh("ls .config/flotilla/backup-*.key").strip()


def offsite_status() -> Any:
    return api("/v1/flotilla/offsite")


def the_leader_loses_power_in_the_middle_of_its_work() -> None:
    first = site.machines[0]
    release_shop("first")
    site.deploy("report", run='[ "$(uname -n)" != m1 ] || sleep 600', job={"count": 3, "retries": 1})
    site.deploy("everywhere", run="true", job={"each_node": True})
    site.deploy("minutely", run="true", job={"schedule": "* * * * *", "retries": 1})
    site.flotilla("rules", "set", "errors", 'sum(count_over_time({service_name="till"} |= "error" [5s]))', "--every", "1s")
    wait("the first off-site backup", lambda: offsite_status()["succeeded"])
    if site.leader() is not first:
        site.flotilla("members", "transfer", 1)
    equal(site.leader(), first)

    site.operator.run("nft", f"add table ip stall; add chain ip stall in {{ type filter hook input priority 0; ip saddr {first.public} tcp dport 22 drop; }}")
    site.flotilla("offsite", "schedule", repository_file(), "--logs")
    wait("m1 takes a backup", lambda: offsite_status()["node_id"] == 1)
    site.flotilla("job", "run", "report", "--detach")
    wait("m1 runs a task", lambda: first.run("pgrep", "-f", "^sleep 600", expected=None))
    push_log("diary", LAST_LINE, first)
    with socket.create_server((VISITOR, 80)) as unresponsive, repeating(lambda: push_log("till", "error: sold out")):
        wait("the alert fires", lambda: notifications("errors", "firing"))
        site.dns.names[DOMAIN] = [VISITOR]
        site.deploy("front", route=f"{DOMAIN}/*")
        unresponsive.settimeout(LIMIT_S)
        with unresponsive.accept()[0]:  # the CA is validating the order of m1
            first.power_off()
    site.point_domain(DOMAIN, *site.running())
    site.point_domain(STALE_DOMAIN, first)
    check(site.leader() is not first, "m1 still leads")
    before_the_cut["runs"] = (service("minutely").get("run") or {}).get("number", 0)
    site.deploy("stale", route=f"{STALE_DOMAIN}/*")
    has(site.flotilla("status", expected=None), "2 of 3 nodes reachable")


def an_alert_on_logs_resolves_and_fires_again() -> None:
    wait("the alert from before the failure resolves", lambda: notifications("errors", "resolved") == 1)
    with repeating(lambda: push_log("till", "error: sold out again")):
        wait("the alert fires again", lambda: notifications("errors", "firing") == 2)
    wait("the alert resolves again", lambda: notifications("errors", "resolved") == 2)


def an_alert_on_absent_logs_fires_resolves_and_fires_again() -> None:
    site.flotilla("rules", "set", "quiet", 'absent_over_time({service_name="clock"}[3s])', "--every", "1s")
    wait("the alert fires", lambda: notifications("quiet", "firing") == 1)
    with repeating(lambda: push_log("clock", "tick")):
        wait("the alert resolves", lambda: notifications("quiet", "resolved") == 1)
    wait("the alert fires again", lambda: notifications("quiet", "firing") == 2)


def a_lost_task_is_retried_and_a_missed_node_is_named() -> None:
    wait("the run ends", lambda: service("report")["run"]["ended"])
    equal(service("report")["run"]["reason"], "3 of 3 tasks succeeded")
    has(site.flotilla("job", "run", "everywhere"), "2 of 2 tasks succeeded; the job did not run on n1")


def a_good_release_becomes_stable() -> None:
    with repeating(visit_shop):
        has(release_shop("good"), "is stable")
    equal(visit_shop(), "good")


def a_release_that_logs_errors_is_rolled_back() -> None:
    stable = visit_shop()
    with repeating(visit_shop):
        has(release_shop(f"bad-{time.time_ns()}", 'level=error msg="unknown column"', expected=1), "logged an error that the stable release never logged")
    wait("the stable release serves", lambda: visit_shop() == stable)


def services_scale_up_and_down() -> None:
    def have(count: int) -> bool:
        return all(service(name)["count"] == service(name)["ready"] == count for name in ("by-requests", "by-logs"))

    site.deploy("by-requests", route="/scaled", scale={**QUICKLY, "on": {"rps": 1}})
    site.deploy("by-logs", scale={**QUICKLY, "on": {"query": 'sum(count_over_time({service_name="orders"}[2s])) or vector(0)', "each": 1}})
    with repeating(lambda: site.visit("http://visitor.example/scaled")), repeating(lambda: push_log("orders", "a new order")):
        wait("both services scale up", lambda: have(2))
    wait("both services scale down", lambda: have(1))


def a_certificate_is_issued_and_renewed() -> None:
    first = wait("a certificate", lambda: site.certificate_serial(DOMAIN))
    for machine in site.running():
        wait(f"{machine} has a renewed certificate", lambda: site.certificate_serial(DOMAIN, machine) not in (None, first))


def a_failed_validation_names_the_unreachable_node() -> None:
    def error() -> str:
        return str(next(row for row in site.json("certificate", "ls") if row["name"] == STALE_DOMAIN).get("error", ""))

    has(wait("the order fails", error), "remove unreachable nodes from DNS: n1; validation failed")


def local_backups_are_complete() -> None:
    for machine in site.running():
        machine.run("systemctl", "start", "flotilla-backup.service")
        has(machine.log("flotilla-backup"), "2 backups are in /var/backups/flotilla")
    has(site.flotilla("backup", "backups"), "8 data groups")


def a_scheduled_job_keeps_running() -> None:
    def has_run_again() -> bool:
        run = service("minutely").get("run")
        return bool(run and run["number"] > before_the_cut["runs"] and run["state"] == "done")

    wait("a run that was scheduled after the failure succeeds", has_run_again)


def an_interrupted_offsite_backup_is_reported_and_the_next_is_complete() -> None:
    has(wait("the backup fails", lambda: offsite_status()["error"]), "the node that was taking the backup is unreachable")
    wait("the operator is notified", lambda: notifications("flotilla-backup-failed", "firing"))
    interrupted = offsite_status()["started"]
    site.flotilla("offsite", "schedule", repository_file(), "--logs")
    status = wait("another backup ends", lambda: (now := offsite_status())["started"] != interrupted and now["node_id"] == 0 and now)
    equal(status["error"], "")


def that_backup_restores_the_logs_of_the_lost_node() -> None:
    spare = site.add_machine()
    try:
        spare.write("flotilla", PROGRAM.read_bytes(), 0o755)
        spare.write("backup.key", site.operator.run("cat", repository_file()), 0o600)
        spare.sh(f"./flotilla install; flotilla offsite restore backup.key --peer-listen {spare.private}")
        has(spare.run("env", f"FLOTILLA_TOKEN={site.context()['token']}", "flotilla", "logs", "diary"), LAST_LINE)
    finally:
        spare.power_off()


def a_failed_order_is_repeated_when_the_node_returns() -> None:
    """By now, the backoff is several minutes long."""
    site.machines[0].boot()
    site.wait_healthy()
    wait_until("the host has a certificate", lambda: site.certificate_serial(STALE_DOMAIN), 60, 0.2)


def jobs_and_releases_work_right_after_a_follower_is_lost() -> None:
    leader = site.leader()
    next(machine for machine in site.machines[1:3] if machine is not leader).power_off()
    wait("the leader misses the follower", lambda: any(row["state"] == "unseen" for row in leader.api("/v1/flotilla/members")["members"]))
    site.deploy("once", run="true", job={"count": 3})
    has(site.flotilla("job", "run", "once"), "3 of 3 tasks succeeded")
    wait("the shop's instances are on running machines", lambda: all(row["node_id"] in [machine.number for machine in site.running()]
                                                                     for row in service("shop")["instances"] if row["alive"]))
    a_release_that_logs_errors_is_rolled_back()


CASES = [the_leader_loses_power_in_the_middle_of_its_work, an_alert_on_logs_resolves_and_fires_again,
         an_alert_on_absent_logs_fires_resolves_and_fires_again, a_lost_task_is_retried_and_a_missed_node_is_named, a_good_release_becomes_stable,
         a_release_that_logs_errors_is_rolled_back, services_scale_up_and_down, a_certificate_is_issued_and_renewed,
         a_failed_validation_names_the_unreachable_node, local_backups_are_complete, a_scheduled_job_keeps_running,
         an_interrupted_offsite_backup_is_reported_and_the_next_is_complete, that_backup_restores_the_logs_of_the_lost_node,
         a_failed_order_is_repeated_when_the_node_returns, jobs_and_releases_work_right_after_a_follower_is_lost]

if __name__ == "__main__":
    sys.exit(run_cases(site, CASES))
