"""The npm client `consul` at every node: locks, transactions, heartbeats and watches (tests/wire/clients/consul_npm_worker.js)."""

import json

import bed
import npm_clients
import rig

WORKER = "consul_npm_worker.js"


def witness(ground):
    folder = ground.folder("npm")
    trouble = npm_clients.install(folder, WORKER)
    if trouble:
        raise bed.Missing(trouble)
    version = json.loads((folder / "node_modules/consul/package.json").read_text())["version"]
    for node in ground.nodes.nodes:
        ground.start(f"npm-{node.number}", ["node", folder / WORKER, node.http])

    def numbers_after(word):
        """The numbers behind this word, of each worker."""
        logs = (log.read_text().split("\n")[:-1] for log in sorted(ground.root.glob("npm-*.log")))
        return [[int(line.split()[1]) for line in lines if line.startswith(word)] for lines in logs]

    def counted():
        return sum(numbers_after("counted"), [])

    rig.wait_until("all count", lambda: all(numbers_after("counted")), bed.PROGRESS_S)
    ground.kill_leaders(lambda: len(counted()))
    numbers = counted()
    rig.wait_until("all watches have caught up", lambda: all(seen[-1] >= max(numbers) for seen in numbers_after("saw")), bed.PROGRESS_S)
    rig.check(len(set(numbers)) == len(numbers), "two have held the lock at once")
    rig.check(all(seen == sorted(seen) for seen in numbers_after("saw")), "a watch has gone back")
    rig.wait_until("all see all", lambda: [seen[-1] for seen in numbers_after("workers")] == [3, 3, 3], bed.PROGRESS_S)
    return f"npm `consul` {version}", "Consul's services, sessions and transactions", f"three count to {max(numbers)} under a lock, no number twice; no watch goes back"
