#!/usr/bin/env python3
"""Wall clocks step on one machine or on all: durations keep their speed, and dates follow the majority.

usage: clocks_test.py FLOTILLA WALL_CLOCK_LIBRARY [CASE...]
"""

import contextlib
import datetime
import json
import pathlib
import re
import shutil
import socket
import ssl
import struct
import subprocess
import sys
import time
import urllib.parse
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import crashes  # noqa: E402
import certificates  # noqa: E402
import fleet_rig  # noqa: E402
import issuer  # noqa: E402
import nats_rig  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
import wall_clock  # noqa: E402
from rig import check, wait_until  # noqa: E402
from wall_clock import DAY, HOUR  # noqa: E402

PROGRAM, LIBRARY = pathlib.Path(sys.argv[1]).resolve(), sys.argv[2]
NS = 10**9
NEAR_S = 120  # a date this close counts as right; the steps are hours and weeks


class Machines:
    """The nodes of a cluster, each with a wall clock of its own."""

    def __init__(self, cluster: rig.Cluster) -> None:
        self.cluster, self.nodes = cluster, cluster.nodes
        self.clocks = {node: wall_clock.WallClock(LIBRARY, cluster.root / f"clock{node.number}") for node in self.nodes}
        self.token = ""

    def start(self, *nodes: rig.Node, **flags: Any) -> None:
        for node in nodes:
            node.start(self.clocks[node].prefix(), **flags)
        for node in nodes:
            self.cluster.wait_caught_up(node)

    def reboot(self, *nodes: rig.Node, step_s: int) -> None:
        """Stops the nodes, and sets their clocks for the next start."""
        for node in nodes:
            check(node.stop() == 0, f"node {node.number} did not stop cleanly")
            wall_clock.reboot(node.directory)
            self.clocks[node].set(step_s)

    def step_all(self, step_s: int) -> None:
        for clock in self.clocks.values():
            clock.set(step_s)
        for node in self.nodes:
            wait_until("the node follows the date", lambda node=node: is_near(self.clock_of(node)["wall_time"], step_s))

    def request(self, node: rig.Node, method: str, target: str, body: Any = None, token: str = "") -> rig.Answer:
        return rig.ask(node.http, method, target, body and json.dumps(body),
                       {"X-Consul-Token": token or self.token, "Content-Type": "application/json"})

    def call(self, method: str, target: str, body: Any = None) -> Any:
        answer = self.request(self.nodes[0], method, target, body)
        check(answer.status in (200, 204), f"{method} {target}: {answer.status} {answer.text()}")
        return answer.body and answer.json()

    def clock_of(self, node: rig.Node) -> dict[str, Any]:
        return self.request(node, "GET", "/v1/flotilla/status").json()["clock"]

    def new_token(self, ttl: str) -> dict[str, Any]:
        self.token = self.token or self.call("PUT", "/v1/acl/bootstrap")["SecretID"]
        return self.call("PUT", "/v1/acl/token", {"ExpirationTTL": ttl})

    def accepts(self, node: rig.Node, token: dict[str, Any]) -> bool:
        return self.request(node, "GET", "/v1/acl/token/self", token=token["SecretID"]).status == 200

    def link(self) -> nats_rig.Link:
        return nats_rig.Link(self.nodes[0].nats, **({"auth_token": self.token} if self.token else {}))


@contextlib.contextmanager
def machines(size: int, step_s: int = 0, program: pathlib.Path = PROGRAM) -> Iterator[Machines]:
    with nats_rig.Cluster(program, size, start=False) as cluster:
        them = Machines(cluster)
        for clock in them.clocks.values():
            clock.set(step_s)
        them.start(*them.nodes)
        cluster.wait_settled()
        cluster.wait_ready()
        yield them


def is_near(date: str, step_s: int) -> bool:
    """Whether a date of RFC 3339 is the time of a clock with this step."""
    then = datetime.datetime.fromisoformat(date[:19]).replace(tzinfo=datetime.timezone.utc)
    return abs(then.timestamp() - time.time() - step_s) < NEAR_S


def api(link: nats_rig.Link, suffix: str, body: Any = b"") -> dict[str, Any]:
    """A request that may be repeated, while a group elects its leader."""
    return wait_until(suffix, lambda: (answer := link.api(suffix, body)) and "error" not in answer and answer, pause_s=0.1)


def publish(link: nats_rig.Link, subject: str, message_id: str) -> dict[str, Any]:
    def stored() -> dict[str, Any] | None:
        answer = json.loads(link.request(subject, "job", {"Nats-Msg-Id": message_id}).data or "{}")
        return answer if "seq" in answer else None
    return wait_until(f"a message on {subject} is stored", stored, pause_s=0.1)


def create_stream(link: nats_rig.Link, name: str, **config: Any) -> None:
    api(link, f"STREAM.CREATE.{name}", {"name": name, "subjects": [name], **config})


def messages(link: nats_rig.Link, name: str) -> int:
    return api(link, f"STREAM.INFO.{name}")["state"]["messages"]


def start_timeouts(link: nats_rig.Link, name: str) -> Callable[[nats_rig.Link], None]:
    """Starts an ack wait, a duplicate window and a max_age. Returns a function that waits for the end of all three."""
    def pull(link: nats_rig.Link) -> bool:
        return link.request(f"$JS.API.CONSUMER.MSG.NEXT.{name}.worker", {"batch": 1, "expires": NS}).data == b"job"

    def wait_for_them(link: nats_rig.Link) -> None:
        wait_until("the job is delivered again", lambda: pull(link))
        wait_until("the ID may be used again", lambda: not publish(link, name, "job").get("duplicate"), pause_s=0.2)
        wait_until("the old message is gone", lambda: messages(link, f"{name}_short") == 0, pause_s=0.2)

    create_stream(link, name, duplicate_window=2 * NS)
    create_stream(link, f"{name}_short", max_age=2 * NS)
    api(link, f"CONSUMER.DURABLE.CREATE.{name}.worker",
        {"stream_name": name, "config": {"durable_name": "worker", "ack_policy": "explicit", "ack_wait": 2 * NS}})
    publish(link, name, "job")
    publish(link, f"{name}_short", "job")
    wait_until("the job is delivered", lambda: pull(link))
    return wait_for_them


def check_dates(link: nats_rig.Link, name: str, step_s: int) -> None:
    """A new message has the date of the clocks, and a consumer can start at that date."""
    sequence = publish(link, name, f"dated{step_s}")["seq"]
    date = api(link, f"STREAM.MSG.GET.{name}", {"seq": sequence})["message"]["time"]
    check(is_near(date, step_s), f"the message has the date {date}")
    config = {"deliver_policy": "by_start_time", "opt_start_time": date, "ack_policy": "none"}
    consumer = api(link, f"CONSUMER.CREATE.{name}", {"stream_name": name, "config": config})
    check(consumer["num_pending"] == 1 and consumer["config"]["opt_start_time"] == date, f"the consumer is {consumer}")


def lines(them: Machines, node: rig.Node, query: str) -> int:
    """How many lines of the last true hour match."""
    query_string = urllib.parse.urlencode({"query": query, "start": time.time_ns() - HOUR * NS, "end": time.time_ns() + NEAR_S * NS})
    answer = them.request(node, "GET", f"/loki/api/v1/query_range?{query_string}")
    return sum(len(stream["values"]) for stream in answer.json()["data"]["result"]) if answer.status == 200 else 0


def push_line(them: Machines) -> None:
    them.call("POST", "/loki/api/v1/push", {"streams": [{"stream": {"app": "shop"}, "values": [[str(time.time_ns()), "sold"]]}]})


def one_wrong_clock_expires_nothing_and_is_reported() -> None:
    with machines(3) as them:
        token, streams = them.new_token("1h"), [f"S{number}" for number in range(6)]
        wrong = them.cluster.wait_leader()
        right = next(node for node in them.nodes if node is not wrong)
        with them.link() as link:
            for name in streams:
                create_stream(link, name, max_age=7 * DAY * NS)
                publish(link, name, "before")
            them.clocks[wrong].set(40 * DAY)
            for node in them.nodes:
                wait_until("the skew is logged", lambda node=node: f"clock_skewed node={wrong.number} " in node.log())
            for name in streams:
                publish(link, name, "meanwhile")
            check([messages(link, name) for name in streams] == [2] * len(streams), "messages have expired")
        check(all(them.accepts(node, token) for node in them.nodes), "the token has expired")
        check(is_near(them.clock_of(wrong)["wall_time"], 0), "the wrong clock sets the date")
        metrics = them.request(wrong, "GET", "/metrics").text()
        skew_ms = int(re.search(r"^flotilla_clock_skew_milliseconds (\S+)", metrics, re.M)[1])
        check(abs(skew_ms / 1000 - 40 * DAY) < 2, f"the metric is {skew_ms}")
        wait_until("the status names the clock", lambda: f"The clock of n{wrong.number} is 40 days ahead" in subprocess.run(
            [PROGRAM, "status", "--addr", f"127.0.0.1:{right.http}"], env={**crashes.environment(), "FLOTILLA_TOKEN": them.token}, capture_output=True, text=True,
            check=False).stdout)
        wait_until("the event is stored with the right date", lambda: lines(them, right, '{service_name="flotilla"} |= "clock_skewed"') == 3)
        them.clocks[wrong].set(0)
        wait_until("the end of the skew is logged", lambda: f"clock_agrees node={wrong.number}" in right.log())


def steps_of_all_clocks_change_dates_but_not_durations() -> None:
    with machines(3) as them:
        token = them.new_token("1h")
        with them.link() as link:
            create_stream(link, "kept", max_age=7 * DAY * NS)
            publish(link, "kept", "first")
            push_line(them)
            for count, (name, step_s) in enumerate((("ahead", 40 * DAY), ("behind", -2 * HOUR)), 2):
                wait_for_timeouts, short = start_timeouts(link, name), them.new_token("3s")
                them.step_all(step_s)
                wait_for_timeouts(link)
                wait_until("the short token expires", lambda short=short: not them.accepts(them.nodes[0], short), pause_s=0.2)
                check_dates(link, "kept", step_s)
                check(messages(link, "kept") == count and them.accepts(them.nodes[0], token), "a message or the token has expired")
                check(lines(them, them.nodes[0], '{app="shop"}') == 1, "the log line has expired")
                dated = them.new_token("1h")
                check(is_near(dated["CreateTime"], step_s) and is_near(dated["ExpirationTime"], step_s + HOUR), f"the token is {dated}")
        check(all("clock_stepped" in node.log() for node in them.nodes), "the steps are not logged")


def downtime_counts_as_the_majority_measures_it() -> None:
    with machines(3) as them:
        hour, week = them.new_token("1h"), them.new_token("168h")
        with them.link() as link:
            for name, age_s in (("hour", HOUR), ("week", 7 * DAY)):
                create_stream(link, name, max_age=age_s * NS)
                publish(link, name, "first")
        first, second, third = them.nodes
        them.reboot(second, third, step_s=DAY)
        them.reboot(first, step_s=40 * DAY)
        them.start(first, second)  # two clocks that disagree, and nobody to ask
        with them.link() as link:
            wait_until("the day's downtime expires the message", lambda: messages(link, "hour") == 0, pause_s=0.2)
            them.start(third)
            publish(link, "week", "second")
            check(messages(link, "week") == 2, "the wrong clock has expired a message")
        for node in them.nodes:
            wait_until("only the short token has expired", lambda node=node: them.accepts(node, week) and not them.accepts(node, hour))


def a_step_while_the_server_is_stopped_is_no_downtime() -> None:
    with machines(1) as them:
        node, token = them.nodes[0], them.new_token("1h")
        node.stop()
        them.clocks[node].set(40 * DAY)
        them.start(node)
        check(them.accepts(node, token), "the token has expired")
        check(is_near(them.clock_of(node)["wall_time"], 40 * DAY), "the date does not follow the clock")


def times_that_the_released_version_stored_in_the_future_recover() -> str | None:
    if (old := released.program(released.SECOND)) is None:
        return released.why_missing()
    with machines(1, step_s=40 * DAY, program=old) as them:
        node = them.nodes[0]
        with them.link() as link:
            wait_for_timeouts = start_timeouts(link, "jobs")
        node.stop()
        them.clocks[node].set(0)
        node.program = PROGRAM
        them.start(node)
        with them.link() as link:
            wait_for_timeouts(link)
            check_dates(link, "jobs", 0)
            wait_for_timeouts = start_timeouts(link, "more")
        node.kill()
        them.start(node)
        with them.link() as link:
            wait_for_timeouts(link)
        check(is_near(them.new_token("1h")["CreateTime"], 0), "new dates are in the future")
    return None


def jwts_and_certificates_follow_the_majority() -> None:
    with machines(3) as them:
        folder, wrong = them.cluster.root, them.nodes[0]
        authority = certificates.certificate(folder, "authority")  # all three are valid for 30 days
        server, client = (certificates.certificate(folder, name, authority) for name in ("server", "client"))
        port, = rig.free_ports(1)
        wrong.stop()
        them.start(wrong, http_tls=f"127.0.0.1:{port}", tls_certificate=server["pem"], tls_key=server["key"], tls_clients=authority["pem"])
        key = issuer.Key(folder, "Ed25519")
        them.new_token("1h")
        them.call("PUT", "/v1/acl/auth-method", {"Name": "people", "Type": "jwt", "Config": {"JWTValidationPubKeys": [key.pem]}})
        them.call("PUT", "/v1/acl/binding-rule", {"AuthMethod": "people", "BindType": "service", "BindName": "shop"})
        login = {"AuthMethod": "people", "BearerToken": key.sign("EdDSA", {"iat": int(time.time()), "exp": int(time.time()) + HOUR})}

        def are_valid() -> tuple[bool, bool]:
            try:
                with certificates.client(authority, client).wrap_socket(socket.create_connection(("127.0.0.1", port), 30),
                                                                        server_hostname="127.0.0.1") as tls:
                    tls.sendall(b"GET /v1/status/leader HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
                    is_certified = tls.recv(5) == b"HTTP/"
            except (ssl.SSLError, ConnectionError):
                is_certified = False
            return rig.ask(wrong.http, "POST", "/v1/acl/login", json.dumps(login)).status == 200, is_certified

        them.clocks[wrong].set(40 * DAY)
        wait_until("the skew is logged", lambda: "clock_skewed" in wrong.log())
        check((valid := are_valid()) == (True, True), f"beside one wrong clock, the JWT and the certificate are valid: {valid}")
        them.step_all(40 * DAY)
        check((valid := are_valid()) == (False, False), f"after their end, the JWT and the certificate are valid: {valid}")


def schedules_follow_the_date_and_rollouts_do_not() -> None:
    fleet = fleet_rig.Fleet(PROGRAM, 1)
    fleet.start_at_once = False
    with fleet:
        them = Machines(fleet)
        node = them.nodes[0]
        them.start(node)
        fleet.wait_settled()
        due = time.gmtime(time.time() + 5 * HOUR)
        fleet.deploy("nightly", run="echo done", job={"schedule": f"{due.tm_min} {due.tm_hour} * * *"})
        fleet.deploy("web")
        fleet.wait_ready("web", 1)
        fleet.deploy("web", env={"RELEASE": "2"}, rollout={"steps": ["50% for 1h"], "healthy": "0s", "watch": "0s"})
        fleet.wait("web", "its canary is held", lambda service: service.get("until"))
        for runs, step_s in enumerate((6 * HOUR, 5 * HOUR + 120), 1):
            them.step_all(step_s)
            fleet.wait("nightly", f"run {runs} is done", lambda job, runs=runs: (job.get("run") or {}).get("number") == runs and job["run"]["state"] == "done")
            them.step_all(0)
            fleet.deploy(f"quick{runs}", rollout={"steps": ["100%"], "healthy": "2s", "watch": "0s"})
            fleet.wait_ready(f"quick{runs}", 1)
        check(fleet.wait("web", "it is shown", lambda service: service)["candidate"] == 2, "a step has ended the canary's hour")


def a_wrong_clock_during_recover_or_restore_expires_nothing() -> None:
    with machines(3) as them:
        node, backup = them.nodes[0], them.cluster.root / "backup.snap"
        wrong = wall_clock.WallClock(LIBRARY, them.cluster.root / "clock_of_command")
        wrong.set(40 * DAY)

        def run(*args: object) -> None:
            done = subprocess.run([*wrong.prefix(), PROGRAM, *map(str, args)], capture_output=True, text=True, check=False)
            check(done.returncode == 0, done.stdout + done.stderr)

        def check_kept(after: str) -> None:
            them.start(node)
            with them.link() as link:
                publish(link, "week", after)
                check(api(link, "STREAM.INFO.week")["state"]["first_seq"] == 1, f"the message has expired after {after}")

        with them.link() as link:
            create_stream(link, "week", max_age=7 * DAY * NS, num_replicas=3)
            publish(link, "week", "first")
        run("snapshot", "save", backup, "--addr", f"127.0.0.1:{node.http}")
        them.cluster.kill_all()
        run("recover", "--data", node.directory, "--i-accept-data-loss")
        check_kept("recover")
        node.kill()
        shutil.rmtree(node.directory)
        run("snapshot", "restore", backup, "--data", node.directory, "--id", 1)
        check_kept("restore")


def a_restore_does_not_give_streams_the_future_time_of_group_1() -> str | None:
    if (old := released.program(released.SECOND)) is None:
        return released.why_missing()
    with machines(1, program=old) as them:
        node, backup = them.nodes[0], them.cluster.root / "backup.snap"
        them.clocks[node].set(40 * DAY)
        them.call("PUT", "/v1/kv/ahead", "40 days")
        node.kill()
        them.clocks[node].set(0)
        node.program = PROGRAM
        them.start(node)
        with them.link() as link:
            create_stream(link, "week", max_age=7 * DAY * NS)
            publish(link, "week", "first")
        subprocess.run([PROGRAM, "snapshot", "save", backup, "--addr", f"127.0.0.1:{node.http}"], capture_output=True, check=True)
        node.kill()
        shutil.rmtree(node.directory)
        subprocess.run([PROGRAM, "snapshot", "restore", backup, "--data", node.directory, "--id", "1"], capture_output=True, check=True)
        them.start(node)
        with them.link() as link:
            publish(link, "week", "second")
            check(messages(link, "week") == 2, "the message has expired")
    return None


def a_backup_keeps_its_ages_after_the_date_was_corrected() -> None:
    with machines(1, step_s=-40 * DAY) as them:
        node, backup = them.nodes[0], them.cluster.root / "backup.snap"
        them.step_all(0)
        wait_until("the leader records the offset", lambda: any(b"clock_offset_ms" in file.read_bytes() for file in node.directory.glob("wal-0*")),
                   pause_s=0.3)
        with them.link() as link:
            create_stream(link, "week", max_age=7 * DAY * NS)
            publish(link, "week", "first")
        subprocess.run([PROGRAM, "snapshot", "save", backup, "--addr", f"127.0.0.1:{node.http}"], capture_output=True, check=True)
        node.kill()
        shutil.rmtree(node.directory)
        subprocess.run([PROGRAM, "snapshot", "restore", backup, "--data", node.directory, "--id", "1"], capture_output=True, check=True)
        them.start(node)
        with them.link() as link:
            check_dates(link, "week", 0)
            check(messages(link, "week") == 2, "the message has expired")


def an_imported_znode_keeps_its_dates_after_a_step() -> None:
    with machines(1, step_s=40 * DAY) as them:
        them.step_all(0)
        now_ms = time.time_ns() // 10**6
        # TREE_CMD_AGAIN: /lease, a znode with a TTL of one hour that was made just now
        body = b"\x01\x06/lease" + struct.pack("<BBQQQQIIQB", 1, 3, 1, 1, now_ms, now_ms, 0, 0, HOUR * 1000, 0)
        answer = rig.ask(them.nodes[0].http, "PUT", "/v1/flotilla/znodes", struct.pack("<HB", 0x0904, len(body)) + body)
        check(answer.status == 200 and not answer.json()["refused"], answer.text())
        node, listed = them.call("GET", "/v1/flotilla/tree?path=/lease"), them.call("GET", "/v1/flotilla/znodes")
        dates = node["ctime_ms"], node["mtime_ms"], listed["ctimes_ms"][listed["paths"].index("/lease")]
        check(dates == (now_ms,) * 3, f"{now_ms} has become {dates}")


def canary_analysis_and_command_timeouts_survive_a_step_back() -> None:
    fleet = fleet_rig.Fleet(PROGRAM, 1)
    fleet.start_at_once = False
    with fleet:
        them = Machines(fleet)
        node, trigger = them.nodes[0], fleet.root / "fail"
        them.start(node)
        fleet.wait_settled()
        fleet.deploy("till", listen="none", run="exec sleep 1000")
        fleet.wait("till", "it is stable", lambda service: service["release"]["ended"])
        fleet.deploy("till", listen="none", rollout={"steps": ["50% for 1h"], "healthy": "0s"},
                     run=f"until [ -e {trigger} ]; do sleep 0.1; done; while sleep 0.1; do echo ERROR out of cups; done")
        fleet.wait("till", "its canary is held", lambda service: service.get("until"))
        them.step_all(-2 * HOUR)
        trigger.touch()
        fleet.wait("till", "the canary's error is found", lambda service: "out of cups" in service["release"]["reason"])

        fleet.deploy("solo", run=f"mkdir {fleet.root}/only_once && {fleet_rig.RUN}")
        fleet.wait_ready("solo", 1)
        clock = wall_clock.WallClock(LIBRARY, fleet.root / "clock_of_command")
        args = ["scale", "solo", "2", "--timeout", "2", "--addr", f"127.0.0.1:{node.http}"]
        with subprocess.Popen([*clock.prefix(), PROGRAM, *args], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as scale:
            try:
                wait_until("the command gives up", lambda: clock.set(clock.step_s - 1) or scale.poll() is not None, pause_s=0.1)
            finally:
                scale.kill()
            check("which is blocked" in (output := scale.stdout.read()), output)


CASES = [one_wrong_clock_expires_nothing_and_is_reported, steps_of_all_clocks_change_dates_but_not_durations,
         downtime_counts_as_the_majority_measures_it, a_step_while_the_server_is_stopped_is_no_downtime,
         times_that_the_released_version_stored_in_the_future_recover, jwts_and_certificates_follow_the_majority,
         schedules_follow_the_date_and_rollouts_do_not, a_wrong_clock_during_recover_or_restore_expires_nothing,
         a_restore_does_not_give_streams_the_future_time_of_group_1, an_imported_znode_keeps_its_dates_after_a_step,
         canary_analysis_and_command_timeouts_survive_a_step_back, a_backup_keeps_its_ages_after_the_date_was_corrected]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[3:] or case.__name__ in sys.argv[3:]]))
