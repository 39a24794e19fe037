"""One node with an application and a database of a recipe, whose image is a stand-in."""

import contextlib
import os
import pathlib
import shutil
import subprocess
from collections.abc import Iterator

import crashes
import database_images
from rig import check
from secured_node import SecuredNode

REQUIREMENTS = "needs root, runc, catatonit, bsdtar, nft, busybox, skopeo, restic, PostgreSQL, MariaDB and Redis"
VERSIONS = {"postgres": "15", "mariadb": "10.11", "redis": "7.0"}
APPLICATION = """project: shop
services:
  web:
    run: exec sleep 999
    listen: none
    needs: [db]
    rollout: {steps: none, watch: off, healthy: 0s}
"""


def has_requirements() -> bool:
    return os.geteuid() == 0 and all(map(shutil.which, ["runc", "catatonit", "bsdtar", "nft", "busybox", "skopeo", "restic", "psql", "mariadb", "redis-cli"]))


class DatabaseSite(SecuredNode):
    def __init__(self, program: pathlib.Path) -> None:
        super().__init__(program)
        self.fleet.root.chmod(0o755)
        self.file: pathlib.Path = self.fleet.root / "flotilla.yaml"

    def write_file(self, database: str) -> None:
        text = f"edition: 2\n{APPLICATION}  db:\n    database: {database}:{VERSIONS[database]}\n    rollout: {{healthy: 0s}}\n"
        self.file.write_text(database_images.replace_images(text, self.fleet.root / "images"))

    def edit_file(self, old: str, new: str) -> None:
        check(old in self.file.read_text(), f"the service file lacks {old!r}")
        self.file.write_text(self.file.read_text().replace(old, new))

    def command(self, *args: str) -> list[str]:
        return ["env", f"--chdir={self.fleet.root}", f"XDG_CONFIG_HOME={self.fleet.root}/config", str(self.program), *args]

    def shell(self, service: str, script: str, given: str = "", env: str = "production", succeeds: bool = True) -> str:
        """Returns the standard output, or the standard error of a script that must fail."""
        done = subprocess.run(self.command("exec", "--env", env, service, "sh", "-c", script), input=given, capture_output=True, text=True,
                              timeout=180, env=crashes.environment(), check=False)
        check((done.returncode == 0) == succeeds, f"{script} exited with {done.returncode}:\n{done.stdout[-500:]}\n{done.stderr}")
        return done.stdout.strip() if succeeds else done.stderr

    def sql(self, text: str, env: str = "production", succeeds: bool = True) -> str:
        """Runs PostgreSQL statements with the application's URL."""
        return self.shell("web", 'psql -XAtq -v ON_ERROR_STOP=1 "$DATABASE_URL"', text, env, succeeds)


@contextlib.contextmanager
def deployed(program: pathlib.Path, database: str) -> Iterator[DatabaseSite]:
    site = DatabaseSite(program)
    with site:
        site.write_file(database)
        site.run("deploy")
        yield site
