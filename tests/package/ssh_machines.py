"""Fresh Debian machines with systemd and sshd, and a laptop that reaches them with ssh. They are containers of tests/package/machine.

The machine mN has the private address 10.0.0.N and the public address 203.0.113.N. The laptop has only a public address, and
has the package installed, with its node stopped. Needs root.
"""

import os
import pathlib
import shlex
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
from rig import check  # noqa: E402

TOOL = pathlib.Path(__file__).resolve().parent / "machine"
LAPTOP = 9
RUNTIMES = ("python3-venv", "default-jre-headless", "nodejs")
TUNNEL = ("iptables", "wireguard-tools", "wireguard-go")


class Machine:
    def __init__(self, site, number):
        self.site, self.number = site, number
        self.name, self.private, self.public = f"m{number}", f"10.0.0.{number}", f"203.0.113.{number}"
        site.tool("up", number)
        hosts = "".join(f"203.0.113.{other} m{other}\n" for other in range(1, LAPTOP + 1) if other != number)
        self.sh(f"ip address add {self.public}/24 dev eth0 && cat >>/etc/hosts", given=hosts)

    def sh(self, script, expected=0, given=b"", limit_s=900):
        """Runs a script as root in /root, and returns its output and error output."""
        done = subprocess.run([TOOL, "run", str(self.number), "bash", "-ec", f"cd\n{script}"], env=self.site.env,
                              input=given.encode() if isinstance(given, str) else given, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, timeout=limit_s)
        output = done.stdout.decode(errors="replace")
        check(expected is None or done.returncode == expected, f"{self.name}: {script}: exit code {done.returncode}: {output[-4000:]}")
        return output

    def write(self, path, content):
        self.sh(f"install -D /dev/stdin {shlex.quote(path)}", given=content)

    def install(self, package):
        self.write("/tmp/flotilla.deb", pathlib.Path(package).read_bytes())
        self.sh("apt-get install -qy --no-install-recommends /tmp/flotilla.deb")


class Site:
    """Use it in a `with` statement: its machines end with it."""

    def __init__(self, package):
        self.package, self.machines = package, {}
        self.directory = tempfile.mkdtemp(prefix="flotilla-site-", dir="/var/tmp")
        self.env = {**os.environ, "MACHINES": f"{self.directory}/machines"}

    def __enter__(self):
        fields = subprocess.check_output(["dpkg-deb", "--show", "--showformat=${Depends}, ${Recommends}", self.package], text=True)
        self.tool("fetch", *(item.split()[0] for item in fields.split(",")), *RUNTIMES, *TUNNEL)
        try:
            self.laptop = self.machines[LAPTOP] = Machine(self, LAPTOP)
            self.laptop.install(self.package)
            self.laptop.sh(f"systemctl disable --now flotilla flotilla-backup.timer; ip address del {self.laptop.private}/24 dev eth0\n"
                           "ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; echo 'StrictHostKeyChecking accept-new' >.ssh/config")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for number in self.machines:
            self.tool("down", number)
        os.rmdir(self.directory)

    def tool(self, *args):
        subprocess.run([TOOL, *map(str, args)], env=self.env, check=True, stdout=subprocess.DEVNULL)

    def boot(self, number):
        """Returns a fresh machine, in place of any earlier one, on which the laptop can log in as root and as ann."""
        machine = self.machines[number] = Machine(self, number)
        machine.sh("install -D /dev/stdin .ssh/authorized_keys; install -D -o ann .ssh/authorized_keys ~ann/.ssh/authorized_keys",
                   given=self.laptop.sh("cat .ssh/id_ed25519.pub"))
        return machine
