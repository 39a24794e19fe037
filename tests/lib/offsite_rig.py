"""Installed machines that share one SFTP repository, for the tests of off-site backups.

Each machine reaches the repository through an SFTP server on its own loopback address. The files are outside all machines.
"""

import concurrent.futures
import json
import os
import shutil
import signal

from installed import InstalledMachine
from machines import run
from rig import check, wait_until

SFTP_PORT = 2022
SSHD = "/usr/sbin/sshd"
# The default key exchange takes ssh more than 0.1 s of CPU time for each connection.
SSHD_CONFIG = """ListenAddress 127.0.0.1:{port}
KexAlgorithms curve25519-sha256
HostKey {vault}/host
AuthorizedKeysFile {vault}/client.pub
AuthenticationMethods publickey
StrictModes no
DisableForwarding yes
PidFile none
Subsystem sftp internal-sftp
ForceCommand internal-sftp -d {vault}/files
"""
LOCATION = f"sftp://root@127.0.0.1:{SFTP_PORT}/repository"
KEY = "/var/lib/home/backup.key"


def missing_requirement():
    missing = [name for name in ("restic", SSHD, "ssh", "ssh-keygen") if not shutil.which(name)]
    return f"needs root and {missing}" if missing or os.geteuid() != 0 else None


def expect(text, *parts):
    for part in parts:
        check(part in text, f"missing {part!r} in:\n{text}")


class Site(InstalledMachine):
    token = ""
    sftp = None

    def flotilla(self, line, expected=0, given=""):
        return self.sh(f"FLOTILLA_TOKEN={self.token} flotilla {line}", expected, given)

    def api(self, path):
        answer = self.request("GET", path, headers=[f"X-Consul-Token: {self.token}"])
        return answer.json() if answer.status == 200 else {}

    def serve_repository(self):
        vault = self.home.parent / "vault"
        if not vault.exists():
            (vault / "files").mkdir(parents=True)
            for name in ("host", "client"):
                run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", vault / name)
        (vault / "sshd_config").write_text(SSHD_CONFIG.format(vault=vault, port=SFTP_PORT))
        self.sftp = self.spawn("unshare", "-m", "sh", "-c", f"mount -t tmpfs none /run && mkdir /run/sshd && exec {SSHD} -D -f {vault}/sshd_config")
        wait_until("the SFTP server listens", lambda: self.on("ss", "-Hltn", f"sport = {SFTP_PORT}"), 60, 0.05)

    def create_repository(self):
        """Returns the contents of the repository file."""
        vault = self.home.parent / "vault"
        shutil.copy(vault / "client", self.lib / "home/ssh-key")
        (self.lib / "home/hosts").write_text(f"[127.0.0.1]:{SFTP_PORT} {(vault / 'host.pub').read_text()}")
        expect(self.flotilla(f"offsite init {KEY} {LOCATION} --ssh-key ssh-key --known-hosts hosts"), "KEEP A COPY")
        return (self.lib / "home/backup.key").read_text()

    def take_scheduled_backup(self, flags=""):
        """Returns the status after the backup that scheduling starts."""
        def result():
            status = self.api("/v1/flotilla/offsite")
            return status and status["started"] != before and status["node_id"] == 0 and status

        before = wait_until("the status is readable", lambda: self.api("/v1/flotilla/offsite"), 60, 0.1)["started"]
        self.flotilla(f"offsite schedule {KEY} --cron @yearly {flags}")
        return wait_until("the backup ends", result, 600, 0.2)

    def join(self, member):
        secret = (member.etc / "flotilla/secret").read_text()
        self.sh(f"flotilla join {member.address} --secret-file -", given=secret)

    def restore(self, key, others):
        """Runs the one restore command here, and joins the other machines when it says so. Returns its output."""
        output = self.lib / "home/output"
        (self.lib / "home/backup.key").write_text(key)
        output.write_text("")
        with concurrent.futures.ThreadPoolExecutor(1 + len(others)) as pool:
            command = pool.submit(self.sh, f"flotilla offsite restore {KEY} --nodes {1 + len(others)} --peer-listen {self.address} --wait 3m "
                                           ">output 2>&1 || { cat output; false; }", limit_s=1200)
            wait_until("machines may join", lambda: command.done() or "Join the other machines" in output.read_text(), 600, 0.1)
            joins = [] if command.done() else [pool.submit(other.join, self) for other in others]
            for task in (*joins, command):
                task.result()
        return output.read_text()

    def destroy(self):
        self.on("ip", "link", "set", "eth0", "down")
        self.end_processes()
        for name in ("flotilla", "flotilla-services", "home"):
            shutil.rmtree(self.lib / name, ignore_errors=True)
        (self.etc / "flotilla/secret").unlink()

    def stop(self, how=signal.SIGTERM):
        if self.sftp is not None:
            self.sftp.kill()
            self.sftp.wait()
        super().stop(how)


def form_cluster(sites):
    first = sites[0]
    wait_until("the first node leads", lambda: first.api("/v1/flotilla/status").get("known_leader"), 60, 0.1)
    first.sh(f"flotilla invite --peer-listen {first.address}")
    for site in sites[1:]:
        site.join(first)
    for site in sites:
        site.serve_repository()


def deploy(site, **file):
    (site.lib / "home/service.json").write_text(json.dumps({"rollout": {"steps": ["100%"], "healthy": "0s", "watch": "0s"}, **file}))
    site.flotilla("deploy service.json")
