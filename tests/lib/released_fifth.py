"""Records of the kinds that 19f96ad9 (level 5) added: how to write them, and how clients read them back.

released_fourth.py has the kinds of levels 1 to 4. Python's standard library only.
"""

import json
import pathlib
import tempfile
import urllib.parse
from typing import Any

import released_fourth as fourth
import released_records as records
import released_third as third
import rig
from released import ask
from released_records import Node
from rig import check

Json = dict[str, Any]

GATEWAY = "guards: combine\n" + fourth.GATEWAY.replace("routes:\n", """routes:
  - {id: tool, match: tool.example, allow: [10.0.0.0/8], to: tool}
  - {id: tool-admin, match: tool.example/admin/*, auth: partners, to: tool}
  - {id: tool-remote, match: tool.example/remote/*, auth: partners, skip_guards: allow, to: tool}
  - {id: origin, match: tool.example/origin, headers: {X-Origin-Key: "secret:shop/key"}, respond: {status: 203}}
""", 1)
PROJECT = {"project": "wiki", "isolated": True, "environments": {"staging": {}}, "services": {
    "lint": {"run": 'test "$LOGIN" = ann:sesame', "env": {"LOGIN": "ann:${secret:password}"}, "job": {"count": 1}},
    "pages": {"run": "exec sleep 1000000", "listen": "none", "volumes": ["texts"], "backup": {"skip": True}, "stop": {"delay": "0s"},
              "place": {"replica_group": "pages"}, "rollout": {"steps": ["100%"], "healthy": "0s", "watch": "0s"}}}}
DOCUMENT = {"dataId": "till.yaml", "group": "DEFAULT_GROUP"}
INSTANCE = {"serviceName": "kettle", "ip": "127.0.0.1", "port": "9", "ephemeral": "false"}
# These responses are compared whole, except for the fields in VOLATILE.
COMPARED = ("/v1/fleet/services/wiki-staging-lint/releases/1", "/v1/fleet/services/wiki-staging-pages/releases/1", "/v1/catalog/service/kettle",
            "/v1/flotilla/config/history/nacos/")

write_telemetry, read_telemetry = fourth.write_telemetry, fourth.read_telemetry


def nacos(node: Node, method: str, path: str, **parameters: str) -> str:
    response = rig.ask(node.nacos, method, f"/nacos/v1/{path}?{urllib.parse.urlencode({**parameters, 'accessToken': node.token})}")
    check(response.status == 200, f"{method} {path}: {response.status} {response.text()}")
    return str(response.text())


def write_environment(node: Node) -> None:
    """Leaves a paused service, whose volume belongs to the environment and has kept its directory from before a restore."""
    node.cli("secret", "set", "wiki-staging/password", stdin="sesame")
    with tempfile.TemporaryDirectory() as home:
        pathlib.Path(home, "flotilla.yaml").write_text(json.dumps(PROJECT))
        node.cli("deploy", home, "--env", "staging")
    node.cli("job", "run", "wiki-staging/lint")
    ask(node, "POST", "/v1/fleet/services/wiki-staging-pages/stop?paused")
    rig.wait_until("the service has stopped", lambda: not ask(node, "GET", "/v1/fleet/services/wiki-staging-pages").json()["instances"], 60)
    volume = next(row["name"] for row in ask(node, "GET", "/v1/fleet/volumes").json()["volumes"] if "texts" in row["name"])
    for step in ("begin", "switch"):
        ask(node, "POST", f"/v1/fleet/volumes/{volume}/{step}?node=1&directory={volume}-{'5' * 16}")


def write(node: Node, now_s: int) -> Json:
    """Writes records of all kinds of levels 1 to 5. now_s: the node's time. Returns the keys that read() needs."""
    keys = fourth.write(node, now_s)
    ask(node, "PUT", "/v1/flotilla/gateway?note=fifth", GATEWAY)
    ask(node, "PUT", "/v1/session/create", {"Name": "has a creator", "Checks": []})
    role = ask(node, "PUT", "/v1/acl/role", {"Name": "editor"}).json()
    ask(node, "PUT", f"/v1/acl/role/{role['ID']}?cas={role['ModifyIndex']}", {"Name": "editor", "Description": "compared and set"})
    for cups in (1, 2):
        nacos(node, "POST", "cs/configs", **DOCUMENT, type="yaml", content=f"cups: {cups}")
    nacos(node, "POST", "ns/instance", **INSTANCE, weight="2.5", metadata='{"a.b": "c"}')
    write_environment(node)
    return keys


def read(node: Node, keys: Json) -> Json:
    """What clients see of the records that write() made, as far as a backup has them."""
    seen = {target: records.without(ask(node, "GET", target).json(), third.VOLATILE) for target in COMPARED}
    seen.update(fourth=fourth.read(node, keys), document=nacos(node, "GET", "cs/configs", **DOCUMENT),
                instance=records.without(json.loads(nacos(node, "GET", "ns/instance", **INSTANCE)), {"healthy"}),
                routes=[rig.ask(node.gateway, "GET", path, headers={"Host": "tool.example", "X-Origin-Key": third.API_KEY}).status
                        for path in ("/admin/", "/remote/", "/origin")])
    return seen


def read_files(node: Node, keys: Json) -> Json:
    """What a restore into another cluster does not bring along. The job succeeds only if its reference is expanded."""
    node.cli("job", "run", "wiki-staging/lint")
    return {**fourth.read_files(node, keys), "origin": ask(node, "GET", "/v1/flotilla/status").json()["level"]["origin"]}
