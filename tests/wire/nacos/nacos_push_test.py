#!/usr/bin/env python3
"""Pushes are repeated until acknowledged, and end with the token's permission. nacos_push_test.py FLOTILLA [CASE...]."""

import itertools
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import nacos_rig  # noqa: E402
import rig  # noqa: E402
from nacos_rig import Client, Json, http  # noqa: E402
from rig import check  # noqa: E402

NOTIFY = "ConfigChangeNotifyRequest"
VERSIONS = itertools.count()
READER = 'key_prefix "nacos/" { policy = "read" }'


def document(name: str) -> Json:
    return {"tenant": "", "group": "G", "dataId": name}


def listen(client: Client, *names: str) -> None:
    client.call("ConfigBatchListenRequest", {"listen": True, "configListenContexts": [{**document(name), "md5": ""} for name in names]})


def publish(name: str, token: str = "") -> None:
    answer = http(PORT, "POST", "/v1/cs/configs", {**document(name), "content": next(VERSIONS), "accessToken": token})
    check(answer.status == 200, answer.text())


def publish_and_read(client: Client, name: str) -> None:
    """A client that has not read a change gets reminders, which would hide a lost push."""
    publish(name)
    client.call("ConfigQueryRequest", document(name))


def a_push_is_repeated_unless_it_is_acknowledged_as_a_success() -> None:
    names = ["acknowledged", "failed", "ignored"]
    counts = dict.fromkeys(names, 0)
    with Client(PORT) as client:
        client.acknowledges = False
        listen(client, *names)
        for name in names:
            publish_and_read(client, name)
        while counts["ignored"] < 3:
            push = client.next_push(NOTIFY)
            counts[push["dataId"]] += 1
            if push["dataId"] == "acknowledged":
                client.acknowledge(push)
            elif push["dataId"] == "failed":
                client.send("ErrorResponse", {"resultCode": 500, "requestId": push["requestId"]})
        # On a slow machine, the first repetition may precede the acknowledgement.
        check(counts["acknowledged"] < 3 <= counts["failed"], str(counts))


def more_pushes_than_may_be_unacknowledged_all_arrive() -> None:
    names = {f"many-{number}" for number in range(200)}
    with Client(PORT) as client:
        client.acknowledges = False
        listen(client, *names)
        for name in names:
            publish_and_read(client, name)
        client.acknowledges = True
        while names:
            names.discard((push := client.next_push(NOTIFY))["dataId"])
            client.acknowledge(push)


def a_subscription_from_before_acls_gets_no_push() -> None:
    with Client(PORT) as client:
        listen(client, "early")
        publish("early", CLUSTER.enable_acls())
        client.wait_ended()
        check(client.pushes.empty(), "an anonymous client got a push")


def a_token_is_accepted_in_each_of_nacoss_places() -> None:
    secret = CLUSTER.token("places", READER)["SecretID"]
    places: list[tuple[Json, dict[str, str]]] = [({"accessToken": secret}, {}), ({"username": "any", "password": secret}, {}),
                                                 ({}, {"accessToken": secret}), ({}, {"Authorization": f"Bearer {secret}"})]
    for params, headers in places:
        check(http(PORT, "GET", "/v1/cs/configs", {**document("early"), **params}, headers).status == 200, f"{params} {headers}")
    check(http(PORT, "GET", "/v1/cs/configs", document("early")).status == 403, "a read without a token")
    with Client(PORT, "wrong") as client:
        response = client.request("ConfigQueryRequest", b"not JSON, and never parsed")
        check((response["@type"], response["errorCode"]) == ("ConfigQueryResponse", 403) and "token's secret" in response["message"], str(response))


def a_subscriber_that_loses_its_permission_or_token_is_disconnected() -> None:
    narrowed, revoked = CLUSTER.token("narrowed", READER), CLUSTER.token("revoked", READER)
    with Client(PORT, narrowed["SecretID"]) as first, Client(PORT, revoked["SecretID"]) as second, Client(PORT, CLUSTER.root_token) as other:
        listen(first, "late")
        listen(second, "never")
        listen(other, "late")
        CLUSTER.acl("PUT", f"token/{narrowed['AccessorID']}", {"Policies": []})
        CLUSTER.acl("DELETE", f"token/{revoked['AccessorID']}")
        publish("late", CLUSTER.root_token)
        other.next_push(NOTIFY)
        for client in (first, second):
            client.wait_ended()
            check(client.pushes.empty(), "a client without the permission got a push")
        other.call("HealthCheckRequest")


def steady_pushes_do_not_postpone_the_checks_of_a_connection() -> None:
    reader, writer = CLUSTER.token("steady", READER), CLUSTER.token("last", READER)
    with Client(PORT, reader["SecretID"]) as client:
        listen(client, "steady")
        client.call("ConfigBatchListenRequest", {"listen": True, "configListenContexts": []}, {"accessToken": writer["SecretID"]})
        CLUSTER.acl("DELETE", f"token/{writer['AccessorID']}")
        for _ in range(int(50 * rig.SLOWDOWN)):
            publish("steady", CLUSTER.root_token)
            if client.ended.wait(0.2):
                return
        raise rig.Failure("the connection of a revoked token has stayed open")


if __name__ == "__main__":
    CASES = [a_push_is_repeated_unless_it_is_acknowledged_as_a_success, more_pushes_than_may_be_unacknowledged_all_arrive,
             a_subscription_from_before_acls_gets_no_push, a_token_is_accepted_in_each_of_nacoss_places,
             a_subscriber_that_loses_its_permission_or_token_is_disconnected, steady_pushes_do_not_postpone_the_checks_of_a_connection]
    with nacos_rig.Cluster(sys.argv[1], 1) as CLUSTER:
        PORT = CLUSTER.nodes[0].nacos
        sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]]))
