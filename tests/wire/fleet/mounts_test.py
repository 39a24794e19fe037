#!/usr/bin/env python3
"""The bind mounts, configs and secrets of an imported Compose project keep their data, owners and modes.

Usage: mounts_test.py PROGRAM [CASE...]
"""

import json
import os
import pathlib
import re
import shutil
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import images  # noqa: E402
import limits  # noqa: E402
import machines  # noqa: E402
import rig  # noqa: E402
from assertions import has  # noqa: E402
from fleet_rig import AT_ONCE, Fleet  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = os.path.abspath(sys.argv[1])


class Project:
    def __init__(self, fleet):
        self.fleet, self.directory = fleet, fleet.root / "shop"
        self.directory.mkdir()
        image = images.write(fleet.root / "oci", [images.busybox()], Cmd=["sleep", "999"])
        self.service = {"image": image.reference, "user": "app", "x-flotilla": {"listen": "none", "rollout": AT_ONCE}}

    def flotilla(self, *args, code=0):
        environment = {**os.environ, "PWD": str(self.directory), "FLOTILLA_ADDR": f"127.0.0.1:{self.fleet.nodes[0].http}"}
        done = subprocess.run([PROGRAM, *args], cwd=self.directory, env=environment, stdin=subprocess.DEVNULL, text=True, timeout=200,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        check(done.returncode == code, f"{args} exited with {done.returncode}: {done.stdout}")
        return done.stdout

    def create(self, path, mode, owner=0, text=None):
        """Creates a file, or a directory if there is no `text`."""
        path = self.directory / path
        path.mkdir() if text is None else path.write_text(text)
        os.chown(path, owner, owner)
        path.chmod(mode)

    def bind(self, source, target, **more):
        return {"type": "bind", "source": str(self.directory / source), "target": target, **more}

    def import_services(self, services, **more):
        (self.directory / "project.json").write_text(json.dumps({"name": "shop", "services": services, **more}))
        return self.flotilla("import", "compose", "project.json", "--force")

    def shell(self, service, script):
        wait_until(f"{service} is ready", lambda: self.fleet.nodes[0].api("GET", f"services/{service}")["ready"] == 1, 60)
        return self.flotilla("exec", service, "--", "sh", "-c", script).splitlines()


def a_data_directory_is_copied_into_a_volume_once():
    with Fleet(PROGRAM, 3) as fleet:
        project = Project(fleet)
        project.create("gitea", 0o750, 1000)
        project.create("gitea/git", 0o700, 1000)
        project.create("gitea/git/HEAD", 0o600, 1000, "from docker\n")
        project.create("gitea/host.key", 0o400, 0, "key\n")
        (project.directory / "gitea/link").symlink_to("git/HEAD")
        pinned = {**project.service["x-flotilla"], "place": {"require": ["node=n3"]}}
        services = {"gitea": {**project.service, "volumes": [project.bind("gitea", "/data")]},
                    "backup": {**project.service, "x-flotilla": pinned, "volumes": [project.bind("gitea/git", "/git", read_only=True)]}}
        has(project.import_services(services), "gitea becomes the volume shop-gitea")

        (project.directory / "gitea").rename(project.directory / "away")
        has(project.flotilla("deploy", code=1), "cannot copy gitea into volume shop-gitea", 'remove it from "seed"')
        (project.directory / "away").rename(project.directory / "gitea")
        script = "mount --bind gitea/git /mnt && echo mounted && exec cat"
        with subprocess.Popen(["unshare", "-m", "sh", "-c", script], cwd=project.directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as container:
            check(container.stdout.readline() == b"mounted\n", "cannot mount the directory")
            has(project.flotilla("deploy", code=1), f"a running container has mounted it (process {container.pid})", "docker compose stop")
        for node in fleet.nodes:  # The copy's own requests change these files.
            os.link(min(node.directory.glob("wal-0*")), project.directory / f"gitea/wal-{node.http}")
        has(project.flotilla("deploy", code=1), "its files changed during the copy")
        for link in project.directory.glob("gitea/wal-*"):
            link.unlink()
        file = project.directory / "flotilla.yaml"  # Only the service that is left out has the key "seed".
        text, count = re.subn(r"(?s)(  backup:\n.*?)    seed:\s+[^\n]*\n", r"\1", file.read_text(), count=1)
        check(count == 1, text)
        file.write_text(text)
        has(project.flotilla("deploy", "--only", "backup"), "Copied gitea into the new volume shop-gitea")
        project.flotilla("deploy")
        lines = project.shell("gitea", "cd /data; stat -c '%n %u:%g %a' . git git/HEAD host.key; cat link; echo newer >git/HEAD")
        check(project.shell("gitea", "grep NoNewPrivs /proc/1/status") == ["NoNewPrivs:\t0"], "sudo cannot work")
        check(lines == [". 1000:1000 750", "git 1000:1000 700", "git/HEAD 1000:1000 600", "host.key 0:0 400", "from docker"], lines)

        project.import_services(services)
        has(project.flotilla("deploy"), "Volume shop-gitea keeps its data")
        check(project.shell("backup", "cat /git/HEAD") == ["newer"], "the volume was overwritten, or is not shared")
        check((project.directory / "gitea/git/HEAD").read_text() == "from docker\n", "the directory was changed")


def mounted_files_keep_their_owners_and_modes():
    fleet = Fleet(PROGRAM, 1, lambda number: {"secret_file": fleet.root / "secret"})
    machines.run(PROGRAM, "secret", "new", fleet.root / "secret")
    with fleet:
        project = Project(fleet)
        project.create("conf", 0o750, 1000)
        project.create("conf/a.conf", 0o640, 1000, "a\n")
        project.create("conf/run.sh", 0o750, 1000, "")
        project.create("conf/a:b.key", 0o600, 999, "")
        (project.directory / "conf/link").symlink_to("a.conf")
        project.create("inner.conf", 0o644, 0, "inner\n")
        project.create("key", 0o600, 1000, "plum\n")
        service = {**project.service,
                   "volumes": [project.bind("conf", "/etc/app"), project.bind("inner.conf", "/etc/app/new/inner.conf", read_only=True),
                               {"type": "volume", "source": "cache", "target": "/etc/app/cache"}, {"type": "tmpfs", "target": "/etc/app/tmp"}],
                   "configs": [{"source": "motd", "target": "/etc/motd", "gid": "7", "mode": 0o440}],
                   "secrets": [{"source": "key"}, {"source": "key", "target": "/etc/app/tls.key", "mode": "0400"},
                               {"source": "key", "target": "sub/key", "uid": "5", "gid": "1000", "mode": "0440"}]}
        project.import_services({"web": service}, configs={"motd": {"content": "hello"}}, secrets={"key": {"file": str(project.directory / "key")}})
        project.flotilla("secret", "set", "shop/key", "--from-file", "key")
        project.flotilla("deploy")
        wanted = {".": "1000:1000 750", "a.conf": "1000:1000 640", "run.sh": "1000:1000 750", "a:b.key": "999:999 600", "new/inner.conf": "0:0 644",
                  "/etc/motd": "0:7 440", "/run/secrets/key": "1000:1000 600", "tls.key": "1000:1000 400", "/run/secrets/sub/key": "5:1000 440"}
        lines = project.shell("web", f"cd /etc/app; stat -c '%u:%g %a' {' '.join(wanted)}; cat link new/inner.conf tls.key; touch a.conf 2>&1; true")
        check(lines == [*wanted.values(), "a", "inner", "plum", "touch: a.conf: Read-only file system"], lines)
        has(project.flotilla("deploy"), "no changes")

        def check_permissions(entries, code):
            (project.directory / "own.yaml").write_text(json.dumps(
                {"name": "own", "image": project.service["image"], "dir": ".", "container": {"mounts": "conf:/c", "permissions": entries}}))
            return project.flotilla("deploy", "own.yaml", "--check", code=code)

        most = [f"/c/{number}:uid=1" for number in range(limits.value("MANIFEST_PERMISSIONS_MAX"))]
        check_permissions(most, 0)
        has(check_permissions([*most, "/c:uid=1"], 1), "permissions")
        has(check_permissions("/cc:uid=1", 1), "must be in a target")
        for options in ("uid=65536", "mode=4755", "mode=9", "owner=1", ""):
            has(check_permissions(f"/c:{options}", 1), "expected /PATH:OPTIONS")


CASES = [
    a_data_directory_is_copied_into_a_volume_once,
    mounted_files_keep_their_owners_and_modes,
]

if __name__ == "__main__":
    needed = ["runc", "catatonit", "bsdtar", "nft", "busybox", "skopeo"]
    if os.geteuid() != 0 or not all(map(shutil.which, needed)):
        sys.exit(rig.skip_all(f"needs root, {', '.join(needed)}"))
    sys.exit(machines.run_cases(CASES))
