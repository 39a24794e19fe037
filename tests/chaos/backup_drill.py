#!/usr/bin/env python3
"""Recovery drills on three machines, with real PostgreSQL, MariaDB, Redis and SQLite under writes, and only default settings.

Each backup is taken while rows and files are being added. After a recovery, each store must have the entries 1 to N with their right
contents, where N is at least the last entry that was acknowledged before the backup began.

The S3 server is `rclone serve s3` (rclone 1.65 or later). The images are the stand-ins of database_images.py.
Usage: backup_drill.py PROGRAM [CASE...]. Needs root.
"""

import contextlib
import hashlib
import pathlib
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import database_images  # noqa: E402
import rig  # noqa: E402
from child import die_with_parent  # noqa: E402
from offsite_rig import expect  # noqa: E402
from production import DOMAIN, VISITOR, Machine, Production, missing_requirement  # noqa: E402
from rig import check, wait_until  # noqa: E402

S3_PORT = 9000
S3_USER, S3_PASSWORD = "drill", "drill-password"
APPLICATION = f"""project: shop
isolated: true
name: web
dir: .
run: exec python3 -m http.server --bind "$HOST" --directory "$VOLUME_DATA/uploads" "$PORT"
route: {DOMAIN}/*
volumes: [data]
"""
CLIENTS = """set -e
postgres() { psql -XAtq -F ' ' -v ON_ERROR_STOP=1 -c "$1" "$PG_URL"; }
maria() { mariadb --no-defaults -N -h "$MARIA_HOST" -P "$MARIA_PORT" -u app -p"$password" -e "$1" app; }
redis() { redis-cli -e --no-auth-warning -u "$REDIS_URL" "$@"; }
sqlite() { sqlite3 -cmd '.timeout 30000' -separator ' ' app.db "$1"; }
password=${MARIA_URL#*//app:}
password=${password%%@*}
cd "$VOLUME_DATA"
"""
# Prints the number of each entry that all stores have acknowledged.
WRITE = """
for database in postgres maria sqlite; do $database 'CREATE TABLE entries (n integer PRIMARY KEY, digest text)'; done
sqlite 'PRAGMA journal_mode = WAL' >/dev/null
mkdir -p uploads
n=0
until [ -e stop ]; do
    n=$((n + 1))
    digest=$(printf $n | md5sum | cut -c 1-32)
    for database in postgres maria sqlite; do $database "INSERT INTO entries VALUES ($n, '$digest')"; done
    redis rpush entries "$n $digest" >/dev/null
    echo "$n $digest" >upload && mv upload uploads/$n
    echo $n
done
"""
SELECT = "'SELECT n, digest FROM entries ORDER BY n'"
READ = {"pg": f"postgres {SELECT}", "maria": f"maria {SELECT}", "cache": "redis lrange entries 0 -1",
        "sqlite": f"test \"$(sqlite 'PRAGMA integrity_check')\" = ok; sqlite {SELECT}", "uploads": "cat uploads/* | sort -n"}


def has_s3_server() -> bool:
    return bool(shutil.which("rclone")) and b"--auth-key" in subprocess.run(["rclone", "serve", "s3", "--help"], capture_output=True, check=False).stdout


@contextlib.contextmanager
def s3_server() -> Iterator[None]:
    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((VISITOR, S3_PORT)) == 0

    command = ["rclone", "serve", "s3", "--quiet", "--addr", f"{VISITOR}:{S3_PORT}", "--auth-key", f"{S3_USER},{S3_PASSWORD}"]
    with tempfile.TemporaryDirectory() as directory, subprocess.Popen([*command, directory], stdout=subprocess.DEVNULL, preexec_fn=die_with_parent) as server:
        try:
            wait_until("the S3 server listens", listens, 120, 0.1)
            yield
        finally:
            server.kill()


def shell(site: Production, script: str) -> str:
    return site.flotilla("exec", "web", "--", "sh", given=CLIENTS + script)


def deploy_shop(site: Production) -> None:
    site.operator.write("shop/flotilla.yaml", APPLICATION)
    site.operator.sh("cd shop && flotilla add postgres pg && flotilla add mariadb maria && flotilla add redis cache")
    with tempfile.TemporaryDirectory() as images:
        site.operator.write("shop/flotilla.yaml", database_images.replace_images(site.operator.run("cat", "shop/flotilla.yaml"), pathlib.Path(images)))
        site.flotilla("deploy", "shop")


def back_up_under_writes(site: Production) -> int:
    """Returns the last entry that was acknowledged before the backup began."""
    command = site.operator.command("flotilla", "exec", "web", "--", "sh", "-c", CLIENTS + WRITE)
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, preexec_fn=die_with_parent) as writer:
        assert writer.stdout
        acknowledged = 20
        check(f"{acknowledged}\n" in writer.stdout, "the writer has failed")
        try:
            output = site.flotilla("backups", "now")
        finally:
            shell(site, "touch stop")
        check("not safe" not in output, output)
        check(int(writer.stdout.read().split()[-1]) > acknowledged and writer.wait() == 0, "the writes have ended during the backup")
    return acknowledged


def count_entries(site: Production, acknowledged: int) -> dict[str, int]:
    """Compares the entries of each store with those that were written."""
    counts = {}
    for store, script in READ.items():
        # After the loss of a machine, commands warn that the context still names it.
        found = [line.split() for line in shell(site, script).splitlines() if "the cluster's members have changed" not in line]
        written = [[str(n), hashlib.md5(str(n).encode()).hexdigest()] for n in range(1, max(len(found), acknowledged) + 1)]
        check(found == written, f"{store} has other entries than the first {len(written)}: {found}")
        counts[store] = len(found)
    print(f"# entries: {counts}", flush=True)
    return counts


def volumes(site: Production) -> list[Any]:
    return list(site.leader().api("/v1/fleet/volumes")["volumes"])


def one_command_recovers_from_a_dropped_table_or_a_lost_machine() -> None:
    with Production() as site:
        deploy_shop(site)
        acknowledged = back_up_under_writes(site)
        for service, damage in (("pg", "postgres 'DROP TABLE entries'"), ("maria", "maria 'DROP TABLE entries'"), ("cache", "redis flushall"),
                                ("web", "sqlite 'DROP TABLE entries'; rm uploads/1")):
            shell(site, damage)
            site.flotilla("backups", "restore", service, "--yes")
        counts = count_entries(site, acknowledged)

        # The volumes are on different nodes, and their backups in different repositories.
        shell(site, "postgres 'DROP TABLE entries'; maria 'DROP TABLE entries'; redis flushall; rm -r uploads/*")
        site.flotilla("backups", "restore", "shop", "--yes")
        check(count_entries(site, acknowledged) == counts, "the restore of the project has other entries")

        lost = volumes(site)[0]
        for volume in volumes(site):
            if volume["node"] != lost["node"]:
                site.flotilla("volume", "move", volume["name"], lost["node"], "--yes")
        wait_until("the cluster has copied all volumes to another machine", lambda: all(
            volume["backup"]["state"] == "separate" for volume in volumes(site)) and not site.json("offsite", "status")["node_id"], 900, 1)
        site.machine_of(lost["node_id"]).power_off()
        wait_until("the volumes are unreachable", lambda: any(volume["state"] == "node_unreachable" for volume in volumes(site)), 120, 0.5)
        site.flotilla("backups", "restore", "--lost", "--yes", "--old-machine-is-off")
        check(count_entries(site, acknowledged) == counts, "the lost machine's volumes have other entries")


def protections(site: Production) -> Mapping[str, Any]:
    return {"ca": site.flotilla("cluster", "ca"), "settings": {row["name"]: row["value"] for row in site.json("settings", "ls")},
            "gateway": site.json("gateway"), "certificate": wait_until("a certificate", lambda: site.certificate_serial(DOMAIN), 120, 0.5),
            "schedule": [site.json("offsite", "status")[key] for key in ("repository", "schedule", "keep")]}


def interrupt(site: Production, command: list[str], line: str) -> None:
    """Runs a command on the operator's computer, and kills it when it prints the line."""
    with subprocess.Popen(site.operator.command("sh", "-c", 'echo $$ >pid; exec "$@"', "sh", *command), stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, text=True, preexec_fn=die_with_parent) as process:
        check(any(line in printed for printed in process.stdout or []), f"the command has not printed {line!r}")
        site.operator.sh("kill -9 $(cat pid)")


def check_secured(site: Production, machine: Machine, token: str) -> None:
    check(machine.request("GET", "/v1/flotilla/members", headers={"X-Consul-Token": token}).status == 200, "the old token is not valid")
    check(machine.request("GET", "/v1/flotilla/members", headers={"X-Consul-Token": ""}).status == 403, "the API is not private")
    check(not machine.status()["not_isolated"], "the services are not isolated")
    expect(machine.run("nft", "list", "chains", "inet"), "chain firewall")
    check(site.visit(f"https://{DOMAIN}/1", machine).text().startswith("1 "), "the gateway does not serve the upload")


def one_command_recovers_from_the_loss_of_all_machines() -> None:
    with Production(up=False) as site, s3_server():
        site.operator.run("env", f"AWS_ACCESS_KEY_ID={S3_USER}", f"AWS_SECRET_ACCESS_KEY={S3_PASSWORD}", "flotilla", "cluster", "up",
                          *(machine.destination for machine in site.machines), "--from", "/usr/local/bin/flotilla", "--acme-directory",
                          site.pebble.directory, "--acme-ca", "acme-ca.pem", "--backup", f"s3:http://{VISITOR}:{S3_PORT}/backups")
        site.operator.sh("rm /usr/bin/restic && cp .config/flotilla/backup-*.key backup.key")
        deploy_shop(site)
        site.flotilla("queue", "add", "ORDERS", "orders.>")
        site.flotilla("queue", "publish", "orders.new", "first order")
        acknowledged = back_up_under_writes(site)
        before, token = protections(site), site.context()["token"]
        nodes = {volume["name"]: volume["node"] for volume in volumes(site)}

        for machine in site.machines:
            machine.power_off()
        new = [site.add_machine() for _ in range(3)]
        site.point_domain(DOMAIN, *new)
        # Two of the machines are an empty cluster, and the first one is not its founder.
        site.cluster_up(new[1], new[0])
        site.operator.run("rm", "-r", ".config/flotilla", "shop")
        restore = ["flotilla", "cluster", "up", *(machine.destination for machine in new), "--from", "/usr/local/bin/flotilla", "--restore",
                   "backup.key", "--yes"]
        expect(site.operator.run(*restore, "--backup", "00000000", expected=1), "backup 00000000 is missing", "complete")
        interrupt(site, restore, "Joining root@m6")
        print(site.operator.run(*restore))

        counts = count_entries(site, acknowledged)
        check(protections(site) == before, f"{protections(site)} differs from {before}")
        check({volume["name"]: volume["node"] for volume in volumes(site)} == nodes, "the volumes are spread differently")
        expect(site.flotilla("queue", "peek", "ORDERS"), "first order")
        for machine in new:
            check_secured(site, machine, token)
        shell(site, "postgres 'DROP TABLE entries'")
        site.flotilla("backups", "restore", "pg", "--yes")
        check(count_entries(site, acknowledged) == counts, "the second restore has other entries")


if __name__ == "__main__":
    CASES = [one_command_recovers_from_a_dropped_table_or_a_lost_machine, one_command_recovers_from_the_loss_of_all_machines]
    if reason := missing_requirement() or (None if has_s3_server() else "needs rclone 1.65 or later"):
        sys.exit(rig.skip_all(reason))
    sys.exit(rig.run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
