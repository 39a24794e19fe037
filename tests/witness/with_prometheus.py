"""Prometheus finds what it scrapes through Consul's catalog (consul_sd, which Debian's build lacks)."""

import json

import bed
import rig
from with_traefik import Instance


def witness(ground):
    prometheus = ground.tool("prometheus", "Prometheus")
    version = next(ground.tools.glob("conda-meta/prometheus-*.json")).name.split("-")[1]  # that build does not know its own
    port, folder = rig.free_ports(1)[0], ground.folder("prometheus")
    source = {"server": f"127.0.0.1:{ground.nodes.nodes[0].http}", "refresh_interval": "1s", "tags": ["traefik.enable=true"]}
    job = {"job_name": "shop", "consul_sd_configs": [source], "relabel_configs": [{"source_labels": ["__meta_consul_service_id"], "target_label": "id"}]}
    (folder / "prometheus.yml").write_text(json.dumps({"global": {"scrape_interval": "1s"}, "scrape_configs": [job]}))
    first, second = Instance("first", "sold 1\n"), Instance("second", "sold 2\n")
    first.register(ground.nodes.nodes[0])
    ground.start("prometheus", [prometheus, f"--config.file={folder / 'prometheus.yml'}", f"--storage.tsdb.path={folder / 'data'}",
                                f"--web.listen-address=127.0.0.1:{port}"])

    def query(text):
        answer = rig.ask(port, "GET", "/api/v1/query?query=" + text)
        return {row["metric"]["id"]: int(row["value"][1]) for row in answer.json()["data"]["result"]} if answer.status == 200 else {}

    def scrapes():
        rig.check("first" in query("sold"), "Prometheus has lost the instance")
        return query("count_over_time(sold[1h])")["first"]

    rig.wait_until("Prometheus scrapes the instance", lambda: query("sold") == {"first": 1}, bed.PROGRESS_S)
    ground.kill_leaders(scrapes)
    count = scrapes()
    second.register(ground.nodes.nodes[1])
    rig.check(rig.ask(ground.nodes.nodes[2].http, "PUT", "/v1/agent/service/deregister/first").status == 200, "the first one is removed")
    rig.wait_until("Prometheus scrapes the new instance alone", lambda: query("sold") == {"second": 2}, bed.PROGRESS_S)
    return (f"Prometheus {version}", "Consul's catalog",
            f"{count} scrapes, the target was never lost; a new instance and a removal are followed afterwards")
