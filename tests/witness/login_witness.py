#!/usr/bin/env python3
"""Consul's command line manages auth methods, logs in and out, and sets autopilot, at a real Consul and at three nodes; then what it has made
there moves here. CONSUL=PROGRAM login_witness.py FLOTILLA"""

import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
from consul_real import Server  # noqa: E402
from issuer import Issuer, unsigned  # noqa: E402
from rig import Cluster, ask, check, run_cases, wait_until  # noqa: E402

CONSUL, PROGRAM = os.environ["CONSUL"], sys.argv[1]
UUID = "[0-9a-f]{8}-[0-9a-f-]{27}"
shared = {}


def consul(side, *args, token=None):
    settings = {"CONSUL_HTTP_ADDR": f"127.0.0.1:{side['port']}", "CONSUL_HTTP_TOKEN": side["root"] if token is None else token}
    done = subprocess.run([CONSUL, *map(str, args)], env=settings, capture_output=True, text=True, timeout=60)
    return f"{done.returncode} {done.stdout}{done.stderr}"


def log_in(side, bearer):
    """What it says, and the token's secret."""
    given, sink = shared["folder"] / "bearer", shared["folder"] / "sink"
    given.write_text(bearer)
    sink.write_text("")
    return consul(side, "login", "-method=pods", "-bearer-token-file", given, "-token-sink-file", sink, "-meta=pod=a", token=""), sink.read_text()


def make_method(side):
    issuer = shared["issuer"]
    return [consul(side, "acl", "auth-method", "create", "-type=kubernetes", "-name=pods", "-kubernetes-host", issuer.url,
                   "-kubernetes-ca-cert", f"@{issuer.authority_file}", "-kubernetes-service-account-jwt", issuer.account),
            consul(side, "acl", "binding-rule", "create", "-method=pods", "-bind-type=service", "-bind-name=${serviceaccount.name}",
                   "-selector=serviceaccount.namespace==shop")]


def story(side):
    issuer = shared["issuer"]
    outputs = make_method(side)
    rule = re.search(UUID, outputs[-1])[0]
    for args in (["auth-method", "update", "-name=pods", "-description=ours"], ["auth-method", "list"], ["auth-method", "read", "-name=pods"],
                 ["auth-method", "read", "-name=none"], ["binding-rule", "update", "-id", rule[:8], "-description=all"],
                 ["binding-rule", "list", "-method=pods"], ["binding-rule", "read", "-id", rule],
                 ["binding-rule", "create", "-method=pods", "-bind-type=service", "-bind-name=A"],
                 ["binding-rule", "create", "-method=none", "-bind-type=role", "-bind-name=a"]):
        outputs.append(consul(side, "acl", *args))
    for bearer in (issuer.pod("other:web"), unsigned({}), issuer.pod("shop:renamed"), issuer.pod("shop:web")):
        text, secret = log_in(side, bearer)
        outputs += [text, consul(side, "acl", "token", "read", "-self", token=secret) if secret else ""]
    outputs += [consul(side, "services", "register", "-name=" + name, token=secret)[:1] for name in ("web", "db")]
    outputs += [consul(side, "logout", token=secret), consul(side, "logout", token=secret), consul(side, "logout")]
    secret = log_in(side, issuer.pod("shop:web"))[1]
    outputs += [consul(side, "acl", "binding-rule", "delete", "-id", rule), consul(side, "acl", "auth-method", "delete", "-name=pods"),
                consul(side, "acl", "token", "read", "-self", token=secret)]
    outputs += [consul(side, "operator", "autopilot", "set-config", "-cleanup-dead-servers=false", "-max-trailing-logs=9", "-min-quorum=3",
                       "-last-contact-threshold=1s", "-server-stabilization-time=2s"), consul(side, "operator", "autopilot", "get-config")]
    return [re.sub(f"{UUID}|Create Time:.*", "*", text) for text in outputs]


def the_command_line_says_the_same_at_both():
    for theirs, ours in zip(story(shared["theirs"]), story(shared["ours"])):
        check(theirs == ours, f"Consul: {theirs}\nhere: {ours}")
    for side in (shared["theirs"], shared["ours"]):
        check("n1: Keyring is empty (encryption not enabled)" in consul(side, "keyring", "-list"), "the keyring")


def methods_rules_and_their_tokens_move():
    theirs, ours, issuer = shared["theirs"], shared["ours"], shared["issuer"]
    snapshot = shared["folder"] / "consul.snap"
    make_method(theirs)
    secret = log_in(theirs, issuer.pod("shop:web"))[1]
    consul(theirs, "snapshot", "save", snapshot)

    def bring(source):
        settings = {"CONSUL_HTTP_TOKEN": theirs["root"], "FLOTILLA_TOKEN": ours["root"]}
        done = subprocess.run([PROGRAM, "import", "consul", source, "--addr", f"127.0.0.1:{ours['port']}"], env=settings, capture_output=True, text=True)
        return done.stdout + done.stderr

    for move in (lambda: bring(f"http://127.0.0.1:{theirs['port']}"), lambda: bring(snapshot), lambda: consul(ours, "snapshot", "restore", snapshot)):
        outputs = move() + move()
        for args in (["auth-method", "read", "-name=pods"], ["binding-rule", "list"]):
            check(consul(theirs, "acl", *args) == consul(ours, "acl", *args), f"{args}: {outputs}")
        check(log_in(ours, issuer.pod("shop:web"))[1], f"a login: {outputs}")
        check(consul(ours, "logout", token=secret).startswith("0"), f"a logout with the token of there: {outputs}")
        consul(ours, "acl", "auth-method", "delete", "-name=pods")


def bootstrap(port):
    answer = ask(port, "PUT", "/v1/acl/bootstrap")
    return answer.status == 200 and {"port": port, "root": json.loads(answer.body)["SecretID"]}


class Guarded(Server):
    def is_ready(self):
        try:
            shared["theirs"] = bootstrap(self.http)
        except OSError:
            return False
        return shared["theirs"]


def main():
    with Cluster(PROGRAM) as cluster, Guarded(CONSUL, primary_datacenter="dc1", acl={"enabled": True, "default_policy": "deny"}), \
            tempfile.TemporaryDirectory() as name:
        shared.update(folder=pathlib.Path(name), issuer=Issuer(pathlib.Path(name)), ours=wait_until("tokens", lambda: bootstrap(cluster.nodes[1].http)))
        return run_cases([the_command_line_says_the_same_at_both, methods_rules_and_their_tokens_move])


if __name__ == "__main__":
    sys.exit(main())
