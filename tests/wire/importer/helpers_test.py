#!/usr/bin/env python3
"""The shell scripts of presets: keep.sh, first-start.sh and env.sh. helpers_test.py PROGRAM [CASE...]."""

import os
import pathlib
import shutil
import socket
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from assertions import equal  # noqa: E402
from presets import PRESETS  # noqa: E402
from rig import check, run_cases, wait_until  # noqa: E402

HOME = tempfile.TemporaryDirectory()


def write(directory: pathlib.Path, files: dict[str, str]) -> pathlib.Path:
    """A text such as "->target" makes a link."""
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        if text.startswith("->"):
            (directory / name).symlink_to(text[2:])
        else:
            (directory / name).write_text(text)
    return directory


def new_directory(files: dict[str, str]) -> pathlib.Path:
    return write(pathlib.Path(tempfile.mkdtemp(dir=HOME.name)), files)


def path_with(name: str, script: str) -> str:
    """Returns a search path in which the script runs before the program of that name."""
    directory = new_directory({name: f'#!/bin/sh\n{script}\nexec {shutil.which(name)} "$@"\n'})
    (directory / name).chmod(0o755)
    return f"{directory}:{os.environ['PATH']}"


class Copy:
    def __init__(self, release: dict[str, str]) -> None:
        self.root = new_directory({})
        self.start(release)

    def start(self, release: dict[str, str], succeeds: bool = True, **env: str) -> str:
        done = subprocess.run(["sh", PRESETS / "keep.sh", new_directory(release), self.root], capture_output=True, text=True, timeout=120,
                              env={**os.environ, **env})
        check((done.returncode == 0) == succeeds, done)
        return done.stderr

    def files(self) -> dict[str, str]:
        return {str(path.relative_to(self.root)): f"->{path.readlink()}" if path.is_symlink() else path.read_text()
                for path in self.root.rglob("*") if (path.is_symlink() or path.is_file()) and ".flotilla" not in str(path.relative_to(self.root))}


def a_release_updates_only_what_the_program_has_not_changed() -> None:
    copy = Copy(dict.fromkeys(["code/a b", "edited", "deleted", "obsolete", "both", "seed.db"], "1"))
    data = dict.fromkeys(["edited", "both", "code/record", "seed.db-wal"], "data")
    write(copy.root, data)
    (copy.root / "deleted").unlink()
    log = copy.start({"edited": "1", "deleted": "1", **dict.fromkeys(["code/a b", "both", "seed.db", "new/dir/file"], "2")})
    check("has changed ./both" in log, log)
    equal(copy.files(), {"code/a b": "2", "new/dir/file": "2", "seed.db": "1", **data})


def a_conflict_in_code_fails_until_the_user_decides() -> None:
    first, second = (dict.fromkeys(["index.php", "config.php", "lib.php"], version) for version in "12")
    copy = Copy(first)
    write(copy.root, {"index.php": "edited", "config.php": "settings"})
    log = copy.start(second, False)
    check("have changed index.php" in log and "KEEP_REPLACE" in log, log)
    equal(copy.files(), {"index.php": "edited", "config.php": "settings", "lib.php": "1"})
    copy.start(second, KEEP_REPLACE="*.php", KEEP_OWN="config.php")
    equal(copy.files(), {**second, "config.php": "settings"})
    equal([path.read_text() for path in copy.root.glob(".flotilla-release/saved.*/*")], ["edited"])
    write(copy.root, {"index.php": "edited again"})
    copy.start(first)
    equal(copy.files(), {**first, "config.php": "settings"})


def a_deleted_installer_does_not_return() -> None:
    copy = Copy({"install/index.php": "1", "page": "1"})
    shutil.rmtree(copy.root / "install")
    copy.start({"install/index.php": "2", "page": "2"}, False)
    copy.start({"install/index.php": "2", "page": "2"}, KEEP_OWN="install/*")
    check(not (copy.root / "install").exists(), copy.files())


def data_outlasts_the_repositorys_version_of_it() -> None:
    copy = Copy({"notes.json": "seed", "app.db": "seed"})
    data = {"notes.json": "records", "app.db": "records"}
    write(copy.root, data)
    copy.start({"notes.json": "records", "app.db": "seed", "app.db-wal": "of a developer"})
    equal(copy.files(), data)
    copy.start({"notes.json": "seed", "app.db": "seed"})
    equal(copy.files(), data)


def a_path_may_change_its_kind() -> None:
    first = {"a": "1", "b/file": "1", "c": "->a", "d": "->b", "e": "1", "gone": "->a"}
    second = {"a/file": "2", "b": "2", "c": "2", "d/file": "2", "e": "->b"}
    copy = Copy(first)
    for release in second, first:
        copy.start(release)
        equal(copy.files(), release)


def a_rollback_follows_an_interrupted_update() -> None:
    first, second = {"a.php": "1", "b.php": "1", "old": "1"}, {"a.php": "2", "b.php": "2"}
    for name, script in ("tar", "exit 1"), ("mv", 'case "$*" in *.php) mkdir "$0.once" || exit 1 ;; esac'):
        copy = Copy(first)
        copy.start(second, False, PATH=path_with(name, script))
        copy.start(first)
        equal(copy.files(), first)


def a_restart_needs_no_disk_space() -> None:
    release = {"a.php": "1"}
    copy = Copy(release)
    subprocess.run(["sh", "-c", 'ulimit -f 0 && exec sh "$@"', "sh", PRESETS / "keep.sh", new_directory(release), copy.root], check=True, timeout=120)


def sql_scripts_run_until_a_start_has_succeeded() -> None:
    directory = new_directory({"data/other": ""})

    def runs_scripts(url: str = "jdbc:h2:file:./data/app;WRITE_DELAY=0") -> bool:
        options = subprocess.check_output(["sh", PRESETS / "first-start.sh", "-Dfirst"], cwd=directory, text=True, timeout=120,
                                          env={**os.environ, "PORT": str(server.getsockname()[1]), "SPRING_DATASOURCE_URL": url})
        return "mode=always -Dfirst" in options

    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        check(not runs_scripts("jdbc:postgresql://db/app"), "the scripts would drop the tables of another database")
        for attempt in range(2):
            check(runs_scripts() and not (directory / "data/app.mv.db").exists(), attempt)
            write(directory, {"data/app.mv.db": "tables"})
        server.listen()
        wait_until("the start counts", lambda: not (directory / "data/app.mv.db.incomplete").exists(), 60, 0.1)
        check(not runs_scripts() and (directory / "data/app.mv.db").exists(), "the records are lost")


def node_gets_its_bundled_library_only_if_it_cannot_start() -> None:
    bundle = f".flotilla/build/node-{os.uname().machine}"
    for requirement, uses_copy in ('test -n "$LD_LIBRARY_PATH"', True), ("true", False):
        release = new_directory({f"{bundle}/node": f"#!/bin/sh\n{requirement}\n", f"{bundle}/lib/libatomic.so.1": ""})
        (release / bundle / "node").chmod(0o755)
        script = f'. {PRESETS / "env.sh"} && node && echo "$LD_LIBRARY_PATH"'
        output = subprocess.check_output(["sh", "-c", script], cwd=release, env={"PATH": os.defpath}, text=True)
        equal(output.strip(), f"{release}/{bundle}/lib" if uses_copy else "")


CASES = [a_release_updates_only_what_the_program_has_not_changed, a_conflict_in_code_fails_until_the_user_decides, a_deleted_installer_does_not_return,
         data_outlasts_the_repositorys_version_of_it, a_path_may_change_its_kind, a_rollback_follows_an_interrupted_update, a_restart_needs_no_disk_space,
         sql_scripts_run_until_a_start_has_succeeded, node_gets_its_bundled_library_only_if_it_cannot_start]

if __name__ == "__main__":
    sys.exit(run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
