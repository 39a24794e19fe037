#!/usr/bin/env python3
"""What registry:nacos in `needs` gives a deployed service. nacos_needs_test.py PROGRAM [CASE...]."""

import pathlib
import sys
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nacos_rig  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE, RUN  # noqa: E402
from rig import check, run_cases  # noqa: E402
from secured_node import SecuredNode  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
CLIENT: dict[str, Any] = {"run": RUN, "rollout": AT_ONCE, "stop": {"delay": "0s"}, "needs": "registry:nacos"}
SPRING = "SPRING_CLOUD_NACOS"


def deploy(name: str, **keys: object) -> dict[str, str]:
    """Returns the variables of the service's instance."""
    site.deploy(name, {**CLIENT, **keys})
    instance = site.ask(site.admin_token, "GET", f"/v1/fleet/services/{name}").json()["instances"][0]
    return dict(line.split("=", 1) for line in rig.ask(int(instance["address"].rpartition(":")[2]), "GET", "/env").text().splitlines())


def the_variables_log_each_client_in() -> None:
    env = deploy("orders")
    address, token = f"127.0.0.1:{site.ports['nacos']}", env["FLOTILLA_SERVICE_TOKEN"]
    for client in (SPRING, f"{SPRING}_CONFIG", f"{SPRING}_DISCOVERY"):
        check((env[f"{client}_SERVER_ADDR"], env[f"{client}_PASSWORD"]) == (address, token), env)
    check((env["DUBBO_REGISTRY_ADDRESS"], env["DUBBO_REGISTRY_PASSWORD"]) == (f"nacos://{address}", token), env)
    check(env["NACOS_ADDR"] == address and env[f"{SPRING}_DISCOVERY_IP"] == env["HOST"] and "DUBBO_IP_TO_REGISTRY" not in env, env)
    login = nacos_rig.http(site.ports["nacos"], "POST", "/v1/auth/login", {"username": env["NACOS_USERNAME"], "password": env["NACOS_PASSWORD"]})
    check(login.status == 200, login.text())


def another_server_gets_no_token() -> None:
    env = deploy("legacy", env={f"{SPRING}_SERVERADDR": "old.example:8848", "DUBBO_REGISTRY_ADDRESS": "nacos://${NACOS_ADDR}?namespace=dev"})
    check([name for name in env if name.startswith(SPRING) and not name.endswith("_IP")] == [f"{SPRING}_SERVERADDR"], env)
    check(env["DUBBO_REGISTRY_ADDRESS"] == f"nacos://{env['NACOS_ADDR']}?namespace=dev" and "DUBBO_REGISTRY_PASSWORD" in env, env)
    check("DUBBO_REGISTRY_ADDRESS" not in deploy("mixed", needs=["registry:nacos", "registry:zookeeper"]), "Dubbo has left ZooKeeper")


def a_service_reads_only_the_documents_of_its_project() -> None:
    keys = ["nacos/public/G/app.yml", "my-shop/nacos/public/G/app.yml"]
    for key in keys:
        site.run("kv", "put", key, "x")
    for own, env in zip(keys, (deploy("shared"), deploy("apart", project="my_shop", isolated=True))):
        token = env["NACOS_PASSWORD"]
        check([key for key in keys if site.ask(token, "GET", f"/v1/kv/{key}").status == 200] == [own], own)
        check(site.ask(token, "PUT", f"/v1/kv/{own}", "y").status == 403, f"{own} can be changed")
        check(site.ask(token, "PUT", f"/v1/kv/{own.replace('/G/', '/mapping/')}", "y").status == 200, "Dubbo cannot write its mapping")


def a_deployer_cannot_pass_on_documents_that_it_cannot_read() -> None:
    for name, rules, status in ("blind", "", 403), ("reader", 'key_prefix "nacos/" { policy = "read" }', 200):
        site.ask(site.admin_token, "PUT", "/v1/acl/policy", {"Name": name, "Rules": f'fleet = "write" {rules}'})
        token = site.ask(site.admin_token, "PUT", "/v1/acl/token", {"Policies": [{"Name": name}]}).json()["SecretID"]
        answer = site.ask(token, "POST", "/v1/fleet/deploy?dry-run", {"name": name, **CLIENT})
        check(answer.status == status and "registry:nacos" in answer.text(), answer.text())


def ending_the_isolation_needs_the_permission_on_the_shared_documents() -> None:
    deploy("leaving", project="leaving", isolated=True)
    site.ask(site.admin_token, "PUT", "/v1/acl/policy", {"Name": "deployer", "Rules": 'fleet = "write"'})
    token = site.ask(site.admin_token, "PUT", "/v1/acl/token", {"Policies": [{"Name": "deployer"}]}).json()["SecretID"]
    for isolated, status in (True, 200), (False, 403):
        answer = site.ask(token, "POST", "/v1/fleet/deploy?dry-run", {"name": "leaving", "project": "leaving", "isolated": isolated, **CLIENT})
        check(answer.status == status and "registry:nacos" in answer.text(), answer.text())


def a_node_without_the_listener_says_what_to_set() -> None:
    with SecuredNode(PROGRAM) as other:
        output = other.deploy("orders", CLIENT, code=1)
    check('--nacos is disabled on this node: set "nacos"' in output, output)


CASES = [the_variables_log_each_client_in, another_server_gets_no_token, a_service_reads_only_the_documents_of_its_project,
         a_deployer_cannot_pass_on_documents_that_it_cannot_read, ending_the_isolation_needs_the_permission_on_the_shared_documents,
         a_node_without_the_listener_says_what_to_set]

if __name__ == "__main__":
    site = SecuredNode(PROGRAM, "zookeeper")
    site.ports["nacos"] = nacos_rig.free_port()
    with site:
        deploy("first")
        site.enable_acls()
        sys.exit(run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
