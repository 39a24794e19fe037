"""Three machines as `flotilla cluster up` leaves them, an operator's computer, and a visitor on the public network.

    with Production() as site:
        site.deploy("shop", scale=3, route="shop.example/*")
        site.leader().power_off()
        site.flotilla("status")
        site.visit("https://shop.example/")

The fixture runs the real command from the operator's computer, over ssh, against machines that boot systemd in namespaces
(production_boot.sh). It contains no copy of that command's steps or of the units.

The machine mN has the public address 203.0.113.N on eth0, and the private address 10.0.0.N on eth1. While the `with` statement
lasts, the test's thread, and the threads and processes that it starts, are the visitor: they are on the public network only, at
203.0.113.254. The name server, the ACME server and the alert receiver listen there. Neither network has a route to any other.

The program under test is the first argument of the script. Needs root. Standard library only.
"""

import concurrent.futures
import contextlib
import dataclasses
import http.client
import json
import os
import pathlib
import shlex
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import urllib.parse
import uuid
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal

import crashes
import rig
from child import LIBC, die_with_parent, has_sanitizer
from fleet_rig import AT_ONCE, SERVICE
from machines import PROGRAM, run
from nameserver import NameServer
from pebble import Pebble
from rig import Answer, Failure, check, wait_until
from wall_clock import WallClock
from webhook import Webhook

SOURCE = pathlib.Path(__file__).resolve().parents[2]
BOOT = pathlib.Path(__file__).with_name("production_boot.sh")
VISITOR = "203.0.113.254"
OPERATOR_NUMBER = 100
DOMAIN = "shop.example"  # resolves to the first three machines
ALERTS_PATH = "/alerts"  # of the receiver `default`, at Production.webhook
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
TOOLS = ("/usr/lib/systemd/systemd", "/usr/sbin/sshd", "ssh", "nft", "iptables-legacy", "pebble", "restic", "wg", "wireguard-go")
OFFSITE_FLAGS = ("--backup", "sftp:root@operator:vault", "--backup-ssh-key", ".ssh/id_ed25519", "--backup-known-hosts", ".ssh/known_hosts")
CLONE_NEWNET = 0x40000000
X509_V_FLAG_NO_CHECK_TIME = 0x200000
COMMAND_LIMIT_S = 300

# systemd restarts a server that has failed, which would hide the failure from the test.
REPORT_FAILED_EXIT = ("""ExecStopPost=/bin/sh -c '[ "$$SERVICE_RESULT" != exit-code ] || """
                      f"""echo "the server of %H exited with status $$EXIT_STATUS" >>"$${crashes.VARIABLE}"'\n""")
# Holds the file system with the machines' disks. When the test ends in any way, it kills the machines and removes their traces.
JANITOR = """set -e
mkdir "$1/disks" "$2"
if [ "$3" = memory ]; then mount -t tmpfs -o mode=755 tmpfs "$1/disks"; else mount --bind "$1/disks" "$1/disks"; fi
echo ready
read -r _ || true
echo 1 >"$2/cgroup.kill"
until find "$2" -depth -type d -delete 2>/dev/null; do sleep 0.05; done
umount --lazy "$1/disks"
rm -r "$1"
"""
# A preloaded library cannot change the clock of a Go program.
RESTIC_WITH_CLOCK = """#!/bin/sh
if [ "$1" = backup ] || [ "$2" = backup ]; then
    set -- "--time=$(date --date="$(od -An -td8 {file}) seconds" '+%F %T.%N')" "$@"
fi
exec /usr/bin/restic "$@"
"""
# The default key exchange takes ssh more than 0.1 s of CPU time for each connection.
SSHD_CONFIG = "HostKey /etc/ssh/host-key\nKexAlgorithms curve25519-sha256\nSubsystem sftp internal-sftp\n"
SSH_UNIT = "[Service]\nType=notify\nExecStart=/usr/sbin/sshd -D\nKillMode=process\n"


def missing_requirement() -> str | None:
    """Returns why the fixture cannot run on this computer, or None."""
    if os.geteuid() != 0 or subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, check=False).returncode != 0:
        return "needs root, and the right to create namespaces"
    missing = [tool for tool in TOOLS if not shutil.which(tool, path=PATH)]
    return f"needs {', '.join(missing)}" if missing else None


def passed_environment() -> dict[str, str]:
    """The test's variables that every process on the machines gets."""
    return {name: value for name, value in os.environ.items()
            if name in crashes.environment()
            or (name.startswith("FLOTILLA_") and name not in ("FLOTILLA_ADDR", "FLOTILLA_CONTEXT", "FLOTILLA_TOKEN"))}


def own_cgroup() -> pathlib.Path:
    mount_point = run("findmnt", "--noheadings", "--types", "cgroup2", "--output", "TARGET").split()[0]
    line = next(line for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines() if line.startswith("0::"))
    return pathlib.Path(mount_point + line.removeprefix("0::"))


def exchange(stream: socket.socket, method: str, url: str, body: bytes | None, headers: Mapping[str, str]) -> Answer:
    parts = urllib.parse.urlsplit(url)
    with contextlib.closing(http.client.HTTPConnection(parts.netloc)) as connection:
        connection.sock = stream
        connection.request(method, url.removeprefix(f"{parts.scheme}://{parts.netloc}") or "/", body, dict(headers))
        response = connection.getresponse()
        return Answer(response.status, dict(response.getheaders()), response.read())


@dataclasses.dataclass(frozen=True)
class Process:
    pid: int  # as the test sees it
    name: str
    command: str


class Machine:
    """A computer with systemd and sshd. Its disk survives power_off(). `private` is None if it has only a public address."""

    def __init__(self, site: "Production", name: str, number: int, has_private_address: bool) -> None:
        self.site, self.name, self.number = site, name, number
        self.public = f"203.0.113.{number}"
        self.private = f"10.0.0.{number}" if has_private_address else None
        self.destination = f"root@{name}"  # for ssh and `cluster up`
        self.disk = site.disks / name  # for a program that runs with Production.at_disks
        self.root = site.files / name / "root"  # for the test, also while the machine is off; without /etc and /usr
        self._unshare: subprocess.Popen[str] | None = None
        self.init_pid = 0

    def __repr__(self) -> str:
        return self.name

    @property
    def is_on(self) -> bool:
        return self._unshare is not None

    def _networks(self) -> list[tuple[str, str]]:
        return [("public", self.public)] + ([("private", self.private)] if self.private else [])

    def boot(self) -> None:
        """Returns when systemd has started the enabled units. Production.wait_healthy waits for the node."""
        self.power_on()
        self.wait_booted()

    def power_on(self) -> None:
        check(not self.is_on, f"{self.name} is already on")
        self.cgroup = self.site.cgroup / f"{self.name}-{uuid.uuid4().hex[:8]}"
        self._unshare = subprocess.Popen(
            [*self.site.at_disks, "unshare", "--mount", "--net", "--pid", "--ipc", "--uts", "--kill-child", "sh", str(BOOT), str(self.disk),
             str(self.cgroup), str(SOURCE), tempfile.gettempdir(), str(self.site.systems.get(self.name, ""))],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env={"PATH": PATH}, start_new_session=True)

    def wait_booted(self) -> None:
        process = self._unshare
        assert process and process.stdin and process.stdout
        line = process.stdout.readline()
        if line != "ready\n":
            raise Failure(f"{self.name} does not boot: {line}{process.communicate()[0]}")
        self.init_pid = int(pathlib.Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())
        script = "ip link set lo up\n"
        for index, (network, address) in enumerate(self._networks()):
            run("ip", "link", "add", f"{network}{self.number}", "up", "master", network, "type", "veth",
                "peer", "name", f"eth{index}", "address", f"02:00:00:00:{index:02x}:{self.number:02x}", "netns", self.init_pid)
            script += f"ip address add {address}/24 dev eth{index}; ip link set eth{index} up\n"
        self.sh(f"{script}ip route add default via {VISITOR}")
        print(file=process.stdin, flush=True)
        wait_until(f"systemd runs on {self.name}", pathlib.Path(f"/proc/{self.init_pid}/root/run/systemd/private").exists, 60)
        self.sh("systemctl is-system-running --wait || systemctl --failed; systemctl is-active ssh.service")

    def power_off(self) -> None:
        """Cuts the power: no process shuts down, and no connection is closed."""
        if self._unshare is None:
            return
        for network, _ in self._networks():
            run("ip", "link", "delete", f"{network}{self.number}", expected=None)
        if self.init_pid and self._unshare.poll() is None:
            os.kill(self.init_pid, signal.SIGKILL)
        self._unshare.communicate(timeout=COMMAND_LIMIT_S)
        self._unshare, self.init_pid = None, 0

    def shut_down(self) -> None:
        """Lets systemd stop all units, and then turns the machine off."""
        assert self._unshare
        os.kill(self.init_pid, signal.SIGRTMIN + 4)  # starts poweroff.target
        self._unshare.wait(COMMAND_LIMIT_S)
        self.power_off()

    def processes(self) -> list[Process]:
        """Returns systemd and its descendants, in the order of their IDs."""
        found = []
        for directory, _, _ in os.walk(self.cgroup):
            with contextlib.suppress(OSError):  # the control group has just been removed
                for pid in pathlib.Path(directory, "cgroup.procs").read_text().split():
                    with contextlib.suppress(OSError):  # the process has just ended
                        name, command = (pathlib.Path("/proc", pid, file).read_text(errors="replace") for file in ("comm", "cmdline"))
                        found.append(Process(int(pid), name.strip(), command.replace("\0", " ").strip()))
        return sorted(found, key=lambda process: process.pid)

    def command(self, *args: object) -> list[str]:
        """Returns a command line for subprocess that runs a program here, as root in /root."""
        check(self.is_on, f"{self.name} is off")
        variables = {"PATH": PATH, "HOME": "/root", "LANG": "C.UTF-8", **self.site.variables()}
        return ["nsenter", "--all", "--target", str(self.init_pid), "env", "--ignore-environment", "--chdir=/root",
                *(f"{name}={value}" for name, value in variables.items()), *map(str, args)]

    def run(self, *args: object, expected: int | None = 0, given: str | bytes = b"") -> str:
        """Runs a program with the input `given`. Returns its output, and then its error output. `expected=None` accepts any exit code."""
        return "".join(self._run(args, expected, given))

    def _run(self, args: Sequence[object], expected: int | None, given: str | bytes) -> tuple[str, str]:
        done = subprocess.run(self.command(*args), input=given.encode() if isinstance(given, str) else given, capture_output=True,
                              timeout=COMMAND_LIMIT_S, check=False, preexec_fn=die_with_parent)
        output, errors = done.stdout.decode(errors="replace"), done.stderr.decode(errors="replace")
        check(expected in (None, done.returncode),
              f"{self.name}: {shlex.join(map(str, args))}: exit code {done.returncode}: {(output + errors)[-4000:]}")
        return output, errors

    def json(self, *args: object) -> Any:
        """Runs a program, and parses its output."""
        return json.loads(self._run(args, 0, b"")[0])

    def sh(self, script: str, expected: int | None = 0, given: str | bytes = b"") -> str:
        """Like run(), for a script of `bash -e`."""
        return self.run("bash", "-ec", script, expected=expected, given=given)

    def write(self, path: str, content: str | bytes, mode: int = 0o644) -> None:
        """Creates or replaces a file, and its directory. A relative path begins in /root."""
        self.run("install", "-D", f"--mode={mode:o}", "/dev/stdin", path, given=content)

    def log(self, unit: str = "flotilla") -> str:
        """Returns the unit's journal of all boots. The machine may be off."""
        return str(run(*self.site.at_disks, "journalctl", "--directory", self.disk / "root/var/log/journal", "--output=cat", "--unit", unit,
                       expected=None))

    def request(self, method: str, target: str, body: bytes | None = None, headers: Mapping[str, str] | None = None) -> Answer:
        """Sends a request to this node's API, over TLS and with the operator's token."""
        context = self.site.context()
        trust = ssl.create_default_context(cadata=context["ca"])
        if self.site.clock:
            trust.verify_flags |= X509_V_FLAG_NO_CHECK_TIME
        with socket.create_connection((self.public, 8501), rig.ANSWER_S) as plain:
            return exchange(trust.wrap_socket(plain, server_hostname=self.name), method, f"https://{self.name}:8501{target}", body,
                            {"X-Consul-Token": context["token"], **(headers or {})})

    def api(self, target: str) -> Any:
        """Returns the JSON response to a GET request, which must succeed."""
        answer = self.request("GET", target)
        check(answer.status == 200, f"{self.name}: GET {target}: {answer.status} {answer.text()}")
        return answer.json()

    def status(self) -> Any:
        """Returns /v1/flotilla/status, or None while the node does not respond."""
        try:
            answer = self.request("GET", "/v1/flotilla/status")
        except (OSError, http.client.HTTPException):
            return None
        return answer.json() if answer.status == 200 else None


class PublicPebble(Pebble):
    """Pebble on the public network."""

    address = VISITOR

    def __init__(self, root: pathlib.Path, lifetime_s: int) -> None:
        self.prepare(root, {"httpPort": 80, "certificateValidityPeriod": lifetime_s})
        self.command = ["pebble", "-config", "config.json", "-dnsserver", f"{VISITOR}:53"]


class Production:
    """Use it in a `with` statement: its machines end with it.

    size                    how many machines there are at first
    private_network         False gives the machines only public addresses
    offsite                 True adds off-site backups, over SFTP to /root/vault on the operator's computer
    certificate_lifetime_s  of the certificates that Pebble issues
    settings                keys of /etc/flotilla/flotilla.yaml that every machine has before Flotilla is installed
    up                      False leaves the machines empty, for a test that calls cluster_up() itself
    program                 the binary of the operator, which cluster_up() installs; with None, the operator has none
    systems                 by a machine's name, a root of tests/package/machine, which it gets instead of this computer's programs
    storage                 "disk" keeps the machines' files in the temporary directory, so that a sync has its real cost
    disk_bytes              gives each machine a file system of its own, in memory, with this size
    clock                   the wall clock of the programs that systemd, sshd and the test start on the machines
    """

    def __init__(self, size: int = 3, *, private_network: bool = True, offsite: bool = False, certificate_lifetime_s: int = 86400,
                 settings: Mapping[str, str] | None = None, up: bool = True, program: pathlib.Path | None = PROGRAM,
                 storage: Literal["memory", "disk"] = "memory", disk_bytes: int | None = None, clock: WallClock | None = None,
                 systems: Mapping[str, pathlib.Path] | None = None) -> None:
        self.machines: list[Machine] = []  # m1 comes first; without the operator's computer
        self._size, self._has_private_network, self._has_offsite, self._runs_up = size, private_network, offsite, up
        self._certificate_lifetime_s, self._settings, self._program = certificate_lifetime_s, settings, program
        self._storage, self._disk_bytes, self.clock = storage, disk_bytes, clock
        self.systems = systems or {}
        self._context: dict[str, str] = {}
        self._stack = contextlib.ExitStack()

    def __enter__(self) -> "Production":
        try:
            self._enter_public_network()
            self._start_janitor()
            self._start_servers()
            self._create_machines()
            if self._runs_up:
                self.cluster_up(*self.machines)
                self.wait_healthy()
        except BaseException as failure:
            self.__exit__(type(failure))
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None = None, *_: object) -> None:
        with self._stack:
            if kind not in (None, SystemExit):
                self.print_logs()

    def print_logs(self, lines: int = 25) -> None:
        for machine in self.machines:
            print("".join(f"# {machine.name}: {line}\n" for line in machine.log().splitlines()[-lines:]), end="", flush=True)

    def variables(self) -> dict[str, str]:
        """Returns the environment of the programs on the machines."""
        variables = passed_environment()
        if self.clock:
            variables.update(LD_PRELOAD=str(self.clock.library), WALL_CLOCK_FILE=str(self.clock.file),
                             ASAN_OPTIONS=f"verify_asan_link_order=0:{variables['ASAN_OPTIONS']}")
        return variables

    # ---- setup

    def _enter_public_network(self) -> None:
        original = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        self._stack.callback(os.close, original)
        check(LIBC.unshare(CLONE_NEWNET) == 0, "cannot create a network namespace")
        self._stack.callback(LIBC.setns, original, CLONE_NEWNET)
        run("ip", "link", "set", "lo", "up")
        for index, network in enumerate(("public", "private")):
            run("ip", "link", "add", network, "address", f"02:00:00:00:{index:02x}:fe", "up", "type", "bridge")
        run("ip", "address", "add", f"{VISITOR}/24", "dev", "public")
        # A new namespace can inherit this setting. The visitor is the machines' default route, but must not be a router.
        pathlib.Path("/proc/sys/net/ipv4/ip_forward").write_text("0")

    def _start_janitor(self) -> None:
        self._home = pathlib.Path(tempfile.mkdtemp(prefix="flotilla-test-"))
        self.disks, self.cgroup = self._home / "disks", own_cgroup() / self._home.name
        janitor = self._stack.enter_context(subprocess.Popen(
            ["unshare", "--mount", "sh", "-c", JANITOR, "janitor", self._home, self.cgroup, self._storage], stdin=subprocess.PIPE,
            stdout=subprocess.PIPE, start_new_session=True))
        check(janitor.stdout and janitor.stdout.readline() == b"ready\n", f"cannot mount a tmpfs, or create {self.cgroup}")
        self.at_disks = ["nsenter", "--mount", "--target", str(janitor.pid)]  # runs a program that sees the disks
        self.files = pathlib.Path(f"/proc/{janitor.pid}/root{self.disks}")

    def _start_servers(self) -> None:
        self.dns = NameServer(VISITOR)
        self.webhook = Webhook(VISITOR)
        self._stack.callback(self.webhook.shutdown)
        self.pebble = PublicPebble(self._home, self._certificate_lifetime_s)
        self._stack.enter_context(self.pebble)
        for name in ("host", "operator"):
            run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", name, "-f", self.files / f"{name}-key")

    def _create_machines(self) -> None:
        self.operator = self._create_machine("operator", OPERATOR_NUMBER, False)
        self.machines += [self._create_machine(f"m{number}", number, self._has_private_network) for number in range(1, self._size + 1)]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(Machine.boot, [self.operator, *self.machines]))
        if self._program:
            self.operator.write("/usr/local/bin/flotilla", self._program.read_bytes(), 0o755)
        self.operator.write(".ssh/id_ed25519", (self.files / "operator-key").read_bytes(), 0o600)
        self.operator.write(".ssh/known_hosts", f"operator,m* {(self.files / 'host-key.pub').read_text()}")
        self.operator.write("acme-ca.pem", self.pebble.certificate.read_bytes())
        self.point_domain(DOMAIN, *self.machines)

    def _create_machine(self, name: str, number: int, has_private_address: bool) -> Machine:
        machine = Machine(self, name, number, has_private_address)
        if self._disk_bytes:
            run(*self.at_disks, "mount", "--mkdir", "-t", "tmpfs", "-o", f"mode=755,size={self._disk_bytes}", "tmpfs", machine.disk)
        seed = self.files / name / "seed"
        for path, text in self._first_files(name).items():
            (seed / path).parent.mkdir(parents=True, exist_ok=True)
            (seed / path).write_text(text)
            (seed / path).chmod(0o755 if text.startswith("#!") else 0o644)
        (seed / "etc/ssh/host-key").chmod(0o600)
        self.dns.names[name] = [machine.public]
        self._stack.callback(machine.power_off)
        return machine

    def _first_files(self, name: str) -> dict[str, str]:
        variables = " ".join(json.dumps(f"{key}={value}") for key, value in self.variables().items())
        # Every unit can write reports to the temporary directory. A sanitizer needs system calls that the backup's filter denies.
        reports = f"[Service]\nReadWritePaths=-{tempfile.gettempdir()}\nPrivateTmp=no\n"
        sanitizer = "SystemCallFilter=\nLockPersonality=no\n" if has_sanitizer(str(PROGRAM)) else ""
        files = {
            "etc/hostname": f"{name}\n",
            "etc/hosts": f"127.0.0.1 localhost\n127.0.1.1 {name}\n",
            "etc/machine-id": f"{uuid.uuid4().hex}\n",
            "etc/resolv.conf": f"nameserver {VISITOR}\n",
            "etc/ssh/host-key": (self.files / "host-key").read_text(),
            "etc/ssh/ssh_config": "ConnectTimeout 10\n",
            "etc/ssh/sshd_config": SSHD_CONFIG + (f"SetEnv {variables}\n" if variables else ""),
            "etc/systemd/journald.conf": "[Journal]\nStorage=persistent\nReadKMsg=no\nAudit=\nRateLimitBurst=0\n",
            "etc/systemd/system.conf": f"[Manager]\nDefaultEnvironment={variables.replace('%', '%%')}\n",
            "etc/systemd/system/multi-user.target.d/test.conf": "[Unit]\nWants=systemd-journald.service systemd-journald-dev-log.socket ssh.service\n",
            "etc/systemd/system/ssh.service": SSH_UNIT,
            "etc/systemd/system/flotilla.service.d/test.conf": reports + REPORT_FAILED_EXIT,
            "etc/systemd/system/flotilla-backup.service.d/test.conf": reports + sanitizer,
            "root/.ssh/authorized_keys": (self.files / "operator-key.pub").read_text(),
        }
        if name not in self.systems:
            # The machine has this computer's programs. apt has no sources here, and dpkg has no lists of files to audit.
            files |= {"var/lib/dpkg/status": "", "usr/local/bin/apt-get": "#!/bin/sh\n", "usr/local/bin/dpkg": "#!/bin/sh\n"}
        if self.clock:
            files["usr/local/bin/restic"] = RESTIC_WITH_CLOCK.format(file=self.clock.file)
            # A plain touch leaves the time to the kernel, which does not follow the test's clock.
            files["etc/systemd/system/flotilla-backup.service.d/clock.conf"] = (
                '[Service]\nExecStartPost=/bin/touch --date "1 second ago" /var/lib/flotilla-backup/succeeded\n')
        if self._settings and name != "operator":
            lines = "".join(f"{key}: {value}\n" for key, value in self._settings.items())
            files["etc/flotilla/flotilla.yaml"] = (SOURCE / "system/flotilla.yaml").read_text() + lines
        return files

    # ---- machines

    def add_machine(self, private_address: bool | None = None) -> Machine:
        """Boots an empty machine, which cluster_up() can add to the cluster."""
        number = len(self.machines) + 1
        machine = self._create_machine(f"m{number}", number, self._has_private_network if private_address is None else private_address)
        self.machines.append(machine)
        machine.boot()
        return machine

    def running(self) -> list[Machine]:
        return [machine for machine in self.machines if machine.is_on]

    def leader(self) -> Machine:
        """Waits until a node leads."""
        def find() -> Machine | None:
            return next((machine for machine in self.running() if (machine.status() or {}).get("role") == "leader"), None)

        leader: Machine = wait_until("a leader", find, rig.START_LIMIT_S, rig.LOOK_S)
        return leader

    def machine_of(self, node_id: int) -> Machine:
        """Returns the machine of a member."""
        host = next(row["peer_address"] for row in self.leader().api("/v1/flotilla/status")["members"] if row["id"] == node_id).rpartition(":")[0]
        return next(machine for machine in self.machines if host in (machine.private, machine.public))

    def wait_healthy(self, *machines: Machine) -> None:
        """Waits until the nodes of these machines, or of all that are on, have a leader, reach each other and have their data groups."""
        chosen = machines or self.running()
        for machine in chosen:
            def is_healthy(machine: Machine = machine) -> bool:
                status = machine.status()
                return bool(rig.is_settled(status, len(chosen)) and status["known_leader"])

            wait_until(f"{machine.name} is healthy", is_healthy, 2 * rig.START_LIMIT_S, 0.2)

    # ---- the operator

    def flotilla(self, *args: object, expected: int | None = 0, given: str | bytes = b"") -> str:
        """Runs a command on the operator's computer. See Machine.run."""
        return self.operator.run("flotilla", *args, expected=expected, given=given)

    def json(self, *args: object) -> Any:
        """Runs a command with --json on the operator's computer, and parses its output."""
        return self.operator.json("flotilla", *args, "--json")

    def cluster_up(self, *args: Machine | str, expected: int | None = 0) -> str:
        """Runs `flotilla cluster up` with machines and further flags, and with this site's ACME server, alert receiver and backups."""
        self._context = {}
        return self.flotilla("cluster", "up", *(arg.destination if isinstance(arg, Machine) else arg for arg in args),
                             "--from", "/usr/local/bin/flotilla", "--acme-directory", self.pebble.directory, "--acme-ca", "acme-ca.pem",
                             "--alerts", self.webhook.url(ALERTS_PATH), *(OFFSITE_FLAGS if self._has_offsite else []), expected=expected)

    def context(self) -> dict[str, str]:
        """Returns the context that `cluster up` has saved, with its `token` and `ca`."""
        self._context = self._context or self.operator.json("sh", "-c", "cat .config/flotilla/contexts/*.json")
        return self._context

    def deploy(self, name: str, *flags: str, files: Mapping[str, str] | None = None, expected: int | None = 0, **spec: Any) -> str:
        """Runs `flotilla deploy` on a project with these files and keys, which returns when the release has ended.

        Without `run` or `image`, the service is fleet_service.py. Without `rollout`, the release has no waiting periods."""
        defaults: dict[str, Any] = {} if "job" in spec else {"rollout": AT_ONCE}
        project = dict(files or {})
        if "run" not in spec and "image" not in spec:
            defaults["run"] = f"exec python3 -ES {SERVICE.name}"
            project[SERVICE.name] = SERVICE.read_text()
        if project:
            defaults["dir"] = "."
        project["flotilla.yaml"] = json.dumps({"name": name, **defaults, **spec})
        self.operator.run("rm", "-rf", f"projects/{name}")
        for path, text in project.items():
            self.operator.write(f"projects/{name}/{path}", text)
        return self.flotilla("deploy", f"projects/{name}", *flags, expected=expected)

    # ---- the visitor

    def point_domain(self, host: str, *machines: Machine) -> None:
        """Makes a name resolve to the public addresses of these machines."""
        self.dns.names[host] = [machine.public for machine in machines]

    def connect(self, url: str, at: Machine | None = None) -> socket.socket:
        """Connects to the gateway of `at`, or of the first machine that is on. With https, only Pebble's certificates are trusted."""
        parts = urllib.parse.urlsplit(url)
        is_secure = parts.scheme == "https"
        plain = socket.create_connection(((at or self.running()[0]).public, parts.port or (443 if is_secure else 80)), rig.ANSWER_S)
        return self.pebble.clients.wrap_socket(plain, server_hostname=parts.hostname) if is_secure else plain

    def visit(self, url: str, at: Machine | None = None, method: str = "GET", body: bytes | None = None,
              headers: Mapping[str, str] | None = None) -> Answer:
        """Sends a request without a token from the public network. See connect()."""
        return exchange(self.connect(url, at), method, url, body, headers or {})

    def certificate_serial(self, host: str, at: Machine | None = None) -> str | None:
        """Returns the serial number of the host's certificate, or None while the gateway has no valid one."""
        serial: str | None = self.pebble.visit((at or self.running()[0]).public, host)
        return serial


def run_cases(site: Production, cases: Sequence[Callable[[], str | None]]) -> int:
    """Runs the cases, or those that the command line names, in order on one site. Prints TAP, and returns the exit status."""
    if reason := missing_requirement():
        return int(rig.skip_all(reason))
    with site:
        status: int = rig.run_cases([case for case in cases if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
        if status != 0:
            site.print_logs()
    return status
