#!/usr/bin/env python3
"""Sends the same Zipkin spans to Jaeger and to Flotilla, and compares the responses of their query APIs.

usage: jaeger_witness.py FLOTILLA JAEGER_ALL_IN_ONE. Prints TAP.
"""

import json
import pathlib
import subprocess
import sys
import time
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import rig  # noqa: E402
import zipkin_sample  # noqa: E402
from rig import check  # noqa: E402

START_US = time.time_ns() // 1000 - 60_000_000
RANGE = {"start": START_US - 10**9, "end": START_US + 10**7}
LISTENERS = ("query.http-server", "collector.zipkin", "query.grpc-server", "collector.http-server", "collector.grpc-server", "admin.http",
             "processor.jaeger-binary.server", "processor.jaeger-compact.server", "processor.zipkin-compact.server", "http-server")
PORTS = dict(zip(LISTENERS, rig.free_ports(len(LISTENERS))))
ADDED_TAGS = [("internal.span.format", "zipkin"), ("component", "")]
SHIPMENT = "1d4cf5f463acaf9a8b5c7d15af7183fb"
cluster: rig.Cluster


def shipment_spans() -> list[dict[str, Any]]:
    """Returns a trace with the parts of Zipkin's format that the common sample lacks."""
    def span(own: int, service: str, name: str, **more: Any) -> dict[str, Any]:
        return {"traceId": SHIPMENT, "id": f"{own:016x}", **({"parentId": f"{own - 1:016x}"} if own > 1 else {}), "name": name,
                "localEndpoint": {"serviceName": service}, "timestamp": START_US + own, "duration": 1000 - 2 * own, **more}

    return [
        span(1, "orders", "Send 订单", kind="CLIENT", tags={"empty": "", "text": "a\nb", "number": "1.5"},
             remoteEndpoint={"serviceName": "broker", "ipv4": "192.0.2.1"}),
        span(2, "shipping", "receive", kind="SERVER", tags={"error": "true"}),
        span(3, "shipping", "pack", tags={"error": ""}, annotations=[{"timestamp": START_US + 9, "value": "b"},
                                                                     {"timestamp": START_US + 5, "value": "a"}]),
        span(4, "shipping", "label", kind="CLIENT", duration=0),
    ]


def both(path: str, **parameters: Any) -> list[rig.Answer]:
    target = f"/api/{path}?{urllib.parse.urlencode(parameters)}"
    return [rig.ask(PORTS["query.http-server"], "GET", target), rig.ask(cluster.nodes[2].http, "GET", f"/jaeger{target}")]


def unordered(items: Any) -> list[str]:
    return sorted(json.dumps(item, sort_keys=True) for item in items or [])


def comparable(trace: dict[str, Any]) -> dict[str, Any]:
    """Leaves out the order of spans and tags, the numbers of processes, the text of warnings, and the tags that Jaeger adds."""
    return {**trace, "processes": unordered(trace["processes"].values()), "spans": unordered(
        {**span, "processID": trace["processes"][span["processID"]], "warnings": bool(span["warnings"]),
         "tags": unordered(tag for tag in span["tags"] if (tag["key"], tag["value"]) not in ADDED_TAGS)} for span in trace["spans"])}


def compare(path: str, form: Any = lambda item: item, **parameters: Any) -> int:
    """Returns the number of items in the responses."""
    theirs, ours = ({**body, "data": unordered(map(form, body["data"] or []))} for body in (answer.json() for answer in both(path, **parameters)))
    check(theirs == ours, f"{path} {parameters}:\nJaeger   {theirs}\nFlotilla {ours}")
    return len(ours["data"])


def services_and_operations_are_equal() -> None:
    check(compare("services") == 5, "services are missing")
    check([compare(f"services/{name}/operations") for name in ("web", "stock", "nobody")] == [4, 3, 0], "operations are missing")


def traces_are_equal() -> None:
    for trace in (zipkin_sample.CHECKOUT, zipkin_sample.BROWSE, zipkin_sample.ORPHANED, SHIPMENT):
        check(compare(f"traces/{trace}", comparable) == 1, f"{trace} is missing")


def searches_find_the_same_traces() -> None:
    for count, conditions in [
        (2, {"service": "web"}), (1, {"service": "web", "limit": 1}), (1, {"service": "web", "operation": "get /"}),
        (1, {"service": "stock", "minDuration": "1s"}), (1, {"service": "web", "maxDuration": "3ms"}), (0, {"service": "nobody"}),
        (1, {"service": "web", "tags": '{"http.status_code":"200"}'}), (1, {"service": "stock", "tag": "span.kind:client"}),
        (1, {"service": "payments", "tags": '{"error":"true"}'}), (0, {"service": "web", "tags": '{"error":"true"}'}),
        (1, {"service": "web", "start": START_US + 500_000}), (1, {"service": "web", "end": START_US + 500_000}),
    ]:
        check(compare("traces", comparable, **{**RANGE, **conditions}) == count, conditions)


def dependencies_are_equal() -> None:
    check(compare("dependencies", endTs=RANGE["end"] // 1000, lookback=3_600_000) == 3, "dependencies are missing")


def errors_have_the_same_status_and_form() -> None:
    for path in ("traces/abc", "traces/xyz", "traces"):
        theirs, ours = ((answer.status, {**answer.json(), "errors": answer.json()["errors"][0]["code"]}) for answer in both(path))
        check(theirs == ours, f"{path}: {theirs} {ours}")


def jaeger_responds(path: str) -> bool:
    try:
        return both(path)[0].status == 200
    except OSError:
        return False


if __name__ == "__main__":
    flags = [f"--{name}{'-' if name.startswith('processor') else '.'}host-port=127.0.0.1:{port}" for name, port in PORTS.items()]
    with rig.Cluster(sys.argv[1]) as cluster, subprocess.Popen([sys.argv[2], *flags], stderr=subprocess.DEVNULL,
                                                               env={"JAEGER_DISABLED": "true"}) as jaeger:
        try:
            rig.wait_until("Jaeger starts", lambda: jaeger_responds("services"))
            spans = shipment_spans() + zipkin_sample.spans(START_US)
            zipkin_sample.send(cluster.nodes[0].http, spans)
            zipkin_sample.send(PORTS["collector.zipkin"], spans, "/api/v2/spans")
            rig.wait_until("Jaeger has the last span", lambda: jaeger_responds(f"traces/{zipkin_sample.ORPHANED}"))
            code = rig.run_cases([services_and_operations_are_equal, traces_are_equal, searches_find_the_same_traces,
                                  dependencies_are_equal, errors_have_the_same_status_and_form])
        finally:
            jaeger.kill()
    sys.exit(code)
