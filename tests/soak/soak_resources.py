"""Checks promise 7 on the machines: what was removed leaves nothing behind, and Flotilla's own processes and files stay small."""

import collections
import contextlib
import os
import pathlib
import re

from child import has_sanitizer
from machines import PROGRAM
from production import Machine
from soak_world import Environment, World

# Several times what a node needs for the shop. A leak with each request or each step passes them within a long run.
DESCRIPTORS_MAX, THREADS_MAX, MEMORY_MAX_MIB, DATA_MAX_MIB = 600, 64, 256, 1536
# A machine has each of these once at most. The kernel keeps 15 characters of a name.
SINGLE_PROCESSES = ("flotilla-spawne", "flotilla-spare", "flotilla-router", "flotilla-filter", "flotilla-monito", "wireguard-go")
# Prints what a machine has for services. After the removal of all services, it prints nothing.
INVENTORY = r"""ip -brief link show type veth | grep -v ^eth
find /sys/fs/cgroup -type d -path '*flotilla.services*/*'
find /var/lib/flotilla-services -mindepth 3 -maxdepth 3 -path '/var/lib/flotilla-services/volumes/*'
find /var/lib/flotilla /var/lib/flotilla-services /run -maxdepth 4 -regextype egrep \
    -regex '.*[/.-](shop|worker|prices|uploads|report|db|probe)[0-9]*(-[abc])?-[0-9]+([.-][^/]*)?'
find /var/tmp -mindepth 1 -maxdepth 1
grep /var/lib/flotilla /proc/1/mounts
"""


def excess_of_process(pid: int) -> list[str]:
    status = dict(line.split(":", 1) for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines())
    usage = [("descriptors", len(os.listdir(f"/proc/{pid}/fd")), DESCRIPTORS_MAX), ("threads", int(status["Threads"]), THREADS_MAX)]
    if not has_sanitizer(str(PROGRAM)):  # a sanitizer keeps freed memory
        usage.append(("MiB of memory", int(status.get("RssAnon", "0").split()[0]) >> 10, MEMORY_MAX_MIB))
    return [f"{status['Name'].strip()} has {used} {unit}" for unit, used, most in usage if used > most]


def excess_of_machine(machine: Machine, instances: set[str]) -> list[str]:
    processes = machine.processes()
    names = collections.Counter(process.name for process in processes)
    found = [f"{names[name]} processes are named {name}" for name in SINGLE_PROCESSES if names[name] > 1]
    for process in processes:
        with contextlib.suppress(OSError):  # the process has just ended
            if process.name.startswith("flotilla"):
                found += excess_of_process(process.pid)
            instance = re.search(rb"(?:^|\0)INSTANCE=([^\0]+)", pathlib.Path(f"/proc/{process.pid}/environ").read_bytes())
            owner = process.command.split()[-1].partition(".")[0] if process.name == "flotilla-shim" and process.command else instance and instance[1].decode()
            if owner and owner not in instances:
                found.append(f"{process.command} runs for {owner}, which the cluster does not have")
    size_mib = int(machine.sh("du -smx /var/lib/flotilla 2>/dev/null", expected=None).split()[0])
    return [f"{machine}: {text}" for text in found + [f"the data directory has {size_mib} MiB"] * (size_mib > DATA_MAX_MIB)]


def check_bounded(world: World) -> None:
    """Relies on there being no step in progress."""
    def complaint() -> list[str]:
        services = world.api("/v1/fleet/services?instances")["services"]
        expected = {(environment.project, name) for environment in world.environments.values() for name in environment.service_names()}
        found = [f"the service {one['name']} exists" for one in services if (one.get("project"), one.get("short_name")) not in expected]
        instances = {one["id"] for service in services for one in service["instances"] if one["alive"]}
        return found + [text for machine in world.members for text in excess_of_machine(machine, instances)]

    world.eventually(7, complaint)


def check_environment_is_gone(world: World, environment: Environment) -> None:
    def complaint() -> list[str]:
        lists = [str(world.api(f"/v1/fleet/{name}")) for name in ("services", "volumes", "secrets", "projects")] + [str(world.api("/v1/catalog/services"))]
        lists += [str(world.flotilla("route", "ls")), str(world.flotilla("certificate", "ls"))]
        lists += [str(list(machine.root.glob("var/lib/flotilla-services/volumes/*/*"))) for machine in world.members]
        return re.findall(rf"\S*\b{environment.name}\b\S*", " ".join(lists))

    world.eventually(7, complaint)


def check_machines_are_empty(world: World) -> None:
    world.eventually(7, lambda: [f"{machine} still has {line}" for machine in world.members
                                 for line in machine.run("bash", "-c", INVENTORY, expected=None).splitlines()])
