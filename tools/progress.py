#!/usr/bin/env python3
"""Runs a build command with its output in a log file, and shows its progress on standard error.

usage: progress.py TITLE LOG COMMAND...

A terminal gets one line that is updated in place, and anything else gets a line every 15 seconds. A command that ends at once prints
nothing. If the command fails, the error in the log is shown.
"""

import pathlib
import re
import subprocess
import sys
import time

TERMINAL_INTERVAL_S, LOG_INTERVAL_S, QUIET_S = 1, 15, 2
NINJA_STEP = re.compile(r"^\[(\d+)/(\d+)\] ", re.M)
ERROR_LINES = 30


def describe(title: str, output: str, seconds: float) -> str:
    steps = NINJA_STEP.findall(output)
    done, total = map(int, steps[-1]) if steps else (0, 0)
    share = f" {100 * done // total}% ({done} of {total} steps)," if done < total else ""
    return f"{title}:{share} {int(seconds) // 60}:{int(seconds) % 60:02} elapsed"


def follow(process: "subprocess.Popen[bytes]", title: str, log: pathlib.Path) -> int:
    """Shows the progress until the process ends, and returns its exit status."""
    is_terminal, started, wait_s = sys.stderr.isatty(), time.monotonic(), QUIET_S
    prefix, end = ("\r\x1b[K", "") if is_terminal else ("", "\n")
    while True:
        try:
            status = process.wait(wait_s)
            break
        except subprocess.TimeoutExpired:
            line = describe(title, log.read_text(errors="replace"), time.monotonic() - started)
            print(prefix + line, end=end, file=sys.stderr, flush=True)
            wait_s = TERMINAL_INTERVAL_S if is_terminal else LOG_INTERVAL_S
    if wait_s != QUIET_S:
        print(f"{prefix}{title}: {'failed' if status else 'done'} after {time.monotonic() - started:.0f} s", file=sys.stderr)
    return status


def main() -> int:
    title, log, command = sys.argv[1], pathlib.Path(sys.argv[2]), sys.argv[3:]
    with open(log, "wb") as output, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process:
        try:
            status = follow(process, title, log)
        except KeyboardInterrupt:
            print(file=sys.stderr)
            return 130
    if status:
        # A parallel build goes on after its first error, so the error may be far from the end.
        lines = log.read_text(errors="replace").splitlines()
        first = next((number for number, line in enumerate(lines) if line.startswith("FAILED: ")), max(len(lines) - ERROR_LINES, 0))
        print(*lines[first:first + ERROR_LINES], f"{title} failed. The whole output is in {log}.", sep="\n", file=sys.stderr)
    return 1 if status else 0


if __name__ == "__main__":
    sys.exit(main())
