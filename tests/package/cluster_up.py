#!/usr/bin/env python3
"""flotilla cluster up and cluster upgrade on fresh machines with systemd and sshd. Each story's cases continue where the last ended.

cluster_up.py PACKAGE.deb RELEASED.deb [STORY...]: prints TAP. Needs root. The stories are the keys of STORIES.
"""

import json
import pathlib
import sys

from ssh_machines import TUNNEL, Site  # puts tests/lib on the path

import rig
from rig import check, wait_until

PACKAGE, RELEASED, *CHOSEN = sys.argv[1:]
ACME = "--acme-directory https://m9:14000/dir"
UP = f"flotilla cluster up {ACME} --alerts http://m9:9099/alerts"
WEBHOOK = """import http.server
class Webhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with open("/root/alerts", "ab") as file:
            file.write(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(204)
        self.end_headers()
http.server.HTTPServer(("", 9099), Webhook).serve_forever()
"""
# Runs a command on a terminal, and responds to the prompts of ssh and sudo.
TYPIST = """import os, pty, sys
pid, terminal = pty.fork()
pid or os.execvp("sh", ["sh", "-c", sys.argv[1]])
seen = b""
try:
    while text := os.read(terminal, 4096):
        seen += text
        for prompt, reply in ((b"[fingerprint])? ", b"yes"), (b"Password for sudo on second: ", b"it's $ecret")):
            if seen.endswith(prompt):
                os.write(terminal, reply + b"\\n")
except OSError:
    pass
sys.stdout.buffer.write(seen)
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"""
HELLO = "name: hello\nrun: python3 -m http.server $PORT --bind $HOST --directory /usr/share/doc\nscale: 2\nroute: /\n"
site = Site(PACKAGE)
m = site.machines


def laptop(script, expected=0, given=b""):
    return site.laptop.sh(script, expected, given)


def has(output, *texts):
    check(all(text in output for text in texts), f"one of {texts} is not in: {output[-4000:]}")


def state(numbers, flotilla="flotilla"):
    return [m[number].sh("cat /etc/flotilla/flotilla.yaml /var/lib/flotilla/flotilla.pid /var/log/dpkg.log; ls /var/backups/flotilla")
            for number in numbers], laptop(f"{flotilla} access token ls | cut -d ' ' -f 1; {flotilla} gateway; cat .config/flotilla/contexts/*")


def serves_hello(number):
    wait_until(f"m{number} serves the route", lambda: "Directory listing" in laptop(f"curl -s http://m{number}/", None), 120, 0.5)


def a_firewall_stops_the_command_and_its_advice_opens_the_ports():
    for number in (1, 2, 3):
        site.boot(number)
    site.laptop.write("webhook.py", WEBHOOK)
    laptop("systemd-run python3 /root/webhook.py")
    m[3].sh("apt-get install -qy nftables; nft 'add table inet filter; add chain inet filter input { type filter hook input priority 0; policy drop; };"
            "add rule inet filter input ct state established accept; add rule inet filter input iif lo accept;"
            "add rule inet filter input tcp dport 22 accept'")
    output = laptop(f"{UP} root@m1 root@m2 root@m3", 1)
    has(output, "root@m1,root@m2 cannot connect to 10.0.0.3:8300", "    nft ", "on the ports 80,443,8501", "nothing was changed")
    m[1].sh("! ls -d /etc/flotilla /var/lib/flotilla* && ! ss -ltn | grep :8300")
    m[3].sh("\n".join(line for line in output.splitlines() if line.startswith("    nft ")))


def an_interrupted_run_is_resumed_at_every_step():
    for step in ("Installing", "Starting the cluster", "Turning on tokens", "Joining root@m2", "Joining root@m3", "Opening the API"):
        output = laptop(f"setsid {UP} root@m1 root@m2 root@m3 >log 2>&1 & pid=$!\n"
                        f"until grep -q '{step}' log || ! kill -0 $pid; do sleep 0.05; done; sleep 0.1; kill -KILL -- -$pid || true; cat log")
        has(output, step)
        for number in (1, 2, 3):
            status = laptop(f"curl -sk -m 5 -o /dev/null -w '%{{http_code}}' https://m{number}:8501/v1/kv/key", None)
            check(status in ("000", "403"), f"m{number} responds with {status} after {step}")
    output = laptop(f"{UP} root@m1 root@m2 root@m3")
    print("".join(f"# {line}\n" for line in output.splitlines()), end="")
    has(output, "the cluster tolerates one node failure")


def the_cluster_is_secured_and_ready_for_a_deployment():
    has(laptop("flotilla members ls --json"), "10.0.0.1:8300", "10.0.0.2:8300", "10.0.0.3:8300")
    has(laptop("cat alerts"), "flotilla-test")
    for number in (1, 2, 3):
        findings = {row["reason"]: row["verdict"] for row in json.loads(m[number].sh("flotilla doctor --json"))}
        check("tokens_on" in findings, findings)
        m[number].sh("systemctl is-enabled flotilla-backup.timer; ls /var/backups/flotilla/*.snap; which java node runc restic; ! ls /var/lib/flotilla-setup")
    has(laptop("flotilla ps"), "No services are deployed")
    laptop("flotilla deploy - --no-watch", given=HELLO)
    serves_hello(3)


def a_second_run_changes_nothing():
    before = state((1, 2, 3))
    laptop(f"{UP} root@m1 root@m2 root@m3; flotilla cluster up")
    check(state((1, 2, 3)) == before, "something has changed")


def another_user_gets_a_context_through_aliases_sudo_and_a_jump_host():
    m[2].sh("echo \"ann:it's \\$ecret\" | chpasswd; echo 'ann ALL=ALL' >/etc/sudoers.d/ann; echo 'echo -n Hello' >~ann/.bashrc")
    m[3].sh("echo 'Port 22\nPort 2222\nBanner /etc/issue' >/etc/ssh/sshd_config.d/port.conf; systemctl restart ssh;"
            "nft insert rule inet filter input tcp dport 2222 accept")
    site.laptop.write("typist.py", TYPIST)
    site.laptop.write(".ssh/config", "Host second\n HostName m2\n User ann\n UserKnownHostsFile /root/other_hosts\n StrictHostKeyChecking ask\n"
                                     "Host third\n HostName m3\n Port 2222\n User ann\n ProxyJump root@m1\n"
                                     "Host *\n StrictHostKeyChecking accept-new\n")
    has(laptop("export XDG_CONFIG_HOME=/root/other; python3 typist.py 'flotilla cluster up root@m1:22 second third'; flotilla ps"),
        "Are you sure you want to continue connecting", "Creating a management token", "hello")
    has(laptop("flotilla cluster up second", 3), "sudo requires a valid password")


def off_site_backups_are_scheduled():
    laptop("ssh-keygen -q -t ed25519 -N '' -f vault-key; install -D -o ann vault-key.pub ~ann/.ssh/authorized_keys; ssh-keyscan 203.0.113.9 >vault-hosts")
    command = "flotilla cluster up --backup sftp:ann@203.0.113.9:vault --backup-ssh-key vault-key --backup-known-hosts vault-hosts"
    has(laptop(command), "KEEP A COPY")
    wait_until("a backup has succeeded", lambda: json.loads(laptop("flotilla offsite status --json"))["succeeded"], 180, 1)
    check("Scheduling" not in laptop(command), "the schedule was set again")
    has(laptop("stat -c %a .config/flotilla/backup-*.key"), "600")


def a_machine_with_other_data_is_rejected_and_an_empty_one_is_added():
    site.boot(4).install(PACKAGE)
    m[4].sh("flotilla kv put mine 1")
    has(laptop("flotilla cluster up root@m1 root@m4", 1), "root@m4: its node has keys, and is not in the cluster of root@m1")
    site.boot(4)
    has(laptop("flotilla cluster up root@m1 root@m4 --no-runtimes"), "the installation on root@m1", "4 nodes", "were not listed")
    has(laptop("cat .config/flotilla/contexts/*"), "root@m1,root@m2,root@m3,root@m4")
    serves_hello(4)


def a_running_machine_is_removed():
    has(laptop("flotilla cluster remove root@m1"), "3 nodes, 3 voters: the cluster tolerates one node failure")
    m[1].sh("! systemctl is-active flotilla && ! pgrep -f 'flotilla[-]shim|http[.]server'")
    has(laptop("cat .config/flotilla/contexts/*"), '"root@m2,root@m3,root@m4"')
    serves_hello(4)


def a_machine_that_was_installed_again_replaces_itself():
    site.boot(4)
    replace = "flotilla cluster replace root@m4 root@m4 --no-runtimes"
    output = laptop(replace, 1)  # the firewall of m3 was opened only for the first two machines
    has(output, "root@m4 cannot connect to 10.0.0.3:8300")
    check(output.count("cannot connect") == 1, f"the former node's tunnel is taken for a firewall: {output}")
    m[3].sh("\n".join(line for line in output.splitlines() if line.startswith("    nft ")))
    has(laptop(replace), "3 nodes, 3 voters: the cluster tolerates one node failure")
    serves_hello(4)


def machines_with_only_public_addresses_get_the_static_binary():
    static = pathlib.Path(PACKAGE.removesuffix(".deb").replace("flotilla_", "flotilla-static_"))
    if not static.exists():
        return "there is no static binary beside the package"
    for number in (5, 6):
        site.boot(number).sh(f"ip address del 10.0.0.{number}/24 dev eth0")
    site.laptop.write(f"dist/{static.name}", static.read_bytes())
    site.laptop.write(f"dist/flotilla_9_{static.name.rpartition('_')[2]}.deb", "!<arch>\nThis package fits no machine.")
    has(laptop(f"flotilla cluster up {ACME} --no-runtimes --from dist ann@m5 root@m6"), "A 2-node cluster")
    check("Upgrading" not in laptop("flotilla cluster upgrade --from dist"), "the same binary was installed again")


def the_ports_of_services_are_open_to_members_only():
    def connects(source, port):
        return "open" in source.sh(f"timeout 3 bash -c ': </dev/tcp/m1/{port}' && echo open", None)

    for number in (1, 2, 3):
        site.boot(number).sh(f"ip address del 10.0.0.{number}/24 dev eth0")
    m[1].sh("echo 'Port 22\nPort 22222' >/etc/ssh/sshd_config.d/port.conf; systemctl restart ssh")
    laptop(f"flotilla cluster up {ACME} --no-runtimes root@m1:22222")
    port = 20001
    m[1].sh(f"systemd-run --uid ann python3 -m http.server {port}; until ss -ltn | grep -q :{port}; do sleep 0.1; done")
    check(connects(site.laptop, 22222) and not connects(site.laptop, port), "only the service's port is closed")
    laptop("flotilla cluster up --no-runtimes root@m1:22222 root@m2")
    check(connects(m[2], port) and not connects(m[3], port), "only the new member is allowed")
    laptop("flotilla deploy -", given=HELLO)
    serves_hello(2)
    m[3].install(PACKAGE)
    m[3].sh(f"apt-get install -qy --no-install-recommends nftables {' '.join(TUNNEL)}")  # the members accept no clear text
    m[3].sh("ip link add probe type wireguard && ip link delete probe || systemctl enable --now flotilla-wireguard")
    m[3].sh(f"flotilla join {m[1].public} --secret-file -", given=m[1].sh("cat /etc/flotilla/secret"))
    wait_until("a member that has joined by hand is allowed", lambda: connects(m[3], port), 60, 1)
    laptop("flotilla members remove 3 --yes")
    wait_until("a removed member is rejected", lambda: not connects(m[3], port), 60, 1)
    m[1].sh("systemctl stop flotilla; nft flush ruleset")
    wait_until("the router restores the rules while the node is down", lambda: not connects(site.laptop, port), 60, 1)
    m[1].sh("systemctl start flotilla")
    wait_until("the cluster has a leader again", lambda: "done" in laptop("flotilla kv put x 1 && echo done", None), 60, 1)
    laptop("flotilla cluster up --no-runtimes --open-service-ports")
    check(connects(site.laptop, port), "the firewall is removed")


def a_released_cluster_is_not_upgraded_while_a_member_is_down():
    for number in (1, 2, 3):
        site.boot(number).install(RELEASED)
    m[1].sh("flotilla invite --peer-listen 10.0.0.1; flotilla kv put old 1; flotilla deploy - --no-watch", given=HELLO)
    for number in (2, 3):
        m[number].sh("flotilla join 10.0.0.1 --secret-file -", given=m[1].sh("cat /etc/flotilla/secret"))
    m[3].sh("systemctl stop flotilla")
    has(laptop("flotilla cluster upgrade root@m1 root@m2 root@m3 --timeout 5s", 1), "nothing was changed")
    m[3].sh("systemctl start flotilla")


def an_upgrade_stops_at_the_first_problem_and_resumes():
    site.laptop.write("new.deb", pathlib.Path(PACKAGE).read_bytes())
    m[2].sh("echo 'unknown-key: 1' >>/etc/flotilla/flotilla.yaml")
    has(laptop("flotilla cluster upgrade root@m2 root@m1 root@m3 --from new.deb", 1), "has not taken over", "root@m2: not upgraded; serving")
    m[2].sh("sed -i /unknown-key/d /etc/flotilla/flotilla.yaml")
    output = laptop("flotilla cluster upgrade root@m1 root@m2 root@m3 --from new.deb")
    print("".join(f"# {line}\n" for line in output.splitlines()), end="")
    has(output, "still at feature version 5 of 6", "members level --raise")


def a_cluster_that_was_made_by_hand_is_secured_from_one_of_its_machines():
    m[1].sh("install -m 600 /dev/stdin .ssh/id_ed25519; rm .ssh/authorized_keys; echo 'StrictHostKeyChecking accept-new' >.ssh/config",
            given=laptop("cat .ssh/id_ed25519"))
    command = f"flotilla cluster up {ACME} --no-runtimes root@m1 root@m2 root@m3"
    m[1].sh("flotilla members level --raise")
    has(m[1].sh(command, 1), "Clients without a token are denied", "--yes")
    m[2].sh("flotilla kv get old")
    m[1].sh(f"{command} --yes; flotilla kv get old")
    m[2].sh("! flotilla kv get old")
    serves_hello(2)
    output = m[1].sh("flotilla cluster upgrade")
    check("Upgrading" not in output and "at feature version 6" in output, output)


STORIES = {
    "fresh": [a_firewall_stops_the_command_and_its_advice_opens_the_ports, an_interrupted_run_is_resumed_at_every_step,
              the_cluster_is_secured_and_ready_for_a_deployment, a_second_run_changes_nothing,
              another_user_gets_a_context_through_aliases_sudo_and_a_jump_host, off_site_backups_are_scheduled,
              a_machine_with_other_data_is_rejected_and_an_empty_one_is_added, a_running_machine_is_removed,
              a_machine_that_was_installed_again_replaces_itself],
    "static": [machines_with_only_public_addresses_get_the_static_binary],
    "firewall": [the_ports_of_services_are_open_to_members_only],
    "released": [a_released_cluster_is_not_upgraded_while_a_member_is_down, an_upgrade_stops_at_the_first_problem_and_resumes,
                 a_cluster_that_was_made_by_hand_is_secured_from_one_of_its_machines],
}

if __name__ == "__main__":
    with site:
        sys.exit(rig.run_cases([case for name in CHOSEN or STORIES for case in STORIES[name]]))
