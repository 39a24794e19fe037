#!/usr/bin/env python3
"""A program that deregisters its ID before it registers does not remove the instance of another machine.

other_machine_test.py FLOTILLA: prints TAP. Needs the right to make network namespaces.
"""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import machines  # noqa: E402
from assertions import equal  # noqa: E402
from rig import wait_until  # noqa: E402


def a_local_caller_must_name_the_node_of_another_machine() -> None:
    with machines.Machines(3) as cluster:
        cluster.found()
        first, second, _ = cluster.all
        wait_until("it is registered", lambda: first.request("PUT", "/v1/agent/service/register", {"Name": "web", "Port": 80}).status == 200)

        def healthy() -> list:
            answer = second.request("GET", "/v1/health/service/web?passing")
            return answer.json() if answer.status == 200 else []

        node = wait_until("the other machine shows it", healthy)[0]["Node"]["Node"]
        equal(second.request("PUT", "/v1/agent/service/deregister/web").status, 404)
        equal(second.request("PUT", f"/v1/agent/service/deregister/web?node={node}").status, 200)


if __name__ == "__main__":
    sys.exit(machines.run_cases([a_local_caller_must_name_the_node_of_another_machine]))
