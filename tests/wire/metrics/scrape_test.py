#!/usr/bin/env python3
"""Static targets, TLS, credentials, hanging targets and large pages, on three nodes: scrape_test.py FLOTILLA [CASE...]."""

import base64
import contextlib
import http.server
import json
import pathlib
import socket
import ssl
import sys
import threading
import urllib.parse
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import limits  # noqa: E402
import rig  # noqa: E402
from certificates import certificate  # noqa: E402
from rig import wait_until  # noqa: E402

EVERY_MS = 500
LIMIT_S = 120
ALL = (1, 2, 3)


class Exporter(http.server.ThreadingHTTPServer):
    """Serves `page` to requests that have the header `authorization`."""

    class Handler(http.server.BaseHTTPRequestHandler):
        server: "Exporter"

        def do_GET(self) -> None:
            is_allowed = self.headers.get("Authorization") == self.server.authorization
            page = self.server.page if is_allowed else b""
            if self.server.serves_once:
                self.server.page = b""
            self.server.requests += 1
            self.server.may_respond.wait(LIMIT_S)
            self.send_response(200 if is_allowed else 401)
            self.send_header("Content-Length", str(len(page)))
            self.end_headers()
            self.wfile.write(page)

        def log_message(self, *_: object) -> None:
            pass

    def __init__(self, page: bytes, authorization: str | None = None, tls: ssl.SSLContext | None = None, serves_once: bool = False) -> None:
        super().__init__(("127.0.0.1", 0), Exporter.Handler)
        self.page, self.authorization, self.serves_once, self.requests = page, authorization, serves_once, 0
        self.may_respond = threading.Event()
        self.may_respond.set()
        self.at = f"127.0.0.1:{self.server_port}"
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_: object) -> None:
        pass


def write_config(text: str, nodes: tuple[int, ...]) -> None:
    for number in nodes:
        draft = CLUSTER.root / "draft"
        draft.write_text(text)
        draft.replace(CLUSTER.root / f"scrape-{number}.yml")


def configure(*jobs: dict[str, Any], nodes: tuple[int, ...] = (1,)) -> None:
    write_config(json.dumps({"scrape_configs": jobs}), nodes)


def static(name: str, *targets: str, **keys: Any) -> dict[str, Any]:
    return {"job_name": name, "static_configs": [{"targets": targets, "labels": keys.pop("labels", {})}], **keys}


def result(query: str, node: int = 1) -> list[Any]:
    target = "/prometheus/api/v1/query?" + urllib.parse.urlencode({"query": query})
    # With a sanitizer on a busy machine, a query over 30,000 series outlasts the usual timeout, and would start again each time.
    response = rig.until_accepted(query, lambda: rig.ask(CLUSTER.nodes[node].http, "GET", target, timeout_s=LIMIT_S), rig.server_error)
    return list(response.json()["data"]["result"])


def becomes(query: str, wanted: list[float]) -> None:
    wait_until(f"{query} is {wanted}", lambda: sorted(float(row["value"][1]) for row in result(query)) == wanted, LIMIT_S, 0.1)


def problems() -> str:
    return rig.ask(CLUSTER.nodes[0].http, "GET", "/v1/flotilla/problems").text()


def all_nodes_scrape_a_secured_target_at_the_same_times() -> None:
    authority = certificate(CLUSTER.root, "authority")
    own = certificate(CLUSTER.root, "exporter", authority, "DNS:db.example")
    certificate(CLUSTER.root, "client", authority)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=authority["pem"])
    context.load_cert_chain(own["pem"], own["key"])
    context.verify_mode = ssl.CERT_REQUIRED
    exporter = Exporter(b'rows{env="own"} 7\n', "Basic " + base64.b64encode(b"user:new").decode(), context)
    (CLUSTER.root / "password").write_text("old\n")
    tls = {"ca_file": "authority.pem", "cert_file": "client.pem", "key_file": "client.key", "server_name": "db.example"}
    keys = {"scheme": "https", "basic_auth": {"username": "user", "password_file": "password"}, "scrape_interval": "2s"}
    configure(static("db", exporter.at, tls_config=tls, labels={"instance": "db", "env": "prod"}, **keys),
              static("untrusted", exporter.at, tls_config={**tls, "server_name": "other.example"}, **keys), nodes=ALL)
    becomes('up{job="db"}', [0])
    (CLUSTER.root / "password").write_text("new\r\n")
    becomes('rows{instance="db", env="prod", exported_env="own"}', [7])
    becomes('up{job="untrusted", node=~"n1|n2"}', [0, 0])

    def has_regular_samples() -> bool:
        times = [round(time * 1000) for time, _ in result("rows[1m]")[0]["values"]][-3:]
        return [later - time for time, later in zip(times, times[1:])] == [2000, 2000]

    wait_until("all nodes store the same timestamps", has_regular_samples, LIMIT_S, 0.1)
    configure(nodes=ALL)
    becomes("rows", [])


def a_job_gives_credentials_to_the_instances_of_its_service() -> None:
    exporter = Exporter(b'orders{job="batch"} 3\n', "Bearer token")
    configure({"job_name": "shop", "bearer_token": "token", "honor_labels": True}, nodes=ALL)
    service = {"Name": "shop", "Address": "127.0.0.1", "Port": exporter.server_port, "Tags": ["metrics"]}
    rig.until_accepted("a registration", lambda: rig.ask(CLUSTER.nodes[0].http, "PUT", "/v1/agent/service/register", json.dumps(service)), rig.server_error)
    becomes('orders{job="batch"}', [3])


def hanging_targets_do_not_delay_a_healthy_one() -> None:
    exporter = Exporter(b"alive 1\n")
    with contextlib.ExitStack() as stack:
        hanging = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(100)]
        configure(static("hanging", *(f"127.0.0.1:{one.getsockname()[1]}" for one in hanging), scrape_timeout="4m"), static("healthy", exporter.at))
        wait_until("the healthy target is scraped repeatedly", lambda: exporter.requests >= 4, LIMIT_S)
    becomes('count(up{job="hanging"} == 0)', [100])


def pages_are_stored_up_to_their_limit() -> None:
    size = limits.value("SCRAPE_PAGE_BYTES_MAX")
    samples = b"".join(b'large{id="%d",text="%s"} 1\n' % (number, b"x" * 200) for number in range(30_000))
    full = samples.ljust(size, b"#")
    configure(static("full", Exporter(full, serves_once=True).at, scrape_timeout="2m"))
    becomes("sum(count_over_time(large[5m]))", [30_000])
    becomes("count(large)", [])
    becomes('min_over_time(up{job="full"}[5m])', [1])
    configure(static("over", Exporter(full + b"#").at, scrape_timeout="2m"))
    becomes('min_over_time(up{job="over"}[5m])', [0])
    becomes('count_over_time(large{job="over"}[5m])', [])


def an_error_in_the_file_is_a_problem_and_other_jobs_continue() -> None:
    exporter = Exporter(b"kept 1\n")
    configure(static("unsupported", exporter.at, oauth2={}), static("plain", exporter.at))
    wait_until("the job is reported", lambda: "oauth2 is not supported" in problems(), LIMIT_S, 0.1)
    becomes("count by (job) (kept)", [1])
    configure(static("plain", exporter.at, tls_config={"ca_file": "scrape-2.yml"}))
    wait_until("a file without CAs is reported", lambda: "scrape-2.yml" in problems(), LIMIT_S, 0.1)
    configure({"job_name": "plain", "static_configs": [{"targets": [exporter.at], "labels": {"__metrics_path__": path}} for path in ("/a", "/b")]})
    wait_until("targets with equal labels are reported", lambda: "their labels are equal" in problems(), LIMIT_S, 0.1)
    size = limits.value("SCRAPE_CONFIG_BYTES_MAX")
    write_config("scrape_configs: []\n".ljust(size + 1, "#"), (1,))
    wait_until("the file is reported", lambda: "larger than 16 MiB" in problems(), LIMIT_S, 0.1)
    before = exporter.requests
    wait_until("the previous jobs continue", lambda: exporter.requests > before, LIMIT_S)
    write_config("scrape_configs: []\n".ljust(size, "#"), (1,))
    wait_until("the problem ends", lambda: "scrape_config_invalid" not in problems(), LIMIT_S, 0.1)


def a_loopback_target_is_named_after_its_node_unless_it_has_series() -> None:
    exporter = Exporter(b"load 1\n")
    # These labels give the series that an earlier version stored for the target on n1.
    configure(static("upgraded", exporter.at, labels={"instance": exporter.at, "node": "n1"}))
    becomes('load{job="upgraded"}', [1])
    configure()
    becomes('load{job="upgraded"}', [])
    configure(static("upgraded", exporter.at), static("fresh", exporter.at), nodes=ALL)
    becomes("count(load)", [6])
    own = [f"n{number}:{exporter.server_port}" for number in ALL]
    for job, wanted in (("fresh", own), ("upgraded", [exporter.at, *own[1:]])):
        assert sorted(row["metric"]["instance"] for row in result(f'load{{job="{job}"}}')) == wanted, result("load")
    configure(nodes=ALL)


def equal_loopback_addresses_of_a_service_are_scraped_on_each_node() -> None:
    exporter = Exporter(b"threads 1\n")
    for node in CLUSTER.nodes:
        service = {"Name": "local", "ID": f"local-{node.number}", "Address": "127.0.0.1", "Port": exporter.server_port, "Tags": ["metrics"]}
        rig.until_accepted("a registration", lambda: rig.ask(node.http, "PUT", "/v1/agent/service/register", json.dumps(service)), rig.server_error)
    others = [f"n{number}:{exporter.server_port}" for number in (2, 3)]

    def instances() -> list[str]:
        return sorted(row["metric"]["instance"] for row in result("threads"))

    wait_until("the first instance keeps its address", lambda: instances() == [exporter.at, *others], LIMIT_S, 0.1)
    rig.until_accepted("a deregistration", lambda: rig.ask(CLUSTER.nodes[0].http, "PUT", "/v1/agent/service/deregister/local-1"), rig.server_error)
    wait_until("the others keep their names", lambda: instances() == others, LIMIT_S, 0.1)


def targets_come_from_files_and_are_relabeled() -> None:
    exporter = Exporter(b'jobs_old{id="7",queue="a"} 2\nnoise 1\n')
    (CLUSTER.root / "targets").mkdir()
    file = CLUSTER.root / "targets" / "web.json"
    file.write_text(json.dumps([{"targets": [exporter.at], "labels": {"env": env}} for env in ("prod", "test")]))
    configure({"job_name": "found", "file_sd_configs": [{"files": ["targets/*.json"], "refresh_interval": "5m"}],
               "relabel_configs": [{"action": "drop", "source_labels": ["env"], "regex": "test"},
                                   {"source_labels": ["__meta_filepath"], "regex": ".*/(.*).json", "target_label": "file"}],
               "metric_relabel_configs": [{"action": "keep", "source_labels": ["__name__"], "regex": "jobs_.*"}, {"action": "labeldrop", "regex": "id"},
                                          {"source_labels": ["__name__"], "regex": "(.*)_old", "target_label": "__name__"}]})
    becomes('jobs{env="prod", file="web", queue="a", id=""}', [2])
    becomes('{job="found"}', [1, 2])
    file.write_text('[{"targets": [')
    wait_until("the file is reported", lambda: "keeps the previous targets" in problems(), LIMIT_S, 0.1)
    before = exporter.requests
    wait_until("the previous targets continue", lambda: exporter.requests > before + 1, LIMIT_S)
    file.unlink()
    becomes('{job="found"}', [])


def a_consul_job_selects_and_relabels_instances_of_the_catalog() -> None:
    exporter = Exporter(b"baskets 4\n")
    for name, tags in (("cart", ["metrics", "prod"]), ("draft", ["test"]), ("unnamed", ["prod"])):
        service = {"Name": name, "Address": "127.0.0.1", "Port": exporter.server_port, "Tags": tags, "Meta": {"owner-team": "web"}}
        rig.until_accepted("a registration", lambda: rig.ask(CLUSTER.nodes[1].http, "PUT", "/v1/agent/service/register", json.dumps(service)), rig.server_error)
    job = {"job_name": "consul", "consul_sd_configs": [{"server": "localhost:8500", "services": ["cart", "draft"]}],
           "relabel_configs": [{"source_labels": ["__meta_consul_tags"], "regex": ".*,prod,.*", "action": "keep"},
                               {"source_labels": ["__meta_consul_service"], "target_label": "job"},
                               {"source_labels": ["__meta_consul_dc", "__meta_consul_node"], "target_label": "place"},
                               {"action": "labelmap", "regex": "__meta_consul_service_metadata_(.+)"}]}
    configure(job, nodes=ALL)
    wanted = {"__name__": "baskets", "job": "cart", "instance": f"n2:{exporter.server_port}", "node": "n2", "place": "dc1;n2", "owner_team": "web"}
    wait_until("only the relabeled series", lambda: [row["metric"] for row in result("baskets")] == [wanted], LIMIT_S, 0.1)
    configure({**job, "relabel_configs": [{"target_label": "__address__", "replacement": ""}]}, nodes=ALL)
    wait_until("an invalid target is reported", lambda: "leaves out the instance" in problems(), LIMIT_S, 0.1)
    for name in ("cart", "draft", "unnamed"):
        rig.until_accepted("a deregistration", lambda: rig.ask(CLUSTER.nodes[1].http, "PUT", f"/v1/agent/service/deregister/{name}"), rig.server_error)
    configure(nodes=ALL)
    becomes("baskets", [])


def a_scrape_above_its_sample_limit_fails() -> None:
    exporter = Exporter(b"limited_a 1\nlimited_b 1\nnoise 1\n")
    drop = [{"action": "drop", "source_labels": ["__name__"], "regex": "noise"}]
    jobs = [static("within", exporter.at, sample_limit=2, metric_relabel_configs=drop), static("above", exporter.at, sample_limit=2),
            static("unlimited", exporter.at)]
    write_config(json.dumps({"global": {"sample_limit": 1}, "scrape_configs": jobs}), (1,))
    becomes('up{job="unlimited"}', [1])
    becomes('{job="within"}', [1, 1, 1])
    becomes('{job="above"}', [0])


def skipped_scrapes_are_reported() -> None:
    exporter = Exporter(b"slow 1\n")
    exporter.may_respond.clear()
    configure(static("slow", exporter.at, scrape_timeout="4m"))
    wait_until("the problem is listed", lambda: "a scrape was skipped because the target responds" in problems(), LIMIT_S, 0.1)
    exporter.may_respond.set()
    target = "/loki/api/v1/query_range?" + urllib.parse.urlencode({"query": '{service_name="flotilla-scrape"} |= "missed scrapes of slow"'})
    wait_until("the log has a line", lambda: "skipped because" in rig.ask(CLUSTER.nodes[0].http, "GET", target).text(), LIMIT_S, 0.1)


def a_partial_search_does_not_rename_a_loopback_target() -> None:
    """This case must be the last one, because it kills two nodes."""
    exporter = Exporter(b"unsure 1\n")
    for node in CLUSTER.nodes[1:]:
        node.kill()
    configure(static("unsure", exporter.at))
    rows = wait_until("a sample", lambda: result("unsure", 0), LIMIT_S, 0.1)
    assert [row["metric"]["instance"] for row in rows] == [exporter.at], rows


CASES = [skipped_scrapes_are_reported, a_loopback_target_is_named_after_its_node_unless_it_has_series, targets_come_from_files_and_are_relabeled,
         a_consul_job_selects_and_relabels_instances_of_the_catalog, a_scrape_above_its_sample_limit_fails,
         equal_loopback_addresses_of_a_service_are_scraped_on_each_node,
         all_nodes_scrape_a_secured_target_at_the_same_times, a_job_gives_credentials_to_the_instances_of_its_service,
         hanging_targets_do_not_delay_a_healthy_one, pages_are_stored_up_to_their_limit, an_error_in_the_file_is_a_problem_and_other_jobs_continue,
         a_partial_search_does_not_rename_a_loopback_target]

if __name__ == "__main__":
    with rig.Cluster(pathlib.Path(sys.argv[1]).resolve(), start=False) as CLUSTER:
        configure(nodes=ALL)
        for node in CLUSTER.nodes:
            node.start(scrape_every=EVERY_MS, scrape_config=CLUSTER.root / f"scrape-{node.number}.yml")
        CLUSTER.wait_settled()
        CLUSTER.wait_query_connections()
        sys.exit(rig.run_cases([case for case in CASES if len(sys.argv) < 3 or case.__name__ in sys.argv[2:]]))
