#!/usr/bin/env python3
"""Under systemd, a node recovers from the hang of any of its parts, and names it. hangs_test.py PROGRAM.

The cases share one cluster, which begins and ends with a release that has no watchdog.
"""

import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import hang  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from machines import PROGRAM  # noqa: E402
from production import Machine, Production, run_cases  # noqa: E402
from rig import check, wait_until  # noqa: E402

BINARY = "/usr/local/bin/flotilla"
LIMIT_S = 90  # a busy machine extends the node's own limits
RESUMED, REPLACED, RESTARTED = "was resumed", "was replaced", "the server was restarted"


def unit(machine: Machine, name: str) -> str:
    return machine.run("systemctl", "show", "--value", "-p", name, "flotilla").strip()


def pid_of(machine: Machine, name: str) -> str:
    return machine.run("pgrep", "-ox", name[:15]).strip()


def instance_pids() -> list[str]:
    return [machine.run("pgrep", "-f", "^python3 -ES") for machine in site.machines]


def hold(machine: Machine, *threads: str) -> None:
    machine.sh(f"setsid python3 -B {hang.__file__} {' '.join(threads)} >/dev/null 2>&1 &")


def wait_named(*incidents: tuple[Machine, str, str]) -> None:
    began = time.monotonic()
    for machine, part, outcome in incidents:
        def is_listed(machine: Machine = machine, part: str = part, outcome: str = outcome) -> bool:
            return bool(machine.status()) and any(
                row["subject"] == f"n{machine.number}" and row["summary"].startswith(f"The {part}") and outcome in row["cause"]
                for row in machine.api("/v1/flotilla/problems")["problems"])

        wait_until(f"{machine} lists {part}: {outcome}", is_listed, LIMIT_S, 0.5)
        print(f"# {part}: {outcome}, listed within {time.monotonic() - began:.0f} s", flush=True)
        check(any(part in line and outcome in line for line in machine.log().splitlines()), f"the log of {machine} does not name {part}")
    wait_until("all nodes have a leader", lambda: all((machine.status() or {}).get("known_leader") for machine in site.machines), LIMIT_S, 0.5)


def wait_armed(machine: Machine) -> None:
    last = unit(machine, "WatchdogTimestampMonotonic")
    wait_until("systemd gets keep-alive messages",
               lambda: unit(machine, "WatchdogUSec") == "20s" and unit(machine, "WatchdogTimestampMonotonic") != last, LIMIT_S, 0.5)


def an_upgrade_and_a_reload_arm_the_watchdog() -> None:
    site.deploy("shop", scale=3)
    site.operator.run("rm", BINARY)
    site.operator.write(BINARY, pathlib.Path(PROGRAM).read_bytes(), 0o755)
    site.flotilla("cluster", "upgrade", "--from", BINARY)
    site.machines[0].run("systemctl", "reload", "flotilla")
    for machine in site.machines:
        wait_armed(machine)
        check("process_unresponsive" not in machine.log(), f"{machine} reports a hang")


def a_repair_stays_listed_after_a_reload() -> None:
    first = site.machines[0]
    server = unit(first, "MainPID")
    pid = pid_of(first, "flotilla-filter")
    # The reload comes before the server's next check, which would read the spawner's report.
    first.sh(f"kill -STOP {pid}; sleep 0.1; while grep -q '(stopped)' /proc/{pid}/status; do sleep 0.01; done; systemctl reload flotilla")
    wait_until("a new server runs", lambda: unit(first, "MainPID") != server, LIMIT_S, 0.5)
    wait_named((first, "flotilla-filter", RESUMED))


def stopped_processes_cost_no_instance() -> None:
    first, second, third = site.machines
    before = instance_pids()
    helpers = ["flotilla-shim", "flotilla-router", "flotilla-filter", "flotilla-monitor", *wireguard_go()]
    second.run("kill", "-STOP", *(pid_of(second, name) for name in helpers))
    third.run("kill", "-STOP", pid_of(third, "flotilla-spare"), pid_of(third, "flotilla-spawner"))
    first.run("kill", "-STOP", unit(first, "MainPID"))
    wait_named((first, "server", RESTARTED), *((second, name, RESUMED) for name in helpers), (third, "flotilla-spawner", REPLACED))
    check(instance_pids() == before, "an instance has restarted")


def wireguard_go() -> list[str]:
    return ["wireguard-go"] if site.machines[0].run("pgrep", "-x", "wireguard-go", expected=None) else []


def hung_threads_and_helpers_cost_no_instance() -> None:
    first, second, third = site.machines
    before = instance_pids()
    helpers = ["flotilla-spawner", "flotilla-router", "flotilla-monitor"]
    for name in (*helpers, "flotilla-shim"):
        hold(second, pid_of(second, name))
    hold(first, unit(first, "MainPID"))
    stuck_filter = pid_of(third, "flotilla-filter")
    hold(third, stuck_filter)
    tunnel = wireguard_go()
    for name in tunnel:
        hold(third, *third.run("ls", f"/proc/{pid_of(third, name)}/task").split())
    wait_named(*((third, name, REPLACED) for name in tunnel))
    wait_until("the filter process is replaced",
               lambda: third.run("pgrep", "-nx", "flotilla-filter", expected=None).strip() not in ("", stuck_filter), LIMIT_S, 0.5)
    wait_until("the hung filter process ends",
               lambda: third.run("ps", "-o", "state=", stuck_filter, expected=None).strip() in ("", "Z"), LIMIT_S, 0.5)
    wait_named((first, "main thread", RESTARTED), (second, "flotilla-shim shop", "makes no progress"),
               *((second, name, REPLACED) for name in helpers))
    check(instance_pids() == before, "an instance has restarted")


def a_hung_shim_does_not_block_a_release() -> None:
    site.deploy("shop", scale=3, env={"VERSION": "2"})
    wait_named((site.machines[1], "flotilla-shim shop", REPLACED))


def the_server_restarts_when_its_spawner_cannot_help() -> None:
    _, second, third = site.machines
    second.run("kill", "-STOP", pid_of(second, "flotilla-spare"), pid_of(second, "flotilla-spawner"), unit(second, "MainPID"))
    third.run("kill", "-KILL", "--", f"-{third.run('ps', '-o', 'pgid=', pid_of(third, 'flotilla-spawner')).strip()}")
    wait_named((third, "flotilla-spawner", RESTARTED), (second, "server", RESTARTED))
    check(second.run("pgrep", "-cx", "flotilla-spawne").strip() == "1", "the stopped spawner is left")


def a_return_to_the_release_turns_the_watchdog_off() -> None:
    first = site.machines[0]
    assert old is not None
    first.write("old", old.read_bytes(), 0o755)
    first.run("./old", "install")
    server = unit(first, "MainPID")
    check(unit(first, "WatchdogUSec") == "0", "systemd expects keep-alive messages")
    wait_until("the problems end", lambda: "stopped responding" not in site.machines[1].request("GET", "/v1/flotilla/problems").text(), 120, 1)
    check("flotilla-router" in site.machines[1].request("GET", "/v1/flotilla/changes").text(), "the history has no hang")
    check(unit(first, "MainPID") == server, "the released server has restarted")


if __name__ == "__main__":
    if (old := released.program(released.FIFTH)) is None:
        sys.exit(rig.skip_all(released.why_missing()))
    site = Production(program=old, private_network=False)
    sys.exit(run_cases(site, [an_upgrade_and_a_reload_arm_the_watchdog, a_repair_stays_listed_after_a_reload, stopped_processes_cost_no_instance,
                              hung_threads_and_helpers_cost_no_instance, a_hung_shim_does_not_block_a_release,
                              the_server_restarts_when_its_spawner_cannot_help, a_return_to_the_release_turns_the_watchdog_off]))
