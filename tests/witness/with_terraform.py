"""Terraform keeps its state in Consul's keys, under a lock: several runs at once, through all nodes, lose no change."""

import json
import subprocess
import threading

import rig

CONFIG = """
terraform {
  backend "consul" {
    path = "witness/state"
  }
}
variable "mark" {}
resource "terraform_data" "mark" {
  input = var.mark
}
"""


class Runner:
    """Applies one change after the other, at one node."""

    def __init__(self, ground, terraform, node):
        self.terraform, self.node, self.folder = terraform, node, ground.folder(f"terraform-{node.number}")
        self.marks, self.failed, self.ends = [], 0, False
        (self.folder / "main.tf").write_text(CONFIG)
        made = self.call("init", f"-backend-config=address=127.0.0.1:{node.http}")
        rig.check(made.returncode == 0, made.stdout + made.stderr)
        self.thread = threading.Thread(target=self.run, daemon=True)

    def call(self, *args):
        return subprocess.run([self.terraform, *args, "-no-color"], cwd=self.folder, env={"CHECKPOINT_DISABLE": "1", "HOME": str(self.folder)},
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, preexec_fn=rig.die_with_parent)

    def run(self):
        while not self.ends:
            mark = f"{self.node.number}-{len(self.marks) + self.failed}"
            if self.call("apply", "-auto-approve", "-lock-timeout=60s", f"-var=mark={mark}").returncode == 0:
                self.marks.append(mark)
            else:
                self.failed += 1  # its node has died
                threading.Event().wait(1)


def witness(ground):
    terraform = ground.tool("terraform", "terraform")
    runners = [Runner(ground, terraform, node) for node in ground.nodes.nodes]
    version = json.loads(runners[0].call("version", "-json").stdout)["terraform_version"]

    def applied():
        return sum(len(runner.marks) for runner in runners)

    for runner in runners:
        runner.thread.start()
    rig.wait_until("changes are applied", lambda: applied() > 2, 120)
    ground.kill_leaders(applied)
    for runner in runners:
        runner.ends = True
    for runner in runners:
        runner.thread.join()
    # Each run that has had the state to itself has raised its serial; two at once would have written the same one.
    serial = rig.ask(ground.nodes.nodes[0].http, "GET", "/v1/kv/witness/state?raw").json()["serial"]
    rig.check(serial >= applied(), f"{applied()} changes were applied, and the state's serial is {serial}")
    failed = sum(runner.failed for runner in runners)
    return f"Terraform {version}", "Consul's keys and sessions", f"{applied()} changes by three at once, none lost; {failed} runs failed at a dead node"
