#!/usr/bin/env python3
"""Resent log entries, their order and their deletion, on a cluster of three.

entries_test.py FLOTILLA [CASE...]: prints TAP. The last case enables ACLs.
"""

import contextlib
import json
import pathlib
import subprocess
import sys
import time
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
SECOND = 10 ** 9
AT = (int(time.time()) - 600) * SECOND
JSON = {"Content-Type": "application/json"}


def push(node: int, service: str, entries: list[Any]) -> None:
    values = [[str(at), *rest] for at, *rest in entries]
    body = json.dumps({"streams": [{"stream": {"service_name": service}, "values": values}]})
    equal(rig.ask(NODES[node].http, "POST", "/loki/api/v1/push", body, JSON).status, 204)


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
        equal(texts("till", **params), [text for _, text in orders])
        equal(texts("till", direction="backward", limit=30, **params), [text for _, text in orders[:89:-1]])
        equal(number('sum(sum_over_time({service_name="till"} | logfmt | unwrap euros [1h]))', **params), 240)
        equal(number('sum(count_over_time({service_name="till"}[1h]))', **params), 120)

    is_counted_once()
    NODES[1].kill()
    is_counted_once(partial=True)
    NODES[1].start()
    CLUSTER.wait_caught_up(NODES[1])
    CLUSTER.wait_query_connections()
    is_counted_once(node=1)


def only_equal_loki_entries_are_merged() -> None:
    push(0, "near", [(AT, "a"), (AT, "a"), (AT, "a", {"user": "1"})])
    push(1, "near", [(AT, "a", {"user": "1"}), (AT, "a", {"user": "2"}), (AT, "b"), (AT + 1, "a")])
    equal(texts("near", '| drop user | line_format "x"'), ["x"] * 5)
    equal(number('sum(count_over_time({service_name="near"}[1h]))'), 5)
    resource = {"attributes": [{"key": "service.name", "value": {"stringValue": "otlp"}}]}
    for node, letters in ((0, "aab"), (1, "ac"), (2, "aab")):  # The last request is a retry of the first.
        records = [{"timeUnixNano": str(AT), "body": {"stringValue": word}} for word in letters]
        body = json.dumps({"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": records}]}]})
        equal(rig.ask(NODES[node].http, "POST", "/otlp/v1/logs", body, JSON).status, 200)
    equal(sorted(texts("otlp")), list("aaabc"))
    equal(number('sum(count_over_time({service_name="otlp"}[1h]))'), 5)


def entries_with_one_timestamp_keep_their_order() -> None:
    trace = [f"at frame {i * 37 % 41}" for i in range(40)]
    for first in range(0, 40, 4):
        push(0, "trace", [(AT, text) for text in trace[first:first + 4]])
    equal(texts("trace", node=1), trace)
    equal(texts("trace", node=2, direction="backward", limit=15), trace[:-16:-1])


def entries_count_once_with_more_overlaps_than_a_request_holds() -> None:
    """Pushes overlap at 9,000 separate times. The second round repeats the entries of the first in other batches."""
    for size in (900, 1000):
        for first in range(0, 9000, size):
            streams = [{"stream": {"service_name": "shared", "a": str(i // 100), "b": str(i % 100)},
                        "values": [[str(AT + 2 * i), "paid"]]} for i in range(first, first + size)]
            equal(rig.ask(NODES[0].http, "POST", "/loki/api/v1/push", json.dumps({"streams": streams}), JSON).status, 204)
    response = query("query", query='sum(count_over_time({service_name="shared"}[1h]))')
    equal((response["data"]["result"][0]["value"][1], response.get("warnings", [])), ("9000", []))


def deletions(method: str = "GET", node: int = 0, token: str = "", **params: Any) -> rig.Answer:
    target = f"/loki/api/v1/delete?{urllib.parse.urlencode(params)}"
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    return rig.until_accepted(f"{method} {target}", lambda: rig.ask(NODES[node].http, method, target, None, headers), rig.server_error)


def command(*args: Any) -> str:
    done = subprocess.run([PROGRAM, *args, "--addr", f"127.0.0.1:{NODES[0].http}"], capture_output=True, text=True, timeout=60)
    check(done.returncode == 0, f"{args}: {done.stderr}")
    return done.stdout


def statuses(node: int = 0) -> set[str]:
    return {request["status"] for request in deletions(node=node).json()}


def wait_processed() -> None:
    wait_until("all nodes have purged their files", lambda: statuses() == {"processed"}, 120)


def restart(node: int) -> None:
    NODES[node].start()
    CLUSTER.wait_caught_up(NODES[node])


def remove_requests() -> None:
    for request in deletions().json():
        command("log-deletions", "rm", request["request_id"])
    for node in range(3):
        wait_until("the requests are gone", lambda n=node: deletions(node=n).json() == [])


def entries_in_files(node: int, service: str) -> list[str]:
    """Returns the entries that a node has on its own disk. Parts are compressed, so it queries the node in isolation."""
    for other in NODES:
        other.kill()
    NODES[node].start()
    NODES[node].wait_status()
    return texts(service, node=node, partial=True)


def seal_and_replicate() -> None:
    """Restarts the cluster, which seals the open segments, and waits until each of those parts has a second copy."""
    for each in NODES:
        each.kill()
    segments = {path.stem for path in CLUSTER.root.glob("n*/logs/*.seg") if b"teacake" in path.read_bytes()}
    for each in NODES:
        each.start()
    CLUSTER.wait_settled()
    CLUSTER.wait_query_connections()
    for stem in segments:
        wait_until(f"{stem} has two copies", lambda name=stem: len(list(CLUSTER.root.glob(f"n*/logs/{name}.part"))) >= 2, 120)


def deleted_entries_leave_every_disk() -> None:
    for node in range(3):
        push(node, "login", [(AT + 5 + node, "the sealed password is teacake")])
    seal_and_replicate()
    for node in range(3):
        push(node, "login", [(AT + node, f"node={node} password is teacake"), (AT + 10 + node, f"node={node} logged in")])
    push(0, "login", [(AT - 60 * SECOND, "password=before-the-range")])
    push(0, "other", [(AT, "password=of-another-service")])
    kept = ["password=before-the-range"] + [f"node={node} logged in" for node in range(3)]

    def patterns(**params: Any) -> str:
        return str(query("patterns", query='{service_name="login"}', start=AT - 120 * SECOND, **params)["data"])

    check("teacake" in patterns(), patterns())
    NODES[2].kill()
    equal(deletions("POST", query='{service_name="login"} |= "password"', start=AT // SECOND).status, 204)
    check("teacake" not in patterns(partial=True), "a pattern shows the entry")
    for node in range(2):
        equal(texts("login", node=node, partial=True), kept)
    equal(number('sum(count_over_time({service_name="login"}[1h]))', partial=True), 4)
    equal(statuses(), {"received"})
    restart(2)
    equal(texts("login", node=2), kept)
    wait_processed()
    check("logged in" in patterns() and "teacake" not in patterns(), patterns())
    for path in (path for node in NODES for path in (node.directory / "logs").rglob("*") if path.is_file()):
        with contextlib.suppress(FileNotFoundError):
            check(b"teacake" not in path.read_bytes(), f"{path} has the entry")
    remove_requests()
    copies = [text for node in range(3) for text in entries_in_files(node, "login")]
    for node in NODES[:2]:
        node.start()
    CLUSTER.wait_settled()
    CLUSTER.wait_query_connections()
    equal(set(copies), set(kept))
    equal(texts("other"), ["password=of-another-service"])


def a_node_that_is_killed_during_the_rewrite_finishes_it() -> None:
    for first in range(0, 40000, 5000):
        push(1, "bulk", [(AT + i, f"entry={i} {'drop' if i % 4 == 0 else 'keep'} {i * 7919:x}") for i in range(first, first + 5000)])
    logs = NODES[1].directory / "logs"
    equal(deletions("POST", query='{service_name="bulk"} |= "drop"', start=AT // SECOND).status, 204)
    deadline = time.monotonic() + 120

    def is_rewriting() -> bool:
        return any(draft.with_suffix(".part").exists() for draft in logs.glob("*.new"))

    while not is_rewriting() and statuses() != {"processed"}:  # A fast node can finish between two polls.
        check(time.monotonic() < deadline, "the part is not rewritten")
    NODES[1].kill()
    restart(1)
    CLUSTER.wait_query_connections()
    wait_processed()
    remove_requests()
    equal(number('sum(count_over_time({service_name="bulk"} |= "keep" [1h]))'), 30000)
    equal(texts("bulk", '|= "drop"'), [])


def the_command_deletes_by_metadata() -> None:
    push(1, "users", [(AT, "a", {"user": "7"}), (AT, "b", {"user": "8"})])
    command("log-deletions", "add", '{service_name="users"} | user="7"', "--since", "1h")
    equal(texts("users"), ["b"])
    check('{service_name="users"} | user="7"' in command("log-deletions", "ls"), "the request is not listed")
    request, = json.loads(command("log-deletions", "ls", "--json"))
    equal(round(request["end_time"] - request["start_time"], -1), 3600)
    equal(deletions("DELETE", request_id=request["request_id"]).status, 400)
    equal(deletions("DELETE", request_id="none", force="true").status, 404)
    remove_requests()


def the_command_deletes_the_range_that_a_query_shows() -> None:
    push(0, "edges", [(AT - 1, "before"), (AT, "first"), (AT + SECOND - 1, "last"), (AT + SECOND, "after")])
    since, until = (time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(AT // SECOND + more)) for more in (0, 1))
    equal(texts("edges", start=since, end=until), ["first", "last"])
    command("log-deletions", "add", '{service_name="edges"}', "--since", since, "--until", until)
    equal(texts("edges"), ["before", "after"])
    remove_requests()


def invalid_deletions_are_rejected() -> None:
    for message, params in (("query and start", {"query": '{a="b"}'}), ("query and start", {"start": 1}),
                            ("in the future", {"query": '{a="b"}', "start": 2 * AT}), ("log query", {"query": 'rate({a="b"}[1m])', "start": 1}),
                            ("limit for a deletion", {"query": '{a="%s"}' % ("b" * 1000), "start": 1}), ("", {"query": '{a=~".*"}', "start": 1}),
                            ("neither Unix seconds", {"query": '{a="b"}', "start": AT // 10 ** 6}),
                            ("cannot use now", {"query": '{a="b"} | line_format "{{ now }}" |= "2"', "start": 1}),
                            ("samples cannot", {"query": '{__name__="up"}', "start": 1}), ("", {"query": '{a="b"} |~ "("', "start": 1})):
        answer = deletions("POST", **params)
        check(answer.status == 400 and message in answer.text(), f"{params}: {answer.status} {answer.text()}")
    equal(deletions().json(), [])


def queries_work_at_the_limit_of_requests() -> None:
    push(2, "many", [(AT + i, f"entry {i:03}") for i in range(101)])
    for i in range(101):
        text = '{service_name="many"} |= "entry %03d" != "%s"' % (i, "x" * 900)
        answer = deletions("POST", query=text, start=AT // SECOND)
        check(answer.status == 204 if i < 100 else "limit of 100" in answer.text(), answer.text())
    equal(texts("many"), ["entry 100"])
    for request in deletions().json():
        equal(deletions("DELETE", request_id=request["request_id"], force="true").status, 204)


def deleting_requires_write_permission() -> None:
    command("access", "init", "--save", CLUSTER.root / "token")
    root = {"X-Consul-Token": (CLUSTER.root / "token").read_text().strip()}
    for resource, level, expected in (("logs", "read", [403, 403]), ("logs_intake", "write", [403, 403]), ("logs", "write", [204, 200])):
        policy = {"Name": f"{resource}-{level}", "Rules": f'{resource} = "{level}"'}
        equal(rig.ask(NODES[0].http, "PUT", "/v1/acl/policy", json.dumps(policy), root).status, 200)
        token = rig.ask(NODES[0].http, "PUT", "/v1/acl/token", json.dumps({"Policies": [{"Name": policy["Name"]}]}), root).json()["SecretID"]
        equal([deletions(method, token=token, query='{a="b"}', start=1).status for method in ("POST", "GET")], expected)


CASES = [entries_resent_in_other_batches_count_once, only_equal_loki_entries_are_merged, entries_with_one_timestamp_keep_their_order,
         entries_count_once_with_more_overlaps_than_a_request_holds, deleted_entries_leave_every_disk, a_node_that_is_killed_during_the_rewrite_finishes_it,
         the_command_deletes_by_metadata, the_command_deletes_the_range_that_a_query_shows, invalid_deletions_are_rejected,
         queries_work_at_the_limit_of_requests, deleting_requires_write_permission]

if __name__ == "__main__":
    with rig.Cluster(PROGRAM) as CLUSTER:
        NODES = CLUSTER.nodes
        CLUSTER.wait_settled()
        CLUSTER.wait_query_connections()
        status = rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
        check(not any([node.stop() for node in NODES]), "a node did not stop cleanly")
    sys.exit(status)
