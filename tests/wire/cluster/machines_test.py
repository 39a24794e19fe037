#!/usr/bin/env python3
"""Nodes on machines of their own, set up as docs/guides/cluster.md says: each has its API at 127.0.0.1, and only its peer port is to be reached.

machines_test.py FLOTILLA [CASE...]: prints TAP. Needs the right to make network namespaces. Standard library only.
"""

import pathlib
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from machines import PROGRAM, Machines, run_cases  # noqa: E402
from rig import check, wait_until  # noqa: E402


def the_first_start_says_whom_it_waits_for():
    with Machines(3) as machines:
        first, second, third = machines.all
        for one in (first, second):
            one.start("--id", one.number, "--peers", machines.peers)
        for one in (first, second):
            wait_until("it names the third", lambda one=one: "waiting for node 3 at 10.0.0.3:8300" in one.status(), 30, 0.2)
        wait_until("in the log, too", lambda: 'missing="3=10.0.0.3:8300"' in first.log() and "requires all nodes" in first.log())
        third.start("--id", 3, "--peers", machines.peers)
        wait_until("then it begins", lambda: machines.says(first, 3, 3), 30, 0.2)


def every_node_says_the_same_of_all():
    with Machines(3) as machines:
        machines.found()

        def rows(one):
            return [line.split()[:4] for line in one.status().splitlines() if line.startswith(("n1 ", "n2 ", "n3 "))]

        wait_until("all have said who they are", lambda: all(len(rows(one)) == 3 for one in machines.all), 30, 0.2)
        wait_until("all say the same", lambda: rows(machines.all[0]) == rows(machines.all[1]) == rows(machines.all[2]) != [], 30, 0.2)
        addresses = [row[1] for row in rows(machines.all[0])]
        check(addresses == ["10.0.0.1", "10.0.0.2", "10.0.0.3"], f"status shows each machine's address: {addresses}")
        machines.all[1].stop(signal.SIGKILL)
        for one in (machines.all[0], machines.all[2]):
            wait_until("one is dead", lambda one=one: machines.says(one, 2, 3), 30, 0.2)


def a_node_joins_only_where_others_reach_it_and_may_move():
    with Machines(4) as machines:
        machines.found()
        first, _, _, fourth = machines.all
        output = fourth.on(*fourth.command("--join", "10.0.0.1:8300"), expected=1)
        check("cannot reach this node at 127.0.0.1:8300: set --peer-listen 10.0.0.4:8300" in output, output)
        fourth.start("--join", "10.0.0.1:8300", "--peer-listen", "10.0.0.4:8300")
        wait_until("it is there", lambda: machines.says(first, 4, 4), 30, 0.2)
        wait_until("it says what it waits for", lambda: "n4 is not a voter yet: " in first.status(), 30, 0.2)
        fourth.stop()
        fourth.move("10.0.0.14")
        fourth.start("--peer-listen", "10.0.0.14:8300")
        wait_until("it is back", lambda: machines.says(first, 4, 4) and "10.0.0.14" in first.on(PROGRAM, "members", "ls"), 60, 0.2)


def before_there_are_tokens_an_api_beyond_loopback_serves_its_own_machine():
    with Machines(2, founders=1) as machines:
        first, second = machines.all
        first.start("--id", 1, "--peers", machines.peers, "--http", "10.0.0.1:8500", "--nats", "10.0.0.1:4222")

        def request(one, path):
            return one.on("curl", "-s", "-m", "15", f"http://10.0.0.1:8500{path}", expected=None)

        wait_until("it is served, and so are the node's own questions",
                   lambda: '"members"' in request(first, "/v1/flotilla/nodes/1/v1/flotilla/members"), 30, 0.2)
        check("remote clients are denied" in request(second, "/v1/flotilla/members"), "the other one is not")
        ping = r"exec 3<>/dev/tcp/10.0.0.1/4222; printf 'CONNECT {\"verbose\":false}\r\nSUB a 1\r\nPING\r\n' >&3; head -n 2 <&3"
        output = [one.on("bash", "-c", ping).splitlines()[1] for one in (first, second)]
        check(output == ["PONG", "-ERR 'Authorization Violation'"], f"nor are its clients of NATS: {output}")


CASES = [the_first_start_says_whom_it_waits_for, every_node_says_the_same_of_all, a_node_joins_only_where_others_reach_it_and_may_move,
         before_there_are_tokens_an_api_beyond_loopback_serves_its_own_machine]


if __name__ == "__main__":
    sys.exit(run_cases(CASES))
