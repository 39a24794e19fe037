#!/usr/bin/env python3
"""`flotilla cluster upgrade` replaces the processes of a release, under systemd. production_upgrade_test.py PROGRAM [--fourth].

The cases are the stages of one upgrade, so each depends on those before it. The release is the latest, or with --fourth
the last one without the tunnel.
"""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import released  # noqa: E402
import rig  # noqa: E402
from assertions import equal, has  # noqa: E402
from machines import PROGRAM  # noqa: E402
from production import Machine, Production, run_cases  # noqa: E402
from rig import check, wait_until  # noqa: E402

VERSION = released.FOURTH if "--fourth" in sys.argv else released.LATEST
BINARY = "/usr/local/bin/flotilla"
# Prints the name of each process of Flotilla, its control group, and whether it runs the server's binary.
PROCESSES = """server=$(systemctl show -p MainPID --value flotilla)
for pid in $(pgrep '^flotilla'); do
    [ /proc/$pid/exe -ef /proc/$server/exe ] && age=new || age=old
    echo "$(cat /proc/$pid/comm) $age $(sed -n 's/^0:://p' /proc/$pid/cgroup)"
done 2>/dev/null"""


def processes(machine: Machine) -> list[list[str]]:
    return [row for line in machine.sh(PROCESSES, expected=None).splitlines() if len(row := line.split()) == 3]


def instance_pids() -> list[int]:
    return sorted(one["pid"] for name in ("store", "shop") for one in site.leader().api(f"/v1/fleet/services/{name}")["instances"])


def check_notes_of_feature_version_4() -> None:
    notes = " ".join(site.flotilla("cluster", "upgrade", "--dry-run").split())
    has(notes, "at feature version 4", "run flotilla cluster up --encrypt", "only with --keep", "nothing was changed")
    for text in ("schedules no backups", "guard_lifted", "--metrics-disk", "`", "]("):  # no volumes, no guards, no older version, no Markdown
        check(text not in notes, notes)
    # Without the context's token, the command cannot tell what the cluster uses.
    has(" ".join(site.flotilla("cluster", "upgrade", "--dry-run", "root@m1").split()), "schedules no backups", "guard_lifted")


def services_keep_running_and_only_their_shims_stay_old() -> None:
    site.deploy("store")
    site.deploy("shop", scale=3, needs=["store"])
    has_pool = VERSION == released.LATEST
    if has_pool:  # its connection keeps the router of the last machine busy
        site.deploy("pool", run="exec bash -c 'exec sleep infinity <>/dev/tcp/$STORE_HOST/$STORE_PORT'", listen="none", needs=["store"],
                    place={"require": f"node={site.machines[-1].status()['node']['name']}"})
    before = instance_pids()
    site.operator.run("rm", BINARY)
    site.operator.write(BINARY, pathlib.Path(PROGRAM).read_bytes(), 0o755)
    if VERSION == released.FOURTH:
        check_notes_of_feature_version_4()
    has(site.flotilla("cluster", "upgrade", "--dry-run"), "nothing was changed")
    check(site.leader().status()["level"]["newest"] == released.LEVELS[VERSION], "the dry run has upgraded a node")
    first = site.machines[0]
    first.run("mv", "/usr/sbin/iptables-legacy", "/var/lib")
    first.write("/usr/local/bin/apt-cache", "#!/bin/sh\nprintf '%s:\\n  Candidate: 1\\n' $2\n", 0o755)
    first.write("/usr/local/bin/apt-get", '#!/bin/sh\necho "$@" >>/var/lib/apt-calls\n'
                'case "$*" in *install*iptables) mv /var/lib/iptables-legacy /usr/sbin ;; esac\n', 0o755)
    checks, _, output = site.flotilla("cluster", "upgrade", "--from", BINARY).partition("Uploading")
    has(checks, "Upgrade notes")
    has(first.run("cat", "/var/lib/apt-calls"), "--no-install-recommends iptables")
    check("restart" not in output and instance_pids() == before, output)
    for machine in site.machines[:-1] if has_pool else site.machines:
        def only_shims_are_old(machine: Machine = machine) -> bool:
            rows = processes(machine)
            return {name for name, age, _ in rows if age == "old"} <= {"flotilla-shim"} and ["flotilla-router", "new"] in [row[:2] for row in rows]

        wait_until(f"{machine.name} has replaced its processes", only_shims_are_old, 90, 0.5)
        groups = {group for name, _, group in processes(machine) if name in ("flotilla", "flotilla-spawne")}
        check(len(groups) == 1, f"the spawner is not in the server's control group: {groups}")


def new_instances_are_isolated_and_have_new_shims() -> None:
    output = site.deploy("later", scale=3, needs=["store"])
    check("isolated" not in output, output)
    check(["flotilla-shim", "new"] in [row[:2] for machine in site.machines for row in processes(machine)], f"no shim is new: {processes(site.machines[0])}")


def an_upgrade_from_a_shell_keeps_the_spawner_in_the_sandbox() -> None:
    machine = site.machines[0]
    before = machine.sh("pgrep -x flotilla-spawne").strip()
    machine.run("flotilla", "upgrade", "--data", "/var/lib/flotilla")
    spawner = machine.sh("pgrep -nx flotilla-spawne").strip()
    check(spawner != before and "Seccomp:\t2" in machine.run("cat", f"/proc/{spawner}/status"), "the spawner has no system call filter")
    check("INVOCATION_ID=" in machine.sh(f"tr '\\0' '\\n' </proc/{spawner}/environ"), "systemd has not started the spawner")


def a_machine_that_joins_before_the_feature_version_rises_gets_the_old_firewall() -> None:
    spare = site.add_machine()
    site.cluster_up(*site.machines, "--no-firewall-check")
    spare.sh("systemctl is-active flotilla-firewall && ! grep '^firewall' /etc/flotilla/flotilla.yaml")
    has(spare.run("nft", "list", "table", "inet", "flotilla-firewall"), f"saddr {site.machines[0].private} ")
    has(site.cluster_up("--encrypt", "--no-firewall-check", expected=1), "requires feature version 5")


def the_cluster_switches_to_the_tunnel_and_its_own_firewall_without_a_restart() -> None:
    before = instance_pids()
    site.flotilla("members", "level", "--raise")
    wait_until("all nodes have the version", lambda: all(machine.status()["level"]["level"] >= 5 for machine in site.machines))
    site.cluster_up("--encrypt", "--no-firewall-check")
    for machine in site.machines:
        machine.sh("! systemctl is-active flotilla-firewall && grep '^firewall: .*service-ports' /etc/flotilla/flotilla.yaml")
        check("flotilla-firewall" not in machine.run("nft", "list", "tables"), f"{machine} has the old rules")
    for instance in site.leader().api("/v1/fleet/services/shop")["instances"]:
        output = site.flotilla("exec", instance["id"], "--", "sh", "-c", 'curl -sS "$STORE_URL/" "http://$STORE_HOST:$STORE_PORT/"')
        check(output.count("store-") == 2, output)
    check(instance_pids() == before, "an instance has restarted")


def cluster_up_still_replaces_the_alert_receiver() -> None:
    site.flotilla("cluster", "up", "--alerts", site.webhook.url("/rotated"), "--no-firewall-check")
    site.flotilla("receivers", "test", "default")
    check(site.webhook.bodies("/rotated"), "the receiver has its earlier URL")
    has(site.flotilla("cluster", "upgrade", "--dry-run"), "no upgrade notes")


def the_feature_version_rises_without_a_restart() -> None:
    def routers() -> list[str]:
        return [age for name, age, _ in processes(site.machines[-1]) if name == "flotilla-router"]

    equal(routers(), ["old"])
    before = instance_pids()
    site.flotilla("members", "level", "--raise")
    wait_until("all nodes have the version", lambda: all(machine.status()["level"]["level"] == released.NEWEST for machine in site.machines))
    wait_until("the busy router, which has no backstop, is replaced", lambda: routers() == ["new"], 90, 0.5)
    for instance in site.leader().api("/v1/fleet/services/shop")["instances"]:
        has(site.flotilla("exec", instance["id"], "--", "sh", "-c", 'curl -sS "$STORE_URL/"'), "store-")
    check(instance_pids() == before, "an instance has restarted")


CASES = [services_keep_running_and_only_their_shims_stay_old, new_instances_are_isolated_and_have_new_shims,
         an_upgrade_from_a_shell_keeps_the_spawner_in_the_sandbox]

if __name__ == "__main__":
    if (old := released.program(VERSION)) is None:
        sys.exit(rig.skip_all(released.why_missing()))
    if VERSION == released.FOURTH:
        sys.argv.remove("--fourth")
        CASES += [a_machine_that_joins_before_the_feature_version_rises_gets_the_old_firewall,
                  the_cluster_switches_to_the_tunnel_and_its_own_firewall_without_a_restart, cluster_up_still_replaces_the_alert_receiver]
    else:
        CASES += [the_feature_version_rises_without_a_restart]
    site = Production(program=old)
    sys.exit(run_cases(site, CASES))
