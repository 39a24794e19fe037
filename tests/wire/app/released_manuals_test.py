#!/usr/bin/python3
"""A new cluster accepts the files in the manuals and examples of all releases, and their routes serve requests.

released_manuals_test.py FLOTILLA [CASE...]: prints TAP. Needs PyYAML.

Each file is first validated as it is written. To serve its routes, local stand-ins then replace its programs, upstreams, issuers
and password hashes. The test has its own network namespace, so no address in a manual is reachable.
"""

import base64
import collections
import contextlib
import dataclasses
import hmac
import http.client
import ipaddress
import json
import pathlib
import re
import ssl
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable, Iterator
from typing import Any

import yaml  # type: ignore[import-untyped]

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import certificates  # noqa: E402
import issuer  # noqa: E402
import machines  # noqa: E402
import released  # noqa: E402
import rig  # noqa: E402
from fleet_rig import AT_ONCE, RUN, Fleet  # noqa: E402
from gateway_rig import Origin  # noqa: E402
from rig import check, wait_until  # noqa: E402

Json = dict[str, Any]

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
SECRET = "s" * 32  # the value of every secret
BALANCER, VISITOR = "127.0.0.2", "100.64.0.1"
TLS_HOSTS = ("devices.example.com", "shop.example")  # the hosts whose routes need HTTPS on some page
BCRYPT = "$2y$10$3MCE1d.4zZ3NX.ZZCnSiqOKf/W4hXy1nri9UzNA1wHBUYhdHLx9Hq"
# Stands for a policy that a page defines in another block.
KEY_POLICY = {"key": {"keys": {"anna": "secret:stand-in"}}}
# The top-level keys that show the kind of a file. Every other file must be a service file, or a part of one.
KINDS = {"foreign": {"apiVersion", "entryPoints", "http", "remote_write", "scrape_configs", "restapi"},
         "server": {"data", "peers", "gateway-tcp", "acme-dns-command"}, "rules": {"groups"}, "gateway": {"routes", "defaults", "certificates"}}
PROGRAM_KEYS = {"run", "image", "build", "static"}


@dataclasses.dataclass
class File:
    path: pathlib.Path  # of the file, or of its page
    text: str

    @property
    def keys(self) -> Json:
        return dict(yaml.load(self.text, yaml.CSafeLoader))

    @property
    def kind(self) -> str:
        keys = self.keys
        if "compose" in self.path.name:
            return "foreign"
        if isinstance(keys.get("auth"), dict) or any("tcp" in service for service in keys.get("services", {}).values()):
            return "gateway"
        return next((kind for kind, names in KINDS.items() if names & keys.keys()), "service")


def files_of(version: str, tree: pathlib.Path) -> Iterator[File]:
    def git(*args: str) -> bytes:
        return subprocess.run(["git", *args], cwd=released.ROOT, capture_output=True, check=True).stdout

    tree.mkdir()
    tops = git("ls-tree", "--name-only", released.COMMITS[version], "README.md", "docs", "examples", "demo", "system").decode().split()
    subprocess.run(["tar", "x", "--exclude=adr", "--exclude=pictures"], cwd=tree, input=git("archive", released.COMMITS[version], *tops), check=True)
    for path in sorted(tree.rglob("*.yaml")):
        yield File(path, path.read_text())
    for path in sorted(tree.rglob("*.md")):
        for block in re.findall(r"^ *```yaml.*?\n(.*?)^ *```", path.read_text(), re.M | re.S):
            yield File(path, textwrap.dedent(block))


def listed(value: Any) -> list[Any]:
    return [] if value is None else list(value) if isinstance(value, (list, dict)) else [value]


class Site:
    """A new cluster of one node, the stand-ins around it, and the distinct files of each kind."""

    def start(self, stack: contextlib.ExitStack) -> None:
        (self.tls_port,) = rig.free_ports(1)
        self.fleet: Fleet = Fleet(PROGRAM, 1, lambda _: {"edges": 1, "secret_file": self.root / "secret", "gateway_proxies": BALANCER,
                                                         "gateway_tls": f"127.0.0.1:{self.tls_port}"})
        self.root: pathlib.Path = self.fleet.root
        subprocess.run([PROGRAM, "secret", "new", self.root / "secret"], check=True, capture_output=True)
        self.node = stack.enter_context(self.fleet).nodes[0]
        self.origin, self.issuer, self.signer = Origin(), issuer.Issuer(self.root), issuer.Key(self.root, "P-256")
        self.issuer.keys.append(self.signer.jwk())
        self.ca = certificates.certificate(self.root, "ca")
        self.device = certificates.certificate(self.root, "device", self.ca, ",".join(f"DNS:{host}" for host in TLS_HOSTS))
        self.cli("certificate", "set", "--cert", self.device["pem"], "--key", self.device["key"])
        self.secrets: set[str] = set()
        self.files = collections.defaultdict(list)
        for file in {repr(file.keys): file for version in released.COMMITS for file in files_of(version, self.root / version)}.values():
            self.files[file.kind].append(file)

    def cli(self, *args: Any, given: str = "", cwd: pathlib.Path | None = None) -> None:
        done = subprocess.run([PROGRAM, *args, f"--addr=127.0.0.1:{self.node.http}"], input=given, cwd=cwd, capture_output=True, text=True, timeout=120)
        check(done.returncode == 0, done.stderr or done.stdout)

    def set_secrets(self, text: str, prefix: str = "") -> None:
        for name in {name if "/" in name else prefix + name for name in re.findall(r"secret:([\w/.-]+)", text)} - self.secrets:
            self.cli("secret", "set", name, given=SECRET)
            self.secrets.add(name)
        for name, pinned in re.findall(r"secret:([\w/.-]+)#(\d+)", text):
            for version in range(1, int(pinned)):
                self.cli("secret", "set", name, given=str(version))

    def get(self, host: str, path: str, headers: Json, source: str = VISITOR, tls: ssl.SSLContext | None = None) -> rig.Answer:
        """The PROXY protocol gives the request its source address."""
        port = self.tls_port if tls else self.node.gateway
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60, source_address=(BALANCER, 0))) as connection:
            connection.connect()
            connection.sock.sendall(f"PROXY TCP4 {source} 127.0.0.1 1024 80\r\n".encode())
            if tls:
                connection.sock = tls.wrap_socket(connection.sock, server_hostname=host)
            connection.request("GET", path, headers={"Host": host, **headers})
            response = connection.getresponse()
            return rig.Answer(response.status, dict(response.getheaders()), response.read())

    def apply(self, keys: Json) -> None:
        mark = str(time.monotonic_ns())
        self.set_secrets(json.dumps(keys))
        routes = [*keys["routes"], {"match": "mark.test", "respond": {"body": mark}}]
        self.cli("gateway", "apply", "-f", "-", given=json.dumps({**keys, "routes": routes}))
        wait_until("the file is in effect", lambda: self.get("mark.test", "/", {}).text() == mark)


site = Site()


def check_each(kind: str, at_least: int, check_file: Callable[[File], None]) -> None:
    failures = []
    for file in site.files[kind]:
        try:
            check_file(file)
        except rig.Failure as failure:
            failures.append(f"{file.path.relative_to(site.root)}: {failure}\n{file.text[:400]}")
    check(not failures, "\n".join(failures))
    check(len(site.files[kind]) >= at_least, f"found only {len(site.files[kind])} files")


# ---- routes ----------------------------------------------------------------------------------------------------------

def credentials(policy: Json) -> Json:
    if "key" in policy:
        return {policy["key"].get("header", "X-API-Key"): SECRET}
    if "basic" in policy:
        return {"Authorization": "Basic " + base64.b64encode(f"{min(policy['basic']['users'])}:{SECRET}".encode()).decode()}
    if jwt := policy.get("jwt"):
        claims = {"iss": site.issuer.url, "scope": " ".join(listed(jwt.get("scopes"))), "sub": "anna",
                  "exp": int(time.time()) + 3600, **({"aud": jwt["audience"]} if "audience" in jwt else {})}
        text = f"{issuer.coded({'alg': 'HS256'})}.{issuer.coded(claims)}"
        signed = f"{text}.{issuer.coded(hmac.digest(SECRET.encode(), text.encode(), 'sha256'))}"
        return {"Authorization": f"Bearer {signed if 'secret' in jwt else site.signer.sign('ES256', claims)}"}
    return {}


def expected_statuses(route: Json) -> list[int]:
    if "redirect" in route:
        return [route["redirect"]["code"]] if "code" in route["redirect"] else [301, 302, 307, 308]
    response = route.get("respond")
    return [response if isinstance(response, int) else response.get("status", 200) if isinstance(response, dict) else 200]


def check_route(route: Json, keys: Json) -> None:
    """A client that the route admits gets its response, and a client without the credentials does not."""
    policy = keys["auth"].get(route.get("auth"), {})
    networks = [network for holder in (route, policy, *keys["routes"]) for network in listed(holder.get("allow"))]
    source = str(ipaddress.ip_network(networks[0])[-1]) if networks else VISITOR
    conditions = {name: SECRET if value == "*" or value.startswith("secret:") else value for name, value in route.get("headers", {}).items()}
    for pattern in listed(route["match"]):
        host, _, path = pattern.replace("*", "x").partition("/")
        tls = certificates.client(site.ca, site.device) if host in TLS_HOSTS and route.get("scheme") != "http" else None
        proof = credentials(policy)
        response = site.get(host or "any.test", f"/{path}", {**conditions, **proof}, source, tls)
        check(response.status in expected_statuses(route), f"{pattern}: {response.status} {response.text()}")
        check(not proof or site.get(host or "any.test", f"/{path}", {}, source, tls).status == 401, f"{pattern} needs no credentials")


def use_stand_ins(keys: Json) -> None:
    keys.pop("certificates", None)
    policies, services = keys.setdefault("auth", {}), keys.setdefault("services", {})
    routes = keys.setdefault("routes", [{"match": f"/{name}", "to": "app", "auth": name} for name in policies])
    targets = [name for route in routes for name in listed(route.get("to"))]
    for policy in policies.values():
        targets += listed(policy.get("forward", {}).get("service"))
        if "basic" in policy:
            policy["basic"]["users"] = dict.fromkeys(policy["basic"]["users"], "secret:stand-in")
        if "issuer" in policy.get("jwt", {}):
            policy["jwt"].update(issuer=site.issuer.url, ca_pem=site.issuer.authority)
    for name in targets:
        kept = {key: value for key, value in services.get(name, {}).items() if key not in ("at", "protocol")}
        services[name] = {**kept, "upstreams": f"127.0.0.1:{site.origin.port}"}


def check_gateway_file(file: File) -> None:
    text = re.sub(r"( +)-+BEGIN CERTIFICATE-+\s+\.\.\.\s+-+END CERTIFICATE-+\n", lambda match: textwrap.indent(site.ca["pem"].read_text(), match[1]),
                  file.text.replace("$2y$05$...", BCRYPT))
    if "auth" not in file.keys and (policies := {route["auth"]: KEY_POLICY for route in file.keys.get("routes", []) if "auth" in route}):
        text += f"auth: {json.dumps(policies)}\n"
    site.set_secrets(text)
    site.cli("gateway", "diff", "-f", "-", given=text)
    keys = File(file.path, text).keys
    use_stand_ins(keys)
    site.apply(keys)
    for route in keys["routes"]:
        check_route(route, keys)


def gateway_files_are_accepted_and_their_routes_serve() -> None:
    check_each("gateway", 35, check_gateway_file)


# ---- other files -----------------------------------------------------------------------------------------------------

def services_of(file: File) -> list[Json]:
    return list(file.keys.get("services", {"": file.keys}).values())


def complete_service_file(file: File) -> str:
    """Adds the rest of a file to a block that shows only some keys, or only an entry of `services`."""
    keys = file.keys
    if {"services", *PROGRAM_KEYS} & keys.keys():
        return file.text
    if all(isinstance(value, dict) and "run" in value and "dir" in value for value in keys.values()):
        return "services:\n" + textwrap.indent(file.text, "  ")
    program = "image: localhost/shop" if "container" in keys or "exec:" in file.text else "run: ./shop"
    return f"{file.text}name: shop\n{program}\n" + ("volumes: data\n" if "backup" in keys else "")


def check_service_file(file: File) -> None:
    text, keys = complete_service_file(file), file.keys
    tree = site.root / file.path.relative_to(site.root).parts[0]
    for name in re.findall(r"env_file: (\S+)", text):
        (tree / name).touch()
    site.set_secrets(text, f"{keys['project']}/" if "project" in keys else "")
    site.cli("deploy", "--check", "-", given=text, cwd=tree if file.path.suffix == ".md" else file.path.parent)


def service_files_are_accepted() -> None:
    check_each("service", 70, check_service_file)


def root_removes_and_restores_the_last_route_with_a_secret() -> None:
    site.apply({"routes": [{"match": "/", "to": "app", "request": {"set": {"X-Key": "secret:stand-in"}}}],
                "services": {"app": {"upstreams": f"127.0.0.1:{site.origin.port}"}}})
    site.apply({"routes": []})
    site.cli("gateway", "rollback")


def the_routes_of_service_files_serve() -> None:
    """Each distinct route is deployed as a release of one stand-in service."""
    routes = {json.dumps({key: service[key] for key in ("route", "auth", "gateway") if key in service})
              for file in site.files["service"] for service in services_of(file) if "route" in service}
    check(len(routes) >= 15, f"found only {routes}")
    for part in map(json.loads, sorted(routes)):
        keys = {"auth": {part["auth"]: KEY_POLICY} if "auth" in part else {}, "routes": []}
        site.apply(keys)
        site.cli("deploy", "-", given=json.dumps({"name": "stand-in", "run": RUN, "rollout": AT_ONCE, "stop": {"delay": "0s"}, **part}))
        site.apply(keys)  # the gateway then also has the route of the release
        check_route({"match": part["route"], "auth": part.get("auth")}, keys)


def server_files_are_accepted() -> None:
    def check_file(file: File) -> None:
        """The error names the unknown key at the end only if all keys before it are valid. So no server starts."""
        (site.root / "server.yaml").write_text(f"{file.text}\nlast-key: 1\n")
        done = subprocess.run([PROGRAM, "server", "--config", site.root / "server.yaml"], capture_output=True, text=True, timeout=60)
        check("last-key" in done.stderr, done.stderr)

    check_each("server", 6, check_file)


def rule_files_are_imported() -> None:
    def check_file(file: File) -> None:
        (site.root / "rules.yaml").write_text(file.text)
        site.cli("rules", "import", site.root / "rules.yaml")

    check_each("rules", 1, check_file)


CASES = [gateway_files_are_accepted_and_their_routes_serve, service_files_are_accepted, the_routes_of_service_files_serve,
         root_removes_and_restores_the_last_route_with_a_secret, server_files_are_accepted, rule_files_are_imported]


def main() -> int:
    with contextlib.ExitStack() as stack:
        site.start(stack)
        wait_until("the cluster knows that it is new", lambda: site.node.wait_status()["level"]["origin"] == released.NEWEST)
        status: int = rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
    return status


if __name__ == "__main__":
    sys.exit(machines.run_in_own_network(main) if released.is_in_history() else rig.skip_all(released.why_missing()))
