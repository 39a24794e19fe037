#!/usr/bin/env python3
"""OpenTelemetry's SDKs for Python (gunicorn) and Node.js (cluster) export from several workers to three nodes with ACLs.

otel_witness.py FLOTILLA FOLDER: prints TAP. FOLDER is for the packages from PyPI and npm.
"""

import contextlib
import itertools
import json
import os
import pathlib
import subprocess
import sys
import urllib.parse

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))
import npm_clients  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM, FOLDER = pathlib.Path(sys.argv[1]).resolve(), pathlib.Path(sys.argv[2]).resolve()
PACKAGES = ["gunicorn", "opentelemetry-sdk==1.46.2", "opentelemetry-exporter-otlp-proto-http==1.46.2"]
REQUESTS = 30
EXPONENTIAL = "base2_exponential_bucket_histogram"


def value(query: str) -> float | None:
    answer = rig.ask(CLUSTER.nodes[2].http, "GET", "/prometheus/api/v1/query?" + urllib.parse.urlencode({"query": query}), None, {"X-Consul-Token": TOKEN})
    check(answer.status == 200, answer.text())
    return next((round(float(row["value"][1]), 3) for row in answer.json()["data"]["result"]), None)


def expect(query: str, low: float, high: float) -> None:
    with contextlib.suppress(rig.Failure):
        wait_until(query, lambda: low <= (value(query) or 0) <= high, 30, 0.2)
    print(f"# {query} = {value(query)}")
    check(low <= (value(query) or 0) <= high, f"{query} is not between {low} and {high}")


def run_service(language: str, temporality: str, histogram: str) -> None:
    """Runs the service twice at the same time, and each copy exports to another node."""
    job, ports = f"{language}-{temporality}-{histogram[:8]}", rig.free_ports(2)
    with contextlib.ExitStack() as stack:
        for node, port in zip(CLUSTER.nodes, ports):
            variables = {"SERVICE_NAME": job, "EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{node.http}/otlp", "METRIC_EXPORT_INTERVAL": "1000",
                         "METRIC_EXPORT_TIMEOUT": "1000", "EXPORTER_OTLP_HEADERS": f"Authorization=Bearer%20{TOKEN}", "NODE_RESOURCE_DETECTORS": "env",
                         "EXPORTER_OTLP_PROTOCOL": "http/json" if port == ports[0] else "http/protobuf",
                         "EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE": temporality, "EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION": histogram}
            command = (["node", FOLDER / "otel_workers.js", str(port)] if language == "node" else
                       [FOLDER / "venv/bin/gunicorn", "--workers=3", f"--bind=127.0.0.1:{port}", "--log-level=error", "--chdir", HERE, "otel_app"])
            environment = {"PATH": os.environ["PATH"], "HOME": str(FOLDER), "PYTHONDONTWRITEBYTECODE": "1", **{f"OTEL_{name}": text for name, text in variables.items()}}
            process = stack.enter_context(subprocess.Popen(command, env=environment, preexec_fn=rig.die_with_parent))
            stack.callback(process.terminate)
        workers = {wait_until("a response", lambda port=port: rig.ask(port, "GET", "/").text(), 60, 0.2) for port in ports * (REQUESTS // 2)}
        print(f"# {job}: {len(workers)} workers")
        labels = f'{{job="{job}"}}'
        expect(f"sum(orders_total{labels})", REQUESTS, REQUESTS)
        expect(f"count(orders_total{labels})", 1, 1)
        expect(f"sum(increase(orders_total{labels}[5m]))", REQUESTS, REQUESTS * 1.2)
        expect(f"histogram_quantile(0.5, rate(duration{labels}[5m]) or rate(duration_bucket{labels}[5m]))", 6.9, 7.1 if histogram == EXPONENTIAL else 7.5)
        expect(f"sum(histogram_count(duration{labels}) or duration_count{labels})", REQUESTS, REQUESTS)


def install_sdks() -> None:
    trouble = npm_clients.install(FOLDER, "otel_workers.js", lock=npm_clients.SOURCE / "telemetry")
    check(not trouble, trouble)
    subprocess.run([sys.executable, "-m", "venv", FOLDER / "venv"], check=True)
    subprocess.run([FOLDER / "venv/bin/pip", "install", "--quiet", *PACKAGES], check=True)


def workers_add_up_with_every_temporality_and_histogram() -> None:
    for settings in itertools.product(("python", "node"), ("cumulative", "delta"), ("explicit_bucket_histogram", EXPONENTIAL)):
        run_service(*settings)


def nothing_is_dropped() -> None:
    problems = rig.ask(CLUSTER.nodes[0].http, "GET", "/v1/flotilla/problems", None, {"X-Consul-Token": TOKEN}).json()
    check("telemetry_dropped" not in json.dumps(problems), problems)


if __name__ == "__main__":
    install_sdks()
    with rig.Cluster(PROGRAM) as CLUSTER:
        subprocess.run([PROGRAM, "access", "init", "--save", CLUSTER.root / "token", f"--addr=127.0.0.1:{CLUSTER.nodes[0].http}"], check=True, capture_output=True)
        TOKEN = (CLUSTER.root / "token").read_text().strip()
        sys.exit(rig.run_cases([workers_add_up_with_every_temporality_and_histogram, nothing_is_dropped]))
