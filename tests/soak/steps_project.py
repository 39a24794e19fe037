"""What a team does with one environment's services. The runner holds the environment's lock."""

import json

import soak_visitors
from soak_project import write_checkout
from soak_promises import check_one_deployment, wait_for_deployments
from soak_turn import Turn, succeeded_or_says
from soak_world import COMMAND_LIMIT_S, MARKER, require

DEFECTS = ("exits-at-start", "fails-every-page", "fails-inner-pages")  # see shop/shop_front.py


def served(turn: Turn, field: str) -> str:
    return str(json.loads(soak_visitors.read(turn.world, turn.environment, "/"))[field])


def deploy(turn: Turn, *flags: str) -> None:
    """--force lets the team repeat a release that a fault has rolled back."""
    world, environment = turn.world, turn.environment
    write_checkout(world, environment)
    turn.run("deploy", *environment.flags, "--force", *flags, after_kill=lambda: check_one_deployment(world, environment))


def end_monitoring(turn: Turn) -> None:
    """Makes the checkout the project's last good deployment."""
    world, environment = turn.world, turn.environment

    def complaint() -> object:
        latest = wait_for_deployments(world, environment)
        if latest["state"] == "monitoring":
            for name, service in world.services(environment).items():
                if service["release"]["phase"] == "watching":
                    turn.repeat("promote", *environment.flags, name, accept=succeeded_or_says("no rollout is in progress"))
        require(5, latest["state"] in ("monitoring", "succeeded"), f"a good deployment has failed: {latest}")
        return latest["state"] != "succeeded" and latest

    world.eventually(5, complaint, COMMAND_LIMIT_S)


def wait_until_served(turn: Turn, field: str, value: str) -> None:
    world, environment = turn.world, turn.environment

    def complaint() -> object:
        latest = world.project(environment)["latest"]
        require(5, latest["state"] not in ("rolled_back", "halted"), f"a good deployment has failed: {latest}")
        return (found := served(turn, field)) != value and f"the {field} is {found} instead of {value}: {latest}"

    world.eventually(5, complaint)


def create_environment(turn: Turn) -> None:
    environment = turn.environment
    turn.world.site.point_domain(environment.host, *turn.world.members)
    write_checkout(turn.world, environment)
    environment.payment_key = f"{environment.name}.key"
    flags = environment.flags if turn.world.has_edition else ()  # the latest release has no --env for this command
    turn.run("queue", "add", *flags, f"{environment.project}_MAIL", f"{environment.project}.mail")
    turn.run("secret", "set", *environment.flags, "payment-key", given=f"{MARKER}.{environment.payment_key}")
    deploy(turn)


def remove_environment(turn: Turn) -> None:
    stream = f"{turn.environment.project}_MAIL"

    def complaint() -> object:
        listed = turn.world.flotilla("queue", "ls")
        return (listed.code != 0 or stream in listed.output) and f"the stream {stream} remains: {listed}"

    if turn.environment.name == "production":
        turn.run("remove", "--project", turn.environment.project)
        for volume in ("db-data", "uploads", *(f"{member}-data" for member in turn.environment.database_members()[1:])):
            turn.run("volume", "rm", f"{turn.environment.project}-{volume}", "--purge")
        turn.run("queue", "rm", stream, accept=succeeded_or_says("not found"))
    else:
        turn.run("remove", *turn.environment.flags, "--volumes")
    turn.world.eventually(7, complaint)


def release(turn: Turn) -> None:
    turn.environment.version = f"{turn.environment.name}-{turn.step.number}"
    deploy(turn)
    wait_until_served(turn, "version", turn.environment.version)


def broken_release(turn: Turn) -> None:
    """Only the front end is broken, but the worker and the job must return to their earlier files too."""
    world, environment = turn.world, turn.environment
    before = wait_for_deployments(world, environment)["number"]
    defect = turn.chance.choice(DEFECTS)

    def latest() -> dict[str, object]:
        return dict(world.project(environment)["latest"])

    with turn.outage(f"{environment.name} gets a release that {defect}", environment):
        write_checkout(world, environment, f"{turn.step.number}-{defect}")
        turn.run("deploy", *environment.flags, accept=lambda _: latest()["number"] != before)
        wait_for_deployments(world, environment)
        world.eventually(5, lambda: (found := latest())["state"] not in ("failed", "rolled_back", "halted") and f"the broken deployment stays: {found}")
        world.eventually(5, lambda: defect in served(turn, "version") and "the broken release still serves")
        write_checkout(world, environment)


def roll_back(turn: Turn) -> None:
    """Makes a release first, because older ones may need a database that has another name now."""
    world, environment = turn.world, turn.environment
    deploy(turn)
    end_monitoring(turn)
    number, version = world.services(environment)["shop"]["stable"], environment.version
    environment.version = f"{environment.name}-{turn.step.number}"
    write_checkout(world, environment)
    turn.run("deploy", *environment.flags, "--force", "--only", "shop")
    new_secret(turn)
    turn.run("rollback", *environment.flags, "shop", number, accept=succeeded_or_says("already"))
    environment.version = version
    world.eventually(5, lambda: served(turn, "version") != version and "the rollback has not replaced the release")
    wait_until_served(turn, "key", environment.payment_key)


def roll_back_project(turn: Turn) -> None:
    """A second `rollback` would go back further, so the team repeats the command only if the cluster has not recorded it."""
    world, environment = turn.world, turn.environment
    deploy(turn)
    end_monitoring(turn)
    before = environment.version
    release(turn)
    end_monitoring(turn)
    turn.repeat("rollback", *environment.flags, accept=lambda _: world.project(environment)["latest"]["kind"] == "rollback")
    environment.version = before
    wait_until_served(turn, "version", before)


def scale(turn: Turn) -> None:
    world, environment = turn.world, turn.environment
    name, count = environment.names[turn.chance.choice(("shop", "prices", "shop-worker"))], turn.chance.randint(1, 3)
    turn.run("scale", *environment.flags, name, count)
    world.eventually(5, lambda: (ready := world.services(environment)[name]["ready"]) != count and f"{name} has {ready} of {count} instances")


def new_secret(turn: Turn) -> None:
    environment = turn.environment
    environment.payment_key = f"{environment.name}.key{turn.step.number}"
    turn.run("secret", "set", *environment.flags, "payment-key", given=f"{MARKER}.{environment.payment_key}")
    wait_until_served(turn, "key", environment.payment_key)


def rename_service(turn: Turn) -> None:
    environment = turn.environment
    original = turn.chance.choice(("shop-worker", "uploads", "report"))
    environment.names[original] = f"{original}{turn.step.number}"
    with turn.outage(f"{original} of {environment.name} gets a new name", environment):
        deploy(turn, "--remove-orphans")
        end_monitoring(turn)


def remove_service(turn: Turn) -> None:
    """Removes a service by mistake, and deploys it again. Its volume must keep its data."""
    environment = turn.environment
    name = turn.chance.choice([*(environment.names[name] for name in ("shop-worker", "prices", "uploads", "report", "db")), *environment.database_members()])
    with turn.outage(f"{name} of {environment.name} is removed", environment):
        turn.run("remove", *environment.flags, name, accept=succeeded_or_says("no such service"))
        require(7, name not in turn.world.services(environment), f"{name} is still listed")
        deploy(turn)
        end_monitoring(turn)
