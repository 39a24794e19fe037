#!/usr/bin/env python3
"""Commands and requests wait until a new cluster has its feature version. new_cluster_test.py PROGRAM."""

import http.client
import json
import pathlib
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from fleet_rig import Fleet  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
PROJECT = {"project": "blog", "services": {"index": {"run": "true", "job": {}}}}
RULES = {"groups": [{"name": "tea", "rules": [{"record": "cups:total", "expr": "sum(cups)"}]}]}
SPANS = [{"traceId": "1" * 16, "id": "2" * 16, "name": "brew", "timestamp": time.time_ns() // 1000}]


def what_is_sent_before_the_first_election_succeeds() -> None:
    fleet = Fleet(PROGRAM)
    fleet.start_at_once = False
    with fleet:
        first, *others = fleet.nodes
        first.start()
        first.wait_status()
        (fleet.root / "flotilla.yaml").write_text(json.dumps(PROJECT))
        (fleet.root / "rules.yaml").write_text(json.dumps(RULES))
        commands = [subprocess.Popen([PROGRAM, *args, f"--addr={first.host}:{first.http}"], cwd=fleet.root, text=True, stdout=subprocess.PIPE,
                                     stderr=subprocess.STDOUT) for args in (["deploy", "flotilla.yaml"], ["rules", "import", "rules.yaml"])]
        connections = []
        for method, target, body in (("PUT", "/v1/flotilla/gateway", {"routes": [{"match": "/a", "respond": {"body": "a"}}]}),
                                     ("POST", "/zipkin/api/v2/spans", SPANS)):
            connections.append(http.client.HTTPConnection(first.host, first.http, timeout=60))
            connections[-1].request(method, target, iter([json.dumps(body).encode()]), {"Content-Type": "application/json"})  # streamed
        for node in others:
            node.start()
        outputs = [command.communicate(timeout=60)[0] for command in commands]
        rig.check_calm(all(command.returncode == 0 for command in commands), outputs)  # the commands wait for 10 s
        check("feature version" not in "".join(outputs), outputs)
        for connection in connections:
            response = connection.getresponse()
            check(response.status < 300, f"{response.status} {response.read()!r}")
            connection.close()


def restarted_founders_wait_for_the_feature_version() -> None:
    fleet = Fleet(PROGRAM)
    fleet.start_at_once = False
    with fleet:
        first, *others = fleet.nodes
        for _ in range(2):
            first.kill()
            first.start()
            first.wait_status()
        (fleet.root / "flotilla.yaml").write_text(json.dumps(PROJECT))
        deploy = subprocess.Popen([PROGRAM, "deploy", "flotilla.yaml", f"--addr={first.host}:{first.http}"], cwd=fleet.root, text=True,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        for node in others:
            node.start()
        rig.wait_until("a leader", lambda: first.wait_status()["known_leader"], pause_s=0.002)
        response = rig.ask(first.http, "POST", "/zipkin/api/v2/spans", json.dumps(SPANS), {"Content-Type": "application/json"})
        output = deploy.communicate(timeout=60)[0]
        check(response.status < 300 and "upgrade" not in output, response.text() + output)
        rig.check_calm(deploy.returncode == 0, output)


def a_restarted_founder_without_quorum_requests_no_upgrade() -> None:
    fleet = Fleet(PROGRAM)
    fleet.start_at_once = False
    with fleet:
        first = fleet.nodes[0]
        for _ in range(2):
            first.kill()
            first.start()
            first.wait_status()
        rig.wait_until("writes no longer wait", lambda: not first.wait_status()["starting"], 60)
        response = rig.ask(first.http, "POST", "/zipkin/api/v2/spans", json.dumps(SPANS), {"Content-Type": "application/json"})
        check(response.status >= 500 and "No cluster leader" in response.text(), response.text())


def a_starting_node_does_not_take_acls_for_enabled() -> None:
    with Fleet(PROGRAM) as fleet:
        first, *others = fleet.nodes
        rig.wait_until("the feature version", lambda: first.wait_status()["level"]["level"] > 1)
        for node in fleet.nodes:
            node.stop()
        first.start()
        status = first.wait_status()
        connection = http.client.HTTPConnection(first.host, first.http, timeout=60)
        connection.request("POST", "/v1/acl/login", json.dumps({"AuthMethod": "ci", "BearerToken": "x"}))
        for node in others:
            node.start()
        code = connection.getresponse().status
        connection.close()
        check(code == 401, f"a login learns that ACLs are disabled, but gets {code}")
        check(status["starting"] or not status["asks_for_tokens"], status)
        rig.wait_until("the node has started", lambda: not first.wait_status()["starting"])


if __name__ == "__main__":
    sys.exit(rig.run_cases([what_is_sent_before_the_first_election_succeeds, restarted_founders_wait_for_the_feature_version,
                            a_restarted_founder_without_quorum_requests_no_upgrade, a_starting_node_does_not_take_acls_for_enabled]))
