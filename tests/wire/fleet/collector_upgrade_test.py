#!/usr/bin/env python3
"""A collector that 0ae66464 has deployed keeps forwarding the data of other projects. collector_upgrade_test.py PROGRAM."""

import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import released  # noqa: E402
import rig  # noqa: E402
from project_telemetry_test import STAGING, Site, equal  # noqa: E402
from rig import wait_until  # noqa: E402


def a_collector_keeps_all_names_but_those_of_isolated_projects() -> None:
    site.set_secrets()
    site.deploy("orders", "shop", isolated=False)
    site.deploy("collector", "blog", isolated=False)
    site.root = site.must("PUT", "/v1/acl/bootstrap")["SecretID"]
    equal(site.stored_names("collector", "orders"), {"orders"})
    released.replace(site.fleet, site.fleet.nodes[0], pathlib.Path(sys.argv[1]).resolve())
    equal(site.stored_names("collector", "orders"), {"orders"})
    wait_until("the feature version rises", lambda: site.call("PUT", "/v1/flotilla/level", {"raise": True}).status == 200)
    site.deploy(STAGING, "shop-staging")
    equal(site.stored_names("collector", "orders"), {"orders"})
    equal(site.stored_names("collector", STAGING), {"collector"})


def spans_keep_the_name_of_their_application() -> None:
    """Dashboards and rules of the upgraded cluster select that name."""
    url = site.env["orders"]["MANAGEMENT_ZIPKIN_TRACING_ENDPOINT"]
    site.push(url[url.index("/api/"):], [{"traceId": "a1" * 16, "id": "b2" * 8, "name": "find", "timestamp": time.time_ns() // 1000,
                                          "duration": 900, "localEndpoint": {"serviceName": "order-app"}}], {})
    trace = wait_until("the span is stored", lambda: (found := site.call("GET", f"/v1/flotilla/traces/{'a1' * 16}")).status == 200 and found.text())
    rig.check("order-app" in trace, trace)


if __name__ == "__main__":
    old = released.program(released.FOURTH)
    if old is None:
        sys.exit(rig.skip_all(released.why_missing()))
    site = Site(old)
    with site.fleet:
        sys.exit(rig.run_cases([a_collector_keeps_all_names_but_those_of_isolated_projects, spans_keep_the_name_of_their_application]))
