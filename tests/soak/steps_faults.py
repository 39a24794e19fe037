"""What happens to a team's machines. The runner holds the lock of the step's slot.

Every fault stays inside the test: in a machine's namespaces, its control group, its file system in memory, or the test's own bridge.
"""

import contextlib
import functools
import os
import pathlib
import select
import signal
import time
from collections.abc import Callable, Iterator
from typing import Any

import pidfds
import soak_link
import soak_promises
import wall_clock
from machines import run
from production import Machine, Process
from soak_turn import Turn
from soak_world import DISK_BYTES, Disturbance, require

DURATIONS_S = (2, 8, 20, 45)  # the longest outlasts the time within which `status` must name a fault
REPLACEMENT_S = 30
HUNG_INSTANCE_S = 60
RESTART = "Scheduled restart job"  # in the journal; an earlier fault may still cause one
NODE_DOWN = ("node_unreachable", "node_isolated", "node_flapping", "link_down", "no_quorum")
TUNNEL_DOWN = ("tunnel_blocked", "tunnel_failed")
OWN_PROCESSES = ("server", "flotilla-spawne", "flotilla-spare", "flotilla-router", "flotilla-filter", "flotilla-monito", "flotilla-shim",
                 "flotilla-keeper", "wireguard-go")
APPLICATIONS = ("python3", "postgres")
HA_APPLICATIONS = ("patroni", "haproxy")


def victim(turn: Turn) -> Machine:
    return turn.world.members[turn.step.slot]


def naming(turn: Turn, *codes: str) -> Callable[[Any], bool]:
    """Accepts a problem with one of these codes that is about the step's machine, or about the whole cluster."""
    node = turn.world.node_names[victim(turn)]
    return lambda problem: problem["code"] in codes and (problem["kind"] == "cluster" or node in (problem["subject"], problem["part"]))


@contextlib.contextmanager
def fault(turn: Turn, text: str, is_named_by: Callable[[Any], bool] | None) -> Iterator[int]:
    """Yields the duration that the fault is to have."""
    seconds = turn.chance.choice(DURATIONS_S)
    with turn.world.disturbed(Disturbance(f"{victim(turn)} {text} for {seconds} s", True, is_named_by)):
        yield seconds


def kind_of(process: Process) -> str:
    return "server" if process.name == "flotilla" and " server " in process.command else process.name


@contextlib.contextmanager
def signalled(turn: Turn, kinds: tuple[str, ...], how: signal.Signals) -> Iterator[tuple[Process, int, Disturbance]]:
    """Sends the signal to a process of one of these kinds, or else to the server. Yields the process with its pidfd."""
    world, machine = turn.world, victim(turn)
    order, position = [*turn.chance.sample(kinds, len(kinds)), "server"], turn.chance.random()
    chosen: list[tuple[Process, int]] = []

    def send() -> object:
        processes = machine.processes()
        for kind in order:
            if candidates := [process for process in processes if kind_of(process) == kind]:
                process = candidates[int(position * len(candidates))]
                pidfd = pidfds.open_process(process.pid)
                pidfds.send_signal(pidfd, how)
                chosen.append((process, pidfd))
                return None
        return f"{machine} has no server"

    world.eventually(5, send)
    process, pidfd = chosen[0]
    with world.disturbed(Disturbance(f"{kind_of(process)} ({process.command[:50]}) on {machine} gets {how.name}", True)) as disturbance:
        yield process, pidfd, disturbance
    os.close(pidfd)


def has_ended(pidfd: int, within_s: float) -> bool:
    poll = select.poll()
    poll.register(pidfd, select.POLLIN)
    return bool(poll.poll(within_s * 1000))


def is_stopped(pidfd: int) -> bool:
    pid = pathlib.Path(f"/proc/self/fdinfo/{pidfd}").read_text().partition("Pid:")[2].split()[0]
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return "(stopped)" in pathlib.Path(f"/proc/{pid}/status").read_text()
    return False


def kill(kinds: tuple[str, ...], turn: Turn) -> None:
    with signalled(turn, kinds, signal.SIGKILL):
        turn.world.sleep(1)


def applications(turn: Turn) -> tuple[str, ...]:
    return APPLICATIONS + (HA_APPLICATIONS if turn.world.ha_keys else ())


def kill_application(turn: Turn) -> None:
    kill(applications(turn), turn)


def serving_processes(turn: Turn) -> dict[str, int]:
    node = turn.world.node_names[victim(turn)]
    return {f"{one['id']} of {service['release']['made']}": one["pid"] for service in turn.world.api("/v1/fleet/services?instances&stale")["services"]
            for one in service["instances"] if one["node"] == node and one["state"] == "ready"}


def stop_own(kinds: tuple[str, ...], turn: Turn) -> None:
    """The test never lets the process continue. Flotilla must resume or replace it, name it, and restart no instance."""
    world = turn.world
    world.eventually(5, lambda: not victim(turn).status() and f"{victim(turn)} does not respond")
    before = serving_processes(turn)
    with signalled(turn, kinds, signal.SIGSTOP) as (_, pidfd, disturbance):
        while not has_ended(pidfd, 0.5) and is_stopped(pidfd):
            require(5, time.monotonic() < disturbance.start + REPLACEMENT_S, f"{disturbance.text}, and is still stopped after {REPLACEMENT_S} s")
    is_named_by = naming(turn, "process_unresponsive")
    world.eventually(6, lambda: not any(map(is_named_by, soak_promises.problems_at(victim(turn)))) and f"{disturbance.text}, which is not named", 30)
    restarted = [name for name, pid in serving_processes(turn).items() if before.get(name, pid) != pid]
    require(5, not restarted or world.faults_since(disturbance.start - 30) != [disturbance], f"{disturbance.text}, and {restarted} restart")


def stop_application(turn: Turn) -> None:
    """Flotilla must replace a stopped service. It never restarts a database or a task for that reason, so the test lets those continue."""
    with signalled(turn, applications(turn), signal.SIGSTOP) as (process, pidfd, disturbance):
        disturbance.is_named_by = lambda problem: problem["kind"] == "service"
        if process.name == "python3" and "shop_" in process.command and "shop_tasks.py" not in process.command:
            require(5, has_ended(pidfd, HUNG_INSTANCE_S), f"{disturbance.text}, and is not replaced")
        elif not has_ended(pidfd, turn.chance.choice(DURATIONS_S)):
            pidfds.send_signal(pidfd, signal.SIGCONT)


def turn_off(text: str, how: Callable[[Machine], None], turn: Turn) -> None:
    machine = victim(turn)
    with fault(turn, text, None) as seconds:
        how(machine)
    with turn.world.disturbed(Disturbance(f"{machine} is off", True, naming(turn, *NODE_DOWN))):
        wall_clock.reboot(machine.root / "var/lib/flotilla")
        turn.world.sleep(seconds)
        machine.boot()


def freeze(turn: Turn, seconds: float) -> None:
    switch = victim(turn).cgroup / "cgroup.freeze"
    switch.write_text("1")
    try:
        turn.world.sleep(seconds)
    finally:
        switch.write_text("0")


def pause_machine(turn: Turn) -> None:
    with fault(turn, "is paused", naming(turn, *NODE_DOWN)) as seconds:
        freeze(turn, seconds)


def starve_cpu(turn: Turn) -> None:
    """Lets the machine run for a tenth of the time. That must not be taken for a hang."""
    world, machine = turn.world, victim(turn)
    with fault(turn, "is short of CPU time", naming(turn, "node_overloaded", *NODE_DOWN)) as seconds:
        restarts = machine.log().count(RESTART)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            freeze(turn, 0.45)
            world.sleep(0.05)
        require(5, machine.log().count(RESTART) <= restarts + 1, f"{machine} keeps restarting its server")


def block(turn: Turn, text: str, match: str, is_named_by: Callable[[Any], bool]) -> None:
    """Drops frames on the test's bridge, where no machine can see the rule."""
    table = f"bridge step{turn.step.number}"
    with fault(turn, text, is_named_by) as seconds:
        run("nft", f"table {table} {{ chain frames {{ type filter hook postrouting priority 0; {match} drop; }}; }}")
        turn.world.sleep(seconds)
        run("nft", f"delete table {table}")


def block_port(turn: Turn) -> None:
    ports = [("tcp dport 8300", naming(turn, *NODE_DOWN)), ("udp dport 20000-29999", naming(turn, *TUNNEL_DOWN)),
             ("tcp dport 443", naming(turn, "public_port_blocked"))]
    port, is_named_by = turn.chance.choices(ports, weights=(2, 2, 1))[0]
    block(turn, f"receives nothing at {port}", f"ip daddr {victim(turn).public} {port}", is_named_by)


def block_direction(turn: Turn) -> None:
    others = turn.chance.sample([machine for machine in turn.world.members if machine is not victim(turn)], turn.chance.randint(1, 2))
    text, own, other = turn.chance.choice((("cannot send to", "saddr", "daddr"), ("receives nothing from", "daddr", "saddr")))
    block(turn, f"{text} {others}", f"ip {own} {victim(turn).public} ip {other} {{ {', '.join(machine.public for machine in others)} }}",
          naming(turn, *NODE_DOWN, *TUNNEL_DOWN))


def fill_disk(turn: Turn) -> None:
    """Shrinks the machine's file system first, so that the filling takes little memory."""
    world, machine = turn.world, victim(turn)
    usage = os.statvfs(machine.root)
    with fault(turn, "has a full disk", naming(turn, "disk_low", "writes_rejected", *NODE_DOWN)) as seconds:
        world.full_disks.add(machine)
        run(*world.site.at_disks, "mount", "-o", f"remount,size={(usage.f_blocks - usage.f_bfree) * usage.f_frsize + (256 << 20)}", machine.disk)
        machine.sh("head -c 1G /dev/zero >/filling", expected=1)
        world.sleep(seconds)
        (machine.root / "filling").unlink()
        run(*world.site.at_disks, "mount", "-o", f"remount,size={DISK_BYTES}", machine.disk)


def reload_firewall(turn: Turn) -> None:
    """Does what Debian's nftables.service does, while connections arrive at the private ports."""
    world, machine = turn.world, victim(turn)
    ports = soak_link.ports_to_scan(world, machine)
    with world.disturbed(Disturbance(f"{machine} reloads its firewall", True)):
        reloads = world.spawn(str(turn.step), lambda: machine.sh("for _ in 1 2 3; do nft flush ruleset; sleep 1; done"))
        while reloads.is_alive():
            soak_link.scan(world, machine, ports, 0.01)


FAULTS: dict[str, Callable[[Turn], None]] = {
    "kill_server": functools.partial(kill, ("server",)),
    "kill_own_process": functools.partial(kill, OWN_PROCESSES[1:]),
    "kill_application": kill_application,
    "stop_server": functools.partial(stop_own, ("server",)),
    "stop_own_process": functools.partial(stop_own, OWN_PROCESSES[1:]),
    "reboot": functools.partial(turn_off, "shuts down", Machine.shut_down),
    "cut_power": functools.partial(turn_off, "loses power", Machine.power_off),
    **{step.__name__: step for step in (stop_application, pause_machine, starve_cpu, block_port, block_direction, fill_disk, reload_firewall)},
}
