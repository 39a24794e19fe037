#!/usr/bin/env python3
"""The limits of Consul's API and of an agent's configuration files.

consul_limits_test.py FLOTILLA [CASE...]: prints TAP.
"""

import json
import pathlib
import subprocess
import sys
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import consul_agent  # noqa: E402
import limits  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from limit_checks import check_boundaries  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()


def request(method: str, path: str, body: object = None) -> rig.Answer:
    return rig.ask(CLUSTER.nodes[0].http, method, f"/v1/{path}", body if body is None or isinstance(body, bytes) else json.dumps(body))


def filtered(expression: str) -> rig.Answer:
    return request("GET", "catalog/nodes?filter=" + urllib.parse.quote_plus(expression))


def validate(settings: dict[str, Any]) -> str:
    path = CLUSTER.root / "agent.json"
    path.write_text(json.dumps({"bind_addr": "127.0.0.1", "data_dir": str(CLUSTER.root / "agent"), **settings}))
    done = subprocess.run([PROGRAM, "consul", "validate", path], capture_output=True, text=True)
    return done.stdout + done.stderr


def loopbacks(count: int) -> list[str]:
    return [f"127.0.1.{i + 1}" for i in range(count)]


def requests_are_accepted_up_to_each_limit() -> None:
    checks = [f"c{i}" for i in range(limits.value("LOCK_CHECKS_MAX") + 1)]
    body = {"Node": "db", "Address": "127.0.0.1"}
    for some in (checks[:1], checks[1:]):
        equal(request("PUT", "catalog/register", body | {"Checks": [{"Name": name, "Status": "passing"} for name in some]}).status, 200)
    check_boundaries({
        "KV_KEY_MAX": lambda n: request("PUT", "kv/" + "k" * n, b""),
        "KV_VALUE_MAX": lambda n: request("PUT", "kv/value", b"v" * n),
        "TXN_OPS_MAX": lambda n: request("PUT", "txn", [{"KV": {"Verb": "set", "Key": f"t/{i}"}} for i in range(n)]),
        "LOCK_NAME_MAX": lambda n: request("PUT", "session/create", {"Name": "s" * n}),
        "LOCK_CHECKS_MAX": lambda n: request("PUT", "session/create", {"Node": "db", "NodeChecks": checks[:n]}),
        "EVENT_NAME_MAX": lambda n: request("PUT", "event/fire/" + "e" * n, b""),
        "EVENT_PAYLOAD_MAX": lambda n: request("PUT", "event/fire/e", b"p" * n),
        "EVENT_FILTER_MAX": lambda n: request("PUT", "event/fire/e?node=" + "n" * n, b""),
        "PREPARED_QUERY_NAME_MAX": lambda n: request("POST", "query", {"Name": "q" * n, "Service": {"Service": "web"}}),
        "FILTER_PATTERNS_MAX": lambda n: filtered(" or ".join(["Node matches db"] * n)),
        "FILTER_DEPTH_MAX": lambda n: filtered("(" * n + "Node == db" + ")" * n),
    })
    ttl = limits.value("LOCK_TTL_MAX_MS")
    at, past = (request("PUT", "session/create", {"TTL": f"{n}ms"}) for n in (ttl, ttl + 1))
    check(at.status == 200 and f"={ttl // 3_600_000}h" in past.text(), at.text() + past.text())
    parts = limits.value("FILTER_PATH_MAX")
    equal([f"the limit is {parts}" in filtered(".".join(["Meta"] * n) + " == x").text() for n in (parts, parts + 1)], [False, True])


def a_prepared_query_has_a_size_limit() -> None:
    def create(size: int) -> rig.Answer:
        return request("POST", "query", {"Name": f"sized-{size}", "Service": {"Service": "web", "Tags": ["t" * 8000, "t" * 8000, "t" * (size - 16000)]}})

    most = limits.value("PREPARED_QUERY_BODY_MAX")
    overhead = next(n for n in range(200) if create(most - n).status == 200)
    check(str(most) in create(most - overhead + 1).text(), create(most - overhead + 1).text())


def a_transaction_returns_keys_up_to_the_limit() -> None:
    def read(count: int) -> rig.Answer:
        return request("PUT", "txn", [{"KV": {"Verb": "get-tree", "Key": "tree/"}}] * (count // 200)
                       + [{"KV": {"Verb": "get-tree", "Key": "tree/199"}}] * (count % 200))

    for first in (0, 100):
        equal(request("PUT", "txn", [{"KV": {"Verb": "set", "Key": f"tree/{first + i}"}} for i in range(100)]).status, 200)
    check_boundaries({"TXN_KEYS_MAX": read})


def a_session_has_prepared_queries_up_to_the_limit() -> None:
    query = {"Session": request("PUT", "session/create", {}).json()["ID"], "Service": {"Service": "web"}}
    equal({request("POST", "query", query).status for _ in range(limits.value("PREPARED_QUERY_OF_SESSION_MAX") - 1)}, {200})
    check_boundaries({"PREPARED_QUERY_OF_SESSION_MAX": lambda _: request("POST", "query", query)})


def a_request_can_have_any_number_of_tags_node_metadata_and_comparisons() -> None:
    names = [f"n{i}" for i in range(200)]
    equal(request("PUT", "catalog/register", {"Node": "tagged", "Address": "127.0.0.1", "NodeMeta": dict.fromkeys(names, "v"),
                                         "Service": {"Service": "tagged", "Tags": names}}).status, 200)
    for parameter in ("tag={}", "node-meta={}:v"):
        query = "health/service/tagged?" + "&".join(map(parameter.format, names))
        equal([len(request("GET", target).json()) for target in (query, query + "&" + parameter.format("other"))], [1, 0])
    equal([row["Node"] for row in filtered("Node==x or " * 400 + "Node==tagged").json()], ["tagged"])


def an_agent_file_is_accepted_up_to_each_limit() -> None:
    for name, settings in {
        "AGENT_CONF_LIST_MAX": lambda n: {"retry_join": loopbacks(n)},
        "AGENT_CONF_HTTP_MAX": lambda n: {"addresses": {"http": " ".join(loopbacks(n))}},
        "DNS_RECURSORS_MAX": lambda n: {"recursors": loopbacks(n)},
        "DEFINED_MAX": lambda n: {"services": [{"name": f"s{i}"} for i in range(n)]},
    }.items():
        value = limits.value(name)
        at, past = validate(settings(value)), validate(settings(value + 1))
        check("warning" not in at and "HTTP at" in at, f"{name}: {at[-300:]}")
        check(any(line.startswith("warning") and f" {value} " in line for line in past.splitlines()), f"{name}: {past[-300:]}")


def an_agent_file_and_its_watches_have_size_limits() -> None:
    def watch(key: str = "k", url: str = "http://127.0.0.1/") -> dict[str, Any]:
        return {"watches": [{"type": "key", "key": key, "handler_type": "http", "http_handler_config": {"path": url}}]}

    def padded(size: int) -> dict[str, Any]:
        validate({"ui_dir": ""})
        return {"ui_dir": "d" * (size - (CLUSTER.root / "agent.json").stat().st_size)}

    for name, settings in {
        "URL_FETCH_URL_MAX": lambda n: watch(url="http://127.0.0.1/".ljust(n, "p")),
        "WATCH_TARGET_MAX": lambda n: watch(key="k" * (n - len("/v1/kv/?"))),
        "AGENT_CONF_FILE_MAX": padded,
        "DNS_DOMAIN_MAX": lambda n: {"domain": ("d" * 50 + ".").ljust(n, "d")},
    }.items():
        value = limits.value(name)
        at, past = validate(settings(value)), validate(settings(value + 1))
        check("HTTP at" in at and f" {value} bytes" not in at, f"{name}: {at[-300:]}")
        check(f" {value} bytes" in past, f"{name}: {past[-300:]}")


def an_agent_file_can_have_any_number_of_watches_and_warnings() -> None:
    output = validate({"watches": [{"type": "key", "key": f"k{i}", "args": ["true"]} for i in range(1000)]})
    check("warning" not in output and "HTTP at" in output, output[-300:])
    output = validate({"services": [{"name": f"s{i}", "weights": {"passing": 70000}} for i in range(300)]
                       + [{"name": "s" * (limits.value("REGISTRY_NAME_MAX") + 1)}]})
    check("omitted" not in output and "a service's name has at most" in output, output[-300:])


def a_server_listens_on_every_http_address() -> None:
    addresses = loopbacks(limits.value("AGENT_CONF_HTTP_MAX"))
    server = consul_agent.Process(PROGRAM, CLUSTER.root, "listeners", "-server", "-bootstrap", "-bind=127.0.0.1")
    server.write("http.json", {"addresses": {"http": " ".join(["127.0.0.1", *addresses[1:]])}})
    try:
        server.start().wait("the server leads", lambda: server.get("/v1/status/leader"))
        for address in addresses[1:]:
            server.wait(address, lambda host=address: rig.ask(server.http, "GET", "/v1/status/leader", host=host).status == 200)
    finally:
        server.kill()


def a_server_warns_of_node_metadata_past_its_limit() -> None:
    most = limits.value("MEMBER_META_MAX")
    for extra in (0, 1):
        # Each pair takes 4 bytes besides its value: the key, and the two lengths.
        meta = {key: "v" * (most // 8 - 4) for key in "abcdefgh"}
        meta["h"] += "v" * extra
        with consul_agent.Yard(PROGRAM) as yard:
            server = yard.add("one", "-server", "-bootstrap", "-bind=127.0.0.1")
            server.write("meta.json", {"node_meta": meta})
            server.start().wait_settled(1)
            stored = server.wait("it lists its metadata", lambda server=server: next(
                (node["Meta"] for node in server.get("/v1/catalog/nodes") or [] if "a" in node["Meta"]), None))
            equal([key for key in meta if stored.get(key) != meta[key]], ["h"] * extra)
            equal(f"a server can have {most} bytes" in server.log(), extra == 1)


CASES = [a_server_warns_of_node_metadata_past_its_limit,
         requests_are_accepted_up_to_each_limit, a_session_has_prepared_queries_up_to_the_limit,
         a_request_can_have_any_number_of_tags_node_metadata_and_comparisons,
         a_prepared_query_has_a_size_limit, a_transaction_returns_keys_up_to_the_limit, an_agent_file_and_its_watches_have_size_limits,
         an_agent_file_is_accepted_up_to_each_limit, an_agent_file_can_have_any_number_of_watches_and_warnings,
         a_server_listens_on_every_http_address]

if __name__ == "__main__":
    with rig.Cluster(PROGRAM, 1) as CLUSTER:
        sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
