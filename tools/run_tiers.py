#!/usr/bin/env python3
"""Lists and runs the long checks and the benchmarks of tiers.py. The work of `make check`, `make bench` and `make help`.

A failure does not stop the entries after it. The last lines give the result and the duration of each entry.
"""

import argparse
import os
import pathlib
import subprocess
import sys
import time
from collections.abc import Sequence

import tiers

ROOT = pathlib.Path(__file__).resolve().parent.parent
SKIPPED = 77  # the exit status of a skipped test


def listing(title: str, entries: Sequence[tiers.Entry]) -> str:
    lines = [f"{title}:"]
    for entry in entries:
        notes = ", ".join(dict.fromkeys(requirement.name for requirement in entry.requires))
        name = entry.name + ("*" if entry.rotates else "")
        lines.append(f"  {name:<18}{entry.minutes:>4g} min  {entry.summary}{f' [{notes}]' if notes else ''}")
    return "\n".join(lines)


def print_table() -> None:
    print("Long checks, with approximate minutes on two cores and [requirements]. .ci/run rotates through those with a *.")
    for name, checks in tiers.TIERS.items():
        print("\n" + listing(f"Tier {name}", checks))
    print("\n" + listing("Benchmarks", tiers.BENCHMARKS))


def other_platform(entry: tiers.Entry) -> str:
    """Returns the platform that the entry requires and that this machine is not, or an empty string."""
    return next((requirement.name for requirement in entry.requires
                 if requirement.is_platform and subprocess.run(["sh", "-c", requirement.command]).returncode != 0), "")


def run(entries: Sequence[tiers.Entry], names: Sequence[str]) -> int:
    """Runs the entries. An entry for another platform fails if it was named itself, and is left out if only its tier was."""
    results, has_failed = [], False
    for entry in entries:
        if platform := other_platform(entry):
            has_failed |= entry.name in names
            results.append(f"not run  {entry.name}: it needs {platform}")
            continue
        print(f"== {entry.name}: {entry.summary}", flush=True)
        started = time.monotonic()
        status = subprocess.run(["sh", "-ec", tiers.script_of(entry)], cwd=ROOT, env={**os.environ, "PYTHONDONTWRITEBYTECODE": "1"}).returncode
        has_failed |= status != 0
        results.append(f"{'FAILED' if status else 'passed':<8} {entry.name} in {(time.monotonic() - started) / 60:.1f} min")
    print("\n".join(results))
    return int(has_failed)


def run_rotation() -> int:
    """Runs the checks that the seed chooses. This is the test `long_checks` of the suite `chaos`."""
    if os.geteuid() != 0:
        print("The long checks need root.")
        return SKIPPED
    return run(tiers.rotation(int(os.environ.get("FLOTILLA_TEST_SEED") or 0)), [])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dry-run", action="store_true", help="print the scripts instead of running them")
    parser.add_argument("kind", choices=("check", "bench", "list", "rotation"))
    parser.add_argument("names", nargs="*", metavar="NAME", help="a long check, a tier or a benchmark")
    args = parser.parse_args()
    if args.kind == "list":
        print_table()
        return 0
    if args.kind == "rotation":
        return run_rotation()
    known = {entry.name: [entry] for entry in (tiers.CHECKS if args.kind == "check" else tiers.BENCHMARKS)}
    if args.kind == "check":
        known |= tiers.TIERS
    for name in args.names or [""]:
        if name not in known:
            print(f'make {args.kind}: NAME="{name}" is unknown. `make help` lists the names.', file=sys.stderr)
            return 2
    entries = [entry for name in args.names for entry in known[name]]
    if args.dry_run:
        print("\n\n".join(f"# {entry.name}\n{tiers.script_of(entry)}" for entry in entries))
        return 0
    return run(entries, args.names)


if __name__ == "__main__":
    sys.exit(main())
