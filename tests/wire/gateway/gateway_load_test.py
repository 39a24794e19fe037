#!/usr/bin/env python3
"""Many uploads and many long-lived responses through the gateway, with Node.js as client and instance. Output is TAP.

usage: gateway_load_test.py FLOTILLA [CASE...]
STREAMS in the environment sets the number of long-lived responses.
"""

import json
import os
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from gateway_rig import Gateway
import rig
from rig import check, wait_until

PROGRAM = sys.argv[1] if len(sys.argv) > 1 else "build/flotilla"
SCRIPT = pathlib.Path(__file__).resolve().parents[1] / "clients" / "gateway_load.js"
STREAMS = int(os.environ.get("STREAMS", "1500"))  # more than every per-request limit: 128, 256 and 1024


def run_scenario(scenario: str, count: int, **settings: object) -> None:
    """The service "app" has the settings. /other leads to a second service with the same instance."""
    (port,) = rig.free_ports(1)
    at = {"at": f"127.0.0.1:{port}"}
    with Gateway(PROGRAM) as gateway:
        gateway.configure(json.dumps({
            "services": {"app": at | settings, "other": at},
            "routes": [{"match": "/*", "to": "app"}, {"match": "/other", "to": "other"}]}))
        wait_until("the route is active", lambda: rig.ask(gateway.port, "GET", "/other").status == 502)
        done = subprocess.run(["node", SCRIPT, str(gateway.port), str(port), scenario, str(count)],
                              capture_output=True, text=True, timeout=60)
        check(done.returncode == 0, done.stderr[-2000:])


def long_lived_responses_over_http1_leave_capacity_for_requests() -> None:
    run_scenario("long_lived_http1", STREAMS)


def long_lived_responses_on_one_http2_connection_leave_capacity_for_requests() -> None:
    run_scenario("long_lived_http2", STREAMS)


def silent_event_streams_end_when_their_clients_close() -> None:
    run_scenario("closed_clients", 2)


def waiting_uploads_do_not_block_their_http2_connection() -> None:
    run_scenario("waiting_uploads", 100, limit={"in_flight": 2, "wait": "60s"}, try_timeout="60s")


CASES = [long_lived_responses_over_http1_leave_capacity_for_requests,
         long_lived_responses_on_one_http2_connection_leave_capacity_for_requests,
         silent_event_streams_end_when_their_clients_close,
         waiting_uploads_do_not_block_their_http2_connection]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
