"""What every witness has: three nodes, a folder for the program's files, and faults of who leads.

Programs die with the run (rig.die_with_parent). Their files are in a folder that other users can enter, because PostgreSQL does not
run as root.
"""

import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "lib"))
import rig  # noqa: E402
import zookeeper_rig  # noqa: E402

KILLS = 3
PROGRESS = 5  # of what was under way some may still be counted
PROGRESS_S = 300.0


class Missing(Exception):
    """The program is not installed; the text says how it would be."""


class Bed:
    def __init__(self, program, tools):
        self.nodes, self.tools = zookeeper_rig.Cluster(program, 3), pathlib.Path(tools).resolve()
        self.root, self.programs = pathlib.Path(tempfile.mkdtemp(prefix="flotilla-witness-")), []

    def __enter__(self):
        self.root.chmod(0o755)
        self.nodes.__enter__()
        self.nodes.wait_ready()
        return self

    def __exit__(self, kind, *rest):
        for process, _ in reversed(self.programs):
            if process.poll() is None:
                process.kill()
            process.wait()
        kind = None if kind is Missing else kind
        if kind is not None:
            for log in dict.fromkeys(log for _, log in self.programs):
                print(f"--- {log.name}\n{log.read_text(errors='replace')[-1500:]}", file=sys.stderr)
        self.nodes.__exit__(kind, *rest)
        shutil.rmtree(self.root, ignore_errors=True)

    @property
    def zookeeper(self):
        return ",".join(f"127.0.0.1:{node.zookeeper}" for node in self.nodes.nodes)

    def tool(self, name, package):
        """A program of the witnesses' own folder."""
        path = self.tools / "bin" / name
        if not path.exists():
            raise Missing(f"no {name} in {self.tools}: `make check NAME=programs` puts {package} there when micromamba is installed")
        return str(path)

    def java_home(self) -> str:
        """Returns an older Java, because Spark 4.1 and Flink 2.1 do not run on Java 25."""
        return str(pathlib.Path(self.tool("java", "Java 17")).resolve().parents[1])

    def folder(self, name, user=None):
        made = self.root / name
        made.mkdir()
        if user is not None:
            shutil.chown(made, user, user)
        return made

    def start(self, name, command, user=None, env=None):
        """Runs beside the nodes; returns the process. Its output is in the folder, and shown when the witness fails."""
        log = self.root / f"{name}.log"
        with open(log, "ab") as out:
            process = subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=out, stderr=out, cwd=self.root,
                                       env={**os.environ, **(env or {})}, preexec_fn=rig.die_with_parent, user=user, group=user,
                                       extra_groups=[] if user else None)
        self.programs.append((process, log))
        return process

    def kill_leaders(self, count_done):
        """Kills who leads, KILLS times, each time until the program has done more, and starts it again. Returns the longest pause, in
        seconds, in what count_done() counts."""
        longest = 0.0
        for _ in range(KILLS):
            victim = rig.wait_until("a leader", self.nodes.leader)
            victim.kill()
            before, since = count_done(), time.monotonic()
            rig.wait_until("the program goes on without the leader", lambda at=before: count_done() >= at + PROGRESS, PROGRESS_S)
            longest = max(longest, time.monotonic() - since)
            victim.start()
            self.nodes.wait_caught_up(victim)
        return longest
