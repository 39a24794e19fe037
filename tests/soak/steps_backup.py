"""What a team does with backups, and the check of promise 2."""

import datetime
import math
import re

import soak_promises
from production import OFFSITE_FLAGS
from soak_model import Backup, promised_backups
from soak_turn import Turn, succeeded_or_says
from soak_world import MARKER, Environment, Result, World, require

LIST_ROW = re.compile(r"(?m)^([0-9a-f]{8}) +(\S+ \S+) UTC \([^)]*\) +complete +(\S+) +(.*)$")
VOLUMES = {"db": "db-data", "uploads": "uploads"}
CLOCK_CONVERSION_S = 2  # containers do not follow the test's clock, so the archiver converts their times
LEDGERS = {"db": ("row", "delivery"), "uploads": ("upload",)}


def verified_backups(world: World) -> set[str]:
    results = [volume["backup"].get("verification") or {} for volume in world.api("/v1/fleet/volumes")["volumes"]]
    return {result["id"] for result in results if result.get("result") == "passed"}


def list_backups(turn: Turn) -> list[Backup]:
    """Returns the complete backups, oldest first, and checks that none is missing."""
    world = turn.world
    known, verified = set(world.backups), verified_backups(world)

    def parse(result: Result) -> list[Backup]:
        return [Backup(name, repository, datetime.datetime.fromisoformat(f"{time}Z").timestamp(), frozenset(rest.replace(",", "").split()))
                for name, time, repository, rest in LIST_ROW.findall(result.output)]

    def is_whole(result: Result) -> bool:
        """A list that lacks the copies of an unreachable node must say so."""
        return result.code == 0 and "warning" not in result.errors

    listed = parse(turn.repeat("backups", "list", accept=is_whole, promise=2))
    world.backups |= set(listed)
    missing = [backup for backup in promised_backups(list(world.backups)) & known
               if backup.id not in {one.id for one in listed} and backup.repository not in world.removed_nodes]
    require(2, not missing, f"these backups are gone: {missing}")
    gone = [backup for backup in known - set(listed) if backup.id in verified & verified_backups(world) and backup.repository not in world.removed_nodes]
    require(2, not gone, f"these backups are the newest that have passed verification, and are gone: {gone}")
    return sorted(listed, key=lambda backup: backup.time)


def backups_of(turn: Turn, environment: Environment, service: str) -> list[Backup]:
    """Returns the backups of the service whose contents the test knows, oldest first."""
    return [backup for backup in list_backups(turn)
            if f"{environment.project}-{VOLUMES[service]}" in backup.volumes and backup.id in turn.world.backup_starts]


def back_up(turn: Turn) -> None:
    start = turn.world.now()
    result = turn.run("backups", "now", promise=2)
    names = re.findall(r"Backup (\w+) is complete", result.output)
    turn.world.backup_starts.update((name, start) for name in names)
    turn.world.last_backup_start = max(turn.world.last_backup_start, start)
    listed = {backup.id for backup in list_backups(turn)}
    require(2, names and listed >= set(names), f"the list of backups lacks some of {names}")


def check_sample(turn: Turn) -> None:
    """Reads one restore point of a database and one of uploads, and compares each with what had been acknowledged."""
    environment = turn.environment
    for service in VOLUMES:
        flags = ["--dump"] if service == "db" else []
        if not (backups := backups_of(turn, environment, service)):
            back_up(turn)
            backups = backups_of(turn, environment, service)
        backup = turn.chance.choice(backups)
        command = ("backups", "get", *environment.flags, VOLUMES[service], "--backup", backup.id)
        result = turn.repeat(*command, *flags, accept=succeeded_or_says("no dump"), promise=2)
        if result.code != 0:  # the database was not running, so the backup has its files
            result = turn.repeat(*command, promise=2)
        found = re.findall(rf"{MARKER}\.[\w-]+\.[0-9a-f]{{12}}", result.output)
        missing = environment.ledgers[LEDGERS[service][0]].missing(found, turn.world.backup_starts[backup.id])
        require(2, not missing, f"backup {backup.id} lacks {len(missing)} items of {service}, such as {missing[:3]}")
        turn.world.counts["restore points read"] += 1


def ensure_usable_backup(turn: Turn) -> None:
    if turn.world.last_backup_start <= 0:
        back_up(turn)


def allow_loss(turn: Turn, environment: Environment, service: str, since: float) -> None:
    for kind in LEDGERS[service]:
        # The worker may store a message of any age after a backup. The stream itself still has all messages.
        environment.ledgers[kind].allow_loss(-math.inf if kind == "delivery" else since, turn.world.now())


def verify_backup(turn: Turn) -> None:
    ensure_usable_backup(turn)
    turn.run("backups", "verify", *turn.environment.flags, turn.environment.names["db"], promise=2)


def restore(turn: Turn) -> None:
    world, environment = turn.world, turn.environment
    service = turn.chance.choice(("db", "db", "uploads"))
    ensure_usable_backup(turn)
    since = world.last_backup_start

    def after_kill() -> None:
        soak_promises.wait_for_services(world, environment)

    with turn.outage(f"{service} of {environment.name} is restored", environment):
        result = turn.run("backups", "restore", *environment.flags, environment.names[service], promise=2, after_kill=after_kill)
    require(1, "Later changes are lost" in result.output, f"the restore has not named its loss: {result}")
    allow_loss(turn, environment, service, since)


def restore_to_time(turn: Turn) -> None:
    """Every row that was acknowledged before the time must survive. A restore just before this one leaves a gap in the archive."""
    world, environment = turn.world, turn.environment
    name = f"{environment.project}-{VOLUMES['db']}"

    def await_archive() -> None:
        now = datetime.datetime.fromtimestamp(world.now(), datetime.timezone.utc).isoformat()
        world.eventually(2, lambda: not any(volume["name"] == name and volume["backup"].get("archive", {}).get("last", "") > now
                                            for volume in world.api("/v1/fleet/volumes")["volumes"]) and f"the archive of {name} is behind")

    await_archive()
    time = world.now()
    await_archive()
    with turn.outage(f"the database of {environment.name} is restored to a time", environment):
        turn.run("backups", "restore", *environment.flags, environment.names["db"], "--at",
                 datetime.datetime.fromtimestamp(time, datetime.timezone.utc).isoformat(), promise=2,
                 after_kill=lambda: soak_promises.wait_for_services(world, environment))
    allow_loss(turn, environment, "db", time - CLOCK_CONVERSION_S)


def copy_to_staging(turn: Turn) -> None:
    """Loads production's database into staging, after a wrong guess at the command, which must not reach production."""
    production, staging = turn.world.environments.values()
    with turn.changing(staging), turn.outage("staging gets the database of production", staging):
        ensure_usable_backup(turn)
        turn.world.flotilla("backups", "restore", *staging.flags, staging.names["db"], "--to", production.names["db"], directory=staging.directory)
        turn.environment = production  # a command without --env means production, so it runs in that checkout
        turn.run("backups", "restore", "shop-db-data", "--to", f"{staging.project}/{staging.names['db']}", promise=2)
        allow_loss(turn, staging, "db", -math.inf)


def add_offsite_backups(turn: Turn) -> None:
    ensure_usable_backup(turn)
    flags = [f"/root/{flag}" if flag.startswith(".ssh") else flag for flag in OFFSITE_FLAGS]
    turn.run("cluster", "up", *(machine.destination for machine in turn.world.members), "--from", "/usr/local/bin/flotilla", *flags)
    back_up(turn)
