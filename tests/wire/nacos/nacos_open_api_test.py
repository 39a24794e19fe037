#!/usr/bin/env python3
"""Versions 2 and 3 of Nacos's HTTP API, and queryService. nacos_open_api_test.py FLOTILLA [CASE...]."""

import json
import pathlib
import sys
import time
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nacos_rig  # noqa: E402
import rig  # noqa: E402
from nacos_rig import Client, http  # noqa: E402
from rig import check, wait_until  # noqa: E402

V2_CONFIG, V3_CONFIG, V2_INSTANCE, V3_INSTANCE = "/v2/cs/config", "/v3/client/cs/config", "/v2/ns/instance", "/v3/client/ns/instance"


def data(method: str, path: str, /, expected: tuple[int, int] = (200, 0), **params: Any) -> Any:
    """`expected` is the HTTP status and Nacos's code."""
    answer = http(NODE.nacos, method, path, params)
    check((answer.status, answer.json()["code"]) == expected and answer.json()["message"], f"{method} {path}: {answer.status} {answer.text()}")
    return answer.json()["data"]


def documents_are_shared_by_all_versions() -> None:
    name = {"dataId": "a.yml", "group": "G", "namespaceId": "dev"}
    third = {"dataId": "a.yml", "groupName": "G", "namespaceId": "dev"}
    check(data("POST", V2_CONFIG, (200, 0), **name, content="名: 1") is True and data("GET", V2_CONFIG, (200, 0), **name) == "名: 1", "version 2")
    check(http(NODE.nacos, "GET", "/v1/cs/configs", {"dataId": "a.yml", "group": "G", "tenant": "dev"}).text() == "名: 1", "version 1")
    found = data("GET", V3_CONFIG, (200, 0), **third)
    check((found["content"], found["contentType"], found["beta"]) == ("名: 1", "yaml", False), found)
    check("namespaceId" in data("POST", V2_CONFIG, (400, 20002), dataId="a.yml", group="G", tenant="dev", content="x"), "version 1's parameter")
    check(data("DELETE", V2_CONFIG, (200, 0), **name) is True, "the removal")
    data("GET", V2_CONFIG, (404, 20004), **name)
    data("GET", V3_CONFIG, (200, 20004), **third)


def last_modified_is_the_time_of_the_change_and_survives_a_restart() -> None:
    def modified(data_id: str) -> int:
        with Client(NODE.nacos) as client:
            return int(client.call("ConfigQueryRequest", {"dataId": data_id, "group": "G"})["lastModified"])

    NODE.put("nacos/public/G/first", b"1")
    NODE.put("nacos/public/G/second", b"1")
    first, second = modified("first"), modified("second")
    check(abs(first - time.time() * 1000) < 60_000, first)
    wait_until("a later change has a later time", lambda: NODE.put("nacos/public/G/second", str(time.time()).encode()) and modified("second") > second)
    check(modified("first") == first, "another document's change has moved the time")
    NODE.stop()
    NODE.start()
    wait_until("the node serves", lambda: NODE.put("ready", b""))
    check(modified("first") == first, "the restart has moved the time")


def version_2_manages_instances() -> None:
    service = {"serviceName": "pay", "groupName": "G", "namespaceId": "dev"}
    one = {**service, "ip": "127.0.0.1", "port": 1, "clusterName": "east"}
    check(data("POST", V2_INSTANCE, (200, 0), **one) == "ok" == data("PUT", V2_INSTANCE, (200, 0), **one, weight=3), "the writes")
    data("POST", V2_INSTANCE, (200, 0), **service, ip="127.0.0.1", port=2)
    check(data("GET", V2_INSTANCE, (200, 0), **one)["weight"] == 3, "the update")
    check([host["port"] for host in data("GET", f"{V2_INSTANCE}/list", (200, 0), **service, clusterName="east")["hosts"]] == [1], "the cluster")
    beat = {"serviceName": "G@@pay", "namespaceId": "dev", "beat": json.dumps({"ip": "127.0.0.1", "port": 1, "cluster": "east"})}
    check(http(NODE.nacos, "PUT", f"{V2_INSTANCE}/beat", beat).json()["code"] == 10200, "the heartbeat")
    check(data("GET", "/v2/ns/service/list", groupName="G", namespaceId="dev") == {"count": 1, "services": ["pay"]}, "the services")
    check(data("GET", "/v2/ns/service", (200, 0), **service)["clusterMap"].keys() == {"east", "DEFAULT"}, "the service")
    check(data("GET", "/v2/ns/operator/metrics") == {"status": "UP"}, "the status")
    data("DELETE", V2_INSTANCE, (200, 0), **one)
    data("GET", V2_INSTANCE, (404, 21003), **one)
    data("GET", "/v2/ns/service", (400, 21008), serviceName="none")


def version_3_registers_and_renews_on_one_route() -> None:
    one = {"serviceName": "mail", "ip": "127.0.0.1", "port": 1}
    data("POST", V3_INSTANCE, (200, 21003), **one, heartBeat="true")
    check(data("POST", V3_INSTANCE, (200, 0), **one) == "ok" == data("POST", V3_INSTANCE, (200, 0), **one, heartBeat="true"), "the writes")
    check([host["port"] for host in data("GET", f"{V3_INSTANCE}/list", serviceName="mail")] == [1], "the list")
    data("DELETE", V3_INSTANCE, (200, 0), **one)
    check(data("GET", f"{V3_INSTANCE}/list", serviceName="mail") == [], "the removal")


def query_service_describes_a_service_with_instances() -> None:
    missing = http(NODE.nacos, "GET", "/v1/ns/service", {"serviceName": "stock", "groupName": "G"})
    check(missing.status == 400 and missing.text().startswith("service not found"), missing.text())
    data("POST", V2_INSTANCE, serviceName="stock", groupName="G", ip="127.0.0.1", port=1)
    found = http(NODE.nacos, "GET", "/v1/ns/service", {"serviceName": "G@@stock"}).json()
    check((found["name"], found["groupName"], found["protectThreshold"], found["clusters"][0]["name"]) == ("stock", "G", 0, "DEFAULT"), found)


def acls_apply_to_the_new_routes() -> None:
    token = CLUSTER.enable_acls()
    names = {"dataId": "a", "group": "G", "groupName": "G", "content": "x", "serviceName": "stock", "ip": "127.0.0.1", "port": 1}
    routes = {V2_CONFIG: "GET POST DELETE", V3_CONFIG: "GET", V2_INSTANCE: "GET POST PUT DELETE", V3_INSTANCE: "POST DELETE", f"{V2_INSTANCE}/beat": "PUT",
              f"{V2_INSTANCE}/list": "GET", f"{V3_INSTANCE}/list": "GET", "/v2/ns/service": "GET"}
    for path, methods in routes.items():
        for method in methods.split():
            data(method, path, (403, 10001), **names)
    check(http(NODE.nacos, "GET", "/v1/ns/service", names).status == 403, "queryService")
    check(data("GET", "/v2/ns/service/list", groupName="G")["services"] == [], "the list is not filtered")
    data("POST", V2_CONFIG, (200, 0), **names, accessToken=token)


CASES = [documents_are_shared_by_all_versions, last_modified_is_the_time_of_the_change_and_survives_a_restart, version_2_manages_instances,
         version_3_registers_and_renews_on_one_route, query_service_describes_a_service_with_instances, acls_apply_to_the_new_routes]

if __name__ == "__main__":
    with nacos_rig.Cluster(sys.argv[1], 1) as CLUSTER:
        NODE = CLUSTER.nodes[0]
        sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
