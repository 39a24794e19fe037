#!/usr/bin/env python3
"""Imports the three Compose projects in tests/chaos/compose, and operates them in one cluster of three machines with ACLs.

Usage: compose_projects.py PROGRAM [STEP...]. The steps are machine_loss, crash, release, database_release and reimport; the default is all.
Needs root, Maven, Docker Compose, docker-registry, and what tests/lib/hub_images.py needs.
"""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any, NamedTuple

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "tests/lib"), str(ROOT / "tests/wire/importer")]
import hub_images  # noqa: E402
import rig  # noqa: E402
from compose_test import find_compose  # noqa: E402
from installed import InstalledMachine  # noqa: E402
from machines import INSIDE, PROGRAM, Machines, run, run_in_own_network  # noqa: E402
from rig import check, wait_until  # noqa: E402

SOURCES, JAR = ROOT / "tests/chaos/compose", hub_images.CACHE / "ledger/target/ledger.jar"
PROJECTS = ("blog", "forge", "ledger")
SERVICE_COUNT = 11
BLOG, GITEA, GITEA_SSH, RABBITMQ, LEDGER = 80, 3000, 222, 15672, 8081
CLIENT, REGISTRY = "10.0.0.254", "10.0.0.254:5000"
LIMIT_S, RECOVERY_S, PAUSE_S = 600, 60, 0.1
OUTAGE_S = 45  # three times fleet.lost_ms
USERS = {GITEA: "tester:tester-password", RABBITMQ: "guest:guest"}


class Process(NamedTuple):
    pid: int
    name: str
    command: str
    namespace: str


class Host(InstalledMachine):
    SETTINGS = "data: /var/lib/flotilla\nedges: 1\npublish-address: 0.0.0.0\nsecret-file: /etc/flotilla/secret\n"

    def prepare(self) -> None:
        shutil.copy(self.home.parent / "secret", self.etc / "flotilla/secret")
        shutil.chown(self.etc / "flotilla/secret", self.data.stat().st_uid)
        peers = ",".join(f"{number}=10.0.0.{number}:8300" for number in (1, 2, 3))
        self.settings.write_text(f"{self.SETTINGS}id: {self.number}\npeers: {peers}\n")

    def wait_for_cluster(self, token: str = "") -> None:
        wait_until("all nodes are reachable", lambda: "3 of 3 nodes reachable" in self.sh(f"FLOTILLA_TOKEN={token} flotilla status", None), 120, 0.5)

    def processes(self) -> Iterator[Process]:
        """Yields the processes of this machine, including those in containers."""
        pending = [self.init]
        while pending:
            entry = pathlib.Path("/proc", pending.pop())
            with contextlib.suppress(OSError):
                pending += [pid for children in entry.glob("task/*/children") for pid in children.read_text().split()]
                yield Process(int(entry.name), (entry / "comm").read_text().strip(), (entry / "cmdline").read_text().replace("\0", " "),
                              os.readlink(entry / "ns/pid"))

    def call(self, port: int, path: str, method: str = "GET", body: Any = None) -> rig.Answer:
        """Sends one request on a new connection to a published port. A connection error has the status 0."""
        headers = {"Content-Type": "application/json"}
        if port in USERS:
            headers["Authorization"] = f"Basic {base64.b64encode(USERS[port].encode()).decode()}"
        try:
            return rig.ask(port, method, path, None if body is None else json.dumps(body).encode(), headers, timeout_s=30, host=self.address)
        except (OSError, http.client.HTTPException) as error:
            return rig.Answer(0, {}, repr(error).encode())

    def call_until_success(self, port: int, path: str, method: str = "GET", body: Any = None) -> rig.Answer:
        deadline = time.monotonic() + LIMIT_S
        while (answer := self.call(port, path, method, body)).status // 100 != 2:
            check(time.monotonic() < deadline, f"{method} {self.address}:{port}{path}: {answer.status} {answer.text()[:300]}")
            time.sleep(1)
        return answer


class Load:
    """Sends requests to the blog and the ledger through every machine, without retries, until the `with` block ends."""

    def __init__(self, hosts: list[Host]) -> None:
        self.results: list[str] = []
        self.done = threading.Event()
        targets = ((BLOG, "/search"), (BLOG, "/static/site.css"), (LEDGER, "/entries"))
        self.threads = [threading.Thread(target=self.send, args=(host, *target)) for host in hosts for target in targets]

    def send(self, host: Host, port: int, path: str) -> None:
        while not self.done.wait(PAUSE_S):
            answer = host.call(port, path)
            failure = f"{time.strftime('%H:%M:%S')} {host.address}:{port}{path}: {answer.status} {answer.text()[:80]!r}"
            self.results.append("" if answer.status == 200 else failure)

    def __enter__(self) -> None:
        for thread in self.threads:
            thread.start()

    def __exit__(self, kind: Any, *rest: Any) -> None:
        self.done.set()
        for thread in self.threads:
            thread.join()
        failures = list(filter(None, self.results))
        print(f"# {len(failures)} of {len(self.results)} requests failed", *failures[:20], sep="\n# ", flush=True)
        check(kind is not None or not failures, "requests failed")


class Cluster:
    def __init__(self, hosts: list[Host], home: pathlib.Path) -> None:
        self.hosts, self.home, self.token, self.most_beats = hosts, home, "", 0
        self.records: list[str] = []
        (home / ".config/containers").mkdir(parents=True)
        (home / ".config/containers/registries.conf").write_text(f'[[registry]]\nprefix = "docker.io"\nlocation = "{REGISTRY}"\ninsecure = true\n')
        builder = hub_images.CACHE / "builder"  # has the base images, and keeps the projects' layers between runs
        (home / "storage.conf").write_text(f'[storage]\ndriver = "overlay"\ngraphroot = "{builder}"\nrunroot = "{builder}-run"\n')
        threading.Thread(target=self.count_beats, daemon=True).start()

    def flotilla(self, project: str, *args: str) -> str:
        """Runs the CLI on the first machine's network. The mount namespace takes the builder's mounts along when it ends."""
        env = {**os.environ, "HOME": str(self.home), "FLOTILLA_TOKEN": self.token, "BUILDAH_ISOLATION": "chroot",
               "CONTAINERS_STORAGE_CONF": str(self.home / "storage.conf")}
        done = subprocess.run(["nsenter", "-t", self.hosts[0].init, "-n", "unshare", "-m", PROGRAM, *args], cwd=self.home / project, env=env,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=3 * LIMIT_S)
        check(done.returncode == 0, f"{project}: flotilla {' '.join(args)}: {done.returncode}\n{done.stdout}")
        return done.stdout

    def up(self, project: str) -> None:
        """Does what `docker compose up --build` does. The first time, it also runs the report's commands that store secrets."""
        is_new = not (self.home / project / "flotilla.yaml").exists()
        report = self.flotilla(project, "import", "compose", "--force")
        for command in re.findall(r"^\s*flotilla (secret set .*)", report, re.MULTILINE) if is_new else []:
            self.flotilla(project, *command.split())
        proof = ["--secret-file", str(self.home / "secret")] if is_new and project == PROJECTS[0] else []  # for the cluster's first deployment
        self.flotilla(project, "deploy", *proof)

    def instances(self) -> list[dict[str, Any]]:
        """Returns the instances that have a process."""
        answer = self.hosts[0].request("GET", "/v1/fleet/services?instances", headers=[f"X-Consul-Token: {self.token}"])
        services = answer.json()["services"] if answer.status == 200 else []
        return [{**one, "service": service["name"]} for service in services for one in service["instances"] if one["alive"]]

    def settled_instances(self) -> dict[str, str]:
        """Waits until each service has one instance, which is ready. Returns the ID of each service's instance."""
        def settled() -> dict[str, str] | bool:
            instances = self.instances()
            ready = {one["service"]: one["id"] for one in instances if (one["state"], one["wish"]) == ("ready", "serving")}
            return len(ready) == len(instances) == SERVICE_COUNT and ready

        return wait_until("each service has one ready instance", settled, LIMIT_S, 1)

    def count_beats(self) -> None:
        while True:
            containers = {one.namespace for host in self.hosts for one in host.processes() if one.name == "celery" and " beat " in one.command}
            self.most_beats = max(self.most_beats, len(containers))
            time.sleep(0.25)

    def add_record(self, name: str) -> None:
        """Stores the name in the three databases, in Redis, in an uploaded file, in a Git repository and in a queue."""
        call = self.hosts[len(self.records) % 3].call_until_success
        call(BLOG, f"/posts/{name}", "POST")
        call(BLOG, f"/media/{name}")
        call(LEDGER, f"/entries/{name}", "POST")
        call(GITEA, f"/api/v1/repos/tester/notes/contents/{name}", "POST", {"content": base64.b64encode(name.encode()).decode()})
        message = {"routing_key": "notes", "payload": name, "payload_encoding": "string", "properties": {"delivery_mode": 2}}
        check(call(RABBITMQ, "/api/exchanges/%2f/amq.default/publish", "POST", message).json()["routed"], "RabbitMQ has lost its queue")
        self.records.append(name)

    def check_records(self) -> None:
        for host in self.hosts:
            call = host.call_until_success
            for name in self.records:
                post = call(BLOG, f"/posts/{name}").json()
                check(post == {"stored": True, "cached": True}, f"the blog's post {name}: {post}")
                check(call(BLOG, f"/media/{name}").text() == name, f"the blog's file {name} has changed")
                check(call(GITEA, f"/api/v1/repos/tester/notes/raw/{name}").text() == name, f"Gitea's file {name} has changed")
            entries = call(LEDGER, "/entries").json()
            check(sorted(entries) == sorted(self.records), f"the ledger has {entries}")
            messages = call(RABBITMQ, "/api/queues/%2f/notes/get", "POST", {"count": 100, "ackmode": "ack_requeue_true", "encoding": "auto"}).json()
            check({message["payload"] for message in messages} == set(self.records), f"RabbitMQ has {messages}")

    def check_celery(self) -> None:
        """Waits until the blog reaches Redis, and then for the worker to run two of the tasks that beat sends."""
        def ticks() -> int:
            return self.hosts[0].call_until_success(BLOG, "/status").json()["ticks"]

        before, start = ticks(), time.monotonic()
        wait_until("Celery runs tasks", lambda: ticks() >= before + 2, RECOVERY_S, 0.5)
        print(f"# Celery ran two periodic tasks within {time.monotonic() - start:.0f} s", flush=True)

    def first_deployment(self) -> None:
        first = self.hosts[0]
        first.wait_for_cluster()
        self.token = json.loads(first.sh("flotilla access init --json 2>/dev/null"))["SecretID"]
        for project in PROJECTS:
            shutil.copytree(SOURCES / project, self.home / project)
        (self.home / "ledger/target").mkdir()
        shutil.copy(JAR, self.home / "ledger/target")
        for project in PROJECTS:
            self.up(project)
        self.create_accounts()
        for host in self.hosts:
            print(f"# through {host.address}, nginx sees the client as {host.call_until_success(BLOG, '/status').json()['client']}")
            check("ssh-ed25519" in run("ssh-keyscan", "-T", "60", "-p", GITEA_SSH, host.address), "Gitea's sshd does not respond")

    def create_accounts(self) -> None:
        call = self.hosts[0].call_until_success
        call(RABBITMQ, "/api/queues/%2f/notes", "PUT", {"durable": True})
        call(GITEA, "/api/healthz")
        name, password = USERS[GITEA].split(":")
        self.flotilla("forge", "exec", "--user", "git", "server", "--", "gitea", "admin", "user", "create", "--admin", "--username", name,
                      "--password", password, "--email", "tester@example.com")
        call(GITEA, "/api/v1/user/repos", "POST", {"name": "notes", "auto_init": True})

    def crash(self) -> None:
        """Kills every process in the containers that have data."""
        processes = [one for host in self.hosts for one in host.processes()]
        containers = {one.namespace for one in processes if one.name in ("postgres", "redis-server", "mariadbd", "beam.smp", "gitea")}
        check(len(containers) == 6, f"{len(containers)} containers have data")
        for one in processes:
            if one.namespace in containers:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(one.pid, signal.SIGKILL)

    def replace(self, expected: int, *projects: str) -> None:
        """Imports and deploys the projects, and checks how many services get a new instance."""
        before = self.settled_instances()
        for project in projects:
            self.up(project)
        replaced = sorted(service for service, instance in self.settled_instances().items() if before[service] != instance)
        check(len(replaced) == expected, f"these services have a new instance: {replaced}")

    def release(self) -> None:
        """Changes the images of web, worker, beat and the ledger, and the configuration of nginx."""
        for path in ("blog/app/manage.py", "blog/nginx/default.conf"):
            with open(self.home / path, "a") as file:
                file.write("# Second version\n")
        with open(self.home / "ledger/Dockerfile", "a") as file:
            file.write("ENV VERSION=2\n")
        with Load(self.hosts):
            self.replace(5, "blog", "ledger")

    def database_release(self) -> None:
        """Changes a variable of the six services that have data."""
        for project in PROJECTS:
            (self.home / project / ".env").write_text("TZ=Etc/UTC\n")
        self.replace(6, *PROJECTS)

    def reimport(self) -> None:
        with Load(self.hosts):
            self.replace(0, *PROJECTS)

    def machine_loss(self) -> None:
        """Disconnects and kills the machine of Redis, and starts it again after the cluster has given it up."""
        number = next(one["node_id"] for one in self.instances() if one["service"] == "redis")
        self.hosts.sort(key=lambda host: host.number == number)
        lost = self.hosts[-1]
        print(f"# the lost machine runs {', '.join(one['service'] for one in self.instances() if one['node_id'] == number)}", flush=True)
        lost.on("ip", "link", "set", "eth0", "down")
        lost.end_processes()
        time.sleep(OUTAGE_S)
        lost.sh("ip link set eth0 up; rm /var/lib/flotilla/flotilla.pid; systemctl start flotilla")
        lost.wait_for_cluster(self.token)

    def run_step(self, name: str) -> None:
        start = time.monotonic()
        try:
            getattr(self, name)()
            self.settled_instances()
            self.check_celery()
            self.add_record(name)
            self.check_records()
            check(self.most_beats == 1, f"{self.most_beats} instances of beat ran at once")
        except Exception:
            print(self.hosts[0].sh(f"export FLOTILLA_TOKEN={self.token}; flotilla ps; flotilla logs --level error --since 5m | cut -c -300 | tail -n 40", None))
            raise
        print(f"{name}: {time.monotonic() - start:.0f} s", flush=True)


@contextlib.contextmanager
def docker_hub() -> Iterator[None]:
    """Serves the images from a registry, whose storage is kept between runs."""
    settings = hub_images.CACHE / "registry.yaml"
    settings.write_text(json.dumps({"version": "0.1", "storage": {"filesystem": {"rootdirectory": str(hub_images.CACHE / "registry")}},
                                    "http": {"addr": REGISTRY}}))
    registry = subprocess.Popen(["docker-registry", "serve", settings], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                                preexec_fn=rig.die_with_parent)
    try:
        wait_until("the registry listens", lambda: run("ss", "-Hltn", "src", REGISTRY), 60, 0.1)
        for image in hub_images.IMAGES:
            hub_images.run("skopeo", "copy", "--quiet", "--preserve-digests", "--dest-tls-verify=false",
                           f"oci:{hub_images.LAYOUT}:{hub_images.tag_of(image)}", f"docker://{REGISTRY}/{'' if '/' in image else 'library/'}{image}")
        yield
    finally:
        registry.kill()
        registry.wait()


def build_programs() -> None:
    hub_images.build_all()
    project = shutil.copytree(SOURCES / "ledger", JAR.parents[1], dirs_exist_ok=True)
    hub_images.run("mvn", "--batch-mode", "--quiet", "--file", project, "package")


STEPS = ["machine_loss", "crash", "release", "database_release", "reimport"]


def main() -> int:
    with Machines(3, kind=Host) as world:
        home = pathlib.Path(world.root)
        home.chmod(0o755)
        run("ip", "addr", "add", f"{CLIENT}/24", "dev", "br0")
        with docker_hub():
            cluster = Cluster(list(world.all), home)
            for name in ("first_deployment", *(step for step in STEPS if step in (sys.argv[2:] or STEPS))):
                cluster.run_step(name)
    return 0


if __name__ == "__main__":
    if len(sys.argv) < 2 or set(sys.argv[2:]) - set(STEPS) or os.geteuid() != 0 or not find_compose():
        sys.exit(__doc__)
    if INSIDE not in os.environ:
        build_programs()
    sys.exit(run_in_own_network(main))
