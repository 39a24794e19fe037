#!/usr/bin/env python3
"""Gives the same configuration files to a real Consul and to Flotilla, and compares the results.

consul_files_diff.py FLOTILLA CONSUL: prints TAP. Runs in a network namespace, which requires root.
"""

import json
import pathlib
import re
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import consul_agent  # noqa: E402
import consul_real  # noqa: E402
import machines  # noqa: E402
import rig  # noqa: E402
from rig import check  # noqa: E402

PROGRAM, CONSUL = (pathlib.Path(argument).resolve() for argument in sys.argv[1:3])
INTERFACES = {"docker0": ["172.17.0.1/16"], "eth0": ["10.0.0.7/24", "10.1.0.7/16", "fd00::7/64"],
              "eth1": ["8.8.4.9/28"], "tun0": ["100.64.0.3/32"], "dummy0": ["169.254.1.1/30"]}
V4 = 'GetAllInterfaces | include "type" "IPv4"'
TEMPLATES = [
    "{{ GetPrivateIP }}", "{{ GetPrivateIPs }}", "{{ GetPublicIP }}", "{{ GetPublicIPs }}",
    '{{ GetInterfaceIP "eth0" }}', '{{ GetInterfaceIP "^eth\\\\d$" }}', '{{ GetInterfaceIPs "eth" }}',
    '{{ GetInterfaceIPs "dummy0" }}',
    '{{ GetDefaultInterfaces | join "string" "_" }}', '{{ GetPrivateInterfaces | join "host" "_" }}',
    '{{ GetAllInterfaces | unique "name" | join "name" "_" }}',
    '{{ GetPrivateInterfaces | include "type" "IPv4" | sort "size,address" | limit 2 | join "address" "_" }}',
    *(f'{{{{ {V4} | {step} | join "address" "_" }}}}' for step in (
        'sort "-name,+address"', 'sort "default,-size"', 'sort "-address" | offset -2', "offset 4",
        'include "rfc" "6598|1918"', 'exclude "rfc" "6890"', 'include "size" "16"', 'include "address" "^10"',
        'include "network" "172.16.0.0/12|10.0.0.0/8"', 'include "flags" "forwardable|up"',
        'exclude "flags" "loopback"', 'include "flag" "global unicast"', 'exclude "name" "^(docker|lo)"',
        'math "address" "+256"', 'math "network" "-2"', 'math "network" "+1"')),
    '{{ with $all := GetPrivateInterfaces -}} {{ range $all }}{{ attr "network" . }}_{{ end }}{{ end }}',
    '{{ or (GetInterfaceIP "nosuch") GetPrivateIP }}',
    '{{ if GetInterfaceIP "nosuch" }}a{{ else }}{{ printf "%s-%d" GetPublicIP (len GetDefaultInterfaces) }}{{ end }}',
]


def validate(command: list[object], settings: dict[str, object], *flags: str) -> tuple[int, str]:
    with tempfile.TemporaryDirectory(prefix="flotilla-test-") as folder:
        file = pathlib.Path(folder) / "consul.json"
        file.write_text(json.dumps({"data_dir": folder, "bind_addr": "127.0.0.1", **settings}))
        done = subprocess.run([*map(str, command), "validate", *flags, file], capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


def templates_give_the_same_text() -> None:
    """Both programs quote the result when they reject it as an address, so brackets reveal any result."""
    for name, addresses in INTERFACES.items():
        machines.run("ip", "link", "add", name, "type", "bridge")
        machines.run("ip", "link", "set", name, "addrgenmode", "none")
        machines.run("ip", "link", "set", name, "up")
        for address in addresses:
            machines.run("ip", "addr", "add", address, "dev", name)
    machines.run("ip", "route", "add", "default", "via", "10.0.0.254", "metric", "100")
    # VPN clients add such routes, and the kernel lists them first.
    machines.run("ip", "route", "add", "0.0.0.0/1", "via", "8.8.4.1")
    machines.run("ip", "route", "add", "default", "dev", "tun0")
    differences = []
    for template in TEMPLATES:
        settings: dict[str, object] = {"client_addr": f"<{template}>"}
        if "IPs" in template:
            # The result has spaces, so compare its length and its first address.
            settings = {"client_addr": f"<{{{{ len ({template[3:-3]}) }}}}_{template}>"}
        results = [re.findall(r"<[^\s\"]+", validate(command, settings)[1])[:1]
                   for command in ([PROGRAM, "consul"], [CONSUL])]
        differences += [] if results[0] == results[1] != [] else [(template, results)]
    check(not differences, differences)


def both_accept_the_same_values_quietly() -> None:
    for settings in ({"node_name": "worker." * 20 + "internal"}, {"node_name": "a" * 300, "server": True},
                     {"encrypt": "abcdefghijklmnopqrstuv=="}, {"encrypt": "z" * 43 + "="},
                     {"retry_join": [f"127.0.0.{host}" for host in range(1, 50)]},
                     {"recursors": [f"127.0.1.{host}" for host in range(1, 12)]},
                     {"client_addr": " ".join(f"127.0.0.{host}" for host in range(1, 7))},
                     {"dns_config": {"node_ttl": "48h", "udp_answer_limit": 0, "service_ttl": {"*": "72h"}}},
                     {"server": True, "node_meta": {f"k{number}": "v" * 500 for number in range(20)}},
                     {"check": {"name": "a", "ttl": "87600h", "notes": "n" * 5000}}, {"service": {"name": "s" * 200}}):
        for command in ([PROGRAM, "consul"], [CONSUL]):
            result = validate(command, settings, "-quiet")
            check(result == (0, ""), (command, list(settings), result))


def an_accessor_id_keeps_its_case() -> None:
    accessor = "DEADBEEF-0000-4000-8000-00000000aBcD"
    acl = {"enabled": True, "default_policy": "allow", "tokens": {"master": "root"}}
    with consul_real.Server(CONSUL, acl=acl) as real, consul_agent.Yard(PROGRAM) as yard:
        ours = yard.add("one", "-server", "-bootstrap")
        ours.write("acl.json", {"acl": acl})
        ours.start().wait("it has tokens", lambda: ours.get("/v1/acl/tokens", "root"))
        rig.wait_until("Consul has tokens", lambda: rig.ask(real.http, "GET", "/v1/acl/tokens?token=root").status == 200)
        for method, path, body in (("PUT", "", {"AccessorID": accessor}), ("GET", "/" + accessor.lower(), None),
                                   ("PUT", "/" + accessor, {"Description": "changed"}), ("GET", "/" + accessor, None)):
            answers = [rig.ask(port, method, "/v1/acl/token" + path, None if body is None else json.dumps(body),
                               {"X-Consul-Token": "root"}) for port in (ours.http, real.http)]
            seen = [answer.json()["AccessorID"] if answer.status == 200 else answer.text() for answer in answers]
            check(seen[0] == seen[1], (method, path, seen))


if __name__ == "__main__":
    CASES = [both_accept_the_same_values_quietly, an_accessor_id_keeps_its_case, templates_give_the_same_text]
    # machines.run_cases takes the arguments after the first as the names of the cases to run.
    sys.argv += [case.__name__ for case in CASES] if len(sys.argv) == 3 else []
    sys.exit(machines.run_cases(CASES))
