#!/usr/bin/env python3
"""Runs the commands of the manual as they are written, and compares their output with what each page shows.

manual_test.py FLOTILLA [PAGE...]: prints TAP. PAGE is a file name without .md. Standard library only.

Each page with `console` blocks runs in one shell, in its own network namespace, so that the default ports are free. The
shell starts in a directory that has a copy of examples/. docs/internals/testing.md states the conventions for pages.
"""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import manual  # noqa: E402
import rig  # noqa: E402
from manual import matches  # noqa: E402
from rig import check  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
PAGES = ("README.md", "docs/concepts/*.md", "docs/guides/*.md", "docs/migration/nacos.md")
DEFAULT_CLUSTER = "flotilla dev --nodes 3"
REPEAT_S, PAGE_S = 60, 400


class Shell:
    """One bash process, so that variables, the directory and background jobs last from step to step."""

    def __init__(self, output: pathlib.Path) -> None:
        self.output = output
        self.bash = subprocess.Popen(["bash"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)

    def run(self, command: str) -> tuple[int, str]:
        self.output.unlink(missing_ok=True)  # a background job keeps writing to the old file
        print(f"{{ {command}\n}} >{self.output} 2>&1 </dev/null; echo $?", file=self.bash.stdin)
        status = self.bash.stdout.readline()
        check(status, f"the shell ended at: {command}")
        return int(status), self.output.read_text(errors="replace")


def step_fails(shell: Shell, step: manual.Step) -> str:
    """Returns how the step's result differs from the page, or an empty string."""
    status, printed = 0, ""

    def as_shown() -> bool:
        nonlocal status, printed
        status, printed = shell.run(step.command.replace("sudo ", "").replace("/usr/share/flotilla/examples", "~/work/examples"))
        return matches(step.output, printed) and (status == 0 or step.output.replace("...", "").strip() != "")

    try:
        rig.wait_until(step.command, as_shown, REPEAT_S if re.search("# repeat", step.command, re.IGNORECASE) else 0, 0.5)
    except rig.Failure:
        return f"$ {step.command}\nThe page shows:\n{step.output}The command exited with {status} and printed:\n{printed[:3000]}"
    return ""


def run_page(page: str) -> int:
    """Runs inside the page's namespaces and directory."""
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    shutil.copytree(manual.ROOT / "examples", "examples")
    for block in manual.blocks(page):
        if block.file:
            pathlib.Path(block.file).parent.mkdir(parents=True, exist_ok=True)
            pathlib.Path(block.file).write_text(block.text)
    named = [line for block in manual.blocks(page) if block.language == "sh" for line in block.text.splitlines()
             if line.startswith("flotilla dev --")]
    log = pathlib.Path("../dev.log").resolve()
    with open(log, "w") as out:
        dev = subprocess.Popen([*named, DEFAULT_CLUSTER][0], shell=True, stdin=subprocess.DEVNULL, stdout=out, stderr=out)
    rig.wait_until("the cluster is ready", lambda: "Ctrl-C" in log.read_text() or dev.poll() is not None, 120)
    check(dev.poll() is None, f"flotilla dev has exited: {log.read_text()}")
    shell = Shell(log.with_name("step.log"))
    failures = [failure for step in manual.steps(page) if (failure := step_fails(shell, step))]
    print("\n".join(failures))
    return 1 if failures else 0


def case_of(path: pathlib.Path) -> Callable[[], str | None]:
    def case() -> str | None:
        if subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode != 0:
            return "needs network namespaces"
        env = {name: value for name, value in os.environ.items() if not name.startswith("FLOTILLA")}
        with tempfile.TemporaryDirectory() as directory:
            home = pathlib.Path(directory)
            home.chmod(0o755)  # services may run as other users
            (home / "work").mkdir()
            env.update(PATH=f"{PROGRAM.parent}:{env['PATH']}:/usr/sbin", HOME=directory, TMPDIR=directory)
            done = subprocess.run(["unshare", "--net", "--pid", "--mount-proc", "--kill-child", sys.executable,
                                   pathlib.Path(__file__).resolve(), PROGRAM, "--inside", path.relative_to(manual.ROOT)],
                                  cwd=home / "work", env=env, capture_output=True, text=True, timeout=PAGE_S)
            check(done.returncode == 0, f"{path.name} is out of date:\n{done.stdout}{done.stderr}")
        return None

    case.__name__ = path.stem.replace("-", "_")
    return case


def outputs_are_compared() -> None:
    check(matches("NAME  PORT\nweb-1  9001\n", "NAME    PORT\nweb-12  29980\n"), "numbers and spacing may differ")
    check(matches("first\n...\nlast\n", "first\nlast\n") and matches("a ...", "a b\nc"), "... stands for any text")
    check(not matches("web-1 passing", "web-1 critical") and not matches("", "surprise"), "words must be equal")
    check(not matches("HTTP/1.1 200 OK", "HTTP/1.1 500 OK"), "an HTTP status must be equal")


if __name__ == "__main__":
    if sys.argv[2:3] == ["--inside"]:
        sys.exit(run_page(sys.argv[3]))
    paths = [path for pattern in PAGES for path in sorted(manual.ROOT.glob(pattern)) if manual.steps(str(path))]
    sys.exit(rig.run_cases([case_of(path) for path in paths if path.stem in sys.argv[2:]] if sys.argv[2:]
                           else [outputs_are_compared, *map(case_of, paths)]))
