"""Reads the resource use of processes and the metrics of nodes, and formats the results of benchmarks."""

import os
import pathlib
import re
import statistics
import subprocess
from collections.abc import Sequence

import rig


def cpu_s(*pids: int) -> float:
    """Returns the user and system time of the processes, at the resolution of clock ticks."""
    stats = [pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split() for pid in pids]
    return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def anonymous_kib(pid: int) -> int:
    """Returns the resident memory that no file backs."""
    lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
    return sum(int(line.split()[1]) for line in lines if line.startswith(("RssAnon", "RssShmem")))


def private_kib(*pids: int) -> int:
    """Returns the resident memory that each of the processes shares with no other process."""
    lines = (line for pid in pids for line in pathlib.Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines())
    return sum(int(line.split()[1]) for line in lines if line.startswith("Private_"))


def children_of(pid: int) -> list[int]:
    return [int(child) for path in pathlib.Path(f"/proc/{pid}/task").glob("*/children") for child in path.read_text().split()]


def metric_sum(port: int, prefix: str) -> float:
    """Adds up the samples of /metrics whose lines begin with the prefix."""
    lines = rig.ask(port, "GET", "/metrics").text().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(prefix))


def version(command: Sequence[object], pattern: str) -> str:
    """Returns the first group of the pattern in the command's output."""
    output = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout
    return re.search(pattern, output).group(1)


def spread(values: Sequence[float], digits: int = 0) -> str:
    """Formats the values as "median (lowest to highest)"."""
    low, middle, high = min(values), statistics.median(values), max(values)
    return f"{middle:.{digits}f}" + (f" ({low:.{digits}f} to {high:.{digits}f})" if len(values) > 1 else "")


def row(what: object, target: object, seen: object) -> None:
    """Prints a row of a Markdown table."""
    print(f"| {what} | {target} | {seen} |", flush=True)
