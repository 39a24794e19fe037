#!/usr/bin/env python3
"""An isolated project meets no other in the registry, the configuration and NATS. separation_test.py PROGRAM."""

import json
import os
import pathlib
import shlex
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import jute  # noqa: E402
import nats_rig  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE  # noqa: E402
from identity_test import NO_AUTH, RELAY, Service, Site, may_publish, may_subscribe, put  # noqa: E402
from rig import check, run_cases, wait_until  # noqa: E402

NO_NODE = -101
REGISTRIES = ["registry:consul", "registry:eureka", "registry:zookeeper"]
STAGING = {"project": "shop-staging", "isolated": True}
site: Site
production: Service
staging: Service


def deploy(name: str, needs: list[str], **file: object) -> tuple[str, int]:
    """Returns the service's cluster-wide name and its release."""
    python = "/usr/bin/python3" if os.path.exists("/usr/bin/python3") else sys.executable
    response = site.must("POST", "/v1/fleet/deploy", {
        "name": name, "run": f"exec {python} -ESc {shlex.quote(RELAY)}", "ports": ["nats", "zk", "eureka"], "needs": needs,
        "rollout": AT_ONCE, "stop": {"delay": "0s"}, **file})
    return f"shop-staging-{name}" if file.get("project") == "shop-staging" else name, response["release"]


def consul_services(port: int, token: str = "") -> set[str]:
    return set(rig.ask(port, "GET", "/v1/catalog/services", None, {"X-Consul-Token": token}).json()) - {"consul"}


def start_both_projects() -> None:
    global production, staging
    nats_rig.wait_serving([site.nats])
    releases = [deploy("orders", [*REGISTRIES, "queue:MAIL"], project="shop"),
                deploy("customers", ["registry:consul"], project="shop"),
                deploy("billing", ["registry:consul"], project="shop"),
                deploy("mail", ["registry:consul"], project="post", offer=["service to shop-*"]),
                deploy("customers", ["registry:consul"], **STAGING),
                deploy("orders", [*REGISTRIES, "mail", "register:shop-staging-legacy", "queue:shop-staging_MAIL", "subject:shop-staging.>",
                                  "znode:/shop-staging"], **STAGING)]
    instances = [site.wait_ready(*release) for release in releases]
    production, staging = Service(instances[0]), Service(instances[-1])
    wait_until("all are registered", lambda: len(consul_services(site.node.http)) == len(releases))
    for key in "config/application/db", "config/orders/db", "config/shop-staging-orders/db":
        check(put(site.node.http, key) == 200, key)
    znodes = connect(site.zk)
    for path in "/config", "/config/application", "/services", "/services/orders":
        znodes.call("create", path, b"", jute.OPEN, 0)
    znodes.close()


def connect(port: int) -> jute.Link:
    link = jute.Link(port)
    check(link.connect() is not None, "no session")
    return link


def check_configuration() -> None:
    for path, status in ("application/db", 404), ("orders/db", 404), ("orders/?recurse", 404), ("shop-staging-orders/db", 200):
        check(rig.ask(staging.http, "GET", f"/v1/kv/config/{path}").status == status, path)
    check(rig.ask(production.http, "GET", "/v1/kv/config/application/db").status == 200, "production has lost its configuration")
    check(put(staging.http, "other") == 403, "staging writes any key")


def check_zookeeper() -> None:
    znodes = connect(staging.zk)
    check(znodes.call("children", "/config/application", False).error == NO_NODE, "staging reads the shared configuration")
    check(znodes.call("children", "/services/orders", False).error == NO_AUTH, "staging lists production's instances")
    check(znodes.call("create", "/services/billing", b"", jute.OPEN, 0).error == NO_AUTH, "staging creates production's znodes")
    check("'orders'" not in str(znodes.call("children", "/services", False)), "staging lists production's services")
    check(znodes.call("exists", "/", False).error == 0, "Spring's health indicator fails")
    paths = ["/shop-staging", "/shop-staging/services", "/shop-staging/services/orders", "/shop-staging/services/orders/1"]
    check([znodes.call("create", path, b"", jute.OPEN, 0).error for path in paths] == [0] * 4, "the project's own root is denied")
    check([znodes.call("delete", path, -1).error for path in reversed(paths)] == [0] * 4, "the project's own znodes stay")
    znodes.close()


CHECKS = [check_configuration, check_zookeeper]


def projects_are_separated_without_acls() -> None:
    start_both_projects()
    for check_protocol in CHECKS:
        check_protocol()


def projects_are_separated_although_the_anonymous_token_is_open() -> None:
    site.enable_acls()
    site.must("PUT", "/v1/acl/policy", {"Name": "open", "Rules": 'key_prefix "" { policy = "write" }  service_prefix "" { policy = "write" }'})
    site.must("PUT", "/v1/acl/token/00000000-0000-0000-0000-000000000002", {"Policies": [{"Name": "open"}]})
    wait_until("the anonymous token has the policy", lambda: put(site.node.http, "other") == 200)
    for check_protocol in CHECKS:
        check_protocol()


def a_project_token_reads_only_its_own_services() -> None:
    token = site.token("staging", 'project "shop-staging" { policy = "write" }')
    check(consul_services(site.node.http, token) == {"shop-staging-orders", "shop-staging-customers"}, consul_services(site.node.http, token))
    check(site.call("PUT", "/v1/agent/service/register", {"Name": "shop-staging-orders"}, token).status == 403, "it registers instances")


if __name__ == "__main__":
    site = Site(1)
    with site.fleet:
        sys.exit(run_cases([projects_are_separated_without_acls, projects_are_separated_although_the_anonymous_token_is_open,
                            a_project_token_reads_only_its_own_services]))
