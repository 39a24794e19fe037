"""Spark's standalone masters elect one of them, and keep workers and applications, in ZooKeeper's tree."""

import bed
import rig

MASTER, WORKER = "org.apache.spark.deploy.master.Master", "org.apache.spark.deploy.worker.Worker"
JOBS = """
import sys
from pyspark import SparkContext
context = SparkContext(appName="witness")
while True:
    assert context.parallelize(range(1000), 4).map(lambda n: n * n).sum() == 332833500
    print("done", file=open(sys.argv[1], "a"), flush=True)
"""


class Masters:
    """Two of them. One that loses its connection ends itself, on any ZooKeeper; as in a real installation it is started again."""

    def __init__(self, ground, spark_class, environment):
        self.ground, self.command, self.environment = ground, spark_class, environment
        self.ports = [rig.free_ports(2) for _ in range(2)]
        self.processes = [self.start(number) for number in range(2)]

    def start(self, number):
        port, web = self.ports[number]
        return self.ground.start(f"spark-master-{number}", [self.command, MASTER, "--host", "127.0.0.1", "--port", port, "--webui-port", web],
                                 env=self.environment)

    def alive(self):
        """The one that leads; those that ended are started again."""
        found = None
        for number, (_, web) in enumerate(self.ports):
            if self.processes[number].poll() is not None:
                self.processes[number] = self.start(number)
            try:
                state = rig.ask(web, "GET", "/json/").json()
            except (OSError, ValueError):
                continue
            if state["status"] == "ALIVE" and state["aliveworkers"] == 1:
                found = number
        return found

    @property
    def url(self):
        return "spark://" + ",".join(f"127.0.0.1:{port}" for port, _ in self.ports)


def witness(ground):
    spark_class, submit = ground.tool("spark-class", "Spark"), ground.tool("spark-submit", "Spark")
    daemons = (f"-Dspark.deploy.recoveryMode=ZOOKEEPER -Dspark.deploy.zookeeper.url={ground.zookeeper} "
               "-Dspark.deploy.zookeeper.dir=/spark")
    environment = {"SPARK_DAEMON_JAVA_OPTS": daemons, "SPARK_DAEMON_MEMORY": "300m", "SPARK_LOCAL_IP": "127.0.0.1", "PYSPARK_PYTHON": ground.tool("python3", "Python"),
                   "JAVA_HOME": ground.java_home(), "SPARK_NO_DAEMONIZE": "1", "SPARK_WORKER_DIR": str(ground.folder("spark-work"))}
    masters = Masters(ground, spark_class, environment)
    ground.start("spark-worker", [spark_class, WORKER, "--host", "127.0.0.1", "-c", "1", "-m", "700m", "--webui-port", rig.free_ports(1)[0],
                                  masters.url], env=environment)
    rig.wait_until("a master has the worker", lambda: masters.alive() is not None, bed.PROGRESS_S)
    done, script = ground.root / "jobs", ground.root / "jobs.py"
    done.touch()
    script.write_text(JOBS)
    ground.start("spark-jobs", [submit, "--master", masters.url, "--driver-memory", "600m", "--executor-memory", "600m", script, done],
                 env=environment)

    def count():
        masters.alive()
        return len(done.read_text().splitlines())

    rig.wait_until("jobs run", count, bed.PROGRESS_S)
    ground.kill_leaders(count)
    first = rig.wait_until("a master leads", lambda: (masters.alive() or 0) + 1, bed.PROGRESS_S) - 1
    masters.processes[first].kill()
    rig.wait_until("the other master has taken over", lambda: masters.alive() == 1 - first, bed.PROGRESS_S)
    at = count()
    rig.wait_until("jobs go on", lambda: count() > at + 1, bed.PROGRESS_S)
    version = next(ground.tools.glob("lib/python*/site-packages/pyspark/jars/spark-core_*.jar")).stem.split("-")[-1]
    return f"Spark {version}", "ZooKeeper's protocol", f"{count()} jobs, none failed; the second master takes over from a dead one"
