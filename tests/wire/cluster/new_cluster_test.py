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


if __name__ == "__main__":
    sys.exit(rig.run_cases([what_is_sent_before_the_first_election_succeeds]))
