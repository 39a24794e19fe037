"""Traces of a small shop in Zipkin's JSON format, for tests that read traces."""

import json
from typing import Any

import rig

CHECKOUT = "5af7183fb1d4cf5f463acaf9a8b5c7d1"  # fails in payments; has a shared span and an annotation
BROWSE = "b7ad6b7169203331"  # a 64-bit ID; fast
ORPHANED = "0af7651916cd43dd8448eb211c80319c"  # slow; its root span is missing


def spans(start_us: int, prefix: str = "") -> list[dict[str, Any]]:
    """Returns the spans, children first. `prefix` is put before each service's name."""
    def span(trace: str, ids: tuple[int, int], service: str, name: str, times_ms: tuple[int, int], **more: Any) -> dict[str, Any]:
        own, parent = ids
        return {"traceId": trace, "id": f"{own:016x}", **({"parentId": f"{parent:016x}"} if parent else {}), "name": name,
                "localEndpoint": {"serviceName": prefix + service}, "timestamp": start_us + times_ms[0] * 1000,
                "duration": times_ms[1] * 1000, **more}

    return [
        span(CHECKOUT, (0xa5, 0xa4), "payments", "charge card", (70, 110), kind="SERVER", tags={"error": "card declined", "card": 'a "visa"'}),
        span(CHECKOUT, (0xa4, 0xa1), "web", "post /charge", (65, 120), kind="CLIENT"),
        span(CHECKOUT, (0xa3, 0xa2), "stock", "select items", (20, 25), kind="CLIENT", tags={"db.system": "postgresql"}),
        span(CHECKOUT, (0xa2, 0xa1), "stock", "get /items", (15, 40), kind="SERVER", shared=True),
        span(CHECKOUT, (0xa2, 0xa1), "web", "get /items", (10, 50), kind="CLIENT"),
        span(CHECKOUT, (0xa1, 0), "web", "post /checkout", (0, 200), kind="SERVER", tags={"http.status_code": "502"},
             annotations=[{"timestamp": start_us + 5000, "value": "cart loaded"}]),
        span(BROWSE, (0xb1, 0), "web", "get /", (1000, 3), kind="SERVER", tags={"http.status_code": "200"}),
        span(ORPHANED, (0xc2, 0xc1), "stock", "recount", (2000, 1500)),
    ]


def send(port: int, items: list[dict[str, Any]], path: str = "/zipkin/api/v2/spans") -> None:
    """Retries until the cluster accepts spans."""
    answer = rig.until_accepted("spans", lambda: rig.ask(port, "POST", path, json.dumps(items), {"Content-Type": "application/json"}),
                                rig.server_error)
    rig.check(answer.status == 202, f"spans: {answer.status} {answer.text()}")
