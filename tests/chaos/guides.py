#!/usr/bin/env python3
"""Runs the commands of docs/tutorial in order, as the pages have them, on the empty machines of production.py.

| Block                | What the test does                                                               |
| sh                   | Runs each line on a terminal, and confirms its questions. Each must succeed      |
| sh ci                | The same without a terminal, with only the exported context                      |
| sh incident          | The same as sh, but after the page's next block has caused the incident          |
| text                 | Finds it in the output of the last sh block                                      |
| console              | Runs each command, and compares its output as manual_test.py does                |
| yaml FILE            | Appends it to the file                                                           |

The machines have no internet, so these parts are stand-ins: ./install and the CI job's download copy the program under
test, uv copies Debian's psycopg2, and the image of PostgreSQL is that of database_images.py.

guides.py FLOTILLA: prints TAP, with each command and its duration. Needs root. Standard library only.
"""

import pathlib
import re
import shlex
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import database_images  # noqa: E402
import manual  # noqa: E402
import production  # noqa: E402
from assertions import equal  # noqa: E402
from rig import check, wait_until  # noqa: E402

HOSTS = ("shop.example.com", "staging.example.com")
BINARY, CHECKOUT = "/usr/local/bin/flotilla", "/root/checkout"
# Each run installs another binary, so that `cluster upgrade` has something to replace.
INSTALL = f"#!/bin/sh\nset -e\nrm {BINARY}\ncp /root/built {BINARY}\ndate +%N >>{BINARY}\n"
UV = '#!/bin/sh\nwhile [ "$1" != --target ]; do shift; done\ncp -r /usr/lib/python3/dist-packages/psycopg2 "$2"\n'
WAIT_S = 180
production.COMMAND_LIMIT_S = 900  # on a loaded machine, one command can take several minutes
site = production.Production(up=False)


class Reader:
    """A person who follows the pages on the operator's computer."""

    def __init__(self, images: pathlib.Path) -> None:
        self.images = images
        self.names: dict[str, str] = {}  # the pages' placeholders, and what they stand for here
        self.printed = ""  # by the last sh block
        self.unfinished = ""  # the page that is in progress, or has failed

    def shell(self, script: str, expected: int | None = 0) -> str:
        """Runs a script in the directory in which the last one has ended."""
        return site.operator.sh(f'cd "$(cat ~/.directory)"; trap "pwd >~/.directory" EXIT; export CURL_CA_BUNDLE=~/roots.pem\n{script}', expected)

    def run(self, command: str, block: manual.Block) -> str:
        start = time.monotonic()
        line = re.sub("|".join(map(re.escape, self.names)), lambda found: self.names[found[0]], command)
        if block.file == "ci":
            line = f"export FLOTILLA_CONTEXT=$(cat ~/ci.context) XDG_CONFIG_HOME=/nonexistent; {line}"
        elif line.startswith("flotilla "):
            line = f"printf 'y\\ny\\n' | script --quiet --echo never --return --command {shlex.quote(line)} /dev/null"
        output = self.shell(line)
        print("".join(f"# {row}\n" for row in [f"$ {command} ({time.monotonic() - start:.0f} s)", *output.splitlines()]), end="", flush=True)
        if command.startswith("flotilla add"):
            site.operator.write("shop/flotilla.yaml", database_images.replace_images(self.shell("cat flotilla.yaml"), self.images))
        return output

    def compare(self, step: manual.Step) -> None:
        printed = ""

        def as_shown() -> bool:
            nonlocal printed
            printed = self.shell(step.command, None if "# repeat" in step.command else 0)
            check("# repeat" in step.command or manual.matches(step.output, printed), f"$ {step.command}\n{printed}The page shows:\n{step.output}")
            return bool(manual.matches(step.output, printed))

        start = time.monotonic()
        try:
            wait_until(f"{step.command} prints {step.output}", as_shown, WAIT_S, 0.5)
        finally:
            print("".join(f"# {row}\n" for row in [f"$ {step.command} ({time.monotonic() - start:.0f} s)", *printed.splitlines()]), end="", flush=True)

    def follow(self, name: str) -> None:
        check(not self.unfinished, f"{self.unfinished} has failed")
        self.unfinished = name
        blocks = manual.blocks(f"docs/tutorial/{name}.md")
        if blocks[0].file == "incident":
            blocks[:2] = blocks[1], blocks[0]
        for block in blocks:
            if block.file == "ci":
                self.shell(f"cp {BINARY} .")
            if block.language == "sh":
                self.printed = "".join(self.run(line, block) for line in block.text.splitlines())
            elif block.language == "yaml":
                self.shell(f"printf %s {shlex.quote(block.text)} >>{block.file}")
            elif block.language == "text":
                check(manual.matches(f"...{block.text}...", self.printed), f"the page shows:\n{block.text}")
            else:
                for step in manual.steps_of(block):
                    self.compare(step)
        self.unfinished = ""


def set_up() -> None:
    site.operator.sh(f"cp {BINARY} built; mkdir {CHECKOUT}; ln -s {manual.ROOT}/examples {CHECKOUT}; echo {CHECKOUT} >.directory")
    site.operator.write(f"{CHECKOUT}/install", INSTALL, 0o755)
    site.operator.write("/usr/local/bin/uv", UV, 0o755)
    site.operator.write("roots.pem", str(site.pebble.root_pem()))
    reader.names = {f"root@{letter}": machine.destination for letter, machine in zip("abc", site.machines)}
    reader.names["https://hooks.example.com/ops"] = (f"{site.webhook.url(production.ALERTS_PATH)} --from {BINARY} "
                                                     f"--acme-directory {site.pebble.directory} --acme-ca /root/acme-ca.pem")
    reader.follow("1-set-up")
    for host in HOSTS:
        site.point_domain(host, *site.machines)


def deploy() -> None:
    reader.follow("2-deploy")


def add_a_database() -> None:
    reader.follow("3-database")


def call_another_service() -> None:
    reader.follow("4-call-a-service")


def add_staging_and_ci() -> None:
    reader.follow("5-staging-and-ci")


def handle_an_incident() -> None:
    reader.follow("6-incident")
    wait_until("the log has the cause", lambda: 'relation "oders" does not exist' in site.flotilla("logs", "shop"), WAIT_S, 0.5)


def recover_the_machine_with_the_database() -> None:
    (volume,) = [one for one in site.leader().api("/v1/fleet/volumes")["volumes"] if one["name"] == "shop-db-data"]
    lost = site.machine_of(volume["node_id"])
    lost.power_off()
    reader.names = {"root@c": lost.destination, "root@d": site.add_machine().destination}
    wait_until("the webhook has the alert", lambda: f"{volume['node']} is unreachable" in str(site.webhook.bodies(production.ALERTS_PATH)), WAIT_S, 0.5)
    for host in HOSTS:
        site.point_domain(host, *site.running())
    reader.follow("7-recover")


def upgrade() -> None:
    reader.names["cluster upgrade"] = f"cluster upgrade --from {BINARY}"
    reader.shell(f"cd {CHECKOUT}")
    reader.follow("8-upgrade")
    equal(reader.printed.count("Upgrading root@"), 3)
    for machine in site.running():
        equal(site.visit(f"https://{HOSTS[0]}/orders", machine).text(), "order 1: tea\n")
        equal(site.visit(f"https://{HOSTS[1]}/price", machine).text(), "Tea costs 3.60\n")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        reader = Reader(pathlib.Path(directory))
        sys.exit(production.run_cases(site, [set_up, deploy, add_a_database, call_another_service, add_staging_and_ci, handle_an_incident,
                                             recover_the_machine_with_the_database, upgrade]))
