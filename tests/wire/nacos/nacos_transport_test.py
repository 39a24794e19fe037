#!/usr/bin/env python3
"""Connections, errors and limits of the Nacos listener. nacos_transport_test.py FLOTILLA [CASE...]."""

import concurrent.futures
import json
import pathlib
import sys

import grpc  # type: ignore[import-untyped]

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
import nacos_rig  # noqa: E402
import rig  # noqa: E402
from nacos_rig import Client, Json, http, unwrap, wrap  # noqa: E402
from rig import check  # noqa: E402

LOGIN = "/v1/auth/users/login"


def expect_error(response: Json, code: int, text: str) -> None:
    check(response["resultCode"] == 500 and response["errorCode"] == code and text in response["message"], str(response))


def expect_status(answer: rig.Answer, status: int, text: str) -> None:
    check(answer.status == status and text in answer.text(), f"{answer.status} {answer.text()}")


def grpc_failure(client: Client, message: bytes, method: str = nacos_rig.UNARY) -> str:
    try:
        client.channel.unary_unary(method)(message, timeout=rig.ANSWER_S)
    except grpc.RpcError as error:
        return f"{error.code().name}: {error.details()}"
    raise rig.Failure("the call has succeeded")


def padded(kind: str, size: int) -> bytes:
    """Returns a valid message of exactly this size."""
    overhead = len(wrap(kind, {"pad": "x" * (size - 100)})) - (size - 100)
    message = wrap(kind, {"pad": "x" * (size - overhead)})
    check(len(message) == size, f"{len(message)} bytes instead of {size}")
    return message


def a_client_sets_up_its_connection_and_learns_the_abilities() -> None:
    with Client(PORT) as client:
        check(client.abilities["supportPersistentInstanceByGrpc"] and not client.abilities["fuzzyWatch"], str(client.abilities))
        response = client.call("HealthCheckRequest", {"requestId": "7", "module": None})
        check(response["@type"] == "HealthCheckResponse" and response["requestId"] == "7", str(response))
        with concurrent.futures.ThreadPoolExecutor(100) as pool:
            ids = pool.map(lambda number: client.call("HealthCheckRequest", {"requestId": str(number)})["requestId"], range(300))
            check(list(ids) == [str(number) for number in range(300)], "concurrent calls got each other's responses")


def calls_without_a_set_up_stream_get_301() -> None:
    with Client(PORT, set_up=False) as client:
        check(client.call("ServerCheckRequest")["supportAbilityNegotiation"], "no negotiation")
        response = client.request("HealthCheckRequest")
        expect_error(response, 301, "ConnectionSetupRequest")
        check(response["@type"] == "ErrorResponse", "clients reconnect only after an ErrorResponse")
        client.open_stream()
        client.send("ConnectionSetupRequest", {"clientVersion": "2.0.4"})
        rig.wait_until("the setup", lambda: client.request("HealthCheckRequest")["resultCode"] == 200)
        client.outgoing.put(None)
        client.wait_ended()
        check(client.pushes.empty(), "a client without abilities got a SetupAckRequest")
        expect_error(client.request("HealthCheckRequest"), 301, "not registered")


def unsupported_requests_name_the_feature() -> None:
    with Client(PORT) as client:
        for kind, text in (("NamingFuzzyWatchRequest", "fuzzy watches"), ("ConfigFuzzyWatchRequest", "fuzzy watches"),
                           ("LockOperationRequest", "locks"), ("QueryMcpServerRequest", "AI registry"), ("NoSuchRequest", "NoSuchRequest")):
            expect_error(client.request(kind), 302, text)
        check(grpc_failure(client, b"", "/Other/call").startswith("UNIMPLEMENTED"), "an unknown method")
    for path, text in (("/v1/console/namespaces", "console API"), ("/v2/cs/history", "routes that Nacos's clients use"), ("/v3/admin/cs/config", "admin API"), ("/v1/auth/users", "users and roles"),
                       ("/v1/core/cluster/nodes", "GET /nacos/v1/core/cluster/nodes")):
        expect_status(http(PORT, "GET", path), 501, text)
    rig.wait_until("the event", lambda: "nacos_request_unsupported" in CLUSTER.nodes[0].log())


def bad_input_names_its_cause_and_keeps_the_connection() -> None:
    with Client(PORT) as client:
        expect_error(unwrap(client.unary(b"\x12\x7f")), 400, "protobuf")
        expect_error(unwrap(client.unary(b"")), 400, "no type")
        for body, text in ((b"", "no JSON body"), (b'{"a":', "line 1"), (b"[]", "not a JSON object"), (b'{"a":"\xff"}', "not valid JSON"),
                           (b"[" * 100, "nested")):
            expect_error(client.request("HealthCheckRequest", body), 400, text)
        client.call("HealthCheckRequest")
        client.outgoing.put(b"\x12\x7f")
        client.wait_ended()
    expect_status(rig.ask(PORT, "GET", f"/nacos{LOGIN}?username=100%"), 400, '"username" has a malformed escape')
    expect_status(rig.ask(PORT, "POST", f"/nacos{LOGIN}", json.dumps({"username": "a"})), 400, "x-www-form-urlencoded")


def limits_hold_at_their_value_and_are_named_past_it() -> None:
    size, params, values = limits.value("NACOS_REQUEST_MAX"), limits.value("NACOS_PARAMS_MAX"), limits.value("NACOS_JSON_VALUES_MAX")
    with Client(PORT) as client:
        check(unwrap(client.unary(padded("HealthCheckRequest", size - 5)))["resultCode"] == 200, "the largest request")
        failure = grpc_failure(client, padded("HealthCheckRequest", size - 4))
        check(failure.startswith("RESOURCE_EXHAUSTED") and str(size) in failure, failure)
        client.call("HealthCheckRequest", {str(number): 0 for number in range(params)})
        expect_error(client.request("HealthCheckRequest", {str(number): 0 for number in range(params + 1)}), 400, str(params))
        client.call("HealthCheckRequest", {"a": [0] * (values - 2)})
        expect_error(client.request("HealthCheckRequest", {"a": [0] * (values - 1)}), 400, str(values))
        on_stream = limits.value("HTTP_GRPC_STREAM_MESSAGE_MAX")
        for _ in range(10):  # more than the flow-control window
            client.outgoing.put(padded("ClientDetectionResponse", on_stream))
        client.send("ConnectionSetupRequest", {"abilityTable": {}})
        client.next_push("SetupAckRequest")
        client.outgoing.put(padded("ClientDetectionResponse", on_stream + 1))
        client.wait_ended()


def login_succeeds_without_acls() -> None:
    for method, path in (("POST", LOGIN), ("GET", LOGIN), ("POST", "/v1/auth/login"), ("POST", "/v3/auth/user/login")):
        result = http(PORT, method, path, {"username": "nacos", "password": "p w+"}).json()
        check(result["accessToken"] == "p w+" and result["tokenTtl"] == 18000, str(result))


def login_needs_a_tokens_secret_with_acls() -> None:
    secret = CLUSTER.enable_acls()
    check(http(PORT, "POST", LOGIN, {"username": "any", "password": secret, "accessToken": "old"}).json()["accessToken"] == secret, "no token")
    expect_status(http(PORT, "POST", LOGIN, {"username": "nacos", "password": "nacos", "accessToken": secret}), 403, "token's secret")
    expect_status(http(PORT, "POST", LOGIN, {"username": "nacos"}), 403, "password is missing")
    with Client(PORT) as client:
        client.call("HealthCheckRequest")


def an_orderly_stop_resets_the_connections() -> None:
    with Client(PORT) as client:
        check(CLUSTER.nodes[0].stop() == 0, "the node did not stop cleanly")
        client.next_push("ConnectResetRequest")
        client.wait_ended()


if __name__ == "__main__":
    CASES = [a_client_sets_up_its_connection_and_learns_the_abilities, calls_without_a_set_up_stream_get_301,
             unsupported_requests_name_the_feature, bad_input_names_its_cause_and_keeps_the_connection,
             limits_hold_at_their_value_and_are_named_past_it, login_succeeds_without_acls, login_needs_a_tokens_secret_with_acls,
             an_orderly_stop_resets_the_connections]
    with nacos_rig.Cluster(sys.argv[1], 1) as CLUSTER:
        PORT = CLUSTER.nodes[0].nacos
        sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:] or not sys.argv[2:]]))
