"""What a team does with an environment's database. The runner holds the environment's lock, except for convert_database and capture_database."""

import json
import time
import urllib.parse

import soak_promises
import soak_visitors
from soak_project import write_checkout
from soak_turn import AFTERMATH_S, Turn, succeeded_or_says
from soak_world import COMMAND_LIMIT_S, MARKER, Result, require
from steps_backup import allow_loss
from steps_project import deploy, end_monitoring, release

CLEAN_UP_S = 25  # the cluster begins to undo an interrupted restore within about 20 s


def restart_database(turn: Turn) -> None:
    """The clients then write to connections whose other end is gone."""
    environment = turn.environment
    name = turn.chance.choice([environment.names["db"], *environment.database_members()]) if environment.has_ha else environment.names["db"]
    with turn.outage(f"{name} of {environment.name} restarts", environment):
        turn.run("restart", *environment.flags, name)


def upgrade_database(turn: Turn) -> None:
    """Moves to the other of two major versions, which the images of a single server only claim. No acknowledged row may be lost."""
    if turn.environment.has_ha and len(turn.world.ha_keys) < 2:
        turn.world.log("is skipped, because OTHER_POSTGRES names no second version")
        turn.world.counts["steps skipped"] += 1
        return
    turn.environment.database_image ^= 1
    with turn.outage(f"the database of {turn.environment.name} gets another major version", turn.environment):
        deploy(turn, "--upgrade-database")
        end_monitoring(turn)


def convert(turn: Turn, has_ha: bool) -> None:
    world, environment = turn.world, turn.environment
    environment.has_ha = has_ha
    with turn.outage(f"the database of {environment.name} {'gets' if has_ha else 'loses'} the key ha", environment):
        deploy(turn, "--upgrade-database")
        end_monitoring(turn)
        soak_promises.wait_for_services(world, environment)
    soak_promises.check_data(world, environment)


def convert_database(turn: Turn) -> None:
    """Makes production's database a single server, and a group again. No acknowledged row may be lost."""
    turn.environment = turn.world.environments["production"]
    with turn.changing(turn.environment):
        convert(turn, has_ha=False)
        convert(turn, has_ha=True)


def rename_database(turn: Turn) -> None:
    world, environment = turn.world, turn.environment
    if environment.has_ha:
        check_rename_is_rejected(turn)
        return
    environment.names["db"] = f"db{turn.step.number}"
    with turn.outage(f"the database of {environment.name} gets a new name", environment):
        if turn.chance.random() < 0.5:  # the team forgets the flag at first
            write_checkout(world, environment)
            world.flotilla("deploy", *environment.flags, directory=environment.directory)
        deploy(turn, "--remove-orphans")
        end_monitoring(turn)


def check_rename_is_rejected(turn: Turn) -> None:
    """A database with `ha` cannot be renamed, so the attempt must change nothing."""
    world, environment = turn.world, turn.environment
    name, environment.names["db"] = environment.names["db"], f"db{turn.step.number}"
    write_checkout(world, environment)
    environment.names["db"] = name
    result = world.flotilla("deploy", *environment.flags, "--remove-orphans", directory=environment.directory)
    require(1, result.code != 0 and "renamed_from" in result.errors, f"the new name is not rejected: {result}")
    write_checkout(world, environment)
    soak_promises.check_unchanged(world, environment)


# ---- the password


def shell_command(turn: Turn, script: str, *args: str) -> tuple[str, ...]:
    """Returns the command that runs the script with the variables and the network of the front end."""
    return ("exec", *turn.environment.flags, "shop", "--", "sh", "-c", script, "sh", *args)


def is_login_rejected(turn: Turn, user: str, password: str) -> bool:
    def has_verdict(result: Result) -> bool:
        return result.code == 0 or "password authentication failed" in result.errors + result.output

    script = 'PGUSER=$1 PGPASSWORD=$2 psql -Xwc "SELECT 1" "postgresql://${DATABASE_URL##*@}"'
    return turn.repeat(*shell_command(turn, script, user, password), accept=has_verdict).code != 0


def read_login(turn: Turn) -> tuple[str, str]:
    url = urllib.parse.urlsplit(turn.repeat(*shell_command(turn, "printenv DATABASE_URL")).output.strip())
    return urllib.parse.unquote(url.username or ""), urllib.parse.unquote(url.password or "")


def check_no_request_failed(turn: Turn, since: float) -> None:
    """A command that is killed or runs twice is no excuse."""
    excuses = [one for one in turn.world.disturbances if one.is_fault or one.is_outage]
    failed = [request.text for request in turn.environment.failed_requests
              if request.time >= since and not any(one.start <= request.time <= one.end + AFTERMATH_S for one in excuses)]
    require(8, not failed, f"{len(failed)} requests to {turn.environment.name} have failed, such as {failed[:3]}")


def change_database_password(turn: Turn) -> None:
    """The release afterwards shows that a migration has the new password too."""
    world, password = turn.world, f"{MARKER}@/{turn.step.number}"
    old_user, old_password = read_login(turn)
    start = time.monotonic()
    turn.run("secret", "set", *turn.environment.flags, "db-password", given=password)
    world.eventually(8, lambda: read_login(turn)[1] != password and "the front end still has the old password")
    end_monitoring(turn)
    user = read_login(turn)[0]
    require(8, not is_login_rejected(turn, user, password), "the new password is rejected")
    world.eventually(8, lambda: [f"{name} logs in with the old password" for name in {old_user, user} if not is_login_rejected(turn, name, old_password)])
    check_no_request_failed(turn, start)
    release(turn)


# ---- a user's own dump


def replace_data(turn: Turn, state: str, *args: str) -> None:
    """Runs a load or an undo, after which the database has the row `state`.

    A second load or undo would change what the next undo brings back, so the team repeats the command only if it has had no effect.
    """
    world, environment = turn.world, turn.environment

    def is_busy() -> object:
        volumes = [one for one in world.api("/v1/fleet/volumes")["volumes"] if one.get("project") == environment.project]
        return [one for one in volumes if one["state"] == "copying" or any(service.get("paused") for service in one["services"])]

    def has_taken_effect(result: Result) -> bool:
        world.sleep(CLEAN_UP_S if result.code != 0 else 0)
        world.eventually(5, is_busy)
        soak_promises.wait_for_services(world, environment)
        states: list[str] = []
        world.eventually(5, lambda: states.extend(soak_visitors.read(world, environment, "/list/state").split()))
        found = [one for one in states if one.endswith(f".{turn.step.number}")]
        require(1, found == [state] or (result.code != 0 and len(found) == 1), f"the database has {found} instead of {state}, after {result}")
        return found == [state]

    command = ("backups", args[0], *environment.flags, environment.names["db"], *args[1:])
    if turn.step.mishap != "killed" or not has_taken_effect(turn.run_and_kill(*command)):
        turn.repeat(*command, accept=has_taken_effect)


def load_dump(turn: Turn) -> None:
    """Loads the output of pg_dump with one more row, and undoes that. The undo must bring back the rows from after the dump too."""
    world, environment = turn.world, turn.environment
    loaded, replaced = (f"{name}.{turn.step.number}" for name in ("loaded", "replaced"))
    insert = "INSERT INTO public.items VALUES ('state', '{}') ON CONFLICT DO NOTHING;\n".format

    def check_rows(before: float) -> None:
        world.eventually(5, lambda: soak_promises.check_items(environment, "row", soak_visitors.read(world, environment, "/list/row").split(), before))

    dumped = world.now()
    server = environment.database_members()[0] if environment.has_ha else environment.names["db"]  # pg_dump must have the server's version
    dump = turn.repeat("exec", *environment.flags, server, "--", "sh", "-c", 'PGPASSWORD=$POSTGRES_PASSWORD pg_dump ${GROUP:+--host "$GROUP"}').output
    world.site.operator.write(f"/root/{environment.name}.sql", dump + insert(loaded))
    turn.repeat(*shell_command(turn, 'psql -Xc "$1" "$DATABASE_URL"', insert(replaced)))
    start = world.now()
    with turn.outage(f"{environment.name} loads a dump and undoes that", environment):
        replace_data(turn, loaded, "load", f"/root/{environment.name}.sql")
        check_rows(dumped)
        replace_data(turn, replaced, "undo")
        check_rows(start)
    allow_loss(turn, environment, "db", dumped)  # a backup may have the loaded data


def capture_database(turn: Turn) -> None:
    """A small project keeps SQLite in its /tmp, and then gets an upload. Only a fault that ends the instance may lose them."""
    world, name, start = turn.world, f"notes-{turn.step.number}", time.monotonic()
    connect = 'import sqlite3; db = sqlite3.connect("/tmp/notes.db", isolation_level=None); '
    run = f"""python3 -c '{connect}db.execute("CREATE TABLE IF NOT EXISTS notes AS SELECT random()")' && exec sleep infinity"""
    file = {"edition": 2, "name": name, "run": run, "listen": "none", "health": {"ready": {"run": "test -s /tmp/notes.db"}}, "rollout": {"watch": "off"}}

    def read_row() -> str:
        return turn.repeat("exec", "--project", name, name, "--", "python3", "-c", f'{connect}print(*db.execute("SELECT * FROM notes"))').output

    def capture() -> object:
        result = world.flotilla("volume", "capture", name, "data")
        if "is never overwritten" in result.errors:
            world.flotilla("volume", "rm", f"{name}-data", "--purge")
        return result.code != 0 and "already" not in result.errors and result

    with turn.outage(f"{name} moves its database into a volume"):
        turn.repeat("deploy", "-", "--force", given=json.dumps(file))
        world.eventually(6, lambda: not any((one["code"], one["subject"]) == ("database_outside_volume", name) for one in soak_promises.listed_problems(world))
                         and f"no problem names the database of {name}")
        row = read_row()
        changed = world.flotilla("deploy", "-", given=json.dumps({**file, "tags": ["second"]}))
        require(1, "outside every volume" in changed.errors + changed.output or world.faults_since(start), f"a release discards the database: {changed}")
        world.eventually(5, capture, COMMAND_LIMIT_S)
        turn.repeat("deploy", "-", "--force", given=json.dumps({**file, "volumes": ["data"], "run": f'ln -sf "$VOLUME_DATA/notes.db" /tmp && {run}'}))
        require(1, read_row() == row or world.faults_since(start), f"{name} has lost its row")
        turn.repeat("exec", "--project", name, name, "--", "sh", "-c", 'cd "$STATE_DIRECTORY" && mkdir -p uploads && date > uploads/a')
        world.eventually(6, lambda: not any((one["code"], one["subject"]) == ("files_outside_volume", name) for one in soak_promises.listed_problems(world))
                         and not world.faults_since(start) and f"no problem names the upload of {name}")
        changed = world.flotilla("deploy", "-", given=json.dumps({**file, "volumes": ["data"], "tags": ["third"]}))
        require(1, "uploads/a is outside" in changed.errors + changed.output or world.faults_since(start), f"a release discards the upload: {changed}")
        turn.repeat("remove", "--project", name, accept=succeeded_or_says("no such"))
        turn.repeat("volume", "rm", "--project", name, "data", "--purge", accept=succeeded_or_says("no such volume"))
