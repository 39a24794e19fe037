#!/usr/bin/env python3
"""An imported Compose project uses its node instead of its own registries and monitoring services.
compose_replace_test.py PROGRAM [CASE...]. The node has ACLs and its default ports, in a network namespace."""

import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import images  # noqa: E402
import machines  # noqa: E402
from fleet_rig import signal_shims  # noqa: E402
from rig import check, wait_until  # noqa: E402


class Site:
    """One machine and the directory of a project."""

    def __init__(self, cluster: machines.Machines) -> None:
        self.machine, self.home, self.token = cluster.all[0], pathlib.Path(cluster.root), ""
        self.home.chmod(0o755)
        self.machine.start("--id", 1, "--peers", cluster.peers, "--scrape-every", "1s", "--nacos", "auto")
        wait_until("the node has a leader", lambda: self.machine.request("PUT", "/v1/kv/ready", 1).status == 200, 60, 0.1)
        self.token = re.findall(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}", self.run("access", "init"))[-1]

    def run(self, *args: str, given: str = "", code: int | None = 0) -> str:
        done = subprocess.run(["nsenter", "-t", str(self.machine.holder.pid), "-n", str(machines.PROGRAM), *args], cwd=self.home, input=given,
                              env={**os.environ, "HOME": str(self.home), "PWD": str(self.home), "FLOTILLA_TOKEN": self.token},
                              text=True, timeout=200, check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        check(code in (None, done.returncode), f"{args}: {done.returncode} {done.stdout}")
        return done.stdout

    def wait_shown(self, part: str, *args: str) -> None:
        wait_until(f"{args} shows {part}", lambda: part in self.run(*args, code=None), 60, 0.2)

    def post(self, url: str, body: object) -> None:
        """Sends a request from the container. Its shell expands the variables in the URL."""
        self.run("exec", "app", "--", "sh", "-c", f'wget -qO- --header "Content-Type: application/json" --post-data "$0" "{url}"', json.dumps(body))


def check_replacements(site: Site) -> None:
    image = images.write(site.home / "images", [images.busybox(), images.Layer().file("/www/stats", "orders_total 7\n")]).reference
    (site.home / "prometheus.yml").write_text("scrape_configs: [{metrics_path: /stats, static_configs: [{targets: ['app:80']}]}]\n")
    project = json.dumps({"name": "p", "services": {
        "app": {"image": image, "ports": [{"target": 80, "published": "8080"}], "command": ["httpd", "-f", "-h", "/www"], "x-flotilla": {"rollout": {"steps": "none", "watch": "off", "healthy": "0s"}},
                "environment": {"SPRING_APPLICATION_NAME": "owners", "SPANS": "http://zipkin:9411/api/v2/spans",
                                "OTLP": "http://jaeger:4317"}},
        "jaeger": {"image": "jaegertracing/all-in-one"},
        "name_server": {"image": "shop/registry", "ports": [{"target": 8761, "published": "8761"}]},
        "consul": {"image": "hashicorp/consul"},
        "nacos": {"image": "nacos/nacos-server"},
        "zipkin": {"image": "openzipkin/zipkin", "ports": [{"target": 9411, "published": "9411"}]},
        "prometheus": {"image": "prom/prometheus",
                       "volumes": [{"type": "bind", "source": str(site.home / "prometheus.yml"), "target": "/etc/prometheus/prometheus.yml"}]}}})

    site.run("import", "compose", "-", given=project)
    output = site.run("deploy", code=1)
    check(all(f"cannot publish port {port}" in output for port in (8080, 8761, 9411)), output)
    check("zipkin" not in site.run("ps"), "a rollout has begun")

    site.run("import", "compose", "-", "--force", "--replace", "all", "--replace", "nacos", "--route", "app", given=project)
    check("GET http://127.0.0.1:8080/ returned status 404" in site.run("deploy") and "jaeger" not in site.run("ps"), "the page is not served")
    site.post("$EUREKA_CLIENT_SERVICEURL_DEFAULTZONE/apps/OWNERS", {"instance": {
        "instanceId": "owners-1", "app": "OWNERS", "vipAddress": "owners", "hostName": "10.9.9.9", "ipAddr": "10.9.9.9", "status": "UP",
        "port": {"$": 80, "@enabled": "true"}, "dataCenterInfo": {"name": "MyOwn"}}})
    for url in ("http://name_server:8761/eureka/apps/OWNERS", "http://consul:8500/v1/catalog/service/owners",
                "http://nacos:8848/nacos/v1/ns/instance/list?serviceName=owners"):
        site.wait_shown("10.9.9.9", "exec", "app", "--", "wget", "-qO-", url)
    site.run("exec", "app", "--", "nc", "-w", "5", "nacos", "9848", "-e", "true")
    site.post("$SPANS", [{"traceId": "a1" * 16, "id": "b2" * 8, "name": "find-owner", "timestamp": time.time_ns() // 1000, "duration": 900,
                          "localEndpoint": {"serviceName": "app"}}])
    site.wait_shown("find-owner", "traces")
    # An isolated container that is recognized by its connection still cannot write under another service's name.
    now = str(time.time_ns())
    site.post("$OTLP/v1/traces", {"resourceSpans": [{
        "resource": {"attributes": [{"key": "service.name", "value": {"stringValue": "billing"}}]},
        "scopeSpans": [{"spans": [{"traceId": "c3" * 16, "spanId": "d4" * 8, "name": "pay", "startTimeUnixNano": now, "endTimeUnixNano": now}]}]}]})
    site.wait_shown("pay", "traces", "app")
    check("billing" not in site.run("traces"), "the span has a foreign name")
    site.wait_shown('job="', "logs", "query", "--promql", "--instant", "orders_total")


def replaced_services_are_served_by_the_node() -> str | None:
    if os.geteuid() != 0 or not all(map(shutil.which, ["runc", "catatonit", "bsdtar", "nft", "busybox", "skopeo"])):
        return "containers need root, runc, catatonit, bsdtar, nft, busybox and skopeo"
    with machines.Machines(1, 1) as cluster:
        try:
            check_replacements(Site(cluster))
        finally:
            cluster.all[0].stop(signal.SIGKILL)
            wait_until("the instances have ended", lambda: not signal_shims(cluster.root, signal.SIGKILL), 60)
    return None


if __name__ == "__main__":
    sys.exit(machines.run_cases([replaced_services_are_served_by_the_node]))
