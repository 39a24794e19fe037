#!/usr/bin/env python3
"""One service as people see it: its mode.

service_test.py FLOTILLA [CASE...]: prints TAP. Standard library only.
"""

import json
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()


def run(node, *words, code=0):
    done = subprocess.run([PROGRAM, *words, "--addr", f"127.0.0.1:{node.http}"], capture_output=True, text=True, timeout=60)
    check(done.returncode == code, f"{words}: {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout + done.stderr


def told(node, **wanted):
    return [change for change in json.loads(run(node, "changes", "--json")) if wanted.items() <= change.items()]


def a_mode_is_set_taken_back_and_told():
    with rig.Cluster(PROGRAM, 1) as cluster:
        node = cluster.wait_leader()
        wait_until("it follows", lambda: told(node, event="node_started"))
        for mode, shown in (("ap", "AP"), ("CP", "CP"), ("default", "default")):
            run(node, "service", "mode", "Shop/mode", mode)
            wait_until(shown, lambda: told(node, event="mode_changed", service="shop/mode", mode=shown, who="anonymous"))
        check("no mode" in run(node, "service", "mode", "shop", "both", code=2), "a mode is one of three")
        for path, body, status in (("shop/mode", '{"mode": "both"}', 400), ("shop/mode", '{"mood": "AP"}', 400), ("shop/mode", "{}", 400),
                                   ("shop/mode", "AP", 400), ("x" * 129 + "/mode", '{"mode": "AP"}', 400), ("shop/more", '{"mode": "AP"}', (404, 405))):
            answer = rig.ask(node.http, "PUT", f"/v1/flotilla/services/{path}", body)
            check(answer.status in (status if isinstance(status, tuple) else (status,)) and answer.json()["reason"], f"{path} {body}: {answer.text()}")


CASES = [a_mode_is_set_taken_back_and_told]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES))
