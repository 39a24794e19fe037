#!/usr/bin/env python3
"""A server that has given root away runs services as other users, also after an upgrade. spawner_test.py PROGRAM."""

import os
import pathlib
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import pidfds  # noqa: E402
from fleet_rig import Fleet, has_ended  # noqa: E402
from rig import Node, ask, check, run_cases, wait_until  # noqa: E402

OWNER, DAEMON = 65534, 1
# As `flotilla node upgrade` starts the next one: with what the server has kept.
WITHOUT_ROOT = ["setpriv", f"--reuid={OWNER}", f"--regid={OWNER}", "--clear-groups", "--inh-caps=+net_bind_service",
                "--ambient-caps=+net_bind_service", "--pdeathsig=KILL"]


def field(pid, name):
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split(f"\n{name}:")[1].split()[0])


def upgrade(fleet, node):
    old, node.process = node.process, None
    node.start(WITHOUT_ROOT, take_over="true")
    check(old.wait(60) == 0, node.log()[-2000:])
    fleet.wait_leader()


def start(fleet, name, **file):
    """Returns the pid of its one instance."""
    fleet.deploy(name, run="sleep 999", listen="none", **file)
    return fleet.wait_ready(name, 1)[0]["pid"]


def warning(node):
    answer = ask(node.http, "GET", "/v1/fleet/nodes?stale")
    return answer.json()["nodes"][0]["warning"] if answer.status == 200 else "no answer"


def wait_warning(node, message):
    wait_until(f"it warns: {message}", lambda: message in warning(node) and message in node.log())


def wait_problem(node: Node, text: str) -> None:
    wait_until(f"it lists: {text}", lambda: text in ask(node.http, "GET", "/v1/flotilla/problems").text(), 60, 0.2)


def the_spawner_is_handed_over_and_its_loss_is_reported():
    if os.geteuid() != 0:
        return "needs root"
    fleet = Fleet(sys.argv[1], 1, lambda number: {"run_as": "daemon"})
    fleet.start_at_once = False
    with fleet:
        fleet.root.chmod(0o711)
        node = fleet.nodes[0]
        node.directory.mkdir(mode=0o700)
        os.chown(node.directory, OWNER, OWNER)
        fleet.start()
        first = start(fleet, "first", user="daemon")
        spawner = field(field(first, "PPid"), "PPid")
        check(field(spawner, "PPid") == node.process.pid, "its shim is not of the server's spawner")
        lacks_nothing = "fleet_limited" not in node.log()  # in a container root may
        handle = pidfds.open_process(spawner)

        upgrade(fleet, node)
        second = start(fleet, "second", user="daemon")
        check(field(first, "Uid") == field(second, "Uid") == DAEMON, "they are not the user's")
        fleet.deploy("greedy", run="sleep 999", listen="none", user="root")
        fleet.wait("greedy", "root is refused", lambda service: "--run-as root" in str(service))

        pidfds.send_signal(handle, signal.SIGKILL)
        wait_until("the spawner ends", lambda: has_ended(spawner))
        third = start(fleet, "third", user="daemon")
        check(field(third, "Uid") == DAEMON, "the spare has not become a root spawner")
        os.kill(field(first, "PPid"), signal.SIGSTOP)
        for summary in ("The flotilla-spawner on", "The flotilla-shim first"):
            wait_problem(node, summary)

        os.killpg(spawner, signal.SIGKILL)  # the new spawner and its spare
        wait_warning(node, "the spawner was killed")
        wait_problem(node, "isolation_lost")
        os.kill(field(third, "PPid"), signal.SIGKILL)
        fleet.deploy("fourth", run="sleep 999", listen="none")
        for name in ("third", "fourth"):
            fleet.wait(name, "it waits", lambda service: "can no longer isolate" in str(service))
        upgrade(fleet, node)
        wait_warning(node, "had no spawner")
        check(not any(map(has_ended, (first, second))), "a service has ended")

        node.stop()
        node.start()
        fleet.wait_leader()
        check(field(fleet.wait_ready("fourth", 1)[0]["pid"], "Uid") != OWNER or not lacks_nothing, "it runs as the node's user")
        wait_until("the warning goes", lambda: not warning(node) if lacks_nothing else "spawner" not in warning(node))
    return None


if __name__ == "__main__":
    sys.exit(run_cases([the_spawner_is_handed_over_and_its_loss_is_reported]))
