#!/usr/bin/env python3
"""Tests tools/progress.py, which ./run and ./install use to show a build's progress. Prints TAP."""

import pathlib
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/lib"))
from rig import check, run_cases  # noqa: E402


def start(script: str, folder: str) -> "subprocess.Popen[str]":
    return subprocess.Popen([sys.executable, ROOT / "tools/progress.py", "Compiling", "log", "sh", "-c", script], cwd=folder,
                            stderr=subprocess.PIPE, text=True)


def progress_is_shown_while_the_command_runs() -> None:
    with tempfile.TemporaryDirectory() as folder:
        with start("mkfifo go; echo '[1/8] a'; echo '[2/8] b'; read _ <go", folder) as process:
            assert process.stderr
            line = process.stderr.readline()
            pathlib.Path(folder, "go").write_text("\n")
            rest = process.stderr.read()
    check(line.startswith("Compiling: 25% (2 of 8 steps), 0:0"), line)
    check("Compiling: done after" in rest and process.returncode == 0, rest)


def a_failure_shows_the_first_error_and_names_the_log() -> None:
    with tempfile.TemporaryDirectory() as folder:
        process = start("echo 'FAILED: a.o'; echo 'a.c:1: error'; seq 100; exit 2", folder)
        output = process.communicate()[1]
    check(process.returncode == 1 and "a.c:1: error" in output and "The whole output is in log." in output, output)


if __name__ == "__main__":
    sys.exit(run_cases([progress_is_shown_while_the_command_runs, a_failure_shows_the_first_error_and_names_the_log]))
