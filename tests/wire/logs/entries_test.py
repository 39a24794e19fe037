#!/usr/bin/env python3
"""Resent log entries and their order, on a cluster of three.

entries_test.py FLOTILLA [CASE...]: prints TAP.
"""

import json
import pathlib
import sys
import time
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
SECOND = 10 ** 9
AT = (int(time.time()) - 600) * SECOND
JSON = {"Content-Type": "application/json"}


def same(got: Any, wanted: Any) -> None:
    check(got == wanted, f"{str(got)[:1500]} is not {str(wanted)[:1500]}")


def push(node: int, service: str, entries: list[Any]) -> None:
    values = [[str(at), *rest] for at, *rest in entries]
    body = json.dumps({"streams": [{"stream": {"service_name": service}, "values": values}]})
    same(rig.ask(NODES[node].http, "POST", "/loki/api/v1/push", body, JSON).status, 204)


def query(path: str, node: int = 0, partial: bool = False, **params: Any) -> Any:
    """Returns the response, once all nodes contribute to it unless `partial` is set."""
    def attempt() -> Any:
        answer = rig.ask(NODES[node].http, "GET", f"/loki/api/v1/{path}?{urllib.parse.urlencode(params)}")
        check(answer.status in (200, 429), answer.text())
        return answer.status == 200 and (partial or "X-Flotilla-Partial" not in answer.headers) and answer.json()

    return wait_until("a complete response", attempt)


def texts(service: str, pipeline: str = "", **params: Any) -> list[str]:
    params = {"query": f'{{service_name="{service}"}} {pipeline}', "limit": 1000, "direction": "forward", **params}
    return [value[1] for stream in query("query_range", **params)["data"]["result"] for value in stream["values"]]


def number(expression: str, **params: Any) -> float:
    return float(query("query", query=expression, **params)["data"]["result"][0]["value"][1])


def entries_resent_in_other_batches_count_once() -> None:
    orders = [(AT + i * 10 ** 6, f"order={i} euros=2") for i in range(120)]
    for node, batch in ((0, orders[:100]), (1, orders[50:]), (0, orders[99:101]), (2, orders[7:8] * 2)):
        push(node, "till", batch)

    def is_counted_once(**params: Any) -> None:
        same(texts("till", **params), [text for _, text in orders])
        same(texts("till", direction="backward", limit=30, **params), [text for _, text in orders[:89:-1]])
        same(number('sum(sum_over_time({service_name="till"} | logfmt | unwrap euros [1h]))', **params), 240)
        same(number('sum(count_over_time({service_name="till"}[1h]))', **params), 120)

    is_counted_once()
    NODES[1].kill()
    is_counted_once(partial=True)
    NODES[1].start()
    CLUSTER.wait_caught_up(NODES[1])
    is_counted_once(node=1)


def only_equal_loki_entries_are_merged() -> None:
    push(0, "near", [(AT, "a"), (AT, "a"), (AT, "a", {"user": "1"})])
    push(1, "near", [(AT, "a", {"user": "1"}), (AT, "a", {"user": "2"}), (AT, "b"), (AT + 1, "a")])
    same(texts("near", '| drop user | line_format "x"'), ["x"] * 5)
    same(number('sum(count_over_time({service_name="near"}[1h]))'), 5)
    resource = {"attributes": [{"key": "service.name", "value": {"stringValue": "otlp"}}]}
    for node, words in ((0, "aab"), (1, "ac"), (2, "aab")):  # The last request is a retry of the first.
        records = [{"timeUnixNano": str(AT), "body": {"stringValue": word}} for word in words]
        body = json.dumps({"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": records}]}]})
        same(rig.ask(NODES[node].http, "POST", "/otlp/v1/logs", body, JSON).status, 200)
    same(sorted(texts("otlp")), list("aaabc"))
    same(number('sum(count_over_time({service_name="otlp"}[1h]))'), 5)


def entries_with_one_timestamp_keep_their_order() -> None:
    trace = [f"at frame {i * 37 % 41}" for i in range(40)]
    for first in range(0, 40, 4):
        push(0, "trace", [(AT, text) for text in trace[first:first + 4]])
    same(texts("trace", node=1), trace)
    same(texts("trace", node=2, direction="backward", limit=15), trace[:-16:-1])


def a_query_with_too_many_overlaps_says_so() -> None:
    """Two senders overlap at 9,000 separate times, which is more than the limit for one file."""
    for sender in range(2):
        for first in range(0, 9000, 900):
            streams = [{"stream": {"service_name": "shared", "a": str(i // 100), "b": str(i % 100)},
                        "values": [[str(AT + 2 * i), f"sender {sender}"]]} for i in range(first, first + 900)]
            same(rig.ask(NODES[0].http, "POST", "/loki/api/v1/push", json.dumps({"streams": streams}), JSON).status, 204)
    response = query("query", query='sum(count_over_time({service_name="shared"}[1h]))')
    same(response["data"]["result"][0]["value"][1], "18000")
    check("may count twice" in response["warnings"][0], str(response))
    response = query("query", query='sum(count_over_time({service_name="shared", a="1"}[1h]))')
    same((response["data"]["result"][0]["value"][1], response.get("warnings", [])), ("200", []))


CASES = [entries_resent_in_other_batches_count_once, only_equal_loki_entries_are_merged, entries_with_one_timestamp_keep_their_order,
         a_query_with_too_many_overlaps_says_so]

if __name__ == "__main__":
    with rig.Cluster(PROGRAM) as CLUSTER:
        NODES = CLUSTER.nodes
        CLUSTER.wait_settled()
        status = rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
        check(not any([node.stop() for node in NODES]), "a node did not stop cleanly")
    sys.exit(status)
