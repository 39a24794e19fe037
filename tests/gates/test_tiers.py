#!/usr/bin/env python3
"""The table of long checks, its runner, its gate, and the rotation of .ci/run. Prints TAP."""

import contextlib
import io
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest.mock
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "tools"), str(ROOT / "tests/lib")]
import rig
import run_tiers
import tiers
from assertions import equal, has

ENTRIES = [*tiers.CHECKS, *tiers.BENCHMARKS]
ELSEWHERE = tiers.Requirement("another system", "false", is_platform=True)


def entry(name: str, *script: str, requires: tuple[tiers.Requirement, ...] = ()) -> tiers.Entry:
    return tiers.Entry(name, 1, "", script, requires, targets="")


@contextlib.contextmanager
def empty_repository() -> Iterator[io.StringIO]:
    """Lets the runner work in a folder whose tools/bootstrap does nothing, and collects what it prints."""
    with tempfile.TemporaryDirectory() as folder, contextlib.redirect_stdout(io.StringIO()) as output:
        root = pathlib.Path(folder)
        (root / "tools").mkdir()
        (root / "tools/bootstrap").symlink_to("/bin/true")
        with unittest.mock.patch.object(run_tiers, "ROOT", root):
            yield output


def names_are_unique_and_scripts_are_valid() -> None:
    for names in [*tiers.TIERS, *(check.name for check in tiers.CHECKS)], [benchmark.name for benchmark in tiers.BENCHMARKS]:
        equal(sorted(names), sorted(set(names)))
    scripts = "\n".join(tiers.script_of(each) for each in ENTRIES)
    subprocess.run(["sh", "-n"], input=scripts, text=True, check=True)
    programs = re.findall(r"\s((?:tests|tools|bench)/[\w./-]+)", re.sub(r"ninja .*", "", scripts))
    equal([path for path in programs if not (ROOT / path).exists()], [])
    subprocess.run([ROOT / "tools/bootstrap", "--list", *re.findall(r"bootstrap (--\w+)", scripts)], check=True, capture_output=True)


def a_failure_ends_its_script_but_not_the_tier() -> None:
    with empty_repository() as output:
        status = run_tiers.run([entry("broken", "false", "true"), entry("skipping", "exit 77"), entry("good", "true")], ["tier"])
    equal(status, 1)
    equal(re.findall(r"(?m)^(FAILED|passed) +(\w+)", output.getvalue()), [("FAILED", "broken"), ("FAILED", "skipping"), ("passed", "good")])


def a_check_for_another_platform_fails_only_if_it_is_named() -> None:
    with empty_repository() as output:
        statuses = [run_tiers.run([entry("foreign", "true", requires=(ELSEWHERE,))], [name]) for name in ("tier", "foreign")]
    equal(statuses, [0, 1])
    has(output.getvalue(), "foreign: it needs another system")


def the_rotation_runs_the_checks_of_the_seed_and_fails_with_them() -> None:
    checks = {1: [entry("good", "true")], 2: [entry("skipping", "exit 77")]}
    statuses = []
    for seed in checks:
        with (empty_repository(), unittest.mock.patch.object(tiers, "rotation", checks.get), unittest.mock.patch("os.geteuid", return_value=0),
              unittest.mock.patch.dict("os.environ", FLOTILLA_TEST_SEED=str(seed))):
            statuses.append(run_tiers.run_rotation())
    equal(statuses, [0, 1])


def the_rotation_fits_its_budget_and_reaches_every_candidate() -> None:
    candidates = [check for check in tiers.CHECKS if check.rotates]
    chosen = [tiers.rotation(seed) for seed in range(len(candidates))]
    equal([checks[0] for checks in chosen], candidates)
    rig.check(all(sum(check.minutes for check in checks) <= tiers.ROTATION_MINUTES for checks in chosen), "a rotation exceeds its budget")
    equal([check.name for check in candidates if set(check.requires) - {tiers.ROOT}], [])


def the_scheduled_workflow_runs_every_tier() -> None:
    has((ROOT / ".github/workflows/long.yml").read_text(), f"tier: [{', '.join(tiers.TIERS)}]")


def the_gate_refuses_a_program_that_is_in_no_tier() -> None:
    with tempfile.TemporaryDirectory() as folder:
        for name in "tests/wire/kv/kv_test.py", "tests/wire/kv/forgotten_test.py", "tests/chaos/guides.py", "bench/forgotten":
            pathlib.Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
            pathlib.Path(folder, name).write_text("#!/usr/bin/env python3\n")
        pathlib.Path(folder, "tests/wire/kv/meson.build").write_text("rows = {'wire_kv': {}}  # not 'wire_forgotten'\n")
        gate = subprocess.run([sys.executable, ROOT / "tools/check_tiers.py", "--root", folder], capture_output=True, text=True)
    equal(gate.returncode, 1)
    equal(re.findall(r"(\S+): is in no tier", gate.stdout), ["bench/forgotten", "tests/wire/kv/forgotten_test.py"])


if __name__ == "__main__":
    sys.exit(rig.run_cases([names_are_unique_and_scripts_are_valid, a_failure_ends_its_script_but_not_the_tier,
                            a_check_for_another_platform_fails_only_if_it_is_named, the_rotation_runs_the_checks_of_the_seed_and_fails_with_them,
                            the_rotation_fits_its_budget_and_reaches_every_candidate, the_scheduled_workflow_runs_every_tier,
                            the_gate_refuses_a_program_that_is_in_no_tier]))
