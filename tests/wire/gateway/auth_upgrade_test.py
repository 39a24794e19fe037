#!/usr/bin/env python3
"""A released node never serves a route whose guard it does not understand. Output is TAP.

usage: auth_upgrade_test.py FLOTILLA

The first two cases are the stages of one upgrade, so the second depends on the first.
"""

import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from gateway_rig import Origin
import released
import rig
from rig import check, wait_until

NEW = pathlib.Path(sys.argv[1]).resolve()
POLICY = "auth: {users: {key: {keys: {ci: 'sha256:%s'}}}}\n" % ("0" * 64)


def cli(program, node, *args, given=None):
    return subprocess.run([program, *args, "--addr", f"127.0.0.1:{node.http}"], input=given, capture_output=True, text=True, timeout=120)


def file(guard, policy=""):
    return f"{policy}services: {{app: {{at: '127.0.0.1:{origin.port}'}}}}\nroutes: [{{match: /*, to: app, {guard}}}]\n"


def status_at(node):
    try:
        return rig.ask(node.gateway, "GET", "/", headers={"Host": "shop.example"}).status
    except OSError:
        return None


def restart(node, program):
    check(node.stop() == 0, node.log()[-2000:])
    node.program = program
    node.start()


def guards_are_rejected_while_a_member_is_old():
    new, old, _ = cluster.nodes
    restart(new, NEW)
    cluster.wait_leader()
    for node, message in ((new, "requires feature version 3"), (old, "")):
        for key, text in (("auth", file("auth: users", POLICY)), ("auth", file("auth: users")), ("allow", file("allow: 192.0.2.1"))):
            wait_until(f"node {node.number} rejects {key}", lambda: (done := cli(NEW, node, "gateway", "apply", "-f", "-", given=text)).returncode == 1
                       and f'"{key}"' in done.stderr and message in done.stderr)
    wait_until("there is no route", lambda: status_at(new) == status_at(old) == 404)


def the_old_cli_keeps_guards_and_the_old_server_does_not_start():
    first, second, third = cluster.nodes
    restart(second, NEW)
    restart(third, NEW)
    wait_until("the feature version is raised", lambda: cli(NEW, first, "members", "level", "--raise").returncode == 0)
    wait_until("the file is accepted", lambda: cli(NEW, first, "gateway", "apply", "-f", "-", given=file("auth: users", POLICY)).returncode == 0)
    wait_until("the route is guarded", lambda: status_at(first) == status_at(second) == 401)
    done = cli(OLD, first, "diff", "-f", "-", given=cli(OLD, first, "gateway").stdout)
    check("No difference" in done.stdout, done)
    restart(second, OLD)
    wait_until("the old server exits", lambda: status_at(second) == 200 or not second.runs())
    check(not second.runs() and second.wait_end() == 1 and not origin.take()[0], "a request reached the service")


def an_upgraded_cluster_lifts_a_guard_with_a_warning_until_it_combines_guards() -> str | None:
    def apply(more: str) -> str:
        routes = "[{id: office, match: shop.example, to: app, allow: 192.0.2.1}, {id: root, match: shop.example/, to: app, auth: users}]"
        return str(cli(NEW, node, "gateway", "apply", "-f", "-", given=f"{more}{POLICY}routes: {routes}\n").stderr)

    if (fourth := released.program(released.FOURTH)) is None:
        return released.why_missing()
    with rig.Cluster(fourth, 1) as upgraded:
        restart(node := upgraded.nodes[0], NEW)
        wait_until("the command warns", lambda: "route root lifts the protection (allow) of route office" in apply(""))
        wait_until("a problem names the route", lambda: "another kind: root." in cli(NEW, node, "status", "--json").stdout)
        check(status_at(node) == 401, "the behavior has changed")
        check("requires feature version 5" in apply("guards: combine\n"), "the setting is accepted while an old node can return")
        wait_until("the feature version is raised", lambda: cli(NEW, node, "members", "level", "--raise").returncode == 0)
        wait_until("the setting is accepted", lambda: apply("guards: combine\n") == "" or status_at(node) == 403)
        wait_until("the address list applies", lambda: status_at(node) == 403)
        wait_until("the problem is gone", lambda: "guard_lifted" not in cli(NEW, node, "status", "--json").stdout)
    return None


def settings_of_feature_version_4_wait_for_all_members() -> str | None:
    issuer = f"http://127.0.0.1:{origin.port}"
    jwt = "auth: {users: {jwt: {audience: a, %s}}}\n"
    pem = '"-----BEGIN CERTIFICATE-----\\nAAAA\\n-----END CERTIFICATE-----"'
    files = [file("deny: 192.0.2.1"), file(f"allow: {[f'192.0.2.{n}' for n in range(65)]}"),
             *(file("auth: users", policy) for policy in (
                 jwt % f"issuers: ['{issuer}']", jwt % f"issuer: '{issuer}', cookie: a",
                 "auth: {users: {deny: 192.0.2.1}}\n", POLICY.replace("{key:", "{satisfy: any, allow: 192.0.2.1, key:"),
                 f"auth: {{users: {{client_certificate: {{ca_pem: {pem}}}}}}}\n"))]
    if (third := released.program(released.THIRD)) is None:
        return released.why_missing()
    with rig.Cluster(third, 3) as mixed:
        restart(mixed.nodes[0], NEW)
        mixed.wait_leader()
        for text in files:
            wait_until(f"this is rejected: {text}",
                       lambda: "feature version 4" in cli(NEW, mixed.nodes[0], "gateway", "apply", "-f", "-", given=text).stderr)
    return None


if __name__ == "__main__":
    OLD = released.program(released.SECOND)
    origin = Origin()
    INDEPENDENT = [settings_of_feature_version_4_wait_for_all_members, an_upgraded_cluster_lifts_a_guard_with_a_warning_until_it_combines_guards]
    if OLD is None:
        sys.exit(rig.run_cases(INDEPENDENT))
    with rig.Cluster(OLD, 3) as cluster:
        result = rig.run_cases([guards_are_rejected_while_a_member_is_old, the_old_cli_keeps_guards_and_the_old_server_does_not_start,
                                *INDEPENDENT])
    sys.exit(result)
