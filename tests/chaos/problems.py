#!/usr/bin/env python3
"""Each fault is listed as one problem with the right cause within a minute, is notified once, and clears. Healthy load lists nothing.

problems.py FLOTILLA TESTS nodes|services|data|containers|shop [CASE...]
problems.py FLOTILLA TESTS healthy [--minutes M]

TESTS is where the tests were built, as for chaos.py. README.md beside this file lists the faults. Prints TAP.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import errno
import http.client
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import chaos  # noqa: E402
import container_chaos  # noqa: E402
import fleet_chaos  # noqa: E402
import logs_chaos  # noqa: E402
import machines  # noqa: E402
import nats_rig  # noqa: E402
import queue_chaos  # noqa: E402
import rig  # noqa: E402
import wall_clock  # noqa: E402
from fleet_rig import RUN, Fleet, signal_shims  # noqa: E402
from rig import check, wait_until  # noqa: E402
from webhook import Webhook  # noqa: E402

SHOP = pathlib.Path(__file__).resolve().parents[2] / "examples/shop/shop"
LISTED_S, NOTIFIED_S, CLEARED_S, POLL_S = 60, 60, 150, 0.5
RENAMED_RULES = {"disk_low": "flotilla-disk-space", "alert_firing": "shop-unbilled"}
BRIDGE_ADDRESS = "10.0.0.254"  # of the test itself, in the network of tests/lib/machines.py
CALLER_CODES = ("error_rate", "latency", "breaker_open", "instance_ejected")  # of services whose database is down
Address = tuple[str, int]


class Observer:
    """Reads the problems of nodes, and receives their notifications."""

    def __init__(self, addresses: Callable[[], list[Address]], host: str = "127.0.0.1") -> None:
        self.addresses, self.webhook = addresses, Webhook(host)
        self.put("receivers/default", {"url": self.webhook.url("/")})
        for rule in ("disk-space", "clock-skew", "crash-loop"):
            self.put(f"builtin/flotilla-{rule}", {"for": "0s", "every": "10s"})

    def request(self, address: Address, method: str, path: str, body: Any = None) -> rig.Answer:
        return rig.ask(address[1], method, path, body and json.dumps(body), host=address[0], timeout_s=5)

    def put(self, path: str, body: Any) -> None:
        wait_until(path, lambda: self.request(self.addresses()[0], "PUT", f"/v1/flotilla/alerts/{path}", body).status == 200)

    def causes(self, address: Address) -> list[dict[str, Any]]:
        try:
            return self.request(address, "GET", "/v1/flotilla/problems").json()["problems"]
        except (OSError, ValueError, http.client.HTTPException) as error:
            return [{"code": "no response", "subject": "", "summary": str(error), "cause": "", "consequences": []}]

    def wait(self, what: str, addresses: list[Address], condition: Callable[[list[dict[str, Any]]], bool], limit_s: float) -> list[dict[str, Any]]:
        def holds() -> bool:
            seen[:] = map(self.causes, addresses)
            return all(map(condition, seen))

        seen: list[list[dict[str, Any]]] = []
        try:
            wait_until(what, holds, limit_s, POLL_S)
        except rig.Failure as failure:
            raise rig.Failure("\n".join([str(failure), *map(describe, seen)])) from None
        return seen[0]

    def wait_clear(self, limit_s: float = CLEARED_S) -> None:
        self.wait("the list is empty", self.addresses(), lambda causes: not causes, limit_s)
        wait_until("all alerts are resolved", lambda: not self.firing(), NOTIFIED_S, POLL_S)

    def firing(self) -> bool:
        statuses = {alert["fingerprint"]: alert["status"] for body in self.webhook.bodies("/") for alert in body["alerts"]}
        return "firing" in statuses.values()

    def notified(self, start: int) -> set[str]:
        """Returns the rules of new alerts. A node that is cut off before it learns that an alert is resolved can repeat that alert."""
        def firing(bodies: list[Any]) -> set[tuple[str, str, str]]:
            return {(alert["labels"]["alertname"], alert["fingerprint"], alert["startsAt"])
                    for body in bodies for alert in body["alerts"] if alert["status"] == "firing"}

        bodies = self.webhook.bodies("/")
        return {rule for rule, _, _ in firing(bodies[start:]) - firing(bodies[:start])}

    @contextlib.contextmanager
    def fault(self, cleared_s: float = CLEARED_S, tolerated: tuple[str, ...] = ()) -> Iterator[Callable[..., None]]:
        """The body injects a fault, calls the function that it gets, and ends the fault. The `tolerated` codes may be listed and notified."""
        def expect(code: str, subject: str = "", at: list[Address] | None = None, also: tuple[str, ...] = (), notifies: bool = True) -> None:
            """`also` has the codes that may be listed and notified beside the expected one."""
            def is_listed(causes: list[dict[str, Any]]) -> bool:
                return {(one["code"], one["subject"]) for one in causes if one["code"] not in also + tolerated} == {(code, subject)}

            causes = self.wait(f"{code} {subject} is the only cause", at or self.addresses(), is_listed, LISTED_S)
            print(f"# after {time.monotonic() - began:.0f} s: {describe(causes)}", flush=True)
            allowed.update(map(rule_of, (code, *also)))
            if notifies:
                wait_until(f"{rule_of(code)} is notified", lambda: rule_of(code) in self.notified(start), NOTIFIED_S, POLL_S)

        self.wait_clear()
        allowed = set(map(rule_of, tolerated))
        began, start = time.monotonic(), len(self.webhook.bodies("/"))
        yield expect
        ended = time.monotonic()
        self.wait_clear(cleared_s)
        print(f"# cleared after {time.monotonic() - ended:.0f} s; notified: {sorted(self.notified(start))}", flush=True)
        further = self.notified(start) - allowed
        check(not further, f"further notifications: {further} in {self.webhook.bodies('/')[start:]}")


class MachineObserver(Observer):
    """Each node has its API on the loopback interface of its own network namespace."""

    def __init__(self, everyone: list[machines.Machine]) -> None:
        self.machines = {(machine.address, 8500): machine for machine in everyone}
        machines.run("ip", "addr", "add", f"{BRIDGE_ADDRESS}/24", "dev", "br0")
        super().__init__(lambda: list(self.machines), BRIDGE_ADDRESS)

    def request(self, address: Address, method: str, path: str, body: Any = None) -> rig.Answer:
        return self.machines[address].request(method, path, body)


def rule_of(code: str) -> str:
    return RENAMED_RULES.get(code, f"flotilla-{code.replace('_', '-')}")


def describe(causes: list[dict[str, Any]]) -> str:
    return "; ".join(f"{one['code']}: {one['summary']}. {one['cause']} {[other['code'] for other in one['consequences']]}" for one in causes)


def addresses_of(nodes: list[Any]) -> list[Address]:
    return [(node.host, node.http) for node in nodes]


class NodeFaults:
    """The faults of chaos.py, held until they are listed."""

    def __init__(self, cluster: rig.Cluster, fabric: chaos.Fabric) -> None:
        self.cluster, self.nodes, self.fabric = cluster, cluster.nodes, fabric
        self.nemesis = chaos.Nemesis(cluster, fabric, None, random.Random(1))
        self.observer = Observer(lambda: addresses_of(self.nodes), "127.1.0.1")

    @contextlib.contextmanager
    def fault(self, cleared_s: float = CLEARED_S, tolerated: tuple[str, ...] = ()) -> Iterator[Callable[..., None]]:
        with self.observer.fault(cleared_s, tolerated) as expect:
            try:
                yield expect
            finally:
                self.fabric.heal()
                for node in self.nodes:
                    node.disk.heal()
                    node.clock.set(0)
                    if node.runs():
                        node.process.send_signal(signal.SIGCONT)
                    else:
                        node.start()

    def lose(self, node: chaos.Node, how: Callable[[chaos.Node], Any], also: tuple[str, ...] = ()) -> None:
        with self.fault() as expect:
            how(node)
            expect("node_unreachable", f"n{node.number}", addresses_of(self.others(node)), also)

    def others(self, node: chaos.Node) -> list[chaos.Node]:
        return [other for other in self.nodes if other is not node]

    def case_kill_the_leader(self) -> None:
        self.lose(self.cluster.wait_leader(), chaos.Node.kill)

    def case_stop_the_sender(self) -> None:
        self.lose(self.nodes[0], chaos.Node.stop)

    def case_freeze(self) -> None:
        self.lose(self.nodes[1], lambda node: node.process.send_signal(signal.SIGSTOP))

    def case_power_loss_of_two(self) -> None:
        with self.fault() as expect:
            for node in self.nodes[:2]:
                node.kill()
                node.disk.lose_power(self.nemesis.rnd)
                wall_clock.reboot(node.directory)
            expect("no_quorum", at=addresses_of(self.nodes[2:]))

    def case_partition(self) -> None:
        node = self.cluster.wait_leader()
        with self.fault() as expect:
            self.nemesis.cut_both([node], self.others(node))
            expect("no_quorum", at=addresses_of([node]))
            expect("node_unreachable", f"n{node.number}", addresses_of(self.others(node)))

    def case_one_way_partition(self) -> None:
        self.lose(self.nodes[2], lambda node: [self.fabric.cut(node.number, other.number) for other in self.others(node)], ("no_quorum",))

    def case_bridge(self) -> None:
        with self.fault() as expect:
            self.nemesis.cut_both(self.nodes[:1], self.nodes[2:])
            expect("link_down", "n1")

    def case_every_node_isolated(self) -> None:
        with self.fault() as expect:
            for node in self.nodes:
                self.nemesis.cut_both([node], self.others(node))
            expect("no_quorum")

    def case_slow_links(self) -> None:
        with self.fault() as expect:
            first, second = self.others(self.cluster.wait_leader())
            self.fabric.link(first.number, second.number, 200000, 10000, 1000)
            self.fabric.link(second.number, first.number, 200000, 10000, 1000)
            expect("link_slow", f"n{first.number}")

    def case_large_packets_are_dropped(self) -> None:
        leader = self.cluster.wait_leader()
        node = self.others(leader)[0]
        nft = ["nsenter", f"--net={node.namespace}", "nft"]
        with self.fault() as expect:
            subprocess.run([*nft, "table inet mtu { chain in { type filter hook input priority 0; meta length > 1200 drop; }; }"], check=True)
            try:
                leader.put("large", bytes(20000), 3)
                expect("node_isolated", f"n{node.number}", addresses_of(self.others(node)), ("no_quorum", "node_flapping"))
            finally:
                subprocess.run([*nft, "delete table inet mtu"], check=True)

    def case_stalled_disk(self) -> None:
        """The node may also miss a scrape of its own metrics. That loss stays listed for five minutes."""
        with self.fault(CLEARED_S + 300, tolerated=("telemetry_dropped",)) as expect:
            self.nodes[0].disk.stall()
            self.nodes[1].put("written", b"", 3)
            expect("disk_stalled", "n1")

    def case_failed_disk(self) -> None:
        def fail(node: chaos.Node) -> None:
            node.disk.fail(errno.EIO)
            wait_until("the node exits", lambda: self.nodes[0].put("written", b"", 3) and not node.runs())
            check(node.process.wait() == 1, "the node did not report its failure")

        self.lose(self.nodes[1], fail)

    def case_full_disk(self) -> None:
        with self.fault() as expect:
            self.nodes[0].disk.set(errno.ENOSPC, chaos.faultfs.ALL, free_mib=1)
            expect("disk_low", "n1")

    def case_clock_step(self) -> None:
        with self.fault() as expect:
            self.nodes[0].clock.set(40 * wall_clock.DAY)
            expect("clock_skew", "n1")

    def case_faults_that_repair_themselves_leave_nothing(self) -> None:
        nemesis = self.nemesis
        for fault in (nemesis.depose, nemesis.late_answers, nemesis.lagging_heir, nemesis.wipe, nemesis.change_members, nemesis.move_one,
                      nemesis.swap_two, nemesis.move_all):
            with self.fault():
                fault()


class ServiceFaults:
    """The faults of fleet_chaos.py, under load."""

    def __init__(self, fleet: Fleet, operator: fleet_chaos.Operator) -> None:
        self.fleet, self.operator = fleet, operator
        self.observer = Observer(lambda: addresses_of(fleet.nodes))

    def case_lost_machine(self) -> None:
        (instance,) = self.fleet.wait_ready("single", 1)
        node = self.fleet.node_of(instance)
        with self.observer.fault() as expect:
            node.lose_power()
            try:
                others = addresses_of([other for other in self.fleet.nodes if other is not node])
                expect("node_unreachable", f"n{node.number}", others)
                self.operator.wait_calm("shop")
            finally:
                node.start()

    def case_broken_releases(self) -> None:
        for flaw, phase in fleet_chaos.BROKEN.items():
            with self.observer.fault() as expect:
                try:
                    number = self.operator.deploy_shop(flaw, steps=["25% for 1h"], hold_max="2h", deadline="3s" if flaw == "deaf" else "10m")
                    self.operator.wait_release("shop", number, phase)
                    expect(f"release_{phase}", "shop")
                finally:
                    self.operator.good_release()

    def case_one_killed_process_or_shim_is_replaced_without_a_problem(self) -> None:
        with self.observer.fault():
            first, second, _ = self.fleet.wait_ready("steady", 3)
            os.kill(first["pid"], signal.SIGKILL)
            signal_shims(self.fleet.node_of(second).directory, signal.SIGKILL, second["id"] + ".")
            self.fleet.wait_ready("steady", 3, lambda instance: instance["pid"] not in (first["pid"], second["pid"]))

    def case_crash_loop(self) -> None:
        marker = self.fleet.root / "crash"
        self.fleet.deploy("crashing", run=f"test -e {marker} && exit 1; {RUN}")
        (instance,) = self.fleet.wait_ready("crashing", 1)
        with self.observer.fault() as expect:
            try:
                marker.touch()
                os.kill(instance["pid"], signal.SIGKILL)
                expect("crash_loop", "crashing")
            finally:
                self.fleet.remove("crashing")

    def case_replacement_that_never_becomes_ready(self) -> None:
        marker = self.fleet.root / "hang"
        self.fleet.deploy("hanging", run=f"test -e {marker} && exec sleep 600; {RUN}", scale=2)
        instance, _ = self.fleet.wait_ready("hanging", 2)
        with self.observer.fault() as expect:
            try:
                marker.touch()
                signal_shims(self.fleet.node_of(instance).directory, signal.SIGKILL, instance["id"] + ".")
                expect("service_degraded", "hanging")
            finally:
                self.fleet.remove("hanging")

    def case_failing_external_instance_of_a_deployed_service(self) -> None:
        self.fleet.deploy("mixed")
        self.fleet.wait_ready("mixed", 1)
        address = self.observer.addresses()[0]
        instance = {"Name": "mixed", "ID": "external", "Check": {"TTL": "1h", "Status": "critical"}}
        with self.observer.fault() as expect:
            try:
                check(self.observer.request(address, "PUT", "/v1/agent/service/register", instance).status == 200, "the registration failed")
                expect("service_unhealthy", "mixed")
            finally:
                self.observer.request(address, "PUT", "/v1/agent/check/pass/service:external")
        self.observer.request(address, "PUT", "/v1/agent/service/deregister/external")
        self.fleet.remove("mixed")

    def case_an_upgrade_in_place_is_no_problem(self) -> None:
        with self.observer.fault():
            for node in self.fleet.nodes:
                old, node.process = node.process, None
                node.start(take_over="true")
                check(old.wait(LISTED_S) == 0, f"the old process of n{node.number} has failed")


class DataFaults:
    """The faults of queue_chaos.py and logs_chaos.py, while clients publish, consume and push logs."""

    def __init__(self, cluster: nats_rig.Cluster, cuts: pathlib.Path) -> None:
        self.cluster, self.nodes, self.ends = cluster, cluster.nodes, threading.Event()
        self.nemesis = queue_chaos.Nemesis(self.nodes, None, cuts, random.Random(1))
        self.observer = Observer(lambda: addresses_of(self.nodes))
        work = {"durable_name": "work", "ack_policy": "explicit", "ack_wait": 10 ** 9, "metadata": {"dead_letter": "true"}}
        self.api("STREAM.CREATE.ORDERS", {"name": "ORDERS", "subjects": ["orders.*"], "num_replicas": 3})
        self.api("CONSUMER.CREATE.ORDERS.work", {"stream_name": "ORDERS", "config": work})
        self.senders = logs_chaos.Senders(self.nodes, 1)
        threading.Thread(target=self.publish_and_consume, daemon=True).start()

    def api(self, suffix: str, body: Any = b"") -> dict[str, Any]:
        def attempt() -> dict[str, Any] | None:
            with nats_rig.Link(self.nodes[0].nats, timeout_s=5) as link:
                response = link.api(suffix, body)
            return None if "error" in response else response

        return wait_until(suffix, attempt, LISTED_S, POLL_S)

    def publish_and_consume(self) -> None:
        while not self.ends.wait(0.2):
            with contextlib.suppress(OSError), nats_rig.Link(random.choice(self.nodes).nats, timeout_s=1) as link:
                link.request("orders.good", "order")
                while (message := link.request("$JS.API.CONSUMER.MSG.NEXT.ORDERS.work", {"batch": 1, "no_wait": True})).reply:
                    link.request(message.reply, "+TERM unknown currency" if message.data == b"poison" else "+ACK")

    def nodes_from_stream_leader(self) -> list[nats_rig.Node]:
        leader = self.api("STREAM.INFO.ORDERS")["cluster"]["leader"]
        return sorted(self.nodes, key=lambda node: f"n{node.number}" != leader)

    @contextlib.contextmanager
    def strike(self, fault: Callable[[Any], Callable[[], None]], count: int) -> Iterator[tuple[Callable[..., None], list[nats_rig.Node]]]:
        """Strikes the first `count` of the nodes that it yields."""
        with self.observer.fault() as expect, contextlib.ExitStack() as undo:
            nodes = self.nodes_from_stream_leader()
            for node in nodes[:count]:
                undo.callback(fault(node))
            yield expect, nodes

    def lose_stream_leader(self, fault: Callable[[Any], Callable[[], None]]) -> None:
        with self.strike(fault, 1) as (expect, nodes):
            expect("node_unreachable", f"n{nodes[0].number}", addresses_of(nodes[1:]))

    def case_kill_the_stream_leader(self) -> None:
        self.lose_stream_leader(self.nemesis.kill)

    def case_pause_the_stream_leader(self) -> None:
        self.lose_stream_leader(self.nemesis.pause)

    def case_partition_the_stream_leader(self) -> None:
        with self.strike(self.nemesis.cut, 1) as (expect, nodes):
            expect("no_quorum", at=addresses_of(nodes[:1]))
            expect("node_unreachable", f"n{nodes[0].number}", addresses_of(nodes[1:]))

    def case_stop_two(self) -> None:
        with self.strike(self.nemesis.stop, 2) as (expect, nodes):
            expect("no_quorum", at=addresses_of(nodes[2:]))

    def case_a_restart_of_all_and_wiped_logs_leave_nothing(self) -> None:
        with self.strike(self.nemesis.kill, 3) as (_, nodes):
            shutil.rmtree(nodes[0].directory / "logs")

    def case_dead_letter(self) -> None:
        with self.observer.fault() as expect:
            with nats_rig.Link(self.nodes[0].nats) as link:
                link.request("orders.bad", "poison")
            try:
                expect("dead_letters", "ORDERS")
                self.observer.wait("the cause is named", addresses_of(self.nodes), lambda causes: "unknown currency" in describe(causes), LISTED_S)
            finally:
                self.api("STREAM.PURGE.ORDERS-dead")


class ContainerFaults:
    """The faults of container_chaos.py, under load."""

    def __init__(self, run: container_chaos.Run) -> None:
        self.run, self.observer = run, MachineObserver(run.cluster.all)

    def lose_database_node(self, how: Callable[[machines.Machine], None]) -> None:
        with self.observer.fault(tolerated=CALLER_CODES) as expect:
            machine = self.run.machine_of("postgres")
            how(machine)
            try:
                expect("node_unreachable", f"n{machine.number}",
                       [address for address, other in self.observer.machines.items() if other is not machine])
            finally:
                self.run.start(machine)
                self.run.settle()

    def case_kill_the_server(self) -> None:
        self.lose_database_node(lambda machine: machine.stop(signal.SIGKILL))

    def case_kill_the_machine(self) -> None:
        self.lose_database_node(self.run.power_off)

    def case_killed_shims_and_runc_leave_nothing(self) -> None:
        for fault, name in container_chaos.FAULTS:
            if fault in (container_chaos.Run.kill_shim, container_chaos.Run.kill_runc):
                with self.observer.fault(tolerated=CALLER_CODES):
                    fault(self.run, name)
                    self.run.settle()


class ShopFaults:
    """The scenarios of `shop break`."""

    def __init__(self, program: str, base: int) -> None:
        self.environment = {**os.environ, "FLOTILLA": program}
        self.nodes = [("127.0.0.1", base + 500 + 10 * number) for number in range(3)]

    def begin(self, *args: str, **options: Any) -> subprocess.Popen[str]:
        return subprocess.Popen([sys.executable, SHOP, *args], env=self.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True, **options)

    @contextlib.contextmanager
    def scenario(self, name: str, hold_s: int = 0) -> Iterator[None]:
        process = self.begin("break", name, "--hold", str(hold_s), "--addr", "{}:{}".format(*self.nodes[0]))
        try:
            yield
        finally:
            output = process.communicate()[0]
        check(process.returncode == 0, output)

    def run(self, *names: str) -> None:
        for name in names:
            with self.scenario(name):
                pass

    def spoil_instance(self, name: str) -> None:
        with self.observer.fault() as expect, self.scenario(name, 60):
            expect("instance_ejected", "checkout")

    def case_failing(self) -> None:
        self.spoil_instance("failing")

    def case_slow(self) -> None:
        self.spoil_instance("slow")

    def case_poison(self) -> None:
        with self.observer.fault(6 * 60) as expect, self.scenario("poison", 30):
            expect("dead_letters", "ORDERS", also=("alert_firing",))

    def case_bad_release(self) -> None:
        with self.observer.fault() as expect:
            self.run("bad-release")
            expect("release_rolled_back", "checkout")
            self.run("good-release")

    def case_partition(self) -> None:
        """The shop's rule lacks the data of the third node, which its receivers learn after 30 s."""
        start = len(self.observer.webhook.bodies("/"))
        with self.observer.fault(tolerated=("rule_failing",)) as expect, self.scenario("partition", 30):
            expect("no_quorum", at=self.nodes[2:])
            expect("node_unreachable", "n3", self.nodes[:2])
        for alert in (alert for body in self.observer.webhook.bodies("/")[start:] for alert in body["alerts"]):
            if alert["labels"]["alertname"] == rule_of("rule_failing") and alert["status"] == "firing":
                check("is not connected" in alert["annotations"]["description"], alert)

    def case_a_failover_releases_and_a_rush_are_no_problems(self) -> None:
        with self.observer.fault():
            self.run("leader", "canaries", "rush")


def run_faults(faults: Any, names: list[str]) -> int:
    cases = [getattr(faults, name) for name in vars(type(faults)) if name.startswith("case_")]
    return rig.run_cases([case for case in cases if not names or any(name in case.__name__ for name in names)])


def run_nodes(args: argparse.Namespace) -> int:
    fabric = chaos.Fabric(args.tests / "chaos/fabric", 3, 1)
    with rig.Cluster(args.program, start=False) as cluster:
        peers = ",".join(f"{number}={chaos.address(number)}:{chaos.PORTS[2]}" for number in (1, 2, 3))
        cluster.nodes = [chaos.Node(cluster.program, number, cluster.root / f"n{number}", peers, fabric.namespaces[number], args.tests / "lib/faultfs.so")
                         for number in (1, 2, 3)]
        for node in cluster.nodes:
            node.start()
        cluster.wait_settled()
        return run_faults(NodeFaults(cluster, fabric), args.cases)


@contextlib.contextmanager
def loaded_fleet(program: str, rate: int) -> Iterator[tuple[Fleet, fleet_chaos.Operator]]:
    with Fleet(program) as fleet:
        (fleet.root / "ledger").mkdir()
        for node in fleet.nodes:
            rig.ask(node.http, "GET", "/v1/fleet/key")
        operator = fleet_chaos.Operator(fleet, fleet.root / "ledger", random.Random(1))
        operator.begin()
        load = fleet_chaos.Load(fleet.nodes, rate)
        try:
            yield fleet, operator
        finally:
            load.ends.set()


def run_services(args: argparse.Namespace) -> int:
    with loaded_fleet(args.program, 90) as (fleet, operator):
        return run_faults(ServiceFaults(fleet, operator), args.cases)


def run_data(args: argparse.Namespace) -> int:
    with nats_rig.Cluster(args.program, 3, start=False) as cluster:
        cuts = cluster.root / "cuts"
        cuts.write_bytes(bytes(queue_chaos.SIDES))
        for node in cluster.nodes:
            node.more["dev_cuts"] = cuts
        cluster.start()
        cluster.wait_ready()
        faults = DataFaults(cluster, cuts)
        try:
            return run_faults(faults, args.cases)
        finally:
            faults.ends.set()
            faults.senders.ends.set()


def run_containers(args: argparse.Namespace) -> int:
    if machines.INSIDE not in os.environ:
        return machines.run_cases([])  # starts this script again in a network namespace
    machines.run("ip", "link", "set", "lo", "up")
    with container_chaos.deployed_under_load() as run:
        try:
            return run_faults(ContainerFaults(run), args.cases)
        finally:
            run.load.end()
            run.remove_all()


def run_shop(args: argparse.Namespace) -> int:
    base = rig.own_ports().first
    faults = ShopFaults(args.program, base)
    shop = faults.begin("start", "--port-base", str(base), preexec_fn=lambda: rig.LIBC.prctl(1, signal.SIGTERM, 0, 0, 0))  # PR_SET_PDEATHSIG
    try:
        check(any("Ctrl-C" in line for line in shop.stdout), "the shop did not start")
        faults.observer = Observer(lambda: faults.nodes)
        return run_faults(faults, args.cases)
    finally:
        shop.terminate()
        shop.communicate()


def run_healthy(args: argparse.Namespace) -> int:
    def operate() -> None:
        while time.monotonic() < end:
            for operation in (operator.good_release, operator.scaling, operator.restart, operator.exclusive_release, operator.scaling):
                operation()
                counts[operation.__name__] += 1
                operator.ends.wait(operator.rnd.uniform(0, 20))

    def healthy_load_with_releases_and_scaling_lists_no_problem() -> None:
        seen: set[str] = set()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            operations = pool.submit(operate)
            while concurrent.futures.wait([operations], 1).not_done:
                for text in {describe(observer.causes(address)) for address in addresses_of(fleet.nodes)} - seen - {""}:
                    print(f"# {time.strftime('%T')} {text}", flush=True)
                    seen.add(text)
            operations.result()
        print(f"# {args.minutes:g} minutes; {fleet_chaos.listed(counts)}", flush=True)
        check(not seen and not observer.notified(0), f"{len(seen)} lists had a problem; notified: {observer.notified(0)}")

    with loaded_fleet(args.program, 30) as (fleet, operator):
        observer = Observer(lambda: addresses_of(fleet.nodes))
        counts: collections.Counter[str] = collections.Counter()
        end = time.monotonic() + 60 * args.minutes
        return rig.run_cases([healthy_load_with_releases_and_scaling_lists_no_problem])


def main() -> int:
    parts = {"nodes": run_nodes, "services": run_services, "data": run_data, "containers": run_containers, "shop": run_shop, "healthy": run_healthy}
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("tests", type=lambda text: pathlib.Path(text).resolve())
    parser.add_argument("part", choices=parts)
    parser.add_argument("cases", nargs="*", help="run only the cases whose names contain one of these")
    parser.add_argument("--minutes", type=float, default=60)
    args = parser.parse_args()
    return parts[args.part](args)


if __name__ == "__main__":
    sys.exit(main())
