"""Checks the promises about data, environments, recovery and problems (1, 3, 5 and 6) from outside the cluster."""

import base64
import contextlib
import datetime
import json
import math
import os
import re
import time
from typing import Any

import rig
import soak_visitors
from production import Machine
from soak_world import COMMAND_LIMIT_S, MARKER, NETWORK_ERRORS, Environment, World, require

NAMING_S = 35  # the longest delay of a problem that names a fault is 20 s
CLEARING_S = 330  # some problems stay listed for five minutes after their cause
CHECKPOINTER = re.compile(r"postgres: (\S+: )?checkpointer")  # Patroni adds the name of its cluster
# Becomes ready on every node, but only if the instance cannot read the node's secret.
PROBE = {"name": "probe", "run": "test ! -r /etc/flotilla/secret && exec sleep infinity", "listen": "none", "scale": 3, "place": {"per_node": 1},
         "rollout": {"steps": "none", "healthy": "1s", "batch": "100%", "watch": "off", "deadline": "2m"}}


def check_items(environment: Environment, kind: str, found: list[str], before: float) -> None:
    missing = environment.ledgers[kind].missing(found, before)
    require(1, not missing, f"{environment.name} lacks {len(missing)} items of the kind {kind}, such as {missing[:3]}")
    # A team may copy production's data to another environment, but never does the opposite.
    foreign = [item for item in found if not item.startswith((f"{MARKER}.{environment.name}.", f"{MARKER}.production."))]
    require(3, not foreign, f"{environment.name} has items of another environment, such as {foreign[:3]}")


def check_data(world: World, environment: Environment) -> None:
    start = world.now()

    def listed(kind: str) -> list[str]:
        return soak_visitors.read(world, environment, f"/list/{kind}").split()

    def check_lists() -> None:
        for kind in ("row", "upload"):
            check_items(environment, kind, listed(kind), start)

    world.eventually(5, check_lists)
    lines = world.succeed("queue", "peek", f"{environment.project}_MAIL", "--limit", 10**6, "--json").output.splitlines()
    check_items(environment, "message", [base64.b64decode(json.loads(line)["data"]).decode() for line in lines], start)
    world.eventually(1, lambda: [f"the worker has not got {item}" for item in environment.ledgers["delivery"].missing(listed("delivery"), start)[:3]])


def keep_checking_databases(world: World) -> None:
    """Two servers on one volume corrupt it, although its rows may stay readable for a while. Each server has one checkpointer."""
    while True:
        world.sleep(4)
        for machine in world.members:
            servers = [process.pid for process in machine.processes() if CHECKPOINTER.match(process.command)]
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # a server has just ended
                directories = {os.stat(f"/proc/{pid}/cwd").st_ino for pid in servers}
                require(1, len(directories) == len(servers), f"two PostgreSQL servers run on one volume of {machine}")


def fingerprint(world: World, environment: Environment) -> dict[str, object]:
    """Returns what only a command changes. A restore changes the directory of a volume."""
    found: dict[str, object] = {}
    for name, one in world.services(environment).items():
        if name in environment.service_names():
            found.update({f"release of {name}": one["release"]["number"], f"service {name}": (one["state"] == "stopped", one["pinned"] and one["count"])})
    if latest := world.project(environment).get("latest"):
        found["deployment"] = latest["number"]
    found.update((f"volume {one['name']}", one["directory"]) for one in world.api("/v1/fleet/volumes")["volumes"]
                 if one.get("project") == environment.project)
    found.update((f"secret {one['path']}", max(version["version"] for version in one["versions"])) for one in world.api("/v1/fleet/secrets")["secrets"]
                 if one["path"].startswith(f"{environment.project}/"))
    return found


def check_unchanged(world: World, environment: Environment) -> None:
    before, now = environment.fingerprint, fingerprint(world, environment)
    if environment.was_deploying:
        latest = world.project(environment)["latest"]
        require(5, latest["state"] not in ("rolling_back", "rolled_back", "halted"), f"a good deployment has failed: {latest}")
    changes = [f"{key} from {before.get(key)} to {now.get(key)}" for key in sorted({*before, *now}) if before.get(key) != now.get(key)]
    require(3, not changes, f"no command was meant for {environment.name}, but this has changed: {'; '.join(changes)}")


def wait_for_deployments(world: World, environment: Environment) -> dict[str, Any]:
    """Waits until no deployment is queued or replaces instances, and returns the newest one, if any."""
    def latest() -> dict[str, Any]:
        return dict(world.project(environment).get("latest", {}))

    world.eventually(5, lambda: (found := latest()).get("state") in ("queued", "deploying", "rolling_back") and f"unfinished: {found}", COMMAND_LIMIT_S)
    return latest()


def check_one_deployment(world: World, environment: Environment) -> None:
    """The front end and the worker are packed from one directory in the same way, so their files are equal within a deployment."""
    def complaint() -> object:
        if not wait_for_deployments(world, environment):
            return None
        if world.project(environment)["halted"]:
            is_listed = any(one["code"] == "deployment_halted" and one["subject"] == environment.project for one in listed_problems(world))
            return not is_listed and f"{environment.name} is halted, but no problem says so"
        artifacts = {}
        for name, one in world.services(environment).items():
            if re.fullmatch(r"shop|shop-worker\d*", name) and one["state"] not in ("stopped", "removing"):
                number = one["stable"] if one["release"]["phase"] in ("failed", "rolled_back") else one["release"]["number"]
                artifacts[name] = world.api(f"/v1/fleet/services/{one['name']}/releases/{number}")["artifact"]
        return len(set(artifacts.values())) > 1 and f"the services of {environment.name} have different files: {artifacts}"

    world.eventually(5, complaint)


def wait_for_nodes(world: World) -> None:
    def complaint() -> list[str]:
        statuses = {machine: machine.status() for machine in world.members}
        return [f"{machine} is not healthy" for machine, status in statuses.items() if not (rig.is_settled(status, 3) and status["known_leader"])]

    world.eventually(5, complaint)


def missing_standbys(world: World, environment: Environment) -> list[str]:
    """A group that only works would not survive the next fault."""
    result = world.flotilla("exec", *environment.flags, environment.database_members()[0], "--", "patronictl", "list", "--format", "json",
                            directory=environment.directory)
    members = json.loads(result.output.splitlines()[-1]) if result.code == 0 and result.output else []
    roles = sorted(member["Role"] for member in members if member["State"] in ("running", "streaming"))
    return [] if roles == ["Leader", "Sync Standby", "Sync Standby"] else [f"the primary does not have two standbys: {result}"]


def wait_for_services(world: World, environment: Environment) -> None:
    def complaint() -> list[str]:
        services = world.services(environment)
        states = {name: services.get(name, {}).get("state") for name in environment.service_names()}
        failing = [f"{environment.project}/{name} is {state}" for name, state in states.items() if state not in ("running", "idle")]
        if environment.has_ha and not failing:
            failing = missing_standbys(world, environment)
        if not failing:
            soak_visitors.visit_all_pages(world, environment)
        return failing

    world.eventually(5, complaint)


def check_job(world: World, environment: Environment) -> None:
    def complaint() -> object:
        result = world.flotilla("job", "run", *environment.flags, environment.names["report"], directory=environment.directory)
        require(5, result.code == 0 or "(conflict)" in result.errors, f"the job fails: {result}")  # a scheduled run may be in progress
        return result.code and result

    world.eventually(5, complaint)


def check_schedule(world: World, environment: Environment, since: float) -> None:
    """Waits for a run of the cron job that the schedule has started after `since`, and for the row that it writes."""
    name = world.services(environment)[environment.names["report"]]["name"]

    def complaint() -> object:
        runs = [run for run in world.api(f"/v1/fleet/services/{name}")["runs"]
                if not run["who"] and datetime.datetime.fromisoformat(run["made"]).timestamp() >= since]
        rows = soak_visitors.read(world, environment, "/list/report").split()
        return not any(run["state"] == "done" and str(run["number"]) in rows for run in runs) and f"no scheduled run has succeeded: {runs}"

    world.eventually(5, complaint)


def check_new_deployment(world: World) -> None:
    world.succeed("deploy", "-", given=json.dumps(PROBE))
    world.succeed("remove", "probe")


def problems_at(machine: Machine) -> list[Any]:
    """Returns the problems that `flotilla status` lists at this node, and their consequences."""
    return [one for problem in machine.api("/v1/flotilla/problems")["problems"] for one in (problem, *problem["consequences"])]


def listed_problems(world: World) -> list[Any]:
    """Returns the problems at the nodes that no fault holds."""
    problems = []
    for machine, lock in zip(world.members, world.slot_locks):
        if not lock.locked() or all(other.locked() for other in world.slot_locks):
            try:
                problems += problems_at(machine)
            except (*NETWORK_ERRORS, rig.Failure) as error:
                world.log(f"{machine} does not list problems: {error!r}", "")
    return problems


def keep_checking_causes(world: World) -> None:
    """Fails if visitors keep failing during a fault, and `status` names none of the present faults."""
    unnamed_since = math.inf
    while True:
        world.sleep(2)
        now, faults = time.monotonic(), world.faults_since(math.inf)
        tests = [fault.is_named_by for fault in faults if fault.is_named_by]
        if not faults or len(tests) < len(faults) or world.last_visitor_failure < now - soak_visitors.TIMEOUT_S - 2:
            unnamed_since = math.inf
            continue
        problems = listed_problems(world)
        is_named = any(test(problem) for test in tests for problem in problems)
        world.counts["causes named"] += is_named and unnamed_since < math.inf
        unnamed_since = math.inf if is_named else min(unnamed_since, now)
        require(6, now < max(unnamed_since, min(fault.start for fault in faults)) + NAMING_S,
                f"{[fault.text for fault in faults]}, but status lists {sorted({problem['summary'] for problem in problems})}")


def check_no_problem(world: World) -> None:
    def complaint() -> object:
        problems = sorted({f"{one['code']}: {one['summary']}. {one['cause']}" for one in listed_problems(world)})
        return problems or ("no problems detected" not in (status := world.flotilla("status").output) and status)

    world.eventually(6, complaint, CLEARING_S)
