#!/usr/bin/env python3
"""The timeline of `flotilla changes`: deployments, key writes, anomalies and alerts, and who may see them.

timeline_test.py FLOTILLA [CASE...]: prints TAP. All cases share one cluster of three nodes.
"""

import base64
import json
import pathlib
import sys
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from console_rig import World  # noqa: E402
from rig import check, wait_until  # noqa: E402

Change = dict[str, Any]
LIMIT_S = 60


def listed(node: rig.Node, token: str | None = None, **wanted: str) -> list[Change]:
    """The node's changes that have these fields."""
    secret = token or WORLD.root_token
    answer = rig.ask(node.http, "GET", "/v1/flotilla/changes?since=1h", None, {"Authorization": f"Bearer {secret}"} if secret else {})
    check(answer.status == 200, answer.text())
    return [change for change in answer.json()["changes"] if wanted.items() <= change.items()]


def on_all_nodes(**wanted: str) -> Change:
    found = [wait_until(f"n{node.number} lists {wanted}", lambda n=node: listed(n, **wanted), LIMIT_S) for node in WORLD.nodes]
    return found[0][-1]


def put(key: str, value: str = "x") -> None:
    WORLD.must("PUT", f"/v1/kv/{urllib.parse.quote(key)}", value)


def put_many(keys: list[str]) -> None:
    value = base64.b64encode(b"x").decode()
    for start in range(0, len(keys), 64):
        WORLD.must("PUT", "/v1/txn", [{"KV": {"Verb": "set", "Key": key, "Value": value}} for key in keys[start:start + 64]])


def key_writes_are_coalesced_and_have_no_values() -> None:
    put("config/pay/db", "first-password")
    first = on_all_nodes(event="key_written", key="config/pay/db", who="anonymous")
    for number in range(20):
        put("config/pay/db", f"password-{number}")
    wait_until("all writes are counted", lambda: int(listed(WORLD.node, key="config/pay/db")[-1].get("count", 1)) >= 21, LIMIT_S)
    writes = listed(WORLD.node, key="config/pay/db")
    check(len(writes) == 1 and writes[0]["first"] <= first["time"] <= writes[0]["time"], writes)
    WORLD.must("DELETE", "/v1/kv/config/pay/db")
    on_all_nodes(event="key_deleted", key="config/pay/db")
    put("配置/支付")
    on_all_nodes(event="key_written", key="配置/支付")
    shown = WORLD.shell("flotilla changes")
    check("key=config/pay/db  who=anonymous  count=2" in shown and "password" not in shown, shown)


def deployments_and_rollbacks_are_listed_without_their_instances() -> None:
    for number in (1, 2):
        WORLD.deploy("pay", env={"EDITION": str(number)})
        on_all_nodes(event="release", service="pay", release=str(number), phase="stable")
    WORLD.order("POST", "services/pay/rollback", {"release": 1})
    on_all_nodes(event="release", service="pay", release="3", phase="stable")
    WORLD.deploy("pay", test="exit 3")
    check(on_all_nodes(event="release_failed", service="pay", release="4", phase="failed")["reason"], "the failure has no reason")
    WORLD.order("POST", "services/pay/scale", {"count": 2})
    on_all_nodes(event="deployment_changed", service="pay", action="scaled", instances="2")
    check(on_all_nodes(event="rollback", service="pay", release="3", to="1")["who"], "the rollback has no author")

    def events(flag: str) -> list[str]:
        return [one["event"] for one in json.loads(WORLD.shell(f"flotilla changes --json {flag}")) if one.get("service") == "pay"]

    check(events("") == ["deployed", "release", "deployed", "release", "rollback", "release", "deployed", "release_failed",
                         "deployment_changed"], listed(WORLD.node, service="pay"))
    check("instance_came" in events("--all"), "--all omits instances")


def failing_requests_are_an_anomaly_on_every_node_until_they_succeed() -> None:
    def anomalies(target: str) -> list[Change]:
        WORLD.node.through("ill", target)
        return WORLD.must("GET", "/v1/flotilla/anomalies", node=WORLD.nodes[2]).json()["anomalies"]

    WORLD.deploy("ill", env={"SICK": "/bad"})
    WORLD.wait_ready("ill", 1)
    anomaly, = wait_until("an anomaly", lambda: anomalies("/bad"), LIMIT_S, 0.2)
    check((anomaly["service"], anomaly["kind"], anomaly["node"]) == ("ill", "errors", 1) and anomaly["affected"] >= 3, anomaly)
    began = on_all_nodes(event="errors_high", service="ill")
    check(listed(WORLD.node, event="deployed", service="ill")[0]["time"] < began["since"] < began["time"], began)
    wait_until("its end", lambda: not anomalies("/"), LIMIT_S, 0.005)
    on_all_nodes(event="errors_ended", service="ill")


def an_open_breaker_is_listed_on_every_node() -> None:
    for order, state in (("open", "open"), ("auto", "closed")):
        WORLD.must("PUT", "/v1/flotilla/breakers", {"service": "ill", "order": order})
        on_all_nodes(event="breaker", service="ill", state=state)
    only = WORLD.must("GET", "/v1/flotilla/changes?event=breaker").json()["changes"]
    check({change["event"] for change in only} == {"breaker"}, only)


def a_flood_of_keys_evicts_only_its_own_writes_and_the_rest_survives_a_restart() -> None:
    node = WORLD.nodes[2]
    put("config/kept")
    on_all_nodes(key="config/kept")
    before = listed(node)
    rounds = iter(range(10**6))

    def flood() -> bool:
        """Each change of a setting starts a scan, which collects the key writes."""
        number = next(rounds)
        put_many([f"sessions/{number}-{i}" for i in range(128)])
        WORLD.must("PUT", "/v1/flotilla/settings/zookeeper.fresh_reads", {"value": number % 2})
        return len([one for one in listed(node) if one["event"].startswith("key_")]) == 512 and number >= 30

    wait_until("the history of keys is full", flood, 2 * LIMIT_S)
    check(int(listed(node, prefix="sessions/")[-1]["count"]) > 32, "the further keys are not counted under their prefix")
    node.stop()
    WORLD.heal()
    after = listed(node)
    check(all(change in after for change in before), [change for change in before if change not in after])


def a_token_sees_only_the_changes_that_it_may_read() -> None:
    WORLD.enable_acls()
    long_key = "team/" + "x" * 200
    for key in ("team/open", "team/secret", long_key, 'team/"quoted', "other/key"):
        put(key)
    writer = on_all_nodes(key="other/key")["who"]
    check(writer == WORLD.must("GET", "/v1/acl/token/self").json()["AccessorID"], writer)

    def seen(rules: str) -> set[str]:
        changes = listed(WORLD.node, WORLD.token(f'operator = "read"\n{rules}'))
        return {change.get("key", change.get("prefix", change["event"])) for change in changes}

    def added_by(rules: str) -> set[str]:
        return seen(rules) - seen("")

    released = seen("")
    check("setting_changed" in released and not released & {"deployed", "release", "errors_high", "breaker", "team/open"}, released)
    team = 'key_prefix "team/" { policy = "read" }\n'
    check(added_by(team) == {"team/open", "team/secret", long_key[:160], "team/"}, seen(team))
    denied = team + f'key "team/secret" {{ policy = "deny" }}\nkey "{long_key}" {{ policy = "deny" }}'
    check(added_by(denied) == {"team/open"}, seen(denied))
    check((got := added_by('fleet = "read"')) == {"deployed", "rollback", "release", "release_failed", "deployment_changed"}, got)
    check((got := added_by('gateway = "read"')) == {"errors_high", "errors_ended", "breaker"}, got)
    narrow = {"Authorization": "Bearer " + WORLD.token('service "pay" { policy = "read" }')}
    history = rig.ask(WORLD.node.http, "GET", "/v1/flotilla/services/pay/history", None, narrow).text()
    check("instance_came" in history and "deployed" not in history, history)
    for path in ("anomalies", "changes"):
        check(rig.ask(WORLD.node.http, "GET", f"/v1/flotilla/{path}", None, narrow).status == 403, path)


CASES = [key_writes_are_coalesced_and_have_no_values, deployments_and_rollbacks_are_listed_without_their_instances,
         failing_requests_are_an_anomaly_on_every_node_until_they_succeed, an_open_breaker_is_listed_on_every_node,
         a_flood_of_keys_evicts_only_its_own_writes_and_the_rest_survives_a_restart, a_token_sees_only_the_changes_that_it_may_read]

if __name__ == "__main__":
    with World(sys.argv[1]) as WORLD:
        on_all_nodes(event="node_started")
        STATUS = rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES)
    sys.exit(STATUS)
