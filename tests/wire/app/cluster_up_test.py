#!/usr/bin/env python3
"""flotilla cluster up on machines that have Flotilla installed. Scripts stand in for ssh, systemctl and apt.

The cases are one story, in this order. tests/package/cluster_up.py has real ssh, systemd and packages.

cluster_up_test.py FLOTILLA: prints TAP. Needs root. Standard library only.
"""

import contextlib
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import rig  # noqa: E402
from installed import InstalledMachine  # noqa: E402
from machines import PROGRAM, Machines, run, run_cases  # noqa: E402
from rig import check, wait_until  # noqa: E402

# The machine mN has the address 10.0.0.N, whatever follows N. The banner has no final newline, and comes from ~/.bashrc,
# which bash runs in an ssh session.
SSH = """#!/bin/sh
while [ "$1" != -- ]; do mode=$1; shift; done
number=$(echo "$2" | sed 's/.*@m\\([0-9]\\).*/\\1/')
[ $mode != -G ] || exec printf 'user root\\nhostname 10.0.0.%s\\nport 22\\n' "$number"
printf '%s\\n' "$2" >>"$HOME/logins"
[ -e "$HOME/pid$number" ] || { echo "ssh: connect to host m$number port 22: No route to host" >&2; exit 255; }
echo "printf 'Hello\\nWelcome 0 0 0'" >"$HOME/.bashrc"
export SSH_CLIENT='10.0.0.200 50000 22' SHLVL=0
PATH=/var/lib/more:/var/lib/bin:/usr/bin:/usr/sbin exec nsenter -t "$(cat "$HOME/pid$number")" -n -m -u -p bash -c "$3"
"""
STAND_INS = {"systemctl": 'case "$*" in cat* | enable* | *backup* | daemon-reload) ;; *) exec /var/lib/bin/systemctl "$@" ;; esac',
             "apt-get": "", "apt-cache": "", "dpkg": "", "timedatectl": ""}
ODD = "it's-$(touch${IFS}/var/lib/hit)`false`\"\\"
BOTH = ("root@m1", "root@m2:22")
FLAGS = ("--acme-directory", "https://127.0.0.1:1/directory", "--name", "shop", "--no-encryption")
story = contextlib.ExitStack()
world = []


class Machine(InstalledMachine):
    def prepare(self):
        (self.lib / "more").mkdir()
        (self.etc / "systemd/system").mkdir(parents=True)
        shutil.copy("/etc/protocols", self.etc)
        for name, script in STAND_INS.items():
            self.stand_in(name, script)
        (self.home.parent / f"pid{self.number}").write_text(self.init)
        self.sh(f"mount -t tmpfs tmpfs /run && mkdir -p /run/systemd/system && hostname m{self.number}")

    def stand_in(self, name, script):
        (self.lib / "more" / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.lib / "more" / name).chmod(0o755)


machines = Machines(2, kind=Machine)


def home():
    return world[0].home.parent


def flotilla(*args, expected=0):
    env = {name: value for name, value in os.environ.items() if not name.startswith(("FLOTILLA_", "XDG_"))}
    done = subprocess.run([PROGRAM, *args], env={**env, "HOME": str(home()), "PATH": f"{home()}:{env['PATH']}"},
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300)
    check(done.returncode == expected, f"{args}: exit code {done.returncode}: {done.stdout}")
    return done.stdout


def files():
    return [(one.settings.read_text(), (one.data / "flotilla.pid").read_text()) for one in world]


def is_rejected(machines, *messages, expected=1):
    before = files()
    output = flotilla("cluster", "up", *machines, *FLAGS, expected=expected)
    check(all(message in output for message in messages) and files() == before, output)


def machines_that_cannot_be_used_are_named():
    world.extend(story.enter_context(machines).all)
    run("ip", "addr", "add", "10.0.0.200/24", "dev", "br0")
    (home() / "ssh").write_text(SSH)
    (home() / "ssh").chmod(0o755)
    for one in world:
        wait_until("it leads", lambda one=one: '"known_leader":true' in one.request("GET", "/v1/flotilla/status").text(), 60, 0.1)
    is_rejected([], "name the machines", expected=2)
    is_rejected(["root@m1,root@m2"], "is not a machine", expected=2)
    is_rejected(["root@m1", "--backup", "rest:https://ann:password@host/"], "must not contain credentials", expected=2)
    is_rejected(["root@m1", "root@m7"], "No route to host", "root@m7: cannot log in", expected=3)
    is_rejected([f"root@m1{ODD}", "root@m1"], f"root@m1: this is the same machine as root@m1{ODD}: name each machine once")
    check(not (world[0].lib / "hit").exists(), "a name was run as a command")


def ports_clocks_and_host_names_are_reported_together():
    second = world[1]
    second.stand_in("date", "exec /bin/date -d '+1 hour' \"$@\"")
    second.sh("hostname m1; python3 -m http.server 443 >/dev/null 2>&1 & echo $! >server; until ss -ltn | grep -q :443; do sleep 0.05; done")
    is_rejected(BOTH, "root@m2:22: port 443 is in use by python3", "the clock of root@m2:22 is 3", 'have the same host name, "m1"')
    second.sh("hostname m2; rm /var/lib/more/date; kill $(cat server); while ss -ltn | grep -q :443; do sleep 0.05; done")


def a_firewall_is_reported_with_the_commands_that_open_it():
    world[1].sh("nft 'add table inet wall; add chain inet wall in { type filter hook input priority 0; };"
                "add rule inet wall in tcp dport { 80, 29999 } reject with tcp reset'")
    try:
        is_rejected(BOTH, "root@m1 cannot connect to 10.0.0.2:29999", "cannot connect to 10.0.0.2 on the ports 80.",
                    "nft 'insert rule inet wall in ip saddr { 10.0.0.1 } tcp dport { 8300,20000-29999 } accept'")
    finally:
        world[1].sh("nft delete table inet wall")


def a_node_with_data_is_changed_only_after_confirmation():
    world[1].sh("flotilla kv put old 1")
    is_rejected([*BOTH, "--no-firewall-check"], "The node on root@m2:22 has keys", "Clients without a token are denied",
                "Only members can connect", "add --yes")


def the_cluster_forms_around_the_node_with_data():
    (home() / "logins").unlink()
    world[1].stand_in("apt-get", 'echo "$*" >>/var/lib/apt.log; [ "$1" = check ] || ! mkdir /var/lib/once || { echo "E: Could not get lock" >&2; exit 100; }')
    flotilla("cluster", "up", *BOTH, *FLAGS, "--yes", "--alerts", f"http://127.0.0.1:1/{ODD}".translate(str.maketrans("", "", '`"\\{}')))
    check((home() / "logins").read_text().split() == ["root@m1", "ssh://root@m2:22"], "one connection for each machine")
    check((world[1].lib / "apt.log").read_text().count(" update\n") == 2, "apt-get update is repeated while the lists are locked")
    check(flotilla("kv", "get", "old") == "1", "the context works, and the data is kept")
    check(json.loads(flotilla("receivers", "ls", "--json"))[0]["host"] == "127.0.0.1:1", "the receiver is set")
    check(run("curl", "-sk", "-o", "/dev/null", "-w", "%{http_code}", "https://10.0.0.1:8501/v1/kv/old") == "403", "a token is required")
    check("cluster_id" in run("curl", "-sk", "https://10.0.0.1:8501/v1/flotilla/status"), "an existing cluster keeps its open status")
    (home() / "flotilla.yaml").write_text("name: first\nrun: sleep 60\nlisten: none\n")
    flotilla("deploy", home() / "flotilla.yaml", "--check")


def only_members_reach_the_ports_of_services():
    def connects(port, seconds=30):
        with contextlib.suppress(TimeoutError), socket.create_connection(("10.0.0.1", port), seconds):
            return True
        return False

    first = world[0]
    for port, user in ((20001, 61000), (22222, 0)):
        first.sh(f"setpriv --reuid {user} systemd-socket-activate --listen {port} --accept /bin/true >/dev/null 2>&1 &"
                 f"until ss -ltn | grep -q :{port}; do sleep 0.05; done")
    first.sh("nft flush ruleset; echo 10.0.0.999 >/etc/flotilla/service-clients")
    wait_until("the rules are back", lambda: "tcp dport 22222 accept" in first.sh("nft list ruleset"), 60, 0.1)
    for one in world:
        one.sh("timeout 30 bash -c ': </dev/tcp/10.0.0.1/20001'")
    check(connects(22222), "a program of root, such as sshd, is unreachable")
    check(not connects(20001, 0.3), "a machine outside the cluster reaches a service")
    first.sh("printf '# Prometheus\\n10.0.0.128/25\\nfd00::/8\\n' >/etc/flotilla/service-clients")
    check(connects(20001), "a listed client is rejected")


def a_second_run_changes_nothing():
    def state():
        tokens = [token["AccessorID"] for token in json.loads(flotilla("access", "token", "ls", "--json"))]
        return files(), tokens, flotilla("gateway"), flotilla("changes", "--json").count("flotilla-setup"), (home() / ".config/flotilla/contexts/shop.json").read_text()
    before = state()
    output = flotilla("cluster", "up", "--no-firewall-check")
    check(state() == before and "The cluster is ready" in output, output)


def a_later_machine_joins_the_network_of_the_cluster() -> None:
    third = Machine(home(), 3)
    machines.all.append(third)
    third.on("ip", "addr", "add", "192.168.7.3/24", "dev", "eth0")
    third.move(third.address)  # the cluster's network is now its second one
    wait_until("it leads", lambda: '"known_leader":true' in third.request("GET", "/v1/flotilla/status").text(), 60, 0.1)
    output = flotilla("cluster", "up", *BOTH, "root@m3", *FLAGS, "--no-firewall-check")
    check("Joining root@m3, at 10.0.0.3" in output, output)


def a_rejected_setting_is_not_written():
    before = files()
    check("invalid" in world[0].sh("flotilla cluster configure http-tls nowhere", 1) and files() == before, "the file has changed")


CASES = [machines_that_cannot_be_used_are_named, ports_clocks_and_host_names_are_reported_together,
         a_firewall_is_reported_with_the_commands_that_open_it, a_node_with_data_is_changed_only_after_confirmation,
         the_cluster_forms_around_the_node_with_data, only_members_reach_the_ports_of_services, a_second_run_changes_nothing,
         a_later_machine_joins_the_network_of_the_cluster, a_rejected_setting_is_not_written]

if __name__ == "__main__":
    if os.geteuid() != 0 or None in map(shutil.which, ("systemd-socket-activate", "nft")):
        sys.exit(rig.skip_all("needs root, nft and systemd-socket-activate"))
    with story:
        sys.exit(run_cases(CASES))
