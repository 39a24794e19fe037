"""A machine as the package leaves it, with its own network, files and processes. A script stands in for systemctl. Needs root."""

import contextlib
import os
import pathlib
import shutil
import signal
import subprocess

from machines import PROGRAM, Machine
from rig import check, wait_until

USER = 61234
SETTINGS = "# Mine.\ndata: /var/lib/flotilla  # here\nedges: 1\nscrape-every: 2s\n"
# CUT=VERB: whoever asks for that is killed when it is done. FLAGS: the unit seems to have these.
SYSTEMCTL = """#!/bin/sh
pid=$(cat /var/lib/flotilla/flotilla.pid 2>/dev/null)
case $1 in
show) echo "MainPID=${pid:-0}"; echo "ExecStart={ argv[]=flotilla server --config /etc/flotilla/flotilla.yaml $FLAGS ; }";;
start) [ -n "$pid" ] || (cd /; setsid flotilla server --config /etc/flotilla/flotilla.yaml </dev/null >>/var/lib/log 2>&1 &);;
stop) [ -z "$pid" ] || { kill $pid; while kill -0 $pid 2>/dev/null; do sleep 0.05; done; };;
reload) flotilla upgrade --data /var/lib/flotilla >/dev/null || exit 1;;
*) exit 1;;
esac
[ "$1" != "$CUT" ] || kill -9 $PPID
"""


class InstalledMachine(Machine):
    HOLDER = ("unshare", "-n", "-m", "-u", "-p", "--kill-child", "--mount-proc", "bash", "-c", "while :; do sleep 600; done 2>/dev/null")

    def __init__(self, root, number):
        super().__init__(root, number)
        self.etc, self.lib = self.home / "etc", self.home / "lib"
        self.data, self.settings = self.lib / "flotilla", self.etc / "flotilla/flotilla.yaml"
        for folder in (self.etc / "flotilla", self.etc / "ssl", self.lib / "bin", self.lib / "home", self.data):
            folder.mkdir(parents=True)
        for name in ("passwd", "group", "nsswitch.conf", "ld.so.cache", "ssl/openssl.cnf"):
            shutil.copy(f"/etc/{name}", self.etc / name)
        for name, line in (("passwd", f"flotilla:x:{USER}:{USER}::/:/bin/false"), ("group", f"flotilla:x:{USER}:")):
            (self.etc / name).write_text(f"{line}\n{(self.etc / name).read_text()}")
        self.settings.write_text(SETTINGS)
        os.chown(self.data, USER, USER)
        self.data.chmod(0o700)
        for name, text in (("systemctl", SYSTEMCTL), ("flotilla", "")):
            (self.lib / "bin" / name).write_text(text)
            (self.lib / "bin" / name).chmod(0o755)
        (self.home / "log").symlink_to(self.lib / "log")
        children = pathlib.Path(f"/proc/{self.holder.pid}/task/{self.holder.pid}/children")
        self.init = wait_until("it has begun", lambda: [pid for pid in children.read_text().split()
                                                        if pathlib.Path(f"/proc/{pid}/comm").read_text() == "bash\n"])[0]
        self.prepare()
        self.sh(f"mount --bind {self.lib} /var/lib && mount --bind {PROGRAM} /var/lib/bin/flotilla && mount --bind {self.etc} /etc")
        self.sh("systemctl start flotilla")

    def prepare(self):
        """Lets a subclass change the machine before its server starts."""

    def end_processes(self):
        """Kills the processes of this machine's PID namespace, except its first one, and their children, which include containers."""
        namespace = os.readlink(f"/proc/{self.init}/ns/pid")
        pids = []
        for entry in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if entry.name != self.init and os.readlink(entry / "ns/pid") == namespace:
                    pids += [entry.name, *(entry / "task" / entry.name / "children").read_text().split()]
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)

    def sh(self, line, expected=0, given="", limit_s=200):
        env = {key: value for key, value in os.environ.items() if not key.startswith("FLOTILLA_")}
        done = subprocess.run(["nsenter", "-t", self.init, "-n", "-m", "-u", "-p", "bash", "-c", f"cd /var/lib/home 2>/dev/null\n{line}"], input=given,
                              env={**env, "PATH": "/var/lib/bin:/usr/bin:/bin:/usr/sbin"}, capture_output=True, text=True, timeout=limit_s)
        check(expected is None or done.returncode == expected, f"{line}: {done.returncode} {done.stdout}{done.stderr}")
        return done.stdout + done.stderr
