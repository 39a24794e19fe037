"""Service discovery requests for the Nacos client of nacos_rig."""

from typing import Any, Callable

import rig
from nacos_rig import Client, Json, http

PUSH = "NotifySubscriberRequest"


def instance(port: int, **more: Any) -> Json:
    return {"ip": "127.0.0.1", "port": port, **more}


def register(client: Client, service: str, one: Json, **more: Any) -> None:
    client.call("InstanceRequest", {"serviceName": service, "type": "registerInstance", "instance": one, **more})


def try_register(client: Client, service: str, one: Json, **more: Any) -> Json:
    return client.request("InstanceRequest", {"serviceName": service, "type": "registerInstance", "instance": one, **more})


def deregister(client: Client, service: str, one: Json, **more: Any) -> None:
    client.call("InstanceRequest", {"serviceName": service, "type": "deregisterInstance", "instance": one, **more})


def register_batch(client: Client, service: str, instances: list[Json]) -> None:
    client.call("BatchInstanceRequest", {"serviceName": service, "type": "batchRegisterInstance", "instances": instances})


def hosts(client: Client, service: str, **more: Any) -> dict[int, Json]:
    """Returns the service's instances by port."""
    return {one["port"]: one for one in client.call("ServiceQueryRequest", {"serviceName": service, **more})["serviceInfo"]["hosts"]}


def service_names(client: Client, **more: Any) -> list[str]:
    return list(client.call("ServiceListRequest", {"pageNo": 1, "pageSize": 2**31 - 1, **more})["serviceNames"])


def subscribe(client: Client, service: str, **more: Any) -> Json:
    return dict(client.call("SubscribeServiceRequest", {"serviceName": service, "subscribe": True, **more})["serviceInfo"])


def healthy_ports(info: Json) -> set[int]:
    return {one["port"] for one in info["hosts"] if one["healthy"]}


def wait_push(client: Client, ports: set[int], each: Callable[[Json], object] = lambda info: None, limit_s: float = 15.0) -> Json:
    """Returns the first pushed list whose healthy instances have these ports. `each` sees all lists until then."""
    while True:
        info: Json = client.next_push(PUSH, limit_s)["serviceInfo"]
        each(info)
        if healthy_ports(info) == ports:
            return info


def http_ok(port: int, method: str, path: str, /, **params: Any) -> rig.Answer:
    """Calls /nacos/v1/ns/PATH, which must succeed."""
    answer = http(port, method, f"/v1/ns/{path}", params)
    rig.check(answer.status == 200, f"{method} {path}: {answer.status} {answer.text()}")
    return answer
