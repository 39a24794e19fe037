"""What a team does with its machines, and with environments that come and go. A round has one such step."""

import contextlib

import soak_promises
import soak_resources
import steps_backup
import steps_project
import wall_clock
from machines import PROGRAM
from production import Machine
from soak_model import DAY_S
from soak_turn import Turn, succeeded_or_says
from soak_world import Disturbance, Environment, World

BINARY = "/usr/local/bin/flotilla"
SECRET = "/etc/flotilla/secret"
LOSS_LIMIT_S = 60


def read_node_names(world: World) -> None:
    world.eventually(5, lambda: world.node_names.update((machine, machine.api("/v1/flotilla/status")["node"]["name"])
                                                        for machine in world.members if machine not in world.node_names))


def run_nightly_backup(world: World, machine: Machine) -> None:
    """Does what the machine's timer would do. The kernel's timers do not follow the test's clock."""
    world.eventually(2, lambda: machine.sh("systemctl start flotilla-backup"))


def preview(turn: Turn) -> None:
    turn.environment = Environment(f"pr-{turn.step.number}")
    with turn.outage(f"the preview {turn.environment.name} comes and goes"):
        steps_project.create_environment(turn)
        soak_promises.wait_for_services(turn.world, turn.environment)
        steps_project.remove_environment(turn)
    soak_resources.check_environment_is_gone(turn.world, turn.environment)


def drain(turn: Turn) -> None:
    node = turn.world.node_names[turn.world.members[turn.step.slot]]
    with turn.outage(f"{node} is drained"):
        turn.run("drain", node, "--force")
        turn.run("drain", node, "--undo")


def upgrade(turn: Turn) -> None:
    """Installs the program under test. The appended bytes make it differ from the installed one."""
    operator = turn.world.site.operator
    operator.write(f"{BINARY}.new", PROGRAM.read_bytes() + str(turn.step).encode(), 0o755)
    operator.run("mv", f"{BINARY}.new", BINARY)
    with turn.outage("the cluster is upgraded"):
        turn.run("cluster", "upgrade", "--from", BINARY)


def rotate_cluster_secret(turn: Turn) -> None:
    """Follows docs/guides/tls.md#rotating-the-secret."""
    world = turn.world
    with world.slot_locks[0]:
        world.site.operator.write("secret", world.members[0].run("cat", SECRET), 0o600)
    for stage in ("add", "switch", "drop"):
        world.succeed("secret", "rotate", "secret", stage)
        for machine, lock in zip(world.members, world.slot_locks):
            with lock:
                world.eventually(5, lambda: not machine.status() and f"{machine} does not respond")
                reloads = machine.log().count("secret_reloaded")
                machine.sh(f"cat >{SECRET}; systemctl kill --kill-who=main --signal=SIGHUP flotilla", given=world.site.operator.run("cat", "secret"))
                world.eventually(5, lambda: machine.log().count("secret_reloaded") == reloads and f"{machine} has not reloaded its secret")
        for command in ("certificate ls --project *", "receivers ls", "secret list --project *"):
            world.eventually(5, lambda: "encrypt" in (text := str(turn.repeat(*command.split()))) and text)


def swap_machine(turn: Turn) -> None:
    world, slot = turn.world, turn.step.slot
    old, new = world.members[slot], world.site.add_machine()
    world.removed_nodes.add(world.node_names[old])
    turn.run("cluster", "replace", old.destination, new.destination, "--from", BINARY, "--yes")
    world.members[slot] = new
    old.power_off()
    read_node_names(world)
    run_nightly_backup(world, new)
    for environment in world.environments.values():
        world.site.point_domain(environment.host, *world.members)
        if environment.has_ha:  # a lost member gets a new volume, which belongs to this step
            soak_promises.wait_for_services(world, environment)
    world.last_backup_start = 0  # the old machine's copies are lost


def replace_machine(turn: Turn) -> None:
    world, environments = turn.world, turn.world.environments.values()
    with turn.changing(*environments), world.slot_locks[turn.step.slot], turn.outage(f"{world.members[turn.step.slot]} is replaced", *environments):
        swap_machine(turn)


def lose_machine(turn: Turn) -> None:
    """Follows docs/tutorial/7-recover.md, once the other faults have ended: `--lost` would also give up a machine that only reboots."""
    world, environments = turn.world, turn.world.environments.values()
    with turn.changing(*environments):
        world.join(world.fault_threads)
        soak_promises.wait_for_nodes(world)
        steps_backup.back_up(turn)
        machine, node = world.members[turn.step.slot], world.node_names[world.members[turn.step.slot]]
        lost = [one["name"] for one in world.api("/v1/fleet/volumes")["volumes"] if one["node"] == node]
        # A database with `ha` needs no restore, and may lose nothing.
        restored = [(environment, service) for environment in environments for service, volume in steps_backup.VOLUMES.items()
                    if f"{environment.project}-{volume}" in lost and not (service == "db" and environment.has_ha)]
        if any(service == "db" for _, service in restored):
            world.sleep(LOSS_LIMIT_S + 10)  # the backup alone must not be enough
        with world.slot_locks[turn.step.slot], turn.outage(f"{machine} is lost with {lost}", *environments):
            kept_until = {"db": world.now() - LOSS_LIMIT_S, "uploads": 0}
            machine.power_off()
            world.eventually(6, lambda: f"{node} is unreachable" not in str(soak_promises.listed_problems(world)) and f"{node} is not named")
            if lost:
                turn.run("backups", "restore", "--lost", "--old-machine-is-off", accept=succeeded_or_says("no volume"), promise=2)
            for environment, service in restored:
                steps_backup.allow_loss(turn, environment, service, max(world.last_backup_start, kept_until[service]))
            swap_machine(turn)


def weeks_pass(turn: Turn) -> None:
    """Turns all machines off, and on again weeks later. Only then does Flotilla take a step of the clocks for elapsed time."""
    world, clock = turn.world, turn.world.site.clock
    assert clock
    days = turn.chance.randint(8, 40)
    with turn.changing(*world.environments.values()), contextlib.ExitStack() as stack:
        for lock in world.slot_locks:
            stack.enter_context(lock)
        with world.disturbed(Disturbance(f"all machines are off for {days} days", is_fault=True)):
            for machine in world.members:
                machine.power_off()
                wall_clock.reboot(machine.root / "var/lib/flotilla")
            clock.set(clock.step_s + days * DAY_S)
            world.join([world.spawn(f"{turn.step}, {machine}", machine.boot) for machine in world.members])
        soak_promises.wait_for_nodes(world)
        for machine in world.members:
            run_nightly_backup(world, machine)
