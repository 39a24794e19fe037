"""Flink's job managers elect one of them, and keep jobs and their checkpoints, in ZooKeeper's tree."""

import http.client
import re
import shutil
import subprocess

import bed
import rig

JOB = """
from pyflink.table import EnvironmentSettings, TableEnvironment
tables = TableEnvironment.create(EnvironmentSettings.in_streaming_mode())
tables.execute_sql("CREATE TABLE numbers (n BIGINT) WITH ('connector' = 'datagen', 'rows-per-second' = '1000')")
tables.execute_sql("CREATE TABLE nowhere (n BIGINT) WITH ('connector' = 'blackhole')")
tables.execute_sql("INSERT INTO nowhere SELECT n FROM numbers")
"""


# Flink's own setting, pekko.startup-timeout, does not reach the library, which gives up after 10 s: a busy machine takes longer.
PATIENCE = "-Dpekko.remote.classic.startup-timeout=300s"


class Flink:
    """Two job managers and a task manager, each with a configuration of its own. One that ends is started again, as by an init system."""

    def __init__(self, ground, home):
        self.ground, self.home = ground, home
        self.python, self.ports = ground.tool("python3", "Flink"), rig.free_ports(2)
        self.kept, self.newest = ground.folder("flink-kept"), 0
        self.processes = {("manager-0", "jobmanager.sh", self.ports[0]): None, ("manager-1", "jobmanager.sh", self.ports[1]): None,
                          ("worker", "taskmanager.sh", self.ports[0]): None}
        self.start()

    def environment(self, name, port):
        folder = self.ground.root / f"flink-{name}"
        if not folder.exists():
            shutil.copytree(self.home / "conf", folder)
            java = re.search(r"^ +all: (.*)", (folder / "config.yaml").read_text(), re.M).group(1)
            settings = {
                "env.java.opts.all": f"{java} {PATIENCE}", "io.tmp.dirs": folder, "high-availability.type": "zookeeper", "high-availability.zookeeper.quorum": self.ground.zookeeper,
                "high-availability.storageDir": f"file://{self.kept}/managers", "execution.checkpointing.dir": f"file://{self.kept}/checkpoints",
                "execution.checkpointing.interval": "500ms", "restart-strategy.type": "fixed-delay",
                "restart-strategy.fixed-delay.attempts": 1000, "restart-strategy.fixed-delay.delay": "1s",
                "jobmanager.rpc.address": "127.0.0.1", "jobmanager.bind-host": "127.0.0.1", "jobmanager.memory.process.size": "1024m",
                "taskmanager.host": "127.0.0.1", "taskmanager.bind-host": "127.0.0.1", "taskmanager.memory.process.size": "1024m",
                "taskmanager.numberOfTaskSlots": 1, "rest.address": "127.0.0.1", "rest.bind-address": "127.0.0.1", "rest.port": port}
            (folder / "config.yaml").write_text("".join(f"{key}: {value}\n" for key, value in settings.items()))
        return {"JAVA_HOME": self.ground.java_home(), "FLINK_HOME": str(self.home), "FLINK_CONF_DIR": str(folder), "FLINK_LOG_DIR": str(folder), "FLINK_PID_DIR": str(folder)}

    def start(self):
        for (name, script, port), process in self.processes.items():
            if process is None or process.poll() is not None:
                self.processes[name, script, port] = self.ground.start(
                    f"flink-{name}", ["bash", self.home / "bin" / script, "start-foreground"], env=self.environment(name, port))

    def request(self, path):
        """What a job manager says of the cluster; None: none can just now."""
        self.start()
        for port in self.ports:
            try:
                answer = rig.ask(port, "GET", path)
            except (OSError, http.client.HTTPException):
                continue
            if answer.status == 200:
                return answer.json()
        return None

    def has_slot(self):
        return (self.request("/overview") or {}).get("slots-available") == 1

    def submit(self):
        script = self.ground.root / "job.py"
        script.write_text(JOB)
        done = subprocess.run(["bash", self.home / "bin" / "flink", "run", "--detached", "-pyclientexec", self.python, "-pyexec", self.python, "-py", script],
                              env={"PATH": "/usr/bin:/bin", **self.environment("manager-0", None)}, capture_output=True, text=True, timeout=bed.PROGRESS_S)
        found = re.search(r"JobID ([0-9a-f]{32})", done.stdout)
        rig.check(found, f"flink run: {done.stdout[-1000:]}{done.stderr[-1000:]}")
        self.job = found.group(1)

    def checkpoints(self):
        """The number of the newest one that is whole. They are counted in ZooKeeper's tree."""
        checkpoints = self.request(f"/jobs/{self.job}/checkpoints") or {}
        newest = (checkpoints.get("latest") or {}).get("completed") or {}
        self.newest = max(self.newest, newest.get("id", 0))
        return self.newest

    def kill_manager(self, name):
        """The job goes on with the other one, until this one is back."""
        [process] = [process for (found, _, _), process in self.processes.items() if found == name]
        process.kill()
        process.wait()
        at = self.checkpoints()
        rig.wait_until("checkpoints go on without a job manager", lambda: self.checkpoints() > at + 1, bed.PROGRESS_S)


def witness(ground):
    home = next(ground.tools.glob("lib/python*/site-packages/pyflink"), None)
    if home is None:
        raise bed.Missing(f"no Flink in {ground.tools}: `make check NAME=programs` puts it there when micromamba is installed")
    flink = Flink(ground, home)
    rig.wait_until("a job manager has the task manager", flink.has_slot, bed.PROGRESS_S)
    flink.submit()
    rig.wait_until("checkpoints are made", flink.checkpoints, bed.PROGRESS_S)
    ground.kill_leaders(flink.checkpoints)
    for name in ("manager-0", "manager-1"):  # one of them leads
        flink.kill_manager(name)
    version = next(home.glob("lib/flink-dist-*.jar")).stem.split("-")[-1]
    return f"Flink {version}", "ZooKeeper's protocol", f"{flink.checkpoints()} checkpoints of one job; it goes on when either job manager dies"
