"""`consul lock` lets one command run at a time, or two with -n 2, through all nodes."""

import subprocess
import threading

import rig

# A place is a folder: making one that is there fails.
COMMAND = 'for place in $PLACES; do if mkdir "$place" 2>/dev/null; then trap "rmdir $place; exit 1" TERM; sleep 0.1 & wait; ' \
          'trap "" TERM; rmdir "$place"; echo ran; exit 0; fi; done; echo crowded'


class Contender:
    """Asks for the lock again and again, at one node."""

    def __init__(self, consul, node, folder, limit):
        self.ran, self.crowded, self.ends = 0, 0, False
        self.command = [consul, "lock", f"-http-addr=127.0.0.1:{node.http}", f"-n={limit}", "-timeout=20s", f"witness/{limit}", COMMAND]
        self.env = {"PLACES": " ".join(str(folder / str(place)) for place in range(limit)), "PATH": "/usr/bin:/bin"}
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        while not self.ends:
            output = subprocess.run(self.command, env=self.env, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                                    preexec_fn=rig.die_with_parent).stdout
            self.ran += "ran" in output
            self.crowded += "crowded" in output
            if "ran" not in output:
                threading.Event().wait(0.5)  # its node is down


def witness(ground):
    consul = ground.tool("consul", "consul")
    version = subprocess.run([consul, "version"], capture_output=True, text=True).stdout.split()[1].lstrip("v")
    folders = {limit: ground.folder(f"places-{limit}") for limit in (1, 2)}
    groups = [[Contender(consul, node, folder, limit) for node in ground.nodes.nodes] for limit, folder in folders.items()]

    def runs():
        return [sum(one.ran for one in group) for group in groups]

    rig.wait_until("commands run", lambda: min(runs()) > 2, 120)
    ground.kill_leaders(lambda: min(runs()))
    for one in sum(groups, []):
        one.ends = True
    for one in sum(groups, []):
        one.thread.join()
    crowded = sum(one.crowded for one in sum(groups, []))
    rig.check(crowded == 0, f"{crowded} commands ran beside more others than may")
    return f"`consul lock` {version}", "Consul's sessions", "{} commands under a lock and {} under a semaphore of 2, never one too many".format(*runs())
