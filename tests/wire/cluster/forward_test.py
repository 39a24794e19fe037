#!/usr/bin/env python3
"""Every member serves every request: over a broken link to the leader, and with all APIs on loopback.

forward_test.py FLOTILLA [CASE...]: prints TAP. Needs the right to make network namespaces. Standard library only.
"""

import json
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import machines  # noqa: E402
from machines import PROGRAM, Machine, Machines  # noqa: E402
from rig import Failure, check, check_calm, wait_until  # noqa: E402


def status(machine: Machine) -> dict:
    return machine.request("GET", "/v1/flotilla/status").json()


def row(observer: Machine, member: Machine) -> dict:
    return next(one for one in status(observer)["members"] if one["id"] == member.number)


def by_role(cluster: Machines) -> list[Machine]:
    """Returns the machines with the leader first."""
    leader = wait_until("there is a leader", lambda: next((one for one in cluster.all if status(one)["role"] == "leader"), None))
    return [leader, *(one for one in cluster.all if one is not leader)]


def command(machine: Machine, *args: object) -> str:
    """Repeats a command until it succeeds, and returns its output."""
    def attempt() -> list[str]:
        try:
            return [machine.on(PROGRAM, *args)]
        except Failure as failure:
            print(f"# {failure}".replace("\n", " "))
            return []

    return wait_until(f"{args} succeeds", attempt, 60, 0.5)[0]


def served(machine: Machine, method: str, path: str, body: object = None) -> str:
    """Repeats a request until it succeeds, and returns the response's body."""
    def attempt() -> list[str]:
        answer = machine.request(method, path, body)
        return [answer.text()] if answer.status == 200 else []

    return wait_until(f"{method} {path} succeeds", attempt, 60, 0.2)[0]


def a_broken_link_to_the_leader_is_relayed_until_it_heals() -> None:
    with Machines(3) as cluster:
        cluster.found()
        leader, cut, relay = by_role(cluster)
        command(leader, "groups", "add")
        group = max(one["id"] for one in leader.request("GET", "/v1/flotilla/groups").json()["groups"])
        command(leader, "groups", "lead", group, f"n{leader.number}")

        leader.on("ip", "route", "add", "blackhole", f"{cut.address}/32")
        wait_until("both ends use the relay", lambda: row(cut, leader).get("via") == row(leader, cut).get("via") == relay.number, 60, 0.2)
        for path in ("/v1/kv/key", f"/v1/flotilla/groups/{group}/kv/key"):
            for writer, reader in ((cut, leader), (leader, cut)):
                served(writer, "PUT", path, writer.number)
                value = served(reader, "GET", path + ("?raw&consistent" if path == "/v1/kv/key" else ""))
                check(value == str(writer.number), f"{path}: {value}")
        wait_until("the node reaches all others", lambda: cluster.says(cut, 3, 3), 60, 0.2)

        leader.on("ip", "route", "del", "blackhole", f"{cut.address}/32")
        wait_until("the link is direct again", lambda: all(one["connected"] and "via" not in one for one in (row(cut, leader), row(leader, cut))), 60, 0.2)
        command(cut, "kv", "put", "key", "healed")
        check_calm(cut.log().count("peer_relayed") == 1, cut.log())


def a_follower_changes_the_leader_and_the_members() -> None:
    with Machines(3) as cluster:
        cluster.found()
        _, follower, heir = by_role(cluster)
        wait_until("the named node leads", lambda: "the leader" in follower.on(PROGRAM, "members", "transfer", f"n{heir.number}", expected=None)
                   and status(heir)["role"] == "leader", 60, 0.5)
        check(json.loads(served(follower, "POST", "/v1/operator/raft/transfer-leader")) == {"Success": True}, "Consul's response")
        _, follower, other = by_role(cluster)
        other.stop()
        # Only the leader knows why a change has to wait.
        command(follower, "members", "demote", f"n{other.number}")
        output = command(follower, "members", "promote", f"n{other.number}")
        check_calm("change requested" in output, output)


if __name__ == "__main__":
    sys.exit(machines.run_cases([a_broken_link_to_the_leader_is_relayed_until_it_heals, a_follower_changes_the_leader_and_the_members]))
