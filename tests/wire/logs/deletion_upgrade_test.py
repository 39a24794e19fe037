#!/usr/bin/env python3
"""Log deletion and resent pushes while a cluster is upgraded from 8efb36d0. deletion_upgrade_test.py FLOTILLA: prints TAP.

The cases are the stages of one upgrade, so each depends on those before it.
"""

import json
import pathlib
import subprocess
import sys
import time
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import released  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

NEW = pathlib.Path(sys.argv[1]).resolve()
DELETE = ("log-deletions", "add", '{service_name="login"} |= "password"', "--since", "1h")


def cli(*args: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([NEW, *args, "--addr", f"127.0.0.1:{cluster.nodes[0].http}"], capture_output=True, text=True, timeout=120)


def texts(service: str = "login") -> list[str]:
    params = urllib.parse.urlencode({"query": f'{{service_name="{service}"}}', "direction": "forward"})
    answer = rig.ask(cluster.nodes[0].http, "GET", f"/loki/api/v1/query_range?{params}")
    return [value[1] for stream in answer.json()["data"]["result"] for value in stream["values"]] if answer.status == 200 else []


def a_deletion_is_rejected_while_a_member_is_old() -> None:
    at = time.time_ns() - 60 * 10 ** 9
    body = json.dumps({"streams": [{"stream": {"service_name": "login"}, "values": [[str(at), "password=1"], [str(at + 1), "logged in"]]}]})
    check(rig.ask(cluster.nodes[1].http, "POST", "/loki/api/v1/push", body, {"Content-Type": "application/json"}).status == 204, "push")
    released.replace(cluster, cluster.nodes[0], NEW)
    done = cli(*DELETE)
    check(done.returncode == 1 and "upgrade all nodes" in done.stderr, done)
    wait_until("both entries are returned", lambda: texts() == ["password=1", "logged in"])


def a_push_with_equal_entries_counts_once_if_both_versions_receive_it() -> None:
    body = json.dumps({"streams": [{"stream": {"service_name": "twice"}, "values": [[str(time.time_ns()), "equal"]] * 2}]})
    for node in cluster.nodes[:2]:
        answer = rig.until_accepted("the push", lambda n=node: rig.ask(n.http, "POST", "/loki/api/v1/push", body, {"Content-Type": "application/json"}),
                                    rig.server_error)
        check(answer.status == 204, answer.text())
    wait_until("the entries of one push are returned", lambda: texts("twice") == ["equal"] * 2)


def entries_of_the_released_version_are_deleted_after_the_upgrade() -> None:
    for node in cluster.nodes[1:]:
        released.replace(cluster, node, NEW)
    wait_until("the feature version is raised", lambda: cli("members", "level", "--raise").returncode == 0)
    wait_until("the deletion is accepted", lambda: cli(*DELETE).returncode == 0)
    wait_until("it is processed", lambda: {row["status"] for row in json.loads(cli("log-deletions", "ls", "--json").stdout)} == {"processed"}, 120)
    wait_until("one entry is left", lambda: texts() == ["logged in"])


if __name__ == "__main__":
    OLD = released.program(released.SECOND)
    if OLD is None:
        sys.exit(rig.skip_all(released.why_missing()))
    with rig.Cluster(OLD) as cluster:
        sys.exit(rig.run_cases([a_deletion_is_rejected_while_a_member_is_old, a_push_with_equal_entries_counts_once_if_both_versions_receive_it,
                                entries_of_the_released_version_are_deleted_after_the_upgrade]))
