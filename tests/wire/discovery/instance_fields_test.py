#!/usr/bin/env python3
"""An instance keeps what its callers need, whichever protocol registered it and whichever reads it.

instance_fields_test.py FLOTILLA [CASE...]: prints TAP. The test has a network and an /etc/hosts of its own.
Each row of rows() is one source of registrations, and each case checks all rows through one reader.
"""

import contextlib
import dataclasses
import http.server
import json
import os
import pathlib
import select
import socket
import socketserver
import ssl
import subprocess
import sys
import tempfile
import threading
import urllib.parse
from collections.abc import Callable
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import dns_rig  # noqa: E402
import eureka_rig  # noqa: E402
import fleet_rig  # noqa: E402
import http2  # noqa: E402
import jute  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from certificates import certificate  # noqa: E402
from nameserver import NameServer  # noqa: E402
from rig import Failure, check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
INSIDE = "FLOTILLA_FIELDS_INSIDE"
EUREKA, ZOOKEEPER, DNS, LOKI = 8761, 2181, 8600, 3100
IP, NAME = "10.0.0.7", "app.test"  # The certificate has only the name.
WRONG_IP = "172.17.0.1"
SCRAPED = {"prometheus.scrape": "true", "prometheus.path": "/actuator/prometheus"}
SPRING_PAYLOAD = "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance"
DUBBO_PAYLOAD = "org.apache.dubbo.registry.zookeeper.ZookeeperInstance"


@dataclasses.dataclass
class Row:
    """A registration, and what every reader must learn from it."""

    name: str
    url: str | None  # what Spring's load balancer calls; None if the process has no HTTP port
    register: Callable[[str], object]
    meta: dict[str, str] = dataclasses.field(default_factory=dict)
    health: str | None = None
    scraped: str | None = None
    is_znode: bool = False
    differs: dict[str, Any] = dataclasses.field(default_factory=dict)  # by reader, where its protocol cannot say `url`


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = f"port {self.connection.getsockname()[1]}\n".encode()  # also a valid metrics page
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


class Server(http.server.ThreadingHTTPServer):
    def server_bind(self) -> None:
        socketserver.TCPServer.server_bind(self)  # without HTTPServer's reverse lookup

    def handle_error(self, *_: object) -> None:
        pass


def serve(port: int, host: str = IP, tls: bool = False) -> None:
    server = Server((host, port), Handler)
    if tls:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(CERTIFICATE["pem"], CERTIFICATE["key"])
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()


def api(method: str, path: str, body: object = None) -> Any:
    answer = rig.ask(NODE.http, method, f"/v1/{path}", None if body is None else json.dumps(body))
    check(answer.status == 200, f"{path}: {answer.status} {answer.text()}")
    return answer.json() if answer.body else None


def zookeeper(*request: object) -> Any:
    with contextlib.closing(jute.Link(ZOOKEEPER)) as link:
        link.connect()
        return link.call(*request)


# ---- sources ----


def by_consul(port: int, address: str = IP, **more: object) -> Callable[[str], object]:
    return lambda name: api("PUT", "agent/service/register", {"Name": name, "Address": address, "Port": port, **more})


def by_eureka(port: int, host: str = NAME, ip: str = IP, secure: int = 0, **more: object) -> Callable[[str], object]:
    fields = {"hostName": host, "ipAddr": ip, "healthCheckUrl": None, "metadata": {},
              "securePort": {"$": secure or 443, "@enabled": "true" if secure else "false"}, **more}
    return lambda name: CLIENT.register(eureka_rig.instance(name, f"{name}-1", port, **fields))


def create_znode(path: str, data: bytes) -> None:
    with contextlib.closing(jute.Link(ZOOKEEPER)) as link:
        link.connect()
        for end in range(2, path.count("/") + 1):
            link.call("create", "/".join(path.split("/")[:end]), b"", jute.OPEN, 0)
        equal(link.call("create", path, data, jute.OPEN, 0).error, 0, path)


def by_curator(port: int, metadata: dict[str, str], address: str = IP, secure: int | None = None,
               payload: str = SPRING_PAYLOAD) -> Callable[[str], object]:
    return lambda name: create_znode(f"/services/{name}/a", json.dumps({
        "name": name, "id": "a", "address": address, "port": port, "sslPort": secure,
        "payload": {"@class": payload, "metadata": metadata}}).encode())


def by_dubbo_application(*endpoints: tuple[str, int]) -> Callable[[str], object]:
    listed = json.dumps([{"port": port, "protocol": protocol} for protocol, port in endpoints])
    return by_curator(endpoints[0][1], {"dubbo.endpoints": listed}, payload=DUBBO_PAYLOAD)


def by_dubbo_interface(*places: str, query: str = "") -> Callable[[str], object]:
    def register(name: str) -> None:
        for place in places:
            url = f"{place}/demo.{name}?application={name}&side=provider{query}"
            create_znode(f"/dubbo/demo.{name}/providers/{urllib.parse.quote(url, safe='')}", b"")
    return register


def deployed() -> Row:
    FLEET.deploy("deployed", health="/ready")
    FLEET.wait_ready("deployed", 1)
    port = wait_until("it is registered", lambda: api("GET", "health/service/deployed"))[0]["Service"]["Port"]
    url = f"http://127.0.0.1:{port}"
    return Row("deployed", url, lambda name: None, health=f"{url}/ready", differs={"gateway": "deployed-1"})


def rows() -> list[Row]:
    for port in (9001, 9002, 9003, 9004, 9005, 9006, 9007, 9100):
        serve(port)
    for port in (9441, 9442, 9443, 9444, 9445, 9446):
        serve(port, tls=True)
    serve(9008, "127.0.0.1")
    management = {"management.port": "9100"}
    health = f"http://{IP}:9100/actuator/health"
    local_check = {"HTTP": "http://user:secret@localhost:9100/actuator/health", "Interval": "1h", "Status": "passing"}
    serve(9100, "127.0.0.1")
    return [
        Row("ConsulOrders", f"http://{IP}:9001", by_consul(9001, Meta={"metrics_path": "/actuator/prometheus"}, Check=local_check),
            management, health, f"{IP}:9100", differs={"consul meta": {}}),
        Row("consul_tls", f"https://{NAME}:9441", by_consul(9441, NAME, Meta={"secure": "true", "prometheus_scrape": "true"}),
            scraped=f"{NAME}:9441"),
        Row("EurekaOrders", f"http://{IP}:9002", by_eureka(9002, metadata={**management, **SCRAPED}, healthCheckUrl=health),
            {**management, **SCRAPED}, health, f"{IP}:9100", differs={"eureka": f"http://{NAME}:9002", "job": "eurekaorders"}),
        Row("eureka_tls", f"https://{NAME}:9442", by_eureka(9442, secure=9442, metadata=SCRAPED), scraped=f"{NAME}:9442",
            differs={"dns": (IP, 9442)}),
        Row("eureka-two-ports", f"https://{NAME}:9443", by_eureka(9003, secure=9443),
            differs={"consul": f"http://{IP}:9003", "dns": (IP, 9003), "gateway": "port 9003"}),
        Row("eureka-wrong-ip", f"http://{NAME}:9004", by_eureka(9004, ip=WRONG_IP, metadata=SCRAPED), scraped=f"{NAME}:9004"),
        Row("eureka-other-ip", f"http://{IP}:9004", by_eureka(9004, IP, WRONG_IP)),
        Row("eureka-localhost", "http://localhost:9008", by_eureka(9008, "localhost", WRONG_IP), differs={"dns": ("127.0.0.1", 9008)}),
        Row("eureka-container", f"http://{IP}:9005", by_eureka(9005, "0bbc3ff1f459"), differs={"eureka": "http://0bbc3ff1f459:9005"}),
        Row("eureka-own-name", f"http://{IP}:9100", by_eureka(9100, "own.test"), differs={"eureka": "http://own.test:9100"}),
        Row("CuratorOrders", f"http://{IP}:9006", by_curator(9006, {**management, **SCRAPED}), {**management, **SCRAPED},
            scraped=f"{IP}:9100", is_znode=True, differs={"eureka health": health}),
        Row("curator_tls", f"https://{NAME}:9444", by_curator(9444, {}, NAME, 9444), is_znode=True),
        Row("curator-two-ports", f"https://{NAME}:9445", by_curator(9006, {}, NAME, 9445), is_znode=True,
            differs={"consul": f"http://{NAME}:9006", "dns": (NAME, 9006), "gateway": "port 9006"}),
        Row("DubboTriple", f"http://{IP}:9007", by_dubbo_interface(f"tri://{IP}:9007"), {"dubbo.protocol": "tri"}, is_znode=True),
        Row("dubbo-one-port", f"http://{IP}:9007", by_dubbo_interface(f"dubbo://{IP}:9007", f"rest://{IP}:9007"), is_znode=True),
        Row("dubbo-two-ports", f"http://{IP}:9007", by_dubbo_interface(f"tri://{IP}:9007", f"dubbo://{IP}:20880"), is_znode=True),
        Row("dubbo-tls", f"https://{NAME}:9446", by_dubbo_interface(f"tri://{NAME}:9446", query="&ssl-enabled=true"), is_znode=True),
        Row("dubbo-binary", None, by_dubbo_interface(f"dubbo://{IP}:20880"), {"dubbo.protocol": "dubbo"}, is_znode=True,
            differs={"dns": (IP, 20880)}),
        Row("dubbo-app", f"http://{IP}:9007", by_dubbo_application(("dubbo", 20880), ("tri", 9007)), is_znode=True,
            differs={"consul": None, "dns": (IP, 20880)}),
        Row("dubbo-app-rest", f"http://{IP}:9007", by_dubbo_application(("rest", 9007)), is_znode=True),
        deployed(),
    ]


# ---- readers ----


def expect(row: Row, read: Callable[[Row], object], wanted: object) -> None:
    try:
        wait_until(row.name, lambda: read(row) == wanted)
    except Failure:
        equal(read(row), wanted, row.name)


def only(meta: dict[str, str], wanted: dict[str, str]) -> dict[str, str | None]:
    return {key: meta.get(key) for key in wanted}


def consul_clients_see_name_scheme_address_and_metadata() -> None:
    def read(row: Row) -> list[object]:
        found: list[object] = []
        for service in (entry["Service"] for entry in api("GET", f"health/service/{row.name}?passing")):
            scheme = "https" if service["Meta"].get("secure") == "true" else "http"
            is_http = "dubbo" not in service["Tags"] or "http" in service["Tags"]
            url = f"{scheme}://{service['Address']}:{service['Port']}" if is_http else None
            found.append((service["Service"], url, only(service["Meta"], row.differs.get("consul meta", row.meta))))
        return found

    for row in ROWS:
        expect(row, read, [(row.name, row.differs.get("consul", row.url), row.differs.get("consul meta", row.meta))])
    meta = api("GET", "catalog/service/eurekaorders")[0]["ServiceMeta"]
    equal((meta["management_port"], meta["flotilla-host-name"], meta["flotilla-health-url"]),
          ("9100", NAME, f"http://{IP}:9100/actuator/health"))


def eureka_clients_see_name_scheme_address_metadata_and_health_url() -> None:
    def listed(row: Row) -> list[dict[str, Any]]:
        return list(eureka_rig.instances_of(CLIENT.listed(f"/vips/{row.name}")).values())

    def read(row: Row) -> list[object]:
        found: list[object] = []
        for one in listed(row):
            urls = [f"{scheme}://{one['hostName']}:{one[key]['$']}" for scheme, key in (("https", "securePort"), ("http", "port"))
                    if one[key]["@enabled"] == "true"]
            found.append((one["vipAddress"], urls[0] if urls else None, only(one["metadata"], row.meta)))
        return found

    for row in ROWS:
        expect(row, read, [(row.name, row.differs.get("eureka", row.url), row.meta)])
        one, = listed(row)
        if "flotilla.origin" in one["metadata"] and row.url is not None:
            default = f"{one['homePageUrl']}actuator/health"
            equal(one.get("secureHealthCheckUrl") or one["healthCheckUrl"], row.health or row.differs.get("eureka health", default), row.name)


def curator_clients_see_name_scheme_address_metadata_and_health_url() -> None:
    def read(row: Row) -> list[object]:
        found: list[object] = []
        reply = zookeeper("children", f"/services/{row.name}", False)
        for child in reply.body[0] if reply.error == 0 else []:
            one = json.loads(zookeeper("get", f"/services/{row.name}/{child}", False).body[0])
            url = f"https://{one['address']}:{one['sslPort']}" if one["sslPort"] else f"http://{one['address']}:{one['port']}"
            meta = one["payload"]["metadata"]
            found.append((one["name"], url, only(meta, row.meta), meta.get("flotilla-health-url")))
        return found

    for row in ROWS:
        if not row.is_znode:
            expect(row, read, [(row.name, row.url, row.meta, row.health)])
    equal(zookeeper("children", "/services/eurekaorders", False).body[0], ["EurekaOrders-1"])


def dns_clients_see_address_and_port() -> None:
    def read(row: Row) -> list[object]:
        reply = dns_rig.query(DNS, f"{row.name}.service.consul", "SRV", tcp=True)
        addresses = {record.name: record.data for record in reply.additional if record.kind == "A"}
        targets = (record.data.split()[2:] for record in reply.answers)
        return [(addresses.get(host, host) if host.endswith(".consul") else host, int(port)) for port, host in targets]

    for row in ROWS:
        url = urllib.parse.urlsplit(row.url or "")
        expect(row, read, [row.differs.get("dns", (url.hostname, url.port))])


def through_gateway(row: Row) -> str:
    answer = rig.ask(NODE.gateway, "GET", f"/{row.name}")
    return answer.text().strip() if answer.status == 200 else answer.headers["X-Flotilla-Reason"]


def configure_gateway(services: dict[str, object]) -> None:
    api("PUT", "flotilla/gateway", {"services": services, "routes": [{"match": f"/{row.name}", "to": row.name} for row in ROWS]})


def the_gateway_speaks_the_protocol_of_each_port() -> None:
    configure_gateway({})
    for row in ROWS:
        port = f"port {urllib.parse.urlsplit(row.url).port}" if row.url else "no_endpoint"
        expect(row, through_gateway, row.differs.get("gateway", port))


def the_gateway_file_overrides_what_an_instance_registers() -> None:
    by_name = {row.name: row for row in ROWS}
    configure_gateway({"eureka-two-ports": {"tls": True}, "curator-two-ports": {"tls": True}, "mislabeled": {"tls": False}})
    expect(by_name["eureka-two-ports"], through_gateway, "port 9443")
    expect(by_name["curator-two-ports"], through_gateway, "port 9445")
    row = Row("mislabeled", None, by_consul(9001, Meta={"secure": "true"}))
    row.register(row.name)
    api("PUT", "flotilla/gateway", {"services": {row.name: {"tls": False}}, "routes": [{"match": "/*", "to": row.name}]})
    expect(row, through_gateway, "port 9001")


def grpc_requests_reach_a_triple_port_over_http2() -> None:
    with socket.create_server((IP, 50051)) as provider:
        provider.settimeout(rig.ANSWER_S)
        by_dubbo_interface(f"tri://{IP}:50051")("greeter")
        api("PUT", "flotilla/gateway", {"routes": [{"match": "/demo.Greeter/*", "to": "greeter"}]})

        def first_bytes() -> bytes:
            with http2.Client(NODE.gateway) as client:
                client.send_request(http2.request(b"POST", b"/demo.Greeter/hi", fields=[(b"content-type", b"application/grpc")]))
                if not select.select([provider], [], [], 1)[0]:
                    return b""
                with provider.accept()[0] as connection:
                    return connection.recv(3)

        wait_until("the provider gets the preface of HTTP/2", lambda: first_bytes() == b"PRI")


def a_binary_dubbo_port_is_listed_only_while_its_host_has_no_http_port() -> None:
    def expect_ports(*wanted: int) -> None:
        wait_until(f"Consul lists {wanted}", lambda: sorted(one["ServicePort"] for one in api("GET", "catalog/service/moving")) == list(wanted))
        wait_until(f"Eureka lists {wanted}", lambda: list(wanted) == sorted(
            one["port"]["$"] for one in eureka_rig.instances_of(CLIENT.listed("/vips/moving")).values()))

    by_dubbo_interface(f"dubbo://{IP}:20880", "dubbo://10.0.0.8:20881")("moving")
    expect_ports(20880, 20881)
    by_dubbo_interface(f"rest://{IP}:9007")("moving")
    expect_ports(9007, 20881)
    folder = "/dubbo/demo.moving/providers"
    equal(zookeeper("delete", f"{folder}/{max(zookeeper('children', folder, False).body[0])}", -1).error, 0)
    expect_ports(20880, 20881)


def tcp_ports_relay_binary_protocols_and_tls_unchanged() -> None:
    serve(20880)
    configure_gateway({"dubbo-binary": {"tcp": {"port": 7001}}, "eureka_tls": {"tcp": {"port": 7002}}})

    def relays(port: int, context: ssl.SSLContext | None) -> bytes:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), rig.ANSWER_S) as plain:
            with context.wrap_socket(plain, server_hostname=NAME) if context else plain as connection:
                connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
                return connection.makefile("rb").read()
        return b""

    wait_until("the binary port is reached", lambda: b"port 20880" in relays(7001, None))
    wait_until("the client has its own TLS session", lambda: b"port 9442" in relays(7002, ssl.create_default_context(cafile=AUTHORITY["pem"])))


def the_scraper_uses_scheme_host_name_and_management_port() -> None:
    def read(row: Row) -> list[str]:
        query = urllib.parse.quote(f'port{{job="{row.differs.get("job", row.name)}"}}')
        return [one["metric"]["instance"] for one in rig.ask(LOKI, "GET", f"/prometheus/api/v1/query?query={query}").json()["data"]["result"]]

    for row in ROWS:
        if row.scraped is not None:
            expect(row, read, [row.scraped])


def an_instance_that_listens_late_moves_to_its_host_name_and_stays_there() -> None:
    def address() -> str:
        return str(api("GET", "health/service/late")[0]["Service"]["Address"])

    by_eureka(9200, ip=WRONG_IP)("late")
    equal(address(), WRONG_IP)
    serve(9200)
    wait_until("it is listed at its host name", lambda: address() == NAME)
    by_eureka(9200, ip=WRONG_IP, status="DOWN", lastDirtyTimestamp=eureka_rig.DIRTY + 1)("late")
    equal(address(), NAME)
    wait_until("the change is logged", lambda: f"service=late instance=late-1 host={NAME} ip={WRONG_IP}" in NODE.log())


def a_configuration_canary_reaches_an_application_that_connects_over_loopback() -> None:
    check(rig.ask(NODE.http, "PUT", "/v1/kv/config/pool", "10").status == 200, "the general value is written")
    for command in ("share config/ --keep consul", "release config/ pool=50 --label canary"):
        subprocess.run([PROGRAM, "config", *command.split(), "--addr", f"127.0.0.1:{NODE.http}"], check=True, capture_output=True)
    for address, value in ((IP, "50"), ("10.0.0.8", "10"), (NAME, "50"), ("10.0.0.8", "10"), (os.uname().nodename, "50")):
        by_consul(9001, address, Tags=["canary"])("reader")
        wait_until(f"{address} reads {value}", lambda value=value: rig.ask(NODE.http, "GET", "/v1/kv/config/pool?raw").text() == value)


def listed_ids(service: str) -> list[str]:
    return sorted(row["Service"]["ID"] for row in api("GET", f"health/service/{service}?passing"))


def a_deployed_process_owns_a_name_that_only_dns_knows() -> None:
    NAME_SERVER.names.update({"machine.test": [IP], "other.test": ["10.0.0.8"], "both.test": [IP, "10.0.0.8"]})
    FLEET.deploy("named", env={"AFTER": f"{FILES}/never"})
    port = int(FLEET.wait_instance("named", "it starts", lambda it: it["pid"])["address"].rpartition(":")[2])
    for host in ("other", "both", "machine"):
        by_consul(port, f"{host}.test", ID=host)("named")
    wait_until("the unready process is hidden", lambda: listed_ids("named") == ["both", "other"])


def a_dubbo_service_gets_no_spring_znode() -> None:
    def znodes(service: str) -> list[str]:
        reply = zookeeper("children", f"/services/{service}", False)
        return sorted(reply.body[0]) if reply.error == 0 else []

    by_consul(9001)("provider")
    wait_until("it is mirrored", lambda: znodes("provider") == ["provider"])
    by_dubbo_application(("dubbo", 20880))("provider")
    wait_until("only Dubbo's znode remains", lambda: znodes("provider") == ["a"])


def both_layouts_of_a_dubbo_provider_are_current() -> None:
    by_dubbo_application(("dubbo", 20880))("layouts")
    by_dubbo_interface(f"dubbo://{IP}:20880")("layouts")
    doubles = wait_until("they are merged", lambda: api("GET", "flotilla/services/layouts")["instances"][0]["doubles"])
    equal([double["ghost"] for double in doubles], [False])


def a_service_that_moves_to_consul_does_not_inherit_its_last_eureka_status() -> None:
    for name, address in (("moved-by-ip", IP), ("moved-by-name", NAME)):
        by_eureka(9001, status="DOWN")(name)
        wait_until("it is registered", lambda name=name: api("GET", f"health/service/{name}"))
        by_consul(9001, address)(name)
        wait_until("it is healthy", lambda name=name: listed_ids(name) == [name])


CASES = [consul_clients_see_name_scheme_address_and_metadata, eureka_clients_see_name_scheme_address_metadata_and_health_url,
         curator_clients_see_name_scheme_address_metadata_and_health_url, dns_clients_see_address_and_port,
         the_gateway_speaks_the_protocol_of_each_port, the_gateway_file_overrides_what_an_instance_registers,
         grpc_requests_reach_a_triple_port_over_http2, tcp_ports_relay_binary_protocols_and_tls_unchanged,
         a_binary_dubbo_port_is_listed_only_while_its_host_has_no_http_port,
         the_scraper_uses_scheme_host_name_and_management_port,
         an_instance_that_listens_late_moves_to_its_host_name_and_stays_there,
         a_configuration_canary_reaches_an_application_that_connects_over_loopback,
         a_deployed_process_owns_a_name_that_only_dns_knows, a_dubbo_service_gets_no_spring_znode,
         both_layouts_of_a_dubbo_provider_are_current, a_service_that_moves_to_consul_does_not_inherit_its_last_eureka_status]


def prepare_machine(folder: pathlib.Path) -> None:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["ip", "address", "add", f"{IP}/32", "dev", "lo"], check=True)
    for name, text in (("hosts", f"127.0.0.1 localhost own.test\n{IP} {NAME}\n"), ("resolv.conf", "nameserver 127.0.0.1\n")):
        (folder / name).write_text(text)
        subprocess.run(["mount", "--bind", folder / name, f"/etc/{name}"], check=True)


if __name__ == "__main__":
    if INSIDE not in os.environ:
        if subprocess.run(["unshare", "-mn", "true"], capture_output=True).returncode:
            sys.exit(rig.skip_all("no namespaces here"))
        os.environ[INSIDE] = "1"
        os.execvp("unshare", ["unshare", "-mn", sys.executable, *sys.argv])
    with tempfile.TemporaryDirectory(prefix="flotilla-test-") as FILES:
        prepare_machine(pathlib.Path(FILES))
        NAME_SERVER = NameServer()
        AUTHORITY = certificate(pathlib.Path(FILES), "authority")
        CERTIFICATE = certificate(pathlib.Path(FILES), "app", AUTHORITY, f"DNS:{NAME}")
        FLAGS = {name: f"127.0.0.1:{port}" for name, port in (("eureka", EUREKA), ("zookeeper", ZOOKEEPER), ("dns", DNS), ("loki", LOKI))}
        FLAGS.update(tls_servers=str(AUTHORITY["pem"]), scrape_every="300ms", gateway_tcp="127.0.0.1:7001-7002")
        with fleet_rig.Fleet(PROGRAM, 1, lambda number: FLAGS) as FLEET:
            NODE, CLIENT = FLEET.nodes[0], eureka_rig.EurekaClient(EUREKA)
            api("PUT", "flotilla/settings/zookeeper.mirror.spring", {"value": "/services"})
            ROWS = rows()
            for source in ROWS:
                source.register(source.name)
            exit_status = rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
            check(NODE.stop() == 0, NODE.log()[-3000:])
    sys.exit(exit_status)
