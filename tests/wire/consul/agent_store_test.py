#!/usr/bin/env python3
"""A client agent stores its services and checks, serves them without a server, and keeps the catalog in step.

[CONSUL=PROGRAM] agent_store_test.py FLOTILLA [CASE...]: prints TAP. With CONSUL, the first case also runs against Consul.
"""

import concurrent.futures
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import consul_agent  # noqa: E402
import dns_rig  # noqa: E402
import limits  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from assertions import equal  # noqa: E402
from consul_agent import Process  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else "build/flotilla").resolve()
ROOT = "root-token"


class Consul(Process):
    def start(self, *flags: str) -> "Consul":
        self.write("wan.hcl", "ports { serf_wan = -1, grpc = -1 }\ndisable_update_check = true")
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(
                [self.program, "agent", "-node", self.name, "-config-dir", self.files, "-data-dir", self.data, *self.flags, *flags],
                stdout=log, stderr=log, preexec_fn=rig.die_with_parent)
        return self


def put(process: Process, target: str, body: Any = None, token: str | None = None, status: int = 200) -> None:
    answer = process.request("PUT", f"/v1/{target}", body, token, timeout_s=60)
    check(answer.status == status, f"{target}: {answer.status} {answer.text()}")


def catalog(server: Process, token: str | None = None) -> dict[str, Any]:
    """The ports of the agent's services, and the statuses of its checks."""
    services = (server.get("/v1/catalog/node/app", token) or {}).get("Services") or {}
    checks = server.get("/v1/health/node/app", token) or []
    return {**{name: row["Port"] for name, row in services.items()}, **{row["CheckID"]: row["Status"] for row in checks}}


def becomes(server: Process, wanted: dict[str, Any], token: str | None = None) -> None:
    try:
        rig.wait_until("the catalog is in step", lambda: catalog(server, token) == {"serfHealth": "passing", **wanted}, 120, 0.05)
    except rig.Failure:
        raise rig.Failure(f"{catalog(server, token)}, and not {wanted}") from None


def pair(yard: consul_agent.Yard, *flags: str, kind: type[Process] = Process) -> tuple[Process, Process]:
    """A running server, and an agent that has not been started."""
    server = kind(yard.program, yard.root, "server", "-server", "-bootstrap", "-bind=127.0.0.1", *flags)
    agent = kind(yard.program, yard.root, "app", "-bind=127.0.0.1", "-retry-join", server.serf_address())
    yard.all += [server, agent]
    server.start().wait("it leads", lambda: server.get("/v1/status/leader"))
    return server, agent


def leave(agent: Process, token: str | None = None) -> None:
    put(agent, "agent/leave", token=token)
    equal(agent.process.wait(60), 0)


def outage_story(program: Any, kind: type[Process]) -> None:
    with consul_agent.Yard(program) as yard, socket.create_server(("127.0.0.1", 0)) as listener:
        server, agent = pair(yard, kind=kind)
        agent.write("file.json", {"service": {"name": "file", "port": 1}})
        agent.start()
        becomes(server, {"file": 1})
        put(agent, "agent/service/register", {"Name": "shop", "ID": "old", "Port": 2})
        put(agent, "agent/service/register", {"Name": "db", "Port": 3, "Checks": [{"TTL": "1h"}, {"TTL": "1h"}]})
        put(agent, "agent/check/pass/service:db:1")
        before = {"file": 1, "old": 2, "db": 3, "service:db:1": "passing", "service:db:2": "critical"}
        becomes(server, before)
        leave(agent)
        server.wait("the node has left", lambda: catalog(server) == {})
        agent.start()
        becomes(server, before)

        server.kill()
        tcp = {"TCP": f"127.0.0.1:{listener.getsockname()[1]}", "Interval": "1s"}
        put(agent, "agent/service/register", {"Name": "shop", "ID": "new", "Port": 4, "Tags": ["v2"], "Check": tcp})
        put(agent, "agent/service/deregister/old")
        put(agent, "agent/check/deregister/service:db:2")
        put(agent, "agent/service/maintenance/db?enable=true&reason=repair")
        put(agent, "agent/check/register", {"Name": "disk", "TTL": "1h"})
        put(agent, "agent/service/register", {"Port": 5}, status=400)
        agent.kill()
        agent.start().wait("the new check runs", lambda: (agent.get("/v1/agent/checks") or {}).get("service:new", {}).get("Status") == "passing")
        put(agent, "agent/check/update/disk", {"Status": "warning", "Output": "90%"})
        equal(sorted(agent.get("/v1/agent/services")), ["db", "file", "new"])
        equal(list(agent.get("/v1/agent/services?filter=v2+in+Tags")), ["new"])
        equal((agent.get("/v1/agent/service/new")["Port"], agent.request("GET", "/v1/agent/service/old").status), (4, 404))
        checks = agent.get("/v1/agent/checks")
        equal((checks["disk"]["Output"], checks["_service_maintenance:db"]["Notes"], checks["service:new"]["ServiceName"]), ("90%", "repair", "shop"))
        equal([agent.request("GET", f"/v1/agent/health/service/{what}").status for what in ("name/shop", "id/db", "id/old")], [429, 503, 404])

        server.start()
        after = {"file": 1, "new": 4, "db": 3, "service:db:1": "passing", "service:new": "passing", "disk": "warning",
                 "_service_maintenance:db": "critical"}
        becomes(server, after)
        server.kill()
        shutil.rmtree(server.data)
        server.start().wait("it leads", lambda: server.get("/v1/status/leader"))
        put(agent, f"agent/join/{server.serf_address()}")
        becomes(server, after)


def registrations_survive_a_leave_an_outage_and_the_loss_of_the_servers() -> None:
    outage_story(PROGRAM, Process)


def consul_does_the_same() -> None:
    outage_story(os.environ["CONSUL"], Consul)


def a_ttl_check_that_is_registered_again_keeps_its_status() -> None:
    with consul_agent.Yard(PROGRAM) as yard:
        server, agent = pair(yard)
        agent.start_and_join()
        put(agent, "agent/service/register", {"Name": "db", "Port": 3, "Checks": [{"TTL": "1h"}, {"TTL": "1h"}]})
        put(agent, "agent/check/pass/service:db:1")
        put(agent, "agent/check/pass/service:db:2")
        equal(agent.stop(), 0)
        put(server, "catalog/deregister", {"Node": "app", "CheckID": "service:db:1"})
        agent.start()
        becomes(server, {"db": 3, "service:db:1": "passing", "service:db:2": "passing"})


def tags_that_were_set_in_the_catalog_survive_restarts() -> None:
    with consul_agent.Yard(PROGRAM) as yard:
        server, agent = pair(yard)

        def start(port: int) -> None:
            agent.write("db.json", {"service": {"name": "db", "port": port, "tags": ["replica"], "enable_tag_override": True}})
            agent.start()
            becomes(server, {"db": port})

        start(1)
        put(server, "catalog/register", {"Node": "app", "SkipNodeUpdate": True,
                                         "Service": {"Service": "db", "Port": 1, "Tags": ["master"], "EnableTagOverride": True}})
        for port, end in ((2, agent.kill), (3, agent.stop)):
            end()
            start(port)
            equal(server.get("/v1/catalog/service/db")[0]["ServiceTags"], ["master"])


def a_large_dns_response_passes_through_an_agent() -> None:
    with consul_agent.Yard(PROGRAM) as yard:
        server, agent = pair(yard)
        agent.start_and_join()
        put(server, "txn", [{"Node": {"Verb": "set", "Node": {"Node": "far", "Address": "10.0.0.1"}}},
                            *({"Service": {"Verb": "set", "Node": "far", "Service": {"Service": "web", "ID": f"w{port}", "Port": port}}}
                              for port in range(1, 101))])
        agent.wait("it has all records", lambda: len(dns_rig.query(agent.dns, "web.service.consul", "SRV", size=8192).data) == 100)


def the_catalog_is_corrected_but_a_reaped_service_stays_away() -> None:
    with consul_agent.Yard(PROGRAM) as yard:
        server, agent = pair(yard)
        agent.write("file.json", {"service": {"name": "file", "port": 1}})
        agent.start()
        becomes(server, {"file": 1})
        put(agent, "agent/service/register", {"Name": "web", "Port": 2, "Check": {"TTL": "1h"}})
        equal(agent.request("PUT", "//v1/agent/service/register", {"Name": "slashes", "Port": 3}).status, 200)
        put(server, "flotilla/settings/checks.deregister_min_ms", {"value": "100"})
        put(agent, "agent/service/register", {"Name": "dead", "Check": {"TTL": "1h", "DeregisterCriticalServiceAfter": "2s"}})
        put(agent, "agent/check/pass/service:web")
        wanted = {"file": 1, "web": 2, "slashes": 3, "service:web": "passing"}
        agent.wait("the agent forgets the reaped service", lambda: b"service/dead" not in (agent.data / "flotilla.registered").read_bytes())
        for name in ("web", "file"):
            put(server, "catalog/deregister", {"Node": "app", "ServiceID": name})
        becomes(server, wanted)
        equal(agent.stop(), 0)
        put(server, "catalog/register", {"Node": "app", "SkipNodeUpdate": True, "Address": "127.0.0.1", "Service": {"Service": "stray"}})
        agent.start()
        becomes(server, wanted)
        equal(agent.stop(), 0)
        (agent.data / "flotilla.registered").write_text('{"complete": true, "entries": {"service/": {}, "odd": 1, "service/x": []}}')
        agent.start().wait("a corrupt file is replaced", lambda: b"service/slashes" in (agent.data / "flotilla.registered").read_bytes())
        becomes(server, wanted)


def a_corrupt_file_is_reported_with_the_cause() -> None:
    with consul_agent.Yard(PROGRAM) as yard:
        agent = yard.add("app")
        agent.data.mkdir(exist_ok=True)
        for text, cause in (('{"complete": true, "entr', "line 1, column 24"), ("[]", "the entries object is missing"),
                            ('{"entries": {"service/web": [], "odd": {}}}', "the entry service/web is malformed")):
            (agent.data / "flotilla.registered").write_text(text)
            agent.start().wait("it listens", lambda: agent.get("/v1/agent/members"))
            equal(agent.stop(), 0)
            check(f"flotilla.registered is rebuilt from the catalog: {cause}" in agent.log(), agent.log())


def start_with_services(yard: consul_agent.Yard, count: int, entry_size: int = 0) -> Process:
    """Starts an agent without a server. Its file has `count` services, each padded to `entry_size` bytes."""
    def entry(name: str, tag: str) -> str:
        return f'"service/{name}":{{"name":"{name}","body":{{"Name":"{name}","Tags":["{tag}"]}}}}'

    tag = "t" * (entry_size - len(entry("s00000", "") + ","))
    entries = ",".join(entry(f"s{i:05}", tag) for i in range(count))
    agent = yard.add("app")
    agent.data.mkdir(exist_ok=True)
    (agent.data / "flotilla.registered").write_text(f'{{"complete":true,"entries":{{{entries}}}}}')
    agent.start().wait("it listens", lambda: agent.get("/v1/agent/members"))
    return agent


def check_store_is_full(agent: Process, body: str, limit: str) -> None:
    answer = agent.request("PUT", "/v1/agent/service/register", body, timeout_s=60)
    check(answer.status == 429 and limit in answer.text(), f"{answer.status} {answer.text()}")


def an_agent_stores_entries_up_to_the_limit() -> None:
    most = limits.value("AGENT_STORE_ENTRIES_MAX")
    with consul_agent.Yard(PROGRAM) as yard:
        agent = start_with_services(yard, most - 1)
        put(agent, "agent/service/register", {"Name": "last"})
        check_store_is_full(agent, '{"Name": "surplus"}', f"{most:,} services and checks")


def an_agent_stores_bytes_up_to_the_limit() -> None:
    most, entry_size = limits.value("AGENT_STORE_BYTES_MAX"), 4096
    with consul_agent.Yard(PROGRAM) as yard:
        agent = start_with_services(yard, most // entry_size - 1, entry_size)
        put(agent, "agent/service/register", {"Name": "first"})  # makes the agent rewrite the file
        free = most - (agent.data / "flotilla.registered").stat().st_size
        check_store_is_full(agent, '{"Name": "surplus"}'.ljust(free + 1), f"{most >> 20} MiB")
        put(agent, "agent/service/register", '{"Name": "last"}'.ljust(free))


def a_zero_byte_in_a_check_output_does_not_cost_the_registrations() -> None:
    with consul_agent.Yard(PROGRAM) as yard:
        server, agent = pair(yard)
        agent.start()
        becomes(server, {})
        put(agent, "agent/service/register", {"Name": "web", "Port": 2, "Check": {"TTL": "1h"}})
        put(agent, "agent/check/pass/service:web?note=ok%00")
        leave(agent)
        agent.start().wait("it listens", lambda: agent.get("/v1/agent/members"))
        check("files_refused" not in agent.log(), agent.log())
        becomes(server, {"web": 2, "service:web": "passing"})


def the_agent_keeps_what_an_operator_does_in_the_console() -> None:
    with consul_agent.Yard(PROGRAM) as yard:
        server, agent = pair(yard)
        stray = {"Node": "app", "SkipNodeUpdate": True, "Address": "127.0.0.1", "Service": {"Service": "stray"}}
        agent.start_and_join()
        becomes(server, {})
        for at, name in ((server, "web"), (agent, "web"), (agent, "db")):
            put(at, "agent/service/register", {"Name": name, "Port": 1})
        for action in ("maintenance/web?enable=true&", "deregister/web?"):
            put(agent, f"agent/service/{action}service=web&node=server")
        equal(sorted(json.loads((agent.data / "flotilla.registered").read_bytes())["entries"]), ["service/db", "service/web"])
        put(server, "agent/service/maintenance/web?enable=true&service=web&node=app")
        put(agent, "agent/service/maintenance/db?enable=true&service=db&node=app")
        equal(agent.stop(), 0)
        put(server, "catalog/register", stray)  # its removal shows that the agent has compared the catalog
        agent.start()
        wanted = {"web": 1, "db": 1, "_service_maintenance:web": "critical"}
        becomes(server, {**wanted, "_service_maintenance:db": "critical"})
        put(server, "catalog/deregister", {"Node": "app", "ServiceID": "db"})
        becomes(server, {**wanted, "_service_maintenance:db": "critical"})
        put(agent, "agent/service/register", {"Name": "late", "Port": 2})
        put(server, "catalog/deregister", {"Node": "app", "ServiceID": "late"})
        becomes(server, {**wanted, "late": 2, "_service_maintenance:db": "critical"})
        put(server, "agent/service/maintenance/db?enable=false&service=db&node=app")
        agent.wait("the agent forgets the maintenance", lambda: b"maintenance" not in (agent.data / "flotilla.registered").read_bytes())
        becomes(server, {**wanted, "late": 2})


def registrations_of_a_released_agent_are_adopted() -> str | None:
    old = released.program(released.SECOND)
    if old is None:
        return released.why_missing()
    with consul_agent.Yard(PROGRAM) as yard:
        server, agent = pair(yard)
        agent.program = old
        agent.write("file.json", {"service": {"name": "file", "port": 1}})
        agent.start()
        becomes(server, {"file": 1})
        http = {"HTTP": f"http://127.0.0.1:{server.http}/v1/status/leader", "Interval": "1s", "Header": {"X-Api-Key": ["sesame"]}}
        put(agent, "agent/service/register", {"Name": "web", "Port": 2, "Tags": ["a"], "Meta": {"b": "c"}, "Checks": [http, {"TTL": "1h"}]})
        put(agent, "agent/check/pass/service:web:2")
        put(agent, "agent/maintenance?enable=true")
        wanted = {"web": 2, "service:web:1": "passing", "service:web:2": "passing", "_node_maintenance": "critical"}
        becomes(server, {"file": 1, **wanted})
        service = agent.get("/v1/agent/service/web")
        equal(agent.stop(), 0)
        (agent.files / "file.json").unlink()
        agent.program = PROGRAM
        agent.start()
        becomes(server, wanted)
        leave(agent)
        equal(catalog(server), {})
        check(b"sesame" in (agent.data / "flotilla.registered").read_bytes(), "the check keeps its secret header")
        agent.start()
        becomes(server, wanted)
        equal(agent.get("/v1/agent/service/web"), service)
    return None


def without_a_server_a_token_reaches_only_its_own_services() -> None:
    with consul_agent.Yard(PROGRAM) as yard:
        server, agent = pair(yard, "-hcl", f'acl {{ enabled = true, default_policy = "deny", tokens {{ master = "{ROOT}" }} }}')
        node, shop, db = (server.request("PUT", "/v1/acl/token", body, ROOT).json()["SecretID"] for body in (
            {"NodeIdentities": [{"NodeName": "app", "Datacenter": "dc1"}]},
            {"ServiceIdentities": [{"ServiceName": "shop"}]}, {"ServiceIdentities": [{"ServiceName": "db"}]}))
        agent.write("acl.json", {"acl": {"enabled": True, "tokens": {"agent": node}}})
        agent.start()
        becomes(server, {}, ROOT)
        put(agent, "agent/service/register", {"Name": "shop", "ID": "old", "Port": 1}, shop)
        put(agent, "agent/service/register", {"Name": "db", "Port": 2}, db)
        put(agent, "agent/service/register", {"Name": "db", "Port": 3}, shop, 403)
        equal((agent.data / "flotilla.registered").stat().st_mode & 0o777, 0o600)
        server.kill()
        put(agent, "agent/service/deregister/old", token=shop)
        put(agent, "agent/service/register", {"Name": "shop", "ID": "new", "Port": 4}, shop)
        equal(list(agent.get("/v1/agent/services", shop)), ["new"])
        refused = [("service/deregister/db", None, {"X-Consul-Token": shop}), ("service/deregister/db", None, {}),
                   ("service/register", '{"Name": "db", "ID": "other"}', {"X-Consul-Token": shop}),
                   ("service/register", '{"Name": "shop", "ID": "db"}', {"X-Consul-Token": shop}),
                   ("service/register", '{"Name": "shop", "Check": {"Args": ["true"], "Interval": "1s"}}', {"X-Consul-Token": shop}),
                   ("service/deregister/db", None, {"X-Consul-Token": db, "Origin": "http://page.test"})]
        with concurrent.futures.ThreadPoolExecutor(len(refused)) as pool:
            answers = pool.map(lambda call: rig.ask(agent.http, "PUT", f"/v1/agent/{call[0]}", *call[1:], timeout_s=60), refused)
            equal([answer.status for answer in answers], [500] * len(refused))
        server.start()
        becomes(server, {"new": 4, "db": 2}, ROOT)

        # Adopted registrations have no token, so the agent could not restore them after a leave.
        equal(agent.stop(), 0)
        (agent.data / "flotilla.registered").unlink()
        agent.start_and_join()
        becomes(server, {"new": 4, "db": 2}, ROOT)
        leave(agent, ROOT)
        agent.start_and_join()
        becomes(server, {"new": 4, "db": 2}, ROOT)


CASES = [registrations_survive_a_leave_an_outage_and_the_loss_of_the_servers,
         *([consul_does_the_same] if "CONSUL" in os.environ else []),
         a_ttl_check_that_is_registered_again_keeps_its_status,
         tags_that_were_set_in_the_catalog_survive_restarts, a_large_dns_response_passes_through_an_agent,
         the_catalog_is_corrected_but_a_reaped_service_stays_away, the_agent_keeps_what_an_operator_does_in_the_console,
         a_corrupt_file_is_reported_with_the_cause, a_zero_byte_in_a_check_output_does_not_cost_the_registrations,
         an_agent_stores_entries_up_to_the_limit, an_agent_stores_bytes_up_to_the_limit,
         registrations_of_a_released_agent_are_adopted,
         without_a_server_a_token_reaches_only_its_own_services]

if __name__ == "__main__":
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
